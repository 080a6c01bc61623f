//! Explanations for append-only string keys.

use itertools::Itertools;
use rustc_hash::{FxHashMap, FxHashSet};

use super::cause::{Fate, Sight};
use super::facts::Fact;
use super::phrases::{Explainer, Explanation, named};
use crate::history::{NEVER, Value};
use crate::sort::ColdSort;
use crate::verdict::Anomaly;

/// The pieces that clients tried to append to a key, with their operations.
struct Pieces<'f, 'a> {
    by: FxHashMap<&'f str, Vec<&'f Fact<'a>>>,
    longest: usize,
    /// The key's initial string.
    start: &'f str,
    /// The spine: the longest string that was read, without `start`. `spine_pieces` has its pieces. Almost every
    /// other read is a prefix of it and need not be split again.
    spine: &'f str,
    spine_pieces: Vec<&'f str>,
    /// The end offset of each piece of the spine.
    ends: Vec<usize>,
    /// The index of each piece's first occurrence in the spine.
    places: FxHashMap<&'f str, usize>,
}

/// A string split into pieces: the first `shared` pieces of the spine, followed by `rest`.
struct Parts<'t> {
    shared: usize,
    rest: Vec<&'t str>,
}

/// The pieces of an observed string, as a list and as a set.
struct Seen<'f> {
    list: Vec<&'f str>,
    all: FxHashSet<&'f str>,
    /// The length of the prefix shared with the spine, in pieces.
    shared: usize,
}

impl<'f, 'a> Pieces<'f, 'a> {
    /// Returns `None` if anything other than `append` changes the key.
    fn of(explainer: &'f Explainer<'a>) -> Option<Self> {
        let mut by: FxHashMap<&'f str, Vec<&'f Fact<'a>>> = FxHashMap::default();
        for fact in explainer.facts.iter().filter(|fact| fact.changes()) {
            by.entry(fact.added.as_ref()?.as_str()?).or_default().push(fact);
        }
        let start = whole(explainer.init())?;
        let texts = explainer.facts.iter().filter_map(|fact| fact.saw.as_ref());
        Self::new(by, start, texts)
    }

    fn new(
        by: FxHashMap<&'f str, Vec<&'f Fact<'a>>>,
        start: &'f str,
        texts: impl Iterator<Item = &'f Value>,
    ) -> Option<Self> {
        let longest = by.keys().map(|piece| piece.len()).max()?;
        let texts = texts.filter_map(|text| whole(text)?.strip_prefix(start));
        let spine = texts.max_by_key(|text| text.len()).unwrap_or_default();
        let mut pieces = Self {
            by,
            longest,
            start,
            spine,
            spine_pieces: Vec::new(),
            ends: Vec::new(),
            places: FxHashMap::default(),
        };
        pieces.spine_pieces = pieces.greedily(spine);
        let mut end = 0;
        for (at, piece) in pieces.spine_pieces.iter().enumerate() {
            end += piece.len();
            pieces.ends.push(end);
            pieces.places.entry(*piece).or_insert(at);
        }
        Some(pieces)
    }

