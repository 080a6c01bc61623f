//! Verifies a commit order, or that a few transactions have none, from the definition of each [`Visibility`].

use std::collections::BTreeSet;

use petgraph::algo::toposort;
use petgraph::graph::DiGraph;
use rustc_hash::{FxHashMap, FxHashSet};

use super::cases::{ClaimedCase, has_bad_read};
use super::facts::Facts;
use crate::history::{OpId, Outcome, Value};
use crate::proof::outcome::Fault;
use crate::sort::ColdSort;
use crate::verdict::Visibility;

/// The verification of a commit order is abandoned after this many visible transactions in all.
const MOST_VISIBLE: usize = 200_000_000;

/// A read of other transactions' writes.
struct Read<'f> {
    key: &'f Value,
    /// The values that it shows; none for the initial value.
    values: &'f [Value],
    /// Their writers among the members.
    sources: Vec<OpId>,
}

/// Some transactions of a history, as if there were no others.
struct Members<'f> {
    facts: &'f Facts<'f>,
    rule: Visibility,
    ids: Vec<OpId>,
    reads: FxHashMap<OpId, Vec<Read<'f>>>,
    /// The previous committed transaction of the same session, overall and on each key.
    previous: FxHashMap<(OpId, Option<&'f Value>), OpId>,
    /// A transaction that does not read its own last write, if the rule is about that.
    misses_own: Option<OpId>,
}

