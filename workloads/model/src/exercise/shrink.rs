//! Finds the fewest requests and faults that show a finding.
//!
//! A [`Shrinker`] proposes many parts of one sequence at once, since they can share a restart. [`minimize`] tries one
//! script at a time, for findings that need a new cluster.

use nemesis::{FaultKind, FaultSpec};

use super::keys::KEYS;
use super::script::{Case, Request, Script};

fn remove_fault<'a>(
    faults: &mut Vec<FaultSpec>,
    index: usize,
    requests: impl Iterator<Item = &'a mut Request>,
) {
    faults.remove(index);
    requests.for_each(|it| it.after -= usize::from(it.after > index));
}

/// The kill that a power failure includes.
pub fn as_kill(fault: &FaultSpec) -> Option<FaultSpec> {
    let FaultKind::PowerFailure { target, .. } = fault.kind.clone() else {
        return None;
    };
    Some(FaultKind::Kill { target }.into())
}

impl Case {
    pub fn size(&self) -> (usize, usize, usize) {
        let harsher = self
            .faults
            .iter()
            .filter(|it| !matches!(it.kind, FaultKind::Kill { .. }));
        (self.faults.len(), harsher.count(), self.requests.len())
    }

    /// Returns a copy of the case with only its first `length` requests, and all its faults.
    pub fn start(&self, length: usize) -> Self {
        self.keeping(|index, _| index < length)
    }

    fn keeping(&self, keep: impl Fn(usize, &Request) -> bool) -> Self {
        let kept = self
            .requests
            .iter()
            .enumerate()
            .filter(|(index, it)| keep(*index, it));
        Self {
            faults: self.faults.clone(),
            requests: kept.map(|(_, it)| it.clone()).collect(),
        }
    }
}

pub struct Shrinker {
    /// The field that must differ.
    pub field: String,
    pub best: Case,
    pub is_done: bool,
    /// The texts of the requests that the last candidates could not do without.
    needed: Vec<String>,
    has_new_faults: bool,
}

impl Shrinker {
    pub fn new(field: String, best: Case) -> Self {
        Self {
            field,
            best,
            is_done: false,
            needed: Vec::new(),
            has_new_faults: true,
        }
    }

    /// Smaller cases. The first lack one request each. `kill` is tried in place of a stop.
    pub fn candidates(&self, kill: Option<&FaultSpec>) -> Vec<Case> {
        let (best, length) = (&self.best, self.best.requests.len());
        let mut all = Vec::from_iter((0..length).map(|gone| best.keeping(|index, _| index != gone)));
        let mut add = |case: Case| {
            if case != *best && !all.contains(&case) {
                all.push(case);
            }
        };
        for key in (1..=KEYS).map(|key| format!("{{prefix}}{key}")) {
            add(best.keeping(|_, it| it.is_accepted && it.text.contains(&key)));
        }
        for cut in 0..length {
            add(best.keeping(|index, it| index < cut && it.is_accepted || self.needed.contains(&it.text)));
            add(best.keeping(|index, it| index == cut || self.needed.contains(&it.text)));
        }
        for (index, fault) in best.faults.iter().enumerate().filter(|_| self.has_new_faults) {
            let (mut without, mut weaker) = (best.clone(), best.clone());
            remove_fault(&mut without.faults, index, without.requests.iter_mut());
            add(without);
            let for_stop = kill.filter(|_| matches!(fault.kind, FaultKind::Stop { .. }));
            if let Some(kill) = as_kill(fault).or(for_stop.cloned()) {
                weaker.faults[index] = kill;
                add(weaker);
            }
        }
        all
    }

    /// `results` has, for each candidate in which the field differed, the part of it that had run by then.
    pub fn advance(&mut self, results: Vec<Option<Case>>) {
        let needed = self
            .best
            .requests
            .iter()
            .zip(&results)
            .filter(|(_, result)| result.is_none());
        self.needed = needed.map(|(it, _)| it.text.clone()).collect();
        match results.into_iter().flatten().min_by_key(Case::size) {
            Some(smaller) => {
                self.has_new_faults = smaller.faults != self.best.faults;
                self.best = smaller;
            }
            None => self.is_done = true,
        }
    }
}

/// Removes the items for which its function, called once for each in order, returns false.
type Filter = fn(&mut Script, &mut dyn FnMut() -> bool);

/// For rounds, sequences, faults and requests.
const FILTERS: [Filter; 4] = [
    |script, keep| script.rounds.retain(|_| keep()),
    |script, keep| {
        script
            .rounds
            .iter_mut()
            .for_each(|it| it.sequences.retain(|_| keep()));
    },
    |script, keep| {
        for round in &mut script.rounds {
            for index in (0..round.faults.len()).rev().filter(|_| !keep()) {
                remove_fault(&mut round.faults, index, round.sequences.iter_mut().flatten());
            }
        }
    },
    |script, keep| {
        let sequences = script.rounds.iter_mut().flat_map(|it| &mut it.sequences);
        sequences.for_each(|it| it.retain(|_| keep()));
    },
];

/// Removes ever smaller parts of `script` while it `fails`, which returns `None` to stop. Returns whether it finished.
pub fn minimize<E>(
    script: &mut Script,
    mut fails: impl FnMut(&Script) -> Result<Option<bool>, E>,
) -> Result<bool, E> {
    for filter in FILTERS {
        let without = |script: &Script, gone: std::ops::Range<usize>| {
            let (mut rest, mut count) = (script.clone(), 0_usize);
            filter(&mut rest, &mut || {
                count += 1;
                !gone.contains(&(count - 1))
            });
            (rest, count)
        };
        // The first candidate keeps only the last item.
        let mut size = without(script, 0..0).1.saturating_sub(1).max(1);
        while size > 0 {
            let mut start = 0;
            while let (candidate, count) = without(script, start..start + size)
                && start + size <= count
            {
                let is_empty = candidate.rounds.iter().all(|it| it.sequences.is_empty());
                match if is_empty { Some(false) } else { fails(&candidate)? } {
                    Some(true) => *script = candidate,
                    Some(false) => start += size,
                    None => return Ok(false),
                }
            }
            size /= 2;
        }
    }
    let mut weaker = script.clone();
    for fault in weaker.rounds.iter_mut().flat_map(|it| &mut it.faults) {
        *fault = as_kill(fault).unwrap_or(fault.clone());
    }
    if weaker != *script {
        match fails(&weaker)? {
            Some(true) => *script = weaker,
            other => return Ok(other.is_some()),
        }
    }
    Ok(true)
}
