//! The consistency model that a run is checked against.

use anyhow::{Context, Result, anyhow, bail};
use checker::broker::QueuePromise;
use checker::history::{Header, History};
use checker::transactions::{AnomalyKind, ConsistencyModel};
use checker::{Analysis, CheckOptions, Eventual, ModelName, Visibility, check_convergence, check_visibility};
use ordeal_model::{ProgramCommand, WRITE_ONCE, is_checked_at_the_end};

use super::Conduct;

/// The field of a history's header that names the model. Without it, the model is the default.
pub const HEADER_FIELD: &str = "consistency";

/// What the system under test promises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consistency {
    /// Linearizable; for transactions, strict serializable.
    Linearizable,
    /// One order of all operations that keeps each client's own order.
    Sequential,
    /// Every acknowledged write survives, whatever reads saw meanwhile.
    Durable,
    /// One of Elle's models for transactions.
    Transactions(ConsistencyModel),
    /// Causal consistency or a session guarantee.
    Sessions(Visibility),
    /// The replicas agree some time after the last write and fault.
    Eventual(Eventual),
    /// How a broker's queue delivers its messages.
    Queue(QueuePromise),
}

impl Consistency {
    /// The model of this name, or the default.
    pub fn named(name: Option<&str>) -> Result<Self> {
        if let Some(rule) = name
            .and_then(Visibility::named)
            .filter(|rule| rule.has_sessions())
        {
            return Ok(Self::Sessions(rule));
        }
        if let Some(promise) = name.and_then(Eventual::named) {
            return promise.map(Self::Eventual).map_err(anyhow::Error::msg);
        }
        Ok(match name {
            None | Some("linearizable") => Self::Linearizable,
            Some("sequential") => Self::Sequential,
            Some("durable") => Self::Durable,
            Some(name) if name.contains("-once") => Self::Queue(name.parse().map_err(anyhow::Error::msg)?),
            Some(name) => Self::Transactions(name.parse().map_err(|_| {
                let names: Vec<&str> = ConsistencyModel::ALL.iter().map(|model| model.as_str()).collect();
                anyhow!(
                    "unknown consistency model `{name}`; use linearizable, sequential, eventual or durable; one of {}; or for \
                     transactions one of: {}", Visibility::OF_SESSIONS.map(Visibility::as_str).join(", "), names.join(", ")
                )
            })?),
        })
    }

    /// The model that a history was recorded for.
    pub fn of(header: &Header) -> Result<Self> {
        let name = header
            .other
            .get(HEADER_FIELD)
            .map(|name| name.as_str().context("it is not a string"));
        (name.transpose().and_then(Self::named)).context("`consistency` in the history's header")
    }

    /// Whether the model lets even the final reads miss an acknowledged write.
    pub fn allows_stale_final_reads(self) -> bool {
        match self {
            Self::Transactions(model) => !model.forbids(AnomalyKind::StaleRead),
            Self::Sequential | Self::Sessions(_) => true,
            Self::Linearizable | Self::Durable | Self::Eventual(_) | Self::Queue(_) => false,
        }
    }

    /// Whether `name` names causal consistency or a session guarantee.
    pub fn has_sessions(name: Option<&str>) -> bool {
        matches!(Self::named(name), Ok(Self::Sessions(_)))
    }

    /// Whether a history was recorded for eventual consistency.
    pub fn is_eventual(header: &Header) -> bool {
        matches!(Self::of(header), Ok(Self::Eventual(_)))
    }

