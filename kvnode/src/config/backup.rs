//! Backup settings.

use std::path::PathBuf;
use std::time::Duration;

use super::cluster::NodeId;

/// When the node makes backups, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// Where.
    pub store: StoreOptions,
    /// How old the newest may become.
    pub every: Duration,
    /// How many of this cluster's are kept.
    pub keep: usize,
    /// The node that makes them; the leader by default.
    pub node: Option<NodeId>,
}

/// Where, and how it is spoken to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreOptions {
    /// `file:///FOLDER` or `s3://BUCKET/PREFIX`.
    pub url: String,
    /// `https://HOST:PORT` of an S3-compatible service; none for Amazon's.
    pub endpoint: Option<String>,
    /// Whether to speak to it in plain.
    pub allow_http: bool,
    /// Whether the bucket stands in the host's name rather than in the path.
    pub virtual_hosted: bool,
    /// Authorities to believe instead of the system's (PEM).
    pub ca: Option<PathBuf>,
}
