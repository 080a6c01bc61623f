//! Register values that no transaction wrote.
//!
//! Unless they count as garbage, each is one version that existed before the run, and so precedes every write of its
//! key. One kind is treated with less confidence: a *late* value, which was first read after a write of its key had
//! completed and which no transaction updated. Elle passes such a read, as it may show a writer that the history omits.
//! So does this checker, unless reads and writes alone close a cycle through it, or keys are assumed to be consistent.

use rustc_hash::FxHashMap;

use super::transaction::{Form, Step, Transactions};
use crate::history::{NEVER, Packed, Packer, Value};
use crate::verdict::{RegisterOptions, Unwritten};

/// What the registers held before the run.
pub(super) struct Prefilled<'a> {
    /// The value of the keys that were not prefilled.
    pub(super) init: Value,
    packed_init: Packer,
    /// Whether process order or real time is assumed to order the versions of each key.
    consistent_keys: bool,
    versions: FxHashMap<(u32, Packed<'a>), Found>,
    /// By key, the value that it started with, or `None` if reads show several.
    starts: FxHashMap<u32, Option<Packed<'a>>>,
}

/// One value that no transaction wrote.
struct Found {
    number: u32,
    reads: usize,
    late: bool,
}

impl<'a> Prefilled<'a> {
    pub(super) fn of(transactions: &'a Transactions<'a>, options: &RegisterOptions) -> Prefilled<'a> {
        let init = options.init_of(transactions.history);
        let mut prefilled = Prefilled {
            packed_init: Packer::of(&init),
            init,
            consistent_keys: options.sequential_keys || options.linearizable_keys,
            versions: FxHashMap::default(),
            starts: FxHashMap::default(),
        };
        let unwritten = Unwritten::of(transactions.history, options.unwritten);
        if transactions.form == Form::RwRegister && unwritten == Unwritten::Outside {
            prefilled.find(transactions);
        }
        prefilled
    }

    fn find(&mut self, transactions: &'a Transactions<'a>) {
        let mut first_written = vec![NEVER; transactions.keys.len()];
        for write in &transactions.writes {
            let first = &mut first_written[write.key as usize];
            *first = transactions.get(write.by).completed.min(*first);
        }
        let mut shows_init = vec![false; transactions.keys.len()];
        let mut last_writer = vec![None; transactions.keys.len()];
        for id in transactions.ids() {
            for step in transactions.steps(id) {
                if let Step::Write(write) = step {
                    last_writer[transactions.write(write).key as usize] = Some(id);
                }
            }
            for step in transactions.steps(id) {
                let Step::Read { key, seen } = step else { continue };
                if self.is_init(seen) {
                    shows_init[key as usize] = true;
                } else if transactions.writer(key, seen).is_none() {
                    let number = self.versions.len() as u32;
                    let found = self.versions.entry((key, seen)).or_insert(Found {
                        number,
                        reads: 0,
                        late: true,
                    });
                    found.reads += 1;
                    found.late &= first_written[key as usize] < transactions.get(id).invoked
                        && last_writer[key as usize] != Some(id);
                }
            }
        }
        for (&(key, value), found) in &self.versions {
            if !found.late && !shows_init[key as usize] {
                let start = self.starts.entry(key);
                start.and_modify(|start| *start = None).or_insert(Some(value));
            }
        }
    }

    pub(super) fn is_init(&self, value: Packed<'_>) -> bool {
        value == self.packed_init.get(0)
    }

    /// The value that a key starts with in an order of the transactions.
    pub(super) fn start(&self, key: u32) -> Packed<'_> {
        let start = self.starts.get(&key).copied().flatten();
        start.unwrap_or_else(|| self.packed_init.get(0))
    }

    /// The number of a prefilled value, and whether it is treated as late.
    pub(super) fn version(&self, key: u32, value: Packed<'a>) -> Option<(u32, bool)> {
        let found = self.versions.get(&(key, value))?;
        Some((found.number, found.late && !self.consistent_keys))
    }

    /// Notes on the assumptions made about unwritten values.
    pub(super) fn notes(&self) -> Vec<String> {
        let reads = |late: bool| {
            let versions = self.versions.values();
            let these = versions.filter(|found| late == (found.late && !self.consistent_keys));
            match these.map(|found| found.reads).sum::<usize>() {
                0 => None,
                1 => Some("1 read returned a value that no transaction wrote".to_owned()),
                reads => Some(format!("{reads} reads returned values that no transaction wrote")),
            }
        };
        let early = reads(false).map(|reads| format!("{reads}; such a value is assumed to predate the run"));
        let late = reads(true).map(|reads| {
            format!(
                "{reads}, after the key had been written; such a read is not checked against process order or \
                 real time. Use --linearizable-keys or --unwritten garbage to reject it"
            )
        });
        early.into_iter().chain(late).collect()
    }
}
