//! Notes the last response of an operation, and the rule that classified it. Headers are never noted.

use std::cell::Cell;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::system::{Answer, Bindings, Encoding, Rule, Ruling};

tokio::task_local! {
    static LAST: Cell<Option<Response>>;
}

/// What a node or a client program returned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Response {
    /// The status and the start of the body, or why there was no response.
    pub(crate) text: String,
    /// What classified it, such as `rule 1 of [operation.set]`.
    pub(crate) rule: Option<String>,
}

impl Response {
    /// Runs `requests`, and also returns the last response that a client got meanwhile in this task.
    pub(crate) async fn during<T>(requests: impl Future<Output = T>) -> (T, Option<Self>) {
        // The future of an operation is large, and each layer would hold a copy.
        let requests = Box::pin(requests);
        LAST.scope(Cell::new(None), async { (requests.await, LAST.with(Cell::take)) })
            .await
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "response: {}", self.text.trim_end())?;
        self.rule
            .iter()
            .try_for_each(|rule| write!(f, "  (classified by {rule})"))
    }
}

/// Notes a response. Has no effect outside [`Response::during`].
pub(super) fn note(text: String, rule: Option<String>) {
    let _ = LAST.try_with(|last| last.set(Some(Response { text, rule })));
}

/// Notes that a request got no response.
pub(super) fn note_none(error: &str) {
    note(format!("none ({error})"), None);
}

/// Applies the first matching rule of a `section` of the system file, and notes the response.
pub(super) fn classify<'a>(
    section: &str,
    rules: &'a [Rule],
    answer: &Answer,
    encoding: Encoding,
    bindings: &Bindings<'_>,
) -> Option<Ruling<'a>> {
    let (index, ruling) = Rule::first_match(rules, answer, encoding, bindings).unzip();
    let rule = match index {
        Some(index) => format!("rule {} of {section}", index + 1),
        None => format!("no rule of {section}"),
    };
    // An earlier step's response may hold a token for the next one.
    if !matches!(ruling, Some(Ruling::Next(_))) {
        note(answer.to_string(), Some(rule));
    }
    ruling
}
