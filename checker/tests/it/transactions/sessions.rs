//! Tests the read-your-writes and monotonic-reads checks against their definitions, and on histories from simulated
//! replicas.

use std::collections::VecDeque;

use checker::generate::seeds;
use checker::history::Value;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::brute_force::{Txn, transactions};
use super::visibility::proven;
use super::{script, setting};

pub(super) const MODELS: [&str; 2] = ["read-your-writes", "monotonic-reads"];

/// A step of a session on one key: whether it is a read, and the values that it shows or writes.
type Access<'a> = (bool, &'a [Value]);

fn accesses<'a>(transaction: &'a Txn, key: &'a Value) -> impl Iterator<Item = Access<'a>> {
    let steps = transaction.steps.iter().filter(move |step| step.1 == *key);
    // Stop after the transaction's first write, because later reads return its own value and not a server's.
    let count = steps.clone().take_while(|step| step.0 == "r").count() + 1;
    steps.take(count).map(|(f, _, value)| match value {
        Value::Nil => (true, &[][..]),
        value => (f == "r", value.as_list().unwrap_or(std::slice::from_ref(value))),
    })
}

/// Whether the server of each read had the writes that the guarantee requires (Terry et al. 1994). A list read returns
/// all of its server's writes. A register read returns only the last of them in `order`. For registers, each write of
/// the session must also follow, in `order`, the values that the session had read before.
fn is_served(session: &[Access<'_>], model: &str, order: Option<&[&Value]>) -> bool {
    let is_required = |is_read: bool| is_read == (model == "monotonic-reads");
    (0..session.len()).all(|at| {
        let (is_read, values) = session[at];
        let earlier = session[..at]
            .iter()
            .filter(|it| if is_read { is_required(it.0) } else { it.0 });
        earlier.flat_map(|it| it.1).all(|before| match order {
            None => !is_read || values.contains(before),
            Some(order) => {
                let place = |value| order.iter().position(|it| Some(*it) == value);
                place(Some(before)) <= place(values.first())
            }
        })
    })
}

/// Whether `holds` is true for some way of appending the writes in `left` to `order`. Only permutations that preserve
/// each process's write order are tried.
fn any_order<'a>(
    left: &[(&'a Txn, &'a Value)],
    order: &[&'a Value],
    holds: &dyn Fn(&[&Value]) -> bool,
) -> bool {
    let is_first = |&at: &usize| {
        left[..at]
            .iter()
            .all(|it| it.0.process != left[at].0.process || it.0.end.is_none())
    };
    left.is_empty() && holds(order)
        || (0..left.len()).filter(is_first).any(|at| {
            any_order(
                &[&left[..at], &left[at + 1..]].concat(),
                &[order, &[left[at].1]].concat(),
                holds,
            )
        })
}

/// Computes by brute force whether the history is valid. Assumes that reads-from and session order form no cycle.
pub(super) fn brute_force(all: &[Txn], model: &str) -> bool {
    let steps = || {
        all.iter()
            .flat_map(|by| by.steps.iter().map(move |step| (by, step)))
    };
    let are_lists = steps().any(|(_, step)| step.0 == "append");
    steps().all(|(by, (_, key, _))| {
        let own = all
            .iter()
            .filter(|it| it.process == by.process && it.end.is_some());
        let session = Vec::from_iter(own.flat_map(|it| accesses(it, key)));
        let writes = Vec::from_iter(
            steps()
                .filter(|it| it.1.0 != "r" && it.1.1 == *key)
                .map(|it| (it.0, &it.1.2)),
        );
        match are_lists {
            true => is_served(&session, model, None),
            false => any_order(&writes, &[], &|order| is_served(&session, model, Some(order))),
        }
    })
}

/// Simulates three masters that apply each other's writes in arrival order. The history satisfies PRAM unless `moves`
/// lets clients switch between masters.
fn replicated(seed: u64, lists: bool, moves: bool, operations: usize) -> String {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let (mut applied, mut links): ([Vec<usize>; 3], [[VecDeque<usize>; 3]; 3]) = Default::default();
    let mut script = String::new();
    for at in 0..operations {
        let process = random.random_range(0..3_usize);
        let node = if moves { random.random_range(0..3) } else { process };
        for link in links[node].iter_mut().filter(|_| random.random_bool(0.5)) {
            applied[node].extend(link.pop_front());
        }
        let shown = Vec::from_iter(applied[node].iter().map(usize::to_string));
        let step = match at == 0 || random.random_bool(0.3) {
            true => {
                applied[node].push(at);
                (0..3)
                    .filter(|&to| to != node)
                    .for_each(|to| links[to][node].push_back(at));
                format!("{} x {at}", if lists { "append" } else { "w" })
            }
            false if lists => format!("r x [{}]", shown.join(" ")),
            false => format!("r x {}", shown.last().map_or("nil", |last| last)),
        };
        script += &format!("{}-{} p{process} {step}\n", 2 * at, 2 * at + 1);
    }
    script
}

#[test]
fn moving_sessions_match_the_definitions_and_sticky_ones_are_valid() {
    let mut verdicts = [[0; 2]; 2];
    for seed in seeds(setting("CHECKER_SEED", 1), setting("CHECKER_CASES", 1000)) {
        let (lists, moves) = (seed % 2 == 0, seed % 3 != 0);
        let text = replicated(seed, lists, moves, if moves { 11 } else { 40 });
        let history = script::history(["rw-register", "list-append"][usize::from(lists)], &text);
        for (at, model) in MODELS.into_iter().enumerate() {
            let is_valid = !moves || brute_force(&transactions(&history), model);
            assert_eq!(
                proven(&history, model, &text)["valid"],
                is_valid,
                "{model}, seed {seed}\n{text}"
            );
            verdicts[at][usize::from(is_valid)] += 1;
        }
    }
    assert!(!verdicts.as_flattened().contains(&0), "{verdicts:?}");
}

#[test]
fn sessions_may_disagree_only_about_the_writes_of_different_writers() {
    for (steps, verdicts) in [
        ("p0 w x 1, p1 w x 2, p0 r x 2, p1 r x 1", [true, true]),
        (
            "p0 w x 1, p1 w x 2, p2 r x 1, p2 r x 2, p3 r x 2, p3 r x 1",
            [true, true],
        ),
        ("p0 w x 1, p0 w x 2, p2 r x 2, p2 r x 1", [true, false]),
        ("p0 w x 1, p1 w x 2, p2 r x 1, p2 r x 2, p2 r x 1", [true, false]),
        ("p0 w x 1, p1 r x 1, p1 w x 2, p1 r x 1", [false, true]),
        ("p0 w x 1, p0 w x 2, p1 r x 2, p1 w x 3, p1 r x 1", [false, false]),
    ] {
        let lines = steps
            .split(", ")
            .zip(0..)
            .map(|(step, at)| format!("{}-{} {step}\n", 2 * at, 2 * at + 1));
        let history = script::history("rw-register", &lines.collect::<String>());
        assert_eq!(
            MODELS.map(|model| proven(&history, model, steps)["valid"] == true),
            verdicts,
            "{steps}"
        );
    }
}
