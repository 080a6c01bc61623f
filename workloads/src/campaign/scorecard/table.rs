//! The scorecard as a table, with its totals and targets.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::Verdict;
use super::trial::{Against, Trial};
use crate::campaign::score::markdown;
use crate::system::planted_bugs::{BUGS, Bug};

/// The fraction of runs with its preset that must catch each bug.
const PRESET_SHARE: f64 = 0.9;
/// A bug counts as caught by the default run when this share of its runs catch it.
const DEFAULT_SHARE: f64 = 0.5;
/// The fraction of all bugs that the default run must catch.
const DEFAULT_BUGS: f64 = 0.7;
/// The fraction of caught violations that must be named correctly.
const NAMED_SHARE: f64 = 0.8;

pub(super) const BUG_COLUMNS: &str = "bug | preset | caught | median time | median operations | anomalies | \
                                      caught by default run | median time | named correctly";
pub(super) const CLEAN_COLUMNS: &str = "clean build: workload, faults | runs | false positives | unknown";

/// The runs of one bug in one configuration.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Row {
    /// How many runs there were.
    pub runs: usize,
    /// How many of them caught the bug.
    pub caught: usize,
    /// How many were unknown or had no verdict.
    pub unknown: usize,
    /// The median time from the start of the load until the bug was caught, in seconds.
    pub median_s: Option<f64>,
    /// The median number of operations until the bug was caught.
    pub median_operations: Option<u64>,
    /// The number of runs that reported each anomaly.
    pub anomalies: BTreeMap<String, usize>,
    /// How many catches reported an anomaly that the bug explains.
    pub named_right: usize,
}

/// One bug, against its preset and against the default run.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct BugRow {
    /// The bug's name.
    pub bug: &'static str,
    /// The preset's workload.
    pub workload: &'static str,
    /// The preset's faults.
    pub nemesis: &'static str,
    /// A description of the preset, including any non-default number of concurrent faults or nodes.
    pub preset_in_words: String,
    /// The results with the preset.
    pub preset: Row,
    /// The results with the default run.
    pub default: Row,
}

/// The clean build under one preset.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct CleanRow {
    /// The workload; `None` for the default run.
    pub workload: Option<String>,
    /// The faults; `None` for the default run.
    pub nemesis: Option<String>,
    /// A description of the configuration.
    pub in_words: String,
    /// How many runs there were.
    pub runs: usize,
    /// The explanation of each false positive.
    pub false_alarms: Vec<String>,
    /// The reason for each run that was unknown or had no verdict.
    pub unknown: Vec<String>,
}

/// The scorecard.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Table {
    /// One row for each bug that was run, in order of name.
    pub bugs: Vec<BugRow>,
    /// The rows of the clean build.
    pub clean: Vec<CleanRow>,
    /// The lowest and highest load average of the machine during the runs.
    pub busy: (f64, f64),
    figures: Figures,
}

/// The totals of a table.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Figures {
    /// The number of bugs that their preset caught often enough, and the number that ran.
    pub preset_bugs: (usize, usize),
    /// The number of bugs that the default run caught often enough, and the number that ran.
    pub default_bugs: (usize, usize),
    /// The number of violations that were named correctly, and the number that were caught.
    pub named_right: (usize, usize),
    /// The number of false positives, and the number of runs of the clean build.
    pub false_alarms: (usize, usize),
    /// The number of runs of the clean build that were unknown or had no verdict.
    pub unknown: usize,
    /// The bugs that their preset caught too rarely.
    pub missed: Vec<String>,
}

