//! The end of a run: checks its history, prints the verdict, writes the reports, and picks the exit code.
//!
//! A run that has just ended is checked by the same code as one that is analyzed again later, because all input comes
//! from the run's folder: `history.jsonl`, the nodes' logs, and `control.json` and `simulation.json` if the run has
//! them.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use checker::history::{Header, History, Nanos};
use checker::{Analysis, CheckOptions, Explain, Limit, ModelName, Verdict};
use nemesis::out::one_line;
use serde::{Deserialize, Serialize};

use super::follow_up;
use super::json;
use super::node_logs;
use super::signals::Signals;
use super::suspicion;
use crate::analysis::exercise::{DumpCheck, Exercised};
use crate::analysis::findings::{CheckedRun, PROVED_PART};
use crate::analysis::{
    Conduct, Coverage, Diagnosis, Finding, Note, Plan, Role, diagnose, incidents, missing_commits, shortfalls,
};
use crate::analysis::{consistency, keep_stored_recovery, refused_keys_note, rule, sessions};
use crate::exercise::{Script, script_file};
use crate::finding::{KnownBug, Signature};
use crate::record::folder::write_whole;
use crate::record::results::Violation;
use crate::record::{program_copy, results};
use crate::report::{
    self, Brief, Details, FaultSpan, LogExcerpt, NodeReport, NodeState, OnsetDetails, ReportInput, RunInfo,
};
use crate::simulation;
use crate::system::ProgramCommand;
use crate::verdict::{Assessment, Doubt, DoubtKind, Grade, Validity};

/// How long the check may continue after a signal.
const MOMENT: Duration = Duration::from_millis(700);
/// Time limit of the quick check that replaces an interrupted one.
const GLANCE: Duration = Duration::from_millis(200);
/// How often to poll for a signal during the check.
const LOOK_UP: Duration = Duration::from_millis(20);
/// How much of the nodes' logs around a violation a report shows, on either side.
const LOG_WINDOW: jiff::SignedDuration = jiff::SignedDuration::from_millis(500);

/// The fields of a history's header that the checker does not need.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunMetadata {
    /// The test's name.
    pub(crate) test: String,
    /// What the run must do to be conclusive.
    pub(crate) plan: Plan,
    /// Every setting by name.
    pub(crate) settings: Vec<(String, String)>,
    /// The version of each component.
    pub(crate) versions: Vec<(String, String)>,
    /// The command that reproduces the run.
    pub(crate) again: String,
    /// Where each node served clients.
    pub(crate) addresses: Vec<String>,
    /// Notes on what this machine does not support.
    pub(crate) notes: Vec<String>,
    /// The bugs that the user has accepted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) known_bugs: Vec<KnownBug>,
}

impl RunMetadata {
    /// Adds the metadata to a header.
    pub(crate) fn into_header(self, header: &mut Header) {
        let json = serde_json::to_value(self).expect("particulars are plain data");
        if let serde_json::Value::Object(map) = json {
            header.other.extend(map);
        }
    }

    /// Reads the metadata from a header. If that fails, returns the defaults and the reason.
    fn of(header: &Header) -> (Self, Option<String>) {
        let json = serde_json::Value::Object(header.other.clone());
        match serde_json::from_value(json) {
            Ok(metadata) => (metadata, None),
            Err(error) => (
                Self::default(),
                Some(format!(
                    "cannot read the run's plan from the history's header: {error}"
                )),
            ),
        }
    }
}

/// How a history was checked.
#[derive(Serialize)]
#[serde(untagged)]
enum Check {
    Model(Box<Analysis>),
    Dumps(DumpCheck),
}

impl Check {
    fn analysis(&self) -> Option<&Analysis> {
        match self {
            Self::Model(analysis) => Some(analysis),
            Self::Dumps(_) => None,
        }
    }
}

type Results<'a> = results::Results<report::Figures, &'a Check, &'a Conduct, &'a Coverage, &'a Diagnosis>;

