//! A plain search over a few operations, for proofs.
//!
//! The search goes through the events and keeps every possible configuration: a state, and the open
//! operations that have taken effect. At a completion, it drops the configurations in which that operation
//! has not taken effect. If none remains, the operations are invalid. It shares only the model with the
//! optimized search, so it is slow and has a step limit.
//!
//! Each indeterminate operation may be used once after its invocation, and counting those uses is what makes
//! the search large. So easier variants are tried first. A history that is invalid even with unlimited uses
//! is invalid, and one that is valid with only a few uses is valid.

use std::cell::LazyCell;
use std::collections::VecDeque;

use hashbrown::HashMap;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use crate::history::{Moments, OpId, Value};
use crate::model::{Domain, Effect, Invocation, Model, Observed, needed};

/// The result of the reference search.
#[derive(Clone, Debug)]
pub(crate) enum Ruling<S> {
    /// A valid order exists.
    Legal,
    /// No valid order exists.
    Illegal(Standstill<S>),
    /// The step limit was reached.
    TooLarge,
}

/// The configurations just before a completion that none of them could explain.
#[derive(Clone, Debug)]
pub(crate) struct Standstill<S> {
    /// The operation that completed.
    pub(crate) demanded: OpId,
    /// Operations that had been invoked by then and must take effect.
    pub(crate) open: Vec<OpId>,
    /// Each state, with those of the open operations that had taken effect in it.
    pub(crate) configurations: Vec<(S, Vec<OpId>)>,
}

/// Placeholder for the values that indeterminate operations may have written and no operation saw or
/// expected. Such values are interchangeable.
pub(crate) const UNSEEN: &str = "one that none of these operations saw";

/// Checks `moments`, allowing each variant of the search at most `steps` steps of the model.
pub(crate) fn reference_search<D: Domain>(
    domain: &D,
    moments: &Moments<'_>,
    steps: u64,
) -> Ruling<StateOf<D>> {
    let case = Case::new(domain, moments);
    // Lower the step limit where steps are expensive. With drains, each step scans the drains' pieces. With grow-only
    // states, each step scans all read results.
    let drained = case
        .pieces
        .windows(2)
        .filter(|pair| pair[0].op == pair[1].op)
        .count() as u64;
    let read: u64 = case
        .pieces
        .iter()
        .filter(|_| case.grows)
        .map(|piece| piece.call.length())
        .sum();
    let steps = steps / (1 + drained / 8 + read / 64);
    for uses in [Uses::Few(1), Uses::Any, Uses::Near, Uses::Few(3), Uses::Counted] {
        // Skip the variants with unlimited uses unless the states are bounded. A queue, for example, would grow
        // forever.
        let bounded = domain.compares_values() || case.grows;
        if matches!(uses, Uses::Any | Uses::Near) && !bounded {
            continue;
        }
        match (uses, case.rule(uses, &mut { steps })) {
            (Uses::Any | Uses::Near | Uses::Counted, ruling @ Ruling::Illegal(_))
            | (Uses::Few(_) | Uses::Counted, ruling @ Ruling::Legal) => return ruling,
            _ => {}
        }
    }
    Ruling::TooLarge
}

/// Maximum number of uncounted uses between two events. More suggests a queue that grows forever, so the
/// variant is abandoned in favour of one that counts.
const MOST_UNCOUNTED: usize = 64;

/// How often operations of unknown outcome may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Uses {
    /// Unlimited uses: an over-approximation.
    Any,
    /// Exact counts for the operations that write an observed value, and unlimited uses of the rest.
    Near,
    /// At most this many uses in total: an under-approximation.
    Few(usize),
    /// Exact counts: each operation at most once.
    Counted,
}

type StateOf<D> = <<D as Domain>::Rules as Model>::State;

/// Events prepared for the search.
struct Case<'a, D> {
    domain: &'a D,
    unseen: Unseen,
    pieces: Vec<Piece>,
    /// Indeterminate operations, grouped by equal effect.
    classes: Vec<Class>,
    moments: Vec<Moment>,
    /// Whether every operation only adds to the state.
    grows: bool,
}

