//! Random transactions of reads and writes, for the `list-append` and `rw-register` workloads.

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::texts::piece;
use super::transactions::{Step, results, transaction};
use super::{Load, LoadOptions, Say};
use crate::generator::{Context, Generator, Invocation, Next, Unused, Window, at_once};
use crate::system::Outcome;

/// The most steps drawn for one transaction.
const STEPS: usize = 4;
/// A key is retired after this many steps. A group of keys is retired after this many transactions.
const STEPS_PER_KEY: u32 = 100;
/// For interactive transactions, each key's number of steps is drawn from this list. The numbers are small, because
/// some isolation bugs need a row that was just inserted.
const STEPS_PER_SHORT_LIVED_KEY: [u32; 4] = [4, 8, 16, 48];
/// The share of interactive transactions that read one key of a fixed pair and write the other. Two such transactions
/// can form a write skew without any other conflict, which longer transactions rarely do.
const SKEWED: f64 = 0.35;
/// How many short-lived keys one final read covers.
const FINAL_READ: usize = 8;
/// How many keys share one value in a system that has no transactions.
const GROUP: u64 = 3;

/// How a step writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Write {
    Append,
    Set,
}

/// Sends a transaction as the system's `txn`. `decode` turns a stored value into the result of a read.
pub(super) fn speak(invocation: &Invocation, answers: &[Outcome], decode: fn(Value) -> Value) -> Say {
    let asked = invocation.value.as_list().unwrap_or_default();
    match answers {
        [] => {
            let steps: Vec<Step> = asked.iter().filter_map(step).collect();
            Say::Ask(transaction(&[], &steps))
        }
        [Outcome::Ok { value, .. }, ..] => {
            let found = match results(value.as_ref(), asked.len()) {
                Ok(found) => found,
                // The response is unusable, but the transaction may have written, so it is indeterminate.
                Err(error) => return Say::Over(Outcome::Info { error }),
            };
            let filled = asked.iter().zip(found).map(|(step, found)| match step.as_list() {
                Some([f, key, _]) if f.as_str() == Some("r") => {
                    Value::List(vec![f.clone(), key.clone(), decode(found)])
                }
                _ => step.clone(),
            });
            Say::Over(Outcome::told(Value::List(filled.collect())))
        }
        [Outcome::Mismatch { .. }, ..] => {
            Say::Over(Outcome::info("a mismatch although nothing was compared"))
        }
        [outcome, ..] => Say::Over(outcome.clone()),
    }
}

fn step(asked: &Value) -> Option<Step> {
    let [f, key, value] = asked.as_list()? else {
        return None;
    };
    let key = key.as_str()?.to_owned();
    Some(match f.as_str()? {
        "r" => Step::Get(key),
        "w" => Step::Set(key, value.clone()),
        _ => Step::Append(key, piece(value.as_int()?)),
    })
}

/// Which keys transactions use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Keys {
    /// Any keys in use.
    Independent,
    /// Any keys in use, each of which is retired soon.
    ShortLived,
    /// The keys of one group, which the system keeps in one value.
    Grouped,
}

impl Keys {
    /// Returns what the window needs for a new key: its state, which is empty, and the number of steps that will use
    /// it.
    fn fresh(self, life: Option<u32>, rng: &mut ChaCha12Rng) -> ((), u32) {
        match self {
            Self::ShortLived if life.is_none() => (
                (),
                STEPS_PER_SHORT_LIVED_KEY[rng.random_range(0..STEPS_PER_SHORT_LIVED_KEY.len())],
            ),
            _ => ((), life.unwrap_or(STEPS_PER_KEY)),
        }
    }
}

pub(super) struct Transactions {
    rng: ChaCha12Rng,
    window: Window<()>,
    /// The number of keys in the window.
    width: usize,
    life: Option<u32>,
    keys: Keys,
    write: Write,
}

impl Transactions {
    pub(super) fn new(options: &LoadOptions, write: Write) -> Self {
        let keys = match options.transactions {
            true => Keys::Independent,
            false => Keys::Grouped,
        };
        Self::with_keys(options, write, keys)
    }

    /// The load for a client program that runs each transaction whole.
    pub(super) fn interactive(options: &LoadOptions, write: Write) -> Self {
        Self::with_keys(options, write, Keys::ShortLived)
    }

