//! One predicate for each cause. It returns the fact that supports its cause, or `None` if the facts exclude it.
//!
//! All predicates are evaluated, so their order does not matter.

use checker::history::Nanos;
use serde::Serialize;

use super::scope::{IN_FLIGHT_NS, Scope};
use super::symptom::Symptom::{self, *};
use super::{Observations, describe};
use crate::analysis::cause::CauseKind;
use crate::analysis::disk_loss::LossKind;
use crate::analysis::fates::{Fate, MissedWrite};
use crate::analysis::faults::FaultRecord;
use crate::analysis::lost_file::{Clues, DecisiveFile, decisive_files, disk_losses};
use crate::analysis::timeline::{Harm, Injection};
use crate::finding::IncidentKind;

/// How long a change of the leader may go unreported, in nanoseconds.
const LEADER_LAG_NS: u64 = 1_000_000_000;

type Predicate = fn(&Evidence<'_>) -> Option<Support>;

pub(super) const PREDICATES: [(CauseKind, Predicate); 20] = [
    (CauseKind::UnsyncedData, unsynced_data),
    (CauseKind::UnsyncedName, unsynced_name),
    (CauseKind::TornWrite, torn_write),
    (CauseKind::IgnoredDiskError, ignored_disk_error),
    (CauseKind::DamagedFile, damaged_file),
    (CauseKind::BadRecovery, bad_recovery),
    (CauseKind::LostInFailover, lost_in_failover),
    (CauseKind::AdminOperation, admin_operation),
    (CauseKind::ClockDependence, clock_dependence),
    (CauseKind::DroppedWrite, dropped_write),
    (CauseKind::EarlyAcknowledgement, early_acknowledgement),
    (CauseKind::StaleRead, stale_read),
    (CauseKind::ReplicaDivergence, replica_divergence),
    (CauseKind::NonAtomicCas, non_atomic_cas),
    (CauseKind::DuplicateApply, |it| {
        it.shows(AppliedTwice, "one request took effect twice")
    }),
    (CauseKind::FailedWriteApplied, |it| {
        it.shows(FailedButApplied, "a read shows a write that had failed")
    }),
    (CauseKind::WeakIsolation, |it| {
        it.shows(Isolation, "the transactions conflict in any order")
    }),
    (CauseKind::WatchDelivery, |it| {
        it.shows(Watch, "the events differ from the writes")
    }),
    (CauseKind::BrokenLease, |it| {
        it.shows(Lease, "no order of grants and expiries fits")
    }),
    (CauseKind::CorruptValue, |it| {
        it.shows(Garbage, "no client had written the value")
    }),
];

/// Why a cause fits a failure.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Support {
    pub(super) fact: String,
    /// Whether the fact points to the cause. Otherwise it only allows it, and a cause without a predicate may fit too.
    #[serde(skip)]
    pub(super) is_decisive: bool,
    /// The cause needs one of these faults, if there are any.
    #[serde(skip)]
    pub(super) faults: Vec<FaultRecord>,
}

impl Support {
    fn new(fact: impl Into<String>, is_decisive: bool) -> Self {
        Self {
            fact: fact.into(),
            is_decisive,
            faults: Vec::new(),
        }
    }
}

/// The input of the predicates.
pub(super) struct Evidence<'a> {
    run: &'a Observations<'a>,
    pub(super) symptom: Symptom,
    pub(super) scope: Scope<'a>,
    /// The files that fit the failure, of those that the power failures in its scope took.
    pub(super) files: Vec<DecisiveFile>,
}

impl<'a> Evidence<'a> {
    pub(super) fn of(run: &'a Observations<'a>) -> Self {
        let (symptom, scope) = run.symptom();
        let mut evidence = Self {
            run,
            symptom,
            scope,
            files: Vec::new(),
        };
        if let Some(outage) = evidence.power_failures().first() {
            let Scope {
                writes, nodes, to, ..
            } = &evidence.scope;
            let acknowledged = writes.first().and_then(|write| write.completed_at());
            let clues = Clues {
                since: Nanos(outage.record.from_ns),
                writes: acknowledged.zip(writes.last().map(|write| write.invoked_at())),
                node: nodes.first().filter(|_| nodes.len() == 1).map(String::as_str),
                errors: &run.errors,
            };
            evidence.files = decisive_files(run.history, *to, clues);
        }
        evidence
    }

