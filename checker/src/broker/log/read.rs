//! Reads the sends and polls of a history, and derives each key's version order.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::broker::{not_unique, wrong_value};
use crate::history::{
    Elements, History, HistoryError, OpId, Operation, Outcome, Packed, Packer, Value, Word, by_name,
};
use crate::model::LOG_FUNCTIONS;
use crate::verdict::ModelName;

/// An index into [`Log::messages`].
pub(super) type MessageId = u32;
/// An index into [`Log::keys`].
pub(super) type KeyId = u32;

const STEPS: &str = "a list of [send key value] and [poll], completed as [send key [offset value]] and \
                     [poll {key: [[offset value] ...]}]";

/// One value of one key.
pub(super) struct Message<'h> {
    pub(super) value: Packed<'h>,
    pub(super) key: KeyId,
    pub(super) writer: Option<OpId>,
    /// The outcome of its writer.
    pub(super) outcome: Option<Outcome>,
    /// The first successful operation that polled it.
    pub(super) reader: Option<OpId>,
    /// The last successful operation that polled it.
    pub(super) last_reader: Option<OpId>,
    /// Its first and last index in the key's version order. Indexes number the key's known offsets consecutively,
    /// without gaps.
    pub(super) indexes: Option<(u32, u32)>,
    /// The offset of its most recent [`Placement`]. This avoids recording most duplicate placements.
    placed_at: Option<i64>,
}

/// A message that an operation sent or polled.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) message: MessageId,
    pub(super) is_send: bool,
    offset: Option<i64>,
}

/// An operation's evidence that a message is at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Placement {
    pub(super) offset: i64,
    pub(super) message: MessageId,
    pub(super) op: OpId,
}

#[derive(Default)]
pub(super) struct Key<'h> {
    pub(super) name: Value,
    pub(super) numbers: FxHashMap<Packed<'h>, MessageId>,
    /// The version order, sorted by offset. Each pair of an offset and a message occurs once.
    pub(super) order: Vec<Placement>,
}

pub(super) struct Log<'h> {
    pub(super) history: &'h History,
    pub(super) keys: Vec<Key<'h>>,
    pub(super) messages: Vec<Message<'h>>,
    entries: Vec<Entry>,
    /// The index in `entries` at which each operation's entries begin, followed by the end of the last operation's.
    starts: Vec<usize>,
    /// For each operation, whether it succeeded or a successful poll returned one of its sends.
    pub(super) is_committed: Vec<bool>,
    /// Whether a poll is indeterminate or has no result, and so may have consumed any message.
    pub(super) has_blind_poll: bool,
    /// The successful operations with a poll whose result was not recorded, in order.
    pub(super) without_result: Vec<OpId>,
    /// Each empty list that a successful poll returned for a key, in order, with the number of entries in the earlier
    /// steps of its operation.
    pub(super) empty_polls: Vec<(OpId, KeyId, usize)>,
    by_packed: FxHashMap<Packed<'h>, KeyId>,
    by_name: FxHashMap<Value, KeyId>,
}

/// Packed copies of the steps that the history's reader left unpacked, so that all steps can be read the same way.
pub(super) struct Unpacked {
    packer: Packer,
    offsets: FxHashMap<Word, usize>,
}

fn has_steps(operation: Operation<'_>) -> bool {
    matches!(operation.f(), "send" | "poll" | "txn")
}

pub(super) fn is_assignment(operation: Operation<'_>) -> bool {
    matches!(operation.f(), "assign" | "subscribe")
}

pub(super) fn rewinds(operation: Operation<'_>) -> bool {
    is_assignment(operation) && operation.marks("seek-to-beginning?").any(|mark| *mark == true)
}

impl Unpacked {
    pub(super) fn of(history: &History) -> Unpacked {
        let (mut packer, mut offsets) = (Packer::default(), FxHashMap::default());
        for operation in history.operations() {
            let words = [operation.record().input, operation.record().output];
            for word in words
                .into_iter()
                .filter(|word| word.as_packed().is_none() && has_steps(operation))
            {
                offsets.entry(word).or_insert_with(|| {
                    let offset = packer.end();
                    packer.value(&history.pool.value(word));
                    offset
                });
            }
        }
        Unpacked { packer, offsets }
    }

