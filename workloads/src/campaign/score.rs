//! What `scorecard` and `controls` share: their directory, the hash that ties results to a build, and their tables.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cluster::binary::sha256;

/// Creates the directory that `flag` chose, and returns its canonical path.
pub(super) fn directory(path: &Path, flag: &str) -> Result<PathBuf> {
    std::fs::create_dir_all(path)
        .and_then(|()| path.canonicalize())
        .with_context(|| {
            format!(
                "cannot create {} (choose another directory with {flag})",
                path.display()
            )
        })
}

/// SHA-256 of this program.
pub(super) fn runner() -> Result<String> {
    sha256(&std::env::current_exe().context("cannot find the path of this program")?)
}

/// A Markdown table. `heading` has the names of the columns, separated by ` | `.
pub(super) fn markdown<const N: usize>(heading: &str, rows: impl Iterator<Item = [String; N]>) -> String {
    let row = |cells: [String; N]| cells.map(|cell| cell.replace('|', "\\|")).join(" | ");
    let rows: String = rows.map(|cells| format!("| {} |\n", row(cells))).collect();
    format!("| {heading} |\n|{}\n{rows}", "---|".repeat(N))
}
