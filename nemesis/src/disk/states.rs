//! The states that a power failure can leave, each described by how it differs from "everything persisted".

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::path::PathBuf;

use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::Rules;
use super::dirty::Survivors;
use super::image::{Image, Inode, Node};
use super::model::{Model, Pending};
use super::pages::{DirtyPage, PAGE, Pages, Version};

/// The most states of one file that are listed as [`Deviation::Mixed`]. If it has more, they are a sample.
const MOST_MIXED: u64 = 16;

/// One loss that distinguishes a crash state from the state in which everything persisted. A crash state has at most
/// one deviation for the journal and one for each file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Deviation {
    /// A journaled change is lost, together with all later ones.
    JournalFrom {
        /// The call that made it.
        call: usize,
    },
    /// A journaled change is lost alone. Only under [`Rules::Posix`].
    Change {
        /// The call that made it.
        call: usize,
    },
    /// None of a file's unsynced data survives.
    Data {
        /// The file.
        inode: u64,
    },
    /// A file loses its dirty pages from `page` on. The earlier ones survive.
    Tail {
        /// The file.
        inode: u64,
        /// The first page that is lost.
        page: u64,
    },
    /// One page keeps its old contents, and the file's other pages survive.
    Page {
        /// The file.
        inode: u64,
        /// The number of the page that keeps its old contents.
        page: u64,
    },
    /// An overwritten page is torn between two sectors, and the file's other pages survive.
    Sector {
        /// The file.
        inode: u64,
        /// The number of the page.
        page: u64,
        /// How many bytes at its start are new.
        bytes: usize,
    },
    /// A file keeps what was overwritten in place, but not the space and the length that its latest writes added.
    Allocation {
        /// The file.
        inode: u64,
        /// The first call whose additions are lost.
        call: usize,
    },
    /// Each of a file's dirty pages, and its length, is from a moment of its own.
    Mixed {
        /// The file.
        inode: u64,
        /// Selects the moments.
        number: u64,
    },
}

impl Deviation {
    /// The file whose data it loses.
    pub fn inode(self) -> Option<u64> {
        match self {
            Self::Data { inode }
            | Self::Tail { inode, .. }
            | Self::Page { inode, .. }
            | Self::Sector { inode, .. }
            | Self::Allocation { inode, .. }
            | Self::Mixed { inode, .. } => Some(inode),
            Self::JournalFrom { .. } | Self::Change { .. } => None,
        }
    }
}

fn loses(state: &[Deviation], pending: &Pending) -> bool {
    let loses_it = |deviation: &Deviation| match *deviation {
        Deviation::JournalFrom { call } => call <= pending.call,
        Deviation::Change { call } => call == pending.call,
        _ => false,
    };
    !pending.is_synced && state.iter().any(loses_it)
}

/// The deviations of the journal in `state`, and that of each file.
fn split(state: &[Deviation]) -> (Vec<Deviation>, BTreeMap<Inode, Deviation>) {
    let journal = state.iter().copied().filter(|it| it.inode().is_none());
    let files = state.iter().rev().filter_map(|it| Some((it.inode()?, *it)));
    (journal.collect(), files.collect())
}

/// Dirty pages that reach the disk together: one, unless the atomic unit is larger.
struct Unit {
    pages: Vec<u64>,
    /// The calls from which on its versions can be lost, in order. The last loses none.
    moments: Vec<usize>,
}

impl Unit {
    fn lose_from(&self, call: usize, survivors: &mut Survivors) {
        survivors
            .lost_from
            .extend(self.pages.iter().map(|page| (*page, call)));
    }
}

/// The number of ways to choose a moment for each unit, and one of so many lengths.
fn mixtures(units: &[Unit], lengths: usize) -> u64 {
    units
        .iter()
        .map(|unit| unit.moments.len() as u64)
        .fold(lengths as u64, u64::saturating_mul)
}

impl Model {
    /// The possible deviations: one list for the journal and one for each dirty file. The first
    /// deviation in each list loses the most.
    pub(crate) fn choices(&self) -> Vec<Vec<Deviation>> {
        let calls = || {
            self.journal
                .iter()
                .filter(|pending| !pending.is_synced)
                .map(|pending| pending.call)
        };
        let mut journal: Vec<Deviation> = calls().map(|call| Deviation::JournalFrom { call }).collect();
        if self.rules == Rules::Posix {
            journal.extend(calls().rev().skip(1).map(|call| Deviation::Change { call }));
        }
        let files = self.files.keys().map(|inode| self.choices_of(*inode));
        std::iter::once(journal)
            .chain(files)
            .filter(|choices| !choices.is_empty())
            .collect()
    }

