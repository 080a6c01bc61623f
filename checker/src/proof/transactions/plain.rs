//! Verifies results of the bank and long-fork models.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools;

use super::balances;
use super::cases::ClaimedCase;
use crate::history::{Amount, Form, History, OpId, Outcome, Value, by_name};
use crate::proof::outcome::Fault;
use crate::sort::ColdSort;
use crate::verdict::{AnomalyKind, ModelName, TransactionOptions};

/// What one read showed of each key.
pub(super) type Read = BTreeMap<Value, Value>;

/// The values that a successful read returned, or `None` for any other operation.
fn read(history: &History, id: OpId) -> Option<Read> {
    let operation = history.operation(id);
    let output = operation.output();
    if operation.outcome() != Outcome::Ok || !matches!(operation.f(), "read" | "txn") {
        return None;
    }
    if let Some(entries) = output.as_map() {
        let named = entries
            .iter()
            .map(|(key, value)| (by_name(key.clone()), value.clone()));
        return Some(named.collect());
    }
    if let Some(vector) = output
        .as_list()
        .filter(|list| list.iter().all(|one| one.as_list().is_none()))
    {
        let accounts = (0..).map(|account| by_name(Value::Int(account)));
        return Some(accounts.zip(vector.iter().cloned()).collect());
    }
    let recorded = match output.is_nil() {
        true => operation.input(),
        false => output,
    };
    let step = |step: &Value| match step.as_list()? {
        [f, key] if f.as_str() == Some("r") => Some((by_name(key.clone()), Value::Nil)),
        [f, key, value] if f.as_str() == Some("r") => Some((by_name(key.clone()), value.clone())),
        _ => None,
    };
    recorded.as_list()?.iter().map(step).collect()
}

fn reads(history: &History) -> impl Iterator<Item = (OpId, Read)> {
    let ids = (0..history.len() as u32).map(OpId);
    ids.filter_map(|id| Some((id, read(history, id)?)))
}

/// The balance of accounts that no transfer has touched, if the header gives one, and how long it applies.
struct Untouched {
    balance: Value,
    /// By account, the position of the first completion of a transfer.
    until: BTreeMap<Value, u32>,
}

impl Untouched {
    /// Records each account's first completed transfer, but only if a requested model forbids stale reads. Otherwise
    /// the untouched balance applies to every read that returned nil.
    fn of(history: &History, options: &TransactionOptions) -> Untouched {
        let in_time = (options.consistency_models.iter()).any(|model| model.forbids(AnomalyKind::StaleRead));
        let setting = history.declared("untouched-balance");
        let balance = setting.cloned().map(Value::from);
        let balance = balance.filter(|balance| Amount::of(balance).is_some());
        let mut until = BTreeMap::new();
        let transfers = history
            .operations()
            .filter(|operation| operation.f() == "transfer" && operation.outcome() == Outcome::Ok);
        for transfer in transfers.filter(|_| in_time && balance.is_some()) {
            let input = transfer.input();
            for (field, account) in input.as_map().unwrap_or_default() {
                if matches!(field.as_str(), Some("from" | "to")) {
                    let first = until.entry(by_name(account.clone())).or_insert(u32::MAX);
                    *first = transfer.end().min(*first);
                }
            }
        }
        Untouched {
            balance: balance.unwrap_or_default(),
            until,
        }
    }

    /// Replaces the nil balances of untouched accounts in `read`.
    fn filled(&self, history: &History, id: OpId, mut read: Read) -> Read {
        let begun = history.operation(id).start();
        for (account, balance) in read.iter_mut().filter(|(_, balance)| balance.is_nil()) {
            if self.until.get(account).is_none_or(|&until| until >= begun) {
                balance.clone_from(&self.balance);
            }
        }
        read
    }
}

fn sum(read: &Read) -> Option<Amount> {
    read.values().map(Amount::of).sum()
}

/// The expected total, if the options or the header give one. Otherwise the first read determines it.
fn total(history: &History, options: &TransactionOptions) -> Option<Amount> {
    let configured = options.bank.total.map(Amount::from);
    configured.or_else(|| Amount::in_header(history, "total-amount"))
}

/// The lowest allowed balance, if there is one.
fn lowest(options: &TransactionOptions) -> Option<Amount> {
    (!options.bank.allow_negative_balances).then_some(Amount::ZERO)
}

