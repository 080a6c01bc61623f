//! The Redis (RESP) transport.
//!
//! A command's words are sent unchanged: `["SET", "{key}", "{value}"]`. The reply is converted to JSON, with nil as
//! null. A server error becomes its message. Redis Cluster uses `ASK` to redirect a single command while it moves a
//! slot; this transport follows that redirect once. The router follows `MOVED`.

use std::net::SocketAddr;

use ordeal_model::{Answer, Call, Login};
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, ErrorKind, IntoConnectionInfo, RedisConnectionInfo, RedisError, RedisResult, Value,
};
use serde_json::Value as Json;

use super::pool::Pool;
use super::{Lost, Transport};

/// Carries commands to Redis.
#[derive(Debug)]
pub(super) struct Redis {
    idle: Pool<MultiplexedConnection>,
    login: RedisConnectionInfo,
}

impl Redis {
    pub(super) fn new(login: &Login) -> Self {
        let mut info = RedisConnectionInfo::default();
        if let Some(user) = &login.user {
            info = info.set_username(user);
        }
        if let Some(password) = &login.password {
            info = info.set_password(password.reveal());
        }
        if let Some(number) = login.database.as_ref().and_then(|number| number.parse().ok()) {
            info = info.set_db(number);
        }
        Self {
            idle: Pool::default(),
            login: info,
        }
    }

    /// Sends one command, preceded by `ASKING` if `is_asking` is set. The outer error is a transport failure, and the
    /// inner error comes from the server.
    async fn send(
        &self,
        node: SocketAddr,
        command: &redis::Cmd,
        is_asking: bool,
    ) -> Result<RedisResult<Value>, Lost> {
        let mut connection = match self.idle.take(node) {
            Some(connection) => connection,
            None => connect(&self.login, node).await.map_err(Lost::unsent)?,
        };
        if is_asking && let Err(error) = connection.send_packed_command(&redis::cmd("ASKING")).await {
            self.idle.forget(node);
            return Err(Lost::unsent(error));
        }
        match connection.send_packed_command(command).await {
            Err(error) if !matches!(error.kind(), ErrorKind::Server(_) | ErrorKind::Extension) => {
                self.idle.forget(node);
                Err(Lost::underway(error))
            }
            response => {
                self.idle.give(node, connection);
                Ok(response)
            }
        }
    }
}

async fn connect(login: &RedisConnectionInfo, node: SocketAddr) -> Result<MultiplexedConnection, RedisError> {
    // The caller sets one timeout for the whole operation.
    let config = AsyncConnectionConfig::new()
        .set_response_timeout(None)
        .set_connection_timeout(None);
    let info = (node.ip().to_string(), node.port()).into_connection_info()?;
    redis::Client::open(info.set_redis_settings(login.clone()))?
        .get_multiplexed_async_connection_with_config(&config)
        .await
}

impl Transport for Redis {
    async fn exchange(&self, node: SocketAddr, call: Call) -> Result<Answer, Lost> {
        let Call::Command(words) = call else {
            return Err(Lost::unsent("the redis client needs `command`, not `path`"));
        };
        let mut command = redis::Cmd::new();
        command.arg(&words);
        let response = self.send(node, &command, false).await?;
        match ask_target(node, &response) {
            Some(target) => self.send(target, &command, true).await,
            None => Ok(response),
        }
        .map(|response| {
            response.map_or_else(|error| Answer::refused(Json::String(error.to_string())), answer)
        })
    }
}

/// The node named by a redirect such as `ASK 3999 10.0.0.2:6379`. If the redirect has no host, the host of `node` is
/// used.
fn ask_target(node: SocketAddr, response: &RedisResult<Value>) -> Option<SocketAddr> {
    let Ok(Value::ServerError(error)) = response else {
        return None;
    };
    let (_slot, address) = error
        .details()
        .filter(|_| error.code() == "ASK")?
        .split_once(' ')?;
    let (host, port) = address.rsplit_once(':')?;
    let host = if host.is_empty() {
        node.ip()
    } else {
        host.parse().ok()?
    };
    Some(SocketAddr::new(host, port.parse().ok()?))
}

fn answer(value: Value) -> Answer {
    match value {
        Value::ServerError(error) => {
            let text = format!("{} {}", error.code(), error.details().unwrap_or_default());
            Answer::refused(Json::String(text))
        }
        value => Answer::told(json(value)),
    }
}

fn json(value: Value) -> Json {
    match value {
        Value::Nil => Json::Null,
        Value::Int(n) => n.into(),
        Value::BulkString(bytes) => String::from_utf8_lossy(&bytes).into_owned().into(),
        Value::Array(items) | Value::Set(items) => items.into_iter().map(json).collect(),
        Value::SimpleString(text) => text.into(),
        Value::Okay => "OK".into(),
        Value::Double(n) => n.into(),
        Value::Boolean(truth) => truth.into(),
        // The remaining types do not occur in RESP2.
        other => format!("{other:?}").into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json as j;

    /// Starts a mock server that accepts one connection. It responds to `GET k` with `reply`, or with `asked` if the
    /// client has sent `ASKING`.
    async fn server(reply: String, asked: String) -> SocketAddr {
        use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
            .await
            .expect("a port");
        let address = listener.local_addr().expect("bound");
        tokio::spawn(async move {
            let (input, mut output) = listener.accept().await.expect("a client").0.into_split();
            let (mut lines, mut is_asking) = (BufReader::new(input).lines(), false);
            while let Ok(Some(line)) = lines.next_line().await {
                let reply = match line.as_str() {
                    "CLIENT" | "ASKING" => "+OK",
                    "GET" if is_asking => asked.as_str(),
                    "GET" => reply.as_str(),
                    _ => continue,
                };
                is_asking = line == "ASKING";
                output
                    .write_all(format!("{reply}\r\n").as_bytes())
                    .await
                    .expect("written");
            }
        });
        address
    }

    #[tokio::test]
    async fn ask_is_followed_once_and_only_for_its_command() {
        let get = || Call::Command(vec!["GET".to_owned(), "k".to_owned()]);
        for (asked, expected) in [(":7", j!(7)), ("-ASK 1 127.0.0.1:1", j!("ASK 1 127.0.0.1:1"))] {
            let target = server("-MOVED 1 source".to_owned(), asked.to_owned()).await;
            let source = server(format!("-ASK 1 {target}"), String::new()).await;
            let client = Redis::new(&Login::default());
            for (node, expected) in [(source, expected), (target, j!("MOVED 1 source"))] {
                assert_eq!(
                    client.exchange(node, get()).await.expect("a reply").json,
                    expected
                );
            }
        }
    }

    #[test]
    fn replies_become_json() {
        let reply = Value::Array(vec![
            Value::BulkString(b"master".to_vec()),
            Value::Int(7),
            Value::Nil,
            Value::Okay,
        ]);
        assert_eq!(json(reply), j!(["master", 7, null, "OK"]));
    }
}
