//! The fields of an imported history that the checker does not use, and the parts into which they divide it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use itertools::Itertools;
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value as Json;

use super::{Builder, History, HistoryError, Layout, OpId, Operation, Outcome, hash_text, writes};

/// The most fields that are kept of one operation, and of one history.
pub(crate) const MOST_FIELDS: usize = 100;

/// The ignored fields of one operation: paths such as `Input.Options.TTL`, each with its value as text. Null is the
/// empty text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Labels {
    /// Paths and values in turn, each followed by a NUL.
    text: String,
    count: usize,
}

impl Labels {
    /// Adds the field at `path`, or the fields inside it if it has any.
    pub(crate) fn add(&mut self, path: &str, value: &Json) {
        match value {
            _ if self.count == MOST_FIELDS || path.is_empty() => {}
            Json::Object(fields) if !fields.is_empty() => {
                for (name, value) in fields {
                    self.add(&format!("{path:.200}.{name}"), value);
                }
            }
            Json::Array(items) if !items.is_empty() => items.iter().for_each(|item| self.add(path, item)),
            Json::Null => self.push(path, ""),
            Json::String(text) => self.push(path, text),
            other => self.push(path, &other.to_string()),
        }
    }

    fn push(&mut self, path: &str, value: &str) {
        let path = path.split('\0').format(" ");
        let value = value.split('\0').format(" ");
        write!(self.text, "{path:.200}\0{value}\0").expect("a string takes everything");
        self.count += 1;
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.text.split_terminator('\0').tuples()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The approximate size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Labels>() + self.text.len()
    }
}

impl Builder {
    /// Gives labels to the operation of the last event, unless it has some.
    pub(crate) fn label_last(&mut self, labels: Labels) {
        let Some(op) = self.last_operation() else { return };
        let place = &mut self.history.margins[op.0 as usize].labels;
        if labels.is_empty() || (*place as usize) < self.history.labels.len() {
            return;
        }
        if self.history.labels.last() != Some(&labels) {
            self.unpooled += labels.bytes();
            self.history.labels.push(labels);
        }
        *place = self.history.labels.len() as u32 - 1;
    }
}

impl<'a> Operation<'a> {
    /// The ignored fields of the record that it was read from.
    pub(super) fn record_labels(self) -> Option<&'a Labels> {
        self.history.labels.get(self.margin().labels as usize)
    }

    /// Its ignored fields. Those of its response are included only `with_response`.
    pub(super) fn labels(self, with_response: bool) -> Labels {
        let mut labels = Labels::default();
        for (path, value) in self.record_labels().into_iter().flat_map(Labels::iter) {
            if with_response || !path.starts_with("output.") {
                labels.push(path, value);
            }
        }
        let has_completion = with_response || self.history.layout == Layout::Completions;
        let completion = self.completed_index().filter(|_| has_completion);
        for index in [self.invoked_index()].into_iter().chain(completion) {
            for (name, value) in self.history.other.get(&index).into_iter().flatten() {
                labels.add(name, value);
            }
        }
        labels
    }
}

impl History {
    pub(super) fn has_ignored_fields(&self) -> bool {
        !(self.labels.is_empty() && self.other.is_empty())
    }

    /// The paths of the ignored fields that have one value in all operations.
    pub(super) fn constant_fields(&self) -> BTreeSet<String> {
        let Some(first) = self.operations().next().filter(|_| self.len() > 1) else {
            return BTreeSet::new();
        };
        let first = first.labels(true);
        let mut constant = BTreeMap::from_iter(first.iter());
        for operation in self.operations() {
            if constant.is_empty() {
                break;
            }
            let labels = operation.labels(true);
            constant.retain(|path, value| {
                let values = labels.iter().filter(|it| it.0 == *path).map(|it| it.1);
                values.dedup().eq([*value])
            });
        }
        constant.into_keys().map(str::to_owned).collect()
    }

    /// A history of only these operations.
    fn only(&self, ops: &[OpId]) -> Result<History, HistoryError> {
        let mut events = Vec::new();
        for &op in ops {
            let operation = self.operation(op);
            events.push((self.invocation(operation), operation.line()));
            events.extend(self.completion(operation).map(|it| (it, operation.line())));
        }
        events.sort_by_key(|(event, _)| event.index);
        let mut builder = Builder::like(self);
        // Otherwise a value that another part wrote would pass as one from before the history.
        builder.history.declare("unwritten", "garbage".into());
        for (event, line) in events {
            builder.push_event(event, line)?;
        }
        builder.finish()
    }
}

/// A division of a history's operations by the values of some ignored fields.
#[derive(Clone, Debug)]
pub struct Split {
    /// The paths of the fields.
    pub fields: Vec<String>,
    /// For each operation, a hash of its values.
    hashes: Vec<u64>,
}

/// The most fields by which a history is split at once.
const MOST_COMBINED: usize = 8;

impl Split {
    /// The splits that are worth a check: by each field that varies, and by the fields with the fewest values together.
    pub(crate) fn all(history: &History, is_ignored: impl Fn(&str) -> bool) -> Vec<Split> {
        let mut splits = Split::by_each_field(history);
        splits.retain(|split| is_ignored(&split.fields[0]));
        splits.sort_by_cached_key(Split::count);
        splits.retain(|split| (2..history.len()).contains(&split.count()));
        let mut combined: Vec<Split> = Vec::new();
        for split in splits.iter().take(MOST_COMBINED).skip(1) {
            combined.push(combined.last().unwrap_or(&splits[0]).and(split));
        }
        splits.append(&mut combined);
        splits
    }

    fn by_each_field(history: &History) -> Vec<Split> {
        let mut fields: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        for operation in history.operations().filter(|_| history.has_ignored_fields()) {
            // A response cannot select data, but it can say that a write had no effect.
            let labels = operation.labels(writes(operation.f()) && operation.outcome() == Outcome::Ok);
            for (path, value) in labels.iter().filter(|it| !it.1.is_empty()).unique() {
                if !fields.contains_key(path) && fields.len() < MOST_FIELDS {
                    fields.insert(path.to_owned(), vec![0; history.len()]);
                }
                if let Some(hashes) = fields.get_mut(path) {
                    let hash = &mut hashes[operation.id().0 as usize];
                    *hash = combine(*hash, hash_text(value));
                }
            }
        }
        let split = |(path, hashes)| Split {
            fields: vec![path],
            hashes,
        };
        fields.into_iter().map(split).collect()
    }

    fn count(&self) -> usize {
        FxHashSet::from_iter(&self.hashes).len()
    }

    fn and(&self, other: &Split) -> Split {
        let pairs = self.hashes.iter().zip(&other.hashes);
        Split {
            fields: [&self.fields[..], &other.fields].concat(),
            hashes: pairs.map(|(&one, &other)| combine(one, other)).collect(),
        }
    }

    /// The parts of the history that it was made from, the longest first.
    pub fn parts(&self, history: &History) -> impl Iterator<Item = Result<History, HistoryError>> {
        let mut parts: FxHashMap<u64, Vec<OpId>> = FxHashMap::default();
        for (op, &hash) in (0..).zip(&self.hashes) {
            parts.entry(hash).or_default().push(OpId(op));
        }
        let parts = parts
            .into_values()
            .sorted_by_key(|ops| (Reverse(ops.len()), ops[0]));
        parts.map(|ops| history.only(&ops))
    }
}

fn combine(earlier: u64, next: u64) -> u64 {
    earlier.rotate_left(17).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ next
}