impl Violation {
    fn of(analysis: &Analysis, conduct: &Conduct, diagnosis: Option<&Diagnosis>) -> Option<Self> {
        let (_, at) = violation(analysis)?;
        let mut earlier = conduct.faults.iter().filter(|fault| fault.from_ns <= at.0);
        let blamed = diagnosis.and_then(|diagnosis| diagnosis.fault.as_ref());
        let blamed = blamed.and_then(|blamed| earlier.clone().find(|fault| fault.from_ns == blamed.from_ns));
        let fault = blamed.or_else(|| earlier.next_back());
        Some(Self {
            at_s: at.as_seconds(),
            fault: fault.map(|fault| fault.description.clone()),
            since_fault_s: fault.map(|fault| Nanos(at.0 - fault.from_ns).as_seconds()),
        })
    }
}

/// Everything that is concluded from a history.
struct Examined {
    metadata: RunMetadata,
    check: Check,
    conduct: Conduct,
    coverage: Coverage,
    assessment: Assessment,
    /// For the workload `exercise`, the script of each finding.
    scripts: Vec<Script>,
    anomalies: Vec<Finding>,
    details: Details,
}

/// Checks the run in `dir`, prints the verdict and writes `results.json` and the reports there. Returns the exit code:
/// 0 valid, 1 invalid, 2 unknown.
///
/// # Errors
/// When the history cannot be read, or the files cannot be written. An invalid run stays invalid without its files.
pub(super) fn conclude(
    dir: &Path,
    check_limit: Duration,
    program: Option<&ProgramCommand>,
    signals: Option<&Signals>,
) -> Result<u8> {
    let history = Arc::new(History::open(dir.join("history.jsonl"), &Default::default())?);
    if program.is_none() && history.header().model.as_deref() == Some(ModelName::Program.as_str()) {
        bail!(
            "this run is checked by a program in its folder, `{}`. If you trust it, add --run-program",
            program_copy::open(dir)?.words.join(" ")
        );
    }
    let checking = Checking {
        dir,
        history: &history,
        limit: check_limit,
        program,
        signals,
        interrupted: None,
    };
    let mut examined = checking.examine()?;
    let run = run_info(dir, &history, &examined);
    let input = ReportInput {
        history: &history,
        analysis: examined.check.analysis(),
        run: &run,
    };
    examined.details.exhibits = super::capture::exhibits(dir, &input, &examined.details, signals);
    let (assessment, brief) = (&examined.assessment, Brief::with(&input, &examined.details));
    // Print first, so that a full disk cannot suppress the verdict.
    print(&brief, &examined);
    match save(dir, input, &examined, &brief) {
        Err(error) if assessment.validity() == Validity::Invalid => complain_unsaved(dir, &error),
        saved => saved?,
    }
    Ok(assessment.grade().exit_code())
}

/// The inputs and state for checking one run.
struct Checking<'a> {
    dir: &'a Path,
    history: &'a Arc<History>,
    limit: Duration,
    /// The program of a user's own workload.
    program: Option<&'a ProgramCommand>,
    signals: Option<&'a Signals>,
    /// The signal that interrupted the model check, if any. Once it is set, later steps skip their slow checks.
    interrupted: Option<String>,
}

