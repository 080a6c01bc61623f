//! Fault intervals: pairs the event that injects a fault with the one that heals it.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos};
use nemesis::backend::kubernetes::DELETE_POD;
use nemesis::fault::effect::Effect;
use nemesis::fault::probe::Probe;
use nemesis::{Applied, FaultId, FaultSpec, NodeId, Record, is_forced_stop};
use ordeal_model::{Doubt, DoubtKind};
use serde::Serialize;

use super::events::{Entry, Note};

/// How the C library, runtimes and SQLite word the errors `ENOSPC` and `EDQUOT`.
pub(crate) const NO_SPACE: [&str; 6] = [
    "no space left on device",
    "enospc",
    "disk quota exceeded",
    "edquot",
    "disk is full",
    "disk full",
];

/// The record of one fault in a run.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct FaultRecord {
    /// The kind of fault, such as `partition` or `kill`.
    pub kind: String,
    /// The name under which it was requested, such as `loss` or `torn-write`.
    #[serde(skip)]
    pub family: String,
    /// The nodes whose processes or disks it changes.
    #[serde(skip)]
    pub nodes: BTreeSet<NodeId>,
    /// A description of what was done.
    pub description: String,
    /// When it started, in nanoseconds on the run's clock.
    pub from_ns: u64,
    /// When it was healed; `None` if it never was.
    pub to_ns: Option<u64>,
    /// Whether it could be applied. For example, a kill cannot be if its target is already dead or there is no leader.
    pub applied: bool,
    /// Whether a probe confirmed that it took effect.
    pub bit: bool,
    /// What the probes observed while it was active.
    pub seen: String,
    /// Whether a probe confirmed that it was healed.
    pub healed: bool,
    /// What the probes observed after it was healed.
    pub seen_healed: String,
}

impl FaultRecord {
    /// Its family without the trigger: `damage` for `damage-at-rejoin`.
    pub fn plain_family(&self) -> &str {
        self.family
            .rsplit_once("-at-")
            .map_or(&self.family, |(plain, _)| plain)
    }
}

/// A fault from its injection to its healing.
pub struct Interval {
    pub record: FaultRecord,
    pub effect: Effect,
    /// When the probes had checked its effect.
    pub confirmed: Nanos,
    /// Whether it left nothing to heal, like a restart.
    pub instant: bool,
    /// The fault and the reason, if it was not applied.
    pub skipped: Option<String>,
    pub action: Option<Action>,
    /// The probes of the nodes whose graceful stop ended in SIGKILL.
    forced: Vec<String>,
}

/// An operator's action, and the nodes on which it succeeded.
pub struct Action {
    name: String,
    pub nodes: Vec<String>,
}

/// The faults of a history, which may still be growing.
#[derive(Default)]
pub struct FaultLog {
    intervals: Vec<Interval>,
    active: BTreeMap<FaultId, usize>,
    /// When the runner announced the next fault.
    begun: Option<Nanos>,
    /// The family of the next fault and the event that caused it, if an event did.
    trigger: Option<(String, String)>,
    /// A sentence for each time that a fault of a plan was late.
    delays: Vec<String>,
}

impl FaultLog {
    /// Reads the next nemesis event. Returns the fault that it injects or heals, unless later faults overtook it.
    pub fn read(&mut self, at: Nanos, entry: &Entry) -> Option<&Interval> {
        match entry {
            Entry::Record(Record::Applied(applied)) => {
                let interval = Interval::applied(self.begun.take(), at, applied);
                let place = self.push(interval);
                if !applied.over {
                    self.active.insert(applied.id, place);
                }
                return self
                    .intervals
                    .last()
                    .filter(|_| place + 1 == self.intervals.len());
            }
            Entry::Record(Record::Undone(undone)) => {
                let interval = &mut self.intervals[self.active.remove(&undone.id)?];
                interval.record.to_ns = Some(at.0);
                interval.record.healed = undone.healed;
                interval.record.seen_healed = said(&undone.seen);
                return Some(interval);
            }
            Entry::Note(Note::Begin {}) => self.begun = Some(at),
            Entry::Note(Note::Delayed { why }) => self.delays.push(why.clone()),
            Entry::Note(Note::Triggered { fault, why }) => {
                self.trigger = Some((fault.label(), why.clone()));
            }
            Entry::Note(Note::Refused { fault, why, .. }) => {
                self.begun = None;
                self.push(Interval::refused(at, fault, why));
            }
            _ => {}
        }
        None
    }

