//! `workloads hunt`: searches over loads and fault plans until a run is invalid or the budget ends.
//!
//! `space/` determines what the system supports and guarantees, and `goals.rs` what a pass needs.
//! `table.rs` lists the scenarios, storms and holds, and
//! `schedule.rs` decides which goes next. `search/` builds its run, with a load from `load.rs`. `observe.rs` and
//! `executed.rs` read a finished run, and `summary.rs` reports. Every run is an ordinary `workloads run`, so a finding
//! reproduces without the hunt.

mod args;
mod crash;
mod journal;
mod plans;
mod pods;
mod report;
mod runs;
mod search;
mod space;
#[cfg(test)]
mod tests;
mod turns;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use ordeal_judge::Review;
use ordeal_judge::search::End;
use ordeal_model::{Grade, folders, owned, write_whole};
use ordeal_runner::{Flag, LONGEST_LOAD, RunSpec, Settings, workload};

pub(crate) use args::HuntArgs;
pub(crate) use pods::Pods;

use super::experiment::Subject;
use super::reduce::{self, Reduced};
use super::stop::Stop;
use super::{
    Attempts, Edition, Executor, Finished, Job, Limit, Ran, STOPPED, Strategy, Task, Trial, Verdict, bugs,
    keep, soak, timeout_of,
};
use crash::Moment;
use journal::HuntJournal;
use plans::scenarios::{DEFAULT_RUN, DEFAULT_SHARE};
use plans::timeline::whole_millis;
use plans::{chain, holds};
use report::summary::Summary;
use report::{functions, page};
use runs::executed::Executed;
use runs::experiment::{Entry, Experiment, Faults};
use runs::observe::Observation;
use runs::started;
use search::Search;
use space::Space;
use turns::{Allotment, CrashStage, TurnEntry};

/// As long as no run has had a verdict, the hunt gives up after this many runs.
const BROKEN_AT_FIRST: usize = 3;
/// Once some run has had a verdict, the hunt gives up after this many runs in a row without one.
const BROKEN_IN_A_ROW: usize = 8;
/// A cluster of an untried size gets this multiple of the usual startup time, plus [`START_MARGIN`].
const START_FACTOR: u32 = 4;
const START_MARGIN: Duration = Duration::from_secs(8);
/// If the system is slower than planned, a run's load may be extended to twice its planned length plus this time.
const EXTENSION: Duration = Duration::from_secs(60);
/// A run that is still in progress this long after the budget has ended is stopped.
const GRACE: Duration = Duration::from_secs(3);
/// If a failover takes longer than this, the hunt advises a shorter election timeout, because few elections would fit
/// in its budget.
const SLOW_FAILOVER: Duration = Duration::from_secs(2);

/// A hunt gives up on its crash states after this many turns that had no other aim.
const CLOSING_TURNS: usize = 2;
/// The most findings that one invocation reduces.
const MOST_REDUCED: u32 = 5;
/// The number of runs of each bug whose folders are kept whole.
const WHOLE_RUNS: usize = 5;

/// A hunt whose settings are valid.
#[derive(Debug)]
pub(crate) struct Hunt {
    args: HuntArgs,
    space: Space,
    /// The turns of crash states, or why there are none.
    crash: Result<crash::Planned, crash::Absence>,
    /// With `--on kubernetes`, the pods that search instead of this process.
    pods: Option<Pods>,
}

impl Hunt {
    /// Validates the settings. `typed` has the flags of `run` that the user gave.
    pub(crate) fn new(args: HuntArgs, typed: &RunSpec, pods: Option<Pods>) -> Result<Self> {
        let mut space = Space::new(typed, &args)?;
        let crash = crash::Planned::new(&args, typed, &space);
        space.has_crash_states = crash.as_ref().is_ok_and(|it| it.is_cluster);
        Ok(Self {
            crash,
            args,
            space,
            pods,
        })
    }

