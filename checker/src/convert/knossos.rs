//! Rewrites a history of registers as one register that Knossos's `cas-register` model checks correctly.
//!
//! That model has one register and three functions, and treats a read of nil as having observed nothing. So the keys'
//! histories are concatenated, each starting with a write of its initial value, and every value becomes
//! `[key value]`. As a result no value is nil, and an indeterminate write that takes effect during a later key's part
//! cannot explain any of that key's reads.

mod appends;

use std::collections::{BTreeMap, VecDeque};

use rustc_hash::{FxHashMap, FxHashSet};

use super::{ConvertError, Explicit, without_instants};
use crate::history::{Event, EventKind, Header, Nanos, Process, ProcessId, Value};
use crate::model::Function;
use crate::sort::ColdSort;
use crate::verdict::ModelName;
use appends::Appends;

/// What an operation does to its register.
enum Action {
    Read(Value),
    Write(Value),
    Cas(Value, Value),
    Append(Value),
}

/// An operation that may have taken effect or observed something.
struct Call<'a> {
    action: Action,
    invocation: &'a Event,
    /// `None` if the operation is indeterminate.
    completion: Option<&'a Event>,
}

impl Explicit {
    /// The same history as one register, to be written as EDN for Knossos, and a note if Knossos cannot check all of it.
    /// A valid history stays valid. An invalid one stays invalid, unless its violation needs what the note names.
    ///
    /// # Errors
    /// [`ConvertError::Unsayable`] if the model is not one of registers, or appends cannot be told apart.
    pub fn for_knossos(self) -> Result<(Explicit, Option<String>), ConvertError> {
        let model = self.header.model.as_deref().unwrap_or_default();
        if !model.parse().is_ok_and(ModelName::is_register) {
            return Err(ConvertError::Unsayable(format!(
                "the format for Knossos holds only registers, not model {model}; use --to edn"
            )));
        }
        let init = self.header.init.unwrap_or_default();
        let mut by_key: BTreeMap<Option<Value>, Vec<Event>> = BTreeMap::new();
        let mut open_keys: FxHashMap<ProcessId, Option<Value>> = FxHashMap::default();
        for event in self.events {
            let Process::Client(process) = event.process else {
                continue;
            };
            if event.kind == EventKind::Invoke {
                open_keys.insert(process, event.key.clone());
            }
            let key = open_keys.get(&process).cloned().flatten();
            by_key.entry(key).or_default().push(event);
        }
        let mut register = Register {
            events: Vec::new(),
            spare_process: open_keys
                .keys()
                .map(|process| process.0.saturating_add(1))
                .max()
                .unwrap_or(0),
        };
        let mut weakened = 0;
        for (key, mut events) in by_key {
            without_instants(&mut events)?;
            register.add_key(key.as_ref(), &init, &calls(&events, &mut weakened)?)?;
        }
        let header = Header {
            init: Some(Value::Nil),
            ..Header::for_model(ModelName::CasRegister.as_str())
        };
        let note = (weakened > 0).then(|| {
            format!(
                "Knossos cannot check the comparison of {weakened} cas operations, which used a revision or \
                 failed without reporting the value found; it may miss a violation that depends on them"
            )
        });
        let events = register.events;
        Ok((Explicit { header, events }, note))
    }
}

/// Pairs the events of one key. Counts in `weakened` each cas whose comparison cannot be expressed.
fn calls<'a>(events: &'a [Event], weakened: &mut usize) -> Result<Vec<Call<'a>>, ConvertError> {
    let mut pairs: Vec<(&Event, Option<&Event>)> = Vec::new();
    let mut open: FxHashMap<Process, usize> = FxHashMap::default();
    for event in events {
        if event.kind == EventKind::Invoke {
            open.insert(event.process, pairs.len());
            pairs.push((event, None));
        } else if let Some(at) = open.remove(&event.process) {
            pairs[at].1 = Some(event).filter(|event| event.kind != EventKind::Info);
        }
    }
    let mut calls = Vec::new();
    for (invocation, completion) in pairs {
        let input = invocation.value.clone();
        let unknown = || {
            let (index, f) = (invocation.index, &invocation.f);
            ConvertError::Unsayable(format!(
                "event {index}: {f} {} is not a register operation",
                invocation.value
            ))
        };
        let action = match (Function::named(&invocation.f).ok_or_else(unknown)?, completion) {
            (function, Some(failed)) if failed.kind == EventKind::Fail => {
                if function != Function::Cas || failed.error.as_deref() != Some("mismatch") {
                    continue;
                }
                let expected = input.as_list().and_then(<[Value]>::first);
                let is_exact = invocation.rev.is_none()
                    && failed
                        .current
                        .as_ref()
                        .is_some_and(|found| Some(found) != expected);
                *weakened += usize::from(!is_exact);
                match &failed.current {
                    Some(found) => Action::Read(found.clone()),
                    None => continue,
                }
            }
            (Function::Get, None) => continue,
            (Function::Get, Some(ok)) => Action::Read(ok.value.clone()),
            (Function::Set, _) => Action::Write(input),
            (Function::Delete, _) => Action::Write(Value::Nil),
            (Function::Append, _) => Action::Append(input),
            (Function::Cas, _) => {
                *weakened += usize::from(invocation.rev.is_some());
                match (input.as_list(), invocation.rev) {
                    (Some([Value::Nil, new]), Some(_)) => Action::Write(new.clone()),
                    (Some([expected, new]), _) => Action::Cas(expected.clone(), new.clone()),
                    (_, Some(_)) => Action::Write(input),
                    (_, None) => return Err(unknown()),
                }
            }
        };
        calls.push(Call {
            action,
            invocation,
            completion,
        });
    }
    Ok(calls)
}

