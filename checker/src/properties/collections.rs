//! Property tests of the decision procedures for sets, queues and counters.

use std::collections::VecDeque;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use rustc_hash::FxHashSet;

use super::shrink::{Held, hold};
use super::{cases, each_is_common, first_seed};
use crate::check::check;
use crate::generate::{Bug, CollectionKind, CollectionSimulation, Simulation, Values, seeds};
use crate::history::{Event, EventKind, History, Moments, Nanos, OpId, ProcessId, Subhistories, Value};
use crate::model::{Bag, Counter, Fifo, Observed, Set};
use crate::proof::{Proof, verify};
use crate::reference::{brute_force, refutes, replay, replay_on_values};
use crate::search::collections::{Decision, decide};
use crate::search::{Answer, Budget, Compile, order, search};
use crate::verdict::{CheckOptions, Explain, Verdict};

/// A simulated collection that is sometimes wrong, and the workload of one small history.
struct World {
    random: ChaCha8Rng,
    kind: CollectionKind,
    /// The contents. For a counter, these are the amounts added.
    elements: VecDeque<i64>,
    faults: f64,
    repeats: bool,
    amounts: &'static [i64],
    last_value: i64,
}

struct Running {
    process: u64,
    f: &'static str,
    input: Value,
    drained: Vec<Value>,
    /// The result, once the operation has taken effect.
    result: Option<Value>,
}

/// Elements are numbers, strings and pairs, which histories store in different ways.
fn element(number: i64) -> Value {
    match number % 4 {
        2 => Value::from(format!("e{number}")),
        3 => Value::List(vec![Value::Int(-number), Value::Int(number)]),
        _ => Value::Int(number),
    }
}

impl World {
    fn request(&mut self) -> (&'static str, i64) {
        self.last_value += 1;
        let value = match self.kind {
            CollectionKind::Counter => self.amounts[self.random.random_range(0..self.amounts.len())],
            _ if self.repeats => self.random.random_range(1..4),
            _ => self.last_value,
        };
        let is_queue = matches!(self.kind, CollectionKind::Queue | CollectionKind::Bag);
        let f = match (self.random.random_range(0..20), is_queue) {
            (0..11, false) => "add",
            (_, false) => "read",
            (0..10, true) => "enqueue",
            (10..18, true) => "dequeue",
            (_, true) => "drain",
        };
        (f, value)
    }

    /// Lets an operation, or one step of a drain, take effect.
    fn step(&mut self, running: &mut Running, value: i64) {
        let wrong = self.random.random_bool(self.faults);
        let any = self.random.random_range(0..=self.elements.len());
        running.result = match running.f {
            "add" | "enqueue" => {
                self.elements.extend((!wrong).then_some(value));
                Some(running.input.clone())
            }
            "read" => {
                let mut seen = self.elements.clone();
                if wrong && seen.remove(any).is_none() {
                    seen.push_back(self.random.random_range(1..4));
                }
                Some(match self.kind {
                    CollectionKind::Counter if seen.is_empty() => Value::Nil,
                    CollectionKind::Counter => Value::Int(seen.iter().sum()),
                    _ => Value::List(seen.into_iter().map(element).collect()),
                })
            }
            _ => {
                let taken = match (wrong, self.kind) {
                    (true, _) if self.random.random_bool(0.2) => Some(self.random.random_range(1..4)),
                    (true, _) => self.elements.remove(any),
                    (false, CollectionKind::Bag) => self.elements.remove(any.saturating_sub(1)),
                    (false, _) => self.elements.pop_front(),
                };
                match (running.f, taken.map(element)) {
                    ("dequeue", taken) => Some(taken.unwrap_or_default()),
                    (_, None) => Some(Value::List(running.drained.clone())),
                    (_, taken) => {
                        running.drained.extend(taken);
                        None
                    }
                }
            }
        };
    }
}

