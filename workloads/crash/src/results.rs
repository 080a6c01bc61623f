//! The verdict of an exploration: `crash.json`, and the text for the terminal.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use anyhow::{Context as _, Result};
use nemesis::disk::{Rules, Trace};
use ordeal_judge::checklist::{Checklist, State, Topic};
use ordeal_judge::crash_state::{Symptom, Violation};
use serde::{Deserialize, Serialize};

use super::cause::LostFile;
use super::explore::{Explored, FEWEST_STATES, Plan};
use super::findings::{FailureGroup, RunFinding, TRIAL};
use super::names::pattern;
use super::rounds::COUNTLESS;
use super::scene::{Coverage, Scene};
use super::subject::Subject;
use nemesis::os::shell::quoted;
use ordeal_judge::{Assessment, Finding, count, unseen};
use ordeal_model::{Doubt, DoubtKind, Durability, Grade, Signature, Situation, Situations, Validity};

/// The file with the verdict, in the exploration's folder.
pub const RESULTS: &str = "crash.json";
/// The arguments as a JSON list, if [`RESULTS`] has them only without their secrets.
const ARGUMENTS: &str = "arguments.list";
/// The limit of what an exploration shows about the fault that a finding needs.
const ONE_LOAD: &str =
    "In the recorded load, a kill at the same call does no harm. With other timing, a kill may be enough.";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Valid,
    Invalid,
    #[default]
    Unknown,
}

/// The contents of `crash.json`, which docs/reference/crash.md describes. Older files lack some fields.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    ordeal: u32,
    pub verdict: Verdict,
    /// That of the verdict, unless all findings are known.
    pub exit_code: Option<u8>,
    /// Why it is no pass, apart from its findings.
    pub inconclusive: Option<String>,
    /// The reasons why the result is inconclusive, each with its kind.
    reasons: Vec<Doubt>,
    pub checklist: Checklist,
    pub arguments: Vec<String>,
    pub headline: String,
    pub system: String,
    pub versions: BTreeMap<String, String>,
    /// A digest of the tested programs, if there is a finding.
    pub fingerprint: Option<String>,
    pub situations: Situations,
    /// Whether it injected disk errors instead of power failures.
    pub(super) errors: bool,
    nodes: usize,
    seed: u64,
    durability: Durability,
    disk: Rules,
    calls: usize,
    writes: usize,
    points: usize,
    points_checked: usize,
    points_skipped: usize,
    /// For a cluster: what was checked in each situation.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub by_situation: Vec<Coverage>,
    kinds: usize,
    pub kinds_unchecked: Vec<String>,
    recoveries: usize,
    recovery_states_checked: u64,
    pub states_checked: u64,
    states_left: u64,
    images_opened: usize,
    pub seconds: f64,
    pub findings: Vec<FindingResult>,
    pub notes: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FindingResult {
    pub cause: String,
    pub effect: String,
    /// The stacks of its calls, as lines.
    pub code: Vec<String>,
    /// For a cluster: the situation and the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    scene: Option<Scene>,
    symptoms: BTreeSet<Symptom>,
    pub signature: Option<Signature>,
    /// The signatures of the other disk errors that the same code mishandles.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub joined: Vec<Signature>,
    pub known: Option<String>,
    /// Whether a second recording had the same calls before the crash.
    pub recurred: bool,
    /// The call of an earlier power failure. If there is one, the other numbers count the calls of the recovery from it.
    pub first_failure: Option<usize>,
    /// What followed the injected error, if there was one. The numbers then count the calls of that run.
    reaction: Option<String>,
    pub(super) files: Vec<LostFile>,
    /// The power fails, or the error is injected, after this call.
    pub(super) call: usize,
    pub(super) durable_at: Option<usize>,
    before_first_acknowledgement: bool,
    /// Whether a slow start of the store could cause it, without any bug.
    pub may_be_slowness: bool,
    kill_is_enough: bool,
    pub states: u64,
    pub seconds: f64,
    folder: PathBuf,
    /// The run that shows it, which `workloads analyze` reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) trial: Option<PathBuf>,
}

