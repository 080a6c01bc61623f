//! `workloads reduce`: shrinks an invalid run to fewer faults, keys, clients and seconds that still fail.
//!
//! Each candidate is tested by running it. The seed determines the load and the faults, but not the timing of threads,
//! sockets and disks, so a candidate that passes once may fail the next time. It therefore runs several times before it
//! counts as passing ([`ReductionArgs::tries`]). The result is run again to measure how often it fails.
//!
//! Any violation counts as a failure, not only the original one: the same planted bug may appear as a stale read in one
//! run and as a lost write in another.

mod shrink;

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::parser::ValueSource;
use clap::{Args, FromArgMatches};
use serde::{Deserialize, Serialize};

pub use shrink::{Answer, Candidate, Shrunk, shrink};

use super::{
    Attempts, Edition, Executor, Job, Journal, Ran, Results, STOPPED, Strategy, Verdict, bound, fits, forget,
};
use crate::config::{RunArgs, RunConfig, RunOptions, Settings, duration, latest};
use crate::record::folder::write_whole;
use crate::record::results::Validity;

/// The estimated time that a run takes in addition to its load, for budgeting.
const AROUND: Duration = Duration::from_secs(10);
/// The subdirectory of the run that holds the reduction.
const FOLDER: &str = "reduced";
/// The result file in that subdirectory.
const RESULT: &str = "reduced.json";

/// Flags of `reduce`.
#[derive(Debug, Clone, Args)]
pub struct ReduceArgs {
    /// Directory of an invalid run
    #[arg(default_value_os_t = latest())]
    pub run: PathBuf,
    /// The limits of the reduction.
    #[command(flatten)]
    pub reduction: ReductionArgs,
    /// Start from scratch instead of resuming an earlier reduction
    #[arg(long)]
    pub fresh: bool,
}

/// The limits of a reduction.
#[derive(Debug, Clone, Args)]
pub struct ReductionArgs {
    /// Number of times a smaller run must pass before it is rejected; runs are not deterministic
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=100), value_name = "N")]
    pub tries: u8,
    /// Time budget for reducing one run
    #[arg(long, default_value = "10m", value_parser = duration, value_name = "TIME")]
    pub reduce_budget: Duration,
}

/// The result of reducing a failing run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reduced {
    /// The size of the original run.
    pub from: Size,
    /// The size of the reduced run.
    pub to: Size,
    /// How many of the `tries` failed; 0 if the original run did not fail again.
    pub failed: usize,
    /// How many times the reduced run was executed.
    pub tries: usize,
    /// The names of the anomalies in those runs.
    pub anomalies: Vec<String>,
    /// The total number of runs in the reduction.
    pub runs: usize,
    /// Whether the search finished before the budget ran out.
    pub complete: bool,
    /// The path of the reduced fault plan.
    pub plan: PathBuf,
    /// The command that reproduces the reduced run.
    pub again: String,
}

/// The size of a run.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Size {
    /// The number of faults.
    pub faults: usize,
    /// The number of keys in use at any time.
    pub keys: usize,
    /// The number of clients.
    pub clients: usize,
    /// How long the load lasts, in seconds.
    pub time_limit_s: f64,
}

/// One run of a candidate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Tried {
    candidate: Candidate,
    /// Whether this run measured the failure rate of the result, as opposed to being part of the search.
    measured: bool,
    /// When the violation was found, in seconds since the start of the load; `None` if there was none.
    failed_after_s: Option<f64>,
    anomaly: Option<String>,
}

/// A run that failed.
#[derive(Debug)]
pub struct Failing {
    folder: PathBuf,
    config: Settings,
}

impl Failing {
    /// Opens the run to reduce.
    ///
    /// # Errors
    /// When the run does not exist, did not fail, or has unreadable settings.
    pub fn open(args: &ReduceArgs) -> Result<Self> {
        let shown = args.run.display();
        let folder = args
            .run
            .canonicalize()
            .with_context(|| format!("no run found at {shown}"))?;
        let config = config_of(&folder)?;
        let results = Results::read(&folder).context("the run has no verdict yet")?;
        if results.valid != Validity::Invalid {
            bail!("{shown}: only an invalid run can be reduced, and this one is not invalid");
        }
        Ok(Self { folder, config })
    }

