//! Probes: for each built-in operation, the steps that must succeed when no other client competes.
//!
//! The steps are ordinary operations of their workload, so its model checks them too. Written values are unique, and
//! a key is read before it is overwritten, so that a probe hides no lost write. The load supplies the keys and
//! the values, so a store that accepts the load accepts the probes too.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::Value;
use serde_json::json;

use super::{Load, Workload, bank, lease, lock, scan, watch, watch_delete};
use crate::generator::{Invocation, Unused};
use crate::system::{ErrorCode, Outcome, is_rejection, is_unconfirmed_ack, reply_status};

/// What follows the steps so far.
#[derive(Debug, PartialEq)]
pub enum Step {
    Send(Invocation),
    Served,
    /// The last step did not have the result that it must have.
    Failed,
}

/// What the store has been seen to do. A probe asks for nothing else.
#[derive(Debug, Clone, Default)]
pub struct Seen {
    creates: bool,
    mismatches: bool,
    /// The revision of the last `set`.
    revision: Option<i64>,
    /// The names under which probes have tried to take a lock, or the load has failed to release one.
    pub owners: BTreeSet<Value>,
}

impl Seen {
    pub fn add(&mut self, request: &Invocation, outcome: &Outcome) {
        match (request.f, outcome) {
            ("cas", Outcome::Ok { .. }) => self.creates |= is_create(request),
            ("cas", Outcome::Mismatch { .. }) => self.mismatches = true,
            ("set", Outcome::Ok { rev, .. }) => self.revision = *rev,
            _ => {}
        }
    }
}

/// Whether it is a cas that expects its key to be absent.
pub fn is_create(request: &Invocation) -> bool {
    request.f == "cas" && matches!(request.value.as_list(), Some([Value::Nil, _]))
}

/// Whether a read found nothing.
pub fn is_empty(result: &Value) -> bool {
    result.is_nil() || result.as_int() == Some(0) || result.as_list().is_some_and(<[Value]>::is_empty)
}

/// The function and the key of each step of a transaction.
fn steps(request: &Invocation) -> impl Iterator<Item = (&Value, &Value)> {
    let steps = request.value.as_list().unwrap_or_default().iter();
    steps.filter_map(|step| step.as_list()?.first().zip(step.as_list()?.get(1)))
}

/// The keys, accounts or ranges that a built-in operation uses.
pub fn keys_of(request: &Invocation) -> BTreeSet<Value> {
    match request.f {
        "txn" | "transfer" => order_of(request).into_iter().map(|(_, key)| key).collect(),
        "scan" | "read" if request.key.is_empty() => [request.value.clone()].into(),
        _ => [Value::from(request.key.as_str())].into(),
    }
}

/// What a transaction or a transfer does to which key, in order. It is empty for other operations.
pub type Order = Vec<(Value, Value)>;

pub fn order_of(request: &Invocation) -> Order {
    match request.f {
        "txn" => steps(request).map(|(f, key)| (f.clone(), key.clone())).collect(),
        "transfer" => ["from", "to"]
            .map(|it| (Value::from(it), Value::from(request.value.to_json()[it].take())))
            .into(),
        _ => Order::new(),
    }
}

/// A transaction without its keys and values: each step's function, and the index of the first step on its key.
pub type Shape = Vec<(Value, usize)>;

/// The shape of a built-in operation, if that is a transaction.
pub fn shape_of(request: &Invocation) -> Option<Shape> {
    let first_use = |key| steps(request).take_while(|(_, other)| *other != key).count();
    let shape = steps(request).map(|(f, key)| (f.clone(), first_use(key)));
    (request.f == "txn").then(|| shape.collect())
}

/// Splits `k12.1` into `k12` and `.1`.
fn split_key(key: &str) -> (&str, &str) {
    key.split_at(key.find(['.', 'x']).unwrap_or(key.len()))
}

impl Workload {
    /// Whether its model forbids repeating such an operation on the same key.
    pub fn uses_keys_once(&self, f: &str, writes: bool) -> bool {
        match self.name {
            "lease" => true,
            "create" | "write-once" | "long-fork" | "watch-delete" => writes,
            "scan" => writes && f == "txn",
            _ => false,
        }
    }

