//! The order in which the states of the points are checked. Each state belongs to exactly one round.

use std::mem::discriminant;

use nemesis::disk::Deviation;

use super::points::Points;
use super::timeline::Loss;

/// How many states with several losses are sampled at every point, before the remaining ones at any point.
const SAMPLE: u64 = 8;
/// The first pass checks the losses of only this many files at each point, the newest ones.
const FIRST_FILES: usize = 5;
/// A prime that spreads consecutive numbers over all combinations.
const STRIDE: u128 = (1 << 61) - 1;
/// The cap on the number of states. It is below the prime [`STRIDE`], so every count is coprime to the stride.
pub(super) const COUNTLESS: u64 = 1 << 60;

/// A kind of state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Round {
    /// Nothing is lost; all names are kept and all unsynced data is lost; or everything unsynced is lost.
    Likeliest,
    /// One file loses all of its unsynced data, or the journal its end.
    Whole,
    /// One file is torn in each possible way, at a few places.
    SomeTears,
    /// The remaining states with one loss.
    OtherSingles,
    /// Several losses.
    SomeCombinations,
    OtherCombinations,
}

/// The rounds of all points, in order. Without `is_exhaustive`, only those of the first pass.
pub(super) fn schedule(points: &Points, is_exhaustive: bool) -> Vec<(usize, Round)> {
    let each = |points: &[usize], round| Vec::from_iter(points.iter().map(|point| (*point, round)));
    // One point of each kind comes first, because a pass requires its likeliest states, and some torn ones.
    let untorn = [Round::Likeliest, Round::Whole];
    let mut tasks = each(&points.representatives, Round::Likeliest);
    tasks.extend(each(&points.tears, Round::SomeTears));
    tasks.extend(each(&points.representatives, Round::Whole));
    for point in &points.order {
        if !points.representatives.contains(point) {
            tasks.extend(untorn.map(|round| (*point, round)));
        }
        if !points.tears.contains(point) {
            tasks.push((*point, Round::SomeTears));
        }
    }
    if is_exhaustive {
        let later = [
            Round::OtherSingles,
            Round::SomeCombinations,
            Round::OtherCombinations,
        ];
        tasks.extend(later.map(|round| each(&points.order, round)).concat());
    }
    tasks
}

impl Round {
    /// The states of this round. Each takes at most one loss from each list of `choices`.
    pub(super) fn states(self, choices: &[Vec<Loss>]) -> Box<dyn Iterator<Item = Vec<Loss>> + '_> {
        let everything: Vec<Loss> = choices.iter().map(|list| list[0]).collect();
        let data = everything
            .iter()
            .copied()
            .filter(|loss| loss.deviation.inode().is_some());
        let mut likeliest = vec![Vec::new(), data.collect(), everything];
        likeliest.dedup();
        let total = count(choices);
        let range = match self {
            Self::Likeliest => return Box::new(likeliest.into_iter()),
            Self::Whole | Self::SomeTears | Self::OtherSingles => {
                let singles = choices.iter().enumerate().flat_map(move |(number, list)| {
                    let is_first = number == 0 || number + FIRST_FILES >= choices.len();
                    let groups = list.chunk_by(|one, other| {
                        discriminant(&one.deviation) == discriminant(&other.deviation)
                    });
                    groups.flat_map(move |group| {
                        let places =
                            (0..group.len()).filter(move |place| round_of(group, *place, is_first) == self);
                        places.map(|place| vec![group[place]])
                    })
                });
                return Box::new(singles.filter(move |state| !likeliest.contains(state)));
            }
            _ if choices.len() < 2 => 0..0,
            Self::SomeCombinations => 0..total.min(SAMPLE),
            Self::OtherCombinations => SAMPLE..total,
        };
        let combinations = range.map(move |number| {
            combination(choices, (u128::from(number) * STRIDE % u128::from(total)) as u64)
        });
        Box::new(combinations.filter(move |state| state.len() > 1 && !likeliest.contains(state)))
    }
}

/// The round of the state whose only loss is `list[place]`. `is_first` is whether the first pass covers `list`.
fn round_of(list: &[Loss], place: usize, is_first: bool) -> Round {
    let last = list.len() - 1;
    let is_sampled = match list[place].deviation {
        Deviation::Tail { .. } | Deviation::Page { .. } => [0, last / 2, last].contains(&place),
        _ if list[place].is_torn() => place == last / 2,
        _ => [0, 1, last / 4, last / 2, last / 2 + 1, last].contains(&place),
    };
    if !is_first || !is_sampled {
        Round::OtherSingles
    } else if list[place].is_torn() {
        Round::SomeTears
    } else {
        Round::Whole
    }
}

/// The number of states, up to [`COUNTLESS`].
pub(super) fn count(choices: &[Vec<Loss>]) -> u64 {
    choices
        .iter()
        .fold(1u64, |count, list| count.saturating_mul(list.len() as u64 + 1))
        .min(COUNTLESS)
}

/// The state with this `number`, read as a mixed-radix number with one digit for each list. Digit 0 takes no loss from
/// its list, and digit `n` takes the `n`-th.
fn combination(choices: &[Vec<Loss>], mut number: u64) -> Vec<Loss> {
    let digit = |list: &Vec<Loss>| {
        let base = list.len() as u64 + 1;
        let digit = number % base;
        number /= base;
        digit.checked_sub(1).map(|place| list[place as usize])
    };
    choices.iter().filter_map(digit).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_rounds_together_visit_every_state_once() {
        for sizes in [&[][..], &[1], &[9], &[1, 1], &[3, 12, 2], &[1; 8]] {
            let list = |(inode, size): (u64, &u64)| {
                let tails = (1..*size).map(|page| Deviation::Tail { inode, page });
                [if inode == 2 {
                    Deviation::JournalFrom { call: 1 }
                } else {
                    Deviation::Data { inode }
                }]
                .into_iter()
                .chain(tails)
                .map(|deviation| Loss { node: 0, deviation })
                .collect()
            };
            let choices: Vec<Vec<Loss>> = (1..).zip(sizes).map(list).collect();
            let points = Points {
                order: vec![0, 1],
                representatives: vec![1],
                tears: vec![1],
                skipped: 0,
            };
            let states = schedule(&points, true).into_iter().flat_map(|(point, round)| {
                round
                    .states(&choices)
                    .map(move |state| format!("{point} {state:?}"))
            });
            let states = Vec::from_iter(states);
            assert_eq!(states.len() as u64, 2 * count(&choices), "{sizes:?}");
            assert_eq!(BTreeSet::from_iter(&states).len(), states.len(), "{sizes:?}");
        }
    }
}
