//! A persistent ssh connection to a shell on one machine.
//!
//! For the lifetime of the backend, one `ssh` process per node runs a shell that executes scripts one at a
//! time. However we exit, no control socket, helper or file is left behind: the remote shell exits when our
//! end of the pipe closes.

use std::io::{BufRead, BufReader, Error, ErrorKind, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::command::SshCommand;
use crate::backend::linux::netfilter::Shell;
use crate::os::shell::quoted;

/// How long a script may take.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait before reconnecting to an unreachable machine. An attempt can take seconds, and delays
/// work on the other machines.
const AWAY: Duration = Duration::from_secs(3);
/// The number of lines of ssh's standard error to include in an error.
const STDERR_LINES: usize = 5;

/// A connection to one machine. It is opened on first use, and reopened after a failure.
#[derive(Debug)]
pub(super) struct Line {
    pub(super) command: SshCommand,
    open: Mutex<Option<Open>>,
    /// The time and cause of the last failed connection attempt.
    away: Mutex<Option<(Instant, String)>>,
}

#[derive(Debug)]
struct Open {
    ssh: Child,
    to: ChildStdin,
    from: Receiver<String>,
    scripts: u64,
}

impl Line {
    /// Creates a connection that uses `command`, which must start a shell that reads scripts.
    pub(super) fn new(command: SshCommand) -> Line {
        Line {
            command,
            open: Mutex::new(None),
            away: Mutex::new(None),
        }
    }

    /// Runs a script to completion and returns its standard output and standard error together.
    ///
    /// # Errors
    /// If the machine is unreachable, or the script fails or times out.
    pub(super) fn script(&self, script: &str) -> std::io::Result<String> {
        let mut slot = self.open.lock();
        let mut open = match slot.take() {
            Some(open) => open,
            None => self.reach()?,
        };
        let (status, printed) = open.script(script, SCRIPT_TIMEOUT)?;
        *slot = Some(open);
        if status == "0" {
            return Ok(printed);
        }
        let message = printed.trim().replace('\n', "; ");
        let message = if message.is_empty() {
            format!("exit code {status}")
        } else {
            message
        };
        Err(Error::other(message))
    }

    fn reach(&self) -> std::io::Result<Open> {
        let mut away = self.away.lock();
        if let Some((_, why)) = away.as_ref().filter(|(since, _)| since.elapsed() < AWAY) {
            return Err(Error::new(ErrorKind::NotConnected, why.clone()));
        }
        let opened = Open::new(&self.command);
        let why = opened.as_ref().err().map(ToString::to_string);
        *away = why.map(|why| (Instant::now(), why));
        opened
    }
}

impl Open {
    fn new(command: &SshCommand) -> std::io::Result<Open> {
        let mut ssh = Command::new(&command.words[0])
            .args(&command.words[1..])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Keep ssh's own messages (host keys, refusals) off the terminal.
            .stderr(Stdio::piped())
            .spawn()?;
        let (lines, from) = channel();
        let stdout = ssh.stdout.take().expect("piped");
        std::thread::Builder::new()
            .name("nemesis-ssh".into())
            .spawn(move || {
                let mut stdout = BufReader::new(stdout);
                let mut line = Vec::new();
                while stdout.read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
                    if lines.send(String::from_utf8_lossy(&line).into_owned()).is_err() {
                        return;
                    }
                    line.clear();
                }
            })?;
        let to = ssh.stdin.take().expect("piped");
        let mut open = Open {
            ssh,
            to,
            from,
            scripts: 0,
        };
        let prelude = "PATH=$PATH:/usr/sbin:/sbin; LC_ALL=C; export PATH LC_ALL";
        open.script(prelude, command.connect_timeout + SCRIPT_TIMEOUT)?;
        Ok(open)
    }

    /// Runs a script and returns its exit status and output.
    fn script(&mut self, script: &str, timeout: Duration) -> std::io::Result<(String, String)> {
        self.scripts += 1;
        let mark = format!("ordeal-{}-{}:", std::process::id(), self.scripts);
        // Use braces rather than a subshell, so that the variables set by the first script persist.
        let framed = format!("{{ {script}\n}} </dev/null 2>&1; printf '\\n%s%d\\n' '{mark}' $?\n");
        if self.to.write_all(framed.as_bytes()).is_err() {
            return Err(self.broken());
        }
        let deadline = Instant::now() + timeout;
        let mut printed = String::new();
        loop {
            match self
                .from
                .recv_timeout(deadline.saturating_duration_since(Instant::now()))
            {
                Ok(line) => match line.strip_prefix(&mark) {
                    Some(status) => {
                        // Remove the newline that we printed before the marker.
                        printed.truncate(printed.len().saturating_sub(1));
                        return Ok((status.trim().to_owned(), printed));
                    }
                    None => printed += &line,
                },
                Err(RecvTimeoutError::Disconnected) => return Err(self.broken()),
                Err(RecvTimeoutError::Timeout) => {
                    return Err(Error::new(
                        ErrorKind::TimedOut,
                        format!("no response over ssh within {timeout:?}"),
                    ));
                }
            }
        }
    }

    /// Kills ssh and builds an error from its last messages.
    fn broken(&mut self) -> Error {
        let _ = self.ssh.kill();
        let stderr = self.ssh.stderr.take();
        let lines: Vec<String> = stderr
            .into_iter()
            .flat_map(|stderr| BufReader::new(stderr).lines().map_while(Result::ok))
            .collect();
        let message = lines[lines.len().saturating_sub(STDERR_LINES)..].join("; ");
        Error::new(
            ErrorKind::NotConnected,
            if message.is_empty() {
                "the ssh connection was lost".to_owned()
            } else {
                message
            },
        )
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let _ = self.ssh.kill();
        let _ = self.ssh.wait();
    }
}

