//! Groups that are lost, emptied or rolled back: the fence, and the ways to recover.

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use kvnode::raft::snapshot::SnapshotFile;
use serde_json::Value;

use crate::harness::{Cluster, eventually};
use crate::history::Recording;
use crate::restored::{failed, kvnode, name_of, succeeded};
use crate::shards::{HIGH, LOW, fill, must, ok, propose_control, refused, scan, shards, two_groups};

/// Takes a backup of all groups; returns its folder.
fn back_up(cluster: &Cluster, folder: &Path) -> PathBuf {
    let (to, from) = (
        format!("file://{}", folder.display()),
        format!("http://{}", cluster.http(1)),
    );
    folder.join(name_of(&succeeded(&kvnode(
        &["backup", "--to", &to, "--urls", &from],
        &[],
    ))))
}

fn value_in(backup: &Path, group: &str, key: &str) -> String {
    let path = backup.join(group).join("snapshot.kv");
    let (_, state) = SnapshotFile { path }.read().unwrap();
    state
        .get(key)
        .expect("the key is in the backup")
        .value
        .to_string()
}

fn restore(from: &Path, into: &Cluster, flags: &[&str]) -> std::process::Output {
    let (from, directory) = (format!("file://{}", from.display()), into.data(1));
    let place = [
        "--node",
        "n1",
        "--data-dir",
        directory.to_str().unwrap(),
        "--cluster",
        into.spec(),
    ];
    kvnode(&[&["restore", "--from", &from], &place[..], flags].concat(), &[])
}

/// A stopped copy of a group as it is now, under the same cluster id and group id.
fn copy_of(group: &Cluster) -> Cluster {
    let (copy, file) = (Cluster::planned(1, &[]), tempfile::NamedTempFile::new().unwrap());
    let snapshot = group.ask(1, "POST", "/cluster/snapshot", b"").json()["index"]
        .as_u64()
        .unwrap();
    let path = group
        .data(1)
        .join(format!("snapshots/snapshot-{snapshot:020}.kv"));
    let bytes = kvnode::env::fs::read_if_there(&path)
        .unwrap()
        .expect("the snapshot");
    kvnode::env::fs::write_durably(file.path(), &bytes).unwrap();
    succeeded(&restore(file.path(), &copy, &["--cluster-id", "ordeal"]));
    copy
}

/// Waits until a node is fenced, and checks that it serves nothing and says why.
fn fenced(cluster: &Cluster, node: usize, why: &str) {
    eventually("the fence is logged", || {
        cluster.stderr(node).contains(why).then_some(())
    });
    let keys = [LOW, HIGH].map(|key| format!("/set?key={key}&value=lost"));
    let stale = format!("/get?key={HIGH}&level=stale");
    for target in [
        "/ready",
        &keys[0],
        &keys[1],
        &stale,
        "/scan",
        "/watch",
        "/cluster/backup",
    ] {
        let answer = cluster.get(node, target);
        let body = answer.json();
        assert_eq!(
            (answer.status, body["error"].as_str()),
            (503, Some("fenced")),
            "{target}: {body}"
        );
        assert!(
            body["message"].as_str().unwrap().contains(why),
            "{target}: {body}"
        );
    }
}

/// Starts a node, and checks that its very first response is a refusal.
fn never_serves(cluster: &mut Cluster, why: &str) {
    cluster.start(1);
    let write = format!("/set?key={HIGH}&value=lost");
    let first = eventually("the node responds", || {
        crate::http::request(cluster.http(1), "GET", &write, b"").ok()
    });
    assert_eq!(
        (first.status, first.json()["outcome"].as_str()),
        (503, Some("not_applied"))
    );
    fenced(cluster, 1, why);
}

fn problem(cluster: &Cluster, group: usize, why: &str) {
    eventually("the problem is listed", || {
        shards(cluster)["groups"][group]["problem"]
            .as_str()?
            .contains(why)
            .then_some(())
    });
}

/// Two groups that hold 100 keys besides `LOW` and `HIGH`, and those keys.
fn two_filled_groups() -> (Cluster, Cluster, Vec<Value>) {
    let (one, two) = (Cluster::started(1, &[]), Cluster::started(1, &[]));
    fill(&one, 100, |number| format!("k{number}"));
    must(&one, &["add-group", "g2", two.spec()]);
    must(&one, &["rebalance"]);
    let keys = scan(&one, "k", 1000);
    (one, two, keys)
}

