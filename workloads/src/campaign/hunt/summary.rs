//! The result of a hunt: its verdict, `hunt.json`, and the text for the terminal.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;

use super::args::HuntArgs;
use super::crash::CrashStage;
use super::experiment::{Entry, Experiment, Scenario};
use super::observe::{Behaviours, Kind};
use super::reach::{self, Row};
use super::search::Search;
use super::space::Space;
use crate::analysis::count;
use crate::campaign::bugs::Bugs;
use crate::campaign::reduce::Reduced;
use crate::campaign::{Tally, Verdict};

/// A hunt passes only if at least one run in this many was valid.
const VALID_OF: usize = 3;

/// The state of the search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Running,
    Finished,
    Interrupted,
    /// It gave up, because run after run had no verdict.
    Broken,
}

/// The verdict of a hunt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Outcome {
    Valid,
    Invalid,
    Unknown,
    Error,
}

/// An invalid run.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Finding {
    /// How long the hunt had searched when the run ended.
    pub(super) seconds: f64,
    /// The run's number, from 1.
    pub(super) run: usize,
    pub(super) anomaly: Option<String>,
    pub(super) sentence: String,
    scenario: Scenario,
    workload: String,
    nodes: u8,
    /// The families of the faults that took effect.
    faults: Vec<String>,
    folder: Option<PathBuf>,
    pub(super) report: Option<PathBuf>,
    reproduce: String,
    reduced: Option<Reduced>,
}

/// The number of scenarios that were begun, by the result of their run.
#[derive(Debug, Default, Serialize)]
struct ScenarioTally {
    /// The run was valid or invalid.
    conclusive: usize,
    /// The run was unknown only because some of its faults did not take effect.
    valid_in_part: usize,
    /// The run was unknown for another reason, or had no verdict.
    inconclusive: usize,
}

impl ScenarioTally {
    fn of(past: &[Entry]) -> Self {
        let mut tally = Self::default();
        for entry in past {
            let count = match entry.trial.verdict {
                Verdict::Valid | Verdict::Illegal => &mut tally.conclusive,
                Verdict::Unknown(_) if entry.has_passed() => &mut tally.valid_in_part,
                Verdict::Unknown(_) | Verdict::Broken(_) => &mut tally.inconclusive,
            };
            *count += entry.scenarios().count();
        }
        tally
    }
}

/// The contents of `hunt.json`; `docs/reference/hunt.md` describes the fields.
#[derive(Debug, Serialize)]
pub(super) struct Summary<'a> {
    pub(super) system: String,
    seed: u64,
    pub(super) verdict: Outcome,
    pub(super) sentence: String,
    finished: bool,
    runs: usize,
    seconds: f64,
    budget_s: f64,
    needed_s: Option<f64>,
    finding: Option<Finding>,
    pub(super) findings: Vec<Finding>,
    #[serde(flatten)]
    pub(super) bugs: Bugs,
    #[serde(skip_serializing_if = "Option::is_none")]
    crash: Option<CrashStage>,
    tally: Tally,
    scenario_tally: ScenarioTally,
    operations: u64,
    workloads: BTreeMap<String, usize>,
    scenarios: BTreeMap<String, usize>,
    nodes: BTreeMap<String, usize>,
    faults: BTreeMap<String, usize>,
    failover_ms: Option<u64>,
    reach: Vec<Row>,
    pub(super) skipped: Vec<String>,
    behaviours: BTreeMap<Kind, usize>,
    /// After each run: the seconds searched, and the behaviours seen.
    coverage: Vec<(f64, usize)>,
    #[serde(skip)]
    pub(super) past: &'a [Entry],
}