    /// Fails unless the workload `name`, whose data model is `model`, can be checked against this consistency model.
    pub fn require_fit(self, name: &str, model: &str) -> Result<()> {
        let transactional = model.parse().is_ok_and(ModelName::is_transactional);
        match self {
            Self::Queue(promise) if !model.parse().is_ok_and(ModelName::is_broker) => {
                bail!(
                    "{promise} is the promise of a queue, and the {name} workload has none; use --workload broker"
                )
            }
            Self::Sequential if is_checked_at_the_end(model) => {
                bail!(
                    "the {name} workload has rules of its own, and cannot be checked for sequential consistency"
                )
            }
            Self::Sequential if transactional => bail!(
                "the {name} workload runs transactions, which cannot be checked for sequential consistency; use \
                 --consistency strong-session-serializable"
            ),
            Self::Transactions(promised) if !transactional => bail!(
                "{} is a model for transactions, and the {name} workload has none; use --workload list-append",
                promised.as_str()
            ),
            // Under a model that allows wrong totals, the checker would call every bank history valid.
            Self::Transactions(promised) if model == "bank" && !promised.forbids(AnomalyKind::WrongTotal) => {
                bail!(
                    "the bank workload cannot show a violation of {}; use --workload list-append, or --consistency \
                 snapshot-isolation or stronger",
                    promised.as_str()
                )
            }
            Self::Transactions(promised)
                if model == "scan"
                    && promised != ConsistencyModel::ReadCommitted
                    && !promised.implies(ConsistencyModel::SnapshotIsolation) =>
            {
                bail!(
                    "the scan workload cannot decide {promised}; use read-committed, or snapshot-isolation or stronger"
                )
            }
            Self::Sessions(rule)
                if !matches!(name, "register" | "cas-register" | "list-append" | "rw-register") =>
            {
                bail!(
                    "{} needs reads that identify their writes; use --workload register, cas-register, rw-register or list-append",
                    rule.as_str()
                )
            }
            Self::Eventual(_) if !matches!(name, "register" | "cas-register" | "set") => {
                bail!(
                    "eventual consistency has no rules for the {name} workload; use --workload register, cas-register or set"
                )
            }
            Self::Durable if model != "set" && name != WRITE_ONCE.name => {
                bail!(
                    "the {name} workload overwrites its values, so it cannot check durability; use --workload write-once, or set if the store can append"
                )
            }
            _ => Ok(()),
        }
    }

    /// Whether the online checker can follow a history under this model.
    pub fn is_checked_online(self) -> bool {
        matches!(self, Self::Linearizable | Self::Transactions(_))
    }

    /// `options`, with the model for transactions set.
    pub fn options(self, mut options: CheckOptions) -> CheckOptions {
        if let Self::Transactions(model) = self {
            options.transactions.consistency_models = vec![model];
        }
        options
    }
}

/// Whether a history that was invalid satisfies this consistency model or `program`, which may have changed since.
pub fn accepts_now(
    history: &History,
    name: Option<&str>,
    program: Option<&ProgramCommand>,
    limit: std::time::Duration,
) -> bool {
    let mut header = history.header().clone();
    match (name, Consistency::named(name)) {
        (_, Ok(Consistency::Queue(promise))) => header
            .other
            .insert(QueuePromise::HEADER_FIELD.to_owned(), promise.to_string().into()),
        (Some(name), _) => header.other.insert(HEADER_FIELD.to_owned(), name.into()),
        (None, _) => None,
    };
    let options = CheckOptions {
        time_limit: Some(limit),
        ..CheckOptions::default()
    };
    let is_valid = |it: History| {
        check(&it, &options, program).is_ok_and(|it| matches!(it.verdict, checker::Verdict::Linearizable(_)))
    };
    (program.is_some() || header.other != history.header().other)
        && History::from_events(header, history.events()).is_ok_and(is_valid)
}

/// Checks a run's history against the model in its header, or with the `program` of a user's own workload.
pub(crate) fn check(
    history: &History,
    options: &CheckOptions,
    program: Option<&ProgramCommand>,
) -> Result<Analysis> {
    if let Some(command) = program {
        let analysis = command
            .start()
            .and_then(|mut program| program.check(history, options));
        return analysis.context("no verdict");
    }
    let consistency = Consistency::of(history.header())?;
    let options = consistency.options(options.clone());
    let analysis = match consistency {
        Consistency::Sequential => checker::sequential(history, &options)?,
        Consistency::Sessions(rule) => check_visibility(history, &options, &[rule])?.0,
        Consistency::Eventual(promise) => check_convergence(history, &options, promise)?.analysis,
        Consistency::Durable => checker::durable(history, &options)?,
        Consistency::Linearizable | Consistency::Transactions(_) | Consistency::Queue(_) => {
            // Prefer a counterexample on the key that the online checker reported.
            let reported = Conduct::of(history).violated.and_then(|violated| violated.key());
            checker::check_key_first(history, &options, reported.as_ref())?
        }
    };
    if matches!(analysis.verdict, checker::Verdict::Illegal(_)) {
        let proof = checker::verify(
            &serde_json::to_string(&analysis)?,
            history,
            &options,
            checker::Required::Any,
        );
        if let Ok(checker::Proof::Wrong(fault)) = proof {
            anyhow::bail!(
                "Ordeal's verifier rejects the checker's counterexample ({fault}). This is a bug in Ordeal, not in the store: please report it with the history"
            );
        }
    }
    Ok(analysis)
}

#[cfg(test)]
mod tests {
    use checker::Verdict;
    use serde_json::{Value as Json, json};

