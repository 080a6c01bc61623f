//! TLS setup and client certificates for nodes that serve HTTPS.
//!
//! Clients here take whatever certificate a node shows: it is the store that is tested, in clusters whose addresses no
//! certificate knows.

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// Lets reqwest make clients; to be called before it does. The first call counts.
pub fn ready() {
    // Whoever came first has chosen as well.
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// The certificate that clients show, with its key: PEM files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The certificate, and those between it and its authority.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

impl Identity {
    /// The same with paths that are not absolute begun at `folder`.
    #[must_use]
    pub fn from_folder(&self, folder: &Path) -> Identity {
        Identity {
            certificate: folder.join(&self.certificate),
            key: folder.join(&self.key),
        }
    }

    /// Reads both, as clients take them.
    ///
    /// # Errors
    /// When a file cannot be read, or they are no certificate and key; says which.
    pub fn read(&self) -> io::Result<reqwest::Identity> {
        let part = |path: &Path| {
            std::fs::read(path)
                .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
        };
        let both = [part(&self.key)?, b"\n".to_vec(), part(&self.certificate)?].concat();
        reqwest::Identity::from_pem(&both).map_err(|error| {
            let (certificate, key) = (self.certificate.display(), self.key.display());
            let problem =
                format!("{certificate} and {key} are not a PEM certificate and its private key: {error}");
            io::Error::new(io::ErrorKind::InvalidData, problem)
        })
    }
}
