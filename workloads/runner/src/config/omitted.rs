//! Fills in the omitted flags of a run from its system file.

use anyhow::anyhow;
use nemesis::plan::specs_named;
use ordeal_cluster::Simulation;
use ordeal_model::scenario::PREFIX;
use ordeal_model::{AnyWorkload, Arrivals, System, WRITE_ONCE, Workload};

use super::fit::prefers_write_once;
use super::spec::values::workload;
use super::spec::{Flag, RunSpec};
use super::storm;

/// The default rate for an unoptimised kvnode. Five nodes can serve it on two cores.
const UNOPTIMISED_RATE: f64 = 300.0;

impl RunSpec {
    /// Puts the settings that the run's scenario names in place of the omitted flags.
    fn take_scenario_settings(&mut self, system: &System) -> anyhow::Result<()> {
        let [fault] = &self.nemesis[..] else {
            return Ok(());
        };
        let Some((name, scenario)) = fault
            .strip_prefix(PREFIX)
            .and_then(|it| system.scenarios.get_key_value(it))
        else {
            return Ok(());
        };
        if let Some(named) = scenario.workload.as_ref().filter(|_| self.omits(Flag::Workload)) {
            let named = workload(named).map_err(|why| anyhow!("`workload` in [scenario.{name}]: {why}"))?;
            self.give(Flag::Workload).workload = named;
        }
        if let Some(rate) = scenario.rate.filter(|_| self.omits(Flag::Rate)) {
            self.give(Flag::Rate).rate = rate;
        }
        if let Some(nodes) = scenario
            .nodes
            .filter(|_| self.omits(Flag::Nodes) && !self.placement.is_own())
        {
            self.give(Flag::Nodes).nodes = nodes.get().into();
        }
        Ok(())
    }

    /// Puts the system's usual load and limits in place of the omitted flags.
    pub(super) fn take_defaults(&mut self, system: &System) -> anyhow::Result<()> {
        self.take_scenario_settings(system)?;
        let (defaults, usual) = (&system.defaults, &system.defaults.load);
        let [picks_workload, picks_rate, picks_concurrency] =
            [Flag::Workload, Flag::Rate, Flag::Concurrency].map(|it| self.omits(it));
        self.consistency = self.consistency.take().or(defaults.consistency.clone());
        self.fault_duration = self.fault_duration.or(defaults.fault_duration);
        self.recovery = self.recovery.or(defaults.recovery);
        let consistency = self.consistency.as_deref();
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
            self.workload =
                workload(name).map_err(|why| anyhow!("`workload = {name:?}` in [load]: {why}"))?;
        }
        // A node that cargo builds has the profile of this program.
        if picks_rate && cfg!(debug_assertions) && system.node.cargo.is_some() {
            self.rate = self.rate.min(UNOPTIMISED_RATE);
        }
        self.rate = usual.rate.filter(|_| picks_rate).unwrap_or(self.rate);
        self.concurrency = usual
            .concurrency
            .filter(|_| picks_concurrency)
            .map_or(self.concurrency, usize::from);
        let is_storm = |name: &String| {
            !system.deployment.faults.contains_key(name)
                && specs_named(name).is_some_and(|faults| storm::is_composite(&faults[0]))
        };
        if !self.nemesis.is_empty() && self.nemesis.iter().all(is_storm) {
            if picks_workload
                && !self.shapes_workload()
                // `hold-connection` needs keys that are overwritten: a request that arrives late, after its retry, does
                // harm only if the key was written again in between.
                && !self.nemesis.iter().any(|name| name == "hold-connection")
                && (self.workload.built_in()).is_some_and(|it| prefers_write_once(it, consistency, system))
            {
                self.workload = AnyWorkload::BuiltIn(&WRITE_ONCE);
            }
            if picks_rate {
                self.rate = self.rate.min(storm::RATE);
            }
            if picks_concurrency && usual.concurrency.is_none() && system.client.is_none() {
                self.concurrency = storm::CLIENTS.into();
            }
        }
        Ok(())
    }

    /// The rate of the slowest phase, or the overall rate if the load has no phases.
    pub(crate) fn slowest_rate(&self) -> f64 {
        let rates = self.phases.iter().map(|phase| phase.rate);
        rates.reduce(f64::min).unwrap_or(self.rate)
    }

    /// The value of `--bursts`, or its default. Simulated runs use bursts by default. In the simulation's guest
    /// machine, operations complete so quickly that they would never overlap if they were evenly spaced.
    pub(super) fn largest_burst(&self) -> u32 {
        let is_even = self.omits(Flag::Arrivals) && self.arrivals == Arrivals::Even;
        if !(self.simulate && is_even && self.omits(Flag::Bursts)) {
            return self.bursts;
        }
        // Long gaps between the bursts would leave short faults without load.
        ((self.slowest_rate() / 4.0) as u32)
            .max(4)
            .min(self.concurrency as u32)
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
