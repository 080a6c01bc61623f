//! Scans and deletes: named anomalies, and random histories against brute force.

use std::collections::{BTreeMap, BTreeSet};

use checker::generate::seeds;
use checker::history::{History, Outcome};
use checker::{CheckOptions, Proof, check, verify};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use super::setting;

type Store = BTreeMap<i64, i64>;

const STRICT: &str = "strict-serializable";

/// Runs steps, and returns them with their results.
fn execute(steps: &[Json], store: &mut Store) -> Vec<Json> {
    let run = |step: &Json| {
        let key = step[1].as_i64().unwrap_or_default();
        let bound = |name: &str, default| step[1][name].as_i64().unwrap_or(default);
        let result = match step[0].as_str() {
            Some("r") => json!(store.get(&key)),
            Some("delete") => json!(store.remove(&key).is_some()),
            Some("w") => {
                store.insert(key, step[2].as_i64().expect("a value"));
                step[2].clone()
            }
            f => {
                // `range` stands for a listing without values.
                let found = store
                    .range(bound("from", 0)..bound("to", i64::MAX))
                    .take(bound("limit", 99) as usize);
                found
                    .map(|entry| {
                        if f == Some("range") {
                            json!(entry.0)
                        } else {
                            json!(entry)
                        }
                    })
                    .collect()
            }
        };
        json!([step[0], step[1], result])
    };
    steps.iter().map(run).collect()
}

/// An event. A single step is an operation of its own.
fn event(time: usize, process: usize, kind: &str, steps: &[Json]) -> String {
    let (f, key, value) = match steps {
        [step] if step[1].is_object() => (
            step[0].clone(),
            Json::Null,
            step[if kind == "ok" { 2 } else { 1 }].clone(),
        ),
        [step] => (step[0].clone(), step[1].clone(), step[2].clone()),
        _ => (json!("txn"), Json::Null, json!(steps)),
    };
    format!(
        "{}\n",
        json!({"time": time, "process": process, "type": kind, "f": f, "key": key, "value": value})
    )
}

fn read(promise: &str, events: &str) -> History {
    let header = json!({"ordeal": 1, "model": "scan", "scans": promise, "delete-results": true});
    History::read(
        format!("{header}\n{events}").as_bytes(),
        None,
        &Default::default(),
    )
    .expect("a history")
}

struct Simulation {
    operations: usize,
    clients: usize,
    keys: i64,
    most_steps: usize,
    /// The chance that an operation sees a key as it was a little earlier.
    stale: f64,
}

impl Simulation {
    /// The events, and each operation's steps with their results.
    fn run(&self, seed: u64) -> (String, Vec<Vec<Json>>) {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let (mut text, mut all, mut stores) = (String::new(), Vec::<Vec<Json>>::new(), vec![Store::new()]);
        let mut open: Vec<Option<(usize, Option<&str>)>> = vec![None; self.clients];
        let (mut time, mut value) = (0, 0);
        while all.len() < self.operations || open.iter().any(Option::is_some) {
            let process = random.random_range(0..self.clients);
            time += usize::from(random.random_bool(0.8));
            match open[process].take() {
                Some((at, Some(kind))) => text += &event(time, process, kind, &all[at]),
                Some((at, None)) => {
                    let kind = *["info", "info", "fail"]
                        .get(random.random_range(0..20_usize))
                        .unwrap_or(&"ok");
                    let mut store = stores[stores.len() - 1].clone();
                    let seen = (0..self.keys).filter_map(|key| {
                        let lag = if random.random_bool(self.stale) {
                            random.random_range(2..5)
                        } else {
                            1
                        };
                        Some((key, *stores[stores.len().saturating_sub(lag)].get(&key)?))
                    });
                    if kind == "ok" {
                        all[at] = execute(&all[at], &mut seen.collect());
                    }
                    if kind == "ok" || kind == "info" && random.random_bool(0.5) {
                        execute(&all[at], &mut store);
                        stores.push(store);
                    }
                    open[process] = Some((at, Some(kind)));
                }
                None if all.len() < self.operations => {
                    let steps = (0..random.random_range(1..=self.most_steps)).map(|_| {
                        let key = random.random_range(0..self.keys);
                        value += i64::from(random.random_bool(0.8));
                        match random.random_range(0..11) {
                            0..4 => json!(["w", key, value]),
                            4..6 => json!(["delete", key, null]),
                            6 => json!(["r", key, null]),
                            7 => json!(["scan", {"from": key, "limit": 1}, null]),
                            8 => json!(["range", {"to": key + 1}, null]),
                            _ => json!(["scan", {}, null]),
                        }
                    });
                    open[process] = Some((all.len(), None));
                    all.push(steps.collect());
                    text += &event(time, process, "invoke", &all[all.len() - 1]);
                }
                None => {}
            }
        }
        (text, all)
    }
}

