//! The text of a history, decompressed and decoded.
//!
//! Nothing is decompressed ahead of its use, and the result is UTF-8 with line feeds, however the file was saved.

use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::limits::{ALWAYS_EXPANDED, MOST_EXPANSION};
use super::{LOOKED_AT, ReadOptions};

/// The text of a history.
pub(crate) struct Source<'a> {
    bytes: Box<dyn Read + Send + 'a>,
    /// Peeked bytes. Those from `at` on have not been read yet.
    head: Vec<u8>,
    at: usize,
    /// Whether `head` keeps everything that was read, for [`Source::rewind`].
    pub(super) can_rewind: bool,
    pub(super) options: ReadOptions,
}

/// The size of the read buffer, in bytes.
const PIECE: usize = 128 * 1024;
/// The magic numbers of gzip and zstd.
const GZIP: [u8; 2] = [0x1f, 0x8b];
const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// A skippable zstd frame begins with a byte from 0x50 to 0x5f, followed by these.
const ZSTD_SKIPPED: [u8; 3] = [0x2a, 0x4d, 0x18];

impl<'a> Source<'a> {
    /// Wraps a reader, decompresses it if it is compressed, and decodes it by its byte order mark.
    pub(crate) fn new(mut bytes: impl Read + Send + 'a, options: &ReadOptions) -> io::Result<Source<'a>> {
        let mut first = Vec::with_capacity(ZSTD.len());
        bytes.by_ref().take(ZSTD.len() as u64).read_to_end(&mut first)?;
        let (gzip, zstd) = (first.starts_with(&GZIP), is_zstd(&first));
        let whole = Cursor::new(first).chain(bytes);
        let bytes: Box<dyn Read + Send + 'a> = if gzip {
            Box::new(Expansion::new(whole, MultiGzDecoder::new))
        } else if zstd {
            Box::new(Expansion::new(whole, Frames::new))
        } else {
            Box::new(whole)
        };
        // Without a UTF-16 mark, the decoder reads straight into its caller's buffer.
        let text = DecodeReaderBytesBuilder::new()
            .utf8_passthru(true)
            .strip_bom(true)
            .build(bytes);
        let mut source = Source::plain(text, options);
        let first = source.peek(LOOKED_AT)?;
        if memchr::memchr(b'\n', first).is_none() && first.contains(&b'\r') {
            source = Source::plain(CarriageReturns(source), options);
        }
        Ok(source)
    }

    fn plain(text: impl Read + Send + 'a, options: &ReadOptions) -> Source<'a> {
        Source {
            bytes: Box::new(text),
            head: Vec::new(),
            at: 0,
            can_rewind: false,
            options: options.clone(),
        }
    }

    /// Goes back to the beginning of the text.
    pub(super) fn rewind(&mut self) -> &mut Source<'a> {
        self.at = 0;
        self
    }

    /// Returns at least the next `count` bytes, or all that remain, without consuming them.
    pub(crate) fn peek(&mut self, count: usize) -> io::Result<&[u8]> {
        let missing = count.saturating_sub(self.head.len() - self.at) as u64;
        self.bytes.by_ref().take(missing).read_to_end(&mut self.head)?;
        Ok(&self.head[self.at..])
    }
}

impl Read for Source<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.can_rewind {
            self.peek(into.len())?;
        } else if self.at == self.head.len() {
            return self.bytes.read(into);
        }
        let count = into.len().min(self.head.len() - self.at);
        into[..count].copy_from_slice(&self.head[self.at..self.at + count]);
        self.at += count;
        if self.at == self.head.len() && !self.can_rewind {
            (self.head, self.at) = (Vec::new(), 0);
        }
        Ok(count)
    }
}

impl std::fmt::Debug for Source<'_> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Source")
    }
}

/// Reads carriage returns as line feeds, for the files of spreadsheets that end their lines with them.
struct CarriageReturns<R>(R);

impl<R: Read> Read for CarriageReturns<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(into)?;
        for byte in into[..count].iter_mut().filter(|byte| **byte == b'\r') {
            *byte = b'\n';
        }
        Ok(count)
    }
}

/// A decoder that fails on an implausible expansion ratio, to guard against decompression bombs.
struct Expansion<D> {
    decoder: D,
    consumed: Arc<AtomicU64>,
    produced: u64,
}

/// Counts the bytes that a decoder takes.
struct Counted<R>(R, Arc<AtomicU64>);

