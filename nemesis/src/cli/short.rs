//! Selects the flags and examples that the short help (`-h`) shows.

use short_help::ShortHelp;

pub(super) const SHORT_HELP: ShortHelp = ShortHelp {
    flags: &[],
    texts: &[
        (
            "spec",
            "A shape, such as one, halves, bridge or leader, or groups like n1,n2/n3,n4,n5",
        ),
        ("for", "Undo the fault automatically after this time"),
        ("net", "Network between the nodes: switch, iptables or auto"),
        ("disks", "Put each node's data directory on a simulated disk"),
    ],
    examples: &[
        "nemesis status",
        "nemesis watch",
        "nemesis flap halves --for 30s",
        "nemesis kill-election",
        "nemesis delete-pod one",
        "nemesis stop n1 --for 5s",
        "nemesis upgrade n1",
        "nemesis downgrade n1",
        "nemesis wipe n3",
        "nemesis pause leader --for 5s",
        "nemesis resume all",
        "nemesis crash-loop n2 --for 30s",
        "nemesis power-failure all",
        "nemesis hold n1 connection to n2 --for 2s",
        "nemesis undo 1",
        "nemesis play store/latest/plan.json",
        "nemesis doctor",
        "nemesis completion bash",
    ],
};

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn every_command_has_a_short_help() {
        assert_eq!(
            super::SHORT_HELP.problems(crate::cli::args::Args::command()),
            [""; 0]
        );
    }
}
