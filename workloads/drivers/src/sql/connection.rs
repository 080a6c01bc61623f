//! Connections to PostgreSQL and MySQL, reduced to statements and results in text.

use std::error::Error as _;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;

use anyhow::{Context, Result, bail};
use mysql::prelude::Queryable;
use postgres::config::SslMode;
use postgres::tls::MakeTlsConnect;
use postgres::{SimpleQueryMessage, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::tls::Trust;

/// MariaDB's "Record has changed since last read", which has no SQLSTATE of its own.
const ER_CHECKREAD: u16 = 1020;

/// How to reach and log in to a server.
pub(super) enum Server {
    Postgres(Box<postgres::Config>, NamedTls),
    Mysql(mysql::Opts),
}

/// Whether and how connections are encrypted.
pub(super) struct Tls<'a> {
    pub(super) required: bool,
    /// The files of the client's certificate and key.
    pub(super) identity: Option<(&'a Path, &'a Path)>,
    pub(super) trust: Trust,
    /// The name to send and verify instead of the URL's host.
    pub(super) server_name: Option<String>,
}

/// PostgreSQL's TLS connector, and the name that replaces the URL's host in the handshake.
#[derive(Clone)]
pub(super) struct NamedTls(MakeRustlsConnect, Option<String>);

impl MakeTlsConnect<Socket> for NamedTls {
    type Stream = <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream;
    type TlsConnect = <MakeRustlsConnect as MakeTlsConnect<Socket>>::TlsConnect;
    type Error = <MakeRustlsConnect as MakeTlsConnect<Socket>>::Error;

    fn make_tls_connect(&mut self, host: &str) -> Result<Self::TlsConnect, Self::Error> {
        MakeTlsConnect::<Socket>::make_tls_connect(&mut self.0, self.1.as_deref().unwrap_or(host))
    }
}

/// Whether `name` resolves to `address`, and to no other address of its family.
fn resolves_only_to(name: &str, address: IpAddr) -> bool {
    let found = (name, 0)
        .to_socket_addrs()
        .into_iter()
        .flatten()
        .map(|it| it.ip());
    let mut found = found.filter(|it| it.is_ipv4() == address.is_ipv4()).peekable();
    found.peek().is_some() && found.all(|it| it == address)
}

pub(super) enum Connection {
    Postgres(Box<postgres::Client>),
    Mysql(mysql::Conn),
}

/// What a statement returned.
#[derive(Default)]
pub(super) struct Reply {
    /// How many rows it inserted, updated or deleted.
    pub(super) changed: u64,
    pub(super) rows: Vec<Vec<Option<String>>>,
}

#[derive(Debug)]
pub(super) struct SqlError {
    /// Whether the server reported that the statement lost a conflict with another transaction.
    pub(super) is_conflict: bool,
    pub(super) message: String,
}

impl SqlError {
    /// Whether a COMMIT with this error has certainly failed.
    ///
    /// YugabyteDB reports a transaction whose status it no longer has as a serialization failure, although it may have
    /// committed. Only the message differs: "Operation expired", or "Transaction ... expired or aborted by a conflict".
    pub(super) fn rules_out_commit(&self) -> bool {
        self.is_conflict && !self.message.contains("expired")
    }

    fn from_server(state: &str, message: &str) -> Self {
        Self {
            // Serialization failure, deadlock, duplicate key. Not all of class 40: 40003 is "completion unknown".
            is_conflict: matches!(state, "40001" | "40P01" | "23505" | "23000"),
            message: format!("{state} {message}"),
        }
    }

    fn from_client(error: impl ToString) -> Self {
        Self {
            is_conflict: false,
            message: error.to_string(),
        }
    }
}

impl From<postgres::Error> for SqlError {
    fn from(error: postgres::Error) -> Self {
        match (error.as_db_error(), error.source()) {
            (Some(db), _) => Self::from_server(db.code().code(), db.message()),
            (None, Some(cause)) => Self::from_client(cause),
            (None, None) => Self::from_client(error),
        }
    }
}