    /// Splits a string into pieces, taking the longest match first. Text that matches no piece is taken up to the
    /// next comma.
    fn greedily<'t>(&self, text: &'t str) -> Vec<&'t str> {
        let mut pieces = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let known = (1..=self.longest.min(rest.len())).rev();
            let known = known
                .filter_map(|length| rest.get(..length))
                .find(|piece| self.by.contains_key(piece));
            let piece = known.unwrap_or_else(|| {
                let end = rest.find(',').map_or(rest.len(), |comma| comma + 1);
                &rest[..end]
            });
            pieces.push(piece);
            rest = &rest[piece.len()..];
        }
        pieces
    }

    /// The number of ways to split a string into appended pieces, capped at two.
    fn ways(&self, text: &str) -> u8 {
        let mut lengths: Vec<usize> = self.by.keys().map(|piece| piece.len()).collect();
        lengths.cold_sort();
        lengths.dedup();
        let mut ways = vec![0u8; text.len() + 1];
        ways[0] = 1;
        for end in 1..=text.len() {
            for length in lengths.iter().take_while(|&&length| length <= end) {
                let before = ways[end - length];
                if before > 0
                    && text
                        .get(end - length..end)
                        .is_some_and(|piece| self.by.contains_key(piece))
                {
                    ways[end] = (ways[end] + before).min(2);
                }
            }
        }
        ways[text.len()]
    }

    /// Whether the split in `seen` is unambiguous: either it is the only way to split the string into appended
    /// pieces, or there is no such way.
    fn is_certain(&self, seen: &Seen<'_>) -> bool {
        match self.ways(&seen.list.concat()) {
            0 => true,
            1 => seen.list.iter().all(|piece| self.by.contains_key(piece)),
            _ => false,
        }
    }

    /// Like `greedily`, but reuses the split of the spine as far as possible. `None` if the value is not a string or
    /// does not begin with `start`.
    fn split<'t>(&self, text: &'t Value) -> Option<Parts<'t>> {
        let grown = whole(text)?.strip_prefix(self.start)?;
        let common = match self.spine.starts_with(grown) {
            true => grown.len(),
            false => {
                let pairs = self.spine.bytes().zip(grown.bytes());
                pairs.take_while(|(one, other)| one == other).count()
            }
        };
        // A piece of the spine can be reused if all bytes examined to match it are in the common prefix.
        let within = |at: usize| {
            let begins = at.checked_sub(1).map_or(0, |before| self.ends[before]);
            begins + self.longest <= common && self.ends[at] <= common
        };
        let mut shared = self.ends.partition_point(|&end| end <= common);
        while shared > 0 && !within(shared - 1) {
            shared -= 1;
        }
        let taken = shared.checked_sub(1).map_or(0, |last| self.ends[last]);
        Some(Parts {
            shared,
            rest: self.greedily(&grown[taken..]),
        })
    }

    /// All pieces of a string.
    fn list(&self, text: &'f Value) -> Option<Vec<&'f str>> {
        let parts = self.split(text)?;
        let mut list = self.spine_pieces[..parts.shared].to_vec();
        list.extend(parts.rest);
        Some(list)
    }

    fn seen(&self, text: &'f Value) -> Option<Seen<'f>> {
        let list = self.list(text)?;
        let same = list.iter().zip(&self.spine_pieces);
        Some(Seen {
            all: list.iter().copied().collect(),
            shared: same.take_while(|(one, other)| one == other).count(),
            list,
        })
    }

    /// Whether a text that was read has this piece.
    fn sight(&self, text: &Value, piece: &str) -> Option<Sight> {
        let there = self.hold(&self.split(text)?, piece);
        Some(if there { Sight::There } else { Sight::Missing })
    }

    /// Whether a string contains a piece.
    fn hold(&self, parts: &Parts<'_>, piece: &str) -> bool {
        let there = self.places.get(piece).is_some_and(|&at| at < parts.shared);
        there || parts.rest.contains(&piece)
    }

    /// Whether the string `parts` has `piece` followed later by some piece of `seen`. `behind` is the result of
    /// [`Self::behind`] for the same `piece` and `seen`.
    fn follows(&self, parts: &Parts<'_>, piece: &str, behind: Option<usize>, seen: &Seen<'_>) -> bool {
        if self.places.get(piece).is_some_and(|&at| at < parts.shared) {
            return behind.is_some_and(|at| at < parts.shared)
                || parts.rest.iter().any(|piece| seen.all.contains(piece));
        }
        let mut rest = parts.rest.iter().skip_while(|other| **other != piece);
        rest.any(|piece| seen.all.contains(piece))
    }

    /// The index of the first piece of the spine that is in `seen`, searching from the position of `piece`.
    fn behind(&self, piece: &str, seen: &Seen<'_>) -> Option<usize> {
        let from = *self.places.get(piece)?;
        let behind = self.spine_pieces[from..].iter();
        let at = behind.enumerate().find(|(_, piece)| seen.all.contains(*piece));
        at.map(|(at, _)| from + at)
    }

    /// The first pair of pieces in which the two strings differ. `None` if one is a prefix of the other.
    fn parting<'t>(&'t self, seen: &'t Seen<'_>, parts: &'t Parts<'_>) -> Option<(&'t str, &'t str)> {
        let same = seen.shared.min(parts.shared);
        let spine = self.spine_pieces[same..parts.shared].iter();
        let other = spine.chain(parts.rest.iter());
        let mut pairs = seen.list[same..].iter().zip(other);
        pairs
            .find(|(one, other)| one != other)
            .map(|(one, other)| (*one, *other))
    }
}