    fn is_node_failure(&self) -> bool {
        matches!(self.symptom, FailedStart | Crash | Outage)
    }

    /// Whether the loss of some state would explain the symptom.
    fn may_be_loss(&self) -> bool {
        !matches!(
            self.symptom,
            AppliedTwice | FailedButApplied | Garbage | Watch | Stale
        )
    }

    /// The restarts at which the state can have gone wrong.
    fn restarts(&self) -> Vec<&'a Injection> {
        if self.is_node_failure() || self.symptom == Garbage {
            self.scope
                .faults
                .iter()
                .copied()
                .filter(|it| it.stops_nodes())
                .collect()
        } else {
            self.scope
                .restarts
                .iter()
                .copied()
                .filter(|_| self.may_be_loss())
                .collect()
        }
    }

    pub(super) fn power_failures(&self) -> Vec<&'a Injection> {
        let restarts = self.restarts().into_iter();
        restarts
            .filter(|it| it.harm == Harm::PowerFailure && self.can_blame(it))
            .collect()
    }

    fn is_tied(&self) -> bool {
        self.symptom == Lost && !self.scope.tied.is_empty()
    }

    /// Lost writes that cluster at some faults exclude the others.
    fn can_blame(&self, fault: &Injection) -> bool {
        !self.is_tied() || self.scope.tied.iter().any(|tied| tied.record == fault.record)
    }

    fn shows(&self, symptom: Symptom, fact: &str) -> Option<Support> {
        (self.symptom == symptom).then(|| Support::new(fact, true))
    }

    /// Support for a cause that needs one of `faults`.
    fn after(&self, faults: impl IntoIterator<Item = &'a Injection>) -> Option<Support> {
        let faults = faults.into_iter().filter(|it| self.can_blame(it));
        let faults: Vec<_> = faults.map(|it| it.record.clone()).collect();
        let (name, at) = faults.first().map(|it| (it.plain_family(), Nanos(it.from_ns)))?;
        let fact = match (self.symptom, self.scope.revision) {
            (_, Some(revision)) => &format!("revision {revision} was returned twice, across"),
            _ if self.is_tied() => "the lost writes cluster at",
            (FailedStart, _) => "the node failed while it started after",
            _ => "it followed",
        };
        Some(Support {
            fact: format!("{fact} the {name} fault at {at}"),
            is_decisive: self.is_tied(),
            faults,
        })
    }

    /// What ties a lost file to the failure, if anything does. A correct system loses files too.
    fn link(&self, DecisiveFile { file, .. }: &DecisiveFile) -> Option<&'static str> {
        if let Some(first) = self.scope.writes.first() {
            let since = Nanos(file.from_ns.max(0) as u64);
            let starts_together = since.0 + IN_FLIGHT_NS >= first.invoked_at().0
                || self.scope.clusters_at(self.run.history, since, |_| true);
            return (self.is_tied() && Some(since) <= first.completed_at() && starts_together)
                .then_some("the lost writes were acknowledged meanwhile");
        }
        // A bad recovery would fail on the file that was being written too.
        let outage = self.power_failures().last()?.record.from_ns as i64;
        let was_in_flight = file.lost == LossKind::Writes && file.from_ns + IN_FLIGHT_NS as i64 >= outage;
        let name = file.path.rsplit('/').next()?.to_lowercase();
        // A short name, such as `log`, occurs in errors by chance.
        let name = if name.len() > 4 { name } else { format!("/{name}") };
        let is_named = self
            .run
            .errors
            .iter()
            .any(|error| error.to_lowercase().contains(&name));
        (self.is_node_failure() && is_named && !was_in_flight).then_some("an error names that file")
    }

    fn has_linked_file(&self) -> bool {
        self.files.iter().any(|file| self.link(file).is_some())
    }

    /// Support for a cause that needs a file to be lost in one of these ways.
    fn lost_file(&self, kinds: &[LossKind]) -> Option<Support> {
        let is_linked = self.has_linked_file();
        let fits = |it: &&DecisiveFile| kinds.contains(&it.file.lost) && self.link(it).is_some() == is_linked;
        let files: Vec<_> = self.files.iter().filter(fits).collect();
        let mut facts: Vec<String> = files.iter().map(|it| it.sentence()).collect();
        facts.extend(self.link(files.first()?).map(str::to_owned));
        Some(Support {
            fact: facts.join("; "),
            is_decisive: is_linked,
            ..self.after(self.power_failures())?
        })
    }

    /// A write that appeared later, and that an undisturbed leader missed. That cannot be replication lag.
    fn missed_by_leader(&self) -> Option<&MissedWrite<'a>> {
        let timeline = self.run.timeline;
        self.run.with_fate(Fate::Hidden).find(|missed| {
            let (from, read) = (missed.write.invoked_at(), missed.first_miss);
            let to = read.completed_at().unwrap_or(from);
            timeline.size > 1
                && timeline.leader_at(from).is_some_and(|leader| {
                    Some(&*leader.node) == read.node()
                        && Some(leader) == timeline.leader_at(Nanos(to.0 + LEADER_LAG_NS))
                        && Scope::of_nodes(timeline, read.node(), from, to).is_quiet()
                })
        })
    }
}

