//! The `scan` workload: small groups of keys are written, deleted and scanned.

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use super::scalar;
use super::{Load, LoadOptions, READING_TXN, Say, WRITING_TXN, Workload, plainly};
use crate::generator::{Context, Generator, Invocation, Next, Unused, Window, at_once};
use crate::system::{Outcome, System};

pub(super) static SCAN: Workload = Workload {
    name: "scan",
    about: "keys are written and deleted while prefixes and ranges are scanned; in SQL, inside transactions",
    model: "scan",
    needs: &["scan", "set", "delete"],
    load: |options| Box::new(Groups::new(options, None)),
    speak,
};

/// The operation of a client program that runs transactions with scans.
pub(super) const SCAN_TXN: &str = "scan-txn";
/// The error of a scan that returned no entry, and said that there are more.
pub(super) const EMPTY_PAGE: &str = "the page is empty, but the range continues";
const SHARES: [(&str, f64); 3] = [("scan", 0.4), ("set", 0.4), ("delete", 0.2)];
/// The keys of a group, one for each digit.
const KEYS: u32 = 10;
/// In transactions, a group is this many consecutive integers, and is used this many times.
const BLOCK: u32 = 16;

pub(super) struct Groups {
    rng: ChaCha12Rng,
    window: Window<()>,
    life: u32,
    is_interactive: bool,
    /// Whether a scan can have a lower bound, an upper bound and a limit.
    takes: [bool; 3],
}

impl Groups {
    pub(super) fn new(options: &LoadOptions, system: Option<&System>) -> Self {
        let is_interactive = system.is_some_and(|system| SCAN.is_interactive(system));
        let names = |name| {
            system
                .and_then(|it| it.operation.get("scan"))
                .is_some_and(|scan| scan.names(name))
        };
        // A client program has no placeholders, and gets every field.
        let takes_all = !["prefix", "from", "after"].into_iter().any(names);
        let (groups, life) = match is_interactive {
            true => (options.keys, BLOCK),
            false => (options.keys.div_ceil(KEYS as usize), options.operations_per_key),
        };
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            window: Window::new(groups, options.choice, || ((), life)),
            life,
            is_interactive,
            takes: [names("from") || names("after"), names("to"), names("limit")].map(|it| it || takes_all),
        }
    }

    fn draw(&mut self, wanted: Option<&'static str>) -> Invocation {
        let (rng, life) = (&mut self.rng, self.life);
        let place = self.window.draw(rng);
        let (group, (), writes) = self.window.take_numbered(place, || ((), life));
        if self.is_interactive {
            return transaction(rng, group, writes);
        }
        let (digit, key) = (rng.random_range(0..KEYS), |digit: u32| format!("{group}x{digit}"));
        match wanted.unwrap_or(SHARES[rng.random_range(0..5_usize) / 2].0) {
            "set" => {
                *writes += 1;
                Invocation::new("set", key(digit), Value::Int(*writes))
            }
            "delete" => Invocation::new("delete", key(digit), Value::Nil),
            _ => {
                let mut range = json!({ "prefix": format!("{group}x") });
                let fields = [
                    ("from", json!(key(digit / 2))),
                    ("to", json!(key(rng.random_range(KEYS / 2..KEYS)))),
                    ("limit", json!(rng.random_range(1..KEYS / 2))),
                ];
                for ((name, value), is_taken) in fields.into_iter().zip(self.takes) {
                    if is_taken && rng.random_bool(0.25) {
                        range[name] = value;
                    }
                }
                Invocation::new("scan", "", range.into())
            }
        }
    }
}

/// The first key of a group of integers, and the step that scans the group.
fn block(group: &str) -> (u32, Json) {
    let first = BLOCK * group[1..].parse::<u32>().expect("a window numbers its keys");
    (
        first,
        json!(["scan", { "from": first, "to": first + BLOCK }, null]),
    )
}

