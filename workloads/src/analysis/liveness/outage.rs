//! Turns a request that failed an audit into a finding or a doubt, and dates its outage.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome, Value};

use super::{FEWEST_FAILURES, audits, first_fault, starved_ms};
use crate::analysis::audit::{Audit, Failure, Reply, error_kind};
use crate::analysis::incident::{Incident, is_write, node_of};
use crate::analysis::numbers::seconds;
use crate::analysis::operations::has_result;
use crate::analysis::summary::Conduct;
use crate::finding::{Finding, IncidentKind, Signature};
use crate::system::{is_rejection, reply_status};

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
    pub(super) failure: &'a Failure,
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

impl<'a> Outage<'a> {
    pub(super) fn of(
        history: &'a History,
        conduct: &'a Conduct,
        (end, audit): &'a (Nanos, Audit),
        failure: &'a Failure,
    ) -> Self {
        let (began, kind) = (
            Nanos(end.0.saturating_sub(audit.lasted_ms * 1_000_000)),
            error_kind(&failure.error),
        );
        let is_at_node = |it: &Operation<'_>| {
            it.invoked_at() < *end && failure.nodes.iter().any(|node| node == node_of(*it))
        };
        let is_alike = |it: &Operation<'_>| it.f() == failure.function && is_write(*it) == failure.writes;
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
        let extent = if !all.iter().any(|it| it.invoked_at() > began && has_result(*it)) {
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

    fn function(&self) -> &str {
        match (self.failure.function.as_str(), self.failure.writes) {
            ("txn", true) => "writing txn",
            ("txn", false) => "read-only txn",
            (name, _) => name,
        }
    }

    /// What the audit saw.
    pub(super) fn observation(&self) -> String {
        let Failure { key, node, error, .. } = self.failure;
        let key = key.as_ref().map(|key| format!(" of {key}")).unwrap_or_default();
        format!(
            "the {}{key} at {node} still failed after {} of retries, with no fault active and no other load: {error}",
            self.function(),
            seconds(self.audit.lasted_ms)
        )
    }

    /// Why a correct store could have failed like this, and what to do about it.
    pub(super) fn innocent_explanation(&self) -> Option<String> {
        let Failure {
            function,
            reply,
            error,
            writes,
            ..
        } = self.failure;
        let (status, starved_ms) = (
            reply_status(error).map(|it| it.0),
            starved_ms(self.history, self.span.0..self.span.1),
        );
        let grows = matches!(
            function.as_str(),
            "append" | "add" | "enqueue" | "publish" | "send"
        );
        let advice = match reply {
            Reply::Refused => {
                "If the store may refuse it for good, as when a product is sold out, give that response the \
                 outcome `mismatch`"
            }
            Reply::Empty => "Check whether the node has stopped delivering new data",
            _ if matches!(status, Some(429 | 507)) || error.to_lowercase().contains("quota") => {
                "If the load has used up a quota, raise the quota, or lower --rate or --time-limit"
            }
            Reply::Failed
                if grows
                    && self.extent == Extent::Keys
                    && is_rejection(error)
                    && matches!(status, None | Some(400)) =>
            {
                "If the value has grown too large, lower --ops-per-key"
            }
            _ if matches!(status, None | Some(400 | 403 | 413 | 414 | 422))
                && self.rejects_only_new_keys() =>
            {
                "If the store has a limited number of keys, raise --ops-per-key, so that the load needs fewer"
            }
            _ if !writes && self.extent == Extent::Keys && status == Some(404) => {
                "If that means that the key is absent, add a rule with `missing = true`"
            }
            // Blame the machine unless the audit's time without starvation reaches both the audit's time limit and the
            // starved time. An audit may last several times its limit, so short breaks between periods of starvation
            // could add up to the limit without ever letting the store recover.
            _ if self.audit.lasted_ms.saturating_sub(starved_ms) < self.audit.limit_ms.max(starved_ms) => {
                return Some(format!(
                    "This machine was overloaded for {} of that time, so repeat the run on an idle one",
                    seconds(starved_ms)
                ));
            }
            _ => {
                let calm_until = first_fault(self.conduct).min(self.span.0);
                return self.overload(calm_until).or_else(|| self.overload(self.span.0));
            }
        };
        Some(advice.to_owned())
    }

    /// Whether the failing function works on some keys, and its error is a rejection that occurs only for keys on which
    /// the function has never succeeded. That suggests a limit on the number of keys.
    fn rejects_only_new_keys(&self) -> bool {
        let Failure {
            function,
            reply,
            error,
            ..
        } = self.failure;
        let (kind, alike) = (error_kind(error), || {
            self.history.operations().filter(|it| it.f() == function)
        });
        let served = BTreeSet::from_iter(
            alike()
                .filter(|it| it.outcome() == Outcome::Ok)
                .map(Operation::key),
        );
        let mut rejected = alike().filter(|it| it.error().is_some_and(|it| error_kind(it) == kind));
        let is_rejected = reply_status(error).is_some() || *reply == Reply::Failed && is_rejection(error);
        is_rejected && self.extent == Extent::Keys && rejected.all(|it| !served.contains(&it.key()))
    }

    /// Advice about the rate, if the store may still have been working on requests that their clients had given up on.
    /// Its pace is taken from the writes that it acknowledged before `until`.
    fn overload(&self, until: Nanos) -> Option<String> {
        let latency_ns = |it: Operation<'_>| end_of(it).0 - it.invoked_at().0;
        let served = (self.history.operations())
            .filter(|it| it.outcome() == Outcome::Ok && is_write(*it) && end_of(*it) < until);
        let mut latencies = Vec::from_iter(served.map(latency_ns));
        latencies.sort_unstable();
        let slowest_ns = *latencies.last()?;
        // The median latency and the time between two acknowledgements are both upper bounds on the cost of a write.
        let cost_ns = latencies[latencies.len() / 2].min(until.0 / latencies.len() as u64);
        let has_timed_out = |it: &Operation<'_>| {
            !has_result(*it) && (latency_ns(*it) > slowest_ns || it.error() == Some("timeout"))
        };
        let passed = audits(self.history)
            .map(|(at, _)| at)
            .filter(|at| *at < self.span.1)
            .last();
        let later = (self.history.operations())
            .filter(|it| (passed.unwrap_or_default()..self.span.1).contains(&it.invoked_at()));
        let abandoned = later.filter(has_timed_out).count() as u64;
        let backlog_ms = abandoned * cost_ns / 1_000_000;
        (self.failed.last().is_some_and(has_timed_out) && backlog_ms > self.audit.lasted_ms).then(|| {
            format!(
                "The store may only be overloaded: {abandoned} requests timed out, and at its earlier pace it needs {} \
                 for them. Lower --rate or --concurrency",
                seconds(backlog_ms)
            )
        })
    }

    fn headline(&self) -> String {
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
            Extent::Everything => Signature::new(IncidentKind::NoRecovery.name()).into(),
            extent => Finding {
                messages: vec![failure.error.clone()],
                ..Signature::of_stall(&failure.function, extent == Extent::Keys, &failure.error).into()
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
