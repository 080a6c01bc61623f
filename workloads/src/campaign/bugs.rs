//! Groups the findings of many runs into bugs.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use ordeal_crash::findings as crash_findings;
use ordeal_judge::{Finding, principal, unseen};
use ordeal_model::{KnownBug, Signature};
use ordeal_report::markdown;
use ordeal_runner::command_on;
use serde::Serialize;

use super::experiment::findings_of;

/// The findings that have one cause, as far as is known.
#[derive(Debug, Serialize)]
pub(super) struct Bug {
    pub(super) signature: Signature,
    pub(super) evidence: Vec<String>,
    #[serde(skip)]
    symptoms: Vec<Signature>,
    pub(super) known: Option<String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    not_checked: BTreeSet<String>,
    /// The folders of its findings. The first is the one to replay.
    pub(super) folders: Vec<PathBuf>,
    pub(super) replay: String,
}

/// The bugs of a campaign, new ones first.
#[derive(Debug, Serialize)]
pub(super) struct Bugs {
    pub(super) bugs: Vec<Bug>,
    pub(super) known_bugs_not_seen: Vec<String>,
}

impl Bugs {
    /// Reads folders of `run` and `crash`.
    pub(super) fn read(folders: impl IntoIterator<Item = PathBuf>, known: &[KnownBug]) -> Self {
        let mut runs = Vec::new();
        for folder in folders {
            let states = (1..).zip(crash_findings(&folder));
            runs.extend(states.map(|(number, it)| (folder.join(format!("findings/{number}")), vec![it])));
            runs.extend(findings_of(&folder).map(|findings| (folder, findings)));
        }
        Self::of(&runs, known)
    }

    fn of(runs: &[(PathBuf, Vec<Finding>)], known: &[KnownBug]) -> Self {
        let mut listed = Vec::new();
        for (folder, findings) in runs {
            // A run's further new findings are usually consequences of its first.
            let own = findings
                .iter()
                .filter(|it| it.known.is_some() || Some(*it) == principal(findings));
            listed.extend(own.map(|finding| (finding, folder)));
        }
        // The best explained finding of a bug names it.
        listed.sort_by_key(|(it, _)| {
            (
                it.known.is_some(),
                it.signature.needs.is_none(),
                it.evidence.is_empty(),
            )
        });
        let mut bugs: Vec<Bug> = Vec::new();
        for (finding, folder) in listed {
            match bugs.iter_mut().find(|bug| bug.includes(finding)) {
                Some(bug) if bug.folders.contains(folder) => {}
                Some(bug) => {
                    bug.folders.push(folder.clone());
                    bug.not_checked.extend(finding.not_checked.clone());
                }
                None => bugs.push(Bug {
                    signature: finding.signature.clone(),
                    evidence: finding.evidence.clone(),
                    symptoms: finding.all_symptoms(),
                    known: finding.known.clone(),
                    not_checked: finding.not_checked.iter().cloned().collect(),
                    folders: vec![folder.clone()],
                    replay: command_on("replay", folder),
                }),
            }
        }
        let all = Vec::from_iter(runs.iter().flat_map(|(_, findings)| findings.clone()));
        Self {
            bugs,
            known_bugs_not_seen: unseen(known, &all),
        }
    }

    /// Whether the run in `folder` shows only bugs that `enough` runs before it show too.
    pub(super) fn is_surplus(&self, folder: &std::path::Path, enough: usize) -> bool {
        let places = self
            .bugs
            .iter()
            .filter_map(|bug| bug.folders.iter().position(|it| it == folder));
        places.min().is_some_and(|place| place >= enough)
    }

    pub(super) fn markdown(&self) -> String {
        let bugs = self.bugs.iter().map(|bug| {
            let (title, evidence) = (markdown(&bug.title()), markdown(&bug.remarks().join(" ")));
            format!("**{title}** {evidence}\n\n```sh\n{}\n```\n\n", bug.replay)
        });
        bugs.chain(
            self.known_bugs_not_seen
                .iter()
                .map(|line| format!("{}\n\n", markdown(line))),
        )
        .collect()
    }
}

/// Prints what the invalid run in `folder` has found, with its proof.
pub(super) fn print_proof(folder: &std::path::Path) {
    let results = super::Results::read(folder).into_iter();
    for line in results.flat_map(|it| [it.sentence].into_iter().chain(it.proof)) {
        nemesis::say!("{:11}{}", "", nemesis::os::out::one_line(&line));
    }
    nemesis::say!("{:11}its report: {}", "", folder.join("report.html").display());
}

