//! Draws sequences of requests.
//!
//! Most requests do something only after certain others. So a sequence uses a few templates that are neighbours in the
//! list, and often starts with the requests that once led to some response to one of them.

use std::collections::BTreeMap;

use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::keys::KEYS;
use super::pattern::Pattern;
use super::script::Request;

const LONGEST_OPENING: usize = 14;

pub(crate) struct Sequences {
    start: Vec<Pattern>,
    templates: Vec<(String, Pattern)>,
    /// By the name of a template and the shape of a response, accepted requests that ended with that.
    openings: BTreeMap<String, BTreeMap<String, Vec<Request>>>,
    random: ChaCha12Rng,
}

impl Sequences {
    /// `except` are the names of templates to leave out.
    pub(crate) fn new(
        start: Vec<Pattern>,
        all: &[Pattern],
        except: &[String],
        seed: u64,
    ) -> Result<Self, String> {
        let short = Vec::from_iter(all.iter().map(|it| it.name(0)));
        let named = all.iter().zip(&short).map(|(pattern, name)| {
            let is_shared = short.iter().filter(|it| *it == name).count() > 1;
            (pattern.name(if is_shared { 2 } else { 0 }), pattern.clone())
        });
        let templates = Vec::from_iter(named.filter(|(name, _)| !except.contains(name)));
        if templates.is_empty() {
            return Err("there is no request to send".to_owned());
        }
        Ok(Self {
            start,
            templates,
            openings: BTreeMap::new(),
            random: ChaCha12Rng::seed_from_u64(seed),
        })
    }

    /// Whether sequences have keys of their own.
    pub(crate) fn are_separate(&self) -> bool {
        self.templates.iter().any(|(_, it)| it.has_prefix())
    }

    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.random.random_range(0..limit)
    }

    pub(crate) fn draw(&mut self) -> Vec<Request> {
        let all = self.templates.len();
        let keys = Vec::from_iter(1..=[1, 1, 2, KEYS][self.below(4)]);
        let (first, width, size) = (
            self.below(all),
            [8, 16, 16, all][self.below(4)],
            3 + self.below(8),
        );
        let mut subset = Vec::from_iter((0..size).map(|_| (first + self.below(width)) % all));
        subset.push(self.below(all));
        let random = &mut self.random;
        let request = |name: String, text: String| Request {
            name,
            text: text.trim().to_owned(),
            ..Request::default()
        };
        let mut requests = Vec::new();
        if let Some(known) = self.openings.get(&self.templates[subset[0]].0)
            && random.random_bool(0.7)
        {
            requests.extend(
                known
                    .values()
                    .nth(random.random_range(0..known.len()))
                    .into_iter()
                    .flatten()
                    .cloned(),
            );
        } else {
            for pattern in &self.start {
                for key in keys.iter().filter(|key| **key == 1 || pattern.has_key()) {
                    requests.push(request(pattern.name(0), pattern.draw(&[*key], random)));
                }
            }
        }
        for _ in 0..random.random_range(3..20) {
            let (name, pattern) = &self.templates[subset[random.random_range(0..subset.len())]];
            requests.push(request(name.clone(), pattern.draw(&keys, random)));
        }
        requests
    }

    /// Learns from the accepted requests of a sequence, each with its response.
    pub(crate) fn learn(&mut self, accepted: &[(Request, String)]) {
        for (place, (request, response)) in accepted.iter().enumerate().take(LONGEST_OPENING) {
            let known = self.openings.entry(request.name.clone()).or_default();
            let opening = known.entry(shape(response)).or_default();
            // Some longer ones are taken too, so that the openings keep changing.
            if opening.is_empty() || place < opening.len() || self.random.random_bool(0.1) {
                *opening = accepted[..=place].iter().map(|(it, _)| it.clone()).collect();
            }
        }
    }
}

/// The start of a response without its data. It keeps apart nothing, zero, negative numbers and other results.
fn shape(response: &str) -> String {
    let mut shape = String::new();
    for letter in response.chars() {
        if !letter.is_alphanumeric() || letter == '0' && !shape.ends_with('x') {
            shape.push(letter);
        } else if !shape.ends_with('x') {
            shape.push('x');
        }
    }
    shape.chars().take(12).collect()
}
