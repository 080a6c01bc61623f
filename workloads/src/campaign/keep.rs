//! Deleting and trimming the directories of runs.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use ordeal_model::Validity;
use ordeal_model::{folders, functions, links_named, origin, owned, traffic};

use super::Results;

/// The number of valid runs whose small files are kept. The oldest are deleted first.
const VALID_RUNS: usize = 50;

/// Deletes the large files of a valid run: its history and its nodes' directories. The verdict, report and settings are
/// kept.
pub(super) fn lighten(run: &Path) {
    let files = ["history.jsonl", functions::FILE].map(|name| run.join(name));
    folders(run)
        .iter()
        .chain(&files)
        .for_each(|path| owned::remove(path));
}

/// Removes the nodes' data from a run's folder. Its history and the nodes' logs stay.
pub(super) fn drop_data(run: &Path) {
    for node in folders(run) {
        owned::remove(&node.join("data"));
    }
}

/// Removes a run's capture and its diagram.
pub(super) fn drop_traffic(run: &Path) {
    for name in [traffic::FILE, traffic::DIAGRAM] {
        owned::remove(&run.join(name));
    }
}

/// Removes the oldest of these valid runs, keeping the last [`VALID_RUNS`].
pub(super) fn thin_out(valid: &[PathBuf]) {
    // Stop at the first run without results: earlier calls have removed all older ones.
    for old in valid
        .iter()
        .rev()
        .skip(VALID_RUNS)
        .take_while(|old| old.join("results.json").exists())
    {
        owned::remove(old);
    }
}

/// Removes the runs in `store` that are not `known`, which a killed command left incomplete. Keeps the user's
/// directories and copies of runs, and runs that found a violation before they could be recorded.
pub(super) fn sweep(store: &Path, known: &BTreeSet<PathBuf>) {
    let links = ["latest", "current"]
        .into_iter()
        .flat_map(|name| links_named(store, name));
    for slot in links.filter(|link| link.extension().is_some()) {
        owned::remove(&slot);
    }
    let is_copy = |run: &Path| run.join(origin::FILE).exists() && origin::directory(run).is_none();
    let unknown = folders(store).into_iter().flat_map(|test| folders(&test));
    for run in unknown.filter(|run| !known.contains(run) && owned::is_ours(run) && !is_copy(run)) {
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
            owned::remove(&link);
        }
    }
    owned::remove(run);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes run `number` in `store`, with this verdict.
    fn run(store: &Path, number: usize, valid: bool) -> PathBuf {
        let run = store.join(format!("t/20261229T150452.{number:03}Z"));
        fs::create_dir_all(run.join("n1")).expect("made");
        fs::write(run.join("history.jsonl"), "{}").expect("written");
        fs::write(
            run.join("results.json"),
            format!(r#"{{"ordeal":1,"valid":{valid}}}"#),
        )
        .expect("written");
        run
    }

    #[test]
    fn sweep_removes_only_unknown_runs_without_a_violation() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = folder.path();
        let [known, unknown, invalid, copy] =
            [(1, true), (2, true), (3, false), (4, true)].map(|(number, valid)| run(store, number, valid));
        let stamp = r#"{"kind":"run","stamp":"of another folder","directory":"."}"#;
        fs::write(copy.join(origin::FILE), stamp).expect("written");
        fs::create_dir_all(store.join("exp/checkpoints")).expect("made");
        ordeal_model::link(store, "current", &unknown).expect("linked");
        sweep(store, &BTreeSet::from([known.clone()]));
        assert!(!unknown.exists() && fs::read_link(store.join("current")).is_err());
        assert!(store.join("exp/checkpoints").exists());
        for kept in [known, invalid, copy] {
            assert!(kept.join("history.jsonl").exists(), "{kept:?}");
        }
    }

    #[test]
    fn valid_runs_lose_their_large_files_and_the_oldest_are_removed() {
        let folder = tempfile::tempdir().expect("a folder");
        let many = Vec::from_iter((0..=VALID_RUNS).map(|number| run(folder.path(), number, true)));
        lighten(&many[1]);
        assert!(!many[1].join("history.jsonl").exists() && !many[1].join("n1").exists());
        thin_out(&many);
        assert!(!many[0].exists() && many[1].join("results.json").exists());
    }
}
