//! Finds the fields in which the states of replicas differ.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

/// The most fields that are kept.
const MOST_FIELDS: usize = 6;
/// The most bytes of a value that are kept, and how many of those may precede its first difference.
const LONGEST_VALUE: usize = 120;
const CONTEXT: usize = 30;

/// Values as text, by path.
type Fields = BTreeMap<String, String>;

/// For each of the `states`, its values of the first fields in which they differ. A state that is not JSON has none.
pub(super) fn differing(states: &[&str]) -> Vec<Fields> {
    let all = Vec::from_iter(states.iter().map(|state| {
        let mut fields = Fields::new();
        if let Ok(json @ (Json::Object(_) | Json::Array(_))) = serde_json::from_str(state) {
            add_fields(&mut fields, String::new(), &json);
        }
        fields
    }));
    let paths = BTreeSet::from_iter(all.iter().flat_map(Fields::keys));
    let differs = |path: &&String| all.iter().any(|it| it.get(*path) != all[0].get(*path));
    let mut paths = Vec::from_iter(paths.into_iter().filter(differs));
    // The fields beside a value, such as its revision, tell less.
    paths.sort_by_key(|it| !it.ends_with("/value"));
    paths.truncate(MOST_FIELDS);
    let mut kept = vec![Fields::new(); all.len()];
    for path in paths {
        let values = Vec::from_iter(all.iter().filter_map(|it| Some(it.get(path)?.as_str())));
        let start = start_of_difference(&values);
        for (fields, kept) in all.iter().zip(&mut kept) {
            if let Some(value) = fields.get(path) {
                kept.insert(part_of(path, 0), part_of(value, start));
            }
        }
    }
    kept
}

/// A place shortly before the first difference among `values`, between two words.
fn start_of_difference(values: &[&str]) -> usize {
    let shared = |other: &&str| {
        values[0]
            .bytes()
            .zip(other.bytes())
            .take_while(|(a, b)| a == b)
            .count()
    };
    let differs = values.iter().filter(|it| **it != values[0]);
    let first = differs.map(shared).min().unwrap_or(0);
    let start = values[0].floor_char_boundary(first.saturating_sub(CONTEXT));
    let word = values[0][..start].rfind(|it: char| !it.is_alphanumeric());
    word.filter(|it| first - it < LONGEST_VALUE / 2).unwrap_or(start)
}

/// An item of a list is filed under its field `key`, so that a missing one does not shift the others.
fn add_fields(fields: &mut Fields, path: String, json: &Json) {
    match json {
        Json::Object(members) => {
            for (name, member) in members {
                add_fields(fields, format!("{path}/{name}"), member);
            }
        }
        Json::Array(items) if items.iter().all(|it| it["key"].is_string()) => {
            // etcd has its keys and values in base64.
            let is_encoded = items.iter().all(|it| decoded(&it["key"]).is_some());
            for item in items {
                let mut members = item.as_object().cloned().unwrap_or_default();
                for name in ["key", "value"].into_iter().filter(|_| is_encoded) {
                    if let Some(text) = decoded(&item[name]) {
                        members[name] = text.into();
                    }
                }
                let key = members.remove("key").unwrap_or_default();
                let key = key.as_str().unwrap_or_default();
                add_fields(fields, format!("{path}/{key}"), &members.into());
            }
        }
        leaf => drop(fields.insert(path, leaf.to_string())),
    }
}

fn decoded(json: &Json) -> Option<String> {
    let text = String::from_utf8(STANDARD.decode(json.as_str()?).ok()?).ok()?;
    // Decoding may reveal a secret.
    (!text.contains(char::is_control)).then(|| ordeal_model::redact(&text).to_string())
}

fn part_of(text: &str, start: usize) -> String {
    let end = text.floor_char_boundary(start + LONGEST_VALUE);
    let [before, after] = [start > 0, end < text.len()].map(|is_cut| if is_cut { "..." } else { "" });
    format!("{before}{}{after}", &text[start..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(states: &[&str]) -> Vec<String> {
        let line =
            |fields: Fields| Vec::from_iter(fields.iter().map(|(path, value)| format!("{path}={value}")));
        differing(states)
            .into_iter()
            .map(|it| line(it).join(" "))
            .collect()
    }

    #[test]
    fn only_the_fields_that_differ_are_kept() {
        assert_eq!(
            shown(&[r#"{"a":1,"b":[1,2],"c":"x"}"#, r#"{"a":1,"b":[1]}"#]),
            [r#"/b=[1,2] /c="x""#, "/b=[1]"]
        );
        assert_eq!(shown(&["a1b2", "c3d4"]), ["", ""]);
    }

    #[test]
    fn long_values_are_cut_around_their_first_difference() {
        let state = |middle: &str| format!(r#"{{"k":"{}{middle}{}"}}"#, "10,".repeat(99), "30,".repeat(99));
        let parts = shown(&[&state("20,"), &state("20,20,")]);
        assert!(
            parts[0].starts_with("/k=...,10,") && parts[0].contains(",10,20,30,"),
            "{parts:?}"
        );
        assert!(
            parts[1].contains(",10,20,20,30,") && parts[1].len() < 140,
            "{parts:?}"
        );
    }

    #[test]
    fn missing_item_of_a_list_does_not_shift_the_others() {
        let (first, second) = (
            r#"{"key":"azE=","value":"NQ=="}"#,
            r#"{"key":"azI=","value":"Ng=="}"#,
        );
        assert_eq!(
            shown(&[&format!("[{first},{second}]"), &format!("[{second}]")]),
            [r#"/k1/value="5""#, ""]
        );
    }
}