fn small(most_steps: usize, seed: u64) -> (String, Vec<Vec<Json>>) {
    let operations = if most_steps == 1 { 8 } else { 5 };
    Simulation {
        operations,
        clients: 3,
        keys: 2,
        most_steps,
        stale: 0.3,
    }
    .run(seed)
}

pub(crate) fn history(seed: u64) -> History {
    read("snapshot", &small(2, seed).0)
}

struct BruteForce<'a> {
    history: &'a History,
    steps: &'a [Vec<Json>],
    model: &'a str,
    /// Under per-key scans, the key that is checked.
    only: Option<i64>,
}

impl BruteForce<'_> {
    /// Tries each next commit with each snapshot. `commits` has each operation, the keys that it wrote, and the store.
    fn extends(&self, commits: &mut Vec<(usize, Vec<i64>, Store)>) -> bool {
        let all = Vec::from_iter(self.history.operations());
        let is_ok = |at: usize| all[at].outcome() == Outcome::Ok;
        let left = Vec::from_iter(
            (0..all.len())
                .filter(|&at| all[at].outcome() != Outcome::Fail && commits.iter().all(|it| it.0 != at)),
        );
        let precedes = |one: usize, other: usize| {
            let in_time =
                !self.model.contains("session") && all[one].completed_at() < Some(all[other].invoked_at());
            self.model.starts_with("str")
                && is_ok(one)
                && (in_time || one < other && all[one].process() == all[other].process())
        };
        for &at in left
            .iter()
            .filter(|&&at| !left.iter().any(|&other| precedes(other, at)))
        {
            let writes = self.steps[at]
                .iter()
                .filter(|step| step[0] == "w" || step[0] == "delete" && step[2] != false);
            let writes = Vec::from_iter(writes.cloned());
            let keys = Vec::from_iter(writes.iter().filter_map(|step| step[1].as_i64()));
            let hidden = commits[1..].iter().rev().take_while(|it| {
                self.model.contains("snapshot")
                    && !precedes(it.0, at)
                    && !it.1.iter().any(|key| keys.contains(key))
            });
            let mut snapshots = commits.iter().rev().take(1 + hidden.count());
            if !is_ok(at) || snapshots.any(|it| self.explains(&self.steps[at], it.2.clone())) {
                let mut store = commits[commits.len() - 1].2.clone();
                execute(&writes, &mut store);
                commits.push((at, keys, store));
                if self.extends(commits) {
                    return true;
                }
                commits.pop();
            }
        }
        !left.into_iter().any(is_ok)
    }

    fn explains(&self, steps: &[Json], mut store: Store) -> bool {
        if let Some(only) = self.only {
            if steps[0][1].as_i64().is_some_and(|key| key != only) {
                return true;
            }
            // The other keys are as the scan found them.
            store.retain(|&key, _| key == only);
            let entries = steps[0][2].as_array().into_iter().flatten();
            let entries = entries
                .filter_map(|it| Some((it.get(0).unwrap_or(it).as_i64()?, it[1].as_i64().unwrap_or(0))));
            store.extend(entries.filter(|entry| entry.0 != only));
        }
        execute(steps, &mut store) == steps
    }
}

fn options(model: &str) -> CheckOptions {
    let mut options = CheckOptions::default();
    options.transactions.consistency_models = vec![model.parse().expect("a model")];
    options
}

/// The results of a check, whose proof must hold.
fn proven(history: &History, model: &str, context: &str) -> Json {
    let results = json!(check(history, &options(model)).expect("well-formed"));
    let proof = verify(
        &results.to_string(),
        history,
        &options(model),
        checker::Required::Any,
    )
    .expect("results");
    assert!(
        matches!(proof, Proof::Holds { .. }),
        "{context}: {proof:?} for {results}"
    );
    results
}

