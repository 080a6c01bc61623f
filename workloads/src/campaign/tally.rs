//! The record of a finished run, the totals over many runs, and the resulting exit code.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ordeal_model::Grade;
use ordeal_runner::RunSpec;
use serde::{Deserialize, Serialize};

use super::{Ending, Ran, Results, Verdict};

/// A finished run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Trial {
    /// The digest of its spec, which identifies the run. Empty in the journals of releases up to 0.6.
    #[serde(default)]
    pub digest: String,
    /// The seed.
    pub seed: u64,
    /// The run's verdict.
    pub verdict: Verdict,
    /// The name of the violation, if any. That of a known bug starts with `known`, and the verdict ignores it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub anomaly: Option<String>,
    /// The one-line explanation of the verdict.
    pub sentence: String,
    /// Seconds of load until the violation was found, or the whole duration of the load if there was none.
    pub load_s: f64,
    /// How many operations the history has.
    pub operations: u64,
    /// The duration of the whole run, including cluster startup and shutdown, in seconds.
    pub wall_s: f64,
    /// The command that repeats the run.
    pub again: String,
    /// The run's directory, relative to the directory of all runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub folder: Option<PathBuf>,
}

impl Trial {
    /// The record of a finished run whose results directory is `store`.
    pub(crate) fn of(spec: &RunSpec, ran: Ran, store: &Path) -> Self {
        let results = ran.results.as_ref();
        let known = results
            .filter(|it| it.has_only_known_bugs())
            .and_then(|it| it.findings.first());
        // The run's own name for its violation is that of its first finding, even if that is known.
        let behind_known = (results.map(|it| &it.findings))
            .filter(|all| all.first().is_some_and(|it| it.known.is_some()))
            .and_then(|all| all.iter().find(|it| it.known.is_none()));
        Self {
            digest: spec.digest(),
            seed: spec.seed,
            anomaly: behind_known
                .map(|it| it.signature.what.clone())
                .or(ran.anomaly())
                .or(known.map(|finding| format!("known {}", finding.signature.what))),
            verdict: ran.verdict(),
            sentence: results.map_or(ran.last_words, |results| results.sentence.clone()),
            load_s: results.map_or(0.0, Results::lasted),
            operations: results.map_or(0, Results::operations),
            wall_s: ran.took.as_secs_f64(),
            again: spec.again(),
            folder: (ran.folder).and_then(|folder| folder.strip_prefix(store).map(Path::to_owned).ok()),
        }
    }

    /// Whether the run found a bug, new or known.
    pub(super) fn has_finding(&self) -> bool {
        self.verdict == Verdict::Illegal || self.anomaly.is_some()
    }

    /// Whether this second result of a task replaces the `first`. It does only if it adds a violation, or the report of
    /// one.
    pub(super) fn replaces(&self, first: &Self) -> bool {
        let adds_report = first.folder.is_none() && self.folder.is_some();
        self.verdict == Verdict::Illegal && (first.verdict != Verdict::Illegal || adds_report)
    }

    /// A one-line summary.
    #[must_use]
    pub(crate) fn line(&self) -> String {
        let verdict = self.verdict.describe(self.anomaly.as_deref());
        match self.verdict {
            Verdict::Broken(_) => verdict,
            _ => format!("{verdict}  {} operations, {}", self.operations, span(self.wall_s)),
        }
    }
}

/// The number of runs with each verdict.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(crate) struct Tally {
    /// Runs that passed.
    pub valid: usize,
    /// Runs that found a violation.
    pub illegal: usize,
    /// Runs that were inconclusive.
    pub unknown: usize,
    /// Runs without a verdict: the harness failed, or the system did not start.
    pub broken: usize,
    /// Violations by name.
    pub anomalies: BTreeMap<String, usize>,
    /// The total duration of all runs, in seconds.
    pub took_s: f64,
}

