//! The entry point of a check: picks the model, splits by key, searches, and merges the verdicts.

mod durable;
mod evidence;
mod unique_ids;

use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use rayon::prelude::*;

use crate::broker;
use crate::explain::{self, EXPLAINING};
use crate::history::{History, OpId, Subhistories, Value};
use crate::model::shapes::refuse_other_shapes;
use crate::model::{
    CheckError, General, Model, ModelFailure, Registers, WithDomain, caught, choose_init, model_of,
    model_settings, with_domain, words_of,
};
use crate::search::{Budget, Compile, Exhausted, Finding, Lead, Room, search_one};
use crate::transactions;
use crate::verdict::{
    Analysis, CheckOptions, Explain, Limit, ModelName, Stand, Verdict, Violations, Witness,
};

pub use durable::{durable, keys_with_losses};
pub use evidence::{Untested, untested};

/// Decides whether a history is linearizable.
///
/// # Errors
/// [`CheckError`] if the history names no known model or has operations that the model does not support. Reaching a
/// time or memory limit is not an error; it yields [`Verdict::Unknown`].
pub fn check(history: &History, options: &CheckOptions) -> Result<Analysis, CheckError> {
    check_key_first(history, options, None)
}

/// Like [`check`], but begins with `key`. If several keys are not linearizable and `key` is among them, the
/// counterexample is about `key`. For callers that have already reported a violation on it, as a
/// [`Monitor`](crate::Monitor) does.
///
/// # Errors
/// As [`check`].
pub fn check_key_first(
    history: &History,
    options: &CheckOptions,
    key: Option<&Value>,
) -> Result<Analysis, CheckError> {
    let model = model_of(history, options)?;
    let analysis = check_as(history, model, options, key)?;
    if matches!(analysis.verdict, Verdict::Illegal(_)) {
        refuse_other_shapes(history, model)?;
    }
    Ok(analysis)
}

/// Minimizes and explains the counterexample of a check with [`Explain::Later`], whose other `options` these are. Does
/// nothing to any other result.
///
/// # Errors
/// As [`check`].
pub fn explain_later(
    history: &History,
    options: &CheckOptions,
    analysis: &mut Analysis,
) -> Result<(), CheckError> {
    let Verdict::Illegal(found) = &mut analysis.verdict else {
        return Ok(());
    };
    let Some(stuck) = explain::postponed(found) else {
        return Ok(());
    };
    let model = model_of(history, options)?;
    let options = CheckOptions {
        init: Some(analysis.init.clone()),
        ..options.clone()
    };
    let left = options.time_limit.map(|all| all.saturating_sub(analysis.elapsed));
    let budget = Budget::new(left, options.memory_limit).at_most(EXPLAINING);
    let explanation = Explanation {
        history,
        stuck,
        budget: &budget,
    };
    **found = with_domain(history, &model_settings(history, &options, model), explanation)
        .map_err(|problem| CheckError::Init { model, problem })?;
    analysis.elapsed += budget.elapsed();
    Ok(())
}

/// A pending explanation of why the search was stuck at an operation.
struct Explanation<'a> {
    history: &'a History,
    stuck: OpId,
    budget: &'a Budget,
}

impl WithDomain for Explanation<'_> {
    type Output = crate::verdict::Counterexample;

    fn registers(self, domain: &Registers) -> Self::Output {
        let Explanation {
            history,
            stuck,
            budget,
        } = self;
        let subhistories = Subhistories::by_key(history);
        let key = history.operation(stuck).key_word();
        let at = (0..subhistories.len()).find(|&at| subhistories.key(at) == key);
        let moments = subhistories.moments(history, at.expect("every key has a subhistory"));
        explain::explain(
            history,
            domain,
            &moments,
            &Lead::Stuck(stuck),
            Explain::Minimal,
            budget,
        )
    }

    fn general<M: Model>(self, _: &General<M>, _: bool) -> Self::Output {
        unreachable!("only the explanation of registers is postponed")
    }
}

