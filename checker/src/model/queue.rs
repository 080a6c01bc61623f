//! The FIFO and unordered queue models.
//!
//! They see a `drain` as the dequeues that it consists of; see [`Domain::steps`](super::Domain::steps).

use super::shared::{Elements, Line};
use super::{Collection, General, Guarded, Invocation, Model, Observed};
use crate::history::Value;

/// A FIFO queue: `enqueue` x, `dequeue` -> the oldest element, or nil if the queue is empty.
#[derive(Clone, Debug)]
pub(crate) struct Fifo {
    init: Line,
}

/// An unordered queue: `enqueue` x, `dequeue` -> any element, or nil if the queue is empty.
#[derive(Clone, Debug)]
pub(crate) struct Bag {
    init: Held,
}

impl Fifo {
    /// The FIFO domain with the given initial elements, front first. Nil counts as the empty queue.
    pub(crate) fn domain(init: &Value) -> Result<General<Fifo>, String> {
        let elements = waiting(init)?;
        let init = elements.iter().cloned().collect();
        Ok(domain(Fifo { init }, elements, Collection::Fifo))
    }
}

impl Bag {
    /// The unordered domain with the given initial elements. Nil counts as the empty queue.
    pub(crate) fn domain(init: &Value) -> Result<General<Bag>, String> {
        let elements = waiting(init)?;
        let mut init = Held::default();
        elements.iter().cloned().for_each(|element| init.put(element));
        Ok(domain(Bag { init }, elements, Collection::Bag))
    }
}

fn domain<M: Model>(model: M, init: &[Value], collection: Collection) -> General<M> {
    General {
        name: "queue",
        model: Guarded::new(model),
        functions: &["enqueue", "dequeue", "drain"],
        flaw,
        init: Value::List(init.to_vec()),
        collection: Some(collection),
    }
}

/// The initial elements of a queue.
fn waiting(init: &Value) -> Result<&[Value], String> {
    match init {
        Value::Nil => Ok(&[]),
        Value::List(elements) if !elements.contains(&Value::Nil) => Ok(elements),
        other => Err(format!("a queue's initial value must be a list, not {other}")),
    }
}

/// Rejects malformed operations. Nil cannot be an element, because dequeuing nil means that the queue is empty.
fn flaw(operation: &Invocation) -> Option<&'static str> {
    match (&*operation.f, &operation.result) {
        ("enqueue", _) if operation.input.is_nil() => {
            Some("a value other than nil, which stands for an empty queue")
        }
        ("drain", Observed::Ok(Value::Nil, _)) => None,
        ("drain", Observed::Ok(Value::List(drained), _)) if !drained.contains(&Value::Nil) => None,
        ("drain", Observed::Ok(..)) => Some("no argument and returns a list of values other than nil"),
        _ => None,
    }
}

impl Model for Fifo {
    type State = Line;

    fn init(&self) -> Line {
        self.init.clone()
    }

    fn step(&self, waiting: &Line, operation: &Invocation) -> Option<Line> {
        let mut waiting = waiting.clone();
        if operation.f == "enqueue" {
            waiting.push(operation.input.clone());
            return Some(waiting);
        }
        let first = waiting.pop();
        match &operation.result {
            Observed::Ok(Value::Nil, _) => first.is_none().then_some(waiting),
            Observed::Ok(taken, _) => (first.as_deref() == Some(taken)).then_some(waiting),
            Observed::Mismatch(_) | Observed::Unknown => Some(waiting),
        }
    }

    fn only_observes(&self, operation: &Invocation) -> bool {
        found_nothing(operation)
    }

    fn always_possible(&self, operation: &Invocation) -> bool {
        operation.f == "enqueue"
    }

    fn needs(&self, operation: &Invocation) -> Vec<Value> {
        taken(operation).into_iter().collect()
    }

    fn offers(&self, operation: &Invocation) -> Option<Vec<Value>> {
        (operation.f == "enqueue").then(|| vec![operation.input.clone()])
    }

    fn size(&self, waiting: &Line) -> usize {
        size_of_val(waiting) + waiting.size()
    }

    fn describe(&self, waiting: &Line) -> String {
        match waiting.is_empty() {
            true => "the queue is empty".to_owned(),
            false => format!("the queue is {}", Value::List(waiting.iter().cloned().collect())),
        }
    }
}

