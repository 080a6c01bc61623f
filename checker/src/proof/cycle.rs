//! Verifies a cycle of operations, edge by edge, against the history.
//!
//! This is a second, unoptimized implementation of the rules that find cycles. It builds a table of which
//! operation must precede which, in rounds, until the table contains a cycle. Every claimed edge must be in
//! the table by then. Each rule uses only the previous round's table, which is acyclic, so nothing is derived
//! from a contradiction.

use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value as Json;

use super::outcome::Fault;
use crate::history::{History, Moments, OpId, Value};
use crate::model::{Domain, Effect, Model, appended};

/// Which operation must come before which.
type Table = Vec<Vec<bool>>;

/// Maximum number of operations. The checker reports no cycle for more, and the table would take too long.
const MOST: usize = 256;

/// Checks the cycle's edges. Returns whether there are any.
pub(super) fn check<D: Domain>(
    cycle: &Json,
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    core: &[OpId],
) -> Result<bool, Fault> {
    let edges = match cycle {
        Json::Null => return Ok(false),
        Json::Array(edges) if edges.is_empty() => return Ok(false),
        Json::Array(edges) => edges,
        _ => return Err(Fault::new("counterexample.cycle", "is not a list")),
    };
    if core.len() > MOST {
        let problem = "involves too many operations to verify";
        return Err(Fault::new("counterexample.cycle", problem));
    }
    let facts = Facts::of(domain, moments, core);
    let table = facts.orders();
    let ends = edges.iter().enumerate().map(|(number, edge)| {
        let end = |field: &str| {
            let op = edge[field].as_u64();
            let node = facts
                .nodes
                .iter()
                .position(|node| Some(u64::from(node.op.0)) == op);
            let problem = "is not among the operations that must have taken effect";
            node.ok_or_else(|| Fault::new(format!("counterexample.cycle[{number}].{field}"), problem))
        };
        Ok((end("from")?, end("to")?))
    });
    let ends: Vec<(usize, usize)> = ends.collect::<Result<_, Fault>>()?;
    for (number, &(from, to)) in ends.iter().enumerate() {
        let (next, _) = ends[(number + 1) % ends.len()];
        if next != to {
            let problem = "does not lead to where the next edge begins, so this is not a cycle";
            return Err(Fault::new(format!("counterexample.cycle[{number}].to"), problem));
        }
        if !table[from][to] {
            let (one, two) = (facts.nodes[from].op, facts.nodes[to].op);
            let problem = format!(
                "nothing in the history implies that operation {} came before operation {}",
                one.0, two.0
            );
            return Err(Fault::at(
                history,
                two,
                format!("counterexample.cycle[{number}]"),
                problem,
            ));
        }
    }
    Ok(true)
}

struct Node {
    op: OpId,
    process: u64,
    effect: Effect,
    invoked: u32,
    /// Position of its completion, if the counterexample includes that.
    over: Option<u32>,
}

struct Facts {
    nodes: Vec<Node>,
    /// For each value, how often it may have been written (counting the initial value) and its last writer.
    written: FxHashMap<Value, (usize, Option<OpId>)>,
    adds: bool,
    grows: bool,
}

impl Facts {
    fn of<D: Domain>(domain: &D, moments: &Moments<'_>, core: &[OpId]) -> Facts {
        let mut facts = Facts {
            nodes: Vec::new(),
            written: FxHashMap::from_iter([(domain.init_value(), (1, None))]),
            adds: false,
            grows: true,
        };
        for op in moments.invoked() {
            let operation = moments.operation(op);
            let Ok(Some(call)) = domain.call(operation, moments.is_complete(op)) else {
                continue;
            };
            let effect = Effect::of(domain.name(), &call);
            facts.grows &= domain.rules().only_grows(&call);
            facts.adds |= effect.added.is_some();
            if let Some(made) = effect.made {
                let (times, by) = facts.written.entry(made).or_insert((0, None));
                (*times, *by) = (*times + 1, Some(op));
            }
        }
        let node = |op: OpId, known: bool| {
            let operation = moments.operation(op);
            let call = domain.call(operation, known).ok().flatten();
            Node {
                op,
                process: operation.process().0,
                effect: call
                    .map(|call| Effect::of(domain.name(), &call))
                    .unwrap_or_default(),
                invoked: operation.start(),
                over: known.then_some(operation.end()),
            }
        };
        facts.nodes.extend(core.iter().map(|&op| node(op, true)));
        // The only possible writer of an observed value certainly took effect.
        let mut at = 0;
        while at < facts.nodes.len() {
            let source = facts.nodes[at]
                .effect
                .saw
                .clone()
                .and_then(|saw| facts.source(&saw));
            if let Some(Some(op)) = source
                && facts.nodes.iter().all(|known| known.op != op)
            {
                facts.nodes.push(node(op, false));
            }
            at += 1;
        }
        facts
    }

