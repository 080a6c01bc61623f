//! The verdict of an exploration: `crash.json`, and the text for the terminal.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;

use nemesis::disk::{Rules, Trace};
use serde::Serialize;

use super::cause::{LostFile, pattern};
use super::explore::{Explored, FailureGroup, Plan};
use super::points::kind;
use super::rounds::COUNTLESS;
use super::subject::Subject;
use super::workload::Symptom;
use crate::finding::{Signature, unseen};
use crate::report::count;
use crate::system::{Durability, quoted};

/// A pass needs this many distinct states, unless every state was checked.
const FEWEST_STATES: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Verdict {
    Valid = 0,
    Invalid = 1,
    Unknown = 2,
}

/// The contents of `crash.json`, which docs/crash.md describes.
#[derive(Debug, Serialize)]
pub(super) struct Results {
    ordeal: u32,
    verdict: Verdict,
    /// That of the verdict, unless all findings are known.
    #[serde(skip)]
    pub(super) exit_code: u8,
    arguments: Vec<String>,
    pub(super) headline: String,
    pub(super) system: String,
    versions: BTreeMap<&'static str, String>,
    nodes: usize,
    seed: u64,
    durability: Durability,
    disk: Rules,
    calls: usize,
    writes: usize,
    points: usize,
    points_checked: usize,
    points_skipped: usize,
    kinds: usize,
    kinds_unchecked: Vec<String>,
    recoveries: usize,
    recovery_states_checked: u64,
    states_checked: u64,
    states_left: u64,
    images_opened: usize,
    seconds: f64,
    pub(super) findings: Vec<FindingResult>,
    pub(super) notes: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct FindingResult {
    pub(super) cause: String,
    pub(super) effect: String,
    symptoms: BTreeSet<Symptom>,
    signature: Signature,
    known: Option<String>,
    /// The call of an earlier power failure. If there is one, the other numbers count the calls of the recovery from it.
    first_failure: Option<usize>,
    pub(super) files: Vec<LostFile>,
    /// The power fails after this call.
    pub(super) call: usize,
    pub(super) durable_at: Option<usize>,
    before_first_acknowledgement: bool,
    kill_is_enough: bool,
    states: u64,
    seconds: f64,
    folder: PathBuf,
}

/// The circumstances of an exploration, which its results report along with the findings.
pub(super) struct Context<'a> {
    pub(super) plan: Plan<'a>,
    pub(super) dir: &'a Path,
    pub(super) arguments: Vec<String>,
    pub(super) calls: usize,
    pub(super) subject: &'a dyn Subject,
}

/// The folder of the finding at `place`.
pub(super) fn folder_of(dir: &Path, place: usize) -> PathBuf {
    dir.join(format!("findings/{}", place + 1))
}

