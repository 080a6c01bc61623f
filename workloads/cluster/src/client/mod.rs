//! The client: sends one operation to one node and classifies the outcome.
//!
//! It never retries, which would hide what the system did. Only a `Router` follows redirects, apart from Redis
//! Cluster's `ASK`. An error before the connection is established is `fail`, since nothing was sent. Any later error
//! makes the outcome indeterminate.
//!
//! Each protocol has a `Transport`, which sends one request to one node and returns one complete response. The
//! system file defines the requests of each operation and the meaning of their responses.

mod action;
mod bindings;
pub(crate) mod embedded;
pub(crate) mod exercise;
pub(crate) mod grpc;
mod http;
mod key_space;
pub(crate) mod maelstrom;
mod moves;
mod nats;
mod numbering;
mod open_streams;
mod operation;
mod padding;
mod pool;
#[cfg(feature = "postgres")]
mod postgres;
mod probes;
pub(crate) mod program;
#[cfg(feature = "redis")]
mod redis;
mod response;
mod router;
mod transport;
mod zookeeper;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ordeal_model::{Answer, Call, DriverKind, Login, System, Tls};
use serde_json::Value as Json;
use tokio::time::Instant;

use bindings::bind_params;
use grpc::Grpc;
pub(crate) use key_space::KeySpace;
use maelstrom::network::Network;
pub(crate) use moves::Moves;
pub use probes::{Leader, Standing};
use program::{Owner, Programs, Session};
pub use router::Router;
pub(crate) use transport::{Lost, Transport};

/// An error in creating a client.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The HTTP client cannot be set up.
    #[error("the client cannot be set up: {0}")]
    Http(#[from] std::io::Error),
    /// The native client was left out of this build.
    #[error("this build has no {name} client: build workloads with `--features {name}`")]
    LeftOut {
        /// The name of the client, which is also the cargo feature that enables it.
        name: &'static str,
    },
}

/// A client of one store.
#[derive(Debug, Clone)]
pub struct Client {
    driver: DriverKind,
    login: Login,
    tls: Tls,
    wire: Arc<Wire>,
    http: http::Http,
    /// Replaces `wire` for everything that a client program does.
    program: Option<Session>,
    /// Carries the requests that are gRPC calls.
    grpc: Option<Arc<Grpc>>,
    patience: Duration,
    /// The keys that it stays within, if the store may hold other data.
    keys: Option<KeySpace>,
    /// The nodes' current addresses, if they can change.
    moves: Option<Moves>,
    router: Option<Arc<Router>>,
    sending: Sending,
    numbering: Arc<parking_lot::Mutex<numbering::Numbering>>,
}

