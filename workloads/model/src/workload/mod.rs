//! Workloads: the operations that clients perform, and the model that checks them.
//!
//! A [`Workload`] is a value. It names the model that checks its histories and the operations that it needs from
//! the system. Its [`Load`] chooses what the clients do next, and its `speak` function translates each operation
//! into those that a system file describes. For example, a set is grown by `append` and read by `get`, so the set
//! workload can test any system that has those two.

mod any;
mod append;
mod bank;
mod broker;
mod collection;
mod counter;
mod create;
mod interactive;
mod journal;
mod key_life;
mod lease;
mod list_append;
mod lock;
mod log;
mod long_fork;
mod long_watch;
mod mix;
mod monotonic;
mod native;
mod optimistic;
mod own;
pub(crate) mod probe;
mod queue;
mod random_steps;
mod registers;
mod rw_register;
mod scan;
mod set;
mod shape;
mod texts;
pub(crate) mod transactions;
mod unique_ids;
mod watch;
mod watch_delete;
mod write_once;

use std::fmt;

use checker::history::Value;

pub use any::{AnyWorkload, NoLoad};
pub use broker::{BROKER, Drain};
pub use journal::{LoadCall, LoadJournal, calls_of, resume_load};
pub use own::{OwnWorkload, invocation_of};
pub use scan::scan_request;
pub use shape::reserve::{Reserved, reserve};
pub use shape::timing::{Phase, Timing};
pub use shape::values::{SEARCHABLE, Values, with_values};
pub use shape::weigh::{Weighed, weigh};
pub use write_once::WRITE_ONCE;

use optimistic::Means;

use crate::generator::{Arrivals, Generator, Invocation, KeyChoice, Unused};
use crate::system::{Operation, Outcome, System};

/// A transaction that writes.
pub const WRITING_TXN: &str = "txn that writes";
/// A read-only transaction.
pub const READING_TXN: &str = "txn that only reads";
/// An append that may be retried, and must be applied only once.
pub const REPEATED_APPEND: &str = "append that may be sent again";
/// A read of several keys at once.
pub const READ_TOGETHER: &str = "read of several keys";

/// The default workload.
pub static DEFAULT: &Workload = &mix::MIX;

/// Every workload, the default first. Add new ones at the end.
static ALL: &[&Workload] = &[
    DEFAULT,
    &registers::REGISTER,
    &registers::CAS_REGISTER,
    &mix::KV,
    &append::APPEND,
    &mix::RETRIES,
    &mix::CHURN,
    &set::SET,
    &counter::COUNTER,
    &queue::QUEUE,
    &lock::LOCK,
    &bank::BANK,
    &list_append::LIST_APPEND,
    &long_fork::LONG_FORK,
    &watch::WATCH,
    &monotonic::MONOTONIC,
    &rw_register::RW_REGISTER,
    &create::CREATE,
    &lease::LEASE,
    &watch_delete::WATCH_DELETE,
    &long_watch::LONG_WATCH,
    &BROKER,
    &log::LOG,
    &unique_ids::UNIQUE_IDS,
    &scan::SCAN,
    &WRITE_ONCE,
];

/// Every workload, the default first.
pub fn all_workloads() -> impl Iterator<Item = &'static Workload> {
    ALL.iter().copied()
}

/// The operations that clients perform, and the model that checks them.
pub struct Workload {
    /// Its name on the command line, in folders and reports.
    pub name: &'static str,
    /// What it does, in a line.
    pub about: &'static str,
    /// The model that checks its histories.
    pub model: &'static str,
    /// The operations that the system file must describe.
    pub needs: &'static [&'static str],
    /// Creates its load.
    pub load: fn(&LoadOptions) -> Box<dyn Load>,
    /// Translates an operation: given the outcomes of its requests so far, returns the next request or the result.
    pub speak: fn(&Invocation, &[Outcome]) -> Say,
}

