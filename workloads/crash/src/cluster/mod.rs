//! The crash points of a cluster in its rare situations, such as an election or a snapshot transfer.
//!
//! `setup.rs` chooses the scripts that bring them about, and `record.rs` records all nodes' calls under those.
//! `order.rs` ranks the points. `explore.rs` screens most states by starting one node alone (`restart.rs`), and gives some
//! a trial (`trial.rs`). A screen only nominates a state. The judge decides the recording and each trial, and
//! `diagnose.rs` finds the cause of its findings.
//!
//! Every node starts on its state of the same instant, which is what a failure of all nodes leaves.

mod diagnose;
mod explore;
mod order;
mod record;
mod restart;
mod scenes;
mod sequences;
mod setup;
mod state;
mod transfer;
mod trial;
mod volume;
mod writes;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use checker::history::History;
use ordeal_model::{Grade, RunDir, calls_of, write_whole};
use parking_lot::RwLock;

use super::explore::{Explored, Plan};
use super::saved::{CALLS, HISTORY, Saved, unreadable};
use super::scene::{Coverage, Scene, name};
use super::stacks::Tracer;
use super::subject::Place;
use super::system::SystemSubject;
use super::timeline::Timeline;
use super::{Crash, LEAST_RERUN, Replayed, findings, on_thread, page, watch_signals};
use explore::ClusterExplorer;
use order::Order;
use record::{Episode, Recorder};
use restart::Restarter;
pub use setup::NO_SCENARIO;
pub(super) use setup::Setup;
use state::{ClusterState, Patience};
use trial::Trials;

/// How often a replay must recover. Whether a cluster fails may depend on which node wins its election.
const REPLAYS: usize = 10;

impl Crash {
    pub(super) fn explore_cluster(
        &self,
        subject: &SystemSubject,
        setup: &Setup,
        (dir, handle): Place<'_>,
    ) -> Result<Grade> {
        let (started, args) = (Instant::now(), &self.args);
        let recorder = Recorder {
            subject,
            setup,
            handle,
        };
        let record = on_thread(|| recorder.record(dir, args.budget(), args.required_time()))?;
        let trials = Trials::new(recorder, dir, record.volume);
        let recorded = match record.has_dumps {
            true => None,
            false => Some(recorder.judge(dir, || trials.control())?),
        };
        let mut timeline = Timeline::new(&record.recording);
        let calls = timeline.calls.len();
        write_whole(&dir.join("calls.txt"), page::calls(&timeline).as_bytes())?;
        let order = Order::new(&timeline, &record, args.seed, args.after.as_deref());
        ensure!(
            !order.points.order.is_empty()
                || recorded
                    .iter()
                    .any(|(it, _)| it.assessment.grade() == Grade::Fail),
            "the store wrote nothing to {{data}} under load; make it keep its files there"
        );
        nemesis::say!(
            "{:>6.1} s  recorded {calls} calls of {} nodes in these situations: {}",
            started.elapsed().as_secs_f64(),
            timeline.nodes(),
            record.situations().join(", ")
        );
        timeline.focus(&order.points.order);
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let plan = Plan {
            timeline: &timeline,
            points: &order.points,
            profile: &self.profile,
            seed: args.seed,
            started,
            deadline: started + args.budget(),
            required_until: started + args.required_time(),
            interrupted: &*watch_signals()?,
            limit: args.within.and_then(|time| started.checked_add(time)),
            enough: args.enough,
            stops_at_finding: args.stop_on_first,
            // A node that is screened spends most of its time asleep.
            jobs: args.jobs.map_or(3 * processors, usize::from),
            turn: &RwLock::new(()),
        };
        let restarters = (0..plan.jobs).map(|_| Restarter::new(subject, setup, (dir, handle), &trials));
        let restarters = restarters.collect::<Result<_>>()?;
        let mut explorer = ClusterExplorer::new(plan, &record, &order);
        if let Some((judged, folder)) = recorded {
            explorer.add_recording(judged, &folder);
        }
        let mut explored = explorer.run(restarters, dir)?;
        if let Err(error) = self.add_stacks(plan, &mut explored, (recorder, &record.episodes), dir) {
            explored
                .notes
                .push(format!("no stacks, because a second recording failed: {error:#}"));
        }
        let states = explored.checked as usize;
        self.conclude(plan, explored, dir, (calls, states), None)
    }

    /// Records the episodes up to the last finding again, to find the code that made the findings' calls.
    fn add_stacks(
        &self,
        plan: Plan<'_>,
        explored: &mut Explored,
        (recorder, episodes): (Recorder<'_>, &[Episode]),
        dir: &RunDir,
    ) -> Result<()> {
        let left = plan
            .limit
            .map_or(Duration::MAX, |it| it.saturating_duration_since(Instant::now()));
        let new = explored.findings.iter().filter(|it| it.known.is_empty());
        let is_wanted = plan.enough.is_none() && left >= LEAST_RERUN && !plan.interrupted.load(Relaxed);
        let Some(last) = new.map(|it| it.cause.point).max().filter(|_| is_wanted) else {
            return Ok(());
        };
        let episodes = &episodes[..episodes.partition_point(|it| it.began <= plan.timeline.call(last).at)];
        let (tracer, folder) = (Arc::new(Tracer::new()?), dir.join("2"));
        let limit = (self.args.budget() / 2).max(LEAST_RERUN).min(left);
        std::fs::create_dir_all(&folder)?;
        let second = on_thread(|| recorder.repeat(&RunDir::existing(&folder), episodes, &tracer, limit));
        // What cannot be removed does no harm.
        let _ = std::fs::remove_dir_all(&folder);
        let second = second?;
        let stacks = tracer.finish(&plan.timeline.calls, &second.traces);
        findings::locate(
            &mut explored.findings,
            plan.timeline,
            &Timeline::new(&second),
            &stacks,
        );
        explored.notes.extend_from_slice(stacks.notes());
        Ok(())
    }
}

/// Tries the state in a finding's folder. It ends at the first trial that is invalid.
pub(super) fn replay(
    subject: &SystemSubject,
    setup: &Setup,
    (saved, folder): (&Saved, &Path),
    (dir, handle): Place<'_>,
) -> Result<Replayed> {
    let read = |name| {
        let path = folder.join(name);
        std::fs::read(&path).with_context(|| unreadable(&path))
    };
    let lines = read(HISTORY)?;
    let history = History::read(&lines[..], None, &Default::default())?;
    let calls = match saved.has_calls() {
        true => serde_json::from_slice(&read(CALLS)?).with_context(|| unreadable(&folder.join(CALLS)))?,
        false => calls_of(&history),
    };
    let [data, dirs] = saved.images(folder);
    let state = ClusterState {
        data: data?,
        dirs: &dirs?,
        scene: Scene {
            history: lines,
            calls,
            ..saved.scene.clone().unwrap_or_default()
        },
        startup: saved.startup.0,
    };
    let recorder = Recorder {
        subject,
        setup,
        handle,
    };
    let trials = Trials::new(recorder, dir, volume::Volume::of(&history));
    let mut restarter = Restarter::new(subject, setup, (dir, handle), &trials)?;
    let mut replayed = Replayed::default();
    for _ in 0..REPLAYS {
        let tried = restarter.check(&state, Patience::Full)?;
        if tried.violation.is_some() {
            replayed.violation = tried.violation;
            replayed.logs = tried.log;
            break;
        }
        replayed.doubt = replayed
            .doubt
            .or(tried.judged.assessment.doubts().first().cloned());
    }
    Ok(replayed)
}
