//! The messages of the control socket.

use serde::{Deserialize, Serialize};

use crate::fault::FaultSpec;
use crate::fault::effect::Effect;
use crate::fault::probe::Probe;
use crate::fault::record::{Applied, FaultId, Healed, Status, Undone};
use crate::fault::target::Target;
use crate::plan::FaultPlan;
use units::Span;

/// A request on the control socket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum Question {
    /// Report the cluster's status.
    Status,
    /// Apply a fault.
    Apply {
        fault: FaultSpec,
        /// If set, the fault is undone automatically after this time.
        #[serde(default, rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Span>,
    },
    /// Resolve a fault without applying it.
    Preview { fault: FaultSpec },
    /// Check that the cluster supports every step of a plan.
    Check { plan: FaultPlan },
    /// Undo one fault.
    Undo { id: FaultId },
    /// Resume paused nodes.
    Resume { target: Target },
    /// Undo everything.
    Heal,
}

/// A response on the control socket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum Answer {
    /// Response to [`Question::Status`].
    Status(Status),
    /// Response to [`Question::Apply`].
    Applied(Applied),
    /// Response to [`Question::Preview`].
    Preview {
        /// What the fault would do.
        effect: Effect,
        /// A description of the affected nodes.
        sentence: String,
    },
    /// Response to [`Question::Check`] if the plan is supported. Otherwise a refusal lists every problem.
    Able,
    /// Response to [`Question::Undo`].
    Undone(Undone),
    /// Response to [`Question::Resume`].
    Resumed {
        /// The probes of the resumed nodes.
        seen: Vec<Probe>,
    },
    /// Response to [`Question::Heal`].
    Healed(Healed),
    /// The request failed.
    Refused {
        message: String,
        /// True if the request was invalid (an unknown node, for example); false if executing it failed.
        bad_input: bool,
    },
}
