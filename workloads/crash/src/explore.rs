//! Checks the states of a recording on several threads, and reduces each failure to its cause.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Result;
use nemesis::disk::{Deviation, Trace};
use ordeal_judge::checklist::{Checklist, Topic};
use ordeal_judge::crash_state::{Symptom, Violation};
use ordeal_model::Doubt;
use parking_lot::{Mutex, RwLock};

use super::cause::{Cause, Group, Trigger};
use super::findings::{FailureGroup, RunFinding};
use super::names::pattern;
use super::points::{Points, kind};
use super::postponed::Postponed;
use super::rounds::{self, COUNTLESS, Round};
use super::scene::Coverage;
use super::sites::RECOVERY;
use super::subject::{Attempt, Profile, Tester};
use super::timeline::{Disks, Loss, Timeline};

/// A pass needs this many distinct states, unless every state was checked.
pub(super) const FEWEST_STATES: usize = 20;
/// A failure may be reduced for at least this long after the budget has ended.
pub(super) const LEAST_OVERTIME: Duration = Duration::from_secs(20);
/// The lines of each node's log that a finding keeps.
pub(super) const LOG_LINES: usize = 100;
/// How many groups of failures are printed when they are found. Many may turn out to be one bug.
const ANNOUNCED: usize = 3;

/// The inputs of an exploration.
#[derive(Clone, Copy)]
pub(super) struct Plan<'a> {
    pub(super) timeline: &'a Timeline<'a>,
    pub(super) points: &'a Points,
    pub(super) profile: &'a Profile,
    pub(super) seed: u64,
    pub(super) started: Instant,
    pub(super) deadline: Instant,
    /// Until when the states that a pass requires may go on, if that is after the deadline.
    pub(super) required_until: Instant,
    pub(super) interrupted: &'a AtomicBool,
    /// When a hunt's time for the search and the stacks ends. The diagnosis of a failure may outlast it.
    pub(super) limit: Option<Instant>,
    /// The number of states after which the optional ones are left out.
    pub(super) enough: Option<u64>,
    /// Whether the optional states are left out once there is a finding.
    pub(super) stops_at_finding: bool,
    pub(super) jobs: usize,
    /// Every test holds it, and a confirmation holds it alone.
    pub(super) turn: &'a RwLock<()>,
}

/// The results of an exploration.
#[derive(Default)]
pub(super) struct Explored {
    pub(super) findings: Vec<FailureGroup>,
    pub(super) checked: u64,
    /// How many of those lose something.
    pub(super) lossy: u64,
    /// The number of states that were not checked because a simpler one fails.
    pub(super) implied: u64,
    /// The points that fail without any loss.
    pub(super) masked: BTreeSet<usize>,
    /// Whether the time ended before some failure was reduced.
    pub(super) has_unreduced: bool,
    /// Whether it stopped because a check failed only while others ran.
    pub(super) is_disturbed: bool,
    /// The number of states, up to [`COUNTLESS`].
    pub(super) total: u64,
    /// The points at which at least the likeliest states were checked.
    pub(super) points: BTreeSet<usize>,
    /// Those at which some torn states were.
    pub(super) torn_points: BTreeSet<usize>,
    /// The number of recoveries that were recorded, and of the states that were checked during them.
    pub(super) recoveries: (usize, u64),
    /// The number of kinds of damage whose recovery was not explored, or only in part.
    pub(super) recoveries_left: usize,
    /// The failures that did not recur on the same state.
    pub(super) unconfirmed: Vec<Violation>,
    /// The number of kinds of point or error that a pass requires, and those that were not checked.
    pub(super) kinds: usize,
    pub(super) kinds_unchecked: Vec<String>,
    /// The items, as far as the states that were checked decide them.
    pub(super) checklist: Checklist,
    /// With `--errors`, how often each fault was injected.
    pub(super) injected: Option<BTreeMap<&'static str, usize>>,
    /// For a cluster: what was checked in each situation.
    pub(super) by_situation: Vec<Coverage>,
    /// For a cluster: what the budget was too short to record.
    pub(super) lacked_time: Option<String>,
    /// The judge's findings about the recording, and those about trials that the user accepts.
    pub(super) of_runs: Vec<RunFinding>,
    /// The doubts about the recording and the trials.
    pub(super) doubts: Vec<Doubt>,
    /// Why it could not continue.
    pub(super) doubt: Option<String>,
    /// Notes for the report about what was not tested.
    pub(super) notes: Vec<String>,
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
    postponed: Mutex<Postponed>,
    /// One state for each kind of damage, until it is taken.
    survived: Mutex<HashMap<Damage, Option<Survived>>>,
}

