//! The findings of a run, including those that a known bug would hide from the checker.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Instant;

use checker::history::{Event, History, Nanos, Operation, Outcome, Value};
use checker::program::{Violation, message, rejection, violations};
use checker::{Analysis, Anomaly, CheckOptions, CoreOperation, Counterexample, ModelName, Verdict};
use nemesis::Record;
use ordeal_model::{ANY, Doubt, DoubtKind, KnownBug, ProgramCommand, Signature, fault_kind, file_pattern};

use super::failure::{Breakage, anomaly_name};
use super::incident::Incident;
use super::wrong_reads::{Wrong, wrong_reads};
use crate::analysis::DiskLoss;
use crate::analysis::consistency::{self, Consistency};
use crate::analysis::disk_loss::LossKind;
use crate::analysis::disk_losses;
use crate::analysis::events::Entry;
use crate::analysis::operations::mutates;
use crate::analysis::summary::Conduct;
use crate::{Circumstances, Finding};

/// The generic anomaly name for a violation that has no other name, or that was proved by checking a single key after
/// the check of the whole history gave up (see [`CheckedRun::has_proved_part`]).
pub(crate) const PROVED_PART: &str = "violation";
/// A rule's messages may all differ, so only this many new ones are listed.
const MOST_NEW_RULES: usize = 10;
const UNCHECKED: &str = "the check ended at a known bug, so it says nothing about the rest of the history";
pub(super) const OVERWRITTEN: &str =
    "whether a missed write that was soon overwritten was a `stale-read` or a `lost-write`";

/// A run whose history has been checked.
pub struct CheckedRun<'a> {
    pub history: &'a History,
    /// `None` for a workload without a model.
    pub analysis: Option<&'a Analysis>,
    pub conduct: &'a Conduct,
    pub incidents: &'a [Incident],
    /// Whether a violation was proved on one key, after the check of the whole history gave up.
    pub has_proved_part: bool,
    pub failure: &'a Breakage<'a>,
    pub known: &'a [KnownBug],
    pub options: CheckOptions,
    /// The program of a user's own workload.
    pub program: Option<&'a ProgramCommand>,
}

impl CheckedRun<'_> {
    /// The distinct findings, and the reason if there may be others behind a known bug.
    pub fn findings(&self) -> (Vec<Finding>, Option<Doubt>) {
        let mut search = FindingCollector {
            run: self,
            losses: disk_losses(self.history),
            found: Vec::new(),
        };
        let verdict = self.analysis.map(|it| &it.verdict);
        let mut is_complete = !matches!(verdict, Some(Verdict::Unknown(_)));
        if let Some(Verdict::Illegal(first)) = verdict {
            is_complete =
                search.add_violation(first, self.failure, &[]) && search.add_hidden(first).is_some();
        }
        for incident in self.incidents {
            let times = Vec::from_iter(incident.facts.iter().map(|(at, _)| *at));
            let finding = incident.occurrence();
            let mut finding = search.placed(finding, &times);
            (finding.circumstances.nearest_faults).extend(self.unrecovered_stop(&times));
            finding.accept(self.known);
            search.add(finding);
        }
        if self.has_proved_part {
            search.add(search.placed(Finding::new(Signature::new(PROVED_PART)), &[]));
        }
        let is_hiding = !is_complete && search.found.iter().all(|finding| finding.known.is_some());
        (
            search.found,
            is_hiding.then(|| DoubtKind::HiddenByKnownBug.because(UNCHECKED)),
        )
    }

    /// If a node crashed at one of these times and had not served since a fault stopped it, the kind of that fault.
    /// Faults on other nodes may be more recent.
    fn unrecovered_stop(&self, times: &[Nanos]) -> Option<String> {
        let mut events = (self.history.nemesis_events().iter()).filter(|it| times.contains(&it.time));
        let (at, node) = events.find_map(|event| match Entry::of(event) {
            Entry::Record(Record::Crashed { node, .. }) => Some((event.time, node.to_string())),
            _ => None,
        })?;
        let stop = &self.failure.run.timeline.last_stop(&node, at)?.record;
        let running = Nanos(stop.to_ns.unwrap_or(u64::MAX))..at;
        let has_served = self.history.operations().any(|it| {
            it.outcome() == Outcome::Ok
                && it.node() == Some(node.as_str())
                && running.contains(&it.invoked_at())
        });
        (!has_served).then(|| fault_kind(&stop.family).to_owned())
    }
}

