//! The diagnosis of an invalid run, from all of its operations, faults and lost files.
//!
//! The checker proves a violation on a few operations. Whether that was a lost write or a stale read, and which fault it
//! followed, shows only in the rest of the history. Where that does not decide, the cause is `cannot-tell`.

mod decide;
mod messages;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome};
use checker::transactions::AnomalyKind;
use checker::{Analysis, Anomaly, Counterexample, Verdict};
use serde::Serialize;

use super::balances::{Discrepancy, WrongBalance, wrong_balance};
use super::blame::Blame;
use super::cause::CauseKind;
use super::consistency::Consistency;
use super::coverage::mutates;
use super::fates::{Fate, MissedWrite, missed_writes};
use super::lost_file::DecisiveFile;
use super::numbers::count;
use super::summary::Conduct;
use super::timeline::Timeline;
use crate::record::results::{Cause, Finding};

/// How long before the first wrong read an indeterminate write counts as related to it, in nanoseconds.
const NEAR_NS: u64 = 5_000_000_000;
/// The most indeterminate writes that are listed.
const MOST_LISTED: usize = 3;

/// `diagnosis` in `results.json`; `docs/formats.md` describes the fields.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Diagnosis {
    pub(crate) cause: CauseKind,
    /// The violation's name and the cause in words, for `cause` in `results.json`.
    #[serde(skip)]
    pub(crate) summary: Cause,
    /// A headline from the whole run, if that is more informative than the counterexample.
    #[serde(skip)]
    pub(crate) headline: Option<String>,
    /// What happened to the missed writes, one sentence per fate.
    #[serde(skip)]
    pub(crate) extent: Vec<String>,
    /// The interval in which the failure arose. The report draws it if the run has no counterexample.
    #[serde(skip)]
    pub(crate) failure: (Nanos, Nanos),
    pub(crate) fault: Option<BlamedFault>,
    pub(crate) files: Vec<DecisiveFile>,
    acknowledged: u64,
    lost: Option<Extent>,
    diverged: Option<Extent>,
    hidden: Option<Extent>,
    undecided: Option<Extent>,
    pub(crate) first_wrong_read: Option<WrongRead>,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct BlamedFault {
    pub(crate) description: String,
    pub(crate) from_ns: u64,
    pub(crate) to_ns: Option<u64>,
}

/// The acknowledged writes of one fate.
#[derive(Debug, Clone, Serialize)]
struct Extent {
    count: u64,
    /// When the first and the last of them was acknowledged.
    from_ns: u64,
    to_ns: u64,
    acknowledged_by: BTreeSet<String>,
    missed_by: BTreeSet<String>,
    /// When the first and the last read that missed one of them was invoked.
    missed_from_ns: u64,
    missed_to_ns: u64,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct WrongRead {
    /// The index of its invocation in the history.
    index: u64,
    /// The leader when the read was invoked.
    leader: Option<String>,
    /// The invocations of the indeterminate writes near it.
    indeterminate: Vec<u64>,
    /// The read, what it missed, and the leader.
    #[serde(skip)]
    pub(crate) sentence: String,
    #[serde(skip)]
    pub(crate) indeterminate_lines: Vec<String>,
}

/// The likely cause of a run's violation; `None` if there is no violation.
#[must_use]
pub fn cause(
    history: &History,
    analysis: &Analysis,
    conduct: &Conduct,
    findings: &[Finding],
) -> Option<Cause> {
    diagnose(history, analysis, conduct, findings, &[]).map(|diagnosis| diagnosis.summary)
}

/// Diagnoses a run; `None` unless it is invalid. `errors` are the error lines that the nodes logged after their last restart.
pub(crate) fn diagnose(
    history: &History,
    analysis: &Analysis,
    conduct: &Conduct,
    findings: &[Finding],
    errors: &[String],
) -> Option<Diagnosis> {
    let counterexample = match &analysis.verdict {
        Verdict::Illegal(found) => Some(&**found),
        _ if findings.is_empty() => return None,
        _ => None,
    };
    let timeline = Timeline::of(history, conduct);
    let real_time = Consistency::of(history.header()).is_ok_and(|promised| match promised {
        Consistency::Transactions(model) => model.forbids(AnomalyKind::StaleRead),
        promised => promised == Consistency::Linearizable,
    });
    let proof = counterexample.iter().flat_map(|found| &found.operations);
    let proof = proof.filter(|operation| !operation.weakened && (operation.id.0 as usize) < history.len());
    let proof: Vec<Operation<'_>> = proof.map(|operation| history.operation(operation.id)).collect();
    let mut evidence = Evidence {
        history,
        conduct,
        counterexample,
        findings,
        errors,
        missed: Vec::new(),
        balance: wrong_balance(history, &proof),
        proof,
        timeline,
    };
    // Skip the search for missed writes if the checker accepted the history: it would find none.
    if !matches!(analysis.verdict, Verdict::Linearizable(_))
        && !evidence.is_workload("lease")
        && evidence.is_about_values()
    {
        evidence.missed = missed_writes(history, &evidence.timeline, Nanos(conduct.load_end_ns), real_time);
    }
    Some(evidence.diagnosis(evidence.decide()))
}

/// The checker's name for an anomaly.
pub(crate) fn anomaly_name(anomaly: Anomaly) -> String {
    let name = serde_json::to_value(anomaly).ok();
    name.as_ref()
        .and_then(|name| name.as_str())
        .unwrap_or("no-order")
        .to_owned()
}

/// Everything that a diagnosis rests on.
struct Evidence<'a> {
    history: &'a History,
    conduct: &'a Conduct,
    timeline: Timeline<'a>,
    counterexample: Option<&'a Counterexample>,
    /// The operations that the counterexample needs, by invocation.
    proof: Vec<Operation<'a>>,
    findings: &'a [Finding],
    errors: &'a [String],
    missed: Vec<MissedWrite<'a>>,
    balance: Option<WrongBalance<'a>>,
}

