//! The `lease` workload: a lock has one holder while that holder's lease lasts, and is never granted to an ended lease.
//!
//! A lease may expire at any moment, so two clients that both believe that they hold a lock prove nothing, and no clock is
//! consulted. The only evidence of holding is a successful revocation: the lease was alive until then, so its owner held
//! the lock ever since it was granted. Each lock is checked as a register that names its latest holder:
//!
//! | in the history | sent to the system | why a correct system satisfies it |
//! |---|---|---|
//! | `set` | `grant`, `lock` | it takes effect when the lock is granted, whatever became of the previous holder |
//! | `get` | the holder's `revoke` | the lease was alive, so the lock has not been granted to another since |
//! | `append` | a waiter's `revoke` | it marks the moment from which that waiter cannot be granted the lock |
//! | `cas` from the holder's name | that waiter's `grant`, `lock` | a grant precedes the mark |
//!
//! A revocation that finds its lease expired fails, and a failed operation constrains nothing.

use std::collections::BTreeMap;
use std::ops::Range;

use checker::history::{Nanos, Value};
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::{Load, LoadOptions, Say, Workload, in_vain, nothing_done};
use crate::generator::{Context, Generator, Invocation, Next, Unused, at_once, key_number, soon};
use crate::system::Outcome;

/// `set`, `get`, `append` and `cas`, sent as `grant`, `lock` and `revoke`.
pub(super) static LEASE: Workload = Workload {
    name: "lease",
    about: "clients wait for locks that are tied to leases; some leases are revoked while they wait, and some expire",
    model: "kv",
    needs: &["grant", "lock", "revoke"],
    load: |options| Box::new(Contend::new(options)),
    speak,
};

/// The leases of one lock: its first holder's, and those of up to two waiters.
const LEASES: u64 = 3;
/// How long a lock is held, in milliseconds.
const HOLD_MS: Range<u64> = 0..100;
/// The same for a slow holder, which may outlast its lease.
const SLOW_HOLD_MS: Range<u64> = 100..3000;
const SLOW_HOLDERS: f64 = 0.03;
/// How long a waiter waits before its lease is revoked, in milliseconds.
const WAIT_MS: Range<u64> = 20..200;

/// The register's value while this lease is the latest holder of the lock.
pub(super) fn holder(lease: u64) -> Value {
    Value::from(format!("lease {lease}"))
}

/// The lease of the first holder of the lock with this number.
fn first_lease(lock: u64) -> u64 {
    lock * LEASES + 1
}

/// What is appended when this waiter's lease is revoked.
fn mark(lease: u64) -> String {
    format!(", lease {lease} revoked")
}

/// The lease that an operation is about: the first number in its value, or in the new value of a cas.
fn lease_of(invocation: &Invocation) -> u64 {
    let value = invocation.value.as_list().and_then(<[Value]>::last);
    let text = value.unwrap_or(&invocation.value).as_str().unwrap_or_default();
    let mut numbers = text.split([' ', ',']).filter_map(|word| word.parse().ok());
    numbers.next().unwrap_or_default()
}

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    let lease = Value::Int(lease_of(invocation).cast_signed());
    let ask = |f| Say::Ask(Invocation::new(f, invocation.key.clone(), lease.clone()));
    match (invocation.f, answers) {
        (_, [.., Outcome::Mismatch { .. }]) => Say::Over(in_vain("the lease has ended, or the lock is held")),
        ("set" | "cas", []) => ask("grant"),
        ("set" | "cas", [Outcome::Ok { .. }]) => ask("lock"),
        ("set" | "cas", [outcome]) => Say::Over(nothing_done(outcome)),
        (_, []) => ask("revoke"),
        ("get", [Outcome::Ok { .. }]) => Say::Over(Outcome::told(invocation.value.clone())),
        (_, [.., Outcome::Ok { .. }]) => Say::Over(Outcome::DONE),
        (_, [.., outcome]) => Say::Over(outcome.clone()),
    }
}

