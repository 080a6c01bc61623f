//! The checklist of a hunt: its items, how it steers the search, and its advice.

use std::path::Path;
use std::time::Duration;

use ordeal_judge::checklist::{Item, State, Topic};
use ordeal_judge::search::End;
use ordeal_model::DoubtKind;

use super::{cluster_turn, first_tries, hunt, no_turns, open_journal, passed, store_turn, summary};
use crate::campaign::hunt::Hunt;
use crate::campaign::hunt::report::summary::Summary;
use crate::campaign::hunt::report::verdict::HuntVerdict;
use crate::campaign::hunt::runs::executed::Suspect;
use crate::campaign::hunt::runs::experiment::Entry;
use crate::campaign::hunt::search::Search;

const ETCD: &str = "--system etcd --except crash-states";

fn open_items(flags: &str) -> Vec<Item> {
    let items = summary(&hunt(flags).expect(flags), &[])
        .checklist
        .items(State::Open);
    items.into_iter().collect()
}

/// The runs of a hunt whose budget ends at once, so that it tries only what its checklist needs.
fn overtime(hunt: &Hunt, change: impl Fn(&mut Entry)) -> Vec<Entry> {
    let mut past = Vec::new();
    loop {
        let search = Search::new(&hunt.space, &hunt.args, &past, Duration::ZERO).in_overtime();
        let Some(run) = search.candidates().next() else {
            return past;
        };
        let mut entry = passed(hunt, run);
        change(&mut entry);
        past.push(entry);
        assert!(past.len() < 100, "the hunt never gives up");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn items_follow_the_file_and_the_flags() {
    let all = open_items("--system etcd");
    for item in [
        Topic::Workload.of("watch"),
        Topic::Fault.of("defragment"),
        Topic::Fault.of("torn-write"),
        Topic::KeptAfterPowerFailure.of("delete"),
        Topic::KeptAfterPowerFailure.of("txn"),
        Topic::Failover.item(),
        Topic::SnapshotTransfer.item(),
        Topic::CrashStates.item(),
    ] {
        assert!(all.contains(&item), "{item:?}: {all:?}");
    }
    let fewer = open_items("--system etcd --except power-failure,defragment,snapshot-transfer,watch");
    assert!(fewer.contains(&Topic::KeptAfterKill.of("delete")), "{fewer:?}");
    let gone = ["power-failure", "torn-write", "defragment", "watch"];
    assert!(!fewer.iter().any(|it| gone.contains(&&*it.name)), "{fewer:?}");
    assert!(!fewer.contains(&Topic::SnapshotTransfer.item()));
    assert_eq!(
        open_items("--system etcd --workload register --nemesis pause-one"),
        [Topic::Workload.of("register"), Topic::Fault.of("pause")]
    );
}

#[test]
#[ignore = "needs FUSE"]
fn hunt_goes_on_until_its_checklist_is_complete_and_no_longer() {
    let hunt = hunt(ETCD).expect("valid");
    let past = overtime(&hunt, |_| {});
    assert_eq!(summary(&hunt, &past).verdict, HuntVerdict::Valid);
    assert!(past.len() < first_tries(&hunt).len());
    let unfinished = summary(&hunt, &past[..past.len() - 1]);
    assert_eq!(unfinished.verdict, HuntVerdict::Unknown);
}

#[test]
#[ignore = "needs FUSE"]
fn hunt_gives_up_on_an_item_and_names_the_flag_that_excludes_it() {
    let never = |it: &mut Entry| {
        it.observation
            .ticks
            .retain(|it| it.topic != Topic::SnapshotTransfer);
    };
    let first = hunt(ETCD).expect("valid");
    let past = overtime(&first, never);
    let sentence = summary(&first, &past).sentence;
    let (_, flag) = sentence.split_once("To pass without it, add ").expect("advice");
    assert!(sentence.starts_with("UNKNOWN"), "{sentence}");
    let second = hunt(&format!("{ETCD} {flag}")).expect(flag);
    assert_eq!(
        summary(&second, &overtime(&second, never)).verdict,
        HuntVerdict::Valid
    );
}

#[test]
#[ignore = "needs FUSE"]
fn known_bug_excludes_only_the_items_that_need_its_fault() {
    let hunt = hunt(ETCD).expect("valid");
    let mut past = overtime(&hunt, |_| {});
    for run in &mut past {
        run.observation
            .ticks
            .retain(|it| !["torn-write", "defragment"].contains(&&*it.name));
    }
    let mut known = past[0].clone();
    known.trial.anomaly = Some("known lost-write".to_owned());
    let (label, steps) = ("power-failure".to_owned(), 1);
    known.executed.as_mut().expect("it ran").suspect = Some(Suspect { label, steps });
    past.push(known);
    let checklist = summary(&hunt, &past).checklist;
    assert_eq!(
        checklist.items(State::Open),
        [Topic::Fault.of("defragment")].into()
    );
    assert!(
        checklist
            .items(State::Excluded)
            .contains(&Topic::Fault.of("torn-write"))
    );
}

#[test]
#[ignore = "needs FUSE"]
fn later_turn_closes_a_gap_of_the_crash_states_but_no_suspicion() {
    let hunt = hunt("--system etcd --budget 10m").expect("valid");
    let past = overtime(&hunt, |_| {});
    let verdict = |turns| Summary::of(&hunt, &past, turns, Path::new("out"), End::Finished, 1).verdict;
    let none = no_turns();
    assert_eq!(verdict(&none), HuntVerdict::Unknown);
    for (kind, expected) in [
        (DoubtKind::OutOfTime, HuntVerdict::Valid),
        (DoubtKind::SituationMissed, HuntVerdict::Valid),
        (DoubtKind::Unconfirmed, HuntVerdict::Unknown),
    ] {
        let out = tempfile::tempdir().expect("a folder");
        let mut journal = open_journal(out.path());
        let verdict = |turns| Summary::of(&hunt, &past, turns, Path::new("out"), End::Finished, 1).verdict;
        store_turn(
            &hunt,
            out.path(),
            &mut journal,
            &cluster_turn(&[kind.because("why")]),
        );
        let first = Summary::of(&hunt, &past, &journal.turns, out.path(), End::Finished, 1).verdict;
        store_turn(&hunt, out.path(), &mut journal, &cluster_turn(&[]));
        assert_eq!(
            (first, verdict(&journal.turns)),
            (HuntVerdict::Unknown, expected),
            "{kind:?}"
        );
    }
}

#[test]
#[ignore = "needs FUSE"]
fn flag_that_leaves_no_room_for_crash_states_does_not_exclude_them() {
    for flag in ["--runs 100", "--budget 1m"] {
        let open = open_items(&format!("--system etcd {flag}"));
        assert!(open.contains(&Topic::CrashStates.item()), "{flag}");
    }
}