    /// Reduces the run. Returns 1 if it fails again, and 2 if it does not or the command was interrupted.
    ///
    /// # Errors
    /// When nothing can be run, or the folder cannot be written.
    pub fn reduce(&self, args: &ReduceArgs) -> Result<u8> {
        if args.fresh {
            Journal::<Tried>::begin_anew(&make(&self.folder)?.join("trials.jsonl"))?;
            let _ = fs::remove_file(self.folder.join(FOLDER).join(RESULT));
        }
        let attempts = Attempts::new()?;
        let Some(reduced) = reduce_with(&self.folder, &self.config, &args.reduction, &attempts)? else {
            nemesis::say!("{STOPPED}");
            return Ok(2);
        };
        nemesis::say!("{reduced}");
        Ok(if reduced.failed > 0 { 1 } else { 2 })
    }
}

/// The settings of the run in `folder`.
pub(crate) fn config_of(folder: &Path) -> Result<Settings> {
    #[derive(Deserialize)]
    struct TestFile {
        arguments: Vec<String>,
    }
    let path = folder.join("test.toml");
    let shown = path.display();
    let text = fs::read_to_string(&path).with_context(|| format!("no run found: cannot read {shown}"))?;
    let file: TestFile = toml::from_str(&text)
        .with_context(|| format!("{shown} is damaged, or was written by an incompatible version"))?;
    let (args, options) =
        parse(&file.arguments).with_context(|| format!("{shown}: `arguments` is not a `run` command"))?;
    Settings::new(&args, &options)
}

/// Parses the recorded arguments of a run. The first, `run`, takes the place of the program's name.
pub(crate) fn parse(arguments: &[String]) -> Result<(RunArgs, RunOptions), clap::Error> {
    let command = RunOptions::augment_args(RunArgs::augment_args(clap::Command::new("run")));
    let matches = command.try_get_matches_from(arguments)?;
    let options = RunOptions {
        open_ended: matches.value_source("time_limit") == Some(ValueSource::DefaultValue),
        picks_nodes: matches.value_source("nodes") == Some(ValueSource::DefaultValue),
        ..RunOptions::from_arg_matches(&matches)?
    };
    Ok((RunArgs::from_arg_matches(&matches)?, options))
}

fn make(folder: &Path) -> Result<PathBuf> {
    let reduced = folder.join(FOLDER);
    fs::create_dir_all(&reduced).with_context(|| format!("cannot create {}", reduced.display()))?;
    Ok(reduced)
}

/// Reduces the failing run in `folder`, resuming an earlier reduction if there is one. Returns `None` if interrupted.
///
/// # Errors
/// When nothing can be run, or the folder cannot be written.
pub fn reduce(
    folder: &Path,
    config: &RunConfig,
    args: &ReductionArgs,
    attempts: &Attempts,
) -> Result<Option<Reduced>> {
    reduce_with(
        folder,
        &Settings::from_released(config, &RunOptions::default())?,
        args,
        attempts,
    )
}

/// See [`reduce`].
pub(crate) fn reduce_with(
    folder: &Path,
    config: &Settings,
    args: &ReductionArgs,
    attempts: &Attempts,
) -> Result<Option<Reduced>> {
    // Do not extend the load, because each candidate sets its own time limit.
    let config = &Settings {
        open_ended: false,
        ..config.clone()
    };
    let out = make(folder)?;
    let path = folder.join("plan.json");
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let plan = nemesis::plan::Plan::from_json(&text).with_context(|| path.display().to_string())?;
    let start = Candidate {
        keys: config.keys,
        clients: config.concurrency,
        // The run may have extended its load.
        time_limit: config.time_limit.max(plan.length.0),
        plan,
    };
    let edition = Edition::of_runs(config.arguments(), std::slice::from_ref(config))?;
    let mut bench = Bench {
        config,
        args,
        attempts,
        journal: Journal::open(&out.join("trials.jsonl"), &edition)?,
        deadline: Instant::now().checked_add(args.reduce_budget),
        last: None,
        out,
    };
    let first = bench.ask(&start)?;
    let shrunk = match first {
        Answer::Fails(lasted) => shrink(start.clone(), lasted, |candidate| bench.ask(candidate))?,
        Answer::Passes | Answer::Stop => Shrunk {
            best: start.clone(),
            larger: Vec::new(),
            complete: first == Answer::Passes,
        },
    };
    let mut best = &shrunk.best;
    if matches!(first, Answer::Fails(_)) {
        best = bench.settle(&shrunk)?;
    }
    if attempts.interrupted() {
        return Ok(None);
    }
    let plan = bench.out.join("plan.json");
    write_whole(&plan, best.plan.to_json().as_bytes())?;
    let mut tries = bench.tries(best, true);
    if bench.failure(best, true).is_none() {
        // No confirming run failed, or there was no time for one, so also count the runs of the search.
        tries.extend(bench.tries(best, false));
    }
    let failed: Vec<_> = tries
        .iter()
        .filter(|tried| tried.failed_after_s.is_some())
        .collect();
    let mut anomalies: Vec<String> = failed.iter().filter_map(|tried| tried.anomaly.clone()).collect();
    anomalies.sort();
    anomalies.dedup();
    let reduced = Reduced {
        from: Size::of(&start),
        to: Size::of(best),
        failed: failed.len(),
        tries: tries.len(),
        anomalies,
        runs: bench.journal.entries().len(),
        complete: shrunk.complete,
        again: configured(config, best, plan.clone()).again(),
        plan,
    };
    let json = serde_json::to_vec_pretty(&reduced).context(RESULT)?;
    write_whole(&bench.out.join(RESULT), &json)?;
    Ok(Some(reduced))
}

