//! Decides what a store or a check has shown on the state that a crash left, where no runner drives it.
//!
//! A single store gets its writes in a known order, so one rule covers every value of `durability`: what the store holds
//! must result from a prefix of those writes, and for `acknowledged` that prefix must have all acknowledged ones. A
//! [`Rule`] finds that prefix for one kind of load. The screen of a state asks in memory. A finding is decided again
//! from the folder that `stored.rs` writes.

mod dumps;
mod key_value;
mod own;
mod seen;
mod stored;
mod violation;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use anyhow::Result;
use checker::history::Value;
use ordeal_model::{Durability, Invocation};

pub use dumps::change;
pub use key_value::apply;
pub use own::OwnRule;
pub use seen::{CheckFailure, Failure, Observed, Opening, Read, Recovery, Seen, Unusable, words};
pub use stored::Timing;
pub(crate) use stored::{MODEL, Rejudged};
pub use violation::{Symptom, Violation, is_same_bug};

/// The writes until a crash.
#[derive(Debug, Clone, Copy, Default)]
pub struct Past<'a> {
    /// Those that were sent and not refused, in order.
    pub writes: &'a [Invocation],
    /// How many of them were acknowledged.
    pub acknowledged: usize,
    /// The results of the acknowledged writes, in order. The results of later writes may follow.
    pub results: &'a [Value],
    /// The ranges of `writes` that were concurrent, and so may have taken effect in any order.
    pub batches: &'a [Range<usize>],
    /// What a command had printed, in pieces.
    pub output: &'a [Vec<u8>],
}

/// Tells which state a prefix of the writes leads to.
#[derive(Clone, Copy)]
pub enum Rule<'a> {
    KeyValue,
    Own(&'a OwnRule),
    /// The result of each write is the dump after it. The map gives the name of each request's text.
    Dumps(&'a BTreeMap<String, String>),
}

/// What a store must hold after some writes.
#[derive(Clone, Copy)]
pub struct Promise<'a> {
    pub rule: Rule<'a>,
    pub durability: Durability,
    pub past: Past<'a>,
}

/// How the data of a store differs from its acknowledged writes.
struct Deviation {
    /// Whether a shorter prefix of the writes explains it.
    is_prefix: bool,
    text: String,
    request: Option<String>,
}

impl Promise<'_> {
    /// How `seen` breaks this promise, if it does.
    pub fn check(&self, seen: Seen) -> Result<Option<Violation>> {
        let violation = match &seen {
            Seen::Recovery(recovery) => self.check_recovery(recovery)?,
            Seen::Reads { found, is_restarted } => self.check_reads(found, *is_restarted)?,
            Seen::Failure(failure) => failure.violation(),
        };
        let evidence = violation::Evidence {
            seen,
            sent: self.past.writes.len(),
            acknowledged: self.past.acknowledged,
        };
        Ok(violation.map(|it| Violation {
            evidence: Some(Arc::new(evidence)),
            ..it
        }))
    }

    /// Why the store may not hold `found`, if it may not.
    pub fn objection(&self, found: &Observed) -> Result<Option<String>> {
        Ok(self.check_data(found)?.map(|it| it.text))
    }

    fn check_reads(&self, found: &Observed, is_restarted: bool) -> Result<Option<Violation>> {
        let mut violation = self.check_data(found)?;
        if let Some(violation) = violation.as_mut().filter(|_| !is_restarted) {
            violation.text.insert_str(0, "without a restart, ");
        }
        Ok(violation)
    }

    fn check_data(&self, found: &Observed) -> Result<Option<Violation>> {
        let deviation = match self.rule {
            _ if self.durability == Durability::Opens => None,
            Rule::KeyValue => key_value::deviation(self.past, found),
            Rule::Own(rule) => rule.deviation(self.past, found)?,
            Rule::Dumps(names) => dumps::deviation(self.past, found, names),
        };
        Ok(deviation.and_then(|it| self.violation(it)))
    }

    /// `None` if `durability` allows it.
    fn violation(&self, deviation: Deviation) -> Option<Violation> {
        let symptom = match (self.durability, deviation.is_prefix) {
            (Durability::Opens, _) | (Durability::Prefix, true) => return None,
            (Durability::Acknowledged, true) => Symptom::LostWrite,
            (_, false) => Symptom::WrongData,
        };
        Some(Violation {
            request: deviation.request,
            ..Violation::new(symptom, deviation.text)
        })
    }

    fn check_recovery(&self, recovery: &Recovery) -> Result<Option<Violation>> {
        let first = match &recovery.first {
            Ok(first) => first,
            Err(unusable) => return Ok(Some(unusable.violation("does not open"))),
        };
        if let Some(violation) = self.check_data(first)? {
            return Ok(Some(violation));
        }
        let delayed = match &recovery.again {
            Err(unusable) => {
                Some(unusable.violation("opens, but not for further writes, a kill and another start"))
            }
            Ok(again) => self.check_again(first, again, recovery)?,
        };
        let delayed = delayed.map(|it| Violation {
            is_delayed: true,
            ..it
        });
        Ok(delayed.or_else(|| recovery.assertion.as_ref()?.violation()))
    }

    /// The store held `first`, took the further writes of `recovery`, was killed, and now holds `again`.
    fn check_again(
        &self,
        first: &Observed,
        again: &Observed,
        recovery: &Recovery,
    ) -> Result<Option<Violation>> {
        let violation = match self.rule {
            Rule::KeyValue => key_value::later_deviations(self.past, (first, again), &recovery.further)
                .and_then(|all| {
                    all.into_iter()
                        .try_fold(None, |_, it| self.violation(it).map(Some))?
                }),
            // Its program cannot say which prefix of the writes the first start has kept.
            Rule::Own(_) if self.durability != Durability::Acknowledged => None,
            Rule::Own(rule) => (rule.later_objection(self.past, recovery, again)?)
                .map(|it| Violation::new(Symptom::WrongData, it)),
            Rule::Dumps(_) => dumps::later_deviation(first, again).and_then(|it| self.violation(it)),
        };
        Ok(violation.map(|it| Violation {
            text: format!(
                "the store recovers, but after further writes and a kill, {}",
                it.text
            ),
            ..it
        }))
    }
}
