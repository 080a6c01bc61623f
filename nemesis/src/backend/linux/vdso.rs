//! Shifts the wall clock of a traced process through its own copy of the vDSO, which every runtime calls for the time.
//!
//! Before a program's first instruction, the tracer writes a stub over the vDSO's section headers, which no loader reads,
//! and points the symbols of the clock functions at it. The stub calls the original function, and adds a [`Shift`].

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use nix::libc;
use nix::unistd::Pid;

use crate::fault::ClockFault;
use crate::os::process_tree::process_of;
use crate::os::ptrace::Tracee;
use crate::symbols::Elf;

const STUB_SIZE: usize = 448;
/// The stub begins with the four words of a [`Shift`]. The next one is the distance to the original function.
const ORIGINAL: usize = 32;
/// The vDSO's functions, and their places in the stub.
const ENTRIES: [(&str, u64); 3] = [("clock_gettime", 64), ("gettimeofday", 256), ("time", 384)];
/// [`Shift::drift`] has this many bits after the point.
const DRIFT_BITS: u32 = 32;

#[cfg(target_arch = "x86_64")]
std::arch::global_asm!(
    ".pushsection .rodata.ordeal_clock_stub, \"a\"",
    ".globl ordeal_clock_stub",
    ".hidden ordeal_clock_stub",
    include_str!("vdso.s"),
    ".popsection",
);

#[cfg(target_arch = "x86_64")]
fn stub() -> Option<[u8; STUB_SIZE]> {
    // SAFETY: `vdso.s` defines this many constant bytes.
    unsafe extern "C" {
        safe static ordeal_clock_stub: [u8; STUB_SIZE];
    }
    Some(ordeal_clock_stub)
}

#[cfg(not(target_arch = "x86_64"))]
fn stub() -> Option<[u8; STUB_SIZE]> {
    None
}

/// A wall clock as a function of the true time. All times are in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shift {
    /// The true time at which it began. It is recent even without a fault, because the stub may read half of an update.
    since: i64,
    offset: i64,
    /// The clock's rate less one, as a fixed-point number.
    drift: i64,
    /// If it is not zero, the clock is right in every second period of this length.
    period: i64,
}

pub(crate) fn true_time() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    since_epoch.unwrap_or_default().as_nanos() as i64
}

impl Shift {
    pub(crate) fn new(fault: Option<ClockFault>, since: i64) -> Self {
        let mut shift = Self {
            since,
            ..Self::default()
        };
        match fault {
            None => {}
            Some(ClockFault::Jump { offset_ms }) => shift.offset = offset_ms.saturating_mul(1_000_000),
            Some(ClockFault::Rate { rate }) => {
                shift.drift = ((rate - 1.0) * f64::from(DRIFT_BITS).exp2()) as i64;
            }
            Some(ClockFault::Strobe { offset_ms, period }) => {
                shift.offset = offset_ms.saturating_mul(1_000_000);
                shift.period = (period.0.as_nanos() as i64).max(1);
            }
        }
        shift
    }

    pub(crate) fn is_none(self) -> bool {
        self.offset == 0 && self.drift == 0
    }

    fn is_right_at(self, now: i64) -> bool {
        (now - self.since)
            .checked_div(self.period)
            .is_some_and(|it| it % 2 != 0)
    }

    /// What the clock shows at the true time `now`. The stub computes the same.
    pub(crate) fn shown_at(self, now: i64) -> i128 {
        if self.is_right_at(now) {
            return now.into();
        }
        let drifted = (i128::from(now - self.since) * i128::from(self.drift)) >> DRIFT_BITS;
        i128::from(now) + i128::from(self.offset) + drifted
    }

    /// The true time at which the clock will show `deadline`, if it does not jump after `now`.
    pub(crate) fn true_deadline(self, deadline: i128, now: i64) -> i128 {
        let left = deadline - self.shown_at(now);
        let rate = ((1 << DRIFT_BITS) + i128::from(self.drift)).max(1);
        i128::from(now) + (left << DRIFT_BITS) / rate
    }
}

/// The changes to this kernel's vDSO.
struct Patch {
    /// Its ELF header. That of a 32-bit process differs.
    header: [u8; 64],
    /// Where the stub goes.
    place: u64,
    /// The bytes to write, by their offsets.
    writes: Vec<(u64, Vec<u8>)>,
}