impl Shell for Line {
    fn run(&self, command: &[&str], input: Option<&str>) -> std::io::Result<String> {
        let words: Vec<String> = command.iter().map(|word| quoted(word)).collect();
        let words = words.join(" ");
        let script = match input {
            Some(input) => format!("{words} <<'ordeal-end'\n{}\nordeal-end", input.trim_end()),
            None => words,
        };
        self.script(&script)
            .map_err(|error| Error::new(error.kind(), format!("{}: {error}", command.join(" "))))
    }

    fn entrance(&self) -> Option<u16> {
        // The last word of SSH_CONNECTION is the server's port.
        let port = self.script("echo \"${SSH_CONNECTION##* }\"").ok()?;
        port.trim().parse().ok()
    }
}

/// Runs each command on the machine in a new, temporary network namespace.
pub(super) struct Spare<'a>(pub(super) &'a Line);

impl Shell for Spare<'_> {
    fn run(&self, command: &[&str], input: Option<&str>) -> std::io::Result<String> {
        self.0.run(&[&["unshare", "--net"], command].concat(), input)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A connection to a local command instead of ssh.
    fn line(words: &[&str]) -> Line {
        Line::new(SshCommand {
            words: words.iter().map(ToString::to_string).collect(),
            connect_timeout: Duration::ZERO,
        })
    }

    #[test]
    fn scripts_follow_each_other_in_one_shell() {
        let line = line(&["sh"]);
        assert_eq!(line.script("printf one; X=7").expect("runs"), "one");
        assert_eq!(line.script("echo $X; echo two").expect("runs"), "7\ntwo\n");
        let error = line.script("echo why >&2; false").expect_err("it fails");
        assert_eq!(error.to_string(), "why");
        assert_eq!(
            line.script("exit 3").expect_err("ends").kind(),
            ErrorKind::NotConnected
        );
        assert_eq!(line.script("echo again").expect("opened again"), "again\n");
    }

    #[test]
    fn commands_take_input_and_awkward_words() {
        let line = line(&["sh"]);
        let printed = line.run(&["cat", "-"], Some("a $b\n'c'\n")).expect("runs");
        assert_eq!(printed, "a $b\n'c'\n");
        let words = ["printf", "%s|", "it's", "", "$HOME", "a b"];
        assert_eq!(line.run(&words, None).expect("runs"), "it's||$HOME|a b|");
    }

    #[test]
    fn an_unreachable_machine_is_reported_with_the_error_from_ssh() {
        let line = line(&["sh", "-c", "echo no route >&2; exit 255"]);
        assert_eq!(line.script("true").expect_err("no shell").to_string(), "no route");
    }
}
