//! What the picture of a failure shows of each node: its role, its faults, its unsynced files and its errors.

use checker::history::Nanos;
use ordeal_judge::{Conduct, Timeline, disk_losses};

use super::ReportInput;
use super::details::Details;

/// The most marks of one kind in a lane. The last roles and faults are kept, and the first files.
const MOST_MARKS: usize = 6;
/// The most errors in a lane. The first are kept.
const MOST_ERRORS: usize = 3;

/// The lane of one node, or of the faults that concern no node in particular.
pub(super) struct NodeLane {
    pub(super) name: String,
    pub(super) marks: Vec<Mark>,
}

/// An interval or an instant in a lane.
pub(super) struct Mark {
    /// The CSS classes. Two marks share a row only if their first class is the same.
    pub(super) class: String,
    pub(super) from: Nanos,
    pub(super) to: Nanos,
    pub(super) label: String,
    /// The tooltip.
    pub(super) title: String,
}

/// The lanes that have something to show between two moments.
pub(super) fn node_lanes(
    input: &ReportInput<'_>,
    details: &Details,
    (from, to): (Nanos, Nanos),
) -> Vec<NodeLane> {
    let conduct = Conduct::of(input.history);
    let timeline = Timeline::of(input.history, &conduct);
    let losses = disk_losses(input.history);
    let decisive = details.diagnosis.iter().flat_map(|diagnosis| &diagnosis.files);
    let is_decisive = |path: &str| decisive.clone().any(|decisive| decisive.file.path == path);
    let visible = |marks: Vec<Mark>| {
        marks
            .into_iter()
            .filter(|mark| mark.from <= to && mark.to >= from)
    };
    let last = |marks: Vec<Mark>| {
        let mut marks: Vec<Mark> = visible(marks).collect();
        marks.split_off(marks.len().saturating_sub(MOST_MARKS))
    };

    let faults = |node: Option<&str>| {
        let faults = input.run.faults.iter().filter(|fault| fault.bit).filter(|fault| {
            let injection = timeline
                .faults
                .iter()
                .find(|other| other.record.from_ns == fault.from.0);
            let hit = injection
                .map(|injection| &injection.nodes)
                .filter(|nodes| !nodes.is_empty());
            match (hit, node) {
                (Some(hit), Some(node)) => hit.contains(node),
                (hit, node) => hit.is_none() && node.is_none(),
            }
        });
        let marks = faults.map(|fault| Mark {
            class: format!("fault {}", fault.family()),
            from: fault.from,
            to: fault.to.unwrap_or(Nanos(u64::MAX)),
            label: if node.is_some() {
                fault.kind.clone()
            } else {
                fault.description.clone()
            },
            title: fault.description.clone(),
        });
        last(marks.collect())
    };
    let roles = |node: &str| {
        let states = input.run.node_states.iter().filter(|state| state.node == node);
        let marks = states.map(|state| {
            let role = state.role.name();
            Mark {
                class: format!("state {role}"),
                from: state.from,
                to: state.to,
                label: role.to_owned(),
                title: format!("{role} {}", state.note),
            }
        });
        last(marks.collect())
    };
    let files = |node: &str| {
        let losses = losses
            .iter()
            .filter(|(at, loss)| loss.node == node && (from..=to).contains(at));
        let mut files: Vec<_> = losses
            .flat_map(|(at, loss)| loss.files.iter().map(move |file| (at, file)))
            .collect();
        files.sort_by_key(|(_, file)| !is_decisive(&file.path));
        let marks = files.into_iter().take(MOST_MARKS).map(|(at, file)| Mark {
            class: "disk".to_owned(),
            from: Nanos(file.from_ns.try_into().unwrap_or(0)),
            to: *at,
            label: format!("{} not synced", file.path),
            title: file.sentence(),
        });
        marks.collect::<Vec<_>>()
    };
    let errors = |node: &str| {
        let errors = details.logs.get(node).into_iter().flat_map(|log| &log.errors);
        let marks = errors.map(|(at, line)| Mark {
            class: "error".to_owned(),
            from: *at,
            to: *at,
            label: message(line).to_owned(),
            title: line.clone(),
        });
        visible(marks.collect()).take(MOST_ERRORS).collect::<Vec<_>>()
    };

    let onset = details.onset.iter().map(|onset| Mark {
        class: "error".to_owned(),
        from: Nanos(onset.interval.from_ns),
        to: Nanos(onset.interval.to_ns),
        label: "goes wrong here".to_owned(),
        title: onset.interval.to_string(),
    });
    let mut lanes = vec![NodeLane {
        name: "cluster".to_owned(),
        marks: onset.chain(faults(None)).collect(),
    }];
    lanes.extend(input.run.nodes.iter().map(|node| {
        let name = &*node.name;
        let marks = [roles(name), faults(Some(name)), files(name), errors(name)];
        NodeLane {
            name: name.to_owned(),
            marks: marks.into_iter().flatten().collect(),
        }
    }));
    lanes.retain(|lane| !lane.marks.is_empty());
    lanes
}

/// A log line without the stamp and process id at its start.
fn message(line: &str) -> &str {
    if let Some((_, message)) = line.split_once("\"msg\":\"") {
        return message;
    }
    let is_stamp = |word: &str| word.len() <= 3 || word.contains(|letter: char| letter.is_ascii_digit());
    let mut rest = line.trim_start();
    while let Some((_, after)) = rest.split_once(' ').filter(|(word, _)| is_stamp(word)) {
        rest = after;
    }
    rest
}
