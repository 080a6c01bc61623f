//! The diagnosis of an invalid run, from all of its operations, faults and lost files.
//!
//! `symptom.rs` finds what broke, and `scope.rs` finds the nodes and faults involved. `causes.rs` determines the cause
//! from the run or from experiments. If neither establishes a cause, it is reported as `cannot-tell`.

mod causes;
mod scope;
mod symptom;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use checker::history::{History, Nanos, OpId, Operation, Outcome};
use checker::transactions::AnomalyKind;
use checker::{Anomaly, Counterexample, Verdict};
use serde::Serialize;

use self::causes::{Candidate, Evidence, Interpreter, cuts_power};
use self::symptom::Symptom;
use super::balances::{Discrepancy, WrongBalance, wrong_balance};
use super::cause::CauseKind;
use super::clues;
use super::consistency::Consistency;
use super::fates::{Fate, MissedWrite, missed_writes, proved_divergence};
use super::faults::FaultRecord;
use super::life::Life;
use super::lost_file::DecisiveFile;
use super::numbers::count;
use super::operations::{describe, mutates};
use super::summary::Conduct;
use super::timeline::Timeline;
use crate::finding::{EARLIER_ERROR, IncidentKind, Signature, fault_kind, file_pattern};
use crate::record::results::{AnomalyRecord, Cause};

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
    /// Other anomaly names under which this finding matches known bugs. Set for a stale read that may really be another
    /// anomaly, for example because no later read shows whether the missed write survived.
    #[serde(skip)]
    pub(crate) may_be: BTreeSet<String>,
    /// The established cause, if there is one. Otherwise, the causes that experiments could establish.
    candidates: Vec<Candidate>,
    #[serde(skip)]
    interpreter: Interpreter,
    #[serde(skip)]
    symptom: Symptom,
    /// A headline from the whole run, if that is more informative than the counterexample.
    #[serde(skip)]
    pub(crate) headline: Option<String>,
    /// What to say instead of the checker's explanation.
    #[serde(skip)]
    pub(crate) explanation: Option<String>,
    /// What the user should check first.
    #[serde(skip)]
    pub(crate) hint: Option<String>,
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
    /// Faults from before the failure that are still relevant: those with lasting effects, such as operator actions,
    /// and the last fault of each kind that is known to be needed to reproduce the failure.
    #[serde(skip)]
    pub(crate) lasting_faults: Vec<FaultRecord>,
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
    /// What happened to the missed write on each node's disk. It is filled in after the rest of the diagnosis, because
    /// it needs `disks.bin` as well as the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) life: Option<Life>,
}