    /// Searches, reduces one finding of each bug and reports. Returns the exit code: 0 valid, 1 invalid, 2 unknown, 255 if the
    /// runs failed to reach verdicts.
    ///
    /// # Errors
    /// When the system's program is missing, or the directory cannot be written.
    pub(crate) fn run(&self) -> Result<u8> {
        if let Some(pods) = &self.pods {
            return pods.run(self);
        }
        let (out, journal) = self.open()?;
        let (attempts, store) = (
            Attempts::new()?.with_heartbeat().with_jobs(self.args.jobs),
            out.join("runs"),
        );
        let resumed = journal.entries().len();
        let mut session = RunningHunt::new(self, &out, journal);
        session.announce();
        session.plan_crash_stage()?;
        let executor = Executor {
            attempts: &attempts,
            store: &store,
            deadline: None,
        };
        let limit = Limit::of(self.args.jobs, [&self.space.config]).throttled();
        session.resume(executor)?;
        if executor.execute(limit, &mut session)?.interrupted {
            session.end = End::Interrupted;
        }
        session.journal.turns.tidy();
        page::write(&session.summary(), &out)?;
        if !self.args.no_reduce {
            session.reduce(&attempts);
        }
        let summary = session.summary();
        page::write(&summary, &out)?;
        nemesis::say!("\n{}", summary.text(resumed));
        if attempts.interrupted() {
            nemesis::say!("{STOPPED}");
        }
        nemesis::say!("report: {}", out.join(page::PAGE).display());
        Ok(summary.grade.exit_code())
    }

    /// The settings that must match for a hunt to resume.
    fn settings(&self) -> Vec<String> {
        let args = &self.args;
        let mut pins = self.space.pins.clone();
        let except = std::mem::take(&mut pins.except);
        vec![
            pins.digest(),
            format!("seed {}", args.seed),
            format!("faults {}", self.space.config.nemesis.join(",")),
            format!("except {}", except.join(",")),
            format!("triggers {}", !args.no_triggers),
        ]
    }

    /// Opens or creates the hunt's directory.
    fn open(&self) -> Result<(PathBuf, HuntJournal)> {
        let config = std::slice::from_ref(&self.space.config);
        let edition = Edition::of(self.settings(), config)?;
        // A system that was changed, perhaps to fix a finding, gets a hunt of its own.
        let marks: Vec<String> = edition
            .settings
            .iter()
            .chain(edition.programs.values())
            .cloned()
            .collect();
        let out = (self.args.out.clone())
            .unwrap_or_else(|| soak::named_folder(&self.space.pins.store, "hunt", &self.name(), &marks));
        let stages = [turns::FOLDER, started::FOLDER, ordeal_model::functions::FILE];
        let outputs = [journal::FILE, "runs", "plans", "hunt.json", "hunt.md", page::PAGE];
        let out = owned::claim(&out, &[&outputs[..], &stages].concat())?;
        for name in ["runs", "plans"] {
            fs::create_dir_all(out.join(name))
                .with_context(|| format!("cannot write to {}", out.display()))?;
        }
        let journal = HuntJournal::open(&out, &edition, self.args.fresh)?;
        // Only the hunt that holds the journal may delete anything.
        if self.args.fresh {
            stages.iter().for_each(|name| owned::remove(&out.join(name)));
        }
        Ok((out, journal))
    }

    fn name(&self) -> String {
        let config = &self.space.config;
        match &config.bug {
            Some(bug) => format!("{}-bug-{bug}", config.system.name),
            None => config.system.name.clone(),
        }
    }

