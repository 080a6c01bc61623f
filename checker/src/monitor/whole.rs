//! Online checking of other models: keeps the whole history and rechecks it periodically.

use std::time::{Duration, Instant};

use super::or_noticed;
use crate::check::check;
use crate::history::{Builder, Event, HistoryError, Nanos, Operation, Pool, RawEvent, Value};
use crate::model::{CheckError, choose_init, model_of};
use crate::read::Sink;
use crate::search::available;
use crate::verdict::{
    Analysis, Asked, CheckOptions, ConsistencyModel, Explain, Limit, ModelName, Stand, TransactionOptions,
    Verdict, Violations,
};

/// A history that is kept whole and rechecked periodically.
///
/// A periodic check, or look, treats the history as ending now, with all open operations indeterminate. No
/// later event can undo a violation that it finds:
/// - Models with a state (lock, set, queue, counter, multi-register): take a linearization of the whole
///   history and cut it after the last operation completed so far. All its operations have been invoked, so
///   it linearizes the current prefix.
/// - list-append, rw-register: the same holds for a serial order that respects real time. Weaker consistency
///   models allow a value to be read before its write is invoked, so there are no looks if only those are
///   requested.
/// - bank, long-fork, watch, monotonic: every anomaly rests on a few completed operations and on writes not
///   having been invoked by then, which more operations cannot change. Too little evidence is not a
///   violation, and is decided only at the end.
///
/// This requires invocations to state what they write. While an open one leaves that to its completion, looks
/// are skipped.
#[derive(Debug)]
pub(super) struct Whole {
    pub(super) builder: Builder,
    /// Settings for looks; `None` if the history is checked only at the end.
    look: Option<Look>,
    turns: Turns,
    /// The index after the last event that a look covered.
    looked_at: u64,
    /// Memory limit for the history, in bytes. Events beyond it are dropped.
    room: u64,
    /// The latest timestamp whose events had all arrived when a look ran to completion and found no violation.
    pub(super) fine_until: Option<Nanos>,
    /// The analysis of the violation that a look found, if any.
    found: Option<Analysis>,
}

#[derive(Debug)]
struct Look {
    model: ModelName,
    options: CheckOptions,
    /// Number of new events that triggers a look.
    fresh: u64,
}

/// Schedules looks so that together they take a small fraction of the time, however long the history is.
#[derive(Debug)]
struct Turns {
    begun: Instant,
    /// The earliest time of the next look.
    rested: Instant,
    /// A look may take `1 / part` of the elapsed time, and is followed by a pause `part` times as long as it
    /// took. 0 means no limit.
    part: u32,
}

/// Minimum number of new events for an automatic look.
const FRESH: u64 = 200;
/// Looks take at most about `1 / PART` of the time.
const PART: u32 = 10;
/// Time limit of one look, which blocks the caller that pushes events.
const LONGEST: Duration = Duration::from_secs(5);
/// Memory limit of one look, in bytes, so that it does not starve a cluster on the same machine.
const MEMORY: u64 = 512 << 20;

impl Whole {
    /// There are no looks without a named model, because the inferred model may change with the next event.
    pub(super) fn new(builder: Builder, options: &CheckOptions, model: Option<ModelName>) -> Whole {
        let strict = ConsistencyModel::StrictSerializable;
        let asked = &options.transactions.consistency_models;
        let model = model.filter(|model| !model.needs_whole_history());
        let model = model.filter(|model| !model.is_transactional() || asked.contains(&strict));
        let look = model.map(|model| Look {
            model,
            options: CheckOptions {
                memory_limit: Some(options.memory_limit.map_or(MEMORY, |limit| limit.min(MEMORY))),
                threads: Some(1),
                violations: Violations::First,
                explain: Explain::Prefix,
                transactions: TransactionOptions {
                    time_limit: None,
                    memory_limit: None,
                    ..options.transactions.clone()
                },
                ..options.clone()
            },
            fresh: FRESH,
        });
        Whole {
            builder,
            look,
            turns: Turns::new(Instant::now(), PART),
            looked_at: 0,
            room: options.memory_limit.or_else(available).unwrap_or(u64::MAX),
            fine_until: None,
            found: None,
        }
    }

