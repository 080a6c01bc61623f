//! Property tests: every search is compared with brute force on small random histories.

mod collections;
mod growing;
mod late;
mod models;
mod revisions;
mod shrink;
mod texts;
mod ties;
mod waiting;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use rustc_hash::FxHashSet;

use crate::check::check;
use crate::generate::{Bug, Mix, Simulation, Values};
use crate::history::{
    Event, EventKind, Header, History, Moments, NEVER, Nanos, OpId, ProcessId, Subhistories, Value,
};
use crate::model::{Domain, Guarded, RegisterRules, Registers};
use crate::monitor::{Monitor, Status};
use crate::proof::{Proof, verify};
use crate::reference::{Ruling, brute_force, reference_search, replay, replay_on_values};
use crate::search::precheck;
use crate::search::{
    Answer, Blocks, Budget, Compile, Room, decide, order, refute, search, search_in_breadth, search_in_depth,
    try_fast_path,
};
use crate::verdict::{CasFail, CheckOptions, Verdict};
use shrink::hold;

#[cfg(test)]
pub(crate) use late::late;

fn number_from(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// The number of histories per property. The nightly run sets a higher one.
pub(crate) fn cases() -> u64 {
    number_from("CHECKER_CASES").unwrap_or(3000)
}

/// A size that shrinks in proportion when there are fewer than 1,000 cases, as in the quick suite.
pub(crate) fn scaled(full: u64) -> u64 {
    (full * cases().min(1000)).div_ceil(1000)
}

/// The first seed of a series. It is printed with every failure.
pub(crate) fn first_seed() -> u64 {
    number_from("CHECKER_SEED").unwrap_or(20_261_121)
}

/// The minimum number of cases at which the share of each kind of case is statistically stable. Smaller runs serve
/// to reproduce a failure or as a smoke test.
pub(crate) const MANY: u64 = 200;

/// Asserts that each kind makes up more than `1 / part` of the cases, if there are at least [`MANY`]. A property
/// that meets only one kind of case proves little.
pub(crate) fn each_is_common(kinds: &[u64], cases: u64, part: u64) {
    assert!(
        cases < MANY || kinds.iter().all(|&count| count > cases / part),
        "each must be more than one in {part} of {cases}: {kinds:?}"
    );
}

fn registers(init: Value) -> Registers {
    Registers {
        name: "cas-register",
        rules: Guarded::new(RegisterRules {
            init,
            cas_fail: CasFail::Mismatch,
            counts_versions: false,
        }),
    }
}

/// A simulation small enough for brute force.
fn small(seed: u64) -> Simulation {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let bug = match random.random_range(0..5) {
        0 => Bug::None,
        1 => Bug::StaleReads(0.4),
        2 => Bug::LostUpdates(0.4),
        3 => Bug::SplitCas(0.7),
        _ => Bug::Noise(0.3),
    };
    let (get, set, cas, append, delete) = match random.random_range(0..4) {
        0 => (2, 1, 1, 0, 0),
        1 => (1, 1, 2, 0, 1),
        2 => (2, 0, 0, 2, 0),
        _ => (2, 1, 1, 1, 1),
    };
    Simulation {
        seed,
        operations: random.random_range(2..=8),
        processes: random.random_range(2..=5),
        values: if random.random() {
            Values::Few(random.random_range(2..=3))
        } else {
            Values::Distinct
        },
        mix: Mix {
            get,
            set,
            cas,
            append,
            delete,
        },
        unknown: [0.0, 0.2, 0.5][random.random_range(0..3)],
        rest: [0.0, 0.5][random.random_range(0..2)],
        clock: [1, 1, 700_000, 3_000_000][random.random_range(0..4)],
        tells_current: random.random(),
        bug,
        ..Simulation::default()
    }
}

/// A random, well-paired sequence of events with random results. It covers corner cases that no real store
/// produces.
fn arbitrary(seed: u64) -> History {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut open: Vec<(u64, &'static str, Value, Option<i64>)> = Vec::new();
    let (mut events, mut next_process, mut time) = (Vec::new(), 0, 0);
    let mut left = random.random_range(1..=7);
    let revisions = random.random_range(0..4) == 0;
    while left > 0 || (!open.is_empty() && random.random_range(0..8) > 0) {
        time += random.random_range(0..3);
        let index = events.len() as u64;
        if left > 0 && (open.is_empty() || (open.len() < 5 && random.random())) {
            left -= 1;
            let f = ["get", "set", "cas", "append", "delete", "get"][random.random_range(0..6)];
            let value = |random: &mut ChaCha8Rng| Value::Int(random.random_range(0..2));
            let input = match f {
                "set" | "append" => value(&mut random),
                "cas" => Value::List(vec![value(&mut random), value(&mut random)]),
                _ => Value::Nil,
            };
            let rev = (revisions && f == "cas" && random.random()).then(|| random.random_range(0..2));
            let reused = events.iter().rev().find(|event: &&Event| {
                matches!(event.kind, EventKind::Ok | EventKind::Fail)
                    && !open
                        .iter()
                        .any(|(id, ..)| crate::history::Process::Client(ProcessId(*id)) == event.process)
            });
            let process = match reused.map(|event| event.process) {
                Some(crate::history::Process::Client(ProcessId(id))) if random.random() => id,
                _ => {
                    next_process += 1;
                    next_process
                }
            };
            let mut event = Event::new(
                index,
                Nanos(time),
                ProcessId(process),
                EventKind::Invoke,
                f,
                input.clone(),
            );
            event.rev = rev;
            events.push(event);
            open.push((process, f, input, rev));
        } else {
            let (process, f, input, _) = open.remove(random.random_range(0..open.len()));
            let kind = [
                EventKind::Ok,
                EventKind::Ok,
                EventKind::Ok,
                EventKind::Fail,
                EventKind::Info,
            ][random.random_range(0..5)];
            let mut value = input;
            if f == "get" {
                let text = ["", "0", "1", "01", "00"][random.random_range(0..5)];
                value = match random.random_range(0..4) {
                    0 => Value::Nil,
                    1 => Value::from(text),
                    _ => Value::Int(random.random_range(0..2)),
                };
            }
            let mut event = Event::new(index, Nanos(time), ProcessId(process), kind, f, value);
            if kind == EventKind::Fail && random.random_range(0..4) > 0 {
                event.error = Some("mismatch".to_owned());
                event.current = random
                    .random::<bool>()
                    .then(|| Value::Int(random.random_range(0..2)));
            }
            event.rev = (revisions && kind == EventKind::Ok).then(|| random.random_range(0..3));
            events.push(event);
        }
    }
    History::from_events(Header::default(), events).expect("the events pair")
}

fn whole(history: &History) -> Subhistories {
    Subhistories::whole(history)
}

/// Asserts that every search agrees with brute force, that witnesses replay, and that counterexamples are invalid
/// and minimal. Returns whether the history is linearizable.
fn agree(history: &History, init: Value, context: &str) -> bool {
    let domain = registers(init.clone());
    domain
        .validate(history)
        .unwrap_or_else(|error| panic!("{context}: {error}"));
    let subhistories = whole(history);
    let moments = subhistories.moments(history, 0);
    let legal = brute_force::explains(&domain, &moments).expect("small enough for the oracle");
    let budget = Budget::new(None, None);
    let mut problem = domain.compile(history, &moments);
    if let Some(witness) = precheck::find(&problem) {
        let witness: FxHashSet<OpId> = witness.into_iter().map(|call| problem.call(call).op).collect();
        let alone = Moments::some(history, moments.packed(), &witness);
        let explained = brute_force::explains(&domain, &alone);
        assert_eq!(
            explained,
            Some(false),
            "{context}: {witness:?} is no contradiction"
        );
    }
    if let Some(order) = try_fast_path(&domain, &moments, &mut Room::default()) {
        assert!(
            legal,
            "{context}: an order is found at a glance that the oracle has not"
        );
        assert_eq!(replay(&domain, &moments, &order), Ok(()), "{context}: {order:?}");
        replays_alike(&domain, &moments, order, context);
    }
    replays_alike(&domain, &moments, moments.invoked().collect(), context);
    if let Some(found) = precheck::texts::find(&domain, &moments) {
        let named: FxHashSet<OpId> = found.operations.iter().copied().collect();
        let explained = brute_force::explains(&domain, &Moments::some(history, moments.packed(), &named));
        assert_eq!(explained, Some(false), "{context}: {named:?} is no contradiction");
    }
    match decide(&problem) {
        Blocks::Legal(calls) => {
            assert!(legal, "{context}: blocks have an order that the oracle has not");
            let order: Vec<OpId> = calls.into_iter().map(|call| problem.call(call).op).collect();
            assert_eq!(replay(&domain, &moments, &order), Ok(()), "{context}: {order:?}");
        }
        Blocks::Illegal => assert!(!legal, "{context}: blocks missed an order"),
        Blocks::NotApplicable => {}
    }
    let mut meter = budget.meter();
    let searches = [
        ("all", search(&mut problem, &mut meter)),
        ("depth", search_in_depth(&mut problem, &mut meter)),
        ("breadth 1", search_in_breadth(&mut problem, 1, &mut meter)),
        ("breadth 4", search_in_breadth(&mut problem, 4, &mut meter)),
    ];
    for (name, answer) in searches {
        match answer {
            Answer::Legal(steps) => {
                assert!(legal, "{context}: {name} found an order that the oracle did not");
                let order = order(&mut problem, &steps);
                assert_eq!(
                    replay(&domain, &moments, &order),
                    Ok(()),
                    "{context}: {name} {order:?}"
                );
            }
            Answer::Illegal { .. } => assert!(!legal, "{context}: {name} missed an order"),
            Answer::Exhausted { .. } => panic!("{context}: nothing limits {name}"),
        }
    }
    for from in 0..problem.moments.len() {
        match refute(&mut problem, from, usize::MAX, &mut meter).unwrap_or(None) {
            Some(_) => assert!(!legal, "{context}: from moment {from} on an order is refuted"),
            None => assert!(
                legal || from > 0,
                "{context}: nothing is refuted from the beginning"
            ),
        }
    }
    let options = CheckOptions {
        init: Some(init),
        ..CheckOptions::default()
    };
    match reference_search(&domain, &moments, 1_000_000) {
        Ruling::Legal => assert!(
            legal,
            "{context}: the plain judge found an order that the oracle did not"
        ),
        Ruling::Illegal(_) => assert!(!legal, "{context}: the plain judge missed an order"),
        Ruling::TooLarge => panic!("{context}: too large for the plain judge"),
    }
    let analysis = check(history, &options).expect("the history is valid");
    let results = serde_json::to_string(&analysis).expect("JSON");
    let proof = verify(&results, history, &options, crate::Required::Any).expect("results of this history");
    assert!(
        matches!(proof, Proof::Holds { .. }),
        "{context}: {proof:?}, {results}"
    );
    match analysis.verdict {
        Verdict::Linearizable(_) => assert!(legal, "{context}: check says legal"),
        Verdict::Illegal(found) => {
            assert!(!legal, "{context}: check says illegal");
            let core: Vec<OpId> = found
                .operations
                .iter()
                .filter(|op| !op.weakened)
                .map(|op| op.id)
                .collect();
            core_is_minimal(
                history,
                &domain,
                &moments,
                &core,
                found.prefix.last_index,
                context,
            );
        }
        Verdict::Unknown(limit) => panic!("{context}: {limit}"),
    }
    legal
}

/// Asserts that replay on interned words agrees with replay on values, for `order` and some permutations of it.
fn replays_alike(domain: &Registers, moments: &Moments<'_>, mut order: Vec<OpId>, context: &str) {
    for at in 0..order.len() {
        assert_eq!(
            replay(domain, moments, &order),
            replay_on_values(domain, moments, &order),
            "{context}: {order:?}"
        );
        order.swap(at, 0);
    }
}

/// Asserts, by brute force alone, that a counterexample is invalid and minimal.
fn core_is_minimal(
    history: &History,
    domain: &Registers,
    moments: &Moments<'_>,
    core: &[OpId],
    last_index: u64,
    context: &str,
) {
    let end = moments
        .iter()
        .position(|(op, completes)| completes && history.operation(op).completed_index() == Some(last_index))
        .expect("the prefix ends with a completion");
    let prefix = &moments.packed()[..=end];
    let illegal = |known: &[OpId]| {
        let complete: FxHashSet<OpId> = known.iter().copied().collect();
        brute_force::explains(domain, &Moments::some(history, prefix, &complete)) == Some(false)
    };
    let core: Vec<OpId> = core
        .iter()
        .copied()
        .filter(|&op| counts(history, domain, op))
        .collect();
    let described: Vec<_> = core
        .iter()
        .map(|&op| (op, domain.call(history.operation(op), true)))
        .collect();
    assert!(illegal(&core), "{context}: the core {described:?} is legal");
    for at in 0..core.len() {
        let mut less = core.clone();
        let weaker = less.remove(at);
        assert!(
            !illegal(&less),
            "{context}: the core {core:?} does not need {weaker:?}"
        );
    }
}

/// Whether an operation is part of the counterexample proper. Indeterminate operations are only listed with it.
fn counts(history: &History, domain: &Registers, op: OpId) -> bool {
    let call = domain.call(history.operation(op), true).expect("validated");
    call.is_some_and(|call| call.result != crate::model::Observed::Unknown)
}

/// Runs [`agree`] for each seed from `first` on. `case` returns the history for a seed and its description. Each
/// verdict must make up more than `1 / part` of the cases.
fn all_agree(first: u64, init: &Value, part: u64, case: impl Fn(u64) -> (History, String)) {
    let mut verdicts = [0u64; 2];
    for seed in crate::generate::seeds(first, cases()) {
        let (history, context) = case(seed);
        let legal = hold(&history, &context, |history| {
            Ok(agree(history, init.clone(), &context))
        });
        verdicts[usize::from(legal)] += 1;
    }
    let [illegal, legal] = verdicts;
    println!("seed {}: {illegal} illegal, {legal} legal", first_seed());
    each_is_common(&verdicts, cases(), part);
}

#[test]
fn engines_agree_with_brute_force_on_simulated_stores() {
    all_agree(first_seed(), &Value::Nil, 10, |seed| {
        let simulation = small(seed);
        let history = simulation.history().expect("simulations are valid");
        (history, format!("seed {seed}, {simulation:?}"))
    });
}

#[test]
fn engines_agree_with_brute_force_on_arbitrary_histories() {
    all_agree(first_seed() ^ 0xa5a5, &Value::Int(0), 20, |seed| {
        (arbitrary(seed), format!("seed {seed}"))
    });
}

#[test]
fn monitors_accuse_nobody_innocent_and_miss_nobody() {
    let (mut early, mut illegal) = (0, 0);
    for seed in crate::generate::seeds(first_seed() ^ 0x5a5a, cases() / 10) {
        let mut simulation = small(seed);
        (simulation.operations, simulation.processes, simulation.keys) = (60, 3, 2);
        let history = simulation.history().expect("simulations are valid");
        let options = CheckOptions::default();
        let expected = check(&history, &options)
            .expect("the history is valid")
            .verdict
            .exit_code();
        let mut monitor = Monitor::new(&simulation.header(), &options).expect("a known model");
        let events: Vec<Event> = simulation.events().collect();
        let last = events.len() - 1;
        for (at, event) in events.iter().enumerate() {
            if let Status::Violated { .. } = monitor.push(event).expect("simulations are valid") {
                assert_eq!(expected, 1, "seed {seed}: the monitor accuses a legal history");
                early += u64::from(at < last);
                break;
            }
        }
        // The monitor holds back the events of the last instant until a later event arrives, so send one.
        let mut later = events[last].clone();
        (later.index, later.time) = (last as u64 + 1, Nanos(later.time.0 + 1));
        later.process = crate::history::Process::Client(ProcessId(1_000_000));
        (later.kind, later.f) = (EventKind::Invoke, "get".into());
        later.value = Value::Nil;
        monitor.push(&later).expect("another reader");
        let noticed = monitor.look() != Status::Fine;
        assert_eq!(
            noticed,
            expected == 1,
            "seed {seed}: what the monitor says at the end"
        );
        assert_eq!(
            monitor.finish().expect("valid").verdict.exit_code(),
            expected,
            "seed {seed}"
        );
        illegal += u64::from(expected == 1);
    }
    println!(
        "seed {}: {early} of {illegal} violations were noticed before the end",
        first_seed()
    );
    assert!(early > 0, "no violation was noticed before the end");
}

/// The move limit for a search that runs on its own.
const MOVE_BUDGET: u64 = 20_000;

/// Compares the searches with each other on histories too long for brute force.
#[test]
fn engines_agree_with_each_other_on_longer_histories() {
    let domain = registers(Value::Nil);
    let budget = Budget::new(None, None);
    let (mut verdicts, mut unknown, mut fast_paths) = ([0u64; 2], 0u64, 0u64);
    let mut room = Room::default();
    for seed in crate::generate::seeds(first_seed() ^ 0x1e57, cases() / 10) {
        let mut simulation = small(seed);
        simulation.operations *= 3;
        simulation.bug = match simulation.bug {
            Bug::StaleReads(_) => Bug::StaleReads(0.2),
            Bug::LostUpdates(_) => Bug::LostUpdates(0.2),
            Bug::SplitCas(_) => Bug::SplitCas(0.5),
            Bug::Noise(_) | Bug::None => Bug::None,
        };
        let context = format!("seed {seed}, {simulation:?}");
        let history = simulation.history().expect("simulations are valid");
        let subhistories = whole(&history);
        let moments = subhistories.moments(&history, 0);
        let mut problem = domain.compile(&history, &moments);
        if let Some(order) = try_fast_path(&domain, &moments, &mut room) {
            assert_eq!(replay(&domain, &moments, &order), Ok(()), "{context}: {order:?}");
            fast_paths += 1;
        }
        let limited_meter = || budget.meter().with_move_limit(MOVE_BUDGET);
        let searches = [
            search(&mut problem, &mut budget.meter()),
            search_in_depth(&mut problem, &mut limited_meter()),
            search_in_breadth(&mut problem, 1, &mut limited_meter()),
            search_in_breadth(&mut problem, 4, &mut limited_meter()),
        ];
        let legal = matches!(searches[0], Answer::Legal(_));
        for answer in searches {
            match answer {
                Answer::Legal(steps) => {
                    assert!(legal, "{context}: not all find an order");
                    let order = order(&mut problem, &steps);
                    assert_eq!(replay(&domain, &moments, &order), Ok(()), "{context}");
                }
                Answer::Illegal { .. } => assert!(!legal, "{context}: not all miss an order"),
                Answer::Exhausted { .. } => unknown += 1,
            }
        }
        match decide(&problem) {
            Blocks::Legal(_) => assert!(legal, "{context}: blocks have an order"),
            Blocks::Illegal => assert!(!legal, "{context}: blocks have none"),
            Blocks::NotApplicable => {}
        }
        for from in (0..problem.moments.len()).step_by(5) {
            let refuted = refute(&mut problem, from, usize::MAX, &mut limited_meter()).unwrap_or(None);
            assert!(
                refuted.is_none() || !legal,
                "{context}: refuted from moment {from} on"
            );
        }
        verdicts[usize::from(legal)] += 1;
    }
    println!(
        "seed {}: {verdicts:?} illegal and legal, {fast_paths} at a glance; {unknown} searches gave up",
        first_seed()
    );
    let tried = cases() / 10;
    each_is_common(&verdicts, tried, 14);
    assert!(
        tried < MANY || fast_paths > verdicts[1] / 5,
        "many that are legal must show it at a glance"
    );
    assert!(
        tried < MANY || unknown < tried,
        "nearly every engine must come to an end alone: {unknown} did not"
    );
}

/// Across processes, one operation precedes another exactly if its completion time is less than the other's
/// invocation time. Within a process, the event order or a recorded tie gives the precedence.
#[test]
fn the_order_of_a_history_says_what_its_times_say() {
    let (mut in_order, mut tied) = (0u64, 0u64);
    for seed in crate::generate::seeds(first_seed() ^ 0x1771, cases().max(3000)) {
        let history = arbitrary(seed);
        for one in history.operations() {
            let Some(completed_at) = one.completed_at().filter(|_| one.record().completed != NEVER) else {
                continue;
            };
            for other in history.operations().filter(|other| other.id() != one.id()) {
                let ordered = one.record().completed < other.record().invoked;
                let (before, after) = (one.id(), other.id());
                if one.process() != other.process() {
                    assert_eq!(
                        ordered,
                        completed_at < other.invoked_at(),
                        "seed {seed}: {before:?} and {after:?}"
                    );
                } else if before < after && completed_at == other.invoked_at() {
                    let tie = history.same_instant.iter().any(|&(later, _)| later == after);
                    assert!(ordered || tie, "seed {seed}: {before:?} and {after:?}");
                    in_order += u64::from(ordered);
                    tied += u64::from(tie);
                } else {
                    assert_eq!(ordered, before < after, "seed {seed}: {before:?} and {after:?}");
                }
            }
        }
    }
    assert!(
        in_order > 0 && tied > 0,
        "both kinds of tie must come up: {in_order}, {tied}"
    );
}
