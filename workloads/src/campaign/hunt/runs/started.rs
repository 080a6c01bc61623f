//! The runs that a hunt has started but not yet recorded. If a signal ends the hunt while one of them has a finding, the
//! resumed hunt confirms that finding.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use ordeal_model::{owned, write_whole};

use super::experiment::Experiment;
use crate::campaign::experiment::Subject;
use crate::campaign::{Ran, Results};

/// The folder, in that of the hunt, with a file for each such run.
pub(crate) const FOLDER: &str = "started";

fn path(out: &Path, seed: u64) -> PathBuf {
    out.join(FOLDER).join(format!("{seed}.json"))
}

pub(crate) fn add(out: &Path, experiment: &Experiment) -> Result<()> {
    fs::create_dir_all(out.join(FOLDER))?;
    write_whole(&path(out, experiment.seed), &serde_json::to_vec(experiment)?)
}

pub(crate) fn remove(out: &Path, experiment: &Experiment) {
    // A file that stays behind is harmless, because its run is in the journal.
    owned::remove(&path(out, experiment.seed));
}

/// The experiment and the result of the run in `folder`, if this hunt started it and it has a new finding.
pub(crate) fn finding(out: &Path, folder: &Path) -> Option<(Experiment, Ran)> {
    let subject = Subject::open(folder)
        .ok()
        .filter(|it| it.finding.known.is_none())?;
    let experiment = serde_json::from_slice(&fs::read(path(out, subject.spec.seed)).ok()?).ok()?;
    let ran = Ran {
        code: Some(1),
        folder: Some(folder.to_owned()),
        results: Results::read(folder).ok(),
        last_words: String::new(),
        took: Duration::ZERO,
        processor_s: None,
    };
    Some((experiment, ran))
}
