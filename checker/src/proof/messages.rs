//! Verifies a counterexample about a queue, a log or unique ids, by a plain reading of the operations that it lists.
//!
//! It shares no code with the checkers in `broker`. The listed operations must show the anomaly, and no other operation
//! of the history may refute it, as a delivery refutes a loss.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::claim::{Claim, ClaimedVerdict};
use super::counterexample::named_operation;
use super::outcome::{Fault, Proof};
use crate::history::{History, Operation, Outcome, Value, by_name};
use crate::verdict::{Asked, ModelName};

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Sent,
    Got,
    Acknowledged,
}

/// What one operation did with one message.
struct Fact<'h> {
    op: Operation<'h>,
    role: Role,
    key: Value,
    value: Value,
    offset: Option<i64>,
}

impl Fact<'_> {
    fn is_about(&self, other: &Self) -> bool {
        self.key == other.key && self.value == other.value
    }

    fn has(&self, outcome: Outcome) -> bool {
        self.op.outcome() == outcome
    }
}

/// Whether `first` had ended when `second` began.
fn precedes(first: Operation<'_>, second: Operation<'_>) -> bool {
    first.end() < second.start()
}

/// The facts of an operation, in its own order.
fn facts_of(op: Operation<'_>) -> Vec<Fact<'_>> {
    let mut facts = Vec::new();
    let mut add = |role, key: &Value, value: &Value, offset| {
        let (key, value) = (by_name(key.clone()), value.clone());
        facts.push(Fact {
            op,
            role,
            key,
            value,
            offset,
        });
    };
    let (key, input, output) = (op.key().unwrap_or_default(), op.input(), op.output());
    match (op.f(), op.outcome()) {
        ("publish" | "enqueue", _) => add(Role::Sent, &key, &input, None),
        ("ack", Outcome::Ok | Outcome::Info) => add(Role::Acknowledged, &key, &input, None),
        ("generate", Outcome::Ok) => add(Role::Got, &key, &output, None),
        ("receive" | "dequeue", Outcome::Ok) if !output.is_nil() => add(Role::Got, &key, &output, None),
        ("drain", Outcome::Ok | Outcome::Info) => {
            (output.as_list().into_iter().flatten()).for_each(|value| add(Role::Got, &key, value, None));
        }
        ("send" | "poll" | "txn", _) => {
            let asked = input.items();
            let steps = output
                .as_list()
                .filter(|it| it.len() == asked.len())
                .unwrap_or(asked);
            let mut place = |role, key: &Value, entry: &Value| match entry.as_list() {
                Some([offset, value]) => add(role, key, value, offset.as_int()),
                _ => add(role, key, entry, None),
            };
            for step in steps {
                match step.as_list() {
                    Some([_, key, entry]) => place(Role::Sent, key, entry),
                    Some([_, Value::Map(polled)]) => {
                        for (key, entries) in polled {
                            (entries.as_list().into_iter().flatten())
                                .for_each(|it| place(Role::Got, key, it));
                        }
                    }
                    _ => {}
                }
            }
        }
        _ => {}
    }
    facts
}

/// The facts of a history, and those of a counterexample's operations.
struct Evidence<'h> {
    model: ModelName,
    all: Vec<Fact<'h>>,
    operations: Vec<Operation<'h>>,
    listed: Vec<Fact<'h>>,
}

