//! The scheduler of a hunt, which shares its time among three lists: scenarios, storms and holds. It is a pure function
//! that orders their entries, given how often each was tried and the time that each list has used.
//!
//! The list that is furthest behind its share of the time goes next, and within it the entry that was tried least.

use std::time::Duration;

/// One of the lists among which a hunt shares its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub(crate) enum List {
    #[display("scenarios")]
    Scenarios,
    #[display("storms")]
    Storms,
    #[display("holds")]
    Holds,
}

impl List {
    pub(crate) const ALL: [Self; 3] = [Self::Scenarios, Self::Storms, Self::Holds];

    fn share(self) -> u32 {
        match self {
            Self::Scenarios | Self::Storms => 2,
            Self::Holds => 1,
        }
    }
}

/// How often an entry was tried. The scheduler starts the entries in ascending order of this value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tries {
    None,
    /// Its only try was inconclusive, so it gets another before any entry is repeated.
    Failed,
    Some(usize),
}

/// What the scheduler knows about an entry.
pub(crate) type Slot = (List, Tries);

/// The fraction of the time that `list` gets.
pub(crate) fn share(list: List, slots: &[Slot]) -> f64 {
    let weight = |list: List| list.share() * u32::from(slots.iter().any(|it| it.0 == list));
    f64::from(weight(list)) / f64::from(List::ALL.map(weight).iter().sum::<u32>().max(1))
}

/// The indices of `slots`, in the order in which they should start. Of two equal ones, the earlier goes first.
pub(crate) fn order(slots: &[Slot], spent: impl Fn(List) -> Duration) -> Vec<usize> {
    let mut lists = List::ALL.map(|list| (spent(list).as_secs_f64() / share(list, slots), list));
    lists.sort_by(|one, other| one.0.total_cmp(&other.0));
    let mut order = Vec::from_iter(0..slots.len());
    order.sort_by_key(|place| {
        let (list, tries) = slots[*place];
        (lists.iter().position(|it| it.1 == list), tries)
    });
    order
}

#[cfg(test)]
mod tests {
    use super::List::{Holds, Scenarios, Storms};
    use super::*;

    /// The seconds that each list gets in `runs` runs, if a run of each takes `seconds`.
    fn spend(mut slots: Vec<Slot>, seconds: [u64; 3], runs: usize) -> [u64; 3] {
        let mut spent = [0; 3];
        for _ in 0..runs {
            let next = order(&slots, |list| Duration::from_secs(spent[list as usize]))[0];
            let (list, tries) = &mut slots[next];
            spent[*list as usize] += seconds[*list as usize];
            *tries = Tries::Some(if let Tries::Some(count) = tries {
                *count + 1
            } else {
                1
            });
        }
        spent
    }

    #[test]
    fn least_tried_entry_goes_first_and_ties_keep_their_order() {
        let tries = [
            Tries::Some(2),
            Tries::Failed,
            Tries::None,
            Tries::Some(1),
            Tries::None,
        ];
        assert_eq!(
            order(&tries.map(|it| (Scenarios, it)), |_| Duration::ZERO),
            [2, 4, 1, 3, 0]
        );
    }

    #[test]
    fn list_whose_runs_stall_gets_only_its_share() {
        let slots = List::ALL.map(|list| (list, Tries::Some(1))).to_vec();
        assert_eq!(spend(slots, [10, 140, 10], 44), [280, 280, 140]);
    }

    #[test]
    fn untried_entries_take_no_time_from_other_lists() {
        let mut slots = vec![(Scenarios, Tries::None); 100];
        slots.extend([(Storms, Tries::Some(1)), (Holds, Tries::Some(1))]);
        assert_eq!(spend(slots, [10; 3], 100), [400, 400, 200]);
    }

    #[test]
    fn empty_list_leaves_its_time_to_the_others() {
        let slots = vec![(Scenarios, Tries::Some(1)), (Holds, Tries::Some(1))];
        assert_eq!(spend(slots, [10; 3], 30), [200, 0, 100]);
    }
}
