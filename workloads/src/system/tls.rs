//! The `[tls]` table: how clients name and verify the servers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use nemesis::os::https::ServerName;
use serde::Deserialize;

use super::DriverKind;
use super::problem::Problem;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tls {
    /// The PEM file to verify the servers against. Without it, any certificate is accepted.
    pub(crate) ca: Option<PathBuf>,
    /// The name of every server.
    pub(crate) server_name: Option<String>,
    /// The host of each endpoint, as the user typed it.
    #[serde(skip)]
    pub(crate) hosts: BTreeMap<SocketAddr, String>,
}

impl Tls {
    /// Whether the file sets any key.
    pub(crate) fn is_required(&self) -> bool {
        self.ca.is_some() || self.server_name.is_some()
    }

    /// The DNS name to send to the server at `node`, which may be another port of an endpoint.
    pub(crate) fn name_of(&self, node: SocketAddr) -> Option<&str> {
        let same_host = || Some(self.hosts.iter().find(|(known, _)| known.ip() == node.ip())?.1);
        let name = self
            .server_name
            .as_ref()
            .or(self.hosts.get(&node))
            .or_else(same_host)?;
        is_dns_name(name).then_some(name.as_str())
    }

    pub(super) fn check(&self, driver: DriverKind) -> Result<(), Problem> {
        if self.is_required()
            && !driver.is_program()
            && !matches!(
                driver,
                DriverKind::Https | DriverKind::Grpcs | DriverKind::Postgres
            )
        {
            let message = "this driver has no TLS: set `driver` to \"https\", \"grpcs\" or \"postgres\", or remove [tls]";
            return Err(Problem::new("tls", "", message));
        }
        if !self.server_name.as_deref().is_none_or(is_dns_name) {
            let message = "`server_name` must be a DNS name without a port, such as \"db.example.com\"";
            return Err(Problem::new("tls", "server_name", message));
        }
        Ok(())
    }
}

fn is_dns_name(name: &str) -> bool {
    matches!(ServerName::try_from(name), Ok(ServerName::DnsName(_)))
}
