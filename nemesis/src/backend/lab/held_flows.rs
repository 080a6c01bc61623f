//! Holds one direction of a TCP connection at the receiving end of its link in the lab's switch.
//!
//! If the switch only delayed the packets, the sender would back off, and would lose its unsent bytes if it gave up on
//! the connection. So the switch acknowledges the bytes in the receiver's name, and becomes responsible for them: after
//! the release, it sends them until the receiver acknowledges them. It forges no acknowledgement before the receiver
//! has acknowledged all earlier bytes. TCP acknowledgements are cumulative, so the sender would otherwise never
//! retransmit an earlier segment that was lost.
//!
//! The forged segments have no TCP options, because the receiver would discard held bytes that carried their original
//! timestamp, which is outdated by then.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::rngs::ChaCha8Rng;
use units::Span;

use super::tcp::{ACK, Ends, FIN, RST, SYN, Segment, set_acknowledged};
use crate::backend::latch::{ConnectionLatches, Latch, Piece};
use crate::backend::stall;

/// The limit on the bytes that are held for one connection. Further bytes are dropped without an acknowledgement, so
/// the sender must retransmit them.
const MOST_BYTES: usize = 4 << 20;
/// The most bytes in one segment to the receiver.
const CHUNK: usize = 8192;
/// How long the receiver has to acknowledge a segment before it is sent again.
const RETRY: Duration = Duration::from_millis(50);
/// The window of a forged acknowledgement, before it is scaled.
const WINDOW: u16 = 512;

/// A packet that the switch must send.
#[derive(Debug)]
pub(super) enum Forged {
    /// A packet to deliver straight to the receiver of this link, bypassing the link's faults. If the packet carries
    /// data, the last field is the time at which the hold caught the connection.
    ToReceiver((usize, usize), Vec<u8>, Option<Instant>),
    /// To be switched as if this node had sent it.
    From(usize, Vec<u8>),
}

/// The connections that are held, or whose bytes are still being delivered.
#[derive(Debug, Default)]
pub(super) struct HeldFlows {
    pub(super) latches: Arc<ConnectionLatches>,
    flows: Vec<Flow>,
    /// When each open connection last carried data over a link that may stall it.
    last_data: HashMap<((usize, usize), Ends), Instant>,
    pub(super) forged: Vec<Forged>,
}

#[derive(Debug)]
struct Flow {
    latch: Arc<Latch>,
    /// When it was caught.
    since: Instant,
    link: (usize, usize),
    /// The template of the segments that are forged for the receiver. It has no data, the sequence number of the first
    /// byte that the receiver lacks, and the sender's latest acknowledgement and window.
    head: Segment<'static>,
    bytes: Vec<u8>,
    has_fin: bool,
    /// Whether the receiver has acknowledged everything before `bytes`.
    is_confirmed: bool,
    /// When the next segment may be sent to the receiver.
    due: Instant,
}

/// How far the sequence number `later` is ahead of `earlier`; `None` if it is behind.
fn distance(earlier: u32, later: u32) -> Option<usize> {
    usize::try_from(later.wrapping_sub(earlier) as i32).ok()
}

impl Flow {
    fn end(&self) -> u32 {
        self.head.sequence.wrapping_add(self.bytes.len() as u32)
    }

    fn acknowledgement(&self) -> Segment<'static> {
        Segment {
            ends: self.head.ends.reversed(),
            sequence: self.head.acknowledged,
            acknowledged: self.end(),
            window: WINDOW,
            ..self.head
        }
    }

    fn to_receiver(&self, segment: Segment<'_>) -> Forged {
        let since = (!segment.data.is_empty()).then_some(self.since);
        Forged::ToReceiver(self.link, segment.packet(), since)
    }

    fn to_sender(&self, segment: Segment<'_>) -> Forged {
        Forged::From(self.link.1, segment.packet())
    }

    /// Whether the switch must send a segment to the receiver at `due`. After the release, that is the held bytes or a
    /// reset. Before it, that is a probe, until the receiver has acknowledged everything before `bytes`.
    fn is_sending(&self) -> bool {
        self.latch.is_released() || !self.is_confirmed
    }
}

impl HeldFlows {
    /// Notes a segment on a link that may stall, and returns how long its connection was silent. `None` for the first.
    fn silence_before(&mut self, link: (usize, usize), segment: Segment<'_>) -> Option<Duration> {
        let (connection, now) = ((link, segment.ends), Instant::now());
        if segment.flags & RST != 0 {
            self.last_data
                .remove(&((link.1, link.0), segment.ends.reversed()));
        }
        let last = if segment.flags & (SYN | FIN | RST) != 0 {
            self.last_data.remove(&connection)
        } else if segment.data.is_empty() {
            None
        } else {
            self.last_data.insert(connection, now)
        };
        last.map(|last| now - last)
    }

    /// Ends the stalls on the links that no longer `may_stall`.
    pub(super) fn end_stalls(&mut self, may_stall: impl Fn((usize, usize)) -> bool) {
        self.last_data.retain(|(link, _), _| may_stall(*link));
        for flow in &self.flows {
            if flow.latch.until.is_some() && !may_stall(flow.link) {
                flow.latch.release();
            }
        }
    }

