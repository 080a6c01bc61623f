//! Confirms a failure on the whole cluster, and finds the calls between which a crash causes it.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use anyhow::Result;
use ordeal_judge::crash_state::{Symptom, Violation};
use ordeal_model::{Doubt, DoubtKind};

use super::explore::{BugKey, ClusterExplorer};
use super::name;
use super::restart::Restarter;
use super::state::Patience;
use super::trial::Tried;
use crate::cause::{Cause, Trigger, describe};
use crate::explore::LEAST_OVERTIME;
use crate::findings::FailureGroup;
use crate::timeline::Loss;

/// Once the whole cluster has recovered this often where one node alone failed, that failure is not tried again.
const REFUTATIONS: usize = 3;
/// The ends of a harmful window are sought among this many of the node's calls on each side.
const REACH: usize = 64;

fn failure(violation: &Violation) -> BugKey {
    (violation.symptom, violation.check_key())
}

impl ClusterExplorer<'_> {
    /// Follows up the brief test of a state. A failure or a doubt gets a full trial, while no other test runs.
    pub(super) fn examine(
        &self,
        restarter: &mut Restarter<'_>,
        (point, losses): (usize, Vec<Loss>),
        brief: Tried,
        screens: bool,
    ) -> Result<()> {
        let (suspicions, gaps) = self
            .own_doubts(&brief)
            .into_iter()
            // A brief trial does not wait for the recovery limit.
            .partition(|it| it.kind.is_suspicion() && it.kind != DoubtKind::Unrecovered);
        let gaps: Vec<Doubt> = gaps;
        let suspicion = brief.violation.clone();
        if suspicion.is_none() {
            self.keep(&brief, point, suspicions);
        }
        let is_settled = || match &suspicion {
            Some(suspicion) => self.is_settled(suspicion),
            None => gaps.iter().all(|gap| self.has_doubt(gap.kind)),
        };
        if is_settled() {
            return Ok(());
        }
        let _alone = self.plan.turn.write();
        // The other threads' suspicions have waited for this turn. After a finding, they cannot change the verdict.
        if is_settled() || self.is_over() && self.has_new_finding() {
            return Ok(());
        }
        let began = Instant::now();
        // The judge's finding stands without a second trial, unless it is a stall.
        let proof = (brief.folder.is_some() && suspicion.as_ref().is_some_and(|it| !it.is_timeout()))
            .then(|| self.group(point, &losses, brief))
            .flatten();
        let confirmed = match (self.has_time(), &suspicion, &proof) {
            (true, ..) => self.confirm(restarter, point, &losses)?,
            (false, _, Some(_)) => None,
            (false, Some(suspicion), None) => {
                return self.leave_unconfirmed(restarter, (point, &losses), suspicion);
            }
            (false, None, None) => {
                self.keep(&Tried::default(), point, gaps);
                None
            }
        };
        match (confirmed, proof, suspicion) {
            (Some((group, exited)), _, suspicion) => {
                let suspicion = suspicion.unwrap_or_else(|| group.violation.clone());
                return self.diagnose(restarter, group, exited, (&suspicion, screens), began);
            }
            (None, Some(proof), Some(suspicion)) => {
                let cause = proof.cause.clone();
                self.add(proof, cause, &suspicion, began);
            }
            (None, _, Some(suspicion)) if screens => {
                *self
                    .progress
                    .lock()
                    .refuted
                    .entry(failure(&suspicion))
                    .or_default() += 1;
            }
            (None, _, suspicion) => self.progress.lock().explored.unconfirmed.extend(suspicion),
        }
        Ok(())
    }

    fn has_doubt(&self, kind: DoubtKind) -> bool {
        self.progress
            .lock()
            .explored
            .doubts
            .iter()
            .any(|it| it.kind == kind)
    }

    /// Finds the cause of a confirmed failure, in which this node has `exited`, and adds the finding.
    fn diagnose(
        &self,
        restarter: &mut Restarter<'_>,
        mut group: FailureGroup,
        exited: Option<usize>,
        (suspicion, screens): (&Violation, bool),
        mut began: Instant,
    ) -> Result<()> {
        let symptom = group.violation.symptom;
        let point = group.cause.point;
        let losses = group.cause.state.clone();
        let found_after = group.after;
        nemesis::say!(
            "{:>6.1} s  looking for the cause of a failure: after a crash at call {point}, {}",
            found_after.as_secs_f64(),
            group.violation.text
        );
        // Waiting for a failure to go away can take a minute, and must leave time to find its cause.
        self.progress.lock().overtime += std::mem::replace(&mut began, Instant::now()).elapsed();
        // The cause is likely among the calls of a node that exits. Starting it alone is quicker, if that shows it too.
        let (mut point, mut losses, mut screens) = (point, losses, screens && symptom == suspicion.symptom);
        if let Some(node) = exited.filter(|_| !screens)
            && let Some(own) = self.last_point_of(node, point)
        {
            let own_losses = Vec::from_iter(losses.iter().copied().filter(|it| it.node == node));
            screens = self.can_screen
                && self
                    .test(restarter, (own, &own_losses), true)?
                    .violation
                    .is_some();
            if screens
                || self
                    .test(restarter, (own, &own_losses), false)?
                    .violation
                    .is_some()
            {
                (point, losses) = (own, own_losses);
            }
        }
        // Nodes do the same things at nearly the same time, so the exit of another node says nothing about these calls.
        let culprit = exited.filter(|_| !screens);
        let fails = |restarter: &mut Restarter<'_>, point, losses: &[Loss]| {
            if !self.has_time() {
                return anyhow::Ok(false);
            }
            let tried = self.test(restarter, (point, losses), screens)?;
            let is_same = tried.violation.is_some_and(|it| it.symptom == symptom);
            Ok(is_same && culprit.is_none_or(|node| tried.exited == Some(node)))
        };
        let smaller = minimised(&losses, |losses| fails(restarter, point, losses))?;
        if (point, &smaller) != (group.cause.point, &group.cause.state)
            && self.has_time()
            && let Some((smaller, _)) = self.confirm(restarter, point, &smaller)?
        {
            group = smaller;
        }
        // Losing a call may leave the same files as a kill just before it, which is the milder fault.
        if let Some(earlier) = self.before_losses(&group.cause)
            && fails(restarter, earlier, &[])?
            && let Some((killed, _)) = self.confirm(restarter, earlier, &[])?
        {
            group = killed;
        }
        let mut cause = self.cause(&group, |point, losses| fails(restarter, point, losses))?;
        // So may a kill where the loss begins to do harm, if the lost calls only follow that one.
        if !cause.state.is_empty()
            && cause.harmful_from < cause.point
            && fails(restarter, cause.harmful_from, &[])?
            && let Some((killed, _)) = self.confirm(restarter, cause.harmful_from, &[])?
        {
            group = killed;
            cause = self.cause(&group, |point, losses| fails(restarter, point, losses))?;
        }
        group.after = found_after;
        self.add(group, cause, suspicion, began);
        Ok(())
    }

    /// Makes the result unknown because of a suspicion that there is no time to confirm.
    fn leave_unconfirmed(
        &self,
        restarter: &mut Restarter<'_>,
        (point, losses): (usize, &[Loss]),
        suspicion: &Violation,
    ) -> Result<()> {
        if self.progress.lock().explored.has_unreduced {
            return Ok(());
        }
        // A timeout among many clusters is more often a busy machine than a bug.
        if suspicion.is_timeout() && self.test(restarter, (point, losses), false)?.violation.is_none() {
            return Ok(());
        }
        let explored = &mut self.progress.lock().explored;
        explored.has_unreduced = true;
        explored.notes.push(format!(
            "not confirmed: after a crash at call {point}, {}",
            suspicion.text
        ));
        Ok(())
    }

    /// The last point of the crashed node before the first call that `cause` loses.
    fn before_losses(&self, cause: &Cause) -> Option<usize> {
        let (timeline, disks) = (self.plan.timeline, self.plan.timeline.at(cause.point));
        let lost = cause
            .state
            .iter()
            .map(|it| (timeline.first_lost_call(&disks, *it), it.node));
        let (call, node) = lost.min()?;
        self.last_point_of(node, call - 1)
    }

    /// The point after the last call that `node` has made up to `point`.
    fn last_point_of(&self, node: usize, point: usize) -> Option<usize> {
        let timeline = self.plan.timeline;
        let start = timeline.point_of(self.record.episodes[0].began);
        (start + 1..=point).rfind(|it| timeline.calls[it - 1].0 == node)
    }

    /// Whether this failure needs no further tests. One that belongs to a finding is counted there.
    fn is_settled(&self, violation: &Violation) -> bool {
        let (progress, failure) = (&mut *self.progress.lock(), failure(violation));
        if let Some(place) = progress.confirmed.get(&failure) {
            progress.explored.findings[*place].states += 1;
            return true;
        }
        progress
            .refuted
            .get(&failure)
            .is_some_and(|count| *count >= REFUTATIONS)
    }

    /// Whether a diagnosis may continue. It may outlast a hunt's budget, because the verdict depends on it.
    fn has_time(&self) -> bool {
        let overtime = self.deadline(&self.progress.lock())
            + (self.plan.deadline - self.plan.started).max(LEAST_OVERTIME);
        Instant::now() < overtime && !self.plan.interrupted.load(Relaxed)
    }

    /// Gives a state a full trial. Returns its failure, and the node that has exited.
    fn confirm(
        &self,
        restarter: &mut Restarter<'_>,
        point: usize,
        losses: &[Loss],
    ) -> Result<Option<(FailureGroup, Option<usize>)>> {
        let mut tried = restarter.check(&self.trial_state(point, losses), Patience::Full)?;
        self.excuse(&mut tried, losses);
        if tried.violation.is_none() {
            self.keep(&tried, point, self.own_doubts(&tried));
        }
        let exited = tried.exited;
        Ok(self.group(point, losses, tried).map(|group| (group, exited)))
    }

    /// The failure of a trial, whose cause is not reduced yet.
    fn group(&self, point: usize, losses: &[Loss], tried: Tried) -> Option<FailureGroup> {
        let violation = tried.violation?;
        let timeline = self.plan.timeline;
        let state = self.trial_state(point, losses);
        let cause = Cause::unreduced(timeline, &timeline.at(point), losses.to_vec());
        Some(FailureGroup {
            scene: Some(state.scene),
            trial: tried.folder,
            ..FailureGroup::new(
                cause,
                violation,
                state.data,
                tried.log,
                self.plan.started.elapsed(),
            )
        })
    }

    /// Finds the window of the node's calls in which the losses of `group` do harm.
    fn cause(
        &self,
        group: &FailureGroup,
        mut fails: impl FnMut(usize, &[Loss]) -> Result<bool>,
    ) -> Result<Cause> {
        let (timeline, point, losses) = (self.plan.timeline, group.cause.point, &group.cause.state);
        let (node, disks) = (timeline.calls[point - 1].0, timeline.at(point));
        let lost = losses
            .iter()
            .map(|it| timeline.first_lost_call(&disks, *it))
            .max();
        let first = lost
            .unwrap_or(0)
            .max(timeline.point_of(self.record.episodes[0].began) + 1);
        let is_own = |number: &usize| {
            let (other, call) = &timeline.calls[number - 1];
            *other == node && self.record.episode_at(call.at).absent != Some(node)
        };
        let before = Vec::from_iter((first..point).rev().filter(is_own).take(REACH));
        let after = Vec::from_iter(
            (point + 1..timeline.point_of(self.record.end))
                .filter(is_own)
                .take(REACH),
        );
        let mut has_start = true;
        let trigger = if losses.iter().any(|it| it.is_torn()) {
            None
        } else if lost.is_some()
            && group.violation.symptom == Symptom::LostWrite
            && timeline.is_acknowledged(point)
        {
            Some(Trigger::Acknowledgement(point))
        } else {
            let failing = failing_prefix(&before, |point| fails(point, losses))?;
            has_start = failing < before.len();
            Some(Trigger::Call(before[..failing].last().copied().unwrap_or(point)))
        };
        let mut cause = Cause::new(timeline, &disks, losses.clone(), trigger);
        cause.point = point;
        if losses.is_empty() {
            cause.durable_at = after
                .get(failing_prefix(&after, |point| fails(point, losses))?)
                .copied();
            let call = |number: usize| format!("call {number} ({})", describe(timeline.call(number)));
            let window = match cause.durable_at {
                Some(end) => format!("between {} and {}", call(cause.harmful_from), call(end)),
                None => format!("after {}", call(cause.harmful_from)),
            };
            cause.sentence = match has_start || cause.durable_at.is_some() {
                true => format!("recovery must cope with a crash of {} {window}", name(node)),
                false => format!(
                    "a kill at any call near call {point} fails, so the store may have failed earlier, even without a crash"
                ),
            };
        }
        Ok(if self.has_time() {
            cause
        } else {
            group.cause.clone()
        })
    }

    /// Makes the result unknown, and stops further tests of this failure.
    fn dismiss(&self, group: &FailureGroup, why: &Doubt, suspicion: &Violation) {
        let progress = &mut self.progress.lock();
        progress.explored.doubts.push(why.kind.because(format!(
            "after a crash at call {}, {}. This is no finding, because {}",
            group.cause.point, group.violation.text, why.message
        )));
        progress.refuted.insert(failure(suspicion), REFUTATIONS);
    }

    /// Why a confirmed failure may not be one that the store has promised to survive.
    fn doubt(&self, group: &FailureGroup) -> Option<Doubt> {
        let (cause, profile) = (&group.cause, self.plan.profile);
        let has_maps = self.plan.timeline.calls.iter().any(|(_, call)| call.is_mapped);
        let mut unpromised = profile.except.iter().chain(&profile.no_recovery);
        if has_maps && cause.state.is_empty() && unpromised.any(|it| it == "power-failure") {
            Some(
                DoubtKind::Unconfirmed
                    .because("the state may lack changes to a memory map, which a kill does not lose"),
            )
        } else if self.record.has_other_files && cause.state.is_empty() && cause.durable_at.is_none() {
            Some(
                DoubtKind::Unconfirmed
                    .because("the state lacks the changes to files outside {data}; keep them there"),
            )
        } else if group.violation.is_timeout() && group.scene.as_ref()?.absent.is_some() {
            Some(DoubtKind::SituationMissed.because("the node whose membership changes was left down"))
        } else {
            None
        }
    }

    fn add(&self, confirmed: FailureGroup, mut cause: Cause, suspicion: &Violation, began: Instant) {
        let situation = confirmed.scene.as_ref().map_or("", |it| &it.situation);
        cause.sentence = format!("in the situation `{situation}`, {}", cause.sentence);
        let (violation, after) = (confirmed.violation, confirmed.after);
        let mut group = FailureGroup::new(cause, violation.clone(), confirmed.images, confirmed.log, after);
        group.scene = confirmed.scene;
        group.trial = confirmed.trial;
        group.states = 1;
        group.note(&violation, &self.plan.profile.known_bugs);
        if let Some(why) = self.doubt(&group) {
            return self.dismiss(&group, &why, suspicion);
        }
        let progress = &mut *self.progress.lock();
        let explored = &mut progress.explored;
        explored.has_unreduced |= !group.cause.is_reduced;
        if let Some(same) = explored
            .findings
            .iter_mut()
            .find(|it| it.signature == group.signature)
        {
            same.states += 1;
        } else {
            let now = self.plan.started.elapsed();
            nemesis::say!("{:>6.1} s  {}", now.as_secs_f64(), group.cause.sentence);
            // Unless a node's last words identify a known bug, each of its states is diagnosed, since another bug may
            // fail in the same way.
            let failures = [&violation, suspicion].map(|it| (failure(it), explored.findings.len()));
            progress.confirmed.extend(
                failures
                    .into_iter()
                    .filter(|it| group.known.is_empty() || it.0.1.is_some()),
            );
            progress.overtime += began.elapsed() * u32::from(group.known.is_empty());
            explored.findings.push(group);
        }
    }
}

