//! Finds the history in a run folder or results directory of Ordeal, Jepsen or Maelstrom.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use itertools::Itertools;

/// The files that may hold a run's history, the most complete first.
const HISTORIES: [&str; 6] = [
    "history.jsonl",
    "history.edn",
    "history.json",
    "history.txt",
    "history.csv",
    "jepsen.log",
];
/// A run folder is `store/TEST/START-TIME`.
const DEPTH: usize = 2;

/// The path itself unless it is a folder; else the history in it, in its `latest` run, or in its only subfolder.
pub(super) fn locate(path: &Path) -> io::Result<PathBuf> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    let mut folder = path.to_owned();
    for _ in 0..=DEPTH {
        if let Some(history) = history_in(&folder) {
            return Ok(history);
        }
        if folder.join("test.jepsen").exists() {
            let problem = "this run's directory has only Jepsen's binary test.jepsen, which is not supported; \
                           `lein run analyze` writes history.edn";
            return Err(io::Error::new(io::ErrorKind::IsADirectory, problem));
        }
        if let Some(empty) = files_in(&folder).next() {
            let problem = format!(
                "{} is empty; the run may have ended before it was saved",
                empty.display()
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        }
        match run_in(&folder)? {
            Some(run) => folder = run,
            None => break,
        }
    }
    let problem = format!(
        "this directory has no {} and no `latest` run; name a run's folder or a file",
        HISTORIES.join(", ")
    );
    Err(io::Error::new(io::ErrorKind::IsADirectory, problem))
}

/// The first non-empty history file. Jepsen leaves `history.edn` empty if it is killed while saving.
fn history_in(folder: &Path) -> Option<PathBuf> {
    files_in(folder).find(|file| fs::metadata(file).is_ok_and(|file| file.len() > 0))
}

fn files_in(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let names = HISTORIES.iter();
    let files =
        names.flat_map(|name| ["", ".gz", ".zst"].map(|suffix| folder.join(format!("{name}{suffix}"))));
    files.filter(|file| file.is_file())
}

fn run_in(folder: &Path) -> io::Result<Option<PathBuf>> {
    let latest = folder.join("latest");
    if latest.is_dir() {
        return Ok(Some(latest));
    }
    let entries = fs::read_dir(folder)?.flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    Ok(folders.exactly_one().ok().map(|only| only.path()))
}