/// Runs candidates and records their results.
struct Bench<'a> {
    config: &'a Settings,
    args: &'a ReductionArgs,
    attempts: &'a Attempts,
    out: PathBuf,
    journal: Journal<Tried>,
    deadline: Option<Instant>,
    /// The directory of the last failing run, which is kept.
    last: Option<PathBuf>,
}

impl Bench<'_> {
    /// The recorded runs of a candidate.
    fn tries(&self, candidate: &Candidate, measured: bool) -> Vec<&Tried> {
        let same = |tried: &&Tried| tried.candidate == *candidate && tried.measured == measured;
        self.journal.entries().iter().filter(same).collect()
    }

    /// How far into the load a candidate first failed, in seconds.
    fn failure(&self, candidate: &Candidate, measured: bool) -> Option<f64> {
        self.tries(candidate, measured)
            .iter()
            .find_map(|tried| tried.failed_after_s)
    }

    /// Whether a candidate fails within `--tries` runs.
    fn ask(&mut self, candidate: &Candidate) -> Result<Answer> {
        self.repeat(candidate, false)?;
        Ok(match self.failure(candidate, false) {
            Some(after) => Answer::Fails(Duration::from_secs_f64(after)),
            None if self.tries(candidate, false).len() >= usize::from(self.args.tries) => Answer::Passes,
            None => Answer::Stop,
        })
    }

    /// The smallest candidate that fails again, since a single failure may be hard to reproduce. If none does, the
    /// smallest that failed during the search.
    fn settle<'s>(&mut self, shrunk: &'s Shrunk) -> Result<&'s Candidate> {
        for candidate in std::iter::once(&shrunk.best).chain(shrunk.larger.iter().rev()) {
            self.repeat(candidate, true)?;
            if self.failure(candidate, true).is_some() {
                return Ok(candidate);
            }
            if self.attempts.interrupted() || !fits(candidate.time_limit + AROUND, self.deadline) {
                break;
            }
            nemesis::say!("{:11}did not fail again with {}", "", Size::of(candidate));
        }
        Ok(&shrunk.best)
    }

    /// Runs a candidate until the journal has `--tries` runs of it. Stops at the first failure, unless its failure rate
    /// is being `measured`.
    fn repeat(&mut self, candidate: &Candidate, measured: bool) -> Result<()> {
        let executor = Executor {
            attempts: self.attempts,
            store: &self.out.join("runs"),
            deadline: self.deadline,
        };
        let mut repeats = Repeats {
            left: usize::from(self.args.tries).saturating_sub(self.tries(candidate, measured).len()),
            bench: self,
            candidate,
            measured,
        };
        executor.execute(&mut repeats).map(drop)
    }
}

/// The runs of one candidate.
struct Repeats<'r, 'a> {
    bench: &'r mut Bench<'a>,
    candidate: &'r Candidate,
    measured: bool,
    left: usize,
}

impl Strategy for Repeats<'_, '_> {
    type Pending = ();

