//! Nodes that start on the files which an earlier cluster has left.

use std::path::PathBuf;

use anyhow::{Context, Result};
use nemesis::backend::lab::NodeSpec;
use nemesis::disk::Image;
use nemesis::{Backend, NodeId};

use super::Cluster;
use crate::client::Client;
use crate::client::embedded::FORKS;

/// The files of each node.
#[derive(Clone)]
pub struct SavedDisks {
    pub data: Vec<Image>,
    /// What the node's directory holds besides its data and its log.
    pub dirs: Vec<Image>,
    /// The files of `[node.files]` that are written again, because the saved copies have other paths and settings.
    pub renewed: Vec<String>,
}

impl SavedDisks {
    /// Gives each node its files, and makes it a restarted node that waits for [`Cluster::start_saved`].
    pub(super) fn restore(&self, specs: &mut [NodeSpec]) -> Result<()> {
        for ((spec, dir), data) in specs.iter_mut().zip(&self.dirs).zip(&self.data) {
            let renewed = renewed_files(spec, &self.renewed)?;
            restore_dir(spec, dir, &renewed)?;
            data.save(&spec.data)
                .context("cannot write a state of the disk to memory")?;
            spec.commands.prepare.clear();
            spec.start_as_restarted();
            spec.is_deferred = true;
        }
        Ok(())
    }
}

/// The node's files with these `names` as they are now, unless `before_start` may have edited them.
pub(super) fn renewed_files(spec: &NodeSpec, names: &[String]) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let names = names.iter().filter(|_| spec.commands.prepare.is_empty());
    let paths = names.map(|name| spec.dir.join(name));
    paths
        .map(|path| Ok((path.clone(), std::fs::read(path)?)))
        .collect()
}

/// Replaces the node's directory by `dir` and the `renewed` files.
pub(super) fn restore_dir(spec: &NodeSpec, dir: &Image, renewed: &[(PathBuf, Vec<u8>)]) -> Result<()> {
    dir.save(&spec.dir)?;
    // A saved link must not redirect what is written or emptied next.
    let own = [spec.data.clone(), spec.log.clone(), spec.dir.join(FORKS)];
    for path in own.iter().chain(renewed.iter().map(|(path, _)| path)) {
        if path.is_symlink() {
            std::fs::remove_file(path)?;
        }
    }
    for (path, bytes) in renewed {
        std::fs::write(path, bytes)?;
    }
    Ok(())
}

impl Cluster {
    /// Starts these nodes of a cluster on saved disks. Operator actions use `client` from now on.
    pub fn start_saved(&self, nodes: &[NodeId], client: &Client) -> Result<()> {
        self.operator.connect(client);
        let lab = self.lab().context("only the lab starts on saved disks")?;
        for node in nodes {
            lab.backend().start(node)?;
        }
        Ok(())
    }

    /// Removes a node that serves clients and is never started.
    pub fn leave_out(&mut self, node: &NodeId) {
        self.members.retain(|it| it.id != *node);
        self.roles.probes.retain(|(other, _)| other != node);
        self.roles.liveness.retain(|it| it.node != *node);
    }
}
