//! Resolves the unknown order of pairs of register versions.
//!
//! Who reads a version comes before whoever wrote a later one (Papadimitriou 1979 calls the two ways to put a pair of
//! versions a choice of his polygraph). One of the two ways often closes a cycle, and then it was the other; where both
//! do, no order explains the history. What is left is put in the order in which the writers completed, one pair after
//! the other, as long as that contradicts nothing.

use std::cmp::Reverse;
use std::time::Instant;

/// Larger sets of who precedes whom are not held, in words of 64 transactions: 64 MB.
const MOST_WORDS: usize = 8 << 20;
/// Nor are more pairs of versions: 16 MB, each of which is looked at once for every choice.
const MOST_PAIRS: usize = 1 << 20;

/// After so many choices it is kept what has come of them.
const CHOICES_KEPT: usize = 64;
/// How many pairs are looked at before nobody knows: a second or two.
const MOST_LOOKS: usize = 1 << 26;

/// A version of a key: who wrote it, if anybody did, and who else read it.
#[derive(Clone, Debug, Default)]
pub(super) struct Version {
    pub(super) writer: Option<u32>,
    pub(super) readers: Vec<u32>,
}

/// What came of putting the versions in order.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Put {
    /// This order of the transactions contradicts nothing.
    Ordered(Vec<u32>),
    /// There is none.
    Never,
    /// Nobody knows.
    Open,
}

/// Who precedes whom among the transactions.
#[derive(Clone)]
struct Precedence {
    words: usize,
    /// By transaction, a bit for each that comes after it.
    after: Vec<u64>,
}

/// How long it may go on.
struct Patience {
    deadline: Option<Instant>,
    /// How many pairs may still be looked at.
    looks: usize,
}

impl Patience {
    fn is_over(&self) -> bool {
        self.looks == 0 || self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }
}

/// Two versions of a key, by place.
type Pair = (usize, usize);

/// Puts the transactions that are `there` in an order in which everybody finds the version that he read. `leads` says
/// for each vertex of the dependency graph where its edges lead; the first so many vertices are transactions.
pub(super) fn put(
    leads: &[Vec<u32>],
    there: &[bool],
    keys: &[Vec<Version>],
    completed: &[u32],
    deadline: Option<Instant>,
) -> Put {
    let mut patience = Patience {
        deadline,
        looks: MOST_LOOKS,
    };
    let all_pairs: usize = keys.iter().map(|versions| versions.len().pow(2) / 2).sum();
    let Some(mut order) = Precedence::of(leads, there.len()).filter(|_| all_pairs <= MOST_PAIRS) else {
        return Put::Open;
    };
    for versions in keys {
        let writers = || versions.iter().filter_map(|version| version.writer);
        for version in versions {
            if patience.is_over() {
                return Put::Open;
            }
            let after_all = |reader: &u32| version.writer.is_none_or(|writer| order.add(writer, *reader));
            if !version.readers.iter().all(after_all) {
                return Put::Never;
            }
            // What was there at first comes before everything.
            let first =
                |reader: &u32| writers().all(|writer| writer == *reader || order.add(*reader, writer));
            if version.writer.is_none() && !version.readers.iter().all(first) {
                return Put::Never;
            }
        }
    }
    let mut open: Vec<Vec<Pair>> = keys.iter().map(|versions| pairs(versions, completed)).collect();
    if !order.settle(keys, &mut open, &mut patience) {
        return Put::Never;
    }
    // The rest is a matter of taste, as long as it goes well, which it mostly does: so what was is kept only now and then.
    let mut key = 0;
    let mut kept: Option<(Precedence, Vec<Vec<Pair>>, usize)> = None;
    let (mut since, mut with_care) = (0usize, 0usize);
    while key < open.len() {
        let Some(&(one, two)) = open[key].first() else {
            key += 1;
            continue;
        };
        if patience.is_over() {
            return Put::Open;
        }
        if kept.is_none() || with_care > 0 || since >= CHOICES_KEPT {
            // That takes time as well.
            let size = order.after.len() / 8 + open.iter().map(Vec::len).sum::<usize>();
            patience.looks = patience.looks.saturating_sub(size);
            (kept, since) = (Some((order.clone(), open.clone(), key)), 0);
        }
        let (one, two) = (&keys[key][one], &keys[key][two]);
        if order.replace(one, two) && order.settle(keys, &mut open, &mut patience) {
            (since, with_care) = (since + 1, with_care.saturating_sub(1));
            continue;
        }
        (order, open, key) = kept.take().expect("it was kept before the first choice");
        if since > 0 {
            // One of these was wrong: once more, each by itself.
            with_care = since + 1;
        } else if order.replace(two, one) && order.settle(keys, &mut open, &mut patience) {
            with_care = with_care.saturating_sub(1);
        } else {
            return Put::Open;
        }
    }
    Put::Ordered(order.sorted(there, completed))
}

