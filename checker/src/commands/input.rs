//! Command-line arguments that select a history and say how to read it.
//!
//! Every command that checks a history shares these options. An option that does not apply is rejected, because
//! ignoring it would mislead the user.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};

use checker::broker::QueuePromise;
use checker::history::{Form, History, ImportRules, Value, merge};
use checker::{
    Analysis, CasFail, CheckOptions, DELETE_RESULTS, Limit, ModelName, Omissions, ReadOptions, Renames,
    SCANS, Tuples, Validity, Verdict, check, model_of, open_input, refuse_other_shapes,
};
use clap::Args;

use super::conventions::{Choice, Conventions};
use super::doubts::Checked;
use super::limits::Limits;
use super::output::spare;
use super::program::ProgramFlags;
use super::replies::Replies;
use super::transactions::{Asked, Flags};
use super::unread::Unread;
use super::{about, inform};

/// Options for reading imported histories.
#[derive(Debug, Args)]
pub(crate) struct Reading {
    /// Read values as [key value] pairs, as jepsen.independent writes them.
    #[arg(long)]
    independent: bool,
    /// Read functions under other names, as in lock=acquire,unlock=release.
    #[arg(long, value_name = "OLD=NEW,...")]
    rename: Option<Renames>,
    /// Another file of the same run, whose events are merged into the history by time. May be repeated.
    #[arg(long, value_name = "FILE")]
    merge_with: Vec<PathBuf>,
    #[arg(skip)]
    pub(crate) rules: ImportRules,
}

impl Reading {
    /// Reads the files of one history, and prints what the reader assumed or left out.
    pub(crate) fn open(&self, files: &[&Path], memory_limit: Option<u64>) -> Result<History, Unread> {
        let files = Vec::from_iter(
            files
                .iter()
                .copied()
                .chain(self.merge_with.iter().map(PathBuf::as_path)),
        );
        let mut options = ReadOptions {
            tuples: if self.independent {
                Tuples::Independent
            } else {
                Tuples::Values
            },
            renames: self.rename.clone().unwrap_or_default(),
            memory_limit: memory_limit.or_else(checker::history::available),
            rules: self.rules,
            omissions: Omissions::default(),
            is_part: files.len() > 1,
        };
        if let [file] = files[..] {
            return self.accept(History::open(file, &options)?, false);
        }
        let mut seen = BTreeSet::new();
        if let Some(twice) = files
            .iter()
            .find(|file| file.canonicalize().is_ok_and(|it| !seen.insert(it)))
        {
            return Err(Unread::Refused(format!(
                "{} would be merged twice; name it once",
                twice.display()
            )));
        }
        // One file may show what another leaves out, so each is read twice. A pipe can be read only once.
        let mut texts = Vec::new();
        for file in files {
            let ((mut from, name), mut text) = (open_input(file)?, Vec::new());
            from.read_to_end(&mut text)
                .map_err(|error| Unread::Refused(format!("{name}: {error}")))?;
            if self.rules >= ImportRules::Release07 {
                let mut omissions = std::mem::take(&mut options.omissions);
                omissions.survey_file(&text, &options);
                options.omissions = omissions;
            }
            texts.push((text, name));
        }
        let read =
            |(text, name): (Vec<u8>, _)| self.accept(History::read(&text, Some(name), &options)?, true);
        let mut parts = Vec::from_iter(texts.into_iter().map(read));
        // A client that sent no request leaves an empty file, or a table without rows. Skip such files with a warning,
        // provided that at least one file could be read.
        if parts.iter().any(Result::is_ok) {
            let empty = parts.extract_if(.., |part| part.as_ref().is_err_and(Unread::is_empty));
            for unread in empty.filter_map(Result::err) {
                inform(format_args!("warning: {unread}; it is skipped"));
            }
        }
        merge(parts.into_iter().collect::<Result<_, _>>()?)
            .inspect(print_notes)
            .map_err(Unread::Refused)
    }

