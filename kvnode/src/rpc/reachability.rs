//! Logs when a peer becomes unreachable and when it returns, once each, however often it is dialled meanwhile.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::{info, warn};

use crate::config::cluster::NodeId;
use crate::env::clock::{self, Instant};

/// How long connections must fail before it is logged. A quick restart or a busy moment is shorter.
const GRACE: Duration = Duration::from_secs(1);

/// The peers to which the last connection attempt failed.
#[derive(Default)]
pub(super) struct Reachability {
    failing: Mutex<BTreeMap<NodeId, Outage>>,
}

struct Outage {
    since: Instant,
    logged: bool,
}

impl Reachability {
    pub(super) fn failed(&self, peer: &NodeId, address: &str, error: &io::Error) {
        let mut failing = self.failing.lock();
        let outage = failing.entry(peer.clone()).or_insert_with(|| Outage {
            since: clock::now(),
            logged: false,
        });
        if outage.since.elapsed() >= GRACE && !std::mem::replace(&mut outage.logged, true) {
            warn!(%peer, address, %error, "a peer is unreachable");
        }
    }

    pub(super) fn connected(&self, peer: &NodeId) {
        if let Some(outage) = self.failing.lock().remove(peer).filter(|outage| outage.logged) {
            info!(%peer, after_s = outage.since.elapsed().as_secs(), "a peer is reachable again");
        }
    }
}
