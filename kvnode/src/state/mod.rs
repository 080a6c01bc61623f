//! The replicated state machine: keys, values, versions and client sessions.
//!
//! Invariants:
//! - it is a function of the log up to `applied` and of nothing else: no clock of its
//!   own, no randomness, no configuration;
//! - `digest` is the sum over all parts of their hashes, kept up with every write, so
//!   two replicas at the same `applied` are the same exactly when their digests are
//!   (up to collisions of a 128-bit hash);
//! - every key with a TTL is in `ends`. Once the replicated clock reaches its expiry, reads and writes treat
//!   the key as absent, whether or not an entry has removed it yet.

pub(crate) mod change_log;
pub mod command;
pub(crate) mod control;
pub(crate) mod expired_sessions;
pub(crate) mod leader_clock;
pub mod sessions;
pub(crate) mod shard;
pub(crate) mod slots;
pub(crate) mod table;

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::state::command::{
    Command, MAX_TXN_BYTES, MAX_VALUE_BYTES, Operation, Outcome, RequestId, Txn, Versioned,
};
use control::{Control, Rejection};
use sessions::Sessions;
use shard::Shard;

/// The memory overhead of a key in bytes, beyond the key and value themselves. A million 8-byte keys take 323
/// MB.
pub const KEY_BYTES: u64 = 256;

/// The version of the rules for applying entries. Increment it, and the
/// [protocol](crate::rpc::message::PROTOCOL), whenever the result of an entry changes. A node then starts
/// only if a snapshot covers everything proposed under the old rules.
pub const RULES: u32 = 6;

/// The maximum number of expired keys that one entry removes. A mass expiry would otherwise block later
/// entries for longer than an election timeout.
const MOST_ENDS: usize = 2_000;
/// How long the expiry of a key is put off while its slot is in transit, ms.
const TRANSIT_MS: u64 = 1_000;

/// The keys at some log index. Cloning is cheap: the maps share their nodes, so a
/// snapshot is written from a clone while the original goes on.
#[derive(Debug, Clone, Default)]
pub struct State {
    entries: OrdMap<Arc<str>, Versioned>,
    ends: OrdMap<(u64, Arc<str>), ()>,
    sessions: Sessions,
    applied: u64,
    clock_ms: u64,
    digest: u128,
    bytes: u64,
    shard: Option<Arc<Shard>>,
}

/// A key that changed, and what it is now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The key.
    pub key: Arc<str>,
    /// Its value after the change; none when it was removed or expired.
    pub value: Option<Arc<str>>,
}

/// Collects the changes that applying makes.
pub type Changes = Vec<Change>;

impl State {
    /// Builds the state at log index `applied` from its parts.
    pub fn from_parts(
        applied: u64,
        clock_ms: u64,
        entries: impl IntoIterator<Item = (Arc<str>, Versioned)>,
        sessions: Sessions,
    ) -> State {
        let mut state = State {
            applied,
            clock_ms,
            sessions,
            ..State::default()
        };
        for (key, entry) in entries {
            state.put(key, entry);
        }
        state
    }

    /// Index of the last entry applied; 0 when none was.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The replicated clock in milliseconds: the largest timestamp in the log. It is unrelated to wall-clock
    /// time.
    pub fn clock_ms(&self) -> u64 {
        self.clock_ms
    }

    /// A hash of everything replicated, equal on replicas at the same index.
    pub fn digest(&self) -> u128 {
        self.digest
            .wrapping_add(self.sessions.digest())
            .wrapping_add(u128::from(self.clock_ms))
            .wrapping_add(self.shard.as_ref().map_or(0, sessions::digest_of))
    }

    /// Bytes of all keys and values.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The approximate memory used by the keys and values in bytes, including the per-key overhead.
    pub fn held(&self) -> u64 {
        self.bytes + KEY_BYTES * self.entries.len() as u64
    }

    /// Whether applying the command now would grow the data beyond `limit` bytes. This is checked before
    /// proposing, because limits may differ between nodes while applying must be deterministic.
    pub fn outgrows(&self, limit: u64, command: &Command) -> bool {
        // A trial run gives the exact effect of a cas, a transaction or a retry.
        let mut trial = self.clone();
        trial.clock_ms = trial.clock_ms.max(command.stamp_ms);
        trial.carry_out(0, self.applied + 1, command, &mut Changes::new());
        trial.held() > self.held().max(limit)
    }

    /// Bytes that a snapshot of it takes, roughly.
    pub fn weight(&self) -> u64 {
        self.bytes + 32 * self.entries.len() as u64 + self.sessions.weight()
    }

    /// The number of keys, including expired ones that are not yet removed.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The client sessions.
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// The earliest expiry time, by the replicated clock. It is in the past if expired keys await removal.
    pub fn next_end_ms(&self) -> Option<u64> {
        self.ends.get_min().map(|((end, _), ())| *end)
    }