/// No key is written twice, because SQL sees no conflict between an insert and a row that was deleted meanwhile. A
/// delete is its transaction's only write, so that one which found nothing and timed out is like one that never ran.
fn transaction(rng: &mut ChaCha12Rng, group: &str, writes: &mut i64) -> Invocation {
    let (first, mut scan) = block(group);
    if rng.random_bool(0.2) {
        scan[1]["limit"] = rng.random_range(1..4_u32).into();
    }
    // An odd stride visits every key once, and not in ascending order.
    let key = |number: u32| first + number * 7 % BLOCK;
    let mut steps = vec![scan.clone()];
    match rng.random_range(0..4_u32) {
        0 => {}
        1 => steps.push(json!(["delete", key(rng.random_range(0..=*writes as u32)), null])),
        _ => {
            steps.push(json!(["w", key(*writes as u32), *writes]));
            *writes += 1;
        }
    }
    steps.extend(rng.random_bool(0.5).then_some(scan));
    Invocation::new("txn", "", Json::from(steps).into())
}

impl Generator for Groups {
    fn next(&mut self, context: Context) -> Next {
        at_once(context, self.draw(context.wanted))
    }
}

impl Load for Groups {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        let number = self.window.reserve(wanted)?;
        Some(if self.is_interactive {
            number * i64::from(BLOCK)
        } else {
            number
        })
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        let read = |group: String| match self.is_interactive {
            true => Invocation::new("txn", "", json!([block(&group).1]).into()),
            false => Invocation::new("scan", "", json!({ "prefix": format!("{group}x") }).into()),
        };
        self.window.used().into_iter().map(read).collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        if self.is_interactive {
            vec![("txn", 0.4)]
        } else {
            SHARES.to_vec()
        }
    }

    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        let parts = [("txn", WRITING_TXN, 0.4), ("txn", READING_TXN, 0.25)];
        parts.into_iter().filter(|_| self.is_interactive).collect()
    }
}

pub(super) fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    match (invocation.f, plainly(invocation, answers)) {
        ("scan", Say::Ask(_)) => Say::Ask(scan_request(&invocation.value)),
        ("txn", Say::Ask(asked)) => Say::Ask(Invocation { f: SCAN_TXN, ..asked }),
        (f, Say::Over(Outcome::Ok { value, rev })) => {
            // A delete's rule with `missing` says that the key did not exist.
            let response = match value {
                Some(Value::Nil) if f == "delete" => Value::Bool(false),
                value => value.unwrap_or_default(),
            };
            Say::Over(match result(f, &invocation.value, &response) {
                // An empty page that reports more entries tells the checker nothing, so it must not count as a
                // successful read.
                Some(page) if page.to_json() == json!({"entries": [], "more": true}) => {
                    Outcome::fail(EMPTY_PAGE)
                }
                None => Outcome::info(format!(
                    "`{f}` cannot return {response}; check what its rule or client program extracts"
                )),
                value => Outcome::Ok { value, rev },
            })
        }
        (_, said) => said,
    }
}

/// A scan with every field that a system may need.
pub fn scan_request(range: &Value) -> Invocation {
    let range = range.to_json();
    let prefix = range["prefix"].as_str().unwrap_or_default();
    let from = range["from"].as_str().unwrap_or(prefix);
    let before = from[prefix.len()..]
        .parse::<u32>()
        .ok()
        .and_then(|digit| digit.checked_sub(1));
    let after = before.map_or_else(|| prefix.to_owned(), |digit| format!("{prefix}{digit}"));
    let to = range["to"]
        .as_str()
        .map_or_else(|| format!("{prefix}z"), str::to_owned);
    let limit = range["limit"].as_u64().unwrap_or(100);
    let range = json!({ "prefix": prefix, "from": from, "after": after, "to": to, "limit": limit });
    Invocation::new("scan", "", range.into())
}

