//! A streaming parser of EDN, of what Clojure prints beyond EDN, and of JSON.
//!
//! Only one chunk of the input is held at a time. Values are simplified to what histories need: keywords and symbols
//! become strings, sets become sorted lists, and tags are ignored. JSON differs from EDN only in the colon after a
//! key and in `null`, so the first key decides the syntax.

use std::io::{self, Read};
use std::num::NonZeroU32;

use derive_more::From;
use itertools::Itertools;
use memchr::memchr2;

use crate::history::{Flaw, Value};
use crate::read::atom::atom;
use crate::read::limits::{DEEPEST, LONGEST, MOST_VALUES, TOO_MANY_VALUES};

/// Parses values from a stream and tracks the line and column.
#[derive(Debug)]
pub(crate) struct Parser<R> {
    from: R,
    /// The input buffer. The bytes from `at` on are not parsed yet.
    held: Vec<u8>,
    at: usize,
    /// The number of bytes discarded before `held`.
    passed: u64,
    /// The stream offset at which the current event began.
    began: u64,
    /// The offset in `held` up to which lines and columns have been counted.
    counted: usize,
    spot: Spot,
    ended: bool,
    /// The last token.
    word: String,
    /// Whether the text is JSON, once a key has shown it.
    json: Option<bool>,
    /// Whether `5.0` and `5M` stay distinct from `5`.
    pub(super) keeps_floats: bool,
    /// The number of values in the current event.
    values: usize,
    /// If the list of events is wrapped in a map, the position of that map's opening brace.
    wrapper: Option<Spot>,
    /// The first form that could be skipped but not read exactly.
    defect: Option<Stop>,
}

/// A position in the input: line and column, both from 1. Columns count characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spot {
    pub(crate) line: u64,
    pub(super) column: u64,
}

impl Spot {
    /// The column, or `None` if it does not fit in a `u32`.
    pub(super) fn column(self) -> Option<NonZeroU32> {
        u32::try_from(self.column).ok().and_then(NonZeroU32::new)
    }
}

/// Why reading stopped.
#[derive(Debug, From)]
pub(crate) enum Stop {
    /// The input is malformed at this position.
    Flaw(Spot, Flaw),
    /// An I/O error.
    #[from]
    Unreadable(io::Error),
}

/// The size of one read, in bytes.
const PIECE: u64 = 128 * 1024;

impl Stop {
    /// The error without its position, for a caller that parsed part of a line and tracks the position itself.
    pub(crate) fn into_flaw(self) -> Flaw {
        match self {
            Stop::Flaw(_, flaw) => flaw,
            Stop::Unreadable(error) => Flaw::Syntax(error.to_string()),
        }
    }
}

impl Parser<io::Empty> {
    /// Starts again, with `line` as the whole input. `number` is that of the line.
    pub(super) fn restart(&mut self, line: &[u8], number: u64, syntax: Syntax) {
        let mut held = std::mem::take(&mut self.held);
        held.clear();
        held.extend_from_slice(line);
        self.resume(held, number);
        self.ended = true;
        self.defect = None;
        self.json = syntax.json;
        self.keeps_floats = syntax.keeps_floats;
    }
}

/// The rules by which a parser reads, as far as it knows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Syntax {
    pub(super) json: Option<bool>,
    keeps_floats: bool,
}

impl<R: Read> Parser<R> {
    pub(super) fn syntax(&self) -> Syntax {
        Syntax {
            json: self.json,
            keeps_floats: self.keeps_floats,
        }
    }

    /// Gives up the input that is not parsed yet: what is buffered, and then the stream. The part of the current line
    /// that was parsed is replaced by spaces. Call [`Parser::resume`] before parsing on.
    pub(super) fn lend(&mut self) -> (Vec<u8>, &mut R) {
        let mut rest = vec![b' '; self.spot().column as usize - 1];
        rest.extend_from_slice(&self.held[self.at..]);
        (rest, &mut self.from)
    }

    /// Goes on at the beginning of line `number`, with `rest` and then the stream.
    pub(super) fn resume(&mut self, rest: Vec<u8>, number: u64) {
        self.held = rest;
        self.at = 0;
        self.counted = 0;
        self.passed = 0;
        self.ended = false;
        self.spot = Spot {
            line: number,
            column: 1,
        };
        self.begin();
    }