#[test]
fn a_lost_group_is_restored_from_a_backup_while_the_other_serves() {
    let folder = tempfile::tempdir().unwrap();
    let ((one, mut two, keys), mut new) = (two_filled_groups(), Cluster::planned(1, &[]));
    let load = Recording::start(&[one.http(1), two.http(1), new.http(1)], &[LOW, HIGH]);
    load.serves(HIGH);
    let backup = back_up(&one, folder.path());
    // Move slots after the backup. They contain neither of the load's keys.
    must(&one, &["move", "0-99", "g2"]);
    must(&one, &["move", "900-1023", "g1"]);
    load.serves(HIGH);
    let version = ok(&one, &format!("/get?key={HIGH}"))["version"].as_u64().unwrap();
    let error = failed(
        &restore(&backup, &new, &["--group", "g2", "--cluster-id", "ordeal"]),
        254,
    );
    assert!(error.contains("--rejoin"), "{error}");
    succeeded(&restore(&backup, &new, &["--group", "g2", "--rejoin"]));
    never_serves(&mut new, "not in the slot table");
    let spec = new.spec().to_owned();
    let recover = ["recover-group", "g2", &spec];
    refused(&one, &recover, "still running");

    two.kill_all();
    load.serves(LOW);
    refused(&one, &recover, "--slots 0-99,512-899");
    new.kill_all();
    new.wipe(1);
    succeeded(&restore(
        &backup,
        &new,
        &["--group", "g2", "--rejoin", "--slots", "0-99,512-899"],
    ));
    new.start(1);
    eventually("the restored node responds", || new.status(1));
    load.rolled_back(HIGH, Some(&value_in(&backup, "g2", HIGH)), || {
        must(&one, &recover);
    });
    load.serves(HIGH);
    must(&one, &recover);
    assert_eq!(scan(&new, "k", 1000), keys);
    assert!(ok(&one, &format!("/get?key={HIGH}"))["version"].as_u64().unwrap() > version + 1_000_000);
    assert_eq!(one.get(1, &format!("/watch?from={version}")).status, 410);

    never_serves(&mut two, "not in the slot table");
    must(&new, &["move", "0-1023", "g2"]);
    load.serves(LOW);
    load.check();
    assert_eq!(scan(&one, "k", 1000), keys);
}

#[test]
fn the_first_group_is_restored_too() {
    let folder = tempfile::tempdir().unwrap();
    let ((mut one, two, keys), mut new) = (two_filled_groups(), Cluster::planned(1, &[]));
    let load = Recording::start(&[one.http(1), two.http(1), new.http(1)], &[LOW, HIGH]);
    load.serves(LOW);
    let backup = back_up(&two, folder.path());
    must(&one, &["move", "0-99", "g2"]);
    load.serves(LOW);
    one.kill_all();
    load.serves(HIGH);
    refused(&two, &["discard-group", "g1"], "cannot be discarded");
    succeeded(&restore(&backup, &new, &["--group", "g1", "--rejoin"]));
    never_serves(&mut new, "not in the slot table");
    load.rolled_back(LOW, Some(&value_in(&backup, "g1", LOW)), || {
        must(&two, &["recover-group", "g1", new.spec()]);
    });
    load.serves(LOW);
    never_serves(&mut one, "old copy of g1");
    must(&new, &["rebalance"]);
    load.serves(HIGH);
    load.check();
    assert_eq!(scan(&two, "k", 1000), keys);
}

#[test]
fn a_lost_group_is_discarded_while_the_other_serves() {
    let (one, mut two) = two_groups();
    let load = Recording::start(&[one.http(1), two.http(1)], &[LOW, HIGH]);
    load.serves(HIGH);
    refused(&one, &["discard-group", "g2"], "still running");
    two.kill_all();
    must(&one, &["remove-group", "g2", "--no-wait"]);
    load.serves(LOW);
    load.rolled_back(HIGH, None, || must(&one, &["discard-group", "g2"]));
    load.serves(HIGH);
    never_serves(&mut two, "not in the slot table");
    load.serves(HIGH);
    load.check();
    let groups = &shards(&one)["groups"];
    assert_eq!(
        (groups[0]["slots"].as_str(), &groups[1]),
        (Some("0-1023"), &Value::Null)
    );
}

