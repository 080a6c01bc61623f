//! Records the calls to a load. A load is deterministic, so the same calls bring a new one to the same state, and a later
//! run can continue where this one was at any moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use checker::history::{History, Outcome as Recorded, Value};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::any::interned;
use super::{Load, Retry};
use crate::generator::{Context, Generator, Invocation, Next, Unused};
use crate::system::Outcome;

/// One call that may change a load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "call", rename_all = "kebab-case")]
pub enum LoadCall {
    Next {
        caller: Caller,
        /// What the load returned, if that is known and was an operation.
        request: Option<Request>,
    },
    Update {
        caller: Caller,
        request: Request,
        outcome: Outcome,
    },
    Retry {
        f: String,
        key: Option<String>,
    },
    /// Reserves a value of this key, or else a new key.
    Reserve {
        key: Option<String>,
    },
}

/// A [`Context`] that can be stored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Caller {
    now_ns: u64,
    worker: usize,
    node: usize,
    wanted: Option<String>,
}

/// An [`Invocation`] that can be stored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Request {
    f: String,
    key: String,
    value: serde_json::Value,
}

impl From<Context> for Caller {
    fn from(context: Context) -> Self {
        Self {
            now_ns: context.now.0,
            worker: context.worker,
            node: context.node,
            wanted: context.wanted.map(str::to_owned),
        }
    }
}

impl From<&Caller> for Context {
    fn from(caller: &Caller) -> Self {
        Self {
            wanted: caller.wanted.as_deref().map(interned),
            ..Self::at(caller.now_ns, caller.worker, caller.node)
        }
    }
}

impl From<&Invocation> for Request {
    fn from(invocation: &Invocation) -> Self {
        Self {
            f: invocation.f.to_owned(),
            key: invocation.key.clone(),
            value: invocation.value.to_json(),
        }
    }
}

impl From<&Request> for Invocation {
    fn from(request: &Request) -> Self {
        Self::new(interned(&request.f), &request.key, request.value.clone().into())
    }
}

/// The calls to a load, each with its time. Clones share them.
#[derive(Clone, Default)]
pub struct LoadJournal(Arc<Mutex<Vec<(Instant, LoadCall)>>>);

impl LoadJournal {
    /// `load`, whose calls go into this journal.
    pub fn watch(&self, load: Box<dyn Load>) -> Box<dyn Load> {
        let journal = self.clone();
        Box::new(Journaled { load, journal })
    }

    pub fn before(&self, at: Instant) -> Vec<LoadCall> {
        let calls = self.0.lock();
        let earlier = calls.iter().take_while(|(time, _)| *time < at);
        earlier.map(|(_, call)| call.clone()).collect()
    }

    fn add(&self, call: LoadCall) {
        self.0.lock().push((Instant::now(), call));
    }
}

struct Journaled {
    load: Box<dyn Load>,
    journal: LoadJournal,
}

impl Generator for Journaled {
    fn next(&mut self, context: Context) -> Next {
        let next = self.load.next(context);
        let request = match &next {
            Next::Invoke { invocation, .. } => Some(invocation.into()),
            Next::Wait { .. } | Next::Done => None,
        };
        let caller = context.into();
        self.journal.add(LoadCall::Next { caller, request });
        next
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.journal.add(LoadCall::Update {
            caller: context.into(),
            request: invocation.into(),
            outcome: outcome.clone(),
        });
        self.load.update(context, invocation, outcome);
    }
}

impl Load for Journaled {
    fn final_reads(&self, node: usize) -> Vec<Invocation> {
        self.load.final_reads(node)
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        self.load.shares()
    }

    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        self.load.parts()
    }

    fn retry(&mut self, retry: Retry<'_>) -> Option<Invocation> {
        self.journal.add(LoadCall::Retry {
            f: retry.f.to_owned(),
            key: retry.key.map(str::to_owned),
        });
        self.load.retry(retry)
    }

    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        let key = match wanted {
            Unused::Key => None,
            Unused::Value(key) => Some(key.to_owned()),
        };
        self.journal.add(LoadCall::Reserve { key });
        self.load.reserve(wanted)
    }
}