impl<'a> Summary<'a> {
    pub(super) fn of(
        system: String,
        args: &HuntArgs,
        space: &Space,
        past: &'a [Entry],
        out: &Path,
        end: End,
    ) -> Self {
        let (mut behaviours, mut coverage, mut faults) = (Behaviours::default(), Vec::new(), BTreeMap::new());
        for entry in past {
            behaviours.extend(&entry.observation.new);
            coverage.push((entry.elapsed_s, behaviours.count()));
            for (family, count) in &entry.observation.faults {
                *faults.entry(family.clone()).or_default() += count;
            }
        }
        let judged = || past.iter().filter(|entry| !entry.is_broken());
        let runs_by = |name: &dyn Fn(&Experiment) -> String| {
            let mut runs = BTreeMap::new();
            judged().for_each(|entry| *runs.entry(name(&entry.experiment)).or_default() += 1);
            runs
        };
        let mut scenarios = BTreeMap::new();
        for scenario in judged().flat_map(Entry::scenarios) {
            *scenarios.entry(scenario.name()).or_default() += 1;
        }
        let seconds = past.last().map_or(0.0, |entry| entry.elapsed_s);
        let search = Search::new(space, args, past, Duration::MAX);
        let (rest, time) = search.forecast();
        let is_known = judged().next().is_some() && !rest.is_empty();
        let invalid = (1..).zip(past).filter(|(_, entry)| entry.is_new_finding());
        let findings: Vec<Finding> = invalid.map(|(run, entry)| Finding::of(run, entry, out)).collect();
        let (verdict, sentence) = verdict(past, !space.sizes[0].all().is_empty(), end);
        let crash = CrashStage::read(out);
        let (verdict, sentence) = match crash.as_ref().and_then(CrashStage::sentence) {
            Some(found) if findings.is_empty() => (Outcome::Invalid, found),
            _ => (verdict, sentence),
        };
        let found = past
            .iter()
            .filter(|entry| entry.trial.has_finding())
            .filter_map(|entry| entry.folder(out));
        let folders = crash.iter().filter_map(CrashStage::folder).chain(found);
        let needed_s = is_known.then(|| (seconds + time.as_secs_f64()).round());
        let more = match needed_s.filter(|needed| *needed > args.budget.as_secs_f64()) {
            _ if verdict == Outcome::Invalid && !args.keep_going => "use --keep-going".to_owned(),
            _ if verdict == Outcome::Error => "run `workloads doctor`".to_owned(),
            _ if end != End::Finished => "let the hunt finish".to_owned(),
            _ if args.runs.is_some_and(|runs| past.len() >= runs as usize) => "increase --runs".to_owned(),
            Some(needed) => format!("use --budget {}m", advised_minutes(needed)),
            None => "increase --budget".to_owned(),
        };
        let mut reach = reach::goals(&search, space, past, &more);
        reach.extend(reach::lists(space, past, &rest, &more));
        Self {
            bugs: Bugs::read(folders, &space.config.known_bugs()),
            crash,
            system,
            seed: args.seed,
            verdict,
            sentence,
            finished: matches!(end, End::Finished | End::Broken),
            runs: past.len(),
            seconds,
            needed_s,
            budget_s: args.budget.as_secs_f64(),
            finding: findings.first().cloned(),
            findings,
            tally: Tally::of(past.iter().map(|entry| &entry.trial)),
            scenario_tally: ScenarioTally::of(past),
            operations: past.iter().map(|entry| entry.trial.operations).sum(),
            workloads: runs_by(&|it| it.workload.clone()),
            scenarios,
            nodes: runs_by(&|it| it.nodes.to_string()),
            failover_ms: past
                .iter()
                .filter_map(|entry| entry.observation.failover_ms)
                .max(),
            skipped: reach.iter().filter_map(Row::skipped).collect(),
            reach,
            faults,
            behaviours: behaviours.counts(),
            coverage,
            past,
        }
    }

    pub(super) fn exit_code(&self) -> u8 {
        match self.verdict {
            Outcome::Valid => 0,
            Outcome::Invalid => 1,
            Outcome::Unknown => 2,
            Outcome::Error => 255,
        }
    }

    /// What to do, if the budget does not suffice for the sweep.
    pub(super) fn shortfall(&self) -> Option<String> {
        let needed = self.needed_s.filter(|needed| *needed > self.budget_s)?;
        Some(format!(
            "too short to try every scenario and feature once in this system; that needs about --budget {}m",
            advised_minutes(needed)
        ))
    }

