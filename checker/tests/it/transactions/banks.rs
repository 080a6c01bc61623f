//! Correct banks, and banks that lose transfers or return stale balances while their totals stay correct.

use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use checker::transactions::{AnomalyKind, ConsistencyModel, TransactionOptions};
use checker::{CheckOptions, Validity, check, minimize};
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::{proof, setting};

const ACCOUNTS: usize = 4;

/// The bug to plant in a bank.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    None,
    /// One transfer in this many is acknowledged but not applied.
    Lost(u32),
    /// One read in this many returns the balances from several transfers ago.
    Old(u32),
}

/// A client's open operation.
struct Open {
    transfer: Option<(usize, usize, i64)>,
    read: Option<[i64; ACCOUNTS]>,
    done: bool,
}

/// Simulates a bank that applies each operation atomically, at some point between request and response.
pub(crate) fn run(seed: u64, bug: Bug, steps: usize) -> History {
    let mut rng = ChaCha12Rng::seed_from_u64(seed);
    let mut balances = vec![[20_i64; ACCOUNTS]];
    let mut open: Vec<Option<Open>> = (0..5).map(|_| None).collect();
    let mut names: Vec<u64> = (0..5).collect();
    let mut events = Vec::new();
    for _ in 0..steps {
        let at = rng.random_range(0..open.len());
        let mut say = |kind, f: &'static str, value| {
            let index = events.len() as u64;
            events.push(Event::new(
                index,
                Nanos(index),
                ProcessId(names[at]),
                kind,
                f,
                value,
            ));
        };
        let Some(under_way) = &mut open[at] else {
            let ends = (rng.random_range(0..ACCOUNTS), rng.random_range(0..ACCOUNTS));
            let transfer = rng
                .random_bool(0.6)
                .then(|| (ends.0, ends.1, rng.random_range(1..6)));
            let (f, value) = match transfer {
                Some((from, to, amount)) => ("transfer", json!({"from": from, "to": to, "amount": amount})),
                None => ("read", json!(null)),
            };
            say(EventKind::Invoke, f, Value::from(value));
            open[at] = Some(Open {
                transfer,
                read: None,
                done: false,
            });
            continue;
        };
        let now = *balances.last().expect("it began with some");
        match under_way.transfer {
            _ if under_way.done => {
                let (f, value) = match under_way.read {
                    Some(read) => {
                        let named = read
                            .iter()
                            .enumerate()
                            .map(|(account, balance)| (account.to_string(), json!(balance)));
                        ("read", json!(named.collect::<serde_json::Map<_, _>>()))
                    }
                    None => ("transfer", json!(null)),
                };
                // A client that gets no response continues as a new process.
                if under_way.transfer.is_some() && rng.random_ratio(1, 40) {
                    say(EventKind::Info, f, Value::from(value));
                    names[at] += open.len() as u64;
                } else {
                    say(EventKind::Ok, f, Value::from(value));
                }
                open[at] = None;
            }
            Some((from, to, amount)) => {
                let lost = matches!(bug, Bug::Lost(one_in) if rng.random_ratio(1, one_in));
                if !lost {
                    let mut next = now;
                    next[from] -= amount;
                    next[to] += amount;
                    balances.push(next);
                }
                under_way.done = true;
            }
            None => {
                let old = matches!(bug, Bug::Old(one_in) if rng.random_ratio(1, one_in));
                let shown = balances.len() - 1 - if old { balances.len().min(30) - 1 } else { 0 };
                under_way.read = Some(balances[shown]);
                under_way.done = true;
            }
        }
    }
    let mut header = Header::for_model("bank");
    header.other.insert("total-amount".into(), json!(20 * ACCOUNTS));
    History::from_events(header, events).expect("the events pair")
}

fn options() -> TransactionOptions {
    let mut options = TransactionOptions::default();
    options.bank.allow_negative_balances = true;
    options
}

#[test]
fn what_a_bank_can_show_is_never_denied_and_what_it_lost_is_found() {
    let cases = setting("CHECKER_CASES", 200);
    let seed = setting("CHECKER_SEED", 1);
    let mut found = [0, 0];
    for seed in seed..seed + cases {
        let good = run(seed, Bug::None, 400);
        let analysis =
            checker::transactions::check(&good, checker::ModelName::Bank, &options()).expect("a bank");
        assert_eq!(
            analysis.valid,
            Validity::True,
            "seed {seed}: {:?}",
            analysis.sentence
        );
        proof::proven(&good, "bank", &options(), &analysis, true);
        for (place, bug) in [Bug::Lost(10), Bug::Old(10)].into_iter().enumerate() {
            let bad = run(seed, bug, 400);
            let analysis =
                checker::transactions::check(&bad, checker::ModelName::Bank, &options()).expect("a bank");
            proof::proven(&bad, "bank", &options(), &analysis, true);
            if analysis.valid == Validity::False {
                assert_eq!(
                    analysis.anomaly_types,
                    [AnomalyKind::StaleRead],
                    "seed {seed}, {bug:?}"
                );
                found[place] += 1;
            }
        }
    }
    println!(
        "of {cases} banks each: {} that lost transfers found, {} with old balances",
        found[0], found[1]
    );
    assert!(
        found.iter().all(|&found| found * 4 > cases * 3),
        "{found:?} of {cases}"
    );
}

