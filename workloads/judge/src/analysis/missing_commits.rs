//! Finds acknowledged commits that every node lacks, under a consistency model that allows stale reads.
//!
//! A model such as `serializable` may order a read before commits that ended long ago. The checker therefore accepts
//! some histories in which commits were lost. The history cannot tell such a loss from reads that lag, so the run is
//! inconclusive rather than invalid.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos, Operation, Outcome, Value};
use checker::transactions::ConsistencyModel::SnapshotIsolation;

use super::balances::read_without_transfers;
use super::consistency::Consistency;
use super::summary::Conduct;
use super::summary::final_reads_start;
use super::versions::{Key, Read, keys};

/// Why the run is inconclusive, if acknowledged commits are missing. All final reads must have succeeded.
pub fn missing_commits(history: &History, conduct: &Conduct) -> Option<String> {
    let consistency = Consistency::of(history.header())
        .ok()
        .filter(|it| it.allows_stale_final_reads())?;
    let load_end = final_reads_start(history, conduct);
    let lacks = |write: Operation<'_>| {
        format!(
            "every node's last read of a key lacks an acknowledged write; see line {} of history.jsonl",
            write.line()
        )
    };
    let what = match history.header().model.as_deref()? {
        "bank" => format!(
            "the balances at every node do not match the acknowledged transfers, as in line {} of history.jsonl",
            read_without_transfers(history, conduct)?.line()
        ),
        "counter" => lacks(missed_everywhere(history, load_end, uncounted_add)?),
        "lock" => lacks(missed_everywhere(history, load_end, ignored_lock_change)?),
        "scan" => lacks(unscanned_write(history, load_end)?),
        _ => {
            let may_overwrite =
                !matches!(consistency, Consistency::Transactions(it) if it.implies(SnapshotIsolation));
            lacks(
                keys(history)
                    .iter()
                    .find_map(|key| unread_write(key, load_end, may_overwrite))?,
            )
        }
    };
    Some(format!(
        "{what}. Under this consistency model, the check cannot tell wrong data from reads that lag. If reads \
         must be current, use --consistency linearizable or another model with real-time order"
    ))
}

/// Returns a write that the last final read of each node misses. With `may_overwrite`, the model lets an older value
/// of a register replace a newer one, so that counts only if the same node acknowledged both.
fn unread_write<'a>(key: &Key<'a>, load_end: Nanos, may_overwrite: bool) -> Option<Operation<'a>> {
    let finals = key
        .reads
        .iter()
        .filter(|it| it.operation.invoked_at() >= load_end);
    let last = BTreeMap::from_iter(finals.map(|it| (it.operation.node(), it)));
    let misses = |read: &Read<'_>, place: usize| {
        let is_of_same_node =
            |source: &usize| key.writes[*source].operation.node() == key.writes[place].operation.node();
        // Only an empty queue shows that an element is gone, because the model may reorder the enqueues.
        let is_complete = read.operation.f() != "dequeue" || read.operation.output().is_nil();
        is_complete
            && key.misses(read, place)
            && (!may_overwrite || key.is_collection || read.sources.iter().all(is_of_same_node))
    };
    let is_missed = |place: &usize| !last.is_empty() && last.values().all(|read| misses(read, *place));
    (0..key.writes.len())
        .find(is_missed)
        .map(|place| key.writes[place].operation)
}

/// Returns a write if the last final read of its key is outdated at each node. `missed` gets a key's writes that did
/// not fail and the result of a read, and returns a write that the result lacks.
fn missed_everywhere<'a>(
    history: &'a History,
    load_end: Nanos,
    missed: impl Fn(&[Operation<'a>], &Value) -> Option<Operation<'a>>,
) -> Option<Operation<'a>> {
    let mut keys = BTreeMap::<_, (Vec<_>, BTreeMap<_, _>)>::new();
    for operation in history.operations().filter(|it| it.outcome() != Outcome::Fail) {
        let (writes, last_reads) = keys.entry(operation.key()).or_default();
        if operation.f() != "read" {
            writes.push(operation);
        } else if operation.outcome() == Outcome::Ok && operation.invoked_at() >= load_end {
            last_reads.insert(operation.node(), operation.output());
        }
    }
    keys.values().find_map(|(writes, last_reads)| {
        last_reads
            .values()
            .map(|it| missed(writes, it))
            .reduce(Option::and)?
    })
}

/// The first acknowledged add with which the counter exceeds `total`. The load adds only positive numbers.
fn uncounted_add<'a>(adds: &[Operation<'a>], total: &Value) -> Option<Operation<'a>> {
    let mut left = total.as_int().unwrap_or_default();
    adds.iter()
        .copied()
        .filter(|it| it.outcome() == Outcome::Ok)
        .find(|add| {
            left = left.saturating_sub(add.input().as_int().unwrap_or_default());
            left < 0
        })
}

