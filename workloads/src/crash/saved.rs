//! The folder of a finding: the state of each node's disk, and what is needed to check it again.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use checker::history::Value;
use nemesis::disk::Image;
use nemesis::{NodeId, Span};
use serde::{Deserialize, Serialize};

use super::explore::Finding;
use crate::generator::Invocation;
use crate::record::folder::write_whole;

const FILE: &str = "finding.json";
/// The version of the folder's format.
const FORMAT: u32 = 1;
/// The folders, below a node's, of its data and of its other files.
const PARTS: [&str; 2] = ["data", "files"];

/// The contents of `finding.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Saved {
    ordeal: u32,
    /// The value of `--system`, with an absolute path.
    pub(super) system: String,
    pub(super) bug: Option<String>,
    pub(super) nodes: usize,
    pub(super) cause: String,
    /// How long a healthy start took.
    pub(super) startup: Span,
    writes: Vec<SavedWrite>,
    pub(super) acknowledged: usize,
    /// The user's own workload, if that was the load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) workload: Option<SavedWorkload>,
    /// What the acknowledged writes returned.
    #[serde(default)]
    results: Vec<serde_json::Value>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct SavedWorkload {
    pub(super) name: String,
    pub(super) seed: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct SavedWrite {
    f: String,
    key: String,
    value: serde_json::Value,
}

impl Saved {
    /// Writes the folder of `finding`.
    pub(super) fn write(
        folder: &Path,
        finding: &Finding,
        timeline: &super::timeline::Timeline<'_>,
        system: &str,
        bug: Option<&str>,
        workload: Option<SavedWorkload>,
    ) -> Result<()> {
        let (past, recording) = (timeline.past(finding.cause.point), timeline.recording);
        let write = |write: &Invocation| SavedWrite {
            f: write.f.to_owned(),
            key: write.key.clone(),
            value: write.value.to_json(),
        };
        let saved = Self {
            ordeal: FORMAT,
            system: system.to_owned(),
            bug: bug.map(str::to_owned),
            nodes: timeline.nodes(),
            cause: finding.cause.sentence.clone(),
            startup: Span::from_millis(recording.load.startup.as_millis() as u64),
            writes: past.writes.iter().map(write).collect(),
            acknowledged: past.acknowledged,
            workload,
            results: past
                .results
                .iter()
                .take(past.acknowledged)
                .map(Value::to_json)
                .collect(),
        };
        for (part, images) in PARTS.into_iter().zip([&finding.images, &recording.dirs]) {
            for (place, image) in images.iter().enumerate() {
                let path = part_of(folder, place, part);
                image
                    .save(&path)
                    .with_context(|| format!("cannot write {}", path.display()))?;
            }
        }
        write_whole(&folder.join("store.log"), finding.log.as_bytes())?;
        write_whole(&folder.join(FILE), &serde_json::to_vec_pretty(&saved)?)
    }

    pub(super) fn read(folder: &Path) -> Result<Self> {
        let path = folder.join(FILE);
        let text = std::fs::read(&path).with_context(|| {
            format!(
                "cannot read {}; --replay takes the folder of a finding, such as store/latest/findings/1",
                path.display()
            )
        })?;
        let saved: Self =
            serde_json::from_slice(&text).with_context(|| format!("{} is damaged", path.display()))?;
        ensure!(
            saved.ordeal == FORMAT,
            "{} was written by a newer version of Ordeal",
            path.display()
        );
        ensure!(
            saved.acknowledged <= saved.writes.len() && saved.nodes > 0,
            "{} is damaged",
            path.display()
        );
        Ok(saved)
    }

    pub(super) fn writes(&self) -> Vec<Invocation> {
        let write = |write: &SavedWrite| {
            Invocation::new(
                write.f.clone().leak(),
                &write.key,
                Value::from(write.value.clone()),
            )
        };
        self.writes.iter().map(write).collect()
    }

    pub(super) fn results(&self) -> Vec<Value> {
        self.results.iter().cloned().map(Value::from).collect()
    }

    /// The nodes' data, and their other files.
    pub(super) fn images(&self, folder: &Path) -> Result<[Vec<Image>; 2]> {
        let load = |path: PathBuf| {
            Image::load(&path, &[]).with_context(|| format!("cannot read {}", path.display()))
        };
        let [data, files] = PARTS.map(|part| {
            (0..self.nodes)
                .map(|place| load(part_of(folder, place, part)))
                .collect::<Result<_>>()
        });
        Ok([data?, files?])
    }
}

fn part_of(folder: &Path, place: usize, part: &str) -> PathBuf {
    folder.join(NodeId::numbered(place + 1).as_str()).join(part)
}
