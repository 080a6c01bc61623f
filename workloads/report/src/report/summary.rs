//! `summary.md`: the report in one screen of Markdown, for a CI job or a pull request.

use std::fmt::Write;

use ordeal_judge::Coverage;

use super::escape::{markdown, shortened};
use super::headline::{Brief, Section};
use super::scale::{duration, seconds};
use super::verdict::where_from;
use super::{ReportInput, RunOutcome, count, percent};

/// The maximum number of faults listed. The HTML page lists all of them.
const ROWS: usize = 20;

/// The run in Markdown as GitHub and GitLab render it.
pub fn summary(input: &ReportInput<'_>, brief: &Brief) -> String {
    let run = input.run;
    let series = input.series();
    let mut text = verdict(brief, &run.name);
    for line in Coverage::of(input.history).summary() {
        let _ = writeln!(text, "- {}", markdown(line));
    }
    text.push('\n');
    text.push_str("| operation | total | ok | mismatch | fail | unknown | succeeded | p50 | p99 |\n|---|--:|--:|--:|--:|--:|--:|--:|--:|\n");
    let all = ("all".to_owned(), series.all.clone());
    for (name, group) in series.by_f.iter().chain([(&all.0, &all.1)]) {
        let counts = &group.counts;
        let quantile = |share| group.quantile(share).map_or("–".to_owned(), duration);
        let _ = write!(
            text,
            "| {} | {} ",
            markdown(&shortened(name, 60)),
            count(counts.total())
        );
        for (_, number) in counts.each() {
            let _ = write!(text, "| {} ", count(number));
        }
        let _ = writeln!(
            text,
            "| {} | {} | {} |",
            percent(counts.answered(), counts.total()),
            quantile(0.5),
            quantile(0.99)
        );
    }
    fault_rows(&mut text, input);
    let _ = write!(
        text,
        "\n{}\n\n{}",
        markdown(&where_from(input)),
        code_block(brief.replay.as_ref().unwrap_or(&run.command))
    );
    text
}

fn verdict(brief: &Brief, name: &str) -> String {
    let mark = match brief.outcome {
        RunOutcome::Valid => "✅",
        RunOutcome::Invalid => "❌",
        RunOutcome::Unknown => "⚠️",
    };
    let model = brief
        .model
        .as_ref()
        .map_or_else(String::new, |model| format!(" ({model})"));
    let mut text = format!(
        "### {mark} {}: {}\n\n**{}**{}\n\n",
        brief.outcome.word(),
        markdown(name),
        markdown(&brief.headline),
        markdown(&model)
    );
    if !brief.facts.is_empty() {
        // A table keeps the numbering when operations are omitted; Markdown would renumber a list.
        text.push_str("| # | time | what happened |\n|--:|---|---|\n");
        for fact in &brief.facts {
            let _ = writeln!(
                text,
                "| {} | {} | {} |",
                fact.number,
                fact.time,
                markdown(&fact.text)
            );
            text.extend(
                fact.response
                    .iter()
                    .map(|it| format!("| | | {} |\n", markdown(it))),
            );
        }
        text.push('\n');
    }
    for Section { label, lines } in &brief.sections {
        let before = if lines.len() == 1 { " " } else { "\n- " };
        let lines = lines.iter().map(|line| format!("{before}{}", markdown(line)));
        let _ = writeln!(text, "**{label}:**{}\n", String::from_iter(lines));
    }
    text + "**Coverage:**\n"
}

fn fault_rows(text: &mut String, input: &ReportInput<'_>) {
    let faults = &input.run.faults;
    if faults.is_empty() {
        text.push_str("\nNo faults.\n");
        return;
    }
    let bit = faults.iter().filter(|fault| fault.bit).count();
    let _ = writeln!(
        text,
        "\n<details><summary>{} faults, {bit} took effect</summary>\n\n| from | to | fault | took effect | healed |\n|--:|--:|---|---|---|",
        faults.len()
    );
    for fault in faults.iter().take(ROWS) {
        let to = fault
            .to
            .map_or("–".to_owned(), |to| format!("{} s", seconds(to.0, 1)));
        let yes = |truth| if truth { "yes" } else { "**no**" };
        let _ = writeln!(
            text,
            "| {} s | {to} | {} | {} | {} |",
            seconds(fault.from.0, 1),
            markdown(&shortened(&fault.description, 120)),
            yes(fault.bit),
            yes(fault.healed)
        );
    }
    if faults.len() > ROWS {
        let _ = writeln!(text, "\nand {} more", faults.len() - ROWS);
    }
    text.push_str("\n</details>\n");
}

/// A command as a code block, with a fence longer than any run of backticks in it.
fn code_block(command: &str) -> String {
    if command.is_empty() {
        return String::new();
    }
    let longest = command.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    let command: String = command
        .chars()
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect();
    format!("{fence}sh\n{command}\n{fence}\n")
}
