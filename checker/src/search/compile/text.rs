//! Append-only strings, identified by their length and a rolling hash.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::search::problem::StateId;

/// Two polynomial hashes modulo the prime 2^61 - 1, with different bases. Different strings of equal length collide
/// with a probability of about length / 2^122.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TextHash {
    length: u64,
    hash: [u64; 2],
}

const PRIME: u64 = (1 << 61) - 1;
/// Digits of pi and e ("nothing up my sleeve" numbers).
const BASES: [u64; 2] = [314_159_265_358_979_323, 271_828_182_845_904_523];

/// A piece of text to append, with the powers of the bases that its length needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    hash: TextHash,
    powers: [u64; 2],
}

fn multiply(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    let folded = (product as u64 & PRIME) + (product >> 61) as u64;
    if folded >= PRIME { folded - PRIME } else { folded }
}

fn add(a: u64, b: u64) -> u64 {
    let sum = a + b;
    if sum >= PRIME { sum - PRIME } else { sum }
}

impl TextHash {
    pub(crate) const EMPTY: TextHash = TextHash {
        length: 0,
        hash: [0; 2],
    };

    pub(crate) fn of(text: &str) -> TextHash {
        TextHash::EMPTY.then(text.bytes())
    }

    pub(crate) fn length(self) -> u64 {
        self.length
    }

    /// The hash of this string followed by `bytes`.
    pub(crate) fn then(mut self, bytes: impl Iterator<Item = u8>) -> TextHash {
        for byte in bytes {
            for (hash, base) in self.hash.iter_mut().zip(BASES) {
                *hash = add(multiply(*hash, base), u64::from(byte) + 1);
            }
            self.length += 1;
        }
        self
    }

    /// The hash of the last `length` bytes of this string, given the hash of the prefix before them.
    pub(crate) fn after(self, before: TextHash, length: usize) -> TextHash {
        let mut hash = self.hash;
        for ((hash, first), base) in hash.iter_mut().zip(before.hash).zip(BASES) {
            let power = (0..length).fold(1, |power, _| multiply(power, base));
            *hash = add(*hash, PRIME - multiply(first, power));
        }
        TextHash {
            length: length as u64,
            hash,
        }
    }

    /// The hash of this string followed by `piece`.
    pub(crate) fn append(self, piece: &Piece) -> TextHash {
        let mut hash = self.hash;
        for ((hash, power), more) in hash.iter_mut().zip(piece.powers).zip(piece.hash.hash) {
            *hash = add(multiply(*hash, power), more);
        }
        TextHash {
            length: self.length + piece.hash.length,
            hash,
        }
    }
}

impl Piece {
    /// The hash of the piece alone.
    pub(crate) fn hash(&self) -> TextHash {
        self.hash
    }

    pub(crate) fn of(text: &str) -> Piece {
        let mut powers = [1; 2];
        for (power, base) in powers.iter_mut().zip(BASES) {
            for _ in 0..text.len() {
                *power = multiply(*power, base);
            }
        }
        Piece {
            hash: TextHash::of(text),
            powers,
        }
    }
}

/// Maps between the string states of a subhistory and their hashes.
#[derive(Debug, Default)]
pub(crate) struct Texts {
    states: FxHashMap<TextHash, StateId>,
    hashes: FxHashMap<StateId, TextHash>,
}

impl Texts {
    pub(crate) fn insert(&mut self, hash: TextHash, state: StateId) {
        self.states.insert(hash, state);
        self.hashes.insert(state, hash);
    }

    /// Registers a state that is not a string, such as nil. An append treats it as the string with this hash, but never
    /// produces it.
    pub(crate) fn name(&mut self, state: StateId, hash: TextHash) {
        self.hashes.insert(state, hash);
    }

    pub(crate) fn state(&self, hash: TextHash) -> Option<StateId> {
        self.states.get(&hash).copied()
    }

    pub(crate) fn hash(&self, state: StateId) -> Option<TextHash> {
        self.hashes.get(&state).copied()
    }
}

/// The longest observed string, with its prefix hashes. In an append-only key nearly every other string is a prefix
/// of it, and so need not be hashed again.
#[derive(Debug)]
pub(crate) struct Spine<'h> {
    text: &'h str,
    /// The hash of each prefix, indexed by length.
    pub(super) hashes: Vec<TextHash>,
}

impl<'h> Spine<'h> {
    pub(crate) fn of(text: &'h str) -> Spine<'h> {
        let mut hashes = Vec::with_capacity(text.len() + 1);
        let mut hash = TextHash::EMPTY;
        hashes.push(hash);
        for byte in text.bytes() {
            hash = hash.then(std::iter::once(byte));
            hashes.push(hash);
        }
        Spine { text, hashes }
    }

    /// The hash of a text.
    pub(crate) fn hash(&self, text: &str) -> TextHash {
        match self.text.starts_with(text) {
            true => self.hashes[text.len()],
            false => TextHash::of(text),
        }
    }
}

/// The prefixes of all observed strings, that is, the strings that can still grow into an observed one.
#[derive(Debug, Default)]
pub(crate) struct Beginnings {
    /// The prefixes of the longest string, indexed by length.
    longest: Vec<TextHash>,
    hashes: FxHashSet<TextHash>,
}

impl Beginnings {
    /// The prefixes of the longest string.
    pub(crate) fn of(spine: Spine<'_>) -> Beginnings {
        Beginnings {
            longest: spine.hashes,
            hashes: FxHashSet::default(),
        }
    }

    /// Adds every prefix of a string, given its hash. Add strings longest first, so that those that are prefixes of
    /// earlier ones are skipped.
    pub(crate) fn add(&mut self, text: &str, hash: TextHash) {
        if self.contain(hash) {
            return;
        }
        let mut hash = TextHash::EMPTY;
        self.hashes.insert(hash);
        for byte in text.bytes() {
            hash = hash.then(std::iter::once(byte));
            self.hashes.insert(hash);
        }
    }

    pub(crate) fn contain(&self, text: TextHash) -> bool {
        self.longest.get(text.length as usize) == Some(&text) || self.hashes.contains(&text)
    }
}

/// Bounds for an append-only key: no later read can be shorter than the current value.
#[derive(Debug)]
pub(crate) struct Growth {
    /// For each moment, the length of the shortest string returned by a read invoked from then on.
    pub(crate) shortest: Vec<u64>,
}
