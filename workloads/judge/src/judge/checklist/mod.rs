//! Ticks the checklist of a run from its history.
//!
//! The run's [`Plan`] says which items it requires, and each of those that stays open gives a doubt. `shown.rs` adds what
//! else the run has shown, which a hunt may need.

pub(crate) mod shown;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use checker::history::History;
use ordeal_model::{Doubt, DoubtKind, is_elsewhere, reply_status};

use crate::analysis::{Conduct, Coverage, FaultRecord, LOAD, Minimum, Note, Plan, Role, Timeline, sessions};
use crate::verdict::checklist::{ANY_WRITE, Checklist, Item, State, Topic};

/// A checklist, and the doubts that its open items give.
#[derive(Default)]
pub(super) struct Ticked {
    pub(super) checklist: Checklist,
    pub(super) doubts: Vec<Doubt>,
}

impl Ticked {
    pub(super) fn of(
        history: &History,
        conduct: &Conduct,
        coverage: &Coverage,
        timeline: &Timeline<'_>,
        plan: &Plan,
    ) -> Self {
        let mut ticked = Self::of_conduct(conduct, &coverage.adjust(plan));
        for why in Note::incomplete_faults(history) {
            ticked.miss(Topic::Plan.item(), DoubtKind::FaultHadNoEffect.because(why));
        }
        if conduct.cut_short.is_none() {
            ticked.require_scenarios(conduct, plan);
            if let Some(doubt) = coverage.doubt(plan) {
                ticked.miss(Topic::Failover.item(), doubt);
            }
            if let Some(doubt) = sessions::never_moved(history) {
                ticked.miss(Topic::EveryNode.item(), doubt);
            }
        }
        for item in shown::items(history, coverage, timeline, plan) {
            if !ticked.checklist.has(&item) {
                ticked.checklist.tick(item);
            }
        }
        ticked
    }

    fn of_conduct(conduct: &Conduct, plan: &Plan) -> Self {
        let mut ticked = Self::default();
        ticked.require_operations(conduct, plan);
        ticked.require_faults(conduct, plan);
        ticked.require_failover(conduct, plan);
        ticked.require_final_state(conduct, plan);
        ticked
    }

    /// Leaves `item` open, even if it was ticked.
    fn miss(&mut self, item: Item, doubt: Doubt) {
        self.checklist.reopen(item, doubt.message.clone());
        self.doubts.push(doubt);
    }

    /// Ticks `item`, unless there is a `doubt` about it or it is open already.
    fn require(&mut self, item: Item, doubt: Option<Doubt>) {
        match doubt {
            Some(doubt) => self.miss(item, doubt),
            None if self.checklist.has(&item) => {}
            None => self.checklist.tick(item),
        }
    }

    fn require_operations(&mut self, conduct: &Conduct, plan: &Plan) {
        for minimum in plan.minimum.iter().filter(|it| it.phase == LOAD) {
            self.require(Topic::Operation.of(&minimum.f), too_few(conduct, plan, minimum));
        }
        if plan.everywhere {
            self.require(Topic::EveryNode.item(), unserved(conduct));
        }
        // The number of transactions is not enough, because they may all have been read-only.
        let (changes, when) = match plan.faults.is_empty() {
            true => (conduct.changes, "during the load"),
            false => (conduct.changes_struck, "after the first fault"),
        };
        if !plan.minimum.is_empty() && changes == 0 {
            let why = format!("no write succeeded {when}, so no read could be wrong");
            self.miss(
                Topic::Operation.of(ANY_WRITE),
                DoubtKind::TooFewOperations.because(why),
            );
        }
    }

