//! Clusters of several groups: routing, moves, and what must survive them.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use kvnode::rpc::frame;
use kvnode::rpc::message::{Hello, Request, Welcome};
use kvnode::secure::tokens::{Role, fresh};
use kvnode::state::command::Operation;
use serde_json::{Value, json};

use crate::certs::{Authority, write};
use crate::harness::{Cluster, TIMEOUT, eventually};
use crate::http;
use crate::load::Load;
use crate::peers::{block_on, framed, greet, hello, plain, send};
use crate::restored::{done, failed, kvnode, succeeded};

/// Keys in slots 0-511 and 512-1023, which a rebalance leaves in g1 and g2.
pub(crate) const LOW: &str = "low";
pub(crate) const HIGH: &str = "a";

fn admin(cluster: &Cluster, words: &[&str]) -> Output {
    let urls: Vec<_> = cluster
        .addresses()
        .iter()
        .map(|http| format!("http://{http}"))
        .collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    command.args(["admin", "--urls", &urls.join(",")]).args(words);
    command.output().expect("kvnode starts")
}

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

pub(crate) fn must(cluster: &Cluster, words: &[&str]) {
    let output = admin(cluster, words);
    assert!(output.status.success(), "{words:?}: {}", printed(&output));
}

pub(crate) fn refused(cluster: &Cluster, words: &[&str], why: &str) {
    let output = admin(cluster, words);
    let printed = printed(&output);
    assert!(
        output.status.code() == Some(1) && printed.contains(why),
        "{words:?}: {printed}"
    );
}

/// Two groups of one node, with half of the slots each.
pub(crate) fn two_groups() -> (Cluster, Cluster) {
    let (one, two) = (Cluster::started(1, &[]), Cluster::started(1, &[]));
    must(&one, &["add-group", "g2", two.spec()]);
    must(&one, &["rebalance"]);
    (one, two)
}

pub(crate) fn shards(cluster: &Cluster) -> Value {
    eventually("the shards are listed", || cluster.try_get(1, "/cluster/shards")).json()
}

pub(crate) fn ok(cluster: &Cluster, target: &str) -> Value {
    eventually(target, || cluster.try_get(1, target)).json()
}

/// Writes `count` keys whose names `key` gives, through a group that serves them all.
pub(crate) fn fill(cluster: &Cluster, count: usize, key: impl Fn(usize) -> String) {
    for batch in Vec::from_iter(0..count).chunks(250) {
        let set = |number: &usize| json!({ "op": "set", "key": key(*number), "value": number.to_string() });
        let body = json!({ "then": batch.iter().map(set).collect::<Vec<_>>() }).to_string();
        eventually("keys are written", || {
            (cluster.ask(1, "POST", "/txn", body.as_bytes()).status == 200).then_some(())
        });
    }
}

/// All keys with their values and versions, in the order of the pages.
pub(crate) fn scan(cluster: &Cluster, prefix: &str, limit: usize) -> Vec<Value> {
    let mut all: Vec<Value> = Vec::new();
    loop {
        let after = all
            .last()
            .map(|last| format!("&after={}", last["key"].as_str().unwrap()));
        let page = ok(
            cluster,
            &format!("/scan?prefix={prefix}&limit={limit}{}", after.unwrap_or_default()),
        );
        all.extend(page["entries"].as_array().unwrap().iter().cloned());
        if page["more"] == false {
            return all;
        }
    }
}

fn key_counts(cluster: &Cluster) -> Vec<u64> {
    let groups = shards(cluster)["groups"].as_array().unwrap().clone();
    groups.iter().filter_map(|group| group["keys"].as_u64()).collect()
}

/// Opens a watch; returns each change as its revision, key and value.
fn watch(node: SocketAddr, query: &str) -> impl Iterator<Item = (u64, String, Value)> + use<> {
    let mut stream = http::connect(node).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(stream, "GET /watch?{query} HTTP/1.1\r\nhost: x\r\n\r\n").unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "HTTP/1.1 200 OK");
    let mut keep_alives = 0;
    let events = lines.filter_map(move |line| {
        keep_alives += usize::from(line.starts_with(": at"));
        assert!(
            !line.starts_with("event:") && keep_alives < 12,
            "the watch ended or fell silent: {line}"
        );
        serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok()
    });
    events.flat_map(|event| {
        let index = event["index"].as_u64().unwrap();
        let changes = event["changes"].as_array().unwrap().clone().into_iter();
        changes.map(move |change| {
            (
                index,
                change["key"].as_str().unwrap().to_owned(),
                change["value"].clone(),
            )
        })
    })
}

