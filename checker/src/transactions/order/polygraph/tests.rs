//! Compares the search with trying every order of the nodes.

use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rustc_hash::FxHashSet;

use super::{Polygraph, Solution};

/// A node that reads keys from writers (`None` for the initial version), and then writes keys.
#[derive(Clone, Debug, Default)]
struct Plain {
    reads: Vec<(usize, Option<usize>)>,
    writes: Vec<usize>,
    after: Vec<usize>,
    completed: u32,
}

const KEYS: usize = 6;

fn solve(nodes: &[Plain], steps: usize) -> Solution {
    let version = |key: usize, writer: Option<usize>| (key + writer.map_or(0, |at| KEYS * (at + 1))) as u32;
    let mut graph = Polygraph::new(nodes.len(), KEYS, KEYS * (nodes.len() + 1));
    for (at, node) in nodes.iter().enumerate() {
        graph.nodes[at].invoked = node.completed.saturating_sub(3);
        graph.nodes[at].completed = node.completed;
        for &(key, writer) in &node.reads {
            graph.add_read(at, key as u32, version(key, writer));
        }
        for &key in &node.writes {
            graph.add_write(at, key as u32, version(key, Some(at)));
        }
        node.after.iter().for_each(|&from| graph.add_edge(from, at));
    }
    graph.solve(steps, None)
}

/// The nodes that have run, and the last writer of each key.
type State = (u128, [Option<usize>; KEYS]);

fn step(nodes: &[Plain], (done, mut writers): State, at: usize) -> Option<State> {
    let node = &nodes[at];
    let may_run = done >> at & 1 == 0
        && node.after.iter().all(|&from| done >> from & 1 == 1)
        && node.reads.iter().all(|&(key, writer)| writers[key] == writer);
    node.writes.iter().for_each(|&key| writers[key] = Some(at));
    may_run.then_some((done | 1 << at, writers))
}

fn has_order(nodes: &[Plain]) -> bool {
    let mut states = FxHashSet::from_iter([State::default()]);
    for _ in nodes {
        let successors = |&state: &State| (0..nodes.len()).filter_map(move |at| step(nodes, state, at));
        states = states.iter().flat_map(successors).collect();
    }
    !states.is_empty()
}

/// A serial execution with some stale reads, and with times that say nothing about its order.
fn random_nodes(seed: u64, count: usize, stale: f64) -> Vec<Plain> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut times: Vec<u32> = (0..count as u32).collect();
    times.shuffle(&mut random);
    let mut writers: Vec<Vec<Option<usize>>> = vec![vec![None]; KEYS];
    let mut nodes = Vec::new();
    for (at, completed) in times.into_iter().enumerate() {
        let mut node = Plain {
            completed,
            ..Plain::default()
        };
        for (key, writers) in writers.iter_mut().enumerate() {
            if random.random_bool(0.25) && (writers.len() > 1 || random.random_bool(0.2)) {
                let back = usize::from(random.random_bool(stale)).min(writers.len() - 1);
                node.reads.push((key, writers[writers.len() - 1 - back]));
            }
            if random.random_bool(0.3) {
                node.writes.push(key);
                writers.push(Some(at));
            }
        }
        node.after.extend((0..at).filter(|_| random.random_bool(0.02)));
        nodes.push(node);
    }
    nodes
}

fn assert_explains(nodes: &[Plain], order: &[u32], seed: u64) {
    let end = order
        .iter()
        .try_fold(State::default(), |state, &at| step(nodes, state, at as usize));
    assert!(
        end.is_some() && order.len() == nodes.len(),
        "seed {seed}: {order:?}"
    );
}

#[test]
fn the_search_agrees_with_brute_force_and_its_refutations_hold() {
    let mut counts = [0, 0];
    for seed in 0..crate::properties::scaled(4000) {
        let nodes = random_nodes(seed, 4 + seed as usize % 7, 0.25);
        match solve(&nodes, usize::MAX) {
            Solution::Ordered(order) => {
                assert_explains(&nodes, &order, seed);
                counts[0] += 1;
            }
            Solution::Impossible(support) => {
                let is_kept = |at: usize| support.contains(&(at as u32));
                let mut kept = nodes.clone();
                for (at, node) in kept.iter_mut().enumerate() {
                    node.reads
                        .retain(|&(_, writer)| is_kept(at) && writer.is_none_or(is_kept));
                    node.writes.retain(|_| is_kept(at));
                }
                assert!(!has_order(&kept), "seed {seed}: {support:?}");
                counts[1] += 1;
            }
            Solution::Unknown => panic!("seed {seed}: nothing limits the search"),
        }
    }
    assert!(
        counts.iter().all(|&count| count > crate::properties::scaled(400)),
        "{counts:?}"
    );
}

/// These need many learned clauses, and a wrong one would exclude the order that exists.
#[test]
fn an_order_is_found_where_times_are_no_help() {
    for seed in 0..crate::properties::scaled(300) {
        let nodes = random_nodes(seed, 60, 0.0);
        match solve(&nodes, usize::MAX) {
            Solution::Ordered(order) => assert_explains(&nodes, &order, seed),
            other => panic!("seed {seed}: {other:?}"),
        }
    }
}

#[test]
fn a_search_without_steps_is_unknown() {
    assert_eq!(solve(&random_nodes(1, 120, 0.0), 0), Solution::Unknown);
}
