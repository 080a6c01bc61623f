//! The Redis (RESP) transport.
//!
//! A command's words are sent unchanged: `["SET", "{key}", "{value}"]`. The reply is converted to JSON, with nil as
//! null. A server error becomes its message.

use std::net::SocketAddr;

use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, ErrorKind, IntoConnectionInfo, RedisConnectionInfo, RedisError, Value};
use serde_json::Value as Json;

use super::pool::Pool;
use super::{Lost, Transport};
use crate::system::{Answer, Call, Login};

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
        let mut connection = match self.idle.take(node) {
            Some(connection) => connection,
            None => connect(&self.login, node).await.map_err(Lost::unsent)?,
        };
        let mut command = redis::Cmd::new();
        command.arg(&words);
        match connection.send_packed_command(&command).await {
            Ok(value) => {
                self.idle.give(node, connection);
                Ok(answer(value))
            }
            Err(error) if matches!(error.kind(), ErrorKind::Server(_) | ErrorKind::Extension) => {
                self.idle.give(node, connection);
                Ok(Answer::refused(Json::String(error.to_string())))
            }
            Err(error) => {
                self.idle.forget(node);
                Err(Lost::underway(error))
            }
        }
    }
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
