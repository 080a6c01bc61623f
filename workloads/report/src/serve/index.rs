//! The index of runs in the results directory.

use std::collections::HashMap;
use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use ordeal_judge::results;
use ordeal_judge::results::Results;
use ordeal_model::Validity;
use ordeal_model::{is_run, runs_below};
use parking_lot::Mutex;
use serde::Deserialize;

use crate::report::Figures;

/// A run without results whose files have not changed for this long is no longer running.
const QUIET: Duration = Duration::from_secs(120);
/// How much of a history is read for its header, in bytes.
const LONGEST_HEADER: u64 = 1 << 20;

/// The state of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    /// It found a violation.
    Illegal,
    /// It is inconclusive.
    Unknown,
    /// It passed.
    Valid,
    /// It is in progress.
    Running,
    /// It was killed before its verdict.
    Unfinished,
}

impl State {
    /// The word in tables and filters.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Illegal => "invalid",
            Self::Unknown => "unknown",
            Self::Valid => "valid",
            Self::Running => "running",
            Self::Unfinished => "unfinished",
        }
    }
}

/// One run.
#[derive(Debug, Clone)]
pub(super) struct Run {
    /// Its directory, relative to the results directory.
    pub(super) path: String,
    /// Its start time, such as `2026-11-21 14:40:03`, or its directory's name if that is not a timestamp.
    pub(super) started: String,
    pub(super) state: State,
    pub(super) settings: Settings,
    pub(super) results: Results<Figures>,
}

/// The displayed fields of `test.toml`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Settings {
    pub(super) system: String,
    pub(super) workload: String,
    pub(super) nemesis: Vec<String>,
    pub(super) seed: Option<u64>,
    pub(super) bug: Option<String>,
    pub(super) again: String,
    /// All settings, for comparisons.
    #[serde(skip)]
    pub(super) all: toml::Table,
}

impl Settings {
    /// `test.toml` has only the paths of a system file and a plan. The history's header has the names in them.
    fn read(folder: &Path) -> Self {
        let text = fs::read_to_string(folder.join("test.toml")).unwrap_or_default();
        let mut settings: Self = toml::from_str(&text).unwrap_or_default();
        settings.all = toml::from_str(&text).unwrap_or_default();
        let header = header(folder).unwrap_or_default();
        let stem = Path::new(&settings.system)
            .file_stem()
            .and_then(|stem| stem.to_str());
        settings.system = header["system"].as_str().or(stem).unwrap_or_default().to_owned();
        if settings.all.contains_key("plan") {
            settings.nemesis = Vec::deserialize(&header["plan"]["faults"]).unwrap_or_default();
        }
        settings
    }
}

/// The first line of a run's history.
fn header(folder: &Path) -> Option<serde_json::Value> {
    let file = fs::File::open(folder.join("history.jsonl")).ok()?;
    serde_json::from_str(&BufReader::new(file.take(LONGEST_HEADER)).lines().next()?.ok()?).ok()
}

/// A results directory, with a cache of its finished runs.
#[derive(Debug)]
pub(super) struct RunIndex {
    root: PathBuf,
    /// Finished runs by directory, with the modification time of their results.
    known: Mutex<HashMap<PathBuf, (SystemTime, Run)>>,
}

impl RunIndex {
    pub(super) fn new(root: PathBuf) -> Self {
        Self {
            root,
            known: Mutex::default(),
        }
    }

    /// Every run, in no particular order.
    pub(super) fn runs(&self) -> Vec<Run> {
        let folders = runs_below(&self.root);
        let runs: Vec<Run> = folders.iter().filter_map(|folder| self.read(folder)).collect();
        self.known.lock().retain(|folder, _| folders.contains(folder));
        runs
    }

    /// The run at this path in the results directory, if there is one.
    pub(super) fn run(&self, path: &Path) -> Option<Run> {
        let folder = self.root.join(path).canonicalize().ok()?;
        // Reject links that lead outside the results directory.
        if !folder.starts_with(&self.root) || !is_run(&folder) {
            return None;
        }
        self.read(&folder)
    }

    fn read(&self, folder: &Path) -> Option<Run> {
        let written = fs::metadata(folder.join(results::FILE))
            .and_then(|file| file.modified())
            .ok();
        if let Some(written) = written
            && let Some((then, run)) = self.known.lock().get(folder)
            && *then == written
        {
            return Some(run.clone());
        }
        let path = folder.strip_prefix(&self.root).ok()?.to_str()?.to_owned();
        let results = Results::read(folder).ok();
        let state = match results.as_ref().map(|results| results.valid) {
            Some(Validity::Valid) => State::Valid,
            Some(Validity::Invalid) => State::Illegal,
            Some(Validity::Unknown) => State::Unknown,
            None if under_way(folder) => State::Running,
            None => State::Unfinished,
        };
        let run = Run {
            started: started(folder.file_name()?.to_str()?),
            path,
            state,
            settings: Settings::read(folder),
            results: results.unwrap_or_default(),
        };
        if let Some(written) = written {
            self.known
                .lock()
                .insert(folder.to_owned(), (written, run.clone()));
        }
        Some(run)
    }
}

