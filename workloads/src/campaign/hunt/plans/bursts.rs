//! The scenarios with dozens of brief faults, which do not wait for the nodes to recover.

use std::time::Duration;

use nemesis::{FaultKind, FaultSpec, Target};
use rand::seq::SliceRandom;

use super::timeline::{Timeline, log_uniform, whole_millis};
use crate::campaign::hunt::space::faults::{at_node, killed};

/// The number of crashes that the scenario `crashes` aims at, and the time after which it settles for fewer.
const CRASHES: (usize, Duration) = (24, Duration::from_secs(20));
/// How often each node of a burst crashes.
const BURST: usize = 6;

/// The plan of the scenario `crashes`: bursts on a minority, and then the other kinds of crash with a recovery after each.
pub(crate) fn crashes(plan: &mut Timeline<'_>) -> Option<()> {
    let alone = plan.faults.nodes == 1;
    let faults = plan.matching(|fault| match killed(fault) {
        Some(target) => alone || target != Target::All,
        None => alone && matches!(fault.kind, FaultKind::Pause { .. }),
    })?;
    // A burst crashes a minority while it starts, as a crash loop does.
    let may_burst = plan.faults.nodes >= 3 && plan.named(&["crash-loop"]).is_some();
    let (brief, others): (Vec<_>, Vec<_>) = faults.into_iter().partition(|fault| {
        may_burst
            && killed(fault) == Some(Target::One)
            && matches!(
                fault.kind,
                FaultKind::Kill { .. } | FaultKind::PowerFailure { .. }
            )
    });
    let needs_more =
        |plan: &Timeline<'_>| plan.has_time() || plan.count() < CRASHES.0 && plan.now < CRASHES.1;
    while !brief.is_empty() && needs_more(plan) {
        under_slow_links(plan, |plan| burst(plan, &brief));
    }
    let count = others.len();
    for (turn, fault) in plan.deck(others).enumerate() {
        let least = if plan.now < CRASHES.1 { count } else { 1 };
        if turn >= least && !needs_more(plan) {
            break;
        }
        plan.inject(fault);
    }
    Some(())
}

/// Crashes the same minority again and again, at every stage of its recovery. The other nodes keep the quorum.
fn burst(plan: &mut Timeline<'_>, crashes: &[FaultSpec]) {
    let mut nodes = plan.faults.names.clone();
    nodes.shuffle(plan.random);
    nodes.truncate((usize::from(plan.faults.nodes) - 1) / 2);
    let (start, mut end) = (plan.now, plan.now);
    for node in &nodes {
        plan.now = start;
        for _ in 0..BURST {
            plan.wait(50..300);
            let (crash, lasting) = (at_node(&plan.pick(crashes), node), plan.millis(30..150));
            let lasting = plan.start(crash, lasting);
            let uptime = plan.pace.restart.mul_f64(log_uniform(0.1..1.0, plan.random));
            plan.now += lasting + whole_millis(uptime) + plan.pace.least_rest;
        }
        end = end.max(plan.now);
    }
    plan.now = end;
}

/// Stalls and cuts that are too brief for a failover: messages that are late or lost under a stable leader.
pub(crate) fn jitter(plan: &mut Timeline<'_>) -> Option<()> {
    let faults = plan.named(&["pause-one", "partition-one"]);
    let mut deck = plan.deck(faults.filter(|_| plan.faults.nodes > 1)?);
    under_slow_links(plan, |plan| {
        while plan.has_time()
            && let Some(fault) = deck.next()
        {
            let lasting = plan.millis(30..120);
            let lasting = plan.start(fault, lasting);
            plan.now += lasting + plan.pace.least_rest;
            plan.wait(50..200);
        }
    });
    Some(())
}

/// Slows the links, if the hunt may, during the faults that `add` plans. That keeps messages in flight at each fault.
/// While the links are slow, the run also does not wait for the nodes to be ready after each one.
fn under_slow_links(plan: &mut Timeline<'_>, add: impl FnOnce(&mut Timeline<'_>)) {
    let start = plan.now;
    add(plan);
    if let Some(delays) = plan.named(&["delay"]) {
        let (delay, end) = (plan.pick(&delays), std::mem::replace(&mut plan.now, start));
        plan.inject_for(delay, end - start);
    }
}
