//! The log lines that name a proof's key or a change of leader.

use std::io::{Read, Seek};

use checker::history::Nanos;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use ordeal_judge::excerpt::{lines, stamp_in};
use ordeal_judge::reached;

use super::counterexample::reach;
use super::subject::Subject;

/// How long before a proof a change of leader is of interest, in nanoseconds.
const BEFORE_NS: u64 = 5_000_000_000;
/// How much too late a line without a timestamp may be dated, in nanoseconds.
const POLL_NS: u64 = 120_000_000;
/// The most lines that are kept of one log, for its keys and for its leaders each.
const MOST_KEPT: usize = 200;
/// The same for the lines that a verdict quotes of all logs.
const MOST_QUOTED: usize = 3;

/// How a node logs that it leads, in lower case and without "the".
const TAKEOVERS: [&str; 9] = [
    "became leader",
    "become leader",
    "becoming leader",
    "entering leader state",
    "election won",
    "won election",
    "transition to primary",
    "master mode enabled",
    "promoted to",
];
/// Other words for a change of leader.
const CHANGES: [&str; 8] = [
    "elected",
    "new leader",
    "leader changed",
    "changed leader",
    "lost leader",
    "stepped down",
    "stepping down",
    "switch-master",
];

/// What a line names. Within keys and within leaders, the first is the more useful.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    KeyAndValue,
    Key,
    Takeover,
    LeaderChange,
}

#[derive(Debug)]
pub struct LogLead {
    pub(super) node: String,
    pub(super) at: Nanos,
    pub(super) text: String,
    topic: Topic,
    is_during_proof: bool,
    /// The time from the lost or missed write, in nanoseconds.
    distance: u64,
}

impl LogLead {
    /// Reads a node's log. `zero` is the wall-clock time of the run's start, and `sizes` the log's size over time.
    pub fn read(
        node: &str,
        log: impl Read + Seek,
        (zero, zone): &(Option<Timestamp>, TimeZone),
        sizes: &[(i64, u64)],
        subject: &Subject,
    ) -> Vec<Self> {
        let (from, to) = reach(&subject.operations).unwrap_or_default();
        let lead = |(end, text): (u64, String)| {
            let topic = topic(&text, subject)?;
            let (at, slack) = match zero.zip(stamp_in(&text, zone)) {
                Some((zero, stamp)) => (stamp.duration_since(zero).as_nanos() as i64, 0),
                None => (reached(sizes, end)?, POLL_NS),
            };
            let at = u64::try_from(at).ok()?;
            (at + BEFORE_NS >= from.0 && at <= to.0 + slack).then(|| Self {
                node: node.to_owned(),
                at: Nanos(at),
                text,
                topic,
                is_during_proof: at >= from.0,
                distance: at.abs_diff(subject.focus.0),
            })
        };
        let leads = lines(log)
            .into_iter()
            .flatten()
            .map_while(Result::ok)
            .filter_map(lead);
        let (mut leaders, mut keys): (Vec<_>, Vec<_>) = leads.partition(Self::is_about_leader);
        keys.retain(|it| it.is_during_proof);
        for list in [&mut leaders, &mut keys] {
            list.sort_by_key(|it| (it.topic, it.distance));
            list.truncate(MOST_KEPT);
        }
        leaders.into_iter().chain(keys).collect()
    }

    pub(super) fn is_about_leader(&self) -> bool {
        self.topic >= Topic::Takeover
    }
}

fn topic(line: &str, subject: &Subject) -> Option<Topic> {
    // A bare number may be anything.
    let names_key =
        |key: &String| has_word(line, key) && (key.parse::<i64>().is_err() || line.contains("key"));
    if subject.keys.iter().any(names_key) {
        let has_value = subject.values.iter().any(|value| has_word(line, value));
        return Some(if has_value { Topic::KeyAndValue } else { Topic::Key });
    }
    let line = line.to_ascii_lowercase().replace(" the ", " ");
    let has_any = |phrases: &[&str]| phrases.iter().any(|it| has_word(&line, it));
    (has_any(&TAKEOVERS).then_some(Topic::Takeover))
        .or_else(|| has_any(&CHANGES).then_some(Topic::LeaderChange))
}

/// Whether `word` occurs other than as a part of a longer word.
fn has_word(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| {
        !line[..at].ends_with(char::is_alphanumeric)
            && !line[at + word.len()..].starts_with(char::is_alphanumeric)
    })
}

/// The lines that a verdict quotes, in order of time.
pub(super) fn quoted(leads: &[LogLead]) -> Vec<&LogLead> {
    let mut best = Vec::from_iter(leads.iter().filter(|it| it.is_during_proof));
    // Every node may log the same election, so the winner's line is enough.
    if best.iter().any(|it| it.topic == Topic::Takeover) {
        best.retain(|it| it.topic != Topic::LeaderChange);
    }
    best.sort_by_key(|it| (it.topic, it.distance));
    let (leaders, mut quoted): (Vec<_>, Vec<_>) = best.into_iter().partition(|it| it.is_about_leader());
    quoted.truncate(MOST_QUOTED);
    quoted.extend(leaders.into_iter().take(MOST_QUOTED));
    quoted.sort_by_key(|it| it.at);
    quoted
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;

    #[test]
    fn verdict_quotes_the_key_and_the_new_leader_during_the_proof() {
        let subject = Subject {
            keys: ["k1".to_owned()].into(),
            ..Subject::of(&samples::invalid(100).input(), None)
        };
        let lines = [
            ("01.0", "became leader at term 1"),
            ("11.0", "put k12"),
            ("11.1", "put k1"),
            ("11.2", "term 2: Became the leader"),
            ("11.3", "elected leader n2"),
            ("11.4", "selected a file"),
            ("20.0", "put k1"),
        ];
        let log = lines.map(|(at, text)| format!("2026-11-20T22:40:{at}Z {text}"));
        let clock = ("2026-11-20T22:40:00Z".parse().ok(), TimeZone::UTC);
        let leads = LogLead::read("n1", std::io::Cursor::new(log.join("\n")), &clock, &[], &subject);
        assert_eq!(leads.len(), 3, "{leads:?}");
        assert_eq!(
            Vec::from_iter(quoted(&leads).iter().map(|it| it.text.clone())),
            log[2..4]
        );
    }
}
