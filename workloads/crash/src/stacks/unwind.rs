//! Stops a thread as its system call returns, and walks its stack with gimli.
//!
//! `strace -k` cannot do this job: with libunwind 1.6 it prints wrong frames for whatever lld has linked, as it does Rust.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, OnceLock, mpsc};

use gimli::{
    BaseAddresses, CfaRule, EhFrame, EhFrameHdr, EndianSlice, FrameDescriptionEntry, LittleEndian,
    RegisterRule, UnwindContext, UnwindSection,
};
use nemesis::os::ptrace::{Tracee, mapped_code};
use nemesis::symbols::{self, Elf};
use nix::errno::Errno;
use parking_lot::Mutex;

const MOST_FRAMES: usize = 48;
const IS_ARM: bool = cfg!(target_arch = "aarch64");
/// DWARF's numbers of the frame pointer, the stack pointer and the program counter.
const FP: usize = if IS_ARM { 29 } else { 6 };
const SP: usize = if IS_ARM { 31 } else { 7 };
const PC: usize = if IS_ARM { 32 } else { 16 };
/// The place of each of DWARF's registers in x86-64's `user_regs_struct`. Arm has them in order.
const X86_PLACES: [usize; 17] = [10, 12, 11, 5, 13, 14, 4, 19, 9, 8, 7, 6, 3, 2, 1, 0, 16];

type Bytes<'a> = EndianSlice<'a, LittleEndian>;
type Registers = [Option<u64>; PC + 1];
/// For each frame, a program or library and an address within its call. It is set before the thread continues.
pub(super) type Addresses = Arc<OnceLock<Vec<(String, u64)>>>;

struct Module {
    file: Vec<u8>,
    is_go: OnceLock<bool>,
}

#[derive(Default)]
pub(super) struct Unwinder {
    modules: Mutex<BTreeMap<String, Arc<Module>>>,
    /// The last request for each thread.
    latest: Mutex<BTreeMap<u32, Addresses>>,
}

impl Unwinder {
    /// Requests the stack of a thread that waits in a system call. It must not be a child that this process waits for.
    pub(super) fn request(self: &Arc<Self>, thread: u32) -> Result<Addresses, Errno> {
        let mut latest = self.latest.lock();
        // One system call can make several calls to the disk.
        if let Some(pending) = latest.get(&thread).filter(|it| it.get().is_none()) {
            return Ok(pending.clone());
        }
        let (addresses, (report, attached)) = (Addresses::default(), mpsc::channel());
        let (this, result) = (self.clone(), addresses.clone());
        // The thread stops only after the disk has replied, so another one must wait for it.
        let trace = move || {
            let tracee = Tracee(thread.cast_signed());
            let seized = tracee.seize(0).and_then(|()| tracee.interrupt());
            if report.send(seized).is_ok() && seized.is_ok() {
                result.get_or_init(|| this.walk(thread).unwrap_or_default());
                tracee.detach();
            }
        };
        drop(
            std::thread::Builder::new()
                .name("lab-disk-stack".into())
                .spawn(trace),
        );
        attached.recv().map_err(|_| Errno::EAGAIN)??;
        latest.insert(thread, addresses.clone());
        Ok(addresses)
    }

    /// The stack ends at the first frame that has no rule for finding its caller. Nothing is guessed.
    fn walk(&self, thread: u32) -> Option<Vec<(String, u64)>> {
        let mut next = Some(registers_when_stopped(thread)?);
        let mappings = mapped_code(thread);
        let memory = File::open(format!("/proc/{thread}/mem")).ok()?;
        let frames = std::iter::from_fn(|| {
            let registers = next.take()?;
            // Arm signs a return address in its upper bits.
            let call = (registers[PC]? & (u64::MAX >> 16)).checked_sub(1)?;
            let mapping = mappings.iter().find(|it| it.addresses.contains(&call))?;
            let (path, offset) = (&mapping.path, call - mapping.addresses.start + mapping.offset);
            let read = || {
                Arc::new(Module {
                    file: fs::read(path).unwrap_or_default(),
                    is_go: OnceLock::new(),
                })
            };
            let module = self
                .modules
                .lock()
                .entry(path.to_owned())
                .or_insert_with(read)
                .clone();
            let elf = Elf::parse(&module.file)?;
            let address = elf.address_of(offset)?;
            next = caller(&elf, address, &registers, &memory).or_else(|| {
                let is_go = *module.is_go.get_or_init(|| symbols::is_go(&elf));
                go_caller(registers[FP].filter(|_| is_go)?, &memory)
            });
            Some((path.to_owned(), address))
        });
        // A lone frame is the wrapper of the system call, which all callers share.
        Some(Vec::from_iter(frames.take(MOST_FRAMES))).filter(|frames| frames.len() > 1)
    }
}

