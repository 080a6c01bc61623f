//! Consistency models, and the anomalies that each forbids.

mod visibility;

use std::str::FromStr;

use itertools::Itertools;
use serde::Serialize;
use strum::{Display, IntoStaticStr, VariantArray};

use super::anomaly::Evidence::{self, Data, Process, Realtime};
use super::anomaly::{AnomalyKind as Kind, Shape};
pub use visibility::Visibility;

/// A consistency model of transactions, by Elle's names.
///
/// Each has a canonical name (`PL-SI`), and most have a friendly one (`snapshot-isolation`). Both are parsed, and
/// the friendly one is printed. Sources: Adya 1999 for the PL levels, Bailis et al. 2014 for atomic views, Cerone,
/// Bernardi & Gotsman 2015 for read atomic, causal, prefix and parallel snapshot isolation, Daudjee & Salem 2006
/// for the strong (real-time) and strong session (per process) variants.
///
/// Clients can observe whether some serial order explains their results, but not the conflicts or replicas behind
/// it. So view serializability and one-copy serializability (1SR, Bernstein et al. 1987) are aliases of
/// serializability here, and session serializability (Zuikeviciute & Pedone 2008) is an alias of its strong session
/// variant.
///
/// A model here forbids only anomalies that these histories can reveal. For monotonic view, monotonic snapshot
/// read, forward consistent view, update serializable, update atomic and PSI, that is less than their definitions
/// forbid: a failing history violates the model, but a passing one may violate it too. For registers, whose version
/// order is only partly known, the same holds for every model between read uncommitted and consistent view.
/// Read atomic, causal, prefix, snapshot isolation and stronger models are decided exactly.
#[derive(
    Clone, Copy, Debug, Display, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, IntoStaticStr, VariantArray,
)]
#[strum(serialize_all = "kebab-case")]
#[serde(into = "&str")]
#[allow(missing_docs, reason = "the names are those of the papers above")]
pub enum ConsistencyModel {
    ReadUncommitted,
    ReadCommitted,
    MonotonicView,
    MonotonicSnapshotRead,
    CursorStability,
    ConsistentView,
    ForwardConsistentView,
    MonotonicAtomicView,
    ReadAtomic,
    UpdateAtomic,
    #[strum(to_string = "causal-cerone")]
    Causal,
    Prefix,
    ParallelSnapshotIsolation,
    SnapshotIsolation,
    RepeatableRead,
    UpdateSerializable,
    Serializable,
    StrongSessionReadUncommitted,
    StrongSessionReadCommitted,
    StrongSessionSnapshotIsolation,
    StrongSessionSerializable,
    StrongReadUncommitted,
    StrongReadCommitted,
    StrongSnapshotIsolation,
    StrictSerializable,
}

use ConsistencyModel as M;

/// The definition of a consistency model.
struct Rules {
    /// Other accepted names. The first is the canonical one.
    aliases: &'static [&'static str],
    /// The weaker models that this one directly implies.
    implies: &'static [ConsistencyModel],
    /// The anomalies that it forbids in addition to those of the implied models.
    forbids: &'static [Kind],
}

impl ConsistencyModel {
    /// Every model, roughly from the weakest to the strongest.
    pub const ALL: &'static [ConsistencyModel] = Self::VARIANTS;

    /// The friendly name, or the canonical one where there is no other.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Whether every history that satisfies this model satisfies `weaker` too.
    pub fn implies(self, weaker: ConsistencyModel) -> bool {
        self == weaker || self.rules().implies.iter().any(|next| next.implies(weaker))
    }

    /// Whether it orders transactions by real time.
    pub fn is_timed(self) -> bool {
        self.implies(M::StrongReadUncommitted)
    }

    /// Whether a history with such an anomaly cannot satisfy this model.
    pub fn forbids(self, found: Kind) -> bool {
        let rules = self.rules();
        rules.forbids.iter().any(|&kind| found.implies(kind))
            || rules.implies.iter().any(|weaker| weaker.forbids(found))
    }

    /// The model that a history satisfies if some order explains every read and respects the constraints that
    /// `respects` names. That order is of whole transactions or, if `snapshots` is set, of their snapshots and
    /// commits.
    pub(crate) fn of_order(respects: Evidence, snapshots: bool) -> ConsistencyModel {
        match (respects, snapshots) {
            (Data, false) => M::Serializable,
            (Process, false) => M::StrongSessionSerializable,
            (Realtime, false) => M::StrictSerializable,
            (Data, true) => M::SnapshotIsolation,
            (Process, true) => M::StrongSessionSnapshotIsolation,
            (Realtime, true) => M::StrongSnapshotIsolation,
        }
    }