    fn choices_of(&self, inode: Inode) -> Vec<Deviation> {
        let (units, status) = (self.units(inode), &self.files[&inode]);
        let (Some((_, earlier)), Ok(durable)) = (units.split_last(), self.durable.file(inode)) else {
            return Vec::new();
        };
        let firsts = || {
            units
                .iter()
                .map(|unit| (unit.pages[0], &status.dirty[&unit.pages[0]].versions[0]))
        };
        // Losing a page that was only appended loses the later ones too.
        let is_appended = |page: u64| {
            let first = &status.dirty[&page].versions[0];
            let is_beyond = first.call > status.reshaped && first.growth.end > durable.length();
            is_beyond && self.needed_beyond(inode, page, first).is_some()
        };
        let mut choices = vec![Deviation::Data { inode }];
        choices.extend(firsts().skip(1).map(|(page, _)| Deviation::Tail { inode, page }));
        let alone = earlier
            .iter()
            .map(|unit| unit.pages[0])
            .filter(|page| !is_appended(*page));
        choices.extend(alone.map(|page| Deviation::Page { inode, page }));
        choices.extend(firsts().flat_map(|(page, _)| self.sector_tears(inode, page)));
        let overwrites = self.dirty(inode).any(|(number, page)| {
            durable.has(number) && page.versions.iter().any(|version| version.overwrites)
        });
        let added = self
            .dirty(inode)
            .filter(|(number, page)| !durable.has(*number) || page.end() > durable.length());
        let call = added.map(|(_, page)| page.first).min().filter(|_| overwrites);
        choices.extend(call.map(|call| Deviation::Allocation { inode, call }));
        // The states above are all that a single append, or one overwrite of two pages, can leave.
        let count = mixtures(&units, self.lengths(inode).len());
        let is_one_append = firsts()
            .all(|(page, first)| is_appended(page) && !first.overwrites && first.call > self.last_sync);
        let is_rewritten = units.iter().any(|unit| unit.moments.len() > 2);
        let is_small = units.len() <= 2 && count == 1 << units.len();
        if is_rewritten || !status.extra_lengths.is_empty() || !(is_one_append || is_small) {
            choices.extend((0..count.min(MOST_MIXED)).map(|number| Deviation::Mixed { inode, number }));
        }
        choices
    }

    /// The ways in which a page can tear. Only one that replaces durable bytes can: new space is visible only once written.
    fn sector_tears(&self, inode: Inode, page: u64) -> Vec<Deviation> {
        let (Ok(live), Ok(durable)) = (self.live.file(inode), self.durable.file(inode)) else {
            return Vec::new();
        };
        let (start, unit) = (page * PAGE as u64, self.atomic_write.0);
        let end = durable.length().min(start + PAGE as u64);
        let discards_it = |pending: &Pending| pending.change.discarded().contains(&(end - 1));
        if !durable.has(page) || self.changes_of(inode).any(discards_it) {
            return Vec::new();
        }
        let sectors = durable
            .differing_sectors(page, live)
            .into_iter()
            .filter(|at| start + (*at as u64) < end);
        let units = BTreeSet::from_iter(sectors.map(|at| at / unit * unit));
        units
            .into_iter()
            .skip(1)
            .map(|bytes| Deviation::Sector { inode, page, bytes })
            .collect()
    }

    fn units(&self, inode: Inode) -> Vec<Unit> {
        let size = self.atomic_write.0.div_ceil(PAGE) as u64;
        let unit = |pages: &[(u64, &DirtyPage)]| {
            let calls = pages
                .iter()
                .flat_map(|(_, page)| &page.versions)
                .map(|version| version.call);
            Unit {
                pages: pages.iter().map(|(number, _)| *number).collect(),
                moments: Vec::from_iter(BTreeSet::from_iter(calls.chain([usize::MAX]))),
            }
        };
        self.changed_pages(inode)
            .chunk_by(|one, other| one.0 / size == other.0 / size)
            .map(unit)
            .collect()
    }

    /// The lengths that a file's unsynced writes can give it, after 0 for none of them.
    fn lengths(&self, inode: Inode) -> Vec<u64> {
        let size = self.atomic_write.0.max(PAGE) as u64;
        let ends = self
            .dirty(inode)
            .flat_map(|(_, page)| &page.versions)
            .map(|version| version.growth.end)
            .chain(self.files[&inode].extra_lengths.values().copied());
        let cuts = self
            .changes_of(inode)
            .map(|pending| pending.change.discarded())
            .filter(|bytes| bytes.end == u64::MAX);
        let least = cuts
            .map(|bytes| bytes.start)
            .fold(self.durable.file(inode).map_or(0, Pages::length), u64::min);
        let whole = |end: u64| {
            if end.is_multiple_of(PAGE as u64) {
                end.next_multiple_of(size)
            } else {
                end
            }
        };
        Vec::from_iter(BTreeSet::from_iter(
            ends.filter(|end| *end > least).map(whole).chain([0]),
        ))
    }

