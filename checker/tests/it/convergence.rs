//! Tests the eventual consistency checker against a brute-force search over the writes that each read may have seen.

use checker::history::History;
use checker::{CheckOptions, Convergence, Eventual, check_convergence, verify};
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
            events.push(
                json!({"time": from, "process": "nemesis", "type": "info", "f": op.f, "value": op.value}),
            );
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
    verify(
        &results.to_string(),
        &history(ops),
        &CheckOptions::default(),
        checker::Required::Any,
    )
    .expect("results")
    .exit_code()
}

/// Whether the node that served `later` had already responded to `earlier`, and has not restarted since. A restart that
/// names no node is assumed to affect every node.
fn remembers(ops: &[Op], earlier: &Op, later: &Op) -> bool {
    let restarts = |op: &Op| {
        (op.f == "start-kill" || op.f == "stop-kill")
            && (op.value.is_null() || op.value == json!([format!("n{}", later.node)]))
    };
    earlier.outcome == "ok"
        && earlier.node == later.node
        && earlier.to < later.from
        && !ops
            .iter()
            .any(|op| restarts(op) && (earlier.from..=later.to).contains(&op.from))
}

/// Whether the write `last` can be the final value. That is the case if each of `reads` can be assigned a source write
/// such that no other acknowledged write was made by a node that had seen `last`. Writes are indexes into `ops`, and
/// `None` stands for the initial value. `seen` pairs each operation considered so far with the write that it shows its
/// node to have seen.
fn has_sources(ops: &[Op], reads: &[&Op], seen: &[(&Op, Option<usize>)], last: Option<usize>) -> bool {
    let is_write = |op: &Op| matches!(&*op.f, "set" | "delete");
    let Some((&read, rest)) = reads.split_first() else {
        let mut writes = ops
            .iter()
            .enumerate()
            .filter(|(at, op)| is_write(op) && op.outcome == "ok" && Some(*at) != last);
        return writes.all(|(_, write)| {
            last.is_some() && !seen.iter().any(|it| it.1 == last && remembers(ops, it.0, write))
        });
    };
    let fits = |op: &Op| is_write(op) && op.outcome != "fail" && op.value == read.value && op.from <= read.to;
    let mut sources = Vec::from_iter((0..ops.len()).filter(|&at| fits(&ops[at])).map(Some));
    // If the node has already held another value, attribute a null read to the initial value only when no write
    // explains it.
    let had_other = ops
        .iter()
        .any(|op| (is_write(op) || !op.value.is_null()) && remembers(ops, op, read));
    sources.extend((read.value.is_null() && (!had_other || sources.is_empty())).then_some(None));
    sources
        .into_iter()
        .any(|source| has_sources(ops, rest, &[seen, &[(read, source)]].concat(), last))
}

/// Computes the expected exit code by brute force. The last two operations must be the final reads of the two nodes.
fn brute_force(ops: &[Op]) -> u8 {
    let reads = Vec::from_iter(
        ops.iter()
            .filter(|op| matches!(&*op.f, "get" | "read") && op.outcome == "ok"),
    );
    let writes = || {
        (0..ops.len())
            .filter(|&at| matches!(&*ops[at].f, "set" | "delete" | "add") && ops[at].outcome != "fail")
    };
    let is_written = |read: &&Op| {
        let values = read
            .value
            .as_array()
            .cloned()
            .unwrap_or_else(|| vec![read.value.clone()]);
        values
            .iter()
            .all(|it| it.is_null() || writes().any(|at| ops[at].value == *it && ops[at].from <= read.to))
    };
    let [.., one, other] = ops else {
        panic!("there are two final reads")
    };
    let is_final = match one.value.as_array() {
        Some(elements) => writes().all(|at| ops[at].outcome != "ok" || elements.contains(&ops[at].value)),
        None => {
            let own = Vec::from_iter(writes().map(|at| (&ops[at], Some(at))));
            let lasts = writes().filter(|&at| ops[at].value == one.value).map(Some);
            lasts
                .chain(one.value.is_null().then_some(None))
                .any(|last| has_sources(ops, &reads, &own, last))
        }
    };
    match reads.iter().all(is_written) && is_final {
        true if other.outcome != "ok" => 2,
        is_valid => u8::from(!is_valid || one.value != other.value),
    }
}

