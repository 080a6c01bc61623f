//! Command-line arguments for the model names and conventions of Knossos, elle-cli and Maelstrom.

use std::str::FromStr;

use checker::history::{Form, History, Operation, Value};
use checker::{CheckOptions, ModelName, model_of};
use clap::{Args, ValueEnum};

use super::measures::Question;

/// The value of `--model`. It can also name a checker, because other tools call some checkers models.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Model(ModelName),
    UnorderedQueue,
    /// Maelstrom's `lin-kv`, whose keys start missing.
    LinKv,
    Checker(Question),
}

impl FromStr for Choice {
    type Err = String;

    fn from_str(name: &str) -> Result<Choice, String> {
        // Older versions of elle-cli put the library before the model.
        let name = ["knossos-", "elle-", "jepsen-"]
            .iter()
            .find_map(|library| name.strip_prefix(library))
            .unwrap_or(name);
        Ok(match name {
            "unordered-queue" => Choice::UnorderedQueue,
            "lin-kv" => Choice::LinKv,
            "set-full" | "g-set" | "broadcast" => Choice::Checker(Question::SetFull),
            "g-counter" | "pn-counter" => Choice::Checker(Question::PnCounter),
            "unique-ids" => Choice::Checker(Question::UniqueIds),
            "comments" => Choice::Checker(Question::Comments),
            "sequential" => Choice::Checker(Question::Subkeys),
            _ => Choice::Model(name.parse().map_err(|problem| {
                format!("{problem}, unordered-queue, set-full, broadcast, g-counter, pn-counter, comments, sequential")
            })?),
        })
    }
}

impl Choice {
    pub(crate) fn model(self) -> Option<ModelName> {
        match self {
            Choice::Model(model) => Some(model),
            Choice::UnorderedQueue => Some(ModelName::Queue),
            Choice::LinKv => Some(ModelName::Kv),
            Choice::Checker(_) => None,
        }
    }

    /// The model for a check of a history that is still being read.
    pub(crate) fn online(self) -> Result<ModelName, String> {
        match self {
            Choice::Model(model) => Ok(model),
            Choice::LinKv => Ok(ModelName::Kv),
            _ => {
                Err("this --model needs a complete history; use `checker check` without --stream".to_owned())
            }
        }
    }
}

/// The checker that `--model` names, or else the one for a Maelstrom workload that has no model.
pub(crate) fn implied_checker(choice: Option<Choice>, history: &History) -> Option<Question> {
    match choice {
        Some(Choice::Checker(question)) => Some(question),
        None if model_of(history, &CheckOptions::default()).is_err() && history.header().model.is_none() => {
            history.operations().find_map(|operation| match operation.f() {
                "broadcast" => Some(Question::SetFull),
                "generate" => Some(Question::UniqueIds),
                _ => None,
            })
        }
        _ => None,
    }
}

/// Whether a history that names no model is one of Maelstrom's eventually consistent counters.
pub(crate) fn is_eventual_counter(history: &History) -> bool {
    history.header().model.is_none()
        && history.operations().any(Operation::is_marked_final)
        && model_of(history, &CheckOptions::default()).ok() == Some(ModelName::Counter)
}

/// Which event of a write holds the stored value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum WrittenValue {
    /// The invocation; the completion may hold any response, such as "OK".
    Invoke,
    /// The completion, as in Knossos.
    Ok,
}

/// Rules that Knossos and elle-cli have, and that this checker applies only on request.
#[derive(Debug, Args)]
pub(crate) struct Conventions {
    /// Treat a register read of nil as having observed nothing, as Knossos does. This hides lost writes.
    #[arg(long)]
    ignore_nil_reads: bool,
    /// Which event of a register write has the value that was stored. Default: invoke.
    #[arg(long, value_enum, value_name = "EVENT")]
    written_value: Option<WrittenValue>,
    /// With long-fork: refuse a read of another number of keys. Groups are inferred without it.
    #[arg(long, value_name = "N")]
    group_size: Option<usize>,
}

impl Conventions {
    /// Rewrites the history by the chosen rules. Refuses a rule that does not apply, and a history whose verdict
    /// depends on a rule that was not chosen.
    pub(crate) fn apply(&self, mut history: History, options: &CheckOptions) -> Result<History, String> {
        if let Some(size) = self.group_size {
            refuse_other_groups(&history, options, size)?;
        }
        let imported = history.dialect() != Form::Ordeal && history.header().model.is_none();
        if !imported && !self.ignore_nil_reads && self.written_value.is_none() {
            return Ok(history);
        }
        let model = model_of(&history, options).ok();
        let registers = model.is_some_and(ModelName::is_register);
        match self.written_value {
            Some(_) if !registers => return Err("--written-value applies only to registers".to_owned()),
            Some(WrittenValue::Ok) => history = history.with_completed_writes(),
            None if imported && registers => refuse_ambiguous_write(&history, options)?,
            Some(WrittenValue::Invoke) | None => {}
        }
        match self.ignore_nil_reads {
            true if registers || model == Some(ModelName::MultiRegister) => Ok(history.without_nil_reads()),
            true => Err("--ignore-nil-reads applies only to registers and multi-register".to_owned()),
            false => Ok(history),
        }
    }
}

fn refuse_other_groups(history: &History, options: &CheckOptions, size: usize) -> Result<(), String> {
    if model_of(history, options).ok() != Some(ModelName::LongFork) {
        return Err("--group-size applies only to model long-fork".to_owned());
    }
    let is_read = |step: &&Value| step.as_list().and_then(|step| step.first()?.as_str()) == Some("r");
    history.operations().try_for_each(|operation| {
        let input = operation.input();
        match input.as_list().unwrap_or_default().iter().filter(is_read).count() {
            keys if keys == 0 || keys == size => Ok(()),
            keys => Err(format!(
                "line {} reads {keys} keys, but --group-size is {size}",
                operation.line()
            )),
        }
    })
}

fn refuse_ambiguous_write(history: &History, options: &CheckOptions) -> Result<(), String> {
    let initial = options.init.clone().unwrap_or(Value::Int(0));
    match history.ambiguous_write(&[initial]) {
        None => Ok(()),
        Some(write) => Err(format!(
            "the write on line {} was invoked with {} but completed with {}, which was then read; use \
             --written-value ok if that is the stored value (Knossos's rule), or else --written-value invoke",
            write.line(),
            write.input().json_text(),
            write.output().json_text(),
        )),
    }
}