/// A history of up to `most` operations, its initial value, and whether its values repeat.
fn simulated(kind: CollectionKind, seed: u64, most: u64, repeating: f64) -> (History, Value, bool) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let initial = [0, 0, 0, 1, 2][random.random_range(0..5)];
    let init = match kind {
        CollectionKind::Counter => Value::Int((1..=initial).sum()),
        _ => Value::List((1..=initial).map(element).collect()),
    };
    let amounts: [&[i64]; 6] = [
        &[1],
        &[1, 2, 3],
        &[0, 2, 3, 7],
        &[-1, -2],
        &[-1, 1],
        &[-3, -1, 2, 4],
    ];
    let mut world = World {
        kind,
        elements: (1..=initial).collect(),
        faults: [0.0, 0.15, 0.4][random.random_range(0..3)],
        repeats: random.random_bool(repeating),
        amounts: amounts[random.random_range(0..amounts.len())],
        last_value: initial,
        random: ChaCha8Rng::seed_from_u64(!seed),
    };
    let unknown = [0.0, 0.15, 0.4][random.random_range(0..3)];
    let ticks = [1.0, 1.0, 0.5, 0.2][random.random_range(0..4)];
    let (clients, mut left) = (random.random_range(1..=5), random.random_range(most / 2..=most));
    let mut running: Vec<(Running, i64)> = Vec::new();
    let mut abandoned: Vec<(Running, i64)> = Vec::new();
    let (mut events, mut idle, mut time) = (Vec::new(), Vec::new(), 0);
    while left > 0 || !running.is_empty() {
        time += u64::from(random.random_bool(ticks));
        let mut push = |kind, one: &Running, value: &Value| {
            let (index, process) = (events.len() as u64, ProcessId(one.process));
            events.push(Event::new(
                index,
                Nanos(time),
                process,
                kind,
                one.f,
                value.clone(),
            ));
        };
        if let Some((one, value)) = abandoned.last_mut().filter(|_| random.random_bool(0.1)) {
            world.step(one, *value);
            abandoned.pop_if(|(one, _)| one.result.is_some());
        }
        if left > 0 && running.len() < clients && (running.is_empty() || random.random()) {
            let (f, value) = world.request();
            let one = Running {
                process: idle.pop().unwrap_or(left),
                f,
                input: match (f, kind) {
                    ("add", CollectionKind::Counter) => Value::Int(value),
                    ("add" | "enqueue", _) => element(value),
                    _ => Value::Nil,
                },
                drained: Vec::new(),
                result: None,
            };
            push(EventKind::Invoke, &one, &one.input);
            running.push((one, value));
            left -= 1;
            continue;
        }
        let (mut one, value) = running.swap_remove(random.random_range(0..running.len()));
        if random.random_bool(unknown / 2.0) {
            push(EventKind::Info, &one, &one.input);
            abandoned.extend(one.result.is_none().then_some((one, value)));
        } else if let Some(result) = &one.result {
            push(EventKind::Ok, &one, result);
            idle.push(one.process);
        } else if random.random_bool(0.05) {
            push(EventKind::Fail, &one, &one.input);
            idle.push(one.process);
        } else {
            world.step(&mut one, value);
            running.push((one, value));
        }
    }
    let mut header = CollectionSimulation::new(kind, Simulation::default()).header();
    header.init = Some(init.clone());
    let history = History::from_events(header, events).expect("the events pair");
    (history, init, world.repeats)
}

/// With at most this many operations, no search reaches a limit.
const SMALL: usize = 8;

fn ensure(holds: bool, problem: &str) -> Held<()> {
    holds.then_some(()).ok_or_else(|| problem.to_owned())
}

/// Whether some order explains the moments: by brute force, or by the general search if they are too many for that.
fn is_legal<D: Compile>(domain: &D, moments: &Moments<'_>) -> bool {
    let calls = moments
        .invoked()
        .filter_map(|op| domain.call(moments.operation(op), moments.is_complete(op)).ok()?);
    let steps = calls.flat_map(|call| domain.steps(call, moments));
    let is_small = steps.filter(|step| step.result == Observed::Unknown).count() <= 5;
    let tried = is_small.then(|| brute_force::explains(domain, moments));
    tried.flatten().unwrap_or_else(|| {
        let mut problem = domain.compile(moments.history(), moments);
        matches!(
            search(&mut problem, &mut Budget::new(None, None).meter()),
            Answer::Legal(_)
        )
    })
}

