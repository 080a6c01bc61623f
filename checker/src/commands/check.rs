//! The `checker check` command.

use std::io::{self, IsTerminal, Write};
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::time::Instant;

use checker::broker::{self, BrokerAnalysis};
use checker::history::{Header, History, HistoryError, RunParts};
use checker::transactions::ConsistencyModel;
use checker::{
    Analysis, Audit, CheckError, CheckOptions, Explain, Limit, ModelName, Monitor, Stale, StaleLimits,
    Validity, Verdict, Violations, check, check_convergence, check_visibility, comments, explain_later,
    model_of, pn_counter, refuse_other_shapes, set_full, stale_bound, subkeys, unique_ids, untested,
};
use clap::Args;
use serde::Serialize;

use super::broker::explain_findings;
use super::conventions::{Choice, implied_checker, is_eventual_counter};
use super::doubts::Checked;
use super::input::{Assumptions, Reading};
use super::limits::{Limits, in_order};
use super::measures::Measure;
use super::measures::{self, Question};
use super::note;
use super::output::explain_analysis;
use super::output::{Output, failed, json_line, printed, verdict_line};
use super::program::ProgramFlags;
use super::transactions::{self, Asked, Flags};
use super::{INTERNAL, about, complain, hints, inform, refuse, warn};

/// Turns a valid verdict under a session-based consistency model into an error if the history records no sessions.
/// Other verdicts are returned unchanged. A linearizable history also stays valid, because it satisfies the model
/// however its operations are divided into sessions.
fn with_sessions(
    history: &History,
    options: &CheckOptions,
    checked: CheckResult,
) -> Result<CheckResult, String> {
    let is_linearizable = || {
        let mut strict = options.clone();
        strict.transactions.consistency_models = vec![ConsistencyModel::StrictSerializable];
        check(history, &strict).is_ok_and(|it| matches!(it.verdict, Verdict::Linearizable(_)))
    };
    match history
        .lacks_sessions()
        .filter(|_| checked.valid() == Validity::True && !is_linearizable())
    {
        Some(why) => Err(about(
            history,
            format!(
                "this consistency model checks the order within each session, but {why}. Give each session, which \
                 sends one operation at a time, its own id in a \"process\" column"
            ),
        )),
        None => Ok(checked),
    }
}

#[derive(Debug, Args)]
pub(crate) struct Check {
    #[command(flatten)]
    assumptions: Assumptions,
    /// The property to check. Default: linearizable, unless the model or the operations imply another.
    #[arg(
        long,
        value_enum,
        value_name = "PROPERTY",
        visible_alias = "consistency",
        conflicts_with = "Flags"
    )]
    checker: Option<Question>,
    #[command(flatten)]
    bounds: measures::Bounds,
    #[command(flatten)]
    limits: Limits,
    #[command(flatten)]
    reading: Reading,
    #[command(flatten)]
    program: ProgramFlags,
    /// Check every key instead of stopping at the first violation, and list the invalid keys.
    #[arg(long)]
    all: bool,
    /// Check the files as one history, such as one file for each client. Their times must come from one clock.
    #[arg(long)]
    merge: bool,
    /// Print each result, with its proof, as one line of JSON.
    #[arg(long)]
    json: bool,
    /// Also write the results to this file, as --json prints them. The file appears only once it is complete.
    #[arg(long, short, value_name = "RESULTS")]
    output: Option<PathBuf>,
    /// Print only the verdicts and warnings, no explanations.
    #[arg(long, short)]
    quiet: bool,
    /// Check while reading, for JSON Lines histories larger than memory.
    ///
    /// For register models, operations that can no longer matter are dropped. A long valid history gets no
    /// witness; a counterexample starts at the last point where the key's value was known. Other models keep
    /// the whole history, and the verdict is unknown if it exceeds --memory-limit (default 256M).
    #[arg(long, conflicts_with_all = ["all", "independent", "rename", "cas_fail", "promise", "retention", "scans", "delete_results", "program", "Conventions", "Replies", "merge", "merge_with", "checker", "Flags"])]
    stream: bool,
    #[command(flatten)]
    transactions: Flags,
    #[command(flatten)]
    forbidden: transactions::Forbidden,
    /// Histories as JSON, EDN, jepsen.log, history.txt or CSV, optionally compressed (gzip, zstd), or run folders.
    /// The format is detected from the content; - is standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

