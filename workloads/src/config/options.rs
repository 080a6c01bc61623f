//! The flags of a run beyond [`RunArgs`], whose fields are frozen by the public API.

use std::time::Duration;

use anyhow::anyhow;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches};
use nemesis::Span;
use nemesis::fault::FilePattern;
use nemesis::plan::specs_named;

use super::args::{CHECKING, FAULTS, LOAD, RunArgs, duration, workload};
use super::fit::prefers_write_once;
use super::jobs::JobOptions;
use super::placement::Placement;
use super::storm;
use crate::finding::KnownBug;
use crate::record::traffic::Keep;
use crate::simulation::{Branch, Simulation};
use crate::system::{DurationRange, SystemSpec};
use crate::workload::WRITE_ONCE;

const SIMULATION: &str = "Simulation";
/// The flags that describe the keys or the operations of a workload.
pub(crate) const SHAPING_FLAGS: [&str; 5] = ["keys", "ops-per-key", "key-distribution", "weights", "reserve"];

/// Further flags of `run`, `soak` and `matrix`.
#[derive(Debug, Clone, Default, PartialEq, Args)]
#[group(skip)]
#[non_exhaustive]
pub struct RunOptions {
    /// Consistency model to check: linearizable, sequential, durable, causal, a session guarantee such as
    /// read-your-writes, eventual (replicas agree within 30s, or as in eventual:10s), or for transactions one of Elle's models, such as
    /// snapshot-isolation, or for a broker its promise, such as at-least-once,ordered. Default: the system file's, or linearizable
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
    /// In each gap of at least this length between the faults of --plan, wait until the system serves, and read the keys
    /// written since the last such gap through every node
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = CHECKING)]
    pub(crate) check_gap: Option<Duration>,
    /// Send only reads for this long after the nodes have recovered from a fault, because the next write may repair what
    /// the fault has broken
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = FAULTS)]
    pub(crate) quiet_period: Option<Duration>,
    /// Trace the functions whose name or source file contains this, such as a package or a crate, so that they can be held.
    /// Default: `functions` of the system file, if a function is to be held
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new(), value_name = "PATTERN", help_heading = FAULTS)]
    pub(crate) functions: Option<String>,
    /// Accept the bug with this signature: it is reported, but only other findings fail the command. Repeatable
    #[arg(long, value_delimiter = ';', value_name = "SIGNATURE=REASON", help_heading = CHECKING)]
    pub(crate) known_bug: Vec<KnownBug>,
    /// Repeat the requests and faults in this file, which a finding of the exercise workload has in its folder
    #[arg(long, value_name = "FILE", help_heading = LOAD)]
    pub(crate) script: Option<std::path::PathBuf>,
    /// Start no control run after a known bug. Experiments use it, since they look for one finding only
    #[arg(long, hide = true)]
    pub(crate) no_control: bool,
    /// Let the files that match this pattern survive every power failure, to test whether a bug needs their loss
    #[arg(long, value_name = "GLOB", help_heading = FAULTS)]
    pub(crate) spare: Option<FilePattern>,
    /// Delete the nodes' data directories after a valid run; their logs are kept
    #[arg(long, help_heading = CHECKING)]
    pub discard_data: bool,
    /// Keep the traffic between nodes, and its diagram, for all runs or for none. Default: for runs that are not valid
    #[arg(long, value_name = "RUNS", help_heading = CHECKING)]
    pub(crate) capture: Option<Keep>,
    /// Show what became of a lost or missed write on each node's disk. Uses long values and the simulated disk. A hunt
    /// does this by default
    #[arg(long, help_heading = CHECKING)]
    pub(crate) trace_writes: bool,
    /// End the wait for background work as soon as the system is idle; for experiments
    #[arg(long, hide = true)]
    pub(crate) short_wait: bool,
    /// Send operations in random bursts of up to N, in place of --arrivals. Default: 1, for none; with --simulate and
    /// without --arrivals, at most the number of clients
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=4096), value_name = "N", help_heading = LOAD)]
    pub(crate) bursts: Option<u32>,
    /// Give a param one of its values in `[vary]`, or add BYTES to each value with `value_size=BYTES`. Repeatable
    #[arg(long, value_delimiter = ';', value_parser = param, value_name = "NAME=VALUE", help_heading = LOAD)]
    pub(crate) param: Vec<(String, String)>,
    /// Run in a guest kernel with simulated time, so that the seed repeats the run exactly. Needs no privileges
    #[arg(long, help_heading = SIMULATION)]
    pub(crate) simulate: bool,
    /// Vary the guest's timing and randomness, but not the operations and the faults. Default: 0
    #[arg(long, requires = "simulate", value_name = "N", help_heading = SIMULATION)]
    pub(crate) timing_seed: Option<u64>,
    /// Usual time of a sync, and of a packet between nodes; the seed varies each. 0s for none. Default: 1ms
    #[arg(long, requires = "simulate", value_parser = latency, value_name = "TIME", help_heading = SIMULATION)]
    pub(crate) guest_latency: Option<Duration>,
    /// The guest's memory, which also holds the nodes' data. Default: 3072
    #[arg(long, requires = "simulate", value_parser = clap::value_parser!(u32).range(64..=1 << 18), value_name = "MB", help_heading = SIMULATION)]
    pub(crate) guest_memory: Option<u32>,
    /// Real time after which a guest without progress counts as hung. Default: 2m
    #[arg(long, requires = "simulate", value_parser = duration, value_name = "TIME", help_heading = SIMULATION)]
    pub(crate) guest_timeout: Option<Duration>,
    #[arg(long, requires = "simulate", hide = true)]
    pub(crate) branch: Option<Branch>,
    /// The user's own cluster, if the run uses one.
    #[command(flatten)]
    pub placement: Placement,
    /// Whether `--time-limit` was omitted, so that the load may outlast its usual length.
    #[arg(skip)]
    pub open_ended: bool,
    /// Whether `--nodes` was omitted, so that the system file decides.
    #[arg(skip)]
    pub(crate) picks_nodes: bool,
    /// Whether `--workload`, `--rate` and `--concurrency` were omitted, so that `[load]` of the system file decides.
    #[arg(skip)]
    pub(crate) picks_load: [bool; 3],
    /// Whether one of [`SHAPING_FLAGS`] was given, so that no other workload may replace the usual one.
    #[arg(skip)]
    pub(crate) shapes_workload: bool,
    /// Whether `--arrivals` was omitted.
    #[arg(skip)]
    pub(crate) picks_arrivals: bool,
    /// The flags of `--on kubernetes`, if a campaign was given them.
    #[arg(skip)]
    pub(crate) jobs: Option<JobOptions>,
}

