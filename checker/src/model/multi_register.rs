//! The multi-register model, whose operations span keys, so that the history cannot be split.

use super::shared::Table;
use super::{General, Invocation, Model, Observed};
use crate::history::Value;

/// `txn` [["read", k, nil], ["write", k, v]...] -> the same steps, with the values read filled in.
#[derive(Clone, Debug)]
pub(crate) struct MultiRegister {
    init: Value,
}

impl MultiRegister {
    /// The domain in which every register has the initial value `init`.
    pub(crate) fn domain(init: &Value) -> General<MultiRegister> {
        let model = MultiRegister { init: init.clone() };
        General {
            flaw,
            ..General::new("multi-register", model, &["txn", "read", "write"], init.clone())
        }
    }
}

fn flaw(operation: &Invocation) -> Option<&'static str> {
    const WANTED: &str = "a list of [\"read\" or \"write\", key, value]";
    if let Observed::Ok(done, _) = &operation.result
        && let (Some(done), Some(asked)) = (done.as_list(), operation.input.as_list())
        && !is_filled_in(asked, done)
    {
        return Some("the invoked steps, with the values read filled in");
    }
    let Some(steps) = steps(operation) else {
        // An indeterminate read needs no steps, because its result is irrelevant.
        let is_idle = operation.f == "read" && operation.result == Observed::Unknown;
        return (!is_idle).then_some(WANTED);
    };
    let known = |step: &Value| {
        let parts = step.as_list().filter(|parts| parts.len() == 3);
        let f = parts.and_then(|parts| parts[0].as_str());
        matches!(f, Some("r" | "read" | "get" | "w" | "write" | "set"))
    };
    (!steps.iter().all(known)).then_some(WANTED)
}

/// Whether the steps of an `ok` completion match those of its invocation.
fn is_filled_in(asked: &[Value], done: &[Value]) -> bool {
    let alike = |(asked, done): (&Value, &Value)| match (asked.as_list(), done.as_list()) {
        (Some([f, key, value]), Some([g, other, written])) => {
            reads(f) == reads(g) && key == other && (reads(f) || value.is_nil() || value == written)
        }
        _ => asked == done,
    };
    // Some recorders list the steps only in the completion.
    asked.is_empty() || asked.len() == done.len() && asked.iter().zip(done).all(alike)
}

fn reads(f: &Value) -> bool {
    matches!(f.as_str(), Some("r" | "read" | "get"))
}

/// The steps of an operation: from its result if that lists them, otherwise from its argument.
fn steps(operation: &Invocation) -> Option<&[Value]> {
    match &operation.result {
        Observed::Ok(done, _) if done.as_list().is_some() => done.as_list(),
        _ => operation.input.as_list(),
    }
}

/// The keys of the steps whose function satisfies `of_kind`.
fn keys(operation: &Invocation, of_kind: impl Fn(&Value) -> bool) -> Vec<Value> {
    let steps = steps(operation).unwrap_or_default().iter();
    let key = |step: &Value| match step.as_list()? {
        [f, key, ..] if of_kind(f) => Some(key.clone()),
        _ => None,
    };
    steps.filter_map(key).collect()
}

impl Model for MultiRegister {
    /// The registers that differ from the initial value.
    type State = Table;

    fn init(&self) -> Table {
        Table::default()
    }

    fn step(&self, registers: &Table, operation: &Invocation) -> Option<Table> {
        let known = matches!(operation.result, Observed::Ok(..));
        let mut registers = registers.clone();
        for step in steps(operation)? {
            let [f, key, value] = step.as_list()? else {
                return None;
            };
            match f.as_str()? {
                "w" | "write" | "set" if *value == self.init => registers.remove(key),
                "w" | "write" | "set" => registers.insert(key.clone(), value.clone()),
                _ if known && registers.get(key).unwrap_or(&self.init) != value => return None,
                _ => {}
            }
        }
        Some(registers)
    }

    fn needs(&self, operation: &Invocation) -> Vec<Value> {
        keys(operation, reads)
    }

    fn offers(&self, operation: &Invocation) -> Option<Vec<Value>> {
        Some(keys(operation, |f| !reads(f)))
    }

    fn size(&self, registers: &Table) -> usize {
        size_of_val(registers) + registers.size()
    }

    fn only_observes(&self, operation: &Invocation) -> bool {
        let writes = |step: &Value| {
            matches!(
                step.items().first().and_then(Value::as_str),
                Some("w" | "write" | "set")
            )
        };
        match steps(operation) {
            Some(steps) => !steps.iter().any(writes),
            None => operation.f == "read",
        }
    }

    fn describe(&self, registers: &Table) -> String {
        match registers.is_empty() {
            true => format!("every value is {}", self.init),
            false => {
                let values = registers.iter().map(|(key, value)| format!("{key}={value}"));
                format!("the values are {}", values.collect::<Vec<_>>().join(" "))
            }
        }
    }
}
