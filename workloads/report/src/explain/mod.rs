//! States facts about an invalid run: the fate of each write, the restarts and faults around it, and what experiments
//! have shown. It only reads the judge's result, so it changes neither an exit code nor a match with a known bug.
//!
//! One run's timing establishes no cause. `causes.rs` derives one from the experiments of `reduce`.

mod cause;
mod causes;
mod clues;
pub(crate) mod life;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use checker::history::{Nanos, OpId, Operation, Outcome};
use ordeal_judge::fates::{Fate, MissedWrite};
use ordeal_judge::results::Cause;
use ordeal_judge::{
    Breakage, Discrepancy, FaultRecord, Observations, Symptom, WrongBalance, count, describe,
    is_acknowledged_write, mutates,
};
use ordeal_model::fault_kind;
use serde::Serialize;

use self::cause::CauseKind;
use self::causes::{Candidate, DecisiveFile};
use self::life::Life;

/// How long before the first wrong read an indeterminate write counts as related to it, in nanoseconds.
const NEAR_NS: u64 = 5_000_000_000;

/// `diagnosis` in `results.json`; `docs/reference/results-keys.md` describes the fields.
#[derive(Debug, Clone, Serialize)]
pub struct Diagnosis {
    pub cause: CauseKind,
    /// The violation's name and the cause in words, for `cause` in `results.json`.
    #[serde(skip)]
    pub summary: Cause,
    /// The established cause, if there is one.
    candidates: Vec<Candidate>,
    /// A headline from the whole run, if that is more informative than the counterexample.
    #[serde(skip)]
    pub headline: Option<String>,
    /// What to say instead of the checker's explanation.
    #[serde(skip)]
    pub explanation: Option<String>,
    /// What the user should check first.
    #[serde(skip)]
    pub hint: Option<String>,
    /// What happened to the missed writes, one sentence per fate.
    #[serde(skip)]
    pub(crate) extent: Vec<String>,
    #[serde(skip)]
    pub example: Option<Example>,
    /// The interval in which the failure arose.
    #[serde(skip)]
    pub failure: (Nanos, Nanos),
    /// The nodes involved. Empty stands for all.
    #[serde(skip)]
    pub nodes: BTreeSet<String>,
    /// Faults from before the failure that are still relevant: those with lasting effects, such as operator actions,
    /// and the last fault of each kind that is known to be needed to reproduce the failure.
    #[serde(skip)]
    pub(crate) lasting_faults: Vec<FaultRecord>,
    /// The last restart of each node of the proof, and its file calls just before.
    #[serde(skip)]
    pub restarts: Vec<String>,
    pub fault: Option<BlamedFault>,
    pub files: Vec<DecisiveFile>,
    acknowledged: u64,
    lost: Option<Extent>,
    diverged: Option<Extent>,
    hidden: Option<Extent>,
    undecided: Option<Extent>,
    first_wrong_read: Option<WrongRead>,
    /// What happened to the missed write on each node's disk. It is filled in after the rest of the diagnosis, because
    /// it needs `disks.bin` as well as the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub life: Option<Life>,
}

/// A write with the fate that the headline names, and the operations that show it.
#[derive(Debug, Clone)]
pub struct Example {
    pub write: OpId,
    pub fate: &'static str,
    pub misses: Vec<OpId>,
    /// When the write's decisive miss completed (see `MissedWrite::decisive_miss`). Faults after this time are not
    /// needed to explain the write's fate.
    pub(crate) missed_at: Nanos,
    /// The operations to show instead of the checker's counterexample, if the counterexample is about a different write
    /// or a later read. Otherwise empty.
    pub proof: Vec<OpId>,
}