#[test]
fn verdicts_and_proofs_agree_with_brute_force() {
    let models = [
        STRICT,
        "serializable",
        "strong-session-serializable",
        "snapshot-isolation",
        "strong-session-snapshot-isolation",
        "strong-snapshot-isolation",
    ];
    let kinds = Vec::from_iter(
        models
            .map(|model| (model, "snapshot", 3))
            .into_iter()
            .chain([(STRICT, "snapshot", 1), (STRICT, "per-key", 1)]),
    );
    let mut seen = BTreeSet::new();
    for seed in seeds(setting("CHECKER_SEED", 1), setting("CHECKER_CASES", 300)) {
        for &(model, promise, most_steps) in &kinds {
            let (text, steps) = small(most_steps, seed);
            let (history, context) = (
                read(promise, &text),
                format!("seed {seed}, {model}, {promise}\n{text}"),
            );
            if !text.contains("\"ok\"") {
                continue;
            }
            let keys = if promise == "per-key" {
                vec![Some(0), Some(1)]
            } else {
                vec![None]
            };
            let is_valid = keys.into_iter().all(|only| {
                BruteForce {
                    history: &history,
                    steps: &steps,
                    model,
                    only,
                }
                .extends(&mut vec![(usize::MAX, Vec::new(), Store::new())])
            });
            // Brute force takes each delete of an indeterminate transaction for a write, which it need not be.
            if !is_valid && model.contains("snapshot") && text.contains("\"info\"") {
                let results = json!(check(&history, &options(model)).expect("well-formed"));
                if results.to_string().contains("its snapshot may have lacked") {
                    continue;
                }
            }
            assert_eq!(proven(&history, model, &context)["valid"], is_valid, "{context}");
            seen.insert((model, promise, most_steps, is_valid));
        }
    }
    assert_eq!(seen.len(), 2 * kinds.len(), "{seen:?}");
}

/// Generates transactions that each read and then write. A read may see the write of any transaction, even a later one,
/// so many of the histories have a cycle.
fn tangled(seed: u64) -> Vec<Vec<Json>> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let writes = Vec::from_iter((0..4).map(|_| (random.random_range(0..3), random.random_range(1..3))));
    let transaction = |&(key, value): &(i64, i64)| {
        let (other, seen) = writes[random.random_range(0..writes.len())];
        let range = json!({"from": other, "to": other + 1});
        let read = match random.random_range(0..7) {
            0 => json!(["scan", range, []]),
            1 | 2 => json!(["range", range, [other]]),
            3 | 4 => json!(["delete", other, true]),
            _ => json!(["r", other, seen]),
        };
        vec![read, json!(["w", key, value])]
    };
    writes.iter().map(transaction).collect()
}

/// Whether the transactions whose indexes are in `left` can commit in an order in which each read sees the write of an
/// earlier transaction. The other transactions in `all` have already committed.
fn commits_in_some_order(all: &[Vec<Json>], left: &[usize]) -> bool {
    left.is_empty()
        || left.iter().any(|&at| {
            let rest = Vec::from_iter(left.iter().copied().filter(|&other| other != at));
            let is_source = |writer: usize| {
                let mut store = Store::new();
                execute(&all[writer][1..], &mut store);
                execute(&all[at][..1], &mut store) == all[at][..1]
            };
            (all[at][0][2] == json!([]) || (0..all.len()).filter(|it| !left.contains(it)).any(is_source))
                && commits_in_some_order(all, &rest)
        })
}

#[test]
fn read_committed_agrees_with_brute_force() {
    let mut seen = BTreeSet::new();
    for seed in seeds(setting("CHECKER_SEED", 1), setting("CHECKER_CASES", 300)) {
        let all = tangled(seed);
        let events = ["invoke", "ok"].into_iter().enumerate().flat_map(|(time, kind)| {
            (all.iter().enumerate()).map(move |(process, steps)| event(time, process, kind, steps))
        });
        let text = String::from_iter(events);
        let (history, context) = (read("snapshot", &text), format!("seed {seed}\n{text}"));
        let is_valid = commits_in_some_order(&all, &[0, 1, 2, 3]);
        let results = match is_valid {
            true => json!(check(&history, &options("read-committed")).expect("well-formed")),
            false => proven(&history, "read-committed", &context),
        };
        assert_eq!(results["valid"], is_valid, "{context}");
        seen.insert(is_valid);
    }
    assert_eq!(seen.len(), 2);
}

