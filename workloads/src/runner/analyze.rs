//! The end of a run: checks its history, prints the verdict, writes the reports, and picks the exit code.
//!
//! A run that has just ended and one that is analyzed again later take the same path: all input comes from
//! `history.jsonl` and the logs next to it.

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
use crate::analysis::findings::CheckedRun;
use crate::analysis::{Conduct, Coverage, Diagnosis, Finding, Note, Plan, Role, diagnose, doubts, incidents};
use crate::analysis::{consistency, rule};
use crate::exercise::{Script, script_file};
use crate::finding::{self, KnownBug};
use crate::record::folder::write_whole;
use crate::record::results::{Validity, Violation};
use crate::record::{program_copy, results};
use crate::report::{
    self, Brief, Details, FaultSpan, LogExcerpt, NodeReport, NodeState, OnsetDetails, ReportInput, RunInfo,
    RunOutcome,
};
use crate::simulation;
use crate::system::ProgramCommand;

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
struct Assessment {
    metadata: RunMetadata,
    check: Check,
    conduct: Conduct,
    coverage: Coverage,
    findings: Vec<finding::Finding>,
    /// For the workload `exercise`, the script of each finding.
    scripts: Vec<Script>,
    anomalies: Vec<Finding>,
    doubts: Vec<String>,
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
    let assessment = assess(dir, &history, check_limit, program, signals)?;
    let run = run_info(dir, &history, &assessment);
    let input = ReportInput {
        history: &history,
        analysis: assessment.check.analysis(),
        run: &run,
    };
    let (outcome, brief) = (
        assessment.details.outcome(&input),
        Brief::with(&input, &assessment.details),
    );
    // Print first, so that a full disk cannot suppress the verdict.
    print(&brief, outcome, &assessment);
    match save(dir, input, &assessment, &brief) {
        Err(error) if outcome == RunOutcome::Invalid => complain_unsaved(dir, &error),
        saved => saved?,
    }
    Ok(match outcome {
        RunOutcome::Valid => 0,
        RunOutcome::Invalid if assessment.details.follow_up.known.is_none() => 1,
        // Known bugs do not fail a run, but it must still be conclusive.
        RunOutcome::Invalid if assessment.doubts.is_empty() => 0,
        RunOutcome::Invalid | RunOutcome::Unknown => 2,
    })
}

