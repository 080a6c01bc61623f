//! Uses the Rust helper as 96365427 released it. Only the first claim of a key wins.
//! The patterns and the struct are exhaustive, so that a new field or variant does not compile.

use std::io;

use ordeal::{Call, Error, Op, Step, Value, Violations, Workload, decode, json};

const _: fn(&'static str, &str, Vec<&'static str>) = ordeal::assert_valid;
const _: fn(Error) -> String = |(Error::Fail(why) | Error::Info(why))| why;
const _: fn(u64, String, Option<String>, [Value; 3]) -> Op = |id, f, key, [value, result, fields]| Op {
    id,
    f,
    key,
    value,
    result,
    fields,
};

fn step(taken: bool, op: &Op) -> Step<bool> {
    match op.f.as_str() {
        "get" => Ok(taken),
        _ => op.expect(&!taken, "the key was taken").map(|()| true),
    }
}

fn invariants(history: &[Op]) -> Violations {
    let wrong = history
        .iter()
        .filter(|op| op.ok() && decode::<Value>(&op.result) == "garbage");
    wrong
        .map(|op| ("garbage was read".to_owned(), vec![op.id]))
        .collect()
}

fn perform(op: &Op) -> Result<Value, Error> {
    match op.f.as_str() {
        "get" => Ok(json!(op.key)),
        "set" => Ok(json!(7)),
        "cas" => Err(Error::Fail("mismatch".to_owned())),
        _ => Err(io::ErrorKind::TimedOut.into()),
    }
}

fn main() -> io::Result<()> {
    if std::env::args().len() > 1 {
        return ordeal::serve_client(perform);
    }
    let rule = Workload {
        functions: &["claim", "get"],
        reads: &["get"],
        init: false,
        generate: Some(|_, n| -> Call { ("claim", Some("k".to_owned()), json!(n)) }),
        finals: Some(|keys| vec![("get", keys.first().cloned(), Value::Null)]),
        step: Some(step),
        invariants: Some(invariants),
    };
    rule.serve()
}
