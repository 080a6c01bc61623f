//! Keeps track of the orders that have no outcome yet, and passes outcomes to the campaign as local runs.

use std::collections::BTreeSet;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use ordeal_model::link;

use super::archive::below;
use super::protocol::PodResult;
use crate::campaign::child::Ran;
use crate::campaign::results::Results;

/// The exit code of a run that found a violation.
const INVALID: Option<i32> = Some(1);

/// Records the result of the order with this key, and returns whether to continue. It is called once for each order, and
/// again for any further violation under that key: a repeated run may find what the first did not.
pub(crate) type Record<'a> = &'a mut dyn FnMut(&str, Ran) -> Result<ControlFlow<()>>;

pub(super) struct Ledger<'a> {
    /// The keys that have no outcome.
    pub(super) open: BTreeSet<String>,
    /// How many orders did not fit the budget.
    pub(super) skipped: usize,
    pub(super) stopped: bool,
    /// Where archives are unpacked, on the file system of `store`.
    pub(super) incoming: PathBuf,
    pub(super) store: &'a Path,
    pub(super) record: Record<'a>,
}

impl Ledger<'_> {
    pub(super) fn wants(&self, key: &str) -> bool {
        self.open.contains(key)
    }

    /// Takes an outcome whose folder, if it has one, is in `files`.
    pub(super) fn deliver(&mut self, outcome: PodResult, files: &Path) -> Result<()> {
        let is_new = self.open.remove(&outcome.key);
        if outcome.skipped {
            self.skipped += usize::from(is_new);
        } else if is_new || outcome.code == INVALID {
            let folder = outcome
                .folder
                .as_ref()
                .map(|folder| self.place(files, folder))
                .transpose()?;
            self.stopped |= self.pass_on(outcome, folder)?.is_break();
        }
        Ok(())
    }

    /// Takes an outcome whose folder did not arrive. The order stays open, but a violation is recorded at once: the pod
    /// may be gone, and the next run may not find it.
    pub(super) fn deliver_truncated(&mut self, mut outcome: PodResult) -> Result<()> {
        if outcome.code == INVALID {
            outcome.last_words =
                "found a violation, but its pod was lost before the report arrived".to_owned();
            let _ = self.pass_on(outcome, None)?;
        }
        Ok(())
    }

    /// Records all open orders as runs without a verdict.
    pub(super) fn give_up(&mut self, why: &str) -> Result<()> {
        for key in std::mem::take(&mut self.open) {
            let outcome = PodResult {
                key,
                code: Some(255),
                last_words: why.to_owned(),
                took: Duration::ZERO,
                ..PodResult::default()
            };
            let _ = self.pass_on(outcome, None)?;
        }
        Ok(())
    }

    fn pass_on(&mut self, outcome: PodResult, folder: Option<PathBuf>) -> Result<ControlFlow<()>> {
        let has_verdict = matches!(outcome.code, Some(0..=2));
        let results = folder
            .as_ref()
            .filter(|_| has_verdict)
            .and_then(|it| Results::read(it).ok());
        let ran = Ran {
            code: outcome.code,
            folder,
            results,
            last_words: outcome.last_words,
            took: outcome.took,
            processor_s: None,
        };
        (self.record)(&outcome.key, ran)
    }

    /// Moves `files` to their place in the results directory, and points `latest` at them.
    fn place(&self, files: &Path, folder: &Path) -> Result<PathBuf> {
        let wanted = below(self.store, folder)?;
        // Runs in two pods may start in the same millisecond.
        let others = (1..).map(|number| PathBuf::from(format!("{}-{number}", wanted.display())));
        let path = [wanted.clone()]
            .into_iter()
            .chain(others)
            .find(|path| !path.exists())
            .expect("endless");
        fs::create_dir_all(path.with_file_name(""))
            .and_then(|()| fs::rename(files, &path))
            .with_context(|| format!("cannot write {}", path.display()))?;
        link(self.store, "latest", &path)?;
        Ok(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::results::Verdict;

    #[test]
    fn an_order_counts_once_but_no_violation_is_dropped_and_no_missing_run_passes() {
        let store = tempfile::tempdir().expect("a folder");
        let mut recorded = Vec::new();
        let mut ledger = Ledger {
            open: ["a", "b", "c", "d", "e"].map(str::to_owned).into(),
            skipped: 0,
            stopped: false,
            incoming: store.path().join("incoming"),
            store: store.path(),
            record: &mut |key, ran| {
                let verdict = ran.verdict().describe(None);
                let folder = ran
                    .folder
                    .as_ref()
                    .and_then(|it| it.file_name())
                    .unwrap_or_default();
                assert_eq!(ran.verdict() == Verdict::Illegal, ran.code == INVALID);
                recorded.push(format!("{key} {verdict} {}", folder.display()));
                Ok(ControlFlow::Continue(()))
            },
        };
        let outcome = |key: &str, code| PodResult {
            key: key.to_owned(),
            code: Some(code),
            folder: Some("test/20261229T150452.728Z".into()),
            ..PodResult::default()
        };
        let files = store.path().join("files");
        for (key, code) in [("a", 0), ("a", 0), ("a", 1), ("unknown", 0)] {
            fs::create_dir_all(&files).expect("made");
            fs::write(files.join("results.json"), r#"{"valid":true}"#).expect("written");
            ledger.deliver(outcome(key, code), &files).expect("delivered");
        }
        ledger.deliver_truncated(outcome("b", 0)).expect("delivered");
        ledger.deliver_truncated(outcome("c", 1)).expect("delivered");
        let skipped = PodResult {
            skipped: true,
            ..outcome("d", 0)
        };
        ledger.deliver(skipped, &files).expect("delivered");
        assert_eq!((ledger.skipped, ledger.open.len()), (1, 3));
        ledger.open.retain(|key| key == "b");
        ledger.give_up("gone").expect("recorded");
        let expected = [
            "a valid 20261229T150452.728Z",
            "a invalid (unclassified) 20261229T150452.728Z-1",
            "c invalid (unclassified) ",
            "b no verdict: exit code 255: gone ",
        ];
        assert_eq!(recorded, expected);
    }
}