/// The parameters of a load.
#[derive(Debug, Clone)]
pub struct LoadOptions {
    /// The seed for all random choices.
    pub seed: u64,
    /// How many keys are in use at any time; at least 1.
    pub keys: usize,
    /// The distribution from which keys are drawn.
    pub choice: KeyChoice,
    /// The number of operations after which a key is retired; at least 1.
    pub operations_per_key: u32,
    /// Whether the store can append.
    pub appends: bool,
    /// Whether the store can delete.
    pub deletes: bool,
    /// Whether the store has compare-and-set.
    pub swaps: bool,
    /// Whether the system deduplicates retried appends.
    pub repeats: bool,
    /// Whether the store has transactions over several keys.
    pub transactions: bool,
}

impl LoadOptions {
    /// Options that match the capabilities of `system`, with uniformly chosen keys.
    #[must_use]
    pub fn for_system(system: &System, seed: u64, keys: usize, operations_per_key: u32) -> Self {
        Self {
            seed,
            keys,
            choice: KeyChoice::Uniform,
            operations_per_key,
            appends: system.operation.contains_key("append"),
            deletes: system.operation.contains_key("delete"),
            swaps: system.operation.contains_key("cas"),
            repeats: system.operation.get("append").is_some_and(Operation::can_repeat),
            transactions: system.operation.contains_key("txn"),
        }
    }
}

/// What the clients of one run do.
pub trait Load: Generator {
    /// The reads to send to the node with this index at the end, once all faults are healed.
    fn final_reads(&self, node: usize) -> Vec<Invocation>;

    /// Each operation, and the share of the load (0 to 1) that its successes should make up. If an operation may
    /// legitimately fail, its share is lower than its share of the invocations, or it is not listed.
    fn shares(&self) -> Vec<(&'static str, f64)>;

    /// The kinds of operation that a run must include but that share their operation's name with other kinds, such as a
    /// read-only `txn`. Each entry is the operation, the name of the kind, and the kind's share of that operation.
    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        Vec::new()
    }

    /// Takes the next such operation out of turn, if this is a user's own workload and one is coming.
    fn retry(&mut self, _retry: Retry<'_>) -> Option<Invocation> {
        None
    }

    /// Reserves and returns a key number or a value that this load would have used, and now never will. The probes of
    /// an audit, which test whether the store still serves each operation, use it instead. Returns `None` if the load
    /// has none to spare.
    fn reserve(&mut self, _wanted: Unused<'_>) -> Option<i64> {
        None
    }
}

/// A request to repeat the operation `f`, on `key` or on any key.
#[derive(Debug, Clone, Copy)]
pub struct Retry<'a> {
    pub f: &'static str,
    pub key: Option<&'a str>,
}

/// What a workload needs most in order to show its bugs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stress {
    /// Many overlapping operations.
    Races,
    /// Operator actions, such as compactions.
    Actions,
    /// A node that falls behind and catches up.
    Lag,
    /// A node that is away until it needs a snapshot.
    Absence,
}

/// The next step in performing one operation.
#[derive(Debug, Clone, PartialEq)]
pub enum Say {
    /// Send this request to the system.
    Ask(Invocation),
    /// The operation is complete, with this outcome.
    Over(Outcome),
}

