//! Summarizes a verdict: what failed, the proof, the nearby faults and log lines, the cause if one was established, and
//! the command to run next.
//!
//! The page, the summary, `junit.xml` and the terminal all show one [`Brief`]. A headline names only what was
//! observed.

use std::collections::BTreeSet;

use checker::broker::BrokerAnomaly;
use checker::history::Nanos;
use checker::transactions::{AnomalyKind, Evidence, Shape};
use checker::{Analysis, Anomaly, Asked, Counterexample, Verdict};
use ordeal_judge::consistency::Consistency;
use ordeal_judge::{Conduct, Coverage, DumpCheck, NOT_CHECKED, Violated, gave_up};
use ordeal_model::{Grade, IncidentKind};

use super::counterexample::{Look, ProofOperation, counterexample, moments, shown};
use super::divergence::Divergence;
use super::escape::shortened;
use super::promise::{OF_DUMPS, kept, promise};
use super::scale::{duration, seconds};
use super::{AnomalyRecord, Details, FollowUp, ReportInput, RunOutcome, context, count, life};
use crate::explain::Diagnosis;

/// The maximum number of operations listed. A longer counterexample shows its first and last ones.
const MOST_FACTS: usize = 10;

/// The opening summary of a report. All fields are plain text that may quote the system under test.
#[derive(Debug)]
pub struct Brief {
    pub(super) outcome: RunOutcome,
    pub(super) grade: Grade,
    pub(super) dumps: Option<DumpCheck>,
    /// One line: `Stale read on key k9`.
    pub(super) headline: String,
    /// The model that held or was violated: `not linearizable`.
    pub(super) model: Option<String>,
    pub(super) facts: Vec<Fact>,
    /// What follows the facts, in order: the explanation, the faults, the cause, other findings or reasons.
    pub(super) sections: Vec<Section>,
    /// The number of leading entries of `sections` that belong to the proof, which ends with the cause.
    proof_sections: usize,
    /// The command that repeats the finding.
    pub(super) replay: Option<String>,
    /// Whether all findings are known bugs.
    pub(super) is_known: bool,
}

/// One thing that was observed.
#[derive(Debug)]
pub(super) struct Fact {
    /// Its number, which for an operation matches the one in the drawing.
    pub(super) number: usize,
    pub(super) time: String,
    pub(super) text: String,
    /// For an operation, its response and the rule that classified it.
    pub(super) response: Option<String>,
}

/// A labelled section: one line next to the label, or a list below it.
#[derive(Debug)]
pub(super) struct Section {
    pub(super) label: &'static str,
    pub(super) lines: Vec<String>,
}

const EXPLANATION: &str = "Explanation";

impl Brief {
    pub fn with(input: &ReportInput<'_>, details: &Details) -> Self {
        let (run, assessment) = (input.run, &details.assessment);
        let mut brief = Self {
            outcome: RunOutcome::of(assessment),
            grade: assessment.grade(),
            dumps: details.dumps,
            headline: String::new(),
            model: None,
            facts: Vec::new(),
            sections: Vec::new(),
            proof_sections: 0,
            replay: details.follow_up.replay.clone(),
            is_known: details.follow_up.known.is_some(),
        };
        let mut findings = run.anomalies.iter();
        if let Some(found) = counterexample(input) {
            brief.violation(input, details, found);
        } else if let Some(finding) = findings.next() {
            brief.finding(input, details, finding);
        } else {
            brief.nothing_found(input);
        }
        let roles = run.settings.iter().filter(|(name, _)| name == super::ROLES);
        brief.add("Roles", roles.map(|(_, roles)| roles.clone()));
        brief.add(life::LABEL, life::lines(input, details));
        brief.cause(input, details);
        brief.proof_sections = brief.sections.len();
        brief.add("Experiments", details.follow_up.needs.clone());
        brief.add("Also found", findings.map(|finding| finding.sentence.clone()));
        // An invalid run stops early, so the reasons that would make it inconclusive are irrelevant.
        if brief.outcome == RunOutcome::Unknown {
            brief.add("Inconclusive because", run.doubts.iter().cloned());
        }
        brief.follow_up(&details.follow_up);
        brief
    }