/// The circumstances of an exploration, which its results report along with the findings.
pub(super) struct Context<'a> {
    pub(super) plan: Plan<'a>,
    pub(super) dir: &'a Path,
    pub(super) arguments: Vec<String>,
    pub(super) calls: usize,
    pub(super) subject: &'a dyn Subject,
    /// The number of distinct states that were tested.
    pub(super) distinct: usize,
    /// Why the checks may be unable to fail.
    pub(super) doubt: Option<String>,
    pub(super) fingerprint: Option<String>,
    pub(super) notes: Vec<String>,
}

/// The folder of the finding at `place`.
pub(super) fn folder_of(dir: &Path, place: usize) -> PathBuf {
    dir.join(format!("findings/{}", place + 1))
}

/// The findings in an exploration's folder, in order. A folder from before signatures has none.
pub fn findings(folder: &Path) -> Vec<Finding> {
    let finding = |it: FindingResult| {
        let mut finding = it.finding(it.signature.as_ref()?);
        if !it.has_state() {
            return Some(finding);
        }
        let evidence = if it.reaction.is_some() {
            "The same load passes without the disk error."
        } else if it.kill_is_enough {
            "A kill is enough."
        } else {
            ONE_LOAD
        };
        finding.evidence.push(evidence.to_owned());
        Some(finding)
    };
    let summary = Summary::read(folder).ok().flatten().unwrap_or_default();
    summary.findings.into_iter().filter_map(finding).collect()
}

impl Summary {
    /// `None` if the folder is not that of a finished exploration.
    pub fn read(folder: &Path) -> Result<Option<Self>> {
        let path = folder.join(RESULTS);
        let read = || {
            let mut summary: Self = serde_json::from_slice(&std::fs::read(&path)?)?;
            if let Ok(arguments) = std::fs::read(folder.join(ARGUMENTS)) {
                summary.arguments = serde_json::from_slice(&arguments)?;
            }
            anyhow::Ok(summary)
        };
        (path.is_file().then(read).transpose()).with_context(|| format!("cannot read {}", path.display()))
    }

    /// Saves the arguments for a replay, if they hold a secret.
    pub(super) fn keep_arguments(&self, folder: &Path) -> Result<()> {
        let (path, arguments) = (folder.join(ARGUMENTS), serde_json::to_string(&self.arguments)?);
        match ordeal_model::redact_message(&arguments) == arguments {
            true => Ok(()),
            false => ordeal_model::write_whole(&path, arguments.as_bytes()),
        }
    }

    /// Converts the summary to an assessment. A summary written by an older version may have no signatures, and may not
    /// classify the reason for an inconclusive result. Generic values are substituted for those.
    pub fn assessment(&self) -> Assessment {
        let findings = self.findings.iter().map(|it| {
            let signature = it
                .signature
                .clone()
                .unwrap_or_else(|| Signature::new("violation"));
            it.finding(&signature)
        });
        let unknown = (self.verdict == Verdict::Unknown).then_some(&self.headline);
        let legacy = self
            .inconclusive
            .as_ref()
            .or(unknown)
            .filter(|_| self.reasons.is_empty());
        let mut assessment = Assessment::new(findings.collect(), self.reasons.clone());
        assessment.add_doubts(legacy.map(|it| DoubtKind::Legacy.because(it)));
        assessment
    }

