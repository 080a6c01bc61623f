//! Text encodings and line ends, and the names of binary formats that cannot be read.

use std::io::{self, BufRead, BufReader, Read};

/// An encoding that can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Utf8,
    Utf16 { big_endian: bool },
}

const DECOMPRESS: &str = "decompress it, or use gzip or zstd";
const EXTRACT: &str = "extract the history first";
const EXPORT: &str = "export it as CSV or JSON";
const RECODE: &str = "save it as UTF-8";
const USE_EDN: &str = "use the run's history.edn";

/// Formats that cannot be read, as (offset of the magic bytes, magic bytes, name, advice for the user).
const UNSUPPORTED: [(usize, &[u8], &str, &str); 21] = [
    (0, b"\xff\xfe\0\0", "UTF-32 text", RECODE),
    (0, b"\0\0\xfe\xff", "UTF-32 text", RECODE),
    (1, b"\0\0\0", "UTF-32 text or binary data", RECODE),
    (0, b"\0\0\0", "UTF-32 text or binary data", RECODE),
    (0, b"\xfd7zXZ\0", "xz compression", DECOMPRESS),
    (4, b"1AY&SY", "bzip2 compression", DECOMPRESS),
    (0, b"\x04\x22\x4d\x18", "lz4 compression", DECOMPRESS),
    (0, b"\x5d\0\0", "lzma compression", DECOMPRESS),
    (0, b"LZIP\x01", "lzip compression", DECOMPRESS),
    (0, b"\x78\x9c", "zlib compression", DECOMPRESS),
    (0, b"\x1f\x9d", "compress (.Z) compression", DECOMPRESS),
    (4, b"sNaPpY", "snappy compression", DECOMPRESS),
    (
        0,
        b"\x1f\x8b",
        "gzip inside another compression",
        "decompress it once",
    ),
    (
        0,
        b"\x28\xb5\x2f\xfd",
        "zstd inside another compression",
        "decompress it once",
    ),
    (
        0,
        b"PK\x03\x04",
        "a zip archive or xlsx workbook",
        "extract the history, or export it as CSV",
    ),
    (0, b"7z\xbc\xaf\x27\x1c", "a 7z archive", EXTRACT),
    (0, b"Rar!\x1a\x07", "a rar archive", EXTRACT),
    (257, b"ustar\0", "a tar archive", EXTRACT),
    (257, b"ustar  \0", "a tar archive", EXTRACT),
    (
        0,
        b"JEPSEN\0",
        "Jepsen's binary format (test.jepsen, Fressian)",
        USE_EDN,
    ),
    (0, b"PAR1\x15", "Parquet", EXPORT),
];

impl Encoding {
    /// Detects the encoding from the first bytes. Also returns the length of the byte order mark.
    pub(super) fn of(first: &[u8]) -> io::Result<(Encoding, usize)> {
        let has =
            |offset: usize, magic: &[u8]| first.get(offset..).is_some_and(|rest| rest.starts_with(magic));
        let mut formats = UNSUPPORTED.into_iter();
        // Search from the end of the table, so that tar is tried before UTF-32. A tar archive begins with a file
        // name, and one letter followed by three zeros looks like UTF-32.
        if let Some((_, _, name, advice)) = formats.rfind(|&(offset, magic, ..)| has(offset, magic)) {
            let problem = format!("{name} is not supported; {advice}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        }
        Ok(match first {
            [0xef, 0xbb, 0xbf, ..] => (Encoding::Utf8, 3),
            [0xff, 0xfe, ..] => (Encoding::Utf16 { big_endian: false }, 2),
            [0xfe, 0xff, ..] => (Encoding::Utf16 { big_endian: true }, 2),
            [1..=0x7f, 0, 1..=0x7f, 0, ..] => (Encoding::Utf16 { big_endian: false }, 0),
            [0, 1..=0x7f, 0, 1..=0x7f, ..] => (Encoding::Utf16 { big_endian: true }, 0),
            _ => (Encoding::Utf8, 0),
        })
    }
}

/// Reads UTF-16 as UTF-8.
pub(super) struct Utf16<R> {
    from: BufReader<R>,
    big_endian: bool,
    /// Decoded text. The part from `at` on has not been read yet.
    decoded: String,
    at: usize,
}

/// The number of characters decoded at a time.
const CHARACTERS: usize = 4096;

impl<R: Read> Utf16<R> {
    pub(super) fn new(from: R, big_endian: bool) -> Utf16<R> {
        Utf16 {
            from: BufReader::new(from),
            big_endian,
            decoded: String::new(),
            at: 0,
        }
    }

    fn unit(&mut self) -> io::Result<Option<u16>> {
        let mut bytes = [0; 2];
        for (at, byte) in bytes.iter_mut().enumerate() {
            match self.from.fill_buf()?.first() {
                Some(&next) => *byte = next,
                None if at == 0 => return Ok(None),
                None => return Err(invalid_utf16()),
            }
            self.from.consume(1);
        }
        Ok(Some(match self.big_endian {
            true => u16::from_be_bytes(bytes),
            false => u16::from_le_bytes(bytes),
        }))
    }

    fn decode_more(&mut self) -> io::Result<()> {
        self.decoded.clear();
        self.at = 0;
        for _ in 0..CHARACTERS {
            let Some(first) = self.unit()? else { break };
            let second = if (0xd800..0xdc00).contains(&first) {
                self.unit()?
            } else {
                None
            };
            let character = char::decode_utf16([first].into_iter().chain(second)).next();
            self.decoded
                .push(character.and_then(Result::ok).ok_or_else(invalid_utf16)?);
        }
        Ok(())
    }
}

fn invalid_utf16() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "invalid UTF-16 text; save it as UTF-8",
    )
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.at == self.decoded.len() {
            self.decode_more()?;
        }
        let count = (&self.decoded.as_bytes()[self.at..]).read(into)?;
        self.at += count;
        Ok(count)
    }
}

/// Reads carriage returns as line feeds.
pub(super) struct CarriageReturns<R>(pub(super) R);

impl<R: Read> Read for CarriageReturns<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(into)?;
        for byte in into[..count].iter_mut().filter(|byte| **byte == b'\r') {
            *byte = b'\n';
        }
        Ok(count)
    }
}
