//! The load of `[exercise]`. The result of each write is the dump after it, and a recovered dump must be one of those.

use std::sync::{Arc, OnceLock};

use anyhow::Result;
use checker::history::Value;

use super::workload::{Observed, Past, Read, Step, Symptom, Violation, Workload};
use crate::exercise::{Change, DUMP, Dump, Owner, REQUEST, Sequences};
use crate::generator::Invocation;
use crate::system::Durability;

/// The number of the only round, and how many sets of keys it has. Further sequences use them again.
pub(super) const ROUND: (usize, usize) = (1, 30);
/// The writes before each of the two restarts. The others are the growth.
const STRETCH: usize = 25;

pub(super) struct Exercise {
    writes: OnceLock<Vec<Invocation>>,
    fewest_writes: usize,
}

impl Exercise {
    pub(super) fn new(fewest_writes: usize) -> Self {
        Self {
            writes: OnceLock::new(),
            fewest_writes,
        }
    }
}

/// A field in which two recorded dumps differ.
pub(super) fn change(from: &Value, to: &Value) -> Option<Change> {
    let [from, to] = [from, to].map(|value| {
        let mut dump = Dump::default();
        dump.advance(&value.to_json());
        dump
    });
    from.changes(&to).into_iter().next()
}

fn violation(symptom: Symptom, what: &str, Change { path, from, to }: Change) -> Violation {
    Violation {
        symptom,
        text: format!("{what}: {path} was {from}, and is now {to}"),
        is_delayed: false,
        check: None,
        request: None,
    }
}

impl Workload for Exercise {
    /// The first write is only a dump, so that the state before the first request is known.
    fn draw_from(&self, mut sequences: Sequences) {
        let mut writes = vec![Invocation::new(DUMP, "", Value::Nil)];
        for number in 0.. {
            if number >= ROUND.1 && writes.len() >= self.fewest_writes {
                break;
            }
            let prefix = Owner {
                round: ROUND.0,
                sequence: number % ROUND.1,
            }
            .prefix();
            writes.extend(
                sequences
                    .draw()
                    .iter()
                    .map(|it| Invocation::new(REQUEST, &prefix, Value::from(it.text.as_str()))),
            );
        }
        self.writes.get_or_init(|| writes);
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

    fn further_writes(&self) -> Vec<Invocation> {
        Vec::new()
    }

    fn check(&self, past: Past<'_>, recovered: &Observed, promise: Durability) -> Result<Option<Violation>> {
        // A request that timed out has no dump, so any state may be its effect.
        let (Some(last), Some(dumps), [(_, found)]) = (
            past.acknowledged.checked_sub(1),
            past.results.get(..past.writes.len()),
            &recovered[..],
        ) else {
            return Ok(None);
        };
        let (symptom, what) = match (dumps.iter().rposition(|it| it == found), promise) {
            (_, Durability::Opens) | (Some(_), Durability::Prefix) => return Ok(None),
            (Some(place), _) if place >= last => return Ok(None),
            (Some(_), _) => (Symptom::LostWrite, "the dump is an earlier one"),
            (None, _) => (
                Symptom::WrongData,
                "the dump is neither the one before the last request nor the one after it",
            ),
        };
        Ok(change(&dumps[last], found).map(|change| {
            let is_related =
                |it: &&Invocation| Owner::of(&change.path).is_none_or(|owner| owner.prefix() == it.key);
            let texts = past.writes.iter().filter(is_related);
            let texts =
                Vec::from_iter(texts.filter_map(|it| Some(it.value.as_str()?.replace("{prefix}", &it.key))));
            let unowned = Owner::of(&change.path).is_none().then(|| change.field());
            let mut violation = violation(symptom, what, change);
            violation.text += &format!(
                ". Its last requests: {}",
                texts[texts.len().saturating_sub(4)..].join("; ")
            );
            if let Some(field) = unowned.filter(|_| !dumps.contains(found)) {
                violation.text +=
                    &format!(". If a restart may change \"{field}\", add it to `ignore` of [exercise]");
            }
            violation
        }))
    }

    fn check_again(&self, recovered: &Observed, again: &Observed, promise: Durability) -> Option<Violation> {
        let change =
            change(&recovered.first()?.1, &again.first()?.1).filter(|_| promise != Durability::Opens)?;
        Some(violation(Symptom::WrongData, "the dump has changed", change))
    }

    fn doubt(&self, past: Past<'_>, _found: &Observed) -> Result<Option<String>> {
        let doubt = "the dump never changed, so it cannot show a difference. Check it with `workloads run --workload exercise`";
        Ok(past
            .results
            .windows(2)
            .all(|pair| pair[0] == pair[1])
            .then(|| doubt.to_owned()))
    }

    fn own_reads(&self) -> Option<Arc<[&'static str]>> {
        Some(Arc::from([DUMP]))
    }
}
