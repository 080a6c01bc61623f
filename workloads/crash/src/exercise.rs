//! The load of `[exercise]`. The result of each write is the dump after it, and a recovered dump must be one of those.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;
use checker::history::Value;
use ordeal_judge::crash_state::{Observed, Past, Read, Rule};
use ordeal_judge::error_kind;
use ordeal_model::{DUMP, Invocation, Owner, REQUEST, Sequences, System, abridged};

use super::recording::Load;
use super::workload::{Lag, Step, Workload};

/// The number of the only round, and how many sets of keys it has. Further sequences use them again.
pub(super) const ROUND: (usize, usize) = (1, 30);
/// The writes before each of the two restarts. The others are the growth.
const STRETCH: usize = 25;
/// After this many writes, every dump request is expected to have some data to return.
pub(super) const TYPICAL_WRITES: usize = 2 * STRETCH;
/// A request is considered ineffective if it was sent at least this many times and never changed the dump.
const OFTEN: usize = 10;
/// A request has stopped working once it has got this many new errors, and nothing else.
const STOPPED: usize = 3;
/// How long a store may go on loading its data after it is ready, unless `settle` is longer.
const LOADING: Duration = Duration::from_secs(5);

pub(super) struct Exercise {
    writes: OnceLock<Vec<Invocation>>,
    /// Maps the text of each request to the request's name.
    names: OnceLock<BTreeMap<String, String>>,
    fewest_writes: usize,
}

impl Exercise {
    pub(super) fn new(fewest_writes: usize) -> Self {
        Self {
            writes: OnceLock::new(),
            names: OnceLock::new(),
            fewest_writes,
        }
    }

    fn name(&self, write: &Invocation) -> Option<&String> {
        self.names.get()?.get(write.value.as_str()?)
    }

    /// If most kinds of request never changed the dump, returns a message that explains why the result is inconclusive.
    fn ineffective(&self, past: Past<'_>) -> Option<String> {
        let mut effects = BTreeMap::<&str, Vec<bool>>::new();
        for (write, dumps) in past.writes.iter().skip(1).zip(past.results.windows(2)) {
            effects
                .entry(self.name(write)?)
                .or_default()
                .push(dumps[0] != dumps[1]);
        }
        let all = effects.len();
        effects.retain(|_, it| it.len() >= OFTEN && !it.contains(&true));
        (2 * effects.len() > all).then(|| {
            format!(
                "{} of {all} requests never changed the dump: {}. Check them with `workloads run --workload exercise`",
                effects.len(),
                abridged(&Vec::from_iter(effects.into_keys()).join(", "))
            )
        })
    }
}

impl Workload for Exercise {
    /// The first write is only a dump, so that the state before the first request is known.
    fn draw_from(&self, mut sequences: Sequences) {
        let (mut writes, mut names) = (vec![Invocation::new(DUMP, "", Value::Nil)], BTreeMap::new());
        for number in 0.. {
            if number >= ROUND.1 && writes.len() >= self.fewest_writes {
                break;
            }
            let prefix = Owner {
                round: ROUND.0,
                sequence: number % ROUND.1,
            }
            .prefix();
            for request in sequences.draw() {
                writes.push(Invocation::new(
                    REQUEST,
                    &prefix,
                    Value::from(request.text.as_str()),
                ));
                names.insert(request.text, request.name);
            }
        }
        self.writes.get_or_init(|| writes);
        self.names.get_or_init(|| names);
    }

    fn steps(&self) -> Vec<Step> {
        let stretches = self
            .writes
            .get()
            .into_iter()
            .flat_map(|it| it.chunks(STRETCH))
            .zip([Step::Reopen, Step::Kill]);
        stretches
            .flat_map(|(writes, end)| writes.iter().cloned().map(Step::Write).chain([end]))
            .collect()
    }

    fn growth(&self, number: usize) -> Option<Invocation> {
        self.writes.get()?.get(2 * STRETCH + number).cloned()
    }

    fn reads(&self, _past: Past<'_>) -> Result<Vec<Read>> {
        Ok(vec![(DUMP, String::new(), Value::Nil)])
    }