    /// The totals, by topic.
    pub(super) fn facts(&self) -> Vec<(&'static str, String)> {
        let failover = self
            .failover_ms
            .map(|millis| format!("{:.1} s", millis as f64 / 1e3));
        let mut facts = vec![
            ("Runs", self.tally.line()),
            (
                "Crash states",
                self.crash.as_ref().map(CrashStage::line).unwrap_or_default(),
            ),
            ("Operations", count(self.operations)),
            ("Slowest failover", failover.unwrap_or_default()),
        ];
        facts.retain(|(_, text)| !text.is_empty());
        facts
    }

    /// The cells of the closing table, its heading first.
    pub(super) fn table(&self) -> impl Iterator<Item = [String; 3]> {
        let heading = ["goal", "reached", "missed, and the remedy"].map(str::to_owned);
        std::iter::once(heading).chain(self.reach.iter().map(Row::cells))
    }

    /// The closing lines for the terminal.
    pub(super) fn text(&self) -> String {
        let mut lines: Vec<String> = (self.facts().iter())
            .map(|(topic, text)| format!("{topic}: {text}"))
            .collect();
        lines.push(String::new());
        for [name, reached, missed] in self.table() {
            lines.push(format!("{name:18} {reached:>9}  {missed}").trim_end().to_owned());
        }
        lines.push(format!("\n{}", self.sentence));
        for finding in &self.findings {
            lines.push(format!(
                "  run {}: {}",
                finding.run,
                nemesis::out::one_line(&finding.sentence)
            ));

            lines.extend(
                (finding.report.iter()).map(|report| format!("{:11}its report: {}", "", report.display())),
            );
            lines.extend(
                finding
                    .reduced
                    .iter()
                    .map(|reduced| format!("{:11}{}", "", reduced.sentence())),
            );
        }
        lines.extend(self.bugs.to_string().lines().map(str::to_owned));
        lines.join("\n")
    }
}

impl Finding {
    fn of(run: usize, entry: &Entry, out: &Path) -> Self {
        let folder = entry.folder(out);
        Self {
            seconds: entry.elapsed_s,
            run,
            anomaly: entry.trial.anomaly.clone(),
            sentence: entry.trial.sentence.clone(),
            scenario: entry.failed_in(),
            workload: entry.experiment.workload.clone(),
            nodes: entry.experiment.nodes,
            faults: entry.observation.faults.keys().cloned().collect(),
            report: folder.as_ref().map(|folder| folder.join("report.html")),
            reproduce: entry.trial.again.clone(),
            reduced: folder.as_deref().and_then(Reduced::read),
            folder,
        }
    }
}

