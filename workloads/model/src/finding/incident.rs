//! The anomalies that a run finds without the checker.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IncidentKind {
    Assertion,
    Crash,
    DataLost,
    Divergence,
    ForbiddenEvent,
    NoRecovery,
    RevisionDecreased,
    RevisionReused,
    StateDiffers,
    TwoLeaders,
}

impl IncidentKind {
    /// Its name in `results.json` and in signatures.
    pub fn name(self) -> &'static str {
        match self {
            Self::Assertion => "assertion",
            Self::Crash => "crash",
            Self::DataLost => "data-lost",
            Self::Divergence => "divergence",
            Self::ForbiddenEvent => "forbidden-event",
            Self::NoRecovery => "no-recovery",
            Self::RevisionDecreased => "revision-decreased",
            Self::RevisionReused => "revision-reused",
            Self::StateDiffers => "state-differs",
            Self::TwoLeaders => "two-leaders",
        }
    }
}