    /// Whether a full disk has made this action fail, or may have ended the nodes of this kill before it. Neither is a
    /// missed fault.
    fn has_met_full_disk(&self, fault: &FaultRecord) -> bool {
        let active = self.active().map(|it| &it.record);
        let full = active.filter(|it| it.plain_family() == "disk-full" && it.bit);
        let full = BTreeSet::from_iter(full.flat_map(|it| &it.nodes));
        match fault.kind.as_str() {
            _ if full.is_empty() => false,
            "kill" => !fault.nodes.is_empty() && fault.nodes.iter().all(|it| full.contains(it)),
            "action" => NO_SPACE.iter().any(|it| fault.seen.to_lowercase().contains(it)),
            _ => false,
        }
    }

    /// Adds a fault, and returns its index.
    fn push(&mut self, mut interval: Interval) -> usize {
        if let Some((family, why)) = self.trigger.take() {
            interval.record.family = family;
            interval.record.description += &format!(", because {why}");
        }
        interval.record.bit |= self.has_met_full_disk(&interval.record);
        // An operator action is recorded only when it ends, and a hold may be recorded late too. Insert such a fault
        // before the faults that started while it ran, so that the list stays in order of start time.
        let is_recorded_late = interval.action.is_some() || interval.record.kind == "hold";
        let is_later = |other: &&Interval| is_recorded_late && other.record.from_ns > interval.record.from_ns;
        let place = self.intervals.len() - self.intervals.iter().rev().take_while(is_later).count();
        let later = place..self.intervals.len();
        self.active
            .values_mut()
            .filter(|at| later.contains(at))
            .for_each(|at| *at += 1);
        self.intervals.insert(place, interval);
        place
    }

    /// Lines for a run's summary: the stops that needed SIGKILL, late faults, and the versions of `nodes` if any changed.
    pub(crate) fn stop_summary(&self, nodes: &[String]) -> Vec<String> {
        let forced: Vec<&String> = self.intervals.iter().flat_map(|fault| &fault.forced).collect();
        let mut lines = Vec::from_iter(
            forced
                .first()
                .map(|first| format!("Forced stops: {} (the first of {first})", forced.len())),
        );
        let late = |first| format!("Late faults: {} (the first because {first})", self.delays.len());
        lines.extend(self.delays.first().map(late));
        let count = |kind: &str, node: &str| {
            let faults = self.intervals.iter().filter(|fault| fault.record.kind == kind);
            faults
                .flat_map(|fault| fault.effect.processes.keys())
                .filter(|it| it.as_str() == node)
                .count()
        };
        if nodes.iter().any(|node| count("upgrade", node) > 0) {
            let each = nodes.iter().map(|node| {
                format!(
                    "{node} {} up, {} down",
                    count("upgrade", node),
                    count("downgrade", node)
                )
            });
            lines.push(format!("Version changes: {}", Vec::from_iter(each).join("; ")));
        }
        lines
    }

    /// Every fault so far, in the order in which they started.
    pub(crate) fn intervals(&self) -> &[Interval] {
        &self.intervals
    }

    /// The faults that are not healed yet.
    pub fn active(&self) -> impl Iterator<Item = &Interval> {
        self.active.values().map(|&at| &self.intervals[at])
    }
}

impl Interval {
    pub(crate) fn deletes_pods(&self) -> bool {
        self.action
            .as_ref()
            .is_some_and(|action| action.name == DELETE_POD)
    }

    fn applied(begun: Option<Nanos>, at: Nanos, applied: &Applied) -> Self {
        // A manual fault has no `Begin` note, and is recorded only after its probes have run. So derive its start from
        // the time that it took.
        let injected = Nanos(at.0.saturating_sub(applied.took_ms.saturating_mul(1_000_000)));
        let fault = applied.fault.clone();
        // If actions overlap, the last `Begin` note may be that of a later one.
        let begun = begun.filter(|begun| fault.kind.action().is_none() || *begun < injected);
        Self {
            record: FaultRecord {
                kind: fault.kind.name().to_owned(),
                family: fault.label(),
                nodes: (applied.effect.processes.keys().chain(applied.effect.disks.keys()))
                    .cloned()
                    .collect(),
                description: format!("{fault}: {}", applied.description),
                from_ns: begun.unwrap_or(injected).0,
                to_ns: applied.over.then_some(at.0),
                applied: !applied.idle,
                bit: applied.bit,
                seen: said(&applied.seen),
                healed: applied.over,
                seen_healed: String::new(),
            },
            effect: applied.effect.clone(),
            confirmed: at,
            instant: applied.over,
            forced: applied
                .seen
                .iter()
                .filter(|probe| is_forced_stop(probe))
                .map(ToString::to_string)
                .collect(),
            skipped: (applied.idle).then(|| format!("{fault} (its nodes were already down)")),
            action: fault.kind.action().map(|name| Action {
                name: name.to_owned(),
                nodes: applied.seen.iter().filter_map(succeeded_on).collect(),
            }),
        }
    }

