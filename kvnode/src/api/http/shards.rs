//! Handlers for `/cluster/shards` and `/cluster/groups`.

use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use super::context::Ask;
use super::reply::{Failure, Fate, Reply, json_reply};
use super::request::{Fields, checked_key};
use crate::config::cluster::{ClusterSpec, NodeId};
use crate::node::error::RouteError;
use crate::node::groups::GroupStatus;
use crate::node::service::Service;
use crate::shard::admin::{self, Listing};
use crate::shard::recover;
use crate::state::slots::{SLOTS, SlotSet, slot_of};
use crate::state::table::{Edit, Group, Members, Table};

/// `/cluster/shards`
pub(super) async fn list<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::GET], "GET")?;
    let mut fields = ask.fields(&["key", "deadline_ms"])?;
    let key = fields.text("key")?.map(|key| checked_key(&key)).transpose()?;
    let Listing {
        table,
        statuses,
        blocked,
    } = admin::list(ask.service, ask.deadline(&mut fields)?.1).await?;
    let name = |id| table.group(id).map(|group| &group.name);
    let moving = table.moving.map(|moving| {
        json!({
            "from": name(moving.from), "to": name(moving.to), "slots": moving.slots.to_string(), "blocked": blocked,
        })
    });
    let groups: Vec<Value> = table.groups.iter().zip(statuses).map(describe).collect();
    let nodes: Vec<_> = table
        .groups
        .iter()
        .flat_map(|group| group.members.keys())
        .collect();
    let mut body = json!({
        "epoch": table.epoch, "slots": SLOTS, "pending": table.pending(), "moving": moving, "groups": groups,
        "nodes": nodes,
    });
    if let Some(slot) = key.as_deref().map(slot_of) {
        body["slot"] = json!(slot);
        body["group"] = json!(table.owner(slot).name);
    }
    Ok(json_reply(StatusCode::OK, &body))
}

fn describe((group, status): (&Group, Result<GroupStatus, String>)) -> Value {
    let members = group.members.iter();
    let members =
        members.map(|(id, peer)| json!({ "id": id.as_str(), "http": peer.http, "raft": peer.raft }));
    let (problem, status) = (status.as_ref().err(), status.as_ref().ok());
    json!({
        "name": group.name,
        "slots": group.slots.to_string(),
        "slot_count": group.slots.len(),
        "target": group.target.to_string(),
        "leaving": group.leaving,
        "members": members.collect::<Vec<_>>(),
        "leader": status.and_then(|status| status.leader.as_ref()).map(NodeId::as_str),
        "keys": status.map(|status| status.keys),
        "bytes": status.map(|status| status.bytes),
        "problem": problem,
    })
}

/// `/cluster/shards/move`
pub(super) async fn move_slots<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::POST], "POST")?;
    let mut fields = ask.fields(&["slots", "to", "wait", "deadline_ms"])?;
    let slots: SlotSet = required(&mut fields, "slots")?
        .parse()
        .map_err(Failure::bad_request)?;
    let to = required(&mut fields, "to")?;
    edit(ask, fields, |table| {
        Ok(Edit::Assign(slots, admin::find(table, &to)?))
    })
    .await
}

/// `/cluster/shards/rebalance`
pub(super) async fn rebalance<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::POST], "POST")?;
    edit(ask, ask.fields(&["wait", "deadline_ms"])?, |_| {
        Ok(Edit::Rebalance)
    })
    .await
}

/// `/cluster/groups`
pub(super) async fn add_group<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::POST], "POST")?;
    let mut fields = ask.fields(&["name", "members", "deadline_ms"])?;
    let name = required(&mut fields, "name")?;
    if name.parse::<NodeId>().is_err() {
        return Err(Failure::bad_request(format!(
            "'{name}' is not a valid group name: use 1 to 32 characters from a-z A-Z 0-9 - _ ."
        )));
    }
    let members = members(&mut fields)?;
    admin::add_group(ask.service, name, members, ask.deadline(&mut fields)?.1).await?;
    Ok(done())
}

/// `/cluster/groups/:name`
pub(super) async fn change_group<S: Service>(ask: &Ask<'_, S>, name: &str) -> Result<Reply, Failure> {
    ask.only(&[Method::POST, Method::DELETE], "POST, DELETE")?;
    if ask.parts.method == Method::DELETE {
        let fields = ask.fields(&["wait", "deadline_ms"])?;
        return edit(ask, fields, |table| {
            Ok(Edit::RemoveGroup(admin::find(table, name)?))
        })
        .await;
    }
    let mut fields = ask.fields(&["members", "deadline_ms"])?;
    let members = members(&mut fields)?;
    edit(ask, fields, |table| {
        Ok(Edit::SetMembers(admin::find(table, name)?, members))
    })
    .await
}

/// `/cluster/groups/:name/recover`
pub(super) async fn recover_group<S: Service>(ask: &Ask<'_, S>, name: &str) -> Result<Reply, Failure> {
    ask.only(&[Method::POST], "POST")?;
    let mut fields = ask.fields(&["members", "allow_empty", "deadline_ms"])?;
    let (members, allow_empty) = (members(&mut fields)?, fields.flag("allow_empty", false)?);
    recover::replace(
        ask.service,
        name,
        members,
        allow_empty,
        ask.deadline(&mut fields)?.1,
    )
    .await?;
    Ok(done())
}

/// `/cluster/groups/:name/discard`
pub(super) async fn discard_group<S: Service>(ask: &Ask<'_, S>, name: &str) -> Result<Reply, Failure> {
    ask.only(&[Method::POST], "POST")?;
    let mut fields = ask.fields(&["deadline_ms"])?;
    recover::discard(ask.service, name, ask.deadline(&mut fields)?.1).await?;
    Ok(done())
}

async fn edit<S: Service>(
    ask: &Ask<'_, S>,
    mut fields: Fields,
    choose: impl FnOnce(&Table) -> Result<Edit, RouteError>,
) -> Result<Reply, Failure> {
    let (wait, (_, deadline)) = (fields.flag("wait", false)?, ask.deadline(&mut fields)?);
    admin::edit(ask.service, choose, deadline).await?;
    if wait && !admin::moves_finish(ask.service, deadline).await {
        let message = "the change is recorded, but slots are still moving: follow them at /cluster/shards";
        return Err(Failure {
            fate: Fate::Unknown,
            ..Failure::new(StatusCode::GATEWAY_TIMEOUT, "deadline", message)
        });
    }
    Ok(done())
}

fn done() -> Reply {
    json_reply(StatusCode::OK, &json!({ "ok": true }))
}

fn required(fields: &mut Fields, name: &str) -> Result<String, Failure> {
    let text = fields.text(name)?;
    text.ok_or_else(|| Failure::bad_request(format!("the field '{name}' is missing")))
}

fn members(fields: &mut Fields) -> Result<Members, Failure> {
    let spec = required(fields, "members")?.parse::<ClusterSpec>();
    let spec = spec.map_err(|error| Failure::bad_request(error.to_string()))?;
    match spec.members().is_empty() {
        true => Err(Failure::bad_request(
            "'members' is empty: use NAME=HOST:HTTPPORT:RAFTPORT,...",
        )),
        false => Ok(spec.members().clone()),
    }
}
