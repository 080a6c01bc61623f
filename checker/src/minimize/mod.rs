//! Builds the smallest history that shows a violation.

mod excerpt;

use serde_json::json;

use crate::history::{
    Event, EventKind, Form, Header, History, Nanos, OpId, Operation, Outcome, ProcessId, Value,
};
use crate::model::Function;
use crate::sort::ColdSort;
use crate::verdict::{Analysis, Asked, CheckOptions, Counterexample, ModelName, Unwritten, Verdict};
use excerpt::Excerpt;

/// Reduces an invalid history to the operations of its counterexample, in Ordeal's format.
///
/// An operation that the counterexample treats as indeterminate gets an unknown outcome and a new process, since a
/// process issues nothing after an indeterminate operation. In a violation of sequential consistency, the operations
/// stay unchanged instead. Operations outside the counterexample are dropped, which leaves the history invalid. For
/// registers and transactions, however, the writers of the values read are kept. Imported histories, which are ordered
/// by line, get times that preserve that order.
///
/// `analysis` must have been made with `options`. Returns `None` if it found no violation, or one of a broker or of
/// a program's invariants, which need the whole history.
pub fn minimize(
    history: &History,
    options: &CheckOptions,
    analysis: &Analysis,
) -> Option<(Header, Vec<Event>)> {
    let Verdict::Illegal(found) = &analysis.verdict else {
        return None;
    };
    let mut header = header(history, options, analysis, found);
    let model = analysis.model.parse::<ModelName>();
    let kept: Vec<Kept> = match (analysis.question, model) {
        (Asked::Transactions, Ok(model)) if model.needs_whole_history() => return None,
        (Asked::Transactions, Ok(model)) => {
            let mut check_options = options.transactions_of(history);
            // Clear these options, because the reduced history's header supplies them.
            (check_options.registers.unwritten, check_options.bank.total) = (None, None);
            let excerpt = Excerpt {
                history,
                model,
                options: &check_options,
                header: &header,
                found,
            };
            excerpt.kept()
        }
        (question, _) => {
            let known = |weakened: bool, op| !weakened && history.operation(op).outcome() != Outcome::Info;
            let kept = found.operations.iter().map(|core| Kept {
                op: core.id,
                known: question == Asked::Sequential || known(core.weakened, core.id),
            });
            let kept: Vec<Kept> = kept.collect();
            // Add no writers under sequential consistency: one that can come at any time could make the history valid.
            let makers = match question {
                Asked::Sequential => Vec::new(),
                _ => makers(history, &kept, &found.init),
            };
            let kept = [kept, makers].concat();
            let may_stay = |kept_one: &Kept| kept_one.known || may_have_happened(history, &kept, kept_one.op);
            kept.iter().copied().filter(may_stay).collect()
        }
    };
    let from = history.file().unwrap_or("an unnamed history");
    let comment = format!(
        "{} of the {} operations of {from}: {}",
        kept.len(),
        history.len(),
        found.sentence
    );
    header.other.insert("comment".to_owned(), json!(comment));
    let mut events = events(history, &kept);
    if analysis.question != Asked::Transactions {
        // A failed operation is in a counterexample only if it observed a mismatch.
        let failed = events.iter_mut().filter(|event| event.kind == EventKind::Fail);
        failed.for_each(|event| event.error = Some("mismatch".to_owned()));
    }
    Some((header, events))
}

/// An operation of the reduced history. Unless `known` is set, it becomes indeterminate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Kept {
    pub(super) op: OpId,
    pub(super) known: bool,
}

/// For each register value that a kept operation saw and none wrote, one operation that may have written it.
/// Without it, the reduced history would show a different violation.
fn makers(history: &History, kept: &[Kept], init: &Value) -> Vec<Kept> {
    let pair = |operation: Operation<'_>, at: usize| Some(operation.input().as_list()?.get(at)?.clone());
    let made = |operation: Operation<'_>| match Function::named(operation.f())? {
        Function::Set => Some(operation.input()),
        Function::Cas => pair(operation, 1),
        Function::Get | Function::Append | Function::Delete => None,
    };
    let saw = |operation: Operation<'_>| match Function::named(operation.f())? {
        Function::Get => Some(operation.output()),
        Function::Cas if operation.outcome() == Outcome::Ok => pair(operation, 0),
        Function::Cas => operation.current(),
        Function::Set | Function::Append | Function::Delete => None,
    };
    let mut makers: Vec<Kept> = Vec::new();
    for one in kept.iter().filter(|one| one.known) {
        let reader = history.operation(one.op);
        let Some(value) = saw(reader).filter(|value| !value.is_nil() && value != init) else {
            continue;
        };
        let makes = |op: OpId| {
            let writer = history.operation(op);
            writer.key_word() == reader.key_word() && made(writer).as_ref() == Some(&value)
        };
        if kept.iter().chain(&makers).any(|kept| makes(kept.op)) {
            continue;
        }
        // Take the last write invoked before the read completed.
        let begun = |write: &Operation<'_>| write.start() < reader.end();
        let writes = history.operations().filter(begun);
        let writes = writes.filter(|write| write.outcome() != Outcome::Fail && makes(write.id()));
        makers.extend(writes.last().map(|write| Kept {
            op: write.id(),
            known: false,
        }));
    }
    makers
}

