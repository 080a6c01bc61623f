//! Turns a request that failed an audit into a finding or a doubt, and dates its outage.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome, Value};
use ordeal_model::{IncidentKind, REQUEST, START, Signature};

use super::{Baseline, FEWEST_FAILURES, first_fault, starved_ms};
use crate::Finding;
use crate::analysis::audit::{Audit, FailingRequest, Reply, error_kind};
use crate::analysis::exercise::{is_exercise, name_of};
use crate::analysis::numbers::seconds;
use crate::analysis::operations::has_result;
use crate::analysis::summary::Conduct;
use crate::judge::incident::{Incident, is_write, node_of};

/// How much of the failing nodes is stuck.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extent {
    Everything,
    Function,
    Keys,
}

pub(super) struct Outage<'a> {
    history: &'a History,
    conduct: &'a Conduct,
    audit: &'a Audit,
    pub(super) failure: &'a FailingRequest,
    /// When the audit began and ended.
    span: (Nanos, Nanos),
    pub(super) extent: Extent,
    /// The last success of what is stuck, and the failures at its node since then.
    worked: Option<Operation<'a>>,
    failed: Vec<Operation<'a>>,
}

fn end_of(operation: Operation<'_>) -> Nanos {
    operation.completed_at().unwrap_or(operation.invoked_at())
}

/// Whether the rounds of the workload `exercise` have found the failure. Its function is then the name of a
/// [`Failing`](ordeal_model::Failing), which says all that is known of its extent.
fn is_of_round(history: &History, failure: &FailingRequest) -> bool {
    is_exercise(history) && failure.function != REQUEST
}