static PATCH: LazyLock<Option<Patch>> = LazyLock::new(|| {
    let image = own_vdso()?;
    let elf = Elf::parse(&image)?;
    let place = image.len().checked_sub(STUB_SIZE)? as u64;
    if elf.address_of(place).is_some() {
        return None;
    }
    let mut stub = stub()?;
    let (original, _) = elf.dynamic_symbol("__vdso_clock_gettime")?;
    stub[ORIGINAL..ORIGINAL + 8].copy_from_slice(&original.wrapping_sub(place).to_le_bytes());
    let mut writes = vec![(place, stub.to_vec())];
    for (name, entry) in ENTRIES {
        for symbol in [name, &format!("__vdso_{name}")] {
            let (_, stored_at) = elf.dynamic_symbol(symbol)?;
            writes.push((stored_at, (place + entry).to_le_bytes().to_vec()));
        }
    }
    Some(Patch {
        header: *image.first_chunk()?,
        place,
        writes,
    })
});

/// The addresses of a process's vDSO.
fn vdso_of(process: impl std::fmt::Display) -> Option<std::ops::Range<u64>> {
    let maps = std::fs::read_to_string(format!("/proc/{process}/maps")).ok()?;
    let line = maps.lines().find(|it| it.ends_with("[vdso]"))?;
    let (start, end) = line.split_once(' ')?.0.split_once('-')?;
    Some(u64::from_str_radix(start, 16).ok()?..u64::from_str_radix(end, 16).ok()?)
}

fn own_vdso() -> Option<Vec<u8>> {
    let addresses = vdso_of("self")?;
    let mut image = vec![0; (addresses.end - addresses.start) as usize];
    let memory = File::open("/proc/self/mem").ok()?;
    memory.read_exact_at(&mut image, addresses.start).ok()?;
    Some(image)
}

/// The stub in one process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stub {
    /// Where the vDSO begins, and where the stub does.
    vdso: u64,
    address: u64,
}

impl Stub {
    /// Patches a process that has just called `exec`. `thread` is its id in `/proc`.
    pub(crate) fn install(thread: Pid, memory: &File) -> io::Result<Self> {
        let unknown = || io::Error::other("the process has no vDSO for x86-64");
        let patch = PATCH.as_ref().ok_or_else(unknown)?;
        let start = vdso_of(thread).ok_or_else(unknown)?.start;
        let mut header = [0; 64];
        memory.read_exact_at(&mut header, start)?;
        if header != patch.header {
            return Err(unknown());
        }
        for (offset, bytes) in &patch.writes {
            memory.write_all_at(bytes, start + offset)?;
        }
        Ok(Self {
            vdso: start,
            address: start + patch.place,
        })
    }

    pub(crate) fn is_in_vdso(self, address: u64) -> bool {
        (self.vdso..self.address).contains(&address)
    }

    /// The address and the bytes that give the process this clock.
    pub(crate) fn setting(self, shift: Shift) -> (u64, Vec<u8>) {
        let words = [shift.since, shift.offset, shift.drift, shift.period];
        (self.address, words.map(i64::to_le_bytes).concat())
    }
}

/// Whether this machine lets the tracer shift clocks. Tries it once, on a process that never runs. Starts no thread.
pub fn can_shift_clocks() -> bool {
    static ANSWER: LazyLock<bool> = LazyLock::new(|| {
        let mut command = Command::new("/proc/self/exe");
        // SAFETY: between fork and exec only a system call is made.
        unsafe { command.pre_exec(|| Ok(Tracee(0).request(libc::PTRACE_TRACEME as _, 0)?)) };
        let Some(mut child) = PATCH.as_ref().and_then(|_| command.spawn().ok()) else {
            return false;
        };
        let id = child.id() as i32;
        Tracee(id).wait();
        let install = || {
            let thread = process_of(Pid::from_raw(id))?.shown_thread;
            let path = format!("/proc/{thread}/mem");
            let memory = File::options().read(true).write(true).open(path).ok()?;
            Stub::install(thread, &memory).ok()
        };
        let stub = install();
        // Both fail only if it is gone already.
        let _ = child.kill();
        let _ = child.wait();
        stub.is_some()
    });
    *ANSWER
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_is_as_far_away_as_the_shifted_clock_says() {
        let second = 1_000_000_000;
        let true_deadline = |fault, deadline_s: i64, now_s: i64| {
            let shift = Shift::new(Some(fault), 100 * second);
            shift.true_deadline((deadline_s * second).into(), now_s * second) as i64 / second
        };
        assert_eq!(
            true_deadline(ClockFault::Jump { offset_ms: -60_000 }, 55, 110),
            115
        );
        assert_eq!(true_deadline(ClockFault::Rate { rate: 2.0 }, 130, 110), 115);
        let strobe = ClockFault::Strobe {
            offset_ms: 60_000,
            period: units::Span::from_millis(10_000),
        };
        assert_eq!(true_deadline(strobe, 170, 105), 110);
        assert_eq!(true_deadline(strobe, 120, 115), 120);
    }
}
