//! Sends the requests of one operation, and turns their responses into its outcome.

use std::net::SocketAddr;
use std::time::Duration;

use checker::history::Value;
use ordeal_model::stream::Stream;
use ordeal_model::{
    Bindings, Call, ErrorCode, Invocation, Operation, Outcome, Ruling, Step, System, VERBATIM, is_read,
    unmatched,
};
use serde_json::Value as Json;
use tokio::time::Instant;

use super::bindings::{STREAM, bind, bind_params};
use super::http::WatchResult;
use super::open_streams::Watch;
use super::{Client, KeySpace, Sending, padding, response};

/// How long a watch listens before it reports its changes. The next watch resumes from there.
const LISTENS: Duration = Duration::from_millis(700);

/// The properties of an operation that affect how it is sent and classified.
#[derive(Debug, Clone, Copy)]
pub(super) struct Semantics {
    /// Whether it is read-only, so that a lost response is a definite failure.
    pub(super) reads_only: bool,
    /// Whether it has a request id that all its attempts share.
    pub(super) named: bool,
}

/// The text of a request of `[exercise]`. The value of its operation is that text, or a whole [`ordeal_model::Request`].
fn text_of(value: &Value) -> Option<&str> {
    let Some(fields) = value.as_map() else {
        return value.as_str();
    };
    let (_, text) = fields.iter().find(|(name, _)| name.as_str() == Some("text"))?;
    text.as_str()
}

impl Client {
    /// Sends `invocation` to the node at `address`.
    pub async fn invoke(&self, system: &System, address: SocketAddr, invocation: &Invocation) -> Outcome {
        let send = |address| self.invoke_at(system, address, invocation);
        let mut outcome = match self
            .router
            .as_ref()
            .and_then(|it| Some((it, it.place_of(address)?)))
        {
            Some((router, node)) => router.follow(node, invocation, send).await.0,
            None => send(address).await,
        };
        // A redirect must keep the address that it names.
        if let Outcome::Fail { error } | Outcome::Info { error } = &mut outcome
            && ErrorCode::of(error) != Some(ErrorCode::Elsewhere)
        {
            *error = ErrorCode::redact(error);
        }
        outcome
    }

    async fn invoke_at(&self, system: &System, address: SocketAddr, invocation: &Invocation) -> Outcome {
        if let Sending::Exercise(exerciser) = &self.sending
            && let Some(text) = text_of(&invocation.value)
        {
            // Boxed, so that it does not enlarge the future of every operation.
            return match Box::pin(exerciser.send(self, address, &invocation.key, text)).await {
                Outcome::Ok { .. } => Outcome::told(Value::Nil),
                outcome => outcome,
            };
        }
        if !matches!(self.sending, Sending::Encoded) {
            return self.send_verbatim(system, address, invocation.clone()).await;
        }
        let padding = padding::Padding::of(system);
        let padded = padding.map(|padding| padding.enter(invocation.clone()));
        let sent = padded.as_ref().unwrap_or(invocation);
        let outcome = match &self.keys {
            Some(keys) => keys.leave(sent, self.send(system, address, &keys.enter(sent)).await),
            None => self.send(system, address, sent).await,
        };
        padding
            .into_iter()
            .fold(outcome, |outcome, padding| padding.leave(outcome))
    }

    /// Learns the store's current revision by writing a key that no workload uses, so that watches skip older changes.
    pub(crate) async fn find_first_revision(&self, system: &System, nodes: Vec<SocketAddr>) {
        let Some(keys) = self
            .keys
            .as_ref()
            .filter(|_| system.operation.contains_key("watch"))
        else {
            return;
        };
        let marker = Invocation::new("set", "-start", Value::Int(0));
        for node in nodes {
            if let Outcome::Ok { rev: Some(rev), .. } = self.invoke(system, node, &marker).await {
                return keys.start_at(rev);
            }
        }
    }

    /// An `ok` outcome always has a value, which is null if the system returned none.
    async fn send_verbatim(
        &self,
        system: &System,
        address: SocketAddr,
        mut invocation: Invocation,
    ) -> Outcome {
        let f = invocation.f;
        if let Some(keys) = self.keys.as_ref().filter(|_| !invocation.key.is_empty()) {
            invocation.key.insert_str(0, keys.prefix());
        }
        let reads_only = self.is_own_write(f).map_or(is_read(f), |is_write| !is_write);
        let outcome = match (&self.program, system.operation.get(f)) {
            (Some(session), _) => session.invoke_verbatim(address, &invocation, reads_only).await,
            (None, Some(operation)) => {
                let value = invocation.value.to_json();
                let fields = value.as_object().into_iter().flatten();
                let bindings = fields
                    .fold(bind_params(system), |bound, (name, field)| {
                        bound.named(format!("value.{name}"), field.clone())
                    })
                    .text("key", invocation.key.as_str())
                    .json("value", value.clone())
                    .json(VERBATIM, Json::Null);
                let semantics = Semantics {
                    reads_only,
                    named: false,
                };
                self.perform(system, address, operation, semantics, bindings)
                    .await
            }
            (None, None) => Outcome::fail(format!("system `{}` has no operation `{f}`", system.name)),
        };
        match outcome {
            Outcome::Ok { value, .. } => Outcome::told(value.unwrap_or_default()),
            outcome => outcome,
        }
    }

