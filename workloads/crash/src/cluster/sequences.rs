//! The data check of the workload `exercise`.
//!
//! Only its own requests change the keys of a sequence. Once the store has accepted all of them, every later state must
//! therefore show those keys as the dump at the end of the recording does.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use checker::history::{Event, EventKind, History, Nanos, Outcome, ProcessId, Value};
use ordeal_judge::crash_state::{Failure, change};
use ordeal_model::{DUMP, Invocation, Owner, REQUEST};
use ordeal_runner::{Player, Settings};

use super::writes::Acknowledged;

/// The most sequences that are dumped. They are spread over the recording.
const MOST: usize = 600;
/// This many sequences are sent again, on new keys, to see when the dumps have caught up.
const MARKERS: usize = 12;
/// How long the replicas then get to agree, in all.
const CATCH_UP: Duration = Duration::from_secs(10);
/// This many of the latest sequences are dumped on each state, and as many of the older ones.
const SAMPLE: usize = 5;
const POLL: Duration = Duration::from_millis(50);

/// The requests of one sequence.
#[derive(Default)]
struct Sent {
    requests: Vec<Value>,
    last_request: Nanos,
    last_response: Nanos,
    /// Whether a request was refused or timed out. It may then take effect at any later time.
    is_uncertain: bool,
}

/// How long a dump may lag, according to the system file.
pub(super) fn settle(config: &Settings) -> Duration {
    let settle = config.system.exercise.as_ref().and_then(|it| it.settle);
    settle.map_or(Duration::ZERO, |it| it.0)
}

/// What the states of a recording must show.
#[derive(Default)]
pub(super) struct Expectations {
    /// A history with one `dump` for each accepted sequence, at the time of its last response. Its argument is the
    /// sequence's requests, and its result what most nodes show of the sequence's keys after the recording.
    pub(super) history: Vec<u8>,
    /// The last request of each of those sequences. No dump is expected right after any other request.
    pub(super) writes: Vec<Acknowledged>,
    /// Why these dumps cannot justify a pass, if they cannot.
    pub(super) doubt: Option<String>,
}

impl Expectations {
    fn doubted(mut self, why: &str) -> Self {
        self.doubt = Some(format!(
            "{why}. Test the store and its dump with `workloads run --workload exercise`"
        ));
        self
    }
}

/// Dumps the sequences of the history `recorded`.
pub(super) fn expectations(player: &Player<'_>, config: &Settings, recorded: &[u8]) -> Result<Expectations> {
    let sequences = sequences_of(&History::read(recorded, None, &Default::default())?);
    let header = recorded.split_inclusive(|byte| *byte == b'\n').next();
    let mut expected = Expectations {
        history: header.unwrap_or_default().to_vec(),
        ..Expectations::default()
    };
    let mut doubt = None;
    if let Err(why) = await_markers(player, &sequences, config.least_recovery_limit()) {
        return Ok(expected.doubted(&why));
    }
    std::thread::sleep(settle(config));
    let (step, deadline) = (sequences.len().div_ceil(MOST).max(1), Instant::now() + CATCH_UP);
    for (number, (prefix, sent)) in (0..).zip(sequences.into_iter().step_by(step)) {
        let agree = |dumps: &Vec<Value>| dumps.iter().all(|it| *it == dumps[0]);
        let dumps = match until(deadline, || player.dumps(&prefix), agree) {
            Ok(dumps) => dumps,
            Err(why) => return Ok(expected.doubted(&format!("a dump failed after the recording: {why}"))),
        };
        if let Some(it) = dumps.iter().find_map(|it| change(&dumps[0], it)) {
            let (path, from, to) = (it.path, it.from, it.to);
            doubt.get_or_insert(format!(
                "after the recording, {path} is {from} at one node and {to} at another"
            ));
        }
        let is_majority = |dump: &&Value| 2 * dumps.iter().filter(|it| it == dump).count() > dumps.len();
        let Some(dump) = dumps.iter().find(is_majority).filter(|_| !sent.is_uncertain) else {
            continue;
        };
        expected.writes.extend(last_write(player, &prefix, &sent));
        let events = [
            (2 * number, EventKind::Invoke, Value::List(sent.requests)),
            (2 * number + 1, EventKind::Ok, dump.clone()),
        ];
        for (index, kind, value) in events {
            let mut event = Event::new(index, sent.last_response, ProcessId(0), kind, DUMP, value);
            event.key = Some(Value::from(prefix.as_str()));
            serde_json::to_writer(&mut expected.history, &event)?;
            expected.history.push(b'\n');
        }
    }
    Ok(match doubt {
        Some(why) => expected.doubted(&why),
        None if expected.writes.is_empty() => expected.doubted("the data of no sequence could be checked"),
        None => expected,
    })
}

