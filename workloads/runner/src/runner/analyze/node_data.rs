//! Deletes the nodes' data directories after a run, or reports their size.

use std::fs;
use std::path::{Path, PathBuf};

/// A run that leaves more bytes than this mentions `--discard-data`.
const LARGE: u64 = 100_000_000;

/// Deletes a valid run's node data if `discard` is set, or else returns a hint if the data is large.
pub(crate) fn tidy(run: &Path, nodes: usize, valid: bool, discard: bool) -> Option<String> {
    let folders = (1..=nodes).map(|node| run.join(nemesis::NodeId::numbered(node).as_str()).join("data"));
    let folders: Vec<PathBuf> = folders.filter(|folder| folder.is_dir()).collect();
    if discard && valid {
        let failure = |folder: &PathBuf| {
            let error = fs::remove_dir_all(folder).err()?;
            Some(format!("cannot delete {}: {error}", folder.display()))
        };
        let failures: Vec<String> = folders.iter().filter_map(failure).collect();
        return (!failures.is_empty()).then(|| failures.join("\n"));
    }
    let (all, data) = (size(run), folders.iter().map(|folder| size(folder)).sum::<u64>());
    (all > LARGE && data > 0 && !discard).then(|| {
        format!(
            "the run's directory holds {} MB, of which {} MB are node data; --discard-data deletes that after a \
             valid run",
            all / 1_000_000,
            data / 1_000_000
        )
    })
}

/// The bytes of all files below `folder`; links are not followed.
fn size(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let size_of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => size(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    };
    entries.map(size_of).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_run_loses_its_data_and_only_large_data_is_mentioned() {
        let folder = tempfile::tempdir().expect("a folder");
        let (run, data) = (folder.path(), folder.path().join("n2/data/db"));
        fs::create_dir_all(&data).expect("created");
        fs::write(run.join("n2/node.log"), "started").expect("written");
        let file = fs::File::create(data.join("table")).expect("created");
        assert_eq!(tidy(run, 2, true, false), None);
        file.set_len(LARGE + 1).expect("a sparse file");
        let hint = tidy(run, 2, true, false).expect("a hint");
        assert!(
            hint.contains("100 MB") && hint.contains("--discard-data"),
            "{hint}"
        );
        assert_eq!(tidy(run, 2, false, true), None);
        assert!(data.exists());
        assert_eq!(tidy(run, 2, true, true), None);
        assert!(!run.join("n2/data").exists() && run.join("n2/node.log").exists());
    }
}
