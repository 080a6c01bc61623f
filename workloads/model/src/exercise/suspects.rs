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

#[derive(Debug)]
pub struct Suspect {
    pub owner: Owner,
    pub request: Request,
    /// The sequence that ends with the largest accepted request of this name.
    pub largest: Vec<Request>,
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
    pending: BTreeMap<Symptom, (Owner, Request)>,
    /// For each name, the size of the largest accepted request, and its sequence.
    largest: BTreeMap<String, (usize, Vec<Request>)>,
}

impl Suspects {
    /// Records the response to a request that followed `earlier` in its sequence.
    pub fn observe(&mut self, response: &Response, earlier: &[Request], follows_fault: bool) {
        let request = &response.request;
        if !request.has_key() {
            return;
        }
        if response.outcome == Outcome::Ok {
            let (size, largest) = (
                rendered_size(&request.text),
                self.largest.entry(request.name.clone()).or_default(),
            );
            if size > largest.0 {
                *largest = (size, [earlier, std::slice::from_ref(request)].concat());
            }
        } else if follows_fault {
            self.pending
                .insert(symptom(response), (response.owner, request.clone()));
        } else {
            self.explained.insert(symptom(response));
        }
    }

    /// Removes and returns the suspects of `round`. The keys of earlier rounds may have been cleared.
    pub fn take(&mut self, round: usize) -> Vec<Suspect> {
        let pending = std::mem::take(&mut self.pending).into_iter();
        let due =
            pending.filter(|(symptom, (owner, _))| owner.round == round && !self.explained.contains(symptom));
        due.filter_map(|(symptom, (owner, request))| {
            let largest = self.largest.get(&request.name)?.1.clone();
            Some(Suspect {
                owner,
                request,
                largest,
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
