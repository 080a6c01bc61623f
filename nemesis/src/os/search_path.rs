//! Searches for programs.

use std::env;
use std::path::{Path, PathBuf};

/// The folders of `PATH`, in order.
#[must_use]
pub fn path_folders() -> Vec<PathBuf> {
    env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect()
}

/// The file `name` in the first of `folders` that has it. An absolute `name` is taken as it is.
pub fn find_file(
    name: impl AsRef<Path>,
    folders: impl IntoIterator<Item = impl AsRef<Path>>,
) -> Option<PathBuf> {
    let mut files = folders.into_iter().map(|folder| folder.as_ref().join(&name));
    files.find(|file| file.is_file())
}
