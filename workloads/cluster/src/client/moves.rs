//! The current addresses of nodes that can move, such as pods. Everything else knows a node by its first address.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use parking_lot::RwLock;

use super::Client;

/// An address that refuses every connection. A node's old address is not safe to use: another pod may have it now.
const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Maps each node's first address to its current one, or to `None` while it has none. Clones share the map.
#[derive(Debug, Clone, Default)]
pub struct Moves(Arc<RwLock<HashMap<IpAddr, Option<IpAddr>>>>);

impl Moves {
    pub fn set(&self, first: IpAddr, current: Option<IpAddr>) {
        self.0.write().insert(first, current);
    }

    /// Where a request for `node` goes now.
    pub fn current(&self, node: SocketAddr) -> SocketAddr {
        match self.0.read().get(&node.ip()) {
            None => node,
            Some(Some(current)) => SocketAddr::new(*current, node.port()),
            Some(None) => NOWHERE,
        }
    }

    /// `name`, such as a leader's URL, with a node's current address replaced by its first.
    fn first_name(&self, name: &str) -> String {
        let moves = self.0.read();
        let first = |part: &str| {
            let host = part.trim_end_matches([':', '/']);
            let (first, _) = moves
                .iter()
                .find(|(_, now)| now.is_some() && **now == host.parse().ok())?;
            Some(part.replace(host, &first.to_string()))
        };
        let parts = name.split_inclusive([':', '/']);
        parts
            .map(|part| first(part).unwrap_or_else(|| part.to_owned()))
            .collect()
    }
}

impl Client {
    /// The same client, for nodes that may move.
    pub fn following(self, moves: Option<Moves>) -> Self {
        Self { moves, ..self }
    }

    pub(super) fn current(&self, node: SocketAddr) -> SocketAddr {
        self.moves.as_ref().map_or(node, |moves| moves.current(node))
    }

    /// See [`Moves::first_name`].
    pub(crate) fn first_name(&self, name: String) -> String {
        match &self.moves {
            Some(moves) => moves.first_name(&name),
            None => name,
        }
    }

    /// The address by which the other nodes know `member` now.
    pub fn address_of(&self, member: &ordeal_model::Member) -> String {
        match &self.moves {
            Some(moves) => moves.current(member.client).ip().to_string(),
            None => member.address.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_followed_even_when_they_swap_addresses() {
        let at = |text: &str| text.parse::<SocketAddr>().expect("an address");
        let (a, b, c) = (at("10.0.0.1:80"), at("10.0.0.12:80"), at("10.0.0.3:80"));
        let moves = Moves::default();
        moves.set(a.ip(), Some(b.ip()));
        moves.set(b.ip(), Some(a.ip()));
        moves.set(c.ip(), None);
        assert_eq!([a, b, c].map(|node| moves.current(node)), [b, a, NOWHERE]);
        assert_eq!(
            moves.first_name("http://10.0.0.12:2380/x"),
            "http://10.0.0.1:2380/x"
        );
        assert_eq!(moves.first_name("10.0.0.1"), "10.0.0.12");
        assert_eq!(moves.first_name("db-1"), "db-1");
        assert!(std::net::TcpStream::connect(NOWHERE).is_err());
    }
}
