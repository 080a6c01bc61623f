//! Conflict-driven clause learning (Marques-Silva and Sakallah 1999), for variables and clauses that appear during a search.
//!
//! The caller decides literals, applies each literal that becomes true, and reports conflicts of its own as clauses.

use std::ops::Not;

use rustc_hash::FxHashMap;

/// A variable or its negation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Literal(u32);

impl Literal {
    pub(crate) fn variable(self) -> usize {
        self.0 as usize / 2
    }
}

impl Not for Literal {
    type Output = Literal;

    fn not(self) -> Literal {
        Literal(self.0 ^ 1)
    }
}

struct Clause {
    /// The clause's literals. In a learned clause, the first two are watched.
    literals: Vec<Literal>,
    /// The clauses that it was resolved from.
    parents: Vec<u32>,
    /// The caller's evidence for the conflict.
    support: Vec<u32>,
}

#[derive(Clone, Copy, Default)]
struct Variable {
    /// The two things that it orders. Its positive literal says that the lower one comes first.
    pair: (u32, u32),
    /// Whichever of the variable's two literals is true, or `None` if it is unassigned.
    value: Option<Literal>,
    /// How many decisions had been made when it got its value.
    level: usize,
    /// The clause that forced the value, unless it was decided.
    reason: Option<u32>,
    /// Whether the current conflict analysis has visited the variable.
    is_seen: bool,
}

/// About how many words of 4 bytes a variable or a clause takes, without its lists.
const OVERHEAD: usize = 32;

/// A partial assignment and the clauses that were learned.
#[derive(Default)]
pub(crate) struct Clauses {
    variables: Vec<Variable>,
    /// The positive literal for each pair.
    literals: FxHashMap<(u32, u32), Literal>,
    clauses: Vec<Clause>,
    /// By literal, the clauses to visit when it becomes false.
    watches: Vec<Vec<u32>>,
    /// The true literals in the order of their assignment; the first `applied` were given to the caller.
    trail: Vec<Literal>,
    applied: usize,
    /// The place of each decision in the trail.
    decisions: Vec<usize>,
    /// The work so far, in literals and clauses visited.
    pub(crate) steps: usize,
    /// The memory held, in words of 4 bytes.
    pub(crate) words: usize,
}

impl Clauses {
    /// The literal which says that `first` precedes `second`, if there is a variable for that.
    pub(crate) fn find(&self, first: u32, second: u32) -> Option<Literal> {
        let literal = *self.literals.get(&(first.min(second), first.max(second)))?;
        Some(if first < second { literal } else { !literal })
    }

    /// Like [`Clauses::find`], but adds the variable if it is new.
    pub(crate) fn literal(&mut self, first: u32, second: u32) -> Literal {
        let pair = (first.min(second), first.max(second));
        let literal = *self.literals.entry(pair).or_insert_with(|| {
            self.variables.push(Variable {
                pair,
                ..Variable::default()
            });
            self.watches.extend([Vec::new(), Vec::new()]);
            self.words += OVERHEAD;
            Literal(self.watches.len() as u32 - 2)
        });
        if first < second { literal } else { !literal }
    }

    /// The two things that a literal orders, the earlier one first.
    pub(crate) fn pair(&self, literal: Literal) -> (u32, u32) {
        let (one, other) = self.variables[literal.variable()].pair;
        if literal.0 & 1 == 0 {
            (one, other)
        } else {
            (other, one)
        }
    }

    /// Makes an unassigned literal true. All true literals must have been applied.
    pub(crate) fn decide(&mut self, literal: Literal) {
        self.decisions.push(self.trail.len());
        self.assign(literal, None);
    }

    fn assign(&mut self, literal: Literal, reason: Option<u32>) {
        let variable = &mut self.variables[literal.variable()];
        assert!(variable.value.is_none(), "a variable is assigned once");
        (variable.value, variable.level, variable.reason) = (Some(literal), self.decisions.len(), reason);
        self.trail.push(literal);
    }

    /// The next true literal that the caller has not seen.
    pub(crate) fn next_to_apply(&mut self) -> Option<Literal> {
        let literal = *self.trail.get(self.applied)?;
        self.applied += 1;
        Some(literal)
    }

    /// Records a clause whose literals are all false.
    pub(crate) fn add_conflict(&mut self, literals: Vec<Literal>, support: Vec<u32>) -> u32 {
        self.add(Clause {
            literals,
            parents: Vec::new(),
            support,
        })
    }

    fn add(&mut self, clause: Clause) -> u32 {
        self.words += OVERHEAD + clause.literals.len() + clause.parents.len() + clause.support.len();
        self.clauses.push(clause);
        self.clauses.len() as u32 - 1
    }