    fn rule(&self) -> Rule<'_> {
        static UNNAMED: BTreeMap<String, String> = BTreeMap::new();
        Rule::Dumps(self.names.get().unwrap_or(&UNNAMED))
    }

    fn doubt(&self, past: Past<'_>, _found: &Observed) -> Result<Option<String>> {
        let doubt = "the dump never changed, so it cannot show a difference. Check it with `workloads run --workload exercise`";
        Ok(past
            .results
            .windows(2)
            .all(|pair| pair[0] == pair[1])
            .then(|| doubt.to_owned())
            .or_else(|| self.ineffective(past)))
    }

    fn lag(&self, system: &System) -> Option<Lag> {
        let settle = system.exercise.as_ref()?.settle;
        Some(Lag {
            longest: settle.map_or(LOADING, |it| it.0.max(LOADING)),
            doubt: "the dump still changes after the store is ready. Make [ready] wait until it has loaded its data",
        })
    }

    fn stopped_request(&self, load: &Load) -> Option<String> {
        let restart = load.restarts.last()?;
        let restart = load.sent.partition_point(|sent| sent < restart);
        let errors = BTreeMap::from_iter(load.refused.iter().map(|(place, error)| (*place, error)));
        // For each name, the errors before and after the restart. `None` stands for an accepted request.
        let mut responses = BTreeMap::<&String, [Vec<Option<&String>>; 2]>::new();
        for (place, write) in load.writes.iter().enumerate().take(load.acknowledged.len()) {
            if let Some(name) = self.name(write) {
                responses.entry(name).or_default()[usize::from(place >= restart)]
                    .push(errors.get(&place).copied());
            }
        }
        responses.into_iter().find_map(|(name, [before, after])| {
            let usual = Vec::from_iter(before.iter().flatten().map(|it| error_kind(it)));
            let is_new = |error: &Option<&String>| error.is_some_and(|it| !usual.contains(&error_kind(it)));
            let has_stopped = before.contains(&None) && after.len() >= STOPPED && after.iter().all(is_new);
            let error = after.last().copied().flatten().filter(|_| has_stopped)?;
            Some(format!(
                "`{name}` worked at first, but since a restart the store has refused it: {error:.300}. Test it with \
                 `workloads run --workload exercise`"
            ))
        })
    }

    fn own_reads(&self) -> Option<Arc<[&'static str]>> {
        Some(Arc::from([DUMP]))
    }
}

#[cfg(test)]
mod tests {
    use ordeal_judge::crash_state::Seen;
    use ordeal_model::{Dump, DumpRules, Durability};
    use serde_json::{Value as Json, json};

    use super::*;

    fn dump(entry: &Json) -> Value {
        Value::from(
            DumpRules::default()
                .read(json!({"r1s0k1": entry}), 1)
                .since(&Dump::default()),
        )
    }

    /// Builds a workload, its writes and the dump after each write. Each step gives a request's name and the dump entry
    /// that results from it.
    fn load(steps: &[(&str, Json)]) -> (Exercise, Vec<Invocation>, Vec<Value>) {
        let exercise = Exercise::new(0);
        exercise.names.get_or_init(|| {
            steps
                .iter()
                .map(|it| (it.0.to_owned(), it.0.to_owned()))
                .collect()
        });
        let writes = steps
            .iter()
            .map(|it| Invocation::new(REQUEST, "r1s0k", Value::from(it.0)));
        (
            exercise,
            writes.collect(),
            steps.iter().map(|it| dump(&it.1)).collect(),
        )
    }

    #[test]
    fn violation_names_the_request_whose_effect_is_wrong() {
        let (exercise, writes, results) = load(&[
            ("", json!({})),
            ("set", json!({"value": "a"})),
            ("append", json!({"value": "ab"})),
            ("upper", json!({"value": "AB"})),
            ("label", json!({"value": "AB", "label": 1})),
            ("move", json!({"value": "AB", "label": 1, "from": 1, "to": 1})),
        ]);
        let past = Past {
            writes: &writes,
            acknowledged: 5,
            results: &results,
            ..Past::default()
        };
        for (recovered, expected) in [
            (json!({"value": "AB", "label": 1}), None),
            (json!({"value": "AB"}), Some("label")),
            (json!({"value": "a", "label": 1}), Some("append")),
            (
                json!({"value": "?", "label": 1, "from": 1, "to": 1}),
                Some("upper"),
            ),
            (json!({"value": "AB", "label": 1, "to": 1}), Some("move")),
        ] {
            let seen = Seen::Reads {
                found: vec![((DUMP, String::new(), Value::Nil), dump(&recovered))],
                is_restarted: true,
            };
            let promise = exercise.promise(past, Durability::Acknowledged);
            let violation = promise.check(seen).expect("checked");
            assert_eq!(
                violation.map(|it| it.request).as_ref().map(Option::as_deref),
                expected.map(Some),
                "{recovered}"
            );
        }
    }

    #[test]
    fn request_that_gets_only_new_errors_since_a_restart_has_stopped() {
        let (exercise, writes, _) = load(&vec![("set", json!(1)); 6]);
        let start = std::time::Instant::now();
        let sent = Vec::from_iter((0..6).map(|it| start + Duration::from_secs(it)));
        for (refused, has_stopped) in [(&[3, 4, 5][..], true), (&[3, 5], false), (&[1, 3, 4, 5], false)] {
            let load = Load {
                writes: writes.clone(),
                acknowledged: sent.clone(),
                sent: sent.clone(),
                restarts: vec![sent[3]],
                refused: refused
                    .iter()
                    .map(|it| (*it, "500 read only".to_owned()))
                    .collect(),
                ..Load::default()
            };
            assert_eq!(
                exercise.stopped_request(&load).is_some(),
                has_stopped,
                "{refused:?}"
            );
        }
    }

    #[test]
    fn load_is_doubted_if_most_requests_change_nothing() {
        for (names, is_doubted) in [(&["set", "put", "patch"][..], true), (&["set", "put"], false)] {
            let steps = (0..=OFTEN).flat_map(|round| names.iter().map(move |name| (*name, json!(round))));
            let (exercise, writes, results) = load(&Vec::from_iter(steps));
            let past = Past {
                writes: &writes,
                results: &results,
                ..Past::default()
            };
            assert_eq!(
                exercise.doubt(past, &Vec::new()).expect("checked").is_some(),
                is_doubted
            );
        }
    }
}
