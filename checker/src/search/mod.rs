//! The linearizability search for one subhistory, for any model.

mod budget;
pub(crate) mod collections;
mod compile;
mod decide;
mod dfs;
mod fast_path;
mod numbering;
pub(crate) mod precheck;
mod problem;
mod progress;
mod unique_values;

pub(crate) use budget::{Budget, Exhausted, Meter, available};
pub(crate) use compile::{Compile, compile_general};
pub(crate) use decide::{Finding, Lead, MOMENTS_PER_MOVE, Room, explanation, is_illegal, search_one};
pub(crate) use dfs::pruning::PLENTY;
pub(crate) use dfs::refute::refute;
pub(crate) use problem::{CallId, ClassId, DynMachine, Machine, Moment, Need, Problem, Shape};
pub use progress::report_progress;
#[cfg(test)]
pub(crate) use {
    decide::try_fast_path,
    dfs::order::order,
    dfs::{Answer, search, search_in_breadth, search_in_depth},
    problem::Blocks,
    unique_values::decide,
};