    /// Examines a packet that is about to arrive over a link with this `shortest_stall`. Returns whether it is withheld.
    pub(super) fn withholds(
        &mut self,
        link: (usize, usize),
        shortest_stall: Option<Span>,
        packet: &[u8],
        random: &mut ChaCha8Rng,
    ) -> bool {
        let is_watched = !self.flows.is_empty()
            || shortest_stall.is_some()
            || self.latches.is_active()
            || self.latches.decoder.get().is_some();
        let Some(segment) = is_watched.then(|| Segment::parse(packet)).flatten() else {
            return false;
        };
        let silence = shortest_stall.and_then(|_| self.silence_before(link, segment));
        if segment.flags & SYN != 0 {
            return false;
        }
        let piece = Piece {
            link,
            ports: segment.ends.ports(),
            sequence: segment.sequence,
            data: segment.data,
        };
        let text = self.latches.decode(piece);
        let head = Segment {
            flags: ACK,
            data: &[],
            ..segment
        };
        let is_own = |flow: &Flow| (flow.link, flow.head.ends) == (link, segment.ends);
        let stall = || stall::draw(shortest_stall?, silence, random).map(Latch::stall);
        if !segment.data.is_empty()
            && !self.flows.iter().any(is_own)
            && let Some(latch) = self.latches.catch(piece, text.as_deref()).or_else(stall)
        {
            self.flows.push(Flow {
                latch,
                since: Instant::now(),
                link,
                head: Segment {
                    acknowledged: segment.acknowledged.wrapping_sub(1),
                    ..head
                },
                bytes: Vec::new(),
                has_fin: false,
                is_confirmed: false,
                due: Instant::now(),
            });
        }
        let Some(flow) = self.flows.iter_mut().find(|flow| is_own(flow)) else {
            return false;
        };
        // Drop the sender's reset, so that the held bytes can still be delivered. The receiver still learns that the
        // sender has given up: when it acknowledges those bytes, the sender responds with another reset.
        if segment.flags & RST != 0 {
            return true;
        }
        let head = Segment {
            sequence: flow.head.sequence,
            ..head
        };
        let has_news = head != flow.head && distance(flow.head.acknowledged, head.acknowledged).is_some();
        if has_news {
            flow.head = head;
        }
        if flow.latch.is_released() || distance(flow.head.sequence, segment.sequence).is_none() {
            return false;
        }
        let new = distance(segment.sequence, flow.end()).and_then(|known| segment.data.get(known..));
        if let Some(new) = new.filter(|_| flow.bytes.len() < MOST_BYTES) {
            flow.bytes.extend(new);
            flow.has_fin |= segment.flags & FIN != 0;
        }
        // The opposite direction is not held, so the receiver still needs this segment's acknowledgement and window.
        // Pass them on without the data.
        self.forged.extend(has_news.then(|| flow.to_receiver(flow.head)));
        if flow.is_confirmed && !segment.data.is_empty() {
            self.forged.push(flow.to_sender(flow.acknowledgement()));
        }
        true
    }

    /// Examines a packet that the node `from` has just sent, which may come from the receiver of a held connection.
    ///
    /// Such a packet is changed to acknowledge the held bytes too. Linux drops a segment whose acknowledgement lags by
    /// more than a window (RFC 5961, 5.2), which would stall the direction that is not held.
    pub(super) fn observe(&mut self, from: usize, packet: &mut [u8]) {
        let Some(segment) = self.flows.first().and_then(|_| Segment::parse(packet)) else {
            return;
        };
        let is_own = |flow: &Flow| (flow.link.1, flow.head.ends) == (from, segment.ends.reversed());
        if segment.flags & RST != 0 {
            self.flows.retain(|flow| !is_own(flow));
        } else if segment.flags & ACK != 0
            && let Some(flow) = self.flows.iter_mut().find(|flow| is_own(flow))
            && let Some(taken) = distance(flow.head.sequence, segment.acknowledged)
        {
            flow.has_fin &= taken <= flow.bytes.len();
            flow.bytes.drain(..taken.min(flow.bytes.len()));
            if taken > 0 || !flow.is_confirmed {
                (flow.head.sequence, flow.due) = (segment.acknowledged, Instant::now());
            }
            set_acknowledged(packet, flow.end());
            if !std::mem::replace(&mut flow.is_confirmed, true) {
                self.forged.push(flow.to_sender(flow.acknowledgement()));
            }
        }
    }

    /// Queues the segments that are due in `forged`, and returns the time at which the next segment is due.
    pub(super) fn advance(&mut self, now: Instant) -> Option<Instant> {
        self.flows.retain_mut(|flow| {
            if !flow.is_sending() || now < flow.due {
                return true;
            }
            flow.due = now + RETRY;
            let mut segment: Segment<'_> = flow.head;
            if !flow.latch.is_released() {
                // Probe which bytes the receiver has. It responds to an old sequence number with an acknowledgement, as
                // it does to a keep-alive.
                segment.sequence = segment.sequence.wrapping_sub(1);
            } else if flow.latch.resets() {
                self.forged.push(flow.to_receiver(segment.reset()));
                self.forged.push(flow.to_sender(flow.acknowledgement().reset()));
                return false;
            } else if flow.bytes.is_empty() && !flow.has_fin {
                return false;
            } else {
                segment.data = &flow.bytes[..flow.bytes.len().min(CHUNK)];
                segment.flags |= if flow.has_fin && flow.bytes.len() <= CHUNK {
                    FIN
                } else {
                    0
                };
            }
            self.forged.push(flow.to_receiver(segment));
            true
        });
        let next = |flow: &Flow| match flow.is_sending() {
            true => Some(flow.due),
            false => flow.latch.until,
        };
        self.flows.iter().filter_map(next).min()
    }
}
