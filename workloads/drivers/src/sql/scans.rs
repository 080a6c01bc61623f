//! The transactions of the scan workload.

use serde_json::{Value as Json, json};

use super::parse;
use super::session::{Session, StatementError};
use super::tables::{self, KEYS};

/// No scan crosses a multiple of this, so each block of keys can be in any one table.
const BLOCK: i64 = 16;

/// Runs the steps in one transaction, and returns them with their results.
pub(super) fn run(session: &mut Session, steps: &[(String, Json, Json)]) -> Result<Json, StatementError> {
    session.transaction(steps.iter().any(|step| step.0 != "scan"), |session| {
        steps
            .iter()
            .map(|(f, key, value)| step(session, f, key, value).map(|result| json!([f, key, result])))
            .collect()
    })
}

fn step(session: &mut Session, f: &str, keys: &Json, value: &Json) -> Result<Json, StatementError> {
    let key: i64 = parse(keys.get("from").unwrap_or(keys))?;
    let table = tables::name(session, KEYS, key / BLOCK);
    match f {
        "w" => {
            let value: i64 = parse(value)?;
            session
                .query(&format!("INSERT INTO {table} (k, v) VALUES ({key}, '{value}')"))
                .map(|_| value.into())
        }
        "delete" => session
            .query(&format!("DELETE FROM {table} WHERE k = {key}"))
            .map(|reply| (reply.changed > 0).into()),
        "scan" => {
            let to: i64 = parse(&keys["to"])?;
            let limit = keys["limit"]
                .as_u64()
                .map_or_else(String::new, |most| format!(" LIMIT {most}"));
            let found = session.query(&format!(
                "SELECT k, v FROM {table} WHERE k >= {key} AND k < {to} ORDER BY k{limit}"
            ))?;
            let cell = |cell: &Option<String>| super::steps::decode(cell.as_deref().unwrap_or_default());
            Ok(found
                .rows
                .iter()
                .map(|row| row.iter().map(cell).collect::<Json>())
                .collect())
        }
        other => Err(StatementError::NoEffect(format!(
            "unknown step `{other}`; use w, delete or scan"
        ))),
    }
}
