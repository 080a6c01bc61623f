//! A node for tests, which serves one request line per connection.
//!
//! `id` returns its name, `pid` its process id, and `clock` its wall-clock time in seconds.
//! `reach HOST:PORT` returns that node's response to `id`, or `error ...`. `exit N` exits with that code.
//! `spawn PORT` starts another node on that port, in its own process group.
//! `sandbox PORT` starts an orphan that serves that port from other namespaces.
//! `append TEXT`, `append-unsynced TEXT`, `rename-unsynced`, `remove NAME`, `read` and `list` operate on the
//! directory `data`.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(crate) fn serve(id: &str, port: u16) -> ExitCode {
    if id == "broken" {
        println!("this node is broken");
        return ExitCode::from(7);
    }
    let listener = match id {
        "sandboxed" => TcpListener::from(std::io::stdin().as_fd().try_clone_to_owned().expect("a socket")),
        _ => TcpListener::bind(("0.0.0.0", port)).expect("the port is free"),
    };
    println!("{id} listens");
    for client in listener.incoming().flatten() {
        let mut line = String::new();
        let mut reader = BufReader::new(&client);
        if reader.read_line(&mut line).is_err() {
            continue;
        }
        let answer = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["id"] => id.to_owned(),
            ["pid"] => std::process::id().to_string(),
            ["exit", code] => std::process::exit(code.parse().expect("a code")),
            ["clock"] => {
                let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
                since.as_secs_f64().to_string()
            }
            ["append", text] => to_reply(append(text, true)),
            ["append-unsynced", text] => to_reply(append(text, false)),
            ["rename-unsynced"] => {
                let made = std::fs::write("data/new", "x")
                    .and_then(|()| std::fs::rename("data/new", "data/renamed"));
                to_reply(made)
            }
            ["remove", name] => to_reply(std::fs::remove_file(std::path::Path::new("data").join(name))),
            ["read"] => match std::fs::read("data/log") {
                Ok(bytes) => bytes.escape_ascii().to_string(),
                Err(error) => format!("error {error}"),
            },
            ["list"] => {
                let names = std::fs::read_dir("data").into_iter().flatten().flatten();
                let mut names: Vec<String> = names
                    .map(|entry| entry.file_name().to_string_lossy().into_owned())
                    .collect();
                names.sort();
                names.join(" ")
            }
            ["spawn", port] => to_reply(spawn(port)),
            ["sandbox", port] => to_reply(sandbox(port)),
            ["reach", address] => {
                let address = address.parse().expect("an address");
                ask(address, "id", Duration::from_millis(500))
                    .unwrap_or_else(|error| format!("error {error}"))
            }
            _ => "what?".to_owned(),
        };
        let _ = writeln!(&client, "{answer}");
    }
    ExitCode::SUCCESS
}

fn spawn(port: &str) -> std::io::Result<()> {
    let program = std::env::current_exe()?;
    let mut command = Command::new(program);
    // The child is not waited for. It exits with the lab.
    command
        .args(["node", "second", port])
        .process_group(0)
        .spawn()
        .map(drop)
}

/// Only the listening socket, passed as standard input, still ties the new process to this node's network.
fn sandbox(port: &str) -> std::io::Result<()> {
    let listener = TcpListener::bind(format!("0.0.0.0:{port}"))?;
    Command::new("setsid")
        .args(["--fork", "env", "-i", "unshare", "--user", "--net"])
        .arg(std::env::current_exe()?)
        .args(["node", "sandboxed", port])
        .stdin(OwnedFd::from(listener))
        .status()
        .map(drop)
}

fn append(text: &str, sync: bool) -> std::io::Result<()> {
    let mut file = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open("data/log")?;
    file.write_all(text.as_bytes())?;
    if sync { file.sync_data() } else { Ok(()) }
}

fn to_reply(done: std::io::Result<()>) -> String {
    done.map_or_else(|error| format!("error {error}"), |()| "ok".to_owned())
}

/// Sends one request to a node and returns the response.
pub(crate) fn ask(address: SocketAddr, what: &str, timeout: Duration) -> std::io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    writeln!(stream, "{what}")?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    Ok(line.trim().to_owned())
}
