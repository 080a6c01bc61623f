//! What the requests of a run give an audit to work with: functions, their widths, sample requests and suspects.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use checker::history::{Nanos, Value};
use ordeal_judge::{Debt, Reply, error_kind};
use ordeal_model::probe::{Order, Shape};
use ordeal_model::{Invocation, Outcome, is_rejection, is_reply, is_unavailable, reply_status};

use crate::runner::policy::sides::Nodes;

/// The number of keys on which a function's width is measured.
pub(super) const SAMPLES: usize = 3;
/// How many requests are repeated for each function and kind of error.
const SUSPECTS: usize = 4;
/// A function was reliable at a node if it had this many successes for each failure.
const RELIABLE: u32 = 2;

/// A function of the load. Transactions that write count separately from those that only read, and so do reads of one
/// key and of several. Reads sort first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Function {
    pub(super) writes: bool,
    pub(super) name: &'static str,
    pub(super) has_key: bool,
}

/// A completed request.
pub(super) struct Response<'a> {
    pub(super) function: Function,
    pub(super) keys: BTreeSet<Value>,
    pub(super) order: Order,
    pub(super) shape: Option<Shape>,
    pub(super) request: &'a Invocation,
    pub(super) node: usize,
    pub(super) reply: Reply,
    pub(super) error: &'a str,
}

/// The error of a request that did not do what was asked.
pub(super) fn error_of(outcome: &Outcome) -> &str {
    match outcome {
        Outcome::Ok { .. } => "the result is empty",
        Outcome::Mismatch { .. } => "mismatch",
        Outcome::Fail { error } | Outcome::Info { error } => error,
    }
}

/// What is known about one function.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) has_worked: bool,
    /// The load's last successful requests, newest first. Until there is one, its first request.
    pub(super) recent: VecDeque<Invocation>,
    /// The last of them before the latest fault.
    pub(super) old: Option<Invocation>,
    /// How many nodes responded to each probe before the first fault.
    pub(super) widths: Vec<usize>,
    /// The nodes that have ever served or redirected it.
    responders: Nodes,
    /// Each node's last reply since the last fault.
    pub(super) latest: BTreeMap<usize, Reply>,
    /// For each node that has served it since the last fault, the debt of its later failures.
    debts: BTreeMap<usize, Debt>,
    /// Each node's successes and failures before the first fault.
    healthy: BTreeMap<usize, (u32, u32)>,
}

impl Usage {
    fn count(&mut self, node: usize, reply: Reply, has_had_fault: bool) {
        if !has_had_fault {
            let (successes, failures) = self.healthy.entry(node).or_default();
            *successes += u32::from(reply == Reply::Served);
            *failures += u32::from(reply.is_failure());
        } else if reply == Reply::Served {
            self.debts.entry(node).or_default().add_success();
        } else if let Some(debt) = self.debts.get_mut(&node).filter(|_| reply.is_failure()) {
            debt.add_failures(1);
        }
    }

    /// Whether it mostly worked at some node before the first fault, and has lately mostly failed at `node`.
    pub(super) fn is_erratic_at(&self, node: usize) -> bool {
        let is_reliable = |(successes, failures): &(u32, u32)| *successes >= failures * RELIABLE;
        let was_reliable = self.healthy.is_empty() || self.healthy.values().any(is_reliable);
        was_reliable && self.debts.get(&node).is_some_and(|it| !it.is_paid())
    }
}

/// A request that has failed at a node, and has not succeeded there since.
pub(super) struct Suspect {
    pub(super) request: Invocation,
    pub(super) reply: Reply,
    /// Whether the node had already resumed the function.
    pub(super) is_relapse: bool,
    order: Order,
    error: String,
    failures: usize,
    /// Whether another node has served it since.
    is_served: bool,
}

/// The reads or the writes before the first fault.
#[derive(Default)]
struct Start {
    responders: Nodes,
    has_failures: bool,
}

