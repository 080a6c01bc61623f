//! Runs recipes on real clusters.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use rand::RngExt;

use super::{Outcome, Recipe};
use crate::campaign::{Executor, Job, Ran, Results, Verdict, bound, fits, forget};
use crate::config::Settings;
use crate::finding::Signature;
use crate::record::folder::write_whole;

/// The least time that a run takes in addition to its load.
const OVERHEAD: Duration = Duration::from_secs(1);
/// What an inconclusive run adds to the next of its recipe. A pass takes more operations than a failure.
const MORE_LOAD: Duration = Duration::from_secs(4);
/// A slow system may extend a recipe's load to this multiple.
const EXTENSION: u32 = 6;

pub(crate) struct LiveRunner<'a> {
    pub(crate) executor: Executor<'a>,
    pub(crate) config: &'a Settings,
    bug: &'a Signature,
    /// The recipe of each inconclusive run so far.
    inconclusive: Vec<Recipe>,
}

impl<'a> LiveRunner<'a> {
    pub(crate) fn new(executor: Executor<'a>, config: &'a Settings, bug: &'a Signature) -> Self {
        Self {
            executor,
            config,
            bug,
            inconclusive: Vec::new(),
        }
    }

    /// The settings that run `recipe`, whose plan is written to `plan`.
    pub(crate) fn configure(&self, recipe: &Recipe, plan: &Path) -> Result<Settings> {
        write_whole(plan, recipe.plan.to_json().as_bytes())?;
        let mut config = Settings {
            nemesis: Vec::new(),
            families: vec![recipe.faults().into_iter().cloned().collect()],
            plan: Some((plan.to_owned(), recipe.plan.clone())),
            nodes: recipe.nodes,
            keys: recipe.keys,
            concurrency: recipe.clients,
            time_limit: recipe.length(),
            open_ended: true,
            extend_to: self
                .config
                .extend_to
                .map(|limit| limit.max(recipe.length() * EXTENSION)),
            ..self.config.clone()
        };
        let spare = recipe.spare.as_deref().map(str::parse).transpose();
        config.system.defaults.spare = spare.map_err(anyhow::Error::msg)?;
        if config
            .reserve
            .iter()
            .map(|reserved| reserved.clients)
            .sum::<usize>()
            > recipe.clients
        {
            config.reserve.clear();
        }
        Ok(config)
    }

    /// Like [`Runner::run`](super::Runner::run), and prints a line that starts with `label`. Also returns the run's
    /// folder, which is kept only if the run found a bug.
    pub(in crate::campaign) fn run(
        &mut self,
        label: &str,
        recipe: &Recipe,
    ) -> Result<Option<(Outcome, Option<PathBuf>)>> {
        let retries = self
            .inconclusive
            .iter()
            .filter(|it| *it == recipe)
            .take(3)
            .count();
        let longer = recipe.lasting(recipe.length() + MORE_LOAD * retries as u32);
        let (store, estimate) = (self.executor.store, longer.length() + OVERHEAD);
        if !fits(estimate, self.executor.deadline) {
            return Ok(None);
        }
        let mut config = self.configure(&longer, &store.join("candidate.json"))?;
        if let Some(simulation) = &mut config.simulation {
            // With the same timing, every run of a recipe would be the same run.
            simulation.timing_seed =
                rand::make_rng::<rand::rngs::ChaCha12Rng>().random_range(1..1_000_000_000);
        }
        let Some(mut ran) = self.executor.run(&job(label, &config))? else {
            return Ok(None);
        };
        let outcome = outcome(&ran, self.bug);
        nemesis::say!("  {}", nemesis::out::one_line(&format!("{label}: {outcome}")));
        if matches!(outcome, Outcome::Inconclusive(_)) {
            self.inconclusive.push(recipe.clone());
        }
        let is_kept = matches!(outcome, Outcome::Failed(_) | Outcome::AnotherBug(_));
        if let Some(folder) = ran.folder.take_if(|_| !is_kept) {
            forget(store, &folder);
        }
        Ok(Some((outcome, ran.folder)))
    }
}

pub(super) fn job(label: &str, config: &Settings) -> Job {
    Job {
        label: label.to_owned(),
        arguments: config.arguments(),
        estimate: config.time_limit + OVERHEAD,
        timeout: bound(config.longest_real_load(), config.check_limit),
        log: None,
    }
}

pub(super) fn outcome(ran: &Ran, bug: &Signature) -> Outcome {
    let findings = ran.results.as_ref().map(Results::findings).unwrap_or_default();
    if let Some(same) = findings.iter().find(|finding| finding.fits(&bug.symptom())) {
        return Outcome::Failed(same.circumstances.lost_files.clone());
    }
    match (
        findings.into_iter().find(|finding| finding.known.is_none()),
        ran.verdict(),
    ) {
        (Some(other), _) => Outcome::AnotherBug(other.signature),
        (None, Verdict::Valid) => Outcome::Passed,
        (None, Verdict::Illegal) => Outcome::AnotherBug(Signature::new("violation")),
        (None, Verdict::Unknown(reasons)) => {
            Outcome::Inconclusive(reasons.into_iter().next().unwrap_or_default())
        }
        (None, Verdict::Broken(why)) => Outcome::Broken(why),
    }
}
