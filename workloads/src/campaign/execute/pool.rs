//! A pool of runs in progress. It starts the runs, measures the resources that they use, and returns their results.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::statvfs::{Statvfs, statvfs};
use ordeal_judge::Company;
use ordeal_model::Links;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::limit::{Load, Throttle};
use super::progress::{Progress, TICK};
use super::shared_files::open_for_writing;
use super::usage::{Machine, Meter, Process, Usage, idle_s};
use super::{Executor, Job, Limit};
use crate::campaign::child::{Exit, Ran};
use crate::campaign::keep::forget;
use crate::campaign::results::Verdict;

/// How often the runs are measured.
const SAMPLE: Duration = Duration::from_secs(1);
/// How long, in seconds, the load of a run in progress must have lasted before the run's resource usage is taken as
/// representative. A cluster that is still starting may use far less than it will under load.
const TELLING_S: f64 = 6.0;
/// A run's load is assumed to have begun after this many seconds, even if its history cannot be seen.
const LONGEST_START_S: f64 = 60.0;
/// The minimum time between the starts of two runs. A cluster's load peaks while it starts, so this spreads the peaks.
const STAGGER: Duration = Duration::from_millis(250);
/// A run is overdue once it has exceeded its estimate by half, and by at least this long.
const LEAST_OVERRUN: Duration = Duration::from_secs(10);
/// A disk with fewer free bytes counts as full.
const LEAST_SPACE: u64 = 1 << 20;

/// Identifies a run within a pool. Tickets are ordered by the time at which their runs started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

/// A run that has ended.
pub(crate) struct Finished {
    pub(crate) ran: Ran,
    pub(crate) company: Company,
    pub(crate) at: Instant,
    pub(super) ticket: Ticket,
    pub(super) store: PathBuf,
    /// A file that two runs of the command have had open for writing.
    pub(super) shared_file: Option<PathBuf>,
}

impl Finished {
    /// Deletes the run's folder.
    pub(crate) fn discard(self) {
        self.ran
            .folder
            .iter()
            .for_each(|folder| forget(&self.store, folder));
    }
}

struct Running {
    label: String,
    links: Links,
    last_line: Arc<Mutex<String>>,
    kill: Arc<Notify>,
    meter: Meter,
    /// The duration after which the run is overdue.
    patience: Duration,
    /// See [`Job::kept_after`].
    kept_after: Option<Duration>,
    /// Whether this run's resource usage is representative of the other runs. This is false for a job with its own
    /// results directory, such as a hunt's turn of crash states.
    is_typical: bool,
    /// How many seconds after the run's start its load was first seen.
    load_began_s: Option<f64>,
    /// See [`Company::alone_after`].
    alone_after: Option<Duration>,
    /// The files outside its folder that it was seen to write.
    written: BTreeSet<(PathBuf, u64)>,
}

/// A set of runs that execute in parallel, within a `Limit`. Dropping the pool kills and deletes every run whose result
/// has not been retrieved with `take`.
pub(crate) struct Pool<'a> {
    executor: Executor<'a>,
    limit: Limit,
    machine: Machine,
    throttle: Throttle,
    running: BTreeMap<Ticket, Running>,
    /// The results that `take` has not retrieved yet. `Ok(None)` stands for a run that a signal interrupted.
    finished: BTreeMap<Ticket, Result<Option<Finished>>>,
    /// The resource usage of the finished runs, oldest first. The first entry may instead be an early measurement of a
    /// run that was still in progress.
    used: Vec<Usage>,
    exits: (Sender<Ending>, Receiver<Ending>),
    started: u64,
    sampled: Instant,
    /// The machine's idle time at that sample.
    idle_s: Option<f64>,
    /// When a progress line was printed, or a run ended.
    reported: Instant,
    shared_file: Option<PathBuf>,
    /// Whether a full results disk is an error at once. Nodes keep their data there, so it could cause any result.
    pub(super) needs_space: bool,
    has_run_out_of_space: bool,
}

type Ending = (Ticket, Result<Exit>);

impl<'a> Pool<'a> {
    pub(crate) fn new(executor: Executor<'a>, limit: Limit) -> Self {
        let machine = Machine::now();
        Self {
            executor,
            limit,
            machine,
            throttle: Throttle::new(machine),
            running: BTreeMap::new(),
            finished: BTreeMap::new(),
            used: Vec::new(),
            exits: channel(),
            started: 0,
            sampled: Instant::now(),
            idle_s: idle_s(),
            reported: Instant::now(),
            shared_file: None,
            needs_space: false,
            has_run_out_of_space: false,
        }
    }

    /// How many clusters may run now.
    pub(crate) fn width(&self) -> usize {
        self.limit.width(self.machine, &self.used, self.throttle)
    }

