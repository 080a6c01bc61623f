//! Explanations for sets, queues and counters.

use itertools::Itertools;
use rustc_hash::FxHashSet;

use super::phrases::{Explanation, did};
use super::words::Words;
use super::{Story, brief};
use crate::history::{History, NEVER, OpId, Operation, Value};
use crate::model::{Collection, Domain, Role, returned};
use crate::reference::{LostElements, lost_elements, out_of_bounds};
use crate::sort::ColdSort;
use crate::verdict::Anomaly;

/// Explains a counterexample of a collection, if it has one of the usual shapes.
pub(super) fn tell<D: Domain>(history: &History, domain: &D, story: &Story<'_>) -> Option<Explanation> {
    let explainer = Explainer {
        history,
        domain,
        story,
        words: Words::of(history),
    };
    match domain.collection()? {
        Collection::Fifo | Collection::Bag => explainer
            .dequeued_too_often()
            .or_else(|| explainer.lost())
            .or_else(|| explainer.dequeued_late()),
        Collection::Set => explainer.set(),
        Collection::Counter => explainer.counter(),
    }
}

struct Explainer<'t, 'h, D> {
    history: &'h History,
    domain: &'t D,
    story: &'t Story<'h>,
    words: Words,
}

/// More operations than this are counted instead of named.
const MOST_NAMED: usize = 5;

fn explanation(sentence: String, anomaly: Anomaly, concerned: Vec<OpId>) -> Option<Explanation> {
    Some(Explanation::new(anomaly, sentence).concerning(concerned))
}

fn role(operation: Operation<'_>) -> Role {
    Role::named(operation.f())
}

/// The results of a dequeue or of the steps of a drain; nil stands for an empty queue.
fn dequeued(operation: Operation<'_>) -> Vec<Value> {
    match role(operation) {
        Role::Insert => Vec::new(),
        Role::Query => vec![operation.output()],
        Role::Drain => returned(operation).iter().cloned().chain([Value::Nil]).collect(),
    }
}

/// The first of `elements` that is not in `from`.
fn first_missing<'a>(elements: &'a [Value], from: &[Value]) -> Option<&'a Value> {
    if elements.len() <= MOST_NAMED {
        return elements.iter().find(|element| !from.contains(element));
    }
    let present: FxHashSet<&Value> = from.iter().collect();
    elements.iter().find(|element| !present.contains(element))
}

