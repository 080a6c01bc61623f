//! Prometheus metrics.

use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::ServerState;

use crate::node::Node;
use crate::node::membership;
use crate::node::request_stats::ROUTES;

/// The node's metrics in the Prometheus text format.
pub(crate) fn text(node: &Arc<Node>) -> String {
    let mut text = String::new();
    let out = &mut text;
    gauges(node, out);

    let name = declare(out, "request_seconds", "histogram", "Request latency, by route.");
    for (route, latencies) in ROUTES.iter().zip(&node.requests.latencies) {
        latencies.write(out, &name, &format!("route=\"{route}\""));
    }

    let name = declare(
        out,
        "requests_total",
        "counter",
        "Requests, by route and response status.",
    );
    for ((route, status), count) in node.requests.answers.lock().iter() {
        let route = ROUTES[*route];
        let _ = writeln!(out, "{name}{{route=\"{route}\",status=\"{status}\"}} {count}");
    }

    let help = "Client connections refused because of max_connections.";
    let name = declare(out, "connections_refused_total", "counter", help);
    let _ = writeln!(out, "{name} {}", node.requests.refused.load(Ordering::Relaxed));

    let help = "Time to write and fsync one batch of the log.";
    let name = declare(out, "log_commit_seconds", "histogram", help);
    node.log.commits().write(out, &name, "");

    for (name, help, kind, value) in node.backups.metrics() {
        let name = declare(out, name, kind, help);
        let _ = writeln!(out, "{name} {value}");
    }

    let help = "Time since each member last responded to this leader.";
    let name = declare(out, "member_silence_seconds", "gauge", help);
    for (id, silence) in membership::silence(node) {
        if let Some(silence) = silence {
            let _ = writeln!(out, "{name}{{member=\"{id}\"}} {}", silence.as_secs_f64());
        }
    }
    text
}

/// Writes a metric's `HELP` and `TYPE` lines, and returns its full name.
fn declare(out: &mut String, name: &str, kind: &str, help: &str) -> String {
    let name = format!("kvnode_{name}");
    let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}");
    name
}

fn gauges(node: &Arc<Node>, out: &mut String) {
    let metrics = node.metrics();
    let (applied, keys, bytes, answers, departed) = node.machine.look(|state| {
        (
            state.applied(),
            state.len(),
            state.held(),
            state.sessions().len(),
            state.sessions().departed().estimate(),
        )
    });
    let mut gauge = |name: &str, help: &str, value: u64| {
        let name = declare(out, name, "gauge", help);
        let _ = writeln!(out, "{name} {value}");
    };
    gauge(
        "is_leader",
        "1 if this node is the leader.",
        u64::from(metrics.state == ServerState::Leader),
    );
    gauge(
        "has_leader",
        "1 if this node knows a leader.",
        u64::from(metrics.current_leader.is_some()),
    );
    gauge(
        "term",
        "Current Raft term; it grows with every election.",
        metrics.current_term,
    );
    gauge(
        "last_index",
        "Index of the last log entry.",
        metrics.last_log_index.unwrap_or(0),
    );
    let committed = metrics.local_committed.map_or(0, |id| id.index);
    gauge(
        "commit_index",
        "Index of the last entry known to be committed.",
        committed,
    );
    gauge("applied_index", "Index of the last entry applied.", applied);
    let snapshot = metrics.snapshot.map_or(0, |id| id.index);
    gauge(
        "snapshot_index",
        "Index of the last entry in the newest snapshot.",
        snapshot,
    );
    gauge(
        "log_bytes",
        "Bytes of commands retained in the log.",
        node.log.bytes(),
    );
    gauge(
        "disk_full",
        "1 while writes are refused because the disk is full or nearly full.",
        u64::from(node.log.is_short_of_room()),
    );
    gauge(
        "fenced",
        "1 while this node serves nothing because its group's state disagrees with the other groups.",
        u64::from(node.fenced().is_some()),
    );
    gauge(
        "work_under_way",
        "Open client connections, plus forwarded requests in flight.",
        node.work.under_way() as u64,
    );
    gauge(
        "bodies_bytes",
        "Bytes of request bodies in memory; above 64 MiB, large requests are refused.",
        node.intake.held() as u64,
    );
    gauge("keys", "Number of keys.", keys as u64);
    gauge(
        "state_bytes",
        "Bytes of all keys and values, plus 256 per key; limited by max_data_bytes.",
        bytes,
    );
    gauge(
        "remembered_answers",
        "Responses stored for retries with an Idempotency-Key.",
        answers as u64,
    );
    gauge(
        "departed_clients",
        "Estimated number of expired Idempotency-Key client names; from about four million, some new names are \
         wrongly rejected as expired.",
        departed,
    );
}
