//! The set of configurations that one key can be in so far.
//!
//! Holds the configurations that just-in-time linearization (Lowe 2017) can reach after the completions seen
//! so far, except those that another one covers. This is the breadth-first search driven by events, with the
//! same reductions (see `search::dfs`): observations are linearized as soon as possible; an overwrite
//! hides concurrent writes; an operation that need not be linearized yet is tried only if it enables another;
//! indeterminate operations are kept until every configuration has used them.
//!
//! If there are too many configurations, only the most promising are kept. The history is valid while one of
//! them survives; once none does, the result is unknown.

use std::cmp::Reverse;
use std::collections::VecDeque;

use super::action::{Action, State};
use super::offers::{Offers, Place, Used};
use crate::history::{OpId, Pool, Word};

/// The result of one linearization of the events so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Configuration {
    pub(super) state: State,
    /// Open operations that took effect.
    done: u64,
    /// Open operations that may have taken effect with no observable effect.
    spare: u64,
    /// Operations of unknown outcome that took effect.
    used: Used,
}

/// The configurations and open operations of one key.
#[derive(Clone, Debug)]
pub(super) struct Frontier {
    pub(super) configurations: Vec<Configuration>,
    open: Vec<Option<(OpId, Action)>>,
    /// Operations of unknown outcome that some configuration has not used.
    offers: Offers,
    /// Whether some configurations were discarded.
    partial: bool,
}

/// The result of processing an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Passed {
    /// The history is still linearizable.
    Explained,
    /// No linearization includes this completion.
    Stuck,
    /// Unknown: there were too many configurations to track.
    Lost,
}

/// Maximum number of operations open at once on one key.
const SLOTS: usize = 64;
/// Maximum number of configurations.
const MOST: usize = 128;
/// Number of configurations kept once `MOST` has been exceeded.
const PROMISING: usize = 16;
/// Step budget for one completion.
const STEPS: usize = 4000;
/// Steps that each configuration gets regardless of `STEPS`. Also its limit once the frontier is partial.
const STEPS_EACH: usize = 256;
/// Up to this many distinct indeterminate actions, all are tried without filtering.
const FEW: usize = 8;

impl Frontier {
    /// Creates a frontier in the given initial state.
    pub(super) fn new(state: State) -> Frontier {
        Frontier {
            configurations: vec![Configuration {
                state,
                done: 0,
                spare: 0,
                used: Used::default(),
            }],
            open: Vec::new(),
            offers: Offers::default(),
            partial: false,
        }
    }

    /// Creates a partial frontier from one linearization that ends in `state`. `open` yields each open or
    /// indeterminate operation with its action, whether its outcome is known, and whether it took effect.
    /// Returns `None` if too many operations are open.
    pub(super) fn one_way(
        state: State,
        open: impl Iterator<Item = (OpId, Action, bool, bool)>,
        pool: &mut Pool,
    ) -> Option<Frontier> {
        let mut frontier = Frontier::new(state);
        frontier.partial = true;
        for (op, action, required, done) in open {
            let place = match required {
                true if frontier.invoke(op, action, true, pool) == Passed::Lost => return None,
                true => None,
                false => Some(frontier.offers.add(op, action)),
            };
            let slot = frontier.slot(op);
            let here = frontier.configurations.first_mut()?;
            match (place, slot) {
                (Some(place), _) if done => here.used.add(place),
                (None, Some(slot)) if done => {
                    here.done |= 1 << slot;
                    here.spare &= !(1 << slot);
                }
                _ => {}
            }
        }
        frontier.forget_used();
        Some(frontier)
    }

    /// Whether some configurations were discarded.
    pub(super) fn is_partial(&self) -> bool {
        self.partial
    }

    /// Keeps only one configuration, in which no open operation has taken effect, and returns its state. Does
    /// nothing if there is no such configuration.
    pub(super) fn decide(&mut self) -> Option<State> {
        let idle = |here: &&Configuration| here.done | here.spare == 0;
        let only = self.configurations.iter().find(idle)?.clone();
        let state = only.state;
        self.partial |= self.configurations.len() > 1;
        self.configurations = vec![only];
        self.forget_used();
        Some(state)
    }

    /// Returns the state if it is certain: there is a single configuration, and no open operation has taken
    /// effect.
    pub(super) fn settled(&self) -> Option<State> {
        match &self.configurations[..] {
            _ if self.partial => None,
            [only] if only.done | only.spare == 0 => Some(only.state),
            _ => None,
        }
    }

    /// Operations that may still take effect: open ones, and those of unknown outcome.
    pub(super) fn carried(&self) -> impl Iterator<Item = OpId> {
        let open = self.open.iter().flatten().map(|&(op, _)| op);
        open.chain(self.offers.ops())
    }

