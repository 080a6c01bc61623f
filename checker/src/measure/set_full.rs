//! Jepsen's set-full checker: classifies each element as stable, lost, stale, duplicated or never read.
//!
//! Linearizability gives only a verdict; this checker measures the damage. The names and rules are those of
//! Jepsen's `checker/set-full`. An element is *known* from the completion of its add or of the first read that saw
//! it, whichever is earlier. Consider the reads that completed after its add was invoked, in invocation order. The
//! element is:
//! - **stable** (`ok`) if the last read that saw it was invoked after the last read that missed it;
//! - **lost** if the last read that missed it was invoked after it was known, and after the last read that saw it;
//! - **never-read** otherwise: no read was invoked after it was known.
//!
//! A stable element is **stale** if a read invoked after it was known missed it. Its latency is the time from when
//! it was known to the invocation of the last such read.
//!
//! Two categories go beyond Jepsen's. A **recovered** element was seen although its add was indeterminate; its
//! latency runs from the invocation of the add to the completion of the first read that saw it. An **unexpected**
//! element was seen although its add had failed or had not been invoked.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};
use serde::Serialize;

use super::quantiles::Quantiles;
use crate::history::{History, HistoryError, Nanos, OpId, Operation, Outcome, Value, Word};
use crate::sort::ColdSort;
use crate::verdict::{Asked, Validity};

/// How stale elements affect the verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stale {
    /// Stale elements are only reported, so an eventually consistent set is valid.
    #[default]
    Told,
    /// Stale elements make the history invalid, as they do for a linearizable set.
    Illegal,
}

/// The result of the set-full checker.
#[derive(Clone, Debug, Serialize)]
pub struct SetFull {
    /// False if an element was lost, duplicated or unexpected (or stale, with [`Stale::Illegal`]). Otherwise
    /// unknown if no element was stable.
    pub valid: Validity,
    /// The property that was checked: [`Asked::SetFull`].
    pub question: Asked,
    /// The number of elements whose add was invoked.
    pub attempt_count: usize,
    /// The number of elements whose add was acknowledged.
    pub acknowledged_count: usize,
    /// The number of stable elements.
    pub stable_count: usize,
    /// The number of lost elements.
    pub lost_count: usize,
    /// A sample of the lost elements, with the time from when each was known to the last read that saw it.
    pub lost: Vec<Element>,
    /// The number of elements for which no read was invoked after they were known.
    pub never_read_count: usize,
    /// A sample of the never-read elements.
    pub never_read: Vec<Element>,
    /// The number of stable elements that a read missed after they were known.
    pub stale_count: usize,
    /// The stale elements with the highest latencies.
    pub worst_stale: Vec<Element>,
    /// The number of elements that one read returned more than once.
    pub duplicated_count: usize,
    /// A sample of the duplicated elements.
    pub duplicated: Vec<Duplicate>,
    /// The number of elements that were seen although their add was indeterminate.
    pub recovered_count: usize,
    /// The recovered elements with the highest latencies.
    pub recovered: Vec<Element>,
    /// The number of elements that were seen although their add had failed or had not been invoked.
    pub unexpected_count: usize,
    /// A sample of the unexpected elements.
    pub unexpected: Vec<Element>,
    /// The time until stable elements were always visible, in milliseconds from when they were known.
    pub stable_latencies: Option<Quantiles<f64>>,
    /// The time that lost elements stayed visible, in milliseconds from when they were known.
    pub lost_latencies: Option<Quantiles<f64>>,
    /// The time until recovered elements were first seen, in milliseconds from the invocation of their add.
    pub recovered_latencies: Option<Quantiles<f64>>,
}

/// An element of a set, with its latency.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Element {
    /// The key of the set, where there are several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Value>,
    /// The element.
    pub element: Value,
    /// The operation that added it, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub add: Option<OpId>,
    /// The latency in milliseconds. Its meaning depends on the element's category.
    pub latency_ms: f64,
}

/// An element that one read returned more than once.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Duplicate {
    /// The key of the set, where there are several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Value>,
    /// The element.
    pub element: Value,
    /// The most times that it appeared in one read.
    pub times: usize,
    /// The read in which it appeared that often.
    pub read: OpId,
}

/// The maximum number of elements listed per category. The counts include all of them.
const LISTED: usize = 32;

/// Classifies every element of the sets in a history.
///
/// # Errors
/// [`HistoryError::Malformed`] if there is an operation other than `add` (Maelstrom's `broadcast`) and `read`, or
/// a read returned no list.
pub fn set_full(history: &History, stale: Stale) -> Result<SetFull, HistoryError> {
    let mut sets: BTreeMap<Word, Set> = BTreeMap::new();
    // Within one instant, the file order may differ from the checked event order.
    let mut operations: Vec<Operation<'_>> = history.operations().collect();
    operations.cold_sort_by_key(|operation| operation.start());
    for operation in operations {
        let set = sets.entry(operation.key_word()).or_default();
        match operation.f() {
            "add" | "broadcast" => set.add(operation),
            "read" => set.read(operation)?,
            _ => return Err(operation.unknown_function("set-full", "add (broadcast), read")),
        }
    }
    let init = history.header().init.clone().unwrap_or_default();
    let init = init.items().iter().cloned().collect();
    let mut tally = Tally::default();
    for (key, mut set) in sets {
        let key = key.present().map(|key| history.pool.value(key));
        set.check(history, key, &init, &mut tally);
    }
    Ok(tally.conclude(stale))
}

