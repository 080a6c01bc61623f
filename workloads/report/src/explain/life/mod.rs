//! The life of a write that a read missed: which nodes received its value, stored it, and lost it again.
//!
//! Besides the history, this reads the recorded changes to the nodes' files.
//! `subject.rs` chooses the write, and `copies.rs` follows its value through those changes. `habits.rs` examines other
//! writes to learn what is normally visible in the files, and `story.rs` classifies what went wrong.

mod copies;
mod events;
mod habits;
pub(crate) mod search;
mod story;
mod subject;
#[cfg(test)]
mod tests;

use checker::history::{History, Nanos, OpId};
use ordeal_judge::{Conduct, NEEDS_REPAIR, Ownership, Role, describe};
use ordeal_model::disks::{DiskRecord, Period, RING_MB};
use ordeal_model::traffic::Packet;
use ordeal_model::{fault_kind, includes};
use serde::Serialize;

use self::copies::Copies;
pub(crate) use self::events::{Event, EventKind};
use self::habits::Habits;
use self::search::{Encoding, ValueMatcher};
use self::story::{Facts, Story};
use self::subject::{Subject, end};

/// `life` in `results.json`; its schema describes the fields.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Life {
    pub(crate) story: Option<Story>,
    /// A sentence that explains `story`, or that says why the write could not be classified.
    pub sentence: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<i64>,
    /// Empty if the value could not be followed.
    pub events: Vec<Event>,
}

impl Life {
    /// Traces the first write among `suspects` that a read missed. Returns `None` if no read missed any of them.
    pub fn of(history: &History, suspects: &[OpId], disks: &DiskRecord, packets: &[Packet]) -> Option<Self> {
        let subject = Subject::of(history, suspects, disks.period)?;
        let mut life =
            follow(history, &subject, disks, packets).unwrap_or_else(|reason| Self::unknown(&reason));
        life.sentence = format!("{}: {}", describe(subject.write), life.sentence);
        Some(life)
    }

    pub fn unknown(reason: &str) -> Self {
        Self {
            sentence: format!("not known, because {reason}"),
            ..Self::default()
        }
    }
}

/// Traces the value of the missed write through the nodes' recorded file changes and packets. Returns the reason as an
/// error if the value cannot be traced.
fn follow(
    history: &History,
    subject: &Subject<'_>,
    disks: &DiskRecord,
    packets: &[Packet],
) -> Result<Life, String> {
    let (nodes, Period { from_ns, to_ns }) = (&history.header().nodes, disks.period);
    let value = subject
        .value
        .ok_or("it has no long, unique value to search for")?;
    let reader = nodes
        .iter()
        .position(|it| Some(it.as_str()) == subject.read.node());
    let reader = reader.ok_or("the read names no node")?;
    let span = (subject.write.invoked_at(), end(subject.read));
    if span.0.0 < from_ns || span.1.0 > to_ns {
        return Err(format!(
            "the record of the disks holds {RING_MB} MB, and covers only {} to {}; lower --rate to cover more",
            Nanos(from_ns),
            Nanos(to_ns)
        ));
    }
    let (search, copies, habits) = find_copies(subject, value, disks, nodes)?;
    let (tracks, conduct) = (copies.tracks(value), Conduct::of(history));
    let facts = Facts {
        subject,
        copies: &copies,
        tracks: &tracks,
        habits,
        reader,
        is_one_group: is_one_group(history, &conduct, span.1),
        new_leaders: &new_leaders(&conduct, nodes, span),
        disturbances: &disturbances(&conduct, span),
    };
    let (story, sentence) = facts.story().unzip();
    Ok(Life {
        story,
        sentence: sentence.unwrap_or_else(|| "its copies do not single out a cause".to_owned()),
        value: Some(value),
        events: events::events(&facts, nodes, packets, &search),
    })
}

/// Tries each encoding in turn, and returns the results for the first one in which the sampled writes can be found in
/// the files. If no encoding works, returns the error for the likeliest one.
fn find_copies<'a>(
    subject: &Subject<'_>,
    value: i64,
    disks: &'a DiskRecord,
    nodes: &[String],
) -> Result<(ValueMatcher, Copies<'a>, Habits), String> {
    let attempt = |encoding| {
        let values = (subject.samples.iter().map(|it| it.value))
            .chain(subject.successors.iter().filter_map(|it| it.1))
            .chain(
                subject
                    .mentions
                    .companions
                    .iter()
                    .chain(&subject.controls)
                    .copied(),
            );
        let search = ValueMatcher::new(values.chain([value]), encoding);
        let copies = Copies::of(&disks.events, nodes.len(), &search, (value, &subject.mentions));
        Habits::of(subject, &copies, nodes).map(|habits| (search, copies, habits))
    };
    let [likeliest, others @ ..] = Encoding::ALL;
    attempt(likeliest).or_else(|reason| others.into_iter().find_map(|it| attempt(it).ok()).ok_or(reason))
}

/// Whether all nodes formed one replica group up to `until`: the system has no shards, and its members did not change.
fn is_one_group(history: &History, conduct: &Conduct, until: Nanos) -> bool {
    let mut faults = conduct.faults.iter().filter(|it| it.from_ns <= until.0);
    let first_fault = faults.clone().map(|it| Nanos(it.from_ns)).min().unwrap_or(until);
    let standings = Vec::from_iter(conduct.standings.iter().map(|(at, it)| (Nanos(*at), it.clone())));
    !Ownership::of(history, &standings, first_fault).is_sharded && !faults.any(|it| it.kind == "membership")
}

/// Returns each time between `from` and `to` at which a node was first seen as the leader of a term, with the index of
/// that node.
fn new_leaders(conduct: &Conduct, nodes: &[String], (from, to): (Nanos, Nanos)) -> Vec<(Nanos, usize)> {
    let (mut last, mut leaders) = (vec![None; nodes.len()], Vec::new());
    for (at, standing) in conduct.standings.iter().filter(|it| it.1.role != Role::Silent) {
        let Some(node) = nodes.iter().position(|it| *it == standing.node) else {
            continue;
        };
        let has_changed = last[node].replace(standing).is_some_and(|it| it != standing);
        if has_changed && standing.role == Role::Leader && (from.0..=to.0).contains(at) {
            leaders.push((Nanos(*at), node));
        }
    }
    leaders
}

/// Describes each fault between `from` and `to` that restarted a node or changed its files.
fn disturbances(conduct: &Conduct, (from, to): (Nanos, Nanos)) -> Vec<String> {
    let faults = conduct.faults.iter().filter(|it| {
        let kind = fault_kind(&it.family);
        it.applied
            && (from.0..=to.0).contains(&it.from_ns)
            && (includes(kind, "kill") || NEEDS_REPAIR.contains(&kind))
    });
    faults
        .map(|it| format!("{} at {} ({})", it.family, Nanos(it.from_ns), it.description))
        .collect()
}
