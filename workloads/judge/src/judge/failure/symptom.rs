//! What broke in an invalid run, and where. Nothing here says why.

use std::collections::BTreeMap;

use checker::Anomaly;
use checker::broker::BrokerAnomaly as Broker;
use checker::history::{Nanos, Operation, Outcome};
use checker::transactions::{AnomalyKind as Kind, Evidence as Dependency};
use nemesis::Record;
use ordeal_model::IncidentKind;

use super::scope::{AFTERMATH_NS, Scope};
use super::{Observations, is_acknowledged_write};
use crate::analysis::FINAL;
use crate::analysis::balances::Discrepancy;
use crate::analysis::consistency::Consistency;
use crate::analysis::events::{Entry, Note};
use crate::analysis::fates::{Fate, MissedWrite};
use crate::analysis::timeline::{Harm, Injection};
use crate::judge::recovery::outage_before_any_fault;
use crate::judge::revision_order::{self, given_twice};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Symptom {
    AppliedTwice,
    FailedButApplied,
    /// A value that no client wrote.
    Garbage,
    RacingCas,
    Isolation,
    Watch,
    Lease,
    Lost,
    Diverged,
    /// A read missed a write that still existed.
    Stale,
    /// A read missed a write, which may or may not still have existed.
    Missing,
    /// A node exited or failed an assertion, before it had served a request since its restart.
    FailedStart,
    /// A node exited or failed an assertion at another time.
    Crash,
    /// A node or the whole system stopped serving.
    Outage,
    Other,
}

impl<'a> Observations<'a> {
    /// The symptom that the whole run shows, which may be more specific than the counterexample's.
    pub(super) fn symptom(&self) -> (Symptom, Scope<'a>) {
        use Symptom::*;
        let named = self.named_symptom();
        let diverged = self.disappearance(Fate::Diverged);
        match (named, self.loss(named)) {
            _ if self
                .findings
                .first()
                .is_some_and(|it| it.kind == IncidentKind::StateDiffers.name())
                || self.history.header().model.as_deref() == Some(crate::judge::crash_state::MODEL) =>
            {
                // Its script, or the search for its cause, shows which faults it needs.
                (Other, Scope::of_nodes(self.timeline, None, Nanos(0), Nanos(0)))
            }
            (AppliedTwice | FailedButApplied | Garbage, _) => (named, self.proof_scope()),
            // Writes that a fault erased also look like races, gaps and divergence.
            (_, Some(loss)) if !loss.tied.is_empty() => (Lost, loss),
            // A stale read can make two writes look as if they had raced.
            (RacingCas, _) if self.has_stale_read_in_proof() => (Stale, self.proof_scope()),
            (RacingCas | Isolation | Watch | Lease, _) => (named, self.proof_scope()),
            _ if diverged.is_some() || self.has_finding(IncidentKind::Divergence) => {
                (Diverged, diverged.unwrap_or_else(|| self.proof_scope()))
            }
            (_, Some(loss)) => (Lost, loss),
            _ if self.counterexample.is_none() && self.missed.is_empty() => self.node_failure(),
            _ if self.with_fate(Fate::Hidden).next().is_some() => (Stale, self.proof_scope()),
            _ => (self.disappearance(Fate::Undecided))
                .map_or_else(|| (named, self.proof_scope()), |scope| (Missing, scope)),
        }
    }

    /// Whether the counterexample has a read that missed a write which still existed.
    fn has_stale_read_in_proof(&self) -> bool {
        let mut misses = self.with_fate(Fate::Hidden).flat_map(|missed| &missed.misses);
        misses.any(|miss| miss.f() != "cas" && self.proof.iter().any(|it| it.id() == miss.id()))
    }

