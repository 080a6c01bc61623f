//! The fault plans of each scenario. A function returns `None` if the system lacks the faults that it needs.

use std::ops::Range;
use std::time::Duration;

use nemesis::fault::link::Probability;
use nemesis::fault::{DiskFault, MembershipChange, StormPart};
use nemesis::{Ability, FaultKind, FaultSpec, NodeId, Span, Target};
use ordeal_judge::checklist::Topic;
use ordeal_model::Situation;
use ordeal_runner::triggers::holds_fsyncs;
use ordeal_runner::{changes_version, promises_recovery};
use rand::seq::SliceRandom;

use super::bursts;
use super::timeline::{Timeline, log_uniform, whole_millis};
use crate::campaign::hunt::runs::experiment::{Entry, Faults};
use crate::campaign::hunt::runs::pace::{Failover, Pace};
use crate::campaign::hunt::space::faults::{FaultSet, aimed, at_node, is_damage, killed, named};

/// The faults that make the leader unavailable.
const OF_THE_LEADER: [&str; 3] = ["partition-leader", "pause-leader", "kill-leader"];
/// The faults that make one node unavailable.
const OF_ONE: [&str; 3] = ["partition-one", "pause-one", "kill-one"];
/// The families that [`survey`] injects besides `stop`: those of a default run.
const BASIC: [&str; 5] = ["kill", "power-failure", "pause", "torn-write", "partition"];
/// The fewest faults in [`role`]. Some clients survive their first reconnection, and not their second.
const OF_A_ROLE: usize = 4;
/// How long a node is away in [`absence`].
const ABSENCE: Range<Duration> = Duration::from_secs(10)..Duration::from_secs(20);
/// The number of operations that the absent node should miss.
const ABSENT_OPERATIONS: u32 = 15_000;
/// The number of operations after which a system with its usual settings is assumed to have truncated its log, so that
/// an absent node needs a snapshot.
const LONG_LOG: u32 = 100_000;
/// The minimum length of [`tears`].
const TEARS: Duration = Duration::from_secs(14);
/// The minimum length of [`elections`].
const ELECTIONS: Duration = Duration::from_secs(9);
/// The time that a run needs in addition to one fault of the maximum duration.
const AROUND_A_FAULT: Duration = Duration::from_secs(5);

/// The length of the load in the scenario `default` ([`standard`]), capped at the hunt's budget divided by
/// [`DEFAULT_SHARE`].
pub(crate) const DEFAULT_RUN: Duration = Duration::from_secs(30);
pub(crate) const DEFAULT_SHARE: u32 = 3;
/// How long [`measure`] leaves the system alone, to see which rate it serves.
const CALM: Duration = Duration::from_secs(2);
/// The `--quiet-period` of [`restart`] and [`lull`].
pub(crate) const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// The minimum length of [`actions`]. An operator action ends almost at once, so it takes many before one races with a
/// client's operation.
const ACTIONS: Duration = Duration::from_secs(8);

/// Plans the first run, which measures the system's rate, failover time and restart time. It uses a short storm if a
/// failover is expected, because the first rounds of a storm wait for a failover and for a restart.
pub(crate) fn measure(mut plan: Timeline<'_>) -> Option<(Faults, Duration)> {
    plan.now = CALM.min(plan.until / 2);
    let mut with = vec![StormPart::Partition, StormPart::Hold, StormPart::KillAll];
    with.retain(|part| plan.faults.storm.contains(part));
    let crashes = plan.matching(|it| {
        matches!(it.kind, FaultKind::Kill { .. })
            && promises_recovery(&plan.config.system, plan.faults.nodes.into(), it)
    });
    let crash = crashes.and_then(|all| all.into_iter().min_by_key(|it| killed(it) != Some(Target::All)));
    match crash.or_else(|| plan.faults.all().first().cloned()) {
        other
            if with.contains(&StormPart::Partition) && (other.is_none() || plan.space.expects_failover()) =>
        {
            plan.inject_for(FaultKind::Storm { with }.into(), CALM);
        }
        Some(fault) => plan.inject(fault),
        None => {}
    }
    let until = plan.until;
    plan.now = plan.now.max(until);
    plan.finish().or(Some((Faults::Planned(Vec::new()), until)))
}

