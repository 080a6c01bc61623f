//! Text and JSON templates with `{placeholders}`.

use std::borrow::Cow;
use std::convert::identity;

use checker::history::Value;
use serde::Deserialize;
use serde_json::Value as Json;

use super::Encoding;
use super::pointer::{Filter, Pointer, plain};
use nemesis::os::shell::quoted;

/// A string with `{placeholders}`. `{{` and `}}` stand for literal braces.
///
/// A placeholder may have filters: `{key|base64}`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Template(Vec<Part>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    Placeholder(String, Vec<Filter>),
}

/// The values of placeholders.
#[derive(Debug, Clone, Default)]
pub struct Bindings<'a>(Vec<(Cow<'a, str>, Json)>);

impl<'a> Bindings<'a> {
    /// Creates empty bindings.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Binds each of a system file's `params`.
    pub fn of(params: impl IntoIterator<Item = (&'a String, &'a String)>) -> Self {
        let bind = |bound: Self, (name, text): (&'a String, _)| bound.text(name, text);
        params.into_iter().fold(Self::new(), bind)
    }

    /// Binds `name` to a string.
    #[must_use]
    pub fn text(self, name: &'a str, text: impl Into<String>) -> Self {
        self.json(name, Json::String(text.into()))
    }

    /// Binds `name` to a value of the history in its wire form.
    #[must_use]
    pub fn value(self, name: &'a str, value: &Value, encoding: Encoding) -> Self {
        self.json(name, encoding.encode(value))
    }

    /// Binds `name` to a JSON value, such as one captured from a response.
    #[must_use]
    pub fn json(mut self, name: &'a str, json: Json) -> Self {
        self.0.push((name.into(), json));
        self
    }

    /// Like [`Self::json`], for a name that is built at run time.
    #[must_use]
    pub fn named(mut self, name: String, value: impl Into<Json>) -> Self {
        self.0.push((name.into(), value.into()));
        self
    }

    /// The most recently bound value of `name`.
    pub(super) fn get(&self, name: &str) -> Option<&Json> {
        self.0.iter().rev().find(|(n, _)| n == name).map(|(_, json)| json)
    }

    /// The value of `name`, if it is an integer.
    pub fn number(&self, name: &str) -> Option<i64> {
        self.get(name)?.as_i64()
    }

    fn filled(&self, name: &str, filters: &[Filter]) -> Json {
        let json = self.get(name).cloned().unwrap_or_default();
        filters.iter().fold(json, |json, filter| filter.encode(json))
    }

    /// Replaces each bound placeholder in `text` (such as a JSON field name or a pointer) with its value, after
    /// applying `escape` to the value. Unlike in a [`Template`], all other braces are left unchanged.
    pub(super) fn fill_name(&self, text: &str, escape: fn(String) -> String) -> String {
        let (mut filled, mut done) = (String::new(), 0);
        for (start, inner) in braced_names(text) {
            if let Ok((name, filters)) = Filter::split(inner)
                && self.get(name).is_some()
            {
                filled += &text[done..start];
                filled += &escape(plain(&self.filled(name, &filters)));
                done = start + inner.len() + 2;
            }
        }
        filled + &text[done..]
    }
}

/// The parts of `text` that look like placeholders: the offset of each opening brace, and what the braces enclose.
pub(super) fn braced_names(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.match_indices('{').filter_map(|(start, _)| {
        let (inner, _) = text[start + 1..].split_once('}')?;
        let is_plain = inner
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "_-.|".contains(c));
        (is_plain && !inner.is_empty()).then_some((start, inner))
    })
}

impl Pointer {
    /// The pointer with its placeholders filled in. Their values are escaped as RFC 6901 requires.
    pub fn fill(&self, bindings: &Bindings<'_>) -> Cow<'_, Self> {
        self.map_path(|path| bindings.fill_name(path, |value| value.replace('~', "~0").replace('/', "~1")))
    }
}

impl Template {
    /// Parses a template.
    ///
    /// # Errors
    /// If a brace is unmatched or a filter is unknown.
    pub fn parse(text: &str) -> Result<Self, String> {
        let unclosed = || format!("`{text}` has a {{ that is never closed (write {{{{ for a literal brace)");
        let unopened = || format!("`{text}` has a }} that was never opened (write }}}} for a literal brace)");
        let mut parts = Vec::new();
        let mut plain = String::new();
        let mut rest = text.chars().peekable();
        while let Some(c) = rest.next() {
            match c {
                '{' | '}' if rest.peek() == Some(&c) => {
                    rest.next();
                    plain.push(c);
                }
                '{' => {
                    let mut name = String::new();
                    loop {
                        match rest.next().ok_or_else(unclosed)? {
                            '}' => break,
                            c => name.push(c),
                        }
                    }
                    if !plain.is_empty() {
                        parts.push(Part::Text(std::mem::take(&mut plain)));
                    }
                    let (name, filters) = Filter::split(&name)?;
                    parts.push(Part::Placeholder(name.to_owned(), filters));
                }
                '}' => return Err(unopened()),
                c => plain.push(c),
            }
        }
        if !plain.is_empty() {
            parts.push(Part::Text(plain));
        }
        Ok(Self(parts))
    }