    fn accept(&self, history: History, is_part: bool) -> Result<History, Unread> {
        let is_idle = is_part && history.is_empty();
        if self.independent && !is_idle && history.form() == Form::Ordeal && !history.was_split() {
            return Err(Unread::Refused(about(
                &history,
                "--independent needs a [key value] pair in every invocation, and no \"key\" field",
            )));
        }
        print_notes(&history);
        Ok(history)
    }

    /// Refuses an `output` that would overwrite `file` or a file that is merged with it.
    pub(crate) fn spare(&self, file: &Path, output: &Path) -> Result<(), String> {
        spare(file, output)?;
        self.merge_with.iter().try_for_each(|file| spare(file, output))
    }
}

fn print_notes(history: &History) {
    for note in history.reading_notes() {
        inform(format_args!("warning: {}", about(history, note)));
    }
}

/// The model and the initial value to check a history against.
#[derive(Debug, Args)]
pub(crate) struct Rules {
    /// The model to check against. Default: the one in the history's header, or else inferred from its
    /// operations. The names of Knossos and elle-cli are accepted.
    #[arg(long, short, value_name = "MODEL")]
    pub(crate) model: Option<Choice>,
    /// The initial value of every key, as JSON. Anything that is not valid JSON is taken as a string.
    #[arg(long, value_name = "VALUE", value_parser = value, allow_hyphen_values = true)]
    pub(crate) init: Option<Value>,
}

impl Rules {
    /// Refuses an initial value where the model has none.
    pub(crate) fn fit(&self, model: ModelName) -> Result<(), String> {
        let begins = !(model.is_transactional() || model.is_broker()) || model == ModelName::RwRegister;
        match self.init {
            Some(_) if !begins => Err(format!("--init does not apply to model {model}; remove it")),
            _ => Ok(()),
        }
    }
}

/// Options that supply what a history may leave unspecified.
#[derive(Debug, Args)]
pub(crate) struct Assumptions {
    #[command(flatten)]
    pub(crate) rules: Rules,
    /// How to read a failed cas without an error field in an imported history: `mismatch` (it saw another
    /// value) or `noop` (it shows nothing). Default: noop, as in Jepsen.
    #[arg(long, value_name = "mismatch|noop", value_parser = cas_fail)]
    pub(crate) cas_fail: Option<CasFail>,
    /// What a broker-queue promises: at-least-once, at-most-once or exactly-once, optionally followed by `,ordered`.
    /// Default: the header's promise, or else at-least-once.
    #[arg(long, value_name = "PROMISE")]
    promise: Option<QueuePromise>,
    /// Allow a kafka-log to delete its oldest messages. Default: the header's retention, or else it must keep all.
    #[arg(long)]
    retention: bool,
    /// What a scan promises: one state of its whole range, or only that each key is read at some time during the
    /// scan. Default: the header's scans, or else snapshot.
    #[arg(long, value_name = "PROMISE", value_parser = ["snapshot", "per-key"])]
    scans: Option<String>,
    /// Check the result of each delete: true or 1 if its key existed, false or 0 if not. Implies model scan.
    #[arg(long)]
    delete_results: bool,
    #[command(flatten)]
    conventions: Conventions,
    #[command(flatten)]
    pub(super) replies: Replies,
}

impl Assumptions {
    pub(crate) fn options(&self) -> CheckOptions {
        CheckOptions {
            model: self.rules.model.and_then(Choice::model),
            init: self.rules.init.clone(),
            cas_fail: self.cas_fail,
            ..CheckOptions::default()
        }
    }