    /// The key's value and version.
    pub fn get(&self, key: &str) -> Option<&Versioned> {
        self.entries.get(key).filter(|entry| !self.is_over(entry))
    }

    fn is_over(&self, entry: &Versioned) -> bool {
        entry.expires_ms.is_some_and(|end| end <= self.clock_ms)
    }

    /// All entries in key order, including expired ones that are not yet removed.
    pub fn entries(&self) -> impl Iterator<Item = (&Arc<str>, &Versioned)> {
        self.entries.iter()
    }

    /// The entries whose keys begin with `prefix` and lie after `after`, in key order.
    pub fn scan<'a>(
        &'a self,
        prefix: &'a str,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Versioned)> {
        let start = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            _ => Bound::Included(prefix),
        };
        self.entries
            .range::<(Bound<&str>, Bound<&str>), str>((start, Bound::Unbounded))
            .take_while(move |(key, _)| key.starts_with(prefix))
            .filter(|(_, entry)| !self.is_over(entry))
    }

    /// Notes an entry without a command (a leader's first, a membership).
    pub fn skip(&mut self, index: u64) {
        self.advance(index);
    }

    /// Applies the command at `index` and returns its outcome.
    ///
    /// # Panics
    /// When `index` is not beyond everything applied: an entry applied twice, or out
    /// of order, is corruption that must not be served.
    pub fn apply(&mut self, term: u64, index: u64, command: &Command, changes: &mut Changes) -> Outcome {
        self.advance(index);
        self.clock_ms = self.clock_ms.max(command.stamp_ms);
        self.expire(changes);
        let rejection = match Control::of(command) {
            Ok(Some(control)) => match self.control(control) {
                Ok(()) => return Outcome::Nothing,
                Err(rejection) => Some(rejection),
            },
            Ok(None) => self.misrouted(command),
            // A node never gets here, because it stops before applying an entry that it cannot decode.
            Err(error) => Some(Rejection::Refused(error.to_string())),
        };
        match rejection {
            Some(rejection) => rejection.outcome(),
            None => self.accept(term, command, changes),
        }
    }

    /// Executes a client's command as the last entry applied.
    pub(crate) fn accept(&mut self, term: u64, command: &Command, changes: &mut Changes) -> Outcome {
        let revision = self.revision();
        let outcome = self.carry_out(term, revision, command, changes);
        match revision == self.applied {
            true => outcome,
            false => control::at_revision(revision, outcome),
        }
    }

    fn carry_out(&mut self, term: u64, index: u64, command: &Command, changes: &mut Changes) -> Outcome {
        let Some(request) = &command.request else {
            return self.execute(index, &command.operation, changes);
        };
        if let Some(verdict) = self.verdict(request, &command.operation) {
            return verdict;
        }
        let outcome = self.execute(index, &command.operation, changes);
        self.sessions.keep(
            request,
            &command.operation,
            (term, index, self.clock_ms),
            &outcome,
        );
        if self.shard.is_some()
            && let Some(key) = command.operation.keys().next()
        {
            self.sessions.assign(request.clone(), slots::slot_of(key));
        }
        outcome
    }

    /// The outcome to return instead of executing the request, if it must not be executed.
    fn verdict(&self, request: &RequestId, operation: &Operation) -> Option<Outcome> {
        let verdict = self.sessions.verdict(request, operation, self.clock_ms);
        // In a sharded cluster, check the filter even for a client that has a session here. The slot's previous owner
        // may have dropped that client, along with its responses.
        let departed = || self.shard.is_some() && self.sessions.departed().may_hold(&request.client);
        verdict.or_else(|| departed().then_some(Outcome::Forgotten))
    }

    fn execute(&mut self, index: u64, operation: &Operation, changes: &mut Changes) -> Outcome {
        let written = |value, expires_ms| Versioned {
            value,
            version: index,
            expires_ms,
        };
        match operation {
            Operation::Set { key, value, ttl_ms } => {
                let expires_ms = ttl_ms.map(|ttl| self.clock_ms.saturating_add(ttl.max(1)));
                self.write(key, written(value.clone(), expires_ms), changes)
            }
            Operation::Cas { key, expected, value } => {
                let current = self.get(key);
                if !expected.holds(current) {
                    return Outcome::Mismatch {
                        current: current.cloned(),
                    };
                }
                let expires_ms = current.and_then(|current| current.expires_ms);
                self.write(key, written(value.clone(), expires_ms), changes)
            }
            Operation::Append { key, value } => {
                let current = self.get(key);
                let before = current.map_or("", |current| &*current.value);
                if before.len() + value.len() > MAX_VALUE_BYTES {
                    return Outcome::TooLong;
                }
                let expires_ms = current.and_then(|current| current.expires_ms);
                let value = Arc::from(format!("{before}{value}"));
                self.write(key, written(value, expires_ms), changes)
            }
            Operation::Delete { key } => {
                let existed = self.get(key).is_some();
                if existed {
                    self.take(key);
                    changes.push(Change {
                        key: key.clone(),
                        value: None,
                    });
                }
                Outcome::Deleted(existed)
            }
            Operation::Get { key } => Outcome::Read(self.get(key).cloned()),
            Operation::Txn(txn) => self.transact(index, txn, changes),
            Operation::Tick => Outcome::Nothing,
        }
    }

    /// All steps or none: a step that cannot be done undoes those before it.
    fn transact(&mut self, index: u64, txn: &Txn, changes: &mut Changes) -> Outcome {
        let succeeded = txn
            .compare
            .iter()
            .all(|(key, expected)| expected.holds(self.get(key)));
        let steps = if succeeded { &txn.then } else { &txn.otherwise };
        let mut trial = self.clone();
        let (mut answers, mut changed) = (Vec::with_capacity(steps.len()), Changes::new());
        let (mut read, mut written) = (0, 0);
        for step in steps {
            let before = changed.len();
            match trial.execute(index, step, &mut changed) {
                Outcome::TooLong => return Outcome::TooLong,
                answer => {
                    read += answer.weight();
                    answers.push(answer);
                }
            }
            let values = changed[before..].iter().flat_map(|change| &change.value);
            written += values.map(|value| value.len()).sum::<usize>();
            if read > MAX_TXN_BYTES {
                return Outcome::TooMuchRead;
            }
            // A small append can still rewrite a large value.
            if written > MAX_TXN_BYTES {
                return Outcome::TooMuchWritten;
            }
        }
        *self = trial;
        changes.append(&mut changed);
        Outcome::Txn {
            succeeded,
            steps: answers,
        }
    }

    fn advance(&mut self, index: u64) {
        assert!(
            index > self.applied || (index == 0 && self.applied == 0),
            "log entry {index} applied after {}",
            self.applied
        );
        self.applied = index;
    }

    fn expire(&mut self, changes: &mut Changes) {
        for _ in 0..MOST_ENDS {
            let next = self.ends.get_min().map(|(next, ())| next.clone());
            let Some((_, key)) = next.filter(|(end, _)| *end <= self.clock_ms) else {
                break;
            };
            if self.elsewhere(&key).is_some() {
                // Postpone the expiry. Only the group that serves a key deletes it, so that watchers see the deletion
                // once.
                let mut entry = self.entries[&key].clone();
                entry.expires_ms = Some(self.clock_ms + TRANSIT_MS);
                self.put(key, entry);
                continue;
            }
            self.take(&key);
            changes.push(Change { key, value: None });
        }
        self.sessions.expire(self.clock_ms, MOST_ENDS);
    }

    fn write(&mut self, key: &Arc<str>, entry: Versioned, changes: &mut Changes) -> Outcome {
        let value = Some(entry.value.clone());
        if self.put(key.clone(), entry) {
            changes.push(Change {
                key: key.clone(),
                value: None,
            });
        }
        changes.push(Change {
            key: key.clone(),
            value,
        });
        Outcome::Written
    }

    /// Stores an entry, and returns whether it replaced an expired one.
    fn put(&mut self, key: Arc<str>, entry: Versioned) -> bool {
        self.bytes += (key.len() + entry.value.len()) as u64;
        self.digest = self.digest.wrapping_add(digest_of(&key, &entry));
        if let Some(end) = entry.expires_ms {
            self.ends.insert((end, key.clone()), ());
        }
        let end = entry.expires_ms;
        let old = self.entries.insert(key.clone(), entry);
        if let Some(old) = &old {
            self.forget(key, old, end);
        }
        old.is_some_and(|old| self.is_over(&old))
    }

    fn take(&mut self, key: &Arc<str>) {
        if let Some(old) = self.entries.remove(key) {
            self.forget(key.clone(), &old, None);
        }
    }

    /// Removes a replaced or deleted entry from the size and the digest, and from `ends` unless the key's new
    /// expiry is the same.
    fn forget(&mut self, key: Arc<str>, old: &Versioned, new_end: Option<u64>) {
        self.bytes -= (key.len() + old.value.len()) as u64;
        self.digest = self.digest.wrapping_sub(digest_of(&key, old));
        if let Some(end) = old.expires_ms.filter(|_| old.expires_ms != new_end) {
            self.ends.remove(&(end, key));
        }
    }
}

fn digest_of(key: &str, entry: &Versioned) -> u128 {
    let mut hasher = Xxh3::new();
    // Lengths first: ("ab", "c") and ("a", "bc") must differ.
    hasher.update(&(key.len() as u64).to_le_bytes());
    hasher.update(key.as_bytes());
    hasher.update(&entry.version.to_le_bytes());
    hasher.update(&entry.expires_ms.unwrap_or(0).to_le_bytes());
    hasher.update(entry.value.as_bytes());
    hasher.digest128()
}

#[cfg(test)]
mod tests;
