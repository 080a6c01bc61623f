//! `workloads scorecard`: how often the suite catches each planted bug.
//!
//! kvnode can be built with planted bugs. The scorecard runs each bug several times, with the preset that should catch
//! it and with the default run, which is what a new user gets. The clean build also runs under every preset, and must
//! never be invalid. Each run is a child process, stops at its first violation, and is written to a journal as soon as
//! it ends, so that a killed scorecard can resume.
//!
//! A bug is *caught* when the run is invalid: the history has a proved violation, the replicas differ, or a node died.
//! An unknown run does not count as a catch.

mod page;
mod plot;
mod table;
mod tally;
mod trial;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;
use serde::{Deserialize, Serialize};

pub use crate::system::planted_bugs::{BUGS, Bug, QUICK};
pub use table::Table;
pub use trial::{Against, Plan, Trial};

pub use super::Verdict;

use super::{Attempts, Journal, STOPPED, fits, forget, score};
use crate::cluster::binary::Binary;
use crate::config::duration;
use crate::record::folder::write_whole;
use crate::system::System;
use tally::Tally;

/// The time limit of a run with a bug's preset, in seconds.
const PRESET_S: u64 = 60;
/// How long the default run lasts, in seconds.
const DEFAULT_S: u64 = 30;
/// The time limit of a run with `--quick`, in seconds.
const QUICK_S: u64 = 20;

/// Flags of `scorecard`.
#[derive(Debug, Clone, Args)]
pub struct ScorecardArgs {
    /// Comma-separated planted bugs (see `list`). Default: all
    #[arg(long, value_delimiter = ',', value_parser = Bug::typed, value_name = "NAME,...")]
    pub bugs: Vec<&'static Bug>,
    /// Number of runs of each bug in each configuration
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..), value_name = "N")]
    pub seeds: u16,
    /// First seed; the others count up from it
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub first_seed: u64,
    /// Comma-separated configurations to run. Default: all three
    #[arg(long, value_delimiter = ',', value_name = "WHAT,...")]
    pub against: Vec<Against>,
    /// Total time budget. Runs that might exceed it are not started; repeat the command to resume
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub budget: Option<Duration>,
    /// Run only the five bugs that are caught fastest, once each with their presets (under three minutes)
    #[arg(long, conflicts_with_all = ["seeds", "bugs", "against"])]
    pub quick: bool,
    /// Look only for false positives: run the clean build N times, cycling through the presets, and add the results
    /// to clean.jsonl
    #[arg(long, conflicts_with_all = ["seeds", "bugs", "quick", "against", "fresh"], value_name = "N")]
    pub clean_runs: Option<u32>,
    /// Start from scratch instead of resuming; clean.jsonl is kept
    #[arg(long)]
    pub fresh: bool,
    /// Directory for trials.jsonl, clean.jsonl, scorecard.{html,md,json,svg} and the runs with unexpected results
    #[arg(long, default_value = "store/scorecard", value_name = "DIR")]
    pub out: PathBuf,
}

/// The programs that all trials of one journal share; the journal's first line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Edition {
    /// SHA-256 of the node with planted bugs.
    planted: String,
    /// SHA-256 of the clean node.
    clean: String,
    /// SHA-256 of the runner.
    runner: String,
}

/// Runs the scorecard. Returns the exit code: 0 if the targets are met, 1 if they are missed, 2 if it was interrupted or
/// nothing has run.
///
/// # Errors
/// When nothing can be run, or the folder cannot be written.
pub fn run(args: &ScorecardArgs) -> Result<u8> {
    let deadline = args.budget.and_then(|budget| Instant::now().checked_add(budget));
    let system = System::find("kvnode")?;
    let plans = match args.clean_runs {
        Some(count) => tally::plans(count, args.first_seed, DEFAULT_S),
        None => plans(args)?,
    };
    let clean = Binary::of(&system, None)?.sha256;
    let (runner, out) = (score::runner()?, score::directory(&args.out, "--out")?);
    let mut tally = Tally::open(&out, &clean, &runner)?;
    // `--clean-runs` has no journal: it only adds to the tally.
    let mut journal: Option<Journal<Trial>> = None;
    if args.clean_runs.is_none() {
        let planted = Binary::of(&system, Some(BUGS[0].name))?.sha256;
        let path = args.out.join("trials.jsonl");
        if args.fresh {
            Journal::<Trial>::begin_anew(&path)?;
        }
        let edition = Edition {
            planted,
            clean,
            runner,
        };
        journal = Some(Journal::open(&path, &edition)?);
    }
    let (attempts, store) = (Attempts::new()?, out.join("runs"));
    let (mut left_out, mut unexpected) = (0, false);
    for (plan, number) in plans.iter().zip(1..) {
        let is_done = match &journal {
            Some(journal) => journal.entries().iter().any(|trial| trial.plan == *plan),
            None => tally.has(plan),
        };
        if is_done || !fits(plan.at_most(), deadline) {
            left_out += usize::from(!is_done);
            continue;
        }
        let Some(trial) = plan.run(&attempts, &store)? else {
            nemesis::say!("{STOPPED}");
            return Ok(2);
        };
        nemesis::say!("{number:>4}/{}  {trial}", plans.len());
        unexpected |= !trial.as_wanted();
        // Delete the runs whose verdict is as expected, since hundreds of runs would fill a disk.
        if let (true, Ok(folder)) = (trial.as_wanted(), store.join("latest").canonicalize()) {
            forget(&store, &folder);
        }
        tally.add(&trial)?;
        if let Some(journal) = &mut journal {
            journal.keep(trial)?;
            write(&out, &Table::of(journal.entries()))?;
        }
    }
    let (runs, failed) = match journal.as_ref().map(Journal::entries) {
        Some(trials) => (trials.len(), report(args, &Table::of(trials))?),
        None => {
            nemesis::say!("\n{}", tally.markdown());
            let (runs, false_positives, _) = tally.counts();
            (runs, false_positives > 0 || unexpected)
        }
    };
    if left_out > 0 {
        nemesis::say!("runs that did not fit --budget: {left_out}; repeat the command to resume");
    }
    Ok(if runs == 0 { 2 } else { u8::from(failed) })
}