    /// Applies the command-line assumptions to `history`, and returns the result. If `is_literal`, no response is
    /// reinterpreted as a missing key or a mismatch. A user's `--program`, for example, must see the responses as they
    /// were recorded.
    pub(crate) fn apply(&self, mut history: History, is_literal: bool) -> Result<History, String> {
        let promises = [
            (DELETE_RESULTS, self.delete_results.then(|| true.into())),
            (SCANS, self.scans.as_deref().map(serde_json::Value::from)),
        ];
        for (field, value) in promises {
            let Some(value) = value else { continue };
            history.declare(field, value);
            let model = model_of(&history, &self.options()).map_err(|error| about(&history, error))?;
            if model != ModelName::Scan {
                return Err(about(
                    &history,
                    format!("--{field} does not apply to model {model}; remove it"),
                ));
            }
        }
        self.fit(&history)?;
        if self.rules.model == Some(Choice::UnorderedQueue) {
            history.declare("queue", "bag".into());
        }
        if self.rules.model == Some(Choice::LinKv) {
            history.start_missing();
        }
        let promise = self.promise.map(|promise| promise.to_string().into());
        let brokers = [
            (QueuePromise::HEADER_FIELD, promise, ModelName::BrokerQueue),
            (
                checker::RETENTION,
                self.retention.then(|| true.into()),
                ModelName::KafkaLog,
            ),
        ];
        for (field, value, model) in brokers {
            let Some(value) = value else { continue };
            if model_of(&history, &self.options()).ok() != Some(model) {
                let problem = format!("--{field} applies only to model {model}; remove it");
                return Err(about(&history, problem));
            }
            history.declare(field, value);
        }
        if !is_literal {
            history = self.replies.apply(history, &self.options())?;
        }
        let place = about(&history, "");
        let applied = self.conventions.apply(history, &self.options());
        applied.map_err(|problem| place + &problem)
    }

    /// Rejects options that do not apply to this history.
    fn fit(&self, history: &History) -> Result<(), String> {
        if self.rules.init.is_none() && self.cas_fail.is_none() {
            return Ok(());
        }
        let model = model_of(history, &self.options()).map_err(|error| error.to_string())?;
        self.rules.fit(model).map_err(|problem| about(history, problem))?;
        let problem = match self.cas_fail {
            None => return Ok(()),
            Some(_) if !model.is_register() => {
                format!("--cas-fail does not apply to model {model}; remove it")
            }
            Some(_) if history.dialect() == Form::Ordeal => {
                "--cas-fail applies only to imported histories; in JSON Lines, \"error\":\"mismatch\" \
                 marks a cas that saw another value, and --mismatch-error names other errors that do"
                    .to_owned()
            }
            Some(_) => return Ok(()),
        };
        Err(about(history, problem))
    }
}

/// One history.
#[derive(Debug, Args)]
pub(crate) struct Input {
    #[command(flatten)]
    pub(crate) assumptions: Assumptions,
    #[command(flatten)]
    pub(crate) reading: Reading,
    /// The history, in any supported format, optionally compressed (gzip, zstd), or a run's folder; - is standard input.
    #[arg(value_name = "HISTORY")]
    pub(crate) file: PathBuf,
}

impl Input {
    /// Reads the history without applying the assumptions.
    pub(crate) fn read(&self, memory_limit: Option<u64>) -> Result<History, String> {
        if let Some(Choice::Checker(_)) = self.assumptions.rules.model {
            return Err("this --model is available only in `checker check`".to_owned());
        }
        let history = self.reading.open(&[&self.file], memory_limit);
        history.map_err(|unread| unread.to_string())
    }

    /// Opens the history, after checking that `output` would not overwrite it.
    pub(crate) fn open_for(&self, output: &Path) -> Result<History, String> {
        self.reading.spare(&self.file, output)?;
        self.assumptions.apply(self.read(None)?, false)
    }

    pub(crate) fn options(&self) -> CheckOptions {
        self.assumptions.options()
    }
}

/// One history, checked as `checker check` checks it.
#[derive(Debug, Args)]
pub(crate) struct CheckedInput {
    #[command(flatten)]
    pub(crate) input: Input,
    #[command(flatten)]
    limits: Limits,
    #[command(flatten)]
    transactions: Flags,
    #[command(flatten)]
    program: ProgramFlags,
}

impl CheckedInput {
    /// Opens the history within `--memory-limit`, after checking that `output` would not overwrite it.
    pub(crate) fn open_for(&self, output: &Path) -> Result<History, String> {
        self.input.reading.spare(&self.input.file, output)?;
        let history = self.input.read(self.limits.memory_limit)?;
        self.input.assumptions.apply(history, self.program.are_given())
    }

