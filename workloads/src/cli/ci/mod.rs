//! Output for CI systems: annotations, a job summary and size-limited artifacts.
//!
//! Everything is read from the folders that runs leave; nothing is judged here. `ci/action/run` puts the parts
//! together for GitHub, GitLab and our own gate.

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

/// A folder that a run left.
#[derive(Debug)]
struct Found {
    path: PathBuf,
    /// What it says in `results.json`; none where it came to no verdict.
    results: Option<Results>,
    /// The system file as it was typed, where `test.toml` names one that is there.
    file: Option<String>,
}

#[derive(Deserialize)]
struct Settings {
    system: String,
}

/// What a run amounts to, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Worth {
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

    fn worth(&self) -> Worth {
        match self.results.as_ref().map(|results| results.valid) {
            None => Worth::NoVerdict,
            Some(Validity::Valid) => Worth::Valid,
            Some(Validity::Invalid) => Worth::Illegal,
            Some(Validity::Unknown) => Worth::Unknown,
        }
    }
}

/// The runs at these places, each the folder of a run or a store: the worst first, then by their paths.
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
    runs.sort_by_key(Found::worth);
    Ok(runs)
}
