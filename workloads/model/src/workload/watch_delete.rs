//! The `watch-delete` workload: a watch that starts at a deletion must receive it, or be refused.
//!
//! The watch model needs unique values, so each key is written once and then deleted once, and the history has the deletion
//! as a cas from 1 to `"deleted"`. A key is deleted or read only after its write was acknowledged, so a missing key means
//! that value.

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::watch::{WATCH, watch};
use super::{Load, LoadOptions, Say, Workload, get};
use crate::generator::{Context, Generator, Invocation, Next, Unused, at_once, soon};
use crate::system::Outcome;

/// `set`, `get`, `watch`, and `cas` sent as `delete`.
pub(super) static WATCH_DELETE: Workload = Workload {
    name: "watch-delete",
    about: "keys are written and deleted, and watches start at recent deletions",
    model: "watch",
    needs: &["get", "set", "delete", "watch"],
    load: |options| Box::new(Churn::new(options)),
    speak,
};

pub(super) const DELETED: &str = "deleted";
const SHARES: [(&str, f64); 4] = [("set", 0.35), ("cas", 0.35), ("get", 0.2), ("watch", 0.1)];
/// Watches start at one of this many latest deletions, and reads go to this many latest keys.
const RECENT: usize = 16;

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    let or_deleted = |value: &Value| match value {
        Value::Nil => Value::from(DELETED),
        value => value.clone(),
    };
    let change = |change: &Value| match change.as_list() {
        Some([rev, key, value]) => Value::List(vec![rev.clone(), key.clone(), or_deleted(value)]),
        _ => change.clone(),
    };
    match (invocation.f, (WATCH.speak)(invocation, answers)) {
        ("cas", Say::Ask(_)) => Say::Ask(Invocation::new("delete", invocation.key.clone(), Value::Nil)),
        ("cas", Say::Over(Outcome::Ok { rev, .. })) => Say::Over(Outcome::Ok { value: None, rev }),
        ("get", Say::Over(Outcome::Ok { value, .. })) => {
            Say::Over(Outcome::told(or_deleted(&value.unwrap_or_default())))
        }
        (
            "watch",
            Say::Over(Outcome::Ok {
                value: Some(Value::List(changes)),
                ..
            }),
        ) => Say::Over(Outcome::told(Value::List(changes.iter().map(change).collect()))),
        (_, say) => say,
    }
}

struct Churn {
    rng: ChaCha12Rng,
    keys: u64,
    /// The keys whose writes were acknowledged. The first `deleted` of them have had their deletion sent.
    written: Vec<String>,
    deleted: usize,
    /// The revisions at which watches may start.
    starts: Vec<i64>,
    /// The number of workers seen so far, and how many of them are watching.
    workers: usize,
    watching: usize,
}

impl Churn {
    fn new(options: &LoadOptions) -> Self {
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            keys: 0,
            written: Vec::new(),
            deleted: 0,
            starts: Vec::new(),
            workers: 0,
            watching: 0,
        }
    }

    /// A random index among the last [`RECENT`] of `count` items.
    fn recent(&mut self, count: usize) -> Option<usize> {
        (count > 0).then(|| self.rng.random_range(count.saturating_sub(RECENT)..count))
    }

    /// An operation called `f`, if one is possible.
    fn draw(&mut self, f: &str) -> Option<Invocation> {
        match f {
            "cas" => {
                let key = self.written.get(self.deleted)?.clone();
                self.deleted += 1;
                Some(Invocation::new(
                    "cas",
                    key,
                    Value::List(vec![Value::Int(1), Value::from(DELETED)]),
                ))
            }
            "get" => self
                .recent(self.written.len())
                .map(|place| get(self.written[place].clone())),
            // A watch occupies its worker for long, so half of the workers are left to the writes.
            "watch" if self.watching >= self.workers.div_ceil(2) => None,
            "watch" => {
                let place = self.recent(self.starts.len())?;
                self.watching += 1;
                Some(watch(self.starts[place] - 1, None))
            }
            _ => {
                self.keys += 1;
                Some(Invocation::new(
                    "set",
                    format!("k{}", self.keys - 1),
                    Value::Int(1),
                ))
            }
        }
    }
}

impl Generator for Churn {
    fn next(&mut self, context: Context) -> Next {
        self.workers = self.workers.max(context.worker + 1);
        if let Some(f) = context.wanted {
            return self.draw(f).map_or(soon(context), |it| at_once(context, it));
        }
        let mut dice: f64 = self.rng.random();
        let drawn = SHARES.iter().find(|(_, share)| {
            dice -= share;
            dice < 0.0
        });
        match self.next_of(context, drawn.map_or("set", |(f, _)| *f)) {
            Next::Wait { .. } => self.next_of(context, "set"),
            next => next,
        }
    }

    fn update(&mut self, _context: Context, invocation: &Invocation, outcome: &Outcome) {
        match (invocation.f, outcome) {
            ("watch", _) => self.watching = self.watching.saturating_sub(1),
            ("set", Outcome::Ok { .. }) => self.written.push(invocation.key.clone()),
            ("cas", Outcome::Ok { rev, .. }) => self.starts.extend(*rev),
            _ => {}
        }
    }
}

impl Load for Churn {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        (wanted == Unused::Key).then(|| {
            self.keys += 1;
            self.keys.cast_signed() - 1
        })
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        self.written.iter().cloned().map(get).collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        // The watches' share is reduced, because the number of workers limits them, not the rate.
        SHARES
            .map(|(f, share)| (f, if f == "watch" { share / 10.0 } else { share }))
            .to_vec()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::system::System;

    #[test]
    fn a_missing_value_is_a_deletion_and_a_compacted_watch_is_empty() {
        let said =
            |invocation: Invocation, value| match speak(&invocation, &[Outcome::told(Value::from(value))]) {
                Say::Over(Outcome::Ok {
                    value: Some(value), ..
                }) => value.to_json(),
                other => panic!("{other:?}"),
            };
        assert_eq!(said(get("k1"), json!(null)), json!("deleted"));
        assert_eq!(said(get("k1"), json!(1)), json!(1));
        let changes = said(watch(3, None), json!([[4, "k1", 1], [5, "k1", null]]));
        assert_eq!(changes, json!([[4, "k1", 1], [5, "k1", "deleted"]]));
        assert_eq!(said(watch(3, None), json!(null)), json!([]));
    }

    #[test]
    fn only_acknowledged_keys_are_read_or_deleted_and_each_is_deleted_once() {
        let system = System::find("etcd").expect("shipped");
        let mut load = Churn::new(&LoadOptions::for_system(&system, 1, 10, 400));
        let (mut written, mut deleted) = (Vec::new(), Vec::new());
        for turn in 0..1000 {
            let context = Context::at(0, turn % 4, 0);
            let Next::Invoke { invocation, .. } = load.next(context) else {
                panic!("it never waits")
            };
            let (key, acknowledged) = (invocation.key.clone(), turn % 3 > 0);
            match invocation.f {
                "set" => written.extend(acknowledged.then_some(key)),
                "watch" => {}
                f => {
                    assert!(
                        written.contains(&key) && (f == "get" || !deleted.contains(&key)),
                        "{invocation:?}"
                    );
                    deleted.extend((f == "cas").then_some(key));
                }
            }
            let ok = Outcome::Ok {
                value: None,
                rev: Some(turn as i64),
            };
            load.update(
                context,
                &invocation,
                &if acknowledged {
                    ok
                } else {
                    Outcome::info("timeout")
                },
            );
        }
        assert!(deleted.len() > 100, "{}", deleted.len());
    }
}
