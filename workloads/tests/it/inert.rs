//! Text from a store cannot inject control characters or CI commands into the terminal, CI logs or the summary.

use std::fs;

use crate::program::{folder, said, workloads};

fn assert_inert(text: &str, what: &str) {
    let active = |c: char| (c.is_control() && c != '\n' && c != '\t') || c == '\u{202e}';
    assert!(
        !text.contains(active) && !text.contains("##["),
        "{what}: {text:?}"
    );
    let forged = |line: &str| line.trim_start().starts_with("::") && !line.contains("title=Ordeal");
    assert!(!text.lines().any(forged), "{what}: {text:?}");
}

#[test]
fn responses_logs_and_digests_are_shown_and_not_obeyed() {
    // The variants put their text in an error body, a crash, a failed start, and the digests of replicas.
    for (variant, nodes, code) in [
        ("error", "1", 2),
        ("die", "1", 1),
        ("boot", "1", 255),
        ("hash", "2", 1),
    ] {
        let dir = folder();
        let system = format!("workloads/tests/mocks/nasty.toml:{variant}");
        let output = workloads(dir.path())
            .args([
                "run",
                "--system",
                &system,
                "--nodes",
                nodes,
                "--nemesis",
                "none",
                "--seed",
                "1",
            ])
            .args(["--time-limit", "2s", "--rate", "150", "--concurrency", "4"])
            .output();
        let (exit, out, errors) = said(&output.expect("starts"));
        let printed = out + &errors;
        assert_eq!(exit, Some(code), "{variant}: {printed}");
        assert!(
            printed.contains("MOCK"),
            "{variant} does not quote the store: {printed}"
        );
        assert_inert(&printed, variant);
        if code == 255 {
            continue;
        }
        let run = dir.path().join("store/latest");
        let mut annotate = workloads(dir.path());
        annotate
            .args(["annotate", "--form", "github"])
            .arg(&run)
            .env_remove("GITHUB_STEP_SUMMARY");
        assert_inert(&said(&annotate.output().expect("starts")).1, variant);
        let summary = fs::read_to_string(run.join("summary.md")).expect("a summary");
        assert!(!summary.contains("http://mock"), "{variant}: {summary}");
        assert_inert(&summary, variant);
    }
}
