//! The client: sends one operation to one node and classifies the outcome.
//!
//! It never retries, which would hide what the system did. Only a `Router` follows redirects, apart from Redis
//! Cluster's `ASK`. An error before the connection is established is `fail`, since nothing was sent. Any later error
//! makes the outcome indeterminate.
//!
//! Each protocol has a `Transport`, which sends one request to one node and returns one complete response. The
//! system file defines the requests of each operation and the meaning of their responses.

mod action;
pub(crate) mod embedded;
pub(crate) mod exercise;
pub(crate) mod grpc;
mod http;
mod key_space;
pub(crate) mod maelstrom;
mod moves;
mod nats;
mod open_streams;
mod padding;
mod pool;
#[cfg(feature = "postgres")]
mod postgres;
pub(crate) mod program;
#[cfg(feature = "redis")]
mod redis;
mod response;
mod router;
mod zookeeper;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use checker::history::Value;
use serde_json::Value as Json;
use tokio::time::Instant;

use crate::generator::Invocation;
use crate::system::{
    Answer, Bindings, Call, DriverKind, LeaderProbe, Login, Member, Operation, Outcome, Ruling, Step, Stream,
    System, Tls, VERBATIM, is_read, unmatched,
};
use grpc::Grpc;
use http::WatchResult;
pub(crate) use key_space::KeySpace;
use maelstrom::network::Network;
pub(crate) use moves::Moves;
use open_streams::Watch;
use program::{Owner, Programs, Session};
pub(crate) use response::Response;
pub(crate) use router::Router;

/// How long a watch listens before it reports its changes. The next watch resumes from there.
const LISTENS: Duration = Duration::from_millis(700);

/// The binding with the number of a watch's stream. No param of a system file can have this name.
const STREAM: &str = "{stream}";

/// The OS error for a port on which nothing listens.
const REFUSED: &str = "Connection refused";

/// Carries requests to nodes.
pub(crate) trait Transport {
    /// Sends one request to `node` and returns its complete response. There is no timeout: the caller sets a
    /// deadline and drops the future.
    ///
    /// # Errors
    /// If there was no complete response. The error says whether the request may have reached the node.
    fn exchange(&self, node: SocketAddr, call: Call) -> impl Future<Output = Result<Answer, Lost>> + Send;
}

/// A request that got no complete response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lost {
    /// Whether anything of the request may have reached the node.
    pub(crate) sent: bool,
    /// The error message.
    pub(crate) error: String,
}

impl Lost {
    /// The request was never written.
    pub(crate) fn unsent(error: impl ToString) -> Self {
        Self {
            sent: false,
            error: error.to_string(),
        }
    }

