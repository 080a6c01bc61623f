//! `workloads soak`: one test, repeated with consecutive seeds.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use ordeal_model::redacted::write_report;
use ordeal_runner::{Flag, RunSpec, Settings};
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::bugs::Bugs;
use super::reduce::Reduced;
use super::series::Pods;
use super::{Campaign, Edition, Ending, Jobs, ManyArgs, NamedRun, STOPPED, Tally, Trial, Verdict};

/// The default first seed. It is fixed, so that a resumed command refers to the same runs.
pub(crate) const FIRST_SEED: u64 = 1;

/// Flags of `soak`.
#[derive(Debug, Clone, Args)]
pub(crate) struct SoakArgs {
    /// Number of runs. Their seeds count up from --seed, or from 1
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub runs: u32,
    /// The flags shared with `matrix`.
    #[command(flatten)]
    pub many: ManyArgs,
}

/// Runs the seeds, and returns the worst verdict as an exit code.
pub(crate) fn repeat(config: Settings, args: &SoakArgs, jobs: Jobs) -> Result<u8> {
    let configs = std::slice::from_ref(&config);
    let pods = Pods::new("soak", &args.many, configs, !args.many.run.omits(Flag::Nemesis))?;
    let edition = match &pods {
        Some(pods) => pods.edition(settings(&config)),
        None => Edition::of(settings(&config), configs)?,
    };
    let out = folder(&args.many, "soak", &config.test_name(), &edition.settings);
    let tasks: Vec<NamedRun> = seeds(&args.many, args.runs)
        .map(|seed| NamedRun::new(format!("seed {seed}"), &config, seed))
        .collect();
    if let Some(pods) = &pods
        && pods.dry_run(&tasks, &out)?
    {
        return Ok(0);
    }
    let mut campaign = Campaign::open(&args.many, &out, &edition, jobs)?;
    let ending = campaign.execute(&tasks, pods.as_ref())?;
    let trials: Vec<&Trial> = tasks.iter().filter_map(|task| campaign.trial_of(task)).collect();
    let tally = Tally::of(trials.iter().copied());
    nemesis::say!("\n{}", tally.line());
    let failures = failures(&campaign, &trials);
    failures.iter().for_each(|failure| nemesis::say!("{failure}"));
    let found = trials.iter().filter(|trial| trial.has_finding());
    let bugs = Bugs::read(
        found.filter_map(|trial| campaign.folder(trial)),
        &config.known_bugs(),
    );
    nemesis::say!("{bugs}{}", remainder(&ending, &out));
    let summary = Summary {
        test: config.test_name(),
        tally: &tally,
        left_out: tasks.len() - trials.len(),
        failures,
        bugs,
    };
    let json = serde_json::to_vec_pretty(&summary).context("soak.json")?;
    write_report(&out.join("soak.json"), json)?;
    write_report(&out.join("soak.md"), summary.markdown())?;
    Ok(tally.exit_code(&ending))
}

/// The settings of a run, without the seed.
pub(crate) fn settings(config: &Settings) -> Vec<String> {
    let spec = RunSpec {
        seed: 0,
        ..config.spec.clone()
    };
    let mut words = vec![spec.digest()];
    // Include the plan's contents, which may change while its file name stays the same.
    words.extend(config.plan.iter().map(|(_, plan)| plan.to_json()));
    words
}

/// The campaign's directory: `--out`, or else one in the results directory that is named after the settings.
pub(crate) fn folder(args: &ManyArgs, kind: &str, name: &str, settings: &[String]) -> PathBuf {
    (args.out.clone()).unwrap_or_else(|| named_folder(&args.run.store, kind, name, settings))
}

/// A folder in the results directory whose name ends in a hash of the settings.
pub(crate) fn named_folder(store: &Path, kind: &str, name: &str, settings: &[String]) -> PathBuf {
    let hash = Sha256::digest(settings.join("\0").as_bytes());
    let mark: String = hash.iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    store.join(kind).join(format!("{name}-{mark}"))
}

pub(crate) fn seeds(args: &ManyArgs, runs: u32) -> impl Iterator<Item = u64> + Clone {
    let first = if args.run.omits(Flag::Seed) {
        FIRST_SEED
    } else {
        args.run.seed
    };
    (0..u64::from(runs)).map(move |more| first.saturating_add(more))
}

/// The closing message: which runs remain, and where the results are.
pub(crate) fn remainder(ending: &Ending, out: &Path) -> String {
    let more = match ending {
        Ending {
            interrupted: true, ..
        } => format!("{STOPPED}\n"),
        Ending { left_out: 0, .. } => String::new(),
        Ending { left_out, .. } => format!("runs not started: {left_out}; repeat the command to resume\n"),
    };
    format!("{more}summary, journal and runs: {}", out.display())
}

/// A run that did not pass.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct FailedRun {
    name: String,
    verdict: Verdict,
    anomaly: Option<String>,
    sentence: String,
    folder: Option<PathBuf>,
    again: String,
    #[serde(skip)]
    command: String,
    reduced: Option<Reduced>,
}

/// The trials that did not pass.
pub(crate) fn failures(campaign: &Campaign<'_>, trials: &[&Trial]) -> Vec<FailedRun> {
    let failed = trials.iter().filter(|trial| trial.verdict != Verdict::Valid);
    failed
        .map(|trial| FailedRun {
            name: format!("seed {}", trial.seed),
            verdict: trial.verdict.clone(),
            anomaly: trial.anomaly.clone(),
            sentence: trial.sentence.clone(),
            folder: campaign.folder(trial),
            again: trial.again.clone(),
            command: campaign.command(trial),
            reduced: campaign.reduced(trial),
        })
        .collect()
}

impl std::fmt::Display for FailedRun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "  {}: {}\n           reproduce with: {}",
            self.name, self.sentence, self.command
        )?;
        if let Some(folder) = &self.folder {
            write!(f, "\n           directory: {}", folder.display())?;
        }
        if let Some(reduced) = &self.reduced {
            write!(f, "\n           {}", reduced.sentence())?;
        }
        Ok(())
    }
}

/// `soak.json`.
#[derive(Debug, Serialize)]
struct Summary<'a> {
    test: String,
    tally: &'a Tally,
    /// The number of seeds that have not been run.
    left_out: usize,
    failures: Vec<FailedRun>,
    #[serde(flatten)]
    bugs: Bugs,
}

impl Summary<'_> {
    fn markdown(&self) -> String {
        let mut text = format!("### {}: {}\n", self.test, self.tally.line());
        if self.left_out > 0 {
            let _ = writeln!(text, "\nSeeds not run: {}.", self.left_out);
        }
        text += &format!("\n{}", self.bugs.markdown());
        for failure in &self.failures {
            let _ = write!(
                text,
                "\n- **{}**: {}\n\n  ```sh\n  {}\n  ```\n",
                failure.name,
                ordeal_report::markdown(&failure.sentence),
                failure.command
            );
            if let Some(reduced) = &failure.reduced {
                let _ = writeln!(text, "\n  It was {}.", reduced.sentence());
            }
        }
        text
    }
}