/// Collects the findings of a run.
struct FindingCollector<'a> {
    run: &'a CheckedRun<'a>,
    losses: Vec<(Nanos, DiskLoss)>,
    found: Vec<Finding>,
}

impl FindingCollector<'_> {
    /// Adds a finding unless there is one like it, and returns the one that stands for it.
    fn add(&mut self, mut finding: Finding) -> &mut Finding {
        let symptom = finding.signature.symptom();
        let accepted_by = |it: &Finding| self.run.known.iter().position(|bug| it.fits(&bug.signature));
        let is_alike =
            |it: &Finding| it.signature.symptom() == symptom && accepted_by(it) == accepted_by(&finding);
        let place = self.found.iter().position(is_alike).unwrap_or(self.found.len());
        if place == self.found.len() {
            finding.not_checked.extend(
                finding
                    .known
                    .as_ref()
                    .map(|_| format!("other bugs that show as `{symptom}`")),
            );
            self.found.push(finding);
        } else if finding.known.is_some() && finding.signature.needs.is_some() {
            self.found[place].signature.needs = finding.signature.needs;
        }
        &mut self.found[place]
    }

    /// Returns whether the violation is known. The anomalies in `alike` cannot be told apart.
    fn add_violation(&mut self, found: &Counterexample, failure: &Breakage<'_>, alike: &[&str]) -> bool {
        let mut finding = Finding::new(failure.signature.clone());
        finding.may_be.clone_from(&failure.may_be);
        // If a cas succeeded although it expected an outdated value, either the system missed the newer write, or it
        // did not compare the values at all. Without a read to tell these apart, the finding may also be `wrong-cas`.
        let needed = || found.operations.iter().filter(|it| !it.weakened);
        if needed().any(|it| it.f == "cas") && needed().all(|it| it.f != "get" && it.outcome != Outcome::Fail)
        {
            finding.may_be.insert(anomaly_name(Anomaly::WrongCas));
        }
        if found.anomaly == Anomaly::Invariant {
            finding = with_message(finding.signature, &rule(message(found), found.key.as_ref()));
        } else if self.run.program.is_some()
            && let Some((_, reasons)) = rejection(found)
        {
            finding.messages.push(reasons.to_owned());
        }
        let mut times = times(&found.operations);
        // A lost write can break the history at once, although only a read after a later fault shows that.
        times.extend([found.prefix.last_time, failure.evident_at()]);
        let stale = self.placed(Finding::new(Signature::new("stale-read")), &times);
        let of_cas = [Anomaly::NonAtomicCas, Anomaly::WrongCas, Anomaly::WrongMismatch];
        if of_cas.map(anomaly_name).contains(&finding.signature.what)
            && last_read(found).is_some()
            && stale.known.is_some()
            && self.placed(finding.clone(), &times).known.is_none()
        {
            let stale = self.add(stale);
            let what = finding.signature.what;
            if stale.hides.insert(what.clone()) {
                (stale.not_checked).push(format!(
                    "a `{what}` that only a read shows, since that read may be stale"
                ));
            }
            return true;
        }
        let is_ambiguous = alike.contains(&&*finding.signature.what);
        let mut others = alike
            .iter()
            .map(|name| self.placed(Finding::new(Signature::new(name)), &times));
        let known = others.find(|it| is_ambiguous && it.known.is_some());
        self.add(known.unwrap_or_else(|| self.placed(finding, &times)))
            .known
            .is_some()
    }

    /// Adds the violations that the checker did not report because it had found `first`. Returns `None` if the rest of
    /// the history cannot be checked.
    fn add_hidden(&mut self, first: &Counterexample) -> Option<()> {
        let run = self.run;
        let model: ModelName = run.history.header().model.as_ref()?.parse().ok()?;
        let consistency = Consistency::of(run.history.header()).ok()?;
        let mut options = consistency.options(run.options.clone());
        let named = |anomaly| match anomaly == first.anomaly {
            true => Finding::new(run.failure.signature.clone()),
            false => Finding::new(Signature::new(&anomaly_name(anomaly))),
        };
        if first.anomaly == Anomaly::Invariant {
            self.add_invariants(first)?;
        }
        if model == ModelName::Program
            || matches!(consistency, Consistency::Sessions(_) | Consistency::Eventual(_))
        {
            None
        } else if model.is_transactional() {
            options.transactions.time_limit = options.time_limit;
            options.transactions.registers.init = Some(run.analysis?.init.clone());
            let checked = checker::transactions::check(run.history, model, &options.transactions).ok()?;
            for found in checked.anomalies.iter().filter(|found| found.forbidden) {
                for case in &found.cases {
                    self.add(self.placed(named(Anomaly::Isolation(found.kind)), &times(&case.transactions)));
                }
            }
            checked.unknown.is_none().then_some(())
        } else if model.is_broker() {
            let found = checker::broker::check(run.history, &options).ok()?.findings;
            for found in found.iter().filter(|found| found.forbidden) {
                self.add(self.placed(named(Anomaly::Broker(found.anomaly)), &[]));
            }
            Some(())
        } else {
            self.add_by_key(consistency == Consistency::Linearizable)
        }
    }

    /// Adds every violation that a user's invariants report. There may be more, since an `assert` ends at the first.
    fn add_invariants(&mut self, first: &Counterexample) -> Option<()> {
        let (history, mut program) = (self.run.history, self.run.program?.start_silently().ok()?);
        for found in violations(&mut program, history).ok()?.iter().skip(1) {
            let named = || found.operations.iter().map(|id| history.operation(*id));
            let ends = named().flat_map(|it| [Some(it.invoked_at()), it.completed_at()]);
            // As for the first violation, the rule may rest on later operations than it names.
            let times = Vec::from_iter(
                ends.flatten()
                    .chain([first.prefix.last_time, self.run.failure.scope.to]),
            );
            let finding = with_message(self.run.failure.signature.clone(), &rule_of(found, history));
            self.add(self.placed(finding, &times));
            if self.found.iter().filter(|it| it.known.is_none()).count() >= MOST_NEW_RULES {
                break;
            }
        }
        Some(())
    }

    /// Adds the wrong reads, and then what the checker finds in each key without them.
    fn add_by_key(&mut self, is_linearizable: bool) -> Option<()> {
        let (run, started) = (self.run, Instant::now());
        let (mut explained, mut damaged) = (BTreeSet::new(), BTreeSet::new());
        for group in wrong_reads(run.history, run.conduct, is_linearizable) {
            let names = group.wrong.names();
            let each = names
                .iter()
                .map(|name| self.placed(Finding::new(Signature::new(name)), &group.between));
            let finding = self.add(each.min_by_key(|it| it.known.is_none())?);
            // The report's proof is of the first finding only.
            if let (None, [], [read, ..]) = (&finding.known, &finding.messages[..], &group.reads[..]) {
                let (key, line) = (read.key().unwrap_or_default(), read.line());
                finding.messages.push(format!(
                    "see the {} of {key} in line {line} of history.jsonl",
                    read.f()
                ));
            }
            if group.wrong == Wrong::StaleOrLost
                && finding.known.is_some()
                && !finding.hides.contains(names[0])
            {
                finding.hides.extend(names.iter().map(|it| (*it).to_owned()));
                finding.not_checked.push(OVERWRITTEN.to_owned());
            }
            // If the stored value is wrong, a later operation that depends on it would look like another bug.
            let is_stored = !matches!(&*finding.signature.what, "stale-read" | "phantom-value");
            for read in group.reads {
                explained.insert(read.id());
                damaged.extend(
                    (is_stored || mutates(read) && read.outcome() == Outcome::Ok).then(|| read.key()),
                );
            }
        }
        self.found.iter().all(|it| it.known.is_some()).then_some(())?;
        let is_split = is_linearizable && run.analysis?.subhistories > 1;
        let rest = (run.history.operations())
            .filter(|it| !explained.contains(&it.id()) && !damaged.contains(&it.key()));
        // A read that is left can only have missed one of two concurrent writes, which does not show that write's fate.
        let alike = if explained.is_empty() {
            &[][..]
        } else {
            Wrong::StaleOrLost.names()
        };
        let mut unfinished = damaged.len();
        let (mut parts, mut again) = (parts(run.history, rest, is_split), None::<Vec<Event>>);
        while let Some(mut events) = again.take().or_else(|| parts.next()) {
            let options = CheckOptions {
                time_limit: Some(run.options.time_limit?.checked_sub(started.elapsed())?),
                ..run.options.clone()
            };
            let part = History::from_events(run.history.header().clone(), events.clone()).ok()?;
            let analysis = consistency::check(&part, &options, None).ok()?;
            match &analysis.verdict {
                Verdict::Illegal(found) => {
                    let is_known = self.add_violation(
                        found,
                        &Breakage::of(
                            &part,
                            Some(&analysis.verdict),
                            run.conduct,
                            run.failure.run.timeline,
                            &[],
                        )?,
                        alike,
                    );
                    // Without a stale read, the rest of its key can be checked.
                    let is_all_stale = self.found.iter().all(|it| it.signature.what == "stale-read");
                    if let Some(read) =
                        last_read(found).filter(|_| is_known && is_linearizable && is_all_stale)
                    {
                        let indexes = [Some(read.index), part.operation(read.id).completed_index()];
                        events.retain(|event| !indexes.contains(&Some(event.index)));
                        again = Some(events);
                        continue;
                    }
                    unfinished += (is_known && (is_split || !explained.is_empty())).then_some(1)?;
                }
                Verdict::Linearizable(_) | Verdict::Unknown(checker::Limit::NoEvidence { .. }) => {}
                Verdict::Unknown(_) => return None,
            }
        }
        if unfinished > 0 {
            let (first, keys) = (&mut self.found[0], run.analysis?.subhistories);
            first
                .not_checked
                .push("the order of operations on the keys that a known bug damaged".to_owned());
            first
                .hides
                .extend((2 * unfinished > keys).then(|| ANY.to_owned()));
        }
        Some(())
    }

    /// The patterns of the files that lost data until `to`, in the order in which `reduce` should test them: first those
    /// that one of the `messages` names, then those that lost a name or all their data, then the largest losses.
    fn lost_files(&self, to: Nanos, messages: &[String]) -> Vec<String> {
        let losses = self.losses.iter().rev().filter(|(at, _)| *at <= to);
        let mut files = Vec::from_iter(losses.flat_map(|(_, loss)| &loss.files));
        files.sort_by_cached_key(|file| {
            let name = file.path.rsplit('/').next().unwrap_or_default();
            let is_named = messages.iter().any(|it| it.contains(name));
            let is_empty = file.bytes == 0 && matches!(file.lost, LossKind::File | LossKind::Writes);
            let is_partial = matches!(file.lost, LossKind::Writes | LossKind::Torn);
            (
                !is_named,
                is_empty || file.lost == LossKind::Deletion,
                is_partial,
                Reverse(file.bytes),
            )
        });
        let mut seen = BTreeSet::new();
        let patterns = files.iter().map(|file| file_pattern(&file.path));
        patterns.filter(|it| seen.insert(it.clone())).collect()
    }

    /// The finding with the circumstances of a proof at these times. Without any, the proof spans the run.
    fn placed(&self, mut finding: Finding, times: &[Nanos]) -> Finding {
        let conduct = self.run.conduct;
        let from = times.iter().copied().min().unwrap_or(Nanos(0));
        let to = times.iter().copied().max().unwrap_or(Nanos(conduct.end_ns));
        let earlier = || (conduct.faults.iter()).filter(|fault| fault.applied && fault.from_ns <= to.0);
        let active = earlier().filter(|fault| fault.to_ns.is_none_or(|end| end >= from.0));
        let nearest = active.chain(earlier().max_by_key(|fault| fault.to_ns.unwrap_or(u64::MAX)));
        finding.circumstances = Circumstances {
            between_s: Some((from.as_seconds(), to.as_seconds())),
            faults: earlier().map(|it| fault_kind(&it.family).to_owned()).collect(),
            nearest_faults: nearest.map(|it| fault_kind(&it.family).to_owned()).collect(),
            lost_files: self.lost_files(to, &finding.messages),
        };
        if finding.circumstances.faults.is_empty() && finding.signature.needs.is_none() {
            finding.signature = finding.signature.needing([]);
        }
        finding.accept(self.run.known);
        finding
    }
}