    pub(crate) fn new(from: R) -> Parser<R> {
        Parser {
            from,
            held: Vec::new(),
            at: 0,
            passed: 0,
            began: 0,
            counted: 0,
            spot: Spot { line: 1, column: 1 },
            ended: false,
            word: String::new(),
            json: None,
            keeps_floats: false,
            values: 0,
            wrapper: None,
            defect: None,
        }
    }

    /// The current position.
    pub(crate) fn spot(&mut self) -> Spot {
        let passed = &self.held[self.counted..self.at];
        let line = match memchr::memrchr(b'\n', passed) {
            None => passed,
            Some(last) => {
                self.spot.line += memchr::memchr_iter(b'\n', passed).count() as u64;
                self.spot.column = 1;
                &passed[last + 1..]
            }
        };
        let begins = |byte: &&u8| **byte & 0xc0 != 0x80;
        self.spot.column += line.iter().filter(begins).count() as u64;
        self.counted = self.at;
        self.spot
    }

    /// A syntax error at the current position.
    pub(super) fn wrong(&mut self, what: impl Into<String>) -> Stop {
        Stop::Flaw(self.spot(), Flaw::Syntax(what.into()))
    }

    /// Records a form that can be read only approximately. This is an error only in a field that affects the verdict.
    fn defective(&mut self, spot: Spot, what: &str) {
        self.defect
            .get_or_insert_with(|| Stop::Flaw(spot, Flaw::Syntax(what.to_owned())));
    }

    /// Whether the text is JSON, as far as it was read.
    pub(super) fn is_json(&self) -> bool {
        self.json == Some(true)
    }

    /// Marks the start of an event. Events are limited to [`LONGEST`] bytes, so that a small compressed file cannot
    /// exhaust memory.
    fn begin(&mut self) {
        self.began = self.passed + self.at as u64;
        self.values = 0;
    }

    /// Reads more input into the buffer. Returns whether there was any.
    fn fill(&mut self) -> Result<bool, Stop> {
        if self.ended {
            return Ok(false);
        }
        self.spot();
        self.passed += self.at as u64;
        self.held.drain(..self.at);
        (self.at, self.counted) = (0, 0);
        if self.passed - self.began > LONGEST {
            let flaw = Flaw::TooMuch("the event exceeds the limit of 64 MiB");
            return Err(Stop::Flaw(self.spot, flaw));
        }
        let more = self.from.by_ref().take(PIECE).read_to_end(&mut self.held)?;
        self.ended = more == 0;
        Ok(!self.ended)
    }

    /// The byte `ahead` positions after the current one.
    #[inline(always)]
    fn byte(&mut self, ahead: usize) -> Result<Option<u8>, Stop> {
        match self.held.get(self.at + ahead) {
            Some(&byte) => Ok(Some(byte)),
            None => self.byte_after_filling(ahead),
        }
    }

    #[cold]
    fn byte_after_filling(&mut self, ahead: usize) -> Result<Option<u8>, Stop> {
        while self.held.len() <= self.at + ahead {
            if !self.fill()? {
                return Ok(None);
            }
        }
        Ok(Some(self.held[self.at + ahead]))
    }

    /// The next character.
    #[inline(always)]
    fn char(&mut self) -> Result<Option<char>, Stop> {
        match self.byte(0)? {
            None => Ok(None),
            Some(byte) if byte.is_ascii() => Ok(Some(char::from(byte))),
            Some(_) => self.wide_char().map(Some),
        }
    }

    #[cold]
    fn wide_char(&mut self) -> Result<char, Stop> {
        for length in 2..=4 {
            if self.byte(length - 1)?.is_none() {
                break;
            }
            let bytes = &self.held[self.at..self.at + length];
            if let Some(found) = std::str::from_utf8(bytes)
                .ok()
                .and_then(|text| text.chars().next())
            {
                return Ok(found);
            }
        }
        Err(self.wrong("not UTF-8"))
    }

    /// The comment that the text begins with, if it begins with one.
    pub(super) fn first_comment(&mut self) -> Result<Option<String>, Stop> {
        while self.byte(0)?.is_some_and(|byte| byte.is_ascii_whitespace()) {
            self.at += 1;
        }
        if self.byte(0)? != Some(b';') {
            return Ok(None);
        }
        let mut comment = Vec::new();
        while let Some(byte) = self.byte(0)?.filter(|&byte| byte != b'\n') {
            comment.push(byte);
            self.at += 1;
        }
        match String::from_utf8(comment) {
            Ok(comment) => Ok(Some(comment)),
            Err(_) => Err(self.wrong("not UTF-8")),
        }
    }