impl Results {
    pub(super) fn new(context: &Context<'_>, explored: &Explored) -> Self {
        let Plan {
            profile,
            timeline,
            points,
            ..
        } = context.plan;
        let (promise, known) = (&profile.promise, &profile.known_bugs);
        let unchecked = points
            .representatives
            .iter()
            .filter(|point| !explored.points.contains(point));
        let kinds_unchecked = Vec::from_iter(unchecked.map(|point| kind(timeline, *point)));
        let (rest, reason) = match doubt(context, explored, &kinds_unchecked) {
            None => (
                Verdict::Valid,
                format!("valid: in every state that was checked, {promise}"),
            ),
            Some(doubt) => (Verdict::Unknown, format!("unknown: {doubt}")),
        };
        let (verdict, headline) = match explored.findings.len() {
            0 => (rest, reason.clone()),
            1 => (
                Verdict::Invalid,
                format!("invalid: 1 finding against the promise that {promise}"),
            ),
            count => (
                Verdict::Invalid,
                format!("invalid: {count} findings against the promise that {promise}"),
            ),
        };
        let identities = Vec::from_iter(explored.findings.iter().map(|group| group.finding(known)));
        let has_new = identities.iter().any(|finding| finding.known.is_none());
        let mut notes = [notes(context.plan, explored, verdict), unseen(known, &identities)].concat();
        if !has_new && (verdict, rest) == (Verdict::Invalid, Verdict::Unknown) {
            notes.push(format!("apart from the known bugs, the result is {reason}"));
        }
        let finding = |(place, finding): (usize, &FailureGroup)| FindingResult {
            signature: identities[place].signature.clone(),
            known: identities[place].known.clone(),
            first_failure: finding.recovery.as_ref().map(|(point, _)| *point),
            cause: finding.cause.sentence.clone(),
            effect: finding.violation.text.clone(),
            symptoms: finding.symptoms.clone(),
            files: finding.cause.files.clone(),
            call: finding.cause.point,
            durable_at: finding.cause.durable_at,
            before_first_acknowledgement: finding.cause.is_early,
            kill_is_enough: finding.cause.kill_is_enough,
            states: finding.states,
            seconds: finding.after.as_secs_f64(),
            folder: folder_of(context.dir, place),
        };
        Self {
            ordeal: 1,
            verdict,
            headline,
            exit_code: if has_new { verdict } else { rest } as u8,
            arguments: context.arguments.clone(),
            system: profile.name.clone(),
            versions: (context.subject.versions().into_iter())
                .chain([("ordeal", env!("CARGO_PKG_VERSION").to_owned())])
                .collect(),
            nodes: timeline.nodes(),
            seed: context.plan.seed,
            durability: profile.durability,
            disk: profile.disk,
            calls: context.calls,
            writes: timeline.recording.load.results.len(),
            points: points.order.len(),
            points_checked: explored.points.len(),
            points_skipped: points.skipped,
            kinds: points.representatives.len(),
            kinds_unchecked,
            recoveries: explored.recoveries.0,
            recovery_states_checked: explored.recoveries.1,
            states_checked: explored.checked,
            states_left: if explored.total == COUNTLESS {
                COUNTLESS
            } else {
                explored.total - explored.checked
            },
            images_opened: context.subject.distinct_states(),
            seconds: context.plan.started.elapsed().as_secs_f64(),
            findings: explored.findings.iter().enumerate().map(finding).collect(),
            notes,
        }
    }

    /// How much was checked, as a sentence.
    pub(super) fn coverage(&self) -> String {
        let left = match self.states_left {
            0 => "none is left".to_owned(),
            COUNTLESS => "more than 10^18 are left".to_owned(),
            left => format!("{} are left", count(left)),
        };
        let mut text = format!(
            "Checked {} states ({} distinct) at {} of {} crash points ({} of {} kinds) in {:.1} s; {left}.",
            count(self.states_checked),
            // Reductions open further images.
            count(self.states_checked.min(self.images_opened as u64)),
            count(self.points_checked as u64),
            count(self.points as u64),
            self.kinds - self.kinds_unchecked.len(),
            self.kinds,
            self.seconds
        );
        if self.recoveries > 0 {
            let states = count(self.recovery_states_checked);
            let _ = write!(
                text,
                " Checked {states} more during {} recoveries.",
                self.recoveries
            );
        }
        text
    }

    pub(super) fn text(&self) -> String {
        let mut text = format!("\n{}\n", self.headline);
        for (number, finding) in (1..).zip(&self.findings) {
            let _ = writeln!(text, "\n{number}. {}", finding.cause);
            for line in finding.facts() {
                let _ = writeln!(text, "   {line}");
            }
            let _ = writeln!(text, "   reproduce with: {}", finding.command());
            let folder = finding.folder.to_string_lossy();
            let _ = writeln!(text, "   check a fix with: workloads replay {}", quoted(&folder));
        }
        let _ = writeln!(text, "\n{}", self.coverage());
        self.notes
            .iter()
            .fold(text, |text, note| text + "note: " + note + "\n")
    }
}

