//! Tests of soak, matrix and reduce on real clusters, including interrupting and resuming them.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Instant;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::leftovers::all_gone;
use crate::patience::wait_until;
use crate::program::{folder, workloads};

/// The flags of a small load without faults. The caller appends its duration.
const QUIET: [&str; 7] = [
    "--nodes",
    "3",
    "--nemesis",
    "none",
    "--rate",
    "200",
    "--time-limit",
];

/// Runs `workloads`, and returns its exit code and all output.
fn ran(dir: &Path, args: &[&str]) -> (Option<i32>, String) {
    let (code, out, errors) = crate::program::said(&workloads(dir).args(args).output().expect("starts"));
    (code, out + &errors)
}

fn json(path: &Path) -> Value {
    let bytes = fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    serde_json::from_slice(&bytes).expect("JSON")
}

/// The run folders of a campaign.
fn runs(out: &Path) -> Vec<PathBuf> {
    let below = |path: PathBuf| {
        let entries = fs::read_dir(path).expect("there").flatten();
        let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        folders.map(|entry| entry.path()).collect::<Vec<_>>()
    };
    let mut runs: Vec<PathBuf> = below(out.join("runs")).into_iter().flat_map(below).collect();
    runs.sort();
    runs
}

/// Starts a campaign, and waits until its first run records a history.
fn under_way(dir: &Path, out: &Path, args: &[&str]) -> Child {
    let link = out.join("runs/current");
    let before = fs::read_link(&link).ok();
    let child = workloads(dir)
        .args(args)
        .stdout(Stdio::piped())
        .spawn()
        .expect("starts");
    // A killed run's link may still be there.
    wait_until(
        || fs::read_link(&link).ok() != before && link.join("history.jsonl").is_file(),
        || "no run began".to_owned(),
    );
    child
}

fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(i32::try_from(child.id()).expect("a pid")), signal).expect("signalled");
}

