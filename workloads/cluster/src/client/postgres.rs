//! The PostgreSQL transport.
//!
//! The first word of a command is a statement, and the rest are its parameters, all of type text. Result columns
//! must be text too (`v::text`). The response is `{"rows": [["7"], ...]}`, or `{"code": SQLSTATE, "message": ...}`
//! for an error.
//!
//! It uses TLS if it has a client certificate or a `[tls]` table, or if the server refuses a connection without TLS.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use nemesis::os::https::{ServerName, tls_config};
use ordeal_model::{Answer, Call, Login, Tls};
use serde_json::{Value as Json, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, NoTls, Row};
use tokio_rustls::TlsConnector;

use super::pool::Pool;
use super::{Lost, Transport};

/// The user and the database that every PostgreSQL has.
const ALWAYS_THERE: &str = "postgres";
/// The message that asks for TLS: its length, and the code 1234 5679.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// Carries statements to PostgreSQL.
#[derive(Debug)]
pub(super) struct Postgres {
    idle: Pool<Client>,
    /// The login settings. The host is given for each connection.
    login: Box<Config>,
    tls: Arc<rustls::ClientConfig>,
    servers: Tls,
    requires_tls: bool,
}

impl Postgres {
    pub(super) fn new(login: &Login, tls: &Tls) -> io::Result<Self> {
        let mut config = Config::new();
        config
            .user(login.user.as_deref().unwrap_or(ALWAYS_THERE))
            .dbname(login.database.as_deref().unwrap_or(ALWAYS_THERE));
        if let Some(password) = &login.password {
            config.password(password.reveal());
        }
        let identity =
            (login.identity.as_ref()).map(|files| (files.certificate.as_path(), files.key.as_path()));
        Ok(Self {
            idle: Pool::default(),
            login: Box::new(config),
            tls: Arc::new(tls_config(identity, &tls.trust())?),
            servers: tls.clone(),
            requires_tls: identity.is_some() || tls.is_required(),
        })
    }

    async fn connect(&self, node: SocketAddr) -> io::Result<Client> {
        if self.requires_tls {
            return self.connect_with_tls(node).await;
        }
        match self.log_in(open(node).await?, node).await {
            Err(error) if may_require_tls(&error) => (self.connect_with_tls(node).await)
                .map_err(|with_tls| io::Error::other(format!("{}; with TLS: {with_tls}", said(&error)))),
            result => result.map_err(|error| io::Error::other(said(&error))),
        }
    }

    async fn connect_with_tls(&self, node: SocketAddr) -> io::Result<Client> {
        let mut socket = open(node).await?;
        socket.write_all(&SSL_REQUEST).await?;
        if socket.read_u8().await? != b'S' {
            return Err(io::Error::other("the server does not offer TLS"));
        }
        let connector = TlsConnector::from(self.tls.clone());
        let name = (self.servers.names.of(node)).and_then(|name| ServerName::try_from(name.to_owned()).ok());
        let stream = connector
            .connect(name.unwrap_or(node.ip().into()), socket)
            .await?;
        (self.log_in(stream, node).await).map_err(|error| io::Error::other(said(&error)))
    }

    async fn log_in(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        node: SocketAddr,
    ) -> Result<Client, tokio_postgres::Error> {
        let (client, connection) = self.login.connect_raw(stream, NoTls).await?;
        // The task ends when the client is dropped or the server closes the connection.
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%node, %error, "a connection to postgres ended");
            }
        });
        Ok(client)
    }
}

/// PostgreSQL refuses a connection without TLS with the first code, and CockroachDB and PgBouncer with the second.
fn may_require_tls(error: &tokio_postgres::Error) -> bool {
    let codes = [
        SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
        SqlState::PROTOCOL_VIOLATION,
    ];
    error.code().is_some_and(|code| codes.contains(code))
}

async fn open(node: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(node).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

impl Transport for Postgres {
    async fn exchange(&self, node: SocketAddr, call: Call) -> Result<Answer, Lost> {
        let Call::Command(words) = call else {
            return Err(Lost::unsent("the postgres client needs `command`, not `path`"));
        };
        let Some((statement, parameters)) = words.split_first() else {
            return Err(Lost::unsent("`command` has no SQL statement"));
        };
        let client = match self.idle.take(node).filter(|client| !client.is_closed()) {
            Some(client) => client,
            None => match self.connect(node).await {
                Ok(client) => client,
                // The connection failed, so the statement was not sent.
                Err(error) => return Err(Lost::unsent(error)),
            },
        };
        let parameters: Vec<(&(dyn ToSql + Sync), Type)> = parameters
            .iter()
            .map(|word| (word as &(dyn ToSql + Sync), Type::TEXT))
            .collect();
        match client.query_typed(statement, &parameters).await {
            Ok(rows) => {
                let answer = rows.iter().map(texts).collect::<Result<Vec<Json>, _>>();
                self.idle.give(node, client);
                match answer {
                    Ok(rows) => Ok(Answer::told(json!({ "rows": rows }))),
                    Err(error) => Ok(Answer::refused(
                        json!({ "code": "", "message": error.to_string() }),
                    )),
                }
            }
            Err(error) => match error.as_db_error() {
                Some(db_error) => {
                    let answer = json!({ "code": db_error.code().code(), "message": db_error.message() });
                    self.idle.give(node, client);
                    Ok(Answer::refused(answer))
                }
                None => {
                    self.idle.forget(node);
                    Err(Lost::underway(said(&error)))
                }
            },
        }
    }
}

fn texts(row: &Row) -> Result<Json, tokio_postgres::Error> {
    let columns = (0..row.len()).map(|column| row.try_get::<_, Option<String>>(column).map(Json::from));
    columns.collect()
}

fn said(error: &tokio_postgres::Error) -> String {
    use std::error::Error as _;
    error
        .source()
        .map_or_else(|| error.to_string(), ToString::to_string)
}
