//! Finds the fault behind lost writes or a failed node, and the kind of bug that it exposes.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation};

use super::cause::CauseKind;
use super::disk_loss::LossKind;
use super::faults::FaultRecord;
use super::lost_file::{Clues, DecisiveFile, decisive_files, disk_losses};
use super::timeline::{Harm, Injection, Timeline};

/// How long after its end a fault can still cause a failure, in nanoseconds: elections and restarts take time.
pub(super) const AFTERMATH_NS: u64 = 3_000_000_000;
/// How long before a power failure an acknowledged write may still have been on its way to a file, in nanoseconds.
const IN_FLIGHT_NS: u64 = 250_000_000;

/// A cause, with the fault and the files that point to it.
#[derive(Debug, Clone)]
pub(super) struct Blame {
    pub(super) cause: CauseKind,
    pub(super) fault: Option<FaultRecord>,
    pub(super) files: Vec<DecisiveFile>,
    /// The evidence, or why it is inconclusive.
    pub(super) reason: Option<String>,
}

impl Blame {
    pub(super) fn of(cause: CauseKind) -> Self {
        Self {
            cause,
            fault: None,
            files: Vec::new(),
            reason: None,
        }
    }

    pub(super) fn on(cause: CauseKind, fault: &Injection) -> Self {
        Self {
            fault: Some(fault.record.clone()),
            ..Self::of(cause)
        }
    }

    pub(super) fn because(self, reason: impl Into<String>) -> Self {
        Self {
            reason: Some(reason.into()),
            ..self
        }
    }

    pub(super) fn cannot_tell(reason: impl Into<String>) -> Self {
        Self::of(CauseKind::CannotTell).because(reason)
    }
}

/// Writes that disappeared together.
#[derive(Debug, Clone, Copy)]
pub(super) struct Disappearance<'a> {
    pub(super) first_write: Operation<'a>,
    pub(super) last_write: Operation<'a>,
    /// When the system last had them, or when the last of them was invoked.
    pub(super) present_at: Nanos,
    /// When a read showed that they were gone.
    pub(super) missed_at: Nanos,
}

/// Attributes the loss to the faults between the writes and the first read that missed them, never to later ones.
pub(super) fn lost_writes(history: &History, timeline: &Timeline<'_>, loss: Disappearance<'_>) -> Blame {
    let (from, to) = (loss.present_at.min(loss.missed_at), loss.missed_at);
    let during: Vec<&Injection> = timeline
        .faults
        .iter()
        .filter(|fault| fault.overlaps(from, to))
        .collect();
    let first = |harm: Harm| during.iter().copied().find(|fault| fault.harm == harm);
    // A node that was already down when the write was made cannot have lost it. So ignore the faults that began well
    // before the write, unless they stopped a majority.
    let stops: Vec<&Injection> = (during.iter().copied())
        .filter(|fault| fault.stops_nodes())
        .filter(|fault| {
            fault.record.from_ns + IN_FLIGHT_NS >= from.0 || timeline.is_majority(fault.nodes.len())
        })
        .collect();
    let (before, after) = (
        timeline.leader_at(loss.last_write.invoked_at()),
        timeline.leader_at(to),
    );
    let hits_leader = |fault: &Injection| before.is_some_and(|leader| fault.nodes.contains(&leader.node));
    let same_leader = before
        .zip(after)
        .is_some_and(|(before, after)| before.node == after.node);
    // Whether these faults can have erased a write: together they hit a majority, or one of them restarted the leader
    // and it still leads.
    let erases = |faults: &[&Injection]| {
        let nodes: BTreeSet<&String> = faults.iter().flat_map(|fault| &fault.nodes).collect();
        let leader_is_back = |fault: &&Injection| {
            same_leader && hits_leader(fault) && fault.record.to_ns.is_some_and(|end| end <= to.0)
        };
        timeline.is_majority(nodes.len()) || faults.iter().any(leader_is_back)
    };

    // Damage after the first write can explain a loss that shows much later, when the system next relies on that node.
    let mut damages = timeline.faults.iter().filter(|fault| fault.harm == Harm::Damage);
    if let Some(damage) = damages.rfind(|fault| fault.overlaps(loss.first_write.invoked_at(), to)) {
        return Blame::on(CauseKind::DamagedFile, damage);
    }
    let outages: Vec<&Injection> = stops
        .iter()
        .copied()
        .filter(|fault| fault.harm == Harm::PowerFailure)
        .collect();
    if erases(&outages) {
        return power_failure(history, outages[0], loss);
    }
    if erases(&stops) {
        let failing = (timeline.faults.iter()).find(|fault| {
            fault.harm == Harm::DiskError && fault.overlaps(loss.first_write.invoked_at(), from)
        });
        return failing.map_or_else(
            || Blame::on(CauseKind::BadRecovery, stops[0]),
            |fault| Blame::on(CauseKind::IgnoredDiskError, fault),
        );
    }
    let removes_writer = |fault: &&Injection| {
        let hits_writer = loss
            .last_write
            .node()
            .is_some_and(|node| fault.nodes.contains(node));
        let isolates = fault.harm == Harm::Isolation;
        (isolates || fault.stops_nodes())
            && (before.is_none() || hits_leader(fault) || isolates && (hits_writer || !same_leader))
    };
    if let Some(fault) = during.iter().copied().find(removes_writer) {
        return Blame::on(CauseKind::LostInFailover, fault);
    }
    if before != after && before.is_some() && first(Harm::Administration).is_none() {
        return Blame::of(CauseKind::LostInFailover);
    }
    without_failover(timeline, from, to)
}