    /// The text with everything filled in.
    #[must_use]
    pub fn fill(&self, bindings: &Bindings<'_>) -> String {
        self.0
            .iter()
            .map(|part| match part {
                Part::Text(text) => text.clone(),
                // A null or unbound placeholder becomes the empty string.
                Part::Placeholder(name, filters) => match bindings.get(name) {
                    Some(Json::String(text)) if filters.is_empty() => text.clone(),
                    None | Some(Json::Null) => String::new(),
                    Some(_) => plain(&bindings.filled(name, filters)),
                },
            })
            .collect()
    }

    /// Expands one word of a command into arguments. A word that contains a list placeholder, such as
    /// `--peer {peers...}`, is repeated for each item and split at its literal spaces. Any other word becomes one
    /// argument.
    pub fn fill_arguments(&self, bindings: &Bindings<'_>) -> Vec<String> {
        let mut lists = self.placeholders().filter(|name| name.ends_with("..."));
        let Some((name, items)) = lists.find_map(|name| Some((name, bindings.get(name)?.as_array()?))) else {
            return vec![self.fill(bindings)];
        };
        // Mark the template's literal spaces with null bytes, which no argument can contain, so that spaces inside
        // substituted values do not split an argument.
        let marked = Self(Vec::from_iter(self.0.iter().map(|part| match part {
            Part::Text(text) => Part::Text(text.replace(' ', "\0")),
            placeholder @ Part::Placeholder(..) => placeholder.clone(),
        })));
        let fill = |item: &Json| marked.fill(&bindings.clone().named(name.to_owned(), item.clone()));
        let arguments = |item| Vec::from_iter(fill(item).split('\0').map(str::to_owned));
        items.iter().flat_map(arguments).collect()
    }

    /// Whether `wanted` occurs in the template's literal text, outside any placeholder.
    pub(super) fn contains(&self, wanted: &str) -> bool {
        (self.0.iter()).any(|part| matches!(part, Part::Text(text) if text.contains(wanted)))
    }

    /// Fills the template in as a shell command. The placeholders that are paths are quoted, because the file's author
    /// cannot know which characters they will contain.
    pub fn fill_shell(&self, bindings: &Bindings<'_>) -> String {
        let mut safe = bindings.clone();
        for name in ["data", "here", "program"] {
            if let Some(Json::String(path)) = bindings.get(name) {
                safe = safe.text(name, quoted(path));
            }
        }
        self.fill(&safe)
    }

    /// As JSON: a template that is one placeholder and nothing else keeps the type of its value.
    #[must_use]
    pub fn fill_json(&self, bindings: &Bindings<'_>) -> Json {
        match &self.0[..] {
            [Part::Placeholder(name, filters)] => bindings.filled(name, filters),
            _ => Json::String(self.fill(bindings)),
        }
    }

    /// Whether it is one placeholder and nothing else, so that JSON can hold null for it.
    #[must_use]
    pub fn is_bare(&self) -> bool {
        matches!(&self.0[..], [Part::Placeholder(_, filters)] if filters.is_empty())
    }

    /// Whether the placeholder `name` occurs.
    #[must_use]
    pub fn names(&self, name: &str) -> bool {
        self.0
            .iter()
            .any(|part| matches!(part, Part::Placeholder(n, _) if n == name))
    }

    /// Whether the result can begin with `letter`. That is always so if the template begins with a placeholder.
    #[must_use]
    pub fn may_begin_with(&self, letter: char) -> bool {
        match self.0.first() {
            Some(Part::Text(text)) => text.starts_with(letter),
            Some(Part::Placeholder(..)) => true,
            None => false,
        }
    }

    /// The first placeholder that is not in `known`.
    #[must_use]
    pub fn unknown_placeholder(&self, known: &[&str]) -> Option<&str> {
        self.placeholders().find(|name| !known.contains(name))
    }

    /// The names of its placeholders.
    pub fn placeholders(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|part| match part {
            Part::Placeholder(name, _) => Some(name.as_str()),
            Part::Text(_) => None,
        })
    }
}

impl TryFrom<String> for Template {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text)
    }
}