    /// The request was written, or part of it.
    pub(crate) fn underway(error: impl ToString) -> Self {
        Self {
            sent: true,
            error: error.to_string(),
        }
    }
}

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
            DriverKind::Http | DriverKind::Https | DriverKind::StdinJson => Wire::Http,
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
        };
        Self::over(driver, login, tls, wire, patience)
    }

    /// A copy of this client that has its own connections.
    ///
    /// # Errors
    /// When it cannot be set up.
    pub(crate) fn afresh(&self) -> Result<Self, ClientError> {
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
    pub(crate) fn verbatim(self, own_reads: Option<Arc<[&'static str]>>) -> Self {
        let sending = own_reads.map_or(Sending::Verbatim, Sending::Own);
        Self { sending, ..self }
    }

    /// For a user's own workload, whether its function `f` is a write. `None` for any other workload.
    pub(crate) fn is_own_write(&self, f: &str) -> Option<bool> {
        match &self.sending {
            Sending::Own(reads) => Some(!reads.contains(&f)),
            Sending::Encoded | Sending::Verbatim => None,
        }
    }

    /// Ends the workers' client programs, which closes their connections. Their next operations start them again.
    pub(crate) fn restart_workers(&self) {
        if let Some(session) = &self.program {
            session.programs.end_clients();
        }
    }

    /// Resumes the client programs that a fault has paused, and lets no fault pause them again.
    pub(crate) fn end_pauses(&self) {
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
    pub(crate) fn inside(network: Arc<Network>, patience: Duration) -> Result<Self, ClientError> {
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
    pub(crate) fn is_program(&self) -> bool {
        self.program.is_some()
    }

    /// The client of one worker, which has its own processes of a client program.
    pub(crate) fn of_worker(&self, worker: usize) -> Self {
        let mut client = self.clone();
        if let Some(session) = &mut client.program {
            session.owner = Owner::Client(worker);
        }
        client
    }

    /// Starts the client program of each of `workers` workers for that worker's first node, so that the load does not
    /// wait for them. A program that fails here is started again by its first operation.
    pub(crate) async fn start_workers(&self, workers: usize, nodes: &[SocketAddr]) {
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
        })
    }

    /// Sends `invocation` to the node at `address`.
    pub async fn invoke(&self, system: &System, address: SocketAddr, invocation: &Invocation) -> Outcome {
        let send = |address| self.invoke_at(system, address, invocation);
        match self
            .router
            .as_ref()
            .and_then(|it| Some((it, it.place_of(address)?)))
        {
            Some((router, node)) => router.follow(node, invocation, send).await.0,
            None => send(address).await,
        }
    }

    /// The same client, following each key to its node.
    pub(crate) fn routed(self, router: Arc<Router>) -> Self {
        Self {
            router: Some(router),
            ..self
        }
    }

    async fn invoke_at(&self, system: &System, address: SocketAddr, invocation: &Invocation) -> Outcome {
        if !matches!(self.sending, Sending::Encoded) {
            return self.send_verbatim(system, address, invocation.clone()).await;
        }
        let padding = padding::Padding::of(system);
        let padded = padding.map(|padding| padding.enter(invocation.clone()));
        let sent = padded.as_ref().unwrap_or(invocation);
        let outcome = match &self.keys {
            Some(keys) => keys.leave(sent, self.send(system, address, &keys.enter(sent)).await),
            None => self.send(system, address, sent).await,
        };
        padding
            .into_iter()
            .fold(outcome, |outcome, padding| padding.leave(outcome))
    }

    /// The same client, confined to `keys`.
    pub(crate) fn within(self, keys: Option<KeySpace>) -> Self {
        Self { keys, ..self }
    }

    /// Learns the store's current revision by writing a key that no workload uses, so that watches skip older changes.
    pub(crate) async fn find_first_revision(&self, system: &System, nodes: Vec<SocketAddr>) {
        let Some(keys) = self
            .keys
            .as_ref()
            .filter(|_| system.operation.contains_key("watch"))
        else {
            return;
        };
        let marker = Invocation::new("set", "-start", Value::Int(0));
        for node in nodes {
            if let Outcome::Ok { rev: Some(rev), .. } = self.invoke(system, node, &marker).await {
                return keys.start_at(rev);
            }
        }
    }

    /// An `ok` outcome always has a value, which is null if the system returned none.
    async fn send_verbatim(
        &self,
        system: &System,
        address: SocketAddr,
        mut invocation: Invocation,
    ) -> Outcome {
        let f = invocation.f;
        if let Some(keys) = self.keys.as_ref().filter(|_| !invocation.key.is_empty()) {
            invocation.key.insert_str(0, keys.prefix());
        }
        let reads_only = self.is_own_write(f).map_or(is_read(f), |is_write| !is_write);
        let outcome = match (&self.program, system.operation.get(f)) {
            (Some(session), _) => session.invoke_verbatim(address, &invocation, reads_only).await,
            (None, Some(operation)) => {
                let value = invocation.value.to_json();
                let fields = value.as_object().into_iter().flatten();
                let bindings = fields
                    .fold(bind_params(system), |bound, (name, field)| {
                        bound.named(format!("value.{name}"), field.clone())
                    })
                    .text("key", invocation.key.as_str())
                    .json("value", value.clone())
                    .json(VERBATIM, Json::Null);
                let semantics = Semantics {
                    reads_only,
                    named: false,
                };
                self.perform(system, address, operation, semantics, bindings)
                    .await
            }
            (None, None) => Outcome::fail(format!("system `{}` has no operation `{f}`", system.name)),
        };
        match outcome {
            Outcome::Ok { value, .. } => Outcome::told(value.unwrap_or_default()),
            outcome => outcome,
        }
    }

    async fn send(&self, system: &System, address: SocketAddr, invocation: &Invocation) -> Outcome {
        if let Some(session) = &self.program {
            return session.invoke(address, invocation).await;
        }
        let Some(operation) = system.speaks(invocation.f, &invocation.value) else {
            let what = match system.operation.contains_key(invocation.f) {
                true => "[operation.create], which a cas on a missing key needs".to_owned(),
                false => format!("operation `{}`", invocation.f),
            };
            let error = format!("system `{}` has no {what}", system.name);
            return Outcome::Fail { error };
        };
        let semantics = Semantics {
            reads_only: is_read(invocation.f),
            named: invocation.repeat.is_some(),
        };
        let bindings = bind(system, operation, invocation);
        let outcome = self
            .perform(system, address, operation, semantics, bindings)
            .await;
        match (outcome, &operation.parts) {
            (
                Outcome::Ok {
                    value: Some(returned),
                    rev,
                },
                Some(parts),
            ) => Outcome::Ok {
                value: Some(parts.read(&returned)),
                rev,
            },
            (outcome, _) => outcome,
        }
    }

    /// Runs the steps of `operation`.
    async fn perform(
        &self,
        system: &System,
        address: SocketAddr,
        operation: &Operation,
        semantics: Semantics,
        mut bindings: Bindings<'_>,
    ) -> Outcome {
        if !system.params.contains_key("run") {
            bindings = bindings.text("run", KeySpace::run_id(self.keys.as_ref()));
        }
        let deadline = Instant::now() + self.patience;
        // Whether an earlier step, which has had its response, may have changed something.
        let mut wrote = false;
        for step in &operation.steps {
            let reads_only = semantics.reads_only || step.reads_only;
            let call = step.call.fill(&bindings, semantics.named);
            if let Some(stream) = &step.stream {
                return self.follow(system, address, step, stream, call, &bindings).await;
            }
            let answer = match self.exchange_by(deadline, address, call).await {
                Ok(answer) => answer,
                Err(lost) => return lost_outcome(wrote || (lost.sent && !reads_only), lost.error),
            };
            match response::classify(
                &section(system, step),
                &step.rules,
                &answer,
                system.values.encode,
                &bindings,
            ) {
                Some(Ruling::Done(outcome)) => return outcome,
                Some(Ruling::Next(found)) => {
                    // Captured values come from the response, but their names are borrowed from the system file.
                    for (name, json) in found {
                        bindings = bindings.json(name_in(operation, name), json);
                    }
                    wrote |= !reads_only;
                }
                None => return unmatched(reads_only && !wrote, &answer),
            }
        }
        lost_outcome(wrote, "the last step has outcome \"next\"".to_owned())
    }

    /// Reads a stream of changes for a fixed time, or until it reaches the revision that the watch asks for.
    async fn follow(
        &self,
        system: &System,
        node: SocketAddr,
        step: &Step,
        stream: &Stream,
        call: Call,
        bindings: &Bindings<'_>,
    ) -> Outcome {
        let watch = Watch {
            node: self.current(node),
            from: bindings.number("from").unwrap_or(0),
            to: bindings.number("to"),
            until: Instant::now() + self.patience.min(LISTENS),
            stream: bindings.number(STREAM),
        };
        let encoding = system.values.encode;
        let heard = match self.grpc.as_ref().filter(|_| call.is_rpc()) {
            Some(grpc) => grpc.follow(&watch, call, stream, encoding).await,
            None => {
                self.http
                    .follow(&watch, call, (stream, &step.rules), encoding)
                    .await
            }
        };
        let returned = match heard {
            Ok(WatchResult::Changes(returned)) => returned,
            Ok(WatchResult::Other(answer)) => {
                return match response::classify(
                    &section(system, step),
                    &step.rules,
                    &answer,
                    system.values.encode,
                    bindings,
                ) {
                    Some(Ruling::Done(outcome)) => outcome,
                    _ => unmatched(true, &answer),
                };
            }
            Err(lost) => return lost_outcome(false, lost.error),
        };
        let last = returned.iter().map(|(rev, ..)| *rev).max();
        if let Some(wanted) = watch.to
            && last < Some(wanted)
        {
            let error = format!("revision {wanted} did not arrive within {LISTENS:?}");
            return Outcome::Fail { error };
        }
        let returned = returned
            .into_iter()
            .map(|(rev, key, value)| Value::List(vec![Value::Int(rev), key, value]));
        Outcome::told(Value::List(returned.collect()))
    }

    /// Checks whether the node reports that it is ready.
    ///
    /// # Errors
    /// The node's response, or why there was none. `None` if nothing listens on the port.
    pub async fn is_ready(&self, system: &System, mut node: SocketAddr) -> Result<(), Option<String>> {
        if let Some(session) = &self.program {
            return session
                .probe(node, "ready", Json::Null)
                .await
                .map(drop)
                .map_err(Some);
        }
        if let Wire::StdinJson(inside) = &*self.wire {
            let quiet = || Some("no reply to the init message".to_owned());
            return if inside.0.is_ready(node) {
                Ok(())
            } else {
                Err(quiet())
            };
        }
        let Some(ready) = &system.ready else { return Ok(()) };
        let Some(call) = ready.call() else { return Ok(()) };
        if let Some(port) = ready.port {
            node.set_port(port);
        }
        let asked = tokio::time::timeout(
            self.patience,
            self.exchange(node, call.fill(&bind_params(system), false)),
        );
        let answer = match asked.await {
            Ok(Ok(answer)) => answer,
            // Keep the error if the node is listening but rejects the client.
            Ok(Err(lost)) => return Err(Some(lost.error).filter(|error| !error.contains(REFUSED))),
            Err(_) => return Err(Some(format!("no response within {:?}", self.patience))),
        };
        if ready.is_met(&answer, &bind_params(system)) {
            return Ok(());
        }
        Err(Some(format!("it returned {answer}")))
    }

    /// Sends the setup request for a cluster of `nodes` nodes.
    ///
    /// # Errors
    /// The error that the system returned.
    pub async fn set_up(
        &self,
        system: &System,
        setup: &Operation,
        node: SocketAddr,
        nodes: usize,
    ) -> Result<(), String> {
        if let Some(session) = &self.program {
            return session.probe(node, "setup", nodes.into()).await.map(drop);
        }
        let bindings = bind_params(system).text("nodes", nodes.to_string());
        let semantics = Semantics {
            reads_only: false,
            named: false,
        };
        match self.perform(system, node, setup, semantics, bindings).await {
            Outcome::Ok { .. } => Ok(()),
            Outcome::Mismatch { .. } => Err("mismatch".to_owned()),
            Outcome::Fail { error } | Outcome::Info { error } => Err(error),
        }
    }

    /// Asks a node for its position in the log and its state there, as JSON or a string.
    pub(crate) async fn replica(
        &self,
        system: &System,
        request: &Operation,
        node: SocketAddr,
    ) -> Result<(u64, String), String> {
        let (applied, state) = if let Some(session) = &self.program {
            let mut response = session.probe(node, "replica", Json::Null).await?;
            (
                response.get("rev").and_then(Json::as_u64),
                response.remove("value"),
            )
        } else {
            let semantics = Semantics {
                reads_only: true,
                named: false,
            };
            match self
                .perform(system, node, request, semantics, bind_params(system))
                .await
            {
                Outcome::Ok { value, rev } => (
                    rev.and_then(|rev| rev.try_into().ok()),
                    value.map(|value| value.to_json()),
                ),
                Outcome::Mismatch { .. } => return Err("mismatch".to_owned()),
                Outcome::Fail { error } | Outcome::Info { error } => return Err(error),
            }
        };
        let (applied, state) = applied
            .zip(state)
            .ok_or("the response has no `rev` or no `value`")?;
        Ok((
            applied,
            state.as_str().map_or_else(|| state.to_string(), str::to_owned),
        ))
    }

    /// Asks `member` for the leader and term. `None` if it gives no recognizable response.
    pub(crate) async fn standing(
        &self,
        system: &System,
        probe: &LeaderProbe,
        member: &Member,
    ) -> Option<Standing> {
        if let Some(session) = self.program.as_ref().filter(|session| session.knows_leader) {
            return session.standing(member.client).await;
        }
        let mut defaults = Bindings::new().text("port", member.client.port().to_string());
        if let Some(Ok(index @ 1..)) = member.id.as_str().strip_prefix('n').map(str::parse::<usize>) {
            defaults = (defaults.text("index", index.to_string())).text("index0", (index - 1).to_string());
        }
        // An entry of the system file's `params` overrides a built-in placeholder of the same name, so that a file that
        // defines that name itself keeps its own value.
        let asked = (system
            .params
            .iter()
            .fold(defaults, |bound, (name, text)| bound.text(name, text)))
        .text("node", member.id.as_str())
        .text("address", self.address_of(member));
        let call = probe.call.fill(&asked, false);
        let answer = self.exchange_by(Instant::now() + self.patience, member.client, call);
        let answer = answer.await.ok()?;
        let ruled = response::classify(
            "[leader]",
            &probe.rules,
            &answer,
            crate::system::Encoding::String,
            &asked,
        );
        let leader = match ruled {
            Some(Ruling::Done(Outcome::Ok { value: None, .. })) => Leader::Itself,
            Some(Ruling::Done(Outcome::Ok {
                value: Some(Value::Str(name)),
                ..
            })) => Leader::Named(name.to_string()),
            _ => Leader::Another,
        };
        let term = probe
            .term
            .as_ref()
            .and_then(|pointer| answer.number_at(&pointer.fill(&asked)));
        Some(Standing {
            leader,
            term,
            response: answer.text,
        })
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
        if let Some(grpc) = self.grpc.as_ref().filter(|_| call.is_rpc()) {
            return grpc.exchange(node, call).await;
        }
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

/// The properties of an operation that affect how it is sent and classified.
#[derive(Debug, Clone, Copy)]
struct Semantics {
    /// Whether it is read-only, so that a lost response is a definite failure.
    reads_only: bool,
    /// Whether it has a request id that all its attempts share.
    named: bool,
}

/// A node's view of the leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Standing {
    /// The leader, according to this node.
    pub(crate) leader: Leader,
    /// The node's term or epoch, if it reports one.
    pub(crate) term: Option<u64>,
    /// The body of its response.
    pub(crate) response: String,
}

/// The leader, according to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Leader {
    /// The node that was queried.
    Itself,
    /// The node of this name.
    Named(String),
    /// Some other node, which the response does not name.
    Another,
}

/// The place of a step in its system file.
fn section(system: &System, step: &Step) -> String {
    let place = system.operation.iter().find_map(|(name, operation)| {
        let index = operation.steps.iter().position(|it| std::ptr::eq(it, step))?;
        Some(match operation.steps.len() {
            1 => format!("[operation.{name}]"),
            _ => format!("step {} of [operation.{name}]", index + 1),
        })
    });
    place.unwrap_or_else(|| "the request".to_owned())
}

/// The operation's own copy of a capture name, which outlives the response.
fn name_in<'a>(operation: &'a Operation, name: &str) -> &'a str {
    operation
        .steps
        .iter()
        .flat_map(|step| &step.rules)
        .flat_map(|rule| rule.capture.keys())
        .find(|known| *known == name)
        .map_or("", String::as_str)
}

