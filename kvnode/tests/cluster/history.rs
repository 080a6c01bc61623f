//! Clients that read and write a few keys at random nodes, and record a history for the checker.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Instant;

use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use checker::{CheckOptions, Verdict, check};
use parking_lot::Mutex;
use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::harness::{eventually, now};
use crate::http;

const CLIENTS_PER_KEY: usize = 2;

/// A load that runs until it is checked or dropped.
pub(crate) struct Recording {
    log: Arc<Log>,
    clients: Vec<JoinHandle<()>>,
}

struct Log {
    begun: Instant,
    events: Mutex<Vec<Event>>,
    stop: AtomicBool,
}

impl Log {
    /// Records an invocation as a new process, which it returns.
    fn invoke(&self, f: &'static str, key: &str, value: &Value) -> ProcessId {
        self.record(None, EventKind::Invoke, f, key, value)
    }

    fn record(
        &self,
        process: Option<ProcessId>,
        kind: EventKind,
        f: &'static str,
        key: &str,
        value: &Value,
    ) -> ProcessId {
        let mut events = self.events.lock();
        let (index, time) = (events.len() as u64, Nanos(self.begun.elapsed().as_nanos() as u64));
        let process = process.unwrap_or(ProcessId(index));
        let mut event = Event::new(index, time, process, kind, f, value.clone());
        event.key = Some(Value::from(key));
        events.push(event);
        process
    }

    fn request(&self, node: SocketAddr, key: &str, written: Option<String>) {
        let (f, query) = written
            .as_ref()
            .map_or(("get", String::new()), |value| ("set", format!("&value={value}")));
        let mut value = written.as_deref().map_or(Value::Nil, Value::from);
        let process = self.invoke(f, key, &value);
        let kind = match http::request(
            node,
            "GET",
            &format!("/{f}?key={key}&deadline_ms=500{query}"),
            b"",
        ) {
            Ok(answer) if matches!(answer.status, 200 | 404) => {
                if written.is_none() {
                    value = Value::from(answer.json()["value"].clone());
                }
                EventKind::Ok
            }
            Ok(answer) if answer.json()["outcome"] == "not_applied" => EventKind::Fail,
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => EventKind::Fail,
            _ => EventKind::Info,
        };
        self.record(Some(process), kind, f, key, &value);
    }
}

impl Recording {
    pub(crate) fn start(nodes: &[SocketAddr], keys: &[&'static str]) -> Recording {
        let log = Arc::new(Log {
            begun: now(),
            events: Mutex::default(),
            stop: AtomicBool::new(false),
        });
        let clients = (0..).zip(keys.repeat(CLIENTS_PER_KEY)).map(|(client, key)| {
            let (log, nodes) = (log.clone(), nodes.to_vec());
            std::thread::spawn(move || {
                let mut rng = ChaCha8Rng::seed_from_u64(client);
                for number in (0..).take_while(|_| !log.stop.load(Ordering::Relaxed)) {
                    let written = rng.random_bool(0.3).then(|| format!("{client}.{number}"));
                    log.request(*nodes.choose(&mut rng).expect("a node"), key, written);
                    kvnode::env::clock::block(std::time::Duration::from_millis(5));
                }
            })
        });
        let clients = clients.collect();
        Recording { log, clients }
    }

    /// Waits until ten more writes to a key have been acknowledged.
    pub(crate) fn serves(&self, key: &str) {
        let (from, key) = (self.log.events.lock().len(), Some(Value::from(key)));
        let is_write = |event: &&Event| event.kind == EventKind::Ok && &*event.f == "set" && event.key == key;
        eventually("writes succeed", || {
            (self.log.events.lock()[from..].iter().filter(is_write).count() >= 10).then_some(())
        });
    }

    /// Records that `recovery` rolls a key back to this value, or deletes it. No other loss is valid.
    pub(crate) fn rolled_back(&self, key: &str, value: Option<&str>, recovery: impl FnOnce()) {
        let (f, value) = value.map_or(("delete", Value::Nil), |value| ("set", Value::from(value)));
        let process = self.log.invoke(f, key, &value);
        recovery();
        self.log.record(Some(process), EventKind::Ok, f, key, &value);
    }

    /// Stops the clients, and asserts that their history is linearizable.
    pub(crate) fn check(mut self) {
        self.log.stop.store(true, Ordering::Relaxed);
        self.clients
            .drain(..)
            .for_each(|client| client.join().expect("no client panics"));
        let events = std::mem::take(&mut *self.log.events.lock());
        let history = History::from_events(Header::for_model("kv"), events).expect("a well-formed history");
        match check(&history, &CheckOptions::default())
            .expect("a history of the model")
            .verdict
        {
            Verdict::Linearizable(_) => {}
            Verdict::Illegal(found) => panic!("the history is not linearizable: {}", found.sentence),
            Verdict::Unknown(why) => panic!("the verdict is unknown: {why}"),
        }
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        self.log.stop.store(true, Ordering::Relaxed);
    }
}
