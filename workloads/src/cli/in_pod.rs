//! `workloads in-pod`: the runner that `run --cluster kubernetes` starts in a pod. It is not for users.

use std::path::Path;

use anyhow::Result;
use ordeal_cluster::{Link, Order, STORE};
use ordeal_runner::{LeftOut, RunSpec, Settings};

/// Performs the run that the launcher orders, and sends its files back. Returns only if the order cannot be read.
pub(super) fn serve(run: impl FnOnce(Settings) -> Result<()>) -> Result<()> {
    let link = Link::open()?;
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
    log.with_ansi(false).init();
    let outcome = settings(&link.order).and_then(run);
    link.finish(&Path::new(STORE).join("latest"), outcome)
}

/// Reads the pod's copies of the user's files. The reports name the originals.
fn settings(order: &Order) -> Result<Settings> {
    let given: RunSpec = serde_json::from_str(&order.spec)?;
    let mut config = Settings::new(&RunSpec {
        system_name: order.system_name.clone(),
        plan_file: order.plan.clone(),
        store: STORE.into(),
        ..given.clone()
    })?;
    let plan = config.plan.take().zip(given.plan_file.clone());
    config.plan = plan.map(|((_, plan), path)| (path, plan));
    (config.system_name, config.plan_file) = (given.system_name, given.plan_file);
    config.left_out = order.left_out.iter().cloned().map(LeftOut::Note).collect();
    Ok(config)
}
