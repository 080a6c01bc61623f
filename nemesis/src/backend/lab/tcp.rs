//! Reads and writes TCP segments in IPv4 packets.

pub(super) const TCP: u8 = 6;
/// The length of an IPv4 or TCP header without options.
pub(super) const HEADER: usize = 20;
pub(super) const FIN: u8 = 0x01;
pub(super) const SYN: u8 = 0x02;
pub(super) const RST: u8 = 0x04;
pub(super) const ACK: u8 = 0x10;

/// The TCP header and the data of an IPv4 packet.
pub fn split_tcp(packet: &[u8]) -> Option<(&[u8], &[u8])> {
    let segment = packet
        .get(usize::from(packet[0] & 0xf) * 4..)
        .filter(|_| packet[9] == TCP)?;
    segment.split_at_checked((usize::from(*segment.get(12)? >> 4) * 4).max(HEADER))
}

/// A segment's source and destination address, followed by its source and destination port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Ends([u8; 8], [u8; 4]);

impl Ends {
    pub(super) fn ports(self) -> [u16; 2] {
        [0, 2].map(|at| u16::from_be_bytes([self.1[at], self.1[at + 1]]))
    }

    pub(super) fn reversed(mut self) -> Self {
        self.0.rotate_left(4);
        self.1.rotate_left(2);
        self
    }
}

/// A segment without its options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Segment<'a> {
    pub(super) ends: Ends,
    pub(super) sequence: u32,
    pub(super) acknowledged: u32,
    pub(super) flags: u8,
    pub(super) window: u16,
    pub(super) data: &'a [u8],
}

impl<'a> Segment<'a> {
    pub(super) fn parse(packet: &'a [u8]) -> Option<Self> {
        let (header, data) = split_tcp(packet)?;
        Some(Self {
            ends: Ends(*packet[12..].first_chunk()?, *header.first_chunk()?),
            sequence: u32::from_be_bytes(*header[4..].first_chunk()?),
            acknowledged: u32::from_be_bytes(*header[8..].first_chunk()?),
            flags: header[13],
            window: u16::from_be_bytes([header[14], header[15]]),
            data,
        })
    }

    /// Returns a reset with this segment's addresses, ports and sequence number.
    pub(super) fn reset(self) -> Segment<'static> {
        Segment {
            acknowledged: 0,
            flags: RST,
            window: 0,
            data: &[],
            ends: self.ends,
            sequence: self.sequence,
        }
    }

    /// Builds the IPv4 packet that carries this segment, including the checksums.
    pub(super) fn packet(&self) -> Vec<u8> {
        let mut packet = [&[0; 2 * HEADER], self.data].concat();
        let length = packet.len() as u16;
        let (ip, tcp) = packet.split_at_mut(HEADER);
        (ip[0], ip[8], ip[9]) = (0x45, 64, TCP);
        ip[2..4].copy_from_slice(&length.to_be_bytes());
        ip[12..].copy_from_slice(&self.ends.0);
        let sum = checksum(ip);
        ip[10..12].copy_from_slice(&sum);
        tcp[..4].copy_from_slice(&self.ends.1);
        tcp[4..8].copy_from_slice(&self.sequence.to_be_bytes());
        tcp[8..12].copy_from_slice(&self.acknowledged.to_be_bytes());
        (tcp[12], tcp[13]) = (0x50, self.flags);
        tcp[14..16].copy_from_slice(&self.window.to_be_bytes());
        let sum = checksum(&[&ip[12..], &[0, TCP], &(tcp.len() as u16).to_be_bytes(), &tcp[..]].concat());
        tcp[16..18].copy_from_slice(&sum);
        packet
    }
}

/// Replaces the acknowledgement number of a packet that [`Segment::parse`] accepts, and updates its checksum (RFC 1624).
pub(super) fn set_acknowledged(packet: &mut [u8], acknowledged: u32) {
    let start = usize::from(packet[0] & 0xf) * 4;
    let (tcp, new) = (&mut packet[start..], acknowledged.to_be_bytes());
    let removed = [16, 17, 8, 9, 10, 11].map(|at| !tcp[at]);
    tcp[8..12].copy_from_slice(&new);
    tcp[16..18].copy_from_slice(&checksum(&[&removed[..], &new].concat()));
}

/// The Internet checksum (RFC 1071).
pub(super) fn checksum(bytes: &[u8]) -> [u8; 2] {
    let words =
        (bytes.chunks(2)).map(|word| u16::from_be_bytes([word[0], word.get(1).copied().unwrap_or(0)]));
    let sum = words.fold(0u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    });
    (!sum).to_be_bytes()
}
