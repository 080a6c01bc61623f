//! Online checking of registers, key by key, in bounded memory.

use super::action::validate;
use super::lane::Lane;
use super::or_noticed;
use crate::check::{check, search_limit};
use crate::explain::{self, EXPLAINING};
use crate::history::{
    Builder, Event, EventKind, HistoryError, Nanos, Numbers, OpId, Pool, Process, RawEvent, Value, Word,
};
use crate::model::{CheckError, Registers, choose_init, registers};
use crate::read::Sink;
use crate::search::{Budget, Lead, is_illegal};
use crate::sort::ColdSort;
use crate::verdict::{
    Analysis, CheckOptions, Counterexample, Limit, ModelName, Prefix, Stand, Verdict, Witness,
};

/// The lanes of all keys, and the events that they still need.
#[derive(Debug)]
pub(super) struct Online {
    pub(super) builder: Builder,
    options: CheckOptions,
    domain: Registers,
    init: Word,
    keys: Numbers,
    lanes: Vec<Lane>,
    /// For each retained operation, its lane and its number in the whole history.
    held: Vec<Held>,
    invoked: u64,
    /// Reusable buffer for the events that the builder releases.
    passed: Vec<(OpId, bool)>,
    /// Lanes with new events to process.
    touched: Vec<u32>,
    /// Maximum number of retained operations.
    window: usize,
    /// Number of retained operations at which those no longer needed are discarded.
    forget_at: usize,
    /// Size of the value pool, in bytes, that also triggers discarding. Every append adds a longer value.
    forget_at_bytes: usize,
    /// Whether anything has been discarded.
    forgot: bool,
    /// Whether a read could have been wrong, before operations were last discarded.
    pub(super) was_tested: bool,
    values_before: usize,
    violated: Option<u32>,
    /// The index of the next event at the time of the last look. A look is skipped if no event has arrived since.
    looked_at: Option<u64>,
    /// The latest timestamp whose events had all arrived when a look found every key valid.
    pub(super) fine_until: Option<Nanos>,
    budget: Budget,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    lane: u32,
    number: u64,
}

/// Approximate size of a retained operation in bytes, including its share of the lane.
const BYTES_PER_OPERATION: u64 = 256;
/// Default memory limit, in bytes.
const MEMORY: u64 = 256 << 20;
/// Minimum memory allowance for values, in bytes. With less, too much time would go into discarding them.
const LEAST_FOR_VALUES: usize = 64 << 10;

impl Online {
    pub(super) fn new(mut builder: Builder, options: &CheckOptions, model: ModelName) -> Online {
        builder.note_order();
        let domain = registers(&builder.history, options, model);
        let init = builder
            .history
            .pool
            .add(choose_init(&builder.history, options, model).value);
        let init = builder.history.pool.settled(init);
        let memory = options.memory_limit.unwrap_or(MEMORY);
        let window = usize::try_from(memory / BYTES_PER_OPERATION)
            .unwrap_or(usize::MAX)
            .max(64);
        Online {
            builder,
            options: options.clone(),
            domain,
            init,
            keys: Numbers::default(),
            lanes: Vec::new(),
            held: Vec::new(),
            invoked: 0,
            passed: Vec::new(),
            touched: Vec::new(),
            window,
            forget_at: window / 4,
            forget_at_bytes: Online::room_for_values(options),
            forgot: false,
            was_tested: false,
            values_before: 0,
            violated: None,
            looked_at: None,
            fine_until: None,
            budget: Budget::new(options.time_limit, options.memory_limit),
        }
    }

    /// How many bytes values may take.
    fn room_for_values(options: &CheckOptions) -> usize {
        let room = options.memory_limit.unwrap_or(MEMORY) / 4;
        usize::try_from(room).unwrap_or(usize::MAX).max(LEAST_FOR_VALUES)
    }

    /// The key of the violation, if there is one.
    pub(super) fn violated(&self) -> Option<Option<Value>> {
        Some(self.key_of(self.violated? as usize))
    }

