//! The fast parser for a line of EDN that is one event of a client, with the usual fields and values.
//!
//! Anything unusual is left to the general parser. Every line that the fast parser accepts gives the same event there;
//! a test compares them.

use crate::history::{EventKind, Packer, Word, has_steps};
use crate::read::cells::{Cell, Cells, NOTHING, NameId, PlainLine, Rest, once};
use crate::read::cursor::Cursor;
use crate::read::limits::MOST_VALUES;
use crate::read::{Renames, Tuples};

/// Parses the lines of one block.
pub(super) struct Parser<'a> {
    pub(super) cells: &'a mut Cells,
    pub(super) tuples: Tuples,
    pub(super) renames: &'a Renames,
}

/// An event, with the offsets of its opening brace and of the end of its line.
pub(super) struct Found {
    pub(super) event: PlainLine,
    pub(super) brace: usize,
    pub(super) end: usize,
}

/// The field `:value`.
#[derive(Clone, Copy)]
enum Content {
    Single(Cell),
    Pair(Cell, Cell),
    Steps(Cell),
}

impl Parser<'_> {
    /// Parses the line at `start`. `None` if it needs the general parser.
    #[inline]
    pub(super) fn line(&mut self, bytes: &[u8], start: usize) -> Option<Found> {
        let mut at = Cursor::new(bytes, start);
        at.pass_separators();
        at.passes(b"#jepsen.history.Op");
        let brace = at.place();
        at.take(b'{')?;
        let (mut index, mut time, mut process, mut kind) = (None, None, None, None);
        let (mut f, mut key, mut content, mut rest) = (None, None, None, None);
        loop {
            if at.passes(b":index ") {
                once(&mut index, at.unsigned()?)?;
            } else if at.passes(b":time ") {
                once(&mut time, at.unsigned()?)?;
            } else if at.passes(b":type :") {
                once(&mut kind, kind_at(&mut at)?)?;
            } else if at.passes(b":process ") {
                once(&mut process, at.unsigned()?)?;
            } else if at.passes(b":f :") {
                once(&mut f, self.name(at.word()?)?)?;
            } else if at.passes(b":value ") {
                once(&mut content, self.content(&mut at)?)?;
            } else if at.passes(b":key ") {
                once(&mut key, self.single(&mut at)?)?;
            } else {
                at = self.rare_field(at, rest.get_or_insert(NOTHING))?;
            }
            if end_of_item(&mut at, b'}')? {
                break;
            }
        }
        at.pass_separators();
        let is_whole_line = matches!(at.peek(), Some(b'\n') | None);
        if !is_whole_line || at.place() - start > MOST_VALUES {
            return None;
        }
        let (f, kind) = (f?, kind?);
        let (key_in_value, value) = self.interpret(content?, f, kind)?;
        let event = PlainLine {
            index,
            time,
            process: process?,
            key: key_in_value.or(key).unwrap_or(Cell::Absent),
            value,
            f,
            kind,
            rest: rest.and_then(|rest| self.cells.keep(rest)),
        };
        let end = at.place();
        Some(Found { event, brace, end })
    }

    /// The key that the field `:value` has, if any, and the value proper.
    #[inline(always)]
    fn interpret(&mut self, content: Content, f: NameId, kind: EventKind) -> Option<(Option<Cell>, Cell)> {
        let name = || self.renames.apply(self.cells.name(f));
        match (content, self.tuples) {
            (Content::Single(value), _) => Some((None, value)),
            (Content::Pair(key, value), Tuples::Independent) => Some((Some(key), value)),
            // The general parser refuses a read that is invoked with a key.
            (Content::Pair(..), Tuples::Values)
                if kind == EventKind::Invoke && matches!(name(), "read" | "get") =>
            {
                None
            }
            (Content::Pair(first, second), Tuples::Values) => Some((None, self.cells.pair(first, second))),
            (Content::Steps(steps), Tuples::Values) => has_steps(name()).then_some((None, steps)),
            (Content::Steps(_), Tuples::Independent) => None,
        }
    }

    /// Parses a field that only some events have, and returns the cursor after it.
    #[inline(never)]
    fn rare_field<'b>(&mut self, mut at: Cursor<'b>, rest: &mut Rest) -> Option<Cursor<'b>> {
        if at.passes(b":error ") {
            once(&mut rest.error, self.keyword_or_string(&mut at)?)?;
        } else if at.passes(b":node ") {
            once(&mut rest.node, self.keyword_or_string(&mut at)?)?;
        } else if at.passes(b":rev ") {
            once(&mut rest.rev, at.signed()?)?;
        } else if at.passes(b":intended ") {
            once(&mut rest.intended, at.unsigned()?)?;
        } else if at.passes(b":current ") && rest.current == Cell::Absent {
            rest.current = self.single(&mut at)?;
        } else {
            return None;
        }
        Some(at)
    }

    fn keyword_or_string(&mut self, at: &mut Cursor<'_>) -> Option<NameId> {
        match at.passes(b":") {
            true => self.name(at.word()?),
            false => Some(self.cells.number(at.text()?)),
        }
    }

    #[inline(always)]
    fn name(&mut self, word: &[u8]) -> Option<NameId> {
        let text = || std::str::from_utf8(word).ok();
        if word.len() > 8 {
            return Some(self.cells.number(text()?));
        }
        let short = word
            .iter()
            .fold(0, |short, &byte| short >> 8 | u64::from(byte) << 56);
        self.cells.short_name(short, text)
    }

    /// Parses a scalar, a pair whose second half may be a pair too, or the steps of a transaction.
    #[inline(always)]
    fn content(&mut self, at: &mut Cursor<'_>) -> Option<Content> {
        if at.sees(b"[[") {
            let start = u32::try_from(self.cells.steps.end()).ok()?;
            *at = pack_steps(*at, &mut self.cells.steps)?;
            return Some(Content::Steps(Cell::Steps(start)));
        }
        if !at.passes(b"[") {
            return self.single(at).map(Content::Single);
        }
        let first = self.single(at)?;
        at.take(b' ')?;
        let second = if at.passes(b"[") {
            let expected = self.single(at)?;
            at.take(b' ')?;
            let new = self.single(at)?;
            at.take(b']')?;
            self.cells.pair(expected, new)
        } else {
            self.single(at)?
        };
        at.take(b']')?;
        Some(Content::Pair(first, second))
    }

    /// The caller must check the byte that follows.
    #[inline(always)]
    fn single(&mut self, at: &mut Cursor<'_>) -> Option<Cell> {
        let start = at.place() + 1;
        match at.peek()? {
            b'"' => Some(self.cells.text(start, at.text()?)),
            b':' => Some(self.cells.text(start, keyword(at)?)),
            b'n' => at.passes(b"nil").then_some(Cell::Word(Word::NIL)),
            _ => Word::small(at.signed()?).map(Cell::Word),
        }
    }
}

