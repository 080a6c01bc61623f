//! `workloads reduce`: finds out by experiment what a finding needs, and the smallest run that shows it.
//!
//! A seed determines the load and the faults, but not the timing of threads, sockets and disks. So `search.rs` repeats
//! its candidates, and `ledger.rs` claims only what the counts support.

mod forecast;
mod journal;
mod ledger;
mod onset;
mod script;
mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use anyhow::{Context, Result};
use clap::Args;
use ordeal_judge::{EXPLAINED, Finding, Rate, Recurrence, listed};
use ordeal_model::origin::confirm_programs;
use ordeal_model::simulation::Onset;
use ordeal_model::{Script, owned, runs_below, write_whole};
use ordeal_runner::{Settings, command_on, duration, latest};
use serde::{Deserialize, Serialize};

use super::experiment::{Baseline, CANDIDATE, LiveRunner, Order, Recipe, Subject, edition, fingerprint};
use super::{Attempts, Executor, Jobs, Journal, Results, STOPPED, forget};
use forecast::Forecast;
use journal::{Trials, Tried};
use ledger::Ledger;
use search::Reducer;

/// The subdirectory of the run that holds the reduction.
const FOLDER: &str = "reduced";
/// The result file in that subdirectory.
const RESULT: &str = "reduced.json";
/// The journal in that subdirectory.
const JOURNAL: &str = "experiments.jsonl";

/// Experiments on a stall wait for this multiple of the system's slowest recovery, within these bounds.
const RECOVERY_FACTOR: u32 = 3;
const SHORTEST_RECOVERY: Duration = Duration::from_secs(5);
const LONGEST_RECOVERY: Duration = Duration::from_secs(60);
const UNCONFIRMED: &str =
    "no run has failed with the full recovery limit yet, so nothing is concluded; run `reduce` again";

/// Flags of `reduce`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ReduceArgs {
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
pub(crate) struct ReductionArgs {
    /// Number of passes that reject a candidate, and of failures that confirm one. A rare bug gets more runs
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=100), value_name = "N")]
    pub tries: u8,
    /// Time budget for reducing one run
    #[arg(long, default_value = "10m", value_parser = duration, value_name = "TIME")]
    pub reduce_budget: Duration,
}

/// The result of reducing a failing run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Reduced {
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
pub(crate) struct Size {
    /// The number of faults.
    pub faults: usize,
    /// The number of keys in use at any time.
    pub keys: usize,
    /// The number of clients.
    pub clients: usize,
    /// How long the load lasts, in seconds.
    pub time_limit_s: f64,
}

/// A run that failed.
#[derive(Debug)]
pub(crate) struct Failing {
    folder: PathBuf,
    config: Settings,
}

impl Failing {
    /// Opens the run to reduce.
    pub(crate) fn open(args: &ReduceArgs, run_program: bool) -> Result<Self> {
        let subject = Subject::open(&args.run)?;
        confirm_programs(&subject.folder, &subject.spec.system_name, run_program)?;
        Ok(Self {
            config: subject.settings()?,
            folder: subject.folder,
        })
    }

    /// Reduces the run. Returns 1 if it fails again, and 2 if it does not or the command was interrupted.
    pub(crate) fn reduce(&self, args: &ReduceArgs, jobs: Jobs) -> Result<u8> {
        if args.fresh {
            Journal::<Tried>::begin_anew(&make(&self.folder)?.join(JOURNAL))?;
            owned::remove(&self.folder.join(FOLDER).join(RESULT));
            owned::remove(&self.folder.join(EXPLAINED));
        }
        let attempts = Attempts::new()?.with_jobs(jobs);
        let Some(reduced) = reduce(&self.folder, &self.config, &args.reduction, &attempts)? else {
            nemesis::say!("{STOPPED}");
            return Ok(2);
        };
        nemesis::say!("\n{}", reduced.sentence());
        if let Some(finding) = Finding::explained(&self.folder) {
            nemesis::say!("Signature: {}", finding.signature);
            finding.evidence.iter().for_each(|line| nemesis::say!("  {line}"));
            if let Some(cause) = stated_cause(&self.folder) {
                nemesis::say!("Cause: {}", nemesis::os::out::one_line(&cause));
            }
        }
        nemesis::say!("reproduce with: {}", command_on("replay", &self.folder));
        Ok(if reduced.failed > 0 { 1 } else { 2 })
    }
}

