//! The load of a user's own workload: its first writes, judged by its program together with its final operations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Result, ensure};
use checker::program::Generated;
use ordeal_judge::crash_state::{Observed, OwnRule, Past, Read, Rule};
use ordeal_model::{Invocation, OwnWorkload, System, invocation_of};
use ordeal_runner::default_recovery_limit;

use super::workload::{Lag, Step, Workload};

/// The steps, one letter each: `w` writes, `m` runs maintenance, `r` reopens and `k` kills.
const SCRIPT: &str = "wwwwwwwmwwwwrwwwwmwwwmwwkwwwmwr";
/// How many operations are generated at a time.
const GENERATED: usize = 1000;
/// The most writes of the load, unless the user sets its size. The program checks all of them for each state.
const WRITES: usize = 250;
/// A recovery is followed by this many writes of each function, from among the next `RESERVE` after the load.
const FURTHER: usize = 2;
const RESERVE: usize = 250;

pub(super) struct Own {
    workload: Arc<OwnWorkload>,
    steps: Vec<Step>,
    /// The keys of the steps and of the further writes.
    keys: BTreeSet<String>,
    growth: Vec<Invocation>,
    further: Vec<Invocation>,
    rule: OwnRule,
}

impl Own {
    pub(super) fn new(
        workload: Arc<OwnWorkload>,
        system: &System,
        seed: u64,
        size: Option<usize>,
    ) -> Result<Self> {
        let mut program = workload.command.start()?;
        let is_write = |operation: &Generated| !workload.reads.contains(&operation.f.as_str());
        let (mut writes, size) = (Vec::new(), size.unwrap_or(WRITES).max(SCRIPT.len()));
        for from in (0..).step_by(GENERATED) {
            let (before, operations) = (writes.len(), program.generate(seed, from, GENERATED)?);
            let is_last = operations.len() < GENERATED;
            writes.extend(operations.into_iter().filter(is_write).map(invocation_of));
            if is_last || writes.len() == before || writes.len() >= size + RESERVE {
                break;
            }
        }
        let mut further = writes.split_off(size.min(writes.len()));
        further.truncate(RESERVE);
        let mut counts = BTreeMap::<&str, usize>::new();
        further.retain(|write| {
            let count = counts.entry(write.f).or_default();
            *count += 1;
            *count <= FURTHER
        });
        let mut writes = writes.into_iter();
        let mut keys = BTreeSet::from_iter(further.iter().map(|it| it.key.clone()));
        let step = |letter| match letter {
            'm' => system
                .operation
                .contains_key("maintain")
                .then_some(Step::Maintain),
            'r' => Some(Step::Reopen),
            'k' => Some(Step::Kill),
            _ => writes
                .next()
                .inspect(|write| keys.extend([write.key.clone()]))
                .map(Step::Write),
        };
        let steps = SCRIPT.chars().filter_map(step).collect();
        keys.remove("");
        let reads = program.final_operations(&Vec::from_iter(keys.clone()))?;
        ensure!(
            !reads.is_empty() && !reads.iter().any(is_write),
            "`crash` observes the store through the workload's `final` operations: return some, and only from `reads`"
        );
        Ok(Self {
            steps,
            keys,
            growth: writes.collect(),
            further,
            rule: OwnRule::new(workload.command.clone()),
            workload,
        })
    }
}

impl Workload for Own {
    fn steps(&self) -> Vec<Step> {
        self.steps.clone()
    }

    fn growth(&self, number: usize) -> Option<Invocation> {
        self.growth.get(number).cloned()
    }

    fn reads(&self, past: Past<'_>) -> Result<Vec<Read>> {
        let mut keys = self.keys.clone();
        keys.extend(past.writes.iter().map(|write| write.key.clone()));
        keys.remove("");
        let reads = self
            .rule
            .with_program(|program| program.final_operations(&Vec::from_iter(keys)))?;
        Ok(reads
            .into_iter()
            .map(invocation_of)
            .map(|read| (read.f, read.key, read.value))
            .collect())
    }

    fn further_writes(&self, _past: Past<'_>) -> Vec<Invocation> {
        self.further.clone()
    }

    fn rule(&self) -> Rule<'_> {
        Rule::Own(&self.rule)
    }

    fn doubt(&self, past: Past<'_>, found: &Observed) -> Result<Option<String>> {
        self.rule.doubt(past, found)
    }

    fn lag(&self, system: &System) -> Option<Lag> {
        let may_wait = self.workload.command.settle.is_none_or(|it| !it.0.is_zero());
        (self.workload.has_invariants && may_wait).then(|| Lag {
            longest: default_recovery_limit(system),
            doubt: "the final reads change while the store gets no writes, so the workload's rule may hold only after \
                    background work. Set `settle` in its [workload] table and use the default load of `crash`, or test \
                    it with `workloads run`",
        })
    }

    fn own_reads(&self) -> Option<Arc<[&'static str]>> {
        Some(self.workload.reads.clone())
    }
}
