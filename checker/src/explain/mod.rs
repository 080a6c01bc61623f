//! Reduces a violation to a minimal counterexample and explains it.

mod cause;
mod collections;
mod constraints;
mod facts;
mod own;
mod phrases;
mod reduce;
mod sentence;
mod stuck;
mod text;
mod timeline;
mod window;
mod words;

use rustc_hash::FxHashSet;

use crate::history::{self, Fault, History, Moments, NEVER, Nanos, OpId, Operation, Value};
use crate::model::{Domain, Invocation, Model, ModelFailure, Observed, caught};
use crate::search::precheck::{self, texts};
use crate::search::{Budget, Compile, Lead, is_illegal};
use crate::sort::ColdSort;
use crate::verdict::{CoreOperation, Counterexample, CycleEdge, Explain, Prefix};
use reduce::{Core, reduce, reduce_violation};
use window::Window;

pub(crate) use own::{rejection_in, reported};
pub(crate) use reduce::quickxplain;
pub use timeline::timeline;
pub(crate) use words::Words;
pub(crate) use words::own_terms;

/// Explains why a subhistory is not linearizable, starting from what the search found. If the model panics
/// meanwhile, the verdict stands.
pub(crate) fn explain<D: Compile>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    lead: &Lead,
    how: Explain,
    budget: &Budget,
) -> Counterexample {
    let counterexample = caught(|| match (how, lead) {
        (Explain::Nothing, _) => unexplained(history, domain, moments),
        (Explain::Later, &Lead::Stuck(op)) => Counterexample {
            sentence: String::new(),
            operations: vec![show(history, domain, op, false)],
            ..unexplained(history, domain, moments)
        },
        _ => {
            let core = find_core(history, domain, moments, lead, how, budget);
            describe(history, domain, moments, &core.operations, core.minimal)
        }
    });
    counterexample.unwrap_or_else(|ModelFailure { message }| {
        let mut counterexample = unexplained(history, domain, moments);
        counterexample.sentence += &format!("; the model failed while the explanation was built: {message}");
        counterexample
    })
}

/// The operation at which the search was stuck, if [`Explain::Later`] left the counterexample to be explained.
pub(crate) fn postponed(found: &Counterexample) -> Option<OpId> {
    found
        .operations
        .first()
        .filter(|_| found.sentence.is_empty())
        .map(|it| it.id)
}

/// The operations that contradict each other, reduced as far as `how` demands.
fn find_core<D: Compile>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    lead: &Lead,
    how: Explain,
    budget: &Budget,
) -> Core {
    let is_minimal = how != Explain::Prefix;
    let stuck = match lead {
        Lead::Stuck(op) => *op,
        Lead::Violation(found) if is_minimal => {
            return reduce_violation(history, domain, moments, found, budget);
        }
        Lead::Violation(found) => return Core::new(found.operations.clone(), found.doubtful.is_empty()),
    };
    if is_minimal && let Some(core) = at_once(history, domain, moments, budget) {
        return core;
    }
    if let Some(found) = texts::find(domain, moments) {
        let reduces = is_minimal && !found.minimal;
        let core = reduces.then(|| reduced(history, domain, moments, &found.operations, budget));
        let core = core.flatten().filter(|core| core.minimal);
        return core.unwrap_or(Core::new(found.operations, found.minimal));
    }
    let stood = moments.completion(stuck).expect("what is stuck completes");
    let end = first_illegal(history, domain, moments, stood, budget);
    let prefix = &moments.packed()[..=end];
    let candidates = candidates(history, domain, prefix);
    match is_minimal {
        true => reduce(history, domain, prefix, &candidates, budget),
        false => Core::new(candidates, false),
    }
}

/// A counterexample that names only the key, for when no explanation is built.
fn unexplained<D: Domain>(history: &History, domain: &D, moments: &Moments<'_>) -> Counterexample {
    let last = moments.completed().last().map(|op| history.operation(op));
    let last = last.expect("without a completion everything is legal");
    let key = last.key();
    let of = key
        .as_ref()
        .map(|key| format!(" on key {key}"))
        .unwrap_or_default();
    Counterexample {
        sentence: format!("no order explains the operations{of}"),
        key,
        init: domain.init_value(),
        prefix: Prefix::until(Some(last)),
        ..Counterexample::default()
    }
}