impl Checking<'_> {
    /// Checks the history, then looks for what else makes the run invalid or inconclusive.
    fn examine(mut self) -> Result<Examined> {
        let (dir, history) = (self.dir, self.history);
        let (exercised, mut notes) = (Exercised::of(history), Vec::new());
        let mut details = Details {
            dumps: exercised.as_ref().map(Exercised::check),
            ..Details::default()
        };
        let check = match details.dumps {
            Some(dumps) => Check::Dumps(dumps),
            None => Check::Model(Box::new(self.check_model(&mut notes)?)),
        };
        let analysis = check.analysis();
        let (mut metadata, unread) = RunMetadata::of(history.header());
        let (conduct, coverage) = (Conduct::of(history), Coverage::of(history));
        let failed_at = analysis.and_then(violation).map(|(_, at)| at);
        // Reading the logs is slow, so skip it unless something went wrong.
        let is_suspicious = failed_at.is_some() || conduct.cut_short.is_some() || !conduct.crashes.is_empty();
        if is_suspicious {
            details.logs = node_logs::digests(dir, history, &conduct, failed_at);
        }
        let last_log_line = |node: &str| details.crash_quote(node, &excerpt(dir, node, None).tail);
        let (mut incidents, mut unrecovered) = incidents(history, &conduct, &coverage, last_log_line);
        keep_stored_recovery(dir, history, &mut incidents, &mut unrecovered);
        let mut anomalies = Vec::from_iter(incidents.iter().map(|it| it.finding.clone()));

        let mut assessment = Assessment::new(Vec::new(), unrecovered);
        assessment.add_doubts(coverage_doubts(history, &conduct, &coverage, &metadata.plan));
        assessment.add_doubts(unread.map(|why| DoubtKind::Unreadable.because(why)));
        if let Some(exercised) = &exercised {
            let (listed, own) = (assessment.listed_doubts(), exercised.doubts().into_iter());
            let own = own.filter(|it| !listed.contains(it));
            assessment.add_doubts(own.map(|it| DoubtKind::DumpsNotCompared.because(it)));
            notes.extend(exercised.notes());
        }
        if history.operations().len() == 0 && assessment.doubts().is_empty() {
            assessment.add_doubts([DoubtKind::TooFewOperations.because("the history has no operations")]);
        }
        if let Some(analysis) = analysis {
            anomalies.extend(self.review_model(analysis, &conduct, &mut assessment, &mut notes)?);
        }
        if !is_suspicious && (!anomalies.is_empty() || !assessment.listed_doubts().is_empty()) {
            details.logs = node_logs::digests(dir, history, &conduct, None);
        }
        // If a node crashed, pass no logged errors to the diagnosis. The crash's finding already quotes the fatal line,
        // and the other errors were not fatal.
        let errors: Vec<String> = details
            .logs
            .values()
            .filter(|_| conduct.crashes.is_empty())
            .flat_map(|log| log.complaints.clone())
            .collect();
        let verdict = analysis.map(|it| &it.verdict);
        details.diagnosis = diagnose(history, verdict, &conduct, &anomalies, &errors);
        let known = &metadata.known_bugs;
        if let Some(diagnosis) = &mut details.diagnosis {
            let run = CheckedRun {
                history,
                analysis,
                conduct: &conduct,
                incidents: &incidents,
                has_proved_part: anomalies.len() > incidents.len(),
                diagnosis,
                known,
                program: self.program.filter(|_| self.interrupted.is_none()),
                options: self.options(),
            };
            let unchecked;
            (assessment.findings, unchecked) = run.findings();
            assessment.add_doubts(unchecked);
            follow_up::add_experiments(dir, &mut assessment.findings, diagnosis);
            super::control::apply(dir, known, &coverage.situations, self.signals, &mut assessment);
        }
        // If there is a violation but no finding was derived for it above, add a generic finding so that the run is
        // still invalid.
        if assessment.findings.is_empty()
            && (!anomalies.is_empty() || matches!(verdict, Some(Verdict::Illegal(_))))
        {
            assessment.findings.push(Signature::new(PROVED_PART).into());
        }
        let simulation = simulation::Record::read(dir)?;
        let failure = simulation.as_ref().and_then(|it| it.failure.as_ref());
        assessment.add_doubts(failure.map(|why| DoubtKind::SimulationFailed.because(why)));
        let findings = &assessment.findings;
        details.follow_up = follow_up::of(dir, findings, known, &assessment.listed_doubts());
        details.follow_up.notes.splice(..0, notes);
        if findings.is_empty() {
            (details.follow_up.notes).extend(node_logs::exception_note(dir, history));
            (details.follow_up.notes).extend(sessions::pinned_note(history));
        }
        if let Some(simulation) = simulation {
            (details.follow_up.notes).push(simulation.note(!findings.is_empty()));
            details.onset = (simulation.onset).map(|it| OnsetDetails::read(it, dir, history.header()));
            metadata.again = simulation.again;
            metadata.notes.extend(simulation.notes);
        }
        details.assessment = Some(assessment.clone());
        Ok(Examined {
            scripts: exercised
                .iter()
                .flat_map(|it| findings.iter().map(move |finding| it.script(finding)))
                .collect(),
            assessment,
            details,
            metadata,
            check,
            conduct,
            coverage,
            anomalies,
        })
    }

    fn options(&self) -> CheckOptions {
        CheckOptions {
            time_limit: Some(self.interrupted.as_ref().map_or(self.limit, |_| GLANCE)),
            ..CheckOptions::default()
        }
    }

    fn check_model(&mut self, notes: &mut Vec<String>) -> Result<Analysis> {
        let mut analysis;
        (analysis, self.interrupted) = checked(self.history, self.options(), self.program, self.signals)?;
        if let Some(command) = self.program.filter(|_| self.interrupted.is_none()) {
            notes.extend(rule::review_violation(command, self.history, &mut analysis));
        }
        Ok(analysis)
    }

    /// Adds to `assessment` any reasons to doubt the checker's verdict. Returns a finding if the online checker
    /// reported a violation during the load that the check of the whole history did not confirm, but a separate check
    /// of the affected key does.
    fn review_model(
        &self,
        analysis: &Analysis,
        conduct: &Conduct,
        assessment: &mut Assessment,
        notes: &mut Vec<String>,
    ) -> Result<Option<Finding>> {
        assessment.add_doubts(report::undecided(Some(analysis)));
        assessment.add_doubts(self.interrupted.as_ref().map(|signal| {
            DoubtKind::Interrupted.because(format!(
                "the check was cut short: {signal}. Repeat it with `workloads analyze {}`",
                self.dir.display()
            ))
        }));
        if let Some(violated) = &conduct.violated {
            let signals = self.signals.filter(|_| self.interrupted.is_none());
            let check = |part| {
                Some(
                    checked(&Arc::new(part), self.options(), self.program, signals)
                        .ok()?
                        .0,
                )
            };
            if let Some(sentence) = suspicion::proved(self.history, analysis, violated, check) {
                let kind = PROVED_PART.to_owned();
                return Ok(Some(Finding { kind, sentence }));
            }
            assessment
                .add_doubts(suspicion::left(analysis, violated).map(|it| DoubtKind::Unconfirmed.because(it)));
        }
        if matches!(analysis.verdict, Verdict::Linearizable(_)) && assessment.doubts().is_empty() {
            assessment.add_doubts(
                missing_commits(self.history, conduct).map(|it| DoubtKind::Unconfirmed.because(it)),
            );
        }
        if let (Some(command), Verdict::Linearizable(_), []) =
            (self.program, &analysis.verdict, assessment.doubts())
        {
            let is_interrupted = || self.signals.and_then(Signals::came).is_some();
            let review = rule::review_pass(command, self.history, self.limit, &is_interrupted)?;
            assessment.add_doubts(review.doubt.map(|it| DoubtKind::CheckCannotFail.because(it)));
            notes.extend(review.notes);
            notes.extend(refused_keys_note(self.history, conduct));
        }
        Ok(None)
    }
}

