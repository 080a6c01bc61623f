//! Finds the running cluster and connects to its nemesis, starting one in the background if necessary.
//!
//! A cluster with a `cluster.json` normally has an owner process that serves a control socket. A Compose cluster
//! that was started manually has none, nor do remote hosts or pods. For those, a background process, the *warden*,
//! owns the nemesis until the last fault is undone. If the warden is killed, its watchdog heals the cluster.

use std::fmt::Display;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use parking_lot::Mutex;
use serde::Serialize;

use super::args::Args;
use super::pods::{self, PodSite};
use super::{bad, state_folder};
use crate::backend::docker::DockerError;
use crate::control::attach::Site;
use crate::control::cluster_file::{BackendKind, ClusterFile, ClusterFileError, FILE_NAME, JOURNAL_NAME};
use crate::control::protocol::{Answer, Question};
use crate::control::watchdog::Watchdog;
use crate::control::{Client, ClientError, Server};
use crate::injector::Nemesis;
use crate::injector::ticker::Ticker;
use crate::os::current_exe::this_program;
use crate::os::node_log::append_to;

/// How long to wait for a warden to start.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long a warden stays idle before it exits.
const IDLE: Duration = Duration::from_secs(3);

/// A connection to the nemesis of the running cluster.
pub(super) struct Connection {
    client: Client,
    /// Where the cluster is, if it consists of containers or other machines.
    pub(super) site: Option<Site>,
}

impl Connection {
    /// Connects to the cluster that the arguments name. The default is the nearest `store/current/cluster.json`, and
    /// then the only Compose project of kvnode. `injects` says whether a fault is going to be applied.
    pub(super) fn reach(args: &Args, injects: bool) -> anyhow::Result<Connection> {
        if let Some(site) = PodSite::of(args, injects)? {
            let mut connection = Connection::of_warden(&site.folder, &site, None)?;
            connection.client.set_timeout(pods::RESPONSE_LIMIT)?;
            return Ok(connection);
        }
        let (cluster, project) = (args.cluster.as_deref(), args.project.as_deref());
        if let Some(project) = project {
            return Connection::of_site(&Site::Project {
                project: project.to_owned(),
                described: None,
            });
        }
        let found = match cluster {
            Some(path) => {
                let path = if path.is_dir() {
                    path.join(FILE_NAME)
                } else {
                    path.to_owned()
                };
                ClusterFile::read(&path).map(|file| (path, file))
            }
            None => ClusterFile::find_running(&std::env::current_dir()?),
        };
        match found {
            Ok((path, file)) => Connection::of_file(&path, &file),
            Err(none @ ClusterFileError::None(_)) => {
                // There is no cluster file, but the user may have run `docker compose up`.
                let project = match crate::backend::docker::only_running_project() {
                    Ok(project) => project,
                    Err(DockerError::NoProject | DockerError::Missing) => return Err(bad(none)),
                    Err(error) => {
                        return Err(bad(format!(
                            "{none}; looking for a Compose cluster also failed: {error}"
                        )));
                    }
                };
                Connection::of_site(&Site::Project {
                    project,
                    described: None,
                })
            }
            Err(error) => Err(bad(error)),
        }
    }

    fn of_file(path: &Path, file: &ClusterFile) -> anyhow::Result<Connection> {
        let folder = path.parent().unwrap_or(Path::new("."));
        let site = match &file.backend {
            BackendKind::Lab => None,
            BackendKind::Docker { project, .. } => Some(Site::Project {
                project: project.clone(),
                described: Some(path.to_owned()),
            }),
            BackendKind::Ssh(_) => Some(Site::Machines {
                described: path.to_owned(),
            }),
        };
        match (Client::connect(folder), site) {
            (Ok(client), site) => Ok(Connection { client, site }),
            // Containers and remote hosts outlive the process that started them.
            (Err(ClientError::Gone { .. }), Some(site)) => Connection::of_site(&site),
            (Err(error), _) => Err(bad(error)),
        }
    }

    fn of_site(site: &Site) -> anyhow::Result<Connection> {
        // Only Docker gets a limit. Connecting to machines takes as long as the user's ssh timeouts allow, and the
        // warden exits by itself when they expire.
        let limit = matches!(site, Site::Project { .. }).then_some(TIMEOUT);
        let mut connection = Connection::of_warden(&warden_folder(site), site, limit)?;
        connection.site = Some(site.clone());
        Ok(connection)
    }

