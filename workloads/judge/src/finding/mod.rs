//! A finding, and whether it is a known bug.
//!
//! Other crates read findings, also from stored files, but cannot construct one.

mod control;
mod known;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;

use ordeal_model::words::{constant_words, named_file, tokens};
use ordeal_model::{
    ANY, IncidentKind, KnownBug, Signature, fault_kind, file_pattern, includes, redact, without_secret_words,
};
use serde::{Deserialize, Serialize};

pub use control::Control;
pub use known::{Trigger, unseen, unseen_in_run};

/// Where `reduce` stores a run's finding with its evidence, in the run's folder.
pub const EXPLAINED: &str = "reduced/finding.json";

/// One occurrence of a bug.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    pub signature: Signature,
    /// The results of experiments, one sentence each.
    #[serde(default)]
    pub evidence: Vec<String>,
    /// The symptoms that experiments tied to the bug, if there are several. That of this occurrence is the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub symptoms: Vec<Signature>,
    /// Why the bug is accepted, if it is a known bug.
    pub known: Option<String>,
    /// The log lines or messages that the words of a signature are compared with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<String>,
    /// What this known bug may hide, for the user.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_checked: Vec<String>,
    /// The other anomalies that this known bug may have hidden in its run, or [`ANY`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub hides: BTreeSet<String>,
    /// The names of other anomalies that could also explain this finding. A known bug that uses one of these names
    /// matches too, because it may have been written for a release that reports the finding under that name.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub may_be: BTreeSet<String>,
    /// The frame by which an earlier release names this crash. A known bug with that frame matches too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_frame: Option<String>,
    #[serde(flatten)]
    pub circumstances: Circumstances,
}

/// What preceded a finding. None of it need be its cause.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Circumstances {
    /// When its proof begins and ends, in seconds on the run's clock.
    pub between_s: Option<(f64, f64)>,
    /// The [kinds](fault_kind) of the earlier faults.
    pub faults: BTreeSet<String>,
    /// Those of them that were active during the proof or last before it, and the one after which a node failed to start.
    pub nearest_faults: BTreeSet<String>,
    /// The [patterns](file_pattern) of the files that power failures had damaged, the most suspect first.
    pub lost_files: Vec<String>,
}

/// Whether a finding with the signature `found` can be the bug that has the signature `bug`.
pub fn may_be_bug(found: Signature, bug: &Signature) -> bool {
    Finding::new(found).fits(bug)
}

impl Finding {
    pub(crate) fn new(signature: Signature) -> Self {
        Self {
            signature,
            evidence: Vec::new(),
            symptoms: Vec::new(),
            known: None,
            messages: Vec::new(),
            not_checked: Vec::new(),
            hides: BTreeSet::new(),
            may_be: BTreeSet::new(),
            former_frame: None,
            circumstances: Circumstances::default(),
        }
    }

    /// The finding of results that are too old to list any. They have only the `name` and the time of their violation.
    pub(crate) fn of_old_results(name: &str, at_s: Option<f64>) -> Self {
        let mut finding = Self::new(Signature::new(name));
        finding.circumstances.between_s = at_s.map(|at| (at, at));
        finding
    }

