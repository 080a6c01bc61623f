//! Tests an example run for every cause: what experiments establish.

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
        self.get(T + 20, node, "k", 1).get(T + 3000, node, "k", 2)
    }

    fn torn_start(&mut self) -> &mut Self {
        self.stop("power-failure", &["n2"], (T, T + 1000));
        self.lose(T + 1, "n2", &[("wal", "torn", T - 1000, T - 1000)])
            .crash(T + 1100, "n2")
    }
}

/// Each cause, with the kind of fault that is needed for the failure in its `example` run.
const NEEDS: [(CauseKind, &str); 10] = [
    (UnsyncedData, "power-failure"),
    (UnsyncedName, "power-failure"),
    (TornWrite, "torn-write"),
    (IgnoredDiskError, "disk-error"),
    (DamagedFile, "wipe"),
    (BadRecovery, "kill"),
    (LostInFailover, "kill"),
    (AdminOperation, "membership"),
    (ClockDependence, "clock"),
    (StaleRead, "pause"),
];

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
        IgnoredDiskError => run.lost_appends().inject("disk-error", "n1", during),
        DamagedFile => run.inject("wipe", "n2", after).crash(T + 1100, "n2"),
        BadRecovery => run.lost_appends().stop("kill", &ALL, after),
        LostInFailover => run
            .lost_appends()
            .stop("kill", &["n1"], after)
            .role(T + 900, "n2", "leader", 2),
        AdminOperation => run.lost_appends().inject("membership", "n1", during),
        ClockDependence => run.lost_appends().inject("clock", "n1", during),
        StaleRead => run.stale_at("n2").stop("pause", &["n2"], (T - 500, T + 15)),
        TornWrite | CannotTell => run.torn_start(),
    }
    .clone()
}

#[test]
fn only_experiments_show_a_cause() {
    for (cause, kind) in NEEDS {
        let diagnosis = example(cause).expect_open();
        assert_eq!(narrowed(&diagnosis, &[kind]), cause);
        assert_eq!(narrowed(&diagnosis, &[]), CannotTell, "{cause:?}");
        assert_eq!(narrowed(&diagnosis, &["delay"]), CannotTell, "{cause:?}");
    }
}

#[test]
fn failure_that_needs_two_kinds_of_harm_has_no_cause() {
    let diagnosis = example(DamagedFile).expect_open();
    assert_eq!(narrowed(&diagnosis, &["wipe", "partition"]), DamagedFile);
    assert_eq!(narrowed(&diagnosis, &["wipe", "membership"]), CannotTell);
}

#[test]
fn actions_since_the_last_good_start_are_listed() {
    let mut run = Run::led("kv");
    for (at, name) in [
        (1000, "compact"),
        (5000, "defragment"),
        (6000, "defragment"),
        (9500, "backup"),
    ] {
        let fault = json!({"fault": "action", "name": name, "target": "n3"});
        run.fault((at, at + 100), fault, json!({}));
    }
    run.stop("kill", &["n3"], (2000, 2500)).set(3000, "n3", "k", 1);
    run.set(8000, "n3", "k", 2).stop("kill", &["n3"], (9000, 9100));
    let diagnosis = run.crash(9200, "n3").expect_open();
    let listed = diagnosis
        .lasting_faults
        .iter()
        .map(|it| (&*it.family, it.from_ns / MS as u64));
    assert_eq!(Vec::from_iter(listed), [("defragment", 6000)]);
    assert!(diagnosis.fault.is_none());
    assert_eq!(narrowed(&diagnosis, &["defragment", "kill"]), AdminOperation);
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
    for (cause, needed) in NEEDS {
        let outcome = |it: &Diagnosed| (it.cause, it.summary.clone(), narrowed(it, &[needed]));
        let plain = example(cause).diagnose_with(None).expect("invalid");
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
    run.stop("power-failure", &["n2"], (T, T + 1000));
    run.lose(T + 1, "n2", &[("wal", "torn", T - 10, T - 10)]);
    let open = run.crash(T + 1100, "n2").expect_open();
    assert_eq!(narrowed(&open, &["kill"]), BadRecovery);
    assert_eq!(narrowed(&open, &["torn-write"]), TornWrite);
}

#[test]
fn failure_that_needs_no_tear_is_not_called_a_torn_write() {
    for cause in [TornWrite, CannotTell] {
        let diagnosis = example(cause).expect_open();
        assert_eq!(narrowed(&diagnosis, &["power-failure"]), CannotTell);
    }
}

#[test]
fn skewed_clock_may_explain_a_racing_cas() {
    let mut run = Run::led("kv");
    run.set(T, "n1", "k", 1)
        .write(T + 10, "n1", "cas", "k", json!([1, 2]))
        .write(T + 10, "n2", "cas", "k", json!([1, 3]));
    let open = (run.inject("clock", "n1", (T - 500, T + 500))).expect_open();
    assert_eq!(narrowed(&open, &[]), CannotTell);
    assert_eq!(narrowed(&open, &["partition"]), CannotTell);
    assert_eq!(narrowed(&open, &["clock"]), ClockDependence);
}

#[test]
fn restart_does_not_show_the_cause_of_a_stale_read() {
    let mut run = Run::led("kv");
    run.stale_at("n2").stop("kill", &["n2"], (T + 12, T + 15));
    let diagnosis = run.expect_open();
    assert_eq!(diagnosis.summary.class, "stale-read");
    assert_eq!(narrowed(&diagnosis, &["kill"]), CannotTell);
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
    let open = run.expect_open();
    assert!(open.fault.is_none());
    assert_eq!(narrowed(&open, &[]), CannotTell);
}
