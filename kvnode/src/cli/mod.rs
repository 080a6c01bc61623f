//! The `kvnode` program, and the conversion of its flags into a node's configuration. `command.rs` lists and parses the
//! commands, and `execute.rs` runs them.

mod command;
mod console;
mod execute;
mod health;
mod inspect;
mod shards;
mod short;
mod words;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::{ArgMatches, Args, Subcommand, ValueEnum};
use hyper::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tracing_subscriber::EnvFilter;

use crate::backup::args::ScheduleArgs;
use crate::cli::console::{Line, encoded};
use crate::config::Config;
use crate::config::cluster::{ClusterSpec, NodeId, PlaceArgs};
use crate::config::settings::Settings;
use crate::secure::keyring::SecureFiles;
use crate::secure::pem::IdentityFiles;

pub use execute::main;

/// Changes to a cluster.
#[derive(Debug, Subcommand)]
pub enum AdminCommand {
    /// List the members.
    Members,
    /// Add a running node that has an empty data directory. It becomes a voter once it has caught up.
    Add {
        /// The node's name.
        id: String,
        /// HOST:PORT of its HTTP server.
        http: String,
        /// HOST:PORT of its Raft server.
        raft: String,
        /// Add it as a learner, which replicates the data but does not vote.
        #[arg(long)]
        learner: bool,
    },
    /// Remove a node.
    Remove {
        /// The node's name.
        id: String,
        /// Remove it even if the remaining reachable voters do not form a quorum.
        #[arg(long)]
        force: bool,
    },
    /// Transfer leadership to another node.
    Transfer {
        /// The new leader [default: the most up-to-date voter].
        to: Option<String>,
    },
    /// Write a snapshot on the first node of --urls that responds.
    Snapshot,
}

impl AdminCommand {
    /// Converts the command to a request.
    pub fn line(self) -> Line {
        let post = |target: String, body| Line::Ask(Method::POST, target, body);
        match self {
            AdminCommand::Members => Line::Ask(Method::GET, "/cluster/members".to_owned(), None),
            AdminCommand::Add {
                id,
                http,
                raft,
                learner,
            } => {
                let body = json!({ "id": id, "http": http, "raft": raft, "voter": !learner });
                post("/cluster/members".to_owned(), Some(body))
            }
            AdminCommand::Remove { id, force } => {
                let target = format!("/cluster/members/{}?force={}", encoded(&id), u8::from(force));
                Line::Ask(Method::DELETE, target, None)
            }
            AdminCommand::Transfer { to: Some(to) } => {
                post(format!("/cluster/transfer?to={}", encoded(&to)), None)
            }
            AdminCommand::Transfer { to: None } => post("/cluster/transfer".to_owned(), None),
            AdminCommand::Snapshot => post("/cluster/snapshot".to_owned(), None),
        }
    }
}