impl<'a> Outage<'a> {
    pub(super) fn of(
        history: &'a History,
        conduct: &'a Conduct,
        (end, audit): &'a (Nanos, Audit),
        failure: &'a FailingRequest,
    ) -> Self {
        let (began, kind) = (
            Nanos(end.0.saturating_sub(audit.lasted_ms * 1_000_000)),
            error_kind(&failure.error),
        );
        let is_at_node = |it: &Operation<'_>| {
            it.invoked_at() < *end && failure.nodes.iter().any(|node| node == node_of(*it))
        };
        let is_of_round = is_of_round(history, failure);
        let is_alike = |it: &Operation<'_>| match is_of_round {
            true => name_of(*it) == failure.function,
            false => it.f() == failure.function && is_write(*it) == failure.writes,
        };
        let is_ok = |it: &Operation<'_>| it.outcome() == Outcome::Ok;
        let has_error = |it: &Operation<'_>| it.error().is_some_and(|it| error_kind(it) == kind);
        let mut all = Vec::from_iter(history.operations().filter(is_at_node));

        let healed = last_heal(conduct, began).unwrap_or_default();
        let calm = all
            .iter()
            .filter(|it| it.invoked_at() >= healed && node_of(**it) == failure.node);
        let onset = calm
            .clone()
            .find(|it| is_alike(it) && has_error(it))
            .map_or(began, |it| end_of(*it));
        let extent = if is_of_round || failure.is_intermittent {
            Extent::Function
        } else if !all.iter().any(|it| it.invoked_at() > began && has_result(*it)) {
            Extent::Everything
        } else if calm
            .clone()
            .any(|it| it.invoked_at() > onset.min(began) && is_alike(it) && is_ok(it))
        {
            Extent::Keys
        } else {
            Extent::Function
        };

        all.retain(|it| match extent {
            Extent::Everything => true,
            Extent::Function => is_alike(it),
            Extent::Keys => {
                is_alike(it) && it.key().as_ref().and_then(Value::as_str) == failure.key.as_deref()
            }
        });
        let worked = all
            .iter()
            .copied()
            .rfind(|it| is_ok(it) && (extent != Extent::Keys || it.invoked_at() < onset));
        all.retain(|it| {
            has_error(it)
                && worked.is_none_or(|last| it.invoked_at() > last.invoked_at() && it.node() == last.node())
        });
        Self {
            history,
            conduct,
            audit,
            failure,
            span: (began, *end),
            extent,
            worked,
            failed: all,
        }
    }

    /// The last success and the first failure, if the outage began before any fault.
    pub(super) fn before_any_fault(&self) -> Option<(Nanos, Nanos)> {
        let established = end_of(*self.failed.get(FEWEST_FAILURES as usize - 1)?);
        (established < first_fault(self.conduct)).then_some((end_of(self.worked?), end_of(self.failed[0])))
    }

    /// When its audit ended.
    pub(super) fn end(&self) -> Nanos {
        self.span.1
    }

    /// Whether a node does not become ready.
    fn is_of_start(&self) -> bool {
        is_of_round(self.history, self.failure) && self.failure.function == START
    }

    fn function(&self) -> &str {
        match (self.failure.function.as_str(), self.failure.writes) {
            ("txn", true) => "writing txn",
            ("txn", false) => "read-only txn",
            (name, _) => name,
        }
    }

    /// What the audit saw.
    pub(super) fn observation(&self) -> String {
        let FailingRequest { key, node, error, .. } = self.failure;
        let key = key.as_ref().map(|key| format!(" of {key}")).unwrap_or_default();
        let how = if self.failure.is_intermittent {
            "most of the time "
        } else {
            ""
        };
        format!(
            "the {}{key} at {node} still failed {how}after {} of retries, with no fault active and no other load: {error}",
            self.function(),
            seconds(self.audit.lasted_ms)
        )
    }

    /// Why the request cannot be said to have failed for the whole recovery limit, and what to do about it.
    pub(super) fn why_not_stalled(&self) -> Option<String> {
        let starved_ms = starved_ms(self.history, self.span.0..self.span.1);
        // An audit may last several times its limit, so short breaks between periods of starvation could add up to the
        // limit without ever letting the store recover.
        let is_starved =
            self.audit.lasted_ms.saturating_sub(starved_ms) < self.audit.limit_ms.max(starved_ms);
        match self.failure.reply {
            Reply::Refused => Some(
                "If the store may refuse it for good, as when a product is sold out, give that response the outcome \
                 `mismatch`"
                    .to_owned(),
            ),
            Reply::Empty => Some("Check whether the node has stopped delivering new data".to_owned()),
            _ => is_starved.then(|| {
                format!(
                    "This machine was overloaded for {} of that time, so repeat the run on an idle one",
                    seconds(starved_ms)
                )
            }),
        }
    }

    /// Why `baseline` does not show that the request can work, and what to do about it.
    pub(super) fn why_not_a_bug(&self, baseline: Baseline<'_>) -> Option<String> {
        match baseline {
            Baseline::Control(_) | Baseline::NoFaults => baseline.why_not_a_bug(&self.failure.stall()),
            Baseline::SameRequest => (!self.has_worked_exactly()).then(|| {
                "The store may have a limit: this very request never worked, and Ordeal cannot start this cluster \
                 again for a control. Test it in the lab or with --cluster compose"
                    .to_owned()
            }),
        }
    }

    /// Whether the audit failed with a request whose function, key and input had succeeded before.
    fn has_worked_exactly(&self) -> bool {
        let kind = error_kind(&self.failure.error);
        let alike = || (self.history.operations()).filter(|it| it.f() == self.failure.function);
        let failed = alike().filter(|it| {
            (self.span.0..self.span.1).contains(&it.invoked_at())
                && it.error().is_some_and(|it| error_kind(it) == kind)
        });
        let failed = BTreeSet::from_iter(failed.map(|it| (it.key(), it.input())));
        alike().any(|it| {
            it.outcome() == Outcome::Ok
                && end_of(it) < self.span.0
                && failed.contains(&(it.key(), it.input()))
        })
    }

    fn headline(&self) -> String {
        if self.is_of_start() {
            return format!(
                "{} does not start after the faults were healed",
                self.failure.node
            );
        }
        let nodes = self.failure.is_served.then(|| self.failure.nodes.join(", "));
        let place = nodes.as_ref().map(|it| format!(" at {it}")).unwrap_or_default();
        let subject = match self.extent {
            Extent::Everything => nodes.map(|it| format!(" of {it}")).unwrap_or_default(),
            Extent::Function => format!(" of {}{place}", self.function()),
            Extent::Keys => format!(" of {} on some keys{place}", self.function()),
        };
        match self.before_any_fault().is_some() || last_heal(self.conduct, self.span.0).is_none() {
            true => format!("An outage{subject} began before any fault, and never ended"),
            false => format!("No recovery{subject} after the faults were healed"),
        }
    }

    pub(super) fn incident(&self) -> Incident {
        let failure = self.failure;
        let describe = |it: Operation<'_>| {
            let key = it.key().map(|key| format!(" of {key}")).unwrap_or_default();
            format!("the {}{key} at {}", it.f(), node_of(it))
        };
        let mut facts = Vec::from_iter(
            self.worked
                .map(|it| (end_of(it), format!("{} succeeded", describe(it)))),
        );
        facts.extend(self.failed.first().map(|it| {
            (
                end_of(*it),
                format!("{} failed: {}", describe(*it), it.error().unwrap_or_default()),
            )
        }));
        // Reports and signatures cite the faults between the first fact and the last.
        if let Some((_, onset)) = self.before_any_fault() {
            facts.push((
                onset,
                format!("this lasted until {}, when {}", self.span.1, self.observation()),
            ));
        } else {
            facts.extend(
                last_heal(self.conduct, self.span.0).map(|at| (at, "the last fault was healed".to_owned())),
            );
            facts.push((self.span.1, self.observation()));
        }
        facts.sort_by_key(|(at, _)| *at);
        let identity = match self.extent {
            // The errors of a store that is down vary from run to run, and say little about the bug.
            Extent::Everything => Finding::new(Signature::new(IncidentKind::NoRecovery.name())),
            // So do the paths and log lines in the error of a start.
            _ if self.is_of_start() => Finding::new(Signature::of_stall(START, false, "")),
            extent => Finding {
                messages: vec![failure.error.clone()],
                ..Finding::new(Signature::of_stall(
                    &failure.function,
                    extent == Extent::Keys,
                    &failure.error,
                ))
            },
        };
        let sentence = format!("the system worked before, but {}", self.observation());
        let mut incident = Incident::new(IncidentKind::NoRecovery, self.headline(), sentence, facts);
        incident.identity = Some(identity);
        incident.with_stuck(
            failure
                .nodes
                .iter()
                .map(String::as_str)
                .filter(|it| failure.is_served || self.extent != Extent::Everything && *it == failure.node),
        )
    }
}

/// The end of the last fault that began before `until`.
fn last_heal(conduct: &Conduct, until: Nanos) -> Option<Nanos> {
    let earlier = conduct
        .faults
        .iter()
        .filter(|it| it.applied && it.from_ns <= until.0);
    earlier.filter_map(|it| it.to_ns).max().map(Nanos)
}