    fn refused(at: Nanos, fault: &FaultSpec, why: &str) -> Self {
        Self {
            record: FaultRecord {
                kind: fault.kind.name().to_owned(),
                family: fault.label(),
                nodes: BTreeSet::new(),
                description: fault.to_string(),
                from_ns: at.0,
                to_ns: Some(at.0),
                applied: false,
                bit: false,
                seen: why.to_owned(),
                healed: true,
                seen_healed: String::new(),
            },
            effect: Effect::default(),
            confirmed: at,
            instant: true,
            skipped: Some(format!("{fault} ({why})")),
            action: None,
            forced: Vec::new(),
        }
    }
}

/// Returns a reason to call the run inconclusive if the nodes' traffic bypassed the proxies that inject link faults.
/// Only the last link fault and the end of the run are examined: a real bypass is reported again at every later fault, whereas an early report
/// may only mean that the nodes had not used the proxies yet.
pub(crate) fn bypassed_links(history: &History) -> Option<Doubt> {
    let mut events = history.nemesis_events().iter().rev();
    let last = events.find_map(|event| match Entry::of(event) {
        Entry::Record(Record::Applied(applied)) if !applied.effect.links.is_empty() => Some(applied),
        _ => None,
    })?;
    // The links themselves are checked by another kind of probe, so a `Probe::Trial` here is the result of the check
    // for a bypass.
    let at_fault = last.seen.iter().find_map(|probe| match probe {
        Probe::Trial { node, seen, .. } if !probe.as_wanted() => Some(format!(" at {node}: {seen}")),
        _ => None,
    });
    let at_end = || {
        let mut events = history.nemesis_events().iter().rev();
        events.find_map(|event| match Entry::of(event) {
            Entry::Note(Note::Bypassed { why }) => Some(format!(": {why}")),
            _ => None,
        })
    };
    let why = at_fault.or_else(at_end)?;
    Some(DoubtKind::LinksBypassed.because(format!("link faults were not tested{why}")))
}

fn succeeded_on(probe: &Probe) -> Option<String> {
    match probe {
        Probe::Trial {
            node,
            as_wanted: true,
            ..
        } => Some(node.to_string()),
        _ => None,
    }
}

/// Joins the probes' observations, unexpected ones first.
fn said(probes: &[Probe]) -> String {
    let (good, bad): (Vec<&Probe>, Vec<&Probe>) = probes.iter().partition(|probe| probe.as_wanted());
    bad.into_iter()
        .chain(good)
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("; ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::analysis::made_up::{history, nemesis};

    #[test]
    fn links_are_bypassed_if_the_last_link_fault_was() {
        let partition = |is_bypassed: bool| {
            let trial = json!({"probe": "trial", "node": "n1", "seen": "a bypass", "as_wanted": false});
            json!({
                "event": "applied", "id": 1, "fault": {"fault": "partition", "shape": "halves"}, "description": "",
                "effect": {"links": [{"from": "n1", "to": "n2", "link": {"cut": true}}]},
                "seen": Vec::from_iter(is_bypassed.then_some(trial)), "bit": !is_bypassed, "over": false,
            })
        };
        let kill = json!({
            "event": "applied", "id": 2, "fault": {"fault": "kill", "target": "all"}, "description": "", "effect": {},
            "seen": [], "bit": true, "over": false,
        });
        let doubt = |first, last| {
            let events = vec![
                nemesis(1, &partition(first)),
                nemesis(2, &partition(last)),
                nemesis(3, &kill),
            ];
            bypassed_links(&history(&json!({}), events)).map(|it| it.kind)
        };
        assert_eq!(doubt(false, true), Some(DoubtKind::LinksBypassed));
        assert_eq!(doubt(true, false), None);

        let at_end = json!({"event": "bypassed", "why": "a bypass"});
        for (fault, is_doubted) in [(partition(false), true), (kill, false)] {
            let history = history(&json!({}), vec![nemesis(1, &fault), nemesis(2, &at_end)]);
            assert_eq!(bypassed_links(&history).is_some(), is_doubted, "{fault}");
        }
    }
}
