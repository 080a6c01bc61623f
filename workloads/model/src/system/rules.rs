//! Rules that classify a response as ok, mismatch, fail or info.

mod grpc_status;

use std::collections::BTreeMap;
use std::fmt;

use checker::history::Value;
use checker::is_continuation;
use hyper::header::HeaderMap;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::error_code::{ErrorCode, is_reply, is_unavailable};
use super::pointer::Pointer;
use super::template::{Bindings, JsonTemplate, Template};
use super::{Encoding, is_read};
use grpc_status::Status;
pub(super) use grpc_status::status_pointer;

/// The outcome of an operation, as far as its client can know.
#[derive(Debug, Clone, PartialEq, serde::Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// It happened; `value` is what a read returned.
    Ok {
        /// The value read; `None` where the operation returns none.
        #[serde(
            default,
            skip_serializing_if = "Option::is_none",
            deserialize_with = "present"
        )]
        value: Option<Value>,
        /// The revision of a write, if the system reports it and the rule extracts it.
        rev: Option<i64>,
    },
    /// A cas found another value and changed nothing. This counts as an observation of the key.
    Mismatch {
        /// The value that it found, if the system reported it.
        #[serde(
            default,
            skip_serializing_if = "Option::is_none",
            deserialize_with = "present"
        )]
        current: Option<Value>,
    },
    /// It certainly did nothing.
    Fail {
        /// The error message.
        error: String,
    },
    /// It may have happened, or may happen later.
    Info {
        /// Why the outcome is unknown.
        error: String,
    },
}

/// Reads a stored `null` as the value of a missing key, and not as no value.
fn present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

/// A binding whose presence makes rules return values undecoded. No param of a system file can have this name.
pub const VERBATIM: &str = "{verbatim}";

impl Outcome {
    /// It happened, and returned nothing.
    pub const DONE: Self = Self::Ok {
        value: None,
        rev: None,
    };

    /// It happened and returned `value`.
    #[must_use]
    pub const fn told(value: Value) -> Self {
        Self::Ok {
            value: Some(value),
            rev: None,
        }
    }

    /// It certainly did nothing.
    pub fn fail(error: impl Into<String>) -> Self {
        Self::Fail { error: error.into() }
    }

    /// It may or may not have happened.
    pub fn info(error: impl Into<String>) -> Self {
        Self::Info { error: error.into() }
    }

    /// Whether it certainly did nothing, because the client had no connection to a node.
    pub(crate) fn is_unsent(&self) -> bool {
        matches!(self, Self::Fail { error } if is_unavailable(error) && !is_reply(error))
    }

    /// A definite failure, in which the node redirected the client to another node.
    pub fn elsewhere(answer: impl fmt::Display) -> Self {
        Self::fail(ErrorCode::Elsewhere.with(answer))
    }
}

/// The result of applying a rule to a response.
#[derive(Debug, Clone, PartialEq)]
pub enum Ruling<'a> {
    /// The operation is over.
    Done(Outcome),
    /// The next step follows, with the values captured from this response.
    Next(Vec<(&'a str, Json)>),
}

/// The outcome that a rule claims.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum OutcomeKind {
    #[default]
    Ok,
    Mismatch,
    Fail,
    /// A definite failure, in which the node redirects the client to another node.
    Elsewhere,
    Info,
    /// Like `Info`, and the node says that it has lost data.
    Lost,
    /// The operation continues with its next step.
    Next,
}

