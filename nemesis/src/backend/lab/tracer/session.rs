//! The tracer's thread for one command. It handles the ptrace stops of the command's processes, until the last of them
//! has exited.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc::{self, c_int};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;

use super::clock_calls::{Call, awaits_jump};
use super::points::Point;
use super::process::Process;
use super::{State, Tracer, is_watched};
use crate::backend::latch::Latch;
use crate::backend::linux::vdso::Shift;
use crate::os::process_tree::process_of;
use crate::os::ptrace::{self, Registers, Tracee};

/// The indices of registers in x86-64's `user_regs_struct`.
const R14: usize = 1;
const RCX: usize = 11;
const RIP: usize = 16;
const FLAGS: usize = 18;
const RSP: usize = 19;
/// The carry flag and the zero flag. `jbe` jumps if either is set.
const BELOW_OR_EQUAL: u64 = 0x41;

/// The signal of a stop at the end of a system call.
const CALL_RETURNED: c_int = libc::SIGTRAP | 0x80;

/// How often the tracer looks for stops and releases while it holds a thread.
const POLL: Duration = Duration::from_micros(250);
/// How often a held goroutine repeats its stack check. A garbage collection waits for it at most this long.
const RECHECK: Duration = Duration::from_millis(2);

/// A thread or a goroutine that is held at a breakpoint.
struct Held {
    latch: Arc<Latch>,
    process: Pid,
    address: u64,
    /// The address of the goroutine, which may move from one thread to another.
    goroutine: Option<u64>,
    /// The thread that is stopped, and since when. `None` while a held goroutine repeats its stack check or is
    /// preempted.
    stopped: Option<(Tracee, Instant)>,
}

pub(super) struct Session<'a> {
    tracer: &'a Tracer,
    /// A cache of each thread's process, as the pid under which `/proc` lists it.
    processes: BTreeMap<Tracee, Pid>,
    held: Vec<Held>,
    /// The threads that are in a call that involves the wall clock.
    calls: BTreeMap<Tracee, Call>,
    /// The clock by which their deadlines were converted.
    shift: Option<Shift>,
}

impl<'a> Session<'a> {
    pub(super) fn new(tracer: &'a Tracer) -> Self {
        Self {
            tracer,
            processes: BTreeMap::new(),
            held: Vec::new(),
            calls: BTreeMap::new(),
            shift: None,
        }
    }

    /// Traces `child`, which is about to call `exec`, and sends its status to `exit`.
    pub(super) fn run(mut self, child: Tracee, exit: &Sender<ExitStatus>) {
        if !has_started(child) {
            return;
        }
        while let Ok(event) = ptrace::next_event(self.held.is_empty()) {
            match event {
                Some((thread, status)) if libc::WIFSTOPPED(status) => self.serve_stop(thread, status),
                Some((thread, status)) => {
                    self.forget(thread);
                    if thread == child {
                        // Nobody waits for it if the lab is shutting down.
                        let _ = exit.send(ExitStatus::from_raw(status));
                    }
                }
                None => std::thread::sleep(POLL),
            }
            self.held.retain_mut(Held::goes_on);
            self.refresh();
        }
    }

    /// Handles a ptrace stop. Unless the thread has hit one of the tracer's breakpoints, it continues as it would have
    /// without a tracer.
    fn serve_stop(&mut self, thread: Tracee, status: c_int) {
        let signal = libc::WSTOPSIG(status);
        match status >> 16 {
            0 if signal == libc::SIGTRAP && self.serve_breakpoint(thread).is_some() => return,
            0 if signal == libc::SIGTRAP && self.is_stuck(thread) == Some(true) => {
                return self.kill_node(thread);
            }
            0 if signal == CALL_RETURNED => drop(self.end_call(thread)),
            0 => return thread.resume(signal),
            libc::PTRACE_EVENT_SECCOMP if self.begin_call(thread).is_some() => {
                return thread.finish_call();
            }
            libc::PTRACE_EVENT_STOP if signal != libc::SIGTRAP => {
                self.tracer.state.lock().paused.insert(thread);
                return thread.listen();
            }
            libc::PTRACE_EVENT_STOP => drop(self.tracer.state.lock().paused.remove(&thread)),
            libc::PTRACE_EVENT_EXEC => {
                self.forget(thread);
                self.load(thread, true);
            }
            libc::PTRACE_EVENT_FORK => drop(thread.new_child().and_then(|child| self.process_of(child))),
            _ => {}
        }
        thread.resume(0);
    }

