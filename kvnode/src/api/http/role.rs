//! Authorization: the role that each route requires.

use hyper::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, ORIGIN, USER_AGENT};
use hyper::{Method, StatusCode};

use super::reply::Failure;
use crate::secure::keyring::Keyring;
use crate::secure::tokens::Role;

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");

/// Whether a path needs no token. Such paths reveal nothing about the data.
pub(crate) fn is_open(path: &str) -> bool {
    matches!(path, "/health" | "/ready" | "/openapi.json")
}

/// Whether a GET on this path writes.
pub(crate) fn writes(path: &str) -> bool {
    needed(&Method::GET, path) == Some(Role::Write)
}

/// The role that a request needs, if it needs one.
fn needed(method: &Method, path: &str) -> Option<Role> {
    let reads = matches!(*method, Method::GET | Method::HEAD);
    match path {
        _ if is_open(path) => None,
        // These routes also write on GET, so the path alone decides.
        "/set" | "/cas" | "/append" | "/delete" | "/txn" => Some(Role::Write),
        _ if path.starts_with("/kvraft/") && !reads => Some(Role::Write),
        "/cluster/members" | "/cluster/shards" if reads => Some(Role::Read),
        _ if path.starts_with("/cluster/") => Some(Role::Admin),
        _ => Some(Role::Read),
    }
}

/// Authorizes a request.
///
/// # Errors
/// 401 if the token is missing or unknown, 403 if its role is insufficient.
pub(crate) fn admit(
    keyring: &Keyring,
    method: &Method,
    path: &str,
    headers: &HeaderMap,
) -> Result<(), Failure> {
    let Some(needed) = needed(method, path) else {
        return Ok(());
    };
    let token = headers
        .get(AUTHORIZATION)
        .and_then(|header| header.to_str().ok())
        .and_then(|header| header.split_once(' '))
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
        .map(|(_, token)| token.trim());
    let judged = keyring.judge(|tokens| token.and_then(|token| tokens.role(token)));
    match judged {
        // Without tokens, any web page could use its visitor's browser to access the node (CSRF).
        None if is_of_foreign_page(method, path, headers) => Err(Failure::new(
            StatusCode::FORBIDDEN,
            "forbidden",
            "cross-site browser requests are refused unless the node uses --tokens",
        )),
        None => Ok(()),
        Some(Some(role)) if role >= needed => Ok(()),
        Some(Some(role)) => Err(Failure::new(
            StatusCode::FORBIDDEN,
            "forbidden",
            format!(
                "this token has the role {}, but the request requires {}",
                role.name(),
                needed.name()
            ),
        )),
        Some(None) => Err(Failure::new(
            StatusCode::UNAUTHORIZED,
            "unauthorized",
            "missing or unknown token: send Authorization: Bearer TOKEN",
        )),
    }
}

/// Whether this is a browser's cross-site request. Other clients do not send the headers checked here.
///
/// When a page embeds an image from another machine over plain HTTP, the browser does not report which site the page is
/// from. So a browser's GET that writes is always refused if `Sec-Fetch-Site` is missing. Following a link to a node is
/// allowed, as long as it only reads.
fn is_of_foreign_page(method: &Method, path: &str, headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let from = text(ORIGIN).map(|origin| origin.split_once("://").map_or(origin, |(_, host)| host));
    let writes = *method == Method::GET && writes(path);
    let browses = || text(USER_AGENT).is_some_and(|agent| agent.starts_with("Mozilla/"));
    match text(FETCH_SITE) {
        _ if from.is_some_and(|from| Some(from) != text(HOST)) => true,
        Some("cross-site") => writes || *method != Method::GET || text(FETCH_MODE) != Some("navigate"),
        None => writes && browses(),
        Some(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_other_sites_are_known() {
        let headers = |pairs: &[(&'static str, &'static str)]| -> HeaderMap {
            let pair = |&(name, value): &(&'static str, &str)| {
                (HeaderName::from_static(name), value.parse().expect("a value"))
            };
            pairs.iter().map(pair).collect()
        };
        let (host, browser) = (("host", "127.0.0.1:8000"), ("user-agent", "Mozilla/5.0 (X11)"));
        let (foreign, link) = (("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate"));
        for (refused, path, pairs) in [
            (false, "/set", &[host, ("user-agent", "curl/8")][..]),
            (false, "/set", &[host, ("origin", "http://127.0.0.1:8000")]),
            (false, "/set", &[host, browser, ("sec-fetch-site", "none")]),
            (false, "/get", &[host, browser]),
            (false, "/status", &[host, browser, foreign, link]),
            (true, "/set", &[host, browser]),
            (true, "/set", &[host, browser, foreign, link]),
            (true, "/get", &[host, foreign]),
            (true, "/get", &[host, ("origin", "https://evil.example")]),
            (true, "/get", &[host, ("origin", "null")]),
        ] {
            let is = is_of_foreign_page(&Method::GET, path, &headers(pairs));
            assert_eq!(is, refused, "{path} {pairs:?}");
        }
    }

    #[test]
    fn each_route_needs_its_role() {
        for (method, path, role) in [
            (Method::GET, "/health", None),
            (Method::GET, "/ready", None),
            (Method::GET, "/get", Some(Role::Read)),
            (Method::HEAD, "/get", Some(Role::Read)),
            (Method::GET, "/metrics", Some(Role::Read)),
            (Method::GET, "/status", Some(Role::Read)),
            (Method::GET, "/watch", Some(Role::Read)),
            (Method::GET, "/nowhere", Some(Role::Read)),
            (Method::GET, "/set", Some(Role::Write)),
            (Method::POST, "/txn", Some(Role::Write)),
            (Method::GET, "/kvraft/k", Some(Role::Read)),
            (Method::POST, "/kvraft/k", Some(Role::Write)),
            (Method::DELETE, "/kvraft/k", Some(Role::Write)),
            (Method::GET, "/cluster/members", Some(Role::Read)),
            (Method::POST, "/cluster/members", Some(Role::Admin)),
            (Method::DELETE, "/cluster/members/n1", Some(Role::Admin)),
            (Method::GET, "/cluster/transfer", Some(Role::Admin)),
            (Method::POST, "/cluster/snapshot", Some(Role::Admin)),
            (Method::GET, "/cluster/backup", Some(Role::Admin)),
        ] {
            assert_eq!(needed(&method, path), role, "{method} {path}");
        }
    }
}