/// Checks every read of a bank, ignoring anomalies that the requested models allow. Returns the number of
/// reads, or the first invalid one and the reason.
pub(super) fn bank(history: &History, options: &TransactionOptions) -> Result<usize, (OpId, String)> {
    let forbids = |kind| options.consistency_models.iter().any(|model| model.forbids(kind));
    let mut total = total(history, options);
    let tolerance = Amount::tolerance(history);
    let mut accounts: Option<Vec<Value>> = None;
    let untouched = Untouched::of(history, options);
    let filled = |(id, read)| (id, untouched.filled(history, id, read));
    let all: BTreeMap<OpId, Read> = reads(history).map(filled).collect();
    for (&id, read) in &all {
        let names: Vec<Value> = read.keys().cloned().collect();
        if accounts.get_or_insert_with(|| names.clone()) != &names && forbids(AnomalyKind::UnexpectedKey) {
            return Err((id, format!("T{id} read a different set of accounts")));
        }
        let Some(found) = sum(read) else {
            if forbids(AnomalyKind::NilBalance) {
                return Err((id, format!("T{id} read an account without a balance")));
            }
            continue;
        };
        let expected = *total.get_or_insert(found);
        if (found - expected).abs() > tolerance && forbids(AnomalyKind::WrongTotal) {
            return Err((id, format!("T{id} read {found} in all, not {expected}")));
        }
        let below = read
            .values()
            .filter_map(Amount::of)
            .any(|balance| balance < -tolerance);
        if below && !options.bank.allow_negative_balances && forbids(AnomalyKind::NegativeValue) {
            return Err((id, format!("T{id} read a balance below zero")));
        }
    }
    let balance = |id: OpId, account: &Value| Amount::of(all.get(&id)?.get(account)?);
    let timed = accounts
        .filter(|_| forbids(AnomalyKind::StaleRead))
        .unwrap_or_default();
    match timed
        .iter()
        .find(|account| !balances::agree(history, account, lowest(options), tolerance, &balance))
    {
        Some(account) => {
            let first = all.keys().next().copied().unwrap_or(OpId(0));
            let problem = format!("the balances of account {account} do not match the transfers");
            Err((first, problem))
        }
        None => Ok(all.len()),
    }
}

/// The key and value of a long-fork write.
fn written(history: &History, id: OpId) -> Option<(Value, Value)> {
    let input = history.operation(id).input();
    let [step] = input.as_list()? else { return None };
    match step.as_list()? {
        [f, key, value] if f.as_str() == Some("w") => Some((by_name(key.clone()), value.clone())),
        _ => None,
    }
}

/// Checks that the reads of each group, sorted by how many writes they saw, each include the previous one,
/// and that no key is seen with two values.
pub(super) fn long_fork(history: &History) -> Result<usize, (OpId, String)> {
    let mut values: BTreeMap<Value, Value> = BTreeMap::new();
    let (mut failed, begun) = (BTreeMap::new(), asked(history));
    for operation in history.operations() {
        let Some((key, value)) = written(history, operation.id()) else {
            continue;
        };
        if operation.outcome() == Outcome::Fail {
            failed.insert(key.clone(), operation.id());
        }
        values.insert(key, value);
    }
    failed.retain(|key, _| !begun.contains_key(key));
    // Imported histories may omit the writes.
    let has_writes = history.dialect() == Form::Ordeal && !values.is_empty();
    for (id, read) in reads(history) {
        for (key, value) in read.into_iter().filter(|(_, value)| !value.is_nil()) {
            if has_writes && !values.contains_key(&key) {
                return Err((
                    id,
                    format!("T{id} read key {key} at {value}, which no client wrote"),
                ));
            }
            let first = values.entry(key.clone()).or_insert_with(|| value.clone());
            if *first != value {
                return Err((id, format!("T{id} read key {key} at {value}, not {first}")));
            }
            if let Some(by) = failed.get(&key) {
                return Err((id, format!("T{id} read what T{by} failed to write")));
            }
            let completed = history.operation(id).end();
            if begun.get(&key).is_some_and(|&begun| completed < begun) {
                return Err((id, format!("T{id} read key {key} before it was written")));
            }
        }
    }
    keeps_time(history)?;
    let mut groups: BTreeMap<Vec<Value>, Vec<(OpId, Vec<bool>)>> = BTreeMap::new();
    let mut count = 0;
    for (id, read) in reads(history).filter(|(_, read)| !read.is_empty()) {
        count += 1;
        let written = read.values().map(|value| !value.is_nil()).collect();
        groups
            .entry(read.into_keys().collect())
            .or_default()
            .push((id, written));
    }
    for reads in groups.values_mut() {
        reads.cold_sort_by_key(|(_, written)| written.iter().filter(|&&written| written).count());
        for ((one, less), (other, more)) in reads.iter().tuple_windows() {
            if less.iter().zip(more).any(|(&before, &now)| before && !now) {
                return Err((
                    *other,
                    format!("T{one} and T{other} each saw what the other missed"),
                ));
            }
        }
    }
    Ok(count)
}

