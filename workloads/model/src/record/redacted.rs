//! Writes results and reports without secrets, and remembers a run's secrets for later commands.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::folder::write_whole;
use super::origin;
use crate::secrets::{self, Secrets};

/// The secrets that the run's own files hold, as a JSON list. A later command may lack the variables that they came from.
const FILE: &str = "redacted.list";

/// Like [`write_whole`], for a file that people read and share.
pub fn write_report(path: &Path, text: impl AsRef<[u8]>) -> Result<()> {
    write_whole(
        path,
        secrets::redact_file(path, str::from_utf8(text.as_ref())?).as_bytes(),
    )
}

/// Records the secrets that were replaced in what `run` logged.
pub fn remember(run: &Path) -> Result<()> {
    match secrets::seen() {
        seen if seen.is_empty() => Ok(()),
        seen => write_whole(&run.join(FILE), &serde_json::to_vec(&seen)?),
    }
}

/// Adds the secrets that `run` has recorded, and those of its flags and its system file.
pub fn recall(run: &Path, secrets: &mut Secrets) {
    let read = |name| fs::read_to_string(run.join(name)).unwrap_or_default();
    let seen: Vec<String> = serde_json::from_str(&read(FILE)).unwrap_or_default();
    seen.iter().for_each(|value| secrets.add(value));
    secrets.declare(&read("test.toml"), &origin::directory(run).unwrap_or_default());
    secrets.allow(&run.canonicalize().unwrap_or_default().to_string_lossy());
}