/// The values of one key that some operation depends on. Also passes each to `appends`, which records how it was
/// built.
fn needed_values(calls: &[Call<'_>], appends: &mut Appends) -> Result<FxHashSet<Value>, ConvertError> {
    // Each value to explain, and whether the register certainly held it. The certain ones are taken first.
    let mut pending: VecDeque<(Value, bool)> = VecDeque::new();
    let mut indeterminate: FxHashMap<&Value, Vec<&Value>> = FxHashMap::default();
    let mut writers: FxHashMap<&Value, usize> = FxHashMap::default();
    for call in calls {
        match (&call.action, call.completion) {
            (Action::Read(value) | Action::Cas(value, _), Some(_)) => {
                pending.push_back((value.clone(), true));
            }
            (Action::Cas(expected, new), None) => indeterminate.entry(new).or_default().push(expected),
            _ => {}
        }
        if let Action::Write(new) | Action::Cas(_, new) = &call.action {
            *writers.entry(new).or_default() += 1;
        }
    }
    let mut needed = FxHashSet::default();
    while let Some((value, certain)) = pending.pop_front() {
        if !needed.insert(value.clone()) {
            continue;
        }
        if let Some(base) = appends.explain(&value, certain)? {
            pending.push_front((base, certain));
        }
        for &expected in indeterminate.get(&value).into_iter().flatten() {
            match certain && writers[&value] == 1 && value != *appends.init() {
                true => pending.push_front((expected.clone(), true)),
                false => pending.push_back((expected.clone(), false)),
            }
        }
    }
    Ok(needed)
}

/// The history that Knossos gets.
struct Register {
    events: Vec<Event>,
    /// A process that has not been used. Knossos allows no operation after an indeterminate one of the same process.
    spare_process: u64,
}

impl Register {
    fn add_key(&mut self, key: Option<&Value>, init: &Value, calls: &[Call<'_>]) -> Result<(), ConvertError> {
        let tagged = |value: &Value| Value::List(key.into_iter().chain([value]).cloned().collect());
        let cas = |expected: &Value, new: &Value| Value::List(vec![tagged(expected), tagged(new)]);
        let mut appends = Appends::new(init);
        for call in calls {
            match &call.action {
                Action::Write(new) | Action::Cas(_, new) => appends.add_base(new),
                Action::Append(suffix) => appends.add_suffix(suffix, call.invocation.index)?,
                Action::Read(_) => {}
            }
        }
        let needed = needed_values(calls, &mut appends)?;
        let reset = self.fresh_process();
        for kind in [EventKind::Invoke, EventKind::Ok] {
            self.push(Event::new(0, Nanos(0), reset, kind, "write", tagged(init)));
        }
        let mut events = Vec::new();
        for call in calls {
            let (f, value, is_needed) = match &call.action {
                Action::Read(value) => ("read", tagged(value), true),
                Action::Write(new) => ("write", tagged(new), needed.contains(new)),
                Action::Cas(expected, new) => ("cas", cas(expected, new), needed.contains(new)),
                Action::Append(suffix) => match appends.step(suffix) {
                    Some((before, after)) => ("cas", cas(before, after), true),
                    // No operation observed the result of this append, so write a placeholder that no read returns.
                    None => {
                        let unread = [key.cloned().unwrap_or_default(), "unread".into(), suffix.clone()];
                        ("write", Value::List(unread.into()), false)
                    }
                },
            };
            let process = match (call.completion, call.invocation.process) {
                (Some(_), Process::Client(process)) => process,
                _ if is_needed => self.fresh_process(),
                // Omit an indeterminate operation that nothing depends on, because each one doubles Knossos's search.
                _ => continue,
            };
            let input = if f == "read" { Value::Nil } else { value.clone() };
            let event = |source: &Event, kind, value| {
                let mut event = Event::new(source.index, source.time, process, kind, f, value);
                event.other.insert("source-index".to_owned(), source.index.into());
                event
            };
            events.push(event(call.invocation, EventKind::Invoke, input));
            events.push(match call.completion {
                Some(completion) => event(completion, EventKind::Ok, value),
                None => event(call.invocation, EventKind::Info, value),
            });
        }
        events.cold_sort_by_key(|event| event.index);
        events.into_iter().for_each(|event| self.push(event));
        Ok(())
    }

    fn fresh_process(&mut self) -> ProcessId {
        let process = ProcessId(self.spare_process);
        self.spare_process = self.spare_process.wrapping_add(1);
        process
    }

    fn push(&mut self, mut event: Event) {
        event.index = self.events.len() as u64;
        event.time = Nanos(event.index);
        self.events.push(event);
    }
}
