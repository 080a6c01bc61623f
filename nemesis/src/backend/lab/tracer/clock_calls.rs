//! The system calls through which a process with a shifted clock would meet the kernel's, which is right: those with an
//! absolute deadline, and those that read the time without the vDSO. A seccomp filter stops the thread at each.
//!
//! The tracer puts a converted copy of a deadline below the thread's stack, and restores the argument when the call
//! returns. If the clock changes meanwhile, it interrupts the call, which then starts again.

use std::io;

use nix::errno::Errno;
use nix::libc::{self, c_long};

use super::process::Process;
use crate::backend::linux::vdso::{Shift, true_time};
use crate::os::ptrace::Registers;

/// The indices of registers in x86-64's `user_regs_struct`.
const ARGUMENTS: [usize; 6] = [14, 13, 12, 7, 9, 8];
const RESULT: usize = 10;
const CALL: usize = 15;
const INSTRUCTION: usize = 16;
const STACK: usize = 19;
/// A function may use this many bytes below its stack pointer.
const RED_ZONE: u64 = 128;
const X86_64: u32 = 0xc000_003e;
const SECOND: i128 = 1_000_000_000;

/// The calls that the `libc` crate does not define for every target.
const TIME: c_long = 201;
const FUTEX_WAITV: c_long = 449;
const FUTEX_WAIT: c_long = 455;
/// The kernel's results for an interrupted call that resumes with the deadline that it has saved, and that starts again.
const RESUMES: i64 = -516;
const STARTS_AGAIN: i64 = -514;
const WALL_CLOCKS: [i32; 3] = [libc::CLOCK_REALTIME, libc::CLOCK_REALTIME_COARSE, libc::CLOCK_TAI];

/// A seccomp filter that stops a thread at each call that may involve the wall clock.
pub(super) struct Filter(Vec<libc::sock_filter>);

impl Filter {
    pub(super) fn new() -> Self {
        let step = |code: u32, k: u32, jt, jf| libc::sock_filter {
            code: code as u16,
            jt,
            jf,
            k,
        };
        // In `seccomp_data`, the call is at offset 0, the architecture at 4, and the arguments begin at 16.
        let load = |offset| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset, 0, 0);
        let argument = |place: u32| load(16 + 8 * place);
        let equals = |value: u32, yes, no| step(libc::BPF_JMP | libc::BPF_JEQ, value, yes, no);
        let has = |bit: i32, yes, no| step(libc::BPF_JMP | libc::BPF_JSET, bit as u32, yes, no);
        let stop = step(libc::BPF_RET, libc::SECCOMP_RET_TRACE, 0, 0);
        let allow = step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0);
        let is_absolute = [argument(1), has(libc::TIMER_ABSTIME, 0, 1), stop, allow];
        let [wall, coarse, atomic] = WALL_CLOCKS.map(i32::cast_unsigned);
        let is_wall_clock = [
            argument(0),
            equals(wall, 2, 0),
            equals(coarse, 1, 0),
            equals(atomic, 0, 1),
            stop,
            allow,
        ];
        let futex = [
            // Most have no deadline, and so a null pointer.
            argument(3),
            equals(0, 0, 2),
            load(44),
            equals(0, 5, 0),
            argument(1),
            has(libc::FUTEX_CLOCK_REALTIME, 2, 0),
            step(
                libc::BPF_ALU | libc::BPF_AND,
                !libc::FUTEX_PRIVATE_FLAG as u32,
                0,
                0,
            ),
            equals(libc::FUTEX_LOCK_PI as u32, 0, 1),
            stop,
            allow,
        ];
        let rules: [(c_long, &[libc::sock_filter]); 11] = [
            (libc::SYS_futex, &futex),
            (libc::SYS_clock_gettime, &is_wall_clock),
            (libc::SYS_clock_nanosleep, &is_absolute),
            (libc::SYS_timerfd_settime, &is_absolute),
            (libc::SYS_timer_settime, &is_absolute),
            (libc::SYS_gettimeofday, &[stop]),
            (libc::SYS_mq_timedsend, &[stop]),
            (libc::SYS_mq_timedreceive, &[stop]),
            (TIME, &[stop]),
            (FUTEX_WAITV, &[stop]),
            (FUTEX_WAIT, &[stop]),
        ];
        let mut steps = vec![load(4), equals(X86_64, 1, 0), allow, load(0)];
        for (call, rule) in rules {
            steps.push(equals(call as u32, 0, rule.len() as u8));
            steps.extend(rule);
        }
        steps.push(allow);
        Self(steps)
    }

    /// Filters this thread and its descendants. It must have a tracer, or else those calls fail. Allocates no memory.
    pub(super) fn install(&self) -> io::Result<()> {
        let program = libc::sock_fprog {
            len: self.0.len() as u16,
            filter: self.0.as_ptr().cast_mut(),
        };
        nix::sys::prctl::set_no_new_privs()?;
        let (mode, flags) = (
            libc::SECCOMP_SET_MODE_FILTER,
            libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW,
        );
        // SAFETY: the program outlives the call, which only reads it.
        Errno::result(unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) })?;
        Ok(())
    }
}