/// Reads the sentence that explains the cause from `results.json` in `folder`. Returns `None` if no cause was
/// identified.
fn stated_cause(folder: &Path) -> Option<String> {
    let results: serde_json::Value =
        serde_json::from_slice(&fs::read(folder.join("results.json")).ok()?).ok()?;
    let is_stated = results["diagnosis"]["cause"].as_str()? != "cannot-tell";
    is_stated.then_some(results["cause"]["sentence"].as_str()?.to_owned())
}

fn make(folder: &Path) -> Result<PathBuf> {
    owned::require_free(&folder.join(FOLDER))?;
    let reduced = folder.join(FOLDER);
    owned::claim(&reduced, &["runs", JOURNAL])?;
    fs::create_dir_all(reduced.join("runs"))
        .with_context(|| format!("cannot create {}", reduced.display()))?;
    Ok(reduced)
}

/// Reduces the failing run in `folder`, resuming an earlier reduction if there is one. Returns `None` if interrupted.
pub(crate) fn reduce(
    folder: &Path,
    config: &Settings,
    args: &ReductionArgs,
    attempts: &Attempts,
) -> Result<Option<Reduced>> {
    let subject = Subject::open(folder)?;
    let (out, system) = (make(&subject.folder)?, fingerprint(config)?);
    let executor = Executor {
        attempts,
        store: &out.join("runs"),
        deadline: Instant::now().checked_add(args.reduce_budget),
    };
    if let Some(path) = &subject.spec.script {
        return script::reduce(
            &subject,
            Script::read(path)?,
            config,
            executor,
            &out,
            args.tries.into(),
        );
    }
    // The ledger decides again which other symptoms belong to the finding.
    let mut live = LiveRunner::new(executor, config, subject.finding.all_symptoms()[..1].to_vec());
    let mut journal = Journal::<Tried>::open(&out.join(JOURNAL), &edition(config)?)?;
    remove_leftovers(executor.store, journal.entries());
    let onset = onset::find(
        &subject,
        &live.executor,
        args.tries.into(),
        args.reduce_budget / 2,
    )?;
    let (ledger, complete) = experiment(&subject, onset, &mut live, &mut journal, args.tries.into())?;
    live.cancel_ahead();
    if attempts.interrupted() {
        return Ok(None);
    }
    let (best, plan) = (ledger.best(), out.join("plan.json"));
    let rate = ledger.rate(best);
    let kept = keep_examples(journal.entries(), best, live.executor.store);
    remove_leftovers(executor.store, journal.entries());
    let reduced = Reduced {
        from: Size::of(&subject.executed),
        to: Size::of(best),
        failed: rate.failed,
        tries: rate.runs,
        anomalies: Vec::from_iter(kept.and_then(|run| Results::read(run).ok()?.anomaly())),
        runs: journal.entries().len(),
        complete,
        again: best.apply(config, &plan)?.again(),
        plan,
    };
    write_whole(&out.join(RESULT), &serde_json::to_vec_pretty(&reduced)?)?;
    let trials = Trials(journal.entries());
    if trials.is_unconfirmed(best) {
        nemesis::say!("  {UNCONFIRMED}");
    } else if rate.failed > 0 || onset.is_some() {
        let mut finding = ledger.explain(subject.finding.clone());
        finding.evidence.extend(onset.map(|onset| onset.to_string()));
        write_whole(&folder.join(EXPLAINED), &serde_json::to_vec_pretty(&finding)?)?;
        let recipe = ledger.to_replay().clone();
        let rate = match finding.symptoms.is_empty() {
            true => Rate::of(ledger.outcomes(&recipe)),
            false => ledger.rate(&recipe),
        };
        let mut baseline = Baseline::new(&subject.folder, recipe);
        baseline.evidence.add_rate(&system, rate);
        baseline.evidence.required = trials.common(|it| *it == baseline.recipe);
        baseline.write(folder)?;
    }
    if rate.failed > 0 || config.simulation.is_some() {
        update_reports(&subject.folder, config);
    }
    Ok(Some(reduced))
}

