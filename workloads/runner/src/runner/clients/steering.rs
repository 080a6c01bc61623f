//! Lets the fault driver pause the load, for an audit or for reads of its own.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use checker::history::Nanos;
use ordeal_model::{Context, Generator, Invocation, Load, Next, Outcome, at_once};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use crate::runner::policy::audit::{Auditor, Occasion, Turn};

/// How often a worker checks whether a paused load has resumed, in nanoseconds.
const POLL_NS: u64 = 20_000_000;

/// A handle to a load that the fault driver can steer. All clones share the same load.
#[derive(Clone)]
pub(crate) struct Steering(Arc<Mutex<State>>);

impl std::fmt::Debug for Steering {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Steering").finish_non_exhaustive()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Load,
    /// The load has reached a limit, and its workers are ending.
    Ending,
    LastAudit,
}

struct State {
    load: Box<dyn Load>,
    auditor: Auditor,
    phase: Phase,
    /// What remains of `--ops`. The probes during the load count too.
    operations_left: u64,
    /// How far the load's clock is behind the run's, in nanoseconds.
    delay_ns: u64,
    /// When an audit last kept a worker from the load.
    audited: Nanos,
    /// The driver's own reads that are still to be sent. `reading` holds the workers that have one in flight.
    reads: VecDeque<Invocation>,
    reading: BTreeSet<usize>,
    is_paused: bool,
    /// Whether the load may only read.
    is_quiet: bool,
}

impl Steering {
    pub(crate) fn new(load: Box<dyn Load>, auditor: Auditor, operations: Option<u64>) -> Self {
        Self(Arc::new(Mutex::new(State {
            load,
            auditor,
            phase: Phase::Load,
            operations_left: operations.unwrap_or(u64::MAX),
            delay_ns: 0,
            audited: Nanos(0),
            reads: VecDeque::new(),
            reading: BTreeSet::new(),
            is_paused: false,
            is_quiet: false,
        })))
    }

    pub(crate) fn auditor(&self) -> MappedMutexGuard<'_, Auditor> {
        MutexGuard::map(self.0.lock(), |state| &mut state.auditor)
    }

    /// From now on, the workers get only probes.
    pub(crate) fn begin_last_audit(&self, now: Nanos) {
        let state = &mut *self.0.lock();
        state.phase = Phase::LastAudit;
        state.auditor.begin(Occasion::Last, now);
    }

    /// Postpones the rest of the load, and so its time limit, by `delay` in all.
    pub(crate) fn set_delay(&self, delay: Duration) {
        self.0.lock().delay_ns = delay.as_nanos() as u64;
    }

    /// What a worker does next in place of the load, and at which node. `None` if it should ask the load.
    pub(crate) fn turn(&self, context: Context) -> Option<(Next, usize)> {
        let state = &mut *self.0.lock();
        let is_over = match state.phase {
            Phase::Load => state.operations_left == 0,
            Phase::Ending => state.auditor.is_auditing(),
            Phase::LastAudit => !state.auditor.is_auditing(),
        };
        if is_over {
            return Some((Next::Done, context.node));
        }
        let turn = match state.auditor.turn(context.worker, context.now, &mut *state.load) {
            Turn::Load => return None,
            Turn::Wait(until) => (Next::Wait { until }, context.node),
            Turn::Probe(node, step) => {
                state.operations_left = state.operations_left.saturating_sub(1);
                (at_once(context, step), node)
            }
        };
        state.audited = context.now;
        Some(turn)
    }

    /// See [`Auditor::completed`].
    pub(crate) fn completed(
        &self,
        context: Context,
        answered: usize,
        request: &Invocation,
        outcome: &Outcome,
    ) {
        let state = &mut *self.0.lock();
        state
            .auditor
            .completed(context, answered, request, outcome, &mut *state.load);
    }

    /// Queues `reads` to be sent before any other operation. If `pause` is set, the load generates no operations of its
    /// own until the next call.
    pub(crate) fn send(&self, reads: Vec<Invocation>, pause: bool) {
        let state = &mut *self.0.lock();
        (state.reads, state.is_paused) = (reads.into(), pause);
    }

    /// Starts or ends a period in which the load only reads. A load without plain reads is paused meanwhile.
    pub(crate) fn set_quiet(&self, is_quiet: bool) {
        self.0.lock().is_quiet = is_quiet;
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.0.lock().is_quiet
    }

    /// Takes the next of the driver's queued reads. The worker must perform it, because it is now counted as in flight.
    fn next_read(&self, context: Context) -> Option<Next> {
        let state = &mut *self.0.lock();
        let read = state.reads.pop_front()?;
        state.reading.insert(context.worker);
        Some(at_once(context, read))
    }

    /// Whether any of the driver's reads is still queued or in flight.
    pub(crate) fn is_sending(&self) -> bool {
        let state = self.0.lock();
        !state.reads.is_empty() || !state.reading.is_empty()
    }

    fn on_load_clock(&self, context: Context) -> Context {
        let now = Nanos(context.now.0.saturating_sub(self.0.lock().delay_ns));
        Context { now, ..context }
    }
}

impl Generator for Steering {
    fn next(&mut self, context: Context) -> Next {
        let state = &mut *self.0.lock();
        let wait = Next::Wait {
            until: Nanos(context.now.0 + POLL_NS),
        };
        if state.is_paused && context.wanted.is_none() {
            return wait;
        } else if !state.is_quiet || context.wanted.is_some() {
            return state.load.next(context);
        }
        let mut functions = state.load.shares().into_iter().map(|(f, _)| f);
        let read = functions.find(|f| matches!(*f, "get" | "read" | "scan" | "poll"));
        read.map_or(wait, |f| state.load.next_of(context, f))
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.0.lock().load.update(context, invocation, outcome);
    }
}

/// Wraps a paced load. Sends the driver's reads first, and accounts for the time and the operations of audits.
pub(crate) struct Steered<G> {
    pub inner: G,
    pub(crate) steering: Steering,
}

impl<G: Generator> Generator for Steered<G> {
    fn next(&mut self, context: Context) -> Next {
        if let Some(read) = self.steering.next_read(context) {
            return read;
        }
        let mut next = self.inner.next(self.steering.on_load_clock(context));
        let state = &mut *self.steering.0.lock();
        match &mut next {
            Next::Invoke { .. } if state.operations_left == 0 => return Next::Done,
            Next::Invoke {
                at,
                intended,
                invocation,
            } => {
                at.0 += state.delay_ns;
                // An open loop must not count the pause of an audit as the store's latency.
                *intended = intended.map(|it| Nanos(it.0 + state.delay_ns).max(state.audited));
                state.operations_left -= 1;
                state.auditor.issued(context.worker, invocation);
            }
            Next::Wait { until } => until.0 = until.0.saturating_add(state.delay_ns),
            Next::Done => state.phase = Phase::Ending,
        }
        next
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        let was_read = self.steering.0.lock().reading.remove(&context.worker);
        if !was_read {
            self.inner
                .update(self.steering.on_load_clock(context), invocation, outcome);
        }
    }
}

impl Load for Steering {
    fn final_reads(&self, node: usize) -> Vec<Invocation> {
        let state = self.0.lock();
        [state.load.final_reads(node), state.auditor.final_reads.clone()].concat()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        self.0.lock().load.shares()
    }

    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        self.0.lock().load.parts()
    }
}