/// A write with the fate that the headline names, and the operations that show it.
#[derive(Debug, Clone)]
pub(crate) struct Example {
    pub(crate) write: OpId,
    pub(crate) fate: &'static str,
    pub(crate) misses: Vec<OpId>,
    /// When the write's decisive miss completed (see `MissedWrite::decisive_miss`). Faults after this time are not
    /// needed to explain the write's fate.
    pub(crate) missed_at: Nanos,
    /// The operations to show instead of the checker's counterexample, if the counterexample is about a different write
    /// or a later read. Otherwise empty.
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
    /// How many of them a read returned.
    #[serde(skip)]
    returned: u64,
    /// How many of the writes count as lost although they were overwritten while missing, so that no final read could
    /// confirm the loss.
    #[serde(skip)]
    overwritten: u64,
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

/// Diagnoses a run; `None` unless it is invalid. `errors` are the error lines that the nodes logged after their last restart.
/// A workload without a model has no `verdict` of the checker.
pub(crate) fn diagnose(
    history: &History,
    verdict: Option<&Verdict>,
    conduct: &Conduct,
    findings: &[AnomalyRecord],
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
        run.missed = missed_writes(history, &timeline, conduct, real_time);
        if !real_time && run.missed.is_empty() {
            run.missed = proved_divergence(history, &timeline, conduct, &run.proof);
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
    findings: &'a [AnomalyRecord],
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
        let class = self.class(&evidence);
        // The checker may report a lost write where the run does not prove one. For example, a read may have seen a
        // write that was later rolled back, which shows neither a loss nor a stale read. The signature is then
        // `missing-write`.
        let is_unproven = symptom == Missing
            && evidence.power_failures().is_empty()
            && Signature::new(&class) == Signature::new("lost-write")
            && self.is_about_values();
        let failure = (scope.from, scope.to);
        // Without real-time order, a write and a read that misses it prove nothing.
        let example = self.example(&evidence).filter(|_| real_time);
        let mut operations = self.proof.clone();
        if let Some(example) = &example {
            if !example.proof.is_empty() {
                operations = Vec::from_iter(example.proof.iter().map(|id| self.history.operation(*id)));
            }
            operations.retain(|it| it.invoked_at() <= example.missed_at);
        }
        let missed_at = example.as_ref().map(|it| it.missed_at);
        let may_be = self.alternatives(&class, &evidence);
        let mut diagnosis = Diagnosis {
            signature: Signature::new(if is_unproven { "missing-write" } else { &class }),
            cause: CauseKind::CannotTell,
            summary: Cause {
                class,
                sentence: String::new(),
            },
            may_be,
            candidates: Vec::new(),
            interpreter: evidence.for_experiments(),
            symptom,
            headline: None,
            explanation: None,
            hint: None,
            extent: Vec::new(),
            example,
            failure,
            nodes: scope.nodes.clone(),
            lasting_faults: clues::lasting_faults(
                self.history,
                self.conduct,
                self.timeline,
                &scope.nodes,
                failure,
            ),
            restarts: clues::restarts(self.history, self.timeline, &operations, missed_at),
            fault: None,
            files: evidence.files.clone(),
            acknowledged: writes.count() as u64,
            lost: extent(Fate::Lost),
            diverged: extent(Fate::Diverged),
            hidden: extent(Fate::Hidden),
            undecided: extent(Fate::Undecided),
            first_wrong_read: self.first_wrong_read(is_about_writes),
            life: None,
        };
        let shown = evidence.unsynced_file();
        let fault = match shown {
            Some(_) => evidence.power_failures().first().copied(),
            None => evidence.only_fault().filter(|only| {
                !symptom.is_node_failure() || diagnosis.lasting_faults.iter().all(|it| *it == only.record)
            }),
        };
        diagnosis.fault = fault.map(|it| BlamedFault {
            description: it.record.description.clone(),
            from_ns: it.record.from_ns,
            to_ns: it.record.to_ns,
        });
        diagnosis.state(shown);
        if !diagnosis.has_cause() {
            diagnosis.candidates = self.candidates(&diagnosis);
        }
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
        diagnosis.add_hint(clues::truncation(self.history, self.timeline, &self.proof));
        diagnosis
    }

    /// The causes that experiments could establish. Each cites the latest fault before the failure that fits it.
    fn candidates(&self, diagnosis: &Diagnosis) -> Vec<Candidate> {
        let mut candidates: Vec<Candidate> = Vec::new();
        let faults = self.timeline.faults.iter().rev().map(|it| &it.record);
        for fault in faults.filter(|it| it.from_ns <= diagnosis.evident_at().0) {
            let (kind, at) = (fault_kind(&fault.family), Nanos(fault.from_ns));
            for cause in diagnosis.interpreter.causes(kind, &diagnosis.files) {
                if candidates.iter().all(|it| it.cause != cause) {
                    let fact = format!("it followed the {kind} fault at {at}");
                    candidates.push(Candidate { cause, fact });
                }
            }
        }
        candidates
    }

    /// Returns the names of the other anomalies that a stale read may really be. Known-bug signatures written with
    /// earlier releases use these names for the same finding, and must still match it.
    fn alternatives(&self, class: &str, evidence: &Evidence<'_>) -> BTreeSet<String> {
        let is_missing = evidence.symptom == Symptom::Missing;
        let mut misses = self.missed.iter().flat_map(|it| &it.misses);
        let may_be_lost =
            self.missed.iter().any(|it| it.is_suspect) || is_missing && !evidence.power_failures().is_empty();
        let may_diverge = misses.any(|it| it.invoked_at().0 >= self.conduct.load_end_ns)
            || is_missing && !self.conduct.replicas.is_empty();
        let names = [
            (is_missing && class == "stale-read", "missing-write"),
            (class == "wrong-cas", "stale-read"),
            (may_be_lost || class == "wrong-cas", "lost-write"),
            (may_diverge, "divergence"),
        ];
        let is_stale = is_missing || evidence.symptom == Symptom::Stale;
        let is_renamed = is_stale && self.counterexample.is_some_and(|it| !self.keeps_name(it.anomaly));
        let names = names.iter().filter(|(fits, _)| *fits && is_renamed);
        names.map(|(_, name)| (*name).to_owned()).collect()
    }

    /// Whether the only evidence of the violation is a successful cas that expected an outdated value, with no read
    /// that returned such a value.
    fn is_shown_only_by_cas(&self) -> bool {
        let is_cas = |it: &Operation<'_>| it.f() == "cas" && it.outcome() == Outcome::Ok;
        self.proof.iter().any(is_cas)
            && self
                .proof
                .iter()
                .all(|it| mutates(*it) && it.outcome() != Outcome::Fail)
            && self.missed.iter().flat_map(|it| &it.misses).all(is_cas)
    }

    fn keeps_name(&self, anomaly: Anomaly) -> bool {
        !self.is_about_values()
            || anomaly == Anomaly::PhantomValue
            || matches!(anomaly, Anomaly::Isolation(kind) if kind != AnomalyKind::StaleRead)
    }

    /// The violation's name: the checker's, unless the whole run shows it to be something else.
    fn class(&self, evidence: &Evidence<'_>) -> String {
        let Some(found) = self.counterexample else {
            return self.findings[0].kind.clone();
        };
        let is_undecided = self.with_fate(Fate::Undecided).next().is_some();
        let follows_outage = !evidence.power_failures().is_empty();
        let claims_more = matches!(
            found.anomaly,
            Anomaly::LostWrite | Anomaly::ResurrectedValue | Anomaly::Divergence
        );
        let name = match evidence.symptom {
            _ if self.keeps_name(found.anomaly) => return anomaly_name(found.anomaly),
            Symptom::AppliedTwice => "duplicate",
            Symptom::FailedButApplied => "failed-write-visible",
            Symptom::Diverged => "divergence",
            Symptom::Stale | Symptom::Missing if !follows_outage && self.is_shown_only_by_cas() => {
                "wrong-cas"
            }
            Symptom::Stale => "stale-read",
            Symptom::Missing if is_undecided && follows_outage => "stale-read",
            // `Missing` means that the loss of an individual write could not be proved. It still counts as a loss if a
            // power failure restarted all nodes that held the write.
            Symptom::Lost | Symptom::Missing if follows_outage => "lost-after-power-failure",
            Symptom::Missing if claims_more && self.rollback.is_none() => "stale-read",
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
        let is_in_proof =
            |it: &MissedWrite<'_>| proof.contains(&it.write.id()) && !proof.is_disjoint(&ids(&it.misses));
        let is_proved =
            |it: &MissedWrite<'_>| ids(&[it.write, it.earliest_miss, it.decisive_miss]).is_subset(&proof);
        let fits =
            |it: &&MissedWrite<'_>| writes.contains(&it.write.id()) || writes.is_empty() && is_in_proof(it);
        let rank = |it: &&MissedWrite<'_>| (it.decisive_miss.completed_at(), !is_proved(it));
        let missed = self.with_fate(fate).filter(fits).min_by_key(rank)?;
        Some(Example {
            write: missed.write.id(),
            fate: match fate {
                Fate::Diverged if !missed.was_returned => "no read returned it",
                Fate::Lost if missed.is_overwritten => "missing until it was overwritten",
                _ => word,
            },
            missed_at: missed.decisive_miss.completed_at()?,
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
    /// Sets the cause that experiments have established, or withdraws a cause that they refute. `needed` lists the
    /// kinds of fault that the failure needs: it recurred with only these faults, but not with weaker faults or with
    /// none. `file` is the pattern of the file that must be lost for the failure to occur.
    pub(crate) fn narrow(&mut self, needed: &BTreeSet<String>, file: Option<&str>) {
        let count = self.files.len();
        let is_needed = |it: &DecisiveFile| file.is_none_or(|file| file == file_pattern(&it.file.path));
        self.files.retain(|it| cuts_power(needed) && is_needed(it));
        if self.has_cause() && self.files.len() == count {
            return;
        }
        let kinds = Vec::from_iter(needed.iter().map(String::as_str)).join(" and ");
        let files = self.files.iter().map(|it| format!("; {}", it.sentence()));
        let fact = format!(
            "experiments show that it needs {kinds}{}",
            String::from_iter(files)
        );
        let cause = self.interpreter.cause(needed, &self.files);
        self.fault = self.fault.take().filter(|_| !needed.is_empty());
        self.state(cause.map(|cause| Candidate { cause, fact }));
    }

    /// For each fault kind in `needed`, the kinds that the failure is known to require, adds the last such fault before
    /// the failure to `lasting_faults`, so that the report shows it.
    pub(crate) fn keep_in_view(&mut self, needed: &BTreeSet<String>, faults: &[FaultRecord]) {
        let until = self.example.as_ref().map_or(self.failure.1, |it| it.missed_at);
        let earlier = || faults.iter().filter(|it| it.applied && it.from_ns <= until.0);
        let last = |kind: &String| earlier().rfind(|it| fault_kind(&it.family) == kind);
        self.lasting_faults
            .extend(needed.iter().filter_map(last).cloned());
    }

    fn state(&mut self, shown: Option<Candidate>) {
        self.cause = shown.as_ref().map_or(CauseKind::CannotTell, |it| it.cause);
        self.summary.sentence = self.cause.sentence().to_owned();
        self.candidates = Vec::from_iter(shown);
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

    /// Returns the fact that proves the cause, or `None` if no cause has been established.
    pub(crate) fn proof_of_cause(&self) -> Option<&str> {
        let stated = self.candidates.iter().find(|it| it.cause == self.cause)?;
        Some(&stated.fact)
    }

    /// `truncation` describes an interrupted write that may explain the wrong read. The signature does not depend on
    /// it, so that known bugs keep matching.
    fn add_hint(&mut self, truncation: Option<String>) {
        let advice = "check whether the store accepts an incomplete request";
        self.hint = match truncation {
            Some(fact) if matches!(self.symptom, Symptom::FailedButApplied | Symptom::Garbage) => {
                self.headline =
                    Some("A read seems to have returned a part of an interrupted write".to_owned());
                self.explanation = Some(fact);
                Some(advice.to_owned())
            }
            Some(fact) => Some(format!("{advice}: {fact}")),
            None => (self.signature.what == "failed-write-visible").then(|| {
                "check whether a rule of the system file calls an unknown outcome `fail`".to_owned()
            }),
        };
    }

    fn describe_writes(&mut self, noun: &str) {
        let of_all = format!("of {} acknowledged {noun}s", count(self.acknowledged));
        let fates = [
            (&self.lost, "never came back", None),
            (
                &self.diverged,
                "survived on some nodes only",
                Some("stayed missing on some nodes"),
            ),
            (
                &self.hidden,
                "still existed, but reads returned older data",
                Some("went missing from some reads"),
            ),
            (
                &self.undecided,
                "went missing, and no later read shows whether for good",
                None,
            ),
        ];
        for (extent, fate, if_unseen) in fates {
            let Some(extent) = extent else { continue };
            // Only a read that returns a write shows that a node kept it.
            let fate = match (if_unseen, extent.count - extent.returned) {
                (Some(fate), unseen @ 1..) => format!("{fate}, {} never returned by any read", count(unseen)),
                _ => fate.to_owned(),
            };
            // No read can show that an overwritten write is gone for good.
            let fate = match (extent.overwritten, extent.count - extent.overwritten) {
                (0, _) => fate,
                (_, 0) => "went missing after a restart, until overwritten".to_owned(),
                (some, others) => format!(
                    "went missing, {} for good and {} until overwritten",
                    count(others),
                    count(some)
                ),
            };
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
                let verb = if diverged.returned == diverged.count {
                    "disagree on"
                } else {
                    "lack"
                };
                Some(format!("Nodes {verb} {} {of_all}", count(diverged.count)))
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
            returned: writes.clone().filter(|missed| missed.was_returned).count() as u64,
            overwritten: (writes
                .clone()
                .filter(|it| it.fate == Fate::Lost && it.is_overwritten))
            .count() as u64,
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
