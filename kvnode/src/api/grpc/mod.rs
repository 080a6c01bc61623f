//! The gRPC API, `kvnode.v1.KV` in `proto/kvnode.proto`. It is another encoding of the HTTP API: each method has an
//! HTTP route whose role, limits, errors and metrics it shares.
//!
//! - `connection` serves HTTP/2, and closes connections that `activity` finds idle or slow;
//! - `routes` admits a call and maps it to a handler in `kv`, `watch`, `health` or `reflection`;
//! - `call` decodes a request and encodes its responses; `status` turns an HTTP error into a gRPC status;
//! - `pb.rs` and `descriptor.binpb` are generated from the .proto file, whose first lines say how.

mod activity;
mod call;
pub(super) mod connection;
mod health;
mod kv;
#[allow(unreachable_pub, clippy::all)]
#[rustfmt::skip]
mod pb;
mod reflection;
pub(super) mod routes;
mod status;
mod watch;
