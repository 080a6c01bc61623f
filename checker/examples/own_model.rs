//! Checks a history against a model of your own.

use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use checker::model::{Invocation, Model, Observed};
use checker::{CheckOptions, Verdict, check_model};

/// Remembers the largest number written.
struct Maximum;

impl Model for Maximum {
    type State = i64;

    fn init(&self) -> i64 {
        0
    }

    fn step(&self, largest: &i64, operation: &Invocation) -> Option<i64> {
        match (&*operation.f, &operation.result) {
            ("write", _) => Some(*largest.max(&operation.input.as_int()?)),
            ("read", Observed::Ok(seen, _)) => (seen.as_int() == Some(*largest)).then_some(*largest),
            _ => Some(*largest),
        }
    }
}

pub(crate) fn main() -> Result<(), Box<dyn std::error::Error>> {
    let event = |index, kind, f, value| Event::new(index, Nanos(index), ProcessId(0), kind, f, value);
    let events = vec![
        event(0, EventKind::Invoke, "write", Value::Int(7)),
        event(1, EventKind::Ok, "write", Value::Int(7)),
        event(2, EventKind::Invoke, "read", Value::Nil),
        event(3, EventKind::Ok, "read", Value::Int(3)),
    ];
    let history = History::from_events(Header::default(), events)?;
    let Verdict::Illegal(found) = check_model(&history, Maximum, &CheckOptions::default())?.verdict else {
        panic!("the read of 3 follows the write of 7");
    };
    println!("{}", found.sentence);
    Ok(())
}
