//! A node's configuration and its validation.

pub(crate) mod backup;
pub mod cluster;
pub mod duration;
pub(crate) mod settings;
pub(crate) mod timeout;

use std::path::PathBuf;
use std::time::Duration;

use crate::config::backup::Schedule;
use crate::config::cluster::{ClusterSpec, NodeId, Peer};
use crate::secure::keyring::SecureFiles;

/// A node's settings. They are validated once, by [`Config::check`], and trusted afterwards.
#[derive(Debug, Clone)]
pub struct Config {
    /// This node.
    pub id: NodeId,
    /// The cluster's initial members, and the addresses that this node uses for them.
    pub cluster: ClusterSpec,
    /// The cluster's name: nodes of different clusters refuse each other.
    pub cluster_id: String,
    /// Whether the node waits to be added to an existing cluster instead of bootstrapping one.
    pub join: bool,
    /// The directory for the node's persistent state.
    pub data_dir: PathBuf,
    /// The host to listen on, instead of the node's own in `cluster`.
    pub listen_host: Option<String>,
    /// `MEMBER=OUTSIDE,...`: where clients outside the nodes' network reach each HTTP address. Ordeal's lab sets it.
    pub forwarded_ports: String,
    /// Whether the node may listen on non-loopback addresses without TLS and tokens.
    pub insecure: bool,
    /// Milliseconds between heartbeats. Timeouts also take it as the longest round trip to another node.
    pub heartbeat_ms: u64,
    /// The minimum election timeout, in milliseconds.
    pub election_min_ms: u64,
    /// The maximum election timeout, in milliseconds. It is also the length of the leader's lease.
    pub election_max_ms: u64,
    /// The number of applied entries between snapshots; 0 leaves it to `snapshot_bytes`.
    pub snapshot_every: u64,
    /// The log growth in bytes that triggers a snapshot. The size of the state is used if it is larger, which
    /// bounds write amplification.
    pub snapshot_bytes: u64,
    /// The number of entries kept in the log behind a snapshot, for lagging followers.
    pub log_keep: u64,
    /// The size of all keys and values, in bytes, beyond which a leader rejects writes that add data.
    pub max_data_bytes: u64,
    /// How long a client's request may take.
    pub deadline: Duration,
    /// Certificates and tokens.
    pub secure: SecureFiles,
    /// The maximum number of client connections.
    pub max_connections: usize,
    /// How long a client's connection may be idle between requests.
    pub idle: Duration,
    /// How long a client may take to send a request head or body, or to read a response.
    pub patience: Duration,
    /// When and where this node makes backups, if it does.
    pub backup: Option<Schedule>,
    /// Names of the bugs planted in this run; empty in a build that has none.
    pub bugs: Vec<String>,
}

impl Config {
    /// Validates the settings and their combinations.
    ///
    /// # Errors
    /// Every error that was found.
    pub fn check(&self) -> Result<(), Vec<String>> {
        let mut wrong = Vec::new();
        let (heartbeat, min, max) = (self.heartbeat_ms, self.election_min_ms, self.election_max_ms);
        if heartbeat == 0 || min < 2 * heartbeat || max <= min {
            wrong.push(format!(
                "heartbeat {heartbeat} ms, election {min} to {max} ms: --heartbeat-ms must be at least 1, \
                 --election-min-ms at least twice that, and --election-max-ms greater still"
            ));
        }
        for (name, is_zero) in [
            ("deadline-ms", self.deadline.is_zero()),
            ("idle-ms", self.idle.is_zero()),
            ("patience-ms", self.patience.is_zero()),
            ("max-connections", self.max_connections == 0),
            ("max-data-bytes", self.max_data_bytes == 0),
        ] {
            if is_zero {
                wrong.push(format!("--{name} must be at least 1"));
            }
        }
        if self.secure.client_ca.is_some() && self.secure.http.is_none() {
            wrong.push("--client-ca needs --tls-cert and --tls-key".to_owned());
        }
        if let Some(backup) = &self.backup {
            if let Some(node) = backup
                .node
                .as_ref()
                .filter(|node| !self.cluster.members().contains_key(node))
            {
                wrong.push(format!("--backup-node {node} is not in --cluster: name a member, or omit the flag to use the leader"));
            }
            if backup.keep == 0 {
                wrong.push("--backup-keep must be greater than 0".to_owned());
            }
            if backup.every.is_zero() {
                wrong.push("--backup-every-s must be greater than 0".to_owned());
            }
        }
        if self.cluster.members().contains_key(&self.id) {
            wrong.extend(self.exposed());
        } else {
            wrong.push(format!(
                "node {0} is not in --cluster: add {0}=HOST:HTTPPORT:RAFTPORT to it",
                self.id
            ));
        }
        match wrong.is_empty() {
            true => Ok(()),
            false => Err(wrong),
        }
    }

    /// The errors for unprotected non-loopback addresses.
    fn exposed(&self) -> Vec<String> {
        if self.insecure {
            return Vec::new();
        }
        let (http, raft) = self.listen();
        let mut exposed = Vec::new();
        let mut open = |address: &str, without: &str, flags: &str| {
            if !is_loopback(address) {
                exposed.push(format!("this node would listen on {address} without {without}: set {flags}, or pass --insecure to allow that"));
            }
        };
        if self.secure.http.is_none() {
            open(&http, "TLS", "--tls-cert and --tls-key");
        }
        if self.secure.tokens.is_none() {
            open(&http, "authenticating clients", "--tokens");
        }
        if self.secure.peers.is_none() {
            open(&raft, "authenticating peers", "--peer-ca");
        }
        exposed
    }

    /// This node's own entry in the cluster.
    pub fn own(&self) -> &Peer {
        &self.cluster.members()[&self.id]
    }

    /// Where to listen for HTTP and for peers.
    pub fn listen(&self) -> (String, String) {
        let at = |address: &str| match (&self.listen_host, address.rsplit_once(':')) {
            (Some(host), Some((_, port))) => format!("{host}:{port}"),
            _ => address.to_owned(),
        };
        (at(&self.own().http), at(&self.own().raft))
    }
}

/// Whether `host:port` is a loopback address. Host names other than `localhost` are not trusted, since they
/// may resolve to anything.
fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::is_loopback;

    #[test]
    fn only_the_loopback_is_the_loopback() {
        for address in ["127.0.0.1:1", "127.9.9.9:1", "[::1]:1", "localhost:1"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in [
            "0.0.0.0:1",
            "[::]:1",
            "10.0.0.1:1",
            "node1:1",
            "localhost.example:1",
            "[::ffff:127.0.0.1]:1",
        ] {
            assert!(!is_loopback(address), "{address}");
        }
    }
}
