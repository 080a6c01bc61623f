//! The folder of a finding: the state of each node's disk, and what is needed to check it again.

use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use checker::history::Value;
use nemesis::disk::Image;
use nemesis::{NodeId, Span};
use ordeal_judge::crash_state::{Past, Violation};
use ordeal_model::{Invocation, write_whole};
use serde::{Deserialize, Serialize};

use super::command::{self, Commands};
use super::findings::{FailureGroup, TRIAL};
use super::page;
use super::recording::CrashState;
use super::scene::Scene;
use super::subject::{Attempt, Tester};
use super::timeline::Timeline;

const FILE: &str = "finding.json";
/// The file with what a command had printed.
const OUTPUT: &str = "stdin";
/// The file with a cluster's history up to the crash.
pub(super) const HISTORY: &str = "recording.jsonl";
/// The file with the calls to its load up to then. Version 2 lacks it.
pub(super) const CALLS: &str = "load.json";
/// The newest version of the folder's format. Only a cluster's finding needs it, so the others have version 1.
const FORMAT: u32 = 3;
/// The folders, below a node's, of its data and of its other files.
const PARTS: [&str; 2] = ["data", "files"];

/// What was tested.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Source {
    /// The value of `--system`, with an absolute path.
    pub(super) system: String,
    pub(super) bug: Option<String>,
    pub(super) nodes: usize,
    /// The workload, unless the load was that of a single store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) workload: Option<SavedWorkload>,
    /// The value of `--consistency`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) consistency: Option<String>,
    /// The values of `--param`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) param: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) commands: Option<Commands>,
}

impl Source {
    /// Empty if the system has none.
    pub(super) fn variant(&self) -> &str {
        let variant = self.system.rsplit_once(':').map(|(_, variant)| variant);
        variant
            .filter(|variant| !variant.contains('/'))
            .unwrap_or_default()
    }
}

impl From<Commands> for Source {
    fn from(commands: Commands) -> Self {
        Self {
            system: command::NAME.to_owned(),
            bug: None,
            nodes: 1,
            workload: None,
            consistency: None,
            param: Vec::new(),
            commands: Some(commands),
        }
    }
}

/// The contents of `finding.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Saved {
    ordeal: u32,
    #[serde(flatten)]
    pub(super) source: Source,
    pub(super) cause: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) scene: Option<Scene>,
    /// How long a healthy start took.
    pub(super) startup: Span,
    writes: Vec<SavedWrite>,
    acknowledged: usize,
    /// The ranges of `writes` that were concurrent.
    #[serde(default)]
    batches: Vec<Range<usize>>,
    /// What the writes returned.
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
        finding: &FailureGroup,
        timeline: &Timeline<'_>,
        source: &Source,
    ) -> Result<()> {
        let own = finding.own_timeline(timeline);
        let timeline = own.as_ref().unwrap_or(timeline);
        let (past, recording) = (timeline.past(finding.cause.point), timeline.recording);
        let write = |write: &Invocation| SavedWrite {
            f: write.f.to_owned(),
            key: write.key.clone(),
            value: write.value.to_json(),
        };
        let saved = Self {
            ordeal: if finding.scene.is_some() { FORMAT } else { 1 },
            scene: finding.scene.clone(),
            source: source.clone(),
            cause: finding.cause.sentence.clone(),
            startup: Span::from_millis(recording.load.startup.as_millis() as u64),
            writes: past.writes.iter().map(write).collect(),
            acknowledged: past.acknowledged.min(past.writes.len()),
            batches: past.batches.to_vec(),
            results: past
                .results
                .iter()
                .take(past.writes.len())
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
        if source.commands.is_some() {
            write_whole(&folder.join(OUTPUT), &past.output.concat())?;
        }
        if let Some(scene) = &finding.scene {
            write_whole(&folder.join(HISTORY), &scene.history)?;
            write_whole(&folder.join(CALLS), &serde_json::to_vec(&scene.calls)?)?;
        }
        if let Some(trial) = &finding.trial {
            trial.save(&folder.join(TRIAL))?;
        }
        if own.is_some() {
            write_whole(&folder.join("calls.txt"), page::calls(timeline).as_bytes())?;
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
            (1..=FORMAT).contains(&saved.ordeal),
            "{} was written by a newer version of Ordeal",
            path.display()
        );
        ensure!(
            saved.acknowledged <= saved.writes.len()
                && saved.source.nodes > 0
                && saved.scene.iter().all(|it| it.fits(saved.source.nodes))
                && saved
                    .batches
                    .iter()
                    .all(|batch| saved.writes.get(batch.clone()).is_some()),
            "{} is damaged",
            path.display()
        );
        Ok(saved)
    }

    /// Whether the folder has [`CALLS`].
    pub(super) fn has_calls(&self) -> bool {
        self.ordeal >= 3
    }

    /// Each node's data in `folder`, and its other files.
    pub(super) fn images(&self, folder: &Path) -> [Result<Vec<Image>>; 2] {
        PARTS.map(|part| {
            let paths = (0..self.source.nodes).map(|place| part_of(folder, place, part));
            paths
                .map(|path| Image::load(&path, &[]).with_context(|| unreadable(&path)))
                .collect()
        })
    }

    /// Tests the state in `folder` again.
    pub(super) fn test(&self, folder: &Path, tester: &mut dyn Tester) -> Result<Option<Violation>> {
        let [data, dirs] = self.images(folder);
        let path = folder.join(OUTPUT);
        let (dirs, output) = match self.source.commands {
            Some(_) => (
                Vec::new(),
                std::fs::read(&path).with_context(|| unreadable(&path))?,
            ),
            None => (dirs?, Vec::new()),
        };
        let write = |write: &SavedWrite| {
            Invocation::new(write.f.clone().leak(), &write.key, write.value.clone().into())
        };
        let past = Past {
            writes: &Vec::from_iter(self.writes.iter().map(write)),
            acknowledged: self.acknowledged,
            results: &Vec::from_iter(self.results.iter().cloned().map(Value::from)),
            batches: &self.batches,
            output: &[output],
        };
        tester.test(
            &CrashState {
                data: data?,
                dirs: &dirs,
                past,
                startup: self.startup.0,
            },
            Attempt::Fresh,
        )
    }
}

pub(super) fn unreadable(path: &Path) -> String {
    format!("cannot read {}", path.display())
}

fn part_of(folder: &Path, place: usize, part: &str) -> PathBuf {
    folder.join(NodeId::numbered(place + 1).as_str()).join(part)
}