/// Continues the search from the journal. Also returns whether it is complete.
fn experiment(
    subject: &Subject,
    onset: Option<Onset>,
    live: &mut LiveRunner<'_>,
    journal: &mut Journal<Tried>,
    tries: usize,
) -> Result<(Ledger, bool)> {
    // The branches at the end of the onset have failed without the later faults.
    let last_start = onset.map_or(Duration::MAX, |onset| Duration::from_nanos(onset.to_ns));
    let original = subject.recipe().keeping(|_, step| step.at.0 <= last_start);
    let exclusions = &live.config.exclusions;
    let mut ledger = Ledger::new(original.clone());
    ledger.runs = Trials(journal.entries()).outcomes();
    let given = live
        .config
        .recovery
        .and_then(|it| it.max)
        .unwrap_or(LONGEST_RECOVERY);
    let is_stall = subject.finding.all_symptoms()[0].is_stall();
    let short_limit = (is_stall.then(|| subject.slowest_recovery()).flatten())
        .map(|slowest| (slowest * RECOVERY_FACTOR).max(SHORTEST_RECOVERY))
        .filter(|limit| *limit < given);
    let was_slow = Trials(journal.entries()).is_only_slow();
    // A fault that the system does not promise to survive would cause a failure of its own.
    let is_fair = |recipe: &Recipe| recipe.faults().iter().all(|fault| exclusions.permit(fault));
    let mut run = |recipe: &Recipe, forecast: &Forecast| {
        if is_fair(&original) && !is_fair(recipe) {
            return Ok(Some(Recurrence::Broken("outside [scope]".to_owned())));
        }
        let trials = Trials(journal.entries());
        if trials.is_only_slow() && !was_slow {
            return Ok(None);
        }
        let order = |recipe: Recipe| {
            let may_shorten = live.config.simulation.is_none() && !trials.needs_full_limit(&recipe, tries);
            Order {
                recovery_limit: short_limit.filter(|_| may_shorten),
                short_wait: may_shorten && live.config.own.is_some(),
                ..recipe.into()
            }
        };
        let following = forecast.following(live.lookahead()).into_iter();
        let following = following.filter(|it| is_fair(it) || !is_fair(&original));
        let orders = Vec::from_iter([recipe.clone()].into_iter().chain(following).map(order));
        let Order {
            recovery_limit,
            short_wait,
            ..
        } = orders[0];
        let note = recovery_limit
            .map(|it| format!(", {it:.0?} to recover"))
            .unwrap_or_default();
        let required = trials.required_of(recipe);
        let Some((run, folder)) = live.run_first(&format!("{recipe}{note}"), &orders, &required)? else {
            return Ok(None);
        };
        let outcome = required.judge(&run);
        let failed_at_once = outcome.is_failure() && live.took < recipe.length() + SHORTEST_RECOVERY;
        folder.iter().for_each(|run| super::keep::drop_data(run));
        journal.keep(Tried {
            recipe: recipe.clone(),
            outcome: outcome.clone(),
            folder,
            reached: run.reached,
            has_short_limit: recovery_limit.is_some() || short_wait && !failed_at_once,
        })?;
        anyhow::Ok(Some(outcome))
    };
    let proof_start = subject.proof()[0];
    let mut forecast = Forecast {
        start: ledger.clone(),
        proof_start,
        tries,
        outcomes: Vec::new(),
    };
    let mut runner =
        |recipe: &Recipe| run(recipe, &forecast).inspect(|it| forecast.outcomes.push(it.clone()));
    let search = Reducer {
        runner: &mut runner,
        ledger: &mut ledger,
        proof_start,
        tries,
        is_cut_short: false,
    };
    let complete = search.run()?;
    if Trials(journal.entries()).is_only_slow() && !was_slow {
        nemesis::say!(
            "  the system recovers if it gets more time, so the experiments start again with the full limit"
        );
        return experiment(subject, onset, live, journal, tries);
    }
    Ok((ledger, complete))
}

