//! The ways in which a run tested less than it set out to test.

use std::collections::BTreeSet;
use std::time::Duration;

use checker::history::{History, Nanos, Operation};
use ordeal_model::{Doubt, DoubtKind, EXERCISE, ErrorCode, is_elsewhere, is_rejection, reply_status};

use super::recovery::FEWEST_FAILURES;
use crate::analysis::operations::{has_result, mutates};
use crate::analysis::{
    Conduct, Coverage, FINAL, FaultRecord, LOAD, Note, Plan, Role, bypassed_links, sessions,
};

/// A shorter gap in the writes may be a hiccup of a busy machine, in nanoseconds.
const SHORTEST_GAP_NS: u64 = 1_000_000_000;
/// A gap must also span this many average intervals between writes.
const GAP_INTERVALS: u64 = 10;

/// Returns a doubt, which makes the run inconclusive, for each way in which the run tested less than it should have.
pub(super) fn coverage_doubts(
    history: &History,
    conduct: &Conduct,
    coverage: &Coverage,
    plan: &Plan,
) -> Vec<Doubt> {
    let mut doubts = shortfalls(conduct, &coverage.adjust(plan));
    doubts.extend(Note::incomplete_faults(history).map(|it| DoubtKind::FaultHadNoEffect.because(it)));
    doubts.extend(bypassed_links(history));
    if conduct.cut_short.is_none() {
        doubts.extend(
            conduct
                .missed_step
                .iter()
                .map(|it| DoubtKind::SituationMissed.because(it)),
        );
        doubts.extend(coverage.doubt(plan));
        doubts.extend(sessions::never_moved(history));
        doubts.extend(stopped_serving(history, conduct));
    }
    doubts
}

/// A run without faults has no audit, so nothing shows whether requests that failed until its end would work again.
fn stopped_serving(history: &History, conduct: &Conduct) -> Option<Doubt> {
    if !conduct.faults.is_empty() || history.header().model.as_deref() == Some(EXERCISE) {
        return None;
    }
    let load = || (history.operations()).filter(|it| it.invoked_at().0 < conduct.load_end_ns);
    let of_writes = Ending::of(history, load().filter(|it| mutates(*it)));
    // A brief run of failures is usual only in a store that has had failures before, or in a race between clients.
    let is_usual =
        |it: &Ending<'_>| it.has_failed_before || ErrorCode::of(it.error) == Some(ErrorCode::InVain);
    let of_writes = of_writes.filter(|it| it.is_long || !is_usual(it));
    let of_function = |f| {
        Some((
            f,
            Ending::of(history, load().filter(|it| it.f() == f)).filter(|it| it.is_long)?,
        ))
    };
    let functions = || BTreeSet::from_iter(load().map(Operation::f));
    let (what, ending) =
        (of_writes.map(|it| ("write", it))).or_else(|| functions().into_iter().find_map(of_function))?;
    Some(DoubtKind::Unrecovered.because(format!(
        "no {what} succeeded from {} to the end of the load: {}. The store has a limit, is overloaded, or has a bug \
         that needs no fault. See its logs",
        ending.last_success, ending.error
    )))
}

/// The failures with which a series of operations ends.
struct Ending<'a> {
    last_success: Nanos,
    error: &'a str,
    /// Whether they lasted much longer than the usual time between two successes.
    is_long: bool,
    has_failed_before: bool,
}

impl<'a> Ending<'a> {
    /// `None` if they are too few, or nothing has succeeded.
    fn of(history: &History, operations: impl Iterator<Item = Operation<'a>>) -> Option<Self> {
        // A user's own workload may be refused for good, as when a product is sold out.
        let is_own = history.header().model.as_deref() == Some("program");
        let is_refused = |it: &Operation<'_>| is_own && it.error().is_some_and(is_rejection);
        let (served, mut failed): (Vec<_>, Vec<_>) =
            operations.partition(|it| has_result(*it) || is_refused(it));
        let last = served.iter().filter_map(|it| it.completed_at()).max()?;
        let has_failed_before = failed
            .iter()
            .any(|it| it.completed_at() < Some(Nanos(last.0.saturating_sub(SHORTEST_GAP_NS))));
        failed.retain(|it| it.completed_at() > Some(last));
        let gap = SHORTEST_GAP_NS.max(last.0 / served.len() as u64 * GAP_INTERVALS);
        let latest = failed.iter().max_by_key(|it| it.completed_at())?;
        (failed.len() >= FEWEST_FAILURES as usize).then(|| Self {
            last_success: last,
            error: latest.error().unwrap_or_default(),
            is_long: latest.completed_at() >= Some(Nanos(last.0 + gap)),
            has_failed_before,
        })
    }
}

