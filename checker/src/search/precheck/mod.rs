//! Finds violations without a search: two or three operations that contradict each other.
//!
//! One pass over a subhistory finds them, regardless of its other operations. The rules concern values that the
//! register can have held at most once, counting the initial value and every possible writer. Such a value cannot
//! return. So the register holds it throughout the interval from the first completion to the last invocation of the
//! operations that wrote or observed it. These are therefore violations:
//!
//! - a value was observed that was never written, or before its write was invoked;
//! - two cas operations replaced the same value;
//! - entirely within that interval, an operation wrote or observed another value, or reported a mismatch;
//! - a cas reported a mismatch with the initial value before any other value could have been written.
//!
//! A result is minimized, explained and verified like any other counterexample. The precheck does not apply to
//! histories with appends or revisions.

pub(crate) mod texts;

use super::problem::{CallId, Machine, Moment, NEVER, Need, Observes, Problem, Shape, Span, StateId};

/// What is known of one value.
#[derive(Clone, Debug)]
struct Value {
    /// The number of times that the register may have taken this value, counting the initial value.
    times: u32,
    /// The earliest invocation of an operation that may have written it.
    first_written: u32,
    /// The earliest-completing operation that wrote or observed it.
    first: Option<CallId>,
    /// The latest-invoked operation that wrote or observed it.
    last: Option<CallId>,
    /// The first required cas that replaced it.
    taken: Option<CallId>,
}

/// A candidate contradiction.
struct Found {
    /// Whether it is two cas on one value. Those are reported first, because they cause many other anomalies.
    two_cas: bool,
    calls: Vec<CallId>,
}

/// The operations of the earliest contradiction, if there is one.
pub(crate) fn find<M: Machine>(problem: &Problem<M>) -> Option<Vec<CallId>> {
    let precheck = Precheck::new(problem)?;
    let mut found: Vec<Found> = Vec::new();
    precheck.observations(problem, &mut found);
    precheck.interruptions(problem, &mut found);
    let shows = |found: &Found| {
        let completed = found.calls.iter().map(|call| precheck.span(*call).completed);
        (!found.two_cas, completed.max(), found.calls.len())
    };
    found.into_iter().min_by_key(shows).map(|found| found.calls)
}

struct Precheck {
    values: Vec<Value>,
    spans: Vec<Span>,
    init: StateId,
    /// The earliest invocation of an operation that may have written a value other than the initial one.
    first_change: u32,
}

/// The value that a call observed, the value that it failed to match, and the value after it.
struct CallValues {
    saw: Option<StateId>,
    missed: Option<StateId>,
    left: Option<StateId>,
}

fn values_of<M: Machine>(problem: &Problem<M>, call: CallId) -> Option<CallValues> {
    let class = problem.call(call).class;
    let (saw, missed, left) = match problem.machine.shape(class) {
        Shape::Overwrite(to) => (None, None, Some(to)),
        Shape::Exchange(from, to) => (Some(from), None, Some(to)),
        Shape::Observation => match problem.machine.observes(class)? {
            Observes::Is(value) => (Some(value), None, Some(value)),
            Observes::IsNot(value) => (None, Some(value), None),
        },
        Shape::Total | Shape::General => return None,
    };
    Some(CallValues { saw, missed, left })
}

impl Precheck {
    /// Returns `None` if some operation is not a plain read, write or cas.
    fn new<M: Machine>(problem: &Problem<M>) -> Option<Precheck> {
        let mut precheck = Precheck {
            values: Vec::new(),
            spans: problem.spans(),
            init: problem.machine.init(),
            first_change: NEVER,
        };
        precheck.value(precheck.init).times = 1;
        for number in 0..problem.calls.len() as u32 {
            let call = CallId(number);
            let call_values = values_of(problem, call)?;
            let (span, known) = (precheck.span(call), problem.call(call).need == Need::Required);
            let makes = call_values.left.filter(|left| call_values.saw != Some(*left));
            if let Some(made) = makes {
                let value = precheck.value(made);
                value.times += 1;
                value.first_written = value.first_written.min(span.invoked);
                if made != precheck.init {
                    precheck.first_change = precheck.first_change.min(span.invoked);
                }
            }
            // Skip indeterminate calls: they may not have happened, and they never complete.
            for about in [call_values.saw, makes].into_iter().flatten().filter(|_| known) {
                precheck.note(about, call);
            }
            // Make sure that every value mentioned has an entry.
            for named in [call_values.saw, call_values.missed].into_iter().flatten() {
                precheck.value(named);
            }
        }
        Some(precheck)
    }

    fn span(&self, call: CallId) -> Span {
        self.spans[call.0 as usize]
    }

    fn value(&mut self, value: StateId) -> &mut Value {
        let at = value.0 as usize;
        if at >= self.values.len() {
            let unknown = Value {
                times: 0,
                first_written: NEVER,
                first: None,
                last: None,
                taken: None,
            };
            self.values.resize(at + 1, unknown);
        }
        &mut self.values[at]
    }

