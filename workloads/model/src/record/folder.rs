//! The results directory: `store/<test>/<start time>/`, with the links `latest` and `current`.

use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};
use nemesis::control::{Client, cluster_file};
use nix::sys::memfd::{MFdFlags, memfd_create};

use super::owned;

/// The environment variable that gives a run its [slot](Links::slot).
pub const SLOT: &str = "ORDEAL_SLOT";

/// The `latest` and `current` symlinks in a results directory, which a campaign follows to find the folder of one of
/// its runs.
#[derive(Debug, Clone)]
pub struct Links {
    pub store: PathBuf,
    /// Distinguishes parallel runs that share a results directory. Each slot has its own links, such as `latest.2`.
    pub slot: Option<usize>,
}

impl Links {
    /// The path of the link `name` (`latest` or `current`), with the slot as a suffix if there is one.
    pub fn path(&self, name: &str) -> PathBuf {
        (self.store).join(self.slot.map_or(name.to_owned(), |slot| format!("{name}.{slot}")))
    }

    /// Removes both links.
    pub fn remove(&self) -> Result<()> {
        for link in ["latest", "current"].map(|name| self.path(name)) {
            owned::require_free(&link)?;
            owned::remove(&link);
        }
        Ok(())
    }
}

/// A file with these contents that has no name and is never on a disk, to pass to a child process.
pub fn in_memory(bytes: &[u8]) -> Result<fs::File> {
    let mut file = fs::File::from(memfd_create("ordeal", MFdFlags::MFD_CLOEXEC)?);
    file.write_all(bytes)?;
    Ok(file)
}

/// The link names that this process uses for `name`: `name` itself, and `name.SLOT` if the process has a slot.
pub fn link_names(name: &str) -> impl Iterator<Item = String> {
    let slot = std::env::var(SLOT)
        .ok()
        .and_then(|slot| slot.parse::<usize>().ok());
    [name.to_owned()]
        .into_iter()
        .chain(slot.map(|slot| format!("{name}.{slot}")))
}

/// The symlinks in `store` that are named `name`, with or without a slot suffix.
pub fn links_named(store: &Path, name: &'static str) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(store).into_iter().flatten().flatten();
    (entries.map(|entry| entry.path()))
        .filter(move |it| it.is_symlink() && it.file_stem() == Some(name.as_ref()))
}

/// The folder of one run.
#[derive(Debug, Clone)]
pub struct RunDir {
    root: PathBuf,
    path: PathBuf,
}

impl RunDir {
    /// Creates the private directory for a run of `test` that starts at `started`. Points `current` at it, unless `current`
    /// belongs to a running interactive cluster.
    ///
    /// # Errors
    /// When the results directory cannot be written, or a file of the user's is in the place of a link.
    pub fn create(root: &Path, test: &str, started: jiff::Timestamp) -> Result<Self> {
        let what = || {
            format!(
                "cannot write to the results directory {} (choose another with --store)",
                root.display()
            )
        };
        let mut current = Vec::from_iter(link_names("current"));
        current.retain(|name| is_run(&root.join(name)) || !has_an_owner(&root.join(name)));
        let mut links = link_names("latest").chain(current.clone());
        links.try_for_each(|name| owned::require_free(&root.join(name)))?;
        fs::create_dir_all(root).with_context(what)?;
        let root = root.canonicalize().with_context(what)?;
        let stamp = started.strftime("%Y%m%dT%H%M%S.%3fZ").to_string();
        let parent = root.join(test);
        fs::create_dir_all(&parent).with_context(what)?;
        // Two runs may start in the same millisecond.
        let mut path = parent.join(&stamp);
        let mut again = 1;
        while let Err(e) = owned::private().create(&path) {
            if e.kind() != io::ErrorKind::AlreadyExists || again > 99 {
                return Err(e).with_context(what);
            }
            path = parent.join(format!("{stamp}-{again}"));
            again += 1;
        }
        super::origin::mark(&path);
        current.iter().try_for_each(|name| link(&root, name, &path))?;
        Ok(Self { root, path })
    }

    /// The directory of an earlier run, given its absolute path.
    pub fn existing(path: &Path) -> Self {
        let root = path.ancestors().nth(2).unwrap_or(path);
        Self {
            root: root.to_owned(),
            path: path.to_owned(),
        }
    }

    /// The directory's absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// A file or folder of the run.
    #[must_use]
    pub fn join(&self, name: impl AsRef<Path>) -> PathBuf {
        self.path.join(name)
    }

    /// The folder of one node: its log and its data.
    ///
    /// # Errors
    /// When it cannot be created.
    pub fn node(&self, name: &str) -> io::Result<PathBuf> {
        let path = self.path.join(name);
        fs::create_dir_all(&path)?;
        Ok(path)
    }

