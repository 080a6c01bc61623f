//! Searches for an order that respects process order.
//!
//! If each read identifies its write, ordering the writes of each key decides the question ([`arrange`]).
//! Otherwise the search goes depth first through the positions of all processes:
//!
//! - Observations are taken as soon as they are possible: they change no state, so nothing is lost.
//! - Operations are tried in invocation order, which is usually close to a valid order.
//! - The constraints from [`saturate`] are enforced.
//! - A configuration (positions and states) that failed is not tried again. It is stored in full, because a
//!   hash collision would cause a wrong verdict.

use std::mem;

use hashbrown::HashSet;
use rustc_hash::FxBuildHasher;

use super::arrangement::arrange;
use super::program::{Answer, Need, Piece, Program};
use super::saturation::{Before, Saturated, saturate};
use crate::history::OpId;
use crate::model::Domain;
use crate::search::{Exhausted, Meter};

/// A step of the search.
#[derive(Clone, Copy, Debug)]
enum Move {
    Take { process: u32, next: u32 },
    Skip { process: u32 },
}

/// An entry of the undo log.
#[derive(Clone, Copy, Debug)]
struct Done {
    process: u32,
    key: u32,
    before: u32,
    taken: bool,
}

/// A configuration and its untried moves.
#[derive(Clone, Copy, Debug)]
struct Frame {
    /// Length of the undo log when it was reached.
    depth: usize,
    /// Where its untried moves start in the move stack. The last is tried first.
    moves: usize,
}

/// Number of words processed that count as one move.
const EFFORT_PER_MOVE: u64 = 1024;
/// Number of words processed between budget checks.
pub(super) const EFFORT_PER_LOOK: u64 = 2048 * EFFORT_PER_MOVE;
/// Cost of inspecting a process's next operation, in words. There may be tens of thousands of processes.
const HEAD: u64 = 32;

pub(super) fn search<D: Domain>(program: &mut Program<'_, D>, meter: &mut Meter<'_>) -> Answer {
    let before = match saturate(program, program.domain, meter) {
        Saturated::Contradiction => return Answer::Illegal,
        Saturated::Nothing => Before::default(),
        Saturated::Order(graph) => {
            let before = graph.before.clone();
            match arrange(*graph, program.required(), meter) {
                // The arrangement respects only the reads-from relation, so its order may not replay. Then fall back to
                // the depth-first search.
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
    // Charge the remaining work. Minimization runs thousands of searches, each of which may be too short to charge the
    // meter on its own.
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
    /// Number of required operations taken.
    required: usize,
    furthest: usize,
    /// Total number of required operations.
    all: usize,
    /// The part of the program's effort already charged to the meter.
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

    /// Charges the meter for the work since the last call.
    fn look(&mut self, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        let effort = self.program.effort - mem::replace(&mut self.counted, self.program.effort);
        meter.allow(self.bytes(), effort / EFFORT_PER_MOVE)
    }

    /// Accounts for inspecting one process, and checks the budget if enough work has accumulated.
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

    /// Takes all possible observations and pushes the available moves. Returns `true` if every required
    /// operation has been taken.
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
            // The last operation of a process needs no skip move: it can stay untaken.
            let last = self.positions[process] as usize + 1 == self.program.processes[process].len();
            if piece.need == Need::Optional && !last {
                moves.push((piece.op, Move::Skip { process: number }));
            }
            let state = self.states[piece.key as usize];
            if let Some(next) = self.program.step(state, piece.class)
                && self.is_in_turn(process)
            {
                // Taking an optional operation that changes nothing is the same as skipping it.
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
        // Moves are popped from the end: earliest invocation first, and optional operations only after all
        // other moves.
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

    /// Approximate memory use, in bytes.
    fn bytes(&self) -> u64 {
        let each = (self.positions.len() + self.states.len()) * 4 + 32;
        let beside = self.program.bytes + self.before.bytes();
        let listed = self.done.capacity() * size_of::<Done>()
            + self.frames.capacity() * size_of::<Frame>()
            + self.moves.capacity() * size_of::<Move>();
        beside + (self.failed.capacity() * each + listed) as u64
    }
}