/// Explains writes that were lost without a restart or failover of the nodes that had them.
fn without_failover(timeline: &Timeline<'_>, from: Nanos, to: Nanos) -> Blame {
    let since = Nanos(from.0.saturating_sub(AFTERMATH_NS));
    let near: Vec<&Injection> = (timeline.faults.iter())
        .filter(|fault| fault.harm != Harm::Slowness && fault.overlaps(since, to))
        .collect();
    let cause_of = |fault: &Injection| match fault.harm {
        Harm::Clock => Some(CauseKind::ClockDependence),
        Harm::Administration => Some(CauseKind::AdminOperation),
        Harm::DiskError => Some(CauseKind::IgnoredDiskError),
        Harm::Damage => Some(CauseKind::DamagedFile),
        _ => None,
    };
    let suspects: Vec<_> = near
        .iter()
        .filter_map(|fault| Some((cause_of(fault)?, *fault)))
        .collect();
    match suspects.last() {
        Some((cause, fault)) if suspects.iter().all(|(other, _)| other == cause) => Blame::on(*cause, fault),
        None if near.is_empty() => Blame::of(CauseKind::DroppedWrite),
        _ => Blame::cannot_tell(format!(
            "writes were lost, either on the normal request path or as a late effect of {}",
            kinds(&near)
        )),
    }
}

fn power_failure(history: &History, fault: &Injection, loss: Disappearance<'_>) -> Blame {
    let acknowledged = loss.first_write.completed_at().unwrap_or(loss.present_at);
    let clues = Clues {
        since: Nanos(fault.record.from_ns),
        writes: Some((acknowledged, loss.last_write.invoked_at())),
        ..Clues::default()
    };
    let files = decisive_files(history, loss.missed_at, clues);
    let cause = match files.first().map(|decisive| decisive.file.lost) {
        Some(LossKind::FailedSync) => CauseKind::IgnoredDiskError,
        Some(LossKind::Rename | LossKind::Name) => CauseKind::UnsyncedName,
        None if acknowledged.0 + IN_FLIGHT_NS < fault.record.from_ns && !disk_losses(history).is_empty() => {
            return Blame::on(CauseKind::BadRecovery, fault)
                .because("no file had unsynced data from the time of the first lost write");
        }
        _ => CauseKind::UnsyncedData,
    };
    Blame {
        files,
        ..Blame::on(cause, fault)
    }
}