    fn require_faults(&mut self, conduct: &Conduct, plan: &Plan) {
        // A run that was cut short may not have reached all of its faults, and has a doubt for that.
        let is_whole = conduct.cut_short.is_none();
        for kind in &plan.faults {
            let has_taken_effect = |it: &FaultRecord| (it.family == *kind || it.kind == *kind) && it.bit;
            let item = Topic::Fault.of(kind);
            if conduct.faults.iter().any(has_taken_effect) {
                self.checklist.tick(item);
            } else if is_whole && conduct.missed_step.is_some() {
                // The doubt about that step says why.
                self.checklist.set(item, State::Open, "a step has failed");
            } else if is_whole {
                let why = format!(
                    "{kind} faults were planned, but none took effect; to pass without them, leave them out of --nemesis, or use --except"
                );
                self.miss(item, DoubtKind::FaultHadNoEffect.because(why));
            } else {
                self.checklist.set(item, State::Open, "the run was cut short");
            }
        }
        if is_whole && plan.churn && conduct.member_changes == 0 {
            let why = "the workload requires membership changes, and none took effect. Add `membership` to --nemesis, or \
                       increase --time-limit";
            self.miss(
                Topic::Fault.of("membership"),
                DoubtKind::SituationMissed.because(why),
            );
        }
        for fault in conduct.faults.iter().filter(|it| !it.bit) {
            // A fault that was not applied, for lack of a target, is excused if another of its family took effect.
            let makes_up = |other: &FaultRecord| other.family == fault.family && other.bit;
            if fault.applied || !conduct.faults.iter().any(makes_up) {
                let why = format!("{} had no effect: {}", fault.description, fault.seen);
                self.miss(
                    Topic::Fault.of(&fault.family),
                    DoubtKind::FaultHadNoEffect.because(why),
                );
            }
        }
    }

    fn require_scenarios(&mut self, conduct: &Conduct, plan: &Plan) {
        let missed = (conduct.missed_step.as_ref()).map(|it| DoubtKind::SituationMissed.because(it));
        let has_begun = conduct.faults.iter().all(|it| it.kind != "script" || it.applied);
        match missed {
            Some(doubt) => self.miss(Topic::Scenario.of(plan.scenarios.join(", ")), doubt),
            None if has_begun => {
                (plan.scenarios.iter()).for_each(|it| self.checklist.tick(Topic::Scenario.of(it)));
            }
            None => {}
        }
    }

    fn require_failover(&mut self, conduct: &Conduct, plan: &Plan) {
        let mut doubts = Vec::new();
        if conduct.cut_short.is_none() {
            if conduct.leaderless > 0 {
                doubts.push(DoubtKind::LeaderUnknown.because(format!(
                    "no node reported a leader, so {} leader faults were skipped. Check [leader] with `workloads doctor`",
                    conduct.leaderless
                )));
            }
            // If nodes redirect their clients and yet all of them serve, each may be the leader of a shard.
            let all_serve = plan.takes_over && !conduct.served.is_empty() && unserved(conduct).is_none();
            doubts.extend(all_lead(conduct).filter(|_| !plan.faults.is_empty() && !all_serve));
        }
        doubts.extend(never_replaced(conduct).filter(|_| plan.takes_over));
        for doubt in doubts {
            self.miss(Topic::Failover.item(), doubt);
        }
    }

    fn require_final_state(&mut self, conduct: &Conduct, plan: &Plan) {
        for minimum in plan.minimum.iter().filter(|it| it.phase != LOAD) {
            self.require(Topic::FinalState.item(), too_few(conduct, plan, minimum));
        }
        let is_settled = conduct.cut_short.is_none() && conduct.not_ready.is_empty();
        let uncompared = uncompared(conduct, plan.replicas).filter(|_| is_settled);
        for doubt in unread(conduct).into_iter().chain(uncompared) {
            self.miss(Topic::FinalState.item(), doubt);
        }
    }
}

fn too_few(conduct: &Conduct, plan: &Plan, minimum: &Minimum) -> Option<Doubt> {
    // Operations before the first fault show nothing about fault tolerance.
    let struck = minimum.phase == LOAD && !plan.faults.is_empty();
    let by_f = match struck {
        true => Some(&conduct.done_struck),
        false => conduct.done.get(&minimum.phase),
    };
    let counted = by_f.and_then(|by_f| by_f.get(&minimum.f));
    let part = (conduct.parts.get(&minimum.f)).map(|(all, later)| if struck { later } else { all });
    let done = counted.or(part).copied().unwrap_or(0);
    (done < minimum.ok).then(|| {
        DoubtKind::TooFewOperations.because(format!(
            "too few {} operations in the {} phase{}: {done} succeeded, and at least {} are required{}",
            minimum.f,
            minimum.phase,
            if struck { " after the first fault" } else { "" },
            minimum.ok,
            excuse(conduct, &minimum.phase, &minimum.f)
        ))
    })
}

