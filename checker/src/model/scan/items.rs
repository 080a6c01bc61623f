//! Reduces a history with scans to the reads and writes that the `rw-register` checker supports.

use rustc_hash::{FxHashMap, FxHashSet};

use super::page::Page;
use super::steps::{self, Step, Steps};
use crate::history::{History, HistoryError, Outcome, Value};
use crate::verdict::{TransactionOptions, Unwritten};

/// Returns a copy of the history that keeps only the reads that can be traced to a single write, and the options for
/// checking that copy as `rw-register`. Operations keep their ids.
///
/// A scan becomes reads of the values that it returned. Three things are left out: deletes, reads of nil from a key
/// that some operation deletes, and reads and writes of a value that is written to the same key more than once. This
/// only removes constraints, so every anomaly of the reduced history is also an anomaly of the full history.
pub(crate) fn as_registers(
    history: &History,
    options: &TransactionOptions,
) -> Result<(History, TransactionOptions), HistoryError> {
    let packed = steps::pack(history);
    let Steps { all, keys, .. } = Steps::of(history, &packed)?;
    let (mut writes, mut deleted) = (FxHashMap::<_, u32>::default(), FxHashSet::default());
    for &(_, key, step) in &all {
        match step {
            Step::Write(value) => *writes.entry((key, value)).or_default() += 1,
            Step::Delete => drop(deleted.insert(key)),
            _ => {}
        }
    }
    let mut lists = vec![Vec::new(); history.len()];
    for &(op, key, step) in &all {
        let accesses = match step {
            Step::Write(value) => vec![("w", key, value)],
            Step::Read(value) if !value.is_nil() || !deleted.contains(&key) => vec![("r", key, value)],
            Step::Scan(result) => {
                let entries = Page::parse(result, &keys)
                    .into_iter()
                    .flat_map(|page| page.entries);
                Vec::from_iter(
                    entries.filter_map(|(key, value)| Some(("r", key, value.filter(|it| !it.is_nil())?))),
                )
            }
            _ => continue,
        };
        for (f, key, value) in accesses {
            if writes.get(&(key, value)).is_none_or(|&count| count == 1) {
                lists[op.0 as usize].push(Value::List(vec![f.into(), key.to_value(), value.to_value()]));
            }
        }
    }
    let mut rewritten = history.clone();
    for (record, mut list) in rewritten.records.iter_mut().zip(lists) {
        // A cas that failed with a mismatch still observed the value that it reports, so keep it as a successful read.
        let is_read = |step: &Value| step.as_list().is_some_and(|step| step[0].as_str() == Some("r"));
        if record.outcome == Outcome::Fail && list.iter().any(is_read) {
            list.retain(is_read);
            record.outcome = Outcome::Ok;
        }
        record.input = rewritten.pool.add_for("txn", Value::List(list));
        record.output = record.input;
    }
    let mut options = options.clone();
    options.registers.init = Some(Value::Nil);
    options.registers.unwritten = Some(Unwritten::Garbage);
    Ok((rewritten, options))
}
