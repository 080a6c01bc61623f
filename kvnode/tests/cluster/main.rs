//! End-to-end tests with real processes, sockets, files and SIGKILL.

mod harness;
mod http;

mod api;
mod backup;
mod bodies;
mod bootstrap;
mod certs;
mod cli;
mod cut_off;
mod deploy;
mod disk;
mod durability;
mod failover;
mod features;
mod formats;
mod grpc;
mod grpc_client;
mod history;
mod lease;
mod limits;
mod load;
mod membership;
mod operations;
mod page;
mod partition;
mod peers;
mod planted;
mod released;
mod restored;
mod s3_faults;
mod security;
mod shard_backup;
mod shard_recovery;
mod shards;
mod slow_follower;
mod slow_store;
mod terminal;

// This is skipped with planted bugs, because the released API was recorded with the default features.
#[cfg(not(feature = "planted-bugs"))]
#[rustfmt::skip]
#[path = "../../../ci/released/api/kvnode.rs"]
mod released_api;
