//! Scripts: steps that inject faults and wait for events, as plain values. Only `workloads` can run one.
//!
//! A step is a table with one verb, and the options that suit it: `{ await = "write", not_at = "old", as = "new" }`.

// The parent module denies this so that each new kind of fault is classified. Steps have safe defaults.
#![allow(clippy::wildcard_enum_match_arm)]

use std::collections::BTreeMap;
use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use units::Span;

use super::FaultKind;
use crate::fault::grudge::{Direction, Shape};
use crate::fault::hold::HoldPoint;
use crate::fault::node::NodeId;
use crate::fault::target::Target;
use crate::fault::trigger::Trigger;

/// A scenario, or the steps that a storm has taken.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Script {
    /// Its name in messages.
    pub name: String,
    /// How often the steps run.
    pub repeat: u32,
    /// The steps of one round.
    pub steps: Vec<Step>,
}

/// One step of a script.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Step {
    /// What it does.
    #[serde(flatten)]
    pub verb: Verb,
    /// Its other fields.
    #[serde(flatten)]
    pub options: Options,
}

/// What a step does. A target can use the names that earlier steps have given to nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verb {
    /// Cuts the nodes off from all others.
    Isolate(Target),
    /// Kills the nodes, until they are healed or restarted.
    Kill(Target),
    /// Pauses the nodes.
    Pause(Target),
    /// Stops the nodes gracefully.
    Stop(Target),
    /// Kills the nodes, and drops what they have not synced.
    PowerFailure(Target),
    /// Kills those of the nodes that run, and starts them all.
    Restart(Target),
    /// Injects any other fault.
    Fault(Fault),
    /// Undoes the faults of this name, or else those of the nodes of this name, or `all`.
    Heal(String),
    /// Only chooses nodes, to give them a name.
    Pick(Target),
    /// Waits for a condition.
    Await(Condition),
    /// Waits for the time `within`, and makes the run invalid if the condition is met meanwhile.
    Forbid(Condition),
    /// Makes one node the leader.
    Lead(Target),
    /// Makes the next node that reaches a point wait there.
    Arm(Point),
    /// Lets go of the points of this name, or `all`.
    Release(String),
    /// Like `Release`, but a held connection is reset, and loses its data.
    Reset(String),
    /// Changes what the clients send.
    Load(Load),
    /// Sends the clients' requests only to these nodes.
    Clients(Target),
    /// Whether partitions deliver the packets that they have stopped, once they end.
    HoldPackets(bool),
    /// Checks that the nodes have recovered.
    Audit(bool),
    /// Reads the latest keys through the nodes.
    Read(Target),
}

/// The fault of a step.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Fault {
    /// A name for `--nemesis`.
    Named(String),
    /// A fault as a plan has it.
    Exact(Box<FaultKind>),
}

/// What a step waits for. Only events after the previous fault, heal or wait count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Condition {
    /// A node acknowledges a write.
    Write,
    /// A read succeeds.
    Read,
    /// A node is the leader.
    Leader,
    /// A node makes a new claim to lead, or acknowledges a write.
    Progress,
    /// All nodes are ready.
    Ready,
    /// A node logs the line `snapshot_log` of its system file.
    Snapshot,
    /// A node logs a line that matches `pattern`.
    Log,
    /// A node waits at an armed point.
    Point,
    /// The action that runs in the background has ended.
    Action,
    /// This much time passes.
    #[serde(untagged)]
    Time(Span),
}

/// Where a node is made to wait.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Point {
    /// Before or after a rename, truncation or deletion of a kind at which this script has not stopped yet.
    Save,
    /// One file call, connection or function.
    #[serde(untagged)]
    Exact(HoldPoint),
    /// The event of a trigger. Only a file call or a reply waits there.
    #[serde(untagged)]
    Event(Box<Trigger>),
    /// The point of this hold, or else the first of these functions that a thread enters. A plan has no such step.
    #[serde(untagged, skip_deserializing)]
    Of(Box<FaultKind>, Vec<String>),
}

