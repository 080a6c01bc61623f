//! Generator combinators: mixes, sequences and limits.
//!
//! Each worker has at most one operation in flight, so a completion belongs to the part that last served that worker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::{Context, Generator, Invocation, Next};
use crate::system::Outcome;

/// A generator of any kind.
pub(crate) type AnyGenerator = Box<dyn Generator>;

/// Chooses among several generators at random, by weight. One that has ended is no longer chosen.
pub(crate) struct Mix {
    rng: ChaCha12Rng,
    parts: Vec<(u32, AnyGenerator)>,
    /// The (part, worker) pairs for which the part has ended.
    ended: BTreeSet<(usize, usize)>,
    /// The part that last served each worker.
    asked: BTreeMap<usize, usize>,
}

impl Mix {
    /// Mixes `parts` by their weights, with choices determined by `seed`.
    ///
    /// # Panics
    /// When all weights are zero.
    #[must_use]
    pub(crate) fn new(seed: u64, parts: Vec<(u32, AnyGenerator)>) -> Self {
        assert!(
            parts.iter().any(|(weight, _)| *weight > 0),
            "a mix needs a weight"
        );
        Self {
            rng: ChaCha12Rng::seed_from_u64(seed),
            ended: BTreeSet::new(),
            parts,
            asked: BTreeMap::new(),
        }
    }
}

impl Generator for Mix {
    fn next(&mut self, context: Context) -> Next {
        loop {
            let open = |part: &usize| !self.ended.contains(&(*part, context.worker));
            let left: Vec<usize> = (0..self.parts.len()).filter(open).collect();
            let weights: u32 = left.iter().map(|part| self.parts[*part].0).sum();
            if weights == 0 {
                return Next::Done;
            }
            let mut dice = self.rng.random_range(0..weights);
            let chosen = left.into_iter().find(|part| {
                let weight = self.parts[*part].0;
                let here = dice < weight;
                dice = dice.saturating_sub(weight);
                here
            });
            let part = chosen.expect("the dice stay below the sum of the weights");
            match self.parts[part].1.next(context) {
                Next::Done => _ = self.ended.insert((part, context.worker)),
                next => {
                    self.asked.insert(context.worker, part);
                    return next;
                }
            }
        }
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        let part = self.asked.get(&context.worker).copied().unwrap_or(0);
        self.parts[part].1.update(context, invocation, outcome);
    }
}

/// Runs generators in sequence. Each worker moves to the next part as soon as the current one has ended for it.
pub(crate) struct Then {
    parts: Vec<AnyGenerator>,
    at: BTreeMap<usize, usize>,
}

impl Then {
    /// These parts in this order.
    #[must_use]
    pub(crate) fn new(parts: Vec<AnyGenerator>) -> Self {
        Self {
            parts,
            at: BTreeMap::new(),
        }
    }
}

impl Generator for Then {
    fn next(&mut self, context: Context) -> Next {
        let at = self.at.entry(context.worker).or_insert(0);
        while let Some(part) = self.parts.get_mut(*at) {
            match part.next(context) {
                Next::Done => *at += 1,
                next => return next,
            }
        }
        Next::Done
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        let at = self.at.get(&context.worker).copied().unwrap_or(0);
        if let Some(part) = self.parts.get_mut(at) {
            part.update(context, invocation, outcome);
        }
    }
}

/// Restricts a generator to the operations named `f`.
pub(crate) struct Only<G> {
    inner: G,
    f: &'static str,
}

impl<G> Only<G> {
    /// Keeps only the operations of `inner` that are named `f`.
    #[must_use]
    pub(crate) fn new(inner: G, f: &'static str) -> Self {
        Self { inner, f }
    }
}

impl<G: Generator> Generator for Only<G> {
    fn next(&mut self, context: Context) -> Next {
        self.inner.next_of(context, self.f)
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.inner.update(context, invocation, outcome);
    }
}

/// A shared generator: all clones use the same state.
pub(crate) struct Shared<G: ?Sized>(Arc<Mutex<G>>);

impl<G> Shared<G> {
    /// Shares `inner`.
    #[must_use]
    pub(crate) fn new(inner: G) -> Self {
        Self(Arc::new(Mutex::new(inner)))
    }

    /// Locks the generator for a change.
    pub(crate) fn lock(&self) -> impl std::ops::DerefMut<Target = G> {
        self.0.lock()
    }
}

impl<G: ?Sized> Clone for Shared<G> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<G: Generator + ?Sized> Generator for Shared<G> {
    fn next(&mut self, context: Context) -> Next {
        self.0.lock().next(context)
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.0.lock().update(context, invocation, outcome);
    }
}

/// Ends after a fixed number of operations.
pub(crate) struct Limit<G> {
    inner: G,
    left: u64,
}

impl<G> Limit<G> {
    /// At most `operations` operations of `inner`.
    #[must_use]
    pub(crate) fn new(inner: G, operations: u64) -> Self {
        Self {
            inner,
            left: operations,
        }
    }
}

impl<G: Generator> Generator for Limit<G> {
    fn next(&mut self, context: Context) -> Next {
        if self.left == 0 {
            return Next::Done;
        }
        let next = self.inner.next(context);
        self.left -= u64::from(matches!(next, Next::Invoke { .. }));
        next
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.inner.update(context, invocation, outcome);
    }
}
