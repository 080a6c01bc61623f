//! The findings, doubts and notes of a history of the workload `exercise`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use checker::history::{History, Outcome};
use nemesis::FaultSpec;
use ordeal_model::Validity;
use ordeal_model::{
    Change, DUMP, Difference, Dump, EXERCISE, IncidentKind, KnownBug, Ledger, Owner, Purpose, Script,
    abridged,
};
use serde::{Serialize, Serializer};

use super::incident::Incident;
use super::recovery::has_failed_audit;
use crate::Finding;
use crate::analysis::events::{Entry, Note};
use crate::analysis::exercise::{is_exercise, request_of, setting};

/// The maximum number of requests and faults listed in a finding. Also limits how many unanswered requests are
/// reported.
const LISTED: usize = 40;
/// A kind of request counts as ineffective if fewer than one in this many requests of that kind took effect.
const RARELY: usize = 20;

/// The result of comparing a history's dumps, or its crash state. It takes the place of the checker's analysis.
#[derive(Debug, Clone, Copy)]
pub struct DumpCheck {
    pub model: &'static str,
    pub valid: Validity,
    pub operations: usize,
    pub elapsed: Duration,
}

impl Serialize for DumpCheck {
    /// Writes the fields that `analysis` in `results.json` must have.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = serde_json::json!({
            "valid": self.valid, "model": self.model, "operations": self.operations,
            "seconds": self.elapsed.as_secs_f64(), "subhistories": 1, "init": null, "init_guessed": false,
        });
        fields.serialize(serializer)
    }
}

pub struct Exercised<'a> {
    history: &'a History,
    ledger: Ledger,
    findings: Vec<Difference>,
    elapsed: Duration,
}

impl<'a> Exercised<'a> {
    /// `None` for the history of another workload.
    pub fn of(history: &'a History) -> Option<Self> {
        is_exercise(history).then_some(())?;
        let started = Instant::now();
        let (mut ledger, mut dump) = (Ledger::default(), Dump::default());
        let mut operations = history.operations().peekable();
        for event in history.nemesis_events().iter().map(Some).chain([None]) {
            while let Some(operation) =
                operations.next_if(|it| event.is_none_or(|event| it.invoked_index() < event.index))
            {
                if let Some((owner, request)) = request_of(operation) {
                    ledger.request(owner, request, operation.outcome());
                } else if operation.f() == DUMP && operation.outcome() == Outcome::Ok {
                    dump.advance(&operation.output().to_json());
                    ledger.dump(operation.node().unwrap_or_default(), dump.clone());
                }
            }
            if let Some(event) = event
                && let Entry::Note(Note::Exercise(mark)) = Entry::of(event)
            {
                ledger.mark(&mark, event.time);
            }
        }
        let mut findings = ledger.findings();
        let mut exercised = Self {
            history,
            ledger,
            findings: Vec::new(),
            elapsed: started.elapsed(),
        };
        // A report shows the script of the first finding, so that should be a new one.
        let known = history
            .header()
            .other
            .get("known_bugs")
            .cloned()
            .unwrap_or_default();
        let known: Vec<KnownBug> = serde_json::from_value(known).unwrap_or_default();
        findings.sort_by_cached_key(|it| {
            known
                .iter()
                .any(|bug| crate::may_be_bug(exercised.ledger.signature(it), &bug.signature))
        });
        exercised.findings = findings;
        Some(exercised)
    }

    pub fn check(&self) -> DumpCheck {
        DumpCheck {
            model: EXERCISE,
            valid: match (
                self.findings.is_empty(),
                !has_failed_audit(self.history) && self.doubts().is_empty(),
            ) {
                (false, _) => Validity::Invalid,
                (true, false) => Validity::Unknown,
                (true, true) => Validity::Valid,
            },
            operations: self.history.len(),
            elapsed: self.elapsed,
        }
    }

    pub fn incidents(&self) -> Vec<Incident> {
        self.findings.iter().map(|it| self.incident(it)).collect()
    }

