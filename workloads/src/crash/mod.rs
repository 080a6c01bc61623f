//! `workloads crash`: opens a store on the states that a power failure could leave after each of its file-system calls.
//!
//! A [`Subject`] is a store (`system.rs`) or a command (`command.rs`). Its load is recorded once. `timeline.rs` lists the
//! states between the calls, and `points.rs` and `rounds.rs` order them. `explore.rs` tests each and minimises the
//! failures, which `cause.rs` words and groups. `second.rs` does the same for the calls of a recovery.
//! The method follows ALICE (Pillai et al., OSDI 2014) and PACE (Alagappan et al., OSDI 2016).

mod args;
mod barrier;
mod cause;
mod command;
mod explore;
mod key_value;
mod own;
mod page;
mod points;
mod record;
mod recording;
mod results;
mod rounds;
mod saved;
mod second;
mod store;
mod subject;
mod system;
mod timeline;
mod workload;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nemesis::lab::LabHandle;

use crate::cluster;
use crate::record::folder::{RunDir, write_whole};
use crate::record::origin::{self, Consent};
use crate::record::system_files::with_packed_scripts;
use crate::runner::signals::TerminationSignals;
use crate::runner::{closing_line, last_line};
pub(crate) use args::CrashArgs;
use command::{CommandSubject, Commands};
use explore::{Explored, Explorer, Plan};
use points::Points;
use results::Results;
use saved::{Saved, Source};
use second::SecondFailures;
use subject::{Profile, Subject, Tester};
use system::SystemSubject;
pub(crate) use system::unsupported;
use timeline::Timeline;

/// The file with the verdict, in the exploration's folder.
pub(crate) const RESULTS: &str = "crash.json";

/// An exploration or a replay whose settings are valid.
pub(crate) struct Crash {
    args: CrashArgs,
    subject: Box<dyn Subject>,
    source: Source,
    profile: Profile,
    /// The finding to replay, and its folder.
    saved: Option<(Saved, PathBuf)>,
}

impl Crash {
    pub(crate) fn new(args: CrashArgs) -> Result<Self> {
        let read = |folder: &PathBuf| anyhow::Ok((Saved::read(folder)?, folder.canonicalize()?));
        let saved = args.replay.as_ref().map(read).transpose()?;
        let (mut system, setup) = (args.system.clone(), args.setup.clone());
        let mut commands =
            (args.run.clone().zip(args.check.clone())).map(|(run, check)| Commands { setup, run, check });
        if let Some((Saved { source, .. }, folder)) = &saved {
            commands = source.commands.clone().map(|commands| Commands {
                check: with_packed_scripts(folder, &commands.check),
                ..commands
            });
            ensure!(
                commands.is_none() || system.is_none() && args.bug.is_none(),
                "this is the finding of a command: remove --system and --bug"
            );
            // Ask even with --system: the folder also has the nodes' configuration files, which may name programs.
            let system = &*system.get_or_insert_with(|| origin::system(folder, &source.system));
            let programs = commands.as_ref().map_or(system, |commands| &commands.check);
            origin::confirm_programs(folder, programs, Consent::Implied)?;
        }
        let (source, subject): (_, Box<dyn Subject>) = if let Some(commands) = commands {
            let subject = CommandSubject::new(commands.clone(), args.disk.unwrap_or_default());
            (commands.into(), Box::new(subject))
        } else {
            let replayed = saved.as_ref().map(|(saved, _)| &saved.source);
            let subject = SystemSubject::new(&args, system.as_deref().unwrap_or("kvnode"), replayed)?;
            (subject.source.clone(), Box::new(subject))
        };
        let mut profile = subject.profile();
        profile.known_bugs.extend(args.known_bug.iter().cloned());
        Ok(Self {
            args,
            subject,
            source,
            profile,
            saved,
        })
    }

    /// Returns the exit code: 0 valid, 1 invalid, 2 unknown. Call it before any thread is started.
    pub(crate) fn run(&self) -> Result<u8> {
        self.subject.prepare()?;
        let handle = cluster::enter()?;
        let (code, line) = match &self.saved {
            Some((saved, folder)) => self
                .replay(saved, folder, &handle)
                .map(|code| (code, last_line(code)))?,
            None => {
                let bug = self
                    .source
                    .bug
                    .as_ref()
                    .map(|bug| format!("-bug-{bug}"))
                    .unwrap_or_default();
                let name = format!("{}-crash{bug}", self.profile.name);
                let dir = RunDir::create(&self.args.store, &name, jiff::Timestamp::now())?;
                nemesis::say!("{name}: seed {}, {}", self.args.seed, dir.path().display());
                let code = self.explore(&dir, &handle);
                dir.finish()
                    .context("cannot update the links in the results directory")?;
                let code =
                    code.with_context(|| format!("no verdict; the files are in {}", dir.path().display()))?;
                (code, closing_line(code, dir.path()))
            }
        };
        nemesis::say!("{line}");
        Ok(code)
    }

