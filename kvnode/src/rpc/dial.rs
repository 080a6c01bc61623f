//! Opens a connection to another node and performs the handshake.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncWriteExt, BufReader};

use super::frame;
use super::message::{Hello, PROTOCOL, Reply, Request, Welcome};
use super::reachability::Reachability;
use crate::config::Config;
use crate::config::cluster::{ClusterSpec, NodeId, Peer};
use crate::config::timeout::Timeout;
use crate::env::{clock, net};
use crate::secure::keyring::Keyring;
use crate::secure::pem;
use crate::secure::stream::Stream;

/// The TCP connect timeout. It is short because after a partition heals, a lost SYN is retransmitted only a
/// second later, while a new one gets through at once. The peer's kernel responds however busy its process
/// is.
const CONNECT: Timeout = Timeout::at_least_ms(100).round_trips(2);
/// The timeout for the handshake, which the peer's process must answer.
const WELCOME: Timeout = Timeout::at_least_ms(400).round_trips(4);

/// Opens connections to other nodes, using this node's identity and configured addresses.
#[derive(Clone)]
pub(crate) struct Caller {
    protocol: u32,
    config: Arc<Config>,
    keyring: Arc<Keyring>,
    reachability: Arc<Reachability>,
}

/// An open connection whose [`Hello`] was accepted.
pub(crate) struct Connection {
    stream: BufReader<Stream>,
    next: u64,
}

/// A node responded to the handshake, and refused it. This travels inside an `io::Error`.
#[derive(Debug, thiserror::Error)]
#[error("{by} refused: {why}")]
pub(crate) struct Refusal {
    by: NodeId,
    /// The reason that the node gave, whose wording differs between versions.
    why: String,
}

impl Caller {
    /// A caller with this node's name, cluster and address book.
    pub(crate) fn new(config: &Config, keyring: Arc<Keyring>) -> Caller {
        Caller {
            protocol: PROTOCOL,
            keyring,
            config: Arc::new(config.clone()),
            reachability: Arc::default(),
        }
    }

    /// A caller for nodes in other groups, using `protocol`. It has no configured addresses, because those are looked
    /// up by name, and a node in another group may have the same name as one in this group.
    pub(crate) fn speaking(&self, protocol: u32) -> Caller {
        let config = Config {
            cluster: ClusterSpec::new(Default::default()),
            ..Config::clone(&self.config)
        };
        Caller {
            protocol,
            ..Caller::new(&config, self.keyring.clone())
        }
    }

    /// The settings of the calling node.
    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// Connects to `peer` and performs the handshake.
    ///
    /// # Errors
    /// If the peer times out or refuses. No request has been sent in that case.
    pub(crate) async fn connect(&self, to: &NodeId, peer: &Peer) -> io::Result<Connection> {
        // The operator's flags are newer than the membership: a node may have moved.
        let address = &self.config.cluster.members().get(to).unwrap_or(peer).raft;
        let opened = self.open(to, address, peer.incarnation).await;
        match &opened {
            Ok(_) => self.reachability.connected(to),
            Err(error) => self.reachability.failed(to, address, error),
        }
        opened
    }

    /// Asks a peer for its standing, on a new connection.
    pub(crate) async fn probe(&self, to: &NodeId, peer: &Peer) -> io::Result<Reply> {
        self.connect(to, peer).await?.call(&Request::Probe).await
    }

    async fn open(&self, to: &NodeId, address: &str, to_incarnation: Option<u64>) -> io::Result<Connection> {
        let hello = Hello {
            protocol: self.protocol,
            cluster: self.config.cluster_id.clone(),
            from: self.config.id.clone(),
            to: to.clone(),
            to_incarnation,
        };
        let timed_out = |_| io::Error::from(io::ErrorKind::TimedOut);
        let stream = clock::timeout(CONNECT.of(&self.config), net::connect(address))
            .await
            .map_err(timed_out)??;
        let open = async {
            let stream = self.secured(address, stream).await?;
            let mut stream = BufReader::with_capacity(16 << 10, stream);
            let mut bytes = Vec::new();
            frame::encode(&hello, &mut bytes);
            stream.write_all(&bytes).await?;
            stream.flush().await?;
            match frame::read_within(&mut stream, frame::MAX_GREETING_BYTES).await? {
                Some(Welcome::Ready { .. }) => Ok(Connection { stream, next: 0 }),
                Some(Welcome::Refused(why)) => Err(io::Error::other(Refusal { by: to.clone(), why })),
                None => Err(io::ErrorKind::UnexpectedEof.into()),
            }
        };
        clock::timeout(WELCOME.of(&self.config), open)
            .await
            .map_err(timed_out)?
    }

    /// Wraps a connection in TLS, if mutual TLS between nodes is configured.
    async fn secured(&self, address: &str, stream: net::TcpStream) -> io::Result<Stream> {
        match self.keyring.peer_connector() {
            None => Ok(Box::new(stream)),
            Some(tls) => {
                let name = pem::server_name(address)?;
                Ok(Box::new(tls.connect(name, stream).await?))
            }
        }
    }
}

impl Connection {
    /// Sends a request and waits for the reply.
    ///
    /// # Errors
    /// When the connection breaks; whether the request took effect is then unknown.
    pub(crate) async fn call(&mut self, request: &Request) -> io::Result<Reply> {
        self.next += 1;
        let mut bytes = Vec::new();
        frame::encode(&(self.next, request), &mut bytes);
        self.stream.write_all(&bytes).await?;
        self.stream.flush().await?;
        match frame::read::<(u64, Reply)>(&mut self.stream).await? {
            Some((_, Reply::Failed(why))) => Err(io::Error::other(why)),
            Some((number, reply)) if number == self.next => Ok(reply),
            Some(_) => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the reply belongs to a different request",
            )),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Returns the stream, for callers that match replies to requests themselves.
    pub(crate) fn into_stream(self) -> BufReader<Stream> {
        self.stream
    }
}
