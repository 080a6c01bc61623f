//! The calls of all disks in one order, and the states that a power failure can leave between them.
//!
//! Point `p` is the time after call `p` and before the next. Calls are numbered from 1 across all nodes.

use nemesis::disk::{Deviation, Image, Replay, TracedCall};

use super::record::Recording;
use super::workload::Past;

/// The number of evenly spaced points at which the disks are cached, so that reaching any point replays few calls.
const CHECKPOINTS: usize = 16;

/// One way in which a node's disk lacks what was written to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Loss {
    pub(super) node: usize,
    pub(super) deviation: Deviation,
}

impl Loss {
    /// Whether it keeps a part of a file's unsynced data.
    pub(super) fn is_torn(self) -> bool {
        matches!(self.deviation, Deviation::Tail { .. } | Deviation::Page { .. })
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
    checkpoints: Vec<Disks<'a>>,
}

/// All disks at one point.
#[derive(Clone)]
pub(super) struct Disks<'a> {
    pub(super) point: usize,
    replays: Vec<Replay<'a>>,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(recording: &'a Recording) -> Self {
        let traces = recording.traces.iter().enumerate();
        let mut calls: Vec<_> = traces
            .flat_map(|(node, trace)| trace.describe().into_iter().map(move |call| (node, call)))
            .collect();
        calls.sort_by_key(|(_, call)| call.at);
        let mut numbers = vec![Vec::new(); recording.traces.len()];
        (1..)
            .zip(&calls)
            .for_each(|(number, (node, _))| numbers[*node].push(number));
        let point_of = |at: &std::time::Instant| calls.partition_point(|(_, call)| call.at <= *at);
        let mut timeline = Self {
            recording,
            numbers,
            sent: recording.load.sent.iter().map(point_of).collect(),
            acknowledged: recording.load.acknowledged.iter().map(point_of).collect(),
            checkpoints: vec![Disks {
                point: 0,
                replays: recording.traces.iter().map(|trace| trace.replay()).collect(),
            }],
            calls,
        };
        for part in 1..CHECKPOINTS {
            let disks = timeline.at(timeline.calls.len() * part / CHECKPOINTS);
            timeline.checkpoints.push(disks);
        }
        timeline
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
        Past {
            results: &self.recording.load.results,
            writes: &self.recording.load.writes[..self.sent.partition_point(|sent| *sent <= point)],
            acknowledged: self
                .acknowledged
                .partition_point(|acknowledged| *acknowledged <= point),
        }
    }

    /// Whether `point` is between two parts of a write that the kernel has split. Such a point needs no check: its
    /// states also occur at the next point, as torn files.
    pub(super) fn is_within_a_write(&self, point: usize) -> bool {
        point > 0 && self.call(point).is_split && !self.acknowledged.contains(&point)
    }

    /// The number of the first call whose effect `loss` loses.
    pub(super) fn first_lost_call(&self, disks: &Disks<'_>, loss: Loss) -> usize {
        self.numbers[loss.node][disks.replays[loss.node].first_lost_call(loss.deviation) - 1]
    }

    pub(super) fn call(&self, number: usize) -> &TracedCall {
        &self.calls[number - 1].1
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

    pub(super) fn images(&self, state: &[Loss]) -> Vec<Image> {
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
