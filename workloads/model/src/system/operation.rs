//! The `[operation.*]` and `[leader]` tables: request templates and their steps.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::parts::Parts;
use super::rules::{OutcomeKind, Rule};
use super::stream::Stream;
use super::template::{Bindings, JsonTemplate, Template};

/// The placeholder for the request id that all attempts of one operation share.
pub(super) const REQUEST: &str = "request";
/// The placeholders for the id of a client, and for the number of its request.
pub const CLIENT_ID: &str = "request.client";
pub const SEQUENCE_NUMBER: &str = "request.sequence";

/// HTTP methods that operations use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs)]
pub enum Method {
    Get,
    Put,
    Post,
    Delete,
}

/// The requests of one operation, and the rules that classify their responses.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "RawRequest")]
pub struct Operation {
    /// Its requests, in order. All but the last must have a rule with outcome `next`.
    pub steps: Vec<Step>,
    /// For a transaction, the format of its parts if it differs from kvnode's.
    pub parts: Option<Parts>,
}

/// One request of an operation, and the rules that classify its response.
#[derive(Debug, Clone)]
pub struct Step {
    /// What is sent.
    pub call: CallTemplate,
    /// Whether the request is read-only, so that it has no effect even if its response is lost.
    pub reads_only: bool,
    /// The rules that classify the answer, first match wins.
    pub rules: Vec<Rule>,
    /// The format of the changes in a streaming response. If set, the rules apply to statuses other than 200.
    pub stream: Option<Stream>,
}

/// A request with placeholders.
#[derive(Debug, Clone)]
pub enum CallTemplate {
    /// An HTTP request.
    Http {
        /// The method.
        method: Method,
        /// The path.
        path: Template,
        /// The query, percent-encoded when sent.
        query: BTreeMap<String, Template>,
        /// The headers; one that holds `{request}` is sent only with operations that may be sent again.
        headers: BTreeMap<String, Template>,
        /// The body.
        body: Option<BodyTemplate>,
    },
    /// A gRPC call.
    Rpc {
        /// The method's full name.
        name: Template,
        /// Like the headers of an HTTP request.
        metadata: BTreeMap<String, Template>,
        /// The request, if it is not empty.
        message: Option<JsonTemplate>,
    },
    /// For the native clients: the words of a command.
    Command(Vec<Template>),
}

/// The body of a request.
#[derive(Debug, Clone)]
pub enum BodyTemplate {
    /// Sent as `application/json`.
    Json(JsonTemplate),
    /// Sent as it is.
    Text(Template),
}

/// A request whose placeholders are filled in.
#[derive(Debug, Clone, PartialEq)]
pub enum Call {
    /// Over HTTP.
    Http {
        /// The method.
        method: Method,
        /// The path.
        path: String,
        /// Names and values of the query.
        query: Vec<(String, String)>,
        /// Names and values of the headers.
        headers: Vec<(String, String)>,
        /// The body.
        body: Option<Body>,
    },
    /// Over gRPC.
    Rpc(Rpc),
    /// The words of a command for a native client.
    Command(Vec<String>),
}

/// A gRPC call whose placeholders are filled in.
#[derive(Debug, Clone, PartialEq)]
pub struct Rpc {
    pub name: String,
    pub metadata: Vec<(String, String)>,
    pub message: serde_json::Value,
}

/// A filled body.
#[derive(Debug, Clone, PartialEq)]
pub enum Body {
    /// Sent as `application/json`.
    Json(serde_json::Value),
    /// Sent as it is.
    Text(String),
}

impl Operation {
    /// Whether it sends a request id or a sequence number, so that the system can deduplicate retries.
    #[must_use]
    pub fn can_repeat(&self) -> bool {
        self.has_id_header() || self.names(SEQUENCE_NUMBER)
    }

