//! The `checker check` command.

use std::io::{self, Write};
use std::panic;
use std::path::{Path, PathBuf};

use checker::history::{History, Value};
use checker::{
    Analysis, CheckError, CheckOptions, ModelName, Monitor, SetFull, Stale, StaleBound, StaleLimits,
    Validity, Verdict, Violations, check, model_of, set_full, stale_bound,
};
use clap::Args;

use super::input::{Reading, Unsaid, about};
use super::limits::{Limits, in_order};
use super::measures::{self, Manner, Question};
use super::output::{Output, failed, json_line, nobody_reads, spare};
use super::transactions::{self, Asked, Flags};
use super::{BAD_INPUT, INTERNAL, complain, explain};

#[derive(Debug, Args)]
pub(crate) struct Check {
    #[command(flatten)]
    unsaid: Unsaid,
    /// The property to check.
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "PROPERTY",
        visible_alias = "consistency",
        conflicts_with = "Flags"
    )]
    checker: Question,
    #[command(flatten)]
    bounds: measures::Bounds,
    #[command(flatten)]
    limits: Limits,
    #[command(flatten)]
    reading: Reading,
    /// Check every key instead of stopping at the first violation, and list the invalid keys.
    #[arg(long)]
    all: bool,
    /// Print each result, with its proof, as one line of JSON.
    #[arg(long)]
    json: bool,
    /// Also write the results to this file, as --json prints them. The file appears only once it is complete.
    #[arg(long, short, value_name = "RESULTS")]
    output: Option<PathBuf>,
    /// Print only the verdicts, no explanations.
    #[arg(long, short)]
    quiet: bool,
    /// Check while reading, for JSON Lines histories larger than memory.
    ///
    /// For register models, operations that can no longer matter are dropped. A long valid history gets no
    /// witness; a counterexample starts at the last point where the key's value was known. Other models keep
    /// the whole history, and the verdict is unknown if it exceeds --memory-limit (default 256M).
    #[arg(long, conflicts_with_all = ["all", "independent", "cas_fail", "checker", "Flags"])]
    stream: bool,
    #[command(flatten)]
    transactions: Flags,
    /// Histories in JSON Lines, EDN, key-value log or jepsen.log format, optionally compressed (gzip, zstd).
    /// The format is detected from the content; - is standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

impl Check {
    pub(crate) fn run(&self) -> u8 {
        let spared = self.output.as_deref().map_or(Ok(()), |output| {
            self.files.iter().try_for_each(|file| spare(file, output))
        });
        if let Err(problem) = self.fit().and(spared) {
            complain(problem);
            return BAD_INPUT;
        }
        let options = CheckOptions {
            violations: if self.all {
                Violations::All
            } else {
                Violations::First
            },
            ..self.limits.of(self.unsaid.options())
        };
        let mut results = match self.output.as_deref().map(Results::create).transpose() {
            Ok(results) => results,
            Err(code) => return code,
        };
        let mut worst = 0;
        for file in &self.files {
            let code = self.one(file, &options, &mut results);
            worst = [worst, code]
                .into_iter()
                .max_by_key(|&code| badness(code))
                .unwrap_or(code);
        }
        match results.map(Results::finish) {
            // Where nobody reads the results, the verdict is still the exit code's to tell.
            Some(Err(code)) if code != 0 => code,
            _ => worst,
        }
    }

    fn one(&self, file: &Path, options: &CheckOptions, results: &mut Option<Results>) -> u8 {
        let judged = panic::catch_unwind(|| self.judge(file, options));
        if let (Some(results), Ok(Ok(judged))) = (results, &judged) {
            results.add(file, judged);
        }
        match judged {
            Ok(Ok(Judged::Operations(analysis))) => {
                told(self.tell(file, &analysis), analysis.verdict.exit_code())
            }
            Ok(Ok(Judged::Transactions(analysis))) => {
                let code = transactions::exit_code(&analysis);
                told(transactions::tell(file, &analysis, self.json, self.quiet), code)
            }
            Ok(Ok(Judged::Set(found))) => {
                let code = measures::exit_code(found.valid);
                told(measures::tell(file, &*found, &self.manner()), code)
            }
            Ok(Ok(Judged::Staleness(found))) => {
                let code = measures::exit_code(found.valid);
                told(measures::tell(file, &*found, &self.manner()), code)
            }
            Ok(Err(problem)) => {
                complain(problem);
                BAD_INPUT
            }
            Err(_) => {
                complain(format_args!(
                    "{}: internal error (see above); please report it",
                    file.display()
                ));
                INTERNAL
            }
        }
    }

