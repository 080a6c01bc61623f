//! Handlers for `/status` and `/cluster/*`.

use std::sync::Arc;
use std::time::Duration;

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, Response, StatusCode};
use openraft::ServerState;
use serde_json::{Value, json};

use super::body::Body;
use super::context::Ask;
use super::reply::{Failure, Fate, Reply, at, json_reply};
use super::request::Fields;
use crate::config::cluster::NodeId;
use crate::env::clock;
use crate::node::Node;
use crate::node::export::{self, Export, ExportError};
use crate::node::membership;
use crate::node::service::Service;
use crate::raft::LogId;
use crate::rpc::message::{Admin, AdminError};

/// How long an operator's request may take: a new node copies all data first.
const LIMIT: Duration = Duration::from_secs(60);
/// How often to poll for a snapshot's completion.
const POLL: Duration = Duration::from_millis(10);

/// `/status`
pub(crate) fn status(node: &Arc<Node>) -> Reply {
    let metrics = node.metrics();
    let (applied, digest, keys) = node
        .machine
        .look(|state| (state.applied(), state.digest(), state.len()));
    let role = match metrics.state {
        ServerState::Leader => "leader",
        ServerState::Follower => "follower",
        ServerState::Candidate => "candidate",
        ServerState::Learner => "learner",
        ServerState::Shutdown => "stopped",
    };
    let index = |id: &Option<LogId>| id.as_ref().map_or(0, |id| id.index);
    json_reply(
        StatusCode::OK,
        &json!({
            "node": node.id().as_str(),
            "cluster": node.config.cluster_id,
            "leader": metrics.current_leader.as_ref().map(NodeId::as_str),
            "role": role,
            "term": metrics.current_term,
            "last": metrics.last_log_index.unwrap_or(0),
            "commit": index(&metrics.local_committed),
            "applied": applied,
            "snapshot": index(&metrics.snapshot),
            "state_hash": format!("{digest:032x}"),
            "keys": keys,
            "nodes": nodes(node),
            "version": crate::VERSION,
            "backup": node.config.backup.as_ref().map(|schedule| node.backups.status(schedule)),
            "bugs": node.config.bugs,
        }),
    )
}

fn nodes(node: &Arc<Node>) -> Vec<Value> {
    let metrics = node.metrics();
    let voters = membership::voters(node);
    let silence = membership::silence(node);
    let members = metrics.membership_config.membership();
    members
        .nodes()
        .map(|(id, peer)| {
            let peer = membership::located(node, id, peer);
            let mut member = json!({
                "id": id.as_str(), "http": peer.http, "raft": peer.raft,
                "role": if voters.contains(id) { "voter" } else { "learner" },
            });
            // Only the leader knows the other nodes' replication progress.
            if let Some(matched) = metrics.replication.as_ref().and_then(|all| all.get(id)) {
                member["matched"] = json!(matched.as_ref().map_or(0, |id| id.index));
                let silent = silence
                    .get(id)
                    .copied()
                    .flatten()
                    .map(|silent| silent.as_millis() as u64);
                member["silent_ms"] = json!(silent);
            }
            member
        })
        .collect()
}

/// `/cluster/members`
pub(crate) async fn members<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::GET, Method::POST], "GET, POST")?;
    let node = ask.service.node();
    if ask.parts.method != Method::POST {
        let leader = node.leader();
        let body = json!({ "leader": leader.as_ref().map(NodeId::as_str), "members": nodes(node) });
        return Ok(json_reply(StatusCode::OK, &body));
    }
    let mut fields = ask.fields(&["id", "http", "raft", "voter", "forward"])?;
    let id = named(&mut fields, "id")?.ok_or_else(|| Failure::bad_request("the field 'id' is missing"))?;
    let (http, raft) = (address(&mut fields, "http")?, address(&mut fields, "raft")?);
    let voter = fields.flag("voter", true)?;
    ask.redirect(&mut fields)?;
    carried_out(
        ask,
        Admin::Add {
            id,
            http,
            raft,
            voter,
        },
    )
    .await
}

/// `/cluster/members/:id`
pub(crate) async fn remove<S: Service>(ask: &Ask<'_, S>, id: &str) -> Result<Reply, Failure> {
    ask.only(&[Method::DELETE], "DELETE")?;
    let mut fields = ask.fields(&["force", "forward"])?;
    let id = id
        .parse::<NodeId>()
        .map_err(|error| Failure::bad_request(error.to_string()))?;
    let force = fields.flag("force", false)?;
    ask.redirect(&mut fields)?;
    carried_out(ask, Admin::Remove { id, force }).await
}