    /// Checks the opened history.
    pub(crate) fn check(&self, history: &History) -> Result<Analysis, String> {
        if let Some(analysis) = self.by_program(history)? {
            return Ok(analysis);
        }
        if let Some(note) = self.transactions.note_on_recorded(history.header()) {
            inform(about(history, note));
        }
        let mut analysis = self.ask(history, self.input.options())?;
        let checked = Checked {
            history,
            options: &self.limits.of(self.input.options()),
            verdict: analysis.verdict.valid(),
            is_timed: analysis.is_timed(),
            elapsed: analysis.elapsed,
            recheck: &|other, options| {
                let (_, asked) = self.question(other, options.clone()).ok()?;
                let mut options = options.clone();
                asked.fill(&mut options);
                Some(asked.check(other, &options).ok()?.verdict.valid())
            },
        };
        if let Some(why) = checked.doubt(self.input.assumptions.replies.literal_responses) {
            analysis.verdict = Verdict::Unknown(Limit::NoEvidence { why });
        }
        Ok(analysis)
    }

    /// Checks the same property on a self-contained history, whose header gives the model and the initial value.
    pub(crate) fn recheck(&self, history: &History) -> Result<Analysis, String> {
        if let Some(analysis) = self.by_program(history)? {
            return Ok(analysis);
        }
        match self.question(history, CheckOptions::default())? {
            // An excerpt has no final reads, which the durability check needs. Check linearizability instead, which a
            // lost write violates too.
            (options, Asked::Durable) => check(history, &options).map_err(|error| error.to_string()),
            _ => self.ask(history, CheckOptions::default()),
        }
    }

    /// The options with which the opened history is checked.
    pub(crate) fn options(&self, history: &History) -> Result<CheckOptions, String> {
        if self.program.are_given() {
            return Ok(self.limits.of(CheckOptions::default()));
        }
        self.question(history, self.input.options())
            .map(|(options, _)| options)
    }

    /// Whether the property is eventual consistency, whose deadline depends on the whole history.
    pub(crate) fn is_eventual(&self, history: &History) -> bool {
        matches!(
            self.question(history, self.input.options()),
            Ok((_, Asked::Eventual(_)))
        )
    }

    fn by_program(&self, history: &History) -> Result<Option<Analysis>, String> {
        self.program
            .check(history, &self.limits.of(CheckOptions::default()))
    }

    fn ask(&self, history: &History, options: CheckOptions) -> Result<Analysis, String> {
        let (options, asked) = self.question(history, options)?;
        let analysis = asked
            .check(history, &options)
            .map_err(|error| error.to_string())?;
        if let (Validity::False, Ok(model)) = (analysis.verdict.valid(), analysis.model.parse()) {
            refuse_other_shapes(history, model).map_err(|error| error.to_string())?;
        }
        Ok(analysis)
    }

    /// The property to check, and `options` with the limits and the transaction settings filled in.
    fn question(&self, history: &History, options: CheckOptions) -> Result<(CheckOptions, Asked), String> {
        let mut options = self.limits.of(options);
        let model = model_of(history, &options).map_err(|error| error.to_string())?;
        let asked = self.transactions.asked_or_recorded(model, history.header());
        let asked = asked.map_err(|problem| about(history, problem))?;
        asked.fill(&mut options);
        Ok((options, asked))
    }
}

/// Parses the value of `--cas-fail`.
fn cas_fail(word: &str) -> Result<CasFail, String> {
    word.parse().map_err(|_| "expected mismatch or noop".to_owned())
}

/// Parses a command-line value as `nil`, as JSON, or else as a plain string.
pub(crate) fn value(text: &str) -> Result<Value, String> {
    if text == "nil" {
        return Ok(Value::Nil);
    }
    Ok(Value::from_json(text).unwrap_or_else(|_| Value::from(text)))
}
