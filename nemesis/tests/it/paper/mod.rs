//! Tests the nemesis on a mock cluster: which nodes a fault targets, and what remains to be undone when
//! something fails halfway (the cluster rejects a change, a start fails, or the nemesis dies) at a moment
//! that the test chooses.

mod cluster;
mod recreated;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nemesis::backend::admin::Requests;
use nemesis::fault::effect::Effect;
use nemesis::fault::node::EndStatus;
use nemesis::{FaultSpec, Nemesis, NemesisError, NodeId, NodeState, Record};
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

use cluster::{Paper, Sheet, Store, Taking};

/// A timeout that is generous even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

struct Scene {
    folder: tempfile::TempDir,
    nodes: Vec<NodeId>,
    sheet: Arc<Mutex<Sheet>>,
    store: Store,
    records: Arc<Mutex<Vec<Record>>>,
}

impl Scene {
    fn new(nodes: usize) -> Scene {
        let (_, sheet) = Paper::new(nodes);
        let nodes: Vec<NodeId> = (1..=nodes).map(NodeId::numbered).collect();
        Scene {
            folder: tempfile::tempdir().expect("a temporary folder"),
            store: Store::of(&nodes),
            nodes,
            sheet,
            records: Arc::default(),
        }
    }

    fn journal(&self) -> PathBuf {
        self.folder.path().join("journal")
    }

    /// Creates a nemesis for the cluster in its current state, initially or after a crash.
    fn nemesis(&self) -> Nemesis {
        self.nemesis_with(Requests::of_kvnode())
    }

    fn nemesis_with(&self, requests: Requests) -> Nemesis {
        let backend = Paper::over(&self.nodes, &self.sheet);
        let mut nemesis = Nemesis::new(Box::new(backend), &self.journal(), 1).expect("a nemesis");
        nemesis.set_admin(self.store.admin_client(&self.nodes, requests));
        // Keep this timeout short, because tests with a rejected member wait for all of it. It must still suffice for
        // an accepted member on a busy machine.
        nemesis.set_member_timeout(Duration::from_secs(2));
        let records = Arc::clone(&self.records);
        nemesis.observe(move |record| records.lock().push(record.clone()));
        nemesis
    }

    /// Simulates a nemesis that was killed right after journalling the fault `json`.
    fn begun(&self, json: &str) {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let fault = fault(json);
        let (effect, sentence) =
            Effect::resolve(&fault.kind, &self.nodes, self.nodes.first(), &mut rng).expect("it fits");
        let line = serde_json::json!({"do": "begin", "id": 1, "fault": fault, "effect": effect, "sentence": sentence});
        std::fs::write(
            self.journal(),
            format!(
                "{line}
"
            ),
        )
        .expect("written");
    }

    fn crashes(&self) -> Vec<NodeId> {
        let records = self.records.lock();
        let crashed = |record: &Record| match record {
            Record::Crashed { node, .. } => Some(node.clone()),
            _ => None,
        };
        records.iter().filter_map(crashed).collect()
    }

    fn ticks_until(&self, nemesis: &mut Nemesis, what: &str, done: impl Fn(&Nemesis, &Sheet) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !done(nemesis, &self.sheet.lock()) {
            assert!(Instant::now() < deadline, "{what}");
            let due = nemesis.tick().unwrap_or(Duration::from_millis(5));
            std::thread::sleep(due.min(Duration::from_millis(5)));
        }
    }
}

fn fault(json: &str) -> FaultSpec {
    serde_json::from_str(json).expect("a fault")
}

fn n(number: usize) -> NodeId {
    NodeId::numbered(number)
}

