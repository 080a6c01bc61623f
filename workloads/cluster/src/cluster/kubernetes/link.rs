//! The runner's end of the connection to the launcher, on the process's standard input and output.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::{Result, bail};
use nemesis::backend::kubernetes::{LeasedInput, PodState};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{dup2_stdout, getpid};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use super::files;
use super::protocol::{Call, FromRunner, Order, ToRunner, VERSION};

static LINK: OnceLock<Link> = OnceLock::new();

/// The connection to the launcher. A process has at most one.
#[derive(Debug)]
pub struct Link {
    pub order: Order,
    output: Mutex<File>,
    /// The launcher's replies. A call holds this lock until it has its reply, so that calls do not interleave.
    replies: Mutex<Receiver<Result<Json, String>>>,
    states: Mutex<Vec<PodState>>,
}

impl Link {
    /// The link, if this process is the runner in a pod.
    pub fn get() -> Option<&'static Link> {
        LINK.get()
    }

    /// Receives the files and the order. From now on the process prints to standard error only, and exits when the
    /// launcher is gone.
    pub fn open() -> Result<&'static Link> {
        let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        dup2_stdout(io::stderr())?;
        let (mut input, mut states) = (LeasedInput::start(), Vec::new());
        let order = loop {
            // If the input ends here, the launcher has failed. It reports the error itself, so exit quietly.
            let Some(line) = input.next() else {
                std::process::exit(0)
            };
            match serde_json::from_str(&line)? {
                ToRunner::Hello => write(&mut output, &FromRunner::Hello(VERSION.to_owned()))?,
                ToRunner::File(chunk) => files::receive(Path::new("."), &chunk)?,
                ToRunner::States(first) => states = first,
                ToRunner::Run(order) => break *order,
                other => bail!("unexpected message {other:?}"),
            }
        };
        if let Some((name, value)) = &order.password {
            // SAFETY: the only other thread reads standard input, and never the environment.
            unsafe { std::env::set_var(name, value) };
        }
        let (sender, replies) = channel();
        let link = LINK.get_or_init(|| Link {
            order,
            output: Mutex::new(output),
            replies: Mutex::new(replies),
            states: Mutex::new(states),
        });
        std::thread::spawn(move || link.listen(input, &sender));
        Ok(link)
    }

    fn listen(&self, input: LeasedInput, replies: &Sender<Result<Json, String>>) -> ! {
        for message in input.map_while(|line| serde_json::from_str(&line).ok()) {
            match message {
                ToRunner::States(states) => *self.states.lock() = states,
                ToRunner::Reply(reply) => drop(replies.send(reply)),
                ToRunner::Interrupt => drop(kill(getpid(), Signal::SIGINT)),
                _ => break,
            }
        }
        std::process::exit(0)
    }

    pub(super) fn states(&self) -> Vec<PodState> {
        self.states.lock().clone()
    }

    pub(super) fn call<T: DeserializeOwned>(&self, call: Call) -> Result<T, String> {
        let replies = self.replies.lock();
        self.send(&FromRunner::Call(call))
            .map_err(|error| error.to_string())?;
        let reply = replies.recv().map_err(|error| error.to_string())??;
        serde_json::from_value(reply).map_err(|error| error.to_string())
    }

    /// Sends the run's folder, if there is one, and the outcome. The process exits when the launcher has all of it.
    pub fn finish(&self, folder: &Path, outcome: Result<()>) -> ! {
        let send = |path: &_| {
            files::send(&folder.join(path), path, |chunk| {
                self.send(&FromRunner::File(chunk))
            })
        };
        let sent = files::list(folder, Path::new(""))
            .iter()
            .try_for_each(|path| send(path.as_path()));
        let _ = self.send(&FromRunner::Done(
            outcome.and(sent).map_err(|error| nemesis::os::out::chain(&error)),
        ));
        loop {
            std::thread::park();
        }
    }

    fn send(&self, message: &FromRunner) -> io::Result<()> {
        write(&mut self.output.lock(), message)
    }
}

fn write(output: &mut File, message: &FromRunner) -> io::Result<()> {
    output.write_all((serde_json::to_string(message)? + "\n").as_bytes())
}
