//! The doctor's trial of the workloads that use a system's own operations, such as a broker's or a user's.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use checker::history::Nanos;

use super::{Finding, shown};
use crate::client::Client;
use crate::config::unsupported_by;
use crate::generator::{Context, Next};
use crate::system::{ErrorCode, Outcome, SystemSpec, is_elsewhere};
use crate::workload::{self, LoadOptions, OwnWorkload, Say, Workload};

/// How many operations of each workload are sent.
const OPERATIONS: usize = 40;

/// Sends the first operations of each such workload, one at a time. Every function must succeed at least once.
pub(super) async fn examine(system: &SystemSpec, client: &Client, nodes: &[SocketAddr]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let is_tried = |it: &&Workload| it.is_verbatim(system) && unsupported_by(it, system).is_none();
    for workload in workload::of(system).filter(is_tried) {
        let own = match OwnWorkload::examine(workload, system, 0) {
            Ok(own) => own,
            Err(error) => {
                findings.push(Finding::new("workload", nemesis::out::chain(&error)));
                continue;
            }
        };
        for (f, outcome) in best_outcomes(workload, own, system, client, nodes).await {
            let is_ok = is_success(f, &outcome);
            let what = format!("{}: {f}", workload.name);
            nemesis::say!(
                "  {} {what:<44} {}",
                if is_ok { "✓" } else { "!" },
                shown(&outcome)
            );
            let message = format!(
                "{what} never succeeded; the last outcome was `{}`",
                shown(&outcome)
            );
            findings.extend((!is_ok).then(|| Finding::new(f, message)));
        }
    }
    findings
}

fn is_success(f: &str, outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Ok { .. } | Outcome::Mismatch { .. })
        || matches!(outcome, Outcome::Info { error } if crate::system::is_unconfirmed_ack(f, error))
}

/// For each function, its first success or else its last outcome.
async fn best_outcomes(
    workload: &Workload,
    own: Option<std::sync::Arc<OwnWorkload>>,
    system: &SystemSpec,
    client: &Client,
    nodes: &[SocketAddr],
) -> BTreeMap<&'static str, Outcome> {
    let client = client.clone().verbatim(own.as_ref().map(|own| own.reads.clone()));
    let mut load = match own {
        Some(own) => own.load(0),
        None => workload.load_for(system, &LoadOptions::for_system(system, 0, 1, u32::MAX)),
    };
    let (mut best, mut node) = (BTreeMap::new(), 0);
    for _ in 0..OPERATIONS {
        let context = Context {
            now: Nanos(0),
            worker: 0,
            node,
        };
        let Next::Invoke { mut invocation, .. } = load.next(context) else {
            break;
        };
        let mut answers = Vec::new();
        let original = invocation.clone();
        // Keeps the workloads from sharing keys.
        if !workload.is_own() {
            invocation
                .key
                .insert_str(0, &format!("doctor-{}-", workload.name));
        }
        let outcome = loop {
            match workload.say(system, &invocation, &answers) {
                Say::Ask(request) => answers.push(client.invoke(system, nodes[node], &request).await),
                Say::Over(outcome) => break outcome,
            }
        };
        load.update(context, &original, &outcome);
        match &outcome {
            Outcome::Fail { error } if ErrorCode::of(error) == Some(ErrorCode::InVain) => continue,
            Outcome::Fail { error } if is_elsewhere(error) => node = (node + 1) % nodes.len(),
            _ => {}
        }
        if !best
            .get(invocation.f)
            .is_some_and(|best| is_success(invocation.f, best))
        {
            best.insert(invocation.f, outcome);
        }
    }
    best
}
