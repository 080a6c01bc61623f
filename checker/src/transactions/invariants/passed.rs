//! Tracks the highest value that completed operations saw, which later operations must reach.

use rustc_hash::FxHashMap;

use crate::history::{NEVER, OpId, Operation, ProcessId, Value};

/// An operation that saw or wrote something which only grows: a revision, or a number.
#[derive(Clone, Debug)]
pub(super) struct Seen {
    pub(super) by: OpId,
    process: ProcessId,
    pub(super) key: Value,
    /// The key to report, if it differs from the `key` used for comparison.
    pub(super) name: Value,
    /// The revision or number that the operation saw or wrote.
    pub(super) at: i64,
    /// Whether it wrote the value, so that no earlier operation can have seen it.
    pub(super) writes: bool,
    /// Whether it may be stale. It then constrains later operations, but is not checked itself.
    tells_only: bool,
    /// Position of the invocation in the history's order. The times of imported histories are for display
    /// only.
    invoked: u32,
    /// Position of the completion; `None` for an indeterminate operation.
    completed: Option<u32>,
}

impl Seen {
    pub(super) fn new(operation: Operation<'_>, key: Value, at: i64, writes: bool) -> Seen {
        Seen {
            by: operation.id(),
            process: operation.process(),
            key,
            name: Value::Nil,
            at,
            writes,
            tells_only: false,
            invoked: operation.start(),
            completed: Some(operation.end()).filter(|&at| at != NEVER),
        }
    }

    /// Sets the key to report.
    pub(super) fn named(self, name: &Value) -> Seen {
        Seen {
            name: name.clone(),
            ..self
        }
    }

    /// A copy that is compared only within its process. Its key becomes the pair of process and key, and
    /// history order replaces the times.
    pub(super) fn of_process(&self) -> Seen {
        let process = Value::from(self.process.to_string());
        let place = 2 * self.by.0;
        Seen {
            key: Value::List(vec![process, self.key.clone()]),
            invoked: place,
            completed: self.completed.map(|_| place + 1),
            ..self.clone()
        }
    }

    /// Delays the earliest point at which it can take effect to `place`.
    pub(super) fn not_before(self, place: u32) -> Seen {
        Seen {
            invoked: self.invoked.max(place),
            ..self
        }
    }

    /// Marks it as possibly stale.
    pub(super) fn telling(self) -> Seen {
        Seen {
            tells_only: true,
            ..self
        }
    }
}

/// Compares operations with those that completed before them.
pub(super) struct Passed;

impl Passed {
    /// Calls `violated(earlier, later)` for each `later` that saw less than, or wrote no more than,
    /// `earlier`: the operation with the highest value on the same key among those completed before `later`
    /// was invoked.
    pub(super) fn check(seen: &[Seen], mut violated: impl FnMut(&Seen, &Seen)) {
        let mut begins: Vec<&Seen> = seen.iter().filter(|seen| !seen.tells_only).collect();
        begins.sort_by_key(|seen| (seen.invoked, seen.by));
        let mut ends: Vec<(u32, &Seen)> = seen
            .iter()
            .filter_map(|seen| Some((seen.completed?, seen)))
            .collect();
        ends.sort_by_key(|(at, seen)| (*at, seen.by));
        let mut ends = ends.into_iter().peekable();
        let mut most: FxHashMap<&Value, &Seen> = FxHashMap::default();
        for later in begins {
            while let Some((_, ended)) = ends.next_if(|(at, _)| *at < later.invoked) {
                let top = most.entry(&ended.key).or_insert(ended);
                if ended.at > top.at {
                    *top = ended;
                }
            }
            let Some(earlier) = most.get(&later.key) else {
                continue;
            };
            if later.at < earlier.at || later.writes && later.at == earlier.at {
                violated(earlier, later);
            }
        }
    }
}

/// Applies [`Passed::check`] to the order of each process, instead of real time. `violated` also gets the key.
pub(super) fn check_processes(seen: &[Seen], mut violated: impl FnMut(&Seen, &Seen, &Value)) {
    let own: Vec<Seen> = seen.iter().map(Seen::of_process).collect();
    Passed::check(&own, |earlier, later| {
        violated(earlier, later, &later.key.items()[1]);
    });
}
