//! Explains why replicas differ: the fields, the writes that made them, and what the odd node went through since.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos, Operation, Outcome};
use ordeal_judge::{Conduct, Entry, Note, Role, Timeline, describe, mutates};
use ordeal_model::{ReplicaState, divergences};

/// The most events of the odd nodes that are listed. The first are the nearest to the writes.
const MOST_EVENTS: usize = 6;

pub(super) struct Divergence {
    /// In order of time.
    pub(super) facts: Vec<(Nanos, String)>,
    /// The nodes whose state is not the most common one.
    pub(super) odd: BTreeSet<String>,
}

impl Divergence {
    /// `None` unless the history has fields in which replicas differ.
    pub(super) fn of(history: &History) -> Option<Self> {
        let conduct = Conduct::of(history);
        let (index, _) = divergences(&conduct.replicas).into_iter().next()?;
        let replicas = Vec::from_iter(conduct.replicas.iter().filter(|it| it.applied == index));
        let paths = BTreeSet::from_iter(replicas.iter().flat_map(|it| it.differing.keys()));
        let (mut facts, mut comparisons) = (Vec::new(), Vec::new());
        for path in paths {
            let mut holders = BTreeMap::<Option<&String>, Vec<&str>>::new();
            for replica in &replicas {
                holders
                    .entry(replica.differing.get(path))
                    .or_default()
                    .push(&replica.node);
            }
            let place = first_difference(holders.keys().map(|it| it.map_or("", String::as_str)));
            for (value, nodes) in holders
                .iter()
                .filter_map(|(value, nodes)| Some(((*value)?, nodes)))
            {
                if let Some(word) = words(value).nth(place)
                    && let Some(write) = write_of(history, path, word)
                {
                    let outcome = if write.outcome() == Outcome::Ok {
                        "acknowledged"
                    } else {
                        "not acknowledged"
                    };
                    let text = format!(
                        "{} ({outcome}) wrote the {word} at {}",
                        describe(write),
                        nodes.join(", ")
                    );
                    facts.push((write.invoked_at(), text));
                }
            }
            let each = holders.iter().map(|(value, nodes)| {
                format!(
                    "{} at {}",
                    value.map_or("missing", String::as_str),
                    nodes.join(", ")
                )
            });
            let text = format!("{path} is {}", Vec::from_iter(each).join(", but "));
            comparisons.push((Nanos(conduct.end_ns), text));
        }
        let odd = odd_nodes(&replicas);
        if let Some(since) = facts.iter().map(|(at, _)| *at).min() {
            facts.extend(events(history, &conduct, &odd, since));
        }
        facts.sort();
        facts.extend(comparisons);
        (!facts.is_empty()).then_some(Self { facts, odd })
    }
}

/// All nodes are odd if no state is the most common one.
fn odd_nodes(replicas: &[&ReplicaState]) -> BTreeSet<String> {
    let copies = |own: &ReplicaState| replicas.iter().filter(|it| it.hash == own.hash).count();
    let is_odd = |own: &&&ReplicaState| {
        replicas
            .iter()
            .any(|it| it.hash != own.hash && copies(it) >= copies(own))
    };
    replicas.iter().filter(is_odd).map(|it| it.node.clone()).collect()
}

/// The parts of a value that one write each may have made.
fn words(value: &str) -> impl Iterator<Item = &str> {
    (value.split(|it: char| !it.is_alphanumeric())).filter(|it| !it.is_empty())
}

/// The number of words with which all `values` begin.
fn first_difference<'a>(values: impl Iterator<Item = &'a str>) -> usize {
    let all = Vec::from_iter(values.map(|it| Vec::from_iter(words(it))));
    let is_shared = |place: &usize| all.iter().all(|it| it.get(*place) == all[0].get(*place));
    (0..all[0].len()).take_while(is_shared).count()
}

/// The write of `word`, if `path` is that of its key's value.
fn write_of<'a>(history: &'a History, path: &str, word: &str) -> Option<Operation<'a>> {
    let text = |it: &checker::history::Value| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
    let path = path.trim_suffix("/value");
    let is_source = |write: &Operation<'_>| {
        let is_of_key = write
            .key()
            .is_some_and(|key| path.ends_with(&format!("/{}", text(&key))));
        is_of_key && mutates(*write) && {
            let input = write.input();
            let written = text(input.as_list().and_then(<[_]>::last).unwrap_or(&input));
            words(&written).eq([word])
        }
    };
    // A cas that found another value may have offered the same one.
    (history.operations().filter(is_source)).max_by_key(|it| (it.outcome() != Outcome::Fail, it.invoked_at()))
}