    /// Adds the cause and its evidence, if a cause was established.
    fn cause(&mut self, input: &ReportInput<'_>, details: &Details) {
        let diagnosis = details.diagnosis.as_ref();
        // Omit the cause if it only repeats a diagnosis that could not determine one.
        let cause = (input.run.cause.iter()).filter(|_| diagnosis.is_none_or(Diagnosis::has_cause));
        self.add("Cause", cause.map(|it| it.sentence.clone()));
        let Some(diagnosis) = diagnosis else { return };
        self.add(
            "Because",
            diagnosis.proof_of_cause().map(|fact| shortened(fact, 600)),
        );
        self.add("Hint", diagnosis.hint.clone());
    }

    fn follow_up(&mut self, follow_up: &FollowUp) {
        self.add("Signature", follow_up.signature.clone());
        self.add("Known bug", follow_up.known.clone());
        self.add("Note", follow_up.notes.clone());
        if follow_up.needs.is_empty() && !self.is_known {
            self.add("Find out what it needs", follow_up.reduce.clone());
        }
    }

    /// Describes a counterexample.
    fn violation(&mut self, input: &ReportInput<'_>, details: &Details, found: &Counterexample) {
        let diagnosis = details.diagnosis.as_ref();
        let example = diagnosis.and_then(|it| it.example.as_ref());
        let key = example.map_or(found.key.clone(), |it| input.history.operation(it.write).key());
        let on_key = key
            .map(|key| format!(" on key {}", shortened(&key.to_string(), 40)))
            .unwrap_or_default();
        let model = input.analysis.map(|analysis| &*analysis.model);
        let rule = own_words(found).filter(|_| model == Some("program"));
        let class = diagnosis.map(|it| &*it.summary.class);
        self.headline = match (&rule, model, class) {
            (Some(rule), ..) => shortened(rule, 400),
            (_, Some("program"), _) => format!("A rule of the workload was broken{on_key}"),
            (_, Some("unique-ids"), _) => format!("Duplicate id{on_key}"),
            (.., Some("divergence")) if Consistency::is_eventual(input.history.header()) => {
                format!("Replicas did not converge{on_key}")
            }
            (.., Some("stale-read")) => title(Anomaly::StaleRead) + &on_key,
            (.., Some("wrong-cas")) => title(Anomaly::WrongCas) + &on_key,
            _ => title(found.anomaly) + &on_key,
        };
        self.model = input
            .analysis
            .and_then(|it| violated_model(it, input.history.header()));
        let operations = shown(input, diagnosis);
        let are_transactions = matches!(found.anomaly, Anomaly::Isolation(_))
            || matches!(model, Some("list-append" | "rw-register" | "scan"));
        self.facts = facts(&operations, details, are_transactions);
        if let Some(example) = example {
            let number = 1 + operations.iter().take_while(|it| it.id != example.write).count();
            for fact in &mut self.facts {
                if fact.number == number {
                    fact.text += &format!("  <- {}", example.fate);
                } else if example.misses.contains(&operations[fact.number - 1].id) {
                    fact.text += &format!("  <- misses the write in line {number}");
                }
            }
        }
        if operations.len() > MOST_FACTS {
            let more = operations.len() - MOST_FACTS;
            self.add(
                "Not listed",
                [format!("{more} more operations, which results.json has")],
            );
        }
        // The user's words and the marks in the proof say the same as the checker's sentence.
        if rule.is_none() && example.is_none() {
            let better = diagnosis.and_then(|it| it.explanation.as_ref());
            self.add(EXPLANATION, [better.unwrap_or(&found.sentence).clone()]);
        }
        self.context(input, details, &moments(&operations), &BTreeSet::new());
    }

