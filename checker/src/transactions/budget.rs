//! Time and memory limits of the transaction checkers.
//!
//! Every pass is linear or nearly so, but histories can be arbitrarily long. Passes therefore count their
//! work and check the clock periodically. The anomalies that a stopped pass has found are still certain, but
//! there may be more.

use std::time::{Duration, Instant};

/// Time and memory limits for passes and for building the graph.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bounds {
    pub(super) deadline: Option<Instant>,
    /// Memory limit, in bytes.
    pub(super) memory: Option<u64>,
}

/// The limit that stopped a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stopped {
    Time,
    Memory,
}

/// Counts work and enforces the bounds.
#[derive(Debug)]
pub(super) struct WorkBudget {
    begun: Instant,
    bounds: Bounds,
    since: usize,
    /// Number of clock checks left until a simulated timeout, for tests.
    looks: u64,
    stopped: Option<Stopped>,
}

/// Units of work between clock checks. Lower in tests, whose histories are small.
const PER_LOOK: usize = if cfg!(test) { 64 } else { 1 << 14 };

impl Bounds {
    /// Whether the deadline has passed.
    pub(super) fn is_late(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }
}

impl WorkBudget {
    pub(super) fn new(bounds: Bounds) -> WorkBudget {
        let mut budget = WorkBudget {
            begun: Instant::now(),
            bounds,
            since: 0,
            looks: u64::MAX,
            stopped: None,
        };
        budget.look();
        budget
    }

    /// Creates a budget that stops after `looks` clock checks.
    #[cfg(test)]
    pub(super) fn of_looks(looks: u64) -> WorkBudget {
        WorkBudget {
            looks,
            ..WorkBudget::new(Bounds::default())
        }
    }

    /// Records `through` units of work. Returns whether to continue.
    pub(super) fn goes_on(&mut self, through: usize) -> bool {
        self.since = self.since.saturating_add(through);
        if self.since >= PER_LOOK {
            self.since = 0;
            self.look();
        }
        self.stopped.is_none()
    }

    /// Checks `bytes` against the memory limit. Returns whether to continue.
    pub(super) fn holds(&mut self, bytes: u64) -> bool {
        if self.bounds.memory.is_some_and(|most| bytes > most) {
            self.stopped = self.stopped.or(Some(Stopped::Memory));
        }
        self.stopped.is_none()
    }

    /// Records that a search with these bounds has reached one of them.
    pub(super) fn stop(&mut self) {
        let why = if self.bounds.is_late() {
            Stopped::Time
        } else {
            Stopped::Memory
        };
        self.stopped = self.stopped.or(Some(why));
    }

    /// Why passes were stopped, if they were.
    pub(super) fn stopped(&self) -> Option<Stopped> {
        self.stopped
    }