    /// Whether `request` can also be probed on a key that the load does not know.
    pub fn allows_new_key(&self, request: &Invocation) -> bool {
        match self.name {
            "list-append" | "rw-register" => true,
            "watch-delete" => false,
            _ => !self.is_checked_at_the_end() && !request.key.is_empty(),
        }
    }

    /// Returns a copy of `request` that uses new keys, which it reserves from `load`. Returns `None` if the load has no
    /// key to spare.
    pub fn on_new_keys(&self, request: &Invocation, load: &mut dyn Load) -> Option<Invocation> {
        let mut numbers = BTreeMap::new();
        let mut rename = |key: &str| {
            let (stem, rest) = split_key(key);
            let number = numbers
                .entry(stem.to_owned())
                .or_insert_with(|| load.reserve(Unused::Key));
            number.map(|number| format!("{stem:.1}{number}{rest}"))
        };
        let steps = match (self.name, request.f) {
            ("scan", "txn") => json!([["w", load.reserve(Unused::Key)?, 0]]),
            (_, "txn") => {
                let mut steps = request.value.to_json();
                for step in steps.as_array_mut().into_iter().flatten() {
                    step[1] = rename(step[1].as_str()?)?.into();
                }
                steps
            }
            (_, f) => return Some(Invocation::new(f, rename(&request.key)?, request.value.clone())),
        };
        Some(Invocation::new("txn", "", steps.into()))
    }

    /// The read that shows the effect of `write`, if one can be sent at any time.
    pub fn read_of(&self, write: &Invocation) -> Option<Invocation> {
        let keyless = |f, value: serde_json::Value| Some(Invocation::new(f, "", value.into()));
        match (self.name, write.f) {
            ("lease" | "watch-delete" | "long-fork" | "queue", _) => None,
            ("scan", "txn") => {
                let key = steps(write).next()?.1.as_int()?;
                keyless("txn", json!([["scan", {"from": key, "to": key + 1}, null]]))
            }
            ("scan", _) => keyless("scan", json!({"prefix": format!("{}x", split_key(&write.key).0)})),
            (_, "txn") => keyless(
                "txn",
                keys_of(write)
                    .iter()
                    .map(|key| json!(["r", key.to_json(), null]))
                    .collect(),
            ),
            (_, "set" | "cas" | "delete" | "append") => Some(super::get(write.key.clone())),
            _ => Some(Invocation::new("read", write.key.clone(), Value::Nil)),
        }
    }

    /// Whether its load must learn the outcome of this step of a probe, to keep its own state right.
    pub fn tracks(&self, step: &Invocation, outcome: &Outcome) -> bool {
        match step.f {
            "release" => !matches!(outcome, Outcome::Fail { .. }),
            f => matches!(f, "set" | "cas" | "delete") && !self.uses_keys_once(f, true),
        }
    }
}

/// One attempt to perform an operation at one node. Its script is replayed from the start after each step.
pub struct Script<'a> {
    pub workload: &'a Workload,
    /// The operation whose function and keys are probed.
    pub request: &'a Invocation,
    pub load: &'a mut dyn Load,
    /// The values that this attempt has reserved from the load so far, by `place`: an index that the script gives to
    /// each value that it writes. The script is replayed for every step, and must get the same values each time.
    pub numbers: &'a mut BTreeMap<usize, i64>,
    pub seen: &'a Seen,
    pub is_new_key: bool,
    /// Whether a read must see a write to a new key. Set if the model allows stale reads, and so would not notice.
    pub awaits_visibility: bool,
    /// The outcomes of the steps so far.
    pub outcomes: std::slice::Iter<'a, Outcome>,
}

fn result_of(outcome: &Outcome) -> Option<Value> {
    match outcome {
        Outcome::Ok { value, .. } => Some(value.clone().unwrap_or_default()),
        _ => None,
    }
}

fn expect(condition: bool) -> Result<(), Step> {
    condition.then_some(()).ok_or(Step::Failed)
}

impl<'a> Script<'a> {
    pub fn next_step(mut self) -> Step {
        self.play().err().unwrap_or(Step::Served)
    }

