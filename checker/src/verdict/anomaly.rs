//! Transaction anomalies and dependency kinds, with Adya's and Elle's names.

use serde::{Serialize, Serializer};
use strum::IntoEnumIterator;

/// One kind of violation. It displays as Elle's name for it, such as `G-single-realtime`.
///
/// The cycles are Adya's phenomena (Adya 1999, "Weak Consistency", chapter 3). The other kinds are those that Elle
/// (Kingsbury & Alvaro, VLDB 2020, section 5) finds without a graph, and those specific to bank, long-fork, watch
/// and monotonic histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, strum::Display, strum::EnumIter)]
#[strum(serialize_all = "kebab-case")]
pub enum AnomalyKind {
    /// A read returned a value that was never written.
    GarbageRead,
    /// A list holds one element twice although it was appended once.
    DuplicateElements,
    /// The inferred version order of a register has a cycle.
    CyclicVersions,
    /// Neither of two reads of a list is a prefix of the other.
    IncompatibleOrder,
    /// A committed transaction read what an aborted one wrote.
    #[strum(to_string = "G1a")]
    G1a,
    /// A transaction read an intermediate value, which its writer later overwrote in the same transaction.
    #[strum(to_string = "G1b")]
    G1b,
    /// A committed write built on the write of an aborted transaction.
    DirtyUpdate,
    /// A transaction read a value that it wrote only later.
    FutureRead,
    /// A transaction contradicts its own earlier reads and writes, or its appends appear out of order.
    Internal,
    /// A transaction read two different versions of a register, both written by others. Whichever version is newer,
    /// one of the two reads missed it.
    NonRepeatableRead,
    /// Two transactions read one version and both replaced it.
    LostUpdate,
    /// A cycle of dependencies.
    #[strum(to_string = "{0}{1}")]
    Cycle(Shape, Evidence),
    /// No serial order of the transactions explains their reads. Every way of ordering the unordered versions
    /// creates a cycle, though not always the same one.
    #[strum(to_string = "no-serial-order{0}")]
    NoSerialOrder(Evidence),
    /// No assignment of snapshots explains the reads, however the unordered versions are ordered.
    #[strum(to_string = "no-snapshot-order{0}")]
    NoSnapshotOrder(Evidence),
    /// Two reads each saw a write that the other one missed.
    LongFork,
    /// The balances do not add up to the initial total.
    WrongTotal,
    /// An account fell below zero.
    NegativeValue,
    /// An account had no balance.
    NilBalance,
    /// A read showed an account that does not exist, or missed one that does.
    UnexpectedKey,
    /// A watch skipped a change between two that it delivered.
    WatchGap,
    /// A watch delivered a change twice, or delivered one from before its resume point.
    WatchDuplicate,
    /// A watch delivered a change after a later one.
    WatchOrder,
    /// A watch delivered a change that contradicts another watch or the write itself.
    WatchDisagreement,
    /// A process observed an older state than it had observed before.
    NonMonotonic,
    /// A read missed a write that completed before the read was invoked.
    StaleRead,
    /// The order of revisions contradicts real time or the values written.
    RevisionOrder,
}

/// The data dependencies in a cycle, ignoring process and real-time edges.
///
/// The order is Elle's. Within `G0 < G1c` and within `G-single < G-nonadjacent < G2-item`, a model that forbids a
/// later shape also forbids the earlier ones.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Default, strum::Display, strum::EnumIter,
)]
pub enum Shape {
    /// Only write-write (ww) edges: dirty write.
    #[default]
    G0,
    /// Write-write and write-read (wr) edges: circular information flow.
    G1c,
    /// Exactly one read-write (rw) edge: read skew.
    #[strum(to_string = "G-single")]
    GSingle,
    /// Several rw edges, none adjacent. Snapshot isolation forbids this (Cerone & Gotsman 2018).
    #[strum(to_string = "G-nonadjacent")]
    GNonadjacent,
    /// Several rw edges, some adjacent: write skew.
    #[strum(to_string = "G2-item")]
    G2Item,
}

/// The ordering information that a dependency relies on, from weakest to strongest. It displays as the
/// suffix of an anomaly's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Default, strum::Display)]
pub enum Evidence {
    /// Reads and writes alone.
    #[default]
    #[strum(to_string = "")]
    Data,
    /// Also the order of operations within a process.
    #[strum(to_string = "-process")]
    Process,
    /// Also real-time order: one transaction completed before another was invoked.
    #[strum(to_string = "-realtime")]
    Realtime,
}

