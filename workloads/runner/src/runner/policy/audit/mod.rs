//! The recovery audit: pauses the load, and repeats requests until they succeed or the recovery limit passes.
//!
//! This module does no I/O and reads no clock. The workers ask it for their [`Turn`] and report every outcome. The
//! fault driver starts an audit, and records its result for `analysis::liveness`.
//!
//! Invariants:
//! - An audit starts only when the load's requests have ended, and sends one request at a time to each node. It
//!   therefore neither competes with the load nor overloads the store.
//! - Two attempts that could conflict never overlap.
//! - A request is stuck only if it has failed after the limit at every node that could have settled it.

mod attempt;
mod requirement;
mod round;
#[cfg(test)]
mod tests;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use checker::history::{Nanos, Value};
use ordeal_judge::{Audit, Reply, is_mutation};
use ordeal_model::probe::{Seen, Shape, Step};
use ordeal_model::{
    Context, ErrorCode, Invocation, Load, Outcome, Workload, is_reply, is_unavailable, is_unconfirmed_ack,
    probe,
};

use self::attempt::Attempt;
use self::round::Round;
pub(crate) use self::round::{Occasion, Progress};
use self::traffic::{Function, Response, Traffic, error_of};

/// The shortest and the longest time for which an idle worker waits during an audit, in nanoseconds.
const POLL_NS: (u64, u64) = (2_000_000, 100_000_000);

/// What the audits of one run need to know about it.
pub(crate) struct Options {
    /// `None` for a user's own workload, whose read-only functions are `own_reads`.
    pub workload: Option<&'static Workload>,
    pub own_reads: Arc<[&'static str]>,
    /// The functions that the load generates.
    pub functions: Vec<&'static str>,
    /// The names of the nodes that clients use.
    pub nodes: Vec<String>,
    pub(crate) workers: usize,
    /// False if the user has chosen how long keys live. The store may then have a fixed set of keys.
    pub(crate) allows_new_keys: bool,
    pub(crate) allows_stale_reads: bool,
}

impl Options {
    fn function_of(&self, request: &Invocation) -> Function {
        Function {
            writes: match self.workload {
                Some(_) => is_mutation(request.f, &request.value),
                None => !self.own_reads.contains(&request.f),
            },
            name: request.f,
            has_key: self.workload.is_none() || !request.key.is_empty(),
        }
    }

    fn keys_of(&self, request: &Invocation) -> BTreeSet<Value> {
        match self.workload {
            Some(_) => probe::keys_of(request),
            None => [Value::from(request.key.as_str())].into(),
        }
    }

    fn shape_of(&self, request: &Invocation) -> Option<Shape> {
        self.workload.and_then(|_| probe::shape_of(request))
    }

    /// The workload, if it is built in and `function` needs a new key each time.
    fn using_keys_once(&self, function: Function) -> Option<&'static Workload> {
        self.workload
            .filter(|it| it.uses_keys_once(function.name, function.writes))
    }
}

/// Classifies the outcome of the function `f`, which `is_own` if a user's workload defines it.
fn reply_to(f: &str, outcome: &Outcome, is_own: bool) -> Reply {
    match outcome {
        Outcome::Ok { value, .. }
            if !is_own && matches!(f, "receive" | "poll") && value.as_ref().is_none_or(probe::is_empty) =>
        {
            Reply::Empty
        }
        Outcome::Ok { .. } => Reply::Served,
        Outcome::Mismatch { .. } => Reply::Mismatch,
        Outcome::Info { error } if is_unconfirmed_ack(f, error) => Reply::Served,
        Outcome::Info { error } if is_reply(error) => Reply::Indeterminate,
        Outcome::Info { .. } => Reply::Unanswered,
        Outcome::Fail { error } => match ErrorCode::of(error) {
            Some(ErrorCode::Elsewhere) => Reply::Redirected,
            Some(ErrorCode::InVain | ErrorCode::Compacted | ErrorCode::GaveUp) => Reply::Mismatch,
            None if is_own && !is_unavailable(error) && error != "timeout" => Reply::Refused,
            _ => Reply::Failed,
        },
    }
}

/// What an idle worker does next.
#[derive(Debug, PartialEq)]
pub(crate) enum Turn {
    /// It asks the load.
    Load,
    Wait(Nanos),
    /// It sends this step of a probe to this node, and follows no redirect.
    Probe(usize, Invocation),
}

/// A request that an audit is retrying.
pub(crate) struct Obstacle {
    pub function: &'static str,
    pub node: String,
}

