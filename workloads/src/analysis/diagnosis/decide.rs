//! Weighs the evidence of an invalid run, and picks its cause.

use std::collections::BTreeMap;

use checker::Anomaly;
use checker::history::{Nanos, Operation, Outcome};
use checker::transactions::{AnomalyKind, Evidence as Dependency};
use nemesis::Record;

use super::{Evidence, describe};
use crate::analysis::FINAL;
use crate::analysis::balances::Discrepancy;
use crate::analysis::blame::{self, AFTERMATH_NS, Blame, Disappearance};
use crate::analysis::cause::CauseKind;
use crate::analysis::coverage::mutates;
use crate::analysis::events::{Entry, Note};
use crate::analysis::fates::Fate;
use crate::analysis::lost_file::Clues;
use crate::analysis::revisions::{given_twice, left_out};
use crate::analysis::timeline::Harm;
use crate::record::results::Finding;

/// What an anomaly alone implies about its cause.
enum Symptom {
    /// This is the only possible cause.
    Proves(CauseKind),
    /// This is its cause unless a fault made the system lose writes.
    Suggests(CauseKind),
    /// A value that no client had written.
    Garbage,
    /// Some state is older than it should be: a write was lost or hidden.
    OldState,
}

fn symptom(anomaly: Anomaly) -> Symptom {
    use AnomalyKind as Kind;
    match anomaly {
        Anomaly::Duplicate | Anomaly::Isolation(Kind::DuplicateElements) => {
            Symptom::Proves(CauseKind::DuplicateApply)
        }
        Anomaly::FailedWriteVisible | Anomaly::Isolation(Kind::G1a | Kind::DirtyUpdate) => {
            Symptom::Proves(CauseKind::FailedWriteApplied)
        }
        Anomaly::PhantomValue | Anomaly::ReadFromTheFuture | Anomaly::Isolation(Kind::GarbageRead) => {
            Symptom::Garbage
        }
        Anomaly::NonAtomicCas => Symptom::Suggests(CauseKind::NonAtomicCas),
        Anomaly::Isolation(
            Kind::WatchGap | Kind::WatchDuplicate | Kind::WatchOrder | Kind::WatchDisagreement,
        ) => Symptom::Suggests(CauseKind::WatchDelivery),
        Anomaly::Isolation(
            Kind::StaleRead
            | Kind::NonMonotonic
            | Kind::RevisionOrder
            | Kind::IncompatibleOrder
            | Kind::NilBalance
            | Kind::Cycle(_, Dependency::Process | Dependency::Realtime)
            | Kind::NoSerialOrder(Dependency::Process | Dependency::Realtime)
            | Kind::NoSnapshotOrder(Dependency::Process | Dependency::Realtime),
        ) => Symptom::OldState,
        Anomaly::Isolation(_) => Symptom::Suggests(CauseKind::WeakIsolation),
        _ => Symptom::OldState,
    }
}

fn is_acknowledged_write(operation: &Operation<'_>) -> bool {
    operation.outcome() == Outcome::Ok && mutates(*operation)
}

impl<'a> Evidence<'a> {
    pub(super) fn decide(&self) -> Blame {
        if !self.is_about_values() {
            return match self.counterexample {
                Some(found) => self.cause_from_faults(found.anomaly),
                None => self.node_failure(),
            };
        }
        let symptom = match self.counterexample.map(|found| found.anomaly) {
            Some(_) if self.is_workload("lease") => Some(Symptom::Suggests(CauseKind::BrokenLease)),
            anomaly => anomaly.map(symptom),
        };
        let loss = self.proved_loss();
        match (symptom, loss) {
            (Some(Symptom::Proves(cause)), _) => Blame::of(cause),
            (Some(Symptom::Garbage), _) => self.garbage(),
            (_, Some(loss)) if loss.cause.is_storage() => loss,
            (Some(Symptom::Suggests(cause)), Some(loss))
                if cause != CauseKind::NonAtomicCas && loss.cause == CauseKind::LostInFailover =>
            {
                loss
            }
            (Some(Symptom::Suggests(CauseKind::BrokenLease)), _) => self
                .erasure(self.proof_span())
                .unwrap_or_else(|| Blame::of(CauseKind::BrokenLease)),
            // Racing writes to one copy of a key would still get a revision each.
            (Some(Symptom::Suggests(CauseKind::NonAtomicCas)), _) if self.reuses_revisions() => {
                Blame::cannot_tell(
                    "a revision was returned twice too, so either writes race, or two copies of the key accept them",
                )
            }
            (Some(Symptom::Suggests(cause)), _) => Blame::of(cause),
            // A deposed leader that keeps serving after a failover also makes replicas diverge. The failover is the
            // cause then, so this arm comes before the one for divergence.
            (_, Some(loss)) if loss.cause == CauseKind::LostInFailover && self.is_split_brain() => loss,
            _ if self.has(Fate::Diverged)
                || self.findings.iter().any(|finding| finding.kind == "divergence") =>
            {
                self.divergence()
            }
            // A write that got a revision of its own was applied somewhere.
            (_, Some(loss)) if loss.cause == CauseKind::DroppedWrite && self.reuses_revisions() => {
                Blame::cannot_tell(
                    "a revision was returned twice too, so either writes are dropped, or they go to a copy of the key that is then discarded",
                )
            }
            (_, Some(loss)) => loss,
            (Some(Symptom::OldState), None) => self.old_state(),
            (None, None) if !self.missed.is_empty() => self.old_state(),
            (None, None) => self.node_failure(),
        }
    }

