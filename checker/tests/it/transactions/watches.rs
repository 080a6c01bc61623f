//! Compares the checker with brute force on small random histories of watches.

use checker::Validity;
use checker::history::History;
use checker::transactions::{AnomalyKind, ConsistencyModel, TransactionOptions};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::{proof, setting, streams};

/// The gap between revisions, large enough to fit all writes without a reported revision.
const STRIDE: i64 = 100;
const KEYS: [&str; 2] = ["a", "b"];

/// Revision, key and value.
type Change = (i64, usize, i64);

#[derive(Clone, Debug)]
enum RegisterOp {
    Get {
        key: usize,
        found: Option<i64>,
    },
    /// A write, which is a cas if `expects` is set.
    Write {
        key: usize,
        expects: Option<Option<i64>>,
        value: i64,
        rev: Option<i64>,
    },
    /// A cas that failed without reporting the current value.
    Mismatch {
        key: usize,
        expects: Option<i64>,
        value: i64,
    },
    Watch {
        from: i64,
        reported: Vec<Change>,
    },
}

#[derive(Clone, Debug)]
struct Op {
    begin: i64,
    /// `None` if the operation is indeterminate.
    end: Option<i64>,
    action: RegisterOp,
}

/// Simulates a store that occasionally returns stale values, and hides some changes from watches.
fn simulate(seed: u64) -> Vec<Op> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let (mut log, mut feed): (Vec<Change>, Vec<Change>) = (Vec::new(), Vec::new());
    let mut ops = Vec::new();
    let (overlap, telling) = (rng.random_range(8..40), rng.random_range(0.4..1.0));
    for turn in 1..=rng.random_range(4..12) {
        let key = rng.random_range(0..KEYS.len());
        let known = if rng.random_bool(0.25) {
            rng.random_range(0..=log.len())
        } else {
            log.len()
        };
        let found = log[..known]
            .iter()
            .rfind(|change| change.1 == key)
            .map(|change| change.2);
        let mut end = Some(100 + 10 * turn + rng.random_range(1..overlap));
        let action = match rng.random_range(0..11) {
            10 => {
                let others = log
                    .iter()
                    .filter(|change| change.1 == key && Some(change.2) != found);
                let expects = others.map(|change| change.2).next_back();
                RegisterOp::Mismatch {
                    key,
                    expects: expects.or(found.xor(Some(0))),
                    value: turn,
                }
            }
            0..3 => RegisterOp::Get { key, found },
            3..8 => {
                let change = (turn * STRIDE, key, turn);
                end = end.filter(|_| rng.random_bool(0.7));
                let rev = (end.is_some() && rng.random_bool(telling)).then_some(change.0);
                if end.is_some() || rng.random_bool(0.8) {
                    log.push(change);
                    feed.extend((rev.is_some() || rng.random_bool(0.5)).then_some(change));
                }
                RegisterOp::Write {
                    key,
                    expects: rng.random_bool(0.4).then_some(found),
                    value: turn,
                    rev,
                }
            }
            _ => {
                let from = rng.random_range(0..=turn / 2) * STRIDE;
                let reported = feed.iter().copied().filter(|change| change.0 > from).collect();
                RegisterOp::Watch { from, reported }
            }
        };
        let early = if rng.random_bool(0.1) { 100 } else { overlap };
        ops.push(Op {
            begin: 100 + 10 * turn - rng.random_range(1..early),
            end,
            action,
        });
    }
    ops
}

