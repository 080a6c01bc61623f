//! One audit: what it requires, which attempt comes next, and when it is over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker::history::Nanos;
use ordeal_judge::{Audit, FEWEST_FAILURES, FailingRequest, Reply};
use ordeal_model::probe::Step;
use ordeal_model::{Invocation, Load, is_reply};

use super::Options;
use super::attempt::Attempt;
use super::requirement::{AtNode, Origin, Requirement, TRIES};
use super::traffic::{Function, SAMPLES, Traffic};

/// The most new keys on which a failing function is tried.
const NEW_KEYS: usize = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// Before the first fault. It measures the widths, and requires nothing.
    Baseline,
    BetweenFaults,
    /// After the load.
    Last,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Running,
    Passed,
    Stuck,
}

pub(super) struct Round {
    pub(super) occasion: Occasion,
    pub(super) began: Nanos,
    /// `None` until the load's requests have ended.
    pub(super) requirements: Option<Vec<Requirement>>,
    /// When a failing request last recovered. The limit counts from here.
    progressed: Nanos,
    deadline: Nanos,
    /// The functions of a user's own workload that got only refusals.
    refusals: Vec<FailingRequest>,
}

fn requirement(options: &Options, traffic: &Traffic, request: Invocation, origin: Origin) -> Requirement {
    let function = options.function_of(&request);
    Requirement {
        function,
        keys: options.keys_of(&request),
        request,
        origin,
        width: traffic.width(function, options.nodes.len()),
        nodes: vec![AtNode::default(); options.nodes.len()],
        may_resend: false,
        is_waived: false,
    }
}

/// The requests that the load suspects, as far as they can be repeated.
fn suspects(options: &Options, traffic: &Traffic) -> Vec<Requirement> {
    let mut all = Vec::new();
    for (function, node, suspect) in traffic.suspects() {
        let mut repeated = requirement(options, traffic, suspect.request.clone(), Origin::Suspect(node));
        if options.using_keys_once(function).is_some() {
            // Even a write that was refused may still take effect, and a second one would hide that.
            continue;
        }
        if options.workload.is_none() {
            // A user's rule may not expect a request twice, so resend only one that failed at a working node.
            repeated.may_resend = suspect.reply == Reply::Failed && suspect.is_relapse;
            repeated.is_waived = suspect.reply == Reply::Mismatch;
            if !traffic.is_uniform(function) {
                // Its width was measured on varying keys, and says nothing about one key.
                repeated.width = 1;
            }
        }
        all.push(repeated);
    }
    all
}

fn failure(options: &Options, requirement: &Requirement) -> Option<FailingRequest> {
    let (node, setback) = requirement.worst_setback()?;
    Some(FailingRequest {
        function: setback.step.f.to_owned(),
        writes: options.function_of(&setback.step).writes,
        key: Some(setback.step.key.clone()).filter(|it| !it.is_empty()),
        node: options.nodes[node].clone(),
        nodes: requirement
            .open()
            .map(|(node, _)| options.nodes[node].clone())
            .collect(),
        is_served: requirement.is_served(),
        is_intermittent: requirement.nodes[node].is_intermittent,
        reply: setback.reply,
        error: setback.error.clone(),
    })
}

impl Round {
    pub(super) fn new(occasion: Occasion, now: Nanos) -> Self {
        Self {
            occasion,
            began: now,
            requirements: None,
            progressed: now,
            deadline: Nanos(u64::MAX),
            refusals: Vec::new(),
        }
    }

