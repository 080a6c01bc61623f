//! What a load did, and one state that a crash during it leaves.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use checker::history::Value;
use nemesis::disk::{Image, Trace};
use ordeal_judge::Finding;
use ordeal_judge::crash_state::{Past, Violation};
use ordeal_model::Invocation;

/// The most bytes that one node may write during a recording. All of them are kept in memory.
pub(super) const LIMIT: u64 = 1 << 30;
/// The size of the disk's pages, in bytes.
pub(super) const PAGE: usize = 4096;

pub(super) struct Recording {
    /// The calls of each node's disk.
    pub(super) traces: Vec<Trace>,
    /// Each node's files outside its data directory.
    pub(super) dirs: Vec<Image>,
    pub(super) load: Load,
}

impl Recording {
    pub(super) fn new(traces: Vec<Trace>, dirs: Vec<Image>, load: Load) -> Result<Self> {
        ensure!(
            traces.iter().all(Trace::is_complete),
            "more than {} MiB were written to one disk, which is the most that can be recorded; use a smaller load, or \
             smaller or sparse files",
            LIMIT >> 20
        );
        Ok(Self { traces, dirs, load })
    }
}

/// The client's side of a recording.
#[derive(Default)]
pub(super) struct Load {
    /// The writes that were not refused, in the order of their acknowledgements. A command has none.
    pub(super) writes: Vec<Invocation>,
    /// For each write, a time before it was sent.
    pub(super) sent: Vec<Instant>,
    /// When each write was acknowledged; the last ones may not have been. For a command, when it printed each piece.
    pub(super) acknowledged: Vec<Instant>,
    /// What each acknowledged write returned.
    pub(super) results: Vec<Value>,
    /// The requests of `[exercise]` that were refused, by their places in `writes`, with their errors.
    pub(super) refused: Vec<(usize, String)>,
    /// The ranges of `writes` that were concurrent.
    pub(super) batches: Vec<Range<usize>>,
    /// The pieces of a command's standard output.
    pub(super) output: Vec<Vec<u8>>,
    /// Why those pieces may have arrived later than the command has printed them, and what to do.
    pub(super) late_output: Option<&'static str>,
    /// The moments at which the store was down, and after which it started with all of its writes.
    pub(super) restarts: Vec<Instant>,
    /// The part of the load that was added to make the store grow. What follows it is not explored.
    pub(super) growth: Option<Range<Instant>>,
    /// The longest that the store took to start and be read, or the check to run.
    pub(super) startup: Duration,
    /// Why it ended before its last step, if the store failed.
    pub(super) failure: Option<String>,
    /// How the store ended, if it failed during a graceful stop.
    pub(super) failed_stop: Option<String>,
    /// The script's writes that the store refused however often they were sent.
    pub(super) refusals: Vec<Refusal>,
    /// The functions of all writes that failed.
    pub(super) refused_functions: std::collections::BTreeSet<&'static str>,
    /// Whether a command was killed at its time limit.
    pub(super) timed_out: bool,
    /// What the store served wrongly after a restart or a disk error. Its files may still be intact.
    pub(super) violation: Option<Violation>,
    /// The first failed check that the store has logged, with its line.
    pub(super) assertion: Option<(Finding, String)>,
    /// What else was not tested.
    pub(super) notes: Vec<String>,
}

pub(super) struct Refusal {
    pub(super) write: Invocation,
    pub(super) error: String,
    /// How many writes had been acknowledged.
    pub(super) after: usize,
}

impl Load {
    /// The load until `sent` writes had been sent and there had been `acknowledged` acknowledgements.
    pub(super) fn past(&self, sent: usize, acknowledged: usize) -> Past<'_> {
        Past {
            writes: &self.writes[..sent],
            acknowledged,
            results: &self.results,
            batches: &self.batches[..self.batches.partition_point(|batch| batch.end <= sent)],
            output: self.output.get(..acknowledged).unwrap_or_default(),
        }
    }
}

/// All that is needed to test one state of the disks.
pub(super) struct CrashState<'a> {
    pub(super) data: Vec<Image>,
    /// The nodes' other files.
    pub(super) dirs: &'a [Image],
    pub(super) past: Past<'a>,
    /// How long a healthy start took.
    pub(super) startup: Duration,
}

impl CrashState<'_> {
    /// How long a start may take at the first attempt.
    pub(super) fn limit(&self) -> Duration {
        self.startup * 3 + Duration::from_secs(1)
    }

    /// How long a start may take at a second attempt. Only a hang that also outlasts the recovery limit is a finding.
    pub(super) fn generous_limit(&self) -> Duration {
        self.limit() + Duration::from_secs(10)
    }
}
