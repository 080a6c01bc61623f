//! `traffic.pcapng`: the packets between the nodes.
//!
//! Each direction of a link is an interface with a name such as `n1 > n2`, because nodes on localhost share an address.
//! A timestamp is the history's time at which the packet was delivered or dropped. A comment gives its fate and delay.
//! The section's first comment says what the capture covers, and a second one may name .proto files.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use checker::history::Nanos;
use nemesis::backend::lab::Fate;
use pcap_file::DataLink;
use pcap_file::pcapng::blocks::enhanced_packet::{EnhancedPacketBlock, EnhancedPacketOption};
use pcap_file::pcapng::blocks::interface_description::{
    InterfaceDescriptionBlock, InterfaceDescriptionOption,
};
use pcap_file::pcapng::blocks::name_resolution::{Ipv4Record, NameResolutionBlock, Record};
use pcap_file::pcapng::blocks::opt_common::CommonOption::Comment;
use pcap_file::pcapng::blocks::section_header::{SectionHeaderBlock, SectionHeaderOption};
use pcap_file::pcapng::{Block, PcapNgReader, PcapNgWriter};

use super::ring::Ring;

pub const FILE: &str = "traffic.pcapng";
/// The page that draws the traffic.
pub const DIAGRAM: &str = "messages.html";
const RING_MB: usize = 32;

/// The start of a packet's comment. These words are part of the file's format.
const FATES: [(Fate, &str); 7] = [
    (Fate::Delivered, "delivered"),
    (Fate::Delayed, "delayed by a fault"),
    (Fate::Cut, "dropped by a partition"),
    (Fate::Lost, "dropped by packet loss"),
    (Fate::Corrupted, "dropped by corruption"),
    (Fate::Withheld, "dropped by a fault on replies"),
    (Fate::Overflowed, "dropped by a full queue"),
];

/// The runs whose traffic is kept, if not just those that are not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Keep {
    All,
    None,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Packet {
    /// When it was delivered or dropped, in microseconds on the history's clock.
    pub at_us: u64,
    /// How long before that it was sent.
    pub delay_us: u32,
    /// The indexes of the sender and the receiver.
    pub link: (u8, u8),
    pub fate: Fate,
    pub bytes: Box<[u8]>,
}

/// The contents of a file.
#[derive(Debug, Default)]
pub struct Traffic {
    /// A sentence that says which part of the run it covers.
    pub coverage: String,
    /// The system's .proto files, as JSON for `ordeal-drivers`.
    pub protos: Option<String>,
    pub nodes: Vec<String>,
    pub packets: Vec<Packet>,
}

pub fn ring() -> Ring<Packet> {
    Ring::new(RING_MB * 1_000_000, |packet| packet.bytes.len())
}

pub fn describe(fate: Fate) -> &'static str {
    FATES.iter().find(|it| it.0 == fate).map_or("", |it| it.1)
}

/// Empties the ring into a file.
pub fn write(
    ring: &mut Ring<Packet>,
    nodes: &[(String, Ipv4Addr)],
    protos: Option<&str>,
    out: &mut dyn Write,
) -> Result<()> {
    let packets = ring.take();
    let time = |packet: Option<&Packet>| Nanos(packet.map_or(0, |it| it.at_us * 1000));
    let part = match ring.lacks_start || ring.lacks_end {
        true => format!(
            "only {} to {} of the run",
            time(packets.front()),
            time(packets.back())
        ),
        false => "the whole run".to_owned(),
    };
    let coverage = format!("The capture covers {part}; its ring holds {RING_MB} MB.");
    let comments = [coverage.as_str()].into_iter().chain(protos);
    let section = SectionHeaderBlock {
        options: Vec::from_iter(
            comments.map(|it| SectionHeaderOption::Common(Comment(it.to_owned().into()))),
        ),
        ..SectionHeaderBlock::default()
    };
    let mut writer = PcapNgWriter::with_section_header(out, section)?;
    let names = nodes.iter().map(|(name, address)| {
        Record::Ipv4(Ipv4Record {
            ip_addr: *address,
            names: vec![name.into()],
        })
    });
    writer.write_pcapng_block(NameResolutionBlock {
        records: names.collect(),
        options: Vec::new(),
    })?;
    let links = Vec::from_iter(BTreeSet::from_iter(packets.iter().map(|packet| packet.link)));
    for &(from, to) in &links {
        let name = format!("{} > {}", nodes[usize::from(from)].0, nodes[usize::from(to)].0);
        let mut interface = InterfaceDescriptionBlock::new(DataLink::RAW, 0);
        interface
            .options
            .push(InterfaceDescriptionOption::IfName(name.into()));
        writer.write_pcapng_block(interface)?;
    }
    for packet in &packets {
        let comment = match (packet.fate, packet.delay_us) {
            (Fate::Delivered, 0) => None,
            (fate, 0) => Some(describe(fate).to_owned()),
            (fate, delay) => Some(format!("{}; sent {delay} us earlier", describe(fate))),
        };
        writer.write_pcapng_block(EnhancedPacketBlock {
            interface_id: links.partition_point(|link| *link < packet.link) as u32,
            timestamp: Duration::from_micros(packet.at_us),
            original_len: packet.bytes.len() as u32,
            data: packet.bytes[..].into(),
            options: Vec::from_iter(comment.map(|it| EnhancedPacketOption::Common(Comment(it.into())))),
        })?;
    }
    Ok(())
}

