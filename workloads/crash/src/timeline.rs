//! The calls of all disks in one order, and the states that a power failure can leave between them.
//!
//! Point `p` is the time after call `p` and before the next. Calls are numbered from 1 across all nodes.

use std::ops::Range;
use std::time::Instant;

use nemesis::disk::{Deviation, Image, Replay, Trace, TracedCall};
use ordeal_judge::crash_state::Past;

use super::recording::{CrashState, Recording};

/// The number of evenly spaced points at which the disks are cached, so that reaching any point replays few calls.
const CHECKPOINTS: usize = 32;
/// The calls that are kept after the last point of interest, to find the sync that ends a window.
const LATER_CALLS: usize = 200;

/// One way in which a node's disk lacks what was written to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Loss {
    pub(super) node: usize,
    pub(super) deviation: Deviation,
}

impl Loss {
    /// Whether it keeps a part of a file's unsynced data.
    pub(super) fn is_torn(self) -> bool {
        self.deviation.inode().is_some() && !matches!(self.deviation, Deviation::Data { .. })
    }
}

pub(super) struct Timeline<'a> {
    pub(super) recording: &'a Recording,
    /// Each call with its node.
    pub(super) calls: Vec<(usize, TracedCall)>,
    /// The numbers of each node's calls.
    numbers: Vec<Vec<usize>>,
    /// The point at which each write was sent.
    sent: Vec<usize>,
    /// The point at which each write was acknowledged.
    pub(super) acknowledged: Vec<usize>,
    /// If these are the calls of a recovery: the point of the load at which the power had failed.
    pub(super) first_failure: Option<usize>,
    checkpoints: Vec<Disks<'a>>,
}

