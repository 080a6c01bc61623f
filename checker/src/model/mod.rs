//! Models: sequential specifications of the system under test.

mod builtin;
mod collection;
mod contents;
mod counter;
mod dispatch;
mod domain;
mod effect;
pub(crate) mod eventual;
mod general;
mod guarded;
pub(crate) mod infer;
pub(crate) mod init;
mod lock;
mod multi_register;
mod power_set;
mod queue;
mod register;
pub(crate) mod scan;
mod set;
pub(crate) mod shapes;
mod shared;
mod steps;
mod versioned;
mod words;

use std::fmt;
use std::hash::Hash;

use serde::Serialize;

use crate::history::{Name, Value};

pub(crate) use builtin::Builtin;
pub(crate) use collection::{Collection, Numbering, Role, amount, dequeue, returned, slot};
pub(crate) use contents::Contents;
pub(crate) use counter::Counter;
pub(crate) use dispatch::{WithDomain, with_domain};
pub(crate) use domain::{Domain, Registers, needed};
pub(crate) use effect::Effect;
pub(crate) use general::General;
#[cfg(test)]
pub(crate) use guarded::fragile;
pub(crate) use guarded::{Guarded, ModelFailure, caught, words_of};
pub(crate) use infer::{CheckError, LOG_FUNCTIONS, QUEUE_FUNCTIONS, model_of, model_settings, registers};
pub(crate) use init::choose_init;
pub(crate) use lock::Lock;
pub(crate) use multi_register::MultiRegister;
pub use power_set::{Nondeterministic, PowerSet};
pub(crate) use queue::{Bag, Fifo};
pub(crate) use register::{FUNCTIONS, Function, RegisterRules, appended, gone_at, is_at, is_mismatch};
pub(crate) use set::Set;
pub(crate) use steps::as_transactions;
pub(crate) use versioned::Versioned;
pub(crate) use words::{Stepped, WordRegister};

/// An operation as a model sees it: the request and its result.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct Invocation {
    /// The function.
    pub f: Name,
    /// The argument.
    pub input: Value,
    /// The revision in the request, for models with revisions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub asked_rev: Option<i64>,
    /// The result.
    pub result: Observed,
}

impl Invocation {
    /// The length of the list in the result (or else the argument), as an estimate of the cost of a step.
    pub(crate) fn length(&self) -> u64 {
        let length = |value: &Value| value.as_list().map_or(0, <[Value]>::len) as u64;
        match &self.result {
            Observed::Ok(result, _) => length(result),
            Observed::Mismatch(_) | Observed::Unknown => length(&self.input),
        }
    }
}

/// The result of an operation. Operations that certainly had no effect and observed nothing never reach a model.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Observed {
    /// The operation succeeded with this result, and with this revision if the store reported one.
    Ok(Value, Option<i64>),
    /// A compare-and-set found a different value. Holds that value if the store reported it.
    Mismatch(Option<Value>),
    /// The operation is indeterminate: it may have taken effect, and its result is unknown.
    Unknown,
}

/// A sequential specification of the system under test.
///
/// The checker decides whether some order of the operations is allowed by the model and preserves the real-time
/// order of operations that do not overlap.
pub trait Model: Sync {
    /// The state of the system.
    type State: Clone + Eq + Hash + fmt::Debug + Send;

    /// The state before the first operation.
    fn init(&self) -> Self::State;

    /// The state after the operation, or `None` if its result is impossible in `state`.
    ///
    /// An operation whose result is [`Observed::Unknown`] may have had any result. The next state must not depend
    /// on which.
    fn step(&self, state: &Self::State, operation: &Invocation) -> Option<Self::State>;

    /// Whether the operation is possible in every state. Returning `true` incorrectly causes wrong verdicts.
    fn always_possible(&self, _operation: &Invocation) -> bool {
        false
    }

    /// Whether the operation leaves *every* state unchanged. Returning `true` incorrectly causes wrong verdicts;
    /// returning `false` only slows the search.
    fn only_observes(&self, _operation: &Invocation) -> bool {
        false
    }

    /// Whether the operation can only add to the state, whatever its outcome. See [`Model::outgrown`].
    fn only_grows(&self, _operation: &Invocation) -> bool {
        false
    }

    /// Whether the operation's result is impossible in this state and in every state that can grow from it. Called
    /// only if every operation of the history [only adds](Model::only_grows) to the state.
    fn outgrown(&self, _state: &Self::State, _operation: &Invocation) -> bool {
        false
    }

    /// The values (of any kind) that a completed operation must have found. See [`Model::offers`].
    fn needs(&self, _operation: &Invocation) -> Vec<Value> {
        Vec::new()
    }

    /// The values that an indeterminate operation may provide to other operations, or `None` if it can also enable
    /// them in other ways. If no operation [needs](Model::needs) any of these values, the search omits the
    /// operation.
    fn offers(&self, _operation: &Invocation) -> Option<Vec<Value>> {
        None
    }

    /// The approximate size of a state in bytes, including heap data but excluding data shared with its
    /// predecessor. Time and memory limits rely on it, so override it for states that grow.
    fn size(&self, _state: &Self::State) -> usize {
        size_of::<Self::State>()
    }

    /// Describes a state for messages, such as `the value is 5`.
    fn describe(&self, state: &Self::State) -> String {
        format!("the state is {state:?}")
    }
}