/// An acknowledged release by `owner`, or an acknowledged acquire by another client that never released the lock.
fn ignored_lock_change<'a>(changes: &[Operation<'a>], owner: &Value) -> Option<Operation<'a>> {
    let released = BTreeSet::from_iter(
        changes
            .iter()
            .filter(|it| it.f() == "release")
            .map(|it| it.input()),
    );
    changes
        .iter()
        .copied()
        .filter(|it| it.outcome() == Outcome::Ok)
        .find(|it| match it.f() {
            "release" => it.input() == *owner,
            _ => it.input() != *owner && !released.contains(&it.input()),
        })
}

/// The steps of an operation of the `scan` workload, each as `[function, key or range, value or result]`.
fn scan_steps(operation: Operation<'_>) -> Vec<Value> {
    let (f, input) = (operation.f(), operation.input());
    let value = match operation.outcome() == Outcome::Ok && f != "set" {
        true => operation.output(),
        false => input.clone(),
    };
    let target = if f == "scan" {
        input
    } else {
        operation.key().unwrap_or_default()
    };
    match (f, value) {
        ("txn", Value::List(steps)) => steps,
        (_, value) => vec![Value::List(vec![f.into(), target, value])],
    }
}

fn field<'a>(map: &'a Value, name: &str) -> Option<&'a Value> {
    let (_, value) = map.as_map()?.iter().find(|(key, _)| key.as_str() == Some(name))?;
    Some(value)
}

/// Whether `key`, which follows some key of a final scan's `range`, lies outside that range.
fn is_past(key: &Value, range: &Value) -> bool {
    match (key.as_str(), field(range, "prefix").and_then(Value::as_str)) {
        (Some(key), Some(prefix)) => !key.starts_with(prefix),
        _ => field(range, "to").is_some_and(|end| key >= end),
    }
}