    fn explore(&self, dir: &RunDir, handle: &LabHandle) -> Result<u8> {
        let (started, args) = (Instant::now(), &self.args);
        let mut tester = self.subject.tester(dir, handle)?;
        let recording = std::thread::scope(|scope| join(scope.spawn(move || tester.record(args.budget))))?;
        let (mut timeline, load) = (Timeline::new(&recording), &recording.load);
        let calls = timeline.calls.len();
        write_whole(&dir.join("calls.txt"), page::calls(&timeline).as_bytes())?;
        ensure!(
            calls > 0,
            "the store wrote nothing to {{data}}; make it keep its files there"
        );
        let writes = (!load.writes.is_empty()).then(|| format!(" for {} writes", load.results.len()));
        let seconds = started.elapsed().as_secs_f64();
        nemesis::say!(
            "{seconds:>6.1} s  recorded {calls} calls{}",
            writes.unwrap_or_default()
        );

        let first = timeline.acknowledged.first().filter(|_| args.skip_creation);
        let growth = load.growth.as_ref();
        let [grows_from, last] = growth.map_or([calls; 2], |time| {
            [time.start, time.end].map(|at| timeline.point_of(at))
        });
        let points = Points::new(&timeline, *first.unwrap_or(&0)..=last, grows_from, args.seed);
        timeline.focus(&points.order);
        let spent = growth.map_or(Duration::ZERO, |time| time.end - time.start);
        let interrupted = watch_signals()?;
        let plan = Plan {
            timeline: &timeline,
            points: &points,
            profile: &self.profile,
            seed: args.seed,
            started,
            deadline: Instant::now() + args.budget.saturating_sub(spent),
            interrupted: &interrupted,
        };
        let explored = self.check_states(plan, dir, handle)?;

        for (place, finding) in explored.findings.iter().enumerate() {
            Saved::write(
                &results::folder_of(dir.path(), place),
                finding,
                &timeline,
                &self.source,
            )?;
        }
        let context = results::Context {
            plan,
            dir: dir.path(),
            arguments: args.words(&self.source.system),
            calls,
            subject: &*self.subject,
        };
        let results = Results::new(&context, &explored);
        write_whole(&dir.join(RESULTS), &serde_json::to_vec_pretty(&results)?)?;
        let report = dir.join("report.html");
        write_whole(&report, page::html(&results, &explored, &timeline).as_bytes())?;
        nemesis::say!("{}report: {}", results.text(), report.display());
        Ok(results.exit_code)
    }

    fn check_states(&self, plan: Plan<'_>, dir: &RunDir, handle: &LabHandle) -> Result<Explored> {
        // A server spends much of its start waiting, for an election or the like.
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let usual = processors * if self.profile.is_server { 2 } else { 1 };
        let testers =
            (0..self.args.jobs.map_or(usual, usize::from)).map(|_| self.subject.tester(dir, handle));
        let testers = testers.collect::<Result<Vec<_>>>()?;
        let (explorer, second, began) = (OnceLock::new(), SecondFailures::default(), Instant::now());
        // The calibration does not count against the budget.
        let start = || {
            Explorer::new(Plan {
                deadline: plan.deadline + began.elapsed(),
                ..plan
            })
        };
        let work = |worker, tester: &mut dyn Tester| {
            (tester.calibrate(plan.timeline, worker))
                .and_then(|()| second.work(explorer.get_or_init(start), tester))
                // An error stops the other threads too.
                .inspect_err(|_| plan.interrupted.store(true, Ordering::Relaxed))
        };
        std::thread::scope(|scope| {
            let threads = (0..)
                .zip(testers)
                .map(|(worker, mut tester)| scope.spawn(move || work(worker, &mut *tester)));
            Vec::from_iter(threads).into_iter().try_for_each(join)
        })?;
        Ok(explorer.into_inner().expect("there is a worker").finish())
    }

    fn replay(&self, saved: &Saved, folder: &Path, handle: &LabHandle) -> Result<u8> {
        // A store may have recorded its own path in its files. So replay it in its original directory, unless the
        // finding has been moved out of there.
        let original = folder
            .ancestors()
            .nth(2)
            .filter(|dir| dir.join(RESULTS).is_file());
        let dir = match original {
            Some(dir) => RunDir::existing(dir),
            None => RunDir::create(
                &self.args.store,
                &format!("{}-replay", self.profile.name),
                jiff::Timestamp::now(),
            )?,
        };
        let mut tester = self.subject.tester(&dir, handle)?;
        nemesis::say!("replaying on {}: {}", self.profile.name, saved.cause);
        let test = move || anyhow::Ok((saved.test(folder, &mut *tester)?, tester.log(20)));
        let tested = std::thread::scope(|scope| join(scope.spawn(test)));
        dir.release()?;
        let (violation, logs) = tested?;
        match &violation {
            Some(violation) => nemesis::say!("{logs}invalid: {}", violation.text),
            None => nemesis::say!("{logs}valid: in this state, {}", self.profile.promise),
        }
        Ok(u8::from(violation.is_some()))
    }
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// A flag that the first termination signal sets. The second ends the process.
fn watch_signals() -> Result<Arc<AtomicBool>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut signals = runtime.block_on(async { TerminationSignals::hear() })?;
    let interrupted = Arc::new(AtomicBool::new(false));
    let flag = interrupted.clone();
    std::thread::spawn(move || {
        nemesis::say!("{}: stopping", runtime.block_on(signals.next()));
        flag.store(true, Ordering::Relaxed);
        runtime.block_on(signals.next());
        std::process::exit(255);
    });
    Ok(interrupted)
}