    /// The settings for an experiment, whose plan is written to `plan`. `left` is the time available for it.
    fn configure(&self, experiment: &Experiment, plan: &Path, left: Duration) -> Result<Settings> {
        let mut spec = self.space.pins.clone();
        // Let the experiment's rate override that of the system file, which was already applied as an upper limit. A
        // `--rate` on the command line still wins.
        if !self.space.is_rate_typed && experiment.load.rate.is_some() {
            spec.omitted.insert(Flag::Rate);
        }
        spec.check_gap = spec
            .check_gap
            .or((!experiment.later.is_empty()).then_some(chain::CHECK_GAP));
        experiment.load.apply(&mut spec);
        spec.give(Flag::Workload).workload = workload(&experiment.workload).map_err(anyhow::Error::msg)?;
        spec.give(Flag::Nodes).nodes = experiment.nodes.into();
        spec.give(Flag::Seed).seed = experiment.seed;
        let (length, is_exercise) = (experiment.length.0, experiment.workload == ordeal_model::EXERCISE);
        match (&experiment.faults, experiment.plan()) {
            (_, Some(steps)) => {
                write_whole(spec.plan_file.insert(plan.to_owned()), steps.to_json().as_bytes())?;
            }
            // That workload has default faults of its own.
            _ if is_exercise && experiment.script().is_none() => {
                if let Some(chosen) = &self.space.chosen_faults {
                    spec.give(Flag::Nemesis).nemesis.clone_from(chosen);
                }
            }
            (Faults::Paced(names), _) => {
                spec.give(Flag::Nemesis).nemesis = names.split(',').map(str::to_owned).collect();
            }
            (Faults::Planned(_), None) => spec.give(Flag::Nemesis).nemesis.clear(),
        }
        // A fault plan sets the run's length itself, and a run of the default length needs no `--time-limit`. Both only
        // get a limit on how far the load may be extended.
        let longest = match experiment.plan() {
            Some(_) => Some(left.clamp(length, length * 2 + EXTENSION)),
            None if experiment.script().is_some() => Some(left.min(LONGEST_LOAD).max(length)),
            None if length == DEFAULT_RUN && is_exercise => Some(left.clamp(length, length * 2)),
            None if length == DEFAULT_RUN => {
                let most = (self.args.budget() / DEFAULT_SHARE).min(LONGEST_LOAD);
                Some(left.min(most).max(length))
            }
            None => None,
        };
        spec.extend_to = spec.extend_to.or(longest.map(whole_millis));
        if longest.is_none() && spec.open_ended {
            (spec.time_limit, spec.open_ended) = (whole_millis(length), false);
        }
        // Tracing writes needs the simulated disk. If power failures are skipped, the system may not work on that disk.
        spec.trace_writes |= !self.space.skipped.iter().any(|(name, _)| name == "power-failure");
        Settings::for_system(self.space.config.system.clone(), &spec)
    }
}

/// One invocation of a hunt.
struct RunningHunt<'a> {
    hunt: &'a Hunt,
    out: &'a Path,
    journal: HuntJournal,
    /// How long earlier invocations have searched.
    earlier: Duration,
    started: Instant,
    /// How many runs in a row have had no verdict.
    broken: usize,
    /// The number of clusters that run at once.
    width: usize,
    /// `None` if no further turn of the crash states may start.
    crash: Option<&'a crash::Planned>,
    /// How many turns this invocation has started only to finish the crash states of the checklist.
    closing_turns: usize,
    /// Whether this invocation of `hunt` has already tried to choose its first job.
    has_started: bool,
    /// Whether [`Self::advise`] has already checked the failover time. The next field records the same for the budget.
    has_timed_failover: bool,
    has_checked_budget: bool,
    end: End,
}

impl<'a> RunningHunt<'a> {
    fn new(hunt: &'a Hunt, out: &'a Path, journal: HuntJournal) -> Self {
        let last_run = Duration::from_secs_f64(journal.entries().last().map_or(0.0, |entry| entry.elapsed_s));
        Self {
            earlier: last_run.max(journal.turns.ended()),
            started: Instant::now(),
            broken: 0,
            width: 1,
            crash: None,
            closing_turns: 0,
            has_started: false,
            has_timed_failover: false,
            has_checked_budget: false,
            end: End::Running,
            hunt,
            out,
            journal,
        }
    }

    fn announce(&self) {
        let (hunt, space) = (self.hunt, &self.hunt.space);
        let workloads: Vec<&str> = space.workloads.iter().map(|it| it.workload.name()).collect();
        let sizes: Vec<String> = space.sizes.iter().map(|set| set.nodes.to_string()).collect();
        nemesis::say!(
            "hunting in {} for {}: seed {}, {}",
            hunt.name(),
            nemesis::Span(hunt.args.budget()),
            hunt.args.seed,
            self.out.display()
        );
        nemesis::say!(
            "  workloads: {}\n  nodes: {}",
            workloads.join(", "),
            sizes.join(", ")
        );
        if let done @ 1.. = self.journal.entries().len() {
            nemesis::say!(
                "  resuming after {done} runs and {:.0?} (--fresh starts from scratch)",
                self.earlier
            );
        }
    }