/// Returns the ways in which the run fell short of its plan. Each one makes the run inconclusive.
fn shortfalls(conduct: &Conduct, plan: &Plan) -> Vec<Doubt> {
    let mut doubts = disruptions(conduct);
    for minimum in &plan.minimum {
        // Operations before the first fault show nothing about fault tolerance.
        let struck = minimum.phase == LOAD && !plan.faults.is_empty();
        let by_f = if struck {
            Some(&conduct.done_struck)
        } else {
            conduct.done.get(&minimum.phase)
        };
        let counted = by_f.and_then(|by_f| by_f.get(&minimum.f));
        let part = conduct
            .parts
            .get(&minimum.f)
            .map(|(all, later)| if struck { later } else { all });
        let done = counted.or(part).copied().unwrap_or(0);
        if done < minimum.ok {
            doubts.push(DoubtKind::TooFewOperations.because(format!(
                "too few {} operations in the {} phase{}: {done} succeeded, and at least {} are required{}",
                minimum.f,
                minimum.phase,
                if struck { " after the first fault" } else { "" },
                minimum.ok,
                excuse(conduct, &minimum.phase, &minimum.f)
            )));
        }
    }
    doubts.extend(unserved(conduct).filter(|_| plan.everywhere));
    // The number of transactions is not enough, because they may all have been read-only.
    let changes = match plan.faults.is_empty() {
        true => conduct.changes,
        false => conduct.changes_struck,
    };
    if !plan.minimum.is_empty() && changes == 0 {
        doubts.push(DoubtKind::TooFewOperations.because(format!(
            "no write succeeded {}, so no read could be wrong",
            if plan.faults.is_empty() {
                "during the load"
            } else {
                "after the first fault"
            }
        )));
    }
    // A run that was cut short may not have reached all of its faults, and is already reported as cut short.
    if conduct.cut_short.is_none() {
        if conduct.leaderless > 0 {
            doubts.push(DoubtKind::LeaderUnknown.because(format!(
                "no node reported a leader, so {} leader faults were skipped. Check [leader] with `workloads doctor`",
                conduct.leaderless
            )));
        }
        for kind in &plan.faults {
            if !conduct
                .faults
                .iter()
                .any(|fault| (fault.family == *kind || fault.kind == *kind) && fault.bit)
            {
                doubts.push(
                    DoubtKind::FaultHadNoEffect
                        .because(format!("{kind} faults were planned, but none took effect")),
                );
            }
        }
        // If nodes redirect their clients and yet all of them serve, each may be the leader of a shard.
        let all_serve = plan.takes_over && !conduct.served.is_empty() && unserved(conduct).is_none();
        doubts.extend(all_lead(conduct).filter(|_| !plan.faults.is_empty() && !all_serve));
        if plan.churn && conduct.member_changes == 0 {
            doubts.push(DoubtKind::SituationMissed.because(
                "the workload requires membership changes, and none took effect. Add `membership` to --nemesis, or increase \
                 --time-limit"));
        }
    }
    for fault in &conduct.faults {
        // A fault that was not applied, for lack of a target, is excused if another of its family took effect.
        let made_up_for = |other: &FaultRecord| other.family == fault.family && other.bit;
        if !fault.bit && (fault.applied || !conduct.faults.iter().any(made_up_for)) {
            doubts.push(
                DoubtKind::FaultHadNoEffect
                    .because(format!("{} had no effect: {}", fault.description, fault.seen)),
            );
        }
    }
    doubts.extend(never_replaced(conduct).filter(|_| plan.takes_over));
    if conduct.unread > 0 {
        let most = conduct.final_excuses.values().max_by_key(|(_, count)| *count);
        let advice = match most.and_then(|(error, _)| reply_status(error).filter(|_| !is_elsewhere(error))) {
            Some((300..400 | 421, _)) => {
                ". If that means that another node has the key, give it the outcome `elsewhere`"
            }
            _ => "",
        };
        doubts.push(DoubtKind::FinalStateUnread.because(format!(
            "{} final reads did not succeed{}{advice}",
            conduct.unread,
            most.map_or_else(String::new, |(error, count)| format!(
                "; {count} failed with: {error}"
            ))
        )));
    }
    if conduct.cut_short.is_none() && conduct.not_ready.is_empty() {
        doubts.extend(uncompared(conduct, plan.replicas));
    }
    doubts
}