    fn next(&mut self) -> Result<Option<(Job, ())>> {
        if self.left == 0 || !self.measured && self.bench.failure(self.candidate, false).is_some() {
            return Ok(None);
        }
        self.left -= 1;
        let plan = self.bench.out.join("candidate.json");
        write_whole(&plan, self.candidate.plan.to_json().as_bytes())?;
        let config = configured(self.bench.config, self.candidate, plan);
        let job = Job {
            label: format!("reducing seed {}: {}", config.seed, Size::of(self.candidate)),
            arguments: config.arguments(),
            estimate: config.time_limit + AROUND,
            timeout: bound(config.time_limit, config.check_limit),
            log: None,
        };
        Ok(Some((job, ())))
    }

    fn record(&mut self, (): (), ran: Ran) -> Result<()> {
        let failed = ran.verdict() == Verdict::Illegal;
        let obsolete = match failed {
            true => std::mem::replace(&mut self.bench.last, ran.folder.clone()),
            false => ran.folder.clone(),
        };
        if let Some(folder) = obsolete {
            forget(&self.bench.out.join("runs"), &folder);
        }
        // A harness failure says nothing about the candidate, so stop reducing. Exit code 254 is different: the
        // candidate's settings were rejected (churn without a fault, say), which counts as passing.
        if let Verdict::Broken(why) = ran.verdict()
            && ran.code != Some(254)
        {
            nemesis::say!("{:11}stopped reducing: {why}", "");
            self.left = 0;
            return Ok(());
        }
        if failed && !self.measured {
            nemesis::say!("{:11}still fails with {}", "", Size::of(self.candidate));
        }
        self.bench.journal.keep(Tried {
            candidate: self.candidate.clone(),
            measured: self.measured,
            failed_after_s: ran.results.as_ref().filter(|_| failed).map(Results::lasted),
            anomaly: ran.anomaly(),
        })
    }
}

/// The run of this size, with its faults in `plan`.
fn configured(config: &Settings, candidate: &Candidate, plan: PathBuf) -> Settings {
    let faults = nemesis::FaultPlan::from(&candidate.plan);
    let reserved: usize = config.reserve.iter().map(|reserved| reserved.clients).sum();
    Settings {
        // Drop the reservations if there are too few clients for them.
        reserve: if reserved <= candidate.clients {
            config.reserve.clone()
        } else {
            Vec::new()
        },
        nemesis: Vec::new(),
        left_out: Vec::new(),
        families: vec![faults.steps.iter().map(|step| step.fault.clone()).collect()],
        at_once: 1,
        plan: Some((plan, faults)),
        keys: candidate.keys,
        concurrency: candidate.clients,
        time_limit: candidate.time_limit,
        ..config.clone()
    }
}

impl Size {
    fn of(candidate: &Candidate) -> Self {
        Self {
            faults: candidate.plan.steps.len(),
            keys: candidate.keys,
            clients: candidate.clients,
            time_limit_s: candidate.time_limit.as_secs_f64(),
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let many =
            |number: usize, what: &str| format!("{number} {what}{}", if number == 1 { "" } else { "s" });
        write!(
            f,
            "{}, {}, {}, {} s",
            many(self.faults, "fault"),
            many(self.keys, "key"),
            many(self.clients, "client"),
            self.time_limit_s
        )
    }
}

impl fmt::Display for Reduced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.failed == 0 {
            return write!(
                f,
                "not reduced: it did not fail again in {} tries (increase --tries or --reduce-budget)",
                self.tries
            );
        }
        write!(
            f,
            "reduced from {} to {}: failed {} of {} times",
            self.from, self.to, self.failed, self.tries
        )?;
        if !self.anomalies.is_empty() {
            write!(f, " ({})", self.anomalies.join(", "))?;
        }
        if !self.complete {
            f.write_str("; the search was cut short, so a smaller run may exist (see --reduce-budget)")?;
        }
        write!(f, "\n{:11}reproduce with: {}", "", self.again)
    }
}

impl Reduced {
    /// Reads the reduction of the run in `folder`, if there is one.
    #[must_use]
    pub fn read(folder: &Path) -> Option<Self> {
        let bytes = fs::read(folder.join(FOLDER).join(RESULT)).ok()?;
        serde_json::from_slice(&bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn recorded_arguments_are_parsed_as_the_command_line_is() {
        for line in [
            "run --seed 4 --recovery 2s",
            "run --time-limit 30s --discard-data",
        ] {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let (args, options) = super::parse(&words).expect(line);
            let (cli, expected) = crate::cli::parse(&words).expect(line);
            assert_eq!(
                format!("{args:?} {options:?}"),
                format!("{:?} {expected:?}", cli.run)
            );
        }
    }
}
