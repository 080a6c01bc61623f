//! Checks the states of a recording on several threads, and reduces each failure to its cause.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Result;
use nemesis::disk::{Deviation, Image, Trace};
use parking_lot::Mutex;

use super::cause::{Cause, Group, Trigger, pattern};
use super::points::{Points, kind};
use super::rounds::{self, COUNTLESS, Round};
use super::subject::{Attempt, Profile, Tester};
use super::timeline::{Disks, Loss, Timeline};
use super::workload::{Symptom, Violation};
use crate::finding::{Finding, KnownBug, Signature};

/// A failure may be reduced for at least this long after the budget has ended.
const LEAST_OVERTIME: Duration = Duration::from_secs(20);
/// The lines of each node's log that a finding keeps.
const LOG_LINES: usize = 100;

/// The failures that have one cause.
pub(super) struct FailureGroup {
    /// The cause of the one failure that is kept as the example.
    pub(super) cause: Cause,
    pub(super) violation: Violation,
    pub(super) images: Vec<Image>,
    pub(super) log: String,
    /// When it was found.
    pub(super) after: Duration,
    /// The number of failing states.
    pub(super) states: u64,
    pub(super) symptoms: BTreeSet<Symptom>,
    /// For a failure during a recovery: the point of the first power failure, and the calls that `cause` refers to.
    pub(super) recovery: Option<(usize, Arc<[Trace]>)>,
}

impl FailureGroup {
    /// The finding, with the symptom by which it is known, if there is one.
    pub(super) fn finding(&self, known: &[KnownBug]) -> Finding {
        let fault = match &self.cause {
            cause if cause.kill_is_enough => "kill",
            cause if cause.state.iter().any(|loss| loss.is_torn()) => "torn-write",
            _ => "power-failure",
        };
        let file = self.cause.files.iter().map(|file| pattern(&file.path)).min();
        let findings = self.symptoms.iter().map(|symptom| {
            let mut signature = Signature::new(&symptom.label().replace(' ', "-")).needing([fault]);
            signature.file = file
                .clone()
                .filter(|file| self.cause.is_reduced && !file.is_empty());
            let mut finding = Finding::from(signature);
            finding.accept(known);
            finding
        });
        findings
            .min_by_key(|finding| finding.known.is_none())
            .expect("a failure has a symptom")
    }
}

/// The inputs of an exploration.
#[derive(Clone, Copy)]
pub(super) struct Plan<'a> {
    pub(super) timeline: &'a Timeline<'a>,
    pub(super) points: &'a Points,
    pub(super) profile: &'a Profile,
    pub(super) seed: u64,
    pub(super) started: Instant,
    pub(super) deadline: Instant,
    pub(super) interrupted: &'a AtomicBool,
}

/// The results of an exploration.
#[derive(Default)]
pub(super) struct Explored {
    pub(super) findings: Vec<FailureGroup>,
    pub(super) checked: u64,
    /// The number of states, up to [`COUNTLESS`].
    pub(super) total: u64,
    /// The points at which at least both extremes were checked.
    pub(super) points: BTreeSet<usize>,
    /// The number of recoveries that were recorded, and of the states that were checked during them.
    pub(super) recoveries: (usize, u64),
    /// The number of kinds of damage whose recovery was not explored, or only in part.
    pub(super) recoveries_left: usize,
    /// The failures that did not recur on the same state.
    pub(super) unconfirmed: Vec<Violation>,
}

/// A state from which the subject has recovered.
pub(super) struct Survived {
    pub(super) point: usize,
    pub(super) state: Vec<Loss>,
}

/// A kind of point or the pattern of a damaged file, and the kind of its loss.
type Damage = (String, Option<Discriminant<Deviation>>);

