//! `clean.jsonl`: every run of the clean build, accumulated across invocations.
//!
//! Showing that the suite has no false positives takes hundreds of runs, more than fit into a night. So every run of
//! the clean build is appended to `clean.jsonl`, which outlives changes of the programs and the journal of any one
//! scorecard. Each line records the programs that were used.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::table::Table;
use super::trial::{Against, Plan, Trial};
use crate::campaign::Verdict;
use crate::campaign::journal::{append, open_to_append, parse_lines, whole_lines};
use crate::system::planted_bugs::BUGS;

/// A run of the clean build.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Entry {
    /// The date, in RFC 3339 format.
    day: String,
    /// SHA-256 of the node.
    node: String,
    /// SHA-256 of the program that ran it.
    runner: String,
    #[serde(flatten)]
    trial: Trial,
}

/// All recorded runs of the clean build.
#[derive(Debug)]
pub(super) struct Tally {
    path: PathBuf,
    file: File,
    node: String,
    runner: String,
    entries: Vec<Entry>,
}

impl Tally {
    /// Reads the tally in `folder`. New entries are recorded with the hashes `node` and `runner`.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(super) fn open(folder: &Path, node: &str, runner: &str) -> Result<Self> {
        let path = folder.join("clean.jsonl");
        let mut file = open_to_append(&path)?;
        let entries = parse_lines(&path, whole_lines(&mut file, &path)?.lines().zip(1..))?;
        Ok(Self {
            path,
            file,
            node: node.to_owned(),
            runner: runner.to_owned(),
            entries,
        })
    }

    /// Whether these programs have already run `plan` with a conclusive verdict.
    pub(super) fn has(&self, plan: &Plan) -> bool {
        self.entries.iter().any(|entry| {
            let is_conclusive = matches!(entry.trial.verdict, Verdict::Valid | Verdict::Illegal);
            is_conclusive
                && entry.trial.plan == *plan
                && entry.node == self.node
                && entry.runner == self.runner
        })
    }

    /// Adds a run if it used the clean build.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub(super) fn add(&mut self, trial: &Trial) -> Result<()> {
        if trial.plan.against != Against::Clean {
            return Ok(());
        }
        let entry = Entry {
            day: jiff::Timestamp::now().strftime("%Y-%m-%d").to_string(),
            node: self.node.clone(),
            runner: self.runner.clone(),
            trial: trial.clone(),
        };
        append(&mut self.file, &self.path, &entry)?;
        self.entries.push(entry);
        Ok(())
    }

    /// The number of runs, of false positives, and of runs that are unknown or have no verdict.
    pub(super) fn counts(&self) -> (usize, usize, usize) {
        let figures = self.table().figures().clone();
        (self.entries.len(), figures.false_alarms.0, figures.unknown)
    }

    fn table(&self) -> Table {
        let trials: Vec<Trial> = self.entries.iter().map(|entry| entry.trial.clone()).collect();
        Table::of(&trials)
    }

    /// A row for each preset, the totals, and every run that was not valid.
    pub(super) fn markdown(&self) -> String {
        let (runs, alarms, unknown) = self.counts();
        let mut out = self.table().clean_markdown();
        out += &format!("\nRuns: {runs}. False positives: {alarms}. Unknown: {unknown}.\n");
        for Entry { trial, .. } in &self.entries {
            let what = match &trial.verdict {
                Verdict::Valid => continue,
                Verdict::Illegal => format!("false positive: {}", trial.sentence),
                other => other.describe(None),
            };
            let (name, seed, busy) = (trial.plan.against_what(), trial.plan.seed, trial.busy);
            out += &format!("- {name}, seed {seed}, load average {busy:.1}: {what}\n");
        }
        out
    }
}

/// The next `count` runs of the clean build: the default run and every preset in turn, then the next seed.
pub(super) fn plans(count: u32, first_seed: u64, seconds: u64) -> Vec<Plan> {
    let bugs = Vec::from_iter(BUGS);
    let all = (0..).flat_map(|more| Plan::all(Against::Clean, &bugs, first_seed.wrapping_add(more), seconds));
    all.take(count as usize).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::scorecard::table::tests::{caught, trial};
    use std::collections::BTreeSet;
    use std::fs::OpenOptions;
    use std::io::Write;

    #[test]
    fn nights_add_up_whatever_programs_ran_them() {
        let folder = tempfile::tempdir().expect("a folder");
        let valid = trial(Against::Clean, None, 1, Verdict::Valid, "");
        let mut first = Tally::open(folder.path(), "a", "x").expect("begun");
        first.add(&valid).expect("added");
        first.add(&caught(Against::Preset, 1)).expect("left alone");
        assert!(first.has(&valid.plan));
        // A later invocation with other programs, after a kill that left half a line.
        let path = folder.path().join("clean.jsonl");
        let mut file = OpenOptions::new().append(true).open(&path).expect("there");
        file.write_all(b"{\"day\":").expect("written");
        let mut second = Tally::open(folder.path(), "b", "x").expect("opened");
        assert!(!second.has(&valid.plan), "another build is to be tried anew");
        second.add(&valid).expect("added");
        let unknown = Verdict::Unknown(vec!["too few".into()]);
        second
            .add(&trial(Against::Clean, None, 2, unknown, ""))
            .expect("added");
        second
            .add(&trial(Against::Clean, None, 3, Verdict::Illegal, "stale-read"))
            .expect("added");
        let again = trial(Against::Clean, None, 2, Verdict::Valid, "");
        assert!(!second.has(&again.plan), "nobody knows yet");
        let third = Tally::open(folder.path(), "b", "x").expect("opened");
        assert_eq!(third.counts(), (4, 1, 1));
        let said = third.markdown();
        assert!(said.contains("| default run | 4 | 1 | 1 |"), "{said}");
        assert!(
            said.contains("Runs: 4. False positives: 1. Unknown: 1."),
            "{said}"
        );
        assert!(
            said.contains("seed 2, load average 2.0: unknown: too few"),
            "{said}"
        );
    }

    #[test]
    fn runs_go_through_all_presets_before_any_comes_again() {
        let plans = plans(40, 7, 15);
        let distinct: BTreeSet<&Plan> = plans.iter().collect();
        assert_eq!((plans.len(), distinct.len()), (40, 40));
        let presets = plans.iter().filter(|plan| plan.seed == 7).count();
        for bug in BUGS {
            let tried = plans[..presets]
                .iter()
                .filter(|plan| plan.workload.as_deref() == Some(bug.preset.workload))
                .filter(|plan| plan.nemesis.as_deref() == Some(bug.preset.nemesis));
            assert_eq!(tried.count(), 1, "{}", bug.name);
        }
        assert!(plans[0].workload.is_none(), "the default run is one of them");
    }
}