impl<'a> Evidence<'a> {
    fn with_fate(&self, fate: Fate) -> impl Iterator<Item = &MissedWrite<'a>> + Clone {
        self.missed.iter().filter(move |missed| missed.fate == fate)
    }

    fn has(&self, fate: Fate) -> bool {
        self.with_fate(fate).next().is_some()
    }

    fn is_workload(&self, name: &str) -> bool {
        let settings = self.history.header().other.get("settings");
        let mut settings = settings
            .and_then(serde_json::Value::as_array)
            .into_iter()
            .flatten();
        settings.any(|setting| setting[0] == "workload" && setting[1] == name)
    }

    /// Whether the operations read and write the values of keys.
    fn is_about_values(&self) -> bool {
        !(self.history.header().model.as_deref()).is_some_and(crate::workload::is_checked_at_the_end)
    }

    /// What the workload calls one write.
    fn noun(&self) -> &'static str {
        match self.history.header().model.as_deref() {
            Some("bank") => "transfer",
            Some("counter" | "monotonic") => "increment",
            Some("set") => "add",
            Some("queue") => "enqueue",
            Some("list-append" | "rw-register" | "long-fork") => "transaction",
            _ => "write",
        }
    }

    fn diagnosis(&self, blame: Blame) -> Diagnosis {
        use CauseKind as Kind;
        // A dequeue changes its queue, but is never counted as lost.
        let is_write = |operation: &Operation<'_>| mutates(*operation) && operation.f() != "dequeue";
        let writes = self.history.operations().filter(is_write);
        let acknowledged = writes.filter(|write| write.outcome() == Outcome::Ok).count() as u64;
        // With the causes listed here, writes can look missing although they were applied, so their fates are omitted.
        let is_about_writes = !matches!(
            blame.cause,
            Kind::DuplicateApply
                | Kind::FailedWriteApplied
                | Kind::NonAtomicCas
                | Kind::WeakIsolation
                | Kind::CorruptValue
        );
        let extent = |fate| Extent::of(self.with_fate(fate)).filter(|_| is_about_writes);
        let mut sentence = blame.cause.sentence(self.timeline.has_leader()).to_owned();
        sentence.extend(blame.reason.as_ref().map(|reason| {
            if blame.cause == Kind::CannotTell {
                format!(": {reason}")
            } else {
                format!(" ({reason})")
            }
        }));
        if blame.files.len() > 1 && blame.cause != Kind::CannotTell {
            sentence += ". The evidence fits each of the files named";
        }
        let mut diagnosis = Diagnosis {
            cause: blame.cause,
            summary: Cause {
                class: self.class(&blame),
                sentence,
            },
            headline: None,
            extent: Vec::new(),
            failure: self.failure().1,
            fault: blame.fault.map(|fault| BlamedFault {
                description: fault.description,
                from_ns: fault.from_ns,
                to_ns: fault.to_ns,
            }),
            files: blame.files,
            acknowledged,
            lost: extent(Fate::Lost),
            diverged: extent(Fate::Diverged),
            hidden: extent(Fate::Hidden),
            undecided: extent(Fate::Undecided),
            first_wrong_read: self.first_wrong_read(is_about_writes),
        };
        diagnosis.describe_writes(self.noun());
        if let Some(balance) = &self.balance {
            diagnosis.describe_balance(balance, self.noun());
        }
        diagnosis
    }

    /// The violation's name: the checker's, unless the whole run shows it to be something else.
    fn class(&self, blame: &Blame) -> String {
        let Some(found) = self.counterexample else {
            return self.findings[0].kind.clone();
        };
        let lost_power = blame
            .fault
            .as_ref()
            .is_some_and(|fault| fault.kind == "power-failure");
        let name = match (blame.cause, found.anomaly) {
            _ if !self.is_about_values() => "",
            (CauseKind::DuplicateApply, Anomaly::Isolation(AnomalyKind::StaleRead)) => "duplicate",
            (CauseKind::FailedWriteApplied, Anomaly::Isolation(AnomalyKind::StaleRead)) => {
                "failed-write-visible"
            }
            (_, Anomaly::Isolation(kind)) if kind != AnomalyKind::StaleRead => "",
            (_, Anomaly::PhantomValue) => "",
            (CauseKind::ReplicaDivergence, _) => "divergence",
            (CauseKind::StaleRead | CauseKind::EarlyAcknowledgement, Anomaly::LostWrite) => "stale-read",
            (cause, _) if cause.is_storage() && lost_power => "lost-after-power-failure",
            (CauseKind::LostInFailover | CauseKind::DroppedWrite, _) => "lost-write",
            (CauseKind::NonAtomicCas | CauseKind::DuplicateApply | CauseKind::FailedWriteApplied, _) => "",
            _ if self.has(Fate::Lost) => "lost-write",
            _ => "",
        };
        if name.is_empty() {
            anomaly_name(found.anomaly)
        } else {
            name.to_owned()
        }
    }

    fn first_wrong_read(&self, is_about_writes: bool) -> Option<WrongRead> {
        let misses = self.missed.iter().filter(|_| is_about_writes);
        let first = misses.min_by_key(|missed| missed.misses[0].completed_at());
        let (read, mut sentence) = match (first, &self.balance) {
            (Some(missed), _) => {
                let read = missed.misses[0];
                (
                    read,
                    format!("{} missed {}", describe(read), describe(missed.write)),
                )
            }
            (None, Some(balance)) => (balance.read, describe(balance.read)),
            (None, None) => return None,
        };
        let leader = self.timeline.leader_at(read.invoked_at());
        if let Some(leader) = leader {
            sentence += &format!("; {} reported being the leader", leader.node);
            sentence.extend(leader.term.map(|term| format!(" (term {term})")));
        } else if self.timeline.has_leader() {
            sentence += "; no node reported being the leader";
        }
        let is_near = |write: &Operation<'_>| {
            write.outcome() == Outcome::Info
                && write.key() == read.key()
                && write.invoked_at().0 + NEAR_NS >= read.invoked_at().0
                && Some(write.invoked_at()) < read.completed_at()
                && mutates(*write)
        };
        let near: Vec<Operation<'_>> = self.history.operations().filter(is_near).collect();
        let (earlier, latest) = near.split_at(near.len().saturating_sub(MOST_LISTED));
        let mut lines: Vec<String> = latest.iter().map(|write| describe(*write)).collect();
        if !earlier.is_empty() {
            lines.push(format!("and {} earlier", count(earlier.len() as u64)));
        }
        Some(WrongRead {
            index: read.invoked_index(),
            leader: leader.map(|leader| leader.node.clone()),
            indeterminate: near.iter().map(|write| write.invoked_index()).collect(),
            sentence,
            indeterminate_lines: lines,
        })
    }
}