    fn rules(self) -> Rules {
        let (aliases, implies, forbids): (&[&str], &[ConsistencyModel], &[Kind]) = match self {
            M::ReadUncommitted => (
                &["PL-1"],
                &[],
                // Even the weakest model forbids the last three. A history that has one of them is not a history in
                // Adya's sense, where versions are written once and are ordered.
                &[
                    Kind::Cycle(Shape::G0, Data),
                    Kind::DuplicateElements,
                    Kind::CyclicVersions,
                    Kind::GarbageRead,
                ],
            ),
            M::ReadCommitted => (
                &["PL-2"],
                &[M::ReadUncommitted],
                &[Kind::G1a, Kind::G1b, Kind::Cycle(Shape::G1c, Data)],
            ),
            M::MonotonicView => (&["PL-2L"], &[M::ReadCommitted], &[]),
            M::MonotonicSnapshotRead => (&["PL-MSR"], &[M::ReadCommitted], &[]),
            M::CursorStability => (&["PL-CS"], &[M::ReadCommitted], &[Kind::LostUpdate]),
            M::ConsistentView => (
                &["PL-2+"],
                &[M::CursorStability, M::MonotonicView],
                &[Kind::Cycle(Shape::GSingle, Data)],
            ),
            M::ForwardConsistentView => (
                &["PL-FCV"],
                &[M::ConsistentView],
                &[Kind::Cycle(Shape::GSingle, Data)],
            ),
            M::MonotonicAtomicView => (&[], &[M::ReadCommitted], &[]),
            M::ReadAtomic => (
                &[],
                &[M::MonotonicAtomicView],
                &[Kind::Internal, Kind::FutureRead],
            ),
            M::UpdateAtomic => (&["ROLA"], &[M::ReadAtomic], &[Kind::LostUpdate]),
            M::Causal => (&[], &[M::ReadAtomic], &[]),
            M::Prefix => (&[], &[M::Causal], &[Kind::LongFork]),
            M::ParallelSnapshotIsolation => (
                &["PSI"],
                &[M::Causal, M::UpdateAtomic],
                // Under this model transfers are atomically visible and never lost, so the total stays constant and
                // the bank anomalies are forbidden.
                &[
                    Kind::WrongTotal,
                    Kind::NegativeValue,
                    Kind::NilBalance,
                    Kind::UnexpectedKey,
                ],
            ),
            M::SnapshotIsolation => (
                &["PL-SI"],
                &[
                    M::ForwardConsistentView,
                    M::MonotonicSnapshotRead,
                    M::ParallelSnapshotIsolation,
                    M::Prefix,
                ],
                &[Kind::Cycle(Shape::GNonadjacent, Data)],
            ),
            M::RepeatableRead => (
                &["PL-2.99"],
                &[M::CursorStability, M::MonotonicAtomicView],
                &[Kind::Cycle(Shape::G2Item, Data)],
            ),
            M::UpdateSerializable => (&["PL-3U"], &[M::ForwardConsistentView], &[]),
            M::Serializable => (
                &["PL-3", "conflict-serializable", "view-serializable", "1SR"],
                &[M::RepeatableRead, M::UpdateSerializable, M::SnapshotIsolation],
                &[Kind::Cycle(Shape::G2Item, Data)],
            ),
            M::StrongSessionReadUncommitted => (
                &["strong-session-PL-1"],
                &[M::ReadUncommitted],
                &[Kind::Cycle(Shape::G0, Process)],
            ),
            M::StrongSessionReadCommitted => (
                &["strong-session-PL-2"],
                &[M::ReadCommitted, M::StrongSessionReadUncommitted],
                &[Kind::Cycle(Shape::G1c, Process)],
            ),
            M::StrongSessionSnapshotIsolation => (
                &["strong-session-PL-SI"],
                &[M::SnapshotIsolation, M::StrongSessionReadCommitted],
                &[Kind::Cycle(Shape::GNonadjacent, Process), Kind::NonMonotonic],
            ),
            M::StrongSessionSerializable => (
                &["strong-session-PL-3", "session-serializable"],
                &[M::Serializable, M::StrongSessionSnapshotIsolation],
                &[Kind::Cycle(Shape::G2Item, Process)],
            ),
            M::StrongReadUncommitted => (
                &["strong-PL-1"],
                &[M::StrongSessionReadUncommitted],
                &[Kind::Cycle(Shape::G0, Realtime)],
            ),
            M::StrongReadCommitted => (
                &["strong-PL-2"],
                &[M::StrongSessionReadCommitted, M::StrongReadUncommitted],
                &[Kind::Cycle(Shape::G1c, Realtime)],
            ),
            M::StrongSnapshotIsolation => (
                &["strong-PL-SI"],
                &[M::StrongSessionSnapshotIsolation, M::StrongReadCommitted],
                &[
                    Kind::Cycle(Shape::GNonadjacent, Realtime),
                    Kind::StaleRead,
                    Kind::RevisionOrder,
                ],
            ),
            M::StrictSerializable => (
                &["PL-SS", "strong-serializable"],
                &[M::StrongSessionSerializable, M::StrongSnapshotIsolation],
                &[
                    Kind::Cycle(Shape::G2Item, Realtime),
                    // No transactional model covers watches, so they are checked under the strongest one.
                    Kind::WatchGap,
                    Kind::WatchDuplicate,
                    Kind::WatchOrder,
                    Kind::WatchDisagreement,
                ],
            ),
        };
        Rules {
            aliases,
            implies,
            forbids,
        }
    }
}

