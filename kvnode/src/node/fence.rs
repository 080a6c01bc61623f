//! The fence: a node serves nothing while its group's state is known to disagree with the rest of a sharded cluster.
//!
//! A [conflict](crate::state::shard::Shard::conflict) with the group's own copy of the table follows from the
//! replicated state. Other evidence comes from other groups (`shard::survey`), and is kept in a file, so that it
//! outlasts a restart. The file names the group id that it applies to. Replacing the group changes that id, and so
//! lifts the fence on every member at the same log entry.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::Node;
use super::error::RouteError;
use super::service::{RETRY, ReadError};
use crate::env::clock::{self, Instant};
use crate::env::fs::{self, off_worker};
use crate::state::shard::Shard;
use crate::state::table::GroupId;

const FILE: &str = "fenced.json";

pub(super) struct Fence {
    path: PathBuf,
    evidence: Mutex<Option<Evidence>>,
    /// Whether the state that the node found at startup has yet to be compared with the other groups.
    is_unverified: AtomicBool,
    /// Whether another group has called this node as a member of a group while it had no log.
    is_expected: AtomicBool,
}

#[derive(Serialize, Deserialize)]
struct Evidence {
    /// The group that the node belonged to; none if its cluster was not sharded.
    group: Option<GroupId>,
    why: String,
}

impl Fence {
    pub(super) fn open(directory: &Path, is_sharded: bool) -> io::Result<Fence> {
        let path = directory.join(FILE);
        let read = || {
            let bytes = fs::read_if_there(&path)?;
            io::Result::Ok(bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose()?)
        };
        let evidence = read().map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
        Ok(Fence {
            path,
            evidence: Mutex::new(evidence),
            is_unverified: AtomicBool::new(is_sharded),
            is_expected: AtomicBool::new(false),
        })
    }

    fn why(&self, shard: Option<&Shard>) -> Option<String> {
        if let Some(conflict) = shard.and_then(Shard::conflict) {
            return Some(conflict.to_string());
        }
        let evidence = self.evidence.lock();
        let evidence = evidence.as_ref()?;
        (evidence.group == shard.map(|shard| shard.group)).then(|| evidence.why.clone())
    }
}

impl Node {
    /// Why this node must not serve, and what to do about it.
    pub(crate) fn fenced(&self) -> Option<String> {
        let why = self
            .machine
            .look(|state| self.fence.why(state.shard().map(|shard| &**shard)))?;
        Some(format!(
            "the group of node {} is fenced: {why}. Stop its nodes, or see `kvnode admin recover-group --help`",
            self.id
        ))
    }

    /// Fails if this node is fenced.
    pub(crate) fn check_fence(&self) -> Result<(), RouteError> {
        self.fenced().map_or(Ok(()), |why| Err(RouteError::Fenced(why)))
    }

    /// Like [`Node::check_fence`], but a node that has just started first waits until it has compared its state with
    /// the other groups. One without a log waits for its cluster to form, because it may be fenced until then.
    pub(crate) async fn admit(&self, deadline: Instant) -> Result<(), RouteError> {
        if self.is_undecided() {
            Box::pin(self.wait_until_decided(deadline)).await?;
        }
        self.check_fence()
    }

    async fn wait_until_decided(&self, deadline: Instant) -> Result<(), RouteError> {
        let begun = clock::now();
        while self.is_undecided() {
            self.check_fence()?;
            if self.gives_up(begun, deadline) {
                return Err(ReadError::NoLeader.into());
            }
            clock::sleep(RETRY).await;
        }
        Ok(())
    }

    /// Whether the node has yet to learn if it may serve.
    fn is_undecided(&self) -> bool {
        !self.is_verified() || self.is_pristine()
    }

    pub(crate) fn is_verified(&self) -> bool {
        !self.fence.is_unverified.load(Ordering::Relaxed)
    }

    /// Records that this node's state has been compared with every group that can be reached.
    pub(crate) fn note_verified(&self) {
        self.fence.is_unverified.store(false, Ordering::Relaxed);
    }

    /// Records that a sharded cluster expects a group at the address of this node, which has no log. That alone is
    /// no reason to fence it: it may be a new member of a group that works.
    pub(crate) fn note_expected(&self) {
        self.fence.is_expected.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_expected(&self) -> bool {
        self.fence.is_expected.load(Ordering::Relaxed)
    }

    /// Fences this node until its cluster becomes a group again.
    pub(crate) async fn fence_as_emptied(&self) {
        let why = "a sharded cluster expects one of its groups at this address, but these nodes have none of its state, \
                   so their data directories have been emptied or replaced";
        self.raise_fence(None, why.to_owned()).await;
    }

    /// Fences this node for as long as its group id equals `group`. `None` stands for a node that is not sharded.
    pub(crate) async fn raise_fence(&self, group: Option<GroupId>, why: String) {
        if self.fenced().is_some() {
            return;
        }
        let evidence = Evidence { group, why };
        let bytes = serde_json::to_vec(&evidence).expect("two fields encode");
        *self.fence.evidence.lock() = Some(evidence);
        let path = self.fence.path.clone();
        if let Err(error) = off_worker(move || fs::write_durably(&path, &bytes)).await {
            warn!(%error, "cannot write {FILE}: after a restart, this node serves until another group fences it again");
        }
    }
}
