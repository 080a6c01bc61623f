//! The printed operations of a counterexample are invalid on their own, or its text says what else it rests on.

use std::collections::BTreeMap;

use checker::generate::{Bug, Simulation, Values, seeds};
use checker::history::{EventKind, History, Outcome, Process, ProcessId};
use checker::transactions::{ConsistencyModel, Workload};
use checker::{
    Anomaly, CheckOptions, Counterexample, ModelName, Verdict, Visibility, check, check_visibility,
    sequential,
};
use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use crate::transactions::{banks, numbers, random::random_history, scans, setting, watches};

/// The words with which an explanation refers to operations that it does not list.
const RESTS_ON: [&str; 4] = [
    "also rests on",
    "the transfers",
    "no poll returned it",
    "no client acknowledged it",
];

fn counterexample(history: &History, consistency: &str) -> Option<Counterexample> {
    let mut options = CheckOptions::default();
    options.transactions.bank.allow_negative_balances = true;
    let analysis = match (consistency.parse(), Visibility::named(consistency)) {
        (Ok(model), _) => {
            options.transactions.consistency_models = vec![model];
            check(history, &options)
        }
        (_, Some(rule)) => check_visibility(history, &options, &[rule]).map(|found| found.0),
        _ if consistency == "sequential" => sequential(history, &options),
        _ => check(history, &options),
    };
    match analysis.expect("a well-formed history").verdict {
        Verdict::Illegal(found) => Some(*found),
        _ => None,
    }
}

/// The printed operations, with every other write as an indeterminate one of a new process. Without these, any read of
/// their values would make the excerpt invalid.
fn excerpt(history: &History, found: &Counterexample) -> History {
    let mut events: BTreeMap<_, _> = history
        .events()
        .into_iter()
        .map(|event| (event.index, event))
        .collect();
    for other in history
        .operations()
        .filter(|op| found.operations.iter().all(|printed| printed.id != op.id()))
    {
        other.completed_index().and_then(|index| events.remove(&index));
        let mut event = events.remove(&other.invoked_index()).expect("its invocation");
        assert_eq!(event.kind, EventKind::Invoke);
        let is_consumer = matches!(other.f(), "poll" | "receive" | "drain" | "ack")
            || other.f() == "dequeue" && matches!(found.anomaly, Anomaly::Broker(_));
        if other.outcome() != Outcome::Fail && !is_consumer {
            event.process = Process::Client(ProcessId(1_000_000 + event.index));
            events.insert(event.index, event);
        }
    }
    History::from_events(history.header().clone(), events.into_values().collect()).expect("the events pair")
}

/// A few overlapping operations, each a random `[function, argument, result]` of `forms`. In them, `N` stands for a new
/// number, and `O` and `P` for earlier ones.
fn arbitrary(model: ModelName, forms: &[&str], seed: u64) -> History {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut text = format!("{}\n", json!({"ordeal": 1, "model": model}));
    let (mut open, mut newest): ([Option<Json>; 3], u32) = Default::default();
    let has_keys = model == ModelName::Kv;
    for time in 0..20 {
        let process = random.random_range(0..3);
        let (kind, operation, at) = match open[process].take() {
            Some(operation) if random.random_bool(0.1) => ("info", operation, 1),
            Some(operation) => ("ok", operation, 2),
            None => {
                let form = if time == 0 {
                    forms[0]
                } else {
                    forms.choose(&mut random).expect("forms")
                };
                let [one, other] = [(); 2].map(|()| random.random_range(1..=newest.max(1)));
                newest += u32::from(form.contains('N'));
                let key = if form.contains('O') { one } else { newest } % 2;
                let form = form
                    .replace('N', &newest.to_string())
                    .replace('O', &one.to_string())
                    .replace('P', &(other + u32::from(one == other)).to_string());
                let operation = serde_json::from_str(&format!("[{form},{key}]")).expect("JSON");
                ("invoke", open[process].insert(operation).clone(), 1)
            }
        };
        let mut event = json!({"index": time, "time": time, "process": process, "type": kind, "f": operation[0], "value": operation[at]});
        if has_keys {
            event["key"] = operation[3].clone();
        }
        if model == ModelName::KafkaLog && kind == "ok" && operation[0] == "poll" {
            event["final?"] = json!(true);
        }
        text += &format!("{event}\n");
    }
    History::read(text.as_bytes(), None, &Default::default()).expect("a history")
}

