//! Tracks which operations can still produce each state, and which need it.
//!
//! An operation can never succeed if it needs a state that no open operation can still produce, nor any operation
//! invoked before it completes. Detecting this when the last producer is used up, instead of at the completion,
//! saves the search in between.

use super::mask::Mask;
use crate::search::problem::{ClassId, Machine, Moment, Need, Observes, Problem, Shape, StateId};

/// The producers and consumers of each state, for a problem with few states.
///
/// Invariant: `makers` and `needers` contain only open calls, in step with the masks of the owning window.
#[derive(Debug)]
pub(crate) struct Supply<B> {
    /// The index of each state in `values`.
    places: Vec<u8>,
    values: Vec<Value<B>>,
    /// For each class, the indexes of the state that it produces and the state that it needs.
    classes: Vec<(Option<u8>, Option<u8>)>,
}

/// The supply and demand of one state.
#[derive(Debug)]
pub(crate) struct Value<B> {
    pub(crate) state: StateId,
    /// The open calls that produce this state.
    pub(crate) makers: B,
    /// The open calls that are possible only in this state.
    pub(crate) needers: B,
    /// The `needers` that also change the state.
    pub(crate) takers: B,
    /// The invocation positions of all calls that produce this state.
    made: Vec<u32>,
    /// The number of entries of `made` that the window has passed.
    past: usize,
    /// The classes that produce this state and have an indeterminate operation.
    pub(crate) optional: Vec<ClassId>,
}

/// The maximum number of states. With more, supply is not tracked.
const MOST: usize = 64;
/// Supply is also not tracked if a state id reaches this value.
const HIGHEST: usize = 1 << 12;
const NONE: u8 = u8::MAX;

impl<B: Mask> Supply<B> {
    /// Returns `None` if there are too many states, or if some class has no fixed source and target state.
    pub(crate) fn new<M: Machine>(problem: &Problem<M>, slots: usize) -> Option<Supply<B>> {
        let mut supply = Supply {
            places: Vec::new(),
            values: Vec::new(),
            classes: Vec::new(),
        };
        for call in &problem.calls {
            let class = call.class.0 as usize;
            if class < supply.classes.len() {
                continue;
            }
            // Classes are numbered in order of first appearance.
            if class != supply.classes.len() {
                return None;
            }
            let (makes, needs) = match problem.machine.shape(call.class) {
                Shape::Overwrite(to) => (Some(to), None),
                Shape::Exchange(from, to) => (Some(to), Some(from)),
                Shape::Observation => match problem.machine.observes(call.class)? {
                    Observes::Is(value) => (None, Some(value)),
                    Observes::IsNot(_) => (None, None),
                },
                Shape::Total | Shape::General => return None,
            };
            let makes = match makes {
                Some(state) => Some(supply.add(state, slots)?),
                None => None,
            };
            let needs = match needs {
                Some(state) => Some(supply.add(state, slots)?),
                None => None,
            };
            supply.classes.push((makes, needs));
        }
        for (at, moment) in problem.moments.iter().enumerate() {
            let Moment::Invoked(call) = moment.moment() else {
                continue;
            };
            let call = problem.call(call);
            let Some(place) = supply.classes[call.class.0 as usize].0 else {
                continue;
            };
            let value = &mut supply.values[usize::from(place)];
            value.made.push(at as u32);
            if call.need == Need::Optional && !value.optional.contains(&call.class) {
                value.optional.push(call.class);
            }
        }
        Some(supply)
    }

    fn add(&mut self, state: StateId, slots: usize) -> Option<u8> {
        let number = state.0 as usize;
        if number >= HIGHEST {
            return None;
        }
        if number >= self.places.len() {
            self.places.resize(number + 1, NONE);
        }
        if self.places[number] == NONE {
            if self.values.len() == MOST {
                return None;
            }
            self.places[number] = self.values.len() as u8;
            self.values.push(Value {
                state,
                makers: B::none(slots),
                needers: B::none(slots),
                takers: B::none(slots),
                made: Vec::new(),
                past: 0,
                optional: Vec::new(),
            });
        }
        Some(self.places[number])
    }

    pub(crate) fn values(&self) -> &[Value<B>] {
        &self.values
    }

    /// The index of the state that operations of a class need.
    pub(crate) fn needed_by(&self, class: ClassId) -> Option<usize> {
        self.classes[class.0 as usize].1.map(usize::from)
    }

    /// Records that the window passed an invocation.
    pub(crate) fn invoked(&mut self, class: ClassId) {
        if let Some(place) = self.classes[class.0 as usize].0 {
            self.values[usize::from(place)].past += 1;
        }
    }

    /// Records that the window moved back over an invocation.
    pub(crate) fn not_invoked(&mut self, class: ClassId) {
        if let Some(place) = self.classes[class.0 as usize].0 {
            self.values[usize::from(place)].past -= 1;
        }
    }

    pub(crate) fn open(&mut self, class: ClassId, slot: usize) {
        let (makes, needs) = self.classes[class.0 as usize];
        if let Some(place) = makes {
            self.values[usize::from(place)].makers.put(slot);
        }
        if let Some(place) = needs {
            self.values[usize::from(place)].needers.put(slot);
            if makes.is_some() {
                self.values[usize::from(place)].takers.put(slot);
            }
        }
    }

    pub(crate) fn close(&mut self, class: ClassId, slot: usize) {
        let (makes, needs) = self.classes[class.0 as usize];
        if let Some(place) = makes {
            self.values[usize::from(place)].makers.take(slot);
        }
        if let Some(place) = needs {
            self.values[usize::from(place)].needers.take(slot);
            self.values[usize::from(place)].takers.take(slot);
        }
    }
}

impl<B> Value<B> {
    /// Whether a call that produces this state has been invoked.
    pub(crate) fn was_made(&self) -> bool {
        self.past > 0
    }

    /// The number of producers of this state that are invoked between now and `moment`, capped at `most`.
    pub(crate) fn made_before(&self, moment: u32, most: usize) -> usize {
        let coming = self.made[self.past..].iter().take(most);
        coming.take_while(|&&made| made < moment).count()
    }
}
