//! Parses the claim in a results file.

use std::path::Path;

use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use super::outcome::Fault;
use crate::history::{History, Subhistories, Value};
use crate::model::choose_init;
use crate::model::eventual::Eventual;
use crate::verdict::{Asked, CheckOptions, ModelName, Visibility};

/// Why a file holds no claim.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    /// The file is not valid JSON.
    #[error("invalid JSON: {0}")]
    NoJson(#[from] serde_json::Error),
    /// The file holds several results, and it is unclear which belong to this history.
    #[error(
        "the file has results for several histories, and {found} of them name {file}; extract the line to verify"
    )]
    Several {
        /// Number of results that name the history.
        found: usize,
        /// The history's file name.
        file: String,
    },
    /// A required field is missing or invalid.
    #[error("not the results of a check: {0}")]
    NoResults(&'static str),
}

/// The claims of one results file.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) verdict: ClaimedVerdict,
    /// The property that was checked. Results of older versions omit it.
    pub(super) question: Option<Asked>,
    /// Whether only part of the history was checked.
    pub(super) streamed: bool,
    /// The keys of all violations, if the check was asked to continue after the first.
    pub(super) illegal_keys: Vec<Json>,
    /// The consistency models required of transactions. Older versions record them only in full results.
    pub(super) consistency_models: Option<Json>,
    model: Option<Json>,
    init: Option<Json>,
    operations: Option<Json>,
    subhistories: Option<Json>,
}

/// The verdict and its evidence.
#[derive(Debug)]
pub(super) enum ClaimedVerdict {
    Legal(Json),
    Illegal(Json),
    Unknown,
    /// The result for a property that this version cannot verify.
    Other(Json),
    /// The complete `check --json` output for transactions.
    Anomalies(Json),
}

impl Claim {
    /// Parses results written by `check --json`, or by a run, which nests them under `analysis`. If there are
    /// several, picks the one that names `file`.
    pub(super) fn read(text: &str, file: Option<&str>) -> Result<Claim, ClaimError> {
        let documents = serde_json::Deserializer::from_str(text).into_iter::<Json>();
        let whole = of_file(documents.collect::<Result<Vec<Json>, _>>()?, file)?;
        let results = whole.get("analysis").unwrap_or(&whole);
        let field = |name: &str| results.get(name).filter(|value| !value.is_null()).cloned();
        let valid = field("valid").ok_or(ClaimError::NoResults("\"valid\" is missing"))?;
        let asked = field("question");
        let question = asked.clone().and_then(|name| serde_json::from_value(name).ok());
        let has_proofs = match question {
            Some(Asked::SetFull | Asked::StaleBound) => false,
            Some(Asked::Linearizable | Asked::Sequential | Asked::Transactions) => true,
            None => asked.is_none(),
        };
        let required = |name, problem| field(name).ok_or(ClaimError::NoResults(problem));
        let verdict = match &valid {
            _ if !has_proofs => ClaimedVerdict::Other(asked.unwrap_or_default()),
            Json::String(unknown) if unknown == "unknown" => ClaimedVerdict::Unknown,
            _ if field("anomalies").is_some() => ClaimedVerdict::Anomalies(results.clone()),
            Json::Bool(true) => ClaimedVerdict::Legal(required(
                "witness",
                "\"valid\" is true, but there is no \"witness\"",
            )?),
            Json::Bool(false) => ClaimedVerdict::Illegal(required(
                "counterexample",
                "\"valid\" is false, but there is no \"counterexample\"",
            )?),
            _ => {
                return Err(ClaimError::NoResults(
                    "\"valid\" is neither true, false nor \"unknown\"",
                ));
            }
        };
        let illegal_keys = field("illegal_keys").and_then(|keys| keys.as_array().cloned());
        Ok(Claim {
            verdict,
            question,
            streamed: field("streamed") == Some(Json::Bool(true)),
            illegal_keys: illegal_keys.unwrap_or_default(),
            consistency_models: field("consistency_models"),
            model: field("model"),
            init: results.get("init").cloned(),
            operations: field("operations"),
            subhistories: field("subhistories"),
        })
    }

    /// The rules that were checked, if the results are those of a check of visibility alone. A run names its rule only
    /// in the history's header.
    pub(super) fn visibility(&self, history: &History, model: ModelName) -> Vec<Visibility> {
        let names = self
            .consistency_models
            .as_ref()
            .and_then(Json::as_array)
            .map(Vec::as_slice);
        let names = names
            .or(history.declared("consistency").map(std::slice::from_ref))
            .unwrap_or_default();
        let rules: Option<Vec<Visibility>> = names
            .iter()
            .map(|name| Visibility::named(name.as_str()?))
            .collect();
        let applies =
            |rules: &Vec<Visibility>| model.is_register() || rules.iter().any(|rule| rule.has_sessions());
        rules
            .filter(|rules| self.question == Some(Asked::Transactions) && applies(rules))
            .unwrap_or_default()
    }

