//! Compares the log checker with the definitions of its anomalies, evaluated by brute force on random histories.

use std::collections::{BTreeMap, BTreeSet};

use checker::generate::seeds;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use super::{Script, counts, verdict};

/// A message that was sent or polled. Values are unique across keys.
#[derive(Clone, Copy)]
struct Item {
    is_send: bool,
    key: u64,
    offset: Option<u64>,
    value: u64,
}

struct Op {
    process: u64,
    kind: &'static str,
    items: Vec<Item>,
    invoked: usize,
    completed: usize,
}

impl Op {
    fn values(&self, is_send: bool, key: u64) -> Vec<u64> {
        let items = self
            .items
            .iter()
            .filter(|item| item.is_send == is_send && item.key == key);
        items.map(|item| item.value).collect()
    }

    fn has(&self, is_send: bool, value: u64) -> bool {
        self.items
            .iter()
            .any(|item| item.is_send == is_send && item.value == value)
    }

    fn steps(&self, is_completed: bool) -> Json {
        let step = |item: &Item| match (item.is_send, is_completed) {
            (true, true) => json!(["send", item.key, [item.offset, item.value]]),
            (true, false) => json!(["send", item.key, item.value]),
            (false, true) => json!(["poll", { item.key.to_string(): [[item.offset, item.value]] }]),
            (false, false) => json!(["poll"]),
        };
        self.items.iter().map(step).collect()
    }
}

const VALUES: u64 = 8;

/// Operations of three processes. Value `v` belongs at offset `v` of key `v % 2`, and `noise` is the chance of each
/// departure from a correct log.
fn random_history(random: &mut ChaCha8Rng) -> (Vec<Op>, Script) {
    let noise = [0.0, 0.05, 0.3][random.random_range(0..3)];
    let mut unsent: Vec<u64> = (0..VALUES).collect();
    let mut positions = [[0, 1]; 3];
    let mut script = Script::new(json!({ "model": "kafka-log" }));
    let (mut ops, mut open): (Vec<Op>, [Option<usize>; 3]) = (Vec::new(), [None; 3]);
    let most = random.random_range(2..16);
    while ops.len() < most || open.iter().any(Option::is_some) {
        let process = random.random_range(0..3);
        if let Some(at) = open[process].take() {
            ops[at].completed = script.0.len();
            script.event(process as u64, ops[at].kind, "txn", ops[at].steps(true));
            continue;
        }
        if ops.len() >= most {
            continue;
        }
        let (mut items, sent) = (Vec::new(), VALUES - unsent.len() as u64);
        for _ in 0..random.random_range(1..4) {
            let is_send = !unsent.is_empty() && random.random_bool(0.3);
            let is_odd = random.random_bool(noise);
            let position = &mut positions[process][random.random_range(0..2)];
            let value = match (is_send, is_odd) {
                (true, true) => unsent.remove(random.random_range(0..unsent.len())),
                (true, false) => unsent.remove(0),
                (false, true) => random.random_range(0..VALUES),
                (false, false) if *position < sent => std::mem::replace(position, *position + 2),
                (false, false) => continue,
            };
            let offset = if random.random_bool(noise / 3.0) {
                random.random_range(0..VALUES)
            } else {
                value
            };
            let (key, offset) = (value % 2, random.random_bool(0.9).then_some(offset));
            items.push(Item {
                is_send,
                key,
                offset,
                value,
            });
        }
        let kind = if random.random_bool(noise) {
            ["fail", "info"][random.random_range(0..2)]
        } else {
            "ok"
        };
        let op = Op {
            process: process as u64,
            kind,
            items,
            invoked: script.0.len(),
            completed: 0,
        };
        script.event(op.process, "invoke", "txn", op.steps(false));
        open[process] = Some(ops.len());
        ops.push(op);
    }
    (ops, script)
}

/// Whether the transitive closure of a relation has a cycle.
fn has_cycle(ops: &[Op], edge: impl Fn(&Op, &Op) -> bool) -> bool {
    let all = 0..ops.len();
    let row = |from: usize| {
        all.clone()
            .map(|to| from != to && edge(&ops[from], &ops[to]))
            .collect()
    };
    let mut reaches: Vec<Vec<bool>> = all.clone().map(row).collect();
    for via in all.clone() {
        for from in all.clone() {
            for to in all.clone() {
                reaches[from][to] |= reaches[from][via] && reaches[via][to];
            }
        }
    }
    all.into_iter().any(|op| reaches[op][op])
}

