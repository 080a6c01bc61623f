//! A Raft-replicated HTTP key-value store: Ordeal's reference system under test.
//!
//! Consensus comes from openraft. This crate adds durable storage, the read and write paths, and errors that
//! tell a client whether its request took effect. The test suite reaches it over HTTP, like any other system.
//!
//! ```sh
//! kvnode --dev                                   # one node on 127.0.0.1:8000
//! curl 'localhost:8000/set?key=a&value=1'        # {"ok":true,"version":2,"index":2}
//! curl 'localhost:8000/cas?key=a&expected=1&value=2'
//! curl 'localhost:8000/get?key=a'                # {"key":"a","value":"2","version":3}
//! ```
//!
//! Guarantees:
//! - a write is acknowledged after a majority has it on disk, and survives SIGKILL of all nodes at once;
//! - on every node, a read reflects every write acknowledged before it began: a quorum confirms the leader
//!   after the read has begun (ReadIndex, Ongaro 2014, §6.4), and the node responds once it has applied that far;
//! - an error has `"outcome":"not_applied"` only when nothing was proposed. A request that may still take effect
//!   is `"unknown"`, and the node never resends it;
//! - every request gets a response by its deadline.
//!
//! The modules below are layers, bottom first: each imports only those declared before it.

// Only the features of its dependencies are needed.
use shared_features as _;

pub mod env;

mod histogram;

pub mod secure;

pub mod config;

pub mod client;

pub mod state;

pub mod raft;

pub mod rpc;

mod node;

mod shard;

pub mod backup;

mod api;

pub mod run;

#[cfg(feature = "planted-bugs")]
pub mod planted;

mod bench;

pub mod cli;

/// The version of this build, with a suffix if it contains planted bugs.
pub const VERSION: &str = if cfg!(feature = "planted-bugs") {
    concat!(env!("CARGO_PKG_VERSION"), "+planted-bugs")
} else {
    env!("CARGO_PKG_VERSION")
};
