//! Finds acknowledged commits that every node lacks, under a consistency model that allows stale reads.
//!
//! A model such as `serializable` may order a read before commits that ended long ago. The checker therefore accepts
//! some histories in which commits were lost. The history cannot tell such a loss from reads that lag, so the run is
//! inconclusive rather than invalid.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos, Operation, Outcome, Value};
use checker::transactions::ConsistencyModel;

use super::balances::read_without_transfers;
use super::consistency::Consistency;
use super::summary::Conduct;
use super::versions::{Key, Read, keys};

/// Why the run is inconclusive, if acknowledged commits are missing. All final reads must have succeeded.
pub(crate) fn missing_commits(history: &History, conduct: &Conduct) -> Option<String> {
    let model = Consistency::of(history.header())
        .ok()?
        .with_stale_transactions()?;
    let load_end = Nanos(conduct.load_end_ns);
    let lacks = |write: Operation<'_>| {
        format!(
            "every node's last read lacks the acknowledged write in line {} of history.jsonl",
            write.line()
        )
    };
    let what = match history.header().model.as_deref()? {
        "bank" => format!(
            "the balances at every node do not match the acknowledged transfers, as in line {} of history.jsonl",
            read_without_transfers(history, conduct)?.line()
        ),
        "scan" => lacks(unscanned_write(history, load_end)?),
        _ => {
            let may_overwrite = !model.implies(ConsistencyModel::SnapshotIsolation);
            lacks(
                keys(history)
                    .iter()
                    .find_map(|key| unread_write(key, load_end, may_overwrite))?,
            )
        }
    };
    Some(format!(
        "{what}. Either commits were lost, or reads lag at every node, and the check of {model} cannot tell which. If \
         reads must be current, choose a model with real-time order, such as --consistency strict-serializable"
    ))
}

/// Returns a write that the last final read of each node misses. With `may_overwrite`, the model lets an older value
/// of a register replace a newer one, so a register counts only if it ends empty.
fn unread_write<'a>(key: &Key<'a>, load_end: Nanos, may_overwrite: bool) -> Option<Operation<'a>> {
    let finals = key
        .reads
        .iter()
        .filter(|it| it.operation.invoked_at() >= load_end);
    let last = BTreeMap::from_iter(finals.map(|it| (it.operation.node(), it)));
    let misses = |read: &Read<'_>, place| {
        key.misses(read, place) && (!may_overwrite || key.is_collection || read.sources.is_empty())
    };
    let is_missed = |place: &usize| !last.is_empty() && last.values().all(|read| misses(read, *place));
    (0..key.writes.len())
        .find(is_missed)
        .map(|place| key.writes[place].operation)
}

/// Returns a write of the `scan` workload whose key was never deleted, and appears in no final scan.
fn unscanned_write(history: &History, load_end: Nanos) -> Option<Operation<'_>> {
    let (mut written, mut explained, mut has_scanned) = (BTreeMap::new(), BTreeSet::new(), false);
    for operation in history.operations().filter(|it| it.outcome() != Outcome::Fail) {
        let is_ok = operation.outcome() == Outcome::Ok;
        let value = if is_ok {
            operation.output()
        } else {
            operation.input()
        };
        let steps = match (operation.f(), value) {
            ("txn", Value::List(steps)) => steps,
            (f, value) => vec![Value::List(vec![
                f.into(),
                operation.key().unwrap_or_default(),
                value,
            ])],
        };
        for step in &steps {
            let [f, key, result] = step.as_list()? else {
                return None;
            };
            match f.as_str()? {
                "w" | "set" if is_ok => _ = written.insert(key.clone(), operation),
                "delete" => _ = explained.insert(key.clone()),
                "scan" if is_ok && operation.invoked_at() >= load_end => {
                    let key_of = |entry: &Value| {
                        entry
                            .as_list()
                            .and_then(<[Value]>::first)
                            .unwrap_or(entry)
                            .clone()
                    };
                    explained.extend(result.as_list()?.iter().map(key_of));
                    has_scanned = true;
                }
                _ => {}
            }
        }
    }
    let missing = written
        .into_iter()
        .find(|(key, _)| has_scanned && !explained.contains(key));
    missing.map(|(_, write)| write)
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

    /// A run in which each of `writes` commits, and each node then performs one of the final `reads`.
    fn committing(model: &str, writes: &[Json], reads: &[Json]) -> Run {
        let mut run = Run::new(model, 2);
        for (at, step) in (0..).step_by(10).zip(writes) {
            run.write(at, "n1", "txn", "", json!([step]));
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
    fn key_that_was_not_deleted_must_appear_in_a_final_scan() {
        let writes = [json!(["w", 1, 7]), json!(["delete", 1, true])];
        let after = |writes: &[Json], entries: Json| {
            let scan = json!(["scan", {"from": 0, "to": 16}, entries]);
            is_doubtful(&mut committing("scan", writes, &[scan]), "serializable")
        };
        assert!(after(&writes[..1], json!([])));
        assert!(!after(&writes[..1], json!([[1, 7]])));
        assert!(!after(&writes, json!([])));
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
