//! Compiles the operations of a subhistory into a [`Problem`], in which states and operations are small numbers.

mod general;
mod register;
mod register_machine;
mod text;

use super::fast_path::FastPath;
use super::fast_path::locality::{LocalOps, Nth};
use super::fast_path::register::linearize_register;
use super::problem::{Machine, Problem};
use crate::history::{History, Moments};
use crate::model::{Domain, Registers};
use register::compile_register;
use register_machine::RegisterMachine;

pub(crate) use general::compile_general;

/// A domain that can be searched.
pub(crate) trait Compile: Domain {
    /// The compiled model.
    type Compiled<'a>: Machine
    where
        Self: 'a;

    /// Compiles a subhistory into a search problem.
    fn compile<'a>(&'a self, history: &'a History, moments: &Moments<'a>) -> Problem<Self::Compiled<'a>>;

    /// A linearization, if the fast path finds one. `None` proves nothing.
    fn fast_path(&self, _local: &LocalOps<'_>, _room: &mut FastPath) -> Option<Vec<Nth>> {
        None
    }
}

impl Compile for Registers {
    type Compiled<'a> = RegisterMachine;

    fn compile<'a>(&'a self, history: &'a History, moments: &Moments<'a>) -> Problem<RegisterMachine> {
        compile_register(history, &self.rules, moments)
    }

    fn fast_path(&self, local: &LocalOps<'_>, room: &mut FastPath) -> Option<Vec<Nth>> {
        linearize_register(&self.rules, local, room)
    }
}
