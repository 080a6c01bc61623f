//! The command line of `hunt`: its own flags, and those of `run`, which pin a dimension of the search.

use anyhow::{Result, anyhow, bail};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, FromArgMatches};
use ordeal_runner::{Flag, RunSpec};

use super::{flags, jobs};
use crate::campaign::hunt::{Hunt, HuntArgs, Pods};

/// The flags of `run` that the search must set itself.
const RESERVED: [&str; 5] = ["plan", "scenario", "ops", "at_once", "discard_data"];
/// The flags of `run` in whose place `hunt` has its own.
const REPLACED: [&str; 2] = ["seed", "keep_going"];
/// The flags that a pod's hunt does not get as they were typed: they describe the Job, or differ in each pod.
const NOT_FOR_PODS: [&str; 10] = [
    "image",
    "namespace",
    "context",
    "yes",
    "seed",
    "out",
    "fresh",
    "store",
    "system",
    "cluster",
];
/// The flags that select the system, its scope and the results directory; the search never varies them.
const GENERAL: [&str; 4] = ["system", "bug", "except", "store"];
/// The flags that the search varies, so their defaults do not apply.
const VARIED: [&str; 10] = [
    "workload",
    "time_limit",
    "nodes",
    "concurrency",
    "rate",
    "arrivals",
    "keys",
    "key_distribution",
    "ops_per_key",
    "timeout",
];

/// The flags of `run` in the command line of `hunt`. The reserved ones are hidden, and refused.
fn run_flags() -> Vec<Arg> {
    let run = RunSpec::augment_args(clap::Command::new("run").next_display_order(100));
    let accepted = run
        .get_arguments()
        .filter(|flag| !REPLACED.contains(&flag.get_id().as_str()));
    let adapt = |flag: &Arg| {
        let (id, flag) = (flag.get_id().as_str(), flag.clone());
        let flag = match id {
            "nemesis" => {
                flag.help("Comma-separated faults to choose from, or `none`. Default: all that apply")
            }
            "except" => {
                flag.help("Comma-separated faults and workloads to leave out, such as power-failure,lease")
            }
            "time_limit" => flag.help("Duration of each run's load"),
            _ if RESERVED.contains(&id) => flag.hide(true),
            _ => flag,
        };
        flag.hide_default_value(VARIED.contains(&id)).help_heading(
            (!GENERAL.contains(&id)).then_some("Flags of `run`; the search varies what is not given"),
        )
    };
    accepted.map(adapt).collect()
}

/// The flags of `hunt`. It passes them on to its pods as they were typed, so it keeps the matches.
#[derive(Debug)]
pub(crate) struct HuntFlags(ArgMatches);

impl flags::Flags for HuntFlags {
    fn declare(command: clap::Command) -> clap::Command {
        HuntArgs::augment_args(command)
            .mut_arg("reduce_budget", |flag| flag.default_value("3m"))
            .args(run_flags())
            .args(jobs::flags())
    }

    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.clone()))
    }
}

impl HuntFlags {
    /// The hunt that the flags ask for, or why its settings are wrong.
    pub(crate) fn configure(&self) -> Result<Hunt> {
        let matches = &self.0;
        let refused = |error| anyhow!(super::one_line(&error));
        let args = HuntArgs::from_arg_matches(matches).map_err(refused)?;
        if let Some(id) = RESERVED.into_iter().find(|id| is_typed(matches, id)) {
            bail!(
                "a hunt chooses --{} itself: remove it, or use `run`",
                id.replace('_', "-")
            );
        }
        let mut pins = flags::run_spec(matches).map_err(refused)?;
        // These two were read from the flags of the hunt.
        pins.give(Flag::Seed).keep_going = false;
        let pods = pins.jobs.take().map(|options| Pods {
            options,
            flags: flags_for_pods(matches),
        });
        Hunt::new(args, &pins, pods)
    }
}

fn is_typed(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}

/// The words of the command line that each pod's hunt gets.
fn flags_for_pods(matches: &ArgMatches) -> Vec<String> {
    let hunt = HuntArgs::augment_args(clap::Command::new("hunt")).args(run_flags());
    let word = |flag: &Arg| {
        let (id, name) = (flag.get_id().as_str(), flag.get_long()?);
        if NOT_FOR_PODS.contains(&id) || !is_typed(matches, id) {
            return None;
        }
        let values = Vec::from_iter(matches.get_raw(id)?.map(|value| value.to_string_lossy()));
        let delimiter = flag.get_value_delimiter().unwrap_or(',').to_string();
        Some(match flag.get_action().takes_values() {
            true => format!("--{name}={}", values.join(&delimiter)),
            false => format!("--{name}"),
        })
    };
    // A pod that forbids the lab must fail, and not test less.
    let cluster = matches
        .get_raw("cluster")
        .and_then(|mut values| values.next()?.to_str());
    let cluster = format!("--cluster={}", cluster.unwrap_or("lab"));
    hunt.get_arguments().filter_map(word).chain([cluster]).collect()
}