impl From<mysql::Error> for SqlError {
    fn from(error: mysql::Error) -> Self {
        match error {
            mysql::Error::MySqlError(db) => {
                let mut error = Self::from_server(&db.state, &format!("({}) {}", db.code, db.message));
                error.is_conflict |= db.code == ER_CHECKREAD;
                error
            }
            mysql::Error::IoError(cause) => Self::from_client(cause),
            mysql::Error::CodecError(cause) => Self::from_client(cause),
            mysql::Error::DriverError(cause) => Self::from_client(cause),
            other => Self::from_client(other),
        }
    }
}

impl Server {
    /// Parses a server's URL. Errors do not quote the URL, because it may hold a password.
    pub(super) fn parse(url: &str, password: Option<String>, tls: &Tls<'_>) -> Result<Self> {
        // Only PostgreSQL uses this config. Building it for MySQL too reports a bad certificate or key now; MySQL's
        // library would read those files only when it connects.
        let tls_config = crate::tls::tls_config(tls.identity, &tls.trust)?;
        match url.split_once("://") {
            Some(("postgres" | "postgresql", _)) => {
                let mut config: postgres::Config = url.parse().context("invalid PostgreSQL URL")?;
                if let Some(password) = password {
                    config.password(password);
                }
                if tls.required || config.get_ssl_mode() == SslMode::Require {
                    config.ssl_mode(SslMode::Require);
                } else {
                    config.ssl_mode(SslMode::Disable);
                }
                Ok(Self::Postgres(
                    Box::new(config),
                    NamedTls(MakeRustlsConnect::new(tls_config), tls.server_name.clone()),
                ))
            }
            Some(("mysql", _)) => {
                let opts = mysql::Opts::from_url(url).context("invalid MySQL URL")?;
                let password = password.or_else(|| opts.get_pass().map(str::to_owned));
                let address = opts
                    .get_ip_or_hostname()
                    .trim_matches(['[', ']'])
                    .parse::<IpAddr>();
                // By default the library moves to the server's Unix socket, which no network fault reaches.
                let mut opts = mysql::OptsBuilder::from_opts(opts).prefer_socket(false);
                if tls.required {
                    let identity = (tls.identity).map(|(certificate, key)| {
                        mysql::ClientIdentity::new(certificate.to_owned(), key.to_owned())
                    });
                    // This library connects to the name that it sends, so the name must not lead to another node.
                    if let (Some(name), Ok(address)) = (&tls.server_name, address)
                        && resolves_only_to(name, address)
                    {
                        opts = opts.ip_or_hostname(Some(name));
                    }
                    let ssl = mysql::SslOpts::default();
                    let ssl = match &tls.trust {
                        Trust::System => ssl,
                        Trust::Ca(ca) => ssl.with_root_cert_path(Some(ca.clone())),
                        Trust::Any => ssl.with_danger_accept_invalid_certs(true),
                    };
                    opts = opts.ssl_opts(ssl.with_client_identity(identity));
                }
                Ok(Self::Mysql(opts.pass(password).into()))
            }
            _ => bail!("the URL must start with postgres:// or mysql://"),
        }
    }

    pub(super) fn connect(&self) -> Result<Connection, SqlError> {
        Ok(match self {
            Self::Postgres(config, tls) => Connection::Postgres(Box::new(config.connect(tls.clone())?)),
            Self::Mysql(opts) => Connection::Mysql(mysql::Conn::new(opts.clone())?),
        })
    }
}

impl Connection {
    pub(super) fn query(&mut self, sql: &str) -> Result<Reply, SqlError> {
        let mut reply = Reply::default();
        match self {
            Self::Postgres(client) => {
                for message in client.simple_query(sql)? {
                    match message {
                        SimpleQueryMessage::Row(row) => {
                            let columns = (0..row.len()).map(|at| row.get(at).map(str::to_owned));
                            reply.rows.push(columns.collect());
                        }
                        SimpleQueryMessage::CommandComplete(changed) => reply.changed = changed,
                        _ => {}
                    }
                }
            }
            Self::Mysql(connection) => {
                let text = |value| match value {
                    mysql::Value::Bytes(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
                    _ => None,
                };
                let result = connection.query_iter(sql)?;
                reply.changed = result.affected_rows();
                for row in result {
                    reply.rows.push(row?.unwrap().into_iter().map(text).collect());
                }
            }
        }
        Ok(reply)
    }
}
