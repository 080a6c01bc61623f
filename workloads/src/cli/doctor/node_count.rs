//! Finds a number of nodes that a system can start with.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use ordeal_model::System;

/// The exit code of a doctor whose cluster did not start.
const NOT_STARTED: i32 = 255;

/// Repeats this program's command line with `--nodes N` until the cluster starts, and returns that exit code. Each
/// attempt is a process of its own, because a process can enter only one lab.
pub(super) fn try_counts(system: &System) -> Result<u8> {
    let mut first_error = None;
    for count in system.sizes() {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(std::env::args_os().skip(1))
            .arg(format!("--nodes={count}"));
        // The caller has built the nodes' program already.
        command.env_remove("CARGO").stdout(Stdio::inherit());
        // SAFETY: prctl is async-signal-safe, and nothing is allocated.
        unsafe { command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGKILL)?)) };
        let output = command.output().context("cannot start the examination")?;
        let errors = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        if output.status.code() != Some(NOT_STARTED) {
            errors.lines().for_each(|line| nemesis::complain!("{line}"));
            let code = output.status.code().and_then(|code| code.try_into().ok());
            return code.with_context(|| format!("the examination ended with {}", output.status));
        }
        nemesis::say!("{}: failed with --nodes {count}", system.name);
        first_error.get_or_insert(errors);
    }
    bail!(
        "{}",
        first_error.unwrap_or_default().trim_start_matches("workloads: ")
    )
}
