//! What a column or field means, by its name. Events and records share this table.

use serde_json::{Map, Value as Json};

use super::stamp::Unit;
use crate::history::{EventKind, Value, is_scan, reads};

/// The letters and digits of a name, in lower case.
pub(super) fn letters(name: &str) -> String {
    let letters = name.chars().filter(|letter| letter.is_alphanumeric());
    letters
        .take(40)
        .map(|letter| letter.to_ascii_lowercase())
        .collect()
}

/// Whether a field names the process, as `client` and `threadId` do.
pub(super) fn is_process(name: &str) -> bool {
    let name = letters(name);
    matches!(
        name.strip_suffix("id").unwrap_or(&name),
        "process" | "proc" | "p" | "client" | "thread" | "worker" | "session"
    ) || matches!(&*name, "tid" | "cid")
}

/// The meaning of a column or a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Process,
    Call,
    Return,
    /// `return` or `response`: the return time, or the output if another column has that time.
    Reply,
    Time,
    Index,
    /// The type of an event, a status or a function, depending on its value.
    Type,
    Function,
    Key,
    /// The argument of a write, or the result of a read.
    Value,
    Input,
    Output,
    /// How the operation ended, or the status code of its response.
    Status,
    /// How the operation ended. It overrides the status.
    Outcome,
    Success,
    /// Whether a cas found the value that it expected.
    Swapped,
    /// Whether a write took effect. False does not say why it did not.
    Applied,
    Unknown,
    Exists,
    Error,
    /// The value that a failed cas found.
    Current,
    Rev,
    /// The version that the key must have for a write to succeed. A field named `version` gets this role only if it is
    /// nested in the record's input.
    Version,
    Node,
    Prefix,
    Limit,
    /// What a cas expects, the account that a transfer takes from, or the start of a range.
    From,
    To,
    Amount,
}

pub(super) const ROLES: usize = Role::Amount as usize + 1;

impl Role {
    /// Case, spaces and punctuation in a name do not matter.
    pub(super) fn of(name: &str) -> Option<Role> {
        let name = letters(name);
        Some(match &*name {
            name if is_process(name) => Role::Process,
            "return" | "ret" | "returned" | "response" => Role::Reply,
            "index" => Role::Index,
            "type" | "kind" | "event" => Role::Type,
            "f" | "fn" | "func" | "function" | "op" | "operation" | "optype" | "opname" | "operationtype"
            | "method" | "action" | "command" | "cmd" => Role::Function,
            "key" | "k" | "register" => Role::Key,
            "value" | "values" | "val" | "v" => Role::Value,
            "input" | "in" | "arg" | "args" | "argument" | "request" | "inputvalue" | "writevalue" => {
                Role::Input
            }
            "output" | "out" | "result" | "res" | "returnvalue" | "retval" | "outputvalue" | "readvalue" => {
                Role::Output
            }
            "status" | "state" => Role::Status,
            "outcome" => Role::Outcome,
            "ok" | "success" | "succeeded" => Role::Success,
            "swapped" => Role::Swapped,
            "applied" => Role::Applied,
            "unknown" | "indeterminate" | "timeout" | "timedout" => Role::Unknown,
            "exists" | "found" => Role::Exists,
            "error" | "err" | "exception" => Role::Error,
            "from" | "expected" | "expect" | "old" | "oldvalue" | "arg1" => Role::From,
            "to" | "new" | "newvalue" | "arg2" => Role::To,
            "current" => Role::Current,
            "rev" => Role::Rev,
            "node" => Role::Node,
            "prefix" => Role::Prefix,
            "limit" => Role::Limit,
            "amount" => Role::Amount,
            name => return Role::of_time(name),
        })
    }

