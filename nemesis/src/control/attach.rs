//! Attaches a nemesis to a cluster that outlives it: containers, or other machines.
//!
//! Unlike a lab, these clusters keep running when their owner exits. A later process can open one and continue
//! from the previous owner's journal.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::backend::Backend;
use crate::backend::docker::{DockerBackend, DockerError};
use crate::backend::ssh::{SshBackend, SshError};
use crate::control::cluster_file::{BackendKind, ClusterFile, ClusterFileError};
use crate::injector::journal::JournalError;
use crate::injector::{Nemesis, NemesisError};

/// The location of a cluster that outlives its nemesis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "lowercase")]
pub enum Site {
    /// A Docker Compose project.
    #[display("compose project {project}")]
    Project {
        /// The project's name.
        project: String,
        /// The path of its `cluster.json`, if it has one.
        described: Option<PathBuf>,
    },
    /// Remote hosts, reached by ssh.
    #[display("the machines of {}", described.display())]
    Machines {
        /// The path of the `cluster.json` that lists them.
        described: PathBuf,
    },
}

/// Why a cluster could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum SiteError {
    /// The Docker cluster is missing, incomplete or unavailable.
    #[error(transparent)]
    Docker(#[from] DockerError),
    /// The hosts cannot be reached.
    #[error(transparent)]
    Ssh(#[from] SshError),
    /// The cluster file cannot be used.
    #[error(transparent)]
    File(#[from] ClusterFileError),
    /// The cluster file describes a lab, which only its owner can open.
    #[error("{0} describes a lab, which can be reached only through the process that started it")]
    Lab(PathBuf),
    /// The HTTP client cannot be created.
    #[error("cannot create an HTTP client: {0}")]
    Http(std::io::Error),
    /// Its journal cannot be used.
    #[error(transparent)]
    Nemesis(#[from] NemesisError),
}

impl SiteError {
    /// True if a retry may succeed: another nemesis holds the cluster, the cluster is unreachable, or a container was
    /// removed while the cluster was being opened.
    pub fn is_passing(&self) -> bool {
        matches!(
            self,
            SiteError::Docker(
                DockerError::Claimed(_) | DockerError::Unreachable { .. } | DockerError::Gone(_)
            ) | SiteError::Ssh(SshError::Unreachable { .. })
                | SiteError::Nemesis(NemesisError::Journal(JournalError::Held(_)))
        )
    }
}

impl Site {
    /// Opens the cluster with the journal at `journal`.
    ///
    /// # Errors
    /// If the cluster is gone, unreachable, or held by another nemesis.
    pub fn open(&self, journal: &Path, seed: u64) -> Result<Nemesis, SiteError> {
        let (backend, admin): (Box<dyn Backend>, _) = match self {
            Site::Project { project, described } => {
                let mut backend = DockerBackend::find(Some(project))?;
                let admin = match described {
                    Some(path) => {
                        let file = ClusterFile::read(path)?;
                        let nodes: Vec<_> = file.nodes.iter().map(|node| node.id.clone()).collect();
                        backend.keep(&nodes)?;
                        file.asker().map_err(SiteError::Http)?
                    }
                    None => backend.asker().map_err(SiteError::Http)?,
                };
                (Box::new(backend), admin)
            }
            Site::Machines { described } => {
                let file = ClusterFile::read(described)?;
                let BackendKind::Ssh(cluster) = &file.backend else {
                    return Err(SiteError::Lab(described.clone()));
                };
                let backend = SshBackend::connect(cluster, &file.nodes)?;
                (Box::new(backend), file.asker().map_err(SiteError::Http)?)
            }
        };
        let mut nemesis = Nemesis::new(backend, journal, seed)?;
        nemesis.set_admin(admin);
        Ok(nemesis)
    }

    /// Whether the cluster was removed: none of its containers exists, running or not. Always false for remote
    /// hosts, which may only be unreachable.
    ///
    /// # Errors
    /// If the Docker engine cannot be queried.
    pub fn is_gone(&self) -> Result<bool, SiteError> {
        match self {
            Site::Project { project, .. } => Ok(!DockerBackend::has_containers(project)?),
            Site::Machines { .. } => Ok(false),
        }
    }

    /// The file that describes it.
    pub fn described(&self) -> Option<&Path> {
        match self {
            Site::Project { described, .. } => described.as_deref(),
            Site::Machines { described } => Some(described),
        }
    }
}
