//! A load with its operations reassigned or rescheduled.

use crate::generator::{AnyGenerator, Context, Generator, Invocation, Next, Shared, soon};
use crate::system::Outcome;
use crate::workload::Load;

/// A load behind a generator that is made of it.
pub(super) struct Shaped {
    /// What the clients do.
    pub(super) generator: AnyGenerator,
    /// What it is made of: keeps what was seen, and knows what to read at the end.
    pub(super) load: Shared<Box<dyn Load>>,
    /// What the generator does of each operation.
    pub(super) shares: Vec<(&'static str, f64)>,
    /// The first clients, so many for one operation only, in this order.
    pub(super) reserved: Vec<(usize, &'static str)>,
}

impl Shaped {
    /// The only operation that a worker does, where there is one.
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
        self.generator.next(context)
    }

    fn next_of(&mut self, context: Context, f: &'static str) -> Next {
        match self.duty(context.worker) {
            Some(duty) if duty != f => soon(context),
            _ => self.load.next_of(context, f),
        }
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.generator.update(context, invocation, outcome);
    }
}

impl Load for Shaped {
    fn final_reads(&self, node: usize) -> Vec<Invocation> {
        self.load.look().final_reads(node)
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        self.shares.clone()
    }

    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        // Whoever weighs the operations himself gets other keys with them.
        let load = self.load.look();
        match load.shares() == self.shares {
            true => load.parts(),
            false => Vec::new(),
        }
    }
}

/// The operation called `f` of a load with these shares, and its share.
///
/// # Errors
/// When there is none: says what there is.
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