/// Plans a run with the load and the faults that `workloads run` has by default.
pub(crate) fn standard(plan: Timeline<'_>) -> Option<(Faults, Duration)> {
    let length = plan
        .space
        .length()
        .unwrap_or(DEFAULT_RUN.min(plan.space.budget / DEFAULT_SHARE).max(CALM));
    match &plan.faults.standard[..] {
        [] => Some((Faults::Planned(Vec::new()), whole_millis(length))),
        names => Some((Faults::Paced(names.join(",")), whole_millis(length))),
    }
}

/// Plans a run without faults, to find races between clients.
pub(crate) fn calm(plan: Timeline<'_>) -> Option<(Faults, Duration)> {
    Some((Faults::Planned(Vec::new()), plan.until))
}

/// Plans a run of the workload `exercise`, which looks for data that changes when it is stored or copied. The plan has
/// no faults, because that workload restarts the idle system itself.
pub(crate) fn exercise(_: Timeline<'_>) -> Option<(Faults, Duration)> {
    Some((Faults::Planned(Vec::new()), DEFAULT_RUN))
}

/// Restarts all nodes, and then sends only reads for a while. Finds a log that is not replayed until the next write.
pub(crate) fn restart(plan: &mut Timeline<'_>) -> Option<()> {
    let kills = plan.matching(|it| matches!(it.kind, FaultKind::Kill { target: Target::All }))?;
    with_quiet_periods(plan, &kills)
}

/// Takes the leader or another node away, and sends only reads for a while after it returns. Finds bad state that the
/// next write would repair.
pub(crate) fn lull(plan: &mut Timeline<'_>) -> Option<()> {
    let away = plan.named(&OF_THE_LEADER).or_else(|| plan.named(&OF_ONE));
    with_quiet_periods(plan, &away.filter(|_| plan.faults.nodes > 1)?)
}

fn with_quiet_periods(plan: &mut Timeline<'_>, faults: &[FaultSpec]) -> Option<()> {
    let (mut deck, quiet) = (plan.deck(faults.to_vec()), QUIET_PERIOD);
    while plan.has_time() {
        plan.inject(deck.next()?);
        plan.now += quiet;
    }
    Some(())
}

/// Isolates the leader until another node has taken over. Finds stale reads and unreplicated writes.
pub(crate) fn failover(mut plan: Timeline<'_>) -> Option<(Faults, Duration)> {
    match (plan.pace.failover, plan.named(&OF_THE_LEADER)) {
        (Failover::After(_), Some(of_leader)) if plan.faults.nodes > 1 => {
            isolations(&mut plan, &of_leader)?;
            plan.finish()
        }
        _ => first_failover(plan.faults, plan.pace, plan.until, plan.round),
    }
}

/// Returns a fault for the run to pace itself. The run then measures the failover time, which the other scenarios use.
fn first_failover(
    faults: &FaultSet,
    pace: &Pace,
    length: Duration,
    round: usize,
) -> Option<(Faults, Duration)> {
    // Without a leader probe, the run tries each node in turn.
    let usable = |names: [&'static str; 3]| {
        let names: Vec<&str> = (names.into_iter())
            .filter(|name| !faults.named(&[name]).is_empty())
            .collect();
        (!names.is_empty() && faults.nodes > 1).then_some(names)
    };
    let names = usable(OF_THE_LEADER).or_else(|| usable(OF_ONE))?;
    let (name, length) = match pace.failover {
        Failover::Never => return None,
        // A cluster that is slow to start is usually slow to elect a leader.
        Failover::Unseen(stalled) => {
            let guess = (Duration::from_secs(3) + pace.startup * 2).max(stalled * 4);
            let turn = if stalled.is_zero() { round } else { 0 };
            (names[turn % names.len()], guess.min(pace.limit + AROUND_A_FAULT))
        }
        Failover::After(_) => (names[round % names.len()], length.max(pace.takeover() * 2)),
    };
    let least = pace.least_fault + pace.least_rest + Duration::from_secs(3);
    Some((Faults::Paced(name.to_owned()), whole_millis(length.max(least))))
}

/// Each isolation outlasts the failover, so that the old leader's clients can miss writes of the new one.
fn isolations(plan: &mut Timeline<'_>, of_leader: &[FaultSpec]) -> Option<()> {
    let mut faults = of_leader.iter().cycle().skip(plan.round);
    let takeover = plan.pace.takeover();
    while plan.has_time() {
        let lasting = takeover + plan.millis(600..1500).max(takeover / 4);
        plan.inject_for(faults.next()?.clone(), lasting);
    }
    Some(())
}

