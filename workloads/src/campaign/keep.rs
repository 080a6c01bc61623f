//! Deleting and trimming the directories of runs.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::Results;
use crate::record::folder::{folders, is_run, links_named};
use crate::record::results::Validity;
use crate::record::traffic;

/// The number of valid runs whose small files are kept. The oldest are deleted first.
const VALID_RUNS: usize = 50;

/// Deletes the large files of a valid run: its history and its nodes' directories. The verdict, report and settings are
/// kept.
pub(super) fn lighten(run: &Path) {
    let Ok(entries) = fs::read_dir(run) else { return };
    for entry in entries.flatten() {
        let path = entry.path();
        let directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
        // Errors are ignored: leftover files do not affect the next run.
        if directory {
            let _ = fs::remove_dir_all(path);
        } else if entry.file_name() == "history.jsonl" || entry.file_name() == crate::record::functions::FILE
        {
            let _ = fs::remove_file(path);
        }
    }
}

/// Removes the nodes' data from a run's folder. Its history and the nodes' logs stay.
pub(super) fn drop_data(run: &Path) {
    for node in folders(run) {
        let _ = fs::remove_dir_all(node.join("data"));
    }
}

/// Removes a run's capture and its diagram.
pub(super) fn drop_traffic(run: &Path) {
    for name in [traffic::FILE, traffic::DIAGRAM] {
        let _ = fs::remove_file(run.join(name));
    }
}

/// Removes the oldest of these valid runs, keeping the last [`VALID_RUNS`].
pub(super) fn thin_out(valid: &[PathBuf]) {
    // Stop at the first missing run: earlier calls have removed all older ones.
    for old in valid.iter().rev().skip(VALID_RUNS).take_while(|old| old.exists()) {
        let _ = fs::remove_dir_all(old);
    }
}

/// Removes the runs in `store` that are not `known`, which a killed command left incomplete. Keeps directories that are
/// not runs, and runs that found a violation before they could be recorded.
pub(super) fn sweep(store: &Path, known: &BTreeSet<PathBuf>) {
    let links = ["latest", "current"]
        .into_iter()
        .flat_map(|name| links_named(store, name));
    for slot in links.filter(|link| link.extension().is_some()) {
        let _ = fs::remove_file(slot);
    }
    let unknown = folders(store).into_iter().flat_map(|test| folders(&test));
    for run in unknown.filter(|run| !known.contains(run) && is_run(run)) {
        if Results::read(&run).is_ok_and(|results| results.valid == Validity::Invalid) {
            nemesis::say!(
                "kept {}: it is invalid, but is not in the journal and is not counted",
                run.display()
            );
        } else {
            forget(store, &run);
        }
    }
}

/// Removes a run and the links to it.
pub(crate) fn forget(store: &Path, run: &Path) {
    for link in ["latest", "current"].map(|name| store.join(name)) {
        if fs::read_link(&link).is_ok_and(|target| store.join(target) == run) {
            let _ = fs::remove_file(link);
        }
    }
    let _ = fs::remove_dir_all(run);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_knows_goes_and_what_is_large() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = folder.path();
        for (run, results) in [
            ("t/1", "{}"),
            ("t/2", "{}"),
            ("t/4", r#"{"valid":false}"#),
            ("u/3", "{}"),
        ] {
            fs::create_dir_all(store.join(run).join("n1")).expect("made");
            fs::write(store.join(run).join("history.jsonl"), "{}").expect("written");
            fs::write(store.join(run).join("results.json"), results).expect("written");
        }
        fs::create_dir_all(store.join("exp/checkpoints")).expect("made");
        std::os::unix::fs::symlink("t/2", store.join("current")).expect("linked");
        sweep(store, &BTreeSet::from([store.join("t/1"), store.join("u/3")]));
        assert!(!store.join("t/2").exists() && fs::read_link(store.join("current")).is_err());
        assert!(store.join("t/1/history.jsonl").exists());
        assert!(store.join("exp/checkpoints").exists(), "that is no run");
        assert!(store.join("t/4/history.jsonl").exists(), "that is a violation");
        lighten(&store.join("u/3"));
        assert!(!store.join("u/3/history.jsonl").exists() && !store.join("u/3/n1").exists());
        assert!(store.join("u/3/results.json").exists());
        let many: Vec<PathBuf> = (0..VALID_RUNS + 1)
            .map(|n| store.join("v").join(n.to_string()))
            .collect();
        many.iter().for_each(|run| fs::create_dir_all(run).expect("made"));
        thin_out(&many);
        assert!(!many[0].exists() && many[1].exists());
    }
}