impl Shape {
    /// Whether every model that forbids `other` also forbids `self`.
    fn implies(self, other: Shape) -> bool {
        match (self, other) {
            (Shape::G0 | Shape::G1c, Shape::G0 | Shape::G1c) => self <= other,
            (Shape::G0 | Shape::G1c, _) | (_, Shape::G0 | Shape::G1c) => false,
            (one, two) => one <= two,
        }
    }
}

impl Evidence {
    /// Every kind, the weakest first.
    pub(crate) const ALL: [Evidence; 3] = [Evidence::Data, Evidence::Process, Evidence::Realtime];

    /// The name of the ordering that a serial order must respect at this level.
    pub(crate) fn respected(self) -> &'static str {
        match self {
            Evidence::Data => "nothing",
            Evidence::Process => "process",
            Evidence::Realtime => "realtime",
        }
    }
}

impl AnomalyKind {
    /// Every kind of anomaly.
    pub(crate) fn all() -> impl Iterator<Item = AnomalyKind> {
        let plain = AnomalyKind::iter().filter(|kind| {
            !matches!(
                kind,
                Self::Cycle(..) | Self::NoSerialOrder(_) | Self::NoSnapshotOrder(_)
            )
        });
        let shapes = Evidence::ALL.into_iter().flat_map(|evidence| {
            let cycles = Shape::iter().map(move |shape| AnomalyKind::Cycle(shape, evidence));
            cycles.chain([
                AnomalyKind::NoSerialOrder(evidence),
                AnomalyKind::NoSnapshotOrder(evidence),
            ])
        });
        plain.chain(shapes)
    }

    /// The kinds that one of Elle's names stands for: `G1` is `G1a`, `G1b` and `G1c`. Histories have no predicates, so
    /// `G2` is `G2-item` and `G-single-item` is `G-single`.
    ///
    /// # Errors
    /// If the checker does not look for such an anomaly in lists and registers.
    pub fn named(name: &str) -> Result<Vec<AnomalyKind>, String> {
        let lower = name.trim().trim_start_matches(':').to_ascii_lowercase();
        let (base, evidence) = [Evidence::Process, Evidence::Realtime]
            .into_iter()
            .find_map(|evidence| Some((lower.strip_suffix(&evidence.to_string())?, evidence)))
            .unwrap_or((lower.as_str(), Evidence::Data));
        let cycle = |shape| AnomalyKind::Cycle(shape, evidence);
        let known = || AnomalyKind::all().filter(|&kind| kind < AnomalyKind::NoSerialOrder(Evidence::Data));
        match base {
            "g1" => Ok(vec![AnomalyKind::G1a, AnomalyKind::G1b, cycle(Shape::G1c)]),
            "g-single-item" => Ok(vec![cycle(Shape::GSingle)]),
            "g-nonadjacent-item" => Ok(vec![cycle(Shape::GNonadjacent)]),
            "g2" | "write-skew" => Ok(vec![cycle(Shape::G2Item)]),
            _ => match known().find(|kind| kind.to_string().eq_ignore_ascii_case(&lower)) {
                Some(kind) => Ok(vec![kind]),
                None => {
                    let plain = known()
                        .filter(|kind| !matches!(kind, AnomalyKind::Cycle(_, on) if *on > Evidence::Data));
                    let names: Vec<String> = plain.map(|kind| kind.to_string()).collect();
                    Err(format!(
                        "unknown anomaly {name:?}; known anomalies: {}, G1, G2; cycles may end in -process or -realtime",
                        names.join(", ")
                    ))
                }
            },
        }
    }

