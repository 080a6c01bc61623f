//! The checks of `doctor` that the nodes form one cluster: one node accepts writes, and those writes reach the other
//! nodes.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use checker::history::Value;
use ordeal_cluster::{Client, Cluster};
use ordeal_model::{Clients, Invocation, Member, Outcome, System, is_elsewhere};

use super::{Complaint, ELECTED, NODE, row, shown};

/// How long to keep retrying while every node redirects writes. Some stores have election timeouts of several seconds.
const SLOW_ELECTION: Duration = Duration::from_secs(15);

/// The result of trying a first write on each node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Writes {
    /// A node accepted the write, or no write needed to be tried.
    Accepted,
    /// Every node redirected the write to another node.
    Redirected,
    Failed,
}

/// The members, starting with one that accepts writes: in many systems only the leader does.
pub(super) async fn served_first<'a>(
    system: &System,
    client: &Client,
    cluster: &'a Cluster,
) -> (Vec<&'a Member>, Writes) {
    let mut members: Vec<&Member> = cluster.serving().iter().collect();
    if members.len() == 1 || system.clients == Clients::First || !system.operation.contains_key("set") {
        return (members, Writes::Accepted);
    }
    let write = Invocation::new("set", "doctor-probe", Value::Int(1));
    let begun = Instant::now();
    loop {
        let (mut writes, mut limit) = (Writes::Redirected, SLOW_ELECTION);
        for place in 0..members.len() {
            match client.invoke(system, members[place].client, &write).await {
                Outcome::Ok { .. } => {
                    members.swap(0, place);
                    return (members, Writes::Accepted);
                }
                Outcome::Fail { error } if is_elsewhere(&error) => {}
                _ => (writes, limit) = (Writes::Failed, ELECTED),
            }
        }
        if begun.elapsed() > limit {
            return (members, writes);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Builds the finding that the nodes have not formed one cluster. `seen` describes the evidence.
pub(super) fn not_formed(cluster: &Cluster, seen: &str) -> Complaint {
    let mut members = cluster.serving().iter();
    let advice = members.find_map(|member| cluster.listening_advice(&member.id, member.client));
    let advice = advice.unwrap_or_else(|| {
        format!(
            "Check how the nodes learn of each other: `member`, `args`, and `localhost` if they use 127.0.0.1. Their logs are in {}",
            cluster.folder().display()
        )
    });
    Complaint::new(NODE, format!("the cluster has not formed: {seen}. {advice}"))
}

/// Whether `read` succeeded, and returned something other than `wanted`.
pub(super) fn lacks(read: &Outcome, wanted: &Value) -> bool {
    matches!(read, Outcome::Ok { value: Some(value), .. } if value != wanted)
}

/// Repeats the read `get` until it returns `wanted` or fails, for at most [`ELECTED`]. Returns the last outcome and the
/// elapsed time.
pub(super) async fn read_until(
    system: &System,
    client: &Client,
    node: SocketAddr,
    get: &Invocation,
    wanted: &Value,
) -> (Outcome, Duration) {
    let begun = Instant::now();
    loop {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let read = client.invoke(system, node, get).await;
        if !lacks(&read, wanted) || begun.elapsed() > ELECTED {
            return (read, begun.elapsed());
        }
    }
}

/// Tests the other nodes: a run sends requests to all of them, and they may respond differently from the first.
pub(super) async fn examine(
    system: &System,
    client: &Client,
    cluster: &Cluster,
    first: &Member,
    others: &[&Member],
) -> Vec<Complaint> {
    let (mut findings, mut unreached) = (Vec::new(), Vec::new());
    if !system.operation.contains_key("set") {
        return findings;
    }
    for (value, member) in (1..).map(Value::Int).zip(others.iter().copied()) {
        for (writer, readers) in [(first, &[member][..]), (member, &[first, member])] {
            let key = format!("doctor-{}-{}", writer.id, member.id);
            let get = Invocation::new("get", key.clone(), Value::Nil);
            let written = client
                .invoke(system, writer.client, &Invocation::new("set", key, value.clone()))
                .await;
            row("·", &format!("set on {}", writer.id), shown(&written));
            let wanted = matches!(written, Outcome::Ok { .. }).then_some(&value);
            for reader in readers {
                match read_back(system, client, reader, &get, wanted).await {
                    Outcome::Ok {
                        value: Some(Value::Nil),
                        ..
                    } if wanted.is_some() && writer.id == first.id => {
                        unreached.push(reader.id.as_str());
                    }
                    // Report nothing here in two cases. If the write went to the first node, a wrong value is left to
                    // the trials that `on_a_node` runs against that node. If `member` is in `unreached`, it is reported
                    // after the loop.
                    _ if writer.id == first.id || unreached.contains(&member.id.as_str()) => {}
                    read => findings.extend(complaint(writer, reader, &read, wanted)),
                }
            }
        }
    }
    // Blame replication only if the first node does not miss its own writes as well. If it does miss them, the trials
    // that `on_a_node` ran against it have already reported the problem.
    let own = Invocation::new("get", "doctor-probe", Value::Nil);
    if !unreached.is_empty() && !lacks(&client.invoke(system, first.client, &own).await, &Value::Int(1)) {
        let seen = format!(
            "a write that {} acknowledged did not reach {} within {ELECTED:?}",
            first.id,
            unreached.join(" or ")
        );
        findings.push(not_formed(cluster, &seen));
    }
    findings
}

/// Reads from `node`, retrying while it returns something other than the acknowledged value `wanted`, and prints the
/// result. The retries give a lagging replica time to catch up, so that a stale read is not mistaken for an error in
/// the system file.
async fn read_back(
    system: &System,
    client: &Client,
    node: &Member,
    get: &Invocation,
    wanted: Option<&Value>,
) -> Outcome {
    let mut read = client.invoke(system, node.client, get).await;
    let (mut mark, mut seen) = ("·", shown(&read));
    if let Some(wanted) = wanted.filter(|wanted| lacks(&read, wanted)) {
        let waited;
        (read, waited) = read_until(system, client, node.client, get, wanted).await;
        (mark, seen) = match &read {
            Outcome::Ok { .. } if !lacks(&read, wanted) => (
                "?",
                format!("{seen}; {wanted} only after {waited:.1?}: the store serves stale reads"),
            ),
            _ => ("!", format!("{}, after {waited:.1?}", shown(&read))),
        };
    }
    row(mark, &format!("then get on {}", node.id), seen);
    read
}

/// Returns a finding if `read`, which followed a set on `writer`, shows a problem. `wanted` is the value written, or
/// `None` if the set was not acknowledged.
fn complaint(writer: &Member, reader: &Member, read: &Outcome, wanted: Option<&Value>) -> Option<Complaint> {
    let (writer, reader) = (&writer.id, &reader.id);
    match read {
        Outcome::Ok {
            value: Some(value), ..
        } if wanted.is_some_and(|wanted| wanted != value) => {
            let message = format!(
                "a set on {writer} was classified as ok, but a get on {reader} still read {value} after {ELECTED:?}. \
                 Either the nodes do not form one cluster, or the ok rule also matches when {writer} redirects the write"
            );
            Some(Complaint::new("set", message))
        }
        Outcome::Fail { error } if is_elsewhere(error) => None,
        Outcome::Fail { error } | Outcome::Info { error } => {
            let message = format!(
                "{reader} serves no reads ({error}), but a run ends with reads on every node. Use a read that any node \
                 serves; or, if the node redirects to the leader, add a rule with outcome \"elsewhere\"; or, if only the \
                 first node serves clients, set clients = \"first\""
            );
            Some(Complaint::new("get", message))
        }
        _ => None,
    }
}
