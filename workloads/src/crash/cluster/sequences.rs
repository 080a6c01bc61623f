//! The data check of the workload `exercise`.
//!
//! Only its own requests change the keys of a sequence. Once the store has accepted all of them, every later state must
//! therefore show those keys as the dump at the end of the recording does.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use checker::history::{Event, EventKind, History, Nanos, Outcome, ProcessId, Value};

use crate::crash::exercise::change;
use crate::crash::workload::{Symptom, Violation};
use crate::exercise::{DUMP, abridged, render};
use crate::generator::Invocation;
use crate::runner::player::Player;

/// The most sequences that are dumped. They are spread over the recording.
const MOST: usize = 300;
/// How long the replicas get to agree, in all.
const CATCH_UP: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);

/// The requests of one sequence.
#[derive(Default)]
struct Sent {
    requests: Vec<Value>,
    last_response: Nanos,
    /// Whether a request was refused or timed out. It may then take effect at any later time.
    is_uncertain: bool,
}

/// Returns a history with one `dump` for each accepted sequence of `recorded`, at the time of its last response. Its argument is the
/// sequence's requests, and its result what all nodes now show of the sequence's keys.
pub(super) fn expectations(player: &Player<'_>, recorded: &[u8]) -> Result<Vec<u8>> {
    let history = History::read(recorded, None, &Default::default())?;
    let mut sequences = BTreeMap::<String, Sent>::new();
    for operation in history.operations() {
        let prefix = operation.key().and_then(|it| it.as_str().map(str::to_owned));
        let sent = sequences.entry(prefix.unwrap_or_default()).or_default();
        sent.requests.push(operation.input());
        sent.last_response = sent
            .last_response
            .max(operation.completed_at().unwrap_or_default());
        sent.is_uncertain |= operation.outcome() != Outcome::Ok;
    }
    let mut accepted = Vec::from_iter(sequences.into_iter().filter(|(_, it)| !it.is_uncertain));
    accepted.sort_by_key(|(_, it)| it.last_response);
    let (step, deadline) = (accepted.len().div_ceil(MOST).max(1), Instant::now() + CATCH_UP);
    let header = recorded.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let (mut lines, mut shows_keys) = (header.to_vec(), false);
    for (number, (prefix, sent)) in (0..).zip(accepted.into_iter().step_by(step)) {
        let Some(dump) = agreed_dump(player, &prefix, deadline) else {
            continue;
        };
        shows_keys |= dump.to_json().to_string().contains(&prefix);
        let events = [
            (2 * number, EventKind::Invoke, Value::List(sent.requests)),
            (2 * number + 1, EventKind::Ok, dump),
        ];
        for (index, kind, value) in events {
            let mut event = Event::new(index, sent.last_response, ProcessId(0), kind, DUMP, value);
            event.key = Some(Value::from(prefix.as_str()));
            lines.push(b'\n');
            serde_json::to_writer(&mut lines, &event)?;
        }
    }
    ensure!(
        shows_keys,
        "the nodes have no common dump that shows the keys of an accepted sequence, so no data can be checked. Make the \
         dump of [exercise] name each key, and test it with `workloads run --workload exercise`"
    );
    lines.push(b'\n');
    Ok(lines)
}

fn agreed_dump(player: &Player<'_>, prefix: &str, deadline: Instant) -> Option<Value> {
    loop {
        if let Ok(mut dumps) = player.dumps(prefix)
            && dumps.iter().all(|it| *it == dumps[0])
        {
            return dumps.pop();
        } else if Instant::now() > deadline {
            return None;
        }
        std::thread::sleep(POLL);
    }
}

/// How the dump that `node` has returned for `read` differs from the `expected` one.
pub(super) fn difference(
    read: &Invocation,
    (found, expected): (&Value, &Value),
    node: &str,
) -> Option<Violation> {
    let change = change(expected, found)?;
    let requests = read
        .value
        .as_list()
        .unwrap_or_default()
        .iter()
        .filter_map(Value::as_str);
    let requests = Vec::from_iter(requests.map(|it| abridged(&render(it, &read.key))));
    let text = format!(
        "{} is {} at node {node}, although these acknowledged requests made it {}: {}",
        change.path,
        change.to,
        change.from,
        requests.join("; ")
    );
    Some(Violation::new(Symptom::WrongData, text))
}
