//! Turns a judged run into text and pages, and serves them.
//!
//! It may add facts about a finding. It may not change a verdict, or reach a node.

#![allow(missing_docs, reason = "only the other crates of `workloads` use this one")]

mod explain;
#[cfg(test)]
#[path = "../../judge/src/analysis/made_up.rs"]
#[expect(dead_code, reason = "the judge's tests use the rest")]
mod made_up;
mod report;
mod serve;

// For `made_up`.
#[cfg(test)]
use ordeal_judge::Conduct;

pub use explain::Diagnosis;
pub use explain::life::Life;
pub use explain::life::search::{Encoding, ValueMatcher};
pub use report::progress::{Counts, NOT_JUDGED, nothing_found};
pub use report::{
    Brief, Captured, Details, Escaped, Exhibits, FaultSpan, Figures, FollowUp, LogLead, NodeReport,
    NodeState, OnsetDetails, ROLES, ReportInput, Role, RunInfo, STYLE, Subject, document, figures, html,
    junit, junit_of_one, markdown, plot, summary,
};
pub use serve::{ServeArgs, run};

pub mod diagram {
    pub use crate::report::diagram::live::LiveDecoder;
    pub use crate::report::diagram::page;
}
pub use report::checklist::{checklist_html, checklist_markdown};
