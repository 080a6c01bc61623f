//! Tests of a node on a failing disk. If the Nth fsync fails, the node stops with an error, and its
//! acknowledged writes survive a restart on a working disk. If the disk is full at startup, the node waits
//! for space. If the leader's disk hangs, another node takes over.
//!
//! With the argument `node`, this program runs the production node on a failing
//! [`Disk`](kvnode::env::fs::Disk). Without it, the program runs the tests.

mod disk;
mod follower;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::{Args, FromArgMatches, ValueEnum};
use kvnode::cli::NodeArgs;
use kvnode::env::fs;
use kvnode::raft::hooks::Seams;
use kvnode::run::End;
use libtest_mimic::{Arguments, Trial};

use disk::{FailingDisk, Failure, HANGS};

/// How long anything that must happen may take on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The highest fsync number to fail. The first few fsyncs belong to startup, and each later one to a write.
const LAST: u64 = 16;
/// Flags for a snapshot every few writes, with no log kept behind it.
const SNAPSHOTS: [&str; 4] = ["--snapshot-every", "5", "--log-keep", "0"];
/// Writes before the test gives up waiting for the disk to fail.
const WRITES: u64 = 200;

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1).peekable();
    if arguments.next_if(|first| first == "node").is_some() {
        let failure = arguments
            .next()
            .and_then(|name| Failure::from_str(&name, true).ok())
            .expect("how the disk fails");
        let number = arguments
            .next()
            .and_then(|text| text.parse().ok())
            .expect("when, or how often");
        return node(FailingDisk::new(failure, number), arguments.collect());
    }
    let tests: [(&str, fn()); 5] = [
        ("a_failed_fsync_stops_the_node", failed_fsyncs_stop_the_node),
        (
            "a_start_waits_for_room_on_the_disk",
            a_start_waits_for_room_on_the_disk,
        ),
        ("another_leads_when_a_disk_hangs", another_leads_when_a_disk_hangs),
        (
            "a_snapshot_is_acknowledged_only_once_the_log_is_flushed",
            follower::a_snapshot_is_acknowledged_only_once_the_log_is_flushed,
        ),
        (
            "a_heartbeat_waits_only_for_the_entry_that_it_names",
            follower::a_heartbeat_waits_only_for_the_entry_that_it_names,
        ),
    ];
    let trials = tests.map(|(name, test)| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    });
    libtest_mimic::run(&Arguments::from_args(), trials.into()).exit_code()
}

fn node(disk: FailingDisk, flags: Vec<String>) -> ExitCode {
    let flags = std::iter::once("kvnode".to_owned()).chain(flags);
    let matches = NodeArgs::augment_args(clap::Command::new("kvnode")).get_matches_from(flags);
    let node = NodeArgs::from_arg_matches(&matches).expect("flags of a node");
    let plan = node.plan(&matches).expect("settings of a node");
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .init();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let node = kvnode::run::run(
        plan.config,
        Arc::new(disk),
        Seams::default(),
        std::convert::identity,
        |_| {},
    );
    match runtime
        .block_on(async { tokio::spawn(node).await })
        .expect("no panic")
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(end) => {
            eprintln!("kvnode: {end}");
            ExitCode::from(if matches!(end, End::Input(_)) { 254 } else { 255 })
        }
    }
}

/// Where a node is, and how it is started.
struct Place {
    folder: tempfile::TempDir,
    http: SocketAddr,
    raft: SocketAddr,
    flags: Vec<String>,
}

impl Place {
    /// A place for a single-node cluster.
    fn free() -> Place {
        let [place] = Place::cluster();
        place
    }

    /// Places for the nodes `n1`, `n2` and so on of one cluster.
    fn cluster<const N: usize>() -> [Place; N] {
        let ports = [(); N].map(|()| [0; 2].map(|_| kvnode::env::net::free_port(0).expect("a free port")));
        let nodes = ports.iter().zip(1..);
        let nodes = nodes.map(|([http, raft], number)| format!("n{number}=127.0.0.1:{http}:{raft}"));
        let cluster = nodes.collect::<Vec<_>>().join(",");
        let mut number = 0;
        ports.map(|[http, raft]| {
            number += 1;
            let folder = tempfile::tempdir().expect("a temporary folder");
            let (node, data) = (
                format!("n{number}"),
                folder.path().join("data").display().to_string(),
            );
            let flags = ["--node", &node, "--cluster", &cluster, "--data-dir", &data].map(str::to_owned);
            Place {
                folder,
                http: SocketAddr::from(([127, 0, 0, 1], http)),
                raft: SocketAddr::from(([127, 0, 0, 1], raft)),
                flags: flags.to_vec(),
            }
        })
    }