impl Table {
    /// The table of these trials.
    #[must_use]
    pub fn of(trials: &[Trial]) -> Self {
        let of_bug = |bug: &Bug, against: Against| -> Row {
            let trials = trials
                .iter()
                .filter(|trial| trial.plan.against == against && trial.plan.bug.as_deref() == Some(bug.name));
            Row::of(bug, &trials.collect::<Vec<_>>())
        };
        let bugs = BUGS.iter().map(|bug| BugRow {
            bug: bug.name,
            workload: bug.preset.workload,
            nemesis: bug.preset.nemesis,
            preset_in_words: bug.preset.in_words(),
            preset: of_bug(bug, Against::Preset),
            default: of_bug(bug, Against::Default),
        });
        let bugs: Vec<BugRow> = bugs
            .filter(|row| row.preset.runs + row.default.runs > 0)
            .collect();
        let mut clean: BTreeMap<(bool, String), CleanRow> = BTreeMap::new();
        for trial in trials.iter().filter(|trial| trial.plan.against == Against::Clean) {
            // The default run first.
            let key = (trial.plan.workload.is_some(), trial.plan.against_what());
            let row = clean.entry(key).or_insert_with(|| CleanRow {
                workload: trial.plan.workload.clone(),
                nemesis: trial.plan.nemesis.clone(),
                in_words: trial.plan.against_what(),
                runs: 0,
                false_alarms: Vec::new(),
                unknown: Vec::new(),
            });
            row.runs += 1;
            match &trial.verdict {
                Verdict::Valid => {}
                Verdict::Illegal => row.false_alarms.push(trial.sentence.clone()),
                other => row
                    .unknown
                    .push(format!("seed {}: {}", trial.plan.seed, other.describe(None))),
            }
        }
        let loads = trials.iter().map(|trial| trial.busy);
        let busy = (
            loads.clone().fold(f64::INFINITY, f64::min),
            loads.fold(0.0, f64::max),
        );
        let clean: Vec<CleanRow> = clean.into_values().collect();
        Self {
            figures: Figures::of(&bugs, &clean),
            busy: (busy.0.min(busy.1), busy.1),
            bugs,
            clean,
        }
    }

    /// The totals.
    #[must_use]
    pub fn figures(&self) -> &Figures {
        &self.figures
    }

    /// The bugs that were run and not caught every time, one line each.
    #[must_use]
    pub fn missed(&self) -> Vec<String> {
        let rows = self.bugs.iter().map(|row| (row.bug, &row.preset));
        rows.filter(|(_, row)| row.caught < row.runs)
            .map(|(bug, row)| format!("{bug}: caught in {} of {} runs", row.caught, row.runs))
            .collect()
    }

    /// The table in Markdown.
    #[must_use]
    pub fn markdown(&self) -> String {
        let linked = self.bugs.iter().map(|row| {
            let mut cells = row.cells();
            cells[0] = format!("[{0}]({0}.md)", row.bug);
            cells
        });
        let mut out = markdown(BUG_COLUMNS, linked);
        if !self.clean.is_empty() {
            out += &format!("\n{}", self.clean_markdown());
        }
        let (totals, (least, most)) = (self.figures.in_words(), self.busy);
        format!("{out}\n{totals}\nThe machine's load average was {least:.1} to {most:.1}.\n")
    }

    pub(super) fn clean_markdown(&self) -> String {
        markdown(CLEAN_COLUMNS, self.clean.iter().map(CleanRow::cells))
    }
}

impl BugRow {
    /// Its cells under [`BUG_COLUMNS`].
    pub(super) fn cells(&self) -> [String; 9] {
        let (preset, default) = (&self.preset, &self.default);
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "–".to_owned());
        let caught = |row: &Row| or_dash((row.runs > 0).then(|| format!("{} of {}", row.caught, row.runs)));
        let time = |row: &Row| or_dash(row.median_s.map(|seconds| format!("{seconds:.1} s")));
        let named = preset.named_right + default.named_right;
        [
            self.bug.to_owned(),
            self.preset_in_words.clone(),
            caught(preset),
            time(preset),
            or_dash(preset.median_operations.map(|count| count.to_string())),
            both(&preset.anomalies, &default.anomalies),
            caught(default),
            time(default),
            format!("{named} of {}", preset.caught + default.caught),
        ]
    }
}

impl CleanRow {
    /// Its cells under [`CLEAN_COLUMNS`].
    pub(super) fn cells(&self) -> [String; 4] {
        let counts = [self.runs, self.false_alarms.len(), self.unknown.len()];
        let [runs, false_positives, unknown] = counts.map(|count| count.to_string());
        [self.in_words.clone(), runs, false_positives, unknown]
    }
}

impl Row {
    fn of(bug: &Bug, trials: &[&Trial]) -> Self {
        let caught: Vec<&Trial> = trials
            .iter()
            .copied()
            .filter(|trial| trial.verdict == Verdict::Illegal)
            .collect();
        let mut anomalies = BTreeMap::new();
        for anomaly in caught.iter().filter_map(|trial| trial.anomaly.clone()) {
            *anomalies.entry(anomaly).or_insert(0) += 1;
        }
        let mut times: Vec<f64> = caught.iter().map(|trial| trial.load_s).collect();
        times.sort_by(f64::total_cmp);
        let mut operations: Vec<u64> = caught.iter().map(|trial| trial.operations).collect();
        operations.sort_unstable();
        let right = |trial: &&&Trial| trial.anomaly.as_deref().is_some_and(|name| bug.explains(name));
        let cannot_say = |trial: &&&Trial| matches!(trial.verdict, Verdict::Unknown(_) | Verdict::Broken(_));
        Self {
            runs: trials.len(),
            caught: caught.len(),
            unknown: trials.iter().filter(cannot_say).count(),
            median_s: times.get(times.len() / 2).copied(),
            median_operations: operations.get(operations.len() / 2).copied(),
            anomalies,
            named_right: caught.iter().filter(right).count(),
        }
    }

