//! A second, simple reader of transactions, for proofs.

use itertools::Itertools;
use rustc_hash::FxHashMap;

use crate::history::{History, NEVER, OpId, Outcome, Value};
use crate::proof::outcome::Fault;
use crate::sort::ColdSort;
use crate::verdict::{AnomalyKind, ModelName, TransactionOptions, Unwritten};

/// All transactions of a history, indexed by their reads and writes.
pub(super) struct Facts<'a> {
    pub(super) history: &'a History,
    pub(super) lists: bool,
    /// The initial value of every register.
    pub(super) init: Value,
    pub(super) garbage: Unwritten,
    pub(super) options: &'a TransactionOptions,
    /// Initial values that differ from `init`, by key.
    prefilled: FxHashMap<Value, Value>,
    pub(super) all: Vec<Transaction>,
    /// The writer and its step index, by key and value.
    writers: FxHashMap<(Value, Value), (OpId, usize)>,
    /// The committed readers and their step indexes, by key.
    readers: FxHashMap<Value, Vec<(OpId, usize)>>,
    /// For each register, the first and the last version that each transaction touched.
    touches: FxHashMap<Value, Vec<Touch>>,
    seen: Vec<bool>,
}

/// One transaction.
pub(super) struct Transaction {
    pub(super) process: u64,
    pub(super) outcome: Outcome,
    pub(super) invoked: u32,
    pub(super) completed: u32,
    pub(super) steps: Vec<Step>,
}

/// One read or write of a transaction.
pub(super) struct Step {
    pub(super) writes: bool,
    pub(super) key: Value,
    pub(super) value: Value,
}

/// The versions of one register that a transaction touched. `first` is the version it read before writing, or
/// else its last write; `last` is the version it left.
pub(super) struct Touch {
    pub(super) by: OpId,
    pub(super) first: Value,
    pub(super) last: Value,
}