/// The counterexample for a contradiction that can be found without a search.
fn at_once<D: Compile>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    budget: &Budget,
) -> Option<Core> {
    let problem = domain.compile(history, moments);
    let witness = precheck::find(&problem)?;
    let witness: Vec<OpId> = witness.into_iter().map(|call| problem.call(call).op).collect();
    let core = reduced(history, domain, moments, &witness, budget)?;
    // If the core is not minimal, the search did not confirm the contradiction or ran out of budget. Return `None`
    // then, so that the caller falls back to the full search.
    core.minimal.then_some(core)
}

/// Minimizes a small set of operations that contradict each other.
fn reduced<D: Compile>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    operations: &[OpId],
    budget: &Budget,
) -> Option<Core> {
    let last = operations.iter().max_by_key(|op| history.operation(**op).end())?;
    let end = moments.completion(*last)?;
    Some(reduce(
        history,
        domain,
        &moments.packed()[..=end],
        operations,
        budget,
    ))
}

/// The operations of a prefix that must have taken effect in it.
fn candidates<D: Domain>(history: &History, domain: &D, prefix: &[u32]) -> Vec<OpId> {
    let complete = Moments::all(history, prefix).completed();
    complete
        .filter(|&op| counts(domain, history.operation(op)))
        .collect()
}

/// Whether an operation has a known result, so that it must take effect unless it is treated as indeterminate.
fn counts<D: Domain>(domain: &D, operation: Operation<'_>) -> bool {
    let call = domain.call(operation, true).ok().flatten();
    call.is_some_and(|call| call.result != Observed::Unknown)
}

/// Builds the full description of a counterexample. It uses no search engine and is deterministic, so that the
/// proof verifier can rebuild the text and compare it.
///
/// `moments` covers the whole subhistory. Only the prefix up to the counterexample's last completion is needed,
/// because later operations cannot help to linearize it.
pub(crate) fn describe<D: Domain>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    core: &[OpId],
    minimal: bool,
) -> Counterexample {
    let mut core = core.to_vec();
    core.cold_sort_by_key(|&op| history.operation(op).start());
    let core = &core;
    let last = core
        .iter()
        .map(|&op| history.operation(op))
        .max_by_key(|operation| operation.end())
        .expect("nothing contradicts nothing");
    let end = moments
        .completion(last.id())
        .expect("what is in a core completes");
    let prefix = &moments.packed()[..=end];
    let needed: FxHashSet<OpId> = core.iter().copied().collect();
    let observes = |op: OpId| {
        let call = domain.call(history.operation(op), true).ok().flatten();
        call.is_some_and(|call| domain.rules().only_observes(&call))
    };
    // A counterexample can hold most operations of a long history, and a hash set that large is slow.
    let mut in_core = vec![false; history.len()];
    core.iter().for_each(|op| in_core[op.0 as usize] = true);
    let left_out = candidates(history, domain, prefix);
    let left_out = left_out.into_iter().filter(|op| !in_core[op.0 as usize]);
    let (dropped, weakened): (Vec<OpId>, Vec<OpId>) = left_out.partition(|&op| observes(op));
    let words = Words::of(history);
    let known = Moments::some(history, prefix, &needed);
    let cycle = constraints::cycle(history, domain, &known, core, &words);
    let explanation = sentence::tell(
        history,
        domain,
        &Story {
            moments,
            known: &known,
            core,
            cycle: &cycle,
            stuck: last.id(),
        },
    );
    let mut listed: Vec<OpId> = core.to_vec();
    let concerned = explanation.concerned.iter().copied();
    listed.extend(concerned.chain(cycle.iter().map(|edge| edge.from)));
    listed.cold_sort_by_key(|op| history.operation(*op).start());
    listed.dedup();
    Counterexample {
        sentence: explanation.sentence,
        anomaly: explanation.anomaly,
        key: last.key(),
        init: domain.init_value(),
        operations: listed
            .into_iter()
            .map(|op| show(history, domain, op, !in_core[op.0 as usize]))
            .collect(),
        prefix: Prefix::until(Some(last)),
        weakened: weakened.len(),
        dropped: dropped.len(),
        minimal,
        faults: faults(history, last),
        stuck: match core.len() {
            _ if domain.collection().is_some() && known.operations() > LONGEST_COLLECTION => Vec::new(),
            0..=MOST_FOLLOWED => stuck::reasons(history, domain, &known, &words),
            _ => Vec::new(),
        },
        cycle,
    }
}

