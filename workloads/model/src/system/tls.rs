//! The `[tls]` table: how clients name and verify the servers.

use std::path::PathBuf;

use nemesis::os::https::{ServerNames, Trust, is_dns_name};
use serde::{Deserialize, Deserializer};

use super::DriverKind;
use super::problem::Problem;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// The PEM file to verify the servers against.
    pub ca: Option<PathBuf>,
    /// Accepts any certificate.
    #[serde(default)]
    pub insecure: bool,
    #[serde(default, rename = "server_name", deserialize_with = "one_name")]
    pub names: ServerNames,
    /// Whether the cluster is one that Ordeal did not start.
    #[serde(skip)]
    pub is_external: bool,
}

fn one_name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ServerNames, D::Error> {
    Ok(ServerNames {
        all: Some(String::deserialize(deserializer)?),
        ..ServerNames::default()
    })
}

impl Tls {
    /// Whether the file sets any key.
    pub fn is_required(&self) -> bool {
        self.ca.is_some() || self.insecure || self.names.all.is_some()
    }

    /// Nodes that Ordeal starts need no proof of who they are, and no certificate names the lab's addresses.
    pub fn trust(&self) -> Trust {
        match &self.ca {
            Some(ca) => Trust::Ca(ca.clone()),
            None if self.is_external && !self.insecure => Trust::System,
            None => Trust::Any,
        }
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
        if self.insecure && self.ca.is_some() {
            let message = "`insecure` accepts any certificate, and `ca` only some: remove one of them";
            return Err(Problem::new("tls", "insecure", message));
        }
        if !self.names.all.as_deref().is_none_or(is_dns_name) {
            let message = "`server_name` must be a DNS name without a port, such as \"db.example.com\"";
            return Err(Problem::new("tls", "server_name", message));
        }
        Ok(())
    }
}
