//! Tests of `kvnode client`: its prompt, completion and history on a terminal, and its non-interactive forms.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use crate::harness::{Cluster, eventually};
use crate::restored::{kvnode, succeeded, text};

/// A client on a pseudo-terminal, which `script` (of bsdutils, part of every Debian) makes.
struct Terminal {
    child: Child,
    keys: Option<ChildStdin>,
    shown: Arc<Mutex<Vec<u8>>>,
    /// The bytes of output already examined.
    seen: usize,
}

impl Terminal {
    /// Starts a client that saves its history under `home`.
    fn open(url: &str, home: &Path) -> Terminal {
        let mut child = Command::new("script")
            .args(["--quiet", "--flush", "--return", "--command"])
            .arg(format!(
                "exec {} client --urls {url}",
                env!("CARGO_BIN_EXE_kvnode")
            ))
            .arg("/dev/null")
            .env("TERM", "xterm")
            .env("XDG_STATE_HOME", home)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("script starts: it is in the package bsdutils");
        let shown = Arc::new(Mutex::new(Vec::new()));
        let (mut screen, into) = (child.stdout.take().expect("its output"), shown.clone());
        std::thread::spawn(move || {
            let mut piece = [0; 1024];
            while let Ok(count @ 1..) = screen.read(&mut piece) {
                into.lock()
                    .expect("the screen")
                    .extend_from_slice(&piece[..count]);
            }
        });
        let keys = child.stdin.take();
        Terminal {
            child,
            keys,
            shown,
            seen: 0,
        }
    }

    fn press(&mut self, keys: &str) {
        let to = self.keys.as_mut().expect("the terminal is open");
        to.write_all(keys.as_bytes())
            .and_then(|()| to.flush())
            .expect("the keys are taken");
    }

