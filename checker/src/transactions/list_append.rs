//! The list-append checker, in which each read shows the order of the writes before it.
//!
//! The longest read of a list gives the order of its versions, provided that every other read is a prefix of it.
//! Appends that no read shows come after all that were read; their own order is unknown but unobserved, so it does not
//! matter. So the graph contains every dependency. If the graph is acyclic and none of the anomalies that need no graph
//! occurs, any topological order of it is a serial order. With the real-time edges included, that order also respects
//! real time.
//!
//! If lost updates are allowed, a store may buffer appends until commit and place them after whatever has
//! committed meanwhile. Where a transaction sees its own appends then says nothing about their final position
//! ([`OwnAppends`]).

use itertools::Itertools;

use super::budget::WorkBudget;
use super::digraph::Grounds;
use super::explain::Explain;
use super::finding::{Finding, Findings, MOST_NAMED, all_of};
use super::graph::{Dependencies, happened};
use super::met::Met;
use super::tables::{Numbers, push_under};
use super::transaction::{Step, Transactions, WriteId};
use crate::history::Value;
use crate::history::{Elements, OpId, Outcome, Packed};
use crate::verdict::{AnomalyKind, OwnAppends, Relation};

/// What the reads say about the lists.
pub(super) struct Lists<'a> {
    transactions: &'a Transactions<'a>,
    lists: Vec<List<'a>>,
    /// The place of a write's element in the order of its list, [`UNREAD`] if no read shows it.
    places: Vec<u32>,
    /// For each transaction, whether some read shows one of its writes.
    seen: Vec<bool>,
    /// Elements that no transaction wrote.
    garbage: Numbers<'a>,
    /// Whether the reader's own appends were stripped from any read.
    shortened: bool,
}

/// One key.
#[derive(Default)]
struct List<'a> {
    /// The longest read.
    order: Vec<Element<'a>>,
    /// The transaction that made the longest read.
    witness: Option<OpId>,
    /// Length of the prefix on which all reads agree, if any read diverges.
    agreed: Option<usize>,
    /// Reads that are prefixes of `order`.
    reads: Vec<Seen<'a>>,
    /// Reads that diverge from `order` or contain duplicates.
    strange: Vec<Seen<'a>>,
}

#[derive(Clone, Copy)]
struct Element<'a> {
    value: Packed<'a>,
    write: Option<WriteId>,
}

#[derive(Clone, Copy)]
struct Seen<'a> {
    by: OpId,
    step: u32,
    elements: Elements<'a>,
}

const UNREAD: u32 = u32::MAX;

/// What a transaction's next read of a list must return.
#[derive(Default)]
struct Expected<'a> {
    /// What it read last.
    before: Option<Elements<'a>>,
    /// What it appended since.
    own: Vec<Packed<'a>>,
}

impl Expected<'_> {
    fn fits(&self, elements: Elements<'_>) -> bool {
        let Some(rest) = elements.len().checked_sub(self.own.len()) else {
            return false;
        };
        let begins = self
            .before
            .is_none_or(|before| before.len() == rest && elements.strip_prefix(before).is_some());
        begins && ends_with(elements, &self.own)
    }
}

fn ends_with(elements: Elements<'_>, end: &[Packed<'_>]) -> bool {
    let rest = elements.len().checked_sub(end.len());
    end.is_empty() || rest.is_some_and(|rest| elements.split_at(rest).1.iter().zip(end).all(|(a, b)| a == *b))
}