/// The maximum size of a counterexample that is explained step by step.
const MOST_FOLLOWED: usize = 64;
/// After more operations than this, a collection has too many states to list.
const LONGEST_COLLECTION: usize = 2000;

/// The first completion at which the history stops being linearizable.
///
/// This is the completion at which the search got stuck, unless the search stopped early by looking ahead. Then
/// it is a later one.
fn first_illegal<D: Compile>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    stood: usize,
    budget: &Budget,
) -> usize {
    let completions: Vec<usize> = moments
        .iter()
        .enumerate()
        .skip(stood)
        .filter(|(_, (_, completes))| *completes)
        .map(|(at, _)| at)
        .collect();
    // It is almost always the first of these completions, so first try to prove that cheaply with a short window.
    let so_far = Moments::all(history, &moments.packed()[..=completions[0]]);
    let complete: FxHashSet<OpId> = so_far.completed().collect();
    let so_far = Moments::some(history, so_far.packed(), &complete);
    if Window::find(
        history,
        domain,
        &so_far,
        &mut budget.meter().with_move_limit(NEARBY),
    )
    .is_some()
    {
        return completions[0];
    }
    let illegal = |end: usize| {
        let prefix = &moments.packed()[..=end];
        let complete: FxHashSet<OpId> = Moments::all(history, prefix).completed().collect();
        let moments = Moments::some(history, prefix, &complete);
        // If the check is undecided, move on to a longer prefix: the longest is known to be invalid.
        is_illegal(history, domain, &moments, &mut budget.meter()) == Some(true)
    };
    let (mut least, mut step) = (0, 1);
    let mut most = completions.len() - 1;
    while least < most {
        let tried = (least + step - 1).min(most - 1);
        if illegal(completions[tried]) {
            most = tried;
            break;
        }
        least = tried + 1;
        step *= 2;
    }
    completions[least + completions[least..most].partition_point(|&end| !illegal(end))]
}

/// The budget, in search moves, for finding a violation near the point where the search got stuck.
const NEARBY: u64 = 1 << 16;

/// The inputs of an explanation.
pub(crate) struct Story<'a> {
    /// The whole subhistory.
    pub(crate) moments: &'a Moments<'a>,
    /// The prefix up to the counterexample's last completion. Operations outside the counterexample are indeterminate
    /// in it.
    pub(crate) known: &'a Moments<'a>,
    pub(crate) core: &'a [OpId],
    pub(crate) cycle: &'a [CycleEdge],
    /// The counterexample's last operation to complete.
    pub(crate) stuck: OpId,
}

fn show<D: Domain>(history: &History, domain: &D, op: OpId, weakened: bool) -> CoreOperation {
    let operation = history.operation(op);
    let weakened = weakened && operation.end() != NEVER;
    CoreOperation::of(operation, weakened, describe_operation(domain, operation))
}

/// A human-readable description of an operation.
pub(crate) fn describe_operation<D: Domain>(domain: &D, operation: Operation<'_>) -> String {
    if domain.has_own_terms() {
        return own_terms(operation);
    }
    match domain.call(operation, operation.end() != NEVER) {
        Ok(Some(call)) => phrase(&call, operation.key().as_ref()),
        _ => format!("{} (no effect)", own_terms(operation)),
    }
}

