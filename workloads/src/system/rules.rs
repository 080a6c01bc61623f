//! Rules that classify a response as ok, mismatch, fail or info.

mod grpc_status;

use std::collections::BTreeMap;
use std::fmt;

use checker::history::Value;
use hyper::header::HeaderMap;
use serde::Deserialize;
use serde_json::Value as Json;

use super::error_code::ErrorCode;
use super::pointer::Pointer;
use super::template::{Bindings, JsonTemplate, Template};
use super::{Encoding, is_read};
use grpc_status::Status;
pub(super) use grpc_status::status_pointer;

/// What an operation came to, as far as its client can know.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    /// It happened; `value` is what a read returned.
    Ok {
        /// The value read; `None` where the operation returns none.
        value: Option<Value>,
        /// The revision at which a write was made, where the store tells it and its file says where.
        rev: Option<i64>,
    },
    /// A cas compared, found something else and changed nothing: an observation.
    Mismatch {
        /// What it found, where the store told.
        current: Option<Value>,
    },
    /// It certainly did nothing.
    Fail {
        /// Why, for a person.
        error: String,
    },
    /// It may have happened, or may happen later.
    Info {
        /// Why nobody knows, for a person.
        error: String,
    },
}

const STRAY_CURRENT: &str = "`current` is allowed only with outcome \"mismatch\"";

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
    pub(crate) fn fail(error: impl Into<String>) -> Self {
        Self::Fail { error: error.into() }
    }

    /// It may or may not have happened.
    pub(crate) fn info(error: impl Into<String>) -> Self {
        Self::Info { error: error.into() }
    }

    /// It did nothing, and the node that gave this answer sends its clients to another.
    pub(crate) fn elsewhere(answer: impl fmt::Display) -> Self {
        Self::fail(ErrorCode::Elsewhere.with(answer))
    }
}

/// What a rule makes of an answer.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Ruling<'a> {
    /// The operation is over.
    Done(Outcome),
    /// The next request follows, with what this answer told.
    Next(Vec<(&'a str, Json)>),
}

/// The outcome that a rule claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum OutcomeKind {
    Ok,
    Mismatch,
    Fail,
    /// It certainly did nothing here: the node sends its clients to another.
    Elsewhere,
    Info,
    /// The operation goes on with its next step.
    Next,
}

/// One rule: all conditions that it names must hold.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "RawRule")]
pub struct Rule {
    /// What it means when this rule matches.
    pub outcome: OutcomeKind,
    /// Condition: the HTTP status, as `"200"`, `"4xx"` or `"*"`. Native clients say 200, or 500 for an error
    /// that the store told.
    pub status: Option<StatusPattern>,
    /// Condition: JSON pointers and the values that must stand there.
    pub json: BTreeMap<Pointer, JsonTemplate>,
    /// Condition: JSON pointers at which the same value must stand.
    pub same: Vec<Pointer>,
    /// Condition: JSON pointers that must lead somewhere.
    pub present: Vec<Pointer>,
    /// Condition: JSON pointers that must lead nowhere.
    pub absent: Vec<Pointer>,
    /// Condition: a text that the body contains.
    pub contains: Option<String>,
    /// Condition: a text that the body does not contain.
    pub lacks: Option<String>,
    /// JSON pointer to the value that was read; the rule does not match where it leads nowhere.
    pub value: Option<Pointer>,
    /// The key does not exist: the read returned nothing.
    pub missing: bool,
    /// JSON pointer to what a cas found instead.
    pub current: Option<Pointer>,
    /// JSON pointer to the revision at which a write was made: a whole number that grows with every write, of the
    /// store or of its key.
    pub rev: Option<Pointer>,
    /// For `next`: names for later steps, and where in the answer their values stand. The rule does not match
    /// where one leads nowhere.
    pub capture: BTreeMap<String, Pointer>,
}

