//! Tests which read a diagnosis uses to date a failure, and which restarts and earlier faults it lists.

use super::*;

const ALL: [&str; 3] = ["n1", "n2", "n3"];

fn missed_at_ms(run: &mut Run) -> u64 {
    run.expect_open()
        .diagnosis
        .example
        .expect("a missed write")
        .missed_at
        .0
        / MS as u64
}

/// n2 acknowledges a write at second 3, which the final read at second 20 misses.
fn lost_write() -> Run {
    let mut run = Run::new("kv", 3);
    run.set(3000, "n2", "k", 7).load_over(19_000);
    run.get(20_000, "n1", "k", Value::Null);
    run
}

#[test]
fn loss_is_dated_by_the_first_miss_after_which_the_write_never_returned() {
    let mut run = lost_write();
    assert_eq!(missed_at_ms(run.get(9000, "n3", "k", Value::Null)), 9001);
    assert_eq!(missed_at_ms(run.get(3500, "n1", "k", Value::Null)), 3501);
    assert_eq!(missed_at_ms(run.get(4000, "n2", "k", 7)), 9001);
}

#[test]
fn miss_at_a_paused_node_is_shown_but_does_not_date_a_loss() {
    let mut run = lost_write();
    run.stop("pause", &["n3"], (2000, 5000))
        .get(4000, "n3", "k", Value::Null);
    assert_eq!(missed_at_ms(&mut run), 20_001);
    assert_eq!(
        run.expect_open()
            .diagnosis
            .example
            .expect("a missed write")
            .proof
            .len(),
        3
    );
}

#[test]
fn proof_is_about_the_write_that_was_missed_first() {
    for key in ["a", "z"] {
        let mut run = lost_write();
        run.set(3100, "n2", key, 1).get(3500, "n1", key, Value::Null);
        assert_eq!(missed_at_ms(run.get(21_000, "n1", key, Value::Null)), 3501);
    }
}

#[test]
fn overwritten_write_is_lost_only_with_several_misses_and_no_newer_survivor() {
    let mut run = Run::new("kv", 3);
    run.role(0, "n2", "leader", 1).set(4300, "n2", "k", 1);
    run.stop("kill", &ALL, (5000, 5200));
    run.get(7700, "n2", "k", Value::Null).set(7900, "n2", "k", 3);
    assert_eq!(fates(&run.expect_open()), [0, 0, 0, 1]);

    let lost = run.get(7800, "n2", "k", Value::Null).expect_open();
    assert_eq!(fates(&lost), [1, 0, 0, 0]);
    assert!(lost.extent[0].starts_with("1 write went missing after a restart, until overwritten"));
    assert_eq!(
        lost.diagnosis.example.expect("a missed write").fate,
        "missing until it was overwritten"
    );

    run.set(4000, "n2", "older", 1).get(8300, "n2", "older", 1);
    assert_eq!(fates(&run.expect_open()), [1, 0, 0, 0]);
    run.set(4800, "n2", "newer", 1).get(8400, "n2", "newer", 1);
    assert_eq!(fates(&run.expect_open()), [0, 0, 0, 1]);
}

#[test]
fn last_restart_is_the_last_one_before_the_miss() {
    let restarts = |run: &mut Run| run.expect_open().restarts.concat();
    let mut run = lost_write();
    run.stop("kill", &["n2"], (1000, 1500))
        .stop("kill", &["n2"], (6000, 6500));
    assert_eq!(restarts(&mut run), "n2 last restarted after its kill at 6.000 s");
    run.stop("kill", &["n2"], (30_000, 30_500));
    assert!(restarts(&mut run).ends_with("6.000 s, apart from restarts after the failure"));
    let killed = json!({"processes": {"n2": {"process": "kill"}}});
    run.fault((8000, 8500), json!({"fault": "wipe", "target": "n2"}), killed);
    assert!(restarts(&mut run).starts_with("n2 last restarted after its wipe at 8.000 s"));
    run.stop("kill", &["n2"], (18_000, 25_000));
    assert_eq!(restarts(&mut run), "n2's kill at 18.000 s was still active");
}

#[test]
fn kill_that_begins_during_the_miss_is_no_restart_of_the_reader() {
    let mut run = lost_write();
    run.stop("kill", &["n1"], (20_001, 21_000));
    assert_eq!(run.expect_open().restarts, [""; 0]);
}

#[test]
fn upgrade_and_needed_faults_stay_in_view_after_later_restarts() {
    let mut run = lost_write();
    let killed = json!({"processes": {"n2": {"process": "kill"}}});
    run.fault((100, 200), json!({"fault": "upgrade", "target": "n2"}), killed);
    run.stop("pause", &["n3"], (300, 400))
        .stop("pause", &["n3"], (25_000, 26_000));
    run.stop("kill", &ALL, (1000, 1500));
    for node in ALL {
        run.get(2000, node, "k", Value::Null);
    }
    let starts = |it: &Diagnosis| Vec::from_iter(it.lasting_faults.iter().map(|it| it.from_ns / MS as u64));
    let diagnosis = run.expect_open();
    assert_eq!(starts(&diagnosis), [100]);
    assert_eq!(starts(&reduced(&diagnosis, &["pause"], None)), [100, 300]);
}