impl<'a> Facts<'a> {
    /// Reads the transactions of lists or registers.
    pub(super) fn of(
        history: &'a History,
        model: ModelName,
        options: &'a TransactionOptions,
    ) -> Result<Facts<'a>, Fault> {
        let lists = model == ModelName::ListAppend;
        let mut facts = Facts {
            history,
            lists,
            init: options.registers.init_of(history),
            garbage: Unwritten::of(history, options.registers.unwritten),
            options,
            prefilled: FxHashMap::default(),
            all: Vec::with_capacity(history.len()),
            writers: FxHashMap::default(),
            readers: FxHashMap::default(),
            touches: FxHashMap::default(),
            seen: vec![false; history.len()],
        };
        for operation in history.operations() {
            let id = operation.id();
            let steps = steps(history, id, lists)
                .ok_or_else(|| Fault::at(history, id, "history", "this is not a transaction of the model"))?;
            for (at, step) in steps.iter().enumerate() {
                if step.writes {
                    facts
                        .writers
                        .insert((step.key.clone(), step.value.clone()), (id, at));
                } else if operation.outcome() == Outcome::Ok {
                    facts.readers.entry(step.key.clone()).or_default().push((id, at));
                }
            }
            facts.all.push(Transaction {
                process: operation.process().0,
                outcome: operation.outcome(),
                invoked: operation.start(),
                completed: operation.end(),
                steps,
            });
        }
        let mut seen = vec![false; history.len()];
        for (key, reads) in &facts.readers {
            for &(reader, at) in reads {
                for value in facts.shown(&facts.of_id(reader).steps[at].value) {
                    if let Some((by, _)) = facts.writer(key, value) {
                        seen[by.0 as usize] = true;
                    }
                }
            }
        }
        facts.seen = seen;
        if !lists {
            facts.touch();
            facts.prefill();
        }
        Ok(facts)
    }

    /// Strips the reader's own appends from each list read, if they all appear at its end.
    pub(super) fn without_own_appends(mut self) -> Facts<'a> {
        for transaction in &mut self.all {
            for at in 0..transaction.steps.len() {
                let read = &transaction.steps[at];
                let own = |steps: &[Step]| -> Vec<Value> {
                    let appends = steps.iter().filter(|step| step.writes && step.key == read.key);
                    appends.map(|step| step.value.clone()).collect()
                };
                let (so_far, ever) = (own(&transaction.steps[..at]), own(&transaction.steps));
                let shown = read.value.as_list().filter(|_| self.lists && !read.writes);
                if let Some(before) = shown.and_then(|shown| shown.strip_suffix(&so_far[..]))
                    && !before.iter().any(|element| ever.contains(element))
                {
                    transaction.steps[at].value = Value::List(before.to_vec());
                }
            }
        }
        self
    }

    pub(super) fn of_id(&self, id: OpId) -> &Transaction {
        &self.all[id.0 as usize]
    }

    /// The transaction that wrote `value` to `key`, and the index of that step.
    pub(super) fn writer(&self, key: &Value, value: &Value) -> Option<(OpId, usize)> {
        self.writers.get(&(key.clone(), value.clone())).copied()
    }

    pub(super) fn readers(&self, key: &Value) -> &[(OpId, usize)] {
        self.readers.get(key).map_or(&[], Vec::as_slice)
    }

    pub(super) fn touches(&self, key: &Value) -> &[Touch] {
        self.touches.get(key).map_or(&[], Vec::as_slice)
    }

    /// Whether the transaction took effect: it committed, or it is indeterminate and a committed one read its
    /// write.
    pub(super) fn happened(&self, id: OpId) -> bool {
        match self.of_id(id).outcome {
            Outcome::Ok => true,
            Outcome::Info => self.seen[id.0 as usize],
            Outcome::Fail => false,
        }
    }

    /// The step index and value of each read of `key`. Empty unless the transaction committed.
    pub(super) fn reads(&self, id: OpId, key: &Value) -> impl Iterator<Item = (usize, &Value)> {
        let transaction = self.of_id(id);
        let known = transaction.outcome == Outcome::Ok;
        let steps = transaction.steps.iter().enumerate();
        steps
            .filter(move |(_, step)| known && !step.writes && step.key == *key)
            .map(|(at, step)| (at, &step.value))
    }

    /// The step index and value of each write of `key`.
    pub(super) fn writes(&self, id: OpId, key: &Value) -> impl Iterator<Item = (usize, &Value)> {
        let steps = self.of_id(id).steps.iter().enumerate();
        steps
            .filter(move |(_, step)| step.writes && step.key == *key)
            .map(|(at, step)| (at, &step.value))
    }

    /// The distinct keys that the transaction read or wrote.
    pub(super) fn keys(&self, id: OpId) -> Vec<&Value> {
        let mut keys: Vec<&Value> = self.of_id(id).steps.iter().map(|step| &step.key).collect();
        keys.cold_sort();
        keys.dedup();
        keys
    }

    /// The values that a read showed: the elements of a list, or the one value of a register.
    pub(super) fn shown<'v>(&self, read: &'v Value) -> &'v [Value] {
        match self.lists {
            true => read.items(),
            false => std::slice::from_ref(read),
        }
    }

    /// Whether `one` committed before `two` began. Within a process, the order of the history decides.
    pub(super) fn in_time(&self, one: OpId, two: OpId) -> bool {
        let ended = self.of_id(one).outcome == Outcome::Ok && self.of_id(one).completed != NEVER;
        let turned = self.of_id(one).process == self.of_id(two).process && one < two;
        ended && (turned || self.of_id(one).completed < self.of_id(two).invoked)
    }

    /// Whether a register held this value before the run.
    pub(super) fn predates(&self, key: &Value, value: &Value) -> bool {
        self.writer(key, value).is_none() && (*value == self.init || self.garbage == Unwritten::Outside)
    }

    /// The value that a key starts with in an order of the transactions.
    pub(super) fn start(&self, key: &Value) -> &Value {
        self.prefilled.get(key).unwrap_or(&self.init)
    }

    /// The value that a register held before the run, if its reads show exactly one such value. A read is ignored if it
    /// began after a write of the register had completed, unless it returned the initial value or its transaction also
    /// wrote the register.
    fn prefilled(&self, key: &Value, first_written: u32) -> Option<&Value> {
        let mut values = self.readers(key).iter().filter_map(|&(id, at)| {
            let value = &self.of_id(id).steps[at].value;
            let counts = || {
                *value == self.init
                    || self.of_id(id).invoked < first_written
                    || self.writes(id, key).next().is_some()
            };
            (self.predates(key, value) && counts()).then_some(value)
        });
        values.all_equal_value().ok()
    }

    fn prefill(&mut self) {
        let mut first_written: FxHashMap<&Value, u32> = FxHashMap::default();
        for transaction in self.all.iter().filter(|one| one.outcome == Outcome::Ok) {
            for step in transaction.steps.iter().filter(|step| step.writes) {
                let first = first_written.entry(&step.key).or_insert(NEVER);
                *first = transaction.completed.min(*first);
            }
        }
        let prefilled = self.readers.keys().filter_map(|key| {
            let value = self.prefilled(key, first_written.get(key).copied().unwrap_or(NEVER))?;
            Some((key.clone(), value.clone()))
        });
        self.prefilled = prefilled.collect();
    }

    /// The version that the transaction read before writing `key`, unless it is its own, and the last version
    /// that it wrote.
    pub(super) fn replaced(&self, id: OpId, key: &Value) -> (Option<&Value>, Option<&Value>) {
        let first = self.of_id(id).steps.iter().find(|step| step.key == *key);
        let read = first
            .filter(|step| !step.writes && self.of_id(id).outcome == Outcome::Ok)
            .map(|step| &step.value)
            .filter(|value| match self.writer(key, value) {
                Some((by, _)) => by != id,
                None => self.lists || self.predates(key, value),
            });
        (read, self.writes(id, key).last().map(|(_, value)| value))
    }

    /// The last version that the transaction read before writing `key`, if it did both.
    pub(super) fn updated(&self, id: OpId, key: &Value) -> Option<&Value> {
        let transaction = self.of_id(id);
        let mut of_key = transaction.steps.iter().filter(|step| step.key == *key);
        let known = transaction.outcome == Outcome::Ok && of_key.clone().any(|step| step.writes);
        let mut read = None;
        while let Some(step) = of_key.next().filter(|step| !step.writes) {
            read = Some(&step.value);
        }
        read.filter(|_| known)
    }

    fn touch(&mut self) {
        let mut touches: FxHashMap<Value, Vec<Touch>> = FxHashMap::default();
        for id in (0..self.all.len() as u32)
            .map(OpId)
            .filter(|&id| self.happened(id))
        {
            for key in self.keys(id) {
                let (read, left) = self.replaced(id, key);
                if let (Some(first), Some(last)) = (read.or(left), left.or(read)) {
                    touches.entry(key.clone()).or_default().push(Touch {
                        by: id,
                        first: first.clone(),
                        last: last.clone(),
                    });
                }
            }
        }
        self.touches = touches;
    }
}

/// The steps of a transaction, taken from its completion if available and otherwise from its invocation.
fn steps(history: &History, id: OpId, lists: bool) -> Option<Vec<Step>> {
    let operation = history.operation(id);
    let recorded = match operation.outcome() {
        Outcome::Ok if !operation.output().is_nil() => operation.output(),
        _ => operation.input(),
    };
    let step = |step: &Value| {
        let (f, key, value) = match step.as_list()? {
            [f, key] => (f, key, &Value::Nil),
            [f, key, value, ..] => (f, key, value),
            _ => return None,
        };
        let writes = match (f.as_str()?, lists) {
            ("r", _) => false,
            ("append", true) | ("w", false) => true,
            _ => return None,
        };
        let value = match value {
            Value::Nil if lists && !writes => Value::List(Vec::new()),
            value => value.clone(),
        };
        Some(Step {
            writes,
            key: key.clone(),
            value,
        })
    };
    recorded.as_list()?.iter().map(step).collect()
}

/// Looks up an anomaly kind by name.
pub(super) fn kind(name: &str) -> Option<AnomalyKind> {
    AnomalyKind::all().find(|kind| kind.to_string() == name)
}
