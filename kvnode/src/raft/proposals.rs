//! Batches proposals on their way into the log.
//!
//! Each round of replication costs every node a wakeup, a frame and a sync, whatever it carries. openraft
//! sends each command as it arrives, so with many clients each round would carry only a few. Here, commands
//! that arrive while a group is in flight wait, and are submitted together when it completes.
//!
//! Closed-loop clients would then split into two alternating halves, and each round would carry half of what
//! it could. So the next group waits briefly for the clients that were just answered: up to `TURNS` scheduler
//! yields (some tens of microseconds), and not at all for a single client. With 16 connections on two cores,
//! this gives about a third more sets per second than two concurrent groups without the wait, at lower
//! latency and CPU cost.
//!
//! Invariants:
//! - a command is submitted to Raft at most once, and in arrival order;
//! - a command whose client has left before then is never submitted;
//! - a group without a response delays the next by at most `MAX_DELAY`.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use openraft::errors::{ClientWriteError, Fatal};
use openraft::raft::WriteOption;
use openraft::raft::WriteResponse;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::env::clock;
use crate::raft::{Raft, TypeConfig};
use crate::state::command::Command;

/// The number of groups in flight at once. A second concurrent group would be small: it would leave before the first
/// group's clients send again, and before later commands arrive.
const DEPTH: usize = 1;
/// How many times to yield to other tasks and sockets while waiting for the clients that were just answered. After
/// that, the next group is submitted without them.
const TURNS: usize = 16;
/// How long a group without a response, as on a cut-off leader, may delay the next.
const MAX_DELAY: Duration = Duration::from_millis(20);

/// The result of a proposal.
pub(crate) type Answer = Result<WriteResponse<TypeConfig>, Refused>;

/// Why a command was not applied, or not to this node's knowledge.
#[derive(Debug)]
pub(crate) enum Refused {
    /// Raft returned an error.
    Write(ClientWriteError<TypeConfig>),
    /// Consensus has stopped on this node.
    Stopped(Fatal<TypeConfig>),
}

/// Submits commands to Raft in batches.
pub(crate) struct Proposals {
    raft: Raft,
    gate: Arc<Mutex<Gate>>,
}

#[derive(Default)]
struct Gate {
    waiting: VecDeque<Proposal>,
    under_way: usize,
}

struct Proposal {
    command: Command,
    waiter: Waiter,
}

/// A proposal's response channel, and the memory permit that it holds until the response.
struct Waiter {
    answer: oneshot::Sender<Answer>,
    _room: OwnedSemaphorePermit,
}

impl Proposals {
    /// Creates a batcher for this Raft instance.
    pub(crate) fn new(raft: Raft) -> Proposals {
        Proposals {
            raft,
            gate: Arc::default(),
        }
    }

    /// Proposes a command and waits until it is applied. If the future is dropped before submission, the
    /// command is never submitted. After submission, `room` is held until Raft responds.
    ///
    /// # Errors
    /// [`Refused`] says whether the command may still be applied.
    pub(crate) async fn propose(&self, command: Command, room: OwnedSemaphorePermit) -> Answer {
        let (answer, answered) = oneshot::channel();
        let group = {
            let mut gate = self.gate.lock();
            let waiter = Waiter { answer, _room: room };
            gate.waiting.push_back(Proposal { command, waiter });
            gate.begin()
        };
        if let Some(group) = group {
            tokio::spawn(drive(self.raft.clone(), self.gate.clone(), group));
        }
        answered.await.unwrap_or(Err(Refused::Stopped(Fatal::Stopped)))
    }
}

impl Gate {
    /// Takes the next group, if there is one and it may start now.
    fn begin(&mut self) -> Option<Vec<Proposal>> {
        if self.under_way >= DEPTH {
            return None;
        }
        let group: Vec<_> = self
            .waiting
            .drain(..)
            .filter(|proposal| !proposal.waiter.answer.is_closed())
            .collect();
        (!group.is_empty()).then(|| {
            self.under_way += 1;
            group
        })
    }

    /// Marks a group as complete, and takes the next.
    fn end(&mut self) -> Option<Vec<Proposal>> {
        self.under_way -= 1;
        self.begin()
    }
}

/// Gives the `answered` clients a moment to send their next commands, so that these join the ones already
/// waiting.
async fn let_them_return(gate: &Mutex<Gate>, answered: usize) {
    let all = gate.lock().waiting.len() + answered;
    if all < 2 {
        return;
    }
    for _ in 0..TURNS {
        if gate.lock().waiting.len() >= all {
            return;
        }
        tokio::task::yield_now().await;
    }
}