/// The verdict and its reason. Some plans are too harsh to give a conclusive run, so a few unknown runs still allow a
/// pass.
pub(super) fn verdict(past: &[Entry], has_faults: bool, end: End) -> (Outcome, String) {
    // A run with a known bug counts neither for a pass nor against one.
    let others = || past.iter().filter(|entry| !entry.is_finding());
    let known = past.len() - others().count();
    let valid = || past.iter().filter(|entry| entry.has_passed());
    let last_failure = past.iter().rfind(|entry| !entry.has_passed());
    let why = last_failure.map_or_else(String::new, |entry| entry.trial.verdict.describe(None));
    let unknown = |reason: &str| (Outcome::Unknown, format!("UNKNOWN: {reason}"));
    let decided = families(valid());
    let undecided = Vec::from_iter(&families(others()) - &decided);
    if let Some(first) = past.iter().find(|entry| entry.is_new_finding()) {
        let anomaly = first.trial.anomaly.as_deref().unwrap_or("a violation");
        (
            Outcome::Invalid,
            format!("INVALID: found {anomaly} after {:.1} s", first.elapsed_s),
        )
    } else if end == End::Broken
        || end == End::Finished && !past.is_empty() && past.iter().all(Entry::is_broken)
    {
        let sentence =
            format!("ERROR: the runs failed; check the system with `workloads doctor`. The last had {why}");
        (Outcome::Error, sentence)
    } else if end != End::Finished || past.is_empty() {
        unknown("nothing was found so far, but the hunt is not finished")
    } else if let Some(number) = past
        .iter()
        .position(|entry| entry.observation.unrecovered && !entry.is_finding())
    {
        unknown(&format!(
            "run {} ended while the system had not recovered; repeat it with a longer --extend-to or --time-limit: {}",
            number + 1,
            past[number].trial.again
        ))
    } else if let Some(number) = past.iter().position(Entry::leaves_rule_open) {
        unknown(&format!(
            "run {} may have broken the rule. {}",
            number + 1,
            past[number].trial.sentence
        ))
    } else if known == past.len() {
        unknown("every run met a known bug; leave out its fault or workload with --except")
    } else if valid().count() * VALID_OF < others().count() {
        unknown(&format!(
            "only {} of {} runs were valid. The last of the others: {why}",
            valid().count(),
            past.len()
        ))
    } else if has_faults && decided.is_empty() {
        unknown("no run with faults was valid; increase --budget or --runs")
    } else if undecided.len() > decided.len() {
        unknown(&format!(
            "every run with {} was inconclusive; increase --budget or --runs",
            undecided.join(" or ")
        ))
    } else {
        let mut sentence = format!(
            "VALID: no {}violation in {} runs, of which {} were conclusive",
            if others().any(|entry| entry.trial.has_finding()) {
                "new "
            } else {
                ""
            },
            past.len() - known,
            valid().count()
        );
        if known > 0 {
            sentence += &format!(". {known} more met known bugs, and do not count as passes");
        }
        if !undecided.is_empty() {
            sentence += &format!(". Every run with {} was inconclusive", undecided.join(" or "));
        }
        (Outcome::Valid, sentence)
    }
}

/// A budget for a sweep that is expected to take `seconds`. It has a margin, since a larger budget has longer runs.
fn advised_minutes(seconds: f64) -> f64 {
    (seconds * 1.15 / 60.0).ceil()
}

/// The families of the faults that took effect in these runs.
fn families<'a>(runs: impl Iterator<Item = &'a Entry>) -> BTreeSet<&'a str> {
    let faults = runs.flat_map(|entry| entry.observation.faults.keys());
    faults.map(String::as_str).collect()
}

/// The name of a run in the progress display.
pub(super) fn label(number: usize, experiment: &Experiment) -> String {
    let nodes = format!(
        "{} node{}",
        experiment.nodes,
        if experiment.nodes == 1 { "" } else { "s" }
    );
    let mut scenarios = experiment.scenario.name();
    if !experiment.later.is_empty() {
        scenarios += &format!(" +{}", experiment.later.len());
    }
    format!("{number:>4}  {scenarios:16} {:13} {nodes:7}", experiment.workload)
}

/// The progress line of a finished run.
pub(super) fn line(number: usize, entry: &Entry) -> String {
    let (seconds, observation) = (entry.elapsed_s as u64, &entry.observation);
    format!(
        "{:>3}:{:02} {} {:>3} faults  {}{}",
        seconds / 60,
        seconds % 60,
        label(number, &entry.experiment),
        observation.faults.values().sum::<usize>(),
        result(entry),
        (entry.experiment.load.get("param")).map_or(String::new(), |params| format!("  ({params})"))
    )
}

/// The verdict of a run with the start of its reason; the report has all of it.
pub(super) fn result(entry: &Entry) -> String {
    match &entry.trial.verdict {
        Verdict::Unknown(_) if entry.is_finding() => entry.trial.anomaly.clone().unwrap_or_default(),
        Verdict::Unknown(reasons) => {
            let first = reasons
                .first()
                .and_then(|reason| reason.trim_start_matches("Unknown: ").split([':', ';']).next());
            let word = if entry.has_passed() {
                "valid in part"
            } else {
                "unknown"
            };
            format!("{word}: {}", nemesis::out::one_line(first.unwrap_or_default()))
        }
        _ => nemesis::out::one_line(&entry.trial.line()),
    }
}
