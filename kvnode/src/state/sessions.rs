//! Client sessions: stored responses, so that a retried request is applied once (Ongaro 2014, §6.3).
//!
//! Answers are kept per request, not "the highest number per client": independent
//! requests of one client may arrive in any order, and `number > last` would drop the
//! late ones. They are part of the replicated state and of snapshots, and expire by
//! values that are in the log: the replicated clock, and how many there are.
//!
//! Invariants:
//! - when a response is dropped, its client's `forgotten` rises to at least its number. A request at or below
//!   that number without a stored response is refused, since it may have been executed;
//! - a client is dropped only to make room for another, and only after [`CLIENT_MS`] of inactivity. Its name
//!   is then added to the [`Departed`] filter, and all its later requests are refused;
//! - so no request is ever executed twice, however late it is retried.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::expired_sessions::Departed;
use super::slots::{Slot, SlotSet};
use crate::state::command::{Operation, Outcome, RequestId};

/// How long an answer is kept, by the replicated clock.
pub const ANSWER_MS: u64 = 60 * 60 * 1000;
/// The minimum time for which an inactive client is remembered, by the replicated clock. It stays longer
/// while there is room. Its responses have expired by then, so dropping it loses only its name.
pub const CLIENT_MS: u64 = ANSWER_MS;
/// The same minimum once the [`Departed`] filter is crowded. Many single-use names would otherwise fill the
/// filter within days, and new clients would be mistaken for expired ones.
pub const CROWDED_CLIENT_MS: u64 = 24 * CLIENT_MS;
/// Most answers kept, of all clients.
pub const MAX_ANSWERS: usize = 100_000;
/// Most bytes of answers kept.
pub const MAX_ANSWER_BYTES: u64 = 64 << 20;
/// Most clients remembered; further ones are refused unless one has been silent long
/// enough to make room.
pub const MAX_CLIENTS: usize = 200_000;

/// A stored response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// Term of the entry that applied the request.
    pub term: u64,
    /// Its log index.
    pub index: u64,
    /// A hash of the operation, to detect reuse of the idempotency key for another operation.
    pub fingerprint: u128,
    /// The replicated clock when the request was applied, in milliseconds.
    pub clock_ms: u64,
    /// The request's outcome.
    pub outcome: Outcome,
}

impl Answer {
    /// Bytes it takes, roughly.
    pub fn weight(&self) -> u64 {
        self.outcome.weight() as u64 + 128
    }
}

/// The session state of a client.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Client {
    /// The highest request number whose response was dropped.
    pub forgotten: Option<u64>,
    /// The replicated clock at its last request.
    pub heard_ms: u64,
}

/// A part of the sessions, on its way to the group that receives a slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SessionItem {
    Answer(RequestId, Answer, Option<Slot>),
    Client(Arc<str>, Client),
    /// A word of the filter of departed clients, by position.
    Departed(u32, u64),
}

/// All client sessions.
#[derive(Debug, Clone, Default)]
pub struct Sessions {
    answers: OrdMap<RequestId, Answer>,
    /// An index of the answers by clock and log index, oldest first. The request id breaks ties, since answers imported
    /// from other groups may have the same clock and log index.
    order: OrdMap<(u64, u64, RequestId), ()>,
    /// The slot of each answer. Answers from before the cluster was sharded have none, and are copied with every move.
    slots: OrdMap<RequestId, Slot>,
    clients: OrdMap<Arc<str>, Client>,
    /// Clients by when they were last heard of.
    silent: OrdMap<(u64, Arc<str>), ()>,
    departed: Departed,
    bytes: u64,
    digest: u128,
}

impl Sessions {
    /// Builds the sessions from their parts.
    pub fn from_parts(
        answers: impl IntoIterator<Item = (RequestId, Answer)>,
        clients: impl IntoIterator<Item = (Arc<str>, Client)>,
        departed: Departed,
    ) -> Sessions {
        let mut sessions = Sessions {
            departed,
            ..Sessions::default()
        };
        for (name, client) in clients {
            sessions.put_client(name, client);
        }
        for (request, answer) in answers {
            sessions.put_answer(request, answer);
        }
        sessions
    }

    /// All answers, by client and number.
    pub fn answers(&self) -> impl Iterator<Item = (&RequestId, &Answer)> {
        self.answers.iter()
    }

    /// All clients, by name.
    pub fn clients(&self) -> impl Iterator<Item = (&Arc<str>, &Client)> {
        self.clients.iter()
    }

