//! Parses the result of a scan from the various formats in which histories record it.

use super::steps::{fields, is_like};
use crate::history::{Packed, Value};

/// The keys that a scan returned, with their values if the scan returned values too.
pub(super) struct Page<'a> {
    pub(super) entries: Vec<(Packed<'a>, Option<Packed<'a>>)>,
    /// Whether the entries are in order. A map promises no order.
    pub(super) is_ordered: bool,
    /// Whether the store reported that the range has more entries after this page.
    pub(super) continues: bool,
}

/// Whether `name` is one of `known`, regardless of case and punctuation.
fn is_one_of(name: &str, known: &[&str]) -> bool {
    let letters = name.bytes().filter(u8::is_ascii_alphanumeric);
    let letters = letters.map(|letter| letter.to_ascii_lowercase());
    known.iter().any(|known| letters.clone().eq(known.bytes()))
}

/// Whether a field of a response says that its listing is incomplete, as S3's `IsTruncated` and etcd's `more` do.
pub fn is_continuation(name: &str, value: &Value) -> bool {
    const FLAGS: [&str; 4] = ["more", "hasmore", "truncated", "istruncated"];
    const TOKENS: [&str; 6] = [
        "continuationtoken",
        "nextcontinuationtoken",
        "nextmarker",
        "nextpagetoken",
        "nexttoken",
        "lastevaluatedkey",
    ];
    match value {
        Value::Bool(truth) => *truth && is_one_of(name, &FLAGS),
        Value::Str(text) if is_one_of(name, &FLAGS) => text.eq_ignore_ascii_case("true"),
        _ => !is_empty(value) && is_one_of(name, &TOKENS),
    }
}

fn is_empty(value: &Value) -> bool {
    matches!(value, Value::Nil | Value::Bool(false)) || value.as_str() == Some("")
}

/// Finds the first field of `map` whose name is one of `names`, and returns its name and value.
fn field<'a>(map: Packed<'a>, names: &[&str]) -> Option<(Packed<'a>, Packed<'a>)> {
    map.entries()?
        .find(|(name, _)| name.as_str().is_some_and(|name| is_one_of(name, names)))
}

impl<'a> Page<'a> {
    /// Parses the result of a scan. Returns `None` if it is malformed. `keys` are the sorted keys of the history, which
    /// are needed to tell a response field such as `items` from a stored key of the same name.
    pub(super) fn parse(result: Packed<'a>, keys: &[Value]) -> Option<Page<'a>> {
        const LISTS: [&str; 9] = [
            "entries", "keys", "items", "kvs", "contents", "rows", "results", "value", "values",
        ];
        let wrapped = field(result, &LISTS).filter(|(name, list)| {
            (list.is_nil() || list.elements().is_some()) && keys.binary_search(&name.to_value()).is_err()
        });
        let (mut list, mut continues) = (result, false);
        if let Some((own, entries)) = wrapped {
            list = entries;
            for (name, value) in result.entries()?.filter(|(name, _)| *name != own) {
                let value = value.to_value();
                match is_continuation(name.as_str()?, &value) {
                    true => continues = true,
                    // Reject any other non-empty field except `count`. It might be an error, which would change what
                    // the entries mean.
                    false => (is_empty(&value) || name.as_str() == Some("count")).then_some(())?,
                }
            }
        }
        let entry = |entry: Packed<'a>| match fields(entry) {
            [Some(key), value, None] => Some((key, value)),
            _ if entry.as_str().is_some() || entry.as_int().is_some() => Some((entry, None)),
            _ => Some((
                field(entry, &["key", "k"])?.1,
                field(entry, &["value", "val", "v"]).map(|it| it.1),
            )),
        };
        let of_map =
            |(key, value): (Packed<'a>, _)| is_like(keys, &key.to_value()).then_some((key, Some(value)));
        let entries = match list.elements() {
            Some(list) => list.iter().map(entry).collect::<Option<_>>()?,
            None if list.is_nil() => Vec::new(),
            None => list.entries()?.map(of_map).collect::<Option<_>>()?,
        };
        Some(Page {
            entries,
            is_ordered: list.entries().is_none(),
            continues,
        })
    }
}