/// Returns the names of the faults instead of a plan. The run orders them, so that they roll through the cluster.
pub(crate) fn upgrade(plan: Timeline<'_>) -> Option<(Faults, Duration)> {
    let (faults, pace, length) = (plan.faults, plan.pace, plan.until);
    let names = ["upgrade", "downgrade", "kill-one"].into_iter();
    let names: Vec<&str> = names.filter(|name| !faults.named(&[name]).is_empty()).collect();
    let each = pace.takeover() + pace.restart;
    let length = length.max(each * u32::from(faults.nodes) * names.len() as u32 + AROUND_A_FAULT);
    (faults.all().iter().any(changes_version)).then(|| (Faults::Paced(names.join(",")), whole_millis(length)))
}

/// One fault of each basic family, and a graceful stop.
pub(crate) fn survey(plan: &mut Timeline<'_>) -> Option<()> {
    let mut families = Vec::from(BASIC.map(str::to_owned));
    // A repeated survey also adds the families of faults that no conclusive run has injected yet.
    let is_tested = |label: String| {
        plan.past
            .iter()
            .any(|it| it.is_conclusive() && it.observation.faults.contains_key(&label))
    };
    for fault in plan
        .faults
        .all()
        .iter()
        .filter(|it| plan.round > 0 && !is_delicate(it) && !changes_version(it) && !is_tested(it.label()))
    {
        families.extend(Some(fault.label()).filter(|label| !families.contains(label)));
    }
    let of_family =
        |family: &String| plan.matching(|fault| fault.label() == *family && !fault.needs_leader());
    let stops = plan.usable(plan.faults.stops.clone());
    for faults in Vec::from_iter(families.iter().filter_map(of_family).chain(stops)) {
        let fault = plan.pick(&faults);
        plan.inject(fault);
    }
    (plan.count() > 0).then_some(())
}

/// Pauses, stops and kills the members of one role, while no other node restarts. Finds lost jobs and failed
/// reconnections.
pub(crate) fn role(plan: &mut Timeline<'_>) -> Option<()> {
    let roles = &plan.faults.roles;
    let faults = roles.get(plan.round.checked_rem(roles.len())?)?;
    // One fault of each family comes before any is repeated, each on a random member.
    let mut families = Vec::from_iter(faults.iter().map(FaultSpec::label));
    families.sort();
    families.dedup();
    families.shuffle(plan.random);
    for (turn, family) in families.iter().cycle().enumerate() {
        if turn >= families.len().max(OF_A_ROLE) && !plan.has_time() {
            break;
        }
        let of_family = faults.iter().filter(|fault| fault.label() == *family);
        let (fault, lasting) = (
            plan.pick(&Vec::from_iter(of_family.cloned())),
            plan.millis(300..1500),
        );
        plan.inject_for(fault, lasting);
        // A role without a port is ready at once. Let it start, and let the others connect to it again.
        plan.wait(1500..3000);
    }
    Some(())
}

/// Drops responses and disconnects clients. Finds bugs in retries and in requests that are abandoned halfway.
pub(crate) fn clients(plan: &mut Timeline<'_>) -> Option<()> {
    let faults = plan.matching(|fault| matches!(fault.kind, FaultKind::Clients { .. }))?;
    // Each kind has a turn, however short the run.
    let (count, mut deck) = (faults.len(), plan.deck(faults));
    for turn in 0.. {
        if turn >= count && !plan.has_time() {
            break;
        }
        let fault = deck.next()?;
        // A lease must have time to expire.
        let is_pause = matches!(
            fault.kind,
            FaultKind::Clients {
                clients: nemesis::fault::ClientFault::Pause,
                ..
            }
        );
        let lasting = plan.millis(if is_pause { 3000..6000 } else { 500..1000 });
        plan.inject_for(fault, lasting);
    }
    Some(())
}

