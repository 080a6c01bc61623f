//! Accounts for the memory that request and response bodies hold.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::Node;

/// The maximum bytes of bodies held at once. Small bodies are accepted beyond it; otherwise a few slow
/// clients with large bodies could lock everyone else out, including operators.
pub(crate) const MAX_HELD_BYTES: usize = 64 << 20;

/// Counts the bytes of all bodies that are held.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    pub(crate) held: AtomicUsize,
    /// The bytes of large responses that clients have not read yet.
    answers: AtomicUsize,
}

/// A reservation for an unread response, released on drop.
pub(crate) struct Untaken {
    node: Arc<Node>,
    bytes: usize,
}

impl Drop for Untaken {
    fn drop(&mut self) {
        self.node.intake.answers.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Intake {
    /// Reserves `bytes` for a response; `None` if that would exceed the budget.
    pub(crate) fn answer(node: &Arc<Node>, bytes: usize) -> Option<Untaken> {
        let held = node.intake.answers.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let untaken = Untaken {
            node: node.clone(),
            bytes,
        };
        (held <= MAX_HELD_BYTES).then_some(untaken)
    }

    /// The bytes of request bodies currently held.
    pub(crate) fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }
}
