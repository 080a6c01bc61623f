//! TLS and token authentication.
//!
//! Connections use TLS 1.3 (rustls with *ring*, which compiles in a third of the time of the alternative).
//! Clients verify the node's certificate and present a bearer token, which has a [role](tokens::Role). Nodes
//! use mutual TLS. All of this is optional on loopback addresses and required elsewhere, unless the operator
//! opts out: see [`Config::check`](crate::config::Config::check).
//!
//! - [`keyring`] loads a node's certificates and tokens, and reloads them when they change;
//! - [`tokens`] looks tokens up by their hashes;
//! - [`stream`] is a connection, encrypted or not;
//! - [`access`] holds the credentials of the client and the tools.

pub(crate) mod access;
pub(crate) mod keyring;
pub mod pem;
pub mod stream;
pub mod tokens;
