//! The tests' oracle, which tries every order of a handful of operations.

use crate::history::{Moments, OpId};
use crate::model::{Domain, Invocation, Model, Observed};

/// One operation and the positions of its invocation and completion.
struct Piece {
    call: Invocation,
    invoked: usize,
    completed: usize,
    /// The piece that must come before this one: the previous step of its drain, or the operation that its process
    /// completed in the instant of its invocation.
    after: Option<usize>,
    taken: bool,
}

/// Maximum number of operations for which all orders are tried.
pub(crate) const MOST: usize = 12;

/// Whether some order explains the moments, or `None` if there are more than [`MOST`] operations.
///
/// An operation may come next if no remaining one completed before it was invoked. Completed operations are
/// required, and the others optional.
pub(crate) fn explains<D: Domain>(domain: &D, moments: &Moments<'_>) -> Option<bool> {
    let mut ops: Vec<OpId> = Vec::new();
    let mut pieces: Vec<Piece> = Vec::new();
    for (at, (op, completes)) in moments.iter().enumerate() {
        if completes {
            for piece in (0..ops.len()).filter(|&piece| ops[piece] == op && moments.is_complete(op)) {
                pieces[piece].completed = at;
            }
            continue;
        }
        let Ok(Some(call)) = domain.call(moments.operation(op), moments.is_complete(op)) else {
            continue;
        };
        let must = |at: &usize| pieces[*at].call.result != Observed::Unknown;
        let mut after = moments.after(op, |before| {
            ops.iter().rposition(|&known| known == before).filter(must)
        });
        for call in domain.steps(call, moments) {
            let next = (call.result != Observed::Unknown).then_some(pieces.len());
            ops.push(op);
            pieces.push(Piece {
                call,
                invoked: at,
                completed: usize::MAX,
                after,
                taken: false,
            });
            after = next.or(after);
        }
    }
    for piece in &mut pieces {
        if piece.call.result == Observed::Unknown {
            piece.completed = usize::MAX;
        }
    }
    (pieces.len() <= MOST).then(|| any_order(domain.rules(), &domain.rules().init(), &mut pieces))
}

fn any_order<M: Model>(model: &M, state: &M::State, pieces: &mut [Piece]) -> bool {
    let required = |piece: &Piece| piece.call.result != Observed::Unknown;
    if !pieces.iter().any(|piece| !piece.taken && required(piece)) {
        return true;
    }
    let earliest = pieces
        .iter()
        .filter(|piece| !piece.taken)
        .map(|piece| piece.completed)
        .min();
    for at in 0..pieces.len() {
        let piece = &pieces[at];
        let in_turn = piece.after.is_none_or(|before| pieces[before].taken);
        if piece.taken || !in_turn || earliest.is_some_and(|earliest| earliest < piece.invoked) {
            continue;
        }
        if let Some(next) = model.step(state, &piece.call) {
            pieces[at].taken = true;
            if any_order(model, &next, pieces) {
                return true;
            }
            pieces[at].taken = false;
        }
    }
    false
}
