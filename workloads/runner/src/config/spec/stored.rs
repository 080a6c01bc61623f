//! A spec as a file: the input of the process for controls, and `test.toml` in a run's folder.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use ordeal_model::write_whole;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{Flag, RunSpec};

const FILE: &str = "test.toml";

/// The contents of [`FILE`].
#[derive(Serialize)]
struct Stored<'a> {
    version: u32,
    #[serde(flatten)]
    spec: &'a RunSpec,
    /// The command for people to copy.
    again: String,
}

/// The keys that tell the versions of [`FILE`] apart.
#[derive(Deserialize)]
struct Format {
    version: Option<u32>,
    /// Up to release 0.6, the file has no version, and only these words describe the whole run.
    arguments: Option<Vec<String>>,
}

impl RunSpec {
    /// One line of JSON, for [`Self::receive`] in another process.
    pub fn to_line(&self) -> String {
        format!("{}\n", serde_json::json!(self))
    }

    /// Reads the spec on the standard input. Its secrets are redacted like those of a command line.
    pub fn receive() -> Result<Self> {
        let mut line = String::new();
        std::io::stdin().read_line(&mut line)?;
        let spec: Self =
            serde_json::from_str(&line).context("this command is internal; use `workloads run`")?;
        ordeal_model::adopt_arguments(spec.arguments());
        Ok(spec)
    }

    /// Identifies the spec in a journal.
    pub fn digest(&self) -> String {
        let hash = Sha256::digest(self.to_line());
        hash.iter().take(16).map(|byte| format!("{byte:02x}")).collect()
    }

    /// Stores the spec in the folder of its run.
    pub fn save(&self, folder: &Path) -> Result<()> {
        let stored = Stored {
            version: 2,
            spec: self,
            again: self.again(),
        };
        write_whole(&folder.join(FILE), toml::to_string(&stored)?.as_bytes())
    }

    /// The spec of the run in `folder`, which any release may have stored.
    pub fn open(folder: &Path) -> Result<Self> {
        let path = folder.join(FILE);
        let shown = path.display();
        let text =
            std::fs::read_to_string(&path).with_context(|| format!("no run found: cannot read {shown}"))?;
        Self::from_toml(&text)
            .with_context(|| format!("{shown} is damaged, or was written by an incompatible version"))
    }

    fn from_toml(text: &str) -> Result<Self> {
        let format: Format = toml::from_str(text)?;
        if format.version != Some(2) {
            return Self::migrate(&format.arguments.context("it lacks `version = 2`")?);
        }
        let spec: Self = toml::from_str(text)?;
        // A file may have been edited. Only the flags know the limits of each value.
        Self::parse(spec.arguments())?;
        Ok(spec)
    }

    /// The spec of a file without a version.
    fn migrate(arguments: &[String]) -> Result<Self> {
        let mut spec = Self::parse(arguments)?;
        // A simulation that names no latency had neither that nor bursts.
        if spec.simulate && spec.guest_latency.is_none() {
            spec.give(Flag::Bursts).guest_latency = Some(Duration::ZERO);
        }
        Ok(spec)
    }
}