/// Checks the history, then looks for what else makes the run invalid or inconclusive, and for a cause.
fn assess(
    dir: &Path,
    history: &Arc<History>,
    check_limit: Duration,
    program: Option<&ProgramCommand>,
    signals: Option<&Signals>,
) -> Result<Assessment> {
    let options = |limit| CheckOptions {
        time_limit: Some(limit),
        ..CheckOptions::default()
    };
    let exercised = Exercised::of(history);
    let mut details = Details {
        dumps: exercised.as_ref().map(Exercised::check),
        ..Details::default()
    };
    let mut rule_notes = Vec::new();
    let (check, interrupted) = if let Some(dumps) = details.dumps {
        (Check::Dumps(dumps), None)
    } else {
        let (mut analysis, interrupted) = checked(history, options(check_limit), program, signals)?;
        if let Some(command) = program.filter(|_| interrupted.is_none()) {
            rule_notes = rule::review_violation(command, history, &mut analysis);
        }
        (Check::Model(Box::new(analysis)), interrupted)
    };
    let analysis = check.analysis();
    let verdict = analysis.map(|it| &it.verdict);
    let (mut metadata, unread) = RunMetadata::of(history.header());
    let conduct = Conduct::of(history);
    let coverage = Coverage::of(history);
    let failed_at = analysis.and_then(violation).map(|(_, at)| at);
    // Reading the logs is slow, so skip it unless something went wrong.
    let is_suspicious = failed_at.is_some() || conduct.cut_short.is_some() || !conduct.crashes.is_empty();
    if is_suspicious {
        details.logs = node_logs::digests(dir, history, &conduct, failed_at);
    }
    let last_log_line = |node: &str| details.crash_quote(node, &excerpt(dir, node, None).tail);
    let (incidents, unrecovered) = incidents(history, &conduct, &coverage, last_log_line);
    let mut anomalies: Vec<Finding> = incidents.into_iter().map(|incident| incident.finding).collect();

    let mut doubts = doubts(&conduct, &coverage.adjust(&metadata.plan));
    doubts.extend(Note::incomplete_faults(history));
    doubts.extend(coverage.doubt().filter(|_| conduct.cut_short.is_none()));
    // List a failure to recover first, since it explains missing operations and faults. List it last if a node exited
    // or the run was cut short, since that explains more.
    let is_root = conduct.cut_short.is_none() && conduct.crashes.is_empty() && conduct.suspect.is_empty();
    let place = if is_root { 0 } else { doubts.len() };
    doubts.splice(place..place, unrecovered);
    doubts.extend(unread);
    if let Some(exercised) = &exercised {
        // These end the load, and so explain the faults that are missing.
        let first = exercised.doubts();
        doubts.retain(|it| !first.contains(it));
        doubts.splice(..0, first);
        rule_notes.extend(exercised.notes());
    }
    if history.operations().len() == 0 && doubts.is_empty() {
        doubts.push("the history has no operations".to_owned());
    }
    if let Some(name) = &interrupted {
        doubts.push(format!(
            "the check was cut short: {name}. Repeat it with `workloads analyze {}`",
            dir.display()
        ));
    }

    if let (Some(violated), Some(analysis)) = (&conduct.violated, analysis) {
        // After Ctrl-C, allow only a quick check.
        let (limit, signals) = match interrupted {
            Some(_) => (GLANCE, None),
            None => (check_limit, signals),
        };
        let check = |part| Some(checked(&Arc::new(part), options(limit), program, signals).ok()?.0);
        match suspicion::proved(history, analysis, violated, check) {
            Some(sentence) => anomalies.push(Finding {
                kind: "violation".into(),
                sentence,
            }),
            None => doubts.extend(suspicion::left(analysis, violated)),
        }
    }
    if let (Some(command), Some(Verdict::Linearizable(_)), []) = (program, verdict, &doubts[..]) {
        let is_interrupted = || signals.and_then(Signals::came).is_some();
        let review = rule::review_pass(command, history, check_limit, &is_interrupted)?;
        doubts.extend(review.doubt);
        rule_notes.extend(review.notes);
    }
    let has_findings = !anomalies.is_empty() || !doubts.is_empty();
    if has_findings && !is_suspicious {
        details.logs = node_logs::digests(dir, history, &conduct, None);
    }
    // The finding of a crash has its fatal line. The nodes survived their other errors.
    let errors: Vec<String> = details
        .logs
        .values()
        .filter(|_| conduct.crashes.is_empty())
        .flat_map(|log| log.complaints.clone())
        .collect();
    details.diagnosis = diagnose(history, verdict, &conduct, &anomalies, &errors);
    let known = &metadata.known_bugs;
    let mut findings = Vec::new();
    if let Some(diagnosis) = &mut details.diagnosis {
        let run = CheckedRun {
            history,
            analysis,
            conduct: &conduct,
            coverage: &coverage,
            anomalies: &anomalies,
            diagnosis,
            known,
            program: program.filter(|_| interrupted.is_none()),
            options: options(if interrupted.is_some() {
                GLANCE
            } else {
                check_limit
            }),
        };
        let unchecked;
        (findings, unchecked) = run.findings();
        doubts.extend(unchecked);
        follow_up::add_experiments(dir, &mut findings, diagnosis);
        super::control::apply(
            dir,
            known,
            &coverage.situations,
            signals,
            &mut findings,
            &mut doubts,
        );
    }
    let simulation = simulation::Record::read(dir)?;
    doubts.splice(..0, simulation.as_ref().and_then(|it| it.failure.clone()));
    details.follow_up = follow_up::of(dir, &findings, known, &doubts);
    details.follow_up.notes.splice(..0, rule_notes);
    if findings.is_empty() {
        details
            .follow_up
            .notes
            .extend(node_logs::exception_note(dir, history));
    }
    if let Some(simulation) = simulation {
        details
            .follow_up
            .notes
            .push(simulation.note(!findings.is_empty()));
        details.onset = simulation
            .onset
            .map(|it| OnsetDetails::read(it, dir, history.header()));
        metadata.again = simulation.again;
        metadata.notes.extend(simulation.notes);
    }
    Ok(Assessment {
        scripts: exercised
            .iter()
            .flat_map(|it| findings.iter().map(move |finding| it.script(finding)))
            .collect(),
        findings,
        details,
        metadata,
        check,
        conduct,
        coverage,
        anomalies,
        doubts,
    })
}

