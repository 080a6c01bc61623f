//! The files in which the nodes' processes report assertions through the Antithesis SDK.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// The variable that names the file to the SDK.
const VARIABLE: &str = "ANTITHESIS_SDK_LOCAL_OUTPUT";
/// How the files' names start.
const PREFIX: &str = "antithesis-";

/// Gives the `number`-th process of a node a file of its own, unless the system file sets the variable.
pub(super) fn request(env: &mut Vec<(OsString, OsString)>, node_dir: &Path, number: usize) {
    if !env.iter().any(|(name, _)| name == VARIABLE) {
        env.push((
            VARIABLE.into(),
            node_dir.join(format!("{PREFIX}{number}.jsonl")).into(),
        ));
    }
}

/// The files that the processes of a node have created so far.
pub fn assertion_files(node_dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = std::fs::read_dir(node_dir).into_iter().flatten().flatten();
    let ours = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX));
    ours.map(|entry| entry.path())
}
