//! One connection and its transactions: decides whether an error is `fail` or `info`.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use super::connection::{Connection, Reply, Server, SqlError};
use super::isolation::Isolation;

/// The pause after a failed connection. PostgreSQL forks for each attempt, so fast retries hold up its recovery.
const RECONNECT_PAUSE: Duration = Duration::from_millis(400);

/// A kind of statement that can be turned off. Plain SELECT, INSERT and UPDATE are always used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Technique {
    /// Write with INSERT ... ON CONFLICT DO UPDATE
    Upsert,
    /// Write with an insert-if-absent, and UPDATE if the row exists
    Insert,
    /// Write with DELETE and then INSERT
    Replace,
    /// Keep copies of some rows, which writes delete and reads prefer
    Delete,
    /// Read a copy by the outcome of an insert-if-absent
    Probe,
    /// The empty name, for a list that a system file's parameter leaves empty
    #[value(name = "", hide = true)]
    Nothing,
}

pub(super) struct Settings {
    pub(super) isolation: Isolation,
    pub(super) without: Vec<Technique>,
    pub(super) pause_ms: u16,
    pub(super) tables: String,
    pub(super) log_statements: bool,
}

/// Why an operation is not `ok`.
#[derive(Debug)]
pub(super) enum StatementError {
    /// It certainly changed nothing.
    NoEffect(String),
    /// It may have committed.
    Indeterminate(String),
}

impl StatementError {
    /// A transaction that a healthy server rolled back. The runner recognises it by the error's `aborted` prefix.
    pub(super) fn aborted(why: &str) -> Self {
        Self::NoEffect(format!("aborted: {why}"))
    }

    fn before_commit(error: SqlError) -> Self {
        match error.is_conflict {
            true => Self::aborted(&error.message),
            false => Self::NoEffect(error.message),
        }
    }
}

pub(super) struct Session {
    server: Server,
    settings: Settings,
    connection: Option<Connection>,
    in_transaction: bool,
    /// The id of the run that sent the current request.
    run: Option<String>,
    /// The source of random choices. It depends only on the request, and so on the run's seed.
    choices: DefaultHasher,
}

impl Session {
    pub(super) fn new(server: Server, settings: Settings) -> Self {
        Self {
            server,
            settings,
            connection: None,
            in_transaction: false,
            run: None,
            choices: DefaultHasher::new(),
        }
    }

    /// Logs the request `line`, and seeds the random choices from `operation`. That is the request without the run's
    /// id, which is random and would make the choices unrepeatable.
    pub(super) fn start_request(&mut self, line: &str, operation: impl Hash, run: Option<String>) {
        self.run = run;
        self.choices = DefaultHasher::new();
        operation.hash(&mut self.choices);
        self.log(line);
    }

    /// A random number below `count`.
    pub(super) fn choose(&mut self, count: usize) -> usize {
        self.choices.write_u8(0);
        (self.choices.finish() % count as u64) as usize
    }

    pub(super) fn uses(&self, technique: Technique) -> bool {
        !self.settings.without.contains(&technique)
    }

    pub(super) fn is_mysql(&self) -> bool {
        matches!(self.server, Server::Mysql(_))
    }

    pub(super) fn table_prefix(&self) -> &str {
        &self.settings.tables
    }

    pub(super) fn run(&self) -> Option<&str> {
        self.run.as_deref()
    }

    pub(super) fn is_primary(&mut self) -> Result<bool, StatementError> {
        let answer = self.value(match self.is_mysql() {
            true => "SELECT NOT @@read_only",
            false => "SELECT NOT pg_is_in_recovery()",
        })?;
        Ok(matches!(answer.as_deref(), Some("1" | "t")))
    }

    /// Runs `body` in a transaction, which is committed if it succeeds. Nothing is retried.
    pub(super) fn transaction<T>(
        &mut self,
        writes: bool,
        body: impl FnOnce(&mut Self) -> Result<T, StatementError>,
    ) -> Result<T, StatementError> {
        let level = self.settings.isolation.sql();
        if self.is_mysql() {
            self.query(&format!("SET TRANSACTION ISOLATION LEVEL {level}"))?;
            self.query("START TRANSACTION")?;
        } else {
            self.query(&format!("BEGIN ISOLATION LEVEL {level}"))?;
        }
        self.in_transaction = true;
        let result = body(self).and_then(|value| match self.send("COMMIT") {
            Ok(_) => Ok(value),
            Err(error) if error.rules_out_commit() || !writes => Err(StatementError::before_commit(error)),
            Err(error) => Err(StatementError::Indeterminate(format!(
                "COMMIT: {}",
                error.message
            ))),
        });
        self.in_transaction = false;
        // After some errors MySQL undoes only the statement, and the next START TRANSACTION would commit the rest.
        if result.is_err() && self.connection.is_some() && self.send("ROLLBACK").is_err() {
            self.connection = None;
        }
        result
    }

    /// Runs a statement that is part of a transaction, only reads, or is safe to repeat.
    pub(super) fn query(&mut self, sql: &str) -> Result<Reply, StatementError> {
        self.send(sql).map_err(StatementError::before_commit)
    }

    /// The first column of the first row that a query returns.
    pub(super) fn value(&mut self, sql: &str) -> Result<Option<String>, StatementError> {
        Ok(self.query(sql)?.rows.into_iter().flatten().next().flatten())
    }

    /// Any error but a conflict closes the connection, which rolls back its transaction. So callers must not go on
    /// after an error.
    fn send(&mut self, sql: &str) -> Result<Reply, SqlError> {
        if self.in_transaction && self.choose(3) == 0 {
            let micros = self.choose(usize::from(self.settings.pause_ms) * 1000 + 1);
            std::thread::sleep(Duration::from_micros(micros as u64));
        }
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => (self.server.connect()).inspect_err(|_| std::thread::sleep(RECONNECT_PAUSE))?,
        };
        let result = connection.query(sql);
        match &result {
            Ok(reply) => self.log(format_args!(
                "  {sql}; -- {} rows {:?}",
                reply.changed, reply.rows
            )),
            Err(error) => self.log(format_args!("  {sql}; -- {}", error.message)),
        }
        if result.as_ref().err().is_none_or(|error| error.is_conflict) {
            self.connection = Some(connection);
        }
        result
    }

    fn log(&self, line: impl std::fmt::Display) {
        if self.settings.log_statements {
            // One write, so that the lines of several clients do not mix.
            let line = format!("{line}\n");
            eprint!("{line}");
        }
    }
}
