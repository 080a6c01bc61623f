//! Checks the states of a cluster on several threads: most on one node alone, and some on the whole cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Result;
use nemesis::disk::{Deviation, Image};
use ordeal_judge::checklist::{Checklist, Topic};
use ordeal_judge::crash_state::{Symptom, Violation};
use ordeal_model::{Doubt, DoubtKind, Grade, RunDir};
use ordeal_runner::Judged;
use parking_lot::Mutex;

use super::Coverage;
use super::order::{Losses, Order, Site, Task};
use super::record::ClusterRecord;
use super::restart::{Opening, Restarter};
use super::state::{ClusterState, Patience};
use super::trial::Tried;
use crate::explore::{Explored, FEWEST_STATES, Plan, covers};
use crate::findings::RunFinding;
use crate::join;
use crate::rounds::Round;
use crate::timeline::Loss;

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
    pub(super) can_delay: bool,
    opening: Opening,
    pub(super) further_writes: usize,
    /// The judge's doubts about the recording. A trial has them too, if its history includes their cause.
    inherited: Vec<Doubt>,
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
        let first_call = timeline.calls.first().map(|(_, call)| call.at);
        let mut progress = Progress::default();
        progress.explored.by_situation = record.situations().into_iter().map(coverage).collect();
        Self {
            plan,
            record,
            order,
            next: Default::default(),
            can_screen: false,
            can_delay: false,
            opening: Opening {
                after: first_call.map_or(Duration::ZERO, |at| at - record.launched),
                is_ready: false,
            },
            inherited: Vec::new(),
            further_writes: if writes <= MOST_WRITES { writes } else { 0 },
            progress: Mutex::new(progress),
        }
    }

    /// Adds what the judge says about the recording, whose run is in `folder`.
    pub(super) fn add_recording(&mut self, judged: Judged, folder: &Image) {
        self.inherited = judged.assessment.doubts().to_vec();
        self.add_findings(
            &judged,
            folder,
            "while the cluster was recorded, before any crash state",
        );
        // The episodes report a step that has failed, and tell it from one that lacked time.
        let has_ended_early =
            self.record.unfinished.is_some() || self.record.episodes.iter().any(|it| it.failure.is_some());
        let is_reported = |it: &Doubt| {
            has_ended_early && matches!(it.kind, DoubtKind::SituationMissed | DoubtKind::FaultHadNoEffect)
        };
        let doubts = self.inherited.iter().filter(|it| !is_reported(it));
        self.progress.get_mut().explored.doubts.extend(doubts.cloned());
    }

    /// Adds those of the judge's findings that have not been seen yet.
    fn add_findings(&self, judged: &Judged, folder: &Image, occasion: &str) {
        let found = &mut self.progress.lock().explored.of_runs;
        for (place, finding) in judged.assessment.findings.iter().enumerate() {
            if found
                .iter()
                .all(|it| it.finding.signature.symptom() != finding.signature.symptom())
            {
                let what = if place == 0 {
                    judged.sentence.clone()
                } else {
                    finding.signature.to_string()
                };
                found.push(RunFinding {
                    finding: finding.clone(),
                    sentence: format!("{occasion}: {what}"),
                    run: Some(folder.clone()),
                    after: self.plan.started.elapsed(),
                });
            }
        }
    }

    /// The doubts that are about the trial itself.
    pub(super) fn own_doubts(&self, tried: &Tried) -> Vec<Doubt> {
        let doubts = tried.judged.assessment.doubts().iter();
        doubts
            .filter(|it| !self.inherited.contains(it))
            .cloned()
            .collect()
    }

    /// Keeps the known findings and the `doubts` of the trial at `point`, one of each kind.
    pub(super) fn keep(&self, tried: &Tried, point: usize, doubts: Vec<Doubt>) {
        let occasion = format!("after a crash at call {point}");
        if let Some(folder) =
            (tried.folder.as_ref()).filter(|_| tried.judged.assessment.grade() != Grade::Fail)
        {
            self.add_findings(&tried.judged, folder, &occasion);
        }
        let kept = &mut self.progress.lock().explored.doubts;
        for doubt in doubts {
            if kept.iter().all(|it| it.kind != doubt.kind) {
                kept.push(doubt.kind.because(format!("{occasion}, {}", doubt.message)));
            }
        }
    }

    /// Checks states with one thread for each of `restarters`, until none is left or the time is up.
    pub(super) fn run(mut self, mut restarters: Vec<Restarter<'_>>, dir: &RunDir) -> Result<Explored> {
        let mut control = restarters.remove(0);
        let (explorer, others) = (&mut self, restarters);
        // A restarter belongs to the thread on which it has first started a node.
        crate::on_thread(move || {
            // Every later state would only show the recording's bug again.
            if explorer.has_new_finding() {
                return Ok(());
            }
            let calibrated = explorer.calibrate(&mut control);
            if explorer.plan.interrupted.load(Relaxed) || !calibrated? {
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
        self.can_delay = config.is_linearizable()
            && config.promises_failover()
            && config.system.deployment.roles.is_empty();
        let quiet = self.plan.timeline.point_of(self.record.quiet);
        if self.can_delay {
            let tried = restarter.check(&self.trial_state(quiet, &[]), Patience::Brief)?;
            self.can_delay = tried.served_early && tried.violation.is_none();
        }
        if !self.can_delay
            && let Some(violation) = restarter
                .check(&self.trial_state(quiet, &[]), Patience::Full)?
                .violation
        {
            let doubt = DoubtKind::Unconfirmed.because(format!(
                "even after a kill of all nodes at a quiet moment, {}. The store may keep files outside {{data}}; test it \
                 with `workloads run --nemesis kill-all`",
                violation.text
            ));
            self.progress.get_mut().explored.doubts.push(doubt);
            return Ok(false);
        }
        let state = self.disk_state(quiet, &[]);
        self.opening.is_ready = restarter.is_ready_alone(&state)?;
        self.can_screen = restarter.screen(&state, self.opening)?.is_none();
        let notes = [
            (
                !self.order.sites.iter().any(|it| it.can_tear),
                "not tested, because no recorded write crosses a page: torn writes; use --scenario none, without --workload",
            ),
            (
                !self.can_screen,
                "a node exits without its peers, so each state needed the whole cluster",
            ),
            (
                config.nodes > 1
                    && config.system.replica.is_none()
                    && config.system.state.is_none()
                    && !self.record.has_dumps,
                "not tested, because that needs [replica] or [state]: whether the replicas agree",
            ),
            (
                true,
                "not tested: a node's first start; for that, use --scenario none",
            ),
        ];
        (self.progress.get_mut().explored.notes)
            .extend(notes.iter().filter(|it| it.0).map(|it| it.1.to_owned()));
        Ok(true)
    }

    fn work(&self, restarter: &mut Restarter<'_>, number: u32) -> Result<()> {
        // The time for the whole cluster and for one node.
        let mut spent = [Duration::ZERO; 2];
        // Whole clusters need the processors that single nodes leave idle.
        let has_room = self.can_screen || number.is_multiple_of(2);
        while has_room && !self.is_over() {
            // Trials get half of the threads, or half of the time of a single one. They get all of it once nothing else
            // that a pass requires is left.
            let is_screener = match self.plan.jobs {
                1 => spent[0] > spent[1],
                _ => !number.is_multiple_of(2),
            };
            let prefers_alone = is_screener && !self.lacks_only_trials();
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
            let performed = self.perform(restarter, task, is_alone);
            // A signal ends a trial with an error, which must not discard the results so far.
            if self.plan.interrupted.load(Relaxed) {
                break;
            }
            // An error stops the other threads too.
            performed.inspect_err(|_| self.plan.interrupted.store(true, Relaxed))?;
            spent[usize::from(is_alone)] += began.elapsed();
        }
        Ok(())
    }

    fn perform(&self, restarter: &mut Restarter<'_>, (place, losses): Task, is_alone: bool) -> Result<()> {
        let site = &self.order.sites[place];
        let screens = is_alone && self.can_screen;
        let (point, states) = match losses {
            Losses::LastInstant => self.last_instant(site.point),
            _ => (site.point, self.states(site.point, losses, is_alone)),
        };
        for state in states {
            let shared = self.plan.turn.read();
            if self.is_over() {
                return Ok(());
            }
            let began = Instant::now();
            let tried = self.test(restarter, (point, &state), screens)?;
            let (call, took) = (site.point, began.elapsed());
            tracing::debug!(
                call,
                site.shape,
                ?losses,
                point,
                lost = state.len(),
                screens,
                ?took,
                "checked a state"
            );
            drop(shared);
            let mut progress = self.progress.lock();
            if state.is_empty() || !is_alone {
                progress.checked.push((place, is_alone));
            }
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
            self.examine(restarter, (point, state), tried, screens)?;
        }
        if !is_alone {
            self.progress.lock().done.push((place, losses));
        }
        Ok(())
    }

    /// The last point at which a power failure can undo the change of names that `call` has made, and the state that
    /// loses it. The node may have synced other data by then, which relies on that change.
    fn last_instant(&self, call: usize) -> (usize, Vec<Vec<Loss>>) {
        let timeline = self.plan.timeline;
        let node = timeline.calls[call - 1].0;
        let loss_at = |point: usize| {
            let disks = timeline.at(point);
            let mut losses = disks.choices().into_iter().flatten();
            losses.find(|it| {
                it.node == node
                    && it.deviation.inode().is_none()
                    && timeline.first_lost_call(&disks, *it) == call
            })
        };
        let is_own = |point: &usize| {
            let (other, made) = &timeline.calls[point - 1];
            *other == node && self.record.episode_at(made.at).absent != Some(node)
        };
        let end = timeline.point_of(self.record.end).min(timeline.calls.len() + 1);
        let own = Vec::from_iter((call..end).filter(is_own));
        let losable = &own[..own.partition_point(|point| loss_at(*point).is_some())];
        let point = losable.last().copied().unwrap_or(call);
        let loss = loss_at(point).filter(|it| !covers(&self.plan.profile.except, *it));
        (point, loss.map(|it| vec![it]).into_iter().collect())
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
            Losses::Torn => {
                let written = self.plan.timeline.call(point).inode;
                let is_tail = |it: &&Loss| {
                    it.node == node
                        && matches!(it.deviation, Deviation::Tail { inode, .. } if Some(inode) == written)
                };
                let last = choices.iter().flatten().rfind(is_tail);
                last.map(|it| vec![*it]).into_iter().collect()
            }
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
    ) -> Result<Tried> {
        let mut tried = match screens {
            true => Tried {
                violation: self.screen(restarter, &self.disk_state(point, losses))?,
                ..Tried::default()
            },
            false => restarter.check(&self.trial_state(point, losses), Patience::Brief)?,
        };
        self.excuse(&mut tried, losses);
        Ok(tried)
    }

    /// Many points have the same files, such as those before and after a sync. A node that lives on them is started once.
    fn screen(&self, restarter: &mut Restarter<'_>, state: &ClusterState<'_>) -> Result<Option<Violation>> {
        let files = (state.scene.node, state.data[state.scene.node].digest());
        if self.progress.lock().harmless.contains(&files) {
            return Ok(None);
        }
        let violation = restarter.screen(state, self.opening)?;
        (self.progress.lock().harmless).extend(violation.is_none().then_some(files));
        Ok(violation)
    }

    /// Passes a trial that has not recovered, if `no_recovery` of `[scope]` allows that.
    pub(super) fn excuse(&self, tried: &mut Tried, losses: &[Loss]) {
        let has_not_opened = tried
            .violation
            .as_ref()
            .is_some_and(|it| it.symptom == Symptom::DoesNotOpen);
        if has_not_opened
            && losses
                .iter()
                .any(|it| covers(&self.plan.profile.no_recovery, *it))
        {
            *tried = Tried::default();
        }
    }

    pub(super) fn deadline(&self, progress: &Progress) -> Instant {
        let deadline = self.plan.deadline + progress.overtime;
        self.plan.limit.map_or(deadline, |it| it.min(deadline))
    }

    pub(super) fn has_new_finding(&self) -> bool {
        let progress = self.progress.lock();
        let Explored {
            findings, of_runs, ..
        } = &progress.explored;
        findings.iter().any(|it| it.known.is_empty()) || of_runs.iter().any(|it| it.finding.known.is_none())
    }

    /// Whether a pass still requires trials, and no screens.
    fn lacks_only_trials(&self) -> bool {
        let progress = self.progress.lock();
        let mut representatives = self.plan.points.representatives.iter();
        representatives.all(|it| progress.explored.points.contains(it))
            && self.next[0].load(Relaxed) < self.order.required.len()
    }

    pub(super) fn is_over(&self) -> bool {
        let (has_finding, progress) = (self.has_new_finding(), self.progress.lock());
        let has_enough = |enough| {
            progress.explored.checked >= enough
                && self.unchecked(&progress.explored, &progress.done).is_empty()
        };
        let has_too_few = self.plan.enough.is_none() && progress.explored.checked < FEWEST_STATES as u64;
        let may_go_on = !has_finding
            && Instant::now() < self.plan.required_until
            && (has_too_few || !self.unchecked(&progress.explored, &progress.done).is_empty());
        Instant::now() > self.deadline(&progress) && !may_go_on
            || self.plan.interrupted.load(Relaxed)
            || self.plan.enough.is_some_and(has_enough)
            || (self.plan.stops_at_finding || self.plan.enough.is_some()) && has_finding
    }

    /// What a pass still requires, with the situation of each.
    fn unchecked(&self, explored: &Explored, done: &[Task]) -> Vec<(&str, String)> {
        let sites = &self.order.sites;
        let points = (self.plan.points.representatives.iter()).filter(|it| !explored.points.contains(it));
        let screens = points.filter_map(|point| sites.iter().find(|it| it.point == *point));
        let screens = screens.map(|site| (site.situation.as_str(), site.shape.clone()));
        let trials = self.order.required.iter().filter(|it| !done.contains(it));
        let trials = trials.map(|(place, _)| {
            let Site { shape, situation, .. } = &sites[*place];
            let what = format!("{shape} in the situation `{situation}`, on the whole cluster");
            (situation.as_str(), what)
        });
        screens.chain(trials).collect()
    }

    /// An item for each situation, and for each kind of write that the `done` trials have read back.
    fn checklist(&self, explored: &Explored, done: &[Task]) -> Checklist {
        let mut checklist = Checklist::default();
        for situation in self.record.situations() {
            checklist.tick(Topic::CrashStates.of(situation));
        }
        for episode in &self.record.episodes {
            if let Some(step) = &episode.failure {
                checklist.reopen(
                    Topic::CrashStates.of(&episode.situation),
                    format!("it ended early, at {step}"),
                );
            }
        }
        let unchecked = self
            .unchecked(explored, done)
            .into_iter()
            .map(|(situation, _)| situation);
        for situation in unchecked.chain(self.record.unfinished.as_deref()) {
            checklist.reopen(
                Topic::CrashStates.of(situation),
                "omit or increase --budget".to_owned(),
            );
        }
        let outages = done.iter().filter(|(_, losses)| *losses == Losses::Everything);
        for write in outages.flat_map(|(place, _)| &self.order.sites[*place].exposes) {
            checklist.tick(self.plan.profile.kept().of(write));
        }
        checklist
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
        explored.checklist = self.checklist(&explored, &done);
        explored.kinds_unchecked = (self.unchecked(&explored, &done).into_iter())
            .map(|(_, what)| what)
            .collect();
        explored.kinds = self.plan.points.representatives.len() + self.order.required.len();
        explored.total = explored.checked + (self.order.sites.len() - explored.points.len()) as u64;
        Ok(explored)
    }
}
