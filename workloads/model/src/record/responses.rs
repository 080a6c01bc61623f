//! `responses.jsonl`: the responses to a run's latest operations.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{BufRead, Write};

use anyhow::Result;
use checker::history::Nanos;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::ring::Ring;
use crate::secrets::redact;

pub const FILE: &str = "responses.jsonl";
const RING_BYTES: usize = 20_000_000;

/// An operation's process, and the time of its invocation.
pub type Invoked = (u64, Nanos);

#[derive(Debug, Serialize, Deserialize)]
struct Line {
    process: u64,
    invoked_ns: u64,
    response: Response,
}

tokio::task_local! {
    static LAST: Cell<Option<Response>>;
}

/// What a node or a client program returned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    /// The status and the start of the body, or why there was no response.
    pub text: String,
    /// What classified it, such as `rule 1 of [operation.set]`.
    pub rule: Option<String>,
}

impl Response {
    /// Runs `requests`, and also returns the last response that a client got meanwhile in this task.
    pub async fn during<T>(requests: impl Future<Output = T>) -> (T, Option<Self>) {
        // The future of an operation is large, and each layer would hold a copy.
        let requests = Box::pin(requests);
        LAST.scope(Cell::new(None), async { (requests.await, LAST.with(Cell::take)) })
            .await
    }

    /// Notes a response. Has no effect outside [`Response::during`].
    pub fn note(text: String, rule: Option<String>) {
        let _ = LAST.try_with(|last| last.set(Some(Self { text, rule })));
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

#[derive(Debug)]
pub struct Responses(Mutex<Ring<Line>>);

impl Responses {
    pub(super) fn new() -> Self {
        let heap_size = |Line { response, .. }: &Line| {
            response.text.capacity() + response.rule.as_ref().map_or(0, String::capacity)
        };
        Self(Mutex::new(Ring::new(RING_BYTES, heap_size)))
    }

    /// Runs the requests of an operation, and keeps the last response.
    pub async fn keep<T>(&self, (process, invoked): Invoked, requests: impl Future<Output = T>) -> T {
        let (result, response) = Response::during(requests).await;
        if let Some(response) = response {
            self.0.lock().push(Line {
                process,
                invoked_ns: invoked.0,
                response,
            });
        }
        result
    }

    pub fn write(&self, out: &mut dyn Write) -> Result<()> {
        for line in self.0.lock().take() {
            writeln!(out, "{}", serde_json::to_string(&line)?)?;
        }
        Ok(())
    }
}

/// The responses to the `wanted` operations. They lose their secrets. Damaged lines are skipped.
pub fn read(file: impl BufRead, wanted: &[Invoked]) -> BTreeMap<Invoked, Response> {
    file.lines()
        .map_while(Result::ok)
        .filter_map(|line| serde_json::from_str::<Line>(&line).ok())
        .map(|line| ((line.process, Nanos(line.invoked_ns)), line.response))
        .filter(|(invoked, _)| wanted.contains(invoked))
        .map(|(invoked, Response { text, rule })| {
            (
                invoked,
                Response {
                    text: redact(&text),
                    rule,
                },
            )
        })
        .collect()
}
