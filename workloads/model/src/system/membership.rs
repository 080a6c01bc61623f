//! The `[membership.*]` tables: membership requests through the system's driver or a shell command.
//!
//! These requests have no placeholder for a member's further `ports`, which matters if the nodes share an address.

use nemesis::fault::MembershipChange;
use serde::Deserialize;

use super::operation::Operation;
use super::template::Template;

/// One of the requests, and its names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberCall {
    Add,
    Remove,
    Transfer,
    Members,
}

impl MemberCall {
    /// The request for a change. A replacement has none of its own.
    pub fn of(change: MembershipChange) -> Option<Self> {
        match change {
            MembershipChange::Add => Some(Self::Add),
            MembershipChange::Remove => Some(Self::Remove),
            MembershipChange::Transfer => Some(Self::Transfer),
            MembershipChange::Replace => None,
        }
    }

    /// Its table in a system file.
    pub(super) fn section(self) -> String {
        format!("membership.{self:?}").to_lowercase()
    }

    /// Its `f` in the requests of a client program.
    pub fn function(self) -> &'static str {
        match self {
            Self::Add => "add-member",
            Self::Remove => "remove-member",
            Self::Transfer => "transfer-leader",
            Self::Members => "members",
        }
    }
}

/// How one of the requests is made.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "RawMemberRequest")]
pub enum MemberRequest {
    Request(Box<Operation>),
    Shell(Template),
}

impl MemberRequest {
    /// Its placeholders of the form `member.NAME`, which are fields of the member's entry in the list of members.
    pub fn member_fields(&self) -> Vec<&str> {
        let templates = match self {
            Self::Request(request) => request
                .steps
                .iter()
                .flat_map(|step| step.call.templates())
                .collect(),
            Self::Shell(script) => vec![script],
        };
        let names = templates.into_iter().flat_map(Template::placeholders);
        names.filter(|name| name.starts_with("member.")).collect()
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawMemberRequest {
    request: Option<Operation>,
    shell: Option<Template>,
}

impl TryFrom<RawMemberRequest> for MemberRequest {
    type Error = &'static str;

    fn try_from(raw: RawMemberRequest) -> Result<Self, Self::Error> {
        match (raw.request, raw.shell) {
            (Some(request), None) => Ok(Self::Request(Box::new(request))),
            (None, Some(shell)) => Ok(Self::Shell(shell)),
            _ => Err("a membership request needs exactly one of `request` and `shell`"),
        }
    }
}
