//! The `checker follow` command.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::{Path, PathBuf};
use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use checker::history::{Header, History};
use checker::{Analysis, CheckOptions, Limit, ModelName, Monitor, Status, Verdict};
use clap::Args;
use nix::sys::signal::{SigSet, Signal};

use super::input::Rules;
use super::limits::{self, Limits};
use super::output::explain_analysis;
use super::output::{printed, verdict_line};
use super::transactions::Flags;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  checker follow store/current/history.jsonl
  ssh runner tail -n +1 -f run/history.jsonl | checker follow -")]
pub(crate) struct Follow {
    #[command(flatten)]
    rules: Rules,
    /// Treat the history as complete once the file has not grown for this long. Does not apply to standard
    /// input.
    #[arg(long, value_name = "DURATION", default_value = "10", value_parser = limits::duration)]
    idle: Duration,
    #[command(flatten)]
    limits: Limits,
    /// Print the result, with its proof, as one line of JSON.
    #[arg(long)]
    json: bool,
    /// Print only the verdict, no explanation.
    #[arg(long, short)]
    quiet: bool,
    #[command(flatten)]
    transactions: Flags,
    /// The history, in JSON Lines, or a run's folder; - is standard input.
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

/// The polling interval while the file is not growing.
const PAUSE: Duration = Duration::from_millis(50);
/// Standard input is read in chunks of `CHUNK` bytes, and at most `AHEAD` chunks are buffered.
const CHUNK: usize = 1 << 16;
const AHEAD: usize = 64;
/// The maximum line length in bytes, so that a corrupt file cannot exhaust memory.
const LONGEST_LINE: u64 = 64 << 20;

/// Why reading stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// The history ended, or a violation was found.
    Over,
    /// The time limit was reached.
    Late,
    /// The user pressed Ctrl-C.
    Stopped,
}

impl Follow {
    pub(crate) fn run(&self) -> Result<u8, String> {
        let analysis = self.follow()?;
        let (file, verdict) = (&self.file, &analysis.verdict);
        let written = verdict_line(
            &mut io::stdout().lock(),
            file,
            verdict.valid(),
            &analysis,
            self.json,
        );
        if !self.quiet {
            explain_analysis(file, &analysis);
        }
        Ok(printed(written, verdict.exit_code()))
    }

    fn follow(&self) -> Result<Analysis, String> {
        let name = self.name();
        let unreadable = |error: io::Error| format!("{name}: {error}");
        // Must come before any other thread starts, or that thread could receive the signal.
        let interrupt = Interrupt::awaited();
        let source = if self.file == Path::new("-") {
            Growing::standard_input()
        } else {
            let file = History::locate(&self.file).map_err(|error| error.to_string())?;
            Growing::File(File::open(file).map_err(unreadable)?)
        };
        let mut lines = BufReader::new(source);
        let mut line_checker = LineChecker {
            asked: self,
            monitor: None,
            lines: 0,
        };
        let end = self.read(&mut lines, &mut line_checker, &interrupt)?;
        let monitor = match line_checker.monitor {
            Some(monitor) => monitor,
            None if end == End::Over => return Err(format!("{}: the history is empty", self.name())),
            None => self.monitor(&Header::default())?,
        };
        if let Some(noticed) = monitor.noticed() {
            return explained(monitor, noticed, &interrupt);
        }
        // Act as if Ctrl-C had been pressed once already, so that the next press exits immediately.
        interrupt.came.store(true, Ordering::Relaxed);
        let analysis = match end {
            End::Over => monitor.conclude(),
            End::Late | End::Stopped => monitor.give_up(),
        };
        let mut analysis = analysis.map_err(|problem| problem.to_string())?;
        if end == End::Stopped && matches!(analysis.verdict, Verdict::Unknown(_)) {
            analysis.verdict = Verdict::Unknown(Limit::Stopped);
        }
        Ok(analysis)
    }

