//! The trial of a single store or a command as the folder of a run.
//!
//! Its history has the writes before the crash. The header has the promise, and what was seen after the crash.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use checker::history::{Event, EventKind, Header, History, Nanos, Outcome, ProcessId, Value, Writer};
use ordeal_model::{Durability, Invocation, ProgramCommand, Signature, Validity};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{
    Failure, Observed, Opening, OwnRule, Past, Promise, Read, Recovery, Rule, Seen, Unusable, Violation,
};
use crate::{DumpCheck, Incident};

/// The model of such a history, and the field of its header that has the [`Stored`] part.
pub(crate) const MODEL: &str = "crash-state";
/// The field of an invocation that has its place in the order of the writes.
const PLACE: &str = "place";
/// The most writes that are concurrent.
const CLIENTS: usize = 4;

/// When each write was sent and acknowledged.
pub struct Timing<'a> {
    pub sent: &'a [Instant],
    pub acknowledged: &'a [Instant],
}

#[derive(Serialize, Deserialize)]
struct Stored {
    /// The faults that the state needs, which the history does not have.
    needs: Option<BTreeSet<String>>,
    durability: Durability,
    rule: StoredRule,
    batches: Vec<Range<usize>>,
    /// What the writes that were open at the crash went on to return in the recording.
    later_results: Vec<Json>,
    seen: StoredSeen,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum StoredRule {
    KeyValue,
    Own,
    Dumps(BTreeMap<String, String>),
}

type StoredRead = (String, String, Json);
type StoredReads = Vec<(StoredRead, Json)>;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum StoredSeen {
    Recovery {
        first: Result<StoredReads, Unusable>,
        further: Vec<StoredRead>,
        #[serde(default)]
        results: Vec<Json>,
        again: Result<StoredReads, Unusable>,
        assertion: Option<Failure>,
    },
    Reads {
        found: StoredReads,
        is_restarted: bool,
    },
    Failure(Failure),
}

fn store_read((f, key, value): &Read) -> StoredRead {
    ((*f).to_owned(), key.clone(), value.to_json())
}

fn store_reads(reads: &Observed) -> StoredReads {
    (reads
        .iter()
        .map(|(read, result)| (store_read(read), result.to_json())))
    .collect()
}

fn load_read((f, key, value): StoredRead) -> Read {
    (f.leak(), key, value.into())
}

fn load_reads(reads: StoredReads) -> Observed {
    (reads
        .into_iter()
        .map(|(read, result)| (load_read(read), result.into())))
    .collect()
}

impl From<&Seen> for StoredSeen {
    fn from(seen: &Seen) -> Self {
        let opening = |it: &Opening| it.as_ref().map(store_reads).map_err(Unusable::clone);
        match seen {
            Seen::Recovery(it) => Self::Recovery {
                first: opening(&it.first),
                further: it.further.iter().map(store_read).collect(),
                results: it.results.iter().map(Value::to_json).collect(),
                again: opening(&it.again),
                assertion: it.assertion.clone(),
            },
            Seen::Reads { found, is_restarted } => Self::Reads {
                found: store_reads(found),
                is_restarted: *is_restarted,
            },
            Seen::Failure(failure) => Self::Failure(failure.clone()),
        }
    }
}

impl From<StoredSeen> for Seen {
    fn from(stored: StoredSeen) -> Self {
        match stored {
            StoredSeen::Recovery {
                first,
                further,
                results,
                again,
                assertion,
            } => {
                let recovery = Recovery {
                    first: first.map(load_reads),
                    further: further.into_iter().map(load_read).collect(),
                    results: results.into_iter().map(Value::from).collect(),
                    again: again.map(load_reads),
                    assertion,
                };
                Self::Recovery(recovery.into())
            }
            StoredSeen::Reads { found, is_restarted } => Self::Reads {
                found: load_reads(found),
                is_restarted,
            },
            StoredSeen::Failure(failure) => Self::Failure(failure),
        }
    }
}

impl Promise<'_> {
    /// Writes the history that shows how `violation`, whose bug has `signature`, breaks this promise. `header` may describe the test.
    pub fn store(
        &self,
        violation: &Violation,
        signature: &Signature,
        timing: &Timing<'_>,
        mut header: Header,
        path: &Path,
    ) -> Result<()> {
        let evidence = violation.evidence.as_ref().context("a run has its own history")?;
        let past = self.past;
        let later = past
            .results
            .iter()
            .take(past.writes.len())
            .skip(past.acknowledged);
        let stored = Stored {
            needs: signature.needs.clone(),
            durability: self.durability,
            rule: match self.rule {
                Rule::KeyValue => StoredRule::KeyValue,
                Rule::Own(_) => StoredRule::Own,
                Rule::Dumps(names) => StoredRule::Dumps(names.clone()),
            },
            batches: past.batches.to_vec(),
            later_results: later.map(Value::to_json).collect(),
            seen: (&evidence.seen).into(),
        };
        header.model = Some(MODEL.to_owned());
        header
            .other
            .insert(MODEL.to_owned(), serde_json::to_value(stored)?);
        let mut lines = Writer::new(Vec::new(), &header)?.into_inner()?;
        for event in events(past, timing) {
            serde_json::to_writer(&mut lines, &event)?;
            lines.push(b'\n');
        }
        ordeal_model::write_whole(path, &lines)
    }
}

