//! A node's certificates, CAs and tokens, reloaded atomically when their files change.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use rustls::{ClientConfig, ServerConfig};
use tokio::sync::mpsc;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tracing::{info, warn};

use super::pem::{self, Identity, IdentityFiles, SecureError, accepting, authorities, connecting};
use super::tokens::Tokens;
use crate::env::{clock, fs};

/// How often the files are checked for changes.
const POLL: Duration = Duration::from_secs(2);
/// The protocols of the client port (ALPN), preferred first. HTTP/2 carries only gRPC, whose clients offer nothing
/// else; curl and browsers offer both, and must get HTTP/1.
const CLIENT_PROTOCOLS: [&str; 3] = ["http/1.1", "http/1.0", "h2"];

/// The paths of a node's certificates, keys and tokens.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SecureFiles {
    /// The certificate presented to clients. Without it, clients are served without TLS.
    pub http: Option<IdentityFiles>,
    /// The CAs that must have signed clients' certificates.
    pub client_ca: Option<PathBuf>,
    /// The certificate presented to other nodes, and the CAs that verify theirs. Without them, peer traffic
    /// is unencrypted.
    pub peers: Option<(IdentityFiles, PathBuf)>,
    /// The clients' tokens. Without them, all requests are allowed.
    pub tokens: Option<PathBuf>,
}

impl SecureFiles {
    fn all(&self) -> impl Iterator<Item = &Path> {
        let identities = self
            .http
            .iter()
            .chain(self.peers.iter().map(|(identity, _)| identity));
        identities
            .flat_map(|identity| [&identity.cert, &identity.key])
            .chain(&self.client_ca)
            .chain(self.peers.iter().map(|(_, ca)| ca))
            .chain(&self.tokens)
            .map(PathBuf::as_path)
    }

    /// Each file's modification time and length, to detect changes.
    fn marks(&self) -> Vec<Option<fs::Mark>> {
        self.all().map(fs::mark).collect()
    }
}

struct Keys {
    http: Option<Arc<ServerConfig>>,
    peers: Option<(Arc<ServerConfig>, Arc<ClientConfig>)>,
    tokens: Option<Tokens>,
}

/// The currently loaded certificates and tokens.
pub struct Keyring {
    files: SecureFiles,
    /// This node's Raft address (`HOST:PORT`).
    own: String,
    keys: RwLock<Arc<Keys>>,
}

impl Keyring {
    /// Loads all files for a node whose Raft address is `own` (`HOST:PORT`).
    ///
    /// # Errors
    /// [`SecureError`] names the first that cannot be used.
    pub fn read(files: SecureFiles, own: &str) -> Result<Keyring, SecureError> {
        check_peer_identity(&files, own)?;
        let keys = RwLock::new(Arc::new(keys(&files)?));
        let own = own.to_owned();
        Ok(Keyring { files, own, keys })
    }

    /// Reloads the files. If any is unusable, nothing changes.
    ///
    /// # Errors
    /// [`SecureError`] names the first that cannot be used.
    pub fn reload(&self) -> Result<(), SecureError> {
        check_peer_identity(&self.files, &self.own)?;
        *self.keys.write() = Arc::new(keys(&self.files)?);
        Ok(())
    }

    /// Reloads the files whenever one changes or `asked` receives a message. Never returns. Open connections
    /// are not affected.
    pub async fn follow(self: Arc<Self>, mut asked: mpsc::Receiver<()>) {
        let mut seen = self.files.marks();
        loop {
            let by_signal = clock::timeout(POLL, asked.recv()).await.is_ok();
            let now = self.files.marks();
            if !by_signal && now == seen {
                continue;
            }
            match self.reload() {
                Ok(()) => info!("reloaded certificates and tokens"),
                Err(error) => warn!(%error, "reload failed; keeping the previous certificates and tokens"),
            }
            seen = now;
        }
    }

    /// The TLS acceptor for client connections; `None` without TLS.
    pub fn http(&self) -> Option<TlsAcceptor> {
        self.now().http.clone().map(TlsAcceptor::from)
    }

    /// The TLS acceptor for connections from other nodes; `None` without TLS.
    pub fn peer_acceptor(&self) -> Option<TlsAcceptor> {
        let keys = self.now();
        keys.peers
            .as_ref()
            .map(|(server, _)| TlsAcceptor::from(server.clone()))
    }

    /// The TLS connector for connections to other nodes; `None` without TLS.
    pub fn peer_connector(&self) -> Option<TlsConnector> {
        let keys = self.now();
        keys.peers
            .as_ref()
            .map(|(_, client)| TlsConnector::from(client.clone()))
    }

    /// Calls `judge` with the current tokens; `None` if tokens are not required.
    pub fn judge<T>(&self, judge: impl FnOnce(&Tokens) -> T) -> Option<T> {
        self.now().tokens.as_ref().map(judge)
    }

    fn now(&self) -> Arc<Keys> {
        self.keys.read().clone()
    }
}

fn keys(files: &SecureFiles) -> Result<Keys, SecureError> {
    let client_ca = match &files.client_ca {
        Some(path) => Some((path.as_path(), authorities(path)?)),
        None => None,
    };
    let http = match &files.http {
        Some(identity) => {
            let mut config = Arc::unwrap_or_clone(accepting(&Identity::read(identity)?, client_ca)?);
            config.alpn_protocols = CLIENT_PROTOCOLS.map(Vec::from).into();
            Some(Arc::new(config))
        }
        None => None,
    };
    let peers = match &files.peers {
        Some((identity, ca)) => {
            let (identity, roots) = (Identity::read(identity)?, authorities(ca)?);
            let server = accepting(&identity, Some((ca, roots.clone())))?;
            Some((server, connecting(roots, Some(&identity))?))
        }
        None => None,
    };
    let tokens = files.tokens.as_deref().map(Tokens::read).transpose()?;
    Ok(Keys { http, peers, tokens })
}

/// Whether a node's own peer certificate is one that its peers will accept at `address`
/// (`HOST:PORT`): a mistake here would otherwise show only in their logs.
///
/// # Errors
/// What is wrong with it.
fn check_peer_identity(files: &SecureFiles, address: &str) -> Result<(), SecureError> {
    let Some((identity, ca)) = &files.peers else {
        return Ok(());
    };
    let wrong = |what: String| pem::content(&identity.cert, what);
    let name = pem::server_name(address).map_err(|error| wrong(error.to_string()))?;
    pem::vouched(&Identity::read(identity)?, authorities(ca)?, &name).map_err(|error| {
        wrong(format!(
            "other nodes will refuse this certificate for {} (checked against {}): {error}",
            name.to_str(),
            ca.display()
        ))
    })
}
