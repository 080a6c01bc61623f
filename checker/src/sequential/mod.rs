//! The sequential consistency checker: finds one order of all operations that respects process order.
//!
//! Lamport's condition (1979) is weaker than linearizability: operations of different processes may be
//! ordered regardless of real time, as long as each process's order is kept. It is not a local property
//! (Herlihy & Wing 1990, §3.2), so all keys that processes share are checked together. Linearizability
//! implies sequential consistency and is fast to check, so it is tried first. Otherwise a search decides
//! ([`search`]). The problem is NP-complete even when every value is written once (Gibbons & Korach 1997), so
//! the search has a budget, and the verdict is unknown if that runs out.
//!
//! An indeterminate operation may take effect at any time after the earlier operations of its process, or
//! never. The later operations of that process may precede it.

mod arrangement;
mod core;
mod program;
mod saturation;
mod search;

use rustc_hash::FxHashMap;

use crate::check::{check, limit_of, with_each_init};
use crate::history::{History, NEVER, OpId, ProcessId};
use crate::model::{
    CheckError, Domain, General, Model, ModelFailure, Registers, WithDomain, caught, model_of,
    model_settings, with_domain,
};
use crate::reference::replay_processes;
use crate::search::Budget;
use crate::transactions::topological;
use crate::verdict::{Analysis, Asked, CheckOptions, Explain, Limit, ModelName, Stand, Verdict, Violations};
use program::{Answer, Program};
use search::search;

/// Decides whether a history is sequentially consistent. The witness is one order of all operations that
/// respects process order, but not necessarily real time.
///
/// # Errors
/// As [`check`]; and [`CheckError::NoMeasure`] for transactions, which have consistency models of their own.
pub fn sequential(history: &History, options: &CheckOptions) -> Result<Analysis, CheckError> {
    let model = model_of(history, options)?;
    if model.is_transactional() {
        return Err(CheckError::NoMeasure(format!(
            "model {model}: for transactions, use --consistency-models strong-session-serializable"
        )));
    }
    if history.knows("drain") {
        let problem = "a drain is checked only for linearizability; record its dequeues instead";
        return Err(CheckError::NoMeasure(problem.to_owned()));
    }
    with_each_init(history, options, model, |options| decide(history, options, model))
}

fn decide(history: &History, options: &CheckOptions, model: ModelName) -> Result<Analysis, CheckError> {
    let budget = Budget::new(options.time_limit, options.memory_limit);
    // Use at most half the time: a history that is not linearizable may still be sequentially consistent.
    let first = check(
        history,
        &CheckOptions {
            explain: Explain::Nothing,
            violations: Violations::First,
            time_limit: options.time_limit.map(|limit| limit / 2),
            ..options.clone()
        },
    )?;
    if let Verdict::Linearizable(witness) = &first.verdict
        && let Some(order) = merged(history, witness.orders.iter().map(|order| &*order.order))
    {
        return Ok(Analysis {
            verdict: Verdict::ordered(None, order),
            question: Asked::Sequential,
            elapsed: budget.elapsed(),
            ..first
        });
    }
    let by = model_settings(history, options, model);
    let question = Question {
        history,
        options,
        budget: &budget,
    };
    let verdict =
        with_domain(history, &by, question).map_err(|problem| CheckError::Init { model, problem })??;
    Ok(Analysis {
        verdict,
        question: Asked::Sequential,
        illegal_keys: Vec::new(),
        elapsed: budget.elapsed(),
        ..first
    })
}

/// Merges the per-key linearizations into one order that also respects process order. Linearizability is
/// local (Herlihy & Wing 1990, theorem 1), so such an order exists unless operations share a timestamp. The
/// per-key orders may then form a cycle, and the result is `None`.
fn merged<'a>(history: &History, orders: impl Iterator<Item = &'a [OpId]>) -> Option<Vec<OpId>> {
    let count = history.len();
    let mut after: Vec<Vec<OpId>> = vec![Vec::new(); count];
    let mut belongs = vec![false; count];
    let mut edge = |before: OpId, then: OpId| after[before.0 as usize].push(then);
    for order in orders {
        for pair in order.windows(2) {
            edge(pair[0], pair[1]);
        }
        for &op in order {
            belongs[op.0 as usize] = true;
        }
    }
    let mut last: FxHashMap<ProcessId, OpId> = FxHashMap::default();
    for operation in history.operations().filter(|op| belongs[op.id().0 as usize]) {
        if let Some(&before) = last.get(&operation.process()) {
            edge(before, operation.id());
        }
        // Later operations need not follow an indeterminate one.
        if operation.end() != NEVER {
            last.insert(operation.process(), operation.id());
        }
    }
    let successors = |at: usize| after[at].iter().map(|then| then.0 as usize);
    let order = topological(count, successors, |_| ())?.into_iter();
    Some(
        order
            .filter(|&at| belongs[at])
            .map(|at| OpId(at as u32))
            .collect(),
    )
}

/// A history and the limits of the search.
#[derive(Clone, Copy)]
pub(crate) struct Question<'a> {
    pub(crate) history: &'a History,
    pub(crate) options: &'a CheckOptions,
    pub(crate) budget: &'a Budget,
}

impl WithDomain for Question<'_> {
    type Output = Result<Verdict, CheckError>;

    fn registers(self, domain: &Registers) -> Self::Output {
        self.check(domain)
    }

    fn general<M: Model>(self, domain: &General<M>, _whole: bool) -> Self::Output {
        self.check(domain)
    }
}

impl Question<'_> {
    fn check<D: Domain>(&self, domain: &D) -> Result<Verdict, CheckError> {
        domain.validate(self.history)?;
        let outcome = caught(|| self.search(domain));
        Ok(outcome.unwrap_or_else(|ModelFailure { message }| {
            let stand = Stand::at_start(self.history);
            Verdict::Unknown(Limit::ModelPanicked { message, stand })
        }))
    }

    fn search<D: Domain>(&self, domain: &D) -> Verdict {
        let mut order = Vec::with_capacity(self.history.len());
        let mut unknown = None;
        // Groups of processes that share no key, even transitively, can be ordered independently.
        for mut program in Program::split(self.history, domain) {
            match search(&mut program, &mut self.budget.meter()) {
                Answer::Legal(part) => order.extend(part),
                Answer::Illegal => {
                    return Verdict::Illegal(Box::new(core::counterexample(self, domain, &program)));
                }
                Answer::Exhausted { limit, taken } => {
                    let stand = Stand {
                        key: None,
                        explained: taken,
                        of: program.required(),
                    };
                    unknown = unknown.or(Some(limit_of(limit, self.options, self.budget, stand)));
                }
            }
        }
        if let Some(limit) = unknown {
            return Verdict::Unknown(limit);
        }
        if let Err(error) = replay_processes(self.history, domain, &order) {
            panic!("the search's own order must replay: {error}");
        }
        Verdict::ordered(None, order)
    }
}

#[cfg(test)]
mod tests;
