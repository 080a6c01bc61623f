//! A simulated store with switchable bugs and quirks, on a virtual clock.
//!
//! Requests have the form `OP KEY WORD`. A node's state is computed by replaying the log of writes, so a data bug is
//! simulated by changing the replay.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use checker::history::{History, Nanos, Outcome};
use nemesis::FaultSpec;
use ordeal_judge::{Audit, FailingRequest, Measurements, Note};
use ordeal_model::{DUMP, Dump, DumpRules, EXERCISE, Mark, Owner, REQUEST, Request, Response, render};
use serde_json::{Value as Json, json};

use super::load::ScenarioRequests;
use super::testbed::Testbed;
use crate::runner::driver::rounds::Injection;

const RECOVERY_LIMIT: Duration = Duration::from_secs(60);

/// The request templates. `append` and `tag` fail unless the key already has a value, and `motd` has no key.
pub(super) const TEMPLATES: [&str; 6] = [
    "set {key} {word}",
    "append {key} {word}",
    "tag {key} {word}",
    "label {key} {word}",
    "delete {key} -",
    "motd - {word}",
];

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Bug {
    /// `Mangles(op, suffix)`: a restart corrupts the word of each earlier `op` request whose word ends with `suffix`.
    Mangles(&'static str, &'static str),
    /// Like `Mangles`, but only on the last node and without a restart.
    ReplicaMangles(&'static str, &'static str),
    /// Once `fault` faults have been injected, the operation `op` is refused. An empty `op` refuses every operation. If
    /// `until_restart` is set, the next fault ends the refusals.
    Refuses {
        op: &'static str,
        fault: usize,
        until_restart: bool,
    },
    /// `set` is refused on the keys that were written before a fault.
    FreezesOldKeys,
    /// After a fault, words of more than 1000 bytes are refused.
    RefusesLargeWords,
    /// Once this many faults have been injected, every dump of the last node fails.
    Unreadable(usize),
    /// Once this many faults have been injected, the last node never becomes ready.
    Hangs(usize),
    /// The last node misses the writes that are sent during a scenario.
    MissesScenario,
    /// Every node loses the last write of each sequence of a scenario.
    LosesScenario,
    /// A fault removes the writes of the first round, if they have survived an earlier one.
    ForgetsOldData,
    /// After a fault, `set` is refused on a key whose last write was a `set`.
    RefusesOverwrites,
    /// After a fault, every node accepts writes, and ignores one in this many.
    IgnoresWrites(usize),
}

/// Behaviors that are allowed in a correct store, and must not cause a finding.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Quirks {
    /// Every 25th write takes this long to become visible, and holds up the writes after it.
    pub(super) stall: Duration,
    /// The store refuses requests and dumps for this long after a restart.
    pub(super) loading: Duration,
    /// It then refuses requests, but serves dumps, for this long.
    pub(super) read_only: Duration,
    /// One request in this many times out, but still takes effect.
    pub(super) timeouts: Option<usize>,
    /// Whether the dump also includes a digest of all values.
    pub(super) has_digest: bool,
    /// Whether the dump shows the number of all writes beside each value.
    pub(super) has_revision: bool,
    /// The last node gets the writes of a scenario only after this long.
    pub(super) scenario_lag: Duration,
    /// Whether each `label` of a scenario is refused, but takes effect on the first node.
    pub(super) half_applies: bool,
    /// The store serves this many requests in each ten seconds, and then no dump either.
    pub(super) rate_limit: Option<usize>,
}

struct Write {
    words: Vec<String>,
    shows_at: Duration,
    /// The number of faults that were injected before this write.
    faults: usize,
    /// When the last node gets it.
    replicated_at: Duration,
}

#[derive(Default)]
pub(super) struct Simulated {
    pub(super) bugs: Vec<Bug>,
    pub(super) quirks: Quirks,
    pub(super) nodes: usize,
    /// The system promises no recovery once this many faults have been injected.
    pub(super) unpromised_from: Option<usize>,
    /// Whether nothing clears the store between rounds.
    pub(super) keeps_data: bool,
    is_in_scenario: bool,
    log: Vec<Write>,
    now: Duration,
    faults: usize,
    loaded_at: Duration,
    sent: usize,
    /// The number of requests in each ten seconds.
    windows: BTreeMap<u64, usize>,
    last_dump: Dump,
    events: Vec<Json>,
}

