//! A generator of mixed operations on a moving window of keys.

use std::collections::VecDeque;
use std::time::Duration;

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::{
    Context, Generator, Invocation, KeyChoice, Next, Repeat, Unused, Window, at_once, is_to_be, soon,
};
use crate::system::Outcome;

/// The operations that a key receives. A key never changes its kind, which keeps its subhistory simple to check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// `get` and `set`.
    Plain,
    /// `get`, `set` and `cas`.
    Register,
    /// `get`, `set`, `cas` and `delete`.
    Mortal,
    /// `get`, `set` and `delete`.
    Deletable,
    /// `get` and `append`.
    Text,
    /// `get` and `append`, where each `append` may be retried under one request id.
    Repeated,
}

impl Kind {
    /// The mutations of this kind of key, each with its fraction of all mutations.
    fn changes(self) -> &'static [(&'static str, f64)] {
        match self {
            Self::Plain => &[("set", 1.0)],
            Self::Register => &[("set", 0.5), ("cas", 0.5)],
            Self::Mortal => &[("delete", 0.2), ("set", 0.3), ("cas", 0.5)],
            Self::Deletable => &[("delete", 0.3), ("set", 0.7)],
            Self::Text | Self::Repeated => &[("append", 1.0)],
        }
    }

    /// Whether such a key can be changed by `f`.
    fn is_changed_by(self, f: &str) -> bool {
        self.changes().iter().any(|(change, _)| *change == f)
    }

    /// Picks a mutation. `dice` is a random number from 0 to 1.
    fn change(self, mut dice: f64) -> &'static str {
        let changes = self.changes();
        let found = changes.iter().find(|(_, share)| {
            let here = dice < *share;
            dice -= share;
            here
        });
        found.or(changes.last()).expect("every kind can be changed").0
    }
}

/// Options of a [`Mixed`] generator.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct MixedOptions {
    /// The seed for every random choice.
    pub seed: u64,
    /// How many keys are in use at any time; at least 1.
    pub keys: usize,
    /// How operations are distributed over those keys.
    pub choice: KeyChoice,
    /// The number of operations after which a key is replaced; at least 1. Keys that grow with every write retire
    /// after half as many.
    pub operations_per_key: u32,
    /// The kinds of keys and their weights. At least one weight must be positive.
    pub kinds: Vec<(Kind, u32)>,
    /// Share of reads, 0 to 1.
    pub reads: f64,
    /// Share of compare-and-sets that expect a value known to be old, 0 to 1.
    pub hopeless: f64,
    /// Share of the retryable operations whose first response is discarded, 0 to 1.
    pub lost: f64,
}

impl Default for MixedOptions {
    fn default() -> Self {
        Self {
            seed: 0,
            keys: 10,
            choice: KeyChoice::Uniform,
            operations_per_key: 400,
            kinds: vec![(Kind::Register, 1)],
            reads: 0.5,
            hopeless: 0.1,
            lost: 0.1,
        }
    }
}

/// How many recent values of a key are kept. A `cas` expects the newest, or an older one if it is meant to fail.
const KNOWN: usize = 4;
/// The number of client ids in request ids. It is small, so that one client has several requests in flight.
const CLIENTS: u64 = 3;
/// The share of discarded responses that are retried only after a delay. By then the node that handled the request may
/// have restarted or taken a snapshot.
const LATE: f64 = 0.15;
/// How long such a client waits, in milliseconds.
const LATE_MS: std::ops::Range<u64> = 500..4_000;

/// An endless mix of operations on a few keys.
///
/// A few keys are hot at any time, so that operations contend, and each key retires after a while, so that
/// its subhistory stays small; retired keys are read again at the end of the run. A `cas` expects the
/// newest value that any client saw, which makes it succeed often and makes concurrent ones race for the
/// same value: at most one of those may succeed. What is appended is unique for its key and ends in a comma,
/// so that a string shows which appends were applied, how often, and in which order.
#[derive(Debug)]
pub(crate) struct Mixed {
    pub options: MixedOptions,
    rng: ChaCha12Rng,
    deck: Deck,
    window: Window<Key>,
    next_request: u64,
}

