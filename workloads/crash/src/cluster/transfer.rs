//! Recognises a snapshot transfer by what the nodes write to their files.
//!
//! A node that catches up from the log stores every write in its own log. One that gets a snapshot has a gap there.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use checker::history::{Operation, Outcome, Value};
use nemesis::backend::lab::Lab;
use nemesis::disk::FileEvent;
use ordeal_model::SEARCHABLE;
use ordeal_report::{Encoding, ValueMatcher};
use parking_lot::Mutex;

use crate::names::pattern;

/// The fewest writes that make a gap. A few may be missed, as when a record is split between two blocks.
const GAP: usize = 50;

/// The path and the bytes of each of a node's writes, in order.
type Writes = Vec<(String, Vec<u8>)>;

/// Collects the writes of each node until it is dropped.
pub(super) struct WriteLog(Vec<Arc<Mutex<Writes>>>);

impl WriteLog {
    pub(super) fn start(lab: &Lab) -> Self {
        let watch = |node| {
            let writes = Arc::new(Mutex::new(Writes::new()));
            let log = Arc::downgrade(&writes);
            let observer = move |event: FileEvent| {
                if let Some(log) = log.upgrade().filter(|_| !event.data.is_empty()) {
                    log.lock().push((event.path, event.data));
                }
            };
            lab.watch_files(node, Box::new(observer));
            writes
        };
        Self(lab.nodes().iter().map(watch).collect())
    }

    /// Whether a node has skipped the values of many of these operations in its log.
    pub(super) fn shows_transfer<'a>(self, operations: impl Iterator<Item = Operation<'a>>) -> bool {
        let value = |operation: Operation<'_>| match operation.input() {
            Value::Int(value) if operation.outcome() == Outcome::Ok && SEARCHABLE.contains(&value) => {
                Some(value)
            }
            _ => None,
        };
        let values = Vec::from_iter(operations.filter_map(value));
        let nodes = Vec::from_iter(self.0.iter().map(|it| std::mem::take(&mut *it.lock())));
        Encoding::ALL
            .into_iter()
            .find_map(|it| has_gap(&nodes, &values, it))
            .unwrap_or(false)
    }
}

/// `None` if the files do not show the `values` in this encoding.
fn has_gap(nodes: &[Writes], values: &[i64], encoding: Encoding) -> Option<bool> {
    let matcher = ValueMatcher::new(values.iter().copied(), encoding);
    let first_files = |writes: &Writes| {
        let mut files = HashMap::new();
        for (path, bytes) in writes {
            for (value, _) in matcher.find(bytes) {
                files.entry(value).or_insert_with(|| pattern(path));
            }
        }
        files
    };
    let nodes = Vec::from_iter(nodes.iter().map(first_files));
    // The log is the kind of file that most values reach first.
    let mut counts = BTreeMap::<&String, usize>::new();
    nodes
        .iter()
        .flat_map(HashMap::values)
        .for_each(|file| *counts.entry(file).or_default() += 1);
    let (log, _) = counts
        .into_iter()
        .filter(|it| it.1 >= values.len())
        .max_by_key(|it| it.1)?;
    let skipped = |files: &HashMap<i64, String>| {
        let is_logged = |value: &i64| files.get(value) == Some(log);
        let last = values.iter().rposition(is_logged).unwrap_or(0);
        values[..last].iter().filter(|it| !is_logged(it)).count()
    };
    let skipped = Vec::from_iter(nodes.iter().map(skipped));
    Some(skipped.iter().max()? - skipped.iter().min()? >= GAP)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(path: &str, values: &[i64]) -> Writes {
        Vec::from_iter(
            values
                .iter()
                .map(|it| (path.to_owned(), format!("[{it}]").into_bytes())),
        )
    }

    #[test]
    fn only_a_gap_before_later_log_entries_is_a_transfer() {
        let values = Vec::from_iter(SEARCHABLE.take(200));
        let whole = || written("wal/0001.log", &values);
        let with = |third: Writes| has_gap(&[whole(), whole(), third], &values, Encoding::Text);
        let tail = || written("wal/0002.log", &values[150..]);
        assert_eq!(with(whole()), Some(false));
        assert_eq!(
            with(written("wal/0001.log", &values[..20])),
            Some(false),
            "it is only behind"
        );
        assert_eq!(
            with([written("snap.tmp", &values[..150]), tail()].concat()),
            Some(true)
        );
        assert_eq!(with(tail()), Some(true), "a compressed snapshot shows no value");
        assert_eq!(has_gap(&[whole(), whole()], &values, Encoding::BigEndian), None);
    }
}
