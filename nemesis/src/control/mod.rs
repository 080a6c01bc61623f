//! Control of a nemesis from other processes: the control socket and its protocol.
//!
//! Each cluster has one nemesis, in the process that owns the cluster (no other process can reach a lab). A request
//! and its response are one line of JSON each, sent over a Unix socket next to `cluster.json` that only the owning
//! user may open.

pub mod attach;
mod client;
pub mod cluster_file;
pub(crate) mod protocol;
mod server;
pub mod watchdog;

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

pub use client::{Client, ClientError};
pub use protocol::{Answer, Question};
pub use server::Server;

/// A short path to `name` in `folder`, valid while the returned file is open. A Unix socket address is limited to
/// 108 bytes.
fn short_path(folder: &Path, name: &str) -> std::io::Result<(File, PathBuf)> {
    let folder = File::open(folder)?;
    let path = PathBuf::from(format!("/proc/self/fd/{}/{name}", folder.as_raw_fd()));
    Ok((folder, path))
}
