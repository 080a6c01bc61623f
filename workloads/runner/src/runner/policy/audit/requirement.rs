//! One request that an audit requires to succeed, and how it has fared at each node.

use std::collections::BTreeSet;

use checker::history::{Nanos, Value};
use ordeal_judge::Reply;
use ordeal_model::Invocation;

use super::traffic::Function;

/// After this many failed attempts, a node is taken not to serve a request that it is allowed to refuse.
pub(super) const TRIES: u32 = 5;

/// Why a request is part of an audit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// It measures its function's width, before the first fault.
    Baseline,
    OldKey,
    NewKey,
    /// It has failed at this node.
    Suspect(usize),
}

/// The step at which an attempt ended without success.
#[derive(Debug, Clone)]
pub(super) struct Setback {
    pub(super) step: Invocation,
    pub(super) reply: Reply,
    pub(super) error: String,
    /// Whether the store also gave this error before the first fault.
    pub(super) is_usual: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct AtNode {
    pub(super) is_served: bool,
    /// Whether the node counts towards the width.
    pub(super) responds: bool,
    pub(super) tries: u32,
    /// Its successes since its last failure that did not count, because its function is erratic at the node.
    pub(super) streak: u32,
    /// Whether it has had such a success.
    pub(super) is_intermittent: bool,
    /// Whether an attempt since its last success has failed after one of its own writes had succeeded.
    pub(super) has_failed_after_write: bool,
    /// When its last completed attempt began.
    pub(super) tried: Nanos,
    /// When the next may begin.
    pub(super) due: Nanos,
    pub(super) setback: Option<Setback>,
    /// Whether any attempt has ended with an error that the store also gave before the first fault.
    pub(super) gave_usual_error: bool,
}

pub(super) struct Requirement {
    pub(super) function: Function,
    pub(super) request: Invocation,
    pub(super) keys: BTreeSet<Value>,
    pub(super) origin: Origin,
    pub(super) width: usize,
    pub(super) nodes: Vec<AtNode>,
    /// Whether `request` itself may be sent again, because it has certainly had no effect.
    pub(super) may_resend: bool,
    /// Whether it is no longer required.
    pub(super) is_waived: bool,
}

impl Requirement {
    pub(super) fn is_served(&self) -> bool {
        self.nodes.iter().any(|it| it.is_served)
    }

    pub(super) fn responders(&self) -> usize {
        self.nodes.iter().filter(|it| it.responds).count()
    }

    pub(super) fn is_settled(&self) -> bool {
        match self.origin {
            _ if self.is_waived => true,
            Origin::Baseline => self.nodes.iter().all(|it| it.responds || it.tries >= TRIES),
            Origin::Suspect(node) if self.nodes[node].is_served => true,
            _ => self.is_served() && self.responders() >= self.width,
        }
    }

    /// Whether an attempt at `node` could help to settle it.
    pub(super) fn needs(&self, node: usize) -> bool {
        let at = &self.nodes[node];
        match self.origin {
            _ if self.is_settled() => false,
            Origin::Baseline => !at.responds && at.tries < TRIES,
            Origin::Suspect(first) if self.nodes[first].tries == 0 => node == first,
            _ => !at.responds || !self.is_served(),
        }
    }

    /// The nodes that it still [needs](Self::needs).
    pub(super) fn open(&self) -> impl Iterator<Item = (usize, &AtNode)> {
        self.nodes
            .iter()
            .enumerate()
            .filter(|(node, _)| self.needs(*node))
    }

    /// Whether it is unsettled, and `holds` for each node that could settle it.
    pub(super) fn fails(&self, holds: impl Fn(&AtNode) -> bool) -> bool {
        !self.is_settled() && self.open().all(|(_, at)| holds(at))
    }

    /// The setback that says the most, and its node. A follower's redirect or usual refusal says the least.
    pub(super) fn worst_setback(&self) -> Option<(usize, &Setback)> {
        let setbacks = self
            .open()
            .filter_map(|(node, at)| Some((node, at.setback.as_ref()?)));
        setbacks.min_by_key(|(_, it)| {
            (
                it.reply == Reply::Redirected,
                it.is_usual,
                it.reply == Reply::Refused,
            )
        })
    }
}
