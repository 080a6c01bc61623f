//! The short sequences whose effects are compared before and after the faults.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker::history::Outcome;
use ordeal_model::{Effect, Owner, Request, Response, rendered_size};

/// The time that a slow store, or one that limits its rate, gets for half of the copies.
pub(super) const LONGEST_COPYING: Duration = Duration::from_secs(20);

pub(super) type Sample = Vec<Request>;

#[derive(Default)]
pub(super) struct Effects {
    /// The samples, each with its effect before the first fault.
    pub(super) known: Vec<(Sample, Effect)>,
    pub(super) has_sampled: bool,
    /// The labels of the faults after which they have been compared.
    pub(super) compared: BTreeSet<String>,
}

/// For each name of a request, the smallest start of a sequence that ends with an accepted one, and with a refused one.
pub(super) fn candidates(sequences: &[Vec<Request>]) -> Vec<Sample> {
    let size = |sample: &Sample| {
        (
            sample.len(),
            sample.iter().map(|it| rendered_size(&it.text)).sum::<usize>(),
        )
    };
    let mut smallest = BTreeMap::<_, Sample>::new();
    for sequence in sequences {
        let mut accepted = Vec::new();
        for request in sequence.iter().filter(|it| it.has_key()) {
            let sample = [&accepted[..], std::slice::from_ref(request)].concat();
            let best = smallest.entry((&request.name, request.is_accepted)).or_default();
            if best.is_empty() || size(&sample) < size(best) {
                *best = sample;
            }
            if request.is_accepted {
                accepted.push(request.clone());
            }
        }
    }
    let mut all = Vec::from_iter(smallest.into_values());
    all.sort_by_key(size);
    all
}

/// Whether each request of a copy has a known outcome, and was accepted if that of its sample was. If `is_exact`, it must
/// also have been refused if that was.
pub(super) fn is_comparable(sample: &Sample, responses: &[&Response], is_exact: bool) -> bool {
    let is_usual = |(request, response): (&Request, &&Response)| match response.outcome {
        Outcome::Ok => request.is_accepted || !is_exact,
        Outcome::Fail => !request.is_accepted,
        Outcome::Info => false,
    };
    responses.len() == sample.len() && sample.iter().zip(responses).all(is_usual)
}

pub(super) fn ends_accepted(sample: &Sample) -> bool {
    sample.last().is_some_and(|it| it.is_accepted)
}

/// Whether the samples that end with an accepted request have, on average, half of `times` copies.
pub(super) fn has_half(samples: &[Sample], copies: &[Vec<Owner>], times: usize) -> bool {
    let accepted = samples
        .iter()
        .zip(copies)
        .filter(|(sample, _)| ends_accepted(sample));
    let counts = Vec::from_iter(accepted.map(|(_, copies)| copies.len()));
    2 * counts.iter().sum::<usize>() >= counts.len() * times
}
