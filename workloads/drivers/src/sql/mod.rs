//! `ordeal-drivers sql`: a client program that runs each operation as a transaction of several statements.

mod bank;
mod connection;
mod isolation;
mod rows;
mod scans;
mod session;
mod steps;
mod tables;

use std::io::{self, BufRead, Write};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::tls::Trust;
use connection::{Server, Tls};
use isolation::Isolation;
use session::{Session, Settings, StatementError, Technique};

/// The arguments of `sql`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// postgres://USER@HOST:PORT/DATABASE or mysql://USER@HOST:PORT/DATABASE. The password is in the URL or in the
    /// environment variable ORDEAL_SQL_PASSWORD
    url: String,
    /// Require TLS. The server is verified unless ORDEAL_TLS_INSECURE is 1, as [tls] in the system file decides
    #[arg(long)]
    tls: bool,
    /// Verify the server against these certificates in PEM format; implies --tls. Default: `ca` in the system file
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// A client certificate in PEM format; implies --tls
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<PathBuf>,
    /// The certificate's private key in PEM format
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// An SQL isolation level, or a consistency model of the checker, which selects the level that should provide it.
    /// Of several that are separated by commas, the first that is not empty counts
    #[arg(long, value_name = "LEVEL", default_value = "serializable")]
    isolation: Isolation,
    /// Comma-separated kinds of statement not to use
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    without: Vec<Technique>,
    /// The longest pause between two statements, in milliseconds. Pauses make transactions overlap
    #[arg(long, value_name = "MS", default_value_t = 10)]
    pause_ms: u16,
    /// The prefix of the tables' names. The run's id follows it
    #[arg(long, value_name = "PREFIX", default_value = "ordeal", value_parser = identifier)]
    tables: String,
    /// Write each request and its statements to standard error
    #[arg(long)]
    log_statements: bool,
}

fn identifier(text: &str) -> Result<String, &'static str> {
    let plain = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    (plain.then(|| text.to_owned())).ok_or("use a letter followed by letters, digits and _")
}

#[derive(Deserialize)]
struct Request {
    id: Json,
    f: String,
    #[serde(default)]
    value: Json,
    /// The same for all client processes of one run.
    run: Option<String>,
}

/// Answers requests until standard input ends.
pub(crate) fn serve(args: &Args) -> Result<()> {
    let password = std::env::var("ORDEAL_SQL_PASSWORD").ok();
    let settings = Settings {
        isolation: args.isolation,
        without: args.without.clone(),
        pause_ms: args.pause_ms,
        tables: args.tables.clone(),
        log_statements: args.log_statements,
    };
    let ca = args
        .ca
        .clone()
        .or_else(|| std::env::var_os("ORDEAL_TLS_CA").map(PathBuf::from));
    let required = args.tls || ca.is_some() || args.certificate.is_some();
    let trust = match ca {
        Some(ca) => Trust::Ca(ca),
        None if std::env::var_os("ORDEAL_TLS_INSECURE").is_some_and(|it| it == "1") => Trust::Any,
        None => Trust::System,
    };
    let tls = Tls {
        trust,
        server_name: std::env::var("ORDEAL_TLS_SERVER_NAME").ok(),
        required,
        identity: args.certificate.as_deref().zip(args.key.as_deref()),
    };
    let mut session = Session::new(Server::parse(&args.url, password, &tls)?, settings);
    for line in io::stdin().lock().lines() {
        let line = line?;
        let request: Request = serde_json::from_str(&line).context("malformed request")?;
        ensure!(
            request.run.as_deref().is_none_or(tables::is_run_id),
            "malformed request: `run` must be a short string of letters and digits"
        );
        let operation = (&request.id, &request.f, &request.value);
        session.start_request(&line, operation, request.run.clone());
        let id = &request.id;
        let mut response = match perform(&mut session, &request) {
            Ok(None) => json!({ "id": id, "type": "ok" }),
            Ok(Some(value)) => json!({ "id": id, "type": "ok", "value": value }),
            Err(StatementError::NoEffect(error)) => json!({ "id": id, "type": "fail", "error": error }),
            Err(StatementError::Indeterminate(error)) => json!({ "id": id, "type": "info", "error": error }),
        };
        // Ask for `teardown` even if `setup` failed, because it may have created some of the tables.
        if request.f == "setup" && request.run.is_some() {
            response["teardown"] = true.into();
        }
        writeln!(io::stdout(), "{response}")?;
    }
    Ok(())
}

fn perform(session: &mut Session, request: &Request) -> Result<Option<Json>, StatementError> {
    let value = &request.value;
    match request.f.as_str() {
        "ready" => session.query("SELECT 1").map(|_| None),
        "setup" => tables::create(session).map(|()| None),
        "teardown" => tables::remove(session).map(|()| None),
        "leader" => session.is_primary().map(|leads| Some(leads.into())),
        "txn" => steps::run(session, &parse::<Vec<_>>(value)?).map(Some),
        "scan-txn" => scans::run(session, &parse::<Vec<_>>(value)?).map(Some),
        "open" => bank::open(session, &parse(value)?).map(|()| None),
        "transfer" => bank::transfer(session, &parse(value)?).map(|()| None),
        "read" => bank::read(session).map(Some),
        other => Err(StatementError::NoEffect(format!(
            "the sql driver has no operation `{other}`; it serves list-append, rw-register, bank, scan-txn, setup, teardown and leader"
        ))),
    }
}

fn parse<'a, T: Deserialize<'a>>(value: &'a Json) -> Result<T, StatementError> {
    T::deserialize(value)
        .map_err(|error| StatementError::NoEffect(format!("malformed value {value}: {error}")))
}