    fn incident(&self, difference: &Difference) -> Incident {
        let Difference {
            round,
            sequence,
            comparison,
            node,
            changes,
            between,
        } = difference;
        let (path, from, to, writer) = (
            &changes[0].path,
            &changes[0].from,
            &changes[0].to,
            &comparison.writer,
        );
        let fault = self.ledger.rounds[*round]
            .faults
            .get(comparison.after.wrapping_sub(1));
        let (headline, result) = match fault.filter(|_| !comparison.follows_requests) {
            Some(fault) => (
                format!("The state changed across `{}`", fault.label()),
                format!(
                    "{path} was {from}, and after `{}` is {to} on {node}",
                    fault.label()
                ),
            ),
            None => (
                "Replicas differ".to_owned(),
                format!("{path} is {from} on {writer}, but {to} on {node}"),
            ),
        };
        let owner = Owner {
            round: *round,
            sequence: sequence.unwrap_or(0),
        };
        let mut lines = Vec::from_iter(setting(self.history, "param").map(|it| format!("[with {it}]")));
        lines.extend(match self.ledger.case(difference) {
            Some(case) => case.into_round(Purpose::Search).lines(|_| owner.prefix()),
            None => vec![format!(
                "[the requests up to round {round}, which `workloads reduce` shrinks]"
            )],
        });
        if lines.len() > LISTED {
            let omitted = lines.len() - LISTED;
            lines.splice(..omitted, [format!("[{omitted} earlier steps]")]);
        }
        let others = Vec::from_iter(
            difference
                .fields()
                .into_iter()
                .filter(|it| *it != difference.field()),
        );
        let result = match others.is_empty() {
            true => result,
            false => format!(
                "{result}; these fields differ too: {}",
                abridged(&others.join(", "))
            ),
        };
        let sentence = format!("{}: {result}", lines.join("; "));
        let facts = lines
            .into_iter()
            .map(|it| (between.0, it))
            .chain([(between.1, result)]);
        let mut incident = Incident::new(IncidentKind::StateDiffers, headline, sentence, facts.collect());
        incident.signature = Some(self.ledger.signature(difference));
        incident
    }

    /// The script that repeats a finding.
    pub fn script(&self, finding: &Finding) -> Script {
        self.ledger.script(self.difference(finding))
    }

    /// The script of the sequences that showed a finding before it was shrunk.
    pub fn originals(&self, finding: &Finding) -> Option<Script> {
        self.ledger.originals(self.difference(finding)?)
    }

    pub fn difference(&self, finding: &Finding) -> Option<&Difference> {
        let symptom = finding.signature.symptom();
        self.findings
            .iter()
            .find(|it| self.ledger.signature(it).symptom() == symptom)
    }

    /// The names of the requests that were sent at least three times, and never had a known outcome.
    fn unanswered(&self) -> Vec<String> {
        let mut outcomes = BTreeMap::<String, Vec<Outcome>>::new();
        for operation in self.history.operations() {
            if let Some((_, request)) = request_of(operation) {
                outcomes
                    .entry(request.name)
                    .or_default()
                    .push(operation.outcome());
            }
        }
        outcomes.retain(|_, all| all.len() >= 3 && all.iter().all(|it| *it == Outcome::Info));
        outcomes.into_keys().collect()
    }

    /// Returns a reason why the run is inconclusive if more than half of the kinds of request hardly ever took effect.
    /// Counts only the sequences that were sent to search for differences between dumps.
    fn ineffective(&self) -> Option<String> {
        setting(self.history, "script").is_none().then_some(())?;
        let requests = || {
            self.history
                .operations()
                .filter_map(|it| Some((request_of(it)?, it)))
        };
        let indeterminate = requests().filter(|(_, it)| it.outcome() == Outcome::Info);
        let indeterminate = BTreeSet::from_iter(indeterminate.map(|((owner, _), _)| owner));
        let is_searched = |owner: Owner| {
            let round = self.ledger.rounds.get(owner.round);
            round.is_some_and(|it| it.purpose == Purpose::Search && owner.sequence < it.sequences.len())
        };
        // For each request name: how many requests were sent, how many took effect, and the last error.
        let mut counts = BTreeMap::<String, (usize, usize, Option<&str>)>::new();
        for ((owner, request), operation) in requests().filter(|((owner, _), _)| is_searched(*owner)) {
            let (sent, effective, error) = counts.entry(request.name).or_default();
            *sent += 1;
            *effective += usize::from(operation.outcome() == Outcome::Ok && !indeterminate.contains(&owner));
            *error = operation.error().or(*error);
        }
        let all = counts.len();
        counts.retain(|_, (sent, effective, _)| *effective * RARELY < *sent);
        let (example, error) = counts.iter().find_map(|(name, it)| Some((name, it.2?))).unzip();
        (2 * counts.len() > all).then(|| {
            format!(
                "{} of {all} requests never or hardly ever took effect: {}.{} Correct them, or list them in `except` of \
                 [exercise]",
                counts.len(),
                abridged(&Vec::from_iter(counts.keys().map(String::as_str)).join(", ")),
                example.zip(error).map_or_else(String::new, |(name, it)| format!(" The last error of `{name}`: {it:.300}.")),
            )
        })
    }