fn unread(conduct: &Conduct) -> Option<Doubt> {
    let most = conduct.final_excuses.values().max_by_key(|(_, count)| *count);
    let advice = match most.and_then(|(error, _)| reply_status(error).filter(|_| !is_elsewhere(error))) {
        Some((300..400 | 421, _)) => {
            ". If that means that another node has the key, give it the outcome `elsewhere`"
        }
        _ => "",
    };
    let example = most.map_or_else(String::new, |(error, count)| {
        format!("; {count} failed with: {error}")
    });
    let why = format!("{} final reads did not succeed{example}{advice}", conduct.unread);
    (conduct.unread > 0).then(|| DoubtKind::FinalStateUnread.because(why))
}

/// A reason to call the run inconclusive, if some node served no operation during the load.
fn unserved(conduct: &Conduct) -> Option<Doubt> {
    let silent = conduct.served.iter().filter(|(_, served)| **served == 0);
    let silent: Vec<&str> = silent.map(|(node, _)| node.as_str()).collect();
    (!silent.is_empty()).then(|| {
        DoubtKind::TooFewOperations.because(format!(
            "no operation succeeded at {} during the load, so a bug there would not show",
            silent.join(" and ")
        ))
    })
}

/// A reason to call the run inconclusive, if every node always claimed to be the leader in the same term.
fn all_lead(conduct: &Conduct) -> Option<Doubt> {
    let standings = || {
        let all = conduct.standings.iter().map(|(_, standing)| standing);
        all.filter(|standing| standing.role != Role::Silent)
    };
    let (first, mut nodes) = (standings().next()?, BTreeSet::new());
    nodes.extend(standings().map(|standing| standing.node.as_str()));
    let alike = standings().all(|standing| standing.role == Role::Leader && standing.term == first.term);
    // Successive leaders are fine, since standby nodes need not respond. Only simultaneous claims count.
    let (mut leading, mut at_once) = (BTreeSet::new(), false);
    for (_, standing) in &conduct.standings {
        match standing.role {
            Role::Leader => leading.insert(&standing.node),
            Role::Follower | Role::Silent => leading.remove(&standing.node),
        };
        at_once |= leading.len() > 1;
    }
    (alike && at_once).then(|| {
        DoubtKind::LeaderUnknown.because(format!(
            "{} all reported being the leader throughout, so leader faults hit an arbitrary node. Make the [leader] rule \
             match only the leader",
            nodes.into_iter().collect::<Vec<_>>().join(" and ")
        ))
    })
}

/// The time that a majority gets to replace the only writable node once it is gone. Most elections are faster.
const TAKEN_OVER: Duration = Duration::from_secs(3);

/// A reason to call the run inconclusive, if no node took over from the only writable one despite having time to.
fn never_replaced(conduct: &Conduct) -> Option<Doubt> {
    let (node, gone) = conduct.alone.as_ref().filter(|(_, gone)| *gone >= TAKEN_OVER)?;
    Some(DoubtKind::SituationMissed.because(format!(
        "only {node} ever accepted writes: the other nodes had a majority without it for {:.1} s, and none took over. \
         Check that they joined its cluster; if they need more time, use a plan with longer faults",
        gone.as_secs_f64()
    )))
}

/// Why the replicas were not compared, if they should have been: their applied indexes differed, or some did not respond.
fn uncompared(conduct: &Conduct, wanted: usize) -> Option<Doubt> {
    let reported = &conduct.replicas;
    let is_level = reported.windows(2).all(|pair| pair[0].applied == pair[1].applied);
    if reported.len() >= wanted && (wanted == 0 || is_level) {
        return None;
    }
    let stand: Vec<String> = reported
        .iter()
        .map(|replica| format!("{} at {}", replica.node, replica.applied))
        .collect();
    Some(DoubtKind::FinalStateUnread.because(format!(
        "replicas were not compared: all must report the same applied index, and {} of {wanted} reported one{}{}",
        reported.len(),
        if stand.is_empty() { "" } else { ": " },
        stand.join(", ")
    )))
}

/// A clause that quotes the most frequent error of operation `f` in `phase`. It advises checking the system file only
/// if `f` never succeeded.
fn excuse(conduct: &Conduct, phase: &str, f: &str) -> String {
    let excuses = if phase == LOAD {
        &conduct.excuses
    } else {
        &conduct.final_excuses
    };
    let has_worked = conduct.done.values().any(|by_f| by_f.contains_key(f));
    excuses.get(f).map_or_else(String::new, |(error, count)| {
        let advice = match has_worked {
            true if phase == LOAD => " (if the store is overloaded, lower --rate or --concurrency)",
            true => "",
            false => " (check the system file with `workloads doctor`)",
        };
        format!("; {count} failed with: {error}{advice}")
    })
}