    /// The detected violation, without a counterexample.
    pub(super) fn noticed(&self) -> Option<Analysis> {
        let at = self.violated? as usize;
        let stuck = self.lanes[at].stuck.expect("it is illegal");
        Some(self.analysis(Verdict::Illegal(Box::new(self.bare(at, stuck)))))
    }

    /// Handles the invocation or completion that was just pushed.
    fn came(&mut self, kind: EventKind) -> Result<(), HistoryError> {
        let op = self.builder.last_operation().expect("just taken");
        if kind == EventKind::Invoke {
            validate(&self.builder.history, op, self.domain.name)?;
            let key = self.builder.history.keys[op.0 as usize];
            let lane = self.keys.of(key);
            if lane as usize == self.lanes.len() {
                self.lanes.push(Lane::new(key, self.init));
            }
            self.held.push(Held {
                lane,
                number: self.invoked,
            });
            self.invoked += 1;
        }
        self.pass();
        if kind != EventKind::Invoke {
            // Events that waited for this outcome can now be processed.
            self.touch(self.held[op.0 as usize].lane);
        }
        self.advance();
        let bytes = self.builder.history.pool.bytes();
        if self.held.len() >= self.forget_at || bytes >= self.forget_at_bytes {
            self.forget();
        }
        Ok(())
    }

    /// Passes the events that the builder has released to their lanes.
    fn pass(&mut self) {
        let mut passed = std::mem::take(&mut self.passed);
        self.builder.passed(&mut passed);
        for &(op, completes) in &passed {
            let lane = self.held[op.0 as usize].lane;
            self.lanes[lane as usize].put(&self.builder, op, completes);
            self.touch(lane);
        }
        self.passed = passed;
    }

    fn touch(&mut self, lane: u32) {
        if self.touched.last() != Some(&lane) {
            self.touched.push(lane);
        }
    }

    fn advance(&mut self) {
        while let Some(at) = self.touched.pop() {
            let lane = &mut self.lanes[at as usize];
            lane.advance(&mut self.builder, &self.domain);
            if lane.stuck.is_some() && self.violated.is_none() {
                self.violated = Some(at);
            }
        }
    }

    /// Checks all new events now.
    pub(super) fn look(&mut self) {
        let count = self.builder.next_index();
        if self.looked_at.replace(count) == Some(count) {
            return;
        }
        let mut explained = true;
        for (at, lane) in self.lanes.iter_mut().enumerate() {
            if self.violated.is_none() {
                explained &= lane.look(&mut self.builder, &self.domain);
                self.violated = lane.stuck.map(|_| at as u32);
            }
        }
        if explained {
            self.fine_until = self.builder.over_until();
        }
    }

    /// A flag for each retained operation that a lane still needs, and the number of those.
    fn needed(&self) -> (Vec<bool>, usize) {
        let (mut keep, mut count) = (vec![false; self.held.len()], 0);
        for op in self.lanes.iter().flat_map(Lane::held) {
            let keep = &mut keep[op.0 as usize];
            count += usize::from(!std::mem::replace(keep, true));
        }
        (keep, count)
    }

