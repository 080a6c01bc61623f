//! Stops and kills a container's processes from inside its PID namespace, with ptrace(2).
//!
//! The kernel ignores SIGSTOP and SIGKILL that are sent to a namespace's PID 1 from within (pid_namespaces(7)). But a
//! tracer can stop any thread, and with `PTRACE_O_EXITKILL` the kernel itself sends SIGKILL when the tracer exits.
//! Without that option the threads resume then, so a pause cannot outlive the agent.

use std::collections::BTreeSet;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc;

use crate::os::ptrace::Tracee;

/// How long processes may take to stop, resume or die.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A thread that traces processes. Dropping this ends the thread, which releases them.
pub(super) struct Tracer {
    /// Each message asks the thread to stop all processes. `true` makes the stop fatal: they die when released.
    requests: Sender<bool>,
    results: Receiver<io::Result<()>>,
    thread: JoinHandle<Traced>,
}

/// The threads that the tracer has seized.
#[derive(Default)]
struct Traced {
    threads: BTreeSet<i32>,
    /// The processes that are killed when the tracer exits.
    doomed: BTreeSet<i32>,
}

impl Tracer {
    /// Starts a tracer for the processes in the cgroup of the container `instance`. Selecting by cgroup ensures that it
    /// never touches a sidecar or the agent itself.
    pub(super) fn start(instance: String) -> Tracer {
        Tracer::of(move || {
            let cgroup =
                |pid: &i32| std::fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
            let is_member = |pid: &i32| !instance.is_empty() && cgroup(pid).contains(&instance);
            numbered("/proc").filter(is_member).collect()
        })
    }

    fn of(processes: impl Fn() -> Vec<i32> + Send + 'static) -> Tracer {
        let ((requests, pending), (done, results)) = (channel(), channel());
        let thread = std::thread::spawn(move || {
            let mut traced = Traced::default();
            for fatal in pending {
                let _ = done.send(poll("stop", || traced.stop(&processes(), fatal)));
            }
            traced
        });
        Tracer {
            requests,
            results,
            thread,
        }
    }

    /// Returns when every thread has stopped.
    pub(super) fn stop_all(&self, fatal: bool) -> io::Result<()> {
        self.requests.send(fatal).map_err(io::Error::other)?;
        self.results.recv().map_err(io::Error::other)?
    }

    /// Returns when the processes run again, or are dead if the stop was fatal.
    pub(super) fn release(self) -> io::Result<()> {
        drop(self.requests);
        let traced = self
            .thread
            .join()
            .map_err(|_| io::Error::other("the tracer panicked"))?;
        poll("resume", || {
            Ok(traced.threads.iter().all(|thread| state(*thread) != Some('t')))
        })?;
        poll("die", || {
            Ok(traced.doomed.iter().all(|process| state(*process).is_none()))
        })
    }
}

impl Traced {
    /// Makes one pass over all threads, and interrupts each new one. Returns true if all had already stopped before
    /// this pass, because only then can none of them have started another thread.
    fn stop(&mut self, processes: &[i32], fatal: bool) -> io::Result<bool> {
        let (mut found, mut stopped) = (false, true);
        for &process in processes {
            let threads: Vec<i32> = numbered(&format!("/proc/{process}/task"))
                .filter(|it| state(*it).is_some())
                .collect();
            for &thread in &threads {
                found = true;
                if self.threads.insert(thread) {
                    stopped = false;
                    self.seize(thread)?;
                } else if fatal && Tracee(thread).set_options(libc::PTRACE_O_EXITKILL).is_ok() {
                    self.doomed.insert(process);
                }
                // A thread in an uninterruptible call (`D`) counts as stopped, because it stops before
                // that call returns.
                stopped &= matches!(state(thread), None | Some('t' | 'D'));
            }
            stopped &= !fatal || threads.is_empty() || self.doomed.contains(&process);
        }
        match found {
            true => Ok(stopped),
            false => Err(io::Error::other(
                "no process of the store's container is visible to an ephemeral container",
            )),
        }
    }

    fn seize(&mut self, thread: i32) -> io::Result<()> {
        let seized = Tracee(thread).seize(0);
        match seized.and_then(|()| Tracee(thread).interrupt()) {
            Err(error) if error != Errno::ESRCH && state(thread).is_some() => Err(io::Error::other(format!(
                "cannot trace process {thread}: {error}; pauses and kills need the capability SYS_PTRACE, and a store \
                 that no debugger is attached to"
            ))),
            _ => Ok(()),
        }
    }
}

/// The numbered entries of a folder in `/proc`.
fn numbered(folder: &str) -> impl Iterator<Item = i32> + use<> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// A thread's state as proc_pid_stat(5) names it; `None` if it has exited.
fn state(thread: i32) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{thread}/task/{thread}/stat")).ok()?;
    let state = stat.rsplit_once(") ")?.1.chars().next();
    state.filter(|state| !matches!(state, 'Z' | 'X'))
}

fn poll(verb: &str, mut is_done: impl FnMut() -> io::Result<bool>) -> io::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while !is_done()? {
        if Instant::now() > deadline {
            return Err(io::Error::other(format!(
                "the store's processes did not {verb} within {TIMEOUT:?}"
            )));
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    use super::*;

    #[test]
    fn a_traced_process_resumes_unless_the_stop_was_fatal() {
        let mut child = Command::new("sleep").arg("600").spawn().expect("started");
        let pid = child.id() as i32;
        let tracer = Tracer::of(move || vec![pid]);
        tracer.stop_all(false).expect("stopped");
        poll("stop", || Ok(state(pid) == Some('t'))).expect("stopped");
        drop(tracer);
        poll("resume", || Ok(state(pid) == Some('S'))).expect("resumed");

        let tracer = Tracer::of(move || vec![pid]);
        tracer.stop_all(false).expect("stopped");
        tracer.stop_all(true).expect("doomed");
        tracer.release().expect("killed");
        assert_eq!(child.wait().expect("exited").signal(), Some(libc::SIGKILL));
    }

    #[test]
    fn a_container_without_visible_processes_is_an_error() {
        for instance in ["", "no-such-container"] {
            let error = Tracer::start(instance.to_owned())
                .stop_all(false)
                .expect_err("none");
            assert!(
                error
                    .to_string()
                    .starts_with("no process of the store's container"),
                "{error}"
            );
        }
    }
}
