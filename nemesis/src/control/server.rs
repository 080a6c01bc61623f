//! Server of the control socket.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use nix::sys::socket::{Shutdown, shutdown};
use parking_lot::Mutex;

use crate::control::cluster_file::SOCKET_NAME;
use crate::control::protocol::{Answer, Question};
use crate::control::short_path;
use crate::injector::{Nemesis, NemesisError};

/// Maximum request size in bytes. Even a partition that names every node is far smaller.
const LONGEST: u64 = 1 << 20;

/// Serves the control socket until dropped; then the socket is removed.
#[derive(Debug)]
pub struct Server {
    path: PathBuf,
    /// A second handle to the listener, used to wake the accepting thread.
    listener: UnixListener,
    stop: Arc<AtomicBool>,
    /// The thread of each connected client holds a clone.
    callers: Arc<()>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Serves `nemesis` on `control.sock` in `folder`. Faults with a duration expire only if a
    /// [`Ticker`](crate::Ticker) is running.
    ///
    /// # Errors
    /// If another process is already listening there, or the socket cannot be created.
    pub fn start(folder: &Path, nemesis: Arc<Mutex<Nemesis>>) -> std::io::Result<Server> {
        let (_open, path) = short_path(folder, SOCKET_NAME)?;
        let listener = match UnixListener::bind(&path) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                if !path.symlink_metadata()?.file_type().is_socket() {
                    let message = format!(
                        "{} is in the way, and Ordeal did not make it: move it, or choose another directory",
                        folder.join(SOCKET_NAME).display()
                    );
                    return Err(std::io::Error::new(ErrorKind::AlreadyExists, message));
                }
                if UnixStream::connect(&path).is_ok() {
                    let message = format!(
                        "{} is in use by another process",
                        folder.join(SOCKET_NAME).display()
                    );
                    return Err(std::io::Error::new(ErrorKind::AddrInUse, message));
                }
                // A stale socket, left by an owner that was killed.
                std::fs::remove_file(&path)?;
                UnixListener::bind(&path)?
            }
            other => other?,
        };
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let callers = Arc::new(());
        let counted = Arc::downgrade(&callers);
        let handle = listener.try_clone()?;
        let thread = std::thread::Builder::new()
            .name("nemesis-control".into())
            .spawn(move || accept(&listener, &nemesis, &stopped, &counted))?;
        let path = folder.join(SOCKET_NAME);
        Ok(Server {
            path,
            listener: handle,
            stop,
            callers,
            thread: Some(thread),
        })
    }

    /// True while a client is connected.
    pub fn is_busy(&self) -> bool {
        Arc::strong_count(&self.callers) > 1
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        // This wakes the thread that is blocked in `accept`, even if the socket's file has been deleted.
        let _ = shutdown(self.listener.as_raw_fd(), Shutdown::Both);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        let _ = std::fs::remove_file(&self.path);
    }
}

fn accept(listener: &UnixListener, nemesis: &Arc<Mutex<Nemesis>>, stop: &AtomicBool, callers: &Weak<()>) {
    for caller in listener.incoming() {
        if stop.load(Ordering::Acquire) {
            return;
        }
        let nemesis = Arc::clone(nemesis);
        let calling = callers.upgrade();
        let served = caller.and_then(|caller| {
            std::thread::Builder::new()
                .name("nemesis-caller".into())
                .spawn(move || {
                    serve(&caller, &nemesis);
                    drop(calling);
                })
        });
        if let Err(error) = served {
            tracing::warn!(%error, "could not accept a control socket connection");
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

fn serve(caller: &UnixStream, nemesis: &Mutex<Nemesis>) {
    let mut reader = BufReader::new(caller);
    loop {
        let mut line = String::new();
        match (&mut reader).take(LONGEST).read_line(&mut line) {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }
        let answer = match serde_json::from_str(&line) {
            Ok(question) => answer(&question, &mut nemesis.lock()),
            Err(error) => Answer::Refused {
                message: format!("invalid request: {error}"),
                bad_input: true,
            },
        };
        let mut text = serde_json::to_vec(&answer).expect("answers are plain data");
        text.push(b'\n');
        let mut writer = caller;
        if writer.write_all(&text).is_err() {
            return;
        }
    }
}

/// Executes one request.
pub(super) fn answer(question: &Question, nemesis: &mut Nemesis) -> Answer {
    let answer = match question {
        Question::Status => nemesis.status().map(Answer::Status),
        Question::Apply { fault, lasting } => {
            nemesis.inject(fault, lasting.map(|it| it.0)).map(Answer::Applied)
        }
        Question::Preview { fault } => nemesis
            .resolve(fault)
            .map(|(effect, sentence)| Answer::Preview { effect, sentence }),
        Question::Check { plan } => nemesis.check_plan(plan).map(|()| Answer::Able),
        Question::Undo { id } => nemesis.undo(*id).map(Answer::Undone),
        Question::Resume { target } => nemesis.resume(target).map(|seen| Answer::Resumed { seen }),
        Question::Heal => nemesis.heal().map(Answer::Healed),
    };
    answer.unwrap_or_else(|error| {
        let bad_input = matches!(
            error,
            NemesisError::Shape(_)
                | NemesisError::Unsupported { .. }
                | NemesisError::Excluded(_)
                | NemesisError::Plan(_)
                | NemesisError::NotInForce(_)
        );
        Answer::Refused {
            message: error.to_string(),
            bad_input,
        }
    })
}
