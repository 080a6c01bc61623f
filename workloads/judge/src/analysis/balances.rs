//! Explains the first wrong read of a bank or counter, where a read shows only the sum of the writes.

use std::collections::BTreeMap;

use checker::history::{History, Nanos, Operation, Outcome, Value};

use super::summary::Conduct;

/// How many of the latest changes before a wrong read are tried as its explanation.
const RECENT: usize = 64;
/// How many of a node's last reads before a fault show whether the node is up to date.
const SAMPLED_READS: usize = 10;
/// Reads are sampled only before this many faults. Each fault adds indeterminate transfers, so that later on almost any
/// balance is possible.
const SAMPLED_FAULTS: usize = 12;

/// The hypothesis that explains a wrong read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Discrepancy {
    AppliedTwice,
    FailedButApplied,
    /// Acknowledged changes are absent from the read. `for_good` is whether the last read of the history is still
    /// wrong. It is `None` if that read is correct, but later indeterminate changes could have made up for the missing
    /// ones.
    Missing {
        for_good: Option<bool>,
    },
    Unexplained,
}

pub struct WrongBalance<'a> {
    pub read: Operation<'a>,
    /// The invocation time of the last correct read before it.
    pub(crate) right_at: Nanos,
    pub discrepancy: Discrepancy,
    /// The changes that explain it, by invocation.
    pub changes: Vec<Operation<'a>>,
}

/// An operation and what it adds to each account.
struct Change<'a> {
    operation: Operation<'a>,
    amounts: Vec<(String, i64)>,
}

/// For each account, the minimum and maximum by which a read exceeds the expected balance. A read is correct if
/// every range includes 0.
#[derive(Clone)]
struct Excess(BTreeMap<String, (i64, i64)>);

impl Excess {
    fn is_right(&self) -> bool {
        self.0.values().all(|(least, most)| *least <= 0 && 0 <= *most)
    }

    /// Updates the ranges on the assumption that `change` was applied between `least` and `most` more times.
    fn apply(&mut self, change: &Change<'_>, least: i64, most: i64) {
        for (account, amount) in &change.amounts {
            if let Some(excess) = self.0.get_mut(account) {
                let (one, other) = (amount.saturating_mul(least), amount.saturating_mul(most));
                *excess = (
                    excess.0.saturating_sub(one.max(other)),
                    excess.1.saturating_sub(one.min(other)),
                );
            }
        }
    }

    fn is_right_with(&self, change: &Change<'_>, times: i64) -> bool {
        let mut excess = self.clone();
        excess.apply(change, times, times);
        excess.is_right()
    }
}

/// Explains the first of `reads` that the recorded changes cannot produce. `None` for other workloads.
pub(crate) fn wrong_balance<'a>(history: &'a History, reads: &[Operation<'a>]) -> Option<WrongBalance<'a>> {
    let header = history.header();
    let initial = match header.model.as_deref()? {
        "counter" => 0,
        "bank" => header.other.get("untouched-balance")?.as_i64()?,
        _ => return None,
    };
    let is_read = |read: &Operation<'_>| read.f() == "read" && read.outcome() == Outcome::Ok;
    let changes: Vec<Change<'a>> = history.operations().filter_map(change).collect();
    let excess_of = |read: Operation<'_>| excess(read, &changes, initial);
    let read = reads
        .iter()
        .copied()
        .filter(is_read)
        .find(|read| !excess_of(*read).is_right())?;
    let excess = excess_of(read);

    let same_key = |operation: Operation<'_>| operation.key() == read.key();
    let earlier = |change: &&Change<'_>| {
        same_key(change.operation) && Some(change.operation.invoked_at()) < read.completed_at()
    };
    // Many requests fail during an outage. They must not displace the changes that the outage may have lost.
    let latest_first = || changes.iter().rev().filter(earlier);
    let applied = latest_first().filter(|it| it.operation.outcome() != Outcome::Fail);
    let recent = Vec::from_iter(latest_first().take(RECENT).chain(applied.take(RECENT)));
    let all_reads: Vec<Operation<'_>> = history
        .operations()
        .filter(|other| is_read(other) && same_key(*other))
        .collect();
    let last_read = *all_reads.last()?;
    let before = all_reads
        .iter()
        .rev()
        .filter(|other| other.completed_at() < Some(read.invoked_at()));
    let right = before.take(RECENT).find(|other| excess_of(**other).is_right());
    let is_uncertain = |change: &Change<'_>| {
        let operation = change.operation;
        same_key(operation)
            && operation.outcome() == Outcome::Info
            && Some(operation.invoked_at()) > read.completed_at()
    };
    let for_good = if excess_of(last_read).is_right() {
        (!changes.iter().any(is_uncertain)).then_some(false)
    } else {
        Some(true)
    };
    let missing = Discrepancy::Missing { for_good };

    // Try each change alone. The latest fits best: an earlier one would have shown in an earlier read.
    let explain = |change: &&Change<'a>| {
        let discrepancy = match change.operation.outcome() {
            Outcome::Fail if excess.is_right_with(change, 1) => Discrepancy::FailedButApplied,
            Outcome::Fail => return None,
            _ if excess.is_right_with(change, 1) => Discrepancy::AppliedTwice,
            _ if is_due(change.operation, read) && excess.is_right_with(change, -1) => missing,
            _ => return None,
        };
        Some((discrepancy, vec![change.operation]))
    };
    // Or the read returned an earlier state, which lacks all changes since then.
    let rewind = || {
        let due = changes
            .iter()
            .rev()
            .filter(earlier)
            .filter(|change| is_due(change.operation, read));
        let (mut excess, mut absent) = (excess.clone(), Vec::new());
        for change in due {
            excess.apply(change, -1, -1);
            absent.push(change.operation);
            if excess.is_right() {
                absent.reverse();
                return Some((missing, absent));
            }
        }
        None
    };
    let singles: Vec<_> = recent.iter().filter_map(explain).collect();
    let (discrepancy, changes) = match (rewind(), singles.first()) {
        (Some(rewound), _) => rewound,
        (None, Some(latest)) if singles.iter().all(|(other, _)| *other == latest.0) => latest.clone(),
        _ => (Discrepancy::Unexplained, Vec::new()),
    };
    Some(WrongBalance {
        read,
        right_at: right.map_or(Nanos(0), |right| right.invoked_at()),
        discrepancy,
        changes,
    })
}

