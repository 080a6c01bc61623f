//! The released [`RunConfig`] and the functions around it: adapters to [`Settings`].

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use nemesis::{Fault, Plan};

use super::fit::missing_operation;
use super::{ClusterKind, LeftOut, RunArgs, RunOptions, Settings, unsupported_by};
use crate::generator::{Arrivals, KeyChoice, Pace};
use crate::system::{System, SystemSpec};
use crate::workload::{AnyWorkload, Load, OwnWorkload, Phase, Reserved, Timing, Weighed, Workload};

/// All settings of a run. Written to `test.toml`.
#[derive(Debug, Clone)]
pub struct RunConfig {
    /// The system as the user named it: a built-in name or a path.
    pub system_name: String,
    /// The system under test.
    pub system: System,
    /// The workload that the clients perform.
    pub workload: &'static Workload,
    /// The names of the selected faults, fault families and presets; empty for no faults.
    pub nemesis: Vec<String>,
    /// The default faults that are skipped because they cannot be injected here, with the reasons.
    pub left_out: Vec<String>,
    /// The faults that `nemesis` stands for, by family. Each family is injected once before any is repeated.
    pub families: Vec<Vec<Fault>>,
    /// A given fault plan and its file; otherwise faults are drawn from the seed.
    pub plan: Option<(PathBuf, Plan)>,
    /// The maximum number of concurrent faults.
    pub at_once: usize,
    /// Where the cluster runs.
    pub cluster: ClusterKind,
    /// The lab's kind of network.
    pub net: nemesis::lab::Net,
    /// How long the load lasts.
    pub time_limit: Duration,
    /// The number of operations after which the load ends early.
    pub ops: Option<u64>,
    /// Operations per second.
    pub rate: f64,
    /// Rates to cycle through instead of `rate`.
    pub phases: Vec<Phase>,
    /// Open or closed loop.
    pub pace: Pace,
    /// The spacing of operations.
    pub arrivals: Arrivals,
    /// The number of clients.
    pub concurrency: usize,
    /// The clients that are dedicated to one operation.
    pub reserve: Vec<Reserved>,
    /// The relative frequencies of operations, if they override the workload's.
    pub weights: Vec<Weighed>,
    /// The number of nodes.
    pub nodes: usize,
    /// The seed for all random choices.
    pub seed: u64,
    /// Keys in use at any time.
    pub keys: usize,
    /// How keys are chosen.
    pub key_choice: KeyChoice,
    /// The number of operations on a key before it is replaced.
    pub operations_per_key: u32,
    /// The timeout of a request.
    pub timeout: Duration,
    /// Whether the load continues after a violation.
    pub keep_going: bool,
    /// The planted bug.
    pub bug: Option<String>,
    /// The checker's time limit.
    pub check_limit: Duration,
    /// The results directory.
    pub store: PathBuf,
}

/// A `$type` with the fields that it shares with `$from` copied, and the others as given.
macro_rules! with_shared_fields {
    ($from:ident => $type:ident { $($others:tt)* }) => {
        $type {
            system_name: $from.system_name.clone(),
            nemesis: $from.nemesis.clone(),
            at_once: $from.at_once,
            cluster: $from.cluster,
            net: $from.net,
            time_limit: $from.time_limit,
            ops: $from.ops,
            rate: $from.rate,
            phases: $from.phases.clone(),
            pace: $from.pace,
            arrivals: $from.arrivals,
            concurrency: $from.concurrency,
            reserve: $from.reserve.clone(),
            weights: $from.weights.clone(),
            nodes: $from.nodes,
            seed: $from.seed,
            keys: $from.keys,
            key_choice: $from.key_choice,
            operations_per_key: $from.operations_per_key,
            timeout: $from.timeout,
            keep_going: $from.keep_going,
            bug: $from.bug.clone(),
            check_limit: $from.check_limit,
            store: $from.store.clone(),
            $($others)*
        }
    };
}

fn converted<'a, A, B: From<&'a A>>(families: &'a [Vec<A>]) -> Vec<Vec<B>> {
    let convert = |family: &'a Vec<A>| family.iter().map(B::from).collect();
    families.iter().map(convert).collect()
}

impl From<&Settings> for RunConfig {
    fn from(settings: &Settings) -> Self {
        with_shared_fields!(settings => Self {
            system: System::clone(&settings.system),
            workload: settings.workload.released(),
            left_out: settings.left_out.iter().map(LeftOut::to_string).collect(),
            families: converted(&settings.families),
            plan: settings.plan.as_ref().map(|(path, plan)| (path.clone(), plan.into())),
        })
    }
}

