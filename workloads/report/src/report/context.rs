//! Selects the faults and log lines that a verdict shows beside its proof.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos};
use ordeal_judge::{DEPENDENCIES, OPERATORS, OWN_NODES};
use serde_json::Value;

use super::escape::shortened;
use super::scale::seconds;
use super::{Details, FaultSpan, ReportInput, Role, life, log_leads};
use crate::explain::Diagnosis;

/// The maximum number of faults described, apart from those with a lasting effect, and of new leaders.
const MOST_FAULTS: usize = 6;
/// The maximum number of log lines quoted.
const LOG_LINES: usize = 4;

/// The faults from the first of a proof's `moments` to the last or, if there was none, the last one before. Of too many,
/// those are described that were active at a moment, directly follow one, or have a lasting effect. The others are counted
/// by kind.
pub(super) fn faults(faults: &[FaultSpan], moments: &[Nanos], diagnosis: Option<&Diagnosis>) -> Vec<String> {
    let Some((&from, &to)) = moments.iter().min().zip(moments.iter().max()) else {
        return Vec::new();
    };
    let lasting = Vec::from_iter(
        diagnosis
            .iter()
            .flat_map(|it| &it.lasting_faults)
            .map(|it| Nanos(it.from_ns)),
    );
    let injected = || faults.iter().filter(|it| it.was_injected());
    let active = Vec::from_iter(injected().filter(|it| it.touches(from, to)));
    if active.is_empty() {
        let before = injected().filter(|it| it.from < from).max_by_key(|it| it.to);
        let before = before.map(|it| format!("; the last one was {}", described(it)));
        return vec![format!("none{}", before.unwrap_or_default())];
    }
    let next = Vec::from_iter(
        moments
            .iter()
            .filter_map(|at| active.iter().position(|it| it.from > *at)),
    );
    let mut places = Vec::from_iter(0..active.len());
    places.sort_by_cached_key(|place| {
        let is_between = !moments.iter().any(|at| active[*place].touches(*at, *at));
        (
            is_between,
            next.iter().filter_map(|first| place.checked_sub(*first)).min(),
        )
    });
    places.truncate(MOST_FAULTS);
    let (mut lines, mut others) = (Vec::new(), BTreeMap::<&str, usize>::new());
    for (place, fault) in active.iter().enumerate() {
        if places.contains(&place) || lasting.contains(&fault.from) {
            lines.push(described(fault));
        } else {
            *others.entry(&fault.kind).or_default() += 1;
        }
    }
    let others = Vec::from_iter(others.iter().map(|(kind, count)| format!("{count} {kind}")));
    lines.extend((!others.is_empty()).then(|| format!("and between these: {}", others.join(", "))));
    lines
}

/// Describes the operator actions and other faults with lasting effects that preceded a failure. Omits the faults that
/// are already in `listed`.
pub(super) fn earlier_faults(
    input: &ReportInput<'_>,
    diagnosis: &Diagnosis,
    listed: &[String],
) -> Vec<String> {
    let lasts = |span: &&FaultSpan| {
        (diagnosis.lasting_faults.iter())
            .any(|it| it.from_ns == span.from.0 && it.description == span.description)
    };
    let mut lines = Vec::from_iter(input.run.faults.iter().filter(lasts).map(described));
    lines.retain(|line| !listed.iter().any(|it| it.ends_with(line)));
    let operator = (input.history.header().other.get(OPERATORS)).and_then(|roles| roles[0].as_str());
    lines.extend(operator.map(|role| format!("the operator role `{role}`, during the whole run")));
    lines
}

fn described(fault: &FaultSpan) -> String {
    let to = fault
        .to
        .map_or("s onward".to_owned(), |to| format!("to {} s", seconds(to.0, 3)));
    let effect = if fault.bit { "" } else { ", no effect seen" };
    format!(
        "{} ({} {to}{effect})",
        shortened(&fault.description, 120),
        seconds(fault.from.0, 3)
    )
}

