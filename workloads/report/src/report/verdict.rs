//! The top of the page: the verdict box, the key figures, and the command that reproduces the run.

use std::fmt::Write;

use ordeal_judge::{Availability, Coverage};

use super::escape::Escaped;
use super::headline::{Brief, Section};
use super::scale::duration;
use super::series::{Counts, Series};
use super::{ReportInput, count, percent};

pub(super) fn verdict(input: &ReportInput<'_>, brief: &Brief) -> String {
    let mut html = format!(
        "<header class=\"verdict {class}\" role=\"alert\">\n<p class=\"word\">{mark} {word} <small>{model}</small></p>\n<h1>{headline}</h1>\n",
        class = brief.outcome.word().to_lowercase(),
        mark = brief.outcome.mark(),
        word = brief.outcome.word(),
        model = Escaped(brief.model.as_deref().unwrap_or_default()),
        headline = Escaped(&brief.headline),
    );
    if !brief.facts.is_empty() {
        html.push_str("<ol class=\"facts\">\n");
        for fact in &brief.facts {
            let (number, time, text) = (fact.number, &fact.time, Escaped(&fact.text));
            let response = response(fact.response.as_deref());
            let _ = writeln!(
                html,
                "<li value=\"{number}\"><span class=\"when\">{time}</span> {text}{response}</li>"
            );
        }
        html.push_str("</ol>\n");
    }
    html.push_str("<dl>\n");
    for Section { label, lines } in &brief.sections {
        let _ = write!(html, "<dt>{label}</dt>");
        for line in lines {
            let _ = writeln!(html, "<dd>{}</dd>", Escaped(line));
        }
    }
    html.push_str("</dl>\n");
    let _ = writeln!(
        html,
        "<p class=\"muted\">{}</p>\n</header>",
        Escaped(where_from(input))
    );
    html
}

/// The line below an operation that shows its response.
pub(super) fn response(text: Option<&str>) -> String {
    text.map_or_else(String::new, |it| {
        format!("<br><code class=\"muted\">{}</code>", Escaped(it))
    })
}

/// What was tested, when, with which seed: one line of plain text.
pub(super) fn where_from(input: &ReportInput<'_>) -> String {
    let run = input.run;
    let mut parts = vec![run.name.clone()];
    if !run.nodes.is_empty() {
        parts.push(format!(
            "{} node{}",
            run.nodes.len(),
            if run.nodes.len() == 1 { "" } else { "s" }
        ));
    }
    parts.extend(run.seed.map(|seed| format!("seed {seed}")));
    if !run.started.is_empty() {
        // Omit fractional seconds; results.json has them.
        let started = match run.started.split_once('.') {
            Some((whole, rest)) if rest.ends_with('Z') => format!("{whole}Z"),
            _ => run.started.clone(),
        };
        parts.push(format!("started {started}"));
    }
    parts.retain(|part| !part.is_empty());
    parts.join(" · ")
}

pub(super) fn tiles(input: &ReportInput<'_>, series: &Series) -> String {
    let counts = &series.all.counts;
    let bit = input.run.faults.iter().filter(|fault| fault.bit).count();
    let quantile = |share| series.all.quantile(share).map_or("–".to_owned(), duration);
    let silence = series
        .longest_silence
        .map_or("–".to_owned(), |(from, to)| duration(to - from));
    let tiles = [
        (
            count(counts.total()),
            format!("operations in {}", duration(series.end).replace(' ', "\u{a0}")),
        ),
        available(input, counts),
        (count(counts.unknown), "indeterminate".to_owned()),
        (quantile(0.99), format!("latency p99, p50 {}", quantile(0.5))),
        (silence, "longest time without an ok".to_owned()),
        match input.run.faults.len() {
            0 => ("none".to_owned(), "faults".to_owned()),
            all => (format!("{bit} of {all}"), "faults took effect".to_owned()),
        },
        (
            input.analysis.map_or("–".to_owned(), |analysis| {
                duration(analysis.elapsed.as_nanos() as u64)
            }),
            "to check".to_owned(),
        ),
    ];
    let mut html = String::from("<ul class=\"tiles\">\n");
    for (value, name) in tiles {
        let _ = writeln!(
            html,
            "<li><b>{}</b><span>{}</span></li>",
            Escaped(value),
            Escaped(name)
        );
    }
    html.push_str("</ul>\n<ul id=\"coverage\" aria-label=\"What the run covered\">\n");
    for line in Coverage::of(input.history).summary() {
        let _ = writeln!(html, "<li>{}</li>", Escaped(line));
    }
    html.push_str("</ul>\n");
    html
}

/// The availability tile: at majority nodes if that was measured, otherwise over all operations.
fn available(input: &ReportInput<'_>, counts: &Counts) -> (String, String) {
    let Availability { owed, kept } = input.run.available;
    match owed {
        0 => (
            percent(counts.answered(), counts.total()),
            "ok or cas mismatch".to_owned(),
        ),
        _ => (
            percent(kept, owed),
            format!("available at majority nodes ({} operations)", count(owed)),
        ),
    }
}

/// The command that repeats the run.
pub(super) fn again(command: &str) -> String {
    if command.is_empty() {
        return String::new();
    }
    format!(
        "<div class=\"again\"><span>reproduce with</span><code id=\"again\">{}</code><button id=\"copy\" type=\"button\">copy</button></div>\n",
        Escaped(command)
    )
}