impl<'h, D: Domain> Explainer<'_, 'h, D> {
    /// The counterexample's operations, in order of invocation.
    fn core(&self) -> impl Iterator<Item = Operation<'h>> {
        self.story.core.iter().map(|&op| self.history.operation(op))
    }

    fn did(&self, operation: Operation<'_>) -> String {
        let call = self.domain.call(operation, operation.end() != NEVER);
        let call = call.ok().flatten();
        call.map_or_else(String::new, |call| did(&call, operation, &self.words))
    }

    /// The adds or enqueues that did not fail, by invocation.
    fn inserts(&self) -> impl Iterator<Item = Operation<'h>> {
        let all = self.story.moments.invoked().map(|op| self.history.operation(op));
        all.filter(|&one| role(one) == Role::Insert && matches!(self.domain.call(one, false), Ok(Some(_))))
    }

    /// The first add or enqueue of a value, to be listed beside the counterexample.
    fn source(&self, value: Option<&Value>) -> Vec<OpId> {
        let source = value.and_then(|value| self.inserts().find(|insert| insert.input() == *value));
        source.map(Operation::id).into_iter().collect()
    }

    /// The initial elements, and those whose add or enqueue was invoked before `time`.
    fn requested_by(&self, time: u32) -> Vec<Value> {
        let inserts = self.inserts().take_while(|insert| insert.start() < time);
        let init = self.domain.init_value();
        let initial = init.items().iter().cloned();
        initial.chain(inserts.map(Operation::input)).collect()
    }

    /// An operation returned a value before any client asked to insert it.
    fn unheard_of(&self, what: &str, past: &str, value: &Value) -> Option<Explanation> {
        let Some(first) = self.inserts().find(|insert| insert.input() == *value) else {
            let sentence = format!("{what}, but no client ever {past} {value}");
            return explanation(sentence, Anomaly::PhantomValue, Vec::new());
        };
        let sentence = format!(
            "{what}, but it was first requested by process {}, {}",
            first.process(),
            self.words.earliest(first),
        );
        explanation(sentence, Anomaly::ReadFromTheFuture, vec![first.id()])
    }

    /// One value was dequeued more often than it had been enqueued.
    fn dequeued_too_often(&self) -> Option<Explanation> {
        if self.core().any(|one| role(one) == Role::Insert) {
            return None;
        }
        let last = self.history.operation(self.story.stuck);
        let mut values: Vec<Value> = self
            .core()
            .flat_map(dequeued)
            .filter(|value| !value.is_nil())
            .collect();
        let mut requested = self.requested_by(last.end());
        values.cold_sort();
        requested.cold_sort();
        let (value, times) = values.chunk_by(Value::eq).find_map(|same| {
            let from = requested.partition_point(|other| *other < same[0]);
            let times = requested[from..].partition_point(|other| *other == same[0]);
            (times < same.len()).then_some((&same[0], times))
        })?;
        let mut did: Vec<String> = self.core().take(MOST_NAMED).map(|one| self.did(one)).collect();
        did.extend((self.story.core.len() > MOST_NAMED).then(|| "so on".to_owned()));
        let mut what = did.join(", and ");
        let how_often = match times {
            0 => {
                what.extend((role(last) == Role::Drain).then(|| format!(", with {value}")));
                return self.unheard_of(&what, "enqueued", value);
            }
            1 => "only once".to_owned(),
            count => format!("only {count} times"),
        };
        let sources = self.inserts().filter(|enqueue| enqueue.input() == *value);
        let sources = sources.filter(|&enqueue| !last.precedes(enqueue));
        let sentence = format!("{what}, but {value} had been enqueued {how_often} by then");
        explanation(sentence, Anomaly::NoOrder, sources.map(Operation::id).collect())
    }

    /// Elements that should have been dequeued never were.
    fn lost(&self) -> Option<Explanation> {
        let LostElements {
            dequeue,
            overtaking,
            enqueues,
            indeterminate,
        } = lost_elements(self.domain, self.story.known)?;
        let what = self.did(self.history.operation(dequeue));
        let before = match &overtaking {
            Some(value) => format!("before {value} was enqueued"),
            None => "before the former began".to_owned(),
        };
        let enqueues = enqueues.into_iter().map(|op| self.history.operation(op));
        let sentence = match &enqueues.collect::<Vec<_>>()[..] {
            &[enqueue] => format!(
                "{what}, but {}, {before}, and no client can have taken {} by then",
                self.did(enqueue),
                enqueue.input()
            ),
            enqueues => format!(
                "{what}, but {} had been enqueued {before}, no completed dequeue had returned them, and \
                 indeterminate dequeues can have taken at most {indeterminate}",
                brief(&Value::List(
                    enqueues.iter().map(|enqueue| enqueue.input()).collect()
                ))
            ),
        };
        explanation(sentence, Anomaly::LostWrite, self.source(overtaking.as_ref()))
    }

    /// An element was still in the queue when a dequeue found it empty, or returned a later element.
    fn dequeued_late(&self) -> Option<Explanation> {
        let enqueue = self
            .core()
            .filter(|&one| role(one) == Role::Insert)
            .exactly_one()
            .ok()?;
        let (value, dequeues) = (
            enqueue.input(),
            self.core().filter(|&one| role(one) != Role::Insert),
        );
        let (late, others): (Vec<_>, Vec<_>) = dequeues.partition(|&one| dequeued(one).contains(&value));
        let (early, results, end) = match (&late[..], &others[..]) {
            (&[late], &[early]) if early.precedes(late) => {
                let end = format!("{value} was dequeued only later: {}", self.did(late));
                (early, dequeued(early), end)
            }
            (&[drain], []) => {
                let ahead = dequeued(drain).into_iter().take_while(|other| *other != value);
                (drain, ahead.collect(), format!("{value} came out after it"))
            }
            _ => return None,
        };
        let (before, later) = if results.contains(&Value::Nil) && enqueue.precedes(early) {
            ("before the former began".to_owned(), None)
        } else {
            let requested = self.requested_by(enqueue.end());
            let later = first_missing(&results, &requested).filter(|later| !later.is_nil())?;
            (format!("before {later} was enqueued"), Some(later))
        };
        let sentence = format!(
            "{}, but {}, {before}, and {end}",
            self.did(early),
            self.did(enqueue)
        );
        explanation(sentence, Anomaly::NoOrder, self.source(later))
    }

    fn set(&self) -> Option<Explanation> {
        match self.core().take(3).collect::<Vec<_>>()[..] {
            [read] => self.impossible_read(read),
            [one, other] => self
                .missed(one, other)
                .or_else(|| self.incomparable(one, other))
                .or_else(|| self.skipped(one, other))
                .or_else(|| self.skipped(other, one)),
            _ => None,
        }
    }

    fn impossible_read(&self, read: Operation<'_>) -> Option<Explanation> {
        let (init, seen) = (self.domain.init_value(), returned(read));
        if let Some(missed) = first_missing(init.items(), &seen) {
            let sentence = format!("{}, but {missed} was in the initial value", self.did(read));
            return explanation(sentence, Anomaly::LostWrite, Vec::new());
        }
        let element = first_missing(&seen, &self.requested_by(read.end()))?;
        self.unheard_of(&format!("{}, with {element}", self.did(read)), "added", element)
    }

    /// A read lacks an element that an earlier operation added or read.
    fn missed(&self, earlier: Operation<'_>, read: Operation<'_>) -> Option<Explanation> {
        if role(read) != Role::Query || !earlier.precedes(read) {
            return None;
        }
        let (present, anomaly) = match role(earlier) {
            Role::Insert => (vec![earlier.input()].into(), Anomaly::LostWrite),
            Role::Query | Role::Drain => (returned(earlier), Anomaly::ReadsGoBackwards),
        };
        let missed = first_missing(&present, &returned(read))?;
        let sentence = format!(
            "{}, without {missed}, but {}, before the former began",
            self.did(read),
            self.did(earlier)
        );
        explanation(sentence, anomaly, Vec::new())
    }

    /// Each of two reads has an element that the other lacks.
    fn incomparable(&self, one: Operation<'_>, other: Operation<'_>) -> Option<Explanation> {
        if role(one) != Role::Query || role(other) != Role::Query {
            return None;
        }
        let (ones, others) = (returned(one), returned(other));
        let (first, second) = (first_missing(&ones, &others)?, first_missing(&others, &ones)?);
        let sentence = format!(
            "{}, with {first} and without {second}, but {}, with {second} and without {first}",
            self.did(one),
            self.did(other)
        );
        explanation(sentence, Anomaly::Divergence, Vec::new())
    }

    /// A read has some element but lacks another, whose add had completed before the add of the returned element
    /// began.
    fn skipped(&self, add: Operation<'_>, read: Operation<'_>) -> Option<Explanation> {
        let (missed, seen) = (add.input(), returned(read));
        if role(add) != Role::Insert || role(read) != Role::Query || seen.contains(&missed) {
            return None;
        }
        let later = first_missing(&seen, &self.requested_by(add.end()))?;
        let sentence = format!(
            "{}, with {later} and without {missed}, but {}, before the add of {later} began",
            self.did(read),
            self.did(add)
        );
        explanation(sentence, Anomaly::LostWrite, self.source(Some(later)))
    }

    /// A read outside the bounds that the other operations set.
    fn counter(&self) -> Option<Explanation> {
        let found = out_of_bounds(self.domain, self.story.known)?;
        let read = self.history.operation(found.read);
        let adds: Vec<Operation<'_>> = self.core().filter(|&one| role(one) == Role::Insert).collect();
        let mut given: Vec<String> = found
            .since
            .iter()
            .map(|&op| self.did(self.history.operation(op)))
            .collect();
        match adds.len() {
            0..=MOST_NAMED => given.extend(adds.iter().map(|&add| self.did(add))),
            count => given.push(format!("{count} adds had completed")),
        }
        let given = match given.is_empty() {
            true => String::new(),
            false => format!(", given that {}", given.join(", and that ")),
        };
        let sentence = format!(
            "{}, but by then the count must have been {} {}{given}",
            self.did(read),
            if found.is_too_high { "at most" } else { "at least" },
            found.bound
        );
        explanation(sentence, Anomaly::NoOrder, Vec::new())
    }
}