/// The default rate for an unoptimised kvnode. Five nodes can serve it on two cores.
const UNOPTIMISED_RATE: f64 = 300.0;

impl RunOptions {
    /// Reads the flags, and notes which of those of `run` were omitted.
    pub(crate) fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_omitted = |name| matches.value_source(name) == Some(ValueSource::DefaultValue);
        Ok(Self {
            open_ended: is_omitted("time_limit"),
            picks_nodes: is_omitted("nodes"),
            shapes_workload: (SHAPING_FLAGS.iter())
                .any(|flag| matches.value_source(&flag.replace('-', "_")) == Some(ValueSource::CommandLine)),
            picks_arrivals: is_omitted("arrivals"),
            picks_load: ["workload", "rate", "concurrency"].map(is_omitted),
            placement: Placement::read(matches)?,
            ..Self::from_arg_matches(matches)?
        })
    }

    /// `args`, with the system's usual load in place of the omitted flags.
    pub(super) fn with_usual_load(&self, args: &RunArgs, system: &SystemSpec) -> anyhow::Result<RunArgs> {
        let ([picks_workload, picks_rate, picks_concurrency], usual) =
            (self.picks_load, &system.defaults.load);
        let mut args = args.clone();
        if let Some(name) = usual.workload.as_ref().filter(|_| picks_workload) {
            args.workload =
                workload(name).map_err(|why| anyhow!("`workload = {name:?}` in [load]: {why}"))?;
        }
        // A node that cargo builds has the profile of this program.
        if picks_rate && cfg!(debug_assertions) && system.node.cargo.is_some() {
            args.rate = args.rate.min(UNOPTIMISED_RATE);
        }
        args.rate = usual.rate.filter(|_| picks_rate).unwrap_or(args.rate);
        args.concurrency = usual
            .concurrency
            .filter(|_| picks_concurrency)
            .unwrap_or(args.concurrency);
        let is_storm = |name: &String| {
            !system.deployment.faults.contains_key(name)
                && specs_named(name).is_some_and(|faults| storm::is_composite(&faults[0]))
        };
        if !args.nemesis.is_empty() && args.nemesis.iter().all(is_storm) {
            let consistency = self.consistency.as_ref().or(system.defaults.consistency.as_ref());
            if picks_workload
                && !self.shapes_workload
                // `hold-connection` needs keys that are overwritten: a request that arrives late, after its retry, does
                // harm only if the key was written again in between.
                && !args.nemesis.iter().any(|name| name == "hold-connection")
                && prefers_write_once(args.workload, consistency.map(String::as_str), system)
            {
                args.workload = &WRITE_ONCE;
            }
            if picks_rate {
                args.rate = args.rate.min(storm::RATE);
            }
            if picks_concurrency && usual.concurrency.is_none() && system.client.is_none() {
                args.concurrency = storm::CLIENTS;
            }
        }
        Ok(args)
    }

    /// For the flags of a stored run: a simulation that names no latency had neither that nor bursts.
    pub(crate) fn keep_recorded_timing(&mut self) {
        if self.simulate && self.guest_latency.is_none() {
            (self.guest_latency, self.picks_arrivals) = (Some(Duration::ZERO), false);
        }
    }

    pub(super) fn simulation(&self) -> Option<Simulation> {
        let default = Simulation::default();
        self.simulate.then(|| Simulation {
            timing_seed: self.timing_seed.unwrap_or(default.timing_seed),
            latency: self.guest_latency.unwrap_or(default.latency),
            memory_mb: self.guest_memory.unwrap_or(default.memory_mb),
            timeout: self.guest_timeout.unwrap_or(default.timeout),
            branch: self.branch,
            stop: None,
        })
    }
}

fn param(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// The kernel counts twenty times a latency in 32 bits of microseconds.
fn latency(text: &str) -> Result<Duration, String> {
    match text.parse::<Span>().map_err(|error| error.to_string())? {
        Span(latency) if latency <= Duration::from_secs(120) => Ok(latency),
        _ => Err("it must be at most 2m".to_owned()),
    }
}
