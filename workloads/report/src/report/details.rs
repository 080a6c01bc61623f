//! What the reports of a failed run show beyond [`ReportInput`]: its diagnosis, and a digest of each node's log.

use std::collections::BTreeMap;

use ordeal_judge::{Assessment, DumpCheck, Incident, LogDigest};

use super::exhibits::Exhibits;
use super::onset::OnsetDetails;
use crate::explain::Diagnosis;

#[derive(Debug, Default)]
pub struct Details {
    pub assessment: Assessment,
    pub checklist: ordeal_judge::checklist::Checklist,
    /// For the workload `exercise`, whose input has no analysis.
    pub dumps: Option<DumpCheck>,
    /// The findings that have no counterexample.
    pub incidents: Vec<Incident>,
    pub diagnosis: Option<Diagnosis>,
    /// The log digests, by node name.
    pub logs: BTreeMap<String, LogDigest>,
    pub exhibits: Exhibits,
    pub follow_up: FollowUp,
    pub onset: Option<OnsetDetails>,
}

/// What is known of a run's main finding from outside the run, and what to do about it.
#[derive(Debug, Default)]
pub struct FollowUp {
    pub signature: Option<String>,
    /// The results of experiments, one sentence each.
    pub needs: Vec<String>,
    /// Why it is accepted, if all findings of the run are.
    pub known: Option<String>,
    /// Lines about other findings and known bugs, for any verdict.
    pub notes: Vec<String>,
    /// The command that repeats it.
    pub replay: Option<String>,
    /// The command that runs the experiments.
    pub reduce: Option<String>,
}
