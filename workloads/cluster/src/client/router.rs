//! Follows a key to its node in a sharded system.
//!
//! Each request goes to the client's own node first. So a node that still serves a key after another has taken it over
//! keeps getting requests for it, which a shared map of the keys would prevent.

use std::collections::HashMap;
use std::net::SocketAddr;

use ordeal_model::{Invocation, Outcome, is_elsewhere, is_reply};
use parking_lot::Mutex;

/// How often a node must switch between serving some keys and redirecting others to count as a shard. A single leader
/// switches only at a failover.
const SWITCHES: u32 = 6;

/// Learns from the responses whether a system is sharded, and then follows its redirects.
#[derive(Debug)]
pub struct Router {
    /// The names and client addresses of the nodes.
    nodes: Vec<(String, SocketAddr)>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    is_sharded: bool,
    /// By node and function, because a follower may serve reads and redirect writes.
    responses: HashMap<(usize, &'static str), Responses>,
    /// The node that last served each key.
    owners: HashMap<String, usize>,
}

/// The responses of a node since it last changed its answer for a key.
#[derive(Debug, Default)]
struct Responses {
    is_served: HashMap<String, bool>,
    last: Option<bool>,
    switches: u32,
}

impl Router {
    pub fn new(nodes: Vec<(String, SocketAddr)>) -> Self {
        Self {
            nodes,
            state: Mutex::default(),
        }
    }

    pub fn is_sharded(&self) -> bool {
        self.state.lock().is_sharded
    }

    pub(super) fn place_of(&self, address: SocketAddr) -> Option<usize> {
        self.nodes.iter().position(|(_, it)| *it == address)
    }

    /// Sends a request to `node`, and on to each other node at most once. Also returns the node that was tried last. A
    /// request is sent again only if it certainly had no effect.
    pub async fn follow<F: Future<Output = Outcome>>(
        &self,
        mut node: usize,
        request: &Invocation,
        send: impl Fn(SocketAddr) -> F,
    ) -> (Outcome, usize) {
        let (mut tried, mut is_guess) = (Vec::new(), false);
        loop {
            let outcome = send(self.nodes[node].1).await;
            self.observe(node, request, &outcome);
            tried.push(node);
            let next = match &outcome {
                // A dead node must not end the search for a key that another has.
                Outcome::Fail { error } if is_elsewhere(error) || is_guess && !is_reply(error) => {
                    let named = self.named_in(error).filter(|it| *it != node);
                    is_guess = named.is_none();
                    named.or_else(|| self.guess(&request.key, &tried))
                }
                _ => None,
            };
            match next.filter(|next| self.is_sharded() && !tried.contains(next)) {
                Some(next) => node = next,
                None => return (outcome, node),
            }
        }
    }

    fn observe(&self, node: usize, request: &Invocation, outcome: &Outcome) {
        let is_served = match outcome {
            Outcome::Ok { .. } => true,
            Outcome::Fail { error } if is_elsewhere(error) => false,
            _ => return,
        };
        let (state, key) = (&mut *self.state.lock(), request.key.clone());
        if state.is_sharded {
            state.owners.extend(is_served.then_some((key, node)));
            return;
        }
        let seen = state.responses.entry((node, request.f)).or_default();
        if seen.is_served.insert(key, is_served) == Some(!is_served) {
            *seen = Responses::default();
        }
        seen.switches += u32::from(seen.last.replace(is_served) == Some(!is_served));
        state.is_sharded = seen.switches >= SWITCHES;
    }

    /// The last node whose name or address is a word of a redirect, as in `MOVED 3999 10.0.0.2:6379`.
    fn named_in(&self, redirect: &str) -> Option<usize> {
        let mut words = redirect.rsplit(|c: char| !c.is_ascii_alphanumeric() && !".:-".contains(c));
        words.find_map(|word| match word.parse() {
            Ok(address) => self.place_of(address),
            Err(_) => self.nodes.iter().position(|(name, _)| name == word),
        })
    }

    /// The key's last owner, or else the next node in turn.
    fn guess(&self, key: &str, tried: &[usize]) -> Option<usize> {
        let owner = self.state.lock().owners.get(key).copied();
        let in_turn = (tried[0]..self.nodes.len()).chain(0..tried[0]);
        owner
            .into_iter()
            .chain(in_turn)
            .find(|node| !tried.contains(node))
    }
}

#[cfg(test)]
mod tests {
    use checker::history::Value;

    use super::*;

    fn router() -> Router {
        Router::new(Vec::from_iter(
            (0..4).map(|port| (format!("n{}", port + 1), ([127, 0, 0, 1], port).into())),
        ))
    }

    /// Sends a request to node 0, and returns the nodes that got it.
    async fn path(router: &Router, f: &'static str, key: u16, respond: impl Fn(u16) -> Outcome) -> Vec<u16> {
        let path = Mutex::new(Vec::new());
        let send = |address: SocketAddr| {
            path.lock().push(address.port());
            std::future::ready(respond(address.port()))
        };
        router
            .follow(0, &Invocation::new(f, format!("k{key}"), Value::Nil), send)
            .await;
        path.into_inner()
    }

    fn owned_by(owner: u16, redirect: &'static str) -> impl Fn(u16) -> Outcome {
        move |node| {
            if node == owner {
                Outcome::DONE
            } else {
                Outcome::elsewhere(redirect)
            }
        }
    }

    #[tokio::test]
    async fn router_follows_keys_but_never_resends_an_indeterminate_write() {
        let router = router();
        for key in 0..8 {
            path(&router, "set", key, owned_by(key % 2, "421")).await;
        }
        assert_eq!(
            path(&router, "set", 10, owned_by(3, "500 \"MOVED 7 127.0.0.1:3\"")).await,
            [0, 3]
        );
        assert_eq!(
            path(&router, "set", 11, owned_by(2, "421 {\"owner\":\"n3\"}")).await,
            [0, 2]
        );
        assert_eq!(path(&router, "set", 12, owned_by(3, "421")).await, [0, 1, 2, 3]);
        assert_eq!(path(&router, "get", 12, owned_by(3, "421")).await, [0, 3]);
        assert_eq!(path(&router, "set", 13, owned_by(9, "421 n2")).await, [0, 1, 2]);
        for (lost, nodes) in [
            (Outcome::info("timeout"), 2),
            (Outcome::fail("Connection refused"), 3),
        ] {
            let respond = |node| {
                if node == 1 {
                    lost.clone()
                } else {
                    owned_by(2, "421")(node)
                }
            };
            assert_eq!(path(&router, "set", 14, respond).await.len(), nodes, "{lost:?}");
        }
    }

    #[tokio::test]
    async fn failovers_and_follower_reads_are_not_shards() {
        let router = router();
        for step in 0..200 {
            assert_eq!(
                path(&router, "set", step % 7, owned_by(step / 10 % 2, "307")).await,
                [0]
            );
            path(&router, "get", 100 + step, owned_by(0, "307")).await;
        }
        assert!(!router.is_sharded());
    }
}