/// The events of `operations`, together or by key. Each part also has those of the nemesis.
fn parts<'a>(
    history: &'a History,
    operations: impl Iterator<Item = Operation<'a>>,
    by_key: bool,
) -> impl Iterator<Item = Vec<Event>> {
    let mut events: HashMap<u64, Event> = history.events().into_iter().map(|it| (it.index, it)).collect();
    let mut parts = BTreeMap::<_, Vec<Event>>::new();
    for operation in operations {
        let own = [Some(operation.invoked_index()), operation.completed_index()];
        let part = parts.entry(operation.key().filter(|_| by_key)).or_default();
        part.extend(own.into_iter().filter_map(|index| events.remove(&index?)));
    }
    parts.into_values().map(|mut part| {
        part.extend_from_slice(history.nemesis_events());
        part.sort_by_key(|event| event.index);
        part
    })
}

/// The last read of a register that a counterexample needs.
fn last_read(found: &Counterexample) -> Option<&CoreOperation> {
    found.operations.iter().rfind(|it| !it.weakened && it.f == "get")
}

fn times(proof: &[CoreOperation]) -> Vec<Nanos> {
    let needed = proof.iter().filter(|operation| !operation.weakened);
    let ends = needed.flat_map(|operation| [Some(operation.invoked_at), operation.completed_at]);
    ends.flatten().collect()
}

