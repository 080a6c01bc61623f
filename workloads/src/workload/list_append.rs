//! The `list-append` workload: transactions that append to lists and read them.

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::texts::{elements, piece};
use super::transactions::{Step, results, transaction};
use super::{Load, LoadOptions, Say, Workload};
use crate::generator::{Context, Generator, Invocation, Next, Window, at_once};
use crate::system::Outcome;

/// `txn` of `append` and `r`, spoken as the store's `txn` (Kingsbury & Alvaro, "Elle", VLDB 2020).
pub(super) static LIST_APPEND: Workload = Workload {
    name: "list-append",
    about: "transactions that append to several lists and read them",
    finds: "violations of strict serializability, classified as Elle does",
    often: "every change to transactions; nightly",
    model: "list-append",
    header: &[],
    needs: &["txn"],
    faults: None,
    load: |options| Box::new(Transactions::new(options)),
    speak,
};

/// Most steps of one transaction.
const STEPS: usize = 4;
/// After so many steps a list is left alone; where lists are kept together, they are after so many transactions.
const LIVES: u32 = 100;
/// How many lists are kept together for a store that has no transactions.
const TOGETHER: u64 = 3;

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    let asked = invocation.value.as_list().unwrap_or_default();
    match answers {
        [] => {
            let steps: Vec<Step> = asked.iter().filter_map(step).collect();
            Say::Ask(transaction(&[], &steps))
        }
        [Outcome::Ok { value, .. }, ..] => {
            let told = match results(value.as_ref(), asked.len()) {
                Ok(told) => told,
                // It may have appended all the same.
                Err(error) => return Say::Over(Outcome::Info { error }),
            };
            let filled = asked.iter().zip(told).map(|(step, told)| match step.as_list() {
                Some([f, key, _]) if f.as_str() == Some("r") => {
                    Value::List(vec![f.clone(), key.clone(), Value::List(elements(&told))])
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
        _ => Step::Append(key, piece(value.as_int()?)),
    })
}

struct Transactions {
    rng: ChaCha12Rng,
    window: Window<i64>,
    /// Whether a transaction keeps to lists that are kept together.
    together: bool,
}

impl Transactions {
    fn new(options: &LoadOptions) -> Self {
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            window: Window::new(options.keys, options.choice, || (0, LIVES)),
            together: !options.transactions,
        }
    }
}

/// A step on a list: a read, or one that appends what comes after `last`.
fn drawn(list: String, last: &mut i64, reads: bool) -> Value {
    let list = Value::from(list);
    Value::List(if reads {
        vec![Value::from("r"), list, Value::Nil]
    } else {
        *last += 1;
        vec![Value::from("append"), list, Value::Int(*last)]
    })
}

/// One of the lists that are kept together under `name`.
fn list(name: &str, number: u64) -> String {
    format!("{name}.{number}")
}

impl Generator for Transactions {
    fn next(&mut self, context: Context) -> Next {
        let count = self.rng.random_range(1..=STEPS);
        let mut steps = Vec::with_capacity(count);
        if self.together {
            let place = self.window.draw(&mut self.rng);
            let (name, last) = self.window.take(place, || (0, LIVES));
            for _ in 0..count {
                let list = list(name, self.rng.random_range(0..TOGETHER));
                steps.push(drawn(list, last, self.rng.random_bool(0.5)));
            }
        } else {
            for _ in 0..count {
                let place = self.window.draw(&mut self.rng);
                let reads = self.rng.random_bool(0.5);
                let (name, last) = self.window.take(place, || (0, LIVES));
                steps.push(drawn(name.to_owned(), last, reads));
            }
        }
        at_once(context, Invocation::new("txn", "", Value::List(steps)))
    }

    fn next_of(&mut self, context: Context, _f: &'static str) -> Next {
        // There is nothing but transactions.
        self.next(context)
    }
}

impl Load for Transactions {
    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        let read = |name: String| {
            let lists = match self.together {
                true => (0..TOGETHER).map(|number| list(&name, number)).collect(),
                false => vec![name],
            };
            let steps = lists.into_iter().map(|list| drawn(list, &mut 0, true));
            Invocation::new("txn", "", Value::List(steps.collect()))
        };
        self.window.used().into_iter().map(read).collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![("txn", 1.0)]
    }
}
