//! The default workload, `mix`, and its subsets `kv`, `retries` and `churn`.

use super::REPEATED_APPEND;
use super::{Load, LoadOptions, Workload, get, plainly};
use crate::generator::{Invocation, Kind, Mixed, MixedOptions, Unused};

/// The default workload: registers, deletes, appends and retried appends, as far as the system supports
/// them.
pub(super) static MIX: Workload = Workload {
    name: "mix",
    about: "all single-key operations that the system supports: get, set, cas, delete, append, retries",
    model: "kv",
    needs: &["get", "set", "cas"],
    load: |options| {
        let mut kinds = vec![(Kind::Register, 4)];
        kinds.extend(options.deletes.then_some((Kind::Mortal, 2)));
        kinds.extend(options.appends.then_some((Kind::Text, 2)));
        kinds.extend(options.repeats.then_some((Kind::Repeated, 3)));
        keys(options, kinds)
    },
    speak: plainly,
};

/// Registers, deletes and appends, each sent once.
pub(super) static KV: Workload = Workload {
    name: "kv",
    about: "get, set, cas, delete and append on many keys, each sent once",
    model: "kv",
    needs: &["get", "set", "cas", "delete", "append"],
    load: |options| {
        keys(
            options,
            vec![(Kind::Register, 2), (Kind::Mortal, 2), (Kind::Text, 1)],
        )
    },
    speak: plainly,
};

/// Appends that are retried when their response is lost.
pub(super) static RETRIES: Workload = Workload {
    name: "retries",
    about: "appends with an Idempotency-Key, retried when the response is lost, by a few clients at a time",
    model: "kv",
    needs: &["get", "append"],
    load: |options| keys(options, vec![(Kind::Repeated, 1)]),
    speak: plainly,
};

/// The `mix` workload under membership changes.
pub(super) static CHURN: Workload = Workload {
    name: "churn",
    about: "the kv workload while members are removed, added back and crashed",
    model: "kv",
    needs: &["get", "set", "cas"],
    load: MIX.load,
    speak: plainly,
};

/// A load on keys of these kinds.
pub(super) fn keys(options: &LoadOptions, kinds: Vec<(Kind, u32)>) -> Box<dyn Load> {
    let options = MixedOptions {
        seed: options.seed,
        keys: options.keys,
        choice: options.choice,
        operations_per_key: options.operations_per_key,
        kinds,
        ..MixedOptions::default()
    };
    Box::new(Mixed::new(options))
}

impl Load for Mixed {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        Mixed::reserve(self, wanted)
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        self.keys_used().into_iter().map(get).collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        self.options.shares()
    }

    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        let weight = |kind| {
            let weights = self.options.kinds.iter().filter(|(known, _)| *known == kind);
            weights.map(|(_, weight)| f64::from(*weight)).sum::<f64>()
        };
        let (once, repeated) = (weight(Kind::Text), weight(Kind::Repeated));
        let part = (
            "append",
            REPEATED_APPEND,
            repeated / (once + repeated).max(f64::MIN_POSITIVE),
        );
        (repeated > 0.0).then_some(part).into_iter().collect()
    }
}
