//! A text timeline of a counterexample.

use crate::history::{History, Outcome};
use crate::sort::ColdSort;
use crate::verdict::{CoreOperation, Counterexample};

/// The maximum width of the bars, in characters.
const WIDTH: usize = 64;
/// The maximum length of the description beside a bar, in characters.
const MAX_LABEL: usize = 36;

/// Draws one row per operation, in order of invocation. `|-----|` spans invocation to completion, and `|----->`
/// marks an operation that may take effect at any later time, or never. The order of the endpoints is exact, but
/// distances are not to scale.
pub fn timeline(history: &History, found: &Counterexample) -> String {
    let start = |operation: &CoreOperation| history.operation(operation.id).start();
    let end = |operation: &CoreOperation| {
        let known = !operation.weakened && operation.outcome != Outcome::Info;
        known.then(|| history.operation(operation.id).end())
    };
    let mut ends: Vec<u32> = Vec::new();
    for operation in &found.operations {
        ends.push(start(operation));
        ends.extend(end(operation));
    }
    ends.cold_sort();
    ends.dedup();
    let step = (WIDTH / ends.len().max(1)).clamp(1, 8);
    let column = |moment: u32| ends.partition_point(|&end| end < moment) * step;
    let width = ends.len() * step;
    let mut rows = String::new();
    for operation in &found.operations {
        let from = column(start(operation));
        let bar = match end(operation) {
            Some(end) => format!("|{}|", "-".repeat((column(end) - from).saturating_sub(1))),
            None => format!("|{}>", "-".repeat((width - from).saturating_sub(1))),
        };
        let mut label: String = operation.said.chars().take(MAX_LABEL).collect();
        if label.len() < operation.said.len() {
            label.push_str("...");
        }
        let who = format!("process {}", operation.process);
        let row = format!("  {who:<12} {label:<39} {}{bar}", " ".repeat(from));
        rows.push_str(row.trim_end());
        rows.push('\n');
    }
    rows
}