    /// Whether at least this share of its runs caught it.
    fn reaches(&self, share: f64) -> bool {
        self.runs > 0 && self.caught as f64 >= share * self.runs as f64
    }
}

impl Figures {
    fn of(bugs: &[BugRow], clean: &[CleanRow]) -> Self {
        let count = |row: fn(&BugRow) -> &Row, share: f64| {
            let ran = bugs.iter().map(row).filter(|row| row.runs > 0);
            (ran.clone().filter(|row| row.reaches(share)).count(), ran.count())
        };
        let preset_bugs = count(|row| &row.preset, PRESET_SHARE);
        let missed = bugs
            .iter()
            .filter(|row| row.preset.runs > 0 && !row.preset.reaches(PRESET_SHARE))
            .map(|row| format!("{} ({} of {})", row.bug, row.preset.caught, row.preset.runs));
        let sum = |of: fn(&Row) -> usize| -> usize {
            bugs.iter().map(|row| of(&row.preset) + of(&row.default)).sum()
        };
        Self {
            preset_bugs,
            default_bugs: count(|row| &row.default, DEFAULT_SHARE),
            named_right: (sum(|row| row.named_right), sum(|row| row.caught)),
            false_alarms: (
                clean.iter().map(|row| row.false_alarms.len()).sum(),
                clean.iter().map(|row| row.runs).sum(),
            ),
            unknown: clean.iter().map(|row| row.unknown.len()).sum(),
            missed: missed.collect(),
        }
    }

    /// The totals in a few sentences.
    #[must_use]
    pub fn in_words(&self) -> String {
        format!(
            "Presets catch {} of {} bugs in at least {:.0}% of runs; the default run catches {} of {} in at least {:.0}%. \
             {} of {} violations were named correctly. The clean build had a false positive in {} of {} runs, and {} unknown.",
            self.preset_bugs.0,
            self.preset_bugs.1,
            PRESET_SHARE * 100.0,
            self.default_bugs.0,
            self.default_bugs.1,
            DEFAULT_SHARE * 100.0,
            self.named_right.0,
            self.named_right.1,
            self.false_alarms.0,
            self.false_alarms.1,
            self.unknown,
        )
    }

    /// The missed targets, one line each.
    #[must_use]
    pub fn complaints(&self) -> Vec<String> {
        let [preset, default, named] = [PRESET_SHARE, DEFAULT_BUGS, NAMED_SHARE].map(|share| share * 100.0);
        let ((caught, bugs), (right, violations)) = (self.default_bugs, self.named_right);
        let ((alarms, runs), unknown, missed) = (self.false_alarms, self.unknown, self.missed.join(", "));
        let complaints = [
            (!missed.is_empty())
                .then(|| format!("caught in under {preset:.0}% of the runs with their preset: {missed}")),
            ((caught as f64) < DEFAULT_BUGS * bugs as f64).then(|| {
                format!("the default run catches {caught} of {bugs} bugs; the target is {default:.0}%")
            }),
            ((right as f64) < NAMED_SHARE * violations as f64).then(|| {
                format!("{right} of {violations} violations were named correctly; the target is {named:.0}%")
            }),
            (alarms > 0).then(|| format!("the clean build had a false positive in {alarms} of {runs} runs")),
            (unknown > 0).then(|| format!("the clean build was unknown in {unknown} of {runs} runs")),
        ];
        complaints.into_iter().flatten().collect()
    }
}

impl Trial {
    /// Whether the verdict is as expected: invalid with a bug, and valid with the clean build.
    #[must_use]
    pub fn as_wanted(&self) -> bool {
        match self.plan.against {
            Against::Preset | Against::Default => self.verdict == Verdict::Illegal,
            Against::Clean => self.verdict == Verdict::Valid,
        }
    }
}

