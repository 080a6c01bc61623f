//! The `checker cut` command.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use checker::cut::Cut as Wanted;
use checker::history::{Nanos, Value};
use clap::Args;

use super::convert::{Form, write};
use super::input::{self, Input};
use super::{complain, limits};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  checker cut --to 30 history.jsonl first.jsonl           the first 30 seconds; open operations become info
  checker cut --from 12.1 --to 12.5 history.jsonl -       around a violation; earlier writes stay as info
  checker cut --key k17 history.jsonl k17.edn             one key, as EDN
  checker cut --process 3 --process 4 history.jsonl -     two processes; other writes stay as info
  checker cut --index 1000..2000 history.jsonl -          by event index")]
pub(crate) struct Cut {
    #[command(flatten)]
    input: Input,
    /// Output file. Default: standard output (-). The file appears only once it is complete.
    #[arg(value_name = "OUTPUT")]
    output: Option<PathBuf>,
    /// Output format. Default: from the output's extension (.jsonl, .edn), or else JSON Lines.
    #[arg(long, value_name = "FORMAT")]
    to_form: Option<Form>,
    /// Keep events from this time in the history on (12.1, 500ms, 1m30s).
    #[arg(long, value_name = "DURATION", value_parser = limits::duration)]
    from: Option<Duration>,
    /// Keep events up to this time in the history.
    #[arg(long, value_name = "DURATION", value_parser = limits::duration)]
    to: Option<Duration>,
    /// Keep this key, given as JSON or as a plain string. May be repeated.
    #[arg(long, value_name = "KEY", value_parser = input::value, allow_hyphen_values = true)]
    key: Vec<Value>,
    /// Keep this process. May be repeated.
    #[arg(long, value_name = "PROCESS")]
    process: Vec<u64>,
    /// Keep the events in this index range, inclusive.
    #[arg(long, value_name = "FIRST..LAST", value_parser = range)]
    index: Option<RangeInclusive<u64>>,
}

fn range(text: &str) -> Result<RangeInclusive<u64>, String> {
    let wanted = || "expected an index range such as 1000..2000".to_owned();
    let (first, last) = text.split_once("..").ok_or_else(wanted)?;
    let number = |digits: &str, otherwise| {
        if digits.is_empty() {
            Ok(otherwise)
        } else {
            digits.parse().map_err(|_| wanted())
        }
    };
    let (first, last) = (number(first, 0)?, number(last.trim_start_matches('='), u64::MAX)?);
    if first > last {
        return Err(wanted());
    }
    Ok(first..=last)
}

impl Cut {
    pub(crate) fn run(&self) -> Result<u8, String> {
        if let (Some(from), Some(to)) = (self.from, self.to)
            && from > to
        {
            return Err("--from is later than --to".to_owned());
        }
        let output = self.output.clone().unwrap_or_else(|| "-".into());
        let history = self.input.open_for(&output)?;
        let keyed = history.operations().any(|operation| operation.key().is_some());
        if !self.key.is_empty() && !keyed {
            return Err(format!(
                "{}: --key does not apply: the operations have no keys",
                self.input.file.display()
            ));
        }
        // A key such as 7 may be a number or a string, depending on the history.
        let known = |key: &Value| history.operations().any(|op| op.key().as_ref() == Some(key));
        let spoken = |key: &Value| {
            let text = Value::from(key.json_text());
            if known(key) || !known(&text) {
                key.clone()
            } else {
                text
            }
        };
        let nanos = |time: Option<Duration>| {
            let nanos = time.map(|time| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
            nanos.map(Nanos)
        };
        let wanted = Wanted {
            from: nanos(self.from),
            to: nanos(self.to),
            indexes: self.index.clone(),
            keys: (!self.key.is_empty()).then(|| self.key.iter().map(spoken).collect()),
            processes: (!self.process.is_empty()).then(|| self.process.iter().copied().collect()),
        };
        let part = wanted
            .apply(&history, &self.input.options())
            .map_err(|error| format!("{}: {error}", self.input.file.display()))?;
        if part.kept == 0 {
            return Err(format!(
                "{}: the selection contains none of its {} operations",
                self.input.file.display(),
                history.len()
            ));
        }
        let form = self.to_form.or_else(|| Form::of(&output)).unwrap_or(Form::Jsonl);
        let code = write(part.history, form, &output);
        if code == 0 {
            complain(format_args!(
                "{} of {} operations kept, {} more kept as indeterminate, {} removed",
                part.kept,
                history.len(),
                part.weakened,
                part.removed
            ));
        }
        Ok(code)
    }
}
