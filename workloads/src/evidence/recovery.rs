//! Findings about data that is gone: the system says so, or never serves again.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome};

use super::coverage::{Coverage, is_mutation, seconds};
use super::{Conduct, FaultRecord};
use crate::report::Finding;
use crate::system::{is_lost, is_reply};

/// Families of faults after which a correct system may refuse to serve until it is repaired.
const NEEDS_REPAIR: [&str; 4] = ["damage", "bit-flip", "disk-full", "disk-error"];
/// A shorter outage at the end of the load raises no doubt, in milliseconds.
const SHORTEST_OUTAGE_MS: u64 = 10_000;
/// Nor does one that is shorter than this multiple of the slowest recovery.
const OUTAGE_FACTOR: u64 = 3;

/// The anomalies `data-lost` and `no-recovery`, and a doubt where a system may just not have had the time to recover.
pub(crate) fn lost_data(
    history: &History,
    conduct: &Conduct,
    coverage: &Coverage,
) -> (Vec<Finding>, Option<String>) {
    let writes = history
        .operations()
        .filter(|it| is_write(*it) && it.outcome() == Outcome::Ok);
    // A system that has acknowledged nothing has nothing to lose.
    let Some(first_write) = writes.filter_map(Operation::completed_at).min() else {
        return (Vec::new(), None);
    };
    let outage = Outage::of(history, conduct, coverage, first_write);
    let no_recovery = outage.as_ref().and_then(Outage::finding);
    let doubt = outage.filter(|_| no_recovery.is_none()).and_then(|it| it.doubt());
    (
        reported(history, first_write)
            .into_iter()
            .chain(no_recovery)
            .collect(),
        doubt,
    )
}

fn is_write(operation: Operation<'_>) -> bool {
    is_mutation(operation.f(), &operation.input())
}

/// The first reply that a `lost` rule matched.
fn reported(history: &History, first_write: Nanos) -> Option<Finding> {
    let mut later = history.operations().filter(|it| it.invoked_at() > first_write);
    let operation = later.find(|it| it.error().is_some_and(is_lost))?;
    Some(Finding {
        kind: "data-lost".to_owned(),
        sentence: format!(
            "after writes had been acknowledged, {} answered a {} at {:.1} s with {}",
            operation.node().unwrap_or("a node"),
            operation.f(),
            operation.invoked_at().as_seconds(),
            operation.error()?
        ),
    })
}

/// The system served before the faults, and has acknowledged no write since the last heal.
struct Outage<'a> {
    /// The operations since then.
    operations: Vec<Operation<'a>>,
    healed: Nanos,
    limit_ms: u64,
    slowest_ms: u64,
    /// Whether something other than the system may be to blame.
    excused: bool,
}

impl<'a> Outage<'a> {
    fn of(history: &'a History, conduct: &Conduct, coverage: &Coverage, first_write: Nanos) -> Option<Self> {
        let measured = coverage.measured?;
        let applied = || conduct.faults.iter().filter(|fault| fault.applied);
        let ends: Option<Vec<u64>> = applied().map(|it| it.to_ns.filter(|_| it.healed)).collect();
        let healed = Nanos(ends?.into_iter().max()?);
        let operations: Vec<_> = history
            .operations()
            .filter(|it| it.invoked_at() > healed)
            .collect();
        let recovered = operations
            .iter()
            .any(|it| is_write(*it) && it.outcome() == Outcome::Ok);
        let needs_repair = |fault: &FaultRecord| NEEDS_REPAIR.contains(&fault.family.as_str());
        (first_write.0 < applied().next()?.from_ns && !recovered).then(|| Self {
            operations,
            healed,
            limit_ms: measured.recovery_limit_ms,
            slowest_ms: measured.recovery_ms.unwrap_or(0).max(measured.startup_ms),
            excused: applied().any(needs_repair) || !conduct.crashes.is_empty(),
        })
    }

    fn since_heal_ms(&self, operation: &Operation<'_>) -> u64 {
        (operation.invoked_at().0 - self.healed.0) / 1_000_000
    }

    /// Every node that clients use still returns errors after the limit: to writes, or to everything.
    fn finding(&self) -> Option<Finding> {
        let nothing_works = self.operations.iter().all(|it| it.outcome() != Outcome::Ok);
        let mut errors = self.operations.iter().filter(|it| {
            self.since_heal_ms(it) >= self.limit_ms
                && (nothing_works || is_write(**it))
                && it.error().is_some_and(is_reply)
        });
        let asked: BTreeSet<_> = self.operations.iter().map(|it| it.node()).collect();
        let answering: BTreeSet<_> = errors.clone().map(|it| it.node()).collect();
        let last = errors
            .next_back()
            .filter(|_| answering == asked && !self.excused)?;
        Some(Finding {
            kind: "no-recovery".to_owned(),
            sentence: format!(
                "the system served before the faults, but {} after the last heal its nodes are up and still return \
                 errors (its slowest start or recovery took {}); {} answered a {} with {}",
                seconds(self.since_heal_ms(last)),
                seconds(self.slowest_ms),
                last.node().unwrap_or("a node"),
                last.f(),
                last.error()?
            ),
        })
    }

