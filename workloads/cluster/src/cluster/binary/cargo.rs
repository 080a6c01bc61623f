//! Runs `cargo build` and shows its progress.

use std::env;
use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// The longest silence while something is built or waited for.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(5);

/// Runs a cargo command that builds `what`, and passes its progress to `report`, with a line of our own after every
/// `heartbeat` of silence. Reports nothing if everything is up to date.
///
/// # Errors
/// When cargo does not start or the build fails.
pub(super) fn build(
    mut cargo: Command,
    what: &str,
    heartbeat: Duration,
    mut report: impl FnMut(&str),
) -> Result<()> {
    // Remove the variables that cargo set for this program. Otherwise build scripts that watch them would run again.
    for (name, _) in env::vars_os().filter(|(name, _)| set_by_cargo_run(name)) {
        cargo.env_remove(name);
    }
    tracing::debug!(?cargo, "building");
    let mut child = cargo
        .args(["--color", "never"])
        .stderr(Stdio::piped())
        .spawn()
        .context("cannot run cargo")?;
    let output = BufReader::new(child.stderr.take().expect("standard error is piped"));
    let (sender, lines) = channel();
    std::thread::spawn(move || {
        let mut lines = output.split(b'\n').map_while(Result::ok);
        lines.try_for_each(|line| sender.send(String::from_utf8_lossy(&line).into_owned()))
    });
    let started = Instant::now();
    let mut announced = false;
    loop {
        let line = match lines.recv_timeout(heartbeat) {
            Ok(line) if !announced && line.trim_start().starts_with("Finished") => continue,
            Ok(line) => line,
            Err(RecvTimeoutError::Timeout) => {
                format!("    still building {what} ({} s)", started.elapsed().as_secs())
            }
            Err(RecvTimeoutError::Disconnected) => break,
        };
        if !std::mem::replace(&mut announced, true) {
            report(&format!("Building {what}; later runs reuse it."));
        }
        report(&line);
    }
    if !child.wait().context("cannot wait for cargo")?.success() {
        bail!("cargo could not build {what}: see its output above");
    }
    Ok(())
}

fn set_by_cargo_run(name: &OsString) -> bool {
    let prefixes = ["CARGO_PKG_", "CARGO_BIN_", "CARGO_MANIFEST_"];
    name.to_str()
        .is_some_and(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(text: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", text, "cargo"]);
        command
    }

    #[test]
    fn a_silent_build_is_reported_until_it_ends() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut cargo =
            script("echo '   Compiling slow' >&2; until [ -e go ]; do sleep 0.01; done; echo Finished >&2");
        cargo.current_dir(folder.path());
        let mut lines: Vec<String> = Vec::new();
        let report = |line: &str| {
            if line.contains("still building kvnode") && lines.iter().any(|line| line.contains("Compiling")) {
                std::fs::write(folder.path().join("go"), "").expect("written");
            }
            lines.push(line.to_owned());
        };
        build(cargo, "kvnode", Duration::from_millis(20), report).expect("built");
        assert!(lines[0].starts_with("Building kvnode"), "{lines:?}");
        assert!(lines.contains(&"Finished".to_owned()), "{lines:?}");
    }

    #[test]
    fn nothing_is_reported_when_nothing_is_built() {
        let cargo = script("echo '    Finished release' >&2");
        build(cargo, "kvnode", Duration::from_secs(600), |line| panic!("{line}")).expect("built");
    }

    #[test]
    fn a_failed_build_shows_the_compilers_errors() {
        let cargo = script("echo 'error[E0425]' >&2; exit 101");
        let mut output = String::new();
        let error = build(cargo, "kvnode", HEARTBEAT, |line| output.push_str(line)).expect_err("it failed");
        assert!(output.contains("error[E0425]"), "{output}");
        assert!(error.to_string().contains("could not build kvnode"), "{error}");
    }
}
