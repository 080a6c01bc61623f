//! The requests of `[exercise]` as a load, which goes on during faults. `crash` records a cluster under it.

use std::collections::{BTreeMap, VecDeque};

use checker::history::Value;
use ordeal_model::{
    Context, Generator, Invocation, Load, Next, Owner, REQUEST, Retry, Sequences, at_once, soon,
};

/// Each worker sends one sequence after another. Each sequence is a round of its own, so that it can be dumped alone.
pub(in crate::runner) struct SequenceLoad {
    sequences: Sequences,
    rounds: usize,
    /// The rest of each worker's sequence.
    pending: BTreeMap<usize, VecDeque<Invocation>>,
}

impl SequenceLoad {
    pub(in crate::runner) fn new(sequences: Sequences) -> Self {
        Self {
            sequences,
            rounds: 0,
            pending: BTreeMap::new(),
        }
    }

    /// Leaves out the requests that name none of the sequence's keys, because they may change those of others.
    fn draw(&mut self) -> VecDeque<Invocation> {
        self.rounds += 1;
        let owner = Owner {
            round: self.rounds,
            sequence: 0,
        };
        let texts = self.sequences.draw().into_iter().map(|it| it.text);
        texts
            .filter(|text| text.contains("{prefix}") || text.contains("{id}"))
            .map(|text| Invocation::new(REQUEST, owner.prefix(), Value::from(text.as_str())))
            .collect()
    }
}

impl Generator for SequenceLoad {
    fn next(&mut self, context: Context) -> Next {
        let rest = self.pending.remove(&context.worker).filter(|it| !it.is_empty());
        let mut rest = rest.unwrap_or_else(|| self.draw());
        let request = rest.pop_front();
        self.pending.insert(context.worker, rest);
        request.map_or(soon(context), |it| at_once(context, it))
    }
}

impl Load for SequenceLoad {
    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        Vec::new()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![(REQUEST, 1.0)]
    }

    fn retry(&mut self, _retry: Retry<'_>) -> Option<Invocation> {
        self.draw().pop_front()
    }
}