fn print(brief: &Brief, outcome: RunOutcome, assessment: &Assessment) {
    let verdict = Vec::from_iter(brief.lines().iter().map(|line| one_line(line))).join("\n");
    let coverage = assessment.coverage.summary().join("\n");
    match outcome {
        // End with the next command.
        RunOutcome::Invalid => nemesis::say!("\n{coverage}\n\n{verdict}"),
        RunOutcome::Valid | RunOutcome::Unknown => nemesis::say!("\n{verdict}\n\n{coverage}"),
    }
    let again = &assessment.metadata.again;
    if !again.is_empty() && outcome != RunOutcome::Valid && assessment.details.follow_up.replay.is_none() {
        nemesis::say!("reproduce with: {again}");
    }
}

/// Writes `results.json` and the reports.
fn save(dir: &Path, input: ReportInput<'_>, assessment: &Assessment, brief: &Brief) -> Result<()> {
    let Assessment {
        metadata,
        check,
        conduct,
        coverage,
        findings,
        anomalies,
        doubts,
        details,
        scripts,
    } = assessment;
    for (index, script) in scripts.iter().enumerate() {
        write_whole(&dir.join(script_file(index)), &serde_json::to_vec_pretty(script)?)?;
    }
    let (history, outcome) = (input.history, details.outcome(&input));
    let header = history.header();
    let mut notes = details.follow_up.notes.clone();
    if let (RunOutcome::Valid, Some(analysis)) = (outcome, check.analysis()) {
        notes.extend(checker::internal::notes(history, analysis));
    }
    let results = Results {
        ordeal: results::VERSION,
        valid: match outcome {
            RunOutcome::Valid => Validity::Valid,
            RunOutcome::Invalid => Validity::Invalid,
            RunOutcome::Unknown => Validity::Unknown,
        },
        sentence: brief.sentence(),
        test: metadata.test.clone(),
        started: header.started.clone(),
        seed: header.seed,
        settings: metadata.settings.iter().cloned().collect(),
        versions: metadata.versions.iter().cloned().collect(),
        anomalies: anomalies.clone(),
        findings: findings.clone(),
        doubts: doubts.clone(),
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
    match code {
        0 => "Everything looks good! ヽ(‘ー`)ノ",
        1 => "Analysis invalid! (ﾉಥ益ಥ）ﾉ ┻━┻",
        _ => "Errors occurred during analysis, but no anomalies found. ಠ~ಠ",
    }
}

/// The last line of the run or exploration in `dir`, which may have had known bugs despite its exit code 0.
pub(crate) fn closing_line(code: u8, dir: &Path) -> &'static str {
    let has_findings = |name: &&str| {
        let bytes = fs::read(dir.join(name)).unwrap_or_default();
        serde_json::from_slice(&bytes).is_ok_and(|it: serde_json::Value| it["findings"][0].is_object())
    };
    match code == 0 && ["results.json", "crash.json"].iter().any(has_findings) {
        true => "Only known bugs were found.",
        false => last_line(code),
    }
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

fn run_info(dir: &Path, history: &History, assessment: &Assessment) -> RunInfo {
    let Assessment {
        metadata,
        conduct,
        details,
        ..
    } = assessment;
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
        anomalies: assessment.anomalies.clone(),
        cause: (assessment.details.diagnosis.as_ref()).map(|diagnosis| diagnosis.summary.clone()),
        doubts: assessment.doubts.clone(),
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
