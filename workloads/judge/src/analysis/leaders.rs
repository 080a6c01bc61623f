//! Two leaders in one term, which a faulty election shows before any data is lost.

use std::collections::BTreeMap;

use checker::history::Nanos;
use serde::{Deserialize, Serialize};

/// A node's second response in a row which says that it is the leader of some term.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LeaderClaim {
    pub node: String,
    pub at_ns: u64,
    pub response: String,
}

/// Two nodes claimed to lead in the same term.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TwoLeaders {
    pub term: u64,
    claims: [LeaderClaim; 2],
    /// Whether the system promises that this cannot happen under the run's faults.
    pub is_forbidden: bool,
}

impl TwoLeaders {
    pub fn sentence(&self) -> String {
        let [first, second] = &self.claims;
        format!(
            "{} and {} both reported being the leader of term {}",
            first.node, second.node, self.term
        )
    }

    pub fn facts(&self) -> [(Nanos, String); 2] {
        (self.claims.each_ref())
            .map(|it| (Nanos(it.at_ns), format!("{} responded: {}", it.node, it.response)))
    }

    /// A line for the run's summary, if it is no finding.
    pub fn note(&self) -> Option<String> {
        let responses = self.facts().map(|(_, fact)| fact).join("; ");
        let note = format!(
            "Note: {} ({responses}). That is a finding only with `exclusive_terms = true`, in a run that damages no files",
            self.sentence()
        );
        (!self.is_forbidden).then_some(note)
    }
}

/// The first leader of each term.
pub struct LeaderTerms {
    /// `None` once two leaders have been reported.
    leaders: Option<BTreeMap<u64, LeaderClaim>>,
    is_forbidden: bool,
}

impl LeaderTerms {
    pub fn new(is_forbidden: bool) -> Self {
        Self {
            leaders: Some(BTreeMap::new()),
            is_forbidden,
        }
    }

    /// Adds a claim. Returns it together with its rival, if it is the run's first to have one.
    pub fn add(&mut self, term: u64, claim: LeaderClaim) -> Option<TwoLeaders> {
        let first = self
            .leaders
            .as_mut()?
            .entry(term)
            .or_insert(claim.clone())
            .clone();
        self.leaders.take_if(|_| first.node != claim.node)?;
        Some(TwoLeaders {
            term,
            claims: [first, claim],
            is_forbidden: self.is_forbidden,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_leader_of_a_term_is_a_finding_only_if_terms_are_exclusive() {
        for is_exclusive in [true, false] {
            let mut terms = LeaderTerms::new(is_exclusive);
            let mut add = |term, node: &str| {
                terms.add(
                    term,
                    LeaderClaim {
                        node: node.to_owned(),
                        at_ns: 0,
                        response: format!("status of {node}"),
                    },
                )
            };
            assert_eq!([add(1, "n1"), add(2, "n2"), add(1, "n1")], [None, None, None]);
            let rivals = add(1, "n3").expect("two leaders");
            assert_eq!(
                rivals.facts().map(|it| it.1),
                ["n1 responded: status of n1", "n3 responded: status of n3"]
            );
            assert_eq!([rivals.is_forbidden, rivals.note().is_none()], [is_exclusive; 2]);
        }
    }
}
