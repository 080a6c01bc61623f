//! The `checker explain` command.

use std::fmt::Write as _;
use std::path::PathBuf;

use checker::history::{History, Nanos, Outcome};
use checker::{Analysis, Asked, CoreOperation, Counterexample, Verdict, timeline};
use clap::Args;
use itertools::Itertools;

use super::input::CheckedInput;
use super::output::text_to;
use super::printable_lines;

#[derive(Debug, Args)]
pub(crate) struct Explain {
    #[command(flatten)]
    source: CheckedInput,
    /// Output file, or - for standard output. The file appears only once it is complete.
    #[arg(long, short, value_name = "FILE", default_value = "-")]
    output: PathBuf,
}

impl Explain {
    pub(crate) fn run(&self) -> Result<u8, String> {
        let history = self.source.open_for(&self.output)?;
        super::output::spare_histories(&self.output)?;
        let analysis = self.source.check(&history)?;
        let text = printable_lines(&report(&history, &analysis));
        Ok(text_to(&self.output, &text, analysis.verdict.exit_code()))
    }
}

fn report(history: &History, analysis: &Analysis) -> String {
    let is_commit_order = analysis.question == Asked::Transactions && analysis.consistency_models.is_empty();
    match &analysis.verdict {
        Verdict::Linearizable(witness)
            if (witness.orders.is_empty() || is_commit_order) && analysis.operations > 0 =>
        {
            format!(
                "valid: no anomaly in {} operations violates the requested consistency (model {})\n",
                analysis.operations, analysis.model
            )
        }
        Verdict::Linearizable(_) => format!(
            "valid: a linearization covers {} (model {}, initially {})\n",
            match analysis.operations {
                1 => "the one operation".to_owned(),
                count => format!("all {count} operations"),
            },
            analysis.model,
            analysis.init
        ),
        Verdict::Unknown(limit) => format!("unknown: {limit}\n"),
        Verdict::Illegal(found) => violation(history, analysis, found),
    }
}

fn violation(history: &History, analysis: &Analysis, found: &Counterexample) -> String {
    let mut text = String::new();
    let anomaly = serde_json::to_value(found.anomaly).unwrap_or_default();
    let anomaly = anomaly.as_str().unwrap_or("invalid").to_owned();
    let key = found
        .key
        .as_ref()
        .map(|key| format!(", key {key}"))
        .unwrap_or_default();
    let _ = writeln!(
        text,
        "{anomaly} (model {}{key})\n\n{}.\n",
        analysis.model, found.sentence
    );
    let asked = analysis.question;
    text.push_str(&table(history, found, asked));
    let weakened = match asked {
        Asked::Sequential => "may or may not have taken effect",
        _ => "may take effect at any time",
    };
    let _ = writeln!(
        text,
        "\nTimeline (|--| from invocation to completion; |--> {weakened}):\n"
    );
    text.push_str(&timeline(history, found));
    if !found.cycle.is_empty() {
        text += "\nDependency cycle (each operation must precede the next, and the last the first):\n\n";
        for edge in &found.cycle {
            let _ = writeln!(text, "  #{} before #{}: {}", edge.from.0, edge.to.0, edge.because);
        }
    }
    if !found.stuck.is_empty() {
        let _ = writeln!(text, "\nWhy no operation can be linearized next:\n");
        for reason in &found.stuck {
            let _ = writeln!(text, "  {reason}");
        }
    }
    match found.faults.is_empty() {
        true => text.push_str("\nThe history records no fault before the violation.\n"),
        false => {
            let _ = writeln!(text, "\nFaults active at that time, or else the most recent:\n");
            for fault in &found.faults {
                let _ = writeln!(text, "  {fault}");
            }
        }
    }
    let minimal = match found.minimal {
        true => "This counterexample is minimal: it needs every one of these operations.",
        false => "This counterexample may not be minimal.",
    };
    let _ = writeln!(text, "\n{minimal}{}", left_out(found, asked));
    text
}

/// Describes the operations that the counterexample omits.
fn left_out(found: &Counterexample, asked: Asked) -> String {
    let looked = match found.dropped {
        0 => None,
        count if asked == Asked::Transactions => Some(format!("{count} of the history's operations")),
        1 => Some("one read".to_owned()),
        more => Some(format!("{more} reads")),
    };
    let free = (found.weakened > 0).then(|| {
        let (writes, they) = match found.weakened {
            1 => ("one write".to_owned(), "it"),
            more => (format!("{more} writes"), "they"),
        };
        match asked {
            Asked::Sequential => format!("{writes} (the violation holds whether or not {they} took effect)"),
            _ => format!("{writes} (the violation holds whenever {they} took effect, if ever)"),
        }
    });
    match looked.into_iter().chain(free).join("; ") {
        both if both.is_empty() => both,
        both => format!(" Omitted: {both}."),
    }
}

/// Formats the operations, one per line.
fn table(history: &History, found: &Counterexample, asked: Asked) -> String {
    let mut rows = vec![["#", "line", "process", "node", "operation", "from", "to", ""].map(str::to_owned)];
    rows.extend(
        found
            .operations
            .iter()
            .map(|operation| row(history, operation, asked)),
    );
    let width = |column: usize| {
        rows.iter()
            .map(|row| row[column].chars().count())
            .fold(0, usize::max)
    };
    let widths: Vec<usize> = (0..8).map(width).collect();
    let mut text = String::new();
    for row in &rows {
        let mut line = String::from(" ");
        for (cell, width) in row.iter().zip(&widths) {
            let _ = write!(line, " {cell:<width$}");
        }
        let _ = writeln!(text, "{}", line.trim_end());
    }
    text
}

/// Longer descriptions are truncated to this many characters.
const LONGEST: usize = 60;

fn row(history: &History, operation: &CoreOperation, asked: Asked) -> [String; 8] {
    let mut did: String = operation.said.chars().take(LONGEST).collect();
    if did.len() < operation.said.len() {
        did.push_str("...");
    }
    let timed = operation.invoked_at > Nanos(0) || operation.completed_at > Some(Nanos(0));
    let time = |at: Option<Nanos>| match at {
        Some(at) if timed => at.to_string(),
        Some(_) => String::new(),
        None => "-".to_owned(),
    };
    let note = match (operation.weakened, operation.outcome) {
        (false, _) => "",
        (true, Outcome::Ok | Outcome::Fail) if asked == Asked::Sequential => {
            "treated as indeterminate, in process order"
        }
        (true, _) => "treated as indeterminate",
    };
    [
        operation.id.0.to_string(),
        history.operation(operation.id).line().to_string(),
        operation.process.to_string(),
        operation.node.clone().unwrap_or_default(),
        did,
        time(Some(operation.invoked_at)),
        time(operation.completed_at),
        note.to_owned(),
    ]
}