fn said(child: &mut Child) -> String {
    let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    lines.map_while(Result::ok).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_soak_goes_on_where_it_was_ended_and_counts_every_seed_once() {
    let dir = folder();
    let out = dir.path().join("soak");
    let shown = out.to_str().expect("text");
    let soak = |runs: &'static str, limit: &'static str| {
        let mut args = vec!["soak", "--out", shown, "--runs", runs, "--seed", "5"];
        args.extend(["--workload", "register"]);
        args.extend(QUIET);
        args.push(limit);
        args
    };
    // Killed in the middle of the first run: nothing is left running, and nothing counts.
    let mut child = under_way(dir.path(), &out, &soak("2", "3s"));
    signal(&child, Signal::SIGKILL);
    child.wait().expect("waits");
    all_gone(dir.path());
    assert_eq!(runs(&out).len(), 1);
    // Ctrl-C during a run: the campaign's state is kept, and the run is discarded.
    let mut child = under_way(dir.path(), &out, &soak("2", "3s"));
    signal(&child, Signal::SIGINT);
    let text = said(&mut child);
    let status = child.wait().expect("waits");
    assert!(text.contains("repeat the command to resume"), "{text}");
    assert_eq!(status.code(), Some(2), "nothing was tested: {text}");
    all_gone(dir.path());
    assert_eq!(runs(&out), Vec::<PathBuf>::new(), "{text}");
    // Now let it finish.
    let (code, text) = ran(dir.path(), &soak("2", "3s"));
    assert_eq!(code, Some(0), "{text}");
    assert!(
        text.contains("1/2  seed 5  valid") && text.contains("2/2  seed 6  valid"),
        "{text}"
    );
    let summary = json(&out.join("soak.json"));
    assert_eq!(
        (&summary["tally"]["valid"], &summary["left_out"]),
        (&2.into(), &0.into())
    );
    for run in runs(&out) {
        assert!(
            run.join("report.html").is_file() && !run.join("history.jsonl").exists(),
            "valid ones stay small"
        );
    }
    // Again: nothing is left to do, and the verdict is the same.
    let before = Instant::now();
    let (code, text) = ran(dir.path(), &soak("2", "3s"));
    assert_eq!(code, Some(0), "{text}");
    assert!(
        text.contains("2 of 2 runs are already done") && text.contains("2 valid"),
        "{text}"
    );
    assert!(!text.contains("1/2"), "took {:?}: {text}", before.elapsed());
    // Different settings cannot resume the same soak.
    let (code, text) = ran(dir.path(), &soak("2", "4s"));
    assert_eq!(code, Some(255), "{text}");
    assert!(text.contains("--fresh"), "{text}");
}

#[test]
fn soak_with_several_jobs_keeps_its_finished_runs_through_sigkill_and_ctrl_c() {
    let dir = folder();
    let out = dir.path().join("soak");
    let line = "soak --jobs 2 --runs 6 --system workloads/tests/data/mutant.toml --nemesis none --time-limit 3s --out";
    let soak = Vec::from_iter(line.split(' ').chain(out.to_str()));
    let journal = || fs::read_to_string(out.join("trials.jsonl")).unwrap_or_default();
    let finished = || journal().lines().count().saturating_sub(1);
    let is_recording = |slot: u32| out.join(format!("runs/current.{slot}/history.jsonl")).is_file();
    for ending in [Signal::SIGKILL, Signal::SIGINT] {
        let before = finished();
        let mut child = workloads(dir.path())
            .args(&soak)
            .stdout(Stdio::null())
            .spawn()
            .expect("starts");
        // Send SIGKILL while two clusters are running. Send SIGINT after a run has finished.
        let is_due = || match ending {
            Signal::SIGKILL => is_recording(1) && is_recording(2),
            _ => finished() > before,
        };
        wait_until(is_due, journal);
        signal(&child, ending);
        child.wait().expect("waits");
        all_gone(dir.path());
    }
    let kept = journal();
    assert_eq!(runs(&out).len(), finished(), "{kept}");
    let (code, text) = ran(dir.path(), &soak);
    assert_eq!(code, Some(0), "{text}");
    assert!(journal().starts_with(&kept), "{text}");
    assert_eq!((finished(), runs(&out).len()), (6, 6), "{text}");
    for line in journal().lines().skip(1) {
        let trial: Value = serde_json::from_str(line).expect("JSON");
        let run = out.join("runs").join(trial["folder"].as_str().expect("a folder"));
        assert_eq!(json(&run.join("results.json"))["seed"], trial["seed"], "{text}");
    }
    assert!(!out.join("runs/current.1").is_symlink() && !out.join("runs/latest.2").is_symlink());
}

/// Waits until some run below `dir` has a cluster and records a history.
fn records(dir: &Path, child: &mut Child) {
    fn recorded(dir: &Path) -> bool {
        if ["cluster.json", "history.jsonl"]
            .iter()
            .all(|name| dir.join(name).is_file())
        {
            return true;
        }
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        let mut folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        folders.any(|entry| recorded(&entry.path()))
    }
    let begun = || {
        assert!(child.try_wait().expect("waits").is_none(), "it ended early");
        recorded(dir)
    };
    wait_until(begun, || "no run began".to_owned());
}

#[test]
fn ctrl_c_ends_whatever_makes_runs_and_leaves_nothing_of_it() {
    let cases: [(&str, &[&str], &str); 4] = [
        ("run", &["run", "--workload", "register"], "cut short: Ctrl-C"),
        (
            "soak",
            &["soak", "--workload", "register", "--runs", "2"],
            "repeat the command to resume",
        ),
        (
            "matrix",
            &["matrix", "--workloads", "register"],
            "repeat the command to resume",
        ),
        ("reduce", &["reduce", "store/latest"], "stopped"),
    ];
    for (name, args, expected) in cases {
        interrupt(name, args, expected);
    }
}

/// Sends Ctrl-C to a command once it records a history.
fn interrupt(name: &str, args: &[&str], expected: &str) {
    let caught = [
        "run",
        "--bug",
        "follower-read",
        "--workload",
        "register",
        "--nodes",
        "3",
    ];
    let seeds = ["--nemesis", "pause", "--time-limit", "30s", "--seed", "3"];
    let dir = folder();
    if name == "reduce" {
        let (code, text) = ran(dir.path(), &[&caught[..], &seeds].concat());
        assert_eq!(code, Some(1), "there must be something to reduce: {text}");
    }
    let long = [&QUIET[..], &["10m"]].concat();
    let more: &[&str] = if name == "reduce" { &[] } else { &long };
    let mut child = workloads(dir.path())
        .args(args)
        .args(more)
        .current_dir(dir.path())
        .stdout(Stdio::piped())
        .spawn()
        .expect("starts");
    records(dir.path(), &mut child);
    signal(&child, Signal::SIGINT);
    let text = said(&mut child);
    let code = child.wait().expect("waits").code();
    assert_eq!(code, Some(2), "{name}: {text}");
    assert!(text.contains(expected), "{name}: {text}");
    all_gone(dir.path());
}

#[test]
fn a_clean_run_beside_those_with_bugs_starts_and_keeps_clean_nodes() {
    let dir = folder();
    let run = |name: &str, more: &[&str]| {
        let folder = dir.path().join(name);
        let args = [
            &[
                "run",
                "--workload",
                "register",
                "--nodes",
                "3",
                "--rate",
                "200",
                "--seed",
                "3",
            ][..],
            &["--keep-going", "--store", folder.to_str().expect("text")],
            more,
        ];
        let (code, text) = ran(dir.path(), &args.concat());
        let version = |code: Option<i32>| {
            assert!(matches!(code, Some(0..=2)), "{text}");
            let results = json(&folder.join("latest/results.json"));
            (
                results["versions"]["node program"]
                    .as_str()
                    .expect("said")
                    .to_owned(),
                results["versions"]["its SHA-256"]
                    .as_str()
                    .expect("said")
                    .to_owned(),
            )
        };
        (code, version(code), text)
    };
    std::thread::scope(|scope| {
        // Its nodes are killed and restarted while planted builds replace and restore the program.
        let clean = scope.spawn(|| run("clean", &["--nemesis", "kill", "--time-limit", "10s"]));
        let mut planted = String::new();
        let mut times = 0;
        while times < 2 || !clean.is_finished() {
            let bug = [
                "--bug",
                "follower-read",
                "--nemesis",
                "none",
                "--time-limit",
                "1s",
            ];
            let (_, (version, sha256), text) = run(&format!("planted-{times}"), &bug);
            assert!(version.contains("planted-bugs"), "{version}: {text}");
            planted = sha256;
            times += 1;
        }
        let (code, (version, sha256), text) = clean.join().expect("it ran");
        assert_ne!(code, Some(1), "a clean store is accused: {text}");
        assert!(!version.contains("planted-bugs"), "{version}: {text}");
        assert_ne!(sha256, planted);
    });
    all_gone(dir.path());
}

/// Soaks until a run is invalid. Returns that run's folder, and what it was reduced to.
fn find_and_reduce(dir: &Path, flags: &[&str]) -> (PathBuf, Value) {
    let out = dir.join("soak");
    let soak = "soak --runs 3 --seed 1 --stop-on-first --workload register --nemesis pause --time-limit 10s --nodes 3 --tries 2 --reduce-budget 20m --out";
    let soak: Vec<&str> = soak.split(' ').chain(out.to_str()).collect();
    let (code, text) = ran(dir, &[&soak, flags].concat());
    assert_eq!(code, Some(1), "{text}");
    assert!(
        text.contains("invalid (") && text.contains("reproduce with: "),
        "{text}"
    );
    let summary = json(&out.join("soak.json"));
    let failures = summary["failures"].as_array().expect("a list");
    let failure = failures
        .iter()
        .find(|failure| failure["verdict"] == "illegal")
        .expect("one");
    let run = PathBuf::from(failure["folder"].as_str().expect("a folder"));
    assert!(
        run.join("history.jsonl").is_file(),
        "an invalid run keeps its history"
    );
    (run, failure["reduced"].clone())
}

/// How far a race can be reduced is a matter of luck, so this asserts only what holds for any outcome.
#[test]
fn a_planted_bug_is_found_and_reduced_and_an_invalid_run_of_the_reduced_size_is_kept() {
    let dir = folder();
    let (run, reduced) = find_and_reduce(
        dir.path(),
        &[
            "--bug",
            "follower-read",
            "--concurrency",
            "6",
            "--keys",
            "1",
            "--rate",
            "400",
        ],
    );
    assert!(reduced["failed"].as_u64() >= Some(1), "{reduced:#}");
    assert_ne!(reduced["to"], reduced["from"]);
    let findings = |run: &Path| {
        let results = json(&run.join("results.json"));
        results["findings"].as_array().expect("a list").clone()
    };
    let symptom = |finding: &Value| {
        let signature = finding["signature"].as_str().expect("text");
        signature.split(' ').next().map(str::to_owned)
    };
    // If the soak found a rare symptom, the experiments accept all symptoms as known, so that a frequent one does not
    // end them. The rare one is then not a run's first.
    let wanted = symptom(&findings(&run)[0]);
    let with_it = |other: PathBuf| {
        Some((
            findings(&other).into_iter().find(|it| symptom(it) == wanted)?,
            other,
        ))
    };
    let kept = Vec::from_iter(runs(&run.join("reduced")).into_iter().filter_map(with_it));
    let [(finding, kept)] = &kept[..] else {
        panic!("exactly one run with {wanted:?} is kept: {kept:#?} {reduced:#}");
    };
    let (code, text) = ran(dir.path(), &["analyze", kept.to_str().expect("text")]);
    assert_eq!(json(&kept.join("results.json"))["valid"], false, "{text}");
    assert_eq!(code == Some(1), finding["known"].is_null(), "{text}");
    assert_eq!(size(kept), reduced["to"]);
    all_gone(dir.path());
}

/// The size of a recorded run, in the form that a reduction reports.
fn size(run: &Path) -> Value {
    let settings = fs::read_to_string(run.join("test.toml")).expect("a run");
    let settings: Value = toml::from_str(&settings).expect("TOML");
    let nemesis::Span(limit) = serde_json::from_value(settings["time_limit"].clone()).expect("a time");
    json!({
        "faults": json(&run.join("plan.json"))["steps"].as_array().expect("steps").len(),
        "keys": settings["keys"],
        "clients": settings["concurrency"],
        "time_limit_s": limit.as_secs_f64(),
    })
}

/// This store loses every write, so every run of it is invalid, however small it is and however busy the machine.
#[test]
fn a_certain_failure_is_reduced_to_the_smallest_run_and_that_fails_again() {
    let dir = folder();
    let system = dir.path().join("lossy.toml");
    let client = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/faulty_client.py");
    let text = format!(
        r#"name = "lossy"
           driver = "program"
           node = {{ command = ["sleep", "600"], port = 1 }}
           client.command = ["python3", "{client}", "{{here}}", "", ""]
           client.operations = ["get", "set", "setup"]"#
    );
    fs::write(&system, text).expect("written");
    let flags = [
        "--concurrency",
        "3",
        "--rate",
        "200",
        "--timeout",
        "30s",
        "--system",
        system.to_str().expect("text"),
    ];
    let (run, reduced) = find_and_reduce(dir.path(), &flags);
    assert!(reduced["from"]["faults"].as_u64() >= Some(1), "{reduced:#}");
    let smallest = json!({ "faults": 0, "keys": 1, "clients": 1, "time_limit_s": 2.0 });
    assert_eq!(reduced["to"], smallest);
    assert_eq!((&reduced["failed"], &reduced["tries"]), (&2.into(), &2.into()));

    let again = reduced["again"].as_str().expect("a command");
    let mut words: Vec<&str> = again.split(' ').skip_while(|word| *word != "--system").collect();
    assert!(words.contains(&"--plan"), "{again}");
    let store = dir.path().join("again");
    words.extend(["--store", store.to_str().expect("text")]);
    let (code, text) = ran(dir.path(), &words);
    assert_eq!(code, Some(1), "{again}: {text}");
    assert_eq!(size(&store.join("latest")), smallest);

    // Reducing it again has nothing left to run.
    let (code, text) = ran(
        dir.path(),
        &["reduce", run.to_str().expect("text"), "--tries", "2"],
    );
    assert_eq!(code, Some(1), "{text}");
    assert!(!text.contains("still fails"), "{text}");
    all_gone(dir.path());
}

#[test]
fn a_matrix_lists_what_makes_no_sense_and_never_passes_it() {
    let dir = folder();
    let out = dir.path().join("matrix");
    // A system without `append`.
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../systems/kvnode.toml"))
        .expect("read");
    let (before, rest) = text.split_once("[operation.append]").expect("it can append");
    let after = rest.find("\n[").map_or("", |at| &rest[at..]);
    let plain = dir.path().join("plain.toml");
    fs::write(
        &plain,
        format!("{before}{after}").replace("name = \"kvnode\"", "name = \"plain\""),
    )
    .expect("written");
    let args = [
        &[
            "matrix",
            "--out",
            out.to_str().expect("text"),
            "--systems",
            plain.to_str().expect("text"),
            "--workloads",
            "register,append",
        ][..],
        &QUIET,
        &["3s"],
    ]
    .concat();
    let (code, text) = ran(dir.path(), &args);
    assert_eq!(code, Some(0), "{text}");
    assert!(
        text.contains("| plain | register | valid |") && text.contains("| plain | append | skipped |"),
        "{text}"
    );
    assert!(text.contains("skipped: the append workload needs"), "{text}");
    let table = json(&out.join("matrix.json"));
    let skipped = table["cells"]
        .as_array()
        .expect("cells")
        .iter()
        .find(|cell| cell["workload"] == "append");
    assert_eq!(skipped.expect("listed")["tally"]["valid"], 0);
    // If no combination can run, that is an error, not an empty success.
    let args = [
        "matrix",
        "--systems",
        plain.to_str().expect("text"),
        "--workloads",
        "append",
    ];
    let (code, text) = ran(dir.path(), &args);
    assert_eq!(code, Some(254), "{text}");
    assert!(text.contains("no combination can run"), "{text}");
}

#[test]
fn what_cannot_be_reduced_or_replayed_says_why() {
    let dir = folder();
    let plan = dir.path().join("plan.json");
    fs::write(&plan, r#"{"seed":1,"length":"9s","steps":[{"at":"5s","fault":{"fault":"kill","target":"one"},"lasting":"2s","recovery":"0s"}]}"#).expect("written");
    let plan = plan.to_str().expect("text");
    let cases: [(&[&str], &str); 6] = [
        (&["reduce", "nowhere"], "no run found at nowhere"),
        (&["run", "--plan", "nowhere"], "nowhere"),
        (
            &["run", "--plan", plan, "--time-limit", "3s"],
            "longer than the load",
        ),
        (&["run", "--plan", plan, "--nemesis", "kill"], "--nemesis"),
        (&["matrix", "--plan", plan], "does not take --plan"),
        (&["soak", "--runs", "0"], "0 is not in"),
    ];
    for (args, expected) in cases {
        let (code, text) = ran(dir.path(), args);
        assert_eq!(code, Some(254), "{args:?}: {text}");
        assert!(
            text.contains(expected) && text.lines().count() == 1,
            "{args:?}: {text}"
        );
    }
}
