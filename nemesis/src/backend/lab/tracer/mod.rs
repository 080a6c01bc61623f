//! Traces a node's processes with ptrace(2), to see which functions run, to hold a thread in one, and to shift their
//! wall clock.
//!
//! The tracer removes a breakpoint at its first hit, so a function costs nothing once it has run. A hold sets the
//! breakpoints of its functions again. The tracer is a thread of this process. If that thread ends, the kernel kills
//! the traced processes, so that no process keeps running with breakpoints that nothing handles.

mod clock_calls;
pub(super) mod delay;
mod points;
mod process;
mod session;
mod stack_check;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::os::unix::thread::JoinHandleExt;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nix::libc;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::unistd::{Pid, getpid};
use parking_lot::{Mutex, MutexGuard};

use crate::backend::DiskTrap;
use crate::backend::latch::Latch;
use crate::backend::linux::vdso::{Shift, true_time};
use crate::fault::function::Function;
use crate::fault::node::NodeId;
use crate::fault::{ClockFault, HoldPoint};
use crate::os::ptrace::Tracee;
use process::Process;
use session::Session;

const OPTIONS: libc::c_int = libc::PTRACE_O_EXITKILL
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_TRACESYSGOOD;

/// The signal that interrupts the wait of a tracing thread.
const WAKE: Signal = Signal::SIGURG;

/// The tracer of one node, across its restarts.
#[derive(Debug)]
pub(super) struct Tracer {
    node: NodeId,
    /// The functions to trace, if any.
    pattern: Option<String>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The traced processes, by the pids under which `/proc` lists them.
    processes: BTreeMap<Pid, Process>,
    /// The functions that match the pattern in any program that the node has run so far, by name, each with whether it
    /// has run.
    functions: BTreeMap<String, (Function, bool)>,
    latches: Vec<Arc<Latch>>,
    /// The threads that a signal such as SIGSTOP has stopped.
    paused: BTreeSet<Tracee>,
    /// The reason why tracing could not start, if the node runs untraced.
    refusal: Option<String>,
    /// The threads that trace the node, one for each of its commands.
    threads: Vec<JoinHandle<io::Result<()>>>,
    /// The last error in setting a breakpoint.
    failed_write: Option<io::Error>,
    /// Whether the tracer has killed the node at a breakpoint that it could not remove.
    has_killed: bool,
    /// The node's wall clock. `None` if the tracer leaves that alone.
    shift: Option<Shift>,
    /// Whether the node has asked the kernel to report a jump of the clock.
    awaits_jump: bool,
}

impl State {
    /// Sets the clock, and the breakpoints that new latches need, in the processes that the calling thread traces.
    fn refresh(&mut self) {
        let is_due = |it: &&mut Process| it.is_stale && it.tracer == thread::current().id();
        for process in self.processes.values_mut().filter(is_due) {
            process.is_stale = false;
            if let Some(shift) = self.shift {
                process.set_clock(shift);
            }
            let written = process.set_breakpoints(|name| self.latches.iter().any(|it| is_watched(it, name)));
            self.failed_write = written.err().or(self.failed_write.take());
        }
    }

    /// Interrupts the wait of each tracing thread that has a process to refresh. Returns false if there is none.
    fn wake_threads(&self) -> bool {
        let is_due = |id| self.processes.values().any(|it| it.is_stale && it.tracer == id);
        let due = self
            .threads
            .iter()
            .filter(|it| !it.is_finished() && is_due(it.thread().id()));
        // SAFETY: a thread's id stays valid for as long as its handle exists.
        let wake =
            |it: &&JoinHandle<_>| unsafe { libc::pthread_kill(it.as_pthread_t() as _, WAKE as _) } == 0;
        due.filter(wake).count() > 0
    }

    /// An error if a breakpoint could not be set, so that a function may run unseen.
    fn check_writes(&self) -> Result<(), String> {
        let describe = |error| {
            format!("cannot write a breakpoint to the program's code through /proc/PID/mem ({error})")
        };
        self.failed_write.as_ref().map(describe).map_or(Ok(()), Err)
    }
}

