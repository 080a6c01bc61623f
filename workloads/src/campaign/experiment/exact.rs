//! Repeats a simulated run with its own seeds, whole or up to a branch.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::Outcome;
use super::live::{job, outcome};
use super::subject::Subject;
use crate::campaign::{Executor, Results, forget};
use crate::config::Settings;
use crate::record::folder::write_whole;
use crate::record::results::Validity;
use crate::simulation::{Branch, Divergence, Record};

/// The most changed inputs that are named.
const MOST_CHANGES: usize = 5;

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
        let (mut args, options) = subject.recorded.clone();
        if let Some(system) = system {
            (args.system, args.bug) = (system.to_owned(), None);
        }
        if let Some(plan) = &record.plan {
            write_whole(
                args.plan.insert(scratch.join("given-plan.json")),
                plan.to_json().as_bytes(),
            )?;
        }
        let config = Settings::new(&args, &options)?;
        Ok(Some(Self {
            subject,
            record,
            config,
        }))
    }

    /// Repeats the run, and prints how it compares. Returns its outcome and whether it matched; `None` if interrupted.
    pub(in crate::campaign) fn repeat(&mut self, executor: &Executor<'_>) -> Result<Option<(Outcome, bool)>> {
        let Some((outcome, folder)) = self.run(executor, None)? else {
            return Ok(None);
        };
        nemesis::say!(
            "  the same seed: {}",
            nemesis::out::one_line(&outcome.to_string())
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

    /// Whether the finding comes back in this branch. `None` if that is not known.
    pub(crate) fn branch(&self, executor: &Executor<'_>, branch: Branch) -> Result<Option<bool>> {
        let Some((outcome, Some(folder))) = self.run(executor, Some(branch))? else {
            return Ok(None);
        };
        let matches = self.compare(&folder, branch.at_ns)?;
        let fails = branch_fails(&outcome, Results::read(&folder)?.analysis.valid);
        forget(executor.store, &folder);
        let said = match fails {
            Some(false) => "does not fail".to_owned(),
            _ => nemesis::out::one_line(&outcome.to_string()),
        };
        nemesis::say!("  the same run up to {:.3} s: {said}", branch.at_ns as f64 / 1e9);
        Ok(fails.filter(|_| matches))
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
            nemesis::out::one_line(&changes.join(", "))
        );
        Ok(false)
    }

    /// Also returns the run's folder, if the guest has finished it.
    fn run(
        &self,
        executor: &Executor<'_>,
        branch: Option<Branch>,
    ) -> Result<Option<(Outcome, Option<PathBuf>)>> {
        let mut config = self.config.clone();
        config
            .simulation
            .as_mut()
            .context("the run's test.toml lacks --simulate")?
            .branch = branch;
        let is_finished = |run: &PathBuf| matches!(Record::read(run), Ok(Some(Record { failure: None, .. })));
        Ok(executor.run(&job("the same seed", &config))?.map(|ran| {
            let outcome = outcome(&ran, &self.subject.finding.all_symptoms(), &config.known_bugs());
            (outcome, ran.results.and(ran.folder).filter(is_finished))
        }))
    }
}

/// A branch leaves out faults that the run must have, so it passes if the checker finds its `history` valid. Another
/// symptom may be the same bug, and decides nothing.
fn branch_fails(outcome: &Outcome, history: Validity) -> Option<bool> {
    match (outcome, history) {
        (Outcome::Failed(_), _) => Some(true),
        (Outcome::Passed, _) | (Outcome::Inconclusive(_), Validity::Valid) => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::Signature;

    #[test]
    fn unchecked_branch_or_another_symptom_is_no_pass() {
        let inconclusive = Outcome::Inconclusive(String::new());
        assert_eq!(branch_fails(&inconclusive, Validity::Valid), Some(false));
        assert_eq!(branch_fails(&inconclusive, Validity::Unknown), None);
        assert_eq!(
            branch_fails(
                &Outcome::AnotherBug(vec![Signature::new("crash")]),
                Validity::Valid
            ),
            None
        );
    }
}
