//! Shrinks each difference that a run found between two dumps to a short sequence of requests that reproduces it. The
//! last request of that sequence is called the culprit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use ordeal_model::{Case, Difference, IDLE, Purpose, Round, Shrinker, is_scenario};

use super::options::is_upgrade;
use super::round::{Exerciser, control};
use super::testbed::Testbed;

/// The time budget for shrinking, counted from the end of the search. `workloads reduce` can shrink further.
const SHRINKING: Duration = Duration::from_secs(60);
/// The time budget that applies instead of `SHRINKING` if the user lists known bugs. It is longer because the verdict
/// then depends on shrinking, which shows whether a difference is one of the known bugs.
const SHRINKING_KNOWN: Duration = Duration::from_secs(180);
/// The maximum number of failing sequences for which `unexplained` verifies that the difference first appears at a
/// culprit. There is no limit if the user lists known bugs.
const MOST_VERIFIED: usize = 60;
/// The maximum number of sequences to shrink at once among those whose difference no culprit explains. Shrinking one
/// often finds a culprit that explains the others.
const MOST_UNEXPLAINED: usize = 3;

#[derive(Default)]
struct Progress {
    /// The (round, sequence, field) of each difference that has already been considered for shrinking.
    shrunk: BTreeSet<(usize, Option<usize>, String)>,
    /// Maps the id of each case that has been tried to the fields that differed in it.
    tried: BTreeMap<String, BTreeSet<String>>,
}

impl Progress {
    fn differs(&self, case: &Case, field: &str) -> bool {
        self.tried.get(&case.id()).is_some_and(|it| it.contains(field))
    }
}

impl<T: Testbed> Exerciser<T> {
    pub(super) async fn shrink(&mut self) -> Result<()> {
        let has_known = !self.options.known.is_empty();
        let deadline = match has_known {
            true => self.testbed.now() + SHRINKING_KNOWN,
            false => (self.testbed.now() + SHRINKING).min(self.options.deadline.unwrap_or(Duration::MAX)),
        };
        let mut progress = Progress::default();
        loop {
            self.control_unowned_fields().await?;
            let mut shrinkers = self.shrinkers_of_findings(&mut progress).await?;
            if self.testbed.now() > deadline {
                if !has_known {
                    return Ok(());
                }
                shrinkers.clear();
            }
            if shrinkers.is_empty() {
                shrinkers = self.unexplained(&mut progress).await?;
            }
            if !shrinkers.is_empty() && self.testbed.now() > deadline {
                let doubt = format!(
                    "there was no time to shrink every difference in {}, so a known bug may hide another. Lower \
                     --time-limit",
                    shrinkers[0].field
                );
                self.doubts.extend(has_known.then_some(doubt));
                return Ok(());
            }
            if !shrinkers.is_empty() {
                self.run_shrinkers(shrinkers, deadline).await?;
                continue;
            }
            // Retry the failing sequences without their culprits. A sequence that contains the culprit of a known bug
            // may also trigger another bug.
            let stripped = if has_known {
                self.ledger.without_culprits()
            } else {
                Vec::new()
            };
            if self.try_once(stripped, &mut progress).await? == 0 {
                return Ok(());
            }
        }
    }

    fn is_shrinkable(&self, case: &Case) -> bool {
        let is_repeatable = |it| !is_upgrade(it) && !is_scenario(it);
        case.faults.iter().all(is_repeatable) && self.options.sequences > 1
    }

    /// Creates a shrinker for each new finding that has no culprit yet. Skips a finding if a control round without
    /// faults shows that the differing field changes on its own.
    async fn shrinkers_of_findings(&mut self, progress: &mut Progress) -> Result<Vec<Shrinker>> {
        let (mut shrinkers, mut idle, mut wait) = (Vec::new(), control(Vec::new()), IDLE);
        for difference in self.ledger.findings() {
            let is_open = self.ledger.culprit(&difference).is_none()
                && (progress.shrunk).insert((difference.round, difference.sequence, difference.field()));
            let Some(case) = self.ledger.case(&difference).filter(|_| is_open) else {
                continue;
            };
            // The field may change merely because time passed during the faults, so test it without faults too.
            if !difference.comparison.follows_requests && self.controlled.insert(difference.field()) {
                idle.sequences.push(case.requests.clone());
                wait = wait.max(Duration::from_nanos(
                    difference.between.1.0 - difference.between.0.0,
                ));
            }
            if self.is_shrinkable(&case) {
                shrinkers.push(Shrinker::new(difference.field(), case));
            }
        }
        if idle.sequences.len() > 1 {
            idle.sequences.iter_mut().flatten().for_each(|it| it.after = 0);
            self.play(&idle, wait).await?;
        }
        shrinkers.retain(|it| !self.ledger.unstable.contains_key(&it.field));
        Ok(shrinkers)
    }

