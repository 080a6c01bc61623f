//! Backup settings.

use std::path::PathBuf;
use std::time::Duration;

use super::cluster::NodeId;

/// The settings for periodic backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// The destination.
    pub store: StoreOptions,
    /// The interval between backups.
    pub every: Duration,
    /// The number of this cluster's backups to keep.
    pub keep: usize,
    /// The node that makes them; the leader by default.
    pub node: Option<NodeId>,
}

/// A backup location and its connection options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreOptions {
    /// `file:///FOLDER` or `s3://BUCKET/PREFIX`.
    pub url: String,
    /// `https://HOST:PORT` of an S3-compatible service; none for Amazon's.
    pub endpoint: Option<String>,
    /// Whether to allow unencrypted HTTP.
    pub allow_http: bool,
    /// Whether the bucket is part of the host name rather than the path.
    pub virtual_hosted: bool,
    /// CA certificates to trust instead of the system's (PEM).
    pub ca: Option<PathBuf>,
}