/// How logs are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// A node's flags. All optional, since the file may give them.
#[derive(Debug, Args)]
pub struct NodeArgs {
    /// The node's id, cluster and data directory.
    #[command(flatten)]
    place: PlaceArgs,
    /// Run a single development node on 127.0.0.1:8000 (or a free port), with data in a temporary directory.
    #[arg(long, conflicts_with_all = ["node", "cluster", "data_dir", "config", "join"])]
    dev: bool,
    /// Read settings from a TOML file. Keys are the flag names with underscores (`data_dir = "..."`).
    #[arg(long, env = "KVNODE_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// The cluster's name; nodes of other clusters are refused [default: ordeal].
    #[arg(long, env = "KVNODE_CLUSTER_ID", value_name = "NAME")]
    cluster_id: Option<String>,
    /// Join an existing cluster (`kvnode admin add`) instead of bootstrapping. Needed only with an empty data
    /// directory.
    #[arg(long, env = "KVNODE_JOIN", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    join: Option<bool>,
    /// Listen on this host instead of the one in --cluster.
    #[arg(long, env = "KVNODE_LISTEN_HOST", value_name = "HOST")]
    listen_host: Option<String>,
    /// Allow non-loopback addresses without TLS and tokens. Anyone who can reach the node can then read and
    /// change everything.
    #[arg(long, env = "KVNODE_INSECURE", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    insecure: Option<bool>,
    /// Heartbeat interval [default: 40].
    #[arg(long, env = "KVNODE_HEARTBEAT_MS", value_name = "MS")]
    heartbeat_ms: Option<u64>,
    /// Minimum election timeout [default: 80].
    #[arg(long, env = "KVNODE_ELECTION_MIN_MS", value_name = "MS")]
    election_min_ms: Option<u64>,
    /// Maximum election timeout, which is also the leader's lease [default: 120].
    #[arg(long, env = "KVNODE_ELECTION_MAX_MS", value_name = "MS")]
    election_max_ms: Option<u64>,
    /// Write a snapshot every N log entries; 0 leaves it to --snapshot-bytes [default: 0].
    #[arg(long, env = "KVNODE_SNAPSHOT_EVERY", value_name = "N")]
    snapshot_every: Option<u64>,
    /// Write a snapshot when the log has grown by this much, or by the size of the data if that is larger
    /// [default: 33554432].
    #[arg(long, env = "KVNODE_SNAPSHOT_BYTES", value_name = "BYTES")]
    snapshot_bytes: Option<u64>,
    /// Log entries to keep behind a snapshot, for lagging followers [default: 1000].
    #[arg(long, env = "KVNODE_LOG_KEEP", value_name = "N")]
    log_keep: Option<u64>,
    /// Reject writes that would grow the keys and values beyond this size. A node needs three times as much
    /// memory [default: 1073741824].
    #[arg(long, env = "KVNODE_MAX_DATA_BYTES", value_name = "BYTES")]
    max_data_bytes: Option<u64>,
    /// Default deadline for a request [default: 5000].
    #[arg(long, env = "KVNODE_DEADLINE_MS", value_name = "MS")]
    deadline_ms: Option<u64>,
    /// Maximum number of client connections [default: 16384].
    #[arg(long, env = "KVNODE_MAX_CONNECTIONS", value_name = "N")]
    max_connections: Option<usize>,
    /// Close client connections that have been idle for this long [default: 300000].
    #[arg(long, env = "KVNODE_IDLE_MS", value_name = "MS")]
    idle_ms: Option<u64>,
    /// Timeout for a client to send its request or read the response [default: 10000].
    #[arg(long, env = "KVNODE_PATIENCE_MS", value_name = "MS")]
    patience_ms: Option<u64>,
    /// Certificates and tokens.
    #[command(flatten)]
    secure: SecureArgs,
    /// Backups.
    #[command(flatten)]
    backup: ScheduleArgs,
    /// Validate the settings and the files they name, print each setting with its source, and exit.
    #[arg(long)]
    pub check_config: bool,
    /// Format of the log on stderr [default: text].
    #[arg(long, env = "KVNODE_LOG_FORMAT", value_name = "FORMAT")]
    log_format: Option<LogFormat>,
    /// Log filter: comma-separated LEVEL or MODULE=LEVEL directives [default:
    /// info,openraft=error].
    #[arg(long, env = "KVNODE_LOG", value_name = "FILTER")]
    log: Option<String>,
    /// Enable a planted bug (see `kvnode bugs`). May be repeated.
    #[cfg(feature = "planted-bugs")]
    #[arg(long = "bug", value_name = "NAME")]
    bugs: Vec<String>,
}

/// TLS and token flags.
#[derive(Debug, Args)]
struct SecureArgs {
    /// Serve clients over TLS with this certificate chain (PEM).
    #[arg(long, env = "KVNODE_TLS_CERT", value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// Private key for --tls-cert (PEM).
    #[arg(long, env = "KVNODE_TLS_KEY", value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// Require client certificates signed by these CAs (PEM).
    #[arg(long, env = "KVNODE_CLIENT_CA", value_name = "FILE")]
    client_ca: Option<PathBuf>,
    /// Use mutual TLS between nodes, with certificates signed by these CAs (PEM).
    #[arg(long, env = "KVNODE_PEER_CA", value_name = "FILE")]
    peer_ca: Option<PathBuf>,
    /// Certificate to present to other nodes (PEM) [default: --tls-cert].
    #[arg(long, env = "KVNODE_PEER_CERT", value_name = "FILE")]
    peer_cert: Option<PathBuf>,
    /// Private key for --peer-cert (PEM) [default: --tls-key].
    #[arg(long, env = "KVNODE_PEER_KEY", value_name = "FILE")]
    peer_key: Option<PathBuf>,
    /// Require a bearer token from this file, which has one ROLE TOKEN per line (see `kvnode token`).
    #[arg(long, env = "KVNODE_TOKENS", value_name = "FILE")]
    tokens: Option<PathBuf>,
}

