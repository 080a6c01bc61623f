//! Named faults that wait for an event, such as `kill-at-rejoin`.

use crate::fault::grudge::{Direction, Shape};
use crate::fault::target::Target;
use crate::fault::{Event, FaultKind, FaultSpec, Side, Trigger};
use units::Span;

/// The values of `FAULT` in the names `FAULT-at-EVENT`.
const FAULTS: [&str; 5] = ["kill", "pause", "partition", "power-failure", "torn-write"];
/// The values of `EVENT`.
const EVENTS: [&str; 6] = [
    "fsync",
    "rename",
    "rejoin",
    "leader-change",
    "snapshot",
    "exchange",
];
/// A named fault follows each of this many exchanges in turn.
const EXCHANGES: u32 = 8;
/// Matches the lines that databases commonly log when they receive a snapshot from another node.
const SNAPSHOT: &str = r"(?i)\b(install|appl[yi]|receiv)\w*[ _-](\w+[ _-]){0,2}snapshot";
/// How long a named fault waits for its event.
const WITHIN: Span = Span::from_secs(10);

/// The names that [`specs_named`](super::specs_named) knows besides [`FAULT_NAMES`](super::FAULT_NAMES).
pub fn triggered_names() -> Vec<String> {
    let names = FAULTS.map(|fault| EVENTS.map(|event| format!("{fault}-at-{event}")));
    let names = names.into_iter().flatten();
    ["hold-fsync", "fsync-error"]
        .map(str::to_owned)
        .into_iter()
        .chain(names)
        .collect()
}

/// The faults that one of these names, or `FAULT-at-log:PATTERN`, stands for.
pub(super) fn named(name: &str) -> Option<Vec<FaultSpec>> {
    let (fault, event) = name.split_once("-at-")?;
    let target = Trigger::target();
    let faults = match fault {
        "kill" => vec![FaultKind::Kill { target }],
        "pause" => vec![FaultKind::Pause { target }],
        "partition" => vec![FaultKind::Partition {
            shape: Shape::One(Some(Trigger::node_id())),
            direction: Direction::Both,
        }],
        "power-failure" | "torn-write" => {
            let torn = fault == "torn-write";
            ([target, Target::All].map(|target| FaultKind::PowerFailure { target, torn })).into()
        }
        _ => return None,
    };
    let sides = [Side::Before, Side::After];
    let last = if event == "exchange" { EXCHANGES } else { 1 };
    let events = match event {
        "fsync" => sides.map(|side| Event::Fsync { side, files: None }).into(),
        "rename" => sides.map(|side| Event::Rename { side, files: None }).into(),
        "exchange" => vec![Event::Exchange {
            with: Target::All,
            command: None,
        }],
        "rejoin" => vec![Event::Rejoin],
        "leader-change" => vec![Event::LeaderChange],
        "snapshot" => vec![Event::Log {
            pattern: SNAPSHOT.to_owned(),
        }],
        event => vec![Event::Log {
            pattern: event.strip_prefix("log:")?.to_owned(),
        }],
    };
    let triggers = events.into_iter().flat_map(|event| {
        (1..=last).map(move |nth| Trigger {
            nth,
            within: Some(WITHIN),
            ..Trigger::new(event.clone())
        })
    });
    let each = |trigger: Trigger| {
        faults
            .iter()
            .map(move |fault| FaultSpec::from(fault.clone()).when(trigger.clone()))
    };
    Some(triggers.flat_map(each).collect())
}
