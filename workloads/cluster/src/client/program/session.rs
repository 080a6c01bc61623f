//! The requests that a client program receives, and what its responses mean (docs/reference/clients.md).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use checker::history::Value;
use ordeal_model::responses::Response;
use ordeal_model::{Encoding, ErrorCode, Invocation, Outcome, is_read};
use serde_json::{Value as Json, json};

use super::process::quote;
use super::{Message, Owner, Programs};
use crate::client::operation::lost_outcome;
use crate::client::{Leader, Lost, Standing, response};

/// The shortest timeout of `ready`, `setup` and `leader`, which may have to connect first.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// One client's use of the programs.
#[derive(Debug, Clone)]
pub(crate) struct Session {
    pub programs: Arc<Programs>,
    pub owner: Owner,
    pub timeout: Duration,
    /// Whether the program lists `leader`.
    pub knows_leader: bool,
}

impl Session {
    /// Performs one operation.
    pub(crate) async fn invoke(&self, node: SocketAddr, invocation: &Invocation) -> Outcome {
        let request = request(invocation);
        let reads_only = reads_only(invocation.f, &request["value"]);
        self.perform(node, request, reads_only, |response| {
            outcome(invocation, &response)
        })
        .await
    }

    /// Performs one operation, and returns its result unchanged.
    pub(crate) async fn invoke_verbatim(
        &self,
        node: SocketAddr,
        invocation: &Invocation,
        reads_only: bool,
    ) -> Outcome {
        let fields = [
            ("f", invocation.f.into()),
            ("key", invocation.key.as_str().into()),
            ("value", invocation.value.to_json()),
        ];
        let request = fields
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect();
        let parse = |response: Message| {
            let field = |name| {
                response
                    .get(name)
                    .filter(|json| !json.is_null())
                    .cloned()
                    .map(Value::from)
            };
            Ok(match refusal(&response)? {
                None => Outcome::told(field("value").unwrap_or_default()),
                Some(Outcome::Mismatch { .. }) => Outcome::Mismatch {
                    current: field("current"),
                },
                Some(outcome) => outcome,
            })
        };
        self.perform(node, request, reads_only, parse).await
    }

    async fn perform(
        &self,
        node: SocketAddr,
        request: Message,
        reads_only: bool,
        parse: impl FnOnce(Message) -> Result<Outcome, String>,
    ) -> Outcome {
        match self.exchange(node, request, self.timeout, parse).await {
            Ok(Outcome::Info { error }) => lost_outcome(!reads_only, error),
            Ok(outcome) => outcome,
            Err(lost) => lost_outcome(lost.sent && !reads_only, lost.error),
        }
    }

    /// Sends a request, and notes its response.
    async fn exchange<T>(
        &self,
        node: SocketAddr,
        request: Message,
        timeout: Duration,
        parse: impl FnOnce(Message) -> Result<T, String>,
    ) -> Result<T, Lost> {
        let parse = |message: Message| {
            let text = serde_json::to_string(&message).unwrap_or_default();
            Response::note(quote(&text), Some("the client program".to_owned()));
            parse(message)
        };
        let result = self.programs.exchange(self.owner, node, request, timeout, parse);
        result.await.inspect_err(|lost| response::note_none(&lost.error))
    }

    /// Sends `ready`, `setup`, `teardown` or `leader`. Returns the response if it is ok, and otherwise the error.
    pub(crate) async fn probe(&self, node: SocketAddr, f: &str, value: Json) -> Result<Message, String> {
        let request = Message::from_iter([("f".to_owned(), f.into()), ("value".to_owned(), value)]);
        let parse = |response: Message| {
            if f == "setup" && response.get("teardown") == Some(&Json::Bool(true)) {
                *self.programs.teardown_node.lock() = Some(node);
            }
            Ok(refusal(&response)?.map_or(Ok(response), Err))
        };
        let timeout = self.timeout.max(PROBE_TIMEOUT);
        match self.exchange(node, request, timeout, parse).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(Outcome::Fail { error } | Outcome::Info { error })) | Err(Lost { error, .. }) => {
                Err(error)
            }
            Ok(Err(_)) => Err("mismatch".to_owned()),
        }
    }

    /// The leader and term, according to `node`.
    pub(crate) async fn standing(&self, node: SocketAddr) -> Option<Standing> {
        let response = self.probe(node, "leader", Json::Null).await.ok()?;
        let leader = match response.get("value") {
            Some(Json::Bool(true)) => Leader::Itself,
            Some(Json::String(name)) => Leader::Named(name.clone()),
            _ => Leader::Another,
        };
        let term = response.get("term").and_then(Json::as_u64);
        let response = Json::Object(response).to_string();
        Some(Standing {
            leader,
            term,
            response,
        })
    }
}

