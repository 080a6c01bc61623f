//! The HTML shell of the served pages, and their content security policies.

use std::sync::LazyLock;

use crate::report::{Escaped, STYLE, document, hash_source};

/// The report's style sheet, plus the rules for the server's pages.
static CSS: LazyLock<String> = LazyLock::new(|| format!("{STYLE}{}", include_str!("page.css")));
const SCRIPT: &str = include_str!("page.js");

/// The policy for the server's own pages: one style sheet, one script, and same-origin forms and event streams.
static POLICY: LazyLock<String> = LazyLock::new(|| {
    format!(
        "default-src 'none'; style-src '{}'; script-src '{}'; connect-src 'self'; img-src data:; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
        hash_source(&CSS),
        hash_source(SCRIPT)
    )
});
/// The policy for a report: a sandbox with its own origin. The report's own policy restricts it further.
const REPORT_POLICY: &str = "sandbox allow-scripts allow-modals allow-top-navigation-by-user-activation; \
     default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; img-src data:; \
     base-uri 'none'; frame-ancestors 'none'";
/// The policy for all other files.
const FILE_POLICY: &str = "sandbox; default-src 'none'; frame-ancestors 'none'";

/// The content security policy of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Policy {
    Page,
    Report,
    File,
}

impl Policy {
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Page => &POLICY,
            Self::Report => REPORT_POLICY,
            Self::File => FILE_POLICY,
        }
    }
}

/// A page with this title and content. `head` is inserted into its `<head>` unescaped.
pub(super) fn page(title: &str, head: &str, content: &str) -> String {
    let body = format!(
        "<a class=\"skip\" href=\"#top\">Skip to content</a>\n\
         <nav aria-label=\"Pages\"><div><span class=\"name\">Ordeal</span><a href=\"/\">runs</a>\
         <button id=\"theme\" type=\"button\">light / dark</button><button id=\"keys\" type=\"button\">shortcuts</button></div></nav>\n\
         <main id=\"top\">\n{content}\n<footer>Served by Ordeal {version}.</footer>\n</main>\n\
         <dialog id=\"help\"><h3>Keyboard shortcuts</h3><table class=\"plain\"><tbody>\
         <tr><td><kbd>j</kbd> <kbd>k</kbd></td><td>next, previous run</td></tr>\
         <tr><td><kbd>Enter</kbd></td><td>open the run</td></tr>\
         <tr><td><kbd>x</kbd></td><td>select the run for comparison</td></tr>\
         <tr><td><kbd>/</kbd></td><td>go to the filters</td></tr>\
         <tr><td><kbd>t</kbd></td><td>light or dark</td></tr>\
         <tr><td><kbd>?</kbd></td><td>show this help</td></tr></tbody></table></dialog>\n\
         <script>{SCRIPT}</script>\n",
        version = env!("CARGO_PKG_VERSION"),
    );
    document(title, &CSS, head, &body)
}

/// An error page with this message.
pub(super) fn error_page(what: &str) -> String {
    page(
        "error",
        "",
        &format!("<h1>{}</h1><p><a href=\"/\">All runs</a></p>", Escaped(what)),
    )
}
