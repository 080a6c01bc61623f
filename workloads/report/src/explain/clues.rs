//! Facts about a failure that are reported without claiming that they caused it.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome, Value};
use ordeal_judge::{Conduct, FaultRecord, Harm, LAST_CALLS, Timeline, describe, mutates};

/// How long a node may take to apply a write after its client has hung up, in nanoseconds.
const LATE_EFFECT_NS: u64 = 500_000_000;

/// Describes a write that `hang-up` may have cut short, if the last operation of the `proof` saw the beginning of its
/// value. That beginning can equal the value of another write by chance, and the checker then blames the other write.
pub(super) fn truncation(
    history: &History,
    timeline: &Timeline<'_>,
    proof: &[Operation<'_>],
) -> Option<String> {
    let text = |value: Value| {
        value
            .as_str()
            .map(str::to_owned)
            .or(value.as_int().map(|it| it.to_string()))
    };
    let argument = |cas: Operation<'_>, index: usize| cas.input().as_list()?.get(index).cloned();
    let definite = proof.iter().filter(|it| it.outcome() != Outcome::Info);
    let read = *definite.max_by_key(|it| it.completed_at())?;
    let seen = text(match (read.f(), read.outcome()) {
        ("get" | "read", _) => read.output(),
        ("cas", Outcome::Ok) => argument(read, 0)?,
        _ => read.current()?,
    })?;
    let writes =
        Vec::from_iter(history.operations().filter(|it| {
            it.key() == read.key() && mutates(*it) && Some(it.invoked_at()) < read.completed_at()
        }));
    let overwritten_at = (writes.iter())
        .rfind(|it| it.outcome() == Outcome::Ok && it.completed_at() < Some(read.invoked_at()))
        .map(|it| it.invoked_at());
    let write = writes.iter().rfind(|write| {
        let (from, to) = (
            write.invoked_at(),
            write.completed_at().unwrap_or(Nanos(u64::MAX)),
        );
        let value = text(argument(**write, 1).unwrap_or_else(|| write.input()));
        write.outcome() == Outcome::Info
            && value.is_some_and(|it| it != seen && it.starts_with(&seen))
            && overwritten_at < Some(Nanos(to.0.saturating_add(LATE_EFFECT_NS)))
            && (timeline.faults.iter())
                .any(|it| it.record.plain_family() == "hang-up" && it.overlaps(from, to))
    })?;
    Some(format!(
        "{} saw {seen:?}, which is the beginning of the value of {}. That write got no response during `hang-up`",
        describe(read),
        describe(*write),
    ))
}

/// Returns one sentence for each node that served one of `operations`, which describes that node's last restart,
/// however long ago it was. Ignores restarts after `until`, which defaults to the last successful completion among
/// `operations`.
pub(super) fn restarts(
    history: &History,
    timeline: &Timeline<'_>,
    operations: &[Operation<'_>],
    until: Option<Nanos>,
) -> Vec<String> {
    let succeeded = || {
        operations
            .iter()
            .copied()
            .filter(|it| it.outcome() == Outcome::Ok)
    };
    let until = until.or(succeeded().filter_map(Operation::completed_at).max());
    let of_node = |node: &String| {
        let own = Vec::from_iter(succeeded().filter(|it| it.node() == Some(node.as_str())));
        let stops = || {
            (timeline.faults.iter())
                .filter(|it| it.restarts(node))
                .map(|it| &it.record)
        };
        // If the node served the last operation, a stop that began during that operation had not taken effect yet.
        let last = own.iter().find(|it| it.completed_at() == until);
        let limit = last.map(|it| it.invoked_at()).or(until);
        let stop = stops().rfind(|it| !own.is_empty() && Some(Nanos(it.from_ns)) <= limit)?;
        let (name, at) = (stop.plain_family(), Nanos(stop.from_ns));
        let next = own
            .iter()
            .filter(|it| it.invoked_at() >= at)
            .min_by_key(|it| it.invoked_at());
        let is_over = stop.to_ns.is_some_and(|end| Some(Nanos(end)) <= until);
        let restart = match next {
            Some(&next) if is_first_of_its_kind(history, next, stop.to_ns.map_or(at, Nanos)) => {
                let kind = if mutates(next) { "write" } else { "read" };
                format!(
                    "{} was {node}'s first {kind} after its {name} at {at}",
                    describe(next)
                )
            }
            None if !is_over => format!("{node}'s {name} at {at} was still active"),
            _ if stops().any(|it| it.from_ns > stop.from_ns) => {
                format!(
                    "{node} last restarted after its {name} at {at}, apart from restarts after the failure"
                )
            }
            _ => format!("{node} last restarted after its {name} at {at}"),
        };
        Some(restart + &last_calls(history, node, at).unwrap_or_default())
    };
    history.header().nodes.iter().filter_map(of_node).collect()
}

/// A clause with the last file calls of `node` before the fault that began at `at` killed it.
fn last_calls(history: &History, node: &str, at: Nanos) -> Option<String> {
    let mut events =
        (history.nemesis_events().iter().filter(|it| it.time >= at)).map(|it| it.value.to_json());
    let kill = events.find(|it| it["effect"]["processes"].get(node).is_some())?;
    let calls = Vec::from_iter(
        kill[LAST_CALLS][node]
            .as_array()?
            .iter()
            .filter_map(|it| it.as_str()),
    );
    (!calls.is_empty()).then(|| format!("; its last file calls before that were {}", calls.join(", then ")))
}

/// Whether `operation` was the first successful operation of its kind (read or write) that was invoked at its node from
/// the time `since` on.
fn is_first_of_its_kind(history: &History, operation: Operation<'_>, since: Nanos) -> bool {
    !history.operations().any(|it| {
        (since..operation.invoked_at()).contains(&it.invoked_at())
            && (it.node(), it.outcome()) == (operation.node(), Outcome::Ok)
            && mutates(it) == mutates(operation)
    })
}

/// Returns the faults whose effects may have lasted until the failure between `from` and `to`: operator actions,
/// membership changes and file damage since `nodes` were last known to be healthy, and version changes at any time. An
/// empty `nodes` means all nodes.
///
/// A running node can serve requests despite damaged files, so only a successful start shows that it is healthy. The
/// search therefore goes back to each node's last restart after which it served requests. For each fault family, only
/// the last fault on `nodes` and the last fault on other nodes are returned.
pub(super) fn lasting_faults(
    history: &History,
    conduct: &Conduct,
    timeline: &Timeline<'_>,
    nodes: &BTreeSet<String>,
    (from, to): (Nanos, Nanos),
) -> Vec<FaultRecord> {
    let is_involved = |node: &String| nodes.is_empty() || nodes.contains(node);
    let healthy_at = |node: &String| {
        let own = (history.operations())
            .filter(|it| it.node() == Some(node.as_str()) && it.outcome() == Outcome::Ok);
        let served = own.filter(|it| it.completed_at() <= Some(from)).last()?;
        Some(timeline.last_stop(node, served.invoked_at())?.record.from_ns)
    };
    let involved = history.header().nodes.iter().filter(|it| is_involved(it));
    let since = involved.map(healthy_at).min().flatten().unwrap_or(0);
    let mut seen = BTreeSet::new();
    let is_listed = |fault: &&FaultRecord| {
        // An operator action that failed has no entry in `timeline.faults`, so `injection` is `None`. The action is
        // still listed, because it may have done part of its work.
        let injection = timeline.faults.iter().find(|it| it.record == **fault);
        let is_own = injection.is_none_or(|it| it.nodes.is_empty() || it.nodes.iter().any(is_involved));
        let lasts = matches!(&*fault.kind, "action" | "membership")
            || is_own && injection.is_some_and(|it| it.harm == Harm::Damage);
        // An upgrade or a downgrade is always listed, because the node keeps its new version, and the files that the
        // old version wrote, through any number of restarts.
        let is_permanent = matches!(&*fault.kind, "upgrade" | "downgrade");
        (is_permanent || lasts && fault.to_ns.is_none_or(|end| end >= since))
            && fault.applied
            && fault.from_ns <= to.0
            && seen.insert((fault.family.clone(), is_own))
    };
    let mut faults = Vec::from_iter(conduct.faults.iter().rev().filter(is_listed).cloned());
    faults.reverse();
    faults
}
