//! `workloads controls`: runs real systems whose verdicts are known, and compares the results.
//!
//! A suite that calls everything valid would pass its own tests. Each row of the `table` therefore pairs a real system
//! and real faults with an expected verdict: some systems are invalid by design, and others must always be valid. Each
//! row is an ordinary run in a child process with a timeout. Results are saved next to the runs, so that an interrupted
//! command can resume. Ctrl-C stops the current run and discards it.

mod known_bugs;
mod table;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use serde::{Deserialize, Serialize};

pub use table::{ROWS, Row, Verdict};

use super::{Attempts, Executor, Job, Ran, Results, STOPPED, bound, score};
use crate::campaign;
use crate::cluster::binary::{Binary, installed_package};
use crate::record::folder::write_whole;
use crate::system::{System, nearest};
use known_bugs::{Expected, counts_as_invalid, version_of};

/// Flags of `controls`.
#[derive(Debug, Clone, Args)]
pub struct ControlsArgs {
    /// Run only the controls whose names start with one of these comma-separated prefixes
    #[arg(long, value_name = "NAME,...")]
    pub only: Vec<String>,
    /// Number of runs of each control
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100), value_name = "N")]
    pub times: u32,
    /// Start from scratch instead of resuming
    #[arg(long)]
    pub fresh: bool,
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR")]
    pub store: PathBuf,
}

/// The result of one run of a row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Found {
    /// The row's name.
    pub row: String,
    /// The repetition number, from 1.
    pub round: u32,
    /// The seed of the run.
    pub seed: u64,
    /// The verdict, or the reason that there is none.
    pub verdict: Outcome,
    /// The total duration, in seconds.
    pub took_s: f64,
    /// When the violation became visible, in seconds since the start of the load.
    pub violation_s: Option<f64>,
    /// When the violation became visible, in seconds since the start of the active or most recent fault.
    pub since_fault_s: Option<f64>,
    /// The fault that `since_fault_s` refers to.
    pub fault: Option<String>,
    /// The version of the system under test.
    pub version: String,
    /// The run's directory.
    pub folder: PathBuf,
    /// SHA-256 of the program that checked the run.
    #[serde(default)]
    pub runner: String,
}

/// The outcome of a row's run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The run was valid.
    Legal,
    /// The run found a violation.
    Illegal,
    /// The run was inconclusive, for this reason.
    Unknown(String),
    /// The system is not installed; the string says how to install it.
    Missing(String),
    /// The run hung or failed, for this reason.
    Broken(String),
}

impl Outcome {
    fn word(&self) -> String {
        match self {
            Self::Legal => "valid".to_owned(),
            Self::Illegal => "invalid".to_owned(),
            Self::Unknown(why) => format!("unknown ({why})"),
            Self::Missing(hint) => format!("not installed ({hint})"),
            Self::Broken(why) => format!("no verdict ({why})"),
        }
    }
}

/// An entry of the results file.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    #[serde(flatten)]
    found: Found,
    /// The checker's name for the violation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    anomaly: Option<String>,
}

impl Record {
    fn is_as_expected(&self, row: &Row) -> bool {
        Expected::of(row, &self.found.version).accepts(&self.found.verdict, self.anomaly.as_deref())
    }

    /// Its cells under [`COLUMNS`].
    fn cells(&self, row: &Row) -> [String; 7] {
        let found = &self.found;
        let mark = if self.is_as_expected(row) { "" } else { " **(!)**" };
        let violation = match (found.violation_s, &found.fault, found.since_fault_s) {
            (Some(at), Some(fault), Some(since)) => format!("{at:.2} s; {since:.2} s after {fault}"),
            (Some(at), ..) => format!("{at:.2} s"),
            (None, ..) => "none".to_owned(),
        };
        [
            row.name.to_owned(),
            row.nemesis.to_owned(),
            Expected::of(row, &found.version).to_string(),
            found.verdict.word() + mark,
            violation,
            format!("{:.0} s", found.took_s),
            found.version.clone(),
        ]
    }
}

/// The name of the results file.
const FILE: &str = "controls.json";
const COLUMNS: &str = "control | faults | expected | result | first violation | duration | version";

