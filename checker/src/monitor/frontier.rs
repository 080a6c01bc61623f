//! The set of configurations that one key can be in so far.
//!
//! The set of configurations that just-in-time linearization (Lowe 2017) can be in after the completions that
//! were seen, without those that others cover: exact, and as small as what is open allows. It is the breadth-first
//! engine fed by events, with that engine's reductions (see `engine::search`): observations count as soon as they
//! are possible; an overwrite hides; what nobody demands is tried only where it makes something possible;
//! operations of unknown outcome are carried along for as long as some configuration has not used them.
//!
//! Where there are too many ways, the most promising go on. As long as one of them is left everything is explained;
//! once none is, nothing is known.

use std::cmp::Reverse;
use std::collections::VecDeque;

use super::action::{Action, State};
use super::offers::{Offers, Place, Used};
use crate::history::{OpId, Pool, Word};

/// One way to explain everything so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Configuration {
    pub(super) state: State,
    /// Open operations that took effect.
    done: u64,
    /// Open operations that may have taken effect without a trace.
    spare: u64,
    /// Operations of unknown outcome that took effect.
    used: Used,
}

/// The configurations of one key, and what is open.
#[derive(Clone, Debug)]
pub(super) struct Frontier {
    pub(super) configurations: Vec<Configuration>,
    open: Vec<Option<(OpId, Action)>>,
    /// Operations of unknown outcome that some configuration has not used.
    offers: Offers,
    /// Whether there are ways that are not followed.
    partial: bool,
}

/// What became of the frontier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Passed {
    /// Everything can still be explained.
    Explained,
    /// Nothing explains this completion.
    Stuck,
    /// Nobody knows: there were too many ways to follow them all.
    Lost,
}

/// More operations than this are not followed while open at once on one key.
const SLOTS: usize = 64;
/// More configurations than this are not held.
const MOST: usize = 128;
/// Where there were more, so many go on.
const PROMISING: usize = 16;
/// More steps than this are not taken for one completion.
const STEPS: usize = 4000;
/// But each configuration may take so many; and no more, once some were left out.
const STEPS_EACH: usize = 256;
/// So few operations of unknown outcome are simply all tried.
const FEW: usize = 8;

impl Frontier {
    /// Nothing was done yet, and the state is this.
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

    /// One way to explain everything so far, of which there may be others: the state that it leads to, what is open or
    /// of unknown outcome, whether the outcome is known, and whether it took effect. Nothing if too much is open.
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

    /// Whether there are ways that are not followed.
    pub(super) fn is_partial(&self) -> bool {
        self.partial
    }

    /// Follows but one way from here on, one in which nothing that is open took effect; returns its state. Nothing
    /// happens where there is none.
    pub(super) fn decide(&mut self) -> Option<State> {
        let idle = |here: &&Configuration| here.done | here.spare == 0;
        let only = self.configurations.iter().find(idle)?.clone();
        let state = only.state;
        self.partial |= self.configurations.len() > 1;
        self.configurations = vec![only];
        self.forget_used();
        Some(state)
    }

    /// The one state there can be, if there is but one configuration and nothing that is open took effect.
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

    /// An operation is invoked of which the outcome is known by now.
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

    /// Leaves the most promising: of every state the one that used least, and then others that used little. What
    /// overwrites can be of use in every state, so it counts more than what exchanges.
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

    /// The same where nothing else is open and there is one configuration: nearly always.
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
            // What is of unknown outcome may have come before it, and is not needed for that. That leads elsewhere only
            // if there is another state for it to lead to.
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

    /// Does something to every word and operation that is held.
    pub(super) fn renew(&mut self, mut word: impl FnMut(Word) -> Word, op: impl Fn(OpId) -> OpId) {
        for here in &mut self.configurations {
            here.state.value = word(here.state.value);
        }
        for (id, action) in self.open.iter_mut().flatten() {
            (*id, *action) = (op(*id), action.map(&mut word));
        }
        self.offers.renew(word, op);
    }

    /// What every configuration has used is no option any more.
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
        // From the back, so that none of those that go is moved.
        gone.sort_unstable();
        for place in gone.into_iter().rev() {
            let moved = self.offers.withdraw(place);
            for here in &mut self.configurations {
                here.used.rename(moved, place);
            }
        }
    }

    /// The open slots of actions of some kind.
    fn mask(&self, kind: impl Fn(Action) -> bool) -> u64 {
        let slots = self.open.iter().enumerate();
        slots
            .filter(|(_, open)| open.is_some_and(|(_, action)| kind(action)))
            .fold(0, |mask, (slot, _)| mask | 1 << slot)
    }

    /// Finds every way from a configuration to one in which the demanded slot is linearized. Says whether all of
    /// them were found.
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
        // The shortest ways first: where not all are followed, those are.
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

    /// A state is reached: what it hides, what it shows, and what would have no effect in it.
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

    /// Whether reaching a state makes something possible that is not possible now.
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

    /// Whether an overwrite would hide some other one that is not spare yet.
    fn could_hide(&self, here: &Configuration, but: Option<usize>) -> bool {
        let mut others = self.mask(Action::is_total) & !here.done & !here.spare;
        others &= !but.map_or(0, |slot| 1 << slot);
        others != 0
    }

    /// The operations of unknown outcome that may be of use: where there are many, those that lead to a value for
    /// which something waits, and those that lead to such a one in turn.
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
                // Where a write would do no more than hide, any of them does; and a difference is any value.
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

/// Whether whatever can be explained from `there` can be explained from `here`.
///
/// What only observes is better done. What is possible in every state and is spare here may count as done, and
/// may still take effect, so it covers both. Everything else must be the same; using less covers using more.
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