#[test]
fn a_cluster_is_split_under_load_and_keeps_everything() {
    // Use long timeouts, or six nodes on a busy machine would lose their leaders all the time.
    let flags = [
        "--heartbeat-ms",
        "200",
        "--election-min-ms",
        "1000",
        "--election-max-ms",
        "2000",
    ];
    let (one, two) = (Cluster::started(3, &flags), Cluster::started(3, &flags));
    fill(&one, 500, |number| format!("k{number}"));
    let before = scan(&one, "k", 1000);
    let append = json!({ "key": HIGH, "value": "x" });
    let first = one.post_named(1, "/append", "c:1", &append).json();
    let load = Load::on(&one.addresses());
    must(&one, &["add-group", "g2", two.spec()]);
    must(&two, &["rebalance"]);
    load.goes_on(20);
    load.ends_well(&two);

    let listed = ok(&two, &format!("/cluster/shards?key={HIGH}"));
    assert_eq!(
        (&listed["group"], &listed["groups"][1]["slots"]),
        (&json!("g2"), &json!("512-1023"))
    );
    eventually("each key is in one group", || {
        let counts = key_counts(&one);
        (counts.iter().sum::<u64>() == 505 && counts.iter().all(|count| *count > 200)).then_some(())
    });
    for group in [&one, &two] {
        assert_eq!(scan(group, "k", 70), before);
        let again = group.post_named(2, "/append", "c:1", &append);
        assert_eq!(
            (again.header("x-ordeal-repeated"), again.json()),
            (Some("1"), first.clone())
        );
        for level in [
            "linearizable",
            "lease",
            "log",
            &format!("stale&min_index={}", first["index"]),
        ] {
            assert_eq!(ok(group, &format!("/get?key={HIGH}&level={level}"))["value"], "x");
        }
        group.converged();
    }
    let swapped = ok(
        &one,
        &format!("/cas?key={HIGH}&value=y&expected_version={}", first["version"]),
    );
    assert!(swapped["version"].as_u64() > first["version"].as_u64());
    assert_eq!(
        ok(&two, &format!("/get?key={HIGH}"))["version"],
        swapped["version"]
    );
}

#[test]
fn a_transaction_stays_within_a_group_and_keys_expire_after_a_move() {
    let (one, two) = two_groups();
    let txn = |keys: [&str; 2]| {
        let body = json!({ "then": keys.map(|key| json!({ "op": "set", "key": key, "value": "v" })) });
        one.ask(1, "POST", "/txn", body.to_string().as_bytes())
    };
    for keys in [[LOW, HIGH], [HIGH, LOW]] {
        let answer = txn(keys);
        let body = answer.json();
        assert_eq!((answer.status, &body["error"]), (400, &json!("cross_group")));
        assert_eq!(body["outcome"], "not_applied");
    }
    assert!(scan(&two, "", 10).is_empty());
    assert_eq!(txn(["{a}1", "{a}2"]).status, 200);
    assert_eq!(
        (key_counts(&one), scan(&one, "%7Ba%7D", 10).len()),
        (vec![0, 2], 2)
    );

    ok(&two, &format!("/set?key={LOW}&value=v&ttl_ms=2000"));
    ok(&two, &format!("/set?key=%7B{LOW}%7D&value=v&ttl_ms=3600000"));
    must(&one, &["move", "0-511", "g2"]);
    eventually("the key expires", || {
        (one.get(1, &format!("/get?key={LOW}")).status == 404).then_some(())
    });
    assert_eq!(scan(&one, "", 10).len(), 3);
}

