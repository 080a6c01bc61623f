//! The simulated network between Maelstrom nodes.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;

use nemesis::fault::link::Distribution;
use nemesis::{LinkMatrix, NodeId};
use parking_lot::Mutex;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::keys::IntegerKeys;

/// One message.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Message {
    /// The sender.
    pub(crate) src: String,
    /// The recipient.
    pub(crate) dest: String,
    /// The payload.
    pub body: Json,
}

impl Message {
    /// The message as a line of JSON.
    pub fn line(&self) -> String {
        serde_json::to_string(self).expect("a message is plain data")
    }
}

/// How long a reordered message is delayed, so that others overtake it.
const HELD_BACK: Duration = Duration::from_millis(20);

/// Maelstrom's error code `node-not-found`, which is a definite failure.
const NODE_NOT_FOUND: u64 = 1;

/// Carries messages between nodes, and between nodes and clients.
#[derive(Debug)]
pub struct Network {
    nodes: Vec<NodeId>,
    runtime: Handle,
    /// The standard input of each running node.
    inputs: Mutex<Vec<Option<Sender<String>>>>,
    /// Which nodes have answered their init.
    ready: Mutex<Vec<bool>>,
    links: Mutex<Links>,
    /// The clients that are waiting for a reply, by message id.
    waiting: Mutex<HashMap<u64, oneshot::Sender<Json>>>,
    /// The unknown recipients that nodes have sent messages to.
    missed: Mutex<BTreeSet<String>>,
    next_id: AtomicU64,
    /// Maps keys to integers; `None` if the nodes accept keys by name.
    keys: Option<Mutex<IntegerKeys>>,
}

#[derive(Debug)]
struct Links {
    matrix: LinkMatrix,
    /// Decides message loss, delay and duplication.
    rng: ChaCha12Rng,
    /// The number of messages that each link has dropped, by (from, to).
    stopped: HashMap<(usize, usize), u64>,
}

/// What becomes of one message on its link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It is lost.
    Lost,
    /// It arrives after a delay, possibly twice.
    Arrives { after: Duration, twice: bool },
}

impl Network {
    pub fn new(
        nodes: &[NodeId],
        seed: u64,
        keys: Option<IntegerKeys>,
        runtime: Handle,
    ) -> std::sync::Arc<Self> {
        std::sync::Arc::new(Self {
            nodes: nodes.to_vec(),
            runtime,
            inputs: Mutex::new(nodes.iter().map(|_| None).collect()),
            ready: Mutex::new(vec![false; nodes.len()]),
            links: Mutex::new(Links {
                matrix: LinkMatrix::good(nodes),
                rng: ChaCha12Rng::seed_from_u64(seed),
                stopped: HashMap::new(),
            }),
            waiting: Mutex::new(HashMap::new()),
            missed: Mutex::default(),
            next_id: AtomicU64::new(1_000_000),
            keys: keys.map(Mutex::new),
        })
    }

