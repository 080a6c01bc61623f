//! For each built-in model, a store that loses, repeats or reorders one acknowledged effect is invalid exactly if its
//! promise forbids that. Clients may have seen the effect in its right place before.

use checker::generate::seeds;
use checker::history::History;
use checker::{CheckOptions, Explain, ModelName, ReadOptions, Validity, check};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mutation {
    Lose,
    Repeat,
    Reorder,
}

use ModelName as M;
use Mutation::{Lose, Reorder, Repeat};

const ALL: &[Mutation] = &[Lose, Repeat, Reorder];

/// The headers of a model's promises, and the mutations that each forbids.
fn promises(model: M) -> Vec<(Json, &'static [Mutation])> {
    match model {
        M::Set | M::TotalQueue | M::LongFork => vec![(json!({}), &[Lose])],
        M::Counter | M::Bank | M::Monotonic => vec![(json!({}), &[Lose, Repeat])],
        M::Queue => vec![(json!({}), ALL), (json!({"queue": "bag"}), &[Lose, Repeat])],
        M::BrokerQueue => vec![
            (json!({"promise": "at-least-once"}), &[Lose]),
            (json!({"promise": "at-most-once"}), &[Repeat]),
            (json!({"promise": "exactly-once"}), &[Lose, Repeat]),
            (json!({"promise": "at-least-once,ordered"}), &[Lose, Reorder]),
            (json!({"promise": "at-most-once,ordered"}), &[Repeat, Reorder]),
            (json!({"promise": "exactly-once,ordered"}), ALL),
        ],
        _ => vec![(json!({}), ALL)],
    }
}

/// The events of a successful operation.
fn operation(f: &str, input: Json, output: Json) -> [Json; 2] {
    [("invoke", input), ("ok", output)].map(|(kind, value)| json!({"type": kind, "f": f, "value": value}))
}

/// The operation that has effect number `n`.
fn write(model: M, n: usize) -> [Json; 2] {
    let echo = |f, value: Json| operation(f, value.clone(), value);
    let mut events = match model {
        M::Register | M::Kv | M::Watch => echo("set", json!(n)),
        M::CasRegister => echo("cas", json!([(n > 1).then_some(n - 1), n])),
        M::Set | M::Counter => echo("add", json!(n)),
        M::Queue | M::TotalQueue => echo("enqueue", json!(n)),
        M::BrokerQueue => echo("publish", json!(n)),
        M::Lock => echo(["release", "acquire"][n % 2], json!(n.div_ceil(2))),
        M::MultiRegister | M::RwRegister | M::Scan => echo("txn", json!([["w", "k", n]])),
        M::ListAppend => echo("txn", json!([["append", "k", n]])),
        M::LongFork => echo("txn", json!([["w", n, 1]])),
        M::Bank => echo("transfer", json!({"from": 0, "to": 1, "amount": n})),
        M::VersionedKv => operation("put-if-version", json!([n - 1, n]), json!("OK")),
        M::Monotonic => operation("inc", Json::Null, json!(n)),
        M::UniqueIds => operation("generate", Json::Null, json!(n)),
        M::KafkaLog => operation("send", json!([["send", "k", n]]), json!([["send", "k", [n, n]]])),
        _ => panic!("add the model {model} to this test"),
    };
    if model == M::Watch {
        events[1]["rev"] = json!(n);
    }
    events
}

/// An operation that observes a store which has applied `effects`, out of `count` in all.
fn read(model: M, effects: &[usize], count: usize) -> [Json; 2] {
    let (last, sum) = (effects.last(), effects.iter().sum::<usize>());
    let returns = |f, value| operation(f, Json::Null, value);
    let txn = |value: Json| operation("txn", json!([["r", "k", null]]), json!([["r", "k", value]]));
    match model {
        M::Set => returns("read", (1..=count).filter(|n| effects.contains(n)).collect()),
        M::Counter => returns("read", json!(sum)),
        M::Queue | M::TotalQueue | M::BrokerQueue => returns("drain", json!(effects)),
        M::Lock => returns("read", json!(last.filter(|&n| n % 2 == 1).map(|n| n.div_ceil(2)))),
        M::MultiRegister | M::RwRegister => txn(json!(last)),
        M::Scan => operation("scan", json!({}), last.iter().map(|n| json!(["k", n])).collect()),
        M::ListAppend => txn(json!(effects)),
        M::LongFork => {
            let steps = |seen: &[usize]| {
                (1..=count)
                    .map(|n| json!(["r", n, seen.contains(&n).then_some(1)]))
                    .collect()
            };
            operation("txn", steps(&[]), steps(effects))
        }
        M::Bank => returns("read", json!([1000 - sum, sum])),
        M::VersionedKv => returns("get", last.map_or(json!(""), |n| json!(n))),
        M::Monotonic => returns("read", json!(effects.len())),
        M::UniqueIds => returns("generate", json!(last.map(|n| n + 1))),
        M::Watch => operation(
            "watch",
            json!({"from": 0}),
            effects.iter().map(|n| json!([n, "k", n])).collect(),
        ),
        M::KafkaLog => {
            let pairs: Json = effects.iter().map(|n| json!([n, n])).collect();
            let mut events = operation(
                "poll",
                json!([["poll"], ["poll"]]),
                json!([["poll", {"k": pairs}], ["poll", {"k": []}]]),
            );
            events[0]["final?"] = json!(true);
            events
        }
        _ => returns("get", json!(last)),
    }
}

