//! Records the traffic between nodes, and keeps it and the responses if the run is not valid.
//!
//! The verdict comes later, and may come from another process. Until then, the files have provisional names.

use std::fs::{self, File};
use std::io::{BufReader, BufWriter, Write};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Result, bail};
use checker::history::Nanos;
use nemesis::backend::lab::{Lab, TappedPacket};
use ordeal_cluster::drivers;
use ordeal_model::recorder::Recorder;
use ordeal_model::redacted::write_report;
use ordeal_model::simulation::log_zone;
use ordeal_model::traffic::{Keep, Packet, Traffic};
use ordeal_model::{ProtoDecoder, Ring, Validity, responses, traffic};
use ordeal_report::{Captured, Details, Exhibits, LogLead, ReportInput, Subject, diagram};
use parking_lot::Mutex;

use super::Recording;
use crate::runner::Run;
use crate::runner::process::signals::Signals;

/// A recording in progress. Dropping it writes its files.
pub(crate) struct Capture {
    dir: PathBuf,
    keep: Option<Keep>,
    recorder: Arc<Recorder>,
    nodes: Vec<(String, Ipv4Addr)>,
    protos: Option<String>,
    packets: Option<Arc<Mutex<Ring<Packet>>>>,
}

impl Run<'_> {
    pub(crate) fn start_capture(&self, recording: &Recording) -> Capture {
        let keep = self.config.capture;
        let lab = self.cluster.lab().filter(|_| keep != Some(Keep::None));
        let nodes = lab.iter().flat_map(Lab::nodes).map(ToString::to_string);
        Capture {
            dir: self.dir.path().to_owned(),
            keep,
            recorder: recording.recorder.clone(),
            nodes: nodes.zip((0..).map(nemesis::backend::lab::address_of)).collect(),
            protos: self.config.system.protos(),
            packets: lab.and_then(|lab| record_packets(&lab, recording)),
        }
    }
}

/// Returns `None` if the lab has no switch.
fn record_packets(lab: &Lab, recording: &Recording) -> Option<Arc<Mutex<Ring<Packet>>>> {
    let ring = Arc::new(Mutex::new(traffic::ring()));
    let (shared, zero) = (ring.clone(), recording.recorder.instant(Nanos(0)));
    let observer = move |packet: TappedPacket<'_>| {
        let now = Instant::now();
        let delay = packet.sent.map_or(0, |sent| (now - sent).as_micros());
        shared.lock().push(Packet {
            at_us: (now - zero).as_micros() as u64,
            delay_us: delay.try_into().unwrap_or(u32::MAX),
            link: (packet.from as u8, packet.to as u8),
            fate: packet.fate,
            bytes: packet.bytes.into(),
        });
    };
    recording.freeze_at_violation(ring.clone());
    lab.tap(Box::new(observer)).then_some(ring)
}

impl Drop for Capture {
    fn drop(&mut self) {
        save(&self.dir, responses::FILE, |out| {
            self.recorder.responses.write(out)
        });
        if let Some(ring) = &self.packets {
            save(&self.dir, traffic::FILE, |out| {
                traffic::write(&mut ring.lock(), &self.nodes, self.protos.as_deref(), out)
            });
        }
        apply_flag(&self.dir, self.keep);
    }
}

fn provisional(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("unchecked-{name}"))
}

/// A failure is only reported, because no verdict rests on these files.
fn save(dir: &Path, name: &str, write: impl FnOnce(&mut dyn Write) -> Result<()>) {
    let path = provisional(dir, name);
    let attempt = || {
        let mut out = BufWriter::with_capacity(1 << 18, File::create(&path)?);
        write(&mut out)?;
        anyhow::Ok(out.flush()?)
    };
    if let Err(error) = attempt() {
        nemesis::complain!("cannot write {}: {error:#}", path.display());
        let _ = fs::remove_file(&path);
    }
}

/// Writes the file `name` in `dir`, and gives it its final name at once. For use after the run has been checked, when
/// it is known that the file is to be kept.
pub(crate) fn keep(dir: &Path, name: &str, write: impl FnOnce(&mut dyn Write) -> Result<()>) {
    save(dir, name, write);
    settle(dir, name, true);
}

/// Gives a provisional file its name, or deletes it. There may be none.
fn settle(dir: &Path, name: &str, is_kept: bool) {
    let _ = match is_kept {
        true => fs::rename(provisional(dir, name), dir.join(name)),
        false => fs::remove_file(provisional(dir, name)),
    };
}

/// Keeps or deletes the traffic at once if `--capture` was given.
pub(crate) fn apply_flag(dir: &Path, keep: Option<Keep>) {
    if let Some(keep) = keep {
        settle(dir, traffic::FILE, keep == Keep::All);
    }
}

/// Keeps or deletes the files of a checked run, draws its diagram, and returns what its reports show of them.
pub(crate) fn exhibits(
    dir: &Path,
    input: &ReportInput<'_>,
    details: &Details,
    signals: Option<&Signals>,
) -> Exhibits {
    let validity = details.assessment.validity();
    for name in [traffic::FILE, responses::FILE] {
        settle(dir, name, validity != Validity::Valid);
    }
    let subject = Subject::of(input, details.diagnosis.as_ref());
    let mut exhibits = Exhibits::default();
    let operations = subject.invocations(input);
    if !operations.is_empty() {
        if let Ok(file) = File::open(dir.join(responses::FILE)) {
            exhibits.responses = responses::read(BufReader::new(file), &operations);
        }
        let clock = (input.run.started.parse().ok(), log_zone(dir));
        for node in &input.run.nodes {
            if let Ok(log) = File::open(dir.join(&node.log_path)) {
                let sizes = ordeal_judge::node_log::sizes(&dir.join(&node.name));
                exhibits
                    .leads
                    .extend(LogLead::read(&node.name, log, &clock, &sizes, &subject));
            }
        }
    }
    let draw = |file| {
        // Drawing a full ring takes seconds.
        if validity != Validity::Invalid && signals.and_then(Signals::came).is_some() {
            bail!("the run was interrupted. Use `workloads analyze`");
        }
        let traffic = Traffic::read(file)?;
        if traffic.packets.is_empty() {
            return Ok(Captured::Silence);
        }
        let start = |protos| ProtoDecoder::start(&drivers()?, protos);
        let decoder = traffic.protos.as_deref().map(start).transpose();
        let page = diagram::page(input, &subject, &exhibits, &traffic, decoder);
        write_report(&dir.join(traffic::DIAGRAM), page)?;
        anyhow::Ok(Captured::Drawn(traffic.coverage))
    };
    if let Ok(file) = File::open(dir.join(traffic::FILE)) {
        exhibits.traffic = draw(file).unwrap_or_else(|error| Captured::Failed(format!("{error:#}")));
    }
    exhibits
}
