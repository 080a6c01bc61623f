//! Tests of backups in a folder: under load, restored, damaged, incomplete and periodic.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use kvnode::env::fs;
use serde_json::{Value, json};

use crate::harness::{Cluster, eventually};
use crate::load::Load;
use crate::restored::{done, everything, failed, fill, kvnode, name_of, restore, restored, succeeded, text};

fn backup(cluster: &Cluster, node: usize, url: &str) -> String {
    let from = format!("http://{}", cluster.http(node));
    succeeded(&kvnode(&["backup", "--to", url, "--urls", &from], &[]))
}

fn listed(url: &str) -> Vec<String> {
    let stdout = succeeded(&kvnode(&["backup", "list", url], &[]));
    stdout
        .lines()
        .map(|line| line.split(' ').next().expect("a name").to_owned())
        .collect()
}

#[test]
fn the_response_of_the_backup_route_can_be_restored() {
    let cluster = Cluster::started(1, &[]);
    fill(&cluster, 1, 100, 50);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("state.kv");
    let path = file.to_str().unwrap();
    // HTTP/1.0, so that the body is not chunked.
    let response = crate::http::raw(cluster.http(1), b"GET /cluster/backup HTTP/1.0\r\n\r\n").unwrap();
    fs::write_durably(&file, &response.body).unwrap();
    let verified = succeeded(&kvnode(&["backup", "verify", &format!("file://{path}")], &[]));
    assert!(verified.contains("100 keys"), "{verified}");
    let (other, _) = restored(path, 1, &[], &[]);
    assert_eq!(everything(&other, 1), everything(&cluster, 1));

    fs::write_durably(&file, &response.body[..response.body.len() / 2]).unwrap();
    let directory = folder.path().join("data");
    let error = failed(&restore(path, &directory, cluster.spec(), &[], &[]), 255);
    assert!(error.contains(path) && !directory.exists(), "{error}");
}

/// A restored cluster has every key, value, version and stored response, and the clock, and continues from
/// there.
#[test]
fn a_restored_cluster_has_everything_and_goes_on() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}/backups", folder.path().display());
    let cluster = Cluster::started(3, &[]);
    let leader = cluster.leader();
    fill(&cluster, leader, 500, 50);
    let load = Load::on(&cluster.addresses());
    load.goes_on(50);
    // Back up from every node under load. Even a follower's backup must include every acknowledged write.
    for node in cluster.numbers() {
        let set = json!({ "key": "before", "value": format!("backup from n{node}") });
        done(&cluster, leader, "/set", set.to_string().as_bytes());
        let stdout = backup(&cluster, node, &url);
        let (other, _) = restored(&format!("{url}/{}", name_of(&stdout)), 1, &[], &[]);
        assert_eq!(
            other.get(1, "/get?key=before").json()["value"],
            set["value"],
            "n{node}"
        );
        for client in 0..4 {
            // The appended numbers start at the first and have no gap.
            let found = other.get(1, &format!("/get?key=load{client}")).json();
            let found = found["value"].as_str().expect("a value");
            let wanted: String = (0..found.matches(',').count()).map(|n| format!("{n},")).collect();
            assert_eq!(found, wanted, "client {client}");
        }
    }
    load.goes_on(50);
    load.ends_well(&cluster);

    let last = json!({ "key": "last", "value": "once" });
    let first = eventually("a named write", || {
        let answer = cluster.post_named(leader, "/append", "client:1", &last);
        (answer.status == 200).then(|| answer.json())
    });
    // Retry until the backup matches the state. While keys have a TTL, the replicated clock advances every few seconds,
    // which changes the state's hash.
    let (quiet, state) = eventually("a backup of the state as it was before", || {
        let quiet = cluster.converged();
        let state = quiet["state_hash"].as_str().expect("a hash").to_owned();
        let stdout = backup(&cluster, leader, &url);
        stdout.contains(&state).then_some((quiet, state))
    });
    assert!(listed(&url).len() >= 4);
    assert!(succeeded(&kvnode(&["backup", "verify", &url], &[])).contains("verified"));

    let (mut other, stdout) = restored(&url, 2, &[], &[]);
    let add = stdout
        .lines()
        .find_map(|line| line.strip_prefix("add n2: kvnode "));
    let add: Vec<&str> = add.expect("what makes it grow").split(' ').collect();
    assert_eq!(everything(&other, 1), everything(&cluster, leader));
    let status = other.status(1).unwrap();
    assert_eq!(status["cluster"], "restored");
    assert_eq!(status["nodes"].as_array().unwrap().len(), 1);
    assert!(status["term"].as_u64() > quiet["term"].as_u64(), "{status}");
    // A repetition is answered as the first time and not executed again.
    let again = other.post_named(1, "/append", "client:1", &last).json();
    assert_eq!(again["version"], first["version"]);
    assert_eq!(other.get(1, "/get?key=last").json()["value"], "once");
    // Versions continue from the backup.
    let set = other.get(1, "/set?key=new&value=1").json();
    assert!(set["version"].as_u64() > quiet["applied"].as_u64(), "{set}");

    // The cluster grows, and survives the loss of all processes.
    other.start(2);
    eventually("n2 is added by the command that was printed", || {
        kvnode(&add, &[]).status.success().then_some(())
    });
    other.converged();
    let all = everything(&other, 2);
    assert_eq!(all, everything(&other, 1));
    other.kill_all();
    // The first node still has the restored snapshot, with the backup's state.
    let data = other.data(1).display().to_string();
    let began = succeeded(&kvnode(&["inspect", &data], &[]));
    assert!(began.contains(&format!("state {state}")), "{began}");
    other.start_all();
    other.leader();
    assert_eq!(everything(&other, 1), all);
}

