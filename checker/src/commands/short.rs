//! Selects the flags and examples that the short help (`-h`) shows.

use short_help::ShortHelp;

/// The flags that `-h` lists for the commands that explain a verdict.
const OF_A_VERDICT: &str = "model consistency-models init independent rename program time-limit output";

pub(crate) const SHORT_HELP: ShortHelp = ShortHelp {
    flags: &[
        (
            "check",
            "model consistency-models init checker independent rename program time-limit memory-limit all stream json output quiet",
        ),
        (
            "follow",
            "model consistency-models init idle time-limit memory-limit json quiet",
        ),
        ("render", OF_A_VERDICT),
        ("explain", OF_A_VERDICT),
        ("minimize", OF_A_VERDICT),
        (
            "verify-proof",
            "model consistency-models init independent rename program",
        ),
        ("convert", "to keys-in-values model init independent rename"),
        ("cut", "from to key process index independent rename"),
    ],
    texts: &[
        (
            "files",
            "Histories as JSON, EDN, a Jepsen log or CSV, or run folders",
        ),
        (
            "consistency-models",
            "Consistency models to check, such as serializable or causal",
        ),
        (
            "memory-limit",
            "Stop with the verdict unknown at this much memory (512M, 2G)",
        ),
        (
            "all",
            "Check every key instead of stopping at the first violation",
        ),
        ("keys-in-values", "In EDN, write each value as a [key value] pair"),
        (
            "porcupine",
            "Also run Porcupine on the same histories, using this driver",
        ),
        (
            "corpus",
            "Benchmark the recorded histories in this file or directory",
        ),
        ("plot", "Plot time against history length to this SVG file"),
        (
            "stream-from",
            "The plot streams histories of 10^STREAM_FROM operations or more",
        ),
    ],
    examples: &[
        "checker check history.jsonl",
        "checker check -c snapshot-isolation history.edn",
        "checker render store/latest -o history.html",
        "checker explain store/latest",
        "checker minimize history.jsonl -o smallest.jsonl",
        "checker verify-proof store/latest/results.json store/latest",
        "checker bench queue",
        "checker completion bash",
    ],
};

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn every_command_has_a_short_help() {
        assert_eq!(super::SHORT_HELP.problems(crate::Arguments::command()), [""; 0]);
    }
}
