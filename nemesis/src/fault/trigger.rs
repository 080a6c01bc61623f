//! Triggers: the events that a fault can wait for.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::hold::{CallStep, FileCall, Side};
use super::node::NodeId;
use super::pattern::FilePattern;
use super::target::Target;
use units::Span;

/// In the target of a triggered fault, the node that caused the event.
pub(super) const TRIGGER: &str = "trigger";
/// In the target of a triggered fault, every other node.
pub(super) const OTHERS: &str = "others";

/// Something that happens in a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A node logs a line.
    Log {
        /// A regular expression that matches a part of the line.
        pattern: String,
    },
    /// A node reports that it has become the leader.
    LeaderChange,
    /// A node is ready again after a restart, a pause or a partition.
    Rejoin,
    /// A node syncs a file or a directory.
    Fsync {
        /// Whether the fault comes before or after the call's effect.
        side: Side,
        /// The files that count; all of them by default.
        files: Option<FilePattern>,
    },
    /// A node renames a file or a directory.
    Rename {
        /// Whether the fault comes before or after the call's effect.
        side: Side,
        /// The old or new names that count; all of them by default.
        files: Option<FilePattern>,
    },
    /// Another node has replied to a node's request. The reply waits for the fault.
    Exchange {
        /// The nodes whose replies count.
        with: Target,
        /// The first word of the requests that count, such as `LPOP`; all of them by default.
        command: Option<String>,
    },
}

/// The event that a fault waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Fields", into = "Fields")]
pub struct Trigger {
    /// The event.
    pub event: Event,
    /// The nodes whose events count.
    pub node: Target,
    /// Which occurrence fires the trigger, from 1. Disk calls and exchanges are counted for each node.
    pub nth: u32,
    /// The longest wait; by default until the plan ends.
    pub within: Option<Span>,
    /// The time from the event to the fault.
    pub delay: Span,
    /// What happened in the run that wrote the plan. A replay ignores it.
    pub outcome: Option<Outcome>,
}

/// Whether and when a trigger fired.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Outcome {
    /// Whether the event happened.
    pub fired: bool,
    /// When, from the start of the load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Span>,
    /// The node that caused it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// What the node did, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

impl Outcome {
    /// The outcome of a trigger that fired. The default is one that did not.
    pub fn fired(at: Span, node: NodeId, detail: String) -> Outcome {
        Outcome {
            fired: true,
            at: Some(at),
            node: Some(node),
            detail: Some(detail),
        }
    }
}

impl Event {
    /// Its name in a plan.
    pub fn name(&self) -> &'static str {
        match self {
            Event::Log { .. } => "log",
            Event::LeaderChange => "leader-change",
            Event::Rejoin => "rejoin",
            Event::Fsync { .. } => "fsync",
            Event::Rename { .. } => "rename",
            Event::Exchange { .. } => "exchange",
        }
    }

    /// Whether it is this step of a file call.
    pub fn is_call(&self, step: CallStep<'_>) -> bool {
        let is_kind = matches!(
            (self, step.call),
            (Event::Fsync { .. }, FileCall::Fsync) | (Event::Rename { .. }, FileCall::Rename)
        );
        self.disk_call().is_some_and(|(side, files)| {
            is_kind
                && side == step.side
                && files.is_none_or(|it| step.paths.iter().any(|path| it.matches(path)))
        })
    }

    /// The side and the files, if it is a call to the disk.
    pub fn disk_call(&self) -> Option<(Side, Option<&FilePattern>)> {
        match self {
            Event::Fsync { side, files } | Event::Rename { side, files } => Some((*side, files.as_ref())),
            _ => None,
        }
    }
}

impl Trigger {
    /// A trigger that fires as soon as any node causes `event`.
    pub fn new(event: Event) -> Trigger {
        Trigger {
            event,
            node: Target::All,
            nth: 1,
            within: None,
            delay: Span::default(),
            outcome: None,
        }
    }

    /// The name that stands for the node that caused the event.
    pub fn node_id() -> NodeId {
        NodeId::unchecked(TRIGGER.to_owned())
    }

    /// The node that caused the event, as a target.
    pub fn target() -> Target {
        Target::Named(vec![Trigger::node_id()])
    }

    /// The nodes whose kill provokes the event, for events that do not occur in a healthy cluster.
    pub fn provoked_by(&self) -> Option<Target> {
        match self.event {
            Event::LeaderChange => Some(Target::Leader),
            Event::Rejoin | Event::Log { .. } => Some(Target::One),
            Event::Fsync { .. } | Event::Rename { .. } | Event::Exchange { .. } => None,
        }
    }

