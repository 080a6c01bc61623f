//! The rw-register checker, in which the order of writes is only partly known.
//!
//! What is certain of one key's versions:
//! - the initial value, and any value that was [prefilled](super::prefilled), comes before all written ones;
//! - what a transaction read before it wrote comes before what it wrote;
//! - if the requested models make snapshots respect process order or real time, the version that a
//!   transaction saw precedes the version that a later one saw. Cycles that need this inference count as at
//!   least `G-single`, of the `-process` or `-realtime` kind, so they rule out only the models that justify
//!   it.
//!
//! If the options state that single keys are sequentially consistent or linearizable, the same inferences
//! hold without these restrictions.

use std::fmt;

use rustc_hash::FxHashSet;

use super::budget::WorkBudget;
use super::digraph::Grounds;
use super::explain::Explain;
use super::finding::{Finding, Findings, MOST_NAMED, all_of};
use super::graph::{Dependencies, happened};
use super::met::Met;
use super::prefilled::Prefilled;
use super::tables::push_under;
use super::transaction::Write;
use super::transaction::{Step, Transactions, WriteId};
use super::version_order::{Because, Order, Orders, Touch, Version, forgotten};
use crate::history::{OpId, Outcome, Packed};
use crate::sort::ColdSort;
use crate::verdict::{AnomalyKind, Evidence, Relation, Shape, TransactionOptions};

/// What the reads and writes say about the registers.
pub(super) struct Registers<'a> {
    transactions: &'a Transactions<'a>,
    prefilled: &'a Prefilled<'a>,
    /// Each version that was read, with its reader. Reads of a transaction's own writes are excluded.
    reads: Vec<(Version, OpId)>,
    /// What is known of the order of versions.
    orders: Orders,
    /// The first and the last version of each key that a transaction touched, by key.
    touches: Vec<Vec<Touch>>,
    /// For each transaction, whether some read shows one of its writes.
    seen: Vec<bool>,
    assumed: Vec<(Because, Grounds)>,
}

/// What a read saw.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Version(Version),
    Garbage,
}

/// A version that a transaction replaced. The number tells the prefilled values of one key apart.
type Replaced = (Version, Option<u32>);

