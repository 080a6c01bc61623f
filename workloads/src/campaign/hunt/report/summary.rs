//! The result of a hunt: its verdict, `hunt.json`, and the text for the terminal.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ordeal_judge::checklist::{Checklist, Row};
use ordeal_judge::count;
use ordeal_judge::search::{Contribution, End};
use ordeal_model::Grade;
use ordeal_model::functions::FunctionCoverage;
use serde::Serialize;

use super::checklist;
use super::verdict::{HuntVerdict, advised_minutes, needed_budget, verdict};
use crate::campaign::bugs::{Bug, Bugs};
use crate::campaign::hunt::Hunt;
use crate::campaign::hunt::runs::experiment::{Entry, Experiment, Scenario};
use crate::campaign::hunt::search::schedule::List;
use crate::campaign::hunt::search::{Choice, Search};
use crate::campaign::hunt::turns::{CrashStage, Turns};
use crate::campaign::reduce::Reduced;
use crate::campaign::{Results, Tally, Verdict};

/// An invalid run.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct HuntFinding {
    /// How long the hunt had searched when the run ended.
    pub(crate) seconds: f64,
    /// The run's number, from 1.
    pub(crate) run: usize,
    pub(crate) anomaly: Option<String>,
    pub(crate) sentence: String,
    scenario: Scenario,
    workload: String,
    nodes: u8,
    /// The families of the faults that took effect.
    faults: Vec<String>,
    folder: Option<PathBuf>,
    pub(crate) report: Option<PathBuf>,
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
pub(crate) struct Summary<'a> {
    pub(crate) system: String,
    seed: u64,
    pub(crate) verdict: HuntVerdict,
    #[serde(skip)]
    pub(crate) grade: Grade,
    pub(crate) sentence: String,
    finished: bool,
    runs: usize,
    seconds: f64,
    budget_s: f64,
    needed_s: Option<f64>,
    finding: Option<HuntFinding>,
    pub(crate) findings: Vec<HuntFinding>,
    #[serde(flatten)]
    pub(crate) bugs: Bugs,
    #[serde(skip_serializing_if = "Option::is_none")]
    crash: Option<CrashStage>,
    #[serde(skip)]
    pub(crate) functions: Option<FunctionCoverage>,
    tally: Tally,
    scenario_tally: ScenarioTally,
    operations: u64,
    workloads: BTreeMap<String, usize>,
    scenarios: BTreeMap<String, usize>,
    nodes: BTreeMap<String, usize>,
    faults: BTreeMap<String, usize>,
    failover_ms: Option<u64>,
    pub(crate) checklist: Checklist,
    /// The entries of the lists that no conclusive run has had, and what the hunt leaves out. A pass needs none of them.
    pub(crate) skipped: Vec<String>,
    /// How much of each list was tried, and how to try the rest.
    #[serde(skip)]
    tried: String,
    unreached_assertions: Vec<&'a str>,
    #[serde(skip)]
    pub(crate) past: &'a [Entry],
}

impl<'a> Summary<'a> {
    /// Summarises the hunt's runs so far. `width` is the number of clusters that run at once.
    pub(crate) fn of(
        hunt: &Hunt,
        past: &'a [Entry],
        turns: &Turns,
        out: &Path,
        end: End,
        width: usize,
    ) -> Self {
        let (system, args, space) = (hunt.name(), &hunt.args, &hunt.space);
        let mut faults = BTreeMap::new();
        for entry in past {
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
            *scenarios.entry(scenario.to_string()).or_default() += 1;
        }
        let seconds = past.last().map_or(0.0, |entry| entry.elapsed_s);
        let items = Search::new(space, args, past, Duration::MAX).items();
        let needed = |list| needed_budget(list, &items, seconds, width).filter(|_| judged().next().is_some());
        let invalid = (1..).zip(past).filter(|(_, entry)| entry.is_new_finding());
        let findings: Vec<HuntFinding> = invalid
            .map(|(run, entry)| HuntFinding::of(run, entry, out))
            .collect();
        let needed_s = List::ALL.into_iter().filter_map(needed).reduce(f64::max);
        let crash = turns.stage();
        let enough = needed_s.filter(|it| *it > args.budget().as_secs_f64());
        let more_time = if end != End::Finished {
            Some("Let the hunt finish")
        } else if args.runs.is_some_and(|runs| past.len() >= runs as usize) {
            Some("Omit --runs")
        } else {
            args.budget.map(|_| "Omit or increase --budget")
        };
        let checklist = checklist::of(hunt, past, turns, more_time);
        let (grade, sentence) = verdict(past, crash.as_ref(), &checklist, end);
        let verdict = HuntVerdict::from(grade);
        let found = past
            .iter()
            .filter(|entry| entry.trial.has_finding())
            .filter_map(|entry| entry.folder(out));
        let folders = turns.with_findings().chain(found);
        let (mut tried, mut skipped) = progress(&items);
        if let Some(seconds) = enough {
            tried += &format!("; to try all, use --budget {}m", advised_minutes(seconds));
        }
        skipped.extend(space.skipped.iter().map(|(name, why)| format!("{name} ({why})")));
        let reached = BTreeSet::from_iter(past.iter().flat_map(|it| &it.observation.assertions));
        let declared = BTreeSet::from_iter(past.iter().flat_map(|it| &it.observation.unreached));
        Self {
            bugs: Bugs::read(folders, &space.config.known_bugs()),
            crash,
            functions: FunctionCoverage::read(out),
            system,
            seed: args.seed,
            verdict,
            grade,
            sentence,
            finished: matches!(end, End::Finished | End::Broken),
            runs: past.len(),
            seconds,
            needed_s,
            budget_s: args.budget().as_secs_f64(),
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
            checklist,
            skipped,
            tried,
            unreached_assertions: declared.difference(&reached).map(|it| it.as_str()).collect(),
            faults,
            past,
        }
    }