    /// Checks that its fields are consistent.
    ///
    /// # Errors
    /// What is wrong, and how to correct it.
    pub fn check(&self) -> Result<(), String> {
        let why = if self.nth == 0 {
            "`nth` counts from 1"
        } else if self.within.is_some_and(|within| within.0.is_zero()) {
            "`within` is zero, so the trigger cannot fire; omit it to wait until the plan ends"
        } else if self.event.disk_call().is_some() && !self.delay.0.is_zero() {
            "a disk call waits for its fault, so it takes no `delay`; use `side` or `nth`"
        } else if matches!(self.event, Event::Exchange { .. }) && !self.delay.0.is_zero() {
            "a reply waits for its fault, so an exchange takes no `delay`; use `nth`"
        } else if let Event::Exchange {
            command: Some(word), ..
        } = &self.event
            && (word.len() < 3 || !word.bytes().all(|byte| byte.is_ascii_uppercase()))
        {
            "`command` must be one word of three or more capitals, such as \"LPOP\""
        } else if matches!(&self.event, Event::Log { pattern } if pattern.is_empty()) {
            "`pattern` is empty; use \".\" for any line"
        } else {
            return Ok(());
        };
        Err(why.to_owned())
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.delay.0.is_zero() {
            write!(f, "{} ", self.delay)?;
        }
        let node = match &self.node {
            Target::All => "a node".to_owned(),
            node => node.to_string(),
        };
        match &self.event {
            Event::Log { pattern } => write!(f, "after {node} logs /{pattern}/")?,
            Event::LeaderChange => write!(f, "after {node} becomes the leader")?,
            Event::Rejoin => write!(f, "after {node} rejoins")?,
            Event::Exchange { with, command } => {
                write!(f, "after an exchange of {node}")?;
                if *with != Target::All {
                    write!(f, " with {with}")?;
                }
                command
                    .iter()
                    .try_for_each(|command| write!(f, " for {command}"))?;
            }
            Event::Fsync { side, files } | Event::Rename { side, files } => {
                let call = if self.event.name() == "fsync" {
                    "syncs"
                } else {
                    "renames"
                };
                let files = files.as_ref().map_or("a file".to_owned(), ToString::to_string);
                write!(f, "{side} {node} {call} {files}")?;
            }
        }
        match self.nth {
            1 => Ok(()),
            nth => write!(f, ", occurrence {nth}"),
        }
    }
}

/// The JSON representation of a trigger.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object such as {\"event\":\"rejoin\"}")]
pub(super) struct Fields {
    event: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pattern: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    side: Option<Side>,
    #[serde(skip_serializing_if = "Option::is_none")]
    files: Option<FilePattern>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<Target>,
    #[serde(skip_serializing_if = "Option::is_none")]
    with: Option<Target>,
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    nth: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    within: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delay: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<Outcome>,
}

impl TryFrom<Fields> for Trigger {
    type Error = String;

    fn try_from(mut fields: Fields) -> Result<Trigger, String> {
        let mut call = || (fields.side.take().unwrap_or_default(), fields.files.take());
        let event = match fields.event.as_str() {
            "log" => Event::Log {
                pattern: (fields.pattern.take())
                    .ok_or("event `log` requires `pattern`, a regular expression")?,
            },
            "leader-change" => Event::LeaderChange,
            "rejoin" => Event::Rejoin,
            "fsync" => {
                let (side, files) = call();
                Event::Fsync { side, files }
            }
            "rename" => {
                let (side, files) = call();
                Event::Rename { side, files }
            }
            "exchange" => Event::Exchange {
                with: fields.with.take().unwrap_or(Target::All),
                command: fields.command.take(),
            },
            other => {
                return Err(format!(
                    "unknown event `{other}`: use log, leader-change, rejoin, fsync, rename or exchange"
                ));
            }
        };
        let unused = [
            ("pattern", fields.pattern.is_some()),
            ("side", fields.side.is_some()),
            ("files", fields.files.is_some()),
            ("with", fields.with.is_some()),
            ("command", fields.command.is_some()),
        ];
        if let Some((field, _)) = unused.iter().find(|(_, is_given)| *is_given) {
            return Err(format!("event `{}` has no `{field}`; remove it", fields.event));
        }
        let trigger = Trigger {
            event,
            node: fields.node.unwrap_or(Target::All),
            nth: fields.nth.unwrap_or(1),
            within: fields.within,
            delay: fields.delay.unwrap_or_default(),
            outcome: fields.outcome,
        };
        trigger.check()?;
        Ok(trigger)
    }
}

impl From<Trigger> for Fields {
    fn from(trigger: Trigger) -> Fields {
        let call = trigger.event.disk_call();
        Fields {
            event: trigger.event.name().to_owned(),
            side: call.map(|(side, _)| side),
            files: call.and_then(|(_, files)| files.cloned()),
            with: match &trigger.event {
                Event::Exchange { with, .. } if *with != Target::All => Some(with.clone()),
                _ => None,
            },
            command: match &trigger.event {
                Event::Exchange { command, .. } => command.clone(),
                _ => None,
            },
            pattern: match trigger.event {
                Event::Log { pattern } => Some(pattern),
                _ => None,
            },
            node: Some(trigger.node).filter(|node| *node != Target::All),
            nth: Some(trigger.nth).filter(|nth| *nth != 1),
            within: trigger.within,
            delay: Some(trigger.delay).filter(|delay| !delay.0.is_zero()),
            outcome: trigger.outcome,
        }
    }
}
