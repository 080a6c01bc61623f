//! The HTTP API.
//!
//! - `server` serves a connection and applies `timeouts`, `body_limits` and the token check in `role`;
//! - `routes` maps each path to a handler in `kv`, `watch` or `cluster`, which receives a `context::Ask`;
//! - `operations` has the reads and writes themselves, which gRPC shares;
//! - `request` parses and validates a query string or JSON body;
//! - `reply` builds responses, including errors with their code and outcome.

pub(crate) mod body;
pub(crate) mod body_limits;
pub(crate) mod cluster;
pub(crate) mod context;
pub(crate) mod kv;
pub(crate) mod operations;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod role;
pub(crate) mod routes;
pub(crate) mod server;
mod shards;
pub(crate) mod timeouts;
pub(crate) mod watch;
