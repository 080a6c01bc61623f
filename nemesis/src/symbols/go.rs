//! Reads Go's own table of functions and source lines (`pclntab`), which even stripped programs keep. The layouts are
//! those of Go's `runtime/symtab.go`, from Go 1.13 on.

use std::ffi::CStr;
use std::ops::Range;

use super::Location;
use super::elf::Elf;

/// A format of the table, named after the Go release that introduced it: `Go2` is Go 1.2, `Go16` is Go 1.16, and so on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Format {
    Go2,
    Go16,
    Go18,
    Go20,
}

pub(super) struct LineTable<'a> {
    elf: &'a Elf<'a>,
    format: Format,
    /// The runtime's `moduledata`, which points to the parts of the table.
    module: &'a [u8],
    /// The size in bytes of the unit in which the table counts differences between code addresses.
    quantum: u64,
}

/// The parts of the table. Each discriminant is the index of the 64-bit word in `moduledata` that points to that part,
/// since Go 1.16.
#[derive(Clone, Copy)]
enum Part {
    Names = 1,
    FileIndex = 4,
    Files = 7,
    Values = 10,
    Functions = 13,
    FunctionIndex = 16,
}

/// The indices of the 32-bit fields of the runtime's `_func` record, counted from just after its entry address.
const NAME: u64 = 0;
const FILES: u64 = 4;
const LINES: u64 = 5;
const TABLE_COUNT: u64 = 6;
const UNIT: u64 = 7;
/// The index of the table of inlined calls among a function's `pcdata` tables.
const INLINED: u64 = 2;
/// The index of the word in `moduledata` that holds the address at which the code starts, since Go 1.18.
const TEXT: u64 = 22;

impl<'a> LineTable<'a> {
    /// `None` unless this is a Go program of a known format.
    pub(super) fn find(elf: &'a Elf<'a>) -> Option<Self> {
        let mut places = elf
            .writable()
            .flat_map(|bytes| (0..bytes.len()).step_by(8).map(move |at| &bytes[at..]));
        places.find_map(|module| {
            let header = elf.at(number(module, 0, 8)?)?;
            let [magic, 0xff, 0xff, 0xff, 0, 0, quantum, 8, ..] = *header else {
                return None;
            };
            let format = match magic {
                0xfb => Format::Go2,
                0xfa => Format::Go16,
                0xf0 => Format::Go18,
                0xf1 => Format::Go20,
                _ => return None,
            };
            let table = Self {
                elf,
                format,
                module,
                quantum: quantum.into(),
            };
            (table.function_count()? == number(header, 8, 8)?).then_some(table)
        })
    }

    fn word(&self, place: u64) -> Option<u64> {
        number(self.module, 8 * place, 8)
    }

    fn place_of(&self, part: Part) -> u64 {
        match (self.format, part) {
            (Format::Go2, Part::FunctionIndex) => 3,
            (Format::Go2, Part::FileIndex) => 6,
            (Format::Go2, _) => 0,
            _ => part as u64,
        }
    }