/// One rule: all conditions that it names must hold.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct Rule {
    /// What it means when this rule matches.
    pub outcome: OutcomeKind,
    /// Condition: the HTTP status, as `"200"`, `"4xx"` or `"*"`. Native clients report 200, or 500 for an error
    /// that the system returned.
    pub(super) status: Option<Status>,
    /// Condition: JSON pointers and the values that they must have.
    #[serde(default)]
    pub json: BTreeMap<Pointer, JsonTemplate>,
    /// Condition: JSON pointers that must all have the same value.
    #[serde(default)]
    pub same: Vec<Pointer>,
    /// Condition: JSON pointers that must resolve.
    #[serde(default)]
    pub present: Vec<Pointer>,
    /// Condition: JSON pointers that must not resolve.
    #[serde(default)]
    pub absent: Vec<Pointer>,
    /// Condition: a string that the body contains.
    pub contains: Option<String>,
    /// Condition: a string that the body does not contain.
    pub lacks: Option<String>,
    /// JSON pointer to the value that was read. The rule matches only if it resolves.
    pub value: Option<Pointer>,
    /// The key does not exist: the read returned nothing.
    #[serde(default)]
    pub missing: bool,
    /// JSON pointer to what a cas found instead.
    pub current: Option<Pointer>,
    /// JSON pointer to the revision of a write: an integer that increases with every write to the system, or to
    /// the key.
    pub rev: Option<Pointer>,
    /// For `next`: placeholder names for later steps, and the pointers to their values. The rule matches only if
    /// all of them resolve.
    #[serde(default)]
    pub capture: BTreeMap<String, Pointer>,
}

impl<'de> Deserialize<'de> for Rule {
    /// Reads the fields, and adds the condition that the name of a gRPC status stands for.
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut rule = Self::deserialize(from)?;
        rule.json.extend(rule.status.and_then(Status::condition));
        Ok(rule)
    }
}

/// A pattern over HTTP status codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub enum StatusPattern {
    /// Any status.
    Any,
    /// A class of statuses, such as `4xx`, by its first digit.
    Class(u16),
    /// Exactly this status.
    Exactly(u16),
}

impl TryFrom<toml::Value> for StatusPattern {
    type Error = String;

    fn try_from(written: toml::Value) -> Result<Self, String> {
        // 200 and "200" mean the same.
        let text = match written {
            toml::Value::String(text) => text,
            other => other.to_string(),
        };
        let class = || {
            text.strip_suffix("xx")
                .and_then(|c| c.parse().ok())
                .filter(|c| (1..=5).contains(c))
        };
        let exact = || text.parse().ok().filter(|c| (100..=599).contains(c));
        match text.as_str() {
            "*" => Ok(Self::Any),
            _ => class()
                .map(Self::Class)
                .or_else(|| exact().map(Self::Exactly))
                .ok_or_else(|| {
                    format!("`{text}` is not a status: write a number such as \"200\", a class such as \"4xx\", or \
                         \"*\"")
                }),
        }
    }
}

impl Default for StatusPattern {
    fn default() -> Self {
        Self::Exactly(200)
    }
}

impl StatusPattern {
    pub fn matches(self, status: u16) -> bool {
        match self {
            Self::Any => true,
            Self::Class(hundred) => status / 100 == hundred,
            Self::Exactly(exactly) => status == exactly,
        }
    }
}

impl Rule {
    /// All templates in it.
    pub(super) fn templates(&self) -> impl Iterator<Item = &Template> {
        self.json.values().flat_map(JsonTemplate::templates)
    }

    /// Whether the rule applies to responses with this status.
    pub(super) fn accepts(&self, status: u16) -> bool {
        self.status.is_none_or(|it| it.pattern.matches(status))
    }

    /// Whether it matches every response, which makes later rules unreachable.
    fn matches_all(&self) -> bool {
        let any_status = self.status.is_none_or(|it| it.pattern == StatusPattern::Any);
        let unconditional =
            self.json.is_empty() && self.same.is_empty() && self.present.is_empty() && self.absent.is_empty();
        any_status
            && unconditional
            && self.contains.is_none()
            && self.lacks.is_none()
            && self.value.is_none()
            && self.capture.is_empty()
    }

    /// Whether any of its conditions depends on the body.
    fn reads_body(&self) -> bool {
        self.contains.is_some() || self.lacks.is_some() || self.conditions().any(|it| !it.is_header())
    }

    /// The pointers that decide whether it matches.
    fn conditions(&self) -> impl Iterator<Item = &Pointer> {
        let listed = self.same.iter().chain(&self.present).chain(&self.absent);
        (self.json.keys().chain(listed).chain(self.capture.values())).chain(&self.value)
    }

    /// All pointers in it.
    pub(super) fn pointers(&self) -> impl Iterator<Item = &Pointer> {
        self.conditions().chain(&self.current).chain(&self.rev)
    }

