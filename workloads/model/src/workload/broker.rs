//! The `broker` workload: messages are published, received and acknowledged, and the queues are drained at the end.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Nanos, Value};
use rand::RngExt;
use rand::SeedableRng;
use rand::rngs::ChaCha12Rng;

use super::scalar;
use super::{Load, LoadOptions, Say, Workload};
use crate::generator::{Context, Generator, Invocation, Next, Places, Unused, at_once};
use crate::system::Outcome;

/// `publish`, `receive` and `ack`. A `drain` is sent as `depth`, and succeeds if the queue holds nothing.
pub static BROKER: Workload = Workload {
    name: "broker",
    about: "messages are published to queues, received and acknowledged; the queues are drained at the end",
    model: "broker-queue",
    needs: &["publish", "receive", "ack", "depth"],
    load: |options| Box::new(Traffic::new(options)),
    speak,
};

/// The probability that a free client publishes. It is above a half, so that faults find messages in the queues.
const PUBLISHES: f64 = 0.55;
/// How long a queue must return nothing before it counts as empty, in nanoseconds. A broker needs some time to take
/// back the messages of a closed connection.
const QUIET_NS: u64 = 3_000_000_000;
/// How long the drain goes on without acknowledging a new message, in nanoseconds.
const GIVE_UP_NS: u64 = 60_000_000_000;
/// The pause after a queue returned nothing, in nanoseconds.
const PAUSE_NS: u64 = 100_000_000;

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    let value = match (invocation.f, answers.last()) {
        ("drain", None) => return Say::Ask(Invocation::new("depth", invocation.key.clone(), Value::Nil)),
        (_, None) => return Say::Ask(invocation.clone()),
        (_, Some(Outcome::Ok { value, .. })) => scalar(value.as_ref().unwrap_or(&Value::Nil)),
        (_, Some(Outcome::Mismatch { .. })) => return Say::Over(Outcome::fail("mismatch")),
        (_, Some(outcome)) => return Say::Over(outcome.clone()),
    };
    Say::Over(match (invocation.f, value) {
        ("receive", message) => Outcome::told(message),
        ("drain", Value::Int(0)) => Outcome::told(Value::List(Vec::new())),
        ("drain", Value::Int(_)) => Outcome::fail("the queue still holds messages"),
        ("drain", other) => Outcome::fail(format!("`depth` must return an integer, not {other}")),
        _ => Outcome::DONE,
    })
}

/// The message that a completed operation received.
fn received<'a>(invocation: &Invocation, outcome: &'a Outcome) -> Option<&'a Value> {
    match (invocation.f, outcome) {
        ("receive", Outcome::Ok { value, .. }) => value.as_ref().filter(|message| !message.is_nil()),
        _ => None,
    }
}

/// Each client publishes or receives, and acknowledges what it received before it does anything else.
struct Traffic {
    rng: ChaCha12Rng,
    queues: usize,
    places: Places,
    published: i64,
    /// The acknowledgement that each worker owes.
    owed: BTreeMap<usize, Invocation>,
}

impl Traffic {
    fn new(options: &LoadOptions) -> Self {
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            queues: options.keys,
            places: options.choice.among(options.keys),
            published: 0,
            owed: BTreeMap::new(),
        }
    }
}

impl Generator for Traffic {
    fn next(&mut self, context: Context) -> Next {
        let publishes = context
            .wanted
            .map_or_else(|| self.rng.random_bool(PUBLISHES), |f| f == "publish");
        let invocation = self.owed.remove(&context.worker).unwrap_or_else(|| {
            let queue = format!("q{}", self.places.draw(&mut self.rng));
            self.published += i64::from(publishes);
            match publishes {
                true => Invocation::new("publish", queue, Value::Int(self.published)),
                false => Invocation::new("receive", queue, Value::Nil),
            }
        });
        at_once(context, invocation)
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        if let Some(message) = received(invocation, outcome) {
            let ack = Invocation::new("ack", invocation.key.clone(), message.clone());
            self.owed.insert(context.worker, ack);
        }
    }
}

impl Load for Traffic {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        (wanted != Unused::Key).then(|| {
            self.published += 1;
            self.published
        })
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        let drain = |queue| Invocation::new("drain", format!("q{queue}"), Value::Nil);
        (0..self.queues).map(drain).collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![("publish", 0.35), ("receive", 0.3), ("ack", 0.25)]
    }
}

/// Empties the queues after the faults are healed. Each queue gets one operation at a time, so that no client holds a
/// message while another finds the queue empty.
pub struct Drain {
    /// The queues that are not known to be empty.
    queues: BTreeMap<String, Queue>,
    owed: BTreeMap<usize, Invocation>,
    deadline: Nanos,
}

#[derive(Default)]
struct Queue {
    is_busy: bool,
    not_before: Nanos,
    /// The time since which the queue has returned no message.
    quiet_since: Option<Nanos>,
    /// The messages acknowledged so far. A broker that keeps redelivering them must not prolong the drain.
    acknowledged: BTreeSet<Value>,
}

impl Drain {
    /// Drains the queues of the final operations `drains`, starting at `now`.
    pub fn new(drains: Vec<Invocation>, now: Nanos) -> Self {
        Self {
            queues: drains
                .into_iter()
                .map(|drain| (drain.key, Queue::default()))
                .collect(),
            owed: BTreeMap::new(),
            deadline: Nanos(now.0 + GIVE_UP_NS),
        }
    }