impl Check {
    pub(crate) fn run(&self) -> Result<u8, String> {
        self.fit()?;
        if !self.quiet {
            let seconds = if io::stderr().is_terminal() { 1 } else { 10 };
            checker::report_progress(seconds, |line| complain(line));
        }
        if let Some(output) = &self.output {
            self.files
                .iter()
                .try_for_each(|file| self.reading.spare(file, output))?;
            super::output::spare_all_but_results(output)?;
        }
        let options = CheckOptions {
            violations: if self.all {
                Violations::All
            } else {
                Violations::First
            },
            ..self.limits.of(self.assumptions.options())
        };
        let mut results = match self.output.as_deref().map(Results::create).transpose() {
            Ok(results) => results,
            Err(code) => return Ok(code),
        };
        let files = Vec::from_iter(self.files.iter().map(PathBuf::as_path));
        // While the files may be parts of one run, their verdicts are held back.
        let (mut worst, mut held, mut parts) = (
            0,
            Vec::new(),
            RunParts::new(!self.merge && !self.stream && files.len() > 1),
        );
        let groups = files.chunks(if self.merge { files.len() } else { 1 });
        let count = groups.len();
        for (at, files) in groups.enumerate() {
            let check = AssertUnwindSafe(|| self.check_files(files, &options, &mut parts));
            held.push((files[0], panic::catch_unwind(check)));
            if at + 1 == count && parts.are_of_one_run() {
                return Err("these files look like parts of one run; if their clients used the same data, use --merge to \
                            check them as one history, or else check each with a command of its own".to_owned());
            }
            if at + 1 == count || !parts.may_be_of_one_run() {
                for (file, checked) in held.drain(..) {
                    worst = std::cmp::max_by_key(worst, self.report(file, checked, &mut results), |&it| {
                        badness(it)
                    });
                }
            }
        }
        match results.map(Results::finish) {
            // If the output pipe was closed, the exit code still reports the verdict.
            Some(Err(code)) if code != 0 => Ok(code),
            _ => Ok(worst),
        }
    }

    /// Reports the result of a check under the name `file`, and returns its exit code.
    fn report(
        &self,
        file: &Path,
        checked: std::thread::Result<Result<Report, String>>,
        results: &mut Option<Results>,
    ) -> u8 {
        if let (Some(results), Ok(Ok(report))) = (results, &checked) {
            results.add(file, &report.checked);
        }
        match checked {
            Ok(Ok(report)) => printed(self.tell(file, &report), report.checked.valid().exit_code()),
            Ok(Err(problem)) => refuse(problem),
            Err(_) => {
                complain(format_args!(
                    "{}: internal error (see above); please report it",
                    file.display()
                ));
                INTERNAL
            }
        }
    }

    /// Rejects options that do not apply to the chosen checker, regardless of the history.
    fn fit(&self) -> Result<(), String> {
        if self.files.iter().filter(|file| file.as_os_str() == "-").count() > 1 {
            return Err("standard input (-) can be given only once".to_owned());
        }
        if self.program.are_given() && (self.checker.is_some() || !self.forbidden.kinds().is_empty()) {
            return Err("--program checks the history itself; remove --checker and --anomalies".to_owned());
        }
        match (self.checker, self.assumptions.rules.model) {
            (Some(given), Some(Choice::Checker(implied))) if given != implied => {
                Err("this --model selects a checker itself; remove --checker".to_owned())
            }
            (Some(question), _) | (None, Some(Choice::Checker(question))) => self.fit_question(question),
            // A history's operations may imply set-full, so whether --no-stale applies is decided later, for each
            // file.
            (None, None) if self.bounds.no_stale && !self.stream => Ok(()),
            (None, _) => self.fit_question(Question::Linearizable),
        }
    }