    /// Whether every model that forbids `other` also forbids `self`.
    pub fn implies(self, other: AnomalyKind) -> bool {
        if self == other {
            return true;
        }
        match (self, other) {
            (AnomalyKind::Cycle(shape, evidence), AnomalyKind::Cycle(of, on)) => {
                shape.implies(of) && evidence <= on
            }
            (AnomalyKind::IncompatibleOrder | AnomalyKind::DirtyUpdate, AnomalyKind::G1a) => true,
            (AnomalyKind::FutureRead, AnomalyKind::Cycle(shape, _)) => Shape::G1c.implies(shape),
            (AnomalyKind::LostUpdate, AnomalyKind::Cycle(Shape::G2Item, _)) => true,
            (AnomalyKind::NonRepeatableRead, AnomalyKind::Internal) => true,
            (AnomalyKind::NonRepeatableRead, AnomalyKind::Cycle(shape, _)) => Shape::GSingle.implies(shape),
            (AnomalyKind::NoSerialOrder(evidence), AnomalyKind::Cycle(Shape::G2Item, on)) => evidence <= on,
            (AnomalyKind::NoSnapshotOrder(evidence), AnomalyKind::Cycle(shape, on)) => {
                Shape::GNonadjacent.implies(shape) && evidence <= on
            }
            _ => false,
        }
    }

    /// A one-line description that assumes no knowledge of Adya's terms.
    pub fn meaning(self) -> &'static str {
        match self {
            AnomalyKind::GarbageRead => "a read returned a value that was never written",
            AnomalyKind::DuplicateElements => "an element is in a list twice",
            AnomalyKind::CyclicVersions => "the version order of a register has a cycle",
            AnomalyKind::IncompatibleOrder => "two reads of a list disagree on its order",
            AnomalyKind::G1a => "aborted read: a transaction read what an aborted one wrote",
            AnomalyKind::G1b => {
                "intermediate read: a transaction read what another one wrote and then replaced"
            }
            AnomalyKind::DirtyUpdate => "a committed write builds on an aborted one",
            AnomalyKind::FutureRead => "a transaction read what it wrote only later",
            AnomalyKind::Internal => "a transaction contradicts its own reads and writes",
            AnomalyKind::NonRepeatableRead => {
                "non-repeatable read: a transaction saw a register change while it ran"
            }
            AnomalyKind::LostUpdate => "lost update: two transactions replaced the same version",
            AnomalyKind::Cycle(Shape::GSingle, Evidence::Realtime) => {
                "stale read: a transaction missed what had happened before it began"
            }
            AnomalyKind::Cycle(Shape::GSingle, Evidence::Process) => {
                "a transaction missed what its own process had done or seen before"
            }
            AnomalyKind::Cycle(shape, _) => match shape {
                Shape::G0 => "dirty write: transactions overwrote each other in a cycle",
                Shape::G1c => {
                    "circular information flow: transactions read and overwrote each other in a cycle"
                }
                Shape::GSingle => {
                    "read skew: a transaction saw one part of what another one did and missed another"
                }
                Shape::GNonadjacent => "transactions saw states that cannot all be snapshots of one history",
                Shape::G2Item => "write skew: transactions missed each other's writes in a cycle",
            },
            AnomalyKind::NoSerialOrder(_) => "no order of the transactions explains what they read",
            AnomalyKind::NoSnapshotOrder(_) => "no snapshots explain what the transactions read",
            AnomalyKind::LongFork => "two reads saw two writes in opposite orders",
            AnomalyKind::WrongTotal => "the accounts do not add up",
            AnomalyKind::NegativeValue => "an account fell below zero",
            AnomalyKind::NilBalance => "an account has no balance",
            AnomalyKind::UnexpectedKey => "a read returned the wrong set of accounts",
            AnomalyKind::WatchGap => "a watch skipped a change",
            AnomalyKind::WatchDuplicate => "a watch delivered a change twice",
            AnomalyKind::WatchOrder => "a watch delivered changes out of order",
            AnomalyKind::WatchDisagreement => "a watch contradicts another one, or the write itself",
            AnomalyKind::RevisionOrder => {
                "the order of revisions contradicts real time or the values written"
            }
            AnomalyKind::StaleRead => "a read missed what had completed before it was invoked",
            AnomalyKind::NonMonotonic => "a process saw less than it had seen before",
        }
    }
}

impl Serialize for AnomalyKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Why one transaction precedes another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
#[serde(into = "&str")]
pub enum Relation {
    /// The later transaction overwrote, directly or indirectly, a version that the earlier one wrote.
    Ww,
    /// The later transaction read a version that the earlier one wrote.
    Wr,
    /// The later transaction overwrote, directly or indirectly, a version that the earlier one read.
    Rw,
    /// The same process ran both, in this order.
    Process,
    /// The earlier transaction completed before the later one was invoked.
    Realtime,
}

impl Relation {
    /// Its short name.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}