    /// Starts a node here on a disk that fails with `failure`. `number` is the N in that failure's description.
    fn start(&self, failure: Failure, number: u64) -> Running {
        let own = std::env::current_exe().expect("this program");
        let name = failure.to_possible_value().expect("a name").get_name().to_owned();
        let log = fs::create(&self.log()).expect("a log");
        let mut command = Command::new(own);
        command
            .args(["node", &name, &number.to_string()])
            .args(&self.flags);
        command.current_dir(self.folder.path()).stderr(log);
        Running(command.spawn().expect("the node starts"))
    }

    fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }

    /// The node's log output.
    fn log_text(&self) -> String {
        let log = fs::read_if_there(&self.log()).expect("a log");
        String::from_utf8_lossy(&log.unwrap_or_default()).into_owned()
    }
}

/// A node started on a full disk logs that it is waiting, and comes up once there is space.
fn a_start_waits_for_room_on_the_disk() {
    let place = Place::free();
    let mut node = place.start(Failure::Full, 2);
    eventually("the node is up", || {
        assert_eq!(
            node.0.try_wait().expect("its status"),
            None,
            "{}",
            place.log_text()
        );
        get(place.http, "/set?key=k&value=v").filter(|(status, _)| *status == 200)
    });
    let log_text = place.log_text();
    assert_eq!(
        log_text.matches("waiting for free space before starting").count(),
        1,
        "{log_text}"
    );
}

/// A leader with a hung disk keeps sending heartbeats and the followers commit without it, so no election
/// would replace it.
fn another_leads_when_a_disk_hangs() {
    let places: [Place; 3] = Place::cluster();
    let _nodes = places.each_ref().map(|place| place.start(Failure::Hang, 0));
    let leader = |asked: &Place| {
        let (_, body) = get(asked.http, "/status").filter(|(status, _)| *status == 200)?;
        let status: serde_json::Value = serde_json::from_str(&body).ok()?;
        let name = status["leader"].as_str()?.strip_prefix('n')?;
        Some(name.parse::<usize>().expect("a number") - 1)
    };
    eventually("somebody leads, and writes go on", || {
        get(places[0].http, "/set?key=k&value=0").filter(|(status, _)| *status == 200)
    });
    let first = eventually("the leader is known", || leader(&places[0]));
    fs::create(&places[first].folder.path().join(HANGS)).expect("a file");
    let other = &places[(first + 1) % places.len()];
    let next = eventually("another leads", || {
        let _ = get(other.http, "/set?key=k&value=1");
        leader(other).filter(|next| *next != first)
    });
    let log_text = places[first].log_text();
    assert!(
        log_text.contains("transferring leadership"),
        "n{} leads: {log_text}",
        next + 1
    );
}

fn failed_fsyncs_stop_the_node() {
    let stopped = (1..=LAST)
        .filter(|&fails_at| a_failed_fsync_stops_the_node(fails_at, &[]) == 255)
        .count();
    assert!(stopped > 5, "only {stopped} nodes ran before their disk failed");
    // Repeat with frequent snapshots, each of which purges the log.
    for fails_at in (12..=60).step_by(8) {
        a_failed_fsync_stops_the_node(fails_at, &SNAPSHOTS);
    }
}

/// Runs one node, and returns its exit code.
fn a_failed_fsync_stops_the_node(fails_at: u64, more: &[&str]) -> i32 {
    let mut place = Place::free();
    place.flags.extend(more.iter().map(ToString::to_string));
    let mut failing = place.start(Failure::Fsync, fails_at);
    let mut acknowledged = Vec::new();
    let code = eventually("the node stops", || {
        let number = acknowledged.last().map_or(0, |last| last + 1);
        assert!(
            number < WRITES,
            "fsync {fails_at} failed and {number} writes were acknowledged"
        );
        let set = format!("/set?key=k{number}&value={number}");
        if get(place.http, &set).is_some_and(|(status, _)| status == 200) {
            acknowledged.push(number);
        }
        failing.0.try_wait().expect("its status")
    });
    let log_text = place.log_text();
    let mut messages = log_text.lines().filter(|line| line.starts_with("kvnode: "));
    assert!(
        messages.any(|line| line.contains("the disk gave up")),
        "fsync {fails_at}: {log_text}"
    );

    let mut healthy = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    healthy.args(&place.flags).stderr(Stdio::null());
    let _healthy = Running(healthy.spawn().expect("kvnode starts"));
    eventually("the node is back", || {
        get(place.http, "/ready").filter(|(status, _)| *status == 200)
    });
    for number in &acknowledged {
        let (status, body) = get(place.http, &format!("/get?key=k{number}&raw=1")).expect("an answer");
        assert_eq!(
            (status, body),
            (200, number.to_string()),
            "fsync {fails_at}: k{number}"
        );
    }
    code.code().expect("it was not killed")
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[expect(clippy::disallowed_methods, reason = "the tests are the outside world")]
fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(Instant::now() < deadline, "{what}: not within {TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Status and body of an answer, if there is one.
#[expect(clippy::disallowed_methods, reason = "the tests are the outside world")]
fn get(from: SocketAddr, target: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(from).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    let request = format!("GET {target} HTTP/1.1\r\nhost: {from}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