/// A majority is permanently lost, and a new cluster is built from the surviving node's directory.
#[test]
fn a_store_is_read_out_of_the_directory_of_a_node_that_is_left() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    let mut cluster = Cluster::started(3, &["--snapshot-every", "100", "--log-keep", "10"]);
    let leader = cluster.leader();
    fill(&cluster, leader, 250, 50);
    cluster.converged();
    let (left, before) = (leader % 3 + 1, everything(&cluster, leader));
    let directory = cluster.data(left).display().to_string();
    let salvage = || kvnode(&["backup", "--from-dir", &directory, "--to", &url], &[]);
    let stderr = failed(&salvage(), 254);
    assert!(stderr.contains("another kvnode uses this directory"), "{stderr}");
    cluster.kill_all();
    succeeded(&salvage());
    let (other, _) = restored(&url, 1, &[], &[]);
    assert_eq!(everything(&other, 1), before);
    assert_eq!(other.get(1, "/set?key=new&value=1").status, 200);

    // A damaged owner file stops the node from starting, but the data can still be salvaged.
    let owner = cluster.data(left).join("node.json");
    let owner_text = text(&fs::read_if_there(&owner).unwrap().expect("a file"));
    fs::write_durably(
        &owner,
        owner_text.replace(&format!("\"n{left}\""), "\"m1\"").as_bytes(),
    )
    .unwrap();
    cluster.start(left);
    assert_eq!(cluster.ended(left), 254);
    let stderr = cluster.stderr(left);
    let line = stderr.lines().last().expect("a line");
    assert!(
        line.contains("node.json is damaged") && line.contains("--from-dir"),
        "{line}"
    );
    succeeded(&salvage());
    let (other, _) = restored(&url, 1, &[], &[]);
    assert_eq!(everything(&other, 1), before);
}

/// Sets up one cluster of one node with one backup: its URL, folder and name.
fn one_backup(folder: &Path) -> (Cluster, String, PathBuf, String) {
    let cluster = Cluster::started(1, &[]);
    fill(&cluster, 1, 2000, 100);
    let url = format!("file://{}", folder.display());
    let name = name_of(&backup(&cluster, 1, &url));
    let of = folder.join(&name);
    (cluster, url, of, name)
}