impl<'f> Members<'f> {
    fn of(facts: &'f Facts<'f>, ids: &[OpId], rule: Visibility) -> Members<'f> {
        let mut ids: Vec<OpId> = ids.iter().copied().filter(|&id| facts.happened(id)).collect();
        ids.cold_sort();
        ids.dedup();
        let (mut reads, mut previous, mut latest) =
            (FxHashMap::default(), FxHashMap::default(), FxHashMap::default());
        let mut misses_own = None;
        for &id in &ids {
            let transaction = facts.of_id(id);
            let is_ok = transaction.outcome == Outcome::Ok;
            for key in facts
                .keys(id)
                .into_iter()
                .map(Some)
                .chain([None])
                .filter(|_| rule.has_sessions())
            {
                previous.extend(
                    latest
                        .get(&(transaction.process, key))
                        .map(|&before| ((id, key), before)),
                );
                latest.extend(is_ok.then_some(((transaction.process, key), id)));
            }
            let reads: &mut Vec<Read<'_>> = reads.entry(id).or_default();
            for (at, step) in transaction
                .steps
                .iter()
                .enumerate()
                .filter(|(_, step)| is_ok && !step.writes)
            {
                let (key, shown) = (&step.key, facts.shown(&step.value));
                let own = facts.writes(id, key).filter(|write| write.0 < at).last();
                if rule == Visibility::ReadYourWrites && own.is_some_and(|(_, own)| !shown.contains(own)) {
                    misses_own = Some(id);
                }
                let writer = |value| facts.writer(key, value).map(|(by, _)| by);
                let is_initial = !facts.lists && step.value == *facts.start(key);
                let last = shown
                    .iter()
                    .rposition(|value| !is_initial && writer(value) != Some(id));
                let values = &shown[..last.map_or(0, |last| last + 1)];
                let sources: Vec<OpId> = values
                    .iter()
                    .filter_map(writer)
                    .filter(|by| ids.binary_search(by).is_ok())
                    .collect();
                if facts.lists || is_initial || !sources.is_empty() {
                    reads.push(Read { key, values, sources });
                }
            }
        }
        Members {
            facts,
            rule,
            ids,
            reads,
            previous,
            misses_own,
        }
    }

    fn sources(&self, id: OpId) -> impl Iterator<Item = OpId> {
        self.reads[&id]
            .iter()
            .flat_map(|read| read.sources.iter().copied())
    }

    /// The earlier transactions of a session, or those on one key, latest first.
    fn earlier(&self, id: OpId, key: Option<&'f Value>) -> impl Iterator<Item = OpId> {
        std::iter::successors(Some(id), move |&id| self.previous.get(&(id, key)).copied()).skip(1)
    }

    /// The transactions that directly precede one in every commit order.
    fn predecessors(&self, id: OpId) -> Vec<OpId> {
        let keys = match self.rule.is_per_key() {
            true => self.facts.keys(id).into_iter().map(Some).collect(),
            false => vec![None],
        };
        let sessions = keys.into_iter().filter_map(|key| self.earlier(id, key).next());
        // A transaction can appear among its own sources if it reads a list in which other appends follow its own. A
        // per-key rule allows this, because a replica may merge those appends in later, so it must not count as a
        // cycle.
        let sources = self
            .sources(id)
            .filter(|&source| source != id || !self.rule.is_per_key());
        sessions.chain(sources).collect()
    }

    /// The transactions that are visible to a reader's read `at`. Paths are followed only through those that are
    /// `relevant`.
    fn visible(&self, reader: OpId, at: usize, relevant: &dyn Fn(&OpId) -> bool) -> Vec<OpId> {
        let closure = |mut stack: Vec<OpId>, next: &dyn Fn(OpId) -> Vec<OpId>| {
            let mut all = FxHashSet::default();
            while let Some(id) = stack.pop() {
                if relevant(&id) && all.insert(id) {
                    stack.extend(next(id));
                }
            }
            Vec::from_iter(all)
        };
        let (reads, read) = (&self.reads[&reader], &self.reads[&reader][at]);
        let session = |id| self.earlier(id, None).take_while(relevant);
        let so_far = reads[..=at].iter().flat_map(|read| read.sources.iter().copied());
        let observed = so_far.chain(session(reader).flat_map(|id| self.sources(id)));
        let on_key = || self.earlier(reader, Some(read.key));
        let own = on_key().take_while(relevant);
        let mut before = reads[..at]
            .iter()
            .rev()
            .chain(on_key().flat_map(|id| self.reads[&id].iter().rev()));
        let last_seen = before
            .find(|before| before.key == read.key)
            .and_then(|before| before.sources.last().copied());
        let source = read.sources.last().copied();
        let mut visible = match self.rule {
            Visibility::MonotonicAtomic => observed.collect(),
            Visibility::ReadAtomic | Visibility::SessionReadAtomic => {
                self.sources(reader).chain(own).collect()
            }
            Visibility::Transitive | Visibility::Causal => {
                closure(self.predecessors(reader), &|id| self.predecessors(id))
            }
            Visibility::ReadYourWrites => own.collect(),
            Visibility::MonotonicReads => Vec::from_iter(last_seen),
            Visibility::MonotonicWrites => {
                let previous = |id| Vec::from_iter(self.earlier(id, None).next());
                let follows = |&id: &OpId| session(id).any(|earlier| Some(earlier) == source);
                [
                    closure(observed.flat_map(previous).collect(), &previous),
                    Vec::from_iter(last_seen.filter(follows)),
                ]
                .concat()
            }
            Visibility::WritesFollowReads => {
                let past = closure(observed.collect(), &|id| self.predecessors(id));
                let follows = |&id: &OpId| {
                    session(id)
                        .chain([id])
                        .flat_map(|id| self.sources(id))
                        .any(|seen| Some(seen) == source)
                };
                past.into_iter()
                    .flat_map(|id| self.sources(id))
                    .chain(last_seen.filter(follows))
                    .collect()
            }
        };
        visible.extend(source);
        visible
    }

    /// Looks for a session whose reads of some key cannot be explained by any order of that key's writes. Returns one
    /// of that session's transactions.
    fn without_own_order(&self) -> Option<OpId> {
        let mut sessions = FxHashMap::<(u64, &Value), Vec<OpId>>::default();
        for &id in self
            .ids
            .iter()
            .filter(|&&id| self.facts.of_id(id).outcome == Outcome::Ok)
        {
            for key in self.facts.keys(id) {
                sessions
                    .entry((self.facts.of_id(id).process, key))
                    .or_default()
                    .push(id);
            }
        }
        let wrong = sessions
            .iter()
            .filter(|((_, key), session)| match self.facts.lists {
                true => !self.lists_grow(session, key),
                false => !self.has_own_order(session, key),
            });
        wrong
            .map(|(_, session)| session[session.len() - 1])
            .chain(self.misses_own)
            .min()
    }

    /// Whether each list that a session read contains the elements that the session had earlier appended or read, as
    /// the rule requires.
    fn lists_grow(&self, session: &[OpId], key: &Value) -> bool {
        let mut required: Vec<&Value> = Vec::new();
        for &id in session {
            let own = || self.facts.writes(id, key).map(|write| write.1);
            for read in self.reads[&id].iter().filter(|read| read.key == key) {
                let shown = FxHashSet::from_iter(read.values.iter().chain(own()));
                if !required.iter().all(|value| shown.contains(value)) {
                    return false;
                }
                if self.rule == Visibility::MonotonicReads {
                    required = read.values.iter().collect();
                }
            }
            required.extend(own().filter(|_| self.rule == Visibility::ReadYourWrites));
        }
        true
    }

    /// Whether the register's versions can be ordered in a way that explains one session's reads, that is, whether the
    /// ordering constraints are acyclic. In the edges, `None` stands for the initial version.
    fn has_own_order(&self, session: &[OpId], key: &Value) -> bool {
        let (mut edges, mut visible, mut seen) = (Vec::new(), None, Vec::new());
        for &id in session {
            for read in self.reads[&id].iter().filter(|read| read.key == key) {
                let version = read.sources.last().copied();
                edges.push((visible, version));
                match self.rule {
                    Visibility::MonotonicReads => visible = version,
                    _ => seen.push(version),
                }
            }
            if self.rule == Visibility::ReadYourWrites && self.facts.writes(id, key).next().is_some() {
                edges.extend(seen.drain(..).chain([visible]).map(|older| (older, Some(id))));
                visible = Some(id);
            }
        }
        let versions = BTreeSet::from_iter(edges.iter().filter_map(|edge| edge.1));
        let mut latest = FxHashMap::default();
        for &id in &versions {
            let writer = self.facts.of_id(id);
            edges.push((latest.get(&writer.process).copied(), Some(id)));
            latest.extend((writer.outcome == Outcome::Ok).then_some((writer.process, id)));
        }
        let nodes = FxHashMap::from_iter(versions.into_iter().zip(1_u32..));
        let node = |version: Option<OpId>| version.map_or(0, |id| nodes[&id]);
        let edges = edges
            .iter()
            .filter(|edge| edge.0 != edge.1)
            .map(|edge| (node(edge.0), node(edge.1)));
        toposort(&DiGraph::<(), ()>::from_edges(edges), None).is_ok()
    }
}

