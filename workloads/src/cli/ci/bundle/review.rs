//! The list of the user's files in a bundle. Any of them may hold a secret that no pattern recognises.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The most names on one line.
const NAMES: usize = 8;

/// The names of the files to review, by folder.
#[derive(Debug, Default)]
pub(super) struct Review(BTreeMap<String, BTreeSet<String>>);

impl Review {
    /// The most bytes that listing the file at `path` takes.
    pub(super) fn cost(path: &Path) -> u64 {
        (path.to_string_lossy().len() + "review : \n".len()) as u64
    }

    pub(super) fn add(&mut self, path: &str) {
        let (folder, name) = path.rsplit_once('/').unwrap_or((".", path));
        self.0
            .entry(folder.to_owned())
            .or_default()
            .insert(name.to_owned());
    }

    /// The list, cut off after `most` lines. Folders with the same names, such as the disks of a cluster, share an entry.
    pub(super) fn text(&self, most: usize) -> String {
        let mut alike = BTreeMap::<_, Vec<_>>::new();
        for (folder, names) in &self.0 {
            alike.entry(names).or_default().push(folder);
        }
        let mut entries = Vec::from_iter(alike);
        entries.sort_by_key(|(_, folders)| folders[0]);
        let mut lines = Vec::new();
        for (names, folders) in entries {
            let names = Vec::from_iter(names.iter().map(String::as_str));
            lines.extend(
                (names.chunks(NAMES)).map(|it| format!("review {}/: {}\n", folders[0], it.join(", "))),
            );
            lines.extend(folders[1..].iter().map(|it| format!("  also in {it}/\n")));
        }
        if lines.len() > most {
            lines.truncate(most);
            lines.push(format!("{} has the rest of this list\n", super::LIST));
        }
        format!(
            "\nNo file is known to be free of secrets. Results, reports and histories quote your commands, logs and data.\n{}",
            lines.concat()
        )
    }
}