    /// The finding that `reduce` examined in the run in `folder`.
    pub fn explained(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(folder.join(EXPLAINED)).ok()?).ok()
    }

    /// Each known symptom of its bug, its own first.
    pub fn all_symptoms(&self) -> Vec<Signature> {
        match self.symptoms.is_empty() {
            true => vec![self.signature.symptom()],
            false => self.symptoms.clone(),
        }
    }

    /// Whether it has one of these symptoms.
    pub fn shows(&self, symptoms: &[Signature]) -> bool {
        symptoms.iter().any(|symptom| self.fits(symptom))
    }

    /// Whether this can be the bug with that signature. Where experiments have not shown what it needs, its
    /// circumstances decide.
    pub fn fits(&self, bug: &Signature) -> bool {
        let (own, around) = (&self.signature, &self.circumstances);
        let has = |faults: &BTreeSet<String>, need: &str| {
            faults.iter().any(|fault| includes(fault, fault_kind(need)))
        };
        let has_faults = bug.needs.iter().filter(|needs| !needs.is_empty()).all(|needs| {
            let nearest = own.needs.as_ref().unwrap_or(&around.nearest_faults);
            let all = own.needs.as_ref().unwrap_or(&around.faults);
            needs.iter().all(|need| has(all, need)) && needs.iter().any(|need| has(nearest, need))
        });
        let has_file = bug
            .file
            .as_deref()
            .map(file_pattern)
            .is_none_or(|file| match &own.file {
                Some(own) => file_pattern(own) == file,
                None => around.lost_files.contains(&file),
            });
        // A frame may end in a suffix after a `/`, which distinguishes requests that would otherwise have the same
        // name. A known bug may have been written without the suffix, so also match the part before the `/`.
        let stem = own.frame.as_deref().and_then(|it| Some(it.split_once('/')?.0));
        let frames = [None, own.frame.as_deref(), stem, self.former_frame.as_deref()];
        let redacted = bug.frame.as_deref().map(redact);
        let has_frame = frames.contains(&bug.frame.as_deref())
            || frames.contains(&redacted.as_deref())
            || own.is_stall_within(bug);
        let has_what = bug
            .what
            .split('|')
            .any(|what| what == own.what || what == ANY || self.may_be.contains(what));
        has_what && has_frame && has_faults && has_file && bug.line.iter().all(|line| self.says(line))
    }

    /// Whether one of its messages has the words of `line`, and the files and source lines that it names.
    fn says(&self, line: &str) -> bool {
        self.signature.line.iter().chain(&self.messages).any(|message| {
            let is_named = |(file, number): (String, Option<u32>)| {
                let mut own = tokens(message).filter_map(named_file);
                own.any(|own| own.0 == file && (number.is_none() || own.1 == number))
            };
            let [said, wanted] = [message.as_str(), line].map(constant_words);
            // A known bug may have been written down with words that are now redacted.
            let [said_openly, wanted_openly] = [&said, &wanted].map(|it| without_secret_words(it));
            (said.contains(&wanted) || !wanted_openly.is_empty() && said_openly.contains(&wanted_openly))
                && tokens(line).filter_map(named_file).all(is_named)
        })
    }

    /// Whether this known bug may have kept its run from showing one of these symptoms.
    pub fn may_hide(&self, symptoms: &[Signature]) -> bool {
        // These show whatever the stored values are.
        let evident = [
            IncidentKind::Assertion,
            IncidentKind::Crash,
            IncidentKind::NoRecovery,
        ]
        .map(IncidentKind::name);
        symptoms.iter().any(|it| {
            self.hides.contains(&it.what) || self.hides.contains(ANY) && !evident.contains(&&*it.what)
        })
    }

    /// What it leaves unchecked, if it is a known bug.
    pub fn blind_spots(&self) -> Vec<String> {
        match (&self.known, &self.not_checked[..]) {
            (Some(_), []) => vec![format!("other bugs that show as `{}`", self.signature)],
            _ => self.not_checked.clone(),
        }
    }

    /// Its signature, and where the history shows it.
    pub fn describe(&self) -> String {
        let between = self
            .circumstances
            .between_s
            .map(|(from, to)| format!(", from {from:.3} to {to:.3} s"));
        let message = self.messages.first().map(|message| format!(": {message}"));
        format!(
            "{}{}{}",
            self.signature,
            between.unwrap_or_default(),
            message.unwrap_or_default()
        )
    }

    /// Marks the finding as known if it fits one of these bugs.
    pub fn accept(&mut self, known: &[KnownBug]) {
        self.known = self.known_as(known).map(|bug| bug.reason.clone());
    }

    fn known_as<'a>(&self, known: &'a [KnownBug]) -> Option<&'a KnownBug> {
        (known.iter()).find(|bug| !bug.signature.is_vague() && self.fits(&bug.signature))
    }
}

/// The finding that stands for a run: its first new one, or else its first.
pub fn principal(findings: &[Finding]) -> Option<&Finding> {
    findings.iter().min_by_key(|finding| finding.known.is_some())
}
