//! Tests of the pacing policy, with a fake clock and simulated clients.

use checker::history::{Nanos, Value};
use nemesis::Target;
use ordeal_model::{Invocation, Outcome};
use rand::SeedableRng;

use super::*;
use crate::runner::policy::observer::Claim;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn settings(flags: &str) -> Settings {
    let line = format!("--nodes 3 --seed 1 {flags}");
    Settings::typed(&line).expect("consistent")
}

/// The policy for three nodes, of which the first is the leader.
struct Simulation<'a> {
    pacing: Pacing<'a>,
    now: Duration,
}

impl<'a> Simulation<'a> {
    fn new(config: &'a Settings) -> Self {
        let cluster = Topology {
            irreplaceable: Vec::new(),
            nodes: (1..=3).map(NodeId::numbered).collect(),
            clients: 3,
            startup: ms(500),
        };
        let schedule = Schedule::of(config).expect("long enough");
        let simulation = Self {
            now: schedule.first,
            pacing: Pacing::new(config, cluster, Arc::default(), schedule),
        };
        simulation.elect(0);
        simulation
    }

    fn elect(&self, node: usize) {
        let claim = Claim {
            leads: true,
            term: None,
        };
        self.pacing.observer.role(node, Some(claim));
    }

    /// A node acknowledges a write.
    fn write(&self, node: usize) {
        let (observer, now) = (&self.pacing.observer, Nanos(self.now.as_nanos() as u64));
        observer.invoked(node, node, &Invocation::new("set", "k", Value::Int(1)), now);
        observer.completed(node, node, &Outcome::DONE, now, now);
    }

    fn after(&mut self, time: Duration) -> Action {
        self.now += time;
        self.pacing.observe(self.now);
        self.pacing.next(self.now, false)
    }

    /// Injects the next fault, and returns its turn.
    fn start(&mut self) -> Turn {
        let turn = self.pacing.take_turn(self.now).expect("a turn is left");
        self.inject(turn.clone());
        turn
    }

    fn inject(&mut self, turn: Turn) {
        let (fault, nodes) = (turn.fault.clone(), &self.pacing.cluster.nodes);
        let mut random = rand::rngs::ChaCha12Rng::seed_from_u64(1);
        let (effect, description) =
            Effect::resolve(&fault.kind, nodes, nodes.first(), &mut random).expect("it fits");
        let applied = Applied {
            id: FaultId(1),
            fault,
            description,
            effect,
            seen: Vec::new(),
            bit: true,
            idle: false,
            over: false,
            took_ms: 0,
        };
        let before = Before::observe(&self.pacing.observer, self.now);
        self.pacing.started(&turn, self.now);
        assert!(self.pacing.activate(turn, 0, (applied, before), false, self.now));
    }
}

#[test]
fn a_fault_starts_only_when_it_is_due_and_the_system_serves() {
    let config = settings("--nemesis kill-one");
    let mut run = Simulation::new(&config);
    assert_eq!(run.pacing.next(run.now - ms(1), false), Action::Wait);
    assert_eq!(run.after(ms(0)), Action::StartWhenServing);
    run.write(0);
    assert_eq!(run.after(ms(1)), Action::Start);
    assert_eq!(
        run.pacing.next(run.now, true),
        Action::Wait,
        "a trigger is waiting"
    );
}

#[test]
fn paced_faults_wait_in_full_only_once_for_a_node_that_does_not_return() {
    let config = settings("--nemesis kill-one");
    let mut run = Simulation::new(&config);
    run.after(ms(30_000));
    run.write(0);
    assert!(!run.pacing.is_straggling(ms(0), run.now));
    run.pacing.recovery.has_timed_out = true;
    assert!(run.pacing.is_straggling(ms(0), run.now));
}

#[test]
fn the_leader_stays_isolated_until_the_others_have_served_and_then_returns_early_once() {
    let config = settings("--nemesis partition-leader");
    let mut run = Simulation::new(&config);
    run.write(0);
    run.start();
    assert_eq!(run.after(ms(12_000)), Action::Wait);
    run.elect(1);
    run.write(1);
    assert_eq!(
        run.after(ms(0)),
        Action::Wait,
        "the old leader's clients need time to read"
    );
    assert_eq!(run.after(config.timeout), Action::End(0));
    assert_eq!(run.pacing.end(0, run.now).slow_failover, Some(ms(12_000)));
    assert_eq!(run.pacing.recovery_limit(), Duration::from_secs(60));

    let turn = run.start();
    assert_eq!((turn.lasting, turn.may_hold), (ms(6_000), false));
    assert_eq!(run.after(turn.lasting), Action::End(0));
}

#[test]
fn leader_of_a_shard_stays_isolated_while_only_another_shard_writes() {
    let config = settings("--nemesis partition-leader");
    let mut run = Simulation::new(&config);
    run.elect(1);
    run.start();
    run.write(1);
    run.after(ms(0));
    assert_eq!(run.after(ms(12_000)), Action::Wait);
    run.elect(2);
    run.after(ms(0));
    assert_eq!(run.after(config.timeout), Action::End(0));
    assert_eq!(run.pacing.end(0, run.now).slow_failover, Some(ms(12_000)));
}

