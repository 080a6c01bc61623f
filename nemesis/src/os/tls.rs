//! The TLS settings of every client. `ordeal-drivers` compiles this file too.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use serde::{Deserialize, Serialize};

/// Which servers a client accepts. A certificate that is verified must also have the server's name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Trust {
    /// Those whose certificate an authority of this machine has signed.
    #[default]
    System,
    /// Those whose certificate is in this PEM file, or is signed by one in it.
    Ca(PathBuf),
    /// All: nothing is verified.
    Any,
}

/// The authorities of this machine. They are read at the first handshake, since most runs have none.
static SYSTEM_ROOTS: LazyLock<RootCertStore> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
});

/// The settings of a client. `identity` is the PEM file of its certificate and that of its private key.
///
/// # Errors
/// If a file cannot be used. The error names it.
pub fn tls_config(identity: Option<(&Path, &Path)>, trust: &Trust) -> io::Result<ClientConfig> {
    #[expect(
        deprecated,
        reason = "the post-quantum provider needs a long build of a C library"
    )]
    let provider = rustls::crypto::ring::default_provider();
    let trusted = match trust {
        Trust::Ca(ca) => certificates(ca)
            .map_err(|why| io::Error::other(format!("cannot use {} as a CA file: {why}", ca.display())))?,
        Trust::System | Trust::Any => Vec::new(),
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let verifier = Verifier {
        algorithms: provider.signature_verification_algorithms,
        trust: trust.clone(),
        trusted,
        roots,
    };
    let builder = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((certificate, key)) = identity else {
        return Ok(builder.with_no_client_auth());
    };
    let unusable = |error: &dyn Display| {
        let (certificate, key) = (certificate.display(), key.display());
        io::Error::other(format!(
            "cannot use {certificate} and {key} as a PEM certificate and its private key: {error}"
        ))
    };
    let chain = certificates(certificate).map_err(|why| unusable(&why))?;
    parse(&chain[0], certificate.display()).map_err(io::Error::other)?;
    let key = PrivateKeyDer::from_pem_file(key).map_err(|error| unusable(&error))?;
    (builder.with_client_auth_cert(chain, key)).map_err(|error| unusable(&error))
}

/// The certificates of a PEM file: at least one.
fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(found) if found.is_empty() => Err("there is no BEGIN CERTIFICATE line".to_owned()),
        found => found.map_err(|error| error.to_string()),
    }
}

fn parse<'a>(
    certificate: &'a CertificateDer<'a>,
    name: impl Display,
) -> Result<ParsedCertificate<'a>, String> {
    // rustls has no variant for this error: it passes on its parser's.
    ParsedCertificate::try_from(certificate).map_err(|error| match error.to_string() {
        error if error.contains("UnsupportedCertVersion") => format!(
            "{name} is an X.509 v1 certificate, and only v3 is supported. OpenSSL writes v1 unless there is an \
             extension: sign it again with `openssl x509 -req ... -extfile FILE`, where FILE has a line such as \
             `subjectAltName=DNS:NAME`"
        ),
        error => format!("{name} cannot be parsed: {error}"),
    })
}

#[derive(Debug)]
struct Verifier {
    algorithms: WebPkiSupportedAlgorithms,
    trust: Trust,
    /// The certificates of the CA file.
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl Verifier {
    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), String> {
        let roots = match self.trust {
            Trust::Any => return Ok(()),
            Trust::System => &SYSTEM_ROOTS,
            Trust::Ca(_) => &self.roots,
        };
        let parsed = parse(certificate, "the server's certificate")?;
        // A self-signed certificate is often marked as a CA, and then no chain may end in it.
        if !self.trusted.iter().any(|trusted| trusted[..] == certificate[..]) {
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)
                .map_err(|error| format!("{error}. In [tls], set `ca`, or `insecure = true`"))?;
        }
        verify_server_name(&parsed, name).map_err(|error| format!("{error}. In [tls], set `server_name`"))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(certificate, intermediates, name, now)
            .map_err(Error::General)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.trust == Trust::Any {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => verify_tls12_signature(message, certificate, signature, &self.algorithms),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.trust == Trust::Any {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => verify_tls13_signature(message, certificate, signature, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms.supported_schemes();
        if self.trust == Trust::Any {
            schemes.extend([SignatureScheme::ECDSA_NISTP521_SHA512, SignatureScheme::ED448]);
        }
        schemes
    }
}
