//! Reduces a refutation to the operations and reads that it needs, and names and words it.

use crate::explain::reported;
use crate::history::{History, NEVER, OpId, Operation, Outcome, Value, is_scan};
use crate::model::Function;
use crate::model::scan::{KeyState, ScanHistory};
use crate::reference::scan::{PartRead, has_order, reads_of};
use crate::transactions::transaction::describe_transaction;
use crate::verdict::{Anomaly, AnomalyKind, Evidence, Limit, Verdict};

/// The states that the whole reduction may visit, and one attempt.
const EFFORT: usize = 1 << 20;
const ATTEMPT: usize = 1 << 15;
/// The most operations that a sentence describes.
const MOST_DESCRIBED: usize = 12;

pub(super) fn illegal(
    history: &History,
    anomaly: Anomaly,
    sentence: String,
    key: Option<Value>,
    named: &[OpId],
) -> Verdict {
    Verdict::Illegal(Box::new(reported(history, anomaly, sentence, key, named, said)))
}

pub(super) fn said(operation: Operation<'_>) -> String {
    let (f, input, output) = (operation.f(), operation.input(), operation.output());
    let returns =
        operation.outcome() == Outcome::Ok && (output != input || Function::named(f) == Some(Function::Get));
    let request = [operation.key().unwrap_or_default(), input]
        .map(|it| {
            if it.is_nil() {
                String::new()
            } else {
                format!(" {it}")
            }
        })
        .concat();
    match f {
        "txn" => describe_transaction(operation),
        _ if returns => format!("{f}{request} -> {output}"),
        _ => format!("{f}{request}"),
    }
}

/// Removes items, in ever smaller chunks, as long as the rest `suffices`.
fn reduce<T: Clone>(mut items: Vec<T>, mut suffices: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut size = items.len() / 2;
    while size > 0 {
        for start in (0..items.len()).step_by(size).rev() {
            let rest = [&items[..start], &items[items.len().min(start + size)..]].concat();
            if suffices(&rest) {
                items = rest;
            }
        }
        size /= 2;
    }
    items
}

pub(super) fn refutation(history: &History, scans: &ScanHistory, core: &[u32]) -> Verdict {
    let (_, group) = scans
        .groups
        .iter()
        .find(|it| it.1.contains(&core[0]))
        .expect("each part is in a group");
    let parts_of =
        |ops: &[OpId]| -> Vec<u32> { ops.iter().flat_map(|&op| scans.parts_of(op, group)).collect() };
    let (mut left, respects) = (EFFORT, scans.kind.respects);
    let mut refutes = |parts: &[u32], reads: &[PartRead], respects: Evidence| {
        let mut effort = left.min(ATTEMPT);
        left -= effort;
        let found = has_order(scans, parts, reads, respects, &mut effort);
        left += effort;
        found == Some(false)
    };
    let mut ops: Vec<OpId> = core.iter().map(|&part| scans.part(part).op).collect();
    ops.dedup();
    ops = reduce(ops, |ops| {
        refutes(&parts_of(ops), &reads_of(scans, &parts_of(ops)), respects)
    });
    let parts = parts_of(&ops);
    let mut reads = reduce(reads_of(scans, &parts), |reads| refutes(&parts, reads, respects));
    let respects = Evidence::ALL
        .into_iter()
        .find(|&weaker| weaker == respects || refutes(&parts, &reads, weaker))
        .unwrap_or(respects);
    let keys: Vec<u32> = reads
        .iter()
        .map(|it| it.1.key % scans.keys.len() as u32)
        .collect();
    reads.retain(|it| (it.1.key as usize) < scans.keys.len());
    // The write of a value that was read is worth showing, even if only its time matters.
    for &(_, read) in &reads {
        if let &[source] = scans.sources(read) {
            ops.push(scans.part(source).op);
        }
    }
    ops.sort_unstable();
    ops.dedup();
    let core = Core {
        history,
        scans,
        parts: parts_of(&ops),
        reads,
        keys,
        respects,
    };
    if let Some(&(op, key)) = scans
        .blind_deletes
        .iter()
        .find(|it| core.rests_on_delete(it.0, it.1))
    {
        let why = format!(
            "the history is invalid if the delete of key {} in line {} was a write, but its snapshot may have lacked \
             the key; record what deletes return (--delete-results), and make each its transaction's only write",
            scans.keys[key as usize],
            history.operation(op).line()
        );
        return Verdict::Unknown(Limit::NoEvidence { why });
    }
    let (anomaly, meaning) = core.name();
    illegal(
        history,
        anomaly,
        format!("{meaning}: {}", core.sentence()),
        core.key(),
        &ops,
    )
}

/// Parts that have no order, with the reads and keys that show it.
struct Core<'a> {
    history: &'a History,
    scans: &'a ScanHistory,
    parts: Vec<u32>,
    reads: Vec<PartRead>,
    keys: Vec<u32>,
    respects: Evidence,
}

