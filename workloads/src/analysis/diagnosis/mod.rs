//! The diagnosis of an invalid run, from all of its operations, faults and lost files.
//!
//! `symptom.rs` finds what broke, `scope.rs` the nodes and faults involved, and `predicates.rs` the causes that fit.
//! A cause is stated only if a fact points to it and no other fits. Otherwise it is `cannot-tell`.

mod predicates;
mod scope;
mod symptom;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use checker::history::{History, Nanos, OpId, Operation, Outcome};
use checker::transactions::AnomalyKind;
use checker::{Analysis, Anomaly, Counterexample, Verdict};
use serde::Serialize;

use self::predicates::{Evidence, PREDICATES, Support};
use self::symptom::Symptom;
use super::balances::{Discrepancy, WrongBalance, wrong_balance};
use super::cause::CauseKind;
use super::clues;
use super::consistency::Consistency;
use super::fates::{Fate, MissedWrite, missed_writes, proved_divergence};
use super::lost_file::DecisiveFile;
use super::numbers::count;
use super::operations::{describe, mutates};
use super::summary::Conduct;
use super::timeline::Timeline;
use crate::finding::{EARLIER_ERROR, IncidentKind, Signature};
use crate::record::results::{Cause, Finding};

/// The field of a history's header that lists the roles with `operator = true`.
pub(crate) const OPERATORS: &str = "operators";
/// How long before the first wrong read an indeterminate write counts as related to it, in nanoseconds.
const NEAR_NS: u64 = 5_000_000_000;

/// `diagnosis` in `results.json`; `docs/formats.md` describes the fields.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Diagnosis {
    pub(crate) cause: CauseKind,
    /// The violation's name and the cause in words, for `cause` in `results.json`.
    #[serde(skip)]
    pub(crate) summary: Cause,
    /// Its symptom as a part of a signature.
    #[serde(skip)]
    pub(crate) signature: Signature,
    /// The causes that the facts and experiments do not exclude.
    candidates: Vec<Candidate>,
    #[serde(skip)]
    symptom: Symptom,
    /// A headline from the whole run, if that is more informative than the counterexample.
    #[serde(skip)]
    pub(crate) headline: Option<String>,
    /// What to say instead of the checker's explanation.
    #[serde(skip)]
    pub(crate) explanation: Option<String>,
    /// What happened to the missed writes, one sentence per fate.
    #[serde(skip)]
    pub(crate) extent: Vec<String>,
    #[serde(skip)]
    pub(crate) example: Option<Example>,
    /// The interval in which the failure arose.
    #[serde(skip)]
    pub(crate) failure: (Nanos, Nanos),
    /// The nodes involved. Empty stands for all.
    #[serde(skip)]
    pub(crate) nodes: BTreeSet<String>,
    /// Facts that any cause must explain.
    #[serde(skip)]
    clues: Vec<String>,
    /// The last restart of each node of the proof.
    #[serde(skip)]
    pub(crate) restarts: Vec<String>,
    pub(crate) fault: Option<BlamedFault>,
    pub(crate) files: Vec<DecisiveFile>,
    acknowledged: u64,
    lost: Option<Extent>,
    diverged: Option<Extent>,
    hidden: Option<Extent>,
    undecided: Option<Extent>,
    first_wrong_read: Option<WrongRead>,
}

#[derive(Debug, Clone, Serialize)]
struct Candidate {
    cause: CauseKind,
    #[serde(flatten)]
    support: Support,
}

