//! The built-in models other than registers, as one type.
//!
//! The searches, explanations and proofs are generic over the model. With this type they are compiled once for all of them.

use super::{Bag, Counter, Fifo, Invocation, Lock, Model, MultiRegister, Set, Versioned};
use crate::history::Value;

const FOREIGN: &str = "a model gets only its own states";

macro_rules! builtin {
    ($($name:ident),*) => {
        #[derive(Clone, Debug)]
        pub(crate) enum Builtin {
            $($name($name)),*
        }

        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub(crate) enum BuiltinState {
            $($name(<$name as Model>::State)),*
        }

        impl Model for Builtin {
            type State = BuiltinState;

            fn init(&self) -> BuiltinState {
                match self { $(Self::$name(model) => BuiltinState::$name(model.init())),* }
            }

            fn step(&self, state: &BuiltinState, operation: &Invocation) -> Option<BuiltinState> {
                match (self, state) {
                    $((Self::$name(model), BuiltinState::$name(state)) => {
                        model.step(state, operation).map(BuiltinState::$name)
                    })*
                    _ => unreachable!("{FOREIGN}"),
                }
            }

            fn always_possible(&self, operation: &Invocation) -> bool {
                match self { $(Self::$name(model) => model.always_possible(operation)),* }
            }

            fn only_observes(&self, operation: &Invocation) -> bool {
                match self { $(Self::$name(model) => model.only_observes(operation)),* }
            }

            fn only_grows(&self, operation: &Invocation) -> bool {
                match self { $(Self::$name(model) => model.only_grows(operation)),* }
            }

            fn needs(&self, operation: &Invocation) -> Vec<Value> {
                match self { $(Self::$name(model) => model.needs(operation)),* }
            }

            fn offers(&self, operation: &Invocation) -> Option<Vec<Value>> {
                match self { $(Self::$name(model) => model.offers(operation)),* }
            }

            fn outgrown(&self, state: &BuiltinState, operation: &Invocation) -> bool {
                match (self, state) {
                    $((Self::$name(model), BuiltinState::$name(state)) => model.outgrown(state, operation),)*
                    _ => unreachable!("{FOREIGN}"),
                }
            }

            fn size(&self, state: &BuiltinState) -> usize {
                match (self, state) {
                    $((Self::$name(model), BuiltinState::$name(state)) => model.size(state).max(size_of::<BuiltinState>()),)*
                    _ => unreachable!("{FOREIGN}"),
                }
            }

            fn describe(&self, state: &BuiltinState) -> String {
                match (self, state) {
                    $((Self::$name(model), BuiltinState::$name(state)) => model.describe(state),)*
                    _ => unreachable!("{FOREIGN}"),
                }
            }
        }
    };
}

builtin!(Set, Counter, Lock, Bag, Fifo, MultiRegister, Versioned);
