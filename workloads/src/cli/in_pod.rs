//! `workloads in-pod`: the runner that `run --cluster kubernetes` starts in a pod. It is not for users.

use std::path::Path;

use anyhow::{Result, bail};

use super::command::Command;
use super::flags::Parsed;
use crate::cluster::kubernetes::{Link, Order, STORE};
use crate::config::{LeftOut, RunArgs, Settings};

/// Performs the run that the launcher orders, and sends its files back. Returns only if the order cannot be read.
pub(super) fn serve(run: impl FnOnce(&RunArgs, &Order) -> Result<()>) -> Result<()> {
    let link = Link::open()?;
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
    log.with_ansi(false).init();
    let outcome = flags(&link.order).and_then(|flags| run(&flags, &link.order));
    link.finish(&Path::new(STORE).join("latest"), outcome)
}

fn flags(order: &Order) -> Result<RunArgs> {
    match Command::parse(["workloads".to_owned()].iter().chain(&order.arguments))? {
        Command::Run(Parsed(flags)) => Ok(flags),
        _ => bail!("the runner in a pod performs only `run`"),
    }
}

/// Makes the reports name the user's files, not their copies in the pod.
pub(super) fn restore_names(config: &mut Settings, order: &Order) {
    config.system_name.clone_from(&order.system_name);
    let plan = config.plan.take().zip(order.plan.clone());
    config.plan = plan.map(|((_, plan), path)| (path, plan));
    config.left_out = order.left_out.iter().cloned().map(LeftOut::Note).collect();
}
