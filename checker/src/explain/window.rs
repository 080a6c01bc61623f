//! Locates the window of a history that contains its violation.
//!
//! The search can prove that a range of events is not linearizable, whatever came before it. Earlier operations
//! then hardly matter, and the cost of the proof depends only on the length of that range.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::history::{History, Moments, OpId};
use crate::search::{
    CallId, ClassId, Compile, MOMENTS_PER_MOVE, Machine, Meter, Moment, Need, PLENTY, Problem, Shape, refute,
};

/// A suffix of a subhistory that is not linearizable from any starting state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// The position of its first event in the history.
    from: u32,
}

/// The maximum number of configurations that a proof may try at one completion.
const TRIES: usize = 4096;
/// The minimum window length, in events.
const SHORTEST: usize = 8;

impl Window {
    /// Doubles the window until it proves `moments` invalid. `None` if no window does, which is inconclusive.
    pub(crate) fn find<D: Compile>(
        history: &History,
        domain: &D,
        moments: &Moments<'_>,
        meter: &mut Meter<'_>,
    ) -> Option<Window> {
        if !prepare(moments, meter) {
            return None;
        }
        let mut problem = domain.compile(history, moments);
        let end = problem.moments.len();
        let mut length = problem.slots().1.max(SHORTEST);
        while length < end {
            let from = end - length;
            if refute(&mut problem, from, TRIES, meter).ok()?.is_some() {
                let from = place(history, &problem, from);
                return Some(Window { from });
            }
            length *= 2;
        }
        None
    }

    /// Whether this window also proves these `moments` invalid.
    pub(crate) fn shows<D: Compile>(
        self,
        history: &History,
        domain: &D,
        moments: &Moments<'_>,
        meter: &mut Meter<'_>,
    ) -> bool {
        if !prepare(moments, meter) {
            return false;
        }
        let mut problem = domain.compile(history, moments);
        let mut places = 0..problem.moments.len();
        // Events are sorted by position.
        let from = places.find(|&at| place(history, &problem, at) >= self.from);
        let Some(from) = from else { return false };
        matches!(refute(&mut problem, from, TRIES, meter), Ok(Some(_)))
    }

    /// The part of `moments` that the window's proof depends on.
    ///
    /// Operations before the window affect the proof only through the possible states, the open operations, and the
    /// number of indeterminate operations in each class (same function, argument and result). That number matters
    /// only up to a cap: as many as can be open at once, or as many as the search counts, whichever is larger. So a
    /// few operations of each class can represent them all.
    pub(crate) fn ground<D: Compile>(self, history: &History, domain: &D, moments: &Moments<'_>) -> Ground {
        let problem = domain.compile(history, moments);
        let most = problem.slots().1.max(PLENTY as usize);
        let (mut groups, mut before): (Vec<Group>, Vec<Group>) = (Vec::new(), Vec::new());
        let mut group_of: FxHashMap<ClassId, usize> = FxHashMap::default();
        for moment in problem.moments.iter().rev() {
            let Moment::Completed(call) = moment.moment() else {
                continue;
            };
            let call = problem.call(call);
            debug_assert_eq!(call.need, Need::Required, "only those complete");
            if history.operation(call.op).end() >= self.from {
                groups.push(Group {
                    all: vec![call.op],
                    some: vec![call.op],
                });
            } else if problem.machine.shape(call.class) != Shape::Observation {
                let group = *group_of.entry(call.class).or_insert_with(|| {
                    before.push(Group::default());
                    before.len() - 1
                });
                before[group].all.push(call.op);
            }
        }
        for group in &mut before {
            // Keep the earliest operations of each class (the list is latest first), because they can explain the
            // most other operations.
            let surplus = group.all.len().saturating_sub(most);
            group.some = group.all[surplus..].to_vec();
        }
        groups.append(&mut before);
        let mut needed: FxHashSet<OpId> = groups.iter().flat_map(|group| &group.some).copied().collect();
        let mut unknown: FxHashMap<ClassId, usize> = FxHashMap::default();
        for call in problem.calls.iter().filter(|call| call.need == Need::Optional) {
            let count = unknown.entry(call.class).or_default();
            *count += 1;
            if *count <= most || history.operation(call.op).start() >= self.from {
                needed.insert(call.op);
            }
        }
        // With equal timestamps, one operation's order may depend on another, so keep all events.
        let all = moments.has_ties();
        let kept = moments.packed().iter().copied();
        Ground {
            moments: kept
                .filter(|moment| all || needed.contains(&OpId(moment >> 1)))
                .collect(),
            groups,
        }
    }
}

/// The operations that a reduction must consider, and the events needed to check them.
pub(crate) struct Ground {
    /// The events, packed as in [`Moments`].
    pub(crate) moments: Vec<u32>,
    /// One group per operation that completes in the window, latest first, then one per class of earlier operations.
    pub(crate) groups: Vec<Group>,
}

/// Operations that are kept or weakened together.
#[derive(Default)]
pub(crate) struct Group {
    pub(crate) all: Vec<OpId>,
    /// The operations that represent `all` during reduction. There are enough of them that the others make no
    /// difference.
    pub(crate) some: Vec<OpId>,
}

/// Charges the meter for compiling `moments`. Returns whether the budget allows it.
fn prepare(moments: &Moments<'_>, meter: &mut Meter<'_>) -> bool {
    meter.prepare(moments.packed().len() as u64 / MOMENTS_PER_MOVE)
}

/// The position of an event in the history.
fn place<M: Machine>(history: &History, problem: &Problem<M>, at: usize) -> u32 {
    let record = |call: CallId| history.operation(problem.call(call).op).record();
    match problem.moments[at].moment() {
        Moment::Invoked(call) => record(call).invoked,
        Moment::Completed(call) => record(call).completed,
    }
}
