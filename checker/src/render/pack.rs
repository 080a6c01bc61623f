//! Encodes a history's operations compactly for the page's script.
//!
//! There is one row per operation, in order of invocation. Every number is LEB128, and signed numbers are
//! zigzag-encoded first (0, -1, 1, -2, ...):
//!
//! | number | meaning |
//! |---|---|
//! | start | distance along the axis from the start of the previous operation |
//! | length | 0: no completion; else 1 + the distance from start to completion |
//! | process | index in `processes` |
//! | kind | 4 × index in `functions` + 0 ok, 1 fail, 2 unknown, 3 mismatch (a cas that found another value) |
//! | key, argument, result | 0: none; odd: 2 × a zigzag integer + 1; even: 2 × an index in `texts` |
//! | node, error | 0: none; else 1 + the index in `nodes` or `errors` |
//! | place | 0: not in the witness; else 1 + the position in its subhistory's linearization |
//! | moment | 0: none; else 1 + the distance from start to the linearization point |
//! | index | zigzag: the invocation's index minus that of the previous operation |
//! | completed | 0: no completion; else the completion's index minus the invocation's |
//! | line | zigzag: the invocation's line minus that of the previous operation |
//! | invoked, lasted | only on the event axis, zigzag nanoseconds: since the previous invocation, and until the completion |

use std::fmt::Write;

use hashbrown::HashMap;
use rustc_hash::FxBuildHasher;

use super::Axis;
use super::lanes::Lanes;
use super::points::Point;
use crate::history::{History, OpId, Operation, Outcome, Value};

/// The encoded rows and their string table.
#[derive(Debug)]
pub(super) struct Packed {
    pub(super) bytes: Vec<u8>,
    /// The strings that the rows refer to. The first is `nil`.
    pub(super) texts: Vec<String>,
}

/// Longer values are truncated to this many characters. The history has them in full.
const MOST_TEXT: usize = 400;
/// Larger integers are stored as strings: JavaScript is exact up to 2^53, and the encoding multiplies by four.
const MOST_NUMBER: u64 = 1 << 50;

pub(super) fn pack(history: &History, axis: Axis, lanes: &Lanes, points: &[Option<Point>]) -> Packed {
    let mut packer = Packer {
        bytes: Vec::with_capacity(history.len() * 24),
        texts: vec!["nil".to_owned()],
        places: HashMap::with_hasher(FxBuildHasher),
    };
    let (mut start_before, mut index_before, mut line_before, mut time_before) = (0, 0, 0, 0);
    for operation in history.operations() {
        let op = operation.id();
        let start = axis.start(history, op);
        packer.put(start - start_before);
        packer.put(
            axis.end(history, op)
                .map_or(0, |end| end.saturating_sub(start) + 1),
        );
        packer.put(u64::from(lanes.process_of[op.0 as usize]));
        packer.put(u64::from(operation.record().f) * 4 + outcome(operation));
        packer.value(operation.key());
        packer.value(Some(operation.input()).filter(|input| !input.is_nil()));
        let succeeded = operation.completed_at().is_some() && operation.outcome() == Outcome::Ok;
        packer.value(
            succeeded
                .then(|| operation.output())
                .or_else(|| operation.current()),
        );
        let node = operation.node().map(|_| operation.margin().node);
        packer.put(node.map_or(0, |node| u64::from(node) + 1));
        let error = operation.error().map(|_| operation.margin().error);
        packer.put(error.map_or(0, |error| u64::from(error) + 1));
        let point = points[op.0 as usize];
        packer.put(point.map_or(0, |point| u64::from(point.place) + 1));
        packer.put(point.and_then(|point| point.at).map_or(0, |at| at - start + 1));
        let index = operation.invoked_index();
        packer.folded((index as i64).wrapping_sub(index_before));
        packer.put(
            operation
                .completed_index()
                .map_or(0, |completed| completed - index),
        );
        packer.folded((operation.line() as i64).wrapping_sub(line_before));
        if axis == Axis::Events {
            let invoked = operation.invoked_at().0 as i64;
            packer.folded(invoked.wrapping_sub(time_before));
            let completed = operation.completed_at().map_or(invoked, |at| at.0 as i64);
            packer.folded(completed.wrapping_sub(invoked));
            time_before = invoked;
        }
        (start_before, index_before, line_before) = (start, index as i64, operation.line() as i64);
    }
    Packed {
        bytes: packer.bytes,
        texts: packer.texts,
    }
}

fn outcome(operation: Operation<'_>) -> u64 {
    match operation.outcome() {
        Outcome::Ok => 0,
        Outcome::Fail if operation.error() == Some("mismatch") => 3,
        Outcome::Fail => 1,
        Outcome::Info => 2,
    }
}

struct Packer {
    bytes: Vec<u8>,
    texts: Vec<String>,
    places: HashMap<Value, u64, FxBuildHasher>,
}

impl Packer {
    fn put(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.bytes.push(number as u8);
    }

    fn folded(&mut self, number: i64) {
        self.put((number << 1 ^ number >> 63) as u64);
    }

    fn value(&mut self, value: Option<Value>) {
        match value {
            None => self.put(0),
            Some(Value::Int(number)) if number.unsigned_abs() < MOST_NUMBER => {
                self.put((number << 1 ^ number >> 63) as u64 * 2 + 1);
            }
            Some(value) => {
                let place = match self.places.get(&value) {
                    Some(&place) => place,
                    None => self.add(value),
                };
                self.put(place * 2);
            }
        }
    }

    /// Adds a value to the string table and returns its index. Nil gets its own entry, because 0 means no value.
    fn add(&mut self, value: Value) -> u64 {
        let mut text = String::new();
        let _ = write!(text, "{value}");
        if let Some((end, _)) = text.char_indices().nth(MOST_TEXT) {
            let more = text.len() - end;
            text.truncate(end);
            let _ = write!(text, "… ({more} bytes more)");
        }
        let place = self.texts.len() as u64;
        self.texts.push(text);
        self.places.insert(value, place);
        place
    }
}

/// The range of the axis that the operations cover.
pub(super) fn reach(history: &History, axis: Axis) -> (u64, u64) {
    let ops = || (0..history.len() as u32).map(OpId);
    let first = ops().map(|op| axis.start(history, op)).min().unwrap_or(0);
    let last = ops()
        .map(|op| axis.end(history, op).unwrap_or_else(|| axis.start(history, op)))
        .max()
        .unwrap_or(1);
    (first, last.max(first + 1))
}
