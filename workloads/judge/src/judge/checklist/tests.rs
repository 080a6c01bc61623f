use super::*;
use crate::analysis::{Minimum, Standing};
use crate::judge::doubts::disruptions;
use std::collections::BTreeMap;

fn doubts(conduct: &Conduct, plan: &Plan) -> Vec<String> {
    let gaps = Ticked::of_conduct(conduct, plan).doubts;
    crate::Assessment::new(Vec::new(), [disruptions(conduct), gaps].concat()).listed_doubts()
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
            ..Plan::default()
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
        differing: Default::default(),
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

#[test]
fn item_is_open_exactly_if_it_gives_a_doubt() {
    let (mut conduct, plan) = good();
    assert!(Ticked::of_conduct(&conduct, &plan).checklist.is_complete());
    conduct.faults[0].bit = false;
    conduct.unread = 1;
    let open = Ticked::of_conduct(&conduct, &plan).checklist.items(State::Open);
    assert_eq!(
        open,
        [Topic::Fault.of("partition"), Topic::FinalState.item()].into()
    );
}
