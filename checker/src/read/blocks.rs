//! Splits input into blocks of whole lines, and parses them on all threads. One thread at a time consumes the results
//! in order, so errors have the same line and message as in a sequential read.

use std::io::{self, Read};
use std::sync::Mutex;

use rayon::prelude::*;

use super::limits::LONGEST;
use super::unreadable;
use crate::history::HistoryError;
use crate::sort::ColdSort;

/// A block of whole lines. Only the last block may end without a newline.
#[derive(Debug, Default)]
pub(super) struct Block {
    pub(super) bytes: Vec<u8>,
    /// The block is the beginning of a line that is longer than [`LONGEST`]. No block follows.
    pub(super) too_long: bool,
}

/// How a format parses blocks.
pub(super) trait Parse: Sync {
    /// What a block is parsed into. It is reused for later blocks.
    type Parsed: Default + Send;

    /// Replaces the contents of `parsed`.
    fn parse(&self, block: &Block, parsed: &mut Self::Parsed);
}

/// What to do after a block was consumed.
pub(super) enum Next {
    Continue,
    /// Stop, and leave the input from this offset in the block to [`Blocks::into_rest`].
    StopAt(usize),
}

/// Reads the input block by block.
#[derive(Debug)]
pub(super) struct Blocks<R> {
    source: R,
    /// What was read, but is in no block yet.
    left: Vec<u8>,
    over: bool,
}

/// The approximate block size in bytes. A longer line makes a larger block.
const SIZE: usize = 256 * 1024;
/// The number of blocks per thread in a batch.
const BLOCKS_PER_THREAD: usize = 3;
/// A batch stops growing at this many bytes, which matters when lines are very long.
const BATCH_BYTES: usize = 32 << 20;

impl<R: Read + Send> Blocks<R> {
    /// The input is `left`, and then `source`.
    pub(super) fn new(left: Vec<u8>, source: R) -> Blocks<R> {
        Blocks {
            source,
            left,
            over: false,
        }
    }

    /// What was taken from the source, but not consumed.
    pub(super) fn into_rest(self) -> Vec<u8> {
        self.left
    }

    /// Reads the next block into the reused buffer `room`. The buffer is overwritten without being cleared, which
    /// saves a pass over it.
    pub(super) fn next(&mut self, mut room: Vec<u8>) -> io::Result<Option<Block>> {
        let mut filled = self.left.len();
        room.resize(room.len().max(filled), 0);
        room[..filled].copy_from_slice(&self.left);
        self.left.clear();
        let mut too_long = false;
        while !self.over {
            let before = filled;
            let wanted = SIZE
                .max(before)
                .min((LONGEST as usize + 1).saturating_sub(before));
            room.resize(before + wanted, 0);
            let read = fill(&mut self.source, &mut room[before..])?;
            filled += read;
            self.over = read < wanted;
            if let Some(end) = memchr::memrchr(b'\n', &room[before..filled]) {
                self.left.extend_from_slice(&room[before + end + 1..filled]);
                filled = before + end + 1;
                break;
            }
            too_long = filled > LONGEST as usize;
            self.over |= too_long;
        }
        room.truncate(filled);
        Ok((filled > 0).then_some(Block {
            bytes: room,
            too_long,
        }))
    }

    /// Parses `first` and all further blocks, and passes them to `consume` in order. `name` is for error messages.
    pub(super) fn parse_all<P: Parse>(
        &mut self,
        first: Option<Block>,
        name: Option<&str>,
        format: &P,
        mut consume: impl FnMut(&Block, &mut P::Parsed) -> Result<Next, HistoryError> + Send,
    ) -> Result<(), HistoryError> {
        let unreadable = |error| unreadable(name, error);
        let first = match first {
            None => self.next(Vec::new()).map_err(unreadable)?,
            given => given,
        };
        let mut batch = Vec::from_iter(first.map(|block| (block, P::Parsed::default())));
        for (block, parsed) in &mut batch {
            format.parse(block, parsed);
        }
        let mut rooms = Vec::new();
        while !batch.is_empty() {
            // The place in the batch and the offset at which the consumer stopped.
            let mut consume_batch = || -> Result<Option<(usize, usize)>, HistoryError> {
                for (place, (block, parsed)) in batch.iter_mut().enumerate() {
                    if let Next::StopAt(offset) = consume(block, parsed)? {
                        return Ok(Some((place, offset)));
                    }
                }
                Ok(None)
            };
            // Starting the threads would take longer than reading a short history.
            let (next, stop) = match self.over && self.left.is_empty() {
                true => (Ok(Vec::new()), consume_batch()),
                false => rayon::join(|| self.next_batch(format, rooms), consume_batch),
            };
            let stop = stop?;
            let next = next.map_err(unreadable)?;
            if let Some((place, offset)) = stop {
                batch[place].0.bytes.drain(..offset);
                let unconsumed = batch[place..]
                    .iter()
                    .chain(&next)
                    .map(|(block, _)| &block.bytes[..]);
                self.left = Vec::from_iter(unconsumed.chain([&self.left[..]])).concat();
                break;
            }
            rooms = std::mem::replace(&mut batch, next);
        }
        Ok(())
    }

    /// Reads and parses the next blocks, and returns them in order. Each thread reads the block that it parses, for
    /// cache locality.
    fn next_batch<P: Parse>(
        &mut self,
        format: &P,
        mut rooms: Vec<(Block, P::Parsed)>,
    ) -> io::Result<Vec<(Block, P::Parsed)>> {
        rooms.resize_with(BLOCKS_PER_THREAD * rayon::current_num_threads(), Default::default);
        let blocks = Mutex::new((0, self, 0));
        let next = |(room, mut parsed): (Block, P::Parsed)| -> io::Result<_> {
            let (number, block) = {
                let mut source = blocks.lock().expect("reading does not panic");
                let (count, blocks, bytes) = &mut *source;
                if *bytes >= BATCH_BYTES {
                    return Ok(None);
                }
                let Some(block) = blocks.next(room.bytes)? else {
                    return Ok(None);
                };
                *count += 1;
                *bytes += block.bytes.len();
                (*count, block)
            };
            format.parse(&block, &mut parsed);
            Ok(Some((number, (block, parsed))))
        };
        let parsed: Vec<_> = rooms.into_par_iter().map(next).collect::<io::Result<_>>()?;
        let mut parsed: Vec<(usize, _)> = parsed.into_iter().flatten().collect();
        parsed.cold_sort_by_key(|&(number, _)| number);
        Ok(parsed.into_iter().map(|(_, parsed)| parsed).collect())
    }
}

/// Reads until the buffer is full or the input ends.
fn fill(source: &mut impl Read, room: &mut [u8]) -> io::Result<usize> {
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
            let mut blocks = Blocks::new(Vec::new(), text.as_bytes());
            let mut all = Vec::new();
            while let Some(block) = blocks.next(vec![7; 10]).expect("memory") {
                assert!(block.bytes.ends_with(b"\n") || blocks.over && blocks.left.is_empty());
                all.extend_from_slice(&block.bytes);
            }
            assert!(all == text.as_bytes());
        }
    }

    #[test]
    fn a_line_without_end_is_not_held() {
        let endless = io::repeat(b'x');
        let mut blocks = Blocks::new(Vec::new(), endless.take(10 << 30));
        let block = blocks.next(Vec::new()).expect("memory").expect("a block");
        assert!(block.too_long && block.bytes.len() == LONGEST as usize + 1);
        assert!(blocks.next(Vec::new()).expect("memory").is_none());
    }
}
