//! Batches proposals on their way into the log.
//!
//! Every round of replication costs each node a wakeup, a frame and a sync whatever it
//! carries. openraft sends each command off as it comes, so with many clients a round
//! would carry few. Here a command that finds a group under way waits, and all that
//! wait go together when it is done.
//!
//! Clients that wait for their answers would then fall into two halves: while one half
//! is on the disks the other asks, and every round carries half of what it could. So the
//! next group waits a moment for those who were just answered: `TURNS` looks at the
//! sockets, some tens of microseconds, and not at all for a single client. Sixteen
//! connections on two cores, beside two groups at once without that moment: faster in
//! each of six pairs; where nothing else ran 12.2k to 16.2k sets a second (median of
//! three), median 1.23 to 0.86 ms, processor time 104 to 74 us a set.
//!
//! Invariants:
//! - a command is handed to consensus at most once, and in the order in which it came;
//! - a command whose client has gone before that is never handed over;
//! - a group that is not answered keeps the next waiting for `PATIENCE` at most.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use openraft::errors::{ClientWriteError, Fatal};
use openraft::raft::WriteResponse;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::env::clock;
use crate::raft::{Raft, TypeConfig};
use crate::state::command::Command;

/// Groups under way at once. A second would have company neither from those whom the
/// first answers nor from those who come after it.
const DEPTH: usize = 1;
/// How often the worker's other tasks, and its sockets, have their turn before a group
/// goes without those who were just answered.
const TURNS: usize = 16;
/// How long a group without an answer, such as that of a leader cut off, holds up others.
const PATIENCE: Duration = Duration::from_millis(20);

/// What became of a command.
pub type Answer = Result<WriteResponse<TypeConfig>, Refused>;

/// Why a command was not applied, or not to this node's knowledge.
#[derive(Debug)]
pub enum Refused {
    /// Consensus says.
    Write(ClientWriteError<TypeConfig>),
    /// Consensus has stopped on this node.
    Stopped(Fatal<TypeConfig>),
}

/// The way into the log.
pub struct Proposals {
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

/// Who waits for an answer, and the room that the command takes until there is one.
struct Waiter {
    answer: oneshot::Sender<Answer>,
    _room: OwnedSemaphorePermit,
}

impl Proposals {
    /// The way into this log.
    pub fn new(raft: Raft) -> Proposals {
        Proposals {
            raft,
            gate: Arc::default(),
        }
    }

    /// Has a command applied. Dropped before it was handed to consensus, it never is; afterwards `room` is held until
    /// consensus has answered.
    ///
    /// # Errors
    /// [`Refused`] says whether it may be applied yet.
    pub async fn propose(&self, command: Command, room: OwnedSemaphorePermit) -> Answer {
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
    /// The next group, if it may go now and there is one.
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

    /// A group is done with, so the next may go.
    fn end(&mut self) -> Option<Vec<Proposal>> {
        self.under_way -= 1;
        self.begin()
    }
}

/// Gives so many clients, who were just answered, a moment to ask again, so that they
/// and those who wait already go together.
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

/// Sees groups through until none waits.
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
                () = clock::sleep(PATIENCE) => {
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

/// Hands commands to consensus and their answers to those who wait.
async fn hand_over(raft: &Raft, commands: Vec<Command>, mut waiters: VecDeque<Waiter>) {
    let mut stopped = match raft.client_write_many(commands).await {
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

    /// The first go at once; what comes while [`DEPTH`] groups are under way goes together.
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

    /// Those who ask again at once are waited for, and those who do not are not.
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

    /// Whoever has gone before consensus was told of his command is not in the log later.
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