impl Traffic {
    /// Reads what [`write()`] wrote.
    pub fn read(file: impl Read) -> Result<Self> {
        let (mut reader, mut traffic, mut links) = (PcapNgReader::new(file)?, Self::default(), Vec::new());
        let comment = |index: usize| match reader.section().options.get(index)? {
            SectionHeaderOption::Common(Comment(text)) => Some(text.to_string()),
            _ => None,
        };
        (traffic.coverage, traffic.protos) = (comment(0).unwrap_or_default(), comment(1));
        while let Some(block) = reader.next_block() {
            match block?.0 {
                Block::NameResolution(block) => {
                    for record in block.records {
                        if let Record::Ipv4(record) = record {
                            traffic.nodes.push(record.names.concat());
                        }
                    }
                }
                Block::InterfaceDescription(block) => links.push(traffic.link(&block)),
                Block::EnhancedPacket(block) => {
                    let link = links.get(block.interface_id as usize).copied().flatten();
                    let (fate, delay_us) = fate_of(&block).context("a packet has an unknown comment")?;
                    traffic.packets.push(Packet {
                        at_us: block.timestamp.as_micros() as u64,
                        delay_us,
                        link: link.context("a packet's interface names no two nodes")?,
                        fate,
                        bytes: block.data.into(),
                    });
                }
                _ => {}
            }
        }
        Ok(traffic)
    }

    fn link(&self, interface: &InterfaceDescriptionBlock<'_>) -> Option<(u8, u8)> {
        let InterfaceDescriptionOption::IfName(name) = interface.options.first()? else {
            return None;
        };
        let index = |name: &str| u8::try_from(self.nodes.iter().position(|it| it == name)?).ok();
        let (from, to) = name.split_once(" > ")?;
        index(from).zip(index(to))
    }
}

/// A packet's fate, and its delay in microseconds.
fn fate_of(block: &EnhancedPacketBlock<'_>) -> Option<(Fate, u32)> {
    let [EnhancedPacketOption::Common(Comment(text)), ..] = &block.options[..] else {
        return Some((Fate::Delivered, 0));
    };
    let (fate, _) = FATES.iter().find(|(_, words)| text.starts_with(words))?;
    let delay = text.split(' ').find_map(|word| word.parse().ok());
    Some((*fate, delay.unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(packets: impl IntoIterator<Item = Packet>) -> Vec<u8> {
        let (mut ring, mut file) = (ring(), Vec::new());
        packets.into_iter().for_each(|packet| ring.push(packet));
        let nodes = ["n1", "n2"].map(|name| (name.to_owned(), Ipv4Addr::LOCALHOST));
        write(&mut ring, &nodes, Some("{}"), &mut file).expect("written");
        file
    }

    fn packet(second: u8, fate: Fate, size: usize) -> Packet {
        Packet {
            at_us: u64::from(second) * 1_000_000 + 7,
            delay_us: u32::from(second % 3) * 1500,
            link: (second % 2, 1 - second % 2),
            fate,
            bytes: vec![second; size].into(),
        }
    }

    #[test]
    fn file_keeps_names_times_and_fates() {
        let packets = Vec::from_iter((0..).zip(FATES).map(|(at, (fate, _))| packet(at, fate, 41)));
        let file = written(packets.clone());
        let traffic = Traffic::read(&file[..]).expect("read");
        assert_eq!(traffic.packets, packets);
        assert_eq!(traffic.nodes, ["n1", "n2"]);
        assert_eq!(traffic.protos.as_deref(), Some("{}"));
        assert!(traffic.coverage.contains("the whole run"));
        assert!(Traffic::read(&file[..file.len() - 9]).is_err());
    }

    #[test]
    fn full_ring_states_the_part_that_it_covers() {
        let file = written((0..50).map(|at| packet(at, Fate::Delivered, 1_000_000)));
        assert!(file.len() < RING_MB * 1_000_000);
        let coverage = Traffic::read(&file[..]).expect("read").coverage;
        assert!(coverage.contains("only 19.000 s to 49.000 s"), "{coverage}");
    }
}
