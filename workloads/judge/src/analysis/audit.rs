//! The result of a recovery audit, as the history records it.

use std::collections::BTreeMap;
use std::time::Duration;

use ordeal_model::{Failing, Stall, reply_status};
use serde::{Deserialize, Serialize};

/// An audit that has ended. Its requests are the operations of the preceding `lasted_ms`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Audit {
    /// Whether it followed the load.
    pub is_last: bool,
    pub lasted_ms: u64,
    pub limit_ms: u64,
    /// How many distinct requests had to succeed.
    pub requests: usize,
    /// How many nodes had to serve or redirect each function.
    pub widths: BTreeMap<String, usize>,
    /// Empty if the store passed.
    pub failures: Vec<FailingRequest>,
}

/// A request that still failed when its audit ended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FailingRequest {
    pub function: String,
    pub writes: bool,
    pub key: Option<String>,
    /// The node that gave `error`.
    pub node: String,
    /// All nodes at which it failed.
    pub nodes: Vec<String>,
    /// Whether another node served it.
    pub is_served: bool,
    /// Whether it succeeded now and then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_intermittent: bool,
    pub reply: Reply,
    pub error: String,
}

/// What the outcome of a request shows about its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reply {
    Served,
    Redirected,
    /// A mismatch, an abort or the like, which competition can explain.
    Mismatch,
    /// A read returned no data.
    Empty,
    /// An available node refused a function of a user's own workload, perhaps rightly.
    Refused,
    /// An error, after which the request certainly had no effect.
    Failed,
    /// An error response that leaves the outcome open.
    Indeterminate,
    /// A timeout or a broken connection.
    Unanswered,
}

impl Audit {
    /// An audit between faults that required only one request, which has failed.
    pub fn of_one(failure: FailingRequest, lasted: Duration, limit: Duration) -> Self {
        Self {
            is_last: false,
            lasted_ms: lasted.as_millis() as u64,
            limit_ms: limit.as_millis() as u64,
            requests: 1,
            widths: BTreeMap::new(),
            failures: vec![failure],
        }
    }
}

/// The failures of a request that its successes have not made up for. A store that has recovered pays it, since one
/// success makes up for two failures.
#[derive(Debug, Clone, Copy, Default)]
pub struct Debt(u32);

impl Debt {
    const FAILURES_PER_SUCCESS: u32 = 2;
    /// This many successes in a row pay any debt.
    pub const LONGEST_STREAK: u32 = 8;

    pub fn add_failures(&mut self, count: u32) {
        self.0 = (self.0.saturating_add(count)).min(Self::FAILURES_PER_SUCCESS * Self::LONGEST_STREAK);
    }

    pub fn add_success(&mut self) {
        self.0 = self.0.saturating_sub(Self::FAILURES_PER_SUCCESS);
    }

    pub fn is_paid(self) -> bool {
        self.0 == 0
    }
}

impl Reply {
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::Indeterminate | Self::Unanswered)
    }
}

impl FailingRequest {
    /// What keeps failing at `node` in the workload `exercise`.
    pub fn of_exercise(node: &str, failing: &Failing, error: &str) -> Self {
        Self {
            function: failing.name().to_owned(),
            writes: !matches!(failing, Failing::Start | Failing::Dump),
            key: None,
            node: node.to_owned(),
            nodes: vec![node.to_owned()],
            is_served: false,
            is_intermittent: false,
            reply: Reply::Failed,
            error: format!("{error:.1000}"),
        }
    }

    pub(crate) fn stall(&self) -> Stall {
        Stall {
            function: self.function.clone(),
            error: self.error.clone(),
        }
    }
}

/// An error's status and words, without those that contain a digit, such as keys, nodes and ids.
pub fn error_kind(error: &str) -> String {
    let words = error.split(|it: char| !it.is_alphanumeric() && it != '-');
    let words = words.filter(|word| !word.is_empty() && !word.contains(|it: char| it.is_ascii_digit()));
    let status = reply_status(error).map_or(0, |(status, _)| status);
    format!("{status} {}", Vec::from_iter(words).join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_kind_ignores_names_and_ids_but_not_the_status() {
        let kind = error_kind("503 n1 does not own k7 (request 1f3a-bead)");
        assert_eq!(kind, error_kind("503 n2 does not own k12 (request c0de-77)"));
        assert_ne!(kind, error_kind("500 n1 does not own k7 (request 1f3a-bead)"));
        assert_ne!(kind, error_kind("503 n1 has lost k7"));
    }
}
