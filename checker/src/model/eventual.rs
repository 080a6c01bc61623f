//! The rules of eventual consistency, for registers and grow-only sets.
//!
//! Reads return only written values. Once a key's writes and all faults have ended, the replicas have a limited time to
//! converge. After that, all reads of the key must agree. A register must not hold a value that an acknowledged write
//! had seen and replaced, and a set must contain every acknowledged element.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Builtin, CheckError, Domain, Effect, Function, Set, choose_init, model_of, registers};
use crate::history::{Event, History, Nanos, Operation, Outcome, Value, faults};
use crate::verdict::{Anomaly, CheckOptions, ModelName};

/// Parts of the names of the nemesis events at which a node may forget what it has seen.
const RESTARTS: [&str; 9] = [
    "kill", "start", "crash", "power", "stop", "grade", "wipe", "damage", "member",
];
/// Substrings of a fault's name or report which suggest that the fault does not restart any node.
const HARMLESS: [&str; 19] = [
    "partition",
    "isolat",
    "cut off",
    "split",
    "bridge",
    "majorit",
    "network",
    "connect",
    "link",
    "packet",
    "flaky",
    "delay",
    "latency",
    "slow",
    "pause",
    "resume",
    "clock",
    "bump",
    "strobe",
];

/// The promise that replicas converge, written as `eventual` or `eventual:10s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Eventual {
    /// How long they may take.
    pub within: Duration,
}

impl Eventual {
    /// Parses the name of a consistency model. Returns `None` if it is another model's.
    pub fn named(name: &str) -> Option<Result<Eventual, String>> {
        let time = Some(name.strip_prefix("eventual")?)
            .filter(|it| !it.is_empty())
            .unwrap_or(":30s");
        let within = [("ms", 1e-3), ("s", 1.0), ("m", 60.0), ("h", 3600.0)]
            .into_iter()
            .find_map(|(unit, seconds)| {
                let seconds = time.strip_prefix(':')?.strip_suffix(unit)?.parse::<f64>().ok()? * seconds;
                (1e-3..=86_400.0)
                    .contains(&seconds)
                    .then(|| Duration::from_secs_f64(seconds))
            });
        Some(within.map(|within| Eventual { within }).ok_or_else(|| {
            format!("unknown consistency model `{name}`; write eventual, or with a time from 1ms to 24h, eventual:10s")
        }))
    }
}

impl fmt::Display for Eventual {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "eventual:{:?}", self.within)
    }
}

/// An operation, with what it saw and what it tried to write.
pub(crate) struct Access<'a> {
    pub(crate) op: Operation<'a>,
    /// Its node, or its process if the history names none.
    pub(crate) replica: String,
    /// The register's value, or the set's elements.
    pub(crate) saw: Option<BTreeSet<Value>>,
    pub(crate) wrote: Option<Value>,
    /// When the operation ended. For an indeterminate write, [`delay_late_writes`] may move this time later.
    ended: Nanos,
}

impl Access<'_> {
    pub(crate) fn shows(&self, value: &Value) -> bool {
        self.saw.as_ref().is_some_and(|saw| saw.contains(value))
    }

    fn is_acknowledged_write(&self) -> bool {
        self.wrote.is_some() && self.op.outcome() == Outcome::Ok
    }

    pub(crate) fn is_read_since(&self, time: Nanos) -> bool {
        self.saw.is_some() && self.wrote.is_none() && self.op.invoked_at() >= time
    }
}

/// A read that breaks a rule.
pub(crate) struct Breach<'a> {
    pub(crate) anomaly: Anomaly,
    pub(crate) read: &'a Access<'a>,
    /// The value or element in question.
    pub(crate) value: &'a Value,
    /// The read that differs, the write that is missing, or the write that cannot have been read.
    pub(crate) other: Option<&'a Access<'a>>,
    /// The operation that shows that the missing write had seen `value`.
    pub(crate) sighting: Option<&'a Access<'a>>,
}

/// A period during which nodes may have restarted, and so may have forgotten the values that they had seen.
struct Restart<'a> {
    time: RangeInclusive<Nanos>,
    /// The replicas that this restart did not affect.
    spared: Vec<&'a str>,
}

/// A history, as these rules see it.
pub(crate) struct Replicated<'a> {
    pub(crate) model: ModelName,
    pub(crate) init: Value,
    pub(crate) keys: BTreeMap<Option<Value>, Vec<Access<'a>>>,
    /// When the last write and the last fault had ended; `None` if the faults were not healed.
    pub(crate) quiet: Option<Nanos>,
    healed: Option<Nanos>,
    /// The time span of each harmful fault, used to find the quiet periods in the middle of the history. `None` if the
    /// header has a `plan` field. A run with a fault plan confirms only at its end that every node has recovered, so
    /// its earlier reads are not required to agree.
    faults: Option<Vec<RangeInclusive<u64>>>,
    restarts: Vec<Restart<'a>>,
    /// The nodes that never responded.
    silent: Vec<&'a str>,
}

