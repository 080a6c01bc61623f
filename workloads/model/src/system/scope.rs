//! The `[scope]` table: the conditions under which a system's guarantees hold.

use std::num::{NonZeroU8, NonZeroU32};

use nemesis::backend::lab::MAX_NODES;
use nemesis::plan::specs_named;
use serde::Deserialize;

use super::Deployment;
use super::problem::Problem;

/// The conditions that runs and hunts stay within.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Scope {
    /// The cluster sizes that the system supports, the usual one first; empty if the file does not say.
    pub nodes: Vec<NonZeroU8>,
    /// The faults and workloads for which it promises nothing.
    pub except: Vec<String>,
    /// The faults after which it promises to keep its data, but not to serve again by itself.
    pub no_recovery: Vec<String>,
    /// False if no node ever takes over from another.
    pub failover: Option<bool>,
    /// Whether a node stops itself on purpose when one of its file calls hangs.
    pub exits_on_stall: bool,
    /// The largest value that the system can store. If it is too small for the long values that are searched for in
    /// files and messages, workloads use smaller ones.
    pub max_value: Option<NonZeroU32>,
}

impl Scope {
    pub(super) fn check(&self, deployment: &Deployment) -> Result<(), Problem> {
        let is_unknown = |name: &&String| {
            specs_named(name).is_none() && deployment.faults_named(name, MAX_NODES).is_none()
        };
        let Some(unknown) = self.no_recovery.iter().find(is_unknown) else {
            return Ok(());
        };
        let message = format!("unknown fault `{unknown}`; see `workloads list`");
        Err(Problem::new("scope", "no_recovery", message))
    }
}