    /// Adds what the whole run shows, and the faults and log lines at the `moments` of the proof.
    fn context(
        &mut self,
        input: &ReportInput<'_>,
        details: &Details,
        moments: &[Nanos],
        stuck: &BTreeSet<String>,
    ) {
        let diagnosis = details.diagnosis.as_ref();
        self.add("Whole run", diagnosis.iter().flat_map(|it| it.extent.clone()));
        // List faults only up to the read that settled the missed write's fate. Later reads merely confirm that fate.
        let missed_at = diagnosis.and_then(|it| Some(it.example.as_ref()?.missed_at));
        let cutoff = missed_at.filter(|at| moments.iter().any(|it| it > at));
        let moments = &Vec::from_iter(moments.iter().map(|it| cutoff.map_or(*it, |at| at.min(*it))));
        let active = context::faults(&input.run.faults, moments, diagnosis);
        let label = match cutoff {
            Some(_) => "Faults until the write was missed",
            None => "Faults during the proof",
        };
        self.add(label, active.clone());
        let Some(diagnosis) = diagnosis else { return };
        self.add(
            "Earlier faults",
            context::earlier_faults(input, diagnosis, &active),
        );
        if let Some(headline) = &diagnosis.headline {
            self.headline.clone_from(headline);
        }
        self.add("Restarts", diagnosis.restarts.clone());
        let span = moments.iter().copied().min().zip(moments.iter().copied().max());
        self.add(
            "New leaders",
            span.and_then(|span| context::new_leaders(input, details, span)),
        );
        let mut nodes = diagnosis.nodes.clone();
        if !nodes.is_empty() {
            nodes.extend(shown(input, Some(diagnosis)).into_iter().filter_map(|it| it.node));
        }
        let nodes = if stuck.is_empty() {
            (&nodes, false)
        } else {
            (stuck, true)
        };
        let is_quoted = |line: &str| self.facts.iter().any(|it| it.text.contains(line));
        let lines = context::log_lines(
            input,
            details,
            nodes,
            span.unwrap_or(diagnosis.failure),
            is_quoted,
        );
        self.add("Logs", lines);
    }

    /// Describes a finding that has no counterexample.
    fn finding(&mut self, input: &ReportInput<'_>, details: &Details, finding: &AnomalyRecord) {
        let Some(mut incident) = (details.incidents.iter())
            .find(|it| it.finding.kind == finding.kind)
            .cloned()
        else {
            let conduct = Conduct::of(input.history);
            // Only the finding's sentence is known, for example for a violation proved on one key after the check gave
            // up.
            let on_key = conduct.violated.as_ref().map(Violated::on_key);
            self.headline = capital(&shortened(&finding.kind, 40)) + &on_key.unwrap_or_default();
            // A stall of a run without an audit has its headline at the start of its sentence.
            if let Some((headline, _)) = finding
                .sentence
                .split_once("; ")
                .filter(|_| finding.kind == "no-recovery")
            {
                self.headline = capital(headline);
            }
            self.add(EXPLANATION, [finding.sentence.clone()]);
            let moments = Vec::from_iter(conduct.violated.map(|it| it.at()));
            return self.context(input, details, &moments, &BTreeSet::new());
        };
        self.headline = incident.headline;
        let mut start = details.diagnosis.as_ref().map(|it| it.failure.0);
        if finding.kind == IncidentKind::Divergence.name()
            && let Some(divergence) = Divergence::of(input.history)
        {
            incident.facts = divergence.facts;
            incident.stuck = divergence.odd;
            start = None;
        }
        let moments = Vec::from_iter(incident.facts.iter().map(|(at, _)| *at).chain(start));
        let fact = |(number, (at, text)): (usize, (Nanos, String))| Fact {
            number,
            time: format!("{} s", seconds(at.0, 3)),
            text,
            response: None,
        };
        self.facts = (1..).zip(incident.facts).map(fact).collect();
        // A script has its own faults, and the others are unrelated.
        if incident.signature.is_none() {
            self.context(input, details, &moments, &incident.stuck);
        }
    }

