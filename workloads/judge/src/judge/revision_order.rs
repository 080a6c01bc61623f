//! Checks that the revisions returned to writes are unique and follow real time.
//!
//! A node that lost writes gives their revisions out again, which shows the loss even if no read does.

use std::collections::HashMap;

use checker::history::{History, Nanos, Operation, Outcome, Value};
use ordeal_model::{IncidentKind, Revisions, is_read, is_write};

use super::incident::{Incident, node_of};
use crate::analysis::consistency::Consistency;
use crate::analysis::numbers::count;
use crate::analysis::operations::is_mutation;

/// The field of a history's header that holds the system file's `revisions`.
pub const HEADER_FIELD: &str = "revisions";
/// A system that responds before it commits may predict one revision for writes this close, in nanoseconds.
const RACE_NS: u64 = 100_000_000;

/// An acknowledged write.
#[derive(Clone, Copy)]
struct Write<'a> {
    operation: Operation<'a>,
    revision: i64,
    invoked: Nanos,
    completed: Nanos,
}

/// The operations that share one sequence of revisions, by invocation.
#[derive(Default)]
struct Sequence<'a> {
    writes: Vec<Write<'a>>,
    /// The removals of the key, each of which may reset its revisions. A pair holds the removal's invocation time, and
    /// the latest time at which it or any earlier removal may have taken effect.
    removals: Vec<(Nanos, Nanos)>,
}

impl<'a> Sequence<'a> {
    /// Whether a removal may have come between two writes, of which `first` was invoked first.
    fn may_restart(&self, first: Write<'_>, second: Write<'_>) -> bool {
        let end = first.completed.max(second.completed);
        let earlier = self.removals.partition_point(|(invoked, _)| *invoked <= end);
        (self.removals[..earlier].last()).is_some_and(|(_, latest)| *latest >= first.invoked)
    }

    /// The pairs of writes that got the same revision.
    fn reused(&self) -> Vec<[Write<'a>; 2]> {
        let mut last = HashMap::new();
        let pair = |write: &Write<'a>| Some([last.insert(write.revision, *write)?, *write]);
        let pairs = self.writes.iter().filter_map(pair);
        pairs
            .filter(|[first, second]| !self.may_restart(*first, *second))
            .collect()
    }

    /// Pairs of writes in which the second began after the first was acknowledged, but got a lower revision.
    fn decreased(&self) -> Vec<[Write<'a>; 2]> {
        let mut by_completion = self.writes.clone();
        by_completion.sort_by_key(|write| write.completed);
        let mut done = by_completion.into_iter().peekable();
        let (mut highest, mut pairs) = (None::<Write<'a>>, Vec::new());
        for &write in &self.writes {
            highest = highest.filter(|highest| !self.may_restart(*highest, write));
            while let Some(earlier) = done.next_if(|earlier| earlier.completed < write.invoked) {
                let is_higher = highest.is_none_or(|highest| highest.revision < earlier.revision);
                if is_higher && !self.may_restart(earlier, write) {
                    highest = Some(earlier);
                }
            }
            pairs.extend(
                highest
                    .filter(|highest| highest.revision > write.revision)
                    .map(|highest| [highest, write]),
            );
        }
        pairs
    }
}

fn sequences(history: &History, scope: Revisions) -> HashMap<Option<Value>, Sequence<'_>> {
    let mut sequences: HashMap<_, Sequence<'_>> = HashMap::new();
    for operation in history.operations() {
        let (f, invoked) = (operation.f(), operation.invoked_at());
        if is_read(f) || operation.outcome() == Outcome::Fail {
            continue;
        }
        let key = match scope {
            Revisions::Global => None,
            // The revision of a transaction belongs to no single key.
            _ => match operation
                .key()
                .filter(|key| f != "txn" && key.as_str() != Some(""))
            {
                None => continue,
                key => key,
            },
        };
        let completed = operation
            .completed_at()
            .filter(|_| operation.outcome() == Outcome::Ok);
        if !is_write(f) {
            // Ignore the revision of a removal, because removing a missing key returns the current revision.
            if scope == Revisions::PerKey {
                let removals = &mut sequences.entry(key).or_default().removals;
                let earlier = removals.last().map_or(invoked, |(_, latest)| *latest);
                removals.push((invoked, completed.unwrap_or(Nanos(u64::MAX)).max(earlier)));
            }
        } else if let (Some(revision), Some(completed)) = (operation.told_rev(), completed)
            && is_mutation(f, &operation.input())
        {
            sequences.entry(key).or_default().writes.push(Write {
                operation,
                revision,
                invoked,
                completed,
            });
        }
    }
    sequences
}

/// What the system's revisions count; `None` if it promises nothing about them.
fn declared_scope(history: &History) -> Option<Revisions> {
    let scope = history.header().other.get(HEADER_FIELD).cloned();
    let scope = scope.map_or(Ok(Revisions::default()), serde_json::from_value);
    scope.ok().filter(|scope| *scope != Revisions::Unchecked)
}

/// The first two writes that got the same revision one after the other, and so were not racing for it.
pub(super) fn given_twice(history: &History) -> Option<[Operation<'_>; 2]> {
    let sequences = sequences(history, declared_scope(history)?);
    let pairs = sequences.values().flat_map(Sequence::reused);
    let apart = pairs.filter(|[first, second]| first.completed.0 + RACE_NS < second.invoked.0);
    Some(apart.min_by_key(|pair| pair[1].invoked)?.map(|it| it.operation))
}

