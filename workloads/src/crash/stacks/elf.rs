//! The segments and sections of a little-endian 64-bit ELF file.

/// The little-endian number of `size` bytes at `at`.
pub(super) fn number(bytes: &[u8], at: u64, size: usize) -> Option<u64> {
    let bytes = tail(bytes, at)?.get(..size)?;
    Some(bytes.iter().rfold(0, |sum, byte| sum << 8 | u64::from(*byte)))
}

pub(super) fn hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text.trim_start_matches("0x"), 16).ok()
}

pub(super) fn tail(bytes: &[u8], at: u64) -> Option<&[u8]> {
    bytes.get(usize::try_from(at).ok()?..)
}

pub(super) struct Segment<'a> {
    offset: u64,
    address: u64,
    pub(super) bytes: &'a [u8],
    pub(super) is_writable: bool,
}

pub(super) struct Elf<'a> {
    file: &'a [u8],
    /// Those that are loaded.
    pub(super) segments: Vec<Segment<'a>>,
}

impl<'a> Elf<'a> {
    pub(super) fn parse(file: &'a [u8]) -> Option<Self> {
        file.strip_prefix(b"\x7fELF\x02\x01")?;
        let headers = tail(file, number(file, 32, 8)?)?
            .chunks(56)
            .take(number(file, 56, 2)? as usize);
        let loaded = headers.filter(|header| number(header, 0, 4) == Some(1));
        let segments = loaded.map(|header| {
            let offset = number(header, 8, 8)?;
            Some(Segment {
                offset,
                address: number(header, 16, 8)?,
                bytes: tail(file, offset)?.get(..number(header, 32, 8)? as usize)?,
                is_writable: number(header, 4, 4)? & 2 != 0,
            })
        });
        Some(Self {
            file,
            segments: segments.collect::<Option<_>>()?,
        })
    }

    /// The address of a section.
    pub(super) fn section(&self, name: &str) -> Option<u64> {
        let file = self.file;
        let mut headers = tail(file, number(file, 40, 8)?)?
            .chunks(64)
            .take(number(file, 60, 2)? as usize);
        let names = tail(
            file,
            number(headers.clone().nth(number(file, 62, 2)? as usize)?, 24, 8)?,
        )?;
        headers.find_map(|header| {
            tail(names, number(header, 0, 4)?)?
                .strip_prefix(name.as_bytes())?
                .strip_prefix(b"\0")?;
            number(header, 16, 8)
        })
    }

    /// The address of an offset in the file.
    pub(super) fn address_of(&self, offset: u64) -> Option<u64> {
        self.segments.iter().find_map(|segment| {
            let within = offset
                .checked_sub(segment.offset)
                .filter(|it| *it < segment.bytes.len() as u64)?;
            segment.address.checked_add(within)
        })
    }

    /// The bytes from an address to the end of its segment.
    pub(super) fn at(&self, address: u64) -> Option<&'a [u8]> {
        self.segments.iter().find_map(|segment| {
            tail(segment.bytes, address.checked_sub(segment.address)?).filter(|rest| !rest.is_empty())
        })
    }
}