    fn reuses_revisions(&self) -> bool {
        self.findings
            .iter()
            .any(|finding| finding.kind == "revision-reused")
    }

    /// Whether a node acknowledged writes while it was cut off, and they were lost.
    fn is_split_brain(&self) -> bool {
        self.with_fate(Fate::Lost)
            .any(|missed| self.timeline.is_cut_off(missed.write))
    }

    fn blame(&self, loss: Disappearance<'_>) -> Blame {
        blame::lost_writes(self.history, &self.timeline, loss)
    }

    /// Explains the first writes that are known to be lost.
    fn proved_loss(&self) -> Option<Blame> {
        if let Some(loss) = self.first_disappearance(Fate::Lost) {
            let blame = self.blame(loss);
            if blame.cause == CauseKind::LostInFailover && !self.is_split_brain() {
                return Some(self.loss_without_failover().unwrap_or(blame));
            }
            return Some(blame);
        }
        let missing = Discrepancy::Missing { for_good: Some(true) };
        if self
            .balance
            .as_ref()
            .is_some_and(|balance| balance.discrepancy == missing)
        {
            return self.balance_span().map(|loss| self.blame(loss));
        }
        let (first, second) = given_twice(self.history)?;
        let blame = self.blame(Disappearance {
            first_write: first,
            last_write: first,
            present_at: first.invoked_at(),
            missed_at: second.completed_at()?,
        });
        // A delete may reset a key's revisions, so a repeated revision shows a loss only if a fault can be blamed.
        blame.fault.is_some().then(|| {
            let revision = first.told_rev().unwrap_or_default();
            blame.because(format!(
                "revision {revision} was returned to both {} and {}",
                describe(first),
                describe(second)
            ))
        })
    }

    /// Looks for a loss under a stable leader. If there is one, the losses during a failover are coincidental.
    fn loss_without_failover(&self) -> Option<Blame> {
        let last = self.with_fate(Fate::Lost).last()?;
        let blame = self.blame(Disappearance {
            first_write: last.write,
            last_write: last.write,
            present_at: last.present_at,
            missed_at: last.first_miss.completed_at()?,
        });
        let is_unexplained = matches!(blame.cause, CauseKind::DroppedWrite | CauseKind::CannotTell);
        (is_unexplained && !self.timeline.is_isolated(last.write)).then_some(blame)
    }