impl FindingResult {
    /// The sentences that follow the cause.
    pub(super) fn facts(&self) -> Vec<String> {
        let fault = if self.kill_is_enough {
            "a kill"
        } else if self.first_failure.is_some() {
            "a second power failure"
        } else {
            "a power failure"
        };
        let mut facts = vec![format!(
            "After {fault} at call {}, {}.",
            self.call,
            self.effect.trim_end_matches('.')
        )];
        let never_synced = BTreeSet::from_iter(
            self.files
                .iter()
                .filter(|file| file.never_synced)
                .map(|file| &file.path),
        );
        facts.extend(
            never_synced
                .iter()
                .map(|path| format!("`{path}` is never synced.")),
        );
        if self.first_failure.is_some() {
            facts.push(
                "The recovery's calls are numbered from 1, and listed in the finding's `calls.txt`."
                    .to_owned(),
            );
        }
        if self.kill_is_enough {
            facts.push("A kill is enough; no power failure is needed.".to_owned());
        }
        if self.before_first_acknowledgement {
            facts.push(
                "This is before the first acknowledged write; --skip-creation leaves such states out."
                    .to_owned(),
            );
        }
        let symptoms = Vec::from_iter(self.symptoms.iter().map(|symptom| symptom.label())).join(", ");
        facts.push(format!(
            "Failing states with this cause: {} ({symptoms}).",
            count(self.states)
        ));
        facts.push(format!("Signature: `{}`.", self.signature));
        facts.extend(self.known.iter().map(|reason| format!("Known bug: {reason}")));
        facts
    }

    pub(super) fn command(&self) -> String {
        format!(
            "workloads crash --replay {}",
            quoted(&self.folder.to_string_lossy())
        )
    }
}

/// Why the absence of findings is not a pass.
fn doubt(context: &Context<'_>, explored: &Explored, unchecked: &[String]) -> Option<String> {
    let (load, opened) = (
        &context.plan.timeline.recording.load,
        context.subject.distinct_states(),
    );
    let mut unconfirmed = explored.unconfirmed.iter();
    Some(if let Some(failure) = &load.failure {
        format!("the load ended early: {failure}")
    } else if let Some(doubt) = context.subject.doubt() {
        doubt
    } else if let Some(violation) = unconfirmed.find(|violation| violation.symptom != Symptom::DoesNotOpen) {
        format!("once, but not again on the same state, {}", violation.text)
    } else if context.plan.interrupted.load(Relaxed) {
        "the exploration was interrupted".to_owned()
    } else if let [first, ..] = unchecked {
        let (left, all) = (unchecked.len(), context.plan.points.representatives.len());
        format!(
            "{left} of {all} kinds of crash point were not checked, such as after {first}; increase --budget"
        )
    } else if opened < FEWEST_STATES && explored.checked < explored.total {
        format!("only {opened} distinct states were checked; increase --budget")
    } else {
        return None;
    })
}

fn notes(plan: Plan<'_>, explored: &Explored, verdict: Verdict) -> Vec<String> {
    let (profile, recording) = (plan.profile, plan.timeline.recording);
    let unmodelled = BTreeSet::from_iter(recording.traces.iter().flat_map(Trace::unmodelled));
    let mut notes: Vec<String> = unmodelled
        .into_iter()
        .map(str::to_owned)
        .chain(recording.load.notes.clone())
        .collect();
    let failure = recording
        .load
        .failure
        .as_ref()
        .filter(|_| verdict == Verdict::Invalid);
    notes.extend(failure.map(|failure| format!("the load ended early: {failure}")));
    let mapped = plan.timeline.calls.iter().filter(|(_, call)| call.is_mapped);
    let mapped = BTreeSet::from_iter(mapped.map(|(_, call)| pattern(&call.path)));
    notes.extend(
        mapped
            .iter()
            .map(|path| format!("not tested: the order of changes within the memory map of `{path}`")),
    );
    let left = explored.recoveries_left;
    if left > 0 && !recording.load.writes.is_empty() && verdict == Verdict::Valid {
        notes.push(format!(
            "not tested in full: a second power failure in {left} of the recoveries; increase --budget"
        ));
    }
    if plan.points.skipped > 0 {
        notes.push(format!(
            "{} further crash points repeat earlier calls and were skipped; with --writes, none is",
            count(plan.points.skipped as u64)
        ));
    }
    let excluded = profile
        .except
        .iter()
        .filter(|fault| ["power-failure", "torn-write"].contains(&fault.as_str()));
    notes.extend(excluded.map(|fault| format!("[scope] excludes the states of a {fault}")));
    if let [first, ..] = &explored.unconfirmed[..] {
        notes.push(format!(
            "{} failures did not recur on the same state; in the first, {}",
            explored.unconfirmed.len(),
            first.text
        ));
    }
    if profile.disk == Rules::Posix {
        notes.push("the POSIX rules allow states that ext4 and xfs do not leave".to_owned());
    }
    notes
}
