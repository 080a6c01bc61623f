//! Turns holds into steps. Each try creates a situation (such as an election), blocks a node when it reaches a given point (a
//! file call, connection or function), and lets an event such as a kill happen meanwhile. It then releases the node,
//! and has the clients read the node's state. A sweep is a hold that tries one point after another. The executed plan
//! gets one step for each try.

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::backend::latch::Caught;
use nemesis::fault::script::{Condition, Load, Point, Verb};
use nemesis::fault::{During, HoldPoint, Meanwhile, StormPart};
use nemesis::{ArmedHold, FaultKind, Target};
use tokio::task::spawn_blocking;

use super::Driver;
use super::interpreter::{ALL, Stage};
use super::situation::{Situation, WRITES};
use super::storm::{Storm, wait};
use crate::config::hold::Hold;
use crate::config::schedule::Turn;
use crate::runner::UNTRIED_FILE;
use crate::runner::policy::function_points::FunctionSweep;
use crate::runner::policy::pacing::whole_millis;
use crate::runner::policy::takeover::SHORTEST_GAP;

/// How long a node gets to act on an event that it has just reported, or that has just reached it.
const SETTLE: Duration = Duration::from_millis(300);
/// How long a node may work on the last messages of a leader that has been cut off.
const LAST_MESSAGES: Duration = Duration::from_millis(30);
/// A hold's step ends after this many consecutive tries that fail to hold a node.
const ATTEMPTS: u32 = 3;

/// How a try ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HoldResult {
    Held,
    /// The situation happened, but no node reached the hold's point.
    NotReached,
    NoSituation,
}