#[test]
fn a_watch_follows_keys_through_a_split_and_resumes_in_another_group() {
    let (one, two) = (Cluster::started(1, &[]), Cluster::started(1, &[]));
    let early = watch(one.http(1), "prefix=");
    let mut written = Vec::new();
    let mut write_both = |value: &str| {
        for key in [LOW, HIGH] {
            let version = ok(&one, &format!("/set?key={key}&value={value}"))["version"].as_u64();
            written.push((version.unwrap(), key.to_owned(), json!(value)));
        }
    };
    write_both("unsharded");
    must(&one, &["add-group", "g2", two.spec()]);
    must(&one, &["rebalance"]);
    let late = watch(two.http(1), &format!("key={LOW}"));
    write_both("split");
    must(&one, &["move", "0-511", "g2"]);
    must(&one, &["move", "512-1023", "g1"]);
    write_both("swapped");

    let of_low: Vec<_> = late.take(2).collect();
    assert_eq!(of_low, [written[2].clone(), written[4].clone()]);
    written.sort_by_key(|(version, key, _)| (*version, key.clone()));
    let sorted = |changes: &mut dyn Iterator<Item = (u64, String, Value)>, count| {
        let mut seen: Vec<_> = changes.take(count).collect();
        assert!(seen.is_sorted_by_key(|(version, ..)| *version));
        seen.sort_by_key(|(version, key, _)| (*version, key.clone()));
        seen
    };
    assert_eq!(sorted(&mut { early }, 6), written);
    let mut resumed = watch(two.http(1), &format!("from={}", written[0].0));
    assert_eq!(sorted(&mut resumed, 5), written[1..]);
}

#[test]
fn moves_finish_by_themselves_after_crashes() {
    let flags = ["--snapshot-every", "20", "--log-keep", "5"];
    let mut groups = [Cluster::started(1, &flags), Cluster::started(1, &flags)];
    fill(&groups[0], 2000, |number| format!("k{number}"));
    let before = scan(&groups[0], "k", 1000);
    must(&groups[0], &["add-group", "g2", groups[1].spec()]);
    let load = Load::on(&groups.each_ref().map(|group| group.http(1)));
    for to in ["g2", "g1"] {
        must(&groups[0], &["move", "0-1023", to, "--no-wait"]);
        // Each crash comes just after one move has ended, and so at some step of the next.
        for victim in [0, 1, 0, 1] {
            let pending = shards(&groups[0])["pending"].clone();
            eventually("slots move", || {
                (pending == 0 || shards(&groups[0])["pending"] != pending).then_some(())
            });
            groups[victim].kill_all();
            groups[victim].start_all();
        }
        eventually("the moves finish", || {
            (shards(&groups[1])["pending"] == 0).then_some(())
        });
        assert_eq!(scan(&groups[1], "k", 1000), before);
    }
    load.ends_well(&groups[1]);
    eventually("old copies are deleted", || {
        (key_counts(&groups[0]) == [2004, 0]).then_some(())
    });
}

#[test]
fn groups_change_their_members_and_addresses_and_leave() {
    let (one, mut two) = two_groups();
    ok(&one, &format!("/set?key={HIGH}&value=v"));
    two.kill_all();
    // Read first: until g1 notices that its connection is closed, it may send a write on it, whose outcome is unknown.
    for target in [format!("/get?key={HIGH}"), format!("/set?key={HIGH}&value=w")] {
        let down = one.get(1, &target).json();
        assert_eq!(
            (&down["error"], &down["outcome"]),
            (&json!("no_leader"), &json!("not_applied")),
            "{target}"
        );
    }
    ok(&one, &format!("/set?key={LOW}&value=v"));
    // A move to a group that is down can be taken back.
    must(&one, &["move", "0-511", "g2", "--no-wait"]);
    must(&one, &["move", "0-511", "g1"]);

    two.move_raft(1);
    must(&one, &["set-group", "g2", two.spec()]);
    two.start_all();
    assert_eq!(ok(&one, &format!("/get?key={HIGH}"))["value"], "v");
    let added = two.plan_another();
    two.start(added);
    let member = two.member(added).to_string();
    eventually("a member is added", || {
        (two.ask(1, "POST", "/cluster/members", member.as_bytes()).status == 200).then_some(())
    });
    eventually("the table lists it", || {
        (shards(&one)["groups"][1]["members"][1] == two.member(added)).then_some(())
    });

    must(&two, &["remove-group", "g2"]);
    eventually("the removed group holds nothing", || {
        (two.status(1)?["keys"] == 0).then_some(())
    });
    two.kill_all();
    assert_eq!((key_counts(&one), scan(&one, "", 10).len()), (vec![2], 2));
}