impl<'a> Registers<'a> {
    pub(super) fn of(
        transactions: &'a Transactions<'a>,
        prefilled: &'a Prefilled<'a>,
        options: &TransactionOptions,
        findings: &mut Findings,
        budget: &mut WorkBudget,
    ) -> Registers<'a> {
        let mut registers = Registers {
            transactions,
            prefilled,
            reads: Vec::new(),
            orders: Orders::default(),
            touches: Vec::new(),
            seen: vec![false; transactions.list.len()],
            assumed: assumptions(options),
        };
        registers.touches.resize_with(transactions.keys.len(), Vec::new);
        let mut updaters: Vec<Vec<(Replaced, OpId)>> = Vec::new();
        let mut met = Met::of_keys(transactions.keys.len());
        for id in transactions.ids() {
            if !budget.goes_on(1 + transactions.steps(id).len()) {
                break;
            }
            registers.walk(id, &mut met, &mut updaters, findings);
        }
        registers.check_lost_updates(updaters, findings);
        registers
    }

    /// Records a transaction's reads and writes, and checks its reads.
    fn walk(
        &mut self,
        id: OpId,
        met: &mut Met,
        updaters: &mut Vec<Vec<(Replaced, OpId)>>,
        findings: &mut Findings,
    ) {
        let transactions = self.transactions;
        let steps = transactions.steps(id);
        let mut keys: Vec<Known<'a>> = Vec::new();
        met.begin();
        let mut consistent = true;
        let mut last_write = None;
        for step in steps {
            let key = transactions.key_of(step);
            let (place, new) = met.meet(key);
            if new {
                keys.push(Known {
                    key,
                    ..Known::default()
                });
            }
            match step {
                Step::Write(write) => {
                    last_write = Some(write);
                    keys[place].written = Some(write);
                    keys[place].now = Some((transactions.value(write), true));
                }
                Step::Read { seen, .. } => {
                    let source = self.source(key, seen);
                    if let Some((now, own)) = keys[place].now
                        && now != seen
                        && consistent
                    {
                        consistent = false;
                        let foreign = |source| match source {
                            Source::Version(version) => self
                                .writer(version)
                                .is_none_or(|by| by != id && transactions.outcome(by) != Outcome::Fail),
                            Source::Garbage => false,
                        };
                        let both = !own && foreign(source) && foreign(self.source(key, now));
                        let kind = match both {
                            true => AnomalyKind::NonRepeatableRead,
                            false => AnomalyKind::Internal,
                        };
                        findings.add(kind, || self.internal(id, key, seen, now, own));
                    }
                    self.check_read(id, last_write, key, seen, source, findings);
                    let first = keys[place].now.is_none();
                    keys[place].now =
                        Some((seen, keys[place].now.is_some_and(|(now, own)| own && now == seen)));
                    if let Source::Version(version) = source
                        && self.writer(version) != Some(id)
                    {
                        self.reads.push((version, id));
                        if first && version != Version::Late(key) {
                            keys[place].read = Some(version);
                        }
                    }
                    if keys[place].written.is_none() {
                        keys[place].replaces = match source {
                            Source::Version(version) if self.writer(version) != Some(id) => Some((
                                version,
                                self.prefilled.version(key, seen).map(|(number, _)| number),
                            )),
                            _ => None,
                        };
                    }
                }
            }
        }
        for known in keys {
            if let (Some(replaces), Some(_)) = (known.replaces, known.written) {
                push_under(updaters, known.key, (replaces, id));
            }
            if let (Some(read), Some(write)) = (known.read, known.written) {
                self.orders.add(Order {
                    before: read,
                    after: write,
                    because: Because::ReadThenWritten,
                    shown_by: (id, id),
                });
            }
            let first = known.read.or(known.written.map(Version::Written));
            let last = known.written.map(Version::Written).or(known.read);
            if let (Some(first), Some(last)) = (first, last) {
                let transaction = transactions.get(id);
                self.touches[known.key as usize].push(Touch {
                    by: id,
                    process: transaction.process,
                    invoked: transaction.invoked,
                    completed: transaction.completed,
                    first,
                    last,
                });
            }
        }
    }

    fn source(&self, key: u32, seen: Packed<'a>) -> Source {
        if self.prefilled.is_init(seen) {
            return Source::Version(Version::Initial(key));
        }
        if let Some(write) = self.transactions.writer(key, seen) {
            return Source::Version(Version::Written(write));
        }
        match self.prefilled.version(key, seen) {
            Some((_, true)) => Source::Version(Version::Late(key)),
            Some((_, false)) => Source::Version(Version::Initial(key)),
            None => Source::Garbage,
        }
    }

    fn check_read(
        &mut self,
        id: OpId,
        last_write: Option<WriteId>,
        key: u32,
        seen: Packed<'a>,
        source: Source,
        findings: &mut Findings,
    ) {
        let transactions = self.transactions;
        let name = transactions.key(key);
        let mut report = |kind, which: fmt::Arguments<'_>, named: &[OpId]| {
            findings.add(kind, || {
                let sentence = format!("T{id} read key {name} = {}, which {which}", seen.to_value());
                Finding::new(Some(name.clone()), sentence, named.to_vec())
            });
        };
        let write = match source {
            Source::Version(Version::Initial(_) | Version::Late(_)) => return,
            Source::Version(Version::Written(write)) => write,
            Source::Garbage => {
                return report(AnomalyKind::GarbageRead, format_args!("no client wrote"), &[id]);
            }
        };
        let Write { by, replaced, .. } = transactions.write(write);
        self.seen[by.0 as usize] = true;
        if by == id {
            // Writes are numbered in the order of the steps.
            if last_write.is_none_or(|last| write > last) {
                let which = format_args!("it wrote only afterwards");
                report(AnomalyKind::FutureRead, which, &[id]);
            }
        } else if transactions.outcome(by) == Outcome::Fail {
            let which = format_args!("T{by} wrote and which failed");
            report(AnomalyKind::G1a, which, &[by, id]);
        } else if replaced {
            let which = format_args!("T{by} wrote before it wrote something else");
            report(AnomalyKind::G1b, which, &[by, id]);
        }
    }

    fn internal(&self, id: OpId, key: u32, seen: Packed<'_>, now: Packed<'_>, own: bool) -> Finding {
        let name = self.transactions.key(key);
        let did = if own { "had written" } else { "had read" };
        let sentence = format!(
            "T{id} read key {name} = {}, although it {did} {} before",
            seen.to_value(),
            now.to_value()
        );
        Finding::new(Some(name.clone()), sentence, vec![id])
    }

    fn check_lost_updates(&self, mut updaters: Vec<Vec<(Replaced, OpId)>>, findings: &mut Findings) {
        for (key, updaters) in updaters.iter_mut().enumerate() {
            updaters.sort_unstable();
            for group in updaters
                .chunk_by(|one, two| one.0 == two.0)
                .filter(|group| group.len() > 1)
            {
                findings.add(AnomalyKind::LostUpdate, || {
                    let name = self.transactions.key(key as u32);
                    let named: Vec<OpId> = group.iter().map(|&(_, id)| id).take(MOST_NAMED).collect();
                    let sentence = format!(
                        "{} read key {name} = {} and then wrote it: each missed what the others wrote",
                        all_of(group.iter().map(|&(_, id)| id)),
                        self.value(group[0].0.0, group[0].1),
                    );
                    Finding::new(Some(name.clone()), sentence, named)
                });
            }
        }
    }

    /// Explains a read of the initial value that followed a write.
    fn forgotten(&self, key: u32, because: Because, earlier: &Touch, later: &Touch) -> Finding {
        let name = self.transactions.key(key);
        let (value, init) = (
            self.value(earlier.last, earlier.by),
            self.value(later.first, later.by),
        );
        let sentence = format!(
            "the values of key {name} cannot be ordered if {}. {value} before {init}: T{} had it at \
             {value} before T{} read {init}, the initial value",
            because.assumption(),
            earlier.by,
            later.by
        );
        Finding::new(Some(name.clone()), sentence, vec![earlier.by, later.by])
    }

    fn cyclic_versions(&self, key: u32, because: Because, cycle: &[Order]) -> Finding {
        let name = self.transactions.key(key);
        let orders: Vec<String> = cycle
            .iter()
            .map(|order| {
                let (before, after) = (
                    self.value(order.before, order.shown_by.0),
                    self.value(Version::Written(order.after), order.shown_by.1),
                );
                let reason = match order.because {
                    Because::ReadThenWritten => {
                        format!("T{} read {before} and wrote {after}", order.shown_by.0)
                    }
                    _ => self.followed(order, &before, &after),
                };
                format!("{before} before {after}: {reason}")
            })
            .collect();
        let sentence = format!(
            "the values of key {name} cannot be ordered if {}. {}",
            because.assumption(),
            orders.join("; ")
        );
        let mut named: Vec<OpId> = cycle
            .iter()
            .flat_map(|order| [order.shown_by.0, order.shown_by.1])
            .collect();
        named.cold_sort();
        named.dedup();
        Finding::new(Some(name.clone()), sentence, named)
    }

    /// Infers the order of versions. Returns which transactions took effect.
    pub(super) fn order(&mut self, findings: &mut Findings, budget: &mut WorkBudget) -> Vec<bool> {
        let happened = happened(self.transactions, &self.seen);
        for touches in &mut self.touches {
            touches.retain(|touch| happened[touch.by.0 as usize]);
        }
        self.add_initial(&happened);
        for (because, grounds) in std::mem::take(&mut self.assumed) {
            let cyclic = self
                .orders
                .assume(because, &self.touches, grounds.is_certain(), budget);
            for (key, touches) in self.touches.iter().enumerate() {
                let forgot = grounds
                    .is_certain()
                    .then(|| forgotten(touches, because))
                    .flatten();
                if let Some((earlier, later)) = forgot {
                    findings.add(AnomalyKind::CyclicVersions, || {
                        self.forgotten(key as u32, because, &earlier, &later)
                    });
                }
            }
            for (key, cycle) in cyclic {
                findings.add(AnomalyKind::CyclicVersions, || {
                    self.cyclic_versions(key, because, &cycle)
                });
            }
            self.assumed.push((because, grounds));
        }
        self.touches = Vec::new();
        if budget.stopped().is_none() {
            self.orders.sort();
        }
        happened
    }

    /// Approximate memory use, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.orders.bytes() + size_of_val(&*self.reads) as u64
    }

    /// Adds every dependency to a graph.
    pub(super) fn link(&mut self, graph: &mut Dependencies, happened: &[bool]) {
        let counts = |id: OpId| happened[id.0 as usize];
        self.reads.sort_unstable();
        self.reads.dedup();
        for &(version, reader) in &self.reads {
            if let Version::Written(write) = version
                && counts(self.transactions.write(write).by)
            {
                graph.link(
                    self.transactions.write(write).by,
                    reader,
                    Relation::Wr,
                    Grounds::DATA,
                    write,
                );
            }
        }
        let replaced = self.certainly_replaced();
        let mut reads = &self.reads[..];
        for group in self.orders.groups() {
            if graph.stopped.is_some() {
                return;
            }
            let version = group[0].before;
            let grounds = Grounds {
                data_only: matches!(version, Version::Late(_)),
                ..self.grounds(group[0].because)
            };
            let later: Vec<(OpId, WriteId)> = group
                .iter()
                .map(|order| (self.transactions.write(order.after).by, order.after))
                .collect();
            // The groups and the reads are both sorted by version, so the reads of earlier versions can be dropped.
            reads = &reads[reads.iter().take_while(|&&(other, _)| other < version).count()..];
            let of_version = reads.iter().take_while(|&&(other, _)| other == version);
            let readers: Vec<OpId> = of_version.map(|&(_, id)| id).collect();
            graph.link_all(&readers, &later, Relation::Rw, grounds);
            // A transaction that read a version and then replaced it already has a wr edge from its writer.
            // It gets no ww edge, because that order is certain only through the read: the opposite order
            // would be a G1c cycle.
            if group[0].because != Because::ReadThenWritten
                && let Some(writer) = self.writer(version)
                && counts(writer)
            {
                let replaced = &replaced[replaced.partition_point(|&(other, _)| other < writer)..];
                let replaced =
                    &replaced[..replaced.iter().take_while(|&&(other, _)| other == writer).count()];
                for &(by, write) in &later {
                    if !grounds.is_certain() && replaced.binary_search(&(writer, by)).is_ok() {
                        continue;
                    }
                    let certain = |id| self.transactions.outcome(id) == Outcome::Ok;
                    let grounds = match grounds.is_certain() && !(certain(writer) && certain(by)) {
                        true => Grounds::UNLESS_ABORTED,
                        false => grounds,
                    };
                    graph.link(writer, by, Relation::Ww, grounds, write);
                }
            }
        }
    }

    /// The pairs of transactions in which the second certainly overwrote the first. Inferring the same ww edge from
    /// process order or real time adds nothing, and would make a cycle look weaker than it is.
    fn certainly_replaced(&self) -> Vec<(OpId, OpId)> {
        let certain = self.orders.all().iter();
        let certain = certain.filter(|order| self.grounds(order.because).is_certain());
        let mut pairs: Vec<(OpId, OpId)> = certain
            .filter_map(|order| {
                let writer = self.writer(order.before)?;
                Some((writer, self.transactions.write(order.after).by))
            })
            .collect();
        pairs.sort_unstable();
        pairs
    }

    /// Orders each key's initial version before every write. A write that certainly follows another write is
    /// ordered transitively, so only the others get a direct entry.
    fn add_initial(&mut self, happened: &[bool]) {
        let mut follows_write = vec![false; self.transactions.writes.len()];
        let mut follows_initial = follows_write.clone();
        for order in self.orders.all() {
            match self.writer(order.before) {
                Some(writer) => follows_write[order.after.0 as usize] |= happened[writer.0 as usize],
                None => follows_initial[order.after.0 as usize] = true,
            }
        }
        let read = self.reads.iter().map(|&(version, _)| version);
        let late: FxHashSet<Version> = read
            .filter(|version| matches!(version, Version::Late(_)))
            .collect();
        for (at, write) in self.transactions.writes.iter().enumerate() {
            if !happened[write.by.0 as usize] || write.replaced || follows_write[at] {
                continue;
            }
            let initial = (!follows_initial[at]).then_some(Version::Initial(write.key));
            for before in initial
                .into_iter()
                .chain(late.get(&Version::Late(write.key)).copied())
            {
                self.orders.add(Order {
                    before,
                    after: WriteId(at as u32),
                    because: Because::Initial,
                    shown_by: (write.by, write.by),
                });
            }
        }
    }

    fn writer(&self, version: Version) -> Option<OpId> {
        match version {
            Version::Initial(_) | Version::Late(_) => None,
            Version::Written(write) => Some(self.transactions.write(write).by),
        }
    }

    /// The value of a version that a transaction touched.
    fn value(&self, version: Version, by: OpId) -> String {
        let value = match version {
            Version::Written(write) => Some(self.transactions.value(write)),
            _ => self.transactions.steps(by).find_map(|step| match step {
                Step::Read { key, seen } if self.source(key, seen) == Source::Version(version) => Some(seen),
                _ => None,
            }),
        };
        value
            .map_or_else(|| self.prefilled.init.clone(), Packed::to_value)
            .to_string()
    }

    /// Explains how two consecutive transactions show the order of two versions.
    fn followed(&self, order: &Order, before: &str, after: &str) -> String {
        let (earlier, later) = order.shown_by;
        let did = |id: OpId, version: Version| {
            if self.writer(version) == Some(id) {
                "wrote"
            } else {
                "read"
            }
        };
        let (first, second) = (
            did(earlier, order.before),
            did(later, Version::Written(order.after)),
        );
        if order.because == Because::Process {
            let process = self.transactions.get(earlier).process;
            format!("process {process} {first} {before} in T{earlier} and then {second} {after} in T{later}")
        } else {
            format!(
                "T{earlier}, which {first} {before}, had completed before T{later} was invoked, which {second} {after}"
            )
        }
    }

    fn grounds(&self, because: Because) -> Grounds {
        let assumed = self.assumed.iter().find(|(other, _)| *other == because);
        assumed.map_or(Grounds::DATA, |&(_, grounds)| grounds)
    }
}

