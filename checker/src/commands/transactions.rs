//! Arguments and output of `checker check` for transactional models.

use std::path::Path;
use std::str::FromStr;

use checker::history::{Header, History};
use checker::transactions::{
    AnomalyKind, BankOptions, ConsistencyModel, RegisterOptions, TransactionAnalysis, TransactionOptions,
    Unwritten,
};
use checker::{Analysis, CheckError, CheckOptions, Eventual, ModelName, Visibility};
use clap::Args;
use itertools::Itertools;

use super::limits::in_order;
use super::note;

/// The header's field for the consistency model that a run was checked against.
const RECORDED: &str = "consistency";

#[derive(Clone, Debug, Args)]
#[command(
    next_help_heading = "Transactions (list-append, rw-register, long-fork, bank, watch, monotonic, scan)"
)]
pub(crate) struct Flags {
    /// Comma-separated consistency models to check, by Elle's names: read-committed, snapshot-isolation,
    /// serializable, ... Non-transactional models take linearizable or, on a complete history, sequential or
    /// durable. Registers, rw-register and list-append also take causal, strong-session-read-atomic, read-your-writes,
    /// monotonic-reads, monotonic-writes and writes-follow-reads. Registers and sets also take eventual, or eventual:10s
    /// with the time in which replicas must agree (default 30s).
    /// Default: the one that the run recorded, or else strict-serializable or linearizable.
    #[arg(long, short = 'c', value_name = "MODELS", value_delimiter = ',')]
    consistency_models: Vec<Promise>,
    /// Assume that each key on its own is sequentially consistent.
    #[arg(long)]
    sequential_keys: bool,
    /// Assume that each key on its own is linearizable.
    #[arg(long)]
    linearizable_keys: bool,
    /// How to treat a read of a register value that no transaction wrote: `garbage` (an anomaly) or `outside`
    /// (it existed before the run). Default: garbage for JSON Lines, outside for imported histories.
    #[arg(long, value_name = "garbage|outside", value_parser = unwritten)]
    unwritten: Option<Unwritten>,
    /// The bank's expected total. Default: the header's total-amount, or else the first read's total.
    #[arg(long, value_name = "AMOUNT", value_parser = amount)]
    total_amount: Option<i64>,
    /// Allow bank accounts to fall below zero.
    #[arg(long)]
    allow_negative_balances: bool,
}

/// The anomalies that one name stands for.
type Named = Vec<AnomalyKind>;

// Elle's `--anomalies`, which only `checker check` takes.
#[derive(Debug, Args)]
pub(crate) struct Forbidden {
    /// Comma-separated anomalies to forbid, by Elle's names: G1, G-single, G2, lost-update, ... They add to those of
    /// --consistency-models, which then defaults to read-uncommitted.
    #[arg(
        long,
        short = 'a',
        value_name = "ANOMALIES",
        value_delimiter = ',',
        value_parser = AnomalyKind::named,
        conflicts_with_all = ["stream", "checker"]
    )]
    anomalies: Vec<Named>,
}

impl Forbidden {
    pub(crate) fn kinds(&self) -> Vec<AnomalyKind> {
        self.anomalies.concat()
    }

    /// Like [`Flags::asked_or_recorded`], but if `--anomalies` is given, the consistency model defaults to
    /// read-uncommitted.
    pub(crate) fn asked(&self, flags: &Flags, model: ModelName, header: &Header) -> Result<Asked, String> {
        if self.anomalies.is_empty() {
            return flags.asked_or_recorded(model, header);
        }
        if !matches!(model, ModelName::ListAppend | ModelName::RwRegister) {
            return Err(format!(
                "--anomalies applies to models list-append and rw-register, not to {model}"
            ));
        }
        let mut asked = flags.asked(model)?;
        if let Asked::Visibility(..) = asked {
            return Err(
                "--anomalies cannot be combined with this consistency model; check them separately"
                    .to_owned(),
            );
        }
        if let Asked::Transactions(options) = &mut asked
            && !flags.names_models()
        {
            options.consistency_models = vec![ConsistencyModel::ReadUncommitted];
        }
        Ok(asked)
    }
}

