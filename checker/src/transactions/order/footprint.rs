//! The versions that a transaction reads and writes.
//!
//! A list is modelled as a register that holds its last element. An append that some read shows must find the
//! element before it. An append that no read shows is a blind write, and so can only come after those.

use super::Seeker;
use crate::history::{Elements, OpId, Packed};
use crate::transactions::met::Met;
use crate::transactions::transaction::{Form, Step, Transactions, WriteId};

/// The initial version of a key. Other versions are identified by the numbers of their writes.
pub(super) const INITIAL: u32 = u32::MAX;
/// A version that no transaction wrote.
const OUTSIDE: u32 = u32::MAX - 1;

/// The (key, version) pairs that one transaction reads and writes.
#[derive(Clone, Debug, Default)]
pub(super) struct Footprint {
    pub(super) finds: Vec<(u32, u32)>,
    pub(super) leaves: Vec<(u32, u32)>,
    /// The lists that its commit must find, if they may have grown since its snapshot.
    pub(super) extends: Vec<(u32, u32)>,
    /// Whether a read was skipped because it returned an unwritten value or contradicted the transaction's
    /// earlier steps.
    pub(super) passed_over: bool,
}

impl Footprint {
    /// The footprints of the transactions marked in `among`, each with its transaction's number.
    pub(super) fn of_all(seeker: Seeker<'_, '_>, among: &[bool]) -> Vec<(usize, Footprint)> {
        let ids = seeker.transactions.ids().filter(|id| among[id.0 as usize]);
        let mut met = Met::of_keys(seeker.transactions.keys.len());
        match seeker.transactions.form {
            Form::RwRegister => ids
                .map(|id| (id.0 as usize, on_registers(seeker, id, among, &mut met)))
                .collect(),
            Form::ListAppend if seeker.allows_conflicts => {
                deferred_appends(seeker.transactions, among, &mut met)
            }
            Form::ListAppend => {
                let lists = Projection::of(seeker.transactions, among);
                ids.map(|id| (id.0 as usize, lists.footprint(id, &mut met)))
                    .collect()
            }
        }
    }
}

