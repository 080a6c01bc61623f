//! One attempt to satisfy a requirement at one node: which requests to send, and how it ends.

use std::collections::BTreeMap;

use checker::history::Nanos;
use ordeal_judge::{Debt, Reply};
use ordeal_model::probe::{Script, Seen, Step};
use ordeal_model::{Invocation, Load, Outcome, Retry};

use super::requirement::{AtNode, Origin, Requirement, Setback, TRIES};
use super::traffic::{Traffic, error_of};
use super::{Options, reply_to};

/// The shortest and the longest pause before a request is tried again at a node, in nanoseconds.
const BACKOFF_NS: (u64, u64) = (20_000_000, 2_000_000_000);
/// How many operations of a user's own workload one attempt may try, while they mismatch or are refused.
const DRAWS: usize = 12;

fn backoff_ns(tries: u32) -> u64 {
    (BACKOFF_NS.0 << (tries / 2).min(16)).min(BACKOFF_NS.1)
}

pub(super) struct Attempt {
    /// The index of its requirement. `None` once its audit has ended.
    pub(super) requirement: Option<usize>,
    pub(super) node: usize,
    pub(super) began: Nanos,
    /// When its next step may be sent.
    pub(super) due: Nanos,
    /// The pause after each successful write.
    pub(super) pause_ns: u64,
    pub(super) is_new_key: bool,
    /// The step in flight or about to be sent, or else the last one.
    pub(super) step: Invocation,
    pub(super) outcomes: Vec<Outcome>,
    pub(super) may_resend: bool,
    request: Invocation,
    is_suspect: bool,
    uses_keys_once: bool,
    numbers: BTreeMap<usize, i64>,
    seen: Seen,
}

impl Attempt {
    pub(super) fn new(
        options: &Options,
        (place, requirement): (usize, &Requirement),
        node: usize,
        began: Nanos,
        seen: Seen,
        load: &mut dyn Load,
    ) -> Self {
        let is_suspect = matches!(requirement.origin, Origin::Suspect(_));
        let once = options.using_keys_once(requirement.function);
        let renewed = once.and_then(|it| it.on_new_keys(&requirement.request, load));
        // A store may limit the rate of writes to a key, and a lock may expire, so late retries alternate their pace.
        let AtNode {
            tries,
            has_failed_after_write,
            ..
        } = requirement.nodes[node];
        let is_slow = has_failed_after_write && tries >= TRIES && !tries.is_multiple_of(2);
        Self {
            requirement: Some(place),
            node,
            began,
            due: began,
            pause_ns: if is_slow { backoff_ns(tries) } else { 0 },
            is_new_key: renewed.is_some() || requirement.origin == Origin::NewKey,
            step: requirement.request.clone(),
            outcomes: Vec::new(),
            may_resend: requirement.may_resend,
            request: renewed.unwrap_or_else(|| requirement.request.clone()),
            is_suspect,
            uses_keys_once: once.is_some(),
            numbers: BTreeMap::new(),
            seen,
        }
    }

    /// What follows the steps so far. `None` if the request cannot be repeated.
    pub(super) fn next_step(&mut self, options: &Options, load: &mut dyn Load) -> Option<Step> {
        let Some(workload) = options.workload else {
            return self.next_own_step(options, load);
        };
        if self.uses_keys_once && !self.is_new_key {
            return None;
        }
        let script = Script {
            workload,
            request: &self.request,
            load,
            numbers: &mut self.numbers,
            seen: &self.seen,
            is_new_key: self.is_new_key,
            awaits_visibility: options.allows_stale_reads,
            outcomes: self.outcomes.iter(),
        };
        Some(script.next_step())
    }