/// An operation that must take effect.
struct Piece {
    op: OpId,
    call: Invocation,
    /// The piece that must come before this one: the previous step of its drain, or the operation that its process
    /// completed in the instant of its invocation.
    after: Option<usize>,
}

struct Class {
    call: Invocation,
    after: Option<usize>,
    /// Whether it writes a value that a required operation saw.
    near: bool,
}

#[derive(Clone, Copy)]
enum Moment {
    Invoked(usize),
    Offered(usize),
    Completed(usize),
}

/// A state of the search.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Configuration<S> {
    state: S,
    /// The open operations that have taken effect, sorted.
    taken: Vec<usize>,
    /// The classes used, sorted, with one entry per use. Writes of unseen values are excluded.
    used: Vec<usize>,
}

/// Configurations in the order found, each with its number of writes of unseen values.
struct Found<S> {
    order: Vec<Configuration<S>>,
    unseen: HashMap<Configuration<S>, usize, FxBuildHasher>,
}

impl<'a, D: Domain> Case<'a, D> {
    fn new(domain: &'a D, moments: &Moments<'_>) -> Case<'a, D> {
        let mut case = Case {
            domain,
            unseen: Unseen::among(domain, moments),
            pieces: Vec::new(),
            classes: Vec::new(),
            moments: Vec::new(),
            grows: true,
        };
        // The first and the last piece of each operation.
        let mut ops: FxHashMap<OpId, (usize, usize)> = FxHashMap::default();
        let mut classes: HashMap<(Invocation, Option<usize>), usize, FxBuildHasher> =
            HashMap::with_hasher(FxBuildHasher);
        let needed = LazyCell::new(|| needed(domain, moments));
        for (op, completes) in moments.iter() {
            if completes {
                if let Some(&(first, last)) = ops.get(&op) {
                    case.moments.extend((first..=last).map(Moment::Completed));
                }
                continue;
            }
            let Ok(Some(call)) = domain.call(moments.operation(op), moments.is_complete(op)) else {
                continue;
            };
            let call = case.unseen.replaced(call);
            case.grows &= domain.rules().only_grows(&call);
            let offers = domain
                .rules()
                .offers(&call)
                .filter(|_| call.result == Observed::Unknown);
            if offers.is_some_and(|offers| !offers.iter().any(|value| needed.contains(value))) {
                continue;
            }
            let mut after = moments.after(op, |before| ops.get(&before).map(|&(_, last)| last));
            let first = case.pieces.len();
            for call in domain.steps(call, moments) {
                if call.result == Observed::Unknown {
                    let class = *classes.entry((call, after)).or_insert_with_key(|(call, after)| {
                        case.classes.push(Class {
                            call: call.clone(),
                            after: *after,
                            near: false,
                        });
                        case.classes.len() - 1
                    });
                    case.moments.push(Moment::Offered(class));
                } else {
                    let piece = case.pieces.len();
                    ops.insert(op, (first, piece));
                    case.moments.push(Moment::Invoked(piece));
                    case.pieces.push(Piece { op, call, after });
                    after = Some(piece);
                }
            }
        }
        let effect = |call: &Invocation| Effect::of(domain.name(), call);
        let seen: FxHashSet<Value> = case
            .pieces
            .iter()
            .filter_map(|piece| effect(&piece.call).saw)
            .collect();
        for class in &mut case.classes {
            class.near = effect(&class.call).made.is_some_and(|made| seen.contains(&made));
        }
        case
    }

    fn rule(&self, uses: Uses, steps: &mut u64) -> Ruling<StateOf<D>> {
        let mut now = Found::new();
        now.add(
            Configuration {
                state: self.domain.rules().init(),
                taken: Vec::new(),
                used: Vec::new(),
            },
            0,
        );
        let mut open: Vec<usize> = Vec::new();
        // The operations that have not completed, including those not yet invoked.
        let mut pending: Vec<usize> = (0..self.pieces.len()).collect();
        let mut offered = vec![0usize; self.classes.len()];
        for moment in &self.moments {
            match *moment {
                Moment::Invoked(piece) => open.push(piece),
                Moment::Offered(class) => offered[class] += 1,
                Moment::Completed(piece) => {
                    if !self.close(&mut now, &open, &pending, &offered, uses, steps) {
                        return Ruling::TooLarge;
                    }
                    let before = std::mem::replace(&mut now, Found::new());
                    for configuration in &before.order {
                        if let Ok(at) = configuration.taken.binary_search(&piece) {
                            let mut rest = configuration.clone();
                            rest.taken.remove(at);
                            now.add(rest, before.unseen[configuration]);
                        }
                    }
                    if now.order.is_empty() {
                        return Ruling::Illegal(self.standstill(piece, &open, before.order));
                    }
                    open.retain(|&other| other != piece);
                    pending.retain(|&other| other != piece);
                }
            }
        }
        Ruling::Legal
    }

    /// Adds every configuration reachable before the next event. Returns `false` if a limit is reached.
    fn close(
        &self,
        found: &mut Found<StateOf<D>>,
        open: &[usize],
        pending: &[usize],
        offered: &[usize],
        uses: Uses,
        steps: &mut u64,
    ) -> bool {
        // Each entry records its number of uncounted uses, so that growing states cannot grow forever.
        let begun = found.order.iter().map(|configuration| (configuration.clone(), 0));
        let mut queue: VecDeque<(Configuration<StateOf<D>>, usize)> = begun.collect();
        while let Some((configuration, uncounted)) = queue.pop_front() {
            let unseen = found.unseen[&configuration];
            let passed = |after: Option<usize>| {
                after.is_none_or(|before| {
                    !open.contains(&before) || configuration.taken.binary_search(&before).is_ok()
                })
            };
            for &piece in open {
                let Err(at) = configuration.taken.binary_search(&piece) else {
                    continue;
                };
                if !passed(self.pieces[piece].after) {
                    continue;
                }
                if *steps == 0 {
                    return false;
                }
                *steps -= 1;
                if let Some(state) = self.step(&configuration.state, &self.pieces[piece].call) {
                    let mut next = configuration.clone();
                    next.state = state;
                    next.taken.insert(at, piece);
                    if !self.hopeless(&next, pending) && found.add(next.clone(), unseen) {
                        queue.push_back((next, uncounted));
                    }
                }
            }
            if matches!(uses, Uses::Few(most) if unseen + configuration.used.len() >= most) {
                continue;
            }
            for (class, what) in self
                .classes
                .iter()
                .enumerate()
                .filter(|&(class, _)| offered[class] > 0)
            {
                let free = is_unseen(&what.call);
                let used = match free {
                    true => unseen,
                    false => configuration.used.iter().filter(|&&used| used == class).count(),
                };
                let counted = match uses {
                    Uses::Any => false,
                    Uses::Near => what.near,
                    Uses::Few(_) | Uses::Counted => true,
                };
                if counted && used >= offered[class] {
                    continue;
                }
                if !passed(what.after) {
                    continue;
                }
                if *steps == 0 {
                    return false;
                }
                *steps -= 1;
                let next = self.step(&configuration.state, &what.call);
                if let Some(state) = next.filter(|state| *state != configuration.state) {
                    let mut next = configuration.clone();
                    next.state = state;
                    let mut now_unseen = unseen;
                    match (counted, free) {
                        (false, _) => {}
                        (true, true) => now_unseen += 1,
                        (true, false) => {
                            let at = next.used.partition_point(|&used| used <= class);
                            next.used.insert(at, class);
                        }
                    }
                    let uncounted = uncounted + usize::from(!counted);
                    if uncounted > MOST_UNCOUNTED {
                        return false;
                    }
                    if !self.hopeless(&next, pending) && found.add(next.clone(), now_unseen) {
                        queue.push_back((next, uncounted));
                    }
                }
            }
        }
        true
    }

    /// Whether a state that only grows has grown too far for an operation that is still to take effect.
    fn hopeless(&self, configuration: &Configuration<StateOf<D>>, pending: &[usize]) -> bool {
        self.grows
            && pending.iter().any(|piece| {
                configuration.taken.binary_search(piece).is_err()
                    && self
                        .domain
                        .rules()
                        .outgrown(&configuration.state, &self.pieces[*piece].call)
            })
    }

    /// The state after an operation, with unseen values merged into one.
    fn step(&self, state: &StateOf<D>, call: &Invocation) -> Option<StateOf<D>> {
        let next = self.domain.rules().step(state, call)?;
        Some(match self.unseen.states {
            true => self.domain.forget(next, &self.unseen.seen, UNSEEN),
            false => next,
        })
    }

    fn standstill(
        &self,
        demanded: usize,
        open: &[usize],
        configurations: Vec<Configuration<StateOf<D>>>,
    ) -> Standstill<StateOf<D>> {
        let op = |&piece: &usize| self.pieces[piece].op;
        Standstill {
            demanded: self.pieces[demanded].op,
            open: open.iter().map(op).collect(),
            configurations: configurations
                .into_iter()
                .map(|configuration| (configuration.state, configuration.taken.iter().map(op).collect()))
                .collect(),
        }
    }
}

