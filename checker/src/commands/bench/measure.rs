//! Times one history: in this process, in a child process, or with another checker.

use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use checker::generate::Simulation;
use checker::history::{History, Writer};
use checker::{CheckOptions, Explain, ReadOptions, Verdict, check};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike};
use serde::{Deserialize, Serialize};

use crate::commands::output::verdict_word;

/// The cost of one run. Times are in seconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Measured {
    pub(super) verdict: String,
    #[serde(default)]
    pub(super) load: f64,
    /// Elapsed time from the loaded history to the verdict.
    pub(super) wall: f64,
    /// CPU time of all threads over the same span, user plus system.
    pub(super) processor: f64,
    /// User CPU time alone. The split between user and system time is sampled; only their sum is exact.
    pub(super) user: f64,
    /// Peak resident memory of the process in bytes, including the history.
    pub(super) peak: u64,
    /// Elapsed time to the verdict including minimization and explanation, if there is a violation.
    #[serde(default)]
    pub(super) explained: Option<f64>,
}

impl Measured {
    /// Takes the minimum of each field. User time comes from the run with less CPU time, because it is sampled and
    /// its minimum would be an underestimate.
    pub(super) fn fastest(self, other: Measured) -> Measured {
        let (processor, user) = if self.processor <= other.processor {
            (self.processor, self.user)
        } else {
            (other.processor, other.user)
        };
        Measured {
            verdict: other.verdict,
            load: self.load.min(other.load),
            wall: self.wall.min(other.wall),
            processor,
            user,
            peak: self.peak.min(other.peak),
            explained: self
                .explained
                .zip(other.explained)
                .map(|(one, other)| one.min(other)),
        }
    }
}

/// Measures in this process and prints the outcome as a line of JSON.
pub(super) fn here(file: &Path, time: Duration, memory: u64) -> io::Result<()> {
    let began = Instant::now();
    let history = History::open(file, &ReadOptions::default()).map_err(io::Error::other)?;
    let load = began.elapsed().as_secs_f64();
    let timed_check = |explain| {
        let options = CheckOptions {
            time_limit: Some(time),
            memory_limit: Some(memory),
            explain,
            ..CheckOptions::default()
        };
        let (began, before) = (Instant::now(), Used::so_far());
        let analysis = check(&history, &options).map_err(io::Error::other)?;
        let (wall, after) = (began.elapsed().as_secs_f64(), Used::so_far());
        let used = Used {
            processor: after.processor - before.processor,
            user: after.user - before.user,
        };
        Ok::<_, io::Error>((analysis.verdict, wall, used))
    };
    let (verdict, mut wall, mut used) = timed_check(Explain::Nothing)?;
    let peak = peak_memory();
    // The CPU clock is too coarse for a short run, so repeat it and take the mean.
    let mut times = 1.0;
    while wall < ENOUGH {
        let (_, more_wall, more) = timed_check(Explain::Nothing)?;
        (wall, times) = (wall + more_wall, times + 1.0);
        used.processor += more.processor;
        used.user += more.user;
    }
    let explained = match verdict {
        Verdict::Illegal(_) => Some(timed_check(Explain::Minimal)?.1),
        Verdict::Linearizable(_) | Verdict::Unknown(_) => None,
    };
    let measured = Measured {
        verdict: verdict_word(verdict.valid()).to_owned(),
        load,
        wall: wall / times,
        processor: used.processor / times,
        user: used.user / times,
        peak,
        explained,
    };
    writeln!(io::stdout(), "{}", serde_json::to_string(&measured)?)
}

/// A check shorter than this many seconds is repeated until the total reaches it, and the mean is reported.
const ENOUGH: f64 = 0.1;

/// Streams a simulation to a child process that checks it online. Neither process holds the whole history.
pub(super) fn streamed_apart(simulation: &Simulation, time: Duration, memory: u64) -> io::Result<Measured> {
    let checker = std::env::current_exe()?;
    let mut command = timer(&checker, Path::new("-"), time, memory)?;
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let input = child.stdin.take().expect("it was asked for");
    let fed = feed(simulation, BufWriter::with_capacity(1 << 20, input));
    let ended = child.wait_with_output()?;
    match fed {
        // The child reached its verdict before the end of the input.
        Err(problem) if problem.kind() == io::ErrorKind::BrokenPipe => {}
        fed => fed?,
    }
    if !ended.status.success() {
        return Err(io::Error::other(format!(
            "{command:?} exited with {}",
            ended.status
        )));
    }
    serde_json::from_slice(&ended.stdout).map_err(io::Error::other)
}