impl Diagnosis {
    fn describe_writes(&mut self, noun: &str) {
        let of_all = format!("of {} acknowledged {noun}s", count(self.acknowledged));
        let fates = [
            (&self.lost, "Lost for good"),
            (&self.diverged, "On some nodes only"),
            (&self.hidden, "Only hidden"),
            (&self.undecided, "Lost or hidden (not read again in time)"),
        ];
        for (extent, label) in fates {
            let Some(extent) = extent else { continue };
            let whole = if self.extent.is_empty() {
                format!(" {of_all}")
            } else {
                String::new()
            };
            self.extent.push(format!(
                "{label}: {}{whole}, acknowledged{} {}; missed{} {}",
                count(extent.count),
                via(&extent.acknowledged_by),
                span(extent.from_ns, extent.to_ns),
                via(&extent.missed_by),
                span(extent.missed_from_ns, extent.missed_to_ns),
            ));
        }
        self.headline = match (&self.lost, &self.diverged) {
            (Some(lost), _) => Some(format!("Lost {} {of_all}", count(lost.count))),
            (_, Some(diverged)) => Some(format!("Nodes disagree on {} {of_all}", count(diverged.count))),
            _ => None,
        };
    }

    fn describe_balance(&mut self, balance: &WrongBalance<'_>, noun: &str) {
        let number = balance.changes.len();
        let several = if number == 1 {
            format!("1 acknowledged {noun}")
        } else {
            format!("{number} acknowledged {noun}s")
        };
        let (headline, supposition) = match balance.discrepancy {
            _ if self.cause == CauseKind::WeakIsolation => return,
            Discrepancy::AppliedTwice => (format!("One {noun} was applied twice"), "counts twice"),
            Discrepancy::FailedButApplied => (
                format!("A failed {noun} was applied"),
                "counts although it failed",
            ),
            Discrepancy::Missing { .. } => (format!("A read lacks {several}"), "is left out"),
            Discrepancy::Unexplained => (format!("A read does not match the {noun}s"), ""),
        };
        self.headline = Some(headline);
        if let Some(first) = balance.changes.first() {
            let later = if number > 1 { ", with all later ones" } else { "" };
            self.extent.push(format!(
                "The read adds up if {} {supposition}{later}",
                describe(*first)
            ));
        }
        if let Discrepancy::Missing { for_good } = balance.discrepancy {
            self.extent.push(match for_good {
                Some(true) => format!("Lost for good: the last read does not match the {noun}s either"),
                Some(false) => format!("Only hidden: the last read matches the {noun}s"),
                None => {
                    format!("Lost or hidden: indeterminate {noun}s may explain why the last read matches")
                }
            });
        }
    }
}