impl Tracer {
    pub(super) fn new(node: NodeId, pattern: Option<String>, shifts_clock: bool) -> Arc<Self> {
        let state = Mutex::new(State {
            shift: shifts_clock.then(|| Shift::new(None, true_time())),
            ..State::default()
        });
        Arc::new(Self { node, pattern, state })
    }

    /// Arranges for the process of `command` and all its descendants to be traced from their first instruction. The
    /// tracer reaps that process, and sends its exit status on the returned channel. If the channel closes without a
    /// status, the process was not traced, and the caller must reap it.
    pub(super) fn follow(self: &Arc<Self>, command: &mut Command) -> io::Result<Receiver<ExitStatus>> {
        extern "C" fn interrupt(_: libc::c_int) {}
        let action = SigAction::new(SigHandler::Handler(interrupt), SaFlags::empty(), SigSet::empty());
        // SAFETY: the handler does nothing.
        unsafe { sigaction(WAKE, &action) }?;
        let (mut ours, theirs) = UnixStream::pair()?;
        let filter = self.state.lock().shift.map(|_| clock_calls::Filter::new());
        let await_tracer = move || {
            (&theirs).write_all(&getpid().as_raw().to_ne_bytes())?;
            let mut is_traced = [0];
            (&theirs).read_exact(&mut is_traced)?;
            match &filter {
                Some(filter) if is_traced == [1] => filter.install(),
                _ => Ok(()),
            }
        };
        // LeakSanitizer traces its own process at the exit, and fails if it cannot.
        command.env("LSAN_OPTIONS", "detect_leaks=0");
        // SAFETY: between fork and exec only system calls are made, no memory is allocated and no lock is taken.
        unsafe { command.pre_exec(await_tracer) };
        let (tracer, (exit, status)) = (Arc::clone(self), channel());
        let trace = move || -> io::Result<()> {
            SigSet::from(WAKE).thread_unblock()?;
            let mut id = [0; 4];
            ours.read_exact(&mut id)?;
            let child = Tracee(i32::from_ne_bytes(id));
            let refusal = match cfg!(target_arch = "x86_64") {
                true => {
                    (child.seize(OPTIONS).err()).map(|error| format!("ptrace is not allowed here ({error})"))
                }
                false => Some(format!(
                    "that needs x86-64, and this is {}",
                    std::env::consts::ARCH
                )),
            };
            tracer.state.lock().refusal.clone_from(&refusal);
            ours.write_all(&[refusal.is_none().into()])?;
            if refusal.is_none() {
                Session::new(&tracer).run(child, &exit);
            }
            Ok(())
        };
        let thread = thread::Builder::new().name("lab-tracer".into()).spawn(trace)?;
        let mut state = self.state.lock();
        state.threads.retain(|it| !it.is_finished());
        state.threads.push(thread);
        state.has_killed = false;
        Ok(status)
    }

    /// Sets the breakpoints that `latch` needs, and lets it catch a thread that enters one of its functions, until the
    /// returned guard is dropped.
    pub(super) fn watch(self: &Arc<Self>, latch: &Arc<Latch>) -> Result<DiskTrap, String> {
        let mut state = self.state.lock();
        state.latches.push(Arc::clone(latch));
        refresh_all(&mut state);
        let written = state.check_writes();
        drop(state);
        let (tracer, latch) = (Arc::clone(self), Arc::clone(latch));
        let trap = DiskTrap::new(move || tracer.state.lock().latches.retain(|it| !Arc::ptr_eq(it, &latch)));
        written.map(|()| trap)
    }

