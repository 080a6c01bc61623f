//! Tests that an invalid history stays invalid when faults, or operations on other keys, are added to it.

use std::collections::BTreeSet;

use checker::generate::{Values, seeds};
use checker::transactions::{ConsistencyModel, Workload};
use checker::{
    CheckOptions, ModelName, Proof, Validity, Visibility, check, check_visibility, sequential, verify,
};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use crate::samples::{self, Sample, read, registers};
use crate::transactions::random::random_history;
use crate::transactions::setting;

/// The offset for the process ids, keys and revisions of added operations, which keeps them apart from the sample's
/// own.
const OTHER: i64 = 1_000_000;

/// Returns a copy of `sample` with the `added` events inserted at random positions, keeping their relative order.
fn merged(sample: &Sample, added: &[Json], random: &mut ChaCha8Rng) -> Sample {
    let (mut sample, mut at) = (sample.clone(), 0);
    for (left, event) in (1..=added.len()).rev().zip(added) {
        at += random.random_range(0..=(sample.events.len() - at).div_ceil(left));
        sample.events.insert(at, event.clone());
        at += 1;
    }
    sample
}

fn other(key: &Json) -> Json {
    match key {
        Json::String(name) => json!(
            name.parse::<i64>()
                .map_or(format!("other-{name}"), |it| (it + OTHER).to_string())
        ),
        number => json!(number.as_i64().expect("a key") + OTHER),
    }
}

/// Returns a copy of the event that uses a different process and different keys. Returns `None` if the event applies to
/// all keys, and so cannot be moved to other keys.
fn on_other_keys(event: &Json) -> Option<Json> {
    let mut event = event.clone();
    for field in ["process", "key", "rev"] {
        if let Some(number) = event.get_mut(field) {
            *number = other(number);
        }
    }
    if event.get("key").is_some() {
        return Some(event);
    }
    matches!(event["f"].as_str()?, "txn" | "send").then_some(())?;
    for step in event["value"].as_array_mut().into_iter().flatten() {
        match step[1].is_object() {
            true => *step = json!(["r", OTHER + 99, null]),
            false => step[1] = other(&step[1]),
        }
    }
    Some(event)
}

/// If the sample's model describes a single object, puts its operations on key 0, so that operations on other keys can
/// be added.
fn with_keys(mut sample: Sample) -> Sample {
    if !sample.model.is_transactional()
        && !matches!(sample.model, ModelName::MultiRegister | ModelName::KafkaLog)
    {
        for event in sample
            .events
            .iter_mut()
            .filter(|event| event.get("key").is_none())
        {
            event["key"] = json!(0);
        }
    }
    sample
}

/// Returns the two events of a scan that finds nothing. Adding them to a sample of registers makes the checker use the
/// `scan` model.
fn empty_scan(sample: &Sample) -> [Json; 2] {
    let key = sample.events[0]
        .get("key")
        .unwrap_or(&sample.events[0]["value"][0][1]);
    let range = json!({"from": other(key)});
    let (f, input, output) = match sample.model {
        ModelName::RwRegister => (
            "txn",
            json!([["scan", range, null]]),
            json!([["scan", range, []]]),
        ),
        _ => ("scan", range, json!([])),
    };
    [("invoke", input), ("ok", output)]
        .map(|(kind, value)| json!({"process": OTHER, "type": kind, "f": f, "value": value}))
}

fn additions(sample: &Sample) -> Vec<Vec<Json>> {
    let faults = [
        "start-partition",
        "stop-partition",
        "pause",
        "resume",
        "kill",
        "restart",
    ];
    let mut all = vec![
        Vec::from_iter(faults.map(|f| json!({"process": "nemesis", "type": "info", "f": f, "value": null}))),
        sample.events.iter().filter_map(on_other_keys).collect(),
    ];
    if sample.model.is_register() || sample.model == ModelName::RwRegister {
        all.push(empty_scan(sample).into());
    }
    all
}

