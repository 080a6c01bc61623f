//! Drops operations from a history under construction, to bound its memory.

use rustc_hash::FxHashMap;

use super::operation::{Details, Margin, NEVER, Record};
use super::pool::{Pool, Word};
use super::{Builder, Event, OpId};

/// Maps operation ids and value words from before a compaction to those after it.
#[derive(Debug)]
pub(crate) struct Renumbering {
    ids: Vec<u32>,
    /// The previous pool, if values were compacted too.
    before: Option<Pool>,
}

/// The number of recent nemesis events kept as context.
const NEMESIS_KEPT: usize = 256;
/// The pool is compacted when it has grown by this factor since the last compaction.
const GROWTH: usize = 2;
/// The minimum number of values at which growth triggers a compaction.
const VALUES: usize = 1 << 16;

impl Renumbering {
    /// The new number of an operation that was kept.
    pub(crate) fn op(&self, op: OpId) -> OpId {
        OpId(self.ids[op.0 as usize])
    }

    /// Whether an operation was kept.
    pub(crate) fn keeps(&self, op: usize) -> bool {
        self.ids[op] != NEVER
    }

    /// Translates a word from before the compaction.
    pub(crate) fn word(&self, pool: &mut Pool, word: Word) -> Word {
        match &self.before {
            Some(before) => pool.carry(before, word),
            None => word,
        }
    }
}

/// Keeps the entries whose id in `ids` is not `NEVER`.
fn retain<T>(all: &mut Vec<T>, ids: &[u32]) {
    let mut at = 0;
    all.retain(|_| {
        at += 1;
        ids[at - 1] != NEVER
    });
}

impl Builder {
    /// The approximate size of the history so far, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let history = &self.history;
        let each = size_of::<Record>() + size_of::<Margin>() + size_of::<Word>();
        let more = history.details.len() * size_of::<Details>() + history.nemesis.len() * size_of::<Event>();
        (history.len() * each + more + history.pool.bytes() + self.words) as u64
    }

    /// Drops every operation except those marked in `keep`, open ones, and those of the current instant. Also drops
    /// unused values if the pool has grown enough or `large` is set.
    pub(crate) fn keep_only(
        &mut self,
        mut keep: Vec<bool>,
        values_before: &mut usize,
        large: bool,
    ) -> Renumbering {
        for op in self.in_work() {
            keep[op.0 as usize] = true;
        }
        let mut ids = vec![NEVER; keep.len()];
        let mut kept = 0u32;
        for (at, id) in ids.iter_mut().enumerate() {
            if keep[at] {
                *id = kept;
                kept += 1;
            }
        }
        self.bridge_ties(&ids);
        let history = &mut self.history;
        retain(&mut history.records, &ids);
        retain(&mut history.keys, &ids);
        retain(&mut history.margins, &ids);
        let details = std::mem::take(&mut history.details);
        let errors = std::mem::take(&mut history.errors);
        let mut error_places: FxHashMap<u32, u32> = FxHashMap::default();
        for record in &mut history.records {
            if record.details != NEVER {
                history.details.push(details[record.details as usize].clone());
                record.details = history.details.len() as u32 - 1;
            }
        }
        for margin in history.margins.iter_mut().filter(|margin| margin.error != NEVER) {
            margin.error = *error_places.entry(margin.error).or_insert_with(|| {
                history.errors.push(errors[margin.error as usize].clone());
                history.errors.len() as u32 - 1
            });
        }
        let surplus = history.nemesis.len().saturating_sub(NEMESIS_KEPT);
        history.nemesis.drain(..surplus);
        let first = history.margins.iter().map(|margin| margin.invoked_index).min();
        history.other = history.other.split_off(&first.unwrap_or(u64::MAX));
        let mut before = None;
        if large || history.pool.len() > VALUES.max(GROWTH * *values_before) {
            let old = std::mem::take(&mut history.pool);
            for record in &mut history.records {
                for word in [&mut record.input, &mut record.output] {
                    *word = history.pool.carry(&old, *word);
                }
            }
            for key in &mut history.keys {
                *key = history.pool.carry(&old, *key);
            }
            for details in &mut history.details {
                details.current = history.pool.carry(&old, details.current);
            }
            *values_before = history.pool.len();
            before = Some(old);
        }
        self.renumber(&ids);
        Renumbering { ids, before }
    }

    /// Preserves process order within an instant when operations are dropped, by tying each operation to its
    /// nearest kept predecessor.
    fn bridge_ties(&mut self, ids: &[u32]) {
        let margins = &self.history.margins;
        let ties = &mut self.history.same_instant;
        // Ties are sorted by their later operation, so earlier ties are already bridged.
        for at in 0..ties.len() {
            let before = ties[at].1;
            let margin = &margins[before.0 as usize];
            // Bridge over a dropped operation only if it has zero duration. Otherwise its own predecessor belongs to
            // an earlier instant.
            if ids[before.0 as usize] == NEVER
                && margin.invoked_at == margin.completed_at
                && let Ok(earlier) = ties[..at].binary_search_by_key(&before, |&(later, _)| later)
            {
                ties[at].1 = ties[earlier].1;
            }
        }
    }
}
