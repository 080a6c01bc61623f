//! The planted bugs, each with the preset that should catch it.

use std::fmt;

use super::nearest;

/// A planted bug of kvnode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bug {
    /// Its name.
    pub name: &'static str,
    /// The run that should catch it.
    pub preset: Preset,
}

/// A workload with faults that suit it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Preset {
    /// The workload, by name.
    pub workload: &'static str,
    /// The faults, by name, joined by commas; `none` for none.
    pub nemesis: &'static str,
    /// The maximum number of concurrent faults.
    pub at_once: u8,
    /// The number of nodes; `None` for the default.
    pub nodes: Option<u8>,
}

/// The system that slot-migration bugs need, and the fault that only it has.
pub(crate) const SHARDED: &str = "kvnode:sharded";
pub(crate) const MOVE_SLOTS: &str = "move-slots";

impl Preset {
    /// Whether it runs on [`SHARDED`] instead of the default system.
    pub fn is_sharded(&self) -> bool {
        self.nemesis == MOVE_SLOTS
    }
}

impl fmt::Display for Preset {
    /// As options of `workloads run`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_sharded() {
            write!(f, "--system {SHARDED} ")?;
        }
        write!(f, "--workload {} --nemesis {}", self.workload, self.nemesis)?;
        if self.at_once > 1 {
            write!(f, " --at-once {}", self.at_once)?;
        }
        if let Some(nodes) = self.nodes {
            write!(f, " --nodes {nodes}")?;
        }
        Ok(())
    }
}

/// A preset with one fault at a time and the default number of nodes.
const fn preset(workload: &'static str, nemesis: &'static str) -> Preset {
    Preset {
        workload,
        nemesis,
        at_once: 1,
        nodes: None,
    }
}

/// Each row is `name: workload, faults`. Other fields of the preset may follow the faults.
macro_rules! bugs {
    ($($name:literal: $workload:literal, $faults:expr $(, $field:ident: $value:expr)*;)*) => {
        &[$(Bug {
            name: $name,
            preset: Preset { $($field: $value,)* ..preset($workload, $faults) },
        }),*]
    };
}

/// Every bug, in the order of their names.
pub const BUGS: &[Bug] = bugs! {
    "ack-before-commit": "register", "partition-leader,kill-leader";
    // A node must fall behind during leader changes, and then wrongly count toward a quorum. With three
    // nodes, it and the leader form a majority.
    "append-entries-ignores-prev": "append", "partition-one,kill-leader", at_once: 2, nodes: Some(3);
    "apply-skips-one": "kv", "none";
    "cas-not-atomic": "cas-register", "none";
    "clock-ordered-writes": "register", "clock-leader,kill-leader";
    "delete-ignored-on-replica": "kv", "none";
    "dup-apply": "retries", "none";
    "follower-read": "register", "none";
    "leader-local-read": "register", "partition-leader,pause-leader";
    "lease-too-long": "register", "partition-leader,pause-leader";
    // Without `kill-one` in between, the nodes are down most of the time and there are no writes to lose.
    "log-truncated-on-restart": "append", "kill-all,kill-one";
    "member-removed-still-votes": "churn", "membership";
    "move-without-sessions": "retries", MOVE_SLOTS;
    "no-fsync": "append", "power-failure";
    // Slow links lengthen the time before a new leader's first commit, and a restarted node is furthest behind. The
    // workload appends, so later reads show that a missed write was only stale, and not lost.
    "readindex-before-first-commit": "append", "restart,delay", at_once: 2;
    "session-seq-greater": "retries", "none";
    "snapshot-off-by-one": "append", "kill-one,partition-one";
    // The preset has no membership faults: their log entries would correct the snapshot's stale membership.
    "snapshot-stale-membership": "append", "kill-one";
    "snapshot-without-sessions": "retries", "kill-one,partition-one";
    "stale-snapshot-install": "append", "partition-one,kill-one";
    "timeout-as-fail": "register", "partition-leader,partition-majority";
    "torn-tail-accepted": "append", "torn-write";
    "vote-not-persisted": "append", "kill-all,crash-loop";
    "write-after-handover": "append", MOVE_SLOTS;
};

impl Bug {
    /// The bug of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Bug> {
        BUGS.iter().find(|bug| bug.name == name)
    }

    /// Looks up a bug by the name that the user typed.
    ///
    /// # Errors
    /// If there is no such bug. The message suggests a correction and says how to list them all.
    pub fn typed(name: &str) -> Result<&'static Bug, String> {
        Bug::named(name).ok_or_else(|| {
            let meant = nearest(name, BUGS.iter().map(|bug| bug.name))
                .map_or(String::new(), |meant| format!("did you mean `{meant}`? "));
            format!("unknown planted bug; {meant}`workloads list` names all of them")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Workload;
    use nemesis::plan::specs_named;
    use std::path::Path;

    #[test]
    fn every_preset_can_be_typed() {
        for bug in BUGS {
            assert!(Workload::named(bug.preset.workload).is_some(), "{}", bug.name);
            for name in bug.preset.nemesis.split(',') {
                assert!(
                    name == "none" || name == MOVE_SLOTS || specs_named(name).is_some(),
                    "{}: {name}",
                    bug.name
                );
            }
        }
        assert!(BUGS.windows(2).all(|two| two[0].name < two[1].name), "in order");
    }

    #[test]
    fn the_catalogue_has_every_bug_of_kvnode_and_each_has_its_page() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        // The dependency rules forbid importing kvnode, so read the list from its source.
        let source = std::fs::read_to_string(root.join("kvnode/src/planted/mod.rs")).expect("kvnode's list");
        let mut planted: Vec<&str> = source
            .lines()
            .filter_map(|line| line.trim().strip_prefix("(\"")?.split_once("\", Bug::"))
            .map(|(name, _)| name)
            .collect();
        planted.sort_unstable();
        let known: Vec<&str> = BUGS.iter().map(|bug| bug.name).collect();
        assert_eq!(known, planted);
        assert!(known.len() >= 22);
        for name in known {
            let page = root.join(format!("docs/bugs/{name}.md"));
            let text = std::fs::read_to_string(&page).unwrap_or_default();
            let preset = Bug::named(name).expect("known").preset;
            for wanted in [
                &format!("# {name}\n"),
                &format!("\n    workloads run --bug {name} {preset} --time-limit 60s\n"),
                "## The interleaving",
                "## Correct behaviour",
                "## Real-world cases",
                "## What catches it",
            ] {
                assert!(text.contains(wanted), "{}: no `{wanted}`", page.display());
            }
            let index = std::fs::read_to_string(root.join("docs/bugs/README.md")).unwrap_or_default();
            assert!(
                index.contains(&format!("({name}.md)")),
                "{name} is not in the index"
            );
        }
    }
}
