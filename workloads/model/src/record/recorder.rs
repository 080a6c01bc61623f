//! Writes a run's history to its file.
//!
//! Verdicts depend on the recorded order. An event is timestamped, numbered and serialized under one lock, so the
//! file is in timestamp order. An invocation is recorded before its request is written, and a completion after the
//! whole response is read. A narrower interval could cause a false positive.
//!
//! The file has a separate lock, so that writing does not block recording. Otherwise a slow disk would look like a slow
//! system under test.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use checker::history::{Event, EventKind, Header, History, Nanos, Process, ProcessId, Value, Writer};
use parking_lot::Mutex;

use super::notation::Notation;
use super::responses::Responses;
use crate::generator::Invocation;
use crate::system::{ErrorCode, Outcome};

/// Maximum size of the unwritten lines in bytes: minutes of most loads. Beyond it, clients block on the disk.
const MOST_WAITING: usize = 64 << 20;

/// Records one run.
#[derive(Debug)]
pub struct Recorder {
    start: Instant,
    notation: Notation,
    /// They are not part of the history.
    pub responses: Responses,
    inner: Mutex<Inner>,
    /// Locked before `inner` when flushing, so that lines stay in order.
    disk: Mutex<Disk>,
}

#[derive(Debug)]
struct Disk {
    file: File,
    /// The buffer that was written last, swapped with `Inner::lines` to reuse its capacity. Otherwise clients would
    /// reallocate the buffer between an invocation's timestamp and its request.
    written: Vec<u8>,
}

#[derive(Debug)]
struct Inner {
    /// Receives every event as it is recorded.
    listener: Option<Sender<Event>>,
    /// The lines that are not written to the file yet.
    lines: Vec<u8>,
    next_index: u64,
    last_event: Nanos,
    /// The first write error. Nothing is recorded after it, so that the written prefix can still be checked.
    broken: Option<io::Error>,
}

impl Inner {
    fn append(&mut self, event: Event) {
        serde_json::to_writer(&mut self.lines, &event).expect("events are plain data");
        self.lines.push(b'\n');
        // Stop sending once the listener has disconnected.
        self.listener.take_if(|listener| listener.send(event).is_err());
    }
}