    /// The first group of writes that disappeared together: those of this fate that were present before the earliest
    /// read that missed one of them.
    fn first_disappearance(&self, fate: Fate) -> Option<Disappearance<'a>> {
        let first = self
            .with_fate(fate)
            .min_by_key(|missed| missed.first_miss.completed_at())?;
        let missed_at = first.first_miss.completed_at()?;
        let together =
            (self.with_fate(fate)).filter(|missed| missed.present_at < first.first_miss.invoked_at());
        // End the group when the next fault that stops a majority ends. Later writes were not lost together with those
        // from before that fault.
        let faults = self.timeline.faults.iter().filter(|fault| fault.stops_nodes());
        let faults = faults.filter(|fault| {
            self.timeline.is_majority(fault.nodes.len()) && fault.record.from_ns >= first.present_at.0
        });
        let boundary = faults
            .filter_map(|fault| fault.record.to_ns)
            .min()
            .unwrap_or(u64::MAX);
        let together = together.filter(|missed| missed.present_at.0 <= boundary);
        Some(Disappearance {
            first_write: together.clone().next()?.write,
            last_write: together.clone().last()?.write,
            present_at: together.map(|missed| missed.present_at).max()?,
            missed_at,
        })
    }

    /// The interval from the last correct read of a bank or counter to the first wrong one.
    fn balance_span(&self) -> Option<Disappearance<'a>> {
        let balance = self.balance.as_ref()?;
        let (present_at, missed_at) = (balance.right_at, balance.read.completed_at()?);
        // A sum does not show which changes are missing. If nodes were stopped, use the last write before the stop.
        let stop = (self.timeline.faults.iter())
            .find(|fault| fault.stops_nodes() && fault.overlaps(present_at, missed_at));
        let until = stop.map_or(balance.read.invoked_at(), |fault| Nanos(fault.record.from_ns));
        let writes = self.history.operations().filter(is_acknowledged_write);
        let write = writes.take_while(|write| write.invoked_at() < until).last()?;
        Some(Disappearance {
            first_write: write,
            last_write: write,
            present_at,
            missed_at,
        })
    }

    /// The interval between the last operation of the counterexample and the one that precedes it.
    fn proof_span(&self) -> Option<Disappearance<'a>> {
        let last = *self
            .proof
            .iter()
            .max_by_key(|operation| operation.completed_at())?;
        let earlier = self
            .proof
            .iter()
            .filter(|operation| operation.completed_at() < Some(last.invoked_at()));
        let before = *earlier.max_by_key(|operation| operation.completed_at())?;
        Some(Disappearance {
            first_write: before,
            last_write: before,
            present_at: before.invoked_at(),
            missed_at: last.completed_at()?,
        })
    }

    /// Explains `loss` if it coincides with a storage fault, such as a power failure that discarded unsynced state.
    fn erasure(&self, loss: Option<Disappearance<'_>>) -> Option<Blame> {
        Some(self.blame(loss?))
            .filter(|blame| blame.cause.is_storage() && blame.cause != CauseKind::BadRecovery)
    }

    fn garbage(&self) -> Blame {
        let at = self
            .counterexample
            .map_or(Nanos(0), |found| found.prefix.last_time);
        let blame = blame::failure(self.history, &self.timeline, Nanos(0), at, Clues::default());
        match blame.cause {
            CauseKind::DamagedFile | CauseKind::TornWrite => blame,
            _ => self
                .wrong_balance()
                .unwrap_or_else(|| Blame::of(CauseKind::CorruptValue)),
        }
    }

    fn divergence(&self) -> Blame {
        let first = self.first_disappearance(Fate::Diverged);
        let until = first.map_or(self.conduct.end_ns, |loss| loss.missed_at.0);
        let mut earlier = self
            .timeline
            .faults
            .iter()
            .filter(|fault| fault.record.from_ns <= until);
        match earlier.rfind(|fault| fault.harm == Harm::Damage) {
            Some(damage) => Blame::on(CauseKind::DamagedFile, damage),
            None => self.erasure(first).unwrap_or_else(|| self.conflicting_states()),
        }
    }

    /// Reads saw states that do not follow from each other. A single node has no replica to differ from, only its own
    /// state before a restart.
    fn conflicting_states(&self) -> Blame {
        if self.timeline.size != 1 {
            return Blame::of(CauseKind::ReplicaDivergence);
        }
        let starts = || self.proof.iter().map(|operation| operation.invoked_at());
        let span = starts().min().zip(starts().max());
        let mut stops = self.timeline.faults.iter().filter(|fault| fault.stops_nodes());
        match stops.find(|fault| span.is_some_and(|(from, to)| fault.overlaps(from, to))) {
            Some(stop) => Blame::on(CauseKind::BadRecovery, stop),
            None => Blame::cannot_tell("one node returned conflicting states, with no restart between them"),
        }
    }

    fn wrong_balance(&self) -> Option<Blame> {
        Some(match self.balance.as_ref()?.discrepancy {
            Discrepancy::AppliedTwice => Blame::of(CauseKind::DuplicateApply),
            Discrepancy::FailedButApplied => Blame::of(CauseKind::FailedWriteApplied),
            Discrepancy::Missing {
                for_good: Some(false),
            } => Blame::of(CauseKind::StaleRead),
            discrepancy => {
                let blame = self.balance_span().map(|loss| self.blame(loss));
                let reason = if discrepancy == Discrepancy::Unexplained {
                    format!(
                        "no single lost, repeated or failed {} explains the read",
                        self.noun()
                    )
                } else {
                    self.lost_or_hidden()
                };
                blame
                    .filter(|blame| blame.cause.is_storage())
                    .unwrap_or_else(|| Blame::cannot_tell(reason))
            }
        })
    }

    /// A read returned old state, and no write is known to be lost.
    fn old_state(&self) -> Blame {
        if let Some(blame) = self.wrong_balance() {
            return blame;
        }
        if let Some(blame) = self.skipped_write() {
            return blame;
        }
        if self.has(Fate::Hidden) {
            return self.hidden_writes();
        }
        let undecided = self.first_disappearance(Fate::Undecided);
        if let Some(blame) = self.erasure(undecided.or(self.proof_span())) {
            return blame;
        }
        // No missed write explains the violation, so go by the checker's anomaly. Unlike `self.missed`, the checker
        // also covers queues, locks, and writes that were read but never acknowledged.
        match (self.counterexample.map(|found| found.anomaly), self.proof_span()) {
            _ if undecided.is_some() => Blame::cannot_tell(self.lost_or_hidden()),
            (Some(Anomaly::StaleRead), _) => Blame::of(CauseKind::StaleRead),
            (Some(Anomaly::Divergence | Anomaly::Isolation(AnomalyKind::IncompatibleOrder)), _) => {
                self.divergence()
            }
            (Some(Anomaly::LostWrite | Anomaly::ResurrectedValue), Some(loss)) => self.blame(loss),
            _ if self.conduct.died_by_themselves().next().is_some() => self.node_failure(),
            _ => Blame::cannot_tell("no read missed an acknowledged write. Start with the counterexample"),
        }
    }

    fn lost_or_hidden(&self) -> String {
        format!(
            "the missing {}s were either lost or hidden by a stale read. The append workload tells these apart",
            self.noun()
        )
    }

    /// Whether no fault was active between two moments, or shortly before.
    fn is_quiet(&self, from: Nanos, to: Nanos) -> bool {
        let from = Nanos(from.0.saturating_sub(AFTERMATH_NS));
        !self.timeline.faults.iter().any(|fault| fault.overlaps(from, to))
    }

    /// Blames replica divergence if a node skipped a write. In a system with one log, a lagging node lacks every entry
    /// from some point on. So a node that lacks one entry but has later ones has skipped it.
    fn skipped_write(&self) -> Option<Blame> {
        if self.conduct.replicas.is_empty() {
            return None;
        }
        let found = left_out(self.history, |from, to| self.is_quiet(from, to))?;
        let (shown, revision) = found.shown;
        Some(Blame::of(CauseKind::ReplicaDivergence).because(format!(
            "{} missed {} (revision {}), although {} had already returned revision {revision}",
            describe(found.read),
            describe(found.write),
            found.write.told_rev().unwrap_or_default(),
            describe(shown),
        )))
    }

    fn hidden_writes(&self) -> Blame {
        if self.with_fate(Fate::Hidden).any(|missed| missed.left_gap) {
            let blame = self
                .first_disappearance(Fate::Hidden)
                .map(|loss| self.blame(loss));
            return blame.filter(|blame| blame.cause.is_storage()).unwrap_or_else(|| {
                Blame::cannot_tell("reads showed later writes without earlier ones, which then appeared")
            });
        }
        // A stable leader always has the latest state, so a miss there is not replication lag.
        let missed_by_leader = self.with_fate(Fate::Hidden).any(|missed| {
            let (from, read) = (missed.write.invoked_at(), missed.first_miss);
            let settled = Nanos(read.invoked_at().0 + AFTERMATH_NS / 3);
            let leader = self.timeline.leader_at(from);
            self.timeline.size > 1
                && leader.is_some_and(|leader| Some(&*leader.node) == read.node())
                && leader == self.timeline.leader_at(settled)
                && self.is_quiet(from, read.completed_at().unwrap_or(settled))
        });
        if missed_by_leader {
            return Blame::of(CauseKind::EarlyAcknowledgement);
        }
        let first = self.with_fate(Fate::Hidden).map(|missed| missed.misses[0]);
        let Some(read) = first.min_by_key(|read| read.invoked_at()) else {
            return Blame::of(CauseKind::StaleRead);
        };
        let since = Nanos(read.invoked_at().0.saturating_sub(AFTERMATH_NS));
        let mut near = (self.timeline.faults.iter())
            .filter(|fault| fault.overlaps(since, read.completed_at().unwrap_or(since)));
        match near.rfind(|fault| read.node().is_some_and(|node| fault.nodes.contains(node))) {
            Some(fault) => Blame::on(CauseKind::StaleRead, fault),
            None => Blame::of(CauseKind::StaleRead),
        }
    }

    /// No read was wrong: a node crashed, failed an assertion or reported a loss, or the system stopped serving.
    fn node_failure(&self) -> Blame {
        let sentences = self.findings.iter().map(|finding| &finding.sentence);
        let errors: Vec<String> = sentences.chain(self.errors).cloned().collect();
        let (node, (from, at)) = self.failure();
        let is_outage = |finding: &Finding| matches!(&*finding.kind, "no-recovery" | "data-lost");
        if node.is_none() && !self.findings.iter().any(is_outage) && self.conduct.done.contains_key(FINAL) {
            return Blame::cannot_tell("nothing ties it to a fault. Start with the nodes' error lines");
        }
        let clues = Clues {
            node: node.as_deref(),
            errors: &errors,
            ..Clues::default()
        };
        let blame = blame::failure(self.history, &self.timeline, from, at, clues);
        // A restarted node also depends on the others to bring it up to date.
        let is_left_behind = self.first_failed_node().is_none() && node.is_some();
        if blame.cause == CauseKind::BadRecovery && is_left_behind {
            let undecided = Blame {
                cause: CauseKind::CannotTell,
                ..blame
            };
            return undecided.because(
                "the node did not crash after its restart, so either its recovery is wrong, or the others do not bring \
                 it up to date. Start with its log around the last rejoin",
            );
        }
        blame
    }

    /// The first node that crashed or failed an assertion, and when.
    fn first_failed_node(&self) -> Option<(Nanos, String)> {
        self.history
            .nemesis_events()
            .iter()
            .find_map(|event| match Entry::of(event) {
                Entry::Record(Record::Crashed { node, .. }) => {
                    let mut crashed = self.conduct.died_by_themselves();
                    crashed
                        .any(|(name, _)| name == node.as_str())
                        .then(|| (event.time, node.to_string()))
                }
                Entry::Note(Note::Assertion(assertion)) if assertion.failed => {
                    Some((event.time, assertion.node))
                }
                _ => None,
            })
    }

    /// The first node that failed and the interval before its failure, or else the time since the last acknowledged write.
    pub(super) fn failure(&self) -> (Option<String>, (Nanos, Nanos)) {
        if let Some((at, node)) = self.first_failed_node() {
            return (Some(node), (Nanos(at.0.saturating_sub(AFTERMATH_NS)), at));
        }
        if let Some(silent) = self.silent_node() {
            return silent;
        }
        let last_write = self.history.operations().filter(is_acknowledged_write).last();
        (
            None,
            (
                last_write.map_or(Nanos(0), Operation::invoked_at),
                Nanos(self.conduct.end_ns),
            ),
        )
    }

    /// A node that stopped serving for good after a fault hit it, while other nodes served to the end.
    fn silent_node(&self) -> Option<(Option<String>, (Nanos, Nanos))> {
        let served = self
            .history
            .operations()
            .filter(|operation| operation.outcome() == Outcome::Ok);
        let last_served: BTreeMap<&str, Nanos> = served
            .filter_map(|operation| Some((operation.node()?, operation.invoked_at())))
            .collect();
        let (node, since) = last_served.into_iter().min_by_key(|(_, at)| *at)?;
        if since.0 >= self.conduct.load_end_ns
            || !self.conduct.done.contains_key(FINAL)
            || self.conduct.unread == 0
        {
            return None;
        }
        let mut faults = self
            .timeline
            .faults
            .iter()
            .filter(|fault| fault.nodes.contains(node));
        let fault =
            faults.find(|fault| fault.harm != Harm::Slowness && fault.record.to_ns > Some(since.0))?;
        Some((Some(node.to_owned()), (since, Nanos(fault.record.to_ns?))))
    }
}
