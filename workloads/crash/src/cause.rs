//! Describes the cause of a minimal failing state in words, and decides which failures have the same cause.

use std::collections::BTreeSet;

use nemesis::disk::TracedCall;
use ordeal_judge::crash_state::Violation;
use serde::{Deserialize, Serialize};

use super::injection::{DiskError, Site};
use super::names::pattern;
use super::timeline::{Disks, Loss, Timeline};

/// The most losses that are listed of one state.
const LISTED: usize = 8;

/// The event that makes a loss harmful.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trigger {
    /// The acknowledgement of a write, which came after the call with this number.
    Acknowledgement(usize),
    /// The call with this number.
    Call(usize),
    /// A kill after the response that followed the call with this number. Nothing is lost or interrupted.
    Idle(usize),
}

/// What a file lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Lost {
    /// All of its unsynced data.
    Data,
    /// A part of its unsynced data.
    Torn,
    /// A change of its name, length or attributes.
    Metadata,
    /// Nothing: the store was killed between two calls, the first of which concerns this file.
    Nothing,
}

/// One loss of a failing state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LostFile {
    /// The node's number, from 1.
    pub(super) node: usize,
    pub(super) path: String,
    pub(super) lost: Lost,
    /// The first call whose effect is lost.
    pub(super) first_call: usize,
    /// Whether no call of the whole load syncs this file.
    pub(super) never_synced: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Cause {
    pub(super) state: Vec<Loss>,
    /// The crash point at which the finding's disk images are taken.
    pub(super) point: usize,
    pub(super) files: Vec<LostFile>,
    pub(super) sentence: String,
    /// Whether no write had been acknowledged by `point`.
    pub(super) is_early: bool,
    pub(super) kill_is_enough: bool,
    /// The number of the call after which a crash with these losses is harmful.
    pub(super) harmful_from: usize,
    /// The number of the call that ends the harmful window, if it is known. If `state` loses something, it is the sync
    /// that makes one of the losses impossible.
    pub(super) durable_at: Option<usize>,
    /// Whether `state` is minimal. If not, some of `files` may be harmless.
    pub(super) is_reduced: bool,
    /// The injected error, and the verb of its call.
    pub(super) error: Option<(DiskError, &'static str)>,
    is_before_acknowledgement: bool,
}

/// What the failures of one bug have in common.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    files: BTreeSet<(String, Lost)>,
    is_before_acknowledgement: bool,
    is_early: bool,
    is_delayed: bool,
    check: Option<(String, String)>,
}

impl Cause {
    /// The cause of `state`, which must be minimal and must fail on `disks`.
    pub(super) fn new(
        timeline: &Timeline<'_>,
        disks: &Disks<'_>,
        state: Vec<Loss>,
        trigger: Option<Trigger>,
    ) -> Self {
        let harmful_from = match trigger {
            Some(Trigger::Acknowledgement(call) | Trigger::Call(call) | Trigger::Idle(call)) => call,
            None => disks.point,
        };
        let point = if timeline.is_early(harmful_from) == timeline.is_early(disks.point) {
            harmful_from
        } else {
            disks.point
        };
        let mut files: Vec<LostFile> = state
            .iter()
            .take(LISTED)
            .map(|loss| lost_file(timeline, disks, *loss, harmful_from))
            .collect();
        if let (Some(Trigger::Call(call)), []) = (trigger, &state[..]) {
            files.push(LostFile {
                node: timeline.calls[call - 1].0 + 1,
                path: timeline.call(call).path.clone(),
                lost: Lost::Nothing,
                first_call: call,
                never_synced: false,
            });
        }
        // Changes to a memory map survive a kill, but reach the disk only later. If such a write-back follows, a kill
        // may leave more than this state has, so it may not be enough to cause the failure.
        let mapped = timeline.calls[point..]
            .iter()
            .map(|(_, call)| call)
            .find(|call| call.is_mapped);
        let sentence = match trigger {
            None => torn_sentence(timeline, &state, &files, point),
            Some(trigger) if state.is_empty() => kill_sentence(timeline, trigger, mapped),
            Some(trigger) => unsynced_sentence(timeline, &files, trigger),
        };
        let context = (timeline.first_failure)
            .map(|point| format!("while the store recovers from a power failure at call {point}: "));
        Self {
            is_before_acknowledgement: matches!(
                trigger,
                Some(Trigger::Acknowledgement(_) | Trigger::Idle(_))
            ),
            kill_is_enough: state.is_empty() && mapped.is_none() && timeline.first_failure.is_none(),
            is_early: timeline.is_early(point),
            durable_at: durable_at(timeline, &state, &files, disks.point),
            state,
            point,
            files,
            sentence: context.unwrap_or_default() + &sentence,
            harmful_from,
            is_reduced: true,
            error: None,
        }
    }