fn bind_params(system: &System) -> Bindings<'_> {
    system
        .params
        .iter()
        .fold(Bindings::new(), |bindings, (name, text)| {
            bindings.text(name, text)
        })
}

fn bind<'a>(system: &'a System, operation: &Operation, invocation: &'a Invocation) -> Bindings<'a> {
    let encoding = system.values.encode;
    // `{request}` is the id by which the store recognises a retry. A header that uses it is needed only for operations
    // that are repeated, but anywhere else it is sent with every operation. In that case each operation needs a unique
    // id, or the store would treat it as a retry of an earlier one.
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    let name = match &invocation.repeat {
        Some(repeat) => repeat.name.clone(),
        None if operation.can_repeat() || !operation.names("request") => String::new(),
        None => format!("{}-{}", invocation.key, NEXT_ID.fetch_add(1, Ordering::Relaxed)),
    };
    let bindings = bind_params(system)
        .text("key", invocation.key.as_str())
        .text("request", name);
    match &invocation.value {
        Value::List(pair) if invocation.f == "cas" && pair.len() == 2 => bindings
            .value("old", &pair[0], encoding)
            .value("new", &pair[1], encoding)
            .value("value", &pair[1], encoding),
        Value::Map(asked) if invocation.f == "watch" => bind_watch(bindings, asked),
        Value::Map(range) if invocation.f == "scan" => range
            .iter()
            .fold(bindings.json(VERBATIM, Json::Null), |bound, (name, value)| {
                bound.json(name.as_str().unwrap_or_default(), value.to_json())
            }),
        value if invocation.f == "txn" => {
            let asked = value.to_json();
            let (compare, then) = match &operation.parts {
                Some(parts) => parts.write(&asked),
                None => (asked["compare"].clone(), asked["then"].clone()),
            };
            let bindings = bindings.json("compare", compare).json("then", then);
            bindings.json("value", asked)
        }
        value => bindings.value("value", value, encoding),
    }
}