    fn play(&mut self) -> Result<(), Step> {
        let (f, input) = (self.request.f, self.request.value.clone());
        match (self.workload.name, f) {
            ("lease", _) => {
                let holder = lease::holder(self.number(0, &self.request.key).cast_unsigned());
                self.require("set", holder.clone())?;
                self.require("get", holder)?;
            }
            ("watch-delete", "set" | "cas") => {
                self.require("set", Value::Int(1))?;
                self.require("cas", json!([1, watch_delete::DELETED]).into())?;
            }
            ("list-append" | "rw-register", _) => self.transaction()?,
            ("counter", "add") => self.write(input)?,
            (_, "set" | "add") => {
                let value = self.value(0);
                self.write(value)?;
            }
            (_, "append") => {
                let number = self.number(0, &self.request.key);
                self.write(super::texts::piece(number))?;
            }
            (_, "cas") => self.swap()?,
            (_, "delete") => {
                self.read()?;
                self.send_value("set", 0)?;
                self.require(f, Value::Nil)?;
            }
            (_, "enqueue") => {
                // Make room, in case the queue is bounded.
                self.send("dequeue", Value::Nil)?;
                self.require_value(f, 0)?;
            }
            (_, "dequeue") => {
                let is_filled = result_of(self.send_value("enqueue", 0)?).is_some();
                // Even a node that cannot write may find a queue empty.
                if self.require(f, Value::Nil)?.is_nil() && !is_filled {
                    self.require_value("enqueue", 1)?;
                    self.require(f, Value::Nil)?;
                }
            }
            (_, "acquire" | "release") => self.lock()?,
            (_, "transfer") => self.transfer()?,
            (_, "publish") => {
                if let Some(message) = result_of(self.send("receive", Value::Nil)?).filter(|it| !it.is_nil())
                {
                    self.send("ack", message)?;
                }
                self.require_value(f, 0)?;
            }
            (_, "receive" | "ack") => {
                self.send_value("publish", 0)?;
                let message = self.require("receive", Value::Nil)?;
                expect(!message.is_nil())?;
                self.require("ack", message)?;
            }
            (_, "send") => drop(self.require_value(f, 0)?),
            (_, "poll") => {
                self.send_value("send", 0)?;
                expect(!is_empty(&self.require(f, input)?))?;
            }
            (_, "watch") => {
                let last = self.seen.revision.ok_or(Step::Served)?;
                self.require(f, watch::watch(last - 1, Some(last)).value)?;
            }
            _ => drop(self.require(f, input)?),
        }
        Ok(())
    }

    /// Returns the attempt's value with index `place`. On first use, reserves it from the load as a value for `key`.
    fn number(&mut self, place: usize, key: &str) -> i64 {
        *self.numbers.entry(place).or_insert_with(|| {
            let reserved = self.load.reserve(Unused::Value(key));
            reserved.expect("a built-in load has values for its own keys")
        })
    }

    /// Like [`Self::number`] for the request's key, but returns a [`Value`].
    fn value(&mut self, place: usize) -> Value {
        Value::Int(self.number(place, &self.request.key))
    }