fn request(invocation: &Invocation) -> Message {
    let mut value = invocation.value.to_json();
    if invocation.f == "txn" {
        // Workloads put a conditional transaction's integers in strings. Convert them back, so that a program gets the
        // same values as in `set`.
        for (list, field) in [("compare", "expected"), ("then", "value")] {
            let steps = value
                .get_mut(list)
                .and_then(Json::as_array_mut)
                .into_iter()
                .flatten();
            for json in steps.filter_map(|step| step.get_mut(field)) {
                *json = stored(json).to_json();
            }
        }
    }
    let mut request = Message::new();
    request.insert("f".to_owned(), invocation.f.into());
    request.insert("key".to_owned(), invocation.key.as_str().into());
    request.insert("value".to_owned(), value);
    if let Some(repeat) = &invocation.repeat {
        request.insert("request".to_owned(), repeat.name.as_str().into());
    }
    request
}

/// Whether a request changes nothing.
fn reads_only(f: &str, value: &Json) -> bool {
    match (f, value, &value["then"]) {
        ("txn" | "scan-txn", Json::Array(steps), _) => {
            steps.iter().all(|step| step[0] == "r" || step[0] == "scan")
        }
        ("txn", _, Json::Array(steps)) => steps.iter().all(|step| step["op"] == "get"),
        _ => is_read(f),
    }
}

/// The value of a key. A system that keeps strings may return `"17"` for 17.
fn stored(json: &Json) -> Value {
    Encoding::String.decode(json)
}

fn malformed(response: &Message, flaw: &str) -> String {
    format!(
        "sent a response {flaw}: `{}`",
        quote(&Json::from(response.clone()).to_string())
    )
}

/// The outcome of a response that is not ok; none if it is ok.
fn refusal(response: &Message) -> Result<Option<Outcome>, String> {
    let error = match response.get("error") {
        Some(Json::String(error)) => quote(error),
        None | Some(Json::Null) => String::new(),
        Some(other) => quote(&other.to_string()),
    };
    Ok(Some(
        match (response.get("type").and_then(Json::as_str), error.as_str()) {
            (Some("ok"), "") => return Ok(None),
            (Some("ok"), _) => return Err(malformed(response, "that is ok but has an `error`")),
            (Some("fail"), "mismatch") => Outcome::Mismatch {
                // Many encoders write null for a field that was not set, so null is not an observation.
                current: response.get("current").filter(|json| !json.is_null()).map(stored),
            },
            (Some("fail"), "elsewhere") => Outcome::elsewhere("not the leader"),
            (Some("fail"), "") => Outcome::fail("the client program gave no reason"),
            (Some("info"), "") => Outcome::info("the client program gave no reason"),
            (Some("fail"), _) => Outcome::fail(ErrorCode::none(error)),
            (Some("info"), _) => Outcome::info(ErrorCode::none(error)),
            _ => {
                return Err(malformed(
                    response,
                    "whose `type` is not \"ok\", \"fail\" or \"info\"",
                ));
            }
        },
    ))
}

/// What `response` says about `invocation`, or how it breaks the protocol.
fn outcome(invocation: &Invocation, response: &Message) -> Result<Outcome, String> {
    let f = invocation.f;
    match refusal(response)? {
        None => {}
        Some(Outcome::Mismatch { .. }) if matches!(f, "txn" | "scan-txn" | "lock" | "revoke") => {
            return Ok(Outcome::Mismatch { current: None });
        }
        Some(Outcome::Mismatch { .. }) if f != "cas" => return Ok(Outcome::fail("mismatch")),
        Some(Outcome::Mismatch {
            current: Some(current),
        }) if invocation.value.as_list().and_then(<[Value]>::first) == Some(&current) => {
            return Err(malformed(
                response,
                "whose mismatch has the expected value as `current`",
            ));
        }
        Some(outcome) => return Ok(outcome),
    }
    let rev = match response.get("rev") {
        Some(rev) if !rev.is_null() && !is_read(f) => Some(
            rev.as_i64()
                .ok_or_else(|| malformed(response, "whose `rev` is not an integer"))?,
        ),
        _ => None,
    };
    let value = match (f, response.get("value")) {
        ("delete", Some(Json::Bool(existed))) => Some(Value::Bool(*existed)),
        ("set" | "cas" | "delete" | "append", _) => None,
        ("get", Some(json)) => Some(stored(json)),
        ("watch", Some(json)) => {
            return watched(invocation, json).ok_or_else(|| {
                malformed(
                    response,
                    "to `watch` whose `value` is not a list of [revision, key, value]",
                )
            });
        }
        ("txn", json) if matches!(invocation.value, Value::Map(_)) => {
            let steps = invocation.value.to_json()["then"].as_array().map_or(0, Vec::len);
            let results = json
                .and_then(Json::as_array)
                .filter(|results| results.len() == steps);
            let results =
                results.ok_or_else(|| malformed(response, "to `txn` without one result for each step"))?;
            Some(Value::from(Json::from_iter(
                results.iter().map(|it| json!({ "value": it })),
            )))
        }
        (_, None) if is_read(f) || f == "txn" => {
            return Err(malformed(
                response,
                &format!("to `{f}` without a `value` (null for a missing key)"),
            ));
        }
        (_, json) => json
            .filter(|json| !json.is_null() || is_read(f))
            .cloned()
            .map(Value::from),
    };
    Ok(Outcome::Ok { value, rev })
}