/// Returns a doubt, which makes the run inconclusive, for each way in which the run tested less than it should have.
fn coverage_doubts(history: &History, conduct: &Conduct, coverage: &Coverage, plan: &Plan) -> Vec<Doubt> {
    let mut doubts = shortfalls(conduct, &coverage.adjust(plan));
    doubts.extend(Note::incomplete_faults(history).map(|it| DoubtKind::FaultHadNoEffect.because(it)));
    if conduct.cut_short.is_none() {
        doubts.extend(coverage.doubt().map(|it| DoubtKind::SituationMissed.because(it)));
        doubts.extend(sessions::never_moved(history));
    }
    doubts
}

fn print(brief: &Brief, examined: &Examined) {
    let outcome = examined.assessment.validity();
    let verdict = Vec::from_iter(brief.lines().iter().map(|line| one_line(line))).join("\n");
    let coverage = examined.coverage.summary().join("\n");
    match outcome {
        // End with the next command.
        Validity::Invalid => nemesis::say!("\n{coverage}\n\n{verdict}"),
        Validity::Valid | Validity::Unknown => nemesis::say!("\n{verdict}\n\n{coverage}"),
    }
    let again = &examined.metadata.again;
    if !again.is_empty() && outcome != Validity::Valid && examined.details.follow_up.replay.is_none() {
        nemesis::say!("reproduce with: {again}");
    }
}

