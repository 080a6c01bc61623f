//! The `set` workload: no added element may be missing later.

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::texts::{elements, piece};
use super::{Load, LoadOptions, Say, Workload, get};
use crate::generator::{Context, Generator, Invocation, Next, Window, at_once, is_to_be};
use crate::system::Outcome;

/// `add` and `read`, spoken as `append` and `get`.
pub(super) static SET: Workload = Workload {
    name: "set",
    about: "elements are added to sets, which are read periodically and at the end",
    finds: "acknowledged writes that are permanently lost, especially after crashes and power failures",
    often: "every change to storage or snapshots, 60 s with power failures; nightly",
    model: "set",
    header: &[],
    needs: &["get", "append"],
    faults: None,
    load: |options| Box::new(Grow::new(options)),
    speak,
};

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    match (invocation.f, answers) {
        ("add", []) => {
            let number = invocation.value.as_int().unwrap_or_default();
            Say::Ask(Invocation::new("append", invocation.key.clone(), piece(number)))
        }
        (_, []) => Say::Ask(get(invocation.key.clone())),
        ("read", [Outcome::Ok { value, .. }, ..]) => Say::Over(Outcome::told(Value::List(elements(
            value.as_ref().unwrap_or(&Value::Nil),
        )))),
        (_, [outcome, ..]) => Say::Over(outcome.clone()),
    }
}

/// Adds numbers that are unique for their key, and reads.
struct Grow {
    rng: ChaCha12Rng,
    window: Window<i64>,
    lives: u32,
}

/// Share of reads, 0 to 1.
const READS: f64 = 0.3;

impl Grow {
    fn new(options: &LoadOptions) -> Self {
        // What is there is copied at every step of the model, so that keys had better be short-lived.
        let lives = options.operations_per_key.div_ceil(2);
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            window: Window::new(options.keys, options.choice, || (0, lives)),
            lives,
        }
    }

    /// What comes next: `wanted`, where somebody wants one operation only.
    fn draw(&mut self, context: Context, wanted: Option<&'static str>) -> Next {
        let place = self.window.draw(&mut self.rng);
        let reads = is_to_be("read", wanted, self.rng.random_bool(READS));
        let (name, last) = self.window.take(place, || (0, self.lives));
        let invocation = if reads {
            Invocation::new("read", name, Value::Nil)
        } else {
            *last += 1;
            Invocation::new("add", name, Value::Int(*last))
        };
        at_once(context, invocation)
    }
}

impl Generator for Grow {
    fn next(&mut self, context: Context) -> Next {
        self.draw(context, None)
    }

    fn next_of(&mut self, context: Context, f: &'static str) -> Next {
        self.draw(context, Some(f))
    }
}

impl Load for Grow {
    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        let keys = self.window.used().into_iter();
        keys.map(|key| Invocation::new("read", key, Value::Nil)).collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![("add", 1.0 - READS), ("read", READS)]
    }
}
