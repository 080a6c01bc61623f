//! The interpreter of steps. It alone injects and undoes faults, and makes nodes wait at points. It knows nothing of
//! what produces the steps.

mod faults;
mod lead;
mod nodes;
mod points;
mod stage;
mod waits;

use std::time::Duration;

use nemesis::fault::script::{Condition, Fault, Load, Script, Step, Verb};
use nemesis::{NodeId, Target};
use ordeal_cluster::guest;
use ordeal_judge::Note;

use super::recovery::CALM_START;
use super::{Context, Driver};
use crate::config::schedule::Turn;
use crate::runner::policy::storm::traffic::Traffic;
pub(super) use faults::runs_in_background;
use stage::Mark;
pub(super) use stage::Stage;

/// The nodes that a step has chosen, or why it has failed.
pub(super) type Chosen = Result<Vec<NodeId>, String>;

/// In `heal` and `release`, every fault or point of the stage.
pub(super) const ALL: &str = "all";
/// The retry interval for a step that needs a leader while there is none.
const RETRY: Duration = Duration::from_millis(100);
/// The least time from the start of a script's round to the start of the next.
const SHORTEST_ROUND: Duration = Duration::from_millis(1);
const LOAD_ENDED: &str = "the load has ended; increase or omit --time-limit, or increase --extend-to";

/// Whether a script has run to its end, or else the step that failed and why.
type Ended<'s> = Result<(), (&'s Step, String)>;

/// Fails for a point that the script has armed and no node has reached, unless that point or the wait for it is optional.
fn require_points<'s>(script: &'s Script, stage: &Stage) -> Ended<'s> {
    let may_miss = |it: &Step| it.verb == Verb::Await(Condition::Point) && it.options.optional;
    let is_missed =
        |it: &&Step| matches!(it.verb, Verb::Arm(_)) && !it.options.optional && !stage.reached.contains(it);
    match script.steps.iter().find(is_missed) {
        Some(step) if !script.steps.iter().any(may_miss) => Err((
            step,
            "no node reached its point; correct the point, or add `{ await = \"point\" }` to wait for it"
                .to_owned(),
        )),
        _ => Ok(()),
    }
}

