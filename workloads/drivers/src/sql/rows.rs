//! The several ways to write one row.

use super::session::{Session, StatementError, Technique};
use super::tables;

/// Whether a value from the server is safe to quote as an SQL literal. Every value that the driver writes is.
pub(super) fn is_literal(value: &str) -> bool {
    value.chars().all(|c| c.is_ascii_digit() || c == ',' || c == '-')
}

/// What a write does. A list is stored with a comma before each element.
#[derive(Clone, Copy)]
pub(super) enum Change {
    Set(i64),
    Append(i64),
}

/// The rows of one key in one table.
pub(super) struct Row {
    table: String,
    key: i64,
}

impl Row {
    pub(super) fn new(session: &Session, rows: &str, key: i64) -> Self {
        let table = tables::name(session, rows, key);
        Self { table, key }
    }

    /// The query for its value.
    pub(super) fn select(&self) -> String {
        format!("SELECT v FROM {} WHERE k = {}", self.table, self.key)
    }

    pub(super) fn read(&self, session: &mut Session) -> Result<Option<String>, StatementError> {
        session.value(&self.select())
    }

    /// Writes the row, whether or not it exists, in a way chosen at random.
    ///
    /// At every isolation level, each way either makes the change or fails: where another transaction creates the row
    /// between two statements, the INSERT violates the primary key.
    pub(super) fn write(&self, session: &mut Session, change: Change) -> Result<(), StatementError> {
        let (first, next) = match change {
            Change::Set(value) => (value.to_string(), format!("'{value}'")),
            Change::Append(element) => (
                format!(",{element}"),
                format!("CONCAT({}.v, ',{element}')", self.table),
            ),
        };
        let mut ways = vec![Technique::Upsert, Technique::Insert, Technique::Replace];
        ways.retain(|way| session.uses(*way));
        match ways.get(session.choose(ways.len() + 1)) {
            Some(Technique::Upsert) => self.upsert(session, &first, &next),
            Some(Technique::Replace) => self.replace(session, change),
            Some(_) if self.insert_if_absent(session, &first)? => Ok(()),
            _ if self.update(session, &next)? => Ok(()),
            _ => self.insert(session, &first),
        }
    }

    pub(super) fn insert(&self, session: &mut Session, value: &str) -> Result<(), StatementError> {
        session.query(&format!("INSERT {}", self.target(value))).map(drop)
    }

    /// Returns whether it inserted a row.
    pub(super) fn insert_if_absent(
        &self,
        session: &mut Session,
        value: &str,
    ) -> Result<bool, StatementError> {
        let sql = match session.is_mysql() {
            true => format!("INSERT IGNORE {}", self.target(value)),
            false => format!("INSERT {} ON CONFLICT DO NOTHING", self.target(value)),
        };
        Ok(session.query(&sql)?.changed > 0)
    }

    pub(super) fn delete(&self, session: &mut Session) -> Result<(), StatementError> {
        let sql = format!("DELETE FROM {} WHERE k = {}", self.table, self.key);
        session.query(&sql).map(drop)
    }

    /// Returns whether it changed a row.
    fn update(&self, session: &mut Session, expression: &str) -> Result<bool, StatementError> {
        let sql = format!(
            "UPDATE {} SET v = {expression} WHERE k = {}",
            self.table, self.key
        );
        Ok(session.query(&sql)?.changed > 0)
    }

    fn upsert(&self, session: &mut Session, first: &str, next: &str) -> Result<(), StatementError> {
        let otherwise = match session.is_mysql() {
            true => "ON DUPLICATE KEY UPDATE",
            false => "ON CONFLICT (k) DO UPDATE SET",
        };
        let sql = format!("INSERT {} {otherwise} v = {next}", self.target(first));
        session.query(&sql).map(drop)
    }

    fn replace(&self, session: &mut Session, change: Change) -> Result<(), StatementError> {
        let value = match change {
            Change::Set(value) => value.to_string(),
            // FOR UPDATE locks the row. Without it, this read and rewrite could lose an append at a weak isolation
            // level, and the driver would be to blame, not the server.
            Change::Append(element) => match session.value(&format!("{} FOR UPDATE", self.select()))? {
                Some(list) if is_literal(&list) => format!("{list},{element}"),
                Some(other) => return Err(StatementError::NoEffect(format!("`{other}` is not a list"))),
                None => return self.insert(session, &format!(",{element}")),
            },
        };
        self.delete(session)?;
        self.insert(session, &value)
    }

    fn target(&self, value: &str) -> String {
        format!("INTO {} (k, v) VALUES ({}, '{value}')", self.table, self.key)
    }
}
