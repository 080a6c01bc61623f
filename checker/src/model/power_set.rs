//! Nondeterministic models, checked by the power-set construction.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::Hash;

use super::{Invocation, Model};

/// A sequential specification in which an operation may have several possible next states.
pub trait Nondeterministic: Sync {
    /// The state of the system.
    type State: Clone + Ord + Hash + fmt::Debug + Send;

    /// The state before the first operation.
    fn init(&self) -> Self::State;

    /// Every possible state after the operation. Empty if its result is impossible in `state`.
    fn steps(&self, state: &Self::State, operation: &Invocation) -> Vec<Self::State>;

    /// See [`Model::only_observes`]. If this returns `true`, `steps` must return only the unchanged state, or no
    /// state.
    fn only_observes(&self, _operation: &Invocation) -> bool {
        false
    }

    /// See [`Model::size`].
    fn size(&self, _state: &Self::State) -> usize {
        size_of::<Self::State>()
    }

    /// See [`Model::describe`].
    fn describe(&self, state: &Self::State) -> String {
        format!("the state is {state:?}")
    }
}

/// Adapts a [`Nondeterministic`] model to [`Model`]. Its state is the set of all possible states.
///
/// A read that rules out some states changes that set, so no operation counts as read-only here.
///
/// The set can grow without bound, even in one step. If it exceeds 64 MiB, the step panics and the verdict is
/// unknown.
#[derive(Clone, Debug)]
pub struct PowerSet<N>(pub N);

impl<N: Nondeterministic> Model for PowerSet<N> {
    type State = BTreeSet<N::State>;

    fn init(&self) -> Self::State {
        BTreeSet::from([self.0.init()])
    }

    fn step(&self, states: &Self::State, operation: &Invocation) -> Option<Self::State> {
        let (mut next, mut bytes) = (BTreeSet::new(), 0);
        for after in states.iter().flat_map(|state| self.0.steps(state, operation)) {
            let size = self.0.size(&after);
            bytes += if next.insert(after) { size } else { 0 };
            assert!(
                bytes <= MOST_BYTES,
                "the set of possible states exceeds {} MiB",
                MOST_BYTES >> 20
            );
        }
        (!next.is_empty()).then_some(next)
    }

    fn size(&self, states: &Self::State) -> usize {
        states.iter().map(|state| self.0.size(state)).sum()
    }

    fn describe(&self, states: &Self::State) -> String {
        let mut shown: Vec<String> = states
            .iter()
            .take(SHOWN)
            .map(|state| self.0.describe(state))
            .collect();
        if states.len() > SHOWN {
            shown.push(format!("{} other possibilities", states.len() - SHOWN));
        }
        shown.join(", or ")
    }
}

/// The maximum size of the set of possible states, in bytes as given by [`Nondeterministic::size`].
const MOST_BYTES: usize = 64 << 20;
/// The maximum number of possible states listed in a description.
const SHOWN: usize = 3;
