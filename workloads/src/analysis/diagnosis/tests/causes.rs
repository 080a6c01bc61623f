//! An example of every cause, and faults that must not change it.

use super::CauseKind::*;
use super::*;

/// The start of every example, in milliseconds.
const T: i64 = 100_000;
const ALL: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

impl Run {
    fn led(model: &str) -> Self {
        let mut run = Self::new(model, ALL.len());
        run.role(0, "n1", "leader", 1);
        run
    }

    fn inject(&mut self, kind: &str, node: &str, span: (i64, i64)) -> &mut Self {
        if matches!(kind, "kill" | "pause" | "power-failure") {
            return self.stop(kind, &[node], span);
        }
        let fault = nemesis::plan::specs_named(kind)
            .unwrap_or_else(|| panic!("no fault {kind}"))
            .remove(0);
        let mut fault = serde_json::to_value(fault).expect("JSON");
        let effect = match kind {
            "wipe" => json!({"processes": {node: {"process": "kill"}}}),
            "disk-error" | "slow-disk" | "bit-flip" => json!({"disks": {node: fault["disk"]}}),
            "clock" => json!({"clocks": {node: fault["clock"]}}),
            _ => json!({}),
        };
        fault["target"] = node.into();
        self.fault(span, fault, effect)
    }

    fn lost_appends(&mut self) -> &mut Self {
        for value in 1..=4 {
            self.append(T + 100 * value, "n1", "a", value);
        }
        self.load_over(T + 4000).get(T + 5000, "n2", "a", "1,")
    }

    fn stale_at(&mut self, node: &str) -> &mut Self {
        self.set(T, "n1", "k", 1).set(T + 10, "n1", "k", 2);
        self.get(T + 20, node, "k", 1).get(T + 30, node, "k", 2)
    }

    fn torn_start(&mut self) -> &mut Self {
        self.stop("power-failure", &["n2"], (T, T + 1000));
        self.lose(T + 1, "n2", &[("wal", "torn", T - 1000, T - 1000)])
            .crash(T + 1100, "n2")
    }
}

/// A run with this cause. No client uses n5.
fn example(cause: CauseKind) -> Run {
    let mut run = Run::led("kv");
    let (after, during) = ((T + 500, T + 1000), (T + 150, T + 1000));
    match cause {
        UnsyncedData | UnsyncedName => {
            let lost = if cause == UnsyncedData { "writes" } else { "rename" };
            run.lost_appends().stop("power-failure", &ALL, after).lose(
                T + 501,
                "n1",
                &[("log", lost, T + 200, T + 400)],
            )
        }
        TornWrite => {
            run.errors.push("FATAL data/wal: bad checksum".to_owned());
            run.torn_start()
        }
        IgnoredDiskError => run.lost_appends().inject("disk-error", "n1", during),
        DamagedFile => run.inject("wipe", "n2", after).crash(T + 1100, "n2"),
        BadRecovery => run.lost_appends().stop("kill", &ALL, after),
        LostInFailover => run
            .lost_appends()
            .stop("kill", &["n1"], after)
            .role(T + 900, "n2", "leader", 2),
        AdminOperation => run.lost_appends().inject("membership", "n1", during),
        ClockDependence => run.lost_appends().inject("clock", "n1", during),
        StaleRead => run.stale_at("n2"),
        CannotTell => run.torn_start(),
    }
    .clone()
}

#[test]
fn every_cause_is_stated_with_its_fact() {
    for (cause, _) in PREDICATES {
        let facts = example(cause).expect(cause).facts();
        assert!(facts.len() == 1 && !facts[0].is_empty(), "{cause:?}: {facts:?}");
    }
}