    /// Connects to the warden in `folder`. If there is none, starts one for `site` and waits for at most `limit`.
    fn of_warden(
        folder: &Path,
        site: &(impl Serialize + Display),
        limit: Option<Duration>,
    ) -> anyhow::Result<Connection> {
        std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
        if let Ok(client) = Client::connect(folder) {
            return Ok(Connection { client, site: None });
        }
        let log = folder.join("warden.log");
        let output = append_to(&log).with_context(|| format!("writing {}", log.display()))?;
        let earlier = output.metadata()?.len() as usize;
        let mut command = this_program()?;
        let order = serde_json::to_string(site)?;
        command
            .args(["warden", &order])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(output);
        // Start a new session, so that the warden survives when this terminal closes.
        // SAFETY: setsid is a system call that touches no memory.
        unsafe { command.pre_exec(|| nix::unistd::setsid().map(drop).map_err(Into::into)) };
        let mut warden = command.spawn().context("starting the background nemesis")?;
        let begun = Instant::now();
        loop {
            if let Ok(client) = Client::connect(folder) {
                return Ok(Connection { client, site: None });
            }
            if let Some(status) = warden.try_wait()? {
                let lines = std::fs::read(&log).unwrap_or_default();
                let message = String::from_utf8_lossy(lines.get(earlier..).unwrap_or_default());
                let message = message
                    .lines()
                    .last()
                    .unwrap_or("the background nemesis exited without a message")
                    .trim_start_matches("nemesis: ");
                return Err(if status.code() == Some(254) {
                    bad(message)
                } else {
                    anyhow::anyhow!("{message}")
                });
            }
            if limit.is_some_and(|limit| begun.elapsed() > limit) {
                bail!(
                    "the background nemesis for {site} does not respond; see {}",
                    log.display()
                );
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Sends one request and waits for the response.
    pub(super) fn ask(&mut self, question: &Question) -> anyhow::Result<Answer> {
        Ok(self.client.ask(question)?)
    }
}

/// Where a warden keeps its journal and socket: beside the cluster file, or in
/// the user's state folder.
fn warden_folder(site: &Site) -> PathBuf {
    if let Some(folder) = site.described().and_then(Path::parent) {
        // Joining to `.` turns an empty path into the current directory.
        return Path::new(".").join(folder);
    }
    let folder = state_folder();
    match site {
        Site::Project { project, .. } => folder.join(project),
        Site::Machines { .. } => folder,
    }
}

/// Runs a warden: owns the nemesis of a cluster while any fault is active.
pub(super) fn warden(site: &str) -> anyhow::Result<bool> {
    if let Ok(site) = serde_json::from_str::<PodSite>(site) {
        // It needs no watchdog: the agents in the pods undo their faults when it is gone.
        return serve(site.open()?, &site.folder);
    }
    let site: Site =
        serde_json::from_str(site).map_err(|error| bad(format!("invalid cluster description: {error}")))?;
    let folder = warden_folder(&site);
    let journal = folder.join(JOURNAL_NAME);
    // The seed is fixed, so random choices depend only on the journal's fault IDs. That lets `--dry-run` show what the
    // next fault will do.
    let nemesis = site.open(&journal, 0).map_err(bad)?;
    let watchdog = Watchdog::start(&site, &journal).context("starting the watchdog")?;
    serve(nemesis, &folder)?;
    watchdog.dismiss();
    Ok(true)
}

/// Serves the control socket in `folder` until no fault is active and no client is connected.
fn serve(nemesis: Nemesis, folder: &Path) -> anyhow::Result<bool> {
    let nemesis = Arc::new(Mutex::new(nemesis));
    let ticker = Ticker::start(Arc::clone(&nemesis))?;
    let server = Server::start(folder, Arc::clone(&nemesis))?;
    // A fault ends when its containers are removed, so the warden also exits after its cluster is taken down.
    let mut needed = Instant::now();
    while needed.elapsed() < IDLE {
        std::thread::sleep(Duration::from_millis(200));
        if !nemesis.lock().in_force().is_empty() || server.is_busy() {
            needed = Instant::now();
        }
    }
    drop(server);
    drop(ticker);
    Ok(true)
}
