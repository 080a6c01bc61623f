//! Values packed into bytes, for transactions: as trees of [`Value`]s they take twenty times the memory.
//!
//! Each value has exactly one encoding. So equal values have equal bytes, and one list is a prefix of another
//! exactly if its elements' bytes are. The first byte is a small number or a tag. For a string, list or map, the
//! element count and the size in bytes follow (one byte each, or four with [`LONG`]), so that it can be skipped
//! without being read.

use std::hash::{BuildHasher, Hash, Hasher};

use itertools::Itertools;
use rustc_hash::FxBuildHasher;

use super::value::{Real, Value};

/// Numbers below this are encoded as a single byte.
const SMALL: u8 = 0xe0;
const NIL: u8 = 0xe0;
const FALSE: u8 = 0xe1;
const TRUE: u8 = 0xe2;
/// The first of the tags that stand for [`NAMES`].
const NAME: u8 = 0xe3;
const INT16: u8 = 0xe6;
const INT32: u8 = 0xe7;
const INT64: u8 = 0xe8;
const FLOAT: u8 = 0xe9;
const STR: u8 = 0xf0;
const BIG: u8 = 0xf2;
const LIST: u8 = 0xf4;
const MAP: u8 = 0xf6;
/// Added to the tags `STR`, `BIG`, `LIST` and `MAP` if the size does not fit in one byte.
const LONG: u8 = 1;
/// The size in bytes of a tag with its count and size fields.
const SHORT_HEAD: usize = 3;
const LONG_HEAD: usize = 9;

/// The functions of a transaction's steps.
const NAMES: [&str; 3] = ["r", "w", "append"];

/// Packed values, one after another.
#[derive(Clone, Debug, Default)]
pub(crate) struct Packer(Vec<u8>);

impl Packer {
    /// A packer that holds one value, at offset 0.
    pub(crate) fn of(value: &Value) -> Packer {
        let mut packer = Packer::default();
        packer.value(value);
        packer
    }

    /// The offset of the next value.
    #[inline]
    pub(crate) fn end(&self) -> usize {
        self.0.len()
    }

    /// False if no value contains this string, which must not be among [`NAMES`].
    pub(crate) fn may_hold(&self, text: &str) -> bool {
        memchr::memmem::find(&self.0, text.as_bytes()).is_some()
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// The value that starts at an offset.
    #[inline(always)]
    pub(crate) fn get(&self, offset: usize) -> Packed<'_> {
        let bytes = &self.0[offset..];
        Packed(&bytes[..size(bytes)])
    }

    /// The `len` values that it holds, as the elements of a list.
    #[inline]
    pub(crate) fn elements(&self, len: usize) -> Elements<'_> {
        Elements { bytes: &self.0, len }
    }

    #[inline]
    pub(crate) fn copy(&mut self, value: Packed<'_>) {
        self.0.extend_from_slice(value.0);
    }

    #[inline]
    pub(crate) fn nil(&mut self) {
        self.0.push(NIL);
    }

    #[inline]
    pub(crate) fn int(&mut self, number: i64) {
        if (0..i64::from(SMALL)).contains(&number) {
            self.0.push(number as u8);
        } else if let Ok(number) = i16::try_from(number) {
            self.tagged(INT16, number.to_le_bytes());
        } else if let Ok(number) = i32::try_from(number) {
            self.tagged(INT32, number.to_le_bytes());
        } else {
            self.tagged(INT64, number.to_le_bytes());
        }
    }

    #[inline]
    pub(crate) fn text(&mut self, text: &str) {
        match NAMES.iter().position(|&name| name == text) {
            Some(at) => self.0.push(NAME + at as u8),
            None => self.string(STR, text),
        }
    }

    /// Starts a list. Its elements follow, and then [`Packer::close`] with the offset that this returns.
    #[inline]
    pub(crate) fn open_list(&mut self) -> usize {
        self.open(LIST)
    }

    /// Starts a map. Its keys and values follow alternately, sorted by key, and each counts as an element.
    #[inline]
    pub(crate) fn open_map(&mut self) -> usize {
        self.open(MAP)
    }

    /// Ends what was opened at `start`, after `count` elements.
    #[inline]
    pub(crate) fn close(&mut self, start: usize, count: usize) {
        let size = self.0.len() - start - SHORT_HEAD;
        match u8::try_from(size) {
            Ok(size) => self.0[start + 1..start + SHORT_HEAD].copy_from_slice(&[count as u8, size]),
            Err(_) => self.close_long(start, count, size),
        }
    }

    fn close_long(&mut self, start: usize, count: usize, size: usize) {
        let four = |number| u32::try_from(number).expect("a value is smaller than 4 GiB");
        let head = [four(count).to_le_bytes(), four(size).to_le_bytes()];
        self.0[start] += LONG;
        self.0
            .splice(start + 1..start + SHORT_HEAD, head.as_flattened().iter().copied());
    }

    pub(crate) fn value(&mut self, value: &Value) {
        match value {
            Value::Nil => self.nil(),
            Value::Bool(truth) => self.0.push(if *truth { TRUE } else { FALSE }),
            Value::Int(number) => self.int(*number),
            Value::Float(number) => self.tagged(FLOAT, number.bits().to_le_bytes()),
            Value::Big(digits) => self.string(BIG, digits),
            Value::Str(text) => self.text(text),
            Value::List(elements) => {
                let start = self.open(LIST);
                elements.iter().for_each(|element| self.value(element));
                self.close(start, elements.len());
            }
            Value::Map(entries) => {
                let start = self.open(MAP);
                for (key, value) in entries {
                    self.value(key);
                    self.value(value);
                }
                self.close(start, 2 * entries.len());
            }
        }
    }

    #[inline]
    fn open(&mut self, tag: u8) -> usize {
        let start = self.0.len();
        self.0.extend_from_slice(&[tag, 0, 0]);
        start
    }

    #[inline]
    fn tagged<const N: usize>(&mut self, tag: u8, bytes: [u8; N]) {
        self.0.push(tag);
        self.0.extend_from_slice(&bytes);
    }

    fn string(&mut self, tag: u8, text: &str) {
        let start = self.open(tag);
        self.0.extend_from_slice(text.as_bytes());
        self.close(start, 0);
    }
}

