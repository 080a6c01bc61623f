//! The fast parser for a line, which handles the usual fields and values without copying.
//!
//! Anything unusual (escapes, maps, fractions, duplicate or unknown fields, errors) is left to the general parser,
//! which handles all of JSON and reports errors. Every line that the fast parser accepts gives the same result in
//! the general parser; a test compares them.

use super::fields::must_say_value;
use crate::history::{EventKind, Packer, Word, has_steps, is_scan};
use crate::read::cells::{Cell, Cells, NOTHING, NameId, PlainLine, Rest, once};
use crate::read::cursor::Cursor;

impl Cells {
    /// Parses the line at `start` and returns it with its end offset. `None` if it needs the general parser.
    #[inline]
    pub(super) fn line(&mut self, bytes: &[u8], start: usize) -> Option<(PlainLine, usize)> {
        let at = Cursor::new(bytes, start);
        self.as_recorded(at).or_else(|| self.in_any_order(at))
    }

    /// Parses a line in the exact layout of Ordeal's writer: fixed field order and no spaces.
    #[inline(always)]
    fn as_recorded(&mut self, mut at: Cursor<'_>) -> Option<(PlainLine, usize)> {
        let index = Some(at.past(br#"{"index":"#)?.unsigned()?);
        let time = Some(at.past(br#","time":"#)?.unsigned()?);
        let process = at.past(br#","process":"#)?.unsigned()?;
        let kind = kind_at(at.past(br#","type":"#)?)?;
        let f = self.name_at(at.past(br#","f":"#)?)?;
        let key = match at.passes(br#","key":"#) && !at.passes(b"null") {
            true => self.single(&mut at)?,
            false => Cell::Absent,
        };
        let value = match at.past(br#","value":"#)?.sees(b"[[") {
            true => {
                let (steps, after) = self.transaction(at).filter(|_| has_steps(self.name(f)))?;
                at = after;
                steps
            }
            false => self.cell(&mut at)?,
        };
        let rest = match at.peek()? {
            b',' => self.rest_as_recorded(&mut at).map(|rest| self.keep(rest))?,
            _ => None,
        };
        at.take(b'}')?;
        let line = PlainLine {
            index,
            time,
            process,
            key,
            value,
            f,
            kind,
            rest,
        };
        matches!(at.peek(), Some(b'\n') | None).then_some((line, at.place()))
    }

    #[inline(always)]
    fn rest_as_recorded(&mut self, at: &mut Cursor<'_>) -> Option<Rest> {
        let mut rest = NOTHING;
        if at.passes(br#","error":"#) {
            rest.error = Some(self.name_at(at)?);
        }
        if at.passes(br#","current":"#) {
            rest.current = self.single(at)?;
        }
        if at.passes(br#","rev":"#) {
            rest.rev = Some(at.signed()?);
        }
        if at.passes(br#","node":"#) {
            rest.node = Some(self.name_at(at)?);
        }
        if at.passes(br#","intended":"#) {
            rest.intended = Some(at.unsigned()?);
        }
        Some(rest)
    }

    #[inline(never)]
    fn in_any_order(&mut self, mut at: Cursor<'_>) -> Option<(PlainLine, usize)> {
        at.take(b'{')?;
        let (mut index, mut time, mut process, mut kind) = (None, None, None, None);
        let (mut f, mut key, mut value, mut rest) = (None, None, None, None);
        loop {
            let name = at.name()?;
            at.take(b':')?;
            at.pass_space();
            match name {
                b"index" => once(&mut index, at.unsigned()?)?,
                b"time" => once(&mut time, at.unsigned()?)?,
                b"process" => once(&mut process, at.unsigned()?)?,
                b"type" => once(&mut kind, kind_at(&mut at)?)?,
                b"f" => once(&mut f, self.name_at(&mut at)?)?,
                b"key" if at.passes(b"null") => once(&mut key, Cell::Absent)?,
                b"key" => once(&mut key, self.cell(&mut at)?)?,
                b"value" if matches!(at.peek()?, b'[' | b'{') && f.is_some_and(|f| is_scan(self.name(f))) => {
                    once(&mut value, Cell::Steps(u32::try_from(self.steps.end()).ok()?))?;
                    pack_scanned(&mut at, &mut self.steps)?;
                }
                b"value" if at.sees(b"[[") => {
                    let (steps, after) = self.transaction(at)?;
                    at = after;
                    once(&mut value, steps)?;
                }
                b"value" => once(&mut value, self.cell(&mut at)?)?,
                other => self.more(other, &mut at, rest.get_or_insert(NOTHING))?,
            }
            at.pass_space();
            match at.next()? {
                b',' => at.pass_space(),
                b'}' => break,
                _ => return None,
            }
        }
        at.pass_space();
        if !matches!(at.peek(), Some(b'\n') | None) {
            return None;
        }
        let (f, kind) = (f?, kind?);
        if value.is_none() && must_say_value(kind, self.name(f)) {
            return None;
        }
        if matches!(value, Some(Cell::Steps(_))) && !has_steps(self.name(f)) {
            return None;
        }
        let line = PlainLine {
            index,
            time,
            process: process?,
            key: key.unwrap_or(Cell::Absent),
            value: value.unwrap_or(Cell::Word(Word::NIL)),
            f,
            kind,
            rest: rest.and_then(|rest| self.keep(rest)),
        };
        Some((line, at.place()))
    }

    /// A field that only some events have.
    fn more(&mut self, name: &[u8], at: &mut Cursor<'_>, rest: &mut Rest) -> Option<()> {
        match name {
            b"error" => once(&mut rest.error, self.name_at(at)?),
            b"current" if rest.current == Cell::Absent => {
                rest.current = self.cell(at)?;
                Some(())
            }
            b"rev" => once(&mut rest.rev, at.signed()?),
            b"node" => once(&mut rest.node, self.name_at(at)?),
            b"intended" => once(&mut rest.intended, at.unsigned()?),
            _ => None,
        }
    }

    #[inline(always)]
    fn name_at(&mut self, at: &mut Cursor<'_>) -> Option<NameId> {
        let Some((short, end)) = at.short() else {
            return Some(self.number(at.text()?));
        };
        let name = self.short_name(short, || at.text())?;
        *at = end;
        Some(name)
    }

    /// Parses the steps of a transaction, and returns the cursor after them. Each step must start with a string and
    /// may contain only flat lists, and the maps that a log's polls return.
    #[inline(never)]
    fn transaction<'b>(&mut self, mut at: Cursor<'b>) -> Option<(Cell, Cursor<'b>)> {
        let start = u32::try_from(self.steps.end()).ok()?;
        pack_list(&mut at, &mut self.steps, |at, out| {
            (at.sees(b"[\"") && !at.sees(b"[\":")).then_some(())?;
            pack_list(at, out, |at, out| match at.peek()? {
                b'[' => pack_list(at, out, pack_single),
                b'{' => pack_polled(at, out),
                _ => pack_single(at, out),
            })
        })?;
        Some((Cell::Steps(start), at))
    }

    /// Parses a scalar or a pair of scalars.
    #[inline(always)]
    fn cell(&mut self, at: &mut Cursor<'_>) -> Option<Cell> {
        if !at.passes(b"[") {
            return self.single(at);
        }
        at.pass_space();
        let first = self.single(at)?;
        at.pass_space();
        at.take(b',')?;
        at.pass_space();
        let second = self.single(at)?;
        at.pass_space();
        at.take(b']')?;
        Some(self.pair(first, second))
    }

    #[inline(always)]
    fn single(&mut self, at: &mut Cursor<'_>) -> Option<Cell> {
        match at.peek()? {
            b'"' => {
                let start = at.place() + 1;
                Some(self.text(start, at.text()?))
            }
            b'n' => at.passes(b"null").then_some(Cell::Word(Word::NIL)),
            _ => Word::small(at.signed()?).map(Cell::Word),
        }
    }
}

#[inline(always)]
fn pack_list<'b>(
    at: &mut Cursor<'b>,
    out: &mut Packer,
    element: impl Fn(&mut Cursor<'b>, &mut Packer) -> Option<()>,
) -> Option<()> {
    at.take(b'[')?;
    let (start, mut count) = (out.open_list(), 0);
    let mut ended = at.passes(b"]");
    while !ended {
        element(at, out)?;
        count += 1;
        match at.next()? {
            b',' => at.pass_space(),
            b']' => ended = true,
            _ => return None,
        }
    }
    out.close(start, count);
    Some(())
}

/// Packs the range or the result of a scan: a flat map, or a list of scalars and flat lists.
fn pack_scanned(at: &mut Cursor<'_>, out: &mut Packer) -> Option<()> {
    if !at.passes(b"{") {
        return pack_list(at, out, |at, out| match at.peek()? {
            b'[' => pack_list(at, out, pack_single),
            _ => pack_single(at, out),
        });
    }
    let (mut fields, mut values) = (Vec::new(), Packer::default());
    while !at.passes(b"}") {
        if !fields.is_empty() {
            at.take(b',')?;
            at.pass_space();
        }
        fields.push((at.text()?, values.end()));
        at.take(b':')?;
        at.pass_space();
        pack_single(at, &mut values)?;
    }
    fields.sort_unstable();
    let start = out.open_map();
    for &(name, value) in &fields {
        out.text(name);
        out.copy(values.get(value));
    }
    out.close(start, 2 * fields.len());
    fields.is_sorted_by(|one, other| one.0 < other.0).then_some(())
}

/// Packs a map from keys to lists of flat lists. A packed map is sorted, so other orders need the general parser.
fn pack_polled(at: &mut Cursor<'_>, out: &mut Packer) -> Option<()> {
    at.take(b'{')?;
    let (start, mut count, mut last) = (out.open_map(), 0, None);
    let mut ended = at.passes(b"}");
    while !ended {
        let key = at.text()?;
        (last.replace(key) < Some(key)).then(|| out.text(key))?;
        at.take(b':')?;
        at.pass_space();
        pack_list(at, out, |at, out| pack_list(at, out, pack_single))?;
        count += 2;
        match at.next()? {
            b',' => at.pass_space(),
            b'}' => ended = true,
            _ => return None,
        }
    }
    out.close(start, count);
    Some(())
}

#[inline(always)]
fn pack_single(at: &mut Cursor<'_>, out: &mut Packer) -> Option<()> {
    match at.peek()? {
        b'"' if at.passes(br#""r""#) => out.text("r"),
        b'"' if at.passes(br#""w""#) => out.text("w"),
        b'"' if at.passes(br#""append""#) => out.text("append"),
        b'"' => out.text(at.text()?),
        b'n' => at.passes(b"null").then(|| out.nil())?,
        _ => out.int(at.signed()?),
    }
    Some(())
}

#[inline(always)]
fn kind_at(at: &mut Cursor<'_>) -> Option<EventKind> {
    if at.passes(br#""invoke""#) {
        Some(EventKind::Invoke)
    } else if at.passes(br#""ok""#) {
        Some(EventKind::Ok)
    } else if at.passes(br#""fail""#) {
        Some(EventKind::Fail)
    } else {
        at.passes(br#""info""#).then_some(EventKind::Info)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::history::{Event, Pool, Process, ProcessId, Value};
    use crate::read::jsonl::fields::Fields;

    fn value(cells: &Cells, bytes: &[u8], cell: Cell) -> Option<Value> {
        match cell {
            Cell::Absent => None,
            Cell::Word(word) => Some(Pool::default().value(word)),
            Cell::Text(at) => {
                let text = cells.texts[at as usize];
                let text = std::str::from_utf8(&bytes[text.start as usize..text.end as usize]);
                Some(Value::from(text.expect("text")))
            }
            Cell::Steps(at) => Some(cells.steps.get(at as usize).to_value()),
            Cell::Pair(at) => {
                let (first, second) = cells.pairs[at as usize];
                let part = |cell| value(cells, bytes, cell).expect("parts of pairs are there");
                Some(Value::from((part(first), part(second))))
            }
        }
    }

    /// Returns whether the fast parser accepts the line. If it does, asserts that the general parser agrees.
    fn agree(line: &[u8]) -> bool {
        let mut cells = Cells::default();
        let Some((plain, end)) = cells.line(line, 0) else {
            return false;
        };
        assert_eq!(end, line.len());
        let shown = String::from_utf8_lossy(line);
        let long = Fields::read(line);
        let long = long.unwrap_or_else(|flaw| panic!("{shown}: only the short way accepts it: {flaw}"));
        let name = |id: Option<NameId>| id.map(|id| cells.name(id).to_owned());
        let value = |cell| value(&cells, line, cell);
        let rest = *cells.rest(&plain);
        assert_eq!(plain.index, long.index, "{shown}");
        assert_eq!(
            plain.time.map(crate::read::stamp::Stamp::whole),
            long.time,
            "{shown}"
        );
        assert_eq!(
            Some(Process::Client(ProcessId(plain.process))),
            long.process,
            "{shown}"
        );
        assert_eq!(Some(Ok(plain.kind)), long.kind, "{shown}");
        assert_eq!(name(Some(plain.f)), long.f, "{shown}");
        assert_eq!(value(plain.key), long.key, "{shown}");
        assert_eq!(
            value(plain.value),
            Some(long.value.unwrap_or_default()),
            "{shown}"
        );
        assert_eq!(name(rest.error), long.error, "{shown}");
        assert_eq!(value(rest.current), long.current, "{shown}");
        assert_eq!(rest.rev, long.rev, "{shown}");
        assert_eq!(name(rest.node), long.node, "{shown}");
        assert_eq!(rest.intended, long.intended, "{shown}");
        assert!(long.other.is_empty(), "{shown}");
        true
    }

    const LINES: [&str; 13] = [
        r#"{"index":0,"time":12,"process":3,"type":"invoke","f":"get","key":"a key","value":null}"#,
        r#"{"index":1,"time":120345,"process":3,"type":"ok","f":"get","key":7,"value":"v","rev":9,"node":"n1"}"#,
        r#"{"index":2,"time":9,"process":0,"type":"fail","f":"cas","value":[1,-2],"error":"mismatch","current":null}"#,
        r#"{"index":3,"time":9,"process":0,"type":"info","f":"cas","value":["a",null],"error":"timed out"}"#,
        r#"{ "process" : 12, "type" : "invoke", "f" : "set", "value" : "h\u00e4", "intended" : 4 } "#,
        r#"{"process":1,"type":"ok","f":"txn","value":[["r","x",[1,2]],["append","x",3]]}"#,
        r#"{"process":1,"type":"invoke","f":"scan","value":{"to": "b", "from":"a","limit":3}}"#,
        r#"{"process":1,"type":"ok","f":"scan","value":[[1,2], ["b"],"c"]}"#,
        r#"{"process":"nemesis","type":"info","f":"partition","value":{"n1":["n2"]},"time":3}"#,
        r#"{"process":1,"type":"ok","f":"set","key":["a",1],"value":1.5e3,"extra":true}"#,
        r#"{"process":1,"type":"ok","f":"set","value":"ein längerer Text mit Umlauten: äöü ſß, and on and on"}"#,
        r#"{"index":4,"time":9,"process":0,"type":"ok","f":"txn","value":[["w", -300, "v"], ["r",70000,[]],["r",1,null]]}"#,
        r#"{"index":5,"time":9,"process":0,"type":"ok","f":"cas","value":[["w",1,2],["w",1,3]]}"#,
    ];

    #[test]
    fn usual_lines_take_the_short_way() {
        let short: Vec<bool> = LINES.iter().map(|line| agree(line.as_bytes())).collect();
        assert_eq!(
            short,
            [
                true, true, true, true, false, true, true, true, false, false, true, true, false
            ]
        );
    }

    #[test]
    fn the_order_of_our_own_writer_is_the_one_that_is_expected() {
        let all = br#"{"intended":1,"node":"n1","rev":2,"current":3,"error":"mismatch","value":[4,5],"key":"k","f":"cas","type":"fail","process":6,"time":7,"index":8}"#;
        let line = serde_json::to_vec(&Event::from_line(all).expect("an event")).expect("JSON");
        assert!(Cells::default().as_recorded(Cursor::new(&line, 0)).is_some());
        assert!(agree(&line) && agree(all));
    }

    #[test]
    fn both_ways_agree_on_whatever_is_left_of_a_line() {
        let seed = 20_261_121;
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let bits: &[u8] = b"\"\\{}[],:0123456789-+.eEntru \t\r\x00\x1f\x7f\xc3\xa4";
        let (mut short, mut tried) = (0, 0);
        for round in 0..crate::properties::scaled(60_000) as usize {
            let mut line = LINES[round % LINES.len()].as_bytes().to_vec();
            for _ in 0..random.random_range(0..4) {
                let at = random.random_range(0..line.len());
                match random.random_range(0..4) {
                    0 => line[at] = bits[random.random_range(0..bits.len())],
                    1 => line.insert(at, bits[random.random_range(0..bits.len())]),
                    2 => drop(line.remove(at)),
                    _ => {
                        let to = random.random_range(at..line.len());
                        let piece = line[at..to].to_vec();
                        let into = random.random_range(0..line.len());
                        line.splice(into..into, piece);
                    }
                }
            }
            tried += 1;
            short += u32::from(agree(&line));
        }
        assert!(
            short > tried / 8,
            "seed {seed}: only {short} of {tried} took the short way"
        );
    }
}