/// The faults, snapshots and elections of `nodes` that had not ended by `since`.
fn events(
    history: &History,
    conduct: &Conduct,
    nodes: &BTreeSet<String>,
    since: Nanos,
) -> Vec<(Nanos, String)> {
    let mut events = Vec::new();
    for fault in Timeline::of(history, conduct).faults {
        let hit = Vec::from_iter(fault.nodes.intersection(nodes).map(String::as_str));
        if !hit.is_empty() && fault.overlaps(since, Nanos(conduct.end_ns)) {
            let until =
                (fault.record.to_ns).map_or_else(String::new, |end| format!(", until {}", Nanos(end)));
            let text = format!("{} hit {}{until}", fault.record.family, hit.join(", "));
            events.push((Nanos(fault.record.from_ns), text));
        }
    }
    for event in history.nemesis_events().iter().filter(|it| it.time >= since) {
        if let Entry::Note(Note::SnapshotTransfer { node }) = Entry::of(event)
            && nodes.contains(&node)
        {
            events.push((event.time, format!("{node} received a snapshot")));
        }
    }
    for (at, standing) in &conduct.standings {
        if *at >= since.0 && standing.role == Role::Leader && nodes.contains(&standing.node) {
            events.push((Nanos(*at), format!("{} was the leader", standing.node)));
        }
    }
    events.sort();
    if let Some(&(at, _)) = events.get(MOST_EVENTS) {
        let more = events.split_off(MOST_EVENTS).len();
        events.push((at, format!("{more} more faults, snapshots or elections followed")));
    }
    events
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::made_up::Run;

    #[test]
    fn appended_values_are_explained_by_their_first_difference() {
        let replica = |node: &str, value: &str| json!({"node": node, "applied": 9, "hash": value, "differing": {"/k": value}});
        let replicas = [replica("n1", "\"4,6,9,\""), replica("n2", "\"4,6,4,9,\"")];
        let mut run = Run::new("kv", 2);
        for value in [4, 6, 9] {
            run.write(value * 100, "n1", "append", "k", format!("{value},").into());
        }
        run.note(1000, json!({"event": "over", "unread": 0, "replicas": replicas}));
        let facts = Divergence::of(&run.history()).expect("an explanation").facts;
        assert!(
            facts[0]
                .1
                .ends_with("at 0.400 s (acknowledged) wrote the 4 at n2"),
            "{facts:?}"
        );
        assert!(
            facts[1]
                .1
                .ends_with("at 0.900 s (acknowledged) wrote the 9 at n1"),
            "{facts:?}"
        );
    }

    #[test]
    fn differing_key_is_shown_with_its_writes_and_the_odd_nodes_later_events() {
        let replica = |node: &str, value: &str| json!({"node": node, "applied": 9, "hash": value, "differing": {"/k1": value}});
        let replicas = [replica("n1", "15"), replica("n2", "5"), replica("n3", "15")];
        let mut run = Run::new("kv", 3);
        run.note(50, json!({"event": "snapshot-transfer", "node": "n2"}))
            .set(100, "n1", "k1", 5)
            .set(150, "n1", "k11", 5)
            .set(200, "n1", "k1", 15)
            .stop("kill", &["n3"], (250, 260))
            .stop("pause", &["n2"], (300, 400))
            .note(500, json!({"event": "snapshot-transfer", "node": "n2"}))
            .note(900, json!({"event": "over", "unread": 0, "replicas": replicas}));
        let divergence = Divergence::of(&run.history()).expect("an explanation");
        assert_eq!(divergence.odd, ["n2".to_owned()].into());
        assert_eq!(
            Vec::from_iter(divergence.facts.iter().map(|(_, text)| text)),
            [
                "the set 5 of key k1 via n1 at 0.100 s (acknowledged) wrote the 5 at n2",
                "the set 15 of key k1 via n1 at 0.200 s (acknowledged) wrote the 15 at n1, n3",
                "pause hit n2, until 0.400 s",
                "n2 received a snapshot",
                "/k1 is 15 at n1, n3, but 5 at n2",
            ]
        );
    }
}
