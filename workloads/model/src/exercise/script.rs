//! Rounds of requests and faults, and the files that `--script` reads.

use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use nemesis::FaultSpec;
use serde::{Deserialize, Serialize};

use super::pattern::check_size;
use crate::finding::Signature;

/// The maximum size of a script in bytes. `MOST_STEPS` limits its number of rounds and of faults, and `MOST_SEQUENCES`
/// limits the number of sequences in a round.
const LARGEST_SCRIPT: u64 = 64 << 20;
const MOST_STEPS: usize = 10_000;
const MOST_SEQUENCES: usize = u16::MAX as usize;
/// The maximum length in bytes of a request's name, and of a fault's text form.
const LONGEST_NAME: usize = 1000;
/// Error messages abridge a quoted request or error that has more characters than this.
const QUOTED: usize = 300;

/// The result of `reduce`, in the run's folder.
pub const REDUCED_SCRIPT: &str = "reduced/script.json";

/// The script of the finding at this index of `results.json`.
pub fn script_file(index: usize) -> String {
    format!("script-{}.json", index + 1)
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The name of its template.
    pub name: String,
    pub text: String,
    /// How many of the round's faults precede it. If the last of them is a scenario, it is sent during that.
    #[serde(default)]
    pub after: usize,
    #[serde(skip)]
    pub is_accepted: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Purpose {
    #[default]
    Search,
    /// It lacks the requests or the faults of a difference. A field that still changes is unstable.
    Control,
    /// Its sequences are parts of failing ones.
    Trial,
    /// Its sequences need each of their requests and faults.
    Shrunk,
}

/// Sequences that share their faults.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Round {
    pub purpose: Purpose,
    pub faults: Vec<FaultSpec>,
    pub sequences: Vec<Vec<Request>>,
}

/// One sequence with its faults.
#[derive(Debug, Clone, PartialEq)]
pub struct Case {
    pub faults: Vec<FaultSpec>,
    pub requests: Vec<Request>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Script {
    pub rounds: Vec<Round>,
    /// Requests that show in a dump. They are sent last, so a replica that has their keys has caught up.
    #[serde(default)]
    pub marker: Vec<Request>,
    /// Whether its differences are then shrunk, so that their signatures name a request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shrink: bool,
}

impl Request {
    /// Whether the request uses keys that belong to its own sequence.
    pub fn has_key(&self) -> bool {
        self.text.contains("{prefix}") || self.text.contains("{id}")
    }
}

/// Shortens a long text to its start and end, joined by an ellipsis. A short text is returned unchanged.
pub fn abridged(text: &str) -> String {
    let end = text.char_indices().rev().nth(QUOTED / 3).map_or(0, |(at, _)| at);
    match text.chars().nth(QUOTED) {
        Some(_) => format!("{text:.*} ... {}", QUOTED * 2 / 3, &text[end..]),
        None => text.to_owned(),
    }
}

impl Case {
    /// An identifier that is equal for two cases with the same requests and the same faults.
    pub fn id(&self) -> String {
        serde_json::json!([self.faults, self.requests]).to_string()
    }

    /// Returns `signature` with this case's faults recorded as the faults that the bug needs.
    pub fn needed_by(&self, signature: Signature) -> Signature {
        let labels = Vec::from_iter(self.faults.iter().map(FaultSpec::label));
        signature.needing(labels.iter().map(String::as_str))
    }

    pub fn into_round(self, purpose: Purpose) -> Round {
        Round {
            purpose,
            faults: self.faults,
            sequences: vec![self.requests],
        }
    }
}

pub fn is_scenario(fault: &FaultSpec) -> bool {
    fault.script().is_some()
}

impl Round {
    /// Whether the last of its first `after` faults is a scenario.
    pub fn has_scenario_at(&self, after: usize) -> bool {
        self.faults.get(after.wrapping_sub(1)).is_some_and(is_scenario)
    }

    pub fn remove_faults(&mut self) {
        self.faults.clear();
        self.sequences.iter_mut().flatten().for_each(|it| it.after = 0);
    }

    /// Its requests and faults in order, for a report. `prefix` gives that of a sequence's keys.
    pub fn lines(&self, prefix: impl Fn(usize) -> String) -> Vec<String> {
        let mut lines = Vec::new();
        for after in 0..=self.faults.len() {
            for (sequence, requests) in self.sequences.iter().enumerate() {
                for request in requests.iter().filter(|it| it.after == after) {
                    lines.push(abridged(&request.text.replace("{prefix}", &prefix(sequence))));
                }
            }
            lines.extend(self.faults.get(after).map(|fault| format!("[{fault}]")));
        }
        lines
    }
}

impl Script {
    pub fn read(path: &Path) -> Result<Self> {
        let read = || {
            let (file, mut bytes) = (std::fs::File::open(path)?, Vec::new());
            let is_small = file.metadata()?.len() <= LARGEST_SCRIPT
                && file.take(LARGEST_SCRIPT + 1).read_to_end(&mut bytes)? as u64 <= LARGEST_SCRIPT;
            ensure!(
                is_small,
                "it is larger than {} MiB; remove some rounds",
                LARGEST_SCRIPT >> 20
            );
            Self::parse(&bytes)
        };
        read().with_context(|| format!("cannot read the script {}", path.display()))
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<Self> {
        let script: Self = serde_json::from_slice(bytes).map_err(|it| anyhow!(abridged(&it.to_string())))?;
        ensure!(
            script.rounds.len().max(script.faults().count()) <= MOST_STEPS,
            "it has more than {MOST_STEPS} rounds or faults; remove some"
        );
        let check = |request: &Request| {
            ensure!(
                request.name.len() <= LONGEST_NAME,
                "the name of a request is longer than {LONGEST_NAME} bytes"
            );
            check_size(&request.text).map_err(|why| anyhow!("`{}`: {why}", abridged(&request.text)))
        };
        script.marker.iter().try_for_each(check).context("marker")?;
        for (number, round) in (1..).zip(&script.rounds) {
            let (count, mut requests) = (round.sequences.len(), round.sequences.iter().flatten());
            // A round that shrinks failing sequences may have up to three times as many sequences as a search round.
            let most = if round.purpose == Purpose::Search {
                MOST_SEQUENCES
            } else {
                3 * MOST_SEQUENCES
            };
            ensure!(
                count <= most,
                "round {number} has {count} sequences; split it into rounds of at most {most}"
            );
            ensure!(
                round.faults.iter().all(|it| it.to_string().len() <= LONGEST_NAME),
                "a fault of round {number} is longer than {LONGEST_NAME} bytes"
            );
            ensure!(
                requests.clone().all(|it| it.after <= round.faults.len()),
                "`after` of a request exceeds the faults of round {number}"
            );
            requests
                .try_for_each(check)
                .with_context(|| format!("round {number}"))?;
        }
        Ok(script)
    }

    pub fn faults(&self) -> impl Iterator<Item = &FaultSpec> {
        self.rounds.iter().flat_map(|round| &round.faults)
    }

    pub fn requests(&self) -> usize {
        self.rounds
            .iter()
            .flat_map(|round| &round.sequences)
            .map(Vec::len)
            .sum()
    }
}