    /// Waits for `want` in the new output, and returns the output up to and including it.
    fn shows(&mut self, want: &str) -> String {
        let (shown, seen) = (self.shown.clone(), self.seen);
        let output = eventually(want, move || {
            let all = shown.lock().expect("the screen");
            let new = text(&all[seen..]);
            let at = new.find(want)?;
            Some(new[..at + want.len()].to_owned())
        });
        self.seen += output.len();
        output
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "--- the screen\n{}",
                text(&self.shown.lock().expect("the screen"))
            );
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

const UP: &str = "\x1b[A";

#[test]
fn a_person_has_a_prompt_completion_and_history() {
    let cluster = Cluster::started(1, &[]);
    let url = format!("http://{}", cluster.http(1));
    let home = tempfile::tempdir().expect("a folder");
    let mut terminal = Terminal::open(&url, home.path());
    terminal.shows("kvnode> ");
    // The first word is completed, and the line is sent as it then stands.
    terminal.press("app\t");
    terminal.shows("append ");
    terminal.press("k \"a b\"\r");
    terminal.shows("\"ok\": true");
    terminal.shows("kvnode> ");
    assert_eq!(cluster.get(1, "/get?key=k").json()["value"], "a b");
    terminal.press("get k\r");
    terminal.shows("\na b\r\n");
    terminal.shows("kvnode> ");
    // Go back two lines in the history, to the append, and run it again.
    terminal.press(&format!("{UP}{UP}"));
    terminal.shows("append k \"a b\"");
    terminal.press("\r");
    terminal.shows("\"ok\": true");
    terminal.shows("kvnode> ");
    assert_eq!(cluster.get(1, "/get?key=k").json()["value"], "a ba b");
    // Neither an invalid command nor Ctrl-C ends the session.
    terminal.press("fly k\r");
    terminal.shows("unknown command or wrong arguments for 'fly'");
    terminal.shows("kvnode> ");
    terminal.press("set k=lost\x03");
    terminal.shows("kvnode> ");
    terminal.press("status\r");
    terminal.shows("\"role\": \"leader\"");
    terminal.shows("kvnode> ");
    assert_eq!(cluster.get(1, "/get?key=k").json()["value"], "a ba b");
    // A watch goes on until Ctrl-C, and then there is the prompt again.
    terminal.press("watch w\r");
    let shown = terminal.shown.clone();
    eventually("a change is shown", || {
        assert_eq!(cluster.get(1, "/set?key=w&value=1").status, 200);
        text(&shown.lock().expect("the screen"))
            .contains("\"key\":\"w\"")
            .then_some(())
    });
    terminal.press("\x03");
    terminal.shows("kvnode> ");
    terminal.press("get w\r");
    terminal.shows("\n1\r\n");
    terminal.shows("kvnode> ");
    terminal.press(" set k=secret\r");
    terminal.shows("\"ok\": true");
    terminal.shows("kvnode> ");
    terminal.press("\x04");
    let status = eventually("the client ends", || {
        terminal.child.try_wait().expect("its status")
    });
    assert!(status.success(), "{status}");
    // The history persists, except for the line that began with a space, and only its owner can read it.
    let history = home.path().join("kvnode/history");
    let kept = kvnode::env::fs::read_if_there(&history).expect("it reads");
    assert!(!text(&kept.expect("a file")).contains("secret"));
    let mode = kvnode::env::fs::open(&history)
        .and_then(|file| file.metadata())
        .expect("its mode")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    let mut terminal = Terminal::open(&url, home.path());
    terminal.shows("kvnode> ");
    terminal.press(UP);
    terminal.shows("get w");
}

#[test]
fn piped_lines_are_stored_as_typed_and_a_failure_sets_the_exit_code() {
    let cluster = Cluster::started(1, &[]);
    let url = format!("http://{}", cluster.http(1));
    let piped = |flags: &[&str], input: &str| {
        let mut client = Command::new(env!("CARGO_BIN_EXE_kvnode"))
            .args(["client", "--urls", &url])
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        client.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        client.wait_with_output().unwrap()
    };
    let json = succeeded(&piped(
        &[],
        "set j={\"a\":\"b\"}\r\n\nset greeting=hello world\nget greeting",
    ));
    assert!(json.contains("\"value\": \"hello world\""), "{json}");
    let raw = succeeded(&piped(&["--raw"], "get j\nget greeting\n"));
    assert_eq!(raw, "{\"a\":\"b\"}\nhello world\n");
    for failing in ["fly", "cas j old new", "get missing"] {
        let output = piped(&[], &format!("help\n{failing}\nget j --raw\n"));
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(text(&output.stderr).starts_with("kvnode: line 2: "), "{output:?}");
        assert!(text(&output.stdout).ends_with("{\"a\":\"b\"}\n"), "{output:?}");
    }
    let once = |words: &[&str]| kvnode(&[&["client", "--urls", &url][..], words].concat(), &[]);
    assert_eq!(succeeded(&once(&["--raw", "get", "greeting"])), "hello world\n");
    assert_eq!(succeeded(&once(&["get", "greeting", "--raw"])), "hello world\n");
    let missing = once(&["--raw", "get", "missing"]);
    assert_eq!((missing.status.code(), &missing.stdout[..]), (Some(1), &b""[..]));
}

/// The forms not tested elsewhere, each in its own process.
#[test]
fn one_line_needs_no_terminal() {
    let cluster = Cluster::started(1, &[]);
    let url = format!("http://{}", cluster.http(1));
    let ask = |words: &[&str]| -> Value {
        let stdout = succeeded(&kvnode(&[&["client", "--urls", &url][..], words].concat(), &[]));
        serde_json::from_str(&stdout).unwrap_or_else(|error| panic!("{words:?}: {error}: {stdout}"))
    };
    assert_eq!(ask(&["cas", "k", "-", "first"])["ok"], true);
    assert_eq!(ask(&["set", "k=second"])["ok"], true);
    assert_eq!(ask(&["get", "k"])["value"], "second");
    assert_eq!(ask(&["scan", "k"])["entries"][0]["key"], "k");
    assert_eq!(ask(&["status"])["node"], "n1");
    assert_eq!(ask(&["members"])["leader"], "n1");
    assert_eq!(ask(&["delete", "k"])["ok"], true);
    let gone = kvnode(&["client", "--urls", &url, "get", "k"], &[]);
    assert_eq!(gone.status.code(), Some(1), "{gone:?}");
    let help = kvnode(&["client", "--urls", &url, "help"], &[]);
    assert!(text(&help.stdout).contains("cas K OLD NEW"), "{help:?}");

    let mut watch = Command::new(env!("CARGO_BIN_EXE_kvnode"))
        .args(["client", "--urls", &url, "watch", "w"])
        .stdout(Stdio::piped())
        .spawn()
        .expect("kvnode starts");
    let mut events = watch.stdout.take().expect("its output");
    let reader = std::thread::spawn(move || {
        let (mut line, mut byte) = (Vec::new(), [0]);
        while !line.ends_with(b"\n") && events.read(&mut byte).is_ok_and(|count| count == 1) {
            line.push(byte[0]);
        }
        text(&line)
    });
    // The watch starts only once the node receives it, so an early change may be missed.
    eventually("a change is told", || {
        assert_eq!(cluster.get(1, "/set?key=w&value=1").status, 200);
        reader.is_finished().then_some(())
    });
    let _ = watch.kill();
    let _ = watch.wait();
    let event: Value = serde_json::from_str(&reader.join().expect("a line")).expect("JSON");
    assert_eq!(event["changes"][0]["key"], "w", "{event}");
}

/// A watcher sees every change exactly once, even though its node is killed.
#[test]
fn a_watch_goes_on_at_another_node() {
    let mut cluster = Cluster::started(3, &[]);
    let urls: Vec<String> = cluster
        .numbers()
        .map(|node| format!("http://{}", cluster.http(node)))
        .collect();
    let mut watch = Command::new(env!("CARGO_BIN_EXE_kvnode"))
        .args(["client", "--urls", &urls.join(","), "watch", "w"])
        .stdout(Stdio::piped())
        .spawn()
        .expect("kvnode starts");
    let mut events = watch.stdout.take().expect("its output");
    let received = Arc::new(Mutex::new(Vec::new()));
    let into = received.clone();
    std::thread::spawn(move || {
        let mut piece = [0; 1024];
        while let Ok(count @ 1..) = events.read(&mut piece) {
            into.lock().expect("events").extend_from_slice(&piece[..count]);
        }
    });
    let events_for = |key: &str| {
        text(&received.lock().expect("events"))
            .matches(&format!("\"{key}\""))
            .count()
    };
    let mut number = 0;
    // Each write has its own idempotency key, so that a retry is not applied twice.
    let mut write = |cluster: &Cluster, key: &str| {
        number += 1;
        let (name, set) = (format!("writer:{number}"), json!({ "key": key, "value": "1" }));
        eventually("a write", || {
            (cluster.post_named(2, "/set", &name, &set).status == 200).then_some(())
        });
    };
    // The watch starts only once the node receives it, so an early change may be missed.
    eventually("it watches", || {
        write(&cluster, "w-first");
        (events_for("w-first") > 0).then_some(())
    });
    write(&cluster, "w-before");
    eventually("a change at the first node", || {
        (events_for("w-before") == 1).then_some(())
    });
    cluster.kill(1);
    for n in 0..20 {
        write(&cluster, &format!("w-{n}-after"));
    }
    eventually("the last change", || (events_for("w-19-after") > 0).then_some(()));
    for n in 0..20 {
        assert_eq!(events_for(&format!("w-{n}-after")), 1, "{n}");
    }
    assert_eq!(events_for("w-before"), 1);
    let _ = watch.kill();
    let _ = watch.wait();
}

/// With standard output and standard error closed, as in `kvnode ... | head -1`, a command still does its
/// work, and exits silently with its usual code.
#[test]
fn commands_tolerate_closed_output_pipes() {
    let mut cluster = Cluster::started(1, &[]);
    let url = format!("http://{}", cluster.http(1));
    let folder = tempfile::tempdir().unwrap();
    let place = format!("file://{}", folder.path().display());
    let unread = |words: &[&str]| -> Child {
        let closed = || {
            let (reader, writer) = std::io::pipe().expect("a pipe");
            drop(reader);
            Stdio::from(writer)
        };
        Command::new(env!("CARGO_BIN_EXE_kvnode"))
            .args(words)
            .stdin(Stdio::null())
            .stdout(closed())
            .stderr(closed())
            .spawn()
            .expect("kvnode starts")
    };
    let ends = |words: &[&str], code: i32| {
        let status = unread(words).wait().expect("its status");
        assert_eq!(status.code(), Some(code), "{words:?}: {status}");
    };
    ends(&["client", "--urls", &url, "set", "k=v"], 0);
    assert_eq!(cluster.get(1, "/get?key=k").json()["value"], "v");
    ends(&["client", "--urls", &url, "get", "nothing"], 1);
    ends(&["client", "help"], 0);
    ends(&["client", "fly"], 254);
    ends(&["admin", "--urls", &url, "members"], 0);
    ends(&["backup", "--to", &place, "--urls", &url], 0);
    ends(&["backup", "list", &place], 0);
    ends(&["backup", "verify", &place], 0);
    ends(&["backup", "list", "nowhere"], 254);
    ends(&["token", "read"], 0);
    ends(&["--dev", "--check-config"], 0);
    ends(&["--help"], 0);
    // Long-running commands stop early.
    ends(&["bench", "--figure", "steady"], 0);
    let mut watch = unread(&["client", "--urls", &url, "watch"]);
    let status = eventually("the watch ends with the first change that nobody reads", || {
        assert_eq!(cluster.get(1, "/set?key=w&value=1").status, 200);
        watch.try_wait().expect("its status")
    });
    assert!(status.success(), "{status}");
    // A node keeps serving even though its output is closed.
    let port = || kvnode::env::net::free_port(0).expect("a free port");
    let (http, data) = (port(), folder.path().join("data"));
    let data = data.to_str().expect("a path of UTF-8");
    let spec = format!("n1=127.0.0.1:{http}:{}", port());
    let mut node = unread(&["--node", "n1", "--cluster", &spec, "--data-dir", data]);
    let url = format!("http://127.0.0.1:{http}");
    eventually("it serves although nobody reads its log", || {
        let output = kvnode(&["client", "--urls", &url, "set", "k=v"], &[]);
        output.status.success().then_some(())
    });
    cluster.kill(1);
    let data = cluster.data(1);
    ends(&["inspect", data.to_str().expect("a path of UTF-8")], 0);
    ends(&["inspect", "/nowhere"], 254);
    let _ = node.kill();
    let _ = node.wait();
}
