//! The journal: one line for each finished run, so that a killed command can resume.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// An append-only file of JSON entries. Its first line is the edition that all entries share.
#[derive(Debug)]
pub(crate) struct Journal<Entry> {
    path: PathBuf,
    file: File,
    entries: Vec<Entry>,
}

impl<Entry: Serialize + DeserializeOwned> Journal<Entry> {
    /// Opens or creates the journal at `path`, and locks it until dropped. A truncated last line is discarded.
    ///
    /// # Errors
    /// When it cannot be read or written, is in use, or begins with another edition.
    pub(crate) fn open<Edition>(path: &Path, edition: &Edition) -> Result<Self>
    where
        Edition: Serialize + DeserializeOwned + PartialEq,
    {
        let mut file = hold(path)?;
        let text = whole_lines(&mut file, path)?;
        let mut lines = text.lines().zip(1..);
        match parse_lines::<Edition>(path, lines.by_ref().take(1))?.first() {
            None => append(&mut file, path, edition)?,
            Some(known) if known == edition => {}
            Some(_) => bail!(
                "{} was written with different programs or settings; use --fresh to start from scratch, or --out to keep it and use another directory",
                path.display()
            ),
        }
        let entries = parse_lines(path, lines)?;
        Ok(Self {
            path: path.to_owned(),
            file,
            entries,
        })
    }

    /// Empties the journal at `path`.
    ///
    /// # Errors
    /// When it is in use, or cannot be written.
    pub(crate) fn begin_anew(path: &Path) -> Result<()> {
        hold(path)?.set_len(0).with_context(|| path.display().to_string())
    }

    /// The entries, oldest first.
    #[must_use]
    pub(crate) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Appends an entry, which is on disk when this returns.
    ///
    /// # Errors
    /// When the entry cannot be written.
    pub(crate) fn keep(&mut self, entry: Entry) -> Result<()> {
        append(&mut self.file, &self.path, &entry)?;
        self.entries.push(entry);
        Ok(())
    }
}

pub(crate) fn open_to_append(path: &Path) -> Result<File> {
    let opened = OpenOptions::new()
        .create(true)
        .read(true)
        .append(true)
        .mode(0o600)
        .open(path);
    opened.with_context(|| format!("cannot open {}", path.display()))
}

/// Reads a file, and truncates an incomplete last line so that the next entry starts on a line of its own.
pub(crate) fn whole_lines(file: &mut File, path: &Path) -> Result<String> {
    let at = || format!("cannot read {}", path.display());
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).with_context(at)?;
    let last = bytes.iter().rposition(|byte| *byte == b'\n');
    let whole = last.map_or(0, |end| end + 1);
    if whole < bytes.len() {
        bytes.truncate(whole);
        file.set_len(whole as u64).with_context(at)?;
    }
    String::from_utf8(bytes).with_context(at)
}

/// Parses numbered lines of JSON.
pub(crate) fn parse_lines<'a, T: DeserializeOwned>(
    path: &Path,
    lines: impl Iterator<Item = (&'a str, usize)>,
) -> Result<Vec<T>> {
    let damaged = |number| {
        format!(
            "{}:{number} is damaged; repair that line, or choose another directory with --out",
            path.display()
        )
    };
    lines
        .map(|(line, number)| serde_json::from_str(line).with_context(|| damaged(number)))
        .collect()
}

/// Appends a line of JSON and syncs it.
pub(crate) fn append(file: &mut File, path: &Path, entry: &impl Serialize) -> Result<()> {
    writeln!(file, "{}", serde_json::to_string(entry)?)
        .and_then(|()| file.sync_data())
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Opens the file with an exclusive lock.
fn hold(path: &Path) -> Result<File> {
    let at = || path.display().to_string();
    let file = open_to_append(path)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            bail!(
                "{} is in use by another process: wait for it, or choose another directory with --out",
                at()
            )
        }
        Err(TryLockError::Error(error)) => Err(error).with_context(at),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(path: &Path, edition: &str) -> Result<Journal<(u64, String)>> {
        Journal::open(path, &edition.to_owned())
    }

    #[test]
    fn a_journal_goes_on_where_it_was_killed() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("trials.jsonl");
        let one = (1, "one\ntwo".to_owned());
        let mut journal = open(&path, "a").expect("begun");
        journal.keep(one.clone()).expect("kept");
        let refused = open(&path, "a").expect_err("in use").to_string();
        assert!(refused.contains("in use"), "{refused}");
        drop(journal);
        let mut file = OpenOptions::new().append(true).open(&path).expect("there");
        file.write_all(b"[2,\"cut sh\xc3").expect("written");
        drop(file);
        let mut journal = open(&path, "a").expect("opened");
        assert_eq!(journal.entries(), std::slice::from_ref(&one));
        let two = (2, "two".to_owned());
        journal.keep(two.clone()).expect("kept");
        drop(journal);
        let journal = open(&path, "a").expect("opened");
        assert_eq!(journal.entries(), [one, two]);
        drop(journal);
        let refused = open(&path, "b").expect_err("another edition").to_string();
        assert!(refused.contains("--fresh"), "{refused}");
        Journal::<(u64, String)>::begin_anew(&path).expect("forgotten");
        assert_eq!(open(&path, "b").expect("begun").entries(), []);
    }
}