/// Checks that the named transactions have no commit order under `rule`. With `has_own_orders`, sessions need not agree
/// on the order of writes.
pub(super) fn check(
    claimed: &ClaimedCase<'_>,
    facts: &Facts<'_>,
    rule: Visibility,
    has_own_orders: bool,
) -> Result<(), Fault> {
    let members = Members::of(facts, &claimed.named, rule);
    if has_own_orders && members.without_own_order().is_some() {
        return Ok(());
    }
    let mut edges: FxHashSet<(OpId, OpId)> = FxHashSet::default();
    for &reader in &members.ids {
        edges.extend(
            members
                .predecessors(reader)
                .into_iter()
                .map(|before| (before, reader)),
        );
        for (at, read) in members.reads[&reader]
            .iter()
            .enumerate()
            .filter(|_| !has_own_orders)
        {
            let is_absent = |id: &OpId| {
                facts
                    .writes(*id, read.key)
                    .any(|(_, value)| !read.values.contains(value))
            };
            let mut absent = members
                .visible(reader, at, &|_| true)
                .into_iter()
                .filter(is_absent);
            let mut order: Vec<(OpId, OpId)> =
                read.sources.windows(2).map(|pair| (pair[0], pair[1])).collect();
            match read.sources.last() {
                Some(&source) if !facts.lists => order.extend(absent.map(|older| (older, source))),
                _ if absent.next().is_some() => return Ok(()),
                Some(&source) => order.extend(
                    members
                        .ids
                        .iter()
                        .copied()
                        .filter(is_absent)
                        .map(|later| (source, later)),
                ),
                None => {}
            }
            edges.extend(order.into_iter().filter(|(from, to)| from != to));
        }
    }
    // Remove the edges that lead nowhere. Any that remain imply a cycle.
    for _ in &members.ids {
        let sources: FxHashSet<OpId> = edges.iter().map(|edge| edge.0).collect();
        edges.retain(|edge| sources.contains(&edge.1));
    }
    match edges.is_empty() && members.misses_own.is_none() {
        true => Err(claimed.fault(format!("these operations do not violate {}", rule.as_str()))),
        false => Ok(()),
    }
}