/// Runs the rows. Returns 0 if all results are as expected, 1 if one is not, and 2 if one has no verdict or the command
/// was interrupted.
///
/// # Errors
/// When a requested row does not exist, or the results directory cannot be written.
pub fn run(args: &ControlsArgs) -> Result<u8> {
    let rows = chosen(&args.only)?;
    let folder = score::directory(&args.store.join("controls"), "--store")?;
    let (file, runner) = (folder.join(FILE), score::runner()?);
    let mut found = if args.fresh { Vec::new() } else { earlier(&file)? };
    // Results from another build of this program are discarded.
    found.retain(|old| old.found.runner == runner);
    let all = (1..=args.times).flat_map(|round| rows.iter().map(move |row| (*row, round)));
    let is_done = |(row, round): &(&Row, u32)| {
        (found.iter()).any(|old| old.found.row == row.name && old.found.round == *round)
    };
    let mut queue: Vec<_> = all.clone().filter(|run| !is_done(run)).collect();
    if queue.is_empty() {
        // The last invocation finished, so this one starts over.
        found.retain(|old| !rows.iter().any(|row| row.name == old.found.row));
        queue = all.collect();
    } else if !found.is_empty() {
        nemesis::say!("resuming from {} (--fresh starts from scratch)", file.display());
    }
    let executor = Executor {
        attempts: &Attempts::new()?,
        store: &folder,
        deadline: None,
    };
    for (row, round) in queue {
        let Some(record) = run_row(executor, row, round, &runner)? else {
            nemesis::say!("{STOPPED}");
            return Ok(2);
        };
        let [_, _, expected, result, violation, took, _] = record.cells(row);
        nemesis::say!(
            "{:34} {result} in {took}; expected: {expected}; violation: {violation}",
            ""
        );
        found.push(record);
        write_whole(&file, &serde_json::to_vec_pretty(&found)?)?;
    }
    let text = as_table(&rows, &found);
    nemesis::say!("\n{text}");
    write_whole(&folder.join("controls.md"), text.as_bytes())?;
    let codes = by_row(&rows, &found).filter_map(|(row, record)| match record.found.verdict {
        _ if record.is_as_expected(row) => None,
        Outcome::Legal | Outcome::Illegal => Some(1),
        _ => Some(2),
    });
    Ok(codes.min().unwrap_or(0))
}

/// The rows whose names start with one of `only`, or all rows if it is empty.
fn chosen(only: &[String]) -> Result<Vec<&'static Row>> {
    if only.is_empty() {
        return Ok(ROWS.iter().collect());
    }
    let only: Vec<String> = only.iter().flat_map(|typed| names(typed)).collect();
    for name in &only {
        if !is_beginning(name) {
            let meant = nearest(name, ROWS.iter().map(|row| row.name));
            let hint = meant.map_or(String::new(), |meant| format!(" (did you mean `{meant}`?)"));
            let names: Vec<&str> = ROWS.iter().map(|row| row.name).collect();
            bail!(
                "--only {name}: no control starts with that{hint}; the controls are: {}",
                names.join("; ")
            );
        }
    }
    let begins = |row: &&Row| only.iter().any(|name| row.name.starts_with(name.as_str()));
    Ok(ROWS.iter().filter(begins).collect())
}

fn is_beginning(name: &str) -> bool {
    ROWS.iter().any(|row| row.name.starts_with(name))
}

/// Splits a comma-separated list of names. Names may contain commas, so each is the longest prefix of some row's name.
fn names(typed: &str) -> Vec<String> {
    let mut pieces: Vec<&str> = typed.split(',').collect();
    let mut names = Vec::new();
    while !pieces.is_empty() {
        let name = |count: usize| pieces[..count].join(",").trim().to_owned();
        let count = (1..=pieces.len()).rev().find(|count| is_beginning(&name(*count)));
        let count = count.unwrap_or(1);
        names.push(name(count));
        pieces.drain(..count);
    }
    names
}

fn earlier(file: &Path) -> Result<Vec<Record>> {
    match std::fs::read(file) {
        Ok(bytes) => serde_json::from_slice(&bytes)
            .with_context(|| format!("{} is damaged (--fresh starts from scratch)", file.display())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error).with_context(|| file.display().to_string()),
    }
}

/// Runs one round of a row. Returns `None` if interrupted.
fn run_row(executor: Executor<'_>, row: &Row, round: u32, runner: &str) -> Result<Option<Record>> {
    let (name, mut arguments) = (row.name, row.arguments());
    nemesis::say!("{name:<34} round {round}: workloads {}", arguments.join(" "));
    let system = System::find(row.system)?;
    let mut found = Found {
        row: row.name.to_owned(),
        round,
        seed: row.seed,
        verdict: Outcome::Broken("not started".to_owned()),
        took_s: 0.0,
        violation_s: None,
        since_fault_s: None,
        fault: None,
        version: String::new(),
        folder: executor.store.to_owned(),
        runner: runner.to_owned(),
    };
    match Binary::of(&system, None) {
        Ok(binary) => found.version = version_of(row, installed_package(&system), binary.version),
        Err(error) => {
            found.verdict = Outcome::Missing(error.to_string());
            return Ok(Some(Record { found, anomaly: None }));
        }
    }
    arguments.extend(Expected::of(row, &found.version).flag());
    let stem = name.replace([' ', ',', '='], "-");
    let log = executor.store.join(format!("{stem}.{round}.log"));
    let ran = executor.run(&Job {
        label: name.to_owned(),
        arguments,
        estimate: row.time_limit,
        timeout: bound(row.time_limit * 4, Duration::ZERO),
        log: Some(log.clone()),
        ..Job::default()
    })?;
    ran.map(|ran| record_of(row, found, ran, &log)).transpose()
}