#[test]
fn mistakes_are_refused_before_the_cluster_is_sharded() {
    let (one, two) = (Cluster::started(1, &[]), Cluster::started(1, &[]));
    let foreign = Cluster::started(1, &["--cluster-id", "other"]);
    ok(&two, "/set?key=k&value=v");
    refused(&one, &["rebalance"], "add a group first");
    refused(&one, &["add-group", "g2", one.spec()], "this cluster's own");
    refused(&one, &["add-group", "g2", two.spec()], "must be empty");
    refused(&one, &["add-group", "g2", foreign.spec()], "same --cluster-id");
    refused(
        &one,
        &["add-group", "g2", Cluster::planned(1, &[]).spec()],
        "cannot reach n1",
    );
    refused(&one, &["add-group", "g 2", two.spec()], "not a valid group name");
    ok(&two, "/delete?key=k");
    refused(&one, &["add-group", "g1", two.spec()], "already a group g1");
    for cluster in [&one, &two] {
        assert_eq!(cluster.get(1, "/cluster/backup").header("x-ordeal-layout"), None);
    }

    must(&one, &["add-group", "g2", two.spec()]);
    must(&one, &["add-group", "g2", two.spec()]);
    assert!(one.get(1, "/cluster/backup").header("x-ordeal-layout").is_some());
    refused(&one, &["add-group", "g3", two.spec()], "already group g2");
    refused(&one, &["move", "1024", "g2"], "from 0 to 1023");
    refused(&two, &["move", "1", "g3"], "the groups are g1, g2");
    refused(&two, &["remove-group", "g1"], "cannot be removed");
}

/// The old member is a learner whose process is replaced by a mock, which answers the handshake as the first release
/// does.
#[test]
#[expect(clippy::disallowed_methods, reason = "the tests are the outside world")]
fn sharding_is_refused_while_a_member_is_too_old() {
    let (mut one, two) = (Cluster::started(1, &[]), Cluster::started(1, &[]));
    let old = one.plan_another();
    one.start(old);
    let mut member = one.member(old);
    member["voter"] = json!(false);
    let add = || one.ask(1, "POST", "/cluster/members", member.to_string().as_bytes());
    eventually("a learner is added", || (add().status == 200).then_some(()));
    one.kill(old);
    refused(&one, &["add-group", "g2", two.spec()], "cannot reach n2");

    let listener = TcpListener::bind(one.raft(old)).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut bytes = [0; 4096];
            let length = stream.read(&mut bytes).unwrap_or_default();
            let hello = frame::read::<Hello>(&mut &bytes[..length]).now_or_never();
            let welcome = match hello {
                Some(Ok(Some(hello))) if hello.protocol == 6 => Welcome::Ready {
                    incarnation: hello.to_incarnation.unwrap_or_default(),
                },
                _ => Welcome::Refused("any words".to_owned()),
            };
            let mut response = Vec::new();
            frame::encode(&welcome, &mut response);
            let _ = stream.write_all(&response);
        }
    });
    refused(
        &one,
        &["add-group", "g2", two.spec()],
        "without sharding: upgrade it first",
    );
    assert_eq!(one.get(1, "/cluster/backup").header("x-ordeal-layout"), None);
}