    /// Marks the run as finished: points `latest` here and removes `current`.
    ///
    /// # Errors
    /// When the links cannot be changed.
    pub fn finish(&self) -> Result<PathBuf> {
        link_names("latest").try_for_each(|name| link(&self.root, &name, &self.path))?;
        self.release()?;
        Ok(self.root.join("latest"))
    }

    /// Removes `current` if it still points here.
    ///
    /// # Errors
    /// When the link cannot be removed.
    pub fn release(&self) -> io::Result<()> {
        for current in link_names("current").map(|name| self.root.join(name)) {
            if fs::read_link(&current).is_ok_and(|target| self.root.join(target) == self.path) {
                // A parallel run may have replaced the link and then removed it since the check above, so a failure to
                // remove it is an error only if the link still exists.
                fs::remove_file(&current)
                    .or_else(|error| if current.is_symlink() { Err(error) } else { Ok(()) })?;
            }
        }
        Ok(())
    }
}

/// Points the link `name` in `store` at the folder `run`. The link is never missing meanwhile.
pub fn link(store: &Path, name: &str, run: &Path) -> Result<()> {
    let (path, target) = (store.join(name), run.strip_prefix(store)?);
    owned::require_free(&path)?;
    owned::replace(&path, |aside| symlink(target, aside))
}

/// Whether the directory belongs to a cluster whose owner is running, which `down` and `nemesis` must be able to find.
fn has_an_owner(folder: &Path) -> bool {
    folder.join(cluster_file::FILE_NAME).exists() && Client::connect(folder).is_ok()
}

/// Maximum search depth for runs: that of `soak/NAME/runs/TEST/TIME`, plus one.
const DEPTH: usize = 6;
/// Maximum number of runs to find. Beyond it, the directories that sort first by name are omitted.
const MOST: usize = 20_000;

/// Every run has at least one of these files.
pub const RUN_FILES: [&str; 3] = ["test.toml", "history.jsonl", "results.json"];

/// Whether this is the directory of a run.
pub fn is_run(folder: &Path) -> bool {
    RUN_FILES.iter().any(|name| folder.join(name).is_file())
}

/// The run directories in and below `folder`, in reverse order of name.
pub fn runs_below(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    walk(folder, DEPTH, is_run, &mut found);
    found
}

/// Whether this is the directory of a run or of `crash`, even one that reached no verdict.
pub(crate) fn is_result(folder: &Path) -> bool {
    let test = folder.parent().and_then(Path::file_name).unwrap_or_default();
    is_run(folder)
        || folder.join("crash.json").is_file()
        || test.to_string_lossy().ends_with("-crash") && folder.join(super::origin::FILE).is_file()
}

/// Like [`runs_below`], with the directories of `crash`.
pub fn results_below(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    walk(folder, DEPTH, is_result, &mut found);
    found
}

/// Links are not followed: each run is found once, and none outside.
fn walk(folder: &Path, depth: usize, is_wanted: fn(&Path) -> bool, found: &mut Vec<PathBuf>) {
    if found.len() >= MOST {
        return;
    }
    if is_wanted(folder) {
        found.push(folder.to_owned());
    } else if depth > 0 {
        for below in folders(folder).iter().rev() {
            walk(below, depth - 1, is_wanted, found);
        }
    }
}

/// The directories in a directory, sorted; none if it cannot be read. Links are not followed.
pub fn folders(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let mut paths: Vec<PathBuf> = folders.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Atomically writes a file that only its owner can read.
///
/// # Errors
/// When the file cannot be written, or one of the user's is in its place.
pub fn write_whole(path: &Path, bytes: &[u8]) -> Result<()> {
    let mut options = fs::File::options();
    options.write(true).create_new(true).mode(0o600);
    owned::replace(path, |aside| options.open(aside)?.write_all(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_follow_the_run() {
        let folder = tempfile::tempdir().expect("a folder");
        let root = folder.path().join("store");
        let now = jiff::Timestamp::now();
        let first = RunDir::create(&root, "t", now).expect("made");
        let second = RunDir::create(&root, "t", now).expect("made in the same millisecond");
        assert_ne!(first.path(), second.path());
        let target = |name: &str| fs::canonicalize(root.join(name)).ok();
        assert_eq!(target("current").as_deref(), Some(second.path()));
        first.finish().expect("finished");
        assert_eq!(target("latest").as_deref(), Some(first.path()));
        assert_eq!(
            target("current").as_deref(),
            Some(second.path()),
            "another run's link is left alone"
        );
        second.finish().expect("finished");
        assert_eq!(target("current"), None);
    }
}
