//! Maelstrom's checker of eventually consistent counters (`g-counter` and `pn-counter`).

use rustc_hash::FxHashMap;

use super::audit::{Audit, audit};
use crate::history::{History, HistoryError, OpId, Operation, Outcome, ProcessId, Value, Word};
use crate::sort::ColdSort;
use crate::verdict::Validity;

/// The work limit for listing the possible sums of one counter's indeterminate adds, in ranges visited.
const EFFORT: usize = 1 << 26;
/// The maximum number of ranges held at once, which take 32 MB.
const MOST_RANGES: usize = 1 << 20;

/// Checks that each final `read` returns the sum of all acknowledged `add`s and of any of the indeterminate ones.
/// Earlier reads may return anything.
///
/// Final reads have the field `final?`. In a history without that field, a read is final if it is the last operation of
/// its process and began after every add had returned. The verdict is unknown if no final read succeeded, or if the
/// indeterminate adds have too many different sums.
///
/// # Errors
/// [`HistoryError::Malformed`] if there is another function, or a value is not an integer.
pub fn pn_counter(history: &History) -> Result<Audit, HistoryError> {
    let init = history.header().init.as_ref().and_then(Value::as_int);
    let mut counters: FxHashMap<Word, Counter> = FxHashMap::default();
    for add in history.operations().filter(|op| op.f() == "add") {
        let counter = counters.entry(add.key_word()).or_default();
        match add.outcome() {
            Outcome::Ok => counter.acknowledged += integer(add, &add.input())?,
            Outcome::Info => counter.indeterminate.push(integer(add, &add.input())?),
            Outcome::Fail => {}
        }
    }
    let mut sums: FxHashMap<Word, Sums> = FxHashMap::default();
    let mut is_undecided = false;
    let is_final = final_reads(history);
    let mut found = audit(history, "pn-counter", &["read", "add"], is_final, |read| {
        let (key, output) = (read.key_word(), read.output());
        let count = if output.is_nil() {
            0
        } else {
            integer(read, &output)?
        };
        let sums = sums
            .entry(key)
            .or_insert_with(|| Sums::of(counters.remove(&key).unwrap_or_default(), init.unwrap_or(0)));
        let possible = sums.contains(count);
        is_undecided |= possible.is_none();
        Ok((possible == Some(false)).then(|| {
            let of_key = read.key().map(|key| format!(" of key {key}")).unwrap_or_default();
            format!("read {count} in a final read{of_key}, but {}", sums.describe())
        }))
    })?;
    if is_undecided && found.valid == Validity::True {
        found.valid = Validity::Unknown;
    }
    Ok(found)
}

/// A predicate for whether a read is final.
fn final_reads(history: &History) -> impl Fn(Operation<'_>) -> bool {
    let has_marks = history.operations().any(Operation::is_marked_final);
    let adds = history.operations().filter(|op| op.f() == "add");
    let quiet_after = adds
        .map(|add| add.completed_index().unwrap_or(add.invoked_index()))
        .max();
    let last: FxHashMap<(ProcessId, Word), OpId> = history
        .operations()
        .map(|op| ((op.process(), op.key_word()), op.id()))
        .collect();
    move |read| {
        if has_marks {
            read.is_marked_final()
        } else {
            Some(read.invoked_index()) > quiet_after && last[&(read.process(), read.key_word())] == read.id()
        }
    }
}

fn integer(operation: Operation<'_>, value: &Value) -> Result<i128, HistoryError> {
    let number = value.as_int().map(i128::from);
    number.ok_or_else(|| operation.wrong_value("an integer", value))
}

/// The adds of one counter.
#[derive(Default)]
struct Counter {
    acknowledged: i128,
    indeterminate: Vec<i128>,
}

/// The values that a counter may end with.
struct Sums {
    acknowledged: i128,
    lowest: i128,
    highest: i128,
    /// Inclusive ranges in order: all the values if `is_complete`, or else some of them.
    ranges: Vec<(i128, i128)>,
    is_complete: bool,
}

impl Sums {
    fn of(counter: Counter, init: i64) -> Sums {
        let acknowledged = counter.acknowledged + i128::from(init);
        let mut amounts = counter.indeterminate;
        let mut sums = Sums {
            acknowledged,
            lowest: acknowledged + amounts.iter().map(|&amount| amount.min(0)).sum::<i128>(),
            highest: acknowledged + amounts.iter().map(|&amount| amount.max(0)).sum::<i128>(),
            ranges: vec![(acknowledged, acknowledged)],
            is_complete: true,
        };
        // Take small amounts first: the sums that they produce merge into ranges, which keeps the list short.
        amounts.cold_sort_by_key(|amount| amount.abs());
        let mut effort = 0;
        for amount in amounts {
            effort += sums.ranges.len();
            if effort > EFFORT || 2 * sums.ranges.len() > MOST_RANGES {
                sums.is_complete = false;
                break;
            }
            sums.allow(amount);
        }
        sums
    }

    /// Extends the possible values by an indeterminate add of `amount`, which may or may not have taken effect.
    fn allow(&mut self, amount: i128) {
        for at in 0..self.ranges.len() {
            let (from, to) = self.ranges[at];
            self.ranges.push((from + amount, to + amount));
        }
        self.ranges.sort();
        self.ranges.dedup_by(|later, earlier| {
            let touches = later.0 <= earlier.1 + 1;
            if touches {
                earlier.1 = earlier.1.max(later.1);
            }
            touches
        });
    }

    /// Whether the counter may end at `count`. `None` if the list of ranges is incomplete and does not decide it.
    fn contains(&self, count: i128) -> Option<bool> {
        let next = self
            .ranges
            .get(self.ranges.partition_point(|&(_, to)| to < count));
        let is_listed = next.is_some_and(|&(from, _)| from <= count);
        (is_listed || self.is_complete || !(self.lowest..=self.highest).contains(&count)).then_some(is_listed)
    }

    fn describe(&self) -> String {
        let sum = format!("the acknowledged adds bring the count to {}", self.acknowledged);
        if self.lowest == self.highest {
            return sum;
        }
        format!(
            "{sum}, and no choice among the indeterminate ones (which give {} to {}) explains the difference",
            self.lowest, self.highest
        )
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn sums(indeterminate: &[i128]) -> Sums {
        let counter = Counter {
            acknowledged: 2,
            indeterminate: indeterminate.to_vec(),
        };
        Sums::of(counter, 1)
    }

    #[test]
    fn the_sums_are_those_of_all_subsets() {
        for seed in 0..500 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let amounts: Vec<i128> = (0..seed % 7).map(|_| random.random_range(-9..10)).collect();
            let sum_of = |subset: usize| {
                let chosen = (0..amounts.len()).filter(|at| subset >> at & 1 == 1);
                3 + chosen.map(|at| amounts[at]).sum::<i128>()
            };
            let expected: Vec<i128> = (0..1 << amounts.len()).map(sum_of).collect();
            let sums = sums(&amounts);
            for count in -60..60 {
                assert_eq!(
                    sums.contains(count),
                    Some(expected.contains(&count)),
                    "seed {seed}"
                );
            }
        }
    }

    #[test]
    fn a_value_that_may_be_an_unlisted_sum_is_undecided() {
        let sums = sums(&(1..30).map(|power| 3_i128.pow(power)).collect::<Vec<_>>());
        assert_eq!(sums.contains(3 + 9), Some(true));
        assert_eq!(sums.contains(3 + 3_i128.pow(29)), None);
        assert_eq!(sums.contains(2), Some(false));
    }
}