/// `/cluster/transfer`
pub(crate) async fn transfer<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::POST], "POST")?;
    let mut fields = ask.fields(&["to", "forward"])?;
    let to = named(&mut fields, "to")?;
    ask.redirect(&mut fields)?;
    carried_out(ask, Admin::Transfer { to }).await
}

/// `/cluster/snapshot`: writes a snapshot on this node.
pub(crate) async fn snapshot<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::POST], "POST")?;
    let node = ask.service.node();
    let wanted = node.machine.look(crate::state::State::applied);
    let failed = |message: String| Failure::unavailable("no_snapshot", message);
    let deadline = clock::now() + LIMIT;
    let trigger = async || {
        let asked = node.raft.trigger().snapshot().await;
        asked.map_err(|error| failed(error.to_string()))
    };
    trigger().await?;
    loop {
        let index = node.metrics().snapshot.map_or(0, |id| id.index);
        if index >= wanted {
            return Ok(json_reply(StatusCode::OK, &json!({ "ok": true, "index": index })));
        }
        if clock::now() > deadline {
            return Err(failed(format!("no snapshot of index {wanted} within {LIMIT:?}")));
        }
        // Trigger again: a snapshot that was already in progress may cover a lower index, and triggers are ignored
        // while it runs.
        trigger().await?;
        clock::sleep(POLL).await;
    }
}

/// `/cluster/backup`: a group's state, no older than the request, as a snapshot. By default it is this node's group.
pub(crate) async fn backup<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::GET], "GET")?;
    let mut fields = ask.fields(&["group", "deadline_ms"])?;
    let (_, deadline) = ask.deadline(&mut fields)?;
    let group = fields.text("group")?;
    let Export { head, pieces } = match export::open(ask.service, group.as_deref(), deadline).await {
        Ok(export) => export,
        Err(ExportError::Route(error)) => return Err(error.into()),
        Err(busy @ ExportError::Busy) => return Err(Failure::unavailable("busy", busy.to_string())),
    };
    let mut reply = at(Response::new(Body::Pieces(pieces)), head.term, head.index);
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    if let Ok(cluster) = HeaderValue::from_str(&ask.service.node().config.cluster_id) {
        headers.insert("x-ordeal-cluster", cluster);
    }
    if let Some(layout) = head
        .layout
        .and_then(|layout| HeaderValue::from_str(&json!(layout).to_string()).ok())
    {
        headers.insert("x-ordeal-layout", layout);
    }
    Ok(reply)
}

async fn carried_out<S: Service>(ask: &Ask<'_, S>, admin: Admin) -> Result<Reply, Failure> {
    let asked = clock::timeout(LIMIT, membership::request(ask.service.node(), admin)).await;
    let answer = asked.map_err(|_| Failure::deadline(LIMIT, Fate::Unknown))?;
    let failure = match answer {
        Ok(()) => return Ok(json_reply(StatusCode::OK, &json!({ "ok": true }))),
        Err(AdminError::NotLeader(_)) => Failure::unavailable("no_leader", "no leader accepted the request"),
        Err(AdminError::Refused(why)) => Failure::new(StatusCode::CONFLICT, "refused", why),
        Err(AdminError::Unknown(why) | AdminError::HalfWay(why)) => Failure {
            fate: Fate::Unknown,
            ..Failure::unavailable("unknown", why)
        },
    };
    Err(failure)
}

fn named(fields: &mut Fields, field: &str) -> Result<Option<NodeId>, Failure> {
    let name = fields.text(field)?;
    name.map(|name| name.parse())
        .transpose()
        .map_err(|error: crate::config::cluster::ClusterError| Failure::bad_request(error.to_string()))
}

fn address(fields: &mut Fields, field: &str) -> Result<String, Failure> {
    let wrong = || Failure::bad_request(format!("the field '{field}' must be HOST:PORT"));
    let address = fields.text(field)?.ok_or_else(wrong)?;
    let (host, port) = address.rsplit_once(':').ok_or_else(wrong)?;
    match port.parse::<u16>() {
        Ok(1..) if !host.is_empty() => Ok(address),
        _ => Err(wrong()),
    }
}