/// Kills all nodes or cuts their power. Finds writes that were acknowledged before they were durable.
pub(crate) fn outage(plan: &mut Timeline<'_>) -> Option<()> {
    let all = plan.matching(|fault| killed(fault) == Some(Target::All) && !fault.kind.is_momentary())?;
    // Power failures come first, since they test everything that a kill does.
    let power = plan.matching(|fault| all.contains(fault) && fault.kind.needs() == Ability::PowerFailure);
    let holds = plan.matching(holds_fsyncs).unwrap_or_default();
    let first = [holds.clone(), power.clone().unwrap_or_default()].concat();
    for fault in plan.deck(first.clone()).take(first.len()) {
        plan.inject(fault);
    }
    // On a single node, repeat the fsync holds. It restarts quickly, and has no replica to hide their effect.
    if plan.faults.nodes == 1 {
        holds.iter().for_each(|hold| plan.inject(hold.clone()));
    }
    let later = plan.deck([all, holds, power.unwrap_or_default()].concat());
    inject_all(plan, later)?;
    // Finally, pause all nodes for long enough that their timers expire. The other scenarios do this to only some
    // nodes, and so can miss a bug that only one particular node has. This pause comes last, because a later restart
    // would repair a node that the pause has left stuck.
    let pause = |target| FaultSpec::from(FaultKind::Pause { target });
    let majority = pause(Target::Majority);
    if plan.round == 0
        && plan.faults.all().contains(&majority)
        && promises_recovery(&plan.config.system, plan.faults.nodes.into(), &majority)
    {
        plan.inject_for(pause(Target::All), plan.pace.takeover());
    }
    Some(())
}

/// Injects torn writes back to back. Finds records and transactions that survive only in part.
pub(crate) fn tears(plan: &mut Timeline<'_>) -> Option<()> {
    let torn = plan.matching(|fault| {
        matches!(
            fault.kind,
            FaultKind::PowerFailure {
                target: Target::All,
                torn: true
            }
        )
    })?;
    // Inject many torn writes: few fall inside a transaction, and the damage may show only after the next restart.
    while plan.has_time() || plan.now < TEARS {
        plan.inject(torn[0].clone());
    }
    Some(())
}

fn inject_all(plan: &mut Timeline<'_>, mut faults: impl Iterator<Item = FaultSpec>) -> Option<()> {
    while plan.has_time() {
        plan.inject(faults.next()?);
    }
    Some(())
}

/// Lets a node fall behind and return. Finds bugs in catching up and in snapshots.
pub(crate) fn lagging(plan: &mut Timeline<'_>) -> Option<()> {
    let away = plan
        .named(&["partition-one", "kill-one"])
        .filter(|_| plan.faults.nodes > 1)?;
    let mut deck = plan.deck(away.clone());
    while plan.has_time() {
        let (node, lasting) = (plan.node(), plan.lag());
        let fault = at_node(&deck.next()?, &node);
        if plan.chance(0.7) {
            plan.inject_for(fault, lasting);
        } else {
            // Take the node away a second time while it is catching up.
            let lasting = plan.start(fault, lasting);
            plan.now += lasting;
            plan.wait(50..500);
            let again = at_node(&plan.pick(&away), &node);
            plan.inject(again);
        }
    }
    Some(())
}

/// Lets several nodes fall behind, and return in a different order while leaders change. Finds bugs in reconciling logs
/// that differ.
pub(crate) fn stragglers(plan: &mut Timeline<'_>) -> Option<()> {
    let nodes = plan.faults.nodes;
    // The absent nodes may add up to a majority, so this scenario requires that `kill-majority` is allowed.
    plan.named(&["kill-majority"]).filter(|_| nodes >= 3)?;
    let away = plan.named(&["kill-one", "kill-one", "partition-one"])?;
    while plan.has_time() {
        let mut order = plan.faults.names.clone();
        order.shuffle(plan.random);
        let is_first = plan.round == 0 && plan.count() == 0;
        if nodes % 2 == 1 && (is_first || plan.chance(0.5)) {
            succession(plan, &away, &order)?;
        } else {
            staggered_returns(plan, &away, &order);
        }
    }
    Some(())
}

