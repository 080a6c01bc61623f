//! Node-to-node RPC: length-prefixed postcard frames over TCP.
//!
//! A connection opens with a `Hello` that names the cluster, the sender and the receiver. A node refuses it
//! if it is not the intended receiver or has lost its disk. Numbered requests then flow one way and replies
//! the other. Log entries, heartbeats, votes and snapshots each have their own connections, so that a
//! heartbeat never waits behind a megabyte of log. Forwarded client requests share one connection per peer.
//!
//! - `frame` splits the byte stream, `message` and `appended` define what frames carry, and `codec` the layout of
//!   Raft's messages;
//! - `dial` opens a connection and performs the handshake, and `reachability` logs when that keeps failing;
//! - `network` implements openraft's network traits, with one call at a time per `connection`;
//! - `piggyback` sends commit notifications together with entries;
//! - `link` multiplexes forwarded client requests, which carry their `request_id`.
//!
//! The server side is `api::peer`.

pub mod appended;
mod codec;
pub(crate) mod connection;
pub(crate) mod dial;
pub mod frame;
pub(crate) mod link;
pub mod message;
pub(crate) mod network;
pub(crate) mod piggyback;
mod reachability;
pub(crate) mod request_id;
