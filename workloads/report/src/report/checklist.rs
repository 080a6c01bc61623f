//! The checklist of a run, a hunt or an exploration, as HTML and as Markdown.

use std::fmt::Write;

use ordeal_judge::checklist::{Checklist, Row};

use super::escape::{Escaped, markdown};

pub fn checklist_html(checklist: &Checklist) -> String {
    if checklist.lines().is_empty() {
        return String::new();
    }
    let mut html = format!(
        "<section id=\"checklist\"><h2>{}</h2>\n<table>\n",
        checklist.heading()
    );
    for Row { state, what, advice } in checklist.rows() {
        let _ = writeln!(
            html,
            "<tr><th>{state}</th><td>{}</td><td>{}</td></tr>",
            Escaped(what),
            Escaped(advice)
        );
    }
    html + "</table></section>\n"
}

pub fn checklist_markdown(checklist: &Checklist) -> String {
    let mut text = format!(
        "**{}**\n\n| | item | advice |\n|---|---|---|\n",
        checklist.heading()
    );
    for Row { state, what, advice } in checklist.rows() {
        let _ = writeln!(text, "| {state} | {} | {} |", markdown(&what), markdown(&advice));
    }
    text
}
