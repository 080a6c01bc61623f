//! Splits a row of CSV into cells (RFC 4180, with any of the usual separators).

use std::borrow::Cow;

use crate::history::Flaw;

const MOST_COLUMNS: usize = 4096;

/// The length of a row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub(super) bytes: usize,
    pub(super) lines: u32,
}

/// Replaces `cells` with those of the row that `text` begins with. A cell that begins with a quote may span several
/// lines. One that begins with a bracket extends to the matching bracket. Returns `None` if a quote is not closed.
pub(super) fn split<'t>(
    text: &'t str,
    separator: u8,
    cells: &mut Vec<Cow<'t, str>>,
) -> Result<Option<Extent>, Flaw> {
    let bytes = text.as_bytes();
    cells.clear();
    let mut at = 0;
    let mut lines = 1;
    loop {
        while bytes.get(at) == Some(&b' ') {
            at += 1;
        }
        let rest = &text[at..];
        let length = if let Some(b'"' | b'[' | b'{' | b'(' | b'#') = bytes.get(at) {
            let Some((cell, length)) = enclosed(rest, separator) else {
                return Ok(None);
            };
            lines += rest[..length].bytes().filter(|&byte| byte == b'\n').count() as u32;
            cells.push(cell);
            length
        } else {
            let length = rest.bytes().position(|byte| byte == separator || byte == b'\n');
            let cell = &rest[..length.unwrap_or(rest.len())];
            cells.push(Cow::Borrowed(trimmed(cell)));
            cell.len()
        };
        at += length + 1;
        if bytes.get(at - 1) != Some(&separator) {
            let bytes = at.min(bytes.len());
            return Ok(Some(Extent { bytes, lines }));
        }
        if cells.len() == MOST_COLUMNS {
            return Err(Flaw::TooMuch("the row exceeds the limit of 4,096 columns"));
        }
    }
}

#[inline(always)]
fn trimmed(cell: &str) -> &str {
    match cell.as_bytes() {
        [] => cell,
        [only] if only.is_ascii_graphic() => cell,
        [first, .., last] if first.is_ascii_graphic() && last.is_ascii_graphic() => cell,
        _ => cell.trim(),
    }
}

/// The cell that `text` begins with, which may have quotes and brackets, and its length there.
fn enclosed(text: &str, separator: u8) -> Option<(Cow<'_, str>, usize)> {
    let bytes = text.as_bytes();
    let ends_at = |at: usize| {
        bytes
            .get(at)
            .is_none_or(|&byte| byte == separator || byte == b'\n')
    };
    if bytes[0] == b'"' {
        let close = 1 + memchr::memchr(b'"', &bytes[1..])?;
        if ends_at(close + 1) {
            return Some((Cow::Borrowed(trimmed(&text[1..close])), close + 1));
        }
    }
    let mut cell = Vec::new();
    let mut at = 0;
    let mut brackets = 0_usize;
    while let Some(&byte) = bytes
        .get(at)
        .filter(|&&byte| byte != b'\n' && (byte != separator || brackets > 0))
    {
        at += 1;
        match byte {
            b'"' if cell.is_empty() => at += unquote(&bytes[at..], &mut cell)?,
            b' ' if cell.is_empty() => {}
            b'[' | b'{' | b'(' if cell.is_empty() || cell == b"#" || brackets > 0 => {
                brackets += 1;
                cell.push(byte);
            }
            b']' | b'}' | b')' => {
                brackets = brackets.saturating_sub(1);
                cell.push(byte);
            }
            _ => cell.push(byte),
        }
    }
    let cell = String::from_utf8(cell).expect("only ASCII was removed");
    Some((Cow::Owned(cell.trim().to_owned()), at))
}

/// Appends the text up to the closing quote to `cell`, and returns its length with that quote.
fn unquote(text: &[u8], cell: &mut Vec<u8>) -> Option<usize> {
    let mut at = 0;
    loop {
        let quote = at + memchr::memchr(b'"', &text[at..])?;
        cell.extend_from_slice(&text[at..quote]);
        if text.get(quote + 1) != Some(&b'"') {
            return Some(quote + 1);
        }
        cell.push(b'"');
        at = quote + 2;
    }
}
