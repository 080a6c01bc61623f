//! The checklist: what a command must show before it can pass, and which of that it has shown.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The name of an item about any operation that changes data.
pub const ANY_WRITE: &str = "write";

/// A kind of item. The variants are in the order in which reports list them, and their names are stored.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[serde(rename_all = "kebab-case")]
pub enum Topic {
    #[display("workload ran")]
    Workload,
    #[display("operation worked")]
    Operation,
    #[display("every node served")]
    EveryNode,
    #[display("fault took effect")]
    Fault,
    #[display("a fault hit the role")]
    Role,
    #[display("a fault outlasted `longest_timeout`")]
    LongFault,
    #[display("scenario ran to its end")]
    Scenario,
    #[display("another node took over")]
    Failover,
    #[display("a node received a snapshot")]
    SnapshotTransfer,
    #[display("read back after a kill")]
    KeptAfterKill,
    #[display("read back after a power failure")]
    KeptAfterPowerFailure,
    #[display("the run kept to its plan")]
    Plan,
    #[display("the final state was read")]
    FinalState,
    #[display("crash states were tried")]
    CrashStates,
    #[display("disk errors were tried")]
    DiskErrors,
    /// An item that only a later version knows.
    #[display("another item")]
    #[serde(other)]
    Other,
}

/// One thing that a test can show.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Item {
    pub topic: Topic,
    /// The operation, fault or the like. Empty if the topic has only one item.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
}

impl Topic {
    pub fn of(self, name: impl Into<String>) -> Item {
        Item {
            topic: self,
            name: name.into(),
        }
    }

    /// The item of a topic that has only one.
    pub fn item(self) -> Item {
        self.of("")
    }
}

#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[serde(rename_all = "kebab-case")]
#[display(rename_all = "lowercase")]
pub enum State {
    Done,
    Excluded,
    Open,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    #[serde(flatten)]
    pub item: Item,
    pub state: State,
    /// What to change if the item is open, or why it is excluded.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub advice: String,
}

/// The lines of one state, topic and advice.
#[derive(Debug, PartialEq, Eq)]
pub struct Row {
    pub state: State,
    /// Such as `fault took effect: kill, pause`.
    pub what: String,
    pub advice: String,
}

/// Each item once, in the order of the items.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checklist(Vec<Line>);

impl Checklist {
    /// Adds a line. If its item is listed already, the line whose state comes first in [`State`] remains.
    pub fn add(&mut self, line: Line) {
        match self.0.binary_search_by(|it| it.item.cmp(&line.item)) {
            Ok(place) if line.state <= self.0[place].state => self.0[place] = line,
            Ok(_) => {}
            Err(place) => self.0.insert(place, line),
        }
    }

    pub fn set(&mut self, item: Item, state: State, advice: impl Into<String>) {
        let advice = advice.into();
        self.add(Line { item, state, advice });
    }

    pub fn tick(&mut self, item: Item) {
        self.set(item, State::Done, "");
    }

    /// Makes `item` open, even if it was done. An item that is open keeps its advice.
    pub fn reopen(&mut self, item: Item, advice: String) {
        self.0.retain(|it| it.item != item || it.state == State::Open);
        if !self.has(&item) {
            self.set(item, State::Open, advice);
        }
    }

    pub fn lines(&self) -> &[Line] {
        &self.0
    }

    pub fn has(&self, item: &Item) -> bool {
        self.0.iter().any(|it| it.item == *item)
    }

    pub fn items(&self, state: State) -> BTreeSet<Item> {
        let lines = self.0.iter().filter(|it| it.state == state);
        lines.map(|it| it.item.clone()).collect()
    }

    /// Whether no item is open, and some item is done.
    pub fn is_complete(&self) -> bool {
        self.items(State::Open).is_empty() && !self.items(State::Done).is_empty()
    }

    /// Such as `Checklist: 7 of 9 items done`. Excluded items do not count.
    pub fn heading(&self) -> String {
        let done = self.items(State::Done).len();
        format!(
            "Checklist: {done} of {} items done",
            done + self.items(State::Open).len()
        )
    }

    /// The rows that reports show, the open ones last.
    pub fn rows(&self) -> Vec<Row> {
        let mut lines = Vec::from_iter(&self.0);
        lines.sort_by_key(|it| (it.state, it.item.topic, &it.advice));
        let groups = lines.chunk_by(|one, other| {
            (one.state, one.item.topic, &one.advice) == (other.state, other.item.topic, &other.advice)
        });
        let row = |group: &[&Line]| {
            let names = group.iter().map(|it| it.item.name.as_str());
            let names = Vec::from_iter(names.filter(|it| !it.is_empty())).join(", ");
            let topic = group[0].item.topic;
            Row {
                state: group[0].state,
                what: match names.is_empty() {
                    true => topic.to_string(),
                    false => format!("{topic}: {names}"),
                },
                advice: group[0].advice.clone(),
            }
        };
        groups.map(row).collect()
    }

    /// The heading and the rows, for a terminal. It omits the advice, which the verdict gives.
    pub fn text(&self) -> String {
        let rows = self.rows().into_iter();
        let rows = rows.map(|it| format!("\n  {:9} {}", it.state.to_string(), it.what));
        self.heading() + &String::from_iter(rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn item_that_any_trial_has_done_stays_done() {
        let mut list = Checklist::default();
        assert!(!list.is_complete());
        list.set(Topic::Fault.of("pause"), State::Open, "wait");
        list.tick(Topic::Fault.of("kill"));
        list.set(Topic::Fault.of("kill"), State::Open, "wait");
        list.set(Topic::Failover.item(), State::Excluded, "a known bug");
        assert_eq!(
            list.text(),
            "Checklist: 1 of 2 items done\n  done      fault took effect: kill\n  excluded  another node took over\n  \
             open      fault took effect: pause"
        );
        assert!(!list.is_complete());
        list.tick(Topic::Fault.of("pause"));
        assert!(list.is_complete());
        assert_eq!(list.rows()[0].what, "fault took effect: kill, pause");
    }

    #[test]
    fn topic_of_a_later_version_opens() {
        let list: Checklist =
            serde_json::from_str(r#"[{"topic": "new", "state": "open"}]"#).expect("a checklist");
        assert_eq!(list.items(State::Open), [Topic::Other.item()].into());
    }
}