    /// Whether it recognises this piece of a stream as the notice that the wanted changes were compacted.
    pub fn ends_stream(&self, piece: &Answer) -> bool {
        self.missing
            && self.reads_body()
            && self.status.map(|it| it.pattern) == Some(StatusPattern::Exactly(200))
            && self
                .apply(piece, Encoding::String, &Bindings::new(), false)
                .is_some()
    }

    fn validate(&self, operation: &str, place: Place) -> Result<(), String> {
        let reads = self.value.is_some() || self.missing;
        match self.outcome {
            OutcomeKind::Ok if is_read(operation) && !reads => {
                return Err("an ok rule of a read needs `value` or `missing`".to_owned());
            }
            OutcomeKind::Mismatch if !can_mismatch(operation) => {
                return Err(
                    "outcome \"mismatch\" is allowed only in cas, create, txn, lock, revoke, acquire, release and your own operations".to_owned(),
                );
            }
            OutcomeKind::Mismatch if place.step > 0 => {
                return Err(
                    "outcome \"mismatch\" is allowed only in the first step, because a changed version does not \
                     show that the value differs: use `fail`"
                        .to_owned(),
                );
            }
            OutcomeKind::Next if place.last => {
                return Err("outcome \"next\" is not allowed in the last step".to_owned());
            }
            _ => {}
        }
        if self.current.is_some() && self.outcome != OutcomeKind::Mismatch {
            return Err("`current` is allowed only with outcome \"mismatch\"".to_owned());
        }
        if self.rev.is_some() && (self.outcome != OutcomeKind::Ok || is_read(operation)) {
            return Err("`rev` is allowed only in an ok rule of a write".to_owned());
        }
        if !self.capture.is_empty() && self.outcome != OutcomeKind::Next {
            return Err("`capture` is allowed only with outcome \"next\"".to_owned());
        }
        if self.same.len() == 1 {
            return Err("`same` needs at least two pointers".to_owned());
        }
        Ok(())
    }

    /// Whether `answer` is a scan response that reports that more entries exist, although this rule extracts fewer
    /// entries from it than the request's limit.
    fn is_short_page(&self, answer: &Answer, bindings: &Bindings<'_>) -> bool {
        let is_scan = [VERBATIM, "after"]
            .iter()
            .all(|name| bindings.get(name).is_some());
        let Some(limit) = bindings.get("limit").and_then(whole).filter(|_| is_scan) else {
            return false;
        };
        let count = match &self.value {
            Some(pointer) => answer
                .at(&pointer.fill(bindings))
                .and_then(|it| Some(it.as_array()?.len())),
            None => Some(0),
        };
        count.is_some_and(|count| (count as i64) < limit) && answer.continues()
    }

