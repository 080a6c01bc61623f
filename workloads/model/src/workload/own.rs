//! A user's own workload, whose operations come from the program of a `[workload.NAME]` table.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, Result, bail, ensure};
use checker::program::{Generated, Offer, Program, ProgramError};
use parking_lot::Mutex;

use super::any::{AnyWorkload, interned};
use super::{Load, Retry};
use crate::generator::{Context, Generator, Invocation, Next, at_once, soon};
use crate::system::{ProgramCommand, System};

/// How many operations are fetched at once.
const BATCH: usize = 256;
/// How many operations are generated before a run, to learn how frequent each function is.
const SAMPLE: usize = 1000;
/// The most operations that are discarded in search of a wanted one.
const PASSED_OVER: usize = 1000;
/// An audit stops looking further ahead for an operation once this many are waiting.
const MOST_AHEAD: usize = 20_000;
/// The part of a function's operations that is expected to succeed. The system may rightly refuse many.
const SUCCESSES: f64 = 0.25;

/// The invocation of an operation that a program generated.
pub fn invocation_of(generated: Generated) -> Invocation {
    Invocation::new(
        interned(&generated.f),
        generated.key.unwrap_or_default(),
        generated.value,
    )
}

/// The program of a workload, and what it said about itself.
#[derive(Debug)]
pub struct OwnWorkload {
    pub command: ProgramCommand,
    /// The functions that never change the state.
    pub reads: Arc<[&'static str]>,
    pub has_invariants: bool,
    shares: Vec<(&'static str, f64)>,
    /// The program's first error during the load.
    failure: OnceLock<String>,
}

impl OwnWorkload {
    /// Starts the program of `workload` briefly, to check that it works and fits `system`. `None` for a built-in one.
    pub fn examine(workload: AnyWorkload, system: &System, seed: u64) -> Result<Option<Arc<Self>>> {
        let AnyWorkload::Own(name) = workload else {
            return Ok(None);
        };
        let Some(table) = system.workloads.get(name) else {
            return Ok(None);
        };
        let section = || format!("[workload.{name}] of system {}", system.name);
        let own = Self::sample(table.command(system), system, seed).with_context(section)?;
        Ok(Some(Arc::new(own)))
    }

    fn sample(command: ProgramCommand, system: &System, seed: u64) -> Result<Self> {
        let mut program = command.start_first()?;
        let greeting = program.greeting().clone();
        ensure!(
            (greeting.offers.iter()).any(|offer| matches!(offer, Offer::Model | Offer::Invariants)),
            "the workload program checks nothing; implement `step` or `invariants`"
        );
        let has_invariants = greeting.offers.contains(&Offer::Invariants);
        ensure!(
            command.settle.is_none_or(|limit| limit.0.is_zero())
                || has_invariants && greeting.offers.contains(&Offer::Final),
            "`settle` repeats the final operations until the invariants hold; implement `final` and `invariants`, or \
             remove it"
        );
        if let Some(f) = greeting
            .functions
            .iter()
            .find(|f| !system.operation.contains_key(*f))
        {
            bail!("its function `{f}` needs {}", system.place_of_operation(f));
        }
        let sample = program.generate(seed, 0, SAMPLE)?;
        let share = |f: &String| {
            let count = sample.iter().filter(|operation| operation.f == *f).count();
            (count > 0).then(|| (interned(f), SUCCESSES * count as f64 / sample.len() as f64))
        };
        ensure!(
            sample
                .iter()
                .any(|operation| !greeting.reads.contains(&operation.f)),
            "none of its first {SAMPLE} operations changes anything, so it would test nothing"
        );
        Ok(Self {
            command,
            has_invariants,
            reads: greeting.reads.iter().map(|f| interned(f)).collect(),
            shares: greeting.functions.iter().filter_map(share).collect(),
            failure: OnceLock::new(),
        })
    }

    /// Its operations for `seed`. The program starts when the first is needed.
    pub fn load(self: &Arc<Self>, seed: u64) -> Box<dyn Load> {
        Box::new(OwnLoad {
            workload: self.clone(),
            program: Mutex::default(),
            seed,
            fetched: 0,
            ready: VecDeque::new(),
            keys: BTreeSet::new(),
        })
    }

    /// Fails if the program failed while it generated operations.
    pub fn require_success(&self) -> Result<()> {
        self.failure.get().map_or(Ok(()), |error| bail!("{error}"))
    }
}

struct OwnLoad {
    workload: Arc<OwnWorkload>,
    program: Mutex<Option<Program>>,
    seed: u64,
    fetched: u64,
    ready: VecDeque<Invocation>,
    /// The keys that were used.
    keys: BTreeSet<String>,
}

impl OwnLoad {
    /// The operations that `request` gets from the program. After an error there are none, which ends the load.
    fn fetch(
        &self,
        request: impl FnOnce(&mut Program) -> Result<Vec<Generated>, ProgramError>,
    ) -> Vec<Invocation> {
        let (failure, mut program) = (&self.workload.failure, self.program.lock());
        if failure.get().is_some() {
            return Vec::new();
        }
        let generated = match &mut *program {
            Some(program) => request(program),
            none => (self.workload.command.start()).and_then(|started| request(none.insert(started))),
        };
        let generated = generated
            .map_err(|error| failure.set(error.to_string()))
            .unwrap_or_default();
        generated.into_iter().map(invocation_of).collect()
    }

    fn fetch_batch(&mut self) {
        let batch = self.fetch(|program| program.generate(self.seed, self.fetched, BATCH));
        self.fetched += batch.len() as u64;
        self.ready.extend(batch);
    }

    fn take(&mut self, place: usize) -> Option<Invocation> {
        let invocation = self.ready.remove(place)?;
        if !invocation.key.is_empty() && !self.keys.contains(&invocation.key) {
            self.keys.insert(invocation.key.clone());
        }
        Some(invocation)
    }
}

impl Generator for OwnLoad {
    fn next(&mut self, context: Context) -> Next {
        // The program knows nothing of `wanted`, so other operations are discarded.
        for _ in 0..PASSED_OVER {
            if self.ready.is_empty() {
                self.fetch_batch();
            }
            match self.take(0) {
                Some(it) if context.wanted.is_some_and(|f| f != it.f) => {}
                next => return next.map_or(Next::Done, |it| at_once(context, it)),
            }
        }
        soon(context)
    }
}

impl Load for OwnLoad {
    fn retry(&mut self, Retry { f, key }: Retry<'_>) -> Option<Invocation> {
        let fits = |it: &Invocation| it.f == f && key.is_none_or(|key| it.key == key);
        for _ in 0..SAMPLE.div_ceil(BATCH) {
            if self.ready.len() < MOST_AHEAD && !self.ready.iter().any(fits) {
                self.fetch_batch();
            }
        }
        self.take(self.ready.iter().position(fits)?)
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        if self.fetched == 0 {
            return Vec::new();
        }
        self.fetch(|program| program.final_operations(&Vec::from_iter(self.keys.iter().cloned())))
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        self.workload.shares.clone()
    }
}
