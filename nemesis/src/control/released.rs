//! The released messages of the control socket: frozen copies of those in `protocol`, with the same JSON.

use serde::{Deserialize, Serialize};

use super::{Client, ClientError};
use crate::fault::Fault;
use crate::fault::duration::Span;
use crate::fault::effect::Effect;
use crate::fault::probe::Probe;
use crate::fault::record::{Applied, FaultId, Healed, Status, Undone};
use crate::fault::target::Target;
use crate::plan::Plan;

/// A request on the control socket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase")]
pub enum Question {
    /// Report the cluster's status.
    Status,
    /// Apply a fault.
    Apply {
        /// The fault to apply.
        fault: Fault,
        /// If set, the fault is undone automatically after this time.
        #[serde(default, rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Span>,
    },
    /// Resolve a fault without applying it.
    Preview {
        /// The fault to resolve.
        fault: Fault,
    },
    /// Check that the cluster supports every step of a plan.
    Check {
        /// The plan to check.
        plan: Plan,
    },
    /// Undo one fault.
    Undo {
        /// The fault's ID.
        id: FaultId,
    },
    /// Resume paused nodes.
    Resume {
        /// The nodes to resume.
        target: Target,
    },
    /// Undo everything.
    Heal,
}

/// A response on the control socket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "lowercase")]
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
        /// The error message.
        message: String,
        /// True if the request was invalid (an unknown node, for example); false if executing it failed.
        bad_input: bool,
    },
}

impl Client {
    /// Sends one request and waits for the response.
    ///
    /// # Errors
    /// If no response arrives. A refusal is a response, not an error.
    pub fn ask(&mut self, question: &Question) -> Result<Answer, ClientError> {
        self.exchange(question)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::protocol;
    use crate::fault::events;
    use crate::plan::{FaultPlan, FaultStep, specs_named};

    fn sent<B: serde::de::DeserializeOwned>(message: &impl Serialize) -> B {
        serde_json::from_str(&serde_json::to_string(message).expect("plain data")).expect("understood")
    }

    #[test]
    fn released_clients_and_the_server_understand_each_other() {
        // `Fault` has no variant for a wipe.
        let (spec, second) = (
            specs_named("wipe").expect("a fault").remove(0),
            Span::from_millis(1000),
        );
        let (fault, lasting) = (Fault::from(&spec), Some(second));
        let apply: protocol::Question = sent(&Question::Apply { fault, lasting });
        assert_eq!(
            apply,
            protocol::Question::Apply {
                fault: spec.clone(),
                lasting
            }
        );

        let mut plan = FaultPlan::calm(1, second.0 * 5);
        plan.steps.push(FaultStep::new(second.0, spec.clone(), second.0));
        let check: protocol::Question = sent(&Question::Check {
            plan: Plan::from(&plan),
        });
        assert_eq!(check, protocol::Question::Check { plan });

        let applied = events::Applied {
            id: FaultId(1),
            fault: spec,
            description: "n1".to_owned(),
            effect: Effect::default(),
            seen: Vec::new(),
            bit: false,
            idle: true,
            over: true,
            took_ms: 7,
        };
        let answer: Answer = sent(&protocol::Answer::Applied(applied.clone()));
        assert_eq!(answer, Answer::Applied(applied.released()));
    }
}