/// Everything that is wrong with the settings.
#[derive(Debug)]
pub struct Mistakes(Vec<String>);

impl Mistakes {
    fn one(what: impl std::fmt::Display) -> Mistakes {
        Mistakes(vec![what.to_string()])
    }

    /// Iterates over the error messages.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }
}

impl std::fmt::Display for Mistakes {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.0[0])?;
        match self.0.len() - 1 {
            0 => Ok(()),
            more => write!(out, " (and {more} more: --check-config lists them all)"),
        }
    }
}

/// A node to run.
#[derive(Debug)]
pub struct NodePlan {
    /// The effective settings as a configuration file, with the source of each.
    pub effective: String,
    /// Its settings.
    pub config: Config,
    /// How to write logs.
    pub log_format: LogFormat,
    /// The log filter.
    pub log: EnvFilter,
    /// The temporary folder of `--dev`, removed when the node ends.
    pub scratch: Option<tempfile::TempDir>,
}

impl NodeArgs {
    /// Combines flags, environment variables and the configuration file. `self` must have been parsed from
    /// `matches`.
    ///
    /// # Errors
    /// All errors, one line each, naming the setting, its source and the fix.
    pub fn plan(self, matches: &ArgMatches) -> Result<NodePlan, Mistakes> {
        let mut settings = Settings::layered(matches, self.config.as_deref());
        let scratch = self.scratch()?;
        let (id, cluster, data_dir) = self.place(&mut settings, scratch.as_ref())?;
        let config = Config {
            cluster_id: settings.take_or("cluster_id", self.cluster_id, "ordeal".to_owned()),
            join: settings.take_or("join", self.join, false),
            listen_host: settings.take("listen_host", self.listen_host, None),
            forwarded_ports: std::env::var("ORDEAL_FORWARDED_PORTS").unwrap_or_default(),
            insecure: settings.take_or("insecure", self.insecure, false),
            secure: self.secure.files(&mut settings),
            heartbeat_ms: settings.take_or("heartbeat_ms", self.heartbeat_ms, 40),
            election_min_ms: settings.take_or("election_min_ms", self.election_min_ms, 80),
            election_max_ms: settings.take_or("election_max_ms", self.election_max_ms, 120),
            snapshot_every: settings.take_or("snapshot_every", self.snapshot_every, 0),
            snapshot_bytes: settings.take_or("snapshot_bytes", self.snapshot_bytes, 32 << 20),
            log_keep: settings.take_or("log_keep", self.log_keep, 1000),
            max_data_bytes: settings.take_or("max_data_bytes", self.max_data_bytes, 1 << 30),
            deadline: Duration::from_millis(settings.take_or("deadline_ms", self.deadline_ms, 5_000)),
            idle: Duration::from_millis(settings.take_or("idle_ms", self.idle_ms, 300_000)),
            patience: Duration::from_millis(settings.take_or("patience_ms", self.patience_ms, 10_000)),
            max_connections: settings.take_or("max_connections", self.max_connections, 16_384),
            backup: self.backup.schedule(&mut settings),
            id: id.clone().unwrap_or_default(),
            cluster: cluster
                .clone()
                .unwrap_or_else(|| ClusterSpec::new(BTreeMap::new())),
            data_dir,
            #[cfg(feature = "planted-bugs")]
            bugs: crate::planted::checked_names(self.bugs).map_err(Mistakes::one)?,
            #[cfg(not(feature = "planted-bugs"))]
            bugs: Vec::new(),
        };
        let log_format = settings.take_or("log_format", self.log_format, LogFormat::Text);
        let log = settings.take_or("log", self.log, "info,openraft=error".to_owned());
        let log = EnvFilter::try_new(log).unwrap_or_else(|error| {
            settings.mistake("log", error);
            EnvFilter::default()
        });
        if let (Some(_), Some(_), Err(wrong)) = (id, cluster, config.check()) {
            wrong.iter().for_each(|wrong| settings.contradiction(wrong));
        }
        match settings.finish() {
            mistakes if mistakes.is_empty() => Ok(NodePlan {
                effective: settings.effective(),
                config,
                log_format,
                log,
                scratch,
            }),
            mistakes => Err(Mistakes(mistakes)),
        }
    }