/// The outcome of a watch that returned `changes`; none if they are malformed.
fn watched(invocation: &Invocation, changes: &Json) -> Option<Outcome> {
    if changes.is_null() {
        return Some(Outcome::told(Value::Nil));
    }
    let (mut list, mut last) = (Vec::new(), None);
    for change in changes.as_array()? {
        let [rev, key, value] = &change.as_array()?[..] else {
            return None;
        };
        let rev = rev.as_i64()?;
        last = last.max(Some(rev));
        list.push(Value::List(vec![
            Value::Int(rev),
            Value::from(key.as_str()?),
            stored(value),
        ]));
    }
    Some(match invocation.value.to_json()["to"].as_i64() {
        Some(wanted) if last < Some(wanted) => Outcome::fail(format!("revision {wanted} did not arrive")),
        _ => Outcome::told(Value::List(list)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(f: &'static str, value: Json, response: Json) -> Result<Outcome, String> {
        let invocation = Invocation::new(f, "k", Value::from(value));
        outcome(&invocation, response.as_object().expect("an object"))
    }

    #[test]
    fn responses_become_outcomes() {
        let read = |json: Json| Outcome::told(Value::from(json));
        let mismatch = |current| Outcome::Mismatch { current };
        let txn = json!({"compare": [], "then": [{"op": "get", "key": "a"}]});
        let cases = [
            (
                "get",
                json!(null),
                json!({"type": "ok", "value": "17"}),
                read(json!(17)),
            ),
            (
                "get",
                json!(null),
                json!({"type": "ok", "value": null}),
                read(json!(null)),
            ),
            (
                "set",
                json!(1),
                json!({"type": "ok", "value": 9, "error": ""}),
                Outcome::DONE,
            ),
            (
                "set",
                json!(1),
                json!({"type": "info", "error": "a\nb"}),
                Outcome::info("a b"),
            ),
            (
                "set",
                json!(1),
                json!({"type": "fail", "error": "mismatch"}),
                Outcome::fail("mismatch"),
            ),
            (
                "cas",
                json!([1, 2]),
                json!({"type": "info", "error": "mismatch"}),
                Outcome::info("mismatch"),
            ),
            (
                "cas",
                json!([1, 2]),
                json!({"type": "fail", "error": "mismatch", "current": null}),
                mismatch(None),
            ),
            (
                "cas",
                json!([1, 2]),
                json!({"type": "fail", "error": "mismatch", "current": 3}),
                mismatch(Some(Value::Int(3))),
            ),
            (
                "txn",
                txn,
                json!({"type": "ok", "value": [4]}),
                read(json!([{"value": 4}])),
            ),
            (
                "watch",
                json!({"from": 0}),
                json!({"type": "ok", "value": [[1, "k", "5"]]}),
                read(json!([[1, "k", 5]])),
            ),
            (
                "watch",
                json!({"to": 2}),
                json!({"type": "ok", "value": []}),
                Outcome::fail("revision 2 did not arrive"),
            ),
        ];
        for (f, value, response, expected) in cases {
            assert_eq!(parsed(f, value, response.clone()), Ok(expected), "{response}");
        }
    }

    #[test]
    fn an_ambiguous_response_is_never_an_observation() {
        let txn = json!({"compare": [], "then": [{"op": "get", "key": "a"}]});
        for (f, value, response) in [
            ("get", json!(null), json!({"type": "ok"})),
            ("set", json!(1), json!({"type": "OK"})),
            ("set", json!(1), json!({"type": "ok", "error": "timeout"})),
            ("set", json!(1), json!({"type": "ok", "rev": "x"})),
            (
                "cas",
                json!([1, 2]),
                json!({"type": "fail", "error": "mismatch", "current": "1"}),
            ),
            ("txn", txn, json!({"type": "ok", "value": []})),
            (
                "watch",
                json!({"from": 0}),
                json!({"type": "ok", "value": [[1, "k"]]}),
            ),
        ] {
            assert!(parsed(f, value, response.clone()).is_err(), "{response}");
        }
    }

    #[test]
    fn a_transaction_carries_the_values_of_the_history() {
        let txn = |three: Json| {
            json!({
                "compare": [{"key": "a", "expected": three}, {"key": "b", "expected": null}],
                "then": [{"op": "set", "key": "a", "value": three}, {"op": "append", "key": "b", "value": "3,"}],
            })
        };
        let sent = request(&Invocation::new("txn", "", Value::from(txn(json!("3")))));
        assert_eq!(sent["value"], txn(json!(3)));
        assert!(!reads_only("txn", &sent["value"]));
        assert!(reads_only("txn", &json!({"then": [{"op": "get"}]})));
    }
}