    /// The symptom that the counterexample shows by itself.
    fn named_symptom(&self) -> Symptom {
        let Some(found) = self.counterexample else {
            return Symptom::Other;
        };
        let symptom = match found.anomaly {
            Anomaly::Broker(Broker::Lost | Broker::LostWrite | Broker::InconsistentOffsets) => Symptom::Lost,
            Anomaly::Broker(Broker::Unseen) => Symptom::Missing,
            Anomaly::Broker(Broker::G1a) => Symptom::FailedButApplied,
            _ if !self.is_about_values() => Symptom::Other,
            _ if self.is_workload("lease") => Symptom::Lease,
            Anomaly::Duplicate | Anomaly::Isolation(Kind::DuplicateElements) => Symptom::AppliedTwice,
            Anomaly::FailedWriteVisible | Anomaly::Isolation(Kind::G1a | Kind::DirtyUpdate) => {
                Symptom::FailedButApplied
            }
            Anomaly::PhantomValue | Anomaly::ReadFromTheFuture | Anomaly::Isolation(Kind::GarbageRead) => {
                Symptom::Garbage
            }
            Anomaly::LostWrite if Consistency::is_eventual(self.history.header()) => Symptom::Lost,
            Anomaly::NonAtomicCas => Symptom::RacingCas,
            Anomaly::StaleRead | Anomaly::MissingKey | Anomaly::ResurrectedKey
                if self.is_workload("scan") =>
            {
                Symptom::Missing
            }
            Anomaly::Phantom => Symptom::Isolation,
            Anomaly::StaleRead => Symptom::Stale,
            Anomaly::Divergence | Anomaly::Isolation(Kind::IncompatibleOrder) => Symptom::Diverged,
            Anomaly::Isolation(
                Kind::WatchGap | Kind::WatchDuplicate | Kind::WatchOrder | Kind::WatchDisagreement,
            ) => Symptom::Watch,
            Anomaly::LostWrite
            | Anomaly::ResurrectedValue
            | Anomaly::ReadsGoBackwards
            | Anomaly::Isolation(
                Kind::StaleRead
                | Kind::NonMonotonic
                | Kind::RevisionOrder
                | Kind::NilBalance
                | Kind::Cycle(_, Dependency::Process | Dependency::Realtime)
                | Kind::NoSerialOrder(Dependency::Process | Dependency::Realtime)
                | Kind::NoSnapshotOrder(Dependency::Process | Dependency::Realtime),
            ) => Symptom::Missing,
            Anomaly::Isolation(_) => return Symptom::Isolation,
            _ => Symptom::Other,
        };
        (self.balance.as_ref()).map_or(symptom, |balance| match balance.discrepancy {
            Discrepancy::AppliedTwice => Symptom::AppliedTwice,
            Discrepancy::FailedButApplied => Symptom::FailedButApplied,
            Discrepancy::Missing { for_good: Some(true) } => Symptom::Lost,
            Discrepancy::Missing {
                for_good: Some(false),
            } => Symptom::Stale,
            Discrepancy::Missing { for_good: None } => Symptom::Missing,
            Discrepancy::Unexplained => Symptom::Other,
        })
    }