impl Recorder {
    /// Begins a history at `path`; its clock starts now. `listener` is sent every event in the order of the file.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn create(path: &Path, header: &Header, listener: Option<Sender<Event>>) -> io::Result<Self> {
        Self::over(File::create_new(path)?, header, listener)
    }

    /// Begins a history with the events of `earlier`, whose clock it continues. The operations that are open there end
    /// with an unknown outcome and this `error`.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn resume(
        path: &Path,
        header: &Header,
        listener: Option<Sender<Event>>,
        earlier: &History,
        error: &str,
    ) -> io::Result<Self> {
        let mut recorder = Self::create(path, header, listener)?;
        let inner = recorder.inner.get_mut();
        let mut open = BTreeMap::new();
        for event in earlier.events() {
            inner.next_index = event.index + 1;
            inner.last_event = event.time;
            if let Process::Client(process) = event.process {
                match event.kind {
                    EventKind::Invoke => open.insert(process.0, event.clone()),
                    _ => open.remove(&process.0),
                };
            }
            inner.append(event);
        }
        recorder.start -= Duration::from_nanos(inner.last_event.0);
        for invocation in open.into_values() {
            recorder.record(Event {
                kind: EventKind::Info,
                error: Some(error.to_owned()),
                rev: None,
                intended: None,
                other: serde_json::Map::new(),
                ..invocation
            });
        }
        Ok(recorder)
    }

    fn over(file: File, header: &Header, listener: Option<Sender<Event>>) -> io::Result<Self> {
        let file = Writer::new(file, header)?.into_inner()?;
        let inner = Inner {
            listener,
            lines: Vec::new(),
            next_index: 0,
            last_event: Nanos(0),
            broken: None,
        };
        Ok(Self {
            start: Instant::now(),
            notation: Notation::of(header),
            responses: Responses::new(),
            inner: Mutex::new(inner),
            disk: Mutex::new(Disk {
                file,
                written: Vec::new(),
            }),
        })
    }

    /// Now, on the run's clock.
    #[must_use]
    pub fn now(&self) -> Nanos {
        Nanos(u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// The time since the last event.
    pub fn quiet(&self) -> Duration {
        self.instant(self.inner.lock().last_event).elapsed()
    }

    /// The instant that is `at` on the run's clock.
    #[must_use]
    pub fn instant(&self, at: Nanos) -> Instant {
        self.start + Duration::from_nanos(at.0)
    }

    /// Records that a process begins an operation; to be called before the request is written.
    pub fn invoke(
        &self,
        process: ProcessId,
        node: &str,
        invocation: &Invocation,
        intended: Option<Nanos>,
    ) -> Nanos {
        let mut event = of_client(process, node, invocation, EventKind::Invoke);
        event.intended = intended;
        if let Some(repeat) = &invocation.repeat {
            event
                .other
                .insert(REQUEST.to_owned(), repeat.name.as_str().into());
        }
        self.notation.apply(&mut event, invocation);
        self.record(event)
    }

    /// Records an operation's outcome; to be called after the whole response was read.
    pub fn complete(
        &self,
        process: ProcessId,
        node: &str,
        invocation: &Invocation,
        outcome: &Outcome,
    ) -> Nanos {
        let mut event = of_client(process, node, invocation, EventKind::Ok);
        match outcome {
            Outcome::Ok { value, rev } => {
                if let Some(value) = value {
                    event.value = value.clone();
                }
                event.rev = *rev;
            }
            Outcome::Mismatch { current } => {
                event.kind = EventKind::Fail;
                event.error = Some("mismatch".to_owned());
                event.current = current.clone();
            }
            Outcome::Fail { error } => {
                event.kind = EventKind::Fail;
                // A failure whose message happens to be `mismatch` must not be read as a cas mismatch.
                event.error = Some(if error == "mismatch" {
                    "refused: mismatch".into()
                } else {
                    ErrorCode::redact(error)
                });
            }
            Outcome::Info { error } => {
                event.kind = EventKind::Info;
                event.error = Some(ErrorCode::redact(error));
            }
        }
        self.notation.apply(&mut event, invocation);
        self.record(event)
    }

    /// Marks all later operations as final ones, if the model distinguishes them.
    pub fn start_final_phase(&self) {
        self.notation.start_final_phase();
    }

    /// Records something that the nemesis is about to do or has seen.
    pub fn nemesis(&self, f: &str, value: serde_json::Value) -> Nanos {
        let f = f.to_owned();
        let mut event = Event::new(0, Nanos(0), ProcessId(0), EventKind::Info, f, Value::from(value));
        event.process = Process::Nemesis;
        self.record(event)
    }

    /// Writes the buffered events to the file, so that a killed run can be checked up to here. Does not block
    /// recording.
    ///
    /// # Errors
    /// The first write error, on this and every later call. The run should then stop.
    pub fn flush(&self) -> io::Result<()> {
        let Disk { file, written } = &mut *self.disk.lock();
        written.clear();
        {
            let mut inner = self.inner.lock();
            if let Some(e) = &inner.broken {
                return Err(io::Error::new(e.kind(), e.to_string()));
            }
            std::mem::swap(&mut inner.lines, written);
        }
        // The checker ignores a partly written last line.
        file.write_all(written).map_err(|e| {
            let reported = io::Error::new(e.kind(), e.to_string());
            let mut inner = self.inner.lock();
            inner.lines = Vec::new();
            inner.broken = Some(e);
            reported
        })
    }

    /// Timestamps, numbers and serializes an event under one lock.
    fn record(&self, mut event: Event) -> Nanos {
        let mut inner = self.inner.lock();
        let now = self.now();
        if inner.broken.is_some() {
            return now;
        }
        event.index = inner.next_index;
        event.time = now;
        inner.next_index += 1;
        inner.last_event = now;
        inner.append(event);
        let too_many = inner.lines.len() > MOST_WAITING;
        drop(inner);
        if too_many {
            // The next flush returns the same error.
            let _ = self.flush();
        }
        now
    }
}

/// The field of an invocation that holds its request id.
pub const REQUEST: &str = "request";

fn of_client(process: ProcessId, node: &str, invocation: &Invocation, kind: EventKind) -> Event {
    let mut event = Event::new(0, Nanos(0), process, kind, invocation.f, invocation.value.clone());
    event.key = (!invocation.key.is_empty()).then(|| Value::from(invocation.key.as_str()));
    event.node = Some(node.to_owned());
    event
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker::history::History;
    use std::io::Read;
    use std::os::fd::OwnedFd;
    use std::thread;

    #[test]
    fn a_disk_that_takes_nothing_holds_up_nobody_who_records() {
        let (mut there, disk) = io::pipe().expect("a pipe");
        let disk = File::from(OwnedFd::from(disk));
        let recorder = Recorder::over(disk, &Header::for_model("register"), None).expect("the header");
        let set = |value: i64| {
            let set = Invocation::new("set", "", Value::Int(value));
            recorder.invoke(ProcessId(0), "n1", &set, None);
            recorder.complete(ProcessId(0), "n1", &set, &Outcome::DONE);
        };
        // These events are more than a pipe can hold, so the flush will block.
        let first = 10_000;
        (0..first).for_each(set);
        let mut text = vec![0; 4096];
        let reading = thread::scope(|scope| {
            let flushing = scope.spawn(|| recorder.flush());
            // Once some bytes have arrived, the flush has started and is blocked on the full pipe.
            there.read_exact(&mut text).expect("the first events");
            (first..first + 10).for_each(set);
            let reading = thread::spawn(move || there.read_to_end(&mut text).map(|_| text));
            flushing.join().expect("no panic").expect("written");
            recorder.flush().expect("written");
            reading
        });
        drop(recorder);
        let text = reading.join().expect("no panic").expect("read");
        let history = History::read(&text, None, &Default::default()).expect("a history");
        let written = history.operations().map(|set| set.input().as_int());
        assert!(written.eq((0..first + 10).map(Some)));
    }
}
