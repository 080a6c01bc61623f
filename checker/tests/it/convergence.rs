//! Eventual consistency, against a search over all orders of the writes.

use checker::history::History;
use checker::internal::{Convergence, Eventual, check_convergence};
use checker::{CheckOptions, verify};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

const PROMISE: &str = "eventual:10s";

/// An operation on one key. Times are in seconds, and node 0 is the nemesis.
#[derive(Clone, Debug)]
struct Op {
    from: u64,
    to: u64,
    node: u64,
    f: String,
    value: Json,
    outcome: String,
}

/// Parses operations of the form `SECOND NODE FUNCTION VALUE [OUTCOME]`, separated by semicolons.
fn script(text: &str) -> Vec<Op> {
    let op = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let from = words[0].parse().expect("a time");
        Op {
            from,
            to: from,
            node: words[1][1..].parse().expect("a node"),
            f: words[2].to_owned(),
            value: words[3].parse().expect("JSON"),
            outcome: (*words.get(4).unwrap_or(&"ok")).to_owned(),
        }
    };
    text.split(';').map(op).collect()
}

fn history(ops: &[Op]) -> History {
    let mut events = Vec::new();
    for (process, op) in ops.iter().enumerate() {
        let (from, to) = (op.from * 1_000_000_000, op.to * 1_000_000_000 + 1);
        if op.node == 0 {
            events
                .push(json!({"time": from, "process": "nemesis", "type": "info", "f": op.f, "value": null}));
            continue;
        }
        let input = (!matches!(&*op.f, "get" | "read")).then_some(&op.value);
        for (time, kind, value) in [(from, "invoke", input), (to, &*op.outcome, Some(&op.value))] {
            let node = format!("n{}", op.node);
            events.push(json!({"time": time, "process": process, "type": kind, "f": op.f, "key": "k", "value": value, "node": node}));
        }
    }
    events.sort_by_key(|event| event["time"].as_u64());
    let model = if ops.iter().any(|op| op.f == "read") {
        "set"
    } else {
        "kv"
    };
    let mut text = format!(
        "{}\n",
        json!({"ordeal": 1, "model": model, "consistency": PROMISE})
    );
    for (index, mut event) in events.into_iter().enumerate() {
        event["index"] = json!(index);
        text += &format!("{event}\n");
    }
    History::read(text.as_bytes(), None, &Default::default()).expect("a history")
}

fn checked(ops: &[Op]) -> Convergence {
    let promise = Eventual::named(PROMISE).expect("eventual").expect("a time");
    check_convergence(&history(ops), &CheckOptions::default(), promise).expect("checked")
}

/// The exit code of `verify-proof`.
fn verified(ops: &[Op], results: &Json) -> u8 {
    verify(&results.to_string(), &history(ops), &CheckOptions::default())
        .expect("results")
        .exit_code()
}

/// Whether some order of some of the `remaining` writes, with all acknowledged ones, turns `state` into `end`. The last
/// write to a register must be one that no acknowledged write had seen.
fn can_end(ops: &[Op], remaining: &[&Op], state: &Json, end: &Json) -> bool {
    let has_seen = |write: &Op| {
        ops.iter()
            .any(|op| op.outcome == "ok" && op.value == *state && op.node == write.node && op.to < write.from)
    };
    let is_replaced = ops
        .iter()
        .any(|op| op.f == "set" && op.outcome == "ok" && has_seen(op));
    if state == end && !is_replaced && remaining.iter().all(|op| op.outcome == "info") {
        return true;
    }
    (0..remaining.len()).any(|next| {
        let mut rest = remaining.to_vec();
        let mut after = rest.remove(next).value.clone();
        if let Some(elements) = state.as_array() {
            let mut elements = [&elements[..], &[after]].concat();
            elements.sort_by_key(Json::as_u64);
            after = elements.into();
        }
        can_end(ops, &rest, &after, end)
    })
}

fn brute_force(ops: &[Op], init: &Json) -> bool {
    let (mut writes, reads): (Vec<&Op>, Vec<&Op>) =
        ops.iter().partition(|op| matches!(&*op.f, "set" | "add"));
    writes.retain(|write| write.outcome != "fail");
    let is_written = |read: &&Op| {
        let values = read
            .value
            .as_array()
            .cloned()
            .unwrap_or_else(|| vec![read.value.clone()]);
        values.iter().all(|it| {
            it.is_null()
                || writes
                    .iter()
                    .any(|write| write.value == *it && write.from <= read.to)
        })
    };
    let [.., one, other] = &reads[..] else {
        panic!("there are two final reads")
    };
    reads.iter().all(is_written) && one.value == other.value && can_end(ops, &writes, init, &one.value)
}

fn random(rng: &mut ChaCha8Rng, is_set: bool) -> Vec<Op> {
    let (writes, reads) = (rng.random_range(1..=4_u64), rng.random_range(0..3_u64));
    let state = |rng: &mut ChaCha8Rng| match is_set {
        true => Json::from_iter((1..=writes).filter(|_| rng.random_bool(0.8))),
        false => json!(Some(rng.random_range(0..=writes)).filter(|it| *it > 0)),
    };
    let (write, read) = if is_set { ("add", "read") } else { ("set", "get") };
    let mut lines = Vec::new();
    for number in 1..=writes + reads {
        let (at, node) = (rng.random_range(0..8), rng.random_range(1..=2));
        let outcome = ["fail", "info", "info"]
            .get(rng.random_range(0..10_usize))
            .unwrap_or(&"ok");
        lines.push(match number <= writes {
            true => format!("{at} n{node} {write} {number} {outcome}"),
            false => format!("{at} n{node} {read} {}", state(rng)),
        });
    }
    let end = state(rng);
    let other = if rng.random_bool(0.8) {
        end.clone()
    } else {
        state(rng)
    };
    lines.push(format!("30 n1 {read} {end}; 30 n2 {read} {other}"));
    let mut ops = script(&lines.join(";"));
    ops.iter_mut().for_each(|op| op.to += rng.random_range(0..3_u64));
    ops
}

