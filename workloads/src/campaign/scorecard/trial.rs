//! One run of the scorecard: its settings and its result.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use crate::campaign::{Attempts, Executor, Job, Results, Verdict};
use crate::system::planted_bugs::{Bug, MOVE_SLOTS, Preset, SHARDED, in_words};

/// A run that exceeds its expected duration by this much counts as hung.
const HUNG: Duration = Duration::from_secs(600);

/// What a run is tried against.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum Against {
    /// The bug, with the workload and faults chosen to catch it.
    Preset,
    /// The bug, with the defaults of `run`.
    Default,
    /// The clean build, with every preset; it must be valid.
    Clean,
}

/// The settings of one scorecard run.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Plan {
    /// The kind of configuration.
    pub against: Against,
    /// The planted bug; `None` for the clean build.
    pub bug: Option<String>,
    /// The workload; `None` for the default.
    pub workload: Option<String>,
    /// The faults; `None` for the default.
    pub nemesis: Option<String>,
    /// The maximum number of concurrent faults; `None` for the default.
    pub at_once: Option<u8>,
    /// The number of nodes; `None` for the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<u8>,
    /// The seed for the load and the faults.
    pub seed: u64,
    /// How long the load may last, in seconds.
    pub seconds: u64,
}

/// A finished run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The run's settings.
    #[serde(flatten)]
    pub plan: Plan,
    /// The run's verdict.
    pub verdict: Verdict,
    /// The name of the violation, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub anomaly: Option<String>,
    /// The one-line explanation of the verdict.
    pub sentence: String,
    /// Seconds of load until the violation was found, or the whole duration of the load if there was none.
    pub load_s: f64,
    /// How many operations the history has.
    pub operations: u64,
    /// The duration of the whole run, including cluster startup and shutdown, in seconds.
    pub wall_s: f64,
    /// The one-minute load average when the run started. Verdicts take longer on a busy machine.
    pub busy: f64,
}

impl Plan {
    /// The runs of one seed: one for each bug or, for the clean build, the default run and each preset of `bugs`.
    pub(super) fn all(against: Against, bugs: &[&Bug], seed: u64, seconds: u64) -> Vec<Self> {
        let plan = |bug, preset| Self::new(against, bug, preset, seed, seconds);
        let mut plans = Vec::from_iter(bugs.iter().map(|bug| match against {
            Against::Preset => plan(Some(bug.name), Some(bug.preset)),
            Against::Default => plan(Some(bug.name), None),
            Against::Clean => plan(None, Some(bug.preset)),
        }));
        if against == Against::Clean {
            plans.push(plan(None, None));
            plans.sort();
            plans.dedup();
        }
        plans
    }

    /// `bug` is `None` for the clean build. `preset` is `None` for the default run.
    pub(super) fn new(
        against: Against,
        bug: Option<&str>,
        preset: Option<Preset>,
        seed: u64,
        seconds: u64,
    ) -> Self {
        Self {
            against,
            bug: bug.map(str::to_owned),
            workload: preset.map(|preset| preset.workload.to_owned()),
            nemesis: preset.map(|preset| preset.nemesis.to_owned()),
            at_once: preset.map(|preset| preset.at_once),
            nodes: preset.and_then(|preset| preset.nodes),
            seed,
            seconds,
        }
    }

    /// The arguments of `workloads` that run it.
    #[must_use]
    pub fn arguments(&self) -> Vec<String> {
        let mut arguments = vec!["run".to_owned()];
        let mut option = |name: &str, value: &Option<String>| {
            if let Some(value) = value {
                arguments.extend([name.to_owned(), value.clone()]);
            }
        };
        let bug = self.bug.as_deref().and_then(Bug::named);
        let is_sharded =
            bug.is_some_and(|bug| bug.preset.is_sharded()) || self.nemesis.as_deref() == Some(MOVE_SLOTS);
        option("--system", &is_sharded.then(|| SHARDED.to_owned()));
        option("--bug", &self.bug);
        option("--workload", &self.workload);
        option("--nemesis", &self.nemesis);
        option("--at-once", &self.at_once.map(|number| number.to_string()));
        option("--nodes", &self.nodes.map(|number| number.to_string()));
        // The default run has no time limit, and takes longer on a slow machine.
        let limit = self.workload.as_ref().map(|_| format!("{}s", self.seconds));
        option("--time-limit", &limit);
        option("--seed", &Some(self.seed.to_string()));
        arguments
    }

