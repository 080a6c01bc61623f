//! The findings of a run, including those that a known bug would hide from the checker.

use std::collections::BTreeSet;
use std::time::Instant;

use checker::cut::Cut;
use checker::history::{History, Nanos};
use checker::{Analysis, Anomaly, CheckOptions, CoreOperation, Counterexample, ModelName, Verdict};

use super::consistency::{self, Consistency};
use super::coverage::Coverage;
use super::diagnosis::{Diagnosis, anomaly_name, diagnose};
use super::lost_file::disk_losses;
use super::recovery::incidents;
use super::summary::Conduct;
use crate::finding::{Circumstances, Finding, KnownBug, Signature, fault_kind, file_pattern};
use crate::record::results;

const UNCHECKED: &str = "the check ended at a known bug, so it says nothing about the rest of the history";

/// A run whose history has been checked.
pub(crate) struct CheckedRun<'a> {
    pub(crate) history: &'a History,
    pub(crate) analysis: &'a Analysis,
    pub(crate) conduct: &'a Conduct,
    pub(crate) coverage: &'a Coverage,
    /// The run's incidents in their order, then any other anomalies outside the history.
    pub(crate) anomalies: &'a [results::Finding],
    pub(crate) diagnosis: &'a Diagnosis,
    pub(crate) known: &'a [KnownBug],
    pub(crate) options: CheckOptions,
}

