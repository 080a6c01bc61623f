//! Reads the flags of a run, and fills in the omitted ones from the system file.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::anyhow;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches};
use nemesis::plan::specs_named;

use super::args::placement::Placement;
use super::args::{RunArgs, workload};
use super::fit::prefers_write_once;
use super::storm;
use crate::simulation::Simulation;
use crate::system::System;
use crate::system::scenario::PREFIX;
use crate::workload::{AnyWorkload, WRITE_ONCE, Workload};

/// The flags that describe the keys or the operations of a workload.
pub(crate) const SHAPING_FLAGS: [&str; 5] = ["keys", "ops-per-key", "key-distribution", "weights", "reserve"];

/// The default rate for an unoptimised kvnode. Five nodes can serve it on two cores.
const UNOPTIMISED_RATE: f64 = 300.0;

impl RunArgs {
    /// Parses the words of a `run` command. The first one takes the place of the program's name.
    pub(crate) fn parse(
        words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    ) -> Result<Self, clap::Error> {
        Self::read(&Self::augment_args(clap::Command::new("run")).try_get_matches_from(words)?)
    }

    /// Reads the flags, and notes which were omitted.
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

    /// These flags, with the system's usual load in place of the omitted flags.
    pub(super) fn with_usual_load(&self, system: &System) -> anyhow::Result<Self> {
        let ([picks_workload, picks_rate, picks_concurrency], usual) =
            (self.picks_load, &system.defaults.load);
        let mut args = self.clone();
        let consistency = self.consistency.as_ref().or(system.defaults.consistency.as_ref());
        // A workload that overwrites its values cannot check that all of them are durable.
        let is_useless = |name: &str| {
            consistency.is_some_and(|it| it == "durable")
                && Workload::named(name).is_some_and(|it| it.model == "kv" && *it != WRITE_ONCE)
        };
        if let Some(name) = usual
            .workload
            .as_ref()
            .filter(|it| picks_workload && !is_useless(it))
        {
            args.workload =
                workload(name).map_err(|why| anyhow!("`workload = {name:?}` in [load]: {why}"))?;
        }
        args.nemesis
            .extend(args.scenario.take().map(|name| format!("{PREFIX}{name}")));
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
            if picks_workload
                && !self.shapes_workload
                // `hold-connection` needs keys that are overwritten: a request that arrives late, after its retry, does
                // harm only if the key was written again in between.
                && !args.nemesis.iter().any(|name| name == "hold-connection")
                && (args.workload.built_in()).is_some_and(|it| prefers_write_once(it, consistency.map(String::as_str), system))
            {
                args.workload = AnyWorkload::BuiltIn(&WRITE_ONCE);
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