#[test]
fn what_is_damaged_or_half_written_is_not_restored() {
    let folder = tempfile::tempdir().unwrap();
    let (cluster, url, of, name) = one_backup(folder.path());
    let data = folder.path().join("new");
    let refused = |want: &[&str]| {
        let stderr = failed(&restore(&url, &data, cluster.spec(), &[], &[]), 255);
        for want in want {
            assert!(stderr.contains(want), "'{want}' is not in {stderr}");
        }
        let verified = kvnode(&["backup", "verify", &url], &[]);
        assert_eq!(verified.status.code(), Some(255), "{verified:?}");
        assert!(fs::mark(&data).is_none(), "the directory was touched");
    };
    let snapshot = of.join("snapshot.kv");
    let whole = fs::read_if_there(&snapshot).unwrap().unwrap();
    let write = |bytes: &[u8]| fs::write_durably(&snapshot, bytes).unwrap();

    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 4;
    write(&damaged);
    refused(&[
        &name,
        "snapshot.kv: at byte ",
        "a block does not match its checksum",
    ]);
    write(&whole[..whole.len() - 100]);
    refused(&["the file is truncated"]);
    write(&[&whole[..], b"more"].concat());
    refused(&["its manifest says"]);
    write(&whole);

    let manifest = of.join("manifest.json");
    let text_of = fs::read_if_there(&manifest).unwrap().unwrap();
    let original: Value = serde_json::from_slice(&text_of).unwrap();
    for (field, value, want) in [
        ("sha256", json!("00"), "SHA-256"),
        ("keys", json!(1), "do not match its manifest"),
        ("format", json!(9), "use the version that wrote it"),
    ] {
        let mut changed = original.clone();
        changed[field] = value;
        fs::write_durably(&manifest, changed.to_string().as_bytes()).unwrap();
        let stderr = failed(
            &restore(&format!("{url}/{name}"), &data, cluster.spec(), &[], &[]),
            255,
        );
        assert!(stderr.contains(want), "{field}: {stderr}");
    }
    // Without its manifest, the folder is not listed as a backup.
    fs::remove(&manifest).unwrap();
    let output = kvnode(&["backup", "list", &url], &[]);
    assert_eq!(succeeded(&output), "");
    assert!(
        text(&output.stderr).contains(&format!("{name}: no manifest")),
        "{output:?}"
    );
    refused(&["no backup found (1 unfinished, 0 damaged)"]);
}

/// If a clock was wrong or the cluster was recreated under the same name, the latest date and the highest
/// index are in different backups, and the operator must choose.
#[test]
fn where_the_newest_backup_is_not_certain_none_is_restored() {
    let folder = tempfile::tempdir().unwrap();
    let (cluster, url, of, name) = one_backup(folder.path());
    let ahead = format!("2099{}", &name[4..]);
    let manifest = of.join("manifest.json");
    let manifest_text = text(&fs::read_if_there(&manifest).unwrap().unwrap());
    fs::write_durably(&manifest, manifest_text.replace(&name, &ahead).as_bytes()).unwrap();
    fs::rename_durably(&of, &of.with_file_name(&ahead)).unwrap();
    done(&cluster, 1, "/set?key=later&value=v", b"");
    let later = name_of(&backup(&cluster, 1, &url));
    assert_eq!(listed(&url), [&later[..], &ahead[..]]);
    let stderr = failed(
        &restore(&url, &folder.path().join("new"), cluster.spec(), &[], &[]),
        255,
    );
    assert!(stderr.contains(&later) && stderr.contains(&ahead), "{stderr}");
    let (other, _) = restored(&format!("{url}/{later}"), 1, &[], &[]);
    assert_eq!(other.get(1, "/get?key=later").json()["value"], "v");
}

#[test]
fn a_restore_touches_nothing_that_is_there() {
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, url, _, _) = one_backup(folder.path());
    // A restore refuses a directory in use, the old cluster's name, and a node that is not a member.
    let stderr = failed(&restore(&url, &cluster.data(1), cluster.spec(), &[], &[]), 254);
    assert!(stderr.contains("is not empty"), "{stderr}");
    let data = folder.path().join("new");
    let place = data.to_str().unwrap();
    let common = [
        "restore",
        "--from",
        &url,
        "--data-dir",
        place,
        "--cluster",
        cluster.spec(),
    ];
    let stderr = failed(
        &kvnode(
            &[&common[..], &["--node", "n1", "--cluster-id", "ordeal"]].concat(),
            &[],
        ),
        254,
    );
    assert!(stderr.contains("another --cluster-id"), "{stderr}");
    let stderr = failed(&kvnode(&common, &[]), 254);
    assert!(
        stderr.contains("--node, --cluster and --data-dir are required"),
        "{stderr}"
    );
    let stderr = failed(&kvnode(&[&common[..], &["--node", "n 7"]].concat(), &[]), 254);
    assert!(stderr.contains("--node: "), "{stderr}");
    let stderr = failed(&kvnode(&[&common[..], &["--node", "n7"]].concat(), &[]), 254);
    assert!(stderr.contains("node n7 is not in --cluster"), "{stderr}");
    for wrong in ["nowhere", "file:///no/such/folder", "s3://bucket"] {
        failed(&kvnode(&["backup", "list", wrong], &[]), 254);
    }
    // Without a name given, the new cluster gets one of its own.
    let stdout = succeeded(&kvnode(&[&common[..], &["--node", "n1"]].concat(), &[]));
    assert!(stdout.contains("--cluster-id ordeal-"), "{stdout}");
    // A node started with the old cluster name reports the directory's owner.
    cluster.kill(1);
    let output = kvnode(
        &["--node", "n1", "--cluster", cluster.spec(), "--data-dir", place],
        &[],
    );
    assert!(
        failed(&output, 254).contains("belongs to node n1 of cluster 'ordeal-"),
        "{output:?}"
    );
    // An interrupted restore.
    fs::write_durably(&data.join("restoring"), b"x").unwrap();
    let output = kvnode(
        &["--node", "n1", "--cluster", cluster.spec(), "--data-dir", place],
        &[],
    );
    assert!(
        failed(&output, 254).contains("an incomplete restore"),
        "{output:?}"
    );
}

