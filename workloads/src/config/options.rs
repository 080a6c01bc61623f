//! Settings of a run beyond [`RunArgs`] and [`RunConfig`], whose fields are frozen by the public API.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use nemesis::Span;

use super::RunConfig;
use super::args::{CHECKING, FAULTS, RunArgs, duration};
use super::jobs::{JobOptions, require_lab};
use super::placement::Placement;
use crate::analysis::consistency::Consistency;
use crate::cluster::Provisioner;
use crate::cluster::kubernetes::Link;
use crate::system::{DurationRange, System};
use crate::workload::{WORKLOADS, Workload};

/// The longest that a run without `--time-limit` extends its load to, unless `--extend-to` is given.
const LONGEST_LOAD: Duration = Duration::from_secs(300);

/// Further flags of `run`, `soak` and `matrix`. They travel beside a [`RunConfig`].
#[derive(Debug, Clone, Default, PartialEq, Args)]
#[group(skip)]
#[non_exhaustive]
pub struct RunOptions {
    /// Consistency model to check: linearizable, sequential, durable, or for transactions one of Elle's models, such as
    /// snapshot-isolation. Default: the system file's, or linearizable
    #[arg(long, value_name = "NAME", help_heading = CHECKING)]
    pub consistency: Option<String>,
    /// Duration of each fault, such as 20s. With a range such as 1s..60s, a fault lasts at least 1s and waits up to 60s
    /// for a failover. Default: short faults that wait up to 30s
    #[arg(long, value_name = "TIME[..TIME]", help_heading = FAULTS)]
    pub fault_duration: Option<DurationRange>,
    /// Time that the system serves requests between faults, such as 5s. With a range such as 5s..3m, errors that persist
    /// 3m after a fault are reported as a failure to recover. Default: measured
    #[arg(long, value_name = "TIME[..TIME]", help_heading = FAULTS)]
    pub recovery: Option<DurationRange>,
    /// Without --time-limit, the longest that the load may last while faults are still due. Default: 5m
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = FAULTS)]
    pub extend_to: Option<Duration>,
    /// Delete the nodes' data directories after a valid run; their logs are kept
    #[arg(long, help_heading = CHECKING)]
    pub discard_data: bool,
    /// The user's own cluster, if the run uses one.
    #[command(flatten)]
    pub placement: Placement,
    /// Whether `--time-limit` was omitted, so that the load may outlast [`RunConfig::time_limit`].
    #[arg(skip)]
    pub open_ended: bool,
    /// The flags of `--on kubernetes`, if a campaign was given them.
    #[arg(skip)]
    pub(crate) jobs: Option<JobOptions>,
}

impl RunOptions {
    /// Like [`RunConfig::new`], for a run with these options.
    ///
    /// # Errors
    /// As [`RunConfig::new`], and when the consistency model is unknown or does not fit the workload.
    pub fn configure(&self, args: &RunArgs) -> Result<RunConfig> {
        if self.jobs.is_some() {
            require_lab(args.cluster)?;
        }
        let from_file = || System::run_defaults(&args.system).unwrap_or_default().consistency;
        let consistency = Consistency::named(self.consistency.clone().or_else(from_file).as_deref())?;
        let mut args = args.clone();
        // The default workload overwrites its values, so it cannot show that every write has survived.
        if consistency == Consistency::Durable && args.workload.name == WORKLOADS[0].name {
            args.workload = WORKLOADS
                .iter()
                .find(|it| it.name == "set")
                .expect("there is a set workload");
        }
        // Nor can a system run it whose client program has only transactions.
        let lists = Workload::named("list-append").expect("there is a list-append workload");
        let needs_lists = |it: System| lists.is_interactive(&it) && !it.operation.contains_key("get");
        if args.workload.name == WORKLOADS[0].name && System::find(&args.system).is_ok_and(needs_lists) {
            args.workload = lists;
        }
        consistency.require_fit(args.workload.name, args.workload.model)?;
        RunConfig::with_options(&args, self)
    }