fn check_as(
    history: &History,
    model: ModelName,
    options: &CheckOptions,
    key: Option<&Value>,
) -> Result<Analysis, CheckError> {
    if model == ModelName::UniqueIds {
        return Ok(unique_ids::check(history)?);
    }
    if model == ModelName::Scan {
        return transactions::scan::check(history, &options.transactions_of(history));
    }
    if model.is_broker() {
        return Ok(broker::check(history, options)?.analysis);
    }
    if model.is_transactional() {
        let analysis = transactions::check(history, model, &options.transactions_of(history))?;
        return Ok(analysis.into_analysis(history, options.init_of(history)));
    }
    with_each_init(history, options, model, |options| {
        let question = Question {
            history,
            options,
            budget: &Budget::new(options.time_limit, options.memory_limit)
                .with_stall_limit(options.stall_limit),
            first: key,
        };
        with_domain(history, &model_settings(history, options, model), question)
            .map_err(|problem| CheckError::Init { model, problem })?
    })
}

/// Runs `check` with the initial value made explicit. If that value is a guess and the history is not valid with it,
/// also runs it with the alternative, and returns the result that explains more of the history.
pub(crate) fn with_each_init(
    history: &History,
    options: &CheckOptions,
    model: ModelName,
    check: impl Fn(&CheckOptions) -> Result<Analysis, CheckError>,
) -> Result<Analysis, CheckError> {
    let started = Instant::now();
    let init = choose_init(history, options, model);
    // The choice between two initial values needs both counterexamples.
    let explain = match options.explain {
        Explain::Later if init.alternative.is_some() || !model.is_register() => Explain::Minimal,
        other => other,
    };
    let with = |init, time_limit| {
        check(&CheckOptions {
            init: Some(init),
            time_limit,
            explain,
            ..options.clone()
        })
    };
    let progress = |analysis: &Analysis| match &analysis.verdict {
        Verdict::Illegal(found) => (0, found.prefix.last_index),
        Verdict::Unknown(_) => (1, 0),
        Verdict::Linearizable(_) => (2, 0),
    };
    let mut best = with(init.value, options.time_limit)?;
    if let Some(alternative) = init.alternative
        && !matches!(best.verdict, Verdict::Linearizable(_))
    {
        let left = options
            .time_limit
            .map(|all| all.saturating_sub(started.elapsed()));
        let second = with(alternative, left)?;
        if progress(&second) > progress(&best) {
            best = second;
        }
        if let Verdict::Unknown(Limit::Time { allowed, .. }) = &mut best.verdict {
            *allowed = options.time_limit.unwrap_or(*allowed);
        }
    }
    best.init_guessed = init.guessed;
    best.elapsed = started.elapsed();
    Ok(best)
}

/// A pending check of a history, which can run against any domain.
struct Question<'a> {
    history: &'a History,
    options: &'a CheckOptions,
    budget: &'a Budget,
    /// The key to begin with.
    first: Option<&'a Value>,
}

impl WithDomain for Question<'_> {
    type Output = Result<Analysis, CheckError>;

    fn registers(self, domain: &Registers) -> Self::Output {
        self.run(domain, false)
    }

    fn general<M: Model>(self, domain: &General<M>, whole: bool) -> Self::Output {
        self.run(domain, whole)
    }
}

impl Question<'_> {
    fn run<D: Compile>(self, domain: &D, whole: bool) -> Result<Analysis, CheckError> {
        let Question {
            history,
            options,
            budget,
            first,
        } = self;
        domain.validate(history)?;
        history.refuse_other_values(domain.name())?;
        let subhistories = Subhistories::of(history, whole);
        let check = || check_subhistories(history, domain, &subhistories, first, options, budget);
        let (verdict, illegal_keys) = match options.threads {
            None => check(),
            Some(threads) => {
                let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build();
                pool.map_err(|_| CheckError::Threads(threads))?.install(check)
            }
        };
        Ok(Analysis {
            init: domain.init_value(),
            subhistories: subhistories.len(),
            illegal_keys,
            elapsed: budget.elapsed(),
            ..Analysis::new(verdict, domain.name(), history.len())
        })
    }
}