/// Whether the journal has a fault that has not ended.
fn holds(journal: &Path) -> bool {
    let text = std::fs::read_to_string(journal).expect("a journal");
    text.matches(r#""do":"begin""#).count() > text.matches(r#""do":"end""#).count()
}

const REMOVE: &str = r#"{"fault":"membership","target":"n2","change":"remove"}"#;
const REPLACE: &str = r#"{"fault":"membership","target":"n3","change":"replace"}"#;

#[test]
fn who_was_replaced_and_not_taken_in_is_outside_until_he_is() {
    let scene = Scene::new(5);
    let mut nemesis = scene.nemesis();
    *scene.store.taking.lock() = Taking::Nobody;
    let applied = nemesis
        .inject(&fault(REPLACE), None)
        .expect("it is out, at least");
    assert!(!applied.bit && !applied.over, "{applied:?}");
    assert!(!scene.store.has(&n(3)) && scene.sheet.lock().count("wipe n3") == 1);
    assert!(holds(&scene.journal()), "whoever comes next must know of it");

    // The exit of the removed node is not a crash, but that of another node is.
    scene.sheet.lock().crash(&n(3));
    scene.sheet.lock().crash(&n(4));
    nemesis.tick();
    assert_eq!(scene.crashes(), [n(4)]);

    let refused = nemesis.heal().expect_err("the cluster does not agree");
    assert!(
        matches!(&refused, NemesisError::Membership { node, .. } if *node == n(3)),
        "{refused}"
    );
    assert!(refused.to_string().contains("nobody is taken in"), "{refused}");
    assert!(refused.to_string().ends_with("nemesis heal"), "{refused}");
    assert_eq!(nemesis.in_force().len(), 1, "it can be tried again");

    *scene.store.taking.lock() = Taking::In;
    let healed = nemesis.heal().expect("now it agrees");
    assert_eq!(healed.undone.len(), 1, "{healed:?}");
    assert!(healed.undone[0].healed && !healed.undone[0].seen.is_empty());
    assert!(scene.store.has(&n(3)) && scene.sheet.lock().is_alive(&n(3)));
    assert!(!holds(&scene.journal()));

    // From now on its exit counts as a crash again.
    scene.sheet.lock().crash(&n(3));
    nemesis.tick();
    assert_eq!(scene.crashes(), [n(4), n(3)]);
}

#[test]
fn who_was_taken_in_late_keeps_his_data() {
    let scene = Scene::new(5);
    let mut nemesis = scene.nemesis();
    *scene.store.taking.lock() = Taking::Nobody;
    for json in [REPLACE, REMOVE] {
        nemesis.inject(&fault(json), None).expect("it is out, at least");
    }
    // Simulate that the failed requests to add the nodes back took effect after all.
    for node in ["n2", "n3"] {
        scene.store.members.lock().insert(node.to_owned());
    }
    let wiped = scene.sheet.lock().count("wipe n3");
    assert!(nemesis.heal().expect("there is nothing to do").healed);
    assert_eq!(
        scene.sheet.lock().count("wipe n3"),
        wiped,
        "a member forgot what it had promised"
    );
    assert_eq!(scene.sheet.lock().count("wipe n2"), 0);
}

#[test]
fn a_replacement_that_nobody_lived_to_complete_is_completed() {
    // The nemesis was killed after it removed and killed the node, but before it restarted it.
    let scene = Scene::new(5);
    scene.begun(REPLACE);
    scene.store.members.lock().remove("n3");
    scene.sheet.lock().crash(&n(3));
    let mut nemesis = scene.nemesis();
    nemesis.tick();
    assert_eq!(scene.crashes(), [], "it was ended by the one before");
    assert!(nemesis.heal().expect("heals").healed);
    assert!(scene.store.has(&n(3)) && scene.sheet.lock().is_alive(&n(3)));
    assert_eq!(scene.sheet.lock().count("wipe n3"), 1);
    assert!(!holds(&scene.journal()));

    // The nemesis was killed before it did anything, so the member keeps its data.
    let scene = Scene::new(5);
    scene.begun(REPLACE);
    assert!(scene.nemesis().heal().expect("heals").healed);
    assert_eq!(scene.sheet.lock().done, Vec::<String>::new());

    // Without a members query, no data is deleted.
    let scene = Scene::new(5);
    scene.begun(REPLACE);
    scene.sheet.lock().crash(&n(3));
    let requests = Requests {
        members: None,
        ..Requests::of_kvnode()
    };
    assert!(scene.nemesis_with(requests).heal().expect("heals").healed);
    assert_eq!(scene.sheet.lock().done, ["start n3"]);
}

#[test]
fn a_restart_that_was_cut_short_is_ended_by_whoever_comes_next() {
    let scene = Scene::new(3);
    scene.begun(r#"{"fault":"restart","target":"n2"}"#);
    scene.sheet.lock().crash(&n(2));
    scene.sheet.lock().crash(&n(3));
    let mut nemesis = scene.nemesis();
    nemesis.tick();
    assert_eq!(
        scene.sheet.lock().done,
        ["start n2"],
        "n3 died by itself: it stays as it is"
    );
    assert_eq!(scene.crashes(), [n(3)]);
    assert!(nemesis.in_force().is_empty() && !holds(&scene.journal()));
}

#[test]
fn a_restart_whose_start_fails_is_tried_again() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    // The start fails twice: in the restart, and in its rollback.
    scene.sheet.lock().failing.insert("start n2".to_owned(), 2);
    let refused = nemesis.inject(&fault(r#"{"fault":"restart","target":"n2"}"#), None);
    assert!(refused.is_err_and(|error| error.to_string().contains("not now")));
    assert!(!scene.sheet.lock().is_alive(&n(2)) && holds(&scene.journal()));
    scene.ticks_until(&mut nemesis, "it is started", |nemesis, sheet| {
        sheet.is_alive(&n(2)) && nemesis.in_force().is_empty()
    });
    assert_eq!(scene.crashes(), []);
}

#[test]
fn who_is_paused_and_seems_to_run_is_resumed() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    for _ in 0..2 {
        let paused = nemesis
            .inject(&fault(r#"{"fault":"pause","target":"n2"}"#), None)
            .expect("pauses");
        assert!(paused.bit, "{paused:?}");
        scene.sheet.lock().visited.insert(n(2));
        // In the first round only, the first two attempts to resume the node fail.
        let resumed = scene.sheet.lock().count("resume n2");
        let fails = 2 * u32::from(resumed == 0);
        scene.sheet.lock().failing.insert("resume n2".to_owned(), fails);
        assert_eq!(nemesis.heal().is_err(), fails > 0);
        scene.ticks_until(&mut nemesis, "it is resumed", |nemesis, sheet| {
            sheet.states[&n(2)] == NodeState::Running && nemesis.in_force().is_empty()
        });
        scene.sheet.lock().visited.clear();
    }
}

#[test]
fn who_dies_while_he_is_paused_has_crashed() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    nemesis
        .inject(&fault(r#"{"fault":"pause","target":"n2"}"#), None)
        .expect("pauses");
    scene.sheet.lock().crash(&n(2));
    assert!(nemesis.heal().expect("starts it").healed);
    assert_eq!(scene.crashes(), [n(2)]);
    assert!(scene.sheet.lock().is_alive(&n(2)));

    // The crash is also reported if the next fault would have killed the node.
    for json in [
        r#"{"fault":"pause","target":"n3"}"#,
        r#"{"fault":"kill","target":"n3"}"#,
    ] {
        nemesis.inject(&fault(json), None).expect("applies");
        scene.sheet.lock().crash(&n(3));
    }
    assert_eq!(scene.crashes(), [n(2), n(3)]);
}

/// The nemesis journals the end of a pause before it resumes the node, and may die in between.
#[test]
fn who_is_paused_and_in_no_journal_is_resumed_by_a_heal() {
    let scene = Scene::new(3);
    scene.sheet.lock().states.insert(n(2), NodeState::Paused);
    assert!(scene.nemesis().heal().expect("heals").healed);
    assert_eq!(scene.sheet.lock().states[&n(2)], NodeState::Running);
}

#[test]
fn what_is_over_and_cannot_be_undone_is_tried_again() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    scene.sheet.lock().failing.insert("start n2".to_owned(), 1);
    let killed = nemesis
        .inject(
            &fault(r#"{"fault":"kill","target":"n2"}"#),
            Some(Duration::from_millis(1)),
        )
        .expect("kills");
    assert!(killed.bit, "{killed:?}");
    scene.ticks_until(&mut nemesis, "it is started", |_, sheet| sheet.is_alive(&n(2)));
    let records = scene.records.lock();
    assert!(
        records
            .iter()
            .any(|record| matches!(record, Record::Trouble { message } if message.contains("not now"))),
        "and what went wrong is told: {records:?}"
    );
    assert!(matches!(records.last(), Some(Record::Undone(undone)) if undone.healed));
}

#[test]
fn who_ends_for_a_bad_disk_has_not_crashed_and_starts_on_a_good_one() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    let errors = fault(r#"{"fault":"disk","target":"n2","disk":{"kind":"errors","write":0.2}}"#);
    let broken = nemesis.inject(&errors, None).expect("breaks it");
    scene.sheet.lock().crash(&n(2));
    nemesis.tick();
    assert!(nemesis.undo(broken.id).expect("it heals").healed);
    assert_eq!(scene.sheet.lock().done, ["break n2", "mend n2", "start n2"]);

    // A node may exit from a disk error just after the fault has ended. It is restarted although nothing is
    // left to undo.
    let broken = nemesis.inject(&errors, None).expect("breaks it");
    assert!(nemesis.undo(broken.id).expect("it heals").healed);
    scene.sheet.lock().crash(&n(2));
    nemesis.tick();
    assert!(scene.sheet.lock().is_alive(&n(2)));

    // A node may also exit if it finds damaged files at startup, but not because of a slow disk.
    let damaged = nemesis
        .inject(
            &fault(r#"{"fault":"damage","target":"n1","damage":{"kind":"bit-flip","bits":1}}"#),
            None,
        )
        .expect("damages it");
    nemesis
        .inject(
            &fault(r#"{"fault":"disk","target":"n3","disk":{"kind":"slow","fsync":"1s"}}"#),
            None,
        )
        .expect("slows it");
    nemesis.undo(damaged.id).expect("starts it");
    // A disk that was healed before its node started does not excuse an exit either.
    for node in 1..=3 {
        scene.sheet.lock().crash(&n(node));
    }
    nemesis.tick();
    assert_eq!(scene.crashes(), [n(2), n(3)]);
}

#[test]
fn who_died_just_before_he_was_to_be_killed_has_crashed() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    for (node, json) in [
        (1, r#"{"fault":"kill","target":"n1"}"#),
        (2, r#"{"fault":"restart","target":"n2"}"#),
    ] {
        scene.sheet.lock().crash(&n(node));
        nemesis.inject(&fault(json), None).expect("applies");
    }
    assert_eq!(scene.crashes(), [n(1), n(2)]);
}

#[test]
fn who_comes_late_hears_of_those_who_have_crashed() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    scene.sheet.lock().crash(&n(2));
    nemesis.tick();
    let late: Arc<Mutex<Vec<Record>>> = Arc::default();
    let sink = Arc::clone(&late);
    nemesis.observe(move |record| sink.lock().push(record.clone()));
    assert!(
        matches!(&late.lock()[..], [Record::Crashed { node, .. }] if *node == n(2)),
        "the run's history begins when all are ready, and one of them may have died since"
    );
}

#[test]
fn a_fault_that_targets_only_dead_nodes_has_no_effect() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    nemesis
        .inject(&fault(r#"{"fault":"kill","target":"n1"}"#), None)
        .expect("kills");
    for json in [
        r#"{"fault":"pause","target":"n1"}"#,
        r#"{"fault":"kill","target":"n1"}"#,
        r#"{"fault":"partition","shape":"one n1"}"#,
    ] {
        let applied = nemesis.inject(&fault(json), None).expect("applies");
        assert!(!applied.bit && applied.idle, "{applied:?}");
    }
    let both = nemesis
        .inject(&fault(r#"{"fault":"pause","target":"n1,n2"}"#), None)
        .expect("applies");
    assert!(both.bit && !both.idle, "n2 feels it: {both:?}");
}

#[test]
fn who_is_removed_may_end_and_is_back_when_that_is_undone() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    let removed = nemesis.inject(&fault(REMOVE), None).expect("removes");
    scene.sheet.lock().crash(&n(2));
    nemesis.tick();
    // Applying another fault does not restart the removed node.
    nemesis
        .inject(&fault(r#"{"fault":"pause","target":"n3"}"#), None)
        .expect("pauses");
    assert!(!scene.sheet.lock().is_alive(&n(2)));
    assert_eq!(scene.crashes(), []);
    nemesis.undo(removed.id).expect("takes it back");
    assert!(scene.sheet.lock().is_alive(&n(2)) && scene.store.has(&n(2)));
    // A panic counts as a crash, even on a removed node.
    let removed = nemesis.inject(&fault(REMOVE), None).expect("removes");
    let panicked = NodeState::Dead {
        asked: false,
        status: Some(EndStatus::Exited(101)),
    };
    scene.sheet.lock().states.insert(n(2), panicked);
    nemesis.tick();
    assert_eq!(scene.crashes(), [n(2)]);
    assert!(!nemesis.undo(removed.id).expect("does nothing").healed);
    assert!(!scene.sheet.lock().is_alive(&n(2)), "it is evidence");
}

#[test]
fn unconfirmed_removal_never_wipes_a_member() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    *scene.store.taking.lock() = Taking::Broken;
    for (json, wipe) in [(REMOVE, "wipe n2"), (REPLACE, "wipe n3")] {
        let applied = nemesis.inject(&fault(json), None).expect("it is tried");
        assert!(!applied.bit && nemesis.undo(applied.id).is_err());
        assert_eq!(scene.sheet.lock().count(wipe), 0);
    }
}

#[test]
fn removal_does_not_excuse_a_logged_panic() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    nemesis.detect_panics(|_, _| true);
    nemesis.inject(&fault(REMOVE), None).expect("removes");
    scene.sheet.lock().crash(&n(2));
    nemesis.tick();
    assert_eq!(scene.crashes(), [n(2)]);
}

/// The node must run to rejoin the cluster, and is killed again afterwards.
#[test]
fn who_is_taken_back_stays_dead_if_another_fault_wants_that() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    let removed = nemesis.inject(&fault(REMOVE), None).expect("removes");
    let killed = nemesis
        .inject(&fault(r#"{"fault":"kill","target":"n2"}"#), None)
        .expect("kills");
    nemesis.undo(removed.id).expect("takes it back");
    nemesis.tick();
    assert!(!scene.sheet.lock().is_alive(&n(2)) && scene.store.has(&n(2)));
    let undone = nemesis.undo(killed.id).expect("starts it");
    assert!(undone.healed && scene.sheet.lock().is_alive(&n(2)), "{undone:?}");
}

/// For example, systemd restarts a service that has exited.
#[test]
fn who_is_started_while_he_is_to_be_dead_is_killed_again() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    let killed = nemesis
        .inject(&fault(r#"{"fault":"kill","target":"n1"}"#), None)
        .expect("kills");
    scene.sheet.lock().states.insert(n(1), NodeState::Running);
    nemesis.tick();
    assert!(!scene.sheet.lock().is_alive(&n(1)));
    let undone = nemesis.undo(killed.id).expect("starts it");
    assert!(!undone.healed, "it was not dead all the time: {undone:?}");

    // An interrupted restart does not require any node to be dead, however far it got.
    let scene = Scene::new(3);
    scene.begun(r#"{"fault":"restart","target":"all"}"#);
    assert!(scene.nemesis().heal().expect("heals").healed);
    assert_eq!(scene.sheet.lock().done, Vec::<String>::new());
}

/// The machine was rebooted with the journal intact, and then the cluster was started again.
#[test]
fn who_runs_again_is_not_killed_by_whoever_comes_to_look() {
    let scene = Scene::new(3);
    scene
        .nemesis()
        .inject(&fault(r#"{"fault":"kill","target":"n1"}"#), None)
        .expect("kills");
    scene.sheet.lock().states.insert(n(1), NodeState::Running);
    let done = scene.sheet.lock().done.clone();
    let mut nemesis = scene.nemesis();
    nemesis.tick();
    assert!(nemesis.heal().expect("heals").healed);
    assert_eq!(scene.sheet.lock().done, done);
    assert!(!holds(&scene.journal()));
}

#[test]
fn whoever_waits_for_the_cluster_to_agree_waits_no_longer_than_the_cluster_lasts() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    nemesis.set_member_timeout(TIMEOUT);
    *scene.store.taking.lock() = Taking::Nobody;
    let nemesis = Arc::new(Mutex::new(nemesis));
    let mut ticker = nemesis::Ticker::start(Arc::clone(&nemesis)).expect("a thread");
    let begun = Instant::now();
    let waiting = std::thread::spawn(move || nemesis.lock().inject(&fault(REPLACE), None));
    while scene.sheet.lock().count("wipe n3") == 0 {
        assert!(begun.elapsed() < TIMEOUT, "it is replaced");
        std::thread::yield_now();
    }
    ticker.retire();
    let applied = waiting.join().expect("no panic").expect("it is out, at least");
    drop(ticker);
    assert!(!applied.bit && begun.elapsed() < TIMEOUT / 2, "{applied:?}");
    assert!(scene.records.lock().is_empty(), "nobody wants to know any more");
}

#[test]
fn an_appointment_outlives_the_tool_that_made_it() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    for (json, secs) in [
        (r#"{"fault":"partition","shape":"one n1"}"#, 0),
        (r#"{"fault":"pause","target":"n2"}"#, 3600),
    ] {
        let lasting = Duration::from_secs(secs);
        assert!(nemesis.inject(&fault(json), Some(lasting)).expect("applies").bit);
    }
    drop(nemesis);
    let mut nemesis = scene.nemesis();
    let left: Vec<Option<u64>> = nemesis.in_force().iter().map(|fault| fault.left_ms).collect();
    assert!(
        left[0] == Some(0) && left[1].is_some_and(|left| left > 3_000_000),
        "{left:?}"
    );
    nemesis.tick();
    assert_eq!(nemesis.in_force().len(), 1, "the first was due");
    assert!(
        scene
            .sheet
            .lock()
            .links
            .as_ref()
            .is_some_and(nemesis::LinkMatrix::is_good)
    );
    assert_eq!(scene.sheet.lock().states[&n(2)], NodeState::Paused);
}

#[test]
fn a_crash_loop_takes_effect_on_a_machine_slower_than_its_period() {
    let scene = Scene::new(5);
    let mut nemesis = scene.nemesis();
    // Killing three nodes takes much longer than their down time.
    scene.sheet.lock().slow = Duration::from_millis(20);
    let looping = nemesis
        .inject(
            &fault(r#"{"fault":"crash-loop","target":"n1,n2,n3","up":"100ms","down":"5ms"}"#),
            None,
        )
        .expect("begins");
    assert!(looping.bit && looping.seen.len() == 3, "{looping:?}");
    assert_eq!(scene.sheet.lock().done, ["kill n1", "kill n2", "kill n3"]);
    scene.ticks_until(&mut nemesis, "each dies again", |_, sheet| {
        (1..=3).all(|node| sheet.count(&format!("kill n{node}")) > 2)
    });
    nemesis.heal().expect("heals");

    // Undoing another fault is verified against the state that was enforced, even if the crash loop has
    // changed phase since.
    nemesis
        .inject(
            &fault(r#"{"fault":"crash-loop","target":"n1","up":"5ms","down":"5ms"}"#),
            None,
        )
        .expect("begins");
    for _ in 0..10 {
        let paused = nemesis.inject(&fault(r#"{"fault":"pause","target":"n1"}"#), None);
        let undone = nemesis.undo(paused.expect("pauses").id).expect("undoes");
        assert!(undone.healed, "{undone:?}");
    }
    let healed = nemesis.heal().expect("heals");
    assert!(healed.healed, "{healed:?}");
    assert!((1..=5).all(|node| scene.sheet.lock().is_alive(&n(node))));
    assert_eq!(scene.crashes(), [], "who is killed has not crashed");
}

#[test]
fn every_turn_of_a_rolling_restart_is_looked_at() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    let rolling = nemesis
        .inject(
            &fault(r#"{"fault":"restart","target":"all","rolling":"5ms"}"#),
            None,
        )
        .expect("begins");
    assert!(rolling.bit && !rolling.over, "{rolling:?}");
    scene.ticks_until(&mut nemesis, "it ends", |nemesis, _| {
        nemesis.in_force().is_empty()
    });
    let records = scene.records.lock();
    let Some(Record::Undone(ended)) = records.last() else {
        panic!("{records:?}");
    };
    assert!(ended.healed, "{ended:?}");
    let seen: Vec<String> = ended.seen.iter().map(ToString::to_string).collect();
    for expected in [
        "n2 is dead",
        "n3 is dead",
        "n1 is running",
        "n2 is running",
        "n3 is running",
    ] {
        assert!(seen.iter().any(|seen| seen == expected), "{expected}: {seen:?}");
    }
}

#[test]
fn a_rolling_restart_that_ends_early_reports_the_skipped_nodes() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    let rolling = nemesis.inject(
        &fault(r#"{"fault":"restart","target":"all","rolling":"1h"}"#),
        None,
    );
    let ended = nemesis.undo(rolling.expect("begins").id).expect("ends");
    let seen: Vec<String> = ended.seen.iter().map(ToString::to_string).collect();
    for node in ["n2", "n3"] {
        let left_out = format!("{node}: not restarted: the rolling restart ended before its turn");
        assert!(seen.contains(&left_out), "{seen:?}");
    }
}

#[test]
fn in_the_smallest_clusters_a_majority_is_killed_and_brought_back() {
    for (nodes, majority) in [(1, 1), (2, 2), (3, 2), (4, 3)] {
        let scene = Scene::new(nodes);
        let mut nemesis = scene.nemesis();
        let killed = nemesis
            .inject(&fault(r#"{"fault":"kill","target":"majority"}"#), None)
            .expect("kills");
        assert!(killed.bit && killed.seen.len() == majority, "{nodes}: {killed:?}");
        let alive = (1..=nodes).filter(|node| scene.sheet.lock().is_alive(&n(*node)));
        assert_eq!(alive.count(), nodes - majority);
        assert!(nemesis.heal().expect("heals").healed, "{nodes}");
    }
}

#[test]
fn everything_is_journalled_before_it_is_done() {
    for json in [
        r#"{"fault":"partition","shape":"halves"}"#,
        r#"{"fault":"kill","target":"all"}"#,
        r#"{"fault":"pause","target":"one"}"#,
        r#"{"fault":"restart","target":"n1"}"#,
        r#"{"fault":"crash-loop","target":"n1","up":"1s","down":"1s"}"#,
        r#"{"fault":"damage","target":"n1","damage":{"kind":"truncate","bytes":1}}"#,
        REPLACE,
    ] {
        let scene = Scene::new(3);
        let mut nemesis = scene.nemesis();
        scene.sheet.lock().journal = Some(scene.journal());
        let applied = nemesis.inject(&fault(json), None).expect("applies");
        assert!(
            applied.bit && !scene.sheet.lock().done.is_empty(),
            "{json}: {applied:?}"
        );
        assert_eq!(holds(&scene.journal()), !applied.over, "{json}");
        assert!(nemesis.heal().expect("heals").healed, "{json}");
        assert!(!holds(&scene.journal()), "{json}");
    }
}

#[test]
fn the_leader_is_who_leads_when_the_fault_strikes() {
    let scene = Scene::new(5);
    let mut nemesis = scene.nemesis();
    let killed = nemesis
        .inject(&fault(r#"{"fault":"kill","target":"leader"}"#), None)
        .expect("kills");
    assert!(killed.bit && killed.description == "n1", "{killed:?}");
    let paused = nemesis
        .inject(&fault(r#"{"fault":"pause","target":"followers"}"#), None)
        .expect("pauses");
    assert_eq!(paused.description, "n2, n3, n4, n5");
    assert!(nemesis.heal().expect("heals").healed);

    let slow = nemesis::plan::specs_named("slow-leader").expect("a name");
    let slowed = nemesis.inject(&slow[0], None).expect("slows it");
    assert!(slowed.bit && slowed.seen.len() == 8, "{slowed:?}");
    let links = scene.sheet.lock().links.clone().expect("laid");
    for (from, to, link) in links.pairs() {
        let hit = [from, to].contains(&&n(1));
        assert_eq!(link.delay.is_some(), hit, "{from} -> {to}: {link}");
    }
    let cut = nemesis
        .inject(&fault(r#"{"fault":"partition","shape":"leader"}"#), None)
        .expect("cuts");
    assert!(cut.bit && cut.effect.links.len() == 8, "{cut:?}");
    assert!(nemesis.heal().expect("heals").healed);
}

#[test]
fn who_is_added_is_removed_again() {
    let scene = Scene::new(3);
    let mut nemesis = scene.nemesis();
    scene.store.members.lock().remove("n2");
    let added = nemesis
        .inject(
            &fault(r#"{"fault":"membership","target":"n2","change":"add"}"#),
            None,
        )
        .expect("adds");
    assert!(added.bit && !added.over && scene.store.has(&n(2)), "{added:?}");
    let undone = nemesis.undo(added.id).expect("removes");
    assert!(undone.healed && !scene.store.has(&n(2)), "{undone:?}");
    assert!(scene.sheet.lock().done.is_empty(), "its process is left alone");
}