/// The size of the value that these bytes start with.
#[inline(always)]
fn size(bytes: &[u8]) -> usize {
    match bytes[0] {
        ..INT16 => 1,
        INT16 => 3,
        INT32 => 5,
        INT64 | FLOAT => 9,
        tag if tag & LONG == 0 => SHORT_HEAD + usize::from(bytes[2]),
        _ => LONG_HEAD + u32::from_le_bytes(array(&bytes[5..])) as usize,
    }
}

#[inline]
fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    *bytes.first_chunk().expect("the tag says how many bytes follow")
}

/// One packed value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Packed<'a>(&'a [u8]);

impl<'a> Packed<'a> {
    #[inline]
    pub(crate) fn is_nil(self) -> bool {
        self.0[0] == NIL
    }

    #[inline]
    pub(crate) fn as_str(self) -> Option<&'a str> {
        match self.0[0] {
            tag @ NAME..INT16 => Some(NAMES[usize::from(tag - NAME)]),
            tag if tag & !LONG == STR => Some(self.string()),
            _ => None,
        }
    }

    /// The elements, if it is a list.
    #[inline]
    pub(crate) fn elements(self) -> Option<Elements<'a>> {
        (self.0[0] & !LONG == LIST).then(|| self.content())
    }

    /// The keys with their values, if it is a map.
    #[inline]
    pub(crate) fn entries(self) -> Option<impl Iterator<Item = (Packed<'a>, Packed<'a>)>> {
        let mut parts = (self.0[0] & !LONG == MAP).then(|| self.content().iter())?;
        Some(std::iter::from_fn(move || parts.next().zip(parts.next())))
    }

    #[inline]
    pub(crate) fn as_int(self) -> Option<i64> {
        let rest = &self.0[1..];
        match self.0[0] {
            tag @ ..SMALL => Some(tag.into()),
            INT16 => Some(i16::from_le_bytes(array(rest)).into()),
            INT32 => Some(i32::from_le_bytes(array(rest)).into()),
            INT64 => Some(i64::from_le_bytes(array(rest))),
            _ => None,
        }
    }

    /// Whether the value is short enough for its [fingerprint](Packed::fingerprint) to be unique.
    #[inline]
    pub(crate) fn is_short(self) -> bool {
        self.0.len() < size_of::<u64>()
    }

    /// The bytes of a short value, or a hash of a longer one. Most numbers keep their sort order.
    #[inline]
    pub(crate) fn fingerprint(self) -> u64 {
        match self.is_short() {
            true => self.0.iter().rfold(0, |high, &byte| high << 8 | u64::from(byte)),
            false => FxBuildHasher.hash_one(self) | 1 << 63,
        }
    }

    /// The byte offset of this value within `whole`, which must contain it.
    #[inline]
    pub(crate) fn offset_in(self, whole: Packed<'_>) -> usize {
        self.0.as_ptr().addr() - whole.0.as_ptr().addr()
    }

    pub(crate) fn to_value(self) -> Value {
        let (tag, rest) = (self.0[0], &self.0[1..]);
        match tag {
            ..SMALL | INT16 | INT32 | INT64 => self.as_int().into(),
            NIL => Value::Nil,
            FALSE | TRUE => Value::Bool(tag == TRUE),
            NAME..INT16 => NAMES[usize::from(tag - NAME)].into(),
            FLOAT => Value::Float(Real(f64::from_le_bytes(array(rest)))),
            _ => match tag & !LONG {
                STR => self.string().into(),
                BIG => Value::Big(self.string().into()),
                LIST => Value::List(self.content().iter().map(Packed::to_value).collect()),
                _ => Value::Map(self.content().iter().map(Packed::to_value).tuples().collect()),
            },
        }
    }

    /// What follows the head of a string, list or map.
    #[inline]
    fn content(self) -> Elements<'a> {
        let (len, head) = match self.0[0] & LONG {
            0 => (usize::from(self.0[1]), SHORT_HEAD),
            _ => (u32::from_le_bytes(array(&self.0[1..])) as usize, LONG_HEAD),
        };
        let bytes = &self.0[head..];
        Elements { bytes, len }
    }

    fn string(self) -> &'a str {
        std::str::from_utf8(self.content().bytes).expect("it was packed from a string")
    }
}

