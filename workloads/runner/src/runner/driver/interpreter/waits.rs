//! The steps of a script that wait.

use std::time::Duration;

use nemesis::fault::script::{Condition, Step, Verb};
use nemesis::fault::{Event, Trigger};
use nemesis::{NodeId, Span, Target};
use ordeal_judge::Note;
use ordeal_model::AnyWorkload;

use super::{Chosen, Driver, LOAD_ENDED, Mark, Stage};
use crate::runner::policy::takeover::SHORTEST_GAP;

/// How often a condition is checked.
const POLL: Duration = Duration::from_millis(2);

impl Driver<'_> {
    /// The longest that a step waits.
    pub(super) fn limit_of(&self, step: &Step) -> Duration {
        step.options
            .within
            .map_or(self.pacing.recovery_limit(), |it| it.0)
    }

    /// Returns whether `is_met` became true within `timeout`.
    pub(in crate::runner::driver) async fn await_condition(
        &self,
        stage: &Stage,
        timeout: Duration,
        is_met: impl Fn() -> bool,
    ) -> bool {
        let end = self.now() + timeout;
        while !is_met() {
            if self.now() >= end || self.is_cut_short(stage) {
                return false;
            }
            self.sleep_until(self.now() + POLL).await;
        }
        true
    }

    /// Starts to follow the logs, if the first wait among `steps` is for a line.
    pub(super) async fn watch_logs(&self, stage: &mut Stage, steps: &[Step]) {
        let Some(wait) = steps.iter().find(|it| it.verb.condition().is_some()) else {
            return;
        };
        let pattern = match wait.verb.condition() {
            Some(Condition::Snapshot) => self
                .run
                .config
                .system
                .snapshot_log
                .as_deref()
                .map(regex_lite::escape),
            _ => wait.options.pattern.clone(),
        };
        // A name that the wait uses may not have been given yet.
        let is_named = |it: &Step| it.options.name.is_some() && !std::ptr::eq(it, wait);
        let is_early = steps
            .iter()
            .take_while(|it| !std::ptr::eq(*it, wait))
            .any(is_named)
            && (wait.options.at.is_some() || wait.options.not_at.is_some());
        if let Some(pattern) = pattern.filter(|_| stage.watcher.is_none() && !is_early) {
            let mut trigger = Trigger::new(Event::Log { pattern });
            trigger.node = Target::Named(self.allowed(stage, wait).await.unwrap_or_default());
            stage.watcher = self.run.events.watch(&trigger, self.number).await.ok();
        }
    }

    pub(super) async fn await_step_condition(
        &mut self,
        stage: &mut Stage,
        step: &Step,
        condition: Condition,
    ) -> Chosen {
        let (began, limit) = (self.now(), self.limit_of(step));
        let chosen = match condition {
            Condition::Time(Span(time)) => {
                self.run.observer.tempo.idle_until(began + time);
                self.sleep_until(began + time).await;
                let is_over = self.now() >= began + time || !self.stopped();
                is_over.then(Vec::new)
            }
            Condition::Action if self.end_action(stage).await => Some(Vec::new()),
            Condition::Action => return Err("the action has failed".to_owned()),
            Condition::Leader => self.choose(stage, step, &Target::Leader).await.ok(),
            Condition::Ready => self.await_nodes(limit).await.then(Vec::new),
            Condition::Point => self.await_point(stage, limit).await,
            _ => self.await_event(stage, step, condition).await?,
        };
        let Some(nodes) = chosen else {
            if self.is_cut_short(stage) {
                return Err(LOAD_ENDED.to_owned());
            }
            return Err(format!(
                "it did not come in {:.1?}. If it takes longer, increase `within`",
                self.now() - began
            ));
        };
        // Several optional waits can count from the same fault.
        if !step.options.optional {
            stage.mark = Mark::new(self.now(), &self.run.observer);
        }
        Ok(nodes)
    }

    /// Watches for `condition` until the step's time is over. If it is met, that is a finding, and the load ends.
    pub(super) async fn forbid(&self, stage: &mut Stage, step: &Step, condition: Condition) -> Chosen {
        let end = self.now() + self.limit_of(step);
        let Some(nodes) = self.await_event(stage, step, condition).await? else {
            let is_over = self.now() >= end;
            return is_over.then(Vec::new).ok_or_else(|| LOAD_ENDED.to_owned());
        };
        let note = Note::Forbidden {
            step: step.to_string(),
            node: nodes.iter().map(NodeId::to_string).collect(),
        };
        note.record(&self.run.recorder, "forbidden");
        self.run.faults.node_failed(format!("{step} failed"));
        Ok(nodes)
    }

    /// Waits for what the clients or the logs show. Returns the node at which it happened, if it did.
    async fn await_event(
        &self,
        stage: &mut Stage,
        step: &Step,
        condition: Condition,
    ) -> Result<Option<Vec<NodeId>>, String> {
        let (observer, places) = (&self.run.observer, self.places(&self.allowed(stage, step).await?));
        let (watcher, count, earlier) = (
            stage.watcher.take(),
            step.options.count,
            observer.acknowledged_by(&places),
        );
        let leads = |place: &usize| observer.leaders().contains(place);
        let writer = || {
            let writers = observer
                .writers(stage.mark.at)
                .into_iter()
                .filter(|it| places.contains(it));
            let is_enough = count.is_none_or(|count| observer.acknowledged_by(&places) >= earlier + count);
            writers.max_by_key(leads).filter(|_| is_enough)
        };
        let is_new =
            |place: &usize| leads(place) && observer.claim(*place) != stage.mark.claims.get(place).copied();
        let name = |place: usize| vec![self.pacing.cluster.nodes[place].clone()];
        let happened = || match condition {
            Condition::Write => writer().map(name),
            Condition::Progress => places.iter().copied().find(is_new).or_else(writer).map(name),
            Condition::Read => (observer.reads() >= stage.mark.reads + count.unwrap_or(1)).then(Vec::new),
            _ => Some(vec![watcher.as_ref()?.fired()?.node.clone()]),
        };
        let set_electing = |nodes: &[usize]| {
            observer
                .storm
                .lock()
                .iter_mut()
                .for_each(|it| it.electing = nodes.to_vec());
        };
        set_electing(if condition == Condition::Progress {
            &places
        } else {
            &[]
        });
        let is_over = || happened().is_some() || step.options.optional && stage.is_at_call();
        self.await_condition(stage, self.limit_of(step), is_over).await;
        set_electing(&[]);
        Ok(happened())
    }

    /// Waits until all nodes are ready. Returns false if they are not, or if the load ends first.
    async fn await_nodes(&self, limit: Duration) -> bool {
        let (cluster, config) = (self.run.cluster, self.run.config);
        tokio::select! {
            ready = cluster.wait_ready_within(&config.system, &self.run.events.client, limit) => ready.is_ok(),
            () = self.sleep_until(Duration::MAX) => false,
        }
    }

    pub(super) async fn audit_step(&mut self, stage: &Stage) -> Result<(), String> {
        if !stage.active.is_empty() {
            return Err("a fault is active; heal all faults before an audit".to_owned());
        }
        self.audit().await;
        Ok(())
    }

    /// Reads the latest keys through `nodes`. If no fault is active, first waits until the system serves again.
    ///
    /// The workload `exercise` has no reads, and only waits. Its dumps follow the last step.
    pub(super) async fn read_step(&mut self, stage: &mut Stage, nodes: &[NodeId]) -> Result<(), String> {
        let has_reads = self.run.config.workload != AnyWorkload::Exercise;
        if stage.active.is_empty() {
            let limit = self.pacing.recovery_limit();
            let observer = &self.run.observer;
            let served = || {
                if has_reads {
                    observer.reads()
                } else {
                    observer.acknowledged()
                }
            };
            let is_ready = self.await_nodes(limit).await;
            let earlier = served();
            if !is_ready || !self.await_condition(stage, limit, || served() > earlier).await {
                let request = if has_reads { "read" } else { "request" };
                return Err(format!("the nodes did not serve a {request} within {limit:.0?}"));
            }
        }
        if has_reads {
            *self.check.nodes.lock() = Some(self.places(nodes));
            self.await_check().await;
        }
        stage.mark = Mark::new(self.now(), &self.run.observer);
        Ok(())
    }

    /// Records a failover, if the step has seen a write after a fault that took the leader away. If the leader is not
    /// known, a gap in the writes shows that.
    pub(super) fn measure_takeover(&mut self, stage: &mut Stage, step: &Step, chosen: &Chosen) {
        let has_written = step.verb == Verb::Await(Condition::Write) && chosen.is_ok();
        let Some((at, was_leader)) = stage.departure.take_if(|_| has_written) else {
            return;
        };
        let took = self.now() - at;
        if was_leader || took >= SHORTEST_GAP {
            self.record_failover(took, Some(took), false);
        }
    }
}