/// Writes `results.json` and the reports.
fn save(dir: &Path, input: ReportInput<'_>, examined: &Examined, brief: &Brief) -> Result<()> {
    let Examined {
        metadata,
        check,
        conduct,
        coverage,
        assessment,
        anomalies,
        details,
        scripts,
    } = examined;
    for (index, script) in scripts.iter().enumerate() {
        write_whole(&dir.join(script_file(index)), &serde_json::to_vec_pretty(script)?)?;
    }
    let (history, outcome) = (input.history, assessment.validity());
    let header = history.header();
    let mut notes = details.follow_up.notes.clone();
    if let (Validity::Valid, Some(analysis)) = (outcome, check.analysis()) {
        notes.extend(checker::internal::notes(history, analysis));
    }
    let results = Results {
        ordeal: results::VERSION,
        valid: outcome,
        sentence: brief.sentence(),
        proof: brief.proof(),
        test: metadata.test.clone(),
        started: header.started.clone(),
        seed: header.seed,
        settings: metadata.settings.iter().cloned().collect(),
        versions: metadata.versions.iter().cloned().collect(),
        anomalies: anomalies.clone(),
        findings: assessment.findings.clone(),
        doubts: assessment.listed_doubts(),
        reasons: Some(assessment.doubts().to_vec()),
        notes,
        violation: check
            .analysis()
            .and_then(|it| Violation::of(it, conduct, details.diagnosis.as_ref())),
        cause: input.run.cause.clone(),
        diagnosis: details.diagnosis.as_ref(),
        analysis: check,
        conduct,
        coverage,
        situations: Some(coverage.situations.clone()),
        figures: report::figures(&input),
        again: metadata.again.clone(),
    };
    write(dir, &results, &input, details, brief)
}

fn complain_unsaved(dir: &Path, error: &anyhow::Error) {
    let causes = error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    let fix = match causes
        .map(std::io::Error::kind)
        .any(|kind| kind == ErrorKind::StorageFull)
    {
        true => "make room",
        false => "fix that",
    };
    nemesis::complain!("{error:#}; {fix}, then run `workloads analyze {}`", dir.display());
}

/// Writes the results and every report format.
fn write(
    dir: &Path,
    results: &Results<'_>,
    input: &ReportInput<'_>,
    details: &Details,
    brief: &Brief,
) -> Result<()> {
    let results = json::to_vec(results).context("results.json")?;
    write_whole(&dir.join("results.json"), &results)?;
    write_whole(
        &dir.join("report.html"),
        report::html_with(input, details).as_bytes(),
    )?;
    write_whole(&dir.join("over-time.svg"), report::plot(input).as_bytes())?;
    write_whole(
        &dir.join("junit.xml"),
        report::junit_with(input, brief).as_bytes(),
    )?;
    write_whole(
        &dir.join("summary.md"),
        report::summary_with(input, brief).as_bytes(),
    )
}

