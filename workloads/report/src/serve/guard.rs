//! Checks of the method, the Host header and the token.

use std::net::IpAddr;

use hyper::header::COOKIE;
use hyper::{Method, Request, StatusCode};
use sha2::{Digest, Sha256};

/// The status and message with which to reject a request, or `None` to accept it.
pub(super) fn refuse(
    method: &Method,
    host: Option<&str>,
    names: &[String],
) -> Option<(StatusCode, &'static str)> {
    if method != Method::GET && method != Method::HEAD {
        return Some((
            StatusCode::METHOD_NOT_ALLOWED,
            "This server is read-only: use GET or HEAD",
        ));
    }
    let Some(host) = host else {
        return Some((StatusCode::BAD_REQUEST, "The request has no Host header"));
    };
    if known(host, names) {
        None
    } else {
        Some((
            StatusCode::FORBIDDEN,
            "This host name is not allowed; to allow it, start the server with --allow-host NAME",
        ))
    }
}

/// Whether the request has `token` in its query or in a cookie.
pub(super) fn has_token<Body>(request: &Request<Body>, token: &str) -> bool {
    let cookies = request
        .headers()
        .get_all(COOKIE)
        .iter()
        .flat_map(|it| it.to_str());
    let mut pairs = cookies
        .chain(request.uri().query())
        .flat_map(|it| it.split([';', '&']));
    // Digests are compared, so that the time taken reveals nothing about the token.
    pairs.any(|pair| {
        pair.split_once('=')
            .is_some_and(|(_, it)| Sha256::digest(it) == Sha256::digest(token))
    })
}

/// Whether `host` names this server. This prevents DNS rebinding: another site can point its name at this address, but
/// its requests then carry that name, never an IP address or `localhost`.
fn known(host: &str, names: &[String]) -> bool {
    let name = match host.strip_prefix('[') {
        Some(rest) => match rest.split_once(']') {
            Some((address, port)) if port.is_empty() || is_port(port) => address,
            _ => return false,
        },
        None => match host.split_once(':') {
            Some((name, _)) if is_port(&host[name.len()..]) => name,
            Some(_) => return false,
            None => host,
        },
    };
    name.parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || names.iter().any(|ours| name.eq_ignore_ascii_case(ours))
}

fn is_port(text: &str) -> bool {
    text.strip_prefix(':')
        .is_some_and(|port| port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_readers_who_know_us_are_answered() {
        let names = ["ci-box".to_owned()];
        let allowed = [
            "127.0.0.1:8080",
            "127.0.0.1",
            "localhost:1",
            "LOCALHOST",
            "[::1]:8080",
            "[::1]",
            "192.168.1.7:80",
            "ci-box:8080",
            "CI-box",
        ];
        for host in allowed {
            assert_eq!(refuse(&Method::GET, Some(host), &names), None, "{host}");
            assert_eq!(refuse(&Method::HEAD, Some(host), &names), None, "{host}");
        }
        let strange = [
            "evil.example",
            "evil.example:8080",
            "127.0.0.1.evil.example",
            "localhost.evil.example",
            "",
            "localhost:x",
            "[::1",
            "[::1]x",
            "a:1:2",
            "127.0.0.1@evil.example",
        ];
        for host in strange {
            let refused = refuse(&Method::GET, Some(host), &names).map(|(status, _)| status);
            assert_eq!(refused, Some(StatusCode::FORBIDDEN), "{host}");
        }
        let status =
            |method: &Method, host: Option<&str>| refuse(method, host, &names).map(|(status, _)| status);
        assert_eq!(status(&Method::GET, None), Some(StatusCode::BAD_REQUEST));
        for method in [
            Method::POST,
            Method::PUT,
            Method::DELETE,
            Method::OPTIONS,
            Method::CONNECT,
            Method::TRACE,
        ] {
            assert_eq!(
                status(&method, Some("localhost")),
                Some(StatusCode::METHOD_NOT_ALLOWED),
                "{method}"
            );
        }
    }
}