/// Adds a required step to the history.
fn record_step(run: &Context<'_>, script: &Script, round: u32, step: &Step, chosen: &Chosen) {
    let note = Note::Step {
        scenario: script.name.clone(),
        round,
        step: step.to_string(),
        nodes: chosen.iter().flatten().map(NodeId::to_string).collect(),
        failure: chosen.as_ref().err().cloned(),
    };
    note.record(&run.recorder, "step");
}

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
        let ended = self.run_rounds(&mut stage, script, &mut executed.repeat).await;
        self.clear(&mut stage).await;
        if let Err((step, why)) = ended.and_then(|()| require_points(script, &stage)) {
            self.say(&format!("{step} failed: {why}"));
            record_step(&self.run, script, executed.repeat, step, &Err(why));
        }
        self.end_script(turn, (place, stage.began), executed, None);
    }

    /// Takes the steps of each round, and counts the `round`.
    async fn run_rounds<'s>(&mut self, stage: &mut Stage, script: &'s Script, round: &mut u32) -> Ended<'s> {
        for number in 1..=script.repeat {
            *round = number;
            let (began, is_last) = (self.now(), number == script.repeat);
            for (place, step) in script.steps.iter().enumerate() {
                if self.is_cut_short(stage) {
                    let later_rounds = script.steps.iter().filter(|_| !is_last);
                    let mut left = script.steps[place..].iter().chain(later_rounds);
                    // A plan may hold a recorded storm, which lasts for as long as the load does.
                    let is_due = |it: &&Step| !it.options.optional || self.run.config.plan.is_none();
                    return left
                        .find(is_due)
                        .map_or(Ok(()), |it| Err((it, LOAD_ENDED.to_owned())));
                }
                self.announce_extension(self.now());
                let restarts = matches!(
                    step.verb,
                    Verb::Kill(_) | Verb::Stop(_) | Verb::PowerFailure(_) | Verb::Restart(_)
                );
                if restarts && !step.options.optional && stage.is_calm() {
                    self.audit_if_stuck().await;
                }
                self.watch_logs(stage, &script.steps[place..]).await;
                let chosen = self.perform(stage, step).await;
                self.measure_takeover(stage, step, &chosen);
                if !step.options.optional && stage.is_calm() {
                    // This tells the audit that the load's failures count from now on.
                    self.observe();
                }
                match chosen {
                    _ if step.options.optional => {}
                    Ok(_) => record_step(&self.run, script, number, step, &chosen),
                    Err(why) => return Err((step, why)),
                }
            }
            if !is_last {
                // Steps that never wait would keep the load and the signals from running.
                tokio::task::yield_now().await;
                self.sleep_until(began + SHORTEST_ROUND).await;
            }
        }
        Ok(())
    }

    /// Undoes all that the steps have done.
    pub(super) async fn clear(&mut self, stage: &mut Stage) {
        if stage.has_finished_action() {
            self.end_action(stage).await;
        }
        self.release(stage, ALL).await;
        self.undo_faults(stage, true, |_| true).await;
        self.overtake_action(stage).await;
        self.set_load(Load::Usual);
        self.hold_packets(false);
    }

    /// Takes one step, and adds it to the record.
    pub(super) async fn perform(&mut self, stage: &mut Stage, step: &Step) -> Chosen {
        if stage.has_finished_action() && step.verb != Verb::Await(Condition::Action) {
            self.end_action(stage).await;
        }
        let began = self.now();
        let chosen = self.dispatch(stage, step).await;
        if let (Ok(nodes), Some(name)) = (&chosen, &step.options.name) {
            stage.bind(name, nodes.clone(), &self.pacing.cluster.nodes);
        }
        if chosen.is_ok() || matches!(step.verb, Verb::Await(_)) {
            stage.note(step.clone(), began);
        }
        chosen
    }

    /// Takes a step that may fail, and returns whether it succeeded. An action runs in the background.
    pub(super) async fn attempt_step(&mut self, stage: &mut Stage, step: impl Into<Step>) -> bool {
        let mut step = step.into();
        step.options.optional = true;
        self.perform(stage, &step).await.is_ok()
    }

    /// Undoes the faults of the stage.
    pub(super) async fn heal_all(&mut self, stage: &mut Stage) {
        let _ = self.perform(stage, &Verb::Heal(ALL.to_owned()).into()).await;
    }

    async fn dispatch(&mut self, stage: &mut Stage, step: &Step) -> Chosen {
        let nodes = match step.verb.target() {
            Some(target) => self.choose(stage, step, target).await?,
            None => Vec::new(),
        };
        match &step.verb {
            Verb::Await(condition) => return self.await_step_condition(stage, step, *condition).await,
            Verb::Forbid(condition) => return self.forbid(stage, step, *condition).await,
            Verb::Lead(_) => self.lead(stage, step, &nodes).await?,
            Verb::Clients(_) => {
                self.aim_clients(&nodes)?;
                stage.mark = Mark::new(self.now(), &self.run.observer);
            }
            Verb::Reset(name) => self.reset(stage, name).await,
            Verb::Arm(point) => return self.arm(stage, step, point).await,
            Verb::Fault(Fault::Named(name)) => {
                return Err(format!("a plan cannot name the fault `{name}`; write it out"));
            }
            Verb::Fault(Fault::Exact(fault)) => {
                let fault = fault.renamed(&|name| self.nodes_named(stage, name));
                return self.inject_step(stage, step, fault).await;
            }
            Verb::Heal(name) => self.heal_named(stage, step, name).await,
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

    fn set_load(&self, load: Load) {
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

    /// Sends the load only to `nodes`, or else as usual if they are all that serve clients.
    fn aim_clients(&self, nodes: &[NodeId]) -> Result<(), String> {
        let mut places = self.places(nodes);
        places.retain(|it| *it < self.pacing.cluster.clients);
        if places.is_empty() {
            return Err("none of these nodes serves clients".to_owned());
        }
        let is_usual = places.len() == self.pacing.cluster.clients;
        self.set_load(if is_usual { Load::Usual } else { Load::Leaders });
        if let Some(traffic) = &mut *self.run.observer.storm.lock() {
            traffic.only_nodes = places;
        }
        Ok(())
    }

    fn hold_packets(&self, holds: bool) {
        if let Some(lab) = self.run.cluster.lab() {
            lab.hold_cut_packets(holds);
        }
    }
}
