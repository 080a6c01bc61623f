//! The `[role.*]` tables: which nodes run which processes, and which of them serve clients.
//!
//! Numbers in a role's `nodes` beyond the size of the cluster are ignored. A run is refused if a role has no node, or a
//! node has no process.

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::ops::Range;

use nemesis::RestartPolicy;
use serde::Deserialize;

use super::template::Template;

/// A process that some or all of the nodes run, such as a master or a volume server.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Role {
    #[serde(default)]
    pub nodes: NodeRange,
    /// Empty for a role that only names some nodes.
    #[serde(default)]
    pub command: Vec<Template>,
    /// Added to the node's environment.
    #[serde(default)]
    pub env: BTreeMap<String, Template>,
    /// The user of its command and `before_start`. Default: that of `[node]`.
    pub user: Option<String>,
    /// Its `{port}`. A node is not ready until this port accepts connections.
    pub port: Option<u16>,
    /// The format of one member in `{ROLE.members}`.
    pub member: Option<Template>,
    /// If any role sets it, clients use only the nodes of such roles.
    #[serde(default)]
    pub clients: bool,
    /// Whether it performs an operator's actions for the whole run, such as moving shards.
    #[serde(default)]
    pub operator: bool,
    pub before_start: Option<Template>,
    pub after_start: Option<Template>,
    pub restart: Option<RestartPolicy>,
    pub ready: Option<Readiness>,
    pub alive: Option<Liveness>,
}

/// What must hold before a node of a role is ready.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Readiness {
    /// A regular expression that the node has logged since its last start.
    pub log: Option<String>,
    /// A shell command that succeeds.
    pub shell: Option<Template>,
}

/// A shell command that must not keep failing while no fault is active.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Liveness {
    pub shell: Template,
    /// For how many seconds it may fail. Default: 20 if the role has `restart`, and otherwise the recovery limit.
    pub within_s: Option<NonZeroU16>,
}

impl Role {
    /// The templates that are filled in for each node that has this role, starting with the role's command.
    pub(super) fn templates(&self) -> impl Iterator<Item = &Template> {
        (self.command.iter().chain(self.env.values()))
            .chain(&self.before_start)
            .chain(&self.after_start)
            .chain(self.ready.iter().flat_map(|probe| &probe.shell))
            .chain(self.alive.iter().map(|probe| &probe.shell))
    }
}

/// Nodes by number, from 1: `"2"`, `"1-3"` or `"4-"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct NodeRange {
    pub(super) first: usize,
    last: usize,
}

impl NodeRange {
    /// Its places, from 0, in a cluster of `nodes` nodes.
    pub fn places(self, nodes: usize) -> Range<usize> {
        self.first - 1..self.last.min(nodes)
    }

    /// Whether it includes the node at this place, counted from 0.
    pub fn includes(self, place: usize) -> bool {
        (self.first..=self.last).contains(&(place + 1))
    }
}

impl Default for NodeRange {
    fn default() -> Self {
        Self {
            first: 1,
            last: usize::MAX,
        }
    }
}

impl TryFrom<toml::Value> for NodeRange {
    type Error = String;

    fn try_from(written: toml::Value) -> Result<Self, String> {
        // A bare 3 could mean the third node or three nodes.
        let range = written.as_str().and_then(|text| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            let last = if last.is_empty() {
                Ok(usize::MAX)
            } else {
                last.parse()
            };
            Some((first.parse().ok()?, last.ok()?))
        });
        match range {
            Some((first, last)) if (1..=last).contains(&first) => Ok(Self { first, last }),
            _ => Err(format!(
                "{written} is not a range of nodes: write \"2\" for n2, \"1-3\" for n1 to n3, or \"4-\" for n4 and all after it"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_cut_to_the_cluster() {
        let places =
            |text: &str| NodeRange::try_from(toml::Value::from(text)).map(|it| Vec::from_iter(it.places(5)));
        assert_eq!(places("2"), Ok(vec![1]));
        assert_eq!(places("1-3"), Ok(vec![0, 1, 2]));
        assert_eq!(places("4-"), Ok(vec![3, 4]));
        assert_eq!(places("5-9"), Ok(vec![4]));
        assert_eq!(places("7-"), Ok(vec![]));
        for bad in ["", "0", "3-1", "-3", "n1", "1,2"] {
            assert!(places(bad).is_err(), "{bad}");
        }
        assert!(NodeRange::try_from(toml::Value::from(3)).is_err());
    }
}
