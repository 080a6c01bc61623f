//! The log entries of sharding, and their results.
//!
//! In the log and on the wire, sharding encodes its data in values of [`Command`] and [`Outcome`] that no client can
//! produce: a command as a write to the empty key, a rejection as a read of version 0, and a revision as a repeated
//! outcome from term 0. A cluster that is never sharded has none of these.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::command::{Applied, Command, Operation, Outcome, Versioned};
use super::sessions::SessionItem;
use super::table::{Edit, GroupId, Table};

const MAGIC: &str = "shard1:";

/// A command that changes what a group owns or knows. Repeating one does no harm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Control {
    /// Join the table's cluster as the group with this id. The first group keeps its keys; any other must have none.
    Join(GroupId, Table),
    /// In the first group: change the table.
    Edit(Edit),
    /// In any other group: keep this copy of the table, if it is newer.
    Install(Table),
    /// In the destination of this move: expect the chunks of an attempt.
    Receive { id: u64, attempt: u64 },
    /// In the destination: store a part of the slots.
    Import(Chunk),
    /// In the source of this move: stop serving its slots, for good.
    Freeze(u64),
    /// In the source of this move: never freeze its slots.
    Abandon(u64),
    /// Delete some of the keys that belong to other groups.
    Sweep,
    /// Raise the group's revision to at least this.
    Advance(u64),
    /// In the source of this move, whose destination is lost: serve the slots again, and abandon the move.
    Thaw(u64),
    /// In a restored or empty cluster: become the group with this id, which replaces a lost group in the table.
    Adopt(GroupId, Table),
}

/// An entry carries a control command that this version cannot decode. Skipping it would make the replicas diverge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "it is a sharding command that this version of kvnode cannot decode: run the same version as the other members"
)]
pub(crate) struct Undecodable;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) attempt: u64,
    /// Its position in the attempt, from 0.
    pub(crate) number: u64,
    /// The source's clock, to which the times in the items refer.
    pub(crate) clock_ms: u64,
    pub(crate) items: Vec<Item>,
    /// Whether the source has frozen the slots. Clients are then waiting for them, so the destination accepts the chunk
    /// even beyond its limits on data.
    pub(crate) frozen: bool,
    /// In the last chunk, the source's revision. The destination serves the slots from this entry on.
    pub(crate) last: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Item {
    /// A key's entry, or its deletion.
    Key(Arc<str>, Option<Versioned>),
    Session(SessionItem),
}

/// Why an entry had no effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Rejection {
    /// This group does not serve the key's slot, and believes that the named one does.
    #[error("the slot belongs to another group")]
    Elsewhere(GroupId),
    #[error(
        "the keys '{0}' and '{1}' are in different groups, and a transaction cannot span groups; nothing was \
         written: give the keys a common {{tag}}"
    )]
    CrossGroup(Arc<str>, Arc<str>),
    /// The destination already serves the slots of this move.
    #[error("the slots have already been received")]
    Received,
    #[error("{0}")]
    Refused(String),
}

impl Item {
    /// Its size in bytes, roughly.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Item::Key(key, entry) => key.len() + entry.as_ref().map_or(0, |entry| entry.value.len()),
            Item::Session(SessionItem::Answer(_, answer, _)) => answer.weight() as usize,
            Item::Session(_) => 0,
        }
    }
}

impl Control {
    /// The control command that a log entry carries, if any.
    pub(crate) fn of(command: &Command) -> Result<Option<Control>, Undecodable> {
        match &command.operation {
            Operation::Set { key, value, .. } | Operation::Append { key, value } if key.is_empty() => {
                decode(value).map(Some).ok_or(Undecodable)
            }
            _ => Ok(None),
        }
    }

    /// The log entry that carries this command. A chunk of slots that are not yet frozen is sent as an append, so that
    /// it counts as [adding data](Operation::adds). Everything else is sent as a set, which is exempt.
    pub(crate) fn command(&self) -> Command {
        let (key, value, ttl_ms) = (Arc::from(""), encode(self), None);
        Command::new(match self {
            Control::Import(chunk) if !chunk.frozen => Operation::Append { key, value },
            _ => Operation::Set { key, value, ttl_ms },
        })
    }
}

impl Rejection {
    /// The rejection that an outcome carries, if any.
    pub(crate) fn of(outcome: &Outcome) -> Option<Rejection> {
        match outcome {
            Outcome::Read(Some(entry)) if entry.version == 0 => decode(&entry.value),
            _ => None,
        }
    }

    pub(crate) fn outcome(&self) -> Outcome {
        Outcome::Read(Some(Versioned {
            value: encode(self),
            version: 0,
            expires_ms: None,
        }))
    }
}

/// Attaches the entry's revision to an outcome, for a group whose revisions differ from its log indexes.
pub(super) fn at_revision(revision: u64, outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Repeated { .. } => outcome,
        _ => Outcome::Repeated {
            term: 0,
            index: revision,
            outcome: Box::new(outcome),
        },
    }
}

/// What the proposer of the entry with this term and log index reports to its client.
pub(crate) fn applied(term: u64, index: u64, outcome: Outcome) -> Applied {
    let (term, index, outcome, repeated) = match outcome {
        Outcome::Repeated {
            term: 0,
            index,
            outcome,
        } => (term, index, *outcome, false),
        Outcome::Repeated { term, index, outcome } => (term, index, *outcome, true),
        outcome => (term, index, outcome, false),
    };
    Applied {
        term,
        index,
        outcome,
        repeated,
    }
}

fn encode(value: &impl Serialize) -> Arc<str> {
    let mut text = MAGIC.to_owned();
    BASE64.encode_string(postcard::to_vec(value).expect("our types encode"), &mut text);
    text.into()
}

fn decode<T: DeserializeOwned>(text: &str) -> Option<T> {
    let bytes = BASE64.decode(text.strip_prefix(MAGIC)?).ok()?;
    let (value, rest) = postcard::take_from_bytes(&bytes).ok()?;
    rest.is_empty().then_some(value)
}
