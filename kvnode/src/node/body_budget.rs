//! Accounts for the memory that request and response bodies hold.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::Node;

/// Most bytes of bodies that are held at once; short ones are taken beyond it, or a few clients that send long ones slowly
/// would keep everybody else out, operators too.
pub(crate) const MAX_HELD_BYTES: usize = 64 << 20;

/// Counts the bytes of all bodies that are held.
#[derive(Debug, Default)]
pub struct Intake {
    pub(crate) held: AtomicUsize,
    /// Bytes of long answers that wait for their clients.
    answers: AtomicUsize,
}

/// Bytes of an answer that its client has not taken yet; they count until this is dropped.
pub struct Untaken {
    node: Arc<Node>,
    bytes: usize,
}

impl Drop for Untaken {
    fn drop(&mut self) {
        self.node
            .intake()
            .answers
            .fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Intake {
    /// Counts an answer of so many bytes; `None` if there is no room for it beside the others.
    pub fn answer(node: &Arc<Node>, bytes: usize) -> Option<Untaken> {
        let held = node.intake().answers.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let untaken = Untaken {
            node: node.clone(),
            bytes,
        };
        (held <= MAX_HELD_BYTES).then_some(untaken)
    }

    /// How many bytes are held.
    pub fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }
}
