//! Searches a store's bytes for many values at once. A *spelling* is one byte sequence that can represent a value, such
//! as its decimal digits or their base64 form.

use std::collections::HashMap;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// Every spelling has at least this many bytes.
const PREFIX: usize = 4;
const FILTER_BITS: u32 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// Decimal digits, as they are or in hex or base64.
    Text,
    /// The low four bytes of an integer.
    LittleEndian,
    BigEndian,
}

impl Encoding {
    /// All encodings, starting with the one that is least likely to match by chance.
    pub const ALL: [Self; 3] = [Self::Text, Self::LittleEndian, Self::BigEndian];

    fn spellings(self, value: i64) -> Vec<Vec<u8>> {
        let text = value.to_string().into_bytes();
        let base64 = |shift: usize| {
            // Encode the digits at an offset of `shift` bytes within a base64 group, and keep only the characters that
            // do not depend on the neighbouring bytes.
            let whole = STANDARD.encode([&vec![0; shift][..], &text].concat());
            whole.as_bytes()[(shift * 8).div_ceil(6)..(shift + text.len()) * 8 / 6].to_vec()
        };
        match self {
            Self::Text => {
                let hex = text.iter().flat_map(|digit| [b'3', *digit]).collect();
                vec![base64(0), base64(1), base64(2), hex, text.clone()]
            }
            Self::LittleEndian => vec![(value as u32).to_le_bytes().to_vec()],
            Self::BigEndian => vec![(value as u32).to_be_bytes().to_vec()],
        }
    }
}

pub struct ValueMatcher {
    /// Indexed by hash: whether the first [`PREFIX`] bytes of some spelling have that hash. This cheap test rules out
    /// nearly all positions before `spellings` is consulted.
    filter: Vec<bool>,
    /// The values and their spellings, by prefix.
    spellings: HashMap<u32, Vec<(i64, Vec<u8>)>>,
}

impl ValueMatcher {
    pub fn new(values: impl IntoIterator<Item = i64>, encoding: Encoding) -> Self {
        let mut search = Self {
            filter: vec![false; 1 << FILTER_BITS],
            spellings: HashMap::new(),
        };
        for value in values {
            for spelling in encoding.spellings(value) {
                let prefix = u32::from_be_bytes(*spelling.first_chunk().expect("a searchable value"));
                search.filter[hash(prefix)] = true;
                let known = search.spellings.entry(prefix).or_default();
                if !known.iter().any(|it| (it.0, &it.1) == (value, &spelling)) {
                    known.push((value, spelling));
                }
            }
        }
        search
    }

    /// Each value in `bytes`, and where it is.
    pub fn find(&self, bytes: &[u8]) -> Vec<(i64, Range<usize>)> {
        let (mut found, mut prefix, mut end) = (Vec::new(), 0_u32, 0);
        for byte in bytes {
            (prefix, end) = (prefix << 8 | u32::from(*byte), end + 1);
            if !self.filter[hash(prefix)] || end < PREFIX {
                continue;
            }
            let start = end - PREFIX;
            for (value, spelling) in self.spellings.get(&prefix).into_iter().flatten() {
                if bytes[start..].starts_with(spelling) {
                    found.push((*value, start..start + spelling.len()));
                }
            }
        }
        found
    }
}

fn hash(prefix: u32) -> usize {
    (prefix.wrapping_mul(0x9e37_79b1) >> (u32::BITS - FILTER_BITS)) as usize
}