/// Checks a history. After a signal the check gets [`MOMENT`] to finish; if it does not, this returns the result of
/// a quick check and the signal's name.
fn checked(
    history: &Arc<History>,
    options: CheckOptions,
    program: Option<&ProgramCommand>,
    signals: Option<&Signals>,
) -> Result<(Analysis, Option<String>)> {
    let Some(signals) = signals else {
        return Ok((consistency::check(history, &options, program)?, None));
    };
    let (sender, found) = mpsc::channel();
    let (theirs, wanted, command) = (history.clone(), options.clone(), program.cloned());
    let work = move || drop(sender.send(consistency::check(&theirs, &wanted, command.as_ref())));
    thread::Builder::new()
        .name("check".into())
        .spawn(work)
        .context("cannot start the checker")?;
    let mut give_up = None;
    loop {
        match found.recv_timeout(LOOK_UP) {
            Ok(analysis) => return Ok((analysis?, None)),
            Err(RecvTimeoutError::Disconnected) => bail!("the checker panicked: see above"),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if let Some(name) = signals.came()
            && Instant::now() > *give_up.get_or_insert_with(|| Instant::now() + MOMENT)
        {
            // The thread cannot be cancelled and runs until the program exits. Do a quick check alongside it.
            let options = CheckOptions {
                time_limit: Some(GLANCE),
                threads: Some(1),
                explain: Explain::Prefix,
                ..options
            };
            let mut analysis = consistency::check(history, &options, program)?;
            if let Verdict::Unknown(limit @ Limit::Time { .. }) = &mut analysis.verdict {
                *limit = Limit::Stopped;
            }
            return Ok((analysis, Some(name)));
        }
    }
}

/// Jepsen's last line, which scripts look for.
#[must_use]
pub fn last_line(code: u8) -> &'static str {
    Grade::of_exit_code(code).last_line()
}

/// The last line to print for the run in `dir`. A run exits with 0 both if it found nothing and if it found only known
/// bugs, so for that exit code the stored results are read to tell the two cases apart.
pub(crate) fn closing_line(code: u8, dir: &Path) -> &'static str {
    let stored = || {
        <results::Results>::read(dir)
            .ok()
            .map(|it| it.assessment().grade())
    };
    let grade = Grade::of_exit_code(code);
    grade
        .is_pass()
        .then(stored)
        .flatten()
        .unwrap_or(grade)
        .last_line()
}

/// Checks a recorded run again, given its directory or its `history.jsonl`.
///
/// # Errors
/// When there is no history there, it cannot be read, or the files cannot be written.
pub fn analyze(path: &Path, check_limit: Duration) -> Result<u8> {
    analyze_with(path, check_limit, false)
}

/// Like [`analyze`]. With `runs_program`, a user's own workload is checked by the program in the run's folder.
pub(crate) fn analyze_with(path: &Path, check_limit: Duration, runs_program: bool) -> Result<u8> {
    let dir = if path.is_dir() {
        path
    } else {
        path.parent().unwrap_or(Path::new("."))
    };
    if !dir.join("history.jsonl").is_file() || (path.is_file() && !path.ends_with("history.jsonl")) {
        bail!(
            "{} is not a run: give a run directory or its history.jsonl",
            path.display()
        );
    }
    let program = runs_program.then(|| program_copy::open(dir)).transpose()?;
    let code = conclude(dir, check_limit, program.as_ref(), None)?;
    report_is_in(dir);
    nemesis::say!("{}", closing_line(code, dir));
    Ok(code)
}

/// Prints the report's path, if the report exists.
pub(super) fn report_is_in(folder: &Path) {
    let report = folder.join("report.html");
    if report.is_file() {
        nemesis::say!("report: {}", report.display());
    }
}

