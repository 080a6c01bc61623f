//! The rule for the requests of `[exercise]`: a recovered dump must be one of those that followed the writes.

use std::collections::BTreeMap;

use checker::history::Value;
use ordeal_model::{Change, Dump, Invocation, Owner, abridged};

use super::{Deviation, Observed, Past};

/// The search for the write to blame compares at most this many dumps that changed the field.
const MOST_CHANGERS: usize = 10;
/// How many of the last requests on its keys a finding lists.
const LISTED: usize = 4;

pub(super) fn deviation(
    past: Past<'_>,
    recovered: &Observed,
    names: &BTreeMap<String, String>,
) -> Option<Deviation> {
    let last = past.acknowledged.checked_sub(1)?;
    // A request that timed out has no dump, so any state may be its effect.
    let dumps = past.results.get(..past.writes.len())?;
    let [(_, found)] = &recovered[..] else { return None };
    let earlier = dumps.iter().rposition(|it| it == found);
    let (what, (change, blamed)) = match earlier {
        Some(place) if place >= last => return None,
        Some(place) => {
            let lost = changes(found, &dumps[place + 1]);
            let wrong = changes(&dumps[last], found).into_iter();
            let change = wrong.min_by_key(|it| !touches(&lost, &it.path))?;
            ("the dump is an earlier one", (change, Some(place + 1)))
        }
        None => (
            "the dump is neither the one before the last request nor the one after it",
            blame(past.writes, dumps, last, found)?,
        ),
    };
    let request = blamed.and_then(|it| names.get(past.writes[it].value.as_str()?));
    let mut text = describe(what, &change);
    if let Some(request) = request {
        text += &format!(". It was written by `{request}`");
    }
    let related = past.writes.iter().filter(|it| is_related(it, &change.path));
    let texts = Vec::from_iter(
        related.filter_map(|it| Some(abridged(&it.value.as_str()?.replace("{prefix}", &it.key)))),
    );
    text += &format!(
        ". Its last requests: {}",
        texts[texts.len().saturating_sub(LISTED)..].join("; ")
    );
    if Owner::of(&change.path).is_none() && earlier.is_none() {
        text += &format!(
            ". If a restart may change \"{}\", add it to `ignore` of [exercise]",
            change.field()
        );
    }
    Some(Deviation {
        is_prefix: earlier.is_some(),
        text,
        request: request.cloned(),
    })
}

/// No request came between the two dumps.
pub(super) fn later_deviation(first: &Observed, again: &Observed) -> Option<Deviation> {
    let change = change(&first.first()?.1, &again.first()?.1)?;
    Some(Deviation {
        is_prefix: false,
        text: describe("the dump has changed", &change),
        request: None,
    })
}

fn describe(what: &str, Change { path, from, to }: &Change) -> String {
    format!("{what}: {path} was {from}, and is now {to}")
}

fn changes(from: &Value, to: &Value) -> Vec<Change> {
    let [from, to] = [from, to].map(|value| {
        let mut dump = Dump::default();
        dump.advance(&value.to_json());
        dump
    });
    from.changes(&to)
}

/// A field in which two recorded dumps differ.
pub fn change(from: &Value, to: &Value) -> Option<Change> {
    changes(from, to).into_iter().next()
}

/// Whether any of the changes affects `path` itself, one of its descendants or one of its ancestors.
fn touches(changes: &[Change], path: &str) -> bool {
    changes.iter().any(|it| {
        it.path
            .split('/')
            .zip(path.split('/'))
            .all(|(own, other)| own == other)
    })
}

/// Whether `write` acts on the keys that `path` belongs to. Always true if `path` belongs to no key.
fn is_related(write: &Invocation, path: &str) -> bool {
    Owner::of(path).is_none_or(|owner| owner.prefix() == write.key)
}

/// Explains a dump, `found`, that matches no state that the store ever had. Returns a field in which it differs from
/// `dumps[last]`, and the index of the write to blame. If the only such fields are those that the interrupted write
/// (`last + 1`) changes, that write is blamed. Otherwise the blame goes to the write whose effect on the field is
/// missing, or else to the last write that changed the field.
fn blame(
    writes: &[Invocation],
    dumps: &[Value],
    last: usize,
    found: &Value,
) -> Option<(Change, Option<usize>)> {
    let wrong = changes(&dumps[last], found);
    let interrupted = dumps
        .get(last + 1)
        .map(|it| changes(&dumps[last], it))
        .unwrap_or_default();
    let Some(change) = wrong.iter().find(|it| !touches(&interrupted, &it.path)) else {
        return Some((wrong.into_iter().next()?, Some(last + 1)));
    };
    let differs = |from: &Value, to: &Value| from != to && touches(&changes(from, to), &change.path);
    let related = (1..=last)
        .rev()
        .filter(|it| is_related(&writes[*it], &change.path));
    // Stop after a few matching writes, because each comparison reads a whole dump.
    let changers = Vec::from_iter(
        related
            .filter(|it| differs(&dumps[it - 1], &dumps[*it]))
            .take(MOST_CHANGERS),
    );
    let missing = changers.iter().find(|it| !differs(&dumps[**it - 1], found));
    Some((change.clone(), missing.or(changers.first()).copied()))
}