/// The leader takes backups, and its successor continues. Old ones are pruned, and other clusters' are kept.
/// A failing store is reported and does no harm.
#[test]
#[expect(clippy::disallowed_methods, reason = "the test breaks a folder")]
fn the_cluster_backs_itself_up() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().join("backups");
    fs::create_dir_all(&place).unwrap();
    let url = format!("file://{}", place.display());
    // Another cluster's backup in the same location.
    let stranger = Cluster::started(1, &["--cluster-id", "stranger"]);
    let foreign = name_of(&backup(&stranger, 1, &url));
    let flags = ["--backup-to", &url, "--backup-every-s", "1", "--backup-keep", "2"];
    // Timeouts long enough that a busy machine causes no election.
    let timings = [
        "--heartbeat-ms",
        "200",
        "--election-min-ms",
        "2000",
        "--election-max-ms",
        "3000",
    ];
    let cluster = Cluster::started(3, &[&flags[..], &timings].concat());
    let metric = |node: usize, name: &str| -> u64 {
        let served = cluster
            .try_get(node, "/metrics")
            .map(|answer| text(&answer.body))
            .unwrap_or_default();
        let line = served
            .lines()
            .find(|line| line.starts_with(&format!("kvnode_{name} ")));
        line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
            .unwrap_or(0.0) as u64
    };
    let first = cluster.leader();
    eventually("four backups", || {
        (metric(first, "backups_total") >= 4).then_some(())
    });
    eventually("two are kept, and the other cluster's", || {
        let names = listed(&url);
        (names.len() == 3 && names.contains(&foreign)).then_some(())
    });
    let others: u64 = cluster
        .numbers()
        .filter(|node| *node != first)
        .map(|node| metric(node, "backups_total"))
        .sum();
    // Only the first leader takes backups, unless a busy machine has caused an election.
    assert!(others == 0 || cluster.status(first).unwrap()["term"].as_u64() > Some(1));

    let next = first % 3 + 1;
    let moved = cluster.ask(first, "POST", &format!("/cluster/transfer?to=n{next}"), b"");
    assert_eq!(moved.status, 200, "{}", text(&moved.body));
    eventually("the new leader makes them", || {
        (metric(cluster.leader(), "backups_total") >= 1 && cluster.leader() != first).then_some(())
    });

    // Replace the folder with a file.
    let aside = folder.path().join("aside");
    std::fs::rename(&place, &aside).unwrap();
    fs::write_durably(&place, b"").unwrap();
    let leader = eventually("a failure is told", || {
        let leader = cluster.leader();
        (metric(leader, "backup_failing") == 1).then_some(leader)
    });
    let status = cluster.status(leader).unwrap();
    assert!(
        status["backup"]["error"].is_string() && status["backup"]["next_try"].is_string(),
        "{status}"
    );
    let addresses: Vec<SocketAddr> = cluster.addresses();
    let load = Load::on(&addresses);
    load.goes_on(100);
    load.ends_well(&cluster);
    fs::remove(&place).unwrap();
    std::fs::rename(&aside, &place).unwrap();
    let made = metric(cluster.leader(), "backups_total");
    eventually("they go on", || {
        let leader = cluster.leader();
        (metric(leader, "backup_failing") == 0 && (leader != next || metric(leader, "backups_total") > made))
            .then_some(())
    });
    assert!(cluster.stderr(leader).contains("backup failed; retrying"));
}

