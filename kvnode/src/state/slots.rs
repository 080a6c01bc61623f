//! Slots: the fixed units in which keys are assigned to groups.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The number of slots. Stored data depends on it, and so do clients that compute a key's slot.
pub(crate) const SLOTS: u16 = 1024;

/// A number below [`SLOTS`].
pub(crate) type Slot = u16;

/// The slot of a key: the CRC-32 of its tag, or of the whole key if it has none.
pub(crate) fn slot_of(key: &str) -> Slot {
    let hashed = tag_of(key).unwrap_or(key);
    (crc32fast::hash(hashed.as_bytes()) % u32::from(SLOTS)) as Slot
}

/// The slot of all keys that start with `prefix`, if it contains a whole tag.
pub(crate) fn slot_of_prefix(prefix: &str) -> Option<Slot> {
    tag_of(prefix).map(|_| slot_of(prefix))
}

/// The text between the first `{` and the next `}`, unless it is empty. This is the rule of Redis Cluster.
fn tag_of(key: &str) -> Option<&str> {
    let (tag, _) = key.split_once('{')?.1.split_once('}')?;
    (!tag.is_empty()).then_some(tag)
}

/// A set of slots. Its text form is `0-99,512`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SlotSet([u64; SLOTS as usize / 64]);

impl SlotSet {
    pub(crate) const ALL: SlotSet = SlotSet([u64::MAX; SLOTS as usize / 64]);

    pub(crate) fn contains(&self, slot: Slot) -> bool {
        self.0[usize::from(slot / 64)] >> (slot % 64) & 1 == 1
    }

    pub(crate) fn contains_key(&self, key: &str) -> bool {
        self.contains(slot_of(key))
    }

    pub(crate) fn insert(&mut self, slot: Slot) {
        self.0[usize::from(slot / 64)] |= 1 << (slot % 64);
    }

    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Slot> {
        (0..SLOTS).filter(move |slot| self.contains(*slot))
    }

    pub(crate) fn union(self, other: SlotSet) -> SlotSet {
        SlotSet(std::array::from_fn(|at| self.0[at] | other.0[at]))
    }

    pub(crate) fn intersection(self, other: SlotSet) -> SlotSet {
        SlotSet(std::array::from_fn(|at| self.0[at] & other.0[at]))
    }

    pub(crate) fn without(self, other: SlotSet) -> SlotSet {
        SlotSet(std::array::from_fn(|at| self.0[at] & !other.0[at]))
    }

    /// A slot that is in none of the sets, or in several.
    pub(crate) fn not_covered_once(sets: impl IntoIterator<Item = SlotSet>) -> Option<Slot> {
        let (mut covered, mut twice) = (SlotSet::default(), SlotSet::default());
        for set in sets {
            twice = twice.union(covered.intersection(set));
            covered = covered.union(set);
        }
        SlotSet::ALL.without(covered).union(twice).iter().next()
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> SlotSet {
        let mut set = SlotSet::default();
        slots.into_iter().for_each(|slot| set.insert(slot));
        set
    }
}

impl fmt::Display for SlotSet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slots: Vec<Slot> = self.iter().collect();
        let ranges = slots.chunk_by(|one, next| one + 1 == *next).map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            _ => run[0].to_string(),
        });
        out.write_str(&ranges.collect::<Vec<_>>().join(","))
    }
}

impl FromStr for SlotSet {
    type Err = String;

    fn from_str(text: &str) -> Result<SlotSet, String> {
        let slot = |text: &str| text.trim().parse().ok().filter(|slot| *slot < SLOTS);
        text.split(',').try_fold(SlotSet::default(), |set, range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            match (slot(first), slot(last)) {
                (Some(first), Some(last)) if first <= last => Ok(set.union((first..=last).collect())),
                _ => Err(format!(
                    "'{range}' is not a slot or a range of slots: use numbers from 0 to {}, as in 0-99,512",
                    SLOTS - 1
                )),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_the_crc_of_the_tag_or_the_key() {
        // 0xCBF43926 is the check value of CRC-32.
        assert_eq!(u32::from(slot_of("123456789")), 0xCBF4_3926 % 1024);
        assert_eq!(slot_of("user:{123456789}:{name}"), slot_of("123456789"));
        assert_eq!(tag_of("a{{b}}"), Some("{b"));
        for untagged in ["a{}{b}", "a{b", "a}b{"] {
            assert_eq!(tag_of(untagged), None, "{untagged}");
        }
    }

    #[test]
    fn sets_are_read_and_written_as_ranges() {
        let set: SlotSet = "1023, 0-63,64,70-70".parse().unwrap();
        assert_eq!((set.to_string().as_str(), set.len()), ("0-64,70,1023", 67));
        for wrong in ["", "1024", "5-4", "a", "1,,2", "-1"] {
            assert!(wrong.parse::<SlotSet>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn gaps_and_overlaps_are_found() {
        let check = |sets: [&str; 2]| SlotSet::not_covered_once(sets.map(|set| set.parse().unwrap()));
        assert_eq!(check(["0-9", "10-1023"]), None);
        assert_eq!(check(["0-9", "11-1023"]), Some(10));
        assert_eq!(check(["0-9", "9-1023"]), Some(9));
    }
}