    /// The clients that were dropped.
    pub fn departed(&self) -> &Departed {
        &self.departed
    }

    /// Bytes that it takes in a snapshot, roughly.
    pub fn weight(&self) -> u64 {
        self.bytes + 64 * self.clients.len() as u64 + self.departed.weight()
    }

    /// How many answers are kept.
    pub(crate) fn len(&self) -> usize {
        self.answers.len()
    }

    /// A hash of all that is remembered.
    pub fn digest(&self) -> u128 {
        self.digest.wrapping_add(self.departed.digest())
    }

    /// Whether the answer to this request is kept.
    pub fn has_answer(&self, request: &RequestId) -> bool {
        self.answers.contains_key(request)
    }

    /// The outcome to return instead of executing the request at this replicated time, if it must not be
    /// executed.
    pub fn verdict(&self, request: &RequestId, operation: &Operation, clock_ms: u64) -> Option<Outcome> {
        if let Some(answer) = self.answers.get(request) {
            return Some(if answer.fingerprint == fingerprint(operation) {
                let outcome = Box::new(answer.outcome.clone());
                Outcome::Repeated {
                    term: answer.term,
                    index: answer.index,
                    outcome,
                }
            } else {
                Outcome::Reused
            });
        }
        match self.clients.get(&request.client) {
            Some(client)
                if client
                    .forgotten
                    .is_some_and(|forgotten| request.number <= forgotten) =>
            {
                Some(Outcome::Forgotten)
            }
            None if self.departed.may_hold(&request.client) => Some(Outcome::Forgotten),
            None if self.clients.len() >= MAX_CLIENTS && self.leaving(clock_ms).is_none() => {
                Some(Outcome::TooManyClients)
            }
            _ => None,
        }
    }

    /// Stores a request's outcome. `at` is the term, log index and replicated clock.
    pub fn keep(
        &mut self,
        request: &RequestId,
        operation: &Operation,
        at: (u64, u64, u64),
        outcome: &Outcome,
    ) {
        let (term, index, clock_ms) = at;
        if !self.clients.contains_key(&request.client) && self.clients.len() >= MAX_CLIENTS {
            let leaving = self.leaving(clock_ms).expect("the verdict found one");
            self.drop_client(leaving);
        }
        let forgotten = self
            .clients
            .get(&request.client)
            .and_then(|client| client.forgotten);
        self.put_client(
            request.client.clone(),
            Client {
                forgotten,
                heard_ms: clock_ms,
            },
        );
        let fingerprint = fingerprint(operation);
        let answer = Answer {
            term,
            index,
            fingerprint,
            clock_ms,
            outcome: outcome.clone(),
        };
        self.put_answer(request.clone(), answer);
    }

    /// Drops up to `most` responses that have expired or exceed the limits. Later entries drop the rest.
    pub fn expire(&mut self, clock_ms: u64, most: usize) {
        for _ in 0..most {
            let Some((oldest, ())) = self.order.get_min() else {
                break;
            };
            let old = oldest.0 + ANSWER_MS <= clock_ms;
            if !old && self.answers.len() <= MAX_ANSWERS && self.bytes <= MAX_ANSWER_BYTES {
                break;
            }
            let oldest = oldest.clone();
            self.order.remove(&oldest);
            self.drop_answer(&oldest.2);
        }
    }

    /// The slots of the answers that have one.
    pub(crate) fn slots(&self) -> impl Iterator<Item = (&RequestId, &Slot)> {
        self.slots.iter()
    }

    /// Records the slot of an answer that has none yet.
    pub(crate) fn assign(&mut self, request: RequestId, slot: Slot) {
        self.digest = self.digest.wrapping_add(digest_of(&(&request, slot)));
        self.slots.insert(request, slot);
    }

