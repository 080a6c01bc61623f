//! What the stored controls of a run mean for its verdict, and which control it still lacks.

use std::path::PathBuf;

use checker::{Analysis, Anomaly, Verdict};
use ordeal_model::{Blamed, Contrast, Contrasts, DoubtKind, Grade, Situations, WRITE_ONCE};
use serde::{Deserialize, Serialize};

use super::findings::OVERWRITTEN;
use super::{Baseline, Checked, Judgement};
use crate::analysis::rule::unfinished_work;
use crate::{Assessment, Control, Finding, Trigger};

/// The field of a history's header that is set if the nodes knew the same member by different addresses, because each
/// sender had its own proxy for that member.
pub const DIFFERENT_ADDRESSES: &str = "different-addresses";

/// A control that would decide a run.
#[derive(PartialEq, Serialize, Deserialize)]
pub enum Request {
    Contrast { folder: PathBuf, blamed: Blamed },
    KnownBug(KnownBugRequest),
}

#[derive(PartialEq, Serialize, Deserialize)]
pub struct KnownBugRequest {
    pub folder: PathBuf,
    pub trigger: Option<Trigger>,
    /// Whether an accepted stale read may be a lost write, which only a run without overwrites can tell.
    pub may_hide_loss: bool,
    /// Whether the run was conclusive, so that its `plan.json` has all the faults.
    pub is_complete: bool,
    pub reached: Situations,
}

impl Checked<'_> {
    /// The outcome of the control that leaves out what is `blamed`. Asks for that control if the run has none.
    pub(super) fn contrast(&self, blamed: Blamed, judgement: &mut Judgement<'_>) -> Option<Contrast> {
        let contrast = Contrasts::read(self.run.dir).of(blamed).take();
        let folder = self.run.dir.to_owned();
        judgement
            .lacks
            .extend(contrast.is_none().then_some(Request::Contrast { folder, blamed }));
        contrast
    }

    /// If Ordeal gave each node other addresses for its peers, a new finding needs a control that also fails without
    /// that change.
    pub(super) fn control_addresses(&self, judgement: &mut Judgement<'_>) {
        let has = |field| self.run.history.header().other.contains_key(field);
        if has(DIFFERENT_ADDRESSES) && has(super::HAS_CONTROLS) && judgement.assessment.grade() == Grade::Fail
        {
            let contrast = self.contrast(Blamed::Addresses, judgement);
            apply_address_control(&mut judgement.assessment, contrast.as_ref());
        }
    }

    /// Without `settle`, Ordeal cannot tell lost work from work that is due later, as under a rate limit. Invariants that
    /// still fail after the wait are then a finding only if they hold in a control without faults.
    pub(super) fn control_background_work(&self, judgement: &mut Judgement<'_>) {
        let history = &**self.run.history;
        let is_invariant = |it: &Analysis| matches!(&it.verdict, Verdict::Illegal(found) if found.anomaly == Anomaly::Invariant);
        let is_open = self.analysis().is_some_and(is_invariant)
            && self.run.program.is_some_and(|it| it.settle.is_none())
            && history.header().other.get(super::HAS_CONTROLS) == Some(&true.into())
            && judgement.incidents.is_empty()
            && judgement.assessment.grade() == Grade::Fail;
        let Some(stall) = unfinished_work(history).filter(|_| is_open) else {
            return;
        };
        let why = if self.conduct.faults.iter().any(|it| it.applied) {
            let control = self.contrast(Blamed::Faults, judgement);
            if Baseline::Control(control.as_ref())
                .why_not_a_bug(&stall)
                .is_none()
            {
                return;
            }
            "no control run without faults has shown that it can hold"
        } else {
            "the run had no fault"
        };
        judgement.assessment.findings.retain(|it| it.known.is_some());
        judgement.assessment.add_doubts([DoubtKind::Unconfirmed.because(format!(
            "the workload's rule did not hold after the wait for background work, and {why}. The work may be lost, or \
             only due later. Set `settle` in its [workload] table to the longest delay, or to \"0s\" if there is none"
        ))]);
    }

    /// Whether `finding` is a stale read of a key that was then overwritten, in a run that can be repeated with
    /// `write-once`.
    fn may_hide_loss(&self, finding: &Finding) -> bool {
        let header = self.run.history.header();
        let settings = header.other.get("settings").and_then(|it| it.as_array());
        let write_once = serde_json::json!(["workload", WRITE_ONCE.name]);
        finding.signature.what == "stale-read"
            && finding.not_checked.iter().any(|it| it == OVERWRITTEN)
            && header.other.get(super::HAS_CONTROLS) == Some(&true.into())
            && header.model.as_deref() == Some(WRITE_ONCE.model)
            && settings.is_some_and(|it| !it.contains(&write_once))
    }

    /// If all findings are known, controls decide whether the run passes: one without the trigger of a known bug, and one
    /// without overwrites.
    pub(super) fn control_known_bug(&self, judgement: &mut Judgement<'_>) {
        let (assessment, known) = (&mut judgement.assessment, &self.metadata.known_bugs);
        let findings = &assessment.findings;
        let triggered =
            (findings.iter().enumerate()).find_map(|(place, it)| Some((place, Trigger::of(it, known)?)));
        let stale = findings.iter().position(|it| self.may_hide_loss(it));
        let (place, trigger) = triggered.unzip();
        let Some(place) = place
            .or(stale)
            .filter(|_| findings.iter().all(|it| it.known.is_some()))
        else {
            return;
        };
        match Control::read(self.run.dir) {
            Some(Control::Passed {
                evidence,
                not_checked,
            }) => {
                assessment.resolve_by_control();
                let finding = &mut assessment.findings[place];
                finding.evidence.extend(evidence);
                finding.not_checked = not_checked;
            }
            Some(Control::Failed { finding, .. }) => assessment.findings.push(*finding),
            Some(Control::Inconclusive { reason }) => {
                assessment.add_doubts([DoubtKind::ControlMissing.because(reason)]);
            }
            Some(Control::Skipped) => {}
            None => {
                judgement.lacks.push(Request::KnownBug(KnownBugRequest {
                    folder: self.run.dir.to_owned(),
                    trigger,
                    may_hide_loss: stale.is_some(),
                    is_complete: assessment.doubts().is_empty(),
                    reached: self.coverage.situations.clone(),
                }));
                assessment.add_doubts([DoubtKind::ControlMissing.because(
                    "the known bug may hide another, and no control run has finished. Repeat the run with \
                     `workloads run`",
                )]);
            }
        }
    }
}

/// Keeps the new findings of a run whose nodes had different addresses for each other only if its `control`, which
/// had the same addresses everywhere, has found a bug too.
fn apply_address_control(assessment: &mut Assessment, control: Option<&Contrast>) {
    let why = match control {
        Some(Contrast::Skipped) => return,
        Some(Contrast::Finished { failures, .. }) if !failures.is_empty() => return,
        Some(Contrast::Finished { folder, .. }) => {
            format!(
                "a control run without that change, and so without link faults, found nothing ({})",
                folder.display()
            )
        }
        Some(Contrast::Inconclusive { reason }) => {
            format!("the control run without that change could not tell: {reason}")
        }
        None => "no control run without that change has finished".to_owned(),
    };
    assessment.findings.retain(|it| it.known.is_some());
    assessment.add_doubts([DoubtKind::AddressesChanged.because(format!(
            "to inject link faults, Ordeal gave each node other addresses for its peers, which breaks a correct store \
             that hashes them; {why}. Write {{advertise}} in `member` and wherever a node names itself, or use the \
             full lab"
        ))]);
}