type Driving = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Submits groups until none is waiting.
fn drive(raft: Raft, gate: Arc<Mutex<Gate>>, mut group: Vec<Proposal>) -> Driving {
    Box::pin(async move {
        loop {
            let size = group.len();
            let (commands, waiters): (Vec<_>, VecDeque<_>) = group
                .into_iter()
                .map(|proposal| (proposal.command, proposal.waiter))
                .unzip();
            let written = hand_over(&raft, commands, waiters);
            tokio::pin!(written);
            tokio::select! {
                biased;
                () = &mut written => {
                    let_them_return(&gate, size).await;
                    let next = gate.lock().end();
                    match next {
                        Some(next) => group = next,
                        None => return,
                    }
                }
                () = clock::sleep(MAX_DELAY) => {
                    let next = gate.lock().end();
                    if let Some(next) = next {
                        tokio::spawn(drive(raft.clone(), gate.clone(), next));
                    }
                    return written.await;
                }
            }
        }
    })
}

/// Submits commands to Raft, and delivers each result to its waiter.
async fn hand_over(raft: &Raft, commands: Vec<Command>, mut waiters: VecDeque<Waiter>) {
    let mut stopped = match raft.client_write_many(commands, WriteOption::default()).await {
        Ok(mut written) => loop {
            match written.next().await {
                Some(Ok(result)) => {
                    let Some(waiter) = waiters.pop_front() else { return };
                    let _ = waiter.answer.send(result.map_err(Refused::Write));
                }
                Some(Err(fatal)) => break Some(fatal),
                None => break None,
            }
        },
        Err(fatal) => Some(fatal),
    };
    for waiter in waiters {
        let fatal = stopped.take().unwrap_or(Fatal::Stopped);
        let _ = waiter.answer.send(Err(Refused::Stopped(fatal)));
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Semaphore;

    use super::*;
    use crate::state::command::Operation;

    fn queue(gate: &mut Gate) -> oneshot::Receiver<Answer> {
        let (answer, answered) = oneshot::channel();
        let command = Command::new(Operation::Tick);
        let room = Arc::new(Semaphore::new(1)).try_acquire_owned().expect("a place");
        let waiter = Waiter { answer, _room: room };
        gate.waiting.push_back(Proposal { command, waiter });
        answered
    }

    /// The first commands start at once; those that arrive while [`DEPTH`] groups are in flight form one
    /// group.
    #[test]
    fn what_waits_goes_together() {
        let mut gate = Gate::default();
        let mut clients = Vec::new();
        for _ in 0..DEPTH {
            clients.push(queue(&mut gate));
            assert_eq!(gate.begin().map(|group| group.len()), Some(1));
        }
        for _ in 0..5 {
            clients.push(queue(&mut gate));
            assert!(gate.begin().is_none(), "{DEPTH} groups are under way");
        }
        assert_eq!(gate.end().map(|group| group.len()), Some(5));
        for left in (0..DEPTH).rev() {
            assert!(gate.end().is_none(), "nothing waits");
            assert_eq!(gate.under_way, left);
        }
        clients.push(queue(&mut gate));
        assert_eq!(
            gate.begin().map(|group| group.len()),
            Some(1),
            "a quiet gate is open"
        );
    }

    /// The next group waits for clients that send again at once, but not for others.
    #[tokio::test]
    async fn who_was_answered_may_come_along() {
        let gate = Arc::new(Mutex::new(Gate::default()));
        let mut clients = vec![queue(&mut gate.lock())];
        let returning = tokio::spawn({
            let gate = gate.clone();
            async move {
                tokio::task::yield_now().await;
                (0..3).map(|_| queue(&mut gate.lock())).collect::<Vec<_>>()
            }
        });
        let_them_return(&gate, 3).await;
        assert_eq!(gate.lock().waiting.len(), 4);
        clients.extend(returning.await.expect("it does not panic"));
        let_them_return(&gate, 3).await;
        let group = gate.lock().begin().expect("they go");
        assert_eq!(
            group.len(),
            clients.len(),
            "nobody came, and they go nevertheless"
        );
    }

    /// A command whose client left before submission never reaches the log.
    #[test]
    fn a_command_without_a_client_is_never_handed_over() {
        let mut gate = Gate {
            under_way: DEPTH,
            ..Gate::default()
        };
        let (gone, stays) = (queue(&mut gate), queue(&mut gate));
        assert!(gate.begin().is_none());
        drop(gone);
        let group = gate.end().expect("one is left");
        assert_eq!(group.len(), 1);
        assert!(!group[0].waiter.answer.is_closed());
        drop((stays, group));
    }
}
