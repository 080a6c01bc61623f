//! The values of the placeholders in an operation's requests.

use std::sync::atomic::{AtomicU64, Ordering};

use checker::history::Value;
use ordeal_model::{Bindings, Invocation, Operation, System, VERBATIM};
use serde_json::Value as Json;

/// The binding with the number of a watch's stream. No param of a system file can have this name.
pub(super) const STREAM: &str = "{stream}";

pub(super) fn bind_params(system: &System) -> Bindings<'_> {
    Bindings::of(&system.params)
}

pub(super) fn bind<'a>(
    system: &'a System,
    operation: &Operation,
    invocation: &'a Invocation,
) -> Bindings<'a> {
    let encoding = system.values.encode;
    // `{request}` is the id by which the store recognises a retry. A header that uses it is needed only for operations
    // that are repeated, but anywhere else it is sent with every operation. In that case each operation needs a unique
    // id, or the store would treat it as a retry of an earlier one.
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    let name = match &invocation.repeat {
        Some(repeat) => repeat.name.clone(),
        None if operation.has_id_header() || !operation.names("request") => String::new(),
        None => format!("{}-{}", invocation.key, NEXT_ID.fetch_add(1, Ordering::Relaxed)),
    };
    let bindings = bind_params(system)
        .text("key", invocation.key.as_str())
        .text("request", name);
    match &invocation.value {
        Value::List(pair) if invocation.f == "cas" && pair.len() == 2 => bindings
            .value("old", &pair[0], encoding)
            .value("new", &pair[1], encoding)
            .value("value", &pair[1], encoding),
        Value::Map(asked) if invocation.f == "watch" => bind_watch(bindings, asked),
        Value::Map(range) if invocation.f == "scan" => range
            .iter()
            .fold(bindings.json(VERBATIM, Json::Null), |bound, (name, value)| {
                bound.json(name.as_str().unwrap_or_default(), value.to_json())
            }),
        value if invocation.f == "txn" => {
            let asked = value.to_json();
            let (compare, then) = match &operation.parts {
                Some(parts) => parts.write(&asked),
                None => (asked["compare"].clone(), asked["then"].clone()),
            };
            let bindings = bindings.json("compare", compare).json("then", then);
            bindings.json("value", asked)
        }
        value => bindings.value("value", value, encoding),
    }
}

/// Binds the placeholders of a watch, which asks for the changes to the keys that begin with `prefix`, after revision
/// `from` and up to `to`.
fn bind_watch<'a>(bindings: Bindings<'a>, asked: &'a [(Value, Value)]) -> Bindings<'a> {
    asked.iter().fold(bindings, |bindings, (name, asked)| {
        match (name.as_str().unwrap_or_default(), asked) {
            ("from", Value::Int(from)) => bindings
                .json("from", Json::from(*from))
                .json("next", Json::from(from + 1)),
            ("to", Value::Int(to)) => bindings.json("to", Json::from(*to)),
            ("stream", Value::Int(number)) => bindings.json(STREAM, Json::from(*number)),
            ("prefix", Value::Str(prefix)) => {
                // `after` is the first string after all keys with the prefix. Incrementing the last character always
                // works, because workload keys are ASCII.
                let mut after = prefix.to_string();
                let last = after.pop().and_then(|last| char::from_u32(u32::from(last) + 1));
                after.extend(last);
                bindings.text("prefix", prefix.to_string()).text("after", after)
            }
            _ => bindings,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_id_in_a_path_differs_for_each_operation() {
        let text = r#"
            name = "ids"
            ready.path = "/"
            node = { command = ["true"], port = 8000 }
            operation.get = { path = "/{key}", rules = [{ outcome = "ok", status = "200", value = "" }] }
            operation.set = { path = "/{key}/{value}/{request}", rules = [{ outcome = "ok", status = "200" }] }
        "#;
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("written");
        let system = System::open(file.path()).expect("a system");
        let (set, invocation) = (
            &system.operation["set"],
            Invocation::new("set", "k", Value::Int(1)),
        );
        let call = || {
            format!(
                "{:?}",
                set.steps[0].call.fill(&bind(&system, set, &invocation), false)
            )
        };
        assert_ne!(call(), call());
    }
}