/// A restarted node reads the newest backup from the store, ignoring any dated in the future.
#[test]
fn the_newest_backup_is_known_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    let mut cluster = Cluster::started(1, &["--backup-to", &url]);
    let metric = |cluster: &Cluster, name: &str| -> Option<f64> {
        let served = text(&cluster.try_get(1, "/metrics")?.body);
        let line = served
            .lines()
            .find(|line| line.starts_with(&format!("kvnode_{name} ")));
        line?.rsplit(' ').next()?.parse().ok()
    };
    let made = |cluster: &Cluster| metric(cluster, "backups_total").filter(|made| *made > 0.0);
    eventually("a backup", || made(&cluster));
    let taken = metric(&cluster, "backup_last_success_seconds");
    let again = |cluster: &mut Cluster| {
        cluster.kill(1);
        cluster.start(1);
    };
    again(&mut cluster);
    eventually("it is known", || {
        (metric(&cluster, "backup_last_success_seconds") == taken).then_some(())
    });
    assert_eq!(made(&cluster), None, "none is due");

    let name = &listed(&url)[0];
    let path = folder.path().join(name).join("manifest.json");
    let mut manifest: Value = serde_json::from_slice(&fs::read_if_there(&path).unwrap().unwrap()).unwrap();
    manifest["taken_ms"] = json!(manifest["taken_ms"].as_u64().unwrap() + 24 * 3_600_000);
    fs::write_durably(&path, manifest.to_string().as_bytes()).unwrap();
    again(&mut cluster);
    eventually("another backup", || made(&cluster));
    assert_eq!(metric(&cluster, "backup_failing"), Some(0.0));
    assert_eq!(listed(&url).len(), 2);
}

#[test]
fn settings_of_backups_are_checked() {
    let check = |more: &[&str]| {
        let common = [
            "--check-config",
            "--node",
            "n1",
            "--cluster",
            "n1=127.0.0.1:1:2",
            "--data-dir",
            "x",
        ];
        kvnode(&[&common[..], more].concat(), &[])
    };
    for (flags, want) in [
        (&["--backup-keep", "3"][..], "need --backup-to"),
        (
            &["--backup-to", "file:///tmp", "--backup-keep", "0"],
            "--backup-keep must be greater than 0",
        ),
        (
            &["--backup-to", "file:///tmp", "--backup-node", "n9"],
            "--backup-node n9 is not in --cluster",
        ),
        (&["--backup-to", "s3://bucket"], "set AWS_ACCESS_KEY_ID"),
        (&["--backup-to", "ftp://bucket"], "is not a backup location"),
    ] {
        let stderr = failed(&check(flags), 254);
        assert!(stderr.contains(want), "{flags:?}: {stderr}");
    }
    let stdout = succeeded(&check(&["--backup-to", "file:///tmp"]));
    assert!(
        stdout.contains("backup_every_s = 3600") && stdout.contains("backup_keep = 24"),
        "{stdout}"
    );
}

#[test]
fn the_backup_interval_takes_units_from_flag_variable_and_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kvnode.toml");
    let common = [
        "--check-config",
        "--node",
        "n1",
        "--cluster",
        "n1=127.0.0.1:1:2",
        "--data-dir",
        "x",
    ];
    let check = |more: &[&str], variables: &[(&str, &str)]| {
        kvnode(
            &[&common[..], &["--backup-to", "file:///tmp"], more].concat(),
            variables,
        )
    };
    let in_file = |value: &str| {
        fs::write_durably(&file, format!("backup_every_s = {value}\n").as_bytes()).unwrap();
        check(&["--config", file.to_str().unwrap()], &[])
    };
    for (output, want) in [
        (check(&["--backup-every-s", "1m30s"], &[]), "90"),
        (check(&[], &[("KVNODE_BACKUP_EVERY_S", "500ms")]), "\"500ms\""),
        (in_file("30"), "30"),
        (in_file("\"2m\""), "120"),
    ] {
        let printed = succeeded(&output);
        assert!(
            printed.contains(&format!("backup_every_s = {want} ")),
            "{printed}"
        );
    }
    let error = failed(&in_file("\"soon\""), 254);
    assert!(
        error.contains("kvnode.toml:1: backup_every_s: \"soon\" is not a duration"),
        "{error}"
    );
}
