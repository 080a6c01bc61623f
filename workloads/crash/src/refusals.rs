//! What the writes that a single store has refused mean for a pass. No crash state can test such a write.

use std::collections::BTreeMap;

use ordeal_model::probe::is_create;
use ordeal_model::{Doubt, DoubtKind, Invocation};

use super::recording::{Load, PAGE, Refusal};

/// The name of a write in the checklist.
pub(super) fn name_of(write: &Invocation) -> &'static str {
    if is_create(write) { "create" } else { write.f }
}

/// Whether a store that takes one of the writes should take the other. It may limit the size of values.
pub(super) fn is_alike(one: &Invocation, other: &Invocation) -> bool {
    let is_large = |write: &Invocation| write.value.to_json().to_string().len() > PAGE;
    name_of(one) == name_of(other) && is_large(one) == is_large(other)
}

/// The operations that the load has left untested, each with its doubt.
pub(super) fn doubts(load: &Load) -> Vec<(&'static str, Doubt)> {
    let acknowledged = &load.writes[..load.acknowledged.len().min(load.writes.len())];
    let doubt = |Refusal { write, error, after }: &Refusal| {
        let name = name_of(write);
        let (earlier, later) = acknowledged.split_at(*after);
        let has_stopped =
            earlier.iter().any(|it| is_alike(it, write)) && !later.iter().any(|it| is_alike(it, write));
        // A store that is full refuses sets too.
        let has_room = later.iter().any(|it| it.f == "set");
        let doubt = if !acknowledged.iter().any(|it| name_of(it) == name) {
            DoubtKind::TooFewOperations.because(format!(
                "the store refused every `{name}` of the load: {error}. If it is still starting then, make [ready] wait \
                 for that; otherwise test it with `workloads run --nemesis kill-all`"
            ))
        } else if has_stopped && has_room && name != "set" {
            DoubtKind::Unconfirmed.because(format!(
                "`{name}` worked at first, but then the store kept refusing it: {error}. Test it with `workloads run \
                 --nemesis kill-all`"
            ))
        } else {
            return None;
        };
        Some((name, doubt))
    };
    let mut doubts = Vec::from_iter(load.refusals.iter().filter_map(doubt));
    doubts.sort_by_key(|(name, _)| *name);
    doubts.dedup_by_key(|(name, _)| *name);
    doubts
}

/// Describes a function that `load` never saw refused, but that was `unserved` after a recovery.
pub(super) fn after_recovery(load: &Load, unserved: &BTreeMap<&'static str, String>) -> Option<String> {
    let has_always_worked =
        |f: &str| load.writes.iter().any(|it| it.f == f) && !load.refused_functions.contains(f);
    let (f, error) = unserved.iter().find(|(f, _)| has_always_worked(f))?;
    Some(format!(
        "`{f}` always worked in the load, but not after a recovery: {error}. If the store is still starting then, make \
         [ready] wait for that. If the operation may be refused, give that response the outcome `mismatch`"
    ))
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use checker::history::Value;

    use super::*;

    /// The doubts about a load with these letters: `s`, `d` and `t` are acknowledged, and capitals are refused. `L` is a
    /// large transaction.
    fn doubts_of(letters: &str) -> Vec<DoubtKind> {
        let mut load = Load::default();
        for letter in letters.chars() {
            let write = match letter.to_ascii_lowercase() {
                's' => Invocation::new("set", "k", Value::Int(1)),
                'd' => Invocation::new("delete", "k", Value::Nil),
                't' => Invocation::new("txn", "", Value::Int(1)),
                _ => Invocation::new("txn", "", Value::from("x".repeat(2 * PAGE))),
            };
            if letter.is_lowercase() {
                load.writes.push(write);
                load.acknowledged.push(Instant::now());
            } else {
                let (error, after) = ("503".to_owned(), load.writes.len());
                load.refusals.push(Refusal { write, error, after });
            }
        }
        doubts(&load).into_iter().map(|(_, it)| it.kind).collect()
    }

    #[test]
    fn operation_that_never_works_or_stops_working_is_doubted_but_a_limit_is_not() {
        assert_eq!(doubts_of("sDsD"), [DoubtKind::TooFewOperations]);
        assert_eq!(doubts_of("sdsDs"), [DoubtKind::Unconfirmed]);
        for harmless in ["sdDsd", "stLs", "stTS", "sSd"] {
            assert_eq!(doubts_of(harmless), [], "{harmless}");
        }
    }
}
