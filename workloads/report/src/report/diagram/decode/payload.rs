//! Decodes a payload without a schema: text, base64 inside JSON, MessagePack, protobuf, and length-prefixed records.
//!
//! A binary format is accepted only if it accounts for all of the bytes. The results have no control characters other
//! than white space.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use rmpv::ValueRef;

/// The maximum depth to which payloads nested in other payloads are decoded.
const DEEPEST: usize = 12;
/// The deepest nesting within one MessagePack value, as its decoder counts it.
const DEEPEST_MESSAGEPACK: usize = 32;
/// Protobuf allows larger field numbers, but they are rare, and other bytes often parse as one.
const LARGEST_FIELD: u64 = 2047;

/// How the records of a message are delimited.
struct Framing {
    /// The size of the length before each record.
    width: usize,
    length_of: fn(&[u8]) -> u64,
    /// The maximum number of unexplained bytes, such as a type and a count, before or after a record. A short length
    /// prefix matches by chance more often, so it allows fewer such bytes.
    longest_gap: usize,
}

#[rustfmt::skip]
const FRAMINGS: [Framing; 4] = [
    Framing { width: 8, length_of: big_endian, longest_gap: 16 },
    Framing { width: 8, length_of: little_endian, longest_gap: 1 },
    Framing { width: 4, length_of: big_endian, longest_gap: 1 },
    Framing { width: 4, length_of: little_endian, longest_gap: 1 },
];

/// A whole payload as text. `None` if its format is unknown.
pub(super) fn decode(bytes: &[u8]) -> Option<String> {
    structured(bytes, 0)
        .or_else(|| as_text(bytes).map(|text| expand_base64(text, 0)))
        .or_else(|| FRAMINGS.iter().find_map(|framing| framing.records(bytes)))
}

/// Bytes of an unknown format: escaped if much of them is text, and otherwise in hexadecimal.
pub(super) fn opaque(bytes: &[u8]) -> String {
    if bytes.iter().filter(|it| it.is_ascii_graphic()).count() * 2 > bytes.len() {
        return format!("b\"{}\"", bytes.escape_ascii());
    }
    let digits = bytes.iter().map(|byte| format!("{byte:02x}"));
    format!("0x{}", String::from_iter(digits))
}

fn as_text(bytes: &[u8]) -> Option<&str> {
    let is_binary = |it: char| it.is_control() && !matches!(it, '\t' | '\n' | '\r');
    str::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains(is_binary))
}

/// The bytes as JSON, MessagePack or protobuf.
fn structured(bytes: &[u8], depth: usize) -> Option<String> {
    match as_text(bytes) {
        _ if bytes.is_empty() || depth > DEEPEST => None,
        Some(text) if text.starts_with(['{', '[']) => Some(expand_base64(text, depth)),
        // Short text often parses as protobuf. But a leading line feed is more likely the tag of field 1.
        Some(text) if !text.starts_with('\n') => None,
        _ => messagepack(bytes, depth).or_else(|| protobuf(bytes, depth)),
    }
}

/// Decodes the bytes of one field, in a payload at nesting level `depth`. Returns `None` if their format is unknown.
fn readable_field(bytes: &[u8], depth: usize) -> Option<String> {
    structured(bytes, depth + 1).or_else(|| as_text(bytes).map(|text| format!("{text:?}")))
}

fn field(bytes: &[u8], depth: usize) -> String {
    readable_field(bytes, depth).unwrap_or_else(|| opaque(bytes))
}

/// Replaces each JSON string that holds base64 with `base64(…)` around its decoded contents.
pub(super) fn expand_base64(json: &str, depth: usize) -> String {
    // Split at every quote without tracking which pieces are strings. The text between two JSON strings contains
    // punctuation, so a piece that is valid base64 is always inside a string.
    let mut pieces = json.split('"').peekable();
    let mut text = pieces.next().unwrap_or_default().to_owned();
    while let Some(piece) = pieces.next() {
        let is_value = pieces.peek().is_some_and(|next| !next.starts_with(':'));
        match is_value.then(|| from_base64(piece, depth)).flatten() {
            Some(decoded) => text.extend(["base64(", &decoded, ")", pieces.next().unwrap_or_default()]),
            None => text.extend(["\"", piece]),
        }
    }
    text
}

fn from_base64(string: &str, depth: usize) -> Option<String> {
    // Some encoders of JSON escape these two characters.
    let string = string.replace("\\/", "/").replace("\\u003d", "=");
    let is_word = string
        .bytes()
        .skip(1)
        .all(|it| it.is_ascii_lowercase() || it == b'_');
    let is_number = string.bytes().all(|it| it.is_ascii_digit());
    if is_word || is_number || !string.len().is_multiple_of(4) && string.len() < 16 {
        return None;
    }
    let standard = string.trim_end_matches('=').replace('-', "+").replace('_', "/");
    let bytes = STANDARD_NO_PAD
        .decode(standard)
        .ok()
        .filter(|it| !it.is_empty())?;
    // A name or an id that merely looks like base64 decodes to random bytes, only half of which are ASCII. A much
    // higher share suggests real base64.
    let is_mostly_ascii =
        bytes.len() >= 12 && bytes.iter().filter(|it| it.is_ascii()).count() * 5 > bytes.len() * 4;
    readable_field(&bytes, depth)
        .or_else(|| (is_mostly_ascii || string.ends_with('=')).then(|| opaque(&bytes)))
}

