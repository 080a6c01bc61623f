//! The segments, sections and symbols of a little-endian 64-bit ELF file.

use std::borrow::Cow;
use std::io::Read;
use std::ops::Range;
use std::path::{Path, PathBuf};

use object::read::elf::ElfFile64;
use object::{
    CompressionFormat, LittleEndian, Object, ObjectSection, ObjectSegment, ObjectSymbol, SymbolKind,
};

/// A program or a shared library.
pub struct Elf<'a> {
    file: ElfFile64<'a, LittleEndian>,
    /// The address and the contents of each segment. Reading Go's tables looks up millions of addresses.
    segments: Vec<(u64, &'a [u8])>,
}

impl<'a> Elf<'a> {
    /// Parses a little-endian 64-bit ELF file. Returns `None` for anything else.
    pub fn parse(file: &'a [u8]) -> Option<Self> {
        let file = ElfFile64::parse(file).ok()?;
        let segments = Vec::from_iter(
            file.segments()
                .filter_map(|it| Some((it.address(), it.data().ok()?))),
        );
        Some(Self { file, segments })
    }

    /// The address of a section.
    pub fn section(&self, name: &str) -> Option<u64> {
        Some(self.file.section_by_name(name)?.address())
    }

    /// Converts an offset in the file to a virtual address.
    pub fn address_of(&self, offset: u64) -> Option<u64> {
        self.file.segments().find_map(|segment| {
            let (start, length) = segment.file_range();
            let within = offset.checked_sub(start).filter(|it| *it < length)?;
            segment.address().checked_add(within)
        })
    }

    /// Converts a virtual address to an offset in the file.
    pub(crate) fn offset_of(&self, address: u64) -> Option<u64> {
        self.file.segments().find_map(|segment| {
            let (start, length) = segment.file_range();
            let within = address.checked_sub(segment.address()).filter(|it| *it < length)?;
            start.checked_add(within)
        })
    }

    /// The bytes from an address to the end of its segment.
    pub fn at(&self, address: u64) -> Option<&'a [u8]> {
        self.segments.iter().find_map(|(start, bytes)| {
            let within = usize::try_from(address.checked_sub(*start)?).ok()?;
            bytes.get(within..).filter(|rest| !rest.is_empty())
        })
    }

    /// The contents of the segments that a process may write to.
    pub(super) fn writable(&self) -> impl Iterator<Item = &'a [u8]> {
        let writable = self.file.segments().filter(|it| it.permissions().writable());
        writable.filter_map(|it| it.data().ok())
    }

    /// Returns the contents of a section, decompressed if it uses zlib. `None` if it is missing or cannot be
    /// decompressed.
    pub(super) fn contents(&self, name: &str) -> Option<Cow<'a, [u8]>> {
        let stored = self.file.section_by_name(name)?.compressed_data().ok()?;
        match stored.format {
            CompressionFormat::None => Some(stored.data.into()),
            CompressionFormat::Zlib => {
                let mut bytes = Vec::new();
                let mut decoder = flate2::read::ZlibDecoder::new(stored.data);
                decoder.read_to_end(&mut bytes).ok().map(|_| bytes.into())
            }
            _ => None,
        }
    }

    /// The address of a dynamic symbol, and the address at which the symbol table stores it.
    pub(crate) fn dynamic_symbol(&self, name: &str) -> Option<(u64, u64)> {
        const ENTRY_SIZE: u64 = 24;
        const VALUE_OFFSET: u64 = 8;
        let symbol = self.file.dynamic_symbols().find(|it| it.name() == Ok(name))?;
        let entry = self.section(".dynsym")? + symbol.index().0 as u64 * ENTRY_SIZE;
        Some((symbol.address(), entry + VALUE_OFFSET))
    }

    pub(super) fn is_stripped(&self) -> bool {
        self.file.symbol_table().is_none()
    }

    /// The addresses and the mangled name of each function that has a symbol.
    pub(super) fn functions(&self) -> impl Iterator<Item = (Range<u64>, &'a str)> {
        let exported = self.file.dynamic_symbols().filter(|_| self.is_stripped());
        self.file.symbols().chain(exported).filter_map(|symbol| {
            let code = symbol.address()..symbol.address().checked_add(symbol.size())?;
            let is_code = symbol.kind() == SymbolKind::Text && symbol.is_definition() && !code.is_empty();
            Some((code, symbol.name().ok().filter(|_| is_code)?.split('@').next()?))
        })
    }

    /// The address of a symbol whose name ends like this.
    pub(super) fn symbol_ending_in(&self, suffix: &str) -> Option<u64> {
        let mut named = self
            .file
            .symbols()
            .filter(|it| it.name().is_ok_and(|name| name.ends_with(suffix)));
        named.next().map(|it| it.address())
    }

    /// The files that may hold the debug information that was stripped from this one, which is at `path`.
    pub(super) fn debug_files(&self, path: &Path) -> impl Iterator<Item = PathBuf> {
        let by_id = self.file.build_id().ok().flatten().and_then(<[u8]>::split_first);
        let by_id = by_id.map(|(first, rest)| {
            let rest = String::from_iter(rest.iter().map(|byte| format!("{byte:02x}")));
            PathBuf::from(format!("/usr/lib/debug/.build-id/{first:02x}/{rest}.debug"))
        });
        let link = self.file.gnu_debuglink().ok().flatten();
        let by_name = link.map(|(name, _)| path.with_file_name(&*String::from_utf8_lossy(name)));
        by_id.into_iter().chain(by_name)
    }

    /// Whether both files have the same build id. Two files without one also count as the same build.
    pub(super) fn is_same_build(&self, other: &Elf<'_>) -> bool {
        self.file.build_id().ok() == other.file.build_id().ok()
    }
}
