//! What a command asks of the child process that it starts.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::RunSpec;

/// The hidden subcommand that performs the task on its standard input.
pub const TASK: &str = "task";

/// The whole input of a child process, apart from its results directory. `E` describes an exploration of crash states,
/// which this crate does not know.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Task<E = ()> {
    Run(Box<RunSpec>, RunTerms),
    Explore(Box<E>),
}

/// What a campaign adds to the spec of one of its runs. It is not stored, since it does not apply to a repetition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunTerms {
    /// When the campaign's budget ends. The run then ends its load, and waits for the store to recover.
    deadline: Option<SystemTime>,
    /// Whether `reduce` or `replay` has started it. It looks for one finding only, and starts no control.
    pub is_experiment: bool,
}

impl RunTerms {
    pub const EXPERIMENT: Self = Self {
        deadline: None,
        is_experiment: true,
    };

    pub fn until(deadline: Instant) -> Self {
        Self {
            deadline: SystemTime::now().checked_add(deadline.saturating_duration_since(Instant::now())),
            is_experiment: false,
        }
    }

    pub(crate) fn time_left(self) -> Option<Duration> {
        Some(
            self.deadline?
                .duration_since(SystemTime::now())
                .unwrap_or_default(),
        )
    }
}

impl<E: Serialize + DeserializeOwned> Task<E> {
    /// A run without a deadline.
    pub fn run(spec: RunSpec) -> Self {
        Self::Run(Box::new(spec), RunTerms::default())
    }

    /// One line of JSON, for [`Self::receive`] in another process.
    pub fn to_line(&self) -> String {
        format!("{}\n", serde_json::json!(self))
    }

    /// Reads the task on the standard input.
    pub fn receive() -> Result<Self> {
        let mut line = String::new();
        std::io::stdin().read_line(&mut line)?;
        serde_json::from_str(&line).context("this command is internal; use `workloads run`")
    }
}