/// A whole amount, which may be written as a decimal.
fn amount(text: &str) -> Result<i64, String> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let amount = whole
        .parse()
        .ok()
        .filter(|_| fraction.bytes().all(|digit| digit == b'0'));
    amount.ok_or_else(|| "expected a whole amount; omit the flag to use the first read's total".to_owned())
}

fn unwritten(word: &str) -> Result<Unwritten, String> {
    word.parse().map_err(|_| "expected garbage or outside".to_owned())
}

/// A consistency model named on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Promise {
    Linearizable,
    Sequential,
    Durable,
    Transactions(ConsistencyModel),
    Sessions(Visibility),
    Eventual(Eventual),
}

impl FromStr for Promise {
    type Err = String;

    fn from_str(name: &str) -> Result<Promise, String> {
        if let Some(promise) = Eventual::named(&name.to_ascii_lowercase()) {
            return promise.map(Promise::Eventual);
        }
        match name.to_ascii_lowercase().as_str() {
            "linearizable" => Ok(Promise::Linearizable),
            "sequential" => Ok(Promise::Sequential),
            "durable" => Ok(Promise::Durable),
            // elle-cli users pass an empty name to check only --anomalies.
            "" => Ok(Promise::Transactions(ConsistencyModel::ReadUncommitted)),
            _ => match Visibility::named(name).filter(|rule| rule.has_sessions()) {
                Some(rule) => Ok(Promise::Sessions(rule)),
                None => name.parse().map(Promise::Transactions),
            },
        }
    }
}

/// The property to check, resolved for the history's model.
pub(crate) enum Asked {
    Linearizable,
    Sequential,
    Durable,
    Eventual(Eventual),
    Transactions(TransactionOptions),
    Visibility(Vec<Visibility>, TransactionOptions),
}

impl Asked {
    /// Whether the requested property depends on the order of operations within each session. Returns false for
    /// properties that require real-time order, because real-time order already implies the order within each session.
    pub(crate) fn uses_sessions(&self) -> bool {
        use ConsistencyModel as M;
        match self {
            Asked::Sequential => true,
            Asked::Visibility(rules, _) => rules.iter().any(|rule| rule.has_sessions()),
            Asked::Transactions(options) => options.consistency_models.iter().any(|model| {
                matches!(
                    model,
                    M::StrongSessionReadUncommitted
                        | M::StrongSessionReadCommitted
                        | M::StrongSessionSnapshotIsolation
                        | M::StrongSessionSerializable
                        | M::Causal
                        | M::Prefix
                )
            }),
            Asked::Linearizable | Asked::Durable | Asked::Eventual(_) => false,
        }
    }

    /// Checks the property. `options` must have the settings for transactions.
    pub(crate) fn check(&self, history: &History, options: &CheckOptions) -> Result<Analysis, CheckError> {
        match self {
            Asked::Sequential => in_order(history, options),
            Asked::Durable => checker::durable(history, options),
            Asked::Eventual(promise) => Ok(checker::check_convergence(history, options, *promise)?.analysis),
            Asked::Visibility(rules, _) => Ok(checker::check_visibility(history, options, rules)?.0),
            Asked::Linearizable | Asked::Transactions(_) => checker::check(history, options),
        }
    }

    /// Copies the settings for transactions into `options`.
    pub(crate) fn fill(&self, options: &mut CheckOptions) {
        if let Asked::Transactions(transactions) | Asked::Visibility(_, transactions) = self {
            options.transactions = transactions.clone();
        }
    }

    /// Fills in `options` for an online check. Fails if the property needs the complete history.
    pub(crate) fn online(self, options: &mut CheckOptions) -> Result<(), String> {
        self.fill(options);
        let name = match self {
            Asked::Linearizable | Asked::Transactions(_) => return Ok(()),
            Asked::Sequential => "sequential consistency",
            Asked::Durable => "durability",
            Asked::Eventual(_) => "eventual consistency",
            Asked::Visibility(rules, _) => rules[0].as_str(),
        };
        Err(format!(
            "{name} needs a complete history; use `checker check` without --stream"
        ))
    }
}

