//! Transactions: scripted scenarios, the corpus, random histories against brute force, and simulated stores.

pub(crate) mod banks;
mod brute_force;
mod command;
mod corpus;
mod fractured;
mod input;
mod minimize;
pub(crate) mod numbers;
mod prefilled;
mod proof;
pub(crate) mod random;
pub(crate) mod scans;
mod scenarios;
mod script;
mod sessions;
mod stores;
mod stream_proofs;
mod streams;
mod visibility;
pub(crate) mod watches;
mod weaker;

/// A number from the environment, for longer runs (`CHECKER_CASES`) and to repeat one (`CHECKER_SEED`).
pub(crate) fn setting(name: &str, default: u64) -> u64 {
    let value = std::env::var(name).ok();
    value.map_or(default, |value| {
        value
            .parse()
            .unwrap_or_else(|_| panic!("{name} is a number, not {value}"))
    })
}
