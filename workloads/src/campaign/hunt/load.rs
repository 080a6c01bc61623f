//! Chooses the flags that shape the load of a run.

use std::ops::Range;

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::args::Flags;
use super::experiment::Random;
use super::space::{Space, Supported, WATCH_DELETE};
use super::timeline::log_uniform;
use crate::config::storm;
use crate::system::is_read;

/// Workloads that draw each operation at random, so that any mix of them is a fair test. The others follow a script.
const RANDOM: [&str; 8] = [
    "mix",
    "register",
    "cas-register",
    "kv",
    "append",
    "retries",
    "set",
    "counter",
];
/// The rates that a varied load is drawn from, in operations per second.
const RATES: Range<f64> = 10.0..6000.0;
/// The rates of [`Style::Sparse`].
const LOW_RATES: Range<f64> = 10.0..50.0;
/// A key is replaced after about this many seconds at most, so that each scenario has keys of its own.
const KEY_LIFE_S: f64 = 4.0;

/// A kind of load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// The workload's own mix.
    Plain,
    /// Bursts on a few keys, so that operations race.
    Contended,
    /// Mostly writes, so that logs grow and faults have something to lose.
    Writes,
    /// No reads during faults, so that reads neither force nor wait for a sync.
    WritesOnly,
    /// Clients at every node that only read, and so keep reading while the writers hang.
    Readers,
    /// Few operations, so that nodes catch up from logs and not from snapshots, and background work has the disk.
    Sparse,
    /// As many writes as the system takes.
    Flood,
    /// A moderate rate, and enough clients for several leaders at once.
    Storm,
}

/// The style and the rate of a run: the first of the `styles`, or any if `varied` is set.
pub(super) fn choose(
    workload: &Supported,
    styles: &[Style],
    varied: bool,
    random: &mut Random,
) -> (Style, f64) {
    let style = *styles.choose(random).filter(|_| varied).unwrap_or(&styles[0]);
    let rate = match style {
        Style::Flood => 10_000.0,
        Style::Storm if varied => log_uniform(storm::RATE / 4.0..storm::RATE, random),
        Style::Storm => storm::RATE,
        Style::Sparse => log_uniform(LOW_RATES, random),
        _ if varied && random.random_bool(0.5) => log_uniform(RATES, random),
        // The number of clients limits the number of watches. So keep the rate low, or most deletions would get no
        // watch that starts at their revision.
        _ if workload.workload.name() == WATCH_DELETE => 150.0,
        Style::Plain | Style::Readers => 1500.0,
        _ => 2500.0,
    };
    (style, rate)
}

/// The flags of such a load. `throughput` is the highest rate that the system has reached, or zero.
pub(super) fn draw(
    space: &Space,
    workload: &Supported,
    (style, rate, throughput): (Style, f64, f64),
    nodes: u8,
    varied: bool,
    random: &mut Random,
) -> Flags {
    let mut load = Load {
        flags: Flags::new(),
        varied,
        random,
    };
    // A client program is a process for each client, which is slow to start. Transactions need many to interleave.
    let clients = match space.has_client_program && !workload.is_transactional() {
        true => load.pick(&[12, 12, 6, 30]),
        false if space.has_client_program => load.pick(&[30, 30, 12]),
        false if style == Style::Storm && workload.workload.model() == "kv" => storm::CLIENTS.into(),
        false => load.pick(&[30, 30, 30, 12, 4, 60]),
    };
    let clients = (space.pins.get("concurrency").and_then(|it| it.parse().ok())).unwrap_or(clients);
    load.set("concurrency", &[clients]);
    load.set("rate", &[rate.ceil()]);
    let style = if style == Style::Flood {
        Style::Writes
    } else {
        style
    };
    let keys = load.pick(if style == Style::Contended {
        &[4, 2, 3, 6]
    } else {
        &[10, 10, 4, 40]
    });
    load.set("keys", &[keys]);
    if style == Style::Contended {
        // The create workload has bursts of its own.
        if workload.workload.name() != "create" {
            load.set("arrivals", &["burst:10", "burst:30", "even", "stagger"]);
        }
    } else {
        load.set("key-distribution", &["uniform", "uniform", "zipf"]);
    }
    if RANDOM.contains(&workload.workload.name()) {
        // Retiring keys early makes it less likely that a lost write is overwritten.
        let appends = workload.operations.iter().any(|f| matches!(*f, "append" | "add"));
        let operations = match style {
            Style::Writes | Style::WritesOnly if !appends => load.pick(&[40, 40, 100]),
            _ => load.pick(&[400, 400, 100, 40]),
        };
        let reached = if throughput > 0.0 {
            rate.min(throughput)
        } else {
            rate
        };
        let within_life = (reached * KEY_LIFE_S / f64::from(keys)) as u32;
        // A counter's own keys are short-lived already.
        if workload.workload.name() != "counter" {
            load.set("ops-per-key", &[operations.min(within_life.max(10))]);
        }
        load.mix(style, &workload.operations, usize::from(nodes), clients);
    }
    if matches!(style, Style::Readers | Style::Storm) {
        // A request that waits at a paused leader is answered when it resumes.
        load.set("timeout", &["2s", "2s", "5s", "10s"]);
    }
    load.flags
}

struct Load<'a> {
    flags: Flags,
    varied: bool,
    random: &'a mut Random,
}

impl Load<'_> {
    /// The first choice, or any if the load is varied.
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        let any = choices.choose(self.random).filter(|_| self.varied);
        *any.unwrap_or(&choices[0])
    }

    fn set<T: Copy + ToString>(&mut self, flag: &str, choices: &[T]) {
        let value = self.pick(choices).to_string();
        self.flags.insert(flag.to_owned(), value);
    }

    /// Sets which clients send which of the `operations`, and how often.
    fn mix(&mut self, style: Style, operations: &[&str], nodes: usize, clients: usize) {
        let read = operations.iter().find(|f| is_read(f));
        if let (Style::Readers, Some(read)) = (style, read)
            && clients >= 2 * nodes
        {
            // Clients are assigned to the nodes in turn.
            let readers = (clients / 3).max(nodes) / nodes * nodes;
            self.set("reserve", &[format!("{readers}:{read}").as_str()]);
        }
        let shuffled = self.varied && self.random.random_bool(0.3);
        let mut weights = Vec::new();
        for f in operations {
            let weight = match (style, *f) {
                (Style::WritesOnly, f) if is_read(f) => continue,
                // Prefer appends: a later write never overwrites one, so its loss is always noticed.
                (Style::Writes | Style::WritesOnly, "append" | "add") => 12,
                (Style::Writes | Style::WritesOnly, "set") => 4,
                (Style::Writes | Style::WritesOnly, f) => 1 + u32::from(is_read(f)),
                _ if shuffled => self.pick(&[1, 3, 10]),
                _ => return,
            };
            weights.push(format!("{f}:{weight}"));
        }
        self.set("weights", &[weights.join(",").as_str()]);
    }
}