    /// The writer of a value that was written only once; `Some(None)` for the initial value.
    fn source(&self, value: &Value) -> Option<Option<OpId>> {
        match self.written.get(value) {
            Some(&(1, by)) if !self.adds => Some(by),
            _ => None,
        }
    }

    /// Derives precedence constraints up to the first cycle or a fixed point.
    fn orders(&self) -> Table {
        let count = self.nodes.len();
        let mut table: Table = (0..count)
            .map(|from| {
                (0..count)
                    .map(|to| from != to && self.plainly(from, to))
                    .collect()
            })
            .collect();
        loop {
            let reach = closure(&table);
            if (0..count).any(|at| reach[at][at]) {
                return table;
            }
            let mut next = table.clone();
            for (member, node) in self.nodes.iter().enumerate() {
                // Consider each value that the register held for a single, unbroken interval.
                let saw = node.effect.saw.as_ref();
                let Some((value, source)) = saw.and_then(|saw| Some((saw, self.source(saw)?))) else {
                    continue;
                };
                let inside = |at: usize| {
                    Some(self.nodes[at].op) == source || self.nodes[at].effect.saw.as_ref() == Some(value)
                };
                for other in (0..count).filter(|&at| !inside(at) && self.excludes(at, value)) {
                    let after = (0..count).any(|at| inside(at) && reach[at][other]);
                    for within in (0..count).filter(|&at| inside(at)) {
                        next[within][other] |= after || source.is_none();
                        let writer = Some(self.nodes[within].op) == source;
                        next[other][within] |= writer && (0..count).any(|at| inside(at) && reach[other][at]);
                    }
                }
                debug_assert!(inside(member), "it saw the value");
            }
            if next == table {
                return table;
            }
            table = next;
        }
    }

    /// Whether `from` precedes `to` directly by the history, without inference.
    fn plainly(&self, from: usize, to: usize) -> bool {
        let (a, b) = (&self.nodes[from], &self.nodes[to]);
        let in_time = a.over.is_some_and(|over| over < b.invoked);
        let in_process = a.over.is_some() && a.process == b.process && a.invoked < b.invoked;
        let of_what_was_seen = |saw: &Value| self.source(saw) == Some(Some(a.op));
        let source = b.effect.saw.as_ref().is_some_and(of_what_was_seen);
        let taken = b.effect.exchanged()
            && a.effect.saw == b.effect.saw
            && a.effect
                .saw
                .as_ref()
                .is_some_and(|saw| self.source(saw).is_some());
        let growing = self.grows && self.adds && grown(&a.effect, &b.effect);
        in_time || in_process || source || taken || growing
    }

    /// Whether the operation shows that the register did not hold `value` throughout: it wrote or saw another value, or
    /// failed to match this one.
    fn excludes(&self, at: usize, value: &Value) -> bool {
        let Effect {
            saw, missed, made, ..
        } = &self.nodes[at].effect;
        [made, saw].into_iter().flatten().any(|other| other != value) || missed.as_ref() == Some(value)
    }
}

/// For a value that only grows, whether `a` must precede `b`. It must if the value that `a` saw lacks what `b` added,
/// or cannot be an extension of what `b` saw.
fn grown(a: &Effect, b: &Effect) -> bool {
    let Some(saw) = &a.saw else { return false };
    let text = |value: &Value| {
        appended(value, &Value::Nil)
            .as_str()
            .unwrap_or_default()
            .to_owned()
    };
    match (saw, &b.added, &b.saw) {
        (Value::List(elements), Some(added), _) => !elements.contains(added),
        (saw, Some(added), _) => !text(saw).contains(&text(added)),
        (Value::List(elements), None, Some(Value::List(others))) => {
            let elements: FxHashSet<&Value> = elements.iter().collect();
            others.iter().any(|other| !elements.contains(other))
        }
        (saw, None, Some(other)) if saw == other => false,
        (Value::Str(saw), None, Some(other)) => !saw.starts_with(&text(other)),
        // `a` saw a non-string value. An append always produces a string, so `a` came before any append.
        (_, None, Some(_)) => true,
        (_, None, None) => false,
    }
}

fn closure(table: &Table) -> Table {
    let mut reach = table.clone();
    let count = reach.len();
    for through in 0..count {
        for from in 0..count {
            if reach[from][through] {
                let onward = reach[through].clone();
                for (reached, on) in reach[from].iter_mut().zip(onward) {
                    *reached |= on;
                }
            }
        }
    }
    reach
}
