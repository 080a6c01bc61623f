//! Findings beyond the checker: failed assertions, crashed nodes, diverged replicas, lost data and failure to recover.

use checker::history::{History, Nanos, Operation, Outcome};
use nemesis::Record;

use super::coverage::Coverage;
use super::events::{Entry, Note};
use super::exercise::Exercised;
use super::incident::{Incident, is_write, last_write, node_of};
use super::liveness::Baseline;
use super::summary::Conduct;
use super::{liveness, revision_order};
use crate::cluster::divergences;
use crate::finding::{Death, Finding, IncidentKind};
use crate::system::is_lost;
use crate::verdict::Doubt;

/// Everything that makes a run invalid whatever the checker says, and a reason to call it unknown if the system may not
/// have had the time to recover. `last_log_line` quotes the log of the node of that name.
pub(crate) fn incidents(
    history: &History,
    conduct: &Conduct,
    coverage: &Coverage,
    baseline: Baseline<'_>,
    last_log_line: impl Fn(&str) -> Option<String>,
) -> (Vec<Incident>, Option<Doubt>) {
    let crashes = conduct.died_by_themselves();
    let crashes = crashes.map(|(node, how)| crash(history, node, how, last_log_line(node)));
    let diverged = divergences(&conduct.replicas).into_iter();
    let diverged = diverged.map(|(index, hashes)| divergence(Nanos(conduct.end_ns), index, &hashes));
    // A node that the tracer has killed stays down, so the system need not recover.
    let (stalls, doubt) = match conduct.trapped.is_empty() {
        true => liveness::check(history, conduct, coverage, baseline),
        false => Default::default(),
    };
    let two_leaders = history
        .nemesis_events()
        .iter()
        .find_map(|event| match Entry::of(event) {
            Entry::Note(Note::TwoLeaders(rivals)) => rivals.incident(),
            _ => None,
        });
    let all = super::self_checks::failed_assertions(history, conduct)
        .chain(two_leaders)
        .chain(crashes)
        .chain(diverged);
    let all = all.chain(
        Exercised::of(history)
            .map(|it| it.incidents())
            .unwrap_or_default(),
    );
    let others = [reported_loss(history), revision_order::incident(history)];
    (
        all.chain(others.into_iter().flatten()).chain(stalls).collect(),
        doubt,
    )
}

fn crash(history: &History, node: &str, how: &str, last_line: Option<String>) -> Incident {
    let event = history.nemesis_events().iter().find(|event| {
        matches!(Entry::of(event), Entry::Record(Record::Crashed { node: crashed, status })
            if crashed.as_str() == node && status.is_none_or(|status| status.to_string() == how))
    });
    // Prefer the quote taken at the crash: the log also has the output of earlier and later processes.
    let quote = event.and_then(|event| Some(event.value.to_json()["quote"].as_str()?.to_owned()));
    let quote = quote.or(last_line);
    let recorded = event.and_then(|it| serde_json::from_value(it.value.to_json()["death"].take()).ok());
    let identity = Some(crash_identity(
        recorded,
        quote.as_deref().unwrap_or_default(),
        how,
    ));
    let quote = quote.map_or_else(String::new, |line| format!("; {line}"));
    let sentence = format!("{node} exited unexpectedly ({how}){quote}");
    let facts = Vec::from_iter(event.map(|event| (event.time, sentence.clone())));
    Incident {
        identity,
        ..Incident::new(
            IncidentKind::Crash,
            format!("Node {node} crashed"),
            sentence,
            facts,
        )
    }
}

/// Builds the finding by which a crash is matched against known bugs. `recorded` is `None` in older histories and in
/// those from containers. The `Death` is then reconstructed from the log line in `quote`, which has one of two formats.
fn crash_identity(recorded: Option<Death>, quote: &str, status: &str) -> Finding {
    let between = |start: &str, end: &str| quote.split_once(start)?.1.split(end).next();
    let (error, last) = (
        between("it logged: ", "\n"),
        between("last log line: ", "; before that, "),
    );
    let was_signalled = !status.starts_with("exit code");
    let death = recorded.unwrap_or_else(|| Death::of("", error, last, was_signalled));
    let mut finding = death.finding(status);
    // Known-bug signatures written with earlier releases contain this log line or exit status. Add it to the messages
    // so that those signatures still match.
    let released = error.or(last.filter(|_| !was_signalled)).unwrap_or(status);
    finding.messages.push(released.to_owned());
    if finding.signature.is_vague() {
        // The user must be able to accept it by words of their own choice.
        finding.messages.push(quote.to_owned());
    }
    finding.messages.dedup();
    finding
}

fn divergence(at: Nanos, index: u64, hashes: &[(String, String)]) -> Incident {
    let each = hashes.iter().map(|(node, hash)| format!("{node} has {hash}"));
    let each = each.collect::<Vec<_>>().join(", ");
    let facts = hashes.iter().map(|(node, hash)| {
        (
            at,
            format!("{node} reported state hash {hash} at applied index {index}"),
        )
    });
    Incident::new(
        IncidentKind::Divergence,
        format!("Replicas differ at log index {index}"),
        format!("the replicas have different state hashes at applied index {index}: {each}"),
        facts.collect(),
    )
}

/// The error that an operation got, as a fact.
fn error_of(operation: Operation<'_>) -> Option<(Nanos, String)> {
    let (node, f, error) = (node_of(operation), operation.f(), operation.error()?);
    let at = operation.completed_at().unwrap_or(operation.invoked_at());
    Some((at, format!("{node} returned an error to a {f}: {error}")))
}

/// The first reply that a `lost` rule matched, once the system had something to lose.
fn reported_loss(history: &History) -> Option<Incident> {
    let writes = (history.operations()).filter(|write| is_write(*write) && write.outcome() == Outcome::Ok);
    let first_write = writes.filter_map(Operation::completed_at).min()?;
    let mut later = history.operations().filter(|it| it.invoked_at() > first_write);
    let operation = later.find(|it| it.error().is_some_and(is_lost))?;
    let (at, error) = error_of(operation)?;
    Some(Incident::new(
        IncidentKind::DataLost,
        format!("Data loss reported by {}", node_of(operation)),
        format!("at {at}, after writes had been acknowledged, {error}"),
        vec![last_write(history, operation.invoked_at())?, (at, error)],
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::analysis::made_up::{history, operation};

    #[test]
    fn a_lost_reply_is_a_finding_once_there_was_data() {
        let finding = |first: &str, error: &str| {
            let write = json!({"process": 0, "f": "set", "key": "k", "value": 1, "node": "n1"});
            let events = [
                operation(1, 1, &write, &json!({"type": first})),
                operation(4, 4, &write, &json!({"type": "fail", "error": error})),
            ];
            let incident = reported_loss(&history(&json!({}), events.concat()))?;
            assert_eq!(incident.facts[0].1, "n1 acknowledged a write (set)");
            Some(incident.finding.kind)
        };
        assert_eq!(finding("ok", "data lost: 410 gone").as_deref(), Some("data-lost"));
        assert_eq!(finding("fail", "data lost: 410 gone"), None);
        assert_eq!(finding("ok", "503 data lost: no"), None);
    }
}