    fn of(&self, value: StateId) -> &Value {
        &self.values[value.0 as usize]
    }

    fn note(&mut self, about: StateId, call: CallId) {
        let span = self.span(call);
        let (first, last) = {
            let value = self.value(about);
            (value.first, value.last)
        };
        let earlier = first.is_none_or(|first| span.completed < self.span(first).completed);
        let later = last.is_none_or(|last| span.invoked > self.span(last).invoked);
        let value = self.value(about);
        if earlier {
            value.first = Some(call);
        }
        if later {
            value.last = Some(call);
        }
    }

    /// Finds impossible observations, and pairs of cas that replaced the same value.
    fn observations<M: Machine>(&self, problem: &Problem<M>, found: &mut Vec<Found>) {
        let mut values = self.values.clone();
        for number in 0..problem.calls.len() as u32 {
            let call = CallId(number);
            let Some(call_values) =
                values_of(problem, call).filter(|_| problem.call(call).need == Need::Required)
            else {
                continue;
            };
            let completed = self.span(call).completed;
            if let Some(saw) = call_values.saw {
                if saw != self.init && self.of(saw).first_written > completed {
                    found.push(Found {
                        two_cas: false,
                        calls: vec![call],
                    });
                }
                let takes = call_values.left != Some(saw);
                let before = values[saw.0 as usize].taken;
                match before {
                    Some(before) if takes && self.of(saw).times <= 1 => found.push(Found {
                        two_cas: true,
                        calls: vec![before, call],
                    }),
                    None if takes => values[saw.0 as usize].taken = Some(call),
                    _ => {}
                }
            }
            if call_values.missed == Some(self.init) && self.first_change > completed {
                found.push(Found {
                    two_cas: false,
                    calls: vec![call],
                });
            }
        }
    }

    /// Finds operations that lie entirely within an interval in which the register held a contradicting value.
    fn interruptions<M: Machine>(&self, problem: &Problem<M>, found: &mut Vec<Found>) {
        if self.values.iter().all(|value| value.times != 1) {
            return;
        }
        // For each position, record two of the calls invoked from there on: the one that completes first, and the first
        // to complete among those that leave a different value. For any given value, one of the two is then the
        // earliest call that contradicts it.
        let moments = problem.moments.len();
        let mut earliest: Vec<[Option<(u32, StateId, CallId)>; 2]> = vec![[None, None]; moments + 1];
        for at in (0..moments).rev() {
            let mut best = earliest[at + 1];
            if let Moment::Invoked(call) = problem.moments[at].moment()
                && problem.call(call).need == Need::Required
                && let Some(left) = values_of(problem, call).and_then(|call_values| call_values.left)
            {
                let new = (self.span(call).completed, left, call);
                match best {
                    [Some(first), _] if first.1 == left => {
                        best[0] = Some(if new.0 < first.0 { new } else { first });
                    }
                    [Some(first), _] if new.0 < first.0 => best = [Some(new), Some(first)],
                    [Some(_), second] if second.is_none_or(|second| new.0 < second.0) => best[1] = Some(new),
                    [None, _] => best[0] = Some(new),
                    _ => {}
                }
            }
            earliest[at] = best;
        }
        for (number, value) in self.values.iter().enumerate() {
            let number = StateId(number as u32);
            let Some((from, first, last)) = self.time_of(number, value) else {
                continue;
            };
            let until = self.span(last).invoked;
            let other = earliest[(from as usize).min(moments)]
                .into_iter()
                .flatten()
                .find(|&(completed, left, _)| left != number && completed < until);
            if let Some((_, _, other)) = other {
                let mut calls: Vec<CallId> = first.into_iter().chain([other, last]).collect();
                calls.dedup();
                found.push(Found {
                    two_cas: false,
                    calls,
                });
            }
        }
        for call in (0..problem.calls.len() as u32).map(CallId) {
            let missed = values_of(problem, call).and_then(|call_values| call_values.missed);
            let Some(missed) = missed.filter(|_| problem.call(call).need == Need::Required) else {
                continue;
            };
            let Some((from, first, last)) = self.time_of(missed, self.of(missed)) else {
                continue;
            };
            let span = self.span(call);
            if span.invoked >= from && span.completed < self.span(last).invoked {
                found.push(Found {
                    two_cas: false,
                    calls: first.into_iter().chain([call, last]).collect(),
                });
            }
        }
    }

    /// For a value that the register held only once: the position from which it certainly held it, the call that
    /// proves this (`None` for the initial value), and the latest-invoked call that wrote or observed it.
    fn time_of(&self, number: StateId, value: &Value) -> Option<(u32, Option<CallId>, CallId)> {
        let last = value.last.filter(|_| value.times == 1)?;
        if number == self.init {
            return Some((0, None, last));
        }
        let first = value.first?;
        Some((self.span(first).completed, Some(first), last))
    }
}