/// Binds the placeholders of a watch, which asks for the changes to the keys that begin with `prefix`, after revision
/// `from` and up to `to`.
fn bind_watch<'a>(bindings: Bindings<'a>, asked: &'a [(Value, Value)]) -> Bindings<'a> {
    asked.iter().fold(bindings, |bindings, (name, asked)| {
        match (name.as_str().unwrap_or_default(), asked) {
            ("from", Value::Int(from)) => bindings
                .json("from", Json::from(*from))
                .json("next", Json::from(from + 1)),
            ("to", Value::Int(to)) => bindings.json("to", Json::from(*to)),
            ("stream", Value::Int(number)) => bindings.json(STREAM, Json::from(*number)),
            ("prefix", Value::Str(prefix)) => {
                // `after` is the first string after all keys with the prefix. Incrementing the last character always
                // works, because workload keys are ASCII.
                let mut after = prefix.to_string();
                let last = after.pop().and_then(|last| char::from_u32(u32::from(last) + 1));
                after.extend(last);
                bindings.text("prefix", prefix.to_string()).text("after", after)
            }
            _ => bindings,
        }
    })
}

/// The outcome of an operation that got no complete response.
fn lost_outcome(may_have_happened: bool, error: String) -> Outcome {
    if may_have_happened {
        Outcome::Info { error }
    } else {
        Outcome::Fail { error }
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

    #[test]
    fn request_id_in_a_path_differs_for_each_operation() {
        let text = r#"
            name = "ids"
            ready.path = "/"
            node = { command = ["true"], port = 8000 }
            operation.get = { path = "/{key}", rules = [{ outcome = "ok", status = "200", value = "" }] }
            operation.set = { path = "/{key}/{value}/{request}", rules = [{ outcome = "ok", status = "200" }] }
        "#;
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("written");
        let system = System::open(file.path()).expect("a system");
        let (set, invocation) = (
            &system.operation["set"],
            Invocation::new("set", "k", Value::Int(1)),
        );
        let call = || {
            format!(
                "{:?}",
                set.steps[0].call.fill(&bind(&system, set, &invocation), false)
            )
        };
        assert_ne!(call(), call());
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
