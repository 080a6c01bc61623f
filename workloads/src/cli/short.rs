//! Selects the flags and examples that the short help (`-h`) shows for each command.

use short_help::ShortHelp;

pub(super) const SHORT_HELP: ShortHelp = ShortHelp {
    flags: &[
        ("workloads", "system workload nemesis time-limit nodes seed"),
        (
            "run",
            "system workload nemesis time-limit nodes concurrency rate seed consistency plan cluster endpoints known-bug keep-going simulate bug store",
        ),
        (
            "hunt",
            "system budget jobs seed except workload nemesis nodes consistency known-bug keep-going no-reduce fresh simulate bug store",
        ),
        (
            "crash",
            "system workload scenario run check setup errors budget nodes seed skip-creation bug known-bug replay store",
        ),
        (
            "soak",
            "system runs jobs budget stop-on-first workload nemesis time-limit nodes seed known-bug no-reduce fresh store",
        ),
        (
            "matrix",
            "systems workloads nemeses runs jobs budget stop-on-first time-limit nodes seed known-bug fresh store",
        ),
    ],
    texts: &[
        ("workload", "Operations that the clients perform (see `list`)"),
        (
            "consistency",
            "Consistency model to check, such as linearizable or eventual",
        ),
        ("plan", "Replay this fault plan, such as a run's plan.json"),
        ("endpoints", "Test a running cluster at these addresses"),
        (
            "known-bug",
            "Report the bug with this signature, but do not fail because of it",
        ),
        (
            "simulate",
            "Run in simulated time, so that the seed repeats the run exactly",
        ),
        ("keep-going", "Continue after a finding, until the budget ends"),
        ("errors", "Test disk errors instead of power failures"),
        ("nemeses", "Sets of faults, such as none,partition,kill+pause"),
        (
            "bisect",
            "Exit with 125 if undecided, so that `git bisect run` skips the commit",
        ),
        ("quick", "Run only the five bugs that are caught fastest"),
        (
            "clean-runs",
            "Look only for false positives, in N runs of the clean build",
        ),
        ("out", "Directory for the results"),
    ],
    examples: &[
        "workloads doctor ./mine.toml",
        "workloads doctor --check ./mine.toml",
        "workloads up --nodes 3",
        "workloads down",
        "workloads status",
        "workloads analyze store/latest",
        "workloads annotate store/latest",
        "workloads bundle store/latest --out bundle",
        "workloads list",
        "workloads scenarios",
        "workloads completion bash",
    ],
};

#[cfg(test)]
mod tests {
    #[test]
    fn every_command_has_a_short_help() {
        assert_eq!(
            super::SHORT_HELP.problems(crate::cli::command::interface()),
            [""; 0]
        );
    }
}