/// The state that the threads share.
pub(super) struct Explorer<'a> {
    pub(super) plan: Plan<'a>,
    /// When the reduction of a failure stops. It needs many starts, each of which is slow if the store hangs.
    reduce_until: Instant,
    /// The units of work, in order: a point, and the round to check there.
    tasks: Vec<(usize, Round)>,
    next: AtomicUsize,
    findings: Mutex<BTreeMap<Group, FailureGroup>>,
    explored: Mutex<Explored>,
    /// One state for each kind of damage, until it is taken.
    survived: Mutex<HashMap<Damage, Option<Survived>>>,
}

impl<'a> Explorer<'a> {
    pub(super) fn new(plan: Plan<'a>) -> Self {
        let tasks = rounds::schedule(plan.points, plan.timeline.first_failure.is_none());
        let budget = plan.deadline.saturating_duration_since(Instant::now());
        Self {
            reduce_until: plan.deadline + budget.max(LEAST_OVERTIME),
            plan,
            tasks,
            next: AtomicUsize::new(0),
            findings: Mutex::default(),
            explored: Mutex::default(),
            survived: Mutex::default(),
        }
    }

    /// Checks some states of one point. Returns false if none is left or the time is up.
    pub(super) fn step(&self, tester: &mut dyn Tester) -> Result<bool> {
        let Some(&(point, round)) = self.tasks.get(self.next.fetch_add(1, Relaxed)) else {
            return Ok(false);
        };
        // Once there is a finding, skip the states with several losses. They would mostly repeat it.
        if self.is_over() || round >= Round::SomeCombinations && self.has_new_finding() {
            return Ok(false);
        }
        self.check_round(tester, &self.plan.timeline.at(point), round)?;
        Ok(true)
    }

    /// A state whose recovery is worth interrupting. Torn files come first, since they need the most repair.
    pub(super) fn take_survived(&self) -> Option<Survived> {
        // The first tasks tear no file.
        let is_starting = self.next.load(Relaxed) < 3 * self.plan.points.representatives.len();
        if is_starting || self.is_over() || self.has_new_finding() {
            return None;
        }
        let rank = |it: &Survived| (it.state.last().map(|loss| loss.is_torn()), it.point);
        self.survived
            .lock()
            .values_mut()
            .max_by_key(|slot| slot.as_ref().map(rank))?
            .take()
    }

    /// Adds the results of `second`, which has explored the recovery with these `traces`.
    pub(super) fn absorb(&self, second: Explorer<'_>, traces: &Arc<[Trace]>) {
        let is_partial = second.is_over() && !second.tasks.is_empty();
        for (group, mut finding) in second.findings.into_inner() {
            finding.recovery = second
                .plan
                .timeline
                .first_failure
                .map(|point| (point, traces.clone()));
            self.findings.lock().entry(group).or_insert(finding);
        }
        let (mut explored, second) = (self.explored.lock(), second.explored.into_inner());
        explored.recoveries.0 += 1;
        explored.recoveries_left += usize::from(is_partial);
        explored.recoveries.1 += second.checked;
        explored.unconfirmed.extend(second.unconfirmed);
    }

    fn has_new_finding(&self) -> bool {
        let known = &self.plan.profile.known_bugs;
        self.findings
            .lock()
            .values()
            .any(|group| group.finding(known).known.is_none())
    }

    pub(super) fn finish(self) -> Explored {
        let (mut disks, mut total) = (self.plan.timeline.at(0), 0);
        for point in BTreeSet::from_iter(&self.plan.points.order) {
            if total < COUNTLESS {
                self.plan.timeline.advance(&mut disks, *point);
                total = COUNTLESS.min(total + rounds::count(&self.choices(&disks)));
            }
        }
        let findings = merged(self.findings.into_inner().into_values().collect());
        let explored = self.explored.into_inner();
        Explored {
            recoveries_left: explored.recoveries_left + self.survived.into_inner().values().flatten().count(),
            findings,
            total,
            ..explored
        }
    }

    fn is_over(&self) -> bool {
        Instant::now() > self.plan.deadline || self.is_stopped()
    }

