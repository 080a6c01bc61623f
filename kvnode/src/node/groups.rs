//! Calls to the other groups of a sharded cluster: the messages, and the choice of a member.
//!
//! The calls use the Raft port and its TLS, under a protocol number of their own. A version without sharding is
//! recognised by refusing that number while accepting the usual one.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::error::RouteError;
use super::read::{Entries, Freshness, Read, Scan};
use super::service::{RETRY, ReadError, WriteError};
use super::watch::{Batch, Keys};
use crate::config::cluster::{NodeId, Peer};
use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::rpc::dial::{Caller, Refusal};
use crate::rpc::link::{LinkError, Message, Multiplexer};
use crate::rpc::message::PROTOCOL;
use crate::state::command::{Applied, Command, Versioned};
use crate::state::shard::Shard;
use crate::state::table::{Group, GroupId, Members, Table, TableVersion};

/// The protocol number in the handshake.
pub(crate) const GROUP_PROTOCOL: u32 = 1001;
/// A group id for calls that a node should serve whichever group it belongs to.
pub(crate) const ANY_GROUP: GroupId = 0;
/// How long to keep trying the members of a group. After that, the client should try another node.
const TIMEOUT: Timeout = Timeout::at_least_ms(1_000).elections(4);
/// After a member has failed, how long to keep asking the member that responded instead of switching to the leader. The
/// leader may be out of this node's reach.
const DETOUR: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Call {
    /// The group that the caller expects at this address.
    pub(crate) group: GroupId,
    pub(crate) timeout: Duration,
    pub(crate) request: GroupRequest,
    /// `None` in a probe of the connection.
    pub(crate) extension: Option<Extension>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Extension {
    /// An ordinary call.
    Plain,
    /// The caller also requests a [`Report`]. Holds the version of the caller's table.
    Survey(TableVersion),
}

/// What one node knows without asking its leader.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The node's group id and table version; none if its cluster is not sharded.
    pub(crate) shard: Option<(GroupId, TableVersion)>,
    /// The table itself, if it is newer than the caller's.
    pub(crate) newer: Option<Table>,
    pub(crate) fenced: Option<String>,
    /// The incarnation numbers of the data directories of its group's members.
    pub(crate) incarnations: BTreeSet<u64>,
    /// If the node leads the source group of a move: the id of the move that last failed, and the error.
    pub(crate) move_failure: Option<(u64, String)>,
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
    /// Never sent. It keeps the numbers of the variants after it.
    Reserved,
    /// The response to [`GroupRequest::Changes`]; `None` if some of the changes are no longer kept.
    Changes(Option<GroupChanges>),
    /// A scan's page, and a revision from which a watch can still follow this group.
    Page(Box<Read<Entries>>, u64),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Response {
    pub(crate) leader: Option<NodeId>,
    pub(crate) result: Result<GroupReply, RouteError>,
    pub(crate) report: Option<Report>,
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
    /// The revision up to which `batch` is complete: the group makes no other change to the watched keys until after
    /// it.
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
            timeout: Duration::from_secs(1),
            request: GroupRequest::Ping,
            extension: None,
        }
    }

    fn is_probe(&self) -> bool {
        matches!(self.request, GroupRequest::Ping) && self.extension.is_none()
    }
}

/// The connections to other groups.
pub(crate) struct Groups {
    caller: Caller,
    remotes: Mutex<BTreeMap<GroupId, Arc<Remote>>>,
    /// See [`Report::move_failure`].
    pub(crate) move_failure: Mutex<Option<(u64, String)>>,
}

/// The connections to one other group. Each group needs its own, because node names are unique only within a group.
struct Remote {
    links: Multiplexer<Call>,
    /// The index of the member to ask first, and the time at which a call to any member last failed.
    preferred: Mutex<(usize, Option<Instant>)>,
}

impl Groups {
    pub(crate) fn new(caller: &Caller) -> Groups {
        Groups {
            caller: caller.speaking(GROUP_PROTOCOL),
            remotes: Mutex::default(),
            move_failure: Mutex::default(),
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
        // A refusal carries no error code, so retry with the protocol that all versions share. If the node accepts that
        // one, it lacks only the group protocol.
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

    /// Asks all members of a group for their reports, and returns the outcomes in the order of the members.
    pub(crate) async fn survey(
        &self,
        group: &Group,
        table: TableVersion,
        deadline: Instant,
    ) -> Vec<Result<Report, String>> {
        let remote = &self.remote(group.id);
        let calls = group.members.iter().map(|(id, peer)| async move {
            let call = Call {
                group: group.id,
                timeout: deadline.saturating_duration_since(clock::now()) * 9 / 10,
                request: GroupRequest::Ping,
                extension: Some(Extension::Survey(table)),
            };
            match clock::until(deadline, remote.links.call(id, peer, call)).await {
                Ok(Ok(response)) => response.report.ok_or_else(|| format!("{id} sent no report")),
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err(format!("{id} does not respond at {}", peer.raft)),
            }
        });
        join_all(calls).await
    }

    /// Sends a request to one member after another until one serves it. A write that may have arrived is not sent
    /// again.
    pub(crate) async fn call(
        &self,
        group: &Group,
        request: &GroupRequest,
        deadline: Instant,
    ) -> Result<GroupReply, RouteError> {
        let (remote, begun) = (self.remote(group.id), clock::now());
        let is_write = matches!(request, GroupRequest::Write(_));
        let (first, mut fenced) = (remote.preferred.lock().0, None);
        let members = group.members.iter().enumerate().cycle().skip(first);
        for (tried, (position, (id, peer))) in (1..).zip(members) {
            let call = Call {
                group: group.id,
                // Give the member less time than we have, so that its own timeout error arrives before our deadline.
                // That error may report that nothing was applied.
                timeout: deadline.saturating_duration_since(clock::now()) * 9 / 10,
                request: request.clone(),
                extension: Some(Extension::Plain),
            };
            let error = match clock::until(deadline, remote.links.call(id, peer, call)).await {
                Ok(Ok(Response { leader, result, .. })) => match result {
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
            let is_late = clock::now() + 2 * RETRY >= deadline;
            if let RouteError::Fenced(why) = &error {
                fenced = Some(RouteError::Fenced(format!("{}: {why}", group.name)));
            }
            if let Some(fenced) = fenced.take_if(|_| tried_all || is_late) {
                return Err(fenced);
            }
            if is_late || (tried_all && begun.elapsed() >= TIMEOUT.of(self.caller.config())) {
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
    /// Makes later calls go to the leader first, which saves a hop. Does nothing within [`DETOUR`] of a failure.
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
            | RouteError::Fenced(_)
            | RouteError::Write(WriteError::NoLeader)
            | RouteError::Read(ReadError::NoLeader)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes are those of protocol 6: nodes of different versions exchange them during a rolling upgrade.
    #[test]
    fn calls_and_responses_keep_their_encoding() {
        let call = Call {
            group: 7,
            timeout: Duration::from_secs(1),
            request: GroupRequest::Status,
            extension: Some(Extension::Plain),
        };
        assert_eq!(postcard::to_vec(&call).unwrap(), [7, 1, 0, 1, 1, 0]);
        let response = Response {
            leader: None,
            result: Ok(GroupReply::Changes(None)),
            report: None,
        };
        assert_eq!(postcard::to_vec(&response).unwrap(), [0, 0, 5, 0, 0]);
    }
}