/// What the clients send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Load {
    /// The workload's operations, to their usual nodes.
    Usual,
    /// Only its reads.
    Reads,
    /// Its operations, mostly to the nodes that claim to lead.
    Leaders,
}

/// The fields of a step besides its verb.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// A name for the step's fault or point, and for its nodes. A node's own name makes it change places with that node.
    #[serde(rename = "as", skip_serializing_if = "Option::is_none")]
    pub name: Option<NodeId>,
    /// The nodes that count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Target>,
    /// The nodes that do not count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_at: Option<Target>,
    /// How many writes or reads to wait for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// A regular expression for a log line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// The longest wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub within: Option<Span>,
    /// Whether the script goes on if the step fails. An optional action runs in the background.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// When the step began in the run that recorded it, from the start of the script.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub began: Option<Span>,
}

impl From<Verb> for Step {
    fn from(verb: Verb) -> Self {
        let options = Options::default();
        Self { verb, options }
    }
}

impl From<FaultKind> for Step {
    fn from(fault: FaultKind) -> Self {
        Verb::Fault(Fault::Exact(fault.into())).into()
    }
}

impl Verb {
    /// The options that suit it, besides `optional` and `began`.
    fn options(&self) -> &'static [&'static str] {
        match self {
            Self::Await(Condition::Write) => &["as", "at", "not_at", "count", "within"],
            Self::Await(Condition::Read) => &["count", "within"],
            Self::Await(Condition::Log) => &["as", "at", "not_at", "pattern", "within"],
            Self::Await(Condition::Point) => &["as", "within"],
            Self::Await(Condition::Ready) => &["within"],
            Self::Await(Condition::Time(_) | Condition::Action) => &[],
            Self::Await(_) => &["as", "at", "not_at", "within"],
            Self::Forbid(Condition::Log) => &["at", "not_at", "pattern", "within"],
            Self::Forbid(_) => &["at", "not_at", "within"],
            Self::Lead(_) => &["as", "at", "not_at", "within"],
            Self::Arm(Point::Event(_)) => &["as"],
            Self::Fault(Fault::Named(_)) | Self::Arm(_) => &["as", "at"],
            Self::Heal(_)
            | Self::Release(_)
            | Self::Reset(_)
            | Self::Load(_)
            | Self::HoldPackets(_)
            | Self::Audit(_)
            | Self::Read(_) => &[],
            Self::Fault(_) => &["as"],
            _ => &["as", "at", "not_at"],
        }
    }

    /// The condition that it waits for, or watches for.
    pub fn condition(&self) -> Option<Condition> {
        match self {
            Self::Await(condition) | Self::Forbid(condition) => Some(*condition),
            _ => None,
        }
    }

    /// The nodes that it is about, unless they are part of a [`Fault`].
    pub fn target(&self) -> Option<&Target> {
        match self {
            Self::Isolate(target)
            | Self::Kill(target)
            | Self::Pause(target)
            | Self::Stop(target)
            | Self::PowerFailure(target)
            | Self::Restart(target)
            | Self::Pick(target)
            | Self::Lead(target)
            | Self::Clients(target)
            | Self::Read(target) => Some(target),
            _ => None,
        }
    }

    /// Like [`Self::target`], for the steps that inject a fault into the nodes themselves.
    pub fn target_mut(&mut self) -> Option<&mut Target> {
        match self {
            Self::Isolate(target)
            | Self::Kill(target)
            | Self::Pause(target)
            | Self::Stop(target)
            | Self::PowerFailure(target)
            | Self::Restart(target) => Some(target),
            _ => None,
        }
    }

    /// The fault that it injects, with `target` in place of its own. `others` are the remaining nodes, if they are known.
    pub fn fault(&self, target: Target, others: &[NodeId]) -> Option<FaultKind> {
        Some(match self {
            Self::Isolate(_) => FaultKind::Partition {
                shape: match target {
                    Target::Named(nodes) if others.is_empty() => {
                        Shape::Groups(nodes.into_iter().map(|it| vec![it]).collect())
                    }
                    Target::Named(nodes) => Shape::Groups(vec![nodes, others.to_vec()]),
                    Target::Minority => Shape::Minority,
                    Target::Majority | Target::All => Shape::Majority,
                    Target::Leader => Shape::Leader,
                    _ => Shape::One(None),
                },
                direction: Direction::Both,
            },
            Self::Kill(_) | Self::Restart(_) => FaultKind::Kill { target },
            Self::Pause(_) => FaultKind::Pause { target },
            Self::Stop(_) => FaultKind::Stop { target },
            Self::PowerFailure(_) => FaultKind::PowerFailure { target, torn: false },
            Self::Fault(Fault::Exact(fault)) => (**fault).clone(),
            Self::Arm(Point::Exact(point @ HoldPoint::Connection { .. })) => {
                FaultKind::hold(target, point.clone(), Vec::new())
            }
            _ => return None,
        })
    }
}