impl<'a> Explainer<'a> {
    /// Explains a violation on an append-only key.
    pub(super) fn text(&self, victim: &Fact<'a>) -> Option<Explanation> {
        let texts = self.facts.iter().filter_map(|fact| fact.saw.as_ref()?.as_str());
        if texts.map(str::len).sum::<usize>() > LONGEST {
            return None;
        }
        let pieces = Pieces::of(self)?;
        let seen = pieces.seen(victim.saw.as_ref()?)?;
        self.unasked(victim, &seen, &pieces)
            .or_else(|| self.lacking(victim, &seen, &pieces))
            .or_else(|| self.disordered(victim, &seen, &pieces))
    }

    /// A piece occurs more often than it was appended.
    fn unasked(&self, victim: &Fact<'a>, seen: &Seen<'_>, pieces: &Pieces<'_, 'a>) -> Option<Explanation> {
        let end = victim.end();
        let times = seen.list.iter().copied().counts();
        for &piece in &seen.list {
            let times = times[piece];
            let asked = pieces.by.get(piece).into_iter().flatten();
            let asked: Vec<&Fact<'a>> = asked.filter(|fact| fact.start() < end).copied().collect();
            if asked.len() >= times {
                continue;
            }
            if !pieces.is_certain(seen) {
                return None;
            }
            let what = self.did(victim);
            let (anomaly, concerned, why) = match (&asked[..], self.facts.refused(&Value::from(piece))) {
                ([], Some(refused)) => {
                    let (process, when) = (refused.operation.process(), self.when(refused.operation));
                    let why = format!(", but the append by process {process} {when} was reported as failed");
                    (Anomaly::FailedWriteVisible, vec![refused.operation.id()], why)
                }
                ([], None) => {
                    let why = format!(", but no client had appended {piece} by then");
                    (Anomaly::PhantomValue, Vec::new(), why)
                }
                (several, _) => {
                    let (seen, appended) = (times_in_words(times), times_in_words(several.len()));
                    let by = several.iter().map(|fact| self.who(fact)).join(" and by ");
                    let why = format!(
                        " {seen}, but it was appended {appended}, by {by}: the write took effect again"
                    );
                    (
                        Anomaly::Duplicate,
                        several.iter().map(|fact| fact.id()).collect(),
                        why,
                    )
                }
            };
            let sentence = format!("{what}, which contains {piece}{why}");
            return Some(Explanation::new(anomaly, sentence).concerning(concerned));
        }
        None
    }

