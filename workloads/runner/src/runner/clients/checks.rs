//! `--check-gap`: in a gap of the plan, reads the keys written since the last such gap through every node.
//!
//! A later fault can repair what an earlier one broke, as when a snapshot replaces a diverged replica. The final reads
//! would then show nothing. These reads are part of the history, so the online checker sees them at once.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use checker::history::Nanos;
use ordeal_judge::is_mutation;
use ordeal_model::{Context, FinalReads, Generator, Invocation, Next, Outcome};
use parking_lot::Mutex;

use super::rereads::Rereads;

/// The time limit of a check. The final reads cover any keys that it does not get to.
pub(crate) const LIMIT: Duration = Duration::from_secs(3);
/// How long a check waits for a node that does not serve.
const PATIENCE: Duration = Duration::from_secs(1);
/// The most reads of one check at one node. The newest keys are kept.
const MOST_READS: usize = 500;

/// Whether a final read may be sent at any time. Watches and dequeues depend on the state of the load, or change it.
pub(crate) fn is_plain_read(read: &Invocation) -> bool {
    matches!(read.f, "get" | "read" | "txn" | "scan") && !is_mutation(read.f, &read.value)
}

/// How the fault driver asks for a check.
#[derive(Clone, Default)]
pub(crate) struct Request {
    /// The driver sets this, and the load clears it when the check is over.
    pub is_due: Arc<AtomicBool>,
    /// Set if the check is of these nodes only. It then also reads the keys that earlier checks have read.
    pub nodes: Arc<Mutex<Option<Vec<usize>>>>,
}

/// Wraps a load and inserts the checks.
pub(crate) struct Checks {
    pub inner: Rereads,
    request: Request,
    nodes: usize,
    /// False for a user's workload, whose final operations may change anything.
    may_read: bool,
    /// The keys that have not been written since a check read them.
    checked: HashSet<String>,
    /// The reads of the current check, and its deadline.
    current: Option<(FinalReads, Nanos)>,
    /// The workers that have one of those reads in flight.
    reading: BTreeSet<usize>,
}

impl Checks {
    pub(crate) fn new(inner: Rereads, request: Request, nodes: usize, may_read: bool) -> Self {
        Self {
            inner,
            request,
            nodes,
            may_read,
            checked: HashSet::new(),
            current: None,
            reading: BTreeSet::new(),
        }
    }

    fn begin(&mut self, now: Nanos) -> (FinalReads, Nanos) {
        let mut reads = if self.may_read {
            self.inner.load.final_reads(0)
        } else {
            Vec::new()
        };
        let nodes = self.request.nodes.lock().take();
        reads.retain(|read| is_plain_read(read) && (nodes.is_some() || !self.checked.contains(&read.key)));
        reads.drain(..reads.len().saturating_sub(MOST_READS));
        // An operation on several keys has an empty `key`, which must not be marked as checked.
        let keys = reads.iter().map(|read| read.key.clone());
        self.checked
            .extend(keys.filter(|key| !key.is_empty() && nodes.is_none()));
        let deadline = Nanos(now.0 + LIMIT.as_nanos() as u64);
        let of_node = |node| match &nodes {
            Some(nodes) if !nodes.contains(&node) => Vec::new(),
            _ => reads.clone(),
        };
        let reads = FinalReads::new(of_node, self.nodes, now, PATIENCE, deadline);
        (reads, deadline)
    }
}

impl Generator for Checks {
    fn next(&mut self, context: Context) -> Next {
        if self.current.is_none() && self.request.is_due.load(Ordering::Relaxed) {
            self.current = Some(self.begin(context.now));
        }
        if let Some((reads, deadline)) = &mut self.current {
            if let read @ Next::Invoke { .. } = reads.next(context) {
                self.reading.insert(context.worker);
                return read;
            }
            if self.reading.is_empty() && (context.now >= *deadline || reads.unread() == 0) {
                self.current = None;
                self.request.is_due.store(false, Ordering::Relaxed);
            }
        }
        self.inner.next(context)
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        if let Some((reads, _)) = &mut self.current
            && self.reading.remove(&context.worker)
        {
            return reads.update(context, invocation, outcome);
        }
        if is_mutation(invocation.f, &invocation.value) {
            self.checked.remove(&invocation.key);
        }
        self.inner.update(context, invocation, outcome);
    }
}

#[cfg(test)]
mod tests {
    use ordeal_model::{KeyChoice, LoadOptions, Workload};

    use super::*;

    const NODES: usize = 2;

    /// Performs one operation through each node in turn, and returns the nodes and keys of the check's reads.
    fn perform(checks: &mut Checks, operations: usize) -> BTreeSet<(usize, String)> {
        let mut read = BTreeSet::new();
        for node in (0..NODES).cycle().take(operations) {
            let context = Context::at(0, node, node);
            let Next::Invoke { invocation, .. } = checks.next(context) else {
                continue;
            };
            if checks.reading.contains(&node) {
                read.insert((node, invocation.key.clone()));
            }
            checks.update(context, &invocation, &Outcome::DONE);
        }
        read
    }

    #[test]
    fn a_check_reads_through_every_node_what_was_written_since_the_last() {
        let load = (Workload::named("register").expect("built in").load)(&LoadOptions {
            seed: 1,
            keys: 1,
            choice: KeyChoice::Uniform,
            operations_per_key: 20,
            appends: false,
            deletes: false,
            swaps: true,
            repeats: false,
            transactions: false,
        });
        let request = Request::default();
        let mut checks = Checks::new(
            Rereads::new(load, Arc::default(), false),
            request.clone(),
            NODES,
            true,
        );
        assert_eq!(perform(&mut checks, 100), BTreeSet::new());

        let keys = checks.inner.load.final_reads(0);
        let everywhere = |read: &Invocation| [0, 1].map(|node| (node, read.key.clone()));
        request.is_due.store(true, Ordering::Relaxed);
        assert_eq!(
            perform(&mut checks, 100),
            keys.iter().flat_map(everywhere).collect()
        );
        assert!(!request.is_due.load(Ordering::Relaxed));

        request.is_due.store(true, Ordering::Relaxed);
        let second = perform(&mut checks, 100);
        assert!(!second.is_empty() && !second.contains(&(0, keys[0].key.clone())));
    }
}
