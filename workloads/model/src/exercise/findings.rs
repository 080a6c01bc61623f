//! Groups the differences between a run's dumps into findings, and builds the scripts that reproduce them.

use std::collections::{BTreeMap, BTreeSet};

use super::dump::Change;
use super::keys::Owner;
use super::ledger::{Difference, Ledger};
use super::script::{Case, Purpose, Request, Round, Script};
use super::shrink::as_kill;
use crate::finding::Signature;

/// The most sequences that confirm a fix.
const MOST_ORIGINALS: usize = 20;

/// Describes which differences an existing finding explains, so that they are not reported again.
struct Kind {
    fields: BTreeSet<String>,
    culprit: Option<String>,
    needs_power_failure: bool,
}

impl Ledger {
    /// The requests and faults that led to a difference, if the difference belongs to a sequence.
    pub fn case(&self, difference: &Difference) -> Option<Case> {
        let (round, comparison) = (&self.rounds[difference.round], &difference.comparison);
        let end = comparison.after + usize::from(comparison.follows_requests);
        let requests = round.sequences[difference.sequence?]
            .iter()
            .filter(|it| it.after < end);
        Some(Case {
            faults: round.faults.iter().take(comparison.after).cloned().collect(),
            requests: requests.cloned().collect(),
        })
    }

    /// The *culprit* of a shrunk difference: the name of the last request in its minimal sequence. Returns `None` if
    /// the difference has not been shrunk.
    pub fn culprit(&self, difference: &Difference) -> Option<String> {
        (self.rounds[difference.round].purpose == Purpose::Shrunk).then_some(())?;
        Some(self.case(difference)?.requests.pop()?.name)
    }

    /// Returns a (field, culprit request) pair for each field of each shrunk difference.
    pub fn culprits(&self) -> BTreeSet<(String, String)> {
        let shrunk = self
            .differences
            .iter()
            .filter_map(|it| Some((it, self.culprit(it)?)));
        let pairs =
            shrunk.flat_map(|(it, name)| it.fields().into_iter().map(move |field| (field, name.clone())));
        pairs.collect()
    }

    /// The differences found in search rounds, as opposed to control rounds and the rounds that shrink a sequence.
    pub fn searched(&self) -> impl Iterator<Item = &Difference> {
        (self.differences.iter()).filter(|it| self.rounds[it.round].purpose == Purpose::Search)
    }

    pub fn signature(&self, difference: &Difference) -> Signature {
        let signature = difference.changes[0].signature();
        match self.culprit(difference).zip(self.case(difference)) {
            Some((name, case)) => case.needed_by(signature.at(&name)),
            None => signature,
        }
    }

    /// Returns the differences without their unstable fields, which are those that also change in control rounds. A
    /// difference that affects the keys of several sequences is split into one difference per sequence.
    fn stable_differences(&self) -> Vec<Difference> {
        let mut all = Vec::new();
        for difference in &self.differences {
            let mut by_owner = BTreeMap::<_, Vec<Change>>::new();
            for change in difference
                .changes
                .iter()
                .filter(|it| !self.unstable.contains_key(&it.field()))
            {
                by_owner
                    .entry(Owner::of(&change.path))
                    .or_default()
                    .push(change.clone());
            }
            all.extend(by_owner.into_values().map(|changes| difference.with(changes)));
        }
        all
    }

    /// The requests that were sent to a difference's keys before the difference was seen.
    fn requests(&self, difference: &Difference) -> Vec<Request> {
        let earlier = || {
            let owner = Owner::of(&difference.changes[0].path)?;
            self.rounds
                .get(owner.round)?
                .sequences
                .get(owner.sequence)
                .cloned()
        };
        self.case(difference)
            .map(|it| it.requests)
            .or_else(earlier)
            .unwrap_or_default()
    }

