//! A learned ranking of configurations by the scarce states that they still need.

use super::mask::Mask;
use super::memo::Configuration;
use super::supply::Supply;
use super::usage::Usages;
use super::window::Window;
use crate::search::problem::ClassId;

/// When every configuration fails, the states that they lacked gain weight, and configurations that can still
/// produce those states are preferred. This affects only the search order, never the verdict.
#[derive(Debug)]
pub(crate) struct Heuristic {
    /// How often each state was lacking at the current completion.
    blame: Vec<u32>,
    /// The weight of being able to produce each state.
    worth: Vec<u32>,
    /// The classes whose indeterminate operations should be saved for later, each with its penalty. Unlike other
    /// operations, these never expire, so using one too early can cause a failure much later.
    spared: Vec<(ClassId, u32)>,
}

/// The weight that one failure adds.
const FAILURE_WEIGHT: u32 = 4;
/// The amount by which a class's penalty rises each time that a failure is blamed on using it too early.
const SPARE: u32 = 8;
/// A class whose penalty has reached this value is not penalized further.
const DEAREST: u32 = 24;
/// The maximum number of ways to produce a state that count towards the score.
const PLENTY: u32 = 4;

impl Heuristic {
    pub(crate) fn new<B: Mask>(supply: Option<&Supply<B>>) -> Heuristic {
        let states = supply.map_or(0, |supply| supply.values().len());
        Heuristic {
            blame: vec![0; states],
            worth: vec![0; states],
            spared: Vec::new(),
        }
    }

    /// Records that a configuration failed for lack of this state.
    pub(crate) fn blame(&mut self, place: usize) {
        self.blame[place] += 1;
    }

    pub(crate) fn forget_blame(&mut self) {
        self.blame.fill(0);
    }

    /// Updates the weights after every configuration failed. `needed` is the state that the demanded call needs.
    pub(crate) fn learn<B: Mask>(&mut self, window: &Window<B>, needed: Option<usize>) {
        if window.supply.is_none() {
            return;
        }
        let all: u32 = self.blame.iter().sum();
        for (worth, &blame) in self.worth.iter_mut().zip(&self.blame) {
            *worth += (FAILURE_WEIGHT * blame).div_ceil(all.max(1));
        }
        if let Some(place) = needed {
            self.worth[place] += FAILURE_WEIGHT;
        }
    }

    /// Halves the weights, once a hard spot has been passed.
    pub(crate) fn forget_half(&mut self) {
        for worth in &mut self.worth {
            *worth /= 2;
        }
    }

    /// Raises the penalty for using indeterminate operations of this class.
    pub(crate) fn spare(&mut self, class: ClassId) {
        match self.spared.iter_mut().find(|(spared, _)| *spared == class) {
            Some((_, worth)) => *worth += SPARE,
            None => self.spared.push((class, SPARE)),
        }
    }

    /// The indeterminate classes that produce the states with the highest weights, except those already at the maximum
    /// penalty.
    pub(crate) fn wanted<B: Mask>(&self, supply: &Supply<B>) -> Vec<ClassId> {
        let most = self.worth.iter().copied().max().unwrap_or(0);
        let missing = supply.values().iter().zip(&self.worth);
        let missing = missing.filter(|(_, worth)| 2 * **worth > most);
        let dear = |class: &ClassId| {
            let known = self.spared.iter().find(|(spared, _)| spared == class);
            known.is_some_and(|&(_, worth)| worth >= DEAREST)
        };
        let classes = missing.flat_map(|(value, _)| value.optional.iter().copied());
        classes.filter(|class| !dear(class)).collect()
    }

    /// Scores a configuration by the scarce states that it can still produce.
    pub(crate) fn worth<B: Mask>(&self, window: &Window<B>, here: &Configuration<B>, usages: &Usages) -> i64 {
        let Some(supply) = &window.supply else { return 0 };
        let mut sum = 0;
        for (value, &worth) in supply.values().iter().zip(&self.worth) {
            if worth > 0 {
                let open = value.makers.without(&here.done).count() as u32;
                let ways = open + u32::from(value.state == here.state);
                sum += i64::from(worth * ways.min(PLENTY));
            }
        }
        for &(class, worth) in &self.spared {
            sum -= i64::from(worth) * i64::from(usages.count(here.used, class));
        }
        sum
    }
}