    /// Whether a header has the request id.
    #[must_use]
    pub fn has_id_header(&self) -> bool {
        self.steps.iter().any(|step| match &step.call {
            CallTemplate::Http { headers, .. }
            | CallTemplate::Rpc {
                metadata: headers, ..
            } => headers.values().any(|template| template.names(REQUEST)),
            CallTemplate::Command(_) => false,
        })
    }

    /// Whether one of its requests has this placeholder.
    pub fn names(&self, placeholder: &str) -> bool {
        self.steps
            .iter()
            .flat_map(|step| step.call.templates())
            .any(|template| template.names(placeholder))
    }

    /// Whether any response can be classified as `ok`.
    #[must_use]
    pub fn can_succeed(&self) -> bool {
        let done = |step: &Step| {
            step.stream.is_some() || step.rules.iter().any(|rule| rule.outcome == OutcomeKind::Ok)
        };
        self.steps.last().is_some_and(done)
    }

    /// Whether some `ok` rule extracts a revision.
    #[must_use]
    pub fn tells_revisions(&self) -> bool {
        let mut rules = self.steps.iter().flat_map(|step| &step.rules);
        rules.any(|rule| rule.outcome == OutcomeKind::Ok && rule.rev.is_some())
    }

    /// Whether, as a cas, it can expect a missing key.
    #[must_use]
    pub fn can_expect_nothing(&self) -> bool {
        self.steps.iter().all(|step| step.call.can_expect_nothing())
    }

    /// Whether a transaction can append to a key's value.
    #[must_use]
    pub fn can_append(&self) -> bool {
        self.parts.as_ref().is_none_or(|parts| parts.append.is_some())
    }
}

impl CallTemplate {
    /// A GET request.
    pub(super) fn get(path: Template, headers: BTreeMap<String, Template>) -> Self {
        Self::Http {
            method: Method::Get,
            path,
            query: BTreeMap::new(),
            headers,
            body: None,
        }
    }

    /// The request with its placeholders filled in; `named` says whether the operation may be sent again.
    #[must_use]
    pub fn fill(&self, bindings: &Bindings<'_>, named: bool) -> Call {
        let fill = |(name, template): (&String, &Template)| (name.clone(), template.fill(bindings));
        let is_sent = |(_, template): &(&String, &Template)| named || !template.names(REQUEST);
        match self {
            Self::Http {
                method,
                path,
                query,
                headers,
                body,
            } => Call::Http {
                method: *method,
                path: path.fill(bindings),
                query: (query.iter().map(fill))
                    .map(|(name, value)| (bindings.fill_name(&name, std::convert::identity), value))
                    .collect(),
                headers: headers.iter().filter(is_sent).map(fill).collect(),
                body: body.as_ref().map(|body| match body {
                    BodyTemplate::Json(json) => Body::Json(json.fill(bindings)),
                    BodyTemplate::Text(text) => Body::Text(text.fill(bindings)),
                }),
            },
            Self::Rpc {
                name,
                metadata,
                message,
            } => Call::Rpc(Rpc {
                name: name.fill(bindings),
                metadata: metadata.iter().filter(is_sent).map(fill).collect(),
                message: message
                    .as_ref()
                    .map_or_else(|| serde_json::json!({}), |json| json.fill(bindings)),
            }),
            Self::Command(words) => Call::Command(words.iter().map(|word| word.fill(bindings)).collect()),
        }
    }

    /// Whether it can express a cas that expects a missing key. That needs a JSON null, which a string cannot hold.
    fn can_expect_nothing(&self) -> bool {
        let names = |template: &Template| template.names("old");
        let in_json = match self {
            Self::Http {
                body: Some(BodyTemplate::Json(json)),
                ..
            }
            | Self::Rpc {
                message: Some(json), ..
            } => json.templates(),
            _ => Vec::new(),
        };
        let in_texts = self
            .templates()
            .into_iter()
            .filter(|template| names(template))
            .count();
        in_texts
            == in_json
                .iter()
                .filter(|template| names(template) && template.is_bare())
                .count()
    }