    /// Discards the operations that are no longer needed.
    fn forget(&mut self) {
        self.forgot = true;
        self.was_tested =
            self.was_tested || crate::check::untested(&self.builder.history, &self.options, true).is_none();
        let (mut keep, mut count) = self.needed();
        if count > self.window / 2 {
            // Shrink the largest lanes first, and stop as soon as enough is freed.
            let mut surplus = count - self.window / 2;
            for at in self.longest_first() {
                if surplus == 0 {
                    break;
                }
                let before = self.lanes[at].operations();
                self.lanes[at].shed(&mut self.builder, &self.domain);
                let stuck = self.lanes[at].stuck.map(|_| at as u32);
                self.violated = self.violated.or(stuck);
                surplus = surplus.saturating_sub(before.saturating_sub(self.lanes[at].operations()));
            }
            (keep, count) = self.needed();
            if count > self.window / 4 * 3 {
                self.lose(count - self.window / 2);
                (keep, _) = self.needed();
            }
        }
        let large = self.builder.history.pool.bytes() >= self.forget_at_bytes;
        let renumbering = self.builder.keep_only(keep, &mut self.values_before, large);
        let pool: &mut Pool = &mut self.builder.history.pool;
        let mut moved = false;
        for lane in &mut self.lanes {
            let before = lane.key;
            lane.renew(&renumbering, pool);
            moved |= lane.key != before;
        }
        self.init = renumbering.word(pool, self.init);
        self.forget_at_bytes = Online::room_for_values(&self.options).max(2 * pool.bytes());
        if moved {
            self.keys = Numbers::default();
            for lane in &self.lanes {
                self.keys.of(lane.key);
            }
        }
        let mut at = 0;
        self.held.retain(|_| {
            at += 1;
            renumbering.keeps(at - 1)
        });
        // Stay within the window, unless the operations still needed fill it.
        let held = self.held.len();
        self.forget_at = (self.window / 4)
            .max(2 * held)
            .min(self.window.max(held + self.window / 8));
    }