    /// A step that writes the attempt's value with index `place`, and may fail.
    fn send_value(&mut self, f: &'static str, place: usize) -> Result<&'a Outcome, Step> {
        let value = self.value(place);
        self.send(f, value)
    }

    /// A step that writes the attempt's value with index `place`, and must succeed.
    fn require_value(&mut self, f: &'static str, place: usize) -> Result<Value, Step> {
        let value = self.value(place);
        self.require(f, value)
    }

    /// A step on the request's key, which may fail.
    fn send(&mut self, f: &'static str, value: Value) -> Result<&'a Outcome, Step> {
        let step = Invocation::new(f, self.request.key.clone(), value);
        self.outcomes.next().ok_or(Step::Send(step))
    }

    /// A step that must succeed. Returns its result.
    fn require(&mut self, f: &'static str, value: Value) -> Result<Value, Step> {
        match self.send(f, value)? {
            Outcome::Fail { error } | Outcome::Info { error } if is_final_answer(f, error) => {
                Err(Step::Served)
            }
            outcome => result_of(outcome).ok_or(Step::Failed),
        }
    }

    /// Reads the request's keys. That may fail, because reads have their own probes and other nodes may serve them.
    fn read(&mut self) -> Result<Option<Value>, Step> {
        match self.workload.read_of(self.request) {
            Some(read) => self.outcomes.next().map(result_of).ok_or(Step::Send(read)),
            None => Ok(None),
        }
    }

    fn write(&mut self, value: Value) -> Result<(), Step> {
        if self.request.f == "set" && !self.is_new_key {
            self.read()?;
        }
        self.require(self.request.f, value)?;
        let found = if self.is_new_key { self.read()? } else { None };
        expect(!(self.awaits_visibility && found.as_ref().is_some_and(is_empty)))
    }

    /// Creates the key if it is absent, replaces its value, and then expects the replaced value on purpose.
    fn swap(&mut self) -> Result<(), Step> {
        let pair = |old: &Value, new: Value| Value::List(vec![old.clone(), new]);
        let only_creates = self.workload.name == "create";
        let old = match self.read()? {
            Some(old) if !old.is_nil() => old,
            found if only_creates || found.is_some() && self.seen.creates => {
                let first = self.value(0);
                self.require("cas", pair(&Value::Nil, first.clone()))?;
                first
            }
            _ => {
                self.require_value("set", 0)?;
                self.value(0)
            }
        };
        if only_creates {
            return Ok(());
        }
        let replacing = pair(&old, self.value(1));
        self.require("cas", replacing)?;
        if !self.seen.mismatches {
            return Ok(());
        }
        let outdated = pair(&old, self.value(2));
        match self.send("cas", outdated)? {
            Outcome::Fail { error } => expect(is_rejection(error)),
            outcome => expect(!matches!(outcome, Outcome::Info { .. })),
        }
    }

    /// The same transaction with new values.
    fn transaction(&mut self) -> Result<(), Step> {
        if steps(self.request).any(|(f, _)| f.as_str() == Some("w")) {
            self.read()?;
        }
        let renewed = steps(self.request).enumerate().map(|(place, (f, key))| {
            let value = if f.as_str() == Some("r") {
                Value::Nil
            } else {
                Value::Int(self.number(place, key.as_str().unwrap_or_default()))
            };
            Value::List(vec![f.clone(), key.clone(), value])
        });
        let renewed = Value::List(renewed.collect());
        self.require("txn", renewed).map(drop)
    }

    fn lock(&mut self) -> Result<(), Step> {
        if let Some(owner) = self.read()?.filter(|it| !it.is_nil()) {
            let is_own = self.seen.owners.contains(&owner);
            match self.send("release", owner)? {
                // A store may tie a lock to the connection of the client that holds it.
                Outcome::Fail { error } if !is_own && ErrorCode::of(error) == Some(ErrorCode::InVain) => {
                    return Ok(());
                }
                outcome => expect(result_of(outcome).is_some())?,
            }
        }
        let owner = lock::owner(0, self.number(0, &self.request.key).cast_unsigned());
        self.require("acquire", owner.clone())?;
        self.require("release", owner).map(drop)
    }

    /// Moves 1 between the request's accounts. If both are empty, it comes from another one.
    fn transfer(&mut self) -> Result<(), Step> {
        let (balances, asked) = (
            self.read()?.unwrap_or_default().to_json(),
            self.request.value.to_json(),
        );
        let [from, to] = ["from", "to"].map(|it| asked[it].as_i64().unwrap_or_default());
        let has_money = |account: &i64| balances[account.to_string()].as_i64().is_none_or(|it| it > 0);
        let payer = [from, to]
            .into_iter()
            .chain(0..bank::ACCOUNTS as i64)
            .find(has_money)
            .ok_or(Step::Served)?;
        let payee = if payer == to { from } else { to };
        self.require(
            "transfer",
            json!({"from": payer, "to": payee, "amount": 1}).into(),
        )
        .map(drop)
    }
}

/// Whether a healthy store may give this error however often the request is repeated.
fn is_final_answer(f: &str, error: &str) -> bool {
    let is_too_large = matches!(reply_status(error), Some((413 | 414 | 422 | 431, _)));
    is_unconfirmed_ack(f, error)
        || error == scan::EMPTY_PAGE
        || ErrorCode::of(error) == Some(ErrorCode::Compacted)
        || is_too_large && !matches!(f, "get" | "set" | "cas" | "delete")
}