    fn steps<'h>(&'h self, history: &'h History, word: Word) -> Option<Elements<'h>> {
        match word.as_packed() {
            Some(offset) => history.pool.packed().get(offset).elements(),
            None => self.packer.get(self.offsets[&word]).elements(),
        }
    }
}

/// The offset, which may be nil, and the value of `[offset value]`.
fn located(pair: Elements<'_>) -> Option<(Option<i64>, Packed<'_>)> {
    let mut parts = pair.iter();
    let (offset, value) = (parts.next()?, parts.next()?);
    let offset = if offset.is_nil() {
        None
    } else {
        Some(offset.as_int()?)
    };
    (pair.len() == 2).then_some((offset, value))
}

impl<'h> Log<'h> {
    pub(super) fn read(history: &'h History, unpacked: &'h Unpacked) -> Result<Log<'h>, HistoryError> {
        let mut log = Log {
            history,
            keys: Vec::new(),
            messages: Vec::new(),
            entries: Vec::with_capacity(history.len()),
            starts: vec![0],
            is_committed: history
                .operations()
                .map(|op| op.outcome() == Outcome::Ok)
                .collect(),
            has_blind_poll: false,
            without_result: Vec::new(),
            empty_polls: Vec::new(),
            by_packed: FxHashMap::default(),
            by_name: FxHashMap::default(),
        };
        for operation in history.operations() {
            if has_steps(operation) {
                log.add_steps(operation, unpacked)
                    .ok_or_else(|| wrong_value(operation, STEPS))?;
                log.link(operation)?;
            } else if !LOG_FUNCTIONS.contains(&operation.f()) {
                return Err(operation.unknown_function(ModelName::KafkaLog, &LOG_FUNCTIONS.join(", ")));
            } else if is_assignment(operation) && operation.input().as_list().is_none() {
                return Err(wrong_value(operation, "a list of keys"));
            }
            log.starts.push(log.entries.len());
        }
        for message in log.messages.iter().filter(|message| message.reader.is_some()) {
            if let (Some(writer), Some(Outcome::Info)) = (message.writer, message.outcome) {
                log.is_committed[writer.0 as usize] = true;
            }
        }
        log.order_versions();
        Ok(log)
    }

    /// What an operation sent and polled, in order.
    pub(super) fn entries(&self, op: OpId) -> &[Entry] {
        &self.entries[self.starts[op.0 as usize]..self.starts[op.0 as usize + 1]]
    }

    pub(super) fn message(&self, id: MessageId) -> &Message<'h> {
        &self.messages[id as usize]
    }

    /// The key of this name, if anything was sent to it or polled from it.
    pub(super) fn key_named(&self, name: Value) -> Option<KeyId> {
        self.by_name.get(&by_name(name)).copied()
    }

    /// The keys of an `assign` or `subscribe`.
    pub(super) fn assigned_keys(&self, operation: Operation<'_>) -> FxHashSet<KeyId> {
        let input = operation.input();
        let names = input.items().iter();
        names.filter_map(|name| self.key_named(name.clone())).collect()
    }

    /// Whether a consumer's position is unknown after this operation, because it was replaced or may have moved.
    pub(super) fn loses_position(&self, operation: Operation<'_>) -> bool {
        match operation.f() {
            "send" | "debug-topic-partitions" => false,
            "crash" => true,
            _ => {
                operation.outcome() == Outcome::Info
                    || self.without_result.binary_search(&operation.id()).is_ok()
            }
        }
    }

    /// Whether `first` completed before `second` was invoked.
    pub(super) fn precedes(&self, first: OpId, second: OpId) -> bool {
        self.history
            .operation(first)
            .precedes(self.history.operation(second))
    }

    /// The number of a key. 7 and "7" are one key, because the keys of a JSON object are strings.
    fn key(&mut self, packed: Packed<'h>) -> KeyId {
        *self.by_packed.entry(packed).or_insert_with(|| {
            *self.by_name.entry(by_name(packed.to_value())).or_insert_with(|| {
                self.keys.push(Key {
                    name: packed.to_value(),
                    ..Key::default()
                });
                self.keys.len() as KeyId - 1
            })
        })
    }

    fn add_entry(&mut self, key: KeyId, (offset, value): (Option<i64>, Packed<'h>), is_send: bool) {
        let message = *self.keys[key as usize].numbers.entry(value).or_insert_with(|| {
            self.messages.push(Message {
                value,
                key,
                writer: None,
                outcome: None,
                reader: None,
                last_reader: None,
                indexes: None,
                placed_at: None,
            });
            self.messages.len() as MessageId - 1
        });
        self.entries.push(Entry {
            message,
            is_send,
            offset,
        });
    }

    /// Adds the entries of an operation. Returns `None` if it is malformed.
    fn add_steps(&mut self, operation: Operation<'h>, unpacked: &'h Unpacked) -> Option<()> {
        let record = operation.record();
        let mut steps = unpacked.steps(self.history, record.input)?;
        if record.output != Word::NIL {
            let completed = unpacked.steps(self.history, record.output);
            match completed.filter(|completed| completed.len() == steps.len()) {
                Some(completed) => steps = completed,
                None if record.outcome == Outcome::Ok => return None,
                None => {}
            }
        }
        for step in steps.iter() {
            let mut parts = step.elements()?.iter();
            match (parts.next()?.as_str()?, parts.next(), parts.next()) {
                ("send", Some(key), Some(value)) => {
                    let key = self.key(key);
                    let sent = value.elements().map_or(Some((None, value)), located)?;
                    self.add_entry(key, sent, true);
                }
                ("poll", polled, None) => {
                    self.has_blind_poll |= record.outcome == Outcome::Info;
                    if let Some(polled) = polled.filter(|polled| !polled.is_nil()) {
                        self.add_poll(operation, polled)?;
                    } else if record.outcome == Outcome::Ok {
                        self.has_blind_poll = true;
                        self.without_result.push(operation.id());
                    }
                }
                _ => return None,
            }
        }
        Some(())
    }

    fn add_poll(&mut self, operation: Operation<'h>, polled: Packed<'h>) -> Option<()> {
        let earlier = self.entries.len() - self.starts[operation.id().0 as usize];
        for (key, pairs) in polled.entries()? {
            let (key, pairs) = (self.key(key), pairs.elements()?);
            if pairs.len() == 0 && operation.outcome() == Outcome::Ok {
                self.empty_polls.push((operation.id(), key, earlier));
            }
            for pair in pairs.iter() {
                self.add_entry(key, located(pair.elements()?)?, false);
            }
        }
        Some(())
    }

    /// Records `operation`, whose entries were just added, as the writer or reader of their messages.
    fn link(&mut self, operation: Operation<'h>) -> Result<(), HistoryError> {
        for entry in &self.entries[self.starts[operation.id().0 as usize]..] {
            let message = &mut self.messages[entry.message as usize];
            if entry.is_send {
                message.outcome = Some(operation.outcome());
                if let Some(first) = message.writer.replace(operation.id()) {
                    return Err(not_unique(operation, self.history.operation(first)));
                }
            } else if operation.outcome() == Outcome::Ok {
                message.reader.get_or_insert(operation.id());
                message.last_reader = Some(operation.id());
            }
        }
        Ok(())
    }

    /// Orders each key's messages by the offsets of all polls, and of the sends that must have committed.
    fn order_versions(&mut self) {
        for (op, range) in (0..).map(OpId).zip(self.starts.windows(2)) {
            let is_committed = self.is_committed[op.0 as usize];
            for entry in self.entries[range[0]..range[1]]
                .iter()
                .filter(|entry| is_committed || !entry.is_send)
            {
                let message = &mut self.messages[entry.message as usize];
                if let Some(offset) = entry.offset
                    && message.placed_at.replace(offset) != Some(offset)
                {
                    let order = &mut self.keys[message.key as usize].order;
                    let message = entry.message;
                    order.push(Placement { offset, message, op });
                }
            }
        }
        for key in &mut self.keys {
            key.order.sort_unstable();
            key.order
                .dedup_by_key(|placement| (placement.offset, placement.message));
            for (index, placements) in (0..).zip(key.order.chunk_by(|one, other| one.offset == other.offset))
            {
                for placement in placements {
                    let indexes = &mut self.messages[placement.message as usize].indexes;
                    *indexes = Some((indexes.map_or(index, |(first, _)| first), index));
                }
            }
        }
    }
}
