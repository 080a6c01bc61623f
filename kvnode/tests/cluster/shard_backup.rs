//! Backup and restore of a cluster with several groups.

use crate::harness::{Cluster, eventually};
use crate::restored::{everything, failed, kvnode, name_of, restore, succeeded};

fn admin(cluster: &Cluster, words: &[&str]) -> String {
    let url = format!("http://{}", cluster.http(1));
    succeeded(&kvnode(&[&["admin", "--urls", &url], words].concat(), &[]))
}

/// Two groups of one node, with 200 keys in the first.
fn two_groups(flags: &[&str]) -> (Cluster, Cluster) {
    let (one, two) = (Cluster::started(1, flags), Cluster::started(1, flags));
    crate::restored::fill(&one, 1, 200, 10);
    admin(&one, &["add-group", "g2", two.spec()]);
    (one, two)
}

/// Restores both groups at new addresses, and connects them.
fn restored(backup: &str) -> [Cluster; 2] {
    let groups = ["g1", "g2"].map(|group| {
        let mut cluster = Cluster::planned(1, &["--cluster-id", "restored"]);
        succeeded(&restore(
            backup,
            &cluster.data(1),
            cluster.spec(),
            &["--group", group],
            &[],
        ));
        cluster.start(1);
        cluster.leader();
        cluster
    });
    admin(&groups[0], &["set-group", "g2", groups[1].spec()]);
    eventually("the second group learns where the first is", || {
        groups[1].try_get(1, "/cluster/shards")
    });
    // `rebalance` waits for any move that was in progress at the time of the backup.
    admin(&groups[0], &["rebalance"]);
    groups
}

#[test]
fn a_backup_taken_during_a_rebalance_restores_every_key() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    let (one, two) = two_groups(&[]);
    let before = everything(&one, 1);
    admin(&one, &["rebalance", "--no-wait"]);
    let from = format!("http://{}", two.http(1));
    let printed = succeeded(&kvnode(&["backup", "--to", &url, "--urls", &from], &[]));
    let name = name_of(&printed);
    let backup = format!("{url}/{name}");
    let listed = succeeded(&kvnode(&["backup", "list", &url], &[]));
    assert!(
        listed.starts_with(&name) && listed.lines().count() == 1,
        "{listed}"
    );
    succeeded(&kvnode(&["backup", "verify", &url], &[]));

    let unused = folder.path().join("unused");
    for (from, flags, expected) in [
        (&backup, &[][..], "groups g1, g2"),
        (&backup, &["--group", "g3"], "groups g1, g2"),
        (&url, &["--group", "g1"], name.as_str()),
    ] {
        let error = failed(&restore(from, &unused, one.spec(), flags, &[]), 254);
        assert!(error.contains(expected), "{error}");
    }

    // Restore while the old cluster is still running at the addresses that the restored table lists.
    let [first, second] = restored(&backup);
    assert_eq!(everything(&first, 1), before);
    assert_eq!(everything(&second, 1), before);

    #[expect(clippy::disallowed_methods, reason = "the test damages a backup")]
    std::fs::remove_dir_all(folder.path().join(&name).join("g2")).unwrap();
    let error = failed(&kvnode(&["backup", "verify", &backup], &[]), 255);
    assert!(error.contains("missing"), "{error}");
}

#[test]
fn scheduled_backups_cover_all_groups_and_are_pruned() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    let (mut one, mut two) = two_groups(&["--backup-to", &url, "--backup-every-s=1", "--backup-keep=2"]);
    admin(&one, &["rebalance"]);
    let before = everything(&one, 1);
    let count = |cluster: &Cluster, line: &str| cluster.stderr(1).matches(line).count();
    let (first, second) = (count(&one, "backup completed"), count(&two, "backup completed"));
    eventually("four more backups", || {
        (count(&one, "backup completed") >= first + 4).then_some(())
    });
    assert_eq!(
        count(&two, "backup completed"),
        second,
        "only the first group takes backups"
    );
    one.kill(1);
    two.kill(1);
    let listed = succeeded(&kvnode(&["backup", "list", &url], &[]));
    let folders = kvnode::env::fs::list(folder.path()).unwrap().len();
    assert!(
        folders <= 3 && listed.lines().all(|line| line.contains("sharded")),
        "{folders}: {listed}"
    );
    let newest = listed.lines().last().unwrap().split(' ').next().unwrap();
    let [first, _second] = restored(&format!("{url}/{newest}"));
    assert_eq!(everything(&first, 1), before);
}