    fn fit_question(&self, question: Question) -> Result<(), String> {
        self.bounds.fit(question)?;
        if self.all && question == Question::Sequential {
            return Err(
                "--all cannot be used with --checker sequential, which checks all keys together".to_owned(),
            );
        }
        let Some((name, models)) = question.measures() else {
            return Ok(());
        };
        let has_rules = self.assumptions.rules.init.is_some() || self.assumptions.cas_fail.is_some();
        if has_rules && question != Question::StaleBound {
            return Err(format!("--init and --cas-fail do not apply to --checker {name}"));
        }
        if self.transactions.are_given() {
            return Err(format!(
                "the options for transactions do not apply to --checker {name}"
            ));
        }
        // Reject limits only if --checker was given. An implied checker accepts them, so that one command line works
        // for every workload.
        if self.limits.are_given() && self.checker.is_some() {
            return Err(format!(
                "--time-limit, --memory-limit and --threads do not apply to --checker {name}, which makes \
                 a single pass"
            ));
        }
        match (
            self.assumptions.rules.model.and_then(Choice::model),
            models.first(),
        ) {
            (Some(model), Some(first)) if !models.contains(&model) => Err(format!(
                "--checker {name} applies to model {first}, not to {model}"
            )),
            (Some(_), None) => Err(format!("--checker {name} has no model; remove --model")),
            _ => Ok(()),
        }
    }

    /// Checks the history in `files`, and adds it to `parts`.
    fn check_files(
        &self,
        files: &[&Path],
        options: &CheckOptions,
        parts: &mut RunParts,
    ) -> Result<Report, String> {
        if self.stream {
            return self.check_stream(files[0], options);
        }
        let history = match self.reading.open(files, options.memory_limit) {
            Ok(history) => self.assumptions.apply(history, self.program.are_given())?,
            Err(unread) => {
                return unread
                    .into_unknown()
                    .map(|it| Report::of(CheckResult::Operations(it)));
            }
        };
        parts.add(&history);
        if let Some(mut analysis) = self.program.check(&history, options)? {
            let of_program = CheckOptions {
                model: Some(ModelName::Program),
                ..options.clone()
            };
            if let (Validity::True, Some(why)) =
                (analysis.verdict.valid(), untested(&history, &of_program, false))
            {
                analysis.verdict = Verdict::Unknown(Limit::NoEvidence { why: why.to_string() });
            }
            return Ok(Report::of(CheckResult::Operations(analysis)));
        }
        let implied = || implied_checker(self.assumptions.rules.model, &history);
        let question = self
            .checker
            .or_else(implied)
            .or_else(|| self.eventual_counter(&history));
        let question = question.unwrap_or_default();
        self.fit_question(question)
            .map_err(|problem| about(&history, problem))?;
        let started = Instant::now();
        let checked = self.answer(question, &history, options).map_err(|problem| {
            match history.has_pairs() && history.operations().any(|op| op.f() != "cas" && op.f() != "txn") {
                true => format!("{problem}; {}", hints::PAIRS),
                false => problem,
            }
        })?;
        let doubt = Checked {
            history: &history,
            options,
            verdict: checked.valid(),
            is_timed: checked.is_timed(),
            elapsed: started.elapsed(),
            recheck: &|other, options| {
                let checked = match question {
                    Question::Linearizable => self.by_model(other, model_of(other, options).ok()?, options),
                    _ => self.answer(question, other, options),
                };
                Some(checked.ok()?.valid())
            },
        };
        if let Some(why) = doubt.doubt(self.assumptions.replies.literal_responses) {
            let model = model_of(&history, options).map_or("", ModelName::as_str);
            let analysis = Analysis::new(Verdict::Unknown(Limit::NoEvidence { why }), model, history.len());
            return Ok(Report::of(CheckResult::Operations(analysis)));
        }
        let mut report = Report::of(checked);
        if let CheckResult::Operations(analysis) = &mut report.checked
            && analysis.question == checker::Asked::Linearizable
        {
            // The verdicts of several files may be held back, and must stay in order.
            let is_alone = self.merge || self.files.len() == 1;
            if is_alone && !self.json && analysis.verdict.valid() == Validity::False {
                // If this fails, it is repeated after the explanation, and reported then.
                let line = verdict_line(&mut io::stdout(), files[0], Validity::False, analysis, false);
                report.has_verdict_line = line.is_ok();
            }
            if !self.quiet || self.json || self.output.is_some() {
                explain_later(&history, options, analysis).map_err(|error| error.to_string())?;
            }
            report
                .warnings
                .extend(hints::if_valid(&history, options, analysis).map(str::to_owned));
            if !self.quiet {
                report.hints = hints::if_invalid(&history, options, analysis);
            }
        }
        Ok(report)
    }

