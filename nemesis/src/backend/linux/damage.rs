//! Truncates or corrupts the files of a dead node.
//!
//! Damage is never undone: the node must detect it.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rand::RngExt;
use rand::rngs::ChaCha8Rng;

use crate::fault::{Damage, FilePattern};

/// The message for a node that has no data to damage.
pub(crate) const NOTHING: &str = "it has no data to damage";

/// A file that could be damaged.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DataFile {
    pub(crate) path: PathBuf,
    /// Its length in bytes without trailing zeros, which are unused preallocated space.
    pub(crate) length: u64,
}

/// One change to one file.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Wound {
    /// Truncates the file from `was` to `length` bytes.
    #[display("{} truncated from {was} to {length} bytes", path.display())]
    Cut { path: PathBuf, length: u64, was: u64 },
    /// Flips bit `bit` (0 is the lowest) of the byte at `offset`.
    #[display("{}: bit {bit} of byte {offset} flipped", path.display())]
    Flip { path: PathBuf, offset: u64, bit: u8 },
}

impl Wound {
    /// The affected file.
    pub(crate) fn path(&self) -> &Path {
        match self {
            Wound::Cut { path, .. } | Wound::Flip { path, .. } => path,
        }
    }
}

/// Chooses what to damage among the non-empty files, without any I/O. A bit flip picks a byte uniformly, and
/// a truncation picks a file uniformly.
pub(crate) fn choose(damage: Damage, found: &[DataFile], rng: &mut ChaCha8Rng) -> Option<Vec<Wound>> {
    let mut files: Vec<&DataFile> = found.iter().filter(|file| file.length > 0).collect();
    // Make the choice independent of the order in which the file system lists them.
    files.sort();
    if files.is_empty() {
        return None;
    }
    Some(match damage {
        Damage::Truncate { bytes } => {
            let file = files[rng.random_range(0..files.len())];
            vec![Wound::Cut {
                path: file.path.clone(),
                length: file.length.saturating_sub(bytes),
                was: file.length,
            }]
        }
        Damage::BitFlip { bits } => {
            let total: u64 = files.iter().map(|file| file.length).sum();
            let flip = |_| {
                let mut offset = rng.random_range(0..total);
                let mut hit = files.iter();
                let mut file = hit.next().expect("there is one");
                while offset >= file.length {
                    offset -= file.length;
                    file = hit.next().expect("the lengths add up");
                }
                Wound::Flip {
                    path: file.path.clone(),
                    offset,
                    bit: rng.random_range(0..8),
                }
            };
            (0..bits).map(flip).collect()
        }
    })
}

/// The files below these folders.
pub(crate) fn files_below(folders: &[PathBuf]) -> std::io::Result<Vec<DataFile>> {
    let mut found = Vec::new();
    let mut folders = folders.to_vec();
    while let Some(folder) = folders.pop() {
        let entries = match std::fs::read_dir(&folder) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let kind = entry.file_type()?;
            if kind.is_dir() {
                folders.push(entry.path());
            } else if kind.is_file() {
                let length = used(&File::open(entry.path())?)?;
                found.push(DataFile {
                    path: entry.path(),
                    length,
                });
            }
        }
    }
    Ok(found)
}

/// The length of a file without trailing zeros.
fn used(file: &File) -> std::io::Result<u64> {
    let mut end = file.metadata()?.len();
    let mut block = [0; 64 << 10];
    while end > 0 {
        let from = end.saturating_sub(block.len() as u64);
        let block = &mut block[..(end - from) as usize];
        file.read_exact_at(block, from)?;
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            return Ok(from + last as u64 + 1);
        }
        end = from;
    }
    Ok(0)
}

/// Applies and syncs the damage. Returns whether reading the file back confirms it.
pub(crate) fn strike(wound: &Wound) -> std::io::Result<bool> {
    let open = |path: &Path| OpenOptions::new().read(true).write(true).open(path);
    match wound {
        Wound::Cut { path, length, .. } => {
            let file = open(path)?;
            file.set_len(*length)?;
            file.sync_all()?;
            Ok(file.metadata()?.len() == *length)
        }
        Wound::Flip { path, offset, bit } => {
            let file = open(path)?;
            let mut byte = [0];
            file.read_exact_at(&mut byte, *offset)?;
            let flipped = [byte[0] ^ (1 << bit)];
            file.write_all_at(&flipped, *offset)?;
            file.sync_all()?;
            file.read_exact_at(&mut byte, *offset)?;
            Ok(byte == flipped)
        }
    }
}

