//! Checks the states of a recording on several threads, and reduces each failure to its cause.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use nemesis::disk::{Deviation, Image};
use parking_lot::Mutex;

use super::cause::{Cause, Group, Trigger};
use super::rounds::{self, COUNTLESS, Round};
use super::store::{Recovery, Start, Store};
use super::timeline::{Disks, Loss, Timeline};
use super::workload::{Symptom, Violation, Workload};
use crate::system::SystemSpec;

/// A start may take this multiple of the longest start of the recording, plus [`START_MARGIN`].
const START_FACTOR: u32 = 3;
const START_MARGIN: Duration = Duration::from_secs(1);
/// A store that has timed out gets this much more time, before it is believed to hang.
const HANG_MARGIN: Duration = Duration::from_secs(10);
/// A failure may be reduced for at least this long after the budget has ended.
const LEAST_OVERTIME: Duration = Duration::from_secs(20);
/// The lines of each node's log that a finding keeps.
const LOG_LINES: usize = 100;

/// The failures that have one cause.
pub(super) struct Finding {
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
}

/// The inputs of an exploration.
pub(super) struct Plan<'a> {
    pub(super) timeline: &'a Timeline<'a>,
    pub(super) system: &'a SystemSpec,
    pub(super) workload: &'a dyn Workload,
    pub(super) first_point: usize,
    pub(super) seed: u64,
    pub(super) started: Instant,
    pub(super) deadline: Instant,
    pub(super) interrupted: &'a AtomicBool,
}

/// The results of an exploration.
pub(super) struct Explored {
    pub(super) findings: Vec<Finding>,
    pub(super) checked: u64,
    /// The number of states, up to [`COUNTLESS`].
    pub(super) total: u64,
    /// The number of distinct states, on each of which the store was started.
    pub(super) opened: usize,
    /// The number of points that were checked at least in part, and the total number of points.
    pub(super) points: (usize, usize),
    /// The failures that did not recur on the same state.
    pub(super) unconfirmed: Vec<Violation>,
}

/// The store's recovery from one image, or an error of the harness.
type Cached = Arc<OnceLock<Result<Arc<Recovery>, String>>>;

/// The state that the threads share.
pub(super) struct Explorer<'a> {
    plan: Plan<'a>,
    points: Vec<usize>,
    /// When the reduction of a failure stops. It needs many starts, each of which is slow if the store hangs.
    reduce_until: Instant,
    /// The next unit of work, as `pass * points.len()` plus an index into `points`.
    next: AtomicUsize,
    /// A cache of recoveries, by the digests of the disk images. Verdicts are not cached, because the same images can
    /// be valid at one point and invalid at the next.
    recoveries: Mutex<HashMap<Vec<u64>, Cached>>,
    /// The distinct recoveries. Most recoveries are equal and each holds large values, so equal ones share memory.
    distinct: Mutex<HashSet<Arc<Recovery>>>,
    findings: Mutex<BTreeMap<Group, Finding>>,
    unconfirmed: Mutex<Vec<Violation>>,
    checked: AtomicU64,
    checked_points: AtomicUsize,
    /// How the store is started, except to confirm a failure.
    start: OnceLock<Start>,
    hangs: AtomicBool,
    failed: AtomicBool,
}

/// How long each start may take when a failure is confirmed or replayed.
pub(super) fn generous_limit(startup: Duration) -> Duration {
    startup * START_FACTOR + START_MARGIN + HANG_MARGIN
}

impl<'a> Explorer<'a> {
    pub(super) fn new(plan: Plan<'a>) -> Self {
        let points = rounds::points(plan.timeline, plan.first_point, plan.seed);
        let budget = plan.deadline.saturating_duration_since(Instant::now());
        Self {
            reduce_until: plan.deadline + budget.max(LEAST_OVERTIME),
            plan,
            points,
            next: AtomicUsize::new(0),
            recoveries: Mutex::default(),
            distinct: Mutex::default(),
            findings: Mutex::default(),
            unconfirmed: Mutex::default(),
            checked: AtomicU64::new(0),
            checked_points: AtomicUsize::new(0),
            start: OnceLock::new(),
            hangs: AtomicBool::new(false),
            failed: AtomicBool::new(false),
        }
    }