/// Makes the `calls` to a new `load`, and tells it that the operations which were then open have unknown outcomes.
///
/// # Errors
/// If the load returns other operations than it did. It might then write a value twice.
pub fn resume_load(load: &mut dyn Load, calls: &[LoadCall]) -> Result<(), String> {
    let mut open = BTreeMap::new();
    for call in calls {
        match call {
            LoadCall::Next { caller, request } => {
                let next = load.next(caller.into());
                let Some(request) = request else { continue };
                match next {
                    Next::Invoke { invocation, .. } if Request::from(&invocation) == *request => {
                        open.insert(caller.worker, (caller, invocation));
                    }
                    _ => {
                        return Err(format!(
                            "the workload no longer generates the recorded `{}` of {:?}. Its operations must depend only \
                             on the seed; if you have changed it, use `workloads replay`",
                            request.f, request.key
                        ));
                    }
                }
            }
            LoadCall::Update {
                caller,
                request,
                outcome,
            } => {
                let issued = open.remove(&caller.worker).map(|(_, it)| it);
                let issued = issued.filter(|it| Request::from(it) == *request);
                load.update(caller.into(), &issued.unwrap_or_else(|| request.into()), outcome);
            }
            LoadCall::Retry { f, key } => {
                let retry = Retry {
                    f: interned(f),
                    key: key.as_deref(),
                };
                load.retry(retry);
            }
            LoadCall::Reserve { key } => {
                load.reserve(key.as_deref().map_or(Unused::Key, Unused::Value));
            }
        }
    }
    for (caller, invocation) in open.into_values() {
        load.update(caller.into(), &invocation, &Outcome::info("all nodes failed"));
    }
    Ok(())
}

/// Calls for a history that was stored without any. They use up at least its keys and values, in `write-once`, `broker`
/// and a user's workload.
pub fn calls_of(history: &History) -> Vec<LoadCall> {
    let mut calls = Vec::new();
    for operation in history.operations() {
        let mut nodes = history.header().nodes.iter();
        let node = nodes.position(|it| Some(it.as_str()) == operation.node());
        let caller = Caller::from(Context::at(operation.invoked_at().0, 0, node.unwrap_or_default()));
        let key = operation.key();
        let key = key.as_ref().and_then(Value::as_str).unwrap_or_default();
        let outcome = match operation.outcome() {
            Recorded::Ok => Outcome::DONE,
            _ => Outcome::info(operation.error().unwrap_or_default()),
        };
        let request = Request {
            f: operation.f().to_owned(),
            key: key.to_owned(),
            value: operation.input().to_json(),
        };
        calls.extend([
            LoadCall::Next {
                caller: caller.clone(),
                request: None,
            },
            LoadCall::Reserve { key: None },
            LoadCall::Reserve {
                key: Some(key.to_owned()),
            },
            LoadCall::Update {
                caller,
                request,
                outcome,
            },
        ]);
    }
    calls
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::all_workloads;
    use crate::workload::tests::options;

    /// Performs `count` operations, and returns them.
    fn perform(load: &mut dyn Load, from: u64, count: u64) -> Vec<Invocation> {
        let mut performed = Vec::new();
        for number in from..from + count {
            let context = Context::at(number * 1_000_000, number as usize % 3, 0);
            if let Next::Invoke { invocation, .. } = load.next(context) {
                load.update(context, &invocation, &Outcome::fail("503 busy"));
                performed.push(invocation);
            }
        }
        performed
    }

    #[test]
    fn every_workload_continues_from_its_stored_calls() {
        for workload in all_workloads() {
            let journal = LoadJournal::default();
            let mut first = journal.watch((workload.load)(&options(1)));
            perform(&mut *first, 0, 300);
            first.reserve(Unused::Key);
            let stored = serde_json::to_string(&journal.before(Instant::now())).unwrap();
            let calls: Vec<LoadCall> = serde_json::from_str(&stored).unwrap();

            let mut second = (workload.load)(&options(1));
            resume_load(&mut *second, &calls).unwrap();
            let expected = perform(&mut *first, 300, 50);
            assert_eq!(perform(&mut *second, 300, 50), expected, "{}", workload.name);
        }
    }

    #[test]
    fn load_with_other_operations_is_refused() {
        let journal = LoadJournal::default();
        perform(&mut *journal.watch((crate::DEFAULT.load)(&options(1))), 0, 20);
        let mut other = (crate::DEFAULT.load)(&options(2));
        let error = resume_load(&mut *other, &journal.before(Instant::now())).unwrap_err();
        assert!(error.contains("no longer generates"), "{error}");
    }
}
