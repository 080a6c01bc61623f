//! The gRPC transport, which sends its calls through processes of `ordeal-drivers grpc`.
//!
//! A process has one connection to one node and carries one call at a time. It is killed if its call is abandoned.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::bail;
use ordeal_model::stream::{Change, Stream};
use ordeal_model::{Answer, Bindings, Call, DriverKind, Encoding, Rpc, System, Tls};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::{timeout, timeout_at};

use super::http::WatchResult;
use super::open_streams::{OpenStreams, Watch};
use super::pool::Pool;
use super::{Lost, bind_params};

/// How long the comparison of one request with the schema may take.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Carries gRPC calls.
#[derive(Debug)]
pub(crate) struct Grpc {
    program: PathBuf,
    /// The first line for a process, without the address.
    setup: Json,
    tls: Tls,
    idle: Pool<Process>,
    open: OpenStreams<Process>,
    /// Whether the system file's requests were found to fit the schema.
    checked: AtomicBool,
}

/// A line from the driver; see `workloads/drivers/src/grpc/mod.rs`.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Reply {
    Message { message: Json },
    Status { code: usize, message: String },
    Lost { sent: bool, error: String },
    Invalid { error: String },
}

impl Reply {
    /// The result of a call that ends with this line. `last` is its last message.
    fn answer(self, last: Json) -> Result<Answer, Lost> {
        match self {
            Self::Status { code: 0, .. } => Ok(Answer::told(last)),
            Self::Status { code, message } => Ok(Answer::of_grpc_status(code, &message)),
            Self::Lost { sent, error } => Err(Lost { sent, error }),
            Self::Invalid { error } => Err(Lost::unsent(error)),
            Self::Message { .. } => Err(Lost::underway("more than one response")),
        }
    }
}

struct Process {
    _child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    /// The id of the latest call.
    id: u64,
}

impl Process {
    async fn write(&mut self, line: impl std::fmt::Display) -> Result<(), Lost> {
        let written = self.input.write_all(format!("{line}\n").as_bytes()).await;
        written.map_err(|error| Lost::unsent(format!("ordeal-drivers has exited: {error}")))
    }

    /// The next line about the latest call. Dropping the future loses nothing.
    async fn read(&mut self) -> Result<Reply, Lost> {
        loop {
            let line = self.output.next_line().await.map_err(Lost::underway)?;
            let line = line.ok_or_else(|| Lost::underway("ordeal-drivers has exited"))?;
            let json: Json = serde_json::from_str(&line).map_err(Lost::underway)?;
            // A stream that was cancelled may have left lines behind.
            if json["id"] == self.id {
                return Reply::deserialize(json).map_err(Lost::underway);
            }
        }
    }
}

impl Grpc {
    /// The transport of `system`. `program` is `ordeal-drivers`.
    pub(crate) fn new(program: PathBuf, system: &System) -> anyhow::Result<Self> {
        let protos = system.grpc.clone().unwrap_or_default();
        let identity = system.login.identity.as_ref();
        let mut setup = protos.to_json(system);
        setup["tls"] = (system.driver == DriverKind::Grpcs).into();
        setup["identity"] = serde_json::to_value(identity.map(|files| (&files.certificate, &files.key)))?;
        setup["reflection_metadata"] = json!(system.constant_metadata(&bind_params(system)));
        setup["trust"] = serde_json::to_value(system.tls.trust())?;
        Ok(Self::with_setup(program, setup, &system.tls))
    }

    /// A copy that has its own processes.
    pub(super) fn afresh(&self, tls: &Tls) -> Self {
        Self::with_setup(self.program.clone(), self.setup.clone(), tls)
    }

    fn with_setup(program: PathBuf, setup: Json, tls: &Tls) -> Self {
        Self {
            program,
            setup,
            tls: tls.clone(),
            idle: Pool::default(),
            open: OpenStreams::default(),
            checked: AtomicBool::new(false),
        }
    }