    fn apply<'a>(
        &'a self,
        answer: &Answer,
        encoding: Encoding,
        bindings: &Bindings<'_>,
        may_go_on: bool,
    ) -> Option<Ruling<'a>> {
        let at = |pointer: &Pointer| {
            answer
                .at(&pointer.fill(bindings))
                .filter(|_| !answer.broken || pointer.is_header())
        };
        let holds = self.accepts(answer.status)
            && self.json.iter().all(|(pointer, expected)| {
                at(pointer).is_some_and(|found| alike(&found, &expected.fill(bindings), encoding))
            })
            && self.same.windows(2).all(|pair| {
                let first = at(&pair[0]);
                first.is_some() && first == at(&pair[1])
            })
            && self.present.iter().all(|pointer| at(pointer).is_some())
            && self.absent.iter().all(|pointer| at(pointer).is_none())
            && self
                .contains
                .as_ref()
                .is_none_or(|text| answer.text.contains(text.as_str()))
            && self
                .lacks
                .as_ref()
                .is_none_or(|text| !answer.text.contains(text.as_str()));
        if !holds {
            return None;
        }
        let outcome = match self.outcome {
            OutcomeKind::Ok if self.is_short_page(answer, bindings) => {
                let entries = self.value.as_ref().and_then(at).unwrap_or_default();
                Outcome::told(json!({ "entries": entries, "more": true }).into())
            }
            OutcomeKind::Ok => Outcome::Ok {
                value: match &self.value {
                    // A transaction returns a list of results, which must not be decoded as the pieces of a string.
                    Some(pointer) if bindings.get("then").or(bindings.get(VERBATIM)).is_some() => {
                        Some(Value::from(at(pointer)?))
                    }
                    Some(pointer) => Some(encoding.decode(&at(pointer)?)),
                    None => self.missing.then_some(Value::Nil),
                },
                rev: self.rev.as_ref().and_then(at).as_ref().and_then(whole),
            },
            OutcomeKind::Mismatch => {
                let current = self.current.as_ref().and_then(at);
                if let Some(current) = &current
                    && let Some(old) = bindings.get("old")
                    && (current != old || may_go_on)
                    && encoding.decode(current) == encoding.decode(old)
                {
                    let why = match current != old {
                        // The two values differ on the wire but are equal in the history, so this must not be recorded
                        // as a mismatch.
                        true => {
                            format!("the system distinguishes {current} from {old}; check `values.encode`")
                        }
                        // The value is the expected one, and the step that does the cas was never reached.
                        false => {
                            format!(
                                "the value was {old} as expected, but no rule with outcome \"next\" matched"
                            )
                        }
                    };
                    let error = format!("{answer}: {why}");
                    return Some(Ruling::Done(Outcome::Fail { error }));
                }
                Outcome::Mismatch {
                    current: current.map(|json| encoding.decode(&json)),
                }
            }
            OutcomeKind::Fail => Outcome::fail(answer.to_string()),
            OutcomeKind::Elsewhere => Outcome::elsewhere(answer),
            OutcomeKind::Lost => Outcome::info(ErrorCode::Lost.with(answer)),
            OutcomeKind::Info => Outcome::info(answer.to_string()),
            OutcomeKind::Next => {
                let found = self
                    .capture
                    .iter()
                    .map(|(name, pointer)| Some((name.as_str(), at(pointer)?)));
                return Some(Ruling::Next(found.collect::<Option<_>>()?));
            }
        };
        Some(Ruling::Done(outcome))
    }

    /// Whether this is a `next` rule of a cas that does not match `answer` only because of the key's state. Either the
    /// value is not `{old}`, or the key is missing as expected, and the rule cannot continue without it.
    fn gives_up_on(&self, answer: &Answer, encoding: Encoding, bindings: &Bindings<'_>) -> bool {
        if self.outcome == OutcomeKind::Next && answer.status == 404 {
            return bindings.get("old").is_some_and(Json::is_null);
        }
        if self.outcome != OutcomeKind::Next || answer.broken || !(200..300).contains(&answer.status) {
            return false;
        }
        let mut relaxed = self.clone();
        relaxed.json.retain(|pointer, expected| {
            let is_other =
                |found: Json| !found.is_null() && !alike(&found, &expected.fill(bindings), encoding);
            let is_old = expected.templates().iter().any(|it| it.names("old"));
            !(is_old && answer.at(&pointer.fill(bindings)).is_some_and(is_other))
        });
        relaxed.json.len() < self.json.len() && relaxed.apply(answer, encoding, bindings, true).is_some()
    }
}

fn can_mismatch(operation: &str) -> bool {
    matches!(
        operation,
        "cas" | "create" | "txn" | "lock" | "revoke" | "acquire" | "release"
    ) || !super::names::is_built_in(operation)
}

/// Whether two values match. A number that was written as a string may be returned as a number, and vice versa.
fn alike(found: &Json, expected: &Json, encoding: Encoding) -> bool {
    let is_number = found.is_number() || expected.is_number();
    found == expected || is_number && encoding.decode(found) == encoding.decode(expected)
}

/// Parses an integer from a JSON number or string.
pub(super) fn whole(json: &Json) -> Option<i64> {
    json.as_i64().or_else(|| json.as_str()?.parse().ok())
}

/// The position of a step in its operation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    /// Which step, counted from 0.
    pub(super) step: usize,
    /// Whether it is the last step.
    pub(super) last: bool,
}