    pub(super) fn new(context: &Context<'_>, explored: &Explored) -> Self {
        let Plan {
            profile,
            timeline,
            points,
            ..
        } = context.plan;
        let (promise, known) = (&profile.promise, &profile.known_bugs);
        let of_states = explored.findings.iter().map(FailureGroup::finding);
        let identities =
            Vec::from_iter(of_states.chain(explored.of_runs.iter().map(|it| it.finding.clone())));
        let assessment = Assessment::new(identities.clone(), doubts(context, explored));
        let inconclusive = assessment.listed_doubts().into_iter().next();
        let (verdict, headline) = match assessment.validity() {
            Validity::Valid => (
                Verdict::Valid,
                format!("valid: in every state that was checked, {promise}"),
            ),
            Validity::Unknown => (
                Verdict::Unknown,
                format!("unknown: {}", assessment.listed_doubts().join("; ")),
            ),
            Validity::Invalid => {
                let (count, plural) = (identities.len(), if identities.len() == 1 { "" } else { "s" });
                (
                    Verdict::Invalid,
                    format!("invalid: {count} finding{plural} against the promise that {promise}"),
                )
            }
        };
        let mut notes = [notes(context.plan, explored, verdict), context.notes.clone()].concat();
        for bug in known
            .iter()
            .filter(|bug| !explored.of_runs.iter().any(|it| it.finding.fits(&bug.signature)))
        {
            let accepted = explored.findings.iter().find(|group| group.known.contains(bug));
            let seen = accepted.map(|group| {
                group.violation.finding(Signature {
                    what: group.signature.what.clone(),
                    needs: group.signature.needs.clone(),
                    ..bug.signature.clone()
                })
            });
            notes.extend(unseen(std::slice::from_ref(bug), seen.as_slice()));
        }
        match (assessment.grade(), verdict, &inconclusive) {
            (Grade::KnownOnly, ..) => notes.extend(blind_spots(explored)),
            (Grade::Inconclusive, Verdict::Invalid, Some(doubt)) => {
                notes.push(format!(
                    "apart from the known bugs, the result is unknown: {doubt}"
                ));
            }
            _ => {}
        }
        let finding = |(place, finding): (usize, &FailureGroup)| FindingResult {
            signature: Some(finding.signature.clone()),
            known: identities[place].known.clone(),
            code: finding.code.clone(),
            scene: finding.scene.clone(),
            may_be_slowness: finding.violation.is_timeout(),
            joined: finding.joined.clone(),
            recurred: finding.has_recurred,
            first_failure: finding.recovery.as_ref().map(|(point, _)| *point),
            cause: finding.cause.sentence.clone(),
            effect: finding.violation.text.clone(),
            symptoms: finding.symptoms.clone(),
            files: finding.cause.files.clone(),
            call: finding
                .cause
                .error
                .map_or(finding.cause.point, |_| finding.cause.harmful_from),
            reaction: reaction(finding),
            durable_at: finding.cause.durable_at,
            before_first_acknowledgement: finding.cause.is_early,
            kill_is_enough: finding.cause.kill_is_enough,
            states: finding.states,
            seconds: finding.after.as_secs_f64(),
            folder: folder_of(context.dir, place),
            trial: (finding.trial.as_ref()).map(|_| folder_of(context.dir, place).join(TRIAL)),
        };
        let of_run = |(place, it): (usize, &RunFinding)| FindingResult {
            signature: Some(it.finding.signature.clone()),
            known: it.finding.known.clone(),
            cause: it.sentence.clone(),
            seconds: it.after.as_secs_f64(),
            folder: folder_of(context.dir, place),
            trial: (it.run.as_ref()).map(|_| folder_of(context.dir, place).join(TRIAL)),
            ..FindingResult::default()
        };
        let mut findings = Vec::from_iter(explored.findings.iter().enumerate().map(finding));
        findings.extend((findings.len()..).zip(&explored.of_runs).map(of_run));
        Self {
            ordeal: 1,
            verdict,
            headline,
            exit_code: Some(assessment.grade().exit_code()),
            reasons: assessment.doubts().to_vec(),
            checklist: checklist(explored, &assessment),
            inconclusive,
            fingerprint: context.fingerprint.clone(),
            situations: situations(context.plan, explored),
            arguments: context.arguments.clone(),
            system: profile.name.clone(),
            versions: (context.subject.versions().into_iter())
                .chain([("ordeal", env!("CARGO_PKG_VERSION").to_owned())])
                .map(|(name, version)| (name.to_owned(), version))
                .collect(),
            errors: explored.injected.is_some(),
            nodes: timeline.nodes(),
            seed: context.plan.seed,
            durability: profile.durability,
            disk: profile.disk,
            calls: context.calls,
            writes: timeline.recording.load.results.len(),
            points: points.order.len(),
            points_checked: explored.points.len(),
            points_skipped: points.skipped,
            by_situation: explored.by_situation.clone(),
            kinds: explored.kinds,
            kinds_unchecked: explored.kinds_unchecked.clone(),
            recoveries: explored.recoveries.0,
            recovery_states_checked: explored.recoveries.1,
            states_checked: explored.checked,
            states_left: if explored.total == COUNTLESS {
                COUNTLESS
            } else {
                explored.total - explored.checked - explored.implied
            },
            images_opened: context.distinct,
            seconds: context.plan.started.elapsed().as_secs_f64(),
            findings,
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
        let kinds = format!(
            "({} of {} kinds) in {:.1} s; {left}.",
            self.kinds - self.kinds_unchecked.len(),
            self.kinds,
            self.seconds
        );
        if self.errors {
            return format!("Injected {} disk errors {kinds}", count(self.states_checked));
        }
        let together = self.by_situation.iter().map(|it| it.states_together).sum();
        let part = match self.by_situation.is_empty() {
            // Reductions open further images.
            true => format!(
                "{} distinct",
                count(self.states_checked.min(self.images_opened as u64))
            ),
            false => format!("{} on the whole cluster", count(together)),
        };
        let mut text = format!(
            "Checked {} states ({part}) at {} of {} crash points {kinds}",
            count(self.states_checked),
            count(self.points_checked as u64),
            count(self.points as u64),
        );
        let lossy = self
            .situations
            .get(&Situation::UnsyncedDataLost)
            .map_or(0, |states| *states);
        let _ = write!(text, " Unsynced changes were lost in {}.", count(lossy));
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
            for line in finding.code.iter().chain(&finding.facts()) {
                let _ = writeln!(text, "   {line}");
            }
            if let Some(trial) = &finding.trial {
                let _ = writeln!(text, "   proof: {}", trial.join("report.html").display());
            }
            if finding.has_state() {
                let _ = writeln!(text, "   reproduce with: {}", finding.command("crash --replay"));
            }
            let _ = writeln!(text, "   check a fix with: {}", finding.command("replay"));
        }
        if self.verdict != Verdict::Invalid {
            let _ = write!(text, "\n{}", self.checklist.text());
        }
        let _ = writeln!(text, "\n{}", self.coverage());
        for situation in &self.by_situation {
            let _ = writeln!(text, "  {situation}");
        }
        self.notes
            .iter()
            .fold(text, |text, note| text + "note: " + note + "\n")
    }
}