fn unsynced_data(it: &Evidence<'_>) -> Option<Support> {
    // Older histories do not list the lost files.
    if disk_losses(it.run.history).is_empty() {
        return it.after(it.power_failures());
    }
    // Acknowledged writes are torn only if they were not synced.
    if it.is_tied() && it.has_linked_file() {
        return it.lost_file(&[LossKind::File, LossKind::Writes, LossKind::Torn]);
    }
    it.lost_file(&[LossKind::File, LossKind::Writes])
}

fn unsynced_name(it: &Evidence<'_>) -> Option<Support> {
    it.lost_file(&[LossKind::Rename, LossKind::Name, LossKind::Deletion])
}

fn torn_write(it: &Evidence<'_>) -> Option<Support> {
    it.lost_file(&[LossKind::Torn])
        .filter(|_| !(it.is_tied() && it.has_linked_file()))
}

fn ignored_disk_error(it: &Evidence<'_>) -> Option<Support> {
    let errors = it.scope.with_harm(Harm::DiskError).filter(|_| it.may_be_loss());
    it.lost_file(&[LossKind::FailedSync]).or_else(|| it.after(errors))
}

fn damaged_file(it: &Evidence<'_>) -> Option<Support> {
    let mut support = it.after(it.scope.with_harm(Harm::Damage))?;
    support.is_decisive |= it.symptom == FailedStart;
    (it.may_be_loss() || it.symptom == Garbage).then_some(support)
}

fn bad_recovery(it: &Evidence<'_>) -> Option<Support> {
    let mut support = it.after(it.restarts())?;
    support.is_decisive |= it.symptom == FailedStart;
    (!it.has_linked_file()).then_some(support)
}

fn lost_in_failover(it: &Evidence<'_>) -> Option<Support> {
    let Scope {
        from,
        to,
        writes,
        takeovers,
        restarts,
        ..
    } = &it.scope;
    let timeline = it.run.timeline;
    let leaders = timeline.leader_at(*from).zip(timeline.leader_at(*to));
    let change = leaders.filter(|(old, new)| old.node != new.node);
    let change = change.map(|(old, new)| format!("{} took over from {}", new.node, old.node));
    let cut_off = writes
        .iter()
        .find(|write| timeline.is_cut_off(**write))
        .and_then(|write| write.node());
    let cut_off = cut_off.map(|node| format!("{node} acknowledged writes while it was cut off"));
    let support = match (it.after(takeovers.iter().copied()), cut_off.or(change)) {
        (Some(support), Some(fact)) => Support {
            fact: format!("{}; {fact}", support.fact),
            ..support
        },
        (Some(support), None) => Support {
            is_decisive: false,
            ..support
        },
        (None, fact) => Support::new(fact.filter(|_| restarts.is_empty() && !it.is_tied())?, false),
    };
    (it.may_be_loss() && !it.is_node_failure() && !it.has_linked_file()).then_some(support)
}

