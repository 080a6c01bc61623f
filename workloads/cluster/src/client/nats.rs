//! The NATS transport, including JetStream.
//!
//! The command `request SUBJECT PAYLOAD [HEADER: VALUE]...` sends a request and waits for its reply. The system file
//! expresses JetStream operations (streams, buckets, expected sequences) as such requests. The response is the
//! payload of the reply. A request without a responder gets status 503, and was not delivered.
//!
//! The protocol is line-based: see <https://docs.nats.io/reference/reference-protocols/nats-protocol>, and ADR-4 of
//! nats-architecture-and-design for headers.

use std::net::SocketAddr;

use ordeal_model::{Answer, Call, Login, Secret};
use serde_json::Value as Json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufStream};
use tokio::net::TcpStream;

use super::pool::Pool;
use super::{Lost, Transport};

/// The prefix of reply subjects. A connection carries one request at a time.
const INBOX: &str = "_INBOX.ordeal";
/// The largest accepted message, in bytes.
const LARGEST: usize = 4 << 20;

/// Carries requests over NATS.
#[derive(Debug)]
pub(super) struct Nats {
    idle: Pool<Connection>,
    /// The payload of the `CONNECT` message, which may contain a password.
    hello: Secret,
}

impl Nats {
    pub(super) fn new(login: &Login) -> Self {
        let mut hello = serde_json::json!({
            "verbose": false, "pedantic": false, "headers": true, "no_responders": true,
            "lang": "rust", "version": "0", "protocol": 1,
        });
        if let Some(user) = &login.user {
            hello["user"] = user.as_str().into();
        }
        if let Some(password) = &login.password {
            hello["pass"] = password.reveal().into();
        }
        Self {
            idle: Pool::default(),
            hello: Secret::new(hello.to_string()),
        }
    }
}

impl Transport for Nats {
    async fn exchange(&self, node: SocketAddr, call: Call) -> Result<Answer, Lost> {
        let Call::Command(words) = call else {
            return Err(Lost::unsent("the nats client needs `command`, not `path`"));
        };
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let ["request", subject, payload, ref headers @ ..] = words[..] else {
            return Err(Lost::unsent(format!(
                "the nats client has no command `{}`",
                words.join(" ")
            )));
        };
        let mut connection = match self.idle.take(node) {
            Some(connection) => connection,
            None => Connection::open(node, self.hello.reveal())
                .await
                .map_err(Lost::unsent)?,
        };
        match connection.request(subject, payload, headers).await {
            Ok(answer) => {
                self.idle.give(node, connection);
                Ok(answer)
            }
            Err(error) => {
                self.idle.forget(node);
                Err(Lost::underway(error))
            }
        }
    }
}

struct Connection {
    stream: BufStream<TcpStream>,
    /// How many requests it has carried: the last part of the reply subject.
    asked: u64,
    /// The connection's unique inbox subject.
    name: String,
}

impl Connection {
    async fn open(node: SocketAddr, hello: &str) -> std::io::Result<Self> {
        let socket = TcpStream::connect(node).await?;
        socket.set_nodelay(true)?;
        // Replies are routed across the whole cluster, so the inbox must be unique in it.
        let name = format!("{INBOX}.{:032x}", rand::random::<u128>());
        let mut connection = Self {
            stream: BufStream::new(socket),
            asked: 0,
            name,
        };
        let info = connection.line().await?;
        if !info.starts_with("INFO ") {
            return Err(garbage(&info));
        }
        let hello = format!("CONNECT {hello}\r\nSUB {}.* 1\r\nPING\r\n", connection.name);
        connection.stream.write_all(hello.as_bytes()).await?;
        connection.stream.flush().await?;
        loop {
            match connection.line().await?.as_str() {
                "PONG" => return Ok(connection),
                line if line.starts_with("-ERR") => return Err(garbage(line)),
                _ => {}
            }
        }
    }

    async fn request(&mut self, subject: &str, payload: &str, headers: &[&str]) -> std::io::Result<Answer> {
        self.asked += 1;
        let reply = format!("{}.{}", self.name, self.asked);
        let message = if headers.is_empty() {
            format!("PUB {subject} {reply} {}\r\n{payload}\r\n", payload.len())
        } else {
            let head = format!("NATS/1.0\r\n{}\r\n\r\n", headers.join("\r\n"));
            let whole = head.len() + payload.len();
            format!(
                "HPUB {subject} {reply} {} {whole}\r\n{head}{payload}\r\n",
                head.len()
            )
        };
        self.stream.write_all(message.as_bytes()).await?;
        self.stream.flush().await?;
        loop {
            let line = self.line().await?;
            let words: Vec<&str> = line.split_whitespace().collect();
            match words[..] {
                ["PING"] => {
                    self.stream.write_all(b"PONG\r\n").await?;
                    self.stream.flush().await?;
                }
                ["MSG", to, _, size] => {
                    let body = self.body(size).await?;
                    if to == reply {
                        return Ok(Answer::new(200, &body));
                    }
                }
                ["HMSG", to, _, head, size] => {
                    let body = self.body(size).await?;
                    let head: usize = head.parse().map_err(|_| garbage(&line))?;
                    if to == reply {
                        let (head, rest) = body.split_at_checked(head).ok_or_else(|| garbage(&line))?;
                        return Ok(with_status(head, rest));
                    }
                }
                ["-ERR", ..] => return Err(garbage(&line)),
                _ => {}
            }
        }
    }