/// Writes a simulation as a history.
pub(super) fn feed<W: Write>(simulation: &Simulation, into: W) -> io::Result<()> {
    let mut writer = Writer::new(into, &simulation.header())?;
    for event in simulation.events() {
        writer.write(&event)?;
    }
    writer.into_inner()?.flush()
}

/// Runs the measurement in a child process, so that the peak memory reflects only this history.
pub(super) fn apart(checker: &Path, file: &Path, time: Duration, memory: u64) -> io::Result<Measured> {
    read_measured(limited(
        Command::new(checker).args(["bench", "--one"]).arg(file),
        time,
        memory,
    ))
}

/// Measures `CHECKER check FILE` end to end. An intermediate process starts it, because `getrusage` reports only
/// the total of all children.
pub(super) fn command_apart(
    checker: &Path,
    file: &Path,
    time: Duration,
    memory: u64,
) -> io::Result<Measured> {
    read_measured(&mut timer(checker, file, time, memory)?)
}

/// The intermediate process, which runs [`command_here`].
fn timer(checker: &Path, file: &Path, time: Duration, memory: u64) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    limited(
        command
            .args(["bench", "--command"])
            .arg(checker)
            .arg("--one")
            .arg(file),
        time,
        memory,
    );
    Ok(command)
}

/// Runs `CHECKER check FILE` as this process's only child, and prints the outcome as a line of JSON.
pub(super) fn command_here(checker: &Path, file: &Path, time: Duration, memory: u64) -> io::Result<()> {
    let mut command = Command::new(checker);
    limited(command.arg("check").arg(file), time, memory);
    // Standard input brings a history that is too long to be loaded.
    command.args((file == "-").then_some("--stream"));
    let began = Instant::now();
    let status = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
    let status = status.map_err(|error| io::Error::other(format!("{}: {error}", checker.display())))?;
    let wall = began.elapsed().as_secs_f64();
    let (used, usage) = (
        Used::by(UsageWho::RUSAGE_CHILDREN),
        getrusage(UsageWho::RUSAGE_CHILDREN)?,
    );
    let verdict = match status.code() {
        Some(0) => "legal",
        Some(1) => "illegal",
        Some(2) => "unknown",
        _ => "failed",
    };
    let measured = Measured {
        verdict: verdict.to_owned(),
        load: 0.0,
        wall,
        processor: used.processor,
        user: used.user,
        // macOS counts in bytes, and Linux in kibibytes.
        peak: usage.max_rss() as u64 * 1024,
        explained: None,
    };
    writeln!(io::stdout(), "{}", serde_json::to_string(&measured)?)
}

fn limited(command: &mut Command, time: Duration, memory: u64) -> &mut Command {
    command.args(["--time-limit", &time.as_secs_f64().to_string()]);
    command.args(["--memory-limit", &memory.to_string()])
}

/// Runs an external benchmark driver, which takes a file and a time limit in seconds.
pub(super) fn by(program: &Path, file: &Path, time: Duration) -> io::Result<Measured> {
    read_measured(
        Command::new(program)
            .arg(file)
            .arg(time.as_secs_f64().to_string()),
    )
}

fn read_measured(command: &mut Command) -> io::Result<Measured> {
    serde_json::from_slice(&output(command)?).map_err(io::Error::other)
}

/// Returns a command's standard output, if it succeeds.
pub(super) fn output(command: &mut Command) -> io::Result<Vec<u8>> {
    let ended = command.output();
    let ended =
        ended.map_err(|error| io::Error::other(format!("{}: {error}", command.get_program().display())))?;
    if !ended.status.success() {
        let stderr = String::from_utf8_lossy(&ended.stderr);
        return Err(io::Error::other(format!(
            "{command:?} exited with {}: {stderr}",
            ended.status
        )));
    }
    Ok(ended.stdout)
}

/// Seconds of processor time, of all threads.
struct Used {
    /// User plus system time.
    processor: f64,
    /// User time only.
    user: f64,
}

impl Used {
    /// The CPU time of this process since it started.
    fn so_far() -> Used {
        Used::by(UsageWho::RUSAGE_SELF)
    }

    fn by(who: UsageWho) -> Used {
        let usage = getrusage(who).expect("a process may ask for its own usage");
        let seconds = |time: TimeVal| time.num_microseconds() as f64 / 1e6;
        let user = seconds(usage.user_time());
        Used {
            processor: user + seconds(usage.system_time()),
            user,
        }
    }
}

/// The peak resident memory of this process in bytes, or 0 if the system does not report it.
fn peak_memory() -> u64 {
    let peak = fs::read_to_string("/proc/self/status").ok().and_then(|status| {
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
        line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok()
    });
    peak.unwrap_or(0) * 1024
}