/// Runs the audits of one run.
pub(crate) struct Auditor {
    options: Options,
    traffic: Traffic,
    seen: Seen,
    /// The workers that are busy with the load.
    busy: BTreeSet<usize>,
    /// The workers that have received a message, and must acknowledge it before they pause.
    owing: BTreeSet<usize>,
    round: Option<Round>,
    /// Each worker's attempt in progress.
    attempts: BTreeMap<usize, Attempt>,
    /// The final reads of the keys that only probes have written.
    pub final_reads: Vec<Invocation>,
    /// The functions of a user's own workload that an audit has reported as refused.
    refused: BTreeSet<Function>,
}

impl Auditor {
    pub(crate) fn new(options: Options) -> Self {
        Self {
            options,
            traffic: Traffic::default(),
            seen: Seen::default(),
            busy: BTreeSet::new(),
            owing: BTreeSet::new(),
            round: None,
            attempts: BTreeMap::new(),
            final_reads: Vec::new(),
            refused: BTreeSet::new(),
        }
    }

    /// Notes that a fault is about to start.
    pub(crate) fn disturb(&mut self) {
        self.cancel();
        self.traffic.disturb();
    }

    /// Notes that no fault is active.
    pub(crate) fn heal(&mut self, now: Nanos) {
        if self.traffic.has_had_fault {
            self.traffic.healed.get_or_insert(now);
        }
    }

    /// When the last fault ended. `None` before the first fault, and while one is active.
    pub(crate) fn healed(&self) -> Option<Nanos> {
        self.traffic.healed
    }

    /// Whether the store has resumed since the last fault, but the load has not seen all of it work.
    pub(crate) fn has_resumed_in_part(&self) -> bool {
        self.traffic.has_resumed_in_part(self.options.nodes.len())
    }

    /// Whether every node is back since the last fault, but some requests get new errors.
    pub(crate) fn may_be_stuck(&self) -> bool {
        let is_back = (0..self.options.nodes.len()).all(|node| self.traffic.is_serving(node));
        is_back && self.traffic.has_new_error && self.has_resumed_in_part()
    }

    pub(crate) fn is_auditing(&self) -> bool {
        self.round.is_some()
    }

    /// Starts an audit. The last one continues an audit that the end of the load has interrupted.
    pub(crate) fn begin(&mut self, occasion: Occasion, now: Nanos) {
        if occasion == Occasion::Last {
            self.busy.clear();
            self.owing.clear();
            self.attempts.clear();
        }
        self.round
            .get_or_insert_with(|| Round::new(occasion, now))
            .occasion = occasion;
    }

    /// How far the audit is, if requests may fail for `patience`.
    pub(crate) fn progress(&mut self, patience: Duration) -> Progress {
        let progress = self
            .round
            .as_mut()
            .map_or(Progress::Passed, |it| it.progress(patience));
        match progress {
            Progress::Passed if !self.attempts.is_empty() => Progress::Running,
            progress => progress,
        }
    }

    pub(crate) fn obstacle(&self) -> Option<Obstacle> {
        let round = self.round.as_ref()?;
        let mut requirements = round.requirements.iter().flatten();
        let (node, setback) = requirements.find_map(requirement::Requirement::worst_setback)?;
        Some(Obstacle {
            function: setback.step.f,
            node: self.options.nodes[node].clone(),
        })
    }

    /// Resumes the load. Attempts in progress are completed, so that they leave no lock or message behind.
    pub(crate) fn cancel(&mut self) {
        self.round = None;
        self.attempts.values_mut().for_each(|it| it.requirement = None);
    }

    /// Resumes the load, and returns the audit's result.
    pub(crate) fn finish(&mut self, now: Nanos, limit: Duration) -> Option<Audit> {
        let result = self.round.take()?.result(&self.options, now, limit);
        self.cancel();
        self.traffic.forget_suspects();
        Some(result)
    }

