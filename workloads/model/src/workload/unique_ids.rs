//! The `unique-ids` workload: no id is handed out twice.

use checker::history::Value;

use super::{Load, Say, Workload, plainly};
use crate::generator::{Context, Generator, Invocation, Next, at_once};
use crate::system::Outcome;

/// `generate`, on one sequence.
pub(super) static UNIQUE_IDS: Workload = Workload {
    name: "unique-ids",
    about: "clients ask for new ids",
    model: "unique-ids",
    needs: &["generate"],
    load: |_| Box::new(Ids),
    speak,
};

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    match answers {
        [
            Outcome::Ok {
                value: None | Some(Value::Nil),
                ..
            },
        ] => Say::Over(Outcome::info("`generate` returned no id")),
        _ => plainly(invocation, answers),
    }
}

fn generate() -> Invocation {
    Invocation::new("generate", "ids", Value::Nil)
}

struct Ids;

impl Generator for Ids {
    fn next(&mut self, context: Context) -> Next {
        at_once(context, generate())
    }
}

impl Load for Ids {
    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        vec![generate()]
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![("generate", 1.0)]
    }
}
