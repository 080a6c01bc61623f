//! Checks eventual consistency, explains a violation, and measures how long the replicas took to agree.

use std::collections::BTreeSet;
use std::time::Instant;

use crate::explain::{describe_operation, reported};
use crate::history::{History, Nanos, Operation, Outcome, Value};
use crate::model::eventual::{Access, Breach, Eventual, Replicated};
use crate::model::{CheckError, choose_init, registers};
use crate::verdict::{Analysis, Anomaly, CheckOptions, Counterexample, Limit, ModelName, Verdict, Witness};

/// The result of a check of eventual consistency.
#[derive(Debug)]
pub struct Convergence {
    /// The verdict. Its witness has, for each key, the last read of each replica. Its note says how long they took.
    pub analysis: Analysis,
    /// The keys that further reads may yet show to have converged.
    pub pending: BTreeSet<Value>,
    /// Whether at least one key was written and then read at two different replicas, so that they could be compared.
    pub has_compared: bool,
}

/// Checks that a history of registers or sets is eventually consistent.
///
/// # Errors
/// [`CheckError`] if the history has another model, or appends.
pub fn check_convergence(
    history: &History,
    options: &CheckOptions,
    promise: Eventual,
) -> Result<Convergence, CheckError> {
    let started = Instant::now();
    let state = Replicated::of(history, options)?;
    let (mut verdict, mut pending) = (Verdict::Linearizable(Witness::default()), BTreeSet::new());
    let mut timing = Timing::default();
    for (key, accesses) in &state.keys {
        if let Some(breach) = state.breach(accesses, &Vec::from_iter(accesses), promise) {
            verdict = Verdict::Illegal(Box::new(counterexample(
                history, options, &state, &breach, promise,
            )));
            pending.clear();
            break;
        }
        verdict = verdict.merge(match state.agreement(accesses) {
            Ok(last) => {
                timing.add(accesses, &last, state.quiet.unwrap_or_default());
                let order = last.iter().map(|read| read.op.id()).collect();
                Verdict::ordered(key.clone(), order)
            }
            Err(why) => {
                pending.extend(state.quiet.and(key.clone()));
                let what = key.as_ref().map_or("the value".to_owned(), |key| format!("key {key}"));
                let why = format!(
                    "cannot tell whether {what} converged: {why}. The history must end with reads at every node, until they agree or for {:?}",
                    promise.within
                );
                Verdict::Unknown(Limit::NoEvidence { why })
            }
        });
    }
    if timing.differed.is_some() && has_coarse_times(history, promise) {
        let why = format!(
            "cannot tell whether the replicas converged within {:?}, because the times are too small to be nanoseconds. \
             Record nanoseconds, or name the unit in the columns of a table, as in call_ms and return_ms",
            promise.within
        );
        verdict = verdict.merge(Verdict::Unknown(Limit::NoEvidence { why }));
    }
    let note = matches!(verdict, Verdict::Linearizable(_)).then(|| timing.sentence(promise));
    let analysis = Analysis {
        init: state.init.clone(),
        init_guessed: choose_init(history, options, state.model).guessed,
        subhistories: state.keys.len(),
        notes: Vec::from_iter(note),
        elapsed: started.elapsed(),
        ..Analysis::of_invariants(history, state.model, verdict)
    };
    Ok(Convergence {
        analysis,
        pending,
        has_compared: timing.replicas > 1,
    })
}

/// Whether the history's times appear to be in a coarser unit than nanoseconds. This is assumed if the user has set a
/// convergence limit of over ten times the history's length, and most operations seem to take under 10 µs.
fn has_coarse_times(history: &History, promise: Eventual) -> bool {
    let ends = || {
        history
            .operations()
            .filter_map(|op| Some((op.invoked_at().0, op.completed_at()?.0)))
    };
    let span = ends().map(|it| it.1).max().unwrap_or(0) - ends().map(|it| it.0).min().unwrap_or(0);
    Eventual::named("eventual") != Some(Ok(promise))
        && 10 * u128::from(span) < promise.within.as_nanos()
        && 2 * ends().filter(|(from, to)| to - from < 10_000).count() > ends().count()
}

/// Bounds on the time that the replicas took to agree, counted from the last write and fault.
#[derive(Default)]
struct Timing {
    replicas: usize,
    /// The start of the last read that did not show the final state.
    differed: Option<Nanos>,
    /// When every replica had shown the final state for good.
    agreed: Nanos,
}