impl<'a> Lists<'a> {
    pub(super) fn of(
        transactions: &'a Transactions<'a>,
        own: OwnAppends,
        findings: &mut Findings,
        budget: &mut WorkBudget,
    ) -> Lists<'a> {
        let mut lists = Lists {
            transactions,
            lists: Vec::new(),
            places: vec![UNREAD; transactions.writes.len()],
            seen: vec![false; transactions.list.len()],
            garbage: Numbers::default(),
            shortened: false,
        };
        lists.lists.resize_with(transactions.keys.len(), List::default);
        let mut met = Met::of_keys(transactions.keys.len());
        for id in transactions.ids() {
            lists.read_all(id, own, &mut met, findings, budget);
            if !budget.goes_on(1 + transactions.steps(id).len()) {
                return lists;
            }
            lists.check_internal(id, &mut met, findings);
        }
        for key in 0..lists.lists.len() as u32 {
            if !lists.check_strange(key, findings, budget) {
                return lists;
            }
            lists.check_aborted(key, findings);
            lists.check_own_order(key, findings);
            if !lists.check_reads(key, findings, budget) {
                return lists;
            }
        }
        lists.check_lost_updates(&mut met, findings, budget);
        lists
    }

    /// Notes on how reads were interpreted.
    pub(super) fn notes(&self) -> Vec<String> {
        let note = "lost updates are allowed, so appends may be deferred until commit: reads are checked and \
             shown without the reader's own appends";
        self.shortened.then(|| note.to_owned()).into_iter().collect()
    }

    /// Merges a transaction's reads into the orders of their lists.
    fn read_all(
        &mut self,
        by: OpId,
        own: OwnAppends,
        met: &mut Met,
        findings: &mut Findings,
        budget: &mut WorkBudget,
    ) {
        // By key, what it has appended so far.
        let mut pending: Vec<Vec<Packed<'a>>> = Vec::new();
        met.begin();
        for (step, what) in (0..).zip(self.transactions.steps(by)) {
            let (place, _) = met.meet(self.transactions.key_of(what));
            match what {
                Step::Write(write) if own == OwnAppends::Pending => {
                    push_under(&mut pending, place as u32, self.transactions.value(write));
                }
                Step::Write(_) => {}
                Step::Read { key, seen } => {
                    let whole = seen.elements().unwrap_or(Elements::NONE);
                    // The read is scanned here and again in the internal check.
                    if !budget.goes_on(2 * whole.len()) {
                        return;
                    }
                    let before = pending
                        .get(place)
                        .and_then(|own| self.before_own(key, by, whole, own));
                    self.shortened |= before.is_some();
                    let elements = before.unwrap_or(whole);
                    self.read(key, Seen { by, step, elements }, findings);
                }
            }
        }
    }

    /// The read without the reader's own appends, if they appear at its end and nowhere else.
    fn before_own(&self, key: u32, by: OpId, read: Elements<'a>, own: &[Packed<'a>]) -> Option<Elements<'a>> {
        if own.is_empty() || !ends_with(read, own) {
            return None;
        }
        let before = read.split_at(read.len() - own.len()).0;
        let mut writes = before
            .iter()
            .filter_map(|value| self.transactions.writer(key, value));
        writes
            .all(|write| self.transactions.write(write).by != by)
            .then_some(before)
    }

    /// Merges one read into the order of its list.
    fn read(&mut self, key: u32, seen: Seen<'a>, findings: &mut Findings) {
        let list = &mut self.lists[key as usize];
        let (known, len) = (list.order.len(), seen.elements.len());
        let common = list
            .order
            .iter()
            .zip(seen.elements.iter())
            .take_while(|(element, node)| element.value == *node)
            .count();
        if common < known.min(len) {
            let against = list.witness.expect("a list with elements was read by somebody");
            list.agreed = Some(list.agreed.map_or(common, |agreed| agreed.min(common)));
            list.strange.push(seen);
            findings.add(AnomalyKind::IncompatibleOrder, || {
                self.incompatible(key, seen, against, common)
            });
            return;
        }
        for value in seen.elements.split_at(known.min(len)).1.iter() {
            let write = self.transactions.writer(key, value);
            let list = &mut self.lists[key as usize];
            let twice = match write {
                Some(write) => self.places[write.0 as usize] != UNREAD,
                None => {
                    let new = self.garbage.put(key, value, list.order.len() as u32);
                    new != list.order.len() as u32
                }
            };
            if twice {
                for element in list.order.drain(known..) {
                    if let Some(write) = element.write {
                        self.places[write.0 as usize] = UNREAD;
                    }
                }
                list.agreed = Some(list.agreed.map_or(known, |agreed| agreed.min(known)));
                list.strange.push(seen);
                return;
            }
            if let Some(write) = write {
                self.places[write.0 as usize] = list.order.len() as u32;
            }
            list.order.push(Element { value, write });
        }
        let list = &mut self.lists[key as usize];
        if len > known {
            list.witness = Some(seen.by);
        }
        list.reads.push(seen);
    }

    /// Checks that each read equals the transaction's previous read followed by its appends since.
    fn check_internal(&self, id: OpId, met: &mut Met, findings: &mut Findings) {
        let mut expected: Vec<Expected<'a>> = Vec::new();
        met.begin();
        for step in self.transactions.steps(id) {
            let (place, new) = met.meet(self.transactions.key_of(step));
            if new {
                expected.push(Expected::default());
            }
            let expected = &mut expected[place];
            match step {
                Step::Write(write) => expected.own.push(self.transactions.value(write)),
                Step::Read { key, seen } => {
                    let elements = seen.elements().unwrap_or(Elements::NONE);
                    if !expected.fits(elements) {
                        findings.add(AnomalyKind::Internal, || {
                            self.internal(id, key, elements, expected)
                        });
                        return;
                    }
                    expected.before = Some(elements);
                    expected.own.clear();
                }
            }
        }
    }

    /// Checks the reads that fit no order for duplicate and impossible elements. Returns whether it finished
    /// within the limits.
    fn check_strange(&mut self, key: u32, findings: &mut Findings, budget: &mut WorkBudget) -> bool {
        let name = self.transactions.key(key);
        let strange = std::mem::take(&mut self.lists[key as usize].strange);
        for seen in &strange {
            if !budget.goes_on(seen.elements.len()) {
                break;
            }
            let mut counts = Numbers::default();
            for (at, value) in seen.elements.iter().enumerate() {
                let first = counts.put(0, value, at as u32);
                if first != at as u32 {
                    findings.add(AnomalyKind::DuplicateElements, || {
                        let sentence = format!(
                            "T{} read {value} twice in key {name} = {list}, but it was appended once",
                            seen.by.0,
                            value = value.to_value(),
                            list = around(seen.elements, at),
                        );
                        Finding::new(Some(name.clone()), sentence, vec![seen.by])
                    });
                }
                match self.transactions.writer(key, value) {
                    None => findings.add(AnomalyKind::GarbageRead, || self.garbage_read(key, *seen, value)),
                    Some(write) => {
                        let by = self.transactions.write(write).by;
                        self.seen[by.0 as usize] = true;
                        if self.transactions.outcome(by) == Outcome::Fail {
                            findings.add(AnomalyKind::G1a, || self.aborted_read(key, *seen, write));
                        }
                        if by == seen.by && self.later_in(seen.by, seen.step, write) {
                            findings.add(AnomalyKind::FutureRead, || self.future_read(key, *seen, write));
                        }
                    }
                }
            }
        }
        self.lists[key as usize].strange = strange;
        budget.stopped().is_none()
    }

    /// Finds dirty updates: committed elements that follow aborted ones.
    fn check_aborted(&mut self, key: u32, findings: &mut Findings) {
        let mut aborted: Option<WriteId> = None;
        for element in &self.lists[key as usize].order {
            let Some(write) = element.write else { continue };
            let by = self.transactions.write(write).by;
            self.seen[by.0 as usize] = true;
            match self.transactions.outcome(by) {
                Outcome::Fail => aborted = Some(write),
                Outcome::Info => {}
                Outcome::Ok => {
                    if let Some(aborted) = aborted.take() {
                        findings.add(AnomalyKind::DirtyUpdate, || {
                            self.dirty_update(key, aborted, write)
                        });
                    }
                }
            }
        }
    }

    /// Finds appends of one transaction that appear in reverse order. With another transaction's append
    /// between them they form a cycle, but adjacent ones create no edge, so the graph would miss them.
    fn check_own_order(&self, key: u32, findings: &mut Findings) {
        for pair in self.lists[key as usize].order.windows(2) {
            let (Some(first), Some(second)) = (pair[0].write, pair[1].write) else {
                continue;
            };
            let by = self.transactions.write(first).by;
            // Writes are numbered in the order of the steps.
            if by == self.transactions.write(second).by
                && second < first
                && self.transactions.outcome(by) != Outcome::Fail
            {
                findings.add(AnomalyKind::Internal, || self.reversed(key, first, second));
            }
        }
    }

    /// Finds garbage, aborted, intermediate and future reads. Returns whether it finished within the limits.
    fn check_reads(&self, key: u32, findings: &mut Findings, budget: &mut WorkBudget) -> bool {
        let list = &self.lists[key as usize];
        let is = |outcome: Outcome| {
            move |element: &Element<'_>| {
                element.write.is_some_and(|write| {
                    self.transactions.outcome(self.transactions.write(write).by) == outcome
                })
            }
        };
        let garbage = list.order.iter().position(|element| element.write.is_none());
        let aborted = list.order.iter().position(is(Outcome::Fail));
        if !budget.goes_on(list.order.len()) {
            return false;
        }
        for &seen in &list.reads {
            // The check for future reads scans the reader's steps.
            if !budget.goes_on(1 + self.transactions.steps(seen.by).len()) {
                return false;
            }
            let len = seen.elements.len();
            if let Some(garbage) = garbage.filter(|&garbage| garbage < len) {
                findings.add(AnomalyKind::GarbageRead, || {
                    self.garbage_read(key, seen, list.order[garbage].value)
                });
            }
            if let Some(aborted) = aborted.filter(|&aborted| aborted < len) {
                let write = list.order[aborted].write.expect("aborted by somebody");
                findings.add(AnomalyKind::G1a, || self.aborted_read(key, seen, write));
            }
            self.check_future(key, seen, findings);
        }
        for &seen in list.reads.iter().chain(&list.strange) {
            let Some(write) = self.last_write(key, seen) else {
                continue;
            };
            let last = self.transactions.write(write);
            if last.replaced && last.by != seen.by && self.transactions.outcome(last.by) != Outcome::Fail {
                findings.add(AnomalyKind::G1b, || self.intermediate_read(key, seen, write));
            }
        }
        true
    }

    fn check_future(&self, key: u32, seen: Seen<'a>, findings: &mut Findings) {
        for step in self.transactions.steps(seen.by).skip(seen.step as usize) {
            if let Step::Write(write) = step
                && self.transactions.write(write).key == key
                && (self.places[write.0 as usize] as usize) < seen.elements.len()
            {
                findings.add(AnomalyKind::FutureRead, || self.future_read(key, seen, write));
            }
        }
    }

    /// Finds lost updates: at most one transaction may read a given version and then append to it.
    fn check_lost_updates(&self, met: &mut Met, findings: &mut Findings, budget: &mut WorkBudget) {
        let mut updaters: Vec<Vec<(Elements<'a>, OpId)>> = Vec::new();
        for id in self.transactions.ids() {
            // By key: whether it has been written and, until then, the version read last.
            let mut read: Vec<(bool, Option<Elements<'a>>)> = Vec::new();
            if !budget.goes_on(1 + self.transactions.steps(id).len()) {
                return;
            }
            met.begin();
            for step in self.transactions.steps(id) {
                let key = self.transactions.key_of(step);
                let (place, new) = met.meet(key);
                match step {
                    Step::Read { seen, .. } => {
                        let version = Some(seen.elements().unwrap_or(Elements::NONE));
                        match new {
                            true => read.push((false, version)),
                            false if !read[place].0 => read[place].1 = version,
                            false => {}
                        }
                    }
                    Step::Write(_) if new => read.push((true, None)),
                    Step::Write(_) => {
                        read[place].0 = true;
                        if let Some(version) = read[place].1.take() {
                            push_under(&mut updaters, key, (version, id));
                        }
                    }
                }
            }
        }
        for (key, updaters) in updaters.iter_mut().enumerate() {
            updaters.sort_by_key(|(version, _)| version.len());
            for group in updaters.chunk_by(|(one, _), (two, _)| one == two) {
                // Each version was compared with the previous one.
                if !budget.goes_on(group.len().saturating_mul(1 + group[0].0.len())) {
                    return;
                }
                if group.len() < 2 {
                    continue;
                }
                findings.add(AnomalyKind::LostUpdate, || {
                    let name = self.transactions.key(key as u32);
                    let sentence = format!(
                        "{} read key {name} = {} and then appended to it: each missed what the others appended",
                        all_of(group.iter().map(|&(_, id)| id)),
                        whole(group[0].0),
                    );
                    let ids = group.iter().map(|&(_, id)| id).take(MOST_NAMED).collect();
                    Finding::new(Some(name.clone()), sentence, ids)
                });
            }
        }
    }

    /// Adds every dependency to the graph. Returns which transactions took effect.
    pub(super) fn link(&self, graph: &mut Dependencies) -> Vec<bool> {
        let happened = happened(self.transactions, &self.seen);
        let mut unread: Vec<Vec<(OpId, WriteId)>> = Vec::new();
        for (at, write) in self.transactions.writes.iter().enumerate() {
            if self.places[at] == UNREAD && happened[write.by.0 as usize] {
                push_under(&mut unread, write.key, (write.by, WriteId(at as u32)));
            }
        }
        unread.resize(self.lists.len(), Vec::new());
        for (key, unread) in unread.iter().enumerate() {
            if graph.stopped.is_some() {
                break;
            }
            self.link_list(key as u32, unread, graph);
        }
        happened
    }

    fn link_list(&self, key: u32, unread: &[(OpId, WriteId)], graph: &mut Dependencies) {
        let list = &self.lists[key as usize];
        let end = list.agreed.unwrap_or(list.order.len());
        let mut committed: Vec<(usize, OpId, WriteId)> = Vec::with_capacity(end);
        // The last writer that certainly committed. The indeterminate writers after it may have aborted, so it also
        // gets a direct edge to the next committed writer, and a cycle need not pass through them.
        let mut certain: Option<OpId> = None;
        for (at, element) in list.order[..end].iter().enumerate() {
            let Some(write) = element.write else { continue };
            let by = self.transactions.write(write).by;
            if self.transactions.outcome(by) != Outcome::Fail {
                if let Some(&(_, before, _)) = committed.last() {
                    graph.link(before, by, Relation::Ww, self.grounds(before, by), write);
                }
                if self.transactions.outcome(by) == Outcome::Ok {
                    let neighbour = committed.last().map(|&(_, before, _)| before);
                    if let Some(before) = certain.filter(|before| Some(*before) != neighbour) {
                        graph.link(before, by, Relation::Ww, Grounds::DATA, write);
                    }
                    certain = Some(by);
                }
                committed.push((at, by, write));
            }
        }
        let unread = if list.agreed.is_none() { unread } else { &[] };
        if let Some(&(_, before, _)) = committed.last() {
            for &(by, write) in unread {
                graph.link(before, by, Relation::Ww, self.grounds(before, by), write);
            }
        }
        let mut latest: Vec<OpId> = Vec::new();
        for seen in list.reads.iter().chain(&list.strange) {
            let len = seen.elements.len();
            let Some(write) = self.last_committed(key, *seen) else {
                self.link_first(seen.by, len, &committed, end, &mut latest, graph);
                continue;
            };
            let by = self.transactions.write(write).by;
            if by == seen.by {
                continue;
            }
            graph.link(by, seen.by, Relation::Wr, Grounds::DATA, write);
            self.link_first(seen.by, len, &committed, end, &mut latest, graph);
        }
        latest.sort_unstable();
        latest.dedup();
        graph.link_all(&latest, unread, Relation::Rw, Grounds::DATA);
    }

    /// Orders a reader of the first `len` elements before the first append that it did not see. If it saw every append
    /// in `committed`, adds the reader to `latest` instead.
    fn link_first(
        &self,
        reader: OpId,
        len: usize,
        committed: &[(usize, OpId, WriteId)],
        end: usize,
        latest: &mut Vec<OpId>,
        graph: &mut Dependencies,
    ) {
        if len > end {
            return;
        }
        match committed.get(committed.partition_point(|&(at, ..)| at < len)) {
            Some(&(_, by, write)) => graph.link(reader, by, Relation::Rw, Grounds::DATA, write),
            None => latest.push(reader),
        }
    }

    /// The grounds of a ww edge between two writers. The edge is less certain if one of them is indeterminate: that its
    /// write was read proves a commit only if the store allows no aborted reads.
    fn grounds(&self, one: OpId, two: OpId) -> Grounds {
        let certain = |id| self.transactions.outcome(id) == Outcome::Ok;
        if certain(one) && certain(two) {
            Grounds::DATA
        } else {
            Grounds::UNLESS_ABORTED
        }
    }

    /// The write of a read's last element.
    fn last_write(&self, key: u32, seen: Seen<'a>) -> Option<WriteId> {
        self.transactions.writer(key, seen.elements.last()?)
    }

    /// The last write in a read that was not aborted.
    fn last_committed(&self, key: u32, seen: Seen<'a>) -> Option<WriteId> {
        seen.elements.rfind_map(|element| {
            let write = self.transactions.writer(key, element)?;
            let by = self.transactions.write(write).by;
            (self.transactions.outcome(by) != Outcome::Fail).then_some(write)
        })
    }

    fn later_in(&self, id: OpId, step: u32, write: WriteId) -> bool {
        self.transactions
            .steps(id)
            .skip(step as usize)
            .any(|later| matches!(later, Step::Write(other) if other == write))
    }
}

/// Explanations.
impl<'a> Lists<'a> {
    fn internal(&self, id: OpId, key: u32, elements: Elements<'a>, expected: &Expected<'a>) -> Finding {
        let name = self.transactions.key(key);
        let own = expected.own.iter().map(|value| value.to_value()).join(", ");
        let expected = match expected.before.map(whole) {
            Some(before) if expected.own.is_empty() => format!("it had read {before} before"),
            Some(before) => format!("it had read {before} before and then appended {own}"),
            None => format!("it had appended {own} before"),
        };
        let sentence = format!(
            "T{id} read {} of key {name}, although {expected}",
            whole(elements)
        );
        Finding::new(Some(name.clone()), sentence, vec![id])
    }

    /// `first` comes before `second` in the list, but was appended after it.
    fn reversed(&self, key: u32, first: WriteId, second: WriteId) -> Finding {
        let name = self.transactions.key(key);
        let list = &self.lists[key as usize];
        let (witness, shown) = list.shown(self.places[second.0 as usize] as usize);
        let ((first, by), (second, _)) = (self.appended(first), self.appended(second));
        let sentence = format!(
            "T{by} appended {second} and then {first} to key {name}, but they appear in the opposite order ({shown})"
        );
        Finding::new(Some(name.clone()), sentence, vec![by, witness])
    }

    fn incompatible(&self, key: u32, seen: Seen<'a>, against: OpId, common: usize) -> Finding {
        let name = self.transactions.key(key);
        let order = &self.lists[key as usize].order;
        let sentence = format!(
            "T{} read key {name} = {} and T{against} read {}: they differ at position {}, so neither is a prefix \
             of the other",
            seen.by,
            around(seen.elements, common),
            window(order.iter().map(|element| element.value), order.len(), common),
            common + 1
        );
        Finding::new(Some(name.clone()), sentence, vec![seen.by, against])
    }

    /// A finding about one read. `how` continues the sentence after the list.
    fn wrong_read(&self, key: u32, seen: Seen<'a>, how: &str, writer: Option<OpId>) -> Finding {
        let name = self.transactions.key(key);
        let sentence = format!("T{} read key {name} = {}{how}", seen.by, whole(seen.elements));
        let named = writer.into_iter().chain([seen.by]).collect();
        Finding::new(Some(name.clone()), sentence, named)
    }

    /// The element that a write appended, and its transaction.
    fn appended(&self, write: WriteId) -> (Value, OpId) {
        (
            self.transactions.value(write).to_value(),
            self.transactions.write(write).by,
        )
    }

    fn garbage_read(&self, key: u32, seen: Seen<'a>, value: Packed<'_>) -> Finding {
        let how = format!(" with {}, which no client appended", value.to_value());
        self.wrong_read(key, seen, &how, None)
    }

    fn aborted_read(&self, key: u32, seen: Seen<'a>, write: WriteId) -> Finding {
        let (value, by) = self.appended(write);
        let how = format!(" with {value}, which T{by} appended and which failed");
        self.wrong_read(key, seen, &how, Some(by))
    }

    fn intermediate_read(&self, key: u32, seen: Seen<'a>, write: WriteId) -> Finding {
        let (value, by) = self.appended(write);
        let how = format!(", up to {value}, which T{by} appended before it appended more");
        self.wrong_read(key, seen, &how, Some(by))
    }

    fn dirty_update(&self, key: u32, aborted: WriteId, committed: WriteId) -> Finding {
        let name = self.transactions.key(key);
        let list = &self.lists[key as usize];
        let ((dirty, failed), (value, by)) = (self.appended(aborted), self.appended(committed));
        let (witness, shown) = list.shown(self.places[committed.0 as usize] as usize);
        let sentence = format!(
            "T{by} appended {value} to key {name} after {dirty}, which T{failed} appended and which failed ({shown})"
        );
        Finding::new(Some(name.clone()), sentence, vec![failed, by, witness])
    }

    fn future_read(&self, key: u32, seen: Seen<'a>, write: WriteId) -> Finding {
        let how = format!(
            " with {}, which it appended only afterwards",
            self.appended(write).0
        );
        self.wrong_read(key, seen, &how, None)
    }
}

impl Explain for Lists<'_> {
    fn because(&self, from: OpId, to: OpId, relation: Relation, write: WriteId) -> (String, Vec<OpId>) {
        let what = self.transactions.write(write);
        let (name, (value, _)) = (self.transactions.key(what.key), self.appended(write));
        let list = &self.lists[what.key as usize];
        let place = self.places[write.0 as usize];
        let end = if place == UNREAD {
            list.order.len()
        } else {
            place as usize
        };
        match relation {
            Relation::Ww => {
                let earlier = list.order[..end].iter().rev().find_map(|element| {
                    let earlier = element.write?;
                    (self.transactions.write(earlier).by == from).then_some(element.value.to_value())
                });
                let earlier = earlier.map_or("something".to_owned(), |value| value.to_string());
                let (witness, seen) = list.shown(end.saturating_sub(usize::from(place == UNREAD)));
                let text = if place == UNREAD {
                    format!(
                        "T{to} appended {value} to key {name} after everything that was read, T{from}'s {earlier} included ({seen})"
                    )
                } else {
                    format!("T{to} appended {value} to key {name} after T{from} appended {earlier} ({seen})")
                };
                (text, vec![witness])
            }
            Relation::Rw => {
                let read = list
                    .reads
                    .iter()
                    .rfind(|seen| seen.by == from && seen.elements.len() <= end);
                let read = read.map_or("nothing".to_owned(), |seen| whole(seen.elements));
                if place == UNREAD {
                    let text = format!(
                        "T{from} read key {name} = {read} without {value}, which T{to} appended and no read shows, so after what was read"
                    );
                    (text, Vec::new())
                } else {
                    let (witness, seen) = list.shown(end);
                    let text = format!(
                        "T{from} read key {name} = {read} without {value}, which T{to} appended ({seen})"
                    );
                    (text, vec![witness])
                }
            }
            Relation::Wr | Relation::Process | Relation::Realtime => {
                let text = format!("T{to} read {value} in key {name}, which T{from} appended");
                (text, Vec::new())
            }
        }
    }
}

