//! The HTML document around every page: reports, the scorecard and the server's pages.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

use super::escape::Escaped;

/// How every page of ours looks.
pub(crate) const STYLE: &str = include_str!("page.css");

/// A whole document. `title` is text; `head` and `body` are markup.
pub(crate) fn document(title: &str, style: &str, head: &str, body: &str) -> String {
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n{head}\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>{title}</title>\n<link rel=\"icon\" href=\"data:,\">\n<style>{style}</style>\n</head>\n\
         <body>\n{body}</body>\n</html>\n",
        title = Escaped(title),
    )
}

/// How a content security policy names a script or style that it lets in: only this very text may run, so that
/// even a hole in the escaping would not let a store's answer act.
pub(crate) fn hash_source(text: &str) -> String {
    format!("sha256-{}", STANDARD.encode(Sha256::digest(text.as_bytes())))
}