/// Checks a commit order under `rule`. With `is_prefix`, everything before a visible transaction is visible too.
/// Returns whether the check was completed.
pub(super) fn replay(
    facts: &Facts<'_>,
    order: &[OpId],
    rule: Visibility,
    is_prefix: bool,
    place: &str,
) -> Result<bool, Fault> {
    let fault = |id: OpId, problem: &str| {
        Err(Fault::at(
            facts.history,
            id,
            place,
            format!("operation {} {problem}", id.0),
        ))
    };
    let members = Members::of(facts, order, rule);
    let positions: FxHashMap<OpId, usize> = order.iter().copied().zip(1..).collect();
    let happened = (0..facts.all.len() as u32).filter(|&id| facts.happened(OpId(id)));
    if members.ids.len() != order.len() || happened.count() != order.len() {
        return Err(Fault::new(
            place,
            "must list each operation that took effect once, and no other",
        ));
    }
    if rule.is_per_key()
        && let Some(id) = members.without_own_order()
    {
        return fault(id, &format!("ends a session that violates {}", rule.as_str()));
    }
    let mut versions: FxHashMap<&Value, Vec<(usize, &Value)>> = FxHashMap::default();
    let mut work = 0;
    for (&id, position) in order.iter().zip(1..) {
        if members.misses_own == Some(id) || has_bad_read(facts, id, rule.is_atomic()) {
            return fault(id, "contradicts itself, or read what was not committed");
        }
        if members
            .predecessors(id)
            .iter()
            .any(|before| positions[before] >= position)
        {
            return fault(
                id,
                "precedes what it read, or an earlier operation of its process",
            );
        }
        for (at, read) in members.reads[&id]
            .iter()
            .enumerate()
            .filter(|_| !rule.is_per_key())
        {
            let source = read.sources.last().map_or(0, |source| positions[source]);
            let versions = versions.get(read.key).map_or(&[][..], Vec::as_slice);
            let (seen, newer) = versions.split_at(versions.partition_point(|version| version.0 <= source));
            if facts.lists && !seen.iter().map(|version| version.1).eq(read.values) {
                return fault(id, "read a list that this order does not produce");
            }
            let Some(&(next, _)) = newer.first() else { continue };
            let visible = members.visible(id, at, &|other| {
                positions[other] >= if rule.is_atomic() { next } else { source }
            });
            let is_missed = |other: &&OpId| {
                positions[*other] >= next && (is_prefix || facts.writes(**other, read.key).next().is_some())
            };
            if let Some(missed) = visible.iter().find(is_missed) {
                return fault(
                    id,
                    &format!("read an older version than operation {} allows", missed.0),
                );
            }
            work += visible.len();
            if work > MOST_VISIBLE {
                return Ok(false);
            }
        }
        for step in facts.of_id(id).steps.iter().filter(|step| step.writes) {
            versions
                .entry(&step.key)
                .or_default()
                .push((position, &step.value));
        }
    }
    Ok(true)
}
