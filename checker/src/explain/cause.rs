//! Classifies a violation: stale read, lost write, diverged replicas or non-atomic cas.
//!
//! A counterexample shows that a history is impossible, not what went wrong. A read of an old value is a stale
//! read if the new value appears later, and a lost write if it never does. So this module examines the
//! observations *after* the counterexample, to the end of the history. Without any, it picks the mildest anomaly.

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;

use super::facts::{Fact, Facts};
use crate::history::{NEVER, Value};

/// What happened to a value that an observation should have seen.
pub(super) enum Fate<'f, 'a> {
    /// The value was not lost: this later observation saw it.
    Shown(&'f Fact<'a>),
    /// This later observation saw a different value, which was written after the stale one.
    Outrun(&'f Fact<'a>),
    /// The value was lost: `looked` is the number of other observations that lack it too, and `last` is the last of
    /// them.
    Gone { looked: usize, last: &'f Fact<'a> },
    /// Two nodes return different values after all writes have stopped.
    Apart(&'f Fact<'a>, &'f Fact<'a>),
    /// The later observations do not show what happened to the value.
    Unsettled,
}

/// What an observation shows about the value that was missed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sight {
    /// It shows that value.
    There,
    /// It shows a different value, which was written after the stale one.
    Replaced,
    /// It shows the state from before the value was written.
    Missing,
}