/// Three groups. The second has begun to move the key `HIGH` to the third, which is down.
fn blocked_move() -> [Cluster; 3] {
    let ((one, two), mut three) = (two_groups(), Cluster::started(1, &[]));
    must(&one, &["add-group", "g3", three.spec()]);
    ok(&one, &format!("/set?key={HIGH}&value=kept"));
    three.kill_all();
    must(&one, &["move", "512-600", "g3", "--no-wait"]);
    eventually("the move begins", || {
        two.stderr(1).contains("cannot move slots").then_some(())
    });
    [one, two, three]
}

#[test]
fn frozen_slots_survive_the_loss_of_their_destination() {
    let [one, two, mut three] = blocked_move();
    // A crash cannot be timed to fall just after the freeze, so the test proposes the freeze itself. It is encoded as
    // variant 5 of `Control`, followed by the move's id.
    let id = u8::try_from(shards(&one)["epoch"].as_u64().unwrap()).unwrap();
    propose_control(&two, &format!("shard1:{}", STANDARD_NO_PAD.encode([5, id])));
    let read = format!("/get?key={HIGH}&deadline_ms=300");
    eventually("the slot is frozen", || {
        (two.get(1, &read).status != 200).then_some(())
    });
    three.wipe(1);
    three.start(1);
    eventually("the node responds", || three.status(1));
    must(&one, &["recover-group", "g3", three.spec()]);
    must(&one, &["move", "512-600", "g3"]);
    assert_eq!(ok(&three, &read)["value"], "kept");
    assert_eq!(shards(&one)["groups"][2]["keys"], 1);
}

#[test]
fn slots_that_have_arrived_survive_the_loss_of_their_source() {
    let [mut one, mut two, mut three] = blocked_move();
    // Without the first group, the table cannot record the handover.
    one.kill_all();
    three.start_all();
    eventually("the slots arrive", || {
        two.stderr(1)
            .contains("handed slots over slots=512-600")
            .then_some(())
    });
    ok(&three, &format!("/set?key={HIGH}&value=newer"));
    two.kill_all();
    one.start_all();
    assert_eq!(shards(&one)["moving"]["slots"], "512-600");
    must(&one, &["discard-group", "g2"]);
    assert_eq!(ok(&one, &format!("/get?key={HIGH}"))["value"], "newer");
}

#[test]
fn a_group_from_before_a_move_is_fenced() {
    let (one, mut two) = two_groups();
    let (mut older, mut oldest) = (copy_of(&two), copy_of(&two));
    must(&one, &["move", "900-1023", "g1"]);
    two.kill_all();
    must(&one, &["set-group", "g2", older.spec()]);
    never_serves(&mut older, "holds slots 900-1023");
    problem(&one, 1, "holds slots 900-1023");
    assert_eq!(one.get(1, &format!("/get?key={HIGH}")).json()["error"], "fenced");
    ok(&one, &format!("/set?key={LOW}&value=v"));

    // The operator accepts the loss and recovers from the old copy. The other old copy stays fenced, even after a
    // rebalance.
    must(&one, &["recover-group", "g2", older.spec()]);
    ok(&older, &format!("/set?key={HIGH}&value=v"));
    must(&one, &["rebalance"]);
    never_serves(&mut oldest, "not in the slot table");
}

#[test]
fn a_group_from_before_slots_left_and_came_back_is_fenced() {
    let (one, mut two) = two_groups();
    let mut older = copy_of(&two);
    must(&one, &["move", "512-600", "g1"]);
    must(&one, &["move", "512-600", "g2"]);
    two.kill_all();
    never_serves(&mut older, "a handover that it has not made");
}

