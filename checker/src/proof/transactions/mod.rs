//! Verifies results about transactions: anomalies by their cases, a valid verdict by its order.
//!
//! This module does not use the dependency graph or its search. It parses the history again into plain values
//! ([`facts`]), and then:
//!
//! - derives each edge of a cycle from the two transactions that it joins ([`edges`]);
//! - checks other anomalies against the named transactions ([`cases`], [`plain`], [`balances`], [`watch`],
//!   [`monotonic`]);
//! - replays an order of transactions ([`serial`]) or of snapshots and commits ([`snapshots`]);
//! - tries every order of the named transactions if the claim is that none exists ([`orders`]);
//! - checks which writes each read must see ([`visibility`]).
//!
//! It shares with the checker the table of consistency models and the reader that rejects malformed
//! histories. The explanations in the results are not verified.

mod balances;
mod cases;
mod edges;
mod facts;
mod monotonic;
mod orders;
mod plain;
mod scan;
mod serial;
mod snapshots;
mod visibility;
mod watch;

use std::cell::OnceCell;

use itertools::Itertools;
use serde_json::Value as Json;

use super::claim::{Claim, ClaimedVerdict};
use super::counterexample::check_ending;
use super::outcome::{Fault, Proof, UNKNOWN};
use super::witness::operations;
use crate::history::{History, HistoryError, Outcome};
use crate::model::scan::as_registers;
use crate::model::{CheckError, as_transactions};
use crate::sort::ColdSort;
use crate::verdict::{
    AnomalyKind, Asked, CheckOptions, ConsistencyModel, Evidence, ModelName, OwnAppends, TransactionOptions,
    Visibility, boundary,
};
use cases::ClaimedCase;
use facts::Facts;
use monotonic::Numbers;
use watch::Streams;

/// `validate` rejects malformed histories as the checker does. It can only turn the outcome into an error.
pub(super) fn verify(
    claim: &Claim,
    history: &History,
    model: ModelName,
    options: &CheckOptions,
    validate: fn(&History, ModelName, &TransactionOptions) -> Result<(), HistoryError>,
) -> Result<Proof, CheckError> {
    if claim.tells_init()
        && let Err(fault) = claim.check_settings(&options.init_of(history), 1)
    {
        return Ok(fault.into());
    }
    let mut options = options.transactions_of(history);
    if options.consistency_models.is_empty() {
        match claimed_models(claim) {
            Ok(models) => options.consistency_models = models,
            Err(fault) => return Ok(fault.into()),
        }
    }
    let asked = serde_json::to_value(&options.consistency_models).unwrap_or_default();
    let claimed = match (&claim.consistency_models, &claim.verdict) {
        (Some(claimed), _) => claimed,
        (None, ClaimedVerdict::Anomalies(_)) => &Json::Null,
        (None, _) => &asked,
    };
    if *claimed != asked && !matches!(claim.verdict, ClaimedVerdict::Unknown) {
        let problem = format!("{claimed}, but {asked} was requested; change --consistency-models to match");
        return Ok(Fault::new("consistency_models", problem).into());
    }
    if model == ModelName::Scan {
        let proof = scan::verify(&claim.verdict, history, &options.consistency_models)?;
        let (ClaimedVerdict::Illegal(found), Proof::Wrong(_) | Proof::Undecided(_)) =
            (&claim.verdict, &proof)
        else {
            return Ok(proof);
        };
        let (registers, options) = as_registers(history, &options)?;
        let question = Question::new(&registers, ModelName::RwRegister, &options);
        return Ok(question.counterexample(found, history).unwrap_or(proof));
    }
    // Report a malformed history as an error in the input, not as a wrong proof.
    validate(history, model, &options)?;
    options.anomalies = match named_anomalies(claim) {
        Ok(anomalies) => anomalies,
        Err(fault) => return Ok(fault.into()),
    };
    let question = Question::new(history, model, &options);
    Ok(question.shown(&claim.verdict).unwrap_or_else(Proof::from))
}

