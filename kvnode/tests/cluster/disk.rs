//! Tests of full disks. Each node has a small disk in its own mount namespace.

use std::io::Write;

use serde_json::{Value, json};

use crate::harness::{Cluster, eventually};

/// Fills a node's disk to the last byte.
#[expect(clippy::disallowed_methods, reason = "the tests are the outside world")]
fn fill(cluster: &Cluster, node: usize) {
    let mut filler = std::fs::File::create(cluster.within(node, "filler")).expect("a file on its disk");
    for size in [64 << 10, 4 << 10, 1] {
        let block = vec![0; size];
        while filler.write_all(&block).is_ok() {}
    }
}

#[expect(clippy::disallowed_methods, reason = "the tests are the outside world")]
fn free(cluster: &Cluster, node: usize) {
    std::fs::remove_file(cluster.within(node, "filler")).expect("the filler can be removed");
}

/// Writes until the status is `wanted`, and checks that all other responses are truthful.
fn write_until(cluster: &Cluster, node: usize, wanted: u16, acknowledged: &mut Vec<u64>) -> Value {
    eventually("the answer to a write", || {
        let number = acknowledged.last().map_or(0, |last| last + 1);
        let target = format!("/set?key=k{number}&value={number}&deadline_ms=500");
        let set = cluster.get(node, &target);
        match set.status {
            200 => acknowledged.push(number),
            507 => assert_eq!(
                (&set.json()["error"], &set.json()["outcome"]),
                (&json!("disk_full"), &json!("not_applied"))
            ),
            // The write hit the full disk: it is in the leader's log, but not yet on its disk.
            _ => assert_eq!((set.status, &set.json()["outcome"]), (504, &json!("unknown"))),
        }
        (set.status == wanted).then(|| set.json())
    })
}

#[test]
fn a_full_disk_refuses_writes_serves_reads_and_recovers_by_itself() {
    let cluster = Cluster::started_on_disks(3, "48m", &[]);
    let mut acknowledged = Vec::new();
    for node in cluster.numbers() {
        write_until(&cluster, node, 200, &mut acknowledged);
    }
    // A full disk must not change the leader. A busy machine may, so try three times and require one unchanged term.
    let mut stayed = 0;
    for _ in 0..3 {
        let leader = cluster.leader();
        let term = cluster.status(leader).unwrap()["term"].clone();
        fill(&cluster, leader);
        let follower = leader % 3 + 1;
        write_until(&cluster, leader, 507, &mut acknowledged);
        write_until(&cluster, follower, 507, &mut acknowledged);
        for node in cluster.numbers() {
            let get = cluster.get(node, "/get?key=k0");
            assert_eq!((get.status, &get.json()["value"]), (200, &json!("0")), "n{node}");
        }
        let metrics = String::from_utf8(cluster.get(leader, "/metrics").body).unwrap();
        assert!(metrics.contains("\nkvnode_disk_full 1\n"), "{metrics}");
        free(&cluster, leader);
        write_until(&cluster, follower, 200, &mut acknowledged);
        stayed += usize::from(cluster.converged()["term"] == term);
    }
    assert!(stayed > 0, "every leader went");
    for number in acknowledged {
        let get = cluster.get(1, &format!("/get?key=k{number}"));
        assert_eq!(get.json()["value"], number.to_string());
    }
}

/// Leaves a little room on a node's disk.
#[expect(clippy::disallowed_methods, reason = "the tests are the outside world")]
fn fill_nearly(cluster: &Cluster, node: usize) {
    let path = cluster.within(node, "filler");
    let mut filler = std::fs::File::create(&path).expect("a file on its disk");
    let free = || kvnode::env::fs::space(&path).unwrap().expect("it says").free;
    while free() > 4 << 20 {
        filler.write_all(&[0; 64 << 10]).expect("there is room");
    }
}