/// Attributes a failure at `at`, such as a crash or an outage, to the faults since `from`, or else to the last
/// earlier fault.
pub(super) fn failure(
    history: &History,
    timeline: &Timeline<'_>,
    from: Nanos,
    at: Nanos,
    clues: Clues<'_>,
) -> Blame {
    let earlier = || {
        (timeline.faults.iter()).filter(|fault| fault.record.from_ns <= at.0 && fault.harm != Harm::Slowness)
    };
    let mut near: Vec<&Injection> = earlier().filter(|fault| fault.overlaps(from, at)).collect();
    if near.is_empty() {
        near.extend(earlier().next_back());
    }
    // If a node fails just after a restart, the likely cause is the state that it found on disk.
    let own = near.iter().copied().rfind(|fault| {
        (fault.stops_nodes() || fault.harm == Harm::Damage)
            && clues.node.is_some_and(|node| fault.nodes.contains(node))
    });
    let outage = near
        .iter()
        .copied()
        .rfind(|fault| fault.harm == Harm::PowerFailure);
    if let Some(damage) = earlier().rfind(|fault| fault.harm == Harm::Damage) {
        return Blame::on(CauseKind::DamagedFile, damage);
    }
    if let Some(fault) = own.filter(|fault| fault.harm == Harm::PowerFailure).or(outage) {
        let since = near.iter().find(|fault| fault.harm == Harm::PowerFailure);
        let since = Nanos(since.unwrap_or(&fault).record.from_ns);
        let files = decisive_files(history, at, Clues { since, ..clues });
        let cause_of = |decisive: &DecisiveFile| match decisive.file.lost {
            LossKind::File | LossKind::Writes => CauseKind::UnsyncedData,
            LossKind::Torn => CauseKind::TornWrite,
            LossKind::FailedSync => CauseKind::IgnoredDiskError,
            LossKind::Rename | LossKind::Name | LossKind::Deletion => CauseKind::UnsyncedName,
        };
        // A correct system loses the writes that were about to be synced too, so they are no evidence. That holds
        // even if an error names their file: a bad recovery would fail on the same file.
        let was_in_flight = |decisive: &DecisiveFile| {
            let is_recent = decisive.file.from_ns + IN_FLIGHT_NS as i64 >= since.0 as i64;
            decisive.file.lost == LossKind::Writes && is_recent
        };
        let blame = match files.first().map(cause_of) {
            Some(_) if files.iter().all(was_in_flight) => Blame::on(CauseKind::CannotTell, fault).because(
                "the power failure took only the latest writes. Either the system relied on them, or its recovery \
                 is wrong: try kills alone",
            ),
            Some(cause) if files.iter().all(|other| cause_of(other) == cause) => Blame::on(cause, fault),
            Some(_) => Blame::on(CauseKind::CannotTell, fault)
                .because("the power failure took both unsynced data and unsynced names, and no error names one of the files"),
            None if disk_losses(history).is_empty() => Blame::on(CauseKind::CannotTell, fault)
                .because("the history does not list the files that the power failure took"),
            None => Blame::on(CauseKind::BadRecovery, fault).because("the power failure took no file that holds state"),
        };
        return Blame { files, ..blame };
    }
    let all = |harm: Harm| {
        near.last()
            .copied()
            .filter(|_| near.iter().all(|fault| fault.harm == harm))
    };
    if let Some(fault) = own.or(all(Harm::Restart)) {
        Blame::on(CauseKind::BadRecovery, fault)
    } else if let Some(fault) = all(Harm::Administration) {
        Blame::on(CauseKind::AdminOperation, fault)
    } else if near.is_empty() {
        Blame::cannot_tell("no fault came before it. Start with the nodes' error lines")
    } else {
        Blame::cannot_tell(format!(
            "it followed {}. Start with the nodes' error lines",
            kinds(&near)
        ))
    }
}

/// Lists the kinds of the faults, as in `kill and partition faults`.
fn kinds(faults: &[&Injection]) -> String {
    let kinds: BTreeSet<&str> = faults.iter().map(|fault| &*fault.record.kind).collect();
    format!("{} faults", Vec::from_iter(kinds).join(" and "))
}