    pub(crate) fn turn(&mut self, worker: usize, now: Nanos, load: &mut dyn Load) -> Turn {
        self.busy.remove(&worker);
        loop {
            if let Some(attempt) = self.attempts.get(&worker) {
                if attempt.pause_ns > 0 && now < attempt.due {
                    return Turn::Wait(attempt.due);
                }
                return Turn::Probe(attempt.node, attempt.step.clone());
            }
            let Some(round) = self.round.as_mut().filter(|_| !self.owing.contains(&worker)) else {
                self.busy.insert(worker);
                return Turn::Load;
            };
            if round.requirements.is_none()
                && self.busy.is_empty()
                && self.owing.is_empty()
                && self.attempts.is_empty()
            {
                round.plan(&self.options, &self.traffic, load, now);
            }
            // Workers keep to their own nodes, unless there are too few of them.
            let spread = self.options.nodes.len().min(self.options.workers);
            let nodes = (worker % spread..self.options.nodes.len()).step_by(spread);
            let Some((requirement, node)) = round.choose(nodes, &self.attempts, now) else {
                let pause = now.0.saturating_sub(round.began.0) / 20;
                return Turn::Wait(Nanos(now.0 + pause.clamp(POLL_NS.0, POLL_NS.1)));
            };
            let attempt = Attempt::new(&self.options, requirement, node, now, self.seen.clone(), load);
            self.advance(worker, attempt, now, load);
        }
    }

    /// Notes that the load has given a worker `request`. No audit waits for one that its client delays on purpose.
    pub(crate) fn issued(&mut self, worker: usize, request: &Invocation) {
        if request.repeat.as_ref().is_some_and(|it| it.lost.is_some()) {
            self.busy.remove(&worker);
        }
    }

    /// Records the outcome of a request that was sent to the node of `context`, and was `answered` by this node.
    pub(crate) fn completed(
        &mut self,
        context: Context,
        answered: usize,
        request: &Invocation,
        outcome: &Outcome,
        load: &mut dyn Load,
    ) {
        let (options, worker) = (&self.options, context.worker);
        let (function, reply) = (
            options.function_of(request),
            reply_to(request.f, outcome, options.workload.is_none()),
        );
        let response = |node, reply| Response {
            function,
            keys: options.keys_of(request),
            order: options
                .workload
                .map_or_else(Vec::new, |_| probe::order_of(request)),
            shape: options.shape_of(request),
            request,
            node,
            reply,
            error: error_of(outcome),
        };
        let (attempt, answer) = (self.attempts.remove(&worker), response(answered, reply));
        if attempt.is_none() && options.functions.contains(&request.f) {
            self.traffic.sample(&answer);
        }
        if answered != context.node && request.repeat.is_none() {
            self.traffic.add(response(context.node, Reply::Redirected));
        }
        // The client itself rejects a create if the store has none.
        if !(reply == Reply::Failed && probe::is_create(request) && !is_reply(error_of(outcome))) {
            self.traffic.add(answer);
        }
        self.seen.add(request, outcome);
        self.busy.remove(&worker);
        self.owing.remove(&worker);
        let Some(mut attempt) = attempt else {
            if options.workload.is_some() && (request.f, reply) == ("receive", Reply::Served) {
                self.owing.insert(worker);
            }
            // Its holder has failed to release the lock, so no connection explains why the audit cannot.
            if options.workload.is_some() && (request.f, reply) == ("release", Reply::Mismatch) {
                self.seen.owners.insert(request.value.clone());
            }
            return;
        };
        let may_have_written =
            function.writes && matches!(outcome, Outcome::Ok { .. } | Outcome::Info { .. });
        if let Some(workload) = options.workload {
            if request.f == "acquire" {
                self.seen.owners.insert(request.value.clone());
            }
            if workload.tracks(request, outcome) {
                load.update(context, request, outcome);
            }
            let read = workload
                .read_of(request)
                .filter(|it| attempt.is_new_key && function.writes && !self.final_reads.contains(it));
            self.final_reads.extend(read);
        }
        if function.writes && reply == Reply::Served {
            attempt.due = Nanos(context.now.0 + attempt.pause_ns);
        }
        attempt.may_resend &= !may_have_written;
        attempt.outcomes.push(outcome.clone());
        self.advance(worker, attempt, context.now, load);
    }

    /// Keeps an attempt that has another step, and otherwise gives its result to the audit.
    fn advance(&mut self, worker: usize, mut attempt: Attempt, now: Nanos, load: &mut dyn Load) {
        match (
            attempt.next_step(&self.options, load),
            attempt.requirement.zip(self.round.as_mut()),
        ) {
            (Some(Step::Send(step)), _) => {
                attempt.step = step;
                self.attempts.insert(worker, attempt);
            }
            (end, Some((place, round))) => {
                round.record(place, &attempt, end, now, &self.options, &mut self.traffic);
                round.add_new_key(place, attempt.node, &self.options, &self.traffic, load);
                round.waive_refusals(&self.options, &mut self.refused);
            }
            (_, None) => {}
        }
    }
}
