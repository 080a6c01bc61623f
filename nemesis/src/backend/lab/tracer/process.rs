//! The breakpoints and the clock in the memory of one traced process.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, ThreadId};

use nix::unistd::Pid;

use super::points::{BREAKPOINT, Module, Point};
use crate::backend::linux::vdso::{Shift, Stub};
use crate::fault::function::Function;
use crate::os::process_tree::ThreadIds;
use crate::os::ptrace::{Mapping, mapped_code};
use crate::symbols;

/// A process, from one `exec` to the next.
#[derive(Debug)]
pub(super) struct Process {
    /// Its id in our pid namespace.
    pub(super) id: i32,
    /// The thread that traces it. Since Linux 7.1, no other may write to its code.
    pub(super) tracer: ThreadId,
    /// Whether a new latch or a clock fault waits for that thread.
    pub(super) is_stale: bool,
    shown: Pid,
    program: String,
    /// What the kernel passed to `exec`, which has random addresses and is inherited by a fork.
    auxv: Vec<u8>,
    memory: File,
    modules: Vec<(Mapping, Arc<Module>)>,
    stub: Option<Stub>,
    /// The clock that it has been given.
    pub(super) shift: Option<Shift>,
}

fn open_memory(thread: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(thread.join("mem"))
}

impl Process {
    /// Opens the memory of a thread's process, and finds the places for breakpoints in the files that it has mapped.
    /// Returns `None` if the process has exited.
    pub(super) fn read(ids: &ThreadIds, pattern: Option<&str>) -> Option<Self> {
        let folder = PathBuf::from(format!("/proc/{}", ids.shown_thread));
        let program = fs::read_link(folder.join("exe")).ok()?;
        let mut process = Self {
            id: ids.process.as_raw(),
            tracer: thread::current().id(),
            is_stale: false,
            shown: ids.shown_process,
            program: program.to_string_lossy().into_owned(),
            auxv: fs::read(folder.join("auxv")).ok()?,
            memory: open_memory(&folder).ok()?,
            modules: Vec::new(),
            stub: None,
            shift: None,
        };
        if let Some(pattern) = pattern
            && !process.runs_a_script()
        {
            let with_points = |mapping: Mapping| (mapping.clone(), Module::of(&mapping, pattern));
            process.modules = mapped_code(ids.shown_thread)
                .into_iter()
                .map(with_points)
                .collect();
        }
        Some(process)
    }

    /// Prepares a process that has just called `exec` for clock faults. If that fails, [`Self::set_clock`] has no effect.
    pub(super) fn install_stub(&mut self) {
        self.stub = Stub::install(self.shown, &self.memory).ok();
    }

    pub(super) fn set_clock(&mut self, shift: Shift) {
        let setting = self.stub.map(|it| it.setting(shift));
        let is_set = setting.is_some_and(|(address, bytes)| self.write(address, &bytes).is_ok());
        self.shift = is_set.then_some(shift);
    }

    pub(super) fn name(&self) -> &str {
        symbols::base_name(&self.program)
    }

    pub(super) fn is_in_vdso(&self, address: u64) -> bool {
        self.stub.is_some_and(|it| it.is_in_vdso(address))
    }

    pub(super) fn clock_of_timerfd(&self, descriptor: i32) -> Option<i32> {
        let info = fs::read_to_string(format!("/proc/{}/fdinfo/{descriptor}", self.shown)).ok()?;
        info.lines()
            .find_map(|it| it.strip_prefix("clockid: "))?
            .parse()
            .ok()
    }

    pub(super) fn clock_of_timer(&self, id: i32) -> Option<i32> {
        let timers = fs::read_to_string(format!("/proc/{}/timers", self.shown)).ok()?;
        let mut lines = timers.lines().skip_while(|it| *it != format!("ID: {id}"));
        lines.find_map(|it| it.strip_prefix("ClockID: "))?.parse().ok()
    }

    /// Keeps the stub and the points of `other`, if that is the same process earlier on, or is related to it by forks. Code may still
    /// hold breakpoints after it was moved to anonymous memory, when `/proc` no longer shows its file.
    pub(super) fn inherit(&mut self, other: &Self) {
        if other.auxv != self.auxv {
            return;
        }
        self.stub = self.stub.or(other.stub);
        for (mapping, module) in &other.modules {
            if !module.points.is_empty() && self.modules.iter().all(|(own, _)| own != mapping) {
                self.modules.push((mapping.clone(), Arc::clone(module)));
            }
        }
    }

