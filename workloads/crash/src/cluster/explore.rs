//! Checks the states of a cluster on several threads: most on one node alone, and some on the whole cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Result;
use ordeal_model::RunDir;
use parking_lot::Mutex;

use super::oracle::{checks_data, is_linearizable};
use super::order::{Losses, Order, Task};
use super::record::ClusterRecord;
use super::restart::{ClusterState, Patience, Restarter};
use super::{Coverage, Scene};
use crate::explore::{Explored, Plan, covers};
use crate::join;
use crate::rounds::Round;
use crate::timeline::Loss;
use crate::workload::{Symptom, Violation};

/// Each thread spends this many times as long on single nodes as on the whole cluster.
const SCREENING_SHARE: u32 = 2;

/// A recovered cluster gets as many writes as made each node create this many files in the recording. It gets none if
/// that takes more than [`MOST_WRITES`].
const CREATIONS: usize = 3;
const MOST_WRITES: usize = 250;

/// What the failures of one bug have in common: the symptom, and the words of a node's last error.
pub(super) type BugKey = (Symptom, Option<(String, String)>);

pub(super) struct ClusterExplorer<'a> {
    pub(super) plan: Plan<'a>,
    pub(super) record: &'a ClusterRecord,
    order: &'a Order,
    /// The next task of the whole cluster, and of one node.
    next: [AtomicUsize; 2],
    /// Whether a node keeps running without its peers, so that its exit means something.
    pub(super) can_screen: bool,
    /// Whether a bare majority of the nodes serves.
    can_delay: bool,
    further_writes: usize,
    pub(super) progress: Mutex<Progress>,
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) explored: Explored,
    /// The sites that were checked, each with whether that was a task of one node.
    checked: Vec<(usize, bool)>,
    /// The tasks of the whole cluster that are done.
    done: Vec<Task>,
    /// Each node that has lived on some files when it started alone, with their digest.
    harmless: BTreeSet<(usize, u64)>,
    /// The time that the diagnoses of new findings have taken. It does not count against the budget.
    pub(super) overtime: Duration,
    /// The place of the finding that each failure belongs to.
    pub(super) confirmed: BTreeMap<BugKey, usize>,
    /// How often the whole cluster has recovered from a state on which one node alone failed in this way.
    pub(super) refuted: BTreeMap<BugKey, usize>,
}

impl<'a> ClusterExplorer<'a> {
    pub(super) fn new(plan: Plan<'a>, record: &'a ClusterRecord, order: &'a Order) -> Self {
        let coverage = |situation: &str| Coverage {
            situation: situation.to_owned(),
            points: order.sites.iter().filter(|it| it.situation == situation).count(),
            ..Coverage::default()
        };
        let timeline = plan.timeline;
        let creations = timeline
            .calls
            .iter()
            .filter(|(_, call)| call.verb == "create")
            .count();
        let writes = CREATIONS * timeline.acknowledged.len() * timeline.nodes() / creations.max(1);
        let mut progress = Progress::default();
        progress.explored.by_situation = record.situations().into_iter().map(coverage).collect();
        Self {
            plan,
            record,
            order,
            next: Default::default(),
            can_screen: false,
            can_delay: false,
            further_writes: if writes <= MOST_WRITES { writes } else { 0 },
            progress: Mutex::new(progress),
        }
    }

    /// Checks states with one thread for each of `restarters`, until none is left or the time is up.
    pub(super) fn run(mut self, mut restarters: Vec<Restarter<'_>>, dir: &RunDir) -> Result<Explored> {
        let mut control = restarters.remove(0);
        let (explorer, others) = (&mut self, restarters);
        // A restarter belongs to the thread on which it has first started a node.
        crate::on_thread(move || {
            if !explorer.calibrate(&mut control)? {
                return Ok(());
            }
            let explorer = &*explorer;
            std::thread::scope(|scope| {
                let threads = (1..)
                    .zip(others)
                    .map(|(number, mut it)| scope.spawn(move || explorer.work(&mut it, number)));
                let threads = Vec::from_iter(threads);
                explorer
                    .work(&mut control, 0)
                    .and(threads.into_iter().try_for_each(join))
            })
        })?;
        self.finish(dir)
    }

    /// Starts the nodes on their states of a quiet moment, to see what a check can show. Returns whether they recover.
    fn calibrate(&mut self, restarter: &mut Restarter<'_>) -> Result<bool> {
        let config = restarter.config;
        self.can_delay = checks_data(config)
            && is_linearizable(config)
            && config.promises_failover()
            && config.system.deployment.roles.is_empty();
        let mut state = self.state(self.plan.timeline.point_of(self.record.quiet), &[]);
        let violation = restarter.check(&state, Patience::Full)?;
        self.can_delay &= restarter.served_early;
        let explored = &mut self.progress.get_mut().explored;
        if let Some(violation) = violation {
            explored.doubt = Some(format!(
                "even after a kill of all nodes at a quiet moment, {}. The store may keep files outside {{data}}; test it \
                 with `workloads run --nemesis kill-all`",
                violation.text
            ));
            return Ok(false);
        }
        state.scene.late.clear();
        self.can_screen = restarter.screen(&state)?.is_none();
        let notes = [
            (
                !self.can_screen,
                "a node exits without its peers, so each state needed the whole cluster",
            ),
            (
                !checks_data(config),
                "not tested, because that needs `get` and `set` or a workload of your own: the data",
            ),
            (
                config.system.replica.is_none() && config.system.state.is_none() && !self.record.has_dumps,
                "not tested, because that needs [replica] or [state]: whether the replicas agree",
            ),
            (
                true,
                "not tested: a node's first start; for that, use --scenario none",
            ),
        ];
        explored
            .notes
            .extend(notes.iter().filter(|it| it.0).map(|it| it.1.to_owned()));
        Ok(true)
    }