    /// A read lacks a piece that had been appended or read before it began.
    fn lacking(&self, victim: &Fact<'a>, seen: &Seen<'_>, pieces: &Pieces<'_, 'a>) -> Option<Explanation> {
        // Only operations that completed before the victim began count: two concurrent reads could be explained
        // either way.
        let earlier = self
            .core
            .iter()
            .filter(|fact| fact.id() != victim.id() && fact.before(victim));
        let evidence = earlier.filter_map(|fact| {
            let had = match (&fact.added, &fact.saw) {
                (Some(piece), _) => vec![piece.as_str()?],
                (None, Some(text)) => pieces.list(text)?,
                _ => return None,
            };
            let missing = had.into_iter().find(|piece| !seen.all.contains(piece))?;
            Some((fact, missing))
        });
        let (fact, missing) = evidence.max_by_key(|(fact, _)| (fact.added.is_some(), fact.end()))?;
        let again = self.facts.iter().filter(|fact| {
            fact.added.as_ref().and_then(Value::as_str) == Some(missing) && fact.start() > victim.end()
        });
        let until = again.map(Fact::start).min().unwrap_or(NEVER);
        let fate = self
            .facts
            .fate(fact, victim, until, |text| pieces.sight(text, missing));
        // Look for a read in which the missing piece precedes a piece that the victim saw. If there is one, the
        // victim has a gap and is not merely stale.
        let behind = pieces.behind(missing, seen);
        let gap = self.facts.iter().find(|other| {
            let parts = other.saw.as_ref().and_then(|text| pieces.split(text));
            parts.is_some_and(|parts| pieces.follows(&parts, missing, behind, seen))
        });
        let looked_before = self.facts.iter().any(|other| {
            let parts = other.saw.as_ref().and_then(|text| pieces.split(text));
            other.before(victim) && parts.is_some_and(|parts| pieces.hold(&parts, missing))
        });
        let named = named(missing);
        let (anomaly, meaning) = match (fate, gap) {
            (Fate::Apart(one, other), _) => (Anomaly::Divergence, self.apart(one, other)),
            (Fate::Gone { looked, last }, _) => (Anomaly::LostWrite, self.gone(named, looked, last)),
            (Fate::Shown(_) | Fate::Outrun(_) | Fate::Unsettled, Some(other)) => (
                Anomaly::Divergence,
                format!(
                    "; but {}, where {named} comes before what was read here without it: the nodes applied \
                     different writes",
                    self.did(other)
                ),
            ),
            (Fate::Shown(later) | Fate::Outrun(later), None) => {
                (Anomaly::StaleRead, self.shown(named, later))
            }
            (Fate::Unsettled, None) if looked_before => (Anomaly::ReadsGoBackwards, String::new()),
            (Fate::Unsettled, None) => (Anomaly::LostWrite, format!("; no client ever saw {named}")),
        };
        let longer = match fact.added {
            Some(_) => "",
            None => ", with it,",
        };
        let (victim, fact) = (self.did(victim), self.did(fact));
        let sentence =
            format!("{victim}, which lacks {named}, but {fact}{longer} before the former began{meaning}");
        Some(Explanation::new(anomaly, sentence))
    }

    /// Two strings were read, and neither is a prefix of the other.
    fn disordered(&self, victim: &Fact<'a>, seen: &Seen<'_>, pieces: &Pieces<'_, 'a>) -> Option<Explanation> {
        let mut others = self
            .facts
            .iter()
            .filter(|fact| fact.id() != victim.id() && fact.added.is_none());
        let (other, has_ours, here, there) = others.find_map(|fact| {
            let parts = pieces.split(fact.saw.as_ref()?)?;
            let (here, there) = pieces.parting(seen, &parts)?;
            let (here, there) = (here.to_owned(), there.to_owned());
            Some((fact, pieces.hold(&parts, &here), here, there))
        })?;
        let (anomaly, meaning) = match (seen.all.contains(&*there), has_ours) {
            // Each read has a piece that the other lacks, or both have the two pieces in different orders.
            (false, false) | (true, true) => (Anomaly::Divergence, String::new()),
            // Only one read lacks a piece. Later observations show whether that piece was lost.
            (has_theirs, _) => {
                let lost = if has_theirs { &here } else { &there };
                let (first, last) = match victim.before(other) {
                    true => (victim, other),
                    false => (other, victim),
                };
                match self
                    .facts
                    .fate(first, last, NEVER, |text| pieces.sight(text, lost))
                {
                    Fate::Apart(one, other) => (Anomaly::Divergence, self.apart(one, other)),
                    Fate::Gone { looked, last } => (Anomaly::LostWrite, self.gone(named(lost), looked, last)),
                    Fate::Shown(_) | Fate::Outrun(_) | Fate::Unsettled => {
                        (Anomaly::Divergence, String::new())
                    }
                }
            }
        };
        let meaning = match meaning.is_empty() {
            true => ": the nodes applied different writes".to_owned(),
            false => meaning,
        };
        let sentence = format!(
            "{}, but {}, and neither is a prefix of the other: their common prefix is followed by {} \
                 in one and {} in the other{meaning}",
            self.did(victim),
            self.did(other),
            named(&here),
            named(&there)
        );
        Some(Explanation::new(anomaly, sentence))
    }
}