    /// Skips whitespace, commas, comments and discarded forms, and returns the next character without consuming it.
    pub(crate) fn peek(&mut self) -> Result<Option<char>, Stop> {
        self.peek_at(0)
    }

    /// [`Parser::peek`] at a nesting depth. A discarded form counts as nested, because parsing it recurses.
    fn peek_at(&mut self, depth: usize) -> Result<Option<char>, Stop> {
        loop {
            let Some(next) = self.char()? else {
                return Ok(None);
            };
            match next {
                ' ' | ',' | '\n' | '\t' | '\r' => self.at += 1,
                ':' if self.is_json() => self.at += 1,
                ';' => {
                    while self.byte(0)?.is_some_and(|byte| byte != b'\n') {
                        self.at += 1;
                    }
                }
                '#' => match self.byte(1)? {
                    Some(b'_') => {
                        self.at += 2;
                        self.discard(depth)?;
                    }
                    Some(tag) if tag.is_ascii_alphabetic() || !tag.is_ascii() => {
                        self.at += 1;
                        self.token()?;
                    }
                    _ => return Ok(Some(next)),
                },
                '^' => {
                    self.at += 1;
                    self.discard(depth)?;
                }
                space if space.is_whitespace() || space == '\u{feff}' => self.at += space.len_utf8(),
                other => return Ok(Some(other)),
            }
        }
    }

    fn discard(&mut self, depth: usize) -> Result<(), Stop> {
        let defect = self.defect.take();
        self.form(depth + 1)?;
        self.defect = defect;
        Ok(())
    }

    /// Consumes the bracket that [`Parser::peek`] returned.
    pub(crate) fn skip(&mut self) {
        self.at += 1;
    }

    /// Parses the next keyword, symbol or string. Consumes nothing if another form comes next.
    pub(super) fn name(&mut self) -> Result<Option<&str>, Stop> {
        match self.peek()? {
            Some(':') => {
                self.keyword()?;
                if self.word.is_empty() {
                    return Err(self.wrong(EMPTY_KEYWORD));
                }
                Ok(Some(&self.word))
            }
            Some('"') => {
                self.word = self.string()?;
                self.defect = None;
                Ok(Some(&self.word))
            }
            Some(letter) if letter.is_ascii_alphabetic() => {
                self.token()?;
                Ok(Some(&self.word))
            }
            _ => Ok(None),
        }
    }

    /// The next value, which must be readable exactly.
    pub(crate) fn value(&mut self, depth: usize) -> Result<Value, Stop> {
        match self.any_value(depth)? {
            (value, None) => Ok(value),
            (_, Some(defect)) => Err(defect),
        }
    }

    /// The next value, and what is wrong with it if it is only an approximation of the text.
    #[inline]
    pub(super) fn any_value(&mut self, depth: usize) -> Result<(Value, Option<Stop>), Stop> {
        let value = self.form(depth)?;
        Ok((value, self.defect.take()))
    }

    fn form(&mut self, depth: usize) -> Result<Value, Stop> {
        if depth > DEEPEST {
            return Err(self.wrong(format!("values nested more than {DEEPEST} deep")));
        }
        self.values += 1;
        if self.values > MOST_VALUES {
            return Err(Stop::Flaw(self.spot(), Flaw::TooMuch(TOO_MANY_VALUES)));
        }
        match self.peek_at(depth)? {
            None => Err(self.wrong("the input ends where a value was expected")),
            Some('{') => self.map(depth),
            Some('[') => self.until(']', depth).map(Value::List),
            Some('(') => self.until(')', depth).map(Value::List),
            Some('#') => self.dispatch(depth),
            Some('"') => self.string().map(|text| Value::Str(text.into())),
            Some('\\') => {
                self.at += 1;
                let first = self.char()?;
                self.at += first.map_or(0, char::len_utf8);
                self.token()?;
                let text: String = first.into_iter().chain(self.word.chars()).collect();
                Ok(Value::from(text))
            }
            Some(':') => {
                self.keyword()?;
                if self.word.is_empty() {
                    let spot = self.spot();
                    self.defective(spot, EMPTY_KEYWORD);
                }
                Ok(Value::from(self.word.as_str()))
            }
            Some('\'' | '`' | '@' | '~')
                if matches!(self.byte(1)?, Some(b'(' | b'[' | b'{' | b'"' | b'#')) =>
            {
                self.at += 1;
                self.form(depth + 1)
            }
            Some(close @ (']' | '}' | ')')) => {
                Err(self.wrong(format!("{close:?} has no matching opening bracket")))
            }
            Some(odd) => self.literal(odd),
        }
    }

