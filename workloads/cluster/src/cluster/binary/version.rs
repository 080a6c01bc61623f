//! Asks a node's program for its version.
//!
//! A program that ignores `--version` starts to serve. So a script is never asked, and any other program that is not ours
//! is isolated as the lab isolates it: it has no network, and all of its processes end within a time limit.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ordeal_model::{Bindings, System};

use crate::cluster::ended;

/// How long a program may take to print its version.
const LIMIT: Duration = Duration::from_secs(5);

/// The version of a program that this project builds; empty if it prints none.
pub(super) fn of_ours(path: &Path) -> String {
    first_line(&mut Command::new(path), LIMIT).unwrap_or_default()
}

/// The version of the program that `system` starts; empty if it cannot be asked safely, or prints none.
pub(super) fn of_foreign(path: &Path, system: &System) -> String {
    isolated(path, system).unwrap_or_default()
}

fn isolated(path: &Path, system: &System) -> io::Result<String> {
    let mut magic = [0; 4];
    File::open(path)?.read_exact(&mut magic)?;
    if magic != *b"\x7fELF" {
        return Ok(String::new());
    }
    let folder = tempfile::tempdir()?;
    let scratch = folder.path();
    let here = system.here.as_deref().unwrap_or(scratch);
    let bound = Bindings::of(&system.params)
        .text("here", here.to_string_lossy())
        .text("data", scratch.to_string_lossy());
    let mut command = Command::new("unshare");
    command
        .args((!nix::unistd::geteuid().is_root()).then_some("--map-root-user"))
        .args(["--net", "--pid", "--fork", "--kill-child"])
        .arg(path)
        .envs(
            system
                .node
                .env
                .iter()
                .map(|(name, value)| (name, value.fill(&bound))),
        )
        .current_dir(scratch);
    first_line(&mut command, LIMIT)
}

/// The first line that `command` prints for `--version`, if it succeeds within `limit`.
fn first_line(command: &mut Command, limit: Duration) -> io::Result<String> {
    let command = command
        .arg("--version")
        .stdin(Stdio::null())
        .stderr(Stdio::null());
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let stdout = child.stdout.take().expect("it is piped");
    if !ended(child, Instant::now() + limit)?.is_some_and(|status| status.success()) {
        return Ok(String::new());
    }
    Ok(io::read_to_string(stdout)?
        .lines()
        .next()
        .unwrap_or_default()
        .to_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    #[ignore = "needs user namespaces"]
    fn a_script_is_not_run_and_a_program_is_asked() {
        let folder = tempfile::tempdir().expect("a folder");
        let (script, mark) = (folder.path().join("start.sh"), folder.path().join("ran"));
        std::fs::write(&script, format!("#!/bin/sh\necho 1.0 | tee {}\n", mark.display())).expect("written");
        std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755)).expect("allowed");
        let system = System::find("etcd").expect("shipped");
        assert_eq!(of_foreign(&script, &system), "");
        assert!(!mark.exists());
        assert!(of_foreign(Path::new("/bin/cat"), &system).contains("cat"));
    }

    #[test]
    fn a_program_that_keeps_running_has_no_version() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo serving; exec sleep 600"]);
        assert_eq!(
            first_line(&mut command, Duration::from_millis(50)).expect("it starts"),
            ""
        );
    }
}