    /// Refuses what plays no part in the question, whatever the history.
    fn fit(&self) -> Result<(), String> {
        self.bounds.fit(self.checker)?;
        if self.files.iter().filter(|file| file.as_os_str() == "-").count() > 1 {
            return Err("standard input (-) can be given only once".to_owned());
        }
        if self.all && self.checker == Question::Sequential {
            return Err(
                "--all cannot be used with --checker sequential, which checks all keys together".to_owned(),
            );
        }
        let told = self.unsaid.rules.init.is_some() || self.unsaid.cas_fail.is_some();
        if told && self.checker == Question::SetFull {
            return Err("--init and --cas-fail do not apply to --checker set-full".to_owned());
        }
        let Some((name, models)) = self.checker.measures() else {
            return Ok(());
        };
        if self.limits.are_given() {
            return Err(format!(
                "--time-limit, --memory-limit and --threads do not apply to --checker {name}, which makes \
                 a single pass"
            ));
        }
        match self.unsaid.rules.model {
            Some(model) if !models.contains(&model) => Err(format!(
                "--checker {name} applies to model {}, not to {model}",
                models[0]
            )),
            _ => Ok(()),
        }
    }

    fn judge(&self, file: &Path, options: &CheckOptions) -> Result<Judged, String> {
        if self.stream {
            let analysis = Monitor::stream(file, options).map_err(|error| error.to_string())?;
            let model: ModelName = analysis.model.parse()?;
            let fits = self.unsaid.rules.fit(model);
            fits.map_err(|problem| format!("{}: {problem}", file.display()))?;
            return Ok(Judged::Operations(analysis));
        }
        let history = self.reading.open(file)?;
        self.unsaid.fit(&history)?;
        match self.checker {
            Question::Linearizable => {}
            Question::Sequential => {
                let found = in_order(&history, options).map(Judged::Operations);
                return found.map_err(|error| error.to_string());
            }
            Question::SetFull => {
                let stale = if self.bounds.no_stale {
                    Stale::Illegal
                } else {
                    Stale::Told
                };
                let found = set_full(&history, stale).map_err(|error| error.to_string())?;
                return Ok(Judged::Set(Box::new(found)));
            }
            Question::StaleBound => {
                let bounds = StaleLimits {
                    ms: self.bounds.stale_ms,
                    versions: self.bounds.stale_versions,
                };
                let found = stale_bound(&history, options, bounds).map_err(|error| error.to_string())?;
                return Ok(Judged::Staleness(Box::new(found)));
            }
        }
        let model = model_of(&history, options).map_err(|error| error.to_string())?;
        let judged = self.by_model(&history, model, options)?;
        let guessed =
            self.unsaid.rules.model.is_none() && history.header().model.is_none() && !history.is_empty();
        if guessed && judged.is_illegal() && !self.quiet {
            explain(format_args!(
                "{}: checked as {model}, inferred from its operations; use --model to override",
                file.display()
            ));
        }
        Ok(judged)
    }

    fn by_model(
        &self,
        history: &History,
        model: ModelName,
        options: &CheckOptions,
    ) -> Result<Judged, String> {
        let asked = self.transactions.asked(model);
        let judged = match asked.map_err(|problem| about(history, problem))? {
            Asked::Linearizable => check(history, options).map(Judged::Operations),
            Asked::Sequential if self.all => {
                return Err(about(
                    history,
                    "--all cannot be used with -c sequential, which checks all keys together",
                ));
            }
            Asked::Sequential => in_order(history, options).map(Judged::Operations),
            Asked::Transactions(mut wanted) => {
                wanted.registers.init = options.init.clone();
                wanted.time_limit = options.time_limit;
                wanted.memory_limit = options.memory_limit;
                let analysis = checker::transactions::check(history, model, &wanted);
                analysis.map(Judged::Transactions).map_err(CheckError::from)
            }
        };
        judged.map_err(|error| error.to_string())
    }

