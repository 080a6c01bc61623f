//! TLS setup and client certificates for nodes that serve HTTPS.

use std::io;
use std::path::{Path, PathBuf};

pub use rustls::ClientConfig;
pub use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};

pub use super::tls::tls_config;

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

/// The TLS settings of an HTTP client; see [`tls_config`].
///
/// # Errors
/// If a file cannot be used.
pub fn https_config(identity: Option<&Identity>, ca: Option<&Path>) -> io::Result<ClientConfig> {
    ready();
    let mut config = tls_config(identity.map(|files| (&*files.certificate, &*files.key)), ca)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}
