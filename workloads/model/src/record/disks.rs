//! `disks.bin`: the latest changes to the nodes' files, with the bytes that were written.
//!
//! The first line is JSON with the period that the file covers and the number of changes. Each change is a line of
//! JSON, followed by its bytes.

use std::io::{BufRead, Read, Write};

use anyhow::{Result, ensure};
use nemesis::disk::FileEvent;
use serde::{Deserialize, Serialize};

use super::ring::Ring;

pub const FILE: &str = "disks.bin";
pub const RING_MB: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskEvent {
    /// On the history's clock.
    pub at_ns: u64,
    /// The node's index in the history's header.
    pub node: usize,
    pub file: FileEvent,
}

/// The period in which no change is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    pub from_ns: u64,
    pub to_ns: u64,
}

/// The contents of `disks.bin`.
#[derive(Debug, PartialEq, Eq)]
pub struct DiskRecord {
    pub period: Period,
    /// In order of time.
    pub events: Vec<DiskEvent>,
}

pub fn ring() -> Ring<DiskEvent> {
    Ring::new(RING_MB * 1_000_000, |DiskEvent { file, .. }| {
        file.data.capacity() + file.path.capacity() + file.cause.capacity()
    })
}

impl DiskRecord {
    /// Moves the events of the ring buffer, which recorded during `period`, into a record. If the buffer dropped events
    /// at either end, narrows the period to the part that is complete.
    pub fn take(ring: &mut Ring<DiskEvent>, mut period: Period) -> Self {
        let events = Vec::from(ring.take());
        // The events of one call can have the same time, and the ring may hold only some of them.
        if ring.lacks_start {
            period.from_ns = events.first().map_or(u64::MAX, |it| it.at_ns + 1);
        }
        if ring.lacks_end {
            period.to_ns = events.last().map_or(0, |it| it.at_ns.saturating_sub(1));
        }
        Self { period, events }
    }

    pub fn write(&self, out: &mut dyn Write) -> Result<()> {
        writeln!(
            out,
            "{}",
            serde_json::to_string(&(self.period, self.events.len()))?
        )?;
        for event in &self.events {
            writeln!(out, "{}", serde_json::to_string(&(event, event.file.data.len()))?)?;
            out.write_all(&event.file.data)?;
        }
        Ok(())
    }

    /// Reads what [`Self::write`] wrote. A truncated file is an error, because the analysis would miss the later writes
    /// and wrongly conclude that a node had no copy of a value.
    pub fn read(mut file: impl BufRead) -> Result<Self> {
        let mut line = String::new();
        file.read_line(&mut line)?;
        let (period, count): (Period, usize) = serde_json::from_str(&line)?;
        let mut events = Vec::new();
        for _ in 0..count {
            line.clear();
            file.read_line(&mut line)?;
            let (mut event, length): (DiskEvent, u64) = serde_json::from_str(&line)?;
            let read = file.by_ref().take(length).read_to_end(&mut event.file.data)?;
            ensure!(read as u64 == length, "it ends within a write");
            events.push(event);
        }
        Ok(Self { period, events })
    }
}

#[cfg(test)]
mod tests {
    use nemesis::disk::FileChange;

    use super::*;

    const WHOLE: Period = Period {
        from_ns: 0,
        to_ns: 1000,
    };

    fn event(at_ns: u64, size: usize) -> DiskEvent {
        let file = FileEvent {
            inode: Some(2),
            path: "log".to_owned(),
            change: FileChange::Rename,
            cause: "write".to_owned(),
            is_fault: false,
            call: 1,
            data: vec![b'\n'; size],
        };
        DiskEvent { at_ns, node: 1, file }
    }

    #[test]
    fn file_keeps_its_events_and_is_refused_if_it_is_cut_short() {
        let (period, events) = (WHOLE, vec![event(1, 0), event(2, 9)]);
        let (record, mut file) = (DiskRecord { period, events }, Vec::new());
        record.write(&mut file).expect("written");
        assert_eq!(DiskRecord::read(&file[..]).expect("read"), record);
        assert!((0..file.len()).all(|length| DiskRecord::read(&file[..length]).is_err()));
    }

    #[test]
    fn full_ring_narrows_the_period() {
        let mut ring = ring();
        (0..100).for_each(|at| ring.push(event(at, 1_000_000)));
        ring.freeze();
        (100..200).for_each(|at| ring.push(event(at, 1_000_000)));
        let record = DiskRecord::take(&mut ring, WHOLE);
        assert_eq!(record.events.len(), RING_MB - 1);
        assert_eq!((record.period.from_ns, record.period.to_ns), (38, 98));
    }
}
