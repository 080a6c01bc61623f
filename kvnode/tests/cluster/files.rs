//! Other users cannot read kvnode's files, and kvnode leaves files that it did not make alone.
#![expect(clippy::disallowed_methods, reason = "the tests are the outside world")]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nix::sys::stat::{Mode, umask};

use crate::harness::{Cluster, eventually};
use crate::restored::{fill, kvnode, name_of, restore, succeeded};

/// The files and folders at or below `path` to which other users have any access.
fn shared(path: &Path) -> Vec<PathBuf> {
    let mode = fs::metadata(path).unwrap().permissions().mode();
    let own = (mode & 0o077 != 0).then(|| path.to_owned());
    let children = fs::read_dir(path).into_iter().flatten();
    let below = children.flat_map(|entry| shared(&entry.unwrap().path()));
    own.into_iter().chain(below).collect()
}

fn back_up(cluster: &Cluster, folder: &Path) -> String {
    let (to, from) = (
        format!("file://{}", folder.display()),
        format!("http://{}", cluster.http(1)),
    );
    name_of(&succeeded(&kvnode(
        &["backup", "--to", &to, "--urls", &from],
        &[],
    )))
}

#[test]
fn data_backups_and_restored_directories_are_private() {
    // The usual umask, which the nodes inherit.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    let folder = tempfile::tempdir().unwrap();
    let (backups, restored) = (folder.path().join("backups"), folder.path().join("restored"));
    let mut cluster = Cluster::started(1, &[]);
    fill(&cluster, 1, 10, 10);
    back_up(&cluster, &backups);
    cluster.kill_all();
    let from = format!("file://{}", backups.display());
    succeeded(&restore(&from, &restored, cluster.spec(), &[], &[]));
    for path in [&cluster.data(1), &backups, &restored] {
        assert_eq!(shared(path), [] as [PathBuf; 0]);
    }
}

#[test]
fn node_closes_the_folders_of_a_readable_data_directory() {
    let mut cluster = Cluster::started(1, &[]);
    cluster.kill_all();
    let folders = ["log", "snapshots"].map(|name| cluster.data(1).join(name));
    for folder in &folders {
        fs::set_permissions(folder, PermissionsExt::from_mode(0o755)).unwrap();
    }
    cluster.start_all();
    cluster.leader();
    cluster.kill_all();
    assert!(folders.iter().all(|folder| !shared(folder).contains(folder)));
}

#[test]
fn node_keeps_foreign_files_in_its_data_directory() {
    let mut cluster = Cluster::planned(1, &[]);
    let names = [
        "node.tmp",
        "log/notes.tmp",
        "snapshots/draft.tmp",
        "snapshots/before-upgrade.kv",
    ];
    let files = names.map(|name| cluster.data(1).join(name));
    for file in &files {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "mine").unwrap();
    }
    cluster.start_all();
    cluster.leader();
    for keys in [1, 2] {
        fill(&cluster, 1, keys, 10);
        let url = format!("http://{}", cluster.http(1));
        succeeded(&kvnode(&["admin", "--urls", &url, "snapshot"], &[]));
    }
    for file in &files {
        assert_eq!(fs::read_to_string(file).unwrap(), "mine");
    }
}

#[test]
fn pruning_keeps_foreign_files_in_a_backup() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::started(1, &[]);
    let [annotated, plain] = [(); 2].map(|()| folder.path().join(back_up(&cluster, folder.path())));
    fs::write(annotated.join("NOTES.txt"), "mine").unwrap();
    fs::write(plain.join("snapshot.kv#1"), "an interrupted upload").unwrap();
    cluster.kill_all();
    let url = format!("file://{}", folder.path().display());
    let flags = ["--backup-to", &url, "--backup-every-s", "1", "--backup-keep", "1"];
    cluster.set_flags(flags.map(str::to_owned).into());
    cluster.start_all();
    eventually("both backups are pruned", || {
        (!plain.exists() && !annotated.join("snapshot.kv").exists()).then_some(())
    });
    assert_eq!(fs::read_to_string(annotated.join("NOTES.txt")).unwrap(), "mine");
}