/// The leader has space but the followers do not, and they report that to it.
#[test]
fn writes_are_refused_while_no_quorum_has_room() {
    let cluster = Cluster::started_on_disks(3, "48m", &[]);
    let leader = cluster.leader();
    let mut acknowledged = Vec::new();
    write_until(&cluster, leader, 200, &mut acknowledged);
    let followers: Vec<usize> = cluster.numbers().filter(|node| *node != leader).collect();
    fill_nearly(&cluster, followers[0]);
    eventually("it has little room", || {
        let metrics = String::from_utf8(cluster.get(followers[0], "/metrics").body).unwrap();
        metrics.contains("\nkvnode_disk_full 1\n").then_some(())
    });
    write_until(&cluster, leader, 200, &mut acknowledged);
    fill_nearly(&cluster, followers[1]);
    write_until(&cluster, leader, 507, &mut acknowledged);
    for node in cluster.numbers() {
        assert_eq!(cluster.get(node, "/get?key=k0").json()["value"], "0", "n{node}");
    }
    assert_eq!(cluster.get(followers[0], "/delete?key=k0").status, 200);
    free(&cluster, followers[1]);
    write_until(&cluster, leader, 200, &mut acknowledged);
    cluster.converged();
}

/// A follower with a full disk does not block writes, and catches up once it has space.
#[test]
fn a_follower_with_a_full_disk_holds_nobody_up() {
    let cluster = Cluster::started_on_disks(3, "48m", &[]);
    let follower = cluster.leader() % 3 + 1;
    fill(&cluster, follower);
    let value = "v".repeat(64 << 10);
    for n in 0..50 {
        let body = json!({ "key": format!("k{n}"), "value": value }).to_string();
        let set = cluster.ask(follower, "POST", "/set", body.as_bytes());
        assert_eq!(set.status, 200, "{}", set.json());
    }
    free(&cluster, follower);
    assert_eq!(cluster.converged()["keys"], 50);
}

/// Writes 1 MiB to each of these keys, retrying while the disk is full.
fn write_all(cluster: &Cluster, keys: impl Iterator<Item = u64>) {
    let value = "v".repeat(1 << 20);
    for key in keys {
        let body = json!({ "key": format!("big{key}"), "value": value }).to_string();
        eventually("there is room for a write", || {
            let set = cluster.ask(1, "POST", "/set", body.as_bytes());
            assert!(matches!(set.status, 200 | 507), "{}", set.json());
            (set.status == 200).then_some(())
        });
    }
}

/// The log alone fills the disk before a snapshot would normally be due.
#[test]
fn a_disk_that_the_log_fills_is_emptied() {
    let cluster = Cluster::started_on_disks(1, "64m", &["--snapshot-bytes", "1073741824"]);
    write_all(&cluster, (0..200).map(|n| n % 4));
    assert_eq!(cluster.status(1).expect("it answers")["keys"], 4);
}

/// The data itself fills the disk, and deletes must still succeed.
#[test]
fn deletes_make_room_on_a_full_disk() {
    let cluster = Cluster::started_on_disks(1, "64m", &[]);
    let value = "v".repeat(1 << 20);
    let refused = (0..100).find(|key| {
        let body = json!({ "key": format!("big{key}"), "value": value }).to_string();
        cluster.ask(1, "POST", "/set", body.as_bytes()).status == 507
    });
    for key in 0..refused.expect("the disk is full") {
        eventually("a delete passes", || {
            cluster.try_get(1, &format!("/delete?key=big{key}"))
        });
    }
    write_all(&cluster, 0..4);
}

/// Another program takes the last byte of every disk.
#[test]
fn deletes_work_when_no_byte_is_free() {
    const KEYS: u64 = 200;
    for size in [1, 3] {
        let cluster = Cluster::started_on_disks(size, "48m", &[]);
        let mut acknowledged = Vec::new();
        while (acknowledged.len() as u64) < KEYS {
            write_until(&cluster, 1, 200, &mut acknowledged);
        }
        cluster.converged();
        for node in cluster.numbers() {
            fill(&cluster, node);
        }
        for node in cluster.numbers() {
            eventually("the node notices", || {
                let metrics = String::from_utf8(cluster.get(node, "/metrics").body).unwrap();
                metrics.contains("\nkvnode_disk_full 1\n").then_some(())
            });
        }
        let delete = |node: usize, target: &str, body: Value| {
            eventually("a delete", || {
                let answer = cluster.ask(node, "POST", target, body.to_string().as_bytes());
                assert_ne!(answer.status, 507, "{}", answer.json());
                (answer.status == 200).then_some(())
            });
        };
        for key in 1..KEYS {
            delete(
                key as usize % size + 1,
                "/delete",
                json!({ "key": format!("k{key}") }),
            );
        }
        delete(1, "/txn", json!({ "then": [{ "op": "delete", "key": "k0" }] }));
        assert_eq!(cluster.converged()["keys"], 0);
        write_until(&cluster, 1, 507, &mut acknowledged);
    }
}
