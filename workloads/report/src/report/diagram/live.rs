//! Decodes the messages of a running cluster as the diagram does, for the patterns of holds.

use std::collections::BTreeMap;

use nemesis::backend::lab::Fate;
use nemesis::backend::latch::{Decoder, Piece};

use super::decode::{Budget, Connection, StreamId};
use super::messages::{Kind, Message};

/// With more connections than this, the half that has been silent for longest is forgotten.
const MOST_CONNECTIONS: usize = 4096;
/// A piece that starts further behind than this many bytes is of a new connection with the same ports.
const LARGEST_WINDOW: u32 = 16 << 20;

#[derive(Default)]
pub struct LiveDecoder {
    connections: BTreeMap<StreamId, Followed>,
    /// The number of pieces so far.
    count: u64,
}

#[derive(Default)]
struct Followed {
    connection: Connection,
    /// The sequence number of the next byte, by sender.
    next: BTreeMap<usize, u32>,
    /// The number of its last piece.
    last: u64,
}

impl Decoder for LiveDecoder {
    fn read(&mut self, piece: Piece<'_>, is_wanted: bool) -> Option<String> {
        self.count += 1;
        if self.connections.len() > MOST_CONNECTIONS {
            self.forget_oldest();
        }
        let mut message = Message {
            kind: Kind::Tcp,
            link: (piece.link.0 as u8, piece.link.1 as u8),
            ports: piece.ports,
            sent_us: 0,
            arrived_us: None,
            fate: Fate::Delivered,
            continues: false,
            data: Vec::new(),
        };
        let followed = self.connections.entry(Connection::id(&message)).or_default();
        followed.last = self.count;
        let next = followed.next.get(&piece.link.0);
        let repeated =
            (next.map(|next| next.wrapping_sub(piece.sequence))).filter(|it| *it <= LARGEST_WINDOW);
        let new = piece
            .data
            .get(repeated.unwrap_or(0) as usize..)
            .filter(|it| !it.is_empty())?;
        message.data = new.to_vec();
        message.continues = repeated.is_some();
        let end = piece.sequence.wrapping_add(piece.data.len() as u32);
        followed.next.insert(piece.link.0, end);
        let mut budget = Budget::default();
        let contents = followed.connection.unframe(&message, is_wanted, &mut budget);
        is_wanted.then(|| contents.summary(&message, None, &mut budget))?
    }
}

impl LiveDecoder {
    fn forget_oldest(&mut self) {
        let mut numbers = Vec::from_iter(self.connections.values().map(|it| it.last));
        let (_, median, _) = numbers.select_nth_unstable(MOST_CONNECTIONS / 2);
        self.connections.retain(|_, it| it.last >= *median);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compressed_path_is_named_although_an_earlier_piece_came_twice() {
        let mut encoder = loona_hpack::Encoder::new();
        let mut call = |stream: u8, path: &str| {
            let block = encoder.encode([(&b":method"[..], &b"POST"[..]), (b":path", path.as_bytes())]);
            [&[0, 0, block.len() as u8, 1, 4, 0, 0, 0, stream][..], &block].concat()
        };
        let first = call(1, "/raft.Raft/Vote");
        // The path is the newest entry of the table, which a literal with indexing has added.
        let indexing = [
            &[0, 0, 22, 1, 4, 0, 0, 0, 3, 0x83, 0x44, 19][..],
            b"/raft.Raft/Snapshot",
        ]
        .concat();
        let indexed = [0, 0, 2, 1, 4, 0, 0, 0, 5, 0x83, 0xbe];
        let mut decoder = LiveDecoder::default();
        let mut read = |offset: usize, data: &[u8], is_wanted| {
            let piece = Piece {
                link: (0, 1),
                ports: [4000, 80],
                sequence: (u32::MAX - 9).wrapping_add(offset as u32),
                data,
            };
            decoder.read(piece, is_wanted)
        };
        assert_eq!(read(0, &first, true).as_deref(), Some("POST /raft.Raft/Vote"));
        assert_eq!(read(first.len(), &indexing, false), None);
        assert_eq!(read(0, &first, true), None);
        let text = read(first.len() + indexing.len(), &indexed, true);
        assert_eq!(text.as_deref(), Some("POST /raft.Raft/Snapshot"));
    }
}
