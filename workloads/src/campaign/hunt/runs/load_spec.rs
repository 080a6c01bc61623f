//! The load of one run, as the journal stores it.

use std::collections::BTreeSet;
use std::time::Duration;

use ordeal_model::{Arrivals, KeyChoice, Reserved, Weighed};
use ordeal_runner::{Flag, RunSpec, text};
use serde::{Deserialize, Serialize};

/// The fields of a run's spec that the search has chosen for its load.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct Load {
    #[serde(with = "text", skip_serializing_if = "Option::is_none")]
    pub(crate) rate: Option<f64>,
    #[serde(with = "text", skip_serializing_if = "Option::is_none")]
    pub(crate) concurrency: Option<usize>,
    #[serde(with = "text", skip_serializing_if = "Option::is_none")]
    pub(crate) keys: Option<usize>,
    #[serde(with = "text", skip_serializing_if = "Option::is_none")]
    pub(crate) arrivals: Option<Arrivals>,
    #[serde(with = "text", skip_serializing_if = "Option::is_none")]
    pub(crate) key_distribution: Option<KeyChoice>,
    #[serde(with = "text", skip_serializing_if = "Option::is_none")]
    pub(crate) ops_per_key: Option<u32>,
    #[serde(with = "text", skip_serializing_if = "Option::is_none")]
    pub(crate) timeout: Option<Duration>,
    #[serde(with = "text", skip_serializing_if = "Vec::is_empty")]
    pub(crate) reserve: Vec<Reserved>,
    #[serde(with = "text", skip_serializing_if = "Vec::is_empty")]
    pub(crate) weights: Vec<Weighed>,
    #[serde(with = "text", skip_serializing_if = "Vec::is_empty")]
    pub(crate) param: Vec<(String, String)>,
    #[serde(with = "text", skip_serializing_if = "Option::is_none")]
    pub(crate) check_gap: Option<Duration>,
    #[serde(with = "text", skip_serializing_if = "Option::is_none")]
    pub(crate) quiet_period: Option<Duration>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) trickle: bool,
}

impl Load {
    /// Sets the fields of `spec` that the user has left open.
    pub(crate) fn apply(&self, spec: &mut RunSpec) {
        fn fill<T>(omitted: &mut BTreeSet<Flag>, flag: Flag, field: &mut T, value: Option<T>) {
            if let Some(value) = value.filter(|_| omitted.remove(&flag)) {
                *field = value;
            }
        }
        let open = &mut spec.omitted;
        // Phases, weights and reserved clients constrain each other, the rate and the number of clients.
        if spec.phases.is_empty() {
            spec.trickle |= self.trickle && !spec.open_loop;
            fill(open, Flag::Rate, &mut spec.rate, self.rate);
        }
        if spec.reserve.is_empty() {
            fill(open, Flag::Concurrency, &mut spec.concurrency, self.concurrency);
        }
        if spec.phases.is_empty() && spec.weights.is_empty() && spec.reserve.is_empty() {
            (spec.weights, spec.reserve) = (self.weights.clone(), self.reserve.clone());
        }
        fill(open, Flag::Keys, &mut spec.keys, self.keys);
        fill(open, Flag::Arrivals, &mut spec.arrivals, self.arrivals);
        fill(
            open,
            Flag::KeyDistribution,
            &mut spec.key_choice,
            self.key_distribution,
        );
        fill(
            open,
            Flag::OpsPerKey,
            &mut spec.operations_per_key,
            self.ops_per_key,
        );
        fill(open, Flag::Timeout, &mut spec.timeout, self.timeout);
        spec.check_gap = spec.check_gap.or(self.check_gap);
        spec.quiet_period = spec.quiet_period.or(self.quiet_period);
        if spec.param.is_empty() {
            spec.param.clone_from(&self.param);
        }
    }
}