    fn doubt(&self) -> Option<String> {
        let failed = |it: &&Operation<'_>| is_write(**it) && it.error() != Some("mismatch");
        let outage_ms = self.since_heal_ms(self.operations.iter().rfind(failed)?);
        (outage_ms >= SHORTEST_OUTAGE_MS.max(self.slowest_ms * OUTAGE_FACTOR).min(self.limit_ms)).then(|| {
            format!(
                "no write was acknowledged in the {} after the last heal; errors from every node after {} would be a \
                 finding",
                seconds(outage_ms),
                seconds(self.limit_ms)
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The findings, and whether there is a doubt, after: a write that had this outcome, a fault from second 2 to 3, and a
    /// failed write at each `(second, node, error)`. The recovery limit is 60 s.
    fn check(first: &str, fault: &Value, errors: &[(u64, &str, &str)]) -> (Vec<String>, bool) {
        let nemesis = |second: u64, value| {
            (
                second,
                json!({"process": "nemesis", "type": "info", "f": "x", "value": value}),
            )
        };
        let write = |second: u64, node: &str, kind: &str, error: Option<&str>| {
            [("invoke", None), (kind, error)].map(|(kind, error)| {
                let mut event =
                    json!({"process": 0, "type": kind, "f": "set", "key": "k", "value": 1, "node": node});
                if let Some(error) = error {
                    event["error"] = error.into();
                }
                (second, event)
            })
        };
        let mut events = write(1, "n1", first, None).to_vec();
        events.extend([
            nemesis(2, json!({"event": "applied", "id": 1, "fault": fault, "description": "", "effect": {}, "seen": [], "bit": true, "over": false})),
            nemesis(3, json!({"event": "undone", "id": 1, "fault": fault, "description": "", "seen": [], "healed": true})),
            nemesis(3, json!({"event": "measured", "startup_ms": 1, "recovery_ms": null, "recovery_limit_ms": 60_000, "planned_rate": 1})),
        ]);
        events.extend(
            errors
                .iter()
                .flat_map(|(second, node, error)| write(*second, node, "fail", Some(error))),
        );
        let mut text = json!({"ordeal": 1, "model": "kv", "nodes": ["n1", "n2"]}).to_string() + "\n";
        for (index, (second, mut event)) in events.into_iter().enumerate() {
            (event["index"], event["time"]) = (index.into(), (second * 1_000_000_000).into());
            text += &format!("{event}\n");
        }
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("written");
        let history = History::open(file.path(), &Default::default()).expect("a history");
        let (findings, doubt) = lost_data(&history, &Conduct::of(&history), &Coverage::of(&history));
        (findings.into_iter().map(|it| it.kind).collect(), doubt.is_some())
    }

    #[test]
    fn only_late_replies_from_every_node_of_a_system_that_served_are_no_recovery() {
        let kill = json!({"fault": "kill", "target": "all"});
        let late = [(70, "n1", "503 down"), (70, "n2", "no rule matches: 500 down")];
        assert_eq!(check("ok", &kill, &late), (vec!["no-recovery".to_owned()], false));
        let (nothing, doubt) = ((Vec::new(), false), (Vec::new(), true));
        assert_eq!(check("fail", &kill, &late), nothing, "it never served");
        assert_eq!(
            check("ok", &kill, &[(5, "n1", "503 down")]),
            nothing,
            "it had no time"
        );
        assert_eq!(check("ok", &kill, &[(50, "n1", "503 down")]), doubt);
        assert_eq!(check("ok", &kill, &[late[0], (70, "n2", "timeout")]), doubt);
        let full = json!({"fault": "disk", "target": "all", "disk": {"kind": "full"}});
        assert_eq!(check("ok", &full, &late), doubt);
    }

    #[test]
    fn a_lost_reply_is_a_finding_once_there_was_data() {
        let kill = json!({"fault": "kill", "target": "all"});
        let lost = [(4, "n1", "data lost: 410 gone")];
        assert_eq!(check("ok", &kill, &lost).0, ["data-lost"]);
        assert_eq!(check("fail", &kill, &lost).0, [""; 0]);
        assert_eq!(check("ok", &kill, &[(4, "n1", "503 data lost: no")]).0, [""; 0]);
    }
}
