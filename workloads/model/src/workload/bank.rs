//! The `bank` workload: transfers between accounts must preserve the total.
//!
//! It needs a system with real transactions. Emulated transactions keep all accounts in one value, so the balances
//! would add up even after a lost write.

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::transactions::{Step, reads, results, transaction};
use super::{Load, LoadOptions, Say, Workload, in_vain, nothing_done};
use crate::generator::{Context, Generator, Invocation, Next, Places, at_once, is_to_be};
use crate::system::{OVERDRAFT, Outcome};

/// `read` of all accounts and `transfer`, sent as `txn`.
pub(super) static BANK: Workload = Workload {
    name: "bank",
    about: "transfers between accounts, and reads of all accounts at once",
    model: "bank",
    needs: &["txn"],
    load: |options| Box::new(Transfers::new(options)),
    speak,
};

/// How many accounts there are.
pub(super) const ACCOUNTS: usize = 8;
/// The initial balance of each account.
const BALANCE: i64 = 20;
/// The largest amount of one transfer.
const MOST: i64 = 5;
/// What the checker needs to know about the accounts.
pub(super) const HEADER: &[(&str, i64)] = &[
    ("total-amount", ACCOUNTS as i64 * BALANCE),
    ("untouched-balance", BALANCE),
];
/// Share of reads, 0 to 1.
const READS: f64 = 0.5;

fn account(number: i64) -> String {
    format!("account{number}")
}

/// The accounts' names in a read.
pub(super) fn accounts() -> impl Iterator<Item = Value> {
    (0..ACCOUNTS).map(|number| Value::from(number.to_string()))
}

/// The request that makes a client program create the accounts.
pub(super) fn open() -> Invocation {
    Invocation::new(
        "open",
        "",
        Value::map(accounts().map(|account| (account, Value::Int(BALANCE)))),
    )
}

fn balance(read: &Value) -> i64 {
    read.as_int().unwrap_or(BALANCE)
}

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    match (invocation.f, answers) {
        ("read", []) => Say::Ask(reads((0..ACCOUNTS as i64).map(account))),
        ("read", [Outcome::Ok { value, .. }, ..]) => Say::Over(match results(value.as_ref(), ACCOUNTS) {
            Ok(read) => {
                // Report a missing account as nil, so that the checker can tell whether it should exist.
                let balance = |read: &Value| read.as_int().map_or(Value::Nil, Value::Int);
                Outcome::told(Value::map(accounts().zip(read.iter().map(balance))))
            }
            Err(error) => Outcome::Fail { error },
        }),
        ("transfer", answers) => transfer(&invocation.value.to_json(), answers),
        (_, [outcome, ..]) => Say::Over(outcome.clone()),
        (_, []) => Say::Ask(invocation.clone()),
    }
}

/// Reads both accounts, then updates both if neither has changed.
fn transfer(asked: &serde_json::Value, answers: &[Outcome]) -> Say {
    let number = |field: &str| asked.get(field).and_then(serde_json::Value::as_i64).unwrap_or(0);
    let [from, to] = ["from", "to"].map(|field| account(number(field)));
    match answers {
        [] => Say::Ask(reads([from, to])),
        [Outcome::Ok { value, .. }, rest @ ..] => {
            let read = match results(value.as_ref(), 2) {
                Ok(read) => read,
                Err(error) => return Say::Over(Outcome::Fail { error }),
            };
            let (there, here) = (&read[0], &read[1]);
            let amount = number("amount");
            match rest {
                [] if balance(there) < amount => Say::Over(in_vain(OVERDRAFT)),
                [] => {
                    let steps = [
                        Step::Set(from.clone(), Value::Int(balance(there) - amount)),
                        Step::Set(to.clone(), Value::Int(balance(here) + amount)),
                    ];
                    Say::Ask(transaction(&[(from, there.clone()), (to, here.clone())], &steps))
                }
                [Outcome::Ok { .. }, ..] => Say::Over(Outcome::DONE),
                [Outcome::Mismatch { .. }, ..] => Say::Over(in_vain("another transfer was faster")),
                [other, ..] => Say::Over(other.clone()),
            }
        }
        [other, ..] => Say::Over(nothing_done(other)),
    }
}

struct Transfers {
    rng: ChaCha12Rng,
    places: Places,
}

impl Transfers {
    fn new(options: &LoadOptions) -> Self {
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            places: options.choice.among(ACCOUNTS),
        }
    }
}

impl Generator for Transfers {
    fn next(&mut self, context: Context) -> Next {
        let reads = is_to_be("read", context.wanted, self.rng.random_bool(READS));
        let invocation = if reads {
            Invocation::new("read", "", Value::Nil)
        } else {
            let from = self.places.draw(&mut self.rng) as i64;
            let step = self.rng.random_range(1..ACCOUNTS as i64);
            let amount = self.rng.random_range(1..=MOST);
            let to = (from + step) % ACCOUNTS as i64;
            let asked = json!({ "from": from, "to": to, "amount": amount });
            Invocation::new("transfer", "", Value::from(asked))
        };
        at_once(context, invocation)
    }
}

impl Load for Transfers {
    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        vec![Invocation::new("read", "", Value::Nil)]
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        // Only a fifth of the transfers is expected to succeed: many lose a race, or find too little in the account.
        vec![("read", READS), ("transfer", (1.0 - READS) / 5.0)]
    }
}
