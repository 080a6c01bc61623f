//! Read atomic, causal and prefix consistency and the session guarantees, against their definitions.

use checker::generate::seeds;
use checker::history::{History, Value};
use checker::transactions::{Store, TransactionSimulation, Workload, check};
use checker::{CheckOptions, Proof, Visibility, check_visibility};
use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use super::brute_force::{Txn, transactions};
use super::{script, sessions, setting};

const MODELS: [&str; 9] = [
    "read-atomic",
    "causal-cerone",
    "prefix",
    "strong-session-read-atomic",
    "causal",
    "read-your-writes",
    "monotonic-reads",
    "monotonic-writes",
    "writes-follow-reads",
];

fn verified(history: &History, results: &Json) -> Proof {
    let mut options = CheckOptions::default();
    options.transactions.consistency_models.clear();
    checker::verify(&results.to_string(), history, &options, checker::Required::Any).unwrap()
}

/// The results of a check, whose proof must hold.
pub(super) fn proven(history: &History, consistency: &str, context: &str) -> Json {
    let mut options = CheckOptions::default();
    let mut results = if let Ok(consistency) = consistency.parse() {
        options.transactions.consistency_models = vec![consistency];
        let model = checker::model_of(history, &options).unwrap();
        json!(check(history, model, &options.transactions).unwrap())
    } else {
        json!(
            check_visibility(history, &options, &[Visibility::named(consistency).unwrap()])
                .unwrap()
                .0
        )
    };
    results["consistency_models"] = json!([consistency]);
    let proof = verified(history, &results);
    assert!(
        matches!(proof, Proof::Holds { .. }) || results["valid"] == "unknown",
        "{consistency}, {context}\n{proof:?}\n{results}"
    );
    results
}

/// Transactions that commit in a random order, and whose reads return any version that was committed by then.
fn random_script(seed: u64, lists: bool) -> String {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut times: Vec<usize> = (0..random.random_range(4..=6)).collect();
    if random.random_bool(0.2) {
        times.shuffle(&mut random);
    }
    let (mut versions, mut script): ([Vec<String>; 2], String) = Default::default();
    for (at, time) in times.into_iter().enumerate() {
        let (mut steps, first) = (Vec::<String>::new(), random.random_range(0..2));
        for key in [first, 1 - first].into_iter().take(if at < 2 {
            random.random_range(1..=4) / 4 + 1
        } else {
            random.random_range(1..=2)
        }) {
            let writes = at == 0 || random.random_bool(if at < 3 { 0.7 } else { 0.15 });
            if !writes || random.random_bool(0.3) {
                let shown = &versions[key][..random
                    .random_range(0..=versions[key].len() + 1)
                    .min(versions[key].len())];
                steps.push(match lists {
                    true => format!("r {key} [{}]", shown.join(" ")),
                    false => format!("r {key} {}", shown.last().map_or("nil", |last| last)),
                });
            }
            if writes {
                versions[key].push(at.to_string());
                let read = steps
                    .last()
                    .filter(|step| step.starts_with(&format!("r {key} [")));
                let again = read.map(|read| read.replace(']', &format!(" {at}]")));
                steps.push(format!("{} {key} {at}", if lists { "append" } else { "w" }));
                steps.extend(again);
            }
        }
        let outcome = if at != 3 && random.random_bool(0.1) {
            "info"
        } else {
            ""
        };
        script += &format!(
            "{}-{} p{} {outcome} {}\n",
            2 * time,
            2 * time + 1,
            random.random_range(0..3),
            steps.join("; ")
        );
    }
    script
}

/// The definitions, for transactions whose first read of a key precedes their write, and agrees with later ones.
struct Oracle<'a> {
    all: &'a [Txn],
    model: &'a str,
}