/// Verifies the results of a check against `rules`. See [`verify`] for `validate`.
pub(super) fn verify_visibility(
    claim: &Claim,
    history: &History,
    model: ModelName,
    options: &CheckOptions,
    rules: &[Visibility],
    validate: fn(&History, ModelName, &TransactionOptions) -> Result<(), HistoryError>,
) -> Result<Proof, CheckError> {
    let (steps, model, mut options) = as_transactions(history, options, model)?;
    options.consistency_models = rules.iter().map(|rule| rule.base()).collect();
    validate(&steps, model, &options)?;
    let question = Question::new(&steps, model, &options);
    let proof = claim
        .check_settings(&options.registers.init_of(history), 1)
        .and_then(|()| match &claim.verdict {
            ClaimedVerdict::Legal(witness) => {
                let (facts, mut is_complete) = (question.facts()?, true);
                for (at, &rule) in rules.iter().enumerate() {
                    let place = format!("witness.orders[{at}].order");
                    let order = operations(&witness["orders"][at]["order"], &place, history)?;
                    is_complete &= visibility::replay(facts, &order, rule, false, &place)?;
                }
                Ok(by_commit_order(
                    is_complete,
                    &Vec::from_iter(rules.iter().map(|rule| rule.as_str())).join(", "),
                ))
            }
            ClaimedVerdict::Illegal(found) => question.violation(found, history, rules),
            _ => Ok(Proof::Undecided(UNKNOWN.to_owned())),
        });
    Ok(proof.unwrap_or_else(Proof::from))
}

fn by_commit_order(is_complete: bool, models: &str) -> Proof {
    match is_complete {
        true => holds(format!(
            "valid: a commit order explains every read under {models}"
        )),
        false => Proof::Undecided(
            "search limit reached: too many reads are far behind the commit order".to_owned(),
        ),
    }
}

fn holds(shown: String) -> Proof {
    Proof::holds(Asked::Transactions, shown)
}

/// The consistency models that the results name, or a run's defaults if they name none.
fn claimed_models(claim: &Claim) -> Result<Vec<ConsistencyModel>, Fault> {
    let place = "consistency_models";
    let names = match (&claim.consistency_models, &claim.verdict) {
        (None, ClaimedVerdict::Anomalies(_)) => None,
        (None, _) => return Ok(TransactionOptions::default().consistency_models),
        (Some(names), _) => names.as_array().filter(|names| !names.is_empty()),
    };
    let names = names.ok_or_else(|| Fault::new(place, "are missing"))?;
    let model = |name: &Json| {
        let name = name.as_str().unwrap_or_default();
        let known = name.parse::<ConsistencyModel>();
        known.map_err(|problem| Fault::new(place, problem))
    };
    names.iter().map(model).collect()
}

/// The anomalies that the results forbid by name.
fn named_anomalies(claim: &Claim) -> Result<Vec<AnomalyKind>, Fault> {
    let place = "forbidden_anomalies";
    let ClaimedVerdict::Anomalies(results) = &claim.verdict else {
        return Ok(Vec::new());
    };
    let names = results[place].as_array().into_iter().flatten();
    let kinds = names.map(|name| facts::kind(name.as_str()?));
    let kinds: Option<Vec<AnomalyKind>> = kinds.collect();
    kinds.ok_or_else(|| Fault::new(place, "names an unknown anomaly"))
}

struct Question<'a> {
    history: &'a History,
    model: ModelName,
    options: &'a TransactionOptions,
    /// The history is parsed once for all cases: as it is, and without each transaction's reads of its own appends.
    facts: OnceCell<Result<Facts<'a>, Fault>>,
    without_own_appends: OnceCell<Result<Facts<'a>, Fault>>,
}

impl<'a> Question<'a> {
    fn new(history: &'a History, model: ModelName, options: &'a TransactionOptions) -> Self {
        Self {
            history,
            model,
            options,
            facts: OnceCell::new(),
            without_own_appends: OnceCell::new(),
        }
    }

    fn shown(&self, verdict: &ClaimedVerdict) -> Result<Proof, Fault> {
        match verdict {
            ClaimedVerdict::Anomalies(results) => self.results(results),
            ClaimedVerdict::Legal(witness) => self.legal(witness["orders"].get(0)),
            ClaimedVerdict::Illegal(found) => self.counterexample(found, self.history),
            ClaimedVerdict::Unknown | ClaimedVerdict::Other(_) => Ok(Proof::Undecided(UNKNOWN.to_owned())),
        }
    }

