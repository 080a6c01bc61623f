//! Compares the checker with brute force on small random histories of the monotonic model.

use checker::Validity;
use checker::history::History;
use checker::transactions::{ConsistencyModel, Evidence, TransactionOptions};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::{proof, setting, streams};

const KEYS: usize = 3;
/// Operations that begin every history. They show that revisions are store-wide, and provide enough evidence for a
/// verdict.
const PRELUDE: &str =
    "0..1 inc p null -> ok 1 rev 1\n2..3 inc p null -> ok 2 rev 5\n4..5 read p null -> ok 2\n";

enum CounterOp {
    Read(Vec<(usize, i64)>),
    Made {
        key: usize,
        number: i64,
        rev: Option<i64>,
    },
    Unanswered {
        key: usize,
    },
}

struct Op {
    process: usize,
    begin: i64,
    end: i64,
    action: CounterOp,
}

/// Simulates a store that occasionally returns a key's previous number.
fn simulate(seed: u64) -> Vec<Op> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let (mut numbers, count) = ([0; KEYS], rng.random_range(4..11));
    let turn = |turn: i64| {
        let key = rng.random_range(0..KEYS);
        let action = match rng.random_range(0..8) {
            0 => {
                numbers[key] += i64::from(rng.random_bool(0.7));
                CounterOp::Unanswered { key }
            }
            1..4 => {
                numbers[key] += 1;
                CounterOp::Made {
                    key,
                    number: numbers[key],
                    rev: rng.random_bool(0.6).then_some(10 + turn),
                }
            }
            _ => {
                let keys = (key..=key + rng.random_range(0..KEYS)).map(|key| key % KEYS);
                CounterOp::Read(
                    keys.map(|key| (key, 0.max(numbers[key] - i64::from(rng.random_bool(0.3)))))
                        .collect(),
                )
            }
        };
        let mut margin = || {
            let most = if rng.random_bool(0.5) { 90 } else { 6 };
            rng.random_range(1..most)
        };
        Op {
            process: turn as usize,
            begin: 100 + 10 * turn - margin(),
            end: 100 + 10 * turn + margin(),
            action,
        }
    };
    let mut ops: Vec<Op> = (0..count).map(turn).collect();
    // Move most operations onto a process that has already finished an earlier operation, so that process order
    // matters.
    ops.sort_by_key(|op| op.begin);
    let mut free: Vec<(usize, i64)> = Vec::new();
    for op in ops
        .iter_mut()
        .filter(|op| !matches!(op.action, CounterOp::Unanswered { .. }))
    {
        let again = free.iter().position(|&(_, since)| since < op.begin);
        if let Some(again) = again.filter(|_| rng.random_bool(0.7)) {
            op.process = free.remove(again).0;
        }
        free.push((op.process, op.end));
    }
    ops
}