/// Returns a read of a bank that does not match the acknowledged transfers, at a time when no node's reads did.
///
/// That time is the end of the run, or else the start of a fault, because the fault's indeterminate transfers can hide
/// an earlier loss. The second case applies only if some node was up to date before the first fault.
pub(crate) fn read_without_transfers<'a>(history: &'a History, conduct: &Conduct) -> Option<Operation<'a>> {
    let initial = history.header().other.get("untouched-balance")?.as_i64()?;
    let changes = Vec::from_iter(history.operations().filter_map(change));
    let is_wrong = |read: &&Operation<'_>| !excess(**read, &changes, initial).is_right();
    let reads = Vec::from_iter(
        history
            .operations()
            .filter(|it| it.f() == "read" && it.outcome() == Outcome::Ok),
    );
    // The last `count` reads of each node in `span`, newest first.
    let last_reads = |span: std::ops::Range<u64>, count: usize| {
        let mut by_node = BTreeMap::<_, Vec<_>>::new();
        for read in reads.iter().rev().filter(|it| span.contains(&it.invoked_at().0)) {
            let last = by_node.entry(read.node()).or_default();
            last.extend((last.len() < count).then_some(*read));
        }
        Vec::from_iter(by_node.into_values())
    };
    let wrong_everywhere = |span, count| {
        let nodes = last_reads(span, count);
        let is_behind = |reads: &Vec<_>| 2 * reads.iter().filter(is_wrong).count() > count;
        nodes
            .iter()
            .all(is_behind)
            .then(|| nodes.iter().flatten().find(is_wrong).copied())?
    };
    wrong_everywhere(conduct.load_end_ns..u64::MAX, 1).or_else(|| {
        let faults = Vec::from_iter(conduct.faults.iter().filter(|it| it.applied).take(SAMPLED_FAULTS));
        let first = last_reads(0..faults.first()?.from_ns, SAMPLED_READS);
        first.iter().find(|reads| reads.iter().all(|it| !is_wrong(&it)))?;
        faults.windows(2).find_map(|pair| {
            let span = pair[0].to_ns?..pair[1].from_ns;
            // A node that has not recovered yet may have the only copy of the transfers.
            let has_recovered = last_reads(span.clone(), 1).len() >= first.len();
            has_recovered.then(|| wrong_everywhere(span, SAMPLED_READS))?
        })
    })
}

fn is_due(change: Operation<'_>, read: Operation<'_>) -> bool {
    change.outcome() == Outcome::Ok && change.completed_at() < Some(read.invoked_at())
}

fn excess(read: Operation<'_>, changes: &[Change<'_>], initial: i64) -> Excess {
    let balances = match read.output() {
        Value::Map(balances) => balances,
        total => vec![(read.key().unwrap_or_default(), total)],
    };
    let above_initial = |(account, balance): &(Value, Value)| {
        let above = balance.as_int().unwrap_or(initial).saturating_sub(initial);
        (name(account), (above, above))
    };
    let mut excess = Excess(balances.iter().map(above_initial).collect());
    let end = read.completed_at().unwrap_or(Nanos(u64::MAX));
    for change in changes
        .iter()
        .take_while(|change| change.operation.invoked_at() < end)
    {
        if change.operation.outcome() != Outcome::Fail {
            excess.apply(change, i64::from(is_due(change.operation, read)), 1);
        }
    }
    excess
}

fn change(operation: Operation<'_>) -> Option<Change<'_>> {
    let input = operation.input();
    let field = |wanted: &str| {
        let (_, value) = input
            .as_map()?
            .iter()
            .find(|(field, _)| field.as_str() == Some(wanted))?;
        Some(value)
    };
    let amounts = match operation.f() {
        "add" => vec![(name(&operation.key().unwrap_or_default()), input.as_int()?)],
        "transfer" => {
            let amount = field("amount")?.as_int()?;
            vec![
                (name(field("from")?), amount.checked_neg()?),
                (name(field("to")?), amount),
            ]
        }
        _ => return None,
    };
    Some(Change { operation, amounts })
}

/// A transfer names an account by a number, and a read by a string.
fn name(account: &Value) -> String {
    account
        .as_str()
        .map_or_else(|| account.to_string(), str::to_owned)
}
