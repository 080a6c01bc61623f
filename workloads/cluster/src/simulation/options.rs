//! The settings of a simulated run.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq)]
pub struct Simulation {
    /// With the run's seed, this decides the guest's randomness and stalls.
    pub timing_seed: u64,
    /// The usual time of a packet between nodes, and of a sync.
    pub latency: Duration,
    pub memory_mb: u32,
    /// The real time after which a guest without progress counts as hung.
    pub timeout: Duration,
    pub branch: Option<Branch>,
    pub stop: Option<Stop>,
}

impl Default for Simulation {
    fn default() -> Self {
        Self {
            timing_seed: 0,
            latency: Duration::from_millis(1),
            memory_mb: 3072,
            timeout: Duration::from_secs(120),
            branch: None,
            stop: None,
        }
    }
}

/// A run that is the same as its original up to an instant. From there it has other stalls, and starts no fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Branch {
    pub at_ns: u64,
    pub seed: u64,
    /// When its load ends.
    pub until_ns: u64,
}

impl fmt::Display for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{}", self.at_ns, self.seed, self.until_ns)
    }
}

impl FromStr for Branch {
    type Err = serde_json::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let [at_ns, seed, until_ns] = serde_json::from_str(&format!("[{text}]"))?;
        Ok(Self {
            at_ns,
            seed,
            until_ns,
        })
    }
}

/// Where `replay --at` stops a run, and what it runs there.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Stop {
    pub at: Duration,
    pub command: Option<String>,
    /// The command's `PATH`.
    pub path: String,
    /// The node that runs it; by default, each in turn.
    pub node: Option<String>,
}