    fn work(&self, restarter: &mut Restarter<'_>, number: u32) -> Result<()> {
        // The time for the whole cluster and for one node. The threads begin at different places in their cycle.
        let mut spent = [
            self.plan.timeline.recording.load.startup * (number % (SCREENING_SHARE + 1)),
            Duration::ZERO,
        ];
        // Whole clusters need the processors that single nodes leave idle.
        let has_room = self.can_screen || number.is_multiple_of(2);
        while has_room && !self.is_over() {
            let prefers_alone = spent[0] * SCREENING_SHARE > spent[1];
            let mut tasks = [prefers_alone, !prefers_alone]
                .into_iter()
                .filter_map(|is_alone| {
                    let tasks = if is_alone {
                        &self.order.alone
                    } else {
                        &self.order.together
                    };
                    Some((
                        *tasks.get(self.next[usize::from(is_alone)].fetch_add(1, Relaxed))?,
                        is_alone,
                    ))
                });
            let (Some((task, is_alone)), began) = (tasks.next(), Instant::now()) else {
                break;
            };
            // An error stops the other threads too.
            self.perform(restarter, task, is_alone)
                .inspect_err(|_| self.plan.interrupted.store(true, Relaxed))?;
            spent[usize::from(is_alone)] += began.elapsed();
        }
        Ok(())
    }

    fn perform(&self, restarter: &mut Restarter<'_>, (place, losses): Task, is_alone: bool) -> Result<()> {
        restarter.needs_peers = !self.can_screen;
        let (site, screens) = (&self.order.sites[place], is_alone && self.can_screen);
        for state in self.states(site.point, losses, is_alone) {
            let shared = self.plan.turn.read();
            if self.is_over() {
                break;
            }
            let violation = self.test(restarter, (site.point, &state), screens)?;
            drop(shared);
            let mut progress = self.progress.lock();
            progress
                .checked
                .extend((state.is_empty() || !is_alone).then_some((place, is_alone)));
            progress.done.extend((!is_alone).then_some((place, losses)));
            let explored = &mut progress.explored;
            let is_new = state.is_empty() && explored.points.insert(site.point);
            explored.checked += 1;
            explored.lossy += u64::from(!state.is_empty());
            for coverage in explored
                .by_situation
                .iter_mut()
                .filter(|it| it.situation == site.situation)
            {
                coverage.points_checked += usize::from(is_new);
                coverage.states += 1;
                coverage.states_together += u64::from(!screens);
            }
            drop(progress);
            if let Some(violation) = violation {
                self.examine(restarter, (site.point, state), &violation, screens)?;
            }
        }
        Ok(())
    }

    /// The losses of each state of a task. In a task of one node, the other nodes lose nothing.
    fn states(&self, point: usize, losses: Losses, is_alone: bool) -> Vec<Vec<Loss>> {
        if losses == Losses::Nothing {
            return vec![Vec::new()];
        }
        let (node, mut choices) = (
            self.plan.timeline.calls[point - 1].0,
            self.plan.timeline.at(point).choices(),
        );
        for list in &mut choices {
            list.retain(|loss| !covers(&self.plan.profile.except, *loss) && (!is_alone || loss.node == node));
        }
        choices.retain(|list| !list.is_empty());
        let likeliest = Round::Likeliest.states(&choices).filter(|it| !it.is_empty());
        match losses {
            Losses::Single => Round::Whole
                .states(&choices)
                .chain(Round::SomeTears.states(&choices))
                .collect(),
            Losses::Everything => vec![likeliest.last().unwrap_or_default()],
            _ => likeliest.collect(),
        }
    }

    /// Checks a state briefly. If it `screens`, it starts one node alone.
    pub(super) fn test(
        &self,
        restarter: &mut Restarter<'_>,
        (point, losses): (usize, &[Loss]),
        screens: bool,
    ) -> Result<Option<Violation>> {
        let state = self.state(point, losses);
        let violation = match screens {
            true => self.screen(restarter, &state)?,
            false => restarter.check(&state, Patience::Brief)?,
        };
        Ok(violation.filter(|it| !self.is_excused(it, losses)))
    }