/// A shuffled deck of key kinds. Each round has every kind as often as its weight, and starts with one of each, so that
/// even a short run covers every kind.
#[derive(Debug, Default)]
struct Deck(Vec<Kind>);

impl Deck {
    fn deal(&mut self, kinds: &[(Kind, u32)], rng: &mut ChaCha12Rng) -> Kind {
        if self.0.is_empty() {
            let of = |(kind, count): (Kind, u32)| std::iter::repeat_n(kind, count as usize);
            let weighty = kinds.iter().copied().filter(|(_, weight)| *weight > 0);
            let mut rest: Vec<Kind> = weighty
                .clone()
                .flat_map(|(kind, weight)| of((kind, weight - 1)))
                .collect();
            let mut first: Vec<Kind> = weighty.map(|(kind, _)| kind).collect();
            rest.shuffle(rng);
            first.shuffle(rng);
            // The deck is dealt from its end, so `first` goes last.
            self.0 = rest.into_iter().chain(first).collect();
        }
        self.0.pop().expect("some kind of key weighs something")
    }
}

#[derive(Debug)]
struct Key {
    kind: Kind,
    /// Newest last; a fresh key is known to be missing.
    known: VecDeque<Value>,
}

impl Mixed {
    /// Creates the generator.
    ///
    /// # Panics
    /// When `keys` or `operations_per_key` is 0, or all weights are zero.
    #[must_use]
    pub(crate) fn new(options: MixedOptions) -> Self {
        assert!(
            options.keys > 0 && options.operations_per_key > 0,
            "a mix needs keys and operations"
        );
        assert!(
            options.kinds.iter().any(|(_, weight)| *weight > 0),
            "a mix needs a kind of key"
        );
        let mut rng = ChaCha12Rng::seed_from_u64(options.seed);
        let mut deck = Deck::default();
        let window = Window::new(options.keys, options.choice, || {
            options.fresh_key(&mut deck, &mut rng)
        });
        Self {
            options,
            rng,
            deck,
            window,
            next_request: 0,
        }
    }

    /// The names of all keys used so far, oldest first.
    #[must_use]
    pub(crate) fn keys_used(&self) -> Vec<String> {
        self.window.used()
    }

    /// See [`Window::reserve`].
    pub(crate) fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        self.window.reserve(wanted)
    }

    /// Assigns the next request id, and decides whether the first response is discarded.
    fn repeat(&mut self) -> Repeat {
        let number = self.next_request;
        self.next_request += 1;
        let lost = self.rng.random_bool(self.options.lost).then(|| {
            if self.rng.random_bool(LATE) {
                Duration::from_millis(self.rng.random_range(LATE_MS))
            } else {
                Duration::ZERO
            }
        });
        Repeat {
            name: format!("c{}:{}", number % CLIENTS, number / CLIENTS),
            lost,
        }
    }
}

impl MixedOptions {
    /// Share of each operation, 0 to 1.
    #[must_use]
    pub(crate) fn shares(&self) -> Vec<(&'static str, f64)> {
        let changes = 1.0 - self.reads;
        // Keys that grow retire after half as many operations, so their kinds count half.
        let mut sums: std::collections::BTreeMap<&'static str, f64> = [("get", self.reads)].into();
        let lives = |kind: Kind| match kind {
            Kind::Plain | Kind::Register | Kind::Mortal | Kind::Deletable => 1.0,
            Kind::Text | Kind::Repeated => 0.5,
        };
        let all: f64 = self
            .kinds
            .iter()
            .map(|(kind, weight)| lives(*kind) * f64::from(*weight))
            .sum();
        for (kind, weight) in &self.kinds {
            let share = changes * lives(*kind) * f64::from(*weight) / all;
            for (f, part) in kind.changes() {
                *sums.entry(f).or_default() += share * part;
            }
        }
        sums.into_iter().collect()
    }

    /// A new key, and the number of operations after which it retires.
    fn fresh_key(&self, deck: &mut Deck, rng: &mut ChaCha12Rng) -> (Key, u32) {
        self.key(deck.deal(&self.kinds, rng))
    }