/// How a client treats the operations of a workload.
#[derive(Debug, Clone, Default)]
enum Sending {
    /// As operations on the values of keys, which `[values]` encodes.
    #[default]
    Encoded,
    /// With values and results unchanged.
    Verbatim,
    /// Like `Verbatim`, for a user's own workload. Holds the names of its read-only functions.
    Own(Arc<[&'static str]>),
    /// As requests of `[exercise]`.
    Exercise(Arc<exercise::Exerciser>),
}

/// The transport of a store.
#[derive(Debug)]
enum Wire {
    Http,
    #[cfg(feature = "redis")]
    Redis(redis::Redis),
    #[cfg(feature = "postgres")]
    Postgres(postgres::Postgres),
    Zookeeper(zookeeper::Zookeeper),
    Nats(nats::Nats),
    StdinJson(maelstrom::Inside),
}

/// Returns the error for a native client whose cargo feature is disabled. Unused if all of them are enabled.
#[allow(unused_macros)]
macro_rules! left_out {
    ($name:literal) => {
        return Err(ClientError::LeftOut { name: $name })
    };
}

impl Client {
    /// Creates an HTTP client whose operations time out after `patience`.
    ///
    /// # Errors
    /// When the HTTP client cannot be set up.
    pub fn new(patience: Duration) -> Result<Self, ClientError> {
        Self::speaking(DriverKind::Http, Login::default(), patience)
    }

    /// Creates a client for `driver` that logs in with `login`, and whose operations time out after `patience`.
    ///
    /// # Errors
    /// If this build lacks the driver, or the client cannot be set up.
    pub fn speaking(driver: DriverKind, login: Login, patience: Duration) -> Result<Self, ClientError> {
        Self::with_tls(driver, login, &Tls::default(), patience)
    }

    /// Like [`Client::speaking`], naming and verifying the servers as `tls` says.
    pub(crate) fn with_tls(
        driver: DriverKind,
        login: Login,
        tls: &Tls,
        patience: Duration,
    ) -> Result<Self, ClientError> {
        let wire = match driver {
            #[cfg(feature = "redis")]
            DriverKind::Redis => Wire::Redis(redis::Redis::new(&login)),
            #[cfg(not(feature = "redis"))]
            DriverKind::Redis => left_out!("redis"),
            #[cfg(feature = "postgres")]
            DriverKind::Postgres => Wire::Postgres(postgres::Postgres::new(&login, tls)?),
            #[cfg(not(feature = "postgres"))]
            DriverKind::Postgres => left_out!("postgres"),
            DriverKind::Zookeeper => Wire::Zookeeper(zookeeper::Zookeeper::default()),
            DriverKind::Nats => Wire::Nats(nats::Nats::new(&login)),
            _ => Wire::Http,
        };
        Self::over(driver, login, tls, wire, patience)
    }

    /// A copy of this client that has its own connections.
    ///
    /// # Errors
    /// When it cannot be set up.
    pub fn afresh(&self) -> Result<Self, ClientError> {
        if self.is_program() {
            return Ok(self.clone());
        }
        let client = match &*self.wire {
            Wire::StdinJson(inside) => Self::inside(inside.0.clone(), self.patience)?,
            _ => Self::with_tls(self.driver, self.login.clone(), &self.tls, self.patience)?
                .with_grpc(self.grpc.as_deref())
                .following(self.moves.clone())
                .within(self.keys.clone()),
        };
        Ok(Self {
            sending: self.sending.clone(),
            ..client
        })
    }

    /// The same client, sending values and returning results unchanged. `own_reads` are the read-only functions of a
    /// user's own workload.
    pub fn verbatim(self, own_reads: Option<Arc<[&'static str]>>) -> Self {
        let sending = own_reads.map_or(Sending::Verbatim, Sending::Own);
        Self { sending, ..self }
    }

    /// The same client, sending each operation's value as a request of `[exercise]`.
    pub fn exercising(self, exerciser: Arc<exercise::Exerciser>) -> Self {
        let sending = Sending::Exercise(exerciser);
        Self { sending, ..self }
    }

    /// For a user's own workload, whether its function `f` is a write. `None` for any other workload.
    pub fn is_own_write(&self, f: &str) -> Option<bool> {
        match &self.sending {
            Sending::Own(reads) => Some(!reads.contains(&f)),
            Sending::Exercise(_) => Some(true),
            Sending::Encoded | Sending::Verbatim => None,
        }
    }

    /// Ends the workers' client programs, which closes their connections. Their next operations start them again.
    pub fn restart_workers(&self) {
        if let Some(session) = &self.program {
            session.programs.end_clients();
        }
    }

    /// Resumes the client programs that a fault has paused, and lets no fault pause them again.
    pub fn end_pauses(&self) {
        if let Some(session) = &self.program {
            session.programs.end_pauses();
        }
    }

    /// Gives the client its own copy of the transport `grpc`.
    pub(crate) fn with_grpc(mut self, grpc: Option<&Grpc>) -> Self {
        self.grpc = grpc.map(|grpc| Arc::new(grpc.afresh(&self.tls)));
        self
    }

    /// Fails if a gRPC request of `system` does not fit the schema; see [`Grpc::check`].
    pub(crate) async fn check_rpcs(&self, system: &System, node: SocketAddr) -> anyhow::Result<()> {
        match &self.grpc {
            Some(grpc) => grpc.check(system, &bind_params(system), self.current(node)).await,
            None => Ok(()),
        }
    }

    /// Creates a client for nodes on the runner's simulated network.
    pub fn inside(network: Arc<Network>, patience: Duration) -> Result<Self, ClientError> {
        let wire = Wire::StdinJson(maelstrom::Inside(network));
        Self::over(
            DriverKind::StdinJson,
            Login::default(),
            &Tls::default(),
            wire,
            patience,
        )
    }

    /// A client that sends its operations to client programs.
    pub(crate) fn of_programs(
        programs: Arc<Programs>,
        system: &System,
        patience: Duration,
    ) -> Result<Self, ClientError> {
        let session = Session {
            programs,
            owner: Owner::Runner,
            timeout: patience,
            knows_leader: system.leader.is_some(),
        };
        Ok(Self {
            program: Some(session),
            ..Self::new(patience)?
        })
    }

    /// Whether its operations go to client programs.
    pub fn is_program(&self) -> bool {
        self.program.is_some()
    }

    /// The client of one worker, which has its own processes of a client program.
    pub fn of_worker(&self, worker: usize) -> Self {
        let mut client = self.clone();
        client.numbering = Arc::default();
        if let Some(session) = &mut client.program {
            session.owner = Owner::Client(worker);
        }
        client
    }

    /// Starts the client program of each of `workers` workers for that worker's first node, so that the load does not
    /// wait for them. A program that fails here is started again by its first operation.
    pub async fn start_workers(&self, workers: usize, nodes: &[SocketAddr]) {
        let mut starting = tokio::task::JoinSet::new();
        for (worker, &node) in (0..workers).zip(nodes.iter().cycle()) {
            if let Some(session) = self.of_worker(worker).program {
                starting.spawn(async move { session.probe(node, "ready", Json::Null).await });
            }
        }
        starting.join_all().await;
    }

    fn over(
        driver: DriverKind,
        login: Login,
        tls: &Tls,
        wire: Wire,
        patience: Duration,
    ) -> Result<Self, ClientError> {
        let http = http::Http::new(patience, driver.scheme(), login.identity.as_ref(), tls)?;
        Ok(Self {
            driver,
            login,
            tls: tls.clone(),
            wire: Arc::new(wire),
            http,
            program: None,
            grpc: None,
            patience,
            keys: None,
            moves: None,
            router: None,
            sending: Sending::default(),
            numbering: Arc::default(),
        })
    }

    /// The same client, following each key to its node.
    pub fn routed(self, router: Arc<Router>) -> Self {
        Self {
            router: Some(router),
            ..self
        }
    }

    /// The same client, confined to `keys`.
    pub fn within(self, keys: Option<KeySpace>) -> Self {
        Self { keys, ..self }
    }

    /// GETs `path` from the node at `address`.
    ///
    /// # Errors
    /// If there was no complete response.
    pub async fn get(&self, address: SocketAddr, path: &str) -> reqwest::Result<(u16, Json)> {
        self.http.get(self.current(address), path).await
    }

    async fn exchange_by(&self, deadline: Instant, node: SocketAddr, call: Call) -> Result<Answer, Lost> {
        let result = tokio::time::timeout_at(deadline, self.exchange(node, call)).await;
        result
            .unwrap_or_else(|_| Err(Lost::underway("timeout")))
            .inspect_err(|lost| response::note_none(&lost.error))
    }

    async fn exchange(&self, node: SocketAddr, call: Call) -> Result<Answer, Lost> {
        let node = self.current(node);
        let call = match (&self.grpc, call) {
            (Some(grpc), Call::Rpc(call)) => return grpc.exchange(node, call).await,
            (_, call) => call,
        };
        match &*self.wire {
            Wire::Http => self.http.exchange(node, call).await,
            #[cfg(feature = "redis")]
            Wire::Redis(wire) => wire.exchange(node, call).await,
            #[cfg(feature = "postgres")]
            Wire::Postgres(wire) => wire.exchange(node, call).await,
            Wire::Zookeeper(wire) => wire.exchange(node, call).await,
            Wire::Nats(wire) => wire.exchange(node, call).await,
            Wire::StdinJson(wire) => wire.exchange(node, call).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// Returns what a client sends to log in. The mock server sends `greeting` and reads. If `wants` is not empty,
    /// it then sends that and reads again.
    async fn heard(driver: DriverKind, greeting: &[u8], wants: &[u8]) -> String {
        let login = "user = \"app\"\npassword = \"hush\"\ndatabase = \"3\"";
        let login: Login = toml::from_str(login).expect("a login");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let client = Client::speaking(driver, login, Duration::from_secs(10)).expect("a client");
        let asked = tokio::spawn(async move {
            let words = ["request", "s", "x"].map(str::to_owned).to_vec();
            client.exchange(address, Call::Command(words)).await
        });
        let (mut stream, _) = listener.accept().await.expect("somebody comes");
        let (mut heard, mut block) = (Vec::new(), [0; 4096]);
        for message in std::iter::once(greeting).chain((!wants.is_empty()).then_some(wants)) {
            stream.write_all(message).await.expect("said");
            let read = stream.read(&mut block).await.expect("heard");
            heard.extend_from_slice(&block[..read]);
        }
        drop(stream);
        let lost = asked.await.expect("no panic").expect_err("nobody was let in");
        assert!(!lost.sent, "{lost:?}");
        String::from_utf8_lossy(&heard).replace('\0', " ")
    }

    #[tokio::test]
    async fn whoever_has_a_login_says_it_at_the_door() {
        let nats = heard(DriverKind::Nats, b"INFO {}\r\n", b"").await;
        assert!(
            nats.contains("\"user\":\"app\"") && nats.contains("\"pass\":\"hush\""),
            "{nats}"
        );
        #[cfg(feature = "redis")]
        {
            let redis = heard(DriverKind::Redis, b"", b"").await;
            assert!(redis.contains("AUTH\r\n$3\r\napp\r\n$4\r\nhush"), "{redis}");
        }
        #[cfg(feature = "postgres")]
        {
            // The server asks for a cleartext password.
            let postgres = heard(DriverKind::Postgres, b"", b"R\0\0\0\x08\0\0\0\x03").await;
            assert!(
                postgres.contains("user app") && postgres.contains("database 3") && postgres.contains("hush"),
                "{postgres}"
            );
        }
    }
}