    /// Whether every queue was found empty.
    pub fn is_complete(&self) -> bool {
        self.queues.is_empty()
    }
}

impl Generator for Drain {
    fn next(&mut self, context: Context) -> Next {
        let now = context.now;
        if let Some(ack) = self.owed.remove(&context.worker) {
            return at_once(context, ack);
        }
        if self.queues.is_empty() || now >= self.deadline {
            return Next::Done;
        }
        let mut queues = self.queues.iter_mut();
        let Some((name, queue)) = queues.find(|(_, queue)| !queue.is_busy && queue.not_before <= now) else {
            return Next::Wait {
                until: Nanos(now.0 + PAUSE_NS),
            };
        };
        queue.is_busy = true;
        let is_quiet = queue.quiet_since.is_some_and(|since| since.0 + QUIET_NS <= now.0);
        at_once(
            context,
            Invocation::new(if is_quiet { "drain" } else { "receive" }, name, Value::Nil),
        )
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        let now = context.now;
        let Some(queue) = self.queues.get_mut(&invocation.key) else {
            return;
        };
        if let Some(message) = received(invocation, outcome) {
            let ack = Invocation::new("ack", invocation.key.clone(), message.clone());
            self.owed.insert(context.worker, ack);
            queue.quiet_since = None;
            return;
        }
        queue.is_busy = false;
        let is_acknowledged = match outcome {
            Outcome::Info { error } => crate::system::is_unconfirmed_ack(invocation.f, error),
            outcome => matches!(outcome, Outcome::Ok { .. }),
        };
        match (invocation.f, outcome) {
            ("drain", Outcome::Ok { .. }) => drop(self.queues.remove(&invocation.key)),
            ("ack", _) if is_acknowledged => {
                if queue.acknowledged.insert(invocation.value.clone()) {
                    self.deadline = Nanos(now.0 + GIVE_UP_NS);
                } else {
                    queue.not_before = Nanos(now.0 + PAUSE_NS);
                }
            }
            ("receive", Outcome::Ok { .. }) => {
                queue.quiet_since.get_or_insert(now);
                queue.not_before = Nanos(now.0 + PAUSE_NS);
            }
            // A redirect says nothing about the queue, so keep `quiet_since`. Another node may serve the request.
            (_, Outcome::Fail { error }) if crate::system::is_elsewhere(error) => {}
            _ => queue.quiet_since = None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// The function that `worker` is given at `second`, completed with `outcome`.
    fn step(drain: &mut Drain, second: u64, worker: usize, outcome: Option<Outcome>) -> Option<&'static str> {
        let context = Context::at(second * SECOND, worker, 0);
        let Next::Invoke { invocation, .. } = drain.next(context) else {
            return None;
        };
        outcome.inspect(|outcome| drain.update(context, &invocation, outcome));
        Some(invocation.f)
    }

    #[test]
    fn a_client_acknowledges_what_it_received_before_anything_else() {
        let system = crate::system::System::find("kvnode").expect("built in");
        let mut traffic = Traffic::new(&LoadOptions::for_system(&system, 1, 2, 10));
        let context = |worker| Context::at(0, worker, 0);
        let receive = Invocation::new("receive", "q1", Value::Nil);
        traffic.update(context(0), &receive, &Outcome::told(Value::Int(7)));
        traffic.update(context(1), &receive, &Outcome::told(Value::Nil));
        let ack = at_once(context(0), Invocation::new("ack", "q1", Value::Int(7)));
        assert_ne!(traffic.next(context(1)), ack);
        assert_eq!(traffic.next_of(context(0), "publish"), ack);
        assert_ne!(traffic.next(context(0)), ack);
    }

    #[test]
    fn drain_ends_if_acknowledgements_have_no_effect() {
        let mut drain = Drain::new(vec![Invocation::new("drain", "q0", Value::Nil)], Nanos(0));
        for second in 0..70 {
            step(&mut drain, second, 0, Some(Outcome::told(Value::Int(7))));
        }
        assert_eq!(drain.next(Context::at(70 * SECOND, 0, 0)), Next::Done);
    }

    #[test]
    fn a_queue_is_drained_only_after_it_was_quiet_with_no_message_held() {
        let mut drain = Drain::new(vec![Invocation::new("drain", "q0", Value::Nil)], Nanos(0));
        let (nothing, message) = (
            || Some(Outcome::told(Value::Nil)),
            || Some(Outcome::told(Value::Int(7))),
        );
        assert_eq!(step(&mut drain, 0, 0, nothing()), Some("receive"));
        assert_eq!(step(&mut drain, 1, 0, message()), Some("receive"));
        assert_eq!(step(&mut drain, 5, 1, None), None, "worker 0 holds a message");
        assert_eq!(
            step(&mut drain, 5, 0, Some(Outcome::info("timeout"))),
            Some("ack")
        );
        assert_eq!(step(&mut drain, 6, 1, nothing()), Some("receive"));
        assert_eq!(step(&mut drain, 8, 1, nothing()), Some("receive"));
        assert_eq!(step(&mut drain, 9, 1, Some(Outcome::DONE)), Some("drain"));
        assert_eq!(drain.next(Context::at(10 * SECOND, 0, 0)), Next::Done);
    }
}