    fn may_reduce(&self) -> bool {
        Instant::now() < self.reduce_until && !self.is_stopped()
    }

    fn is_stopped(&self) -> bool {
        self.plan.interrupted.load(Relaxed)
    }

    /// The possible losses, without those that only a fault excluded by `except` of `[scope]` can cause.
    fn choices(&self, disks: &Disks<'_>) -> Vec<Vec<Loss>> {
        let mut choices = disks.choices();
        for list in &mut choices {
            list.retain(|loss| !covers(&self.plan.profile.except, *loss));
        }
        choices.retain(|list| !list.is_empty());
        choices
    }

    fn check_round(&self, tester: &mut dyn Tester, disks: &Disks<'_>, round: Round) -> Result<()> {
        let choices = self.choices(disks);
        for state in round.states(&choices) {
            if self.is_over() {
                return Ok(());
            }
            // Skip a state if a simpler one fails at this point: the state without losses or, for a single torn file,
            // the loss of all its unsynced data.
            if let [loss, ..] = state[..]
                && (self.fails(tester, disks, &[])?
                    || state.len() == 1 && loss.is_torn() && self.fails(tester, disks, &[whole(loss)])?)
            {
                continue;
            }
            let violation = self.check(tester, disks, &state, disks.point)?;
            self.explored.lock().checked += 1;
            if violation.is_none() && !self.plan.timeline.is_early(disks.point) {
                self.note_survival(disks, &state);
            }
            // A diagnosis needs further starts of the store. So after the budget has ended, a failure is diagnosed only
            // if there is no finding yet.
            let is_late = self.is_over() && self.has_new_finding();
            if let Some(violation) = violation.filter(|_| !is_late) {
                self.diagnose(tester, disks, &state, violation.symptom)?;
            }
        }
        self.explored
            .lock()
            .points
            .extend((round == Round::Extremes).then_some(disks.point));
        Ok(())
    }

    fn note_survival(&self, disks: &Disks<'_>, state: &[Loss]) {
        let (timeline, point, last) = (self.plan.timeline, disks.point, state.last());
        let place = match last {
            Some(loss) => pattern(&timeline.call(timeline.first_lost_call(disks, *loss)).path),
            None => kind(timeline, point),
        };
        let (damage, state) = (
            (place, last.map(|loss| discriminant(&loss.deviation))),
            state.to_vec(),
        );
        self.survived
            .lock()
            .entry(damage)
            .or_insert(Some(Survived { point, state }));
    }

    fn fails(&self, tester: &mut dyn Tester, disks: &Disks<'_>, state: &[Loss]) -> Result<bool> {
        Ok(self.check(tester, disks, state, disks.point)?.is_some())
    }

    /// Whether `state` still fails, so that a reduction can continue from it. Always false once the time for reductions
    /// is up.
    fn reduces_to(&self, tester: &mut dyn Tester, disks: &Disks<'_>, state: &[Loss]) -> Result<bool> {
        Ok(self.may_reduce() && self.fails(tester, disks, state)?)
    }

    /// Checks the store's recovery from `state` against the writes that were sent up to `point`.
    fn check(
        &self,
        tester: &mut dyn Tester,
        disks: &Disks<'_>,
        state: &[Loss],
        point: usize,
    ) -> Result<Option<Violation>> {
        let violation = tester.test(&self.plan.timeline.state(disks, state, point), Attempt::Cached)?;
        Ok(violation.filter(|violation| !self.is_excused(violation, state)))
    }

    /// Whether `no_recovery` of `[scope]` allows this.
    fn is_excused(&self, violation: &Violation, state: &[Loss]) -> bool {
        let faults = &self.plan.profile.no_recovery;
        violation.symptom == Symptom::DoesNotOpen && state.iter().any(|loss| covers(faults, *loss))
    }

