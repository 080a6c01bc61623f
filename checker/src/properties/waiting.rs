//! Property tests of many identical, long-running cas operations.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::{MOVE_BUDGET, cases, first_seed, registers, whole};
use crate::check::check;
use crate::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use crate::search::{Answer, Budget, Compile, refute, search, search_in_breadth, search_in_depth};
use crate::verdict::{CheckOptions, Verdict};

/// The maximum number of cas operations open at once.
const MOST: usize = 7;

/// A valid history in which one client reads and writes, while other clients' cas operations stay open until the
/// register holds their expected value.
fn waiting(seed: u64) -> History {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut events: Vec<Event> = Vec::new();
    let mut put = |process, kind, f: &'static str, value| {
        let index = events.len() as u64;
        events.push(Event::new(
            index,
            Nanos(index),
            ProcessId(process),
            kind,
            f,
            value,
        ));
    };
    // The open cas operations, as (process, expected, new, has taken effect).
    let mut open: Vec<(u64, i64, i64, bool)> = Vec::new();
    let (mut state, mut next) = (0, 1);
    let mut left = random.random_range(20..60);
    while left > 0 || !open.is_empty() {
        left -= 1;
        let values = 1..=3;
        let dice = random.random_range(0..10);
        if left > 0 && dice < 3 && open.len() < MOST {
            let (from, to) = (random.random_range(values.clone()), random.random_range(values));
            put(
                next,
                EventKind::Invoke,
                "cas",
                Value::List(vec![from.into(), to.into()]),
            );
            open.push((next, from, to, false));
            next += 1;
        } else if dice < 5 && !open.is_empty() {
            let at = random.random_range(0..open.len());
            let (process, from, to, done) = open[at];
            if done {
                put(
                    process,
                    EventKind::Ok,
                    "cas",
                    Value::List(vec![from.into(), to.into()]),
                );
                open.swap_remove(at);
            }
        } else if dice < 8 {
            // Towards the end, write only values that an open cas expects.
            let wanted = open.iter().find(|one| !one.3).map(|one| one.1);
            state = wanted
                .filter(|_| left < 0)
                .unwrap_or_else(|| random.random_range(values));
            put(0, EventKind::Invoke, "set", state.into());
            put(0, EventKind::Ok, "set", state.into());
        } else {
            let seen = if state == 0 { Value::Nil } else { state.into() };
            put(0, EventKind::Invoke, "get", Value::Nil);
            put(0, EventKind::Ok, "get", seen);
        }
        let fits = |one: &&mut (u64, i64, i64, bool)| !one.3 && one.1 == state;
        if random.random_bool(0.5)
            && let Some(one) = open.iter_mut().filter(fits).last()
        {
            (state, one.3) = (one.2, true);
        }
    }
    History::from_events(Header::for_model("cas-register"), events).expect("the events pair")
}

#[test]
fn exchanges_that_wait_are_no_violation() {
    let domain = registers(Value::Nil);
    let budget = Budget::new(None, None);
    for seed in crate::generate::seeds(first_seed() ^ 0x3a17, cases() / 10) {
        let history = waiting(seed);
        let subhistories = whole(&history);
        let moments = subhistories.moments(&history, 0);
        let mut problem = domain.compile(&history, &moments);
        let limited_meter = || budget.meter().with_move_limit(MOVE_BUDGET);
        for answer in [
            search(&mut problem, &mut limited_meter()),
            search_in_depth(&mut problem, &mut limited_meter()),
            search_in_breadth(&mut problem, 1, &mut limited_meter()),
            search_in_breadth(&mut problem, 4, &mut limited_meter()),
        ] {
            assert!(
                !matches!(answer, Answer::Illegal { .. }),
                "seed {seed}: {answer:?}"
            );
        }
        for from in (0..problem.moments.len()).step_by(9) {
            let refuted = refute(&mut problem, from, usize::MAX, &mut limited_meter()).unwrap_or(None);
            assert!(refuted.is_none(), "seed {seed}: refuted from moment {from} on");
        }
        let verdict = check(&history, &CheckOptions::default()).expect("judged").verdict;
        assert!(
            matches!(verdict, Verdict::Linearizable(_)),
            "seed {seed}: {verdict:?}"
        );
    }
}