    /// Feeds lines to the checker until there is a reason to stop.
    fn read(
        &self,
        lines: &mut BufReader<Growing>,
        line_checker: &mut LineChecker<'_>,
        interrupt: &Interrupt,
    ) -> Result<End, String> {
        let begun = Instant::now();
        let is_late = || {
            self.limits
                .time_limit
                .is_some_and(|limit| begun.elapsed() > limit)
        };
        let (mut line, mut grew) = (Vec::new(), Instant::now());
        // The limit applies to reading. A history that ended in time is checked, however long that takes.
        while !is_late() {
            if interrupt.came.load(Ordering::Relaxed) {
                return Ok(End::Stopped);
            }
            let room = LONGEST_LINE - line.len() as u64;
            let read = lines.by_ref().take(room).read_until(b'\n', &mut line);
            let read = read.map_err(|error| format!("{}: {error}", self.name()))?;
            if line.ends_with(b"\n") {
                grew = Instant::now();
                if line_checker.take(&line)? {
                    return Ok(End::Over);
                }
                line.clear();
                continue;
            }
            if line.len() as u64 >= LONGEST_LINE {
                let problem = "the line exceeds the limit of 64 MiB; write one event per line";
                return Err(line_checker.at(problem));
            }
            if read > 0 {
                grew = Instant::now();
                continue;
            }
            let ended = match lines.get_ref() {
                Growing::File(_) => grew.elapsed() >= self.idle,
                Growing::Piped { ended, .. } => *ended,
            };
            if ended {
                // Skip a truncated last line, such as a killed run leaves.
                let whole = serde_json::from_slice::<serde::de::IgnoredAny>(&line).is_ok();
                // If it is the first line, parse it anyway, so that a file in another format is rejected.
                if whole || line_checker.monitor.is_none() {
                    line_checker.take(&line)?;
                }
                return Ok(End::Over);
            }
            if let Some(Status::Violated { .. }) = line_checker.monitor.as_mut().map(Monitor::look) {
                return Ok(End::Over);
            }
            if let Growing::File(_) = lines.get_ref() {
                thread::sleep(PAUSE);
            }
        }
        Ok(End::Late)
    }

    /// Creates the online checker for a history with this header.
    fn monitor(&self, header: &Header) -> Result<Monitor, String> {
        let mut options = self.limits.of(CheckOptions {
            model: self
                .rules
                .model
                .map(super::conventions::Choice::online)
                .transpose()?,
            init: self.rules.init.clone(),
            ..CheckOptions::default()
        });
        let about = |problem: String| format!("{}: {problem}", self.name());
        let named = header.model.as_deref().map(str::parse::<ModelName>);
        match options.model.map(Ok).or(named).transpose().map_err(about)? {
            Some(model) => {
                self.rules.fit(model).map_err(about)?;
                let asked = self.transactions.asked_or_recorded(model, header);
                asked
                    .and_then(|asked| asked.online(&mut options))
                    .map_err(about)?;
            }
            None if self.rules.init.is_some() || self.transactions.are_given() => {
                return Err(about("the history names no model; use --model".to_owned()));
            }
            None => {}
        }
        Monitor::named(header, &options, Some(self.name())).map_err(|problem| problem.to_string())
    }

    /// The history's name in messages.
    fn name(&self) -> String {
        match self.file == Path::new("-") {
            true => "standard input".to_owned(),
            false => self.file.display().to_string(),
        }
    }
}

/// Checks a history line by line.
struct LineChecker<'a> {
    asked: &'a Follow,
    /// Created once the header is known.
    monitor: Option<Monitor>,
    /// The number of lines consumed.
    lines: u64,
}

impl LineChecker<'_> {
    /// Consumes the next line. Returns whether a violation was found.
    fn take(&mut self, line: &[u8]) -> Result<bool, String> {
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        if !line.iter().all(u8::is_ascii_whitespace) {
            if self.monitor.is_none() {
                let header = self.header(line)?;
                let monitor = self.asked.monitor(header.as_ref().unwrap_or(&Header::default()));
                self.monitor = Some(monitor?);
                if header.is_some() {
                    self.lines += 1;
                    return Ok(false);
                }
            }
            let monitor = self.monitor.as_mut().expect("made above");
            let status = monitor.push_line(line, self.lines + 1);
            if let Status::Violated { .. } = status.map_err(|problem| problem.to_string())? {
                return Ok(true);
            }
        }
        self.lines += 1;
        Ok(false)
    }

    /// Parses the first line as a header, if it is one.
    fn header(&self, line: &[u8]) -> Result<Option<Header>, String> {
        let mut marks = line.iter().filter(|byte| !byte.is_ascii_whitespace());
        if !matches!((marks.next(), marks.next()), (Some(b'{'), Some(b'"' | b'}'))) {
            return Err(self.at("only JSON Lines can be followed; use `checker check` for other formats"));
        }
        Header::from_line(line).map_err(|flaw| self.at(flaw))
    }

    /// Prefixes a problem with the file name and the current line number.
    fn at(&self, problem: impl std::fmt::Display) -> String {
        format!("{}:{}: {problem}", self.asked.name(), self.lines + 1)
    }
}

