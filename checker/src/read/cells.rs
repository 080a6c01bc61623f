//! Events as the fast parsers of JSON Lines and EDN leave them: without allocations, and without the history's pool.

use std::num::NonZeroU32;

use crate::history::{EventKind, Nanos, Packer, Pool, ProcessId, RawEvent, Word, hash_text};

/// A value parsed without the history's pool. Its indexes refer to the [`Cells`] of its block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cell {
    Absent,
    /// Nil or a small integer.
    Word(Word),
    Text(u32),
    Pair(u32),
    /// The steps of a transaction, by their offset.
    Steps(u32),
}

/// A string without escapes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Text {
    pub(super) start: u32,
    pub(super) end: u32,
    pub(super) hash: u64,
}

/// The index of a name in its block's name table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NameId(u32);

/// A client event. Millions of these pass from one thread to another, so the rare fields are stored separately to
/// keep it small.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlainLine {
    pub(super) index: Option<u64>,
    pub(super) time: Option<u64>,
    pub(super) process: u64,
    pub(super) key: Cell,
    pub(super) value: Cell,
    pub(super) f: NameId,
    pub(super) kind: EventKind,
    /// The 1-based index of its rare fields, if it has any.
    pub(super) rest: Option<NonZeroU32>,
}

/// The fields that only some events have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rest {
    pub(super) error: Option<NameId>,
    pub(super) current: Cell,
    pub(super) rev: Option<i64>,
    pub(super) node: Option<NameId>,
    pub(super) intended: Option<u64>,
}

pub(super) const NOTHING: Rest = Rest {
    error: None,
    current: Cell::Absent,
    rev: None,
    node: None,
    intended: None,
};

/// The values and names of the lines of one block.
#[derive(Debug)]
pub(super) struct Cells {
    pub(super) texts: Vec<Text>,
    pub(super) pairs: Vec<(Cell, Cell)>,
    pub(super) steps: Packer,
    names: Vec<String>,
    /// A hash table of short names, each packed into a number. A linear search would cause branch
    /// mispredictions.
    short: Box<[(u64, NameId); 256]>,
    rests: Vec<Rest>,
}

/// How many of the most recent names are searched for a match.
const NAMES_SEARCHED: usize = 32;
const NO_NAME: (u64, NameId) = (0, NameId(0));

impl Default for Cells {
    fn default() -> Cells {
        Cells {
            texts: Vec::new(),
            pairs: Vec::new(),
            steps: Packer::default(),
            names: Vec::new(),
            short: Box::new([NO_NAME; 256]),
            rests: Vec::new(),
        }
    }
}

impl Cells {
    pub(super) fn clear(&mut self) {
        self.texts.clear();
        self.pairs.clear();
        self.steps.clear();
        self.names.clear();
        self.short.fill(NO_NAME);
        self.rests.clear();
    }

    #[inline]
    pub(super) fn name(&self, id: NameId) -> &str {
        &self.names[id.0 as usize]
    }

    /// Copies the steps of a transaction into a pool.
    #[inline(never)]
    fn add_steps(&self, at: u32, pool: &mut Pool) -> Word {
        pool.add_packed(self.steps.get(at as usize))
    }

    /// The rare fields of a line.
    #[inline]
    pub(super) fn rest(&self, line: &PlainLine) -> &Rest {
        match line.rest {
            Some(number) => &self.rests[number.get() as usize - 1],
            None => &NOTHING,
        }
    }

    #[inline]
    pub(super) fn keep(&mut self, rest: Rest) -> Option<NonZeroU32> {
        self.rests.push(rest);
        NonZeroU32::new(self.rests.len() as u32)
    }

    #[inline(never)]
    pub(super) fn number(&mut self, found: &str) -> NameId {
        let recent = self.names.len().saturating_sub(NAMES_SEARCHED);
        let known = self.names[recent..].iter().position(|name| name == found);
        let place = known.map_or(self.names.len(), |place| recent + place);
        if known.is_none() {
            self.names.push(found.to_owned());
        }
        NameId(place as u32)
    }

    /// The number of a name that is packed into `short`. `text` is called only if the name is new.
    #[inline(always)]
    pub(super) fn short_name<'b>(
        &mut self,
        short: u64,
        text: impl FnOnce() -> Option<&'b str>,
    ) -> Option<NameId> {
        // Fibonacci hashing (Knuth, volume 3, section 6.4).
        let slot = (short.swap_bytes().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as usize;
        if self.short[slot].0 != short {
            self.short[slot] = (short, self.number(text()?));
        }
        Some(self.short[slot].1)
    }

    /// The cell of a string that begins at `start` in the block.
    #[inline(always)]
    pub(super) fn text(&mut self, start: usize, text: &str) -> Cell {
        self.texts.push(Text {
            start: start as u32,
            end: (start + text.len()) as u32,
            hash: hash_text(text),
        });
        Cell::Text(self.texts.len() as u32 - 1)
    }

    #[inline(always)]
    pub(super) fn pair(&mut self, first: Cell, second: Cell) -> Cell {
        if let (Cell::Word(first), Cell::Word(second)) = (first, second)
            && let Some(pair) = Word::pair(first, second)
        {
            return Cell::Word(pair);
        }
        self.pairs.push((first, second));
        Cell::Pair(self.pairs.len() as u32 - 1)
    }

    /// The event on a line of the block `bytes`, with its values in `pool`. Its time is 0 if it has none.
    #[inline(always)]
    pub(super) fn event(&self, bytes: &[u8], plain: &PlainLine, line: u64, pool: &mut Pool) -> RawEvent<'_> {
        let rest = self.rest(plain);
        let key = match self.word(bytes, plain.key, pool) {
            Word::ABSENT => Word::ABSENT,
            key => pool.settled(key),
        };
        RawEvent {
            line,
            index: plain.index,
            time: Nanos(plain.time.unwrap_or(0)),
            process: ProcessId(plain.process),
            kind: plain.kind,
            f: self.name(plain.f),
            key,
            value: self.word(bytes, plain.value, pool),
            error: rest.error.map(|error| self.name(error)),
            current: self.word(bytes, rest.current, pool),
            rev: rest.rev,
            node: rest.node.map(|node| self.name(node)),
            intended: rest.intended.map(Nanos),
        }
    }

    /// Interns a cell in a pool.
    #[inline(always)]
    fn word(&self, bytes: &[u8], cell: Cell, pool: &mut Pool) -> Word {
        match cell {
            Cell::Absent => Word::ABSENT,
            Cell::Word(word) => word,
            Cell::Text(at) => self.add_text(bytes, at, pool),
            Cell::Pair(at) => self.add_pair(bytes, at, pool),
            Cell::Steps(at) => self.add_steps(at, pool),
        }
    }

    fn add_text(&self, bytes: &[u8], at: u32, pool: &mut Pool) -> Word {
        let text = self.texts[at as usize];
        let string = std::str::from_utf8(&bytes[text.start as usize..text.end as usize]);
        pool.add_hashed_text(string.expect("the parser has validated it"), text.hash)
    }

    #[inline(never)]
    fn add_pair(&self, bytes: &[u8], at: u32, pool: &mut Pool) -> Word {
        let (first, second) = self.pairs[at as usize];
        let first = self.word(bytes, first, pool);
        let second = self.word(bytes, second, pool);
        pool.add_pair(first, second)
    }
}

/// Sets a field. Returns `None` for a duplicate, which is left to the general parser.
pub(super) fn once<T>(field: &mut Option<T>, found: T) -> Option<()> {
    if field.is_some() {
        return None;
    }
    *field = Some(found);
    Some(())
}
