//! The doctor's check that the processes of every role keep running. A role without a port counts as ready as soon as
//! it is started, even if its command is wrong.

use std::time::{Duration, Instant};

use anyhow::Result;
use nemesis::fault::node::EndStatus;
use nemesis::{NodeState, Record};
use ordeal_cluster::Cluster;
use ordeal_model::System;
use tokio::task::block_in_place;

use super::{Complaint, row};

/// How long the processes must stay up after the cluster is ready.
const WATCHED: Duration = Duration::from_secs(3);

/// A finding for each role with a node that has exited since the cluster became `ready`.
pub(super) async fn examine(system: &System, cluster: &Cluster, ready: Instant) -> Result<Vec<Complaint>> {
    let (deployment, mut findings) = (&system.deployment, Vec::new());
    if deployment.roles.is_empty() || cluster.outlives_run() {
        return Ok(findings);
    }
    // A supervisor hides a failure by starting the node again, so watch for a whole period.
    let is_supervised = deployment.roles.values().any(|role| role.restart.is_some());
    let (sender, failures) = std::sync::mpsc::channel();
    cluster.nemesis.lock().observe(move |record| {
        if let Record::Ended { node, status, .. } = record
            && *status != Some(EndStatus::Exited(0))
        {
            let _ = sender.send((
                node.clone(),
                NodeState::Dead {
                    asked: false,
                    status: *status,
                },
            ));
        }
    });
    tokio::time::sleep(if is_supervised {
        WATCHED
    } else {
        WATCHED.saturating_sub(ready.elapsed())
    })
    .await;
    let mut states = block_in_place(|| cluster.nemesis.lock().status())?.nodes;
    states.extend(failures.try_iter());
    for name in deployment.roles.keys() {
        let nodes = deployment
            .members(name, cluster.members.len())
            .unwrap_or_default();
        let exited = (states.iter()).find(|(node, state)| nodes.contains(node) && !state.is_alive());
        let (mark, seen) = match exited {
            Some((node, state)) => {
                let status = state.end_status().map(|status| format!(" ({status})"));
                let seen = format!(
                    "node {node} exited soon after its start{}",
                    status.unwrap_or_default()
                );
                let message = format!(
                    "{seen}; check its `command`. Its last log lines:{}",
                    cluster.log_tail(node)
                );
                findings.push(Complaint::new(&format!("role.{name}"), message));
                ("!", seen)
            }
            None => ("✓", "keeps running".to_owned()),
        };
        row(mark, &format!("role {name}"), seen);
    }
    Ok(findings)
}
