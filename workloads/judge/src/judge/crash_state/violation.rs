//! How a store or a check has failed on a crash state, in the terms of a signature of `crash`.

use std::path::Path;
use std::sync::Arc;

use nemesis::fault::FilePattern;
use ordeal_model::{Durability, IncidentKind, Signature, abridged, fault_kind, file_pattern, render};
use serde::{Deserialize, Serialize};

use super::dumps::change;
use super::seen::{CheckFailure, Failure, Seen, Unusable};
use super::{Past, Promise, Rule};
use crate::Finding;

/// How a store broke its promise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Symptom {
    /// It exits, hangs or returns errors.
    DoesNotOpen,
    /// It is in an earlier state than it had acknowledged.
    LostWrite,
    /// It is in a state that it was never in.
    WrongData,
    /// The command of `--check` fails.
    CheckFailed,
    /// It reports a failed check of its own.
    Assertion,
}

impl Symptom {
    pub fn label(self) -> &'static str {
        match self {
            Self::DoesNotOpen => "does not open",
            Self::LostWrite => "lost write",
            Self::WrongData => "wrong data",
            Self::CheckFailed => "check failed",
            Self::Assertion => "assertion",
        }
    }

    /// Its name in signatures.
    pub fn name(self) -> String {
        self.label().replace(' ', "-")
    }
}

/// Only the judge constructs one.
#[derive(Debug, Clone)]
pub struct Violation {
    pub symptom: Symptom,
    /// What the store did, as a clause.
    pub text: String,
    /// Whether it showed only after the writes that follow the recovery.
    pub is_delayed: bool,
    /// Whether the store exited by itself, which no slowness of the machine explains.
    pub has_exited: bool,
    pub check: Option<CheckFailure>,
    /// The name of the request of `[exercise]` whose effect is wrong.
    pub request: Option<String>,
    /// `None` if it is the finding of a run, which has a folder of its own.
    pub(super) evidence: Option<Arc<Evidence>>,
}

/// What was seen, and after how many of the load's writes.
#[derive(Debug)]
pub(super) struct Evidence {
    pub(super) seen: Seen,
    pub(super) sent: usize,
    pub(super) acknowledged: usize,
}

impl Violation {
    pub(super) fn new(symptom: Symptom, text: String) -> Self {
        Self {
            symptom,
            text,
            is_delayed: false,
            has_exited: false,
            check: None,
            request: None,
            evidence: None,
        }
    }

    /// `None` if the observation shows nothing wrong.
    pub fn of(failure: Failure) -> Option<Self> {
        let promise = Promise {
            rule: Rule::KeyValue,
            durability: Durability::Acknowledged,
            past: Past::default(),
        };
        promise.check(Seen::Failure(failure)).ok()?
    }

    /// Names a `finding` of a run. `sentence` describes it, and `crashed` is the log of the first node that exited.
    pub fn of_run(
        finding: &Finding,
        sentence: &str,
        crashed: Option<&Path>,
        has_missed_writes: bool,
    ) -> Self {
        let what = finding.signature.what.as_str();
        let text = format!("the run is invalid: {sentence}");
        if let Some(log) = crashed.filter(|_| what == IncidentKind::Crash.name()) {
            Self {
                check: Some(CheckFailure::of_exit("exited".to_owned(), log, None)),
                has_exited: true,
                ..Self::new(
                    Symptom::DoesNotOpen,
                    format!("the store does not keep running: {sentence}"),
                )
            }
        } else if what == IncidentKind::Assertion.name() {
            Self {
                check: Some(CheckFailure::of_assertion(finding)),
                ..Self::new(Symptom::Assertion, text)
            }
        } else if what == IncidentKind::NoRecovery.name() {
            Self::new(Symptom::DoesNotOpen, text)
        } else if what.contains("lost") || has_missed_writes {
            Self::new(Symptom::LostWrite, text)
        } else {
            Self::new(Symptom::WrongData, text)
        }
    }

    /// Whether the store may only have been too slow: no check failed, and no data was wrong.
    pub fn is_timeout(&self) -> bool {
        self.symptom == Symptom::DoesNotOpen && self.check.is_none()
    }

    /// A key that distinguishes different failures of `--check`, or the failures of different requests.
    pub fn check_key(&self) -> Option<(String, String)> {
        let check = self.check.as_ref();
        (check.map(|check| (check.status.clone(), check.words.clone())))
            .or_else(|| Some((self.request.clone()?, String::new())))
    }