/// Explains a violation, which may take long. On Ctrl-C, returns the preliminary result `noticed` instead.
fn explained(monitor: Monitor, noticed: Analysis, interrupt: &Interrupt) -> Result<Analysis, String> {
    interrupt
        .code
        .store(noticed.verdict.exit_code(), Ordering::Relaxed);
    let (sender, answer) = mpsc::channel();
    let explaining = thread::Builder::new().name(EXPLAINING.to_owned());
    let explaining = explaining.spawn(move || {
        // The receiver is gone after Ctrl-C.
        let _ = sender.send(monitor.finish().map_err(|problem| problem.to_string()));
    });
    explaining.map_err(|error| format!("cannot start a thread: {error}"))?;
    loop {
        match answer.recv_timeout(PAUSE) {
            Ok(analysis) => return analysis,
            Err(RecvTimeoutError::Timeout) if !interrupt.came.load(Ordering::Relaxed) => {}
            Err(_) => return Ok(noticed),
        }
    }
}

/// The name of the thread that explains a violation.
const EXPLAINING: &str = "explaining";

/// The Ctrl-C state. The first press reports the result so far; the second exits immediately.
struct Interrupt {
    came: AtomicBool,
    /// The exit code for the result so far.
    code: AtomicU8,
}

impl Interrupt {
    /// Starts listening for SIGINT.
    fn awaited() -> Arc<Interrupt> {
        let interrupt = Arc::new(Interrupt {
            came: AtomicBool::new(false),
            code: AtomicU8::new(UNKNOWN),
        });
        let mut signals = SigSet::empty();
        signals.add(Signal::SIGINT);
        // Threads started later inherit the mask, so only the thread below receives the signal.
        if signals.thread_block().is_ok() {
            let shared = Arc::clone(&interrupt);
            thread::spawn(move || {
                while signals.wait().is_ok() {
                    if shared.came.swap(true, Ordering::Relaxed) {
                        process::exit(i32::from(shared.code.load(Ordering::Relaxed)));
                    }
                }
            });
        }
        interrupt
    }
}

/// The exit code for an unknown verdict.
const UNKNOWN: u8 = 2;

/// A source that is still being written, so an empty read need not mean that it has ended.
enum Growing {
    File(File),
    /// Standard input. A separate thread reads it, so that limits are enforced while no input arrives.
    Piped {
        chunks: Receiver<io::Result<Vec<u8>>>,
        chunk: Cursor<Vec<u8>>,
        ended: bool,
    },
}

impl Growing {
    fn standard_input() -> Growing {
        let (sender, chunks) = mpsc::sync_channel(AHEAD);
        thread::spawn(move || {
            loop {
                let mut chunk = vec![0; CHUNK];
                let read = match io::stdin().read(&mut chunk) {
                    Ok(0) => return,
                    Ok(length) => {
                        chunk.truncate(length);
                        Ok(chunk)
                    }
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    Err(error) => Err(error),
                };
                let failed = read.is_err();
                if sender.send(read).is_err() || failed {
                    return;
                }
            }
        });
        Growing::Piped {
            chunks,
            chunk: Cursor::default(),
            ended: false,
        }
    }
}

impl Read for Growing {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let (chunks, chunk, ended) = match self {
            Growing::File(file) => return file.read(into),
            Growing::Piped { chunks, chunk, ended } => (chunks, chunk, ended),
        };
        if chunk.position() == chunk.get_ref().len() as u64 {
            match chunks.recv_timeout(PAUSE) {
                Ok(next) => *chunk = Cursor::new(next?),
                Err(RecvTimeoutError::Timeout) => return Ok(0),
                Err(RecvTimeoutError::Disconnected) => {
                    *ended = true;
                    return Ok(0);
                }
            }
        }
        chunk.read(into)
    }
}