impl<'a> Explorer<'a> {
    pub(super) fn new(plan: Plan<'a>) -> Self {
        let tasks = rounds::schedule(plan.points, plan.timeline.first_failure.is_none());
        let budget = plan.deadline.saturating_duration_since(Instant::now());
        let overtime = plan.deadline + budget.max(LEAST_OVERTIME);
        Self {
            reduce_until: overtime,
            plan,
            tasks,
            next: AtomicUsize::new(0),
            findings: Mutex::default(),
            explored: Mutex::default(),
            postponed: Mutex::default(),
            survived: Mutex::default(),
        }
    }

    /// Checks some states of one point. Returns false if none is left or the time is up.
    pub(super) fn step(&self, tester: &mut dyn Tester) -> Result<bool> {
        let number = self.next.fetch_add(1, Relaxed);
        // The first tasks check the likeliest states at one point of each kind. A search that stops after `enough`
        // states may end with these tasks, so it postpones nothing.
        let is_first_pass = number < self.plan.points.representatives.len() && self.plan.enough.is_none();
        if let Some(&(point, round)) = self
            .tasks
            .get(number)
            .filter(|_| is_first_pass && !self.is_over())
        {
            self.check_round(tester, &self.plan.timeline.at(point), round, true)?;
            return Ok(true);
        }
        while let Some((point, state)) = self.take_postponed() {
            self.examine(tester, &self.plan.timeline.at(point), state)?;
        }
        let Some(&(point, round)) = self.tasks.get(number) else {
            return Ok(false);
        };
        // Once there is a finding, skip the states with several losses. They would mostly repeat it.
        if self.is_over() || round >= Round::SomeCombinations && self.has_new_finding() {
            return Ok(false);
        }
        self.check_round(tester, &self.plan.timeline.at(point), round, false)?;
        Ok(true)
    }