impl<'a> Replicated<'a> {
    pub(crate) fn of(history: &'a History, options: &CheckOptions) -> Result<Self, CheckError> {
        let model = model_of(history, options)?;
        let init = choose_init(history, options, model).value;
        history.refuse_other_values(model.as_str())?;
        let keys = if model == ModelName::Set {
            let domain = Set::domain(&init).map_err(|problem| CheckError::Init { model, problem })?;
            accesses(history, &domain.map(Builtin::Set), true)?
        } else if model.is_register() {
            accesses(history, &registers(history, options, model), false)?
        } else {
            return Err(CheckError::NoMeasure(format!(
                "eventual applies to registers and sets, not to {model}"
            )));
        };
        let healed = healed(history);
        Ok(Self {
            model,
            init,
            quiet: healed.map(|healed| last_write(keys.values().flatten()).max(healed)),
            healed,
            faults: (!history.header().other.contains_key("plan")).then(|| {
                let harmful = faults(history, |event| event.time.0)
                    .into_iter()
                    .filter(|it| it.harms);
                harmful.map(|it| it.from..=it.to.unwrap_or(u64::MAX)).collect()
            }),
            restarts: restarts(history),
            silent: silent(history, &keys),
            keys,
        })
    }

    /// The first breach that the operations `among` show. `key` has all operations of their key.
    pub(crate) fn breach(
        &self,
        key: &'a [Access<'a>],
        among: &[&'a Access<'a>],
        promise: Eventual,
    ) -> Option<Breach<'a>> {
        self.unwritten(key, among)
            .or_else(|| {
                let quiet = self.healed?.max(last_write(key.iter()));
                let deadline = Nanos(quiet.0.saturating_add(promise.within.as_nanos() as u64));
                let late = Vec::from_iter(among.iter().copied().filter(|it| it.is_read_since(deadline)));
                self.unsettled(key, among, &late)
            })
            .or_else(|| self.earlier_divergence(key, among, promise))
    }

    /// Looks for divergence in the middle of the history: two reads that lie between the same two writes of their key
    /// and disagree, although the replicas had time to converge. A read counts only if there was no write of the key
    /// and no fault from `promise.within` before the read until the next write.
    fn earlier_divergence(
        &self,
        key: &'a [Access<'a>],
        among: &[&'a Access<'a>],
        promise: Eventual,
    ) -> Option<Breach<'a>> {
        let (faults, within) = (self.faults.as_ref()?, promise.within.as_nanos() as u64);
        let ids = FxHashSet::from_iter(among.iter().map(|it| it.op.id()));
        let (mut written, mut late) = (Nanos(0), Vec::<&Access<'_>>::new());
        for access in key {
            let at = access.op.invoked_at();
            if access.wrote.is_none() {
                let is_late = access.is_read_since(Nanos(written.0.saturating_add(within)));
                late.extend((is_late && ids.contains(&access.op.id())).then_some(access));
                continue;
            }
            let is_calm = |read: &&Access<'_>| {
                let from = read.op.invoked_at().0 - within;
                precedes(read, access) && !faults.iter().any(|it| *it.start() <= at.0 && from <= *it.end())
            };
            let mut reads = late.drain(..).filter(is_calm);
            if let Some(read) = reads.next()
                && let Some(other) = reads.find(|it| it.saw != read.saw)
            {
                return self.unsettled(key, among, &[read, other]);
            }
            written = written.max(access.ended);
        }
        None
    }

    /// The last read of each replica of a key, if these show that it has converged. A key that was never written needs
    /// none.
    pub(crate) fn agreement(&self, key: &'a [Access<'a>]) -> Result<Vec<&'a Access<'a>>, String> {
        let quiet = self.quiet.ok_or("the faults were not all healed")?;
        if key.iter().all(|it| it.wrote.is_none()) {
            return Ok(Vec::new());
        }
        let last = BTreeMap::from_iter(
            key.iter()
                .filter(|it| it.is_read_since(quiet))
                .map(|it| (&*it.replica, it)),
        );
        let holders = key
            .iter()
            .filter(|it| it.op.outcome() == Outcome::Ok || it.op.invoked_at() >= quiet);
        let mut nodes = holders
            .filter_map(|it| it.op.node())
            .chain(self.silent.iter().copied());
        if let Some(node) = nodes
            .find(|node| !last.contains_key(node))
            .or(last.is_empty().then_some("any node"))
        {
            return Err(format!(
                "it was not read at {node} after the last write and fault"
            ));
        }
        let last = Vec::from_iter(last.into_values());
        match self.unsettled(key, &Vec::from_iter(key), &last) {
            Some(_) => {
                Err("it had not converged at its last reads, which began before the time was up".to_owned())
            }
            None => Ok(last),
        }
    }

    fn is_initial(&self, value: &Value) -> bool {
        match self.model {
            ModelName::Set => self.init.as_list().is_some_and(|it| it.contains(value)),
            _ => *value == self.init,
        }
    }

    fn unwritten(&self, key: &'a [Access<'a>], among: &[&'a Access<'a>]) -> Option<Breach<'a>> {
        // For each value, its first write that did not fail, or else one that did.
        let mut writes = FxHashMap::default();
        for (value, write) in key.iter().filter_map(|it| Some((it.wrote.as_ref()?, it))) {
            let first: &mut &Access<'a> = writes.entry(value).or_insert(write);
            if first.op.outcome() == Outcome::Fail {
                *first = write;
            }
        }
        let mut seen = among
            .iter()
            .flat_map(|&read| read.saw.iter().flatten().map(move |value| (read, value)));
        seen.find_map(|(read, value)| {
            let other = writes.get(value).copied();
            let anomaly = match other {
                _ if self.is_initial(value) => return None,
                None => Anomaly::PhantomValue,
                Some(write) if write.op.outcome() == Outcome::Fail => Anomaly::FailedWriteVisible,
                Some(write) if precedes(read, write) => Anomaly::ReadFromTheFuture,
                Some(_) => return None,
            };
            Some(Breach {
                anomaly,
                read,
                value,
                other,
                sighting: None,
            })
        })
    }

    /// Why `reads` cannot all show the final state.
    fn unsettled(
        &self,
        key: &'a [Access<'a>],
        among: &[&'a Access<'a>],
        reads: &[&'a Access<'a>],
    ) -> Option<Breach<'a>> {
        let read = *reads.first()?;
        let saw = read.saw.as_ref()?;
        let breach = |anomaly, value, other, sighting| {
            Some(Breach {
                anomaly,
                read,
                value,
                other: Some(other),
                sighting,
            })
        };
        if let Some(&other) = reads.iter().find(|it| it.saw != read.saw) {
            return breach(
                Anomaly::Divergence,
                saw.symmetric_difference(other.saw.as_ref()?).next()?,
                other,
                None,
            );
        }
        let writes = || among.iter().copied().filter(|it| it.is_acknowledged_write());
        if self.model == ModelName::Set {
            let add = writes().find(|add| add.wrote.as_ref().is_some_and(|it| !saw.contains(it)))?;
            return breach(Anomaly::LostWrite, add.wrote.as_ref()?, add, None);
        }
        let value = saw.first()?;
        let is_source =
            |it: &&Access<'_>| it.wrote.as_ref() == Some(value) && it.op.outcome() != Outcome::Fail;
        let sources = Vec::from_iter(key.iter().filter(is_source));
        // The final value may come from any write of that value. It shows a lost write only if every one of those
        // writes was seen and then overwritten by an acknowledged write.
        let (all, mut others) = (Vec::from_iter(key), sources.iter().rev());
        let (write, sighting) = match others.next() {
            Some(last) => self.replacement(key, among, last, &sources)?,
            None => (writes().next().filter(|_| self.is_initial(value))?, None),
        };
        others
            .all(|source| self.replacement(key, &all, source, &sources).is_some())
            .then(|| breach(Anomaly::LostWrite, value, write, sighting))?
    }

    /// Finds an acknowledged write that overwrote `source` after having seen it. Also returns the earlier operation
    /// which shows that the replica had seen `source`, or `None` if the write itself shows this. `sources` are all the
    /// writes of the same value as `source`.
    fn replacement(
        &self,
        key: &[Access<'_>],
        among: &[&'a Access<'a>],
        source: &Access<'_>,
        sources: &[&Access<'_>],
    ) -> Option<(&'a Access<'a>, Option<&'a Access<'a>>)> {
        let (value, id) = (source.wrote.as_ref()?, source.op.id());
        let is_past_initial = |read: &Access<'_>| {
            let mut others = key
                .iter()
                .filter(|it| it.is_acknowledged_write() || it.saw.is_some() && !it.shows(value));
            others.any(|other| self.is_remembered(other, read))
        };
        let saw_source = |read: &Access<'_>| {
            read.shows(value)
                && !precedes(read, source)
                && sources.iter().all(|other| {
                    other.op.id() == id || other.op.id() == read.op.id() || precedes(read, other)
                })
                && (!self.is_initial(value) || is_past_initial(read))
        };
        let is_sighting = |it: &&Access<'_>| match it.op.id() == id {
            true => it.is_acknowledged_write(),
            false => saw_source(it),
        };
        let sightings = Vec::from_iter(among.iter().copied().filter(is_sighting));
        let mut writes = among
            .iter()
            .copied()
            .filter(|it| it.is_acknowledged_write() && it.op.id() != id);
        writes.find_map(|write| match saw_source(write) {
            true => Some((write, None)),
            false => Some((
                write,
                Some(*sightings.iter().find(|it| self.is_remembered(it, write))?),
            )),
        })
    }

    /// Whether the replica that served `later` must have known about `earlier`: it had completed `earlier` first, and
    /// cannot have restarted in between.
    fn is_remembered(&self, earlier: &Access<'_>, later: &Access<'_>) -> bool {
        let is_between = |Restart { time, spared }: &Restart<'_>| {
            earlier.op.invoked_at() <= *time.end()
                && Some(*time.start()) <= later.op.completed_at()
                && !spared.contains(&&*later.replica)
        };
        precedes(earlier, later) && earlier.replica == later.replica && !self.restarts.iter().any(is_between)
    }
}