fn line(
    Op {
        process,
        begin,
        end,
        action,
    }: &Op,
) -> String {
    let description = match action {
        CounterOp::Read(saw) => {
            let saw: Vec<String> = saw.iter().map(|(key, at)| format!(r#""k{key}":{at}"#)).collect();
            format!("read - null -> ok {{{}}}", saw.join(","))
        }
        CounterOp::Made { key, number, rev } => {
            let rev = rev.map(|rev| format!(" rev {rev}")).unwrap_or_default();
            format!("inc k{key} null -> ok {number}{rev}")
        }
        CounterOp::Unanswered { key } => format!("inc k{key} null -> info null"),
    };
    format!("p{process} {begin}..{end} {description}\n")
}

/// Whether the remaining operations can be ordered, starting from these numbers and this revision.
fn explains(left: &[&Op], numbers: [i64; KEYS], newest: i64, respects: Evidence) -> bool {
    let answered = || {
        left.iter()
            .filter(|op| !matches!(op.action, CounterOp::Unanswered { .. }))
    };
    let must_precede = |one: &Op, other: &Op| match respects {
        Evidence::Data => false,
        Evidence::Process => one.process == other.process && one.end < other.begin,
        Evidence::Realtime => one.end < other.begin,
    };
    if answered().next().is_none() {
        return true;
    }
    let explains = |left: &[&Op], numbers, newest| explains(left, numbers, newest, respects);
    (0..left.len())
        .filter(|&at| !answered().any(|op| must_precede(op, left[at])))
        .any(|at| {
            let (mut rest, mut numbers) = (left.to_vec(), numbers);
            match rest.remove(at).action {
                CounterOp::Read(ref saw) => {
                    saw.iter().all(|&(key, at)| numbers[key] == at) && explains(&rest, numbers, newest)
                }
                CounterOp::Made { key, number, rev } => {
                    numbers[key] += 1;
                    let rev = rev.filter(|_| respects == Evidence::Realtime).unwrap_or(newest);
                    numbers[key] == number && rev >= newest && explains(&rest, numbers, rev)
                }
                CounterOp::Unanswered { key } => {
                    numbers[key] += 1;
                    explains(&rest, numbers, newest)
                }
            }
        })
}

pub(crate) fn history(seed: u64) -> History {
    streams::history(
        "monotonic",
        &(PRELUDE.to_owned() + &String::from_iter(simulate(seed).iter().map(line))),
    )
}

#[test]
fn numbers_are_illegal_if_no_order_explains_them() {
    use ConsistencyModel as M;
    let (first, cases) = (setting("CHECKER_SEED", 1), setting("CHECKER_CASES", 5_000));
    for (respects, models) in [
        (
            Evidence::Realtime,
            [M::StrictSerializable, M::StrongSnapshotIsolation],
        ),
        (
            Evidence::Process,
            [M::StrongSessionSerializable, M::StrongSessionSnapshotIsolation],
        ),
        (Evidence::Data, [M::Serializable, M::SnapshotIsolation]),
    ] {
        let (mut illegal, mut circles) = (0, 0);
        for seed in first..first + cases {
            let ops = simulate(seed);
            let legal = explains(&ops.iter().collect::<Vec<_>>(), [0; KEYS], 0, respects);
            let script = format!("{PRELUDE}{}", ops.iter().map(line).collect::<String>());
            let history = streams::history("monotonic", &script);
            let model = models[(seed % 2) as usize];
            let options = TransactionOptions {
                consistency_models: vec![model],
                ..TransactionOptions::default()
            };
            let analysis = checker::transactions::check(&history, checker::ModelName::Monotonic, &options)
                .expect("numbers");
            let expected = if legal { Validity::True } else { Validity::False };
            assert_eq!(
                analysis.valid, expected,
                "seed {seed}, {model:?}: {:?}\n{script}",
                analysis.sentence
            );
            proof::proven(
                &history,
                "monotonic",
                &options,
                &analysis,
                respects == Evidence::Realtime,
            );
            illegal += u64::from(!legal);
            circles += u64::from(
                analysis
                    .sentence
                    .is_some_and(|sentence| sentence.contains("in a cycle")),
            );
        }
        println!("{respects:?}: {illegal} of {cases} are illegal, {circles} of them only by a cycle");
        assert!(cases < 2000 || circles > 0 && illegal < cases * 3 / 4);
    }
}

/// By their timestamps, either read may precede the other process's increment, but not both.
#[test]
fn processes_that_turn_around_within_one_instant_keep_their_order() {
    let text = br#"{"ordeal":1,"model":"monotonic"}
{"index":0,"time":0,"process":0,"type":"invoke","f":"inc","key":"a","value":null}
{"index":1,"time":0,"process":1,"type":"invoke","f":"inc","key":"b","value":null}
{"index":2,"time":10,"process":0,"type":"ok","f":"inc","key":"a","value":1}
{"index":3,"time":10,"process":1,"type":"ok","f":"inc","key":"b","value":1}
{"index":4,"time":10,"process":0,"type":"invoke","f":"read","key":"b","value":null}
{"index":5,"time":10,"process":1,"type":"invoke","f":"read","key":"a","value":null}
{"index":6,"time":20,"process":0,"type":"ok","f":"read","key":"b","value":0}
{"index":7,"time":20,"process":1,"type":"ok","f":"read","key":"a","value":0}
"#;
    let history = History::read(text, None, &Default::default()).expect("a history");
    let options = TransactionOptions::default();
    let analysis =
        checker::transactions::check(&history, checker::ModelName::Monotonic, &options).expect("numbers");
    let results = json!(analysis).to_string();
    assert!(
        results.contains("no-serial-order-process") && results.contains("process 0 did T0 and then T2"),
        "{results}"
    );
    proof::proven(&history, "monotonic", &options, &analysis, true);
}

#[test]
fn a_cycle_is_explained_step_by_step_and_neither_verdict_can_be_forged() {
    let with_revision = |rev: i64| {
        let script = format!(
            "{PRELUDE}10..50 inc a null -> ok 1 rev {rev}\n20..25 inc b null -> ok 1 rev 8\n30..35 read a null -> ok 0"
        );
        streams::history("monotonic", &script)
    };
    let (legal, illegal, options) = (with_revision(9), with_revision(7), TransactionOptions::default());
    let [yes, no] = [&legal, &illegal].map(|history| {
        json!(
            checker::transactions::check(history, checker::ModelName::Monotonic, &options).expect("numbers")
        )
    });
    let steps = "T3 took effect at revision 7 and T4 at 8; T4 had completed when T5 began; T5 saw key a at 0 and \
         T3 set key a to 1";
    assert!(no.to_string().contains(steps), "{no}");
    for (results, history, why) in [
        (&yes, &illegal, "fits no total order"),
        (&no, &legal, "do not show the anomaly no-serial-order"),
    ] {
        let proof = proof::proof(results, history, "monotonic", &options);
        assert!(format!("{proof:?}").contains(why), "{proof:?}");
    }
}