#[derive(Default)]
pub(super) struct Traffic {
    pub(super) functions: BTreeMap<Function, Usage>,
    pub(super) has_had_fault: bool,
    /// When the last fault ended, unless one is active.
    pub(super) healed: Option<Nanos>,
    /// Whether, since then, a node that was already serving has returned an error that it does not give in good health.
    pub(super) has_new_error: bool,
    /// Indexed by [`Function::writes`].
    start: [Start; 2],
    suspects: BTreeMap<(Function, BTreeSet<Value>), BTreeMap<usize, Suspect>>,
    /// The shapes of the transactions that have succeeded.
    shapes: BTreeSet<Shape>,
    /// The kinds of error that the store gives in good health.
    usual: BTreeSet<String>,
    /// The kinds of error after which some request has succeeded. Another transaction on the same keys does not count.
    transient: BTreeSet<String>,
}

impl Traffic {
    pub(super) fn disturb(&mut self) {
        (self.has_had_fault, self.healed) = (true, None);
        self.has_new_error = false;
        for usage in self.functions.values_mut() {
            usage.old = usage.recent.front().cloned().filter(|_| usage.has_worked);
            usage.latest.clear();
            usage.debts.clear();
        }
    }

    /// Whether the latest response of `node` to some function was no failure.
    pub(super) fn is_serving(&self, node: usize) -> bool {
        let mut replies = self.functions.values().filter_map(|it| it.latest.get(&node));
        replies.any(|it| !it.is_failure())
    }

    /// Keeps a request of the load as a sample of its function.
    pub(super) fn sample(&mut self, response: &Response<'_>) {
        let recent = &mut self.functions.entry(response.function).or_default().recent;
        if response.reply == Reply::Served || recent.is_empty() {
            recent.truncate(SAMPLES - 1);
            recent.push_front(response.request.clone());
        }
    }

    pub(super) fn add(&mut self, response: Response<'_>) {
        let Response {
            function,
            node,
            reply,
            ..
        } = response;
        self.has_new_error |= self.healed.is_some()
            && reply.is_failure()
            && self.is_serving(node)
            && !self.usual.contains(&error_kind(response.error));
        let Some(usage) = self.functions.get_mut(&function) else {
            return;
        };
        let responds = matches!(reply, Reply::Served | Reply::Redirected | Reply::Refused);
        usage.has_worked |= reply == Reply::Served;
        usage.responders.extend(responds.then_some(node));
        if reply == Reply::Served {
            self.shapes.extend(response.shape);
        }
        if !self.has_had_fault {
            let start = &mut self.start[usize::from(function.writes)];
            start.responders.extend(responds.then_some(node));
            start.has_failures |= reply.is_failure() || reply == Reply::Empty;
            // A node that takes writes is expected to serve reads too.
            self.start[0].responders.extend(responds.then_some(node));
            if matches!(reply, Reply::Failed | Reply::Indeterminate | Reply::Refused) {
                self.usual.insert(error_kind(response.error));
            }
        } else if self.healed.is_none() {
            return;
        }
        usage.count(node, reply, self.has_had_fault);
        let before = usage.latest.get(&node).copied();
        if !matches!(reply, Reply::Mismatch | Reply::Refused) {
            usage.latest.insert(node, reply);
        }
        let subject = (function, response.keys);
        if reply == Reply::Served {
            if let Some(nodes) = self.suspects.get_mut(&subject) {
                for suspect in nodes.values_mut() {
                    suspect.is_served = true;
                    if suspect.order == response.order {
                        self.transient.insert(suspect.error.clone());
                    }
                }
                nodes.retain(|at, it| *at != node && it.reply != Reply::Redirected);
            }
        } else if reply != Reply::Refused {
            let nodes = self.suspects.entry(subject).or_default();
            let earlier = nodes.get(&node);
            // A node that cannot write may still report mismatches, so one must not displace an error.
            if reply == Reply::Mismatch && earlier.is_some_and(|it| it.reply.is_failure()) {
                return;
            }
            let suspect = Suspect {
                request: response.request.clone(),
                reply,
                is_relapse: before == Some(Reply::Served) || earlier.is_some_and(|it| it.is_relapse),
                order: response.order,
                error: error_kind(response.error),
                failures: earlier.map_or(0, |it| it.failures) + 1,
                is_served: false,
            };
            nodes.insert(node, suspect);
        }
    }