    fn slot(&self, op: OpId) -> Option<usize> {
        let mut slots = self.open.iter();
        slots.position(|open| open.is_some_and(|(found, _)| found == op))
    }

    /// Records the invocation of an operation whose outcome has since been recorded.
    pub(super) fn invoke(&mut self, op: OpId, action: Action, required: bool, pool: &mut Pool) -> Passed {
        if !required {
            self.offers.add(op, action);
            return Passed::Explained;
        }
        let slot = match self.open.iter().position(Option::is_none) {
            Some(slot) => slot,
            None if self.open.len() == SLOTS => return Passed::Lost,
            None => {
                self.open.push(None);
                self.open.len() - 1
            }
        };
        self.open[slot] = Some((op, action));
        let bit = 1 << slot;
        for here in &mut self.configurations {
            let next = match action {
                Action::Exchanges { .. } => continue,
                action => action.step(here.state, pool),
            };
            if action.observes() {
                here.done |= if next.is_some() { bit } else { 0 };
            } else if next == Some(here.state) {
                here.spare |= bit;
            }
        }
        Passed::Explained
    }

    /// A required operation completes: every configuration must have linearized it by now.
    pub(super) fn complete(&mut self, op: OpId, pool: &mut Pool) -> Passed {
        let Some(slot) = self.slot(op) else {
            return Passed::Explained;
        };
        let bit = 1u64 << slot;
        if let Some(passed) = self.complete_alone(slot, pool) {
            return passed;
        }
        let before = std::mem::take(&mut self.configurations);
        let mut passed: Vec<Configuration> = Vec::with_capacity(before.len());
        let mut left = if self.partial { 0 } else { STEPS };
        let traceless = self.mask(Action::is_total);
        let observing = self.mask(Action::observes);
        for here in before {
            if here.done & bit != 0 {
                keep(&mut passed, here, traceless, observing);
            } else {
                let allowed = left.max(STEPS_EACH);
                let mut steps = allowed;
                self.partial |=
                    !self.explain(here, slot, &mut passed, &mut steps, (traceless, observing), pool);
                left = left.saturating_sub(allowed - steps);
            }
            if passed.len() > MOST {
                self.partial = true;
                self.choose(&mut passed);
            }
        }
        self.open[slot] = None;
        for here in &mut passed {
            here.done &= !bit;
            here.spare &= !bit;
        }
        let mut next: Vec<Configuration> = Vec::with_capacity(passed.len());
        for here in passed {
            keep(&mut next, here, traceless & !bit, observing & !bit);
        }
        if self.partial {
            self.choose(&mut next);
        }
        self.configurations = next;
        self.forget_used();
        self.outcome()
    }

    fn outcome(&self) -> Passed {
        match (self.configurations.is_empty(), self.partial) {
            (false, _) => Passed::Explained,
            (true, false) => Passed::Stuck,
            (true, true) => Passed::Lost,
        }
    }

    /// Keeps the most promising configurations: the cheapest for each state, then the cheapest of the rest.
    /// The cost counts the indeterminate operations used. A write costs more than a cas, because it is
    /// possible in any state.
    fn choose(&self, among: &mut Vec<Configuration>) {
        if among.len() <= PROMISING {
            return;
        }
        let price = |here: &Configuration| -> u32 {
            let each = here.used.each();
            let price = |(place, count)| match self.offers.action(place) {
                Action::Exchanges { .. } => 2 * count,
                _ => 3 * count,
            };
            each.map(price).sum()
        };
        let rank = |here: &Configuration| (price(here), Reverse(here.spare.count_ones()));
        among.sort_by_cached_key(rank);
        let mut first: Vec<State> = Vec::new();
        let mut others = Vec::new();
        let all = std::mem::take(among);
        for here in all {
            if first.contains(&here.state) {
                others.push(here);
            } else {
                first.push(here.state);
                among.push(here);
            }
        }
        among.truncate(PROMISING);
        let room = PROMISING - among.len();
        among.extend(others.into_iter().take(room));
    }

