//! A node's state, split by key and without the fields that may differ.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value as Json, json};
use sha2::{Digest, Sha256};

use super::keys::{Owner, keys_in, without_keys};
use crate::finding::{IncidentKind, Signature};

/// The largest dump, in bytes.
pub const LARGEST_DUMP: usize = 4 << 20;
/// How a [`Change`] shows a field that one dump lacks. No JSON value reads the same.
pub(super) const MISSING: &str = "missing";
/// A longer string is replaced by its start and its digest.
const LONGEST_STRING: usize = 240;

/// The fields are documented in `docs/schema/system.schema.json`.
#[derive(Debug, Clone, Copy, Default)]
pub struct DumpRules<'a> {
    pub ignore: &'a [String],
    pub unordered: &'a [String],
    /// Whether the keys of earlier rounds count, because nothing clears them.
    pub keeps_earlier: bool,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Dump {
    /// The node's place in the log, or null.
    pub position: Json,
    /// By path. A path ends at the first key.
    pub entries: BTreeMap<String, Json>,
}

/// A field with two values.
#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    pub path: String,
    pub from: String,
    pub to: String,
}

impl Change {
    /// The path with `*` for keys, indexes and drawn values, as `ignore` accepts it.
    pub fn field(&self) -> String {
        field_of(&self.path)
    }

    /// The words for its field in a signature, which drops single letters.
    pub fn words(&self) -> String {
        let (field, key) = (
            self.field(),
            self.path.split('/').position(|it| Owner::of(it).is_some()),
        );
        let inside = Vec::from_iter(field.split('/').skip(key.unwrap_or(0) + 1));
        let part = match inside.iter().map(|name| name.len()).max() {
            None => " whole entry",
            Some(..=1) => " inner field",
            Some(_) => "",
        };
        field.replace(['/', '*'], " ") + part
    }

    /// A signature that identifies this change by its field alone, regardless of which request caused it.
    pub fn signature(&self) -> Signature {
        Signature::new(IncidentKind::StateDiffers.name()).with_message(&self.words())
    }

    /// What to tell the user if no request has caused it.
    pub fn advice(&self) -> String {
        let (Self { path, from, to }, field) = (self, self.field());
        // Ignoring whole keys would leave nothing to compare.
        let remedy = if to == "missing" && path.rsplit('/').next().and_then(Owner::of).is_some() {
            String::new()
        } else {
            format!("Add \"{field}\" to `ignore` of [exercise], or its list to `unordered`. ")
        };
        format!(
            "two dumps of the idle store differ: {path} is {from} in one and {to} in the other. {remedy}Keys must not \
             expire during a run"
        )
    }

    /// Whether `ignore` lists its field, or one that contains it.
    pub fn is_ignored(&self, ignore: &[String]) -> bool {
        std::iter::successors(Some(self.path.as_str()), |it| Some(it.rsplit_once('/')?.0))
            .any(|it| is_listed(ignore, it))
    }
}

/// Tracks whether a dump request that is sent once per key has ever returned data. A single refusal does not show that
/// the request is broken, because the key might not exist.
#[derive(Debug, Default)]
pub struct Yield {
    /// The first response, which is assumed to be what an empty store returns. Only a different response counts as
    /// data. `Some(None)` means that the first request was refused.
    blank: Option<Option<String>>,
    has_data: bool,
    last_error: Option<String>,
}

impl Yield {
    pub fn add(&mut self, response: Result<&Json, &str>) {
        if self.has_data {
            return;
        }
        let text = response.ok().map(|it| without_keys(&it.to_string()));
        let blank = self.blank.get_or_insert_with(|| text.clone());
        self.has_data = text.is_some() && text != *blank;
        self.last_error = response.err().map(str::to_owned).or(self.last_error.take());
    }

    /// Returns the last error if the request has been refused at least once and has never returned data.
    pub fn failure(&self) -> Option<&str> {
        self.last_error.as_deref().filter(|_| !self.has_data)
    }
}