/// A rule as it is written. [`Rule`] and [`OutcomeKind`] are frozen by the public API, so `lost` becomes an `info` rule
/// with a `current`, which a file cannot write.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawRule {
    outcome: RawOutcome,
    status: Option<Status>,
    #[serde(default)]
    json: BTreeMap<Pointer, JsonTemplate>,
    #[serde(default)]
    same: Vec<Pointer>,
    #[serde(default)]
    present: Vec<Pointer>,
    #[serde(default)]
    absent: Vec<Pointer>,
    contains: Option<String>,
    lacks: Option<String>,
    value: Option<Pointer>,
    #[serde(default)]
    missing: bool,
    current: Option<Pointer>,
    rev: Option<Pointer>,
    #[serde(default)]
    capture: BTreeMap<String, Pointer>,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum RawOutcome {
    Ok,
    Mismatch,
    Fail,
    Elsewhere,
    Info,
    Lost,
    Next,
}

impl TryFrom<RawRule> for Rule {
    type Error = String;

    fn try_from(raw: RawRule) -> Result<Self, String> {
        if raw.current.is_some() && matches!(raw.outcome, RawOutcome::Info | RawOutcome::Lost) {
            return Err(STRAY_CURRENT.to_owned());
        }
        Ok(Self {
            outcome: match raw.outcome {
                RawOutcome::Ok => OutcomeKind::Ok,
                RawOutcome::Mismatch => OutcomeKind::Mismatch,
                RawOutcome::Fail => OutcomeKind::Fail,
                RawOutcome::Elsewhere => OutcomeKind::Elsewhere,
                RawOutcome::Info | RawOutcome::Lost => OutcomeKind::Info,
                RawOutcome::Next => OutcomeKind::Next,
            },
            current: match raw.outcome {
                RawOutcome::Lost => Some(Pointer::try_from(String::new())?),
                _ => raw.current,
            },
            status: raw.status.map(|status| status.pattern),
            json: (raw.json.into_iter().chain(raw.status.and_then(Status::condition))).collect(),
            same: raw.same,
            present: raw.present,
            absent: raw.absent,
            contains: raw.contains,
            lacks: raw.lacks,
            value: raw.value,
            missing: raw.missing,
            rev: raw.rev,
            capture: raw.capture,
        })
    }
}