/// By key, the longest list that a transaction in `among` read, and that transaction.
pub(super) fn longest_reads<'a>(
    transactions: &'a Transactions<'a>,
    among: &[bool],
) -> Vec<Option<(OpId, Elements<'a>)>> {
    let mut longest: Vec<Option<(OpId, Elements<'a>)>> = vec![None; transactions.keys.len()];
    for id in transactions.ids().filter(|id| among[id.0 as usize]) {
        for step in transactions.steps(id) {
            if let Step::Read { key, seen } = step
                && let Some(elements) = seen.elements()
                && longest[key as usize].is_none_or(|(_, known)| known.len() < elements.len())
            {
                longest[key as usize] = Some((id, elements));
            }
        }
    }
    longest
}

/// The footprint of a register transaction, without its reads from writers outside `among`. An order of the
/// whole history is also valid for such a subset, so a few transactions can prove that there is none.
fn on_registers(seeker: Seeker<'_, '_>, id: OpId, among: &[bool], met: &mut Met) -> Footprint {
    let transactions = seeker.transactions;
    let mut footprint = Footprint::default();
    let mut versions: Vec<(u32, u32)> = Vec::new();
    met.begin();
    for step in transactions.steps(id) {
        let key = transactions.key_of(step);
        let (place, new) = met.meet(key);
        match step {
            Step::Write(write) if new => versions.push((key, write.0)),
            Step::Write(write) => versions[place].1 = write.0,
            Step::Read { seen, .. } => {
                let version = match transactions.writer(key, seen) {
                    Some(WriteId(write)) => write,
                    None if seen == seeker.prefilled.start(key) => INITIAL,
                    None => OUTSIDE,
                };
                footprint.passed_over |= version == OUTSIDE || !new && versions[place].1 != version;
                if new {
                    versions.push((key, version));
                    footprint
                        .finds
                        .extend((version != OUTSIDE).then_some((key, version)));
                }
            }
        }
    }
    versions.retain(|version| version.1 != OUTSIDE && !footprint.finds.contains(version));
    let is_left_out = |write: u32| {
        let writer = transactions.write(WriteId(write)).by.0 as usize;
        seeker.happened[writer] && !among[writer]
    };
    footprint
        .finds
        .retain(|&(_, version)| version == INITIAL || !is_left_out(version));
    Footprint {
        leaves: versions,
        ..footprint
    }
}

/// The footprints of list transactions whose appends are placed at their commits, without the elements of the
/// transactions outside `among`.
fn deferred_appends(
    transactions: &Transactions<'_>,
    among: &[bool],
    met: &mut Met,
) -> Vec<(usize, Footprint)> {
    let ids = transactions.ids().filter(|id| among[id.0 as usize]);
    let mut footprints: Vec<_> = ids.map(|id| (id.0 as usize, Footprint::default())).collect();
    let mut before = vec![None; transactions.writes.len()];
    for (at, footprint) in &mut footprints {
        for step in transactions.steps(OpId(*at as u32)) {
            let Step::Read { key, seen } = step else { continue };
            let (elements, mut last) = (seen.elements().unwrap_or(Elements::NONE), INITIAL);
            for write in elements
                .iter()
                .filter_map(|element| transactions.writer(key, element))
            {
                let by = transactions.write(write).by.0 as usize;
                if among[by] && by != *at {
                    before[write.0 as usize] = Some(std::mem::replace(&mut last, write.0));
                }
            }
            footprint.finds.push((key, last));
        }
    }
    for (at, footprint) in &mut footprints {
        met.begin();
        for step in transactions.steps(OpId(*at as u32)) {
            let Step::Write(id) = step else { continue };
            let write = transactions.write(id);
            let (_, is_first) = met.meet(write.key);
            footprint.extends.extend(
                before[id.0 as usize]
                    .filter(|_| is_first)
                    .map(|version| (write.key, version)),
            );
            footprint
                .leaves
                .extend((!write.replaced).then_some((write.key, id.0)));
        }
    }
    footprints
}

/// The lists as a subset of the transactions read them, without the elements of other transactions. An order
/// of the whole history is also valid for this projection, so a few transactions can prove that there is
/// none.
///
/// Invariant: the history has none of the anomalies that snapshot isolation forbids; reads agree on one order.
struct Projection<'p, 'a> {
    transactions: &'p Transactions<'a>,
    among: &'p [bool],
    /// For each write that a read shows, the version before it.
    before: Vec<Option<u32>>,
}

impl<'p, 'a> Projection<'p, 'a> {
    fn of(transactions: &'p Transactions<'a>, among: &'p [bool]) -> Self {
        let before = vec![None; transactions.writes.len()];
        let mut projection = Projection {
            transactions,
            among,
            before,
        };
        for (key, longest) in (0..).zip(longest_reads(transactions, among)) {
            let Some((_, elements)) = longest else { continue };
            let mut last = INITIAL;
            for element in elements.iter() {
                if let Some(WriteId(write)) = projection.write(key, element) {
                    projection.before[write as usize] = Some(std::mem::replace(&mut last, write));
                }
            }
        }
        projection
    }

    /// The write of an element, if its transaction is in the subset.
    fn write(&self, key: u32, element: Packed<'_>) -> Option<WriteId> {
        let write = self.transactions.writer(key, element)?;
        self.among[self.transactions.write(write).by.0 as usize].then_some(write)
    }

    fn footprint(&self, id: OpId, met: &mut Met) -> Footprint {
        let mut footprint = Footprint::default();
        met.begin();
        for step in self.transactions.steps(id) {
            let key = self.transactions.key_of(step);
            let found = match step {
                Step::Write(write) => {
                    let is_last = !self.transactions.write(write).replaced;
                    footprint.leaves.extend(is_last.then_some((key, write.0)));
                    self.before[write.0 as usize]
                }
                Step::Read { seen, .. } => {
                    let elements = seen.elements().unwrap_or(Elements::NONE);
                    let last = elements.rfind_map(|element| self.write(key, element));
                    Some(last.map_or(INITIAL, |write| write.0))
                }
            };
            // Only a transaction's first step on a key finds another's version. Its later steps find what the first one
            // left.
            let (_, new) = met.meet(key);
            footprint
                .finds
                .extend(found.filter(|_| new).map(|version| (key, version)));
        }
        footprint
    }
}