/// The possible contents of a bag.
///
/// An indeterminate dequeue removes an arbitrary element. Tracking every choice would take exponentially many states,
/// so the elements are grouped into eras, which record only how many such dequeues followed them. The dequeues can be
/// assigned distinct elements exactly if every prefix of the eras has at least as many remaining elements as dequeues
/// (Hall 1935; the sets that they choose from are nested).
///
/// Invariants: every era but the last has `taken > 0`, no era is empty, and every prefix of the eras has more
/// elements than were taken (a fully consumed prefix is dropped). So there are no eras exactly if the bag is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Held {
    eras: Vec<Era>,
}

/// A run of consecutively enqueued elements, and the number of indeterminate dequeues before the next enqueue.
/// These dequeues may take from this era or an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Era {
    there: Elements,
    taken: usize,
}

impl Held {
    fn is_empty(&self) -> bool {
        self.eras.is_empty()
    }

    fn put(&mut self, value: Value) {
        match self.eras.last_mut() {
            Some(Era { there, taken: 0 }) => there.put(value),
            _ => self.eras.push(Era {
                there: Elements::from_iter([value]),
                taken: 0,
            }),
        }
    }

    /// Removes a value, and returns whether it can have been present. Among equal values it removes the latest,
    /// which leaves indeterminate dequeues the most choice: any that could take the latest could also take an
    /// earlier one.
    fn take(&mut self, value: &Value) -> bool {
        let Some(at) = self.eras.iter_mut().rposition(|era| era.there.take(value)) else {
            return false;
        };
        if at > 0 && self.eras[at].there.is_empty() {
            let taken = self.eras.remove(at).taken;
            self.eras[at - 1].taken += taken;
        }
        self.settle()
    }

    /// Removes an unknown element, unless the bag is empty.
    fn take_any(&mut self) {
        if let Some(last) = self.eras.last_mut() {
            last.taken += 1;
            assert!(self.settle(), "one at least was left");
        }
    }

    /// Drops fully consumed eras. Returns `false` if more elements were taken than were present.
    fn settle(&mut self) -> bool {
        let (mut there, mut taken, mut gone) = (0, 0, 0);
        for (at, era) in self.eras.iter().enumerate() {
            there += era.there.len();
            taken += era.taken;
            if taken > there {
                return false;
            }
            if taken == there {
                gone = at + 1;
            }
        }
        self.eras.drain(..gone);
        true
    }
}

impl Model for Bag {
    type State = Held;

    fn init(&self) -> Held {
        self.init.clone()
    }

    fn step(&self, held: &Held, operation: &Invocation) -> Option<Held> {
        let mut held = held.clone();
        if operation.f == "enqueue" {
            held.put(operation.input.clone());
            return Some(held);
        }
        match &operation.result {
            Observed::Ok(Value::Nil, _) => held.is_empty().then_some(held),
            Observed::Ok(taken, _) => held.take(taken).then_some(held),
            Observed::Mismatch(_) | Observed::Unknown => {
                held.take_any();
                Some(held)
            }
        }
    }

    fn only_observes(&self, operation: &Invocation) -> bool {
        found_nothing(operation)
    }

    fn always_possible(&self, operation: &Invocation) -> bool {
        operation.f == "enqueue"
    }

    fn needs(&self, operation: &Invocation) -> Vec<Value> {
        taken(operation).into_iter().collect()
    }

    fn offers(&self, operation: &Invocation) -> Option<Vec<Value>> {
        (operation.f == "enqueue").then(|| vec![operation.input.clone()])
    }

    fn size(&self, held: &Held) -> usize {
        let changed = held.eras.last().map_or(0, |era| era.there.size());
        size_of_val(held) + held.eras.len() * size_of::<Era>() + changed
    }

    fn describe(&self, held: &Held) -> String {
        let eras = held.eras.iter();
        let mut there: Vec<Value> = eras.flat_map(|era| era.there.iter().cloned()).collect();
        there.sort();
        let taken: usize = held.eras.iter().map(|era| era.taken).sum();
        let left = there.len() - taken;
        let there = Value::List(there);
        match (left, taken) {
            (0, _) => "the queue is empty".to_owned(),
            (_, 0) => format!("the queue holds {there}"),
            _ => format!("the queue holds {left} of {there}"),
        }
    }
}