#[test]
fn groups_need_each_others_certificates_and_clients_their_tokens() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("tokens");
    let [reader, writer, operator] = [Role::Read, Role::Write, Role::Admin].map(fresh);
    write(&file, &[&*reader.1, &writer.1, &operator.1].join("\n"));
    let secured = |authority: &Authority, name| {
        let own = authority.certificate(name);
        let files = BTreeMap::from([
            ("--peer-ca", authority.ca()),
            ("--peer-cert", own.cert),
            ("--peer-key", own.key),
            ("--tokens", file.clone()),
        ]);
        let flags: Vec<_> = files
            .iter()
            .flat_map(|(flag, path)| [flag, path.to_str().unwrap()])
            .collect();
        let mut cluster = Cluster::planned(1, &flags);
        cluster.start_all();
        ok(&cluster, "/ready");
        cluster
    };
    let (ours, theirs) = (
        Authority::new(&folder.path().join("ours")),
        Authority::new(&folder.path().join("theirs")),
    );
    let (one, two, stranger) = (
        secured(&ours, "one"),
        secured(&ours, "two"),
        secured(&theirs, "one"),
    );
    let ask = |token: &str, method: &str, target: &str| {
        let header = format!("Authorization: Bearer {token}\r\n");
        http::request_with(one.http(1), method, target, &header, b"")
            .unwrap()
            .status
    };
    let add = |group: &Cluster| {
        format!(
            "/cluster/groups?name=g2&members={}",
            group.spec().replace('=', "%3D")
        )
    };
    assert_eq!(ask(&writer.0, "POST", &add(&two)), 403);
    assert_eq!(ask(&operator.0, "POST", &add(&stranger)), 409);
    assert_eq!(ask(&operator.0, "POST", &add(&Cluster::started(1, &[]))), 409);
    eventually("the group is added", || {
        (ask(&operator.0, "POST", &add(&two)) == 200).then_some(())
    });
    let rebalance = "/cluster/shards/rebalance?wait=1&deadline_ms=20000";
    assert_eq!(
        [&writer.0, &operator.0].map(|token| ask(token, "POST", rebalance)),
        [403, 200]
    );
    let set = format!("/set?key={HIGH}&value=v");
    assert_eq!(
        ["wrong", &reader.0, &writer.0].map(|token| ask(token, "POST", &set)),
        [401, 403, 200]
    );
    assert_eq!(ask(&reader.0, "GET", "/cluster/shards"), 200);
}

#[test]
fn a_dead_group_without_slots_stops_no_watch_or_backup_and_a_blocked_move_says_why() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    let (one, mut two) = (Cluster::started(1, &[]), Cluster::started(1, &[]));
    must(&one, &["add-group", "g2", two.spec()]);
    must(&one, &["move", "0-9", "g2"]);
    must(&one, &["move", "0-9", "g1"]);
    two.kill_all();
    let from = format!("http://{}", one.http(1));
    let still_works = || {
        let index = &ok(&one, "/scan")["index"];
        let watches = [format!("from={index}"), format!("key={LOW}")].map(|query| watch(one.http(1), &query));
        let version = ok(&one, &format!("/set?key={LOW}&value=v"))["version"].as_u64();
        for mut watch in watches {
            assert_eq!(watch.next().map(|(version, ..)| version), version);
        }
        succeeded(&kvnode(&["backup", "--to", &url, "--urls", &from], &[]));
        succeeded(&kvnode(&["backup", "verify", &url], &[]));
    };
    still_works();

    let mut command = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    command.args(["admin", "--urls", &from, "move", "0-9", "g2"]);
    let mut waiting = command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let line = BufReader::new(waiting.stderr.take().unwrap()).lines().next();
    waiting.kill().unwrap();
    waiting.wait().unwrap();
    let blocked = shards(&one)["moving"]["blocked"].to_string();
    for reason in [line.unwrap().unwrap(), blocked] {
        assert!(reason.contains("g2 cannot be reached"), "{reason}");
    }
    still_works();
}

#[test]
fn a_move_into_a_full_group_says_why_it_waits() {
    let (one, two) = (
        Cluster::started(1, &[]),
        Cluster::started(1, &["--max-data-bytes", "1000"]),
    );
    fill(&one, 100, |number| format!("{{{HIGH}}}{number}"));
    must(&one, &["add-group", "g2", two.spec()]);
    must(&one, &["move", "512-600", "g2", "--no-wait"]);
    eventually("the reason is listed", || {
        shards(&two)["moving"]["blocked"]
            .as_str()?
            .contains("max_data_bytes")
            .then_some(())
    });
}