    /// Checks states until none is left or the time is up. An error stops the other threads too.
    pub(super) fn work(&self, store: &mut Store<'_>) -> Result<()> {
        while !self.is_over() {
            let next = self.next.fetch_add(1, Relaxed);
            let Some(rounds) = Round::PASSES.get(next / self.points.len()) else {
                break;
            };
            // Once there is a finding, skip the states with several losses. They would mostly repeat it.
            if rounds[0] >= Round::SomeCombinations && !self.findings.lock().is_empty() {
                break;
            }
            let disks = self.plan.timeline.at(self.points[next % self.points.len()]);
            rounds
                .iter()
                .try_for_each(|round| self.check_round(store, &disks, *round))
                .inspect_err(|_| self.failed.store(true, Relaxed))?;
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Explored {
        let (mut disks, mut total) = (self.plan.timeline.at(0), 0);
        for point in BTreeSet::from_iter(&self.points) {
            if total < COUNTLESS {
                self.plan.timeline.advance(&mut disks, *point);
                total = COUNTLESS.min(total + rounds::count(&self.choices(&disks)));
            }
        }
        let findings = merged(self.findings.into_inner().into_values().collect());
        Explored {
            findings,
            checked: self.checked.into_inner(),
            total,
            opened: self.recoveries.into_inner().len(),
            points: (self.checked_points.into_inner(), self.points.len()),
            unconfirmed: self.unconfirmed.into_inner(),
        }
    }

    fn is_over(&self) -> bool {
        Instant::now() > self.plan.deadline || self.is_stopped()
    }

    fn may_reduce(&self) -> bool {
        Instant::now() < self.reduce_until && !self.is_stopped()
    }

    fn is_stopped(&self) -> bool {
        self.plan.interrupted.load(Relaxed) || self.failed.load(Relaxed)
    }

    /// The possible losses, without those that only a fault excluded by `except` of `[scope]` can cause.
    fn choices(&self, disks: &Disks<'_>) -> Vec<Vec<Loss>> {
        let mut choices = disks.choices();
        for list in &mut choices {
            list.retain(|loss| !covers(&self.plan.system.scope.except, *loss));
        }
        choices.retain(|list| !list.is_empty());
        choices
    }

    fn check_round(&self, store: &mut Store<'_>, disks: &Disks<'_>, round: Round) -> Result<()> {
        let choices = self.choices(disks);
        for state in round.states(&choices).take_while(|_| !self.is_over()) {
            // Skip a state if a simpler one fails at this point: the state without losses or, for a single torn file,
            // the loss of all its unsynced data.
            if let [loss, ..] = state[..]
                && (self.fails(store, disks, &[])?
                    || state.len() == 1 && loss.is_torn() && self.fails(store, disks, &[whole(loss)])?)
            {
                continue;
            }
            let violation = self.check(store, disks, &state, disks.point)?;
            self.checked.fetch_add(1, Relaxed);
            self.checked_points
                .fetch_add(usize::from(state.is_empty()), Relaxed);
            // A diagnosis needs further starts of the store. So after the budget has ended, a failure is diagnosed only
            // if there is no finding yet.
            let is_late = self.is_over() && !self.findings.lock().is_empty();
            if let Some(violation) = violation.filter(|_| !is_late) {
                self.diagnose(store, disks, &state, violation.symptom)?;
            }
        }
        Ok(())
    }

    fn fails(&self, store: &mut Store<'_>, disks: &Disks<'_>, state: &[Loss]) -> Result<bool> {
        Ok(self.check(store, disks, state, disks.point)?.is_some())
    }

    /// Whether `state` still fails, so that a reduction can continue from it. Always false once the time for reductions
    /// is up.
    fn reduces_to(&self, store: &mut Store<'_>, disks: &Disks<'_>, state: &[Loss]) -> Result<bool> {
        Ok(self.may_reduce() && self.fails(store, disks, state)?)
    }

    /// Checks the store's recovery from `state` against the writes that were sent up to `point`.
    fn check(
        &self,
        store: &mut Store<'_>,
        disks: &Disks<'_>,
        state: &[Loss],
        point: usize,
    ) -> Result<Option<Violation>> {
        let images = disks.images(state);
        let cached = self
            .recoveries
            .lock()
            .entry(digests(&images))
            .or_default()
            .clone();
        let recovery =
            cached.get_or_init(|| self.recover(store, &images).map_err(|error| format!("{error:#}")));
        Ok(self.judge(
            recovery.as_ref().map_err(|error| anyhow!("{error}"))?,
            state,
            point,
        ))
    }

    fn judge(&self, recovery: &Recovery, state: &[Loss], point: usize) -> Option<Violation> {
        let Plan {
            timeline,
            system,
            workload,
            ..
        } = self.plan;
        let needs_operator = state.iter().any(|loss| covers(&system.scope.no_recovery, *loss));
        let violation = recovery.check(workload, timeline.past(point), system.defaults.durability);
        violation.filter(|violation| !(needs_operator && violation.symptom == Symptom::DoesNotOpen))
    }

    fn recover(&self, store: &mut Store<'_>, images: &[Image]) -> Result<Arc<Recovery>> {
        let recording = self.plan.timeline.recording;
        let startup = recording.load.startup;
        let start = *self.start.get_or_init(|| self.choose_start(store));
        let mut recovery = store.recover(
            &recording.dirs,
            images,
            startup * START_FACTOR + START_MARGIN,
            start,
        )?;
        if recovery.timed_out() && !self.hangs.load(Relaxed) {
            recovery = store.recover(&recording.dirs, images, generous_limit(startup), Start::Fresh)?;
            self.hangs.fetch_or(recovery.timed_out(), Relaxed);
        }
        let mut distinct = self.distinct.lock();
        let recovery = distinct
            .get(&recovery)
            .cloned()
            .unwrap_or_else(|| Arc::new(recovery));
        distinct.insert(recovery.clone());
        Ok(recovery)
    }

    /// Decides whether to start the store by forking. It is forked only if that gives the same recoveries as a fresh
    /// process, at both the first and the last point.
    fn choose_start(&self, store: &mut Store<'_>) -> Start {
        let timeline = self.plan.timeline;
        let (dirs, limit) = (
            &timeline.recording.dirs,
            timeline.recording.load.startup * START_FACTOR + START_MARGIN,
        );
        let states = [0, timeline.calls.len()].map(|point| timeline.at(point).images(&[]));
        let can_fork = store.cluster.can_fork();
        let mut recover = |start| {
            states
                .each_ref()
                .map(|images| store.recover(dirs, images, limit, start).ok())
        };
        if can_fork && recover(Start::Fresh) == recover(Start::Forked) {
            Start::Forked
        } else {
            Start::Fresh
        }
    }

    /// Adds a failing state to the finding of its cause. The first state of a finding is confirmed by another recovery.
    fn diagnose(
        &self,
        store: &mut Store<'_>,
        disks: &Disks<'_>,
        state: &[Loss],
        symptom: Symptom,
    ) -> Result<()> {
        let timeline = self.plan.timeline;
        let state = self.minimise(store, disks, state)?;
        let trigger = self.trigger(store, disks, &state)?;
        // If losing a call is harmful as soon as it is made, the store was already broken just before it.
        let is_early = |point| timeline.past(point).acknowledged == 0;
        if let Some(Trigger::Call(call)) = trigger
            && is_early(call - 1) == is_early(disks.point)
        {
            let is_older = |loss: &Loss| timeline.first_lost_call(disks, *loss) < call;
            let older: Vec<Loss> = state.iter().copied().filter(is_older).collect();
            if older.len() < state.len() && self.reduces_to(store, &timeline.at(call - 1), &older)? {
                return self.diagnose(store, &timeline.at(call - 1), &older, symptom);
            }
        }
        let violation = self.check(store, disks, &state, disks.point)?;
        let cause = if self.may_reduce() {
            Cause::new(timeline, disks, state, trigger)
        } else if self.findings.lock().is_empty() {
            Cause::unreduced(timeline, disks, state)
        } else {
            return Ok(());
        };
        let group = cause.group(violation.is_some_and(|violation| violation.is_delayed));
        if !self.findings.lock().contains_key(&group) {
            let images = timeline.at(cause.point).images(&cause.state);
            let limit = generous_limit(timeline.recording.load.startup);
            let recovery = store.recover(&timeline.recording.dirs, &images, limit, Start::Fresh)?;
            let Some(violation) = self.judge(&recovery, &cause.state, cause.point) else {
                let first = self.check(store, &timeline.at(cause.point), &cause.state, cause.point)?;
                self.unconfirmed.lock().extend(first);
                self.recoveries
                    .lock()
                    .insert(digests(&images), Arc::new(OnceLock::from(Ok(Arc::new(recovery)))));
                return Ok(());
            };
            let (log, after) = (store.cluster.logs(LOG_LINES), self.plan.started.elapsed());
            let symptoms = BTreeSet::from([violation.symptom]);
            self.findings.lock().entry(group.clone()).or_insert_with(|| {
                nemesis::say!("{:>6.1} s  {}", after.as_secs_f64(), cause.sentence);
                Finding {
                    cause,
                    violation,
                    images,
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
    fn minimise(&self, store: &mut Store<'_>, disks: &Disks<'_>, state: &[Loss]) -> Result<Vec<Loss>> {
        let (mut state, choices) = (disks.explicit(state), self.choices(disks));
        // First try to remove the journals' losses. While one remains, the data that depends on it is lost anyway.
        state.sort_by_key(|loss| loss.deviation.inode().is_some());
        let only_data = &state[state.partition_point(|loss| loss.deviation.inode().is_none())..];
        if self.reduces_to(store, disks, only_data)? {
            state = only_data.to_vec();
        }
        // Remove losses in chunks of halving size, which needs few starts even if many files are dirty.
        let mut size = state.len() / 2;
        while size > 1 {
            for start in (0..state.len()).step_by(size).rev() {
                let candidate = [&state[..start], &state[state.len().min(start + size)..]].concat();
                if self.reduces_to(store, disks, &candidate)? {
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
                if self.reduces_to(store, disks, &candidate)? {
                    state = candidate;
                    continue 'smaller;
                }
            }
            return Ok(state);
        }
    }

    /// The event after which `state` begins to fail. `None` if a file is torn, because such a state fails at every
    /// point at which that tear is possible.
    fn trigger(&self, store: &mut Store<'_>, disks: &Disks<'_>, state: &[Loss]) -> Result<Option<Trigger>> {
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
            if self.reduces_to(store, &timeline.at(middle), state)? {
                (last, step) = (middle, step * 2);
            } else {
                first = middle + 1;
            }
        }
        let was_harmless = last == 0 || self.check(store, &timeline.at(last), state, last - 1)?.is_none();
        Ok(Some(if was_harmless {
            Trigger::Acknowledgement(last)
        } else {
            Trigger::Call(last)
        }))
    }
}

/// Joins the findings that are one bug although their groups differ, and sorts them.
fn merged(mut findings: Vec<Finding>) -> Vec<Finding> {
    // An unreduced failure may duplicate any other finding, so keep one only if there is nothing else.
    findings.sort_by_key(|finding| !finding.cause.is_reduced);
    let reduced = findings.partition_point(|finding| finding.cause.is_reduced);
    findings.truncate(reduced.max(1));
    let includes = |one: &Finding, other: &Finding| {
        let effect = |finding: &Finding| (finding.violation.symptom, finding.violation.is_delayed);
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

fn digests(images: &[Image]) -> Vec<u64> {
    images.iter().map(Image::digest).collect()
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