    /// Creates shrinkers for failing sequences that contain the culprit request of a finding, but whose difference does
    /// not first appear at that request. Such a sequence may trigger a second bug.
    async fn unexplained(&mut self, progress: &mut Progress) -> Result<Vec<Shrinker>> {
        let (culprits, mut suspects) = (self.ledger.culprits(), Vec::new());
        for difference in self.ledger.searched() {
            let Some(case) = self.ledger.case(difference).filter(|it| self.is_shrinkable(it)) else {
                continue;
            };
            for field in difference.fields() {
                let is_culprit =
                    |at: &usize| culprits.contains(&(field.clone(), case.requests[*at].name.clone()));
                // For each culprit, two prefixes of the sequence: one that ends just before it, and one that ends with
                // it.
                let steps = (0..case.requests.len()).filter(is_culprit);
                let steps = Vec::from_iter(steps.map(|at| [case.start(at), case.start(at + 1)]));
                if !steps.is_empty() && !self.is_known_for_any_request(difference, &case, &field) {
                    suspects.push((
                        (difference.round, difference.sequence, field),
                        case.clone(),
                        steps,
                    ));
                }
            }
        }
        suspects.sort_by_key(|(_, case, _)| case.size());
        if self.options.known.is_empty() {
            suspects.truncate(MOST_VERIFIED);
        }
        let parts = suspects.iter().flat_map(|(_, _, steps)| steps.concat());
        self.try_once(parts.collect(), progress).await?;
        suspects.retain(|(id, _, steps)| {
            let begins = |[before, with]: &[Case; 2]| {
                !progress.differs(before, &id.2) && progress.differs(with, &id.2)
            };
            !progress.shrunk.contains(id) && !steps.iter().any(begins)
        });
        // Run each whole sequence again, and keep it only if its difference recurs. Otherwise it cannot be shrunk.
        self.try_once(suspects.iter().map(|it| it.1.clone()).collect(), progress)
            .await?;
        suspects.retain(|(id, case, _)| progress.differs(case, &id.2));
        suspects.truncate(MOST_UNEXPLAINED);
        progress.shrunk.extend(suspects.iter().map(|it| it.0.clone()));
        Ok(Vec::from_iter(
            suspects
                .into_iter()
                .map(|(id, case, _)| Shrinker::new(id.2, case)),
        ))
    }

    /// Whether this field of the difference matches a known bug, no matter which request is the culprit.
    fn is_known_for_any_request(&self, difference: &Difference, case: &Case, field: &str) -> bool {
        let change = difference.changes.iter().find(|it| it.field() == field);
        change.is_some_and(|change| {
            let signature = case.needed_by(change.signature());
            self.options
                .known
                .iter()
                .any(|bug| ordeal_judge::may_be_bug(signature.clone(), &bug.signature))
        })
    }

    async fn run_shrinkers(&mut self, mut shrinkers: Vec<Shrinker>, deadline: Duration) -> Result<()> {
        let fields = Vec::from_iter(BTreeSet::from_iter(shrinkers.iter().map(|it| it.field.as_str())));
        self.testbed.say(&format!(
            "shrinking the differences in {:.300}",
            fields.join(", ")
        ));
        let kill = self
            .options
            .faults
            .iter()
            .find(|it| it.kind.name() == "kill")
            .cloned();
        while shrinkers.iter().any(|it| !it.is_done) && self.testbed.now() < deadline {
            let open = Vec::from_iter(shrinkers.iter_mut().filter(|it| !it.is_done));
            let candidates = Vec::from_iter(open.iter().map(|it| it.candidates(kill.as_ref())));
            let mut results = self
                .try_cases(&candidates.concat(), Purpose::Trial)
                .await?
                .into_iter();
            for (shrinker, own) in open.into_iter().zip(&candidates) {
                let same = |found: Vec<Difference>| {
                    self.ledger.case(found.iter().find(|it| it.has(&shrinker.field))?)
                };
                let own = Vec::from_iter(results.by_ref().take(own.len()).map(same));
                shrinker.advance(own);
            }
        }
        if shrinkers.iter().any(|it| !it.is_done) && !self.options.known.is_empty() {
            let doubt = "there was no time to shrink every difference, so a known bug may hide another";
            self.doubts.push(doubt.to_owned());
        }
        let shrunk = Vec::from_iter(shrinkers.into_iter().filter(|it| it.is_done).map(|it| it.best));
        self.try_cases(&shrunk, Purpose::Shrunk).await.map(drop)
    }

    /// Tries the cases that have not been tried yet, and returns their number.
    async fn try_once(&mut self, mut cases: Vec<Case>, progress: &mut Progress) -> Result<usize> {
        cases.retain(|case| {
            let is_new = !case.requests.is_empty()
                && self.is_shrinkable(case)
                && !progress.tried.contains_key(&case.id());
            is_new && progress.tried.insert(case.id(), BTreeSet::new()).is_none()
        });
        for (case, found) in cases.iter().zip(self.try_cases(&cases, Purpose::Trial).await?) {
            (progress.tried).insert(case.id(), found.iter().flat_map(Difference::fields).collect());
        }
        Ok(cases.len())
    }

    /// Runs the cases, and returns the differences found in each. Cases with the same faults share a round.
    async fn try_cases(&mut self, cases: &[Case], purpose: Purpose) -> Result<Vec<Vec<Difference>>> {
        let (mut results, mut left) = (vec![Vec::new(); cases.len()], Vec::from_iter(0..cases.len()));
        while let Some(first) = left.first() {
            let faults = cases[*first].faults.clone();
            let alike = left.iter().copied().filter(|it| cases[*it].faults == faults);
            let chosen = Vec::from_iter(alike.take(3 * self.options.sequences));
            left.retain(|it| chosen.binary_search(it).is_err());
            let sequences = chosen.iter().map(|it| cases[*it].requests.clone()).collect();
            let earlier = self.ledger.differences.len();
            self.play(
                &Round {
                    purpose,
                    faults,
                    sequences,
                },
                Duration::ZERO,
            )
            .await?;
            for difference in &self.ledger.differences[earlier..] {
                if let Some(sequence) = difference.sequence {
                    results[chosen[sequence]].push(difference.clone());
                }
            }
        }
        Ok(results)
    }
}