#[test]
fn cycle_through_deletes_is_named_and_needs_all_of_its_operations() {
    let script = r#"~["r","a",1],["w","c",1]; ~["w","a",1],["delete","b",true]; ~["w","b",1],["scan",{"to":"b"},["a"]]"#;
    let history = scripted("snapshot", script);
    let mut results = proven(&history, "read-committed", script);
    let found = &mut results["counterexample"];
    assert_eq!(found["anomaly"], "G1c", "{found}");
    let named = found["operations"].as_array_mut().expect("a list");
    assert_eq!(named.len(), 2, "{named:?}");
    named.pop();
    let proof = verify(
        &results.to_string(),
        &history,
        &options("read-committed"),
        checker::Required::Any,
    )
    .expect("results");
    assert!(!matches!(proof, Proof::Holds { .. }), "{proof:?}");
}

#[test]
fn long_histories_with_timeouts_are_decided_and_proved() {
    for seed in seeds(
        setting("CHECKER_SEED", 1),
        setting("CHECKER_CASES", 300).div_ceil(150),
    ) {
        for (promise, most_steps, stale) in [
            ("snapshot", 1, 0.0),
            ("per-key", 1, 0.0),
            ("snapshot", 3, 0.0),
            ("snapshot", 3, 0.2),
        ] {
            let (text, _) = Simulation {
                operations: 2000,
                clients: 12,
                keys: 6,
                most_steps,
                stale,
            }
            .run(seed);
            let context = format!("seed {seed}, {promise}, {most_steps} steps");
            assert_eq!(
                proven(&read(promise, &text), STRICT, &context)["valid"],
                stale == 0.0,
                "{context}"
            );
        }
    }
}

/// Operations are separated by `;` and follow each other. One that starts with `~` lasts for the whole history.
fn scripted(promise: &str, script: &str) -> History {
    let mut events = Vec::new();
    for (at, line) in script.split(';').map(str::trim).enumerate() {
        let steps: Vec<Json> =
            serde_json::from_str(&format!("[{}]", line.trim_start_matches('~'))).expect(line);
        let (start, end) = if line.starts_with('~') {
            (0, 99)
        } else {
            (2 * at + 1, 2 * at + 2)
        };
        events.extend([
            (start, event(start, at, "invoke", &steps)),
            (end, event(end, at, "ok", &steps)),
        ]);
    }
    events.sort();
    read(promise, &events.into_iter().map(|it| it.1).collect::<String>())
}

const TORN: &str = r#"["w","a",1]; ["w","b",1]; ~["scan",{},[["b",1]]]"#;

