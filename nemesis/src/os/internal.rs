//! Helpers for Ordeal's own crates. They are not part of the public API.

use std::io::{self, IsTerminal, stdin};
use std::path::Path;

pub use rustls::ClientConfig;
pub use rustls::pki_types::ServerName;

use super::https::Identity;
pub use super::tls::tls_config;

/// The TLS settings of an HTTP client; see [`tls_config`].
///
/// # Errors
/// If a file cannot be used.
pub fn https_config(identity: Option<&Identity>, ca: Option<&Path>) -> io::Result<ClientConfig> {
    super::https::ready();
    let mut config = tls_config(identity.map(|files| (&*files.certificate, &*files.key)), ca)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// Asks a yes-or-no question on the terminal; the default is no. Returns `None` if standard input is not a terminal.
#[must_use]
pub fn confirm(question: &str) -> Option<bool> {
    stdin().is_terminal().then(|| {
        crate::complain!("{question} [y/N]");
        let mut answer = String::new();
        stdin().read_line(&mut answer).is_ok() && matches!(&*answer.trim().to_lowercase(), "y" | "yes")
    })
}