impl Extent {
    fn of<'a, 'b: 'a>(writes: impl Iterator<Item = &'a MissedWrite<'b>> + Clone) -> Option<Self> {
        let acknowledgements = writes.clone().filter_map(|missed| missed.write.completed_at());
        let misses = writes.clone().flat_map(|missed| &missed.misses);
        let nodes = |nodes: BTreeSet<&str>| nodes.into_iter().map(str::to_owned).collect();
        Some(Self {
            count: writes.clone().count() as u64,
            from_ns: acknowledgements.clone().min()?.0,
            to_ns: acknowledgements.max()?.0,
            acknowledged_by: nodes(writes.filter_map(|missed| missed.write.node()).collect()),
            missed_by: nodes(misses.clone().filter_map(|read| read.node()).collect()),
            missed_from_ns: misses.clone().map(|read| read.invoked_at()).min()?.0,
            missed_to_ns: misses.map(|read| read.invoked_at()).max()?.0,
        })
    }
}

fn via(nodes: &BTreeSet<String>) -> String {
    if nodes.is_empty() {
        return String::new();
    }
    format!(
        " via {}",
        Vec::from_iter(nodes.iter().map(String::as_str)).join(", ")
    )
}

fn span(from_ns: u64, to_ns: u64) -> String {
    let [from, to] = [from_ns, to_ns].map(|nanos| format!("{:.3}", (nanos / 1_000_000) as f64 / 1e3));
    if from == to {
        format!("at {from} s")
    } else {
        format!("from {from} to {to} s")
    }
}

/// An operation in a few words: `the set 5 of key k via n1 at 0.020 s`.
fn describe(operation: Operation<'_>) -> String {
    const LONGEST_INPUT: usize = 40;
    let mut text = format!("the {}", operation.f());
    let input = operation.input();
    let input = Some(input.to_string()).filter(|text| !input.is_nil() && text.len() <= LONGEST_INPUT);
    text.extend(input.map(|input| format!(" {input}")));
    let key = operation.key().filter(|key| key.as_str() != Some(""));
    text.extend(key.map(|key| format!(" of key {key}")));
    text.extend(operation.node().map(|node| format!(" via {node}")));
    format!("{text} at {}", operation.invoked_at())
}