/// A call in progress that involves the wall clock.
#[derive(Clone, Copy)]
pub(super) enum Call {
    /// It reads the time.
    Reading,
    /// The register at `register` points to `words` words at `address`. The last two are a deadline.
    Deadline {
        register: usize,
        address: u64,
        words: u64,
    },
}

/// Whether the call asks the kernel to report a jump of its clock, which never happens.
pub(super) fn awaits_jump(registers: &Registers) -> bool {
    let flags = registers[ARGUMENTS[1]] as i32;
    registers[CALL] as c_long == libc::SYS_timerfd_settime && flags & libc::TFD_TIMER_CANCEL_ON_SET != 0
}

impl Call {
    /// The call at which the filter has stopped a thread, unless it is of another clock.
    pub(super) fn of(process: &Process, registers: &Registers) -> Option<Self> {
        let number = |place: usize| registers[ARGUMENTS[place]] as i32;
        let is_wall = |clock: Option<i32>| clock.is_some_and(|it| WALL_CLOCKS.contains(&it));
        // The deadline of a timer follows its interval.
        let (place, words) = match registers[CALL] as c_long {
            // The vDSO itself may fall back to a call, whose result the stub then shifts.
            libc::SYS_clock_gettime | libc::SYS_gettimeofday | TIME => {
                return (!process.is_in_vdso(registers[INSTRUCTION])).then_some(Self::Reading);
            }
            libc::SYS_futex => (3, 2),
            libc::SYS_mq_timedsend | libc::SYS_mq_timedreceive => (4, 2),
            libc::SYS_clock_nanosleep if is_wall(Some(number(0))) => (2, 2),
            libc::SYS_timerfd_settime if is_wall(process.clock_of_timerfd(number(0))) => (2, 4),
            libc::SYS_timer_settime if is_wall(process.clock_of_timer(number(0))) => (2, 4),
            FUTEX_WAITV if is_wall(Some(number(4))) => (3, 2),
            FUTEX_WAIT if is_wall(Some(number(5))) => (4, 2),
            _ => return None,
        };
        let register = ARGUMENTS[place];
        let address = registers[register];
        (address != 0).then_some(Self::Deadline {
            register,
            address,
            words,
        })
    }

    /// Changes the `registers` so that the call gets the true deadline. Returns `None` if they need no change.
    pub(super) fn begin(self, process: &Process, registers: &mut Registers, shift: Shift) -> Option<()> {
        let Self::Deadline {
            register,
            address,
            words,
        } = self
        else {
            return None;
        };
        let copy = (0..words).map(|it| process.word_at(address.checked_add(8 * it)?));
        let mut copy = copy.collect::<Option<Vec<u64>>>()?;
        let [seconds, nanos] = copy.last_chunk_mut()?;
        let deadline = i128::from(*seconds as i64) * SECOND + i128::from(*nanos);
        // Zero disarms a timer, and the kernel refuses the others.
        if shift.is_none() || deadline <= 0 || i128::from(*nanos) >= SECOND {
            return None;
        }
        let deadline = shift.true_deadline(deadline, true_time()).max(1);
        *seconds = (deadline / SECOND).min(i64::MAX.into()) as u64;
        *nanos = (deadline % SECOND) as u64;
        let place = registers[STACK].checked_sub(RED_ZONE + 8 * words)?;
        write_words(process, place, &copy)?;
        registers[register] = place;
        Some(())
    }

    /// Changes the `registers` and the results of the call, which has returned or was interrupted.
    pub(super) fn end(self, process: &Process, registers: &mut Registers, shift: Shift) -> Option<()> {
        let result = registers[RESULT] as i64;
        if let Self::Deadline {
            register, address, ..
        } = self
        {
            registers[register] = address;
            if result == RESUMES {
                registers[RESULT] = STARTS_AGAIN as u64;
            }
            return Some(());
        }
        if result < 0 || shift.is_none() {
            return None;
        }
        let time = shift.shown_at(true_time()).max(0);
        let (seconds, nanos) = ((time / SECOND) as u64, (time % SECOND) as u64);
        let (place, words) = match registers[CALL] as c_long {
            libc::SYS_clock_gettime => (1, vec![seconds, nanos]),
            libc::SYS_gettimeofday => (0, vec![seconds, nanos / 1000]),
            _ => {
                registers[RESULT] = seconds;
                (0, vec![seconds])
            }
        };
        match registers[ARGUMENTS[place]] {
            0 => Some(()),
            address => write_words(process, address, &words),
        }
    }
}

fn write_words(process: &Process, address: u64, words: &[u64]) -> Option<()> {
    let bytes = Vec::from_iter(words.iter().flat_map(|it| it.to_le_bytes()));
    process.write(address, &bytes).ok()
}