    fn nothing_found(&mut self, input: &ReportInput<'_>) {
        if let Some(dumps) = self.dumps {
            let checked = format!("{} operations", count(dumps.operations as u64));
            return self.no_violation(input, &checked, OF_DUMPS, dumps.elapsed);
        }
        let Some(analysis) = input.analysis else {
            self.headline = NOT_CHECKED.to_owned();
            return;
        };
        if let Verdict::Unknown(limit) = &analysis.verdict {
            let (headline, explanation) = gave_up(limit);
            self.headline = headline.to_owned();
            return self.add(EXPLANATION, explanation);
        }
        let mut checked = format!("{} operations", count(analysis.operations as u64));
        // Mention the keys only if there are several subhistories. A history that is checked as a whole has just one,
        // however many keys it has.
        if analysis.subhistories > 1 {
            checked += &format!(" on {} keys", count(analysis.subhistories as u64));
        }
        let header = input.history.header();
        let mut meaning = kept(analysis, header).to_owned();
        meaning.extend(analysis.notes.iter().map(|note| format!(" Note: {note}.")));
        self.no_violation(
            input,
            &checked,
            [&promise(analysis, header), &meaning],
            analysis.elapsed,
        );
    }

    fn no_violation(
        &mut self,
        input: &ReportInput<'_>,
        checked: &str,
        [promise, meaning]: [&str; 2],
        took: std::time::Duration,
    ) {
        self.headline = format!("No violation in {checked}");
        if self.outcome == RunOutcome::Unknown {
            self.headline += ", but the run is inconclusive";
            return;
        }
        let coverage = Coverage::of(input.history);
        let has_faults = input.run.faults.iter().any(|fault| fault.bit);
        let mut model = format!(
            "{promise}, {} faults",
            if has_faults { "under" } else { "without" }
        );
        if has_faults && !coverage.never_faulted.is_empty() {
            model += &format!("; never faulted: {}", coverage.never_faulted.join(", "));
        }
        if let skipped @ [_, ..] = &coverage.unavailable_faults()[..] {
            model += &format!("; not tested: {}", skipped.join(", "));
        }
        self.model = Some(model);
        let took = duration(took.as_nanos() as u64);
        self.add(EXPLANATION, [format!("{meaning} Checked in {took}.")]);
    }

    fn add(&mut self, label: &'static str, lines: impl IntoIterator<Item = String>) {
        let lines = Vec::from_iter(lines);
        if !lines.is_empty() {
            self.sections.push(Section { label, lines });
        }
    }

    /// The verdict, the headline and the model.
    fn first_line(&self) -> String {
        let model = self
            .model
            .as_ref()
            .map_or_else(String::new, |model| format!(" ({model})"));
        format!("{}: {}{model}", self.outcome.word(), self.headline)
    }

    /// `sentence` of `results.json`: the first line, and why the checker gave up if it did.
    pub fn sentence(&self) -> String {
        match self.sections.first() {
            Some(first) if self.outcome == RunOutcome::Unknown && first.label == EXPLANATION => {
                format!("{}: {}", self.first_line(), first.lines.join(" "))
            }
            _ => self.first_line(),
        }
    }

    /// The whole brief as lines of plain text.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.first_line()];
        lines.extend(self.body(&self.sections));
        lines.extend(
            self.replay
                .iter()
                .map(|command| format!("reproduce with: {command}")),
        );
        lines
    }

    /// The lines for the `proof` field of `results.json`: everything below the headline, up to and including the cause.
    /// Empty unless the run is invalid.
    pub fn proof(&self) -> Vec<String> {
        match self.outcome {
            RunOutcome::Invalid => self.body(&self.sections[..self.proof_sections]),
            RunOutcome::Valid | RunOutcome::Unknown => Vec::new(),
        }
    }

    fn body(&self, sections: &[Section]) -> Vec<String> {
        let mut lines = Vec::new();
        let width = self.facts.iter().map(|fact| fact.time.len()).max().unwrap_or(0);
        for fact in &self.facts {
            lines.push(format!("{:>3}. {:width$}  {}", fact.number, fact.time, fact.text));
            lines.extend(
                fact.response
                    .iter()
                    .map(|it| format!("     {:width$}    {it}", "")),
            );
        }
        for Section { label, lines: list } in sections {
            if let [only] = &list[..] {
                lines.push(format!("{label}: {only}"));
            } else {
                lines.push(format!("{label}:"));
                lines.extend(list.iter().map(|line| format!("  - {line}")));
            }
        }
        lines
    }
}