impl FindingResult {
    /// Reads this stored finding as the judge's, under one of its signatures.
    pub fn finding(&self, signature: &Signature) -> Finding {
        let stored = serde_json::json!({"signature": Signature::new("violation"), "known": self.known});
        let mut finding = Finding::deserialize(stored).expect("the fields of a finding");
        finding.signature = signature.clone();
        finding
    }

    /// Whether its folder has a state of the disks.
    pub(super) fn has_state(&self) -> bool {
        !self.effect.is_empty()
    }

    /// The sentences that follow the cause.
    pub(super) fn facts(&self) -> Vec<String> {
        let mut facts = if self.has_state() {
            self.facts_of_state()
        } else {
            Vec::new()
        };
        facts.extend(self.signature.iter().map(|it| format!("Signature: `{it}`.")));
        facts.extend(self.known.iter().map(|reason| format!("Known bug: {reason}")));
        facts
    }

    fn facts_of_state(&self) -> Vec<String> {
        let fault = if self.kill_is_enough {
            "a kill"
        } else if self.first_failure.is_some() {
            "a second power failure"
        } else {
            "a power failure"
        };
        let effect = self.effect.trim_end_matches('.');
        let mut facts = match &self.reaction {
            Some(reaction) => vec![reaction.clone(), format!("Then {effect}.")],
            None => vec![format!("After {fault} at call {}, {effect}.", self.call)],
        };
        facts.extend(self.scene.iter().map(Scene::describe));
        let never_synced = BTreeSet::from_iter(
            self.files
                .iter()
                .filter(|file| file.never_synced)
                .map(|file| &file.path),
        );
        facts.extend(
            never_synced
                .iter()
                .map(|path| format!("This version of `{path}` is never synced.")),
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
        facts
    }

    pub(super) fn command(&self, words: &str) -> String {
        format!("workloads {words} {}", quoted(&self.folder.to_string_lossy()))
    }
}

/// What happened between an injected error and the check, in sentences.
fn reaction(finding: &FailureGroup) -> Option<String> {
    let end = finding
        .rerun
        .as_ref()?
        .load
        .failure
        .as_deref()
        .unwrap_or("the load ends normally");
    let loss = match finding.cause.error? {
        _ if !finding.cause.state.is_empty() => " The power fails.",
        (_, "fsync") => " Linux does not write the pages of a failed sync again, so they are lost.",
        _ => "",
    };
    Some(format!("After the error, {}.{loss}", end.trim_end_matches('.')))
}

/// A doubt that no open item explains leaves all items open.
fn checklist(explored: &Explored, assessment: &Assessment) -> Checklist {
    let mut checklist = explored.checklist.clone();
    if checklist.lines().is_empty() {
        checklist.tick(
            explored
                .injected
                .as_ref()
                .map_or(Topic::CrashStates, |_| Topic::DiskErrors)
                .item(),
        );
    }
    let has_open_items = !checklist.items(State::Open).is_empty();
    let is_explained =
        |it: &&Doubt| has_open_items && matches!(it.kind, DoubtKind::OutOfTime | DoubtKind::SituationMissed);
    if let Some(doubt) = assessment.doubts().iter().find(|it| !is_explained(it)) {
        for item in checklist.items(State::Done) {
            checklist.reopen(item, doubt.message.clone());
        }
    }
    checklist
}

/// Why the absence of findings is not a pass.
fn doubts(context: &Context<'_>, explored: &Explored) -> Vec<Doubt> {
    let is_interrupted = context.plan.interrupted.load(Relaxed);
    let mut doubts = explored.doubts.clone();
    if let Some(failure) = &context.plan.timeline.recording.load.failure {
        doubts.push(DoubtKind::Unconfirmed.because(format!("the load ended early: {failure}")));
    }
    if let Some(exit) = &context.plan.timeline.recording.load.failed_stop {
        doubts.push(DoubtKind::SuspectExit.because(format!("when the store was asked to stop, {exit}")));
    }
    if explored.has_unreduced && !is_interrupted {
        let why = "the time ended before a failure was reduced to its cause; increase --budget";
        doubts.push(DoubtKind::Unconfirmed.because(why));
    }
    if let Some(why) = &explored.doubt {
        doubts.push(DoubtKind::SituationMissed.because(why));
    }
    if let Some(why) = &context.doubt {
        doubts.push(DoubtKind::CheckCannotFail.because(why));
    }
    doubts.extend(suspicion(explored));
    if is_interrupted {
        doubts.push(DoubtKind::Interrupted.because("the exploration was interrupted"));
    }
    // More time would not remove any of the others, and they may be why states are left.
    if doubts.is_empty() {
        doubts.extend(shortfall(context, explored));
    }
    doubts
}

/// The first failure that did not recur, and that a busy machine does not explain.
fn suspicion(explored: &Explored) -> Option<Doubt> {
    let is_injected = explored.injected.is_some();
    let is_suspect = |it: &&Violation| is_injected || it.has_exited || it.symptom != Symptom::DoesNotOpen;
    let text = &explored.unconfirmed.iter().find(is_suspect)?.text;
    let when = if is_injected {
        "after the same disk error"
    } else {
        "on the same state"
    };
    Some(DoubtKind::Unconfirmed.because(format!("once, but not again {when}, {text}")))
}

/// What a pass requires, and was not checked.
fn shortfall(context: &Context<'_>, explored: &Explored) -> Option<Doubt> {
    let opened = context.distinct;
    Some(if let Some(why) = &explored.lacked_time {
        DoubtKind::OutOfTime.because(why)
    } else if let [first, ..] = &explored.kinds_unchecked[..] {
        let (left, all) = (explored.kinds_unchecked.len(), explored.kinds);
        let (kind, what, advice) = match explored.injected {
            Some(_) if Instant::now() < context.plan.deadline => (
                DoubtKind::SituationMissed,
                "disk error",
                "the load did not repeat that call",
            ),
            Some(_) => (DoubtKind::OutOfTime, "disk error", "increase --budget"),
            None => (DoubtKind::OutOfTime, "crash point", "omit or increase --budget"),
        };
        kind.because(format!(
            "{left} of {all} kinds of {what} were not checked, such as after {first}; {advice}"
        ))
    } else if opened < FEWEST_STATES
        && explored.injected.is_none()
        && context.plan.enough.is_none_or(|enough| explored.checked < enough)
        && explored.checked + explored.implied < explored.total
    {
        DoubtKind::OutOfTime.because(format!(
            "only {opened} distinct states were checked; increase --budget"
        ))
    } else {
        return None;
    })
}

/// What was reached. `replay` must not pass a program that now acknowledges nothing, or that excludes the fault.
fn situations(plan: Plan<'_>, explored: &Explored) -> Situations {
    let acknowledged = match explored.injected {
        Some(_) => plan.timeline.acknowledged.len(),
        None => (explored.points.iter())
            .filter(|point| plan.timeline.is_acknowledged(**point))
            .count(),
    };
    let reached = explored
        .by_situation
        .iter()
        .map(|it| (it.situation.as_str(), it.points_checked));
    let faults = ["power-failure", "torn-write"]
        .into_iter()
        .take_while(|fault| !plan.profile.except.iter().any(|it| it == fault));
    (faults
        .map(|fault| (fault, explored.points.len()))
        .chain(explored.injected.clone().unwrap_or_default())
        .chain([("acknowledged", acknowledged)])
        .chain(reached))
    .map(|(name, points)| (Situation::CrashState(name.to_owned()), points as u64))
    .chain([(Situation::UnsyncedDataLost, explored.lossy)])
    .filter(|(_, count)| *count > 0)
    .collect()
}

/// What the known bugs of a pass may hide.
fn blind_spots(explored: &Explored) -> Vec<String> {
    let files = explored.findings.iter().map(|group| {
        group
            .signature
            .file
            .as_ref()
            .map_or("the same files".to_owned(), |file| format!("`{file}`"))
    });
    let hidden = |file| {
        format!("not checked: other bugs in {file} that show only in the states in which the known bug does")
    };
    let mut notes = Vec::from_iter(BTreeSet::from_iter(files).into_iter().map(hidden));
    if let masked @ 1.. = explored.masked.len() {
        notes.push(format!("not checked: any other bug at {masked} of the crash points, where a kill already shows a known bug"));
    }
    notes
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
    let (faults, untested) = match explored.injected {
        Some(_) => (
            &["disk-full", "disk-error", "fsync-error"][..],
            "several errors in one run, and power failures at every call; for those, omit --errors",
        ),
        None => (
            &["power-failure", "torn-write"][..],
            "a full disk, I/O errors and short writes; for those, add --errors",
        ),
    };
    if explored.findings.iter().all(|group| !group.known.is_empty()) {
        notes.push(format!("not tested: {untested}"));
    }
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
        .filter(|fault| faults.contains(&fault.as_str()));
    notes.extend(excluded.map(|fault| format!("[scope] excludes the states of a {fault}")));
    if let [first, ..] = &explored.unconfirmed[..] {
        notes.push(format!(
            "{} failures did not recur; in the first, {}",
            explored.unconfirmed.len(),
            first.text
        ));
    }
    if plan
        .timeline
        .at(plan.timeline.calls.len())
        .replays
        .iter()
        .any(nemesis::disk::Replay::relies_on_write_range)
    {
        let advice = "some data is durable only because a sync of another file follows its `sync_file_range`. That holds on ext4 \
                      and xfs, but is not guaranteed: call `fdatasync` on the file itself";
        notes.push(advice.to_owned());
    }
    if profile.disk == Rules::Posix {
        notes.push("the POSIX rules allow states that ext4 and xfs do not leave".to_owned());
    }
    notes
}