#[test]
fn verdicts_agree_with_brute_force_and_their_proofs_hold() {
    let mut counts = [0; 2];
    let cases = crate::scaled(2000).max(200);
    for seed in 0..cases {
        let is_set = seed % 3 == 0;
        let ops = random(&mut ChaCha8Rng::seed_from_u64(seed), is_set);
        let analysis = checked(&ops).analysis;
        let is_valid = brute_force(&ops, &if is_set { json!([]) } else { Json::Null });
        assert_eq!(
            analysis.verdict.exit_code(),
            u8::from(!is_valid),
            "seed {seed}: {ops:?}"
        );
        assert_eq!(verified(&ops, &json!(analysis)), 0, "seed {seed}: {ops:?}");
        counts[usize::from(is_valid)] += 1;
    }
    assert!(counts.iter().all(|count| *count > cases / 10), "{counts:?}");
}

#[test]
fn each_rule_has_its_verdict_and_explanation() {
    for (text, code, words) in [
        (
            "1 n1 set 1; 2 n2 set 2; 3 n1 get 1; 3 n2 get 2; 5 n2 get 1",
            0,
            "2 replicas converged 1.00 to 3.00 s after",
        ),
        (
            "1 n1 set 1; 2 n2 set 2; 3 n1 get 1; 11 n2 get 2",
            2,
            "before the time was up",
        ),
        (
            "1 n1 set 1; 2 n2 get null; 3 n1 set 2; 20 n1 get 2",
            2,
            "not read at n2",
        ),
        ("1 n1 set 1; 20 n1 get 1; 20 n2 get null", 1, "did not converge"),
        (
            "1 n1 set 1; 20 n1 get 1; 20 n2 get null; 21 n2 get 1",
            1,
            "did not converge",
        ),
        (
            "0 n0 start 0; 1 n1 set 1; 20 n1 get 1; 20 n2 get null",
            2,
            "not all healed",
        ),
        (
            "0 n0 start 0; 1 n1 set 1; 15 n0 stop 0; 20 n1 get 1; 20 n2 get null",
            2,
            "before the time was up",
        ),
        (
            "1 n1 set 1; 2 n2 get 1; 5 n2 set 2; 20 n2 get 1",
            1,
            "n2 had seen 1 and then acknowledged a write of 2",
        ),
        (
            "1 n1 set 1; 2 n2 get 1; 3 n0 start-kill 0; 4 n0 stop-kill 0; 5 n2 set 2; 20 n1 get 1; 20 n2 get 1",
            0,
            "converged",
        ),
        ("1 n1 set 1; 2 n2 cas [1,2]; 20 n1 get 1", 1, "a write is lost"),
        ("1 n1 set 1; 2 n1 delete null; 20 n1 get 1", 1, "a write is lost"),
        (
            "1 n1 set 1; 2 n1 set 2; 3 n1 set 1; 20 n1 get 1",
            0,
            "none were compared",
        ),
        ("1 n1 set 1; 2 n2 get 7", 1, "no client wrote 7"),
        (
            "1 n1 add 1; 2 n2 add 2; 20 n1 read [1,2]; 20 n2 read [2,1]",
            0,
            "converged at most",
        ),
        (
            "1 n1 add 1; 2 n2 add 2; 20 n1 read [1]; 20 n2 read [1]",
            1,
            "n1 returned a set without 2",
        ),
    ] {
        let found = checked(&script(text));
        assert_eq!(found.analysis.verdict.exit_code(), code, "{text}: {found:?}");
        assert!(format!("{found:?}").contains(words), "{text}: {found:?}");
    }
}

#[test]
fn forged_proofs_are_rejected() {
    let lost = script("1 n1 set 1; 2 n2 get 1; 5 n2 set 2; 20 n1 get 1; 20 n2 get 1");
    let kept = script("1 n1 set 1; 2 n2 get 1; 5 n2 set 2; 20 n1 get 2; 20 n2 get 2");
    let [invalid, mut valid] = [&lost, &kept].map(|ops| json!(checked(ops).analysis));
    assert_eq!([verified(&lost, &invalid), verified(&kept, &valid)], [0, 0]);
    assert_eq!([verified(&lost, &valid), verified(&kept, &invalid)], [1, 1]);
    for needed in 1..4 {
        let mut forged = invalid.clone();
        forged["counterexample"]["operations"]
            .as_array_mut()
            .expect("a list")
            .remove(needed);
        assert_eq!(verified(&lost, &forged), 1, "without operation {needed}");
    }
    valid["witness"]["orders"][0]["order"] = json!([3]);
    assert_eq!(verified(&kept, &valid), 1);
}

#[test]
fn promise_survives_its_name_and_bad_times_are_refused() {
    for name in ["eventual", "eventual:1.5s", "eventual:250ms", "eventual:2m"] {
        let promise = Eventual::named(name).expect(name).expect(name);
        assert_eq!(Eventual::named(&promise.to_string()), Some(Ok(promise)));
    }
    for name in [
        "eventually",
        "eventual:",
        "eventual:10",
        "eventual:0s",
        "eventual:-1s",
        "eventual:infs",
    ] {
        assert!(Eventual::named(name).expect(name).is_err(), "{name}");
    }
}
