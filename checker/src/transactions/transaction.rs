//! Parses a history's operations as transactions.

use itertools::Itertools;
use rustc_hash::FxHashMap;

use super::budget::WorkBudget;
use super::write_index::WriteIndex;
use crate::history::{
    Flaw, History, HistoryError, NEVER, OpId, Operation, Outcome, Packed, Packer, Value, Word,
};

/// How transactions write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub(super) enum Form {
    /// `append` to a list, `r` the whole of it.
    ListAppend,
    /// `w` a register, `r` it.
    RwRegister,
}

/// The number of a write. Writes are numbered in the order of transactions and of their steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct WriteId(pub(super) u32);

/// The parsed transactions of a history.
pub(super) struct Transactions<'a> {
    pub(super) history: &'a History,
    pub(super) form: Form,
    pub(super) list: Vec<Transaction>,
    pub(super) keys: Vec<Value>,
    pub(super) writes: Vec<Write>,
    steps: Vec<StoredStep>,
    values: Values<'a>,
    by_value: WriteIndex,
}

/// One transaction; its number is that of its operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transaction {
    pub(super) process: u64,
    pub(super) outcome: Outcome,
    /// The position of its invocation in the history's event order.
    pub(super) invoked: u32,
    /// The place of its completion, or `NEVER`.
    pub(super) completed: u32,
    first_step: u32,
    last_step: u32,
}

/// One read or write of a transaction.
#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    Write(WriteId),
    /// Present only in committed transactions; the reads of others are unknown.
    Read {
        key: u32,
        seen: Packed<'a>,
    },
}

#[derive(Clone, Copy)]
struct StoredStep {
    key: u32,
    /// The number of its write, or [`NEVER`] for a read.
    write: u32,
    /// An offset among the [`Values`].
    value: usize,
}

/// A write. Its value is unique for its key in the whole history.
#[derive(Clone, Copy)]
pub(super) struct Write {
    pub(super) by: OpId,
    pub(super) key: u32,
    step: u32,
    /// Whether its transaction wrote the key again later.
    pub(super) replaced: bool,
}

/// The values of all operations, packed. An offset past the end of `pooled` refers to `loose`.
struct Values<'a> {
    pooled: &'a Packer,
    /// Nil, then the values that the history does not hold packed.
    loose: Packer,
    offsets: FxHashMap<Word, usize>,
}

impl<'a> Values<'a> {
    fn of(history: &'a History) -> Values<'a> {
        let pooled = history.pool.packed();
        let mut loose = Packer::of(&Value::Nil);
        let mut offsets = FxHashMap::default();
        offsets.insert(Word::NIL, pooled.end());
        let words = history
            .records
            .iter()
            .flat_map(|record| [record.input, record.output]);
        for word in words.filter(|word| word.as_packed().is_none()) {
            offsets.entry(word).or_insert_with(|| {
                let offset = pooled.end() + loose.end();
                loose.value(&history.pool.value(word));
                offset
            });
        }
        Values {
            pooled,
            loose,
            offsets,
        }
    }

    fn offset(&self, word: Word) -> usize {
        word.as_packed().unwrap_or_else(|| self.offsets[&word])
    }

    #[inline]
    fn get(&self, offset: usize) -> Packed<'_> {
        match offset.checked_sub(self.pooled.end()) {
            Some(offset) => self.loose.get(offset),
            None => self.pooled.get(offset),
        }
    }
}

