//! Reconciles a violation that the online checker reported with the final check.
//!
//! The online checker's report is not a verdict, but a run with such a report is never silently declared valid.

use checker::cut::Cut;
use checker::history::History;
use checker::{Analysis, CheckOptions, Verdict};

use crate::analysis::Violated;

/// If the final check gave up, runs `check` on just the key that the online checker flagged. Returns the explanation if
/// that confirms the violation.
pub(super) fn proved(
    history: &History,
    analysis: &Analysis,
    violated: &Violated,
    check: impl FnOnce(History) -> Option<Analysis>,
) -> Option<String> {
    let Verdict::Unknown(_) = &analysis.verdict else {
        return None;
    };
    let cut = Cut {
        keys: Some(vec![violated.key()?]),
        ..Cut::default()
    };
    // If the key cannot be extracted or checked alone, the run stays inconclusive.
    let part = cut.apply(history, &CheckOptions::default()).ok()?.history;
    let part = History::from_events(part.header, part.events).ok()?;
    match check(part)?.verdict {
        Verdict::Illegal(found) => Some(found.sentence),
        _ => None,
    }
}

/// Why the run is inconclusive, if the final check did not confirm the online checker's violation.
pub(super) fn left(analysis: &Analysis, violated: &Violated) -> Option<String> {
    let found = format!(
        "the online checker reported a violation{} at {}",
        violated.on_key(),
        violated.at()
    );
    match &analysis.verdict {
        Verdict::Illegal(_) => None,
        Verdict::Unknown(_) => Some(format!("{found}, but the final check gave up before proving it")),
        Verdict::Linearizable(_) => Some(format!(
            "{found}, but the final check found none. This is a bug in Ordeal: please report it with history.jsonl"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::Conduct;
    use checker::Limit;

    /// A history of `events` (process, type, function, value) in which the online checker reported a violation.
    fn judged(events: &[(u64, &str, &str, Option<u64>)]) -> String {
        let mut lines = vec![serde_json::json!({"ordeal": 1, "model": "kv"})];
        for (time, (process, kind, f, value)) in (0..).zip(events) {
            lines.push(serde_json::json!({
            "index": time, "time": time, "process": process, "type": kind, "f": f, "key": "k1", "value": value,
        }));
        }
        let time = events.len();
        lines.push(serde_json::json!({
            "index": time, "time": time, "process": "nemesis", "type": "info", "f": "violation",
            "value": {"event": "violated", "key": "k1", "at_ns": 3},
        }));
        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    const STALE: [(u64, &str, &str, Option<u64>); 4] = [
        (0, "invoke", "set", Some(1)),
        (0, "ok", "set", Some(1)),
        (1, "invoke", "get", None),
        (1, "ok", "get", None),
    ];

    #[test]
    fn what_was_seen_while_the_history_was_made_is_proved_on_its_key_or_stays_a_doubt() {
        let read = |events: &[_]| {
            let text = judged(events);
            let history = History::read(text.as_bytes(), None, &Default::default()).expect("a history");
            let violated = Conduct::of(&history).violated.expect("it was told");
            (history, violated)
        };
        let (history, violated) = read(&STALE);
        let options = CheckOptions::default();
        let legal = History::read(b"{\"ordeal\":1,\"model\":\"kv\"}\n", None, &Default::default());
        let mut analysis = checker::check(&legal.expect("a history"), &options).expect("checked");
        let said = left(&analysis, &violated).expect("they disagree");
        assert!(
            said.starts_with("the online checker reported a violation on key k1 at"),
            "{said}"
        );
        analysis.verdict = Verdict::Unknown(Limit::Stopped);
        let check = |part| checker::check(&part, &options).ok();
        let sentence = proved(&history, &analysis, &violated, check);
        assert!(sentence.is_some_and(|sentence| sentence.contains("k1")));
        let (history, violated) = read(&STALE[..2]);
        assert_eq!(proved(&history, &analysis, &violated, check), None);
        assert!(left(&analysis, &violated).is_some_and(|said| said.contains("gave up")));
    }
}