impl Oracle<'_> {
    fn any(&self, holds: impl FnMut(usize) -> bool) -> bool {
        (0..self.all.len()).any(holds)
    }

    fn value(&self, of: usize, key: &Value, is_read: bool) -> Option<&Value> {
        let mut steps = self.all[of].steps.iter();
        steps
            .find(|step| (step.0 == "r") == is_read && step.1 == *key)
            .map(|step| &step.2)
    }

    fn shown(&self, reader: usize, key: &Value) -> Vec<usize> {
        let values = self.value(reader, key, true).map_or(&[][..], |seen| {
            seen.as_list().unwrap_or(std::slice::from_ref(seen))
        });
        values
            .iter()
            .filter_map(|value| (0..self.all.len()).find(|&by| self.value(by, key, false) == Some(value)))
            .collect()
    }

    fn wr(&self, one: usize, two: usize) -> bool {
        self.all[two]
            .steps
            .iter()
            .any(|step| self.shown(two, &step.1).contains(&one))
    }

    fn so(&self, one: usize, two: usize) -> bool {
        let shares = self.all[one]
            .steps
            .iter()
            .any(|a| self.all[two].steps.iter().any(|b| a.1 == b.1));
        let counts = match self.model {
            "read-atomic" | "causal-cerone" | "prefix" => false,
            "read-your-writes" | "monotonic-reads" => shares,
            _ => true,
        };
        counts && one < two && self.all[one].process == self.all[two].process && self.all[one].end.is_some()
    }

    /// Whether `two` is `one`, or follows it through reads and sessions. These must not form a cycle.
    fn leads(&self, one: usize, two: usize) -> bool {
        one == two || self.any(|next| (self.wr(one, next) || self.so(one, next)) && self.leads(next, two))
    }

    /// Whether step `at` of `reader` must see `later[0]`. The others committed between the two.
    fn sees(&self, reader: usize, at: usize, later: &[usize]) -> bool {
        let (writer, steps) = (later[0], &self.all[reader].steps);
        let key = &steps[at].1;
        let observed = |other| {
            steps[..=at]
                .iter()
                .any(|step| self.shown(reader, &step.1).contains(&other))
                || self.any(|by| self.so(by, reader) && self.wr(other, by))
        };
        let previous = (0..reader).rfind(|&by| self.so(by, reader) && self.value(by, key, true).is_some());
        let went_back_to = self
            .shown(reader, key)
            .pop()
            .filter(|_| previous.and_then(|by| self.shown(by, key).pop()) == Some(writer));
        match self.model {
            "read-atomic" | "strong-session-read-atomic" => {
                self.wr(writer, reader) || self.so(writer, reader)
            }
            "causal-cerone" | "causal" => self.leads(writer, reader),
            "prefix" => later.iter().any(|&other| self.wr(other, reader)),
            "monotonic-writes" => {
                self.any(|next| self.so(writer, next) && observed(next))
                    || went_back_to.is_some_and(|old| self.so(old, writer))
            }
            _ => self.any(|by| {
                self.wr(writer, by) && self.any(|next| self.leads(by, next) && observed(next))
                    || went_back_to
                        .is_some_and(|old| self.wr(old, by) && (by == writer || self.so(by, writer)))
            }),
        }
    }

    fn may_follow(&self, order: &[usize], next: usize) -> bool {
        let mut reads = self.all[next]
            .steps
            .iter()
            .enumerate()
            .filter(|(_, step)| step.0 == "r");
        !order.contains(&next)
            && !self.any(|other| (self.wr(other, next) || self.so(other, next)) && !order.contains(&other))
            && reads.all(|(at, (_, key, seen))| {
                let (shown, writes) = (self.shown(next, key), |by: &&usize| {
                    self.value(**by, key, false).is_some()
                });
                let after = order
                    .iter()
                    .position(|by| Some(by) == shown.last())
                    .map_or(0, |place| place + 1);
                (seen.as_list().is_none() || order[..after].iter().filter(writes).eq(&shown))
                    && !(after..order.len())
                        .any(|place| writes(&&order[place]) && self.sees(next, at, &order[place..]))
            })
    }

    fn has_order(&self, order: &[usize]) -> bool {
        order.len() == self.all.len()
            || self.any(|next| self.may_follow(order, next) && self.has_order(&[order, &[next]].concat()))
    }

    fn is_acyclic(&self) -> bool {
        let mut left: Vec<usize> = (0..self.all.len()).collect();
        while let Some(at) = left
            .iter()
            .position(|&two| left.iter().all(|&one| !self.wr(one, two) && !self.so(one, two)))
        {
            left.remove(at);
        }
        left.is_empty()
    }
}