type State = BTreeMap<String, BTreeMap<String, String>>;

fn apply(state: &mut State, op: &str, key: &str, word: &str) {
    let has_value = state.get("value").is_some_and(|it| it.contains_key(key));
    let mut part = |name: &str| {
        state
            .entry(name.to_owned())
            .or_default()
            .entry(key.to_owned())
            .or_default()
            .clone_from(&word.to_owned());
    };
    match op {
        "set" => part("value"),
        "label" | "motd" => part(op),
        "tag" if has_value => part(op),
        "append" if has_value => state
            .get_mut("value")
            .and_then(|it| it.get_mut(key))
            .expect("it has one")
            .push_str(word),
        "delete" => state.values_mut().for_each(|it| _ = it.remove(key)),
        _ => {}
    }
}

impl Simulated {
    pub(super) fn new(nodes: usize, quirks: Quirks, bugs: Vec<Bug>) -> Self {
        Self {
            bugs,
            quirks,
            nodes,
            ..Self::default()
        }
    }

    pub(super) fn names(&self) -> Vec<String> {
        (1..=self.nodes).map(|it| format!("n{it}")).collect()
    }

    pub(super) fn history(&self) -> History {
        let header = json!({"ordeal": 1, "model": EXERCISE, "nodes": self.names()});
        let lines = Vec::from_iter(
            [&header]
                .into_iter()
                .chain(&self.events)
                .map(|it| format!("{it}\n")),
        );
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, lines.concat()).expect("written");
        History::open(file.path(), &Default::default()).expect("a history")
    }

    fn record(&mut self, mut event: Json) {
        self.now += Duration::from_micros(100);
        event["index"] = self.events.len().into();
        event["time"] = (self.now.as_nanos() as u64).into();
        self.events.push(event);
    }

    fn record_note(&mut self, f: &str, note: &Note) {
        self.record(json!({"process": "nemesis", "type": "info", "f": f, "value": note}));
    }

    pub(super) fn record_measurements(&mut self) {
        let measured = Measurements {
            startup_ms: 0,
            recovery_ms: None,
            recovery_limit_ms: RECOVERY_LIMIT.as_millis() as u64,
            planned_rate: 0,
            no_recovery_promised: self.unpromised_from.is_some_and(|it| self.faults >= it),
        };
        self.record_note("measured", &Note::Measured(measured));
    }

    /// Records an invocation and its completion. `end` holds the fields in which the completion differs.
    fn record_operation(&mut self, node: usize, f: &str, key: &str, value: Json, end: &Json) {
        let (process, node) = (self.events.len(), format!("n{}", node + 1));
        let mut event =
            json!({"process": process, "type": "invoke", "f": f, "key": key, "value": value, "node": node});
        self.record(event.clone());
        for (name, value) in end.as_object().expect("an object") {
            event[name] = value.clone();
        }
        self.record(event);
    }

    fn state(&self, node: usize, writes: &mut dyn Iterator<Item = &Write>) -> State {
        let mut state = State::new();
        for write in writes {
            let [op, key, word] = [0, 1, 2].map(|it| write.words[it].as_str());
            let is_mangled = self.bugs.iter().any(|bug| match *bug {
                Bug::Mangles(own, end) => write.faults < self.faults && own == op && word.ends_with(end),
                Bug::ReplicaMangles(own, end) => node + 1 == self.nodes && own == op && word.ends_with(end),
                _ => false,
            });
            apply(&mut state, op, key, if is_mangled { "?" } else { word });
        }
        state
    }

    /// Counts a request against the rate limit.
    fn admit(&mut self) -> Result<(), &'static str> {
        let count = self.windows.entry(self.now.as_secs() / 10).or_default();
        *count += 1;
        if self.quirks.rate_limit.is_some_and(|limit| *count > limit) {
            return Err("refused: 503 too many requests");
        }
        Ok(())
    }

    fn execute(&mut self, node: usize, text: &str) -> Result<(), &'static str> {
        self.admit()?;
        let words = Vec::from_iter(text.split(' ').map(str::to_owned));
        let is_refused = |bug: &Bug| match *bug {
            Bug::Refuses {
                op,
                fault,
                until_restart,
            } => {
                (op.is_empty() || op == words[0])
                    && self.faults >= fault
                    && (self.faults == fault || !until_restart)
            }
            Bug::FreezesOldKeys => {
                words[0] == "set"
                    && self
                        .log
                        .iter()
                        .any(|it| it.words[1] == words[1] && it.faults < self.faults)
            }
            Bug::RefusesLargeWords => self.faults > 0 && words[2].len() > 1000,
            Bug::RefusesOverwrites => {
                let last = self.log.iter().rfind(|it| it.words[1] == words[1]);
                self.faults > 0 && words[0] == "set" && last.is_some_and(|it| it.words[0] == "set")
            }
            _ => false,
        };
        let own = self.state(node, &mut self.log.iter().filter(|it| it.words[1] == words[1]));
        match words[0].as_str() {
            _ if self.now < self.loaded_at => return Err("refused: 500 loading"),
            _ if self.faults > 0 && self.now < self.loaded_at + self.quirks.read_only => {
                return Err("refused: 503 recovering");
            }
            _ if self.bugs.iter().any(is_refused) => return Err("refused: 500 read-only"),
            "append" | "tag" if own.get("value").is_none_or(BTreeMap::is_empty) => {
                return Err("refused: 404 no such key");
            }
            "set" | "append" | "tag" | "label" | "delete" | "motd" => {}
            _ => return Err("refused: 400 no such route"),
        }
        let is_ignored =
            |bug: &Bug| matches!(*bug, Bug::IgnoresWrites(every) if self.sent.is_multiple_of(every));
        if self.faults > 0 && self.bugs.iter().any(is_ignored) {
            return Ok(());
        }
        let stall = self.quirks.stall * u32::from(self.sent.is_multiple_of(25));
        let shows_at = self
            .log
            .last()
            .map_or(Duration::ZERO, |it| it.shows_at)
            .max(self.now + stall);
        let is_half_applied = self.is_in_scenario && self.quirks.half_applies && words[0] == "label";
        let replicated_at = if !self.is_in_scenario {
            Duration::ZERO
        } else if is_half_applied || self.bugs.contains(&Bug::MissesScenario) {
            Duration::MAX
        } else {
            self.now + self.quirks.scenario_lag
        };
        self.log.push(Write {
            words,
            shows_at,
            faults: self.faults,
            replicated_at,
        });
        if is_half_applied {
            return Err("refused: 500 no quorum");
        }
        Ok(())
    }
}