/// The adds and reads of one set.
#[derive(Debug, Default)]
struct Set {
    numbers: FxHashMap<Value, usize>,
    elements: Vec<Followed>,
    /// The successful reads, in invocation order.
    reads: Vec<OpId>,
    /// For each prefix of `reads`, its latest completion.
    reach: Vec<u32>,
}

/// The adds and observations of one element.
#[derive(Debug)]
struct Followed {
    value: Value,
    adds: Vec<OpId>,
    /// The indexes of the reads that saw it, in ascending order.
    seen: Vec<u32>,
    most: usize,
    most_in: OpId,
}

impl Set {
    fn element(&mut self, value: &Value) -> &mut Followed {
        let number = match self.numbers.get(value) {
            Some(&number) => number,
            None => {
                self.numbers.insert(value.clone(), self.elements.len());
                self.elements.push(Followed {
                    value: value.clone(),
                    adds: Vec::new(),
                    seen: Vec::new(),
                    most: 0,
                    most_in: OpId(0),
                });
                self.elements.len() - 1
            }
        };
        &mut self.elements[number]
    }

    fn add(&mut self, operation: Operation<'_>) {
        self.element(&operation.input()).adds.push(operation.id());
    }

    fn read(&mut self, operation: Operation<'_>) -> Result<(), HistoryError> {
        if operation.outcome() != Outcome::Ok {
            return Ok(());
        }
        let output = operation.output();
        let elements = match &output {
            Value::Nil => &[][..],
            Value::List(elements) => elements,
            other => return Err(operation.wrong_value("no argument and returns a list", other)),
        };
        let place = self.reads.len() as u32;
        self.reads.push(operation.id());
        let before = self.reach.last().copied().unwrap_or(0);
        self.reach.push(operation.end().max(before));
        let mut times: FxHashMap<&Value, usize> = FxHashMap::default();
        for element in elements {
            *times.entry(element).or_default() += 1;
        }
        for (element, times) in times {
            let followed = self.element(element);
            followed.seen.push(place);
            if times > followed.most {
                (followed.most, followed.most_in) = (times, operation.id());
            }
        }
        Ok(())
    }

    fn check(&mut self, history: &History, key: Option<Value>, init: &FxHashSet<Value>, tally: &mut Tally) {
        // Include initial elements that no operation mentions.
        for value in init {
            self.element(value);
        }
        for followed in &self.elements {
            let subject = Subject {
                history,
                set: self,
                followed,
                began_there: init.contains(&followed.value),
            };
            subject.check(key.clone(), tally);
        }
    }
}

/// One element, with the reads of its set.
struct Subject<'a> {
    history: &'a History,
    set: &'a Set,
    followed: &'a Followed,
    /// Whether it is an initial element, which needs no add.
    began_there: bool,
}

