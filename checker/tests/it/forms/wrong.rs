//! Common user mistakes: files that are not histories, options that do not apply, and unusable output paths. Every
//! command reports these in one line and exits with 254.

use std::fs;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{checker, own, text};

/// Every command that reads a history, with its required arguments.
const READING: [&[&str]; 13] = [
    &["check"],
    &["check", "--stream"],
    &["check", "--checker", "sequential"],
    &["check", "--checker", "stale-bound"],
    &["check", "-c", "linearizable", "--json"],
    &["explain"],
    &["minimize"],
    &["render", "-o", "-"],
    &["convert", "--to", "edn"],
    &["cut", "--to", "1"],
    &["stats"],
    &["follow", "--idle", "0"],
    &["verify-proof", "RESULTS"],
];

#[test]
fn a_file_that_is_no_history_is_one_line_and_254() {
    let folder = tempfile::tempdir().expect("a folder");
    let place = |name: &str| folder.path().join(name).display().to_string();
    let put = |name: &str, bytes: &[u8]| {
        fs::write(place(name), bytes).expect("a file");
        place(name)
    };
    let history = fs::read(own("stale-read.jsonl")).expect("a history");
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
    packer.write_all(&history).expect("memory");
    let packed = packer.finish().expect("memory");
    let results = put(
        "results.json",
        &checker(&["check", "--json", &own("stale-read.jsonl")]).stdout,
    );
    for (file, why) in [
        (place("missing.jsonl"), "No such file"),
        (folder.path().display().to_string(), "directory"),
        (put("cut.gz", &packed[..packed.len() / 2]), ""),
        (put("garbage", b"\x7fELF\x02\x01\x00garbage\n"), ""),
        (put("words.txt", b"what is this?\n"), ""),
        (put("page.html", b"<html></html>\n"), ""),
        (put("empty-object.json", b"{}\n"), ""),
    ] {
        for command in READING {
            let command: Vec<&str> = command
                .iter()
                .map(|&word| if word == "RESULTS" { &*results } else { word })
                .collect();
            let output = checker(&[&command[..], &[&file]].concat());
            let stderr = text(&output.stderr);
            assert_eq!(output.status.code(), Some(254), "{command:?} {file}: {output:?}");
            assert_eq!(stderr.lines().count(), 1, "{command:?}: {stderr}");
            assert!(
                stderr.starts_with(&format!("checker: {file}")) && stderr.contains(why),
                "{command:?}: {stderr}"
            );
            assert!(output.stdout.is_empty(), "{command:?} {file}: {output:?}");
        }
    }
}

/// A history without operations is valid and has no violation to show. An empty file is not a history.
#[test]
fn a_header_alone_is_an_empty_history() {
    let folder = tempfile::tempdir().expect("a folder");
    let empty = folder.path().join("empty.jsonl").display().to_string();
    fs::write(&empty, "").expect("a file");
    for command in READING {
        let output = checker(&[command, &[&empty]].concat());
        assert_eq!(output.status.code(), Some(254), "{command:?}: {output:?}");
    }
    fs::write(&empty, "{\"ordeal\":1,\"model\":\"kv\"}\n").expect("a file");
    for command in READING {
        let expected = match command {
            ["cut", ..] => 254,
            ["verify-proof", ..] => continue,
            ["check" | "minimize" | "explain" | "follow", ..] => 2,
            _ => 0,
        };
        let output = checker(&[command, &[&empty]].concat());
        assert_eq!(output.status.code(), Some(expected), "{command:?}: {output:?}");
    }
}

#[test]
fn a_bad_file_among_good_ones_hides_nothing() {
    let (legal, illegal) = (own("touching-intervals.jsonl"), own("stale-read.jsonl"));
    let output = checker(&["check", "-q", &legal, "/no/such/file", &illegal]);
    assert_eq!(output.status.code(), Some(254), "{output:?}");
    assert_eq!(
        text(&output.stdout),
        format!("legal\t{legal}\nillegal\t{illegal}\n")
    );
    let errors = text(&output.stderr)
        .lines()
        .filter(|line| !line.starts_with("warning: "));
    assert_eq!(errors.count(), 1, "{output:?}");
}

#[test]
fn an_output_that_leads_nowhere_is_bad_input() {
    let stale = own("stale-read.jsonl");
    for output in ["/no/such/folder/x.edn", "/"] {
        for command in [
            &["check", "-q", "-o", output, &stale][..],
            &["explain", "-o", output, &stale],
            &["minimize", "-o", output, &stale],
            &["render", "-o", output, &stale],
            &["stats", "-o", output, &stale],
            &["convert", "--to", "edn", &stale, output],
            &["cut", "--to", "100", &stale, output],
            &["generate", output],
        ] {
            let run = checker(command);
            assert_eq!(run.status.code(), Some(254), "{command:?}: {run:?}");
            let stderr = text(&run.stderr);
            assert!(
                stderr.starts_with(&format!("checker: {output}: ")) && stderr.lines().count() == 1,
                "{command:?}: {stderr}"
            );
        }
    }
}

/// A recorded history cannot be reproduced, so overwriting it would lose it for good.
#[test]
fn no_command_writes_over_the_history_that_it_reads() {
    let folder = tempfile::tempdir().expect("a folder");
    let place = folder.path().join("history.jsonl");
    let history = fs::read(own("stale-read.jsonl")).expect("a history");
    fs::write(&place, &history).expect("a file");
    let other = folder.path().join("link.jsonl");
    std::os::unix::fs::symlink(&place, &other).expect("a link");
    let (place, other) = (place.display().to_string(), other.display().to_string());
    for command in [
        &["check", "-o", &other, &place][..],
        &["explain", "-o", &other, &place],
        &["minimize", "-o", &place, &place],
        &["render", "-o", &place, &place],
        &["stats", "-o", &place, &place],
        &["convert", &place, &place],
        &["cut", "--to", "100", &other, &place],
    ] {
        let run = checker(command);
        assert_eq!(run.status.code(), Some(254), "{command:?}: {run:?}");
        assert!(
            text(&run.stderr).contains("would overwrite the history"),
            "{run:?}"
        );
        assert!(fs::read(&place).expect("there") == history, "{command:?}");
    }
}

