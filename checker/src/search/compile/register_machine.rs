//! The compiled register model.

mod append_only;

use super::text::{Beginnings, Growth, Piece, TextHash, Texts};
use crate::FxIndexSet;
use crate::model::is_at;
use crate::search::problem::{Blocks, ClassId, Machine, Observes, Problem, Shape, StateId};

/// The effect of the operations of a class. A state is a value, or a value and a revision if revisions are tracked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Effect {
    /// Observes this value.
    Reads(StateId),
    /// Observes that the register does not hold this value.
    Differs(StateId),
    /// An impossible result: a mismatch that found the expected value.
    Impossible,
    /// Writes this value.
    Writes(StateId),
    /// Replaces the first value with the second.
    Exchanges(StateId, StateId),
    /// Appends the piece with this index.
    Appends(u32),
    /// An effect with revisions, as an index into `versioned`.
    Versioned(u32),
}

/// An effect with revisions. It is stored separately to keep [`Effect`] small, since few histories have revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Versioned {
    /// Writes this value, with the reported revision if any.
    Writes(StateId, Option<i64>),
    /// Writes `to` at revision `reported_rev`, if the value is `from` and the revision is `asked` (each only if given).
    Exchanges {
        from: Option<StateId>,
        asked: Option<i64>,
        to: StateId,
        reported_rev: Option<i64>,
    },
    /// A failed cas: the revision is not `asked`, or the value is not `from` (if given). The value is `current`, if
    /// reported.
    Differs {
        from: Option<StateId>,
        asked: i64,
        current: Option<StateId>,
    },
    /// Appends a piece, with the reported revision if any.
    Appends { piece: u32, reported_rev: Option<i64> },
}

/// The register of one subhistory.
#[derive(Debug)]
pub(crate) struct RegisterMachine {
    pub(super) effects: Vec<Effect>,
    pub(super) versioned: FxIndexSet<Versioned>,
    pub(super) init: StateId,
    pub(super) pieces: Vec<Piece>,
    pub(super) texts: Texts,
    /// The next state id for a value that only an append produces.
    pub(super) next_value: u32,
    pub(super) beginnings: Beginnings,
    pub(super) growth: Option<Growth>,
    pub(super) revisions: Option<Revisions>,
    /// The longest string read, if the key is append-only.
    pub(super) longest: Option<Box<str>>,
}

/// The effect of an operation on an append-only string.
pub(crate) enum Grown {
    Read(StateId, TextHash),
    Append(TextHash),
    Otherwise,
}

/// The single state for all strings that are not a prefix of any observed string.
const LOST: StateId = StateId(u32::MAX);

/// Interns (value, revision) pairs as states.
pub(super) type Revisions = FxIndexSet<(StateId, Option<i64>)>;

impl Machine for RegisterMachine {
    const COMMON: bool = true;

    fn init(&self) -> StateId {
        self.init
    }

    #[inline]
    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId> {
        if self.revisions.is_some() {
            return self.step_with_revision(state, class);
        }
        match self.effects[class.0 as usize] {
            Effect::Reads(value) => (state == value).then_some(state),
            Effect::Differs(value) => (state != value).then_some(state),
            Effect::Writes(value) => Some(value),
            Effect::Exchanges(from, to) => (state == from).then_some(to),
            Effect::Appends(piece) => Some(self.append(state, piece)),
            Effect::Impossible => None,
            Effect::Versioned(_) => unreachable!("revisions are known where one is asked for"),
        }
    }

    #[inline]
    fn shape(&self, class: ClassId) -> Shape {
        match self.effects[class.0 as usize] {
            Effect::Reads(_) | Effect::Differs(_) | Effect::Impossible => Shape::Observation,
            Effect::Exchanges(from, to) => Shape::Exchange(from, to),
            Effect::Writes(to) => Shape::Overwrite(to),
            Effect::Appends(_) => Shape::Total,
            Effect::Versioned(place) => match self.versioned[place as usize] {
                Versioned::Differs { .. } => Shape::Observation,
                Versioned::Appends { .. } => Shape::Total,
                Versioned::Writes(..) | Versioned::Exchanges { .. } => Shape::General,
            },
        }
    }

    fn decide_growing(problem: &Problem<RegisterMachine>) -> Blocks {
        append_only::decide(problem)
    }