#[test]
fn a_watch_starts_from_a_fresh_scan_however_busy_another_group_has_been() {
    let (one, two) = two_groups();
    let large = json!({ "key": LOW, "value": "x".repeat(1_000_000) }).to_string();
    // The first prefix has a whole tag, so only the idle group is scanned. The second prefix scans both groups.
    for (prefix, key) in [("%7Ba%7D", "{a}1"), ("%7Ba", "{a}2")] {
        // These writes overflow the 16 MiB of changes that the first group keeps.
        (0..18).for_each(|_| done(&one, 1, "/set", large.as_bytes()));
        let index = &ok(&two, &format!("/scan?prefix={prefix}"))["index"];
        done(
            &one,
            1,
            "/set",
            json!({ "key": key, "value": "v" }).to_string().as_bytes(),
        );
        let mut changes = watch(two.http(1), &format!("prefix={prefix}&from={index}"));
        assert_eq!(changes.next().unwrap().1, key);
    }
}

#[test]
fn little_of_a_busy_slot_is_left_to_copy_when_it_freezes() {
    const KEYS: usize = 100;
    let (one, two) = (Cluster::started(1, &[]), Cluster::started(1, &[]));
    must(&one, &["add-group", "g2", two.spec()]);
    let value = "x".repeat(64 << 10);
    let write = |number: usize| {
        let body = format!(r#"{{"key":"{{{HIGH}}}{}","value":"{value}"}}"#, number % KEYS);
        http::request(one.http(1), "POST", "/set", body.as_bytes()).is_ok_and(|answer| answer.status == 200)
    };
    assert!((0..KEYS).all(write));
    let is_moving = AtomicBool::new(true);
    let moved = std::thread::scope(|scope| {
        for writer in 0..8 {
            let numbers = (writer * 13..).take_while(|_| is_moving.load(Ordering::Relaxed));
            scope.spawn(move || numbers.map(write).for_each(drop));
        }
        let moved = admin(&one, &["move", "512-600", "g2"]);
        is_moving.store(false, Ordering::Relaxed);
        moved
    });
    succeeded(&moved);
    let log = one.stderr(1);
    let (_, chunks) = log.split_once("frozen_chunks=").expect("the handover is logged");
    let chunks: usize = chunks.split_whitespace().next().unwrap().parse().unwrap();
    assert!(
        chunks <= 8,
        "{chunks} of the slot's 25 chunks were copied while it was frozen"
    );
}

/// Has a single node propose a sharding entry with this text, as a peer would.
pub(crate) fn propose_control(cluster: &Cluster, text: &str) {
    let (key, value, ttl_ms) = ("".into(), text.into(), None);
    let command = kvnode::state::command::Command::new(Operation::Set { key, value, ttl_ms });
    block_on(async {
        let mut stream = plain(cluster.raft(1)).await;
        greet(&mut stream, &hello("ordeal", "n1"))
            .await
            .expect("a welcome");
        send(&mut stream, &framed(&(1_u64, Request::Propose(command, None))))
            .await
            .unwrap();
    });
}

#[test]
fn a_sharding_entry_that_does_not_decode_stops_the_node() {
    let mut cluster = Cluster::started(1, &[]);
    propose_control(&cluster, "shard1:fw");
    assert_eq!(cluster.ended(1), 255);
    let log = cluster.stderr(1);
    assert!(log.lines().last().unwrap().contains("cannot decode"), "{log}");
    let (directory, to) = (cluster.data(1), format!("file://{}", cluster.data(2).display()));
    let salvage = kvnode(
        &["backup", "--from-dir", directory.to_str().unwrap(), "--to", &to],
        &[],
    );
    assert!(failed(&salvage, 255).contains("cannot decode"));
}

/// The snapshot keeps out a new member that runs a version without sharding. Such a version refuses the snapshot, but
/// would apply the log's sharding entries as writes.
#[test]
fn a_new_member_of_a_sharded_group_starts_from_a_snapshot() {
    let (mut one, two) = (Cluster::started(1, &[]), Cluster::started(1, &[]));
    must(&one, &["add-group", "g2", two.spec()]);
    eventually("a snapshot", || {
        (one.status(1)?["snapshot"].as_u64()? > 0).then_some(())
    });
    let added = one.plan_another();
    one.start(added);
    eventually("the node responds", || one.status(added));
    done(
        &one,
        1,
        "/cluster/members",
        one.member(added).to_string().as_bytes(),
    );
    assert!(one.stderr(added).contains("installing a snapshot"));
}