pub(super) fn verify(claim: &Claim, history: &History, model: ModelName) -> Result<Proof, Fault> {
    let ClaimedVerdict::Illegal(found) = &claim.verdict else {
        return Ok(Proof::Undecided(format!(
            "only invalid results of model {model} contain a proof; repeat the check with `checker check`"
        )));
    };
    let mut operations = Vec::new();
    for (at, entry) in found["operations"].as_array().into_iter().flatten().enumerate() {
        let place = format!("counterexample.operations[{at}]");
        let operation = named_operation(entry, &place, history)?;
        if operations
            .iter()
            .any(|op: &Operation<'_>| op.id() == operation.id())
        {
            return Err(Fault::new(place + ".id", "it is listed twice"));
        }
        operations.push(operation);
    }
    operations.sort_by_key(|op| op.start());
    let evidence = Evidence {
        model,
        all: history.operations().flat_map(facts_of).collect(),
        listed: operations.iter().copied().flat_map(facts_of).collect(),
        operations,
    };
    let anomaly = found.get("anomaly").and_then(Json::as_str).unwrap_or_default();
    match evidence.shows(anomaly) {
        true => Ok(Proof::holds(
            claim.question.unwrap_or(Asked::Transactions),
            format!("invalid: the listed operations show the anomaly {anomaly}"),
        )),
        false => Err(Fault::new(
            "counterexample.operations",
            format!("they do not show the anomaly {anomaly}"),
        )),
    }
}

impl<'h> Evidence<'h> {
    fn shows(&self, anomaly: &str) -> bool {
        use Role::*;
        let is_log = self.model == ModelName::KafkaLog;
        let is_next = |a: &Fact<'h>, b: &Fact<'h>, role, is_within: bool| {
            [a.role, b.role] == [role; 2]
                && a.key == b.key
                && a.op.process() == b.op.process()
                && (a.op.id() == b.op.id()) == is_within
        };
        let goes_back = |role, is_within| {
            self.any_pair(|a, b| {
                is_next(a, b, role, is_within) && self.offsets(a, b).is_some_and(|(a, b)| b <= a)
            })
        };
        let skips = |is_within| self.any_pair(|a, b| is_next(a, b, Got, is_within) && self.has_gap(a, b));
        match anomaly {
            "lost" => self.listed.iter().any(|it| self.has_left_its_queue(it)),
            "lost-write" | "unseen" => self.listed.iter().any(|it| self.has_left_its_log(it)),
            "unexpected" => self.with(Got).any(|got| {
                let explains = |sent: &Fact<'h>| !sent.has(Outcome::Fail) && !precedes(got.op, sent.op);
                !self.about(got, Sent).any(|sent| is_log || explains(sent))
            }),
            "G1a" => self
                .with(Got)
                .any(|got| self.about(got, Sent).any(|sent| sent.has(Outcome::Fail))),
            "duplicate" if is_log => {
                self.any_pair(|a, b| a.is_about(b) && a.offset.zip(b.offset).is_some_and(|(a, b)| a != b))
            }
            "duplicate" | "duplicated" | "redelivered" => {
                self.any_pair(|a, b| [a.role, b.role] == [Got; 2] && a.is_about(b))
            }
            "redelivered-after-ack" => self.any_pair(|ack, got| {
                (ack.role, got.role) == (Acknowledged, Got) && ack.is_about(got) && precedes(ack.op, got.op)
            }),
            "out-of-order" => self.any_pair(|first, second| self.is_overtaken(first, second)),
            "inconsistent-offsets" => self.any_pair(|a, b| {
                a.key == b.key && a.offset.is_some() && a.offset == b.offset && a.value != b.value
            }),
            "precommitted-read" => self
                .with(Got)
                .any(|got| self.about(got, Sent).any(|it| it.op.id() == got.op.id())),
            "int-nonmonotonic-poll" => goes_back(Got, true),
            "nonmonotonic-poll" => goes_back(Got, false),
            "int-nonmonotonic-send" => goes_back(Sent, true),
            "nonmonotonic-send" => goes_back(Sent, false),
            "int-poll-skip" => skips(true),
            "poll-skip" => skips(false),
            "G1c" => self.has_cycle(false),
            "G1c-realtime" => self.has_cycle(true),
            _ => false,
        }
    }

    fn with(&self, role: Role) -> impl Iterator<Item = &Fact<'h>> {
        self.listed.iter().filter(move |it| it.role == role)
    }

    /// What the whole history did with the message of `fact`.
    fn about<'a>(&'a self, fact: &'a Fact<'h>, role: Role) -> impl Iterator<Item = &'a Fact<'h>> {
        self.all
            .iter()
            .filter(move |it| it.role == role && it.is_about(fact))
    }

    /// Whether `holds` for a listed fact and a later one.
    fn any_pair(&self, holds: impl Fn(&Fact<'h>, &Fact<'h>) -> bool) -> bool {
        let mut firsts = self.listed.iter().enumerate();
        firsts.any(|(at, first)| self.listed[at + 1..].iter().any(|second| holds(first, second)))
    }

    /// The lowest offset at which any operation saw each of two messages.
    fn offsets(&self, first: &Fact<'h>, second: &Fact<'h>) -> Option<(i64, i64)> {
        let lowest = |fact| {
            self.all
                .iter()
                .filter(|it| it.is_about(fact))
                .filter_map(|it| it.offset)
                .min()
        };
        lowest(first).zip(lowest(second))
    }

    /// Whether the log has a message between these two.
    fn has_gap(&self, first: &Fact<'h>, second: &Fact<'h>) -> bool {
        self.offsets(first, second).is_some_and(|(from, to)| {
            let mut offsets = self
                .all
                .iter()
                .filter(|it| it.key == first.key)
                .filter_map(|it| it.offset);
            offsets.any(|offset| from < offset && offset < to)
        })
    }

    /// Whether the queue had the message, no client consumed it, and a later operation found the queue empty.
    fn has_left_its_queue(&self, had: &Fact<'h>) -> bool {
        let has_acks = had.op.history.knows("ack");
        let taken = self
            .about(had, Role::Got)
            .filter(|it| !has_acks || it.op.f() == "drain");
        let consumed = taken.count() + self.about(had, Role::Acknowledged).count();
        let confirmed = self
            .about(had, Role::Sent)
            .filter(|it| it.has(Outcome::Ok))
            .count();
        let empties = |op: &Operation<'h>| {
            matches!(op.f(), "drain" | "dequeue") && op.key() == had.op.key() && precedes(had.op, *op)
        };
        had.has(Outcome::Ok) && consumed < confirmed.max(1) && self.operations.iter().any(empties)
    }

    /// Whether the message was committed, and a listed poll lacks it although it read further, or read to the end.
    fn has_left_its_log(&self, sent: &Fact<'h>) -> bool {
        let is_seen = |it: &Fact<'h>| self.about(it, Role::Got).any(|got| got.has(Outcome::Ok));
        let is_committed = || {
            sent.has(Outcome::Ok)
                || self
                    .with(Role::Sent)
                    .any(|it| it.op.id() == sent.op.id() && is_seen(it))
        };
        let lacks = |op: &Operation<'h>| {
            let mut polled = self.with(Role::Got).filter(|it| it.op.id() == op.id());
            op.f() != "send" && op.outcome() == Outcome::Ok && !polled.any(|it| it.is_about(sent))
        };
        sent.role == Role::Sent && is_committed() && self.operations.iter().any(lacks)
    }

    /// Whether `second` was published after `first` had been confirmed, and was delivered before it.
    fn is_overtaken(&self, first: &Fact<'h>, second: &Fact<'h>) -> bool {
        let place = |fact: &Fact<'h>| self.all.iter().position(|it| std::ptr::eq(it, fact));
        let is_before = |early: &Fact<'h>, late: &Fact<'h>| {
            precedes(early.op, late.op) || early.op.id() == late.op.id() && place(early) < place(late)
        };
        [first.role, second.role] == [Role::Sent; 2]
            && first.key == second.key
            && precedes(first.op, second.op)
            && self.about(first, Role::Got).next().is_some()
            && (self.about(second, Role::Got))
                .any(|early| self.about(first, Role::Got).all(|it| is_before(early, it)))
    }

    /// Whether the listed operations depend on each other in a cycle, through what they polled or where they wrote.
    fn has_cycle(&self, has_real_time: bool) -> bool {
        let mut edges = BTreeSet::new();
        for sent in self.with(Role::Sent) {
            let follows = |later: &&Fact<'h>| match later.role {
                Role::Sent => later.key == sent.key && self.offsets(sent, later).is_some_and(|(a, b)| a < b),
                _ => later.is_about(sent),
            };
            edges.extend(
                self.listed
                    .iter()
                    .filter(follows)
                    .map(|later| (sent.op.id(), later.op.id())),
            );
        }
        for &first in self.operations.iter().filter(|_| has_real_time) {
            let later = self.operations.iter().filter(|it| precedes(first, **it));
            edges.extend(later.map(|second| (first.id(), second.id())));
        }
        edges.retain(|(from, to)| from != to);
        // Drop the edges from operations that nothing leads to. Only cycles keep some edge.
        loop {
            let (targets, count) = (BTreeSet::from_iter(edges.iter().map(|edge| edge.1)), edges.len());
            edges.retain(|(from, _)| targets.contains(from));
            if edges.len() == count {
                return count > 0;
            }
        }
    }
}