    /// Keeps the findings that a killed hunt has left, and says why there are no crash states, if there are none.
    fn plan_crash_stage(&mut self) -> Result<()> {
        for turn in self.journal.turns.unrecorded_findings(self.earlier) {
            self.journal.keep_turn(turn)?;
        }
        self.journal.turns.tidy();
        match &self.hunt.crash {
            Ok(planned) => self.crash = Some(planned),
            Err(why) => nemesis::say!("  crash states: skipped ({why})"),
        }
        Ok(())
    }

    fn elapsed(&self) -> Duration {
        self.earlier + self.started.elapsed()
    }

    /// When the budget and its grace period end.
    fn deadline(&self) -> Option<Instant> {
        let left = self.hunt.args.budget().saturating_sub(self.earlier);
        self.started.checked_add(left.saturating_add(GRACE))
    }

    /// Prints a warning if the first runs show that failovers are slow, or that the budget is too short. Each warning
    /// is printed at most once.
    fn advise(&mut self) {
        let (hunt, past) = (self.hunt, self.journal.entries());
        // The first run may have overloaded the system, so use the shorter of the first two failover times.
        let failovers = Vec::from_iter(past.iter().filter_map(|it| it.observation.failover_ms));
        if let [first, second, ..] = failovers[..]
            && let took = Duration::from_millis(first.min(second))
            && !std::mem::replace(&mut self.has_timed_failover, true)
            && took > SLOW_FAILOVER
        {
            nemesis::say!(
                "  a failover takes {took:.1?}. A shorter election timeout would let the hunt hold more elections; list the usual one in [vary]"
            );
        }
        if !past.iter().all(Entry::is_broken)
            && hunt.args.runs.is_none()
            && hunt.args.budget.is_some()
            && !std::mem::replace(&mut self.has_checked_budget, true)
            && self.summary().is_short_of_time()
        {
            nemesis::say!(
                "  the budget may be too short to try everything once; the hunt will name a sufficient one"
            );
        }
    }

    fn summary(&self) -> Summary<'_> {
        Summary::of(
            self.hunt,
            self.journal.entries(),
            &self.journal.turns,
            self.out,
            self.end,
            self.width,
        )
    }

    /// Returns why the hunt should start no more runs, or `None` if it should continue.
    fn reason_to_end(&self) -> Option<End> {
        let (args, past) = (&self.hunt.args, self.journal.entries());
        let limit = match past.iter().all(Entry::is_broken) {
            true => BROKEN_AT_FIRST,
            false => BROKEN_IN_A_ROW,
        };
        let has_crashed = self.journal.turns.has_new_finding();
        let is_over = !args.keep_going && (has_crashed || past.iter().any(Entry::is_new_finding))
            || args.runs.is_some_and(|runs| past.len() >= runs as usize);
        (is_over.then_some(End::Finished)).or((self.broken >= limit).then_some(End::Broken))
    }

    /// Reduces one finding of each new bug. Its cause then decides which of the others are the same bug.
    fn reduce(&self, attempts: &Attempts) {
        let limits = &self.hunt.args.reduction;
        let mut tried = BTreeSet::new();
        while !attempts.interrupted() && tried.len() < MOST_REDUCED as usize {
            let mut bugs = self
                .summary()
                .bugs
                .bugs
                .into_iter()
                .filter(|bug| bug.known.is_none());
            // `crash` has made its own experiments.
            let is_open = |folder: &PathBuf| {
                folder.starts_with(self.out.join("runs")) && Reduced::read(folder).is_none()
            };
            let Some(bug) = bugs.find(|bug| is_open(&bug.folders[0]) && tried.insert(bug.folders[0].clone()))
            else {
                return;
            };
            nemesis::say!(
                "reducing `{}` for at most {}, in addition to the budget (Ctrl-C skips this)",
                bug.signature,
                nemesis::Span(limits.reduce_budget)
            );
            let reduced = Subject::open(&bug.folders[0])
                .and_then(|it| reduce::reduce(&it.folder, &it.settings()?, limits, attempts));
            // The finding stands in any case.
            if let Err(error) = reduced {
                nemesis::complain!("cannot reduce the finding: {error:#}");
            }
        }
    }

    /// Deletes the large files of a run that found no violation.
    fn tidy(&self, entry: &Entry) {
        let Some(folder) = entry.folder(self.out).filter(|_| !entry.is_finding()) else {
            return;
        };
        if entry.has_passed() && self.hunt.space.config.capture.is_none() {
            keep::drop_traffic(&folder);
        }
        match entry.trial.verdict {
            Verdict::Illegal => {}
            Verdict::Unknown(_) | Verdict::Broken(_) => keep::drop_data(&folder),
            Verdict::Valid if entry.trial.has_finding() => keep::drop_data(&folder),
            Verdict::Valid => {
                keep::lighten(&folder);
                let valid = self
                    .journal
                    .entries()
                    .iter()
                    .filter(|it| it.trial.verdict == Verdict::Valid && !it.trial.has_finding());
                keep::thin_out(&valid.filter_map(|it| it.folder(self.out)).collect::<Vec<_>>());
            }
        }
    }
}

