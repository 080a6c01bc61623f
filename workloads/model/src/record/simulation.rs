//! `simulation.json`: what a simulated run depends on, and what repeating it has shown.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;

use anyhow::{Context, Result};
use checker::history::Nanos;
use flate2::read::GzDecoder;
use jiff::tz::TimeZone;
use nemesis::FaultPlan;
use serde::{Deserialize, Serialize};

use crate::record::folder::write_whole;

const FILE: &str = "simulation.json";
/// The calls to a node's simulated disk, in its folder. Each line starts with its time in seconds.
pub const DISK_CALLS: &str = "disk-calls.log";
/// Files that programs read unasked, and that differ between machines with the same programs.
const GROUPS: [(&str, &[&str]); 2] = [
    ("the time zone files", &["/zoneinfo", "/tzdb.dat"]),
    ("the locale files", &["/lib/locale", "/share/locale", "/gconv"]),
];

/// Whatever names the host is here and not in the history, which must be the same everywhere.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The command that repeats the run.
    pub again: String,
    /// Notes on the faults that the run left out.
    pub notes: Vec<String>,
    /// The plan that the run was given. `plan.json` has the faults as they were injected.
    pub plan: Option<FaultPlan>,
    /// Why the guest did not finish the run.
    pub failure: Option<String>,
    /// Whether a second run has written the same history.
    pub exact: bool,
    pub onset: Option<Onset>,
    /// The processor's model, the guest's settings, and the SHA-256 of the kernel and of each file.
    pub inputs: BTreeMap<String, String>,
    /// The folders and links that the guest has looked at. `FOLDER/*` is a digest of the names that it listed.
    pub layout: BTreeMap<String, String>,
    /// A sentence about the programs that have spun for long.
    pub spinning: Option<String>,
}

/// The interval in which a failure became almost certain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Onset {
    pub from_ns: u64,
    pub to_ns: u64,
    /// The number of branches that were run from each end. All those from `to_ns` failed.
    pub branches: usize,
    /// How many of those from `from_ns` failed.
    pub failed_before: usize,
}

impl fmt::Display for Onset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from, to] = [self.from_ns, self.to_ns].map(|at| Nanos(at).as_seconds());
        let (all, before) = (self.branches, self.failed_before);
        write!(
            f,
            "Goes wrong between {from:.3} and {to:.3} s. With other timing and no new fault from {from:.3} s on, \
             {before} of {all} runs fail; from {to:.3} s on, {all} of {all}."
        )
    }
}

impl Record {
    /// `None` for a normal run.
    pub fn read(run: &Path) -> Result<Option<Self>> {
        let path = run.join(FILE);
        let read = || anyhow::Ok(serde_json::from_slice(&fs::read(&path)?)?);
        let record = path.exists().then(read).transpose();
        record.with_context(|| format!("cannot read {}; restore it, or repeat the run", path.display()))
    }

    pub fn write(&self, run: &Path) -> Result<()> {
        write_whole(&run.join(FILE), &serde_json::to_vec_pretty(self)?)
    }

    /// What a reader of the report must know.
    pub fn note(&self, is_finding: bool) -> String {
        let repeats = match (is_finding, self.exact) {
            (false, _) => {
                ". Threads switch only in system calls, so races within pure computation were not tested"
            }
            (true, true) => ". The finding is exact: a second run had the same history",
            (true, false) => ". `replay` checks whether the run repeats exactly",
        };
        let spinning = String::from_iter(self.spinning.iter().map(|note| format!("{note}. ")));
        format!("{spinning}All times are simulated, so latencies say nothing about speed{repeats}")
    }

    /// The names of the inputs that differ. One that only one run has read may be an effect, so those come last.
    pub fn changes(&self, other: &Self) -> Vec<String> {
        let [mut changed, unshared] = differences(&self.inputs, &other.inputs);
        let [rearranged, unvisited] = match self.layout.is_empty() || other.layout.is_empty() {
            true => Default::default(),
            false => differences(&self.layout, &other.layout),
        };
        let mut rest = [rearranged, unshared, unvisited].concat();
        for (group, marks) in GROUPS {
            let is_in = |name: &String| marks.iter().any(|mark| name.contains(mark));
            let first = changed.iter().chain(&rest).find(|name| is_in(name)).cloned();
            changed.retain(|name| !is_in(name));
            rest.retain(|name| !is_in(name));
            changed.extend(first.map(|name| format!("{group}, such as {name}")));
        }
        [changed, rest].concat()
    }
}

