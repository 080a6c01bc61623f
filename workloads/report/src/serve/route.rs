//! Parsing and building URLs; paths that could leave the results directory are rejected.

use std::collections::BTreeMap;
use std::path::PathBuf;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The percent-encoding of a path segment: everything except letters, digits and `-_.~` is encoded.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// A requested resource. Paths are relative to the results directory, and consist only of plain names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Route {
    /// All runs.
    Runs,
    /// One run, and its files.
    Run(PathBuf),
    /// A raw file.
    File(PathBuf),
    /// Two runs side by side.
    Compare,
    /// The live page of a run in progress.
    Live(PathBuf),
    /// The server-sent events of a run in progress.
    Events(PathBuf),
}

/// The parameters of a query. The last value of a name wins, and empty values are ignored.
pub(super) type Query = BTreeMap<String, String>;

impl Route {
    /// Parses a URL path. Returns `None` if it matches no route.
    pub(super) fn of(path: &str) -> Option<Self> {
        let mut parts = path.strip_prefix('/')?.split('/');
        let kind = parts.next()?;
        let mut rest: Vec<&str> = parts.collect();
        // Allow a trailing slash.
        if rest.last() == Some(&"") {
            rest.pop();
        }
        let below = || rest.iter().map(|part| name(part)).collect::<Option<PathBuf>>();
        match (kind, rest.is_empty()) {
            ("", true) => Some(Self::Runs),
            ("compare", true) => Some(Self::Compare),
            ("run", false) => below().map(Self::Run),
            ("file", false) => below().map(Self::File),
            ("live", false) => below().map(Self::Live),
            ("events", false) => below().map(Self::Events),
            _ => None,
        }
    }
}

/// Decodes a path segment. Returns `None` unless it is a plain file name.
fn name(part: &str) -> Option<String> {
    let name = percent_decode_str(part).decode_utf8().ok()?;
    let plain = !matches!(&*name, "" | "." | "..") && !name.contains(['/', '\\', '\0']);
    plain.then(|| name.into_owned())
}

/// The names and values of a query.
pub(super) fn query(text: &str) -> Query {
    form_urlencoded::parse(text.as_bytes())
        .map(|(name, value)| (name.into_owned(), value.trim().to_owned()))
        .filter(|(_, value)| !value.is_empty())
        .collect()
}

/// Parses a relative path from a query, as in `?a=test/run`. Returns `None` unless it consists of plain names.
pub(super) fn relative(text: &str) -> Option<PathBuf> {
    let plain = |part: &&str| !matches!(*part, "" | "." | "..") && !part.contains(['\\', '\0']);
    let parts: Vec<&str> = text.split('/').collect();
    parts.iter().all(plain).then(|| parts.iter().collect())
}

/// The URL of the route `kind` for a path in the results directory.
pub(super) fn link(kind: &str, path: &str) -> String {
    let parts: Vec<String> = path
        .split('/')
        .map(|part| utf8_percent_encode(part, PLAIN).to_string())
        .collect();
    format!("/{kind}/{}", parts.join("/"))
}

/// A query of these names and values.
pub(super) fn query_text<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut text = form_urlencoded::Serializer::new(String::from("?"));
    for (name, value) in pairs {
        text.append_pair(name, value);
    }
    text.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_lead_down_and_nowhere_else() {
        let cases = [
            ("/", Some(Route::Runs)),
            ("/compare", Some(Route::Compare)),
            (
                "/run/kvnode-mix/2026/",
                Some(Route::Run("kvnode-mix/2026".into())),
            ),
            (
                "/file/a/b%20c/n1/node.log",
                Some(Route::File("a/b c/n1/node.log".into())),
            ),
            ("/live/a/b", Some(Route::Live("a/b".into()))),
            ("/events/a/b", Some(Route::Events("a/b".into()))),
            ("/file/a/%E2%9C%93", Some(Route::File("a/✓".into()))),
            ("/file", None),
            ("/file/", None),
            ("/nothing/a", None),
            ("", None),
            ("*", None),
            ("/file/../etc/passwd", None),
            ("/file/a/../../etc/passwd", None),
            ("/file/%2e%2e/etc/passwd", None),
            ("/file/.%2E/etc/passwd", None),
            ("/file/a%2f..%2f..%2fetc/passwd", None),
            ("/file/..%5c..%5cetc", None),
            ("/file//etc/passwd", None),
            ("/file/a//b", None),
            ("/file/%2Fetc%2Fpasswd", None),
            ("/file/a%00.html", None),
            ("/file/./a", None),
            ("/file/a/%ff", None),
        ];
        for (path, expected) in cases {
            assert_eq!(Route::of(path), expected, "{path}");
        }
        // Segments are decoded only once.
        assert_eq!(
            Route::of("/file/a/%252e%252e/b"),
            Some(Route::File("a/%2e%2e/b".into()))
        );
    }

    #[test]
    fn links_lead_back_to_what_they_name() {
        for path in ["kvnode-mix/1", "a b/c&d/\"e\"#?", "%2e%2e/x"] {
            assert_eq!(
                Route::of(&link("run", path)),
                Some(Route::Run(path.into())),
                "{path}"
            );
            let text = query_text([("a", path), ("b", "")]);
            assert_eq!(query(&text[1..]).get("a").map(String::as_str), Some(path));
            assert_eq!(query(&text[1..]).get("b"), None);
        }
        assert_eq!(relative("a/b"), Some("a/b".into()));
        for path in ["../a", "/etc", "a//b", "a/..", "a\0b", ""] {
            assert_eq!(relative(path), None, "{path}");
        }
    }
}