/// What is known of one key while going through a transaction.
#[derive(Default)]
struct Known<'a> {
    key: u32,
    /// The version that the transaction read first, if its first step on the key was a read.
    read: Option<Version>,
    /// The version that the transaction read last before it wrote the key.
    replaces: Option<Replaced>,
    /// The last write.
    written: Option<WriteId>,
    /// What a read would have to see now, and whether the transaction wrote it.
    now: Option<(Packed<'a>, bool)>,
}

/// The orders that versions are assumed to follow, each with the grounds of the edges that it implies.
fn assumptions(options: &TransactionOptions) -> Vec<(Because, Grounds)> {
    let orders = [
        (Because::Process, Evidence::Process),
        (Because::Realtime, Evidence::Realtime),
    ];
    let assumed = orders.into_iter().filter_map(|(because, evidence)| {
        let inferred = Grounds {
            evidence,
            least: Shape::GSingle,
            ..Grounds::DATA
        };
        let given = options.orders_versions(evidence)?;
        Some((because, if given { Grounds::DATA } else { inferred }))
    });
    assumed.collect()
}

impl Explain for Registers<'_> {
    fn because(&self, from: OpId, to: OpId, relation: Relation, write: WriteId) -> (String, Vec<OpId>) {
        let what = self.transactions.write(write);
        let (name, value) = (
            self.transactions.key(what.key),
            self.transactions.value(write).to_value(),
        );
        if relation == Relation::Wr {
            return (
                format!("T{to} read key {name} = {value}, which T{from} wrote"),
                Vec::new(),
            );
        }
        let touched = self
            .transactions
            .steps(from)
            .filter_map(|step| match (step, relation) {
                (Step::Write(own), Relation::Ww) => Some(Version::Written(own)),
                (Step::Read { key, seen }, Relation::Rw) => match self.source(key, seen) {
                    Source::Version(version) if self.writer(version) != Some(from) => Some(version),
                    _ => None,
                },
                _ => None,
            });
        let orders = touched.filter_map(|version| self.orders.between(version, write));
        let order = orders.min_by_key(|order| (order.because, order.before));
        let order = order.expect("every edge was made from an order of versions");
        let before = self.value(order.before, from);
        let first = match relation {
            Relation::Ww => format!("T{from} wrote key {name} = {before}"),
            _ => format!("T{from} read key {name} = {before}"),
        };
        let text = match order.because {
            Because::ReadThenWritten if self.value(order.before, to) == before => {
                format!("{first}, which T{to} read too and replaced by {value}")
            }
            Because::Initial | Because::ReadThenWritten => {
                format!("{first}, before T{to} or any other transaction wrote it ({value})")
            }
            Because::Process | Because::Realtime => format!(
                "{first}, and T{to} wrote {value}, which came later: {}",
                self.followed(&order, &before, &value.to_string())
            ),
        };
        (text, vec![order.shown_by.0, order.shown_by.1])
    }
}