    fn keyword(&mut self) -> Result<(), Stop> {
        self.json = Some(false);
        self.at += 1;
        self.token()
    }

    fn literal(&mut self, first: char) -> Result<Value, Stop> {
        self.token()?;
        if self.word.is_empty() {
            return Err(self.wrong(format!("{first:?} cannot start a value")));
        }
        match atom(&self.word, self.keeps_floats) {
            Some(value) => Ok(value),
            None if self.word == "null" && self.json != Some(false) => Ok(Value::Nil),
            None => {
                if self.is_json() {
                    let (spot, what) = (self.spot(), format!("{:?} is not a JSON value", self.word));
                    self.defective(spot, &what);
                }
                Ok(Value::from(self.word.as_str()))
            }
        }
    }

    /// A form that begins with `#` and is neither a tag nor discarded.
    fn dispatch(&mut self, depth: usize) -> Result<Value, Stop> {
        match self.byte(1)? {
            Some(b'{') => {
                self.at += 1;
                let mut elements = self.until('}', depth)?;
                elements.sort();
                Ok(Value::List(elements))
            }
            // A symbolic value such as `##NaN`, or a var.
            Some(b'#' | b'\'') => {
                self.token()?;
                Ok(Value::from(self.word.as_str()))
            }
            Some(b':') => {
                self.at += 2;
                self.token()?;
                let namespace = self.word.clone();
                let map = self.form(depth + 1)?;
                Ok(in_namespace(&namespace, map))
            }
            Some(b'^') => {
                self.at += 2;
                self.discard(depth)?;
                self.form(depth + 1)
            }
            Some(next) => {
                let spot = self.spot();
                self.defective(spot, "this Clojure form is not EDN");
                self.at += 1;
                match next {
                    b'<' => self.unreadable(spot),
                    // A regular expression, a function, a form to evaluate or a reader conditional.
                    b'"' | b'(' => self.form(depth + 1),
                    b'=' | b'?' => {
                        self.at += 1;
                        self.form(depth + 1)
                    }
                    // A collection that `*print-level*` elided.
                    _ => Ok(Value::from("#")),
                }
            }
            None => Err(self.wrong("'#' cannot start a value")),
        }
    }

    /// An object as Clojure printed it before 1.7: `#<Class whatever its toString says>`.
    fn unreadable(&mut self, opened: Spot) -> Result<Value, Stop> {
        let (mut text, mut open) = (vec![b'#'], 0_usize);
        while let Some(byte) = self.byte(0)? {
            self.at += 1;
            let before = text[text.len() - 1];
            text.push(byte);
            match byte {
                b'<' if before == b'#' || before.is_ascii_alphanumeric() => open += 1,
                b'>' if !matches!(before, b'-' | b'=') && (before != b' ' || self.is_at_separator()?) => {
                    open = open.saturating_sub(1);
                    if open == 0 {
                        return Ok(Value::from(&*String::from_utf8_lossy(&text)));
                    }
                }
                // `:process` means that the next event has begun and the form was never closed. Stop, so that it does
                // not swallow the events that follow.
                b's' if text.ends_with(b":process") => break,
                _ => {}
            }
        }
        let what = "the form that begins with #< is not closed by '>'";
        Err(Stop::Flaw(opened, Flaw::Syntax(what.to_owned())))
    }

    fn is_at_separator(&mut self) -> Result<bool, Stop> {
        Ok(matches!(self.byte(0)?, Some(b',' | b'}' | b']' | b')')))
    }

    fn map(&mut self, depth: usize) -> Result<Value, Stop> {
        let opened = self.spot();
        let flat = self.until('}', depth)?;
        if flat.len() % 2 == 1 {
            // Clojure prints a keyword that contains a space as two words.
            self.defective(opened, ODD_MAP);
            return Ok(Value::List(flat));
        }
        Ok(Value::map(flat.into_iter().tuples()))
    }

    /// Parses the values between the next bracket and its closing bracket.
    fn until(&mut self, close: char, depth: usize) -> Result<Vec<Value>, Stop> {
        let opened = self.spot();
        self.skip();
        let mut values = Vec::new();
        while !self.closes(close, opened, depth)? {
            values.push(self.form(depth + 1)?);
        }
        Ok(values)
    }