/// The latest end time of the writes among `accesses`, or zero if there are none.
fn last_write<'a>(accesses: impl Iterator<Item = &'a Access<'a>>) -> Nanos {
    let writes = accesses.filter(|it| it.wrote.is_some());
    writes.map(|it| it.ended).max().unwrap_or_default()
}

/// Postpones the end time of indeterminate writes, which can take effect long after they time out. To estimate when
/// such a write took effect, this finds the first read that returned its value, and then the previous read at the same
/// replica. The write may still have been pending during that previous read, so it is treated as ending no earlier than
/// the start of that read.
fn delay_late_writes(key: &mut [Access<'_>]) {
    let (mut unseen, mut last_reads) = (FxHashMap::<&Value, Vec<usize>>::default(), FxHashMap::default());
    let mut delays = Vec::new();
    for (at, access) in key.iter().enumerate() {
        if let Some(saw) = &access.saw
            && let Some(before) = last_reads.insert(&access.replica, access.op.invoked_at())
        {
            let writes = saw.iter().filter_map(|value| unseen.remove(value)).flatten();
            delays.extend(writes.map(|write| (write, before)));
        } else {
            access
                .saw
                .iter()
                .flatten()
                .for_each(|value| _ = unseen.remove(value));
        }
        if let Some(value) = access
            .wrote
            .as_ref()
            .filter(|_| access.op.outcome() == Outcome::Info)
        {
            unseen.entry(value).or_default().push(at);
        }
    }
    for (write, before) in delays {
        key[write].ended = key[write].ended.max(before);
    }
}

/// The replicas that a nemesis event does not affect. Returns `None` if they cannot be determined: either the event
/// names no replica, or it names a node that serves no clients and so may hold the data of any replica.
fn spared<'a>(history: &'a History, event: &Event) -> Option<Vec<&'a str>> {
    let text = event.value.json_text();
    let is_named = |node: &&String| text.contains(node.as_str());
    let is_replica = |node: &String| history.nodes.contains(node);
    // A substring match can confuse `n1` with `n10`. To be safe, a node counts as spared only if its name occurs
    // nowhere in the text, and as targeted only if its name occurs in quotes.
    let is_targeted = history
        .nodes
        .iter()
        .any(|node| text.contains(&format!("\"{node}\"")));
    let others = history.nodes.iter().filter(|node| !is_named(node));
    (is_targeted && history.header().nodes.iter().filter(is_named).all(is_replica))
        .then(|| others.map(String::as_str).collect())
}

