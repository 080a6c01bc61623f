//! All access to the outside world: sockets, files, time, randomness and standard output.
//!
//! Nothing else in this crate names `tokio::net`, `std::fs`, `Instant::now` or an
//! unseeded generator, and `clippy.toml` says so. A simulated world therefore has
//! one module to replace, and a failing disk one place to stand in.
//!
//! With the feature `simulation` that world is [turmoil](https://docs.rs/turmoil): its network, its clock, one thread for
//! all nodes, and one seed that decides everything (`tests/simulation`, `ci/simulation`).

pub mod clock;
pub mod fs;
pub mod net;
pub mod out;
pub mod rng;
pub mod worker;