    fn runs_a_script(&self) -> bool {
        symbols::is_tool(&self.program) || symbols::is_python(&self.program)
    }

    /// Returns the explanation to give if no function of this process matches `pattern`. Returns `None` for a shell or
    /// a shell utility, which is assumed to only start the system under test.
    pub(super) fn why_no_points(&self, pattern: &str) -> Option<String> {
        let name = self.name();
        let is_stripped =
            |(mapping, module): &(Mapping, Arc<Module>)| mapping.path == self.program && module.is_stripped;
        if symbols::is_shell(name) {
            None
        } else if self.runs_a_script() {
            Some(format!(
                "{name} is an interpreter, and only Go, Rust, C and C++ can be traced"
            ))
        } else if self.modules.iter().any(is_stripped) {
            Some(format!("{name} has no symbols; use a build that is not stripped"))
        } else {
            Some(format!(
                "no function of {name} matches `{pattern}`, outside the standard library; without a pattern, `workloads doctor` suggests some"
            ))
        }
    }

    /// Each point with its address.
    fn points(&self) -> impl Iterator<Item = (u64, &Point)> {
        self.modules.iter().flat_map(|(mapping, module)| {
            let Mapping {
                addresses, offset, ..
            } = mapping;
            let mapped = module
                .points
                .range(*offset..offset + (addresses.end - addresses.start));
            mapped.map(move |(at, point)| (addresses.start + (at - offset), point))
        })
    }

    pub(super) fn functions(&self) -> impl Iterator<Item = &Function> {
        self.points().flat_map(|(_, point)| &point.functions)
    }

    pub(super) fn point_at(&self, address: u64) -> Option<&Point> {
        let around = self
            .modules
            .iter()
            .filter(|(it, _)| it.addresses.contains(&address));
        let mut points =
            around.map(|(it, module)| module.points.get(&(address - it.addresses.start + it.offset)));
        points.find_map(|point| point)
    }

    /// Whether the breakpoint at `address` came from one of the points, with code that the program has copied.
    pub(super) fn has_copied_point(&self, address: u64) -> bool {
        let code = self.word_at(address).map(u64::to_le_bytes);
        let mut points = self.points().filter(|(_, point)| !point.functions.is_empty());
        code.is_some_and(|code| points.any(|(_, point)| point.code[1..] == code[1..]))
    }

    /// Sets the breakpoints of the functions whose names are `wanted`, and the one in the dynamic loader's hook, which
    /// reports newly loaded libraries.
    pub(super) fn set_breakpoints(&self, wanted: impl Fn(&str) -> bool) -> io::Result<()> {
        for (address, point) in self.points() {
            if point.functions.is_empty() || point.functions.iter().any(|it| wanted(&it.name)) {
                self.set_breakpoint(address, point)?;
            }
        }
        Ok(())
    }

    /// Writes a breakpoint at `address`, unless the memory no longer holds the point's code, as after a library was
    /// unloaded.
    fn set_breakpoint(&self, address: u64, point: &Point) -> io::Result<()> {
        let is_intact = |word: u64| {
            let mut pairs = word.to_le_bytes().into_iter().zip(point.code);
            pairs.all(|(now, original)| now == original || now == BREAKPOINT)
        };
        match self.word_at(address).is_some_and(is_intact) {
            true => self.write(address, &[BREAKPOINT]),
            false => Ok(()),
        }
    }

    pub(super) fn word_at(&self, address: u64) -> Option<u64> {
        let mut bytes = [0; 8];
        self.memory.read_exact_at(&mut bytes, address).ok()?;
        Some(u64::from_le_bytes(bytes))
    }

    /// Writes to its memory. It is no error if the process has exited or has unmapped that address.
    pub(super) fn write(&self, address: u64, bytes: &[u8]) -> io::Result<()> {
        let write = |memory: &File| memory.write_at(bytes, address);
        let Err(error) = write(&self.memory) else {
            return Ok(());
        };
        // The kernel also requires that the thread through which the memory was opened is still alive.
        let threads = fs::read_dir(format!("/proc/{}/task", self.shown))
            .into_iter()
            .flatten();
        let mut memories = threads.flatten().flat_map(|thread| open_memory(&thread.path()));
        match memories.any(|memory| write(&memory).is_ok()) || self.word_at(address).is_none() {
            true => Ok(()),
            false => Err(error),
        }
    }
}