/// Lists the nodes that were first seen as leader between `from` and `to`. Returns `None` if the report already shows
/// them, in the timeline of the missed write or in the quoted log lines.
pub(super) fn new_leaders(
    input: &ReportInput<'_>,
    details: &Details,
    (from, to): (Nanos, Nanos),
) -> Option<String> {
    if life::has_timeline(details) {
        return None;
    }
    let (mut last, mut changes) = (BTreeMap::new(), Vec::new());
    for state in input.run.node_states.iter().filter(|it| it.role != Role::Silent) {
        let now = (state.role, &state.note);
        let has_changed = last.insert(&state.node, now).is_some_and(|before| before != now);
        if has_changed && state.role == Role::Leader && (from..=to).contains(&state.from) {
            changes.push(format!("{} by {}", state.node, state.from));
        }
    }
    let (count, quoted) = (changes.len(), log_leads::quoted(&details.exhibits.leads));
    if count > MOST_FAULTS {
        changes.truncate(MOST_FAULTS);
        changes.push(format!("and {} more", count - MOST_FAULTS));
    }
    (count > quoted.iter().filter(|it| it.is_about_leader()).count()).then(|| changes.join(", "))
}

/// What `nodes` logged up to the end of `span`; empty stands for all. Errors come before other lines, and the user's own
/// roles before the rest. A node that `is_stuck` is always quoted. Lines that name the proof's key or a change of leader
/// come first, and replace those that are not errors.
pub(super) fn log_lines(
    input: &ReportInput<'_>,
    details: &Details,
    (nodes, is_stuck): (&BTreeSet<String>, bool),
    span: (Nanos, Nanos),
    is_quoted: impl Fn(&str) -> bool,
) -> Vec<String> {
    let leads = log_leads::quoted(&details.exhibits.leads);
    let is_quoted = |line: &str| is_quoted(line) || leads.iter().any(|it| it.text == line);
    let mut lines = Vec::new();
    for node in &input.run.nodes {
        let (name, is_own) = (&node.name, is_own(input.history, &node.name));
        if !nodes.is_empty() && !nodes.contains(name) && (is_stuck || is_own != Some(true)) {
            continue;
        }
        let is_other = is_own == Some(false) && nodes.len() != 1;
        let mut quotes = details
            .logs
            .get(name)
            .map(|log| log.quotes(span))
            .unwrap_or_default();
        quotes.retain(|it| (it.is_error || !is_other && leads.is_empty()) && !is_quoted(it.text));
        if let Some(last) = node.log.tail.last().filter(|_| is_stuck && quotes.is_empty()) {
            lines.push((
                (false, false, 0, None),
                format!("{name}, last line: {}", shortened(last, 240)),
            ));
        }
        for (place, quote) in quotes.iter().enumerate() {
            let at = quote.at.map_or_else(String::new, |at| format!(" at {at}"));
            let line = format!("{name}{at}: {}", shortened(quote.text, 240));
            lines.push(((!quote.is_error, is_other, place, quote.at), line));
        }
    }
    lines.sort();
    let leads = leads
        .iter()
        .map(|it| format!("{} at {}: {}", it.node, it.at, shortened(&it.text, 240)));
    leads
        .chain(lines.into_iter().take(LOG_LINES).map(|(_, line)| line))
        .collect()
}

/// Whether a node runs the user's own code, if the history tells.
fn is_own(history: &History, node: &str) -> Option<bool> {
    let has = |nodes: &Value| {
        nodes
            .as_array()
            .is_some_and(|nodes| nodes.iter().any(|it| it == node))
    };
    let header = &history.header().other;
    let is_dependency = header
        .get(DEPENDENCIES)
        .and_then(Value::as_object)
        .is_some_and(|all| all.values().any(has));
    header.get(OWN_NODES).map(has).or(is_dependency.then_some(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_fault_does_not_displace_those_at_the_operations() {
        let fault = |from, to| FaultSpan {
            description: format!("cut-{from}"),
            from: Nanos(from),
            to: Some(Nanos(to)),
            ..FaultSpan::default()
        };
        let mut all = vec![fault(0, 1000)];
        all.extend((1..30).map(|turn| fault(turn * 10, turn * 10 + 9)));
        let lines = faults(&all, &[Nanos(15), Nanos(255)], None).join("\n");
        for name in ["cut-0 ", "cut-10 ", "cut-20 ", "cut-250 "] {
            assert!(lines.contains(name), "{lines}");
        }
    }
}
