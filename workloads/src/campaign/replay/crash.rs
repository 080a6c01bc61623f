//! Replays a finding of `crash` by exploring again. Its saved disk would not show a fix of the code that wrote it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result};
use serde::Deserialize;

use super::{ReplayArgs, new_store};
use crate::campaign::bugs::crash_findings;
use crate::campaign::{Attempts, bound};
use crate::crash::RESULTS;
use crate::finding::{Signature, principal};
use crate::record::origin::{self, Consent};
use crate::record::system_files::with_packed_scripts;

/// An exploration that leaves states unchecked must pass this often.
const PARTIAL_PASSES: usize = 3;

pub(crate) struct CrashReplay {
    folder: PathBuf,
    bug: Signature,
    arguments: Vec<String>,
}

impl CrashReplay {
    /// `None` unless `given` is an exploration's folder or its `findings/N`.
    pub(super) fn open(given: &Path, args: &ReplayArgs) -> Result<Option<Self>> {
        #[derive(Deserialize)]
        struct Recorded {
            arguments: Vec<String>,
        }
        let given = given
            .canonicalize()
            .with_context(|| format!("no run found at {}", given.display()))?;
        let Some(folder) = given
            .ancestors()
            .step_by(2)
            .take(2)
            .find(|it| it.join(RESULTS).is_file())
        else {
            return Ok(None);
        };
        let (path, findings) = (folder.join(RESULTS), crash_findings(folder));
        let Recorded { mut arguments } = serde_json::from_slice(&fs::read(&path)?).with_context(|| {
            format!(
                "{} does not record its command; use `workloads crash --replay`",
                path.display()
            )
        })?;
        let finding = match given == folder {
            true => principal(&findings),
            false => (1..)
                .zip(&findings)
                .find(|(number, _)| given.ends_with(format!("{number}")))
                .map(|(_, it)| it),
        };
        let bug = finding
            .with_context(|| format!("{} has no finding to replay", given.display()))?
            .signature
            .clone();
        origin::confirm_programs(folder, &arguments.join(" "), Consent::Flag(args.run_program))?;
        let mut take = |flag: &str| {
            let place = arguments.windows(2).position(|pair| pair[0] == flag)?;
            arguments.drain(place..place + 2).next_back()
        };
        let recorded = take("--system").map(|system| origin::system(folder, &system));
        let commands = ["--setup", "--run", "--check"]
            .map(|flag| Some(format!("{flag}={}", with_packed_scripts(folder, &take(flag)?))));
        if args.system.is_some() {
            take("--bug");
        }
        arguments.extend(commands.into_iter().flatten());
        arguments.extend(
            args.system
                .clone()
                .or(recorded)
                .map(|system| format!("--system={system}")),
        );
        arguments.extend(args.known_bug.iter().map(|bug| format!("--known-bug={bug}")));
        Ok(Some(Self {
            folder: folder.to_owned(),
            bug,
            arguments,
        }))
    }

    pub(super) fn run(&self, args: &ReplayArgs) -> Result<u8> {
        nemesis::say!("replaying `{}`", self.bug);
        let (store, timeout) = (new_store(&self.folder)?, bound(args.budget, Default::default()));
        let (attempts, started, mut passes) = (Attempts::new()?, Instant::now(), 0);
        let (ran, is_enough) = loop {
            let ran = attempts.run(&self.arguments, &store, timeout, |line| nemesis::say!("  {line}"))?;
            passes += 1;
            let is_enough = passes == PARTIAL_PASSES || ran.folder.as_deref().is_some_and(is_exhaustive);
            let has_finding = ran
                .folder
                .iter()
                .flat_map(|it| crash_findings(it))
                .any(|it| it.fits(&self.bug));
            if ran.code != Some(0) || has_finding || is_enough || started.elapsed() + ran.took > args.budget {
                break (ran, is_enough);
            }
        };
        let findings = ran.folder.as_deref().map(crash_findings).unwrap_or_default();
        let (code, sentence) = match (ran.code, principal(&findings)) {
            _ if findings.iter().any(|it| it.fits(&self.bug)) => {
                (1, "REPRODUCED: the bug is still there".to_owned())
            }
            (Some(0), _) if !is_enough => (
                2,
                format!(
                    "UNKNOWN: states were left, so it takes {PARTIAL_PASSES} passes to show a fix. Increase --budget"
                ),
            ),
            (Some(0), _) => (0, "GONE: the same exploration now passes".to_owned()),
            (Some(1), Some(other)) => (
                2,
                format!(
                    "UNKNOWN: this finding did not come back, but there is another bug: {}",
                    other.signature
                ),
            ),
            (Some(2), _) => (2, "UNKNOWN: the exploration was inconclusive".to_owned()),
            _ => (
                2,
                format!("UNKNOWN: the exploration had no verdict: {}", ran.last_words),
            ),
        };
        nemesis::say!("\n{sentence}.");
        Ok(code)
    }
}

/// Whether the exploration in `folder` checked every state.
fn is_exhaustive(folder: &Path) -> bool {
    let bytes = fs::read(folder.join(RESULTS)).unwrap_or_default();
    serde_json::from_slice(&bytes).is_ok_and(|results: serde_json::Value| results["states_left"] == 0)
}
