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

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Args;
use serde::{Deserialize, Serialize};

pub use crate::system::planted_bugs::{BUGS, Bug, Preset, QUICK};
pub use table::{Figures, Row, Table};
pub use trial::{Against, Plan, Trial};

pub use super::Verdict;

use super::{Attempts, Executor, Job, Journal, Ran, STOPPED, Strategy, forget};
use crate::cluster::binary::{Binary, sha256};
use crate::config::duration;
use crate::record::folder::write_whole;
use crate::system::SystemSpec;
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
    let system = SystemSpec::find("kvnode")?;
    let plans = match args.clean_runs {
        Some(count) => tally::plans(count, args.first_seed, DEFAULT_S),
        None => plans(args)?,
    };
    let clean = Binary::of(&system, None)?.sha256;
    let runner = sha256(&std::env::current_exe().context("cannot find the path of this program")?)?;
    let out = fs::create_dir_all(&args.out)
        .and_then(|()| args.out.canonicalize())
        .with_context(|| {
            format!(
                "cannot create {} (choose another directory with --out)",
                args.out.display()
            )
        })?;
    let mut remaining = Remaining {
        plans: &plans,
        position: 0,
        out: &out,
        tally: Tally::open(&out, &clean, &runner)?,
        journal: None,
        unexpected: false,
    };
    if args.clean_runs.is_none() {
        let planted = Binary::of(&system, Some(BUGS[0].name))?.sha256;
        let path = args.out.join("trials.jsonl");
        if args.fresh {
            Journal::<Trial>::begin_anew(&path)?;
        }
        remaining.journal = Some(Journal::open(
            &path,
            &Edition {
                planted,
                clean,
                runner,
            },
        )?);
    }
    let executor = Executor {
        attempts: &Attempts::new()?,
        store: &out.join("runs"),
        deadline,
    };
    let ending = executor.execute(&mut remaining)?;
    if ending.interrupted {
        nemesis::say!("{STOPPED}");
        return Ok(2);
    }
    let (runs, failed) = match &remaining.journal {
        Some(journal) => (
            journal.entries().len(),
            report(args, &Table::of(journal.entries()))?,
        ),
        None => {
            nemesis::say!("\n{}", remaining.tally.markdown());
            let (runs, false_positives, _) = remaining.tally.counts();
            (runs, false_positives > 0 || remaining.unexpected)
        }
    };
    if ending.left_out > 0 {
        nemesis::say!(
            "runs that did not fit --budget: {}; repeat the command to resume",
            ending.left_out
        );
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

/// The plans that have not run yet, in order.
struct Remaining<'a> {
    plans: &'a [Plan],
    position: usize,
    out: &'a Path,
    tally: Tally,
    /// `None` with `--clean-runs`, which only adds to the tally.
    journal: Option<Journal<Trial>>,
    /// Whether a run of this invocation had an unexpected verdict.
    unexpected: bool,
}

impl<'a> Strategy for Remaining<'a> {
    /// The plan, and the load average when its run started.
    type Pending = (&'a Plan, f64);

    fn next(&mut self) -> Result<Option<(Job, Self::Pending)>> {
        while let Some(plan) = self.plans.get(self.position) {
            self.position += 1;
            let done = match &self.journal {
                Some(journal) => journal.entries().iter().any(|trial| trial.plan == *plan),
                None => self.tally.has(plan),
            };
            if !done {
                let label = format!("{:>4}/{}", self.position, self.plans.len());
                return Ok(Some((plan.job(label), (plan, trial::busy()))));
            }
        }
        Ok(None)
    }

    fn record(&mut self, (plan, busy): Self::Pending, ran: Ran) -> Result<()> {
        let trial = plan.trial(&ran, busy)?;
        nemesis::say!("{:>4}/{}  {trial}", self.position, self.plans.len());
        self.unexpected |= !trial.as_wanted();
        // Delete the runs whose verdict is as expected, since hundreds of runs would fill a disk.
        if let Some(folder) = ran.folder.filter(|_| trial.as_wanted()) {
            forget(&self.out.join("runs"), &folder);
        }
        self.tally.add(&trial)?;
        if let Some(journal) = &mut self.journal {
            journal.keep(trial)?;
            write(self.out, &Table::of(journal.entries()))?;
        }
        Ok(())
    }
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
    let mut presets: Vec<Preset> = bugs.iter().map(|bug| bug.preset).collect();
    presets.sort_by_key(|preset| (preset.workload, preset.nemesis));
    presets.dedup();
    let mut plans = Vec::new();
    for seed in (0..u64::from(seeds)).map(|more| args.first_seed.wrapping_add(more)) {
        for against in &against {
            let plan = |bug, preset, seconds| Plan::new(*against, bug, preset, seed, seconds);
            match against {
                Against::Preset => {
                    let seconds = if args.quick { QUICK_S } else { PRESET_S };
                    plans.extend(
                        bugs.iter()
                            .map(|bug| plan(Some(bug.name), Some(bug.preset), seconds)),
                    );
                }
                Against::Default => {
                    plans.extend(bugs.iter().map(|bug| plan(Some(bug.name), None, DEFAULT_S)));
                }
                Against::Clean => {
                    plans.push(plan(None, None, DEFAULT_S));
                    plans.extend(presets.iter().map(|preset| plan(None, Some(*preset), DEFAULT_S)));
                }
            }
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
    use crate::cli::{Cli, Command};
    use clap::Parser;
    use std::collections::BTreeSet;

    fn args(words: &[&str]) -> ScorecardArgs {
        let words = [&["workloads", "scorecard"], words].concat();
        match Cli::try_parse_from(words).expect("understood").command {
            Some(Command::Scorecard(args)) => args,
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
