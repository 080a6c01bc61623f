//! The items that a run has shown, whether or not it required them.

use std::collections::{BTreeSet, HashMap};

use checker::history::{History, Operation, Outcome, Value};
use nemesis::{FaultKind, Record, Target};
use ordeal_model::Situation;
use ordeal_model::notation::IS_WRITE;

use crate::analysis::exercise::{is_exercise, setting};
use crate::analysis::operations::{keys, mutates};
use crate::analysis::timeline::{Harm, Injection};
use crate::analysis::{Coverage, Entry, Plan, Timeline};
use crate::verdict::checklist::{ANY_WRITE, Item, Topic};

/// The operations that replace a key's value, so that no later read shows an earlier write.
const OVERWRITES: [&str; 3] = ["set", "cas", "delete"];

pub(super) fn items(
    history: &History,
    coverage: &Coverage,
    timeline: &Timeline<'_>,
    plan: &Plan,
) -> Vec<Item> {
    let mut items = Vec::from_iter(setting(history, "workload").map(|it| Topic::Workload.of(it)));
    for fault in &timeline.faults {
        items.push(Topic::Fault.of(&fault.record.family));
        if fault.removes_nodes() {
            items.extend(roles_hit(fault, plan));
            items.extend(outlasts_timeouts(fault, plan).then(|| Topic::LongFault.item()));
        }
    }
    items.extend(damages(history, plan));
    if plan.fails_over && coverage.situations.contains_key(&Situation::Failover) {
        items.push(Topic::Failover.item());
    }
    if coverage.situations.contains_key(&Situation::SnapshotTransfer) {
        items.push(Topic::SnapshotTransfer.item());
    }
    if !is_exercise(history) {
        items.extend(kept(history, timeline));
    }
    items
}

fn roles_hit(fault: &Injection, plan: &Plan) -> Vec<Item> {
    // A fault of all nodes does not show how the others cope without the role.
    let roles = (plan.roles.iter()).filter(|(_, nodes)| fault.nodes.iter().all(|it| nodes.contains(it)));
    roles.map(|(name, _)| Topic::Role.of(name)).collect()
}

fn outlasts_timeouts(fault: &Injection, plan: &Plan) -> bool {
    let lasted_ms = (fault.record.to_ns).map(|to| to.saturating_sub(fault.record.from_ns) / 1_000_000);
    plan.longest_timeout_ms.is_some() && lasted_ms > plan.longest_timeout_ms
}

/// The system file's own damage that took effect, on whichever nodes.
fn damages(history: &History, plan: &Plan) -> Vec<Item> {
    let untargeted = |fault: &FaultKind| {
        let mut fault = fault.clone();
        fault.target_mut().into_iter().for_each(|it| *it = Target::All);
        fault
    };
    let mut items = Vec::new();
    for event in history
        .nemesis_events()
        .iter()
        .filter(|_| !plan.damages.is_empty())
    {
        if let Entry::Record(Record::Applied(applied)) = Entry::of(event)
            && applied.bit
        {
            let named =
                (plan.damages.iter()).filter(|(_, it)| untargeted(it) == untargeted(&applied.fault.kind));
            items.extend(named.map(|(name, _)| Topic::Fault.of(name)));
        }
    }
    items
}

/// An item for each kind of acknowledged write that was read back after all nodes had failed.
fn kept(history: &History, timeline: &Timeline<'_>) -> Vec<Item> {
    let is_outage = |it: &&Injection| {
        it.nodes.len() == timeline.size && matches!(&*it.record.kind, "kill" | "power-failure")
    };
    let outages = || timeline.faults.iter().filter(is_outage);
    let cuts = outages().filter(|it| it.harm == Harm::PowerFailure);
    let after_cut = read_back(history, &Vec::from_iter(cuts.map(|it| it.record.from_ns)));
    let after_any = read_back(history, &Vec::from_iter(outages().map(|it| it.record.from_ns)));
    let after_kill = after_any
        .difference(&after_cut)
        .map(|it| Topic::KeptAfterKill.of(*it));
    (after_cut.iter().map(|it| Topic::KeptAfterPowerFailure.of(*it)))
        .chain(after_kill)
        .collect()
}

