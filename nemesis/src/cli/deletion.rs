//! Lists the data that a fault will delete or damage outside the lab, and requires consent for that.

use super::args::Args;
use super::bad;
use super::connect::Connection;
use crate::backend::docker;
use crate::backend::ssh::SshBackend;
use crate::control::attach::Site;
use crate::control::cluster_file::{BackendKind, ClusterFile};
use crate::control::protocol::{Answer, Question};
use crate::fault::FaultKind;
use crate::fault::node::NodeId;
use crate::fault::target::Target;
use crate::os::confirm;
use crate::plan::FaultPlan;

fn destroys_data(kind: &FaultKind) -> bool {
    matches!(kind, FaultKind::Wipe { .. } | FaultKind::Damage { .. }) || kind.is_replacement()
}

/// Lists what a fault deletes, and asks. A target such as `leader` is replaced by the nodes that the user agreed to.
pub(super) fn confirm_fault(
    args: &Args,
    connection: &mut Connection,
    question: &mut Question,
) -> anyhow::Result<()> {
    let (Question::Apply { fault, .. } | Question::Preview { fault }) = question else {
        return Ok(());
    };
    if !destroys_data(&fault.kind) || connection.site.is_none() {
        return Ok(());
    }
    let effect = match connection.ask(&Question::Preview { fault: fault.clone() })? {
        Answer::Preview { effect, .. } => effect,
        refused => return super::finish(question, refused, args.json).map(drop),
    };
    let nodes: Vec<NodeId> = effect
        .processes
        .into_keys()
        .chain(effect.members.into_keys())
        .collect();
    if confirm_nodes(args, connection, &nodes, &[&fault.kind])?
        && let Some(target) = fault.kind.target_mut()
    {
        *target = Target::Named(nodes);
    }
    Ok(())
}

/// Lists what the steps of a plan may delete, and asks.
pub(super) fn confirm_plan(args: &Args, connection: &mut Connection, plan: &FaultPlan) -> anyhow::Result<()> {
    let kinds = plan.steps.iter().map(|step| &step.fault.kind);
    let kinds = Vec::from_iter(kinds.filter(|kind| destroys_data(kind)));
    let targets = Vec::from_iter(kinds.iter().filter_map(|kind| kind.target()));
    if !targets.is_empty()
        && let Answer::Status(status) = connection.ask(&Question::Status)?
    {
        let mut nodes: Vec<NodeId> = status.nodes.into_iter().map(|(node, _)| node).collect();
        nodes.retain(|node| {
            !targets
                .iter()
                .all(|it| matches!(it, Target::Named(named) if !named.contains(node)))
        });
        confirm_nodes(args, connection, &nodes, &kinds)?;
    }
    Ok(())
}

/// Returns whether the user was asked.
fn confirm_nodes(
    args: &Args,
    connection: &Connection,
    nodes: &[NodeId],
    kinds: &[&FaultKind],
) -> anyhow::Result<bool> {
    let Some(site) = &connection.site else {
        return Ok(false);
    };
    let only_damages = kinds.iter().all(|kind| matches!(kind, FaultKind::Damage { .. }));
    let mut list = format!("data in {site}:");
    for node in nodes {
        for line in wipe_lines(site, node).map_err(bad)? {
            let line = match only_damages {
                true => line.replacen("delete everything", "damage a file", 1),
                false => line,
            };
            list += &format!("\n  {node}: {line}");
        }
    }
    match args.dry_run && !args.json {
        true => crate::say!("{list}"),
        false => crate::complain!("{list}"),
    }
    if args.dry_run || args.pods.yes {
        return Ok(false);
    }
    match confirm("Continue? The data cannot be restored.") {
        Some(true) => Ok(true),
        Some(false) => Err(bad("not confirmed; nothing was changed")),
        None => Err(bad("this destroys data, so it needs a confirmation: add --yes")),
    }
}

fn wipe_lines(site: &Site, node: &NodeId) -> anyhow::Result<Vec<String>> {
    match site {
        Site::Project { project, described } => Ok(docker::wipe_lines(project, node, described.is_some())?),
        Site::Machines { described } => {
            let mut file = ClusterFile::read(described)?;
            file.nodes.retain(|machine| machine.id == *node);
            let BackendKind::Ssh(cluster) = &file.backend else {
                anyhow::bail!("{} has changed; run the command again", described.display());
            };
            Ok(SshBackend::connect(cluster, &file.nodes)?.wipe_lines(node)?)
        }
    }
}
