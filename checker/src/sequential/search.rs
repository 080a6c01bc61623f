//! Searches for an order that respects process order.
//!
//! Where it is known who wrote what was seen, the writes of each key are put in order ([`arrange`]), and that decides it.
//! Otherwise it goes depth first through the positions of all processes:
//!
//! - Observations are taken as soon as they are possible: they change no state, so nothing is lost.
//! - Operations are tried in the order of their invocations: a history is mostly what it seems to be.
//! - What must come before an operation in every order ([`saturate`]) comes before it here.
//! - A configuration (positions and states) that failed is not tried again. It is remembered in full: two that
//!   are taken for one would make a wrong verdict.

use std::mem;

use hashbrown::HashSet;
use rustc_hash::FxBuildHasher;

use super::arrangement::arrange;
use super::program::{Answer, Need, Piece, Program};
use super::saturation::{Before, Saturated, saturate};
use crate::history::OpId;
use crate::model::Domain;
use crate::search::{Exhausted, Meter};

/// One way to go on.
#[derive(Clone, Copy, Debug)]
enum Move {
    Take { process: u32, next: u32 },
    Skip { process: u32 },
}

/// What was done, to be undone.
#[derive(Clone, Copy, Debug)]
struct Done {
    process: u32,
    key: u32,
    before: u32,
    taken: bool,
}

/// A configuration with what is still to be tried in it.
#[derive(Clone, Copy, Debug)]
struct Frame {
    /// How much had been done when it was reached.
    depth: usize,
    /// Its untried moves are those from here to the end, last first.
    moves: usize,
}

/// So many words gone through count for a move.
const EFFORT_PER_MOVE: u64 = 1024;
/// And so many are a reason to look at the budget.
pub(super) const EFFORT_PER_LOOK: u64 = 2048 * EFFORT_PER_MOVE;
/// To look at the next operation of a process takes as long as so many words: there may be tens of thousands of them.
const HEAD: u64 = 32;

pub(super) fn search<D: Domain>(program: &mut Program<'_, D>, meter: &mut Meter<'_>) -> Answer {
    let before = match saturate(program, program.domain, meter) {
        Saturated::Contradiction => return Answer::Illegal,
        Saturated::Nothing => Before::default(),
        Saturated::Order(graph) => {
            let before = graph.before.clone();
            match arrange(*graph, program.required(), meter) {
                // It may hang on more than who wrote what was seen.
                Answer::Legal(order) if !program.explains(&order) => before,
                answer => return answer,
            }
        }
    };
    let mut walk = Walk {
        positions: vec![0; program.processes.len()],
        states: vec![0; program.keys],
        done: Vec::new(),
        frames: Vec::new(),
        moves: Vec::new(),
        failed: HashSet::with_hasher(FxBuildHasher),
        required: 0,
        furthest: 0,
        all: program.required(),
        counted: program.effort,
        before,
        program,
    };
    let found = walk.search(meter);
    // Whoever makes a violation small asks thousands of questions, each of which may end before the meter is asked.
    let _ = walk.look(meter);
    match found {
        Ok(true) => Answer::Legal(walk.order()),
        Ok(false) => Answer::Illegal,
        Err(limit) => Answer::Exhausted {
            limit,
            taken: walk.furthest,
        },
    }
}

struct Walk<'p, 'd, D: Domain> {
    program: &'p mut Program<'d, D>,
    positions: Vec<u32>,
    states: Vec<u32>,
    done: Vec<Done>,
    frames: Vec<Frame>,
    moves: Vec<Move>,
    failed: HashSet<Box<[u32]>, FxBuildHasher>,
    /// How many of those that must be taken are.
    required: usize,
    furthest: usize,
    /// How many there are of them.
    all: usize,
    /// The program's effort that the meter was told of.
    counted: u64,
    /// What must have been taken before each operation.
    before: Before,
}