/// A part of a hunt that is in progress.
enum Pending {
    /// A run, and when it was chosen.
    Run(Box<(Experiment, Settings)>, Instant),
    CrashTurn(Allotment),
}

impl Strategy for RunningHunt<'_> {
    type Pending = Pending;
    const RESUMES_FINDINGS: bool = true;

    fn next(&mut self, running: &[&Pending], width: usize) -> Result<Option<(Job, Pending)>> {
        self.width = width;
        let end = self.reason_to_end();
        let next = match end {
            Some(_) => None,
            None => {
                self.advise();
                self.choose(running)?
            }
        };
        if next.is_none() && running.is_empty() {
            self.end = end.unwrap_or(End::Finished);
        }
        Ok(next)
    }

    fn review(&self, pending: &Pending, run: &Finished) -> Review {
        match pending {
            Pending::Run(it, _) => run.review(&it.1, false),
            Pending::CrashTurn(_) => CrashStage::review(run),
        }
    }

    fn record(&mut self, pending: Pending, ran: Ran) -> Result<()> {
        match pending {
            Pending::Run(it, _) => self.record_run(*it, ran),
            Pending::CrashTurn(allotment) => self.record_crash_turn(allotment, &ran),
        }
    }

    fn is_decided(&self) -> bool {
        self.reason_to_end().is_some()
    }
}