    /// Records its `end` in its requirement.
    pub(super) fn conclude(
        &self,
        it: &mut Requirement,
        end: Option<Step>,
        now: Nanos,
        options: &Options,
        traffic: &Traffic,
    ) {
        it.may_resend = self.may_resend;
        let at = &mut it.nodes[self.node];
        let has_succeeded = end.as_ref().is_some_and(|it| !matches!(it, Step::Failed));
        at.has_failed_after_write = !has_succeeded && (at.has_failed_after_write || self.due > self.began);
        if has_succeeded
            && at.streak < Debt::LONGEST_STREAK
            && traffic.functions[&it.function].is_erratic_at(self.node)
        {
            at.streak += 1;
            at.is_intermittent = true;
            return;
        }
        at.streak = 0;
        let backoff = match it.origin {
            Origin::Baseline => BACKOFF_NS.0,
            _ => backoff_ns(at.tries),
        };
        (at.tries, at.tried, at.due) = (at.tries + 1, self.began, Nanos(now.0 + backoff));
        match (&end, self.outcomes.last()) {
            (Some(Step::Failed), Some(outcome)) => {
                note_setback(at, self.setback(outcome, options, traffic), traffic);
            }
            (Some(_), _) => (at.is_served, at.responds) = (true, true),
            (None, _) => {}
        }
        // Without an `end`, the request cannot be repeated, so the audit does not require it to succeed.
        it.is_waived = end.is_none();
        it.is_waived |= is_refused_by_design(it, options, traffic);
    }

    /// Describes how this attempt failed, given the `outcome` of its last step.
    fn setback(&self, outcome: &Outcome, options: &Options, traffic: &Traffic) -> Setback {
        let error = error_of(outcome);
        Setback {
            step: self.step.clone(),
            reply: match reply_to(self.step.f, outcome, options.workload.is_none()) {
                // The step succeeded, but did not return what the attempt needed.
                Reply::Served => Reply::Empty,
                reply => reply,
            },
            error: error.to_owned(),
            is_usual: traffic.is_usual(error),
        }
    }

    /// Only a user's generator knows valid requests, so this takes its next ones. A mismatch is an answer, but a store
    /// that cannot write may still give it, so the attempt looks for a success first.
    fn next_own_step(&self, options: &Options, load: &mut dyn Load) -> Option<Step> {
        let replies = Vec::from_iter(self.outcomes.iter().map(|it| reply_to(self.request.f, it, true)));
        match replies.last() {
            Some(Reply::Served) => return Some(Step::Served),
            None | Some(Reply::Mismatch | Reply::Refused) => {}
            Some(_) => return Some(Step::Failed),
        }
        if self.is_suspect && replies.is_empty() && !options.function_of(&self.request).writes {
            return Some(Step::Send(self.request.clone()));
        }
        let wanted = Retry {
            f: self.request.f,
            key: self.is_suspect.then_some(self.request.key.as_str()),
        };
        match (replies.len() < DRAWS).then(|| load.retry(wanted)).flatten() {
            Some(next) => Some(Step::Send(next)),
            None if replies.is_empty() => self.may_resend.then(|| Step::Send(self.request.clone())),
            None if self.is_suspect || replies.contains(&Reply::Mismatch) => Some(Step::Served),
            None => Some(Step::Failed),
        }
    }
}

/// Records a failed attempt at a node: whether the node responded as a healthy one may, and which error to report.
fn note_setback(at: &mut AtNode, setback: Setback, traffic: &Traffic) {
    let is_usual = setback.is_usual;
    at.responds |= setback.reply == Reply::Redirected || setback.reply == Reply::Refused && is_usual;
    // A flaky system may alternate between a usual error (one that it also gave before the first fault) and the error
    // that shows what is stuck. So after `TRIES` attempts, a recurring usual error does not replace an unusual one. The
    // first usual error still does, because the unusual one may only have come from a node that was starting.
    let is_noise =
        is_usual && at.gave_usual_error && at.tries > TRIES && !traffic.is_by_design(&setback.error);
    at.gave_usual_error |= is_usual;
    if !is_noise || at.setback.as_ref().is_none_or(|it| it.is_usual) {
        at.setback = Some(setback);
    }
}

/// Whether the request is still unserved after `TRIES` attempts at each node that could serve it, and some node rejects
/// it by design or does not support it. Always false for a request on an old key, which must succeed regardless.
fn is_refused_by_design(it: &Requirement, options: &Options, traffic: &Traffic) -> bool {
    let is_by_design = |setback: &Setback| {
        traffic.is_by_design(&setback.error)
            || traffic.is_unsupported(options.shape_of(&setback.step), &setback.error)
    };
    it.origin != Origin::OldKey
        && !it.is_served()
        && it.fails(|at| at.tries >= TRIES)
        && it
            .nodes
            .iter()
            .filter_map(|at| at.setback.as_ref())
            .any(is_by_design)
}
