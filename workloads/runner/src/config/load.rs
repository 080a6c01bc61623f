//! Builds the generator of a run's operations from its settings.

use anyhow::Result;
use ordeal_model::traffic::Keep;
use ordeal_model::{
    AnyWorkload, Load, LoadOptions, NoLoad, Pace, SEARCHABLE, Timing, VALUE_SIZE, Values, WRITE_ONCE,
    can_pad, is_write, reserve, weigh, with_values,
};

use super::spec::text::Text;
use super::{Settings, simulates_disk};

/// Gives the weighted choice of operations its own random stream, so that it does not affect the load's other choices.
const WEIGHTS_STREAM: u64 = 0x7765_6967_6874_7321;
/// Gives the intervals between operations their own random stream.
const ARRIVALS_STREAM: u64 = 0x6172_7269_7661_6c73;

impl Settings {
    /// The generator of the clients' operations and their timing.
    ///
    /// # Errors
    /// When more clients are reserved than exist, the workload lacks a requested operation, or nothing is written.
    pub fn load(&self) -> Result<Box<dyn Load>, String> {
        self.load_through(|load| load)
    }

    /// Like [`Self::load`], but applies `wrap` to the load before its operations are scheduled.
    pub(crate) fn load_through(
        &self,
        wrap: impl FnOnce(Box<dyn Load>) -> Box<dyn Load>,
    ) -> Result<Box<dyn Load>, String> {
        let options = LoadOptions {
            choice: self.key_choice,
            ..LoadOptions::for_system(&self.system, self.seed, self.keys, self.operations_per_key)
        };
        let flawed = |flag: &'static str, typed: String| move |why: String| format!("{flag} {typed}: {why}");
        let load = match (self.workload, &self.own) {
            (AnyWorkload::BuiltIn(workload), _) if !self.families.is_empty() => {
                workload.with_lasting_keys(&self.system, &options)
            }
            (AnyWorkload::BuiltIn(workload), _) => workload.load_for(&self.system, &options),
            // `exercise` has its own runner, which generates the requests itself, so the load returned here is empty.
            (AnyWorkload::Exercise, _) => return Ok(Box::new(NoLoad)),
            (AnyWorkload::Sequences, _) => Box::new(NoLoad),
            (AnyWorkload::Own(_), Some(own)) => own.load(self.seed),
            (AnyWorkload::Own(name), None) => {
                return Err(format!("the program of [workload.{name}] was not started"));
            }
        };
        let load = match self.values() {
            Some(values) => with_values(load, values),
            None => load,
        };
        let operations = Vec::from_iter(load.shares().iter().map(|(f, _)| *f));
        if self.system.vary.chosen.contains_key(VALUE_SIZE) && (self.own.is_some() || !can_pad(&operations)) {
            return Err(
                "`value_size` works only with workloads of registers, such as mix: remove it from --param"
                    .to_owned(),
            );
        }
        let load = weigh(load, &self.weights, self.seed ^ WEIGHTS_STREAM)
            .map_err(flawed("--weights", self.weights.to_text()))?;
        let load = reserve(load, &self.reserve, self.concurrency)
            .map_err(flawed("--reserve", self.reserve.to_text()))?;
        let load = self
            .timing()
            .in_bursts(wrap(load), self.bursts)
            .map_err(flawed("--phases", self.phases.to_text()))?;
        if self.workload.built_in().is_some() && !load.shares().iter().any(|(f, _)| is_write(f)) {
            return Err(
                "the clients would only read or remove data, which tests nothing: include a write operation"
                    .to_owned(),
            );
        }
        Ok(load)
    }

    /// Whether the run records the changes to the nodes' files, so that a missed write can be traced through them. This
    /// requires `--trace-writes`, and a workload, system and cluster that support it.
    pub(crate) fn traces_writes(&self) -> bool {
        self.trace_writes
            && (self.workload.takes_any_values() || self.is_write_once())
            && self.value_limit().is_none()
            && self.capture != Some(Keep::None)
            && self.is_in_lab()
            && !self.is_on_loopback()
            && self.simulation.is_none()
            && simulates_disk(&self.system)
    }

    /// The values that replace the workload's own, if any do.
    fn values(&self) -> Option<Values> {
        match self.value_limit() {
            Some(largest) if self.is_write_once() => Some(Values::UpTo(largest)),
            _ => self.traces_writes().then_some(Values::Searchable),
        }
    }

    /// Returns the system's `max_value`, if it is too small for the long values in [`SEARCHABLE`].
    fn value_limit(&self) -> Option<i64> {
        let largest = self.system.scope.max_value.map(|it| i64::from(it.get()));
        largest.filter(|it| *it < SEARCHABLE.end - 1)
    }

    fn is_write_once(&self) -> bool {
        self.workload.built_in() == Some(&WRITE_ONCE)
    }

    /// The schedule of the operations.
    pub(crate) fn timing(&self) -> Timing {
        Timing {
            limit: self.time_limit,
            operations: self.ops,
            rate: self.rate,
            phases: self.phases.clone(),
            pace: if self.open_loop { Pace::Open } else { Pace::Closed },
            arrivals: self.arrivals,
            seed: self.seed ^ ARRIVALS_STREAM,
        }
    }
}
