//! The `checker convert` command.

use std::path::{Path, PathBuf};

use checker::convert::{ConvertError, Explicit, Target};
use clap::{Args, ValueEnum};

use super::input::Input;
use super::output::{Output, failed};
use super::{inform, refuse};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  checker convert run/history.jsonl history.edn          format from the output's extension
  checker convert jepsen.log.gz history.jsonl            compressed input is detected
  checker convert --to edn-lines history.jsonl | less    to standard output
  checker convert --keys-in-values run.jsonl run.edn     for jepsen.independent: values are [key value]
  checker convert --to knossos run.jsonl knossos.edn     for Knossos: all keys as one cas-register
  checker convert --to kv-log history.jsonl kv.txt       for Porcupine: strings, get, put and append only")]
pub(crate) struct Convert {
    #[command(flatten)]
    input: Input,
    /// Output file. Default: standard output (-). The file appears only once it is complete.
    #[arg(value_name = "OUTPUT")]
    output: Option<PathBuf>,
    /// Output format. Default: from the output's extension (.jsonl, .edn).
    #[arg(long, value_name = "FORMAT")]
    to: Option<Form>,
    /// In EDN, write each value as a [key value] pair, as jepsen.independent does, instead of adding a :key
    /// field. This checker detects that from the header; other tools must be configured for it.
    #[arg(long)]
    keys_in_values: bool,
}

/// The output formats, as named on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Form {
    /// Ordeal's JSON Lines format.
    Jsonl,
    /// A vector of maps, as Jepsen writes it.
    Edn,
    /// One map per line.
    EdnLines,
    /// All keys as one register, for Knossos's cas-register model.
    Knossos,
    /// One map per line with only process, type, f, key and value, as Porcupine reads it.
    KvLog,
}

impl Form {
    /// The format that the file's extension implies.
    pub(crate) fn of(path: &Path) -> Option<Form> {
        match path.extension()?.to_str()? {
            "jsonl" | "json" | "ndjson" => Some(Form::Jsonl),
            "edn" => Some(Form::Edn),
            _ => None,
        }
    }

    pub(crate) fn target(self) -> Target {
        match self {
            Form::Jsonl => Target::JsonLines,
            Form::Edn | Form::Knossos => Target::EdnVector,
            Form::EdnLines => Target::EdnLines,
            Form::KvLog => Target::KeyValueLog,
        }
    }
}

impl Convert {
    pub(crate) fn run(&self) -> Result<u8, String> {
        let output = self.output.clone().unwrap_or_else(|| "-".into());
        let Some(form) = self.to.or_else(|| Form::of(&output)) else {
            return Err(format!(
                "{}: cannot tell the format from the file name; use --to jsonl, edn, edn-lines, knossos or kv-log",
                output.display()
            ));
        };
        if self.keys_in_values && form == Form::Knossos {
            return Err("--keys-in-values does not apply to --to knossos; remove it".to_owned());
        }
        let history = self.input.open_for(&output)?;
        let mut explicit =
            Explicit::of(&history, &self.input.options()).map_err(|error| error.to_string())?;
        drop(history);
        if self.keys_in_values {
            explicit = explicit
                .with_keys_in_values()
                .map_err(|error| format!("{}: {error}", self.input.file.display()))?;
        }
        Ok(write(explicit, form, &output))
    }
}

/// Writes a history and returns the exit code.
pub(crate) fn write(history: Explicit, form: Form, output: &Path) -> u8 {
    let history = match form {
        Form::Knossos => match history.for_knossos() {
            Ok((history, note)) => {
                note.into_iter().for_each(inform);
                history
            }
            Err(problem) => return refuse(problem),
        },
        _ => history,
    };
    let written = Output::create(output)
        .map_err(ConvertError::Io)
        .and_then(|mut out| {
            history.write(form.target(), &mut out)?;
            out.finish().map_err(ConvertError::Io)
        });
    match written {
        Ok(()) => 0,
        Err(ConvertError::Io(error)) => failed(output, &error),
        Err(problem) => refuse(problem),
    }
}
