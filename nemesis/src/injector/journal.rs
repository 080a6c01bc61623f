//! On-disk journal of the active faults, written before each is applied.
//!
//! The file is append-only JSON lines: `begin` before a fault is applied, `amend` when its effect changes, and `end`
//! once it is fully undone. The next process to open the journal must undo every fault that has no `end`. A torn
//! last line is truncated: a fault is applied only after its line is on disk.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};

use crate::fault::FaultSpec;
use crate::fault::effect::Effect;
use crate::fault::node::NodeId;
use crate::fault::record::FaultId;

/// See [`Backend::instances`](crate::Backend::instances).
pub(crate) type Instances = BTreeMap<NodeId, String>;

/// A fault as recorded in the journal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: FaultId,
    pub(crate) fault: FaultSpec,
    /// The fault resolved to specific nodes and links.
    pub(crate) effect: Effect,
    /// A description of the affected nodes.
    pub(crate) sentence: String,
    /// When the fault expires, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) until_ms: Option<u64>,
}

/// A fault, and the instances that the nodes ran on when it was applied.
#[derive(Serialize, Deserialize)]
pub(crate) struct Begun {
    #[serde(flatten)]
    pub(crate) entry: Entry,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) instances: Instances,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase")]
enum Line {
    Begin(Box<Begun>),
    Amend { id: FaultId, effect: Effect },
    End { id: FaultId },
}

/// How every [`Line`] starts.
const LINE_START: &[u8] = br#"{"do":""#;

/// Whether `text` has a line of a journal, or is what a power failure may leave of the first.
fn is_journal(text: &[u8]) -> bool {
    let mut lines = text.split(|byte| *byte == b'\n');
    let mut start = text.iter().zip(LINE_START);
    lines.any(|line| line.starts_with(LINE_START))
        || start.all(|(byte, expected)| byte == expected || *byte == 0)
}

/// Why a journal cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// Another nemesis holds it.
    #[error(
        "another nemesis controls this cluster (it has locked {0}): stop it, or send it commands with `nemesis --cluster`"
    )]
    Held(PathBuf),
    /// Something else has its name.
    #[error("{0} is in the way, and Ordeal did not make it: move it, or choose another directory")]
    InTheWay(PathBuf),
    /// It could not be read or written.
    #[error("journal {path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A complete line is corrupt, so the faults to undo are unknown.
    #[error(
        "journal {path}, line {line}: {message}; manually undo the faults that `nemesis status` shows, then delete the file"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The line, counted from 1.
        line: usize,
        /// What is wrong with it.
        message: String,
    },
}

/// An open journal. While it is open no other process can open it.
#[derive(Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    file: Flock<File>,
    next: u64,
    /// Whether the faults can outlive this machine, so that each line must be synced.
    pub(super) needs_sync: bool,
}

impl Journal {
    /// Opens or creates the journal at `path`, and returns its faults that have begun and not ended. Fails if another
    /// process has it open, it cannot be written, or is damaged.
    pub(crate) fn open(path: &Path) -> Result<(Journal, Vec<Begun>), JournalError> {
        let io = |source| JournalError::Io {
            path: path.to_owned(),
            source,
        };
        if path.symlink_metadata().is_ok_and(|it| !it.is_file()) {
            return Err(JournalError::InTheWay(path.to_owned()));
        }
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(io)?;
        let mut file =
            Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| match errno {
                nix::errno::Errno::EWOULDBLOCK => JournalError::Held(path.to_owned()),
                other => io(other.into()),
            })?;
        let mut text = Vec::new();
        file.read_to_end(&mut text).map_err(io)?;
        if !is_journal(&text) {
            return Err(JournalError::InTheWay(path.to_owned()));
        }
        let whole = text
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |at| at + 1);
        if whole < text.len() {
            file.set_len(whole as u64).map_err(io)?;
            file.seek(SeekFrom::End(0)).map_err(io)?;
        }
        let (held, last) = replay(&text[..whole]).map_err(|(line, message)| JournalError::Damaged {
            path: path.to_owned(),
            line,
            message,
        })?;
        Ok((
            Journal {
                path: path.to_owned(),
                file,
                next: last + 1,
                needs_sync: true,
            },
            held,
        ))
    }

    /// Checks that no other process has the journal open. Call it before expensive setup that precedes opening it.
    ///
    /// # Errors
    /// Those of [`Journal::open`].
    pub(crate) fn is_free(path: &Path) -> Result<(), JournalError> {
        Journal::open(path).map(drop)
    }

    /// The ID of the next fault.
    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    /// Records that a fault is about to be applied to these instances. Returns once the record is on disk; after an
    /// error, the fault must not be applied.
    pub(crate) fn begin(
        &mut self,
        instances: Instances,
        fault: &FaultSpec,
        effect: &Effect,
        sentence: &str,
        until_ms: Option<u64>,
    ) -> Result<Entry, JournalError> {
        let entry = Entry {
            id: FaultId(self.next),
            fault: fault.clone(),
            effect: effect.clone(),
            sentence: sentence.to_owned(),
            until_ms,
        };
        self.write(&Line::Begin(Box::new(Begun {
            entry: entry.clone(),
            instances,
        })))?;
        self.next += 1;
        Ok(entry)
    }

    /// Replaces the recorded effect of a fault, for example after part of it was undone.
    ///
    /// # Errors
    /// If it could not be written.
    pub(crate) fn amend(&mut self, id: FaultId, effect: &Effect) -> Result<(), JournalError> {
        self.write(&Line::Amend {
            id,
            effect: effect.clone(),
        })
    }

    /// Records that a fault has been undone.
    ///
    /// # Errors
    /// If it could not be written.
    pub(crate) fn end(&mut self, id: FaultId) -> Result<(), JournalError> {
        self.write(&Line::End { id })
    }

    fn write(&mut self, line: &Line) -> Result<(), JournalError> {
        let mut text = serde_json::to_vec(line).expect("journal lines are plain data");
        text.push(b'\n');
        let write = |file: &mut File| {
            let whole = file.metadata()?.len();
            file.write_all(&text)
                .and_then(|()| if self.needs_sync { file.sync_data() } else { Ok(()) })
                .inspect_err(|_| {
                    // Remove the partial line. It would corrupt the next one and make the whole journal unreadable.
                    let _ = file.set_len(whole);
                    let _ = file.seek(SeekFrom::End(0));
                })
        };
        write(&mut self.file).map_err(|source| JournalError::Io {
            path: self.path.clone(),
            source,
        })
    }
}

