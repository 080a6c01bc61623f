//! The `run` command that the doctor suggests for a system.

use super::DoctorArgs;
use nemesis::os::shell::quoted;
use ordeal_cluster::Isolation;
use ordeal_model::{AnyWorkload, System};
use ordeal_runner::{Placement, unsupported_by};

/// The default workload if the system supports it, or else the first that it supports.
pub(super) fn first_workload(system: &System) -> Option<AnyWorkload> {
    AnyWorkload::all_of(system).find(|workload| unsupported_by(*workload, system).is_none())
}

/// Prints a command that tests the system on `nodes` nodes.
pub(super) fn suggest(args: &DoctorArgs, system: &System, nodes: u8, placement: &Placement) {
    let Some(workload) = first_workload(system) else {
        return;
    };
    let mut command = format!("workloads run --system {}", quoted(args.system()));
    command.extend(args.simulate.then_some(" --simulate"));
    if placement.compose_file.is_some() {
        command += " --cluster compose";
    } else if placement.isolation == Some(Isolation::Loopback) {
        command += " --cluster loopback";
    }
    let nodes_flag = ("nodes", (!placement.is_own()).then(|| nodes.to_string()));
    for (flag, value) in placement.values().chain([nodes_flag]) {
        command.extend(value.map(|value| format!(" --{flag} {}", quoted(&value))));
    }
    if !workload.is_default() {
        command += &format!(" --workload {}", workload.name());
    }
    if !placement.is_own() && !system.uses_disk() {
        nemesis::say!("[node] does not use {{data}}, so this command kills no node: its data would be lost");
        nemesis::say!(
            "if a node keeps its files in its working directory, set `run_in_data = true` in [node]"
        );
        nemesis::say!(r#"a hunt does kill nodes, unless the file has [scope] except = ["kill", "stop"]"#);
        command += if nodes > 1 {
            " --nemesis partition,pause"
        } else {
            " --nemesis pause-one"
        };
    }
    nemesis::say!("next: {command}");
}