    /// All templates in it.
    pub(super) fn templates(&self) -> Vec<&Template> {
        match self {
            Self::Http {
                path,
                query,
                headers,
                body,
                ..
            } => {
                let body = match body {
                    Some(BodyTemplate::Json(json)) => json.templates(),
                    Some(BodyTemplate::Text(text)) => vec![text],
                    None => Vec::new(),
                };
                let rest = query.values().chain(headers.values()).chain(body);
                std::iter::once(path).chain(rest).collect()
            }
            Self::Rpc {
                name,
                metadata,
                message,
            } => {
                let message = message.iter().flat_map(JsonTemplate::templates);
                std::iter::once(name)
                    .chain(metadata.values())
                    .chain(message)
                    .collect()
            }
            Self::Command(words) => words.iter().collect(),
        }
    }
}

/// An operation or one of its steps, as the file has it: the fields of a request, or `steps`.
///
/// One type serves both, because with `flatten` serde buffers the input before it can reject a field, and errors
/// lose their line numbers.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawRequest {
    method: Option<Method>,
    path: Option<Template>,
    rpc: Option<Template>,
    #[serde(default)]
    query: BTreeMap<String, Template>,
    #[serde(default)]
    headers: BTreeMap<String, Template>,
    json: Option<JsonTemplate>,
    body: Option<Template>,
    command: Option<Vec<Template>>,
    stream: Option<Stream>,
    #[serde(default)]
    reads_only: bool,
    #[serde(default)]
    rules: Vec<Rule>,
    #[serde(default)]
    steps: Vec<RawRequest>,
    parts: Option<Parts>,
}

impl RawRequest {
    /// The name of some request field that is set.
    fn field(&self) -> Option<&'static str> {
        let fields = [
            ("method", self.method.is_some()),
            ("path", self.path.is_some()),
            ("rpc", self.rpc.is_some()),
            ("query", !self.query.is_empty()),
            ("headers", !self.headers.is_empty()),
            ("json", self.json.is_some()),
            ("body", self.body.is_some()),
            ("command", self.command.is_some()),
            ("stream", self.stream.is_some()),
            ("reads_only", self.reads_only),
            ("rules", !self.rules.is_empty()),
        ];
        fields
            .into_iter()
            .find_map(|(name, is_there)| is_there.then_some(name))
    }
}

impl TryFrom<RawRequest> for Operation {
    type Error = String;

    fn try_from(mut raw: RawRequest) -> Result<Self, String> {
        let steps = std::mem::take(&mut raw.steps);
        let parts = raw.parts.take();
        let steps = if steps.is_empty() {
            vec![Step::try_from(raw)?]
        } else {
            if let Some(field) = raw.field() {
                return Err(format!(
                    "this operation has `steps`, so `{field}` belongs in one of the steps"
                ));
            }
            steps.into_iter().map(Step::try_from).collect::<Result<_, _>>()?
        };
        Ok(Self { steps, parts })
    }
}

impl TryFrom<RawRequest> for Step {
    type Error = String;

    fn try_from(mut raw: RawRequest) -> Result<Self, String> {
        if !raw.steps.is_empty() {
            return Err("`steps` cannot be nested".to_owned());
        }
        if raw.parts.is_some() {
            return Err("`parts` belongs to the operation, not to one of its steps".to_owned());
        }
        Ok(Self {
            reads_only: raw.reads_only,
            rules: std::mem::take(&mut raw.rules),
            stream: raw.stream.take(),
            call: CallTemplate::try_from(raw)?,
        })
    }
}

impl TryFrom<RawRequest> for CallTemplate {
    type Error = String;