    /// The load of `timeline` got `error` at `site`, and the disks at its end fail with the losses of `state`.
    pub(super) fn of_error(timeline: &Timeline<'_>, site: &Site, error: DiskError, state: Vec<Loss>) -> Self {
        let call = timeline.point_of(site.at);
        let file = LostFile {
            node: site.node + 1,
            path: site.call.path.clone(),
            lost: Lost::Nothing,
            first_call: call,
            never_synced: false,
        };
        let who = if timeline.nodes() > 1 {
            format!("n{}", file.node)
        } else {
            "the program".to_owned()
        };
        Self {
            sentence: format!("{who} must cope with {}, after call {call}", site.describe(error)),
            state,
            point: timeline.calls.len(),
            files: vec![file],
            // Only a store has other files.
            is_early: !timeline.recording.dirs.is_empty() && timeline.acknowledged.is_empty(),
            harmful_from: call,
            is_reduced: true,
            error: Some((error, site.call.verb)),
            ..Self::default()
        }
    }

    /// `state` fails on `disks`, but there was no time to find out which of its losses matter, or since when.
    pub(super) fn unreduced(timeline: &Timeline<'_>, disks: &Disks<'_>, state: Vec<Loss>) -> Self {
        let cause = Self::new(timeline, disks, state, None);
        let subjects = Vec::from_iter(cause.files.iter().map(|file| subject(timeline, file)));
        let loss = match &subjects[..] {
            [] => "no unsynced change".to_owned(),
            subjects if subjects.len() < cause.state.len() => {
                format!("what is unsynced of {} and more", subjects.join(", "))
            }
            subjects => format!("what is unsynced of {}", subjects.join(", ")),
        };
        Self {
            sentence: format!(
                "cannot tell the cause: the failing state, at call {}, loses {loss}",
                cause.point
            ),
            is_reduced: false,
            ..cause
        }
    }

    /// The key by which failures of one bug are grouped.
    pub(super) fn group(&self, violation: &Violation) -> Group {
        let has = |condition: fn(&LostFile) -> bool| self.files.iter().any(condition);
        Group {
            files: self.patterns().collect(),
            // A file that is never synced is one bug, whether an acknowledgement or a call makes its loss harmful.
            is_before_acknowledgement: self.is_before_acknowledgement && !has(|file| file.never_synced),
            is_early: self.is_early,
            // An incomplete file can expose two bugs. Misreading it shows at once, and appending to it shows only after
            // further writes.
            is_delayed: violation.is_delayed && has(|file| matches!(file.lost, Lost::Torn | Lost::Nothing)),
            check: violation.check_key(),
        }
    }

    /// The weakest fault that leaves its state.
    pub(super) fn fault(&self) -> &'static str {
        match self.error {
            Some((error, _)) => error.fault(),
            None if self.kill_is_enough => "kill",
            None if self.state.iter().any(|loss| loss.is_torn()) => "torn-write",
            None => "power-failure",
        }
    }

    /// For each file, the number of the first call whose effect is lost.
    pub(super) fn lost_calls(&self) -> Vec<usize> {
        self.files.iter().map(|file| file.first_call).collect()
    }

    /// The key by which findings are sorted.
    pub(super) fn order(&self) -> (usize, Option<(DiskError, &'static str)>) {
        (self.error.map_or(self.point, |_| self.harmful_from), self.error)
    }

    /// The calls to look up in the code: those that are lost, and the one that makes their loss harmful.
    pub(super) fn calls(&self) -> BTreeSet<usize> {
        let harmful = (!self.is_before_acknowledgement).then_some(self.harmful_from);
        let harmless = self.durable_at.filter(|_| self.state.is_empty());
        let calls = self
            .files
            .iter()
            .map(|file| file.first_call)
            .chain(harmful)
            .chain(harmless);
        calls.filter(|call| self.is_reduced && *call > 0).collect()
    }

    fn patterns(&self) -> impl Iterator<Item = (String, Lost)> {
        self.files.iter().map(|file| (pattern(&file.path), file.lost))
    }

    /// Whether both causes leave the same file incomplete, this one by a mere kill and `other` by a power failure.
    pub(super) fn is_milder_than(&self, other: &Self) -> bool {
        let files = [self, other].map(|cause| Vec::from_iter(cause.patterns()));
        let ([(path, Lost::Nothing)], [(other_path, lost)]) = (&files[0][..], &files[1][..]) else {
            return false;
        };
        let is_incomplete = *lost == Lost::Torn || *lost == Lost::Data && other.is_early;
        path == other_path && is_incomplete && self.is_early == other.is_early
    }

    /// Whether this is the same failure as `early`, but at a point after the first acknowledged write.
    pub(super) fn continues(&self, early: &Self) -> bool {
        !self.is_early
            && early.is_early
            && self.files == early.files
            && self.harmful_from == early.harmful_from
    }
}