impl Tally {
    /// Counts the trials by verdict.
    pub(crate) fn of<'a>(trials: impl IntoIterator<Item = &'a Trial>) -> Self {
        let mut tally = Self::default();
        for trial in trials {
            match trial.verdict {
                Verdict::Valid => tally.valid += 1,
                Verdict::Illegal => tally.illegal += 1,
                Verdict::Unknown(_) => tally.unknown += 1,
                Verdict::Broken(_) => tally.broken += 1,
            }
            if let Some(anomaly) = &trial.anomaly {
                *tally.anomalies.entry(anomaly.clone()).or_default() += 1;
            }
            tally.took_s += trial.wall_s;
        }
        tally
    }

    /// The total number of runs.
    #[must_use]
    pub(crate) fn runs(&self) -> usize {
        self.valid + self.illegal + self.unknown + self.broken
    }

    /// The exit code of the worst verdict: 1 if a run is invalid; otherwise 255 if one has no verdict; otherwise 2 if
    /// one is unknown, nothing ran or the command was interrupted; otherwise 0. An exhausted budget does not affect it.
    #[must_use]
    pub(crate) fn exit_code(&self, ending: &Ending) -> u8 {
        let counts = [
            (Grade::Fail, self.illegal),
            (Grade::Broken, self.broken),
            (
                Grade::Inconclusive,
                self.unknown + usize::from(ending.interrupted),
            ),
            (Grade::Pass, self.valid),
        ];
        let seen = counts.into_iter().filter(|(_, count)| *count > 0);
        Grade::of_all(seen.map(|(grade, _)| grade)).exit_code()
    }

    /// A one-line summary.
    #[must_use]
    pub(crate) fn line(&self) -> String {
        let runs = self.runs();
        let mut line = format!(
            "{runs} run{} in {}: {} valid, {} invalid, {} unknown",
            if runs == 1 { "" } else { "s" },
            span(self.took_s),
            self.valid,
            self.illegal,
            self.unknown
        );
        if self.broken > 0 {
            line.push_str(&format!(", {} without a verdict", self.broken));
        }
        if !self.anomalies.is_empty() {
            let named: Vec<String> = self
                .anomalies
                .iter()
                .map(|(name, count)| format!("{name} {count}"))
                .collect();
            line.push_str(&format!(" ({})", named.join(", ")));
        }
        line
    }
}

/// Formats a duration, such as `3 min 05 s`.
fn span(seconds: f64) -> String {
    let whole = seconds.round() as u64;
    match (whole / 3600, whole / 60 % 60, whole % 60) {
        (0, 0, _) => format!("{seconds:.1} s"),
        (0, minutes, rest) => format!("{minutes} min {rest:02} s"),
        (hours, minutes, _) => format!("{hours} h {minutes:02} min"),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A trial with this verdict.
    pub(crate) fn trial(seed: u64, verdict: Verdict) -> Trial {
        Trial {
            digest: seed.to_string(),
            seed,
            anomaly: (verdict == Verdict::Illegal).then(|| "stale-read".to_owned()),
            verdict,
            sentence: "said".into(),
            load_s: 1.5,
            operations: 99,
            wall_s: 4.0,
            again: "again".into(),
            folder: Some("t/1".into()),
        }
    }

    #[test]
    fn a_trial_is_kept_as_it_was() {
        let unknown = Verdict::Unknown(vec!["too few".into()]);
        for verdict in [
            Verdict::Illegal,
            Verdict::Valid,
            unknown,
            Verdict::Broken("no TUN".into()),
        ] {
            let trial = trial(3, verdict);
            let line = serde_json::to_string(&trial).expect("plain data");
            assert_eq!(serde_json::from_str::<Trial>(&line).expect("the same"), trial);
        }
    }

    #[test]
    fn the_worst_verdict_decides_and_nothing_is_not_green() {
        let unknown = || Verdict::Unknown(vec!["too few".into()]);
        let broken = || Verdict::Broken("no TUN".into());
        let cases = [
            (vec![], 2),
            (vec![Verdict::Valid], 0),
            (vec![Verdict::Valid, unknown()], 2),
            (vec![Verdict::Valid, unknown(), broken()], 255),
            (vec![Verdict::Valid, unknown(), broken(), Verdict::Illegal], 1),
        ];
        let whole = Ending::default();
        for (verdicts, code) in cases {
            let trials: Vec<Trial> = verdicts.into_iter().map(|verdict| trial(1, verdict)).collect();
            let tally = Tally::of(&trials);
            assert_eq!(tally.exit_code(&whole), code, "{}", tally.line());
        }
        let interrupted = Ending {
            interrupted: true,
            ..whole
        };
        assert_eq!(Tally::of(&[trial(1, Verdict::Valid)]).exit_code(&interrupted), 2);
    }

    #[test]
    fn only_a_violation_replaces_an_earlier_result() {
        let (valid, invalid) = (trial(1, Verdict::Valid), trial(1, Verdict::Illegal));
        let bare = Trial {
            folder: None,
            ..invalid.clone()
        };
        assert!(invalid.replaces(&valid) && bare.replaces(&valid) && invalid.replaces(&bare));
        assert!(!valid.replaces(&bare) && !bare.replaces(&invalid) && !invalid.replaces(&invalid));
    }

    #[test]
    fn times_read_as_people_say_them() {
        for (seconds, expected) in [(3.21, "3.2 s"), (61.0, "1 min 01 s"), (7_260.0, "2 h 01 min")] {
            assert_eq!(span(seconds), expected);
        }
    }
}
