//! An empty crate that makes kvnode, nemesis and workloads share their compiled dependencies.
//!
//! Cargo chooses a dependency's features for each command, from the packages that the command names. The first run
//! builds `workloads` and then `kvnode`, so a dependency whose features differ between them would be compiled twice,
//! along with everything that depends on it. Each of the three depends on this crate, whose manifest asks for the union.