/// A pattern over HTTP status codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub enum StatusPattern {
    /// Any.
    Any,
    /// The hundred, as in `4xx`.
    Class(u16),
    /// This one.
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
    pub(crate) fn matches(self, status: u16) -> bool {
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

    /// One without conditions.
    pub(super) fn plain(outcome: OutcomeKind) -> Self {
        Self {
            outcome,
            status: None,
            json: BTreeMap::new(),
            same: Vec::new(),
            present: Vec::new(),
            absent: Vec::new(),
            contains: None,
            lacks: None,
            value: None,
            missing: false,
            current: None,
            rev: None,
            capture: BTreeMap::new(),
        }
    }

    /// Whether the file calls its outcome `lost`; see [`RawRule`].
    fn means_lost(&self) -> bool {
        self.outcome == OutcomeKind::Info && self.current.is_some()
    }

    /// Whether it matches every answer, so that no rule behind it is ever asked.
    fn matches_all(&self) -> bool {
        let any_status = self.status.is_none_or(|status| status == StatusPattern::Any);
        let unconditional =
            self.json.is_empty() && self.same.is_empty() && self.present.is_empty() && self.absent.is_empty();
        any_status
            && unconditional
            && self.contains.is_none()
            && self.lacks.is_none()
            && self.value.is_none()
            && self.capture.is_empty()
    }

    /// Whether it depends on the body if it matches: on more than the status.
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
    pub(crate) fn ends_stream(&self, piece: &Answer) -> bool {
        self.missing
            && self.reads_body()
            && self.status == Some(StatusPattern::Exactly(200))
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
            OutcomeKind::Mismatch if !matches!(operation, "cas" | "create" | "txn" | "lock" | "revoke") => {
                return Err(
                    "outcome \"mismatch\" is allowed only in cas, create, txn, lock and revoke".to_owned(),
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
        if self.current.is_some() && self.outcome != OutcomeKind::Mismatch && !self.means_lost() {
            return Err(STRAY_CURRENT.to_owned());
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

    fn apply<'a>(
        &'a self,
        answer: &Answer,
        encoding: Encoding,
        bindings: &Bindings<'_>,
        may_go_on: bool,
    ) -> Option<Ruling<'a>> {
        let at = |pointer: &Pointer| {
            answer
                .at(pointer)
                .filter(|_| !answer.broken || pointer.is_header())
        };
        let holds = self.status.is_none_or(|pattern| pattern.matches(answer.status))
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
            OutcomeKind::Ok => Outcome::Ok {
                value: match &self.value {
                    // What a transaction answers is a list of answers, and no list that stands for a text.
                    Some(pointer) if bindings.get("then").is_some() => Some(Value::from(at(pointer)?)),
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
                        // For this store they are two values, for the history they are one: it shows nothing.
                        true => {
                            format!("the system distinguishes {current} from {old}; check `values.encode`")
                        }
                        // Nothing was compared yet.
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
            OutcomeKind::Info if self.means_lost() => Outcome::info(ErrorCode::Lost.with(answer)),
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
}

/// Whether a condition holds: a number that a store was given as a text may come back as a number, and the other way round.
fn alike(found: &Json, expected: &Json, encoding: Encoding) -> bool {
    let is_number = found.is_number() || expected.is_number();
    found == expected || is_number && encoding.decode(found) == encoding.decode(expected)
}

/// A whole number, also one in a string.
pub(super) fn whole(json: &Json) -> Option<i64> {
    json.as_i64().or_else(|| json.as_str()?.parse().ok())
}

/// Where in its operation a list of rules stands.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    /// Which step, counted from 0.
    pub(super) step: usize,
    /// Whether none follows.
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

/// The first rule that matches decides; none where none does, or where nobody can tell because the answer broke off.
pub(crate) fn classify<'a>(
    rules: &'a [Rule],
    answer: &Answer,
    encoding: Encoding,
    bindings: &Bindings<'_>,
) -> Option<Ruling<'a>> {
    let may_go_on = rules.iter().any(|rule| rule.outcome == OutcomeKind::Next);
    rules
        .iter()
        .take_while(|rule| {
            let asked = rule.status.is_none_or(|pattern| pattern.matches(answer.status));
            !(answer.broken && asked && rule.reads_body())
        })
        .find_map(|rule| rule.apply(answer, encoding, bindings, may_go_on))
}

/// A whole answer of a store.
#[derive(Debug, Clone)]
pub struct Answer {
    /// The HTTP status; a native client says 200, or 500 for an error that the store told.
    pub(crate) status: u16,
    pub(crate) text: String,
    /// The body, or, where it is no JSON, its text as a string.
    pub(crate) json: Json,
    /// The body may have broken off, so that nothing can be said of it.
    pub(crate) broken: bool,
    /// Empty unless the answer came over HTTP.
    pub(crate) headers: HeaderMap,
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

    /// An answer whose body had no length: it ended with its connection, which a server that dies ends just so.
    ///
    /// The head and a small body are written in one piece or two, so it is doubted where there is none, or where it
    /// begins like JSON and is not.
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

    /// What a native client was told.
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

    /// What `pointer` leads to, in the body or among the headers.
    pub(super) fn at(&self, pointer: &Pointer) -> Option<Json> {
        match pointer.is_header() {
            true => pointer.find_header(&self.headers),
            false => pointer.find(&self.json),
        }
    }

    /// The whole number that `pointer` leads to.
    pub(crate) fn number_at(&self, pointer: &Pointer) -> Option<u64> {
        let found = self.at(pointer)?;
        found.as_u64().or_else(|| found.as_str()?.parse().ok())
    }

    /// An error that the store told a native client.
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
        let told = Answer::without_length(200, b"the value");
        let whole = Some(Outcome::told(Value::from("the value")));
        assert_eq!(ruled(&reads, &told, &nothing), whole);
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

    /// Some stores leave out a version that is zero, and a rule that wants to go on with it does not match.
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
