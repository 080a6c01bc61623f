//! The crash points of a cluster in its rare situations, such as an election or a snapshot transfer.
//!
//! `setup.rs` chooses the scripts that bring them about, and `record.rs` records all nodes' calls under those.
//! `order.rs` ranks the points. `explore.rs` screens most states by starting one node alone, and checks some on the whole
//! cluster (`restart.rs`, `oracle.rs`). Only the whole cluster gives a finding, which `diagnose.rs` confirms and words.
//!
//! Every node starts on its state of the same instant, which is what a failure of all nodes leaves.

mod diagnose;
mod explore;
mod oracle;
mod order;
mod record;
mod restart;
mod sequences;
mod setup;
mod transfer;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ordeal_model::{Grade, RunDir, write_whole};
use parking_lot::RwLock;

use super::explore::{Explored, Plan};
use super::saved::{HISTORY, Saved, unreadable};
use super::scene::{Coverage, Scene, name};
use super::stacks::Tracer;
use super::subject::Place;
use super::system::SystemSubject;
use super::timeline::Timeline;
use super::workload::Violation;
use super::{Crash, LEAST_RERUN, findings, on_thread, page, watch_signals};
use explore::ClusterExplorer;
pub(super) use oracle::checks_data;
use order::Order;
use record::{Episode, Recorder};
use restart::{ClusterState, Patience, Restarter};
pub use setup::NO_SCENARIO;
pub(super) use setup::Setup;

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
        let record = on_thread(|| recorder.record(dir, args.budget))?;
        let mut timeline = Timeline::new(&record.recording);
        let calls = timeline.calls.len();
        write_whole(&dir.join("calls.txt"), page::calls(&timeline).as_bytes())?;
        let order = Order::new(&timeline, &record, args.seed, args.after.as_deref());
        ensure!(
            !order.points.order.is_empty(),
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
            deadline: started + args.budget,
            interrupted: &*watch_signals()?,
            limit: args.within.and_then(|time| started.checked_add(time)),
            enough: args.enough,
            stops_at_finding: args.stop_on_first,
            // A node that is screened spends most of its time asleep.
            jobs: args.jobs.map_or(3 * processors, usize::from),
            turn: &RwLock::new(()),
        };
        let restarters = (0..plan.jobs).map(|_| Restarter::new(subject, setup, (dir, handle)));
        let restarters = restarters.collect::<Result<_>>()?;
        let mut explored = ClusterExplorer::new(plan, &record, &order).run(restarters, dir)?;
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
        let limit = (self.args.budget / 2).max(LEAST_RERUN).min(left);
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

/// Starts the cluster on the state in a finding's folder. Returns how it fails, and the ends of the nodes' logs.
pub(super) fn replay(
    subject: &SystemSubject,
    setup: &Setup,
    (saved, folder): (&Saved, &Path),
    place: Place<'_>,
) -> Result<(Option<Violation>, String)> {
    let ([data, dirs], path) = (saved.images(folder), folder.join(HISTORY));
    let scene = Scene {
        history: std::fs::read(&path).with_context(|| unreadable(&path))?,
        ..saved.scene.clone().unwrap_or_default()
    };
    let state = ClusterState {
        data: data?,
        dirs: &dirs?,
        scene,
        startup: saved.startup.0,
    };
    let mut restarter = Restarter::new(subject, setup, place)?;
    let mut checks = (0..REPLAYS).map(|_| restarter.check(&state, Patience::Full));
    let violation = checks.find_map(Result::transpose).transpose()?;
    Ok((violation, restarter.log(20)))
}
