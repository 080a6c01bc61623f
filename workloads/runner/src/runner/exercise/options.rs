//! The settings of an `exercise` session, extracted from the run's configuration and the system file.

use std::time::Duration;

use nemesis::{FaultKind, FaultSpec, Target};
use ordeal_model::{ExerciseTable, KnownBug, as_kill, is_scenario};

use crate::config::Settings;

/// The default number of sequences in a round.
const SEQUENCES: usize = 30;
/// The default of `settle`, which is how long dumps must stay unchanged to count as final. The first value is for a
/// server, and the second for an embedded store.
const SETTLE: (Duration, Duration) = (Duration::from_secs(3), Duration::from_millis(20));
/// The lower bound of `Options::catch_up`, the time that a comparison of dumps waits for nodes to catch up.
const CATCH_UP: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Default)]
pub(super) struct Options {
    pub(super) nodes: Vec<String>,
    pub(super) sequences: usize,
    /// The faults that the search injects, in the order in which they get a round.
    pub(super) faults: Vec<FaultSpec>,
    /// The fault that is injected after each operator action, to restart the nodes.
    pub(super) restart: Option<FaultSpec>,
    /// The graceful stop of all nodes, unless it is excluded.
    pub(super) stop: Option<FaultSpec>,
    /// The number of upgrades that it takes to reach the newest version of the system.
    pub(super) upgrades: usize,
    pub(super) known: Vec<KnownBug>,
    pub(super) is_script: bool,
    /// Whether the run repeats the load of a stall without its faults.
    pub(super) is_stall_control: bool,
    pub(super) time_limit: Duration,
    /// The time limit that applies instead of `time_limit` until every fault has had a round.
    pub(super) longest_load: Duration,
    /// When the campaign's budget ends. No further round of the search begins then, but one that has begun is finished.
    pub(super) deadline: Option<Duration>,
    pub(super) ops: Option<u64>,
    pub(super) settle: Duration,
    /// Whether the system file sets `settle`.
    pub(super) has_settle: bool,
    pub(super) catch_up: Duration,
    /// Whether the system file sets `clear`.
    pub(super) clears: bool,
}

impl Options {
    pub(super) fn new(config: &Settings, table: &ExerciseTable, nodes: Vec<String>) -> Self {
        let (system, known) = (&config.system, config.known_bugs().to_vec());
        let mut faults = config.families.concat();
        // If there are known bugs, also test a plain kill first. Otherwise a known bug that needs a power failure would
        // hide the bugs that need only a kill.
        if !known.is_empty() && config.script.is_none() && faults.iter().all(|it| it.kind.name() != "kill") {
            let kill = faults.iter().find_map(as_kill);
            faults.splice(..0, kill);
        }
        let restart = faults
            .iter()
            .find(|it| ["kill", "stop"].contains(&it.kind.name()));
        let stop = FaultSpec::from(FaultKind::Stop { target: Target::All });
        let stop = config.exclusions.permit(&stop).then_some(stop);
        let restart = restart.cloned().or(stop.clone().filter(|_| system.uses_disk()));
        let usual_settle = if system.is_embedded() { SETTLE.1 } else { SETTLE.0 };
        Self {
            nodes,
            sequences: table.sequences.map_or(SEQUENCES, |it| it.get().into()),
            faults,
            restart,
            stop,
            upgrades: system.node.upgrades.len(),
            known,
            is_script: config.script.is_some(),
            is_stall_control: config.is_stall_control,
            time_limit: config.time_limit,
            longest_load: config.longest_load(),
            deadline: None,
            ops: config.ops,
            settle: table.settle.map_or(usual_settle, |it| it.0),
            has_settle: table.settle.is_some(),
            catch_up: system.ready_within().max(CATCH_UP),
            clears: !table.clear.is_empty(),
        }
    }

    pub(super) fn has_scenario(&self) -> bool {
        self.faults.iter().any(is_scenario)
    }
}

pub(super) fn is_upgrade(fault: &FaultSpec) -> bool {
    matches!(fault.kind, FaultKind::Upgrade { .. })
}
