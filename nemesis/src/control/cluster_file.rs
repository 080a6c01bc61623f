//! `cluster.json`, which describes a running cluster to other processes.
//!
//! It is in the run's results directory, next to the journal and the control socket of the cluster's owner (the
//! process that started it). `nemesis` needs no other configuration.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::backend::admin::{AdminClient, Endpoint, Requests};
use crate::backend::ssh::SshCluster;
use crate::fault::node::{ClusterNode, NodeId};
use crate::os::https::{Identity, ServerNames, Trust, https_config};

/// Name of the file.
pub const FILE_NAME: &str = "cluster.json";
/// Its default path, relative to a project's directory.
pub const CURRENT: &str = "store/current/cluster.json";
/// The environment variable that names the results directory, as in `workloads`.
const STORE: &str = "ORDEAL_STORE";
/// Name of the control socket beside it.
pub const SOCKET_NAME: &str = "control.sock";
/// Name of the journal beside it.
pub const JOURNAL_NAME: &str = "nemesis.journal";

/// A running cluster, as its owner describes it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterFile {
    /// The format version: 1.
    pub ordeal: u32,
    /// How the cluster is run.
    pub backend: BackendKind,
    /// What runs on the nodes: `kvnode`, `etcd`.
    pub system: String,
    /// Process id of the owner, as the host sees it.
    pub owner: u32,
    /// The nodes, in order.
    pub nodes: Vec<ClusterNode>,
    /// The admin requests that the system supports.
    #[serde(default)]
    pub requests: Requests,
    /// The clients' TLS identity, if the nodes require certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Identity>,
    /// Which server certificates clients accept.
    #[serde(default)]
    pub trust: Trust,
    /// The names in those certificates.
    #[serde(default)]
    pub server_names: ServerNames,
}

/// How a cluster is run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum BackendKind {
    /// In a lab, which only the owner can reach.
    Lab,
    /// By Docker Compose.
    Docker {
        /// The compose project.
        project: String,
        /// The compose file.
        file: PathBuf,
    },
    /// On other machines, reached by ssh.
    Ssh(SshCluster),
}

/// Why a cluster file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ClusterFileError {
    /// No cluster file was found.
    #[error(
        "no running cluster: looked for {CURRENT} in {0} and its parents, or under ${STORE} if that is set; start one with `workloads up`, or pass --cluster PATH"
    )]
    None(PathBuf),
    /// It cannot be read or written, is malformed, or has an unsupported version.
    #[error("cluster file {}: {}", .0.display(), .1)]
    Unusable(PathBuf, String),
}