    /// Assigns the literals that a true one forces, or returns a clause that has become false.
    pub(crate) fn propagate(&mut self, literal: Literal) -> Option<u32> {
        let falsified = !literal;
        let mut at = 0;
        while let Some(&clause) = self.watches[falsified.0 as usize].get(at) {
            let literals = &mut self.clauses[clause as usize].literals;
            let is_true = |literal: Literal| self.variables[literal.variable()].value == Some(literal);
            if literals[0] == falsified {
                literals.swap(0, 1);
            }
            let other = literals[0];
            self.steps += 1;
            if is_true(other) {
                at += 1;
                continue;
            }
            self.steps += literals.len();
            if let Some(free) = (2..literals.len()).find(|&place| !is_true(!literals[place])) {
                literals.swap(1, free);
                self.watches[literals[1].0 as usize].push(clause);
                self.watches[falsified.0 as usize].swap_remove(at);
            } else if is_true(!other) {
                return Some(clause);
            } else {
                self.assign(other, Some(clause));
                at += 1;
            }
        }
        None
    }

    /// Learns from a false clause, takes decisions back, and returns the literals that are no longer true, in the order
    /// of their assignment. If no decision is left to take back, returns the support of the refutation.
    pub(crate) fn learn(&mut self, conflict: u32) -> Result<Vec<Literal>, Vec<u32>> {
        if self.decisions.is_empty() {
            return Err(self.support(conflict));
        }
        let mut clause = self.analyze(conflict);
        let level_of = |literal: Literal| self.variables[literal.variable()].level;
        let literals = &mut clause.literals;
        let mut level = 0;
        if let Some(latest) = (1..literals.len()).max_by_key(|&at| level_of(literals[at])) {
            literals.swap(1, latest);
            level = level_of(literals[1]);
            for watched in &literals[..2] {
                self.watches[watched.0 as usize].push(self.clauses.len() as u32);
            }
        }
        let forced = literals[0];
        let undone = self.undo(level);
        let reason = self.add(clause);
        self.assign(forced, Some(reason));
        Ok(undone)
    }

    /// Takes back the decisions made after a clause became false, so that it can be learned from.
    pub(crate) fn return_to(&mut self, conflict: u32) {
        let literals = self.clauses[conflict as usize].literals.iter();
        let level = literals
            .map(|it| self.variables[it.variable()].level)
            .max()
            .unwrap_or(0);
        if level < self.decisions.len() {
            self.undo(level);
        }
    }

    pub(crate) fn is_true(&self, literal: Literal) -> bool {
        self.variables[literal.variable()].value == Some(literal)
    }

    fn undo(&mut self, level: usize) -> Vec<Literal> {
        let undone = self.trail.split_off(self.decisions[level]);
        for literal in &undone {
            self.variables[literal.variable()].value = None;
        }
        self.decisions.truncate(level);
        self.applied = self.trail.len();
        undone
    }

    /// Resolves a conflict until one literal of the last decision's level is left, which comes first in the result.
    fn analyze(&mut self, conflict: u32) -> Clause {
        let (mut literals, mut parents, mut seen) = (Vec::new(), Vec::new(), Vec::new());
        let (mut clause, mut pending, mut place) = (conflict, 0, self.trail.len());
        loop {
            parents.push(clause);
            for &literal in &self.clauses[clause as usize].literals {
                self.steps += 1;
                let variable = &mut self.variables[literal.variable()];
                if variable.level == 0 || std::mem::replace(&mut variable.is_seen, true) {
                    continue;
                }
                seen.push(literal.variable());
                if variable.level == self.decisions.len() {
                    pending += 1;
                } else {
                    literals.push(literal);
                }
            }
            let is_seen = |literal: &Literal| self.variables[literal.variable()].is_seen;
            place = self.trail[..place]
                .iter()
                .rposition(is_seen)
                .expect("a conflict involves the last level");
            pending -= 1;
            match self.variables[self.trail[place].variable()].reason {
                Some(reason) if pending > 0 => clause = reason,
                _ => break,
            }
        }
        for variable in seen {
            self.variables[variable].is_seen = false;
        }
        literals.insert(0, !self.trail[place]);
        Clause {
            literals,
            parents,
            support: Vec::new(),
        }
    }

    /// Collects the support of every clause that `conflict` was derived from. The conflict must not depend on a
    /// decision.
    fn support(&self, conflict: u32) -> Vec<u32> {
        let mut is_visited = vec![false; self.clauses.len()];
        let (mut stack, mut support) = (vec![conflict], Vec::new());
        while let Some(at) = stack.pop() {
            if std::mem::replace(&mut is_visited[at as usize], true) {
                continue;
            }
            let clause = &self.clauses[at as usize];
            support.extend(&clause.support);
            stack.extend(&clause.parents);
            for &literal in &clause.literals {
                let variable = &self.variables[literal.variable()];
                stack.extend(variable.reason.filter(|_| variable.value == Some(!literal)));
            }
        }
        support.sort_unstable();
        support.dedup();
        support
    }
}