/// Decodes the bytes as a sequence of MessagePack values. Almost any byte is a valid value, so the result is accepted
/// only if at least a third of the values are maps or arrays that look like records.
fn messagepack(mut bytes: &[u8], depth: usize) -> Option<String> {
    let mut values = Vec::new();
    while !bytes.is_empty() {
        values.push(rmpv::decode::read_value_ref_with_max_depth(&mut bytes, DEEPEST_MESSAGEPACK).ok()?);
    }
    let is_record = |value: &&ValueRef<'_>| match value {
        ValueRef::Map(entries) => matches!(entries[..], [(ValueRef::String(_), _), ..]),
        ValueRef::Array(items) => items.len() > 1,
        _ => false,
    };
    let is_plausible = values.iter().filter(is_record).count() * 3 >= values.len();
    is_plausible.then(|| join(values.iter().map(|it| messagepack_value(it, depth)), " "))
}

fn messagepack_value(value: &ValueRef<'_>, depth: usize) -> String {
    let text = |value| messagepack_value(value, depth);
    match value {
        // Older encoders store binary data as strings.
        ValueRef::String(string) => field(string.as_bytes(), depth),
        ValueRef::Binary(bytes) => field(bytes, depth),
        ValueRef::Ext(kind, bytes) => format!("ext({kind}, {})", opaque(bytes)),
        ValueRef::Array(items) => format!("[{}]", join(items.iter().map(text), ", ")),
        ValueRef::Map(entries) => {
            let entries = entries
                .iter()
                .map(|(key, value)| format!("{}: {}", text(key), text(value)));
            format!("{{{}}}", join(entries, ", "))
        }
        scalar => scalar.to_string(),
    }
}

/// Decodes the bytes as a protobuf message without a schema, showing field numbers in place of names.
pub(super) fn protobuf(mut bytes: &[u8], depth: usize) -> Option<String> {
    enum Wire<'a> {
        Number(u64),
        Bytes(&'a [u8]),
    }
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let tag = varint(&mut bytes).filter(|tag| (1..=LARGEST_FIELD).contains(&(tag >> 3)))?;
        let value = match tag & 7 {
            0 => Wire::Number(varint(&mut bytes)?),
            1 => Wire::Number(little_endian(bytes.split_off(..8)?)),
            2 => {
                let length = usize::try_from(varint(&mut bytes)?).ok()?;
                Wire::Bytes(bytes.split_off(..length)?)
            }
            5 => Wire::Number(little_endian(bytes.split_off(..4)?)),
            _ => return None,
        };
        fields.push((tag >> 3, value));
    }
    // The fields are decoded last, so that no time goes into a message that turns out to be malformed.
    let fields = fields.iter().map(|(number, value)| match value {
        Wire::Number(value) => format!("{number}: {value}"),
        Wire::Bytes(bytes) => format!("{number}: {}", field(bytes, depth)),
    });
    Some(format!("{{{}}}", join(fields, ", ")))
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let length = 1 + bytes.iter().take(10).position(|byte| byte & 0x80 == 0)?;
    let groups = bytes.split_off(..length)?.iter().rev();
    Some(groups.fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |value, byte| value << 8 | u64::from(*byte))
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |value, byte| value << 8 | u64::from(*byte))
}

impl Framing {
    /// Decodes `bytes` as a series of length-prefixed records, and shows the bytes between the records undecoded.
    /// Returns `None` if the bytes do not fit this framing.
    fn records(&self, mut bytes: &[u8]) -> Option<String> {
        let mut texts = Vec::new();
        let gaps = || 0..=self.longest_gap;
        // False lengths can announce the same bytes again and again, so limit how many are parsed.
        let mut parsable = 32 * bytes.len();
        while let Some((gap, (text, rest))) =
            gaps().find_map(|gap| Some((gap, self.record(bytes.get(gap..)?, &mut parsable)?)))
        {
            texts.extend((gap > 0).then(|| opaque(&bytes[..gap])));
            texts.push(text);
            bytes = rest;
        }
        if texts.is_empty() || bytes.len() > self.longest_gap {
            return None;
        }
        texts.extend((!bytes.is_empty()).then(|| opaque(bytes)));
        Some(texts.join(" "))
    }

    /// Decodes the length-prefixed record at the start of `bytes`. Returns its text and the remaining bytes.
    fn record<'a>(&self, bytes: &'a [u8], parsable: &mut usize) -> Option<(String, &'a [u8])> {
        let (prefix, rest) = bytes.split_at_checked(self.width)?;
        let (record, rest) = rest.split_at_checked(usize::try_from((self.length_of)(prefix)).ok()?)?;
        *parsable = parsable.checked_sub(record.len())?;
        Some((structured(record, 0)?, rest))
    }
}

fn join(texts: impl Iterator<Item = String>, separator: &str) -> String {
    Vec::from_iter(texts).join(separator)
}