impl Workload {
    /// The workload of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Workload> {
        all_workloads().find(|workload| workload.name == name)
    }

    /// Whether its transactions are emulated with `get` and `cas` on one key. That applies if it needs only
    /// transactions, and the system lacks them but can create a key by cas. The bank is excluded: with all accounts in
    /// one value, the total is right even if a cas loses an update.
    #[must_use]
    pub fn is_over_cas(&self, system: &System) -> bool {
        let can = |f: &str| system.operation.contains_key(f);
        self.needs == ["txn"]
            && self.model != "bank"
            && !can("txn")
            && !self.is_interactive(system)
            && can("get")
            && system.can_begin()
    }

    /// Whether its clients create keys by cas.
    #[must_use]
    pub fn begins_by_cas(&self) -> bool {
        matches!(self.name, "lock" | "monotonic")
    }

    /// The next step of an operation on `system`, given the outcomes of its requests so far.
    #[must_use]
    pub fn say(&self, system: &System, invocation: &Invocation, answers: &[Outcome]) -> Say {
        if self.is_interactive(system) {
            return interactive::speak(self, invocation, answers);
        }
        if self.is_native(system) {
            return native::speak(self, invocation, answers);
        }
        let means = match system.operation.get("txn") {
            None if self.is_over_cas(system) => Means::Cas,
            Some(txn) if !txn.can_append() => Means::CompareAndSet,
            _ => return (self.speak)(invocation, answers),
        };
        optimistic::converse(means, self.speak, invocation, answers)
    }

    /// How its operations are spaced, given `--arrivals`: evenly spaced creates would not race.
    pub fn arrivals(&self, asked: Arrivals) -> Arrivals {
        match asked {
            Arrivals::Even if *self == create::CREATE => Arrivals::Burst(create::ROUND),
            asked => asked,
        }
    }

    pub fn stress(&self) -> Stress {
        match self.name {
            "long-watch" => Stress::Absence,
            // Not `Actions`, because a compaction would remove most of the events that this workload's watches should
            // see.
            "watch" => Stress::Lag,
            _ if self.needs.contains(&"txn") || self.needs.contains(&"create") => Stress::Races,
            _ => Stress::Actions,
        }
    }

    /// Whether its model needs the whole history, so that nothing is checked during the load.
    pub fn is_checked_at_the_end(&self) -> bool {
        is_checked_at_the_end(self.model)
    }

    /// Whether it tests membership changes.
    #[must_use]
    pub fn is_about_members(&self) -> bool {
        *self == mix::CHURN
    }

    /// Its default faults; `None` for the default set.
    pub fn faults(&self) -> Option<&'static [&'static str]> {
        self.is_about_members()
            .then_some(&["membership", "partition-one", "kill-one"])
    }

    /// Additional fields for the header of its histories.
    pub fn header(&self) -> &'static [(&'static str, i64)] {
        if *self == bank::BANK { bank::HEADER } else { &[] }
    }
}

/// Whether the model of this name needs the whole history. These models are not about the values of keys.
pub fn is_checked_at_the_end(model: &str) -> bool {
    use checker::ModelName::{BrokerQueue, KafkaLog, Program, UniqueIds};
    model == crate::exercise::EXERCISE
        || matches!(model.parse(), Ok(BrokerQueue | KafkaLog | Program | UniqueIds))
}

impl fmt::Debug for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Workload").field(&self.name).finish()
    }
}