    /// A description of the workload and the faults.
    #[must_use]
    pub fn against_what(&self) -> String {
        match (&self.workload, &self.nemesis) {
            (Some(workload), Some(nemesis)) => in_words((workload, nemesis), self.at_once, self.nodes),
            _ => "default run".to_owned(),
        }
    }

    /// Executes the plan with the results directory `store`, and reads its result. Returns `None` if interrupted.
    ///
    /// # Errors
    /// When the run cannot be started, or its results cannot be read.
    pub fn run(&self, attempts: &Attempts, store: &Path) -> Result<Option<Trial>> {
        let (busy, deadline) = (busy(), None);
        let executor = Executor {
            attempts,
            store,
            deadline,
        };
        let ran = executor.run(&Job {
            label: self.against_what(),
            arguments: self.arguments(),
            estimate: self.at_most(),
            timeout: self.at_most() + HUNG,
            ..Job::default()
        })?;
        let Some(ran) = ran else { return Ok(None) };
        if ran.code == Some(254) {
            let command = self.arguments().join(" ");
            bail!("cannot start `workloads {command}`: {}", ran.last_words);
        }
        let found = ran.results.as_ref();
        Ok(Some(Trial {
            plan: self.clone(),
            anomaly: ran.anomaly(),
            verdict: ran.verdict(),
            load_s: found.map_or(0.0, Results::lasted),
            operations: found.map_or(0, Results::operations),
            sentence: found.map_or_else(String::new, |found| found.sentence.clone()),
            wall_s: ran.took.as_secs_f64(),
            busy,
        }))
    }

    /// An estimate of the maximum duration: the load, plus startup and shutdown.
    #[must_use]
    pub fn at_most(&self) -> Duration {
        Duration::from_secs(self.seconds + 15)
    }
}

/// The load average over the last minute, or 0 if it is unavailable.
fn busy() -> f64 {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ')
        .next()
        .and_then(|word| word.parse().ok())
        .unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> Plan {
        Plan {
            against: Against::Preset,
            bug: Some("no-fsync".into()),
            workload: Some("append".into()),
            nemesis: Some("power-failure,kill".into()),
            at_once: Some(2),
            nodes: Some(3),
            seed: 7,
            seconds: 60,
        }
    }

    #[test]
    fn a_plan_is_a_command_line_that_is_understood() {
        let plan = plan();
        let args = crate::config::RunArgs::parse(plan.arguments()).expect("understood");
        assert_eq!(args.bug.map(|bug| bug.name), Some("no-fsync"));
        assert_eq!(args.workload.name(), "append");
        assert_eq!(args.nemesis, ["power-failure", "kill"]);
        assert_eq!((args.at_once, args.nodes), (Some(2), 3));
        assert_eq!((args.seed, args.time_limit), (Some(7), Duration::from_secs(60)));
        let default = Plan::new(Against::Default, Some("no-fsync"), None, 7, 30);
        assert_eq!(default.arguments(), ["run", "--bug", "no-fsync", "--seed", "7"]);
    }

    #[test]
    fn a_trial_is_kept_as_it_was() {
        for verdict in [
            Verdict::Illegal,
            Verdict::Valid,
            Verdict::Unknown(vec!["too few".into()]),
            Verdict::Broken("no TUN".into()),
        ] {
            let trial = Trial {
                plan: plan(),
                verdict,
                anomaly: Some("lost-write".into()),
                sentence: "it is gone".into(),
                load_s: 1.5,
                operations: 99,
                wall_s: 4.0,
                busy: 0.5,
            };
            let line = serde_json::to_string(&trial).expect("plain data");
            assert_eq!(serde_json::from_str::<Trial>(&line).expect("the same"), trial);
        }
    }
}
