//! Tests the command line on a running lab: `nemesis lab` runs in one process, and each subcommand in
//! another.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const TIMEOUT: Duration = Duration::from_secs(30);

struct Playground {
    folder: tempfile::TempDir,
    lab: Child,
}

impl Playground {
    /// Starts a lab with three idle nodes.
    fn new() -> Playground {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mut lab = Command::new(env!("CARGO_BIN_EXE_nemesis"))
            .current_dir(folder.path())
            .args(["lab", "--nodes", "3", "--disks", "--"])
            .args(["sh", "-c", "echo x > {data}/kept; exec sleep 1000"])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .expect("nemesis runs");
        let stdout = BufReader::new(lab.stdout.take().expect("piped"));
        if stdout
            .lines()
            .map_while(Result::ok)
            .any(|line| line.starts_with("ready"))
        {
            return Playground { folder, lab };
        }
        let status = lab.wait().expect("our child");
        panic!("no lab on this machine ({status}); `nemesis doctor` reports why");
    }

    /// Runs a subcommand in a subdirectory of the project.
    fn run(&self, args: &[&str]) -> Output {
        let below = self.folder.path().join("store/current");
        run_in(&below, args)
    }

    fn says(&self, args: &[&str], what: &str) -> String {
        let output = self.run(args);
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(
            output.status.code(),
            Some(0),
            "{args:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        assert!(stdout.contains(what), "{args:?} does not say {what:?}: {stdout}");
        stdout
    }

    fn refuses(&self, args: &[&str], what: &str) {
        let output = self.run(args);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(254), "{args:?}: {stderr}");
        assert!(stderr.contains(what), "{args:?} does not say {what:?}: {stderr}");
    }
}

impl Drop for Playground {
    fn drop(&mut self) {
        let _ = self.lab.kill();
        let _ = self.lab.wait();
    }
}

fn run_in(folder: &Path, args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_nemesis"))
        .current_dir(folder)
        .args(args)
        .output()
        .expect("nemesis runs")
}

