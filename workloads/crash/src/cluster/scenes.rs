//! Builds the state of a crash point, and decides how its trial starts the nodes and goes on.

use nemesis::Target;
use nemesis::fault::effect::ProcessChange;
use nemesis::fault::script::Step;

use super::explore::ClusterExplorer;
use super::record::Episode;
use super::state::ClusterState;
use super::{Scene, name};
use crate::timeline::Loss;

/// A kill may leave a new file behind if its node has created or renamed one within this many of its calls.
const RECENT_CALLS: usize = 12;
/// A situation that waits for more writes is not repeated.
const MOST_REPEATED_WRITES: u64 = 2000;

impl<'a> ClusterExplorer<'a> {
    /// The disks just before the call that ends `point`, which is all that a screen needs.
    pub(super) fn disk_state(&self, point: usize, losses: &[Loss]) -> ClusterState<'a> {
        let timeline = self.plan.timeline;
        let state = timeline.state(&timeline.at(point), losses, point);
        ClusterState {
            data: state.data,
            dirs: state.dirs,
            startup: state.startup,
            scene: Scene {
                node: timeline.calls[point.saturating_sub(1)].0,
                ..Scene::default()
            },
        }
    }

    /// The same, with all that a trial needs.
    pub(super) fn trial_state(&self, point: usize, losses: &[Loss]) -> ClusterState<'a> {
        let timeline = self.plan.timeline;
        let (node, call) = &timeline.calls[point.saturating_sub(1)];
        let episode = self.record.episode_at(call.at);
        let next = timeline.calls.get(point);
        let end = next.map_or(self.record.end, |(_, next)| next.at);
        let may_leave_file = losses.is_empty() && episode.is_about(*node) && self.has_new_file(point, *node);
        let torn = losses.iter().any(|it| it.is_torn());
        let scene = Scene {
            situation: episode.situation.clone(),
            node: *node,
            late: if episode.absent.is_none() {
                self.late_nodes(point, *node)
            } else {
                Vec::new()
            },
            absent: episode.absent,
            further_writes: self.further_writes,
            repeated: repeated(episode, *node, may_leave_file),
            failure: (!losses.is_empty()).then_some(ProcessChange::PowerFailure { torn }),
            has_large_values: self.record.has_large_values,
            history: self.record.history_before(end).to_vec(),
            calls: self.record.journal.before(end),
        };
        ClusterState {
            scene,
            ..self.disk_state(point, losses)
        }
    }

    /// The nodes that wrote last are likely to have all writes. They start late, so that they cannot hide a loss.
    fn late_nodes(&self, point: usize, crashed: usize) -> Vec<usize> {
        let timeline = self.plan.timeline;
        let room = if self.can_delay {
            (timeline.nodes() - 1) / 2
        } else {
            0
        };
        let mut late = Vec::new();
        for (node, call) in timeline.calls[..point].iter().rev() {
            if late.len() == room {
                break;
            }
            if call.bytes > 0 && *node != crashed && !late.contains(node) {
                late.push(*node);
            }
        }
        late
    }

    fn has_new_file(&self, point: usize, node: usize) -> bool {
        let calls = self.plan.timeline.calls[..point].iter().rev();
        let mut recent = calls.filter(|(other, _)| *other == node).take(RECENT_CALLS);
        recent.any(|(_, call)| ["create", "mkdir", "rename"].contains(&call.verb))
    }
}

/// The steps that bring `node` into the situation again: always for an operator action, and otherwise if the crash
/// `may_leave_file` that is in the way the next time.
fn repeated(episode: &Episode, node: usize, may_leave_file: bool) -> Vec<Step> {
    let steps = &episode.script.steps;
    let is_action = episode
        .script
        .faults()
        .iter()
        .flatten()
        .any(|it| it.action().is_some());
    let is_long = steps
        .iter()
        .any(|it| it.options.count > Some(MOST_REPEATED_WRITES));
    if !(is_action || may_leave_file) || is_long || episode.absent.is_some() || episode.failure.is_some() {
        return Vec::new();
    }
    let mut steps = steps.clone();
    if let Some(first) = steps.first_mut().filter(|_| episode.subjects == [node])
        && let Some(target @ Target::One) = first.verb.target_mut()
    {
        *target = Target::Named(vec![name(node)]);
        first.options.at = None;
        first.options.not_at = None;
    }
    steps
}