/// The name of a write in the checklist.
pub fn name_of_write(write: Operation<'_>) -> &str {
    match (write.f(), write.input().as_list()) {
        _ if write.said(IS_WRITE).is_some() => ANY_WRITE,
        ("cas", Some([Value::Nil, _])) => "create",
        (f, _) => f,
    }
}

/// The names of the writes that were acknowledged before one of the `outages`, and whose effect a read after it had to
/// show. `outages` are times in nanoseconds, in ascending order.
fn read_back<'a>(history: &'a History, outages: &[u64]) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    if outages.is_empty() {
        return names;
    }
    let is_before_outage = |write: Operation<'_>, read: Operation<'_>| {
        let acknowledged = write.completed_at().map_or(u64::MAX, |it| it.0);
        let next = outages.get(outages.partition_point(|at| *at < acknowledged));
        next.is_some_and(|at| *at < read.invoked_at().0)
    };
    // Without reads, as when ids are generated, later writes show what the store has kept.
    let has_reads = history.operations().any(|it| !mutates(it));
    // The last overwrite of each key, if it was acknowledged, and the first acknowledged write of each other kind.
    let mut latest = HashMap::<Value, Operation<'a>>::new();
    let mut lasting = HashMap::<&str, Operation<'a>>::new();
    for operation in history.operations() {
        let is_ok = operation.outcome() == Outcome::Ok;
        let is_write = mutates(operation);
        if is_ok && (!is_write || !has_reads || matches!(operation.f(), "txn" | "dequeue")) {
            let overwrites = keys(operation).into_iter().filter_map(|key| latest.get(&key));
            let writes = overwrites.chain(lasting.values());
            names.extend(
                writes
                    .filter(|it| is_before_outage(**it, operation))
                    .map(|it| name_of_write(*it)),
            );
        }
        let overwrites = OVERWRITES.contains(&operation.f()) && operation.said(IS_WRITE).is_none();
        match operation.outcome() {
            _ if !is_write => {}
            Outcome::Ok if overwrites => drop(latest.insert(operation.key().unwrap_or_default(), operation)),
            Outcome::Ok => drop(lasting.entry(name_of_write(operation)).or_insert(operation)),
            Outcome::Info if overwrites => drop(latest.remove(&operation.key().unwrap_or_default())),
            Outcome::Info | Outcome::Fail => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::Conduct;
    use crate::analysis::made_up::Run;

    fn kept_in(run: &mut Run) -> Vec<Item> {
        let history = run.history();
        kept(&history, &Timeline::of(&history, &Conduct::of(&history)))
    }

    #[test]
    fn write_is_read_back_only_if_an_outage_and_no_other_write_comes_before_the_read() {
        let run = |kind: &str, nodes: &[&str], overwritten_at: i64, read_at: i64| {
            let mut run = Run::new("kv", 2);
            run.write(10, "n1", "delete", "k", serde_json::Value::Null);
            run.stop(kind, nodes, (100, 200));
            run.set(overwritten_at, "n1", "k", 1).get(read_at, "n1", "k", 1);
            kept_in(&mut run)
        };
        let both = ["n1", "n2"];
        assert_eq!(
            run("power-failure", &both, 400, 300),
            [Topic::KeptAfterPowerFailure.of("delete")]
        );
        assert_eq!(run("kill", &both, 400, 300), [Topic::KeptAfterKill.of("delete")]);
        assert_eq!(run("kill", &both, 50, 300), [Topic::KeptAfterKill.of("set")]);
        assert_eq!(run("power-failure", &both, 250, 300), []);
        assert_eq!(run("power-failure", &both, 400, 50), []);
        assert_eq!(run("power-failure", &["n1"], 400, 300), []);
        assert_eq!(run("pause", &both, 400, 300), []);
    }
}