#[test]
fn verdicts_and_verifier_match_a_search_of_all_commit_orders() {
    let cases = setting("CHECKER_CASES", 1500);
    let mut verdicts = [[0; 2]; MODELS.len()];
    for seed in seeds(setting("CHECKER_SEED", 1), cases) {
        let text = random_script(seed, seed % 2 == 0);
        let history = script::history(["list-append", "rw-register"][(seed % 2) as usize], &text);
        let (all, context) = (transactions(&history), format!("seed {seed}\n{text}"));
        let results = MODELS.map(|model| proven(&history, model, &context));
        for (at, model) in MODELS.into_iter().enumerate() {
            let oracle = Oracle { all: &all, model };
            let is_valid = oracle.is_acyclic()
                && match sessions::MODELS.contains(&model) {
                    true => sessions::brute_force(&all, model),
                    false => oracle.has_order(&[]),
                };
            assert_eq!(
                results[at]["valid"], is_valid,
                "{model}, {context}{}",
                results[at]
            );
            verdicts[at][usize::from(is_valid)] += 1;
            // The proof of the opposite verdict under another model must not hold for this one.
            for mut forged in results.iter().filter(|other| other["valid"] != is_valid).cloned() {
                forged["consistency_models"] = json!([model]);
                if let (Some(found), Some(own)) = (
                    forged.get_mut("counterexample"),
                    ANOMALIES.get(at.wrapping_sub(3)),
                ) {
                    found["anomaly"] = json!(own);
                }
                assert!(
                    !matches!(verified(&history, &forged), Proof::Holds { .. }),
                    "{model}, {context}{forged}"
                );
            }
        }
    }
    println!("invalid and valid: {verdicts:?}");
    assert!(
        cases < 500
            || !verdicts.as_flattened().contains(&0)
                && verdicts[..3].is_sorted_by(|weaker, stronger| weaker[0] < stronger[0])
    );
}

/// The anomaly of each of the [`MODELS`] with sessions.
const ANOMALIES: [&str; 6] = [
    "fractured-read",
    "causality-violation",
    "missed-own-write",
    "reads-go-backwards",
    "writes-out-of-order",
    "causality-violation",
];

/// These stores also abort, repeat reads and expose uncommitted writes. The longer histories have more sessions than a
/// clock has entries.
#[test]
fn verdicts_on_simulated_stores_are_proven() {
    for (seed, at) in seeds(setting("CHECKER_SEED", 1), setting("CHECKER_CASES", 600)).zip(0..) {
        let workload = [Workload::ListAppend, Workload::RwRegister][(seed % 2) as usize];
        let store = [
            Store::StaleReads(4),
            Store::ParallelSnapshotIsolation,
            Store::LostUpdates,
        ][at / 50 % 3];
        let history = match at % 50 {
            0 => TransactionSimulation {
                seed,
                workload,
                store,
                transactions: 600,
                processes: 300,
                keys: 100,
                unknown: 0.1,
                ..Default::default()
            }
            .run(),
            _ => super::random::random_history(seed, workload),
        };
        for model in MODELS {
            proven(&history, model, &format!("seed {seed}"));
        }
    }
}

/// Operations that do not overlap, each as a process, a function, a key and a value.
fn registers(operations: &str) -> String {
    let mut text = "{\"ordeal\":1,\"model\":\"kv\"}\n".to_owned();
    for operation in operations.split("; ") {
        let [process, f, key, value] = operation.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{operation}")
        };
        for (kind, value) in [("invoke", if f == "get" { "null" } else { value }), ("ok", value)] {
            text += &format!(
                "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":\"{key}\",\"value\":{value}}}\n"
            );
        }
    }
    text
}