fn run_info(dir: &Path, history: &History, examined: &Examined) -> RunInfo {
    let Examined {
        metadata,
        conduct,
        details,
        ..
    } = examined;
    let header = history.header();
    let started = header.started.clone().unwrap_or_default();
    let window = details
        .diagnosis
        .as_ref()
        .map(|it| it.failure)
        .and_then(|(from, to)| {
            let zero: jiff::Timestamp = started.parse().ok()?;
            let at = |nanos: Nanos| {
                zero.checked_add(jiff::SignedDuration::from_nanos(
                    nanos.0.min(i64::MAX as u64) as i64
                ))
            };
            Some((
                at(from).ok()?.checked_sub(LOG_WINDOW).ok()?,
                at(to).ok()?.checked_add(LOG_WINDOW).ok()?,
            ))
        });
    let nodes = header.nodes.iter().enumerate().map(|(place, name)| NodeReport {
        name: name.clone(),
        address: metadata.addresses.get(place).cloned().unwrap_or_default(),
        log_path: format!("{name}/node.log"),
        log: excerpt(dir, name, window),
    });
    let faults = conduct.faults.iter().map(|fault| FaultSpan {
        kind: fault.kind.clone(),
        description: fault.description.clone(),
        from: Nanos(fault.from_ns),
        to: fault.to_ns.map(Nanos),
        bit: fault.bit,
        seen: fault.seen.clone(),
        healed: fault.healed,
        seen_healed: fault.seen_healed.clone(),
    });
    let mut notes = metadata.notes.clone();
    if let Some(why) = &conduct.cut_short {
        let load_end = Nanos(conduct.load_end_ns);
        notes.push(format!("The run was cut short at {load_end}: {why}"));
    }
    notes.extend(conduct.troubles.iter().cloned());
    let refused = conduct.faults.iter().filter(|fault| !fault.applied);
    notes.extend(refused.map(|fault| {
        let at = Nanos(fault.from_ns);
        format!("{} was skipped at {at}: {}", fault.description, fault.seen)
    }));
    let mut files = vec![
        "history.jsonl".to_owned(),
        "results.json".to_owned(),
        "junit.xml".to_owned(),
        "summary.md".to_owned(),
        "over-time.svg".to_owned(),
    ];
    if dir.join("test.toml").is_file() {
        files.push("test.toml".to_owned());
    }
    RunInfo {
        available: conduct.available,
        name: metadata.test.clone(),
        started,
        seed: header.seed,
        length: Nanos(conduct.end_ns),
        load_end: (conduct.load_end_ns > 0).then_some(Nanos(conduct.load_end_ns)),
        command: metadata.again.clone(),
        settings: metadata.settings.clone(),
        versions: metadata.versions.clone(),
        nodes: nodes.collect(),
        node_states: node_states(conduct),
        faults: faults.collect(),
        anomalies: examined.anomalies.clone(),
        cause: (details.diagnosis.as_ref()).map(|diagnosis| diagnosis.summary.clone()),
        doubts: examined.assessment.listed_doubts(),
        notes,
        files,
    }
}

/// Each node's role over time.
fn node_states(conduct: &Conduct) -> Vec<NodeState> {
    let mut states = Vec::new();
    for (place, (from, standing)) in conduct.standings.iter().enumerate() {
        let later = conduct.standings[place + 1..]
            .iter()
            .find(|(_, other)| other.node == standing.node);
        states.push(NodeState {
            node: standing.node.clone(),
            from: Nanos(*from),
            to: Nanos(later.map_or(conduct.end_ns, |(at, _)| *at)),
            role: match standing.role {
                Role::Leader => report::Role::Leader,
                Role::Follower => report::Role::Follower,
                Role::Silent => report::Role::Silent,
            },
            note: standing
                .term
                .map_or_else(String::new, |term| format!("term {term}")),
        });
    }
    states
}