impl Bug {
    fn includes(&self, finding: &Finding) -> bool {
        let (own, other) = (&self.signature, &finding.signature);
        // The loss of one file may show in several ways.
        let has_same_cause = own.file.is_some() && own.file == other.file && own.needs == other.needs;
        let is_contradicted = own.needs.is_some() && other.needs.is_some() && own.needs != other.needs;
        let fits = self.symptoms.iter().any(|it| finding.fits(&own.showing_as(it)));
        self.known == finding.known && (has_same_cause || fits && !is_contradicted)
    }

    /// How often it was found, and why it is accepted.
    pub(super) fn status(&self) -> String {
        let count = self.folders.len();
        let known = self
            .known
            .as_ref()
            .map_or("new".to_owned(), |reason| format!("known: {reason}"));
        format!("{count} finding{}, {known}", if count == 1 { "" } else { "s" })
    }

    /// Its evidence, and what it may hide.
    pub(super) fn remarks(&self) -> Vec<String> {
        let blind_spots = self.not_checked.iter().map(|it| format!("Not checked: {it}."));
        self.evidence.iter().cloned().chain(blind_spots).collect()
    }

    fn title(&self) -> String {
        nemesis::os::out::one_line(&format!("{} ({})", self.signature, self.status()))
    }
}

impl fmt::Display for Bugs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, bug) in (1..).zip(&self.bugs) {
            writeln!(f, "Bug {number}: {}", bug.title())?;
            bug.remarks()
                .iter()
                .try_for_each(|line| writeln!(f, "  {line}"))?;
            writeln!(f, "  reproduce with: {}", bug.replay)?;
        }
        self.known_bugs_not_seen
            .iter()
            .try_for_each(|line| writeln!(f, "{line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(signature: &str) -> Finding {
        serde_json::from_value(serde_json::json!({ "signature": signature })).expect(signature)
    }

    #[test]
    fn findings_are_grouped_by_cause_and_known_bugs_come_last() {
        let known = ["crash: bad log=reported", "duplicate=old"].map(|it| it.parse().expect(it));
        let finding = |signature: &str, fault: &str| {
            let mut finding = stored(signature);
            let around = &mut finding.circumstances;
            (around.faults, around.nearest_faults) = ([fault.to_owned()].into(), [fault.to_owned()].into());
            around.lost_files = vec!["wal".to_owned()];
            finding.accept(&known);
            finding
        };
        let runs = [
            vec![
                finding("crash: bad log", "kill"),
                finding("lost-write", "partition"),
            ],
            vec![
                finding("lost-write", "torn-write"),
                finding("divergence", "torn-write"),
            ],
            vec![finding("lost-write needs power-failure in wal", "power-failure")],
            vec![finding("no-recovery needs power-failure in wal", "power-failure")],
        ];
        let runs = Vec::from_iter(["a", "b", "c", "d"].map(PathBuf::from).into_iter().zip(runs));
        let bugs = Bugs::of(&runs, &known);
        assert_eq!(
            Vec::from_iter(bugs.bugs.iter().map(Bug::title)),
            [
                "lost-write needs power-failure in wal (3 findings, new)",
                "lost-write (1 finding, new)",
                "crash: bad log (1 finding, known: reported)"
            ]
        );
        assert_eq!(
            ["a", "b", "c", "d"].map(|run| bugs.is_surplus(run.as_ref(), 2)),
            [false, true, false, false]
        );
        assert!(bugs.bugs[0].replay.ends_with("replay c"));
        assert_eq!(bugs.known_bugs_not_seen, ["Known bug not seen: duplicate (old)"]);
    }

    #[test]
    fn another_symptom_joins_a_bug_only_after_experiments_and_with_its_fault() {
        let finding = |signature: &str, fault: &str| {
            let mut finding = stored(signature);
            let around = &mut finding.circumstances;
            (around.faults, around.nearest_faults) = ([fault.to_owned()].into(), [fault.to_owned()].into());
            (PathBuf::from(format!("{signature} {fault}")), vec![finding])
        };
        let mut runs = [
            finding("lost-write needs partition", "partition"),
            finding("divergence", "partition"),
            finding("divergence", "clock"),
            finding("duplicate", "partition"),
        ];
        let sizes = |runs: &[_]| Vec::from_iter(Bugs::of(runs, &[]).bugs.iter().map(|bug| bug.folders.len()));
        assert_eq!(sizes(&runs), [1, 2, 1]);
        runs[0].1[0].symptoms = ["lost-write", "divergence"].map(Signature::new).into();
        assert_eq!(sizes(&runs), [2, 1, 1]);
    }
}
