//! Tests that acknowledged writes survive crashes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use serde_json::json;

use crate::harness::Cluster;
use crate::http;
use crate::restored::done;

/// Clients write while all nodes are killed at once, again and again.
#[test]
fn nothing_acknowledged_is_lost_when_all_nodes_are_killed() {
    let mut cluster = Cluster::started(3, &["--snapshot-every", "200", "--log-keep", "10"]);
    let acknowledged: Arc<Mutex<BTreeMap<String, u64>>> = Arc::default();
    for round in 0..4 {
        let stop = Arc::new(AtomicBool::new(false));
        let writers: Vec<_> = (0..4)
            .map(|writer| {
                let (acknowledged, stop) = (acknowledged.clone(), stop.clone());
                let to = cluster.http(writer % 3 + 1);
                std::thread::spawn(move || {
                    for n in 0.. {
                        if stop.load(Ordering::Relaxed) {
                            return;
                        }
                        let key = format!("{round}-{writer}-{n}");
                        let set = http::request(to, "GET", &format!("/set?key={key}&value={key}"), b"");
                        if let Some(set) = set.ok().filter(|set| set.status == 200) {
                            let version = set.json()["version"].as_u64().unwrap();
                            acknowledged.lock().unwrap().insert(key, version);
                        }
                    }
                })
            })
            .collect();
        let before = acknowledged.lock().unwrap().len();
        crate::harness::eventually("writes are acknowledged", || {
            (acknowledged.lock().unwrap().len() > before + 150).then_some(())
        });
        cluster.kill_all();
        stop.store(true, Ordering::Relaxed);
        writers.into_iter().for_each(|writer| writer.join().unwrap());
        cluster.start_all();
        let leader = cluster.leader();
        let follower = leader % 3 + 1;
        for (key, version) in acknowledged.lock().unwrap().iter() {
            let node = if version % 2 == 0 { leader } else { follower };
            let get = cluster.get(node, &format!("/get?key={key}"));
            assert_eq!(
                get.json(),
                json!({ "key": key, "value": key, "version": version }),
                "round {round}"
            );
        }
    }
    cluster.converged();
}

/// A follower that needs purged entries gets a snapshot, and reaches the same state.
#[test]
fn a_follower_far_behind_is_caught_up_by_a_snapshot() {
    let mut cluster = Cluster::started(3, &["--snapshot-every", "50", "--log-keep", "0"]);
    let away = cluster.leader() % 3 + 1;
    cluster.kill(away);
    let leader = cluster.leader();
    for n in 0..300 {
        let set = cluster.get(leader, &format!("/set?key=k{}&value={n}", n % 40));
        assert_eq!(set.status, 200);
    }
    crate::harness::eventually("the log is purged", || {
        cluster
            .status(leader)
            .filter(|status| status["snapshot"].as_u64() > Some(200))
    });
    cluster.start(away);
    let state = cluster.converged();
    assert_eq!(state["keys"], 40);
    assert!(
        cluster.status(away).unwrap()["snapshot"].as_u64() > Some(0),
        "it was given a snapshot"
    );
    // The follower can also restart from the snapshot that it received.
    cluster.kill(away);
    cluster.start(away);
    cluster.converged();
}

