//! Chooses the explanation for a counterexample, and builds the explanations for registers.

use rustc_hash::FxHashMap;

use super::cause::{Fate, Sight};
use super::facts::{Fact, Refusal};
use super::phrases::{Explainer, Explanation, did, named};
use super::words::Words;
use super::{Story, collections, own};
use crate::history::{History, NEVER, OpId, Value};
use crate::model::Domain;
use crate::verdict::Anomaly;

/// Explains a counterexample.
pub(crate) fn tell<D: Domain>(history: &History, domain: &D, story: &Story<'_>) -> Explanation {
    if domain.has_own_terms() {
        return own::tell(history, domain, story);
    }
    if let Some(explanation) = collections::tell(history, domain, story) {
        return explanation;
    }
    if domain.collection().is_some() {
        let words = Words::of(history);
        let facts = story.core.iter().filter_map(|&op| Fact::of(history, domain, op));
        return list(
            facts.map(|fact| did(&fact.call, fact.operation, &words)),
            story.core.len(),
        );
    }
    let explainer = Explainer::new(history, domain, story);
    let explanation = explainer.victim().and_then(|victim| {
        explainer
            .two_cas()
            .or_else(|| explainer.torn_cas())
            .or_else(|| explainer.blind_cas())
            .or_else(|| explainer.text(victim))
            .or_else(|| explainer.alone(victim))
            .or_else(|| explainer.appended(victim))
            .or_else(|| explainer.overwritten(victim))
            .or_else(|| explainer.seen_later(victim))
    });
    explanation.unwrap_or_else(|| {
        list(
            explainer.core.iter().map(|fact| explainer.did(fact)),
            explainer.core.len(),
        )
    })
}

/// The fallback explanation, which lists the first few of `count` operations.
fn list(operations: impl Iterator<Item = String>, count: usize) -> Explanation {
    let named = operations.take(LONGEST_LIST).collect::<Vec<_>>().join("; ");
    let sentence = match count {
        1 => format!("{named}, which nothing explains"),
        0..=LONGEST_LIST => format!("no order explains what these {count} operations saw: {named}"),
        _ => format!(
            "no order explains what these {count} operations saw: {named}; and {} more",
            count - LONGEST_LIST
        ),
    };
    Explanation::new(Anomaly::NoOrder, sentence)
}