/// What the history records for a response, unless it is malformed.
fn result(f: &str, input: &Value, response: &Value) -> Option<Value> {
    let entry = |entry: &Value| match (entry, entry.as_list()) {
        (_, Some([key, value])) => Some(Value::List(vec![key.clone(), scalar(value)])),
        (Value::Str(_) | Value::Int(_), _) => Some(entry.clone()),
        _ => None,
    };
    let step = |(sent, returned): (&Value, &Value)| match (sent.as_list()?, returned.as_list()?) {
        ([f, key, input], [same, _, response]) if f == same => Some(Value::List(vec![
            f.clone(),
            key.clone(),
            result(f.as_str()?, input, response)?,
        ])),
        _ => None,
    };
    match (f, scalar(response)) {
        ("scan", Value::Nil) => Some(Value::List(Vec::new())),
        ("scan", Value::List(entries)) => entries.iter().map(entry).collect::<Option<_>>().map(Value::List),
        ("scan", page @ Value::Map(_)) => {
            let page = page.to_json();
            let entries = result(
                f,
                input,
                &page.get("entries").filter(|it| !it.is_object())?.clone().into(),
            )?;
            Some(match page["more"].as_bool()? {
                true => Value::map([("entries".into(), entries), ("more".into(), true.into())]),
                false => entries,
            })
        }
        ("delete", existed @ (Value::Nil | Value::Bool(_) | Value::Int(0 | 1))) => Some(existed),
        ("txn", Value::List(steps)) if steps.len() == input.as_list()?.len() => input
            .as_list()?
            .iter()
            .zip(&steps)
            .map(step)
            .collect::<Option<_>>()
            .map(Value::List),
        ("set" | "w", _) => Some(input.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scans_use_only_the_bounds_that_a_system_sends() {
        for (name, expected) in [("etcd", [true; 3]), ("kvnode", [true, false, true])] {
            let system = System::find(name).expect("shipped");
            let mut load = Groups::new(&LoadOptions::for_system(&system, 1, 10, 400), Some(&system));
            let ranges = Vec::from_iter((0..100).map(|_| load.draw(Some("scan")).value.to_json()));
            assert_eq!(
                ["from", "to", "limit"].map(|field| ranges.iter().any(|it| it.get(field).is_some())),
                expected
            );
        }
        let sent = scan_request(&json!({"prefix": "k1x", "from": "k1x3"}).into());
        assert_eq!(
            sent.value.to_json(),
            json!({"prefix": "k1x", "from": "k1x3", "after": "k1x2", "to": "k1xz", "limit": 100})
        );
    }

    #[test]
    fn short_page_is_recorded_unless_it_is_empty() {
        let scan = Invocation::new("scan", "", json!({"prefix": "k"}).into());
        let recorded = |page: Json| match speak(&scan, &[Outcome::told(page.into())]) {
            Say::Over(Outcome::Ok { value, .. }) => value.map(|it| it.to_json()),
            _ => None,
        };
        assert_eq!(
            recorded(json!({"entries": [["k1", "7"]], "more": true})),
            Some(json!({"entries": [["k1", 7]], "more": true}))
        );
        assert_eq!(
            recorded(json!({"entries": ["k1"], "more": false})),
            Some(json!(["k1"]))
        );
        assert_eq!(recorded(json!({"entries": null, "more": true})), None);
    }

    #[test]
    fn malformed_response_is_no_result() {
        let steps = json!([["scan", {"from": 0}, null], ["delete", 3, null]]).into();
        let recorded = |response: Json| result("txn", &steps, &response.into()).map(|it| it.to_json());
        assert_eq!(
            recorded(json!([["scan", {}, [[3, "1"]]], ["delete", 3, true]])),
            Some(json!([["scan", {"from": 0}, [[3, 1]]], ["delete", 3, true]]))
        );
        assert_eq!(recorded(json!([["scan", {}, []]])), None);
        assert_eq!(
            recorded(json!([["scan", {}, "<html>"], ["delete", 3, true]])),
            None
        );
        assert_eq!(recorded(json!([["scan", {}, []], ["delete", 3, "OK"]])), None);
    }
}
