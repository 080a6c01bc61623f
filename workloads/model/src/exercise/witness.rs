//! Tracks which requests have worked, so that each can be required to work again after a fault.
//!
//! Most requests are accepted only in certain states. A *witness* of a request is a sequence that ended with that
//! request being accepted. A *probe* repeats a witness on new keys, to test whether the request still works.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::Outcome;
use serde::{Deserialize, Serialize};

use super::keys::{Owner, without_keys};
use super::script::Request;

/// The maximum number of witnesses kept for each request.
pub const WITNESSES: usize = 3;
/// A request counts as working once it has this many witnesses. One is not enough, because a single success may be due
/// to chance.
const ENOUGH: usize = 2;
/// The maximum size of `Record::texts` and of `Record::errors`.
const REMEMBERED: usize = 1000;

/// The name of [`Failing::Start`].
pub const START: &str = "start";

/// The result of sending a request.
#[derive(Debug)]
pub struct Response {
    pub owner: Owner,
    pub request: Request,
    pub outcome: Outcome,
    /// The error message, or an empty string if the request was accepted.
    pub error: String,
}

/// What a request acts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// The keys of its sequence.
    Keys,
    /// State that all sequences share, because the request has no key. Another sequence may have changed this state by
    /// the time a probe runs.
    Store,
}

/// The thing that has kept failing since a fault was injected.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Failing {
    Start,
    Dump,
    /// Every request that had worked.
    Requests,
    /// The request of this name.
    Request(String),
}

impl Failing {
    /// Its name in an audit and in a signature.
    pub fn name(&self) -> &str {
        match self {
            Self::Start => START,
            Self::Dump => super::DUMP,
            Self::Requests => "requests",
            Self::Request(name) => name,
        }
    }
}

/// How releases up to 0.8.0 recorded a failed audit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Stuck {
    pub node: String,
    pub failing: Failing,
    pub error: String,
    pub lasted_ms: u64,
}

/// A request that the store used to accept, but no longer does.
#[derive(Debug)]
pub struct Refusal {
    pub name: String,
    pub error: String,
    /// Whether the refusals began after a fault, with an error that this request had never returned before.
    pub is_new: bool,
}

/// What has been observed about all requests that share one name.
#[derive(Debug, Default)]
struct Record {
    /// The shortest witnesses, each from a different sequence.
    witnesses: Vec<(Owner, Vec<Request>)>,
    /// The texts of the accepted requests that contain no key. Such a request gets a witness only when the same text is
    /// accepted a second time, which shows that a probe can repeat it.
    texts: BTreeSet<String>,
    /// The [kinds](kind_of) of error that the request returned while it still worked, and which are therefore normal.
    errors: BTreeSet<String>,
    /// `Some` while the request is *unconfirmed*, which means that it must be shown to work again. A fault or a new
    /// kind of error makes it unconfirmed, normally until it is next accepted. The string is the latest error, or is
    /// empty if the request has not been sent since the fault.
    unconfirmed: Option<String>,
    /// The kind of the new error that made the request unconfirmed. `None` if a fault made it unconfirmed.
    novelty: Option<String>,
    is_abandoned: bool,
}

/// Strips keys, ids and times from an error message, so that errors of the same kind compare equal.
pub(super) fn kind_of(error: &str) -> String {
    let error = without_keys(error);
    let mut words = Vec::from_iter(error.split(|it: char| !it.is_alphanumeric()));
    // Drop words that contain digits, but keep those of three characters, which may be status codes.
    words.retain(|it| it.len() == 3 || it.len() > 1 && !it.contains(|it: char| it.is_ascii_digit()));
    format!("{:.300}", words.join(" "))
}

#[derive(Debug, Default)]
pub struct Witnesses(BTreeMap<(Scope, String), Record>);