/// All disks at one point.
#[derive(Clone)]
pub(super) struct Disks<'a> {
    pub(super) point: usize,
    pub(super) replays: Vec<Replay<'a>>,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(recording: &'a Recording) -> Self {
        let (mut timeline, load) = (Self::of_calls(recording, &recording.traces), &recording.load);
        timeline.sent = load.sent.iter().map(|at| timeline.point_of(*at)).collect();
        // Changes in a memory map reach the disk after they were made, so those right after a response precede it.
        let acknowledged = load.acknowledged.iter().map(|at| {
            let (point, next) = (
                timeline.point_of(*at),
                load.sent.get(load.sent.partition_point(|sent| sent < at)),
            );
            let later = timeline.calls[point..].iter();
            point
                + later
                    .take_while(|(_, call)| call.is_mapped && next.is_none_or(|next| call.at < *next))
                    .count()
        });
        timeline.acknowledged = acknowledged.collect();
        timeline
    }

    /// The timeline of a recovery from a power failure at `point`. No write is sent or acknowledged during it.
    pub(super) fn of_recovery(&self, point: usize, traces: &'a [Trace]) -> Self {
        let past = self.past(point);
        Self {
            sent: vec![0; past.writes.len()],
            acknowledged: vec![0; past.acknowledged],
            first_failure: Some(point),
            ..Self::of_calls(self.recording, traces)
        }
    }

    fn of_calls(recording: &'a Recording, traces: &'a [Trace]) -> Self {
        let mut calls: Vec<_> = (traces.iter().enumerate())
            .flat_map(|(node, trace)| trace.describe().into_iter().map(move |call| (node, call)))
            .collect();
        calls.sort_by_key(|(_, call)| call.at);
        let mut numbers = vec![Vec::new(); traces.len()];
        (1..)
            .zip(&calls)
            .for_each(|(number, (node, _))| numbers[*node].push(number));
        let replays = traces.iter().map(Trace::replay).collect();
        Self {
            recording,
            numbers,
            sent: Vec::new(),
            acknowledged: Vec::new(),
            first_failure: None,
            checkpoints: vec![Disks { point: 0, replays }],
            calls,
        }
    }

    /// Prepares for visits to `points`, and forgets the calls long after them.
    pub(super) fn focus(&mut self, points: &[usize]) {
        let last = points.iter().max().map_or(0, |last| *last);
        self.calls.truncate(last + LATER_CALLS);
        for point in (1..last).step_by(last / CHECKPOINTS + 1) {
            self.checkpoints.push(self.at(point));
        }
    }

    pub(super) fn point_of(&self, at: Instant) -> usize {
        self.calls.partition_point(|(_, call)| call.at <= at)
    }

    pub(super) fn at(&self, point: usize) -> Disks<'a> {
        let mut disks =
            self.checkpoints[self.checkpoints.partition_point(|disks| disks.point <= point) - 1].clone();
        self.advance(&mut disks, point);
        disks
    }

    /// Moves `disks` on to a later point.
    pub(super) fn advance(&self, disks: &mut Disks<'_>, point: usize) {
        for (replay, numbers) in disks.replays.iter_mut().zip(&self.numbers) {
            replay.advance_to(numbers.partition_point(|number| *number <= point));
        }
        disks.point = point;
    }

    /// The writes that were sent, and those that were acknowledged, before the call that ends `point`.
    pub(super) fn past(&self, point: usize) -> Past<'a> {
        let sent = self.sent.partition_point(|sent| *sent <= point);
        self.recording.load.past(sent, self.acknowledgements(point).end)
    }

    /// `disks` with `losses`, to be checked against the writes up to `point`.
    pub(super) fn state(&self, disks: &Disks<'_>, losses: &[Loss], point: usize) -> CrashState<'a> {
        CrashState {
            data: disks.images(losses),
            dirs: &self.recording.dirs,
            past: self.past(point),
            startup: self.recording.load.startup,
        }
    }

    /// The places of the acknowledgements at `point`, among all of the load.
    pub(super) fn acknowledgements(&self, point: usize) -> Range<usize> {
        let before = |point| self.acknowledged.partition_point(|at| *at < point);
        before(point)..before(point + 1)
    }

    /// The operations that were acknowledged at `point`, by their names in the checklist.
    pub(super) fn acknowledged_writes(&self, point: usize) -> std::collections::BTreeSet<&'static str> {
        let writes = self.recording.load.writes.get(self.acknowledgements(point));
        let names = writes.unwrap_or_default().iter().map(super::refusals::name_of);
        names.filter(|it| *it != ordeal_model::DUMP).collect()
    }

    pub(super) fn is_acknowledged(&self, point: usize) -> bool {
        !self.acknowledgements(point).is_empty()
    }

    /// The point of the next response, unless other clients or background work may be using the files until then.
    pub(super) fn completion_of(&self, point: usize) -> Option<usize> {
        let place = self.acknowledgements(point).start;
        let end = *self.acknowledged.get(place)?;
        let mut calls = self.calls.get(point..end)?.iter();
        let is_alone =
            place == 0 || calls.all(|(_, call)| call.is_sync || call.path == self.call(point).path);
        let is_concurrent = self.recording.load.batches.iter().any(|it| it.contains(&place));
        (is_alone && !is_concurrent).then_some(end)
    }

    /// Whether a store has yet to acknowledge its first write.
    pub(super) fn is_early(&self, point: usize) -> bool {
        !self.sent.is_empty() && self.acknowledgements(point).end == 0
    }

    /// The start of the last line that a command printed at `point`.
    pub(super) fn printed(&self, point: usize) -> Option<String> {
        let bytes = self
            .recording
            .load
            .output
            .get(self.acknowledgements(point))?
            .concat();
        let text = String::from_utf8_lossy(&bytes);
        let line = text.trim_end().lines().next_back().unwrap_or_default();
        (!text.is_empty()).then(|| format!("{:?}", String::from_iter(line.chars().take(60))))
    }

    /// Whether `point` is between two parts of a write that the kernel has split. Such a point needs no check: its
    /// states also occur at the next point, as torn files.
    pub(super) fn is_within_a_write(&self, point: usize) -> bool {
        point > 0 && self.call(point).is_split && !self.is_acknowledged(point)
    }

    /// The number of the first call whose effect `loss` loses.
    pub(super) fn first_lost_call(&self, disks: &Disks<'_>, loss: Loss) -> usize {
        self.numbers[loss.node][disks.replays[loss.node].first_lost_call(loss.deviation) - 1]
    }

    pub(super) fn call(&self, number: usize) -> &TracedCall {
        &self.calls[number - 1].1
    }

    /// The names that the calls give to files and directories, in order.
    pub(super) fn new_names(&self) -> impl Iterator<Item = &str> {
        let naming = self
            .calls
            .iter()
            .filter(|(_, call)| ["create", "mkdir", "link", "rename"].contains(&call.verb));
        naming.filter_map(|(_, call)| call.path.rsplit('/').next())
    }

    pub(super) fn nodes(&self) -> usize {
        self.numbers.len()
    }
}

impl Disks<'_> {
    /// The possible losses, as one list for each journal and each dirty file. A state takes at most one loss from each
    /// list. The first loss in a list is the largest.
    pub(super) fn choices(&self) -> Vec<Vec<Loss>> {
        let of_node = |(node, replay): (usize, &Replay<'_>)| {
            let lists = replay.choices().into_iter();
            lists.map(move |list| {
                list.into_iter()
                    .map(|deviation| Loss { node, deviation })
                    .collect()
            })
        };
        self.replays.iter().enumerate().flat_map(of_node).collect()
    }

    /// The same state with its implied losses spelled out: one for each file whose data depends on a lost change of the
    /// journal.
    pub(super) fn explicit(&self, state: &[Loss]) -> Vec<Loss> {
        let of_node = |(node, replay): (usize, &Replay<'_>)| {
            replay
                .explicit(&deviations(state, node))
                .into_iter()
                .map(move |deviation| Loss { node, deviation })
        };
        self.replays.iter().enumerate().flat_map(of_node).collect()
    }

    /// A name that the file whose data is lost has at this point.
    pub(super) fn path(&self, loss: Loss) -> Option<String> {
        self.replays[loss.node].path_of(loss.deviation.inode()?)
    }

    fn images(&self, state: &[Loss]) -> Vec<Image> {
        self.replays
            .iter()
            .enumerate()
            .map(|(node, replay)| replay.image(&deviations(state, node)))
            .collect()
    }
}

fn deviations(state: &[Loss], node: usize) -> Vec<Deviation> {
    state
        .iter()
        .filter(|loss| loss.node == node)
        .map(|loss| loss.deviation)
        .collect()
}