    /// The session items that the next owner of `slots` needs, given that it already has those of `sent`, an earlier
    /// state of these sessions.
    ///
    /// The slots of dropped answers and departed clients are not recorded. So every change to a client's `forgotten`
    /// and to the [`Departed`] filter is exported, whatever the slot.
    pub(super) fn export<'a>(
        &'a self,
        sent: &'a Sessions,
        slots: SlotSet,
    ) -> impl Iterator<Item = SessionItem> {
        let answers = changed(&sent.answers, &self.answers).filter_map(move |(request, answer)| {
            let slot = self.slots.get(request).copied();
            let moves = slot.is_none_or(|slot| slots.contains(slot));
            moves.then(|| SessionItem::Answer(request.clone(), answer.clone(), slot))
        });
        let clients = changed(&sent.clients, &self.clients)
            .filter(|(name, client)| {
                client.forgotten != sent.clients.get(*name).and_then(|sent| sent.forgotten)
            })
            .map(|(name, client)| SessionItem::Client(name.clone(), client.clone()));
        let departed = self.departed.changed_since(&sent.departed);
        (answers.chain(clients)).chain(departed.map(|(position, word)| SessionItem::Departed(position, word)))
    }

    /// Merges a part of another group's sessions. `local` converts that group's times.
    pub(super) fn import(&mut self, item: SessionItem, local: impl Fn(u64) -> u64) {
        match item {
            SessionItem::Answer(request, ..) if self.has_answer(&request) => {}
            SessionItem::Answer(request, mut answer, slot) => {
                answer.clock_ms = local(answer.clock_ms);
                self.merge_client(request.client.clone(), None, answer.clock_ms);
                if let Some(slot) = slot {
                    self.assign(request.clone(), slot);
                }
                self.put_answer(request, answer);
            }
            SessionItem::Client(name, client) => {
                self.merge_client(name, client.forgotten, local(client.heard_ms));
            }
            SessionItem::Departed(position, word) => self.departed.merge(position, word),
        }
    }

    fn merge_client(&mut self, name: Arc<str>, forgotten: Option<u64>, heard_ms: u64) {
        let known = self.clients.get(&name).cloned().unwrap_or_default();
        let merged = Client {
            forgotten: known.forgotten.max(forgotten),
            heard_ms: known.heard_ms.max(heard_ms),
        };
        self.put_client(name, merged);
    }

    /// The client that was silent longest, if that was long enough to be dropped.
    fn leaving(&self, clock_ms: u64) -> Option<(u64, Arc<str>)> {
        let ((heard_ms, name), ()) = self.silent.get_min()?;
        let remembered = match self.departed.is_crowded() {
            true => CROWDED_CLIENT_MS,
            false => CLIENT_MS,
        };
        (heard_ms + remembered <= clock_ms).then(|| (*heard_ms, name.clone()))
    }

    fn drop_client(&mut self, leaving: (u64, Arc<str>)) {
        self.silent.remove(&leaving);
        let (_, name) = leaving;
        if let Some(client) = self.clients.remove(&name) {
            self.digest = self.digest.wrapping_sub(digest_of(&(&name, &client)));
        }
        self.departed.add(&name);
    }

    fn drop_answer(&mut self, request: &RequestId) {
        let Some(answer) = self.answers.remove(request) else {
            return;
        };
        self.digest = self.digest.wrapping_sub(digest_of(&(request, &answer)));
        self.bytes -= answer.weight();
        if let Some(slot) = self.slots.remove(request) {
            self.digest = self.digest.wrapping_sub(digest_of(&(request, slot)));
        }
        if let Some(mut client) = self.clients.get(&request.client).cloned() {
            client.forgotten = client.forgotten.max(Some(request.number));
            self.put_client(request.client.clone(), client);
        }
    }

    fn put_answer(&mut self, request: RequestId, answer: Answer) {
        self.digest = self.digest.wrapping_add(digest_of(&(&request, &answer)));
        self.bytes += answer.weight();
        self.order
            .insert((answer.clock_ms, answer.index, request.clone()), ());
        self.answers.insert(request, answer);
    }

    fn put_client(&mut self, name: Arc<str>, client: Client) {
        self.digest = self.digest.wrapping_add(digest_of(&(&name, &client)));
        self.silent.insert((client.heard_ms, name.clone()), ());
        let heard_ms = client.heard_ms;
        if let Some(old) = self.clients.insert(name.clone(), client) {
            self.digest = self.digest.wrapping_sub(digest_of(&(&name, &old)));
            if old.heard_ms != heard_ms {
                self.silent.remove(&(old.heard_ms, name));
            }
        }
    }
}

/// The entries of `now` that are new or different since `earlier`.
fn changed<'a, K: Ord, V: PartialEq>(
    earlier: &'a OrdMap<K, V>,
    now: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, &'a V)> {
    earlier.diff(now).filter_map(|change| match change {
        DiffItem::Add(key, value)
        | DiffItem::Update {
            new: (key, value), ..
        } => Some((key, value)),
        DiffItem::Remove(..) => None,
    })
}

fn fingerprint(operation: &Operation) -> u128 {
    digest_of(operation)
}

pub(super) fn digest_of<T: Serialize>(value: &T) -> u128 {
    xxh3_128(&postcard::to_vec(value).expect("our types encode"))
}