/// Makes the first of an odd number of nodes fall behind and catch up, and then leaves it as the only running node with
/// every write. However a system elects, that node must lead, and repair the others from a log that was itself repaired.
fn succession(plan: &mut Timeline<'_>, away: &[FaultSpec], order: &[NodeId]) -> Option<()> {
    let (takeover, restart) = (plan.pace.takeover(), plan.pace.restart);
    let (successor, others) = order.split_first()?;
    let (behind, current) = others.split_at(others.len() / 2);
    let remove = |plan: &mut Timeline<'_>, node: &NodeId, lasting: Duration| {
        let fault = at_node(&plan.pick(away), node);
        plan.start(fault, lasting)
    };
    // As many nodes as the quorum allows leave before the successor, so that they later need what it missed.
    let (last, early) = behind.split_last()?;
    let mut departures = Vec::new();
    for node in early {
        departures.push((plan.now, node));
        plan.wait(300..1000);
    }
    let lasting = takeover + plan.millis(300..1000);
    let lasting = remove(plan, successor, lasting);
    plan.now += lasting + restart;
    plan.wait(300..1000);
    departures.push((plan.now, last));
    plan.now += takeover;
    plan.wait(300..1000);
    // The current nodes leave just before the others return, so that they cannot repair them.
    let (switch, overlap) = (plan.now, plan.millis(100..200));
    for (since, node) in departures {
        plan.now = since;
        remove(plan, node, switch + overlap - since);
    }
    plan.now = switch;
    let mut lasting = restart + takeover + plan.millis(500..1500);
    for node in current {
        lasting = remove(plan, node, lasting);
    }
    plan.now += lasting + restart + plan.pace.least_rest;
    Some(())
}

/// Takes several nodes away one after another, and returns them in a random order.
fn staggered_returns(plan: &mut Timeline<'_>, away: &[FaultSpec], order: &[NodeId]) {
    let of_leader = plan.named(&OF_THE_LEADER);
    let (takeover, restart) = (plan.pace.takeover(), plan.pace.restart);
    let mut absent = Vec::new();
    for node in &order[..((order.len() - 1) / 2).max(2)] {
        absent.push((plan.now, at_node(&plan.pick(away), node)));
        plan.wait(300..2000);
    }
    absent.shuffle(plan.random);
    let mut end = plan.now;
    while let Some((since, fault)) = absent.pop() {
        let back = std::mem::replace(&mut plan.now, since);
        plan.start(fault, back - since);
        plan.now = back + restart;
        plan.wait(300..1500);
        // Remove the leader, so that the node that has just caught up may be elected. It must then repair the next
        // node that returns.
        if let Some(of_leader) = of_leader
            .as_ref()
            .filter(|_| !absent.is_empty() && plan.chance(0.7))
        {
            let fault = plan.pick(of_leader);
            end = plan.now + plan.start(fault, takeover * 2 + restart);
            plan.now += takeover;
        }
    }
    plan.now = plan.now.max(end + restart) + plan.pace.least_rest;
}

/// Fails one minority of the nodes after another, each just as the previous one returns. Finds quorums that count a
/// node which lacks the data.
pub(crate) fn relay(plan: &mut Timeline<'_>) -> Option<()> {
    let nodes = usize::from(plan.faults.nodes);
    let of_one = plan.named(&OF_ONE).filter(|_| nodes >= 3)?;
    let of_leader = plan.named(&["kill-leader", "kill-leader", "partition-leader"]);
    let crashes = plan.matching(|fault| killed(fault) == Some(Target::One) && !fault.kind.is_momentary());
    let minority = (nodes - 1) / 2;
    let mut order = plan.faults.names.clone();
    order.shuffle(plan.random);
    // One minority must follow another, however long a failover takes.
    for turn in 0.. {
        if turn >= 2 && !plan.has_time() {
            break;
        }
        let lasting = plan.pace.takeover() + plan.millis(100..400);
        if let Some(of_leader) = of_leader.as_ref().filter(|_| minority == 1) {
            let fault = plan.pick(of_leader);
            plan.start(fault, lasting);
        } else {
            let fault = plan.pick(&of_one);
            for node in &order[..minority] {
                plan.start(at_node(&fault, node), lasting);
            }
            // The majorities of this fault and the next share only one node. Crash it just before the switch.
            if let Some(crashes) = crashes.as_ref().filter(|_| plan.chance(0.5)) {
                let crash = at_node(&plan.pick(crashes), &order[nodes - 1]);
                let (start, brief) = (plan.now, plan.millis(100..200));
                plan.now += lasting - brief;
                plan.start(crash, brief);
                plan.now = start;
            }
            order.rotate_left(minority);
        }
        // The next fault starts just before this one ends, so the returning nodes cannot catch up first.
        let overlap = plan.millis(10..60);
        plan.now += lasting - overlap;
    }
    plan.now += plan.pace.restart;
    Some(())
}