impl CheckedRun<'_> {
    /// The distinct findings, and the reason if there may be others behind a known bug.
    pub(crate) fn findings(&self) -> (Vec<Finding>, Option<String>) {
        let mut all = Vec::new();
        let mut is_complete = !matches!(self.analysis.verdict, Verdict::Unknown(_));
        if let Verdict::Illegal(found) = &self.analysis.verdict {
            all.push(self.violation(found, self.diagnosis));
            is_complete = all[0].known.is_some() && self.add_hidden(found, &mut all).is_some();
        }
        let (incidents, _) = incidents(self.history, self.conduct, self.coverage, |_| None);
        for (place, anomaly) in self.anomalies.iter().enumerate() {
            let facts = incidents
                .get(place)
                .into_iter()
                .flat_map(|incident| &incident.facts);
            let signature = Signature::new(&anomaly.kind).with_line(quoted_line(anomaly).unwrap_or_default());
            all.push(self.finding(signature, facts.map(|(at, _)| *at).collect()));
        }
        let mut seen = BTreeSet::new();
        all.retain(|it| {
            seen.insert((
                it.signature.what.clone(),
                it.signature.line.clone(),
                it.known.clone(),
            ))
        });
        let is_hiding = !is_complete && all.iter().all(|finding| finding.known.is_some());
        (all, is_hiding.then(|| UNCHECKED.to_owned()))
    }

    fn violation(&self, found: &Counterexample, diagnosis: &Diagnosis) -> Finding {
        let mut signature = diagnosis.signature.clone();
        if found.anomaly == Anomaly::Invariant {
            signature = signature.with_line(&rule(found));
        }
        let mut times = times(&found.operations);
        // A lost write can break the history at once, although only a read after a later fault shows that.
        times.extend([found.prefix.last_time, diagnosis.failure.1]);
        self.finding(signature, times)
    }

    /// Adds the violations that the checker did not report because it had found `first`. Returns `None` unless that
    /// covers the whole history.
    fn add_hidden(&self, first: &Counterexample, all: &mut Vec<Finding>) -> Option<()> {
        let model: ModelName = self.history.header().model.as_ref()?.parse().ok()?;
        let mut options = Consistency::of(self.history.header())
            .ok()?
            .options(self.options.clone());
        let named = |anomaly| match anomaly == first.anomaly {
            true => self.diagnosis.signature.clone(),
            false => Signature::new(&anomaly_name(anomaly)),
        };
        if model.is_transactional() {
            options.transactions.time_limit = options.time_limit;
            options.transactions.registers.init = Some(self.analysis.init.clone());
            let checked = checker::transactions::check(self.history, model, &options.transactions).ok()?;
            for found in checked.anomalies.iter().filter(|found| found.forbidden) {
                let proofs = found.cases.iter().map(|case| times(&case.transactions));
                all.extend(proofs.map(|times| self.finding(named(Anomaly::Isolation(found.kind)), times)));
            }
            checked.unknown.is_none().then_some(())
        } else if model.is_broker() {
            let found = checker::broker::check(self.history, &options).ok()?.findings;
            let forbidden = found.iter().filter(|found| found.forbidden);
            all.extend(
                forbidden.map(|found| self.finding(named(Anomaly::Broker(found.anomaly)), Vec::new())),
            );
            Some(())
        } else if model == ModelName::Program || self.analysis.subhistories < 2 {
            None
        } else {
            self.add_each_key(all)
        }
    }

    /// Checks each key alone, until one has a new finding.
    fn add_each_key(&self, all: &mut Vec<Finding>) -> Option<()> {
        let (started, mut seen) = (Instant::now(), BTreeSet::new());
        let keys = self
            .history
            .operations()
            .filter_map(checker::history::Operation::key);
        for key in keys.filter(|key| seen.insert(key.json_text())) {
            let options = CheckOptions {
                time_limit: Some(self.options.time_limit?.checked_sub(started.elapsed())?),
                ..self.options.clone()
            };
            let cut = Cut {
                keys: Some(vec![key]),
                ..Cut::default()
            };
            let part = cut.apply(self.history, &options).ok()?.history;
            let part = History::from_events(part.header, part.events).ok()?;
            let analysis = consistency::check(&part, &options, None).ok()?;
            match &analysis.verdict {
                Verdict::Illegal(found) => {
                    all.push(self.violation(found, &diagnose(&part, &analysis, self.conduct, &[], &[])?));
                    all.last()?.known.as_ref()?;
                }
                Verdict::Linearizable(_) | Verdict::Unknown(checker::Limit::NoEvidence { .. }) => {}
                Verdict::Unknown(_) => return None,
            }
        }
        Some(())
    }

    /// The finding whose proof has these times. Without any, the proof spans the run.
    fn finding(&self, signature: Signature, times: Vec<Nanos>) -> Finding {
        let from = times.iter().copied().min().unwrap_or(Nanos(0));
        let to = times.into_iter().max().unwrap_or(Nanos(self.conduct.end_ns));
        let earlier = (self.conduct.faults.iter()).filter(|fault| fault.applied && fault.from_ns <= to.0);
        let active = earlier
            .clone()
            .filter(|fault| fault.to_ns.is_none_or(|end| end >= from.0));
        let nearest = active.chain(
            earlier
                .clone()
                .max_by_key(|fault| fault.to_ns.unwrap_or(u64::MAX)),
        );
        let losses = disk_losses(self.history);
        let losses = losses.iter().rev().filter(|(at, _)| *at <= to);
        let suspects = self.diagnosis.files.iter().map(|suspect| &suspect.file);
        let files = suspects.chain(losses.flat_map(|(_, loss)| &loss.files));
        let mut seen = BTreeSet::new();
        let patterns = files.map(|file| file_pattern(&file.path));
        let circumstances = Circumstances {
            between_s: Some((from.as_seconds(), to.as_seconds())),
            faults: earlier
                .map(|fault| fault_kind(&fault.family).to_owned())
                .collect(),
            nearest_faults: nearest
                .map(|fault| fault_kind(&fault.family).to_owned())
                .collect(),
            lost_files: patterns.filter(|pattern| seen.insert(pattern.clone())).collect(),
        };
        let mut finding = Finding::from(match circumstances.faults.is_empty() {
            true => signature.needing([]),
            false => signature,
        });
        finding.circumstances = circumstances;
        finding.accept(self.known);
        finding
    }
}

fn times(proof: &[CoreOperation]) -> Vec<Nanos> {
    let needed = proof.iter().filter(|operation| !operation.weakened);
    let ends = needed.flat_map(|operation| [Some(operation.invoked_at), operation.completed_at]);
    ends.flatten().collect()
}

/// The system's own words about an anomaly.
fn quoted_line(anomaly: &results::Finding) -> Option<&str> {
    let after = |mark: &str| anomaly.sentence.split_once(mark).map(|(_, rest)| rest);
    if let Some(message) = after("failed the assertion \"") {
        return message.split('"').next();
    }
    let status = after("exited unexpectedly (")?.split(')').next()?;
    // After a signal, the last line is whatever the node happened to log.
    let last_line = after("last log line: ").filter(|_| status.starts_with("exit code"));
    after("it logged: ").or(last_line).or(Some(status))
}

/// The message of a user's invariant, without its key and the number of violations.
fn rule(found: &Counterexample) -> String {
    let counted = found.sentence.strip_suffix(" violations in all)");
    let key = found.key.as_ref().and_then(|key| key.as_str());
    let words = counted.unwrap_or(&found.sentence).split_whitespace();
    let words = words.filter(|word| Some(word.trim_matches(|c: char| c.is_ascii_punctuation())) != key);
    Vec::from_iter(words).join(" ")
}
