//! Performs one run, from its spec to its exit code.
//!
//! It starts a cluster, sends the load, injects the faults and records the history. It may not decide a verdict, for which
//! it calls the judge, or choose the next run.
//!
//! # Invariants
//! - The runner is the only writer of a history. The history includes the faults and their probes.
//! - A client that gets no response retires its process id. It retries only operations with an idempotency key.
//! - No process outlives the runner, even after SIGKILL.

#![allow(missing_docs, reason = "only the other crates of `workloads` use this one")]

mod config;
mod runner;

pub use config::checks::CHECKS;
pub use config::hold::Hold;
pub use config::schedule::{STREAM, Schedule, changes_version, removes_leader};
pub use config::{
    ClusterKind, ClusterName, DEFAULT_FAULTS, Flag, JobOptions, LONGEST_LOAD, LeftOut, Placement, Privilege,
    RECOVERY_LIMIT, RunSpec, RunTerms, Settings, TASK, Task, command_on, default_recovery_limit, duration,
    exclusions, fuse_error, is_fault, is_fault_of, is_in_scope, is_workload, killed, latest,
    prefers_write_once, promises_recovery, require_lab, simulates_disk, unsupported_by, workload,
};
pub use runner::analyze::silent::{Judged, judge_silently};
pub use runner::player::{Player, exerciser, with_player};
pub use runner::process::signals::TerminationSignals;
pub use runner::trial::Trial;
pub use runner::{UNTRIED_FILE, Untried, analyze, guest_inputs, mark_as_tried, run_to_stop};

pub mod control {
    pub use crate::runner::analyze::control::{HELPER, run, save, save_contrast};
}

pub mod storm {
    pub use crate::config::storm::{
        CLIENTS, ROUNDS, STEP_DOWN, allowed, components, faults_of, is_composite, mix, parts, shortest_stall,
    };
}

pub mod text {
    pub use crate::config::text::{Text, deserialize, serialize};
}

pub mod triggers {
    pub use crate::config::triggers::{holds_fsyncs, unsupported};
}
pub use config::scope::{CRASH_STATES, SNAPSHOT_TRANSFER};