    /// Whether another run may start now.
    ///
    /// Once usage has been measured, a parallel pool always has room for one typical run, even if that exceeds the
    /// width. A hunt's turn of crash states, which is not typical, gets a longer budget on the assumption that other runs
    /// continue beside it. Without this exception, the turn would block all of them if the width fell to 1.
    pub(crate) fn has_room(&self) -> bool {
        let is_measured = self.limit.is_parallel() && !self.used.is_empty();
        self.running.len() < self.width() || is_measured && !self.running.values().any(|it| it.is_typical)
    }

    /// Whether some run has lasted much longer than its estimate, so that its end cannot be predicted.
    pub(crate) fn has_overdue_run(&self) -> bool {
        self.overdue_runs() > 0
    }

    /// How many of the runs in progress are overdue.
    fn overdue_runs(&self) -> usize {
        let is_overdue = |it: &&Running| it.meter.started.elapsed() > it.patience;
        self.running.values().filter(is_overdue).count()
    }

    /// Whether all runs in progress may be cancelled, to free the machine for a confirmation.
    pub(super) fn can_give_way(&self) -> bool {
        self.overdue_runs() == self.running.len() && !self.has_kept_run()
    }

    /// Whether a confirmation must wait for a run that is too far along to be cancelled.
    pub(super) fn has_kept_run(&self) -> bool {
        let is_kept = |it: &Running| {
            it.kept_after
                .is_some_and(|after| it.meter.started.elapsed() >= after)
        };
        self.running.values().any(is_kept)
    }

    pub(crate) fn is_running(&self, ticket: Ticket) -> bool {
        self.running.contains_key(&ticket)
    }

    /// Starts a run. This does not check `has_room`, so the caller is responsible for keeping to the limit.
    pub(crate) fn start(&mut self, job: &Job) -> Result<Ticket> {
        self.require_space()?;
        if let Some(last) = self.running.values().next_back() {
            std::thread::sleep(STAGGER.saturating_sub(last.meter.started.elapsed()));
        }
        let store = job.store.as_deref().unwrap_or(self.executor.store);
        // `forget` recognises the links to a run by its canonical path.
        let store = fs::create_dir_all(store)
            .and_then(|()| store.canonicalize())
            .with_context(|| format!("cannot create {}", store.display()))?;
        let is_free = |slot: &usize| self.running.values().all(|it| it.links.slot != Some(*slot));
        let slot = (1..).find(is_free).filter(|_| self.limit.is_parallel());
        let unwritable = format!("cannot write {}", job.log.clone().unwrap_or_default().display());
        let mut log = job
            .log
            .as_ref()
            .map(File::create)
            .transpose()
            .context(unwritable.clone())?;
        let (links, attempts) = (Links { store, slot }, self.executor.attempts);
        let child = attempts.spawn(job, &links)?;
        let run = Running {
            label: job.label.clone(),
            meter: Meter::new(child.id()),
            patience: job.estimate.saturating_add(LEAST_OVERRUN.max(job.estimate / 2)),
            kept_after: job.kept_after,
            is_typical: job.store.is_none(),
            load_began_s: None,
            alone_after: None,
            written: BTreeSet::new(),
            last_line: Arc::default(),
            kill: child.kill.clone(),
            links,
        };
        self.started += 1;
        let (ticket, last_line, exits) = (Ticket(self.started), run.last_line.clone(), self.exits.0.clone());
        attempts.runtime.spawn(async move {
            let mut logged = Ok(());
            let exit = child.follow(|line| {
                line.trim().clone_into(&mut last_line.lock());
                if let (Some(log), Ok(())) = (&mut log, &logged) {
                    logged = writeln!(log, "{line}");
                }
            });
            let exit = exit
                .await
                .and_then(|exit| logged.map(|()| exit).context(unwritable));
            // Sending cannot fail, because the pool owns the receiver and waits for all its runs when it is dropped.
            let _ = exits.send((ticket, exit));
        });
        self.running.insert(ticket, run);
        let clusters = self.running.len();
        for run in self.running.values_mut() {
            run.meter.usage.clusters = run.meter.usage.clusters.max(clusters);
        }
        self.update_time_alone();
        Ok(ticket)
    }

    /// Records whether a run now has the machine to itself. Call this whenever a run has started or ended.
    fn update_time_alone(&mut self) {
        let is_alone = self.running.len() == 1;
        for run in self.running.values_mut() {
            run.alone_after = is_alone.then(|| run.meter.started.elapsed());
        }
    }

