//! The `[requests]` table: the HTTP requests that the nemesis sends for leader and membership faults.
//!
//! The nemesis has its own types for these, but they use `flatten`, with which serde loses line numbers and accepts
//! some unknown fields. The types here list every field explicitly, so that typos are rejected as in any other
//! table.

use nemesis::backend::admin::{LeaderQuery, MembersQuery, Request, Requests, Standing};
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;

/// Reads the table.
pub(super) fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Requests, D::Error> {
    let table = Table::deserialize(from)?;
    Ok(Requests {
        leader: table.leader.map(Leader::query),
        add: table.add.map(Plain::request),
        remove: table.remove.map(Plain::request),
        transfer: table.transfer.map(Plain::request),
        members: table.members.map(Members::query),
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    leader: Option<Leader>,
    add: Option<Plain>,
    remove: Option<Plain>,
    transfer: Option<Plain>,
    members: Option<Members>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Plain {
    method: Option<String>,
    url: String,
    body: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Leader {
    method: Option<String>,
    url: String,
    body: Option<String>,
    pointer: String,
    equals: Option<Json>,
    term_pointer: Option<String>,
    candidate: Option<Standing>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Members {
    method: Option<String>,
    url: String,
    body: Option<String>,
    pointer: String,
    name: Option<String>,
}

fn request(method: Option<String>, url: String, body: Option<String>) -> Request {
    let method = method.unwrap_or_else(|| "GET".to_owned());
    Request { method, url, body }
}

impl Plain {
    fn request(self) -> Request {
        request(self.method, self.url, self.body)
    }
}

impl Leader {
    fn query(self) -> LeaderQuery {
        LeaderQuery {
            request: request(self.method, self.url, self.body),
            pointer: self.pointer,
            equals: self.equals,
            term_pointer: self.term_pointer,
            candidate: self.candidate,
        }
    }
}

impl Members {
    fn query(self) -> MembersQuery {
        MembersQuery {
            request: request(self.method, self.url, self.body),
            pointer: self.pointer,
            name: self.name,
        }
    }
}
