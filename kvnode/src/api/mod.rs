//! The node's servers: HTTP and gRPC for clients and operators, and the RPC server for other nodes.

mod grpc;
pub(crate) mod http;
pub(crate) mod metrics;
pub(crate) mod peer;
mod preface;
pub(crate) mod server;
