//! `workloads crash`: opens a store on the states that a power failure could leave after each of its file-system calls.
//!
//! A [`Subject`] is a store (`system.rs`) or a command (`command.rs`). Its load is recorded once. `timeline.rs` lists the
//! states between the calls, and `points.rs` and `rounds.rs` order them. `explore.rs` tests each and minimises the
//! failures, which `cause.rs` words and `findings.rs` groups. `second.rs` does the same for the calls of a recovery.
//! `sites.rs` splits the findings by the code that made their calls. With `--errors`, `errors.rs` takes the place of
//! `explore.rs`. `cluster/` records a cluster in its rare situations instead, and explores that.
//! The method follows ALICE (Pillai et al., OSDI 2014) and PACE (Alagappan et al., OSDI 2016).

#![allow(missing_docs, reason = "only the other crates of `workloads` use this one")]

mod args;
mod barrier;
mod buffering;
mod cause;
mod cluster;
mod command;
mod errors;
mod exercise;
mod explore;
mod findings;
mod injection;
mod key_value;
mod names;
mod own;
mod page;
mod points;
mod postponed;
mod record;
mod recording;
mod refusals;
mod results;
mod rounds;
mod saved;
mod scene;
mod second;
mod sites;
mod stacks;
mod store;
mod subject;
mod system;
mod timeline;
mod trial;
mod unseen;
mod workload;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nemesis::backend::lab::LabHandle;
use ordeal_judge::crash_state::{Symptom, Violation};
use ordeal_model::redacted::{remember, write_report};
use ordeal_model::{
    Doubt, DoubtKind, Grade, RunDir, missing_paths, origin, owned, with_packed_scripts, write_whole,
};
use ordeal_runner::TerminationSignals;
use parking_lot::RwLock;
use sha2::{Digest, Sha256};

pub use args::{CrashArgs, LONGEST};
pub use cluster::NO_SCENARIO;
use cluster::Setup;
use command::{CommandSubject, Commands};
use errors::ErrorExplorer;
use explore::{Explored, Explorer, LOG_LINES, Plan};
use findings::{FailingStates, FailureGroup, RunFinding};
use names::RandomNames;
use points::Points;
pub use results::{FindingResult, RESULTS, Summary, Verdict, findings};
use saved::{Saved, Source};
pub use scene::Coverage;
use second::SecondFailures;
use stacks::Tracer;
use subject::{Attempt, Place, Profile, Rerun, Subject, Tester};
use system::SystemSubject;
use timeline::Timeline;

/// A second recording may take a quarter of the budget, and at least this long.
const LEAST_RERUN: Duration = Duration::from_secs(15);

/// The stack of a thread that may play a script. Its futures need as much as the main thread has.
const STACK: usize = 8 << 20;

/// An exploration or a replay whose settings are valid.
pub struct Crash {
    args: CrashArgs,
    subject: Arc<dyn Subject>,
    /// The same subject and its scripts, if it is a cluster that is recorded in its situations.
    cluster: Option<(Arc<SystemSubject>, Setup)>,
    source: Source,
    profile: Profile,
    /// The finding to replay, and its folder.
    saved: Option<(Saved, PathBuf)>,
}

/// The result of `--replay`.
#[derive(Default)]
struct Replayed {
    violation: Option<Violation>,
    /// The ends of the nodes' logs.
    logs: String,
    doubt: Option<Doubt>,
}

impl Crash {
    pub fn new(mut args: CrashArgs) -> Result<Self> {
        let read = |folder: &PathBuf| anyhow::Ok((Saved::read(folder)?, folder.canonicalize()?));
        let saved = args.replay.as_ref().map(read).transpose()?;
        let (mut system, setup) = (args.system.clone(), args.setup.clone());
        let mut commands =
            (args.run.clone().zip(args.check.clone())).map(|(run, check)| Commands { setup, run, check });
        if let Some((Saved { source, .. }, folder)) = &saved {
            args.consistency.clone_from(&source.consistency);
            args.param.splice(..0, source.param.iter().cloned());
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
            origin::confirm_programs(folder, programs, args.run_program)?;
        }
        let (source, subject, cluster): (_, Arc<dyn Subject>, _) = if let Some(commands) = commands {
            let subject = CommandSubject::new(commands.clone(), args.disk.unwrap_or_default());
            (commands.into(), Arc::new(subject), None)
        } else {
            let (saved, typed) = (
                saved.as_ref().map(|(saved, _)| saved),
                system.as_deref().unwrap_or("kvnode"),
            );
            let system = system::find(&args, typed)?;
            let setup = Setup::new(&system, &args, saved)?;
            let replayed = saved.map(|it| &it.source);
            let recorded = setup.as_ref().map(|it| &it.config);
            let subject = Arc::new(SystemSubject::new(&args, (typed, system), replayed, recorded)?);
            (
                subject.source.clone(),
                subject.clone(),
                setup.map(|it| (subject, it)),
            )
        };
        let mut profile = subject.profile();
        profile.known_bugs.extend(args.known_bug.iter().cloned());
        let actions = Vec::from_iter(profile.actions.iter().map(String::as_str));
        ordeal_model::validate(&profile.known_bugs, &actions).map_err(anyhow::Error::msg)?;
        Ok(Self {
            args,
            subject,
            cluster,
            source,
            profile,
            saved,
        })
    }