/// Forces elections while links or disks are slow. That widens the window in which a new leader has not yet committed
/// anything.
pub(crate) fn elections(plan: &mut Timeline<'_>) -> Option<()> {
    let slow_disks = plan.named(&["slow-disk"]).map(|_| {
        FaultSpec::from(FaultKind::Disk {
            target: Target::All,
            disk: DiskFault::Slow {
                fsync: Span(plan.millis(40..70)),
            },
        })
    });
    let delays = plan.named(&["delay"]).unwrap_or_default();
    let mut slow = plan.deck(delays.into_iter().chain(slow_disks).collect());
    // Prefer `kill-all`, because nodes that have just started know least about what is committed.
    let causes = plan.named(&["kill-all", "kill-all", "kill-all", "kill-leader"]);
    let mut causes = plan.deck(causes.filter(|_| plan.faults.nodes > 1)?);
    while plan.has_time() || plan.now < ELECTIONS {
        let cause = causes.next()?;
        let down = plan.duration(&cause);
        let election = match killed(&cause) {
            Some(Target::All) => down + plan.pace.restart.mul_f64(1.3),
            _ => down.max(plan.pace.takeover()),
        };
        // Slow down only the election. The writes before it run at full speed, so that many are in flight when it
        // begins.
        let election = plan.start(slow.next()?, election);
        plan.start(cause, down);
        plan.now += election + plan.pace.least_rest;
        plan.wait(500..800);
    }
    Some(())
}

/// Members leave and join.
pub(crate) fn membership(plan: &mut Timeline<'_>) -> Option<()> {
    let changes = plan.matching(|fault| matches!(fault.kind, FaultKind::Membership { .. }))?;
    let is_removal = |fault: &FaultSpec| matches!(fault.kind, FaultKind::Membership { change, .. } if change == MembershipChange::Remove);
    let removal = changes.iter().find(|fault| is_removal(fault)).cloned();
    let mut deck = removal
        .filter(|_| plan.round.is_multiple_of(2))
        .into_iter()
        .chain(plan.deck(changes));
    // Do not use a pause here: a paused node would hold up the requests that are sent to it.
    let others = plan.named(&["partition-one", "kill-one"]);
    while plan.has_time() {
        let (mut change, takeover) = (deck.next()?, plan.pace.takeover());
        let mut lasting = takeover.mul_f64(1.5) + plan.millis(300..900);
        match &others {
            // A node that is removed while it is away still considers itself a member when it returns.
            Some(others) if is_removal(&change) && (plan.round == 0 || plan.chance(0.6)) => {
                // The first round uses a partition, if there is one, because a node that is cut off keeps calling
                // elections.
                let away = match plan.round {
                    0 => others[0].clone(),
                    _ => plan.pick(others),
                };
                let node = plan.node();
                let overlap = plan.start(at_node(&away, &node), takeover * 2) - takeover;
                plan.now += takeover;
                change = at_node(&change, &node);
                lasting += overlap + plan.pace.restart;
            }
            Some(others) if plan.round > 0 && plan.chance(0.4) => {
                let fault = plan.pick(others);
                let duration = plan.duration(&fault);
                plan.start(fault, duration);
                plan.wait(0..300);
            }
            _ => {}
        }
        plan.inject_for(change, lasting);
        plan.now += plan.pace.restart / 2;
    }
    Some(())
}

/// Runs the operator actions and the other faults that the system file defines, each at least once.
pub(crate) fn actions(plan: &mut Timeline<'_>) -> Option<()> {
    let is_own = |fault: &FaultSpec| {
        plan.faults
            .own_faults
            .iter()
            .any(|(_, faults)| faults.contains(fault))
    };
    let actions = plan.matching(|it| it.kind.action().is_some() || is_own(it) && !is_delicate(it))?;
    let (mut left, mut deck) = (actions.len(), plan.deck(actions));
    let others = plan.matching(|fault| {
        OF_ONE.iter().any(|name| named(name).contains(fault)) || killed(fault) == Some(Target::All)
    });
    let others = others.filter(|_| plan.round > 0 && plan.chance(0.4));
    while plan.has_time() || plan.now < ACTIONS || left > 0 {
        left = left.saturating_sub(1);
        let fault = deck.next()?;
        if fault.kind.action().is_some() {
            plan.start(fault, Duration::ZERO);
        } else {
            plan.inject(fault);
        }
        if let Some(others) = others.as_ref().filter(|_| plan.chance(0.3)) {
            plan.wait(0..100);
            let fault = plan.pick(others);
            plan.inject(fault);
        }
        plan.wait(100..400);
        plan.now += plan.pace.least_rest;
    }
    Some(())
}

