//! The verdict of an exploration: `crash.json`, and the text for the terminal.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::{Path, PathBuf};

use nemesis::disk::{Rules, Trace};
use serde::Serialize;

use super::cause::LostFile;
use super::explore::{Explored, Finding};
use super::rounds::COUNTLESS;
use super::timeline::Timeline;
use super::workload::Symptom;
use crate::report::count;
use crate::system::{Durability, SystemSpec, quoted};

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
    pub(super) verdict: Verdict,
    pub(super) headline: String,
    pub(super) system: String,
    nodes: usize,
    seed: u64,
    durability: Durability,
    disk: Rules,
    calls: usize,
    writes: usize,
    points: usize,
    points_checked: usize,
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
    pub(super) system: &'a SystemSpec,
    pub(super) timeline: &'a Timeline<'a>,
    pub(super) dir: &'a Path,
    pub(super) seed: u64,
    pub(super) seconds: f64,
    pub(super) is_interrupted: bool,
}

/// The folder of the finding at `place`.
pub(super) fn folder_of(dir: &Path, place: usize) -> PathBuf {
    dir.join(format!("findings/{}", place + 1))
}

impl Results {
    pub(super) fn new(context: &Context<'_>, explored: &Explored) -> Self {
        let Context { system, timeline, .. } = context;
        let (load, durability) = (&timeline.recording.load, system.defaults.durability);
        let (verdict, headline) = match (explored.findings.len(), doubt(context, explored)) {
            (0, None) => (
                Verdict::Valid,
                format!(
                    "valid: in every state that was checked, the store {}",
                    durability.promise()
                ),
            ),
            (0, Some(doubt)) => (Verdict::Unknown, format!("unknown: {doubt}")),
            (1, _) => (
                Verdict::Invalid,
                format!(
                    "invalid: 1 finding against the promise that the store {}",
                    durability.promise()
                ),
            ),
            (count, _) => (
                Verdict::Invalid,
                format!(
                    "invalid: {count} findings against the promise that the store {}",
                    durability.promise()
                ),
            ),
        };
        let finding = |(place, finding): (usize, &Finding)| FindingResult {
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
            system: system.name.clone(),
            nodes: timeline.nodes(),
            seed: context.seed,
            durability,
            disk: system.defaults.disk,
            calls: timeline.calls.len(),
            writes: load.acknowledged.len(),
            points: explored.points.1,
            points_checked: explored.points.0,
            states_checked: explored.checked,
            states_left: if explored.total == COUNTLESS {
                COUNTLESS
            } else {
                explored.total - explored.checked
            },
            images_opened: explored.opened,
            seconds: context.seconds,
            findings: explored.findings.iter().enumerate().map(finding).collect(),
            notes: notes(context, explored, verdict),
        }
    }

    /// How much was checked, as a sentence.
    pub(super) fn coverage(&self) -> String {
        let left = match self.states_left {
            0 => "none is left".to_owned(),
            COUNTLESS => "more than 10^18 are left".to_owned(),
            left => format!("{} are left", count(left)),
        };
        format!(
            "Checked {} states ({} distinct) at {} of {} crash points in {:.1} s; {left}.",
            count(self.states_checked),
            // Reductions open further images.
            count(self.states_checked.min(self.images_opened as u64)),
            count(self.points_checked as u64),
            count(self.points as u64),
            self.seconds
        )
    }

    pub(super) fn text(&self) -> String {
        let mut text = format!("\n{}\n", self.headline);
        for (number, finding) in (1..).zip(&self.findings) {
            let _ = writeln!(text, "\n{number}. {}", finding.cause);
            for line in finding.facts() {
                let _ = writeln!(text, "   {line}");
            }
            let _ = writeln!(text, "   reproduce with: {}", finding.command());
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
fn doubt(context: &Context<'_>, explored: &Explored) -> Option<String> {
    let (load, opened) = (&context.timeline.recording.load, explored.opened);
    let mut unconfirmed = explored.unconfirmed.iter();
    Some(if let Some(failure) = &load.failure {
        format!("the load ended early: {failure}")
    } else if load.acknowledged.is_empty() {
        "the store acknowledged no write; check the system file with `workloads doctor`".to_owned()
    } else if let Some(violation) = unconfirmed.find(|violation| violation.symptom != Symptom::DoesNotOpen) {
        format!("once, but not again on the same state, {}", violation.text)
    } else if context.is_interrupted {
        "the exploration was interrupted".to_owned()
    } else if opened < FEWEST_STATES && explored.checked < explored.total {
        format!("only {opened} distinct states were checked; increase --budget")
    } else {
        return None;
    })
}

fn notes(context: &Context<'_>, explored: &Explored, verdict: Verdict) -> Vec<String> {
    let (system, recording) = (context.system, context.timeline.recording);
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
    let missing = Vec::from_iter(
        ["txn", "maintain"]
            .into_iter()
            .filter(|f| !system.operation.contains_key(*f)),
    );
    if !missing.is_empty() {
        notes.push(format!(
            "not tested, because the system file lacks the operation: {}",
            missing.join(", ")
        ));
    }
    let excluded = system
        .scope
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
    if system.defaults.disk == Rules::Posix {
        notes.push("the POSIX rules allow states that ext4 and xfs do not leave".to_owned());
    }
    notes
}