/// Compares the decision procedure, the general search and the whole check with brute force. Returns the verdict.
fn agrees<D: Compile>(domain: &D, history: &History, may_be_undecided: bool) -> Held<bool> {
    let all = Subhistories::whole(history);
    let moments = all.moments(history, 0);
    let budget = Budget::new(None, None);
    let legal = is_legal(domain, &moments);
    let legal_with = |ops: &[OpId], without: Option<&OpId>| {
        let complete: FxHashSet<OpId> = ops.iter().filter(|op| Some(*op) != without).copied().collect();
        is_legal(domain, &Moments::some(history, moments.packed(), &complete))
    };
    let is_minimal = |ops: &[OpId]| ops.iter().all(|op| legal_with(ops, Some(op)));
    let replays = |order: &[OpId]| {
        replay_on_values(domain, &moments, order).map_err(|error| format!("{order:?}: {error}"))?;
        ensure(
            replay(domain, &moments, order).is_ok(),
            "the fast replay rejects a linearization",
        )?;
        for at in 1..order.len() {
            let mut other = order.to_vec();
            other.swap(at - 1, at);
            let same = replay(domain, &moments, &other) == replay_on_values(domain, &moments, &other);
            ensure(same, "the two replays differ")?;
        }
        ensure(legal, "an invalid history has a linearization")
    };
    match decide(domain, &moments, &mut budget.meter()) {
        Decision::Legal(order) => replays(&order)?,
        Decision::Illegal(found) => {
            let ops = &found.operations;
            ensure(
                !legal && !legal_with(ops, None),
                &format!("{found:?} is no violation"),
            )?;
            let claimed = found.doubtful.iter().all(|op| legal_with(ops, Some(op)));
            ensure(!claimed || is_minimal(ops), &format!("{found:?} is not minimal"))?;
        }
        Decision::Undecided => ensure(may_be_undecided || moments.has_ties(), "undecided")?,
        Decision::Exhausted(..) => return Err("nothing limits the procedure, and it gave up".to_owned()),
    }
    ensure(
        !legal || !refutes(domain, &moments),
        "a reference rule refutes a valid history",
    )?;
    let mut problem = domain.compile(history, &moments);
    match search(&mut problem, &mut budget.meter()) {
        Answer::Legal(steps) => replays(&order(&mut problem, &steps))?,
        _ => ensure(!legal, "the general search finds no linearization")?,
    }
    let options = CheckOptions::default();
    let analysis = check(history, &options).map_err(|error| error.to_string())?;
    if let Verdict::Illegal(found) = &analysis.verdict {
        ensure(
            found.minimal || history.len() > SMALL,
            "the counterexample is not minimal",
        )?;
    }
    ensure(
        analysis.verdict.exit_code() == u8::from(!legal),
        "the check has the wrong verdict",
    )?;
    match verify(
        &serde_json::to_string(&analysis).expect("JSON"),
        history,
        &options,
        crate::Required::Any,
    ) {
        Ok(Proof::Holds { .. }) => Ok(legal),
        Ok(Proof::Undecided(_)) if history.len() > SMALL => Ok(legal),
        other => Err(format!("the proof is not accepted: {other:?}")),
    }
}

/// `repeating` is the share of histories whose values repeat.
fn compare(kind: CollectionKind, repeating: f64) {
    let (count, mut verdicts) = (cases() / 2, [0; 2]);
    for (seed, nth) in seeds(first_seed() ^ 0xc011, count).zip(0..) {
        // One history in eight is longer. Most of those are too long for brute force, and are compared with the
        // general search instead.
        let (history, init, repeats) = simulated(
            kind,
            seed,
            if nth % 8 == 0 { 14 } else { SMALL as u64 },
            repeating,
        );
        let legal = hold(
            &history,
            &format!("{kind:?}, seed {seed}"),
            |history| match kind {
                CollectionKind::Set => agrees(&Set::domain(&init)?, history, false),
                CollectionKind::Counter => agrees(&Counter::domain(&init)?, history, false),
                CollectionKind::Queue => agrees(&Fifo::domain(&init)?, history, false),
                CollectionKind::Bag => agrees(&Bag::domain(&init)?, history, repeats),
            },
        );
        verdicts[usize::from(legal)] += 1;
    }
    println!(
        "seed {}: {} invalid, {} valid",
        first_seed(),
        verdicts[0],
        verdicts[1]
    );
    each_is_common(&verdicts, count, 10);
}