/// A JSON value whose strings are templates; a string that is one placeholder and nothing else keeps the
/// type of what it stands for.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(try_from = "Json")]
pub enum JsonTemplate {
    /// A string.
    Text(Template),
    /// Anything without a placeholder.
    Plain(Json),
    /// A list.
    List(Vec<JsonTemplate>),
    /// An object. Placeholders in its field names are replaced too. Other braces in a field name need no escaping.
    Object(Vec<(String, JsonTemplate)>),
}

impl TryFrom<Json> for JsonTemplate {
    type Error = String;

    fn try_from(json: Json) -> Result<Self, String> {
        Ok(match json {
            Json::String(text) => Self::Text(Template::parse(&text)?),
            Json::Array(items) => {
                Self::List(items.into_iter().map(Self::try_from).collect::<Result<_, _>>()?)
            }
            Json::Object(map) => {
                let entries = map
                    .into_iter()
                    .map(|(name, value)| Ok((name, Self::try_from(value)?)));
                Self::Object(entries.collect::<Result<_, String>>()?)
            }
            other => Self::Plain(other),
        })
    }
}

impl JsonTemplate {
    /// The value with everything filled in.
    #[must_use]
    pub fn fill(&self, bindings: &Bindings<'_>) -> Json {
        match self {
            Self::Text(template) => template.fill_json(bindings),
            Self::Plain(json) => json.clone(),
            Self::List(items) => items.iter().map(|item| item.fill(bindings)).collect(),
            Self::Object(entries) => entries
                .iter()
                .map(|(name, value)| (bindings.fill_name(name, identity), value.fill(bindings)))
                .collect(),
        }
    }

    /// All templates in it.
    pub(super) fn templates(&self) -> Vec<&Template> {
        match self {
            Self::Text(template) => vec![template],
            Self::Plain(_) => Vec::new(),
            Self::List(items) => items.iter().flat_map(Self::templates).collect(),
            Self::Object(entries) => entries.iter().flat_map(|(_, value)| value.templates()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_filled_and_braces_escaped() {
        let bindings = Bindings::new()
            .text("key", "k1")
            .value("old", &Value::Nil, Encoding::String)
            .value("new", &Value::Int(7), Encoding::String);
        let fill = |text: &str| Template::parse(text).expect("a template").fill_json(&bindings);
        assert_eq!(fill("{old}"), serde_json::Value::Null);
        assert_eq!(fill("{new}"), serde_json::json!("7"));
        assert_eq!(fill("{{{key}}}-{new}"), serde_json::json!("{k1}-7"));
        assert_eq!(fill("{new|int}"), serde_json::json!(7));
        assert_eq!(fill("{key|base64}"), serde_json::json!("azE="));
        assert_eq!(fill("/{key|base64}"), serde_json::json!("/azE="));
    }

    #[test]
    fn json_names_keep_braces_that_are_no_placeholder() {
        let written = serde_json::json!({ "{key}": { "a{key|base64}": 1, "{tag}{": 2, "{{key}}": 3 } });
        let filled = JsonTemplate::try_from(written)
            .unwrap()
            .fill(&Bindings::new().text("key", "k1"));
        assert_eq!(
            filled,
            serde_json::json!({ "k1": { "aazE=": 1, "{tag}{": 2, "{k1}": 3 } })
        );
    }

    #[test]
    fn pointer_finds_the_name_that_its_placeholder_stands_for() {
        let pointer = Pointer::try_from("/data/{key}|int".to_owned()).unwrap();
        let filled = pointer.fill(&Bindings::new().text("key", "a/~b"));
        assert_eq!(
            filled.find(&serde_json::json!({ "data": { "a/~b": "7" } })),
            Some(7.into())
        );
    }

    #[test]
    fn word_with_a_list_is_repeated_for_each_item() {
        let bindings = Bindings::new()
            .json("peers...", vec!["a b", "c"].into())
            .json("args...", Json::Array(Vec::new()));
        let fill = |text: &str| Template::parse(text).unwrap().fill_arguments(&bindings);
        assert_eq!(fill("--peer={peers...}"), ["--peer=a b", "--peer=c"]);
        assert_eq!(fill("-p {peers...}"), ["-p", "a b", "-p", "c"]);
        assert_eq!(fill("{args...}"), [""; 0]);
        assert_eq!(fill("one word"), ["one word"]);
    }

    #[test]
    fn lonely_braces_are_refused() {
        let error = |text| Template::parse(text).unwrap_err();
        assert!(error("a{b").starts_with("`a{b` has a { that is never closed"));
        assert!(error("{a|b}").starts_with("unknown filter"));
        assert!(error("a}b").starts_with("`a}b` has a } that was never opened"));
    }
}