/// The load, which uses each lock for one contest. A first holder takes the lock. Then either two waiters ask for it,
/// or one waiter asks and has its lease revoked.
struct Contend {
    rng: ChaCha12Rng,
    /// The most locks in use at once.
    keys: usize,
    /// The number of workers seen so far.
    workers: usize,
    locks: u64,
    /// By lock, how many of its operations are due or under way.
    open: BTreeMap<String, usize>,
    due: Vec<(Nanos, Invocation)>,
}

impl Contend {
    fn new(options: &LoadOptions) -> Self {
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            keys: options.keys,
            workers: 0,
            locks: 0,
            open: BTreeMap::new(),
            due: Vec::new(),
        }
    }

    /// The operations that follow one that has completed, each with its delay in milliseconds.
    fn following(&mut self, done: &Invocation, outcome: &Outcome) -> Vec<(u64, &'static str, Value)> {
        let lease = lease_of(done);
        let is_first = lease % LEASES == 1;
        let slow = self.rng.random_bool(SLOW_HOLDERS);
        let hold = self.rng.random_range(if slow { SLOW_HOLD_MS } else { HOLD_MS });
        match (done.f, outcome) {
            ("set", Outcome::Ok { .. }) if is_first && self.rng.random_bool(0.5) => vec![
                (0, "cas", Value::List(vec![holder(lease), holder(lease + 1)])),
                (
                    self.rng.random_range(WAIT_MS),
                    "append",
                    Value::from(mark(lease + 1)),
                ),
            ],
            ("set", Outcome::Ok { .. }) if is_first => vec![
                (0, "set", holder(lease + 1)),
                (0, "set", holder(lease + 2)),
                (hold, "get", holder(lease)),
            ],
            ("set", Outcome::Ok { .. }) => vec![(hold, "get", holder(lease))],
            ("append", Outcome::Ok { .. }) => {
                let marked = format!("lease {}{}", lease - 1, mark(lease));
                vec![(hold, "get", Value::from(marked))]
            }
            ("append", Outcome::Fail { .. }) => vec![(hold, "get", holder(lease - 1))],
            // After any other outcome nothing follows, and the remaining leases are left to expire.
            _ => Vec::new(),
        }
    }
}

impl Generator for Contend {
    fn next(&mut self, context: Context) -> Next {
        self.workers = self.workers.max(context.worker + 1);
        let is_wanted = |f| context.wanted.is_none_or(|wanted| wanted == f);
        if let Some(place) = (self.due.iter()).position(|(at, it)| *at <= context.now && is_wanted(it.f)) {
            return at_once(context, self.due.remove(place).1);
        }
        // Limit the locks in use: each waiter blocks a worker, and one worker must remain for each lock's holder.
        let room = (self.workers / LEASES as usize).clamp(1, self.keys);
        if !is_wanted("set") || self.open.len() >= room {
            return soon(context);
        }
        let (key, lease) = (format!("k{}", self.locks), first_lease(self.locks));
        self.locks += 1;
        self.open.insert(key.clone(), 1);
        at_once(context, Invocation::new("set", key, holder(lease)))
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        let (key, following) = (&invocation.key, self.following(invocation, outcome));
        let open = self.open.remove(key).unwrap_or(1) + following.len() - 1;
        self.open.extend((open > 0).then(|| (key.clone(), open)));
        for (delay_ms, f, value) in following {
            let at = Nanos(context.now.0 + delay_ms * 1_000_000);
            self.due.push((at, Invocation::new(f, key.clone(), value)));
        }
    }
}

impl Load for Contend {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        if let Unused::Value(key) = wanted {
            return Some(first_lease(key_number(key)? as u64).cast_signed());
        }
        self.locks += 1;
        Some(self.locks.cast_signed() - 1)
    }

    /// Every lease has ended by then, so nothing is left to read.
    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        Vec::new()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        // The shares are low because the hold times, not the rate, limit this load. A cas rarely succeeds, so it has no
        // share.
        vec![("set", 0.1), ("get", 0.1), ("append", 0.02)]
    }
}

#[cfg(test)]
mod tests {
    use checker::history::{Event, EventKind, Header, History, ProcessId};
    use checker::{CheckOptions, Verdict};

    use super::*;
    use crate::system::System;