/// Whether an operation can be kept as an indeterminate one of a new process. A failed operation cannot, since it had
/// no effect. Neither can an operation that was invoked in the instant in which its process completed another: in a new
/// process, it could be ordered before that one.
fn may_have_happened(history: &History, kept: &[Kept], op: OpId) -> bool {
    let operation = history.operation(op);
    let follows = |before: &Kept| {
        let before = history.operation(before.op);
        before.process() == operation.process()
            && before.completed_at() == Some(operation.invoked_at())
            && before.completed_index() < Some(operation.invoked_index())
    };
    let is_tied = history.form() == Form::Ordeal && kept.iter().filter(|kept| kept.known).any(follows);
    operation.outcome() != Outcome::Fail && !is_tied
}

/// The time of an operation's invocation or completion, which will be event number `index`.
fn time(history: &History, operation: Operation<'_>, completes: bool, index: u64) -> Nanos {
    match (history.form(), completes) {
        (Form::Ordeal, false) => operation.invoked_at(),
        (Form::Ordeal, true) => operation.completed_at().unwrap_or_default(),
        // One microsecond apart.
        _ => Nanos((index + 1) * 1000),
    }
}

/// The events of the reduced history.
pub(super) fn events(history: &History, kept: &[Kept]) -> Vec<Event> {
    let mut moments: Vec<(u64, Operation<'_>, bool, bool)> = Vec::new();
    for &Kept { op, known } in kept {
        let operation = history.operation(op);
        moments.push((operation.invoked_index(), operation, false, known));
        let completed = operation.completed_index().filter(|_| known);
        moments.extend(completed.map(|at| (at, operation, true, known)));
    }
    moments.cold_sort_by_key(|&(at, ..)| at);
    let most = history
        .operations()
        .map(|operation| operation.process().0)
        .max()
        .unwrap_or(0);
    let mut events: Vec<Event> = Vec::new();
    let (mut retired, mut infos) = (most, Vec::new());
    for (_, operation, completes, known) in moments {
        let index = events.len() as u64;
        let time = time(history, operation, completes, index);
        let process = match known {
            true => operation.process(),
            false => {
                retired += 1;
                infos.push((operation, ProcessId(retired)));
                ProcessId(retired)
            }
        };
        events.push(match completes {
            false => invocation(operation, index, time, process),
            true => completion(operation, index, time, process),
        });
    }
    let end = events.last().map_or(Nanos(0), |event| event.time);
    for (operation, process) in infos {
        let mut event = invocation(operation, events.len() as u64, end, process);
        event.kind = EventKind::Info;
        event.rev = None;
        event.error = Some("minimized: it may have happened at any time, or never".to_owned());
        events.push(event);
    }
    events
}

/// A header with every setting needed to reproduce the violation.
fn header(history: &History, options: &CheckOptions, analysis: &Analysis, found: &Counterexample) -> Header {
    let old = history.header();
    let mut header = Header {
        model: Some(analysis.model.clone()),
        seed: old.seed,
        system: old.system.clone(),
        nodes: old.nodes.clone(),
        started: old.started.clone(),
        init: Some(found.init.clone()),
        ..Header::default()
    };
    for setting in [
        "queue",
        "total-amount",
        "untouched-balance",
        "unwritten",
        "scans",
        "delete-results",
        "counted-versions",
    ] {
        if let Some(value) = old.other.get(setting) {
            header.other.insert(setting.to_owned(), value.clone());
        }
    }
    if let Some(total) = options.transactions.bank.total {
        header.other.insert("total-amount".to_owned(), total.into());
    }
    if analysis.model == ModelName::RwRegister.as_str() {
        let unwritten = Unwritten::name_of(history, options.transactions.registers.unwritten);
        header.other.insert("unwritten".to_owned(), unwritten.into());
    }
    header
}

fn invocation(operation: Operation<'_>, index: u64, time: Nanos, process: ProcessId) -> Event {
    let f = operation.f().to_owned();
    let mut event = Event::new(index, time, process, EventKind::Invoke, f, operation.input());
    event.key = operation.key();
    event.rev = operation.asked_rev();
    event.node = operation.node().map(str::to_owned);
    if process != operation.process() {
        event
            .other
            .insert("was_process".to_owned(), json!(operation.process().0));
    }
    event
        .other
        .insert("was_index".to_owned(), json!(operation.invoked_index()));
    event
}

fn completion(operation: Operation<'_>, index: u64, time: Nanos, process: ProcessId) -> Event {
    let mut event = invocation(operation, index, time, process);
    event.other.clear();
    event.rev = operation.told_rev();
    event.value = operation.output();
    event.kind = operation.outcome().kind();
    event.error = operation.error().map(str::to_owned);
    event.current = operation.current();
    event
}