    /// From now on, looks after every event, without a time limit.
    #[cfg(test)]
    pub(super) fn look_always(&mut self) {
        if let Some(look) = &mut self.look {
            (look.fresh, look.options.threads) = (1, None);
        }
        self.turns.part = 0;
    }

    /// The key of the violation, if there is one.
    pub(super) fn violated(&self) -> Option<Option<Value>> {
        match &self.found.as_ref()?.verdict {
            Verdict::Illegal(found) => Some(found.key.clone().filter(|key| !key.is_nil())),
            _ => None,
        }
    }

    /// The analysis of the violation that a look found, if any.
    pub(super) fn noticed(&self) -> Option<Analysis> {
        let found = self.found.clone()?;
        Some(Analysis {
            streamed: true,
            ..found
        })
    }

    /// Whether the history exceeds its memory limit, so that further events are dropped.
    fn is_full(&self) -> bool {
        self.builder.bytes() > self.room
    }

    pub(super) fn push_event(&mut self, event: Event, line: u64) -> Result<(), HistoryError> {
        if self.is_full() {
            return Ok(());
        }
        self.builder.push_event(event, line)?;
        let fresh = self.builder.next_index() - self.looked_at;
        if self.look.as_ref().is_some_and(|look| fresh >= look.fresh) {
            self.look();
        }
        Ok(())
    }

    /// Checks the history so far, if there are new events and a look is due.
    pub(super) fn look(&mut self) {
        let (next, now) = (self.builder.next_index(), Instant::now());
        let Some(look) = &self.look else { return };
        if next == self.looked_at || !self.builder.is_beginning() {
            return;
        }
        let Some(allowed) = self.turns.allow(now) else {
            return;
        };
        self.looked_at = next;
        let history = &self.builder.history;
        let mut open = self.builder.open().map(|op| history.operation(op));
        if open.any(|operation| may_reveal_writes(operation, look.model)) {
            return;
        }
        let options = CheckOptions {
            time_limit: Some(allowed),
            ..look.options.clone()
        };
        // Errors from the model are reported at the end, with their location.
        if let Ok(analysis) = check(history, &options) {
            match analysis.verdict {
                Verdict::Illegal(_) => self.found = Some(analysis),
                // Too little evidence so far is not a violation.
                Verdict::Linearizable(_) | Verdict::Unknown(Limit::NoEvidence { .. }) => {
                    self.fine_until = self.builder.over_until();
                }
                Verdict::Unknown(_) => {}
            }
        }
        self.turns.took(now, Instant::now());
    }

    /// Returns the final verdict. If a limit stops the check, falls back to the violation that a look found.
    pub(super) fn finish(self, options: &CheckOptions) -> Result<Analysis, CheckError> {
        // Reading stops at the first violation.
        let streamed = self.found.is_some();
        let noticed = self.noticed();
        if self.is_full() {
            let allowed = self.room;
            let given_up = self.give_up(options, |stand| Limit::Memory { allowed, stand })?;
            return Ok(or_noticed(given_up, noticed));
        }
        let analysis = check(&self.builder.finish()?, options)?;
        Ok(or_noticed(Analysis { streamed, ..analysis }, noticed))
    }

    /// Returns an unknown verdict for a limit that was reached before anything was proved.
    pub(super) fn give_up(
        self,
        options: &CheckOptions,
        limit: impl FnOnce(Stand) -> Limit,
    ) -> Result<Analysis, CheckError> {
        let history = self.builder.finish()?;
        let model = model_of(&history, options)?;
        let stand = Stand::at_start(&history);
        Ok(Analysis {
            question: match model.is_transactional() || model.is_broker() {
                true => Asked::Transactions,
                false => Asked::Linearizable,
            },
            init: choose_init(&history, options, model).value,
            subhistories: 0,
            streamed: true,
            elapsed: self.turns.begun.elapsed(),
            ..Analysis::new(Verdict::Unknown(limit(stand)), model.as_str(), history.len())
        })
    }
}

