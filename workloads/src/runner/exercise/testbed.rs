//! What the workload needs from a cluster. `live.rs` implements it, and the tests simulate it.

use std::time::Duration;

use anyhow::Result;
use checker::history::Nanos;
use nemesis::FaultSpec;

use crate::exercise::{Dump, Mark, Owner, Request, Response};

/// The result of injecting a fault and undoing it.
pub(super) enum Injection {
    /// The fault could not be injected.
    Refused,
    /// Every node is ready again.
    Recovered,
    /// A node still runs, but was not ready in time.
    NotReady { node: String, error: String },
}

/// A cluster and its history. Nodes are identified by index. A `keys` argument selects the keys of one round: it holds
/// the round's number and a count of sequences, in which markers and probes may be included.
pub(super) trait Testbed {
    /// The time on the history's clock.
    fn now(&self) -> Duration;

    async fn sleep(&mut self, time: Duration);

    /// Prints a line of progress.
    fn say(&self, line: &str);

    /// Records a step, and returns its time.
    fn mark(&mut self, mark: &Mark) -> Nanos;

    /// The node that should get the requests, if the system reports one.
    async fn leader(&mut self) -> Result<Option<usize>>;

    /// Sends the sequences concurrently. A sequence stops early if one of its requests has an unknown outcome. Returns
    /// the responses in order of arrival.
    async fn send(&mut self, node: usize, sequences: Vec<(Owner, Vec<Request>)>) -> Result<Vec<Response>>;

    /// Returns a dump of the node's state, and the dump's size in bytes.
    async fn dump(&mut self, node: usize, keys: (usize, usize)) -> Result<(Dump, usize), String>;

    /// Injects a fault, undoes it, and waits at most `limit` for the nodes.
    async fn inject(&mut self, fault: &FaultSpec, writer: usize, limit: Duration) -> Result<Injection>;

    /// Sends the system file's `clear` requests, which remove the data of a round.
    async fn clear(&mut self, node: usize, keys: (usize, usize));

    /// Whether any response has said that the request was queued, to be applied later.
    fn has_queued(&self) -> bool;
}
