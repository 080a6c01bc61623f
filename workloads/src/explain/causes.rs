//! Determines the cause of a failure. A single run can establish only one kind of cause: unsynced data in a specific
//! file. Any other cause needs experiments, which are further runs that show which faults the failure needs.

use std::collections::BTreeSet;

use checker::history::Nanos;
use nemesis::backend::kubernetes::DELETE_POD;
use serde::Serialize;

use super::Observations;
use super::scope::{IN_FLIGHT_NS, Scope};
use super::symptom::Symptom::{self, *};
use crate::analysis::cause::CauseKind;
use crate::analysis::disk_loss::LossKind;
use crate::analysis::fates::Fate;
use crate::analysis::lost_file::{Clues, DecisiveFile, decisive_files, is_scratch};
use crate::analysis::timeline::{Harm, Injection};
use crate::finding::{fault_kind, includes};

/// A possible cause of the failure. `fact` is the observation that either proves the cause or suggests testing it with
/// an experiment.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Candidate {
    pub(super) cause: CauseKind,
    pub(super) fact: String,
}

/// The evidence for a diagnosis: the run's symptom, and the faults and lost files that may explain it.
pub(super) struct Evidence<'a> {
    run: &'a Observations<'a>,
    pub(super) symptom: Symptom,
    pub(super) scope: Scope<'a>,
    /// The files that were lost in the relevant power failures and could explain the failure.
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

    /// The power failures that could have caused the symptom.
    pub(super) fn power_failures(&self) -> Vec<&'a Injection> {
        let restarts = match self.symptom {
            FailedStart | Crash | Outage | Garbage => &self.scope.faults[..],
            AppliedTwice | FailedButApplied | Watch | Stale => &[],
            _ => &self.scope.restarts,
        };
        let fits = |it: &&Injection| it.harm == Harm::PowerFailure && self.can_blame(it);
        restarts.iter().copied().filter(fits).collect()
    }

    fn is_tied(&self) -> bool {
        self.symptom == Lost && !self.scope.tied.is_empty()
    }

    /// Whether `fault` may be responsible for the failure. If the lost writes cluster around the start of certain
    /// faults (`scope.tied`), all other faults are ruled out.
    fn can_blame(&self, fault: &Injection) -> bool {
        !self.is_tied() || self.scope.tied.iter().any(|tied| tied.record == fault.record)
    }

    /// Returns the fault to blame, if exactly one fault may be responsible and there is evidence against it: either the
    /// lost writes cluster around its start, or a node or the whole system failed after it.
    pub(super) fn only_fault(&self) -> Option<&'a Injection> {
        let faults = self.scope.faults.iter().copied();
        let faults = faults.filter(|it| it.harm != Harm::Slowness && self.can_blame(it));
        match Vec::from_iter(faults)[..] {
            [only] if self.is_tied() || self.symptom.is_node_failure() => Some(only),
            _ => None,
        }
    }

    /// Describes the evidence that links a lost file to the failure, if there is any. The loss alone is not evidence,
    /// because a correct system also loses unsynced files.
    fn link(&self, DecisiveFile { file, .. }: &DecisiveFile) -> Option<&'static str> {
        if let Some(first) = self.scope.writes.first() {
            let since = Nanos(file.from_ns.max(0) as u64);
            let starts_together = since.0 + IN_FLIGHT_NS >= first.invoked_at().0
                || self.scope.clusters_at(self.run.history, since, |_| true);
            return (self.is_tied() && Some(since) <= first.completed_at() && starts_together)
                .then_some("the lost writes were acknowledged meanwhile");
        }
        // Damage to a file that was being written when the power failed does not show a missing sync. A correct system
        // must expect such damage, so the bug may be in its recovery code instead.
        let outage = self.power_failures().last()?.record.from_ns as i64;
        let was_in_flight = matches!(file.lost, LossKind::Writes | LossKind::Torn)
            && file.from_ns + IN_FLIGHT_NS as i64 >= outage;
        let name = file.path.rsplit('/').next()?.to_lowercase();
        // A short name such as `log` can occur in an error by chance, so match it only after a slash.
        let name = if name.len() > 4 { name } else { format!("/{name}") };
        let is_named = self
            .run
            .errors
            .iter()
            .map(|error| error.to_lowercase())
            // Ignore "already exists" errors, which a sync would not have prevented.
            .any(|error| error.contains(&name) && !error.contains(" exists") && !is_scratch(&file.path));
        (self.symptom.is_node_failure() && is_named && !was_in_flight).then_some("an error names that file")
    }

    /// Returns the cause if this run alone proves a missing sync: evidence links the failure to an unsynced file, and
    /// no other fault could have changed the nodes' data.
    pub(super) fn unsynced_file(&self) -> Option<Candidate> {
        let linked = Vec::from_iter(self.files.iter().filter(|it| self.link(it).is_some()));
        let last = self.scope.writes.last().map(|it| it.invoked_at().0 as i64);
        // If the node synced another file after the lost writes, that other file may be where it stores them. The lost
        // file may then be unimportant, such as an access log.
        let is_redundant = |DecisiveFile { file, .. }: &DecisiveFile| {
            matches!(file.lost, LossKind::File | LossKind::Writes | LossKind::Torn)
                && last.is_some()
                && file.synced_elsewhere_ns >= last
        };
        let is_rival = |fault: &&Injection| match fault.harm {
            Harm::Damage | Harm::DiskError | Harm::Administration => self.can_blame(fault),
            Harm::Clock => self.is_tied() && self.can_blame(fault),
            _ => false,
        };
        if linked.iter().all(|it| is_redundant(it)) || self.scope.faults.iter().any(is_rival) {
            return None;
        }
        let causes = linked.iter().map(|it| cause_of_loss(it, self.is_tied()));
        match Vec::from_iter(BTreeSet::from_iter(causes))[..] {
            [cause @ (CauseKind::UnsyncedData | CauseKind::UnsyncedName)] => {
                let facts = linked.iter().map(|it| it.sentence());
                let facts = facts.chain(self.link(linked[0]).map(str::to_owned));
                let fact = Vec::from_iter(facts).join("; ");
                Some(Candidate { cause, fact })
            }
            _ => None,
        }
    }

    pub(super) fn for_experiments(&self) -> Interpreter {
        let (run, scope) = (self.run, &self.scope);
        let [old, new] = [scope.from, scope.to].map(|at| run.timeline.leader_at(at).map(|it| &it.node));
        let is_replaced = old.zip(new).is_some_and(|(old, new)| old != new)
            || scope.writes.iter().any(|it| run.timeline.is_cut_off(*it));
        let actions = (run.conduct.faults.iter()).filter(|it| it.kind == "action");
        let actions = actions
            .map(crate::analysis::FaultRecord::plain_family)
            .filter(|it| *it != DELETE_POD);
        Interpreter {
            symptom: self.symptom,
            has_restart: !scope.restarts.is_empty() && scope.takeovers.is_empty(),
            has_failover: is_replaced && scope.restarts.is_empty() && !scope.takeovers.is_empty(),
            has_isolated_miss: (run.with_fate(Fate::Hidden))
                .any(|it| run.timeline.is_isolated(it.first_miss)),
            actions: actions.map(str::to_owned).collect(),
        }
    }
}

