//! A process that runs the run's `cleanup.sh` when the runner is done or dead, even by SIGKILL.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use ordeal_model::write_whole;

/// The script, in the run's folder. It is deleted once it has succeeded.
const SCRIPT: &str = "cleanup.sh";
/// Its output.
const LOG: &str = "cleanup.log";

/// Each line of input is the id of the command in progress, or empty. At the end of input, that command gets `$1` seconds
/// to finish and is then killed, so that it cannot act after the cleanup.
const WAIT_THEN_CLEAN: &str = r#"
busy=
while read -r line; do busy=$line; done
left=$1
while [ -n "$busy" ] && kill -0 "$busy"; do
    if [ "$left" -le 0 ]; then kill -s KILL -- "-$busy"; sleep 2; break; fi
    left=$((left - 1))
    sleep 1
done
[ -e "$2" ] || exit 0
sh "$2" >>"$3" 2>&1 </dev/null && rm -f "$2"
"#;

/// The runner's end of that process.
#[derive(Debug)]
pub(super) struct Janitor {
    dir: PathBuf,
    process: Child,
}

impl Janitor {
    /// Starts the process. If the runner dies, a command in progress may continue for `grace`.
    pub(super) fn start(dir: &Path, grace: Duration) -> Result<Self> {
        let process = Command::new("sh")
            .args(["-c", WAIT_THEN_CLEAN, "ordeal-cleanup"])
            .args([&grace.as_secs().to_string(), SCRIPT, LOG])
            .current_dir(dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // In a process group of its own, the janitor does not receive the terminal's Ctrl-C.
            .process_group(0)
            .spawn()
            .context("cannot start the process that cleans up after the run")?;
        let dir = dir.to_owned();
        Ok(Self { dir, process })
    }

    /// Replaces the script, which runs in the run's folder. `None` means that there is nothing to clean up.
    pub(super) fn set_script(&self, script: Option<&str>) -> Result<()> {
        let path = self.dir.join(SCRIPT);
        match script {
            Some(script) => write_whole(&path, script.as_bytes()),
            None if !path.exists() => Ok(()),
            None => std::fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display())),
        }
    }

    /// Starts a command in a process group of its own and passes it to `wait`. The cleanup never overlaps with it.
    pub(super) fn supervise<T>(
        &mut self,
        command: &mut Command,
        wait: impl FnOnce(Child) -> io::Result<T>,
    ) -> io::Result<T> {
        let child = command.process_group(0).spawn()?;
        self.send(&child.id().to_string());
        let result = wait(child);
        self.send("");
        result
    }

    fn send(&mut self, line: &str) {
        if let Some(input) = &mut self.process.stdin {
            // The write fails if the janitor was killed, which `finish` reports.
            let _ = input.write_all(format!("{line}\n").as_bytes());
        }
    }

    /// Runs the script, once, and waits for it. Prints how to repeat it if it fails.
    pub(super) fn finish(&mut self) {
        if self.process.stdin.take().is_none() {
            return;
        }
        let _ = self.process.wait();
        let script = self.dir.join(SCRIPT);
        if script.exists() {
            nemesis::complain!(
                "the cleanup failed: see {}, then run `sh {}`",
                self.dir.join(LOG).display(),
                script.display()
            );
        }
    }
}

impl Drop for Janitor {
    fn drop(&mut self) {
        self.finish();
    }
}