impl Script {
    /// The fault of each step, in the general form in which `[scope]` names faults. The kill of a named node is
    /// `kill-one`, or `kill-leader` if it was named as the leader, or `kill-majority` while another node is down.
    pub fn faults(&self) -> Vec<Option<FaultKind>> {
        let (mut names, mut is_one_down) = (BTreeMap::<&NodeId, Target>::new(), false);
        let mut faults = Vec::new();
        for Step { verb, options } in &self.steps {
            let own = match verb {
                Verb::Await(Condition::Leader) | Verb::Lead(_) => Some(&Target::Leader),
                Verb::Fault(Fault::Exact(fault)) => fault.target(),
                verb => verb.target(),
            };
            let mut target = match own {
                Some(Target::Named(nodes)) if nodes.len() > 1 => Target::Majority,
                Some(Target::Named(nodes)) => nodes
                    .first()
                    .and_then(|it| names.get(it))
                    .cloned()
                    .unwrap_or(Target::One),
                other => other.cloned().unwrap_or(Target::One),
            };
            names.extend(options.name.as_ref().map(|name| (name, target.clone())));
            let kills = matches!(verb, Verb::Kill(_) | Verb::PowerFailure(_));
            if target == Target::Followers || kills && is_one_down && target != Target::All {
                target = Target::Majority;
            }
            is_one_down = kills || is_one_down && !matches!(verb, Verb::Heal(_) | Verb::Restart(_));
            let mut fault = verb.fault(target.clone(), &[]);
            if let Some(named @ Target::Named(_)) = fault.as_mut().and_then(FaultKind::target_mut) {
                *named = target;
            }
            faults.push(fault);
        }
        faults
    }

    /// Whether it makes a node wait at a file call, which needs the simulated disk.
    pub fn holds_calls(&self) -> bool {
        self.steps.iter().any(Step::holds_call)
    }
}

impl Step {
    /// This step, with a name for its fault, point and nodes.
    #[must_use]
    pub fn named(mut self, name: NodeId) -> Self {
        self.options.name = Some(name);
        self
    }

    /// This step, which fails after waiting this long.
    #[must_use]
    pub fn within(mut self, limit: std::time::Duration) -> Self {
        self.options.within = Some(Span::from_millis(limit.as_millis() as u64));
        self
    }

    /// Whether it arms a file call.
    pub fn holds_call(&self) -> bool {
        match &self.verb {
            Verb::Arm(Point::Event(trigger)) => trigger.event.disk_call().is_some(),
            verb => matches!(
                verb,
                Verb::Arm(Point::Save | Point::Exact(HoldPoint::Call { .. }))
            ),
        }
    }
}

/// As a user writes it in TOML, if its values are plain.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [serde_json::json!(self.verb), serde_json::json!(self.options)];
        let fields = parts.iter().filter_map(Value::as_object).flatten();
        write!(
            f,
            "{{ {} }}",
            Vec::from_iter(fields.map(|(name, value)| format!("{name} = {value}"))).join(", ")
        )
    }
}