#[test]
fn sets_agree_with_brute_force() {
    compare(CollectionKind::Set, 0.25);
}

#[test]
fn counters_agree_with_brute_force() {
    compare(CollectionKind::Counter, 0.25);
}

#[test]
fn queues_agree_with_brute_force() {
    compare(CollectionKind::Queue, 0.25);
}

#[test]
fn queues_with_repeated_values_agree_with_brute_force() {
    compare(CollectionKind::Queue, 1.0);
}

#[test]
fn bags_agree_with_brute_force() {
    compare(CollectionKind::Bag, 0.25);
}

/// These histories are far too long for the general search, which would reach the memory limit.
#[test]
fn long_histories_get_verdicts_that_verify() {
    use CollectionKind::{Bag, Counter, Queue, Set};
    let options = CheckOptions {
        memory_limit: Some(32 << 20),
        ..CheckOptions::default()
    };
    for kind in [Set, Queue, Bag, Counter] {
        for (bug, clock) in [
            (Bug::None, 1),
            (Bug::None, 100_000),
            (Bug::StaleReads(1.0), 1),
            (Bug::LostUpdates(0.9), 1),
        ] {
            let simulation = Simulation {
                seed: first_seed(),
                operations: 6000,
                processes: 20,
                values: Values::Distinct,
                unknown: 0.02,
                clock,
                bug,
                ..Simulation::default()
            };
            let mut simulation = CollectionSimulation::new(kind, simulation);
            simulation.correct_for = 4000;
            let context = format!("seed {}, {kind:?}, {bug:?}, clock {clock}", first_seed());
            let history = simulation.history().expect("simulations are well-formed");
            let mut analysis = check(&history, &options).expect("the model is known");
            assert_eq!(
                analysis.verdict.exit_code(),
                u8::from(bug != Bug::None),
                "{context}"
            );
            if let Verdict::Illegal(found) = &mut analysis.verdict {
                assert!(
                    found.minimal && found.sentence.len() < 600,
                    "{context}: {}",
                    found.sentence
                );
                // Verifying minimality would take most of the test's time.
                found.minimal = false;
            }
            let proof = verify(
                &serde_json::to_string(&analysis).expect("JSON"),
                &history,
                &options,
                crate::Required::Any,
            );
            assert!(matches!(proof, Ok(Proof::Holds { .. })), "{context}: {proof:?}");
        }
    }
}

/// The contents of such a queue can have exponentially many orders, which the general search would try.
#[test]
fn long_queues_with_repeated_values_are_decided() {
    let options = CheckOptions {
        memory_limit: Some(64 << 20),
        explain: Explain::Nothing,
        ..CheckOptions::default()
    };
    for (values, unknown, bug) in [
        (2, 0.0, Bug::None),
        (5, 0.0, Bug::None),
        (5, 0.01, Bug::None),
        (50, 0.01, Bug::None),
        (20, 0.1, Bug::None),
        (5, 0.0, Bug::LostUpdates(0.5)),
    ] {
        let simulation = Simulation {
            seed: first_seed(),
            operations: 3000,
            processes: 5,
            values: Values::Few(values),
            unknown,
            bug,
            ..Simulation::default()
        };
        let mut simulation = CollectionSimulation::new(CollectionKind::Queue, simulation);
        simulation.correct_for = 2000;
        let history = simulation.history().expect("simulations are well-formed");
        let analysis = check(&history, &options).expect("the model is known");
        let context = format!("seed {}, {values} values, {unknown}, {bug:?}", first_seed());
        assert_eq!(
            analysis.verdict.exit_code(),
            u8::from(bug != Bug::None),
            "{context}"
        );
    }
}