impl<'a> Transactions<'a> {
    /// Parses the transactions of a history.
    ///
    /// A committed transaction is read from its completion, which has the reads filled in. Any other is read
    /// from its invocation, which shows what it may have written.
    ///
    /// Returns `None` if time or memory ran out: without all writes, reads show nothing.
    pub(super) fn of(
        history: &'a History,
        form: Form,
        budget: &mut WorkBudget,
    ) -> Result<Option<Transactions<'a>>, HistoryError> {
        let values = Values::of(history);
        let mut parser = Parser {
            form,
            values: &values,
            list: Vec::with_capacity(history.len()),
            steps: Vec::new(),
            writes: Vec::new(),
            keys: Vec::new(),
            key_numbers: FxHashMap::default(),
            last_writes: Vec::new(),
        };
        for operation in history.operations() {
            let before = parser.steps.len();
            parser.add(operation)?;
            let held = bytes(parser.list.len(), parser.steps.len(), parser.writes.len());
            if !budget.goes_on(1 + parser.steps.len() - before) || !budget.holds(held) {
                return Ok(None);
            }
        }
        let Parser {
            list,
            steps,
            writes,
            keys,
            ..
        } = parser;
        let mut transactions = Transactions {
            history,
            form,
            list,
            keys,
            writes,
            steps,
            values,
            by_value: WriteIndex::default(),
        };
        transactions.by_value = transactions.index_writes()?;
        Ok(Some(transactions))
    }

    /// Indexes the writes, and rejects a value that is written to a key twice.
    fn index_writes(&self) -> Result<WriteIndex, HistoryError> {
        let index = WriteIndex::new(self.keys.len(), self.writes.len() as u32, |write| {
            self.written(write)
        });
        let Some((write, first)) = index.duplicate(|write| self.written(write)) else {
            return Ok(index);
        };
        let (key, value) = self.written(write);
        let flaw = Flaw::Field(format!(
            "{} is written to key {} a second time, after {}: reads cannot be traced to their writes; write \
             unique values to each key",
            value.to_value(),
            self.key(key),
            self.history
                .place(self.history.operation(self.write(WriteId(first)).by)),
        ));
        Err(self.history.malformed(self.write(WriteId(write)).by, flaw))
    }

    #[inline]
    fn written(&self, write: u32) -> (u32, Packed<'_>) {
        let step = self.steps[self.writes[write as usize].step as usize];
        (step.key, self.values.get(step.value))
    }

    pub(super) fn get(&self, id: OpId) -> Transaction {
        self.list[id.0 as usize]
    }

    /// Approximate memory use, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        bytes(self.list.len(), self.steps.len(), self.writes.len())
    }

    pub(super) fn ids(&self) -> impl ExactSizeIterator<Item = OpId> + use<> {
        (0..self.list.len() as u32).map(OpId)
    }

    #[inline]
    pub(super) fn steps(&self, id: OpId) -> impl ExactSizeIterator<Item = Step<'_>> {
        let transaction = self.get(id);
        let steps = &self.steps[transaction.first_step as usize..transaction.last_step as usize];
        steps.iter().map(move |step| match step.write {
            NEVER => Step::Read {
                key: step.key,
                seen: self.values.get(step.value),
            },
            write => Step::Write(WriteId(write)),
        })
    }

    pub(super) fn outcome(&self, id: OpId) -> Outcome {
        self.get(id).outcome
    }

    pub(super) fn write(&self, id: WriteId) -> Write {
        self.writes[id.0 as usize]
    }

    /// The index of a write among the steps of its transaction.
    pub(super) fn step_of(&self, id: WriteId) -> usize {
        let write = self.write(id);
        (write.step - self.get(write.by).first_step) as usize
    }

    /// The value that a write wrote.
    #[inline]
    pub(super) fn value(&self, id: WriteId) -> Packed<'_> {
        self.written(id.0).1
    }

    pub(super) fn key(&self, key: u32) -> &Value {
        &self.keys[key as usize]
    }

    /// The write of `value` to `key`, if any.
    #[inline]
    pub(super) fn writer(&self, key: u32, value: Packed<'_>) -> Option<WriteId> {
        self.by_value
            .find(key, value, |write| self.written(write))
            .map(WriteId)
    }

    pub(super) fn key_of(&self, step: Step<'_>) -> u32 {
        match step {
            Step::Read { key, .. } => key,
            Step::Write(write) => self.write(write).key,
        }
    }

    /// Rejects writes of the initial value, because a read of it would be ambiguous.
    pub(super) fn refuse_writes_of(&self, init: &Value) -> Result<(), HistoryError> {
        let packed = Packer::of(init);
        let mut writes = (0..self.keys.len() as u32).filter_map(|key| self.writer(key, packed.get(0)));
        let Some(write) = writes.next().map(|write| self.write(write)) else {
            return Ok(());
        };
        let flaw = Flaw::Field(format!(
            "{init} is written to key {}, but it is the initial value: reads cannot be traced to their \
             writes; write unique values to each key",
            self.key(write.key),
        ));
        Err(self.history.malformed(write.by, flaw))
    }

    /// Formats a transaction for display.
    pub(super) fn describe(&self, id: OpId) -> String {
        describe_transaction(self.history.operation(id))
    }
}

/// Formats a transaction for display: `[append 1 4, r 2 [5 6]]`.
pub(super) fn describe_transaction(operation: Operation<'_>) -> String {
    let value = match operation.outcome() {
        Outcome::Ok if !operation.output().is_nil() => operation.output(),
        _ => operation.input(),
    };
    let steps = value.items().iter().map(|step| step.items().iter().join(" "));
    format!("[{}]", steps.format(", "))
}

/// Approximate memory use of these numbers of transactions, steps and writes, in bytes.
fn bytes(transactions: usize, steps: usize, writes: usize) -> u64 {
    let indexed = size_of::<Write>() + size_of::<(u64, u32)>();
    (transactions * size_of::<Transaction>() + steps * size_of::<StoredStep>() + writes * indexed) as u64
}

/// The transactions that were parsed so far.
struct Parser<'p> {
    form: Form,
    values: &'p Values<'p>,
    list: Vec<Transaction>,
    steps: Vec<StoredStep>,
    writes: Vec<Write>,
    keys: Vec<Value>,
    key_numbers: FxHashMap<Packed<'p>, u32>,
    /// By key, its latest write.
    last_writes: Vec<Option<u32>>,
}