    /// Whether the budget does not suffice to try every entry once.
    pub(crate) fn is_short_of_time(&self) -> bool {
        self.findings.is_empty() && self.needed_s.is_some_and(|needed| needed > self.budget_s)
    }

    /// Whether the run in `folder` is the only one so far that shows some new bug.
    pub(crate) fn is_first_of_its_bug(&self, folder: &Path) -> bool {
        let is_invalid = self
            .findings
            .iter()
            .any(|it| it.folder.as_deref() == Some(folder));
        is_invalid
            && self
                .bugs
                .bugs
                .iter()
                .any(|bug| bug.known.is_none() && bug.folders == [folder])
    }

    /// The totals, by topic.
    pub(crate) fn facts(&self) -> Vec<(&'static str, String)> {
        let failover = self
            .failover_ms
            .map(|millis| format!("{:.1} s", millis as f64 / 1e3));
        // Report the hunt's elapsed time. Runs can overlap, so the sum of their durations may be larger.
        let tally = Tally {
            took_s: self.seconds,
            ..self.tally.clone()
        };
        // A run's progress line shows these two kinds of unknown result by name, so count them separately here too.
        let unknown = || {
            self.past
                .iter()
                .filter(|it| matches!(it.trial.verdict, Verdict::Unknown(_)))
        };
        let kinds = [
            (Contribution::Pass, "valid in part"),
            (Contribution::CutShort, "cut short"),
        ];
        let kinds =
            kinds.map(|(kind, name)| (unknown().filter(|it| it.contribution() == kind).count(), name));
        let kinds = Vec::from_iter(
            kinds
                .iter()
                .filter(|it| it.0 > 0)
                .map(|(count, name)| format!("{count} {name}")),
        );
        let runs = match &kinds[..] {
            [] => tally.line(),
            kinds => tally
                .line()
                .replacen(" unknown", &format!(" unknown ({})", kinds.join(", ")), 1),
        };
        let mut facts = vec![
            ("Runs", runs),
            (
                "Crash states",
                self.crash.as_ref().map(CrashStage::line).unwrap_or_default(),
            ),
            (
                "Functions",
                self.functions
                    .as_ref()
                    .map(FunctionCoverage::line)
                    .unwrap_or_default(),
            ),
            (
                "Tried",
                if self.verdict == HuntVerdict::Invalid {
                    String::new()
                } else {
                    self.tried.clone()
                },
            ),
            ("Assertions never reached", self.unreached_assertions.join(", ")),
            ("Operations", count(self.operations)),
            ("Slowest failover", failover.unwrap_or_default()),
        ];
        facts.retain(|(_, text)| !text.is_empty());
        facts
    }

    /// The checklist, unless the hunt has found a bug and so needs no advice.
    pub(crate) fn shown_checklist(&self) -> Option<&Checklist> {
        (self.verdict != HuntVerdict::Invalid).then_some(&self.checklist)
    }

    /// The closing lines for the terminal. They include the proofs of only the first `resumed` runs, because this
    /// invocation has printed the others already.
    pub(crate) fn text(&self, resumed: usize) -> String {
        let mut lines: Vec<String> = (self.facts().iter())
            .map(|(topic, text)| format!("{topic}: {text}"))
            .collect();
        if let Some(checklist) = self.shown_checklist() {
            lines.push(format!("\n{}", checklist.heading()));
            for Row { state, what, advice } in checklist.rows() {
                lines.push(format!("  {:9} {what}", state.to_string()));
                if !advice.is_empty() {
                    lines.push(format!("{:14}{}", "", nemesis::os::out::one_line(&advice)));
                }
            }
        }
        lines.push(format!("\n{}", self.sentence));
        for finding in &self.findings {
            lines.push(format!(
                "  run {}: {}",
                finding.run,
                nemesis::os::out::one_line(&finding.sentence)
            ));
            // Print a proof only for the first run that shows each new bug.
            let is_first = |bug: &&Bug| bug.known.is_none() && bug.folders.first() == finding.folder.as_ref();
            let shown = self
                .bugs
                .bugs
                .iter()
                .find(is_first)
                .filter(|_| finding.run <= resumed);
            let proof = shown.and_then(|bug| Results::read(&bug.folders[0]).ok());
            let proof = proof.into_iter().flat_map(|it| it.proof);
            lines.extend(proof.map(|line| format!("{:11}{}", "", nemesis::os::out::one_line(&line))));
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

/// How many entries of each list have had a conclusive try, and the names of the others.
fn progress(items: &[Choice<'_>]) -> (String, Vec<String>) {
    let (mut counts, mut untried) = (Vec::new(), Vec::new());
    for list in List::ALL {
        let all = Vec::from_iter(items.iter().filter(|it| it.list == list && !it.is_workload));
        let left = Vec::from_iter(all.iter().filter(|it| !it.is_done).map(|it| it.name.as_str()));
        if !all.is_empty() {
            counts.push(format!("{} of {} {list}", all.len() - left.len(), all.len()));
        }
        if !left.is_empty() {
            untried.push(format!("{list} {}", left.join(", ")));
        }
    }
    (counts.join(", "), untried)
}

impl HuntFinding {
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
