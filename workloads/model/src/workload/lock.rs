//! The `lock` workload: a lock has one owner at a time.

use std::collections::BTreeMap;

use checker::history::Value;
use rand::SeedableRng;
use rand::rngs::ChaCha12Rng;

use super::{Load, LoadOptions, Say, Workload, get, in_vain, nothing_done};
use crate::generator::{Context, Generator, Invocation, Next, Unused, Window, at_once, soon};
use crate::system::{Outcome, is_rejection};

/// `acquire` and `release`, sent as `get` and `cas`.
pub(super) static LOCK: Workload = Workload {
    name: "lock",
    about: "clients acquire and release locks with cas; the value names the owner",
    model: "lock",
    needs: &["get", "cas"],
    load: |options| Box::new(Hold::new(options)),
    speak,
};

/// The value of a free lock.
const FREE: &str = "free";
/// Operations on a lock before it is retired. A lock whose owner got no response would otherwise stay stuck.
const OPERATIONS_PER_LOCK: u32 = 40;
/// How often an owner repeats a release that is rejected.
const RELEASE_RETRIES: u32 = 3;

/// A lock's value without surrounding whitespace. Some systems end a value with a newline.
fn held(read: &Value) -> Value {
    read.as_str()
        .map_or_else(|| read.clone(), |held| Value::from(held.trim()))
}

/// Returns the owner name under which a worker holds a lock. The name is unique, because no `turn` is used twice.
pub(super) fn owner(worker: usize, turn: u64) -> Value {
    Value::from(format!("w{worker}.{turn}"))
}

fn is_free(held: &Value) -> bool {
    held.as_str() == Some(FREE)
}

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    let key = || invocation.key.clone();
    let cas = |from: Value, to: Value| Say::Ask(Invocation::new("cas", key(), Value::List(vec![from, to])));
    let owner = || invocation.value.clone();
    let refused = |why| Say::Over(in_vain(why));
    match (invocation.f, answers) {
        ("acquire", []) => Say::Ask(get(key())),
        ("acquire", [Outcome::Ok { value, .. }]) => match value.as_ref().map(held).unwrap_or_default() {
            Value::Nil => cas(Value::Nil, owner()),
            held if is_free(&held) => cas(Value::from(FREE), owner()),
            _ => refused("the lock is held"),
        },
        ("acquire", [outcome]) => Say::Over(nothing_done(outcome)),
        ("read", []) => Say::Ask(get(key())),
        ("read", [Outcome::Ok { value, rev }]) => {
            let owner = value.as_ref().map(held).filter(|held| !is_free(held));
            Say::Over(Outcome::Ok {
                value: Some(owner.unwrap_or_default()),
                rev: *rev,
            })
        }
        ("release", []) => cas(owner(), Value::from(FREE)),
        (_, [.., Outcome::Mismatch { .. }]) => refused("the lock has changed"),
        (_, [.., Outcome::Ok { .. }]) => Say::Over(Outcome::DONE),
        (_, [.., outcome]) => Say::Over(outcome.clone()),
        (_, []) => Say::Ask(invocation.clone()),
    }
}

/// Each worker takes a lock and gives it back before it takes another.
struct Hold {
    rng: ChaCha12Rng,
    window: Window<()>,
    /// The locks that each worker holds, with their owner names. A worker that only acquires can hold several.
    held: BTreeMap<usize, Vec<(String, Value)>>,
    /// How often each owner's release has been rejected.
    rejections: BTreeMap<Value, u32>,
    turns: u64,
    life: u32,
}

impl Hold {
    fn new(options: &LoadOptions) -> Self {
        let life = options.chosen_life().unwrap_or(OPERATIONS_PER_LOCK);
        Self {
            life,
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            window: Window::new(options.keys, options.choice, || ((), life)),
            held: BTreeMap::new(),
            rejections: BTreeMap::new(),
            turns: 0,
        }
    }
}

impl Generator for Hold {
    fn next(&mut self, context: Context) -> Next {
        let own = self.held.get_mut(&context.worker);
        let held = match context.wanted {
            Some("acquire") => None,
            // A worker that only releases may release others' locks, since owners are identified by name.
            Some(_) => own
                .and_then(Vec::pop)
                .or_else(|| self.held.values_mut().find_map(Vec::pop)),
            None => own.and_then(Vec::pop),
        };
        let invocation = match held {
            Some((key, owner)) => Invocation::new("release", key, owner),
            None if context.wanted == Some("release") => return soon(context),
            None => {
                let place = self.window.draw(&mut self.rng);
                let (name, ()) = self.window.take(place, || ((), self.life));
                self.turns += 1;
                let owner = owner(context.worker, self.turns);
                Invocation::new("acquire", name, owner)
            }
        };
        at_once(context, invocation)
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        let must_release = match (invocation.f, outcome) {
            ("acquire", Outcome::Ok { .. }) => true,
            ("release", Outcome::Fail { error }) if is_rejection(error) => {
                let rejections = self.rejections.entry(invocation.value.clone()).or_default();
                *rejections += 1;
                *rejections <= RELEASE_RETRIES
            }
            ("release", Outcome::Ok { .. } | Outcome::Info { .. }) => {
                // An audit may have released it on behalf of its worker.
                self.held
                    .values_mut()
                    .for_each(|held| held.retain(|(_, owner)| *owner != invocation.value));
                false
            }
            _ => false,
        };
        if must_release {
            let held = self.held.entry(context.worker).or_default();
            held.push((invocation.key.clone(), invocation.value.clone()));
        }
    }
}

impl Load for Hold {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        if wanted == Unused::Key {
            return self.window.reserve(wanted);
        }
        self.turns += 1;
        Some(self.turns.cast_signed())
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        let keys = self.window.used().into_iter();
        keys.map(|key| Invocation::new("read", key, Value::Nil)).collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        // Most attempts find the lock taken.
        vec![("acquire", 0.2), ("release", 0.2)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::tests::options;

    /// How often an owner tries to release its lock, if each attempt has this outcome.
    fn releases(outcome: &Outcome) -> usize {
        let (mut load, context) = (Hold::new(&options(1)), Context::at(0, 0, 0));
        load.update(
            context,
            &Invocation::new("acquire", "k", "owner".into()),
            &Outcome::DONE,
        );
        let attempts = std::iter::from_fn(|| match load.next(context) {
            Next::Invoke { invocation, .. } if invocation.f == "release" => {
                load.update(context, &invocation, outcome);
                Some(())
            }
            _ => None,
        });
        attempts.take(10).count()
    }

    #[test]
    fn only_a_rejected_release_is_repeated() {
        assert_eq!(releases(&Outcome::fail("409 conflict")), 4);
        assert_eq!(releases(&Outcome::fail("503 no leader")), 1);
        assert_eq!(
            releases(&Outcome::Info {
                error: "timeout".into()
            }),
            1
        );
    }
}