fn history(model: ModelName, seed: u64) -> History {
    let forms: &[&str] = match model {
        ModelName::Register | ModelName::Kv => &[
            r#""set",N,N"#,
            r#""set",N,N"#,
            r#""get",null,O"#,
            r#""get",null,O"#,
            r#""get",null,null"#,
        ],
        ModelName::CasRegister => &[r#""set",N,N"#, r#""get",null,O"#, r#""cas",[O,N],[O,N]"#],
        ModelName::Set => &[r#""add",N,N"#, r#""read",null,[O]"#, r#""read",null,[O,P]"#],
        ModelName::Counter => &[r#""add",N,N"#, r#""read",null,O"#],
        ModelName::Queue | ModelName::TotalQueue => &[
            r#""enqueue",N,N"#,
            r#""dequeue",null,O"#,
            r#""dequeue",null,null"#,
        ],
        ModelName::VersionedKv => &[
            r#""put-if-version",[0,N],"OK""#,
            r#""put-if-version",[1,N],"ErrMaybe""#,
            r#""get",null,O"#,
        ],
        ModelName::Lock => &[r#""acquire",null,null"#, r#""release",null,null"#],
        ModelName::MultiRegister => &[
            r#""txn",[["w",0,N],["w",1,N]],[["w",0,N],["w",1,N]]"#,
            r#""txn",[["r",0,null]],[["r",0,O]]"#,
            r#""txn",[["r",1,null]],[["r",1,O]]"#,
        ],
        ModelName::LongFork => &[
            r#""txn",[["w",N,1]],[["w",N,1]]"#,
            r#""txn",[["r",1,null],["r",2,null]],[["r",1,1],["r",2,null]]"#,
            r#""txn",[["r",1,null],["r",2,null]],[["r",1,null],["r",2,1]]"#,
        ],
        ModelName::BrokerQueue => &[
            r#""publish",N,N"#,
            r#""receive",null,O"#,
            r#""ack",O,O"#,
            r#""drain",null,[O]"#,
        ],
        ModelName::KafkaLog => &[
            r#""send",[["send",7,N]],[["send",7,[N,N]]]"#,
            r#""poll",[["poll"]],[["poll",{"7":[[O,O]]}]]"#,
            r#""poll",[["poll"]],[["poll",{"7":[]}]]"#,
        ],
        ModelName::UniqueIds => &[r#""generate",null,N"#, r#""generate",null,O"#],
        ModelName::ListAppend => return random_history(seed, Workload::ListAppend),
        ModelName::RwRegister => return random_history(seed, Workload::RwRegister),
        ModelName::Scan => return scans::history(seed),
        ModelName::Bank => return banks::run(seed, banks::Bug::Lost(3), 40),
        ModelName::Watch => return watches::history(seed),
        ModelName::Monotonic => return numbers::history(seed),
        _ => panic!("{model} needs a generator"),
    };
    arbitrary(model, forms, seed)
}

fn consistencies(model: ModelName) -> Vec<&'static str> {
    let sessions = Visibility::OF_SESSIONS.map(Visibility::as_str);
    match model {
        ModelName::ListAppend | ModelName::RwRegister => ConsistencyModel::ALL
            .iter()
            .map(|model| model.as_str())
            .chain(sessions)
            .collect(),
        _ if model.is_register() => [&["linearizable", "sequential"][..], &sessions].concat(),
        _ if model.is_transactional() || model.is_broker() || model == ModelName::UniqueIds => {
            vec!["default"]
        }
        _ => vec!["linearizable", "sequential"],
    }
}

#[test]
fn printed_operations_are_invalid_alone_in_every_model() {
    let mut wrong = BTreeMap::new();
    // A program's invariants choose their own operations, and its model is searched like the others.
    for &model in ModelName::ALL
        .iter()
        .filter(|&&model| model != ModelName::Program)
    {
        let mut proofs = 0;
        for (seed, at) in seeds(setting("CHECKER_SEED", 1), setting("CHECKER_CASES", 600)).zip(0..) {
            let (history, all) = (history(model, seed), consistencies(model));
            let consistency = all[at % all.len()];
            let Some(found) = counterexample(&history, consistency) else {
                continue;
            };
            proofs += 1;
            if !RESTS_ON.iter().any(|words| found.sentence.contains(words))
                && counterexample(&excerpt(&history, &found), consistency).is_none()
            {
                let printed: Vec<_> = found
                    .operations
                    .iter()
                    .map(|op| (op.id.0, op.outcome, &op.said))
                    .collect();
                wrong.insert(
                    format!("{model}, {:?}", found.anomaly),
                    format!("seed {seed}, {consistency}: {} {printed:?}", found.sentence),
                );
            }
        }
        assert!(proofs > 0, "no history of {model} is invalid");
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn stale_reads(seed: u64, operations: u64) -> History {
    let simulation = Simulation {
        seed,
        operations,
        values: Values::Distinct,
        unknown: 0.1,
        bug: Bug::StaleReads(0.2),
        ..Simulation::default()
    };
    simulation.history().expect("a history")
}

#[test]
fn long_sequential_history_has_a_short_proof() {
    let history = stale_reads(1, 4000);
    let found = counterexample(&history, "sequential").expect("invalid");
    assert!(found.operations.len() <= 10, "{}", found.sentence);
    assert!(counterexample(&excerpt(&history, &found), "sequential").is_some());
}
