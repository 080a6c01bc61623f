//! Shards over replica groups (docs/shards.md).
//!
//! A node belongs to one Raft group, and each group's state machine knows the slots that it serves
//! ([`state::shard`](crate::state::shard)). Safety rests on that alone; the code here only has to find the right group
//! and to keep moves going.
//!
//! - `group` has a request served by a group, this node's own or another; `server` takes the calls of other groups;
//! - `route` sends reads and writes to the group of their key, and merges scans; `watch` merges change streams;
//! - `admin` lists and edits the slot table;
//! - `reconcile` runs on leaders and spreads the table; `handover` copies slots to their next owner;
//! - `survey` compares this node's state with the other groups', and fences it; `recover` replaces or discards a lost
//!   group.

pub(crate) mod admin;
mod group;
mod handover;
pub(crate) mod reconcile;
pub(crate) mod recover;
pub(crate) mod route;
pub(crate) mod server;
mod survey;
pub(crate) mod watch;