impl RunningHunt<'_> {
    fn choose(&mut self, running: &[&Pending]) -> Result<Option<(Job, Pending)>> {
        let (hunt, past) = (self.hunt, self.journal.entries());
        let left = hunt.args.budget().saturating_sub(self.elapsed());
        // The first run starts however short the budget is. Track that with a flag, because the run leaves no journal
        // entry if the deadline stops it while its cluster is starting.
        let is_first = !std::mem::replace(&mut self.has_started, true);
        let is_over = !is_first && left.is_zero();
        let search = Search::new(&hunt.space, &hunt.args, past, left);
        // The executor learns from a run how many clusters fit beside a turn.
        if !is_first
            && running.iter().all(|it| matches!(it, Pending::Run(..)))
            && let Some((turn, is_closing)) = self.crash_turn(&search, false)
        {
            self.closing_turns += usize::from(is_closing);
            return Ok(Some(turn));
        }
        let has_ended = running.is_empty();
        let running = Vec::from_iter(running.iter().filter_map(|it| match it {
            Pending::Run(run, since) => Some((&run.0, since.elapsed())),
            Pending::CrashTurn(_) => None,
        }));
        let (number, mut refusal) = (past.len() + running.len() + 1, None);
        if hunt.args.runs.is_some_and(|runs| number > runs as usize) {
            return Ok(None);
        }
        let mut first_of = |search: Search<'_>, left, deadline| {
            search.first_beside(&running, |experiment| {
                self.prepare(experiment, number, left, deadline)
                    .map_err(|error| {
                        tracing::debug!("`run` refuses a candidate: {error:#}");
                        refusal = Some(error);
                    })
                    .ok()
            })
        };
        let mut next = (!is_over)
            .then(|| first_of(search, left, self.deadline()))
            .flatten();
        if next.is_none() && hunt.args.budget.is_none() {
            next = first_of(search.in_overtime(), search::OVERTIME, None);
        }
        if next.is_none() && hunt.args.budget.is_none() && has_ended {
            next = self.crash_turn(&search, true).map(|(turn, _)| turn);
            self.closing_turns += 1;
        }
        if let Some((_, Pending::Run(run, _))) = &next {
            started::add(self.out, &run.0)?;
        }
        refusal
            .filter(|_| next.is_none() && number == 1)
            .map_or(Ok(next), Err)
    }

    /// The next turn of the crash states, if one is due or the hunt `is_over`, and whether it is a closing turn. It needs
    /// the startup time that the first run measures.
    fn crash_turn(&self, search: &Search<'_>, is_over: bool) -> Option<((Job, Pending), bool)> {
        let is_measured = !self.journal.entries().iter().all(Entry::is_broken);
        let now = Moment {
            elapsed: self.elapsed(),
            width: self.width,
            startup: search.pace(self.hunt.space.sizes[0].nodes).startup,
        };
        let planned = self.crash.filter(|_| is_measured)?;
        let turns = &self.journal.turns;
        let may_close =
            self.closing_turns < CLOSING_TURNS && (is_over || planned.may_close(turns, now.elapsed));
        let closing = planned.closing_job(turns, now.elapsed).filter(|_| may_close);
        let usual = || (planned.job(turns, now)).filter(|_| !is_over && planned.is_due(turns, now.elapsed));
        let is_closing = closing.is_some();
        let pending = Pending::CrashTurn(planned.allotment(turns, now));
        Some(((closing.or_else(usual)?, pending), is_closing))
    }

    /// The job for the hunt's run of this `number`, which may take the time that is `left`.
    fn prepare(
        &self,
        experiment: Experiment,
        number: usize,
        left: Duration,
        deadline: Option<Instant>,
    ) -> Result<(Job, Pending)> {
        let (hunt, past) = (self.hunt, self.journal.entries());
        let search = Search::new(&hunt.space, &hunt.args, past, left);
        let pace = search.pace(experiment.nodes);
        // The name includes the seed, because an earlier hunt's finding in this directory may still refer to its plan.
        let plan = self.out.join(format!("plans/{number}-{}.json", experiment.seed));
        let mut config = hunt.configure(&experiment, &plan, left.saturating_sub(pace.overhead))?;
        // The tracer costs CPU time, so once a run has shown that it works, only the runs that hold functions have it.
        if hunt.space.sizes[0].may_hold_functions && !holds::is_traceable(self.journal.entries()) {
            config.spec.functions = config.function_pattern().map(str::to_owned);
        }
        let sizes = Vec::from_iter(
            past.iter()
                .filter(|it| !it.is_broken())
                .map(|it| it.experiment.nodes),
        );
        let is_untried = !sizes.is_empty() && !sizes.contains(&experiment.nodes);
        // A guest has its own clock, so a simulated run gets no deadline, and runs to its end.
        let deadline = deadline.filter(|_| config.simulation.is_none());
        let job = Job {
            label: report::lines::label(&experiment),
            task: Some(Task::run(config.spec.clone())),
            estimate: search.cost(&experiment),
            timeout: timeout_of(&config),
            // A guest's startup is measured in simulated time.
            start_limit: (is_untried && config.simulation.is_none())
                .then(|| pace.startup * START_FACTOR + START_MARGIN),
            stop: deadline.map(Stop::Load),
            ..Job::default()
        };
        Ok((job, Pending::Run(Box::new((experiment, config)), Instant::now())))
    }

    /// Removes the runs that a killed hunt left incomplete, and confirms the findings that it had not recorded.
    fn resume(&mut self, executor: Executor<'_>) -> Result<()> {
        let mut known =
            BTreeSet::from_iter(self.journal.entries().iter().filter_map(|it| it.folder(self.out)));
        let mut unrecorded = Vec::from_iter(folders(executor.store).iter().flat_map(|test| folders(test)));
        unrecorded.retain(|run| !known.contains(run) && started::finding(self.out, run).is_some());
        known.extend(unrecorded.clone());
        keep::sweep(executor.store, &known);
        for folder in unrecorded {
            let has_finding = self.journal.entries().iter().any(Entry::is_new_finding);
            if (self.hunt.args.keep_going || !has_finding)
                && let Some((experiment, first)) = started::finding(self.out, &folder)
            {
                let (job, pending) = self.prepare(
                    experiment,
                    self.journal.entries().len() + 1,
                    self.hunt.args.budget(),
                    None,
                )?;
                let confirmed = executor.confirm_postponed(first, job)?;
                confirmed.map(|ran| self.record(pending, ran)).transpose()?;
            }
        }
        Ok(())
    }

    fn record_crash_turn(&mut self, allotment: Allotment, ran: &Ran) -> Result<()> {
        self.journal.keep_turn(TurnEntry::of(allotment, ran))?;
        let turns = &self.journal.turns;
        if let Some(stage) = turns.stage() {
            nemesis::say!("  crash states: {}", stage.line());
            if stage.assessment.grade() == Grade::Fail {
                nemesis::say!("{:11}{}", "", stage.problem().unwrap_or_default());
            }
        }
        // A cluster gets a second attempt, since any of its nodes may have been starved.
        (self.crash).take_if(|it| turns.failures.len() > usize::from(it.is_cluster));
        turns.tidy();
        page::write(&self.summary(), self.out)
    }

    fn record_run(&mut self, (experiment, config): (Experiment, Settings), ran: Ran) -> Result<()> {
        // A cluster that was stopped while it started has not failed to start.
        if matches!(ran.verdict(), Verdict::Broken(_))
            && self.deadline().is_some_and(|at| at <= Instant::now())
        {
            return Ok(());
        }
        if let Some(folder) = &ran.folder {
            functions::add_run(self.out, folder)?;
        }
        let observation = (ran.folder.as_ref()).map(|folder| Observation::of(folder));
        let mut observation = observation.unwrap_or_default();
        if let Some(results) = &ran.results {
            observation.doubts = results.assessment().doubts().iter().map(|it| it.kind).collect();
            observation.ticks = results.ticks();
        }
        let planned = experiment.plan().map(|plan| plan.steps).unwrap_or_default();
        let entry = Entry {
            executed: (ran.folder.as_ref())
                .and_then(|folder| Executed::read(folder, &planned, ran.code == Some(0))),
            experiment,
            processor_s: ran.processor_s.filter(|_| self.width > 1),
            trial: Trial::of(&config, ran, &self.out.join("runs")),
            observation,
            elapsed_s: self.elapsed().as_secs_f64(),
        };
        self.broken = if entry.is_broken() { self.broken + 1 } else { 0 };
        self.journal.keep(entry.clone())?;
        started::remove(self.out, &entry.experiment);
        nemesis::say!("{}", report::lines::line(self.journal.entries().len(), &entry));
        self.tidy(&entry);
        let summary = self.summary();
        if let Some(folder) = entry
            .folder(self.out)
            .filter(|it| summary.is_first_of_its_bug(it))
        {
            bugs::print_proof(&folder);
        }
        if let Some(folder) = entry
            .folder(self.out)
            .filter(|it| summary.bugs.is_surplus(it, WHOLE_RUNS))
        {
            keep::lighten(&folder);
            keep::drop_traffic(&folder);
            nemesis::say!(
                "{:11}only its report is kept, since {WHOLE_RUNS} runs of this bug are kept whole",
                ""
            );
        }
        page::write(&summary, self.out)?;
        Ok(())
    }
}
