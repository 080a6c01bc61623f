//! Reads increments that name their key in their value and return `{key new}` or `[key new]`, as in Jepsen's monotonic test of TiDB.

use super::{History, Operation, Outcome, Value, Word, by_name};

/// The key of an increment, and the value that it returned for that key.
fn keyed(operation: Operation<'_>) -> Option<(Value, Value)> {
    let key = operation.key().unwrap_or_else(|| operation.input());
    if operation.outcome() != Outcome::Ok {
        return Some((key, Value::Nil));
    }
    let output = operation.output();
    let ((Some([(named, new)]), _) | (_, Some([named, new]))) = (output.as_map(), output.as_list()) else {
        return None;
    };
    (by_name(named.clone()) == by_name(key.clone())).then(|| (key, new.clone()))
}

/// Adds 1 to each counter in a result.
fn raise(result: &mut Value) {
    match result {
        Value::Int(number) => *number = number.saturating_add(1),
        Value::Map(entries) => entries.iter_mut().for_each(|(_, number)| raise(number)),
        _ => {}
    }
}

impl History {
    /// If every increment has this shape, moves its key and its new value to where the model `monotonic` expects them.
    /// If a read returned -1 or an increment 0, the counters started at -1, and all are raised to start at 0.
    pub(crate) fn key_increments(&mut self) {
        if !self.knows("inc") {
            return;
        }
        let increments = self.operations().filter(|it| it.f() == "inc");
        let increments: Option<Vec<_>> = increments
            .map(|it| Some((it.id().0 as usize, keyed(it)?)))
            .collect();
        let Some(increments) = increments else { return };
        let has_minus_one = |it: Operation<'_>| {
            it.output()
                .as_map()
                .is_some_and(|all| all.iter().any(|(_, it)| *it == Value::Int(-1)))
        };
        let mut is_from_minus_one = self.operations().any(has_minus_one);
        for (at, (key, new)) in increments {
            is_from_minus_one |= new == Value::Int(0);
            self.keys[at] = self.pool.add_key(Some(key).filter(|key| !key.is_nil()));
            (self.records[at].input, self.records[at].output) = (Word::NIL, self.pool.add(new));
        }
        if is_from_minus_one {
            self.notes
                .push("counters start at -1, so each is shown 1 higher than it was recorded".to_owned());
            for record in &mut self.records {
                let mut result = self.pool.value(record.output);
                raise(&mut result);
                record.output = self.pool.add(result);
            }
        }
    }
}