    /// The first writes that are known to be lost.
    fn loss(&self, named: Symptom) -> Option<Scope<'a>> {
        let rollback = || {
            let [first, second] = given_twice(self.history)?;
            let mut scope = Scope::between(self.timeline, first, first.invoked_at(), second);
            scope.tied = [&scope.restarts[..], &scope.takeovers].concat();
            scope.writes = vec![first];
            // Without such a fault, both writes may have survived.
            (!scope.tied.is_empty()).then_some(scope)
        };
        (self.disappearance(Fate::Lost))
            .or_else(|| (named == Symptom::Lost).then(|| self.proof_scope()))
            .or_else(rollback)
    }

    /// The first writes of this fate that disappeared together: those that were present before the earliest read that
    /// missed one of them, and before the next restart of a majority.
    fn disappearance(&self, fate: Fate) -> Option<Scope<'a>> {
        let first = self
            .with_fate(fate)
            .min_by_key(|it| it.first_miss.completed_at())?;
        let outages = self.timeline.faults.iter().filter(|fault| {
            fault.stops_nodes()
                && self.timeline.is_majority(fault.nodes.len())
                && fault.record.from_ns >= first.present_at.0
        });
        let until =
            (outages.filter_map(|fault| fault.record.to_ns)).fold(first.first_miss.invoked_at().0, u64::min);
        let together = self.with_fate(fate).filter(|it| it.present_at.0 <= until);
        let writes: Vec<_> = together.clone().map(|it| it.write).collect();
        let present_at = together.map(|it| it.present_at).max()?;
        let scope = Scope::between(self.timeline, *writes.last()?, present_at, first.first_miss);
        let mut scope = scope.with_writes(self.history, writes);
        // If other writes went missing without a restart or a takeover, these may have too.
        let needs_neither = |it: &MissedWrite<'_>| {
            let own = Scope::between(self.timeline, it.write, it.present_at, it.first_miss);
            own.restarts.is_empty() && own.takeovers.is_empty() && !self.timeline.is_isolated(it.write)
        };
        if self.with_fate(fate).any(needs_neither) {
            (scope.tied).retain(|it| !it.stops_nodes() && it.harm != Harm::Isolation);
        }
        Some(scope)
    }

    /// The scope of the counterexample: from the last operation that precedes its final one. If there is no
    /// counterexample, or it may depend on other operations, as an invariant does, the scope starts with the run.
    fn proof_scope(&self) -> Scope<'a> {
        if let Some(balance) = &self.balance {
            let scope = Scope::between(
                self.timeline,
                *balance.changes.first().unwrap_or(&balance.read),
                balance.right_at,
                balance.read,
            );
            // A sum does not show which changes are missing. After a restart, they are the last ones before it.
            let until = (scope.restarts.first()).map_or(balance.read.invoked_at().0, |it| it.record.from_ns);
            let writes = self.history.operations().filter(is_acknowledged_write);
            let mut writes: Vec<_> = writes.take_while(|it| it.invoked_at().0 < until).collect();
            let missing = writes.split_off(writes.len().saturating_sub(balance.changes.len()));
            return scope.with_writes(self.history, missing);
        }
        let proof = || self.proof.iter().copied();
        let last = proof().max_by_key(|it| it.completed_at());
        let is_invariant = self
            .counterexample
            .is_some_and(|it| it.anomaly == Anomaly::Invariant);
        let Some(last) = last.filter(|_| !is_invariant) else {
            let to = last
                .and_then(Operation::completed_at)
                .unwrap_or(Nanos(self.conduct.end_ns));
            return Scope::of_nodes(self.timeline, None, Nanos(0), to);
        };
        let message = proof().find(|it| matches!(it.f(), "publish" | "send") && it.outcome() == Outcome::Ok);
        let earlier =
            proof().filter(|it| self.is_about_values() && it.completed_at() < Some(last.invoked_at()));
        let earlier = message
            .or(earlier.max_by_key(|it| it.completed_at()))
            .unwrap_or(self.proof[0]);
        Scope::between(self.timeline, earlier, earlier.invoked_at(), last)
            .with_writes(self.history, Vec::from_iter(message))
    }

    /// The symptom of a run in which no read was wrong.
    fn node_failure(&self) -> (Symptom, Scope<'a>) {
        let scope = |node: Option<&str>, from, to| Scope::of_nodes(self.timeline, node, from, to);
        let failed = self.first_failed_node();
        let at = failed.as_ref().map_or(Nanos(self.conduct.end_ns), |(at, _)| *at);
        let served = (self.history.operations())
            .filter(|it| it.outcome() == Outcome::Ok && it.completed_at() <= Some(at));
        let last_served: BTreeMap<&str, Nanos> = served
            .filter_map(|it| Some((it.node()?, it.invoked_at())))
            .collect();
        if let Some((_, node)) = &failed {
            let since = last_served.get(&**node).copied();
            let mut own = scope(Some(node), at, at);
            own.from = Nanos(at.0.saturating_sub(AFTERMATH_NS));
            let is_unrecovered = |fault: &Injection| fault.overlaps(since.unwrap_or_default(), at);
            own.faults.retain(|it| !it.stops_nodes() || is_unrecovered(it));
            let is_starting = own
                .faults
                .iter()
                .any(|it| it.stops_nodes() || it.harm == Harm::Damage && is_unrecovered(it));
            // A running node can also fail because of what happened to its peers.
            return match is_starting {
                true => (Symptom::FailedStart, own),
                false => (
                    Symptom::Crash,
                    Scope {
                        nodes: own.nodes,
                        from: own.from,
                        ..scope(None, since.unwrap_or(at), at)
                    },
                ),
            };
        }
        if let Some(incident) = revision_order::incident(self.history)
            && self.findings[0].kind == incident.finding.kind
            && let [(from, _), .., (to, _)] = incident.facts[..]
        {
            return (Symptom::Other, scope(None, from.min(to), from.max(to)));
        }
        if let Some((from, to)) = outage_before_any_fault(self.history, self.conduct) {
            return (Symptom::Outage, scope(None, from, to));
        }
        let has_final_reads = self.conduct.done.contains_key(FINAL);
        let silent = last_served.into_iter().min_by_key(|(_, since)| *since);
        match silent.filter(|(_, since)| since.0 < self.conduct.load_end_ns) {
            Some((node, since)) if has_final_reads && self.conduct.unread > 0 => {
                (Symptom::Outage, scope(Some(node), since, at))
            }
            _ if self.has_finding(IncidentKind::NoRecovery) || self.has_finding(IncidentKind::DataLost) => {
                let last_write = self.history.operations().filter(is_acknowledged_write).last();
                (
                    Symptom::Outage,
                    scope(None, last_write.map_or(Nanos(0), Operation::invoked_at), at),
                )
            }
            _ => (Symptom::Other, self.proof_scope()),
        }
    }

    /// The first node that crashed or failed an assertion, and when.
    fn first_failed_node(&self) -> Option<(Nanos, String)> {
        let has_died = |node: &str| self.conduct.died_by_themselves().any(|(name, _)| name == node);
        (self.history.nemesis_events().iter()).find_map(|event| match Entry::of(event) {
            Entry::Record(Record::Crashed { node, .. }) if has_died(node.as_str()) => {
                Some((event.time, node.to_string()))
            }
            Entry::Note(Note::Assertion(assertion)) if assertion.failed => Some((event.time, assertion.node)),
            _ => None,
        })
    }
}
