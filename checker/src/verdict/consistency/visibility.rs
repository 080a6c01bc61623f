//! The consistency models that say which writes a read must see.

use serde::Serialize;

use super::ConsistencyModel;
use crate::verdict::{Anomaly, AnomalyKind, Evidence};

/// A rule for the transactions that are *visible* to a read.
///
/// A history satisfies it if there is one commit order in which no read returns an older version than a visible
/// transaction wrote (Biswas & Enea 2019, "On the complexity of checking transactional consistency"). In that order a
/// write precedes its readers. A session is a process; nothing has to follow an indeterminate transaction in it.
///
/// Read your writes and monotonic reads need no common order: each session may order the writes of a key in its own way,
/// as long as it keeps the order of each writer (Terry et al. 1994; both follow from PRAM).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
#[serde(into = "&str")]
pub enum Visibility {
    /// Those that the reader has read from so far.
    #[strum(to_string = "monotonic-atomic-view")]
    MonotonicAtomic,
    /// Those that the reader reads from.
    ReadAtomic,
    /// Those that it reads from, directly or through others.
    #[strum(to_string = "causal-cerone")]
    Transitive,
    /// Those that it reads from, and the earlier ones of its session.
    #[strum(to_string = "strong-session-read-atomic")]
    SessionReadAtomic,
    /// Those that precede it through any chain of reads and sessions.
    Causal,
    /// The earlier ones of its session.
    ReadYourWrites,
    /// Those from which its session has read the same key.
    MonotonicReads,
    /// Those that came earlier in the session of one that its session has read from.
    MonotonicWrites,
    /// Those that had been read in the session of one that its session has read from, and so on.
    WritesFollowReads,
}

use Visibility as V;

impl Visibility {
    /// The rules that involve sessions. The others have a [`ConsistencyModel`].
    pub const OF_SESSIONS: [Visibility; 6] = [
        V::Causal,
        V::SessionReadAtomic,
        V::ReadYourWrites,
        V::MonotonicReads,
        V::MonotonicWrites,
        V::WritesFollowReads,
    ];

    /// The released kind that contains the violations of the rules without sessions: no snapshots explain them. If
    /// [`Self::required_by`] returns a rule, they are the only cases of this kind that the checker looks for.
    pub(crate) const KIND: AnomalyKind = AnomalyKind::NoSnapshotOrder(Evidence::Data);

    /// The name of its consistency model.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// The rule that defines the consistency model of this name.
    pub fn named(name: &str) -> Option<Visibility> {
        let mut all = V::OF_SESSIONS.into_iter().chain([V::ReadAtomic, V::Transitive]);
        all.find(|rule| rule.as_str().eq_ignore_ascii_case(name))
    }

    /// Whether the commit order must keep the order of each session.
    pub fn has_sessions(self) -> bool {
        V::OF_SESSIONS.contains(&self)
    }

    /// Whether the rule applies to each key separately. Session order then holds only between transactions that share a
    /// key, and each session may see that key's writes in its own order.
    pub(crate) fn is_per_key(self) -> bool {
        matches!(self, V::ReadYourWrites | V::MonotonicReads)
    }

    /// Whether all reads of a transaction see the same transactions.
    pub(crate) fn is_atomic(self) -> bool {
        matches!(
            self,
            V::ReadAtomic | V::Transitive | V::SessionReadAtomic | V::Causal
        )
    }

    /// The model whose anomalies are forbidden too.
    pub(crate) fn base(self) -> ConsistencyModel {
        match self.is_atomic() {
            true => ConsistencyModel::ReadAtomic,
            false => ConsistencyModel::ReadCommitted,
        }
    }

    /// Rules that this one implies, and whose violations are reported in preference to its own.
    pub(crate) fn simpler(self) -> &'static [Visibility] {
        match self {
            V::Transitive => &[V::ReadAtomic],
            V::SessionReadAtomic => &[V::ReadYourWrites],
            V::Causal => &[V::ReadYourWrites, V::MonotonicReads, V::ReadAtomic],
            _ => &[],
        }
    }

    /// The name and the meaning of a violation.
    pub(crate) fn violation(self) -> (Anomaly, &'static str) {
        match self {
            V::MonotonicAtomic | V::ReadAtomic | V::SessionReadAtomic => (
                Anomaly::FracturedRead,
                "fractured read: a transaction saw only some of another one's writes",
            ),
            V::Transitive | V::Causal | V::WritesFollowReads => (
                Anomaly::CausalityViolation,
                "causality violation: an effect was seen without its cause",
            ),
            V::ReadYourWrites => (Anomaly::MissedOwnWrite, "a process missed its own write"),
            V::MonotonicReads => (
                Anomaly::ReadsGoBackwards,
                "a process read an older value than it had read before",
            ),
            V::MonotonicWrites => (
                Anomaly::WritesOutOfOrder,
                "the writes of one process were seen out of order",
            ),
        }
    }

    /// The rule that these models need checked, unless their search for an order covers it.
    pub(crate) fn required_by(data_model: &str, models: &[ConsistencyModel]) -> Option<Visibility> {
        matches!(data_model, "list-append" | "rw-register").then_some(())?;
        let mut rules = [V::Transitive, V::ReadAtomic, V::MonotonicAtomic].into_iter();
        let rule = rules.find(|rule| models.iter().any(|&model| rule.holds_under(model)));
        rule.filter(|_| !models.iter().any(|model| model.forbids(V::KIND)))
    }

    pub(crate) fn holds_under(self, model: ConsistencyModel) -> bool {
        let weakest = match self {
            V::MonotonicAtomic => ConsistencyModel::MonotonicAtomicView,
            V::ReadAtomic => ConsistencyModel::ReadAtomic,
            V::Transitive => ConsistencyModel::Causal,
            _ => return model.implies(ConsistencyModel::StrongSessionSnapshotIsolation),
        };
        // Under every order of the versions, a violation closes a G-single or a G1c cycle.
        model.implies(weakest) || model.implies(ConsistencyModel::ConsistentView)
    }
}
