//! Nodes that are cut off or down: what their watches and their peers' logs say.

use std::io::BufRead;
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use crate::features::watch;
use crate::harness::{Cluster, TIMEOUT, eventually, now, read};
use crate::partition::Links;

/// Timeouts that are long enough for a busy machine, even with the proxies in between.
const TIMINGS: &[&str] = &[
    "--heartbeat-ms",
    "200",
    "--election-min-ms",
    "500",
    "--election-max-ms",
    "700",
];

/// Sets a key exactly once, even across leader changes, and returns the index.
fn set(cluster: &Cluster, node: usize, key: &str, number: u64) -> u64 {
    let body = json!({ "key": key, "value": number.to_string() });
    eventually("a write", || {
        let answer = cluster.post_named(node, "/set", &format!("{key}:{number}"), &body);
        answer.json()["index"].as_u64().filter(|_| answer.status == 200)
    })
}

/// Reads a watch to its end, which must be an error event; returns the event's id.
fn error_event(stream: impl BufRead) -> u64 {
    let deadline = now() + TIMEOUT;
    let mut lines = stream.lines().map(|line| line.expect("a line"));
    while lines.next().expect("an error before the end") != "event: error" {
        assert!(now() < deadline, "the watch keeps going");
    }
    let mut field = |name: &str| lines.next().unwrap().strip_prefix(name).expect(name).to_owned();
    let (id, data) = (field("id: "), field("data:"));
    assert_eq!(
        serde_json::from_str::<Value>(&data).unwrap()["error"],
        "no_leader"
    );
    assert!(lines.any(|line| line == "0"), "the last chunk follows");
    id.parse().expect("an index")
}

/// The follower in the minority keeps hearing from its leader, so it notices the partition only by asking a quorum.
#[test]
fn watches_end_with_an_error_on_the_minority_side() {
    let (cluster, links) = Links::cluster(5, TIMINGS);
    let before = set(&cluster, 1, "k", 1);
    let leader = cluster.leader();
    let minority = [leader, leader % 5 + 1];
    let majority = (leader + 1) % 5 + 1;
    let watches = minority.map(|node| watch(&cluster, node, "/watch?key=k"));
    links.isolate(&minority);
    let after = set(&cluster, majority, "k", 2);
    for stream in watches {
        let id = error_event(stream);
        assert!((before..after).contains(&id), "{before} <= {id} < {after}");
    }
    let refused = cluster.get(minority[1], "/watch?key=k");
    assert_eq!(
        (refused.status, &refused.json()["error"]),
        (503, &json!("no_leader"))
    );
}

#[test]
fn an_idle_watch_is_kept_alive() {
    let cluster = Cluster::started(3, TIMINGS);
    let stream = watch(&cluster, cluster.leader() % 3 + 1, "/watch");
    let mut lines = stream.lines().map(|line| line.expect("a line"));
    let next = lines.find(|line| line.starts_with(": at") || line.starts_with("event"));
    assert!(
        next.as_ref().is_some_and(|line| line.starts_with(": at")),
        "{next:?}"
    );
}

struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The second node in the client's list has restarted from a snapshot, and no longer has the changes.
#[test]
fn the_client_moves_its_watch_to_a_node_that_can_serve_it() {
    let (mut cluster, links) = Links::cluster(3, TIMINGS);
    let urls: Vec<String> = cluster
        .addresses()
        .iter()
        .map(|at| format!("http://{at}"))
        .collect();
    let output = tempfile::NamedTempFile::new().unwrap();
    let mut client = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    client.args(["client", "--urls", &urls.join(","), "watch"]);
    let client = Killed(
        client
            .stdout(Stdio::from(output.reopen().unwrap()))
            .spawn()
            .unwrap(),
    );
    let printed = || -> Vec<u64> {
        let index = |line: &str| {
            serde_json::from_str::<Value>(line)
                .ok()
                .map(|event| event["index"].as_u64())
        };
        let text = read(output.path());
        text.lines()
            .filter_map(index)
            .map(|index| index.expect("a change"))
            .collect()
    };
    let mut written = Vec::new();
    eventually("the watch has started", || {
        written.push(set(&cluster, 3, "k", written.len() as u64));
        printed().first().copied()
    });
    let client_pid = nix::unistd::Pid::from_raw(client.0.id() as i32);
    let signal = |signal| nix::sys::signal::kill(client_pid, signal).unwrap();
    signal(nix::sys::signal::SIGSTOP);
    links.isolate(&[1]);
    for _ in 0..10 {
        written.push(set(&cluster, 3, "k", written.len() as u64));
    }
    eventually("n2 is up to date", || cluster.try_get(2, "/ready"));
    assert_eq!(cluster.ask(2, "POST", "/cluster/snapshot", b"").status, 200);
    cluster.kill(2);
    links.start(&mut cluster, 2);
    eventually("n2 is back", || cluster.try_get(2, "/ready"));
    signal(nix::sys::signal::SIGCONT);
    written.push(set(&cluster, 3, "k", written.len() as u64));
    eventually("the last change", || {
        (printed().last() == written.last()).then_some(())
    });
    let printed = printed();
    written.retain(|index| *index >= printed[0]);
    assert_eq!(printed, written);
}

#[test]
fn a_peer_that_is_down_is_logged_once() {
    let (mut cluster, links) = Links::cluster(3, TIMINGS);
    let leader = cluster.leader();
    let peer = leader % 3 + 1;
    let mut number = 0;
    for killed in [true, false] {
        let start = cluster.stderr(leader).len();
        let logged = |cluster: &Cluster| cluster.stderr(leader)[start..].to_owned();
        let count = |cluster: &Cluster, words: &str| {
            let about_it = |line: &&str| line.contains(words) && line.contains(&format!("peer=n{peer}"));
            logged(cluster).lines().filter(about_it).count()
        };
        match killed {
            true => cluster.kill(peer),
            false => links.isolate(&[peer]),
        }
        eventually("the leader has retried for 3 s", || {
            number += 1;
            set(&cluster, leader, "k", number);
            let silent = cluster.status(leader)?["nodes"][peer - 1]["silent_ms"].as_u64();
            (silent.is_none_or(|ms| ms > 3000) && count(&cluster, "is unreachable") > 0).then_some(())
        });
        assert_eq!(count(&cluster, "is unreachable"), 1, "{}", logged(&cluster));
        assert!(logged(&cluster).len() < 2000, "{}", logged(&cluster));
        match killed {
            true => links.start(&mut cluster, peer),
            false => links.heal(),
        }
        eventually("its return is logged", || {
            (count(&cluster, "is reachable again") == 1).then_some(())
        });
        cluster.converged();
    }
}