    /// The dirty pages of a file, except those that were overwritten with the same bytes. Empty if no crash state can
    /// give the file a name.
    pub(super) fn changed_pages(&self, inode: Inode) -> Vec<(u64, &DirtyPage)> {
        let (Some(status), Ok(durable)) = (self.files.get(&inode), self.durable.file(inode)) else {
            return Vec::new();
        };
        let has_name = |image: &Image| image.node(inode).is_ok_and(|node| node.links > 0);
        let is_journaled = || self.changes_of(inode).next().is_some();
        if status.dirty.is_empty() || !(has_name(&self.live) || has_name(&self.durable) || is_journaled()) {
            return Vec::new();
        }
        let is_reshaped = self
            .changes_of(inode)
            .any(|pending| pending.call == status.reshaped);
        let differs = |number, version: &Version| {
            is_reshaped
                || version.growth.end > durable.length()
                || version.bytes.bytes() != durable.page(number)
        };
        self.dirty(inode)
            .filter(|(number, page)| page.versions.iter().any(|version| differs(*number, version)))
            .collect()
    }

    /// The state in which everything unsynced is lost.
    pub(crate) fn everything_lost(&self) -> Vec<Deviation> {
        self.choices().iter().map(|choices| choices[0]).collect()
    }

    /// Returns `state` with its implied losses spelled out: a file whose data depends on a lost journal change gets a
    /// deviation of its own.
    pub(crate) fn explicit(&self, state: &[Deviation]) -> Vec<Deviation> {
        let (mut explicit, (journal, files)) = (state.to_vec(), split(state));
        for inode in self.files.keys().copied() {
            let call = self.first_lost_for(inode, &|pending| loses(&journal, pending));
            let is_later = |page: &DirtyPage| page.versions.iter().any(|version| version.call >= call);
            if files.contains_key(&inode) || !self.changed_pages(inode).iter().any(|(_, page)| is_later(page))
            {
                continue;
            }
            let data = Deviation::Data { inode };
            let loses_all = self.file(inode, &journal, None) == self.file(inode, &journal, Some(data));
            explicit.push(if loses_all {
                data
            } else {
                Deviation::Allocation { inode, call }
            });
        }
        explicit
    }

    /// The contents of the disk in `state`.
    pub(crate) fn image(&self, state: &[Deviation]) -> Image {
        let (mut image, (journal, files)) = (self.durable.clone(), split(state));
        let (lost, kept): (Vec<_>, Vec<_>) =
            self.journal.iter().partition(|pending| loses(&journal, pending));
        kept.iter().for_each(|pending| image.apply(&pending.change));
        for (inode, time) in lost.iter().rev().flat_map(|pending| &pending.former_times) {
            image
                .nodes
                .entry(*inode)
                .and_modify(|node| node.modified_ns = *time);
        }
        image.prune();
        for (inode, _) in self
            .files
            .iter()
            .filter(|(_, status)| !status.dirty.is_empty() || status.sync_failed)
        {
            image.change_file(*inode, |file| {
                *file = self.file(*inode, &journal, files.get(inode).copied());
            });
        }
        image
    }

    /// The contents of one file, with these deviations of the journal and its own.
    fn file(&self, inode: Inode, journal: &[Deviation], deviation: Option<Deviation>) -> Pages {
        let survivors = deviation
            .map(|deviation| self.survivors(inode, deviation))
            .unwrap_or_default();
        let mut file = self.contents(inode, &|pending| loses(journal, pending), &survivors);
        if let (Some(Deviation::Sector { page, bytes, .. }), Ok(durable)) =
            (deviation, self.durable.file(inode))
        {
            let offset = page * PAGE as u64 + bytes as u64;
            file.write(offset, &durable.read(offset, PAGE - bytes));
        }
        file
    }