#[test]
fn irrelevant_fault_never_changes_a_cause() {
    let passing = [
        "kill",
        "pause",
        "power-failure",
        "wipe",
        "disk-error",
        "slow-disk",
        "membership",
    ];
    let (early, late, meanwhile) = ((2000, 3000), (T + 9000, T + 9500), (T - 50, T + 1050));
    let mut faults = vec![
        ("clock", "n1", late),
        ("bit-flip", "n2", late),
        ("bit-flip", "n5", early),
    ];
    for kind in passing {
        faults.extend(
            ALL.iter()
                .flat_map(|&node| [(kind, node, early), (kind, node, late)]),
        );
        faults.extend((kind != "membership").then_some((kind, "n5", meanwhile)));
    }
    for cause in PREDICATES.map(|(cause, _)| cause).into_iter().chain([CannotTell]) {
        let outcome = |it: &Diagnosis| (it.cause, it.summary.clone(), candidates(it), it.facts());
        let plain = example(cause).expect(cause);
        for &(kind, node, span) in &faults {
            // If all nodes restart, n5 is involved too.
            if plain.nodes.is_empty() && (span == meanwhile || (kind, span) == ("bit-flip", early)) {
                continue;
            }
            let disturbed = example(cause).inject(kind, node, span).diagnose_with(None);
            assert_eq!(
                outcome(&disturbed.expect("invalid")),
                outcome(&plain),
                "{kind} of {node} at {span:?}"
            );
        }
    }
}

#[test]
fn error_in_the_file_being_written_does_not_show_a_torn_write() {
    let mut run = Run::led("kv");
    run.errors
        .push("FATAL data/wal: entries are out of order".to_owned());
    run.stop("power-failure", &["n2"], (T, T + 1000));
    run.lose(T + 1, "n2", &[("wal", "torn", T - 10, T - 10)]);
    let open = run.crash(T + 1100, "n2").expect_open(&[TornWrite, BadRecovery]);
    assert_eq!(narrowed(&open, &["kill"]), BadRecovery);
    assert_eq!(narrowed(&open, &["power-failure", "torn-write"]), TornWrite);
}

#[test]
fn failure_that_needs_no_tear_is_not_called_a_torn_write() {
    for cause in [TornWrite, CannotTell] {
        let diagnosis = example(cause).expect(cause);
        assert_eq!(narrowed(&diagnosis, &["power-failure"]), CannotTell);
    }
}

#[test]
fn skewed_clock_may_explain_a_racing_cas() {
    let mut run = Run::led("kv");
    run.set(T, "n1", "k", 1)
        .write(T + 10, "n1", "cas", "k", json!([1, 2]))
        .write(T + 10, "n2", "cas", "k", json!([1, 3]));
    let open = (run.inject("clock", "n1", (T - 500, T + 500))).expect_open(&[ClockDependence]);
    assert_eq!(narrowed(&open, &[]), CannotTell);
    assert_eq!(narrowed(&open, &["partition"]), CannotTell);
    assert_eq!(narrowed(&open, &["clock"]), ClockDependence);
}

#[test]
fn membership_change_may_explain_a_stale_read() {
    let mut run = example(StaleRead);
    let open = (run.inject("membership", "n2", (T - 500, T + 500))).expect_open(&[AdminOperation, StaleRead]);
    assert_eq!(narrowed(&open, &[]), StaleRead);
    assert_eq!(narrowed(&open, &["partition"]), StaleRead);
    assert_eq!(narrowed(&open, &["membership"]), CannotTell);
}

#[test]
fn miss_after_a_restart_is_not_called_a_stale_read() {
    for kind in ["kill", "power-failure"] {
        for nodes in [&ALL[..], &["n1"], &["n2"]] {
            for span in [(T + 100, T + 900), (T - 900, T - 100)] {
                let mut run = Run::led("kv");
                run.set(T, "n1", "k", 1)
                    .set(T + 10, "n1", "k", 2)
                    .stop(kind, nodes, span);
                run.get(T + 1000, "n2", "k", 1).get(T + 1100, "n2", "k", 2);
                let open = run.expect_open(&[StaleRead]);
                assert!(open.facts()[0].contains("after a restart"), "{open:?}");
                assert_eq!(narrowed(&open, &[kind]), CannotTell);
                // The repair may take long.
                run.set(T + 9000, "n1", "k", 3).get(T + 9010, "n2", "k", 2);
                run.get(T + 9020, "n2", "k", 3).expect_open(&[StaleRead]);
                // The node already served while it lagged before the restart.
                run.set(1000, "n1", "j", 1).set(1010, "n1", "j", 2);
                run.get(1020, "n2", "j", 1)
                    .get(1030, "n2", "j", 2)
                    .expect(StaleRead);
            }
        }
    }
}