#[test]
fn each_session_guarantee_rejects_only_its_own_anomaly() {
    for (broken, operations, words) in [
        (
            "read-your-writes",
            "0 set x 1; 0 cas x [1,2]; 0 get x 1",
            "process 0 wrote x=2, then read x=1, so 1 must be newer than 2. But process 0 wrote x=1",
        ),
        (
            "monotonic-reads",
            "0 set x 1; 1 get x 1; 1 get x null",
            "process 0 wrote x=1; process 1 read x=1, then read x=nil",
        ),
        (
            "monotonic-writes",
            "0 set x 1; 0 set y 1; 1 get y 1; 1 get x null",
            "process 0 wrote x=1, then wrote y=1; process 1 read y=1, then read x=nil",
        ),
        (
            "writes-follow-reads",
            "0 set x 1; 1 get x 1; 1 set y 1; 2 get y 1; 2 get x null",
            "process 1 read x=1, then wrote y=1; process 2 read y=1, then read x=nil",
        ),
    ] {
        let history = History::read(registers(operations).as_bytes(), None, &Default::default()).unwrap();
        for &model in &MODELS[4..] {
            let results = proven(&history, model, operations);
            let sentence = results["counterexample"]["sentence"].as_str();
            assert_eq!(
                sentence.map(|it| it.contains(words)),
                (model == broken || model == "causal").then_some(true),
                "{model}: {results}"
            );
        }
    }
}

#[test]
fn commands_take_session_models_and_refuse_what_they_cannot_check() {
    let (valid, invalid) = (
        registers("0 set x 1; 1 get x null"),
        registers("0 set x 1; 0 get x null"),
    );
    let folder = tempfile::tempdir().unwrap();
    let results = folder.path().join("results").display().to_string();
    for (arguments, history, code, words) in [
        ("check -c causal,monotonic-reads -o RESULTS", &valid, 0, "legal"),
        ("verify-proof RESULTS", &valid, 0, "under causal, monotonic-reads"),
        (
            "verify-proof -c read-your-writes RESULTS",
            &valid,
            1,
            "not those requested",
        ),
        ("verify-proof RESULTS", &invalid, 1, "wrong"),
        ("render -c causal,monotonic-reads -o RESULTS", &valid, 0, ""),
        ("check -c read-atomic", &invalid, 0, "legal"),
        ("explain -c causal", &invalid, 1, "missed-own-write"),
        ("minimize -c causal", &invalid, 0, "2 of 2"),
        ("check -c causal,sequential", &valid, 254, "check it separately"),
        ("follow -c causal", &valid, 254, "needs a complete history"),
        (
            "check -c causal",
            &registers("0 set x 1; 1 set x 1"),
            254,
            "unique values",
        ),
        (
            "check -c causal",
            &registers("0 delete x null"),
            254,
            "unique values",
        ),
        ("check -c causal", &registers("0 get x 7"), 1, "no client wrote"),
        (
            "check -q -c PSI -m rw-register",
            &registers(r#"0 txn x [["r",2,null],["w",1,1]]; 0 txn x [["r",1,1]]"#),
            0,
            "only partly checked",
        ),
    ] {
        let arguments: Vec<&str> = arguments
            .split(' ')
            .map(|word| if word == "RESULTS" { &results } else { word })
            .collect();
        let (exit, printed) = crate::broker::run(&arguments, history);
        assert!(
            exit == code && printed.contains(words),
            "{arguments:?}: {exit}, {printed}"
        );
    }
}

#[test]
fn merged_appends_are_no_violation_but_swapped_ones_are() {
    for (seen, valid) in [("2", json!("unknown")), ("2 1", json!(false))] {
        let text = format!("0-1 p0 append 0 1\n0-1 p1 append 0 2\n2-3 p1 r 0 [{seen}]\n4-5 p1 r 0 [1 2]\n");
        let history = script::history("list-append", &text);
        assert_eq!(proven(&history, "causal", &text)["valid"], valid);
    }
}
