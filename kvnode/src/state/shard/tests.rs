//! Moves between two state machines, without Raft or a network.

use std::collections::BTreeMap;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::recovery::Conflict;
use super::*;
use crate::state::Changes;
use crate::state::command::{Applied, Expected, Operation, Outcome, RequestId, Txn};
use crate::state::control::applied;
use crate::state::sessions::ANSWER_MS;
use crate::state::table::{Edit, Members};

#[derive(Default)]
struct Machine {
    state: State,
    now_ms: u64,
    changes: Changes,
}

impl Machine {
    fn apply(&mut self, command: Command) -> Result<Applied, Rejection> {
        let command = Command {
            stamp_ms: self.now_ms,
            ..command
        };
        let index = self.state.applied() + 1;
        let applied = applied(1, index, self.state.apply(1, index, &command, &mut self.changes));
        let conflict = self.state.shard().and_then(|shard| shard.conflict());
        assert_eq!(conflict, None, "a healthy group is fenced after {command}");
        Rejection::of(&applied.outcome).map_or(Ok(applied), Err)
    }

    fn shard(&self) -> &Shard {
        self.state.shard().unwrap()
    }

    fn control(&mut self, control: Control) -> Result<(), Rejection> {
        self.apply(control.command()).map(drop)
    }

    fn set(&mut self, key: &str, value: &str, ttl_ms: Option<u64>) -> Result<Applied, Rejection> {
        let (key, value) = (key.into(), value.into());
        self.apply(Command::new(Operation::Set { key, value, ttl_ms }))
    }

    fn named(&mut self, number: u64, operation: Operation) -> Result<Applied, Rejection> {
        let client = "c".into();
        self.apply(Command {
            request: Some(RequestId { client, number }),
            ..Command::new(operation)
        })
    }

    fn tick_to(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.apply(Command::new(Operation::Tick)).unwrap();
    }

    fn table(&self) -> Table {
        self.state.shard().unwrap().table.clone()
    }

    fn sweep_all(&mut self) {
        while self.state.shard().unwrap().sweep.is_some() {
            self.control(Control::Sweep).unwrap();
        }
    }
}

/// A move from the first group to the second.
struct Pair {
    from: Machine,
    to: Machine,
    moving: Move,
    sent: State,
    attempt: u64,
    chunks: u64,
}

impl Pair {
    /// Shards `from`, and starts to move these slots.
    fn begin(mut from: Machine, slots: SlotSet) -> Pair {
        let (table, mut to) = (Table::new(1, Members::new()), Machine::default());
        from.control(Control::Join(1, table.clone())).unwrap();
        to.control(Control::Join(2, table)).unwrap();
        let (name, members) = ("g2".to_owned(), Members::new());
        for edit in [Edit::AddGroup { id: 2, name, members }, Edit::Assign(slots, 2)] {
            from.control(Control::Edit(edit)).unwrap();
        }
        to.control(Control::Install(from.table())).unwrap();
        let mut pair = Pair {
            moving: from.table().moving.unwrap(),
            from,
            to,
            sent: State::default(),
            attempt: 0,
            chunks: 0,
        };
        pair.restart();
        pair
    }

    /// Begins another attempt, as a new leader does.
    fn restart(&mut self) {
        (self.sent, self.attempt, self.chunks) = (State::default(), self.attempt + 1, 0);
        let (id, attempt) = (self.moving.id, self.attempt);
        if self.to.control(Control::Receive { id, attempt }).is_err() {
            self.to.sweep_all();
            self.to.control(Control::Receive { id, attempt }).unwrap();
        }
    }

    /// Sends what has changed; returns the chunk.
    fn copy(&mut self) -> Chunk {
        let now = self.from.state.clone();
        let frozen = now.shard().unwrap().frozen().is_some();
        let chunk = Chunk {
            attempt: self.attempt,
            number: self.chunks,
            clock_ms: self.from.now_ms,
            items: now.export(&self.sent, self.moving.slots),
            frozen,
            last: frozen.then(|| now.revision()),
        };
        self.to.control(Control::Import(chunk.clone())).unwrap();
        (self.sent, self.chunks) = (now, self.chunks + 1);
        chunk
    }

    fn freeze(&mut self) {
        self.from.control(Control::Freeze(self.moving.id)).unwrap();
    }

    fn hand_over(&mut self) {
        self.copy();
        self.freeze();
        self.copy();
    }

    fn finish(&mut self, revision: Option<u64>) {
        let id = self.moving.id;
        self.from
            .control(Control::Edit(Edit::FinishMove { id, revision }))
            .unwrap();
        self.to.control(Control::Install(self.from.table())).unwrap();
        self.from.sweep_all();
        self.to.sweep_all();
    }

