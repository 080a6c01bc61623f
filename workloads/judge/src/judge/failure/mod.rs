//! Names the main failure of an invalid run, from all of its operations and faults. The name is part of a signature.
//!
//! `symptom.rs` finds what broke, and `scope.rs` finds the nodes and faults involved.

mod scope;
mod symptom;

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome};
use checker::transactions::AnomalyKind;
use checker::{Anomaly, Counterexample, Verdict};
use ordeal_model::{IncidentKind, Signature};

pub(crate) use self::scope::Scope;
pub use self::symptom::Symptom;
use crate::analysis::balances::{WrongBalance, wrong_balance};
use crate::analysis::consistency::Consistency;
use crate::analysis::fates::{Fate, MissedWrite, missed_writes, proved_divergence};
use crate::analysis::operations::{describe, mutates};
use crate::analysis::timeline::{Harm, Injection};
use crate::analysis::versions::keys;
use crate::analysis::{AnomalyRecord, Conduct, Timeline};

/// What broke in an invalid run, where and when.
pub struct Breakage<'a> {
    pub run: Observations<'a>,
    pub symptom: Symptom,
    pub scope: Scope<'a>,
    /// The violation's name: the checker's, unless the whole run shows it to be something else.
    pub class: String,
    pub signature: Signature,
    /// Other names under which it matches known bugs. Set for a stale read that may really be another anomaly, for
    /// example because no later read shows whether the missed write survived.
    pub may_be: BTreeSet<String>,
}

/// Everything that the name of a failure rests on.
pub struct Observations<'a> {
    pub history: &'a History,
    pub conduct: &'a Conduct,
    pub timeline: &'a Timeline<'a>,
    counterexample: Option<&'a Counterexample>,
    /// The operations that the counterexample needs, by invocation.
    pub proof: Vec<Operation<'a>>,
    findings: Vec<AnomalyRecord>,
    /// Whether the store promises that a read sees every write that was acknowledged before it.
    pub real_time: bool,
    pub missed: Vec<MissedWrite<'a>>,
    pub rollback: Option<String>,
    pub balance: Option<WrongBalance<'a>>,
}

impl<'a> Breakage<'a> {
    /// `None` unless the run is invalid. A workload without a model has no `verdict` of the checker.
    pub fn of(
        history: &'a History,
        verdict: Option<&'a Verdict>,
        conduct: &'a Conduct,
        timeline: &'a Timeline<'a>,
        findings: &[AnomalyRecord],
    ) -> Option<Self> {
        let run = Observations::of(history, verdict, conduct, timeline, findings)?;
        let (symptom, scope) = run.symptom();
        let follows_outage = follows_power_failure(symptom, &scope);
        let class = run.class(symptom, follows_outage);
        // The checker may report a lost write where the run does not prove one. For example, a read may have seen a
        // write that was later rolled back, which shows neither a loss nor a stale read.
        let is_unproven = symptom == Symptom::Missing
            && !follows_outage
            && Signature::new(&class) == Signature::new("lost-write")
            && run.is_about_values();
        Some(Self {
            signature: Signature::new(if is_unproven { "missing-write" } else { &class }),
            may_be: run.alternatives(&class, symptom, follows_outage),
            run,
            symptom,
            scope,
            class,
        })
    }

    /// When the symptom had certainly arisen. If reads can be stale, the first miss of a write does not date its loss.
    pub(crate) fn evident_at(&self) -> Nanos {
        let fate = match self.symptom {
            _ if self.run.with_fate(Fate::Hidden).next().is_none() => return self.scope.to,
            Symptom::Lost => Fate::Lost,
            Symptom::Diverged => Fate::Diverged,
            _ => return self.scope.to,
        };
        let misses = self.run.with_fate(fate).flat_map(|it| &it.misses);
        misses.map(|it| it.invoked_at()).fold(self.scope.to, Nanos::max)
    }
}

/// Whether a power failure came between the last right state and the symptom. If lost writes cluster at the start of
/// some faults, only those count.
fn follows_power_failure(symptom: Symptom, scope: &Scope<'_>) -> bool {
    use Symptom::*;
    let faults = match symptom {
        FailedStart | Crash | Outage | Garbage => &scope.faults[..],
        AppliedTwice | FailedButApplied | Watch | Stale => &[],
        Lost if !scope.tied.is_empty() => &scope.tied,
        _ => &scope.restarts,
    };
    let is_restart =
        |it: &&&Injection| symptom != Lost || scope.restarts.iter().any(|own| own.record == it.record);
    faults
        .iter()
        .filter(is_restart)
        .any(|it| it.harm == Harm::PowerFailure)
}

/// The checker's name for an anomaly.
pub fn anomaly_name(anomaly: Anomaly) -> String {
    let name = serde_json::to_value(anomaly).ok();
    name.as_ref()
        .and_then(|name| name.as_str())
        .unwrap_or("no-order")
        .to_owned()
}

