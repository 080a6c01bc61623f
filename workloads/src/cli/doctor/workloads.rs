//! The doctor's trial of the workloads that use a system's own operations, such as a broker's or a user's.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use checker::history::Nanos;
use ordeal_cluster::Client;
use ordeal_model::{
    AnyWorkload, Context, ErrorCode, Load, LoadOptions, Member, Next, Outcome, OwnWorkload, Say, System,
    is_elsewhere,
};
use ordeal_runner::unsupported_by;

use super::rule::RuleTrial;
use super::{Complaint, mark, row, shown};

/// How many operations of each workload are sent.
const OPERATIONS: usize = 40;

/// Sends the first operations of each such workload, one at a time. Every function must succeed at least once, and a
/// user's rule must accept the history, which is written to `folder`.
pub(super) async fn examine(
    system: &System,
    client: &Client,
    nodes: &[&Member],
    folder: &Path,
) -> Result<Vec<Complaint>> {
    let (mut findings, mut is_fresh) = (Vec::new(), true);
    let is_tried = |it: &AnyWorkload| it.is_verbatim(system) && unsupported_by(*it, system).is_none();
    for workload in AnyWorkload::all_of(system).filter(is_tried) {
        let own = match OwnWorkload::examine(workload, system, 0) {
            Ok(own) => own,
            Err(error) => {
                findings.push(Complaint::new("workload", nemesis::os::out::chain(&error)));
                continue;
            }
        };
        let client = client.clone().verbatim(own.as_ref().map(|own| own.reads.clone()));
        let mut load = match (&own, workload.built_in()) {
            (Some(own), _) => own.load(0),
            (None, Some(it)) => it.load_for(system, &LoadOptions::for_system(system, 0, 1, u32::MAX)),
            (None, None) => continue,
        };
        let trial = |own: Arc<OwnWorkload>| RuleTrial::new(workload.name(), own, folder);
        let mut trial = own.map(trial).transpose()?;
        let (best, node) = best_outcomes(workload, &mut *load, trial.as_mut(), system, &client, nodes).await;
        for (f, outcome) in best {
            let is_ok = is_success(f, &outcome);
            let what = format!("{}: {f}", workload.name());
            row(mark(is_ok), &what, shown(&outcome));
            let message = format!(
                "{what} never succeeded; the last outcome was `{}`",
                shown(&outcome)
            );
            findings.extend((!is_ok).then(|| Complaint::new(f, message)));
        }
        if let Some(trial) = trial {
            let reads = load.final_reads(0);
            findings.extend(trial.finish(&reads, is_fresh, system, &client, node).await);
            is_fresh = false;
        }
    }
    Ok(findings)
}

fn is_success(f: &str, outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Ok { .. } | Outcome::Mismatch { .. })
        || matches!(outcome, Outcome::Info { error } if ordeal_model::is_unconfirmed_ack(f, error))
}

/// For each function, its first success or else its last outcome. Also returns the node that was used last.
async fn best_outcomes<'a>(
    workload: AnyWorkload,
    load: &mut dyn Load,
    mut trial: Option<&mut RuleTrial>,
    system: &System,
    client: &Client,
    nodes: &[&'a Member],
) -> (BTreeMap<&'static str, Outcome>, &'a Member) {
    let (mut best, mut node) = (BTreeMap::new(), 0);
    for _ in 0..OPERATIONS {
        let context = Context {
            now: Nanos(0),
            worker: 0,
            node,
            wanted: None,
        };
        let Next::Invoke { mut invocation, .. } = load.next(context) else {
            break;
        };
        let mut answers = Vec::new();
        let original = invocation.clone();
        // Keeps the workloads from sharing keys.
        if workload.built_in().is_some() {
            invocation
                .key
                .insert_str(0, &format!("doctor-{}-", workload.name()));
        }
        let outcome = loop {
            match workload.say(system, &invocation, &answers) {
                Say::Ask(request) => answers.push(match &mut trial {
                    Some(trial) => trial.invoke(system, client, nodes[node], &request).await,
                    None => client.invoke(system, nodes[node].client, &request).await,
                }),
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
    (best, nodes[node])
}