    /// Verifies the counterexample `found`. `recorded` is the original history, before any rewriting.
    fn counterexample(&self, found: &Json, recorded: &History) -> Result<Proof, Fault> {
        let name = found["anomaly"].as_str().unwrap_or_default();
        let kind = self.kind("counterexample.anomaly", name)?;
        if !self.forbidden(kind) {
            let problem = format!("{kind} is allowed by the requested consistency models");
            return Err(Fault::new("counterexample.anomaly", problem));
        }
        let claimed = ClaimedCase::read(found, kind, "counterexample", "operations", recorded)?;
        self.case(&claimed)?;
        check_ending(found, recorded, &claimed.named)?;
        Ok(self.illegal(kind, 1))
    }

    /// Verifies a counterexample to one of `rules`. `recorded` is the history before it was rewritten as transactions.
    fn violation(&self, found: &Json, recorded: &History, rules: &[Visibility]) -> Result<Proof, Fault> {
        let name = found["anomaly"].as_str().unwrap_or_default();
        let may_diverge = rules.iter().all(|rule| rule.is_per_key());
        let kind = facts::kind(name).filter(|&kind| {
            self.options.forbids(kind) && !(may_diverge && kind == AnomalyKind::IncompatibleOrder)
        });
        let claimed = ClaimedCase::read(
            found,
            kind.unwrap_or(Visibility::KIND),
            "counterexample",
            "operations",
            recorded,
        )?;
        let mut checked = Err(Fault::new(
            "counterexample.anomaly",
            "is allowed by the requested consistency models",
        ));
        if kind.is_some() {
            checked = self.case(&claimed);
        }
        for requested in rules {
            for &rule in requested.simpler().iter().chain([requested]) {
                if checked.is_err() && serde_json::json!(rule.violation().0) == name {
                    checked = visibility::check(&claimed, self.facts()?, rule, requested.is_per_key());
                }
            }
        }
        checked.map(|()| {
            holds(format!(
                "invalid: {name}, confirmed by the reads and writes of {} operations",
                claimed.named.len()
            ))
        })
    }

    /// Verifies the commit order of a valid verdict, if the requested models need no more than that.
    fn committed(&self, listed: &Json) -> Result<Proof, Fault> {
        let rule = self
            .visibility()
            .filter(|_| self.options.are_met_by(ConsistencyModel::Prefix));
        let Some(rule) = rule.filter(|rule| rule.is_atomic()) else {
            return self.legal(None);
        };
        let (place, is_prefix) = ("commit_order", self.forbidden(AnomalyKind::LongFork));
        let order = operations(listed, place, self.history)?;
        let is_complete = visibility::replay(self.facts()?, &order, rule, is_prefix, place)?;
        Ok(by_commit_order(is_complete, &self.names()))
    }

    /// Verifies results in the format of `check --json`.
    fn results(&self, results: &Json) -> Result<Proof, Fault> {
        let empty = Vec::new();
        let listed = results["anomalies"].as_array().unwrap_or(&empty);
        let mut kinds: Vec<AnomalyKind> = Vec::new();
        let (mut proven, mut broken) = (0, None);
        for (number, entry) in listed.iter().enumerate() {
            let place = |field: &str| format!("anomalies[{number}].{field}");
            let kind = self.kind(&place("kind"), entry["kind"].as_str().unwrap_or_default())?;
            if entry["forbidden"] != self.forbidden(kind) {
                let problem = format!("is wrong about whether the requested consistency models allow {kind}");
                return Err(Fault::new(place("forbidden"), problem));
            }
            kinds.push(kind);
            let cases = entry["cases"].as_array().filter(|cases| !cases.is_empty());
            let cases = cases.ok_or_else(|| Fault::new(place("cases"), "there are none"))?;
            for (at, case) in cases.iter().enumerate() {
                let here = place(&format!("cases[{at}]"));
                let claimed = ClaimedCase::read(case, kind, &here, "transactions", self.history)?;
                self.case(&claimed)?;
                proven += 1;
                if at == 0 {
                    broken = broken.or(self.simplest_broken(&claimed)?);
                }
            }
        }
        kinds.cold_sort();
        kinds.dedup();
        let (not, also_not) = boundary(&kinds, broken);
        for (field, truth) in [
            ("anomaly_types", serde_json::to_value(&kinds)),
            ("not", serde_json::to_value(&not)),
            ("also_not", serde_json::to_value(&also_not)),
        ] {
            let truth = truth.unwrap_or_default();
            if results[field] != truth {
                let problem = format!("is {}, but these anomalies make it {truth}", results[field]);
                return Err(Fault::new(field, problem));
            }
        }
        let worst = kinds.iter().copied().find(|&kind| self.forbidden(kind));
        match (results["valid"].as_bool(), worst) {
            (Some(false), Some(kind)) => Ok(self.illegal(kind, proven)),
            (Some(false), None) => Err(Fault::new(
                "valid",
                "is false, but no forbidden anomaly is listed",
            )),
            (_, Some(kind)) => Err(Fault::new(
                "valid",
                format!("is not false, but there is a {kind}"),
            )),
            (_, None) if results["commit_order"].is_array() => self.committed(&results["commit_order"]),
            (_, None) => self.legal(results.get("witness")),
        }
    }

