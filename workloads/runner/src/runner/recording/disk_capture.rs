//! Keeps an in-memory record of the changes to the nodes' files. If the run is invalid because a read missed a write,
//! that record is used to trace what happened to the write on each disk.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use checker::Verdict;
use checker::history::{Nanos, OpId};
use ordeal_model::disks::{DiskEvent, DiskRecord, Period};
use ordeal_model::recorder::Recorder;
use ordeal_model::traffic::Traffic;
use ordeal_model::{Ring, disks, traffic};
use ordeal_report::{Diagnosis, Life, ReportInput};
use parking_lot::Mutex;

use super::Recording;
use crate::runner::Run;

/// A recording in progress.
pub(crate) struct DiskCapture {
    ring: Arc<Mutex<Ring<DiskEvent>>>,
    recorder: Arc<Recorder>,
    from: Nanos,
}

impl Run<'_> {
    /// Starts recording the changes to the nodes' files. Returns `None` unless the run traces its writes, and every
    /// node has a simulated disk.
    pub(crate) fn start_disk_capture(&self, recording: &Recording) -> Option<DiskCapture> {
        let lab = self.cluster.lab().filter(|_| self.config.traces_writes())?;
        let (ring, zero) = (
            Arc::new(Mutex::new(disks::ring())),
            recording.recorder.instant(Nanos(0)),
        );
        for (node, name) in self
            .cluster
            .members
            .iter()
            .map(|it| it.id.to_string())
            .enumerate()
        {
            let ring = ring.clone();
            let observer = move |file| {
                // The clock is read under the lock, so that the events of all disks are in order of time.
                let mut ring = ring.lock();
                let at_ns = zero.elapsed().as_nanos() as u64;
                ring.push(DiskEvent { at_ns, node, file });
            };
            lab.watch_files(&name.parse().ok()?, Box::new(observer))?;
        }
        recording.freeze_at_violation(ring.clone());
        Some(DiskCapture {
            ring,
            recorder: recording.recorder.clone(),
            from: recording.recorder.now(),
        })
    }
}

impl DiskCapture {
    pub(crate) fn finish(self) -> DiskRecord {
        let period = Period {
            from_ns: self.from.0,
            to_ns: self.recorder.now().0,
        };
        DiskRecord::take(&mut self.ring.lock(), period)
    }
}

/// For an invalid run, traces the write that a read missed through the recorded disk changes and packets. A run that
/// has just ended passes its `record` of the disks, which is then saved in `dir`. Without one, the record is read from
/// `dir`.
pub(crate) fn life(
    dir: &Path,
    input: &ReportInput<'_>,
    diagnosis: &Diagnosis,
    record: Option<DiskRecord>,
) -> Option<Life> {
    let Verdict::Illegal(found) = &input.analysis?.verdict else {
        return None;
    };
    let record = match record {
        Some(record) => {
            super::capture::keep(dir, disks::FILE, |out| record.write(out));
            Ok(record)
        }
        None => DiskRecord::read(BufReader::new(File::open(dir.join(disks::FILE)).ok()?)),
    };
    let example = diagnosis.example.iter().map(|it| it.write);
    let suspects: Vec<OpId> = example.chain(found.operations.iter().map(|it| it.id)).collect();
    match record {
        Ok(record) => Life::of(
            input.history,
            &suspects,
            &record,
            &traffic(dir).unwrap_or_default().packets,
        ),
        Err(error) => Some(Life::unknown(&format!(
            "{} cannot be read: {error:#}",
            disks::FILE
        ))),
    }
}

fn traffic(dir: &Path) -> Result<Traffic> {
    Traffic::read(File::open(dir.join(traffic::FILE))?)
}
