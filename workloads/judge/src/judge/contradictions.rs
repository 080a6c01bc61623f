//! Recorded facts that cannot both hold: two leaders of one term, two states at one index, acknowledged data that the
//! store reports as lost, and an event that a scenario forbids.

use checker::history::{History, Nanos, Operation, Outcome};
use ordeal_model::{IncidentKind, divergences, is_lost};

use super::incident::{Incident, is_write, last_write, node_of};
use crate::analysis::{Conduct, Entry, Note};

pub(super) fn two_leaders(history: &History) -> Option<Incident> {
    history
        .nemesis_events()
        .iter()
        .find_map(|event| match Entry::of(event) {
            Entry::Note(Note::TwoLeaders(rivals)) if rivals.is_forbidden => Some(Incident::new(
                IncidentKind::TwoLeaders,
                format!("Two leaders in term {}", rivals.term),
                rivals.sentence(),
                rivals.facts().into(),
            )),
            _ => None,
        })
}

pub(super) fn forbidden_event(history: &History) -> Option<Incident> {
    history.nemesis_events().iter().find_map(|event| {
        let Entry::Note(Note::Forbidden { step, node }) = Entry::of(event) else {
            return None;
        };
        let sentence = format!("{node} did what the step {step} forbids");
        let facts = vec![(event.time, sentence.clone())];
        let headline = format!("A forbidden event at {node}");
        Some(Incident::new(
            IncidentKind::ForbiddenEvent,
            headline,
            sentence,
            facts,
        ))
    })
}

pub(super) fn diverged_replicas(conduct: &Conduct) -> impl Iterator<Item = Incident> {
    let diverged = divergences(&conduct.replicas).into_iter();
    diverged.map(|(index, hashes)| divergence(Nanos(conduct.end_ns), index, &hashes))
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
pub(super) fn reported_loss(history: &History) -> Option<Incident> {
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
