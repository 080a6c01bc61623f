//! The interface through which the `exercise` workload uses a cluster. `live.rs` implements it for a real cluster, and
//! `simulated.rs` for tests.

use std::time::Duration;

use anyhow::Result;
use checker::history::Nanos;
use nemesis::FaultSpec;
use ordeal_judge::FailingRequest;
use ordeal_model::{Dump, Mark, Owner, Request, Response};

use super::load::ScenarioRequests;
use crate::runner::driver::rounds::Injection;

/// A cluster and its history. Nodes are identified by index. A `keys` argument selects the keys of one round. It is a
/// pair `(round, count)`, which stands for the keys of that round's first `count` sequences. Markers and probes are
/// numbered as further sequences, so `count` may include them.
pub(super) trait Testbed {
    /// The time on the history's clock.
    fn now(&self) -> Duration;

    async fn sleep(&mut self, time: Duration);

    /// Prints a line of progress.
    fn say(&self, line: &str);

    /// Records `mark`, a step of the workload such as the start of a round, in the history. Returns its timestamp.
    fn mark(&mut self, mark: &Mark) -> Nanos;

    /// Waits for the first election, if the system reports its leader. Nodes may be ready before that.
    async fn await_leader(&mut self) -> Result<()> {
        Ok(())
    }

    /// The node that should get the requests, if the system reports one.
    async fn leader(&mut self) -> Result<Option<usize>>;

    /// Sends the sequences concurrently. A sequence stops early if one of its requests has an unknown outcome. Returns
    /// the responses in order of arrival.
    async fn send(&mut self, node: usize, sequences: Vec<(Owner, Vec<Request>)>) -> Result<Vec<Response>>;

    /// Returns a dump of the node's state, and its size in bytes without the `older` keys, which it also has.
    async fn dump(
        &mut self,
        node: usize,
        keys: (usize, usize),
        older: &[(usize, usize)],
    ) -> Result<(Dump, usize), String>;

    /// Injects a fault, undoes it, and waits for all nodes to become ready.
    async fn inject(&mut self, fault: &FaultSpec, writer: usize) -> Result<Injection>;

    /// Like [`Self::inject`] for a scenario, during which it sends `requests`. Also returns the responses to the
    /// sequences that are compared.
    async fn run_scenario(
        &mut self,
        scenario: &FaultSpec,
        writer: usize,
        requests: ScenarioRequests,
    ) -> Result<(Injection, Vec<Response>)>;

    /// How long a request may fail after a fault: the run's recovery limit, with its margin.
    fn patience(&self) -> Duration;

    /// Notes that the store has recovered after this long.
    fn pass_audit(&mut self, lasted: Duration);

    /// Records a request that has failed for this long. The judge decides whether that is a finding.
    fn fail_audit(&mut self, lasted: Duration, failure: FailingRequest);

    /// Sends the system file's `clear` requests, which remove the data of a round.
    async fn clear(&mut self, node: usize, keys: (usize, usize));

    /// Whether any response has said that the request was queued, to be applied later.
    fn has_queued(&self) -> bool;
}