#[test]
fn node_that_goes_back_is_not_said_to_lag() {
    let run = |witness: &str| {
        let mut run = Run::led("kv");
        for key in ["k", "unread"] {
            run.set(T, "n1", key, 1).set(T + 10, "n1", key, 2);
        }
        run.get(T + 20, witness, "k", 2);
        run.get(T + 30, "n2", "unread", 1).get(T + 40, "n2", "k", 1);
        run.get(T + 50, "n2", "unread", 2).get(T + 60, "n2", "k", 2);
        run
    };
    run("n3").expect(StaleRead);
    let open = run("n2").expect_open(&[StaleRead]);
    assert!(open.facts()[0].contains("had returned before"), "{open:?}");
}

#[test]
fn loss_during_a_fault_is_not_blamed_on_it_without_evidence() {
    let mut run = Run::led("kv");
    run.stop("pause", &["n1"], (T, T + 5000))
        .role(T + 50, "n2", "leader", 2);
    let mut kept = String::new();
    for value in 1..=30 {
        run.append(T + 100 * value, "n1", "a", value);
        kept.extend((value != 20).then(|| format!("{value},")));
    }
    run.load_over(T + 7000).get(T + 8000, "n2", "a", kept);
    let open = run.expect_open(&[LostInFailover]);
    assert!(open.fault.is_none());
    assert_eq!(narrowed(&open, &[]), CannotTell);
}

#[test]
fn file_that_was_never_synced_does_not_explain_a_late_loss() {
    let mut run = Run::led("kv");
    let mut kept = String::new();
    for value in 1..=30 {
        run.append(100 * value, "n1", "a", value);
        kept.extend((value < 29).then(|| format!("{value},")));
    }
    run.stop("power-failure", &ALL, (3050, 4000))
        .lose(3051, "n1", &[("stats", "file", 0, 3000)]);
    run.load_over(5000)
        .get(5100, "n1", "a", kept)
        .expect_open(&[UnsyncedData, BadRecovery]);
}

#[test]
fn node_that_has_later_revisions_skipped_the_write_that_it_lacks() {
    let run = |witness: &str, read_at: i64, last_revision: i64| {
        let mut run = Run::led("kv");
        for (at, key, value, revision) in [(10, "k", 4, 1), (20, "k", 5, 2), (30, "other", 1, last_revision)]
        {
            run.set(at, "n1", key, value);
            run.events.last_mut().expect("a completion").1["rev"] = revision.into();
        }
        run.get(read_at, witness, "other", 1)
            .get(50, "n2", "k", 4)
            .get(60, "n1", "k", 5)
            .load_over(70);
        run.note(
            80,
            json!({"event": "over", "unread": 0, "replicas": [{"node": "n1", "applied": 3, "hash": "a"}]}),
        );
        run
    };
    let class = |run: &mut Run| run.expect(CannotTell).summary.class;
    assert_eq!(class(&mut run("n2", 40, 3)), "divergence");
    // Another node's read, a concurrent read, a repeated revision and a restart each leave lag possible.
    for run in [
        &mut run("n3", 40, 3),
        &mut run("n2", 50, 3),
        &mut run("n2", 40, 2),
        run("n2", 40, 3).stop("kill", &["n2"], (43, 47)),
    ] {
        assert_eq!(class(run), "stale-read");
    }
}

#[test]
fn writes_that_the_new_leader_lost_are_not_blamed_on_the_failover() {
    let mut run = Run::led("kv");
    run.stop("pause", &["n1"], (100, 2000))
        .append(800, "n2", "a", 1)
        .role(900, "n2", "leader", 2);
    run.load_over(3000).get(3100, "n2", "a", Value::Null);
    run.expect_open(&[LostInFailover]);
}