    /// Updates the processes, and makes the threads that wait for a deadline start again if the clock has changed.
    fn refresh(&mut self) {
        let mut state = self.tracer.state.lock();
        state.refresh();
        if std::mem::replace(&mut self.shift, state.shift) != state.shift {
            for thread in self.calls.keys() {
                // This fails only if the thread is gone.
                let _ = thread.interrupt();
            }
        }
    }

    /// Returns `None` if the call need not be followed to its end.
    fn begin_call(&mut self, thread: Tracee) -> Option<()> {
        let id = self.process_of(thread)?;
        let mut registers = thread.registers()?;
        let state = &mut *self.tracer.state.lock();
        let process = state.processes.get(&id)?;
        let shift = process.shift?;
        let call = Call::of(process, &registers)?;
        state.awaits_jump |= awaits_jump(&registers);
        if call.begin(process, &mut registers, shift).is_some() {
            thread.set_registers(registers);
        }
        self.calls.insert(thread, call);
        Some(())
    }

    fn end_call(&mut self, thread: Tracee) -> Option<()> {
        let call = self.calls.remove(&thread)?;
        let id = self.process_of(thread)?;
        let mut registers = thread.registers()?;
        let state = self.tracer.state.lock();
        let process = state.processes.get(&id)?;
        call.end(process, &mut registers, process.shift.unwrap_or_default())?;
        thread.set_registers(registers);
        Some(())
    }

    /// Forgets a thread that has exited or called `exec`. For a main thread, also forgets its process, because the
    /// kernel reports the main thread's exit after those of all other threads.
    fn forget(&mut self, thread: Tracee) {
        let mut state = self.tracer.state.lock();
        state.paused.remove(&thread);
        self.processes.remove(&thread);
        self.calls.remove(&thread);
        state.processes.retain(|_, process| process.id != thread.0);
        self.held
            .retain(|held| state.processes.contains_key(&held.process));
    }

    /// Returns the pid under which `/proc` lists a thread's process. If that process is new, sets its breakpoints
    /// first.
    fn process_of(&mut self, thread: Tracee) -> Option<Pid> {
        let known = self.processes.get(&thread).copied();
        let process = known.or_else(|| Some(process_of(Pid::from_raw(thread.0))?.shown_process))?;
        if !self.tracer.state.lock().processes.contains_key(&process) {
            self.load(thread, false)?;
        }
        self.processes.insert(thread, process);
        Some(process)
    }

    /// Reads the points of a thread's process, and sets breakpoints in the functions that have not run yet or that a
    /// latch watches. Also sets its clock.
    fn load(&self, thread: Tracee, is_exec: bool) -> Option<()> {
        let ids = process_of(Pid::from_raw(thread.0))?;
        let mut process = Process::read(&ids, self.tracer.pattern.as_deref())?;
        let state = &mut *self.tracer.state.lock();
        state.processes.values().for_each(|other| process.inherit(other));
        if let Some(shift) = state.shift {
            if is_exec {
                process.install_stub();
            }
            process.set_clock(shift);
        }
        for function in process.functions() {
            if !state.functions.contains_key(&function.name) {
                state
                    .functions
                    .insert(function.name.clone(), (function.clone(), false));
            }
        }
        let written = process.set_breakpoints(|name| {
            let has_run = state.functions[name].1;
            !has_run || state.latches.iter().any(|latch| is_watched(latch, name))
        });
        state.failed_write = written.err().or(state.failed_write.take());
        state.processes.insert(ids.shown_process, process);
        Some(())
    }

