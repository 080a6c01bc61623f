//! Online checking of other models: keeps the whole history and rechecks it periodically.

use std::time::{Duration, Instant};

use super::or_noticed;
use crate::check::{check, completed};
use crate::history::{Builder, Event, HistoryError, Nanos, Operation, Pool, RawEvent, Value};
use crate::model::{CheckError, choose_init, model_of};
use crate::read::Sink;
use crate::search::available;
use crate::verdict::{
    Analysis, Asked, CheckOptions, ConsistencyModel, Explain, Limit, ModelName, Stand, TransactionOptions,
    Verdict, Violations,
};

/// A history that is held whole, and judged as far as it has come now and then.
///
/// A look judges what there is as if it ended there, with everything that is open of unknown outcome. Nobody is accused
/// whom a later event clears:
/// - models with a state (lock, set, queue, counter, multi-register): an order that explains the whole, cut behind the
///   last operation that has completed by now, explains what there is by now. What is in it began by now;
/// - list-append, rw-register: the same of a serial order that keeps to time. Weaker models allow orders in which a
///   value is read before its write was asked for, so nothing is looked at where only they are asked for;
/// - bank, long-fork, watch, monotonic: whatever is held against a history is held against a few operations that have
///   completed, beside writes that nobody had asked for by then. More operations make no less of it. That there is too
///   little evidence is no violation, and only the end decides it.
///
/// All that needs invocations that say what they write: where an open one leaves that to its completion, the look waits.
#[derive(Debug)]
pub(super) struct Whole {
    pub(super) builder: Builder,
    /// How to look; nothing where nobody looks before the end.
    look: Option<Look>,
    turns: Turns,
    /// The index after the last event that was looked at.
    looked_at: u64,
    /// How many bytes the history may take; nothing is taken beyond that.
    room: u64,
    /// The latest instant that was over at a look that came to an end and found nothing.
    fine_until: Option<Nanos>,
    /// What a look has found.
    found: Option<Analysis>,
}

#[derive(Debug)]
struct Look {
    model: ModelName,
    options: CheckOptions,
    /// So many events must be new.
    fresh: u64,
}

/// When somebody may look, and for how long: all looks together take a small part of the time, however much there is to
/// look at.
#[derive(Debug)]
struct Turns {
    begun: Instant,
    /// When the last look is paid for.
    rested: Instant,
    /// A look may take this part of the time since the beginning, and after it there is none for so many times as long as
    /// it took; 0 sets no limit.
    part: u32,
}

/// For fewer new events nobody looks by himself.
const FRESH: u64 = 200;
/// Looks take at most about such a part of the time.
const PART: u32 = 10;
/// A look that takes longer is given up, however long the history goes on already: whoever pushes events waits for it.
const LONGEST: Duration = Duration::from_secs(5);
/// A look that holds more is given up: there is a cluster beside it that must not starve.
const MEMORY: u64 = 512 << 20;

impl Whole {
    /// Where no model is named there are no looks: which one the functions suggest may change with the next event.
    pub(super) fn new(builder: Builder, options: &CheckOptions, model: Option<ModelName>) -> Whole {
        let strict = ConsistencyModel::StrictSerializable;
        let asked = &options.transactions.consistency_models;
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

    /// Looks at every event from now on, for as long as it takes.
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

    /// What a look has found.
    pub(super) fn noticed(&self) -> Option<Analysis> {
        let found = self.found.clone()?;
        Some(Analysis {
            streamed: true,
            ..found
        })
    }

    /// Up to when nothing is wrong, as far as was looked.
    pub(super) fn fine_until(&self) -> Option<Nanos> {
        self.fine_until
    }

    /// Whether the history takes all the room that there is, so that its end will not be known.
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

    /// Judges what there is, if anything is new and it is time to.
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
        if open.any(|operation| is_told_later(operation, look.model)) {
            return;
        }
        let options = CheckOptions {
            time_limit: Some(allowed),
            ..look.options.clone()
        };
        // What the model refuses is told at the end, with its place.
        if let Ok(analysis) = check(history, &options) {
            match analysis.verdict {
                Verdict::Illegal(_) => self.found = Some(analysis),
                // That there is too little yet is no violation.
                Verdict::Linearizable(_) | Verdict::Unknown(Limit::NoEvidence { .. }) => {
                    self.fine_until = self.builder.over_until();
                }
                Verdict::Unknown(_) => {}
            }
        }
        self.turns.took(now, Instant::now());
    }

    /// The verdict on everything. A limit may end the check before it comes to what a look has found.
    pub(super) fn finish(self, options: &CheckOptions) -> Result<Analysis, CheckError> {
        // Who reads ends at the first violation.
        let streamed = self.found.is_some();
        let noticed = self.noticed();
        if self.is_full() {
            let allowed = self.room;
            let given_up = self.give_up(options, |stand| Limit::Memory { allowed, stand })?;
            return Ok(or_noticed(given_up, noticed));
        }
        let judged = check(&self.builder.finish()?, options)?;
        Ok(or_noticed(Analysis { streamed, ..judged }, noticed))
    }

    /// Unknown, for something ran out before anything was explained for certain.
    pub(super) fn give_up(
        self,
        options: &CheckOptions,
        limit: impl FnOnce(Stand) -> Limit,
    ) -> Result<Analysis, CheckError> {
        let history = self.builder.finish()?;
        let model = model_of(&history, options)?;
        let stand = Stand {
            of: completed(&history),
            ..Stand::default()
        };
        Ok(Analysis {
            verdict: Verdict::Unknown(limit(stand)),
            question: match model.is_transactional() {
                true => Asked::Transactions,
                false => Asked::Linearizable,
            },
            consistency_models: Vec::new(),
            model: model.to_string(),
            init: choose_init(&history, options, model).value,
            init_guessed: false,
            operations: history.len(),
            subhistories: 0,
            streamed: true,
            illegal_keys: Vec::new(),
            elapsed: self.turns.begun.elapsed(),
        })
    }
}

/// Takes events that nobody looks at before the end, until there is no room for more.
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

    /// How long a look may take that begins now; nothing if it is too early for one.
    fn allow(&self, now: Instant) -> Option<Duration> {
        match self.part {
            0 => Some(Duration::MAX),
            _ if now < self.rested => None,
            part => Some(((now - self.begun) / part).min(LONGEST)),
        }
    }

    /// A look took from then until now, perhaps longer than it was allowed.
    fn took(&mut self, from: Instant, now: Instant) {
        self.rested = now + (now - from) * self.part;
    }
}

/// Whether an operation may turn out, when it completes, to have written what its invocation does not say.
fn is_told_later(operation: Operation<'_>, model: ModelName) -> bool {
    if !matches!(
        model,
        ModelName::MultiRegister | ModelName::ListAppend | ModelName::RwRegister
    ) {
        return false;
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

    /// The longer a history is the longer a look takes, and nobody waits for looks more than a small part of the time.
    #[test]
    fn looks_take_a_small_part_of_the_time_whatever_they_cost() {
        /// What a look takes after so many seconds, if nobody ends it.
        type Cost = fn(f64) -> f64;
        // And how far it goes on when it should have ended.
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
