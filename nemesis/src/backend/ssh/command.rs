//! The ssh command line for a node.
//!
//! ssh uses the first value that it finds for each option, and reads the command line before its configuration files
//! (ssh_config(5)). So our defaults follow the user's options, and we pass a timeout only if `ssh -G` shows none.

use std::process::{Command, Stdio};
use std::time::Duration;

use super::SshCluster;
use crate::fault::node::ClusterNode;

/// The default for `ConnectTimeout` and `ServerAliveInterval`, in seconds.
const DEFAULT_SECONDS: u32 = 5;

/// A command that opens a shell on a node's machine.
#[derive(Debug)]
pub(super) struct SshCommand {
    pub(super) words: Vec<String>,
    /// How long ssh may take to connect, over all its attempts.
    pub(super) connect_timeout: Duration,
}

impl SshCommand {
    pub(super) fn new(cluster: &SshCluster, node: &ClusterNode) -> SshCommand {
        let mut options = cluster.options.clone();
        if let Some(user) = &cluster.user {
            options.extend(["-l".to_owned(), user.clone()]);
        }
        let host = cluster.hosts.get(&node.id).unwrap_or(&node.address);
        let configuration = configuration(&options, host);
        let configured = |name: &str| {
            let mut settings = configuration.lines().filter_map(|line| line.split_once(' '));
            let (_, value) = settings.find(|(key, _)| key.eq_ignore_ascii_case(name))?;
            value.parse::<u32>().ok()
        };
        let timeout = configured("ConnectTimeout");
        options.extend(["-o".to_owned(), "BatchMode=yes".to_owned()]);
        if timeout.is_none() {
            options.extend(["-o".to_owned(), format!("ConnectTimeout={DEFAULT_SECONDS}")]);
        }
        if configured("ServerAliveInterval").is_none_or(|seconds| seconds == 0) {
            options.extend(["-o".to_owned(), format!("ServerAliveInterval={DEFAULT_SECONDS}")]);
        }
        let shell = if cluster.sudo {
            // sudo drops SSH_CONNECTION, which we need to find the port that the rules must leave open.
            "exec sudo -n sh -c 'export SSH_CONNECTION=\"$1\"; exec sh' sh \"$SSH_CONNECTION\""
        } else {
            "exec sh"
        };
        let words = ["ssh", "-T"]
            .into_iter()
            .chain(options.iter().map(String::as_str));
        let attempts = configured("ConnectionAttempts").unwrap_or(1);
        let seconds = timeout.unwrap_or(DEFAULT_SECONDS).saturating_mul(attempts);
        SshCommand {
            words: words.chain(["--", host, shell]).map(str::to_owned).collect(),
            connect_timeout: Duration::from_secs(seconds.into()),
        }
    }
}

/// The settings that ssh would use for this host, one per line, without connecting. Empty if ssh fails; the
/// real connection then reports the error.
fn configuration(options: &[String], host: &str) -> String {
    let mut ssh = Command::new("ssh");
    // Turn batch mode off, because in that mode Debian's ssh shows a keep-alive interval that the user did not set.
    ssh.args(["-G", "-T", "-o", "BatchMode=no"]).args(options);
    let output = ssh.args(["--", host]).stdin(Stdio::null()).output();
    output.map_or_else(
        |_| String::new(),
        |output| String::from_utf8_lossy(&output.stdout).into_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs ssh"]
    fn the_users_timeouts_win_over_our_defaults() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("config");
        let node = r#"{"id": "n1", "address": "127.0.0.1", "url": ""}"#;
        let node: ClusterNode = serde_json::from_str(node).expect("a node");
        let configured = "Host 127.0.0.1\nConnectTimeout 40\nConnectionAttempts 2\nServerAliveInterval 9";
        let cases: [(&str, &[&str], u32, u32, u64); 4] = [
            ("", &[], 5, 5, 5),
            (
                "Host other\nConnectTimeout 40",
                &["-oServerAliveInterval=0"],
                5,
                0,
                5,
            ),
            ("", &["-o", "ConnectTimeout=60", "-o", "BatchMode=yes"], 60, 5, 60),
            (configured, &[], 40, 9, 80),
        ];
        for (text, options, timeout, interval, total) in cases {
            std::fs::write(&file, text).expect("writable");
            let mut cluster = SshCluster::default();
            cluster
                .options
                .extend(["-F".to_owned(), file.display().to_string()]);
            cluster.options.extend(options.iter().map(ToString::to_string));
            let command = SshCommand::new(&cluster, &node);
            let shown = Command::new("ssh").arg("-G").args(&command.words[1..]).output();
            let shown = String::from_utf8_lossy(&shown.expect("ssh runs").stdout).into_owned();
            for setting in [
                format!("connecttimeout {timeout}"),
                format!("serveraliveinterval {interval}"),
                "batchmode yes".to_owned(),
            ] {
                assert!(
                    shown.lines().any(|line| line == setting),
                    "{setting}: {command:?}"
                );
            }
            assert_eq!(command.connect_timeout.as_secs(), total, "{command:?}");
        }
    }
}