    fn manner(&self) -> Manner {
        Manner {
            json: self.json,
            quiet: self.quiet,
        }
    }

    fn tell(&self, file: &Path, analysis: &Analysis) -> io::Result<u8> {
        let mut out = io::stdout().lock();
        if self.json {
            json_line(&mut out, file, analysis)?;
        } else {
            let word = match &analysis.verdict {
                Verdict::Linearizable(_) => "legal",
                Verdict::Illegal(_) => "illegal",
                Verdict::Unknown(_) => "unknown",
            };
            writeln!(out, "{word}\t{}", file.display())?;
        }
        out.flush()?;
        if !self.quiet {
            if analysis.init_guessed {
                explain(format_args!(
                    "{}: assumed the initial value {}; use --init to override",
                    file.display(),
                    analysis.init
                ));
            }
            match &analysis.verdict {
                Verdict::Linearizable(_) => {}
                Verdict::Illegal(found) => explain(format_args!("{}: {}", file.display(), found.sentence)),
                Verdict::Unknown(limit) => explain(format_args!("{}: {limit}", file.display())),
            }
            if !analysis.illegal_keys.is_empty() {
                let keys: Vec<String> = analysis.illegal_keys.iter().map(Value::to_string).collect();
                explain(format_args!(
                    "{}: violations on {} of {} keys: {}",
                    file.display(),
                    keys.len(),
                    analysis.subhistories,
                    keys.join(", ")
                ));
            }
        }
        Ok(analysis.verdict.exit_code())
    }
}

/// The file that all results go to.
struct Results {
    place: PathBuf,
    out: Output,
    /// Whether something was written, and what went wrong then.
    written: Option<io::Result<()>>,
}

impl Results {
    /// Or how to exit.
    fn create(place: &Path) -> Result<Results, u8> {
        let out = Output::create(place).map_err(|error| failed(place, &error))?;
        Ok(Results {
            place: place.to_owned(),
            out,
            written: None,
        })
    }

    fn add(&mut self, file: &Path, judged: &Judged) {
        if matches!(self.written, Some(Err(_))) {
            return;
        }
        let out = &mut self.out;
        self.written = Some(match judged {
            Judged::Operations(analysis) => json_line(out, file, analysis),
            Judged::Transactions(analysis) => json_line(out, file, analysis),
            Judged::Set(found) => json_line(out, file, found),
            Judged::Staleness(found) => json_line(out, file, found),
        });
    }

    /// Puts the file into its place, unless there is nothing to put there; or says how to exit.
    fn finish(self) -> Result<(), u8> {
        let Results { place, out, written } = self;
        let Some(written) = written else {
            return Ok(());
        };
        written
            .and_then(|()| out.finish())
            .map_err(|error| failed(&place, &error))
    }
}

enum Judged {
    Operations(Analysis),
    Transactions(checker::transactions::TransactionAnalysis),
    Set(Box<SetFull>),
    Staleness(Box<StaleBound>),
}

impl Judged {
    /// Whether a violation of a model was found.
    fn is_illegal(&self) -> bool {
        match self {
            Judged::Operations(found) => matches!(found.verdict, Verdict::Illegal(_)),
            Judged::Transactions(found) => found.valid == Validity::False,
            Judged::Set(_) | Judged::Staleness(_) => false,
        }
    }
}

/// The exit code of a verdict that was to be told. A reader that went away takes nothing from the verdict; what
/// could not be written for another reason, as on a full disk, is a failure.
fn told(written: io::Result<u8>, verdict: u8) -> u8 {
    match written {
        Ok(code) => code,
        Err(error) if nobody_reads(&error) => verdict,
        Err(error) => {
            complain(format_args!("standard output: {error}"));
            INTERNAL
        }
    }
}

/// Failures are worse than verdicts; of verdicts illegal is worse than unknown, and unknown than legal.
fn badness(code: u8) -> u8 {
    match code {
        0 => 0,
        2 => 1,
        1 => 2,
        other => other,
    }
}