impl Core<'_> {
    fn operation(&self, part: u32) -> Operation<'_> {
        self.history.operation(self.scans.part(part).op)
    }

    /// Whether it matters that a delete was a write. It does only if another write of its key may be concurrent.
    fn rests_on_delete(&self, op: OpId, key: u32) -> bool {
        let scans = self.scans;
        let Some(&commit) = self.parts.iter().rfind(|&&part| scans.part(part).op == op) else {
            return false;
        };
        let precedes = |one: u32, other: u32| scans.precedes(one, other, scans.kind.respects);
        // With only the delete and its mark, writing nothing is the same as not committing.
        let is_optional = scans.part(commit).completed == NEVER && scans.writes(commit).len() == 2;
        !is_optional
            && self.keys.contains(&key)
            && scans.writes(commit).contains(&KeyState::missing(key))
            && self.parts.iter().any(|&other| {
                other != commit
                    && scans.writes(other).iter().any(|write| write.key == key)
                    && !precedes(other, commit)
                    && !precedes(commit, other)
            })
    }

    fn key(&self) -> Option<Value> {
        let first = *self.keys.first()?;
        self.keys
            .iter()
            .all(|&key| key == first)
            .then(|| self.scans.keys[first as usize].clone())
    }

    /// The function that made a read. In a transaction, that is a scan unless another step reads the key.
    fn function(&self, &(part, read): &PartRead) -> Option<Function> {
        let (operation, key) = (self.operation(part), &self.scans.keys[read.key as usize]);
        let of_step = |step: &Value| match step.as_list()? {
            [f, of, ..] if of == key => Function::named(f.as_str()?).filter(|&f| f != Function::Set),
            _ => None,
        };
        let input = operation.input();
        Function::named(operation.f()).or_else(|| input.as_list()?.iter().find_map(of_step))
    }

    fn name(&self) -> (Anomaly, &'static str) {
        let in_txn = |read: &PartRead| self.operation(read.0).f() == "txn";
        let is_race = self.respects == Evidence::Data && self.reads.iter().any(in_txn);
        let deletes = |part: u32, key| self.scans.writes(part).contains(&KeyState::missing(key));
        let is_deleted = |key| self.parts.iter().any(|&part| deletes(part, key));
        let vanished = self
            .reads
            .iter()
            .rfind(|it| it.1.is_missing() && !is_deleted(it.1.key));
        if let Some(last @ &(_, read)) = vanished
            .or(self.reads.last())
            .filter(|_| self.key().is_some() && !is_race)
        {
            let is_later = |&source: &u32| self.scans.precedes(last.0, source, self.respects);
            return match self.function(last) {
                Some(Function::Delete) => (
                    Anomaly::WrongDelete,
                    "a delete was wrong about whether its key existed",
                ),
                Some(Function::Cas) => (Anomaly::NoOrder, "a cas found an impossible value"),
                _ if read.is_missing() => (Anomaly::MissingKey, "a key that existed was not found"),
                _ if self.scans.sources(read).iter().all(is_later) => (
                    Anomaly::ReadFromTheFuture,
                    "a key was found before it was written",
                ),
                _ if is_deleted(read.key) => (Anomaly::ResurrectedKey, "a deleted key was found"),
                _ => (Anomaly::StaleRead, "an overwritten value was found"),
            };
        }
        if self
            .reads
            .iter()
            .any(|it| in_txn(it) && it.1.is_missing() && self.function(it).is_none())
        {
            return (
                Anomaly::Phantom,
                "a transaction's scan missed a key that another one wrote (a phantom)",
            );
        }
        if self
            .reads
            .windows(2)
            .any(|two| two[0].0 == two[1].0 && is_scan(self.operation(two[0].0).f()))
        {
            return (Anomaly::TornScan, "a scan mixed two states");
        }
        let kind = match self.scans.kind.snapshots {
            true => AnomalyKind::NoSnapshotOrder(self.respects),
            false => AnomalyKind::NoSerialOrder(self.respects),
        };
        (Anomaly::Isolation(kind), kind.meaning())
    }

    fn sentence(&self) -> String {
        let (scans, mut each, mut previous) = (self.scans, Vec::new(), None);
        for parts in self
            .parts
            .chunk_by(|&one, &other| scans.part(one).op == scans.part(other).op)
        {
            let reads = self.reads.iter().filter(|it| parts.contains(&it.0));
            let writes = parts
                .iter()
                .flat_map(|&part| scans.writes(part))
                .filter(|it| self.keys.contains(&it.key));
            let writes = writes.map(|&write| match write.is_missing() {
                true => format!("deleted {}", scans.keys[write.key as usize]),
                false => format!("wrote {}", scans.show(write)),
            });
            let verb = |part| scans.condition(part).map_or("found", |_| "expected");
            let did: Vec<String> = reads
                .map(|it| format!("{} {}", verb(it.0), scans.show(it.1)))
                .chain(writes)
                .collect();
            let follows = previous
                .replace(parts[0])
                .is_some_and(|before| scans.precedes(before, parts[0], self.respects));
            let (then, operation) = (if follows { "then " } else { "" }, self.operation(parts[0]));
            let maybe = if scans.part(parts[0]).completed == NEVER {
                ", indeterminate"
            } else {
                ""
            };
            each.push(format!(
                "{then}T{} ({} in line {}{maybe}) {}",
                operation.id(),
                operation.f(),
                operation.line(),
                did.join(" and ")
            ));
        }
        if each.len() > MOST_DESCRIBED {
            let more = each.split_off(MOST_DESCRIBED).len();
            each.push(format!("and {more} more"));
        }
        let how = match self.respects {
            Evidence::Data => "",
            Evidence::Process => " that keeps each process's own",
            Evidence::Realtime => " that respects real time",
        };
        // A delete that found nothing is no source, but only its result says so.
        let may_help = |part: u32, read: KeyState| {
            scans.sources(read).binary_search(&part).is_ok()
                || read.is_missing() && scans.reads(part).contains(&read)
        };
        let mut others = (0..scans.parts.len() as u32).filter(|part| self.parts.binary_search(part).is_err());
        let rest = match others.all(|part| !self.reads.iter().any(|it| may_help(part, it.1))) {
            true => "",
            false => ". That also rests on the other operations, none of which can explain it",
        };
        format!("{}. No order{how} explains this{rest}", each.join("; "))
    }
}