/// Decides whether a history is linearizable in a domain, key by key.
pub(crate) fn check_domain<D: Compile>(
    history: &History,
    domain: &D,
    options: &CheckOptions,
) -> Result<Analysis, CheckError> {
    let question = Question {
        history,
        options,
        budget: &Budget::new(options.time_limit, options.memory_limit),
        first: None,
    };
    question.run(domain, false)
}

/// Decides whether a history is linearizable under a custom model. Operations with a key are checked per key, and
/// failed operations are treated as having no effect. The model and initial value in `options` are ignored.
///
/// # Errors
/// [`CheckError::Threads`] if the requested threads cannot be started. If the model panics, the verdict is
/// [`Verdict::Unknown`].
pub fn check_model<M: Model>(
    history: &History,
    model: M,
    options: &CheckOptions,
) -> Result<Analysis, CheckError> {
    let started = Instant::now();
    let domain = General::new("custom", model, &[], Value::Nil);
    let outcome = panic::catch_unwind(AssertUnwindSafe(|| check_domain(history, &domain, options)));
    // Custom states are also compared and cloned outside the model's methods, where they can panic too.
    outcome.unwrap_or_else(|panicked| {
        let message = words_of(&*panicked);
        let stand = Stand::at_start(history);
        let verdict = Verdict::Unknown(Limit::ModelPanicked { message, stand });
        Ok(Analysis {
            elapsed: started.elapsed(),
            ..Analysis::new(verdict, domain.name, history.len())
        })
    })
}

/// Histories with fewer operations than this are checked on one thread.
const WORTH_THREADS: usize = 4096;
/// The moves that each key's search gets in each round, in units of `BASE_MOVES` plus one for each event. The limits
/// keep a key that is hard to decide from delaying a plain violation on another key. The last round has no limit.
const ROUNDS: [u64; 3] = [2, 16, u64::MAX];
const BASE_MOVES: u64 = 32_768;

/// Searches the subhistories of `order`, and returns their findings in that order. If `has_priority`, the first of them
/// is searched to the end, whatever the others show.
fn search_subhistories<D: Compile>(
    history: &History,
    domain: &D,
    subhistories: &Subhistories,
    order: &[usize],
    has_priority: bool,
    options: &CheckOptions,
    budget: &Budget,
) -> Vec<(usize, Finding)> {
    let stopped = || Finding::Exhausted(Exhausted::Stopped, Stand::default());
    let mut findings = Vec::from_iter(order.iter().map(|&at| (at, stopped())));
    let is_open = |finding: &Finding| {
        matches!(
            finding,
            Finding::Exhausted(Exhausted::Stopped | Exhausted::Time, _)
        )
    };
    let stops_early = options.violations == Violations::First;
    // Report the first violation of the first round that has one, regardless of which thread finishes first.
    let first_illegal = AtomicUsize::new(usize::MAX);
    for units in ROUNDS {
        let open = findings.iter().filter(|(_, finding)| is_open(finding)).count();
        let one = |room: &mut Room, (place, (at, finding)): (usize, &mut (usize, Finding))| {
            if !is_open(finding) || stops_early && first_illegal.load(Ordering::Relaxed) < place {
                return;
            }
            let moments = subhistories.moments(history, *at);
            let mut meter = budget.meter();
            if stops_early && open > 1 && !(has_priority && place == 0) {
                meter = meter.with_move_limit(units.saturating_mul(BASE_MOVES + moments.len() as u64));
            }
            let found = caught(|| search_one(history, domain, &moments, room, &mut meter));
            *finding = found.unwrap_or_else(|failure| {
                // The panic may have left the scratch buffers inconsistent.
                *room = Room::default();
                Finding::Failed(failure)
            });
            if matches!(finding, Finding::Illegal(_)) {
                first_illegal.fetch_min(place, Ordering::Relaxed);
            }
        };
        if history.len() < WORTH_THREADS || open < 2 {
            let mut room = Room::default();
            (findings.iter_mut().enumerate()).for_each(|numbered| one(&mut room, numbered));
        } else {
            (findings.par_iter_mut().enumerate()).for_each_init(Room::default, one);
        }
        if budget.is_over() || first_illegal.load(Ordering::Relaxed) != usize::MAX {
            break;
        }
    }
    findings
}