fn last_write(player: &Player<'_>, prefix: &str, sent: &Sent) -> Option<Acknowledged> {
    let templates = player.templates(prefix);
    let (last, earlier) = templates.get(..sent.requests.len())?.split_last()?;
    Some(Acknowledged {
        function: REQUEST.to_owned(),
        template: Some(last.clone()),
        had_value: true,
        during: player.instant(sent.last_request)..player.instant(sent.last_response),
        // A request that repeats the one before it often changes nothing, and so does one on an unused key.
        is_alone: earlier.last().is_some_and(|it| it != last),
    })
}

/// Each sequence with the prefix of its keys, in the order in which they ended.
fn sequences_of(history: &History) -> Vec<(String, Sent)> {
    let mut sequences = BTreeMap::<String, Sent>::new();
    for operation in history.operations() {
        let prefix = operation.key().and_then(|it| it.as_str().map(str::to_owned));
        let sent = sequences.entry(prefix.unwrap_or_default()).or_default();
        sent.requests.push(operation.input());
        sent.last_request = operation.invoked_at();
        sent.last_response = (sent.last_response).max(operation.completed_at().unwrap_or_default());
        sent.is_uncertain |= operation.outcome() != Outcome::Ok;
    }
    let mut sequences = Vec::from_iter(sequences);
    sequences.sort_by_key(|(_, it)| it.last_response);
    sequences
}

/// Sends some accepted sequences again, on new keys, and waits until each node shows one. Its dump then has all earlier
/// requests too, unless the store applies them out of order, which is what `settle` is for.
fn await_markers(player: &Player<'_>, sequences: &[(String, Sent)], limit: Duration) -> Result<(), String> {
    let accepted = sequences.iter().filter(|(_, it)| !it.is_uncertain).take(MARKERS);
    let (mut markers, mut is_accepted) = (Vec::new(), false);
    for (prefix, sent) in accepted {
        let round = Owner::of(prefix).map_or(0, |it| it.round);
        let marker = Owner { round, sequence: 1 }.prefix();
        // A node may still be starting, if the last situation ended early.
        let blank = until(Instant::now() + limit, || player.dumps(&marker), |_| true)?;
        for request in &sent.requests {
            is_accepted |= player.is_accepted(&Invocation::new(REQUEST, marker.as_str(), request.clone()));
        }
        markers.push((marker, blank));
    }
    let Some((_, nodes)) = markers.first().filter(|_| is_accepted) else {
        return Err("the store accepted no whole sequence, or no request after the recording".to_owned());
    };
    let shown_everywhere = || {
        let mut is_shown = vec![false; nodes.len()];
        for (marker, blank) in &markers {
            for (node, dump) in player.dumps(marker)?.iter().enumerate() {
                is_shown[node] |= *dump != blank[node];
            }
        }
        Ok(!is_shown.contains(&false))
    };
    match until(Instant::now() + limit, shown_everywhere, |it| *it)? {
        true => Ok(()),
        false => Err("a node's dump does not show the keys that were written after the recording".to_owned()),
    }
}

/// Repeats `attempt` until its result `is_good`, or until `deadline`. Returns the last result.
fn until<T>(
    deadline: Instant,
    attempt: impl Fn() -> Result<T, String>,
    is_good: impl Fn(&T) -> bool,
) -> Result<T, String> {
    loop {
        let result = attempt();
        if result.as_ref().is_ok_and(&is_good) || Instant::now() > deadline {
            return result;
        }
        std::thread::sleep(POLL);
    }
}

/// What the keys of one sequence must hold.
pub(super) struct ExpectedDump {
    pub(super) prefix: String,
    requests: Value,
    dump: Value,
}

/// The dumps of the last sequences in `history`, which [`expectations`] has made, and of as many earlier ones.
pub(super) fn expected_dumps(history: &[u8]) -> Result<Vec<ExpectedDump>> {
    let history = History::read(history, None, &Default::default())?;
    let dumps = history.operations().filter(|it| it.outcome() == Outcome::Ok);
    let mut older = Vec::from_iter(dumps.filter_map(|it| {
        Some(ExpectedDump {
            prefix: it.key()?.as_str()?.to_owned(),
            requests: it.input(),
            dump: it.output(),
        })
    }));
    let latest = older.split_off(older.len().saturating_sub(SAMPLE));
    let step = older.len().div_ceil(SAMPLE).max(1);
    Ok(older.into_iter().step_by(step).chain(latest).collect())
}

impl ExpectedDump {
    /// The requests of its sequence.
    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        let requests = self.requests.as_list().unwrap_or_default();
        requests.iter().filter_map(Value::as_str)
    }

    /// This expectation, beside the dump that `node` has returned.
    pub(super) fn seen(&self, found: &Value, node: &str) -> Failure {
        Failure::Sequence {
            node: node.to_owned(),
            prefix: self.prefix.clone(),
            requests: self.texts().map(str::to_owned).collect(),
            expected: self.dump.to_json(),
            found: found.to_json(),
        }
    }
}
