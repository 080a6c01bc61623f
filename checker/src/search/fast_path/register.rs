//! Feeds a register's operations to the fast path.

use rustc_hash::FxHashMap;

use super::locality::{LocalOps, Nth};
use super::{FastPath, RegisterOp, VALUES};
use crate::history::{Outcome, Word};
use crate::model::{Function, RegisterRules, is_mismatch};

/// A linearization of a register subhistory, if the [`FastPath`] finds one.
pub(crate) fn linearize_register(
    rules: &RegisterRules,
    local: &LocalOps<'_>,
    fast_path: &mut FastPath,
) -> Option<Vec<Nth>> {
    let (history, moments) = (local.history(), local.moments());
    if history.knows("append") {
        return None;
    }
    let functions: Vec<Option<Function>> = history.functions.iter().map(|f| Function::named(f)).collect();
    let mut values = Values::default();
    let init = match history.pool_word(&rules.init) {
        Some(init) => values.number(init)?,
        // The initial value is not in the pool, so no operation mentions it.
        None => values.new_number()?,
    };
    fast_path.begin(moments.len());
    let mut count = 0;
    let mut all = moments.iter_with_next();
    while let Some((op, completes, completes_next)) = all.next() {
        if completes {
            fast_path.completed(op);
            continue;
        }
        let nth = Nth(count);
        count += 1;
        let operation = local.operation(nth);
        let record = operation.record();
        let known = moments.has_completed(operation) && record.outcome != Outcome::Info;
        let failed = record.outcome == Outcome::Fail;
        let effect = match functions[usize::from(record.f)]? {
            Function::Cas => {
                let details = operation.details();
                if details.is_some_and(|details| details.asked_rev.is_some()) {
                    return None;
                }
                let (from, to) = history.pool.pair(record.input)?;
                if !failed && from == to && !known || failed && !(known && is_mismatch(operation, rules)) {
                    continue;
                }
                let current = details.and_then(|details| details.current.present());
                match current.filter(|_| failed) {
                    // An impossible result: a mismatch that found the expected value.
                    Some(current) if current == from => return None,
                    Some(current) => RegisterOp::reads(values.number(current)?),
                    None if failed => RegisterOp::differs(values.number(from)?),
                    None if from == to => RegisterOp::reads(values.number(from)?),
                    None => RegisterOp::exchanges(values.number(from)?, values.number(to)?),
                }
            }
            _ if failed => continue,
            Function::Get if !known => continue,
            Function::Get => RegisterOp::reads(values.number(record.output)?),
            Function::Set => RegisterOp::writes(values.number(record.input)?),
            Function::Delete => RegisterOp::writes(values.number(Word::NIL)?),
            Function::Append => return None,
        };
        if moments.has_ties() && moments.after(op, Some).is_some() {
            return None;
        }
        if !known {
            fast_path.offered(nth, effect);
        } else if completes_next && fast_path.alone(nth, effect) {
            all.next();
        } else if !fast_path.invoked(op, nth, effect) {
            return None;
        }
    }
    fast_path.look(init)
}

/// Numbers values in order of first appearance.
#[derive(Default)]
struct Values {
    count: u8,
    /// The numbers of small integers, indexed by value.
    small: Vec<u8>,
    /// The numbers of all other values.
    others: FxHashMap<Word, u8>,
}

const NONE: u8 = u8::MAX;
/// Integers from this value on go into the hash map.
const SMALL: usize = 1 << 12;

impl Values {
    /// The number of a value. `None` if there are too many values, or if it is a pair, whose word is not unique.
    #[inline]
    fn number(&mut self, word: Word) -> Option<u8> {
        let small = word.as_small();
        if let Some(&known) = small.and_then(|small| self.small.get(small))
            && known != NONE
        {
            return Some(known);
        }
        self.look_up(word, small)
    }

    fn look_up(&mut self, word: Word, small: Option<usize>) -> Option<u8> {
        if let Some(&known) = self.others.get(&word) {
            return Some(known);
        }
        if word.is_pair() {
            return None;
        }
        let number = self.new_number()?;
        match small.filter(|small| *small < SMALL) {
            Some(small) => {
                if small >= self.small.len() {
                    self.small.resize(small + 1, NONE);
                }
                self.small[small] = number;
            }
            None => drop(self.others.insert(word, number)),
        }
        Some(number)
    }

    fn new_number(&mut self) -> Option<u8> {
        let number = self.count;
        self.count += 1;
        (u32::from(number) < VALUES).then_some(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fast_path_uses_any_number_of_timed_out_writes() {
        let mut fast_path = FastPath::default();
        fast_path.begin(0);
        for turn in 0..1000 {
            let value = (turn % 5) as u8;
            fast_path.offered(Nth(2 * turn), RegisterOp::writes(value));
            assert!(fast_path.alone(Nth(2 * turn + 1), RegisterOp::reads(value)));
        }
        let order = fast_path.look(5).expect("a linearization");
        assert!(order.iter().map(|nth| nth.0).eq(0..2000));
    }
}