impl<'a> Explainer<'a> {
    /// The observation that the explanation calls impossible. It is the counterexample's first read of a value that
    /// one of the counterexample's writes had already replaced. If there is none, it is the last observation to
    /// complete.
    fn victim(&self) -> Option<&Fact<'a>> {
        let observers = || {
            self.core
                .iter()
                .filter(|fact| fact.saw.is_some() || fact.missed.is_some())
        };
        let replaced = |victim: &&Fact<'a>| {
            let Some(value) = &victim.saw else { return false };
            let writes = self
                .core
                .iter()
                .filter(|fact| fact.made.is_some() && fact.before(victim));
            let end = victim.end();
            writes
                .filter(|write| write.made.as_ref() != Some(value))
                .any(|write| {
                    let mut makers = self.facts.makers(value);
                    makers.all(|maker| maker.before(write) || maker.start() > end)
                })
        };
        let first = observers()
            .filter(|fact| fact.made.is_none())
            .filter(replaced)
            .min_by_key(|fact| fact.end());
        first.or_else(|| observers().max_by_key(|fact| (fact.id() == self.stuck, fact.end())))
    }

    /// Two cas operations both replaced a value that was written only once.
    fn two_cas(&self) -> Option<Explanation> {
        for (at, second) in self.core.iter().enumerate().filter(|(_, fact)| fact.exchanged()) {
            let first = self.core[..at].iter().filter(|fact| fact.exchanged());
            let Some(first) = first.into_iter().find(|first| first.saw == second.saw) else {
                continue;
            };
            let value = second.saw.as_ref()?;
            let makers: Vec<&Fact<'a>> = self.facts.makers(value).collect();
            let times = makers.len() + usize::from(*value == self.init);
            if times != 1 {
                continue;
            }
            let once = match makers.first() {
                None => format!("{value} was the initial value and no client wrote it again"),
                Some(maker) => format!("{value} was written only once, by {}", self.who(maker)),
            };
            // If they did not overlap, the second may have compared correctly after the first write was lost.
            let (anomaly, meaning) = match first.before(second) {
                false => (Anomaly::NonAtomicCas, String::new()),
                true => self.became(second, first, value, Anomaly::LostWrite),
            };
            let sentence = format!(
                "{} and {} both succeeded on the same value: {once}{meaning}",
                self.did(first),
                self.did(second)
            );
            let concerned = makers.iter().map(|maker| maker.id()).collect();
            return Some(Explanation::new(anomaly, sentence).concerning(concerned));
        }
        None
    }

    /// A cas overlapped another write, and the operations would be linearizable if it had not compared.
    fn blind_cas(&self) -> Option<Explanation> {
        // The cas need not be in the counterexample: it may only be the writer of an observed value.
        let seen = |value: &Value| self.core.iter().any(|fact| fact.saw.as_ref() == Some(value));
        let concerned = |fact: &&Fact<'a>| {
            let core = self.core.iter().any(|one| one.id() == fact.id());
            core || fact.made.as_ref().is_some_and(seen)
        };
        let concerned: Vec<&Fact<'a>> = self.facts.iter().filter(concerned).take(CONCERNED + 1).collect();
        if concerned.len() > CONCERNED {
            return None;
        }
        let cas = concerned.iter().copied();
        let cas = cas.filter(|fact| fact.exchanged() && fact.end() != NEVER);
        let mut pairs = cas.flat_map(|cas| {
            let others = concerned.iter().copied().filter(|other| {
                other.changes()
                    && other.id() != cas.id()
                    && other.made != cas.saw
                    && !other.before(cas)
                    && !cas.before(other)
            });
            others.map(move |other| (cas, other)).collect::<Vec<_>>()
        });
        let (cas, other) =
            pairs.find(|(cas, _)| self.facts.legal_without_comparing(&self.core, cas, &self.init))?;
        let rest = self
            .core
            .iter()
            .filter(|fact| ![cas.id(), other.id()].contains(&fact.id()));
        let given = match self.given(rest) {
            given if given.is_empty() => given,
            given => format!(" (given that {given})"),
        };
        let (saw, made) = (cas.saw.as_ref()?, cas.made.as_ref()?);
        let sentence = format!(
            "{}, but {} at the same time, which must have come between: the cas found {saw} and wrote {made} when \
             {saw} had been replaced already{given}",
            self.did(cas),
            self.did(other)
        );
        Some(Explanation::new(Anomaly::NonAtomicCas, sentence))
    }

    /// A cycle of a cas and another write: the write replaced the expected value after the cas had compared, but
    /// before the cas wrote.
    fn torn_cas(&self) -> Option<Explanation> {
        let [one, two] = self.cycle[..] else { return None };
        let fact = |op: OpId| {
            let mut facts = self.core.iter().chain(self.facts.iter());
            facts.find(|fact| fact.id() == op)
        };
        let (one, two) = (fact(one)?, fact(two)?);
        let (cas, other) = match (one.exchanged(), two.exchanged()) {
            (true, _) if two.made.is_some() && two.saw != one.saw => (one, two),
            (_, true) if one.made.is_some() && one.saw != two.saw => (two, one),
            _ => return None,
        };
        // Without overlap, this is a stale read or a cas that matched an old value.
        if cas.before(other) || other.before(cas) {
            return None;
        }
        let (saw, made) = (cas.saw.as_ref()?, cas.made.as_ref()?);
        let sentence = format!(
            "{}, but {}: {saw} had been there before that and {made} was seen after it, so the cas found {saw} and \
             wrote {made} when {saw} had been replaced already",
            self.did(cas),
            self.did(other)
        );
        Some(Explanation::new(Anomaly::NonAtomicCas, sentence))
    }

    /// One observation that is impossible by itself.
    fn alone(&self, victim: &Fact<'a>) -> Option<Explanation> {
        if self.core.len() > 1 {
            return None;
        }
        let what = self.did(victim);
        if let Some(missed) = &victim.missed {
            let sentence = format!("{what}, but nothing had written anything but {missed} by then");
            return Some(Explanation::new(Anomaly::WrongMismatch, sentence));
        }
        let value = victim.saw.as_ref()?;
        if victim.contradicts_itself() {
            return Some(Explanation::new(
                Anomaly::WrongMismatch,
                format!("{what}, which is what it had expected"),
            ));
        }
        let makers = self.facts.makers(value);
        let first = makers.min_by_key(|maker| maker.start());
        Some(match (first, self.facts.refused(value)) {
            (None, Some(refused)) => self.wrote_although_refused(&what, value, &refused),
            (None, None) => {
                // Appends build values that no single operation wrote.
                let why = match self.facts.iter().any(|fact| fact.added.is_some()) {
                    true => format!("no operations invoked by then can produce {value}"),
                    false => self.facts.never_made(value, &self.init),
                };
                let sentence = format!("{what}, but {why}");
                Explanation::new(Anomaly::PhantomValue, sentence)
            }
            (Some(maker), _) if maker.start() > victim.end() => {
                let sentence = format!(
                    "{what}, but the first write of {value} was invoked by process {}, {}",
                    maker.operation.process(),
                    self.words.earliest(maker.operation)
                );
                Explanation::new(Anomaly::ReadFromTheFuture, sentence).concerning(vec![maker.id()])
            }
            (Some(_), _) => return None,
        })
    }

    /// A value was observed even though its write was reported as failed.
    fn wrote_although_refused(&self, what: &str, value: &Value, refused: &Refusal<'a>) -> Explanation {
        let (who, when) = (refused.operation.process(), self.when(refused.operation));
        // If a failed cas reported its own new value as the current one, it ran twice and returned the second result.
        // If it reported another value, the nodes diverged: it failed on a node that held that value, and succeeded
        // on a node that held the expected one.
        let (sentence, anomaly) = match &refused.found {
            Some(found) if found != value => (
                format!(
                    "{what}, but no client wrote {value}: the cas of process {who} {when} would have, but \
                     it failed, reporting {found} instead of the expected value"
                ),
                Anomaly::Divergence,
            ),
            _ => (
                format!(
                    "{what}, but no client wrote {value}: the write by process {who} {when} was reported \
                     as failed"
                ),
                Anomaly::FailedWriteVisible,
            ),
        };
        Explanation::new(anomaly, sentence).concerning(vec![refused.operation.id()])
    }

    /// A string that was read lacks an earlier append, or does not extend an earlier read.
    fn appended(&self, victim: &Fact<'a>) -> Option<Explanation> {
        let text = |value: &Value| match value {
            Value::Nil => Some(String::new()),
            other => other.as_str().map(str::to_owned),
        };
        let began = victim.start();
        let seen = text(victim.saw.as_ref()?)?;
        let grew = |fact: &&Fact<'a>| !self.facts.replaced(fact, victim);
        let earlier = |fact: &&Fact<'a>| fact.end() < began && grew(fact);
        let lost = self
            .core
            .iter()
            .filter(earlier)
            .filter(|fact| fact.call.f == "append");
        let lost = lost.filter(|fact| text(&fact.call.input).is_some_and(|piece| !seen.contains(&piece)));
        if let Some(lost) = lost.max_by_key(|fact| fact.end()) {
            let piece = text(&lost.call.input).unwrap_or_default();
            let sentence = format!(
                "{}, which lacks {}, but {}, before the former began",
                self.did(victim),
                named(&piece),
                self.did(lost)
            );
            return Some(Explanation::new(Anomaly::LostWrite, sentence));
        }
        let other = self.core.iter().filter(|fact| fact.id() != victim.id());
        let other = other.filter(|fact| self.core.len() == 2 || fact.end() < began);
        let other = other
            .filter(|fact| fact.call.f == "get" && self.appends && grew(fact))
            .find(|fact| {
                fact.saw
                    .as_ref()
                    .and_then(text)
                    .is_some_and(|before| !seen.starts_with(&before))
            })?;
        let (anomaly, why) = match other.saw.as_ref().and_then(text)?.starts_with(&seen) {
            true => (
                Anomaly::ReadsGoBackwards,
                "which is longer, before the former began",
            ),
            false => (Anomaly::NoOrder, "and neither is a prefix of the other"),
        };
        let sentence = format!("{}, but {}, {why}", self.did(victim), self.did(other));
        Some(Explanation::new(anomaly, sentence))
    }

    /// The observed value had been replaced before the observation began, and nothing wrote it again.
    fn overwritten(&self, victim: &Fact<'a>) -> Option<Explanation> {
        let began = victim.start();
        let earlier = |fact: &&Fact<'a>| fact.end() < began;
        let Some(value) = &victim.saw else {
            return self.never_another(victim);
        };
        let blockers = self.core.iter().filter(earlier);
        let blocker = blockers
            .filter(|fact| fact.left().is_some_and(|left| left != value))
            .max_by_key(|fact| (fact.made.is_some(), fact.end()))?;
        // The explanation holds only if no write could have restored the value.
        let back = |maker: &&Fact<'a>| maker.end() > blocker.start();
        if self
            .facts
            .makers(value)
            .filter(back)
            .any(|maker| maker.start() < victim.end())
        {
            return None;
        }
        let (what, other) = (self.did(victim), self.did(blocker));
        let before = self.before(value);
        let seen = blocker
            .made
            .as_ref()
            .is_none_or(|made| self.facts.iter().any(|fact| fact.saw.as_ref() == Some(made)));
        let otherwise = match (&blocker.made, &victim.made, seen) {
            (None, ..) => Anomaly::ReadsGoBackwards,
            (_, Some(_), _) => Anomaly::WrongCas,
            (_, None, true) => Anomaly::StaleRead,
            (_, None, false) => Anomaly::LostWrite,
        };
        let (anomaly, meaning) = self.became(victim, blocker, value, otherwise);
        let meaning = match (&blocker.made, seen) {
            (Some(made), false) if meaning.is_empty() => format!("; no client ever saw {made}"),
            _ => meaning,
        };
        let sentence = format!(
            "{what}, but {other}, before the former began, and nothing wrote {value} after it{before}{meaning}"
        );
        Some(Explanation::new(anomaly, sentence).concerning(self.ids_of_makers(value)))
    }

    /// Classifies and explains what happened to the value that `blocker` wrote or saw, given that `victim` later
    /// still saw `old`.
    fn became(
        &self,
        victim: &Fact<'a>,
        blocker: &Fact<'a>,
        old: &Value,
        otherwise: Anomaly,
    ) -> (Anomaly, String) {
        let Some(new) = blocker.left() else {
            return (otherwise, String::new());
        };
        let end = victim.end();
        let makers = self.facts.makers(old).map(Fact::start);
        let known = makers.filter(|&invoked| invoked < end).max();
        let own = victim.id();
        let mut first_made: FxHashMap<&Value, u32> = FxHashMap::default();
        for fact in self.facts.iter().filter(|fact| fact.id() != own) {
            if let Some(made) = &fact.made {
                first_made.entry(made).or_insert(fact.start());
            }
        }
        let again = self.facts.makers(old).chain(self.facts.makers(new));
        let again = again.map(Fact::start);
        let until = again.filter(|&invoked| invoked > end).min().unwrap_or(NEVER);
        // If the victim is a cas, the value that it wrote derives from the old one, so a read of it counts as a miss
        // too.
        let ours = victim.made.as_ref();
        let fate = self.facts.fate(blocker, victim, until, |value| {
            if value == new {
                Some(Sight::There)
            } else if value == old || Some(value) == ours {
                Some(Sight::Missing)
            } else {
                let later = first_made
                    .get(value)
                    .is_some_and(|&invoked| Some(invoked) > known);
                (later && ours.is_none()).then_some(Sight::Replaced)
            }
        });
        let deleted = new.is_nil() && !old.is_nil();
        let unacknowledged =
            self.facts.makers(old).count() > 0 && self.facts.makers(old).all(|maker| maker.end() == NEVER);
        match fate {
            Fate::Apart(one, other) => (Anomaly::Divergence, self.apart(one, other)),
            Fate::Gone { looked, last } if deleted || unacknowledged => (
                Anomaly::ResurrectedValue,
                format!("; {old} is back: {}", self.agree(looked, last)),
            ),
            Fate::Gone { looked, last } => (Anomaly::LostWrite, self.gone(&shown(new), looked, last)),
            Fate::Shown(later) if ours.is_none() => (Anomaly::StaleRead, self.shown(&shown(new), later)),
            Fate::Outrun(later) if ours.is_none() => (
                Anomaly::StaleRead,
                format!("; {}: the response was stale", self.did(later)),
            ),
            Fate::Shown(_) | Fate::Outrun(_) | Fate::Unsettled => (otherwise, String::new()),
        }
    }

    /// A cas reported a mismatch, but the register can only have held the expected value.
    fn never_another(&self, victim: &Fact<'a>) -> Option<Explanation> {
        let missed = victim.missed.as_ref()?;
        let began = victim.start();
        let before = self.core.iter().filter(|fact| fact.end() < began);
        let maker = before
            .filter(|fact| fact.left() == Some(missed))
            .max_by_key(|fact| fact.end())?;
        let sentence = format!(
            "{}, but {}, and the value cannot have changed since",
            self.did(victim),
            self.did(maker)
        );
        Some(Explanation::new(Anomaly::WrongMismatch, sentence))
    }

    /// The observed value had been replaced by another observed value, in any order of the concurrent operations.
    fn seen_later(&self, victim: &Fact<'a>) -> Option<Explanation> {
        let value = victim.saw.as_ref()?;
        let began = victim.start();
        let between = self
            .core
            .iter()
            .filter(|fact| fact.end() < began && fact.left().is_some_and(|left| left != value));
        let witness = between.max_by_key(|fact| (fact.made.is_none(), fact.end()))?;
        let others = self
            .core
            .iter()
            .filter(|fact| fact.id() != victim.id() && fact.id() != witness.id());
        let given = match self.given(others) {
            given if given.is_empty() => given,
            given => format!(", given that {given}"),
        };
        let otherwise = match victim.made {
            Some(_) => Anomaly::WrongCas,
            None => Anomaly::StaleRead,
        };
        let (anomaly, meaning) = self.became(victim, witness, value, otherwise);
        let sentence = format!(
            "{}, but {}, before the former began, and {value} cannot have reappeared{given}{meaning}",
            self.did(victim),
            self.did(witness)
        );
        Some(Explanation::new(anomaly, sentence).concerning(self.ids_of_makers(value)))
    }

    /// Joins further conditions with `and that`. A long list is cut short and ends with a count.
    fn given<'f>(&'f self, facts: impl Iterator<Item = &'f Fact<'a>>) -> String {
        let facts: Vec<&Fact<'a>> = facts.collect();
        let count = match facts.len() {
            0..=MOST_GIVEN => facts.len(),
            _ => MOST_GIVEN - 1,
        };
        let mut parts: Vec<String> = facts[..count].iter().map(|fact| self.did(fact)).collect();
        if facts.len() > count {
            parts.push(format!("{} other operations ran as listed", facts.len() - count));
        }
        parts.join(", and that ")
    }

    /// Describes where the value came from.
    fn before(&self, value: &Value) -> String {
        let known = self.core.iter().filter(|fact| fact.made.as_ref() == Some(value));
        match known.max_by_key(|fact| fact.end()) {
            Some(maker) => format!(" ({value} had been written by {})", self.who(maker)),
            None if *value == self.init => format!(" ({value} was the initial value)"),
            None => String::new(),
        }
    }

    /// The writes of this value that were invoked before its last observation in the counterexample completed.
    fn ids_of_makers(&self, value: &Value) -> Vec<OpId> {
        let seen = self.core.iter().filter(|fact| fact.saw.as_ref() == Some(value));
        let last = seen.map(Fact::end).max();
        self.facts
            .makers(value)
            .filter(|maker| last.is_none_or(|last| maker.start() < last))
            .map(Fact::id)
            .take(MAKERS_SHOWN)
            .collect()
    }
}

/// If more operations than this are involved, no single cas is blamed.
const CONCERNED: usize = 64;
/// The maximum number of conditions in an explanation.
const MOST_GIVEN: usize = 3;
/// Explanations truncate longer lists. The counterexample still has every operation.
const LONGEST_LIST: usize = 8;
/// How many writes of the same value are listed beside the core.
const MAKERS_SHOWN: usize = 16;

/// Formats a value for an explanation, with nil as a deletion.
fn shown(value: &Value) -> String {
    match value {
        Value::Nil => "that it had been deleted".to_owned(),
        other => other.to_string(),
    }
}
