//! The rule for sets, appends, deletes, swaps and transactions of sets, whose keys are read with `get`.

use checker::history::Value;
use ordeal_model::{Encoding, Invocation};

use super::{Deviation, Observed, Past, Read};

pub(super) fn deviation(past: Past<'_>, found: &Observed) -> Option<Deviation> {
    let empty = found.iter().map(|(read, _)| (read.clone(), Value::Nil));
    deviation_from(empty.collect(), past, found)
}

/// How `again` deviates from `first` and the `further` writes, under each explanation. `None` if one fits.
///
/// A write that was never acknowledged may take effect after the first read, and before or after the further ones.
pub(super) fn later_deviations(
    past: Past<'_>,
    (first, again): (&Observed, &Observed),
    further: &[Read],
) -> Option<[Deviation; 3]> {
    let further = Vec::from_iter(
        further
            .iter()
            .map(|(f, key, value)| Invocation::new(f, key, value.clone())),
    );
    let open = past.writes.iter().skip(past.acknowledged);
    let late = Vec::from_iter(open.filter(|it| is_late(it, first, again)).cloned());
    let check = |writes: &[Invocation]| {
        let past = Past {
            writes,
            acknowledged: writes.len(),
            ..Past::default()
        };
        deviation_from(first.clone(), past, again)
    };
    Some([
        check(&[&late[..], &further].concat())?,
        check(&[&further[..], &late].concat())?,
        check(&further)?,
    ])
}

/// Whether `again` shows an effect of `write` that `recovered` lacks.
fn is_late(write: &Invocation, recovered: &Observed, again: &Observed) -> bool {
    let mut applied = recovered.clone();
    apply(&mut applied, write);
    let is_appended = |old: &Value| {
        let texts = old.as_str().zip(write.value.as_str());
        write.f == "append" && texts.is_some_and(|(old, piece)| old.ends_with(piece))
    };
    let mut values = recovered.iter().zip(&applied).zip(again);
    values.any(|((old, new), found)| old != new && new == found && !is_appended(&old.1))
}

/// `None` if `found` results from applying to `state` a prefix of the writes that has all acknowledged ones.
fn deviation_from(mut state: Observed, past: Past<'_>, found: &Observed) -> Option<Deviation> {
    // Concurrent writes each set a key of their own. If any order of them explains `found`, then so does the one in
    // which those that are missing come last.
    let mut order = Vec::from_iter(past.writes.iter().enumerate());
    for batch in past.batches {
        order[batch.clone()].sort_by_key(|(_, write)| {
            found
                .iter()
                .any(|((_, key, _), value)| *key == write.key && *value != write.value)
        });
    }
    let (mut expected, mut lost) = (state.clone(), past.acknowledged);
    let mut fewest_lost = (state == *found).then_some(lost);
    for (place, write) in order {
        apply(&mut state, write);
        lost -= usize::from(place < past.acknowledged);
        if state == *found {
            fewest_lost = Some(lost);
        }
    }
    let summary = match fewest_lost {
        Some(0) => return None,
        Some(lost) => format!(
            "the store has lost the last {lost} of {} acknowledged writes",
            past.acknowledged
        ),
        None => "the store holds data that no prefix of the writes explains".to_owned(),
    };
    for write in &past.writes[..past.acknowledged] {
        apply(&mut expected, write);
    }
    let differing = found
        .iter()
        .zip(&expected)
        .filter(|(found, expected)| found != expected);
    let differing = differing.map(|(((_, key, _), found), (_, expected))| {
        format!("{key} is {} instead of {}", show(found), show(expected))
    });
    Some(Deviation {
        is_prefix: fewest_lost.is_some(),
        text: format!("{summary}: {}", Vec::from_iter(differing.take(3)).join(", ")),
        request: None,
    })
}

/// Changes `state` as `write` does.
pub fn apply(state: &mut Observed, write: &Invocation) {
    let mut change = |key: &str, new: &dyn Fn(&Value) -> Value| {
        if let Some((_, value)) = state.iter_mut().find(|((_, read, _), _)| read == key) {
            *value = new(value);
        }
    };
    match write.f {
        "append" => change(&write.key, &|old| {
            Value::from(
                [old, &write.value]
                    .map(|part| part.as_str().unwrap_or_default())
                    .concat(),
            )
        }),
        "cas" => change(&write.key, &|old| match write.value.as_list() {
            Some([expected, new]) if expected == old => new.clone(),
            _ => old.clone(),
        }),
        "txn" => {
            for set in write.value.to_json()["then"].as_array().into_iter().flatten() {
                change(set["key"].as_str().unwrap_or_default(), &|_| {
                    Encoding::String.decode(&set["value"])
                });
            }
        }
        _ => change(&write.key, &|_| write.value.clone()),
    }
}

fn show(value: &Value) -> String {
    match value.as_str() {
        Some(text) if text.len() > 24 => format!(
            "{:?}… ({} bytes)",
            String::from_iter(text.chars().take(8)),
            text.len()
        ),
        _ if *value == Value::Nil => "missing".to_owned(),
        _ => value.to_json().to_string(),
    }
}