impl<S: Clone + Eq + std::hash::Hash> Found<S> {
    fn new() -> Found<S> {
        Found {
            order: Vec::new(),
            unseen: HashMap::with_hasher(FxBuildHasher),
        }
    }

    /// Adds a configuration. Returns whether it is new or now needs fewer writes of unseen values.
    fn add(&mut self, configuration: Configuration<S>, unseen: usize) -> bool {
        match self.unseen.get_mut(&configuration) {
            Some(known) if *known <= unseen => false,
            Some(known) => {
                *known = unseen;
                true
            }
            None => {
                self.order.push(configuration.clone());
                self.unseen.insert(configuration, unseen);
                true
            }
        }
    }
}

/// Identifies the irrelevant register values: those that may have been written but were never seen or
/// expected. Registers are data-independent (Wolper, "Expressing interesting properties of programs", 1986),
/// so one value can stand for all of them.
struct Unseen {
    /// The values that are relevant.
    seen: FxHashSet<Value>,
    /// Whether an unseen value can be replaced as it is written. That requires that there are no appends.
    written: bool,
    /// Whether unseen values can be replaced in states.
    states: bool,
}

impl Unseen {
    fn among<D: Domain>(domain: &D, moments: &Moments<'_>) -> Unseen {
        let mut unseen = Unseen {
            seen: FxHashSet::from_iter([domain.init_value(), Value::Nil]),
            written: true,
            states: true,
        };
        for op in moments.invoked() {
            let Ok(Some(call)) = domain.call(moments.operation(op), moments.is_complete(op)) else {
                continue;
            };
            let plain = matches!(&*call.f, "get" | "set" | "cas" | "delete" | "append");
            let register = plain && domain.compares_values();
            unseen.states &= register;
            unseen.written &= register && call.f != "append";
            let expected = match (&*call.f, &call.input) {
                ("cas", Value::List(pair)) => pair.first().cloned(),
                ("set", input) if call.result != Observed::Unknown => Some(input.clone()),
                _ => None,
            };
            let returned = match &call.result {
                Observed::Ok(returned, _) => Some(returned.clone()),
                Observed::Mismatch(returned) => returned.clone(),
                Observed::Unknown => None,
            };
            unseen.seen.extend(expected.into_iter().chain(returned));
        }
        if unseen.seen.contains(&Value::from(UNSEEN)) {
            (unseen.written, unseen.states) = (false, false);
        }
        unseen
    }

    fn replaced(&self, mut call: Invocation) -> Invocation {
        if !self.written || call.result != Observed::Unknown {
            return call;
        }
        match &mut call.input {
            new if call.f == "set" && !self.seen.contains(new) => *new = Value::from(UNSEEN),
            Value::List(pair) if call.f == "cas" => {
                if let Some(new) = pair.get_mut(1).filter(|new| !self.seen.contains(new)) {
                    *new = Value::from(UNSEEN);
                }
            }
            _ => {}
        }
        call
    }
}

fn is_unseen(call: &Invocation) -> bool {
    call.f == "set" && call.input.as_str() == Some(UNSEEN)
}