/// What a user's own workload said of a violation: the message of an invariant, or the reason of a model with the
/// operation that it rejected. The checker puts the latter in a sentence that also repeats the counterexample.
fn own_words(found: &Counterexample) -> Option<String> {
    if found.anomaly == Anomaly::Invariant {
        return Some(found.sentence.clone());
    }
    let (operation, reason) = checker::program::rejection(found)?;
    Some(format!("{reason}, so {operation} is impossible"))
}

/// What was observed, in a few words.
fn title(anomaly: Anomaly) -> String {
    let title = match anomaly {
        Anomaly::Isolation(kind) => return transaction_title(kind),
        Anomaly::Broker(kind) => return broker_title(kind),
        Anomaly::StaleRead => "Stale read",
        Anomaly::ReadsGoBackwards => "Reads went backwards",
        Anomaly::PhantomValue => "Read of an unwritten value",
        Anomaly::ReadFromTheFuture => "Value read before it was written",
        // A history cannot show whether the write was dropped, or only hidden from these reads.
        Anomaly::LostWrite => "Missing write",
        Anomaly::Duplicate => "Write applied more than once",
        Anomaly::ResurrectedValue => "Old value reappeared",
        Anomaly::FailedWriteVisible => "Failed write is visible",
        Anomaly::Divergence => "Conflicting responses",
        Anomaly::NonAtomicCas => "Non-atomic compare-and-set",
        Anomaly::WrongCas => "Compare-and-set wrongly succeeded",
        Anomaly::WrongMismatch => "Compare-and-set wrongly failed",
        Anomaly::MissingKey => "Missing entry",
        Anomaly::ResurrectedKey => "Resurrected entry",
        Anomaly::RepeatedKey => "Scan repeated an entry",
        Anomaly::MisorderedKeys => "Scan out of order",
        Anomaly::UnrequestedKey => "Scan exceeded its range or limit",
        Anomaly::TornScan => "Scan mixed two states",
        Anomaly::Phantom => "Phantom",
        Anomaly::WrongDelete => "Wrong result of a delete",
        Anomaly::FracturedRead => "Fractured read",
        Anomaly::MissedOwnWrite => "Client missed its own write",
        Anomaly::WritesOutOfOrder => "Writes of one client seen out of order",
        Anomaly::CausalityViolation => "Effect seen without its cause",
        _ => "No valid order of operations",
    };
    title.to_owned()
}

fn broker_title(kind: BrokerAnomaly) -> String {
    let title = match kind {
        BrokerAnomaly::Lost | BrokerAnomaly::LostWrite => "Lost message",
        BrokerAnomaly::Unseen => "Acknowledged message was never polled",
        BrokerAnomaly::InconsistentOffsets => "Two messages at one offset",
        BrokerAnomaly::Duplicate | BrokerAnomaly::Duplicated => "Duplicated message",
        BrokerAnomaly::Unexpected => "Unexpected message",
        BrokerAnomaly::RedeliveredAfterAck => "Redelivery after an acknowledgement",
        BrokerAnomaly::Redelivered => "Redelivered message",
        BrokerAnomaly::OutOfOrder => "Messages out of order",
        BrokerAnomaly::G1a => "Failed send was polled (G1a)",
        _ => return capital(&kind.as_str().replace('-', " ")),
    };
    title.to_owned()
}