/// All pairs of written versions, by when their writers completed: neighbours first, since where they are in order the
/// others mostly are as well.
fn pairs(versions: &[Version], completed: &[u32]) -> Vec<Pair> {
    let end = |place: usize| versions[place].writer.map(|writer| completed[writer as usize]);
    let mut places: Vec<usize> = (0..versions.len())
        .filter(|&at| versions[at].writer.is_some())
        .collect();
    places.sort_by_key(|&place| end(place));
    let apart = |distance: usize| {
        let later = places[distance..].iter().copied();
        places.iter().copied().zip(later)
    };
    (1..places.len()).flat_map(apart).collect()
}

impl Precedence {
    /// Nothing if that is too much to hold, or if there is a cycle already.
    fn of(leads: &[Vec<u32>], transactions: usize) -> Option<Precedence> {
        let words = transactions.div_ceil(64);
        if leads.len().saturating_mul(words) > MOST_WORDS {
            return None;
        }
        let mut precedence = Precedence {
            words,
            after: vec![0; leads.len() * words],
        };
        // Whoever leads nowhere first.
        let mut comes_from: Vec<Vec<u32>> = vec![Vec::new(); leads.len()];
        let mut waits: Vec<usize> = leads.iter().map(Vec::len).collect();
        for (from, leads) in leads.iter().enumerate() {
            leads
                .iter()
                .for_each(|&to| comes_from[to as usize].push(from as u32));
        }
        let mut next: Vec<usize> = (0..leads.len()).filter(|&at| waits[at] == 0).collect();
        let mut met = 0;
        while let Some(to) = next.pop() {
            met += 1;
            for &from in &comes_from[to] {
                let from = from as usize;
                precedence.take_over(from, to, to < transactions);
                waits[from] -= 1;
                if waits[from] == 0 {
                    next.push(from);
                }
            }
        }
        precedence.after.truncate(transactions * words);
        (met == leads.len()).then_some(precedence)
    }

    /// What comes after `to` comes after `from`, and `to` itself if it `counts`.
    fn take_over(&mut self, from: usize, to: usize, counts: bool) {
        for word in 0..self.words {
            self.after[from * self.words + word] |= self.after[to * self.words + word];
        }
        if counts {
            self.after[from * self.words + to / 64] |= 1 << (to % 64);
        }
    }

    fn precedes(&self, one: u32, two: u32) -> bool {
        let (one, two) = (one as usize, two as usize);
        self.after[one * self.words + two / 64] >> (two % 64) & 1 == 1
    }

    /// Puts one before another; false if it comes after it.
    fn add(&mut self, one: u32, two: u32) -> bool {
        if one == two || self.precedes(two, one) {
            return false;
        }
        if !self.precedes(one, two) {
            for at in 0..(self.after.len() / self.words) as u32 {
                if at == one || self.precedes(at, one) {
                    self.take_over(at as usize, two as usize, true);
                }
            }
        }
        true
    }

