//! Runs a system file's shell commands on the clients' side of the network.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

/// The shell.
pub(super) const SH: &str = "/bin/sh";
/// The file in a run's folder that gets the commands and their output.
pub(super) const LOG: &str = "commands.log";
const POLL: Duration = Duration::from_millis(10);

/// A shell command with its placeholders filled in.
#[derive(Debug, Clone)]
pub(super) struct Script {
    pub(super) text: String,
    /// Its working directory.
    pub(super) dir: PathBuf,
    pub(super) log: PathBuf,
    /// Added to its environment.
    pub(super) env: Vec<(OsString, OsString)>,
}

/// A shell that is killed, with its process group, when dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // Errors are ignored: these calls fail if the processes are already gone.
        let _ = killpg(Pid::from_raw(self.0.id().cast_signed()), Signal::SIGKILL);
        let _ = self.0.wait();
    }
}

impl Script {
    /// A command that runs in a run's folder.
    pub(super) fn in_folder(text: String, folder: &Path) -> Self {
        Self {
            text,
            dir: folder.to_owned(),
            log: folder.join(LOG),
            env: Vec::new(),
        }
    }

    /// Runs it for at most `limit`, and returns its output. A failure says how it ended, with the last line of its output.
    pub(super) async fn run(&self, limit: Duration) -> Result<String, String> {
        let (status, start) =
            (self.status(limit).await).map_err(|error| format!("cannot run {SH}: {error}"))?;
        let log = fs::read(&self.log).unwrap_or_default();
        let how = match status {
            Some(status) if status.success() => {
                return Ok(String::from_utf8_lossy(log.get(start..).unwrap_or_default()).into_owned());
            }
            Some(status) => status.to_string(),
            None => format!("killed after {limit:?}"),
        };
        let log = String::from_utf8_lossy(&log);
        let last = log.lines().rfind(|line| !line.trim().is_empty());
        Err(format!(
            "{how}; last line of {LOG}: {:.200}",
            ordeal_model::redact(last.unwrap_or_default())
        ))
    }

    /// Returns its exit status, and the offset in the log at which its output starts.
    async fn status(&self, limit: Duration) -> io::Result<(Option<ExitStatus>, usize)> {
        let mut log = File::options().create(true).append(true).open(&self.log)?;
        writeln!(log, "$ {}", self.text.trim())?;
        let start = log.metadata()?.len() as usize;
        let mut command = Command::new(SH);
        command
            .args(["-ec", &self.text])
            .current_dir(&self.dir)
            .envs(self.env.clone());
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let mut running = Running(command.process_group(0).spawn()?);
        let deadline = Instant::now() + limit;
        loop {
            let status = running.0.try_wait()?;
            if status.is_some() || Instant::now() > deadline {
                return Ok((status, start));
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_command_that_fails_or_hangs_says_so() {
        let folder = tempfile::tempdir().expect("a folder");
        let script = |text: &str| Script::in_folder(text.to_owned(), folder.path());
        let long = Duration::from_secs(60);
        assert_eq!(script("true").run(long).await, Ok(String::new()));
        let failed = script("echo no quorum >&2\nfalse\necho unreached")
            .run(long)
            .await;
        assert_eq!(
            failed,
            Err("exit status: 1; last line of commands.log: no quorum".to_owned())
        );
        let hung = script("sleep 600").run(Duration::ZERO).await;
        assert!(hung.expect_err("too slow").starts_with("killed after"));
    }
}
