//! The messages between the command and its pods. The two may be different builds, so any change needs a new
//! [`VERSION`].

use std::collections::BTreeMap;
use std::io::{BufRead, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use ordeal_runner::RunSpec;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(super) const VERSION: &str = "2";
/// The hidden subcommand that runs in a pod.
pub(super) const SUBCOMMAND: &str = "job-pod";
/// A pod's scratch volume.
pub(super) const HOME: &str = "/ordeal";
/// Where a pod keeps its copy of the user's file system: `/a/b` becomes `/ordeal/files/a/b`.
pub(super) const FILES: &str = "/ordeal/files";
/// The folder in [`HOME`] with the parts of the archive that travels with the Job.
pub(super) const PARTS: &str = "parts";
/// The [`Spec`] in that archive.
pub(super) const SPEC: &str = "spec.json";

/// An absolute local path as it is in a pod.
pub(crate) fn in_pod(path: &Path) -> String {
    format!("{FILES}{}", path.display())
}

/// One invocation of `workloads` in a pod.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Order {
    /// Identifies it across Jobs: see `Remote::key`.
    pub(crate) key: String,
    /// Its name in the progress line.
    pub(crate) name: String,
    /// Its run, unless it is a hunt.
    pub(crate) spec: Option<RunSpec>,
    /// The arguments of a hunt, without `--store`.
    pub(crate) arguments: Vec<String>,
    /// How much of the budget must be left for it to start.
    pub(crate) estimate: Duration,
    /// The time after which it counts as hung and is killed.
    pub(crate) timeout: Duration,
    /// The folder in the results directory to send back, if it is not a single run.
    pub(crate) folder: Option<PathBuf>,
}

/// The work of a Job.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Spec {
    pub(super) orders: Vec<Order>,
    pub(super) pods: usize,
    /// The command's working directory and results directory, as they are locally.
    pub(super) directory: PathBuf,
    pub(super) store: PathBuf,
    /// The system files, in which [`FILES`] may occur.
    pub(super) systems: Vec<PathBuf>,
    pub(super) env: BTreeMap<String, String>,
    pub(super) submitted: SystemTime,
    pub(super) budget: Option<Duration>,
    pub(super) linger: Duration,
    pub(super) keep_all: bool,
    /// All orders test one system, so if the first cannot start, none can.
    pub(super) one_system: bool,
}

/// The items that the pod with this index runs.
pub(super) fn share<T>(items: &[T], index: usize, pods: usize) -> impl Iterator<Item = &T> {
    items.iter().skip(index).step_by(pods)
}

/// A line from a pod.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Message {
    /// The last line that the current run printed. Also a heartbeat.
    Progress(String),
    /// Followed by [`PodResult::bytes`] bytes of archive. The pod keeps both until it gets [`Reply::Recorded`].
    PodResult(PodResult),
}

/// A line to a pod.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Reply {
    /// The first line: the keys of the pod's share that need no run.
    Done(Vec<String>),
    /// The last outcome is on disk.
    Recorded,
}

/// How an [`Order`] ended.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct PodResult {
    pub(super) key: String,
    /// It did not fit the budget, and was not run.
    pub(super) skipped: bool,
    pub(super) code: Option<i32>,
    pub(super) last_words: String,
    pub(super) took: Duration,
    /// What the archive holds, relative to the results directory.
    pub(super) folder: Option<PathBuf>,
    pub(super) bytes: u64,
}

pub(super) fn send(to: &mut impl Write, line: &impl Serialize) -> Result<()> {
    writeln!(to, "{}", serde_json::to_string(line)?)?;
    Ok(to.flush()?)
}

/// The next line; `None` if the stream ends before it is complete.
pub(super) fn receive<T: DeserializeOwned>(from: &mut impl BufRead) -> Result<Option<T>> {
    let mut line = Vec::new();
    from.read_until(b'\n', &mut line)?;
    let whole = line.ends_with(b"\n").then(|| serde_json::from_slice(&line));
    Ok(whole.transpose()?)
}