impl<'a> Facts<'a> {
    /// Determines what happened to a value that `blocker` wrote or saw, and that the later observation `victim`
    /// missed. `sight` classifies each observation after the blocker. Operations invoked after `until` are ignored.
    pub(super) fn fate(
        &self,
        blocker: &Fact<'_>,
        victim: &Fact<'_>,
        until: u32,
        sight: impl Fn(&Value) -> Option<Sight>,
    ) -> Fate<'_, 'a> {
        if let Some((one, other)) = self.apart(&sight) {
            return Fate::Apart(one, other);
        }
        let looked = self
            .iter()
            .filter(|fact| blocker.before(fact) && fact.start() < until && fact.id() != victim.id());
        let looked: Vec<(&Fact<'a>, Sight)> = looked
            .filter_map(|fact| Some((fact, sight(fact.saw.as_ref()?)?)))
            .collect();
        let find = |wanted: Sight| looked.iter().filter(move |(_, sight)| *sight == wanted);
        let after = |wanted: Sight| find(wanted).filter(|(fact, _)| victim.before(fact));
        if let Some((shown, _)) = after(Sight::There).next() {
            return Fate::Shown(shown);
        }
        let replaced = after(Sight::Replaced).next();
        let elsewhere = |fact: &Fact<'a>| fact.operation.node() != victim.operation.node();
        // The value counts as lost only if another node misses it too, or no other node was read.
        let shared = find(Sight::Missing).any(|(fact, _)| elsewhere(fact))
            || !looked.iter().any(|(fact, _)| elsewhere(fact));
        // If the old value reappears after a newer one was seen, the reads were stale and nothing was lost.
        let outlived =
            replaced.is_some_and(|(replaced, _)| find(Sight::Missing).any(|(fact, _)| replaced.before(fact)));
        // Prefer a miss after the victim. Any other miss counts only if it follows every observation of the value.
        let gone = |fact: &Fact<'a>| find(Sight::There).all(|(there, _)| there.before(fact));
        let missed = after(Sight::Missing)
            .next_back()
            .or_else(|| find(Sight::Missing).rfind(|(fact, _)| gone(fact)));
        match (missed, replaced) {
            (Some((last, _)), _) if shared && !outlived => Fate::Gone {
                looked: find(Sight::Missing).count(),
                last,
            },
            (_, Some((later, _))) => Fate::Outrun(later),
            _ => Fate::Unsettled,
        }
    }

    /// Finds two nodes whose last responses differ after all writes have stopped. The read that lacks the value
    /// must start after the other completed, which rules out momentary lag.
    fn apart(&self, sight: impl Fn(&Value) -> Option<Sight>) -> Option<(&Fact<'a>, &Fact<'a>)> {
        let changes = || self.iter().filter(|fact| fact.changes());
        let quiet = changes().map(|fact| {
            let record = fact.operation.record();
            match record.completed {
                NEVER => record.invoked,
                completed => completed,
            }
        });
        let quiet = quiet.max()?;
        let answers = self.iter().filter(|fact| !fact.changes() && fact.start() > quiet);
        let answers: Vec<(&Fact<'a>, Sight)> = answers
            .filter_map(|fact| Some((fact, sight(fact.saw.as_ref()?)?)))
            .collect();
        let mut last: BTreeMap<Option<&str>, (&Fact<'a>, Sight)> = BTreeMap::new();
        for (fact, sight) in &answers {
            last.insert(fact.operation.node(), (*fact, *sight));
        }
        // The nodes have not diverged if an indeterminate write, taking effect late, could explain the difference.
        let may_explain = |one: &Value, other: &Value| {
            changes()
                .filter(|fact| fact.end() == NEVER)
                .any(|fact| match (&fact.made, &fact.added) {
                    (Some(made), _) => made == one || made == other,
                    (None, Some(added)) => holds(one, added) != holds(other, added),
                    (None, None) => false,
                })
        };
        let lacking = last.values().filter(|(_, sight)| *sight == Sight::Missing);
        lacking.map(|(lacks, _)| *lacks).find_map(|lacks| {
            let (has, _) = answers.iter().find(|(has, sight)| {
                *sight != Sight::Missing
                    && has.before(lacks)
                    && last[&has.operation.node()].1 != Sight::Missing
                    && !may_explain(
                        has.saw.as_ref().unwrap_or(&Value::Nil),
                        lacks.saw.as_ref().unwrap_or(&Value::Nil),
                    )
            })?;
            Some((*has, lacks))
        })
    }

    /// Whether the counterexample is linearizable if the cas `blind` wrote without comparing, at some point between
    /// its invocation and its completion.
    ///
    /// The search covers the counterexample and the writes of the values that it observed. It returns false if
    /// these are more than [`MOST`].
    pub(super) fn legal_without_comparing(&self, core: &[Fact<'a>], blind: &Fact<'a>, init: &Value) -> bool {
        let end = core.iter().map(Fact::end).max();
        let tested = |fact: &Fact<'_>| fact.id() == blind.id();
        let in_core = |fact: &Fact<'_>| core.iter().any(|one| one.id() == fact.id());
        let wanted = |value: &Value| core.iter().any(|one| one.saw.as_ref() == Some(value));
        let helpers = self.iter().filter(|fact| {
            !in_core(fact)
                && !tested(fact)
                && fact.made.as_ref().is_some_and(wanted)
                && Some(fact.start()) < end
        });
        let others = core.iter().filter(|fact| !tested(fact));
        let must = others.chain([blind]).map(|fact| Step {
            from: fact.start(),
            to: fact.end(),
            saw: fact.saw.as_ref().filter(|_| fact.id() != blind.id()),
            missed: fact.missed.as_ref(),
            made: fact.made.as_ref(),
        });
        // The counterexample treats these writes as indeterminate: they may take effect at any time, or never.
        let may = helpers.map(|fact| Step {
            from: fact.start(),
            to: NEVER,
            saw: fact.saw.as_ref(),
            missed: None,
            made: fact.made.as_ref(),
        });
        let steps: Vec<Step<'_>> = must.chain(may).collect();
        steps.len() <= MOST && explained(&steps, 0, init, &mut FxHashSet::default())
    }
}

/// The maximum number of operations to search.
const MOST: usize = 16;

/// An operation on a register. One that never completed is optional.
struct Step<'v> {
    from: u32,
    to: u32,
    saw: Option<&'v Value>,
    missed: Option<&'v Value>,
    made: Option<&'v Value>,
}

/// Whether the steps not in the bit set `done` can be linearized starting from `value`. Failed states are
/// cached, because there are far fewer subsets than orders.
fn explained<'v>(
    steps: &[Step<'v>],
    done: u32,
    value: &'v Value,
    failed: &mut FxHashSet<(u32, &'v Value)>,
) -> bool {
    let open = |at: &usize| done & (1 << at) == 0;
    let next_end = (0..steps.len()).filter(open).map(|at| steps[at].to).min();
    let Some(next_end) = next_end.filter(|&end| end != NEVER) else {
        return true;
    };
    if failed.contains(&(done, value)) {
        return false;
    }
    let found = (0..steps.len()).filter(open).any(|at| {
        let step = &steps[at];
        step.from < next_end
            && step.saw.is_none_or(|saw| saw == value)
            && step.missed.is_none_or(|missed| missed != value)
            && explained(steps, done | (1 << at), step.made.unwrap_or(value), failed)
    });
    if !found {
        failed.insert((done, value));
    }
    found
}

/// Whether both values are strings and `text` contains `piece`.
fn holds(text: &Value, piece: &Value) -> bool {
    match (text.as_str(), piece.as_str()) {
        (Some(text), Some(piece)) => text.contains(piece),
        _ => false,
    }
}
