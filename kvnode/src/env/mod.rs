//! All access to the outside world: sockets, files, time, randomness and standard output.
//!
//! Nothing else in this crate uses `tokio::net`, `std::fs`, `Instant::now` or an unseeded generator, and
//! `clippy.toml` enforces that. A simulation or a failing disk therefore has only this module to replace.
//!
//! The feature `simulation` uses [turmoil](https://docs.rs/turmoil) for the network and the clock. All nodes
//! then run on one thread, and one seed determines the run (`tests/simulation`, `ci/simulation`).

pub mod clock;
pub mod fs;
pub mod net;
pub(crate) mod out;
pub mod rng;
pub mod worker;
