//! Converts the absolute deadlines that a process with a shifted clock passes to the kernel, whose clock is right.
//!
//! A seccomp filter stops the thread at such a call. The tracer puts a converted copy of the deadline below the thread's
//! stack, passes that instead, and restores the argument when the call returns.

use std::io;

use nix::errno::Errno;
use nix::libc;

use super::process::Process;
use crate::backend::linux::vdso::{Shift, true_time};
use crate::os::ptrace::Registers;

/// The indices of registers in x86-64's `user_regs_struct`.
const FIRST_ARGUMENT: usize = 14;
const THIRD_ARGUMENT: usize = 12;
const FOURTH_ARGUMENT: usize = 7;
const CALL: usize = 15;
const STACK: usize = 19;
/// A function may use this many bytes below its stack pointer.
const RED_ZONE: u64 = 128;
const X86_64: u32 = 0xc000_003e;
const SECOND: i128 = 1_000_000_000;

/// Stops this thread and its descendants at each call that may have such a deadline. It must have a tracer, or else those
/// calls fail. Allocates no memory.
pub(super) fn install_filter() -> io::Result<()> {
    let step = |code: u32, k: u32, jt, jf| libc::sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let load = |offset| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset, 0, 0);
    let equals = |value: u32, yes, no| step(libc::BPF_JMP | libc::BPF_JEQ, value, yes, no);
    let has = |bit: i32, yes, no| step(libc::BPF_JMP | libc::BPF_JSET, bit as u32, yes, no);
    // The offsets are those of `seccomp_data`: 0 is the call, 4 the architecture, and the arguments begin at 16.
    let mut steps = [
        load(4),
        equals(X86_64, 0, 14),
        load(0),
        equals(libc::SYS_futex as u32, 0, 6),
        load(24),
        has(libc::FUTEX_CLOCK_REALTIME, 0, 10),
        // A futex call without a deadline has a null pointer.
        load(40),
        equals(0, 0, 7),
        load(44),
        equals(0, 6, 5),
        equals(libc::SYS_clock_nanosleep as u32, 1, 0),
        equals(libc::SYS_timerfd_settime as u32, 0, 4),
        load(24),
        has(libc::TIMER_ABSTIME, 1, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_TRACE, 0, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0),
    ];
    let program = libc::sock_fprog {
        len: steps.len() as u16,
        filter: steps.as_mut_ptr(),
    };
    nix::sys::prctl::set_no_new_privs()?;
    let (mode, flags) = (
        libc::SECCOMP_SET_MODE_FILTER,
        libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW,
    );
    // SAFETY: the program outlives the call.
    Errno::result(unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) })?;
    Ok(())
}

/// A register, and the value that it must have again when the call returns.
pub(super) type Argument = (usize, u64);

/// Changes the `registers` of a call that the filter has stopped, so that it gets the true deadline. Returns `None` if
/// it needs no change.
pub(super) fn convert(process: &Process, registers: &mut Registers, shift: Shift) -> Option<Argument> {
    let first = registers[FIRST_ARGUMENT] as i32;
    // The deadline of a timer follows its interval.
    let (argument, words) = match registers[CALL] as libc::c_long {
        libc::SYS_futex => (FOURTH_ARGUMENT, 2),
        libc::SYS_clock_nanosleep if first == libc::CLOCK_REALTIME => (THIRD_ARGUMENT, 2),
        libc::SYS_timerfd_settime if process.is_wall_clock_timer(first) => (THIRD_ARGUMENT, 4),
        _ => return None,
    };
    let address = registers[argument];
    let copy = (0..words).map(|it| process.word_at(address.checked_add(8 * it)?));
    let mut copy = copy.collect::<Option<Vec<u64>>>()?;
    let [seconds, nanos] = copy.last_chunk_mut()?;
    let deadline = i128::from(*seconds as i64) * SECOND + i128::from(*nanos);
    // Zero disarms a timer, and the kernel refuses the others.
    if deadline <= 0 || i128::from(*nanos) >= SECOND {
        return None;
    }
    let deadline = shift.true_deadline(deadline, true_time()).max(1);
    *seconds = (deadline / SECOND).min(i64::MAX.into()) as u64;
    *nanos = (deadline % SECOND) as u64;
    let place = registers[STACK].checked_sub(RED_ZONE + 8 * words)?;
    let bytes = Vec::from_iter(copy.into_iter().flat_map(u64::to_le_bytes));
    process.write(place, &bytes).ok()?;
    registers[argument] = place;
    Some((argument, address))
}