impl<'a> Observations<'a> {
    fn of(
        history: &'a History,
        verdict: Option<&'a Verdict>,
        conduct: &'a Conduct,
        timeline: &'a Timeline<'a>,
        findings: &[AnomalyRecord],
    ) -> Option<Self> {
        let counterexample = match verdict {
            Some(Verdict::Illegal(found)) => Some(&**found),
            _ if findings.is_empty() => return None,
            _ => None,
        };
        let real_time = Consistency::of(history.header()).is_ok_and(|promised| match promised {
            Consistency::Transactions(model) => model.forbids(AnomalyKind::StaleRead),
            promised => promised == Consistency::Linearizable,
        });
        let proof = counterexample.iter().flat_map(|found| &found.operations);
        let proof =
            proof.filter(|operation| !operation.weakened && (operation.id.0 as usize) < history.len());
        let proof: Vec<Operation<'_>> = proof.map(|operation| history.operation(operation.id)).collect();
        let mut run = Self {
            history,
            conduct,
            counterexample,
            findings: findings.to_vec(),
            real_time,
            missed: Vec::new(),
            rollback: None,
            balance: wrong_balance(history, &proof),
            proof,
            timeline,
        };
        // Skip the search for missed writes if the checker accepted the history: it would find none. An eventually
        // consistent register may drop a write in favour of an earlier one.
        if matches!(verdict, Some(Verdict::Illegal(_) | Verdict::Unknown(_)))
            && !run.is_workload("lease")
            && run.is_about_values()
            && (run.is_workload("set") || !Consistency::is_eventual(history.header()))
        {
            run.missed = missed_writes(history, timeline, conduct, real_time);
            if !real_time && run.missed.is_empty() {
                run.missed = proved_divergence(history, timeline, conduct, &run.proof);
            }
            // A system that hides writes may also have hidden this one.
            if real_time && run.with_fate(Fate::Hidden).next().is_none() {
                run.rollback = rollback(history, &run.proof);
            }
        }
        Some(run)
    }

    pub fn with_fate(&self, fate: Fate) -> impl Iterator<Item = &MissedWrite<'a>> + Clone {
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
        !(self.history.header().model.as_deref()).is_some_and(ordeal_model::is_checked_at_the_end)
    }

    /// Returns the names of the other anomalies that a stale read may really be. Known-bug signatures written with
    /// earlier releases use these names for the same finding, and must still match it.
    fn alternatives(&self, class: &str, symptom: Symptom, follows_outage: bool) -> BTreeSet<String> {
        let is_missing = symptom == Symptom::Missing;
        let mut misses = self.missed.iter().flat_map(|it| &it.misses);
        let may_be_lost = self.missed.iter().any(|it| it.is_suspect) || is_missing && follows_outage;
        let may_diverge = misses.any(|it| it.invoked_at().0 >= self.conduct.load_end_ns)
            || is_missing && !self.conduct.replicas.is_empty();
        let names = [
            (is_missing && class == "stale-read", "missing-write"),
            (class == "wrong-cas", "stale-read"),
            (may_be_lost || class == "wrong-cas", "lost-write"),
            (may_diverge, "divergence"),
        ];
        let is_stale = is_missing || symptom == Symptom::Stale;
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

    fn class(&self, symptom: Symptom, follows_outage: bool) -> String {
        let Some(found) = self.counterexample else {
            return self.findings[0].kind.clone();
        };
        let is_undecided = self.with_fate(Fate::Undecided).next().is_some();
        let claims_more = matches!(
            found.anomaly,
            Anomaly::LostWrite | Anomaly::ResurrectedValue | Anomaly::Divergence
        );
        let name = match symptom {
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
}

pub fn is_acknowledged_write(operation: &Operation<'_>) -> bool {
    operation.outcome() == Outcome::Ok && mutates(*operation)
}

/// Describes a write that was never acknowledged, that a node returned, and that a read of the `proof` then found gone
/// from that node for good. The read must miss no acknowledged write, or else it may simply be stale.
fn rollback(history: &History, proof: &[Operation<'_>]) -> Option<String> {
    keys(history).iter().find_map(|key| {
        let reads = (key.reads.iter()).filter(|read| proof.iter().any(|it| it.id() == read.operation.id()));
        let returned = BTreeSet::from_iter(reads.clone().flat_map(|read| &read.sources).copied());
        let mut current = reads.filter(|read| !(0..key.writes.len()).any(|place| key.misses(read, place)));
        current.find_map(|later| {
            returned.iter().find_map(|&place| {
                let write = key.writes[place].operation;
                if write.outcome() != Outcome::Info || !key.lacks(later, place) {
                    return None;
                }
                let seen = key.reads.iter().rfind(|it| it.sources.contains(&place))?.operation;
                let is_gone = seen.completed_at() < Some(later.operation.invoked_at());
                (is_gone && seen.node() == later.operation.node()).then(|| {
                    let [write, seen, later] = [write, seen, later.operation].map(describe);
                    format!("{write} was never acknowledged; {seen} returned it, but neither {later} nor any later read did")
                })
            })
        })
    })
}