/// A running node's snapshot is damaged on disk. No follower accepts it, and the next one, written from
/// memory, is intact.
#[test]
fn a_damaged_snapshot_is_not_handed_on() {
    // The test requests each snapshot, because an automatic one could replace the damaged file.
    let mut cluster = Cluster::started(3, &["--snapshot-every", "0", "--log-keep", "0"]);
    let away = cluster.leader() % 3 + 1;
    cluster.kill(away);
    let leader = cluster.leader();
    let others: Vec<_> = cluster.numbers().filter(|node| *node != away).collect();
    let write = |cluster: &Cluster, round: &str| {
        for n in 1..=200 {
            done(cluster, leader, &format!("/set?key=k{n}&value={round}"), b"");
            for node in others.iter().filter(|_| n % 50 == 0) {
                assert_eq!(cluster.ask(*node, "POST", "/cluster/snapshot", b"").status, 200);
            }
        }
    };
    write(&cluster, "first");
    for node in &others {
        let snapshots = kvnode::raft::snapshot::SnapshotDir::look(&cluster.data(*node).join("snapshots"));
        let snapshot = snapshots.newest().unwrap().unwrap().1.path;
        let mut bytes = kvnode::env::fs::read_if_there(&snapshot).unwrap().unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        kvnode::env::fs::write_durably(&snapshot, &bytes).unwrap();
    }
    cluster.start(away);
    crate::harness::eventually("it is refused", || {
        let stderr: String = cluster.numbers().map(|node| cluster.stderr(node)).collect();
        stderr.contains("rejected this snapshot").then_some(())
    });
    assert_eq!(cluster.status(away).expect("it runs")["keys"], 0);
    write(&cluster, "second");
    assert_eq!(cluster.converged()["keys"], 200);
}

/// A node with a damaged directory prints one clear line and exits with 254.
#[test]
fn a_damaged_directory_is_refused() {
    // The test requests the only snapshot, so that the files do not depend on timing.
    let mut cluster = Cluster::started(1, &["--snapshot-every", "0", "--log-keep", "0"]);
    for n in 0..100 {
        assert_eq!(cluster.get(1, &format!("/set?key=k{n}&value={n}")).status, 200);
    }
    assert_eq!(cluster.ask(1, "POST", "/cluster/snapshot", b"").status, 200);
    let log_directory = cluster.data(1).join("log");
    crate::harness::eventually("the log is purged", || {
        let log = kvnode::raft::wal::inspect(&kvnode::env::fs::RealDisk, &log_directory);
        log.ok()?.kept.purged
    });
    cluster.kill(1);
    let snapshots = kvnode::raft::snapshot::SnapshotDir::look(&cluster.data(1).join("snapshots"));
    let snapshot = snapshots.newest().unwrap().unwrap().1.path;
    let whole = kvnode::env::fs::read_if_there(&snapshot).unwrap().unwrap();
    for (name, damage) in [
        (
            "flipped",
            whole
                .iter()
                .enumerate()
                .map(|(n, byte)| if n == whole.len() / 2 { !byte } else { *byte })
                .collect(),
        ),
        ("cut", whole[..whole.len() - 5].to_vec()),
        ("emptied", Vec::new()),
    ] {
        kvnode::env::fs::write_durably(&snapshot, &damage).unwrap();
        cluster.start(1);
        assert_eq!(cluster.ended(1), 254, "{name}");
        let stderr = cluster.stderr(1);
        let line = stderr.lines().last().unwrap();
        assert!(
            line.starts_with("kvnode: ") && line.contains("at byte"),
            "{name}: {line}"
        );
    }
    // A missing snapshot is not treated as a fresh start.
    kvnode::env::fs::remove(&snapshot).unwrap();
    cluster.start(1);
    assert_eq!(cluster.ended(1), 254);
    let inspected = std::process::Command::new(env!("CARGO_BIN_EXE_kvnode"))
        .arg("inspect")
        .arg(cluster.data(1))
        .output()
        .unwrap();
    assert_eq!(inspected.status.code(), Some(254));
    for stderr in [
        cluster.stderr(1),
        String::from_utf8_lossy(&inspected.stderr).into_owned(),
    ] {
        let line = stderr.lines().last().unwrap();
        assert!(line.contains("snapshots has no snapshot up to entry "), "{line}");
    }
    kvnode::env::fs::write_durably(&snapshot, &whole).unwrap();
    // The next step damages the log, which the snapshot has emptied, so write more entries.
    cluster.start(1);
    cluster.leader();
    assert_eq!(cluster.get(1, "/status").json()["keys"], 100);
    for n in 0..20 {
        assert_eq!(cluster.get(1, &format!("/set?key=k{n}&value={n}")).status, 200);
    }

    cluster.kill(1);
    let log = kvnode::env::fs::list(&log_directory).unwrap().pop().unwrap();
    let mut bytes = kvnode::env::fs::read_if_there(&log).unwrap().unwrap();
    // The file ends with preallocated zeros. Damage there is a torn write, which the node survives.
    let middle = bytes.iter().rposition(|byte| *byte != 0).unwrap() / 2;
    // Damage more bytes than a seal has, because the loss of a seal alone is harmless.
    bytes[middle..middle + 40].iter_mut().for_each(|byte| *byte ^= 1);
    kvnode::env::fs::write_durably(&log, &bytes).unwrap();
    cluster.start(1);
    assert_eq!(cluster.ended(1), 254);
    let stderr = cluster.stderr(1);
    let line = stderr.lines().last().unwrap();
    assert!(
        line.starts_with("kvnode: ") && line.contains("is damaged at byte"),
        "{line}"
    );
    // A missing log, as with an unmounted disk, is not a fresh start either.
    cluster.kill(1);
    for file in kvnode::env::fs::list(&log_directory).unwrap() {
        kvnode::env::fs::remove(&file).unwrap();
    }
    cluster.start(1);
    assert_eq!(cluster.ended(1), 254);
    let stderr = cluster.stderr(1);
    assert!(
        stderr.lines().last().unwrap().contains("holds no log"),
        "{stderr}"
    );
}