/// Files are damaged, and the damaged node gets chances to lead.
pub(crate) fn damage(plan: &mut Timeline<'_>) -> Option<()> {
    let damages = plan.matching(is_damage)?;
    // The file's own damage goes first, until each kind has taken effect.
    let is_open = |name: &str| {
        !plan
            .past
            .iter()
            .any(|it| it.observation.has_ticked(&Topic::Fault.of(name)))
    };
    let open = plan.faults.own_faults.iter().filter(|(name, _)| is_open(name));
    let open =
        Vec::from_iter(open.filter_map(|(_, faults)| faults.iter().find(|it| damages.contains(it)).cloned()));
    let mut deck = open.into_iter().chain(plan.deck(damages));
    let elections = plan.named(&["kill-leader", "kill-leader", "kill-all"]);
    plan.wait(800..2000);
    while plan.has_time() {
        plan.inject(deck.next()?);
        if let Some(elections) = &elections {
            let fault = plan.pick(elections);
            plan.inject(fault);
        }
    }
    Some(())
}

/// Clocks are wrong while leaders change.
pub(crate) fn clocks(plan: &mut Timeline<'_>) -> Option<()> {
    let clocks = plan.matching(|fault| fault.kind.needs() == Ability::Clock)?;
    let mut deck = plan.deck(clocks);
    let failovers = plan.named(&OF_THE_LEADER);
    while plan.has_time() {
        let (clock, lasting) = (deck.next()?, plan.millis(500..900));
        match failovers.as_ref().filter(|_| plan.chance(0.5)) {
            Some(failovers) => {
                plan.start(clock, lasting + plan.pace.takeover());
                plan.now += lasting;
                let fault = plan.pick(failovers);
                plan.inject_for(fault, plan.pace.takeover());
            }
            None => plan.inject_for(clock, lasting),
        }
    }
    Some(())
}

/// Alternates between long faults of the network and brief ones.
pub(crate) fn network(plan: &mut Timeline<'_>) -> Option<()> {
    match plan.round % 2 {
        0 => bad_links(plan).or_else(|| bursts::jitter(plan)),
        _ => bursts::jitter(plan).or_else(|| bad_links(plan)),
    }
}

fn bad_links(plan: &mut Timeline<'_>) -> Option<()> {
    let is_network = |fault: &FaultSpec| {
        matches!(
            fault.kind,
            FaultKind::Partition { .. } | FaultKind::Flap { .. } | FaultKind::Links { .. }
        )
    };
    let faults = plan.matching(is_network)?;
    overlap(plan, faults)
}

/// Slow, full and failing disks.
pub(crate) fn disks(plan: &mut Timeline<'_>) -> Option<()> {
    let disks = plan
        .matching(|fault| fault.kind.needs() == Ability::Disk && !is_damage(fault) && !holds_fsyncs(fault))?;
    // At first, every call fails. If only some do, the next successful call often stores the same page again.
    let share = match plan.round {
        0 => Probability::ALWAYS,
        _ => Probability::new((log_uniform(0.02..1.0, plan.random) * 100.0).round() / 100.0)?,
    };
    let disks = Vec::from_iter(disks.into_iter().flat_map(|fault| failing_calls(fault, share)));
    let (count, mut deck) = (disks.len(), plan.deck(disks));
    let crashes =
        plan.matching(|fault| killed(fault).is_some() && fault.kind.needs() == Ability::PowerFailure);
    for turn in 0.. {
        if turn >= count && !plan.has_time() {
            break;
        }
        let fault = deck.next()?;
        let is_slow = matches!(
            fault.kind,
            FaultKind::Disk {
                disk: DiskFault::Slow { .. },
                ..
            }
        );
        let lasting = plan.millis(600..1600);
        plan.start(fault, lasting);
        plan.now += if is_slow {
            // Crash before the fault ends, while the slow disk has a backlog of unsynced writes to lose.
            lasting - Duration::from_millis(100)
        } else {
            // A node may have exited because of the disk error, so leave time for its restart.
            lasting + plan.pace.restart + Duration::from_millis(200)
        };
        // Only a power failure shows what an ignored error has left unsynced.
        if let Some(crashes) = &crashes {
            let crash = plan.pick(crashes);
            plan.inject(crash);
        }
    }
    Some(())
}