/// Returns the last acknowledged write or delete of a key in the `scan` workload, if the last final scan of each node
/// shows an older state of that key.
fn unscanned_write(history: &History, load_end: Nanos) -> Option<Operation<'_>> {
    let (mut writes, mut scans) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
    for operation in history.operations().filter(|it| it.outcome() != Outcome::Fail) {
        for step in scan_steps(operation) {
            let [f, target, value] = <[Value; 3]>::try_from(step.as_list()?.to_vec()).ok()?;
            match f.as_str()? {
                "w" | "set" => writes.entry(target).or_default().push((operation, value)),
                "delete" if !matches!(value, Value::Bool(false) | Value::Int(0)) => {
                    writes.entry(target).or_default().push((operation, Value::Nil));
                }
                "scan" if operation.outcome() == Outcome::Ok && operation.invoked_at() >= load_end => {
                    scans.insert((operation.node(), target), value);
                }
                _ => {}
            }
        }
    }
    // The keys that each node ends with. Their values are `None` if scans return only keys.
    let mut states = BTreeMap::<_, BTreeMap<_, _>>::new();
    for ((node, range), result) in &scans {
        let page = field(result, "entries");
        let entries = page.unwrap_or(result);
        let entries = entries.as_list()?.iter().map(|entry| match entry.as_list() {
            Some([key, value]) => (key, Some(value)),
            _ => (entry, None),
        });
        // A short page says nothing about the rest of its range.
        if page.is_some()
            && let Some((last, _)) = entries.clone().next_back()
        {
            writes.retain(|key, _| key <= last || is_past(key, range));
        }
        states.entry(node).or_default().extend(entries);
    }
    writes
        .iter()
        .filter(|_| !states.is_empty())
        .find_map(|(key, writes)| {
            let (last, _) = writes.iter().rfind(|(it, _)| it.outcome() == Outcome::Ok)?;
            let may_be_latest = |it: Operation<'_>| {
                it.outcome() == Outcome::Info || it.completed_at() >= Some(last.invoked_at())
            };
            let is_shown = |value: &Value| {
                states.values().any(|state| match state.get(key) {
                    None => value.is_nil(),
                    Some(found) => !value.is_nil() && found.is_none_or(|found| found == value),
                })
            };
            (!writes
                .iter()
                .any(|(it, value)| may_be_latest(*it) && is_shown(value)))
            .then_some(*last)
        })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::analysis::made_up::Run;

    fn is_doubtful(run: &mut Run, consistency: &str) -> bool {
        run.header["consistency"] = consistency.into();
        let history = run.history();
        missing_commits(&history, &Conduct::of(&history)).is_some()
    }

    /// A run in which the `writes` commit at alternating nodes, and each node then performs one of the final `reads`.
    fn committing(model: &str, writes: &[Json], reads: &[Json]) -> Run {
        let mut run = Run::new(model, 2);
        for (at, step) in (0..).step_by(10).zip(writes) {
            run.write(
                at,
                if at % 20 == 0 { "n1" } else { "n2" },
                "txn",
                "",
                json!([step]),
            );
        }
        for (node, step) in ["n1", "n2"].into_iter().zip(reads) {
            run.write(110, node, "txn", "", json!([step]));
        }
        run.load_over(100);
        run
    }

    #[test]
    fn append_counts_only_if_every_node_lacks_it() {
        let (append, old, new) = (
            [json!(["append", "k", 1])],
            json!(["r", "k", []]),
            json!(["r", "k", [1]]),
        );
        let lost = &mut committing("list-append", &append, &[old.clone(), old.clone()]);
        assert!(is_doubtful(lost, "serializable"));
        assert!(!is_doubtful(lost, "strict-serializable"), "the checker decides");
        assert!(!is_doubtful(
            &mut committing("list-append", &append, &[old, new]),
            "serializable"
        ));
    }

    #[test]
    fn weak_model_may_keep_the_older_value_of_a_register() {
        let writes = [json!(["w", "k", 1]), json!(["w", "k", 2])];
        let ending = |value: Json| committing("rw-register", &writes, &[json!(["r", "k", value])]);
        assert!(is_doubtful(&mut ending(json!(1)), "serializable"));
        assert!(!is_doubtful(&mut ending(json!(1)), "read-committed"));
        assert!(is_doubtful(&mut ending(Json::Null), "read-committed"));
    }

    #[test]
    fn node_must_not_end_with_the_older_of_its_own_writes() {
        for consistency in ["sequential", "read-your-writes"] {
            let with_second_write_at = |node| {
                let mut run = Run::new("kv", 2);
                run.set(0, "n1", "k", 1).set(10, node, "k", 2).load_over(100);
                is_doubtful(run.get(110, "n1", "k", 1), consistency)
            };
            assert!(with_second_write_at("n1"));
            assert!(!with_second_write_at("n2"));
        }
    }

    #[test]
    fn counters_locks_and_queues_must_end_with_their_writes() {
        for (model, writes, read, current, outdated) in [
            ("counter", &["add", "add"][..], "read", json!(2), json!(1)),
            ("lock", &["acquire"], "read", json!(1), Json::Null),
            ("lock", &["acquire", "release"], "read", Json::Null, json!(1)),
            ("queue", &["enqueue"], "dequeue", json!(1), Json::Null),
        ] {
            let ending = |result| {
                let mut run = Run::new(model, 1);
                for (at, f) in (0..).step_by(10).zip(writes) {
                    run.write(at, "n1", f, "k", json!(1));
                }
                run.load_over(100)
                    .operation(110, "n1", (read, "k"), Json::Null, ("ok", result));
                is_doubtful(&mut run, "sequential")
            };
            assert_eq!([current, outdated].map(ending), [false, true], "{writes:?}");
        }
    }

    #[test]
    fn short_page_excuses_only_the_keys_after_it() {
        let after_writing = |key| {
            let mut run = Run::new("scan", 1);
            run.set(0, "n1", "k0x5", 1).set(10, "n1", key, 2).load_over(100);
            let page = json!({"entries": [["k0x5", 1]], "more": true});
            for (at, prefix, result) in [(110, "k0x", page), (120, "k1x", json!([]))] {
                run.operation(at, "n1", ("scan", ""), json!({"prefix": prefix}), ("ok", result));
            }
            is_doubtful(&mut run, "serializable")
        };
        assert_eq!(["k0x1", "k0x9", "k1x0"].map(after_writing), [true, false, true]);
    }

    #[test]
    fn final_scan_must_show_the_last_write_or_delete() {
        let writes = [json!(["w", 1, 7]), json!(["delete", 1, true]), json!(["w", 1, 8])];
        let after = |writes: &[Json], entries: Json| {
            let scan = json!(["scan", {"from": 0, "to": 16}, entries]);
            is_doubtful(&mut committing("scan", writes, &[scan]), "serializable")
        };
        assert!(after(&writes[..1], json!([])));
        assert!(!after(&writes[..1], json!([[1, 7]])));
        assert!(!after(&writes[..1], json!([1])));
        assert!(!after(&writes[..2], json!([])));
        assert!(after(&writes[..2], json!([[1, 7]])));
        assert!(after(&writes, json!([])));
        assert!(after(&writes, json!([[1, 7]])));
    }

    #[test]
    fn transfer_must_not_vanish_after_a_fault() {
        // Each argument is the amount that a read shows as moved.
        let with_reads = |first: i64, middle: i64, last: i64| {
            let mut run = Run::new("bank", 1);
            run.write(0, "n1", "transfer", "", json!({"from": 0, "to": 1, "amount": 5}));
            run.stop("kill", &["n1"], (20, 30))
                .stop("kill", &["n1"], (80, 90))
                .load_over(100);
            let middle = (40..70).step_by(2).map(|at| (at, middle));
            for (at, moved) in middle.chain([(10, first), (110, last)]) {
                let balances = json!({"0": 20 - moved, "1": 20 + moved, "2": 20});
                run.operation(at, "n1", ("read", ""), Json::Null, ("ok", balances));
            }
            is_doubtful(&mut run, "strong-session-serializable")
        };
        assert!(!with_reads(5, 5, 5));
        assert!(with_reads(5, 5, 0));
        assert!(with_reads(5, 0, 5));
        assert!(!with_reads(0, 0, 5), "its reads have always lagged");
    }
}