    /// Chooses Maelstrom's pn-counter checker if the history is of a counter with final reads, unless an option asks
    /// for another check.
    fn eventual_counter(&self, history: &History) -> Option<Question> {
        let rules = &self.assumptions.rules;
        if rules.model.is_some()
            || rules.init.is_some()
            || self.transactions.are_given()
            || !is_eventual_counter(history)
        {
            return None;
        }
        let note = "checked as pn-counter, because reads are marked as final: all other reads are ignored; use \
                    --model counter to check linearizability";
        inform(format_args!("warning: {}", about(history, note)));
        Some(Question::PnCounter)
    }

    fn check_stream(&self, file: &Path, options: &CheckOptions) -> Result<Report, String> {
        self.assumptions.rules.model.map(Choice::online).transpose()?;
        let (from, name) = checker::open_input(file).map_err(|error| error.to_string())?;
        let analysis = Monitor::stream(from, Some(name), |header| {
            let mut options = options.clone();
            if let Some(model) = options.model.or_else(|| header.model.as_deref()?.parse().ok()) {
                let asked = self.transactions.asked_or_recorded(model, header);
                let online = asked.and_then(|asked| asked.online(&mut options));
                online.map_err(|problem| CheckError::NoMeasure(format!("{}: {problem}", file.display())))?;
            }
            Ok(options)
        });
        let analysis = analysis.map_err(|error| error.to_string())?;
        let model: ModelName = analysis.model.parse()?;
        let fits = self.assumptions.rules.fit(model);
        fits.map_err(|problem| format!("{}: {problem}", file.display()))?;
        Ok(Report {
            has_verdict_line: false,
            warnings: Vec::new(),
            hints: hints::if_streamed(&analysis).into_iter().collect(),
            checked: CheckResult::Operations(analysis),
        })
    }

    fn answer(
        &self,
        question: Question,
        history: &History,
        options: &CheckOptions,
    ) -> Result<CheckResult, String> {
        let audit = |found: Result<Audit, HistoryError>| {
            let found = found?;
            let sentence = measures::audit_sentence(&found, question);
            Ok(CheckResult::measured(Measure::Audit(found), sentence))
        };
        let checked = match question {
            Question::Linearizable => return self.by_inferred_model(history, options),
            Question::Sequential => {
                let analysis = in_order(history, options).map_err(|error| error.to_string())?;
                return with_sessions(history, options, CheckResult::Operations(analysis));
            }
            Question::SetFull => {
                let stale = match self.bounds.no_stale {
                    true => Stale::Illegal,
                    false => Stale::Told,
                };
                let found = set_full(history, stale).map_err(CheckError::from);
                found.map(|found| {
                    let sentence = measures::set_sentence(&found);
                    CheckResult::measured(Measure::Set(found), sentence)
                })
            }
            Question::StaleBound => {
                let bounds = StaleLimits {
                    ms: self.bounds.stale_ms,
                    versions: self.bounds.stale_versions,
                };
                stale_bound(history, options, bounds).map(|found| {
                    let sentence = measures::staleness_sentence(&found, &self.bounds);
                    CheckResult::measured(Measure::Staleness(found), sentence)
                })
            }
            Question::UniqueIds => audit(unique_ids(history)),
            Question::Comments => audit(comments(history)),
            Question::Subkeys => audit(subkeys(history)),
            Question::PnCounter => audit(pn_counter(history)),
        };
        checked.map_err(|error| error.to_string())
    }

