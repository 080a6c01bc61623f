//! Reads PEM certificates and keys, and builds TLS configurations from them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::env::{clock, fs};

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SecureError(pub(super) String);

/// Reads a whole file.
///
/// # Errors
/// If the file is missing or unreadable.
pub fn read(path: &Path) -> Result<Vec<u8>, SecureError> {
    fs::read_if_there(path)
        .map_err(|error| content(path, error))?
        .ok_or_else(|| content(path, "no such file"))
}

/// The error for what is wrong with a file.
pub(super) fn content(path: &Path, what: impl std::fmt::Display) -> SecureError {
    SecureError(format!("{}: {what}", path.display()))
}

/// The paths of a certificate chain and its private key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentityFiles {
    /// PEM: the certificate, followed by any intermediate certificates.
    pub cert: PathBuf,
    /// PEM: its private key (PKCS#8, PKCS#1 or SEC1).
    pub key: PathBuf,
}

/// A certificate chain and its private key.
pub struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    files: IdentityFiles,
}

impl Identity {
    /// Reads both files.
    ///
    /// # Errors
    /// If a file is unreadable or holds no certificate or key.
    pub fn read(files: &IdentityFiles) -> Result<Identity, SecureError> {
        let chain = certificates(&files.cert)?;
        let key = PrivateKeyDer::from_pem_slice(&read(&files.key)?)
            .map_err(|error| content(&files.key, format!("no PEM private key found: {error}")))?;
        Ok(Identity {
            chain,
            key,
            files: files.clone(),
        })
    }

    fn mismatch(&self, error: &rustls::Error) -> SecureError {
        content(
            &self.files.key,
            format!(
                "the key does not match the certificate {}: {error}",
                self.files.cert.display()
            ),
        )
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, SecureError> {
    let certificates = CertificateDer::pem_slice_iter(&read(path)?)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| content(path, format!("cannot parse a certificate: {error}")))?;
    match certificates.is_empty() {
        true => Err(content(path, "no PEM certificate found")),
        false => Ok(certificates),
    }
}

/// Reads the CA certificates in a file.
///
/// # Errors
/// When there is none, or one cannot be used.
pub fn authorities(path: &Path) -> Result<Arc<RootCertStore>, SecureError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots
            .add(certificate)
            .map_err(|error| content(path, format!("invalid CA certificate: {error}")))?;
    }
    Ok(Arc::new(roots))
}

/// Gives rustls the wall clock through `env::clock`.
#[derive(Debug)]
struct WallClock;

impl TimeProvider for WallClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(
            Duration::from_millis(clock::wall_ms()),
        ))
    }
}

#[expect(
    deprecated,
    reason = "the post-quantum provider needs a long build of a C library"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Builds a server configuration. With `callers`, clients must present a certificate signed by one of those
/// CAs.
///
/// # Errors
/// If the key does not match the certificate.
pub fn accepting(
    identity: &Identity,
    callers: Option<(&Path, Arc<RootCertStore>)>,
) -> Result<Arc<ServerConfig>, SecureError> {
    let builder = ServerConfig::builder_with_details(provider(), Arc::new(WallClock))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("ring speaks TLS 1.3");
    let builder = match callers {
        None => builder.with_no_client_auth(),
        Some((path, roots)) => builder.with_client_cert_verifier(
            WebPkiClientVerifier::builder_with_provider(roots, provider())
                .build()
                .map_err(|error| content(path, error))?,
        ),
    };
    builder
        .with_single_cert(identity.chain.clone(), identity.key.clone_key())
        .map(Arc::new)
        .map_err(|error| identity.mismatch(&error))
}

/// Builds a client configuration that trusts `roots`.
///
/// # Errors
/// If the key does not match the certificate.
pub fn connecting(
    roots: Arc<RootCertStore>,
    identity: Option<&Identity>,
) -> Result<Arc<ClientConfig>, SecureError> {
    let builder = ClientConfig::builder_with_details(provider(), Arc::new(WallClock))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("ring speaks TLS 1.3")
        .with_root_certificates(roots);
    let Some(identity) = identity else {
        return Ok(Arc::new(builder.with_no_client_auth()));
    };
    builder
        .with_client_auth_cert(identity.chain.clone(), identity.key.clone_key())
        .map(Arc::new)
        .map_err(|error| identity.mismatch(&error))
}

/// Checks that `roots` currently accept this identity for `name`, so that a problem is reported at startup
/// rather than in every peer's log.
///
/// # Errors
/// The verification error from rustls.
pub fn vouched(identity: &Identity, roots: Arc<RootCertStore>, name: &ServerName<'_>) -> Result<(), String> {
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider())
        .build()
        .map_err(|error| error.to_string())?;
    let now = UnixTime::since_unix_epoch(Duration::from_millis(clock::wall_ms()));
    verifier
        .verify_server_cert(&identity.chain[0], &identity.chain[1..], name, &[], now)
        .map(drop)
        .map_err(|error| error.to_string())
}

/// The name that the certificate of the host in `HOST:PORT` must have.
///
/// # Errors
/// If the host is neither an IP address nor a valid DNS name.
pub fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned()).map_err(|_| {
        let what = format!("'{host}' is not a valid host name for TLS");
        io::Error::new(io::ErrorKind::InvalidInput, what)
    })
}