    /// Sets the clock of the node's processes, and of those that it starts later. Returns whether each has got it, and
    /// what to tell the user.
    pub(super) fn set_clock(&self, fault: Option<ClockFault>) -> (bool, String) {
        let shift = Some(Shift::new(fault, true_time()));
        let mut state = self.state.lock();
        if state.awaits_jump && fault.is_some() {
            let why = "it relies on TFD_TIMER_CANCEL_ON_SET, which a simulated jump cannot trigger";
            return (false, why.to_owned());
        }
        state.shift = shift;
        refresh_all(&mut state);
        if let Some(refusal) = &state.refusal {
            return (fault.is_none(), format!("its clock cannot be set: {refusal}"));
        }
        let missed = state.processes.values().find(|it| it.shift != shift);
        if let Some(process) = missed.filter(|_| fault.is_some()) {
            return (false, format!("the clock of {} cannot be set", process.name()));
        }
        let names = BTreeSet::from_iter(state.processes.values().map(Process::name));
        match names.is_empty() {
            true => (true, "the clock is set for its next start".to_owned()),
            false => (
                true,
                format!("the clock is set in {}", Vec::from_iter(names).join(", ")),
            ),
        }
    }

    /// Whether the tracer has killed the node since its last start, at a breakpoint that it could not remove.
    pub(super) fn has_killed(&self) -> bool {
        self.state.lock().has_killed
    }

    /// Releases this node's held threads, because a thread cannot handle a signal while the tracer keeps it stopped.
    pub(super) fn interrupt(&self) {
        let state = self.state.lock();
        let holds_here = |latch: &&Arc<Latch>| latch.caught.get().is_some_and(|it| it.node == self.node);
        state
            .latches
            .iter()
            .filter(holds_here)
            .for_each(|it| it.release());
    }

    /// Whether a signal has stopped any thread. `None` if the node is not traced.
    pub(super) fn has_paused_thread(&self) -> Option<bool> {
        let state = self.state.lock();
        state.refusal.is_none().then(|| !state.paused.is_empty())
    }
}

/// Has each tracing thread refresh its processes, and waits for that.
fn refresh_all(state: &mut MutexGuard<'_, State>) {
    state.processes.values_mut().for_each(|it| it.is_stale = true);
    // Repeat the signal, because it is lost if it arrives just before a thread starts to wait.
    while state.wake_threads() {
        MutexGuard::unlocked(state, || thread::sleep(Duration::from_micros(100)));
    }
}

/// Returns the functions that match the tracers' pattern, each with whether it has run on any node. If there are none,
/// returns the reason as an error.
pub(super) fn functions<'a>(
    tracers: impl Iterator<Item = &'a Arc<Tracer>>,
) -> Result<Vec<(Function, bool)>, String> {
    let (mut all, mut reasons) = (BTreeMap::new(), BTreeSet::new());
    for (tracer, pattern) in tracers.filter_map(|it| Some((it, it.pattern.as_ref()?))) {
        let state = tracer.state.lock();
        state.check_writes()?;
        for (name, (function, has_run)) in &state.functions {
            all.entry(name.clone())
                .or_insert_with(|| (function.clone(), false))
                .1 |= has_run;
        }
        reasons.extend(state.refusal.clone());
        reasons.extend(
            state
                .processes
                .values()
                .filter_map(|it| it.why_no_points(pattern)),
        );
    }
    if reasons.is_empty() {
        reasons.insert("no compiled program of a node is being traced".to_owned());
    }
    match all.is_empty() {
        true => Err(Vec::from_iter(reasons).join("; ")),
        false => Ok(all.into_values().collect()),
    }
}

/// Whether `latch` needs a breakpoint in the function `name`. A latch needs one in each of its functions until it has
/// caught a thread. An `EachFunction` latch with no functions catches nothing and only records which functions run, so
/// it needs a breakpoint in all of them.
fn is_watched(latch: &Latch, name: &str) -> bool {
    let is_survey = latch.point == HoldPoint::EachFunction && latch.functions.is_empty();
    is_survey || latch.caught.get().is_none() && latch.functions.contains(name)
}