    /// Consumes the closing bracket if it comes next, and returns whether it did.
    pub(super) fn closes(&mut self, close: char, opened: Spot, depth: usize) -> Result<bool, Stop> {
        match self.peek_at(depth)? {
            None => {
                let Spot { line, column } = opened;
                let what =
                    format!("the bracket opened on line {line}, column {column}, is not closed by {close:?}");
                Err(self.wrong(what))
            }
            Some(next) if next == close => {
                self.skip();
                Ok(true)
            }
            Some(_) => Ok(false),
        }
    }

    /// Skips a map's fields up to the value of a field that holds the list of operations. Returns whether there is such
    /// a field.
    fn skip_to_events(&mut self, opened: Spot) -> Result<bool, Stop> {
        const LISTS: [&str; 8] = [
            "ops",
            "operations",
            "history",
            "events",
            "records",
            "entries",
            "log",
            "trace",
        ];
        while !self.closes('}', opened, 0)? {
            let name = self.name()?.unwrap_or_default().to_ascii_lowercase();
            // These fields mark a header or an operation, neither of which contains a list of operations.
            if matches!(&*name, "ordeal" | "process" | "f" | "op") {
                return Ok(false);
            }
            if LISTS.contains(&&*name) && matches!(self.peek()?, Some('[' | '(')) {
                return Ok(true);
            }
            self.any_value(1)?;
        }
        Ok(false)
    }

    /// Whether the text is one map with the operations in a field, as in `{"meta": {}, "ops": [{}]}`.
    pub(crate) fn is_at_wrapper(&mut self) -> bool {
        if !matches!(self.peek(), Ok(Some('{'))) {
            return false;
        }
        let mut ahead = Parser::new(&self.held[self.at + 1..]);
        matches!(ahead.skip_to_events(self.spot), Ok(true)) && {
            ahead.skip();
            matches!(ahead.peek(), Ok(Some('{')))
        }
    }

    /// Reads the bracket around all events, if there is one, and returns the one that must close it.
    pub(crate) fn open_events(&mut self) -> Result<Option<char>, Stop> {
        if self.is_at_wrapper() {
            let opened = self.spot();
            self.wrapper = Some(opened);
            self.skip();
            self.skip_to_events(opened)?;
        }
        let close = match self.peek()? {
            Some('[') => ']',
            Some('(') => ')',
            _ => return Ok(None),
        };
        self.skip();
        Ok(Some(close))
    }

    /// Where the next event begins; `None` after the last one.
    pub(crate) fn next_event(&mut self, close: Option<char>) -> Result<Option<Spot>, Stop> {
        match self.peek()? {
            Some('{') => {
                self.begin();
                Ok(Some(self.spot()))
            }
            None if close.is_none() => Ok(None),
            None => Err(self.wrong("the history has no closing bracket; the file may be truncated")),
            found if found == close => {
                self.skip();
                self.begin();
                if let Some(opened) = self.wrapper.take()
                    && self.skip_to_events(opened)?
                {
                    return Err(self.wrong("a second list may hold operations too; remove one"));
                }
                match self.peek()? {
                    None => Ok(None),
                    Some(more) => Err(self.wrong(format!("{more:?} after the end of the history"))),
                }
            }
            Some(other) => Err(self.wrong(format!("{other:?} where an event (a map) was expected"))),
        }
    }

    /// Reads the next token into `word`.
    fn token(&mut self) -> Result<(), Stop> {
        self.word.clear();
        loop {
            let rest = &self.held[self.at..];
            let stops = rest.iter().position(|&byte| ends_word(byte) || !byte.is_ascii());
            let plain = &rest[..stops.unwrap_or(rest.len())];
            self.word.push_str(std::str::from_utf8(plain).unwrap_or_default());
            self.at += plain.len();
            match self.char()? {
                None => return Ok(()),
                Some(next) if next.is_ascii() && ends_word(next as u8) => return Ok(()),
                // The scan stopped only because the buffer ended. It has been refilled, so continue.
                Some(next) if next.is_ascii() => {}
                Some(next) if next.is_whitespace() => return Ok(()),
                Some(next) => {
                    self.word.push(next);
                    self.at += next.len_utf8();
                }
            }
        }
    }

