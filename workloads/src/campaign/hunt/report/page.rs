//! Writes the result of a hunt: `hunt.json`, `hunt.md` and `hunt.html`.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use ordeal_model::redacted::write_report;
use ordeal_report::{Escaped, STYLE, checklist_html, checklist_markdown, document, markdown};

use super::functions;
use super::lines::result;
use super::summary::Summary;
use super::verdict::HuntVerdict;

/// The file of the HTML report.
pub(crate) const PAGE: &str = "hunt.html";

/// Writes all three files into `out`.
pub(crate) fn write(summary: &Summary<'_>, out: &Path) -> Result<()> {
    let json = serde_json::to_vec_pretty(summary).context("hunt.json")?;
    write_report(&out.join("hunt.json"), json)?;
    write_report(&out.join("hunt.md"), text(summary))?;
    write_report(&out.join(PAGE), html(summary, out))
}

fn text(summary: &Summary<'_>) -> String {
    let mut text = format!(
        "### Hunt in {}\n\n{}\n\n",
        summary.system,
        markdown(&summary.sentence)
    );
    text += &summary.bugs.markdown();
    for (topic, fact) in summary.facts() {
        let _ = writeln!(text, "- {topic}: {}", markdown(&fact));
    }
    if let Some(checklist) = summary.shown_checklist() {
        let _ = write!(text, "\n{}", checklist_markdown(checklist));
    }
    text + "\n"
}

fn html(summary: &Summary<'_>, out: &Path) -> String {
    let class = match summary.verdict {
        HuntVerdict::Valid => "valid",
        HuntVerdict::Invalid => "invalid",
        HuntVerdict::Unknown | HuntVerdict::Error => "unknown",
    };
    let title = format!("Hunt in {}", summary.system);
    let mut page = format!(
        "<main>\n<h1>{}</h1>\n<section class=\"verdict {class}\"><p class=\"word\">{}</p>\n",
        Escaped(&title),
        Escaped(&summary.sentence)
    );
    page.push_str(&bugs(summary, out));
    page.push_str("</section>\n");
    page.extend(summary.shown_checklist().map(checklist_html));
    page.push_str("<h2>Totals</h2>\n<table>\n");
    for (topic, fact) in summary.facts() {
        let _ = writeln!(page, "<tr><th>{topic}</th><td>{}</td></tr>", Escaped(fact));
    }
    page.push_str("</table>\n");
    page.extend(summary.functions.as_ref().map(functions::html));
    page.push_str(&runs(summary, out));
    page.push_str("</main>\n");
    document(&title, STYLE, "", &page)
}

/// One row for each bug.
fn bugs(summary: &Summary<'_>, out: &Path) -> String {
    let mut html = String::new();
    for bug in &summary.bugs.bugs {
        let report = |folder: &PathBuf| match summary
            .past
            .iter()
            .position(|it| it.folder(out).as_ref() == Some(folder))
        {
            Some(place) => link(
                format!("run {}", place + 1),
                Some(&folder.join("report.html")),
                out,
            ),
            None => link(
                "crash states",
                folder
                    .ancestors()
                    .nth(2)
                    .map(|it| it.join("report.html"))
                    .as_deref(),
                out,
            ),
        };
        let first = summary
            .past
            .iter()
            .find(|it| it.folder(out).as_ref() == bug.folders.first());
        let remarks = bug.remarks();
        let lines = first.map(|it| &it.trial.sentence).into_iter().chain(&remarks);
        let _ = writeln!(
            html,
            "<tr><td><b>{}</b></td><td>{}Reproduce with: <code>{}</code></td><td>{}<br>{}</td></tr>",
            Escaped(&bug.signature),
            Vec::from_iter(lines.map(|line| format!("{}<br>", Escaped(line)))).concat(),
            Escaped(&bug.replay),
            Escaped(bug.status()),
            Vec::from_iter(bug.folders.iter().map(report)).join(", ")
        );
    }
    if !html.is_empty() {
        html = format!("<table>\n<tr><th>bug</th><th>evidence</th><th>found</th></tr>\n{html}</table>\n");
    }
    html.extend(
        summary
            .bugs
            .known_bugs_not_seen
            .iter()
            .map(|line| format!("<p>{}</p>\n", Escaped(line))),
    );
    html
}

/// The name of a run, linked to its report if that is still there.
fn link(name: impl std::fmt::Display, report: Option<&Path>, out: &Path) -> String {
    match report
        .filter(|report| report.is_file())
        .and_then(|it| it.strip_prefix(out).ok())
    {
        Some(path) => format!("<a href=\"{}\">{name}</a>", Escaped(path.display())),
        None => name.to_string(),
    }
}

fn runs(summary: &Summary<'_>, out: &Path) -> String {
    let columns = [
        "run",
        "ended at",
        "scenarios",
        "workload",
        "nodes",
        "faults",
        "result",
    ];
    let head = columns.map(|column| format!("<th>{column}</th>")).concat();
    let mut table = format!("<h2>Runs</h2>\n<table>\n<tr>{head}</tr>\n");
    for (number, entry) in (1..).zip(summary.past) {
        let experiment = &entry.experiment;
        let faults: Vec<&str> = entry.observation.faults.keys().map(String::as_str).collect();
        let cells = [
            link(
                number,
                entry.folder(out).map(|it| it.join("report.html")).as_deref(),
                out,
            ),
            format!("{:.0} s", entry.elapsed_s),
            entry.scenarios().map(|it| it.0).collect::<Vec<_>>().join(", "),
            Escaped(&experiment.workload).to_string(),
            experiment.nodes.to_string(),
            Escaped(faults.join(", ")).to_string(),
            Escaped(result(entry)).to_string(),
        ];
        let _ = writeln!(
            table,
            "<tr>{}</tr>",
            cells.map(|cell| format!("<td>{cell}</td>")).concat()
        );
    }
    table + "</table>\n"
}
