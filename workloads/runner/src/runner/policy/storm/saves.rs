//! Chooses the steps of saving at which a storm kills a node: each kind once, so that a busy file cannot hide a rare one.

use std::collections::BTreeSet;
use std::path::PathBuf;

use nemesis::NodeId;
use nemesis::fault::{CallStep, FileCall, HoldPoint};
use ordeal_model::file_pattern;

/// The state that a storm shares with its latch.
#[derive(Debug, Default)]
pub(in crate::runner) struct Saves {
    /// The kinds of step that have had their kill. Files that differ only in a number or a random part are of one kind.
    tried: BTreeSet<(String, bool)>,
    /// Whether the round's majority has acknowledged a write. Each kind of step gets one kill before that and one
    /// after, because only the later kill can lose an acknowledged write.
    pub(in crate::runner) is_serving: bool,
    /// The node that waits for its kill, what it did, and the point at which a replay can stop it.
    pub(in crate::runner) caught: Option<(NodeId, String, HoldPoint)>,
}

impl Saves {
    /// Whether `node` is to be killed at this step.
    pub(in crate::runner) fn catches(&mut self, node: &NodeId, step: CallStep<'_>) -> bool {
        if step.call == FileCall::Fsync || self.caught.is_some() {
            return false;
        }
        let pattern = |path: &PathBuf| PathBuf::from(file_pattern(&path.to_string_lossy()));
        let paths = &Vec::from_iter(step.paths.iter().map(pattern));
        let is_new = self
            .tried
            .insert((CallStep { paths, ..step }.to_string(), self.is_serving));
        self.caught = is_new.then(|| {
            let files = paths.first().and_then(|it| it.to_str()?.parse().ok());
            let point = files.map_or(HoldPoint::EachCall, |files| HoldPoint::Call {
                side: step.side,
                call: step.call,
                files,
            });
            (node.clone(), step.to_string(), point)
        });
        is_new
    }
}

#[cfg(test)]
mod tests {
    use nemesis::fault::Side::{After, Before};

    use super::*;

    #[test]
    fn each_side_of_each_kind_of_call_is_caught_once() {
        let mut saves = Saves::default();
        for (call, side, path, expected) in [
            (FileCall::Delete, Before, "wal/0001.log", true),
            (FileCall::Delete, Before, "wal/0002.log", false),
            (FileCall::Delete, After, "wal/0002.log", true),
            (FileCall::Truncate, After, "wal/0003.log", true),
            (FileCall::Delete, Before, "snapshot", true),
            (FileCall::Fsync, Before, "snapshot", false),
        ] {
            let step = CallStep {
                call,
                side,
                paths: &[path.into()],
            };
            assert_eq!(saves.catches(&NodeId::numbered(1), step), expected, "{step}");
            saves.caught = None;
        }
        saves.is_serving = true;
        let step = CallStep {
            call: FileCall::Delete,
            side: Before,
            paths: &["snapshot".into()],
        };
        assert!(
            saves.catches(&NodeId::numbered(1), step),
            "it counts again once writes are acknowledged"
        );
    }
}