fn admin_operation(it: &Evidence<'_>) -> Option<Support> {
    let faults = it.scope.faults.iter().copied();
    let faults = faults
        .filter(|it| it.harm == Harm::Administration || matches!(&*it.record.kind, "upgrade" | "downgrade"));
    match it.symptom {
        // A node that was removed may go on serving, in a group of its own.
        Stale => it.after(faults.filter(|it| it.record.kind == "membership")),
        Lost | Missing | Other => match it.run.operator().filter(|_| !it.is_tied()) {
            // Its actions go on in every experiment, so this cause must not depend on a fault.
            Some(role) => Some(Support::new(
                format!("the role `{role}` performs an operator's actions during the whole run"),
                false,
            )),
            None => it.after(faults),
        },
        _ => it.after(faults).filter(|_| it.is_node_failure()),
    }
}

fn clock_dependence(it: &Evidence<'_>) -> Option<Support> {
    it.after(it.scope.with_harm(Harm::Clock))
        .filter(|_| matches!(it.symptom, Lost | Missing | Lease | RacingCas | Other))
}

fn dropped_write(it: &Evidence<'_>) -> Option<Support> {
    let fact = match it.scope.is_quiet() {
        true => "no fault stopped or cut off the nodes involved",
        false => "nothing shows that it needs a fault",
    };
    // A write with a reused revision may have gone to a second copy of its key.
    let is_decisive =
        it.symptom == Lost && it.scope.is_quiet() && !it.run.has_finding(IncidentKind::RevisionReused);
    (matches!(it.symptom, Lost | Missing) && !it.is_tied()).then(|| Support::new(fact, is_decisive))
}

fn early_acknowledgement(it: &Evidence<'_>) -> Option<Support> {
    let write = describe(it.missed_by_leader()?.write);
    it.shows(
        Stale,
        &format!("the leader itself missed {write}, which appeared later"),
    )
}

fn stale_read(it: &Evidence<'_>) -> Option<Support> {
    match it.symptom {
        Missing => Some(Support::new(
            "no later read shows whether the write still existed",
            false,
        )),
        Stale if it.missed_by_leader().is_some() => None,
        // A node that merely lags returns a prefix.
        Stale if it.run.with_fate(Fate::Hidden).any(|missed| missed.left_gap) => {
            Some(Support::new("the writes appeared later, but out of order", false))
        }
        Stale
            if it
                .run
                .proof
                .iter()
                .any(|operation| it.run.timeline.is_isolated(*operation)) =>
        {
            it.shows(
                Stale,
                "the write still existed, and a node had been paused or cut off",
            )
        }
        _ => it.shows(Stale, "the write still existed after the read"),
    }
}

fn replica_divergence(it: &Evidence<'_>) -> Option<Support> {
    let mut support = it.shows(
        Diverged,
        "the nodes returned states that do not follow from each other",
    )?;
    if it.run.has_finding(IncidentKind::Divergence) {
        support.fact = "state hashes differ at the same log index".to_owned();
    } else if let Some(skip) = it.run.skipped_write() {
        support.fact = format!("a node had later revisions, but not {}", describe(skip.write));
    } else if it.run.with_fate(Fate::Diverged).next().is_some() && !it.run.has_overtaken_write() {
        support = Support::new(
            "some nodes ended without writes that others have, and may still have been catching up",
            false,
        );
    }
    (it.run.timeline.size > 1).then_some(support)
}

fn non_atomic_cas(it: &Evidence<'_>) -> Option<Support> {
    let support = it.shows(
        RacingCas,
        "a cas succeeded on a value that an overlapping write had replaced",
    )?;
    // Racing writes to one copy of a key would still get a revision each.
    Some(Support {
        is_decisive: !it.run.has_finding(IncidentKind::RevisionReused),
        ..support
    })
}
