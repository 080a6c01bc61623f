//! The doctor's special cases for a client program: different advice, and how a `fail` for a write to a paused node is
//! checked.
//!
//! Unlike a rule, a program may know that it sent nothing, for example because its handshake timed out. So its `fail`
//! counts as wrong only if the write later takes effect.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use checker::history::Value;
use ordeal_cluster::Client;
use ordeal_model::{Invocation, Outcome, System};

use super::Complaint;

/// The key of the write to a paused node.
pub(super) const KEY: &str = "doctor-stopped";
/// How long the doctor keeps reading the key once the resumed node answers, to see whether the write took effect.
const WINDOW: Duration = Duration::from_secs(1);
/// How long the resumed node may take to answer a read.
const RESUMED: Duration = Duration::from_secs(10);

/// The finding for a write to a paused node that failed with `error`. Call it once the node has resumed.
pub(super) async fn failed_while_paused(
    system: &System,
    client: &Client,
    node: SocketAddr,
    error: &str,
) -> Option<Complaint> {
    let seen = "a write to a paused node was classified as fail";
    if !client.is_program() {
        return Some(Complaint::new(
            "set",
            format!("{seen}, but it may still take effect: {error}"),
        ));
    }
    let (read, resumed) = (Invocation::new("get", KEY, Value::Nil), Instant::now());
    let mut answered: Option<Instant> = None;
    while answered.map_or(resumed.elapsed() < RESUMED, |at| at.elapsed() < WINDOW) {
        let outcome = client.invoke(system, node, &read).await;
        if matches!(outcome, Outcome::Ok { .. }) {
            answered.get_or_insert_with(Instant::now);
        }
        if outcome == Outcome::told(Value::Int(1)) {
            let advice = "respond with `info` unless the request was certainly not sent";
            return Some(Complaint::new(
                "client",
                format!("{seen}, but it took effect: {advice}"),
            ));
        }
        tokio::time::sleep(WINDOW / 10).await;
    }
    None
}