/// The merged verdict of all keys, and the keys with violations if they were requested.
fn check_subhistories<D: Compile>(
    history: &History,
    domain: &D,
    subhistories: &Subhistories,
    first: Option<&Value>,
    options: &CheckOptions,
    budget: &Budget,
) -> (Verdict, Vec<Value>) {
    let key_of = |at| subhistories.key(at).present().map(|key| history.pool.value(key));
    let mut order = subhistories.largest_first();
    let priority = first.and_then(|_| order.iter().position(|&at| key_of(at).as_ref() == first));
    if let Some(place) = priority {
        order[..=place].rotate_right(1);
    }
    let findings = search_subhistories(
        history,
        domain,
        subhistories,
        &order,
        priority.is_some(),
        options,
        budget,
    );
    let illegal = |(_, finding): &&(usize, Finding)| matches!(finding, Finding::Illegal(_));
    let illegal_keys = if options.violations == Violations::All {
        findings
            .iter()
            .filter(illegal)
            .filter_map(|&(at, _)| key_of(at))
            .collect()
    } else {
        Vec::new()
    };
    if let Some(&(at, Finding::Illegal(ref stuck))) = findings.iter().find(illegal) {
        let moments = subhistories.moments(history, at);
        let budget = budget.at_most(EXPLAINING);
        let explained = explain::explain(history, domain, &moments, stuck, options.explain, &budget);
        return (Verdict::Illegal(Box::new(explained)), illegal_keys);
    }
    let mut verdict = Verdict::Linearizable(Witness::default());
    for (at, finding) in findings {
        let key = key_of(at);
        verdict = verdict.merge(match finding {
            Finding::Legal(order) => Verdict::ordered(key, order),
            Finding::Exhausted(limit, stand) => {
                Verdict::Unknown(limit_of(limit, options, budget, Stand { key, ..stand }))
            }
            Finding::Failed(ModelFailure { message }) => {
                let of = subhistories.moments(history, at).completed().count();
                let stand = Stand {
                    key,
                    explained: 0,
                    of,
                };
                Verdict::Unknown(Limit::ModelPanicked { message, stand })
            }
            Finding::Illegal(_) => unreachable!("returned above"),
        });
    }
    (verdict, illegal_keys)
}

/// The limit to report when the online checker cannot track a key within its memory allowance: the time limit if that
/// has expired, or else the memory limit.
pub(crate) fn search_limit(options: &CheckOptions, budget: &Budget, held: u64, stand: Stand) -> Limit {
    match options.time_limit {
        Some(allowed) if budget.elapsed() > allowed => Limit::Time { allowed, stand },
        _ => Limit::Memory {
            allowed: options.memory_limit.unwrap_or(held),
            stand,
        },
    }
}

pub(crate) fn limit_of(limit: Exhausted, options: &CheckOptions, budget: &Budget, stand: Stand) -> Limit {
    match limit {
        Exhausted::Time if let Some(limit) = budget.stalled_for() => {
            let key = stand.key.map(|key| format!(" on key {key}")).unwrap_or_default();
            let why = format!(
                "the search made no progress for {} s, which is its limit: {} of {} completed operations{key} \
                 linearized; give --time-limit to search for longer",
                limit.as_secs_f64(),
                stand.explained,
                stand.of
            );
            Limit::GivenUp { why }
        }
        Exhausted::Time => Limit::Time {
            allowed: options.time_limit.unwrap_or_default(),
            stand,
        },
        Exhausted::Memory => Limit::Memory {
            allowed: budget.memory(),
            stand,
        },
        Exhausted::Stopped => Limit::Stopped,
    }
}

#[cfg(test)]
mod tests;
