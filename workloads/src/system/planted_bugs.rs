//! The planted bugs, each with the preset that should catch it and the anomalies that it can cause.

use std::fmt;

use super::nearest;

/// A planted bug of kvnode, as the scorecard sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bug {
    /// Its name.
    pub name: &'static str,
    /// The run that should catch it.
    pub preset: Preset,
    /// The names of the anomalies that the bug can cause.
    pub causes: &'static [&'static str],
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
    pub(crate) fn is_sharded(&self) -> bool {
        self.nemesis == MOVE_SLOTS
    }

    /// The preset as it is shown in tables.
    #[must_use]
    pub fn in_words(&self) -> String {
        in_words((self.workload, self.nemesis), Some(self.at_once), self.nodes)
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

/// Formats a workload and its faults for tables. `None` stands for the default.
pub(crate) fn in_words((workload, nemesis): (&str, &str), at_once: Option<u8>, nodes: Option<u8>) -> String {
    let mut words = format!("{workload}, {}", nemesis.replace(',', ", "));
    if let Some(at_once) = at_once.filter(|at_once| *at_once > 1) {
        words += &format!(", {at_once} at once");
    }
    if let Some(nodes) = nodes {
        words += &format!(", {nodes} nodes");
    }
    words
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

/// The anomalies caused by reading without a quorum.
const STALE: &[&str] = &["stale-read", "reads-go-backwards"];
/// The anomalies caused by losing an acknowledged write. Replicas diverge if only some of them lose it. In a
/// register, a loss that is soon overwritten shows only as a stale read.
const LOST: &[&str] = &[
    "lost-write",
    "lost-after-power-failure",
    "divergence",
    "stale-read",
];
/// Like [`LOST`], for bugs that openraft may detect before any client does. The node that lacks acknowledged state
/// then exits, with the reason in its log.
const LOST_OR_STOPPED: &[&str] = &["lost-write", "lost-after-power-failure", "divergence", "crash"];
/// The anomalies caused by applying a request twice.
const DUPLICATE: &[&str] = &["duplicate"];
/// The anomalies caused by diverging replicas. If a replica skips a write and then becomes the leader, that write is
/// lost. If a later write repairs the replica first, the only symptom is a stale read.
const APART: &[&str] = &["divergence", "lost-write", "stale-read"];

/// Each row is `name: workload, faults => anomalies`. Other fields of the preset may follow the faults.
macro_rules! bugs {
    ($($name:literal: $workload:literal, $faults:expr $(, $field:ident: $value:expr)* => $causes:expr;)*) => {
        &[$(Bug {
            name: $name,
            preset: Preset { $($field: $value,)* ..preset($workload, $faults) },
            causes: $causes,
        }),*]
    };
}

/// Every bug, in the order of their names.
pub const BUGS: &[Bug] = bugs! {
    // A write that is acknowledged before it commits is invisible for a while, which is a stale read.
    "ack-before-commit": "register", "partition-leader,kill-leader"
        => &["lost-write", "lost-after-power-failure", "stale-read", "reads-go-backwards"];
    // A node must fall behind during leader changes, and then wrongly count toward a quorum. With three
    // nodes, it and the leader form a majority.
    "append-entries-ignores-prev": "append", "partition-one,kill-leader", at_once: 2, nodes: Some(3)
        => LOST_OR_STOPPED;
    "apply-skips-one": "kv", "none" => APART;
    "cas-not-atomic": "cas-register", "none" => &["non-atomic-cas", "wrong-cas"];
    "clock-ordered-writes": "register", "clock-leader,kill-leader" => LOST;
    "delete-ignored-on-replica": "kv", "none" => APART;
    "dup-apply": "retries", "none" => DUPLICATE;
    "follower-read": "register", "none" => STALE;
    "leader-local-read": "register", "partition-leader,pause-leader" => STALE;
    "lease-too-long": "register", "partition-leader,pause-leader" => STALE;
    // Without `kill-one` in between, the nodes are down most of the time and there are no writes to lose.
    "log-truncated-on-restart": "append", "kill-all,kill-one" => LOST_OR_STOPPED;
    "member-removed-still-votes": "churn", "membership" => LOST_OR_STOPPED;
    "move-without-sessions": "retries", MOVE_SLOTS => DUPLICATE;
    "no-fsync": "append", "power-failure" => LOST_OR_STOPPED;
    // Slow links lengthen the time before a new leader's first commit, and a restarted node is furthest behind. The
    // workload appends, so later reads show that a missed write was only stale, and not lost.
    "readindex-before-first-commit": "append", "restart,delay", at_once: 2 => STALE;
    "session-seq-greater": "retries", "none" => &["lost-write"];
    "snapshot-off-by-one": "append", "kill-one,partition-one" => APART;
    // The preset has no membership faults: their log entries would correct the snapshot's stale membership.
    "snapshot-stale-membership": "append", "kill-one" => LOST_OR_STOPPED;
    "snapshot-without-sessions": "retries", "kill-one,partition-one" => &["duplicate", "divergence"];
    "stale-snapshot-install": "append", "partition-one,kill-one" => APART;
    "timeout-as-fail": "register", "partition-leader,partition-majority" => &["failed-write-visible"];
    "torn-tail-accepted": "append", "torn-write"
        => &["crash", "divergence", "phantom-value", "lost-write", "lost-after-power-failure"];
    "vote-not-persisted": "append", "kill-all,crash-loop" => LOST_OR_STOPPED;
    "write-after-handover": "append", MOVE_SLOTS => &["lost-write"];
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

    /// Whether this bug can cause the named anomaly.
    #[must_use]
    pub fn explains(&self, anomaly: &str) -> bool {
        self.causes.contains(&anomaly)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::DEFAULT_FAULTS;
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
            assert!(!bug.causes.is_empty());
        }
        for name in DEFAULT_FAULTS {
            assert!(specs_named(name).is_some(), "{name}");
        }
        assert!(BUGS.windows(2).all(|two| two[0].name < two[1].name), "in order");
    }

    #[test]
    fn the_catalogue_has_every_bug_of_kvnode_and_each_has_its_page() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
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