    pub(super) fn bounds(&self) -> Bounds {
        self.bounds
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    fn look(&mut self) {
        self.looks = self.looks.saturating_sub(1);
        if self.looks == 0 || self.bounds.is_late() {
            self.stopped = self.stopped.or(Some(Stopped::Time));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::*;
    use crate::history::{History, HistoryError};
    use crate::read::ReadOptions;
    use crate::transactions::analysis::TransactionAnalysis;
    use crate::transactions::decide;
    use crate::transactions::invariants::{bank, long_fork, monotonic, watch};
    use crate::transactions::simulate::{Store, TransactionSimulation, Workload};
    use crate::transactions::transaction::Form;
    use crate::transactions::verdict::check;
    use crate::verdict::{ModelName, TransactionOptions, Validity};

    type CheckFn =
        fn(&History, &TransactionOptions, &mut WorkBudget) -> Result<TransactionAnalysis, HistoryError>;

    fn checker_of(model: ModelName) -> CheckFn {
        match model {
            ModelName::ListAppend => {
                |history, options, budget| decide(history, Form::ListAppend, options, budget)
            }
            ModelName::RwRegister => {
                |history, options, budget| decide(history, Form::RwRegister, options, budget)
            }
            ModelName::Bank => bank::check,
            ModelName::LongFork => long_fork::check,
            ModelName::Watch => watch::check,
            ModelName::Monotonic => monotonic::check,
            other => panic!("{other} is none of transactions"),
        }
    }

    /// Builds a sequential history. Each item is the function and key as JSON fields, the input, and the
    /// output.
    fn one_by_one(model: ModelName, operations: impl Iterator<Item = (String, String, String)>) -> History {
        let mut text = format!("{{\"ordeal\":1,\"model\":\"{model}\"}}\n");
        for (at, (fields, asked, output)) in operations.enumerate() {
            for (index, kind, value) in [(2 * at, "invoke", asked), (2 * at + 1, "ok", output)] {
                let _ = writeln!(
                    text,
                    r#"{{"index":{index},"time":{index},"process":0,"type":"{kind}",{fields},"value":{value}}}"#
                );
            }
        }
        History::read(text.as_bytes(), None, &ReadOptions::default()).expect("a history")
    }

    /// Valid histories of every model that need many clock checks, and two invalid ones.
    fn histories() -> Vec<(ModelName, History)> {
        let simulated = |workload, store| {
            TransactionSimulation {
                transactions: 400,
                processes: 40,
                workload,
                store,
                ..TransactionSimulation::default()
            }
            .run()
        };
        let triple = |fields: String, asked: &str, output: String| (fields, asked.to_owned(), output);
        let reads = (0..300).map(|_| triple(r#""f":"read""#.into(), "null", r#"{"0":4,"1":6}"#.into()));
        let groups = (0..300).map(|at| match at % 2 {
            0 => triple(
                r#""f":"txn""#.into(),
                &format!(r#"[["w",{at},1]]"#),
                format!(r#"[["w",{at},1]]"#),
            ),
            _ => {
                let asked = format!(r#"[["r",{},null],["r",{at},null]]"#, at - 1);
                let output = format!(r#"[["r",{},1],["r",{at},null]]"#, at - 1);
                triple(r#""f":"txn""#.into(), &asked, output)
            }
        });
        let changes = (0..100).map(|at| {
            // The revision is part of the response.
            let output = format!(r#"{at},"rev":{}"#, at + 1);
            triple(r#""f":"set","key":"k""#.into(), &at.to_string(), output)
        });
        let output: Vec<String> = (0..100).map(|at| format!(r#"[{},"k",{at}]"#, at + 1)).collect();
        let watches = (0..3).map(|_| {
            let output = format!("[{}]", output.join(","));
            triple(r#""f":"watch""#.into(), r#"{"from":0}"#, output)
        });
        let numbers = (0..300).map(|at| match at % 2 {
            0 => triple(r#""f":"inc","key":"k""#.into(), "null", (at / 2 + 1).to_string()),
            _ => triple(r#""f":"read","key":"k""#.into(), "null", (at / 2 + 1).to_string()),
        });
        let graphs = [
            (ModelName::ListAppend, Workload::ListAppend),
            (ModelName::RwRegister, Workload::RwRegister),
        ];
        let mut all = Vec::new();
        for (model, workload) in graphs {
            for store in [Store::StrictSerializable, Store::LostUpdates] {
                all.push((model, simulated(workload, store)));
            }
        }
        all.extend([
            (ModelName::Bank, one_by_one(ModelName::Bank, reads)),
            (ModelName::LongFork, one_by_one(ModelName::LongFork, groups)),
            (
                ModelName::Watch,
                one_by_one(ModelName::Watch, changes.chain(watches)),
            ),
            (ModelName::Monotonic, one_by_one(ModelName::Monotonic, numbers)),
        ]);
        all
    }

    #[test]
    fn whatever_pass_is_stopped_nobody_says_that_all_is_well() {
        for (model, history) in histories() {
            let options = TransactionOptions::default();
            let run_with = |looks| {
                let mut budget = WorkBudget::of_looks(looks);
                let checked = checker_of(model)(&history, &options, &mut budget);
                (checked.expect("transactions"), budget.stopped())
            };
            let (whole, stopped) = run_with(u64::MAX);
            assert_eq!(stopped, None, "{model}");
            assert_ne!(whole.valid, Validity::Unknown, "{model}: {:?}", whole.unknown);
            let mut looks = 1;
            loop {
                let (found, stopped) = run_with(looks);
                if stopped.is_none() {
                    assert_eq!(found.valid, whole.valid, "{model} after {looks} looks");
                    break;
                }
                assert_ne!(found.valid, Validity::True, "{model} after {looks} looks");
                assert!(
                    found.valid == Validity::Unknown || whole.valid == Validity::False,
                    "{model} after {looks} looks: {:?}",
                    found.sentence
                );
                if let Some(why) = &found.unknown {
                    assert!(why.contains("were processed; increase"), "{model}: {why}");
                }
                looks += 1;
            }
            assert!(looks > 4, "{model}: {looks} looks are few for so much");
        }
    }

    #[test]
    fn no_time_and_no_room_are_unknown_and_say_so() {
        for (model, history) in histories() {
            let late = TransactionOptions {
                time_limit: Some(Duration::ZERO),
                ..TransactionOptions::default()
            };
            let found = check(&history, model, &late).expect("transactions");
            assert_eq!(found.valid, Validity::Unknown, "{model}");
            let why = found.unknown.unwrap_or_default();
            assert!(why.starts_with("the time limit of 0 s ran out"), "{model}: {why}");
        }
    }

    /// High concurrency yields very many pairs in real-time order. The memory limit must apply while they are
    /// generated.
    #[test]
    fn pairs_in_the_order_of_time_are_bounded() {
        let mut text = String::from("{\"ordeal\":1,\"model\":\"rw-register\"}\n");
        let mut index = 0;
        // Two batches of concurrent writes to one key. The first batch ends before the second begins.
        for (half, count) in [(0, 1000), (1, 1000)] {
            for kind in ["invoke", "ok"] {
                for process in 0..count {
                    let value = half * count + process + 1;
                    let _ = writeln!(
                        text,
                        r#"{{"index":{index},"time":{index},"process":{process},"type":"{kind}","f":"txn","value":[["w","x",{value}]]}}"#
                    );
                    index += 1;
                }
            }
        }
        // A stale read, so that the graph is needed.
        for (index, kind, value) in [(index, "invoke", "null"), (index + 1, "ok", "1")] {
            let _ = writeln!(
                text,
                r#"{{"index":{index},"time":{index},"process":0,"type":"{kind}","f":"txn","value":[["r","x",{value}]]}}"#
            );
        }
        let history = History::read(text.as_bytes(), None, &ReadOptions::default()).expect("a history");
        // The two batches form a million pairs, which take about 50 MB.
        let little = TransactionOptions {
            memory_limit: Some(4 << 20),
            ..TransactionOptions::default()
        };
        let found = check(&history, ModelName::RwRegister, &little).expect("transactions");
        assert_eq!(found.valid, Validity::Unknown);
        let why = found.unknown.unwrap_or_default();
        assert_eq!(
            why,
            "checking 2001 operations needs more than the 4 MB allowed; increase --memory-limit, or check \
             a part (checker cut)"
        );
    }
}