    /// Whether it records a cluster in its situations.
    pub fn has_situations(&self) -> bool {
        self.cluster.is_some()
    }

    /// A digest of the programs and files that it tests, wherever they are.
    pub fn fingerprint(&self) -> Result<String> {
        self.subject.prepare()?;
        let files = BTreeSet::from_iter(self.subject.files()?);
        let mut parts = BTreeSet::from_iter(files.iter().flat_map(|file| ordeal_cluster::sha256(file)));
        parts.insert(self.source.variant().to_owned());
        parts.extend(self.source.bug.clone());
        Ok(Sha256::digest(String::from_iter(parts))[..8]
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect())
    }

    /// Returns the exit code: 0 valid, 1 invalid, 2 unknown. Call it before any thread is started.
    pub fn run(&self) -> Result<u8> {
        self.subject.prepare()?;
        let handle = ordeal_cluster::enter()?;
        let grade = match &self.saved {
            Some((saved, folder)) => self.replay(saved, folder, &handle)?,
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
                let grade = match &self.cluster {
                    Some((subject, setup)) => self.explore_cluster(subject, setup, (&dir, &handle)),
                    None => self.explore(&dir, &handle),
                };
                dir.finish()
                    .context("cannot update the links in the results directory")?;
                grade.with_context(|| format!("no verdict; the files are in {}", dir.path().display()))?
            }
        };
        nemesis::say!("{}", grade.last_line());
        Ok(grade.exit_code())
    }

    fn explore(&self, dir: &RunDir, handle: &LabHandle) -> Result<Grade> {
        let (started, args) = (Instant::now(), &self.args);
        let mut tester = self.subject.tester(dir, handle)?;
        let recording = on_thread(move || tester.record(args.budget()))?;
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

        let first = timeline.acknowledged.first().filter(|_| self.skips_creation());
        let growth = load.growth.as_ref();
        let [grows_from, last] = growth.map_or([calls; 2], |time| {
            [time.start, time.end].map(|at| timeline.point_of(at))
        });
        let mut points = Points::default();
        if !args.errors {
            points = Points::new(&timeline, *first.unwrap_or(&0)..=last, grows_from, args.seed);
            timeline.focus(&points.order);
        }
        let spent = growth.map_or(Duration::ZERO, |time| time.end - time.start);
        let interrupted = watch_signals()?;
        // A server spends much of its start waiting, for an election or the like.
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let usual = processors * if self.profile.is_server { 2 } else { 1 };
        let plan = Plan {
            timeline: &timeline,
            points: &points,
            profile: &self.profile,
            seed: args.seed,
            started,
            deadline: Instant::now() + args.budget().saturating_sub(spent),
            required_until: started + args.required_time(),
            interrupted: &interrupted,
            limit: args.within.and_then(|time| started.checked_add(time)),
            enough: args.enough,
            // Later states may show that a failure is a known bug, and a pass would then need the whole search.
            stops_at_finding: args.stop_on_first && self.profile.known_bugs.is_empty(),
            jobs: args.jobs.map_or(usual, usize::from),
            turn: &RwLock::new(()),
        };
        let (mut explored, mut notes) = (self.check_states(plan, dir, handle)?, Vec::new());
        if explored.is_disturbed {
            // Checks that share something may also have passed wrongly, so no result is reused.
            self.subject.forget();
            let alone = self.check_states(Plan { jobs: 1, ..plan }, dir, handle)?;
            if explored.findings.is_empty() || !alone.findings.is_empty() {
                explored = alone;
            }
            let note = "a check failed only while others ran, so the states were checked again one at a time. If the checks \
                        share a file outside their folder, give --jobs 1";
            notes.push(note.to_owned());
        }
        let (subject, has_failed, mut doubt) = (&*self.subject, !explored.findings.is_empty(), None);
        if !interrupted.load(Ordering::Relaxed) {
            doubt = on_thread(|| subject.doubt((dir, handle), &timeline, has_failed))?;
            let located = self.locate(plan, &mut explored, (dir, handle))?;
            notes.extend(located);
        }
        explored.notes.splice(..0, notes);
        let has_assertion = explored
            .findings
            .iter()
            .any(|it| it.violation.symptom == Symptom::Assertion);
        if let Some((finding, line)) = load.assertion.as_ref().filter(|_| !has_assertion) {
            let known = self
                .profile
                .known_bugs
                .iter()
                .find(|it| finding.fits(&it.signature));
            let mut finding = finding.clone();
            finding.known = known.map(|it| it.reason.clone());
            explored.of_runs.push(RunFinding {
                finding,
                sentence: format!("while the store was recorded, it logged \"{}\"", line.trim()),
                run: None,
                after: Duration::from_secs_f64(seconds),
            });
        }
        self.conclude(plan, explored, dir, (calls, subject.distinct_states()), doubt)
    }

    /// Saves the findings, and writes and prints the results. `distinct` counts the states that were tested.
    fn conclude(
        &self,
        plan: Plan<'_>,
        mut explored: Explored,
        dir: &RunDir,
        (calls, distinct): (usize, usize),
        doubt: Option<String>,
    ) -> Result<Grade> {
        let timeline = plan.timeline;
        let has_failed = !explored.findings.is_empty() || !explored.of_runs.is_empty();
        unseen::review(&timeline.recording.traces, &mut explored);
        explored.findings = findings::merged(explored.findings);
        trial::judge_all(&mut explored, &*self.subject, plan, dir)?;
        explored.doubt = explored.doubt.or_else(|| sites::doubt(&explored.findings));
        let mut notes = std::mem::take(&mut explored.notes);
        notes.extend(sites::notes(&explored.findings, &self.profile.known_bugs));

        for (place, finding) in explored.findings.iter().enumerate() {
            Saved::write(
                &results::folder_of(dir.path(), place),
                finding,
                timeline,
                &self.source,
            )?;
        }
        for (place, finding) in (explored.findings.len()..).zip(&explored.of_runs) {
            let folder = results::folder_of(dir.path(), place);
            std::fs::create_dir_all(&folder)?;
            if let Some(run) = &finding.run {
                run.save(&folder.join(findings::TRIAL))?;
            }
        }
        let repeated = CrashArgs {
            system: Some(self.source.system.clone()),
            ..self.args.clone()
        };
        let context = results::Context {
            plan,
            dir: dir.path(),
            arguments: repeated.words(),
            calls,
            subject: &*self.subject,
            distinct,
            doubt,
            notes,
            fingerprint: has_failed.then(|| self.fingerprint().ok()).flatten(),
        };
        let results = Summary::new(&context, &explored);
        write_report(&dir.join(RESULTS), serde_json::to_vec_pretty(&results)?)?;
        results.keep_arguments(dir.path())?;
        remember(dir.path())?;
        let report = dir.join("report.html");
        write_report(&report, page::html(&results, &explored, timeline))?;
        nemesis::say!("{}report: {}", results.text(), report.display());
        Ok(results.assessment().grade())
    }

    /// Records the load again to find the call sites of the findings, and splits the findings by call site. Returns
    /// notes for the report.
    fn locate(
        &self,
        plan: Plan<'_>,
        explored: &mut Explored,
        (dir, handle): Place<'_>,
    ) -> Result<Vec<String>> {
        let left = plan.limit.map_or(Duration::MAX, |limit| {
            limit.saturating_duration_since(Instant::now())
        });
        let (timeline, known) = (plan.timeline, &self.profile.known_bugs);
        let is_traceable =
            |it: &FailureGroup| it.cause.is_reduced && it.recovery.is_none() && it.rerun.is_none();
        let needs_sites = known.iter().any(|bug| !bug.signature.sites.is_empty());
        let traceable = explored.findings.iter().filter(|it| is_traceable(it));
        let Some(last) = (traceable.flat_map(|it| it.failures.values()))
            .map(|it| it.cause.point)
            .max()
            .filter(|_| (needs_sites || plan.enough.is_none()) && !left.is_zero())
        else {
            return Ok(Vec::new());
        };
        // A pass requires a check at every call site, including those that first appear after the last failure.
        let may_pass = needs_sites && explored.findings.iter().all(|it| !it.known.is_empty());
        let last = if may_pass { timeline.calls.len() } else { last };
        let (tracer, folder) = (Tracer::new().map(Arc::new), dir.join("2"));
        let rerun = &Rerun {
            tracer: tracer.as_ref().ok().cloned(),
            limit: (self.args.budget() / if needs_sites { 1 } else { 4 })
                .max(LEAST_RERUN)
                .min(left),
            writes: plan.timeline.past(last).writes.len() + store::CLIENTS,
        };
        std::fs::create_dir_all(&folder)?;
        let tester = self.subject.tester(&RunDir::existing(&folder), handle);
        let began = Instant::now();
        let recording = on_thread(move || tester?.record_again(rerun));
        let was_cut_short = began.elapsed() > rerun.limit;
        // What cannot be removed does no harm.
        let _ = std::fs::remove_dir_all(&folder);
        let recording = match recording {
            Ok(recording) => recording,
            Err(error) => {
                return Ok(vec![format!(
                    "no stacks, because a second recording failed: {error:#}"
                )]);
            }
        };
        let stacks = tracer.map(|tracer| tracer.finish(&plan.timeline.calls, &recording.traces));
        let mut notes = stacks.as_ref().map_or_else(
            |error| vec![format!("{error:#}")],
            |stacks| stacks.notes().to_vec(),
        );
        let (second, stacks) = (Timeline::new(&recording), stacks.unwrap_or_default());
        let names = RandomNames::new(timeline, &second);
        let sites_of = |call| stacks.sites_of(call, &names.pattern(&timeline.call(call).path));
        if may_pass {
            let points = sites::unchecked(timeline, &plan.points.order, &explored.points, sites_of);
            self.check_call_sites(plan, points, explored, (dir, handle))?;
        }
        let mut confirm = |failure: &FailingStates| {
            let group = on_thread(|| self.confirm(failure, timeline, (dir, handle)))?;
            explored
                .unconfirmed
                .extend(group.is_none().then(|| failure.violation.clone()));
            Ok(group)
        };
        for group in std::mem::take(&mut explored.findings) {
            explored.findings.extend(match is_traceable(&group) {
                true => sites::split(group, known, sites_of, &mut confirm)?,
                false => vec![group],
            });
        }
        findings::locate(&mut explored.findings, timeline, &second, &stacks);
        // A known bug that lists call sites may have accepted failures whose call sites this recording had no time to
        // find. That makes the result inconclusive only if the recording ended before the scripted writes were done,
        // because the growth phase that follows mostly repeats their calls.
        let load = &timeline.recording.load;
        let script = (load.growth.as_ref()).map(|growth| load.sent.partition_point(|at| *at < growth.start));
        if was_cut_short
            && script.is_none_or(|writes| recording.load.sent.len() < writes)
            && explored.findings.iter().any(findings::is_known_by_site)
        {
            let doubt = "there was no time to see whether every failure comes from the call sites of a known bug; increase --budget";
            explored.doubt.get_or_insert(doubt.to_owned());
        }
        if was_cut_short {
            notes.push(
                "stacks may be missing, because their recording ran out of time; increase --budget"
                    .to_owned(),
            );
        }
        Ok(notes)
    }

    /// Checks the likeliest states at each of `points`, and adds the results to `explored`.
    fn check_call_sites(
        &self,
        plan: Plan<'_>,
        points: Vec<usize>,
        explored: &mut Explored,
        (dir, handle): Place<'_>,
    ) -> Result<()> {
        if points.is_empty() {
            return Ok(());
        }
        let points = Points {
            order: points.clone(),
            representatives: points,
            ..Points::default()
        };
        let plan = Plan {
            points: &points,
            deadline: Instant::now() + self.args.budget().max(LEAST_RERUN),
            started: Instant::now(),
            enough: Some(0),
            ..plan
        };
        let more = self.check_states(plan, dir, handle)?;
        if !more.kinds_unchecked.is_empty() || more.has_unreduced {
            let doubt = "there was no time to check the call sites that the known bugs do not list; increase --budget";
            explored.doubt.get_or_insert(doubt.to_owned());
        }
        explored
            .findings
            .extend(more.findings.into_iter().filter(|it| it.cause.is_reduced));
        explored.unconfirmed.extend(more.unconfirmed);
        explored.points.extend(more.points);
        explored.checked += more.checked;
        explored.lossy += more.lossy;
        Ok(())
    }

    /// Tests a failure again in a new process. If it recurs, returns a new group with this failure as its example.
    fn confirm(
        &self,
        failure: &FailingStates,
        timeline: &Timeline<'_>,
        (dir, handle): Place<'_>,
    ) -> Result<Option<FailureGroup>> {
        let (mut tester, cause) = (self.subject.tester(dir, handle)?, failure.cause.clone());
        let state = timeline.state(&timeline.at(cause.point), &cause.state, cause.point);
        let violation = tester.test(&state, Attempt::Fresh)?;
        Ok(
            violation
                .map(|it| FailureGroup::new(cause, it, state.data, tester.log(LOG_LINES), failure.after)),
        )
    }

    fn skips_creation(&self) -> bool {
        self.args.skip_creation || self.subject.skips_creation()
    }

    fn check_states(&self, plan: Plan<'_>, dir: &RunDir, handle: &LabHandle) -> Result<Explored> {
        let testers = (0..plan.jobs).map(|_| self.subject.tester(dir, handle));
        let testers = testers.collect::<Result<Vec<_>>>()?;
        let (explorer, second, began) = (OnceLock::new(), SecondFailures::default(), Instant::now());
        // The calibration does not count against the budget.
        let start = || {
            let deadline = plan.deadline + began.elapsed();
            // In a hunt, it does, and so does the recording.
            let latest = plan
                .limit
                .map_or(deadline, |limit| limit.min(plan.started + self.args.budget()));
            Plan {
                deadline: deadline.min(latest),
                ..plan
            }
        };
        let errors = OnceLock::new();
        let explore = |tester: &mut dyn Tester| {
            if !self.args.errors {
                return second.work(explorer.get_or_init(|| Explorer::new(start())), tester);
            }
            let errors = errors.get_or_init(|| ErrorExplorer::new(start(), tester, self.skips_creation()));
            errors.as_ref().map_or(Ok(()), |errors| errors.work(tester))
        };
        let work = |worker, tester: &mut dyn Tester| {
            (tester.calibrate(plan.timeline, worker))
                .and_then(|()| explore(tester))
                // An error stops the other threads too.
                .inspect_err(|_| plan.interrupted.store(true, Ordering::Relaxed))
        };
        std::thread::scope(|scope| {
            let threads = (0..)
                .zip(testers)
                .map(|(worker, mut tester)| scope.spawn(move || work(worker, &mut *tester)));
            Vec::from_iter(threads).into_iter().try_for_each(join)
        })?;
        match errors.into_inner() {
            Some(errors) => Ok(errors?.finish()),
            None => Ok(explorer.into_inner().expect("there is a worker").finish()),
        }
    }

    fn replay(&self, saved: &Saved, folder: &Path, handle: &LabHandle) -> Result<Grade> {
        // A store may have recorded its own path in its files. So replay it in its original directory, unless the
        // finding has been moved out of there.
        let original = folder
            .ancestors()
            .nth(2)
            .filter(|dir| owned::is_ours(&dir.join(RESULTS)));
        let dir = match original {
            Some(dir) => RunDir::existing(dir),
            None => RunDir::create(
                &self.args.store,
                &format!("{}-replay", self.profile.name),
                jiff::Timestamp::now(),
            )?,
        };
        nemesis::say!("replaying on {}: {}", self.profile.name, saved.cause);
        let tested = on_thread(|| match &self.cluster {
            Some((subject, setup)) => cluster::replay(subject, setup, (saved, folder), (&dir, handle)),
            None => {
                let mut tester = self.subject.tester(&dir, handle)?;
                Ok(Replayed {
                    violation: saved.test(folder, &mut *tester)?,
                    logs: tester.log(20),
                    doubt: self.subject.lag().map(|it| DoubtKind::Unconfirmed.because(it)),
                })
            }
        });
        dir.release()?;
        let Replayed {
            violation,
            logs,
            doubt,
        } = tested?;
        if let (None, Some(doubt)) = (&violation, doubt) {
            nemesis::say!("unknown: {}", doubt.message);
            return Ok(Grade::Inconclusive);
        }
        if violation.is_some()
            && let Some(commands) = &saved.source.commands
        {
            let check = with_packed_scripts(folder, &commands.check);
            let before = std::fs::read_to_string(folder.join("store.log")).unwrap_or_default();
            if let Some(path) = missing_paths(&check).find(|it| logs.contains(it) && !before.contains(it)) {
                nemesis::say!("{logs}unknown: the check needs {path}, which is missing");
                return Ok(Grade::Inconclusive);
            }
        }
        match &violation {
            Some(violation) => nemesis::say!("{logs}invalid: {}", violation.text),
            None => nemesis::say!("{logs}valid: in this state, {}", self.profile.promise),
        }
        Ok(violation.map_or(Grade::Pass, |_| Grade::Fail))
    }
}

fn on_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let builder = std::thread::Builder::new().stack_size(STACK);
    std::thread::scope(|scope| {
        join(
            builder
                .spawn_scoped(scope, work)
                .expect("a thread can be started"),
        )
    })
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
