//! Simulated sets, queues and counters.

use std::collections::VecDeque;

use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use rustc_hash::FxHashMap;

use super::{Asked, Bug, Came, Events, Simulation, Values};
use crate::history::{EventKind, Header, History, HistoryError, Value};

/// A kind of collection to simulate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CollectionKind {
    /// A set. Reads are rare, as in Jepsen's set test: one at the end of each quarter of the history.
    Set,
    /// A FIFO queue, with as many dequeues as enqueues.
    Queue,
    /// A queue without order.
    Bag,
    /// A counter, with as many reads as adds. Amounts are from 1 to 5, or to the number of [`Values::Few`].
    Counter,
}

/// A simulation of a set, queue or counter.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CollectionSimulation {
    /// The kind of collection.
    pub kind: CollectionKind,
    /// The clients and the bug; its `mix` is not used. [`Bug::LostUpdates`] loses adds and enqueues.
    /// [`Bug::StaleReads`] makes reads miss the latest adds, and dequeues return the newest element instead of the
    /// oldest, or nothing if the queue has no order. Other bugs have no effect.
    pub simulation: Simulation,
    /// The number of operations before the bug can first appear.
    pub correct_for: u64,
}

impl CollectionSimulation {
    /// A simulation whose bug, if it has one, can show from the beginning.
    pub fn new(kind: CollectionKind, simulation: Simulation) -> CollectionSimulation {
        CollectionSimulation {
            kind,
            simulation,
            correct_for: 0,
        }
    }

    /// The header of the generated history.
    pub fn header(&self) -> Header {
        let mut header = self.simulation.header();
        let model = match self.kind {
            CollectionKind::Set => "set",
            CollectionKind::Queue | CollectionKind::Bag => "queue",
            CollectionKind::Counter => "counter",
        };
        header.model = Some(model.to_owned());
        if self.kind == CollectionKind::Bag {
            header.other.insert("queue".to_owned(), "bag".into());
        }
        header
    }

    /// An iterator over the events.
    pub fn events(&self) -> Events {
        let collections = Collections {
            kind: self.kind,
            correct_for: self.correct_for,
            keys: FxHashMap::default(),
            last_value: 0,
        };
        Events::new(self.simulation.clone(), Some(collections))
    }

    /// The whole history.
    ///
    /// # Errors
    /// Never in practice: the events are validated, but a simulation generates only well-formed ones.
    pub fn history(&self) -> Result<History, HistoryError> {
        History::from_events(self.header(), self.events().collect())
    }
}

/// The collection of each key.
#[derive(Debug)]
pub(super) struct Collections {
    kind: CollectionKind,
    correct_for: u64,
    keys: FxHashMap<u64, Contents>,
    last_value: i64,
}

#[derive(Debug, Default)]
struct Contents {
    /// Oldest first. A counter keeps only its latest amounts.
    elements: VecDeque<i64>,
    sum: i64,
}

/// The number of adds that a stale read misses, per client.
const MISSED_PER_CLIENT: usize = 4;
const LARGEST_AMOUNT: u64 = 5;

impl Collections {
    /// Generates the `nth` request, counting from 1.
    pub(super) fn ask(&mut self, what: &Simulation, nth: u64, random: &mut ChaCha8Rng) -> Asked {
        let key = random.random_range(0..what.keys);
        let (insert, query, is_query) = match self.kind {
            CollectionKind::Set => {
                let period = (what.operations / (4 * what.keys)).max(2);
                ("add", "read", (what.operations - nth).is_multiple_of(period))
            }
            CollectionKind::Queue | CollectionKind::Bag => ("enqueue", "dequeue", random.random()),
            CollectionKind::Counter => ("add", "read", random.random()),
        };
        let (f, value) = match (is_query, what.values, self.kind) {
            (true, ..) => (query, None),
            (_, Values::Few(count), _) => (insert, Some(random.random_range(1..=count) as i64)),
            (.., CollectionKind::Counter) => (insert, Some(random.random_range(1..=LARGEST_AMOUNT) as i64)),
            _ => {
                self.last_value += 1;
                (insert, Some(self.last_value))
            }
        };
        Asked {
            f,
            key,
            value: value.map_or(Value::Nil, Value::Int),
            lost: false,
        }
    }

    /// Applies an operation. `invoked` is the number of operations invoked so far.
    pub(super) fn apply(
        &mut self,
        what: &Simulation,
        invoked: u64,
        asked: &Asked,
        random: &mut ChaCha8Rng,
    ) -> Came {
        let share = match (what.bug, asked.value.is_nil()) {
            (Bug::LostUpdates(share), false) | (Bug::StaleReads(share), true) => share,
            _ => 0.0,
        };
        let is_wrong = random.random::<f64>() < share && invoked > self.correct_for;
        let lag = MISSED_PER_CLIENT * what.processes as usize;
        let Contents { elements, sum } = self.keys.entry(asked.key).or_default();
        let missed = if is_wrong { lag.min(elements.len()) } else { 0 };
        let taken = |element: Option<i64>| element.map_or(Value::Nil, Value::Int);
        let value = match (asked.value.as_int(), self.kind) {
            (Some(_), _) if is_wrong => asked.value.clone(),
            (Some(element), kind) => {
                *sum = sum.wrapping_add(element);
                elements.push_back(element);
                if kind == CollectionKind::Counter && elements.len() > lag {
                    elements.pop_front();
                }
                asked.value.clone()
            }
            (None, CollectionKind::Set) => {
                let mut seen: Vec<i64> = elements.range(..elements.len() - missed).copied().collect();
                seen.sort_unstable();
                seen.dedup();
                Value::List(seen.into_iter().map(Value::Int).collect())
            }
            (None, CollectionKind::Counter) => {
                let latest = elements.iter().rev().take(missed);
                Value::Int(latest.fold(*sum, |sum, &amount| sum.wrapping_sub(amount)))
            }
            (None, CollectionKind::Queue) if is_wrong => taken(elements.pop_back()),
            (None, CollectionKind::Queue) => taken(elements.pop_front()),
            (None, CollectionKind::Bag) if is_wrong || elements.is_empty() => Value::Nil,
            (None, CollectionKind::Bag) => {
                taken(elements.swap_remove_back(random.random_range(0..elements.len())))
            }
        };
        Came {
            kind: EventKind::Ok,
            value,
            current: None,
        }
    }
}