    /// Many points have the same files, such as those before and after a sync. A node that lives on them is started once.
    fn screen(&self, restarter: &mut Restarter<'_>, state: &ClusterState<'_>) -> Result<Option<Violation>> {
        let files = (state.scene.node, state.data[state.scene.node].digest());
        if self.progress.lock().harmless.contains(&files) {
            return Ok(None);
        }
        let violation = restarter.screen(state)?;
        (self.progress.lock().harmless).extend(violation.is_none().then_some(files));
        Ok(violation)
    }

    /// Whether `no_recovery` of `[scope]` allows this.
    pub(super) fn is_excused(&self, violation: &Violation, losses: &[Loss]) -> bool {
        violation.symptom == Symptom::DoesNotOpen
            && losses
                .iter()
                .any(|it| covers(&self.plan.profile.no_recovery, *it))
    }

    /// The cluster just before the call that ends `point`.
    pub(super) fn state(&self, point: usize, losses: &[Loss]) -> ClusterState<'a> {
        let timeline = self.plan.timeline;
        let (node, call) = &timeline.calls[point.saturating_sub(1)];
        let episode = self.record.episode_at(call.at);
        let end = timeline
            .calls
            .get(point)
            .map_or(self.record.end, |(_, next)| next.at);
        // The nodes that wrote last are likely to have all writes. They start late, so that they cannot hide a loss.
        let room = (timeline.nodes() - 1) / 2 * usize::from(self.can_delay && episode.absent.is_none());
        let mut late = Vec::new();
        for (other, _) in timeline.calls[..point]
            .iter()
            .rev()
            .filter(|(_, call)| call.bytes > 0)
        {
            if late.len() == room {
                break;
            }
            late.extend((other != node && !late.contains(other)).then_some(*other));
        }
        let state = timeline.state(&timeline.at(point), losses, point);
        ClusterState {
            data: state.data,
            dirs: state.dirs,
            startup: state.startup,
            scene: Scene {
                situation: episode.situation.clone(),
                node: *node,
                late,
                absent: episode.absent,
                further_writes: self.further_writes,
                history: self.record.history_before(end).to_vec(),
            },
        }
    }

    pub(super) fn deadline(&self, progress: &Progress) -> Instant {
        let deadline = self.plan.deadline + progress.overtime;
        self.plan.limit.map_or(deadline, |it| it.min(deadline))
    }

    pub(super) fn has_new_finding(&self) -> bool {
        let progress = self.progress.lock();
        progress.explored.findings.iter().any(|it| it.known.is_empty())
    }

    pub(super) fn is_over(&self) -> bool {
        let (has_finding, progress) = (self.has_new_finding(), self.progress.lock());
        let has_enough = |enough| {
            progress.explored.checked >= enough
                && self.unchecked(&progress.explored, &progress.done).is_empty()
        };
        Instant::now() > self.deadline(&progress)
            || self.plan.interrupted.load(Relaxed)
            || self.plan.enough.is_some_and(has_enough)
            || (self.plan.stops_at_finding || self.plan.enough.is_some()) && has_finding
    }

    /// What a pass still requires.
    fn unchecked(&self, explored: &Explored, done: &[Task]) -> Vec<String> {
        let required = self
            .plan
            .points
            .representatives
            .iter()
            .filter(|it| !explored.points.contains(it));
        let kinds = required.filter_map(|point| {
            Some(
                self.order
                    .sites
                    .iter()
                    .find(|it| it.point == *point)?
                    .shape
                    .clone(),
            )
        });
        let situations = self
            .order
            .required
            .iter()
            .filter(|it| !done.contains(it))
            .map(|(place, _)| {
                let site = &self.order.sites[*place];
                format!(
                    "{} in the situation `{}`, on the whole cluster",
                    site.shape, site.situation
                )
            });
        kinds.chain(situations).collect()
    }

    fn finish(self, dir: &RunDir) -> Result<Explored> {
        let Progress {
            mut explored,
            checked,
            done,
            refuted,
            ..
        } = std::mem::take(&mut *self.progress.lock());
        self.order.save(dir.path(), &checked)?;
        if !explored.unconfirmed.is_empty() && self.record.has_dumps {
            let advice = "if a node's dump may lag behind its responses, set `settle` of [exercise] to the longest lag";
            explored.notes.push(advice.to_owned());
        }
        let missed = self.record.episodes.iter().find_map(|it| {
            Some(format!(
                "the situation `{}` ended early, at {}",
                it.situation,
                it.failure.as_ref()?
            ))
        });
        explored.doubt = self.record.doubt.clone().or(explored.doubt.take()).or(missed);
        explored.lacked_time = (self.record.unfinished.as_ref())
            .map(|it| format!("there was no time to finish the situation `{it}`; increase --budget"));
        if let Some(((_, Some((_, words))), _)) = refuted.iter().max_by_key(|(_, count)| **count) {
            explored.notes.push(format!(
                "on some states a node exits when it starts alone, but the whole cluster recovered in those that were \
                 tried. It logged: {words}"
            ));
        }
        explored.kinds_unchecked = self.unchecked(&explored, &done);
        explored.kinds = self.plan.points.representatives.len() + self.order.required.len();
        explored.total = explored.checked + (self.order.sites.len() - explored.points.len()) as u64;
        Ok(explored)
    }
}