    /// Chooses the requests that must succeed for this audit to pass. New keys are taken from `load`.
    pub(super) fn plan(&mut self, options: &Options, traffic: &Traffic, load: &mut dyn Load, now: Nanos) {
        let mut all = Vec::new();
        for (function, usage) in &traffic.functions {
            let sample = usage.old.as_ref().unwrap_or(&usage.recent[0]);
            if self.occasion == Occasion::Baseline {
                // Avoid reordering the start of a user's own workload, which may set up its later operations.
                let is_needed = options.workload.is_some() || !traffic.is_uniform(*function);
                all.extend(
                    is_needed.then(|| requirement(options, traffic, sample.clone(), Origin::Baseline)),
                );
            } else if usage.has_worked {
                let mut old = requirement(options, traffic, sample.clone(), Origin::OldKey);
                // A user's generator supplies the probes, so the load's latest success is as good as one.
                for (node, reply) in usage.latest.iter().filter(|_| options.workload.is_none()) {
                    let at = &mut old.nodes[*node];
                    at.is_served = *reply == Reply::Served && !usage.is_erratic_at(*node);
                    at.responds = at.is_served;
                }
                all.push(old);
                if let Some(workload) = options
                    .workload
                    .filter(|it| options.allows_new_keys && it.allows_new_key(sample))
                    && options.using_keys_once(*function).is_none()
                    && let Some(renewed) = workload.on_new_keys(sample, load)
                {
                    all.push(requirement(options, traffic, renewed, Origin::NewKey));
                }
            }
        }
        if self.occasion != Occasion::Baseline {
            all.extend(suspects(options, traffic));
        }
        (self.requirements, self.progressed) = (Some(all), now);
    }

    /// Whether a node has had its last chance: a retry that began after the deadline.
    fn is_exhausted(&self, at: &AtNode) -> bool {
        at.tries > 1 && at.tried > self.deadline && at.streak == 0
    }

    /// The requirement, with its index, that one of `nodes` should attempt now.
    pub(super) fn choose(
        &self,
        nodes: impl Iterator<Item = usize>,
        attempts: &BTreeMap<usize, Attempt>,
        now: Nanos,
    ) -> Option<((usize, &Requirement), usize)> {
        let all = self.requirements.as_ref()?;
        let is_blind = |it: &Requirement| {
            matches!(it.function.name, "get" | "read" | "scan" | "watch" | "set") && !it.may_resend
        };
        let is_contested = |it: &Requirement| {
            let mut others = attempts.values().filter_map(|it| all.get(it.requirement?));
            others.any(|other| !(other.keys.is_disjoint(&it.keys) || is_blind(it) && is_blind(other)))
        };
        // Past the deadline, decide one requirement at a time, because each attempt may take a whole timeout.
        let is_late = now > self.deadline;
        let open = all
            .iter()
            .enumerate()
            .filter(|(_, it)| !it.is_settled())
            .take(if is_late { 1 } else { all.len() });
        let idle = nodes.filter(|node| attempts.values().all(|it| it.node != *node));
        let candidates = idle.flat_map(|node| open.clone().map(move |it| (it, node)));
        let ready = candidates.filter(|((_, it), node)| {
            let at = &it.nodes[*node];
            let is_due = if is_late {
                !self.is_exhausted(at)
            } else {
                at.due <= now
            };
            is_due && it.needs(*node) && !is_contested(it)
        });
        ready.min_by_key(|((_, it), node)| it.nodes[*node].due)
    }

    /// Records how an attempt at the requirement with the index `place` has ended.
    pub(super) fn record(
        &mut self,
        place: usize,
        attempt: &Attempt,
        end: Option<Step>,
        now: Nanos,
        options: &Options,
        traffic: &mut Traffic,
    ) {
        let Some(all) = &mut self.requirements else { return };
        let it = &mut all[place];
        if it.is_settled() {
            return;
        }
        attempt.conclude(it, end, now, options, traffic);
        if !it.is_settled() {
            return;
        }
        let had_retries = it.nodes.iter().any(|at| at.tries > 1);
        if had_retries {
            (self.progressed, self.deadline) = (now, Nanos(u64::MAX));
        }
        if it.origin == Origin::Baseline
            && it.is_served()
            && let Some(usage) = traffic.functions.get_mut(&it.function)
        {
            usage.widths.push(it.responders());
            // The keys are measured one after another, so that a change of leader cannot widen them all.
            if had_retries && usage.widths.len() < SAMPLES {
                let sample = usage.recent[usage.widths.len() % usage.recent.len()].clone();
                all.push(requirement(options, traffic, sample, Origin::Baseline));
            }
        }
    }

