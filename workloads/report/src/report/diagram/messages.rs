//! Reassembles packets into messages. `decode/` then parses what they hold.
//!
//! A message is a UDP datagram, or the bytes of a TCP stream up to a segment with the PSH flag, which ends a write.
//! Retransmissions add no message. A message arrives once its receiver has all of the stream up to its end.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use nemesis::backend::lab::{Fate, split_tcp};
use ordeal_model::traffic::Packet;

const UDP: u8 = 17;
const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const PSH: u8 = 0x08;

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Tcp,
    Udp,
    Tls,
    Reset,
}

#[derive(Debug)]
pub(super) struct Message {
    pub(super) kind: Kind,
    pub(super) link: (u8, u8),
    pub(super) ports: [u16; 2],
    pub(super) sent_us: u64,
    pub(super) arrived_us: Option<u64>,
    /// The worst fate of its first transmission.
    pub(super) fate: Fate,
    /// Whether it directly follows the previous message of its TCP stream.
    pub(super) continues: bool,
    pub(super) data: Vec<u8>,
}

/// A TCP segment with data.
struct Segment<'a> {
    packet: &'a Packet,
    header: &'a [u8],
    data: &'a [u8],
}

/// The messages in the order in which they were sent. `packets` are in the order of the capture.
pub(super) fn reassemble(packets: &[Packet]) -> Vec<Message> {
    let mut messages = Vec::<Message>::new();
    let mut streams = BTreeMap::<_, Vec<Segment<'_>>>::new();
    // The index of each datagram's message, by its link and IP identification.
    let mut datagrams = BTreeMap::new();
    for packet in packets.iter().filter(|it| it.bytes.len() > 20) {
        let ip = &packet.bytes;
        if let Some((header, data)) = split_tcp(ip) {
            let stream = (packet.link, ports(header));
            if header[13] & SYN != 0 {
                messages.extend(streams.remove(&stream).iter().flat_map(|it| of_stream(it)));
            } else if header[13] & RST != 0 {
                messages.push(Message::new(Kind::Reset, packet, header, &[]));
            } else if !data.is_empty() {
                streams
                    .entry(stream)
                    .or_default()
                    .push(Segment { packet, header, data });
            }
        } else if let (UDP, Some(body)) = (ip[9], ip.get(usize::from(ip[0] & 0xf) * 4..)) {
            let (id, is_first) = ((packet.link, ip[4], ip[5]), ip[6] & 0x1f == 0 && ip[7] == 0);
            if is_first && body.len() >= 8 {
                datagrams.insert(id, messages.len());
                messages.push(Message::new(Kind::Udp, packet, body, &body[8..]));
            } else if let Some(&index) = datagrams.get(&id) {
                messages[index].extend(packet, body);
            }
        }
    }
    messages.extend(streams.values().flat_map(|it| of_stream(it)));
    messages.sort_by_key(|it| it.sent_us);
    messages
}

/// The messages in one direction of a connection.
fn of_stream(segments: &[Segment<'_>]) -> Vec<Message> {
    let sequence =
        |it: &Segment<'_>| i32::from_be_bytes([it.header[4], it.header[5], it.header[6], it.header[7]]);
    let range = |it: &Segment<'_>| {
        let start = i64::from(sequence(it).wrapping_sub(sequence(&segments[0])));
        (start, start + it.data.len() as i64)
    };
    let mut by_sending = Vec::from_iter(segments);
    by_sending.sort_by_key(|it| sent_us(it.packet));
    // Each message with the offset of its end, and the ranges that the receiver has.
    let (mut messages, mut received) = (Vec::<(Message, i64)>::new(), BinaryHeap::new());
    let (mut sent, mut is_open) = (i64::MIN, false);
    for segment in by_sending {
        let (start, end) = range(segment);
        if end <= sent {
            continue;
        }
        let continues = start <= sent;
        if !continues {
            // These bytes were sent before the capture starts.
            received.push(Reverse((sent, start)));
            (sent, is_open) = (start, false);
        }
        let new = &segment.data[(sent - start) as usize..];
        match messages.last_mut().filter(|_| is_open) {
            Some((message, last)) => {
                message.extend(segment.packet, new);
                *last = end;
            }
            None => {
                let message = Message::new(Kind::Tcp, segment.packet, segment.header, new);
                messages.push((Message { continues, ..message }, end));
            }
        }
        (sent, is_open) = (end, segment.header[13] & PSH == 0);
    }
    let (mut waiting, mut complete) = (messages.iter_mut().peekable(), i64::MIN);
    for segment in segments.iter().filter(|it| arrived_us(it.packet).is_some()) {
        received.push(Reverse(range(segment)));
        while let Some(&Reverse((_, end))) = received.peek().filter(|Reverse((start, _))| *start <= complete)
        {
            complete = complete.max(end);
            received.pop();
        }
        while let Some((message, _)) = waiting.next_if(|(_, end)| *end <= complete) {
            message.arrived_us = Some(segment.packet.at_us);
        }
    }
    waiting.for_each(|(message, _)| message.arrived_us = None);
    let kind = if messages.iter().any(|(it, _)| is_tls(&it.data)) {
        Kind::Tls
    } else {
        Kind::Tcp
    };
    messages
        .into_iter()
        .map(|(it, _)| Message { kind, ..it })
        .collect()
}

/// Whether the bytes are a sequence of whole TLS records.
fn is_tls(mut data: &[u8]) -> bool {
    while let [0x14..=0x17, 3, 1..=3, high, low, rest @ ..] = data
        && let Some(next) = rest.get(usize::from(u16::from_be_bytes([*high, *low]))..)
    {
        data = next;
    }
    data.is_empty()
}

/// The source and destination ports in a TCP or UDP header.
fn ports(header: &[u8]) -> [u16; 2] {
    [
        u16::from_be_bytes([header[0], header[1]]),
        u16::from_be_bytes([header[2], header[3]]),
    ]
}

fn sent_us(packet: &Packet) -> u64 {
    packet.at_us.saturating_sub(packet.delay_us.into())
}

fn arrived_us(packet: &Packet) -> Option<u64> {
    matches!(packet.fate, Fate::Delivered | Fate::Delayed).then_some(packet.at_us)
}

impl Message {
    fn new(kind: Kind, packet: &Packet, header: &[u8], data: &[u8]) -> Self {
        Self {
            kind,
            link: packet.link,
            ports: ports(header),
            sent_us: sent_us(packet),
            arrived_us: arrived_us(packet),
            fate: packet.fate,
            continues: false,
            data: data.to_vec(),
        }
    }

    fn extend(&mut self, packet: &Packet, data: &[u8]) {
        self.data.extend_from_slice(data);
        self.fate = self.fate.max(packet.fate);
        self.arrived_us = self.arrived_us.and(arrived_us(packet));
    }
}