/// Completes `found` with the result of its run.
fn record_of(row: &Row, mut found: Found, ran: Ran, log: &Path) -> Result<Record> {
    found.took_s = ran.took.as_secs_f64();
    let findings = ran.results.as_ref().map(Results::findings).unwrap_or_default();
    found.verdict = match ran.verdict() {
        campaign::Verdict::Valid if !findings.is_empty() => Outcome::Illegal,
        campaign::Verdict::Valid => Outcome::Legal,
        campaign::Verdict::Illegal => Outcome::Illegal,
        campaign::Verdict::Unknown(why) => Outcome::Unknown(why.into_iter().next().unwrap_or_default()),
        campaign::Verdict::Broken(why) => Outcome::Broken(format!("{why}; see {}", log.display())),
    };
    found.folder = ran.folder.unwrap_or(found.folder);
    let mut anomaly = None;
    if found.verdict == Outcome::Illegal {
        let results = Results::read(&found.folder)?;
        anomaly = (results.analysis.anomaly().map(str::to_owned)).or_else(|| results.anomaly());
        // The counterexample may be of the published bug although the run also found another.
        if let Expected::LegalOr(_) = Expected::of(row, &found.version) {
            anomaly = crate::finding::principal(&findings).map(|it| it.signature.what.clone());
        }
        match results.violation {
            Some(violation) => {
                found.violation_s = Some(violation.at_s);
                found.since_fault_s = violation.since_fault_s;
                found.fault = violation.fault;
            }
            None if counts_as_invalid(row, anomaly.as_deref()) => {}
            None => found.verdict = Outcome::Broken(results.sentence),
        }
    }
    Ok(Record { found, anomaly })
}

/// The records of these rows, in the order of the rows.
fn by_row<'a>(rows: &'a [&'a Row], records: &'a [Record]) -> impl Iterator<Item = (&'a Row, &'a Record)> {
    rows.iter()
        .flat_map(move |row| records.iter().map(move |record| (*row, record)))
        .filter(|(row, record)| record.found.row == row.name)
}

fn as_table(rows: &[&Row], records: &[Record]) -> String {
    score::markdown(COLUMNS, by_row(rows, records).map(|(row, it)| it.cells(row)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_a_run_that_can_be_typed() {
        for row in ROWS {
            let args = crate::config::RunArgs::parse(row.arguments()).expect("a command line");
            crate::config::Settings::new(&args).unwrap_or_else(|error| panic!("{}: {error:#}", row.name));
        }
    }

    #[test]
    fn both_verdicts_are_expected_of_the_same_kind_of_store() {
        for verdict in [Verdict::Legal, Verdict::Illegal] {
            assert!(ROWS.iter().filter(|row| row.expected == verdict).count() >= 4);
        }
        let mut names: Vec<&str> = ROWS.iter().map(|row| row.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), ROWS.len(), "names are unique");
    }

    #[test]
    fn rows_are_chosen_by_the_beginning_of_their_names() {
        let rows = chosen(&["etcd".to_owned()]).expect("there");
        assert!(!rows.is_empty() && rows.iter().all(|row| row.name.starts_with("etcd")));
        let error = chosen(&["etdc".to_owned()]).expect_err("none").to_string();
        assert!(
            error.contains("no control starts with that") && !error.contains('\n'),
            "{error}"
        );
    }

    #[test]
    fn a_name_with_a_comma_is_one_name() {
        let named = |typed: &str| -> Vec<&str> {
            let rows = chosen(&[typed.to_owned()]).expect("there");
            rows.into_iter().map(|row| row.name).collect()
        };
        for row in ROWS {
            assert!(named(row.name).contains(&row.name), "{}", row.name);
        }
        assert_eq!(
            named("etcd, linearizable reads,zookeeper, get"),
            ["etcd, linearizable reads", "zookeeper, get"]
        );
        assert_eq!(
            named("dqlite, nats, plain"),
            ["dqlite-demo", "nats, plain writes"]
        );
        assert!(chosen(&["etcd, nonsense".to_owned()]).is_err());
    }

    #[test]
    fn a_table_marks_what_is_not_as_expected() {
        let row = &ROWS[0];
        let found = Found {
            row: row.name.to_owned(),
            round: 1,
            seed: 1,
            verdict: Outcome::Unknown("too few".to_owned()),
            took_s: 3.0,
            violation_s: None,
            since_fault_s: None,
            fault: None,
            version: "1.0".to_owned(),
            folder: PathBuf::new(),
            runner: String::new(),
        };
        // As an earlier version stored it, without an anomaly.
        let stored = serde_json::to_string(&found).expect("plain data");
        let record: Record = serde_json::from_str(&stored).expect("still opens");
        assert_eq!(record.found, found);
        assert!(as_table(&[row], &[record]).contains("unknown (too few) **(!)**"));
    }
}