fn script(ops: &[Op]) -> String {
    let line = |op: &Op| {
        let outcome = if op.end.is_some() { "ok" } else { "info" };
        let description = match &op.action {
            RegisterOp::Get { key, found } => format!("get {} null -> ok {}", KEYS[*key], json!(found)),
            RegisterOp::Write {
                key,
                expects,
                value,
                rev,
            } => {
                let (f, input) = expects.map_or(("set", json!(value)), |old| ("cas", json!([old, value])));
                let rev = rev.map(|rev| format!(" rev {rev}")).unwrap_or_default();
                format!("{f} {} {input} -> {outcome} {input}{rev}", KEYS[*key])
            }
            RegisterOp::Mismatch { key, expects, value } => {
                let input = json!([expects, value]);
                format!(r#"cas {} {input} -> fail {input},"error":"mismatch""#, KEYS[*key])
            }
            RegisterOp::Watch { from, reported } => {
                let reported: Vec<_> = reported
                    .iter()
                    .map(|&(rev, key, value)| (rev, KEYS[key], value))
                    .collect();
                format!("watch - {} -> ok {}", json!({ "from": from }), json!(reported))
            }
        };
        format!("{}..{} {description}\n", op.begin, op.end.unwrap_or(op.begin + 1))
    };
    ops.iter().map(line).collect()
}

/// The lowest revision above `last` that a write can have had.
fn revision(all: &[Op], value: i64, answered: Option<i64>, last: i64) -> Option<i64> {
    let watches = all.iter().filter_map(|op| match &op.action {
        RegisterOp::Watch { from, reported } => Some((*from, reported)),
        _ => None,
    });
    let reported = watches
        .clone()
        .flat_map(|(_, reported)| reported)
        .find(|change| change.2 == value);
    let is_watched = |rev| {
        watches
            .clone()
            .any(|(from, reported)| from < rev && reported.iter().any(|change| change.0 >= rev))
    };
    match answered.or(reported.map(|change| change.0)) {
        Some(rev) => (rev > last).then_some(rev),
        None => (last + 1..).find(|&rev| !is_watched(rev)),
    }
}

/// Whether the remaining operations can be ordered after the changes in `log`.
fn explains(all: &[Op], left: &[&Op], log: &[Change]) -> bool {
    let holds = |key: usize| log.iter().rfind(|change| change.1 == key).map(|change| change.2);
    let goes_on = |at: usize| {
        let mut rest = left.to_vec();
        let op = rest.remove(at);
        if rest
            .iter()
            .any(|other| other.end.is_some_and(|end| end < op.begin))
        {
            return false;
        }
        match op.action {
            RegisterOp::Get { key, found } => holds(key) == found && explains(all, &rest, log),
            RegisterOp::Mismatch { key, expects, .. } => holds(key) != expects && explains(all, &rest, log),
            RegisterOp::Watch { ref reported, .. } => {
                reported.iter().all(|change| log.contains(change)) && explains(all, &rest, log)
            }
            RegisterOp::Write {
                key,
                expects,
                value,
                rev,
            } => {
                let rev = revision(all, value, rev, log.last().map_or(-STRIDE, |change| change.0));
                expects.is_none_or(|expected| expected == holds(key))
                    && rev.is_some_and(|rev| explains(all, &rest, &[log, &[(rev, key, value)]].concat()))
            }
        }
    };
    left.iter().all(|op| op.end.is_none()) || (0..left.len()).any(goes_on)
}

pub(crate) fn history(seed: u64) -> History {
    streams::history("watch", &script(&simulate(seed)))
}

/// There are no false positives and no false negatives.
#[test]
fn watches_are_illegal_if_no_order_explains_them() {
    let (first, cases) = (setting("CHECKER_SEED", 1), setting("CHECKER_CASES", 30_000));
    let options = TransactionOptions::default();
    let mut illegal = 0;
    for seed in first..first + cases {
        let ops = simulate(seed);
        let legal = explains(&ops, &ops.iter().collect::<Vec<_>>(), &[]);
        let script = script(&ops);
        let history = streams::history("watch", &script);
        let analysis =
            checker::transactions::check(&history, checker::ModelName::Watch, &options).expect("watches");
        // If too little was watched, the verdict on a valid history is unknown.
        assert_eq!(
            analysis.valid != Validity::False,
            legal,
            "seed {seed}: {:?}\n{script}",
            analysis.sentence
        );
        if analysis.valid != Validity::Unknown {
            proof::proven(&history, "watch", &options, &analysis, true);
        }
        illegal += u64::from(!legal);
    }
    println!("{illegal} of {cases} are illegal");
    assert!(
        cases < 500 || (cases / 20..cases / 2).contains(&illegal),
        "{illegal} of {cases} are illegal"
    );
}

/// In a cas by revision, an expected null means any value. This model would read it as no value.
#[test]
fn a_cas_by_revision_is_refused_and_not_misread() {
    let text = br#"{"ordeal":1,"model":"watch"}
{"index":0,"time":1,"process":0,"type":"invoke","f":"cas","key":"a","value":[null,3],"rev":1}
{"index":1,"time":2,"process":0,"type":"ok","f":"cas","key":"a","value":[null,3],"rev":2}
"#;
    let history = History::read(text, None, &Default::default()).expect("a history");
    let refused = checker::transactions::check(
        &history,
        checker::ModelName::Watch,
        &TransactionOptions::default(),
    )
    .expect_err("refused");
    assert!(refused.to_string().contains("cas by revision"), "{refused}");
}

/// The checker processes the read before it knows that the cas follows revision 9.
#[test]
fn a_read_may_begin_before_the_unanswered_cas_whose_value_it_finds() {
    let script = r#"0..1 set a 1 -> ok 1 rev 4
        2..3 watch - {"from":0} -> ok [[4,"a",1]]
        10..50 get a null -> ok 3
        20..25 set a 2 -> ok 2 rev 9
        30..35 cas a [2,3] -> info [2,3]"#;
    let analysis = checker::transactions::check(
        &streams::history("watch", script),
        checker::ModelName::Watch,
        &TransactionOptions::default(),
    )
    .expect("watches");
    assert_eq!(analysis.valid, Validity::True, "{:?}", analysis.sentence);
}

/// Each key is linearizable and the revisions are in order. Only the two together show the violation.
#[test]
fn a_write_without_a_revision_needs_one_place_for_all_keys() {
    // Only the indeterminate set can have made the cas fail, which puts it between revisions 20 and 30.
    let watched_from = |from: i64| {
        let script = format!(
            r#"0..1 set c 1 -> ok 1 rev 1
            2..3 watch - {{"from":0}} -> ok [[1,"c",1]]
            10..15 set a 1 -> ok 1 rev 10
            16..20 set b 1 -> ok 1 rev 20
            30..40 set a 2 -> info 2
            50..60 cas a [1,4] -> fail [1,4],"error":"mismatch"
            70..80 set b 2 -> ok 2 rev 30
            90..99 watch - {{"from":{from}}} -> ok [[30,"b",2]]"#
        );
        streams::history("watch", &script)
    };
    let (legal, illegal, options) = (watched_from(25), watched_from(20), TransactionOptions::default());
    let [yes, mut no] = [&legal, &illegal].map(|history| {
        let analysis =
            checker::transactions::check(history, checker::ModelName::Watch, &options).expect("watches");
        proof::proven(history, "watch", &options, &analysis, true);
        json!(analysis)
    });
    assert_eq!((&yes["valid"], &no["valid"]), (&json!(true), &json!(false)));
    let case = &no["anomalies"][0]["cases"][0];
    assert!(
        case.to_string()
            .contains("no order of T2, T3, T4, T5, T6 and T7 "),
        "{case}"
    );
    no["anomalies"][0]["cases"][0]["transactions"][5]["input"] = json!({ "from": 25 });
    for (results, history, why) in [
        (&yes, &illegal, "fit into the order"),
        (&no, &legal, "do not show the anomaly no-serial-order"),
    ] {
        let proof = proof::proof(results, history, "watch", &options);
        assert!(format!("{proof:?}").contains(why), "{proof:?}");
    }
}

/// Key c is not linearizable. The second watch also has a gap, which these models allow; it must not hide the
/// violation.
#[test]
fn a_key_that_is_no_register_is_illegal_wherever_time_counts() {
    for reported in [r#"[[7,"b",1],[8,"a",2]]"#, r#"[[8,"a",2]]"#] {
        let script = format!(
            r#"{}
            51..52 set c 1 -> ok 1
            53..54 set c 2 -> ok 2
            55..56 get c null -> ok 1
            60..70 watch - {{"from":5}} -> ok {reported}"#,
            streams::WRITES
        );
        let history = streams::history("watch", &script);
        let under = |model| TransactionOptions {
            consistency_models: vec![model],
            ..TransactionOptions::default()
        };
        let timed = under(ConsistencyModel::StrongSnapshotIsolation);
        let analysis =
            checker::transactions::check(&history, checker::ModelName::Watch, &timed).expect("watches");
        assert_eq!(analysis.valid, Validity::False, "{reported}");
        proof::proven(&history, "watch", &timed, &analysis, true);
        let timeless = checker::transactions::check(
            &history,
            checker::ModelName::Watch,
            &under(ConsistencyModel::Serializable),
        )
        .expect("watches");
        assert_ne!(timeless.valid, Validity::False, "{reported}");
    }
}

#[test]
fn a_watch_with_many_wrong_events_does_not_hide_another() {
    let writes = (1..=20).map(|rev| format!("{rev}..{rev} set a {rev} -> ok {rev} rev {rev}\n"));
    let events: Vec<String> = (1..=20).map(|rev| format!(r#"[{rev},"a",{rev}]"#)).collect();
    let script = format!(
        r#"{}30..40 watch - {{"from":1000}} -> ok [{}]
           50..60 watch - {{"from":19}} -> ok [[19,"a",19],[20,"a",20]]"#,
        writes.collect::<String>(),
        events.join(",")
    );
    let history = streams::history("watch", &script);
    let analysis = checker::transactions::check(
        &history,
        checker::ModelName::Watch,
        &TransactionOptions::default(),
    )
    .expect("watches");
    let duplicates = analysis
        .anomalies
        .iter()
        .find(|it| it.kind == AnomalyKind::WatchDuplicate)
        .expect("found");
    assert_eq!((duplicates.count, duplicates.cases.len()), (21, 2));
    assert!(duplicates.cases[1].sentence.ends_with("watched from revision 19"));
}
