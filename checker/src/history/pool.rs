//! Interned values, so that operations need no allocations of their own.

use std::hash::BuildHasher;
use std::hash::Hash;

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;

use super::Value;
use super::packed::{Packed, Packer};

/// A value in eight bytes. Small integers and pairs of smaller ones are inline; other values refer to a [`Pool`].
///
/// Words of one pool are equal exactly when their values are, except for pairs and transaction steps, which are not
/// interned. Compare those by their parts, or after [`Pool::settled`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Word(u64);

/// The decoded contents of a [`Word`].
pub(crate) enum Parts<'a> {
    /// A small integer.
    Int(i64),
    /// Two values, as in the argument of a cas.
    Pair(Word, Word),
    /// The steps of a transaction.
    Packed(Packed<'a>),
    /// Any other value.
    Shared(&'a Value),
}

impl Word {
    /// `Value::Nil` in every pool.
    pub(crate) const NIL: Word = Word(0);
    /// No value at all: a missing field.
    pub(crate) const ABSENT: Word = Word(u64::MAX << 2 | PAIR);

    /// The word of an integer, if it is small enough to be stored inline.
    #[inline]
    pub(crate) fn small(number: i64) -> Option<Word> {
        let shifted = number.wrapping_shl(1);
        (shifted >> 1 == number).then_some(Word(shifted as u64 | 1))
    }

    /// The word of a pair of integers, if both are small enough to be stored inline together.
    #[inline]
    pub(crate) fn pair(first: Word, second: Word) -> Option<Word> {
        let half = |word: Word| word.as_small().filter(|number| number >> HALF == 0);
        let (first, second) = (half(first)?, half(second)?);
        Some(Word((second as u64) << (HALF + 3) | (first as u64) << 3 | OWN))
    }

    /// The value, if it is an inline non-negative integer.
    #[inline]
    pub(crate) fn as_small(self) -> Option<usize> {
        let number = self.0 as i64 >> 1;
        (self.0 & 1 == 1 && number >= 0).then_some(number as usize)
    }

    /// Whether the word is a pair or [`Word::ABSENT`]. Equal pairs may have different words.
    #[inline]
    pub(crate) fn is_pair(self) -> bool {
        self.0 & 0b11 == PAIR
    }

    /// Where its value starts in [`Pool::packed`], if it stands for the steps of a transaction.
    #[inline]
    pub(crate) fn as_packed(self) -> Option<usize> {
        (self.0 & (PACKED | 0b11) == PACKED).then_some(((self.0 & !PACKED) >> 2) as usize)
    }

    /// `None` for [`Word::ABSENT`].
    pub(crate) fn present(self) -> Option<Word> {
        (self != Word::ABSENT).then_some(self)
    }
}

/// The tag of a pair, in the low two bits. Tag 0 marks an index into the interned values.
const PAIR: u64 = 0b10;
/// The tag of an inline pair, in the low three bits. [`Word::ABSENT`] has this tag with all other bits set. Without
/// the third bit, the word is an index into the pool's pairs.
const OWN: u64 = 0b110;
/// Marks a word with tag 0 as an offset into the packed values, instead of an index into the interned ones.
const PACKED: u64 = 1 << 63;
/// The number of bits for each half of an inline pair. One bit of the word is unused.
const HALF: u32 = 30;
/// The approximate size of a lookup table entry, in bytes.
const PLACE: usize = 8;

/// The values of a history that do not fit in a [`Word`].
#[derive(Clone, Debug)]
pub(crate) struct Pool {
    values: Vec<Value>,
    places: HashTable<u32>,
    pairs: Vec<(Word, Word)>,
    packed: Packer,
    packed_count: usize,
    /// The approximate size of `values`, in bytes.
    bytes: usize,
}

impl Default for Pool {
    fn default() -> Self {
        let mut pool = Pool {
            values: Vec::new(),
            places: HashTable::new(),
            pairs: Vec::new(),
            packed: Packer::default(),
            packed_count: 0,
            bytes: 0,
        };
        assert_eq!(pool.add(Value::Nil), Word::NIL);
        pool
    }
}

impl Pool {
    /// The word of a value, adding it if it is new.
    pub(crate) fn add(&mut self, value: Value) -> Word {
        match value {
            Value::Int(number) if Word::small(number).is_some() => Word::small(number).expect("just asked"),
            Value::List(elements) if elements.len() == 2 => {
                let [first, second] = <[Value; 2]>::try_from(elements).expect("two elements");
                let (first, second) = (self.add(first), self.add(second));
                self.add_pair(first, second)
            }
            other => self.share(other),
        }
    }

    /// The word of the value of an event with function `f`. The steps of a transaction are packed.
    pub(crate) fn add_for(&mut self, f: &str, value: Value) -> Word {
        let is_step = |step: &Value| matches!(step.as_list(), Some([Value::Str(_), ..]));
        match value.as_list() {
            Some(steps @ [_, ..]) if has_steps(f) && steps.iter().all(is_step) => {
                let word = self.next_packed();
                self.packed.value(&value);
                word
            }
            _ => self.add(value),
        }
    }

    /// The word of a key. Equal keys get equal words.
    pub(crate) fn add_key(&mut self, key: Option<Value>) -> Word {
        let word = key.map(|key| self.add(key));
        word.map_or(Word::ABSENT, |word| self.settled(word))
    }

    /// The word of the steps of a transaction.
    pub(crate) fn add_packed(&mut self, steps: Packed<'_>) -> Word {
        let word = self.next_packed();
        self.packed.copy(steps);
        word
    }

    fn next_packed(&mut self) -> Word {
        self.packed_count += 1;
        Word((self.packed.end() as u64) << 2 | PACKED)
    }

    /// The steps of all transactions.
    pub(crate) fn packed(&self) -> &Packer {
        &self.packed
    }

    /// Interns a string, allocating only if it is new. `hash` must come from [`hash_text`].
    pub(crate) fn add_hashed_text(&mut self, text: &str, hash: u64) -> Word {
        match self
            .places
            .find(hash, |&place| self.values[place as usize].as_str() == Some(text))
        {
            Some(&place) => Word(u64::from(place) << 2),
            None => self.insert(hash, Value::Str(text.into())),
        }
    }

    /// The word of a value, if it is in the pool and every equal value has the same word.
    pub(crate) fn find(&self, value: &Value) -> Option<Word> {
        match value {
            Value::Int(number) if Word::small(*number).is_some() => Word::small(*number),
            Value::List(elements) if elements.len() == 2 => None,
            other => {
                let found = self
                    .places
                    .find(hash(other), |&place| self.values[place as usize] == *other);
                found.map(|&place| Word(u64::from(place) << 2))
            }
        }
    }

    /// The word of a list of two.
    pub(crate) fn add_pair(&mut self, first: Word, second: Word) -> Word {
        if let Some(own) = Word::pair(first, second) {
            return own;
        }
        self.pairs.push((first, second));
        Word((self.pairs.len() as u64 - 1) << 3 | PAIR)
    }

    /// Decodes a word, which must not be [`Word::ABSENT`].
    pub(crate) fn parts(&self, word: Word) -> Parts<'_> {
        match self.pair(word) {
            Some((first, second)) => Parts::Pair(first, second),
            None if word.0 & 1 == 1 => Parts::Int(word.0 as i64 >> 1),
            None => match word.as_packed() {
                Some(offset) => Parts::Packed(self.packed.get(offset)),
                None => Parts::Shared(&self.values[(word.0 >> 2) as usize]),
            },
        }
    }

    /// The two halves of a pair, or `None` for other words. The word must not be [`Word::ABSENT`].
    #[inline]
    pub(crate) fn pair(&self, word: Word) -> Option<(Word, Word)> {
        let own = |number: u64| Word((number & ((1 << HALF) - 1)) << 1 | 1);
        match word.0 & 0b111 {
            OWN => Some((own(word.0 >> 3), own(word.0 >> (HALF + 3)))),
            PAIR => Some(self.pairs[(word.0 >> 3) as usize]),
            _ => None,
        }
    }

    /// The value itself.
    pub(crate) fn value(&self, word: Word) -> Value {
        match self.parts(word) {
            Parts::Int(number) => Value::Int(number),
            Parts::Pair(first, second) => Value::List(vec![self.value(first), self.value(second)]),
            Parts::Packed(steps) => steps.to_value(),
            Parts::Shared(value) => value.clone(),
        }
    }

    /// The string, if the word is one.
    pub(crate) fn text(&self, word: Word) -> Option<&str> {
        match self.parts(word) {
            Parts::Shared(value) => value.as_str(),
            Parts::Int(_) | Parts::Pair(..) | Parts::Packed(_) => None,
        }
    }

    /// The canonical word for a value, so that equal values have equal words. Interns pairs and transaction steps,
    /// and returns other words unchanged.
    #[inline]
    pub(crate) fn settled(&mut self, word: Word) -> Word {
        if !word.is_pair() && word.as_packed().is_none() {
            return word;
        }
        let value = self.value(word);
        self.share(value)
    }

    /// The number of values in the pool.
    pub(crate) fn len(&self) -> usize {
        self.values.len() + self.pairs.len() + self.packed_count
    }

    /// The approximate size of the pool, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
            + self.packed.end()
            + self.values.len() * PLACE
            + self.pairs.len() * size_of::<(Word, Word)>()
    }

    /// Copies a value from another pool and returns its word in this one. Settled words stay settled.
    pub(crate) fn carry(&mut self, from: &Pool, word: Word) -> Word {
        if word == Word::ABSENT || word.0 & 1 == 1 {
            return word;
        }
        match from.parts(word) {
            Parts::Int(_) => word,
            Parts::Pair(first, second) => {
                let (first, second) = (self.carry(from, first), self.carry(from, second));
                self.add_pair(first, second)
            }
            Parts::Packed(steps) => self.add_packed(steps),
            Parts::Shared(value) => self.share(value.clone()),
        }
    }

    fn share(&mut self, value: Value) -> Word {
        let hash = hash(&value);
        match self
            .places
            .find(hash, |&place| self.values[place as usize] == value)
        {
            Some(&place) => Word(u64::from(place) << 2),
            None => self.insert(hash, value),
        }
    }

    fn insert(&mut self, at: u64, value: Value) -> Word {
        let place = u32::try_from(self.values.len()).expect("a history has fewer than 2^32 different values");
        self.bytes += value.bytes();
        self.values.push(value);
        let values = &self.values;
        self.places
            .insert_unique(at, place, |&place| hash(&values[place as usize]));
        Word(u64::from(place) << 2)
    }
}