fn restarts(history: &History) -> Vec<Restart<'_>> {
    // Jepsen uses plain `start` and `stop` events for any kind of fault, so the kind must be inferred from their
    // values.
    let is_plain =
        |event: &Event| matches!(&*event.f, "start" | "stop") && event.value.to_json()["event"].is_null();
    let plain = history.nemesis.iter().filter(|event| is_plain(event));
    let reported = String::from_iter(plain.map(|event| event.value.json_text().to_lowercase()));
    let names = |text: &str, parts: &[&str]| parts.iter().any(|part| text.contains(part));
    let plain_restarts = !names(&reported, &HARMLESS) || names(&reported, &RESTARTS);
    let events = history.nemesis.iter().enumerate().filter(|(_, event)| {
        let f = event.f.to_lowercase().replace('_', "-");
        let fault = ["start-", "stop-"].iter().find_map(|verb| f.strip_prefix(verb));
        match fault {
            // Infer the effect from the fault's name: `stop-node` counts as a restart, and `stop-partition` does not.
            // An unrecognized name counts as a restart.
            Some(fault) => names(fault, &RESTARTS) || !names(fault, &HARMLESS),
            None if is_plain(event) => plain_restarts,
            None => {
                names(&f, &RESTARTS)
                    && !(names(&f, &HARMLESS) && (f.ends_with("-start") || f.ends_with("-stop")))
            }
        }
    });
    let loops = faults(history, |event| event.time.0)
        .into_iter()
        .filter(|fault| fault.kind == "crash-loop");
    let loops = loops.map(|fault| Restart {
        time: Nanos(fault.from)..=Nanos(fault.to.unwrap_or(u64::MAX)),
        spared: Vec::new(),
    });
    let events = events.map(|(at, event)| {
        // The event that requests a fault may not name a node. In that case, use the next event, which reports the
        // result.
        let report = history.nemesis.get(at + 1).filter(|next| next.f == event.f);
        let spared = spared(history, event).or_else(|| spared(history, report?));
        Restart {
            time: event.time..=event.time,
            spared: spared.unwrap_or_default(),
        }
    });
    events.chain(loops).collect()
}