    /// Blocks until a run ends, a run becomes overdue, or the number of clusters that may run increases. Displays
    /// progress while it waits.
    pub(crate) fn wait(&mut self) {
        let has_heartbeat = self.executor.attempts.has_heartbeat;
        let overdue = self.overdue_runs();
        let progress = Progress::new(
            self.running.values().map(|it| (&*it.label, it.meter.started)),
            has_heartbeat,
        );
        while !self.running.is_empty() {
            progress.show(
                self.running.values().map(|it| it.last_line.lock().clone()),
                &mut self.reported,
            );
            if let Ok(first) = self.exits.1.recv_timeout(TICK) {
                let others = Vec::from_iter(self.exits.1.try_iter());
                return [first].into_iter().chain(others).for_each(|it| self.collect(it));
            }
            if self.require_space().is_err() {
                return;
            }
            if self.limit.is_parallel() && self.sampled.elapsed() >= SAMPLE {
                let width = self.width();
                self.sample();
                if self.width() > width || self.overdue_runs() > overdue {
                    return;
                }
            }
        }
    }

    /// Fails if the pool [needs space](Self::needs_space), and the results disk has been seen full.
    pub(super) fn require_space(&mut self) -> Result<()> {
        let store = self.executor.store;
        // Some file systems report no size at all.
        let is_full =
            |disk: Statvfs| disk.blocks() > 0 && disk.blocks_available() * disk.fragment_size() < LEAST_SPACE;
        self.has_run_out_of_space |= self.needs_space && statvfs(store).is_ok_and(is_full);
        ensure!(
            !self.has_run_out_of_space,
            "the disk of {} is full. Free some space, and repeat the command to resume",
            store.display()
        );
        Ok(())
    }

    fn sample(&mut self) {
        let processes = Process::all();
        let inherited = Vec::from_iter(open_for_writing(std::process::id().into()));
        let (mut processor_s, mut is_starved) = (0.0, false);
        let earlier = std::mem::replace(&mut self.idle_s, idle_s());
        let mut spare_s = self
            .idle_s
            .zip(earlier)
            .map_or(f64::INFINITY, |(now, then)| now - then);
        let half_s = self.machine.processors as f64 / 2.0 * self.sampled.elapsed().as_secs_f64();
        for run in self.running.values_mut() {
            let before = run.meter.usage;
            let files = run
                .meter
                .sample(&processes)
                .into_iter()
                .flat_map(open_for_writing);
            run.written.extend(files.filter(|it| !inherited.contains(it)));
            let used_s = run.meter.usage.processor_s - before.processor_s;
            if run.is_typical {
                processor_s += used_s;
                is_starved |= run.meter.usage.starved_s > before.starved_s;
            } else {
                // A turn of crash states would fill any machine, but is entitled to only half of it.
                processor_s += used_s.min(half_s);
                spare_s += (used_s - half_s).max(0.0);
            }
            let wall_s = run.meter.usage.wall_s;
            if run.load_began_s.is_none() && run.links.path("current").join("history.jsonl").exists() {
                run.load_began_s = Some(wall_s);
            }
            let load_s = wall_s - run.load_began_s.unwrap_or(LONGEST_START_S);
            // Without `--jobs`, no second run starts until there is a measurement. The first run may be long, so record
            // its usage before it ends.
            if self.used.is_empty() && run.is_typical && load_s >= TELLING_S {
                self.used.push(run.meter.usage);
            }
        }
        let mut seen = BTreeSet::new();
        if let Some((path, _)) = self
            .running
            .values()
            .flat_map(|it| &it.written)
            .find(|it| !seen.insert(*it))
        {
            self.shared_file = Some(path.clone());
        }
        let interval_s = self.sampled.elapsed().as_secs_f64();
        let load = Load {
            running: self.running.len(),
            processors: processor_s / interval_s,
            spare: spare_s / interval_s,
            is_starved,
        };
        self.throttle = self.throttle.after(self.machine, load);
        self.sampled = Instant::now();
    }

    fn collect(&mut self, (ticket, exit): Ending) {
        let run = self.running.remove(&ticket).expect("a run ends once");
        self.reported = Instant::now();
        self.update_time_alone();
        let usage = run.meter.usage;
        tracing::debug!(?usage, width = self.width(), "{} has ended", run.label);
        let finished = exit.map(|exit| {
            let (at, is_interrupted) = (exit.at, exit.is_interrupted);
            let finished = Finished {
                ran: Ran {
                    processor_s: Some(usage.processor_s).filter(|it| *it > 0.0),
                    ..exit.read(&run.links)
                },
                company: Company {
                    has_others: usage.clusters > 1,
                    is_starved: usage.is_starved(),
                    may_collide: self.limit.may_collide,
                    alone_after: run.alone_after,
                },
                at,
                ticket,
                store: run.links.store.clone(),
                shared_file: self.shared_file.clone(),
            };
            if is_interrupted && finished.ran.verdict() != Verdict::Illegal {
                finished.discard();
                return None;
            }
            // A run without results may have failed to start its cluster, so its usage is not representative. Record it
            // only if a typical run was starved of processor time, which shows that the machine is overloaded.
            let is_telling = finished.ran.results.is_some() || run.is_typical && usage.is_starved();
            self.used
                .extend(Some(usage).filter(|it| it.wall_s > 0.0 && is_telling));
            Some(finished)
        });
        self.finished.insert(ticket, finished);
    }