/// The writes, in the order of time. Those that were open at the crash have no completion.
fn events(past: Past<'_>, timing: &Timing<'_>) -> Vec<Event> {
    let zero = timing.sent.iter().min();
    let mut events = Vec::new();
    for (place, write) in past.writes.iter().enumerate() {
        let is_open = place >= past.acknowledged;
        let process = if is_open { CLIENTS + place } else { place % CLIENTS };
        let event = |at: Instant, kind, value: &Value| {
            let time = Nanos((at - *zero.unwrap_or(&at)).as_nanos() as u64);
            let mut event = Event::new(0, time, ProcessId(process as u64), kind, write.f, value.clone());
            event.key = (!write.key.is_empty()).then(|| Value::from(write.key.as_str()));
            event
        };
        let mut invocation = event(timing.sent[place], EventKind::Invoke, &write.value);
        invocation.other.insert(PLACE.to_owned(), place.into());
        events.push(invocation);
        if !is_open {
            let result = past.results.get(place).unwrap_or(&Value::Nil);
            events.push(event(timing.acknowledged[place], EventKind::Ok, result));
        }
    }
    events.sort_by_key(|it| it.time);
    for (index, event) in (0..).zip(&mut events) {
        event.index = index;
    }
    events
}

/// The verdict on such a history.
pub(crate) struct Rejudged {
    pub(crate) incident: Option<Incident>,
    pub(crate) check: DumpCheck,
}

impl Rejudged {
    /// `None` for another kind of history. `program` is that of a user's own workload.
    pub(crate) fn of(history: &History, program: Option<&ProgramCommand>) -> Result<Option<Self>> {
        let began = Instant::now();
        let Some(stored) = history.header().other.get(MODEL) else {
            return Ok(None);
        };
        let stored =
            Stored::deserialize(stored).context("`crash-state` in the history's header is damaged")?;
        let mut operations = Vec::from_iter(history.operations());
        operations.sort_by_key(|it| it.said(PLACE).and_then(Json::as_u64));
        let writes = Vec::from_iter(operations.iter().map(|it| {
            let key = it.key().unwrap_or_default();
            Invocation::new(
                it.f().to_owned().leak(),
                key.as_str().unwrap_or_default(),
                it.input(),
            )
        }));
        let acknowledged = operations.iter().take_while(|it| it.outcome() == Outcome::Ok);
        let mut results = Vec::from_iter(acknowledged.map(|it| it.output()));
        let acknowledged = results.len();
        results.extend(stored.later_results.into_iter().map(Value::from));
        anyhow::ensure!(
            stored.batches.iter().all(|it| writes.get(it.clone()).is_some()),
            "the history lacks writes that its header names"
        );
        let own = program.cloned().map(OwnRule::new);
        let promise = Promise {
            rule: match &stored.rule {
                StoredRule::KeyValue => Rule::KeyValue,
                StoredRule::Own => Rule::Own(own.as_ref().context(
                    "this trial is checked by a program in its folder. If you trust it, add --run-program",
                )?),
                StoredRule::Dumps(names) => Rule::Dumps(names),
            },
            durability: stored.durability,
            past: Past {
                writes: &writes,
                acknowledged,
                results: &results,
                batches: &stored.batches,
                output: &[],
            },
        };
        let violation = promise.check(stored.seen.into())?;
        let times = operations
            .iter()
            .map(|it| it.completed_at().unwrap_or(it.invoked_at()));
        let end = times.max().unwrap_or_default();
        Ok(Some(Self {
            check: check(violation.is_some(), history.len(), began.elapsed()),
            incident: violation.map(|it| incident(&it, stored.needs, end)),
        }))
    }
}

fn check(is_violated: bool, operations: usize, elapsed: Duration) -> DumpCheck {
    DumpCheck {
        model: MODEL,
        valid: if is_violated {
            Validity::Invalid
        } else {
            Validity::Unknown
        },
        operations,
        elapsed,
    }
}

fn incident(violation: &Violation, needs: Option<BTreeSet<String>>, at: Nanos) -> Incident {
    let name = violation.symptom.name();
    let words = violation.check.as_ref().map_or("", |check| &check.words);
    let mut signature = Signature::new(&name).at(violation.request.as_deref().unwrap_or_default());
    signature.needs = needs;
    let headline = format!("A crash state fails: {}", violation.symptom.label());
    let facts = vec![(at, violation.text.clone())];
    let mut incident = Incident::named(name, headline, violation.text.clone(), facts);
    incident.signature = Some(signature.with_message(words));
    incident
}
