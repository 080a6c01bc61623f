//! An empty crate that makes kvnode, nemesis and workloads share their compiled dependencies.
//!
//! Cargo chooses a dependency's features for each command, from the packages that the command names. The first run
//! builds `workloads` and then `kvnode`, and `ci/test` adds the tests. A dependency whose features differ between these
//! would be compiled twice, along with everything that depends on it. This crate's manifest asks for the union.
//!
//! On a system other than Linux, this is the programs' only dependency, so their build stops here at once.

#[cfg(not(target_os = "linux"))]
compile_error!(
    "This program of Ordeal needs Linux: use the dev container in .devcontainer (see docs/install.md)."
);