    fn layouts_fit(&self) -> bool {
        Layout::check(&[&self.from, &self.to].map(|group| group.state.layout().unwrap())).is_ok()
    }
}

fn slot(key: &str) -> SlotSet {
    SlotSet::from_iter([slot_of(key)])
}

fn append(key: &str) -> Operation {
    let (key, value) = (key.into(), "x".into());
    Operation::Append { key, value }
}

#[test]
fn a_slot_is_served_by_one_group_at_most() {
    let mut pair = Pair::begin(Machine::default(), slot("a"));
    pair.from.set("a", "1", None).unwrap();
    pair.copy();
    assert_eq!(pair.to.set("a", "2", None), Err(Rejection::Elsewhere(1)));
    assert!(pair.layouts_fit());
    pair.freeze();
    assert_eq!(pair.from.set("a", "2", None), Err(Rejection::Elsewhere(2)));
    assert_eq!(pair.to.state.elsewhere("a"), Some(1));
    assert!(!pair.layouts_fit());
    assert!(pair.from.control(Control::Abandon(pair.moving.id)).is_err());
    pair.from.set("b", "1", None).unwrap();
    let last = pair.copy();
    pair.to.set("a", "3", None).unwrap();
    assert!(pair.layouts_fit());
    // What a deposed leader may still send changes nothing.
    let (id, attempt) = (pair.moving.id, pair.attempt);
    assert_eq!(
        pair.to.control(Control::Receive { id, attempt }),
        Err(Rejection::Received)
    );
    assert!(pair.to.control(Control::Import(last)).is_err());
    pair.finish(Some(9));
    assert_eq!(&*pair.to.state.get("a").unwrap().value, "3");
    assert_eq!((pair.from.state.len(), pair.to.state.len()), (1, 1));
}

#[test]
fn an_abandoned_move_leaves_nothing_behind() {
    let mut pair = Pair::begin(Machine::default(), slot("a"));
    pair.from.set("a", "1", None).unwrap();
    pair.copy();
    pair.from
        .control(Control::Edit(Edit::Assign(slot("a"), 1)))
        .unwrap();
    pair.from.control(Control::Abandon(pair.moving.id)).unwrap();
    assert!(pair.from.control(Control::Freeze(pair.moving.id)).is_err());
    pair.finish(None);
    assert!(pair.to.state.is_empty() && pair.from.set("a", "2", None).is_ok());
}

#[test]
fn versions_are_kept_and_go_on_growing() {
    let mut from = Machine::default();
    let versions = (0..50).map(|_| from.set("a", "1", None).unwrap().index);
    let before = versions.max().unwrap();
    let mut pair = Pair::begin(from, slot("a"));
    pair.hand_over();
    assert_eq!(pair.to.state.get("a").unwrap().version, before);
    let (key, value, expected) = ("a".into(), "2".into(), Expected::Version(before));
    let swapped = pair
        .to
        .apply(Command::new(Operation::Cas { key, expected, value }))
        .unwrap();
    assert_eq!((swapped.outcome, swapped.repeated), (Outcome::Written, false));
    assert!(swapped.index > before && pair.to.state.applied() < before);
    assert_eq!(pair.to.state.get("a").unwrap().version, swapped.index);
}

#[test]
fn a_key_keeps_its_time_to_live_and_expires_once() {
    let mut from = Machine::default();
    from.tick_to(1_000_000);
    from.set("{a}long", "1", Some(5_000)).unwrap();
    from.set("{a}short", "1", Some(100)).unwrap();
    let mut pair = Pair::begin(from, slot("a"));
    pair.copy();
    pair.freeze();
    pair.from.changes.clear();
    pair.from.tick_to(1_000_200);
    pair.to.tick_to(200);
    pair.copy();
    assert!(pair.from.changes.is_empty() && pair.to.changes.is_empty());
    pair.to.tick_to(4_999);
    assert!(pair.to.state.get("{a}long").is_some());
    pair.to.tick_to(5_000);
    let expired: Vec<_> = pair.to.changes.iter().map(|change| &*change.key).collect();
    assert_eq!(expired, ["{a}short", "{a}long"]);
}