impl Driver<'_> {
    /// Runs the hold of `turn` to its end. No other fault starts or ends meanwhile.
    pub(super) async fn hold(&mut self, turn: &Turn, step: &Hold) {
        let mut storm = self.begin_storm(turn, &[StormPart::Partition]).await;
        if step.uses(StormPart::Partition) {
            self.set_storm(&mut storm, true).await;
            self.learn_failover(&mut storm).await;
        }
        let (mut functions, problem) = match self.prepare_functions(&storm, step).await {
            Ok(functions) => (functions, None),
            Err(why) => (None, Some(why)),
        };
        let (mut held, mut misses, waited, steps) = (0, 0, self.waited, self.executed.len());
        while problem.is_none() && !self.is_cut_short(&storm.stage) && misses < ATTEMPTS {
            self.announce_extension(self.now());
            let (hold, due) = match &functions {
                Some(functions) => functions.next(),
                None if step.is_sweep() => (self.points.next(step), Vec::new()),
                None => (step.clone(), Vec::new()),
            };
            let (since, is_control) = (self.now(), step.point == HoldPoint::Nothing);
            let (outcome, executed) = self.try_hold(&mut storm, hold, &due).await;
            if let Some(functions) = functions.as_mut().filter(|_| outcome != HoldResult::NoSituation) {
                functions.record(&executed);
            }
            // Do not count this try's audits as waiting time. They are part of the hold's step, so the load need not be
            // extended for them.
            self.waited = waited;
            // A hold without a `meanwhile` event lasts as long as its step. Record its planned end instead of the
            // current time, or the step would get longer with each replay.
            let end = if executed.meanwhile.is_empty() {
                storm.end.max(since)
            } else {
                self.now()
            };
            self.add_step(since, &executed.fault(), whole_millis(end - since));
            held += u32::from(outcome == HoldResult::Held || is_control && outcome == HoldResult::NotReached);
            // While a sweep has time left, a point that no node reaches does not count as a miss. The sweep just moves
            // on to the next point.
            let has_time = step.is_sweep() && self.now() < storm.end;
            misses = match outcome {
                HoldResult::Held => 0,
                HoldResult::NotReached if has_time => 0,
                _ => misses + 1,
            };
            let is_over = held > 0 || step.is_sweep() && outcome == HoldResult::NoSituation;
            if is_over && !has_time || !self.await_writes(self.now().saturating_sub(SETTLE)).await {
                break;
            }
        }
        self.set_storm(&mut storm, false).await;
        let why = problem.unwrap_or_else(|| match self.executed.len() == steps {
            true => "the load ended first; increase --time-limit".to_owned(),
            false => format!("no node reached that point during {}", step.during),
        });
        let shortfall = (held == 0).then(|| format!("`{}` never happened: {why}", turn.fault));
        if step.is_sweep() && !step.is_of_function() {
            self.save_untried(step);
        }
        // A sweep that held nothing is not a shortfall by itself, because the system may have no point to hold in this
        // situation. The run is still inconclusive if no hold of the whole fault family takes effect.
        shortfall.iter().for_each(|why| self.say(why));
        self.named
            .stormed(&turn.fault, shortfall.filter(|_| !step.is_sweep()));
        let period = turn.period.saturating_sub(turn.lasting);
        self.pacing.started(
            &Turn {
                period,
                ..turn.clone()
            },
            self.now(),
        );
    }

    /// Checks that the functions of `step` can be held, and returns the reason as an error if not. Returns the state of
    /// a new sweep if `step` is to hold each function in turn, and `None` for any other hold.
    async fn prepare_functions(
        &mut self,
        storm: &Storm,
        step: &Hold,
    ) -> Result<Option<FunctionSweep>, String> {
        if !step.is_of_function() {
            return Ok(None);
        }
        let nemesis = self.run.nemesis.clone();
        let all = spawn_blocking(move || nemesis.lock().traced_functions()).await;
        let all = all.expect("the nemesis does not panic")?;
        if let HoldPoint::Function { name } = &step.point {
            let why = "the program has no such function among those that are traced. It may have been renamed or inlined";
            let is_traced = !nemesis::fault::functions_named(&all, name).is_empty();
            return is_traced.then_some(None).ok_or(why.to_owned());
        }
        let mut of_load = BTreeSet::new();
        if step.during != During::Load {
            let (survey, mut stage) = (
                FaultKind::hold(Target::All, HoldPoint::EachFunction, Vec::new()),
                Stage::seeded(self.number),
            );
            self.attempt_step(&mut stage, Verb::Arm(Point::Of(survey.into(), Vec::new())))
                .await;
            self.await_more_writes(storm, WRITES).await;
            of_load.extend(stage.latch().iter().flat_map(|it| it.functions()()));
        }
        let names = all.into_iter().map(|(function, _)| function.name);
        Ok(Some(FunctionSweep::new(step, names, &of_load)))
    }

    /// Writes the holds that this run's sweeps have discovered but not tried to [`UNTRIED_FILE`], for a hunt to report.
    fn save_untried(&mut self, sweep: &Hold) {
        let untried = self.points.untried(sweep);
        // Ignore errors: without the file, a hunt's closing table only fails to list the untried holds.
        let _ = std::fs::write(
            self.run.history.with_file_name(UNTRIED_FILE),
            serde_json::json!(untried).to_string(),
        );
    }

    /// Tries one hold. Returns the outcome, and the hold as it was executed, whose point is `HoldPoint::Nothing` if no
    /// node was held. In a sweep of functions, `due` lists the functions to wait at, and the first one entered is held.
    async fn try_hold(&mut self, storm: &mut Storm, mut hold: Hold, due: &[String]) -> (HoldResult, Hold) {
        (self.number, storm.misses) = (self.number + 1, 0);
        self.set_storm(storm, true).await;
        self.set_stalls(storm, hold.uses(StormPart::LateConnection)).await;
        let (node, watched) = self.choose_nodes(storm, &mut hold).await;
        let fault = Hold {
            target: watched,
            ..hold.clone()
        }
        .fault();
        let mut situation = self.prepare(storm, &hold, &hold.during, node).await;
        let (arm, mut point) = (
            Verb::Arm(Point::Of(fault.kind.into(), due.to_vec())),
            Stage::seeded(self.number),
        );
        if hold.during != During::Election {
            self.attempt_step(&mut point, arm.clone()).await;
        }
        self.begin(storm, &mut situation).await;
        if hold.during == During::Election {
            // The followers first finish the work that the old leader has sent them.
            self.sleep_until(self.now() + LAST_MESSAGES).await;
            self.attempt_step(&mut point, arm.clone()).await;
        }
        let calls = point.latch().map(ArmedHold::calls);
        let caught = || point.latch().and_then(ArmedHold::caught);
        self.await_situation(storm, &situation, || caught().is_some())
            .await;
        // A hold without a `meanwhile` event waits until the end of its step for a node to reach its point.
        let rest = storm.end.saturating_sub(self.now()).max(SETTLE);
        let more = if hold.meanwhile.is_empty() { rest } else { SETTLE };
        self.await_condition(&storm.stage, more, || caught().is_some())
            .await;

        let held = caught().map(|caught| self.place_of(&caught.node));
        let outcome = match held {
            Some(_) => HoldResult::Held,
            None if self.has_happened(storm, &situation) || hold.during == During::Load => {
                HoldResult::NotReached
            }
            None => HoldResult::NoSituation,
        };
        if let Some(Caught {
            node, to: Some(to), ..
        }) = caught()
        {
            // A replay must hold the same connection.
            hold.target = Target::Named(vec![node.clone()]);
            if let HoldPoint::Connection { to: receivers, .. } = &mut hold.point {
                *receivers = Target::Named(vec![to.clone()]);
            }
        }
        if let Some(function) = caught().and_then(|it| it.function.as_ref()) {
            let name = function.name.clone();
            hold.point = HoldPoint::Function { name };
        }
        if outcome == HoldResult::NotReached {
            self.points
                .add(&hold.during, calls.map(|calls| calls()).unwrap_or_default());
        } else if outcome == HoldResult::NoSituation && hold.during == During::Snapshot {
            self.missed_writes = self
                .missed_writes
                .saturating_add(self.missed_writes.max(WRITES) * 2);
        }
        let is_waiting = held.is_some()
            && self
                .attempt_step(&mut point, wait(Condition::Point, Duration::ZERO))
                .await;
        // Dropping a point disarms it.
        let point = is_waiting.then_some(point);
        let is_about_one_node = matches!(hold.during, During::Snapshot | During::Restart);
        let node = held.filter(|_| !is_about_one_node).unwrap_or(node);
        if held.is_some() || hold.point == HoldPoint::Nothing {
            self.meanwhile(storm, &hold, &situation, node, point).await;
        } else {
            (hold.point, hold.meanwhile) = (HoldPoint::Nothing, vec![Meanwhile::Load]);
            // If the situation was just the load, nothing has disturbed the node, so skip the faults that would expose
            // its state.
            hold.with.retain(|_| hold.during != During::Load);
        }
        self.set_stalls(storm, false).await;
        self.finish_situation(storm, situation, held.is_some()).await;
        if outcome != HoldResult::NoSituation {
            self.expose(storm, &hold, node).await;
        }
        (outcome, hold)
    }

    /// Returns the node that the situation is about (the one to depose, restart or let fall behind), and the nodes to
    /// watch for the hold's point. For a snapshot or a restart, also writes that node into `hold`, so that a replay
    /// uses the same one.
    async fn choose_nodes(&self, storm: &Storm, hold: &mut Hold) -> (usize, Target) {
        let nodes = &self.pacing.cluster.nodes;
        // When a connection is held during a snapshot transfer, the node to choose is the connection's receiver, not
        // the hold's target.
        let (senders, is_connection) = (
            hold.target.clone(),
            matches!(hold.point, HoldPoint::Connection { .. }),
        );
        let (subject, is_receiver) = match &mut hold.point {
            HoldPoint::Connection { to, .. } if hold.during == During::Snapshot => (to, true),
            _ => (&mut hold.target, false),
        };
        let selected = self
            .run
            .events
            .select(subject, self.number)
            .await
            .unwrap_or_else(|_| nodes.clone());
        let mut places = Vec::from_iter((0..nodes.len()).filter(|node| selected.contains(&nodes[*node])));
        let leader = self.latest_leader(storm);
        // Successive tries rotate through the nodes. Skip the leader for an election, in which it is cut off, and for a
        // snapshot transfer, because it cannot fall behind while it leads.
        if matches!(hold.during, During::Election | During::Snapshot) && places.len() > 1 {
            places.retain(|node| Some(*node) != leader);
        }
        let node = places[self.number as usize % places.len()];
        match (&hold.during, leader) {
            (During::Election, _) => (leader.unwrap_or(node), self.target_of(places)),
            // Only the leader can be deposed.
            (During::Load, Some(leader))
                if hold.meanwhile == [Meanwhile::LeaderChange] && places.contains(&leader) =>
            {
                (leader, self.target_of([leader]))
            }
            // Watch one sender at a time. If all were watched, the leader's connection would always be caught first.
            (During::Load, _) if is_connection => (node, self.target_of([node])),
            (During::Load, _) => (node, self.target_of(places)),
            (During::Snapshot | During::Restart, _) => {
                *subject = self.target_of([node]);
                (node, if is_receiver { senders } else { subject.clone() })
            }
            _ => (node, self.target_of([node])),
        }
    }

    /// Makes the hold's `meanwhile` event happen while `node` is held, and then releases the `point` at which it
    /// waits. `first` is the situation in which the node was caught.
    async fn meanwhile(
        &mut self,
        storm: &mut Storm,
        hold: &Hold,
        first: &Situation,
        node: usize,
        point: Option<Stage>,
    ) {
        let (target, mut crash, mut second) = (self.target_of([node]), Stage::seeded(self.number), None);
        let is_held = point.is_some();
        let during = match hold.meanwhile.first() {
            _ if self.is_cut_short(&storm.stage) => None,
            Some(Meanwhile::LeaderChange) => Some(During::Election),
            Some(Meanwhile::Again) => Some(hold.during.clone()),
            Some(Meanwhile::Action(name)) => Some(During::Action(name.clone())),
            // The held thread may be serving a request. Wait for at most half of the client's timeout, so that the
            // client still gets the response.
            Some(Meanwhile::Load) if hold.is_of_function() => {
                let (observer, limit) = (&self.run.observer, self.run.config.timeout / 2);
                let enough = observer.acknowledged() + WRITES;
                self.await_condition(&storm.stage, limit, || observer.acknowledged() >= enough)
                    .await;
                None
            }
            Some(Meanwhile::Load) => is_held.then_some(During::Load),
            Some(Meanwhile::Kill) => {
                self.attempt_step(&mut crash, Verb::Kill(target)).await;
                None
            }
            Some(Meanwhile::PowerFailure) => {
                self.attempt_step(&mut crash, Verb::PowerFailure(target)).await;
                None
            }
            Some(_) => None,
            None => {
                self.sleep_until(storm.end).await;
                None
            }
        };
        if let Some(during) = during {
            if during == hold.during && during != During::Load {
                self.await_situation(storm, first, || false).await;
                self.heal(storm).await;
            }
            let situation = self.bring_about(storm, hold, &during, node).await;
            self.sleep_until(self.now() + SETTLE).await;
            second = Some(situation);
        }
        if let Some(mut point) = point {
            self.attempt_step(&mut point, Verb::Release(ALL.to_owned())).await;
        }
        self.heal_all(&mut crash).await;
        if let Some(second) = second {
            self.finish_situation(storm, second, is_held).await;
        }
    }

    /// Creates the situation `during` at `node`, and waits for it to happen. Then heals the network, because a deposed
    /// leader must be able to hear from its successor when it is released. For an election without a known leader, cuts
    /// off one node after another until the writes stall.
    async fn bring_about(
        &mut self,
        storm: &mut Storm,
        hold: &Hold,
        during: &During,
        node: usize,
    ) -> Situation {
        let leader = self.latest_leader(storm).filter(|_| *during == During::Election);
        let is_guess = *during == During::Election && leader.is_none();
        let (mut subject, mut others) = (leader.unwrap_or(node), self.all_but(node));
        loop {
            let mut situation = self.prepare(storm, hold, during, subject).await;
            self.begin(storm, &mut situation).await;
            self.await_situation(storm, &situation, || false).await;
            let has_stalled = self.now().saturating_sub(storm.since) >= SHORTEST_GAP;
            self.heal(storm).await;
            match others.next() {
                Some(other) if is_guess && !has_stalled && !self.is_cut_short(&storm.stage) => {
                    subject = other;
                }
                _ => return situation,
            }
        }
    }

    /// Makes any damage to a node that was held visible to the clients. Runs a recovery audit first, because a restart
    /// would hide a stuck thread. Then has the clients read through the node. If the hold allows kills and the node has
    /// not already crashed, restarts it and reads again, to test what is in its files.
    async fn expose(&mut self, storm: &mut Storm, hold: &Hold, node: usize) {
        let (healed, ready) = (
            self.now(),
            wait(Condition::Ready, self.run.config.system.ready_within()),
        );
        self.set_storm(storm, false).await;
        if !self.take(storm, ready.clone()).await || !self.await_writes(healed).await {
            return;
        }
        self.audit().await;
        self.read_through(storm, hold, node).await;
        let has_crashed = matches!(hold.meanwhile[..], [Meanwhile::Kill | Meanwhile::PowerFailure]);
        if hold.with.contains(&StormPart::Kill) && !has_crashed && !self.is_cut_short(&storm.stage) {
            self.restart(self.target_of([node])).await;
            self.take(storm, ready).await;
            self.read_through(storm, hold, node).await;
        }
    }

    /// Lets the clients read the state of `node`. If the hold allows partitions, uses them to make the node the leader,
    /// because many systems serve no reads from a follower's state. With `--check-gap`, also waits for reads through
    /// every node.
    async fn read_through(&mut self, storm: &mut Storm, hold: &Hold, node: usize) {
        if hold.with.contains(&StormPart::Partition) && !self.is_cut_short(&storm.stage) {
            self.set_storm(storm, true).await;
            let round = storm.rounds.around(node, self.latest_leader(storm));
            self.play(storm, &round).await;
            let round = storm.rounds.succession(node);
            self.play(storm, &round).await;
            self.heal(storm).await;
            self.set_storm(storm, false).await;
        }
        if self.run.config.check_gap.is_some() && self.await_writes(self.now()).await {
            self.await_check().await;
        }
    }

    /// Whether the load follows the leaders, and partitions hold their packets, as in a storm.
    async fn set_storm(&mut self, storm: &mut Storm, is_on: bool) {
        self.take(storm, Verb::Load(Load::Usual)).await;
        if is_on {
            self.take(storm, Verb::Load(Load::Leaders)).await;
        }
        self.take(storm, Verb::HoldPackets(is_on)).await;
    }
}