    async fn spawn(&self, node: SocketAddr) -> Result<Process, Lost> {
        let mut command = Command::new(&self.program);
        let command = command.arg("grpc").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = (command.kill_on_drop(true).spawn())
            .map_err(|error| Lost::unsent(format!("cannot start {}: {error}", self.program.display())))?;
        let mut process = Process {
            input: child.stdin.take().expect("it is piped"),
            output: BufReader::new(child.stdout.take().expect("it is piped")).lines(),
            _child: child,
            id: 0,
        };
        let mut setup = self.setup.clone();
        setup["address"] = node.to_string().into();
        setup["server_name"] = self.tls.names.of(node).into();
        process.write(setup).await?;
        Ok(process)
    }

    /// Gives a call to a process, and returns that process.
    async fn start(&self, node: SocketAddr, call: Rpc, stream: bool, check: bool) -> Result<Process, Lost> {
        let mut process = match self.idle.take(node) {
            Some(process) => process,
            None => self.spawn(node).await?,
        };
        process.id += 1;
        let request = json!({
            "id": process.id, "method": call.name, "metadata": call.metadata, "message": call.message, "stream": stream, "check": check,
        });
        process.write(request).await?;
        Ok(process)
    }

    /// Checks the methods and fields that the file of `system` uses against the schema. The check is skipped if it has
    /// passed before, or if it needs reflection from a node that is not up yet.
    ///
    /// # Errors
    /// If the system file disagrees with the schema. The message names the section of the first mistake.
    pub(super) async fn check(
        &self,
        system: &System,
        params: &Bindings<'_>,
        node: SocketAddr,
    ) -> anyhow::Result<()> {
        if self.checked.load(Ordering::Relaxed) {
            return Ok(());
        }
        for request in system
            .rpcs()
            .filter(|request| !request.section.starts_with("variant."))
        {
            let Call::Rpc(call) = request.call.fill(params, false) else {
                continue;
            };
            let exchange = async {
                let mut process = self.start(node, call, request.stream.is_some(), true).await?;
                let reply = process.read().await?;
                self.idle.give(node, process);
                Ok(reply)
            };
            match timeout(CHECK_TIMEOUT, exchange).await {
                Ok(Ok(Reply::Status { .. })) => {}
                Ok(Ok(Reply::Invalid { error }) | Err(Lost { error, .. })) => {
                    bail!("system {}: [{}]: {error}", system.name, request.section);
                }
                Ok(Ok(_)) | Err(_) => return Ok(()),
            }
        }
        self.checked.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Reads a stream of changes for as long as `watch` asks, or until it ends.
    ///
    /// # Errors
    /// When it broke before any change, or holds something that is not a change.
    pub(super) async fn follow(
        &self,
        watch: &Watch,
        call: Rpc,
        stream: &Stream,
        encoding: Encoding,
    ) -> Result<WatchResult, Lost> {
        let node = watch.node;
        let (mut process, mut responded) = match self.open.take(watch) {
            Some(process) => (process, true),
            None => (self.start(node, call, true, false).await?, false),
        };
        let mut changes: Vec<Change> = Vec::new();
        while watch.wants_more(&changes) {
            match timeout_at(watch.until, process.read()).await {
                Ok(Ok(Reply::Message { message })) => {
                    let mut line = format!("{message}\n").into_bytes();
                    changes.extend(stream.take(&mut line, encoding, |_| {}).map_err(Lost::underway)?);
                    responded = true;
                }
                Ok(Ok(Reply::Status { code: 0, .. })) => break,
                Ok(end) if changes.is_empty() => {
                    let end = end?;
                    self.idle.give(node, process);
                    return end.answer(Json::Null).map(WatchResult::Other);
                }
                // The node may be dead, so report a timeout: an empty result would claim that nothing has changed.
                Err(_) if !responded => return Err(Lost::underway("timeout")),
                Err(_) if watch.stream.is_some() => {
                    self.open.keep(watch, &changes, process);
                    return Ok(WatchResult::Changes(changes));
                }
                Ok(_) | Err(_) => break,
            }
        }
        // An empty line cancels the call.
        if process.write("").await.is_ok() {
            self.idle.give(node, process);
        }
        Ok(WatchResult::Changes(changes))
    }

    pub(super) async fn exchange(&self, node: SocketAddr, call: Rpc) -> Result<Answer, Lost> {
        let mut process = self.start(node, call, false, false).await?;
        let (response, end) = match process.read().await? {
            Reply::Message { message } => (message, process.read().await?),
            end => (Json::Null, end),
        };
        self.idle.give(node, process);
        end.answer(response)
    }
}
