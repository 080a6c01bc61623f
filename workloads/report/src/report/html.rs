//! `report.html`: one self-contained file, readable without its script.

use std::fmt::Write;

use super::charts::{self, Overview};
use super::counterexample::{ProofOperation, counterexample, moments, operations, shown};
use super::details::Details;
use super::escape::{Escaped, shortened};
use super::headline::Brief;
use super::series::{Series, Timed};
use super::shell::{STYLE, document, head};
use super::{ReportInput, RunOutcome, life, proof, sections, verdict};

const SCRIPT: &str = include_str!("page.js");

/// The maximum number of operation kinds that get their own chart. The table lists all of them.
const OPERATIONS_SHOWN: usize = 8;

/// The report of a run as one HTML page.
///
/// Its size grows with the faults, the nodes and the operations of the proof, not with the length of the history.
pub fn html(input: &ReportInput<'_>, details: &Details) -> String {
    let series = input.series();
    let proof = shown(input, details.diagnosis.as_ref());
    let overview = overview(input, &proof);
    let outcome = RunOutcome::of(&details.assessment);
    let mut page = String::with_capacity(256 * 1024);
    let picture = proof::section(input, details, &proof);
    navigation(&mut page, input, outcome, !picture.is_empty());
    page.push_str("<main id=\"top\">\n");
    page.push_str(&verdict::verdict(input, &Brief::with(input, details)));
    page.push_str(&details.exhibits.traffic.html(outcome == RunOutcome::Valid));
    page.push_str(&picture);
    page.push_str(&life::section(input, details));
    page.push_str(&verdict::tiles(input, &series));
    if outcome != RunOutcome::Invalid {
        page.push_str(&super::checklist::checklist_html(&details.checklist));
    }
    page.push_str(&verdict::again(
        details.follow_up.replay.as_ref().unwrap_or(&input.run.command),
    ));
    page.push_str("<section id=\"time\"><h2>The run over time</h2>\n");
    page.push_str("<div class=\"drawing\" tabindex=\"0\" aria-label=\"The run over time; arrow keys move the cursor\">\n");
    page.push_str(&charts::overview(&series, &overview));
    page.push_str("</div>\n<p id=\"readout\" aria-live=\"polite\">Point at the chart, or focus it and use the arrow keys, to read its numbers.</p>\n");
    page.push_str(&charts::legend(&series));
    by_operation(&mut page, input, &series, &overview);
    page.push_str("</section>\n");
    page.push_str(&sections::faults(input));
    page.push_str(&sections::numbers(&series));
    page.push_str(&sections::logs(input, details, outcome));
    page.push_str(&sections::settings(input));
    let _ = writeln!(
        page,
        "<footer>Written by Ordeal {version}. This page is self-contained; the linked files are in the same directory.</footer>\n\
         </main>\n{HELP}<script type=\"application/json\" id=\"data\">{data}</script>\n<script>{SCRIPT}</script>",
        version = env!("CARGO_PKG_VERSION"),
        data = charts::data(&series, &input.run.faults),
    );
    let seed = input
        .run
        .seed
        .map_or_else(String::new, |seed| format!(", seed {seed}"));
    let title = format!("{} {}{seed}", outcome.mark(), input.run.name);
    document(&title, STYLE, &head(STYLE, SCRIPT), &page)
}

/// The page's chart "The run over time" as a standalone SVG file, for a wiki or an issue.
#[must_use]
pub fn plot(input: &ReportInput<'_>) -> String {
    let proof = counterexample(input).map(operations).unwrap_or_default();
    let drawing = charts::explained(&input.series(), &overview(input, &proof));
    drawing
        .replacen("<svg ", "<svg xmlns=\"http://www.w3.org/2000/svg\" ", 1)
        .replacen(
            ">\n",
            &format!(
                ">\n<style>{}</style>\n",
                Escaped(format!("{STYLE} svg {{ background: var(--paper); }}"))
            ),
            1,
        )
}

fn overview<'a>(input: &ReportInput<'a>, proof: &[ProofOperation]) -> Overview<'a> {
    Overview {
        faults: &input.run.faults,
        node_states: &input.run.node_states,
        violation: moments(proof),
        timed: &[Timed::Answers],
        class: "overview",
    }
}

/// Writes a collapsed chart for each kind of operation, with latencies by outcome. Combined figures would hide the
/// differences between reads and writes, and between successes and errors.
fn by_operation(page: &mut String, input: &ReportInput<'_>, series: &Series, overview: &Overview<'_>) {
    if series.by_f.is_empty() {
        return;
    }
    page.push_str("<h3>By operation and outcome</h3>\n");
    for (f, group) in series.by_f.iter().take(OPERATIONS_SHOWN) {
        let outcomes = group.counts.each().into_iter().filter(|(_, number)| *number > 0);
        let timed: Vec<Timed> = outcomes.map(|(outcome, _)| Timed::Only(outcome)).collect();
        let alone = Overview {
            faults: overview.faults,
            node_states: &[],
            violation: overview.violation.clone(),
            timed: &timed,
            class: "by-operation",
        };
        let _ = writeln!(
            page,
            "<details><summary><span class=\"mono\">{}</span></summary>\n<div class=\"drawing\">\n{}</div></details>",
            Escaped(shortened(f, 60)),
            charts::overview(&input.series_of(f, series), &alone)
        );
    }
}

const HELP: &str = "<dialog id=\"help\"><h3>Keyboard shortcuts</h3><table class=\"plain\"><tbody>\
    <tr><td><kbd>n</kbd> <kbd>p</kbd></td><td>next, previous operation of the proof</td></tr>\
    <tr><td><kbd>←</kbd> <kbd>→</kbd></td><td>move the cursor of the chart, when it has the focus</td></tr>\
    <tr><td><kbd>c</kbd></td><td>copy the command that reproduces the run</td></tr>\
    <tr><td><kbd>t</kbd></td><td>light or dark</td></tr>\
    <tr><td><kbd>?</kbd></td><td>show this help</td></tr></tbody></table></dialog>\n";

fn navigation(page: &mut String, input: &ReportInput<'_>, outcome: RunOutcome, has_proof: bool) {
    let _ = write!(
        page,
        "<a class=\"skip\" href=\"#top\">Skip to the verdict</a>\n<nav aria-label=\"Sections\"><div><span class=\"name\">{}</span>\
         <a href=\"#top\">{}</a>",
        Escaped(&input.run.name),
        outcome.word(),
    );
    let links = [
        ("proof", "the failure", has_proof),
        ("time", "over time", true),
        ("faults", "faults", true),
        ("numbers", "numbers", true),
        ("logs", "node logs", !input.run.nodes.is_empty()),
        ("run", "the run", true),
    ];
    for (id, name, _) in links.iter().filter(|link| link.2) {
        let _ = write!(page, "<a href=\"#{id}\">{name}</a>");
    }
    page.push_str("<button id=\"theme\" type=\"button\">light / dark</button><button id=\"keys\" type=\"button\">shortcuts</button></div></nav>\n");
}