/// The names whose values differ, and those that only one map has.
fn differences(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> [Vec<String>; 2] {
    let (mut changed, mut unshared) = (Vec::new(), Vec::new());
    for name in BTreeSet::from_iter(old.keys().chain(new.keys())) {
        match (old.get(name), new.get(name)) {
            (Some(old), Some(new)) => changed.extend((old != new).then(|| name.clone())),
            (Some(_), None) => unshared.push(format!("{name} (no longer read)")),
            (None, _) => unshared.push(format!("{name} (new)")),
        }
    }
    [changed, unshared]
}

/// The time zone of the nodes' logs.
pub fn log_zone(run: &Path) -> TimeZone {
    if run.join(FILE).exists() {
        TimeZone::UTC
    } else {
        TimeZone::system()
    }
}

/// The first event in which two histories differ.
#[derive(Debug, PartialEq)]
pub struct Divergence {
    line: usize,
    /// `None` after the end of a history.
    events: [Option<String>; 2],
}

impl Divergence {
    /// Compares the events of two runs that precede `until_ns`.
    pub fn between(runs: [&Path; 2], until_ns: u64) -> Result<Option<Self>> {
        let open = |run: &Path| {
            let file: Box<dyn std::io::Read> = match File::open(run.join("history.jsonl.gz")) {
                Ok(packed) => Box::new(GzDecoder::new(packed)),
                Err(_) => Box::new(
                    File::open(run.join("history.jsonl"))
                        .with_context(|| format!("cannot read the history in {}", run.display()))?,
                ),
            };
            anyhow::Ok(BufReader::new(file).lines().skip(1))
        };
        let (mut old, mut new) = (open(runs[0])?, open(runs[1])?);
        let is_early = |event: &String| {
            let event: serde_json::Value = serde_json::from_str(event).unwrap_or_default();
            event["time"].as_u64().is_none_or(|time| time < until_ns)
        };
        let mut line = 1;
        loop {
            line += 1;
            let events = [old.next().transpose()?, new.next().transpose()?];
            if events[0] != events[1] || events[0].is_none() {
                let counts = events.iter().flatten().any(is_early);
                return Ok(counts.then_some(Self { line, events }));
            }
        }
    }
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [old, new] = self
            .events
            .each_ref()
            .map(|it| nemesis::os::out::one_line(it.as_deref().unwrap_or("(the end)")));
        write!(
            f,
            "line {} of the history differs:\n    before: {old:.200}\n    now:    {new:.200}",
            self.line
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn time_zone_and_locale_files_are_named_once_and_early() {
        let record = |inputs, layout| -> Record {
            serde_json::from_value(json!({"inputs": inputs, "layout": layout})).unwrap()
        };
        let old = record(
            json!({"/a": "1"}),
            json!({"/usr/share/zoneinfo/*": "1", "/lib/*": "1"}),
        );
        let new = record(
            json!({"/usr/lib/locale/a": "1", "/usr/lib/locale/b": "1"}),
            json!({"/usr/share/zoneinfo/*": "2", "/lib/*": "2"}),
        );
        let expected = [
            "the time zone files, such as /usr/share/zoneinfo/*",
            "the locale files, such as /usr/lib/locale/a (new)",
            "/lib/*",
            "/a (no longer read)",
        ];
        assert_eq!(old.changes(&new), expected);
        assert!(record(json!({"/a": "1"}), json!({})).changes(&old).is_empty());
    }

    #[test]
    fn divergence_is_the_first_differing_event_before_the_limit() {
        let line = |old: &[u64], new: &[u64], until| {
            let runs = [old, new].map(|times| {
                let run = tempfile::tempdir().unwrap();
                let events = String::from_iter(times.iter().map(|time| format!("{{\"time\":{time}}}\n")));
                fs::write(run.path().join("history.jsonl"), format!("{times:?}\n{events}")).unwrap();
                run
            });
            let found = Divergence::between([runs[0].path(), runs[1].path()], until);
            found.unwrap().map(|it| it.line)
        };
        assert_eq!(line(&[1, 5], &[1, 5], u64::MAX), None);
        assert_eq!(line(&[1, 5], &[1], u64::MAX), Some(3));
        assert_eq!(line(&[1, 5], &[1, 7], 6), Some(3));
        assert_eq!(line(&[1, 5], &[1, 7], 5), None);
    }
}