    /// Waits for a run to end, and removes its result from the pool. If a signal interrupted the run before it found a
    /// violation, the run is deleted and this returns `None`.
    pub(crate) fn take(&mut self, ticket: Ticket) -> Result<Option<Finished>> {
        while self.is_running(ticket) {
            self.wait();
        }
        self.finished.remove(&ticket).expect("a run is taken once")
    }

    /// Waits until no other run is in progress, and then executes `job`. The return value is as for [`Pool::take`].
    pub(crate) fn run_alone(&mut self, job: &Job) -> Result<Option<Finished>> {
        while !self.running.is_empty() {
            self.wait();
        }
        if self.executor.attempts.interrupted() {
            return Ok(None);
        }
        let ticket = self.start(job)?;
        while self.is_running(ticket) {
            self.wait();
            self.require_space()?;
        }
        self.take(ticket)
    }

    /// Kills those of the given runs that are still in progress, and deletes the folders of all the given runs.
    pub(crate) fn cancel(&mut self, tickets: &[Ticket]) {
        tickets
            .iter()
            .filter_map(|it| self.running.get(it))
            .for_each(|run| run.kill.notify_one());
        for ticket in tickets {
            self.take(*ticket)
                .into_iter()
                .flatten()
                .for_each(Finished::discard);
        }
    }
}

impl Drop for Pool<'_> {
    fn drop(&mut self) {
        self.cancel(&Vec::from_iter(
            self.running.keys().chain(self.finished.keys()).copied(),
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::child::tests::program;
    use crate::campaign::execute::limit::tests::exactly;

    #[test]
    fn run_is_alone_only_since_the_last_other_run_ended() {
        let folder = tempfile::tempdir().expect("a folder");
        let executor = Executor {
            attempts: &program(folder.path(), "exec sleep 100"),
            store: &folder.path().join("runs"),
            deadline: None,
        };
        let job = Job {
            timeout: Duration::from_secs(100),
            ..Job::default()
        };
        let mut pool = Pool::new(executor, exactly(3));
        let first = pool.start(&job).expect("started");
        for _ in 0..2 {
            let others = [(); 2].map(|()| pool.start(&job).expect("started"));
            pool.cancel(&others[..1]);
            assert_eq!(pool.running[&first].alone_after, None);
            let shared = pool.running[&first].meter.started.elapsed();
            pool.cancel(&others[1..]);
            assert!(pool.running[&first].alone_after >= Some(shared));
        }
    }

    #[test]
    fn run_is_measured_only_after_its_load_has_lasted_a_while() {
        let folder = tempfile::tempdir().expect("a folder");
        let executor = Executor {
            attempts: &program(folder.path(), "exec sleep 100"),
            store: &folder.path().join("runs"),
            deadline: None,
        };
        let job = Job {
            timeout: Duration::from_secs(100),
            ..Job::default()
        };
        let mut pool = Pool::new(executor, exactly(2));
        let ticket = pool.start(&job).expect("started");
        let current = pool.running[&ticket].links.path("current");
        let mut is_measured_after = |seconds| {
            pool.running.get_mut(&ticket).expect("running").meter.started -= Duration::from_secs(seconds);
            pool.sample();
            !pool.used.is_empty()
        };
        assert!(!is_measured_after(15), "its cluster is still starting");
        fs::create_dir(&current).expect("made");
        fs::write(current.join("history.jsonl"), "").expect("written");
        assert!(!is_measured_after(0));
        assert!(is_measured_after(11));
    }

    #[test]
    fn stage_with_its_own_directory_leaves_room_for_one_run() {
        let folder = tempfile::tempdir().expect("a folder");
        let executor = Executor {
            attempts: &program(folder.path(), "exec sleep 100"),
            store: &folder.path().join("runs"),
            deadline: None,
        };
        let mut pool = Pool::new(executor, exactly(2));
        pool.used.push(Usage {
            wall_s: 10.0,
            starved_s: 10.0,
            clusters: 2,
            ..Usage::default()
        });
        assert_eq!(pool.width(), 1);
        for (store, has_room) in [(Some(folder.path().join("crash")), true), (None, false)] {
            let job = Job {
                store,
                timeout: Duration::from_secs(100),
                ..Job::default()
            };
            pool.start(&job).expect("started");
            assert_eq!(pool.has_room(), has_room);
        }
    }
}
