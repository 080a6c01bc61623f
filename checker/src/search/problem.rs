//! A compiled subhistory, and the compiled model (`Machine`) that it is searched with.

use std::fmt::Debug;

use crate::history::OpId;

/// The number of an operation within its problem, by invocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct CallId(pub(crate) u32);

/// An operation that counts: it must take effect, or may.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(crate) op: OpId,
    pub(crate) class: ClassId,
    pub(crate) need: Need,
    /// The operation of the same process that completed in the same instant, before this one was invoked.
    pub(crate) after: Option<CallId>,
}

/// Whether an operation must have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Between its invocation and its completion.
    Required,
    /// At any time from its invocation on, or never.
    Optional,
}

/// Something that happens in the order that decides verdicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    Invoked(CallId),
    Completed(CallId),
}

/// A moment in four bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Packed(u32);

impl Packed {
    pub(crate) fn invoked(call: CallId) -> Packed {
        Packed(call.0 << 1)
    }

    pub(crate) fn completed(call: CallId) -> Packed {
        Packed(call.0 << 1 | 1)
    }

    #[inline]
    pub(crate) fn moment(self) -> Moment {
        let call = CallId(self.0 >> 1);
        if self.0 & 1 == 0 {
            Moment::Invoked(call)
        } else {
            Moment::Completed(call)
        }
    }
}

/// When a call was invoked and completed: places of the moments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) invoked: u32,
    /// [`NEVER`] if its outcome is unknown.
    pub(crate) completed: u32,
}

/// Later than every moment.
pub(crate) const NEVER: u32 = u32::MAX;

/// One subhistory compiled for a model.
///
/// Invariants: every call is invoked once, before it completes; a call completes exactly if it is required;
/// observations are never optional (they would say nothing).
#[derive(Debug)]
pub(crate) struct Problem<M> {
    pub(crate) machine: M,
    pub(crate) calls: Vec<Call>,
    pub(crate) moments: Vec<Packed>,
}

impl<M: Machine> Problem<M> {
    #[inline]
    pub(crate) fn call(&self, call: CallId) -> &Call {
        &self.calls[call.0 as usize]
    }

    /// When each call was invoked and completed.
    pub(crate) fn spans(&self) -> Vec<Span> {
        // Calls are numbered by their invocations.
        let mut spans = Vec::with_capacity(self.calls.len());
        for (at, moment) in self.moments.iter().enumerate() {
            match moment.moment() {
                Moment::Invoked(_) => spans.push(Span {
                    invoked: at as u32,
                    completed: NEVER,
                }),
                Moment::Completed(call) => spans[call.0 as usize].completed = at as u32,
            }
        }
        debug_assert_eq!(spans.len(), self.calls.len(), "every call is invoked once");
        spans
    }

    /// Slots for the required calls, reused as calls complete, and how many there are.
    pub(crate) fn slots(&self) -> (Vec<u32>, usize) {
        let mut slots = vec![u32::MAX; self.calls.len()];
        let (mut free, mut count) = (Vec::new(), 0);
        for moment in &self.moments {
            match moment.moment() {
                Moment::Invoked(call) if self.call(call).need == Need::Required => {
                    slots[call.0 as usize] = free.pop().unwrap_or_else(|| {
                        count += 1;
                        count - 1
                    });
                }
                Moment::Invoked(_) => {}
                Moment::Completed(call) => free.push(slots[call.0 as usize]),
            }
        }
        (slots, count as usize)
    }
}

/// A state of the model, numbered within one subhistory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct StateId(pub(crate) u32);

/// Operations that do the same: the same function, argument and result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ClassId(pub(crate) u32);

/// What the engines may assume about the operations of a class. Wrong assumptions give wrong verdicts; when in
/// doubt, [`Shape::General`] assumes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Shape {
    /// Changes no state whatever, in whatever state it is possible.
    Observation,
    /// Possible in every state, and leads to this one from all.
    Overwrite(StateId),
    /// Possible only in the first state, and leads from it to the second, another one.
    Exchange(StateId, StateId),
    /// Possible in every state.
    Total,
    /// Anything.
    General,
}

/// A compiled model. Takes `&mut self` where states are numbered as they are met.
pub(crate) trait Machine: Debug {
    /// Whether searches are worth a version for every width of concurrency.
    const COMMON: bool = false;

    fn init(&self) -> StateId;

    /// The state after an operation of the class, or none if it is not possible.
    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId>;

    fn shape(&self, class: ClassId) -> Shape;

    /// What an observation says, where that is simple.
    fn observes(&self, _observation: ClassId) -> Option<Observes> {
        None
    }

    /// Decides a problem in which a state only grows, where that is simple.
    fn decide_growing(_problem: &Problem<Self>) -> Blocks
    where
        Self: Sized,
    {
        Blocks::NotApplicable
    }

    /// Whether this state can only be left by an overwrite: observations that need a state are impossible in it,
    /// exchanges too, and operations possible in every state stay in it.
    fn is_lost(&self, _state: StateId) -> bool {
        false
    }

    /// Whether a configuration that is in this state with everything before this event explained can certainly
    /// not explain the rest. `false` is always right, and slower.
    fn hopeless(&self, _state: StateId, _event: usize) -> bool {
        false
    }

    /// Whether an observation that is open will never be possible again once this state was reached.
    fn missed(&self, _state: StateId, _observation: ClassId) -> bool {
        false
    }

    /// About how many bytes the states take that were met.
    fn bytes(&self) -> u64 {
        0
    }

    /// What the steps have taken so far, in words of memory gone through; nothing where a step is a look-up.
    fn effort(&self) -> u64 {
        0
    }
}

/// A machine behind a pointer, which has no constants of its own.
pub(crate) trait DynMachine: Debug {
    /// See [`Machine::init`].
    fn dyn_init(&self) -> StateId;
    /// See [`Machine::step`].
    fn dyn_step(&mut self, state: StateId, class: ClassId) -> Option<StateId>;
    /// See [`Machine::shape`].
    fn dyn_shape(&self, class: ClassId) -> Shape;
    /// See [`Machine::bytes`].
    fn dyn_bytes(&self) -> u64;
    /// See [`Machine::effort`].
    fn dyn_effort(&self) -> u64;
}

/// Models other than the register share one engine: there are many of them.
impl Machine for Box<dyn DynMachine + '_> {
    fn init(&self) -> StateId {
        self.as_ref().dyn_init()
    }

    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId> {
        self.as_mut().dyn_step(state, class)
    }

    fn shape(&self, class: ClassId) -> Shape {
        self.as_ref().dyn_shape(class)
    }

    fn bytes(&self) -> u64 {
        self.as_ref().dyn_bytes()
    }

    fn effort(&self) -> u64 {
        self.as_ref().dyn_effort()
    }
}

/// What the polynomial path found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Blocks {
    /// This order explains everything.
    Legal(Vec<CallId>),
    /// Nothing does.
    Illegal,
    /// Values are not written once each, or failed cas need a search.
    NotApplicable,
}

/// What an observation says of the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Observes {
    /// It is this one.
    Is(StateId),
    /// It is any but this one.
    IsNot(StateId),
}