impl Witnesses {
    /// Records a response. `earlier` holds the requests that preceded this one in its sequence. It is `None` for
    /// requests that must not become witnesses: probes, and markers (requests sent to detect that a replica has caught
    /// up).
    pub fn observe(&mut self, response: &Response, earlier: Option<&[Request]>) {
        let Response {
            owner,
            request,
            outcome,
            error,
        } = response;
        let scope = if request.has_key() {
            Scope::Keys
        } else {
            Scope::Store
        };
        let record = self.0.entry((scope, request.name.clone())).or_default();
        if *outcome != Outcome::Ok {
            // Only a definite failure has a kind. Timeouts are never remembered as normal, so one earlier timeout does
            // not excuse a request that later times out permanently.
            let kind = if *outcome == Outcome::Fail {
                kind_of(error)
            } else {
                String::new()
            };
            let (is_usual, has_worked) = (
                *outcome == Outcome::Fail && record.errors.contains(&kind),
                record.has_worked(),
            );
            match (&mut record.unconfirmed, scope) {
                (Some(_), Scope::Store) if is_usual => record.unconfirmed = None,
                (Some(last), _) => last.clone_from(error),
                (None, Scope::Keys) if has_worked && !is_usual => {
                    (record.unconfirmed, record.novelty) = (Some(error.clone()), Some(kind));
                }
                (None, _) => record.remember(Some(kind)),
            }
            return;
        }
        let novelty = record.novelty.take();
        record.remember(novelty);
        record.unconfirmed = None;
        let Some(earlier) = earlier else { return };
        if scope == Scope::Store && !record.texts.contains(&request.text) {
            record
                .texts
                .extend((record.texts.len() < REMEMBERED).then(|| request.text.clone()));
            return;
        }
        let is_longer = |last: &(Owner, Vec<Request>)| last.1.len() <= earlier.len();
        if record.witnesses.get(WITNESSES - 1).is_some_and(is_longer)
            || record.witnesses.iter().any(|it| it.0 == *owner)
        {
            return;
        }
        let needed = earlier.iter().filter(|it| scope == Scope::Store || it.has_key());
        let witness = needed.chain([request]).map(|it| Request {
            after: 0,
            ..it.clone()
        });
        record.witnesses.push((*owner, witness.collect()));
        record.witnesses.sort_by_key(|it| it.1.len());
        record.witnesses.truncate(WITNESSES);
    }

    /// Requires every request that has worked to be accepted again. Called after a fault.
    pub fn require_again(&mut self) {
        for record in self.0.values_mut().filter(|it| it.has_worked()) {
            record.unconfirmed.get_or_insert_default();
            // An error that first appeared before the fault was not caused by it, so remember it as normal.
            let novelty = record.novelty.take();
            record.remember(novelty);
        }
    }

    fn of(&self, scope: Scope) -> impl Iterator<Item = (&String, &Record)> {
        let all = self
            .0
            .iter()
            .filter(move |(key, record)| key.0 == scope && record.has_worked());
        all.map(|(key, record)| (&key.1, record))
    }

    /// The number of distinct request names in `scope` that count as working.
    pub fn count(&self, scope: Scope) -> usize {
        self.of(scope).count()
    }

    /// Whether requests of this name count as working on keys.
    pub fn works(&self, name: &str) -> bool {
        self.of(Scope::Keys).any(|(known, _)| known == name)
    }

    /// The number of distinct request names in `scope` that must still be shown to work again.
    pub fn unconfirmed(&self, scope: Scope) -> usize {
        self.of(scope).filter(|(_, it)| it.unconfirmed.is_some()).count()
    }

    pub fn has_unconfirmed(&self, scope: Scope) -> bool {
        self.unconfirmed(scope) > 0
    }

    /// Returns the probes to send: one witness for each unconfirmed request of `scope`. For `Scope::Store`, every
    /// attempt after the first also includes a witness for each of the other working requests, because any of them may
    /// set up the state that an unconfirmed request needs.
    pub fn probes(&self, scope: Scope, attempt: usize) -> Vec<Vec<Request>> {
        let due = (self.of(scope))
            .filter(|(_, it)| it.unconfirmed.is_some() || scope == Scope::Store && attempt > 0);
        due.map(|(_, it)| it.witnesses[attempt % it.witnesses.len()].1.clone())
            .collect()
    }

    pub fn refusals(&self, scope: Scope) -> Vec<Refusal> {
        let refusal = |(name, record): (&String, &Record)| {
            let error = record.unconfirmed.as_ref()?;
            let is_unusual = match scope {
                Scope::Keys => !record.errors.contains(&kind_of(error)),
                Scope::Store => record.errors.is_empty(),
            };
            Some(Refusal {
                name: name.clone(),
                is_new: is_unusual && !error.is_empty() && record.novelty.is_none(),
                error: if error.is_empty() {
                    "an earlier request got no response"
                } else {
                    error
                }
                .to_owned(),
            })
        };
        self.of(scope).filter_map(refusal).collect()
    }

    /// Stops requiring the unconfirmed requests of `scope` to work again. Called when their refusals are reported.
    pub fn give_up(&mut self, scope: Scope) {
        for (_, record) in self.0.iter_mut().filter(|(key, _)| key.0 == scope) {
            record.is_abandoned |= record.unconfirmed.is_some();
        }
    }
}

impl Record {
    fn remember(&mut self, kind: Option<String>) {
        let has_room = self.errors.len() < REMEMBERED;
        self.errors.extend(kind.filter(|it| has_room && !it.is_empty()));
    }

    fn has_worked(&self) -> bool {
        self.witnesses.len() >= ENOUGH && !self.is_abandoned
    }
}
