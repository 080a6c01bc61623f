//! Derives the cause of a failure from experiments, which are further runs that show which faults and files it needs.

use std::collections::{BTreeMap, BTreeSet};

use nemesis::backend::kubernetes::DELETE_POD;
use ordeal_judge::Symptom::*;
use ordeal_judge::fates::Fate;
use ordeal_judge::{Breakage, FileLoss, LossKind, disk_losses};
use ordeal_model::{fault_kind, file_pattern, includes};
use serde::Serialize;

use super::cause::CauseKind;

/// The most lost files that are named.
const MOST_NAMED: usize = 4;

/// The cause of a failure, and the `fact` that establishes it.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Candidate {
    pub(super) cause: CauseKind,
    pub(super) fact: String,
}

/// One path that one or more nodes lost in the same way.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct DecisiveFile {
    nodes: Vec<String>,
    /// The loss on the first of the nodes.
    #[serde(flatten)]
    pub file: FileLoss,
}

impl DecisiveFile {
    pub(super) fn sentence(&self) -> String {
        format!("{}: {}", self.nodes.join(", "), self.file.sentence())
    }
}

/// The cause, if the `needed` kinds of fault all point to one, and the losses of the files with the pattern `file`.
pub(super) fn shown(
    failure: &Breakage<'_>,
    needed: &BTreeSet<String>,
    file: Option<&str>,
) -> (Option<Candidate>, Vec<DecisiveFile>) {
    let mut files = losses(failure);
    let cuts_power = needed.iter().any(|kind| includes(kind, "power-failure"));
    files.retain(|it| cuts_power && file.is_none_or(|file| file == file_pattern(&it.file.path)));
    // Kills, stops, pauses and partitions may only set up a failure or reveal damage that another fault did. They are
    // therefore ignored if the failure also needs any other kind of fault.
    let is_plain = |kind: &&String| matches!(kind.as_str(), "kill" | "stop" | "pause" | "partition");
    let (plain, others): (Vec<_>, Vec<_>) = needed.iter().partition(is_plain);
    let kinds = if others.is_empty() { plain } else { others };
    let each = Vec::from_iter(kinds.iter().map(|kind| causes(failure, kind, &files)));
    let cause = match Vec::from_iter(BTreeSet::from_iter(each.concat()))[..] {
        // A file was torn in this run, but the failure also recurs when the file's unsynced data is simply dropped.
        // That establishes neither a torn write nor a missing sync.
        [CauseKind::TornWrite] if !needed.contains("torn-write") => None,
        [only] if each.iter().all(|it| !it.is_empty()) => Some(only),
        _ => None,
    };
    files.truncate(file.map_or(0, |_| MOST_NAMED));
    let kinds = Vec::from_iter(needed.iter().map(String::as_str)).join(" and ");
    let named = String::from_iter(files.iter().map(|it| format!("; {}", it.sentence())));
    let fact = format!("experiments show that it needs {kinds}{named}");
    (cause.map(|cause| Candidate { cause, fact }), files)
}

/// What each node lost in its last power failure before the failure.
fn losses(failure: &Breakage<'_>) -> Vec<DecisiveFile> {
    let earlier = disk_losses(failure.run.history)
        .into_iter()
        .filter(|(at, _)| *at <= failure.scope.to);
    let by_node = BTreeMap::from_iter(earlier.map(|(_, loss)| (loss.node, loss.files)));
    let mut files = BTreeMap::new();
    for (node, lost) in by_node {
        for file in lost {
            let (key, nodes) = ((file.path.clone(), file.lost), Vec::new());
            files
                .entry(key)
                .or_insert(DecisiveFile { nodes, file })
                .nodes
                .push(node.clone());
        }
    }
    files.into_values().collect()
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

/// The possible causes, given that the failure needs a fault of this `kind` and does not occur with a weaker one.
fn causes(failure: &Breakage<'_>, kind: &str, files: &[DecisiveFile]) -> Vec<CauseKind> {
    use CauseKind::*;
    let (run, scope) = (&failure.run, &failure.scope);
    let [old, new] = [scope.from, scope.to].map(|at| run.timeline.leader_at(at).map(|it| &it.node));
    let is_replaced = old.zip(new).is_some_and(|(old, new)| old != new)
        || scope.writes.iter().any(|it| run.timeline.is_cut_off(*it));
    let has_restart = !scope.restarts.is_empty() && scope.takeovers.is_empty();
    let has_failover = is_replaced && scope.restarts.is_empty() && !scope.takeovers.is_empty();
    let has_isolated_miss = (run.with_fate(Fate::Hidden)).any(|it| run.timeline.is_isolated(it.first_miss));
    let is_action = |name: &str| {
        name != DELETE_POD
            && (run.conduct.faults.iter()).any(|it| it.kind == "action" && it.plain_family() == name)
    };
    let cause = match (fault_kind(kind), failure.symptom) {
        ("power-failure" | "hold-fsync", symptom) => {
            return Vec::from_iter(files.iter().map(|it| cause_of_loss(it, symptom == Lost)));
        }
        ("torn-write", _) => TornWrite,
        ("damage" | "wipe" | "bit-flip", _) => DamagedFile,
        ("disk-error" | "disk-full", Lost | Diverged) => IgnoredDiskError,
        ("clock", Lost | Lease | RacingCas) => ClockDependence,
        ("membership" | "upgrade" | "downgrade", _) => AdminOperation,
        (name, _) if is_action(name) => AdminOperation,
        ("kill" | "stop", FailedStart) => BadRecovery,
        ("kill" | "stop", Lost) if has_restart => BadRecovery,
        ("kill" | "stop" | "pause" | "partition", Lost) if has_failover => LostInFailover,
        ("pause" | "partition", Stale) if has_isolated_miss => StaleRead,
        _ => return Vec::new(),
    };
    vec![cause]
}