/// Whether `key` was never written. Applies only to Ordeal histories that have writes, since imported ones
/// may omit them.
fn is_never_written(history: &History, key: &Value) -> bool {
    let mut writes = history.operations().filter_map(|one| written(history, one.id()));
    history.dialect() == Form::Ordeal
        && writes
            .next()
            .is_some_and(|(first, _)| first != *key && writes.all(|(other, _)| other != *key))
}

/// By key, the position of the first invocation of a write that did not fail.
fn asked(history: &History) -> BTreeMap<Value, u32> {
    let mut asked = BTreeMap::new();
    for operation in history
        .operations()
        .filter(|write| write.outcome() != Outcome::Fail)
    {
        if let Some((key, _)) = written(history, operation.id()) {
            asked.entry(key).or_insert(operation.start());
        }
    }
    asked
}

/// The earliest point at which an operation can take effect. A read cannot precede the invocations of the
/// writes that it saw.
fn since(history: &History, id: OpId, asked: &BTreeMap<Value, u32>) -> u32 {
    let record = history.operation(id).record();
    let shown = read(history, id).unwrap_or_default();
    let shown = shown.iter().filter(|(_, value)| !value.is_nil());
    let writes = shown.filter_map(|(key, _)| asked.get(key).copied());
    writes
        .filter(|&at| at < record.completed)
        .max()
        .unwrap_or(0)
        .max(record.invoked)
}

/// Checks real-time order: a read must see every write that had completed or been observed when it began.
fn keeps_time(history: &History) -> Result<(), (OpId, String)> {
    let mut moments: Vec<(u32, bool, OpId)> = Vec::new();
    let asked = asked(history);
    for operation in history
        .operations()
        .filter(|operation| operation.outcome() == Outcome::Ok)
    {
        let record = operation.record();
        moments.extend([
            (since(history, operation.id(), &asked), false, operation.id()),
            (record.completed, true, operation.id()),
        ]);
    }
    moments.cold_sort();
    let mut known: BTreeSet<Value> = BTreeSet::new();
    for (_, completes, id) in moments {
        let read = read(history, id).unwrap_or_default();
        if completes {
            let seen = read
                .into_iter()
                .filter(|(_, value)| !value.is_nil())
                .map(|(key, _)| key);
            known.extend(seen.chain(written(history, id).map(|(key, _)| key)));
        } else if let Some((key, _)) = read
            .iter()
            .find(|(key, value)| value.is_nil() && known.contains(*key))
        {
            return Err((id, format!("T{id} missed the write of key {key}")));
        }
    }
    Ok(())
}

/// Whether `one` shows `key` as written, and `two`, which began after it ended, does not.
fn forgot(history: &History, one: OpId, two: OpId, key: &Value, of_process: bool) -> bool {
    let shows = |id: OpId| {
        let wrote = written(history, id).filter(|_| history.operation(id).outcome() == Outcome::Ok);
        wrote.is_some_and(|(of, _)| of == *key)
            || read(history, id).is_some_and(|read| read.get(key).is_some_and(|value| !value.is_nil()))
    };
    let (earlier, later) = (history.operation(one), history.operation(two));
    let same = earlier.process() == later.process() && one < two;
    let begun = || since(history, two, &asked(history));
    let ordered = same || !of_process && earlier.end() < begun();
    ordered && shows(one) && read(history, two).is_some_and(|read| read.get(key) == Some(&Value::Nil))
}

/// Whether `kind` is an anomaly of `model`.
fn is_of(kind: AnomalyKind, model: ModelName) -> bool {
    use AnomalyKind::{
        G1a, GarbageRead, LongFork, NegativeValue, NilBalance, NonMonotonic, RevisionOrder, StaleRead,
        UnexpectedKey, WrongTotal,
    };
    match model {
        ModelName::LongFork => matches!(
            kind,
            LongFork | GarbageRead | G1a | RevisionOrder | StaleRead | NonMonotonic
        ),
        _ => matches!(
            kind,
            WrongTotal | NegativeValue | NilBalance | UnexpectedKey | StaleRead
        ),
    }
}