    use super::*;

    /// Checks a history of operations that do not overlap, each given as (process, function, argument, result). Process
    /// 9 stands for the nemesis, whose event ends the load.
    fn checked(model: &str, consistency: &str, operations: &[(u64, &str, Json, Json)]) -> Result<Analysis> {
        let mut lines = vec![json!({"ordeal": 1, "model": model, "consistency": consistency})];
        for (process, f, input, output) in operations {
            let events = match process {
                9 => vec![json!({"process": "nemesis", "type": "info", "f": f, "value": input})],
                _ => [("invoke", input), ("ok", output)]
                    .map(|(kind, value)| json!({"process": process, "type": kind, "f": f, "value": value}))
                    .into(),
            };
            for mut event in events {
                event["index"] = json!(lines.len() - 1);
                event["time"] = json!(lines.len());
                lines.push(event);
            }
        }
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        check(
            &History::read(text.as_bytes(), None, &Default::default())?,
            &CheckOptions::default(),
            None,
        )
    }

    fn is_valid(model: &str, consistency: &str, operations: &[(u64, &str, Json, Json)]) -> bool {
        match checked(model, consistency, operations).expect("checked").verdict {
            Verdict::Linearizable(_) => true,
            Verdict::Illegal(_) => false,
            Verdict::Unknown(limit) => panic!("{limit}"),
        }
    }

    #[test]
    fn a_stale_read_is_sequential_unless_the_writer_makes_it() {
        let stale = |reader| {
            [
                (0, "set", json!(1), json!(1)),
                (reader, "get", Json::Null, Json::Null),
            ]
        };
        assert!(!is_valid("register", "linearizable", &stale(1)));
        assert!(is_valid("register", "sequential", &stale(1)));
        assert!(!is_valid("register", "sequential", &stale(0)));
        assert!(is_valid("register", "causal", &stale(1)));
        assert!(!is_valid("register", "causal", &stale(0)));
    }

    #[test]
    fn write_skew_is_allowed_by_snapshot_isolation_only() {
        let txn = |process, read, write| {
            let steps = |seen| json!([["r", read, seen], ["append", write, 1]]);
            (process, "txn", steps(Json::Null), steps(json!([])))
        };
        let end = (
            2,
            "txn",
            json!([["r", 1, null], ["r", 2, null]]),
            json!([["r", 1, [1]], ["r", 2, [1]]]),
        );
        let skew = [txn(0, 1, 2), txn(1, 2, 1), end];
        assert!(is_valid("list-append", "snapshot-isolation", &skew));
        assert!(!is_valid("list-append", "serializable", &skew));
    }

    #[test]
    fn durability_ignores_stale_reads_and_lagging_nodes_but_not_a_loss() {
        let run = |last: Json| {
            [
                (0, "add", json!(1), json!(1)),
                (0, "read", Json::Null, json!([])),
                (0, "add", json!(2), json!(2)),
                (0, "read", Json::Null, json!([1, 2])),
                (9, "load-over", json!({"event": "load-over"}), Json::Null),
                (1, "read", Json::Null, json!([])),
                (2, "read", Json::Null, last),
            ]
        };
        assert!(!is_valid("set", "linearizable", &run(json!([1, 2]))));
        assert!(is_valid("set", "durable", &run(json!([1, 2]))));
        let Verdict::Illegal(found) = checked("set", "durable", &run(json!([1])))
            .expect("checked")
            .verdict
        else {
            panic!("2 was lost");
        };
        let mut reads = found.operations.iter().filter(|operation| operation.f == "read");
        assert!(reads.all(|read| read.process.0 == 2), "{}", found.sentence);
    }

    #[test]
    fn a_model_that_is_unknown_or_does_not_fit_is_refused() {
        let error = checked("set", "weak", &[]).expect_err("unknown");
        assert!(
            format!("{error:#}").contains("use linearizable, sequential, eventual or durable"),
            "{error:#}"
        );
        for (name, model, advice) in [
            ("durable", "kv", "--workload write-once"),
            ("eventual", "queue", "--workload register"),
            ("causal", "set", "--workload register"),
            ("serializable", "kv", "--workload list-append"),
            ("sequential", "bank", "strong-session-serializable"),
            ("read-committed", "bank", "cannot show a violation"),
        ] {
            let refused = Consistency::named(Some(name)).and_then(|it| it.require_fit("this", model));
            assert!(refused.expect_err(name).to_string().contains(advice), "{name}");
        }
    }
}
