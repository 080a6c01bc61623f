//! Reads the functions and source lines of a compiled program: from Go's own table, or from its symbols and DWARF.

mod elf;
mod go;
mod names;

use std::borrow::Cow;
use std::cell::OnceCell;
use std::convert::Infallible;
use std::ops::Range;
use std::path::Path;

use gimli::{DwarfSections, EndianSlice, LittleEndian};

pub use elf::Elf;
use go::LineTable;
use names::frame_name;
pub use names::{base_name, is_python, is_runtime, is_standard, is_tool};
pub(crate) use names::{demangle, impl_module, is_rust, is_shell, is_standard_symbol, plain_name};

type Dwarf<'a> = addr2line::Context<EndianSlice<'a, LittleEndian>>;

/// A line of source code.
#[derive(Debug)]
pub struct Location {
    /// The function that contains it.
    pub function: Option<String>,
    /// The path of its file.
    pub file: String,
    /// Its number, from 1.
    pub line: u64,
    /// In Go, the offset of its instruction in the compiled function.
    pub offset: Option<u64>,
}

/// A function that has machine code of its own.
pub(crate) struct Symbol<'a> {
    pub(crate) address: u64,
    pub(crate) mangled: &'a str,
    pub(crate) is_go: bool,
}

/// The names in one program or library.
pub struct Symbols<'a> {
    /// Its file.
    pub elf: &'a Elf<'a>,
    /// The separate file with its debug information, or else `elf`.
    debug: &'a Elf<'a>,
    go: Option<LineTable<'a>>,
    sections: &'a OnceCell<DwarfSections<Cow<'a, [u8]>>>,
    dwarf: OnceCell<Option<Dwarf<'a>>>,
    functions: OnceCell<Vec<(Range<u64>, &'a str)>>,
}

/// Whether it was compiled from Go.
pub fn is_go(elf: &Elf<'_>) -> bool {
    LineTable::find(elf).is_some()
}

fn is_cpp(language: Option<gimli::DwLang>) -> bool {
    (language.and_then(|it| it.static_string())).is_some_and(|it| it.contains("C_plus_plus"))
}

/// Calls `work` with the symbols of the file at `path`. `None` if that cannot be read, or is not a 64-bit ELF file.
pub fn read<T>(path: &Path, work: impl FnOnce(&Symbols<'_>) -> T) -> Option<T> {
    let file = std::fs::read(path).ok()?;
    let elf = Elf::parse(&file)?;
    let separate = elf.debug_files(path).find_map(|it| std::fs::read(it).ok());
    let debug = (separate.as_deref().and_then(Elf::parse)).filter(|it| it.is_same_build(&elf));
    let sections = OnceCell::new();
    let symbols = Symbols {
        elf: &elf,
        debug: debug.as_ref().unwrap_or(&elf),
        go: LineTable::find(&elf),
        sections: &sections,
        dwarf: OnceCell::new(),
        functions: OnceCell::new(),
    };
    Some(work(&symbols))
}

impl<'a> Symbols<'a> {
    /// The lines at an address: the inlined calls, innermost first, and then the function itself. Empty if the program
    /// has no debug information for it.
    pub fn locations(&self, address: u64) -> Vec<Location> {
        let in_go = self.go.as_ref().and_then(|go| go.frames(address));
        in_go.or_else(|| self.in_dwarf(address)).unwrap_or_default()
    }

    /// The name of the symbol that covers an address.
    pub fn function_at(&self, address: u64) -> Option<String> {
        self.mangled_at(address).map(frame_name)
    }

    /// Whether the program's symbol table was stripped, so that only its exported functions have names. This is false
    /// for a Go program, which keeps all names in its line table.
    pub(crate) fn is_stripped(&self) -> bool {
        self.go.is_none() && self.debug.is_stripped()
    }

    /// The addresses between two symbols, whose names may have a prefix. Empty if the second is missing.
    pub(crate) fn range_between(&self, start: &str, end: &str) -> Range<u64> {
        self.debug.symbol_ending_in(start).unwrap_or(0)..self.debug.symbol_ending_in(end).unwrap_or(0)
    }

    /// All functions that have a name.
    pub(crate) fn functions(&self) -> impl Iterator<Item = Symbol<'a>> {
        let symbol = |is_go| {
            move |(address, mangled)| Symbol {
                address,
                mangled,
                is_go,
            }
        };
        let go_code = self.go.as_ref().and_then(LineTable::code).unwrap_or(0..0);
        let native = self.native().iter().map(|(code, name)| (code.start, *name));
        let native = native.filter(move |(address, _)| !go_code.contains(address));
        let go = self.go.iter().flat_map(LineTable::functions);
        go.map(symbol(true)).chain(native.map(symbol(false)))
    }

    /// The functions of the symbol table, by address.
    fn native(&self) -> &[(Range<u64>, &'a str)] {
        self.functions.get_or_init(|| {
            let mut all = Vec::from_iter(self.debug.functions());
            all.sort_by_key(|(code, _)| code.start);
            all
        })
    }

    fn mangled_at(&self, address: u64) -> Option<&'a str> {
        let earlier = self.native().partition_point(|(code, _)| code.start <= address);
        let (code, name) = self.native()[..earlier].last()?;
        code.contains(&address).then_some(name)
    }

    fn in_dwarf(&self, address: u64) -> Option<Vec<Location>> {
        let mut frames = self.dwarf()?.find_frames(address).skip_all_loads().ok()?;
        let mut locations = Vec::new();
        while let Some(frame) = frames.next().ok()? {
            let (name, place) = (frame.function, frame.location?);
            // Leave the innermost function unnamed if it is a static C++ function, as binutils does. The signatures of
            // users' known bugs contain hashes of the frames' names, so those names must not change.
            let name =
                name.filter(|it| !locations.is_empty() || !is_cpp(it.language) || it.name.starts_with(b"_Z"));
            locations.push(Location {
                function: name.and_then(|it| Some(frame_name(&it.raw_name().ok()?))),
                file: place.file?.to_owned(),
                line: place.line.filter(|line| *line > 0)?.into(),
                offset: None,
            });
        }
        // For a static function of C++, and in a line table without functions, only the symbol has the whole name.
        let is_alone = locations.len() == 1;
        let outermost = &mut locations.last_mut()?.function;
        let symbol = self.function_at(address);
        if outermost.is_none() || is_alone && symbol.as_ref().is_some_and(|it| it.contains("::")) {
            *outermost = symbol;
        }
        Some(locations)
    }

    fn dwarf(&self) -> Option<&Dwarf<'a>> {
        let load = || {
            let contents = |id: gimli::SectionId| self.debug.contents(id.name()).unwrap_or_default();
            let Ok(sections) = DwarfSections::load(|id| Ok::<_, Infallible>(contents(id)));
            sections
        };
        let parse = || {
            let sections = self.sections.get_or_init(load);
            Dwarf::from_dwarf(sections.borrow(|bytes| EndianSlice::new(bytes, LittleEndian))).ok()
        };
        self.dwarf.get_or_init(parse).as_ref()
    }
}