/// Checks the rules of one step of the operation named `operation`.
pub(super) fn validate(rules: &[Rule], operation: &str, place: Place) -> Result<(), String> {
    for (number, rule) in rules.iter().enumerate() {
        rule.validate(operation, place)?;
        if rule.matches_all() && number + 1 < rules.len() {
            return Err(format!(
                "rule {} matches every response, so the rules after it are never used: move it to the end",
                number + 1
            ));
        }
    }
    if !place.last && !rules.iter().any(|rule| rule.outcome == OutcomeKind::Next) {
        return Err(format!(
            "step {} has no rule with outcome \"next\", so the following step is never sent",
            place.step + 1
        ));
    }
    Ok(())
}

/// Applies the first matching rule. `None` if none matches, or if a truncated body makes that undecidable.
pub fn classify<'a>(
    rules: &'a [Rule],
    answer: &Answer,
    encoding: Encoding,
    bindings: &Bindings<'_>,
) -> Option<Ruling<'a>> {
    Rule::first_match(rules, answer, encoding, bindings).map(|(_, ruling)| ruling)
}

impl Rule {
    /// Like [`classify`], and also returns the rule's index.
    pub fn first_match<'a>(
        rules: &'a [Rule],
        answer: &Answer,
        encoding: Encoding,
        bindings: &Bindings<'_>,
    ) -> Option<(usize, Ruling<'a>)> {
        let may_go_on = rules.iter().any(|rule| rule.outcome == OutcomeKind::Next);
        rules
            .iter()
            .take_while(|rule| !(answer.broken && rule.accepts(answer.status) && rule.reads_body()))
            .enumerate()
            .find_map(|(index, rule)| {
                let ruling = rule.apply(answer, encoding, bindings, may_go_on)?;
                let has_given_up = rule.outcome == OutcomeKind::Fail
                    && rules.iter().any(|it| it.gives_up_on(answer, encoding, bindings));
                Some(match has_given_up {
                    true => (index, Ruling::Done(Outcome::fail(ErrorCode::GaveUp.with(answer)))),
                    false => (index, ruling),
                })
            })
    }
}

/// A response from the system.
#[derive(Debug, Clone)]
pub struct Answer {
    /// The HTTP status. A native client reports 200, or 500 for an error that the system returned.
    pub status: u16,
    pub text: String,
    /// The body, or its text as a string if it is not JSON.
    pub json: Json,
    /// Whether the body may be truncated, so that rules cannot rely on it.
    pub broken: bool,
    /// Empty unless the answer came over HTTP.
    pub headers: HeaderMap,
}

/// How much of an answer's body goes into a history's `error`, in characters.
const SHOWN: usize = 160;

impl Answer {
    /// An answer whose body was read to its end.
    #[must_use]
    pub fn new(status: u16, body: &[u8]) -> Self {
        let text = String::from_utf8_lossy(body).into_owned();
        let json = serde_json::from_slice(body).unwrap_or_else(|_| Json::String(text.clone()));
        Self {
            status,
            text,
            json,
            broken: false,
            headers: HeaderMap::new(),
        }
    }

    /// A response without a declared length. Its body ends with the connection, which also closes if the server dies.
    ///
    /// The headers and a small body take one or two writes, so the body counts as truncated if it is empty, or if it
    /// starts like JSON but does not parse.
    #[must_use]
    pub fn without_length(status: u16, body: &[u8]) -> Self {
        let answer = Self::new(status, body);
        let begins_like_json = answer.text.trim_start().starts_with(['{', '[', '"']);
        let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(body).is_ok();
        Self {
            broken: body.is_empty() || begins_like_json && !is_json,
            ..answer
        }
    }

    /// A successful response to a native client.
    #[must_use]
    pub fn told(json: Json) -> Self {
        Self {
            status: 200,
            text: super::pointer::plain(&json),
            json,
            broken: false,
            headers: HeaderMap::new(),
        }
    }

    /// The value at `pointer`, in the body or the headers.
    pub(super) fn at(&self, pointer: &Pointer) -> Option<Json> {
        match pointer.is_header() {
            true => pointer.find_header(&self.headers),
            false => pointer.find(&self.json),
        }
    }