fn registers_when_stopped(thread: u32) -> Option<Registers> {
    let tracee = Tracee(thread.cast_signed());
    tracee.wait();
    let words = tracee
        .registers()
        .filter(|_| IS_ARM || cfg!(target_arch = "x86_64"))?;
    Some(std::array::from_fn(|number| {
        Some(words[if IS_ARM { number } else { X86_PLACES[number] }])
    }))
}

fn word_at(memory: &File, address: u64) -> Option<u64> {
    let mut bytes = [0; 8];
    memory.read_exact_at(&mut bytes, address).ok()?;
    Some(u64::from_le_bytes(bytes))
}

/// The entry of `.eh_frame` for the function at `address`, and what is needed to read it.
fn entry_of<'a>(
    elf: &Elf<'a>,
    address: u64,
) -> Option<(
    FrameDescriptionEntry<Bytes<'a>>,
    EhFrame<Bytes<'a>>,
    BaseAddresses,
)> {
    let start = elf.section(".eh_frame")?;
    let mut section = EhFrame::new(elf.at(start)?, LittleEndian);
    if IS_ARM {
        section.set_vendor(gimli::Vendor::AArch64);
    }
    let index = elf.section(".eh_frame_hdr");
    let bases = BaseAddresses::default()
        .set_eh_frame(start)
        .set_eh_frame_hdr(index.unwrap_or(0));
    let index = index.and_then(|at| EhFrameHdr::new(elf.at(at)?, LittleEndian).parse(&bases, 8).ok());
    let function = match index.as_ref().and_then(gimli::ParsedEhFrameHdr::table) {
        Some(table) => table.fde_for_address(&section, &bases, address, EhFrame::cie_from_offset),
        None => section.fde_for_address(&bases, address, EhFrame::cie_from_offset),
    };
    Some((function.ok()?, section, bases))
}

/// The address range of the function that contains `address`.
pub(super) fn function_at(elf: &Elf<'_>, address: u64) -> Option<Range<u64>> {
    entry_of(elf, address).map(|(function, ..)| function.initial_address()..function.end_address())
}

/// The registers of the calling frame, by the rules in `.eh_frame`.
fn caller(elf: &Elf<'_>, address: u64, registers: &Registers, memory: &File) -> Option<Registers> {
    let ((function, section, bases), mut context) = (entry_of(elf, address)?, UnwindContext::new());
    let rules = function
        .unwind_info_for_address(&section, &bases, &mut context, address)
        .ok()?;
    let value = |register: gimli::Register| *registers.get(usize::from(register.0))?;
    let CfaRule::RegisterAndOffset { register, offset } = *rules.cfa() else {
        return None;
    };
    let frame = value(register)?.checked_add_signed(offset)?;
    let restored = |register| match rules.register(register) {
        None | Some(RegisterRule::SameValue) => value(register),
        Some(RegisterRule::Offset(offset)) => word_at(memory, frame.checked_add_signed(offset)?),
        Some(RegisterRule::Register(other)) => value(other),
        _ => None,
    };
    let mut caller: Registers = std::array::from_fn(|number| restored(gimli::Register(number as u16)));
    (caller[SP], caller[PC]) = (Some(frame), restored(function.cie().return_address_register()));
    Some(caller)
}

/// Go has no `.eh_frame`, but always keeps frame pointers.
fn go_caller(frame: u64, memory: &File) -> Option<Registers> {
    let mut caller = [None; PC + 1];
    (caller[FP], caller[PC]) = (word_at(memory, frame), word_at(memory, frame.checked_add(8)?));
    Some(caller)
}