/// Checks a case by the reads that it names.
pub(super) fn check(
    claimed: &ClaimedCase<'_>,
    history: &History,
    model: ModelName,
    options: &TransactionOptions,
) -> Result<(), Fault> {
    if !is_of(claimed.kind, model) {
        let problem = format!("{} is not an anomaly of this model", claimed.kind);
        return Err(claimed.fault(problem));
    }
    let untouched = Untouched::of(history, options);
    let filled = |&id: &OpId| Some(untouched.filled(history, id, read(history, id)?));
    let named: Vec<Read> = claimed.named.iter().filter_map(filled).collect();
    let named_key = claimed.key.clone().map(by_name);
    let key = named_key.clone().unwrap_or_default();
    let of_key = |holds: &dyn Fn(&Value) -> bool| {
        named
            .iter()
            .any(|read| named_key.is_some() && read.get(&key).is_some_and(holds))
    };
    let tolerance = Amount::tolerance(history);
    let unequal = |one: Amount, two: Amount| (one - two).abs() > tolerance;
    let differ = |one: &Read, two: &Read| one.keys().ne(two.keys());
    let holds = match claimed.kind {
        AnomalyKind::LongFork => pairs(&named, |one, two| {
            let only = |one: &Read, two: &Read| {
                one.iter()
                    .any(|(key, value)| !value.is_nil() && two.get(key) == Some(&Value::Nil))
            };
            !differ(one, two) && only(one, two) && only(two, one)
        }),
        AnomalyKind::StaleRead if model == ModelName::Bank => {
            let balance = |id: OpId, account: &Value| {
                let read = claimed.named.contains(&id).then(|| filled(&id))??;
                Amount::of(read.get(account)?)
            };
            !balances::agree(history, &key, lowest(options), tolerance, &balance)
        }
        AnomalyKind::StaleRead | AnomalyKind::NonMonotonic => {
            let own = claimed.kind == AnomalyKind::NonMonotonic;
            let ids = &claimed.named;
            ids.iter()
                .any(|&one| ids.iter().any(|&two| forgot(history, one, two, &key, own)))
        }
        // Every write of the key that did not fail must have begun too late, not only the named one.
        AnomalyKind::RevisionOrder => claimed.named.iter().any(|&reader| {
            let shows = read(history, reader).is_some_and(|read| read.get(&key).is_some_and(|v| !v.is_nil()));
            let writers = history.operations().filter(|write| {
                let wrote = written(history, write.id());
                write.outcome() != Outcome::Fail && wrote.is_some_and(|(of, _)| of == key)
            });
            let completed = history.operation(reader).end();
            let mut writers = writers.peekable();
            shows && writers.peek().is_some() && writers.all(|write| completed < write.start())
        }),
        AnomalyKind::G1a => {
            let failed = |id: &&OpId| history.operation(**id).outcome() == Outcome::Fail;
            let writes = claimed.named.iter().filter(failed);
            let mut writes = writes.filter_map(|&id| written(history, id));
            writes.any(|(key, value)| named.iter().any(|read| read.get(&key) == Some(&value)))
        }
        AnomalyKind::GarbageRead => {
            let writes = claimed.named.iter().filter_map(|&id| written(history, id));
            let shown: Vec<Read> = writes.map(|write| Read::from([write])).collect();
            let value = |read: &Read| read.get(&key).filter(|value| !value.is_nil()).cloned();
            let others = [&named[..], &shown].concat();
            let is_read = named.iter().any(|read| value(read).is_some());
            is_read && is_never_written(history, &key)
                || named.iter().filter_map(value).any(|one| {
                    let mut others = others.iter().filter_map(value);
                    others.any(|other| one != other)
                })
        }
        AnomalyKind::UnexpectedKey => pairs(&named, differ),
        AnomalyKind::WrongTotal => match total(history, options) {
            Some(total) => named
                .iter()
                .any(|read| sum(read).is_some_and(|sum| unequal(sum, total))),
            None => pairs(&named, |one, two| {
                sum(one).zip(sum(two)).is_some_and(|(one, two)| unequal(one, two))
            }),
        },
        AnomalyKind::NegativeValue => {
            !options.bank.allow_negative_balances
                && of_key(&|balance| Amount::of(balance).is_some_and(|balance| balance < -tolerance))
        }
        AnomalyKind::NilBalance => of_key(&Value::is_nil),
        _ => false,
    };
    claimed.confirm(holds)
}

fn pairs(reads: &[Read], holds: impl Fn(&Read, &Read) -> bool) -> bool {
    reads.iter().any(|one| reads.iter().any(|two| holds(one, two)))
}