/// The reasons that concern the run itself, such as a node that was killed from outside. They usually explain why
/// operations or faults are missing.
fn disruptions(conduct: &Conduct) -> Vec<Doubt> {
    let mut doubts = Vec::new();
    for (node, how) in conduct.killed_by_others() {
        let advice = match how.contains("SIGKILL") || how == "exit code 137" {
            true => {
                "it may have run out of memory. Check `dmesg`, then give it more memory or run fewer nodes"
            }
            false => "check its log, and whether something else signals it. Then repeat the run",
        };
        let verb = if how == "exit code 0" { "stopped" } else { "killed" };
        doubts.push(
            DoubtKind::KilledFromOutside
                .because(format!("{node} was {verb} ({how}), but not by Ordeal: {advice}")),
        );
    }
    doubts.extend(conduct.suspended.iter().map(|node| {
        DoubtKind::KilledFromOutside.because(format!(
            "{node} was suspended by a signal that Ordeal did not send: find its sender, and repeat the run"
        ))
    }));
    for node in &conduct.trapped {
        doubts.push(DoubtKind::KilledByTracer.because(format!(
            "{node} stopped at a breakpoint that Ordeal could not remove, as when a program copies its own code. \
             Remove `functions` from [node], or choose a pattern that leaves that code out"
        )));
    }
    if let Some(why) = &conduct.cut_short {
        doubts.push(DoubtKind::CutShort.because(format!("the run was cut short: {why}")));
    }
    if conduct.unknown_events > 0 {
        doubts.push(DoubtKind::Unreadable.because(format!(
            "{} nemesis events are unknown to this version of Ordeal. Analyze the history with the version that wrote it",
            conduct.unknown_events
        )));
    }
    doubts.extend_from_slice(&conduct.suspect);
    for fault in conduct.faults.iter().filter(|fault| !fault.healed) {
        let seen = if fault.seen_healed.is_empty() {
            "no probe confirmed it"
        } else {
            &fault.seen_healed
        };
        doubts.push(DoubtKind::NotHealed.because(format!("{} was not healed: {seen}", fault.description)));
    }
    for what in &conduct.not_ready {
        doubts.push(
            DoubtKind::NotHealed.because(format!("the cluster was not ready after the final heal: {what}")),
        );
    }
    let has_served = |phase: &str| conduct.done.contains_key(phase);
    let is_complete = conduct.cut_short.is_none() && conduct.unread > 0;
    if is_complete && has_served(LOAD) && conduct.done_struck.is_empty() && !has_served(FINAL) {
        doubts.push(DoubtKind::NotHealed.because(
            "the system served before the first fault, and never again after it. See the nodes' logs",
        ));
    }
    doubts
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
            true if phase == LOAD && error == "timeout" => {
                " (if the store is overloaded, lower --rate or --concurrency)"
            }
            true => "",
            false => " (check the system file with `workloads doctor`)",
        };
        format!("; {count} failed with: {error}{advice}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::{Minimum, Standing};
    use std::collections::BTreeMap;

    fn doubts(conduct: &Conduct, plan: &Plan) -> Vec<String> {
        crate::Assessment::new(Vec::new(), shortfalls(conduct, plan)).listed_doubts()
    }

    fn good() -> (Conduct, Plan) {
        let fault = FaultRecord {
            nodes: BTreeSet::new(),
            kind: "partition".into(),
            family: "partition".into(),
            description: "partition n1 | n2, n3".into(),
            from_ns: 1,
            to_ns: Some(2),
            applied: true,
            bit: true,
            seen: "n1 cannot reach n2".into(),
            healed: true,
            seen_healed: "all reach all".into(),
        };
        let done = BTreeMap::from([(LOAD.to_owned(), BTreeMap::from([("get".to_owned(), 10)]))]);
        let conduct = Conduct {
            done_struck: done[LOAD].clone(),
            done,
            changes: 1,
            changes_struck: 1,
            faults: vec![fault],
            ..Conduct::default()
        };
        let minimum = vec![Minimum {
            phase: LOAD.into(),
            f: "get".into(),
            ok: 10,
        }];
        (
            conduct,
            Plan {
                faults: vec!["partition".into()],
                minimum,
                churn: false,
                everywhere: false,
                takes_over: false,
                fails_over: false,
                replicas: 0,
            },
        )
    }

    #[test]
    fn a_node_that_served_nobody_is_a_doubt_where_each_should_serve() {
        let (mut conduct, mut plan) = good();
        conduct.served = BTreeMap::from([("n1".to_owned(), 9), ("n2".to_owned(), 0)]);
        assert_eq!(doubts(&conduct, &plan), Vec::<String>::new());
        plan.everywhere = true;
        let said = doubts(&conduct, &plan);
        assert!(said[0].contains("no operation succeeded at n2"), "{said:?}");
    }

    #[test]
    fn nodes_that_all_lead_are_a_doubt() {
        let (mut conduct, plan) = good();
        let standing = |node: &str, role, term| {
            let node = node.to_owned();
            (0, Standing { node, role, term })
        };
        let leads = |node, term| standing(node, Role::Leader, term);
        conduct.standings = vec![
            leads("n1", None),
            standing("n2", Role::Silent, None),
            leads("n2", None),
        ];
        let said = doubts(&conduct, &plan);
        assert!(
            said[0].contains("n1 and n2 all reported being the leader"),
            "{said:?}"
        );
        for innocent in [
            vec![leads("n1", Some(1)), leads("n2", Some(2))],
            vec![
                leads("n1", None),
                standing("n2", Role::Follower, None),
                leads("n2", None),
            ],
            vec![
                leads("n1", None),
                standing("n1", Role::Silent, None),
                leads("n2", None),
            ],
            vec![leads("n1", None)],
        ] {
            conduct.standings = innocent;
            assert_eq!(doubts(&conduct, &plan), Vec::<String>::new());
        }
    }

    #[test]
    fn a_node_that_nobody_ever_replaced_is_a_doubt_where_another_should_take_over() {
        let (mut conduct, mut plan) = good();
        plan.takes_over = true;
        for (gone, doubted) in [(2, false), (4, true)] {
            conduct.alone = Some(("n1".to_owned(), Duration::from_secs(gone)));
            let said = doubts(&conduct, &plan);
            let reported = said
                .iter()
                .any(|said| said.contains("only n1 ever accepted writes"));
            assert_eq!(reported, doubted, "{said:?}");
        }
    }

    #[test]
    fn the_real_reason_comes_before_its_consequences() {
        type Spoil = fn(&mut Conduct);
        let cases: [(Spoil, &str); 5] = [
            (|conduct| conduct.unread = 3, "never again"),
            (
                |conduct| conduct.not_ready.push("no leader".into()),
                "was not ready",
            ),
            (|conduct| conduct.faults[0].healed = false, "was not healed"),
            (
                |conduct| conduct.suspect.push(DoubtKind::SuspectExit.because("n2 exited")),
                "n2 exited",
            ),
            (
                |conduct| {
                    conduct.cut_short = Some("n2 died".into());
                    conduct.crashes.push(("n2".into(), "SIGKILL".into()));
                },
                "out of memory",
            ),
        ];
        for (spoil, reason) in cases {
            let (mut conduct, plan) = good();
            conduct.done_struck.clear();
            conduct.excuses.insert("get".into(), ("503".into(), 9));
            spoil(&mut conduct);
            let said = doubts(&conduct, &plan);
            assert!(said[0].contains(reason), "{said:?}");
            assert!(
                !said.concat().contains("system file"),
                "it worked before: {said:?}"
            );
            conduct.done.clear();
            assert!(doubts(&conduct, &plan).concat().contains("system file"));
        }
    }

    #[test]
    fn a_run_that_did_what_it_planned_leaves_no_doubt() {
        let (conduct, plan) = good();
        assert_eq!(doubts(&conduct, &plan), Vec::<String>::new());
    }

    #[test]
    fn a_fault_that_found_nobody_to_strike_is_missed_only_where_none_of_its_family_struck() {
        let (mut conduct, plan) = good();
        let mut refused = conduct.faults[0].clone();
        (refused.applied, refused.bit, refused.seen) = (false, false, "nobody leads".into());
        conduct.faults.push(refused);
        assert_eq!(doubts(&conduct, &plan), Vec::<String>::new());
        conduct.faults[1].applied = true;
        let said = doubts(&conduct, &plan);
        assert!(said[0].contains("had no effect: nobody leads"), "{said:?}");
        conduct.faults.remove(0);
        conduct.faults[0].applied = false;
        assert_eq!(doubts(&conduct, &plan).len(), 2, "no partition at all");
    }

    #[test]
    fn what_was_done_before_the_first_fault_counts_only_where_none_is_planned() {
        let (mut conduct, mut plan) = good();
        conduct.done_struck.clear();
        let said = doubts(&conduct, &plan);
        assert!(said[0].contains("after the first fault: 0 succeeded"), "{said:?}");
        plan.faults.clear();
        assert_eq!(doubts(&conduct, &plan), Vec::<String>::new());
    }

    #[test]
    fn members_that_came_or_went_are_what_churn_asks_for() {
        let (mut conduct, mut plan) = good();
        plan.churn = true;
        conduct.member_changes = 1;
        assert_eq!(doubts(&conduct, &plan), Vec::<String>::new());
    }

    fn replica(applied: u64) -> ordeal_model::ReplicaState {
        ordeal_model::ReplicaState {
            node: "n1".into(),
            applied,
            hash: "a".into(),
        }
    }

    #[test]
    fn each_thing_that_did_not_happen_is_a_doubt() {
        type Spoil = fn(&mut Conduct, &mut Plan);
        let cases: [(Spoil, &str); 16] = [
            (
                |c, _| c.done_struck.clear(),
                "too few get operations in the load phase after the first fault: 0",
            ),
            (
                |c, _| c.crashes.push(("n2".into(), "SIGKILL".into())),
                "n2 was killed (SIGKILL), but not by Ordeal: it may have run out of memory",
            ),
            (
                |c, _| c.leaderless = 3,
                "no node reported a leader, so 3 leader faults were skipped",
            ),
            (
                |_, p| p.minimum[0].ok = 11,
                "10 succeeded, and at least 11 are required",
            ),
            (
                |_, p| p.faults.push("kill".into()),
                "kill faults were planned, but none took effect",
            ),
            (|_, p| p.churn = true, "requires membership changes"),
            (
                |c, _| c.faults[0].bit = false,
                "had no effect: n1 cannot reach n2",
            ),
            (|c, _| c.faults[0].healed = false, "was not healed: all reach all"),
            (|c, _| c.cut_short = Some("Ctrl-C".into()), "cut short: Ctrl-C"),
            (
                |c, _| c.not_ready.push("n3 is dead".into()),
                "after the final heal: n3 is dead",
            ),
            (|c, _| c.unread = 2, "2 final reads"),
            (|c, _| c.changes_struck = 0, "no write succeeded"),
            (|_, p| p.replicas = 3, "0 of 3 reported one"),
            (
                |c, p| {
                    p.replicas = 2;
                    c.replicas = vec![replica(5), replica(7)];
                },
                "2 of 2 reported one: n1 at 5, n1 at 7",
            ),
            (
                |c, _| c.suspect.push(DoubtKind::SuspectExit.because("n2 ended")),
                "n2 ended",
            ),
            (|c, _| c.unknown_events = 1, "unknown to this version"),
        ];
        for (spoil, expected) in cases {
            let (mut conduct, mut plan) = good();
            spoil(&mut conduct, &mut plan);
            let doubts = doubts(&conduct, &plan);
            assert!(
                doubts.iter().any(|doubt| doubt.contains(expected)),
                "{expected}: {doubts:?}"
            );
        }
    }
}
