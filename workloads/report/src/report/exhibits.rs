//! What the nodes said about a proof: their responses, log lines and traffic.

use std::collections::BTreeMap;

use ordeal_model::responses::{Invoked, Response};
use ordeal_model::traffic::{DIAGRAM, FILE};

use super::counterexample::ProofOperation;
use super::escape::Escaped;
use super::log_leads::LogLead;

#[derive(Debug, Default)]
pub struct Exhibits {
    pub responses: BTreeMap<Invoked, Response>,
    pub leads: Vec<LogLead>,
    pub traffic: Captured,
}

/// What a run has of the traffic between its nodes.
#[derive(Debug, Default)]
pub enum Captured {
    #[default]
    Nothing,
    /// A capture without packets.
    Silence,
    /// A capture and its diagram. Holds the sentence on what they cover.
    Drawn(String),
    /// Why the capture has no diagram.
    Failed(String),
}

impl Exhibits {
    /// An operation's response and the rule that classified it, in one line.
    pub(super) fn response(&self, operation: &ProofOperation) -> Option<String> {
        self.responses
            .get(&(operation.process, operation.invoked))
            .map(Response::to_string)
    }
}

impl Captured {
    /// The report's paragraph on the traffic.
    pub(super) fn html(&self, is_valid: bool) -> String {
        let text = match self {
            Self::Nothing if is_valid => return String::new(),
            Self::Nothing => {
                "There is no capture of the traffic between nodes. Only the lab's switch records one, \
                              unless the run has <code>--capture none</code>."
                    .to_owned()
            }
            Self::Silence => "The nodes sent each other no packets during the run.".to_owned(),
            Self::Drawn(coverage) => format!(
                "See what the nodes sent each other in the <a href=\"{DIAGRAM}\">message diagram</a>, or open \
                 <a href=\"{FILE}\">{FILE}</a> in Wireshark. {} A bundle has these two files only with \
                 <code>--traffic</code>.",
                Escaped(coverage)
            ),
            Self::Failed(error) => format!("The messages in {FILE} were not drawn: {}.", Escaped(error)),
        };
        format!("<p id=\"traffic\">{text}</p>\n")
    }
}
