//! The breakpoints in the memory of one traced process.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use nix::unistd::Pid;

use super::points::{BREAKPOINT, Module, Point};
use crate::fault::function::Function;
use crate::os::ptrace::{Mapping, mapped_code};
use crate::symbols;

/// A process, from one `exec` to the next.
#[derive(Debug)]
pub(super) struct Process {
    /// Its id in our pid namespace.
    pub(super) id: i32,
    program: String,
    memory: File,
    modules: Vec<(Mapping, Arc<Module>)>,
}

impl Process {
    /// Opens the process's memory, and finds the places for breakpoints in the files that it has mapped. `shown` is the
    /// id under which `/proc` lists one of its threads. Returns `None` if the process has exited.
    pub(super) fn read(shown: Pid, id: i32, pattern: &str) -> Option<Self> {
        let memory = File::options()
            .read(true)
            .write(true)
            .open(format!("/proc/{shown}/mem"));
        let program = fs::read_link(format!("/proc/{shown}/exe")).ok()?;
        let mut process = Self {
            id,
            program: program.to_string_lossy().into_owned(),
            memory: memory.ok()?,
            modules: Vec::new(),
        };
        if !process.runs_a_script() {
            let with_points = |mapping: Mapping| (mapping.clone(), Module::of(&mapping, pattern));
            process.modules = mapped_code(shown).into_iter().map(with_points).collect();
        }
        Some(process)
    }

    fn runs_a_script(&self) -> bool {
        symbols::is_tool(&self.program) || symbols::is_python(&self.program)
    }

    /// Returns the explanation to give if no function of this process matches `pattern`. Returns `None` for a shell or
    /// a shell utility, which is assumed to only start the system under test.
    pub(super) fn why_no_points(&self, pattern: &str) -> Option<String> {
        let name = symbols::base_name(&self.program);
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
        let (mapping, module) = self
            .modules
            .iter()
            .find(|(it, _)| it.addresses.contains(&address))?;
        module
            .points
            .get(&(address - mapping.addresses.start + mapping.offset))
    }

    /// Sets the breakpoints of the functions whose names are `wanted`, and the one in the dynamic loader's hook, which
    /// reports newly loaded libraries.
    pub(super) fn set_breakpoints(&self, wanted: impl Fn(&str) -> bool) {
        for (address, point) in self.points() {
            if point.functions.is_empty() || point.functions.iter().any(|it| wanted(&it.name)) {
                self.set_breakpoint(address, point);
            }
        }
    }

    /// Writes a breakpoint at `address`, unless the memory no longer holds the point's code, as after a library was
    /// unloaded.
    fn set_breakpoint(&self, address: u64, point: &Point) {
        let is_intact = |word: u64| {
            let mut pairs = word.to_le_bytes().into_iter().zip(point.code);
            pairs.all(|(now, original)| now == original || now == BREAKPOINT)
        };
        if self.word_at(address).is_some_and(is_intact) {
            self.write(address, BREAKPOINT);
        }
    }

    pub(super) fn word_at(&self, address: u64) -> Option<u64> {
        let mut bytes = [0; 8];
        self.memory.read_exact_at(&mut bytes, address).ok()?;
        Some(u64::from_le_bytes(bytes))
    }

    /// Writes one byte to the process's memory. Errors are ignored, because a process that has exited needs no change.
    pub(super) fn write(&self, address: u64, byte: u8) {
        let _ = self.memory.write_at(&[byte], address);
    }
}
