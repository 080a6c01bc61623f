//! The events of a write's timeline.

use checker::history::Nanos;
use nemesis::backend::lab::Fate;
use ordeal_model::traffic::Packet;
use serde::Serialize;

use super::copies::{Holding, Step};
use super::habits::holders;
use super::search::ValueMatcher;
use super::story::Facts;
use super::subject::end;

/// The kind of a timeline event. The variants' names appear in `results.json`, so their meanings must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    Received,
    Wrote,
    Synced,
    Moved,
    Lost,
    /// The copy is gone, but that may be harmless: a later value of the key may have replaced it, or the store may have
    /// rewritten it in a form that cannot be searched, such as a compressed snapshot.
    Vanished,
    Acknowledged,
    Leader,
    Missed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Event {
    pub at_ns: u64,
    pub node: String,
    pub kind: EventKind,
    /// What the node did, in words that follow its name.
    pub text: String,
}

/// Returns the events of all nodes in order of time, up to the end of the read that missed the write.
pub(super) fn events(
    facts: &Facts<'_>,
    nodes: &[String],
    packets: &[Packet],
    search: &ValueMatcher,
) -> Vec<Event> {
    let mut events = Vec::new();
    for (node, name) in nodes.iter().enumerate() {
        let leads = facts.new_leaders.iter().filter(|(_, leader)| *leader == node);
        let own = (receipt(facts, node, nodes, packets, search).into_iter())
            .chain(on_disk(facts, node))
            .chain(leads.map(|(at, _)| (*at, EventKind::Leader, "was seen to lead".to_owned())))
            .chain((facts.subject.promise.node() == Some(name)).then(|| promise(facts)))
            .chain((facts.reader == node).then(|| miss(facts)));
        events.extend(own.map(|(at, kind, text)| Event {
            at_ns: at.0,
            node: name.clone(),
            kind,
            text,
        }));
    }
    events.retain(|it| it.at_ns <= end(facts.subject.read).0);
    events.sort_by_key(|it| it.at_ns);
    events
}

type Entry = (Nanos, EventKind, String);

/// Returns the event in which `node` received the value. For the node that the client wrote to, that is the client's
/// request. For any other node, it is the first packet that brought the value before the node wrote it to a file.
fn receipt(
    facts: &Facts<'_>,
    node: usize,
    nodes: &[String],
    packets: &[Packet],
    search: &ValueMatcher,
) -> Option<Entry> {
    let subject = facts.subject;
    let invoked = subject.write.invoked_at();
    if subject.write.node() == Some(&nodes[node]) {
        return Some((
            invoked,
            EventKind::Received,
            "was sent it by the client".to_owned(),
        ));
    }
    let written = facts.tracks[node].0.first().map_or(end(subject.read), |it| it.at);
    let packet = packets.iter().find(|packet| {
        let has_copy = || {
            let found = search.find(&packet.bytes);
            let copies = found.iter().filter(|it| Some(it.0) == subject.value).count();
            copies
                > found
                    .iter()
                    .filter(|it| subject.mentions.companions.contains(&it.0))
                    .count()
        };
        usize::from(packet.link.1) == node
            && matches!(packet.fate, Fate::Delivered | Fate::Delayed)
            && (invoked.0..=written.0).contains(&(packet.at_us * 1000))
            && has_copy()
    })?;
    let text = format!("received it from {}", nodes.get(usize::from(packet.link.0))?);
    Some((Nanos(packet.at_us * 1000), EventKind::Received, text))
}

fn on_disk(facts: &Facts<'_>, node: usize) -> Vec<Entry> {
    let (mut entries, mut before) = (Vec::new(), None::<&Holding>);
    for step in &facts.tracks[node].0 {
        let mut add = |kind, text| entries.push((step.at, kind, text));
        let cause = &step.event.cause;
        match (before, &step.holding) {
            (None, Some(now)) if step.event.is_fault => {
                add(EventKind::Wrote, format!("got it back in {} ({cause})", now.path));
            }
            (None, Some(now)) => add(EventKind::Wrote, format!("wrote it to {}", now.path)),
            (Some(old), Some(now)) if old.path != now.path => {
                add(EventKind::Moved, format!("kept it in {}", now.path));
            }
            (_, Some(_)) => {}
            (_, None) if facts.erasure(node, step.at).is_none() => {
                add(
                    EventKind::Vanished,
                    format!("may have replaced it by a later value ({cause})"),
                );
            }
            (_, None) if facts.habits.hides_copies && !step.event.is_fault => {
                add(
                    EventKind::Vanished,
                    format!("erased it, or moved it out of sight ({cause})"),
                );
            }
            (_, None) => add(EventKind::Lost, format!("lost it ({cause})")),
        }
        let is_synced = |holding: Option<&Holding>| holding.is_some_and(|it| it.is_synced);
        if is_synced(step.holding.as_ref()) && !is_synced(before) {
            let text = match step.event.is_fault {
                true => format!("still had it after {cause}"),
                false => "synced it".to_owned(),
            };
            add(EventKind::Synced, text);
        }
        before = step.holding.as_ref();
    }
    entries
}

fn promise(facts: &Facts<'_>) -> Entry {
    let (subject, tracks) = (facts.subject, facts.tracks);
    let at = end(subject.promise);
    let what = match subject.promise.id() == subject.write.id() {
        true => "acknowledged it",
        false => "returned it to a client",
    };
    // Count every node that has had a copy by then. If a node has already lost its copy, a separate event shows that.
    let count = |has: fn(&Holding) -> bool| {
        let had = |step: &Step<'_>| step.at <= at && step.holding.as_ref().is_some_and(has);
        tracks.iter().filter(|track| track.0.iter().any(had)).count()
    };
    let (written, synced, all) = (count(|_| true), count(|it| it.is_synced), tracks.len());
    // If values are not normally found at every node, some nodes may store them in a form that cannot be searched, so
    // the text claims only what is visible.
    let visibly = if facts.habits.is_replicated {
        ""
    } else {
        "visibly "
    };
    let text =
        format!("{what} when {written} of {all} nodes had {visibly}written it, and {synced} had synced it");
    (at, EventKind::Acknowledged, text)
}

fn miss(facts: &Facts<'_>) -> Entry {
    let (read, tracks) = (facts.subject.read, facts.tracks);
    let visible = if facts.habits.hides_copies || !facts.habits.is_replicated {
        "visible "
    } else {
        ""
    };
    let own = match facts.reader_state() {
        Some(true) => "although it had a copy".to_owned(),
        Some(false) => format!("while it had no {visible}copy"),
        None => "and got or lost its copy meanwhile".to_owned(),
    };
    let (others, all) = (holders(tracks, end(read)), tracks.len());
    let text = format!(
        "missed it in a {} {own}; {others} of {all} nodes had a {visible}copy",
        read.f()
    );
    (end(read), EventKind::Missed, text)
}