    /// Fast path of `complete` for the usual case: one configuration and no other open operation.
    fn complete_alone(&mut self, slot: usize, pool: &mut Pool) -> Option<Passed> {
        let (_, action) = self.open[slot]?;
        let [here] = &mut self.configurations[..] else {
            return None;
        };
        if self.open.iter().flatten().count() > 1 {
            return None;
        }
        let bit = 1 << slot;
        if here.done & bit == 0 {
            let next = action.step(here.state, pool);
            if here.spare & bit != 0 && next != Some(here.state) {
                return None;
            }
            // An indeterminate operation may have come first even though this operation does not need it. Ignoring that
            // is safe only if there is none, or if this operation succeeds and leads to the same state either way.
            let to_one = matches!(action, Action::Writes(_) | Action::Exchanges { .. });
            let suffices = self.offers.is_empty() || to_one && next.is_some();
            if !suffices {
                return None;
            }
            match next {
                Some(next) => here.state = next,
                None => self.configurations.clear(),
            }
        }
        self.open[slot] = None;
        if let [here] = &mut self.configurations[..] {
            (here.done, here.spare) = (0, 0);
        }
        Some(self.outcome())
    }

    /// Remaps every stored word and operation ID.
    pub(super) fn renew(&mut self, mut word: impl FnMut(Word) -> Word, op: impl Fn(OpId) -> OpId) {
        for here in &mut self.configurations {
            here.state.value = word(here.state.value);
        }
        for (id, action) in self.open.iter_mut().flatten() {
            (*id, *action) = (op(*id), action.map(&mut word));
        }
        self.offers.renew(word, op);
    }

    /// Drops the indeterminate operations that every configuration has used.
    fn forget_used(&mut self) {
        let Some((first, others)) = self.configurations.split_first() else {
            return;
        };
        let common = |(place, count)| {
            let of_others = others.iter().map(|here| here.used.of(place));
            (place, of_others.fold(count, u32::min))
        };
        let common: Vec<(Place, u32)> = first
            .used
            .each()
            .map(common)
            .filter(|&(_, count)| count > 0)
            .collect();
        let mut gone: Vec<Place> = Vec::new();
        for (place, count) in common {
            for here in &mut self.configurations {
                here.used.take_back(place, count);
            }
            gone.extend(self.offers.take(place, count).then_some(place));
        }
        // Remove in descending order, so that no offer still to be removed changes place.
        gone.sort_unstable();
        for place in gone.into_iter().rev() {
            let moved = self.offers.withdraw(place);
            for here in &mut self.configurations {
                here.used.rename(moved, place);
            }
        }
    }

    /// The bit mask of the open slots whose action satisfies `kind`.
    fn mask(&self, kind: impl Fn(Action) -> bool) -> u64 {
        let slots = self.open.iter().enumerate();
        slots
            .filter(|(_, open)| open.is_some_and(|(_, action)| kind(action)))
            .fold(0, |mask, (slot, _)| mask | 1 << slot)
    }

    /// Adds to `passed` every configuration reachable from `from` in which the `demanded` slot is linearized.
    /// Returns `false` if a limit cut the search short.
    fn explain(
        &self,
        from: Configuration,
        demanded: usize,
        passed: &mut Vec<Configuration>,
        steps: &mut usize,
        masks: (u64, u64),
        pool: &mut Pool,
    ) -> bool {
        let (traceless, observing) = masks;
        let mut seen: Vec<Configuration> = Vec::new();
        // Breadth first, so that a truncated search keeps the shortest paths.
        let mut waiting = VecDeque::from([from]);
        let mut found: Vec<Configuration> = Vec::new();
        while let Some(here) = waiting.pop_front() {
            if seen
                .iter()
                .any(|earlier| covers(earlier, &here, traceless, observing))
            {
                continue;
            }
            if here.spare & (1 << demanded) != 0 {
                let mut next = here.clone();
                next.done |= 1 << demanded;
                next.spare &= !(1 << demanded);
                keep(passed, next, traceless, observing);
            }
            found.clear();
            self.moves(&here, demanded, &mut found, pool);
            *steps = match steps.checked_sub(1 + found.len()) {
                Some(left) => left,
                None => return false,
            };
            for next in found.drain(..) {
                if next.done & (1 << demanded) != 0 {
                    keep(passed, next, traceless, observing);
                } else {
                    waiting.push_back(next);
                }
            }
            if passed.len() > MOST {
                return false;
            }
            seen.push(here);
        }
        true
    }

    /// The configurations one step away.
    fn moves(&self, here: &Configuration, demanded: usize, into: &mut Vec<Configuration>, pool: &mut Pool) {
        for (slot, open) in self.open.iter().enumerate() {
            let Some((_, action)) = *open else { continue };
            if here.done & (1 << slot) != 0 || action.observes() {
                continue;
            }
            let Some(next) = action.step(here.state, pool) else {
                continue;
            };
            let worth = slot == demanded
                || match action {
                    Action::Writes(_) if next == here.state => self.could_hide(here, Some(slot)),
                    Action::Writes(_) => self.is_useful(here, next, pool),
                    Action::Appends { .. } => next != here.state,
                    _ => true,
                };
            if worth {
                let mut after = here.clone();
                after.done |= 1 << slot;
                after.spare &= !(1 << slot);
                into.push(self.arrive(after, action, next, pool));
            }
        }
        for place in self.options(here) {
            let action = self.offers.action(place);
            let Some(next) = action.step(here.state, pool) else {
                continue;
            };
            let worth = match action {
                Action::Writes(_) if next == here.state => self.could_hide(here, None),
                _ if next == here.state => false,
                Action::Appends { .. } => true,
                _ => self.is_useful(here, next, pool),
            };
            if worth && self.offers.is_left(place, &here.used) {
                let mut after = here.clone();
                after.used.add(place);
                into.push(self.arrive(after, action, next, pool));
            }
        }
    }

