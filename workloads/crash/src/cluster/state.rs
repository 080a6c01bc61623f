//! One crash state of a cluster, and how long its checks wait.

use std::time::Duration;

use nemesis::disk::Image;

use super::Scene;

pub(super) struct ClusterState<'a> {
    pub(super) data: Vec<Image>,
    /// The nodes' other files.
    pub(super) dirs: &'a [Image],
    pub(super) scene: Scene,
    /// How long the first start of the cluster took.
    pub(super) startup: Duration,
}

impl ClusterState<'_> {
    /// How long a start may take before it is suspect.
    pub(super) fn limit(&self) -> Duration {
        self.startup * 3 + Duration::from_secs(3)
    }
}

/// How long a check waits for a failure to go away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Patience {
    Brief,
    /// As long as a run would. A stall is a finding only after this.
    Full,
}