    /// These options, with what they leave open taken from the system file of `config`.
    pub(crate) fn resolved(&self, config: &RunConfig) -> Self {
        // A caller of the library may have built its system without a file.
        let file = System::run_defaults(&config.system_name).unwrap_or_default();
        Self {
            consistency: self.consistency.clone().or(file.consistency),
            fault_duration: self.fault_duration.or(file.fault_duration),
            recovery: self.recovery.or(file.recovery),
            ..self.clone()
        }
    }

    /// What starts the cluster of `config`.
    pub(crate) fn provisioner(&self, config: &RunConfig) -> Result<Box<dyn Provisioner>> {
        let pods = &self.placement.pods;
        // A single run asks on the terminal, and gets here only in its pod.
        if pods.selector.is_some() && !pods.yes && !config.families.is_empty() && Link::get().is_none() {
            bail!("a campaign cannot ask before it injects faults into pods: add --yes");
        }
        let spec = self.placement.spec(config.cluster, config.net, &config.system)?;
        spec.provisioner(&config.system, config.bug.as_deref())
    }

    /// The longest that the load of `config` may last.
    pub(crate) fn longest_load(&self, config: &RunConfig) -> Duration {
        match self.open_ended && !config.families.is_empty() {
            true => config.time_limit.max(self.extend_to.unwrap_or(LONGEST_LOAD)),
            false => config.time_limit,
        }
    }

    /// The flags that have a value, by name.
    pub(super) fn values(&self) -> impl Iterator<Item = (&'static str, String)> {
        let values = [
            ("consistency", self.consistency.clone()),
            ("fault-duration", self.fault_duration.map(|it| it.to_string())),
            ("extend-to", self.extend_to.map(|it| Span(it).to_string())),
            ("recovery", self.recovery.map(|it| it.to_string())),
        ];
        values
            .into_iter()
            .chain(self.placement.values())
            .filter_map(|(name, value)| Some((name, value?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Command, parse};

    fn parsed(words: &[String]) -> (RunConfig, RunOptions) {
        let (cli, options) = parse([&["workloads".to_owned()], words].concat()).expect("parsed");
        let args = match cli.command {
            Some(Command::Run(args)) => args,
            Some(Command::Soak(args)) => args.many.run,
            _ => cli.run,
        };
        let config = options.configure(&args).expect("consistent");
        let options = options.resolved(&config);
        (config, options)
    }

    fn typed(line: &str) -> (RunConfig, RunOptions) {
        parsed(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn options_survive_the_command_that_repeats_a_run() {
        for (line, open_ended) in [
            ("--consistency sequential --fault-duration 1s..9s", true),
            ("run --recovery 2s --discard-data --time-limit 30s", false),
            ("soak --discard-data", true),
        ] {
            let (config, options) = typed(line);
            assert_eq!(options.open_ended, open_ended, "{line}");
            let flags = RunOptions {
                open_ended: false,
                ..options.clone()
            };
            assert_ne!(flags, RunOptions::default(), "{line}");
            assert_eq!(parsed(&config.arguments_with(&options)).1, options, "{line}");
        }
    }

    #[test]
    fn a_flag_overrides_the_variant_which_overrides_the_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("s.toml");
        let text = format!(
            "consistency = \"sequential\"\nfault_duration = \"1s\"\nrecovery = \"2s\"\n{}\n[variant.v]\nrecovery = \"3s\"",
            include_str!("../../../systems/kvnode.toml")
        );
        std::fs::write(&path, text).expect("written");
        let values = |rest: &str| {
            let (_, options) = typed(&format!("run --system {}{rest}", path.display()));
            options.values().map(|(_, value)| value).collect::<Vec<_>>()
        };
        assert_eq!(values(""), ["sequential", "1s", "2s"]);
        assert_eq!(values(":v"), ["sequential", "1s", "3s"]);
        assert_eq!(
            values(":v --recovery 4s --consistency linearizable"),
            ["linearizable", "1s", "4s"]
        );
    }
}
