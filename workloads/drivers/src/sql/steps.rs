//! The transactions of the list-append and rw-register workloads.
//!
//! The checker must know which write each read saw. A missing row does not say which delete removed it, and an
//! insert-if-absent that does nothing does not say which value it met. Both are therefore used on copies only:
//!
//! - Every third key may have a copy of its row. A write changes the row, deletes the copy, and sometimes inserts a
//!   new one. The row's lock orders the writers, so a copy that exists always equals its row.
//! - A read returns the copy, or else the row. A delete that is lost, or visible too late, shows as a stale read.
//! - A copy's value is part of its primary key, and no value is written twice. So when an insert-if-absent of a value
//!   does nothing, the transaction has read exactly that value, without any SELECT. This is a probe.

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::rows::{Change, Row, is_literal};
use super::session::{Session, StatementError, Technique};
use super::tables::{COPIES, KEYS};

/// `["r", key, null]`, `["w", key, value]` or `["append", key, element]`.
#[derive(Deserialize)]
pub(super) struct Step(Kind, i64, Option<i64>);

#[derive(Clone, Copy, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    R,
    W,
    Append,
}

/// Runs the steps in one transaction, and returns them with the reads filled in.
pub(super) fn run(session: &mut Session, steps: &[Step]) -> Result<Json, StatementError> {
    let guesses = steps.iter().map(|step| guess(session, step));
    let guesses = guesses.collect::<Result<Vec<_>, _>>()?;
    let writes = steps.iter().any(|step| step.0 != Kind::R);
    session.transaction(writes, |session| {
        let results = steps.iter().zip(guesses).map(|(&Step(kind, key, value), guess)| {
            let value = match (kind, value) {
                (Kind::R, _) => read(session, key, guess)?.map_or(Json::Null, |text| decode(&text)),
                (Kind::W, Some(value)) => write(session, key, Change::Set(value)).map(|()| json!(value))?,
                (_, Some(value)) => write(session, key, Change::Append(value)).map(|()| json!(value))?,
                (_, None) => return Err(StatementError::NoEffect("a write has no value".to_owned())),
            };
            Ok(json!([kind, key, value]))
        });
        results.collect()
    })
}

/// The copy of a key's row, if the key has copies.
fn copy(session: &Session, key: i64) -> Option<Row> {
    (key % 3 == 0 && session.uses(Technique::Delete)).then(|| Row::new(session, COPIES, key))
}

/// The value that a step will probe for, if any. It is read before the transaction starts, so that this read adds no
/// locks to the transaction.
fn guess(session: &mut Session, &Step(kind, key, _): &Step) -> Result<Option<String>, StatementError> {
    let probes = kind == Kind::R && session.uses(Technique::Probe) && session.choose(4) > 0;
    match copy(session, key).filter(|_| probes) {
        Some(copy) => Ok(copy.read(session)?.filter(|value| is_literal(value))),
        None => Ok(None),
    }
}

fn read(session: &mut Session, key: i64, guess: Option<String>) -> Result<Option<String>, StatementError> {
    let row = Row::new(session, KEYS, key);
    let Some(copy) = copy(session, key) else {
        return row.read(session);
    };
    if let Some(guess) = guess {
        session.query("SAVEPOINT probe")?;
        if !copy.insert_if_absent(session, &guess)? {
            return Ok(Some(guess));
        }
        session.query("ROLLBACK TO SAVEPOINT probe")?;
    }
    // One statement, so that both tables are read from one snapshot even at READ COMMITTED.
    let (copy, row) = (copy.select(), row.select());
    session.value(&format!("SELECT COALESCE(({copy} ORDER BY v LIMIT 1), ({row}))"))
}

fn write(session: &mut Session, key: i64, change: Change) -> Result<(), StatementError> {
    let row = Row::new(session, KEYS, key);
    row.write(session, change)?;
    let Some(copy) = copy(session, key) else {
        return Ok(());
    };
    copy.delete(session)?;
    if session.choose(3) > 0
        && let Some(value) = row.read(session)?.filter(|value| is_literal(value))
    {
        copy.insert(session, &value)?;
    }
    Ok(())
}

/// A stored value as JSON. What the driver cannot have written stays a string, for the checker to report.
pub(super) fn decode(text: &str) -> Json {
    let number = |text: &str| text.parse::<i64>().map_or_else(|_| json!(text), Json::from);
    match text.strip_prefix(',') {
        Some(list) => list.split(',').map(number).collect(),
        None => number(text),
    }
}