    /// The promise that was checked, if the results are about eventual consistency.
    pub(super) fn eventual(&self, history: &History) -> Option<Eventual> {
        let named = self.consistency_models.as_ref().map(|names| &names[0]);
        let name = named.or(history.declared("consistency"))?.as_str()?;
        Eventual::named(name)?
            .ok()
            .filter(|_| self.question == Some(Asked::Transactions))
    }

    /// Returns a fault if the claim's model, question or operation count does not match the history.
    pub(super) fn contradicts(&self, history: &History, model: ModelName) -> Option<Fault> {
        let claimed = self.model.as_ref().and_then(Json::as_str);
        if claimed != Some(model.as_str()) {
            let claimed = claimed.unwrap_or("none");
            let problem = format!(
                "the results use {claimed}, but the history's model is {model}; use --model {claimed} to override"
            );
            return Some(Fault::new("model", problem));
        }
        if let Some(question) = self.question
            && !matches!(model, ModelName::Program | ModelName::UniqueIds)
            && !model.is_broker()
            && self.visibility(history, model).is_empty()
            && self.eventual(history).is_none()
            && (question == Asked::Transactions) != model.is_transactional()
        {
            let problem = format!("{question} does not apply to model {model}");
            return Some(Fault::new("question", problem));
        }
        let all = history.len() as u64;
        let claimed = self.operations.as_ref().and_then(Json::as_u64);
        let fits = match self.streamed {
            true => claimed.is_some_and(|claimed| claimed <= all),
            false => claimed == Some(all),
        };
        if !fits {
            let claimed = self.operations.as_ref().unwrap_or(&Json::Null);
            let problem =
                format!("{claimed}, but the history has {all}; the results may belong to another history");
            return Some(Fault::new("operations", problem));
        }
        None
    }

    /// The initial value to verify with. Where it is a guess, the results may use either nil or 0, unless the history
    /// itself shows which one it was.
    pub(super) fn init(&self, history: &History, options: &CheckOptions, model: ModelName) -> Value {
        let init = choose_init(history, options, model);
        let claims_zero = self.init.as_ref().and_then(Json::as_i64) == Some(0);
        match init.open && claims_zero {
            true => Value::Int(0),
            false => init.value,
        }
    }

    /// Checks that the claim's initial value and number of subhistories match those used for verification.
    pub(super) fn check_settings(&self, init: &Value, subhistories: usize) -> Result<(), Fault> {
        let claimed = self.init.as_ref().unwrap_or(&Json::Null);
        if !same(claimed, &init.to_json()) {
            let problem = format!(
                "{claimed}, but the history's initial value is {init}; use --init {claimed} to override"
            );
            return Err(Fault::new("init", problem));
        }
        let claimed = self.subhistories.as_ref().unwrap_or(&Json::Null);
        if !self.streamed && claimed.as_u64() != Some(subhistories as u64) {
            return Err(Fault::new(
                "subhistories",
                format!("{claimed}, but there are {subhistories}"),
            ));
        }
        Ok(())
    }

    /// Whether the claim records an initial value. `check --json` omits it for transactions.
    pub(super) fn tells_init(&self) -> bool {
        self.init.is_some()
    }
}

/// Selects the results for `file`: the only document, or else the one that matches its path or, failing that,
/// its name.
fn of_file(mut documents: Vec<Json>, file: Option<&str>) -> Result<Json, ClaimError> {
    if documents.len() > 1 {
        let name = |path: &str| Path::new(path).file_name().map(ToOwned::to_owned);
        let file_of = |document: &Json| document["file"].as_str().map(str::to_owned);
        let is_path = |document: &Json| file_of(document).as_deref() == file;
        let is_name = |document: &Json| file_of(document).and_then(|path| name(&path)) == file.and_then(name);
        let file = file.unwrap_or("this one");
        match documents.iter().any(is_path) {
            true => documents.retain(is_path),
            false => documents.retain(is_name),
        }
        if documents.len() != 1 {
            return Err(ClaimError::Several {
                found: documents.len(),
                file: file.to_owned(),
            });
        }
    }
    documents.pop().ok_or(ClaimError::NoResults("the file is empty"))
}

/// Whether two JSON values represent the same history value.
pub(super) fn same(claimed: &Json, truth: &Json) -> bool {
    claimed == truth || Value::from(claimed.clone()) == Value::from(as_read(truth))
}

/// Round-trips a value through JSON text, which may change the last digit of a float.
pub(super) fn as_read(truth: &Json) -> Json {
    serde_json::from_str(&truth.to_string()).unwrap_or_default()
}

/// Maps each key, as written in results, to the index of its subhistory.
pub(super) fn numbers(history: &History, subhistories: &Subhistories) -> FxHashMap<Option<String>, usize> {
    let key = |at: usize| subhistories.key(at).present().map(|key| history.pool.value(key));
    let name = |key: Value| as_read(&key.to_json()).to_string();
    (0..subhistories.len())
        .map(|at| (key(at).map(name), at))
        .collect()
}