    /// The numbers of the writes that were sent and acknowledged before it. `None` for the finding of a run.
    pub fn writes(&self) -> Option<(usize, usize)> {
        self.evidence.as_ref().map(|it| (it.sent, it.acknowledged))
    }

    /// Its finding, under the `signature` that the search for its cause has given it.
    pub fn finding(&self, signature: Signature) -> Finding {
        let mut finding = Finding::new(signature);
        (finding.messages).extend(self.check.iter().map(|check| check.line.clone()));
        finding
    }
}

impl Unusable {
    pub(super) fn violation(&self, what: &str) -> Violation {
        Violation {
            has_exited: self.has_exited,
            ..Violation::new(Symptom::DoesNotOpen, format!("the store {what}: {}", self.why))
        }
    }
}

impl Failure {
    pub(super) fn violation(&self) -> Option<Violation> {
        let failed = |symptom, text, check: &CheckFailure| Violation {
            check: Some(check.clone()),
            has_exited: matches!(self, Self::Exit { .. }),
            ..Violation::new(symptom, text)
        };
        Some(match self {
            Self::Check { quote, check } => failed(Symptom::CheckFailed, format!("the check {quote}"), check),
            Self::Exit { quote, check } => failed(
                Symptom::DoesNotOpen,
                format!("the store does not open: {quote}"),
                check,
            ),
            Self::Logged { line, check } => failed(
                Symptom::Assertion,
                format!("the store logs \"{}\"", line.trim()),
                check,
            ),
            Self::Unavailable { node, why } => {
                Violation::new(Symptom::DoesNotOpen, format!("node {node} {why}"))
            }
            Self::Sequence {
                node,
                prefix,
                requests,
                expected,
                found,
            } => {
                let change = change(&expected.clone().into(), &found.clone().into())?;
                let requests = Vec::from_iter(requests.iter().map(|it| abridged(&render(it, prefix))));
                let text = format!(
                    "{} is {} at node {node}, although these acknowledged requests made it {}: {}",
                    change.path,
                    change.to,
                    change.from,
                    requests.join("; ")
                );
                Violation::new(Symptom::WrongData, text)
            }
        })
    }
}

/// Whether `finding` matches the known bug `bug`, ignoring call sites. The finding must need the same faults as the
/// bug: reduction has already shown that a weaker fault does not cause the finding, so a bug that needs only a weaker
/// fault is a different one. The file in the bug's signature is matched as a glob.
pub fn is_same_bug(finding: &Finding, bug: &Signature) -> bool {
    let (own, mut finding) = (&finding.signature, finding.clone());
    if let (Some(path), Some(glob)) = (&own.file, bug.file.as_deref().map(file_pattern))
        && path.matches('/').count() == glob.matches('/').count()
        && glob
            .parse()
            .is_ok_and(|glob: FilePattern| glob.matches(Path::new(path)))
    {
        finding.signature.file = Some(glob);
    }
    // For a disk error, the `frame` of the finding's signature may have the form `call/request`. A known bug whose
    // `frame` names only the call matches too.
    let is_error = own.needs.iter().flatten().any(|fault| fault.starts_with("disk-"));
    if is_error && own.frame.as_deref().and_then(|it| it.split('/').next()) == bug.frame.as_deref() {
        finding.signature.frame.clone_from(&bug.frame);
    }
    let is_needed = |fault: &String| own.needs.iter().any(|needs| needs.contains(fault_kind(fault)));
    finding.fits(bug) && bug.needs.iter().flatten().all(is_needed)
}

#[cfg(test)]
mod tests {
    #[test]
    fn known_bug_must_name_the_fault_that_a_finding_needs() {
        let own = "check-failed needs power-failure in live/file-g: payment is lost"
            .parse::<super::Signature>()
            .map(crate::Finding::new)
            .expect("valid");
        for (bug, expected) in [
            ("check-failed", true),
            ("check-failed needs power-failure in live/file-*", true),
            ("check-failed needs power-failure in *", false),
            ("check-failed needs kill in live/file-g", false),
            ("check-failed: half a record", false),
        ] {
            assert_eq!(
                super::is_same_bug(&own, &bug.parse().expect(bug)),
                expected,
                "{bug}"
            );
        }
    }
}
