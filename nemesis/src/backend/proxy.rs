//! A TCP proxy between clients and one node, which injects [`ClientFault`]s.
//!
//! It knows no protocol: bytes from the client count as a request, and bytes from the node as a response. A fault
//! affects one of them at intervals, so that retries can succeed and few operations become indeterminate.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::socket::{setsockopt, sockopt};
use parking_lot::Mutex;

use super::listener::{self, Entrance, Upstream, proxy_thread};
use super::overload;
use crate::fault::ClientFault;

/// The shortest time between two affected requests.
const INTERVAL: Duration = Duration::from_millis(100);
/// The shortest time between two late requests. It is longer than [`INTERVAL`], because a late request blocks its
/// client until the timeout.
const LATE_INTERVAL: Duration = Duration::from_millis(500);
/// How long the connection to the node stays open after a late request is delivered, so that the node can work on it
/// before it sees that the client has gone.
const LATE_GRACE: Duration = Duration::from_millis(200);
/// How long a node may take to accept a connection.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A running proxy on the loopback address. Its port closes once it is dropped and its connections have ended.
#[derive(Debug)]
pub(crate) struct Proxy {
    address: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    node: SocketAddr,
    /// The active fault, and the earliest time at which it affects the next request.
    fault: Mutex<Option<(ClientFault, Instant)>>,
    affected: AtomicU64,
    /// Whether the node has refused a connection, and accepted none since.
    is_down: AtomicBool,
}

impl Proxy {
    pub(crate) fn start(node: SocketAddr) -> io::Result<Self> {
        let entrance = Entrance::bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let address = entrance.address;
        let shared = Arc::new(Shared {
            node,
            fault: Mutex::default(),
            affected: AtomicU64::new(0),
            is_down: AtomicBool::new(false),
        });
        listener::start(vec![entrance], &shared)?;
        Ok(Self { address, shared })
    }

    /// Where clients connect.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn set(&self, fault: Option<ClientFault>) {
        let mut active = self.shared.fault.lock();
        if active.map(|(active, _)| active) != fault {
            *active = fault.map(|fault| (fault, Instant::now()));
        }
    }

    /// How many requests faults have affected so far.
    pub(crate) fn affected(&self) -> u64 {
        self.shared.affected.load(Ordering::Acquire)
    }
}

impl Upstream for Shared {
    fn is_up(&self) -> bool {
        !self.is_down.load(Ordering::Acquire) || self.connect().is_ok()
    }

    fn serve(&self, _: usize, client: TcpStream) {
        match self.connect() {
            Ok(node) => Connection::serve(client, node, |connection, way| connection.copy(self, way)),
            Err(_) => reset_on_close(&client),
        }
    }
}

impl Shared {
    fn connect(&self) -> io::Result<TcpStream> {
        let node = TcpStream::connect_timeout(&self.node, CONNECT_TIMEOUT);
        let is_down = matches!(&node, Err(error) if error.kind() == io::ErrorKind::ConnectionRefused);
        self.is_down.store(is_down, Ordering::Release);
        node
    }

    /// If the active fault is due and applies to the direction `way`, counts one more affected request. Returns the
    /// fault and the previous count.
    fn take_fault(&self, way: Way) -> Option<(ClientFault, u64)> {
        let mut active = self.fault.lock();
        let (fault, due) = active.as_mut().filter(|(_, due)| *due <= Instant::now())?;
        let earlier = self.affected.load(Ordering::Acquire);
        let (affects, interval) = match fault {
            ClientFault::LostReply | ClientFault::LostReplyToNode => (Way::Response, INTERVAL),
            ClientFault::ConnectionReset if earlier % 2 == 1 => (Way::Response, INTERVAL),
            ClientFault::HangUp | ClientFault::ConnectionReset => (Way::Request, INTERVAL),
            ClientFault::LateRequest { .. } => (Way::Request, LATE_INTERVAL),
            ClientFault::Pause => return None,
        };
        (affects == way).then(|| {
            *due = Instant::now() + interval;
            (*fault, self.affected.fetch_add(1, Ordering::AcqRel))
        })
    }
}

/// The direction of some bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Request,
    Response,
}

/// A connection to a proxy, and the one that the proxy has opened for it.
pub(super) struct Connection {
    client: TcpStream,
    node: TcpStream,
    is_reset: AtomicBool,
}

impl Connection {
    /// Calls `copy` for both directions at once, and waits for both.
    pub(super) fn serve(client: TcpStream, node: TcpStream, copy: impl Fn(&Self, Way) + Sync) {
        let _ = (client.set_nodelay(true), node.set_nodelay(true));
        let connection = Connection {
            client,
            node,
            is_reset: AtomicBool::new(false),
        };
        thread::scope(
            |scope| match proxy_thread().spawn_scoped(scope, || copy(&connection, Way::Request)) {
                Ok(_) => copy(&connection, Way::Response),
                Err(_) => overload::report(),
            },
        );
    }

    /// The sockets that one direction reads from and writes to.
    pub(super) fn ends(&self, way: Way) -> (&TcpStream, &TcpStream) {
        match way {
            Way::Request => (&self.client, &self.node),
            Way::Response => (&self.node, &self.client),
        }
    }

