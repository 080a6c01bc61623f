//! Test helper: starts `workloads` with a temporary results directory.

use std::path::Path;
use std::process::{Command, Output, Stdio};

/// A temporary folder that is removed when dropped.
pub(crate) fn folder() -> tempfile::TempDir {
    tempfile::tempdir().expect("a folder")
}

/// A `workloads` command that runs at the repository's root, with `dir/store` as its results directory.
pub(crate) fn workloads(dir: &Path) -> Command {
    // Tests started in the background may ignore SIGINT, and children would inherit that.
    let mut command = Command::new("env");
    command
        .args(["--default-signal=INT,QUIT,HUP", env!("CARGO_BIN_EXE_workloads")])
        .env("ORDEAL_STORE", dir.join("store"))
        // Run one cluster at a time: the tests already run in parallel, and most rely on the order of their runs.
        .env("ORDEAL_JOBS", "1")
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .stdin(Stdio::null());
    // With CARGO set, every run has cargo bring kvnode up to date. `ci/test` has built both kinds already.
    if std::env::var_os("ORDEAL_TEST_PREBUILT").is_some() {
        command.env_remove("CARGO");
    }
    command
}

/// The exit code, standard output and standard error of a finished command.
pub(crate) fn said(output: &Output) -> (Option<i32>, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}
