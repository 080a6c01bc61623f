//! Turns the folder of a run into findings and doubts, and those into the verdict of a command.
//!
//! It may read that folder, and run the user's own checker. It may not reach a node: it depends on no cluster, client or
//! runner, so any stored run can be judged again.

#![allow(missing_docs, reason = "only the other crates of `workloads` use this one")]

mod analysis;
mod finding;
mod judge;
mod logs;
pub mod results;
mod verdict;

pub use analysis::audit::Debt;
pub use analysis::balances::{Discrepancy, WrongBalance};
pub use analysis::disk_loss::{FileLoss, LossKind};
pub use analysis::events::{DISK_FULL, LAST_CALLS};
pub use analysis::failovers::Ownership;
pub use analysis::faults::FaultRecord;
pub use analysis::leaders::{LeaderClaim, LeaderTerms};
pub use analysis::metadata::{RunMetadata, kernel};
pub use analysis::operations::{describe, mutates};
pub use analysis::timeline::Harm;
pub use analysis::versions::{Key, Read, keys};
pub use analysis::{
    Assertion, Audit, Availability, Conduct, Coverage, DEPENDENCIES, DiskLoss, Entry, FEWEST_OPERATIONS,
    FINAL, FailingRequest, FaultLog, Isolation, LOAD, Measurements, Minimum, NEEDS_REPAIR, Note, OPERATORS,
    OWN_NODES, Plan, Reply, Role, SKIPPED, Standing, Timeline, Violated, count, disk_losses, error_kind,
    is_mutation, missing_commits, percent, shortened,
};
pub use finding::{
    Circumstances, Control, EXPLAINED, Finding, Trigger, may_be_bug, principal, unseen, unseen_in_run,
};
pub use judge::failure::{Breakage, Observations, Symptom, anomaly_name, is_acknowledged_write};
pub use judge::findings::CheckedRun;
pub use judge::{
    Baseline, Check, Checked, DIFFERENT_ADDRESSES, DumpCheck, Exercised, FATAL_LOG, FEWEST_FAILURES,
    HAS_CONTROLS, Incident, Judgement, KnownBugRequest, NOT_CHECKED, Request, Run, crash_state,
    failed_check_in, gave_up, incidents, is_about_io, lasting_errors, may_be_known, never_served, undecided,
    violation,
};
pub use logs::digest::{LogDigest, reached};
pub use logs::exit_log::ExitLog;
pub use verdict::Assessment;
pub use verdict::absence::{
    Decision, Evidence, Observation, Progress, Rate, Recurrence, Reproduction, Required, Side, Terms, Waiver,
    decide, listed, measure,
};
pub use verdict::company::{Company, Demands, Review};

pub mod checklist {
    pub use crate::judge::checklist::shown::name_of_write;
    pub use crate::verdict::checklist::{ANY_WRITE, Checklist, Item, Line, Row, State, Topic};
}

pub mod consistency {
    pub use crate::analysis::consistency::{Consistency, HEADER_FIELD, accepts_now};
}

pub mod excerpt {
    pub use crate::logs::excerpt::{lines, stamp_in};
}

pub mod fates {
    pub use crate::analysis::Backlog;
    pub use crate::analysis::fates::{Fate, MissedWrite};
}

pub mod node_log {
    pub use crate::logs::{LOG, LogExcerpt, SIZES, digest, exception_note, excerpt, sizes};
}

pub mod revision_order {
    pub use crate::judge::revision_order::HEADER_FIELD;
}

pub mod rule {
    pub use crate::analysis::rule::{
        Backlog, MutationTest, Question, Settling, review_pass, review_violation,
    };
}

pub mod search {
    pub use crate::verdict::search::{Conclusion, Contribution, End, HuntRuns};
}

pub mod sessions {
    pub use crate::analysis::sessions::{PINNED, are_pinned};
}
