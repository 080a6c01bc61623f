//! Draws the settings of a run from `[vary]`.

use ordeal_model::{Params, VALUE_SIZE, WRITE_ONCE, can_pad};
use ordeal_runner::Flag;
use rand::seq::IndexedRandom;

use crate::campaign::hunt::runs::experiment::{Experiment, Random};
use crate::campaign::hunt::space::{Space, Supported};

/// The value sizes of varied runs, unless the table lists its own.
const SIZES: [&str; 4] = ["0", "0", "1024", "16384"];
/// A run's operations times its value size stay below this, since disks are in memory. It fills a log of 64 MB.
const MOST_BYTES: f64 = 256e6;

/// Whether runs draw their settings. Only the lab starts its nodes from the system file.
pub(crate) fn applies(space: &Space) -> bool {
    let config = &space.config;
    let is_fixed = config.system.vary.values.is_empty() || !space.pins.param.is_empty();
    !is_fixed && config.is_in_lab()
}

/// Chooses random values for the system's parameters. Returns those that differ from the defaults.
pub(crate) fn draw(space: &Space, workload: &Supported, random: &mut Random) -> Params {
    let (config, vary) = (&space.config, &space.config.system.vary);
    if !applies(space) {
        return Params::new();
    }
    let pick = |name: &String| Some((name.clone(), vary.of(name).choose(random)?.clone()));
    let mut params = Params::from_iter(vary.values.keys().filter_map(pick));
    if let Some(size) = SIZES
        .choose(random)
        .filter(|_| config.system.has_strings() && space.pins.omits(Flag::Rate))
    {
        params.entry(VALUE_SIZE.to_owned()).or_insert((*size).to_owned());
    }
    params.retain(|name, value| match name.as_str() {
        VALUE_SIZE => {
            value != "0"
                && workload.workload.built_in().is_some_and(|it| *it != WRITE_ONCE)
                && can_pad(&workload.operations)
        }
        _ => config.system.params.get(name) != Some(&*value),
    });
    params
}

/// Adds the `params` to a run, and limits its load if its values are large.
pub(crate) fn apply(space: &Space, params: &Params, experiment: &mut Experiment) {
    let (config, load) = (&space.config, &mut experiment.load);
    if let Some(size) = params.get(VALUE_SIZE).and_then(|size| size.parse::<f64>().ok()) {
        let most = MOST_BYTES / size / experiment.length.0.as_secs_f64();
        load.rate = Some(load.rate.unwrap_or(config.rate).min(most.ceil()));
        if config.system.replica.is_some() {
            // Few keys, so that all of them fit into one response.
            load.ops_per_key = Some(1000);
        }
    }
    load.param = params.clone().into_iter().collect();
}