    fn try_from(raw: RawRequest) -> Result<Self, String> {
        if let Some(rpc) = raw.rpc {
            let is_http = raw.path.is_some() || raw.method.is_some() || raw.body.is_some();
            return match is_http || raw.command.is_some() || !raw.query.is_empty() {
                true => Err("`rpc` can be combined only with `json` and `headers`".to_owned()),
                false => Ok(Self::Rpc {
                    name: rpc,
                    metadata: raw.headers,
                    message: raw.json,
                }),
            };
        }
        match (raw.path, raw.command) {
            (Some(path), None) => {
                let body = match (raw.json, raw.body) {
                    (Some(_), Some(_)) => return Err("set `json` or `body`, not both".to_owned()),
                    (json, body) => json.map(BodyTemplate::Json).or(body.map(BodyTemplate::Text)),
                };
                Ok(Self::Http {
                    method: raw.method.unwrap_or(Method::Get),
                    path,
                    query: raw.query,
                    headers: raw.headers,
                    body,
                })
            }
            (None, Some(words)) if words.is_empty() => Err("`command` is empty".to_owned()),
            (None, Some(_))
                if raw.method.is_some()
                    || !raw.query.is_empty()
                    || !raw.headers.is_empty()
                    || raw.json.is_some()
                    || raw.body.is_some() =>
            {
                Err("`method`, `query`, `headers`, `json` and `body` are for HTTP and cannot be combined with \
                     `command`".to_owned())
            }
            (None, Some(words)) => Ok(Self::Command(words)),
            (Some(_), Some(_)) => {
                Err("set `path` (for HTTP) or `command` (for a native client), not both".to_owned())
            }
            (None, None) => {
                Err("a request needs `path` (for HTTP) or `command` (for a native client), or `rpc` (for gRPC)".to_owned())
            }
        }
    }
}

/// The request that asks a node for the leader and its term.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "RawLeader")]
pub struct LeaderProbe {
    /// The request.
    pub call: CallTemplate,
    /// A matching `ok` rule means that the queried node is the leader, or, if it has `value`, names the leader.
    pub rules: Vec<Rule>,
    /// The pointer to the node's term or epoch.
    pub term: Option<super::Pointer>,
}

impl LeaderProbe {
    /// Converts a `requests.leader` query; `None` unless it is a plain GET to the node itself.
    pub(super) fn from_query(query: &nemesis::backend::admin::LeaderQuery) -> Option<Self> {
        let path = query.url.strip_prefix("{url}")?;
        if query.method != "GET" || query.body.is_some() {
            return None;
        }
        let pointer = super::Pointer::try_from(query.pointer.clone()).ok()?;
        let mut rule = Rule::default();
        match &query.equals {
            Some(wanted) => {
                let wanted = JsonTemplate::Plain(wanted.clone());
                rule.json.insert(pointer, wanted);
            }
            None => rule.value = Some(pointer),
        }
        let term = query.term_pointer.clone().map(super::Pointer::try_from);
        Some(Self {
            call: CallTemplate::get(Template::parse(path).ok()?, BTreeMap::new()),
            rules: vec![rule],
            term: term.transpose().ok()?,
        })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawLeader {
    method: Option<Method>,
    path: Option<Template>,
    rpc: Option<Template>,
    #[serde(default)]
    query: BTreeMap<String, Template>,
    #[serde(default)]
    headers: BTreeMap<String, Template>,
    json: Option<JsonTemplate>,
    command: Option<Vec<Template>>,
    rules: Vec<Rule>,
    term: Option<super::Pointer>,
}

impl TryFrom<RawLeader> for LeaderProbe {
    type Error = String;

    fn try_from(raw: RawLeader) -> Result<Self, String> {
        Ok(Self {
            call: CallTemplate::try_from(RawRequest {
                method: raw.method,
                path: raw.path,
                rpc: raw.rpc,
                query: raw.query,
                headers: raw.headers,
                json: raw.json,
                command: raw.command,
                ..RawRequest::default()
            })?,
            rules: raw.rules,
            term: raw.term,
        })
    }
}