    /// Whether the run had one node and no faults.
    fn is_alone(&self) -> bool {
        self.history.header().nodes.len() == 1 && self.ledger.rounds.iter().all(|it| it.faults.is_empty())
    }

    /// Whether the run's script repeats a crash, and needs no comparison. One that was made for replicas has a marker.
    fn only_tests_survival(&self) -> bool {
        self.is_alone() && setting(self.history, "script").is_some() && self.ledger.marker.is_empty()
    }

    /// Why a pass would mean nothing.
    pub fn doubts(&self) -> Vec<String> {
        let Ledger {
            unstable,
            compared,
            rounds,
            ..
        } = &self.ledger;
        let mut doubts = Vec::from_iter(unstable.values().take(5).map(Change::advice));
        doubts.extend(Note::incomplete_faults(self.history));
        doubts.extend(self.unanswered().iter().take(LISTED).map(|name| {
            format!(
                "every `{name}` was indeterminate, so its effect was never compared. Read the node's log, increase \
                 --timeout, or list it in `except` of [exercise]"
            )
        }));
        if !doubts.is_empty() || self.only_tests_survival() {
            return doubts;
        }
        let faults = BTreeSet::from_iter(rounds.iter().flat_map(|it| &it.faults).map(FaultSpec::label));
        if compared.is_empty() {
            let doubt = "the dump never changed, so it cannot show a difference. Check that it has the keys that the \
                         requests write, and that those are accepted in time";
            doubts.push(doubt.to_owned());
        } else if self.is_alone() {
            doubts.push(
                "one node without faults leaves nothing to compare: add --nodes or --nemesis".to_owned(),
            );
        } else {
            let missed = faults
                .iter()
                .filter(|it| !compared.contains(&Some((*it).clone())));
            doubts.extend(missed.map(|it| format!("no data was compared across `{it}`")));
        }
        doubts.extend(self.ineffective());
        doubts
    }

    pub fn notes(&self) -> Vec<String> {
        let mut accepted = BTreeMap::<&str, bool>::new();
        for request in self.ledger.rounds.iter().flat_map(|it| &it.sequences).flatten() {
            *accepted.entry(request.name.as_str()).or_default() |= request.is_accepted;
        }
        let mut refused = Vec::from_iter(accepted.iter().filter(|(_, it)| !**it).map(|(name, _)| *name));
        for name in self.unanswered() {
            refused.retain(|it| *it != name);
        }
        let mut notes = Vec::from_iter((!refused.is_empty()).then(|| {
            format!(
                "Always refused ({} of {} requests): {}",
                refused.len(),
                accepted.len(),
                abridged(&refused.join(", "))
            )
        }));
        if self.only_tests_survival() {
            let note = "No data was compared: on one node, a script without faults shows only whether the node crashes";
            notes.push(note.to_owned());
        } else if !self.ledger.has_earlier_keys && self.findings.is_empty() {
            let note =
                "Each key was compared only in its own round, so the loss of older data would not show";
            notes.push(note.to_owned());
        }
        if let Some(field) = self.findings.first().map(Difference::field) {
            if !["/*", "/text/*"].contains(&field.as_str()) {
                notes.push(format!("If a field may differ, list it in `ignore` or `unordered` of [exercise], as in \"{field}\""));
            }
            notes.push("To repeat finding N alone, add --script with the run's script-N.json".to_owned());
        }
        notes
    }
}