    /// Whether no read, or no write, failed before the first fault. The nodes are then taken to be interchangeable.
    pub(super) fn is_uniform(&self, function: Function) -> bool {
        !self.start[usize::from(function.writes)].has_failures
    }

    /// The number of nodes, out of `nodes`, that must serve or redirect `function`.
    pub(super) fn width(&self, function: Function, nodes: usize) -> usize {
        let (usage, start) = (
            &self.functions[&function],
            &self.start[usize::from(function.writes)],
        );
        let width = match usage.widths[..] {
            [] if self.is_uniform(function) => usage.responders.len().min(start.responders.len()),
            // The leader may have changed during a single measurement.
            [only] if only < nodes => 1,
            _ => usage.widths.iter().copied().min().unwrap_or_default(),
        };
        width.max(1)
    }

    pub(super) fn is_usual(&self, error: &str) -> bool {
        self.usual.contains(&error_kind(error))
    }

    /// Whether the store rejected some requests with this error from the start, and for good or because a key is absent.
    /// An error that reports a failure of the node is no rejection.
    pub(super) fn is_by_design(&self, error: &str) -> bool {
        self.is_usual(error)
            && !is_unavailable(error)
            && (!self.transient.contains(&error_kind(error)) || matches!(reply_status(error), Some((404, _))))
    }

    /// Whether `error` rejects a shape of transaction that has never worked, as etcd does two writes to one key.
    /// The load may not have tried that shape before the first fault.
    pub(super) fn is_unsupported(&self, shape: Option<Shape>, error: &str) -> bool {
        shape.is_some_and(|it| !self.shapes.contains(&it)) && is_reply(error) && is_rejection(error)
    }

    /// The most frequent suspects of each function and kind of error, with their nodes. Without these groups, the
    /// errors of a node that was starting would crowd out a stuck key.
    pub(super) fn suspects(&self) -> Vec<(Function, usize, &Suspect)> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for ((function, _), nodes) in self
            .suspects
            .iter()
            .filter(|((it, _), _)| self.functions[it].has_worked)
        {
            let unserved: usize = nodes
                .values()
                .filter(|it| !it.is_served)
                .map(|it| it.failures)
                .sum();
            let mut by_failures = Vec::from_iter(nodes);
            by_failures.sort_by_key(|(_, it)| (&it.error, Reverse((it.is_relapse, it.failures))));
            by_failures.dedup_by(|(_, one), (_, other)| one.error == other.error);
            for (node, suspect) in by_failures {
                let rank = Reverse((suspect.is_relapse, suspect.failures + unserved));
                groups
                    .entry((*function, &suspect.error))
                    .or_default()
                    .push((rank, (*function, *node, suspect)));
            }
        }
        groups
            .values_mut()
            .for_each(|group| group.sort_by_key(|(rank, _)| *rank));
        groups
            .into_values()
            .flat_map(|group| group.into_iter().take(SUSPECTS))
            .map(|(_, it)| it)
            .collect()
    }

    pub(super) fn forget_suspects(&mut self) {
        self.suspects.clear();
    }

    /// Whether the store has resumed since the last fault, but the load has not seen all of it work.
    pub(super) fn has_resumed_in_part(&self, nodes: usize) -> bool {
        let is_narrow = |(function, usage): (&Function, &Usage)| {
            let responders = usage.latest.values().filter(|it| !it.is_failure());
            usage.has_worked && responders.count() < self.width(*function, nodes)
        };
        let mut suspects = self.suspects.values().flat_map(BTreeMap::values);
        let mut replies = self.functions.values().flat_map(|it| it.latest.values());
        replies.any(|it| *it == Reply::Served)
            && (self.functions.iter().any(is_narrow)
                || suspects.any(|it| it.is_relapse && it.reply.is_failure()))
    }
}
