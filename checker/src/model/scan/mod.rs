//! The model `scan`: an ordered map with scans, deletes and transactions.
//!
//! A scan reads every key of the history that is in its range, also those that it does not return. A history is thus a
//! set of [`Part`]s that read and write registers, and is valid if they have an order in which each read finds its state.

mod build;
mod items;
mod live;
mod page;
mod steps;

use std::ops::Range;

use crate::history::{History, NEVER, OpId, Value, is_scan};
use crate::verdict::{Anomaly, AnomalyKind, ConsistencyModel, Evidence, Shape};
pub(crate) use items::as_registers;
pub use page::is_continuation;

/// The header's field for what a scan promises: `snapshot` or `per-key`.
pub const SCANS: &str = "scans";
/// The header's field that is true if a delete returns whether its key existed.
pub const DELETE_RESULTS: &str = "delete-results";
/// The anomaly reported when operations read each other's writes in a cycle.
pub(crate) const CIRCULAR_FLOW: AnomalyKind = AnomalyKind::Cycle(Shape::G1c, Evidence::Data);

/// Whether a history has anything that registers and `rw-register` cannot check.
pub(super) fn is_needed(history: &History) -> bool {
    let packed = history.pool.packed();
    let lists = history
        .records
        .iter()
        .filter_map(|record| packed.get(record.input.as_packed()?).elements());
    let mut names = lists
        .flat_map(crate::history::Elements::iter)
        .filter_map(|step| steps::fields(step)[0]?.as_str());
    history.functions.iter().any(|f| is_scan(f))
        || history.declares(DELETE_RESULTS)
        || history.knows("txn")
            && ["delete", "scan", "range"]
                .into_iter()
                .any(|f| packed.may_hold(f))
            && names.any(|f| f == "delete" || is_scan(f))
}

/// The kind of order that a history needs.
#[derive(Clone, Copy)]
pub(crate) struct OrderKind {
    pub(crate) respects: Evidence,
    /// Whether a transaction may read before it commits.
    pub(crate) snapshots: bool,
    /// Whether each key has an order of its own.
    pub(crate) per_key: bool,
}

impl OrderKind {
    /// The weakest kind that satisfies `models` and the header's promise.
    pub(crate) fn of(history: &History, models: &[ConsistencyModel]) -> Result<OrderKind, String> {
        let file = history.file().unwrap_or("the history");
        let refuse = |problem: &str| format!("{file}: {problem}");
        let header = &history.header().other;
        let per_key = match header.get(SCANS).map(serde_json::Value::as_str) {
            None | Some(Some("snapshot")) => false,
            Some(Some("per-key")) => true,
            _ => {
                return Err(refuse(
                    "the header's \"scans\" must be \"snapshot\" or \"per-key\"",
                ));
            }
        };
        if header.get(DELETE_RESULTS).is_some_and(|it| !it.is_boolean()) {
            return Err(refuse("the header's \"delete-results\" must be true or false"));
        }
        let kind = Evidence::ALL
            .into_iter()
            .flat_map(|respects| {
                [true, false].map(|snapshots| OrderKind {
                    respects,
                    snapshots,
                    per_key,
                })
            })
            .find(|kind| models.iter().all(|&model| kind.model().implies(model)))
            .expect("strict serializability implies every model");
        match per_key && !kind.splits(history) {
            true => Err(refuse(
                "per-key scans need linearizable keys and no transactions; remove -c, or use --scans snapshot",
            )),
            false => Ok(kind),
        }
    }

    /// Whether the keys of a history can be checked one by one.
    pub(crate) fn splits(self, history: &History) -> bool {
        self.model() == ConsistencyModel::StrictSerializable && !history.knows("txn")
    }

    /// Whether a history without such an order violates one of `models`.
    pub(crate) fn is_required_by(self, models: &[ConsistencyModel]) -> bool {
        models.iter().any(|model| model.implies(self.model()))
    }

    pub(crate) fn model(self) -> ConsistencyModel {
        ConsistencyModel::of_order(self.respects, self.snapshots)
    }
}

/// Selects which of the keys that a scan did not return are recorded as reads of a missing key.
#[derive(Clone, Copy)]
pub(crate) enum Gaps<'a> {
    /// Every key in a scan's range that the scan did not return.
    All,
    /// Only the omitted keys that may exist while the scan runs. This is enough when the order must respect real time,
    /// because the other keys are missing in every such order. The scans of the listed operations are an exception, and
    /// still read every omitted key.
    Live(&'a [OpId]),
}

/// A flag bit in `KeyState::state` that inverts a read: the read accepts every state except the one that the remaining
/// bits encode.
const DIFFERS: u32 = 1 << 31;

/// A read or a write. Each state belongs to one key: it is missing, it exists, or it has a certain value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyState {
    pub(crate) key: u32,
    pub(crate) state: u32,
}

impl KeyState {
    pub(crate) fn missing(key: u32) -> KeyState {
        KeyState { key, state: 2 * key }
    }

    pub(crate) fn existing(key: u32) -> KeyState {
        KeyState {
            key,
            state: 2 * key + 1,
        }
    }

    pub(crate) fn is_missing(self) -> bool {
        self.state == 2 * self.key
    }

    /// Whether this is the read of a failed cas, which found some state other than the expected state.
    pub(crate) fn is_mismatch(self) -> bool {
        self.state & DIFFERS != 0
    }