/// Passes what must follow an item of a collection. Returns whether that was its closing bracket.
#[inline(always)]
fn end_of_item(at: &mut Cursor<'_>, close: u8) -> Option<bool> {
    match at.next()? {
        b' ' | b',' => {
            at.pass_separators();
            Some(false)
        }
        other => (other == close).then_some(true),
    }
}

#[inline(always)]
fn keyword<'b>(at: &mut Cursor<'b>) -> Option<&'b str> {
    std::str::from_utf8(at.past(b":")?.word()?).ok()
}

#[inline(always)]
fn kind_at(at: &mut Cursor<'_>) -> Option<EventKind> {
    if at.passes(b"invoke") {
        Some(EventKind::Invoke)
    } else if at.passes(b"ok") {
        Some(EventKind::Ok)
    } else if at.passes(b"fail") {
        Some(EventKind::Fail)
    } else {
        at.passes(b"info").then_some(EventKind::Info)
    }
}

/// Packs steps that begin with a keyword and contain only flat lists, and returns the cursor after them.
#[inline(never)]
fn pack_steps<'b>(mut at: Cursor<'b>, out: &mut Packer) -> Option<Cursor<'b>> {
    pack_list(&mut at, out, |at, out| {
        at.sees(b"[:").then_some(())?;
        pack_list(at, out, |at, out| match at.peek()? {
            b'[' => pack_list(at, out, pack_single),
            _ => pack_single(at, out),
        })
    })?;
    Some(at)
}

#[inline(always)]
fn pack_list<'b>(
    at: &mut Cursor<'b>,
    out: &mut Packer,
    element: impl Fn(&mut Cursor<'b>, &mut Packer) -> Option<()>,
) -> Option<()> {
    at.take(b'[')?;
    let start = out.open_list();
    let mut count = 0;
    let mut ended = at.passes(b"]");
    while !ended {
        element(at, out)?;
        count += 1;
        ended = end_of_item(at, b']')?;
    }
    out.close(start, count);
    Some(())
}

#[inline(always)]
fn pack_single(at: &mut Cursor<'_>, out: &mut Packer) -> Option<()> {
    match at.peek()? {
        b'"' => out.text(at.text()?),
        b':' => out.text(keyword(at)?),
        b'n' => at.passes(b"nil").then(|| out.nil())?,
        _ => out.int(at.signed()?),
    }
    Some(())
}
