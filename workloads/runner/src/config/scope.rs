//! The faults that `[scope]` and `--except` rule out, and those after which a system need not recover.

use anyhow::{Result, bail};
use nemesis::backend::lab::MAX_NODES;
use nemesis::plan::FAULT_NAMES;
use nemesis::{Exclusions, FaultSpec};
use ordeal_model::scenario::PREFIX;
use ordeal_model::{AnyWorkload, Dependency, System, nearest};

use super::hold::Hold;
use super::names::{at_a_node, resolve};

/// The names that exclude an item of a hunt's checklist which is neither a fault nor a workload.
pub const CRASH_STATES: &str = "crash-states";
pub const SNAPSHOT_TRANSFER: &str = "snapshot-transfer";

fn faults_named(name: &str, system: &System, dependencies: &[Dependency]) -> Option<Vec<FaultSpec>> {
    resolve(name, system, MAX_NODES, dependencies).or_else(|| at_a_node(name).map(|(_, fault)| vec![fault]))
}

fn named(names: &[String], system: &System, nodes: usize, dependencies: &[Dependency]) -> Exclusions {
    let mut exclusions = Exclusions::new(nodes);
    for name in names {
        exclusions.add(name, faults_named(name, system, dependencies).unwrap_or_default());
    }
    exclusions
}

/// Whether `name` is a workload of `system`.
pub fn is_workload(name: &str, system: &System) -> bool {
    AnyWorkload::all_of(system).any(|workload| workload.name() == name)
}

/// The faults that `names` rule out in a cluster of this size. Fails for a name that stands for nothing, because a
/// mistyped fault would be injected.
pub fn exclusions(
    names: &[String],
    system: &System,
    nodes: usize,
    dependencies: &[Dependency],
) -> Result<Exclusions> {
    let is_item = |name: &str| {
        let scenario = name.strip_prefix(PREFIX);
        [CRASH_STATES, SNAPSHOT_TRANSFER].contains(&name)
            || scenario.is_some_and(|it| system.scenarios.contains_key(it))
    };
    let is_unknown = |name: &&String| {
        !is_item(name) && !is_workload(name, system) && faults_named(name, system, dependencies).is_none()
    };
    if let Some(name) = names.iter().find(is_unknown) {
        let workloads = AnyWorkload::all_of(system).map(|it| -> &str { it.name() });
        let own = system.deployment.faults.keys().map(String::as_str);
        let meant = nearest(name, FAULT_NAMES.into_iter().chain(workloads).chain(own));
        bail!(
            "cannot exclude `{name}`: it is neither a fault nor a workload{}; see `workloads list`",
            meant.map_or_else(String::new, |meant| format!(" (did you mean `{meant}`?)"))
        );
    }
    Ok(named(names, system, nodes, dependencies))
}

/// Whether `except` of `[scope]` leaves `fault` among those that this many local nodes promise to survive.
pub fn is_in_scope(system: &System, nodes: usize, fault: &FaultSpec) -> bool {
    named(&system.scope.except, system, nodes, &[]).permit(fault)
}

/// Whether a cluster of this size promises to serve again by itself after `fault`.
pub fn promises_recovery(system: &System, nodes: usize, fault: &FaultSpec) -> bool {
    let unpromised = named(&system.scope.no_recovery, system, nodes, &[]);
    let mut faults = Hold::of(fault).map_or(Vec::new(), |hold| hold.companions());
    faults.extend(fault.scripted());
    faults.iter().chain([fault]).all(|it| unpromised.permit(it))
}

/// The message for a `fault` that the user has both asked for and excluded under the name `rule`.
pub(super) fn refusal(fault: &str, rule: &str) -> String {
    format!("cannot inject `{fault}`, because [scope] or --except excludes `{rule}`; remove one of the two")
}

#[cfg(test)]
mod tests {
    use nemesis::{FaultKind, Target};

    use super::*;
    use crate::config::Settings;

    #[test]
    fn no_recovery_covers_the_kill_of_a_named_node() {
        let mut system = System::find("kvnode").expect("shipped");
        let target = Target::Named(vec!["n1".parse().expect("a node")]);
        let kill = FaultKind::Kill { target }.into();
        for (name, nodes, is_promised) in [
            ("kill", 3, false),
            ("kill-one", 3, false),
            ("kill-all", 3, true),
            ("kill-all", 1, false),
        ] {
            system.scope.no_recovery = vec![name.to_owned()];
            assert_eq!(promises_recovery(&system, nodes, &kill), is_promised, "{name}");
        }
    }

    #[test]
    fn run_has_no_excluded_fault() {
        let faults = |flags: &str| {
            let families = Settings::typed(flags).expect(flags).families;
            Vec::from_iter(families.iter().flatten().map(ToString::to_string))
        };
        let kills = faults("--nemesis kill --except kill-majority");
        assert_eq!(kills, ["kill one", "kill leader", "kill minority"]);
        let alone = faults("--nodes 1 --except kill-all,clock");
        assert!(alone.iter().all(|it| it.starts_with("pause")), "{alone:?}");
        for (flags, expected) in [
            (
                "--nemesis torn-write --except power-failure",
                "excludes `power-failure`",
            ),
            (
                "--nemesis kill-at-save --except partition-halves",
                "storm with partition",
            ),
            ("--nodes 1 --nemesis wipe", "the only copy of the data"),
            ("--except power-failur", "did you mean `power-failure`"),
        ] {
            let error = Settings::typed(flags).expect_err(flags).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