    /// Moves to `state`, linearizes the observations that it satisfies, and marks as spare the writes that
    /// are now hidden or would have no effect.
    fn arrive(&self, mut here: Configuration, by: Action, state: State, pool: &mut Pool) -> Configuration {
        here.state = state;
        for (slot, open) in self.open.iter().enumerate() {
            let Some((_, action)) = *open else { continue };
            let bit = 1 << slot;
            if here.done & bit != 0 {
                continue;
            }
            if action.observes() {
                here.done |= if action.step(state, pool).is_some() {
                    bit
                } else {
                    0
                };
            } else if action.is_total() {
                let hidden = matches!(by, Action::Writes(_));
                here.spare |= if hidden || action.step(state, pool) == Some(state) {
                    bit
                } else {
                    0
                };
            }
        }
        here
    }

    /// Whether moving to `next` may enable an open or indeterminate operation.
    fn is_useful(&self, here: &Configuration, next: State, pool: &mut Pool) -> bool {
        for (slot, open) in self.open.iter().enumerate() {
            let Some((_, action)) = *open else { continue };
            if here.done & (1 << slot) != 0 {
                continue;
            }
            let useful = match action {
                Action::Writes(_) => false,
                Action::Appends { .. } => true,
                _ => action.step(next, pool).is_some(),
            };
            if useful {
                return true;
            }
        }
        self.offers.wait_for(next, &here.used, pool)
    }

    /// Whether an overwrite would hide another write that is not spare yet.
    fn could_hide(&self, here: &Configuration, but: Option<usize>) -> bool {
        let mut others = self.mask(Action::is_total) & !here.done & !here.spare;
        others &= !but.map_or(0, |slot| 1 << slot);
        others != 0
    }

    /// The offers worth trying. If there are many, only those that lead, directly or through other offers, to
    /// a value that an open operation needs.
    fn options(&self, here: &Configuration) -> Vec<Place> {
        if self.offers.len() <= FEW {
            return self.offers.towards(None);
        }
        let mut wanted: Vec<Word> = Vec::new();
        for (slot, open) in self.open.iter().enumerate() {
            let Some((_, action)) = *open else { continue };
            if here.done & (1 << slot) != 0 {
                continue;
            }
            match action {
                Action::Reads(value) => wanted.push(value),
                Action::Exchanges { from: Some(from), .. } => wanted.push(from),
                // An indeterminate write of the current value is enough to hide this open write, so that value is
                // wanted.
                Action::Writes(_) if here.spare & (1 << slot) == 0 => {
                    wanted.push(here.state.value);
                }
                Action::Writes(_) | Action::Impossible => {}
                _ => return self.offers.towards(None),
            }
        }
        self.offers.towards(Some(wanted))
    }
}

/// Adds a configuration unless another covers it, and removes those that it covers.
fn keep(among: &mut Vec<Configuration>, here: Configuration, traceless: u64, observing: u64) {
    if among
        .iter()
        .any(|other| covers(other, &here, traceless, observing))
    {
        return;
    }
    among.retain(|other| !covers(&here, other, traceless, observing));
    among.push(here);
}

/// Whether every continuation that is valid from `there` is also valid from `here`.
///
/// It is never worse to have linearized an observation. A spare operation that is possible in every state can
/// count as done or can still take effect, so it covers both cases. Using fewer indeterminate operations
/// covers using more. Everything else must be equal.
fn covers(here: &Configuration, there: &Configuration, traceless: u64, observing: u64) -> bool {
    if here.state != there.state {
        return false;
    }
    let exchanging = !(traceless | observing);
    let observed = there.done & observing & !here.done == 0;
    let exchanged = (here.done ^ there.done) & exchanging == 0;
    let kept_open = here.done & traceless & !there.done == 0;
    let counted = there.done & traceless & !here.done & !here.spare == 0;
    let spare = there.spare & !here.spare & !here.done == 0;
    observed && exchanged && kept_open && counted && spare && here.used.is_within(&there.used)
}
