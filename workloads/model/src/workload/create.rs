//! The `create` workload: of several clients that create one key at once, at most one succeeds.

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::{Load, LoadOptions, Workload, get, plainly};
use crate::generator::{Context, Generator, Invocation, Next, Unused, at_once, is_to_be, soon};

/// `cas` from nothing, and `get`.
pub(super) static CREATE: Workload = Workload {
    name: "create",
    about: "four clients at once try to create each fresh key, and earlier keys are read",
    model: "kv",
    needs: &["get", "create"],
    load: |options| Box::new(Race::new(options)),
    speak: plainly,
};

/// How many clients try to create each key.
const RACERS: u32 = 4;
/// The operations that are sent at once: the attempts on one key, and a read.
pub(super) const ROUND: u32 = RACERS + 1;
/// Half of the reads go to this many of the newest keys.
const RECENT: u64 = 4;

struct Race {
    rng: ChaCha12Rng,
    /// The creates and the reads so far.
    creates: u64,
    reads: u64,
}

impl Race {
    fn new(options: &LoadOptions) -> Self {
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            creates: 0,
            reads: 0,
        }
    }

    fn keys(&self) -> u64 {
        self.creates.div_ceil(RACERS.into())
    }
}

impl Generator for Race {
    fn next(&mut self, context: Context) -> Next {
        let (key, racer) = (self.creates / u64::from(RACERS), self.creates % u64::from(RACERS));
        if !is_to_be("get", context.wanted, self.reads < key) {
            self.creates += 1;
            let pair = vec![Value::Nil, Value::Int(racer.cast_signed() + 1)];
            return at_once(
                context,
                Invocation::new("cas", format!("k{key}"), Value::List(pair)),
            );
        }
        let oldest = match (self.keys(), self.rng.random_bool(0.5)) {
            (0, _) => return soon(context),
            (keys, true) => keys.saturating_sub(RECENT),
            (_, false) => 0,
        };
        self.reads += 1;
        let keys = oldest..self.keys();
        at_once(context, get(format!("k{}", self.rng.random_range(keys))))
    }
}

impl Load for Race {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        if wanted != Unused::Key {
            // A value is wanted. Return 1, which is what the first client in each race to create a key writes.
            return Some(1);
        }
        let key = self.keys();
        self.creates = (key + 1) * u64::from(RACERS);
        Some(key.cast_signed())
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        (0..self.keys().max(1))
            .map(|key| get(format!("k{key}")))
            .collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        let reads = 1.0 / f64::from(ROUND);
        vec![("cas", 1.0 - reads), ("get", reads)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::System;

    #[test]
    fn each_round_races_on_one_fresh_key_with_different_values() {
        let system = System::find("etcd").expect("shipped");
        let mut race = Race::new(&LoadOptions::for_system(&system, 1, 10, 400));
        for round in 0..3000 {
            let asked = [(); ROUND as usize].map(|()| match race.next(Context::at(0, 0, 0)) {
                Next::Invoke { invocation, .. } => invocation,
                other => panic!("{other:?}"),
            });
            for (value, create) in (1..).zip(&asked[..4]) {
                let pair = Value::List(vec![Value::Nil, Value::Int(value)]);
                assert_eq!(*create, Invocation::new("cas", format!("k{round}"), pair));
            }
            assert_eq!(asked[4].f, "get");
        }
        let last = race.final_reads(0);
        assert_eq!((last.len(), last[2999].key.as_str()), (3000, "k2999"));
    }
}