    /// The lanes, by the length of their logs.
    fn longest_first(&self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.lanes.len()).collect();
        order.cold_sort_by_key(|&at| std::cmp::Reverse(self.lanes[at].len()));
        order
    }

    /// Gives up keys, largest first, until `surplus` operations are freed. A lane grows when an operation
    /// stays open for long, because all later events wait behind it.
    fn lose(&mut self, mut surplus: usize) {
        for at in self.longest_first() {
            if surplus == 0 {
                break;
            }
            if self.lanes[at].stuck.is_none() {
                surplus = surplus.saturating_sub(self.lanes[at].operations());
                self.lanes[at].lose();
            }
        }
    }

    /// Returns the final verdict.
    pub(super) fn finish(mut self) -> Result<Analysis, CheckError> {
        if !self.forgot {
            // Reading stops at the first violation.
            let streamed = self.violated.is_some();
            let noticed = self.noticed();
            let analysis = check(&self.builder.finish()?, &self.options)?;
            return Ok(or_noticed(Analysis { streamed, ..analysis }, noticed));
        }
        self.builder.end_instant();
        self.pass();
        self.advance();
        let mut unknown = None;
        for at in 0..self.lanes.len() {
            if self.violated.is_some() {
                break;
            }
            let lane = &mut self.lanes[at];
            if !lane.finish(&mut self.builder, &self.domain, &mut self.budget.meter()) {
                unknown = unknown.or(Some(at));
            }
            if lane.stuck.is_some() {
                self.violated = Some(at as u32);
            }
        }
        let verdict = match (self.violated, unknown) {
            (Some(at), _) => Verdict::Illegal(Box::new(self.counterexample(at as usize))),
            (None, Some(at)) => Verdict::Unknown(self.limit(at)),
            (None, None) => Verdict::Linearizable(Witness::default()),
        };
        Ok(self.analysis(verdict))
    }

    /// Whether the time limit has expired.
    pub(super) fn is_over(&self) -> bool {
        self.budget.is_over()
    }

    /// Returns an unknown verdict with the progress so far.
    pub(super) fn give_up(self) -> Analysis {
        let mut all = Stand::default();
        for lane in &self.lanes {
            let stand = lane.stand(None);
            all.explained += stand.explained;
            all.of += stand.of;
        }
        self.analysis(Verdict::Unknown(Limit::Time {
            allowed: self.options.time_limit.unwrap_or_default(),
            stand: all,
        }))
    }

    fn analysis(&self, verdict: Verdict) -> Analysis {
        Analysis {
            init: self.domain.rules.init.clone(),
            subhistories: self.lanes.len(),
            streamed: true,
            elapsed: self.budget.elapsed(),
            ..Analysis::new(
                verdict,
                self.domain.name,
                usize::try_from(self.invoked).unwrap_or(usize::MAX),
            )
        }
    }

    fn key_of(&self, lane: usize) -> Option<Value> {
        let key = self.lanes[lane].key.present();
        key.map(|key| self.builder.history.pool.value(key))
    }

    fn limit(&self, at: usize) -> Limit {
        let stand = self.lanes[at].stand(self.key_of(at));
        search_limit(&self.options, &self.budget, MEMORY, stand)
    }

    /// Builds a counterexample from the key's retained events, which start at a point where its value was
    /// known.
    fn counterexample(&self, at: usize) -> Counterexample {
        let (lane, history) = (&self.lanes[at], &self.builder.history);
        let stuck = lane.stuck.expect("it is illegal");
        lane.since_anchor(lane.len(), &self.builder, &self.domain, |since, moments| {
            let illegal = lane.is_certain()
                && is_illegal(history, since, moments, &mut self.budget.meter()) == Some(true);
            let mut found = if illegal {
                let budget = self.budget.at_most(EXPLAINING);
                explain::explain(
                    history,
                    since,
                    moments,
                    &Lead::Stuck(stuck),
                    self.options.explain,
                    &budget,
                )
            } else {
                self.bare(at, stuck)
            };
            for operation in &mut found.operations {
                operation.id = self.number(operation.id);
            }
            for edge in &mut found.cycle {
                (edge.from, edge.to) = (self.number(edge.from), self.number(edge.to));
            }
            if lane.is_certain()
                && let Some(time) = lane.anchored_at()
            {
                found.sentence += &format!(
                    " (the history is linearizable up to {time}, when the value must have been {}; \
                     \"initial value\" here means that value)",
                    since.rules.init
                );
            }
            found
        })
    }

    /// A counterexample without operations, for when the retained events cannot provide any.
    fn bare(&self, at: usize, stuck: OpId) -> Counterexample {
        let operation = self.builder.history.operation(stuck);
        let key = self
            .key_of(at)
            .map_or_else(String::new, |key| format!(" on key {key}"));
        let last_time = operation.completed_at().unwrap_or(operation.invoked_at());
        Counterexample {
            sentence: format!(
                "no order of the operations{key} explains {} of process {} from {} to {last_time}",
                operation.f(),
                operation.process(),
                operation.invoked_at()
            ),
            key: self.key_of(at),
            init: self.domain.rules.init.clone(),
            prefix: Prefix {
                last_index: operation.completed_index().unwrap_or(operation.invoked_index()),
                last_time,
            },
            ..Counterexample::default()
        }
    }

    /// The number of an operation in the whole history.
    fn number(&self, op: OpId) -> OpId {
        OpId(u32::try_from(self.held[op.0 as usize].number).unwrap_or(u32::MAX))
    }

    /// The numbers of retained operations, log entries and values.
    #[cfg(test)]
    pub(super) fn holds(&self) -> (usize, usize, usize) {
        let moments = self.lanes.iter().map(Lane::len).sum();
        (self.held.len(), moments, self.builder.history.pool.len())
    }

    /// Number of log entries scanned by looks.
    #[cfg(test)]
    pub(super) fn looked_through(&self) -> usize {
        self.lanes.iter().map(|lane| lane.looked_through).sum()
    }
}

impl Sink for Online {
    fn pool(&mut self) -> &mut Pool {
        &mut self.builder.history.pool
    }

    fn next_index(&self) -> u64 {
        self.builder.next_index()
    }

    fn push(&mut self, event: RawEvent<'_>) -> Result<(), HistoryError> {
        let kind = event.kind;
        self.builder.push(event)?;
        self.came(kind)
    }

    fn push_event(&mut self, event: Event, line: u64) -> Result<(), HistoryError> {
        let (process, kind) = (event.process, event.kind);
        self.builder.push_event(event, line)?;
        match process {
            Process::Client(_) => self.came(kind),
            // This event may end the previous timestamp.
            Process::Nemesis => {
                self.pass();
                self.advance();
                Ok(())
            }
        }
    }

    fn is_done(&self) -> bool {
        self.violated.is_some() || self.is_over()
    }
}