    fn by_inferred_model(&self, history: &History, options: &CheckOptions) -> Result<CheckResult, String> {
        let model = model_of(history, options).map_err(|error| error.to_string())?;
        let checked = self.by_model(history, model, options)?;
        if let Some(note) = self.transactions.note_on_recorded(history.header())
            && self.checker.is_none()
            && self.forbidden.kinds().is_empty()
            && !self.quiet
        {
            inform(about(history, note));
        }
        if checked.valid() == Validity::False {
            refuse_other_shapes(history, model).map_err(|error| error.to_string())?;
        }
        let guessed = options.model.is_none() && history.header().model.is_none() && !history.is_empty();
        if guessed && checked.valid() == Validity::False && !self.quiet {
            let note = format!("checked as {model}, inferred from its operations; use --model to override");
            inform(about(history, note));
        }
        Ok(checked)
    }

    fn by_model(
        &self,
        history: &History,
        model: ModelName,
        options: &CheckOptions,
    ) -> Result<CheckResult, String> {
        // An explicit --checker linearizable also overrides the consistency model recorded in the header, so pass an
        // empty header then.
        let overridden = Header::default();
        let header = if self.checker.is_some() {
            &overridden
        } else {
            history.header()
        };
        let asked = self.forbidden.asked(&self.transactions, model, header);
        let asked = asked.map_err(|problem| about(history, problem))?;
        let uses_sessions = asked.uses_sessions();
        let options = &mut options.clone();
        asked.fill(options);
        let checked = match asked {
            Asked::Sequential | Asked::Eventual(_) | Asked::Visibility(..) if self.all => {
                let problem =
                    "--all cannot be used with this consistency model, which checks all keys together";
                return Err(about(history, problem));
            }
            Asked::Linearizable if model.is_broker() => {
                broker::check(history, options).map(CheckResult::Broker)
            }
            Asked::Eventual(promise) => check_convergence(history, options, promise).map(|mut found| {
                let converged = found.analysis.notes.pop();
                CheckResult::Visibility {
                    analysis: found.analysis,
                    consistency_models: vec![promise.to_string()],
                    notes: Vec::from_iter(converged.clone().filter(|_| !found.has_compared)),
                    converged,
                }
            }),
            Asked::Visibility(rules, _) => {
                check_visibility(history, options, &rules).map(|(analysis, notes)| CheckResult::Visibility {
                    analysis,
                    consistency_models: rules.iter().map(|rule| rule.as_str().to_owned()).collect(),
                    notes,
                    converged: None,
                })
            }
            Asked::Transactions(_) if model != ModelName::Scan => {
                options.transactions.anomalies = self.forbidden.kinds();
                let analysis =
                    checker::transactions::check(history, model, &options.transactions_of(history));
                analysis.map(CheckResult::Transactions).map_err(CheckError::from)
            }
            Asked::Linearizable if model.is_register() && options.explain == Explain::Minimal => {
                options.explain = Explain::Later;
                check(history, options).map(CheckResult::Operations)
            }
            other => other.check(history, options).map(CheckResult::Operations),
        };
        match checked.map_err(|error| error.to_string())? {
            checked if uses_sessions => with_sessions(history, options, checked),
            checked => Ok(checked),
        }
    }

    /// Prints the verdict or the JSON result, followed by warnings and explanations.
    fn tell(&self, file: &Path, report: &Report) -> io::Result<()> {
        let checked = &report.checked;
        let mut out = io::stdout().lock();
        if !report.has_verdict_line {
            verdict_line(&mut out, file, checked.valid(), checked, self.json)?;
        }
        out.flush()?;
        report.warnings.iter().for_each(|warning| warn(file, warning));
        match checked {
            _ if self.quiet => checked.limits().iter().for_each(|note| warn(file, note)),
            CheckResult::Visibility {
                analysis,
                notes,
                converged,
                ..
            } => {
                converged
                    .iter()
                    .filter(|time| !notes.contains(time))
                    .for_each(|time| note(file, time));
                notes.iter().for_each(|note| warn(file, note));
                explain_analysis(file, analysis);
            }
            CheckResult::Operations(analysis) => explain_analysis(file, analysis),
            CheckResult::Transactions(analysis) => transactions::explain_anomalies(file, analysis),
            CheckResult::Broker(result) => explain_findings(file, result),
            CheckResult::Measured { result, sentence } => {
                sentence.iter().for_each(|sentence| note(file, sentence));
                if !self.json {
                    out.write_all(result.table().as_bytes())?;
                }
            }
        }
        for hint in report.hints.iter().filter(|_| !self.quiet) {
            note(file, hint);
        }
        out.flush()
    }
}

