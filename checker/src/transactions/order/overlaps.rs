//! Orders the snapshots and commits of list transactions so that no two writers of a key overlap.
//!
//! The dependency graph determines everything except the order of unread appends. Its strongly connected
//! components can run one after another, so choices arise only within a component, and components stay small
//! however long the history is. Each is sorted topologically. If two appenders overlap in that order, one
//! must commit before the other takes its snapshot, and both options are tried depth first.

use std::time::Instant;

use rustc_hash::FxHashMap;

use super::Seeker;
use super::arrangement::Parts;
use crate::history::OpId;
use crate::transactions::digraph::Link;
use crate::transactions::digraph::topological;
use crate::transactions::transaction::Step;

/// Why no order was found.
pub(super) enum Entangled {
    /// These transactions overlap in every order.
    Always(Vec<OpId>),
    /// The search was given up.
    Perhaps,
}

/// Total number of parts that may be sorted for one component, over all attempts. That takes a few seconds.
const EFFORT: usize = 1 << 26;

/// Returns an order in which every transaction that took effect appears twice, for its snapshot and its
/// commit.
pub(super) fn separate(
    seeker: Seeker<'_, '_>,
    permitted: impl Fn(&Link) -> bool,
) -> Result<Vec<OpId>, Entangled> {
    let ranks = seeker.graph.graph.ranks(&permitted);
    let mut sorted: Vec<usize> = (0..ranks.len()).collect();
    sorted.sort_by_key(|&vertex| ranks[vertex]);
    let (mut order, mut given_up) = (Vec::new(), false);
    for vertices in sorted.chunk_by(|&one, &two| ranks[one] == ranks[two]) {
        match Component::new(seeker, vertices, &permitted).separate() {
            Ok(more) => order.extend(more.into_iter().filter(|id| seeker.happened[id.0 as usize])),
            Err(Entangled::Perhaps) => given_up = true,
            Err(always) => return Err(always),
        }
    }
    if given_up {
        Err(Entangled::Perhaps)
    } else {
        Ok(order)
    }
}

/// A strongly connected component, with its own numbering of parts.
struct Component<'s, 'a> {
    seeker: Seeker<'s, 'a>,
    transactions: Vec<OpId>,
    parts: Parts,
    /// The successors of each part. Edges added by choices come last.
    leads: Vec<Vec<usize>>,
}

/// The decision that `first` commits before `second` takes its snapshot.
struct Choice {
    first: usize,
    second: usize,
    /// Whether the opposite order has been tried.
    is_last: bool,
}

impl<'s, 'a> Component<'s, 'a> {
    fn new(seeker: Seeker<'s, 'a>, vertices: &[usize], permitted: impl Fn(&Link) -> bool) -> Self {
        // Transactions come before relays, here as in the whole graph.
        let count = vertices.partition_point(|&vertex| vertex < seeker.graph.transactions);
        let parts = Parts {
            transactions: count,
            apart: true,
        };
        let mut leads = vec![Vec::new(); parts.of_all(vertices.len())];
        for (from, &vertex) in vertices.iter().enumerate() {
            if from < count {
                leads[from].push(parts.commit(from));
            }
            for (to, link) in seeker.graph.graph.edges(vertex) {
                if let Some(to) = vertices.binary_search(&to).ok().filter(|_| permitted(&link)) {
                    leads[parts.from(from, link.relation)].push(parts.to(to, link.relation));
                }
            }
        }
        let transactions = vertices[..count]
            .iter()
            .map(|&vertex| OpId(vertex as u32))
            .collect();
        Component {
            seeker,
            transactions,
            parts,
            leads,
        }
    }

    fn separate(mut self) -> Result<Vec<OpId>, Entangled> {
        let mut choices: Vec<Choice> = Vec::new();
        for _ in 0..EFFORT.div_ceil(self.leads.len()) {
            let choice = match self.sorted() {
                Some(order) => match self.overlap(&order) {
                    Some(choice) => choice,
                    None => return Ok(order.into_iter().map(|part| self.id(part)).collect()),
                },
                None => match self.take_back(&mut choices) {
                    Some(other_way) => other_way,
                    None => return Err(Entangled::Always(self.transactions)),
                },
            };
            self.leads[self.parts.commit(choice.first)].push(choice.second);
            choices.push(choice);
            if self
                .seeker
                .deadline
                .is_some_and(|deadline| Instant::now() >= deadline)
            {
                break;
            }
        }
        Err(Entangled::Perhaps)
    }

    /// Backtracks to the latest choice whose opposite is untried, and returns that opposite.
    fn take_back(&mut self, choices: &mut Vec<Choice>) -> Option<Choice> {
        loop {
            let choice = choices.pop()?;
            self.leads[self.parts.commit(choice.first)].pop();
            if !choice.is_last {
                return Some(Choice {
                    first: choice.second,
                    second: choice.first,
                    is_last: true,
                });
            }
        }
    }

    fn id(&self, part: usize) -> OpId {
        self.transactions[self.parts.vertex(part)]
    }

    /// The completion position of a part's transaction; `None` for a relay.
    fn completed(&self, part: usize) -> Option<u32> {
        let id = self.transactions.get(self.parts.vertex(part))?;
        Some(self.seeker.transactions.list[id.0 as usize].completed)
    }

    /// A topological order of the snapshots and commits, with ties broken by completion. `None` if there is a
    /// cycle.
    fn sorted(&self) -> Option<Vec<usize>> {
        let successors = |part: usize| self.leads[part].iter().copied();
        let mut order = topological(self.leads.len(), successors, |part| self.completed(part))?;
        order.retain(|&part| self.completed(part).is_some());
        Some(order)
    }

    /// The first two appenders to one key that overlap in `order`, as a choice in completion order.
    fn overlap(&self, order: &[usize]) -> Option<Choice> {
        let transactions = self.seeker.transactions;
        let mut appending: FxHashMap<u32, usize> = FxHashMap::default();
        for &part in order {
            let writes = transactions
                .steps(self.id(part))
                .filter(|step| matches!(step, Step::Write(_)));
            for key in writes.map(|step| transactions.key_of(step)) {
                if part >= self.parts.transactions {
                    appending.remove(&key);
                } else if let Some(other) = appending.insert(key, part).filter(|&other| other != part) {
                    let in_turn = self.completed(other) <= self.completed(part);
                    let (first, second) = if in_turn { (other, part) } else { (part, other) };
                    return Some(Choice {
                        first,
                        second,
                        is_last: false,
                    });
                }
            }
        }
        None
    }
}
