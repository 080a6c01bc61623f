//! Generates and ranks the operations that may be linearized next.

use super::mask::Mask;
use super::memo::Configuration;
use super::window::Kind;
use super::{MASKS, Move, Rank, Search};
use crate::search::budget::{Exhausted, Meter};
use crate::search::problem::{ClassId, Machine, Shape, StateId};

impl<M: Machine, B: Mask> Search<'_, M, B> {
    /// Pushes the possible moves of a configuration, the best last.
    pub(super) fn find_moves(
        &mut self,
        here: &Configuration<B>,
        meter: &mut Meter<'_>,
    ) -> Result<(), Exhausted> {
        let demanded = self.window.slot(self.demanded());
        self.candidates.clear();
        self.tried.clear();
        self.uses.clear();
        if here.spare.has(demanded) {
            self.candidates.push((Rank::Spare, 0, Move::Spare));
        }
        let mut left = self.window.open.without(&here.done);
        left.take_all(&self.window.observations);
        self.effort.add(left.count() + left.words().len() * MASKS);
        for slot in left.slots() {
            let before = self.problem.call(self.window.call(slot)).after;
            if self.is_in_turn(here, before) {
                self.consider_slot(here, slot, demanded, &left);
            }
            // With very many open calls, listing the moves can take long enough to overrun a limit.
            if self.is_overdue() {
                self.look(0, meter)?;
            }
        }
        for place in 0..self.window.offers() {
            self.effort.compared(self.tried.len());
            if self.is_overdue() {
                self.look(0, meter)?;
            }
            let (class, count) = self.window.offer(place);
            let twin = self.tried.iter().any(|&(tried, ..)| tried == class);
            let in_turn = self.is_in_turn(here, self.window.before_optional(class));
            if !twin && in_turn && self.usages.count(here.used, class) < count {
                self.consider_optional(here, class, demanded, &left);
            }
        }
        // Sort the best move last, since moves are popped from the end. Within a rank, the earliest completion is best.
        self.candidates
            .sort_unstable_by_key(|&(rank, deadline, _)| std::cmp::Reverse((rank, deadline)));
        self.moves
            .extend(self.candidates.iter().map(|&(_, _, chosen)| chosen));
        Ok(())
    }

    /// Whether the demanded call is an overwrite whose value another open call needs.
    pub(super) fn is_wanted(&mut self, here: &Configuration<B>, demanded: usize) -> bool {
        let call = self.window.call(demanded);
        let class = self.problem.call(call).class;
        let Shape::Overwrite(_) = self.problem.machine.shape(class) else {
            return false;
        };
        let next = self.problem.machine.step(here.state, class);
        self.window.kind(call) == Kind::Traceless && next.is_some_and(|next| self.wanted_now(here, next))
    }

    fn consider_slot(&mut self, here: &Configuration<B>, slot: usize, demanded: usize, left: &B) {
        let call = self.window.call(slot);
        let class = self.problem.call(call).class;
        let Some(next) = self.problem.machine.step(here.state, class) else {
            return;
        };
        let plain = self.window.kind(call) == Kind::Traceless;
        let rank = match self.problem.machine.shape(class) {
            Shape::Overwrite(_) if slot == demanded && self.is_wanted(here, demanded) => Rank::Wanted,
            _ if slot == demanded => Rank::Demanded,
            Shape::Exchange(..) => Rank::Exchange,
            Shape::Overwrite(_) if plain && next == here.state => {
                if !self.could_hide(here, slot, left) {
                    return;
                }
                Rank::Hides
            }
            Shape::Overwrite(_) if plain => match self.use_of(here, next, demanded, left) {
                Some(rank) => rank,
                None => return,
            },
            // The call is a no-op in this state, so it is already spare.
            Shape::General | Shape::Total if plain && next == here.state => return,
            // In a lost state every other open call would be spare. So this call can wait until it is demanded,
            // unless an observation needs exactly that state.
            Shape::Total if plain && self.problem.machine.is_lost(next) => {
                if !self.lets_observe(here, next) {
                    return;
                }
                Rank::Useful
            }
            _ => Rank::Useful,
        };
        let deadline = self.deadlines[call.0 as usize];
        // Try a spare call last, since it never has to take effect. Identical calls still go by deadline.
        let spared = here.spare.has(slot) && !plain;
        let order = if spared { u32::MAX } else { deadline };
        let chosen = Move::Slot(slot as u32);
        if self.window.kind(call) != Kind::Bound {
            self.effort.compared(self.tried.len());
            // Of identical calls, only the one that completes first is tried. A spare and a non-spare call do not count
            // as identical: using the spare one leaves a call that must take effect later, and using the other leaves
            // an optional one with less time. Overwrites are the exception, because each hides the other.
            let spare =
                here.spare.has(slot) && !matches!(self.problem.machine.shape(class), Shape::Overwrite(_));
            let twin = self.tried.iter_mut().find(|one| (one.0, one.1) == (class, spare));
            match twin {
                Some(&mut (.., first, _)) if first <= deadline => return,
                Some((.., first, at)) => {
                    *first = deadline;
                    self.candidates[*at] = (rank.min(self.candidates[*at].0), order, chosen);
                    return;
                }
                None => self.tried.push((class, spare, deadline, self.candidates.len())),
            }
        }
        self.candidates.push((rank, order, chosen));
    }

    fn consider_optional(&mut self, here: &Configuration<B>, class: ClassId, demanded: usize, left: &B) {
        let Some(next) = self.problem.machine.step(here.state, class) else {
            return;
        };
        let rank = match self.problem.machine.shape(class) {
            _ if next == here.state => match self.problem.machine.shape(class) {
                Shape::Overwrite(_) if self.could_hide(here, usize::MAX, left) => Rank::Hides,
                _ => return,
            },
            Shape::Total if self.problem.machine.is_lost(next) && !self.lets_observe(here, next) => return,
            Shape::General | Shape::Total => Rank::Optional,
            _ if self.use_of(here, next, demanded, left).is_none() => return,
            _ => Rank::Optional,
        };
        self.candidates.push((rank, u32::MAX, Move::Optional(class)));
    }

    /// The rank of a move to `next` if that state enables another call. The result is cached per state, because
    /// many overwrites lead to few states.
    fn use_of(&mut self, here: &Configuration<B>, next: StateId, demanded: usize, left: &B) -> Option<Rank> {
        if let Some(&(_, known)) = self.uses.iter().find(|&&(state, _)| state == next) {
            return known;
        }
        let rank = self.find_use(here, next, demanded, left);
        self.uses.push((next, rank));
        rank
    }

    fn find_use(
        &mut self,
        here: &Configuration<B>,
        next: StateId,
        demanded: usize,
        left: &B,
    ) -> Option<Rank> {
        let waiting = self.window.observations.without(&here.done);
        self.effort.add(waiting.count() + left.count());
        let mut useful = false;
        for slot in waiting.slots() {
            let class = self.problem.call(self.window.call(slot)).class;
            if self.problem.machine.step(next, class).is_some() {
                if slot == demanded {
                    return Some(Rank::Enables);
                }
                useful = true;
            }
        }
        for slot in left.slots() {
            match self.shape(slot) {
                Shape::Exchange(from, _) if from == next => {
                    if slot == demanded {
                        return Some(Rank::Enables);
                    }
                    useful = true;
                }
                Shape::Exchange(..) => {}
                Shape::Overwrite(_) if self.window.kind(self.window.call(slot)) == Kind::Traceless => {}
                Shape::Total
                    if slot != demanded && self.window.kind(self.window.call(slot)) == Kind::Traceless =>
                {
                    useful |= self.leads_on(next, self.problem.call(self.window.call(slot)).class);
                }
                _ => useful = true,
            }
        }
        if !useful {
            self.effort.add(self.window.offers());
            useful = (0..self.window.offers()).any(|place| {
                let (class, count) = self.window.offer(place);
                let enabled = match self.problem.machine.shape(class) {
                    Shape::Exchange(from, _) => from == next,
                    Shape::Total => self.leads_on(next, class),
                    Shape::General => true,
                    Shape::Overwrite(_) | Shape::Observation => false,
                };
                enabled && self.usages.count(here.used, class) < count
            });
        }
        useful.then_some(Rank::Useful)
    }
}
