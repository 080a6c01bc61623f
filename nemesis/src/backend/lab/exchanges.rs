//! Counts the exchanges between nodes, and withholds the reply that a trigger waits for.
//!
//! No protocol is parsed. A reply is data from a listening port that acknowledges more than the last reply did, so
//! further segments and retransmissions do not count. A withheld reply is dropped, and TCP sends it again.

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::Mutex;

/// How many bytes of a request are searched for its command.
const COMMAND_WITHIN: usize = 48;
/// The most commands that a trap tells apart.
const MOST_COMMANDS: usize = 64;

/// A TCP segment with data, between a client's node and a server's. Nodes are numbered from 0.
#[derive(Clone, Copy)]
pub(super) struct Segment<'a> {
    pub(super) client: usize,
    pub(super) server: usize,
    pub(super) client_port: [u8; 2],
    /// The acknowledgement number, if the server sent it.
    pub(super) reply_to: Option<[u8; 4]>,
    pub(super) data: &'a [u8],
}

/// Receives the server and the request's command, if known. Returns whether the reply is to be withheld.
pub type OnExchange = Box<dyn FnOnce(usize, Option<String>) -> bool + Send>;

/// Waits for the nth exchange of one node. Dropping it lets that node's replies pass again.
pub struct ExchangeTrap {
    client: usize,
    servers: Vec<usize>,
    /// If set, only requests with this command count.
    command: Option<String>,
    state: Mutex<State>,
}

struct State {
    /// The number of replies up to and including the awaited one.
    remaining: u32,
    /// By server and client port.
    connections: BTreeMap<(usize, [u8; 2]), Connection>,
    on_exchange: Option<OnExchange>,
    is_withholding: bool,
    commands: BTreeMap<String, u64>,
}

#[derive(Default)]
struct Connection {
    replied_to: Option<[u8; 4]>,
    /// The start of the request that awaits a reply.
    request: Vec<u8>,
}

impl fmt::Debug for ExchangeTrap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "trap for node {}", self.client)
    }
}

impl ExchangeTrap {
    /// A trap for the `nth` reply that `client` gets from any of `servers`.
    pub fn new(client: usize, servers: Vec<usize>, nth: u32, on_exchange: OnExchange) -> Self {
        let state = Mutex::new(State {
            remaining: nth,
            connections: BTreeMap::new(),
            on_exchange: Some(on_exchange),
            is_withholding: false,
            commands: BTreeMap::new(),
        });
        Self {
            client,
            servers,
            command: None,
            state,
        }
    }

    /// Counts only the requests with this command, if one is given.
    #[must_use]
    pub fn only(self, command: Option<String>) -> Self {
        Self { command, ..self }
    }

    /// How many exchanges it has seen of each command.
    pub fn commands(&self) -> BTreeMap<String, u64> {
        self.state.lock().commands.clone()
    }

    /// Counts a segment, and returns whether to drop it.
    pub(super) fn withholds(&self, segment: Segment<'_>) -> bool {
        if segment.client != self.client || !self.servers.contains(&segment.server) {
            return false;
        }
        let state = &mut *self.state.lock();
        let connection = state
            .connections
            .entry((segment.server, segment.client_port))
            .or_default();
        let Some(acknowledged) = segment.reply_to else {
            if connection.request.is_empty() {
                connection
                    .request
                    .extend(segment.data.iter().take(COMMAND_WITHIN));
            }
            return false;
        };
        if connection.replied_to.replace(acknowledged) != Some(acknowledged) {
            let command = command(&std::mem::take(&mut connection.request));
            if let Some(name) = &command
                && (state.commands.len() < MOST_COMMANDS || state.commands.contains_key(name))
            {
                *state.commands.entry(name.clone()).or_default() += 1;
            }
            let counts = self.command.is_none() || self.command == command;
            state.remaining = state.remaining.saturating_sub(u32::from(counts));
            if let Some(on_exchange) = state.on_exchange.take_if(|_| state.remaining == 0) {
                state.is_withholding = on_exchange(segment.server, command);
            }
        }
        state.is_withholding
    }
}

/// The first word of a request, if it is in capitals like `LPOP`, `UPDATE` and `POST`. The rest may be secret.
fn command(request: &[u8]) -> Option<String> {
    let text = match request {
        // A record of TLS, or a password for PostgreSQL.
        [0x14..=0x17, 3, ..] | [b'p', 0, ..] => return None,
        // The last byte of a PostgreSQL message's length may be a letter.
        [_, 0, _, _, _, text @ ..] => text,
        text => text,
    };
    let word = text
        .split(|byte| !byte.is_ascii_alphabetic())
        .find(|word| word.len() > 2)?;
    word.iter()
        .all(u8::is_ascii_uppercase)
        .then(|| String::from_utf8_lossy(word).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trap_withholds_from_the_nth_distinct_reply() {
        let (sender, fired) = std::sync::mpsc::channel();
        let report = move |server, command| sender.send((server, command)).is_ok();
        let trap = ExchangeTrap::new(1, vec![0], 2, Box::new(report));
        let aimed = ExchangeTrap::new(1, vec![0], 1, Box::new(|_, _| true)).only(Some("LPOP".to_owned()));
        for (client, server, reply_to, data, is_withheld) in [
            (1, 0, None, "PING", false),
            (1, 0, Some(4), "the first reply", false),
            (1, 0, Some(4), "more of it", false),
            (2, 0, Some(5), "to another client", false),
            (1, 2, Some(6), "from another server", false),
            (1, 0, None, "*2\r\n$4\r\nLPOP\r\n", false),
            (1, 0, None, "QUEUE", false),
            (1, 0, Some(9), "the second reply", true),
            (1, 0, Some(9), "its retransmission", true),
        ] {
            let segment = Segment {
                client,
                server,
                client_port: [9, 9],
                reply_to: reply_to.map(u32::to_be_bytes),
                data: data.as_bytes(),
            };
            assert_eq!(trap.withholds(segment), is_withheld, "{data}");
            assert_eq!(aimed.withholds(segment), is_withheld, "{data}");
        }
        assert_eq!(Vec::from_iter(aimed.commands().into_keys()), ["LPOP", "PING"]);
        assert_eq!(Vec::from_iter(fired.try_iter()), [(0, Some("LPOP".to_owned()))]);
    }

    #[test]
    fn command_omits_framing_and_secrets() {
        for (request, expected) in [
            ("Q\0\0\0AUPDATE jobs", Some("UPDATE")),
            ("AUTH SECRET", Some("AUTH")),
            ("auth SECRET", None),
            ("p\0\0\0\x0bSECRET", None),
            ("\x17\x03\x03\0\x10XYZ", None),
        ] {
            assert_eq!(command(request.as_bytes()).as_deref(), expected);
        }
    }
}
