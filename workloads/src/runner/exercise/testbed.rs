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

/// A cluster and its history. Nodes are identified by index. A `keys` argument is a pair of a round's number and its
/// number of sequences.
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

    /// Sends the sequences concurrently. Each ends at a request with an unknown outcome. The responses are in the
    /// order of their arrival.
    async fn send(&mut self, node: usize, sequences: Vec<(Owner, Vec<Request>)>) -> Result<Vec<Response>>;

    /// A node's state, and the size of that in bytes.
    async fn dump(&mut self, node: usize, keys: (usize, usize)) -> Result<(Dump, usize), String>;

    /// Injects a fault, undoes it, and waits at most `limit` for the nodes.
    async fn inject(&mut self, fault: &FaultSpec, writer: usize, limit: Duration) -> Result<Injection>;

    /// Sends the requests of `clear`.
    async fn clear(&mut self, node: usize, keys: (usize, usize));

    /// Whether the store has responded that it applies a request later.
    fn has_queued(&self) -> bool;
}
