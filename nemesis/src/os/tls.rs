//! The TLS settings of every client. `ordeal-drivers` compiles this file too.
//!
//! Without a CA file, any server certificate is accepted, because no certificate names the lab's addresses.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The settings of a client. `identity` is the PEM file of its certificate and that of its private key. With `ca`, a
/// PEM file of certificates, the server must have a certificate for its name that one of them has signed.
///
/// # Errors
/// If a file cannot be used. The error names it.
pub fn tls_config(identity: Option<(&Path, &Path)>, ca: Option<&Path>) -> io::Result<ClientConfig> {
    #[expect(
        deprecated,
        reason = "the post-quantum provider needs a long build of a C library"
    )]
    let provider = rustls::crypto::ring::default_provider();
    let read_ca = |ca: &Path| {
        certificates(ca)
            .map_err(|why| io::Error::other(format!("cannot use {} as a CA file: {why}", ca.display())))
    };
    let mut verifier = Verifier {
        algorithms: provider.signature_verification_algorithms,
        trusted: ca.map(read_ca).transpose()?.unwrap_or_default(),
        roots: RootCertStore::empty(),
    };
    verifier
        .roots
        .add_parsable_certificates(verifier.trusted.iter().cloned());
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
    /// The certificates of the CA file. Without any, nothing is verified.
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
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
        if !self.trusted.is_empty() {
            let parsed = parse(certificate, "the server's certificate").map_err(Error::General)?;
            // A self-signed certificate is often marked as a CA, and then no chain may end in it.
            if !self.trusted.iter().any(|trusted| trusted[..] == certificate[..]) {
                let algorithms = self.algorithms.all;
                verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    &self.roots,
                    intermediates,
                    now,
                    algorithms,
                )?;
            }
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.trusted.is_empty() {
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
        match self.trusted.is_empty() {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => verify_tls13_signature(message, certificate, signature, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms.supported_schemes();
        if self.trusted.is_empty() {
            schemes.extend([SignatureScheme::ECDSA_NISTP521_SHA512, SignatureScheme::ED448]);
        }
        schemes
    }
}