/// Whether the run in `folder` is still in progress: a `current` link points at it, and its files have changed
/// recently.
fn under_way(folder: &Path) -> bool {
    let store = folder.ancestors().nth(2).unwrap_or(folder);
    let mut current = ordeal_model::links_named(store, "current");
    let ours = current.any(|link| link.canonicalize().is_ok_and(|target| target == folder));
    let is_recent = |name: &str| {
        let changed = fs::metadata(folder.join(name)).and_then(|file| file.modified());
        changed.is_ok_and(|changed| changed.elapsed().unwrap_or_default() < QUIET)
    };
    ours && (is_recent("history.jsonl") || is_recent("test.toml"))
}

/// Formats the timestamp in a directory's name.
fn started(name: &str) -> String {
    let time = name
        .get(..15)
        .map(|stamp| jiff::civil::DateTime::strptime("%Y%m%dT%H%M%S", stamp));
    match time {
        Some(Ok(time)) => time.strftime("%Y-%m-%d %H:%M:%S").to_string(),
        _ => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_name_the_system_and_the_planned_faults() {
        let folder = tempfile::tempdir().expect("a folder");
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).expect("written");
        write(
            "test.toml",
            "system = 'a/system.toml'\nnemesis = []\nplan = 'p.json'",
        );
        write(
            "history.jsonl",
            r#"{"system":"mine","plan":{"faults":["kill","pause"]}}"#,
        );
        let settings = Settings::read(folder.path());
        assert_eq!(settings.system, "mine");
        assert_eq!(settings.nemesis, ["kill", "pause"]);
    }

    #[test]
    fn runs_are_found_where_soak_and_matrix_leave_them_and_nowhere_outside() {
        let folder = tempfile::tempdir().expect("a folder");
        let root = folder
            .path()
            .join("store")
            .canonicalize()
            .unwrap_or_else(|_| folder.path().join("store"));
        let make = |path: &str, valid: &str| {
            let run = root.join(path);
            fs::create_dir_all(run.join("n1")).expect("made");
            fs::write(
                run.join("test.toml"),
                "system = \"systems/etcd.toml\"\nworkload = \"set\"\nseed = 4\n",
            )
            .expect("written");
            if !valid.is_empty() {
                fs::write(
                    run.join("results.json"),
                    format!("{{\"valid\": {valid}, \"sentence\": \"s\"}}"),
                )
                .expect("written");
            }
            run
        };
        make("etcd-set/20261121T144003.123Z", "true");
        make("soak/etcd-set-1234/runs/etcd-set/20261121T144103.123Z", "false");
        let running = make("etcd-set/20261121T154003.123Z", "");
        make("etcd-set/20261121T164003.123Z", "");
        std::os::unix::fs::symlink("etcd-set/20261121T154003.123Z", root.join("current")).expect("linked");
        let outside = folder.path().join("outside");
        fs::create_dir_all(&outside).expect("made");
        fs::write(outside.join("test.toml"), "").expect("written");
        std::os::unix::fs::symlink(&outside, root.join("escape")).expect("linked");
        let root = root.canonicalize().expect("there");
        let index = RunIndex::new(root.clone());
        let mut found: Vec<(String, State)> = index
            .runs()
            .into_iter()
            .map(|run| (run.started, run.state))
            .collect();
        found.sort();
        assert_eq!(
            found,
            [
                ("2026-11-21 14:40:03".to_owned(), State::Valid),
                ("2026-11-21 14:41:03".to_owned(), State::Illegal),
                ("2026-11-21 15:40:03".to_owned(), State::Running),
                ("2026-11-21 16:40:03".to_owned(), State::Unfinished),
            ]
        );
        assert!(
            index.run(Path::new("escape")).is_none(),
            "a link outside is none of ours"
        );
        assert!(index.run(Path::new("etcd-set")).is_none());
        let run = index.run(Path::new("current")).expect("a link inside");
        assert_eq!(
            (run.settings.system.as_str(), run.settings.seed),
            ("etcd", Some(4))
        );
        // A verdict that is written later is picked up.
        fs::write(
            running.join("results.json"),
            r#"{"valid": "unknown", "sentence": "s"}"#,
        )
        .expect("written");
        assert_eq!(
            index.run(Path::new("current")).map(|run| run.state),
            Some(State::Unknown)
        );
    }
}
