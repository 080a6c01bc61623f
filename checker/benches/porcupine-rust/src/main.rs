//! Checks a history of registers with porcupine-rust, for `file_to_verdict.py`.
//!
//!     porcupine-driver FILE SECONDS
//!
//! The file is read by Ordeal's own reader, so both checkers pay the same for parsing. Prints the verdict, and exits
//! with the code that `checker check` has for it.

use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

use checker::ReadOptions;
use checker::history::{History, Outcome, Value};
use porcupine::{CheckResult, Model, Operation};
use rustc_hash::FxHashMap;

/// An operation on one register. Values are numbered, and nil is 0.
#[derive(Clone, Copy)]
enum Call {
    Read(u32),
    Write(u32),
    Swap(u32, u32),
    /// A cas whose outcome is unknown.
    MaybeSwap(u32, u32),
    Mismatch(u32),
}

/// Registers with this many keys. An operation's input is its key and its call.
struct Registers(usize);

impl Model for Registers {
    type State = u32;
    type Input = (u32, Call);
    type Output = ();

    fn init(&self) -> u32 {
        0
    }

    fn step(&self, &state: &u32, &(_, call): &(u32, Call), (): &()) -> Option<u32> {
        match call {
            Call::Read(value) => (state == value).then_some(state),
            Call::Write(value) => Some(value),
            Call::Swap(from, to) => (state == from).then_some(to),
            Call::MaybeSwap(from, to) => Some(if state == from { to } else { state }),
            Call::Mismatch(from) => (state != from).then_some(state),
        }
    }

    fn partition(&self, history: &[Operation<(u32, Call), ()>]) -> Option<Vec<Vec<usize>>> {
        let mut parts = vec![Vec::new(); self.0];
        for (at, operation) in history.iter().enumerate() {
            parts[operation.input.0 as usize].push(at);
        }
        Some(parts)
    }
}

fn number(numbers: &mut FxHashMap<Value, u32>, value: Value) -> u32 {
    let next = numbers.len() as u32;
    *numbers.entry(value).or_insert(next)
}

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let [_, file, seconds] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: porcupine-driver FILE SECONDS".into());
    };
    let history = History::open(file, &ReadOptions::default())?;
    let mut keys = FxHashMap::default();
    let mut values = FxHashMap::from_iter([(Value::Nil, 0)]);
    let mut operations = Vec::with_capacity(history.len());
    for operation in history.operations() {
        let mut value = |value| number(&mut values, value);
        let call = match (operation.f(), operation.outcome(), operation.input()) {
            ("get" | "read", Outcome::Ok, _) => Call::Read(value(operation.output())),
            ("get" | "read", ..) | ("set" | "write", Outcome::Fail, _) => continue,
            ("set" | "write", _, input) => Call::Write(value(input)),
            ("cas", outcome, Value::List(pair)) => {
                let [from, to] = <[Value; 2]>::try_from(pair).map_err(|_| "a cas needs two values")?;
                match outcome {
                    Outcome::Ok => Call::Swap(value(from), value(to)),
                    Outcome::Info => Call::MaybeSwap(value(from), value(to)),
                    Outcome::Fail if operation.error() != Some("mismatch") => continue,
                    Outcome::Fail => match operation.current() {
                        Some(current) => Call::Read(value(current)),
                        None => Call::Mismatch(value(from)),
                    },
                }
            }
            (f, ..) => return Err(format!("line {}: unknown function {f}", operation.line()).into()),
        };
        let returned = operation
            .completed_at()
            .filter(|_| operation.outcome() != Outcome::Info);
        operations.push(Operation {
            client_id: operation.process().0,
            input: (number(&mut keys, operation.key().unwrap_or_default()), call),
            call: operation.invoked_at().0,
            output: (),
            return_time: returned.map_or(u64::MAX, |time| time.0),
        });
    }
    drop(history);
    let limit = Duration::from_secs(seconds.parse()?);
    let found = porcupine::checker::check_operations(&Registers(keys.len()), &operations, Some(limit));
    let (verdict, code) = match found {
        CheckResult::Ok => ("legal", 0),
        CheckResult::Illegal => ("illegal", 1),
        CheckResult::Unknown => ("unknown", 2),
    };
    println!("{verdict}");
    Ok(ExitCode::from(code))
}
