//! The integration tests of the nemesis that do not start their own program again, as `docker` and `lab` do.

mod cli;
mod paper;

#[rustfmt::skip]
#[path = "../../../ci/released/api/nemesis.rs"]
mod released_api;