/// The finding `revision-reused`, or else `revision-decreased`.
pub(super) fn incident(history: &History) -> Option<Incident> {
    let scope = declared_scope(history)?;
    let follows_real_time = match Consistency::of(history.header()).ok()? {
        // These models promise no order of writes.
        Consistency::Durable
        | Consistency::Queue(_)
        | Consistency::Sessions(_)
        | Consistency::Eventual(_) => return None,
        Consistency::Linearizable => true,
        Consistency::Sequential | Consistency::Transactions(_) => false,
    };
    let sequences = sequences(history, scope);
    let reused: Vec<_> = sequences.values().flat_map(Sequence::reused).collect();
    if let Some([first, second]) = earliest(&reused) {
        let sentence = format!(
            "revision {} was returned for two writes{}",
            first.revision,
            others(reused.len())
        );
        let headline = "Two writes got the same revision".to_owned();
        return Some(Incident::new(
            IncidentKind::RevisionReused,
            headline,
            sentence,
            facts([first, second]),
        ));
    }
    let in_order = sequences.values().filter(|_| follows_real_time);
    let decreased: Vec<_> = in_order.flat_map(Sequence::decreased).collect();
    let [first, second] = earliest(&decreased)?;
    let sentence = format!(
        "a write got revision {} after an earlier one had got {}{}",
        second.revision,
        first.revision,
        others(decreased.len())
    );
    let headline = "Revisions went backwards".to_owned();
    Some(Incident::new(
        IncidentKind::RevisionDecreased,
        headline,
        sentence,
        facts([first, second]),
    ))
}

fn earliest<'a>(pairs: &[[Write<'a>; 2]]) -> Option<[Write<'a>; 2]> {
    pairs.iter().min_by_key(|[_, second]| second.completed).copied()
}

fn others(pairs: usize) -> String {
    match pairs {
        1 => String::new(),
        _ => format!("; that happened {} times", count(pairs as u64)),
    }
}

fn facts(mut writes: [Write<'_>; 2]) -> Vec<(Nanos, String)> {
    writes.sort_by_key(|write| write.completed);
    let fact = |write: Write<'_>| {
        let (operation, revision) = (write.operation, write.revision);
        let (node, f) = (node_of(operation), operation.f());
        let key = operation
            .key()
            .map_or_else(String::new, |key| format!(" of key {key}"));
        (
            write.completed,
            format!("{node} acknowledged a {f}{key} with revision {revision}"),
        )
    };
    writes.map(fact).into()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::analysis::made_up::{history, operation};

    /// From, to, function, key, and the revision or `None` for an indeterminate operation.
    type Did = (u64, u64, &'static str, &'static str, Option<i64>);

    fn finding(header: &Value, operations: &[Did]) -> Option<String> {
        let events = (0..)
            .zip(operations)
            .flat_map(|(process, &(from, to, f, key, rev))| {
                let end = rev.map_or(json!({"type": "info"}), |rev| json!({"type": "ok", "rev": rev}));
                operation(
                    from,
                    to,
                    &json!({"process": process, "f": f, "key": key, "value": process}),
                    &end,
                )
            });
        incident(&history(header, events.collect())).map(|incident| incident.finding.kind)
    }

    #[test]
    fn the_revisions_of_a_key_are_unique_and_grow_unless_a_delete_may_come_between() {
        let (reused, decreased) = (Some("revision-reused"), Some("revision-decreased"));
        let first = (10, 11, "set", "a", Some(5));
        let cases: [(&[Did], _); 9] = [
            (&[first, (20, 21, "set", "a", Some(6))], None),
            (&[first, (20, 21, "set", "a", Some(5))], reused),
            (&[first, (10, 21, "set", "a", Some(5))], reused),
            (&[first, (20, 21, "set", "a", Some(4))], decreased),
            (&[first, (10, 21, "set", "a", Some(4))], None),
            (&[first, (20, 21, "set", "b", Some(5))], None),
            (
                &[
                    first,
                    (12, 13, "delete", "a", Some(5)),
                    (20, 21, "set", "a", Some(1)),
                ],
                None,
            ),
            (
                &[(1, 2, "delete", "a", None), first, (20, 21, "set", "a", Some(5))],
                None,
            ),
            (
                &[
                    (1, 2, "delete", "a", Some(1)),
                    first,
                    (20, 21, "set", "a", Some(4)),
                ],
                decreased,
            ),
        ];
        for (operations, expected) in cases {
            assert_eq!(
                finding(&json!({}), operations).as_deref(),
                expected,
                "{operations:?}"
            );
        }
    }

    #[test]
    fn the_header_says_what_is_promised() {
        let across_keys = [
            (10, 11, "set", "a", Some(5)),
            (12, 13, "delete", "b", Some(5)),
            (20, 21, "set", "b", Some(4)),
        ];
        let global = json!({"revisions": "global"});
        assert_eq!(
            finding(&global, &across_keys).as_deref(),
            Some("revision-decreased")
        );
        assert_eq!(finding(&global, &across_keys[..2]), None);
        let sequential = json!({"revisions": "global", "consistency": "sequential"});
        assert_eq!(finding(&sequential, &across_keys), None);
        let twice = [across_keys[0], (20, 21, "set", "a", Some(5))];
        assert_eq!(finding(&sequential, &twice).as_deref(), Some("revision-reused"));
        assert_eq!(finding(&json!({"revisions": "unchecked"}), &twice), None);
    }
}