    /// If the requirement at index `place` is for a new key and keeps failing at `node`, adds a requirement for the
    /// same function on another new key. That shows whether the function is stuck for all keys, or only for some.
    pub(super) fn add_new_key(
        &mut self,
        place: usize,
        node: usize,
        options: &Options,
        traffic: &Traffic,
        load: &mut dyn Load,
    ) {
        let Some(all) = &mut self.requirements else { return };
        let it = &all[place];
        let alike = all
            .iter()
            .filter(|other| (other.function, other.origin) == (it.function, Origin::NewKey));
        if it.origin == Origin::NewKey
            && !it.is_settled()
            && it.nodes[node].tries == 2 * TRIES
            && alike.count() < NEW_KEYS
            && let Some(renewed) = options
                .workload
                .and_then(|workload| workload.on_new_keys(&it.request, load))
        {
            all.push(requirement(options, traffic, renewed, Origin::NewKey));
        }
    }

    /// Stops waiting for the functions of a user's own workload that the store refuses on purpose, as when it is sold
    /// out. `reported` are those that have already made the run inconclusive.
    pub(super) fn waive_refusals(&mut self, options: &Options, reported: &mut BTreeSet<Function>) {
        let Some(all) = &mut self.requirements else { return };
        let is_last = self.occasion == Occasion::Last;
        let takes_writes = all.iter().any(|it| it.function.writes && it.is_served());
        for it in all.iter_mut().filter(|it| it.origin == Origin::OldKey) {
            let is_refusal = |at: &&AtNode| at.setback.as_ref().is_some_and(|it| it.reply == Reply::Refused);
            let answers = it.nodes.iter().filter(|at| at.responds || is_refusal(at)).count();
            let refusal = it
                .worst_setback()
                .map(|(_, it)| it)
                .filter(|it| it.reply == Reply::Refused);
            let Some(refusal) = refusal.filter(|_| answers >= it.width && it.fails(|at| at.tries > 0)) else {
                continue;
            };
            if reported.contains(&it.function) || refusal.is_usual && (takes_writes || !is_last) {
                it.is_waived = true;
            } else if !is_last && is_reply(&refusal.error) && it.fails(|at| at.tries >= TRIES) {
                // A refusal without a status may come from a store that is still starting, so that one is awaited.
                self.refusals.extend(failure(options, it));
                reported.insert(it.function);
                it.is_waived = true;
            }
        }
    }

    pub(super) fn progress(&mut self, patience: Duration) -> Progress {
        self.deadline = Nanos(self.progressed.0.saturating_add(patience.as_nanos() as u64));
        match &self.requirements {
            Some(all) if all.iter().all(Requirement::is_settled) => Progress::Passed,
            Some(all) if all.iter().any(|it| it.fails(|at| self.is_exhausted(at))) => Progress::Stuck,
            _ => Progress::Running,
        }
    }

    pub(super) fn result(&self, options: &Options, now: Nanos, limit: Duration) -> Audit {
        let all = self.requirements.as_deref().unwrap_or_default();
        let stuck = all
            .iter()
            .filter(|it| it.fails(|at| self.is_exhausted(at) || at.tries >= FEWEST_FAILURES));
        let samples = all.iter().filter(|it| it.origin == Origin::OldKey);
        Audit {
            is_last: self.occasion == Occasion::Last,
            lasted_ms: (now.0 - self.began.0) / 1_000_000,
            limit_ms: limit.as_millis() as u64,
            requests: all.len(),
            widths: samples
                .map(|it| (it.function.name.to_owned(), it.width))
                .collect(),
            failures: stuck
                .filter_map(|it| failure(options, it))
                .chain(self.refusals.clone())
                .collect(),
        }
    }
}
