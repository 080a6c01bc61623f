//! Calls to the other groups of a sharded cluster: the messages, and the choice of a member.
//!
//! They use the Raft port and its TLS, under a protocol number of their own. A version without sharding refuses that
//! number and accepts the usual one, which is how it is recognised.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::error::RouteError;
use super::read::{Entries, Freshness, Read, Scan};
use super::service::{RETRY, ReadError, WriteError};
use super::watch::{Batch, Keys};
use crate::config::cluster::{NodeId, Peer};
use crate::env::clock::{self, Instant};
use crate::rpc::dial::{Caller, Refusal};
use crate::rpc::link::{LinkError, Message, Multiplexer};
use crate::rpc::message::PROTOCOL;
use crate::state::command::{Applied, Command, Versioned};
use crate::state::shard::Shard;
use crate::state::table::{Group, GroupId, Members};

/// The protocol number in the handshake.
pub(crate) const GROUP_PROTOCOL: u32 = 1001;
/// Addresses a node whatever its group.
pub(crate) const ANY_GROUP: GroupId = 0;
/// How long to keep trying the members of a group. After that, the client should try another node.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long after a failure the member that answered is preferred to the leader, which may be out of this node's reach.
const DETOUR: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Call {
    /// The group that the caller expects at this address.
    pub(crate) group: GroupId,
    pub(crate) timeout: Duration,
    pub(crate) request: GroupRequest,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum GroupRequest {
    Ping,
    Status,
    Write(Command),
    Get(Arc<str>, Freshness),
    Scan(Scan, Freshness),
    /// The next changes after a revision. With `wait`, the group waits a while if there are none.
    Changes {
        keys: Keys,
        after: u64,
        wait: bool,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum GroupReply {
    Pong,
    Status(Box<GroupStatus>),
    Write(Applied),
    Get(Read<Option<Versioned>>),
    Scan(Box<Read<Entries>>),
    /// None if some of the changes are no longer kept.
    Changes(Option<GroupChanges>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Response {
    pub(crate) leader: Option<NodeId>,
    pub(crate) result: Result<GroupReply, RouteError>,
}

/// A group's state, no older than the request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct GroupStatus {
    pub(crate) shard: Option<Shard>,
    pub(crate) members: Members,
    pub(crate) leader: Option<NodeId>,
    pub(crate) revision: u64,
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct GroupChanges {
    pub(crate) batch: Batch,
    /// The group makes no other change to the watched keys up to this revision.
    pub(crate) until: u64,
    /// The revision of its latest change to any key.
    pub(crate) latest: u64,
    /// The epoch of its slot table.
    pub(crate) epoch: u64,
}

impl Message for Call {
    type Reply = Response;

    fn probe() -> Call {
        Call {
            group: ANY_GROUP,
            timeout: PATIENCE,
            request: GroupRequest::Ping,
        }
    }

    fn is_probe(&self) -> bool {
        matches!(self.request, GroupRequest::Ping)
    }
}

/// The connections to other groups.
pub(crate) struct Groups {
    caller: Caller,
    remotes: Mutex<BTreeMap<GroupId, Arc<Remote>>>,
}

/// Node names are unique only within a group, so each group has links of its own.
struct Remote {
    links: Multiplexer<Call>,
    /// The position of the member to ask first, and when one last failed.
    preferred: Mutex<(usize, Option<Instant>)>,
}

impl Groups {
    pub(crate) fn new(caller: &Caller) -> Groups {
        Groups {
            caller: caller.speaking(GROUP_PROTOCOL),
            remotes: Mutex::default(),
        }
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Checks that a node can be reached, belongs to this cluster and supports sharding.
    pub(crate) async fn check(&self, id: &NodeId, peer: &Peer) -> Result<(), String> {
        let refusal = match self
            .caller
            .connect(id, peer)
            .await
            .map_err(io::Error::downcast::<Refusal>)
        {
            Ok(_) => return Ok(()),
            Err(Ok(refusal)) => refusal,
            Err(Err(error)) => return Err(format!("cannot reach {id} at {}: {error}", peer.raft)),
        };
        // A refusal has no code. If the node accepts the protocol that all versions share, it refused only ours.
        Err(match self.caller.speaking(PROTOCOL).connect(id, peer).await {
            Ok(_) => format!(
                "{id} at {} runs a version without sharding: upgrade it first",
                peer.raft
            ),
            Err(error) => format!(
                "{}: check that {id} runs at {}, and start all groups with the same --cluster-id",
                error.downcast::<Refusal>().unwrap_or(refusal),
                peer.raft
            ),
        })
    }

    /// Sends a request to one member after another until one serves it. A write that may have arrived is not sent again.
    pub(crate) async fn call(
        &self,
        group: &Group,
        request: &GroupRequest,
        deadline: Instant,
    ) -> Result<GroupReply, RouteError> {
        let (remote, begun) = (self.remote(group.id), clock::now());
        let is_write = matches!(request, GroupRequest::Write(_));
        let first = remote.preferred.lock().0;
        let members = group.members.iter().enumerate().cycle().skip(first);
        for (tried, (position, (id, peer))) in (1..).zip(members) {
            let call = Call {
                group: group.id,
                // Its answer should arrive before the deadline, because it may know that nothing was applied.
                timeout: deadline.saturating_duration_since(clock::now()) * 9 / 10,
                request: request.clone(),
            };
            let error = match clock::until(deadline, remote.links.call(id, peer, call)).await {
                Ok(Ok(Response { leader, result })) => match result {
                    Err(error) if is_local(&error) => error,
                    result => {
                        remote.prefer(group.members.keys().position(|id| Some(id) == leader.as_ref()));
                        return result;
                    }
                },
                Ok(Err(error @ LinkError::Broken { .. })) if is_write => {
                    WriteError::Unknown(error.to_string()).into()
                }
                Ok(Err(error)) => RouteError::Unreachable(error.to_string()),
                Err(_) if is_write => WriteError::Timeout.into(),
                Err(_) => ReadError::Timeout.into(),
            };
            *remote.preferred.lock() = (position + 1, Some(clock::now()));
            if !is_local(&error) {
                return Err(error);
            }
            let tried_all = tried % group.members.len() == 0;
            if clock::now() + 2 * RETRY >= deadline || (tried_all && begun.elapsed() >= PATIENCE) {
                return Err(RouteError::Unreachable(format!("group {}: {error}", group.name)));
            }
            if tried_all {
                clock::sleep(RETRY).await;
            }
        }
        Err(RouteError::Unreachable(format!(
            "group {} has no members",
            group.name
        )))
    }

    fn remote(&self, group: GroupId) -> Arc<Remote> {
        let new = || Remote {
            links: Multiplexer::new(self.caller.speaking(GROUP_PROTOCOL)),
            preferred: Mutex::default(),
        };
        let mut remotes = self.remotes.lock();
        remotes.entry(group).or_insert_with(|| Arc::new(new())).clone()
    }
}

impl Remote {
    /// Asks the leader first from now on, which saves a hop.
    fn prefer(&self, leader: Option<usize>) {
        let mut preferred = self.preferred.lock();
        if let Some(leader) = leader.filter(|_| preferred.1.is_none_or(|failed| failed.elapsed() > DETOUR)) {
            preferred.0 = leader;
        }
    }
}

/// Whether nothing was applied, and another member may succeed.
fn is_local(error: &RouteError) -> bool {
    matches!(
        error,
        RouteError::Unreachable(_)
            | RouteError::Write(WriteError::NoLeader)
            | RouteError::Read(ReadError::NoLeader)
    )
}
