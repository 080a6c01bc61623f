//! The node's servers: HTTP for clients and operators, and the RPC server for other nodes.

pub(crate) mod http;
pub(crate) mod metrics;
pub mod peer;
