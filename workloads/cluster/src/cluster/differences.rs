//! Finds the fields in which the states of replicas differ.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

/// The most fields that are kept.
const MOST_FIELDS: usize = 6;
/// A longer value keeps this many of its last characters, where appends differ.
const LONGEST_VALUE: usize = 120;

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
    let own = |fields: &Fields| {
        let present = paths.iter().filter_map(|path| Some((*path, fields.get(*path)?)));
        Fields::from_iter(present.map(|(path, value)| (end_of(path), end_of(value))))
    };
    all.iter().map(own).collect()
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

fn end_of(text: &str) -> String {
    match text.char_indices().nth_back(LONGEST_VALUE) {
        Some((start, _)) => format!("...{}", &text[start..]),
        None => text.to_owned(),
    }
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
