//! The HTML document around every page: reports and the server's pages.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

use super::escape::Escaped;

/// The style sheet of every page.
pub const STYLE: &str = include_str!("page.css");

/// A whole document. `title` is text; `head` and `body` are markup.
pub fn document(title: &str, style: &str, head: &str, body: &str) -> String {
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n{head}\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>{title}</title>\n<link rel=\"icon\" href=\"data:,\">\n<style>{style}</style>\n</head>\n\
         <body>\n{body}</body>\n</html>\n",
        title = Escaped(title),
    )
}

/// The head of a self-contained page, whose policy allows only this style and this script.
pub(super) fn head(style: &str, script: &str) -> String {
    format!(
        "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src '{style}'; script-src '{script}'; img-src data:\">\n\
         <meta name=\"generator\" content=\"Ordeal {version}\">\n",
        style = hash_source(style),
        script = hash_source(script),
        version = env!("CARGO_PKG_VERSION"),
    )
}

/// The hash by which a content security policy allows exactly this script or style. Even with a bug in the escaping,
/// text from the system under test then cannot run.
pub(crate) fn hash_source(text: &str) -> String {
    format!("sha256-{}", STANDARD.encode(Sha256::digest(text.as_bytes())))
}
