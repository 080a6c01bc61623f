//! The `checker bench` command.

mod corpus;
mod measure;
mod models;
mod plot;

use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use checker::generate::Simulation;
use checker::generate::benchmarks::{figures, of_length};
use clap::Args;

use self::measure::Measured;
use self::plot::Point;
use super::output::nobody_reads;
use super::{BAD_INPUT, INTERNAL, complain, limits};

#[derive(Debug, Args)]
pub(crate) struct Bench {
    /// Run only the cases whose name contains one of these, such as keys, set, queue, bag, counter, list-append or
    /// rw-register.
    #[arg(value_name = "NAME")]
    only: Vec<String>,
    /// Length of the histories that are measured from file to verdict. Each is also measured at a tenth of it.
    #[arg(long, value_name = "N", default_value_t = 1_000_000, conflicts_with_all = ["corpus", "plot"],
        value_parser = clap::value_parser!(u64).range(100..))]
    operations: u64,
    /// Also measure this other build of the checker on the same histories.
    #[arg(long, value_name = "CHECKER", conflicts_with_all = ["plot", "porcupine"])]
    against: Option<PathBuf>,
    /// Run each case this many times and report the fastest.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    repeat: u32,
    /// Time limit per case. Default: 10s, or 2m for transactions.
    #[arg(long, value_name = "DURATION", value_parser = limits::duration)]
    time_limit: Option<Duration>,
    /// Memory limit per case. Default: 1G, or 4G for transactions.
    #[arg(long, value_parser = units::size)]
    memory_limit: Option<u64>,
    /// Save each history in this directory, for other checkers.
    #[arg(long, value_name = "DIR")]
    write: Option<PathBuf>,
    /// Also run Porcupine on the same histories, using this driver (build checker/benches/porcupine with `go
    /// build`).
    #[arg(long, value_name = "PROGRAM", conflicts_with = "plot")]
    porcupine: Option<PathBuf>,
    /// Benchmark recorded register or key-value histories instead: a file, or the total over a directory. May
    /// be repeated.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["only", "plot"])]
    corpus: Vec<PathBuf>,
    /// Instead of the cases, plot time against history length (from 1000 operations) to this SVG file.
    #[arg(long, value_name = "FILE", conflicts_with = "only")]
    plot: Option<PathBuf>,
    /// The plot's longest history has 10^LONGEST operations.
    #[arg(long, requires = "plot", default_value_t = 7, value_parser = clap::value_parser!(u32).range(3..=8))]
    longest: u32,
    /// The plot streams histories of 10^STREAM_FROM operations or more instead of loading them.
    #[arg(long, requires = "plot", default_value_t = 7, value_parser = clap::value_parser!(u32).range(3..=9))]
    stream_from: u32,
    /// Benchmark this history in this process and print the result.
    #[arg(long, value_name = "FILE", hide = true)]
    one: Option<PathBuf>,
    /// With --one, benchmark `CHECKER check` on that history instead.
    #[arg(long, value_name = "CHECKER", requires = "one", hide = true)]
    command: Option<PathBuf>,
}

impl Bench {
    pub(crate) fn run(&self) -> u8 {
        let (time, memory) = self.limits();
        let done = match (&self.one, &self.command, &self.plot) {
            (Some(file), Some(checker), _) => measure::command_here(checker, file, time, memory),
            (Some(file), None, _) => measure::here(file, time, memory),
            (None, _, Some(file)) => self.plot(file),
            (None, _, None) => self.tables(),
        };
        match done {
            Ok(()) => 0,
            Err(error) if nobody_reads(&error) => 0,
            Err(problem) => {
                complain(format_args!("bench: {problem}"));
                match problem.kind() {
                    io::ErrorKind::StorageFull => INTERNAL,
                    _ => BAD_INPUT,
                }
            }
        }
    }

    fn limits(&self) -> (Duration, u64) {
        (
            self.time_limit.unwrap_or(TIME_LIMIT),
            self.memory_limit.unwrap_or(MEMORY_LIMIT),
        )
    }