/// What a completed dequeue returned.
fn taken(operation: &Invocation) -> Option<Value> {
    match &operation.result {
        Observed::Ok(taken, _) if operation.f == "dequeue" => Some(taken.clone()),
        _ => None,
    }
}

fn found_nothing(operation: &Invocation) -> bool {
    operation.f == "dequeue" && matches!(operation.result, Observed::Ok(Value::Nil, _))
}

#[cfg(test)]
mod tests {
    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::model::power_set::{Nondeterministic, PowerSet};

    /// A naive bag that tracks every possible state.
    struct Plain;

    impl Nondeterministic for Plain {
        type State = Vec<Value>;

        fn init(&self) -> Vec<Value> {
            Vec::new()
        }

        fn steps(&self, there: &Vec<Value>, operation: &Invocation) -> Vec<Vec<Value>> {
            let without = |at: usize| {
                let mut rest = there.clone();
                rest.remove(at);
                rest
            };
            if operation.f == "enqueue" {
                let mut more = there.clone();
                more.push(operation.input.clone());
                more.sort();
                return vec![more];
            }
            match &operation.result {
                Observed::Ok(Value::Nil, _) if there.is_empty() => vec![Vec::new()],
                Observed::Ok(Value::Nil, _) => Vec::new(),
                Observed::Ok(taken, _) => there.binary_search(taken).map(without).into_iter().collect(),
                _ if there.is_empty() => vec![Vec::new()],
                _ => (0..there.len()).map(without).collect(),
            }
        }
    }

    fn operation(f: &'static str, input: Value, result: Observed) -> Invocation {
        Invocation {
            f: f.into(),
            input,
            asked_rev: None,
            result,
        }
    }

    fn empty() -> Bag {
        Bag {
            init: Held::default(),
        }
    }

    #[test]
    fn what_a_bag_holds_stands_for_every_possibility() {
        let (plain, mut refused, mut unknown) = (PowerSet(Plain), 0, 0);
        let bag = empty();
        for seed in 0..4000 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let (mut held, mut all) = (bag.init(), plain.init());
            for _ in 0..14 {
                let mut value = || Value::Int(random.random_range(0..4));
                let (f, input, result) = match value().as_int() {
                    Some(0 | 1) => ("enqueue", value(), Observed::Unknown),
                    Some(2) => ("dequeue", Value::Nil, Observed::Unknown),
                    _ => {
                        let taken = match value() {
                            Value::Int(3) => Value::Nil,
                            other => other,
                        };
                        ("dequeue", Value::Nil, Observed::Ok(taken, None))
                    }
                };
                let operation = operation(f, input, result);
                let (next, expected) = (bag.step(&held, &operation), plain.step(&all, &operation));
                assert_eq!(
                    next.is_some(),
                    expected.is_some(),
                    "seed {seed}: {operation:?} of {held:?}, {all:?}"
                );
                let (Some(next), Some(expected)) = (next, expected) else {
                    refused += 1;
                    continue;
                };
                unknown += u32::from(f == "dequeue" && operation.result == Observed::Unknown && next != held);
                assert_eq!(
                    next.is_empty(),
                    expected.contains(&Vec::new()),
                    "seed {seed}: {next:?}"
                );
                (held, all) = (next, expected);
            }
        }
        assert!(
            refused > 1000 && unknown > 1000,
            "{refused} refused, {unknown} unknown"
        );
    }

    /// Tracking every possibility would take about 10^29 states.
    #[test]
    fn many_unknown_dequeues_are_counted() {
        let bag = empty();
        let mut held = bag.init();
        for value in 0..100 {
            let enqueue = operation("enqueue", Value::Int(value), Observed::Unknown);
            held = bag.step(&held, &enqueue).expect("always possible");
        }
        let unknown = operation("dequeue", Value::Nil, Observed::Unknown);
        for _ in 0..50 {
            held = bag.step(&held, &unknown).expect("always possible");
        }
        let dequeue = |value| operation("dequeue", Value::Nil, Observed::Ok(Value::Int(value), None));
        for value in 0..50 {
            assert_eq!(bag.step(&held, &dequeue(100)), None, "nobody enqueued it");
            held = bag.step(&held, &dequeue(value)).expect("it may be there");
        }
        assert!(held.is_empty(), "the other half was taken: {held:?}");
    }
}