impl<'p> Parser<'p> {
    fn add(&mut self, operation: Operation<'_>) -> Result<(), HistoryError> {
        let (form, values) = (self.form, self.values);
        let record = operation.record();
        let happened = record.outcome == Outcome::Ok;
        let recorded = match happened && record.output != Word::NIL {
            true => record.output,
            false => record.input,
        };
        let wrong = |wanted: &'static str, found: Packed<'_>| {
            operation.malformed(Flaw::wrong_value("txn", wanted, found.to_value()))
        };
        let offset = values.offset(recorded);
        let list = values.get(offset);
        let steps = list
            .elements()
            .ok_or_else(|| wrong("a list of steps such as [[\"r\", 1, null], ...]", list))?;
        if recorded != record.input && !is_filled_in(values.get(values.offset(record.input)), list, form) {
            return Err(wrong("the invoked steps, with the values read filled in", list));
        }
        let first_step = self.steps.len();
        for step in steps.iter() {
            let (f, key, value) =
                parts(step).ok_or_else(|| wrong("steps of the form [f, key, value]", step))?;
            let kind = kind_of(f, form).ok_or_else(|| {
                let known = format!("r, {}", form.write_name());
                operation.malformed(Flaw::unknown_function(f.to_value(), form.as_str(), known))
            })?;
            let key = self.number(key);
            let write = match kind {
                Kind::Read if !happened => continue,
                Kind::Read
                    if form == Form::ListAppend && value.is_some_and(|value| value.elements().is_none()) =>
                {
                    return Err(wrong("reads of lists", step));
                }
                Kind::Read => NEVER,
                Kind::Write if value.is_none() => {
                    return Err(wrong(
                        "writes of values other than nil, which is what a key has before any write",
                        step,
                    ));
                }
                Kind::Write => self.add_write(operation.id(), key),
            };
            // A step without a value points to nil, which is the first of the loose values.
            let value = value.map_or(values.pooled.end(), |value| offset + value.offset_in(list));
            self.steps.push(StoredStep { key, write, value });
        }
        self.list.push(Transaction {
            process: operation.process().0,
            outcome: record.outcome,
            invoked: record.invoked,
            completed: if happened { record.completed } else { NEVER },
            first_step: first_step as u32,
            last_step: self.steps.len() as u32,
        });
        Ok(())
    }

    fn number(&mut self, key: Packed<'p>) -> u32 {
        *self.key_numbers.entry(key).or_insert_with(|| {
            self.keys.push(key.to_value());
            self.last_writes.push(None);
            self.keys.len() as u32 - 1
        })
    }

    /// Numbers the write of the next step.
    fn add_write(&mut self, by: OpId, key: u32) -> u32 {
        let new = self.writes.len() as u32;
        if let Some(last) = self.last_writes[key as usize].replace(new) {
            let last = &mut self.writes[last as usize];
            last.replaced = last.by == by;
        }
        self.writes.push(Write {
            by,
            key,
            step: self.steps.len() as u32,
            replaced: false,
        });
        new
    }
}

/// The function, the key and, unless it is nil or missing, the value of a step.
#[inline]
fn parts(step: Packed<'_>) -> Option<(Packed<'_>, Packed<'_>, Option<Packed<'_>>)> {
    let mut parts = step.elements()?.iter();
    Some((
        parts.next()?,
        parts.next()?,
        parts.next().filter(|value| !value.is_nil()),
    ))
}

/// Whether an `ok` repeats the invoked steps. If it omits one or writes another key, what the store did is unknown.
fn is_filled_in(asked: Packed<'_>, output: Packed<'_>, form: Form) -> bool {
    let (Some(asked), Some(output)) = (asked.elements(), output.elements()) else {
        return true;
    };
    let alike = |(asked, output)| {
        asked == output
            || parts(asked)
                .zip(parts(output))
                .is_some_and(|((f, key, value), output)| {
                    let writes = kind_of(f, form) == Some(Kind::Write);
                    (f, key) == (output.0, output.1) && (!writes || value.is_none() || value == output.2)
                })
    };
    // Some recorders name the steps only in the completion.
    asked.len() == 0 || asked.len() == output.len() && asked.iter().zip(output.iter()).all(alike)
}

#[derive(PartialEq, Eq)]
enum Kind {
    Read,
    Write,
}

#[inline]
fn kind_of(f: Packed<'_>, form: Form) -> Option<Kind> {
    match f.as_str()? {
        "r" => Some(Kind::Read),
        name if name == form.write_name() => Some(Kind::Write),
        _ => None,
    }
}

impl Form {
    pub(super) fn as_str(self) -> &'static str {
        self.into()
    }

    fn write_name(self) -> &'static str {
        match self {
            Form::ListAppend => "append",
            Form::RwRegister => "w",
        }
    }
}