    /// A call or return time, such as `start_ns`, `t_end` or `invokedAt`, or the time of an event, such as `t_ns`.
    fn of_time(name: &str) -> Option<Role> {
        const AFFIXES: [&str; 15] = [
            "",
            "t",
            "ts",
            "time",
            "timestamp",
            "at",
            "s",
            "sec",
            "seconds",
            "ms",
            "millis",
            "us",
            "micros",
            "ns",
            "nanos",
        ];
        const CALL: [&str; 10] = [
            "call",
            "called",
            "start",
            "started",
            "invoke",
            "invoked",
            "invocation",
            "begin",
            "sent",
            "request",
        ];
        const RETURN: [&str; 12] = [
            "return",
            "returned",
            "ret",
            "end",
            "ended",
            "finish",
            "finished",
            "complete",
            "completed",
            "completion",
            "received",
            "response",
        ];
        const EVENT: [&str; 11] = [
            "t",
            "ts",
            "time",
            "timestamp",
            "at",
            "when",
            "now",
            "clock",
            "wall",
            "mono",
            "monotonic",
        ];
        let is_suffix = |rest: &str| {
            let mut units = AFFIXES.iter().filter_map(|affix| rest.strip_prefix(affix));
            units.any(|unit| AFFIXES.contains(&unit))
        };
        let is_one_of = |stems: &[&str]| {
            let mut starts = AFFIXES[..4].iter().filter_map(|prefix| name.strip_prefix(prefix));
            starts.any(|start| {
                stems
                    .iter()
                    .filter_map(|stem| start.strip_prefix(stem))
                    .any(is_suffix)
            })
        };
        let roles = [
            (&CALL[..], Role::Call),
            (&RETURN[..], Role::Return),
            (&EVENT[..], Role::Time),
        ];
        roles
            .into_iter()
            .find(|(stems, _)| is_one_of(stems))
            .map(|(_, role)| role)
    }
}

/// Returns the time unit given by the suffix of a column name, as in `call_ms` or `endTimeMicros`. Only the names of
/// call and return time columns count.
pub(super) fn unit_of(name: &str) -> Option<Unit> {
    let (name, units) = (
        letters(name),
        [
            (["ts"].as_slice(), None),
            (&["ns", "nanos"], Some(Unit::NANOSECONDS)),
            (&["us", "micros"], Some(Unit::MICROSECONDS)),
            (&["ms", "millis"], Some(Unit::MILLISECONDS)),
            (&["s", "sec", "seconds"], Some(Unit::SECONDS)),
        ],
    );
    let follows_time = |suffix: &&str| {
        name.strip_suffix(suffix)
            .and_then(Role::of_time)
            .is_some_and(|role| role != Role::Time)
    };
    units
        .into_iter()
        .find(|(suffixes, _)| suffixes.iter().any(follows_time))?
        .1
}

/// Removes the field that has this role from the unrecognized fields of an event, and returns its value.
pub(super) fn take_synonym(other: &mut Map<String, Json>, is_wanted: impl Fn(Role) -> bool) -> Option<Value> {
    let name = other
        .keys()
        .find(|name| Role::of(name).is_some_and(&is_wanted))?
        .clone();
    other.remove(&name).map(Value::from)
}

/// Takes the value of an event from a field with another name, such as the `result` of a read.
pub(super) fn take_value(other: &mut Map<String, Json>, kind: EventKind, f: &str) -> Option<Value> {
    take_synonym(other, |role| match role {
        Role::Input => kind == EventKind::Invoke,
        Role::Output | Role::Reply => {
            kind == EventKind::Ok && (reads(f) || is_scan(f) || matches!(f, "txn" | "inc"))
        }
        other => other == Role::Value,
    })
}

/// Removes the colon from steps that are spelled like EDN keywords, as in `[[":w", "x", 1]]`.
pub(super) fn without_colons(value: &mut Value) {
    let Value::List(steps) = value else { return };
    for step in steps {
        if let Value::List(step) = step
            && let [Value::Str(f), _, _] = &mut step[..]
            && let Some(name @ ("r" | "w" | "append" | "read" | "write" | "scan" | "delete")) =
                f.strip_prefix(':')
        {
            *f = name.into();
        }
    }
}