/// Returns the cause that the loss of `file` indicates. If acknowledged writes were lost, a torn file indicates a
/// missing sync: had those writes been synced, tearing could not have affected them.
fn cause_of_loss(file: &DecisiveFile, has_lost_writes: bool) -> CauseKind {
    match file.file.lost {
        LossKind::Torn if !has_lost_writes => CauseKind::TornWrite,
        LossKind::File | LossKind::Writes | LossKind::Torn => CauseKind::UnsyncedData,
        LossKind::Rename | LossKind::Name | LossKind::Deletion => CauseKind::UnsyncedName,
        LossKind::FailedSync => CauseKind::IgnoredDiskError,
    }
}

/// Interprets the results of experiments: given the kinds of fault that a failure needs, determines its possible
/// causes.
#[derive(Debug, Clone)]
pub(super) struct Interpreter {
    symptom: Symptom,
    /// Whether the nodes that held the affected data restarted, and no other node took over from them.
    has_restart: bool,
    /// Whether the leader changed and other nodes took over, without a restart of all nodes that held the data.
    has_failover: bool,
    /// Whether a read at a paused or partitioned node missed a write that the system still had.
    has_isolated_miss: bool,
    /// The names of the run's operator actions.
    actions: BTreeSet<String>,
}

impl Interpreter {
    /// The possible causes, given that the failure needs a fault of this `kind` and does not occur with a weaker one.
    pub(super) fn causes(&self, kind: &str, files: &[DecisiveFile]) -> Vec<CauseKind> {
        use CauseKind::*;
        let cause = match (fault_kind(kind), self.symptom) {
            ("power-failure" | "hold-fsync", _) => {
                return Vec::from_iter(files.iter().map(|it| cause_of_loss(it, self.symptom == Lost)));
            }
            ("torn-write", _) => TornWrite,
            ("damage" | "wipe" | "bit-flip", _) => DamagedFile,
            ("disk-error" | "disk-full", Lost | Diverged) => IgnoredDiskError,
            ("clock", Lost | Lease | RacingCas) => ClockDependence,
            ("membership" | "upgrade" | "downgrade", _) => AdminOperation,
            (name, _) if self.actions.contains(name) => AdminOperation,
            ("kill" | "stop", FailedStart) => BadRecovery,
            ("kill" | "stop", Lost) if self.has_restart => BadRecovery,
            ("kill" | "stop" | "pause" | "partition", Lost) if self.has_failover => LostInFailover,
            ("pause" | "partition", Stale) if self.has_isolated_miss => StaleRead,
            _ => return Vec::new(),
        };
        vec![cause]
    }

    /// Returns the cause if the `needed` kinds of fault all point to the same single cause.
    pub(super) fn cause(&self, needed: &BTreeSet<String>, files: &[DecisiveFile]) -> Option<CauseKind> {
        // Kills, stops, pauses and partitions may only set up a failure or reveal damage that another fault did. They
        // are therefore ignored if the failure also needs any other kind of fault.
        let is_plain = |kind: &&String| matches!(kind.as_str(), "kill" | "stop" | "pause" | "partition");
        let (plain, others): (Vec<_>, Vec<_>) = needed.iter().partition(is_plain);
        let kinds = if others.is_empty() { plain } else { others };
        let each = Vec::from_iter(kinds.iter().map(|kind| self.causes(kind, files)));
        let causes = Vec::from_iter(BTreeSet::from_iter(each.concat()));
        match causes[..] {
            // A file was torn in this run, but the failure also recurs without the `torn-write` fault, when the file's
            // unsynced data is simply dropped. That establishes neither a torn write nor a missing sync.
            [CauseKind::TornWrite] if !needed.contains("torn-write") => None,
            [only] if each.iter().all(|it| !it.is_empty()) => Some(only),
            _ => None,
        }
    }
}

/// Whether one of these kinds of fault drops unsynced data.
pub(super) fn cuts_power(kinds: &BTreeSet<String>) -> bool {
    kinds.iter().any(|kind| includes(kind, "power-failure"))
}
