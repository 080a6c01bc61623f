//! The interpreter of steps. It knows nothing of what produces them. `waits.rs` has the steps that wait.

use std::time::Duration;

use nemesis::backend::lab::Catcher;
use nemesis::fault::effect::ProcessChange;
use nemesis::fault::script::{Fault, Load, Point, Script, Step, Verb};
use nemesis::{FaultKind, FaultSpec, NodeId, Target};

use super::recovery::CALM_START;
use super::stage::{Active, Armed, Mark, Stage, Trap};
use super::{Driver, RETRY};
use crate::analysis::Note;
use crate::config::schedule::Turn;
use crate::runner::sides::returning;
use crate::runner::storm::traffic::Traffic;
use crate::simulation::guest;

/// The nodes that a step has chosen, or why it has failed.
pub(super) type Chosen = Result<Vec<NodeId>, String>;

const ALL: &str = "all";

impl Driver<'_> {
    /// Measures the system if no fault has come yet, and returns the state of a script that begins now.
    pub(super) async fn new_stage(&mut self, turn: &Turn) -> Stage {
        if self.executed.is_empty() && self.await_writes(Duration::ZERO).await {
            self.measure_widths(self.now() + CALM_START.min(turn.lasting / 6))
                .await;
        }
        let mut stage = Stage::default();
        stage.deadline = (self.run.config.longest_load()).saturating_sub(self.pacing.schedule.calm);
        (stage.began, stage.mark) = (self.now(), Mark::new(self.now(), &self.run.observer));
        stage
    }

    pub(super) fn is_cut_short(&self, stage: &Stage) -> bool {
        self.stopped() || self.now() >= stage.deadline || guest::branched().is_some()
    }

    /// Runs a script to its end, or to a step that fails. No other fault starts or ends meanwhile.
    pub(super) async fn run_script(&mut self, turn: &Turn, script: &Script) {
        let mut stage = self.new_stage(turn).await;
        let (place, mut executed) = (
            self.add_step(stage.began, &turn.fault, turn.lasting),
            script.clone(),
        );
        'rounds: for round in 1..=script.repeat {
            executed.repeat = round;
            for (number, step) in script.steps.iter().enumerate() {
                self.announce_extension(self.now());
                self.watch_logs(&mut stage, &script.steps[number..]).await;
                let chosen = match self.is_cut_short(&stage) {
                    true => Err(
                        "the load has ended; increase or omit --time-limit, or increase --extend-to"
                            .to_owned(),
                    ),
                    false => self.perform(&mut stage, step).await,
                };
                self.measure_takeover(&mut stage, step, &chosen);
                if !step.options.optional {
                    let note = Note::Step {
                        scenario: script.name.clone(),
                        round,
                        step: step.to_string(),
                        nodes: chosen.iter().flatten().map(NodeId::to_string).collect(),
                        failure: chosen.as_ref().err().cloned(),
                    };
                    note.record(&self.run.recorder, "step");
                    if let Err(why) = chosen {
                        self.say(&format!("{step} failed: {why}"));
                        break 'rounds;
                    }
                }
            }
        }
        self.clear(&mut stage).await;
        self.end_script(turn, (place, stage.began), executed, None);
    }

    /// Undoes all that the steps have done.
    pub(super) async fn clear(&mut self, stage: &mut Stage) {
        self.release(stage, ALL).await;
        self.undo_faults(stage, |_| true).await;
        self.end_action(stage.action.take(), Some("a later step")).await;
        self.set_load(Load::Usual);
        self.hold_packets(false);
    }

    /// Takes one step, and adds it to the record.
    pub(super) async fn perform(&mut self, stage: &mut Stage, step: &Step) -> Chosen {
        let began = self.now();
        let chosen = self.dispatch(stage, step).await;
        if let (Ok(nodes), Some(name)) = (&chosen, &step.options.name) {
            stage.bind(name, nodes.clone(), &self.pacing.cluster.nodes);
        }
        if chosen.is_ok() || matches!(step.verb, Verb::Await(_)) {
            stage.note(step.clone(), began);
        }
        self.end_action(stage.action.take_if(|it| it.is_finished()), None)
            .await;
        chosen
    }

    async fn dispatch(&mut self, stage: &mut Stage, step: &Step) -> Chosen {
        let nodes = match step.verb.target() {
            Some(target) => self.choose(stage, step, target).await?,
            None => Vec::new(),
        };
        match &step.verb {
            Verb::Await(condition) => return self.await_step_condition(stage, step, *condition).await,
            Verb::Arm(point) => return self.arm_point(stage, step, point).await,
            Verb::Fault(Fault::Named(name)) => {
                return Err(format!("a plan cannot name the fault `{name}`; write it out"));
            }
            Verb::Fault(Fault::Exact(fault)) => {
                let fault = fault.renamed(&|name| self.nodes_named(stage, name));
                return self.inject_step(stage, step, fault).await;
            }
            Verb::Heal(name) => self.heal_named(stage, name).await,
            Verb::Release(name) => self.release(stage, name).await,
            Verb::Load(load) => self.set_load(*load),
            Verb::HoldPackets(holds) => self.hold_packets(*holds),
            Verb::Audit(true) => self.audit_step(stage).await?,
            Verb::Read(_) => self.read_step(stage, &nodes).await?,
            Verb::Restart(_) => self.restart_step(stage, step, &nodes).await?,
            verb => {
                let others = Vec::from_iter(
                    self.pacing
                        .cluster
                        .nodes
                        .iter()
                        .filter(|it| !nodes.contains(it))
                        .cloned(),
                );
                if let Some(fault) = verb.fault(Target::Named(nodes.clone()), &others) {
                    self.inject_step(stage, step, fault).await?;
                    stage
                        .active
                        .last_mut()
                        .into_iter()
                        .for_each(|it| it.nodes.clone_from(&nodes));
                }
            }
        }
        Ok(nodes)
    }

    /// The nodes of a name that a step has given, of a role, or of a node.
    fn nodes_named(&self, stage: &Stage, name: &NodeId) -> Vec<NodeId> {
        let (deployment, meant) = (&self.run.config.system.deployment, stage.meant(name));
        match deployment.expand_roles(&Target::Named(meant.clone()), self.pacing.cluster.nodes.len()) {
            Target::Named(nodes) => nodes,
            _ => meant,
        }
    }

    /// Seeds the random choices of the next step.
    fn turn_of(&self, stage: &Stage) -> u64 {
        self.number + ((stage.record.len() as u64) << 32)
    }

    pub(super) async fn select(&self, stage: &Stage, target: &Target, turn: u64) -> Chosen {
        match target {
            Target::Named(names) => Ok(names.iter().flat_map(|it| self.nodes_named(stage, it)).collect()),
            Target::All => Ok(self.pacing.cluster.nodes.clone()),
            target => self
                .run
                .events
                .select(target, turn)
                .await
                .map_err(|error| format!("{error:#}")),
        }
    }

    /// The nodes that `at` and `not_at` leave.
    pub(super) async fn allowed(&self, stage: &Stage, step: &Step) -> Chosen {
        let turn = self.turn_of(stage);
        let mut nodes = self
            .select(stage, step.options.at.as_ref().unwrap_or(&Target::All), turn)
            .await?;
        if let Some(target) = &step.options.not_at {
            let excluded = self.select(stage, target, turn).await?;
            nodes.retain(|it| !excluded.contains(it));
        }
        Ok(nodes)
    }

    /// The allowed nodes of `target`. A step that is not optional waits for a leader.
    pub(super) async fn choose(&self, stage: &Stage, step: &Step, target: &Target) -> Chosen {
        let (end, turn) = (self.now() + self.limit_of(step), self.turn_of(stage));
        loop {
            let chosen = match (self.allowed(stage, step).await, target) {
                (Err(why), _) => Err(why),
                (Ok(allowed), Target::One) => {
                    let place = (self.run.config.seed as usize).wrapping_add(stage.record.len() * 7 / 3);
                    Ok(Vec::from_iter(
                        place.checked_rem(allowed.len()).map(|it| allowed[it].clone()),
                    ))
                }
                (Ok(allowed), Target::Leader) if step.options.optional => {
                    Ok(self.last_leader(stage, &allowed))
                }
                (Ok(allowed), target) => {
                    let nodes = self.select(stage, target, turn).await;
                    nodes.map(|nodes| nodes.into_iter().filter(|it| allowed.contains(it)).collect())
                }
            };
            let chosen = chosen.and_then(|it| {
                if it.is_empty() {
                    Err(format!("no node fits `{target}`"))
                } else {
                    Ok(it)
                }
            });
            let may_change =
                target.needs_leader() || step.options.not_at.as_ref().is_some_and(Target::needs_leader);
            if chosen.is_ok()
                || !may_change
                || step.options.optional
                || self.now() >= end
                || self.is_cut_short(stage)
            {
                return chosen;
            }
            self.sleep_until(self.now() + RETRY).await;
        }
    }

    /// The one of the `allowed` nodes that has last claimed the highest term, without asking them.
    fn last_leader(&self, stage: &Stage, allowed: &[NodeId]) -> Vec<NodeId> {
        let (observer, places) = (&self.run.observer, self.places(allowed));
        let leaders = observer.leaders().into_iter().filter(|it| places.contains(it));
        let writers = Vec::from_iter(observer.writers(stage.mark.at.saturating_sub(RETRY)));
        let only_writer = writers
            .first()
            .filter(|it| writers.len() == 1 && places.contains(it));
        let leader = leaders
            .max_by_key(|it| observer.claim(*it).and_then(|it| it.term))
            .or(only_writer.copied());
        Vec::from_iter(leader.map(|it| self.pacing.cluster.nodes[it].clone()))
    }

    pub(super) fn places(&self, nodes: &[NodeId]) -> Vec<usize> {
        let cluster = &self.pacing.cluster.nodes;
        (0..cluster.len())
            .filter(|place| nodes.contains(&cluster[*place]))
            .collect()
    }

    async fn inject_step(&mut self, stage: &mut Stage, step: &Step, fault: FaultKind) -> Chosen {
        let (fault, turn) = (FaultSpec::from(fault), self.turn_of(stage));
        let deadline = self.now() + self.limit_of(step) * u32::from(!step.options.optional);
        let mut nodes = Vec::new();
        if super::actions::runs_in_background(&fault) {
            self.end_action(stage.action.take(), Some("a later step")).await;
            stage.action = self.begin_action_of(fault, turn, deadline).await;
            let has_begun = stage.action.is_some();
            if !has_begun || !step.options.optional && !self.end_action(stage.action.take(), None).await {
                return Err("the action has failed".to_owned());
            }
        } else {
            let leaders = self.run.observer.leaders();
            let (applied, before) = self
                .apply(&fault, turn, deadline)
                .await
                .ok_or("its fault was not injected")?;
            let hit = returning(&self.pacing.cluster.nodes, &applied.effect);
            if fault.kind.isolates() && (leaders.is_empty() || !leaders.is_disjoint(&hit)) {
                stage.departure = Some((before.at, !leaders.is_empty()));
            }
            nodes.extend(
                hit.into_iter()
                    .map(|place| self.pacing.cluster.nodes[place].clone()),
            );
            stage.active.extend((!applied.over).then(|| Active {
                name: step.options.name.clone(),
                nodes: nodes.clone(),
                id: applied.id,
                effect: Some(applied.effect),
            }));
        }
        stage.mark = Mark::new(self.now(), &self.run.observer);
        Ok(nodes)
    }

    async fn restart_step(&mut self, stage: &mut Stage, step: &Step, nodes: &[NodeId]) -> Result<(), String> {
        let stops = |active: &Active, node: &NodeId| {
            (active.effect.as_ref().and_then(|it| it.processes.get(node)))
                .is_some_and(|it| *it != ProcessChange::Pause)
        };
        let running = Vec::from_iter(
            nodes
                .iter()
                .filter(|node| !stage.active.iter().any(|it| stops(it, node)))
                .cloned(),
        );
        if !running.is_empty() {
            self.inject_step(
                stage,
                step,
                FaultKind::Kill {
                    target: Target::Named(running),
                },
            )
            .await?;
        }
        let is_of_process = |it: &Active| {
            nodes.iter().any(|node| {
                it.effect
                    .as_ref()
                    .is_some_and(|it| it.processes.contains_key(node))
            })
        };
        // A node that waited at a point has died there. Its new process must not wait at it again.
        if stage.is_at_call() {
            self.release(stage, ALL).await;
        }
        self.undo_faults(stage, is_of_process).await;
        stage.departure = None;
        Ok(())
    }

    async fn heal_named(&mut self, stage: &mut Stage, name: &str) {
        let has_name =
            |it: &Active| it.effect.is_some() && it.name.as_ref().is_some_and(|it| it.as_str() == name);
        let is_fault = stage.active.iter().any(has_name);
        let nodes = name
            .parse()
            .map(|name| self.nodes_named(stage, &name))
            .unwrap_or_default();
        let is_meant = |it: &Active| match is_fault {
            true => has_name(it),
            false => name == ALL || it.effect.is_some() && it.nodes.iter().any(|node| nodes.contains(node)),
        };
        self.undo_faults(stage, is_meant).await;
    }

    async fn undo_faults(&self, stage: &mut Stage, is_meant: impl Fn(&Active) -> bool) {
        for active in Vec::from_iter(stage.active.extract_if(.., |it| is_meant(it))) {
            // Only what a returning node does from here on counts.
            if active.effect.is_some() {
                stage.mark = Mark::new(self.now(), &self.run.observer);
            }
            self.undo(active.id).await;
            // While the load follows the leaders, it has no room to read again through the nodes that return.
            if let Some(effect) = active.effect.filter(|_| self.run.observer.storm.lock().is_none()) {
                self.run.events.ended(&effect);
            }
        }
    }

    async fn arm_point(&mut self, stage: &mut Stage, step: &Step, point: &Point) -> Chosen {
        let nodes = self.allowed(stage, step).await?;
        let trap = match point {
            Point::Exact(point) => {
                let hold = FaultKind::hold(
                    step.options.at.clone().unwrap_or(Target::All),
                    point.clone(),
                    Vec::new(),
                );
                let fault = FaultSpec::from(hold.renamed(&|name| self.nodes_named(stage, name)));
                Trap::Hold(
                    self.arm(&fault, &[])
                        .await
                        .ok_or("the cluster cannot hold that point")?,
                    fault.into(),
                )
            }
            Point::Save => {
                let trap = |place: usize| {
                    let saves = stage.saves.clone();
                    let catches: Catcher = Box::new(move |step| saves.lock().catches(place, step));
                    self.run
                        .cluster
                        .lab()?
                        .trap_calls(&self.pacing.cluster.nodes[place], catches)
                };
                Trap::Saves {
                    _traps: self.places(&nodes).into_iter().filter_map(trap).collect(),
                    is_recorded: false,
                }
            }
        };
        stage.armed.push(Armed {
            step: step.clone(),
            trap,
        });
        Ok(nodes)
    }

    /// Lets go of the points of this name. One that has caught a node is recorded in the history.
    async fn release(&self, stage: &mut Stage, name: &str) {
        let is_meant = |own: Option<&NodeId>| name == ALL || own.is_some_and(|it| it.as_str() == name);
        for armed in Vec::from_iter(
            stage
                .armed
                .extract_if(.., |it| is_meant(it.step.options.name.as_ref())),
        ) {
            match armed.trap {
                Trap::Hold(hold, fault) => {
                    if let Some(id) = self.report_hold(hold, &fault).await {
                        self.undo(id).await;
                    }
                }
                traps @ Trap::Saves { .. } => {
                    drop(traps);
                    stage.saves.lock().caught = None;
                }
            }
        }
        self.undo_faults(stage, |it| it.effect.is_none() && is_meant(it.name.as_ref()))
            .await;
    }

    pub(super) fn set_load(&self, load: Load) {
        let (config, mut traffic) = (self.run.config, self.run.observer.storm.lock());
        match (load, traffic.as_mut()) {
            (Load::Usual, _) => *traffic = None,
            (_, Some(traffic)) => traffic.only_reads = load == Load::Reads,
            (Load::Leaders, None) => {
                *traffic = Some(Traffic::new(
                    self.pacing.cluster.clients,
                    config.concurrency,
                    config.system.sends_on(),
                ));
            }
            (Load::Reads, None) => {}
        }
        let is_quiet = load == Load::Reads && traffic.is_none();
        drop(traffic);
        self.run.steering.set_quiet(is_quiet);
    }

    pub(super) fn hold_packets(&self, holds: bool) {
        if let Some(lab) = self.run.cluster.lab() {
            lab.hold_cut_packets(holds);
        }
    }
}
