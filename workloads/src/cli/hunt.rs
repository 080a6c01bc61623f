//! The command line of `hunt`: its own flags, and those of `run`, which pin a dimension of the search.

use std::path::PathBuf;

use anyhow::{Result, anyhow};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, FromArgMatches};

use super::{flags, jobs};
use crate::campaign::hunt::{Flags, Hunt, HuntArgs, Pods};
use crate::config::RunArgs;

/// The flags of `run` that the search must set itself.
const RESERVED: [&str; 7] = [
    "plan",
    "scenario",
    "ops",
    "at_once",
    "seed",
    "keep_going",
    "discard_data",
];
/// The flags that select the system and the results directory; the search never varies them.
const GENERAL: [&str; 3] = ["system", "bug", "store"];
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

/// The flags of `run` that `hunt` accepts.
fn run_flags() -> Vec<Arg> {
    let run = RunArgs::augment_args(clap::Command::new("run").next_display_order(100));
    let accepted = run
        .get_arguments()
        .filter(|flag| !RESERVED.contains(&flag.get_id().as_str()));
    let adapt = |flag: &Arg| {
        let (id, flag) = (flag.get_id().as_str(), flag.clone());
        let flag = match id {
            "nemesis" => {
                flag.help("Comma-separated faults to choose from, or `none`. Default: all that apply")
            }
            "time_limit" => flag.help("Duration of each run's load"),
            _ => flag,
        };
        flag.hide_default_value(VARIED.contains(&id)).help_heading(
            (!GENERAL.contains(&id)).then_some("Flags of `run`; the search varies what is not given"),
        )
    };
    accepted.map(adapt).collect()
}

/// The flags of `hunt`. It passes those of `run` on as they were typed, so it keeps the matches.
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
        let store = matches
            .get_one::<PathBuf>("store")
            .expect("it has a default")
            .clone();
        flags::placement(matches).map_err(refused)?;
        let mut pins = typed(matches, &run_flags());
        let Some(options) = jobs::options(matches).map_err(refused)? else {
            return Hunt::new(args, &pins, store);
        };
        // The listed flags are not passed on to the pods: they describe the Job, or differ in each pod.
        let is_passed_on =
            |name: &str| !["image", "namespace", "context", "yes", "seed", "out", "fresh"].contains(&name);
        pins.retain(|name, _| is_passed_on(name));
        let all = HuntArgs::augment_args(clap::Command::new("hunt")).args(run_flags());
        let all: Vec<Arg> = all.get_arguments().cloned().collect();
        let mut flags = typed(matches, &all);
        // A pod that forbids the lab must fail, and not test less.
        for flags in [&mut pins, &mut flags] {
            flags.entry("cluster".to_owned()).or_insert("lab".to_owned());
        }
        let flags = flags.into_iter().filter(|(name, _)| is_passed_on(name));
        let words = flags.flat_map(|(name, value)| [format!("--{name}"), value]);
        let flags = words.filter(|word| !word.is_empty()).collect();
        let mut hunt = Hunt::new(args, &pins, store)?;
        hunt.pods = Some(Pods { options, flags });
        Ok(hunt)
    }
}

/// The `flags` that were given on the command line, with their raw values.
fn typed(matches: &ArgMatches, flags: &[Arg]) -> Flags {
    let value = |flag: &Arg| {
        let id = flag.get_id().as_str();
        if id == "store" || matches.value_source(id) != Some(ValueSource::CommandLine) {
            return None;
        }
        let values = matches.get_raw(id)?.filter(|_| flag.get_action().takes_values());
        let values: Vec<_> = values.map(|value| value.to_string_lossy()).collect();
        let delimiter = flag.get_value_delimiter().unwrap_or(',').to_string();
        Some((flag.get_long()?.to_owned(), values.join(&delimiter)))
    };
    flags.iter().filter_map(value).collect()
}