    /// Copies one direction until it ends.
    fn copy(&self, shared: &Shared, way: Way) {
        let (mut from, mut to) = self.ends(way);
        let mut buffer = vec![0; 16 * 1024];
        loop {
            let bytes = match from.read(&mut buffer) {
                _ if self.is_reset.load(Ordering::Acquire) => return,
                Ok(0) => return self.finish(way),
                Ok(length) => &buffer[..length],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(_) => return self.reset(),
            };
            let sent = match shared.take_fault(way) {
                None | Some((ClientFault::Pause, _)) => to.write_all(bytes),
                Some((ClientFault::LostReply | ClientFault::LostReplyToNode, _)) => return self.close(),
                Some((ClientFault::ConnectionReset, _)) => return self.reset(),
                Some((ClientFault::HangUp, earlier)) => {
                    // Successive hang-ups forward all of the request, all but its last byte, or half of it. Without its
                    // last byte, a request has complete headers and most of its body.
                    let length =
                        [bytes.len(), bytes.len() - 1, bytes.len(), bytes.len() / 2][earlier as usize % 4];
                    let _ = self.client.shutdown(Shutdown::Both);
                    let _ = to.write_all(&bytes[..length]);
                    return self.close();
                }
                Some((ClientFault::LateRequest { delay }, _)) => {
                    thread::sleep(delay.0);
                    to.write_all(bytes).map(|()| thread::sleep(LATE_GRACE))
                }
            };
            if sent.is_err() {
                return self.reset();
            }
        }
    }

    /// Passes on the end of one direction. After a reset it does nothing, or a truncated message would look complete.
    pub(super) fn finish(&self, way: Way) {
        if !self.is_reset.load(Ordering::Acquire) {
            let _ = self.ends(way).1.shutdown(Shutdown::Write);
        }
    }

    pub(super) fn close(&self) {
        let _ = (
            self.client.shutdown(Shutdown::Both),
            self.node.shutdown(Shutdown::Both),
        );
    }

    /// Wakes both directions without sending a FIN, so that dropping the sockets resets them.
    pub(super) fn reset(&self) {
        self.is_reset.store(true, Ordering::Release);
        for socket in [&self.client, &self.node] {
            reset_on_close(socket);
            let _ = socket.shutdown(Shutdown::Read);
        }
    }
}

/// Makes a connection close with a reset instead of a FIN.
pub(super) fn reset_on_close(socket: &TcpStream) {
    let now = nix::libc::linger {
        l_onoff: 1,
        l_linger: 0,
    };
    let _ = setsockopt(socket, sockopt::Linger, &now);
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::Span;

    /// A proxy with this fault, a client of it that has sent `ping`, and the node's end of that connection.
    fn request_under(fault: Option<ClientFault>) -> (Proxy, TcpStream, TcpStream) {
        let node = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Proxy::start(node.local_addr().unwrap()).unwrap();
        proxy.set(fault);
        let mut client = TcpStream::connect(proxy.address()).unwrap();
        client.write_all(b"ping").unwrap();
        (proxy, client, node.accept().unwrap().0)
    }

    fn rest(mut socket: &TcpStream) -> Result<String, io::ErrorKind> {
        io::read_to_string(&mut socket).map_err(|error| error.kind())
    }

    fn respond(mut node: TcpStream) {
        let mut request = [0; 4];
        node.read_exact(&mut request).unwrap();
        assert_eq!(&request, b"ping");
        node.write_all(b"pong").unwrap();
    }

    #[test]
    fn a_reply_is_lost_after_the_node_has_received_the_request() {
        for (fault, received) in [(None, "pong"), (Some(ClientFault::LostReply), "")] {
            let (proxy, client, node) = request_under(fault);
            respond(node);
            assert_eq!(rest(&client).as_deref(), Ok(received));
            assert_eq!(proxy.affected(), u64::from(fault.is_some()));
        }
    }

    #[test]
    fn a_client_hangs_up_before_the_response() {
        let (_proxy, client, node) = request_under(Some(ClientFault::HangUp));
        assert_eq!(rest(&node).as_deref(), Ok("ping"));
        assert_eq!(rest(&client).as_deref(), Ok(""));
    }

    #[test]
    fn a_reset_reaches_both_sides() {
        let (_proxy, client, node) = request_under(Some(ClientFault::ConnectionReset));
        assert_eq!(rest(&node), Err(io::ErrorKind::ConnectionReset));
        assert_eq!(rest(&client), Err(io::ErrorKind::ConnectionReset));
    }

    #[test]
    fn a_late_request_arrives_after_its_client_has_gone() {
        let (delay, started) = (Span::from_millis(200), Instant::now());
        let (_proxy, client, node) = request_under(Some(ClientFault::LateRequest { delay }));
        drop(client);
        assert_eq!(rest(&node).as_deref(), Ok("ping"));
        assert!(started.elapsed() >= delay.0);
    }

    #[test]
    fn a_dead_node_refuses_connections_until_it_is_back() {
        // Use a loopback address that no other test uses, so that the port stays free while nothing listens on it.
        let address = TcpListener::bind("127.0.77.1:0").unwrap().local_addr().unwrap();
        let proxy = Proxy::start(address).unwrap();
        let await_port = |is_open: bool| {
            let deadline = Instant::now() + Duration::from_secs(20);
            while TcpStream::connect(proxy.address()).is_ok() != is_open {
                assert!(Instant::now() < deadline, "the port should be open: {is_open}");
                thread::sleep(Duration::from_millis(5));
            }
        };
        await_port(false);
        let _node = TcpListener::bind(address).unwrap();
        await_port(true);
    }
}
