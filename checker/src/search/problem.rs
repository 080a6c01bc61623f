//! A compiled subhistory, and the compiled model (`Machine`) that it is searched with.

use std::fmt::Debug;

use crate::history::OpId;

/// The number of an operation within its problem, by invocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct CallId(pub(crate) u32);

/// An operation that matters to the search, because it must or may take effect.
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
    /// It took effect between its invocation and its completion.
    Required,
    /// It may take effect at any time after its invocation, or never.
    Optional,
}

/// An invocation or completion in the checked event order.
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

/// The positions of a call's invocation and completion in the moments.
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

    /// Assigns each required call a slot, which is reused after the call completes. Returns the slot of each call and
    /// the number of slots.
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

/// A class of interchangeable operations, with the same function, argument and result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ClassId(pub(crate) u32);

/// What the searches may assume about the operations of a class. A wrong shape causes wrong verdicts.
/// [`Shape::General`] assumes nothing and is always safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Shape {
    /// Never changes the state.
    Observation,
    /// Possible in every state, and always leads to this one.
    Overwrite(StateId),
    /// Possible only in the first state, and leads to the second, which is different.
    Exchange(StateId, StateId),
    /// Possible in every state.
    Total,
    /// No assumptions.
    General,
}

/// A compiled model. `step` takes `&mut self` because states may be interned on demand.
pub(crate) trait Machine: Debug {
    /// Whether the search is worth monomorphizing for each mask width.
    const COMMON: bool = false;

    fn init(&self) -> StateId;

    /// The state after an operation of the class, or none if it is not possible.
    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId>;

    fn shape(&self, class: ClassId) -> Shape;

    /// What an observation implies about the state, if that is a simple equality or inequality.
    fn observes(&self, _observation: ClassId) -> Option<Observes> {
        None
    }

    /// Decides an append-only problem without a search, if possible.
    fn decide_growing(_problem: &Problem<Self>) -> Blocks
    where
        Self: Sized,
    {
        Blocks::NotApplicable
    }

    /// Whether this state is *lost*, which means that only an overwrite can leave it. In a lost state, exchanges and
    /// observations of a particular state are impossible, and total operations leave it unchanged.
    fn is_lost(&self, _state: StateId) -> bool {
        false
    }

    /// Whether the moments from this event on certainly cannot be linearized from this state. Returning `false` is
    /// always correct, but slower.
    fn hopeless(&self, _state: StateId, _event: usize) -> bool {
        false
    }

    /// Whether an open observation can never become possible again after this state.
    fn missed(&self, _state: StateId, _observation: ClassId) -> bool {
        false
    }

    /// The approximate size of the interned states, in bytes.
    fn bytes(&self) -> u64 {
        0
    }

    /// The work done by steps so far, in words of memory processed. Zero if a step is a table lookup.
    fn effort(&self) -> u64 {
        0
    }
}

/// The dyn-compatible subset of [`Machine`].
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

/// All models other than the register share one instance of the search, to limit code size.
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

/// The result of a polynomial-time algorithm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Blocks {
    /// A linearization.
    Legal(Vec<CallId>),
    /// There is no linearization.
    Illegal,
    /// The algorithm cannot decide: a value is written more than once, or failed cas operations need a search.
    NotApplicable,
}

/// What an observation implies about the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Observes {
    /// The state is this one.
    Is(StateId),
    /// The state is not this one.
    IsNot(StateId),
}
