//! Output for CI systems: annotations, a job summary and size-limited artifacts.
//!
//! Everything is read from the directories of runs; no history is checked here. `ci/action/run` combines the parts for
//! GitHub, GitLab and this project's own CI.

mod annotate;
mod bundle;
mod exploration;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use ordeal_crash::Summary;
use ordeal_judge::results::Results;
use ordeal_judge::{Assessment, results};
use ordeal_model::{Grade, Validity, origin, results_below};
use serde::Deserialize;

pub(crate) use annotate::{AnnotateArgs, annotate};
pub(crate) use bundle::BundleArgs;
pub(super) use bundle::bundle;

/// The directory of a run, or of `crash`.
#[derive(Debug)]
struct Found {
    path: PathBuf,
    /// The contents of `results.json`; `None` if the run reached no verdict.
    results: Option<Results>,
    crash: Option<Summary>,
    /// The path of the system file, unless the system is built in.
    file: Option<String>,
    /// `:VARIANT`, or nothing.
    variant: String,
}

#[derive(Deserialize)]
struct Settings {
    system: String,
}

/// The verdict of a run, ordered worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Illegal,
    NoVerdict,
    Unknown,
    Valid,
}

impl Found {
    fn at(path: PathBuf) -> Result<Self> {
        let finished = path.join(results::FILE).is_file();
        let results = finished.then(|| Results::read(&path)).transpose()?;
        let read = |name: &str| fs::read_to_string(path.join(name)).unwrap_or_default();
        let settings = toml::from_str::<Settings>(&read("test.toml")).ok();
        let settings = settings.or_else(|| serde_json::from_str(&read("findings/1/finding.json")).ok());
        let mut system = settings
            .map(|it| origin::system(&path, &it.system))
            .unwrap_or_default();
        let colon = system.rfind(':').filter(|at| !system[*at..].contains('/'));
        Ok(Self {
            variant: system.split_off(colon.unwrap_or(system.len())),
            file: system.contains(['/', '.']).then_some(system),
            crash: Summary::read(&path)?,
            path,
            results,
        })
    }

    /// The result in Markdown.
    fn summary(&self) -> String {
        let none = |_| {
            format!(
                "### No verdict: {}\n\nThe run left no summary.\n",
                self.path.display()
            )
        };
        match &self.crash {
            Some(crash) => exploration::summary(crash),
            None => fs::read_to_string(self.path.join("summary.md")).unwrap_or_else(none),
        }
    }

    /// The shell commands of `crash --run`.
    fn commands(&self) -> impl Iterator<Item = &str> {
        let pairs = self.crash.iter().flat_map(|crash| crash.arguments.windows(2));
        pairs
            .filter(|pair| ["--setup", "--run", "--check"].contains(&&*pair[0]))
            .map(|pair| &*pair[1])
    }

    /// The assessment of the run or of the crash exploration, or `None` if neither reached a verdict.
    fn assessment(&self) -> Option<Assessment> {
        let of_run = self.results.as_ref().map(Results::assessment);
        of_run.or_else(|| self.crash.as_ref().map(Summary::assessment))
    }

    fn grade(&self) -> Grade {
        self.assessment().map_or(Grade::Broken, |it| it.grade())
    }

    fn severity(&self) -> Severity {
        match self.assessment().map(|it| it.validity()) {
            None => Severity::NoVerdict,
            Some(Validity::Valid) => Severity::Valid,
            Some(Validity::Invalid) => Severity::Illegal,
            Some(Validity::Unknown) => Severity::Unknown,
        }
    }
}

/// A Markdown code block, which no text can break out of.
fn indented(lines: impl Iterator<Item = String>) -> String {
    lines
        .map(|line| format!("    {}\n", line.replace(['\n', '\r'], "\n    ")))
        .collect()
}

/// The runs at these paths, each a run's directory or a results directory. They are sorted worst first, then by path.
fn runs(places: &[PathBuf]) -> Result<Vec<Found>> {
    let nothing =
        |place: String| format!("{place}: no run found; give the directory of a run, or a results directory");
    let mut paths = Vec::new();
    for place in places {
        if !place.is_dir() {
            bail!(nothing(place.display().to_string()));
        }
        for run in results_below(place) {
            let run = run
                .canonicalize()
                .with_context(|| format!("cannot open {}", run.display()))?;
            paths.push(run);
        }
    }
    if paths.is_empty() {
        let places: Vec<String> = places.iter().map(|place| place.display().to_string()).collect();
        bail!(nothing(places.join(", ")));
    }
    paths.sort();
    paths.dedup();
    let mut runs = paths.into_iter().map(Found::at).collect::<Result<Vec<_>>>()?;
    runs.sort_by_key(|run| (run.severity(), run.grade()));
    Ok(runs)
}