impl Timing {
    fn add(&mut self, key: &[Access<'_>], last: &[&Access<'_>], quiet: Nanos) {
        self.replicas = self.replicas.max(last.len());
        let since = |time: Nanos| Nanos(time.0.saturating_sub(quiet.0));
        for end in last {
            let reads = || {
                key.iter()
                    .rev()
                    .filter(|it| it.is_read_since(quiet) && it.replica == end.replica)
            };
            let agreed = reads()
                .take_while(|it| it.saw == end.saw)
                .filter_map(|it| it.op.completed_at())
                .min();
            self.agreed = self.agreed.max(since(agreed.unwrap_or(quiet)));
            self.differed = self.differed.max(
                reads()
                    .find(|it| it.saw != end.saw)
                    .map(|it| since(it.op.invoked_at())),
            );
        }
    }

    fn sentence(&self, promise: Eventual) -> String {
        if self.replicas < 2 {
            return "no written key was read at two replicas, so none were compared".to_owned();
        }
        let least = self
            .differed
            .map_or("at most".to_owned(), |at| format!("{:.2} to", at.as_seconds()));
        let unseen = match self.agreed.as_seconds() > promise.within.as_secs_f64() {
            true => "; no read shows whether they had agreed by the limit",
            false => "",
        };
        format!(
            "{} replicas converged {least} {:.2} s after the last write and fault (limit: {:?}){unseen}",
            self.replicas,
            self.agreed.as_seconds(),
            promise.within
        )
    }
}

fn counterexample(
    history: &History,
    options: &CheckOptions,
    state: &Replicated<'_>,
    breach: &Breach<'_>,
    promise: Eventual,
) -> Counterexample {
    let (key, is_set) = (breach.read.op.key(), state.model == ModelName::Set);
    let needed = Vec::from_iter(
        [Some(breach.read), breach.other, breach.sighting]
            .into_iter()
            .flatten(),
    );
    let mut ids = Vec::from_iter(needed.iter().map(|it| it.op.id()));
    // The writes of the values in question show where and when the replicas parted.
    for value in needed
        .iter()
        .filter(|_| !is_set)
        .flat_map(|it| it.saw.iter().flatten())
        .chain([breach.value])
    {
        let mut writes = state.keys[&key]
            .iter()
            .filter(|it| it.op.outcome() != Outcome::Fail);
        ids.extend(
            writes
                .rfind(|it| it.wrote.as_ref() == Some(value))
                .map(|it| it.op.id()),
        );
    }
    let describe = |op: Operation<'_>| match op.output().as_list() {
        _ if !is_set => describe_operation(&registers(history, options, state.model), op),
        _ if op.f() == "add" => format!("add {}", op.input()),
        Some(elements) if elements.contains(breach.value) => format!("read a set with {}", breach.value),
        _ => format!("read a set without {}", breach.value),
    };
    Counterexample {
        init: state.init.clone(),
        ..reported(
            history,
            breach.anomaly,
            explanation(breach, is_set, promise),
            key,
            &ids,
            describe,
        )
    }
}

fn explanation(breach: &Breach<'_>, is_set: bool, promise: Eventual) -> String {
    let value = breach.value;
    let returned = |read: &Access<'_>| match read.saw.iter().flatten().next() {
        Some(saw) if !is_set => format!("{} returned {saw}", read.replica),
        _ if read.shows(value) => format!("{} returned a set with {value}", read.replica),
        _ => format!("{} returned a set without {value}", read.replica),
    };
    let of_key = breach
        .read
        .op
        .key()
        .map(|key| format!(" for key {key}"))
        .unwrap_or_default();
    let read = returned(breach.read) + &of_key;
    let late = format!(
        "{:?} or more after the last write and fault, {read}",
        promise.within
    );
    let Some(other) = breach.other else {
        return format!("{read}, but no client wrote {value}");
    };
    let (node, wrote) = (&other.replica, other.wrote.clone().unwrap_or_default());
    match breach.anomaly {
        Anomaly::FailedWriteVisible => format!("{read}, but the write of {value} had failed"),
        Anomaly::ReadFromTheFuture => format!("{read} before any client wrote {value}"),
        Anomaly::Divergence => format!("the replicas did not converge: {late}, and {}", returned(other)),
        _ if is_set => format!("an add is lost: {late}, although {node} had acknowledged it"),
        _ if other.op.f() == "delete" => format!(
            "a write is lost: {late}, although {node} had seen {value} and then acknowledged a delete"
        ),
        _ => format!(
            "a write is lost: {late}, although {node} had seen {value} and then acknowledged a write of {wrote}"
        ),
    }
}