fn with_message(signature: Signature, message: &str) -> Finding {
    Finding {
        messages: vec![message.to_owned()],
        ..Finding::new(signature.with_message(message))
    }
}

/// Whether a violation of a user's invariant matches one of the `known` bugs. Ignores which faults the bug needs.
pub fn may_be_known(found: &Violation, history: &History, known: &[KnownBug]) -> bool {
    let signature = Signature::new(&anomaly_name(Anomaly::Invariant));
    let finding = with_message(signature, &rule_of(found, history));
    known.iter().any(|bug| finding.fits(&bug.signature.symptom()))
}

fn rule_of(found: &Violation, history: &History) -> String {
    let mut keys = found.operations.iter().map(|id| history.operation(*id).key());
    let key = keys.next().flatten();
    let key = key.filter(|key| keys.all(|other| other.as_ref() == Some(key)));
    rule(&found.message, key.as_ref())
}

/// The message of a user's invariant, with each mention of `key` replaced by a wildcard.
fn rule(message: &str, key: Option<&Value>) -> String {
    let key = key.and_then(|key| key.as_str());
    let is_key = |word: &str| Some(word.trim_matches(|c: char| c.is_ascii_punctuation())) == key;
    let words = message.split_whitespace();
    Vec::from_iter(words.map(|word| if is_key(word) { ANY } else { word })).join(" ")
}