/// Deletes the candidate plan files in `store`, and any runs that are not in `journal`. A killed reduction can leave
/// both behind.
fn remove_leftovers(store: &Path, journal: &[Tried]) {
    let known = BTreeSet::from_iter(
        journal
            .iter()
            .filter_map(|it| it.folder.as_ref()?.canonicalize().ok()),
    );
    runs_below(store)
        .iter()
        .filter(|run| !known.contains(*run))
        .for_each(|run| forget(store, run));
    super::keep::sweep(store, &known);
    for file in fs::read_dir(store).into_iter().flatten().flatten() {
        if file.file_name().to_string_lossy().starts_with(CANDIDATE) {
            owned::remove(&file.path());
        }
    }
}

/// Deletes the runs in `store`, except for one with each other symptom and a failure of `best`, which it returns.
fn keep_examples<'a>(runs: &'a [Tried], best: &Recipe, store: &Path) -> Option<&'a Path> {
    let (mut example, mut others) = (None, Vec::new());
    for tried in runs {
        // A journal that was copied names the runs of another folder.
        let is_own = |folder: &&Path| folder.canonicalize().is_ok_and(|it| it.starts_with(store));
        let Some(folder) = tried.folder.as_deref().filter(is_own) else {
            continue;
        };
        match &tried.outcome {
            Recurrence::Failed(_) if tried.recipe == *best && example.is_none() => example = Some(folder),
            Recurrence::AnotherBug(found) | Recurrence::PassedDespite(found)
                if found.iter().any(|it| !others.contains(&it)) =>
            {
                nemesis::say!("  also found {}: {}", listed(found), folder.display());
                others.extend(found);
            }
            _ => forget(store, folder),
        }
    }
    example
}

/// Adds the evidence to the run's reports. It is stored already, so a failure here is only reported.
pub(super) fn update_reports(folder: &Path, config: &Settings) {
    let analyze = |program| {
        let mut command = Command::new(program);
        command
            .arg("analyze")
            .arg(folder)
            .args(config.own.as_ref().map(|_| "--run-program"));
        command
            .arg(format!("--check-limit={}", nemesis::Span(config.check_limit)))
            .output()
    };
    if !std::env::current_exe()
        .and_then(analyze)
        .is_ok_and(|done| matches!(done.status.code(), Some(0..=2)))
    {
        nemesis::complain!(
            "the report lacks the evidence; add it with `{}`",
            command_on("analyze", folder)
        );
    }
}

impl Size {
    fn of(recipe: &Recipe) -> Self {
        Self {
            faults: recipe.plan.steps.len(),
            keys: recipe.keys,
            clients: recipe.clients,
            time_limit_s: recipe.length().as_secs_f64(),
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
            (self.time_limit_s * 1e3).round() / 1e3
        )
    }
}

impl fmt::Display for Reduced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.sentence())?;
        if self.failed > 0 {
            write!(f, "\n{:11}run it once with: {}", "", self.again)?;
        }
        Ok(())
    }
}

impl Reduced {
    /// What the reduction gained.
    pub(crate) fn sentence(&self) -> String {
        let Self {
            from,
            to,
            failed,
            tries,
            runs,
            ..
        } = self;
        let is_smaller = to.faults < from.faults
            || to.keys < from.keys
            || to.clients < from.clients
            || to.time_limit_s < from.time_limit_s;
        let script = Script::read(&self.plan.with_file_name("script.json"));
        let gain = match (failed, is_smaller, script) {
            (0, ..) => format!("not reduced: it did not fail again in {runs} runs"),
            (.., Ok(script)) => format!(
                "reduced to a script (requests: {}, faults: {}): failed {failed} of {tries} times",
                script.requests(),
                to.faults
            ),
            (_, false, _) => format!(
                "not reduced: {runs} runs found nothing smaller. With {to}, it failed {failed} of {tries} times"
            ),
            (_, true, _) => format!("reduced from {from} to {to}: failed {failed} of {tries} times"),
        };
        gain + if self.complete {
            ""
        } else {
            "; --reduce-budget ended first, and `workloads reduce` continues from here"
        }
    }

    /// Reads the reduction of the run in `folder`, if there is one.
    #[must_use]
    pub(crate) fn read(folder: &Path) -> Option<Self> {
        let bytes = fs::read(folder.join(FOLDER).join(RESULT)).ok()?;
        serde_json::from_slice(&bytes).ok()
    }
}