    fn scratch(&self) -> Result<Option<tempfile::TempDir>, Mistakes> {
        let make = || tempfile::Builder::new().prefix("kvnode-dev-").tempdir();
        self.dev
            .then(make)
            .transpose()
            .map_err(|error| Mistakes::one(format!("cannot create a temporary directory: {error}")))
    }

    /// Resolves the node's id, cluster and data directory.
    fn place(
        &self,
        settings: &mut Settings<'_>,
        scratch: Option<&tempfile::TempDir>,
    ) -> Result<(Option<NodeId>, Option<ClusterSpec>, PathBuf), Mistakes> {
        let (node, cluster, data_dir) = match scratch {
            Some(folder) => {
                let (http, raft) = dev_ports().map_err(|error| Mistakes::one(format!("{error:#}")))?;
                let cluster = format!("n1=127.0.0.1:{http}:{raft}");
                (
                    Some("n1".to_owned()),
                    Some(cluster),
                    Some(folder.path().to_owned()),
                )
            }
            None => (
                self.place.node.clone(),
                self.place.cluster.clone(),
                self.place.data_dir.clone(),
            ),
        };
        let node = settings.take("node", node, None);
        let cluster = settings.take("cluster", cluster, None);
        let data_dir = settings.take("data_dir", data_dir, None);
        if node.is_none() || cluster.is_none() || data_dir.is_none() {
            settings.contradiction(
                "--node, --cluster and --data-dir are required; or use --dev for a single development node",
            );
        }
        let id = node.map(|text: String| text.parse().map_err(|error| settings.mistake("node", error)));
        let cluster =
            cluster.map(|text: String| text.parse().map_err(|error| settings.mistake("cluster", error)));
        Ok((
            id.and_then(Result::ok),
            cluster.and_then(Result::ok),
            data_dir.unwrap_or_default(),
        ))
    }
}

impl SecureArgs {
    fn files(self, settings: &mut Settings<'_>) -> SecureFiles {
        let tls_cert = settings.take("tls_cert", self.tls_cert, None);
        let tls_key = settings.take("tls_key", self.tls_key, None);
        let client_ca = settings.take("client_ca", self.client_ca, None);
        let peer_cert = settings.take("peer_cert", self.peer_cert, None);
        let peer_key = settings.take("peer_key", self.peer_key, None);
        let peer_ca = settings.take("peer_ca", self.peer_ca, None);
        let tokens = settings.take("tokens", self.tokens, None);
        let mut identity = |cert: Option<PathBuf>, key: Option<PathBuf>, kind: &str| match (cert, key) {
            (Some(cert), Some(key)) => Some(IdentityFiles { cert, key }),
            (None, None) => None,
            _ => {
                settings.contradiction(format_args!(
                    "--{kind}-cert and --{kind}-key must be set together"
                ));
                None
            }
        };
        let http = identity(tls_cert, tls_key, "tls");
        let own = identity(peer_cert, peer_key, "peer");
        let own_given = own.is_some();
        let peers = match (peer_ca, own.or_else(|| http.clone())) {
            (Some(ca), Some(own)) => Some((own, ca)),
            (Some(_), None) => {
                settings
                    .contradiction("--peer-ca needs --peer-cert and --peer-key, or --tls-cert and --tls-key");
                None
            }
            (None, _) if own_given => {
                settings.contradiction(
                    "--peer-cert needs --peer-ca: the CA that signs the other nodes' certificates",
                );
                None
            }
            (None, _) => None,
        };
        SecureFiles {
            http,
            client_ca,
            peers,
            tokens,
        }
    }
}

/// The HTTP and Raft ports for `--dev`. The HTTP port is 8000 if that is free; otherwise any free port is used.
fn dev_ports() -> anyhow::Result<(u16, u16)> {
    use crate::env::net::free_port;
    let http = free_port(8000)
        .or_else(|_| free_port(0))
        .context("no free port")?;
    Ok((http, free_port(0).context("no free port")?))
}
