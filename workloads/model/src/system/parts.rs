//! The `[operation.txn.parts]` table: a system's own format for the parts of a transaction.

use checker::history::Value;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::pointer::Pointer;
use super::template::{Bindings, JsonTemplate, Template};

/// The templates for each part of a transaction, with `{key}` and `{value}`, and the pointer to a read's result.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Parts {
    /// A key that must hold `{value}`.
    pub equals: JsonTemplate,
    /// A key that must not exist.
    pub missing: JsonTemplate,
    /// Reads a key.
    pub get: JsonTemplate,
    /// Sets a key to `{value}`.
    pub set: JsonTemplate,
    /// Appends `{value}` to a key; `None` if the system cannot do that in a transaction.
    pub append: Option<JsonTemplate>,
    /// The pointer to a read's value within its part of the response. It must match nothing if the key is missing.
    pub value: Pointer,
}

impl Parts {
    /// The transaction's `compare` and `then` lists in the system's format.
    pub fn write(&self, transaction: &Json) -> (Json, Json) {
        let list = |name: &str| transaction[name].as_array().into_iter().flatten();
        let fill = |part: &JsonTemplate, step: &Json, value: &str| {
            let text = |name: &str| step[name].as_str().unwrap_or_default().to_owned();
            part.fill(
                &Bindings::new()
                    .text("key", text("key"))
                    .text("value", text(value)),
            )
        };
        let compare = list("compare").map(|step| match step["expected"] {
            Json::Null => fill(&self.missing, step, "expected"),
            _ => fill(&self.equals, step, "expected"),
        });
        let then = list("then").map(|step| {
            let part = match step["op"].as_str() {
                Some("set") => &self.set,
                // Appends are never generated for a system that cannot append.
                Some("append") => self.append.as_ref().unwrap_or(&self.set),
                _ => &self.get,
            };
            fill(part, step, "value")
        });
        (compare.collect(), then.collect())
    }

    /// Converts a response to kvnode's format: a list of parts, each with its `value`.
    pub fn read(&self, response: &Value) -> Value {
        let parts = response.as_list().unwrap_or_default().iter();
        let parts = parts.map(|part| json!({ "value": self.value.find(&part.to_json()) }));
        Value::from(parts.collect::<Json>())
    }

    /// All templates in it.
    pub(super) fn templates(&self) -> Vec<&Template> {
        let parts = [&self.equals, &self.missing, &self.get, &self.set];
        let parts = parts.into_iter().chain(&self.append);
        parts.flat_map(JsonTemplate::templates).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::system::System;

    use super::*;

    #[test]
    fn etcd_takes_and_tells_its_parts_in_its_own_way() {
        let system = System::find("etcd").expect("shipped");
        let parts = system.operation["txn"].parts.as_ref().expect("its own");
        let asked = json!({
            "compare": [{ "key": "a", "expected": null }, { "key": "b", "expected": "1" }],
            "then": [{ "op": "get", "key": "a" }, { "op": "set", "key": "b", "value": "2" }],
        });
        let (compare, then) = parts.write(&asked);
        assert_eq!(
            compare,
            json!([
                { "key": "YQ==", "target": "CREATE", "result": "EQUAL", "create_revision": "0" },
                { "key": "Yg==", "target": "VALUE", "result": "EQUAL", "value": "MQ==" },
            ])
        );
        assert_eq!(
            then,
            json!([
                { "request_range": { "key": "YQ==" } },
                { "request_put": { "key": "Yg==", "value": "Mg==" } },
            ])
        );
        let response = json!([
            { "response_range": { "kvs": [{ "key": "YQ==", "value": "MQ==" }], "count": "1" } },
            { "response_put": { "header": { "revision": "4" } } },
            { "response_range": { "header": { "revision": "4" } } },
        ]);
        assert_eq!(
            parts.read(&Value::from(response)).to_json(),
            json!([{ "value": "1" }, { "value": null }, { "value": null }])
        );
    }
}