impl Flags {
    /// Whether any of these flags was given.
    pub(crate) fn are_given(&self) -> bool {
        let assumed = self.sequential_keys || self.linearizable_keys || self.unwritten.is_some();
        let bank = self.total_amount.is_some() || self.allow_negative_balances;
        assumed || bank || self.names_models()
    }

    /// Whether a consistency model was asked for by name.
    pub(crate) fn names_models(&self) -> bool {
        !self.consistency_models.is_empty()
    }

    /// Like [`Flags::asked`], but the consistency model defaults to the one recorded in the header.
    pub(crate) fn asked_or_recorded(&self, model: ModelName, header: &Header) -> Result<Asked, String> {
        let default = self.asked(model)?;
        let Some(name) = self.recorded(header) else {
            return Ok(default);
        };
        let promise = name.as_str().filter(|name| !name.is_empty());
        let promise = promise.map_or(Err("expected the name of a model".to_owned()), str::parse);
        let asked = promise.and_then(|promise| {
            let flags = Flags {
                consistency_models: vec![promise],
                ..self.clone()
            };
            flags.asked(model)
        });
        asked
            .map_err(|problem| format!("the header's {RECORDED:?} is {name} (use -c to override): {problem}"))
    }

    /// Says which consistency model is taken from the header, if one is.
    pub(crate) fn note_on_recorded(&self, header: &Header) -> Option<String> {
        let name = self.recorded(header)?.as_str()?;
        Some(format!(
            "checked as {name}, which the run recorded; use -c to override"
        ))
    }