#[test]
fn a_retry_finds_its_record_in_the_new_group() {
    let mut from = Machine::default();
    from.named(1, append("a")).unwrap();
    from.tick_to(ANSWER_MS);
    let unsharded = from.named(2, append("a")).unwrap();
    let mut pair = Pair::begin(from, slot("a"));
    pair.from.named(3, append("b")).unwrap();
    pair.copy();
    let txn = Operation::Txn(Arc::new(Txn {
        compare: Vec::new(),
        then: vec![append("a"), append("b")],
        otherwise: Vec::new(),
    }));
    let late = pair.from.named(4, txn.clone()).unwrap();
    pair.hand_over();
    for (number, operation, first) in [(2, append("a"), unsharded), (4, txn.clone(), late)] {
        let repeated = true;
        assert_eq!(
            pair.to.named(number, operation),
            Ok(Applied { repeated, ..first })
        );
    }
    assert_eq!(pair.to.named(1, append("a")).unwrap().outcome, Outcome::Forgotten);
    assert_eq!(
        pair.to.named(5, txn),
        Err(Rejection::CrossGroup("a".into(), "b".into()))
    );
    assert_eq!(&*pair.to.state.get("a").unwrap().value, "xxx");
    assert_eq!(
        pair.to.state.sessions().len(),
        2,
        "the record of another slot stays"
    );
}

#[test]
fn the_copy_is_exact_whatever_happens_during_the_move() {
    for seed in 0..4 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut pair = Pair::begin(Machine::default(), (0..128).collect());
        let keys: Vec<Arc<str>> = (0..3000).map(|number| format!("k{number}").into()).collect();
        for round in 0..10 {
            for _ in 0..4000 >> round {
                let key = &keys[rng.random_range(0..keys.len())];
                let operation = match rng.random_bool(0.3) {
                    true => Operation::Delete { key: key.clone() },
                    false => append(key),
                };
                pair.from.apply(Command::new(operation)).unwrap();
            }
            if rng.random_bool(0.2) {
                pair.restart();
            }
            let chunk = pair.copy();
            pair.to.control(Control::Import(chunk)).unwrap();
        }
        let all = |state: &State| state.entries.clone().into_iter().collect::<BTreeMap<_, _>>();
        let before = all(&pair.from.state);
        pair.hand_over();
        pair.finish(Some(1));
        let (moved, stayed) = before.into_iter().partition(|(key, _)| slot_of(key) < 128);
        assert_eq!(
            (all(&pair.to.state), all(&pair.from.state)),
            (moved, stayed),
            "seed {seed}"
        );
    }
}

#[test]
fn only_an_empty_cluster_joins_another() {
    let mut machine = Machine::default();
    machine.set("a", "1", None).unwrap();
    let join = |group, first| Control::Join(group, Table::new(first, Members::new()));
    assert!(machine.control(join(2, 1)).is_err() && machine.state.shard().is_none());
    machine.control(join(7, 7)).unwrap();
    machine.control(join(7, 7)).unwrap();
    assert!(machine.control(join(8, 8)).is_err());
}

/// Three groups take the steps of moves in a random order, and learn of new tables late or not at all.
#[test]
fn healthy_groups_never_conflict_with_the_table() {
    for seed in 0..8 {
        println!("seed {seed}");
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut groups: [Machine; 3] = Default::default();
        for id in 1..=3 {
            let table = groups[0]
                .state
                .shard()
                .map_or(Table::new(1, Members::new()), |shard| shard.table.clone());
            groups[id as usize - 1].control(Control::Join(id, table)).unwrap();
            let (name, members) = (format!("g{id}"), Members::new());
            groups[0]
                .control(Control::Edit(Edit::AddGroup { id, name, members }))
                .unwrap();
        }
        let mut handovers = 0;
        for step in 0..1500 {
            let (table, any) = (groups[0].table(), rng.random_range(0..3));
            let own = groups[any].shard().clone();
            let outgoing = own.table.moving.filter(|moving| moving.from == own.group);
            let mut send = |to: GroupId, control| groups[to as usize - 1].control(control);
            // A step that comes at the wrong time is refused.
            let _ = match (rng.random_range(0..12), outgoing) {
                (0, _) => {
                    let first = rng.random_range(0..8);
                    send(
                        1,
                        Control::Edit(Edit::Assign((first..first + 3).collect(), own.group)),
                    )
                }
                (1 | 2, _) => send(own.group, Control::Install(table)),
                (3, _) => send(own.group, Control::Sweep),
                (4, Some(moving)) => send(own.group, Control::Abandon(moving.id)),
                (5 | 6, Some(moving)) => send(own.group, Control::Freeze(moving.id)),
                (7.., Some(Move { id, .. })) if own.progress == Progress::Abandoned => {
                    send(1, Control::Edit(Edit::FinishMove { id, revision: None }))
                }
                (7.., Some(Move { id, to, .. })) => {
                    send(to, Control::Install(own.table.clone())).unwrap();
                    let (attempt, frozen) = (step, own.frozen().is_some());
                    match send(to, Control::Receive { id, attempt }) {
                        Err(Rejection::Received) => {
                            handovers += 1;
                            let revision = Some(step);
                            send(1, Control::Edit(Edit::FinishMove { id, revision }))
                        }
                        _ => {
                            let (items, last) = (Vec::new(), frozen.then_some(step));
                            send(
                                to,
                                Control::Import(Chunk {
                                    attempt,
                                    number: 0,
                                    clock_ms: 0,
                                    items,
                                    frozen,
                                    last,
                                }),
                            )
                        }
                    }
                }
                _ => Ok(()),
            };
            for group in &groups {
                assert_eq!(
                    group.shard().conflict_with(&groups[0].table()),
                    None,
                    "step {step}"
                );
            }
        }
        assert!(handovers >= 5, "{handovers} handovers");
    }
}