    /// Whether this read can happen while its key is in `state`.
    #[inline]
    pub(crate) fn accepts(self, state: u32) -> bool {
        self.state == state
            || self.state == 2 * self.key + 1 && state != 2 * self.key
            || self.is_mismatch() && self.state != state | DIFFERS
    }
}

/// What happens at one moment: an operation, its share of one key, or a transaction's snapshot or commit.
///
/// An indeterminate part can be placed last in any order, which is equivalent to never taking effect. Such a part has
/// no reads, unless it is a cas. The read of an indeterminate cas is the value that the cas must find to take effect.
#[derive(Clone, Copy)]
pub(crate) struct Part {
    pub(crate) op: OpId,
    pub(crate) process: u64,
    pub(crate) invoked: u32,
    pub(crate) completed: u32,
    /// Where its reads start, where its writes start, and where they end.
    accesses: [u32; 3],
}

/// A result that is wrong in every order.
pub(crate) struct WrongResult {
    pub(crate) anomaly: Anomaly,
    /// The models that forbid this kind forbid the result.
    like: AnomalyKind,
    pub(crate) key: Value,
    pub(crate) sentence: String,
    pub(crate) operations: Vec<OpId>,
}

/// A history as reads and writes of numbered states.
pub(crate) struct ScanHistory {
    pub(crate) kind: OrderKind,
    /// In ascending order. As many registers follow them, which keep the writers of a key from overlapping.
    pub(crate) keys: Vec<Value>,
    /// By state, its value or nil.
    pub(crate) values: Vec<Value>,
    /// By group, and then by invocation.
    pub(crate) parts: Vec<Part>,
    /// The parts that are ordered together: all, or those of each key.
    pub(crate) groups: Vec<(Option<Value>, Range<u32>)>,
    /// The first of each kind.
    pub(crate) wrong: Vec<WrongResult>,
    /// The deletes whose snapshot may have lacked their key. They count as writes, although SQL would write nothing.
    pub(crate) blind_deletes: Vec<(OpId, u32)>,
    accesses: Vec<KeyState>,
    /// The parts that write each state, grouped by state. `first_source` holds the index at which each group starts.
    /// The groups from number `4 * keys.len()` on do not belong to real states: there is one for each key, and it lists
    /// every part that writes that key.
    sources: Vec<u32>,
    first_source: Vec<u32>,
}

impl ScanHistory {
    #[inline]
    pub(crate) fn part(&self, part: u32) -> &Part {
        &self.parts[part as usize]
    }

    #[inline]
    pub(crate) fn reads(&self, part: u32) -> &[KeyState] {
        let [start, end, _] = self.parts[part as usize].accesses;
        &self.accesses[start as usize..end as usize]
    }

    #[inline]
    pub(crate) fn writes(&self, part: u32) -> &[KeyState] {
        let [_, start, end] = self.parts[part as usize].accesses;
        &self.accesses[start as usize..end as usize]
    }

    /// The parts that may write a state that `read` accepts, sorted by invocation. If `read` belongs to a failed cas,
    /// the result has every writer of the key, so filter it with [`explains`](Self::explains).
    #[inline]
    pub(crate) fn sources(&self, read: KeyState) -> &[u32] {
        let state = match read.is_mismatch() {
            true => self.any_write(read.key),
            false => read.state as usize,
        };
        &self.sources[self.first_source[state] as usize..self.first_source[state + 1] as usize]
    }

    /// Whether a read needs a write to explain it: its key occurs in the history, and it does not accept a missing key.
    pub(crate) fn needs_writer(&self, read: KeyState) -> bool {
        (read.key as usize) < self.keys.len() && !read.accepts(KeyState::missing(read.key).state)
    }

    fn any_write(&self, key: u32) -> usize {
        4 * self.keys.len() + key as usize
    }

    /// Whether `source`, which must be one of the sources of `read`, writes a state that the read accepts.
    #[inline]
    pub(crate) fn explains(&self, source: u32, read: KeyState) -> bool {
        let is_accepted = |write: &KeyState| write.key == read.key && read.accepts(write.state);
        !read.is_mismatch() || self.writes(source).iter().any(is_accepted)
    }

    /// The state that an indeterminate cas must find to have an effect.
    #[inline]
    pub(crate) fn condition(&self, part: u32) -> Option<KeyState> {
        self.reads(part)
            .first()
            .copied()
            .filter(|_| self.part(part).completed == NEVER)
    }

    /// Whether one part of a group must precede another, whatever they read.
    #[inline]
    pub(crate) fn precedes(&self, first: u32, second: u32, respects: Evidence) -> bool {
        let (one, other) = (self.part(first), self.part(second));
        let in_session = respects != Evidence::Data && one.process == other.process && one.completed != NEVER;
        respects == Evidence::Realtime && one.completed < other.invoked
            || first < second && (in_session || one.op == other.op)
    }

    /// The parts of an operation in a group.
    pub(crate) fn parts_of(&self, op: OpId, group: &Range<u32>) -> Range<u32> {
        let parts = &self.parts[group.start as usize..group.end as usize];
        let first = |op: u32| group.start + parts.partition_point(|part| part.op.0 < op) as u32;
        first(op.0)..first(op.0 + 1)
    }

    /// The first wrong result that one of `models` forbids.
    pub(crate) fn forbidden(&self, models: &[ConsistencyModel]) -> Option<&WrongResult> {
        self.wrong
            .iter()
            .find(|wrong| models.iter().any(|model| model.forbids(wrong.like)))
    }
}
