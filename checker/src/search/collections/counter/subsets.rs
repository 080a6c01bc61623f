//! Enumerates the ways to reach a sum with groups of equal amounts.

use rustc_hash::FxHashSet;

/// Up to `count` adds of one amount.
#[derive(Clone, Copy, Debug)]
pub(super) struct Group {
    pub(super) amount: i64,
    pub(super) count: u32,
    /// An earlier group of the same amount. This group may be used only if that one is used too.
    pub(super) after: Option<u32>,
}

/// The sums that a suffix of the groups can reach: multiples of `divisor` from `low` to `high`.
#[derive(Clone, Copy, Debug, Default)]
struct Reach {
    low: i64,
    high: i64,
    divisor: i64,
}

/// The result of [`Subsets::advance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// [`Subsets::chosen`] adds up to the target sum.
    Found,
    Working,
    Done,
}

/// Enumerates the choices of adds that reach a sum, depth first, taking as many adds from the earlier groups as it can.
/// It remembers unreachable sums, so the time between two results is pseudo-polynomial.
#[derive(Debug, Default)]
pub(super) struct Subsets {
    pub(super) groups: Vec<Group>,
    reach: Vec<Reach>,
    chosen: Vec<u32>,
    /// The value of `live` when each group of `chosen` was entered.
    entered: Vec<u64>,
    /// Counts the results found and the choices that `Group::after` forbade. A remaining sum is recorded as unreachable
    /// only if this count did not change while the sum was explored.
    live: u64,
    unreachable: FxHashSet<(u32, i64)>,
    rest: i64,
    steps: u64,
    backtracks: bool,
}

/// Short enumerations are faster without the table of unreachable sums.
const STEPS_WITHOUT_TABLE: u64 = 128;

impl Subsets {
    /// Begins to enumerate the choices among `groups` with this sum.
    pub(super) fn start(&mut self, sum: i64) {
        self.reach.clear();
        self.reach.resize(self.groups.len() + 1, Reach::default());
        for (at, group) in self.groups.iter().enumerate().rev() {
            let (later, all) = (self.reach[at + 1], group.amount * i64::from(group.count));
            self.reach[at] = Reach {
                low: later.low + all.min(0),
                high: later.high + all.max(0),
                divisor: gcd(group.amount.abs(), later.divisor),
            };
        }
        self.chosen.clear();
        self.entered.clear();
        if !self.unreachable.is_empty() {
            self.unreachable = FxHashSet::default();
        }
        (self.rest, self.steps, self.backtracks) = (sum, 0, false);
    }

    /// The largest sum that the groups can reach.
    pub(super) fn highest(&self) -> i64 {
        self.reach[0].high
    }

    /// The number of adds chosen from each group. Groups beyond the end of the slice are unused.
    pub(super) fn chosen(&self) -> &[u32] {
        &self.chosen
    }

    pub(super) fn bytes(&self) -> u64 {
        (self.unreachable.capacity() * size_of::<(u32, i64)>()) as u64
    }

    /// Called after a result. Skips the results that differ from it only in the groups from index `place` on.
    pub(super) fn skip_from(&mut self, place: usize) {
        while self.chosen.len() > place {
            self.leave();
        }
    }

    pub(super) fn advance(&mut self) -> Step {
        self.steps += 1;
        if self.backtracks {
            return self.backtrack();
        }
        let (at, rest) = (self.chosen.len(), self.rest);
        if rest == 0 {
            (self.live, self.backtracks) = (self.live + 1, true);
            return Step::Found;
        }
        let Reach { low, high, divisor } = self.reach[at];
        self.backtracks = rest < low
            || rest > high
            || divisor > 1 && rest % divisor != 0
            || self.unreachable.contains(&(at as u32, rest));
        if self.backtracks {
            return self.backtrack();
        }
        let (group, later) = (self.groups[at], self.reach[at + 1]);
        self.entered.push(self.live);
        let room = if group.amount > 0 {
            rest - later.low
        } else {
            later.high - rest
        };
        let count = if group
            .after
            .is_some_and(|earlier| self.chosen[earlier as usize] == 0)
        {
            self.live += 1;
            0
        } else if group.count == 1 {
            u32::from(room >= group.amount.abs())
        } else {
            (room / group.amount.abs()).clamp(0, i64::from(group.count)) as u32
        };
        self.chosen.push(count);
        self.rest -= group.amount * i64::from(count);
        Step::Working
    }

    fn backtrack(&mut self) -> Step {
        while let Some(&count) = self.chosen.last() {
            let at = self.chosen.len() - 1;
            let (rest, later) = (self.rest + self.groups[at].amount, self.reach[at + 1]);
            if count > 0 && (later.low..=later.high).contains(&rest) {
                self.chosen[at] -= 1;
                (self.rest, self.backtracks) = (rest, false);
                return Step::Working;
            }
            if self.leave() == Some(self.live) && self.steps > STEPS_WITHOUT_TABLE {
                self.unreachable.insert((at as u32, self.rest));
            }
        }
        Step::Done
    }

    /// Undoes the last choice, and returns what `live` was before it.
    fn leave(&mut self) -> Option<u64> {
        let count = self.chosen.pop()?;
        self.rest += self.groups[self.chosen.len()].amount * i64::from(count);
        self.entered.pop()
    }
}

fn gcd(mut one: i64, mut other: i64) -> i64 {
    while other > 1 {
        (one, other) = (other, one % other);
    }
    if other == 1 { 1 } else { one }
}