/// Waits for a condition, with a timeout that allows for a busy machine.
fn wait(what: &str, is_so: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < Duration::from_secs(60), "{what}");
        thread::sleep(Duration::from_millis(5));
    }
}

fn interrupt(child: &Child) {
    let pid = i32::try_from(child.id()).expect("a process");
    kill(Pid::from_raw(pid), Signal::SIGINT).expect("it is there");
}

#[test]
fn an_interrupted_follow_reports_what_is_known() {
    let folder = tempfile::tempdir().expect("a folder");
    let place = folder.path().join("growing.jsonl");
    let lines = fs::read_to_string(own("stale-read.jsonl")).expect("a history");
    // The first lines are valid.
    let begun: String = lines.split_inclusive('\n').take(3).collect();
    fs::write(&place, begun).expect("a file");
    let mut follow = Command::new(env!("CARGO_BIN_EXE_checker"))
        .args(["follow", "--idle", "86400"])
        .arg(&place)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the command runs");
    // The signal mask in /proc shows whether the process has started to handle Ctrl-C.
    let looks_out = || {
        let status = fs::read_to_string(format!("/proc/{}/status", follow.id())).expect("it runs");
        let blocked = status.lines().find_map(|line| line.strip_prefix("SigBlk:"));
        let blocked = u64::from_str_radix(blocked.expect("a mask").trim(), 16).expect("a mask");
        blocked & 1 << (Signal::SIGINT as u64 - 1) != 0
    };
    wait("it never looked out for Ctrl-C", looks_out);
    interrupt(&follow);
    let mut stderr = String::new();
    let mut stdout = String::new();
    let (out, error) = (follow.stdout.take(), follow.stderr.take());
    out.expect("piped").read_to_string(&mut stdout).expect("text");
    error.expect("piped").read_to_string(&mut stderr).expect("text");
    assert_eq!(follow.wait().expect("it ends").code(), Some(2), "{stderr}");
    assert_eq!(stdout, format!("unknown\t{}\n", place.display()));
    assert!(
        stderr.contains("stopped before a verdict was reached"),
        "{stderr}"
    );
}

/// A detected violation is reported even if the user interrupts its explanation.
#[test]
fn an_interrupted_explanation_still_reports_the_violation() {
    let folder = tempfile::tempdir().expect("a folder");
    let place = folder.path().join("long.jsonl");
    let path = place.display().to_string();
    let made = checker(&[
        "generate",
        "--operations",
        "20000",
        "--bug",
        "stale-reads",
        "--share",
        "0.0005",
        &path,
    ]);
    assert_eq!(made.status.code(), Some(0), "{made:?}");
    let mut follow = Command::new(env!("CARGO_BIN_EXE_checker"))
        .args(["follow", &path])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the command runs");
    // The thread names in /proc show whether the explanation has started.
    let explains = || {
        let threads = fs::read_dir(format!("/proc/{}/task", follow.id())).expect("it runs");
        let mut names =
            threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("comm")).ok());
        names.any(|name| name.trim() == "explaining")
    };
    wait("it never noticed the violation", explains);
    interrupt(&follow);
    let (mut stdout, mut stderr) = (String::new(), String::new());
    let (out, error) = (follow.stdout.take(), follow.stderr.take());
    out.expect("piped").read_to_string(&mut stdout).expect("text");
    error.expect("piped").read_to_string(&mut stderr).expect("text");
    assert_eq!(follow.wait().expect("it ends").code(), Some(1), "{stderr}");
    assert_eq!(stdout, format!("illegal\t{path}\n"));
    assert!(stderr.starts_with(&format!("{path}: ")), "{stderr}");
}

/// An interrupted command leaves the directory unchanged.
#[test]
fn nothing_is_left_of_what_was_interrupted() {
    let folder = tempfile::tempdir().expect("a folder");
    let place = folder.path().join("endless.jsonl");
    fs::write(&place, "as it was").expect("a file");
    // Tests run in the background may have SIGINT ignored, and child processes inherit that.
    let mut child = Command::new("env")
        .args(["--default-signal=INT", env!("CARGO_BIN_EXE_checker")])
        .args(["generate", "--operations", "1000000000000"])
        .arg(&place)
        .spawn()
        .expect("the command runs");
    let descriptors = format!("/proc/{}/fd", child.id());
    let writes_there = || {
        let open = fs::read_dir(&descriptors).expect("it runs");
        let mut open = open.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        open.any(|file| file.starts_with(folder.path()))
    };
    wait("it never wrote", writes_there);
    let nameless = names(folder.path()) == ["endless.jsonl"];
    interrupt(&child);
    assert_eq!(child.wait().expect("it ends").code(), None, "by the signal");
    assert_eq!(fs::read_to_string(&place).expect("there"), "as it was");
    // Not every file system supports unnamed files.
    if nameless {
        assert_eq!(names(folder.path()), ["endless.jsonl"]);
    }
}

fn names(folder: &Path) -> Vec<String> {
    let all = fs::read_dir(folder).expect("a folder");
    let names = all.map(|entry| entry.expect("an entry").file_name());
    names.map(|name| name.to_string_lossy().into_owned()).collect()
}
