//! What the reports of a failed run show beyond [`ReportInput`]: its diagnosis, and a digest of each node's log.

use std::collections::BTreeMap;

use super::exhibits::Exhibits;
use super::onset::OnsetDetails;
use crate::explain::Diagnosis;
use crate::judge::DumpCheck;
use crate::judge::Incident;
use crate::logs::digest::LogDigest;
use crate::verdict::Assessment;

#[derive(Debug, Default)]
pub(crate) struct Details {
    pub(crate) assessment: Assessment,
    /// For the workload `exercise`, whose input has no analysis.
    pub(crate) dumps: Option<DumpCheck>,
    /// The findings that have no counterexample.
    pub(crate) incidents: Vec<Incident>,
    pub(crate) diagnosis: Option<Diagnosis>,
    /// The log digests, by node name.
    pub(crate) logs: BTreeMap<String, LogDigest>,
    pub(crate) exhibits: Exhibits,
    pub(crate) follow_up: FollowUp,
    pub(crate) onset: Option<OnsetDetails>,
}

/// What is known of a run's main finding from outside the run, and what to do about it.
#[derive(Debug, Default)]
pub(crate) struct FollowUp {
    pub(crate) signature: Option<String>,
    /// The results of experiments, one sentence each.
    pub(crate) needs: Vec<String>,
    /// Why it is accepted, if all findings of the run are.
    pub(crate) known: Option<String>,
    /// Lines about other findings and known bugs, for any verdict.
    pub(crate) notes: Vec<String>,
    /// The command that repeats it.
    pub(crate) replay: Option<String>,
    /// The command that runs the experiments.
    pub(crate) reduce: Option<String>,
}
