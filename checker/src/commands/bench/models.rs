//! Benchmarks each model from file to verdict, beside a key-value history of the same length.

use std::io::{self, Write};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::measure::{self, Measured};
use super::{Bench, Folder, fastest, megabytes, millis, ratio};

/// A benchmark case: a kind of history, which is measured at two lengths.
pub(super) struct Case {
    pub(super) name: &'static str,
    /// Arguments for `checker generate`.
    arguments: &'static str,
}

const fn case(name: &'static str, arguments: &'static str) -> Case {
    Case { name, arguments }
}

/// The benchmark cases. The first is the baseline for the others.
#[rustfmt::skip]
pub(super) const CASES: [Case; 14] = [
    case("kv valid", "--model kv --keys 1000"),
    case("set valid", "--model set"),
    case("set lost adds", "--model set --bug lost-updates --share 0.01"),
    case("queue valid", "--model queue"),
    case("queue reordered", "--model queue --bug stale-reads --share 0.01"),
    case("queue lost enqueues", "--model queue --bug lost-updates --share 0.1"),
    case("bag valid", "--model unordered-queue"),
    case("bag falsely empty", "--model unordered-queue --bug stale-reads --share 0.01"),
    case("counter valid, adds of 1", "--model counter --values 1"),
    case("counter valid, adds of 1-5", "--model counter"),
    case("counter stale reads", "--model counter --bug stale-reads --share 0.01"),
    case("counter lost adds", "--model counter --bug lost-updates --share 0.1"),
    case("list-append valid", "--model list-append --keys 10"),
    case("rw-register valid", "--model rw-register --keys 10"),
];

impl Case {
    fn has_transactions(&self) -> bool {
        self.arguments.contains("list-append") || self.arguments.contains("rw-register")
    }

    /// Runs `checker generate` in a child, so that its memory does not count for this process. A bug occurs only in
    /// the last tenth of the history, so the rest must be checked first.
    fn generate(&self, operations: u64, file: &Path) -> io::Result<()> {
        let own = self.arguments;
        let mut arguments = format!("generate {own} --operations {operations} --processes 20 --unknown 0.01");
        if own.contains("--bug") {
            arguments += &format!(" --bug-after {}", operations / 10 * 9);
        }
        let mut command = Command::new(std::env::current_exe()?);
        measure::output(command.args(arguments.split(' ')).arg(file)).map(drop)
    }
}

/// Prints the table of the cases that were asked for, if there are any.
pub(super) fn table(bench: &Bench, folder: &Folder) -> io::Result<()> {
    let wanted = |case: &&Case| bench.wants(case.name);
    if !CASES.iter().any(|case| wanted(&case)) {
        return Ok(());
    }
    let mut out = io::stdout();
    let heads = ["verdict", "elapsed", "processor", "peak"];
    write!(out, "{:<26} {:>10}", "from file to verdict", "operations")?;
    columns(heads)?;
    columns(["time/kv", "peak/kv", "growth"])?;
    if bench.against.is_some() {
        columns([
            "other",
            heads[1],
            heads[2],
            heads[3],
            "faster",
            "by elapsed",
            "smaller",
        ])?;
    }
    writeln!(out)?;
    let (own, mut baselines) = (std::env::current_exe()?, Vec::new());
    for case in CASES[..1].iter().chain(CASES[1..].iter().filter(wanted)) {
        let (time, memory) = match case.has_transactions() {
            true => (
                bench.time_limit.unwrap_or(Duration::from_secs(120)),
                bench.memory_limit.unwrap_or(4 << 30),
            ),
            false => bench.limits(),
        };
        let mut shorter: Option<f64> = None;
        for (row, operations) in [bench.operations / 10, bench.operations].into_iter().enumerate() {
            let file = folder.file(&format!("{} {operations}", case.name));
            case.generate(operations, &file)?;
            let measured = |program: &Path| {
                fastest(bench.repeat, || {
                    measure::command_apart(program, &file, time, memory)
                })
            };
            let (ours, theirs) = (
                measured(&own)?,
                bench.against.as_deref().map(measured).transpose()?,
            );
            folder.discard(&file)?;
            if baselines.len() == row {
                baselines.push(ours.clone());
            }
            write!(out, "{:<26} {operations:>10}", case.name)?;
            costs(&ours)?;
            columns([
                ratio(ours.processor, baselines[row].processor),
                ratio(ours.peak as f64, baselines[row].peak as f64),
                shorter.map_or_else(|| "-".to_owned(), |shorter| ratio(ours.processor, shorter)),
            ])?;
            if let Some(theirs) = theirs {
                costs(&theirs)?;
                columns([
                    ratio(theirs.processor, ours.processor),
                    ratio(theirs.wall, ours.wall),
                    ratio(theirs.peak as f64, ours.peak as f64),
                ])?;
            }
            writeln!(out)?;
            shorter = Some(ours.processor);
        }
    }
    Ok(())
}

fn costs(measured: &Measured) -> io::Result<()> {
    let (elapsed, processor) = (millis(measured.wall), millis(measured.processor));
    columns([&measured.verdict, &elapsed, &processor, &megabytes(measured.peak)])
}

fn columns<const N: usize>(cells: [impl AsRef<str>; N]) -> io::Result<()> {
    cells
        .iter()
        .try_for_each(|cell| write!(io::stdout(), " {:>11}", cell.as_ref()))
}