    fn wants(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| name.contains(only.as_str()))
    }

    fn tables(&self) -> io::Result<()> {
        let registers: Vec<&str> = figures().iter().map(|figure| figure.name).collect();
        let names = [&registers[..], &models::CASES.map(|case| case.name)].concat();
        if let Some(only) = self
            .only
            .iter()
            .find(|only| !names.iter().any(|name| name.contains(*only)))
        {
            return Err(io::Error::other(format!(
                "no case matches {only:?}; the cases are: {}",
                names.join("; ")
            )));
        }
        let folder = Folder::new(self.write.as_deref())?;
        if registers.iter().any(|name| self.wants(name)) {
            self.register_table(&folder)?;
        }
        // Porcupine's driver supports only registers, so `--porcupine` skips the other models unless `--only` is
        // given.
        if self.corpus.is_empty() && (self.porcupine.is_none() || !self.only.is_empty()) {
            models::table(self, &folder)?;
        }
        Ok(())
    }

    fn register_table(&self, folder: &Folder) -> io::Result<()> {
        let other = self.porcupine.as_ref().map(|_| "porcupine");
        let others = other.or(self.against.as_ref().map(|_| "other")).map(|other| {
            format!(
                " {other:>9} {:>12} {:>12} {:>8} {:>8} {:>8} {:>7}",
                "processor", "user", "peak", "faster", "by user", "smaller"
            )
        });
        let others = others.unwrap_or_default();
        writeln!(
            io::stdout(),
            "{:<70} {:>8} {:>10} {:>10} {:>10} {:>10} {:>10} {:>8}{others}",
            "history",
            "verdict",
            "load",
            "check",
            "processor",
            "user",
            "explained",
            "peak"
        )?;
        for path in &self.corpus {
            let (mut ours, mut theirs) = (Vec::new(), Vec::new());
            for (number, recorded) in corpus::files(path)?.iter().enumerate() {
                let file = folder.path.join(format!("{number}.jsonl"));
                corpus::convert(recorded, &file)?;
                ours.push(self.measure(&file)?);
                theirs.extend(self.measure_other(&file, self.repeat)?);
                folder.discard(&file)?;
            }
            let theirs = (!theirs.is_empty()).then(|| corpus::sum(&theirs));
            print_row(&path.display().to_string(), &corpus::sum(&ours), theirs.as_ref())?;
        }
        if !self.corpus.is_empty() {
            return Ok(());
        }
        for figure in figures().iter().filter(|figure| self.wants(figure.name)) {
            let file = folder.write(figure.name, &figure.simulation)?;
            let ours = self.measure(&file)?;
            let theirs = self.measure_other(&file, 1)?;
            print_row(figure.name, &ours, theirs.as_ref())?;
            folder.discard(&file)?;
        }
        Ok(())
    }

    fn plot(&self, into: &Path) -> io::Result<()> {
        let folder = Folder::new(self.write.as_deref())?;
        let mut points = Vec::new();
        for power in 3..=self.longest {
            let operations = 10u64.pow(power);
            let simulation = of_length(operations);
            let streamed = power >= self.stream_from;
            let measured = if streamed {
                let (time, memory) = self.limits();
                fastest(self.repeat, || measure::streamed_apart(&simulation, time, memory))?
            } else {
                let file = folder.write(&format!("{operations} operations"), &simulation)?;
                let measured = self.measure(&file)?;
                folder.discard(&file)?;
                measured
            };
            let wall = millis(measured.wall);
            let times = match streamed {
                true => format!("streamed {wall:>12}, CPU {:>12}", millis(measured.processor)),
                false => format!("load {:>12}, check {wall:>12}", millis(measured.load)),
            };
            writeln!(
                io::stdout(),
                "{operations:>12} operations: {:>8}, {times}, {:>6.0} ns/operation, peak {}",
                measured.verdict,
                (measured.load + measured.wall) * 1e9 / operations as f64,
                megabytes(measured.peak)
            )?;
            points.push(Point {
                operations,
                measured,
                streamed,
            });
        }
        plot::draw(into, &points)
    }

    /// The fastest of several runs, each in a process of its own.
    fn measure(&self, file: &Path) -> io::Result<Measured> {
        self.measure_with(&std::env::current_exe()?, file)
    }

    fn measure_with(&self, checker: &Path, file: &Path) -> io::Result<Measured> {
        let (time, memory) = self.limits();
        fastest(self.repeat, || measure::apart(checker, file, time, memory))
    }

    /// Measures the other checker or Porcupine, if either was requested.
    fn measure_other(&self, file: &Path, porcupine_runs: u32) -> io::Result<Option<Measured>> {
        let by_porcupine =
            |program: &Path| fastest(porcupine_runs, || measure::by(program, file, self.limits().0));
        let measured = self
            .against
            .as_deref()
            .map(|checker| self.measure_with(checker, file));
        measured
            .or_else(|| self.porcupine.as_deref().map(by_porcupine))
            .transpose()
    }
}