#[test]
#[ignore = "needs FUSE"]
fn faults_by_hand() {
    let mut playground = Playground::new();
    let at = |args: &[&str], what: &str| playground.says(args, what);
    at(&[], "no active faults");
    at(
        &["partition", "n1/n2,n3", "--dry-run"],
        "would target: n1 | n2, n3",
    );
    at(&["status"], "no active faults");
    at(&["partition", "n1/n2,n3"], "observed: n1 -/-> n2: 0 of");
    let matrix = at(&[], "#1 partition n1/n2,n3: n1 | n2, n3");
    assert!(matrix.contains("n1  running   .   x   x\n"), "{matrix}");
    assert!(matrix.contains("n3  running   x  ok   .\n"), "{matrix}");
    at(&["kill", "n3"], "observed: n3 is dead");
    at(&["pause", "n2", "--json"], r#""state":"paused""#);
    at(&["resume", "all"], "observed: n2 is running");
    at(&["restart", "n3"], "observed: n3 is running");
    at(&["undo", "#1"], "undone");
    at(&["links", "n1", "n2", "--delay", "20ms", "--both"], "n1 <-> n2");
    at(&["disk", "n1", "full"], "No space left");
    at(&["power-failure", "n2", "--torn"], "n2: lost 1 directory entries");
    at(&["heal"], "healed: all links work and all nodes are running");
    at(&["status"], "no active faults");

    // A timed fault is undone even though the command that injected it has exited.
    at(
        &["kill", "n1", "--for", "200ms"],
        "undone automatically after 200ms",
    );
    let deadline = Instant::now() + TIMEOUT;
    while !String::from_utf8_lossy(&playground.run(&["status"]).stdout).contains("n1  running") {
        assert!(Instant::now() < deadline, "it is still dead");
    }

    without_doing_it(&playground);
    watched(&playground);

    playground.refuses(&["kill", "n9"], "unknown node n9: the nodes are n1, n2, n3");
    playground.refuses(&["partition", "n1,n2/n2"], "n2 is named twice");
    playground.refuses(&["partition", "leader"], "no node reports a leader");
    playground.refuses(&["clock", "n1", "jump", "--ms", "5"], "nemesis lab --clocks");
    playground.refuses(&["member", "remove", "n1"], "membership");
    playground.refuses(&["undo", "99"], "fault #99 is not active");
    playground.refuses(&["nonsense"], "unrecognized subcommand");
    playground.refuses(&["plan", "--preset", "nonsense"], "gentle, standard, hostile");

    // A plan is either executed, or rejected as a whole before any step starts.
    let plan = |steps: &str| {
        let path = playground.folder.path().join("plan.json");
        let text = format!(r#"{{"seed":1,"length":"2s","steps":[{steps}]}}"#);
        std::fs::write(&path, text).expect("writable");
        path.display().to_string()
    };
    let step = |at: u64, fault: &str| {
        format!(r#"{{"at":"{at}ms","fault":{fault},"lasting":"100ms","recovery":"0s"}}"#)
    };
    let good = [
        step(0, r#"{"fault":"partition","shape":"halves"}"#),
        step(150, r#"{"fault":"kill","target":"one"}"#),
    ];
    let played = at(&["play", &plan(&good.join(","))], "healed: all links work");
    assert!(played.contains("-/->") && played.contains("is dead"), "{played}");
    let bad = [
        good[0].clone(),
        step(
            10,
            r#"{"fault":"clock","target":"one","clock":{"kind":"rate","rate":2.0}}"#,
        ),
        step(20, r#"{"fault":"membership","target":"n1","change":"add"}"#),
        step(30, r#"{"fault":"kill","target":"n9"}"#),
    ];
    let path = plan(&bad.join(","));
    for what in [
        "the plan was not started: 3 of",
        "step 2, clock one: rate x2",
        "step 3, add n1",
        "step 4, kill n9: unknown node n9",
    ] {
        playground.refuses(&["play", &path], what);
    }
    at(&["status"], "no active faults");

    // Start a second nemesis on the same cluster, then kill the lab.
    let again = run_in(
        playground.folder.path(),
        &["lab", "--nodes", "1", "--", "sleep", "1000"],
    );
    let stderr = String::from_utf8_lossy(&again.stderr).into_owned();
    assert!(
        again.status.code() == Some(254) && stderr.contains("another nemesis"),
        "{stderr}"
    );
    playground.says(&["status"], "3 nodes");
    kill(Pid::from_raw(playground.lab.id() as i32), Signal::SIGKILL).expect("our child");
    playground.lab.wait().expect("our child");
    // Poll, because the lab's runner dies a moment after the outer process.
    let deadline = Instant::now() + TIMEOUT;
    while playground.run(&["status"]).status.code() != Some(254) {
        assert!(Instant::now() < deadline, "it still answers");
    }
    playground.refuses(&["status"], "is no longer running");
}

/// With `--dry-run`, every subcommand prints what it would do and changes nothing.
fn without_doing_it(playground: &Playground) {
    let journal = playground.folder.path().join("store/current/nemesis.journal");
    let before = std::fs::read(&journal).expect("a journal");
    for (typed, says) in [
        ("partition n1/n2,n3", "n1 -> n2: cut"),
        ("flap n1/n2,n3", "repeating: fault on for 300ms, off for 300ms"),
        ("links n1 n2 --loss 50%", "n1 -> n2: loss 50%"),
        ("kill n1", "n1: kill"),
        ("pause n1", "n1: pause"),
        ("restart n1", "n1: restart"),
        ("restart all --rolling 2s", "n3: restart after 4s"),
        (
            "crash-loop n2",
            "n2: kill repeatedly: fault on for 500ms, off for 1s",
        ),
        ("power-failure n1 --torn", "n1: power failure, torn writes"),
        ("disk n1 full", "n1: disk full"),
        ("disk n1 error --read 10%", "n1: disk EIO on read 10%"),
        ("disk n1 slow", "n1: disk fsync 100ms slower"),
        ("disk n1 bit-flip", "n1: disk 1 bits flipped"),
        ("damage n1 truncate", "n1: files: 64 bytes off"),
        ("damage n1 bit-flip", "n1: files: 1 bits flipped"),
        ("resume all", "no node is paused"),
        ("heal", "would undo nothing"),
    ] {
        let args: Vec<&str> = typed.split(' ').chain(["--dry-run"]).collect();
        playground.says(&args, says);
    }
    // A dry run of an impossible fault fails with the same error as a real one.
    playground.refuses(&["kill-election", "--dry-run"], "no node reports a leader");
    playground.refuses(&["clock", "n1", "rate", "2", "--dry-run"], "nemesis lab --clocks");
    playground.refuses(&["member", "add", "n1", "--dry-run"], "membership");
    playground.refuses(&["undo", "99", "--dry-run"], "fault #99 is not active");
    playground.refuses(&["lab", "--dry-run", "--", "true"], "not to `lab`");
    assert_eq!(
        std::fs::read(&journal).expect("a journal"),
        before,
        "nothing was done"
    );

    let stdout = playground.says(&["pause", "n2"], "until `nemesis undo ");
    let number = stdout.split(['#', ' ']).nth(1).expect("a number").to_owned();
    playground.says(&["heal", "--dry-run"], &format!("#{number} pause n2"));
    playground.says(&["undo", &number, "--dry-run"], &format!("#{number} pause n2"));
    playground.says(&["resume", "all", "--dry-run"], "currently paused: n2");
    playground.says(&["status"], "n2  paused");
    playground.says(&["undo", &number], "undone");
}

/// `watch` keeps printing the cluster's state as it changes.
fn watched(playground: &Playground) {
    let mut watch = Command::new(env!("CARGO_BIN_EXE_nemesis"))
        .current_dir(playground.folder.path())
        .args(["watch", "--every", "100ms"])
        .stdout(Stdio::piped())
        .spawn()
        .expect("nemesis runs");
    let mut lines = BufReader::new(watch.stdout.take().expect("piped"))
        .lines()
        .map_while(Result::ok);
    let mut until = |what: &str| {
        let seen = lines.find(|line| line.contains(what));
        assert!(seen.is_some(), "watch ended before it showed {what}");
    };
    until("n1  running");
    until("no active faults");
    playground.says(&["kill", "n1"], "n1 is dead");
    until("n1  dead");
    until("kill n1");
    playground.says(&["heal"], "healed");
    until("n1  running");
    watch.kill().expect("our child");
    watch.wait().expect("our child");
}

#[test]
fn without_a_cluster_there_is_nothing_to_break() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let plan = run_in(
        folder.path(),
        &["plan", "--preset", "hostile", "--seed", "7", "--save"],
    );
    assert!(plan.status.success());
    std::fs::write(folder.path().join("plan.json"), &plan.stdout).expect("writable");
    let shown = run_in(folder.path(), &["play", "plan.json", "--dry-run"]);
    assert!(String::from_utf8_lossy(&shown.stdout).starts_with("plan for seed 7, 30s long"));
    std::fs::write(folder.path().join("plan.json"), "{\"seed\":1}").expect("writable");
    assert_eq!(
        run_in(folder.path(), &["play", "plan.json"]).status.code(),
        Some(254)
    );
    assert_eq!(
        run_in(folder.path(), &["--cluster", "nowhere", "heal"])
            .status
            .code(),
        Some(254)
    );
    assert_eq!(run_in(folder.path(), &["--help"]).status.code(), Some(0));
    let misspelt = run_in(folder.path(), &["kill", "n1", "--fro", "3s"]);
    let stderr = String::from_utf8_lossy(&misspelt.stderr).into_owned();
    assert_eq!(misspelt.status.code(), Some(254), "{stderr}");
    assert_eq!(stderr.lines().count(), 1, "{stderr}");
    assert!(stderr.contains("nemesis kill --help"), "{stderr}");
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = run_in(folder.path(), &["completion", shell]);
        let text = String::from_utf8_lossy(&script.stdout).into_owned();
        assert!(script.status.success(), "{shell}");
        for word in ["partition", "crash-loop", "kill-election", "--dry-run"] {
            assert!(
                text.contains(word.trim_start_matches("--")),
                "{shell} knows no {word}"
            );
        }
    }
    assert_eq!(run_in(folder.path(), &["doctor"]).status.code(), Some(0));
}

#[test]
#[ignore = "needs root"]
fn somebody_else_may_not_break_the_cluster() {
    let playground = Playground::new();
    let folder = playground.folder.path();
    let open = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(folder, open).expect("ours");
    // Copy the binary, because the other user may be unable to read our home directory.
    let program = folder.join("program");
    // Copy in a separate process. Otherwise a child started by another test could inherit our open file, and
    // a file that is open for writing cannot be executed.
    let mut copying = Command::new("cp");
    let copied = copying.arg(env!("CARGO_BIN_EXE_nemesis")).arg(&program).status();
    assert!(copied.expect("cp runs").success());
    let output = std::os::unix::process::CommandExt::uid(&mut Command::new(&program), 65534)
        .current_dir("/")
        .arg("--cluster")
        .arg(folder.join("store/current"))
        .arg("heal")
        .output()
        .expect("nemesis runs");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(254), "{stderr}");
    assert!(
        stderr.contains("permission") || stderr.contains("Permission"),
        "{stderr}"
    );
    assert_eq!(stderr.trim().lines().count(), 1, "{stderr}");
    playground.says(&["status"], "no active faults");
}

#[test]
fn lab_refuses_the_users_files_in_its_folder() {
    for name in ["control.sock", "nemesis.journal"] {
        for is_link in [false, true] {
            let folder = tempfile::tempdir().expect("a folder");
            let path = folder.path().join(name);
            if is_link {
                std::os::unix::fs::symlink("elsewhere", &path).expect("linked");
            }
            std::fs::write(&path, "my notes").expect("written");
            let output = run_in(
                folder.path(),
                &["lab", "--nodes", "1", "--dir", ".", "--", "sleep", "100"],
            );
            let errors = String::from_utf8_lossy(&output.stderr);
            assert!(errors.contains(&format!("{name} is in the way")), "{errors}");
            assert_eq!(output.status.code(), Some(254));
            assert_eq!(std::fs::read_to_string(&path).expect("kept"), "my notes");
        }
    }
}