    async fn send(&self, system: &System, address: SocketAddr, invocation: &Invocation) -> Outcome {
        if let Some(session) = &self.program {
            return session.invoke(address, invocation).await;
        }
        let Some(operation) = system.speaks(invocation.f, &invocation.value) else {
            let what = match system.operation.contains_key(invocation.f) {
                true => "[operation.create], which a cas on a missing key needs".to_owned(),
                false => format!("operation `{}`", invocation.f),
            };
            let error = format!("system `{}` has no {what}", system.name);
            return Outcome::Fail { error };
        };
        let semantics = Semantics {
            reads_only: is_read(invocation.f),
            named: invocation.repeat.is_some(),
        };
        let mut bindings = bind(system, operation, invocation);
        let is_numbered =
            operation.names(ordeal_model::SEQUENCE_NUMBER) || operation.names(ordeal_model::CLIENT_ID);
        let number = is_numbered.then(|| self.numbering.lock().begin(invocation));
        if let Some(number) = number {
            bindings = bindings
                .json(ordeal_model::CLIENT_ID, number.client.into())
                .json(ordeal_model::SEQUENCE_NUMBER, number.sequence.into());
        }
        let outcome = self
            .perform(system, address, operation, semantics, bindings)
            .await;
        if let Some(number) = number {
            self.numbering.lock().end(number, &outcome);
        }
        match (outcome, &operation.parts) {
            (
                Outcome::Ok {
                    value: Some(returned),
                    rev,
                },
                Some(parts),
            ) => Outcome::Ok {
                value: Some(parts.read(&returned)),
                rev,
            },
            (outcome, _) => outcome,
        }
    }

    /// Runs the steps of `operation`.
    pub(super) async fn perform(
        &self,
        system: &System,
        address: SocketAddr,
        operation: &Operation,
        semantics: Semantics,
        mut bindings: Bindings<'_>,
    ) -> Outcome {
        if !system.params.contains_key("run") {
            bindings = bindings.text("run", KeySpace::run_id(self.keys.as_ref()));
        }
        let deadline = Instant::now() + self.patience;
        // Whether an earlier step, which has had its response, may have changed something.
        let mut wrote = false;
        for step in &operation.steps {
            let reads_only = semantics.reads_only || step.reads_only;
            let call = step.call.fill(&bindings, semantics.named);
            if let Some(stream) = &step.stream {
                return self.follow(system, address, step, stream, call, &bindings).await;
            }
            let answer = match self.exchange_by(deadline, address, call).await {
                Ok(answer) => answer,
                Err(lost) => return lost_outcome(wrote || (lost.sent && !reads_only), lost.error),
            };
            match response::classify(
                &section(system, step),
                &step.rules,
                &answer,
                system.values.encode,
                &bindings,
            ) {
                Some(Ruling::Done(outcome)) => return outcome,
                Some(Ruling::Next(found)) => {
                    // Captured values come from the response, but their names are borrowed from the system file.
                    for (name, json) in found {
                        bindings = bindings.json(name_in(operation, name), json);
                    }
                    wrote |= !reads_only;
                }
                None => return unmatched(reads_only && !wrote, &answer),
            }
        }
        lost_outcome(wrote, "the last step has outcome \"next\"".to_owned())
    }

    /// Reads a stream of changes for a fixed time, or until it reaches the revision that the watch asks for.
    async fn follow(
        &self,
        system: &System,
        node: SocketAddr,
        step: &Step,
        stream: &Stream,
        call: Call,
        bindings: &Bindings<'_>,
    ) -> Outcome {
        let watch = Watch {
            node: self.current(node),
            from: bindings.number("from").unwrap_or(0),
            to: bindings.number("to"),
            until: Instant::now() + self.patience.min(LISTENS),
            stream: bindings.number(STREAM),
        };
        let encoding = system.values.encode;
        let heard = match (&self.grpc, call) {
            (Some(grpc), Call::Rpc(call)) => grpc.follow(&watch, call, stream, encoding).await,
            (_, call) => {
                self.http
                    .follow(&watch, call, (stream, &step.rules), encoding)
                    .await
            }
        };
        let returned = match heard {
            Ok(WatchResult::Changes(returned)) => returned,
            Ok(WatchResult::Other(answer)) => {
                return match response::classify(
                    &section(system, step),
                    &step.rules,
                    &answer,
                    system.values.encode,
                    bindings,
                ) {
                    Some(Ruling::Done(outcome)) => outcome,
                    _ => unmatched(true, &answer),
                };
            }
            Err(lost) => return lost_outcome(false, lost.error),
        };
        let last = returned.iter().map(|(rev, ..)| *rev).max();
        if let Some(wanted) = watch.to
            && last < Some(wanted)
        {
            let error = format!("revision {wanted} did not arrive within {LISTENS:?}");
            return Outcome::Fail { error };
        }
        let returned = returned
            .into_iter()
            .map(|(rev, key, value)| Value::List(vec![Value::Int(rev), key, value]));
        Outcome::told(Value::List(returned.collect()))
    }
}

/// The place of a step in its system file.
fn section(system: &System, step: &Step) -> String {
    let place = system.operation.iter().find_map(|(name, operation)| {
        let index = operation.steps.iter().position(|it| std::ptr::eq(it, step))?;
        Some(match operation.steps.len() {
            1 => format!("[operation.{name}]"),
            _ => format!("step {} of [operation.{name}]", index + 1),
        })
    });
    place.unwrap_or_else(|| "the request".to_owned())
}

/// The operation's own copy of a capture name, which outlives the response.
fn name_in<'a>(operation: &'a Operation, name: &str) -> &'a str {
    operation
        .steps
        .iter()
        .flat_map(|step| &step.rules)
        .flat_map(|rule| rule.capture.keys())
        .find(|known| *known == name)
        .map_or("", String::as_str)
}

/// The outcome of an operation that got no complete response.
pub(super) fn lost_outcome(may_have_happened: bool, error: String) -> Outcome {
    if may_have_happened {
        Outcome::Info { error }
    } else {
        Outcome::Fail { error }
    }
}
