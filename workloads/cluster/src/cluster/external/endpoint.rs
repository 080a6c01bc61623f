//! One entry of `--endpoints`.

use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use nemesis::NodeId;

/// How long an endpoint may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Where a node of a running cluster serves clients.
#[derive(Debug, Clone)]
pub(super) struct Endpoint {
    /// Its position in the list, from 1.
    pub(super) index: usize,
    /// The host as it was typed.
    pub(super) host: String,
    /// The first of the host's addresses that accepted a connection.
    pub(super) address: SocketAddr,
}

impl Endpoint {
    pub(super) fn connect(index: usize, text: &str) -> Result<Self> {
        let (host, port) = split(text).map_err(|why| anyhow!("endpoint {text}: {why}"))?;
        let addresses = (host, port).to_socket_addrs();
        let mut failure = "its host has no address".to_owned();
        for address in addresses.with_context(|| format!("cannot resolve the host of endpoint {text}"))? {
            match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
                Ok(_) => {
                    let host = host.to_owned();
                    return Ok(Self { index, host, address });
                }
                Err(error) => failure = error.kind().to_string(),
            }
        }
        bail!("cannot connect to endpoint {text}: {failure}; start that node, or correct --endpoints")
    }

    pub(super) fn node(&self) -> NodeId {
        NodeId::numbered(self.index)
    }

    pub(super) fn accepts_connections(&self) -> bool {
        TcpStream::connect_timeout(&self.address, CONNECT_TIMEOUT).is_ok()
    }
}

/// Checks the syntax of an endpoint on the command line.
pub fn parse(text: &str) -> Result<String, &'static str> {
    split(text).map(|_| text.to_owned())
}

fn split(text: &str) -> Result<(&str, u16), &'static str> {
    if text.contains("://") {
        return Err("write HOST:PORT without a scheme; the system file's `driver` sets the protocol");
    }
    let parts = text.rsplit_once(':').and_then(|(host, port)| {
        let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = bracketed.or(Some(host).filter(|host| !host.contains(':')))?;
        Some((host, port.parse().ok()?))
    });
    (parts.filter(|(host, port)| !host.is_empty() && *port != 0))
        .ok_or("write HOST:PORT, such as db1:2379 or [::1]:2379")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_host_and_a_port() {
        assert_eq!(split("db1:2379"), Ok(("db1", 2379)));
        assert_eq!(split("[::1]:80"), Ok(("::1", 80)));
        for text in [
            "",
            "db1",
            "db1:",
            ":80",
            "db1:0",
            "db1:65536",
            "::1",
            "http://db1:80",
        ] {
            assert!(split(text).is_err(), "{text}");
        }
    }
}