/// The time span of the operations in the counterexample.
fn violation(analysis: &Analysis) -> Option<(Nanos, Nanos)> {
    let Verdict::Illegal(found) = &analysis.verdict else {
        return None;
    };
    let from = found
        .operations
        .iter()
        .map(|operation| operation.invoked_at)
        .min()?;
    let ends = found.operations.iter().filter(|operation| !operation.weakened);
    let to = ends
        .filter_map(|operation| operation.completed_at)
        .max()
        .unwrap_or(found.prefix.last_time);
    Some((from, to))
}

/// The relevant part of a log. A missing log gives an empty excerpt.
fn excerpt(dir: &Path, node: &str, window: Option<(jiff::Timestamp, jiff::Timestamp)>) -> LogExcerpt {
    let path = dir.join(node).join("node.log");
    match File::open(&path).and_then(|file| LogExcerpt::read_in(file, window, &simulation::log_zone(dir))) {
        Ok(excerpt) => excerpt,
        Err(error) if error.kind() == ErrorKind::NotFound => LogExcerpt::default(),
        Err(error) => LogExcerpt {
            tail: vec![format!("{}: {error}", path.display())],
            ..LogExcerpt::default()
        },
    }
}

/// The kernel release, from `/proc`.
pub(crate) fn kernel() -> String {
    fs::read_to_string("/proc/sys/kernel/osrelease")
        .map_or_else(|_| "unknown".into(), |text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A history that is too hard to check: a subset sum without a solution. A counter reads 4 n + 2 while many
    /// multiples of 4 and a single 1 are being added.
    fn too_hard() -> String {
        let event = |index: usize, process: usize, kind: &str, f: &str, value: serde_json::Value| json!({ "index": index, "time": index, "process": process, "type": kind, "f": f, "value": value });
        let mut lines = vec![json!({ "ordeal": 1, "model": "counter" })];
        let mut add = |process, kind, f, value| lines.push(event(lines.len() - 1, process, kind, f, value));
        (2..10_000).for_each(|n| add(n, "invoke", "add", json!(n * n % 99_991 * 4 + 4)));
        add(1, "invoke", "add", json!(1));
        add(0, "invoke", "read", json!(null));
        add(0, "ok", "read", json!(123_456_790));
        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    #[test]
    fn a_check_ends_soon_after_somebody_asked_to_end_and_says_so() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("history.jsonl");
        fs::write(&path, too_hard()).expect("written");
        let history = Arc::new(History::open(&path, &Default::default()).expect("a history"));
        let options = CheckOptions {
            time_limit: Some(Duration::from_secs(3600)),
            ..CheckOptions::default()
        };
        let (analysis, name) =
            checked(&history, options, None, Some(&Signals::after("Ctrl-C"))).expect("checked");
        assert_eq!(name.as_deref(), Some("Ctrl-C"));
        assert!(
            matches!(analysis.verdict, Verdict::Unknown(Limit::Stopped)),
            "{:?}",
            analysis.verdict
        );
        // A check that finishes within the grace period is not reported as interrupted.
        fs::write(&path, "{\"ordeal\":1,\"model\":\"register\"}\n").expect("written");
        let history = Arc::new(History::open(&path, &Default::default()).expect("a history"));
        let (_, name) = checked(
            &history,
            CheckOptions::default(),
            None,
            Some(&Signals::after("Ctrl-C")),
        )
        .expect("checked");
        assert_eq!(name, None);
    }

    #[test]
    fn a_violation_is_reported_even_if_results_cannot_be_written() {
        let dir = tempfile::tempdir().expect("a folder");
        let history = dir.path().join("history.jsonl");
        // Make writing `results.json` fail, by putting a directory in the place of its temporary file.
        fs::create_dir(dir.path().join("results.part")).expect("a folder");
        fs::write(&history, suspicion::judged(&suspicion::STALE)).expect("written");
        let limit = Duration::from_secs(60);
        assert_eq!(conclude(dir.path(), limit, None, None).expect("a verdict"), 1);
        fs::write(&history, suspicion::judged(&suspicion::STALE[..2])).expect("written");
        assert!(conclude(dir.path(), limit, None, None).is_err());
    }
}