/// Single-operation models, each with its equivalent when every transaction is one operation on one object.
const OF_OPERATIONS: [(&str, M); 2] = [
    ("linearizable", M::StrictSerializable),
    ("sequential", M::StrongSessionSerializable),
];

/// The note for a valid history of `data_model`, if some of `models` forbid more than the checker looks for.
pub(crate) fn partial_check(data_model: &str, models: &[M], has_witness: bool) -> Option<String> {
    let is_complete = |model: M| match data_model {
        "bank" | "long-fork" => false,
        "list-append" if M::StrongReadCommitted.implies(model) => true,
        "list-append" | "rw-register" if matches!(model, M::ReadAtomic | M::Causal | M::Prefix) => true,
        _ => models
            .iter()
            .any(|other| other.implies(model) && other.implies(M::SnapshotIsolation)),
    };
    let partial = models.iter().filter(|&&model| !is_complete(model));
    let names: Vec<&str> = partial.map(|model| model.as_str()).collect();
    let verb = if names.len() == 1 { "is" } else { "are" };
    let consequence = match has_witness {
        true => "but an order of the transactions proves this history valid",
        false => "so a violation may have gone unnoticed",
    };
    (!names.is_empty()).then(|| {
        format!(
            "{} {verb} only partly checked for {data_model}, {consequence}",
            names.join(" and ")
        )
    })
}

/// The models that these anomalies rule out, split into the weakest ones and the rest. Each of the rest implies one
/// of the weakest.
pub(crate) fn boundary(
    found: &[Kind],
    broken: Option<Visibility>,
) -> (Vec<ConsistencyModel>, Vec<ConsistencyModel>) {
    let ruled_out: Vec<M> = M::ALL
        .iter()
        .copied()
        .filter(|model| {
            found.iter().any(|&kind| model.forbids(kind))
                || broken.is_some_and(|rule| rule.holds_under(*model))
        })
        .collect();
    ruled_out.iter().copied().partition(|model| {
        !ruled_out
            .iter()
            .any(|other| other != model && model.implies(*other))
    })
}

impl FromStr for ConsistencyModel {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let is = |known: &str| known.eq_ignore_ascii_case(name);
        let found = M::ALL
            .iter()
            .copied()
            .find(|model| is(model.as_str()) || model.rules().aliases.iter().any(|alias| is(alias)));
        found.ok_or_else(|| {
            if let Some((single, alike)) = OF_OPERATIONS.iter().find(|(single, _)| is(single)) {
                return format!(
                    "{single} applies to single operations; the equivalent for transactions is {alike}"
                );
            }
            let sessions = Visibility::OF_SESSIONS.map(Visibility::as_str);
            if let Some(single) = sessions.into_iter().chain(["PRAM"]).find(|single| is(single)) {
                return format!(
                    "{single} is not supported here. Check a stronger model that implies it: sequential, or \
                     strong-session-serializable for transactions"
                );
            }
            let known = M::ALL.iter().map(|it| it.as_str()).chain(sessions).join(", ");
            format!("unknown consistency model {name:?}; known models: {known}")
        })
    }
}