    fn case(&self, claimed: &ClaimedCase<'_>) -> Result<(), Fault> {
        match self.model {
            ModelName::Watch => return Streams::of(self.history).check(claimed),
            ModelName::Monotonic => return Numbers::of(self.history).check(claimed),
            ModelName::Bank | ModelName::LongFork => {
                return plain::check(claimed, self.history, self.model, self.options);
            }
            _ => {}
        }
        let facts = self.facts()?;
        if let Some(rule) = self.broken_rule(claimed.kind) {
            return visibility::check(claimed, facts, rule, false);
        }
        match claimed.kind {
            AnomalyKind::LongFork => orders::check(claimed, facts, Evidence::Data, true),
            AnomalyKind::NoSerialOrder(respects) => orders::check(claimed, facts, respects, false),
            AnomalyKind::NoSnapshotOrder(respects) => orders::check(claimed, facts, respects, true),
            AnomalyKind::Cycle(..) | AnomalyKind::IncompatibleOrder | AnomalyKind::G1b
                if self.options.own_appends() == OwnAppends::Pending =>
            {
                let parse = || self.parse().map(Facts::without_own_appends);
                let facts = self.without_own_appends.get_or_init(parse);
                cases::check(claimed, facts.as_ref().map_err(Fault::clone)?)
            }
            _ => cases::check(claimed, facts),
        }
    }

    /// Verifies a valid verdict, by rechecking the model's invariants or by replaying an order of all
    /// transactions.
    fn legal(&self, witness: Option<&Json>) -> Result<Proof, Fault> {
        if self
            .history
            .operations()
            .all(|operation| operation.outcome() != Outcome::Ok)
        {
            return Ok(Proof::Undecided(
                "no operation succeeded, so the history shows nothing".to_owned(),
            ));
        }
        let verified = match self.model {
            ModelName::Bank => Some((plain::bank(self.history, self.options), "reads")),
            ModelName::LongFork => Some((plain::long_fork(self.history), "reads")),
            ModelName::Watch => {
                let streams = Streams::of(self.history);
                match streams
                    .verify()
                    .and_then(|changes| Ok((changes, streams.verify_orders()?)))
                {
                    Ok((_, false)) => {
                        let why =
                            "watches and revisions agree, but there are too many possible orders to search";
                        return Ok(Proof::Undecided(why.to_owned()));
                    }
                    verified => Some((verified.map(|(changes, _)| changes), "changes reported")),
                }
            }
            ModelName::Monotonic => Some((Numbers::of(self.history).verify(), "increments and reads")),
            _ => None,
        };
        if let Some((verified, what)) = verified {
            let count = match verified {
                Ok(count) => count,
                // The recheck assumes the strictest model. The requested models may allow what it found.
                Err((_, problem)) if self.model != ModelName::Bank && !self.is_strict() => {
                    return Ok(Proof::Undecided(format!(
                        "{problem}, which {} may allow; the results claim only that nothing worse was found",
                        self.names()
                    )));
                }
                Err((id, problem)) => return Err(Fault::at(self.history, id, "valid", problem)),
            };
            return Ok(holds(format!(
                "valid: {count} {what}, none of which shows an anomaly"
            )));
        }
        let Some(listed) = witness.map(|it| &it["order"]).filter(|it| it.is_array()) else {
            return Ok(Proof::Undecided(format!(
                "the results contain no order of the transactions; they claim only that no anomaly \
                 forbidden by {} was found",
                self.names(),
            )));
        };
        let order = operations(listed, "witness.order", self.history)?;
        let models = &self.options.consistency_models;
        let snapshots = match witness.and_then(|witness| witness.get("snapshots")) {
            Some(claimed) => claimed
                .as_bool()
                .ok_or_else(|| Fault::new("witness.snapshots", "is neither true nor false"))?,
            None => false,
        };
        // If the results do not say what the order respects, require what the requested models need.
        let respects = match witness.and_then(|witness| witness.get("respects")) {
            Some(claimed) => Evidence::ALL
                .into_iter()
                .find(|evidence| Some(evidence.respected()) == claimed.as_str())
                .ok_or_else(|| Fault::new("witness.respects", "is not one of nothing, process, realtime"))?,
            None => [Evidence::Data, Evidence::Process]
                .into_iter()
                .find(|&evidence| {
                    models
                        .iter()
                        .all(|&model| ConsistencyModel::of_order(evidence, snapshots).implies(model))
                })
                .unwrap_or(Evidence::Realtime),
        };
        let satisfied = ConsistencyModel::of_order(respects, snapshots);
        if let Some(more) = models.iter().find(|&&model| !satisfied.implies(model)) {
            let problem = format!("an order that makes the history {satisfied} does not make it {more}");
            return Err(Fault::new("witness.respects", problem));
        }
        if let Some(kind) = self
            .options
            .anomalies
            .iter()
            .find(|&&kind| !satisfied.forbids(kind))
        {
            let problem = format!("an order that makes the history {satisfied} does not exclude {kind}");
            return Err(Fault::new("witness.respects", problem));
        }
        let facts = self.facts()?;
        let ran = match snapshots {
            true => snapshots::run(facts, &order, respects),
            false => serial::run(facts, &order, respects),
        };
        ran.map_err(|broken| Fault::at(self.history, broken.by, "witness.order", broken.problem))?;
        let shown = match snapshots {
            true => format!("the snapshots and commits of {} transactions", order.len() / 2),
            false => format!("{} transactions in serial order", order.len()),
        };
        Ok(holds(format!(
            "valid: {shown} explain every read, so {satisfied}"
        )))
    }

