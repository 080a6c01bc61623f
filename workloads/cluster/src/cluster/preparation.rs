//! Sends the request that a workload needs before its load, such as the one that opens a bank's accounts.

use std::time::Instant;

use anyhow::{Result, bail};
use ordeal_model::{Invocation, Outcome, System, is_elsewhere};

use super::{Cluster, READY_EVERY};
use crate::client::Client;

impl Cluster {
    /// Repeats `request` until it succeeds, through the first node that does not redirect its clients.
    ///
    /// # Errors
    /// When it has not succeeded within the time that nodes have to be ready.
    pub async fn prepare(&self, system: &System, client: &Client, request: &Invocation) -> Result<()> {
        let within = system.ready_within();
        let (deadline, mut place) = (Instant::now() + within, 0);
        loop {
            let member = &self.members[place % self.members.len()];
            let error = match client.invoke(system, member.client, request).await {
                Outcome::Ok { .. } => return Ok(()),
                Outcome::Mismatch { .. } => "mismatch".to_owned(),
                Outcome::Fail { error } | Outcome::Info { error } => error,
            };
            if Instant::now() > deadline {
                let (f, node) = (request.f, &member.id);
                bail!("`{f}` did not succeed within {within:?}; the last error, from node {node}: {error}");
            }
            place += usize::from(is_elsewhere(&error));
            tokio::time::sleep(READY_EVERY).await;
        }
    }
}
