//! Tests of the diagnosis, on small histories that the checker finds invalid.

mod causes;
mod moment;

use std::ops::Deref;

use checker::{CheckOptions, Verdict};
use ordeal_judge::results::AnomalyRecord;
use ordeal_judge::{Baseline, CheckedRun, Conduct, Coverage, Finding, Timeline, incidents};
use ordeal_model::{Contrast, Signature};
use serde_json::{Value, json};

use super::*;
use crate::made_up::{MS, Run};

/// A diagnosis, with what the judge has said, and the run to add experiments to.
struct Diagnosed {
    diagnosis: Diagnosis,
    signature: Signature,
    may_be: BTreeSet<String>,
    run: Run,
    more: Option<&'static str>,
}

impl std::fmt::Debug for Diagnosed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.diagnosis.fmt(f)
    }
}

impl Deref for Diagnosed {
    type Target = Diagnosis;

    fn deref(&self) -> &Diagnosis {
        &self.diagnosis
    }
}

impl Run {
    pub(super) fn append(&mut self, at: i64, node: &str, key: &str, value: i64) -> &mut Self {
        self.write(at, node, "append", key, format!("{value},").into())
    }

    pub(super) fn crash(&mut self, at: i64, node: &str) -> &mut Self {
        self.note(
            at,
            json!({"event": "crashed", "node": node, "status": {"exited": 1}}),
        )
    }

