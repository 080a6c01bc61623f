//! The load shared by the `set`, `queue` and `counter` workloads, which insert numbers and read or remove them.

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::{Load, LoadOptions};
use crate::generator::{Context, Generator, Invocation, Next, Unused, Window, at_once, is_to_be};
use crate::system::Outcome;

/// The parameters of such a load.
pub(super) struct Collection {
    /// The operation that puts a number in, and its expected share of successes.
    pub(super) write: (&'static str, f64),
    /// The operation that reads or takes out, and its expected share of successes.
    pub(super) read: (&'static str, f64),
    /// One of the two operations, and the probability of drawing it.
    pub(super) drawn: (&'static str, f64),
    /// The upper bound of random numbers. With `None` the numbers count up, so they are unique for their key.
    pub(super) largest: Option<i64>,
    /// Operations on a key before a new key replaces it.
    pub(super) operations_per_key: u32,
    /// How often each key is read through each node at the end.
    pub(super) final_reads: usize,
}

impl Collection {
    pub(super) fn load(self, options: &LoadOptions) -> Box<dyn Load> {
        Box::new(CollectionLoad {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            window: Window::new(options.keys, options.choice, || ((), self.operations_per_key)),
            kind: self,
        })
    }
}

struct CollectionLoad {
    kind: Collection,
    rng: ChaCha12Rng,
    window: Window<()>,
}

impl Generator for CollectionLoad {
    fn next(&mut self, context: Context) -> Next {
        let (kind, (drawn, share)) = (&self.kind, self.kind.drawn);
        let place = self.window.draw(&mut self.rng);
        let writes = is_to_be(drawn, context.wanted, self.rng.random_bool(share)) == (drawn == kind.write.0);
        let random = kind.largest.map(|largest| self.rng.random_range(1..=largest));
        let (key, (), written) = self.window.take_numbered(place, || ((), kind.operations_per_key));
        *written += i64::from(writes);
        let (f, value) = match writes {
            true => (kind.write.0, Value::Int(random.unwrap_or(*written))),
            false => (kind.read.0, Value::Nil),
        };
        at_once(context, Invocation::new(f, key, value))
    }

    fn update(&mut self, _context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.window.refund_if_unsent(&invocation.key, outcome);
    }
}

impl Load for CollectionLoad {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        self.window.reserve(wanted)
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        // Read in rounds, because two dequeues of one key would compete if they were sent together.
        let keys = (0..self.kind.final_reads).flat_map(|_| self.window.used());
        keys.map(|key| Invocation::new(self.kind.read.0, key, Value::Nil))
            .collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![self.kind.write, self.kind.read]
    }
}
