//! Searches for an order in which every read finds its state, although several parts may leave that state.
//!
//! A missing key does not say which delete removed it, so there is no dependency graph to start from. Parts are taken
//! in order of completion. Where a read misses, either it precedes the wrong writer, or one of its sources comes between
//! the two. Each way orders one pair of parts, and the search learns a clause from each cycle that its choices close.
//!
//! A source (a part that writes the state that the read needs) may already lie between the wrong writer and the read.
//! Since the read still fails, that source must be an indeterminate cas that did not find its expected value. The
//! search then tries the ways to give the cas that value, instead of moving the cas.
//!
//! At first only nearby sources are tried. The others, such as timed-out deletes, of which each can explain only one
//! disappearance, are added when a refutation depends on their omission.

use std::ops::Range;

use rustc_hash::FxHashMap;

use super::sequence::{Miss, NONE, Sequence};
use crate::history::NEVER;
use crate::model::scan::{KeyState, ScanHistory};
use crate::reference::scan::{has_order, reads_of};
use crate::transactions::budget::WorkBudget;
use crate::transactions::order::clauses::{Clauses, Literal};
use crate::verdict::Evidence;

/// How many sources of a read count as nearby.
const NEARBY: usize = 16;
/// Choices and clauses are forgotten whenever this many more parts are in order.
const REMEMBERED: usize = 1024;
/// The search gives up after this many steps. Each part that it orders gives some of them back.
const MOST_STEPS: usize = 1 << 26;
const STEPS_PER_PART: usize = 4096;

/// Why no order was found.
pub(super) enum Unordered {
    /// These parts have none.
    Refuted(Vec<u32>),
    GivenUp,
}

struct Search<'a> {
    history: &'a ScanHistory,
    respects: Evidence,
    only_refutes: bool,
    sequence: Sequence<'a>,
    /// By part, an estimate of when it took effect.
    times: Vec<u32>,
    clauses: Clauses,
    /// The misses that had no way left, and the sources that were tried. In a support, they are numbered after the parts.
    dead_ends: Vec<(Miss, Vec<u32>)>,
    /// By reader and state, the sources to try besides the nearby ones.
    distant: FxHashMap<(u32, u32), Vec<u32>>,
    /// By state, the indeterminate sources that were put in the order, and the completions of their readers.
    used: FxHashMap<u32, Vec<(u32, u32)>>,
    /// The parts that need a certain state so that the currently failing read can succeed: first the reader, and then
    /// each indeterminate cas that could explain the read, directly or through another cas. Each entry holds the part,
    /// the state that it must find, and the range of `sources` that lists the writers of that state.
    needs: Vec<(u32, KeyState, Range<usize>)>,
    sources: Vec<u32>,
    ways: Vec<(u32, u32)>,
}

/// An order of each group. With `only_refutes`, reads that need distant sources are ignored, and orders prove nothing.
pub(super) fn orders(
    history: &ScanHistory,
    respects: Evidence,
    only_refutes: bool,
    budget: &mut WorkBudget,
) -> Result<Vec<Vec<u32>>, Unordered> {
    let sequence = Sequence::new(history, respects);
    let mut search = Search {
        history,
        respects,
        only_refutes,
        times: estimate_times(history, &sequence),
        sequence,
        clauses: Clauses::default(),
        dead_ends: Vec::new(),
        distant: FxHashMap::default(),
        used: FxHashMap::default(),
        needs: Vec::new(),
        sources: Vec::new(),
        ways: Vec::new(),
    };
    let each = history.groups.iter().map(|(_, group)| {
        search.sequence.begin(group.clone());
        search.run(budget)
    });
    each.collect()
}

/// The middle of each part's interval, narrowed by the reads that have one source.
fn estimate_times(history: &ScanHistory, sequence: &Sequence<'_>) -> Vec<u32> {
    let mut spans: Vec<(u32, u32)> = history
        .parts
        .iter()
        .map(|part| (part.invoked, part.completed))
        .collect();
    for (at, part) in history.parts.iter().enumerate() {
        for &read in history.reads(at as u32) {
            if let Some((start, end)) = spans.get_mut(sequence.only_source(read) as usize) {
                *end = part.completed.min(*end);
                let start = *start;
                spans[at].0 = spans[at].0.max(start);
            }
        }
    }
    spans
        .into_iter()
        .map(|(start, end)| if end == NEVER { start } else { start.midpoint(end) })
        .collect()
}

