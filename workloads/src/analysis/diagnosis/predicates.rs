//! One predicate for each cause. It returns the fact that supports its cause, or `None` if the facts exclude it.
//!
//! All predicates are evaluated, so their order does not matter. A cause must say more than the anomaly's name.

use checker::history::Nanos;
use serde::Serialize;

use super::Observations;
use super::scope::{IN_FLIGHT_NS, Scope};
use super::symptom::Symptom::{self, *};
use crate::analysis::cause::CauseKind;
use crate::analysis::disk_loss::LossKind;
use crate::analysis::fates::{Fate, MissedWrite};
use crate::analysis::faults::FaultRecord;
use crate::analysis::lost_file::{Clues, DecisiveFile, decisive_files, disk_losses, is_scratch};
use crate::analysis::timeline::{Harm, Injection};

type Predicate = fn(&Evidence<'_>) -> Option<Support>;

pub(super) const PREDICATES: [(CauseKind, Predicate); 10] = [
    (CauseKind::UnsyncedData, unsynced_data),
    (CauseKind::UnsyncedName, unsynced_name),
    (CauseKind::TornWrite, torn_write),
    (CauseKind::IgnoredDiskError, ignored_disk_error),
    (CauseKind::DamagedFile, damaged_file),
    (CauseKind::BadRecovery, bad_recovery),
    (CauseKind::LostInFailover, lost_in_failover),
    (CauseKind::AdminOperation, admin_operation),
    (CauseKind::ClockDependence, clock_dependence),
    (CauseKind::StaleRead, stale_read),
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

    /// Whether the loss of some state would explain the symptom.
    fn may_be_loss(&self) -> bool {
        !matches!(
            self.symptom,
            AppliedTwice | FailedButApplied | Garbage | Watch | Stale
        )
    }

    /// The restarts at which the state can have gone wrong.
    fn restarts(&self) -> Vec<&'a Injection> {
        if self.symptom.is_node_failure() || self.symptom == Garbage {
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
        let was_in_flight = matches!(file.lost, LossKind::Writes | LossKind::Torn)
            && file.from_ns + IN_FLIGHT_NS as i64 >= outage;
        let name = file.path.rsplit('/').next()?.to_lowercase();
        // A short name, such as `log`, occurs in errors by chance.
        let name = if name.len() > 4 { name } else { format!("/{name}") };
        let is_named = self
            .run
            .errors
            .iter()
            .map(|error| error.to_lowercase())
            // A sync does not help against a file that is in the way.
            .any(|error| error.contains(&name) && !error.contains(" exists") && !is_scratch(&file.path));
        (self.symptom.is_node_failure() && is_named && !was_in_flight).then_some("an error names that file")
    }

    fn has_linked_file(&self) -> bool {
        self.files.iter().any(|file| self.link(file).is_some())
    }

    /// Whether a lost file excludes other causes. It may be a mere access log, if a synced file can hold the lost writes.
    fn is_explained_by_file(&self) -> bool {
        let last = self.scope.writes.last().map(|it| it.invoked_at().0 as i64);
        let has_rival = |DecisiveFile { file, .. }: &DecisiveFile| {
            matches!(file.lost, LossKind::File | LossKind::Writes | LossKind::Torn)
                && last.is_some()
                && file.synced_elsewhere_ns >= last
        };
        self.files
            .iter()
            .any(|it| self.link(it).is_some() && !has_rival(it))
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
    (!it.is_explained_by_file()).then_some(support)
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
    (it.may_be_loss() && !it.symptom.is_node_failure() && !it.is_explained_by_file()).then_some(support)
}

fn admin_operation(it: &Evidence<'_>) -> Option<Support> {
    let faults = it.scope.faults.iter().copied();
    let faults = faults
        .filter(|it| it.harm == Harm::Administration || matches!(&*it.record.kind, "upgrade" | "downgrade"));
    match it.symptom {
        // A node that was removed may go on serving, in a group of its own.
        Stale => it.after(faults.filter(|it| it.record.kind == "membership")),
        Lost | Missing | Other => it.after(faults),
        _ => it.after(faults).filter(|_| it.symptom.is_node_failure()),
    }
}

fn clock_dependence(it: &Evidence<'_>) -> Option<Support> {
    it.after(it.scope.with_harm(Harm::Clock))
        .filter(|_| matches!(it.symptom, Lost | Missing | Lease | RacingCas | Other))
}

/// A rolled-back write and a diverged replica also return old values, so the node must have been away or have caught up.
fn stale_read(it: &Evidence<'_>) -> Option<Support> {
    let (timeline, hidden) = (it.run.timeline, it.run.with_fate(Fate::Hidden));
    let any = |test: &dyn Fn(&MissedWrite<'_>) -> bool| hidden.clone().any(test);
    let is_away = |missed: &MissedWrite<'_>| timeline.is_isolated(missed.first_miss);
    let leads = |missed: &MissedWrite<'_>| {
        let leader = timeline.leader_at(missed.first_miss.invoked_at());
        !is_away(missed) && leader.is_some_and(|leader| Some(&*leader.node) == missed.first_miss.node())
    };
    let setback = first_setback(it.run);
    let is_before_setback =
        |missed: &MissedWrite<'_>| setback.is_none_or(|(at, _)| missed.first_miss.completed_at() < Some(at));
    let shows = |test: &dyn Fn(&MissedWrite<'_>) -> bool| any(&|it| test(it) && is_before_setback(it));
    let (fact, is_decisive) = match it.symptom {
        _ if it.run.rollback.is_some() => return None,
        Stale if any(&|missed| missed.left_gap) => ("the writes appeared later, but out of order", false),
        Stale if any(&leads) => ("the leader itself missed a write that appeared later", false),
        Stale if shows(&is_away) => ("the node that missed the write had been paused or cut off", true),
        Stale if shows(&|missed| missed.caught_up) => ("a node missed a write, and returned it later", true),
        Stale if let Some((_, fact)) = setback => (fact, false),
        Stale | Missing => ("the reads do not show whether a node was only behind", false),
        _ => return None,
    };
    Some(Support::new(fact, is_decisive))
}

/// The first moment after which a node may have lost state, and the fact that suggests it. Such a node also misses
/// writes until its peers repair it, however long that takes.
fn first_setback(run: &Observations<'_>) -> Option<(Nanos, &'static str)> {
    let restart = |missed: &MissedWrite<'_>| {
        let scope = Scope::between(run.timeline, missed.write, missed.present_at, missed.first_miss);
        let fault = scope.faults.iter().find(|it| it.stops_nodes())?;
        let fact = "a node missed a write after a restart, so a recovery may be at fault";
        Some((Nanos(fault.record.from_ns), fact))
    };
    let retractions = run.missed.iter().filter_map(|missed| missed.retracted_after);
    let retraction = retractions
        .min()
        .map(|at| (at, "a node missed a write that it had returned before"));
    run.missed.iter().filter_map(restart).chain(retraction).min()
}