/// A torn tail is truncated with a warning, and the node continues.
#[test]
fn a_torn_tail_is_cut_and_the_node_goes_on() {
    let mut cluster = Cluster::started(3, &[]);
    for n in 0..20 {
        assert_eq!(cluster.get(1, &format!("/set?key=k{n}&value={n}")).status, 200);
    }
    let torn = cluster.leader();
    cluster.kill(torn);
    let log = kvnode::env::fs::list(&cluster.data(torn).join("log"))
        .unwrap()
        .pop()
        .unwrap();
    let mut bytes = kvnode::env::fs::read_if_there(&log).unwrap().unwrap();
    bytes.extend([7; 100]);
    kvnode::env::fs::write_durably(&log, &bytes).unwrap();
    cluster.start(torn);
    assert_eq!(cluster.converged()["keys"], 20);
    assert!(
        cluster.stderr(torn).contains("truncated a torn write"),
        "{}",
        cluster.stderr(torn)
    );
}

#[test]
fn two_processes_do_not_share_a_directory() {
    let mut cluster = Cluster::started(1, &[]);
    let second = cluster.second_process(1);
    assert_eq!(second.status.code(), Some(254));
    let stderr = String::from_utf8_lossy(&second.stderr).into_owned();
    assert!(stderr.contains("another kvnode uses this directory"), "{stderr}");
    assert_eq!(cluster.get(1, "/set?key=k&value=v").status, 200);
    cluster.kill(1);
}

/// Large values neither fill the memory with log nor the disk with files.
#[test]
fn endless_large_writes_stay_within_bounds() {
    let cluster = Cluster::started(3, &[]);
    let value = "v".repeat(1 << 20);
    for n in 0..150 {
        let body = json!({ "key": format!("k{}", n % 3), "value": value }).to_string();
        done(&cluster, n % 3 + 1, "/set", body.as_bytes());
    }
    for node in cluster.numbers() {
        let bounded = || {
            let metrics = String::from_utf8(cluster.get(node, "/metrics").body).unwrap();
            let log = metrics
                .lines()
                .find_map(|line| line.strip_prefix("kvnode_log_bytes ")?.parse::<u64>().ok());
            let files = kvnode::env::fs::list(&cluster.data(node).join("log")).unwrap();
            let disk: u64 = files
                .iter()
                .map(|path| kvnode::env::fs::open(path).unwrap().metadata().unwrap().len())
                .sum();
            (log.unwrap() < 64 << 20 && disk < 160 << 20).then_some(())
        };
        crate::harness::eventually("log and files shrink", bounded);
    }
    cluster.converged();
}