    async fn line(&mut self) -> std::io::Result<String> {
        let mut line = String::new();
        let mut limited = (&mut self.stream).take(LARGEST as u64);
        if limited.read_line(&mut line).await? == 0 {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        Ok(line.trim_end().to_owned())
    }

    async fn body(&mut self, size: &str) -> std::io::Result<Vec<u8>> {
        let size = size.parse().ok().filter(|size| *size <= LARGEST);
        let size = size.ok_or_else(|| garbage("the server sent an unterminated message"))?;
        // The payload is followed by CRLF.
        let mut body = vec![0; size + 2];
        self.stream.read_exact(&mut body).await?;
        body.truncate(size);
        Ok(body)
    }
}

/// Parses a response whose headers may begin with a status, such as `NATS/1.0 503`.
fn with_status(head: &[u8], body: &[u8]) -> Answer {
    let head = String::from_utf8_lossy(head);
    let first = head.lines().next().unwrap_or_default();
    let status = first.split_whitespace().nth(1).and_then(|word| word.parse().ok());
    match status {
        Some(status) if body.is_empty() => Answer {
            status,
            ..Answer::told(Json::String(first.to_owned()))
        },
        Some(status) => Answer::new(status, body),
        None => Answer::new(200, body),
    }
}

fn garbage(line: &str) -> std::io::Error {
    std::io::Error::other(format!("the server sent {line:?}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ordeal_model::System;
    use tokio::net::TcpListener;

    use super::*;
    use crate::client::Client;

    /// Serves one connection as JetStream would; returns the replicas of the stream that it created.
    async fn create_stream(listener: TcpListener) -> u64 {
        let mut stream = BufStream::new(listener.accept().await.expect("a client").0);
        let (mut response, mut inbox, mut created) = ("INFO {}\r\n".to_owned(), String::new(), None);
        loop {
            stream.write_all(response.as_bytes()).await.expect("sent");
            stream.flush().await.expect("sent");
            if let Some(replicas) = created {
                return replicas;
            }
            let mut line = String::new();
            assert_ne!(stream.read_line(&mut line).await.expect("a line"), 0);
            response = match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["PING"] => "PONG\r\n".to_owned(),
                ["PUB", _, reply_to, _] => {
                    inbox = reply_to.to_owned();
                    String::new()
                }
                [payload] => {
                    let config: Json = serde_json::from_str(payload).expect("a stream's configuration");
                    created = config["num_replicas"].as_u64().filter(|replicas| *replicas <= 5);
                    let reply = match created {
                        Some(_) => r#"{"config":{}}"#,
                        None => {
                            r#"{"error":{"code":500,"err_code":10052,"description":"maximum replicas is 5"}}"#
                        }
                    };
                    format!("MSG {inbox} 1 {}\r\n{reply}\r\n", reply.len())
                }
                _ => String::new(),
            };
        }
    }

    #[tokio::test]
    async fn the_stream_has_a_replica_on_every_node_up_to_five() {
        let system = System::find("nats").expect("shipped");
        let setup = system.setup.as_ref().expect("a setup");
        for (nodes, replicas) in [(3, 3), (7, 5)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = listener.local_addr().expect("bound");
            let server = tokio::spawn(create_stream(listener));
            let client = Client::speaking(system.driver, Login::default(), Duration::from_secs(60));
            let client = client.expect("a client");
            assert_eq!(client.set_up(&system, setup, address, nodes).await, Ok(()));
            assert_eq!(server.await.expect("no panic"), replicas);
        }
    }

    #[test]
    fn a_status_in_the_headers_is_the_answers() {
        let answer = with_status(b"NATS/1.0 503\r\n\r\n", b"");
        assert_eq!((answer.status, answer.text.as_str()), (503, "NATS/1.0 503"));
        let answer = with_status(b"NATS/1.0\r\nNats-Sequence: 3\r\n\r\n", b"7");
        assert_eq!((answer.status, answer.text.as_str()), (200, "7"));
    }
}