impl Testbed for Simulated {
    fn now(&self) -> Duration {
        self.now
    }

    async fn sleep(&mut self, time: Duration) {
        self.now += time;
    }

    fn say(&self, _line: &str) {}

    fn mark(&mut self, mark: &Mark) -> Nanos {
        self.record_note(EXERCISE, &Note::Exercise(mark.clone()));
        Nanos(self.now.as_nanos() as u64)
    }

    async fn leader(&mut self) -> Result<Option<usize>> {
        Ok(None)
    }

    async fn send(&mut self, node: usize, sequences: Vec<(Owner, Vec<Request>)>) -> Result<Vec<Response>> {
        let mut responses = Vec::new();
        for (owner, requests) in sequences {
            for request in requests {
                self.sent += 1;
                let (outcome, kind, error) = match self.execute(node, &render(&request.text, &owner.prefix()))
                {
                    _ if self
                        .quirks
                        .timeouts
                        .is_some_and(|it| self.sent.is_multiple_of(it)) =>
                    {
                        (Outcome::Info, "info", "timeout")
                    }
                    Ok(()) => (Outcome::Ok, "ok", ""),
                    Err(error) => (Outcome::Fail, "fail", error),
                };
                let end = json!({"type": kind, "error": Some(error).filter(|it| !it.is_empty())});
                self.record_operation(node, REQUEST, &owner.prefix(), json!(request), &end);
                responses.push(Response {
                    owner,
                    request,
                    outcome,
                    error: error.to_owned(),
                });
                if outcome == Outcome::Info {
                    break;
                }
            }
        }
        Ok(responses)
    }

