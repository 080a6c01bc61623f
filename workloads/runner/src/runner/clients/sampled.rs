//! Limits the final reads of a run that is one of many.

use ordeal_model::{Context, Generator, Invocation, Load, Next};

/// This many of the newest keys are read, and as many of the older ones.
const SAMPLE: usize = 24;

/// Some of `reads`, if they are all of single keys. They must be in the order of their keys' first use.
pub(crate) fn sample(mut reads: Vec<Invocation>) -> Vec<Invocation> {
    if reads.iter().any(|it| it.f != "get") {
        return reads;
    }
    let newest = reads.split_off(reads.len().saturating_sub(SAMPLE));
    let step = reads.len().div_ceil(SAMPLE).max(1);
    reads.into_iter().step_by(step).chain(newest).collect()
}

/// A load that has ended, with a [`sample`] of its final reads.
pub(crate) struct Sampled(pub(crate) Box<dyn Load>);

impl Generator for Sampled {
    fn next(&mut self, _context: Context) -> Next {
        Next::Done
    }
}

impl Load for Sampled {
    fn final_reads(&self, node: usize) -> Vec<Invocation> {
        sample(self.0.final_reads(node))
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        self.0.shares()
    }
}
