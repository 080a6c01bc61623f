//! Verifies a fractured read from the transactions that it names.

use super::cases::ClaimedCase;
use super::facts::{Facts, Step};
use crate::history::{OpId, Outcome};
use crate::proof::outcome::Fault;
use crate::verdict::AtomicVisibility;

/// Checks that the named transactions have no commit order in which their writes become visible together.
pub(super) fn check(
    claimed: &ClaimedCase<'_>,
    facts: &Facts<'_>,
    rule: AtomicVisibility,
) -> Result<(), Fault> {
    let source = |read: &Step| {
        let (by, _) = facts.writer(&read.key, facts.shown(&read.value).last()?)?;
        claimed.named.contains(&by).then_some(by)
    };
    let mut edges: Vec<(OpId, OpId)> = Vec::new();
    for &reader in claimed
        .named
        .iter()
        .filter(|&&id| facts.of_id(id).outcome == Outcome::Ok)
    {
        let steps = &facts.of_id(reader).steps;
        let is_first = |at: usize| steps[..at].iter().all(|earlier| earlier.key != steps[at].key);
        let reads: Vec<usize> = (0..steps.len())
            .filter(|&at| !steps[at].writes && is_first(at))
            .collect();
        for &seen in &reads {
            let Some(writer) = source(&steps[seen]) else {
                continue;
            };
            edges.push((writer, reader));
            for &at in reads
                .iter()
                .filter(|&&at| rule == AtomicVisibility::AllReads || seen < at)
            {
                let read = &steps[at];
                let written = facts.writes(writer, &read.key).last();
                if written.is_none_or(|(_, value)| facts.shown(&read.value).contains(value)) {
                    continue;
                }
                if facts.lists || read.value == *facts.start(&read.key) {
                    return Ok(());
                }
                edges.extend(source(read).map(|newer| (writer, newer)));
            }
        }
    }
    // Remove the edges that lead nowhere. Any that remain imply a cycle.
    while let Some(at) = edges
        .iter()
        .position(|&(_, to)| edges.iter().all(|&(from, _)| from != to))
    {
        edges.swap_remove(at);
    }
    match edges.is_empty() {
        true => Err(Fault::new(
            claimed.place.clone(),
            "these transactions show no fractured read",
        )),
        false => Ok(()),
    }
}