    /// Returns the simplest difference of each kind, keeping only the changes that no simpler finding explains. A
    /// shrunk finding explains changes to its fields in any sequence that contains its culprit request. If the finding
    /// needs a power failure, that sequence must follow one too. A finding that is not shrunk explains changes to its
    /// fields after any request.
    pub fn findings(&self) -> Vec<Difference> {
        let mut all = self.stable_differences();
        all.sort_by_cached_key(|it| {
            // Among unshrunk differences, take those with fewer fields first. If a field differs both alone and
            // together with other fields, it then gets a finding of its own, instead of being explained by the larger
            // difference.
            let unshrunk = self
                .culprit(it)
                .is_none()
                .then(|| (it.sequence.is_none() && it.has_key(), it.fields().len()));
            (unshrunk, self.case(it).map(|case| case.size()))
        });
        let mut kinds = Vec::<Kind>::new();
        all.retain_mut(|difference| {
            let (requests, culprit) = (self.requests(difference), self.culprit(difference));
            let mut faults = self.rounds[difference.round]
                .faults
                .iter()
                .take(difference.comparison.after);
            let loses_power = faults.any(|it| as_kill(it).is_some());
            let unexplained = |has: &dyn Fn(&String) -> bool| {
                let applies =
                    |it: &&Kind| it.culprit.iter().all(has) && (loses_power || !it.needs_power_failure);
                let explained = BTreeSet::from_iter(kinds.iter().filter(applies).flat_map(|it| &it.fields));
                Vec::from_iter(
                    difference
                        .changes
                        .iter()
                        .filter(|it| !explained.contains(&it.field()))
                        .cloned(),
                )
            };
            let mut changes = unexplained(&|name| requests.iter().any(|it| it.name == *name));
            // Earlier findings seem to explain every change, because this sequence contains their culprits. However,
            // shrinking showed that the sequence needs its own culprit, so it may be another bug. Keep it, unless a
            // finding with the same culprit, or with no culprit, explains one of its changes.
            if changes.is_empty() && culprit.is_some() {
                changes = unexplained(&|name| Some(name) == culprit.as_ref());
                if changes.len() < difference.changes.len() {
                    changes.clear();
                }
            }
            if !changes.is_empty() {
                kinds.push(Kind {
                    fields: difference.fields(),
                    needs_power_failure: loses_power && culprit.is_some(),
                    culprit,
                });
            }
            difference.changes = changes;
            !difference.changes.is_empty()
        });
        all
    }

    /// The failing sequences of the search, with the culprit requests of all findings removed. A sequence that still
    /// fails shows another bug.
    pub fn without_culprits(&self) -> Vec<Case> {
        let culprits = BTreeSet::from_iter(self.differences.iter().filter_map(|it| self.culprit(it)));
        let strip = |mut case: Case| {
            let before = case.requests.len();
            case.requests.retain(|it| !culprits.contains(&it.name));
            (1..before).contains(&case.requests.len()).then_some(case)
        };
        self.searched().filter_map(|it| strip(self.case(it)?)).collect()
    }

    /// The script that repeats a difference, or else the whole run.
    pub fn script(&self, difference: Option<&Difference>) -> Script {
        let last = difference.map_or(self.rounds.len().saturating_sub(1), |it| it.round);
        let rounds = match difference.and_then(|it| self.case(it)) {
            Some(case) if self.rounds[last].purpose != Purpose::Search => {
                vec![case.into_round(self.rounds[last].purpose)]
            }
            _ => self
                .rounds
                .iter()
                .take(last + 1)
                .filter(|it| it.purpose != Purpose::Control)
                .cloned()
                .collect(),
        };
        let marker = self.marker.clone();
        Script {
            rounds,
            marker,
            shrink: false,
        }
    }

    /// A script of the search's failing sequences that differ in the same field as `shrunk` and contain its culprit
    /// request.
    pub fn originals(&self, shrunk: &Difference) -> Option<Script> {
        let (name, mut rounds) = (self.culprit(shrunk)?, Vec::<Round>::new());
        let cases = (self.searched())
            .filter(|it| it.has(&shrunk.field()))
            .filter_map(|it| self.case(it))
            .filter(|case| case.requests.iter().any(|it| it.name == name));
        for case in cases.take(MOST_ORIGINALS) {
            match rounds.iter_mut().find(|it| it.faults == case.faults) {
                Some(round) => round.sequences.push(case.requests),
                None => rounds.push(case.into_round(Purpose::Search)),
            }
        }
        let marker = self.marker.clone();
        (!rounds.is_empty()).then_some(Script {
            rounds,
            marker,
            shrink: true,
        })
    }
}