#[test]
fn another_writer_is_a_failover_only_after_enough_writes_to_one_node() {
    let config = settings("--nemesis kill-one");
    for (writes, is_failover) in [(1, false), (20, true)] {
        let mut run = Simulation::new(&config);
        run.pacing.observer.role(0, None);
        (0..writes).for_each(|_| run.write(0));
        let mut turn = run.pacing.take_turn(run.now).expect("a turn");
        let target = Target::Named(vec![NodeId::numbered(1)]);
        turn.fault = FaultKind::Kill { target }.into();
        run.inject(turn);
        run.write(1);
        run.after(ms(10));
        assert_eq!(run.pacing.end(0, run.now).isolation.is_some(), is_failover);
    }
}

#[test]
fn a_fault_that_caused_no_failover_is_held_only_once() {
    let config = settings("--nemesis kill-leader");
    let mut run = Simulation::new(&config);
    run.start();
    assert_eq!(run.after(config.fault_limit() - ms(1)), Action::Wait);
    assert_eq!(run.after(ms(1)), Action::End(0));
    let isolation = run.pacing.end(0, run.now).isolation;
    assert_eq!(isolation.expect("it is recorded").failover_ms, None);
    let turn = run.start();
    assert_eq!(run.after(turn.lasting), Action::End(0));
}

#[test]
fn no_fault_is_held_in_a_system_without_failover() {
    let mut config = settings("--nemesis kill-leader");
    config.system.scope.failover = Some(false);
    let mut run = Simulation::new(&config);
    let turn = run.start();
    assert_eq!(run.after(turn.lasting), Action::End(0));
    assert!(run.pacing.end(0, run.now).isolation.is_none());
}

#[test]
fn pause_is_not_held_after_a_futile_partition_but_a_kill_is() {
    let config = settings("--nemesis partition-one");
    let target = Target::One;
    for (kind, expected) in [
        (
            FaultKind::Pause {
                target: target.clone(),
            },
            Action::End(0),
        ),
        (FaultKind::Kill { target }, Action::Wait),
    ] {
        let mut run = Simulation::new(&config);
        let turn = run.start();
        run.after(config.fault_limit());
        run.pacing.end(0, run.now);
        run.inject(Turn {
            fault: kind.into(),
            ..turn.clone()
        });
        assert_eq!(run.after(turn.lasting), expected);
    }
}

#[test]
fn a_slow_recovery_delays_the_next_fault_and_raises_the_limit() {
    let config = settings("--nemesis kill-all");
    let mut run = Simulation::new(&config);
    let healed = run.now;
    run.pacing.recovery.since = Some(healed);
    run.now += ms(20_000);
    run.write(0);
    run.after(ms(0));
    run.pacing.recovered(healed, run.now);
    assert_eq!(run.pacing.recovery_deadline(), None);
    assert_eq!(run.pacing.recovery_limit(), ms(100_000));
    assert_eq!(run.after(SETTLE - ms(1)), Action::Wait);
    run.write(0);
    assert_eq!(run.after(ms(1)), Action::Start);
}

#[test]
fn only_a_hold_of_fsyncs_ends_in_a_power_failure() {
    let config = settings("--nemesis slow-disk");
    for (json, cuts_power) in [
        (r#"{"fault":"hold-fsync","target":"n1,n2"}"#, true),
        (
            r#"{"fault":"disk","target":"n1,n2","disk":{"kind":"slow","fsync":"24h"}}"#,
            false,
        ),
    ] {
        let mut run = Simulation::new(&config);
        let mut turn = run.pacing.take_turn(run.now).expect("a turn");
        turn.fault = serde_json::from_str(json).expect("a fault");
        run.inject(turn);
        run.write(0);
        assert_eq!(
            matches!(run.after(ms(1)), Action::CutPower(0, _)),
            cuts_power,
            "{json}"
        );
        if cuts_power {
            let nodes = [1, 2, 3].map(NodeId::numbered);
            assert_eq!(run.pacing.outage(0).1, [&nodes[..2], &nodes[2..]]);
        }
    }
}

#[test]
fn search_tries_its_next_node_after_the_other_families() {
    let config = settings("--nemesis partition-one,kill-one,pause-one");
    let mut turns = Schedule::of(&config).expect("long enough").turns;
    let first = turns.pop_front().expect("a turn");
    leader_search::retry(&first, &mut turns);
    assert_eq!(turns.iter().position(|turn| turn.fault == first.fault), Some(2));
}

#[test]
fn a_search_tries_the_writer_first_and_gives_up_after_every_node() {
    let nodes: Vec<NodeId> = (1..=3).map(NodeId::numbered).collect();
    let fault = FaultSpec::from(FaultKind::Kill { target: Target::One });
    let (mut search, mut tried) = (LeaderSearch::default(), Vec::new());
    while let Some(aimed) = search.next(&fault, &nodes, &[2].into(), &nemesis::Exclusions::default()) {
        tried.push((aimed.to_string(), search.tried(&fault, false)));
    }
    let expected = [("kill n3", true), ("kill n1", true), ("kill n2", false)];
    assert_eq!(
        tried,
        expected.map(|(fault, goes_on)| (fault.to_owned(), goes_on))
    );
}

#[test]
fn audit_delays_the_time_limit_only_for_required_faults() {
    let config = settings("--time-limit 30s");
    let pacing = Simulation::new(&config).pacing;
    assert_eq!(
        pacing.overtime_after(ms(8000), ms(10_000), 1),
        ms(0),
        "the fault still fits"
    );
    assert_eq!(pacing.overtime_after(ms(8000), ms(37_000), 0), ms(0));
    assert_eq!(pacing.overtime_after(ms(8000), ms(37_000), 2), ms(8000));
}
