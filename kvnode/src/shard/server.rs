//! Serves the calls that arrive on a connection from another group.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

use super::{group, survey};
use crate::env::clock::{self, Instant};
use crate::node::error::RouteError;
use crate::node::groups::{ANY_GROUP, Call, Extension, GroupReply, Response};
use crate::node::service::Service;
use crate::rpc::frame;

/// Responses that may wait for the writer.
const QUEUE: usize = 1024;
/// Most responses written at once.
const BATCH: usize = 64;
/// Longest time that a call may ask for.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs until the connection ends. The handshake is already done.
pub(crate) async fn serve<S: Service>(
    service: Arc<S>,
    stream: impl AsyncRead + AsyncWrite,
) -> io::Result<()> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let (responses, mut pending) = mpsc::channel(QUEUE);
    let read = async {
        while let Some((number, call)) = frame::read::<(u64, Call)>(&mut reader).await? {
            let (service, responses) = (service.clone(), responses.clone());
            // Count the call as in flight until its response is written, so that a stopping node waits for it.
            let working = service.node().work.begin();
            tokio::spawn(async move {
                let response = respond(&service, call).await;
                let _ = responses.send((number, response, working)).await;
            });
        }
        Ok(())
    };
    let write = async {
        let mut batch = Vec::new();
        while pending.recv_many(&mut batch, BATCH).await > 0 {
            let mut bytes = Vec::new();
            for (number, response, _) in &batch {
                frame::encode(&(number, response), &mut bytes);
            }
            writer.write_all(&bytes).await?;
            writer.flush().await?;
            batch.clear();
        }
        Ok(())
    };
    tokio::select! {
        ended = read => ended,
        ended = write => ended,
    }
}

async fn respond<S: Service>(service: &Arc<S>, call: Call) -> Response {
    let node = service.node();
    let result = execute(service, &call, clock::now() + call.timeout.min(MAX_TIMEOUT)).await;
    let report = match call.extension {
        Some(Extension::Survey(table)) => Some(survey::report(node, table)),
        Some(Extension::Plain) | None => None,
    };
    let leader = node.leader();
    Response {
        leader,
        result,
        report,
    }
}

async fn execute<S: Service>(
    service: &Arc<S>,
    call: &Call,
    deadline: Instant,
) -> Result<GroupReply, RouteError> {
    let node = service.node();
    if node.work.is_ending() {
        return Err(RouteError::Unreachable(format!("{} is stopping", node.id())));
    }
    // `ANY_GROUP` skips these checks. It is used to add or replace a group, whose nodes have no group id yet and may be
    // fenced.
    if call.group != ANY_GROUP {
        survey::examine(node, call, deadline).await;
        if node.shard().is_none_or(|shard| shard.group != call.group) {
            node.check_fence()?;
            return Err(RouteError::Unreachable(format!(
                "{} is not in this group",
                node.id()
            )));
        }
        group::admit(node, &call.request, deadline).await?;
    }
    group::serve(service, &call.request, deadline).await
}