    /// Calls `examine` with the run's failure, if it has one. `more` is the kind of a further finding.
    fn with_failure<T>(
        &mut self,
        more: Option<&str>,
        examine: impl FnOnce(&Breakage<'_>, &checker::Analysis) -> T,
    ) -> Option<T> {
        let history = self.history();
        let analysis = checker::check(&history, &CheckOptions::default()).expect("checked");
        let (conduct, baseline) = (Conduct::of(&history), Baseline::Control(Some(&Contrast::Skipped)));
        let (incidents, _) = incidents(
            &history,
            &conduct,
            &Coverage::of(&history),
            baseline,
            Vec::new(),
            |_| None,
        );
        let mut findings = Vec::from_iter(incidents.into_iter().map(|incident| incident.finding));
        findings.extend(more.map(|kind| AnomalyRecord {
            kind: kind.to_owned(),
            sentence: String::new(),
        }));
        let timeline = Timeline::of(&history, &conduct);
        let failure = Breakage::of(&history, Some(&analysis.verdict), &conduct, &timeline, &findings)?;
        Some(examine(&failure, &analysis))
    }

    fn diagnose_with(&mut self, more: Option<&'static str>) -> Option<Diagnosed> {
        let run = self.clone();
        self.with_failure(more, |failure, _| Diagnosed {
            diagnosis: Diagnosis::of(failure),
            signature: failure.signature.clone(),
            may_be: failure.may_be.clone(),
            run,
            more,
        })
    }

    /// Diagnoses the run, and asserts that no cause is stated without experiments.
    #[track_caller]
    fn expect_open(&mut self) -> Diagnosed {
        let diagnosed = self.diagnose_with(None).expect("an invalid run");
        assert!(!diagnosed.has_cause() && diagnosed.files.is_empty() && diagnosed.fault.is_none());
        diagnosed
    }
}

/// The diagnosis, once experiments have shown that the failure needs these kinds of fault, and the loss of `file`.
fn reduced(diagnosed: &Diagnosed, needed: &[&str], file: Option<&str>) -> Diagnosis {
    let (mut diagnosis, needed) = (
        diagnosed.diagnosis.clone(),
        needed.iter().map(|&kind| kind.to_owned()).collect(),
    );
    let add = |failure: &Breakage<'_>, _: &_| diagnosis.add_experiments(failure, (&needed, file), true);
    diagnosed.run.clone().with_failure(diagnosed.more, add);
    diagnosis
}

fn narrowed(diagnosed: &Diagnosed, needed: &[&str]) -> CauseKind {
    reduced(diagnosed, needed, None).cause
}

/// The numbers of lost, diverged, hidden and undecided writes.
fn fates(diagnosis: &Diagnosis) -> [u64; 4] {
    [
        &diagnosis.lost,
        &diagnosis.diverged,
        &diagnosis.hidden,
        &diagnosis.undecided,
    ]
    .map(|extent| extent.as_ref().map_or(0, |extent| extent.count))
}

fn files(diagnosis: &Diagnosis) -> Vec<String> {
    diagnosis.files.iter().map(DecisiveFile::sentence).collect()
}

/// Of four appends to two keys, the three from second 5 on are missing in the final reads at second 20.
fn three_lost(nodes: usize) -> Run {
    let mut run = Run::new("kv", nodes);
    run.append(1000, "n1", "a", 1).append(5000, "n1", "a", 2);
    run.append(5500, "n1", "b", 1).append(5900, "n1", "b", 2);
    run.load_over(19_000);
    run.get(20_000, "n1", "a", "1,")
        .get(20_010, "n1", "b", Value::Null);
    run
}

#[test]
fn beginning_of_an_interrupted_write_is_not_blamed_on_another_write() {
    let diagnose = |earlier: &str, interrupted: i64, fault: &str| {
        let mut run = Run::new("kv", 1);
        run.operation(10, "n1", ("set", "k"), json!(41), (earlier, json!(41)))
            .set(20, "n1", "k", 7);
        run.fault(
            (100, 200),
            json!({"fault": "clients", "clients": {"kind": fault}, "target": "all"}),
            json!({}),
        );
        run.operation(
            110,
            "n1",
            ("set", "k"),
            json!(interrupted),
            ("info", json!(interrupted)),
        );
        run.get(120, "n1", "k", 41).expect_open()
    };
    let hints_at = |it: &Diagnosis, words| it.hint.as_ref().is_some_and(|hint| hint.contains(words));
    let truncated = diagnose("fail", 410, "hang-up");
    assert!(hints_at(&truncated, "incomplete request"), "{truncated:?}");
    assert!(
        truncated
            .explanation
            .as_ref()
            .is_some_and(|it| it.contains("the set 410"))
    );
    assert!(hints_at(&diagnose("ok", 410, "hang-up"), "the set 410"));
    assert!(hints_at(&diagnose("fail", 510, "hang-up"), "`fail`"));
    assert!(hints_at(&diagnose("fail", 410, "lost-reply"), "`fail`"));
}

#[test]
fn cas_that_does_not_compare_is_no_lost_write() {
    let mut run = Run::new("kv", 1);
    for (key, at) in [("a", 100), ("b", 200), ("c", 300)] {
        run.write(at, "n1", "set", key, json!(1))
            .write(at + 10, "n1", "set", key, json!(2));
        run.get(at + 20, "n1", key, 2)
            .write(at + 30, "n1", "cas", key, json!([1, 3]));
        run.get(at + 40, "n1", key, 3);
    }
    assert_eq!(run.expect_open().signature.what, "wrong-cas");
    run.write(400, "n1", "set", "d", json!(1))
        .load_over(450)
        .get(500, "n1", "d", Value::Null);
    assert_eq!(run.expect_open().signature.what, "lost-write");
}

#[test]
fn write_that_a_later_fault_lost_is_not_said_to_need_no_fault() {
    // The first read already breaks the history. Only the reads after the kill show that a write is gone.
    let mut run = Run::new("kv", 1);
    run.set(1000, "n1", "a", 1)
        .get(1100, "n1", "a", Value::Null)
        .get(1200, "n1", "a", 1);
    run.append(5900, "n1", "b", 1).get(5950, "n1", "b", "1,");
    run.stop("kill", &["n1"], (6000, 7000)).load_over(19_000);
    run.get(20_000, "n1", "a", 1).get(20_010, "n1", "b", Value::Null);
    let finding = finding_before(&mut run, 6000);
    assert_eq!(finding.signature.to_string(), "lost-write");
    assert_eq!(Vec::from_iter(finding.circumstances.nearest_faults), ["kill"]);
}

#[test]
fn stale_miss_before_a_fault_does_not_date_a_divergence() {
    let mut run = Run::new("kv", 3);
    run.append(1000, "n1", "a", 1)
        .get(1100, "n2", "a", Value::Null)
        .get(1200, "n2", "a", "1,");
    run.append(5900, "n1", "b", 1).get(5950, "n2", "b", Value::Null);
    run.stop("kill", &["n1"], (6000, 7000)).load_over(19_000);
    run.get(20_000, "n1", "b", Value::Null)
        .get(20_010, "n2", "b", "1,")
        .get(21_000, "n1", "b", Value::Null);
    let finding = finding_before(&mut run, 6000);
    assert_eq!(finding.signature.to_string(), "divergence");
    assert_eq!(Vec::from_iter(finding.circumstances.nearest_faults), ["kill"]);
}

#[test]
fn failed_start_follows_the_fault_that_stopped_its_node() {
    let nearest_faults = |run: &mut Run| {
        let finding = run.with_failure(None, first_finding).expect("an invalid run");
        Vec::from_iter(finding.circumstances.nearest_faults)
    };
    let mut run = Run::new("kv", 3);
    run.set(10, "n1", "k", 1)
        .stop("power-failure", &["n1"], (1000, 1200));
    run.stop("kill", &["n3"], (1500, 2000)).crash(3000, "n1");
    assert_eq!(nearest_faults(&mut run), ["kill", "power-failure"]);
    assert_eq!(nearest_faults(run.get(2500, "n1", "k", 1)), ["kill"]);
}

fn first_finding(failure: &Breakage<'_>, analysis: &checker::Analysis) -> Finding {
    let (history, conduct) = (failure.run.history, failure.run.conduct);
    let (incidents, _) = incidents(
        history,
        conduct,
        &Coverage::of(history),
        Baseline::SameRequest,
        Vec::new(),
        |_| None,
    );
    let checked = CheckedRun {
        history,
        analysis: Some(analysis),
        conduct,
        incidents: &incidents,
        has_proved_part: false,
        failure,
        known: &[],
        program: None,
        options: CheckOptions::default(),
    };
    checked.findings().0.remove(0)
}

/// The first finding of a run whose history is not linearizable before `ms`.
fn finding_before(run: &mut Run, ms: u64) -> Finding {
    let first = run.with_failure(None, |failure, analysis| {
        let Verdict::Illegal(found) = &analysis.verdict else {
            panic!("{analysis:?}");
        };
        assert!(found.prefix.last_time < Nanos(ms * MS as u64), "{found:?}");
        first_finding(failure, analysis)
    });
    first.expect("an invalid run")
}

#[test]
fn signature_says_lost_only_if_a_later_read_shows_it() {
    let mut read_once = Run::new("kv", 1);
    read_once
        .set(0, "n1", "k", 1)
        .get(10, "n1", "k", Value::Null)
        .load_over(19_000);
    let signature = |mut run: Run| {
        run.diagnose_with(None)
            .expect("an invalid run")
            .signature
            .to_string()
    };
    assert_eq!(
        [read_once, three_lost(1)].map(signature),
        ["stale-read", "lost-write"]
    );
}

#[test]
fn a_valid_run_has_no_diagnosis() {
    let mut run = Run::new("kv", 1);
    assert!(
        run.set(0, "n1", "k", 1)
            .get(5, "n1", "k", 1)
            .diagnose_with(None)
            .is_none()
    );
}

#[test]
fn lost_writes_are_counted_over_all_keys() {
    let mut run = three_lost(1);
    run.stop("pause", &["n1"], (2000, 2500))
        .stop("power-failure", &["n1"], (6000, 7000));
    let noise = [
        ("journal", "writes", 4990, 5900),
        ("pid", "file", -50, -50),
        ("stats", "writes", 100, 200),
    ];
    run.lose(6001, "n1", &noise);
    run.stop("kill", &["n1"], (9000, 9500))
        .stop("power-failure", &["n1"], (12_000, 13_000));
    run.lose(12_001, "n1", &[("other", "writes", 4000, 11_000)]);
    run.operation(18_000, "n1", ("append", "a"), json!("3,"), ("info", json!("3,")));
    let diagnosis = reduced(&run.expect_open(), &["power-failure"], Some("other"));
    assert_eq!(diagnosis.summary.class, "lost-after-power-failure");
    assert_eq!(
        diagnosis.headline.as_deref(),
        Some("Lost 3 of 4 acknowledged writes")
    );
    assert_eq!(
        diagnosis.extent,
        ["3 writes never came back (acknowledged from 5.001 to 5.901 s, missed via n1)"]
    );
    assert_eq!(
        files(&diagnosis),
        ["n1: `other` lost 36 bytes that were written from 4.00 s to 11.00 s and not synced"]
    );
    assert_eq!(diagnosis.fault.expect("needed").from_ns, 12_000 * MS as u64);
    let read = diagnosis.first_wrong_read.expect("a read");
    let time = |index: u64| run.events[index as usize].0;
    assert_eq!(
        (time(read.index), time(read.indeterminate[0]), read.leader),
        (20_000, 18_000, None)
    );
}

#[test]
fn file_is_named_only_if_experiments_need_its_loss() {
    let mut run = three_lost(1);
    let lost = [("access", "file", 900, 5900), ("manifest", "rename", 4000, 4000)];
    let open = run
        .stop("power-failure", &["n1"], (6000, 7000))
        .lose(6001, "n1", &lost)
        .expect_open();
    for (needed, file, cause) in [
        ("kill", None, CauseKind::BadRecovery),
        ("power-failure", None, CauseKind::CannotTell),
        ("power-failure", Some("access"), CauseKind::UnsyncedData),
        ("power-failure", Some("manifest"), CauseKind::UnsyncedName),
    ] {
        let diagnosis = reduced(&open, &[needed], file);
        assert_eq!(diagnosis.cause, cause);
        assert_eq!(diagnosis.files.first().map(|it| &*it.file.path), file);
    }
}

#[test]
fn example_is_the_last_write_that_the_read_missed() {
    let mut run = Run::new("kv", 1);
    run.set(10, "n1", "k", 1)
        .set(20, "n1", "k", 2)
        .set(30, "n1", "k", 3)
        .load_over(40);
    let example = run
        .get(50, "n1", "k", Value::Null)
        .expect_open()
        .diagnosis
        .example;
    assert_eq!(
        run.history()
            .operation(example.expect("a missed write").write)
            .input(),
        3_i64.into()
    );
}

#[test]
fn experiments_tell_a_restart_from_a_failover_by_the_nodes_that_the_fault_hit() {
    let led = || {
        let mut run = three_lost(3);
        run.role(0, "n1", "leader", 1);
        run
    };
    let shown = |run: &mut Run, kind| narrowed(&run.expect_open(), &[kind]);
    let all = ["n1", "n2", "n3"];
    assert_eq!(
        shown(led().stop("kill", &all, (6000, 7000)), "kill"),
        CauseKind::BadRecovery
    );
    for kind in ["kill", "pause"] {
        let mut run = led();
        run.stop(kind, &["n1"], (6000, 9000))
            .role(7000, "n2", "leader", 2);
        assert_eq!(shown(&mut run, kind), CauseKind::LostInFailover);
        let read = run.expect_open().diagnosis.first_wrong_read.expect("a read");
        assert_eq!(read.leader.as_deref(), Some("n2"));
    }
    for run in [
        led().stop("kill", &["n1"], (21_000, 22_000)),
        led().stop("kill", &["n3"], (6000, 7000)),
        // No leader is known, so the cause is unclear: n1 may have been a replica, or may have held the only copy.
        three_lost(3).stop("kill", &["n1"], (6000, 7000)),
    ] {
        assert_eq!(shown(run, "kill"), CauseKind::CannotTell);
    }
}

#[test]
fn a_write_that_appears_again_was_only_hidden() {
    let stale_at = |node| {
        let mut run = Run::new("kv", 3);
        run.role(0, "n1", "leader", 1)
            .set(10, "n1", "k", 1)
            .set(20, "n1", "k", 2);
        run.get(30, node, "k", 1).get(40, node, "k", 2);
        run
    };
    let diagnosis = stale_at("n2").expect_open();
    assert_eq!(
        (fates(&diagnosis), diagnosis.headline.clone()),
        ([0, 0, 1, 0], None)
    );
}

#[test]
fn an_isolated_node_proves_neither_a_loss_nor_a_survival() {
    // The old leader serves an old value until the key is overwritten.
    let mut run = Run::new("kv", 3);
    run.set(10, "n1", "k", 1).stop("pause", &["n1"], (100, 5000));
    run.set(2000, "n2", "k", 2)
        .get(5001, "n1", "k", 1)
        .set(5100, "n2", "k", 3);
    assert_eq!(fates(&run.expect_open()), [0, 0, 1, 0]);
    // The old leader, n1, returns a write that no other node has. The write is overwritten before the other nodes could
    // receive it, so its fate is undecided.
    let mut run = Run::new("kv", 3);
    run.set(10, "n1", "k", 1)
        .stop("pause", &["n1"], (100, 5000))
        .set(200, "n1", "k", 2);
    run.get(2000, "n2", "k", 1)
        .get(2100, "n3", "k", 1)
        .get(3000, "n1", "k", 2)
        .set(7000, "n2", "k", 3);
    let diagnosis = run.expect_open();
    assert_eq!(
        (fates(&diagnosis), &*diagnosis.summary.class),
        ([0, 0, 0, 1], "stale-read")
    );
    // The old leader accepts a second write, which is still missing after the recovery and so counts as lost.
    run.set(300, "n1", "j", 1).load_over(8000);
    for node in ["n1", "n2", "n3"] {
        run.get(8100, node, "j", Value::Null);
    }
    let diagnosis = run.expect_open();
    assert_eq!(
        (fates(&diagnosis), &*diagnosis.summary.class),
        ([1, 0, 0, 1], "lost-write")
    );
}

#[test]
fn followers_that_serve_their_copy_during_an_outage_have_lost_nothing() {
    let mut run = Run::new("kv", 3);
    run.set(10, "n2", "k", 1).set(90, "n2", "k", 2);
    run.stop("kill", &["n1"], (100, 2000));
    for (at, node) in [(500, "n2"), (600, "n3"), (2100, "n2"), (2110, "n3")] {
        run.get(at, node, "k", 1);
    }
    run.set(3000, "n3", "k", 3).get(3100, "n2", "k", 3);
    let finding = finding_before(&mut run, 3000);
    assert_eq!(finding.signature.to_string(), "stale-read");
    // A known bug may list this finding under either of the first two signatures, which earlier releases printed for
    // it. Both must match.
    for (released, fits) in [
        ("lost-write needs kill", true),
        ("missing-write", true),
        ("divergence", false),
    ] {
        assert_eq!(
            finding.fits(&released.parse().expect("a signature")),
            fits,
            "{released}"
        );
    }
    // Once the restarted node, n1, also misses the write, the write counts as lost.
    assert_eq!(fates(&run.get(2050, "n1", "k", 1).expect_open()), [1, 0, 0, 0]);
}

#[test]
fn frozen_majority_has_not_lost_what_the_primary_has_overwritten() {
    let mut run = Run::new("kv", 3);
    run.set(10, "n2", "k", 1)
        .get(20, "n3", "k", Value::Null)
        .set(30, "n3", "k", 2)
        .load_over(100);
    for at in [200, 5200] {
        run.get(at, "n1", "k", 2)
            .get(at, "n2", "k", Value::Null)
            .get(at, "n3", "k", Value::Null);
    }
    assert_eq!(fates(&run.expect_open()), [0, 2, 0, 0]);
}

#[test]
fn write_is_not_lost_while_a_node_that_may_have_it_is_down() {
    let mut run = Run::new("kv", 3);
    run.set(10, "n2", "k", 1).load_over(9000);
    run.get(9100, "n2", "k", Value::Null)
        .get(9100, "n3", "k", Value::Null);
    assert_eq!(fates(&run.clone().expect_open()), [1, 0, 0, 0]);
    assert_eq!(fates(&run.crash(20, "n1").expect_open()), [0, 0, 0, 1]);
}

#[test]
fn a_write_that_is_overwritten_before_its_fate_shows_gets_no_guess() {
    let mut run = Run::new("kv", 3);
    run.set(10, "n1", "k", 1)
        .set(20, "n1", "k", 2)
        .get(30, "n2", "k", 1);
    run.set(40, "n1", "k", 3).get(50, "n2", "k", 3);
    let diagnosis = run.expect_open();
    assert_eq!(fates(&diagnosis), [0, 0, 0, 1]);
    assert_eq!(diagnosis.summary.class, "stale-read");
    assert_eq!(Vec::from_iter(diagnosis.may_be), ["missing-write"]);
    let mut alone = Run::new("kv", 1);
    alone.set(10, "n1", "k", 1).get(30, "n1", "k", Value::Null);
    assert_eq!(fates(&alone.expect_open()), [0, 0, 0, 1]);
    let restarted = alone.stop("kill", &["n1"], (15, 25)).expect_open();
    assert_eq!(fates(&restarted), [1, 0, 0, 0]);
    // A cas that succeeds on the old value proves that the write was lost.
    let lost = run.write(35, "n1", "cas", "k", json!([1, 9])).expect_open();
    assert_eq!(fates(&lost), [1, 0, 0, 0]);
}

#[test]
fn a_write_that_only_some_nodes_keep_is_a_divergence() {
    let mut run = Run::new("kv", 3);
    run.append(10, "n1", "k", 1)
        .append(20, "n1", "k", 2)
        .load_over(100);
    run.get(110, "n1", "k", "1,2,").get(120, "n2", "k", "2,");
    run.get(5110, "n1", "k", "1,2,").get(5120, "n2", "k", "2,");
    let diagnosis = run.expect_open();
    assert_eq!(
        (fates(&diagnosis), &*diagnosis.summary.class),
        ([0, 1, 0, 0], "divergence")
    );
}

#[test]
fn node_that_lags_at_the_final_reads_has_neither_lost_nor_skipped_writes() {
    let mut run = Run::new("kv", 3);
    run.set(10, "n1", "k", 1)
        .set(20, "n1", "k", 2)
        .set(30, "n1", "k", 3)
        .set(40, "n1", "later", 1);
    run.load_over(100).get(110, "n1", "k", 3).get(120, "n2", "k", 1);
    let diagnosis = run.expect_open();
    assert_eq!(fates(&diagnosis)[..2], [0, 0]);
    assert_eq!(diagnosis.summary.class, "stale-read");

    let mut run = Run::new("kv", 3);
    run.set(10, "n1", "k", 1)
        .set(20, "n1", "k", 2)
        .get(25, "n2", "k", 1)
        .set(30, "n1", "k", 3);
    run.load_over(100).get(110, "n2", "k", 1).get(120, "n2", "k", 3);
    assert_eq!(fates(&run.expect_open()), [0, 0, 1, 1]);
}

#[test]
fn nodes_disagree_only_after_time_to_catch_up() {
    let class = |reads: &[(i64, i64)], paused_until| {
        let mut run = Run::new("kv", 3);
        run.set(10, "n1", "k", 1).set(20, "n1", "k", 2);
        run.stop("pause", &["n2"], (30, paused_until)).load_over(3000);
        for &(at, value) in reads {
            run.get(at, "n1", "k", 2).get(at + 10, "n2", "k", value);
        }
        let backlog = ordeal_judge::fates::Backlog::of(&run.history());
        (
            run.expect_open().diagnosis.summary.class,
            backlog.missing,
            backlog.is_recent,
        )
    };
    for (reads, paused_until, expected) in [
        (&[(3100, 1), (4100, 1)][..], 40, ("stale-read", 1, true)),
        (&[(3100, 1), (6100, 1)], 40, ("divergence", 1, false)),
        (&[(3100, 1), (6100, 1)], 2900, ("stale-read", 1, true)),
        (&[(3100, 1), (6100, 1), (7100, 2)], 40, ("stale-read", 0, false)),
        // A single read may be stale, however old the write is.
        (&[(9000, 1)], 40, ("stale-read", 1, true)),
        (&[(8000, 2), (9000, 1), (9500, 1)], 40, ("stale-read", 0, false)),
    ] {
        let (class, missing, is_recent) = class(reads, paused_until);
        assert_eq!((&*class, missing, is_recent), expected, "{reads:?}");
    }
}

#[test]
fn backlog_is_empty_once_a_restart_shows_a_loss() {
    let missing = |run: &mut Run| ordeal_judge::fates::Backlog::of(&run.history()).missing;
    assert_eq!(missing(&mut three_lost(1)), 3);
    assert_eq!(missing(three_lost(1).stop("kill", &["n1"], (6000, 7000))), 0);
}

#[test]
fn a_revision_that_is_returned_twice_across_a_failover_shows_a_loss() {
    let mut run = Run::new("kv", 3);
    run.header["revisions"] = "global".into();
    for (at, node, key, revision) in [
        (10, "n1", "a", 1),
        (20, "n1", "b", 2),
        (900, "n2", "c", 2),
        (950, "n2", "d", 3),
    ] {
        run.set(at, node, key, 1);
        run.events.last_mut().expect("a completion").1["rev"] = revision.into();
    }
    run.stop("kill", &["n1"], (100, 2000))
        .role(0, "n1", "leader", 1)
        .role(800, "n2", "leader", 2);
    let diagnosis = run.diagnose_with(Some("any")).expect("an invalid run");
    assert_eq!(narrowed(&diagnosis, &["kill"]), CauseKind::LostInFailover);
    run.header["revisions"] = "per-key".into();
    let diagnosis = run.diagnose_with(Some("any")).expect("an invalid run");
    assert_eq!(narrowed(&diagnosis, &["kill"]), CauseKind::CannotTell);
}

#[test]
fn a_single_node_has_no_replica_that_diverges() {
    let mut run = Run::new("list-append", 1);
    for element in [1, 2] {
        run.write(10 * element, "n1", "txn", "", json!([["append", 0, element]]));
    }
    for (at, list) in [(50, [1, 2]), (300, [2, 1])] {
        let read = ("ok", json!([["r", 0, list]]));
        run.operation(at, "n1", ("txn", ""), json!([["r", 0, null]]), read);
    }
    assert_eq!(run.expect_open().diagnosis.summary.class, "incompatible-order");
    let restarted = run.stop("kill", &["n1"], (100, 200)).expect_open();
    assert_eq!(restarted.summary.class, "incompatible-order");
}

#[test]
fn a_bank_is_diagnosed_in_transfers() {
    let bank = |outcome: &str, then: [i64; 3], last: [i64; 3]| {
        let mut run = Run::new("bank", 1);
        let transfer = json!({"from": 0, "to": 1, "amount": 3});
        run.operation(20, "n1", ("transfer", ""), transfer.clone(), (outcome, transfer));
        for (at, [a, b, c]) in [(10, [20, 20, 20]), (30, then), (40, last)] {
            run.operation(
                at,
                "n1",
                ("read", ""),
                Value::Null,
                ("ok", json!({"0": a, "1": b, "2": c})),
            );
        }
        run
    };
    let twice = bank("ok", [14, 26, 20], [14, 26, 20]).expect_open();
    assert_eq!(twice.headline.as_deref(), Some("One transfer was applied twice"));
    assert_eq!(twice.summary.class, "duplicate");
    let failed = bank("fail", [17, 23, 20], [17, 23, 20]).expect_open();
    assert_eq!(failed.summary.class, "failed-write-visible");
    let hidden = bank("ok", [20, 20, 20], [17, 23, 20]).expect_open();
    assert!(hidden.extent[1].ends_with("nothing was lost"), "{hidden:?}");
    let lost = bank("ok", [20, 20, 20], [20, 20, 20]).expect_open();
    assert!(lost.extent[1].ends_with("the loss is permanent"), "{lost:?}");
    bank("ok", [17, 20, 20], [17, 23, 20]).expect_open();
    bank("ok", [17, 22, 21], [17, 22, 21]).expect_open();
}

#[test]
fn lost_transfer_is_not_blamed_on_an_opposite_one_that_failed_during_the_outage() {
    let mut run = Run::new("bank", 1);
    let failed = (100..200).map(|at| (at, 1, 0, "fail"));
    for (at, from, to, outcome) in failed.chain([(20, 0, 1, "ok"), (300, 1, 2, "ok")]) {
        let transfer = json!({"from": from, "to": to, "amount": 3});
        run.operation(at, "n1", ("transfer", ""), transfer.clone(), (outcome, transfer));
    }
    for (at, [a, b, c]) in [(10, [20, 20, 20]), (400, [20, 17, 23])] {
        run.operation(
            at,
            "n1",
            ("read", ""),
            Value::Null,
            ("ok", json!({"0": a, "1": b, "2": c})),
        );
    }
    assert_eq!(
        run.expect_open().diagnosis.headline.as_deref(),
        Some("A read does not match the transfers")
    );
}

#[test]
fn increments_after_a_restart_do_not_hide_those_that_it_lost() {
    let mut run = Run::new("counter", 1);
    run.write(10, "n1", "add", "k", json!(1))
        .stop("kill", &["n1"], (100, 200));
    run.write(5000, "n1", "add", "k", json!(1));
    run.operation(5100, "n1", ("read", "k"), Value::Null, ("ok", json!(1)));
    let headline = run.expect_open().diagnosis.headline;
    assert_eq!(headline.as_deref(), Some("A read lacks 1 acknowledged increment"));
}

#[test]
fn a_queue_counts_the_elements_that_no_dequeue_can_have_taken() {
    let queue = |dequeues: &[(&str, Value)]| {
        let mut run = Run::new("queue", 1);
        for element in 1..=4 {
            run.write(10 * element, "n1", "enqueue", "q", element.into());
        }
        run.stop("kill", &["n1"], (100, 200));
        run.write(300, "n1", "enqueue", "q", 5.into());
        for (at, outcome) in (400..).step_by(10).zip(dequeues) {
            run.operation(at, "n1", ("dequeue", "q"), Value::Null, outcome.clone());
        }
        run
    };
    let took = |element: i64| ("ok", Value::from(element));
    let lost = queue(&[took(1), took(5)]).expect_open();
    assert_eq!(
        lost.headline.as_deref(),
        Some("Lost 3 of 5 acknowledged enqueues")
    );
    let one_excused = queue(&[took(1), ("info", Value::Null), took(5)]).expect_open();
    assert_eq!(fates(&one_excused), [2, 0, 0, 0]);
    let late = [took(1), took(2), took(3), ("ok", Value::Null), took(4), took(5)];
    assert_eq!(fates(&queue(&late).expect_open()), [0, 0, 2, 0]);
    let mut without_restart = queue(&late);
    without_restart
        .events
        .retain(|(_, event)| event["process"] != "nemesis");
    assert_eq!(fates(&without_restart.expect_open()), [0, 0, 2, 0]);
}

#[test]
fn crash_after_a_power_failure_gets_its_cause_from_experiments() {
    for (lost, needed, cause) in [
        ("torn", "torn-write", CauseKind::TornWrite),
        ("writes", "power-failure", CauseKind::UnsyncedData),
    ] {
        let mut run = Run::new("kv", 2);
        run.set(10, "n1", "k", 1)
            .stop("power-failure", &["n1", "n2"], (1000, 2000));
        let open = run
            .lose(1001, "n1", &[("log", lost, 990, 999)])
            .crash(2100, "n1")
            .expect_open();
        assert_eq!(narrowed(&open, &[needed]), cause);
        assert_eq!(narrowed(&open, &["kill"]), CauseKind::BadRecovery);
        assert_eq!(narrowed(&open, &[]), CauseKind::CannotTell);
    }
}

#[test]
fn a_restarted_node_that_runs_but_never_serves_may_have_been_left_behind() {
    let mut run = Run::new("kv", 3);
    run.set(10, "n1", "k", 1).stop("kill", &["n1"], (1000, 2000));
    run.set(3000, "n2", "k", 2)
        .load_over(9000)
        .get(9100, "n2", "k", 2);
    run.note(9500, json!({"event": "over", "unread": 1, "replicas": []}));
    let diagnosis = run.diagnose_with(Some("no-recovery")).expect("an invalid run");
    assert_eq!(diagnosis.cause, CauseKind::CannotTell);
    let failed_start = run.crash(2100, "n1").expect_open();
    assert_eq!(narrowed(&diagnosis, &["kill"]), CauseKind::CannotTell);
    assert_eq!(narrowed(&failed_start, &["kill"]), CauseKind::BadRecovery);
}

#[test]
fn rolled_back_write_is_no_stale_read() {
    let read_at = |node| {
        let mut run = Run::new("kv", 3);
        run.set(10, "n1", "k", 1)
            .operation(20, "n1", ("set", "k"), json!(2), ("info", json!(2)));
        run.get(30, "n1", "k", 2).get(40, node, "k", 1);
        run
    };
    let diagnosis = read_at("n1").expect_open();
    assert_eq!(
        diagnosis.headline.as_deref(),
        Some("A read saw a write that was rolled back")
    );
    // Another node may lag, and a write that returns was not rolled back.
    for run in [&mut read_at("n2"), read_at("n1").get(50, "n1", "k", 2)] {
        assert_eq!(run.expect_open().diagnosis.headline, None);
    }
}

#[test]
fn replica_that_never_catches_up_has_neither_lost_writes_nor_stale_reads() {
    let mut run = Run::new("kv", 3);
    run.set(10, "n1", "k", 1)
        .get(20, "n3", "k", Value::Null)
        .get(30, "n1", "k", 1);
    run.clone().expect_open();
    run.set(40, "n1", "k", 2).load_over(100);
    run.get(110, "n1", "k", 2)
        .get(120, "n2", "k", 2)
        .get(130, "n3", "k", Value::Null)
        .get(5130, "n3", "k", Value::Null);
    for consistency in ["linearizable", "sequential"] {
        run.header["consistency"] = consistency.into();
        let diagnosis = run.expect_open();
        assert_eq!(fates(&diagnosis), [0, 2, 0, 0], "{consistency}");
        assert_eq!(diagnosis.example.is_some(), consistency == "linearizable");
    }
}

#[test]
fn last_restart_is_shown_however_slow_it_was() {
    let mut run = Run::new("kv", 3);
    run.set(10, "n2", "k", 1).stop("kill", &["n1"], (1000, 1500));
    run.set(60_000, "n1", "k", 2).get(60_010, "n2", "k", 1);
    let restarts = |run: &mut Run| run.expect_open().restarts.concat();
    assert!(restarts(&mut run).contains("was n1's first write after its kill at 1.0"));
    assert!(restarts(run.set(50_000, "n1", "j", 1)).starts_with("n1 last restarted"));
}

#[test]
fn reused_revision_has_the_interval_of_its_two_writes() {
    let mut run = Run::new("kv", 3);
    run.header["revisions"] = "global".into();
    for (at, key, revision) in [
        (10, "a", 1),
        (20, "a", 2),
        (12_000, "b", 3),
        (12_010, "c", 3),
        (19_000, "d", 4),
    ] {
        run.set(at, "n1", key, revision);
        run.events.last_mut().expect("a completion").1["rev"] = revision.into();
    }
    let (from, to) = run.stop("kill", &["n2"], (17_000, 18_000)).expect_open().failure;
    assert_eq!([from, to].map(|at| at.0 / MS as u64), [12_001, 12_011]);
}

#[test]
fn primary_that_nobody_replaced_has_lost_nothing() {
    let mut run = Run::new("kv", 3);
    run.set(10, "n1", "k", 1)
        .stop("pause", &["n1"], (100, 5000))
        .set(200, "n1", "k", 2);
    run.get(300, "n2", "k", 1)
        .get(310, "n3", "k", 1)
        .set(6000, "n1", "k", 3)
        .load_over(7000);
    for replicas_end_with in [1, 3] {
        let mut run = run.clone();
        run.get(7010, "n1", "k", 3)
            .get(7020, "n2", "k", replicas_end_with)
            .get(7030, "n3", "k", replicas_end_with);
        assert_eq!(fates(&run.expect_open())[0], 0);
    }
}