impl<'a> Subject<'a> {
    fn operation(&self, op: OpId) -> Operation<'a> {
        self.history.operation(op)
    }

    /// Reads that saw it.
    fn seen(&self) -> impl DoubleEndedIterator<Item = Operation<'a>> + '_ {
        let seen = self.followed.seen.iter();
        seen.map(|&place| self.operation(self.set.reads[place as usize]))
    }

    fn check(&self, key: Option<Value>, tally: &mut Tally) {
        let followed = self.followed;
        let named = |add: Option<OpId>, latency_ms: f64| Element {
            key: key.clone(),
            element: followed.value.clone(),
            add,
            latency_ms,
        };
        if followed.most > 1 {
            tally.duplicated.push(Duplicate {
                key: key.clone(),
                element: followed.value.clone(),
                times: followed.most,
                read: followed.most_in,
            });
        }
        let adds = || followed.adds.iter().map(|&op| self.operation(op));
        let asked = adds()
            .filter(|add| add.outcome() != Outcome::Fail)
            .min_by_key(|add| add.start());
        let first_seen = self.seen().min_by_key(|read| read.end());
        tally.attempts += usize::from(!followed.adds.is_empty());
        let acknowledged = adds()
            .filter(|add| add.outcome() == Outcome::Ok)
            .min_by_key(|add| add.end());
        tally.acknowledged += usize::from(acknowledged.is_some());
        // An initial element is known from the start, even if it is added again.
        let Some(asked) = asked.filter(|_| !self.began_there) else {
            let element = named(followed.adds.first().copied(), 0.0);
            match self.began_there {
                true => self.check_initial(element, tally),
                false if first_seen.is_some() => tally.unexpected.push(element),
                false => {}
            }
            return;
        };
        let seen_before = first_seen.is_some_and(|read| read.precedes(asked));
        if seen_before {
            tally.unexpected.push(named(Some(asked.id()), 0.0));
        }
        if let (None, Some(seen)) = (acknowledged, first_seen) {
            let took = milliseconds(asked.invoked_at(), completed(seen));
            tally.recovered.push(named(Some(asked.id()), took));
        }
        let known = [acknowledged, first_seen].into_iter().flatten();
        let known = known.min_by_key(|event| event.end());
        let present = self.seen().next_back();
        let absent = self.last_absent(asked);
        let invoked = |read: Option<Operation<'_>>| read.map(Operation::start);
        let is_known_by = |absent: Operation<'_>| known.is_some_and(|known| known.precedes(absent));
        match (present, absent) {
            (Some(_), absent) if invoked(absent) < invoked(present) => {
                let missed = absent.filter(|&absent| is_known_by(absent)).zip(known);
                let took = missed.map_or(0.0, |(absent, known)| {
                    milliseconds(completed(known), absent.invoked_at())
                });
                tally.stable.push(took);
                if missed.is_some() {
                    tally.stale.push(named(Some(asked.id()), took));
                }
            }
            (present, Some(absent)) if is_known_by(absent) => {
                let known = completed(known.expect("known by then"));
                let took = present.map_or(0.0, |present| milliseconds(known, present.invoked_at()));
                tally.lost.push(named(Some(asked.id()), took));
            }
            _ => tally.never_read.push(named(Some(asked.id()), 0.0)),
        }
    }

    /// Classifies an initial element. Every read must see it, because nothing is ever removed.
    fn check_initial(&self, element: Element, tally: &mut Tally) {
        let (seen, reads) = (&self.followed.seen, self.set.reads.len());
        if seen.len() == reads {
            return;
        }
        match seen.last().is_some_and(|&last| last as usize + 1 == reads) {
            true => tally.stale.push(element),
            false => tally.lost.push(element),
        }
    }

    /// The last-invoked read that missed the element, among those that completed after its add was invoked.
    fn last_absent(&self, asked: Operation<'_>) -> Option<Operation<'a>> {
        let mut seen = self.followed.seen.iter().rev().peekable();
        for place in (0..self.set.reads.len() as u32).rev() {
            // All remaining reads completed before the add was invoked.
            if self.set.reach[place as usize] < asked.start() {
                return None;
            }
            if seen.next_if(|&&next| next == place).is_some() {
                continue;
            }
            let read = self.operation(self.set.reads[place as usize]);
            if read.end() > asked.start() {
                return Some(read);
            }
        }
        None
    }
}

fn completed(operation: Operation<'_>) -> Nanos {
    operation
        .completed_at()
        .expect("what counts as an answer came back")
}

/// The time between two instants in milliseconds, or 0 if time went backwards, as it may in imported histories.
fn milliseconds(from: Nanos, to: Nanos) -> f64 {
    to.0.saturating_sub(from.0) as f64 / 1e6
}

/// The results accumulated so far.
#[derive(Debug, Default)]
struct Tally {
    attempts: usize,
    acknowledged: usize,
    stable: Vec<f64>,
    lost: Vec<Element>,
    never_read: Vec<Element>,
    stale: Vec<Element>,
    duplicated: Vec<Duplicate>,
    recovered: Vec<Element>,
    unexpected: Vec<Element>,
}

impl Tally {
    fn conclude(mut self, stale: Stale) -> SetFull {
        let bad = !self.lost.is_empty()
            || !self.duplicated.is_empty()
            || !self.unexpected.is_empty()
            || (stale == Stale::Illegal && !self.stale.is_empty());
        let valid = match (bad, self.stable.is_empty()) {
            (true, _) => Validity::False,
            (false, true) => Validity::Unknown,
            (false, false) => Validity::True,
        };
        let latencies =
            |elements: &[Element]| Quantiles::of(elements.iter().map(|element| element.latency_ms).collect());
        for listed in [&mut self.stale, &mut self.recovered] {
            listed.cold_sort_by(|one, other| other.latency_ms.total_cmp(&one.latency_ms));
        }
        let some = |elements: &[Element]| elements.iter().take(LISTED).cloned().collect();
        SetFull {
            valid,
            question: Asked::SetFull,
            attempt_count: self.attempts,
            acknowledged_count: self.acknowledged,
            stable_count: self.stable.len(),
            lost_count: self.lost.len(),
            never_read_count: self.never_read.len(),
            never_read: some(&self.never_read),
            stale_count: self.stale.len(),
            worst_stale: some(&self.stale),
            duplicated_count: self.duplicated.len(),
            duplicated: self.duplicated.iter().take(LISTED).cloned().collect(),
            recovered_count: self.recovered.len(),
            recovered: some(&self.recovered),
            unexpected_count: self.unexpected.len(),
            unexpected: some(&self.unexpected),
            stable_latencies: Quantiles::of(self.stable),
            lost_latencies: latencies(&self.lost),
            recovered_latencies: latencies(&self.recovered),
            lost: some(&self.lost),
        }
    }
}
