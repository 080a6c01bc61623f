//! The integration tests of the checker. They are one program, because each program is compiled and linked separately.

mod additions;
mod broker;
mod cases;
mod causes;
mod cli;
mod contradictions;
mod convergence;
mod corpus;
mod doubts;
mod evidence;
mod forms;
mod fuzz_seeds;
mod guesses;
mod hard;
mod harnesses;
mod honest;
mod imported;
mod limits;
mod malformed;
mod measures;
mod models;
mod mutations;
mod options;
mod ordinary;
mod own_model;
mod printed;
mod program;
mod proof;
mod render;
mod samples;
mod transactions;

/// A size that shrinks in proportion when `CHECKER_CASES` is below 1,000, as in the quick suite.
fn scaled(full: u64) -> u64 {
    (full * transactions::setting("CHECKER_CASES", 1000).min(1000)).div_ceil(1000)
}