#[test]
fn anomalies_are_named_with_few_operations() {
    let after_writes = |rest: &str| format!(r#"["w","a",1]; ["w","b",1]; {rest}"#);
    for (script, anomaly, size) in [
        (after_writes(r#"["scan",{"limit":1},["b"]]"#), "missing-key", 2),
        (
            after_writes(r#"["delete","a",null]; ["scan",{},{"a":1,"b":1}]"#),
            "resurrected-key",
            3,
        ),
        (
            after_writes(r#"["w","a",2]; ["scan",{"prefix":"a"},[["a",1]]]"#),
            "stale-read",
            3,
        ),
        (after_writes(r#"["scan",{},["a","a","b"]]"#), "repeated-key", 1),
        (after_writes(r#"["scan",{},["b","a"]]"#), "misordered-keys", 1),
        (
            after_writes(r#"["scan",{"to":"b"},["a","b"]]"#),
            "unrequested-key",
            1,
        ),
        (
            after_writes(r#"["scan",{"limit":1},["a","b"]]"#),
            "unrequested-key",
            1,
        ),
        (after_writes(r#"["scan",{},["a","b","c"]]"#), "phantom-value", 1),
        (
            after_writes(r#"["delete","a",true]; ["delete","a",1]"#),
            "wrong-delete",
            3,
        ),
        (
            r#"["w",1,1]; ~["scan",{},[]],["delete",1,true]"#.to_owned(),
            "phantom",
            1,
        ),
        (
            r#"~["delete",1,null];"#.repeat(3) + r#"["w",1,1]; ["scan",{},[]]; ["r",1,1]"#,
            "missing-key",
            3,
        ),
        (TORN.to_owned(), "torn-scan", 3),
        (
            r#"["w",1,1]; ~["scan",{},[]],["scan",{},[1]]"#.to_owned(),
            "phantom",
            1,
        ),
        (
            r#"~["scan",{},[]],["w",1,1]; ~["scan",{},[]],["w",2,1]"#.to_owned(),
            "phantom",
            2,
        ),
    ] {
        let found = &proven(&scripted("snapshot", &script), STRICT, &script)["counterexample"];
        let named = (
            found["anomaly"].as_str(),
            found["operations"].as_array().map(Vec::len),
        );
        assert_eq!(named, (Some(anomaly), Some(size)), "{script}: {found}");
    }
}

#[test]
fn limit_may_cut_any_keys_from_an_unordered_scan() {
    for (limit, is_valid) in [(1, true), (2, false)] {
        let script = format!(r#"["w","a",1]; ["w","b",1]; ["scan",{{"limit":{limit}}},{{"b":1}}]"#);
        assert_eq!(
            proven(&scripted("snapshot", &script), STRICT, &script)["valid"],
            is_valid
        );
    }
}

#[test]
fn delete_of_a_missing_key_is_no_conflict() {
    let skew = |range: &str| {
        [1, 2]
            .map(|key| format!(r#"~["scan",{range},[]],["delete",3,null],["w",{key},1]"#))
            .join(";")
    };
    for (script, valid) in [
        (skew("{}"), json!(true)),
        (skew(r#"{"to":3}"#), json!("unknown")),
        (
            r#"["w",1,1]; ["delete",1,null],["w",2,1]; ["r",1,1]"#.to_owned(),
            json!(false),
        ),
    ] {
        let results = check(
            &scripted("snapshot", &script),
            &options("strong-snapshot-isolation"),
        );
        assert_eq!(json!(results.expect("well-formed"))["valid"], valid, "{script}");
    }
}

#[test]
fn altered_proofs_are_wrong() {
    let (snapshot, per_key) = (scripted("snapshot", TORN), scripted("per-key", TORN));
    let (invalid, valid) = (proven(&snapshot, STRICT, TORN), proven(&per_key, STRICT, TORN));
    let altered = |results: &Json, list: &str, change: fn(&mut Vec<Json>)| {
        let mut results = results.clone();
        change(
            results
                .pointer_mut(list)
                .and_then(Json::as_array_mut)
                .expect(list),
        );
        results
    };
    for (results, history) in [
        (
            altered(&invalid, "/counterexample/operations", |list| {
                list.remove(1);
            }),
            &snapshot,
        ),
        (
            altered(&valid, "/witness/orders/0/order", |list| list.reverse()),
            &per_key,
        ),
        (
            altered(&valid, "/witness/orders/0/order", |list| list.truncate(1)),
            &per_key,
        ),
        (invalid, &per_key),
        (valid, &snapshot),
    ] {
        let proof = verify(
            &results.to_string(),
            history,
            &options(STRICT),
            checker::Required::Any,
        )
        .expect("results");
        assert!(matches!(proof, Proof::Wrong(_)), "{proof:?} for {results}");
    }
}

#[test]
fn model_is_inferred_and_malformed_scans_are_refused() {
    for steps in [
        vec![json!(["range", {}, []])],
        vec![json!(["w", 1, 1]), json!(["delete", 1])],
    ] {
        let text = event(0, 0, "invoke", &steps) + &event(1, 0, "ok", &steps);
        let history = History::read(text.as_bytes(), None, &Default::default()).expect("a history");
        assert_eq!(proven(&history, STRICT, &text)["model"], "scan");
    }
    for (script, advice) in [
        (r#"["scan",{"start":1},[]]"#, "prefix, from and to"),
        (r#"["w",1,1]; ["scan",{"prefix":"1"},[]]"#, "the keys' type"),
        (r#"["w",1,1]; ["scan",{},{"1":1}]"#, "the written type"),
        (r#"["delete",1,"OK"]"#, "true, false"),
    ] {
        let error = check(&scripted("snapshot", script), &options(STRICT)).expect_err(script);
        assert!(error.to_string().contains(advice), "{error}");
    }
}

/// Generates the history of a table that is used as a queue and holds about 20 keys at a time. One operation in 20
/// times out.
fn queue(operations: usize) -> String {
    let (mut random, mut store, mut text) = (ChaCha8Rng::seed_from_u64(1), Store::new(), String::new());
    for at in 0..operations {
        let step = match store.first_key_value() {
            _ if random.random_bool(0.25) => json!(["scan", {"limit": 10}, null]),
            Some((first, _)) if store.len() > 20 => json!(["delete", first, null]),
            _ => json!(["w", at, at]),
        };
        let (steps, kind) = ([step], if random.random_bool(0.05) { "info" } else { "ok" });
        let has_effect = kind == "ok" || random.random_bool(0.5);
        let done = if has_effect {
            execute(&steps, &mut store)
        } else {
            steps.to_vec()
        };
        text += &(event(2 * at, at, "invoke", &steps) + &event(2 * at + 1, at, kind, &done));
    }
    text
}

#[test]
fn scans_of_a_queue_read_only_its_live_keys() {
    let text = queue(8000);
    let resurrected = [json!(["scan", {"limit": 1}, [[4000, 4000]]])];
    let late =
        text.clone() + &event(20_000, 0, "invoke", &resurrected) + &event(20_001, 0, "ok", &resurrected);
    for (promise, model) in [
        ("snapshot", STRICT),
        ("per-key", STRICT),
        ("snapshot", "serializable"),
    ] {
        // The limit of 20 MiB catches scans that read every key the queue ever held, which would take 90 MB.
        let options = CheckOptions {
            memory_limit: Some(20 << 20),
            ..options(model)
        };
        for (text, is_valid) in [(&text, true), (&late, false)]
            .into_iter()
            .filter(|it| it.1 || model == STRICT)
        {
            let history = read(promise, text);
            let results = json!(check(&history, &options).expect("well-formed"));
            assert_eq!(
                results["valid"],
                is_valid,
                "{promise}, {model}: {:.300}",
                results.to_string()
            );
            let proof =
                verify(&results.to_string(), &history, &options, checker::Required::Any).expect("results");
            assert!(
                matches!(proof, Proof::Holds { .. }),
                "{promise}, {model}: {proof:?}"
            );
        }
    }
}

#[test]
fn half_of_an_indeterminate_transaction_is_invalid() {
    let (both, scan) = (
        [json!(["w", 0, 1]), json!(["w", 1, 1])],
        [json!(["scan", {}, [[0, 1]]])],
    );
    let text = event(0, 0, "invoke", &both) + &event(1, 1, "invoke", &scan) + &event(2, 1, "ok", &scan);
    assert_eq!(proven(&read("snapshot", &text), STRICT, &text)["valid"], false);
}

#[test]
fn witness_without_its_mismatches_holds_only_if_they_fit() {
    for (expected, holds) in [(2, true), (1, false)] {
        let set = [json!(["w", 0, 1])];
        let cas = |time, kind| json!({"time": time, "process": 0, "type": kind, "f": "cas", "key": 0, "value": [expected, 3], "error": "mismatch"});
        let text = format!(
            "{}{}{}\n{}\n",
            event(0, 0, "invoke", &set),
            event(1, 0, "ok", &set),
            cas(2, "invoke"),
            cas(3, "fail")
        );
        let mut results = proven(
            &read("snapshot", &text.replace("mismatch", "refused")),
            STRICT,
            &text,
        );
        results["witness"]["orders"][0]["order"] = json!([0]);
        let proof = verify(
            &results.to_string(),
            &read("snapshot", &text),
            &options(STRICT),
            checker::Required::Any,
        )
        .expect("results");
        assert_eq!(matches!(proof, Proof::Holds { .. }), holds, "{proof:?}");
    }
}