/// A write with the fate that the headline names, and the operations that show it.
#[derive(Debug, Clone)]
pub(crate) struct Example {
    pub(crate) write: OpId,
    pub(crate) fate: &'static str,
    pub(crate) misses: Vec<OpId>,
    /// The operations to show instead of the counterexample, if that is about another write.
    pub(crate) proof: Vec<OpId>,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct BlamedFault {
    description: String,
    pub(crate) from_ns: u64,
    to_ns: Option<u64>,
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
struct WrongRead {
    /// The index of its invocation in the history.
    index: u64,
    /// The leader when the read was invoked.
    leader: Option<String>,
    /// The invocations of the indeterminate writes near it.
    indeterminate: Vec<u64>,
}

/// The cause of a run's violation; `None` if there is no violation.
#[must_use]
pub fn cause(
    history: &History,
    analysis: &Analysis,
    conduct: &Conduct,
    findings: &[Finding],
) -> Option<Cause> {
    diagnose(history, Some(&analysis.verdict), conduct, findings, &[]).map(|diagnosis| diagnosis.summary)
}

/// Diagnoses a run; `None` unless it is invalid. `errors` are the error lines that the nodes logged after their last restart.
/// A workload without a model has no `verdict` of the checker.
pub(crate) fn diagnose(
    history: &History,
    verdict: Option<&Verdict>,
    conduct: &Conduct,
    findings: &[Finding],
    errors: &[String],
) -> Option<Diagnosis> {
    let counterexample = match verdict {
        Some(Verdict::Illegal(found)) => Some(&**found),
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
    let mut run = Observations {
        history,
        conduct,
        counterexample,
        findings,
        errors: (findings.iter().map(|it| &it.sentence).chain(errors))
            .filter_map(|it| Some(it.split(EARLIER_ERROR).next()?.to_owned()))
            .collect(),
        missed: Vec::new(),
        rollback: None,
        balance: wrong_balance(history, &proof),
        proof,
        timeline: &timeline,
    };
    // Skip the search for missed writes if the checker accepted the history: it would find none. An eventually
    // consistent register may drop a write in favour of an earlier one.
    if matches!(verdict, Some(Verdict::Illegal(_) | Verdict::Unknown(_)))
        && !run.is_workload("lease")
        && run.is_about_values()
        && (run.is_workload("set") || !Consistency::is_eventual(history.header()))
    {
        let load_end = Nanos(conduct.load_end_ns);
        run.missed = missed_writes(history, &timeline, load_end, real_time);
        if !real_time && run.missed.is_empty() {
            run.missed = proved_divergence(history, &timeline, load_end, &run.proof);
        }
        // A system that hides writes may also have hidden this one.
        if real_time && run.with_fate(Fate::Hidden).next().is_none() {
            run.rollback = clues::rollback(history, &run.proof);
        }
    }
    Some(run.diagnosis(real_time))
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
struct Observations<'a> {
    history: &'a History,
    conduct: &'a Conduct,
    timeline: &'a Timeline<'a>,
    counterexample: Option<&'a Counterexample>,
    /// The operations that the counterexample needs, by invocation.
    proof: Vec<Operation<'a>>,
    findings: &'a [Finding],
    errors: Vec<String>,
    missed: Vec<MissedWrite<'a>>,
    rollback: Option<String>,
    balance: Option<WrongBalance<'a>>,
}

impl<'a> Observations<'a> {
    fn with_fate(&self, fate: Fate) -> impl Iterator<Item = &MissedWrite<'a>> + Clone {
        self.missed.iter().filter(move |missed| missed.fate == fate)
    }

    fn has_finding(&self, kind: IncidentKind) -> bool {
        self.findings.iter().any(|finding| finding.kind == kind.name())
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

    fn diagnosis(&self, real_time: bool) -> Diagnosis {
        use Symptom::*;
        let evidence = Evidence::of(self);
        let (symptom, scope) = (evidence.symptom, &evidence.scope);
        // A dequeue changes its queue, but is never counted as lost.
        let writes =
            (self.history.operations()).filter(|it| is_acknowledged_write(it) && it.f() != "dequeue");
        // With other symptoms, writes can look missing although they were applied.
        let is_about_writes = matches!(symptom, Lost | Diverged | Stale | Missing | Watch);
        let extent = |fate| Extent::of(self.with_fate(fate)).filter(|_| is_about_writes);
        let fitting = PREDICATES
            .iter()
            .filter_map(|&(cause, fits)| fits(&evidence).map(|support| Candidate { cause, support }));
        let class = self.class(&evidence);
        // Without a later read, a stale read looks the same. Experiments must not take it for a lost write.
        let is_unproven = symptom == Missing
            && evidence.power_failures().is_empty()
            && (self.counterexample)
                .is_some_and(|it| matches!(it.anomaly, Anomaly::LostWrite | Anomaly::ResurrectedValue));
        // Without real-time order, a write and a read that misses it prove nothing.
        let example = self.example(&evidence).filter(|_| real_time);
        let shown = example
            .iter()
            .flat_map(|it| &it.proof)
            .map(|id| self.history.operation(*id));
        let operations = Vec::from_iter(shown.chain(self.proof.iter().copied()));
        let mut diagnosis = Diagnosis {
            signature: Signature::new(if is_unproven { "missing-write" } else { &class }),
            cause: CauseKind::CannotTell,
            summary: Cause {
                class,
                sentence: String::new(),
            },
            candidates: fitting.collect(),
            symptom,
            headline: None,
            explanation: None,
            extent: Vec::new(),
            example,
            failure: (scope.from, scope.to),
            nodes: scope.nodes.clone(),
            clues: self.clues(symptom),
            restarts: clues::restarts(self.history, self.timeline, &operations),
            fault: None,
            files: evidence.files.clone(),
            acknowledged: writes.count() as u64,
            lost: extent(Fate::Lost),
            diverged: extent(Fate::Diverged),
            hidden: extent(Fate::Hidden),
            undecided: extent(Fate::Undecided),
            first_wrong_read: self.first_wrong_read(is_about_writes),
        };
        diagnosis.conclude();
        diagnosis.describe_writes(self.noun());
        if let Some(balance) = self.balance.as_ref().filter(|_| symptom != Isolation) {
            diagnosis.describe_balance(balance, self.noun());
        }
        if self.rollback.is_some()
            && diagnosis.example.is_none()
            && matches!(symptom, Stale | Missing | Other)
        {
            diagnosis.headline = Some("A read saw a write that was rolled back".to_owned());
            diagnosis.explanation.clone_from(&self.rollback);
        }
        diagnosis
    }

    fn clues(&self, symptom: Symptom) -> Vec<String> {
        let mut clues = Vec::new();
        if symptom == Symptom::FailedButApplied {
            clues.push("check whether a rule of the system file calls an unknown outcome `fail`".to_owned());
        }
        let operator = (self.history.header().other.get(OPERATORS)).and_then(|roles| roles[0].as_str());
        clues
            .extend(operator.map(|role| {
                format!("the role `{role}` performs an operator's actions during the whole run")
            }));
        clues
    }

    /// The violation's name: the checker's, unless the whole run shows it to be something else.
    fn class(&self, evidence: &Evidence<'_>) -> String {
        let Some(found) = self.counterexample else {
            return self.findings[0].kind.clone();
        };
        let keeps_name = !self.is_about_values()
            || found.anomaly == Anomaly::PhantomValue
            || matches!(found.anomaly, Anomaly::Isolation(kind) if kind != AnomalyKind::StaleRead);
        let name = match evidence.symptom {
            _ if keeps_name => return anomaly_name(found.anomaly),
            Symptom::AppliedTwice => "duplicate",
            Symptom::FailedButApplied => "failed-write-visible",
            Symptom::Diverged => "divergence",
            Symptom::Stale => "stale-read",
            Symptom::Lost | Symptom::Missing if !evidence.power_failures().is_empty() => {
                "lost-after-power-failure"
            }
            Symptom::Lost => "lost-write",
            _ => return anomaly_name(found.anomaly),
        };
        name.to_owned()
    }

    fn example(&self, evidence: &Evidence<'_>) -> Option<Example> {
        let (fate, word) = match evidence.symptom {
            Symptom::Lost => (Fate::Lost, "lost"),
            Symptom::Diverged => (Fate::Diverged, "only some nodes kept it"),
            Symptom::Stale => (Fate::Hidden, "acknowledged"),
            Symptom::Missing => (Fate::Undecided, "acknowledged"),
            _ => return None,
        };
        let ids = |list: &[Operation<'_>]| BTreeSet::from_iter(list.iter().map(|it| it.id()));
        let (proof, writes) = (ids(&self.proof), ids(&evidence.scope.writes));
        let is_proved =
            |it: &MissedWrite<'_>| proof.contains(&it.write.id()) && !proof.is_disjoint(&ids(&it.misses));
        let fits =
            |it: &&MissedWrite<'_>| writes.contains(&it.write.id()) || writes.is_empty() && is_proved(it);
        let rank = |it: &&MissedWrite<'_>| (it.is_suspect, !is_proved(it), it.first_miss.completed_at());
        let missed = self.with_fate(fate).filter(fits).min_by_key(rank)?;
        Some(Example {
            write: missed.write.id(),
            fate: word,
            misses: ids(&missed.misses).into_iter().collect(),
            proof: ids(&missed.witnesses)
                .into_iter()
                .filter(|_| !is_proved(missed))
                .collect(),
        })
    }

    fn first_wrong_read(&self, is_about_writes: bool) -> Option<WrongRead> {
        let misses = self.missed.iter().filter(|_| is_about_writes);
        let first = misses
            .map(|missed| missed.misses[0])
            .min_by_key(|read| read.completed_at());
        let read = first.or(self.balance.as_ref().map(|balance| balance.read))?;
        let near = self.history.operations().filter(|write| {
            write.outcome() == Outcome::Info
                && write.key() == read.key()
                && write.invoked_at().0 + NEAR_NS >= read.invoked_at().0
                && Some(write.invoked_at()) < read.completed_at()
                && mutates(*write)
        });
        Some(WrongRead {
            index: read.invoked_index(),
            leader: self
                .timeline
                .leader_at(read.invoked_at())
                .map(|it| it.node.clone()),
            indeterminate: near.map(Operation::invoked_index).collect(),
        })
    }
}

impl Diagnosis {
    /// Excludes causes by experiment. `needed` has the kinds of fault that the failure needs: it came back with only
    /// these, and neither with weaker ones nor without faults. It is empty if the failure needs no fault.
    /// A power failure that must tear a write is both `power-failure` and `torn-write`.
    pub(crate) fn narrow(&mut self, needed: &[String]) {
        let needs = |kind: &str| needed.iter().any(|needed| needed == kind);
        let needs_restart = ["kill", "restart", "crash-loop", "stop"].into_iter().any(needs);
        let is_loss = self.symptom == Symptom::Lost;
        self.candidates.retain_mut(|Candidate { cause, support }| {
            let is_faultless = support.faults.is_empty();
            let is_needed = support.faults.iter().any(|fault| needs(&fault.kind));
            let (fits, is_shown) = match cause {
                _ if is_faultless => (true, false),
                CauseKind::BadRecovery => (!needs("power-failure") && (is_needed || needs_restart), is_loss),
                CauseKind::LostInFailover => (
                    !needs("power-failure") && (is_needed || needs_restart || needs("pause")),
                    false,
                ),
                // The loss of the torn file's data may be enough, so no other file's cause is shown either.
                CauseKind::TornWrite if !needs("torn-write") => {
                    support.is_decisive = false;
                    (is_needed, false)
                }
                _ => (is_needed, true),
            };
            support.is_decisive |= is_shown;
            fits
        });
        self.conclude();
    }

    /// States the cause if a single one is left, and blames a fault if all that are left need it.
    /// A wrong response may need no fault, so it must have a fact that points to one.
    fn conclude(&mut self) {
        self.cause = match &self.candidates[..] {
            [only] if only.support.is_decisive => only.cause,
            _ => CauseKind::CannotTell,
        };
        self.summary.sentence = self.cause.sentence().to_owned();
        let needs_fault =
            self.symptom.is_node_failure() || self.candidates.iter().any(|it| it.support.is_decisive);
        let mut faults = self.candidates.iter().map(|it| it.support.faults.first());
        let fault = faults
            .next()
            .flatten()
            .filter(|first| needs_fault && faults.all(|other| other == Some(first)));
        self.fault = fault.map(|fault| BlamedFault {
            description: fault.description.clone(),
            from_ns: fault.from_ns,
            to_ns: fault.to_ns,
        });
    }

    /// When the symptom had certainly arisen. If reads can be stale, the first miss of a write does not date its loss.
    pub(crate) fn evident_at(&self) -> Nanos {
        let extent = match self.symptom {
            Symptom::Lost => self.lost.as_ref(),
            Symptom::Diverged => self.diverged.as_ref(),
            _ => None,
        };
        let last_miss = extent
            .filter(|_| self.hidden.is_some())
            .map_or(0, |it| it.missed_to_ns);
        self.failure.1.max(Nanos(last_miss))
    }

    pub(crate) fn has_cause(&self) -> bool {
        self.cause != CauseKind::CannotTell
    }

    /// The facts that the cause rests on or, if there is none, those that any cause must explain.
    pub(crate) fn facts(&self) -> Vec<String> {
        let facts = self.candidates.iter().map(|it| it.support.fact.clone());
        let clues = self.clues.iter().filter(|_| !self.has_cause()).cloned();
        let mut seen = BTreeSet::new();
        clues
            .chain(facts)
            .filter(|fact| seen.insert(fact.clone()))
            .collect()
    }

    fn describe_writes(&mut self, noun: &str) {
        let of_all = format!("of {} acknowledged {noun}s", count(self.acknowledged));
        let fates = [
            (&self.lost, "never came back"),
            (&self.diverged, "survived on some nodes only"),
            (&self.hidden, "still existed, but reads returned older data"),
            (
                &self.undecided,
                "went missing, and no later read shows whether for good",
            ),
        ];
        for (extent, fate) in fates {
            let Some(extent) = extent else { continue };
            let plural = if extent.count == 1 { "" } else { "s" };
            self.extent.push(format!(
                "{} {noun}{plural} {fate} (acknowledged {}, missed{})",
                count(extent.count),
                span(extent.from_ns, extent.to_ns),
                via(&extent.missed_by),
            ));
        }
        self.headline = match (&self.lost, &self.diverged) {
            (Some(lost), _) if self.symptom == Symptom::Lost => {
                Some(format!("Lost {} {of_all}", count(lost.count)))
            }
            (_, Some(diverged)) if self.symptom == Symptom::Diverged => {
                if let [node] = Vec::from_iter(&diverged.missed_by)[..] {
                    self.clues.push(format!(
                        "{node} has diverged, unless it was still catching up at the final reads"
                    ));
                }
                Some(format!("Nodes disagree on {} {of_all}", count(diverged.count)))
            }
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
                "the read adds up if {} {supposition}{later}",
                describe(*first)
            ));
        }
        if let Discrepancy::Missing { for_good } = balance.discrepancy {
            self.extent.push(match for_good {
                Some(true) => {
                    format!("the last read does not match the {noun}s either, so the loss is permanent")
                }
                Some(false) => format!("the last read matches the {noun}s, so nothing was lost"),
                None => {
                    format!("the last read matches, but {noun}s with an unknown outcome may conceal a loss")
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

fn is_acknowledged_write(operation: &Operation<'_>) -> bool {
    operation.outcome() == Outcome::Ok && mutates(*operation)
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
