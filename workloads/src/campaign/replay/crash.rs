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
use crate::finding::{Finding, Signature, principal};
use crate::record::origin::{self, Consent};
use crate::record::system_files::with_packed_scripts;

/// An exploration that leaves states unchecked must pass this often, unless the finding was frequent.
const PARTIAL_PASSES: usize = 3;
/// A finding is frequent if it had at least this many failing states, and one for this many that were checked.
const FREQUENT: u64 = 10;

pub(crate) struct CrashReplay {
    folder: PathBuf,
    bug: Signature,
    arguments: Vec<String>,
    /// The passes that show a fix, if they leave states unchecked.
    passes: usize,
}

impl CrashReplay {
    /// `None` unless `given` is an exploration's folder or its `findings/N`.
    pub(super) fn open(given: &Path, args: &ReplayArgs) -> Result<Option<Self>> {
        #[derive(Deserialize)]
        struct Recorded {
            arguments: Vec<String>,
            states_checked: u64,
            findings: Vec<Failing>,
        }
        #[derive(Deserialize)]
        struct Failing {
            states: u64,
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
        let Recorded {
            mut arguments,
            states_checked,
            findings: failing,
        } = serde_json::from_slice(&fs::read(&path)?).with_context(|| {
            format!(
                "{} does not record its command; use `workloads crash --replay`",
                path.display()
            )
        })?;
        let is_given = |(number, (finding, _)): &(usize, (&Finding, _))| match given == folder {
            true => principal(&findings) == Some(finding),
            false => given.ends_with(number.to_string()),
        };
        let (_, (finding, Failing { states })) = ((1..).zip(findings.iter().zip(failing)).find(is_given))
            .with_context(|| format!("{} has no finding to replay", given.display()))?;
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
            bug: finding.signature.clone(),
            arguments,
            passes: passes_needed(states, states_checked),
        }))
    }

    pub(super) fn run(&self, args: &ReplayArgs) -> Result<u8> {
        nemesis::say!("replaying `{}`", self.bug);
        let (store, timeout) = (new_store(&self.folder)?, bound(args.budget.unwrap_or(super::BUDGET), Default::default()));
        let (attempts, started, mut passes) = (Attempts::new()?, Instant::now(), 0);
        let (ran, is_enough) = loop {
            let ran = attempts.run(&self.arguments, &store, timeout, |line| nemesis::say!("  {line}"))?;
            passes += 1;
            let is_enough = passes == self.passes || ran.folder.as_deref().is_some_and(is_exhaustive);
            let has_finding = ran
                .folder
                .iter()
                .flat_map(|it| crash_findings(it))
                .any(|it| is_back(&self.bug, &it));
            if ran.code != Some(0) || has_finding || is_enough || started.elapsed() + ran.took > args.budget.unwrap_or(super::BUDGET) {
                break (ran, is_enough);
            }
        };
        let findings = ran.folder.as_deref().map(crash_findings).unwrap_or_default();
        if let Some(same) = findings.iter().find(|it| is_back(&self.bug, it)) {
            nemesis::say!("\nREPRODUCED: the bug is still there, as `{}`.", same.signature);
            return Ok(1);
        }
        let (code, sentence) = match (ran.code, principal(&findings)) {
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

/// A bug that failed throughout the load did not depend on lucky timing, so one pass shows its fix.
fn passes_needed(failing: u64, checked: u64) -> usize {
    match failing >= FREQUENT.max(checked / FREQUENT) {
        true => 1,
        false => PARTIAL_PASSES,
    }
}

/// Whether a finding is the bug. With other timing, a weaker fault may cause its symptom.
fn is_back(bug: &Signature, finding: &Finding) -> bool {
    let (mut earlier, weaker) = (Finding::from(bug.clone()), &finding.signature);
    earlier.signature.file.clone_from(&weaker.file);
    finding.fits(bug) || finding.known.is_none() && weaker.needs != bug.needs && earlier.fits(weaker)
}

/// Whether the exploration in `folder` checked every state.
fn is_exhaustive(folder: &Path) -> bool {
    let bytes = fs::read(folder.join(RESULTS)).unwrap_or_default();
    serde_json::from_slice(&bytes).is_ok_and(|results: serde_json::Value| results["states_left"] == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_frequent_finding_is_fixed_after_one_pass() {
        let passes =
            [(60, 200), (9, 20), (60, 2000)].map(|(failing, checked)| passes_needed(failing, checked));
        assert_eq!(passes, [1, 3, 3]);
    }

    #[test]
    fn finding_is_back_if_a_weaker_fault_causes_its_symptom() {
        let parse = |text: &str| text.parse::<Signature>().expect(text);
        for (found, expected) in [
            ("lost-write needs power-failure in wal", true),
            ("lost-write needs kill", true),
            ("lost-write needs power-failure in index", false),
            ("does-not-open needs kill", false),
        ] {
            let bug = parse("lost-write needs power-failure in wal");
            assert_eq!(is_back(&bug, &parse(found).into()), expected, "{found}");
        }
    }
}
