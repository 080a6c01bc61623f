//! The `checker bench` command.

mod corpus;
mod measure;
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
    /// Run only the cases whose name contains this.
    #[arg(value_name = "NAME")]
    only: Option<String>,
    /// Run each case this many times and report the fastest.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    repeat: u32,
    /// Time limit per case.
    #[arg(long, value_name = "DURATION", default_value = "10", value_parser = limits::duration)]
    time_limit: Duration,
    /// Memory limit per case.
    #[arg(long, default_value = "1G", value_parser = limits::bytes)]
    memory_limit: u64,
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
    /// Benchmark a history streamed from standard input and print the result.
    #[arg(long, hide = true)]
    streamed: bool,
}

impl Bench {
    pub(crate) fn run(&self) -> u8 {
        let done = match (&self.one, &self.plot) {
            _ if self.streamed => measure::streamed_here(self.time_limit, self.memory_limit),
            (Some(file), _) => measure::here(file, self.time_limit, self.memory_limit),
            (None, Some(file)) => self.plot(file),
            (None, None) => self.table(),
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

    fn table(&self) -> io::Result<()> {
        let called = |name: &str| self.only.as_ref().is_none_or(|only| name.contains(only.as_str()));
        if self.corpus.is_empty() && !figures().iter().any(|figure| called(figure.name)) {
            let names: Vec<&str> = figures().iter().map(|figure| figure.name).collect();
            return Err(io::Error::other(format!(
                "no case matches that name; the cases are: {}",
                names.join("; ")
            )));
        }
        let folder = Folder::new(self.write.as_deref())?;
        let others = if self.porcupine.is_some() {
            format!(
                " {:>9} {:>12} {:>12} {:>8} {:>8} {:>8} {:>7}",
                "porcupine", "processor", "user", "peak", "faster", "by user", "smaller"
            )
        } else {
            String::new()
        };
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
                if let Some(program) = &self.porcupine {
                    theirs.push(fastest(self.repeat, || {
                        measure::by(program, &file, self.time_limit)
                    })?);
                }
                folder.discard(&file)?;
            }
            let theirs = (!theirs.is_empty()).then(|| corpus::sum(&theirs));
            print_row(&path.display().to_string(), &corpus::sum(&ours), theirs.as_ref())?;
        }
        if !self.corpus.is_empty() {
            return Ok(());
        }
        for figure in figures().iter().filter(|figure| called(figure.name)) {
            let file = folder.write(figure.name, &figure.simulation)?;
            let ours = self.measure(&file)?;
            let theirs = match &self.porcupine {
                Some(program) => Some(measure::by(program, &file, self.time_limit)?),
                None => None,
            };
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
            if power >= self.stream_from {
                let repeat = || measure::streamed_apart(&simulation, self.time_limit, self.memory_limit);
                let measured = fastest(self.repeat, repeat)?;
                writeln!(
                    io::stdout(),
                    "{operations:>12} operations: {:>8}, streamed {:>12}, CPU {:>12}, {:>6.0} \
                     ns/operation, peak {}",
                    measured.verdict,
                    millis(measured.wall),
                    millis(measured.processor),
                    measured.wall * 1e9 / operations as f64,
                    megabytes(measured.peak)
                )?;
                points.push(Point {
                    operations,
                    measured,
                    streamed: true,
                });
                continue;
            }
            let file = folder.write(&format!("{operations} operations"), &simulation)?;
            let measured = self.measure(&file)?;
            writeln!(
                io::stdout(),
                "{operations:>12} operations: {:>8}, load {:>12}, check {:>12}, {:>6.0} ns/operation, peak {}",
                measured.verdict,
                millis(measured.load),
                millis(measured.wall),
                (measured.load + measured.wall) * 1e9 / operations as f64,
                megabytes(measured.peak)
            )?;
            points.push(Point {
                operations,
                measured,
                streamed: false,
            });
            folder.discard(&file)?;
        }
        plot::draw(into, &points)
    }

    /// The fastest of several runs, each in a process of its own.
    fn measure(&self, file: &Path) -> io::Result<Measured> {
        fastest(self.repeat, || {
            measure::apart(file, self.time_limit, self.memory_limit)
        })
    }
}

fn fastest(repeat: u32, measure: impl Fn() -> io::Result<Measured>) -> io::Result<Measured> {
    let first = measure()?;
    (1..repeat).try_fold(first, |best, _| Ok(best.fastest(measure()?)))
}

/// One line of the table: ours, and what the other program took beside it.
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
            " {:>9} {:>12} {:>12} {:>8} {known:>1}{:>7.0} {known:>1}{:>7.0} {:>7.0}",
            theirs.verdict,
            millis(theirs.processor),
            millis(theirs.user),
            megabytes(theirs.peak),
            theirs.processor / ours.processor,
            theirs.user / ours.user,
            theirs.peak as f64 / ours.peak as f64,
        )?;
    }
    writeln!(out)
}

/// Where histories lie while they are measured.
struct Folder {
    path: PathBuf,
    kept: bool,
}

impl Folder {
    fn new(kept: Option<&Path>) -> io::Result<Folder> {
        let path = match kept {
            Some(path) => path.to_owned(),
            None => std::env::temp_dir().join(format!("checker-bench-{}", std::process::id())),
        };
        fs::create_dir_all(&path)?;
        Ok(Folder {
            path,
            kept: kept.is_some(),
        })
    }

    fn write(&self, name: &str, simulation: &Simulation) -> io::Result<PathBuf> {
        let path = self.path.join(name.replace([' ', ',', '%'], "-") + ".jsonl");
        measure::feed(simulation, BufWriter::new(fs::File::create(&path)?))?;
        Ok(path)
    }

    fn discard(&self, file: &Path) -> io::Result<()> {
        if self.kept { Ok(()) } else { fs::remove_file(file) }
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if !self.kept {
            // Whatever is left lies among temporary files; there is nobody to tell.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

fn millis(seconds: f64) -> String {
    format!("{:.2} ms", seconds * 1e3)
}

fn megabytes(bytes: u64) -> String {
    format!("{} MB", bytes >> 20)
}