/// The file that `--output` names.
struct Results {
    place: PathBuf,
    out: Output,
    /// The result of the last write, or `None` if nothing was written.
    written: Option<io::Result<()>>,
}

impl Results {
    /// Creates the file. The error is the exit code.
    fn create(place: &Path) -> Result<Results, u8> {
        let out = Output::create(place).map_err(|error| failed(place, &error))?;
        Ok(Results {
            place: place.to_owned(),
            out,
            written: None,
        })
    }

    fn add(&mut self, file: &Path, checked: &CheckResult) {
        if matches!(self.written, Some(Err(_))) {
            return;
        }
        self.written = Some(json_line(&mut self.out, file, checked));
    }

    /// Moves the file into place, unless nothing was written. The error is the exit code.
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

/// A result with its warnings and hints.
struct Report {
    checked: CheckResult,
    /// Whether the verdict was printed before the counterexample was minimized.
    has_verdict_line: bool,
    warnings: Vec<String>,
    hints: Vec<String>,
}

impl Report {
    fn of(checked: CheckResult) -> Report {
        Report {
            checked,
            has_verdict_line: false,
            warnings: Vec::new(),
            hints: Vec::new(),
        }
    }
}

#[derive(Serialize)]
#[serde(untagged)]
enum CheckResult {
    Operations(Analysis),
    Transactions(checker::transactions::TransactionAnalysis),
    Visibility {
        #[serde(flatten)]
        analysis: Analysis,
        consistency_models: Vec<String>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        notes: Vec<String>,
        /// Under eventual consistency, how long the replicas took to agree.
        #[serde(skip_serializing_if = "Option::is_none")]
        converged: Option<String>,
    },
    Broker(BrokerAnalysis),
    /// The result of a single-pass checker, with the reason why it is not valid.
    Measured {
        #[serde(flatten)]
        result: Box<Measure>,
        #[serde(skip_serializing_if = "Option::is_none")]
        sentence: Option<String>,
    },
}

impl CheckResult {
    fn measured(result: Measure, sentence: Option<String>) -> CheckResult {
        let result = Box::new(result);
        CheckResult::Measured { result, sentence }
    }

    /// What a valid verdict does not show.
    fn limits(&self) -> Vec<String> {
        match self {
            CheckResult::Operations(found) => found.notes.clone(),
            CheckResult::Transactions(found) => Vec::from_iter(found.partial_note()),
            CheckResult::Visibility { notes, .. } => notes.clone(),
            CheckResult::Broker(found) => found.analysis.notes.clone(),
            _ => Vec::new(),
        }
    }

    fn is_timed(&self) -> bool {
        match self {
            CheckResult::Operations(found) => found.is_timed(),
            CheckResult::Transactions(found) => found.consistency_models.iter().any(|it| it.is_timed()),
            _ => false,
        }
    }

    fn valid(&self) -> Validity {
        match self {
            CheckResult::Operations(found) | CheckResult::Visibility { analysis: found, .. } => {
                found.verdict.valid()
            }
            CheckResult::Transactions(found) => found.valid,
            CheckResult::Broker(found) => found.analysis.verdict.valid(),
            CheckResult::Measured { result, .. } => result.valid(),
        }
    }
}

/// Ranks exit codes from best to worst: valid, unknown, invalid, error.
fn badness(code: u8) -> u8 {
    match code {
        0 => 0,
        2 => 1,
        1 => 2,
        other => other,
    }
}