fn hash(value: &Value) -> u64 {
    match value {
        Value::Str(text) => hash_text(text),
        other => FxBuildHasher.hash_one(other),
    }
}

/// Whether a function's value may be a list of steps: a transaction, a send or poll of a log, or a scan's entries.
#[inline]
pub(crate) fn has_steps(f: &str) -> bool {
    matches!(f, "txn" | "send" | "poll") || is_scan(f)
}

#[inline]
pub(crate) fn is_scan(f: &str) -> bool {
    matches!(f, "scan" | "range")
}

/// The hash by which a pool looks up a string.
pub(crate) fn hash_text(text: &str) -> u64 {
    FxBuildHasher.hash_one(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pairs round-trip, whether inline or not, and also after being copied to another pool.
    #[test]
    fn pairs_are_what_they_were_made_of() {
        let most = (1 << HALF) - 1;
        let numbers = [0, 1, 5, most, most + 1, -1, i64::MIN >> 1, i64::MAX >> 1];
        let mut pool = Pool::default();
        let mut words: Vec<Word> = numbers.into_iter().filter_map(Word::small).collect();
        words.extend([
            Word::NIL,
            pool.add(Value::from("text")),
            pool.add(Value::Int(i64::MAX)),
        ]);
        let mut all = Vec::new();
        for &first in &words {
            for &second in &words {
                let pair = pool.add_pair(first, second);
                assert!(pair.is_pair() && pair != Word::ABSENT, "{first:?} and {second:?}");
                assert_eq!(pool.pair(pair), Some((first, second)));
                assert_eq!(pair.as_small(), None);
                all.push(pair);
            }
        }
        assert!(words.iter().all(|word| pool.pair(*word).is_none()));
        let own = all.iter().filter(|pair| pair.0 & 0b111 == OWN).count();
        assert_eq!(own, 16, "of four numbers that are small enough");
        let mut other = Pool::default();
        for pair in all {
            let carried = other.carry(&pool, pair);
            assert_eq!(other.value(carried), pool.value(pair));
            let (one, two) = (pool.settled(pair), pool.add(pool.value(pair)));
            assert_eq!(pool.settled(two), one, "equal pairs settle alike");
        }
    }
}