impl PartialEq for Packed<'_> {
    /// Most values are a few bytes long, for which a call of `memcmp` costs more than a loop.
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match self.0.len() {
            len if len != other.0.len() => false,
            ..=5 => self.0.iter().zip(other.0).all(|(one, two)| one == two),
            _ => self.0 == other.0,
        }
    }
}

impl Eq for Packed<'_> {}

impl Hash for Packed<'_> {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(self.0);
    }
}

/// The elements of a packed list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Elements<'a> {
    bytes: &'a [u8],
    len: usize,
}

impl<'a> Elements<'a> {
    pub(crate) const NONE: Elements<'static> = Elements { bytes: &[], len: 0 };

    #[inline]
    pub(crate) fn len(self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn iter(self) -> impl ExactSizeIterator<Item = Packed<'a>> {
        let mut rest = self.bytes;
        (0..self.len).map(move |_| {
            let (element, after) = rest.split_at(size(rest));
            rest = after;
            Packed(element)
        })
    }

    /// The first `count` elements, and the others.
    #[inline]
    pub(crate) fn split_at(self, count: usize) -> (Elements<'a>, Elements<'a>) {
        let size = match self.bytes.len() == self.len {
            true => count,
            false => self.iter().take(count).map(|element| element.0.len()).sum(),
        };
        let (first, rest) = self.bytes.split_at(size);
        let part = |bytes, len| Elements { bytes, len };
        (part(first, count), part(rest, self.len - count))
    }

    /// The elements after `prefix`, if they start with it.
    #[inline]
    pub(crate) fn strip_prefix(self, prefix: Elements<'_>) -> Option<Elements<'a>> {
        let bytes = self.bytes.strip_prefix(prefix.bytes)?;
        let len = self.len - prefix.len;
        Some(Elements { bytes, len })
    }

    #[inline]
    pub(crate) fn last(self) -> Option<Packed<'a>> {
        Some(Packed(self.split_at(self.len.checked_sub(1)?).1.bytes))
    }

    /// The result of `find` for the last element that has one.
    #[inline]
    pub(crate) fn rfind_map<T>(self, find: impl Fn(Packed<'a>) -> Option<T>) -> Option<T> {
        find(self.last()?).or_else(|| self.iter().filter_map(&find).last())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples() -> Vec<Value> {
        let numbers = [0, 223, 224, -1, 32_767, 32_768, 1 << 31, i64::MIN, i64::MAX];
        let mut all: Vec<Value> = numbers.into_iter().map(Value::Int).collect();
        all.extend(["", "r", "w", "append", "read", "ü"].map(Value::from));
        all.extend([255, 256].map(|len| Value::from("x".repeat(len))));
        all.extend([0, 1, 255, 256].map(|len| Value::List(vec![Value::Nil; len])));
        all.extend([Value::Nil, true.into(), false.into(), u64::MAX.into()]);
        all.extend([0.0, 1.5, f64::NAN].map(|number| Value::Float(Real(number))));
        all.push(Value::map(all.iter().map(|value| (value.clone(), value.clone()))));
        all.push(Value::List(all.clone()));
        all
    }

    #[test]
    fn values_unpack_to_themselves_and_differ_where_their_bytes_do() {
        let all = samples();
        let packed: Vec<Packer> = all.iter().map(Packer::of).collect();
        for (value, packer) in all.iter().zip(&packed) {
            assert_eq!(packer.get(0).to_value(), *value);
            assert_eq!(packer.get(0).as_str(), value.as_str());
            let equal = packed.iter().filter(|other| other.get(0) == packer.get(0));
            assert_eq!(equal.count(), 1, "{value}");
            let alike = packed
                .iter()
                .filter(|other| other.get(0).fingerprint() == packer.get(0).fingerprint());
            assert_eq!(alike.count(), 1, "{value}");
        }
    }

    #[test]
    fn lists_split_between_any_two_elements() {
        for all in [samples(), (0..9).map(Value::Int).collect()] {
            let packer = Packer::of(&Value::List(all.clone()));
            let elements = packer.get(0).elements().expect("a list");
            for count in 0..=all.len() {
                let (first, rest) = elements.split_at(count);
                assert_eq!(first.last().map(Packed::to_value).as_ref(), all[..count].last());
                assert_eq!(elements.strip_prefix(first), Some(rest));
                assert_eq!(first.strip_prefix(elements).is_some(), count == all.len());
            }
        }
    }
}
