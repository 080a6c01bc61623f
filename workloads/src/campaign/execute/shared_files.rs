//! Looks for files that several clusters write, although their system file says that they can run side by side.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ordeal_cluster::CACHE_LOCK;
use ordeal_model::is_run;

use super::usage::Process;

/// The most entries that are searched below a folder, those nearest to it first.
const MOST_ENTRIES: usize = 2000;

/// The regular files that a process has open for writing. Each comes with its device, since a path may lead to another
/// file in another mount namespace. The lock of Ordeal's program cache is left out, because every run takes it, and
/// so is `/proc`, through which a run's tracer sets breakpoints.
pub(super) fn open_for_writing(process: u64) -> impl Iterator<Item = (PathBuf, u64)> {
    let descriptors = fs::read_dir(format!("/proc/{process}/fd"))
        .into_iter()
        .flatten()
        .flatten();
    descriptors.filter_map(|link| {
        // Files that only the cluster can see are its own. Asking a simulated disk about them might block.
        let path = fs::read_link(link.path()).ok().filter(|it| {
            it.is_absolute() && !it.starts_with("/proc") && it.is_file() && !it.ends_with(CACHE_LOCK)
        })?;
        // The link's permissions are the mode in which the file was opened.
        let is_written = !link.metadata().ok()?.permissions().readonly() && !path.ancestors().any(is_run);
        is_written.then(|| Some((path, fs::metadata(link.path()).ok()?.dev())))?
    })
}

/// A file below `folder` that was written within the last `time`, and then closed. Sampling the open files misses such a
/// file. A file that is still open is either sampled or another program's, such as the log of this command.
pub(super) fn changed_below(folder: &Path, time: Duration, store: &Path) -> Option<PathBuf> {
    let open = Vec::from_iter(
        Process::all()
            .iter()
            .flat_map(|it| open_for_writing(it.id))
            .map(|it| it.0),
    );
    let is_ours = |path: &Path| {
        let name = path.file_name().unwrap_or_default();
        Some(path) == store.parent()
            || path == store
            || is_run(path)
            || ["store", "target", ".git", "__pycache__"]
                .iter()
                .any(|it| name == *it)
    };
    let mut paths = vec![folder.canonicalize().ok()?];
    for place in 0..MOST_ENTRIES {
        let path = paths.get(place)?.clone();
        let Ok(metadata) = path.symlink_metadata() else {
            continue;
        };
        let age = metadata.modified().ok().and_then(|at| at.elapsed().ok());
        if metadata.is_dir() {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            paths.extend(entries.map(|it| it.path()).filter(|it| !is_ours(it)));
        } else if metadata.is_file() && age.is_some_and(|age| age < time) && !open.contains(&path) {
            return Some(path);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_cache_lock_is_ignored_but_a_stores_lock_is_not() {
        let folder = tempfile::tempdir().expect("a folder");
        let here = folder.path().canonicalize().expect("it exists");
        let _open = [CACHE_LOCK, ".lock"].map(|name| fs::File::create(here.join(name)).expect("created"));
        let written = open_for_writing(std::process::id().into()).map(|it| it.0);
        let written = Vec::from_iter(written.filter(|it| it.starts_with(&here)));
        assert_eq!(written, [here.join(".lock")]);
    }

    #[test]
    fn memory_of_a_traced_process_is_no_shared_file() {
        let _memory = fs::File::options()
            .write(true)
            .open("/proc/self/mem")
            .expect("opened");
        let written = Vec::from_iter(open_for_writing(std::process::id().into()).map(|it| it.0));
        assert!(written.iter().all(|it| !it.ends_with("mem")), "{written:?}");
    }

    #[test]
    fn written_file_is_seen_while_it_is_open_and_after_it_is_closed() {
        let folder = tempfile::tempdir().expect("a folder");
        let here = folder.path().canonicalize().expect("it exists");
        let (path, store) = (here.join("n1.db"), here.join("out/runs"));
        fs::create_dir_all(&store)
            .and_then(|()| fs::write(here.join("out/hunt.json"), ""))
            .expect("written");
        let is_open = || open_for_writing(std::process::id().into()).any(|it| it.0 == path);
        let changed = |seconds| changed_below(&here, Duration::from_secs(seconds), &store);

        let file = fs::File::create(&path).expect("created");
        assert_eq!((is_open(), changed(600)), (true, None));
        drop(file);
        let _reader = fs::File::open(&path).expect("opened");
        assert_eq!(
            (is_open(), changed(600), changed(0)),
            (false, Some(path.clone()), None)
        );
    }
}