fn random(rng: &mut ChaCha8Rng, is_set: bool) -> Vec<Op> {
    let (writes, reads) = (rng.random_range(1..=5_u64), rng.random_range(0..4_u64));
    let state = |rng: &mut ChaCha8Rng| match is_set {
        true => Json::from_iter((1..=writes).filter(|_| rng.random_bool(0.8))),
        false => json!(Some(rng.random_range(0..=writes.min(2))).filter(|it| *it > 0)),
    };
    let read = if is_set { "read" } else { "get" };
    let (fault, from) = (
        ["partition", "pause", "clock", "kill"][rng.random_range(0..4_usize)],
        rng.random_range(0..12),
    );
    let target = ["null", r#"["n1"]"#, r#"["n2"]"#][rng.random_range(0..3_usize)];
    let mut lines = vec![format!(
        "{from} n0 start-{fault} {target}; {} n0 stop-{fault} {target}",
        from + 1
    )];
    let responds = rng.random_bool(0.9);
    for number in 1..=writes + reads {
        let (at, node) = (rng.random_range(0..12), rng.random_range(1..=2));
        let outcome = ["fail", "info"]
            .get(rng.random_range(0..10_usize))
            .unwrap_or(&"ok");
        lines.push(match state(rng) {
            value if number > writes && !responds => format!("{at} n1 {read} {value}"),
            value if number > writes => format!("{at} n{node} {read} {value}"),
            _ if is_set => format!("{at} n{node} add {number} {outcome}"),
            Json::Null => format!("{at} n{node} delete null {outcome}"),
            value => format!("{at} n{node} set {value} {outcome}"),
        });
    }
    let end = state(rng);
    let other = if rng.random_bool(0.9) {
        end.clone()
    } else {
        state(rng)
    };
    let outcome = if responds { "ok" } else { "fail" };
    lines.push(format!("30 n1 {read} {end}; 30 n2 {read} {other} {outcome}"));
    let mut ops = script(&lines.join(";"));
    ops.iter_mut().for_each(|op| op.to += rng.random_range(0..2_u64));
    ops
}

#[test]
fn verdicts_agree_with_brute_force_and_their_proofs_hold() {
    let mut counts = [0; 3];
    for seed in 0..crate::scaled(5000).max(500) {
        let ops = random(&mut ChaCha8Rng::seed_from_u64(seed), seed % 4 == 0);
        // A key that was certainly never written needs no final reads.
        if ops
            .iter()
            .all(|op| op.outcome == "fail" || matches!(&*op.f, "get" | "read") || op.node == 0)
        {
            continue;
        }
        let (analysis, code) = (checked(&ops).analysis, brute_force(&ops));
        assert_eq!(analysis.verdict.exit_code(), code, "seed {seed}: {ops:?}");
        assert_eq!(verified(&ops, &json!(analysis)), code & 2, "seed {seed}: {ops:?}");
        counts[usize::from(code)] += 1;
    }
    assert!(!counts.contains(&0), "{counts:?}");
}

#[test]
fn time_limit_starts_when_an_indeterminate_write_is_seen_to_land() {
    for (reads, code) in [
        ("40 n1 get 1; 40 n2 get 1; 41 n1 get 2; 41 n2 get 2", 0),
        ("40 n1 get 1; 41 n1 get 2; 42 n2 get 1", 2),
        ("40 n1 get 1; 41 n1 get 2; 55 n1 get 2; 55 n2 get 1", 1),
        ("40 n1 get 2; 40 n2 get 1; 41 n2 get 2", 1),
    ] {
        let ops = script(&format!("1 n1 set 1; 2 n1 set 2 info; {reads}"));
        let analysis = checked(&ops).analysis;
        assert_eq!(analysis.verdict.exit_code(), code, "{reads}");
        assert_eq!(verified(&ops, &json!(analysis)), code & 2, "{reads}");
    }
}

#[test]
fn only_a_restart_excuses_a_lost_write() {
    for (faults, code) in [
        (
            json!([["start", null], ["start", ["isolated", {"n1": ["n2"]}]], ["stop", "network-healed"]]),
            1,
        ),
        (json!([["partition-start", null]]), 1),
        (
            json!([["start", {"n1": "killed"}], ["stop", {"n1": "restarted"}]]),
            0,
        ),
        (
            json!([["start", null], ["start", {"n2": "killed"}], ["stop", {"n2": "restarted"}]]),
            1,
        ),
        (
            json!([["start", {"db": "killed"}], ["stop", {"db": "restarted"}]]),
            0,
        ),
        (json!([["start", null], ["stop", null]]), 0),
        (json!([["kill", null], ["start", null]]), 0),
    ] {
        let each = faults.as_array().expect("a list").iter();
        let faults = each.map(|it| format!("2 n0 {} {};", it[0].as_str().expect("a name"), it[1]));
        let text = format!(
            "1 n1 set 1; {} 3 n1 set 2; 20 n1 get 1; 20 n2 get 1",
            faults.collect::<String>()
        );
        assert_eq!(
            checked(&script(&text)).analysis.verdict.exit_code(),
            code,
            "{text}"
        );
    }
}

#[test]
fn a_late_write_of_another_key_excuses_nothing_and_a_listed_node_must_respond() {
    let promise = Eventual::named(PROMISE).expect("eventual").expect("a time");
    let code = |text: &str, nodes: &[&str]| {
        let history = history(&script(text));
        let (mut header, mut events) = (history.header().clone(), history.events());
        header.nodes = nodes.iter().map(|&node| node.to_owned()).collect();
        for event in events.iter_mut().filter(|event| event.time.0 >= 50_000_000_000) {
            event.key = Some("other".into());
        }
        let history = History::from_events(header, events).expect("a history");
        check_convergence(&history, &CheckOptions::default(), promise)
            .expect("checked")
            .analysis
            .verdict
            .exit_code()
    };
    assert_eq!(
        code("1 n1 set 1; 20 n1 get 1; 20 n2 get null; 50 n1 set 1", &[]),
        1
    );
    assert_eq!(code("1 n1 set 1; 20 n1 get 1; 20 n2 get 1", &["n1", "n2"]), 0);
    assert_eq!(
        code("1 n1 set 1; 20 n1 get 1; 20 n2 get 1", &["n1", "n2", "n3"]),
        2
    );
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
        (
            "1 n1 set 1; 20 n1 get 1; 21 n2 get null; 40 n1 set 3; 60 n1 get 3; 60 n2 get 3",
            1,
            "did not converge",
        ),
        (
            "1 n1 set 1; 2 n0 start 0; 15 n0 stop 0; 20 n1 get 1; 21 n2 get null; 40 n1 set 3; 60 n1 get 3; 60 n2 get 3",
            0,
            "converged",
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