fn history(model: M, mut header: Json, mutation: Option<Mutation>, seed: u64) -> String {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    // The count is odd, so that a lock is held at the end.
    let count = 2 * random.random_range(1..10_usize) + 1;
    let reads_consume = matches!(model, M::Queue | M::TotalQueue | M::BrokerQueue | M::UniqueIds);
    let (mut effects, mut operations) = (Vec::new(), Vec::new());
    for n in 0..=count {
        if n > 0 {
            operations.push(write(model, n));
            effects.push(n);
        }
        if !reads_consume && (n == 0 || random.random_bool(0.4)) {
            operations.push(read(model, &effects, count));
        }
    }
    let earlier = random.random_range(0..count - 1);
    let lost = match model {
        // Each effect hides those before it.
        M::Register
        | M::CasRegister
        | M::Kv
        | M::VersionedKv
        | M::Lock
        | M::MultiRegister
        | M::RwRegister
        | M::Scan
        | M::UniqueIds => count - 1,
        // A watch may end before the last change.
        M::Watch => earlier,
        _ => random.random_range(0..count),
    };
    match mutation {
        Some(Lose) => effects.retain(|&n| n != lost + 1),
        Some(Repeat) => effects.push(earlier + 1),
        Some(Reorder) => effects[earlier..].rotate_left(1),
        None => {}
    }
    operations.push(read(model, &effects, count));
    header["ordeal"] = json!(1);
    header["model"] = json!(model.as_str());
    let mut text = format!("{header}\n");
    for (index, mut event) in operations.into_iter().flatten().enumerate() {
        for (field, number) in [("index", index), ("time", index), ("process", index / 2)] {
            event[field] = json!(number);
        }
        if matches!(model, M::Kv | M::Watch | M::Monotonic) && event["f"] != "watch" {
            event["key"] = json!("k");
        }
        text += &format!("{event}\n");
    }
    text
}

/// Returns two histories for each built-in model: an unmodified one, and one with a mutation that the model forbids.
pub(crate) fn samples(seed: u64) -> Vec<String> {
    let of = |&model: &M| {
        let promises = promises(model);
        let (header, forbidden) = &promises[seed as usize % promises.len()];
        let mutation = forbidden[seed as usize / 6 % forbidden.len()];
        [None, Some(mutation)].map(|mutation| history(model, header.clone(), mutation, seed))
    };
    M::ALL
        .iter()
        .filter(|&&model| model != M::Program)
        .flat_map(of)
        .collect()
}

#[test]
fn each_model_rejects_exactly_the_mutations_that_it_forbids() {
    let options = CheckOptions {
        explain: Explain::Nothing,
        ..CheckOptions::default()
    };
    for &model in M::ALL.iter().filter(|&&model| model != M::Program) {
        for (header, forbidden) in promises(model) {
            for seed in seeds(0, crate::scaled(25)) {
                for mutation in [None, Some(Lose), Some(Repeat), Some(Reorder)] {
                    let text = history(model, header.clone(), mutation, seed);
                    let history = History::read(text.as_bytes(), None, &ReadOptions::default()).expect(&text);
                    let found = check(&history, &options).expect(&text).verdict;
                    let is_forbidden = mutation.is_some_and(|mutation| forbidden.contains(&mutation));
                    let expected = if is_forbidden {
                        Validity::False
                    } else {
                        Validity::True
                    };
                    assert_eq!(
                        found.valid(),
                        expected,
                        "seed {seed}, {mutation:?}: {found:?}\n{text}"
                    );
                }
            }
        }
    }
}