    /// Whether one version may have been replaced by another one.
    fn may_replace(&self, before: &Version, after: &Version) -> bool {
        let Some(writer) = after.writer else { return false };
        let too_late = |reader: &u32| *reader != writer && self.precedes(writer, *reader);
        before.writer.is_none_or(|before| !self.precedes(writer, before))
            && !before.readers.iter().any(too_late)
    }

    /// Puts one version before another one; false if that contradicts what is known.
    fn replace(&mut self, before: &Version, after: &Version) -> bool {
        let Some(writer) = after.writer else { return false };
        before.writer.is_none_or(|before| self.add(before, writer))
            && before
                .readers
                .iter()
                .all(|&reader| reader == writer || self.add(reader, writer))
    }

    /// Orders every pair that can be ordered in one way only, until none is left or patience is over; false if one cannot be
    /// in any.
    fn settle(&mut self, keys: &[Vec<Version>], open: &mut [Vec<Pair>], patience: &mut Patience) -> bool {
        loop {
            let (mut found, mut late) = (false, patience.is_over());
            for (versions, open) in keys.iter().zip(open.iter_mut()) {
                let mut possible = true;
                patience.looks = patience.looks.saturating_sub(open.len());
                open.retain(|&(one, two)| {
                    if late {
                        return true;
                    }
                    let (one, two) = (&versions[one], &versions[two]);
                    let stays = match (self.may_replace(one, two), self.may_replace(two, one)) {
                        (true, true) => return true,
                        (true, false) => self.replace(one, two),
                        (false, true) => self.replace(two, one),
                        (false, false) => false,
                    };
                    possible &= stays;
                    (found, late) = (true, patience.is_over());
                    false
                });
                if !possible {
                    return false;
                }
            }
            if !found || late {
                return true;
            }
        }
    }

    /// The transactions that are there: who has more behind him comes first.
    fn sorted(&self, there: &[bool], completed: &[u32]) -> Vec<u32> {
        let behind = |at: usize| -> u32 {
            let words = &self.after[at * self.words..(at + 1) * self.words];
            words.iter().map(|word| word.count_ones()).sum()
        };
        let mut order: Vec<u32> = (0..there.len() as u32).filter(|&at| there[at as usize]).collect();
        order.sort_by_cached_key(|&at| (Reverse(behind(at as usize)), completed[at as usize]));
        order
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(writer: u32, readers: &[u32]) -> Version {
        Version {
            writer: Some(writer),
            readers: readers.to_vec(),
        }
    }

    fn put_free(transactions: usize, keys: &[Vec<Version>]) -> Put {
        let completed: Vec<u32> = (0..transactions as u32).collect();
        put(
            &vec![Vec::new(); transactions],
            &vec![true; transactions],
            keys,
            &completed,
            None,
        )
    }

    /// Two write x, and each of two readers saw one of them and the other's second write: whichever write of x came
    /// last, somebody missed it.
    #[test]
    fn where_both_ways_close_a_cycle_there_is_no_order() {
        let x = vec![version(0, &[2]), version(1, &[3])];
        let (p, q) = (vec![version(0, &[3])], vec![version(1, &[2])]);
        assert_eq!(put_free(4, &[x.clone(), p.clone(), q]), Put::Never);
        let Put::Ordered(order) = put_free(4, &[x, p]) else {
            panic!("there is one");
        };
        assert_eq!(order, [0, 2, 1, 3]);
    }

    /// The second reader of x saw nothing of it yet.
    #[test]
    fn what_was_there_at_first_was_read_before_all_writes() {
        let initial = Version {
            writer: None,
            readers: vec![1],
        };
        let Put::Ordered(order) = put_free(2, &[vec![initial, version(0, &[])]]) else {
            panic!("there is one");
        };
        assert_eq!(order, [1, 0]);
    }
}
