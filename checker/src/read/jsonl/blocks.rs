//! Splits input into blocks of whole lines, to be parsed in parallel.

use std::io::{self, Read};

use crate::read::limits::LONGEST;
use crate::read::source::Source;

/// A block of whole lines. Only the last block may end without a newline.
#[derive(Debug, Default)]
pub(super) struct Block {
    pub(super) bytes: Vec<u8>,
    /// The line that begins here is longer than [`LONGEST`]; the block then holds nothing else.
    pub(super) too_long: bool,
}

/// Reads the input block by block.
#[derive(Debug)]
pub(super) struct Blocks<'a> {
    source: Source<'a>,
    /// The start of a line whose end has not been read yet.
    left: Vec<u8>,
    over: bool,
}

/// The approximate block size in bytes. A longer line makes a larger block.
const SIZE: usize = 256 * 1024;

impl<'a> Blocks<'a> {
    pub(super) fn new(source: Source<'a>) -> Blocks<'a> {
        Blocks {
            source,
            left: Vec::new(),
            over: false,
        }
    }

    /// Whether it is known that no block follows.
    pub(super) fn is_empty(&self) -> bool {
        self.over && self.left.is_empty()
    }

    /// Reads the next block into the reused buffer `room`. The buffer is overwritten without being cleared, which
    /// saves a pass over it.
    pub(super) fn next(&mut self, mut room: Vec<u8>) -> io::Result<Option<Block>> {
        let mut filled = self.left.len();
        room.resize(room.len().max(filled), 0);
        room[..filled].copy_from_slice(&self.left);
        self.left.clear();
        while !self.over {
            let before = filled;
            let wanted = SIZE.max(before).min(LONGEST as usize + 1 - before);
            room.resize(before + wanted, 0);
            let read = fill(&mut self.source, &mut room[before..])?;
            filled += read;
            self.over = read < wanted;
            if let Some(end) = memchr::memrchr(b'\n', &room[before..filled]) {
                self.left.extend_from_slice(&room[before + end + 1..filled]);
                room.truncate(before + end + 1);
                return Ok(Some(Block {
                    bytes: room,
                    too_long: false,
                }));
            }
            if filled > LONGEST as usize {
                self.over = true;
                return Ok(Some(Block {
                    bytes: Vec::new(),
                    too_long: true,
                }));
            }
        }
        room.truncate(filled);
        Ok((!room.is_empty()).then_some(Block {
            bytes: room,
            too_long: false,
        }))
    }
}

/// Reads until the buffer is full or the input ends.
fn fill(source: &mut Source<'_>, room: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < room.len() {
        match source.read(&mut room[filled..]) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_together_are_the_text() {
        let lines: Vec<String> = (0..40_000)
            .map(|n| format!("{n:0>width$}\n", width = n % 97))
            .collect();
        for tail in ["", "no end"] {
            let text = lines.concat() + tail;
            let mut blocks = Blocks::new(Source::new(text.as_bytes(), &Default::default()).expect("memory"));
            let mut all = Vec::new();
            while let Some(block) = blocks.next(vec![7; 10]).expect("memory") {
                assert!(block.bytes.ends_with(b"\n") || blocks.is_empty());
                all.extend_from_slice(&block.bytes);
            }
            assert!(all == text.as_bytes());
        }
    }

    #[test]
    fn a_line_without_end_is_not_held() {
        let endless = io::repeat(b'x');
        let mut blocks =
            Blocks::new(Source::new(endless.take(10 << 30), &Default::default()).expect("memory"));
        let block = blocks.next(Vec::new()).expect("memory").expect("a block");
        assert!(block.too_long && block.bytes.is_empty());
        assert!(blocks.next(Vec::new()).expect("memory").is_none());
    }
}