    /// Takes a postponed failure, and releases the lock before the caller reduces that failure.
    fn take_postponed(&self) -> Option<(usize, Vec<Loss>)> {
        self.postponed.lock().take()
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
            finding.signature.sites = [RECOVERY.to_owned()].into();
            self.findings.lock().entry(group).or_insert(finding);
        }
        let (mut explored, second) = (self.explored.lock(), second.explored.into_inner());
        explored.recoveries.0 += 1;
        explored.recoveries_left += usize::from(is_partial);
        explored.recoveries.1 += second.checked;
        explored.has_unreduced |= second.has_unreduced;
        explored.unconfirmed.extend(second.unconfirmed);
    }

    fn has_new_finding(&self) -> bool {
        let findings = self.findings.lock();
        let is_explained = |new| {
            findings
                .values()
                .any(|one| !one.known.is_empty() && one.explains(new))
        };
        findings
            .values()
            .any(|group| group.known.is_empty() && !is_explained(group))
    }

    pub(super) fn finish(self) -> Explored {
        let (mut disks, mut total) = (self.plan.timeline.at(0), 0);
        for point in BTreeSet::from_iter(&self.plan.points.order) {
            if total < COUNTLESS {
                self.plan.timeline.advance(&mut disks, *point);
                total = COUNTLESS.min(total + rounds::count(&self.choices(&disks)));
            }
        }
        let findings = self.findings.into_inner().into_values().collect();
        let explored = self.explored.into_inner();
        let Plan { timeline, points, .. } = self.plan;
        let unchecked = (points.representatives.iter()).filter(|point| !explored.points.contains(point));
        let untorn = (points.tears.iter()).filter(|point| !explored.torn_points.contains(point));
        let mut kinds_unchecked = Vec::from_iter(unchecked.map(|point| kind(timeline, *point)));
        kinds_unchecked.extend(untorn.map(|point| format!("a torn {}", kind(timeline, *point))));
        let mut checklist = Checklist::default();
        checklist.tick(Topic::CrashStates.item());
        if self.plan.profile.durability == ordeal_model::Durability::Acknowledged {
            for write in explored
                .points
                .iter()
                .flat_map(|it| timeline.acknowledged_writes(*it))
            {
                checklist.tick(self.plan.profile.kept().of(write));
            }
        }
        let mut doubts = explored.doubts.clone();
        for (write, doubt) in super::refusals::doubts(&timeline.recording.load) {
            checklist.reopen(self.plan.profile.kept().of(write), doubt.message.clone());
            doubts.push(doubt);
        }
        Explored {
            checklist,
            doubts,
            kinds: points.representatives.len() + points.tears.len(),
            kinds_unchecked,
            recoveries_left: explored.recoveries_left + self.survived.into_inner().values().flatten().count(),
            findings,
            total,
            ..explored
        }
    }

    fn is_over(&self) -> bool {
        let has_covered = |enough| {
            let explored = self.explored.lock();
            explored.checked >= enough
                && self
                    .plan
                    .points
                    .representatives
                    .iter()
                    .all(|point| explored.points.contains(point))
                && (self.plan.points.tears.iter()).all(|point| explored.torn_points.contains(point))
        };
        Instant::now() > self.plan.deadline && (!self.may_go_on() || has_covered(0))
            || self.is_stopped()
            || self.plan.enough.is_some_and(has_covered)
            || self.plan.stops_at_finding && has_covered(0) && self.has_new_finding()
    }

    /// Whether a pass is still possible, and has time beyond the deadline.
    fn may_go_on(&self) -> bool {
        Instant::now() < self.plan.required_until && !self.has_new_finding()
    }

    fn may_reduce(&self) -> bool {
        (Instant::now() < self.reduce_until || self.may_go_on()) && !self.is_stopped()
    }

    fn is_stopped(&self) -> bool {
        self.plan.interrupted.load(Relaxed) || self.explored.lock().is_disturbed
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

    fn check_round(
        &self,
        tester: &mut dyn Tester,
        disks: &Disks<'_>,
        round: Round,
        may_postpone: bool,
    ) -> Result<()> {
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
                self.explored.lock().implied += 1;
                continue;
            }
            let violation = self.check(tester, disks, &state, disks.point)?;
            self.explored.lock().checked += 1;
            self.explored.lock().lossy += u64::from(!state.is_empty());
            if violation.is_none() && !self.plan.timeline.is_early(disks.point) {
                self.note_survival(disks, &state);
            }
            if let Some(violation) = violation {
                self.explored
                    .lock()
                    .masked
                    .extend(state.is_empty().then_some(disks.point));
                if !(may_postpone && self.postponed.lock().offer(disks.point, &state, &violation)) {
                    self.examine(tester, disks, state)?;
                }
            }
        }
        match round {
            Round::Likeliest => _ = self.explored.lock().points.insert(disks.point),
            Round::SomeTears => _ = self.explored.lock().torn_points.insert(disks.point),
            _ => {}
        }
        Ok(())
    }

    /// Diagnoses a failing state. If the cause is a known bug, checks the state again with that bug's files spared.
    fn examine(&self, tester: &mut dyn Tester, disks: &Disks<'_>, mut state: Vec<Loss>) -> Result<()> {
        let timeline = self.plan.timeline;
        let file = |loss: &Loss| {
            loss.deviation
                .inode()
                .map(|_| pattern(&timeline.call(timeline.first_lost_call(disks, *loss)).path))
        };
        // A diagnosis needs further starts of the store. So after the budget has ended, a failure is diagnosed only
        // if there is no new finding yet.
        while !(self.is_over() && self.has_new_finding()) {
            let minimal = self.minimise(tester, disks, &state)?;
            let (spared, before) = (BTreeSet::from_iter(minimal.iter().filter_map(file)), state.len());
            if !self.diagnose(tester, disks, minimal)? {
                break;
            }
            state.retain(|loss| file(loss).is_some_and(|file| !spared.contains(&file)));
            if state.len() == before || !self.fails(tester, disks, &state)? {
                break;
            }
        }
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
        let _shared = self.plan.turn.read();
        let violation = tester.test(&self.plan.timeline.state(disks, state, point), Attempt::Cached)?;
        Ok(violation.filter(|violation| !self.is_excused(violation, state)))
    }

    /// Whether `no_recovery` of `[scope]` allows this.
    fn is_excused(&self, violation: &Violation, state: &[Loss]) -> bool {
        let faults = &self.plan.profile.no_recovery;
        violation.symptom == Symptom::DoesNotOpen && state.iter().any(|loss| covers(faults, *loss))
    }

    /// Adds a minimal failing state to the group of its cause, and returns whether that is a known bug. The first state
    /// of a group is confirmed by another recovery, while no other test runs.
    fn diagnose(&self, tester: &mut dyn Tester, disks: &Disks<'_>, state: Vec<Loss>) -> Result<bool> {
        let timeline = self.plan.timeline;
        // Another thread may have failed to confirm it meanwhile.
        let Some(violation) = self.check(tester, disks, &state, disks.point)? else {
            return Ok(false);
        };
        let earliest = self.trigger(tester, disks, &state, &violation)?;
        let trigger = match earliest {
            Some(Trigger::Acknowledgement(call) | Trigger::Call(call)) if state.is_empty() => {
                self.trigger_after_request(tester, call)?.or(earliest)
            }
            _ => earliest,
        };
        // If losing a call is harmful as soon as it is made, the store was already broken just before it.
        if let Some(Trigger::Call(call)) = trigger
            && timeline.is_early(call - 1) == timeline.is_early(disks.point)
        {
            let is_older = |loss: &Loss| timeline.first_lost_call(disks, *loss) < call;
            let older: Vec<Loss> = state.iter().copied().filter(is_older).collect();
            if older.len() < state.len() && self.reduces_to(tester, &timeline.at(call - 1), &older)? {
                let disks = timeline.at(call - 1);
                let older = self.minimise(tester, &disks, &older)?;
                return self.diagnose(tester, &disks, older);
            }
        }
        let cause = if self.may_reduce() {
            Cause::new(timeline, disks, state, trigger)
        } else {
            self.explored.lock().has_unreduced = true;
            if !self.findings.lock().is_empty() {
                return Ok(false);
            }
            Cause::unreduced(timeline, disks, state)
        };
        // The check's message counts where the loss first does harm. Later ones are its consequences.
        let example = timeline.at(cause.point);
        let first = match violation.check {
            Some(_) => self.check(tester, &example, &cause.state, cause.point)?,
            None => None,
        };
        let violation = first.unwrap_or(violation);
        let group = cause.group(&violation);
        let is_new = || !self.findings.lock().contains_key(&group);
        if let Some(_alone) = is_new().then(|| self.plan.turn.write()).filter(|_| is_new()) {
            let example = timeline.state(&example, &cause.state, cause.point);
            let again = tester.test(&example, Attempt::Fresh)?;
            let Some(again) = again.filter(|violation| !self.is_excused(violation, &cause.state)) else {
                let mut explored = self.explored.lock();
                explored.is_disturbed |= self.plan.jobs > 1 && violation.check.is_some();
                explored.unconfirmed.push(violation);
                return Ok(false);
            };
            let (mut findings, after) = (self.findings.lock(), self.plan.started.elapsed());
            if findings.len() < ANNOUNCED {
                nemesis::say!("{:>6.1} s  {}", after.as_secs_f64(), cause.sentence);
            }
            let mut confirmed = FailureGroup::new(
                cause.clone(),
                again.clone(),
                example.data,
                tester.log(LOG_LINES),
                after,
            );
            confirmed.note(&again, &self.plan.profile.known_bugs);
            findings.insert(group.clone(), confirmed);
        }
        let mut findings = self.findings.lock();
        let finding = findings.get_mut(&group).expect("confirmed");
        if let Some(Trigger::Call(call)) = earliest.filter(|_| earliest != trigger) {
            finding.interrupted_files.insert(timeline.call(call).path.clone());
        }
        finding.note(&violation, &self.plan.profile.known_bugs);
        finding.add(cause, violation, self.plan.started.elapsed());
        Ok(!finding.known.is_empty())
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
        while size > 1 && self.may_reduce() {
            for start in (0..state.len()).step_by(size).rev() {
                let candidate = [&state[..start], &state[state.len().min(start + size)..]].concat();
                if self.reduces_to(tester, disks, &candidate)? {
                    state = candidate;
                }
            }
            size /= 2;
        }
        'smaller: while self.may_reduce() {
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
            break;
        }
        Ok(state)
    }

    /// The event after which `state` begins to fail. `None` if a file is torn, because such a state fails at every
    /// point at which that tear is possible.
    fn trigger(
        &self,
        tester: &mut dyn Tester,
        disks: &Disks<'_>,
        state: &[Loss],
        violation: &Violation,
    ) -> Result<Option<Trigger>> {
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
            let earlier = timeline.at(middle);
            // A store that does not open may hide wrong data, but wrong data does not explain why it cannot open.
            let opens = |it: &Violation| it.symptom != Symptom::DoesNotOpen;
            let is_same = |other: Violation| {
                other.check_key() == violation.check_key() && (opens(violation) || !opens(&other))
            };
            // If the check fails there in another way, and even without the losses, that is another bug.
            if self.reduces_to(tester, &earlier, state)?
                && (self.check(tester, &earlier, state, middle)?.is_some_and(is_same)
                    || !self.fails(tester, &earlier, &[])?)
            {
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

    /// For a kill that is harmful from `call` on: the end of that request, if a kill there is harmful too. The
    /// interruption of the request is then not the cause.
    fn trigger_after_request(&self, tester: &mut dyn Tester, call: usize) -> Result<Option<Trigger>> {
        let timeline = self.plan.timeline;
        let Some(idle) = timeline.completion_of(call) else {
            return Ok(None);
        };
        let mut kill_at = |point| self.check(tester, &timeline.at(point), &[], point);
        if !kill_at(call)?.is_some_and(|it| it.is_delayed) {
            return Ok(None);
        }
        Ok(kill_at(idle)?.map(|then| match then.symptom {
            Symptom::LostWrite if !then.is_delayed => Trigger::Acknowledgement(idle),
            _ => Trigger::Idle(idle),
        }))
    }
}

/// Whether one of these `faults` is needed to cause `loss`: a power failure for any loss, a torn write for a tear.
pub(super) fn covers(faults: &[String], loss: Loss) -> bool {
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