impl ClusterFile {
    /// Writes it atomically to `folder` and returns its path.
    ///
    /// The file gives a lab's node by its forwarded port. From the host, its address in the lab leads to the real network.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write(&self, folder: &Path) -> Result<PathBuf, ClusterFileError> {
        let path = folder.join(FILE_NAME);
        let mut file = self.clone();
        for node in file.nodes.iter_mut().filter(|_| self.backend == BackendKind::Lab) {
            // Pods have a URL of their own, and no forwarded port.
            if node.host_url.is_some() || node.url.is_empty() {
                node.url = node.host_url.clone().unwrap_or_default();
                node.address = Ipv4Addr::LOCALHOST.to_string();
            }
        }
        let text = serde_json::to_vec_pretty(&file).expect("a cluster file is plain data");
        let write = || -> io::Result<()> {
            let mut aside = tempfile::Builder::new()
                .prefix(".ordeal-")
                .make_in(folder, |name| File::create_new(name))?;
            aside.write_all(&text)?;
            aside.as_file().sync_data()?;
            aside.persist(&path)?;
            Ok(())
        };
        write().map_err(|error| ClusterFileError::Unusable(path.clone(), error.to_string()))?;
        Ok(path)
    }

    /// Reads the file at `path`, or in the folder `path`.
    ///
    /// # Errors
    /// If it cannot be read, is malformed or has an unsupported version.
    pub fn read(path: &Path) -> Result<ClusterFile, ClusterFileError> {
        let path = if path.is_dir() {
            path.join(FILE_NAME)
        } else {
            path.to_owned()
        };
        let unusable = |message: String| ClusterFileError::Unusable(path.clone(), message);
        let text = std::fs::read(&path).map_err(|error| unusable(error.to_string()))?;
        let file: ClusterFile = serde_json::from_slice(&text).map_err(|error| unusable(error.to_string()))?;
        if file.ordeal != 1 {
            return Err(unusable(format!(
                "format version {} is not supported by this nemesis; upgrade it",
                file.ordeal
            )));
        }
        Ok(file)
    }

    /// Finds the running cluster: under `$ORDEAL_STORE` if that is set, and otherwise at
    /// `store/current/cluster.json` in `folder` or one of its ancestors.
    ///
    /// # Errors
    /// If there is none, or the first one found cannot be read.
    pub fn find_running(folder: &Path) -> Result<(PathBuf, ClusterFile), ClusterFileError> {
        let named = std::env::var_os(STORE).filter(|store| !store.is_empty());
        let Some(store) = named.map(PathBuf::from) else {
            return ClusterFile::find(folder);
        };
        let path = store.join("current").join(FILE_NAME);
        match path.exists() {
            true => ClusterFile::read(&path).map(|file| (path, file)),
            false => Err(ClusterFileError::None(store)),
        }
    }

    /// Looks for `store/current/cluster.json` from `folder` upwards.
    ///
    /// # Errors
    /// If there is none, or the first one found cannot be read.
    pub fn find(folder: &Path) -> Result<(PathBuf, ClusterFile), ClusterFileError> {
        for above in folder.ancestors() {
            let path = above.join(CURRENT);
            if path.exists() {
                let file = ClusterFile::read(&path)?;
                return Ok((path, file));
            }
        }
        Err(ClusterFileError::None(folder.to_owned()))
    }

    /// An admin client that uses the same node URLs as the owner.
    ///
    /// # Errors
    /// If the HTTP client cannot be created.
    pub fn asker(&self) -> io::Result<AdminClient> {
        let endpoint = |node: &ClusterNode| Endpoint {
            url: node.url.clone(),
            address: node.address.clone(),
        };
        let endpoints: BTreeMap<NodeId, Endpoint> = self
            .nodes
            .iter()
            .map(|node| (node.id.clone(), endpoint(node)))
            .collect();
        let mut client = AdminClient::new(self.requests.clone(), endpoints)?;
        let tls = https_config(self.identity.as_ref(), &self.trust)?;
        client
            .set_tls(tls, self.server_names.clone())
            .map_err(io::Error::other)?;
        Ok(client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> ClusterFile {
        ClusterFile {
            ordeal: 1,
            backend: BackendKind::Lab,
            system: "kvnode".into(),
            owner: 1,
            nodes: Vec::new(),
            requests: Requests::default(),
            identity: None,
            trust: Trust::Any,
            server_names: ServerNames::default(),
        }
    }

    #[test]
    fn it_is_found_from_any_folder_below() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let deep = dir.path().join("a/b");
        std::fs::create_dir_all(&deep).expect("folders");
        assert!(matches!(ClusterFile::find(&deep), Err(ClusterFileError::None(_))));
        let current = dir.path().join("store/current");
        std::fs::create_dir_all(&current).expect("folders");
        let path = file().write(&current).expect("writes");
        assert_eq!(ClusterFile::find(&deep).expect("found"), (path, file()));
    }

    #[test]
    fn a_file_of_another_form_is_refused_with_its_path() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let path = ClusterFile { ordeal: 2, ..file() }
            .write(dir.path())
            .expect("writes");
        let error = ClusterFile::read(&path).expect_err("form 2").to_string();
        assert!(
            error.contains("format version 2") && error.contains(FILE_NAME),
            "{error}"
        );
    }
}