/// One line for the terminal.
impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plan = &self.plan;
        let what = plan.bug.as_deref().unwrap_or("clean build");
        let against = plan.against_what();
        let verdict = self.verdict.describe(self.anomaly.as_deref());
        write!(
            f,
            "{what:28} {against:44} seed {:<6} {:>5.1} s {:>6} ops  {verdict}",
            plan.seed, self.load_s, self.operations
        )
    }
}

/// The anomalies of both rows, the most frequent first.
fn both(one: &BTreeMap<String, usize>, two: &BTreeMap<String, usize>) -> String {
    let mut sums = one.clone();
    for (name, times) in two {
        *sums.entry(name.clone()).or_insert(0) += times;
    }
    let mut sums: Vec<(String, usize)> = sums.into_iter().collect();
    sums.sort_by(|a, b| b.1.cmp(&a.1).then(a.0.cmp(&b.0)));
    if sums.is_empty() {
        return "–".to_owned();
    }
    let said = sums.iter().map(|(name, times)| format!("{name} ({times})"));
    said.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::campaign::scorecard::Plan;

    pub(crate) fn trial(
        against: Against,
        bug: Option<&str>,
        seed: u64,
        verdict: Verdict,
        anomaly: &str,
    ) -> Trial {
        Trial {
            plan: Plan::new(against, bug, None, seed, 60),
            anomaly: (verdict == Verdict::Illegal).then(|| anomaly.to_owned()),
            verdict,
            sentence: "a sentence".into(),
            load_s: seed as f64,
            operations: seed * 100,
            wall_s: 1.0,
            busy: 2.0,
        }
    }

    /// A run that caught `no-fsync` by a lost write.
    pub(crate) fn caught(against: Against, seed: u64) -> Trial {
        trial(against, Some("no-fsync"), seed, Verdict::Illegal, "lost-write")
    }

    /// Ten runs of a bug, of which `caught` caught it.
    fn ten(against: Against, bug: &str, caught: u64, anomaly: &str) -> Vec<Trial> {
        let verdict = |seed| {
            if seed <= caught {
                Verdict::Illegal
            } else {
                Verdict::Valid
            }
        };
        (1..=10)
            .map(|seed| trial(against, Some(bug), seed, verdict(seed), anomaly))
            .collect()
    }

    #[test]
    fn figures_are_met_exactly_at_their_borders() {
        let mut trials = ten(Against::Preset, "no-fsync", 9, "lost-write");
        trials.extend(ten(Against::Default, "no-fsync", 5, "lost-write"));
        trials.push(trial(Against::Clean, None, 1, Verdict::Valid, ""));
        let table = Table::of(&trials);
        assert_eq!(table.figures().complaints(), Vec::<String>::new());
        assert_eq!(table.figures().named_right, (14, 14));
        let row = &table.bugs[0];
        assert_eq!(
            (row.preset.median_s, row.preset.median_operations),
            (Some(5.0), Some(500))
        );
        assert!(
            table
                .markdown()
                .contains("| 9 of 10 | 5.0 s | 500 | lost-write (14) | 5 of 10 |"),
            "{}",
            table.markdown()
        );
    }

    #[test]
    fn whatever_is_missed_is_said() {
        let mut trials = ten(Against::Preset, "no-fsync", 8, "non-atomic-cas");
        trials.extend(ten(Against::Default, "no-fsync", 4, "lost-write"));
        trials.push(trial(Against::Clean, None, 1, Verdict::Illegal, "stale-read"));
        trials.push(trial(
            Against::Clean,
            None,
            2,
            Verdict::Unknown(vec!["too few".into()]),
            "",
        ));
        let complaints = Table::of(&trials).figures().complaints().join("\n");
        for expected in [
            "no-fsync (8 of 10)",
            "the default run catches 0 of 1",
            "4 of 12 violations",
            "false positive in 1 of 2",
            "the clean build was unknown in 1 of 2 runs",
        ] {
            assert!(complaints.contains(expected), "{expected}: {complaints}");
        }
    }

    #[test]
    fn a_run_that_cannot_say_has_caught_nothing() {
        let broken = Verdict::Broken("no TUN".into());
        let trials = [
            trial(Against::Preset, Some("no-fsync"), 1, broken, ""),
            trial(Against::Preset, Some("no-fsync"), 2, Verdict::Unknown(vec![]), ""),
        ];
        let table = Table::of(&trials);
        assert_eq!(
            (table.bugs[0].preset.caught, table.bugs[0].preset.unknown),
            (0, 2)
        );
        assert_eq!(table.missed(), ["no-fsync: caught in 0 of 2 runs"]);
    }
}