impl<D> Expansion<D> {
    fn new<R: Read>(compressed: R, decoder: impl FnOnce(BufReader<Counted<R>>) -> D) -> Expansion<D> {
        let consumed = Arc::new(AtomicU64::new(0));
        let counted = Counted(compressed, Arc::clone(&consumed));
        Expansion {
            decoder: decoder(BufReader::with_capacity(PIECE, counted)),
            consumed,
            produced: 0,
        }
    }
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(into)?;
        self.1.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

impl<D: Read> Read for Expansion<D> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.decoder.read(into)?;
        self.produced += count as u64;
        let allowed = self
            .consumed
            .load(Ordering::Relaxed)
            .saturating_mul(MOST_EXPANSION);
        if self.produced > allowed.max(ALWAYS_EXPANDED) {
            let problem = format!(
                "the file expands to more than {} MiB and {MOST_EXPANSION} times its size, which is the limit; \
                 decompress it first if it is a history",
                ALWAYS_EXPANDED >> 20
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        }
        Ok(count)
    }
}

fn is_zstd(first: &[u8]) -> bool {
    let skipped = first.len() == 4 && first[0] & 0xf0 == 0x50 && first[1..] == ZSTD_SKIPPED;
    first == ZSTD || skipped
}

/// Decodes consecutive zstd frames, as `cat a.zst b.zst` or a parallel compressor produces them.
struct Frames<R> {
    packed: R,
    decoder: FrameDecoder,
    within: bool,
}

impl<R: BufRead> Frames<R> {
    fn new(packed: R) -> Self {
        Frames {
            packed,
            decoder: FrameDecoder::new(),
            within: false,
        }
    }

    /// Advances to the next frame that has content. Returns whether there is one.
    fn next_frame(&mut self) -> io::Result<bool> {
        while !self.packed.fill_buf()?.is_empty() {
            match self.decoder.init(&mut self.packed) {
                Ok(()) => return Ok(true),
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    let passed =
                        io::copy(&mut self.packed.by_ref().take(u64::from(length)), &mut io::sink())?;
                    if passed < u64::from(length) {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
                Err(error) => return Err(damaged(error)),
            }
        }
        Ok(false)
    }
}

impl<R: BufRead> Read for Frames<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            if !self.within {
                self.within = self.next_frame()?;
                if !self.within {
                    return Ok(0);
                }
            }
            let count = self.decoder.read(into)?;
            if count > 0 || into.is_empty() {
                return Ok(count);
            }
            if self.decoder.is_finished() {
                let stored = self.decoder.get_checksum_from_data();
                if stored.is_some() && stored != self.decoder.get_calculated_checksum() {
                    return Err(damaged("checksum mismatch"));
                }
                self.within = false;
            } else {
                let one = BlockDecodingStrategy::UptoBlocks(1);
                self.decoder
                    .decode_blocks(&mut self.packed, one)
                    .map_err(damaged)?;
            }
        }
    }
}

fn damaged(what: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("corrupt zstd data: {what}"))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    use super::*;

    fn unpacked(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut all = Vec::new();
        Source::new(bytes, &ReadOptions::default())?.read_to_end(&mut all)?;
        Ok(all)
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
        packer.write_all(bytes).expect("memory takes everything");
        packer.finish().expect("memory takes everything")
    }

    #[test]
    fn plain_and_compressed_input_are_distinguished() {
        let text = b"one line\nand another\n".repeat(10_000);
        let zstd = compress_to_vec(&text[..], CompressionLevel::Fastest);
        for packed in [text.clone(), gzip(&text), zstd] {
            assert!(unpacked(&packed).expect("whole") == text);
        }
        for short in [&b""[..], b"x", b"ab", b"abc"] {
            assert_eq!(unpacked(short).expect("plain"), short);
        }
    }

    #[test]
    fn several_packed_parts_are_one_text() {
        let (one, two) = (b"one\n".repeat(1000), b"two\n".repeat(1000));
        let both = [one.clone(), two.clone()].concat();
        let zstd = |bytes: &[u8]| compress_to_vec(bytes, CompressionLevel::Fastest);
        let skipped = [0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 9, 9, 9];
        assert!(unpacked(&[gzip(&one), gzip(&two)].concat()).expect("whole") == both);
        let frames = [&skipped[..], &zstd(&one), &skipped, &zstd(&two)].concat();
        assert!(unpacked(&frames).expect("whole") == both);
    }

    #[test]
    fn damage_is_an_error() {
        let text: Vec<u8> = (0..200_000u32)
            .flat_map(|n| n.wrapping_mul(n).to_le_bytes())
            .collect();
        let packed = [gzip(&text), compress_to_vec(&text[..], CompressionLevel::Fastest)];
        for packed in packed {
            assert!(
                unpacked(&packed[..packed.len() / 2]).is_err(),
                "cut in the middle"
            );
            let mut flipped = packed.clone();
            flipped[packed.len() / 2] ^= 0x10;
            assert!(unpacked(&flipped).map_or(true, |found| found != text));
            assert!(unpacked(&flipped).is_err(), "a bit flipped");
        }
    }
}
