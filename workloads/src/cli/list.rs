//! The `list` command: systems, workloads, faults and planted bugs.

use std::fmt::Write;

use nemesis::plan::{FAULT_NAMES, OVERRIDABLE_FAULT_NAMES, triggered_names};

use nemesis::plan::PRESETS;
use ordeal_model::{BUGS, System};
use ordeal_runner::DEFAULT_FAULTS;

/// Width of the column of names.
const NAMES: usize = 16;

/// Systems, workloads, faults, presets and planted bugs, for a terminal.
#[must_use]
pub fn text() -> String {
    let mut out = String::new();
    let mut line = |text: String| writeln!(out, "{text}").expect("writing to a string");
    line("systems, for --system (which also takes the path of a system file):".into());
    for system in System::shipped() {
        line(format!("  {:NAMES$} {}", system.name, system.about));
        for (name, variant) in &system.variant {
            line(format!("  {:NAMES$} {}", format!("  :{name}"), variant.about));
        }
    }
    line("\nworkloads, for --workload:".into());
    for workload in ordeal_model::all_workloads() {
        line(format!("  {:NAMES$} {}", workload.name, workload.about));
    }
    line(format!(
        "  {:NAMES$} any requests of [exercise]; their effect must be the same on replicas and after restarts",
        "exercise"
    ));
    line(format!(
        "\ndefault faults, used without --nemesis (a system file may add more):\n  {}",
        DEFAULT_FAULTS.join(", ")
    ));
    line("\nfault presets, for --nemesis:".into());
    for preset in PRESETS.iter() {
        line(format!("  {:NAMES$} {}", preset.name, preset.purpose));
    }
    line(format!(
        "\nfaults, for --nemesis:\n  {}",
        [&FAULT_NAMES[..], OVERRIDABLE_FAULT_NAMES].concat().join("\n  ")
    ));
    line("\nfaults for --cluster kubernetes only:\n  delete-pod\n  delete-pod-leader".into());
    line(format!(
        "\nfaults that wait for an event, for --nemesis:\n  {}\n  kill-at-log:PATTERN, and likewise for the other faults",
        triggered_names().join("\n  ")
    ));
    line("\nplanted bugs of kvnode, for --bug, each with the flags that should catch it:".into());
    let widest = BUGS.iter().map(|bug| bug.name.len()).max().unwrap_or_default();
    for bug in BUGS {
        line(format!("  {:widest$} {}", bug.name, bug.preset));
    }
    out
}

#[cfg(test)]
mod tests {
    #[test]
    fn everything_is_named() {
        let text = super::text();
        for name in ["kvnode", "register", "standard", "partition-leader", "no-fsync"] {
            assert!(text.contains(&format!("  {name}")), "{name}:\n{text}");
        }
    }
}