/// Adya's phenomena get a plain name next to the formal one. Most of Elle's other names are clear as they are.
fn transaction_title(kind: AnomalyKind) -> String {
    let phenomenon = |plain: &str| format!("{plain} ({kind})");
    match kind {
        AnomalyKind::G1a => phenomenon("Aborted read"),
        AnomalyKind::G1b => phenomenon("Intermediate read"),
        AnomalyKind::Cycle(Shape::G0, Evidence::Data) => phenomenon("Dirty write"),
        AnomalyKind::Cycle(Shape::G1c, Evidence::Data) => phenomenon("Circular information flow"),
        AnomalyKind::Cycle(Shape::GSingle, Evidence::Data) => phenomenon("Read skew"),
        AnomalyKind::Cycle(Shape::GSingle, _) => phenomenon("Transaction missed an earlier write"),
        AnomalyKind::Cycle(Shape::G2Item, Evidence::Data) => phenomenon("Write skew"),
        AnomalyKind::Cycle(..) => phenomenon("Dependency cycle"),
        AnomalyKind::NoSerialOrder(_) => "No serial order of transactions".to_owned(),
        AnomalyKind::NoSnapshotOrder(_) => "No snapshots fit the transactions".to_owned(),
        AnomalyKind::Internal => "Transaction contradicts itself".to_owned(),
        AnomalyKind::NonRepeatableRead => "Non-repeatable read".to_owned(),
        AnomalyKind::NonMonotonic => "Reads went backwards".to_owned(),
        AnomalyKind::WatchOrder => "Watch events out of order".to_owned(),
        AnomalyKind::RevisionOrder => "Revisions out of order".to_owned(),
        _ => capital(&kind.to_string().replace('-', " ")),
    }
}

/// The model that a violation rules out. A broken invariant, such as the bank's, is named by the headline alone.
fn violated_model(analysis: &Analysis, header: &checker::history::Header) -> Option<String> {
    let named = analysis.question != Asked::Transactions
        || matches!(
            &*analysis.model,
            "list-append" | "rw-register" | "kv" | "scan" | "set"
        );
    (named && analysis.model != "program").then(|| format!("not {}", promise(analysis, header)))
}

/// The operations of a counterexample. The checker's explanation calls transactions `T7`.
fn facts(operations: &[ProofOperation], details: &Details, transactions: bool) -> Vec<Fact> {
    let millisecond = |at: Nanos| at.0 / 1_000_000;
    let look_concurrent = |first: &ProofOperation, second: &ProofOperation| {
        first
            .completed
            .is_some_and(|end| first.id != second.id && millisecond(end) == millisecond(second.invoked))
    };
    let listed = |at: usize| at < MOST_FACTS / 2 || at + MOST_FACTS / 2 >= operations.len();
    let listed = || operations.iter().enumerate().filter(move |(at, _)| listed(*at));
    let close = listed().any(|(_, first)| listed().any(|(_, second)| look_concurrent(first, second)));
    let digits = if close { 6 } else { 3 };
    let fact = |(at, operation): (usize, &ProofOperation)| {
        let from = seconds(operation.invoked.0, digits);
        let name = if transactions {
            format!("T{}, ", operation.id.0)
        } else {
            String::new()
        };
        let node = operation
            .node
            .as_ref()
            .map_or_else(String::new, |node| format!(" via {node}"));
        let remark = match operation.look {
            Look::Unknown => " (outcome unknown)",
            _ if transactions && operation.failed => " (failed)",
            _ if operation.weakened => " (not needed for the proof)",
            _ => "",
        };
        Fact {
            number: at + 1,
            response: details.exhibits.response(operation),
            time: match operation.completed {
                Some(to) => format!("{from} to {} s", seconds(to.0, digits)),
                None => format!("{from} s onward"),
            },
            text: format!(
                "{name}process {}{node}: {}{remark}",
                operation.process,
                shortened(&operation.said, 120)
            ),
        }
    };
    listed().map(fact).collect()
}

/// Capitalises the first letter.
fn capital(words: &str) -> String {
    let mut letters = words.chars();
    let first = letters.next().map(|first| first.to_uppercase().to_string());
    first.unwrap_or_default() + letters.as_str()
}
