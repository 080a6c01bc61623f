//! Draws sequences of requests.
//!
//! Most requests do something only after certain others. So a sequence uses a few templates that are neighbours in the
//! list, and often starts with the requests that once led to some kind of state.

use std::collections::BTreeMap;

use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::dump::Features;
use super::keys::KEYS;
use super::pattern::Pattern;
use super::script::Request;

const LONGEST_OPENING: usize = 24;
const MOST_OPENINGS: usize = 1000;

pub struct Sequences {
    start: Vec<(String, Pattern)>,
    templates: Vec<(String, Pattern)>,
    /// The fewest requests that have led to each kind of state.
    openings: BTreeMap<Features, Vec<Request>>,
    /// One for each opening.
    weights: Vec<f64>,
    random: ChaCha12Rng,
}

/// How often each of the names occurs.
fn counts<'a>(names: impl Iterator<Item = &'a String>) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    names.for_each(|it| *counts.entry(it.clone()).or_default() += 1);
    counts
}

/// Gives each distinct template a distinct name, because known bugs refer to requests by name. Templates that start
/// with the same words get a suffix: a slash, followed by a word that only that template has, or else by a number.
fn names(start: &[Pattern], others: &[Pattern]) -> Vec<String> {
    let short = Vec::from_iter(others.iter().map(|it| it.name(0)));
    let shared = counts(short.iter());
    let longer = others
        .iter()
        .zip(&short)
        .map(|(it, name)| it.name(if shared[name] > 1 { 2 } else { 0 }));
    let mut names = Vec::from_iter(start.iter().map(|it| it.name(0)).chain(longer));
    let all = Vec::from_iter(start.iter().chain(others));
    // Group the templates by name, and then by pattern. A template may be listed twice to make it more frequent, and
    // both copies must keep the same name.
    let mut groups = BTreeMap::<String, BTreeMap<&Pattern, Vec<usize>>>::new();
    for (place, (name, pattern)) in names.iter().zip(&all).enumerate() {
        groups
            .entry(name.clone())
            .or_default()
            .entry(pattern)
            .or_default()
            .push(place);
    }
    for (name, group) in groups.into_iter().filter(|(_, group)| group.len() > 1) {
        let mut group = Vec::from_iter(group.into_iter().map(|(it, places)| (places, it.words())));
        group.sort();
        let uses = counts(group.iter().flat_map(|(_, words)| words));
        for (number, (places, words)) in (1..).zip(&group) {
            let own = words
                .iter()
                .find(|it| uses[*it] == 1)
                .cloned()
                .unwrap_or(format!("{number}"));
            places.iter().for_each(|it| names[*it] = format!("{name}/{own}"));
        }
    }
    names
}

impl Sequences {
    /// `except` are the names of templates to leave out.
    pub fn new(start: Vec<Pattern>, all: &[Pattern], except: &[String], seed: u64) -> Result<Self, String> {
        let names = names(&start, all);
        let (start_names, names) = names.split_at(start.len());
        let start = start_names.iter().cloned().zip(start).collect();
        let is_excepted = |name: &String| {
            except
                .iter()
                .any(|it| it == name || name.split('/').next() == Some(it))
        };
        let named = names.iter().cloned().zip(all.iter().cloned());
        let templates = Vec::from_iter(named.filter(|(name, _)| !is_excepted(name)));
        if templates.is_empty() {
            return Err("there is no request to send".to_owned());
        }
        Ok(Self {
            start,
            templates,
            openings: BTreeMap::new(),
            weights: Vec::new(),
            random: ChaCha12Rng::seed_from_u64(seed),
        })
    }

    /// Whether sequences have keys of their own.
    pub fn are_separate(&self) -> bool {
        self.templates.iter().any(|(_, it)| it.has_prefix())
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.random.random_range(0..limit)
    }

    pub fn draw(&mut self) -> Vec<Request> {
        let (all, mut keys) = (self.templates.len(), [1, 1, 1, 1, 2, KEYS][self.below(6)]);
        let (mut requests, mut centre) = (self.opening().unwrap_or_default(), self.below(all));
        let request = |name: String, text: String| Request {
            name,
            text: text.trim().to_owned(),
            ..Request::default()
        };
        let longest = if self.below(8) == 0 { 20 } else { 6 };
        let mut length = 1 + self.below(longest);
        if requests.is_empty() {
            length += 2;
            for (name, pattern) in &self.start {
                for key in (1..=keys).filter(|key| *key == 1 || pattern.has_key()) {
                    requests.push(request(name.clone(), pattern.draw(&[key], &mut self.random)));
                }
            }
        } else {
            let any = self.below(requests.len());
            centre = self
                .templates
                .iter()
                .position(|it| it.0 == requests[any].name)
                .unwrap_or(centre);
            let is_used = |key: &usize| {
                requests
                    .iter()
                    .any(|it| it.text.contains(&format!("{{prefix}}{key}")))
            };
            keys = (keys..=KEYS).rfind(is_used).unwrap_or(keys);
            // This lets openings lose the requests that they do not need.
            if requests.len() > 2 && any >= self.start.len() && self.below(4) == 0 {
                requests.remove(any);
            }
        }
        let (reach, size) = ([4, 8, 8, all][self.below(4)].min(all), 3 + self.below(8));
        let subset =
            Vec::from_iter((0..size).map(|_| (centre + all - reach + self.below(2 * reach + 1)) % all));
        for _ in 0..length {
            let chosen = subset[self.below(size)];
            let (name, pattern) = &self.templates[chosen];
            requests.push(request(
                name.clone(),
                pattern.draw(&Vec::from_iter(1..=keys), &mut self.random),
            ));
        }
        requests
    }

    /// Mostly, the requests that led to some state. States with a rare feature are preferred.
    fn opening(&mut self) -> Option<Vec<Request>> {
        (self.below(5) > 0).then_some(())?;
        let mut left = self.random.random::<f64>() * self.weights.iter().sum::<f64>();
        let chosen = self.weights.iter().position(|weight| {
            left -= weight;
            left <= 0.0
        })?;
        self.openings.values().nth(chosen).cloned()
    }

    /// Takes the states that a round has reached, each with the accepted requests that led to it.
    pub fn learn(&mut self, reached: Vec<(Features, Vec<Request>)>) {
        for (state, requests) in reached {
            let is_better = match self.openings.get(&state) {
                Some(known) => requests.len() <= known.len(),
                None => self.openings.len() < MOST_OPENINGS && requests.len() <= LONGEST_OPENING,
            };
            self.openings.extend(is_better.then_some((state, requests)));
        }
        let mut counts = BTreeMap::<&String, u32>::new();
        self.openings
            .keys()
            .flatten()
            .for_each(|it| *counts.entry(it).or_default() += 1);
        let rarest = |state: &Features| state.iter().map(|it| counts[&it]).min().unwrap_or(1);
        self.weights = self
            .openings
            .keys()
            .map(|it| 1.0 / f64::from(rarest(it)))
            .collect();
    }
}