    /// The header's consistency model, unless it is overridden or is the default.
    fn recorded<'a>(&self, header: &'a Header) -> Option<&'a serde_json::Value> {
        let name = header.other.get(RECORDED)?;
        (!self.names_models() && !name.is_null() && *name != "linearizable").then_some(name)
    }

    /// The property to check for this model. Rejects flags that do not apply to it.
    pub(crate) fn asked(&self, model: ModelName) -> Result<Asked, String> {
        let registers = self.sequential_keys || self.linearizable_keys || self.unwritten.is_some();
        if registers && model != ModelName::RwRegister {
            return Err(format!(
                "--sequential-keys, --linearizable-keys and --unwritten apply to model rw-register, not to \
                 {model}"
            ));
        }
        if (self.total_amount.is_some() || self.allow_negative_balances) && model != ModelName::Bank {
            return Err(format!(
                "--total-amount and --allow-negative-balances apply to model bank, not to {model}"
            ));
        }
        if model.is_broker() && self.names_models() {
            return Err(format!(
                "--consistency-models does not apply to model {model}; a queue takes --promise"
            ));
        }
        if self.consistency_models.contains(&Promise::Durable) && model != ModelName::Set {
            return Err(format!("durable applies to model set, not to {model}"));
        }
        if let Some(rules) = self.visibility(model) {
            if self.sequential_keys || self.linearizable_keys {
                return Err(format!(
                    "--sequential-keys and --linearizable-keys do not apply to {}; remove them",
                    rules[0].as_str()
                ));
            }
            let mut options = TransactionOptions::default();
            options.registers.unwritten = self.unwritten;
            Ok(Asked::Visibility(rules, options))
        } else if model.is_transactional() {
            self.options(model).map(Asked::Transactions)
        } else {
            self.order(model)
        }
    }

    /// The requested rules, if there is nothing else to check, and the checker of Elle's models cannot check them.
    fn visibility(&self, model: ModelName) -> Option<Vec<Visibility>> {
        let rules = self.consistency_models.iter().map(|promise| match promise {
            Promise::Sessions(rule) => Some(*rule),
            Promise::Transactions(model) => Visibility::named(model.as_str()),
            _ => None,
        });
        rules.collect::<Option<Vec<_>>>().filter(|rules| {
            rules
                .iter()
                .any(|rule| rule.has_sessions() || model.is_register())
        })
    }

    /// The strongest requested property for a non-transactional model. Each operation counts as one transaction,
    /// so strict serializability means linearizability, and strong session serializability sequential consistency.
    fn order(&self, model: ModelName) -> Result<Asked, String> {
        let mut asked = match self.consistency_models[..] {
            [] => Asked::Linearizable,
            [Promise::Durable] => Asked::Durable,
            [Promise::Eventual(promise)] => return Ok(Asked::Eventual(promise)),
            _ => Asked::Sequential,
        };
        for promise in &self.consistency_models {
            match promise {
                Promise::Linearizable | Promise::Transactions(ConsistencyModel::StrictSerializable) => {
                    asked = Asked::Linearizable;
                }
                Promise::Sequential | Promise::Transactions(ConsistencyModel::StrongSessionSerializable) => {}
                Promise::Durable if self.consistency_models.len() == 1 => {}
                Promise::Eventual(_) => {
                    return Err("eventual cannot be combined with other consistency models".to_owned());
                }
                Promise::Durable => {
                    return Err("durable cannot be combined with other consistency models".to_owned());
                }
                Promise::Sessions(rule) => return Err(not_combined(*rule)),
                Promise::Transactions(other) => {
                    return Err(format!(
                        "{other} applies to transactions, and model {model} has none; use linearizable or \
                         sequential"
                    ));
                }
            }
        }
        Ok(asked)
    }

    fn options(&self, model: ModelName) -> Result<TransactionOptions, String> {
        let models = self.consistency_models.iter().map(|promise| match promise {
            Promise::Transactions(asked) => Ok(*asked),
            Promise::Sessions(rule) => Err(not_combined(*rule)),
            Promise::Eventual(_) => {
                Err("eventual applies to registers and sets, not to transactions".to_owned())
            }
            Promise::Linearizable if model == ModelName::Scan => Ok(ConsistencyModel::StrictSerializable),
            Promise::Sequential if model == ModelName::Scan => {
                Ok(ConsistencyModel::StrongSessionSerializable)
            }
            // Parsing these fails with a message that names the model to use instead.
            Promise::Linearizable => "linearizable".parse(),
            Promise::Sequential => "sequential".parse(),
            Promise::Durable => "durable".parse(),
        });
        let models = models.collect::<Result<Vec<ConsistencyModel>, String>>()?;
        let default = TransactionOptions::default();
        Ok(TransactionOptions {
            consistency_models: if models.is_empty() {
                default.consistency_models
            } else {
                models
            },
            registers: RegisterOptions {
                unwritten: self.unwritten,
                sequential_keys: self.sequential_keys,
                linearizable_keys: self.linearizable_keys,
                ..RegisterOptions::default()
            },
            bank: BankOptions {
                total: self.total_amount,
                allow_negative_balances: self.allow_negative_balances,
            },
            ..default
        })
    }
}

fn not_combined(rule: Visibility) -> String {
    format!(
        "{} cannot be combined with these consistency models; check it separately",
        rule.as_str()
    )
}

/// Prints the anomalies on stderr.
pub(crate) fn explain_anomalies(file: &Path, analysis: &TransactionAnalysis) {
    let mut lines: Vec<String> = analysis.notes.clone();
    lines.extend(analysis.sentence.clone().or_else(|| analysis.unknown.clone()));
    if let Some(worst) = analysis.anomalies.first().filter(|found| found.forbidden) {
        let named = worst.cases[0].transactions.iter();
        lines.extend(named.map(|txn| {
            format!(
                "  T{} = {} (process {}, event {})",
                txn.id, txn.said, txn.process, txn.index
            )
        }));
    }
    if !analysis.anomalies.is_empty() {
        let counts = analysis.anomalies.iter().map(|found| {
            let allowed = if found.forbidden { "" } else { ", allowed" };
            format!("{} ({}{allowed})", found.kind, found.count)
        });
        lines.push(format!("found {}", counts.collect::<Vec<_>>().join(", ")));
        lines.push(format!("therefore not {}", analysis.not.iter().join(", not ")));
    }
    lines.iter().for_each(|line| note(file, line));
}
