//! The integration tests of the checker. They are one program, because each program is compiled and linked separately.

mod broker;
mod cases;
mod causes;
mod cli;
mod contradictions;
mod corpus;
mod forms;
mod fuzz_seeds;
mod guesses;
mod honest;
mod limits;
mod malformed;
mod measures;
mod models;
mod mutations;
mod options;
mod printed;
mod program;
mod proof;
mod render;
mod transactions;

#[rustfmt::skip]
#[path = "../../../ci/released/api/checker.rs"]
mod released_api;
