//! Repeats a simulated run with its own seeds, whole or up to a branch.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use ordeal_cluster::Branch;
use ordeal_judge::Recurrence;
use ordeal_model::Validity;
use ordeal_model::simulation::{Divergence, Record};
use ordeal_model::write_whole;
use ordeal_runner::{RunSpec, Settings};

use super::live::{job, observe, run_in_budget};
use super::subject::Subject;
use crate::campaign::{Executor, Results, forget};

/// The most changed inputs that are named.
const MOST_CHANGES: usize = 5;

/// How far apart, in seconds, the proofs of one failure may be in two branches. Both have the same operations.
const SLACK_S: f64 = 0.5;

/// How a branch continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sequel {
    Passes,
    SameFailure,
    /// The bug occurred again, at another time. That says nothing about the original failure.
    FreshFailure,
}

/// A simulated finding.
pub(crate) struct Exact<'a> {
    subject: &'a Subject,
    pub(crate) record: Record,
    /// The settings that the run was started with.
    pub(crate) config: Settings,
}

impl<'a> Exact<'a> {
    /// `None` for a normal finding. `system` replaces the finding's own. Its plan is written to the folder `scratch`.
    pub(crate) fn open(subject: &'a Subject, system: Option<&str>, scratch: &Path) -> Result<Option<Self>> {
        let Some(record) = Record::read(&subject.folder)? else {
            return Ok(None);
        };
        let mut spec = subject.recorded.clone();
        system.inspect(|name| spec.replace_system(name));
        if let Some(plan) = &record.plan {
            write_whole(
                spec.plan_file.insert(scratch.join("given-plan.json")),
                plan.to_json().as_bytes(),
            )?;
        }
        let config = Settings::new(&spec)?;
        Ok(Some(Self {
            subject,
            record,
            config,
        }))
    }

    /// Repeats the run, and prints how it compares. Returns its outcome and whether it matched; `None` if interrupted.
    pub(in crate::campaign) fn repeat(
        &mut self,
        executor: &Executor<'_>,
    ) -> Result<Option<(Recurrence, bool)>> {
        let Some((outcome, folder)) = self.run(executor, None)? else {
            return Ok(None);
        };
        nemesis::say!(
            "  the same seed: {}",
            nemesis::os::out::one_line(&outcome.to_string())
        );
        let Some(folder) = folder else {
            return Ok(Some((outcome, false)));
        };
        let matches = self.compare(&folder, u64::MAX)?;
        if matches {
            nemesis::say!("  exact: every event of the history is the same");
            self.record.exact = true;
            self.record.write(&self.subject.folder)?;
            forget(executor.store, &folder);
        }
        Ok(Some((outcome, matches)))
    }

    /// Runs a branch. `None` if it shows nothing.
    pub(crate) fn branch(&self, executor: &Executor<'_>, branch: Branch) -> Result<Option<Sequel>> {
        let Some((outcome, Some(folder))) = self.run(executor, Some(branch))? else {
            return Ok(None);
        };
        let matches = self.compare(&folder, branch.at_ns)?;
        let (results, finding) = (Results::read(&folder)?, &self.subject.finding);
        let again = results
            .findings()
            .into_iter()
            .find(|it| it.shows(&finding.all_symptoms()));
        let proofs = again.and_then(|it| finding.circumstances.between_s.zip(it.circumstances.between_s));
        let load_end = results.conduct.load_end_ns as f64 / 1e9;
        let is_fresh = proofs.is_some_and(|(old, new)| is_fresh(old, new, load_end));
        let sequel = branch_fails(&outcome, results.analysis.valid).map(|fails| match (fails, is_fresh) {
            (false, _) => Sequel::Passes,
            (true, false) => Sequel::SameFailure,
            (true, true) => Sequel::FreshFailure,
        });
        forget(executor.store, &folder);
        let said = match sequel {
            Some(Sequel::Passes) => "does not fail".to_owned(),
            Some(Sequel::FreshFailure) => "fails at another time".to_owned(),
            _ => nemesis::os::out::one_line(&outcome.to_string()),
        };
        nemesis::say!("  the same run up to {:.3} s: {said}", branch.at_ns as f64 / 1e9);
        Ok(sequel.filter(|_| matches))
    }

    /// Whether the run in `folder` has the finding's events before `until_ns`. Prints the difference.
    pub(crate) fn compare(&self, folder: &Path, until_ns: u64) -> Result<bool> {
        let Some(divergence) = Divergence::between([&self.subject.folder, folder], until_ns)? else {
            return Ok(true);
        };
        let mut changes = self.record.changes(&Record::read(folder)?.unwrap_or_default());
        if changes.is_empty() {
            changes.push("no recorded input. A program may use RDRAND, or count in a spin loop".to_owned());
        } else if changes.len() > MOST_CHANGES {
            let more = changes.drain(MOST_CHANGES..).count();
            changes.push(format!("and {more} more"));
        }
        nemesis::say!(
            "  not the same run: {divergence}\n  changed: {}",
            nemesis::os::out::one_line(&changes.join(", "))
        );
        Ok(false)
    }

    /// Also returns the run's folder, if the guest has finished it.
    fn run(
        &self,
        executor: &Executor<'_>,
        branch: Option<Branch>,
    ) -> Result<Option<(Recurrence, Option<PathBuf>)>> {
        ensure!(
            self.config.simulate,
            "the run's test.toml lacks `simulate = true`"
        );
        let spec = RunSpec {
            branch,
            ..self.config.spec.clone()
        };
        let is_finished = |run: &PathBuf| matches!(Record::read(run), Ok(Some(Record { failure: None, .. })));
        Ok(
            run_in_budget(executor, job("the same seed", spec), &self.config)?.map(|ran| {
                let outcome = observe(
                    &ran,
                    &self.subject.finding.all_symptoms(),
                    &self.config.known_bugs(),
                )
                .outcome;
                (outcome, ran.results.and(ran.folder).filter(is_finished))
            }),
        )
    }
}

/// Whether the proof at the times `new` is of another occurrence than that at `old`. What only the checks after the load
/// find has no time of its own.
fn is_fresh(old: (f64, f64), new: (f64, f64), load_end: f64) -> bool {
    new.1 <= load_end && (new.0 > old.1 + SLACK_S || new.1 < old.0 - SLACK_S)
}

/// A branch leaves out faults that the run must have, so it passes if the checker finds its `history` valid. Another
/// symptom may be the same bug, and decides nothing.
fn branch_fails(outcome: &Recurrence, history: Validity) -> Option<bool> {
    match (outcome, history) {
        (Recurrence::Failed(_), _) => Some(true),
        (Recurrence::Passed, _) | (Recurrence::Inconclusive(_), Validity::Valid) => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use ordeal_model::Signature;

    use super::*;

    #[test]
    fn failure_at_another_time_of_the_load_is_fresh() {
        let proofs = [(1.0, 2.0), (7.0, 7.1), (4.5, 7.0), (5.2, 5.3), (8.2, 8.2)];
        assert_eq!(
            proofs.map(|it| is_fresh((4.0, 5.0), it, 8.0)),
            [true, true, false, false, false]
        );
    }

    #[test]
    fn unchecked_branch_or_another_symptom_is_no_pass() {
        let inconclusive = Recurrence::Inconclusive(String::new());
        assert_eq!(branch_fails(&inconclusive, Validity::Valid), Some(false));
        assert_eq!(branch_fails(&inconclusive, Validity::Unknown), None);
        assert_eq!(
            branch_fails(
                &Recurrence::AnotherBug(vec![Signature::new("crash")]),
                Validity::Valid
            ),
            None
        );
    }
}