/// The nodes at which no operation had a result. The candidates are the nodes that operations were sent to, and the
/// nodes that the header lists. If the header has a `plan` field (the run had a fault plan), its list is ignored,
/// because it may include nodes that serve no clients.
fn silent<'a>(history: &'a History, keys: &BTreeMap<Option<Value>, Vec<Access<'a>>>) -> Vec<&'a str> {
    let is_complete = !history.nodes.is_empty() && !history.header().other.contains_key("plan");
    let listed = history.header().nodes.iter().filter(|_| is_complete);
    let responses = keys
        .values()
        .flatten()
        .filter(|it| it.saw.is_some() || it.op.outcome() == Outcome::Ok);
    let responded = BTreeSet::from_iter(responses.filter_map(|it| it.op.node()));
    let nodes = history.nodes.iter().chain(listed).map(String::as_str);
    nodes.filter(|node| !responded.contains(node)).collect()
}

fn precedes(first: &Access<'_>, second: &Access<'_>) -> bool {
    first.op.precedes(second.op)
}

/// When the last fault had ended. A run records when its nodes were ready again.
fn healed(history: &History) -> Option<Nanos> {
    if history.header().other.contains_key("plan") {
        let event = history.nemesis.iter().rfind(|event| event.f == "healed")?;
        return event.value.to_json()["not_ready"][0]
            .is_null()
            .then_some(event.time);
    }
    let mut harmful = faults(history, |event| event.time.0)
        .into_iter()
        .filter(|fault| fault.harms);
    harmful.try_fold(Nanos(0), |last, fault| Some(last.max(Nanos(fault.to?))))
}

fn accesses<'a>(
    history: &'a History,
    domain: &impl Domain,
    is_set: bool,
) -> Result<BTreeMap<Option<Value>, Vec<Access<'a>>>, CheckError> {
    domain.validate(history)?;
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    for op in history.operations() {
        let call = domain.call(op, true).map_err(|flaw| op.malformed(flaw))?;
        let effect = call
            .map(|call| Effect::of(domain.name(), &call))
            .unwrap_or_default();
        let wrote = match Function::named(op.f()) {
            Some(Function::Append) => {
                let problem =
                    "eventual consistency has no rule for appends; use get, set, cas and delete, or a set";
                return Err(op.refuse(problem).into());
            }
            Some(Function::Get | Function::Cas | Function::Delete) => effect.made,
            Some(Function::Set) | None => Some(op.input()),
        };
        let saw = effect
            .saw
            .filter(|_| op.outcome() != Outcome::Info)
            .map(|saw| match saw {
                Value::List(elements) if is_set => BTreeSet::from_iter(elements),
                value => BTreeSet::from([value]),
            });
        let replica = op
            .node()
            .map_or_else(|| format!("process {}", op.process().0), str::to_owned);
        keys.entry(op.key()).or_default().push(Access {
            op,
            replica,
            saw,
            wrote,
            ended: op.completed_at().unwrap_or(op.invoked_at()),
        });
    }
    keys.values_mut().for_each(|key| delay_late_writes(key));
    Ok(keys)
}
