//! The call stacks of a load's file calls.
//!
//! They come from a second recording, so that tracing cannot change a verdict. `tracer.rs` takes them, `symbols.rs` names
//! their addresses, and `matching.rs` finds each call's counterpart. Where anything is in doubt, a call has no stack.

mod matching;
mod stack;
mod symbols;
#[cfg(test)]
mod tests;
mod tracer;
mod unwind;

use std::collections::BTreeMap;

use nemesis::disk::{Trace, TracedCall};

use matching::{Call, Matcher};
pub(super) use stack::{CallSite, Stack};
pub(super) use tracer::Tracer;

/// The stacks of the first recording's calls.
#[derive(Default)]
pub(super) struct Stacks {
    matcher: Matcher,
    /// The stack of each call of the second recording.
    second: Vec<Option<Stack>>,
    notes: Vec<String>,
}

impl Tracer {
    /// The stack of the first call that was sampled on a node.
    pub(super) fn first_stack(&self, node: usize) -> Option<Stack> {
        self.stacks([(node, std::time::Instant::now())].into_iter())
            .0
            .pop()?
    }

    /// `first` has the calls of the first recording with their nodes, and `second` each node's traced calls.
    pub(super) fn finish(&self, first: &[(usize, TracedCall)], second: &[Trace]) -> Stacks {
        let second = Vec::from_iter(
            (second.iter().enumerate())
                .flat_map(|(node, trace)| trace.describe().into_iter().map(move |call| (node, call))),
        );
        let (stacks, notes) = self.stacks(second.iter().map(|(node, call)| (*node, call.at)));
        let call = |(node, call): &(usize, TracedCall)| Call {
            node: *node,
            verb: call.verb,
            path: call.path.clone(),
            detail: call.detail.clone(),
            has_caller: !call.is_mapped && !call.is_sync,
        };
        // The disk's hook does not run for the other calls, so the latest sample is not theirs.
        let own = |(stack, it): (Option<Stack>, &_)| stack.filter(|_| call(it).has_caller);
        Stacks {
            matcher: Matcher::new(
                first.iter().map(call).collect(),
                second.iter().map(call).collect(),
            ),
            second: stacks.into_iter().zip(&second).map(own).collect(),
            notes,
        }
    }
}

impl Stacks {
    /// The stack of the call with this number, from 1.
    pub(super) fn of(&self, number: usize) -> Option<Stack> {
        let counterparts = self.matcher.counterparts(number.checked_sub(1)?);
        let stacks = counterparts.into_iter().map(|place| self.second[place].clone());
        stacks.reduce(|one, other| one?.shared_with(&other?))?
    }

    /// The possible call sites of the call with this number. `file` is the pattern of the call's path.
    pub(super) fn sites_of(&self, number: usize, file: &str) -> Vec<CallSite> {
        let counterparts = self.matcher.counterparts(number - 1).into_iter();
        let stacks = counterparts.filter_map(|place| self.second[place].as_ref());
        let distinct = BTreeMap::from_iter(stacks.map(|stack| (stack.key(), stack)));
        distinct.values().map(|stack| stack.call_site(file)).collect()
    }

    /// Why stacks or lines are missing.
    pub(super) fn notes(&self) -> &[String] {
        &self.notes
    }
}