/// Damages files below these local directories. Returns whether the damage was confirmed, and a description.
pub(crate) fn damage_folders(
    damage: Damage,
    folders: &[PathBuf],
    rng: &mut ChaCha8Rng,
) -> std::io::Result<(bool, String)> {
    damage_among(damage, &files_below(folders)?, None, rng)
}

/// Keeps the files whose path relative to `folder` matches the pattern `files`. Without a pattern, keeps all.
pub(crate) fn select(mut found: Vec<DataFile>, folder: &Path, files: Option<&FilePattern>) -> Vec<DataFile> {
    found.retain(|file| {
        let relative = file.path.strip_prefix(folder).unwrap_or(&file.path);
        files.is_none_or(|files| files.matches(relative))
    });
    found
}

/// The message that explains why nothing was damaged. It names the pattern, if there is one.
pub(crate) fn nothing(files: Option<&FilePattern>) -> String {
    files.map_or(NOTHING.to_owned(), |files| {
        format!("no file with data in its data directory matches {files}")
    })
}

/// Like [`damage_folders`], for the files that `files` has selected.
pub(crate) fn damage_among(
    damage: Damage,
    found: &[DataFile],
    files: Option<&FilePattern>,
    rng: &mut ChaCha8Rng,
) -> std::io::Result<(bool, String)> {
    let Some(wounds) = choose(damage, found, rng) else {
        return Ok((false, nothing(files)));
    };
    let mut seen = true;
    for wound in &wounds {
        seen &= strike(wound)?;
    }
    Ok((seen, describe(&wounds)))
}

/// Describes the damage in one line.
pub(crate) fn describe(wounds: &[Wound]) -> String {
    let all: Vec<String> = wounds.iter().map(Wound::to_string).collect();
    all.join("; ")
}

/// Removes the contents of these directories, but not the directories themselves.
pub(crate) fn empty(folders: &[PathBuf]) -> std::io::Result<()> {
    for folder in folders {
        let entries = match std::fs::read_dir(folder) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                std::fs::remove_dir_all(entry.path())?;
            } else {
                std::fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn folder() -> tempfile::TempDir {
        let folder = tempfile::tempdir().expect("a temporary folder");
        std::fs::create_dir(folder.path().join("deep")).expect("a folder");
        for (name, bytes) in [("a", 100), ("deep/b", 50), ("empty", 0)] {
            std::fs::write(folder.path().join(name), vec![7u8; bytes]).expect("writable");
        }
        folder
    }

    fn contents(folder: &tempfile::TempDir) -> Vec<u8> {
        ["a", "deep/b", "empty"]
            .iter()
            .flat_map(|name| std::fs::read(folder.path().join(name)).expect("readable"))
            .collect()
    }

    #[test]
    fn bits_are_flipped_and_nothing_else() {
        let folder = folder();
        let mut rng = ChaCha8Rng::seed_from_u64(5);
        let below = [folder.path().to_owned()];
        let (seen, description) =
            damage_folders(Damage::BitFlip { bits: 3 }, &below, &mut rng).expect("files of ours");
        assert!(seen, "{description}");
        let ones = contents(&folder)
            .iter()
            .map(|byte| (byte ^ 7).count_ones())
            .sum::<u32>();
        // Two flips of the same bit would cancel out, but that does not happen with this seed.
        assert_eq!((contents(&folder).len(), ones), (150, 3), "{description}");
    }

    #[test]
    fn a_file_loses_its_end_and_an_empty_one_is_never_chosen() {
        for seed in 0..20 {
            let folder = folder();
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let below = [folder.path().to_owned()];
            let (seen, description) =
                damage_folders(Damage::Truncate { bytes: 60 }, &below, &mut rng).expect("files of ours");
            assert!(seen, "{description}");
            assert!([90, 100].contains(&contents(&folder).len()), "{description}");
        }
        let nothing = [DataFile {
            path: "empty".into(),
            length: 0,
        }];
        let mut rng = ChaCha8Rng::seed_from_u64(0);
        assert_eq!(choose(Damage::BitFlip { bits: 1 }, &nothing, &mut rng), None);
    }

    #[test]
    fn a_wiped_folder_is_empty_and_there() {
        let folder = folder();
        empty(&[folder.path().to_owned()]).expect("ours");
        assert_eq!(std::fs::read_dir(folder.path()).expect("there").count(), 0);
    }
}
