//! `--weights`: the relative frequency of each operation.

use std::str::FromStr;

use super::shaped::{Shaped, operation};
use crate::generator::{AnyGenerator, Mix, Only, Shared};
use crate::workload::Load;

/// The relative frequency of one operation.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{f}:{weight}")]
pub struct Weighed {
    /// The operation, by its name in histories.
    pub f: String,
    /// Its weight; at least 1.
    pub weight: u16,
}

impl FromStr for Weighed {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (f, weight) = text.split_once(':').unwrap_or_default();
        match weight.parse() {
            Ok(weight) if weight > 0 && !f.is_empty() => Ok(Self {
                f: f.to_owned(),
                weight,
            }),
            _ => Err("use OPERATION:WEIGHT, such as get:9".to_owned()),
        }
    }
}

/// Draws the operations of `load` in proportion to their weights, using `seed`. Operations without a weight are omitted.
///
/// # Errors
/// If the load lacks a weighted operation, or an operation has two weights.
pub fn weigh(load: Box<dyn Load>, weights: &[Weighed], seed: u64) -> Result<Box<dyn Load>, String> {
    if weights.is_empty() {
        return Ok(load);
    }
    let known = load.shares();
    let load = Shared::new(load);
    let all: f64 = weights.iter().map(|weighed| f64::from(weighed.weight)).sum();
    let mut parts: Vec<(u32, AnyGenerator)> = Vec::new();
    let mut shares: Vec<(&'static str, f64)> = Vec::new();
    for Weighed { f, weight } in weights {
        let (f, share) = operation(&known, f)?;
        if shares.iter().any(|(weighed, _)| *weighed == f) {
            return Err(format!("`{f}` has two weights"));
        }
        parts.push((u32::from(*weight), Box::new(Only::new(load.clone(), f))));
        // The exact share would be the weight times the success rate, which is unknown. The load's share is at most
        // that rate, so this product is a lower bound.
        shares.push((f, share * f64::from(*weight) / all));
    }
    Ok(Box::new(Shaped {
        generator: Box::new(Mix::new(seed, parts)),
        load,
        shares,
        reserved: Vec::new(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::{Context, Generator, Next};
    use crate::system::Outcome;
    use crate::workload::shape::reserve::tests::{load, parsed};
    use checker::history::Value;
    use std::collections::BTreeMap;

    #[test]
    fn operations_come_as_often_as_they_weigh() {
        let mut weighed = weigh(load("cas-register"), &parsed(&["get:1", "cas:3"]), 5).expect("known");
        let mut done: BTreeMap<&str, u32> = BTreeMap::new();
        for turn in 0..4000 {
            let context = Context::at(turn, turn as usize % 5, 0);
            let Next::Invoke { invocation, .. } = weighed.next(context) else {
                panic!("endless")
            };
            *done.entry(invocation.f).or_default() += 1;
            weighed.update(context, &invocation, &Outcome::DONE);
        }
        assert_eq!(done.keys().copied().collect::<Vec<_>>(), ["cas", "get"]);
        assert!((2850..3150).contains(&done["cas"]), "{done:?}");
        let names: Vec<&str> = weighed.shares().iter().map(|(f, _)| *f).collect();
        assert_eq!(names, ["get", "cas"], "nobody asks for a set");
        assert!(weighed.final_reads(0).len() > 5);
    }

    #[test]
    fn locks_that_are_had_are_given_back_however_operations_weigh() {
        let mut weighed = weigh(load("lock"), &parsed(&["acquire:1", "release:1"]), 5).expect("known");
        let mut had: BTreeMap<String, Value> = BTreeMap::new();
        let (mut given_back, mut most) = (0, 0);
        for turn in 0..4000 {
            let context = Context::at(turn, turn as usize % 5, 0);
            let Next::Invoke { invocation, .. } = weighed.next(context) else {
                continue;
            };
            let mut outcome = Outcome::DONE;
            if invocation.f == "release" {
                assert_eq!(had.remove(&invocation.key), Some(invocation.value.clone()));
                given_back += 1;
            } else if had.contains_key(&invocation.key) {
                outcome = Outcome::fail("the lock is held");
            } else {
                had.insert(invocation.key.clone(), invocation.value.clone());
            }
            most = most.max(had.len());
            weighed.update(context, &invocation, &outcome);
        }
        assert!(
            given_back > 500 && most < 40,
            "{given_back} given back, {most} had at once"
        );
    }

    #[test]
    fn what_cannot_be_weighed_is_refused() {
        let refused = |texts: &[&str]| weigh(load("register"), &parsed(texts), 1).err().expect("refused");
        assert_eq!(
            refused(&["get:1", "cas:1"]),
            "the workload has no `cas`; its operations are get, set"
        );
        assert_eq!(refused(&["get:1", "get:2"]), "`get` has two weights");
        for text in ["get", "get:0", ":4", "get:x", "get:-1", ""] {
            assert!(text.parse::<Weighed>().is_err(), "{text}");
        }
        assert_eq!(
            "get:9".parse::<Weighed>().expect("understood").to_string(),
            "get:9"
        );
    }
}
