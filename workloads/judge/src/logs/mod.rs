//! Reads the nodes' logs in a run's folder: their lines with times, their errors, and how they end.

pub(crate) mod digest;
mod ending;
mod exceptions;
pub(crate) mod excerpt;
pub(crate) mod exit_log;
mod line;

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use checker::history::{History, Nanos};
use nemesis::Record;
use ordeal_model::simulation;

use crate::analysis::{Conduct, Entry, Timeline};
pub(crate) use digest::{LogDigest, Moments};
pub(crate) use ending::{FAILURES, SURVIVED, log_ending};
pub use excerpt::LogExcerpt;
pub(crate) use line::is_warning;

pub const LOG: &str = "node.log";
/// The file that dates the lines without a timestamp. Each line has a time in nanoseconds, and the log's size then.
pub const SIZES: &str = "log-sizes.txt";

pub(crate) fn open(run: &Path, node: &str) -> std::io::Result<File> {
    File::open(run.join(node).join(LOG))
}

/// When the log in the `folder` of a node had which size.
pub fn sizes(folder: &Path) -> Vec<(i64, u64)> {
    let parse = |line: &str| {
        let (at, size) = line.split_once(' ')?;
        at.parse().ok().zip(size.parse().ok())
    };
    let text = fs::read_to_string(folder.join(SIZES)).unwrap_or_default();
    text.lines().filter_map(parse).collect()
}

/// A note on the worst exception that a node logged, for a run without a finding.
pub fn exception_note(dir: &Path, history: &History) -> Option<String> {
    let found = history.header().nodes.iter().filter_map(|node| {
        let folder = dir.join(node);
        Some((
            node,
            LogDigest::unhandled(File::open(folder.join(LOG)).ok()?, &sizes(&folder))?,
        ))
    });
    let (node, exception) = found.min_by_key(|(_, it)| it.handling)?;
    Some(format!("{node} logged {exception}. See {node}/{LOG}"))
}

/// The digest of a node's log, unless that is unreadable. Rejoins after `failed_at` are ignored.
pub fn digest(
    dir: &Path,
    history: &History,
    conduct: &Conduct,
    name: &str,
    failed_at: Option<Nanos>,
) -> Option<LogDigest> {
    let first_fault = conduct.faults.first().map(|it| Nanos(it.from_ns));
    let calm_until = first_fault.filter(|at| failed_at.is_none_or(|failed| *at < failed));
    let crashed = history
        .nemesis_events()
        .iter()
        .find_map(|event| match Entry::of(event) {
            Entry::Record(Record::Crashed { node, .. }) if node.as_str() == name => Some(event.time),
            _ => None,
        });
    let until = crashed.or(failed_at).unwrap_or(Nanos(u64::MAX));
    let moments = Moments {
        zone: Some(simulation::log_zone(dir)),
        zero: history
            .header()
            .started
            .as_ref()
            .and_then(|started| started.parse().ok()),
        rejoined: Timeline::of(history, conduct).last_rejoin(name, until),
        crashed,
        calm_until: calm_until.unwrap_or_default(),
        sizes: sizes(&dir.join(name)),
    };
    LogDigest::read(open(dir, name).ok()?, moments).ok()
}

/// The relevant part of a log. A missing log gives an empty excerpt.
pub fn excerpt(dir: &Path, node: &str, window: Option<(jiff::Timestamp, jiff::Timestamp)>) -> LogExcerpt {
    let path = dir.join(node).join(LOG);
    match File::open(&path).and_then(|file| LogExcerpt::read_in(file, window, &simulation::log_zone(dir))) {
        Ok(excerpt) => excerpt,
        Err(error) if error.kind() == ErrorKind::NotFound => LogExcerpt::default(),
        Err(error) => LogExcerpt {
            tail: vec![format!("{}: {error}", path.display())],
            ..LogExcerpt::default()
        },
    }
}