    /// Whether a JSON field or an XML element of this response says that the listing is incomplete.
    fn continues(&self) -> bool {
        fn has_flag(json: &Json) -> bool {
            let mut fields = json.as_object().into_iter().flatten();
            fields.any(|(name, value)| {
                !value.is_array() && is_continuation(name, &value.clone().into()) || has_flag(value)
            })
        }
        let mut elements = self
            .text
            .split('<')
            .skip(1)
            .filter_map(|element| element.split_once('>'));
        let is_flag =
            |(name, text): (&str, &str)| !name.starts_with('/') && is_continuation(name, &text.trim().into());
        has_flag(&self.json) || self.json.is_string() && elements.any(is_flag)
    }

    /// The integer at `pointer`.
    pub fn number_at(&self, pointer: &Pointer) -> Option<u64> {
        let found = self.at(pointer)?;
        found.as_u64().or_else(|| found.as_str()?.parse().ok())
    }

    /// An error response to a native client.
    #[must_use]
    pub fn refused(json: Json) -> Self {
        Self {
            status: 500,
            ..Self::told(json)
        }
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown: String = self.text.chars().take(SHOWN).collect();
        let more = if shown.len() < self.text.len() { "…" } else { "" };
        write!(f, "{} {}{more}", self.status, shown.trim_end())?;
        if self.broken {
            f.write_str(" (possibly truncated: the response has no Content-Length)")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_conditions_and_results_even_when_the_body_is_in_doubt() {
        let rule = r#"outcome = "ok"
json = { "header:X-State" = "a, b" }
absent = ["header:Retry-After"]
rev = "header:x-index|int""#;
        let rules: [Rule; 1] = [toml::from_str(rule).expect("a rule")];
        let ruled = |headers: &[(&'static str, &str)]| {
            let mut answer = Answer::without_length(200, b"");
            for (name, value) in headers {
                answer.headers.append(*name, value.parse().expect("a value"));
            }
            classify(&rules, &answer, Encoding::String, &Bindings::new())
        };
        let all = [
            ("x-state", "a"),
            ("x-state", "b"),
            ("x-index", "7"),
            ("retry-after", "1"),
        ];
        let done = Outcome::Ok {
            value: None,
            rev: Some(7),
        };
        assert_eq!(ruled(&all[..3]), Some(Ruling::Done(done)));
        assert_eq!((ruled(&all[1..3]), ruled(&all)), (None, None));
    }

    fn rules(text: &str) -> Vec<Rule> {
        #[derive(Deserialize)]
        struct Rules {
            rules: Vec<Rule>,
        }
        toml::from_str::<Rules>(text).expect("rules").rules
    }

    fn ruled(rules: &[Rule], answer: &Answer, bindings: &Bindings<'_>) -> Option<Outcome> {
        match classify(rules, answer, Encoding::String, bindings)? {
            Ruling::Done(outcome) => Some(outcome),
            Ruling::Next(_) => None,
        }
    }

    #[test]
    fn short_page_keeps_its_continuation_flag() {
        let scan = Bindings::new()
            .json(VERBATIM, Json::Null)
            .json("after", json!(""))
            .json("limit", json!(2));
        let short = json!({"entries": ["a"], "more": true});
        for (pointer, body, expected) in [
            (
                "xml:Key",
                "<R><IsTruncated>true</IsTruncated><Key>a</Key></R>",
                &short,
            ),
            (
                "xml:Key",
                "<R><IsTruncated>false</IsTruncated>\n<NextMarker></NextMarker><Key>a</Key></R>",
                &json!(["a"]),
            ),
            (
                "xml:Key",
                "<R><IsTruncated>true</IsTruncated><Key>a</Key><Key>b</Key></R>",
                &json!(["a", "b"]),
            ),
            (
                "/keys",
                r#"{"keys": ["a"], "page": {"nextPageToken": "a"}}"#,
                &short,
            ),
            ("/keys", r#"{"keys": ["a"], "more": false}"#, &json!(["a"])),
        ] {
            let rules = rules(&format!("rules = [{{ outcome = \"ok\", value = {pointer:?} }}]"));
            let outcome = ruled(&rules, &Answer::new(200, body.as_bytes()), &scan);
            assert_eq!(outcome, Some(Outcome::told(expected.clone().into())), "{body}");
        }
    }

    #[test]
    fn of_an_answer_that_broke_off_only_the_status_counts() {
        let reads = rules(
            r#"rules = [
                { outcome = "ok", status = "404", missing = true },
                { outcome = "fail", status = "200", lacks = "value" },
                { outcome = "ok", status = "200", value = "" },
            ]"#,
        );
        let writes = rules(r#"rules = [{ outcome = "ok", status = "200" }]"#);
        let nothing = Bindings::new();
        for broken in ["", r#"{"value": 1"#] {
            let answer = Answer::without_length(200, broken.as_bytes());
            assert_eq!(ruled(&reads, &answer, &nothing), None, "{broken:?}");
            assert_eq!(
                ruled(&writes, &answer, &nothing),
                Some(Outcome::DONE),
                "{broken:?}"
            );
        }
        let gone = Answer::without_length(404, b"");
        assert_eq!(ruled(&reads, &gone, &nothing), Some(Outcome::told(Value::Nil)));
        let response = Answer::without_length(200, b"the value");
        let whole = Some(Outcome::told(Value::from("the value")));
        assert_eq!(ruled(&reads, &response, &nothing), whole);
    }

    #[test]
    fn a_store_that_tells_a_number_from_its_text_shows_nothing() {
        let cas = rules(r#"rules = [{ outcome = "mismatch", status = "409", current = "/current" }]"#);
        let asked = Bindings::new().value("old", &Value::Int(7), Encoding::String);
        let answer = |body: &str| Answer::new(409, body.as_bytes());
        let outcome = ruled(&cas, &answer(r#"{"current": 7}"#), &asked).expect("it matches");
        assert!(
            matches!(&outcome, Outcome::Fail { error } if error.contains(r#"distinguishes 7 from "7""#)),
            "{outcome:?}"
        );
        for (body, value) in [(r#"{"current": "7"}"#, 7), (r#"{"current": 8}"#, 8)] {
            let current = Some(Value::Int(value));
            assert_eq!(
                ruled(&cas, &answer(body), &asked),
                Some(Outcome::Mismatch { current }),
                "the store itself says so"
            );
        }
    }

    #[test]
    fn failed_cas_says_whether_it_read_another_value() {
        let reads = rules(
            r#"rules = [
                { outcome = "next", json = { "/value" = "{old}" }, capture = { version = "/version" } },
                { outcome = "fail", status = "*" },
            ]"#,
        );
        let asked = Bindings::new().value("old", &Value::from("7"), Encoding::String);
        for (status, body, prefix) in [
            (200, r#"{"value": "8", "version": 1}"#, "gave up after its read: "),
            (500, r#"{"value": "8", "version": 1}"#, ""),
            (200, r#"{"value": "8"}"#, ""),
            (200, r#"{"value": "7"}"#, ""),
            (404, "gone", ""),
            (200, r#"{"error": "no shard", "version": 1}"#, ""),
        ] {
            let outcome = ruled(&reads, &Answer::new(status, body.as_bytes()), &asked);
            assert_eq!(outcome, Some(Outcome::fail(format!("{prefix}{status} {body}"))));
        }
        let creating = Bindings::new().value("old", &Value::Nil, Encoding::String);
        let outcome = ruled(&reads, &Answer::new(404, b"none"), &creating);
        assert_eq!(outcome, Some(Outcome::fail("gave up after its read: 404 none")));
    }

    /// Some systems omit a version of zero, so a `next` rule that captures it does not match.
    #[test]
    fn what_was_read_as_expected_is_no_mismatch() {
        let reads = rules(
            r#"rules = [
                { outcome = "next", json = { "/value" = "{old}" }, capture = { version = "/version" } },
                { outcome = "mismatch", current = "/value" },
            ]"#,
        );
        let asked = Bindings::new().value("old", &Value::from("7"), Encoding::String);
        let answer = |body: &str| Answer::new(200, body.as_bytes());
        let outcome = ruled(&reads, &answer(r#"{"value": "7"}"#), &asked).expect("it matches");
        assert!(
            matches!(&outcome, Outcome::Fail { error } if error.contains("as expected")),
            "{outcome:?}"
        );
        let other = ruled(&reads, &answer(r#"{"value": "8"}"#), &asked);
        assert!(matches!(other, Some(Outcome::Mismatch { .. })), "{other:?}");
    }
}