/// `wrote k=5`, `read k=4`, ...; without the key where there is none.
pub(crate) fn phrase(call: &Invocation, key: Option<&Value>) -> String {
    let is = key.map(|key| format!("{key}=")).unwrap_or_default();
    let of = key.map(|key| format!("{key} ")).unwrap_or_default();
    let maybe = if call.result == Observed::Unknown {
        "perhaps "
    } else {
        ""
    };
    let pair = call
        .input
        .as_list()
        .and_then(|pair| Some((pair.first()?, pair.get(1)?)));
    match (&*call.f, &call.result, pair) {
        ("get", Observed::Ok(seen, _), _) => format!("read {is}{seen}"),
        ("set", ..) => format!("{maybe}wrote {is}{}", call.input),
        ("delete", ..) => format!(
            "{maybe}deleted {}",
            key.map_or_else(|| "it".to_owned(), Value::to_string)
        ),
        ("append", ..) => match key {
            Some(key) => format!("{maybe}appended {} to {key}", call.input),
            None => format!("{maybe}appended {}", call.input),
        },
        ("cas", Observed::Mismatch(reported), Some(_)) if call.asked_rev.is_some() => {
            let rev = call.asked_rev.unwrap_or_default();
            let reported = match reported {
                Some(current) => format!("a mismatch, with the value {current}"),
                None => "a mismatch".to_owned(),
            };
            format!("expected {of}revision {rev} in a cas and got {reported}")
        }
        ("cas", Observed::Mismatch(Some(current)), Some((expected, _))) => {
            format!("expected {is}{expected} in a cas and got {current}")
        }
        ("cas", Observed::Mismatch(None), Some((expected, _))) => {
            format!("expected {is}{expected} in a cas and got a mismatch")
        }
        ("cas", _, Some((expected, new))) => match call.asked_rev {
            Some(rev) => format!("{maybe}changed {of}to {new} by a cas that expected revision {rev}"),
            None => format!("{maybe}changed {of}from {expected} to {new} by cas"),
        },
        ("enqueue", ..) => format!("{maybe}enqueued {of}{}", call.input),
        ("add", ..) => format!("{maybe}added {of}{}", call.input),
        ("dequeue", Observed::Ok(Value::Nil, _), _) => format!("found {of}the queue empty"),
        ("dequeue", Observed::Ok(taken, _), _) => format!("dequeued {of}{taken}"),
        ("dequeue", ..) => format!("{maybe}dequeued {of}something"),
        ("drain", Observed::Ok(taken, _), _) => format!("drained {of}{}", brief(taken)),
        ("read", Observed::Ok(seen, _), _) => format!("read {is}{}", brief(seen)),
        ("acquire" | "release", ..) => {
            let owner = match call.input.is_nil() {
                true => String::new(),
                false => format!(" as {}", call.input),
            };
            format!("{maybe}{}d {of}the lock{owner}", call.f)
        }
        (f, Observed::Ok(result, _), _) if call.input.is_nil() && !result.is_nil() => {
            format!("{f} {of}-> {result}")
        }
        (f, Observed::Ok(result, _), _) if result.is_nil() => format!("{f} {of}{}", call.input),
        (f, Observed::Ok(result, _), _) => format!("{f} {of}{} -> {result}", call.input),
        (f, ..) => format!("{maybe}{f} {of}{}", call.input),
    }
}

/// A value for a sentence. Of a long list only the ends are shown.
fn brief(value: &Value) -> String {
    const SHOWN: usize = 8;
    let Some(all) = value.as_list().filter(|all| all.len() > 3 * SHOWN) else {
        return value.to_string();
    };
    let joined = |some: &[Value]| some.iter().map(Value::to_string).collect::<Vec<_>>().join(" ");
    let (first, last) = (joined(&all[..SHOWN]), joined(&all[all.len() - SHOWN..]));
    format!("[{first} … {last}] ({} elements)", all.len())
}

/// The faults that were active during an operation, or else the most recent ones before it.
pub(crate) fn faults(history: &History, operation: Operation<'_>) -> Vec<String> {
    let (begun, over) = (operation.invoked_index(), operation.completed_index());
    let mut before = history::faults(history, |event| event.index);
    before.retain(|fault| fault.harms && over.is_none_or(|over| fault.from < over));
    let is_on = |fault: &Fault| fault.to.is_none_or(|to| to > begun);
    if before.iter().any(is_on) {
        before.retain(is_on);
    }
    let time = |index: u64| {
        let mut events = history.nemesis_events().iter();
        let event = events.find(|event| event.index == index);
        event.map_or(Nanos(0), |event| event.time)
    };
    let recent = &before[before.len().saturating_sub(FAULTS_SHOWN)..];
    let descriptions = recent.iter().map(|fault| match fault.to {
        None => format!("{}, since {}", fault.said, time(fault.from)),
        Some(_) if fault.moment => format!("{} at {}", fault.said, time(fault.from)),
        Some(to) => format!("{} from {} to {}", fault.said, time(fault.from), time(to)),
    });
    descriptions.collect()
}

/// The maximum number of faults listed with a violation.
const FAULTS_SHOWN: usize = 4;

/// The budget for minimizing a violation, in search moves (a few seconds at most). A value that was written
/// hundreds of times can exhaust it; the partly minimized counterexample is then reported.
pub(crate) const EXPLAINING: u64 = 5_000_000;
