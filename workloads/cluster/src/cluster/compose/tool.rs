//! Calls to the `docker` and `docker compose` commands.

use std::io::{self, Write as _};
use std::process::{Child, Command, Output, Stdio};
use std::sync::OnceLock;

use anyhow::{Context, Result, bail};

/// Runs `docker` and returns its standard output.
pub(super) fn docker(args: &[&str]) -> Result<String> {
    succeeded(&run_docker(args)?, &format!("docker {}", args[0]))
}

fn run_docker(args: &[&str]) -> Result<Output> {
    let output = Command::new("docker").args(args).stdin(Stdio::null()).output();
    output.context("there is no `docker` command; install Docker, or run without --cluster")
}

/// The id of an image, if the engine has it.
pub(super) fn image_id(image: &str) -> Result<Option<String>> {
    let output = run_docker(&["image", "inspect", "--format", "{{.Id}}", "--", image])?;
    if String::from_utf8_lossy(&output.stderr).contains("No such image") {
        return Ok(None);
    }
    Ok(Some(succeeded(&output, "docker")?.trim().to_owned()))
}

/// The last lines of a container's log.
pub(super) fn log_tail(container: &str, lines: usize) -> Vec<String> {
    let output = run_docker(&["logs", "--tail", &lines.to_string(), container]);
    let text = output.map_or_else(|_| Vec::new(), |it| [it.stdout, it.stderr].concat());
    let text = String::from_utf8_lossy(&text);
    text.lines().map(str::to_owned).collect()
}

/// `docker compose`, or else `docker-compose`, for a project of this name, with all its streams piped.
pub(super) fn compose(project: &str) -> Result<Command> {
    static FOUND: OnceLock<Option<&[&str]>> = OnceLock::new();
    let works = |words: &&[&str]| {
        let version = Command::new(words[0]).args(&words[1..]).arg("version").output();
        version.is_ok_and(|output| output.status.success())
    };
    let candidates: [&[&str]; 2] = [&["docker", "compose"], &["docker-compose"]];
    let Some(words) = FOUND.get_or_init(|| candidates.into_iter().find(works)) else {
        bail!("Docker Compose was not found: install docker-compose-plugin (or docker-compose)")
    };
    let mut command = Command::new(words[0]);
    command.args(&words[1..]).args(["--project-name", project]);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    Ok(command)
}

/// Writes `input` to a command from [`compose`] and waits for it.
pub(super) fn communicate(mut child: Child, input: &str) -> io::Result<Output> {
    if let Some(mut stdin) = child.stdin.take() {
        // A command that exits without reading reports why on its standard error.
        let _ = stdin.write_all(input.as_bytes());
    }
    child.wait_with_output()
}

/// The standard output of a command that succeeded; otherwise an error with the end of its standard error, in one line.
pub(super) fn succeeded(output: &Output, what: &str) -> Result<String> {
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<&str> = errors
        .lines()
        .map(str::trim)
        .filter(|it| !it.is_empty())
        .collect();
    let last = &lines[lines.len().saturating_sub(3)..];
    bail!("{what} failed: {}", last.join(" / "))
}