    fn facts(&self) -> Result<&Facts<'a>, Fault> {
        let facts = self.facts.get_or_init(|| self.parse());
        facts.as_ref().map_err(Fault::clone)
    }

    fn parse(&self) -> Result<Facts<'a>, Fault> {
        Facts::of(self.history, self.model, self.options)
    }

    fn kind(&self, place: &str, name: &str) -> Result<AnomalyKind, Fault> {
        facts::kind(name).ok_or_else(|| Fault::new(place, "is not a known anomaly"))
    }

    fn forbidden(&self, kind: AnomalyKind) -> bool {
        self.options.forbids(kind) || self.broken_rule(kind).is_some()
    }

    fn visibility(&self) -> Option<Visibility> {
        Visibility::required_by(self.model.as_str(), &self.options.consistency_models)
    }

    /// The rule that the cases of `kind` must break, if they are about visibility.
    fn broken_rule(&self, kind: AnomalyKind) -> Option<Visibility> {
        self.visibility().filter(|_| kind == Visibility::KIND)
    }

    /// The simplest rule that a verified case breaks, if it is about visibility.
    fn simplest_broken(&self, claimed: &ClaimedCase<'_>) -> Result<Option<Visibility>, Fault> {
        let Some(rule) = self.broken_rule(claimed.kind) else {
            return Ok(None);
        };
        let (facts, mut simpler) = (self.facts()?, rule.simpler().iter().copied());
        Ok(simpler
            .find(|&simpler| visibility::check(claimed, facts, simpler, false).is_ok())
            .or(Some(rule)))
    }

    fn is_strict(&self) -> bool {
        let models = &self.options.consistency_models;
        models
            .iter()
            .any(|model| model.implies(ConsistencyModel::StrictSerializable))
    }

    fn names(&self) -> String {
        self.options.consistency_models.iter().join(", ")
    }

    fn illegal(&self, kind: AnomalyKind, cases: usize) -> Proof {
        let models = self.options.consistency_models.iter();
        let mut by: Vec<&str> = models
            .filter(|&&model| {
                model.forbids(kind) || self.broken_rule(kind).is_some_and(|rule| rule.holds_under(model))
            })
            .map(|model| model.as_str())
            .collect();
        if by.is_empty() {
            by.push("--anomalies");
        }
        let (by, more) = (
            by.join(" and "),
            match cases {
                1 => String::new(),
                _ => format!(", with {cases} cases in all"),
            },
        );
        holds(format!(
            "invalid: {kind}, which {by} forbids{more}, confirmed by the transactions' reads and writes"
        ))
    }
}
