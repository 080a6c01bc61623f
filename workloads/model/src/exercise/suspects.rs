//! Collects the requests that get a new error after a fault, to repeat them with their own keys and values.
//!
//! A [witness](super::witness) shows only that some request of that name works, on new keys.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::Outcome;

use super::keys::Owner;
use super::pattern::rendered_size;
use super::script::Request;
use super::witness::{Response, kind_of};

/// A request's name, and the kind of its error.
type Symptom = (String, String);

fn symptom(response: &Response) -> Symptom {
    (response.request.name.clone(), kind_of(&response.error))
}

/// A request's name, and that of the last accepted request on its key.
type Succession = (String, Option<String>);

fn succession(request: &Request, earlier: &[Request]) -> Succession {
    let start = request.text.find("{prefix}");
    let key = start.and_then(|at| request.text.get(at..=at + "{prefix}".len()));
    let mut accepted = earlier.iter().filter(|it| it.is_accepted);
    let previous = accepted.rfind(|it| key.is_none_or(|key| it.text.contains(key)));
    (request.name.clone(), previous.map(|it| it.name.clone()))
}

#[derive(Debug)]
pub struct Suspect {
    pub owner: Owner,
    pub request: Request,
    /// Sequences that ended with an accepted request of this name: the largest one, and one that followed the same
    /// request on its key.
    pub precedents: Vec<Vec<Request>>,
    symptom: Symptom,
}

impl Suspect {
    /// Whether `response` has the same name and kind of error.
    pub fn recurs_in(&self, response: &Response) -> bool {
        response.outcome != Outcome::Ok && symptom(response) == self.symptom
    }
}

#[derive(Debug, Default)]
pub struct Suspects {
    /// What occurred before the first fault, or has been examined.
    explained: BTreeSet<Symptom>,
    pending: BTreeMap<Symptom, (Owner, Request, Succession)>,
    /// For each name, the size of the largest accepted request, and its sequence.
    largest: BTreeMap<String, (usize, Vec<Request>)>,
    /// The first sequence that ended with an accepted request in each succession.
    accepted: BTreeMap<Succession, Vec<Request>>,
}

impl Suspects {
    /// Records the response to a request that followed `earlier` in its sequence.
    pub fn observe(&mut self, response: &Response, earlier: &[Request], follows_fault: bool) {
        let request = &response.request;
        if !request.has_key() {
            return;
        }
        let succession = succession(request, earlier);
        if response.outcome == Outcome::Ok {
            let sequence = || [earlier, std::slice::from_ref(request)].concat();
            let size = rendered_size(&request.text);
            let largest = self.largest.entry(request.name.clone()).or_default();
            if size > largest.0 {
                *largest = (size, sequence());
            }
            self.accepted.entry(succession).or_insert_with(sequence);
        } else if follows_fault {
            let suspect = (response.owner, request.clone(), succession);
            self.pending.insert(symptom(response), suspect);
        } else {
            self.explained.insert(symptom(response));
        }
    }

    /// Removes and returns the suspects of `round`. The keys of earlier rounds may have been cleared.
    pub fn take(&mut self, round: usize) -> Vec<Suspect> {
        let pending = std::mem::take(&mut self.pending).into_iter();
        let due = pending
            .filter(|(symptom, (owner, ..))| owner.round == round && !self.explained.contains(symptom));
        due.filter_map(|(symptom, (owner, request, succession))| {
            let mut precedents = vec![self.largest.get(&request.name)?.1.clone()];
            precedents.extend(self.accepted.get(&succession).cloned());
            Some(Suspect {
                owner,
                request,
                precedents,
                symptom,
            })
        })
        .collect()
    }

    /// Stops suspecting requests like this one.
    pub fn explain(&mut self, suspect: Suspect) {
        self.explained.insert(suspect.symptom);
    }
}