#[test]
fn a_lost_transfer_is_shown_with_what_explains_it() {
    let read = |zero: i64| (None, "read", json!(null), json!({"0": zero, "1": 20 - zero}));
    let transfer = |amount| {
        let value = json!({"from": 0, "to": 1, "amount": amount});
        (None, "transfer", value, json!(null))
    };
    let history = history_of(&[read(10), transfer(2), read(8), transfer(5), read(8)]);
    let analysis =
        checker::transactions::check(&history, checker::ModelName::Bank, &options()).expect("a bank");
    let sentence = analysis.sentence.as_deref().unwrap_or_default();
    assert_eq!(
        sentence,
        "stale-read: T4 read a balance of 8 in account 0, but T0 read 10, and the transfers in between \
         lead to 3"
    );
    assert!(
        analysis.not.contains(&ConsistencyModel::StrongSnapshotIsolation),
        "{:?}",
        analysis.not
    );
    // Only real time shows that the read is stale.
    let mut weaker = options();
    weaker.consistency_models = vec![ConsistencyModel::Serializable];
    assert_eq!(
        checker::transactions::check(&history, checker::ModelName::Bank, &weaker)
            .expect("a bank")
            .valid,
        Validity::True
    );

    let asked = CheckOptions::default();
    let whole = check(&history, &asked).expect("judged");
    let (header, events) = minimize(&history, &asked, &whole).expect("illegal");
    let small = History::from_events(header, events).expect("the events pair");
    let transfers = small.operations().filter(|operation| operation.f() == "transfer");
    assert_eq!(
        transfers.count(),
        2,
        "without one of them the other balances would be wrong"
    );
    assert_eq!(check(&small, &asked).expect("judged").verdict.exit_code(), 1);
}

/// Key, function, request and response.
type Line = (
    Option<&'static str>,
    &'static str,
    serde_json::Value,
    serde_json::Value,
);

/// Operations one after another.
fn history_of(lines: &[Line]) -> History {
    let mut events = Vec::new();
    for (key, f, asked, answer) in lines {
        for (kind, value) in [(EventKind::Invoke, asked), (EventKind::Ok, answer)] {
            let index = events.len() as u64;
            let value = Value::from(value.clone());
            let mut event = Event::new(index, Nanos(index), ProcessId(0), kind, *f, value);
            event.key = key.map(Value::from);
            events.push(event);
        }
    }
    History::from_events(Header::for_model("bank"), events).expect("the events pair")
}

/// The verdicts under one model that respects real time and one that does not.
fn verdicts(lines: &[Line]) -> [Validity; 2] {
    let history = history_of(lines);
    [
        ConsistencyModel::StrictSerializable,
        ConsistencyModel::Serializable,
    ]
    .map(|model| {
        let mut options = options();
        options.consistency_models = vec![model];
        let analysis =
            checker::transactions::check(&history, checker::ModelName::Bank, &options).expect("a bank");
        proof::proven(&history, "bank", &options, &analysis, true);
        analysis.valid
    })
}

/// The initial balances are checked too: a read must not imply that an account was negative before its transfers.
#[test]
fn no_account_begins_with_less_than_nothing() {
    let paid = (
        None,
        "transfer",
        json!({"from": 1, "to": 0, "amount": 5}),
        json!(null),
    );
    let read = |zero: i64| (None, "read", json!(null), json!({"0": zero, "1": 20 - zero}));
    for (zero, overdrawn, valid) in [
        (3, false, Validity::False),
        (5, false, Validity::True),
        (3, true, Validity::True),
    ] {
        let history = history_of(&[paid.clone(), read(zero)]);
        let mut options = options();
        options.bank.allow_negative_balances = overdrawn;
        let analysis =
            checker::transactions::check(&history, checker::ModelName::Bank, &options).expect("a bank");
        assert_eq!(analysis.valid, valid, "{zero}, overdrawn: {overdrawn}");
        proof::proven(&history, "bank", &options, &analysis, true);
    }
}

#[test]
fn what_is_no_evidence_accuses_nobody() {
    let read = |key, zero: i64| (key, "read", json!(null), json!({"0": zero, "1": 20 - zero}));
    let transfer = |key, from, to| {
        let value = json!({"from": from, "to": to, "amount": 5});
        (key, "transfer", value, json!(null))
    };
    let (a, b) = (Some("a"), Some("b"));
    let stale = verdicts(&[read(None, 10), transfer(None, 0, 1), read(None, 10)]);
    assert_eq!(stale, [Validity::False, Validity::True]);
    let apart = verdicts(&[read(a, 10), read(b, 10), transfer(a, 0, 1), read(b, 10)]);
    assert_eq!(apart, [Validity::True; 2], "of another bank");
    let nowhere = verdicts(&[read(None, 10), transfer(None, 0, 0), read(None, 10)]);
    assert_eq!(nowhere, [Validity::True; 2]);
    let moved = verdicts(&[read(None, 10), transfer(None, 0, 0), read(None, 7)]);
    assert_eq!(moved, [Validity::False, Validity::True], "nothing took it there");
}