    const MS: u64 = 1_000_000;

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Bug {
        GrantsToEndedLease,
        IgnoresHolder,
    }

    /// A lock service whose leases expire at random moments.
    #[derive(Default)]
    struct Service {
        bug: Option<Bug>,
        alive: Vec<i64>,
        holders: BTreeMap<String, i64>,
    }

    impl Service {
        /// None while the request waits.
        fn serve(&mut self, request: &Invocation, waited: bool) -> Option<Outcome> {
            let lease = request.value.as_int().expect("a lease");
            let checks = !(waited && self.bug == Some(Bug::GrantsToEndedLease));
            let is_held = (self.holders.get(&request.key)).is_some_and(|it| self.alive.contains(it));
            match request.f {
                "grant" => self.alive.push(lease),
                _ if checks && !self.alive.contains(&lease) => {
                    return Some(Outcome::Mismatch { current: None });
                }
                "revoke" => self.alive.retain(|it| *it != lease),
                _ if is_held && self.bug != Some(Bug::IgnoresHolder) => return None,
                _ => drop(self.holders.insert(request.key.clone(), lease)),
            }
            Some(Outcome::DONE)
        }
    }

    /// Runs the load on a simulated clock. Requests and responses are delayed, and some responses are lost.
    fn is_valid(bug: Option<Bug>, seed: u64) -> bool {
        let system = System::find("etcd").expect("shipped");
        let mut load = Contend::new(&LoadOptions::for_system(&system, seed, 10, 400));
        let mut service = Service {
            bug,
            ..Service::default()
        };
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        type Pending = (ProcessId, Invocation, Vec<Outcome>, bool);
        let mut workers: Vec<Option<Pending>> = vec![None; 12];
        let mut events: Vec<Event> = Vec::new();
        for tick in 0..20_000 {
            let worker = rng.random_range(0..workers.len());
            let context = Context::at(tick * MS, worker, 0);
            service.alive.retain(|_| !rng.random_bool(0.002));
            let mut record = |process, kind, invocation: &Invocation| {
                let (index, f) = (events.len() as u64, invocation.f.to_owned());
                let mut event = Event::new(index, context.now, process, kind, f, invocation.value.clone());
                event.key = Some(Value::from(invocation.key.as_str()));
                events.push(event);
            };
            let Some((process, invocation, answers, waited)) = &mut workers[worker] else {
                if let Next::Invoke { invocation, .. } = load.next(context) {
                    record(ProcessId(tick), EventKind::Invoke, &invocation);
                    workers[worker] = Some((ProcessId(tick), invocation, Vec::new(), false));
                }
                continue;
            };
            match speak(invocation, answers) {
                Say::Ask(request) => match service.serve(&request, *waited) {
                    Some(_) if rng.random_bool(0.05) => answers.push(Outcome::info("timeout")),
                    Some(outcome) => answers.push(outcome),
                    None => *waited = true,
                },
                Say::Over(outcome) => {
                    let kind = match outcome {
                        Outcome::Ok { .. } => EventKind::Ok,
                        Outcome::Info { .. } => EventKind::Info,
                        _ => EventKind::Fail,
                    };
                    record(*process, kind, invocation);
                    load.update(context, invocation, &outcome);
                    workers[worker] = None;
                }
            }
        }
        assert!(load.locks > 50, "seed {seed}: only {} locks", load.locks);
        let history = History::from_events(Header::for_model(LEASE.model), events).expect("a history");
        match checker::check(&history, &CheckOptions::default())
            .expect("checked")
            .verdict
        {
            Verdict::Linearizable(_) => true,
            Verdict::Illegal(_) => false,
            Verdict::Unknown(why) => panic!("seed {seed}: {why:?}"),
        }
    }

    #[test]
    fn leases_that_expire_at_any_moment_are_valid() {
        for seed in 0..20 {
            assert!(is_valid(None, seed), "seed {seed}");
        }
    }

    #[test]
    fn a_second_holder_and_a_grant_to_an_ended_lease_are_invalid() {
        for bug in [Bug::GrantsToEndedLease, Bug::IgnoresHolder] {
            assert!(!is_valid(Some(bug), 1), "{bug:?}");
        }
    }
}