/// Whether `path` ends as one of `patterns` does. One with a leading slash must match all of it.
fn is_listed(patterns: &[String], path: &str) -> bool {
    patterns.iter().any(|pattern| {
        let mut own = path.rsplit('/');
        (pattern.rsplit('/')).all(|wanted| {
            own.next()
                .is_some_and(|it| it == wanted || wanted == "*" && !it.is_empty())
        })
    })
}

fn short(text: String) -> String {
    if text.len() <= LONGEST_STRING {
        return text;
    }
    let digest = String::from_iter(
        Sha256::digest(&text)[..8]
            .iter()
            .map(|byte| format!("{byte:02x}")),
    );
    format!("{text:.60}... ({} bytes, SHA-256 {digest})", text.len())
}

impl DumpRules<'_> {
    /// Reads a node's output.
    pub fn read(self, mut output: Json, round: usize) -> Dump {
        if let Json::String(text) = &output {
            let mut lines = BTreeMap::<&str, Vec<&str>>::new();
            for line in text.lines() {
                let first = line.trim().split([' ', '\t', ':', '=']).next();
                let label = first.filter(|it| it.len() < line.trim().len());
                lines
                    .entry(keys_in(line).next().or(label).unwrap_or("text"))
                    .or_default()
                    .push(line);
            }
            output = json!(lines);
        }
        let mut dump = Dump::default();
        dump.add(String::new(), self.clean("", output).unwrap_or_default());
        (dump.entries).retain(|path, _| {
            Owner::of(path).is_none_or(|it| it.round == round || self.keeps_earlier && it.round < round)
        });
        dump
    }

    fn clean(self, path: &str, json: Json) -> Option<Json> {
        Some(match json {
            _ if is_listed(self.ignore, path) => return None,
            Json::Object(fields) => {
                let clean = |(name, value): (String, Json)| {
                    let name = short(name).replace('/', "~1");
                    self.clean(&format!("{path}/{name}"), value)
                        .map(|value| (name, value))
                };
                Json::Object(fields.into_iter().filter_map(clean).collect())
            }
            Json::Array(items) => {
                let clean = |(index, item): (usize, Json)| self.clean(&format!("{path}/{index}"), item);
                let mut items = Vec::from_iter(
                    items
                        .into_iter()
                        .enumerate()
                        .map(clean)
                        .map(Option::unwrap_or_default),
                );
                if is_listed(self.unordered, if path.is_empty() { "/" } else { path }) {
                    items.sort_by_cached_key(Json::to_string);
                }
                Json::Array(items)
            }
            Json::String(text) => {
                let text = short(text);
                let decoded = STANDARD
                    .decode(&text)
                    .ok()
                    .and_then(|it| String::from_utf8(it).ok());
                Json::String(
                    decoded
                        .filter(|it| Owner::of(it).is_some())
                        .map_or(text, |it| it + " (in base64)"),
                )
            }
            other => other,
        })
    }
}

impl Dump {
    /// An item of a list that mentions a key is filed under that key, so that it does not shift the others.
    fn add(&mut self, path: String, json: Json) {
        match json {
            _ if Owner::of(&path).is_some() => {
                let mut names = (1..).map(|n: usize| {
                    if n == 1 {
                        path.clone()
                    } else {
                        format!("{path}#{n}")
                    }
                });
                let free = names.find(|it| !self.entries.contains_key(it));
                self.entries.insert(free.expect("they are endless"), json);
            }
            Json::Object(fields) => fields
                .into_iter()
                .for_each(|(name, it)| self.add(format!("{path}/{name}"), it)),
            Json::Array(items) => {
                let mut index = 0;
                for item in items {
                    let text = item.to_string();
                    let is_alone = |key: &&str| keys_in(&text).all(|it| Owner::of(it) == Owner::of(key));
                    let key = keys_in(&text).next().filter(is_alone);
                    self.add(format!("{path}/{}", key.unwrap_or(&index.to_string())), item);
                    index += usize::from(key.is_none());
                }
            }
            _ => _ = self.entries.insert(path, json),
        }
    }