impl List<'_> {
    /// The transaction that read the longest version, and a phrase for what it read around `place`.
    fn shown(&self, place: usize) -> (OpId, String) {
        let witness = self.witness.expect("a list with elements was read by somebody");
        let elements = self.order.iter().map(|element| element.value);
        let read = window(elements, self.order.len(), place);
        (witness, format!("T{witness} read {read}"))
    }
}

/// Lists up to this length are shown whole.
const SHOWN_WHOLE: usize = 12;
/// Number of elements shown on each side of the relevant position in a longer list.
const AROUND: usize = 3;

/// Formats a list for an explanation. A long one is cut to its end, which identifies the version.
pub(super) fn whole(elements: Elements<'_>) -> String {
    around(elements, elements.len().saturating_sub(1))
}

fn around(elements: Elements<'_>, place: usize) -> String {
    window(elements.iter(), elements.len(), place)
}

fn window<'a>(elements: impl Iterator<Item = Packed<'a>>, len: usize, place: usize) -> String {
    let (first, last) = if len <= SHOWN_WHOLE {
        (0, len)
    } else {
        (place.saturating_sub(AROUND), (place + AROUND + 1).min(len))
    };
    let values = elements.skip(first).take(last - first);
    let mut words: Vec<String> = values.map(|value| value.to_value().to_string()).collect();
    if first > 0 {
        words.insert(0, "…".to_owned());
    }
    if last < len {
        words.push("…".to_owned());
    }
    format!("[{}]", words.join(" "))
}