#[derive(Debug, Clone, Serialize)]
pub struct BlamedFault {
    description: String,
    pub from_ns: u64,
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

/// What the workload calls one write.
fn noun(run: &Observations<'_>) -> &'static str {
    match run.history.header().model.as_deref() {
        Some("bank") => "transfer",
        Some("counter" | "monotonic") => "increment",
        Some("set") => "add",
        Some("queue") => "enqueue",
        Some("list-append" | "rw-register" | "long-fork") => "transaction",
        _ => "write",
    }
}

fn diagnosis(run: &Observations<'_>, main: &Breakage<'_>) -> Diagnosis {
    use Symptom::*;
    let (symptom, scope, real_time) = (main.symptom, &main.scope, run.real_time);
    // A dequeue changes its queue, but is never counted as lost.
    let writes = (run.history.operations()).filter(|it| is_acknowledged_write(it) && it.f() != "dequeue");
    // With other symptoms, writes can look missing although they were applied.
    let is_about_writes = matches!(symptom, Lost | Diverged | Stale | Missing | Watch);
    let extent = |fate| Extent::of(run.with_fate(fate)).filter(|_| is_about_writes);
    let failure = (scope.from, scope.to);
    // Without real-time order, a write and a read that misses it prove nothing.
    let example = example(run, main).filter(|_| real_time);
    let mut operations = run.proof.clone();
    if let Some(example) = &example {
        if !example.proof.is_empty() {
            operations = Vec::from_iter(example.proof.iter().map(|id| run.history.operation(*id)));
        }
        operations.retain(|it| it.invoked_at() <= example.missed_at);
    }
    let missed_at = example.as_ref().map(|it| it.missed_at);
    let mut diagnosis = Diagnosis {
        cause: CauseKind::CannotTell,
        summary: Cause {
            class: main.class.clone(),
            sentence: CauseKind::CannotTell.sentence().to_owned(),
        },
        candidates: Vec::new(),
        headline: None,
        explanation: None,
        hint: None,
        extent: Vec::new(),
        example,
        failure,
        nodes: scope.nodes.clone(),
        lasting_faults: clues::lasting_faults(run.history, run.conduct, run.timeline, &scope.nodes, failure),
        restarts: clues::restarts(run.history, run.timeline, &operations, missed_at),
        fault: None,
        files: Vec::new(),
        acknowledged: writes.count() as u64,
        lost: extent(Fate::Lost),
        diverged: extent(Fate::Diverged),
        hidden: extent(Fate::Hidden),
        undecided: extent(Fate::Undecided),
        first_wrong_read: first_wrong_read(run, is_about_writes),
        life: None,
    };
    diagnosis.describe_writes(symptom, noun(run));
    if let Some(balance) = run.balance.as_ref().filter(|_| symptom != Isolation) {
        diagnosis.describe_balance(balance, noun(run));
    }
    if run.rollback.is_some() && diagnosis.example.is_none() && matches!(symptom, Stale | Missing | Other) {
        diagnosis.headline = Some("A read saw a write that was rolled back".to_owned());
        diagnosis.explanation.clone_from(&run.rollback);
    }
    diagnosis.add_hint(main, clues::truncation(run.history, run.timeline, &run.proof));
    diagnosis
}

fn example(run: &Observations<'_>, main: &Breakage<'_>) -> Option<Example> {
    let (fate, word) = match main.symptom {
        Symptom::Lost => (Fate::Lost, "lost"),
        Symptom::Diverged => (Fate::Diverged, "only some nodes kept it"),
        Symptom::Stale => (Fate::Hidden, "acknowledged"),
        Symptom::Missing => (Fate::Undecided, "acknowledged"),
        _ => return None,
    };
    let ids = |list: &[Operation<'_>]| BTreeSet::from_iter(list.iter().map(|it| it.id()));
    let (proof, writes) = (ids(&run.proof), ids(&main.scope.writes));
    let is_in_proof =
        |it: &MissedWrite<'_>| proof.contains(&it.write.id()) && !proof.is_disjoint(&ids(&it.misses));
    let is_proved =
        |it: &MissedWrite<'_>| ids(&[it.write, it.earliest_miss, it.decisive_miss]).is_subset(&proof);
    let fits =
        |it: &&MissedWrite<'_>| writes.contains(&it.write.id()) || writes.is_empty() && is_in_proof(it);
    // Of the writes to a register that one read missed, the last is the one that it should have returned.
    let is_overwritten = |it: &MissedWrite<'_>| {
        matches!(it.write.f(), "set" | "write" | "put" | "cas" | "delete")
            && run.with_fate(fate).filter(fits).any(|later| {
                later.write.key() == it.write.key()
                    && later.decisive_miss.id() == it.decisive_miss.id()
                    && Some(later.write.invoked_at()) > it.write.completed_at()
            })
    };
    let fitting = || run.with_fate(fate).filter(fits);
    let first = fitting().map(|it| it.decisive_miss.completed_at()).min()?;
    let missed = fitting()
        .filter(|it| it.decisive_miss.completed_at() == first)
        .min_by_key(|it| (is_overwritten(it), !is_proved(it)))?;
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

fn first_wrong_read(run: &Observations<'_>, is_about_writes: bool) -> Option<WrongRead> {
    let misses = run.missed.iter().filter(|_| is_about_writes);
    let first = misses
        .map(|missed| missed.misses[0])
        .min_by_key(|read| read.completed_at());
    let read = first.or(run.balance.as_ref().map(|balance| balance.read))?;
    let near = run.history.operations().filter(|write| {
        write.outcome() == Outcome::Info
            && write.key() == read.key()
            && write.invoked_at().0 + NEAR_NS >= read.invoked_at().0
            && Some(write.invoked_at()) < read.completed_at()
            && mutates(*write)
    });
    Some(WrongRead {
        index: read.invoked_index(),
        leader: run
            .timeline
            .leader_at(read.invoked_at())
            .map(|it| it.node.clone()),
        indeterminate: near.map(Operation::invoked_index).collect(),
    })
}

impl Diagnosis {
    pub fn of(failure: &Breakage<'_>) -> Self {
        diagnosis(&failure.run, failure)
    }

    /// Adds what experiments have shown: that the failure needs the `needed` kinds of fault, and the loss of the files
    /// with the pattern `file`. They show a cause only if the failure recurs `without_others`.
    pub fn add_experiments(
        &mut self,
        failure: &Breakage<'_>,
        (needed, file): (&BTreeSet<String>, Option<&str>),
        without_others: bool,
    ) {
        let until = self.example.as_ref().map_or(self.failure.1, |it| it.missed_at);
        let earlier = || (failure.run.conduct.faults.iter()).filter(|it| it.applied && it.from_ns <= until.0);
        let last = |kind: &String| earlier().rfind(|it| fault_kind(&it.family) == kind);
        let faults = Vec::from_iter(needed.iter().filter_map(last).cloned());
        self.fault = faults.iter().max_by_key(|it| it.from_ns).map(|it| BlamedFault {
            description: it.description.clone(),
            from_ns: it.from_ns,
            to_ns: it.to_ns,
        });
        self.lasting_faults.extend(faults);
        if without_others {
            let shown;
            (shown, self.files) = causes::shown(failure, needed, file);
            self.cause = shown.as_ref().map_or(CauseKind::CannotTell, |it| it.cause);
            self.summary.sentence = self.cause.sentence().to_owned();
            self.candidates = Vec::from_iter(shown);
        }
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
    fn add_hint(&mut self, main: &Breakage<'_>, truncation: Option<String>) {
        let advice = "check whether the store accepts an incomplete request";
        self.hint = match truncation {
            Some(fact) if matches!(main.symptom, Symptom::FailedButApplied | Symptom::Garbage) => {
                self.headline =
                    Some("A read seems to have returned a part of an interrupted write".to_owned());
                self.explanation = Some(fact);
                Some(advice.to_owned())
            }
            Some(fact) => Some(format!("{advice}: {fact}")),
            None => (main.signature.what == "failed-write-visible").then(|| {
                "check whether a rule of the system file calls an unknown outcome `fail`".to_owned()
            }),
        };
    }

    fn describe_writes(&mut self, symptom: Symptom, noun: &str) {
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
            (Some(lost), _) if symptom == Symptom::Lost => {
                Some(format!("Lost {} {of_all}", count(lost.count)))
            }
            (_, Some(diverged)) if symptom == Symptom::Diverged => {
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