impl PartialEq for Workload {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Workload {}

/// The outcome of an operation that the system answered correctly, but that had nothing to do.
fn in_vain(why: &str) -> Outcome {
    Outcome::fail(crate::system::ErrorCode::InVain.with(why))
}

/// The `speak` function for operations that are sent to the system unchanged.
fn plainly(invocation: &Invocation, answers: &[Outcome]) -> Say {
    match answers.last() {
        None => Say::Ask(invocation.clone()),
        Some(outcome) => Say::Over(outcome.clone()),
    }
}

/// A system that stores strings may return `"17"` for 17.
fn scalar(value: &Value) -> Value {
    match value.as_str() {
        Some(text) => crate::system::Encoding::String.decode(&text.into()),
        None => value.clone(),
    }
}

/// A read of a key.
fn get(key: impl Into<String>) -> Invocation {
    Invocation::new("get", key, Value::Nil)
}

/// The outcome of a read-then-write operation whose read did not succeed. Nothing was written, so an indeterminate
/// read makes it a definite failure.
fn nothing_done(outcome: &Outcome) -> Outcome {
    match outcome {
        Outcome::Info { error } => Outcome::Fail { error: error.clone() },
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::{Context, Next};
    use std::collections::BTreeSet;

    pub(super) fn options(seed: u64) -> LoadOptions {
        LoadOptions {
            seed,
            keys: 3,
            choice: KeyChoice::Uniform,
            operations_per_key: 40,
            appends: true,
            deletes: true,
            swaps: true,
            repeats: true,
            transactions: true,
        }
    }

    #[test]
    fn refused_connections_do_not_use_up_keys() {
        for workload in [&list_append::LIST_APPEND, &queue::QUEUE] {
            let keeps_first_keys = |error: &str| {
                let last = trace(workload, 1, |_| Outcome::fail(error)).split_off(2950);
                last.iter()
                    .any(|it| it.key == "k2" || it.value.to_json().to_string().contains("\"k2\""))
            };
            assert!(keeps_first_keys("Connection refused"), "{}", workload.name);
            assert!(!keeps_first_keys("503 busy"), "{}", workload.name);
        }
    }

    /// The invocations of a load whose outcomes all come from `answer`.
    fn trace(workload: &Workload, seed: u64, answer: impl Fn(&Invocation) -> Outcome) -> Vec<Invocation> {
        let mut load = (workload.load)(&options(seed));
        let mut asked = Vec::new();
        for turn in 0..3000 {
            let context = Context::at(turn, turn as usize % 7, turn as usize % 3);
            match load.next(context) {
                Next::Invoke { invocation, .. } => {
                    load.update(context, &invocation, &answer(&invocation));
                    asked.push(invocation);
                }
                Next::Wait { .. } => {}
                Next::Done => break,
            }
        }
        asked
    }

    fn succeed(_: &Invocation) -> Outcome {
        Outcome::DONE
    }

    /// The workloads that draw each operation at random. The others follow a script for each key, and have their own tests.
    fn random_mixes() -> impl Iterator<Item = &'static Workload> {
        all_workloads().filter(|workload| {
            ![
                "create",
                "lease",
                "watch-delete",
                "long-watch",
                "broker",
                "unique-ids",
            ]
            .contains(&workload.name)
        })
    }

    #[test]
    fn one_seed_gives_one_load_and_each_does_what_it_says() {
        for workload in all_workloads() {
            assert_eq!(
                trace(workload, 4, succeed),
                trace(workload, 4, succeed),
                "{}",
                workload.name
            );
        }
        for workload in random_mixes() {
            let asked = trace(workload, 4, succeed);
            assert_ne!(asked, trace(workload, 5, succeed), "{}", workload.name);
            assert!(
                asked.len() > 1000,
                "{}: {} operations",
                workload.name,
                asked.len()
            );
            let load = (workload.load)(&options(4));
            let done: BTreeSet<&str> = asked.iter().map(|invocation| invocation.f).collect();
            let sum: f64 = load.shares().iter().map(|(_, share)| share).sum();
            assert!(sum > 0.3 && sum < 1.001, "{}: {sum}", workload.name);
            for (f, share) in load.shares() {
                assert!(done.contains(f), "{}: no {f} in {done:?}", workload.name);
                let found = asked.iter().filter(|invocation| invocation.f == f).count() as f64;
                let found = found / asked.len() as f64;
                // The declared share may be far below the observed frequency, since many operations may legitimately
                // fail. It must never be far above it.
                assert!(
                    share < found + 0.12 && share > found / 6.0,
                    "{}: {f} is {found}, not {share}",
                    workload.name
                );
            }
            assert!(!load.final_reads(0).is_empty(), "{}", workload.name);
        }
    }

    /// A client that keeps asking for one operation must not leave the other clients without any of theirs.
    #[test]
    fn one_operation_can_be_wanted_again_and_again_and_the_rest_is_still_there() {
        for workload in random_mixes() {
            let names: Vec<&str> = (workload.load)(&options(4))
                .shares()
                .iter()
                .map(|(f, _)| *f)
                .collect();
            for f in &names {
                let mut load = (workload.load)(&options(4));
                let keys_before = load.final_reads(0).len();
                let mut seen = BTreeSet::new();
                let mut wanted = 0;
                for turn in 0..400 {
                    let context = Context::at(turn, turn as usize % 7, 0);
                    // Every second turn is unrestricted.
                    let next = match turn % 2 {
                        0 => load.next_of(context, f),
                        _ => load.next(context),
                    };
                    let Next::Invoke { invocation, .. } = next else {
                        continue;
                    };
                    if turn % 2 == 0 {
                        assert_eq!(invocation.f, *f, "{}", workload.name);
                        wanted += 1;
                    }
                    seen.insert(invocation.f);
                    load.update(context, &invocation, &Outcome::DONE);
                }
                assert!(wanted > 50, "{}: {wanted} times {f}", workload.name);
                assert!(
                    names.iter().all(|f| seen.contains(f)),
                    "{}, {f}: {seen:?}",
                    workload.name
                );
                let keys = load.final_reads(0).len() - keys_before;
                assert!(
                    keys < 60 || *workload == WRITE_ONCE,
                    "{}: 400 operations and {keys} new keys with {f}",
                    workload.name
                );
            }
        }
    }

    #[test]
    fn who_only_looked_has_done_nothing() {
        let unknown = Outcome::info("timeout");
        let mut looked = BTreeSet::new();
        for workload in all_workloads() {
            for invocation in trace(workload, 1, succeed).into_iter().take(300) {
                let Say::Ask(asked) = (workload.speak)(&invocation, &[]) else {
                    continue;
                };
                let reads = asked.f == "get" || asked.f == "txn" && !asked.value.to_string().contains("set");
                if !reads || matches!(invocation.f, "get" | "read" | "txn") {
                    continue;
                }
                looked.insert((workload.name, invocation.f));
                let said = (workload.speak)(&invocation, std::slice::from_ref(&unknown));
                assert!(
                    matches!(said, Say::Over(Outcome::Fail { .. })),
                    "{}: {invocation:?}: {said:?}",
                    workload.name
                );
            }
        }
        let wanted = [
            ("bank", "transfer"),
            ("lock", "acquire"),
            ("monotonic", "inc"),
            ("queue", "dequeue"),
        ];
        assert_eq!(looked, BTreeSet::from(wanted));
    }

    #[test]
    fn names_are_unique_and_the_models_exist() {
        let names: BTreeSet<&str> = all_workloads().map(|workload| workload.name).collect();
        assert_eq!(names.len(), all_workloads().count());
        for workload in all_workloads() {
            assert!(
                workload.model.parse::<checker::ModelName>().is_ok(),
                "{}",
                workload.model
            );
            assert_eq!(Workload::named(workload.name), Some(workload));
        }
        assert_eq!(Workload::named("nonsense"), None);
    }

    #[test]
    fn every_conversation_asks_only_for_what_the_workload_says_it_needs() {
        for workload in all_workloads() {
            for invocation in trace(workload, 1, succeed).into_iter().take(300) {
                // The operation must complete whatever the system returns.
                let endings = [
                    Outcome::told(Value::Nil),
                    Outcome::Mismatch { current: None },
                    Outcome::Fail { error: "no".into() },
                    Outcome::Info { error: "?".into() },
                ];
                for ending in endings {
                    let mut answers = Vec::new();
                    loop {
                        match (workload.speak)(&invocation, &answers) {
                            Say::Ask(asked) => {
                                let known = workload.needs.contains(&asked.f)
                                    || asked.f == "cas" && workload.needs.contains(&"create")
                                    || matches!(asked.f, "append" | "delete") && workload.model == "kv"
                                    || asked.f == "txn" && workload.model == "monotonic";
                                assert!(known, "{}: {}", workload.name, asked.f);
                                answers.push(ending.clone());
                                assert!(answers.len() < 10, "{}: {invocation:?}", workload.name);
                            }
                            Say::Over(outcome) => {
                                // A failed or indeterminate request must never make the operation ok.
                                if matches!(ending, Outcome::Fail { .. } | Outcome::Info { .. }) {
                                    assert!(
                                        !matches!(outcome, Outcome::Ok { .. }),
                                        "{}: {invocation:?} {ending:?}",
                                        workload.name
                                    );
                                }
                                break;
                            }
                        }
                    }
                }
            }
        }
    }
}