    fn part(&self, part: Part, at: u64) -> Option<&'a [u8]> {
        tail(self.elf.at(self.word(self.place_of(part))?)?, at)
    }

    fn text(&self, part: Part, at: u64) -> Option<&'a str> {
        CStr::from_bytes_until_nul(self.part(part, at)?)
            .ok()?
            .to_str()
            .ok()
    }

    fn function_count(&self) -> Option<u64> {
        self.word(self.place_of(Part::FunctionIndex) + 1)?.checked_sub(1)
    }

    /// Returns the address of function number `place` in the function index, and the bytes of its `_func` record that
    /// follow the entry address. The index has one extra entry at its end, whose address is the end of the code.
    fn entry(&self, place: u64) -> Option<(u64, &'a [u8])> {
        let (size, base) = if self.format >= Format::Go18 {
            (4, self.word(TEXT)?)
        } else {
            (8, 0)
        };
        let cells = self.part(Part::FunctionIndex, place.checked_mul(2 * size)?)?;
        let record = || {
            tail(
                self.part(Part::Functions, number(cells, size, size as usize)?)?,
                size,
            )
        };
        Some((
            base.checked_add(number(cells, 0, size as usize)?)?,
            record().unwrap_or_default(),
        ))
    }

    /// The addresses of all Go code.
    pub(super) fn code(&self) -> Option<Range<u64>> {
        Some(self.entry(0)?.0..self.entry(self.function_count()?)?.0)
    }

    /// The address and the name of each function.
    pub(super) fn functions(&self) -> impl Iterator<Item = (u64, &'a str)> {
        (0..self.function_count().unwrap_or(0)).filter_map(|place| {
            let (address, function) = self.entry(place)?;
            Some((address, self.text(Part::Names, field(function, NAME)?)?))
        })
    }

    /// The frames at an address: the inlined calls, innermost first, and then the function itself.
    pub(super) fn frames(&self, address: u64) -> Option<Vec<Location>> {
        let (mut low, mut high) = (0, self.function_count()?);
        while high - low > 1 {
            let middle = low.midpoint(high);
            if self.entry(middle)?.0 <= address {
                low = middle;
            } else {
                high = middle;
            }
        }
        let (start, function) = self.entry(low)?;
        let offset = address.checked_sub(start)?;
        let mut trees = self.inline_trees(function).into_iter().flatten().chain([&[][..]]);
        (trees.find_map(|tree| self.expand(function, offset, tree)))
            .or_else(|| Some(vec![self.frame(function, offset, None)?]))
    }

    /// Returns the index of the field of `_func` at which the offsets of its `pcdata` tables start.
    fn tables(&self) -> u64 {
        match self.format {
            Format::Go2 => 8,
            Format::Go16 | Format::Go18 => 9,
            Format::Go20 => 10,
        }
    }

    /// Returns the candidates for a function's list of inlined calls. There can be several, because Go releases that
    /// share a format keep the base address of these lists in different words of `moduledata`.
    fn inline_trees(&self, function: &[u8]) -> Option<Vec<&'a [u8]>> {
        let data = 4 * (self.tables() + field(function, TABLE_COUNT)?);
        let addresses = match self.format {
            Format::Go2 => vec![number(function, data.next_multiple_of(8) + 4 * 8, 8)?],
            Format::Go16 => vec![number(function, data.next_multiple_of(8) + 3 * 8, 8)?],
            format => {
                let offset = number(function, data + 3 * 4, 4)?;
                let words = if format == Format::Go18 { 38..39 } else { 40..45 };
                words
                    .filter_map(|word| self.word(word)?.checked_add(offset))
                    .collect()
            }
        };
        Some(addresses.into_iter().filter_map(|it| self.elf.at(it)).collect())
    }

    /// Returns the frames at `offset` in a function, innermost first. `tree` is a candidate for the function's list of
    /// inlined calls, and the result is `None` if it proves to be the wrong one.
    fn expand(&self, function: &[u8], mut offset: u64, tree: &[u8]) -> Option<Vec<Location>> {
        let (size, name_at) = if self.format == Format::Go20 {
            (4, 1)
        } else {
            (5, 3)
        };
        let has_inlined = field(function, TABLE_COUNT)? > INLINED;
        let (mut frames, mut inner) = (Vec::new(), u64::MAX);
        while has_inlined && let Some(call) = self.value(function, self.tables() + INLINED, offset) {
            let name = field(tree, call * size + name_at)?;
            let starts_name = *self.part(Part::Names, name.checked_sub(1)?)?.first()? == 0;
            frames.push(self.frame(function, offset, Some(self.text(Part::Names, name)?))?);
            offset = field(tree, call * size + name_at + 1)?;
            if call >= inner || self.format == Format::Go20 && (!starts_name || offset == 0) {
                return None;
            }
            inner = call;
        }
        frames.push(self.frame(function, offset, self.text(Part::Names, field(function, NAME)?))?);
        Some(frames)
    }

    fn frame(&self, function: &[u8], offset: u64, name: Option<&str>) -> Option<Location> {
        let unit = if self.format == Format::Go2 {
            0
        } else {
            field(function, UNIT)?
        };
        let file = field(
            self.part(Part::FileIndex, 0)?,
            unit + self.value(function, FILES, offset)?,
        )?;
        Some(Location {
            function: name.map(str::to_owned),
            file: self.text(Part::Files, file)?.to_owned(),
            line: self.value(function, LINES, offset)?,
            offset: Some(offset),
        })
    }

    /// Returns the value, such as a line number, that one of a function's tables has for the instruction at `offset`.
    /// `table` is the field of `_func` that points to it. A table is a sequence of varint pairs: a change of the value,
    /// and the length of the code to which the new value applies.
    fn value(&self, function: &[u8], table: u64, offset: u64) -> Option<u64> {
        let mut bytes = self.part(Part::Values, field(function, table).filter(|it| *it != 0)?)?;
        let mut varint = || {
            let length = bytes.iter().take(5).position(|byte| *byte < 0x80)? + 1;
            Some(
                bytes
                    .split_off(..length)?
                    .iter()
                    .rfold(0_u32, |sum, byte| sum << 7 | u32::from(byte & 0x7f)),
            )
        };
        let (mut value, mut end) = (-1_i32, 0);
        while end <= offset {
            let change = varint().filter(|change| *change != 0 || end == 0)?;
            value = value.wrapping_add((change >> 1) as i32 ^ -((change & 1) as i32));
            end += u64::from(varint()?) * self.quantum;
        }
        value.try_into().ok()
    }
}

fn field(record: &[u8], place: u64) -> Option<u64> {
    number(record, 4 * place, 4)
}

/// The little-endian number of `size` bytes at `at`.
fn number(bytes: &[u8], at: u64, size: usize) -> Option<u64> {
    let bytes = tail(bytes, at)?.get(..size)?;
    Some(bytes.iter().rfold(0, |sum, byte| sum << 8 | u64::from(*byte)))
}

fn tail(bytes: &[u8], at: u64) -> Option<&[u8]> {
    bytes.get(usize::try_from(at).ok()?..)
}