    fn with_keys(options: &LoadOptions, write: Write, keys: Keys) -> Self {
        let mut rng = ChaCha12Rng::seed_from_u64(options.seed);
        let window = Window::new(options.keys, options.choice, || {
            keys.fresh(options.chosen_life(), &mut rng)
        });
        Self {
            rng,
            window,
            width: options.keys,
            life: options.chosen_life(),
            keys,
            write,
        }
    }
}

fn read(key: String) -> Value {
    Value::List(vec![Value::from("r"), Value::from(key), Value::Nil])
}

impl Write {
    /// Adds a read of `key` or a write to it.
    fn draw(self, rng: &mut ChaCha12Rng, key: String, last: &mut i64, steps: &mut Vec<Value>) {
        match rng.random_bool(0.5) {
            true => steps.push(read(key)),
            false => self.add(rng, key, last, steps),
        }
    }

    /// Adds a write of the value after `last`.
    fn add(self, rng: &mut ChaCha12Rng, key: String, last: &mut i64, steps: &mut Vec<Value>) {
        // Usually read a register before writing it, since only that shows which value the write replaced.
        if self == Self::Set && rng.random_bool(0.7) {
            steps.push(read(key.clone()));
        }
        *last += 1;
        let f = if self == Self::Set { "w" } else { "append" };
        steps.push(Value::List(vec![
            Value::from(f),
            Value::from(key),
            Value::Int(*last),
        ]));
    }
}

/// One key of the group `name`.
fn member(name: &str, number: u64) -> String {
    format!("{name}.{number}")
}

impl Generator for Transactions {
    fn next(&mut self, context: Context) -> Next {
        let (rng, keys) = (&mut self.rng, self.keys);
        let count = rng.random_range(1..=STEPS);
        let mut steps = Vec::with_capacity(count);
        if keys == Keys::Grouped {
            let place = self.window.draw(rng);
            let (name, (), last) = self.window.take_numbered(place, || keys.fresh(self.life, rng));
            for _ in 0..count {
                let key = member(name, rng.random_range(0..GROUP));
                self.write.draw(rng, key, last, &mut steps);
            }
        } else if keys == Keys::ShortLived && rng.random_bool(SKEWED) {
            let place = self.window.draw(rng);
            steps.push(read(
                self.window
                    .take(place, || keys.fresh(self.life, rng))
                    .0
                    .to_owned(),
            ));
            let (name, (), last) = self
                .window
                .take_numbered((place ^ 1) % self.width, || keys.fresh(self.life, rng));
            self.write.add(rng, name.to_owned(), last, &mut steps);
        } else {
            for _ in 0..count {
                let place = self.window.draw(rng);
                let (name, (), last) = self.window.take_numbered(place, || keys.fresh(self.life, rng));
                self.write.draw(rng, name.to_owned(), last, &mut steps);
            }
        }
        at_once(context, Invocation::new("txn", "", Value::List(steps)))
    }

    fn update(&mut self, _context: Context, invocation: &Invocation, outcome: &Outcome) {
        if !matches!(outcome, Outcome::Fail { .. }) {
            return;
        }
        let steps = invocation.value.as_list().unwrap_or_default().iter();
        let mut uses = Vec::from_iter(steps.rev().filter_map(|step| match step.as_list()? {
            [f, key, _] => Some((f.as_str()?, key.as_str()?)),
            _ => None,
        }));
        // A transaction uses its group only once. A read that precedes the write of a register shares that write's use.
        uses.dedup_by(|earlier, later| {
            self.keys == Keys::Grouped || later.0 == "w" && *earlier == ("r", later.1)
        });
        for (_, key) in uses {
            let name = key.split_once('.').map_or(key, |(group, _)| group);
            self.window.refund_if_unsent(name, outcome);
        }
    }
}

impl Load for Transactions {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        self.window.reserve(wanted)
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        let used = self.window.used();
        let (keys, at_once) = match self.keys {
            Keys::Independent => (used, 1),
            Keys::ShortLived => (used, FINAL_READ),
            Keys::Grouped => {
                let members = used
                    .iter()
                    .flat_map(|name| (0..GROUP).map(|number| member(name, number)));
                (members.collect(), GROUP as usize)
            }
        };
        let reads = keys
            .chunks(at_once)
            .map(|keys| keys.iter().cloned().map(read).collect());
        reads
            .map(|steps| Invocation::new("txn", "", Value::List(steps)))
            .collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        // Expect fewer interactive transactions to succeed: they overlap for longer, and a strict isolation level
        // aborts many of them.
        vec![("txn", if self.keys == Keys::ShortLived { 0.3 } else { 1.0 })]
    }
}