const TIME_LIMIT: Duration = Duration::from_secs(10);
const MEMORY_LIMIT: u64 = 1 << 30;

fn fastest(repeat: u32, measure: impl Fn() -> io::Result<Measured>) -> io::Result<Measured> {
    let first = measure()?;
    (1..repeat).try_fold(first, |best, _| Ok(best.fastest(measure()?)))
}

/// Prints one row of the table, with the other program's measurements if there are any.
fn print_row(name: &str, ours: &Measured, theirs: Option<&Measured>) -> io::Result<()> {
    let mut out = io::stdout().lock();
    write!(
        out,
        "{name:<70} {:>8} {:>10} {:>10} {:>10} {:>10} {:>10} {:>8}",
        ours.verdict,
        millis(ours.load),
        millis(ours.wall),
        millis(ours.processor),
        millis(ours.user),
        ours.explained.map_or_else(|| "-".to_owned(), millis),
        megabytes(ours.peak),
    )?;
    if let Some(theirs) = theirs {
        let known = if theirs.verdict == "unknown" { ">" } else { "" };
        write!(
            out,
            " {:>9} {:>12} {:>12} {:>8} {known:>1}{:>7} {known:>1}{:>7} {:>7}",
            theirs.verdict,
            millis(theirs.processor),
            millis(theirs.user),
            megabytes(theirs.peak),
            ratio(theirs.processor, ours.processor),
            ratio(theirs.user, ours.user),
            ratio(theirs.peak as f64, ours.peak as f64),
        )?;
    }
    writeln!(out)
}

/// The directory that holds the histories during the benchmark.
struct Folder {
    path: PathBuf,
    /// Holds the histories unless the user named a folder.
    temporary: tempfile::TempDir,
}

impl Folder {
    fn new(kept: Option<&Path>) -> io::Result<Folder> {
        let temporary = tempfile::TempDir::with_prefix("checker-bench-")?;
        let path = kept.unwrap_or(temporary.path()).to_owned();
        fs::create_dir_all(&path)?;
        Ok(Folder { path, temporary })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.path.join(name.replace([' ', ',', '%'], "-") + ".jsonl")
    }

    fn write(&self, name: &str, simulation: &Simulation) -> io::Result<PathBuf> {
        let path = self.file(name);
        measure::feed(simulation, BufWriter::new(fs::File::create(&path)?))?;
        Ok(path)
    }

    fn discard(&self, file: &Path) -> io::Result<()> {
        if self.path != self.temporary.path() {
            Ok(())
        } else {
            fs::remove_file(file)
        }
    }
}

fn ratio(one: f64, other: f64) -> String {
    let ratio = one / other;
    format!("{ratio:.*}", if ratio < 100.0 { 2 } else { 0 })
}

fn millis(seconds: f64) -> String {
    format!("{:.2} ms", seconds * 1e3)
}

fn megabytes(bytes: u64) -> String {
    format!("{} MB", bytes >> 20)
}