    /// Adds a failing state to the finding of its cause. The first state of a finding is confirmed by another recovery.
    fn diagnose(
        &self,
        tester: &mut dyn Tester,
        disks: &Disks<'_>,
        state: &[Loss],
        symptom: Symptom,
    ) -> Result<()> {
        let timeline = self.plan.timeline;
        let state = self.minimise(tester, disks, state)?;
        let trigger = self.trigger(tester, disks, &state)?;
        // If losing a call is harmful as soon as it is made, the store was already broken just before it.
        if let Some(Trigger::Call(call)) = trigger
            && timeline.is_early(call - 1) == timeline.is_early(disks.point)
        {
            let is_older = |loss: &Loss| timeline.first_lost_call(disks, *loss) < call;
            let older: Vec<Loss> = state.iter().copied().filter(is_older).collect();
            if older.len() < state.len() && self.reduces_to(tester, &timeline.at(call - 1), &older)? {
                return self.diagnose(tester, &timeline.at(call - 1), &older, symptom);
            }
        }
        let violation = self.check(tester, disks, &state, disks.point)?;
        let cause = if self.may_reduce() {
            Cause::new(timeline, disks, state, trigger)
        } else if self.findings.lock().is_empty() {
            Cause::unreduced(timeline, disks, state)
        } else {
            return Ok(());
        };
        let group = cause.group(violation.as_ref().is_some_and(|violation| violation.is_delayed));
        if !self.findings.lock().contains_key(&group) {
            let example = timeline.state(&timeline.at(cause.point), &cause.state, cause.point);
            let again = tester.test(&example, Attempt::Fresh)?;
            let Some(violation) = again.filter(|violation| !self.is_excused(violation, &cause.state)) else {
                self.explored.lock().unconfirmed.extend(violation);
                return Ok(());
            };
            let (log, after) = (tester.log(LOG_LINES), self.plan.started.elapsed());
            let symptoms = BTreeSet::from([violation.symptom]);
            self.findings.lock().entry(group.clone()).or_insert_with(|| {
                nemesis::say!("{:>6.1} s  {}", after.as_secs_f64(), cause.sentence);
                FailureGroup {
                    cause,
                    violation,
                    images: example.data,
                    recovery: None,
                    log,
                    after,
                    states: 0,
                    symptoms,
                }
            });
        }
        self.findings.lock().entry(group).and_modify(|finding| {
            finding.states += 1;
            finding.symptoms.insert(symptom);
        });
        Ok(())
    }