impl<'de> Deserialize<'de> for Fault {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(name) => Ok(Self::Named(name)),
            table => match FaultKind::deserialize(table).map_err(D::Error::custom)? {
                FaultKind::Storm { .. } | FaultKind::Hold { .. } | FaultKind::Script(_) => {
                    Err(D::Error::custom(
                        "a step cannot be a storm, a hold or a script; use `arm` to hold a node",
                    ))
                }
                fault => Ok(Self::Exact(fault.into())),
            },
        }
    }
}

// Implemented manually, because derived code cannot both flatten and refuse unknown fields.
impl<'de> Deserialize<'de> for Step {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(StepVisitor)
    }
}

const FORBIDDABLE: &str = "`forbid` takes write, progress, snapshot or log";

/// An error that a visitor returns gets the position of its step.
struct StepVisitor;

impl<'de> Visitor<'de> for StepVisitor {
    type Value = Step;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"a step, such as { kill = "leader" }"#)
    }

    fn visit_map<D: MapAccess<'de>>(self, map: D) -> Result<Step, D::Error> {
        const OPTIONS: [&str; 8] = [
            "as", "at", "not_at", "count", "pattern", "within", "optional", "began",
        ];
        let fields = Map::deserialize(MapAccessDeserializer::new(map))?.into_iter();
        let (options, verbs): (Map<_, _>, Map<_, _>) =
            fields.partition(|(name, _)| OPTIONS.contains(&name.as_str()));
        let parsed = verbs.iter().map(|(name, value)| {
            Verb::deserialize(serde_json::json!({ name: value })).map_err(|error| match name.as_str() {
                "await" => format!(
                    "cannot await {value}: use write, read, leader, progress, ready, snapshot, log, point, action, or a time such as \"2s\""
                ),
                "forbid" => FORBIDDABLE.to_owned(),
                "arm" => match (Trigger::deserialize(value), value.as_str().map(str::parse::<HoldPoint>)) {
                    (Err(error), _) if value.is_object() => format!("`arm`: {error}"),
                    (_, Some(Err(why))) if why.starts_with("in ") => why,
                    _ => "`arm` takes \"save\", the `point` of a hold, or the table of a trigger".to_owned(),
                },
                _ => error.to_string(),
            })
        });
        let Ok([verb]) =
            <[Verb; 1]>::try_from(parsed.collect::<Result<Vec<_>, _>>().map_err(D::Error::custom)?)
        else {
            return Err(D::Error::custom(
                "a step needs exactly one verb, such as `kill` or `await`",
            ));
        };
        let fits = |name: &&String| {
            verb.options().contains(&name.as_str()) || ["optional", "began"].contains(&name.as_str())
        };
        if let Some(name) = options.keys().find(|name| !fits(name)) {
            return Err(D::Error::custom(format!(
                "{} takes no `{name}`; remove it",
                Step::from(verb)
            )));
        }
        for (name, value) in &options {
            let hint = if name == "within" {
                ". Write a time such as \"5s\""
            } else {
                ""
            };
            Options::deserialize(serde_json::json!({ name: value }))
                .map_err(|error| D::Error::custom(format!("`{name}`: {error}{hint}")))?;
        }
        let options = Options::deserialize(Value::Object(options)).map_err(D::Error::custom)?;
        if verb.condition() == Some(Condition::Log) && options.pattern.is_none() {
            return Err(D::Error::custom("`log` requires `pattern`, a regular expression"));
        }
        if let Verb::Forbid(condition) = verb {
            use Condition::{Log, Progress, Snapshot, Write};
            if !matches!(condition, Write | Progress | Snapshot | Log) {
                return Err(D::Error::custom(FORBIDDABLE));
            } else if options.within.is_none() {
                return Err(D::Error::custom(
                    "`forbid` requires `within`, a time such as \"2s\"",
                ));
            }
        }
        Ok(Step { verb, options })
    }
}