/// Splits disk errors by the call that fails. A store that stops at the first failed write never meets a failed fsync.
fn failing_calls(fault: FaultSpec, share: Probability) -> Vec<FaultSpec> {
    let FaultKind::Disk {
        target,
        disk: DiskFault::Errors { read, .. },
    } = &fault.kind
    else {
        return vec![fault];
    };
    let errors = |(write, fsync)| {
        let (target, disk) = (
            target.clone(),
            DiskFault::Errors {
                read: *read,
                write,
                fsync,
            },
        );
        FaultKind::Disk { target, disk }.into()
    };
    [(Probability::NEVER, share), (share, Probability::NEVER)]
        .map(errors)
        .into()
}

/// One node is away for a long time under the highest write rate, to outlast even a long log.
pub(crate) fn absence(plan: &mut Timeline<'_>) -> Option<()> {
    let away = plan.named(&["partition-one"]).or_else(|| plan.named(&OF_ONE));
    let away = away.filter(|_| plan.faults.nodes > 1)?;
    let (fault, node) = (plan.pick(&away), plan.node());
    // Let the node's clients first receive some data, so that a later duplicate delivery can be detected.
    plan.wait(1500..2500);
    let has_snapshot = |it: &Entry| {
        it.observation
            .situations
            .contains_key(&Situation::SnapshotTransfer)
    };
    // Until a snapshot transfer has been seen, assume that the system keeps a long log.
    let has_missed = !plan.past.iter().any(has_snapshot);
    let (operations, longest) = match has_missed {
        true => (
            LONG_LOG,
            (plan.space.budget / 5).clamp(ABSENCE.end, ABSENCE.end * 3),
        ),
        false => (ABSENT_OPERATIONS, ABSENCE.end),
    };
    let lasting = plan.pace.time_for(operations, longest).max(ABSENCE.start);
    let lasting = plan.start(at_node(&fault, &node), lasting.max(plan.pace.takeover()));
    let end = plan.now + lasting;
    // Restart the other nodes meanwhile. They then keep no log from before their last snapshot, so the absent node
    // needs a snapshot even at a low write rate.
    let kill = plan
        .named(&["kill-all"])
        .filter(|_| plan.round == 0 || has_missed || plan.chance(0.6));
    if let Some(kill) = kill {
        let others = plan.faults.names.iter().filter(|other| **other != node);
        plan.now += lasting - lasting.min(ABSENCE.start) / 3;
        let others = Target::Named(others.cloned().collect());
        plan.start(aimed(&kill[0], others), Duration::from_millis(200));
    }
    // Leave extra time: TCP backs off during a partition, so the node may reconnect long after it is healed.
    plan.now = end + lasting.min(ABSENCE.start) + plan.pace.restart;
    Some(())
}

/// Whether a fault is unsuitable for random overlaps.
fn is_delicate(fault: &FaultSpec) -> bool {
    is_damage(fault)
        || matches!(
            fault.kind,
            FaultKind::Membership { .. }
                | FaultKind::Disk { .. }
                | FaultKind::HoldFsync { .. }
                | FaultKind::Clients { .. }
        )
}

/// Any faults, overlapping.
pub(crate) fn mixed(plan: &mut Timeline<'_>) -> Option<()> {
    let faults = plan
        .matching(|fault| !is_delicate(fault) && !changes_version(fault))
        .or_else(|| plan.matching(|fault| !changes_version(fault)))?;
    overlap(plan, faults)
}

/// Injects the faults in overlapping pairs.
fn overlap(plan: &mut Timeline<'_>, faults: Vec<FaultSpec>) -> Option<()> {
    let mut deck = plan.deck(faults);
    while plan.has_time() {
        let first = deck.next()?;
        let (lasting, recovery) = (plan.duration(&first), plan.recovery(&first));
        let end = plan.now + plan.start(first.clone(), lasting) + recovery;
        // If the only node is down or paused, a second fault would have no effect, so wait until the first is over.
        match plan.faults.nodes == 1
            && (killed(&first).is_some() || matches!(first.kind, FaultKind::Pause { .. }))
        {
            true => plan.now = end,
            false => plan.wait(0..lasting.as_millis() as u64 + 1),
        }
        plan.inject(deck.next()?);
        plan.now = plan.now.max(end);
    }
    Some(())
}
