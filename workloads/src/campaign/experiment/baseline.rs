//! `replay.json`: what `replay` repeats, and how often that has failed on each build of the system.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use ordeal_cluster::sha256;
use ordeal_judge::{Evidence, Rate};
use ordeal_model::{SystemFiles, origin, write_whole};
use ordeal_runner::Settings;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::campaign::{Edition, Results};

const FILE: &str = "replay.json";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Baseline<Recipe> {
    /// A finding of `crash` has none.
    pub(crate) recipe: Recipe,
    /// The finding's own run is left out, since it was picked for having failed.
    #[serde(flatten)]
    pub(crate) evidence: Evidence,
}

impl<Recipe: Serialize + DeserializeOwned> Baseline<Recipe> {
    pub(crate) fn new(folder: &Path, recipe: Recipe) -> Self {
        let mut evidence = Evidence::default();
        if origin::directory(folder).is_none() {
            // Nothing identifies another user's folder, so its rates last for one command.
            let stamp = origin::stamp_of(folder).unwrap_or_else(|| jiff::Timestamp::now().to_string());
            evidence.place = format!("@{stamp}");
        }
        Self { recipe, evidence }
    }

    /// The folder's baseline, or a new one with this recipe.
    pub(crate) fn open(folder: &Path, recipe: Recipe) -> Result<Self> {
        let (path, new) = (folder.join(FILE), Self::new(folder, recipe));
        if !path.exists() {
            return Ok(new);
        }
        let damaged = || {
            format!(
                "{} is damaged; delete it to measure the rate again",
                path.display()
            )
        };
        let mut stored: Self =
            serde_json::from_slice(&fs::read(&path).with_context(damaged)?).with_context(damaged)?;
        let is_count = |rate: &Rate| rate.failed <= rate.runs && rate.runs <= 1_000_000;
        ensure!(stored.evidence.rates.values().all(is_count), damaged());
        stored.evidence.place = new.evidence.place;
        Ok(stored)
    }

    pub(crate) fn write(&self, folder: &Path) -> Result<()> {
        write_whole(&folder.join(FILE), &serde_json::to_vec_pretty(self)?)
    }
}

/// A digest of the system's programs, files and variant. Under cargo, this builds the nodes' program.
pub(crate) fn fingerprint(config: &Settings) -> Result<String> {
    digest(config, &named_files(config).unwrap_or_default())
}

/// The fingerprint in the journal of a reduction. It lacks the files of roles, as stored journals do.
pub(crate) fn edition(config: &Settings) -> Result<String> {
    digest(config, &BTreeSet::new())
}

fn digest(config: &Settings, more: &BTreeSet<PathBuf>) -> Result<String> {
    let mut parts = Vec::from_iter(Edition::systems(std::slice::from_ref(config))?.into_values());
    let more = more.iter().filter_map(|file| sha256(file).ok());
    let more = BTreeSet::from_iter(more.filter(|it| !parts.contains(it)));
    parts.extend(more);
    parts.sort();
    parts.extend(variant(config).map(str::to_owned));
    parts.extend(config.bug.clone());
    let digest = Sha256::digest(parts.join("\0"));
    Ok(digest[..8].iter().map(|byte| format!("{byte:02x}")).collect())
}

fn variant(config: &Settings) -> Option<&str> {
    Some(config.system_name.rsplit_once(':')?.1)
}

/// The files that a user's system file names, in any of its tables.
fn named_files(config: &Settings) -> Option<BTreeSet<PathBuf>> {
    let (file, here) = (config.system.file.as_ref()?, config.system.here.as_ref()?);
    let document = toml::from_str(&fs::read_to_string(file).ok()?).ok()?;
    let found = SystemFiles::find(&document, variant(config).unwrap_or_default(), here, here);
    Some(found.ok()?.files)
}

/// Whether the system of the local run in `folder` still has that run's program, and only files that are older. A run
/// records no fingerprint.
pub(crate) fn is_untouched(folder: &Path, config: &Settings) -> Result<bool> {
    let changed = |file: &Path| file.metadata().ok().map(|it| (it.ctime(), it.ctime_nsec()));
    let started = folder
        .join(origin::FILE)
        .metadata()
        .ok()
        .map(|it| (it.mtime(), it.mtime_nsec()));
    let mut files = named_files(config).unwrap_or_default();
    files.extend(crate::campaign::files(&config.system));
    let program = config.provisioner()?.fingerprint();
    Ok(origin::directory(folder).is_some()
        && Results::read(folder)?.versions.values().any(|it| *it == program)
        && files.iter().all(|file| changed(file) < started))
}