impl Settings {
    /// The settings that were passed to a released function. Reads the system file for the sections that `config` lacks.
    pub(crate) fn from_released(config: &RunConfig, options: &RunOptions) -> Result<Self> {
        let mut system = SystemSpec::from_released(&config.system)?;
        system.choose(&options.param)?;
        let settings = Self {
            own: OwnWorkload::examine(AnyWorkload::from_released(config.workload), &system, config.seed)?,
            ..Self::assemble(system, config, options)
        };
        Ok(Self {
            bursts: settings.largest_burst(options),
            ..settings
        })
    }

    /// The settings of `config` alone; enough to describe it, but not to run it.
    pub(crate) fn describing(config: &RunConfig) -> Self {
        Self::assemble(SystemSpec::bare(&config.system), config, &RunOptions::default())
    }

    fn assemble(mut system: SystemSpec, config: &RunConfig, options: &RunOptions) -> Self {
        system.defaults.spare.clone_from(&options.spare);
        with_shared_fields!(config => Self {
        workload: AnyWorkload::from_released(config.workload).resolved(&system),
                script: options.script.clone(),
                left_out: config.left_out.iter().cloned().map(LeftOut::Note).collect(),
                families: converted(&config.families),
                plan: config.plan.as_ref().map(|(path, plan)| (path.clone(), plan.into())),
                consistency: options.consistency.clone().or(system.defaults.consistency.clone()),
                fault_duration: options.fault_duration.or(system.defaults.fault_duration),
                recovery: options.recovery.or(system.defaults.recovery),
                known_bug: options.known_bug.clone(),
                placement: options.placement.clone(),
                jobs: options.jobs.clone(),
                open_ended: options.open_ended,
                extend_to: options.extend_to,
                check_gap: options.check_gap,
                quiet_period: options.quiet_period,
                functions: options.functions.clone(),
                discard_data: options.discard_data,
                capture: options.capture,
                trace_writes: options.trace_writes,
                simulation: options.simulation(),
                bursts: 1,
                short_wait: options.short_wait,
                own: None,
                system,
            })
    }
}

impl RunOptions {
    /// Like [`RunConfig::new`], for a run with these options.
    ///
    /// # Errors
    /// As [`RunConfig::new`].
    pub fn configure(&self, args: &RunArgs) -> Result<RunConfig> {
        Ok(RunConfig::from(&Settings::new(args, self)?))
    }
}

impl RunConfig {
    /// Checks the flags, and draws a seed if none was given.
    ///
    /// # Errors
    /// When the system file is wrong, a fault is unknown, or the settings contradict each other.
    pub fn new(args: &RunArgs) -> Result<Self> {
        RunOptions::default().configure(args)
    }

    /// The generator of the clients' operations and their timing.
    ///
    /// # Errors
    /// When more clients are reserved than exist, the workload lacks a requested operation, or nothing is written.
    pub fn load(&self) -> Result<Box<dyn Load>, String> {
        Settings::describing(self).load()
    }

    /// The schedule of the operations.
    #[must_use]
    pub fn timing(&self) -> Timing {
        Settings::describing(self).timing()
    }

    /// The name of the test, which is its folder in the results directory: `kvnode-register`.
    #[must_use]
    pub fn test_name(&self) -> String {
        Settings::describing(self).test_name()
    }

    /// Every setting by name, in the order of the report.
    #[must_use]
    pub fn settings(&self) -> Vec<(String, String)> {
        Settings::describing(self).settings()
    }

    /// The command that repeats the run.
    #[must_use]
    pub fn again(&self) -> String {
        Settings::describing(self).again()
    }

    /// The arguments of `workloads` that repeat the run, without `--store`.
    #[must_use]
    pub fn arguments(&self) -> Vec<String> {
        Settings::describing(self).arguments()
    }

    /// The text of `test.toml`.
    #[must_use]
    pub fn to_toml(&self) -> String {
        Settings::describing(self).to_toml()
    }
}

/// Why `system` cannot run `workload`, if it cannot.
#[must_use]
pub fn unspeakable(workload: &Workload, system: &System) -> Option<String> {
    let spec = SystemSpec::from_released(system).unwrap_or_else(|_| SystemSpec::bare(system));
    match workload.own_name() {
        Some(name) => unsupported_by(AnyWorkload::Own(name), &spec),
        None => missing_operation(workload, &spec),
    }
}
