//! Client of the control socket.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::PeerCredentials;
use nix::unistd::Pid;

use super::protocol::{Answer, Question};
use crate::control::cluster_file::SOCKET_NAME;
use crate::control::short_path;

/// Default response timeout. Killing and probing take seconds at worst.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No process is listening on the socket.
    #[error(
        "the cluster in {folder} is no longer running: cannot connect to its control socket ({source}); start one with `workloads up`"
    )]
    Gone {
        /// Folder of the cluster file.
        folder: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The socket belongs to another user.
    #[error(
        "permission denied on the control socket in {folder}: run as the user who started the cluster, or with sudo"
    )]
    Forbidden {
        /// Folder of the cluster file.
        folder: PathBuf,
    },
    /// The owner disconnected, timed out or sent a malformed response.
    #[error("the process that runs the cluster did not respond: {0}")]
    Broken(String),
}

/// A connection to the process that owns a cluster.
#[derive(Debug)]
pub struct Client {
    stream: BufReader<UnixStream>,
}

impl Client {
    /// Connects to the owner of the cluster whose `cluster.json` is in `folder`.
    ///
    /// # Errors
    /// If no process is listening, or permission is denied.
    pub fn connect(folder: &Path) -> Result<Client, ClientError> {
        let gone = |source: std::io::Error| {
            let folder = folder.to_owned();
            match source.kind() {
                ErrorKind::PermissionDenied => ClientError::Forbidden { folder },
                _ => ClientError::Gone { folder, source },
            }
        };
        let (_open, path) = short_path(folder, SOCKET_NAME).map_err(gone)?;
        let stream = UnixStream::connect(path).map_err(gone)?;
        stream.set_read_timeout(Some(TIMEOUT)).map_err(gone)?;
        Ok(Client {
            stream: BufReader::new(stream),
        })
    }

    /// Changes how long a response may take.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) -> std::io::Result<()> {
        self.stream.get_ref().set_read_timeout(Some(timeout))
    }

    /// The server's process ID, or `None` if it is not visible from this PID namespace.
    pub fn owner(&self) -> Option<Pid> {
        let served = getsockopt(self.stream.get_ref(), PeerCredentials).ok()?;
        Some(Pid::from_raw(served.pid())).filter(|pid| pid.as_raw() > 0)
    }

    /// Sends one request and waits for the response.
    pub fn ask(&mut self, question: &Question) -> Result<Answer, ClientError> {
        let broken = |error: &dyn std::fmt::Display| ClientError::Broken(error.to_string());
        let mut text = serde_json::to_vec(question).expect("questions are plain data");
        text.push(b'\n');
        self.stream
            .get_mut()
            .write_all(&text)
            .map_err(|error| broken(&error))?;
        let mut line = String::new();
        match self.stream.read_line(&mut line) {
            Ok(0) => Err(broken(&"it closed the connection")),
            Ok(_) => serde_json::from_str(&line).map_err(|error| broken(&error)),
            Err(error) => Err(broken(&error)),
        }
    }
}