    /// Whether it has a key of `round`.
    pub fn has_round(&self, round: usize) -> bool {
        self.entries.keys().any(|path| is_of_round(path, round))
    }

    /// Adds the keys of `round` that `other` has.
    pub fn add_round(&mut self, round: usize, other: Self) {
        let entries = other.entries.into_iter();
        self.entries
            .extend(entries.filter(|(path, _)| is_of_round(path, round)));
    }

    /// The fields that `other` has different values for.
    pub fn changes(&self, other: &Self) -> Vec<Change> {
        let mut changes = Vec::new();
        for path in BTreeSet::from_iter(self.entries.keys().chain(other.entries.keys())) {
            compare(
                path,
                self.entries.get(path),
                other.entries.get(path),
                &mut changes,
            );
        }
        changes
    }

    /// What a history holds of it, if the dump before it was `previous`.
    pub fn since(&self, previous: &Self) -> Json {
        let changed = self
            .entries
            .iter()
            .filter(|(path, it)| previous.entries.get(*path) != Some(*it));
        let removed = previous
            .entries
            .keys()
            .filter(|path| !self.entries.contains_key(*path));
        json!({"position": self.position, "changed": BTreeMap::from_iter(changed), "removed": Vec::from_iter(removed)})
    }

    /// The inverse of [`Self::since`].
    pub fn advance(&mut self, recorded: &Json) {
        self.position = recorded["position"].clone();
        for path in recorded["removed"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Json::as_str)
        {
            self.entries.remove(path);
        }
        self.entries
            .extend(recorded["changed"].as_object().map_or_else(Map::new, Map::clone));
    }
}

fn is_of_round(path: &str, round: usize) -> bool {
    Owner::of(path).is_some_and(|it| it.round == round)
}

fn compare(path: &str, from: Option<&Json>, to: Option<&Json>, changes: &mut Vec<Change>) {
    let shown = |json: Option<&Json>| json.map_or(MISSING.to_owned(), |it| short(it.to_string()));
    let sorted = |items: &[Json]| BTreeSet::from_iter(items.iter().map(Json::to_string));
    match (from, to) {
        _ if from == to => {}
        (Some(Json::Object(from)), Some(Json::Object(to))) => {
            for name in BTreeSet::from_iter(from.keys().chain(to.keys())) {
                compare(&format!("{path}/{name}"), from.get(name), to.get(name), changes);
            }
        }
        (Some(Json::Array(from)), Some(Json::Array(to)))
            if from.len() == to.len() && sorted(from) != sorted(to) =>
        {
            for (index, (from, to)) in from.iter().zip(to).enumerate() {
                compare(&format!("{path}/{index}"), Some(from), Some(to), changes);
            }
        }
        _ => changes.push(Change {
            path: path.to_owned(),
            from: shown(from),
            to: shown(to),
        }),
    }
}

fn field_of(path: &str) -> String {
    let is_data = |it: &str| {
        matches!(it, "a" | "b" | "c") || it.len() > 40 || it.contains(|it: char| it.is_ascii_digit())
    };
    Vec::from_iter(path.split('/').map(|it| if is_data(it) { "*" } else { it })).join("/")
}

/// The kind of a key's state: its fields, the signs of its numbers, and which of its lists have several items.
pub(crate) type Features = BTreeSet<String>;

pub(super) fn add_features(path: &str, json: &Json, features: &mut Features) {
    let kind = match json {
        Json::Object(fields) => {
            return fields
                .iter()
                .for_each(|(name, it)| add_features(&format!("{path}/{name}"), it, features));
        }
        Json::Array(items) => {
            items
                .iter()
                .for_each(|it| add_features(&format!("{path}/*"), it, features));
            items.len().min(2) as i64
        }
        Json::Bool(it) => i64::from(*it),
        other => other.as_i64().map_or(i64::from(!other.is_null()), i64::signum),
    };
    features.insert(format!("{} {kind}", field_of(path)));
}
