//! Extracts the faults of a run from its nemesis events, as intervals and instants.

use serde::Serialize;

use super::{Event, History, Value};

/// A fault with the interval during which it was active, or an instantaneous event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Fault {
    /// The kind of fault. Timelines show one lane per kind.
    pub(crate) kind: String,
    pub(crate) from: u64,
    /// When it was undone, or `None` if it never was.
    pub(crate) to: Option<u64>,
    pub(crate) said: String,
    /// Whether it is instantaneous.
    pub(crate) moment: bool,
    /// Whether it affected the system under test, as opposed to only marking the progress of the run.
    #[serde(skip)]
    pub(crate) harms: bool,
}

/// The maximum length of a description, in characters. A fault's record may list every link of a cluster.
const MAX_DESCRIPTION: usize = 160;

/// Pairs the start and end events of each fault. `moment` gives the time of an event.
///
/// In Ordeal's format, events carry `"event"` (`applied`, `undone`) and the fault's `"id"`. Jepsen uses `start` and
/// `stop`, `start-partition` and `stop-partition`, or `partition` and `heal`, and logs each twice: when requested
/// and when done.
pub(crate) fn faults(history: &History, moment: impl Fn(&Event) -> u64) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    let mut open: Vec<(Opened, usize)> = Vec::new();
    let has = |f: &str| history.nemesis_events().iter().any(|event| event.f == f);
    // Jepsen's combined nemesis undoes a `kill` with a `start`, and has no `stop`.
    let start_ends_kill = has("kill") && !has("stop");
    for event in history.nemesis_events() {
        let at = moment(event);
        let says = match start_ends_kill && event.f == "start" {
            true => Says::by_name("restart"),
            false => Says::of(event),
        };
        match says {
            Says::Begins(opened) => {
                // The request and its completion are one fault. The completion has the more detailed description.
                if let Some((_, known)) = open.iter().find(|(known, _)| *known == opened) {
                    if !event.value.is_nil() {
                        faults[*known].said = describe(event);
                    }
                    continue;
                }
                open.push((opened, faults.len()));
                faults.push(Fault {
                    kind: kind(event),
                    from: at,
                    to: None,
                    said: describe(event),
                    moment: false,
                    harms: true,
                });
            }
            Says::Ends(ended) => {
                let ended = open.extract_if(.., |(opened, _)| *opened == ended);
                ended.for_each(|(_, fault)| faults[fault].to = Some(at));
            }
            Says::EndsAll => open.drain(..).for_each(|(_, fault)| faults[fault].to = Some(at)),
            Says::Moment { harms } => faults.push(Fault {
                kind: "events".to_owned(),
                from: at,
                to: Some(at),
                said: describe(event),
                moment: true,
                harms,
            }),
            Says::Nothing => {}
        }
    }
    faults
}

/// The identity of an active fault.
#[derive(Debug, PartialEq, Eq)]
enum Opened {
    Numbered(i64),
    Named(String),
}

enum Says {
    Begins(Opened),
    Ends(Opened),
    EndsAll,
    /// An instantaneous event.
    Moment {
        harms: bool,
    },
    /// A redundant event, covered by another one.
    Nothing,
}

impl Says {
    fn of(event: &Event) -> Says {
        let word = event.value.field("event").and_then(Value::as_str);
        let id = event.value.field("id").and_then(Value::as_int);
        match (word, id) {
            // An instantaneous fault, such as a restart.
            (Some("applied"), _) if event.value.field("over") == Some(&Value::Bool(true)) => {
                Says::Moment { harms: true }
            }
            (Some("applied"), Some(id)) => Says::Begins(Opened::Numbered(id)),
            (Some("undone"), Some(id)) => Says::Ends(Opened::Numbered(id)),
            (Some("begin" | "ready"), _) => Says::Nothing,
            (Some(_), _) => Says::Moment { harms: false },
            (None, _) => Says::by_name(&event.f),
        }
    }

    fn by_name(f: &str) -> Says {
        let named = |name: &str| Opened::Named(name.to_owned());
        match (f, f.split_once('-')) {
            ("start", _) => Says::Begins(named("")),
            ("stop", _) => Says::Ends(named("")),
            ("heal" | "stop-all" | "recover", _) => Says::EndsAll,
            ("partition" | "pause" | "kill", _) => Says::Begins(named(f)),
            ("resume", _) => Says::Ends(named("pause")),
            ("restart", _) => Says::Ends(named("kill")),
            (_, Some(("start", name))) => Says::Begins(named(name)),
            (_, Some(("stop" | "heal", name))) => Says::Ends(named(name)),
            _ => Says::Moment { harms: true },
        }
    }
}

fn kind(event: &Event) -> String {
    event.f.strip_prefix("start-").unwrap_or(&event.f).to_owned()
}

fn describe(event: &Event) -> String {
    let description = match (event.value.field("description"), &event.value) {
        (Some(Value::Str(text)), _) => text.to_string(),
        (_, Value::Nil) => String::new(),
        (_, other) => other.to_string(),
    };
    let mut text = format!("{} {description}", event.f).trim_end().to_owned();
    if let Some((end, _)) = text.char_indices().nth(MAX_DESCRIPTION) {
        text.truncate(end);
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::event::{EventKind, Nanos};
    use crate::history::header::Header;

    fn nemesis(index: u64, f: &str, value: Value) -> Event {
        Event::of_nemesis(index, Nanos(index * 10), EventKind::Info, f, value)
    }

    fn note(word: &str, id: i64) -> Value {
        let entry = |key: &str, value| (Value::from(key), value);
        Value::map([entry("event", Value::from(word)), entry("id", Value::Int(id))])
    }

    #[test]
    fn faults_last_until_they_are_undone() {
        let events = vec![
            nemesis(0, "partition", note("begin", 1)),
            nemesis(1, "partition", note("applied", 1)),
            nemesis(2, "kill", note("applied", 2)),
            nemesis(3, "partition", note("undone", 1)),
            nemesis(4, "healed", note("healed", 0)),
            nemesis(5, "start-clock", Value::Nil),
            nemesis(6, "start-clock", Value::from("n1")),
            nemesis(7, "stop-clock", Value::Nil),
            nemesis(8, "stop-clock", Value::from("done")),
        ];
        let history = History::from_events(Header::default(), events).expect("valid");
        let spans: Vec<_> = faults(&history, |event| event.time.0)
            .into_iter()
            .map(|fault| (fault.kind, fault.from, fault.to, fault.moment))
            .collect();
        let expected = [
            ("partition", 10, Some(30), false),
            ("kill", 20, None, false),
            ("events", 40, Some(40), true),
            ("clock", 50, Some(70), false),
        ];
        assert_eq!(
            spans,
            expected.map(|(kind, from, to, moment)| (kind.to_owned(), from, to, moment))
        );
    }
}