impl Search<'_> {
    fn run(&mut self, budget: &mut WorkBudget) -> Result<Vec<u32>, Unordered> {
        let (mut spent, mut forget_at) = (0_usize, 0);
        loop {
            let steps =
                1 + std::mem::take(&mut self.sequence.steps) + std::mem::take(&mut self.clauses.steps);
            spent += steps;
            if spent > MOST_STEPS || !budget.goes_on(steps) || !budget.holds(4 * self.clauses.words as u64) {
                return Err(Unordered::GivenUp);
            }
            let conflict = if let Some(literal) = self.clauses.next_to_apply() {
                let (from, to) = self.clauses.pair(literal);
                self.require(from, to, Some(literal))
                    .or_else(|| self.clauses.propagate(literal))
            } else if let Some(miss) = self
                .sequence
                .replay(|part, read| !self.only_refutes || !self.distant.contains_key(&(part, read.state)))
            {
                self.repair(miss)
            } else {
                if self.sequence.order.len() >= forget_at {
                    forget_at = self.sequence.order.len() + REMEMBERED;
                    self.forget();
                }
                if !self.sequence.grow() {
                    return Ok(self.sequence.take_order());
                }
                spent = spent.saturating_sub(STEPS_PER_PART);
                None
            };
            let Some(conflict) = conflict else { continue };
            self.clauses.return_to(conflict);
            match self.clauses.learn(conflict) {
                Ok(_) => self.sequence.retract(|literal| self.clauses.is_true(literal)),
                Err(mut support) => {
                    let count = self.history.parts.len() as u32;
                    let dead_ends = support.split_off(support.partition_point(|&part| part < count));
                    if !self.widen(&dead_ends, true)
                        && (self.is_beyond_help(&support) || !self.widen(&dead_ends, false))
                    {
                        return Err(Unordered::Refuted(support));
                    }
                    self.forget();
                }
            }
        }
    }

    /// Whether a few parts evidently have no order, whichever other sources they get.
    fn is_beyond_help(&mut self, parts: &[u32]) -> bool {
        self.sequence.steps += STEPS_PER_PART;
        parts.len() <= NEARBY
            && has_order(
                self.history,
                parts,
                &reads_of(self.history, parts),
                self.respects,
                &mut 1024,
            ) == Some(false)
    }

    fn forget(&mut self) {
        self.sequence.retract(|_| false);
        self.clauses = Clauses::default();
        self.dead_ends.clear();
    }

    fn require(&mut self, from: u32, to: u32, literal: Option<Literal>) -> Option<u32> {
        let (clause, parts) = self.sequence.require(from, to, literal)?;
        Some(self.clauses.add_conflict(clause, parts))
    }

    /// Chooses the likeliest way to repair a miss, or returns a conflict if all are ruled out.
    fn repair(&mut self, miss: Miss) -> Option<u32> {
        let Miss { reader, read, writer } = miss;
        let only = self.sequence.only_source(read);
        if only != NONE && self.sequence.place(only) > self.sequence.place(reader) {
            return self.require(only, reader, None);
        }
        self.choose_ways(miss);
        let ways = self.ways.iter().copied();
        let best = ways
            .clone()
            .filter(|&(from, to)| {
                self.clauses
                    .find(from, to)
                    .is_none_or(|it| !self.clauses.is_true(!it))
            })
            .max_by_key(|&(from, to)| {
                let lead = i64::from(self.times[to as usize]) - i64::from(self.times[from as usize]);
                if self.is_unused(from) { -lead.abs() } else { lead }
            });
        let Some((from, to)) = best else {
            let clause = ways
                .filter_map(|(from, to)| self.clauses.find(from, to))
                .collect();
            let mut support = Vec::from_iter([reader].into_iter().chain((writer != NONE).then_some(writer)));
            for (_, read, sources) in self.needs.clone() {
                support.push((self.history.parts.len() + self.dead_ends.len()) as u32);
                support.extend_from_slice(&self.sources[sources.clone()]);
                self.dead_ends
                    .push((Miss { read, ..miss }, self.sources[sources].to_vec()));
            }
            return Some(self.clauses.add_conflict(clause, support));
        };
        if self.is_unused(from) {
            self.times[from as usize] = self.times[reader as usize];
            let need = self.needs.iter().find(|need| need.0 == to);
            self.used
                .entry(need.map_or(read, |need| need.1).state)
                .or_default()
                .push((from, self.history.part(reader).completed));
        }
        let literal = self.clauses.literal(from, to);
        self.clauses.decide(literal);
        None
    }

    /// Fills `ways` with the possible fixes for a failed read. Each fix is a pair `(a, b)` that asks for part `a` to be
    /// placed before part `b`, which the current order does not do. Every valid order satisfies at least one of the
    /// fixes.
    fn choose_ways(&mut self, miss: Miss) {
        let Miss { reader, read, writer } = miss;
        self.sources.clear();
        self.ways.clear();
        self.needs.clear();
        self.needs.push((reader, read, 0..0));
        let mut at = 0;
        while let Some(&(needy, read, _)) = self.needs.get(at) {
            let first = self.sources.len();
            self.add_sources(Miss { read, ..miss });
            self.needs[at].2 = first..self.sources.len();
            self.sequence.steps += NEARBY + self.sources.len() - first;
            for &source in self.sources[first..].iter().filter(|&&source| source != needy) {
                let place = self.sequence.place(source);
                if place > self.sequence.place(needy) {
                    self.ways.push((source, needy));
                } else if writer != NONE && place < self.sequence.place(writer) {
                    self.ways.push((writer, source));
                } else if self.needs.iter().all(|need| need.0 != source) {
                    let condition = self
                        .history
                        .condition(source)
                        .expect("any other source would have had its effect");
                    self.needs.push((source, condition, 0..0));
                }
            }
            at += 1;
        }
        if writer != NONE && !self.history.precedes(writer, reader, self.respects) {
            self.ways.push((reader, writer));
        }
    }

    fn is_unused(&self, part: u32) -> bool {
        self.history.part(part).completed == NEVER && self.sequence.place(part) == NONE
    }

    /// Whether a source may come between the writer and the reader of a miss.
    fn fits(&self, source: u32, Miss { reader, read, writer }: Miss) -> bool {
        let precedes = |one, other| self.history.precedes(one, other, self.respects);
        source != reader
            && !precedes(reader, source)
            && (writer == NONE || !precedes(source, writer))
            && self.history.explains(source, read)
    }

    /// The sources of a read that were invoked before it completed, the latest first.
    fn begun(&self, miss: Miss) -> impl Iterator<Item = u32> {
        let (all, end) = (
            self.history.sources(miss.read),
            self.history.part(miss.reader).completed,
        );
        let earlier = all.partition_point(|&source| source < miss.reader);
        let during = all[earlier..]
            .iter()
            .take_while(|&&source| self.history.part(source).invoked < end)
            .count();
        all[..earlier + during].iter().rev().copied()
    }

    fn add_sources(&mut self, miss: Miss) {
        let mut sources = std::mem::take(&mut self.sources);
        let first = sources.len();
        let (all, is_timed) = (
            self.history.sources(miss.read),
            self.respects == Evidence::Realtime,
        );
        if all.len() <= if is_timed { 1 } else { NEARBY } {
            sources.extend_from_slice(all);
        } else {
            let is_near = |&source: &u32| !is_timed || self.history.part(source).completed != NEVER;
            sources.extend(self.begun(miss).take(NEARBY).filter(is_near));
            let since = self
                .history
                .parts
                .get(miss.writer as usize)
                .map_or(0, |part| part.invoked);
            let used = self.used.get(&miss.read.state).into_iter().flatten().rev();
            sources.extend(used.take(NEARBY).take_while(|it| it.1 > since).map(|it| it.0));
            sources.extend(
                self.distant
                    .get(&(miss.reader, miss.read.state))
                    .into_iter()
                    .flatten(),
            );
        }
        sources
            .extract_if(first.., |source| !self.fits(*source, miss))
            .for_each(drop);
        self.sources = sources;
    }

    /// Gives more sources to the reads of these dead ends: a first one that is unused, or else twice as many of any
    /// kind. Returns whether there were any.
    fn widen(&mut self, dead_ends: &[u32], by_unused: bool) -> bool {
        let mut has_grown = false;
        for &number in dead_ends {
            let (miss, tried) = &self.dead_ends[number as usize - self.history.parts.len()];
            let (read, all) = ((miss.reader, miss.read.state), self.history.sources(miss.read));
            let known = self.distant.get(&read).map_or(0, Vec::len);
            let is_new = |source: &u32| self.fits(*source, *miss) && !tried.contains(source);
            let more = if by_unused {
                Vec::from_iter(
                    self.begun(*miss)
                        .find(|it| self.is_unused(*it) && is_new(it))
                        .filter(|_| known == 0),
                )
            } else {
                let mut more: Vec<u32> = all.iter().copied().filter(is_new).collect();
                more.sort_by_key(|&it| {
                    (
                        !self.is_unused(it),
                        self.times[it as usize].abs_diff(self.times[miss.reader as usize]),
                    )
                });
                more.truncate(known + 1);
                self.sequence.steps += all.len();
                more
            };
            if !more.is_empty() {
                has_grown = true;
                self.distant.entry(read).or_default().extend(more);
            }
        }
        has_grown
    }
}