/// If the observed strings total more bytes than this, they are not split.
const LONGEST: usize = 4 << 20;

/// A value as a string, with nil as the empty string.
fn whole(value: &Value) -> Option<&str> {
    match value {
        Value::Nil => Some(""),
        other => other.as_str(),
    }
}

fn times_in_words(times: usize) -> String {
    match times {
        1 => "once".to_owned(),
        2 => "twice".to_owned(),
        more => format!("{more} times"),
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Splitting gives the same pieces with and without the spine, even if some pieces are prefixes of others or
    /// were never appended.
    #[test]
    fn texts_fall_apart_alike_with_the_longest_and_without() {
        let mut random = ChaCha8Rng::seed_from_u64(7);
        let mut shared = 0;
        for case in 0..100 {
            let pieces = &["a", "ab", "abc,", "b", "c,", "ü", "a,ü"][random.random_range(0..4)..];
            let by = || pieces.iter().map(|piece| (*piece, Vec::new())).collect();
            let mut text = |length: usize| -> String {
                let letters = ["a", "b", "c", ",", "ü", "x"];
                (0..length)
                    .map(|_| letters[random.random_range(0..letters.len())])
                    .collect()
            };
            let spine = text(24);
            let mut texts: Vec<Value> = Vec::new();
            for length in 0..20 {
                let beginning: String = spine.chars().take(length).collect();
                texts.push(Value::from(beginning.clone() + &text(length % 3)));
                texts.push(Value::from(beginning));
            }
            texts.push(Value::from(spine));
            let apart = Pieces::new(by(), "", texts.iter()).expect("there are pieces");
            for text in &texts {
                let whole = text.as_str().expect("it is one");
                let plain = apart.greedily(whole);
                assert_eq!(
                    apart.list(text),
                    Some(plain.clone()),
                    "case {case}: {whole:?} of {:?}",
                    apart.spine
                );
                let parts = apart.split(text).expect("it is a text");
                shared += parts.shared;
                for piece in ["a", "ab", "c,", "x", "ü"] {
                    assert_eq!(
                        apart.hold(&parts, piece),
                        plain.contains(&piece),
                        "case {case}: {piece} in {whole:?}"
                    );
                }
                for other in &texts {
                    let seen = apart.seen(other).expect("it is a text");
                    let pairs = seen.list.iter().zip(&plain);
                    let parting = pairs
                        .map(|(one, other)| (*one, *other))
                        .find(|(one, other)| one != other);
                    assert_eq!(
                        apart.parting(&seen, &parts),
                        parting,
                        "case {case}: {other:?} and {whole:?}"
                    );
                    for piece in ["a", "b", "x"] {
                        let mut behind = plain.iter().skip_while(|other| **other != piece);
                        let follows = behind.any(|piece| seen.all.contains(piece));
                        let actual = apart.follows(&parts, piece, apart.behind(piece, &seen), &seen);
                        assert_eq!(actual, follows, "case {case}: {piece} in {whole:?}, of {other:?}");
                    }
                }
            }
        }
        assert!(shared > 1000, "only {shared} pieces were known from the longest");
    }
}