    fn place(&self, name: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.as_str() == name)
    }

    /// Connects a started node, whose messages then go to `input`.
    pub(crate) fn plug_in(&self, node: &NodeId, input: Sender<String>) {
        if let Some(place) = self.place(node.as_str()) {
            self.ready.lock()[place] = false;
            self.inputs.lock()[place] = Some(input);
        }
    }

    /// Disconnects a node that has exited. Messages to it are dropped.
    pub(crate) fn unplug(&self, node: &NodeId) {
        if let Some(place) = self.place(node.as_str()) {
            self.inputs.lock()[place] = None;
            self.ready.lock()[place] = false;
        }
    }

    /// Sets the state of all links.
    pub(crate) fn lay(&self, matrix: &LinkMatrix) {
        self.links.lock().matrix = matrix.clone();
    }

    /// Routes a message that a node sent.
    pub fn heard(self: &std::sync::Arc<Self>, from: &NodeId, message: Message) {
        let Some(from) = self.place(from.as_str()) else {
            return;
        };
        if let Some(to) = self.place(&message.dest) {
            self.between(from, to, message);
            return;
        }
        if message.body["type"] == "init_ok" {
            self.ready.lock()[from] = true;
            return;
        }
        let asked = message.body["in_reply_to"].as_u64();
        let waiting = asked.and_then(|asked| self.waiting.lock().remove(&asked));
        if let Some(waiting) = waiting {
            // The client may have timed out.
            let _ = waiting.send(message.body);
        } else if asked.is_none() {
            self.unknown(from, &message);
        }
    }

    /// Replies with an error to a message for an unknown recipient, usually a Maelstrom service. Otherwise the node
    /// would wait forever.
    fn unknown(&self, from: usize, message: &Message) {
        let node = &self.nodes[from];
        if self.missed.lock().insert(message.dest.clone()) {
            tracing::warn!(
                "{node} sent a message to `{}`, which is not a node; Maelstrom's services are not available",
                message.dest
            );
        }
        let Some(asked) = message.body["msg_id"].as_u64() else {
            return;
        };
        let reply = Message {
            src: message.dest.clone(),
            dest: node.to_string(),
            body: json!({
                "type": "error",
                "in_reply_to": asked,
                "code": NODE_NOT_FOUND,
                "text": format!("no such node: {}", message.dest),
            }),
        };
        self.deliver(from, &reply);
    }

    /// Sends a message over the link between two nodes.
    fn between(self: &std::sync::Arc<Self>, from: usize, to: usize, message: Message) {
        let Fate::Arrives { after, twice } = self.fate(from, to) else {
            return;
        };
        for _ in 0..=usize::from(twice) {
            let (this, message) = (self.clone(), message.clone());
            if after.is_zero() {
                this.deliver(to, &message);
            } else {
                self.runtime.spawn(async move {
                    tokio::time::sleep(after).await;
                    this.deliver(to, &message);
                });
            }
        }
    }

    /// Decides the fate of the next message on a link.
    pub fn fate(&self, from: usize, to: usize) -> Fate {
        let mut links = self.links.lock();
        let links = &mut *links;
        let link = *links.matrix.at(from, to);
        if from == to {
            return Fate::Arrives {
                after: Duration::ZERO,
                twice: false,
            };
        }
        let chance = |rng: &mut ChaCha12Rng, share: f64| share > 0.0 && rng.random_bool(share);
        if link.cut || chance(&mut links.rng, link.loss.get()) || chance(&mut links.rng, link.corrupt.get()) {
            *links.stopped.entry((from, to)).or_default() += 1;
            return Fate::Lost;
        }
        let after = link.delay.map_or(Duration::ZERO, |delay| {
            let jitter = delay.jitter.0.as_secs_f64();
            let off = match delay.distribution {
                // The sum of twelve uniform samples approximates a normal distribution.
                Distribution::Normal => (0..12).map(|_| links.rng.random::<f64>()).sum::<f64>() - 6.0,
                _ => links.rng.random_range(-1.0..1.0),
            };
            Duration::from_secs_f64((delay.mean.0.as_secs_f64() + off * jitter).max(0.0))
        });
        // A short delay lets later messages overtake this one.
        let held_back = chance(&mut links.rng, link.reorder.get());
        let after = after + if held_back { HELD_BACK } else { Duration::ZERO };
        Fate::Arrives {
            after,
            twice: chance(&mut links.rng, link.duplicate.get()),
        }
    }

    /// How many messages this link has dropped.
    pub fn stopped(&self, from: usize, to: usize) -> u64 {
        self.links.lock().stopped.get(&(from, to)).copied().unwrap_or(0)
    }

    fn deliver(&self, to: usize, message: &Message) -> bool {
        let input = self.inputs.lock()[to].clone();
        input.is_some_and(|input| input.send(message.line()).is_ok())
    }

    /// Whether the node at this address has answered its init.
    pub fn is_ready(&self, node: SocketAddr) -> bool {
        let place = usize::from(node.port()) - 1;
        self.ready.lock()[place]
    }

    /// Sends a client's request to the node at this address and waits for the reply.
    ///
    /// # Errors
    /// `true` if the node may have received the request.
    pub async fn ask(&self, node: SocketAddr, mut body: Json) -> Result<Json, bool> {
        let to = usize::from(node.port()) - 1;
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        body["msg_id"] = id.into();
        if let (Some(keys), Some(key)) = (&self.keys, body["key"].as_str()) {
            body["key"] = keys.lock().number(key).into();
        }
        let (reply, replied) = oneshot::channel();
        self.waiting.lock().insert(id, reply);
        let guard = Forget { network: self, id };
        let message = Message {
            src: format!("c{id}"),
            dest: self.nodes[to].to_string(),
            body,
        };
        if !self.deliver(to, &message) {
            return Err(false);
        }
        let reply = replied.await.map_err(|_| true);
        drop(guard);
        reply
    }
}

/// Removes a client from `waiting` when dropped, for example after a timeout.
struct Forget<'a> {
    network: &'a Network,
    id: u64,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.network.waiting.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_to_an_unknown_service_gets_an_error() {
        let nodes = [NodeId::numbered(1), NodeId::numbered(2)];
        let network = Network::new(&nodes, 1, None, Handle::current());
        let (input, heard) = std::sync::mpsc::channel();
        network.plug_in(&nodes[0], input);
        let ask = |dest: &str, body: Json| {
            let message = Message {
                src: "n1".to_owned(),
                dest: dest.to_owned(),
                body,
            };
            network.heard(&nodes[0], message);
        };
        ask("lin-kv", json!({"type": "read", "key": 1, "msg_id": 7}));
        // A reply to a client that is no longer waiting is dropped silently.
        ask("c3", json!({"type": "read_ok", "in_reply_to": 9}));
        let replies: Vec<Message> = heard
            .try_iter()
            .map(|line| serde_json::from_str(&line).expect("a message"))
            .collect();
        let [reply] = &replies[..] else {
            panic!("{replies:?}")
        };
        assert_eq!((reply.src.as_str(), reply.dest.as_str()), ("lin-kv", "n1"));
        assert_eq!(
            (
                &reply.body["type"],
                &reply.body["code"],
                &reply.body["in_reply_to"]
            ),
            (&json!("error"), &json!(NODE_NOT_FOUND), &json!(7))
        );
    }
}
