//! The doctor's trial of the workloads that a client program runs as interactive transactions.

use std::net::SocketAddr;

use ordeal_cluster::Client;
use ordeal_model::{Invocation, Outcome, Say, System, Workload};
use serde_json::{Value as Json, json};

use super::{Complaint, row, shown};

/// Operations of `workload` on a fresh system, each with the value that it must return.
fn script(workload: &Workload, system: &System) -> Vec<(&'static str, Json, Option<Json>)> {
    let (write, key, absent, present) = match workload.name {
        "list-append" => ("append", "k1", json!([]), json!([7])),
        "scan" => {
            let steps = |found: Json, existed: Json| json!([["w", 17, 7], ["scan", {"from": 16, "to": 32}, found], ["delete", 17, existed]]);
            return vec![(
                "txn",
                steps(Json::Null, Json::Null),
                Some(steps(json!([[17, 7]]), json!(true))),
            )];
        }
        "rw-register" => ("w", "k2", Json::Null, json!(7)),
        _ => {
            let Some(open) = workload.preparation(system) else {
                return Vec::new();
            };
            let mut balances = open.value.to_json();
            let each = balances["0"].as_i64().unwrap_or_default();
            (balances["0"], balances["1"]) = (json!(each - 1), json!(each + 1));
            return vec![
                (open.f, open.value.to_json(), None),
                ("transfer", json!({"from": 0, "to": 1, "amount": 1}), None),
                ("read", Json::Null, Some(balances)),
            ];
        }
    };
    let (read, write) = (|value: Json| json!(["r", key, value]), json!([write, key, 7]));
    vec![
        (
            "txn",
            json!([read(Json::Null), write]),
            Some(json!([read(absent), write])),
        ),
        ("txn", json!([read(Json::Null)]), Some(json!([read(present)]))),
    ]
}

/// Runs a few transactions of each such workload, one at a time, so that none may abort.
pub(super) async fn examine(system: &System, client: &Client, node: SocketAddr) -> Vec<Complaint> {
    let mut findings = Vec::new();
    for workload in ordeal_model::all_workloads().filter(|workload| workload.is_interactive(system)) {
        for (f, value, expected) in script(workload, system) {
            let (invocation, mut answers) = (Invocation::new(f, "", value.into()), Vec::new());
            let outcome = loop {
                match workload.say(system, &invocation, &answers) {
                    Say::Ask(request) => answers.push(client.invoke(system, node, &request).await),
                    Say::Over(outcome) => break outcome,
                }
            };
            let expected = expected.map_or(Outcome::DONE, |value| Outcome::told(value.into()));
            let mark = if outcome == expected { "✓" } else { "!" };
            row(mark, &format!("{}: {f}", workload.name), shown(&outcome));
            if outcome != expected {
                let (value, found, expected) = (&invocation.value, shown(&outcome), shown(&expected));
                let message = format!(
                    "{}: {f} {value} returned `{found}` instead of `{expected}`",
                    workload.name
                );
                findings.push(Complaint::new("client", message));
                break;
            }
        }
    }
    findings
}
