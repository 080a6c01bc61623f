//! The tables of a run: their names, creation and removal.
//!
//! A name holds the run's id, so no other run and no application has a table of that name.

use super::session::{Session, StatementError};

/// One row for each register or list.
pub(super) const KEYS: &str = "keys";
/// At most one copy of some of those rows. The value is part of the primary key.
pub(super) const COPIES: &str = "copies";
/// One row for each account.
pub(super) const ACCOUNTS: &str = "accounts";

/// Keys and copies are each spread over this many tables. PostgreSQL detects conflicts by index page. In a single
/// table, the keys in use would share a page, and the many false conflicts would hide any real conflict that PostgreSQL
/// misses.
const SHARDS: i64 = 11;
/// The longest table name. PostgreSQL truncates a longer one, which would cut off the suffix that makes it unique.
const LONGEST_NAME: usize = 63;
const LONGEST_RUN: usize = 32;

/// Whether `run` can be part of a table's name.
pub(super) fn is_run_id(run: &str) -> bool {
    (1..=LONGEST_RUN).contains(&run.len()) && run.chars().all(|c| c.is_ascii_alphanumeric())
}

/// The name of the table that holds `key`. `rows` is the kind of table: `KEYS`, `COPIES` or `ACCOUNTS`.
pub(super) fn name(session: &Session, rows: &str, key: i64) -> String {
    let run = session.run().map_or_else(String::new, |run| format!("_{run}"));
    let suffix = match rows {
        ACCOUNTS => format!("{run}_{rows}"),
        _ => format!("{run}_{rows}{}", key.rem_euclid(SHARDS)),
    };
    let room = LONGEST_NAME - suffix.len();
    format!("{:.room$}{suffix}", session.table_prefix())
}

/// Each table's name and primary key.
fn all(session: &Session) -> Vec<(String, &'static str)> {
    let shard = |key| {
        [
            (name(session, KEYS, key), "k"),
            (name(session, COPIES, key), "k, v"),
        ]
    };
    let accounts = (name(session, ACCOUNTS, 0), "k");
    (0..SHARDS).flat_map(shard).chain([accounts]).collect()
}

/// Creates the tables. With a run id, an existing table is from an earlier attempt and is reused. Without one, it
/// may belong to another application, so it is an error.
pub(super) fn create(session: &mut Session) -> Result<(), StatementError> {
    let condition = session.run().map_or("", |_| "IF NOT EXISTS ");
    let options = if session.is_mysql() {
        " ENGINE=InnoDB CHARACTER SET latin1"
    } else {
        ""
    };
    for (table, key) in all(session) {
        let columns = format!("k BIGINT NOT NULL, v VARCHAR(2000) NOT NULL, PRIMARY KEY ({key})");
        session.query(&format!("CREATE TABLE {condition}{table} ({columns}){options}"))?;
    }
    Ok(())
}

/// Drops the run's tables.
pub(super) fn remove(session: &mut Session) -> Result<(), StatementError> {
    if session.run().is_none() {
        return Err(StatementError::NoEffect(
            "`teardown` needs the field `run`".to_owned(),
        ));
    }
    let names: Vec<String> = all(session).into_iter().map(|(name, _)| name).collect();
    let sql = format!("DROP TABLE IF EXISTS {}", names.join(", "));
    session.query(&sql).map(drop)
}