impl<D: Domain> Walk<'_, '_, D> {
    /// Whether there is an order.
    fn search(&mut self, meter: &mut Meter<'_>) -> Result<bool, Exhausted> {
        if self.arrive(meter)? {
            return Ok(true);
        }
        while let Some(&Frame { depth, moves }) = self.frames.last() {
            self.undo(depth);
            if self.moves.len() == moves {
                self.frames.pop();
                continue;
            }
            let next = self.moves.pop().expect("more than the frame's first");
            self.make(next);
            if self.arrive(meter)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Tells the meter what was gone through since it was last asked.
    fn look(&mut self, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        let effort = self.program.effort - mem::replace(&mut self.counted, self.program.effort);
        meter.allow(self.bytes(), effort / EFFORT_PER_MOVE)
    }

    /// Goes to the next operation of a process; looks at the budget before, where much was gone through.
    fn go_on(&mut self, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        if self.program.effort - self.counted >= EFFORT_PER_LOOK {
            self.look(meter)?;
        }
        self.program.effort += HEAD;
        Ok(())
    }

    fn head(&self, process: usize) -> Option<Piece> {
        let pieces = &self.program.processes[process];
        pieces.get(self.positions[process] as usize).copied()
    }

    /// Whether the next operation of a process may come before all others that are left.
    fn is_in_turn(&mut self, process: usize) -> bool {
        self.program.effort += self.before.width() as u64;
        let position = self.positions[process] as usize;
        let branch = self.program.branches[process];
        branch.is_none_or(|from| self.positions[from.process] >= from.position)
            && self.before.allows(process, position, &self.positions)
    }

    /// Takes what can be taken for nothing and lists how to go on; true if nothing is left that must be done.
    fn arrive(&mut self, meter: &mut Meter<'_>) -> Result<bool, Exhausted> {
        self.observe(meter)?;
        self.furthest = self.furthest.max(self.required);
        if self.required == self.all {
            return Ok(true);
        }
        self.program.effort += EFFORT_PER_MOVE + (self.positions.len() + self.states.len()) as u64;
        let configuration: Box<[u32]> = self.positions.iter().chain(&self.states).copied().collect();
        if !self.failed.insert(configuration) {
            return Ok(false);
        }
        let mut moves: Vec<(OpId, Move)> = Vec::new();
        for process in 0..self.positions.len() {
            self.go_on(meter)?;
            let Some(piece) = self.head(process) else { continue };
            let number = process as u32;
            // What comes last in its process need not be skipped: it is left.
            let last = self.positions[process] as usize + 1 == self.program.processes[process].len();
            if piece.need == Need::Optional && !last {
                moves.push((piece.op, Move::Skip { process: number }));
            }
            let state = self.states[piece.key as usize];
            if let Some(next) = self.program.step(state, piece.class)
                && self.is_in_turn(process)
            {
                // What may never happen and changes nothing is as good as left.
                if piece.need == Need::Required || next != state {
                    moves.push((
                        piece.op,
                        Move::Take {
                            process: number,
                            next,
                        },
                    ));
                }
            }
        }
        // The first invoked is tried first, and so comes last here; of unknown ones, only when all else failed.
        moves.sort_by_key(|(op, _)| std::cmp::Reverse(*op));
        let optional = |(_, way): &(OpId, Move)| match *way {
            Move::Skip { .. } => false,
            Move::Take { process, .. } => {
                self.head(process as usize).map(|piece| piece.need) == Some(Need::Optional)
            }
        };
        let (late, early): (Vec<_>, Vec<_>) = moves.into_iter().partition(optional);
        self.frames.push(Frame {
            depth: self.done.len(),
            moves: self.moves.len(),
        });
        self.moves
            .extend(late.into_iter().chain(early).map(|(_, way)| way));
        Ok(false)
    }

    fn observe(&mut self, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        let mut again = true;
        while again {
            again = false;
            for process in 0..self.positions.len() {
                self.go_on(meter)?;
                while let Some(piece) = self.head(process).filter(|piece| piece.observes) {
                    let state = self.states[piece.key as usize];
                    if self.program.step(state, piece.class) != Some(state) || !self.is_in_turn(process) {
                        break;
                    }
                    self.make(Move::Take {
                        process: process as u32,
                        next: state,
                    });
                    again = true;
                }
            }
        }
        Ok(())
    }

    fn make(&mut self, way: Move) {
        let (Move::Take { process, .. } | Move::Skip { process }) = way;
        let piece = self.head(process as usize).expect("a move is of a head");
        let before = self.states[piece.key as usize];
        if let Move::Take { next, .. } = way {
            self.states[piece.key as usize] = next;
        }
        self.required += usize::from(piece.need == Need::Required);
        self.positions[process as usize] += 1;
        self.done.push(Done {
            process,
            key: piece.key,
            before,
            taken: matches!(way, Move::Take { .. }),
        });
    }

    fn undo(&mut self, depth: usize) {
        while self.done.len() > depth {
            let done = self.done.pop().expect("longer than that");
            self.positions[done.process as usize] -= 1;
            self.states[done.key as usize] = done.before;
            let piece = self.head(done.process as usize).expect("it was taken");
            self.required -= usize::from(piece.need == Need::Required);
        }
    }

    fn order(&self) -> Vec<OpId> {
        let mut positions = vec![0; self.positions.len()];
        let mut order = Vec::with_capacity(self.done.len());
        for done in &self.done {
            let process = done.process as usize;
            let piece = self.program.processes[process][positions[process]];
            positions[process] += 1;
            order.extend(done.taken.then_some(piece.op));
        }
        order
    }

    /// About how many bytes are held.
    fn bytes(&self) -> u64 {
        let each = (self.positions.len() + self.states.len()) * 4 + 32;
        let beside = self.program.bytes + self.before.bytes();
        let listed = self.done.capacity() * size_of::<Done>()
            + self.frames.capacity() * size_of::<Frame>()
            + self.moves.capacity() * size_of::<Move>();
        beside + (self.failed.capacity() * each + listed) as u64
    }
}