/// The entries that have begun and not ended, and the highest ID used.
fn replay(text: &[u8]) -> Result<(Vec<Begun>, u64), (usize, String)> {
    let mut held: Vec<Begun> = Vec::new();
    let mut last = 0;
    let lines = text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    for (number, line) in (1..).zip(lines) {
        let line: Line = serde_json::from_slice(line).map_err(|error| (number, error.to_string()))?;
        match line {
            Line::Begin(begun) => {
                last = last.max(begun.entry.id.0);
                held.push(*begun);
            }
            Line::Amend { id, effect } => {
                let begun = held.iter_mut().find(|begun| begun.entry.id == id);
                let begun =
                    begun.ok_or_else(|| (number, format!("fault {id} is amended but was never started")))?;
                begun.entry.effect = effect;
            }
            Line::End { id } => held.retain(|begun| begun.entry.id != id),
        }
    }
    Ok((held, last))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::target::Target;

    fn kill() -> FaultSpec {
        FaultSpec::from(crate::FaultKind::Kill { target: Target::One })
    }

    #[test]
    fn what_was_begun_and_not_ended_is_found_again() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let path = dir.path().join("journal");
        let (mut journal, held) = Journal::open(&path).expect("opens");
        assert!(held.is_empty());
        let first = journal
            .begin(Instances::new(), &kill(), &Effect::default(), "n1", None)
            .expect("writes");
        let second = journal
            .begin(Instances::new(), &kill(), &Effect::default(), "n2", None)
            .expect("writes");
        journal.end(first.id).expect("writes");
        assert!(
            matches!(Journal::open(&path), Err(JournalError::Held(_))),
            "two may not hold it"
        );
        drop(journal);
        let (mut journal, held) = Journal::open(&path).expect("opens");
        assert_eq!(Vec::from_iter(held.iter().map(|it| &it.entry)), [&second]);
        let third = journal
            .begin(Instances::new(), &kill(), &Effect::default(), "n3", None)
            .expect("writes");
        assert!(third.id > second.id, "numbers are never given twice");
    }

    #[test]
    fn a_torn_last_line_was_never_applied_and_damage_before_it_is_reported() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let path = dir.path().join("journal");
        let (mut journal, _) = Journal::open(&path).expect("opens");
        journal
            .begin(Instances::new(), &kill(), &Effect::default(), "n1", None)
            .expect("writes");
        drop(journal);
        let whole = std::fs::read(&path).expect("readable");
        for cut in 0..whole.len() {
            let mut torn = whole.clone();
            torn.extend_from_slice(&whole[..cut]);
            std::fs::write(&path, &torn).expect("writable");
            let (journal, held) = Journal::open(&path).expect("a torn tail is no damage");
            assert_eq!(held.len(), 1, "cut at {cut}");
            drop(journal);
            assert_eq!(std::fs::read(&path).expect("readable"), whole, "cut at {cut}");
        }
        std::fs::write(&path, [b"garbage\n".as_slice(), &whole].concat()).expect("writable");
        assert!(matches!(
            Journal::open(&path),
            Err(JournalError::Damaged { line: 1, .. })
        ));
    }
}
