//! Divides a history into the periods in which no fault was active.

use std::collections::BTreeMap;

use checker::history::{History, Nanos, Operation};

use super::evidence::{Function, Reply, Request};
use super::recorded::fault_log;

/// The fault-free periods of a run, and when each node served each function in them.
pub(super) struct Calm<'a> {
    /// The size of the cluster.
    pub(super) nodes: usize,
    /// The start and end of each fault.
    faults: Vec<(u64, u64)>,
    /// The first and last success for each period, node and function.
    served: BTreeMap<(usize, usize, Function<'a>), (Nanos, Nanos)>,
}

impl<'a> Calm<'a> {
    /// `requests` must be in the order in which they ended.
    pub(super) fn new(history: &History, requests: &[(Request<'a>, Operation<'_>)]) -> Self {
        let log = fault_log(history);
        let faults = log.intervals().iter().filter(|it| it.record.applied);
        let mut calm = Self {
            faults: Vec::from_iter(faults.map(|it| (it.record.from_ns, it.record.to_ns.unwrap_or(u64::MAX)))),
            served: BTreeMap::new(),
            nodes: history.header().nodes.len(),
        };
        for (request, _) in requests.iter().filter(|(it, _)| it.reply == Reply::Success) {
            if let Some(period) = calm.period_of(request) {
                let place = (period, request.node, request.function);
                calm.served.entry(place).or_insert((request.to, request.to)).1 = request.to;
            }
        }
        calm
    }

    pub(super) fn faults_begun(&self, at: Nanos) -> usize {
        self.faults.iter().filter(|(from, _)| *from <= at.0).count()
    }

    /// How often a fault had started or ended by `at`.
    pub(super) fn phase(&self, at: Nanos) -> usize {
        self.faults_begun(at) + self.faults.iter().filter(|(_, to)| *to <= at.0).count()
    }

    /// The fault-free period of a request, unless it overlaps a fault.
    pub(super) fn period_of(&self, request: &Request<'_>) -> Option<usize> {
        let is_calm = (self.faults.iter()).all(|(from, to)| request.to.0 < *from || *to <= request.from.0);
        is_calm.then(|| self.faults_begun(request.to))
    }

    /// Whether the request's node served its function both before and after it, in the same fault-free period.
    pub(super) fn was_served_around(&self, request: &Request<'a>) -> bool {
        let served = |period| self.served.get(&(period, request.node, request.function));
        (self.period_of(request).and_then(served))
            .is_some_and(|(first, last)| *first <= request.to && request.from <= *last)
    }

    /// Whether the request's node served its function after the request began, in the same fault-free period.
    pub(super) fn was_served_after(&self, request: &Request<'a>) -> bool {
        let served = |period| self.served.get(&(period, request.node, request.function));
        (self.period_of(request).and_then(served)).is_some_and(|(_, last)| request.from <= *last)
    }

    /// Whether the request's node served its function at any time in the same fault-free period.
    pub(super) fn was_served_in_period(&self, request: &Request<'a>) -> bool {
        let is_served = |period| {
            self.served
                .contains_key(&(period, request.node, request.function))
        };
        self.period_of(request).is_some_and(is_served)
    }

    /// Whether every node served `function` before the first fault.
    pub(super) fn was_first_served_everywhere(&self, function: Function<'a>) -> bool {
        (0..self.nodes).all(|node| self.served.contains_key(&(0, node, function)))
    }

    /// Like [`Self::was_served_around`], but any node may have served the function.
    pub(super) fn was_served_anywhere_around(&self, request: &Request<'a>) -> bool {
        (0..self.nodes).any(|node| self.was_served_around(&Request { node, ..*request }))
    }
}