    async fn dump(
        &mut self,
        node: usize,
        keys: (usize, usize),
        older: &[(usize, usize)],
    ) -> Result<(Dump, usize), String> {
        self.admit()?;
        let is_unreadable = |bug: &Bug| matches!(*bug, Bug::Unreadable(fault) if self.faults >= fault);
        if self.now < self.loaded_at || node + 1 == self.nodes && self.bugs.iter().any(is_unreadable) {
            return Err("refused: 500 checksum mismatch".to_owned());
        }
        let is_behind = node > 0 && node + 1 == self.nodes;
        let is_visible =
            |it: &&Write| it.shows_at <= self.now && (!is_behind || it.replicated_at <= self.now);
        let state = self.state(node, &mut self.log.iter().filter(is_visible));
        let mut output = json!(state);
        if self.quirks.has_revision {
            for key in state.get("value").into_iter().flat_map(BTreeMap::keys) {
                output["revision"][key] = self.log.len().into();
            }
        }
        if self.quirks.has_digest {
            let values = state.get("value").into_iter().flat_map(BTreeMap::values);
            output["digest"] = values
                .flat_map(|it| it.bytes())
                .map(u64::from)
                .sum::<u64>()
                .into();
        }
        let mut dump = Dump {
            position: json!(1),
            ..DumpRules::default().read(output.clone(), keys.0)
        };
        for (round, _) in older.iter().filter(|_| self.keeps_data) {
            dump.add_round(*round, DumpRules::default().read(output.clone(), *round));
        }
        let end = json!({"type": "ok", "value": dump.since(&self.last_dump)});
        self.record_operation(node, DUMP, "", Json::Null, &end);
        self.last_dump = dump.clone();
        Ok((dump, 0))
    }

    async fn inject(&mut self, _fault: &FaultSpec, _writer: usize) -> Result<Injection> {
        if self.bugs.contains(&Bug::ForgetsOldData) {
            self.log
                .retain(|it| it.faults == self.faults || !it.words[1].starts_with("r1s"));
        }
        self.faults += 1;
        if self.bugs.contains(&Bug::Hangs(self.faults)) {
            let lasted = self.patience();
            self.now += lasted;
            let (node, error) = (format!("n{}", self.nodes), "nothing is listening".to_owned());
            return Ok(Injection::NotReady { node, error, lasted });
        }
        self.now += Duration::from_millis(100);
        // Every fault is simulated as a restart, which replays the whole log and so makes stalled writes visible.
        self.log.iter_mut().for_each(|it| it.shows_at = Duration::ZERO);
        self.loaded_at = self.now + self.quirks.loading;
        Ok(Injection::Recovered)
    }

    async fn run_scenario(
        &mut self,
        scenario: &FaultSpec,
        writer: usize,
        requests: ScenarioRequests,
    ) -> Result<(Injection, Vec<Response>)> {
        self.is_in_scenario = true;
        let mut responses = Vec::new();
        for sequence in requests.compared {
            responses.extend(self.send(writer, vec![sequence]).await?);
            if self.bugs.contains(&Bug::LosesScenario) {
                self.log.pop();
            }
        }
        self.is_in_scenario = false;
        Ok((self.inject(scenario, writer).await?, responses))
    }

    fn patience(&self) -> Duration {
        RECOVERY_LIMIT
    }

    fn pass_audit(&mut self, _lasted: Duration) {}

    fn fail_audit(&mut self, lasted: Duration, failure: FailingRequest) {
        self.record_note(
            "audit",
            &Note::Audit(Audit::of_one(failure, lasted, RECOVERY_LIMIT)),
        );
        self.record_measurements();
    }

    async fn clear(&mut self, _node: usize, _keys: (usize, usize)) {
        if !self.keeps_data {
            self.log.clear();
        }
    }

    fn has_queued(&self) -> bool {
        false
    }
}