/// Removes the losses that the failure does not need.
fn minimised(losses: &[Loss], mut fails: impl FnMut(&[Loss]) -> Result<bool>) -> Result<Vec<Loss>> {
    if losses.is_empty() || fails(&[])? {
        return Ok(Vec::new());
    }
    let mut kept = losses.to_vec();
    for loss in losses {
        let others = Vec::from_iter(kept.iter().copied().filter(|it| it != loss));
        if !others.is_empty() && fails(&others)? {
            kept = others;
        }
    }
    Ok(kept)
}

/// How many of `points`, from the first, fail. The steps start small, so that they do not jump into another window.
fn failing_prefix(points: &[usize], mut fails: impl FnMut(usize) -> Result<bool>) -> Result<usize> {
    let (mut failing, mut passing, mut step) = (0, points.len(), 1);
    while failing < passing {
        let next = (failing + step - 1).min(failing.midpoint(passing));
        if fails(points[next])? {
            (failing, step) = (next + 1, (step * 2).min(failing + 1));
        } else {
            passing = next;
        }
    }
    Ok(failing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_ends_at_its_first_passing_point_although_another_follows() {
        let points = Vec::from_iter(0..REACH);
        for length in 0..=REACH {
            let fails = |point: usize| Ok(point < length || point > 2 * length + 1);
            assert_eq!(failing_prefix(&points, fails).expect("no error"), length);
        }
    }
}