fn lost_file(timeline: &Timeline<'_>, disks: &Disks<'_>, loss: Loss, point: usize) -> LostFile {
    let first_call = timeline.first_lost_call(disks, loss);
    let first = timeline.call(first_call);
    let on_node = |calls| {
        Vec::from_iter(
            timeline.calls[..calls]
                .iter()
                .filter(|(node, _)| *node == loss.node)
                .map(|(_, call)| call),
        )
    };
    let (lost, named) = match loss.deviation.inode() {
        None => (Lost::Metadata, None),
        inode => (
            if loss.is_torn() { Lost::Torn } else { Lost::Data },
            on_node(point).into_iter().rfind(|call| call.inode == inode),
        ),
    };
    let syncs_it = |call: &&TracedCall| call.is_sync && (call.inode == first.inode || call.verb == "syncfs");
    LostFile {
        node: loss.node + 1,
        path: (timeline.at(point).path(loss)).unwrap_or_else(|| named.unwrap_or(first).path.clone()),
        lost,
        first_call,
        never_synced: lost != Lost::Metadata
            && timeline.first_failure.is_none()
            && !on_node(timeline.calls.len()).iter().any(syncs_it),
    }
}

/// The first sync after `point` that makes one of the losses impossible.
fn durable_at(timeline: &Timeline<'_>, state: &[Loss], files: &[LostFile], point: usize) -> Option<usize> {
    let syncs = (point + 1..=timeline.calls.len())
        .filter(|number| timeline.call(*number).is_sync && !state.is_empty());
    let syncs = Vec::from_iter(syncs);
    let ineffective = syncs.partition_point(|number| {
        let disks = timeline.at(*number);
        let choices = disks.choices().concat();
        let remains = |(loss, file): (&Loss, &LostFile)| {
            choices.contains(loss) && timeline.first_lost_call(&disks, *loss) == file.first_call
        };
        state.iter().zip(files).all(remains)
    });
    syncs.get(ineffective).copied()
}

/// A call without its number, such as "rename `db` from tmp".
pub(super) fn describe(call: &TracedCall) -> String {
    let path = (!call.path.is_empty()).then(|| format!("`{}`", call.path));
    let words = [
        Some(call.verb.to_owned()),
        path,
        Some(call.detail.clone()).filter(|detail| !detail.is_empty()),
    ];
    Vec::from_iter(words.into_iter().flatten()).join(" ")
}

/// A file's path, with its node if there are several.
fn name(timeline: &Timeline<'_>, file: &LostFile) -> String {
    let node = if timeline.nodes() > 1 {
        format!(" of n{}", file.node)
    } else {
        String::new()
    };
    format!("`{}`{node}", file.path)
}

/// What must be durable: a file, or the call that changed its name.
fn subject(timeline: &Timeline<'_>, file: &LostFile) -> String {
    if file.lost == Lost::Metadata {
        format!(
            "the {} of {} (call {})",
            timeline.call(file.first_call).verb,
            name(timeline, file),
            file.first_call
        )
    } else {
        name(timeline, file)
    }
}

/// The acknowledgement of `write` at `point`, as a clause.
fn acknowledgement(timeline: &Timeline<'_>, point: usize, write: &str) -> String {
    match timeline.printed(point) {
        Some(line) => format!("the command prints {line}"),
        None => format!("{write} is acknowledged"),
    }
}

fn unsynced_sentence(timeline: &Timeline<'_>, files: &[LostFile], trigger: Trigger) -> String {
    let subjects = Vec::from_iter(files.iter().map(|file| subject(timeline, file))).join(" or ");
    match trigger {
        Trigger::Acknowledgement(call) | Trigger::Idle(call) => {
            let event = acknowledgement(timeline, call, "the write");
            format!("{subjects} must be durable before {event} (call {call})")
        }
        // For example, a truncation can zero the end of the last page before the new length is durable.
        Trigger::Call(call) if files.iter().all(|file| file.first_call == call) => format!(
            "recovery must cope with call {call} ({}) taking effect only in part",
            describe(timeline.call(call))
        ),
        Trigger::Call(call) => format!(
            "{subjects} must be durable before call {call} ({})",
            describe(timeline.call(call))
        ),
    }
}

fn torn_sentence(timeline: &Timeline<'_>, state: &[Loss], files: &[LostFile], point: usize) -> String {
    let clause = |(loss, file): (&Loss, &LostFile)| match loss.deviation.tear() {
        Some(tear) => format!("{} {tear}", name(timeline, file)),
        None => format!("{} is not durable", subject(timeline, file)),
    };
    let clauses = Vec::from_iter(state.iter().zip(files).map(clause)).join(", and ");
    format!("recovery must cope with a torn write: {clauses} (call {point})")
}

fn kill_sentence(timeline: &Timeline<'_>, trigger: Trigger, mapped: Option<&TracedCall>) -> String {
    let unless = mapped
        .map(|call| format!("; changes in the memory map of `{}` may be missing", call.path))
        .unwrap_or_default();
    match trigger {
        Trigger::Acknowledgement(call) => {
            let event = acknowledgement(timeline, call, "it");
            format!("a write must be recoverable from a file before {event} (call {call}){unless}")
        }
        Trigger::Idle(call) => {
            format!("recovery must cope with a kill between two requests (call {call}){unless}")
        }
        Trigger::Call(call) => format!(
            "recovery must cope with a crash right after call {call} ({}){unless}",
            describe(timeline.call(call))
        ),
    }
}