#[test]
fn a_first_group_from_before_a_move_is_fenced() {
    let (mut one, two) = two_groups();
    let mut older = copy_of(&one);
    must(&one, &["move", "0-511", "g2"]);
    ok(&two, &format!("/set?key={LOW}&value=new"));
    one.kill_all();
    never_serves(&mut older, "old copy of g1");
    assert_eq!(ok(&two, &format!("/get?key={LOW}"))["value"], "new");
    must(&two, &["recover-group", "g1", older.spec()]);
    assert_eq!(ok(&older, &format!("/get?key={LOW}"))["value"], "new");
}

#[test]
fn a_second_copy_of_a_running_group_is_fenced() {
    let (one, two) = two_groups();
    never_serves(&mut copy_of(&two), "another copy of g2");
    ok(&one, &format!("/set?key={HIGH}&value=v"));
    assert_eq!(shards(&one)["groups"][1]["members"][0], two.member(1));
}

#[test]
fn an_emptied_group_is_fenced_without_client_traffic_and_stays_so() {
    let (mut one, mut two) = (Cluster::started(1, &[]), Cluster::started(2, &[]));
    must(&one, &["add-group", "g2", two.spec()]);
    must(&one, &["move", "512-600", "g2"]);
    two.kill_all();
    two.numbers().for_each(|node| two.wipe(node));
    two.start_all();
    two.numbers().for_each(|node| fenced(&two, node, "emptied"));
    problem(&one, 1, "emptied");
    one.kill_all();
    two.kill(1);
    never_serves(&mut two, "emptied");

    one.start_all();
    one.leader();
    refused(&one, &["recover-group", "g2", two.spec()], "--allow-empty");
    must(&one, &["recover-group", "g2", two.spec(), "--allow-empty"]);
    for node in two.numbers() {
        eventually("the fence is lifted", || {
            two.try_get(node, &format!("/set?key={HIGH}&value=v"))
        });
    }
    assert_eq!(ok(&one, &format!("/get?key={HIGH}"))["value"], "v");
}

/// Empties all nodes of a group and starts them. None may acknowledge a write before it is fenced.
fn emptied_never_serves(group: &mut Cluster) {
    group.kill_all();
    group.numbers().for_each(|node| group.wipe(node));
    group.start_all();
    let write = format!("/set?key={HIGH}&value=lost");
    for node in group.numbers() {
        eventually("a write is refused by the fence", || {
            let answer = crate::http::request(group.http(node), "GET", &write, b"").ok()?;
            let body = answer.json();
            assert_eq!(body["outcome"], "not_applied", "n{node}: {body}");
            (body["error"] == "fenced").then_some(())
        });
    }
}

#[test]
fn emptied_nodes_acknowledge_no_write() {
    let (one, mut two) = (Cluster::started(1, &[]), Cluster::started(3, &[]));
    must(&one, &["add-group", "g2", two.spec()]);
    // Repeated, because the first group's next call may come before or after an election.
    for _ in 0..3 {
        emptied_never_serves(&mut two);
    }
    must(&one, &["recover-group", "g2", two.spec(), "--allow-empty"]);
}

#[test]
fn emptied_nodes_acknowledge_no_write_while_the_first_group_is_down() {
    let (mut one, _two) = two_groups();
    let mut three = Cluster::started(1, &[]);
    must(&one, &["add-group", "g3", three.spec()]);
    // The second group takes part in this move, so it knows the third.
    must(&one, &["move", "512-600", "g3"]);
    one.kill_all();
    emptied_never_serves(&mut three);
}

#[test]
fn emptied_nodes_acknowledge_no_write_if_other_groups_reach_only_one_of_them() {
    let (one, mut two) = (Cluster::started(1, &[]), Cluster::started(1, &[]));
    must(&one, &["add-group", "g2", two.spec()]);
    // The slot table lists only the first node.
    let unlisted = two.plan_another();
    two.start(unlisted);
    eventually("the node responds", || two.status(unlisted));
    emptied_never_serves(&mut two);
}

#[test]
fn an_emptied_first_group_is_fenced() {
    let (mut one, two) = two_groups();
    ok(&two, &format!("/set?key={HIGH}&value=kept"));
    emptied_never_serves(&mut one);
    fenced(&one, 1, "emptied");
    must(&two, &["recover-group", "g1", one.spec(), "--allow-empty"]);
    assert_eq!(ok(&one, &format!("/get?key={HIGH}"))["value"], "kept");
}