/// If `sample` is invalid, asserts that it stays invalid, with a verifiable proof, after each kind of unrelated event
/// is added. Returns whether `sample` was invalid.
fn stays_invalid(sample: &Sample, options: &CheckOptions, seed: u64) -> bool {
    let results = |sample: &Sample| {
        json!(
            check(&read(&sample.text()), options)
                .unwrap_or_else(|error| panic!("{error}: {}", sample.text()))
        )
    };
    if results(sample)["valid"] != false {
        return false;
    }
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    for added in additions(sample) {
        let larger = merged(sample, &added, &mut random);
        let (results, text) = (results(&larger), larger.text());
        assert_eq!(results["valid"], false, "seed {seed}: {results}\n{text}");
        let proof = verify(
            &results.to_string(),
            &read(&text),
            options,
            checker::Required::Any,
        )
        .expect(&text);
        assert!(
            !matches!(proof, Proof::Wrong(_)),
            "seed {seed}: {proof:?}, {results}\n{text}"
        );
    }
    true
}

fn some_seeds(divisor: u64) -> impl Iterator<Item = u64> {
    seeds(
        setting("CHECKER_SEED", 1),
        setting("CHECKER_CASES", 1000).div_ceil(divisor),
    )
}

#[test]
fn no_model_excuses_a_violation() {
    let mut seen = BTreeSet::new();
    for seed in some_seeds(25) {
        for sample in samples::all(seed).into_iter().map(with_keys) {
            seen.extend(stays_invalid(&sample, &sample.options(), seed).then_some(sample.model));
        }
    }
    assert_eq!(seen.len(), ModelName::ALL.len() - 1, "{seen:?}");
}

#[test]
fn no_isolation_level_excuses_a_violation() {
    let mut invalid = 0;
    for seed in some_seeds(5) {
        let sample = Sample::of(&random_history(seed, Workload::RwRegister));
        for &model in ConsistencyModel::ALL {
            let mut options = sample.options();
            options.transactions.consistency_models = vec![model];
            invalid += usize::from(stays_invalid(&sample, &options, seed));
        }
    }
    assert!(invalid > 0);
}

#[test]
fn no_session_model_excuses_a_violation() {
    let mut invalid = 0;
    for seed in some_seeds(2) {
        let sample = Sample::of(
            &registers(seed, 2, Values::Distinct)
                .history()
                .expect("well-formed"),
        );
        let verdicts = |sample: &Sample| {
            let (history, options) = (read(&sample.text()), sample.options());
            let each = Visibility::OF_SESSIONS
                .map(|rule| check_visibility(&history, &options, &[rule]).map(|it| it.0));
            let all = each.into_iter().chain([sequential(&history, &options)]);
            Vec::from_iter(all.map(|analysis| analysis.ok().map(|it| it.verdict.valid())))
        };
        let before = verdicts(&sample);
        for added in &additions(&sample)[..2] {
            let larger = merged(&sample, added, &mut ChaCha8Rng::seed_from_u64(seed));
            for (_, after) in before
                .iter()
                .zip(verdicts(&larger))
                .filter(|it| *it.0 == Some(Validity::False))
            {
                assert_eq!(after, Some(Validity::False), "seed {seed}\n{}", larger.text());
                invalid += 1;
            }
        }
    }
    assert!(invalid > 0);
}

/// The register model and the scan model share no search code, so each serves as an independent check of the other.
#[test]
fn registers_have_the_same_verdict_under_model_scan() {
    for (seed, at) in some_seeds(1).zip(0..) {
        let mut simulation = registers(seed, 2, [Values::Few(3), Values::Distinct][at % 2]);
        if at % 25 < 2 {
            (simulation.operations, simulation.unknown) = (300, 0.05);
        }
        let mut sample = Sample::of(&simulation.history().expect("well-formed"));
        let expected = check(&read(&sample.text()), &sample.options())
            .expect("checked")
            .verdict
            .valid();
        for scans in ["snapshot", "per-key"] {
            (sample.header["model"], sample.header["scans"]) = (json!("scan"), json!(scans));
            let (history, options) = (read(&sample.text()), CheckOptions::default());
            let analysis = check(&history, &options).expect("checked");
            assert_eq!(
                analysis.verdict.valid(),
                expected,
                "seed {seed}\n{}",
                sample.text()
            );
            let proof = verify(
                &json!(analysis).to_string(),
                &history,
                &options,
                checker::Required::Any,
            )
            .expect("results");
            assert!(
                !matches!(proof, Proof::Wrong(_)),
                "seed {seed}: {proof:?}\n{}",
                sample.text()
            );
        }
    }
}
