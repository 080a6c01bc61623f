//! TLS setup and client certificates for nodes that serve HTTPS.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

pub use rustls::ClientConfig;
pub use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};

pub use super::tls::{Trust, tls_config};

/// Installs the TLS provider. Call it before building a reqwest client. Later calls have no effect.
pub fn ready() {
    // An error means that a provider is already installed.
    #[expect(
        deprecated,
        reason = "the post-quantum provider needs a long build of a C library"
    )]
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// The PEM files of a client certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The certificate, with any intermediate certificates.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

impl Identity {
    /// Resolves relative paths against `folder`.
    #[must_use]
    pub fn from_folder(&self, folder: &Path) -> Identity {
        Identity {
            certificate: folder.join(&self.certificate),
            key: folder.join(&self.key),
        }
    }
}

/// The names that clients send to servers, and that certificates must have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerNames {
    /// The name of every server.
    pub all: Option<String>,
    /// The host of each endpoint, as the user typed it.
    pub hosts: BTreeMap<SocketAddr, String>,
}

impl ServerNames {
    /// The DNS name of the server at `node`, which may be another port of an endpoint.
    #[must_use]
    pub fn of(&self, node: SocketAddr) -> Option<&str> {
        let same_host = || Some(self.hosts.iter().find(|(known, _)| known.ip() == node.ip())?.1);
        let name = self.all.as_ref().or(self.hosts.get(&node)).or_else(same_host)?;
        is_dns_name(name).then_some(name.as_str())
    }
}

/// Whether `name` is a DNS name, and not an address.
#[must_use]
pub fn is_dns_name(name: &str) -> bool {
    matches!(ServerName::try_from(name), Ok(ServerName::DnsName(_)))
}

/// The TLS settings of an HTTP client; see [`tls_config`].
///
/// # Errors
/// If a file cannot be used.
pub fn https_config(identity: Option<&Identity>, trust: &Trust) -> io::Result<ClientConfig> {
    ready();
    let mut config = tls_config(identity.map(|files| (&*files.certificate, &*files.key)), trust)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}