    fn observes(&self, observation: ClassId) -> Option<Observes> {
        match self.effects[observation.0 as usize] {
            Effect::Reads(value) => Some(Observes::Is(value)),
            Effect::Differs(value) => Some(Observes::IsNot(value)),
            _ => None,
        }
    }

    fn is_lost(&self, state: StateId) -> bool {
        state == LOST && self.revisions.is_none()
    }

    fn hopeless(&self, state: StateId, moment: usize) -> bool {
        let Some(growth) = &self.growth else { return false };
        let shortest = growth.shortest.get(moment).copied().unwrap_or(u64::MAX);
        shortest
            < if state == LOST {
                u64::MAX
            } else {
                self.text(state).length()
            }
    }

    fn missed(&self, state: StateId, observation: ClassId) -> bool {
        match (&self.growth, self.effects[observation.0 as usize]) {
            (Some(_), Effect::Reads(value)) => {
                state == LOST || self.text(value).length() < self.text(state).length()
            }
            _ => false,
        }
    }
}

impl RegisterMachine {
    /// The longest string read, if the key is append-only.
    pub(crate) fn longest(&self) -> Option<&str> {
        self.longest.as_deref()
    }

    /// The hash of the initial string.
    pub(crate) fn begins_with(&self) -> TextHash {
        self.text(self.init)
    }

    pub(crate) fn is_init(&self, state: StateId) -> bool {
        state == self.init
    }

    /// Whether appending can lead to this state.
    pub(crate) fn is_text(&self, state: StateId) -> bool {
        let hash = self.texts.hash(state);
        hash.is_some_and(|hash| self.texts.state(hash) == Some(state))
    }

    pub(crate) fn grown(&self, class: ClassId) -> Grown {
        match self.effects[class.0 as usize] {
            Effect::Reads(state) => Grown::Read(state, self.text(state)),
            Effect::Appends(piece) => Grown::Append(self.pieces[piece as usize].hash()),
            _ => Grown::Otherwise,
        }
    }

    fn text(&self, state: StateId) -> TextHash {
        self.texts.hash(state).unwrap_or(TextHash::EMPTY)
    }

    fn append(&mut self, state: StateId, piece: u32) -> StateId {
        if state == LOST {
            return LOST;
        }
        let hash = self.text(state).append(&self.pieces[piece as usize]);
        if !self.beginnings.contain(hash) {
            return LOST;
        }
        if let Some(known) = self.texts.state(hash) {
            return known;
        }
        let number = StateId(self.next_value);
        self.next_value += 1;
        self.texts.insert(hash, number);
        number
    }

    fn step_with_revision(&mut self, state: StateId, class: ClassId) -> Option<StateId> {
        let (value, rev) = self.revisions.as_ref().expect("asked by the caller")[state.0 as usize];
        let (value, rev) = match self.effects[class.0 as usize] {
            Effect::Reads(seen) => (value == seen).then_some((value, rev))?,
            Effect::Differs(expected) => (value != expected).then_some((value, rev))?,
            Effect::Impossible => return None,
            effect @ (Effect::Writes(_) | Effect::Exchanges(..) | Effect::Appends(_)) => {
                unreachable!("where revisions are known {effect:?} has one")
            }
            Effect::Versioned(place) => match self.versioned[place as usize] {
                Versioned::Writes(to, reported_rev) => (to, reported_rev),
                Versioned::Exchanges {
                    from,
                    asked,
                    to,
                    reported_rev,
                } => {
                    let other_rev = asked.is_some_and(|asked| is_at(rev, asked) == Some(false));
                    let wrong = from.is_some_and(|from| from != value) || other_rev;
                    (!wrong).then_some((to, reported_rev))?
                }
                Versioned::Differs { from, asked, current } => {
                    let right = from.is_none_or(|from| from == value) && is_at(rev, asked) == Some(true);
                    let current_matches = current.is_none_or(|current| current == value);
                    (!right && current_matches).then_some((value, rev))?
                }
                Versioned::Appends { piece, reported_rev } => (self.append(value, piece), reported_rev),
            },
        };
        let revisions = self.revisions.as_mut().expect("asked by the caller");
        Some(StateId(revisions.insert_full((value, rev)).0 as u32))
    }
}
