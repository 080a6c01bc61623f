//! Makes the nemesis' membership requests through the system's driver, its client program or a shell command.

use std::path::PathBuf;
use std::time::Duration;

use nemesis::NodeId;
use nemesis::backend::admin::MemberRequests;
use nemesis::fault::MembershipChange;
use ordeal_model::{Member, MemberCall, MemberRequest, System};
use serde_json::{Value, json};

use super::actions::{Operator, bindings};
use super::shell::Script;

/// How long a shell command may take. A new member may first have to copy all data.
const SHELL_LIMIT: Duration = Duration::from_secs(20);

pub(super) struct Membership {
    pub(super) operator: Operator,
    pub(super) system: System,
    pub(super) members: Vec<Member>,
    /// Where shell commands run.
    pub(super) folder: PathBuf,
}

impl Membership {
    /// Sends `call` about `member` to the node `asked`, and returns the response as text.
    fn send(&self, call: MemberCall, asked: &NodeId, member: &NodeId) -> Result<String, String> {
        let (runtime, client) = self.operator.connection()?;
        let find = |node: &NodeId| {
            self.members
                .iter()
                .find(|it| it.id == *node)
                .ok_or("unknown node")
        };
        let (asked, member) = (find(asked)?, find(member)?);
        let address = client.address_of(member);
        let mut bound = bindings(&self.system, &client, asked)
            .text("member", member.id.as_str())
            .text("member_address", &address);
        let how = self.system.deployment.membership.get(&call);
        for name in how.map(MemberRequest::member_fields).unwrap_or_default() {
            let list = self.send(MemberCall::Members, &asked.id, &asked.id)?;
            let field = name.trim_start_matches("member.");
            let value = serde_json::from_str(&list)
                .ok()
                .and_then(|list| field_of(&list, &member.id, field, &self.members));
            let missing = || {
                format!(
                    "the list of members has no `{field}` for {}: {list:.200}",
                    member.id
                )
            };
            bound = bound.named(name.to_owned(), value.ok_or_else(missing)?);
        }
        runtime.block_on(async {
            match how {
                Some(MemberRequest::Request(request)) => {
                    client.act(&self.system, request, asked.client, bound).await
                }
                Some(MemberRequest::Shell(template)) => {
                    Script::in_folder(template.fill_shell(&bound), &self.folder)
                        .run(SHELL_LIMIT)
                        .await
                }
                None => {
                    let value = json!({ "node": member.id, "address": address });
                    client.ask_program(asked.client, call.function(), value).await
                }
            }
        })
    }
}

impl MemberRequests for Membership {
    fn knows(&self, change: MembershipChange) -> bool {
        MemberCall::of(change).is_some_and(|call| self.system.has_member_call(call))
    }

    fn change(&self, change: MembershipChange, asked: &NodeId, member: &NodeId) -> Result<(), String> {
        let call = MemberCall::of(change).ok_or("a replacement takes two requests")?;
        self.send(call, asked, member).map(drop)
    }

    fn knows_members(&self) -> bool {
        self.system.has_member_call(MemberCall::Members)
    }

    fn members(&self, asked: &NodeId) -> Result<Vec<NodeId>, String> {
        let response = self.send(MemberCall::Members, asked, asked)?;
        let named = named_in(&response, &self.members);
        // Treat an empty list as an error. Otherwise the nemesis could wipe a node that is still a member.
        if named.is_empty() {
            return Err(format!("the list of members names no node: {response:.200}"));
        }
        Ok(named)
    }
}

/// The `field` of the object in `list` that mentions only `member`.
fn field_of(list: &Value, member: &NodeId, field: &str, members: &[Member]) -> Option<Value> {
    let own = list
        .get(field)
        .filter(|_| named_in(&list.to_string(), members) == [member.clone()]);
    let in_array = list.as_array().into_iter().flatten();
    let mut inner = in_array.chain(list.as_object().into_iter().flat_map(|it| it.values()));
    inner
        .find_map(|it| field_of(it, member, field, members))
        .or_else(|| own.cloned())
}

/// The members that `text` mentions as a whole word: by name, or by an address that no other member shares.
fn named_in(text: &str, members: &[Member]) -> Vec<NodeId> {
    let is_word = |word: &str| {
        let is_inside = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        let mut found = text.match_indices(word);
        found.any(|(at, _)| {
            !text[..at].ends_with(is_inside) && !text[at + word.len()..].starts_with(is_inside)
        })
    };
    let is_unique = |address: &str| members.iter().filter(|other| other.address == address).count() == 1;
    let is_named = |member: &&Member| {
        is_word(member.id.as_str()) || is_unique(&member.address) && is_word(&member.address)
    };
    members
        .iter()
        .filter(is_named)
        .map(|member| member.id.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_found_by_its_whole_name_or_address() {
        let member = |number: usize| Member {
            id: NodeId::numbered(number),
            address: format!("10.99.0.{number}"),
            client: "127.0.0.1:1".parse().unwrap(),
            host: None,
            log: None,
        };
        let members = [1, 2, 10, 12].map(member);
        let named = named_in(
            "started, n12, http://10.99.0.12:2380\nunstarted, , http://10.99.0.2:2380",
            &members,
        );
        assert_eq!(named, [2, 12].map(NodeId::numbered));
        let list = json!({"id": "cluster", "members": [{"id": 7, "name": "n1"}, {"id": 8, "urls": ["10.99.0.12:1"]}]});
        let id = |number| field_of(&list, &NodeId::numbered(number), "id", &members);
        assert_eq!([1, 12, 2].map(id), [Some(json!(7)), Some(json!(8)), None]);
    }
}
