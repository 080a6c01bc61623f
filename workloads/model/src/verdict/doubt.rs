//! The reasons for which a run is inconclusive.

use serde::{Deserialize, Serialize};

/// A reason why a run is inconclusive. Decisions depend only on its kind; the message is for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doubt {
    pub kind: DoubtKind,
    pub message: String,
}

/// The category of a doubt. The variants are in the order in which reports list them: each may explain those after it.
/// Their names are stored in `results.json`, `crash.json` and the journal of a hunt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DoubtKind {
    /// The guest machine in which a simulated run executes has failed.
    SimulationFailed,
    /// A known bug may hide another bug, and no control run (a run without the known bug's trigger) has ruled that out.
    ControlMissing,
    /// The run failed, perhaps only because Ordeal gave each node other addresses for its peers.
    AddressesChanged,
    /// The `exercise` workload made too few comparisons between dumps of the system's state.
    DumpsNotCompared,
    /// A node got a signal to stop that Ordeal did not send.
    KilledFromOutside,
    /// A node died of one of the breakpoints with which Ordeal traces its functions.
    KilledByTracer,
    /// A node failed for lack of disk space that no fault had taken away.
    OutOfSpace,
    /// The load ended earlier than planned.
    CutShort,
    /// This version of Ordeal cannot read a part of the history.
    Unreadable,
    /// A node exited during a fault, and it is unclear whether the fault explains the exit.
    SuspectExit,
    /// A node exited after its files were damaged or its syncs were held, as a correct one may.
    ExitAfterDiskFault,
    /// The system promises to recover from faults, but the run ended before a recovery was observed.
    Unrecovered,
    /// The system did not recover, but was not required to. For example, it may be allowed to wait for a manual repair,
    /// or a node had exited.
    UnrecoveredWithExcuse,
    /// A fault was not healed, or the cluster was not ready after the last one.
    NotHealed,
    TooFewOperations,
    /// No node reported being the leader, or all did.
    LeaderUnknown,
    /// The nodes do not reach each other through the proxies that inject link faults, or that cannot be verified.
    LinksBypassed,
    FaultHadNoEffect,
    /// A situation that the run was meant to test never occurred, such as a failover, a membership change, or a session
    /// that changed nodes.
    SituationMissed,
    /// No node took over from a lost leader within the time that a failover may take.
    NeverFailedOver,
    /// Final reads failed, or the replicas were not compared.
    FinalStateUnread,
    /// The checker or a user's rule reached no verdict.
    CheckUndecided,
    /// A signal ended the check or the exploration.
    Interrupted,
    /// A failure was seen, but not confirmed.
    Unconfirmed,
    /// A run of a campaign failed while other runs shared its machine, and did not fail alone.
    FailedBesideOthers,
    /// The user's check also passes when it is given deliberately wrong results, so its pass proves nothing.
    CheckCannotFail,
    /// The budget of an exploration ended before it had tried enough states.
    OutOfTime,
    /// The check stopped at a known bug, so the rest of the history was not checked.
    HiddenByKnownBug,
    /// The reason comes from another version of Ordeal, so its real kind is unknown. A
    /// passing control run never removes such a doubt.
    #[serde(other)]
    Legacy,
}

impl DoubtKind {
    pub fn because(self, message: impl Into<String>) -> Doubt {
        Doubt {
            kind: self,
            message: message.into(),
        }
    }

    /// Whether the store has misbehaved without enough evidence for a finding, or the other runs may be unsound too.
    /// Runs that pass do not remove such a doubt. Any other kind is a gap: it says that a run has tested too little.
    pub fn is_suspicion(self) -> bool {
        matches!(
            self,
            Self::KilledFromOutside
                | Self::SuspectExit
                | Self::Unrecovered
                | Self::Unconfirmed
                | Self::FailedBesideOthers
                | Self::AddressesChanged
                | Self::LinksBypassed
                | Self::Legacy
        )
    }

    /// Whether this kind of doubt can be a mere side effect of a bug that stopped the system partway through the run.
    pub fn follows_from_a_stop(self) -> bool {
        matches!(
            self,
            Self::DumpsNotCompared
                | Self::CutShort
                | Self::UnrecoveredWithExcuse
                | Self::NotHealed
                | Self::TooFewOperations
                | Self::LeaderUnknown
                | Self::FaultHadNoEffect
                | Self::SituationMissed
                | Self::NeverFailedOver
                | Self::FinalStateUnread
                | Self::CheckUndecided
        )
    }
}