    fn survivors(&self, inode: Inode, deviation: Deviation) -> Survivors {
        let (units, mut survivors) = (self.units(inode), Survivors::default());
        let lost = match deviation {
            Deviation::Data { .. } => 0..u64::MAX,
            Deviation::Tail { page, .. } => page..u64::MAX,
            Deviation::Page { page, .. } => page..page + 1,
            _ => 0..0,
        };
        for unit in units.iter().filter(|unit| lost.contains(&unit.pages[0])) {
            unit.lose_from(0, &mut survivors);
        }
        match deviation {
            Deviation::Allocation { call, .. } => survivors.unallocated_from = Some(call),
            Deviation::Mixed { mut number, .. } => {
                let (lengths, mut rng) = (self.lengths(inode), ChaCha8Rng::seed_from_u64(number));
                let is_sample = mixtures(&units, lengths.len()) > MOST_MIXED;
                // Each choice is the next digit of `number`. A sample differs from one crash point to the next.
                rng.set_stream(self.files[&inode].written as u64);
                let mut choose = |count: usize| {
                    let digit = (number % count as u64) as usize;
                    number /= count as u64;
                    if is_sample {
                        rng.random_range(0..count)
                    } else {
                        digit
                    }
                };
                survivors.length = Some(lengths[choose(lengths.len())]);
                for unit in &units {
                    unit.lose_from(unit.moments[choose(unit.moments.len())], &mut survivors);
                }
            }
            _ => {}
        }
        survivors
    }

    /// Whether some end of the journal, with some [`Deviation::Mixed`] of each file, gives `wanted`.
    pub(super) fn can_leave(&self, wanted: &Image) -> bool {
        let outline = |(path, _, node): (PathBuf, Inode, &Node)| {
            let attributes = node.attributes.clone();
            (
                path,
                discriminant(&node.kind),
                node.links,
                attributes.mode,
                attributes.extended,
            )
        };
        let cuts = self
            .journal
            .iter()
            .map(|pending| pending.call)
            .chain([usize::MAX]);
        cuts.map(|call| [Deviation::JournalFrom { call }]).any(|state| {
            let image = self.image(&state);
            let mut pairs = image.walk().into_iter().zip(wanted.walk());
            image
                .walk()
                .into_iter()
                .map(outline)
                .eq(wanted.walk().into_iter().map(outline))
                && pairs.all(|(ours, theirs)| {
                    wanted
                        .file(theirs.1)
                        .map_or(true, |file| self.can_leave_file(ours.1, &state, file))
                })
        })
    }

    fn can_leave_file(&self, inode: Inode, state: &[Deviation], wanted: &Pages) -> bool {
        let mut survivors = Survivors {
            length: Some(wanted.length()),
            ..Survivors::default()
        };
        let file = |survivors: &Survivors| self.contents(inode, &|pending| loses(state, pending), survivors);
        // The latest version that fits puts the weakest limit on the length.
        for unit in self.units(inode) {
            for moment in unit.moments.iter().rev() {
                unit.lose_from(*moment, &mut survivors);
                if unit
                    .pages
                    .iter()
                    .all(|page| file(&survivors).page(*page) == wanted.page(*page))
                {
                    break;
                }
            }
        }
        file(&survivors) == *wanted
    }

    /// One of the states of [`Model::choices`], in which most files keep a part of their unsynced data.
    pub(crate) fn torn_image(&self, rng: &mut impl RngExt) -> Image {
        let mut state = Vec::new();
        for choices in self.choices() {
            let is_file = choices[0].inode().is_some();
            let is_partial = is_file && choices.len() > 1 && rng.random_bool(0.75);
            // Each kind of deviation is equally likely, however many it has.
            let kinds = choices[usize::from(is_partial)..]
                .chunk_by(|one, other| discriminant(one) == discriminant(other));
            let among = Vec::from_iter(kinds).choose(rng).copied().unwrap_or_default();
            let persists = rng.random_bool(if is_file { 0.125 } else { 0.5 });
            state.extend(among.choose(rng).filter(|_| !persists));
        }
        self.image(&state)
    }

    /// Whether a power failure could tear some file between two pages or sectors.
    pub(crate) fn can_tear(&self) -> bool {
        let mut choices = self.files.keys().flat_map(|inode| self.choices_of(*inode));
        choices.any(|choice| matches!(choice, Deviation::Tail { .. } | Deviation::Sector { .. }))
    }
}

impl Deviation {
    /// Describes a partial loss of a file's data, in words that follow the file's name. `None` for other losses.
    pub fn tear(self) -> Option<String> {
        let byte = |page| page * PAGE as u64;
        Some(match self {
            Deviation::Tail { page, .. } => {
                format!("keeps its unsynced writes only up to byte {}", byte(page))
            }
            Deviation::Page { page, .. } => {
                format!("keeps its old page at byte {} among newer ones", byte(page))
            }
            Deviation::Sector { page, bytes, .. } => {
                format!(
                    "keeps only the first {bytes} bytes of its new page at byte {}",
                    byte(page)
                )
            }
            Deviation::Allocation { .. } => {
                "keeps what was overwritten, but not what was added last".to_owned()
            }
            Deviation::Mixed { .. } => {
                "has its pages and its length from different moments since its last sync".to_owned()
            }
            Deviation::Data { .. } | Deviation::JournalFrom { .. } | Deviation::Change { .. } => return None,
        })
    }
}