    /// Handles a SIGTRAP from one of the tracer's breakpoints. Returns `None` if the signal has another cause, or
    /// if the breakpoint cannot be removed.
    fn serve_breakpoint(&mut self, thread: Tracee) -> Option<()> {
        let mut registers = thread.registers().filter(|_| thread.has_signal_from_kernel())?;
        let (address, id) = (registers[RIP].checked_sub(1)?, self.process_of(thread)?);
        let mut state = self.tracer.state.lock();
        let State {
            processes,
            functions,
            latches,
            ..
        } = &mut *state;
        let process = processes.get(&id)?;
        let point = process.point_at(address)?;
        if point.functions.is_empty() {
            // This is the loader's hook, so the mapped libraries may have changed. The hook is an empty function, so
            // emulate its `ret`, which lets the breakpoint stay in place.
            (registers[RIP], registers[RSP]) = (process.word_at(registers[RSP])?, registers[RSP] + 8);
            drop(state);
            self.load(thread, false);
            thread.set_registers(registers);
            thread.resume(0);
            return Some(());
        }
        let goroutine = (point.check).map(|check| registers[if check.uses_rcx { RCX } else { R14 }]);
        let mut caught = None;
        for function in &point.functions {
            functions
                .entry(function.name.clone())
                .and_modify(|it| it.1 = true);
            let mut catchers = latches
                .iter()
                .filter(|latch| latch.enter(&self.tracer.node, function));
            caught = caught.or_else(|| catchers.next().cloned());
        }
        self.held.extend(caught.map(|latch| Held {
            latch,
            process: id,
            address,
            goroutine,
            stopped: None,
        }));
        let is_here = |held: &Held| (held.process, held.address) == (id, address);
        // A held goroutine keeps repeating its stack check, so the breakpoint must stay to stop it each time.
        let stays = goroutine.is_some() && self.held.iter().any(is_here);
        let own = (self.held.iter_mut())
            .find(|it| is_here(it) && it.goroutine == goroutine && it.stopped.is_none());
        let must_stop = match stays {
            true => pass_stack_check(&mut registers, address, point, own.is_some())?,
            false => {
                process.write(address, &point.code[..1]).ok()?;
                registers[RIP] = address;
                true
            }
        };
        thread.set_registers(registers);
        match own.filter(|_| must_stop) {
            Some(held) => held.stopped = Some((thread, Instant::now())),
            None => thread.resume(0),
        }
        Some(())
    }

    /// Whether a SIGTRAP that could not be handled comes from one of the tracer's breakpoints: in memory that the tracer
    /// cannot read or write, or in a copy of the code at another address.
    fn is_stuck(&mut self, thread: Tracee) -> Option<bool> {
        let registers = thread.registers().filter(|_| thread.has_signal_from_kernel())?;
        let (address, id) = (registers[RIP].checked_sub(1)?, self.process_of(thread));
        let processes = &self.tracer.state.lock().processes;
        Some(match id.and_then(|id| processes.get(&id)) {
            Some(process) => process.point_at(address).is_some() || process.has_copied_point(address),
            None => processes.values().any(|it| it.point_at(address).is_some()),
        })
    }

    /// Kills all processes of the node, because `stuck` cannot continue. The loss of one process alone would look like a
    /// bug of the system under test.
    fn kill_node(&self, stuck: Tracee) {
        let mut state = self.tracer.state.lock();
        state.has_killed = true;
        for id in state.processes.values().map(|it| it.id).chain([stuck.0]) {
            // It may have exited already.
            let _ = kill(Pid::from_raw(id), Signal::SIGKILL);
        }
    }
}

impl Held {
    /// Resumes the stopped thread if the latch is released, or if the held goroutine is due to repeat its stack check.
    /// Returns whether the hold continues.
    fn goes_on(&mut self) -> bool {
        let is_released = self.latch.is_released();
        let is_due = |since: Instant| is_released || self.goroutine.is_some() && since.elapsed() >= RECHECK;
        if let Some((thread, _)) = self.stopped.take_if(|(_, since)| is_due(*since)) {
            thread.resume(0);
        }
        !is_released
    }
}

/// Emulates the stack check's conditional jump at `address`, which a breakpoint has replaced. If the check passes and
/// the goroutine `is_held`, sends it back to the start of its function instead of into the body. Returns true in that
/// case only, and the caller must then keep the thread stopped.
fn pass_stack_check(registers: &mut Registers, address: u64, point: &Point, is_held: bool) -> Option<bool> {
    let check = point.check?;
    let needs_runtime = registers[FLAGS] & BELOW_OR_EQUAL != 0;
    let offset = match (needs_runtime, is_held) {
        (true, _) => check.slow_path,
        (false, true) => 0,
        (false, false) => check.body,
    };
    registers[RIP] = address - check.jump + offset;
    Some(is_held && !needs_runtime)
}

/// Waits for the first stop of a child, without consuming that event. Returns false if the child exits instead, as it
/// does when its `exec` fails. The child is not reaped here, because `Command::spawn` expects to reap it then.
fn has_started(child: Tracee) -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WSTOPPED | WaitPidFlag::WNOWAIT;
    loop {
        match waitid(Id::Pid(Pid::from_raw(child.0)), flags) {
            Err(Errno::EINTR) => {}
            Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..)) | Err(Errno::ECHILD) => return false,
            _ => return true,
        }
    }
}
