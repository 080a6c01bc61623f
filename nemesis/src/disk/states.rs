//! The states that a power failure can leave, each described by how it differs from "everything persisted".

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::Rules;
use super::image::{Image, Inode};
use super::model::{DirtyPage, Model};

/// One loss that distinguishes a crash state from the state in which everything persisted. A crash state has at most
/// one deviation for the journal and one for each file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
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
    /// One overwritten page keeps its old contents.
    Page {
        /// The file.
        inode: u64,
        /// The number of the page that keeps its old contents.
        page: u64,
    },
}

impl Deviation {
    /// The file whose data it loses.
    pub fn inode(self) -> Option<u64> {
        match self {
            Self::Data { inode } | Self::Tail { inode, .. } | Self::Page { inode, .. } => Some(inode),
            Self::JournalFrom { .. } | Self::Change { .. } => None,
        }
    }

    fn loses_change(self, of: usize) -> bool {
        matches!(self, Self::JournalFrom { call } if call <= of) || self == Self::Change { call: of }
    }

    fn loses_page(self, (of, number): (Inode, u64)) -> bool {
        match self {
            Self::Data { inode } => inode == of,
            Self::Tail { inode, page } => inode == of && page <= number,
            Self::Page { inode, page } => inode == of && page == number,
            Self::JournalFrom { .. } | Self::Change { .. } => false,
        }
    }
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
        let pages = self.changed_pages(inode);
        let Some((_, earlier)) = pages.split_last() else {
            return Vec::new();
        };
        let tails = pages[1..]
            .iter()
            .map(|(page, _)| Deviation::Tail { inode, page: *page });
        let overwritten = earlier.iter().filter(|(_, dirty)| dirty.is_overwrite);
        let stale = overwritten.map(|(page, _)| Deviation::Page { inode, page: *page });
        [Deviation::Data { inode }]
            .into_iter()
            .chain(tails)
            .chain(stale)
            .collect()
    }

    /// The dirty pages of a file, except those that were overwritten with the same bytes. Empty if no crash state can
    /// give the file a name.
    pub(super) fn changed_pages(&self, inode: Inode) -> Vec<(u64, DirtyPage)> {
        let (Some(status), Ok(live), Ok(durable)) = (
            self.files.get(&inode),
            self.live.file(inode),
            self.durable.file(inode),
        ) else {
            return Vec::new();
        };
        let has_name = |image: &Image| image.node(inode).is_ok_and(|node| node.links > 0);
        let is_journaled = || self.journal.iter().any(|pending| pending.change.inode() == inode);
        if status.dirty.is_empty() || !(has_name(&self.live) || has_name(&self.durable) || is_journaled()) {
            return Vec::new();
        }
        let pages = status.dirty.iter().map(|(number, dirty)| (*number, *dirty));
        pages
            .filter(|(number, dirty)| !dirty.is_overwrite || live.page(*number) != durable.page(*number))
            .collect()
    }

    /// The state in which everything unsynced is lost.
    pub(crate) fn everything_lost(&self) -> Vec<Deviation> {
        self.choices().iter().map(|choices| choices[0]).collect()
    }

    /// Returns `state` with its implied losses spelled out: a file whose data depends on a lost journal change gets a
    /// deviation of its own.
    pub(crate) fn explicit(&self, state: &[Deviation]) -> Vec<Deviation> {
        let mut explicit = state.to_vec();
        let is_lost = |call| state.iter().any(|deviation| deviation.loses_change(call));
        let lost: Vec<_> = self
            .journal
            .iter()
            .filter(|pending| !pending.is_synced && is_lost(pending.call))
            .collect();
        for inode in self.files.keys().copied().filter(|_| !lost.is_empty()) {
            let first_lost = lost.iter().find(|pending| {
                self.rules == Rules::Journaled
                    || pending.change.changes_contents() && pending.change.inode() == inode
            });
            let Some(first_lost) = first_lost else { continue };
            let pages = self.changed_pages(inode);
            let needs_it =
                |(_, dirty): &(u64, DirtyPage)| !dirty.is_overwrite && dirty.last >= first_lost.call;
            let Some(place) = pages.iter().position(needs_it) else {
                continue;
            };
            let page = pages[place].0;
            if !state.iter().any(|deviation| deviation.loses_page((inode, page))) {
                explicit.retain(|deviation| deviation.inode() != Some(inode));
                explicit.push(if place == 0 {
                    Deviation::Data { inode }
                } else {
                    Deviation::Tail { inode, page }
                });
            }
        }
        explicit
    }

    /// The contents of the disk in `state`.
    pub(crate) fn image(&self, state: &[Deviation]) -> Image {
        let state = self.explicit(state);
        let mut image = self.durable.clone();
        for pending in &self.journal {
            if pending.is_synced || !state.iter().any(|deviation| deviation.loses_change(pending.call)) {
                image.apply(&pending.change);
            }
        }
        for inode in self.files.keys().copied() {
            let (Ok(live), Some(file)) = (self.live.file(inode), image.file_mut(inode)) else {
                continue;
            };
            for (number, dirty) in self.changed_pages(inode) {
                if !state
                    .iter()
                    .any(|deviation| deviation.loses_page((inode, number)))
                {
                    file.adopt(number, live, dirty.end);
                }
            }
        }
        image.prune();
        image
    }

    /// A random state, in which most files keep a part of their unsynced data.
    ///
    /// A device writes only a sector atomically. So if the first page that a file loses was overwritten in place, its
    /// first sectors may survive.
    pub(crate) fn torn_image(&self, rng: &mut impl RngExt) -> Image {
        let mut state = Vec::new();
        for choices in self.choices() {
            let (is_file, is_partial) = (choices[0].inode().is_some(), choices.len() > 1);
            let among = if is_file && is_partial && rng.random_bool(0.75) {
                &choices[1..]
            } else {
                &choices[..]
            };
            let persists = rng.random_bool(if is_file { 0.125 } else { 0.5 });
            state.extend(among.choose(rng).filter(|_| !persists));
        }
        let mut image = self.image(&state);
        for deviation in state {
            let Some(inode) = deviation.inode() else { continue };
            let first = self
                .changed_pages(inode)
                .into_iter()
                .find(|(page, _)| deviation.loses_page((inode, *page)));
            let (Some((page, _)), Ok(live)) = (
                first.filter(|(_, dirty)| dirty.is_overwrite),
                self.live.file(inode),
            ) else {
                continue;
            };
            let Some(file) = image.file_mut(inode) else {
                continue;
            };
            let sectors = file.differing_sectors(page, live);
            if sectors.len() > 1 {
                for sector in &sectors[..rng.random_range(1..sectors.len())] {
                    file.adopt_sector(page, *sector, live);
                }
            }
        }
        image
    }

    /// Whether a power failure could keep a part of some file's unsynced data.
    pub(crate) fn can_tear(&self) -> bool {
        self.files.keys().any(|inode| {
            match (
                &self.changed_pages(*inode)[..],
                self.live.file(*inode),
                self.durable.file(*inode),
            ) {
                ([(page, dirty)], Ok(live), Ok(durable)) => {
                    dirty.is_overwrite && durable.differing_sectors(*page, live).len() > 1
                }
                (pages, ..) => pages.len() > 1,
            }
        })
    }
}