/// Writes and prints the scorecard; returns whether a target is missed.
fn report(args: &ScorecardArgs, table: &Table) -> Result<bool> {
    write(&args.out, table)?;
    nemesis::say!("\n{}", table.markdown());
    nemesis::say!("report: {}", args.out.join("scorecard.html").display());
    let missed = match args.quick {
        true => table.missed(),
        false => table.figures().complaints(),
    };
    missed.iter().for_each(|target| nemesis::say!("MISSED: {target}"));
    Ok(!missed.is_empty())
}

/// All planned runs. Every configuration runs with one seed before any runs with the next, so partial results are
/// useful.
fn plans(args: &ScorecardArgs) -> Result<Vec<Plan>> {
    let mut bugs: Vec<&Bug> = args.bugs.clone();
    if bugs.is_empty() {
        let wanted = |bug: &&Bug| !args.quick || QUICK.contains(&bug.name);
        bugs = BUGS.iter().filter(wanted).collect();
    }
    let seeds = if args.quick { 1 } else { args.seeds };
    let against = match (&args.against[..], args.quick) {
        ([], true) => vec![Against::Preset],
        ([], false) => vec![Against::Preset, Against::Default, Against::Clean],
        (some, _) => some.to_vec(),
    };
    let mut plans = Vec::new();
    for seed in (0..u64::from(seeds)).map(|more| args.first_seed.wrapping_add(more)) {
        for &against in &against {
            let seconds = match against {
                Against::Preset if args.quick => QUICK_S,
                Against::Preset => PRESET_S,
                Against::Default | Against::Clean => DEFAULT_S,
            };
            plans.extend(Plan::all(against, &bugs, seed, seconds));
        }
    }
    if plans.is_empty() {
        bail!("nothing to run: --seeds must be at least 1");
    }
    Ok(plans)
}

fn write(out: &Path, table: &Table) -> Result<()> {
    write_whole(&out.join("scorecard.md"), table.markdown().as_bytes())?;
    write_whole(&out.join("scorecard.json"), &serde_json::to_vec_pretty(table)?)?;
    write_whole(&out.join("scorecard.svg"), plot::svg(table).as_bytes())?;
    write_whole(&out.join("scorecard.html"), page::html(table).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Command;
    use std::collections::BTreeSet;

    fn args(words: &[&str]) -> ScorecardArgs {
        let words = [&["workloads", "scorecard"], words].concat();
        match Command::parse(words).expect("understood") {
            Command::Scorecard(args) => args,
            _ => panic!("a scorecard"),
        }
    }

    #[test]
    fn every_bug_runs_against_its_preset_and_the_default_and_the_clean_build_under_all() {
        let plans = plans(&args(&["--seeds", "3"])).expect("plans");
        let distinct: BTreeSet<&Plan> = plans.iter().collect();
        assert_eq!(distinct.len(), plans.len());
        for bug in BUGS {
            for against in [Against::Preset, Against::Default] {
                let count = plans
                    .iter()
                    .filter(|plan| plan.against == against && plan.bug.as_deref() == Some(bug.name))
                    .count();
                assert_eq!(count, 3, "{}", bug.name);
            }
            let clean = plans.iter().any(|plan| {
                plan.bug.is_none()
                    && plan.workload.as_deref() == Some(bug.preset.workload)
                    && plan.nemesis.as_deref() == Some(bug.preset.nemesis)
            });
            assert!(clean, "{}: its preset is tried without it", bug.name);
        }
    }

    #[test]
    fn the_quick_form_fits_its_three_minutes() {
        let plans = plans(&args(&["--quick"])).expect("plans");
        assert_eq!(plans.len(), QUICK.len());
        let most: Duration = plans.iter().map(Plan::at_most).sum();
        assert!(most <= Duration::from_secs(180), "{most:?}");
    }
}