    /// Reduces `state` until no loss can be removed without making it pass. The result loses as little of a journal as
    /// it can, and tears a file only if losing all of the file's unsynced data is harmless.
    fn minimise(&self, tester: &mut dyn Tester, disks: &Disks<'_>, state: &[Loss]) -> Result<Vec<Loss>> {
        let (mut state, choices) = (disks.explicit(state), self.choices(disks));
        // First try to remove the journals' losses. While one remains, the data that depends on it is lost anyway.
        state.sort_by_key(|loss| loss.deviation.inode().is_some());
        let only_data = &state[state.partition_point(|loss| loss.deviation.inode().is_none())..];
        if self.reduces_to(tester, disks, only_data)? {
            state = only_data.to_vec();
        }
        // Remove losses in chunks of halving size, which needs few starts even if many files are dirty.
        let mut size = state.len() / 2;
        while size > 1 {
            for start in (0..state.len()).step_by(size).rev() {
                let candidate = [&state[..start], &state[state.len().min(start + size)..]].concat();
                if self.reduces_to(tester, disks, &candidate)? {
                    state = candidate;
                }
            }
            size /= 2;
        }
        'smaller: loop {
            let without = (0..state.len()).map(|place| (place, None));
            let replaced = state.iter().enumerate().flat_map(|(place, loss)| {
                simpler(*loss, &choices)
                    .into_iter()
                    .map(move |simpler| (place, Some(simpler)))
            });
            for (place, replacement) in Vec::from_iter(without.chain(replaced)) {
                let mut candidate = state.clone();
                candidate.splice(place..=place, replacement);
                if self.reduces_to(tester, disks, &candidate)? {
                    state = candidate;
                    continue 'smaller;
                }
            }
            return Ok(state);
        }
    }

    /// The event after which `state` begins to fail. `None` if a file is torn, because such a state fails at every
    /// point at which that tear is possible.
    fn trigger(&self, tester: &mut dyn Tester, disks: &Disks<'_>, state: &[Loss]) -> Result<Option<Trigger>> {
        if state.iter().any(|loss| loss.is_torn()) {
            return Ok(None);
        }
        let timeline = self.plan.timeline;
        let lost = state
            .iter()
            .map(|loss| timeline.first_lost_call(disks, *loss))
            .max();
        // Search backwards for the first failing point. Invariant: `state` fails at `last`, and at `first - 1` it
        // passes or loses nothing. The step starts small and doubles, so that the search does not jump to an earlier,
        // unrelated failure.
        let (mut first, mut last, mut step) = (lost.unwrap_or(0), disks.point, 1);
        while first < last {
            let middle = last.saturating_sub(step).max(first.midpoint(last));
            if self.reduces_to(tester, &timeline.at(middle), state)? {
                (last, step) = (middle, step * 2);
            } else {
                first = middle + 1;
            }
        }
        let was_harmless = last == 0 || self.check(tester, &timeline.at(last), state, last - 1)?.is_none();
        Ok(Some(if was_harmless {
            Trigger::Acknowledgement(last)
        } else {
            Trigger::Call(last)
        }))
    }
}

/// Joins the findings that are one bug although their groups differ, and sorts them.
fn merged(mut findings: Vec<FailureGroup>) -> Vec<FailureGroup> {
    // An unreduced failure may duplicate any other finding, so keep one only if there is nothing else.
    findings.sort_by_key(|finding| !finding.cause.is_reduced);
    let reduced = findings.partition_point(|finding| finding.cause.is_reduced);
    findings.truncate(reduced.max(1));
    let includes = |one: &FailureGroup, other: &FailureGroup| {
        let effect = |finding: &FailureGroup| (finding.violation.symptom, finding.violation.is_delayed);
        one.cause.continues(&other.cause)
            || one.cause.is_milder_than(&other.cause) && effect(one) == effect(other)
    };
    for place in (0..findings.len()).rev() {
        let other = findings.remove(place);
        match findings.iter_mut().find(|one| includes(one, &other)) {
            Some(one) => {
                one.states += other.states;
                one.after = one.after.min(other.after);
                one.symptoms.extend(other.symptoms);
            }
            None => findings.push(other),
        }
    }
    findings.sort_by_key(|finding| (finding.cause.is_early, finding.cause.point));
    findings
}

/// Whether one of these `faults` is needed to cause `loss`: a power failure for any loss, a torn write for a tear.
fn covers(faults: &[String], loss: Loss) -> bool {
    faults
        .iter()
        .any(|fault| fault == "power-failure" || fault == "torn-write" && loss.is_torn())
}

/// The loss of all unsynced data of the same file.
fn whole(loss: Loss) -> Loss {
    Loss {
        deviation: loss
            .deviation
            .inode()
            .map_or(loss.deviation, |inode| Deviation::Data { inode }),
        ..loss
    }
}

/// The losses that would be a better explanation than `loss`, the best first.
fn simpler(loss: Loss, choices: &[Vec<Loss>]) -> Vec<Loss> {
    match loss.deviation {
        Deviation::JournalFrom { call } => {
            let is_later = |other: &Loss| {
                other.node == loss.node
                    && matches!(other.deviation, Deviation::JournalFrom { call: later } if later > call)
            };
            choices.iter().flatten().rev().copied().filter(is_later).collect()
        }
        _ if loss.is_torn() => vec![whole(loss)],
        _ => Vec::new(),
    }
}
