//! Repeats a simulated run with its own seeds, whole or up to a branch.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::Outcome;
use super::live::{job, outcome};
use super::subject::Subject;
use crate::campaign::{Executor, forget};
use crate::config::Settings;
use crate::record::folder::write_whole;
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
        forget(executor.store, &folder);
        // A branch leaves out faults that the run must have, so it is rarely valid.
        let fails = matches!(outcome, Outcome::Failed(_));
        let said = match outcome {
            Outcome::Inconclusive(_) | Outcome::Passed => "does not fail".to_owned(),
            other => nemesis::out::one_line(&other.to_string()),
        };
        nemesis::say!("  the same run up to {:.3} s: {said}", branch.at_ns as f64 / 1e9);
        Ok(matches.then_some(fails))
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
            let outcome = outcome(&ran, &self.subject.finding.signature);
            (outcome, ran.results.and(ran.folder).filter(is_finished))
        }))
    }
}