    /// A new key of this kind, and the number of operations after which it retires.
    fn key(&self, kind: Kind) -> (Key, u32) {
        let operations = match kind {
            Kind::Plain | Kind::Register | Kind::Mortal | Kind::Deletable => self.operations_per_key,
            Kind::Text | Kind::Repeated => self.operations_per_key.div_ceil(2),
        };
        let key = Key {
            kind,
            known: VecDeque::from([Value::Nil]),
        };
        (key, operations)
    }
}

impl Key {
    /// The input value for the mutation `f`. `hopeless` selects a possibly stale value for a `cas` to expect.
    fn changed_by(&self, f: &str, hopeless: Option<usize>, last: &mut i64) -> Value {
        if f == "delete" {
            return Value::Nil;
        }
        *last += 1;
        let number = *last;
        match f {
            "append" => Value::from(format!("{number},")),
            "cas" => {
                let at = hopeless.map_or(self.known.len() - 1, |stale| stale % self.known.len());
                Value::List(vec![self.known[at].clone(), Value::Int(number)])
            }
            _ => Value::Int(number),
        }
    }
}

impl Generator for Mixed {
    fn next(&mut self, context: Context) -> Next {
        let mut place = self.window.draw(&mut self.rng);
        let read = self.rng.random_bool(self.options.reads);
        let dice: f64 = self.rng.random();
        let stale = self.rng.random_range(0..KNOWN);
        let hopeless = self.rng.random_bool(self.options.hopeless).then_some(stale);
        let read = is_to_be("get", context.wanted, read);
        let (options, rng, deck) = (&self.options, &mut self.rng, &mut self.deck);
        if let (Some(f), false) = (context.wanted, read) {
            let kinds = options.kinds.iter().filter(|(_, weight)| *weight > 0);
            let mut kinds = kinds.map(|(kind, _)| *kind);
            let Some(kind) = kinds.find(|kind| kind.is_changed_by(f)) else {
                return soon(context);
            };
            let fits = |key: &Key| key.kind.is_changed_by(f);
            place = self.window.find(place, fits, || options.key(kind));
        }
        let (name, key, last) = self.window.take_numbered(place, || options.fresh_key(deck, rng));
        let (f, value) = if read {
            ("get", Value::Nil)
        } else {
            let f = context.wanted.unwrap_or_else(|| key.kind.change(dice));
            (f, key.changed_by(f, hopeless, last))
        };
        let mut invocation = Invocation::new(f, name, value);
        let repeated = f == "append" && key.kind == Kind::Repeated;
        if repeated {
            invocation.repeat = Some(self.repeat());
        }
        at_once(context, invocation)
    }

    fn update(&mut self, _context: Context, invocation: &Invocation, outcome: &Outcome) {
        if invocation.f == "append" {
            return;
        }
        let Some(key) = self.window.known(&invocation.key) else {
            return;
        };
        let seen = match (outcome, &invocation.value) {
            (
                Outcome::Ok {
                    value: Some(value), ..
                },
                _,
            ) => value.clone(),
            (Outcome::Ok { value: None, .. }, Value::List(pair)) => pair[1].clone(),
            (Outcome::Ok { value: None, .. }, value) => value.clone(),
            (Outcome::Mismatch { current: Some(value) }, _) => value.clone(),
            _ => return,
        };
        if key.known.back() != Some(&seen) {
            if key.known.len() == KNOWN {
                key.known.pop_front();
            }
            key.known.push_back(seen);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_are_dealt_like_cards_and_one_of_each_first() {
        let kinds = [
            (Kind::Register, 4),
            (Kind::Mortal, 2),
            (Kind::Plain, 0),
            (Kind::Text, 2),
            (Kind::Repeated, 3),
        ];
        let count = |dealt: &[Kind], kind| dealt.iter().filter(|other| **other == kind).count();
        for seed in 0..50 {
            let (mut deck, mut rng) = (Deck::default(), ChaCha12Rng::seed_from_u64(seed));
            for round in 0..3 {
                let dealt: Vec<Kind> = (0..11).map(|_| deck.deal(&kinds, &mut rng)).collect();
                for (kind, weight) in kinds {
                    assert_eq!(count(&dealt, kind), weight as usize, "seed {seed}, round {round}");
                    assert_eq!(count(&dealt[..4], kind), usize::from(weight > 0), "seed {seed}");
                }
            }
        }
    }
}