#[test]
fn a_state_from_before_a_move_conflicts_with_the_table() {
    let mut pair = Pair::begin(Machine::default(), (3..=5).collect());
    let (source, destination) = (pair.from.shard().clone(), pair.to.shard().clone());
    pair.hand_over();
    pair.finish(Some(9));
    let slots = |extra: &str, missing: &str| {
        let (extra, missing) = (extra.to_owned(), missing.to_owned());
        Some(Conflict::Slots { extra, missing })
    };
    let table = pair.from.table();
    assert_eq!(source.conflict_with(&table), slots("3-5", ""));
    assert_eq!(destination.conflict_with(&table), slots("", "3-5"));

    let away = table.edited(Edit::Assign(SlotSet::ALL, 1)).unwrap();
    let (id, revision) = (away.moving.unwrap().id, Some(20));
    let back = away.edited(Edit::FinishMove { id, revision }).unwrap();
    assert_eq!(source.conflict_with(&back), Some(Conflict::MissedHandover));
    let discarded = table
        .edited(Edit::Discard {
            lost: 2,
            revision: 50,
        })
        .unwrap();
    assert_eq!(
        pair.to.shard().conflict_with(&discarded),
        Some(Conflict::Unlisted)
    );
}

#[test]
fn frozen_slots_go_back_to_their_source_if_the_destination_is_lost() {
    let mut pair = Pair::begin(Machine::default(), slot("a"));
    pair.from.set("a", "1", None).unwrap();
    pair.hand_over();
    pair.from.control(Control::Thaw(pair.moving.id)).unwrap();
    assert!(pair.from.control(Control::Freeze(pair.moving.id)).is_err());
    for _ in 0..2 {
        let discard = Edit::Discard {
            lost: 2,
            revision: 1000,
        };
        pair.from.control(Control::Edit(discard)).unwrap();
    }
    pair.from.sweep_all();
    assert_eq!(&*pair.from.state.get("a").unwrap().value, "1");
    assert!(pair.from.set("a", "2", None).unwrap().index > 1000);
    assert_eq!(
        (pair.from.table().groups.len(), pair.from.table().pending()),
        (1, 0)
    );
}

#[test]
fn old_copies_of_lost_keys_do_not_come_back() {
    let mut pair = Pair::begin(Machine::default(), slot("a"));
    pair.from.set("a", "old", None).unwrap();
    pair.copy();
    let mut partial = Machine {
        state: pair.to.state.clone(),
        ..Machine::default()
    };
    pair.hand_over();
    let (id, revision) = (pair.moving.id, Some(9));
    pair.from
        .control(Control::Edit(Edit::FinishMove { id, revision }))
        .unwrap();

    let replace = Edit::Replace {
        lost: 2,
        id: 3,
        members: Members::new(),
        revision: 1000,
    };
    partial
        .control(Control::Adopt(3, pair.from.table().edited(replace).unwrap()))
        .unwrap();
    pair.from
        .control(Control::Edit(Edit::Discard {
            lost: 2,
            revision: 1000,
        }))
        .unwrap();
    for group in [&partial, &pair.from] {
        assert_eq!((group.state.elsewhere("a"), group.state.get("a")), (None, None));
    }
}

#[test]
fn a_command_that_does_not_decode_is_no_write() {
    let Operation::Set { value, .. } = Control::Sweep.command().operation else {
        panic!("a control command is a set");
    };
    for unknown in ["shard1:fw", "shard2:Bw", "text", &format!("{value}A")] {
        let mut machine = Machine::default();
        let refusal = machine.set("", unknown, None).unwrap_err();
        assert!(
            refusal.to_string().contains("cannot decode") && machine.state.is_empty(),
            "{unknown}"
        );
    }
}