/// The number of cases of each anomaly; for cycles, 1. Also returns whether a successful send was never polled.
fn brute_force(ops: &[Op]) -> (BTreeMap<&'static str, usize>, bool) {
    let is_read = |value: u64| ops.iter().any(|op| op.kind == "ok" && op.has(false, value));
    let writer = |value: u64| ops.iter().find(|op| op.has(true, value));
    let is_committed =
        |op: &Op| op.kind == "ok" || op.kind == "info" && (0..VALUES).any(|v| op.has(true, v) && is_read(v));
    let mut placed = BTreeSet::new();
    for op in ops {
        let items = op.items.iter().filter(|item| !item.is_send || is_committed(op));
        placed.extend(items.filter_map(|item| Some((item.key, item.offset?, item.value))));
    }
    let indexes = |value: u64| -> Vec<i64> {
        let below = |key, offset| {
            (0..offset)
                .filter(|&o| placed.iter().any(|p| (p.0, p.1) == (key, o)))
                .count() as i64
        };
        placed
            .iter()
            .filter(|p| p.2 == value)
            .map(|p| below(p.0, p.1))
            .collect()
    };
    let delta = |from: u64, to: u64| {
        indexes(to)
            .first()
            .zip(indexes(from).first())
            .map_or(1, |(to, from)| to - from)
    };
    let mut found = BTreeMap::new();
    let mut note = |name: &'static str, holds: bool| {
        if holds {
            *found.entry(name).or_default() += 1;
        }
    };
    let is_blind = ops
        .iter()
        .any(|op| op.kind == "info" && op.items.iter().any(|item| !item.is_send));
    for value in 0..VALUES {
        for key in 0..2 {
            note(
                "inconsistent-offsets",
                placed.iter().filter(|p| (p.0, p.1) == (key, value)).count() > 1,
            );
        }
        note("duplicate", indexes(value).len() > 1);
        note("unexpected", is_read(value) && writer(value).is_none());
        note(
            "G1a",
            is_read(value) && writer(value).is_some_and(|op| op.kind == "fail"),
        );
        let passes = |later: u64| {
            later % 2 == value % 2
                && is_read(later)
                && indexes(value)
                    .last()
                    .is_some_and(|last| Some(last) <= indexes(later).first())
        };
        note(
            "lost-write",
            !is_blind
                && !is_read(value)
                && writer(value).is_some_and(is_committed)
                && (0..VALUES).any(passes),
        );
    }
    for (at, op) in ops.iter().enumerate() {
        note(
            "precommitted-read",
            (0..VALUES).any(|value| op.has(true, value) && op.has(false, value)),
        );
        for key in 0..2 {
            for (is_send, skip, back) in [
                (false, "int-poll-skip", "int-nonmonotonic-poll"),
                (true, "int-send-skip", "int-nonmonotonic-send"),
            ] {
                for pair in op.values(is_send, key).windows(2) {
                    note(skip, delta(pair[0], pair[1]) > 1);
                    note(back, delta(pair[0], pair[1]) < 1);
                }
            }
            let earlier = || {
                ops[..at]
                    .iter()
                    .rev()
                    .filter(|earlier| earlier.process == op.process)
            };
            let polls = earlier()
                .take_while(|earlier| earlier.kind != "info")
                .filter(|earlier| earlier.kind == "ok");
            let last = polls
                .filter_map(|earlier| earlier.values(false, key).pop())
                .next();
            if let (Some(last), Some(&first), "ok") = (last, op.values(false, key).first(), op.kind) {
                note("poll-skip", delta(last, first) > 1);
                note("nonmonotonic-poll", delta(last, first) < 1);
            }
            let last = earlier()
                .filter(|earlier| earlier.kind == "ok")
                .find_map(|earlier| earlier.values(true, key).pop());
            if let (Some(last), Some(&first)) = (last, op.values(true, key).first()) {
                note("nonmonotonic-send", op.kind != "fail" && delta(last, first) < 1);
            }
        }
    }
    let polls =
        |from: &Op, to: &Op| to.kind == "ok" && (0..VALUES).any(|v| from.has(true, v) && to.has(false, v));
    let precedes = |from: &Op, to: &Op| from.kind == "ok" && from.completed < to.invoked;
    let writes_before = |from: &Op, to: &Op| {
        let follows = |one: u64, next: u64| {
            one % 2 == next % 2
                && indexes(one)
                    .iter()
                    .any(|index| indexes(next).contains(&(index + 1)))
        };
        (0..VALUES).any(|one| {
            from.has(true, one) && (0..VALUES).any(|next| to.has(true, next) && follows(one, next))
        })
    };
    note("G0", has_cycle(ops, writes_before));
    note("G1c", has_cycle(ops, polls));
    note(
        "G1c-realtime",
        !has_cycle(ops, polls) && has_cycle(ops, |from, to| polls(from, to) || precedes(from, to)),
    );
    (
        found,
        (0..VALUES).any(|value| !is_read(value) && writer(value).is_some_and(|op| op.kind == "ok")),
    )
}

#[test]
fn every_anomaly_is_found_as_often_as_by_its_definition() {
    let (mut anomalies, mut verdicts) = (BTreeSet::new(), BTreeSet::new());
    for seed in seeds(0, crate::scaled(3000)) {
        let (ops, script) = random_history(&mut ChaCha8Rng::seed_from_u64(seed));
        let ((mut expected, has_unseen), result) = (brute_force(&ops), script.check());
        let mut found = counts(&result);
        for cycle in ["G0", "G1c", "G1c-realtime"] {
            found.entry(cycle).and_modify(|count| *count = 1);
        }
        // G0 follows the version order, which these two anomalies leave undefined.
        if expected.contains_key("inconsistent-offsets") || expected.contains_key("duplicate") {
            found.remove("G0");
            expected.remove("G0");
        }
        assert_eq!(found, expected, "seed {seed}\n{}", script.text());
        let verdict = verdict(&result);
        if expected
            .keys()
            .all(|name| matches!(*name, "G0" | "int-send-skip"))
        {
            let has_tested = ops
                .iter()
                .any(|op| op.kind == "ok" && op.items.iter().any(|item| item.is_send));
            let may_be_valid = has_tested && !has_unseen;
            let has_info = ops.iter().any(|op| op.kind == "info");
            assert!(
                verdict == if may_be_valid { "valid" } else { "unknown" } || has_info && verdict == "unknown",
                "seed {seed}: {verdict}"
            );
        } else {
            assert!(expected.contains_key(&*verdict), "seed {seed}: {verdict}");
        }
        anomalies.extend(found.into_keys());
        verdicts.insert(verdict);
    }
    assert!(
        anomalies.len() == 16 || crate::scaled(3000) < 3000,
        "{anomalies:?}"
    );
    assert!(verdicts.contains("valid") && verdicts.contains("unknown"));
}