/// A sink that collects events without looks, until the memory limit is reached.
pub(super) struct Unwatched<'w>(pub(super) &'w mut Whole);

impl Sink for Unwatched<'_> {
    fn pool(&mut self) -> &mut Pool {
        &mut self.0.builder.history.pool
    }

    fn next_index(&self) -> u64 {
        self.0.builder.next_index()
    }

    fn push(&mut self, event: RawEvent<'_>) -> Result<(), HistoryError> {
        self.0.builder.push(event).map(drop)
    }

    fn push_event(&mut self, event: Event, line: u64) -> Result<(), HistoryError> {
        self.0.builder.push_event(event, line)
    }

    fn is_done(&self) -> bool {
        self.0.is_full()
    }
}

impl Turns {
    fn new(begun: Instant, part: u32) -> Turns {
        Turns {
            begun,
            rested: begun,
            part,
        }
    }

    /// The time allowed for a look that starts now, or `None` if it is too early.
    fn allow(&self, now: Instant) -> Option<Duration> {
        match self.part {
            0 => Some(Duration::MAX),
            _ if now < self.rested => None,
            part => Some(((now - self.begun) / part).min(LONGEST)),
        }
    }

    /// Records a look that ran from `from` to `now`, possibly over its allowance.
    fn took(&mut self, from: Instant, now: Instant) {
        self.rested = now + (now - from) * self.part;
    }
}

/// Whether the operation's completion may reveal writes that its invocation does not state.
fn may_reveal_writes(operation: Operation<'_>, model: ModelName) -> bool {
    if !matches!(
        model,
        ModelName::MultiRegister | ModelName::ListAppend | ModelName::RwRegister
    ) {
        return model == ModelName::Scan && operation.input() == Value::List(Vec::new());
    }
    let input = operation.input();
    let writes_nil = |step: &Value| match step.as_list() {
        Some([f, _, Value::Nil]) => !matches!(f.as_str(), Some("r" | "read" | "get")),
        _ => false,
    };
    input
        .as_list()
        .is_none_or(|steps| steps.is_empty() || steps.iter().any(writes_nil))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks get slower as the history grows, but must still take only a small fraction of the time.
    #[test]
    fn looks_take_a_small_part_of_the_time_whatever_they_cost() {
        /// The duration of an uninterrupted look, as a function of the elapsed seconds.
        type Cost = fn(f64) -> f64;
        // Each cost is paired with the factor by which a look overruns its allowance.
        let costs: [(Cost, f64); 4] = [
            (|_| 0.001, 1.0),
            (|seconds| seconds / 200.0, 1.0),
            (|seconds| seconds * seconds, 1.0),
            (|seconds| seconds * seconds, 3.0),
        ];
        for (at, (cost, overrun)) in costs.into_iter().enumerate() {
            let begun = Instant::now();
            let mut turns = Turns::new(begun, PART);
            let (mut now, mut looks, mut whole, mut taken) = (begun, 0, 0, Duration::ZERO);
            let end = begun + Duration::from_secs(600);
            while now < end {
                now += Duration::from_millis(5);
                let Some(allowed) = turns.allow(now) else { continue };
                let needed = Duration::from_secs_f64(cost((now - begun).as_secs_f64()));
                let took = needed.min(allowed.mul_f64(overrun));
                whole += u32::from(took == needed);
                turns.took(now, now + took);
                (now, looks, taken) = (now + took, looks + 1, taken + took);
            }
            assert!(taken * 8 < now - begun, "case {at}: {looks} looks took {taken:?}");
            assert!(looks >= 10, "case {at}: {looks} looks");
            assert!(
                at > 1 || whole + 2 >= looks,
                "case {at}: of {looks} looks {whole} came to an end"
            );
        }
    }
}