    fn string(&mut self) -> Result<String, Stop> {
        let opened = self.spot();
        self.at += 1;
        let mut text: Vec<u8> = Vec::new();
        loop {
            let rest = &self.held[self.at..];
            let plain = memchr2(b'"', b'\\', rest);
            text.extend_from_slice(&rest[..plain.unwrap_or(rest.len())]);
            self.at += plain.unwrap_or(rest.len());
            match self.byte(0)? {
                None => {
                    let Spot { line, column } = opened;
                    return Err(self.wrong(format!(
                        "the string that begins on line {line}, column {column}, is not terminated"
                    )));
                }
                Some(b'"') => {
                    self.at += 1;
                    if self.json.is_none() && self.is_at_json_colon()? {
                        self.json = Some(true);
                    }
                    return Ok(String::from_utf8(text).unwrap_or_else(|error| {
                        self.defective(opened, "a string that is not UTF-8; save the file as UTF-8");
                        String::from_utf8_lossy(error.as_bytes()).into_owned()
                    }));
                }
                Some(b'\\') => {
                    self.at += 1;
                    let escaped = self.escape()?;
                    text.extend_from_slice(escaped.encode_utf8(&mut [0; 4]).as_bytes());
                }
                // The scan stopped only because the buffer ended. It has been refilled, so continue.
                Some(_) => {}
            }
        }
    }

    /// Whether a colon follows that does not begin a keyword.
    fn is_at_json_colon(&mut self) -> Result<bool, Stop> {
        let mut ahead = 0;
        while ahead < 8 && self.byte(ahead)?.is_some_and(|byte| byte.is_ascii_whitespace()) {
            ahead += 1;
        }
        Ok(self.byte(ahead)? == Some(b':')
            && (ahead == 0
                || !self
                    .byte(ahead + 1)?
                    .is_some_and(|byte| byte.is_ascii_alphabetic())))
    }

    fn escape(&mut self) -> Result<char, Stop> {
        let Some(kind) = self.char()? else {
            return Err(self.wrong("an unterminated string"));
        };
        self.at += kind.len_utf8();
        match kind {
            'n' => Ok('\n'),
            't' => Ok('\t'),
            'r' => Ok('\r'),
            'b' => Ok('\u{8}'),
            'f' => Ok('\u{c}'),
            'u' => Ok(self.unicode()?.unwrap_or_else(|what| {
                let spot = self.spot();
                self.defective(spot, what);
                char::REPLACEMENT_CHARACTER
            })),
            other => Ok(other),
        }
    }

    /// The character after `\u`, or what is wrong with it.
    fn unicode(&mut self) -> Result<Result<char, &'static str>, Stop> {
        let Some(first) = self.hexadecimal()? else {
            return Ok(Err("\\u requires four hexadecimal digits"));
        };
        // Java writes a character beyond the first 65,536 as two surrogates.
        let mut second = None;
        if (0xd800..0xdc00).contains(&first) && self.byte(0)? == Some(b'\\') && self.byte(1)? == Some(b'u') {
            self.at += 2;
            second = self.hexadecimal()?;
        }
        let decoded = char::decode_utf16([first].into_iter().chain(second)).next();
        Ok(decoded.and_then(Result::ok).ok_or("half of a surrogate pair"))
    }

    fn hexadecimal(&mut self) -> Result<Option<u16>, Stop> {
        let mut number = 0;
        for _ in 0..4 {
            let Some(digit) = self.byte(0)?.and_then(|byte| char::from(byte).to_digit(16)) else {
                return Ok(None);
            };
            self.at += 1;
            number = number * 16 + digit as u16;
        }
        Ok(Some(number))
    }
}

#[inline(always)]
fn ends_word(byte: u8) -> bool {
    matches!(
        byte,
        b'\t'..=b'\r' | b' ' | b',' | b'"' | b';' | b'(' | b')' | b'[' | b']' | b'{' | b'}'
    )
}

/// The message for a map that ends after a key.
pub(super) const ODD_MAP: &str = "a map with a key that has no value";
const EMPTY_KEYWORD: &str = "a keyword without a name";

/// `#:sql{:state 1}` is `{:sql/state 1}`.
fn in_namespace(namespace: &str, map: Value) -> Value {
    let Value::Map(entries) = map else { return map };
    // Truncate the namespace: each key gets a copy, so a long one would multiply the memory used.
    let namespace: String = namespace.chars().take(128).collect();
    Value::map(entries.into_iter().map(|(key, value)| match key.as_str() {
        Some(name) if !name.contains('/') => (Value::from(format!("{namespace}/{name}")), value),
        _ => (key, value),
    }))
}
