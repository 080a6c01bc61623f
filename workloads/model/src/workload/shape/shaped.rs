//! A load with its operations reassigned or rescheduled.

use crate::generator::{AnyGenerator, Context, Generator, Invocation, Next, Shared, Unused, soon};
use crate::system::Outcome;
use crate::workload::{Load, Retry};

/// A load wrapped in a generator that reshapes it.
pub(super) struct Shaped {
    /// The generator that the clients draw from.
    pub(super) generator: AnyGenerator,
    /// The underlying load, which tracks outcomes and provides the final reads.
    pub(super) load: Shared<Box<dyn Load>>,
    /// Each operation's share after reshaping.
    pub(super) shares: Vec<(&'static str, f64)>,
    /// The number of clients dedicated to each operation, starting from the first client.
    pub(super) reserved: Vec<(usize, &'static str)>,
}

impl Shaped {
    /// The operation that a worker is dedicated to, if any.
    fn duty(&self, worker: usize) -> Option<&'static str> {
        let mut up_to = 0;
        let mine = self.reserved.iter().find(|(clients, _)| {
            up_to += clients;
            worker < up_to
        });
        mine.map(|(_, f)| *f)
    }
}

impl Generator for Shaped {
    fn next(&mut self, context: Context) -> Next {
        match (self.duty(context.worker), context.wanted) {
            (None, None) => self.generator.next(context),
            (Some(duty), Some(f)) if duty != f => soon(context),
            (Some(f), _) | (_, Some(f)) => self.load.next_of(context, f),
        }
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.generator.update(context, invocation, outcome);
    }
}

impl Load for Shaped {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        self.load.lock().reserve(wanted)
    }

    fn retry(&mut self, retry: Retry<'_>) -> Option<Invocation> {
        self.load.lock().retry(retry)
    }

    fn final_reads(&self, node: usize) -> Vec<Invocation> {
        self.load.lock().final_reads(node)
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        self.shares.clone()
    }

    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        // Changing the operations' shares also changes the mix of keys, so the load's parts no longer apply.
        let load = self.load.lock();
        match load.shares() == self.shares {
            true => load.parts(),
            false => Vec::new(),
        }
    }
}

/// Looks up the operation `f` and its share in `shares`.
///
/// # Errors
/// If there is no such operation. The message lists those that exist.
pub(super) fn operation(shares: &[(&'static str, f64)], f: &str) -> Result<(&'static str, f64), String> {
    let known = shares.iter().find(|(known, _)| *known == f);
    known.copied().ok_or_else(|| {
        let names: Vec<&str> = shares.iter().map(|(f, _)| *f).collect();
        format!(
            "the workload has no `{f}`; its operations are {}",
            names.join(", ")
        )
    })
}
