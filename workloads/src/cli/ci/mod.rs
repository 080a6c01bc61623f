//! Output for CI systems: annotations, a job summary and size-limited artifacts.
//!
//! Everything is read from the directories of runs; no history is checked here. `ci/action/run` combines the parts for
//! GitHub, GitLab and this project's own CI.

mod annotate;
mod bundle;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::Deserialize;

use crate::record::folder::runs_below;
use crate::record::results;
use crate::record::results::{Results, Validity};

pub use annotate::{AnnotateArgs, Form, annotate};
pub use bundle::{BundleArgs, bundle};

/// The directory of a run.
#[derive(Debug)]
struct Found {
    path: PathBuf,
    /// The contents of `results.json`; `None` if the run reached no verdict.
    results: Option<Results>,
    /// The path of the system file as `test.toml` gives it, if that file exists.
    file: Option<String>,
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
        let settings = fs::read_to_string(path.join("test.toml")).ok();
        let settings = settings.and_then(|text| toml::from_str::<Settings>(&text).ok());
        let file = settings
            .map(|settings| settings.system)
            .filter(|system| Path::new(system).is_file());
        Ok(Self { path, results, file })
    }

    fn severity(&self) -> Severity {
        match self.results.as_ref().map(|results| results.valid) {
            None => Severity::NoVerdict,
            Some(Validity::Valid) => Severity::Valid,
            Some(Validity::Invalid) => Severity::Illegal,
            Some(Validity::Unknown) => Severity::Unknown,
        }
    }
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
        for run in runs_below(place) {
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
    runs.sort_by_key(Found::severity);
    Ok(runs)
}
