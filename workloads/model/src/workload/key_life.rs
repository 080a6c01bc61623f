//! How long keys live: `--ops-per-key`, and a few keys that are in use through every fault.

use super::{AnyWorkload, Load, LoadOptions, Workload};
use crate::generator::{Context, Generator, Invocation, Next, Unused};
use crate::system::{Outcome, System};

/// The default of `--ops-per-key`. Stored commands spell it out, so it stands for each workload's own number.
const USUAL: u32 = 400;
/// The workloads whose operations are independent and name one key each, so that two of their loads can be interleaved.
const SINGLE_KEY: [&str; 8] = [
    "mix",
    "register",
    "cas-register",
    "kv",
    "append",
    "retries",
    "churn",
    "set",
];
/// The built-in workloads whose script decides how often a key is used.
const SCRIPTED: [&str; 9] = [
    "bank",
    "long-fork",
    "monotonic",
    "create",
    "lease",
    "watch-delete",
    "broker",
    "unique-ids",
    "write-once",
];
/// The number of lasting keys: one of each kind in `mix`.
const LASTING: usize = 4;
/// A load on fewer keys is meant to contend, and gets no others.
const FEWEST_KEYS: usize = 10;
/// Replaces the `k` of a lasting key. Some client programs expect a number after that letter.
const PREFIX: &str = "k9000000";

impl LoadOptions {
    /// The operations per key, if the user has chosen a number.
    pub fn chosen_life(&self) -> Option<u32> {
        Some(self.operations_per_key).filter(|life| *life != USUAL)
    }
}

impl AnyWorkload {
    /// Whether it is built in, and its script decides which keys it uses and how often.
    pub fn chooses_own_keys(self) -> bool {
        self.built_in().is_some_and(|it| SCRIPTED.contains(&it.name))
    }

    /// Whether it is built in, and works with any values that are unique for their key.
    pub fn takes_any_values(self) -> bool {
        self.built_in().is_some_and(|it| SINGLE_KEY.contains(&it.name))
    }

    /// A note for the user, if the workload cannot obey this `--ops-per-key`.
    pub fn ignored_key_life(self, life: u32) -> Option<String> {
        (life != USUAL && self.built_in().is_none_or(|it| SCRIPTED.contains(&it.name))).then(|| {
            format!(
                "--ops-per-key has no effect: the {} workload chooses its own keys",
                self.name()
            )
        })
    }
}

impl Workload {
    /// Its load, with a few more keys that are never replaced, unless the user has chosen how keys are used.
    pub fn with_lasting_keys(&self, system: &System, options: &LoadOptions) -> Box<dyn Load> {
        let main = self.load_for(system, options);
        if !SINGLE_KEY.contains(&self.name) || options.chosen_life().is_some() || options.keys < FEWEST_KEYS {
            return main;
        }
        let options = LoadOptions {
            keys: LASTING,
            operations_per_key: u32::MAX,
            ..options.clone()
        };
        Box::new(Lasting {
            main,
            lasting: self.load_for(system, &options),
            gap: 10,
            left: 10,
        })
    }
}

/// The gap between two operations on lasting keys grows by one each time. Their histories thus grow with the square
/// root of the load, and stay quick to check.
struct Lasting {
    main: Box<dyn Load>,
    lasting: Box<dyn Load>,
    gap: u64,
    left: u64,
}

fn renamed(mut invocation: Invocation) -> Invocation {
    // The request ids of the two loads would collide.
    (invocation.key, invocation.repeat) = (invocation.key.replacen('k', PREFIX, 1), None);
    invocation
}

impl Generator for Lasting {
    fn next(&mut self, context: Context) -> Next {
        self.left -= 1;
        if self.left > 0 {
            return self.main.next(context);
        }
        self.gap += 1;
        self.left = self.gap;
        let mut next = self.lasting.next(context);
        if let Next::Invoke { invocation, .. } = &mut next {
            *invocation = renamed(invocation.clone());
        }
        next
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        let Some(number) = invocation.key.strip_prefix(PREFIX) else {
            return self.main.update(context, invocation, outcome);
        };
        let own = Invocation::new(invocation.f, format!("k{number}"), invocation.value.clone());
        self.lasting.update(context, &own, outcome);
    }
}

impl Load for Lasting {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        if let Unused::Value(key) = wanted
            && let Some(number) = key.strip_prefix(PREFIX)
        {
            return self.lasting.reserve(Unused::Value(&format!("k{number}")));
        }
        self.main.reserve(wanted)
    }

    fn final_reads(&self, node: usize) -> Vec<Invocation> {
        let lasting = self.lasting.final_reads(node).into_iter().map(renamed);
        self.main.final_reads(node).into_iter().chain(lasting).collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        self.main.shares()
    }

    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        self.main.parts()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The operations of a load in which everything succeeds, and its final reads.
    fn operations(workload: &Workload, life: u32, count: u64) -> (Vec<Invocation>, Vec<Invocation>) {
        let system = System::find("kvnode").expect("built in");
        let mut load = workload.with_lasting_keys(&system, &LoadOptions::for_system(&system, 1, 10, life));
        let mut all = Vec::new();
        for step in 0..count {
            let context = Context::at(step * 1_000_000, step as usize % 30, 0);
            if let Next::Invoke { invocation, .. } = load.next(context) {
                load.update(context, &invocation, &Outcome::DONE);
                all.push(invocation);
            }
        }
        (all, load.final_reads(0))
    }

    #[test]
    fn some_keys_are_used_from_start_to_end_unless_a_life_is_chosen() {
        let keys = |part: &[Invocation]| BTreeSet::from_iter(part.iter().map(|it| it.key.clone()));
        for (name, life, expected) in [("mix", USUAL, LASTING), ("set", USUAL, LASTING), ("mix", 300, 0)] {
            let (all, last) = operations(Workload::named(name).expect(name), life, 30_000);
            let lasting = &(&keys(&all[..2000]) & &keys(&all[22_000..])) & &keys(&last);
            assert_eq!(lasting.len(), expected, "{name}");
            assert!(all.iter().filter(|it| lasting.contains(&it.key)).count() < 300);
        }
    }

    #[test]
    fn each_workload_obeys_a_key_life_or_says_that_it_does_not() {
        let is_wrong = |workload: &&'static Workload| {
            let obeys = operations(workload, 6, 500) != operations(workload, 5000, 500);
            obeys == AnyWorkload::BuiltIn(workload).ignored_key_life(6).is_some()
        };
        let wrong = Vec::from_iter(
            crate::workload::all_workloads()
                .filter(is_wrong)
                .map(|it| it.name),
        );
        assert!(wrong.is_empty(), "{wrong:?}");
    }
}
