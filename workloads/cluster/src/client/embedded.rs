//! The two processes between the clients and the program of an embedded store (`system/embedded.rs`).
//!
//! Each request is one TCP connection with one line in each direction. The host serves them one at a time.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use nix::sys::signal::{SigSet, Signal};
use ordeal_model::{HELPER, is_write};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};

/// The relay's error for a request that the program did not respond to.
pub const NOT_RUNNING: &str = "the store's program is not running";
/// If the node's directory has a file of this name, the host runs a Python program under `fork_server.py`.
pub(crate) const FORKS: &str = "forks";
/// The request that makes the fork server kill the program.
pub const RESET: &str = "reset";
const FORK_SERVER: (&str, &str) = ("fork_server.py", include_str!("fork_server.py"));
/// The number of writes after which the host asks for maintenance.
const MAINTAIN_EVERY: u64 = 100;
/// How long the host waits for a connected relay to send its request.
const SENDING: Duration = Duration::from_secs(1);

/// Flags of the host.
#[derive(Debug, Args)]
pub struct HostArgs {
    /// Port to accept requests on
    #[arg(long)]
    port: u16,
    /// Working directory of the program
    #[arg(long)]
    dir: PathBuf,
    /// Send `maintain` now and then
    #[arg(long)]
    maintain: bool,
    /// The program and its arguments
    #[arg(required = true, last = true)]
    command: Vec<OsString>,
}

/// Runs the program and passes requests to it. Returns its exit code. SIGTERM closes its standard input.
pub fn host(args: &HostArgs) -> Result<u8> {
    let listener =
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, args.port)).context("cannot listen for requests")?;
    let helpers = write_helpers().context("cannot write the Python helper")?;
    let mut command = args.command.clone();
    let script = python_script(&command).filter(|_| Path::new(FORKS).exists());
    if let Some(place) = script {
        command.insert(place, helpers.join(FORK_SERVER.0).into());
    }
    let given = std::env::var_os("PYTHONPATH").filter(|path| !path.is_empty());
    let python_path = std::env::join_paths(given.iter().flat_map(std::env::split_paths).chain([helpers]))?;
    let mut child = Command::new(&command[0])
        .args(&command[1..])
        .current_dir(&args.dir)
        .env("PYTHONPATH", python_path)
        // Give the program its own process group. A graceful stop signals the whole group of this host process. If the
        // program were in that group, the signal would terminate it before it has closed its store.
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot start {}", args.command[0].display()))?;
    let terminate = SigSet::from(Signal::SIGTERM);
    terminate.thread_block()?;
    let stdin = Arc::new(Mutex::new(child.stdin.take()));
    let mut program = Program {
        stdin: stdin.clone(),
        stdout: BufReader::new(child.stdout.take().expect("piped")),
    };
    let maintains = args.maintain && script.is_none();
    std::thread::spawn(move || program.serve(&listener, maintains));
    std::thread::spawn(move || terminate.wait().map(|_| drop(stdin.lock().take())));
    let status = child.wait()?;
    if status.signal().is_some() {
        nemesis::complain!("ordeal: the store's program ended with {status}");
    }
    Ok(status
        .code()
        .or(status.signal().map(|signal| 128 + signal))
        .unwrap_or(1) as u8)
}

/// Writes the Python files beside the node's directory, where they outlast restarts. Returns their folder.
fn write_helpers() -> io::Result<PathBuf> {
    let folder = std::env::current_dir()?.with_file_name("helper");
    for (name, text) in [HELPER, FORK_SERVER] {
        if std::fs::read(folder.join(name)).ok().as_deref() != Some(text.as_bytes()) {
            std::fs::create_dir_all(&folder)?;
            std::fs::write(folder.join(name), text)?;
        }
    }
    Ok(folder)
}

/// The place of the script, if `command` is Python with at most some one-letter switches before it.
pub(crate) fn python_script(command: &[OsString]) -> Option<usize> {
    let is_python = Path::new(command.first()?)
        .file_name()?
        .to_str()?
        .starts_with("python");
    let is_switch =
        |word: &OsString| matches!(word.as_encoded_bytes(), [b'-', b'B' | b'O' | b'S' | b's' | b'u']);
    let place = 1 + command[1..].iter().position(|word| !is_switch(word))?;
    (is_python && command[place].as_encoded_bytes().ends_with(b".py")).then_some(place)
}

struct Program {
    stdin: Arc<Mutex<Option<ChildStdin>>>,
    stdout: BufReader<ChildStdout>,
}

impl Program {
    /// Serves requests until the program closes a pipe.
    fn serve(&mut self, listener: &TcpListener, maintains: bool) -> Option<()> {
        let mut writes = 0;
        for mut connection in listener.incoming().flatten() {
            let _ = connection.set_read_timeout(Some(SENDING));
            let Some(line) = read_line(&mut BufReader::new(&connection)) else {
                continue;
            };
            // The client may have given up.
            let _ = connection.write_all(&self.exchange(&line)?);
            drop(connection);
            let request: Json = serde_json::from_slice(&line).unwrap_or_default();
            let is_counted = request["f"].as_str().is_some_and(|f| f != "ready" && is_write(f));
            writes += u64::from(maintains && is_counted);
            if writes == MAINTAIN_EVERY {
                writes = 0;
                let request =
                    json!({"id": 0, "run": request["run"], "f": "maintain", "key": "", "value": null});
                let response = self.exchange(format!("{request}\n").as_bytes())?;
                if !serde_json::from_slice::<Json>(&response).is_ok_and(|response| response["type"] == "ok") {
                    nemesis::complain!(
                        "ordeal: `maintain` failed: {}",
                        String::from_utf8_lossy(&response).trim()
                    );
                }
            }
        }
        None
    }

    fn exchange(&mut self, request: &[u8]) -> Option<Vec<u8>> {
        self.stdin.lock().as_mut()?.write_all(request).ok()?;
        read_line(&mut self.stdout)
    }
}

/// A complete line, with its newline.
fn read_line(reader: &mut impl BufRead) -> Option<Vec<u8>> {
    let mut line = Vec::new();
    reader.read_until(b'\n', &mut line).ok()?;
    line.ends_with(b"\n").then_some(line)
}

/// Sends each line of standard input to the host at `address`, and prints the response.
pub fn relay(address: SocketAddr) -> Result<()> {
    let (mut stdin, mut stdout) = (io::stdin().lock(), io::stdout().lock());
    while let Some(line) = read_line(&mut stdin) {
        let lost = |outcome: &str| {
            let request: Json = serde_json::from_slice(&line).unwrap_or_default();
            format!(
                "{}\n",
                json!({"id": request["id"], "type": outcome, "error": NOT_RUNNING})
            )
            .into_bytes()
        };
        let response = match TcpStream::connect(address) {
            Ok(mut connection) => {
                let sent = connection
                    .set_nodelay(true)
                    .and_then(|()| connection.write_all(&line))
                    .ok();
                sent.and_then(|()| read_line(&mut BufReader::new(connection)))
                    .unwrap_or_else(|| lost("info"))
            }
            Err(_) => lost("fail"),
        };
        stdout.write_all(&response)?;
        stdout.flush()?;
    }
    Ok(())
}
