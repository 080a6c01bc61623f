//! Chooses the flags that shape the load of a run.

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::args::Flags;
use super::experiment::{Random, Scenario};
use super::space::{Space, Supported, WATCH_DELETE};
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

/// A kind of load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Style {
    /// The workload's own mix.
    Plain,
    /// Bursts on a few keys, so that operations race.
    Contended,
    /// Mostly writes, so that logs grow and faults have something to lose.
    Writes,
    /// No reads before the final ones, so that reads neither force nor wait for a sync.
    WritesOnly,
    /// Clients at every node that only read, and so keep reading while the writers hang.
    Readers,
}

/// The styles that suit a scenario, the best first.
fn styles(scenario: Scenario) -> &'static [Style] {
    use Style::{Contended, Plain, Readers, Writes, WritesOnly};
    match scenario {
        Scenario::Quiet => &[Contended, Contended, Plain, Readers],
        Scenario::Failover | Scenario::Elections => &[Readers, Readers, Plain, Writes],
        Scenario::Outage | Scenario::Tears | Scenario::Damage | Scenario::Disks => {
            &[Writes, Writes, WritesOnly, Plain]
        }
        Scenario::Lagging | Scenario::Crashes | Scenario::Relay | Scenario::Absence => {
            &[Writes, Writes, Plain]
        }
        _ => &[Plain, Contended, Writes, Readers],
    }
}

/// The load flags for a scenario: the best match, or a random variation if `varied` is set.
pub(super) fn draw(
    space: &Space,
    workload: &Supported,
    scenario: Scenario,
    nodes: u8,
    varied: bool,
    random: &mut Random,
) -> Flags {
    let mut load = Load {
        flags: Flags::new(),
        varied,
        random,
    };
    let style = load.pick(styles(scenario));
    // A client program is a process for each client, which is slow to start. Transactions need many to interleave.
    let clients = match space.has_client_program && !workload.is_transactional() {
        true => load.pick(&[12, 12, 6, 30]),
        false if space.has_client_program => load.pick(&[30, 30, 12]),
        false => load.pick(&[30, 30, 30, 12, 4, 60]),
    };
    let clients = (space.pins.get("concurrency").and_then(|it| it.parse().ok())).unwrap_or(clients);
    load.set("concurrency", &[clients]);
    match style {
        _ if scenario == Scenario::Absence => load.set("rate", &[10_000]),
        // The number of clients limits the number of watches. Only at a low rate do most deletions get a watch that
        // starts at them.
        _ if workload.workload.name == WATCH_DELETE => load.set("rate", &[150, 150, 75, 600]),
        Style::Plain | Style::Readers => load.set("rate", &[1500, 1500, 3000, 300]),
        _ => load.set("rate", &[2500, 2500, 5000, 600]),
    }
    if style == Style::Contended {
        load.set("keys", &[4, 2, 3, 6]);
        // The create workload has bursts of its own.
        if workload.workload.name != "create" {
            load.set("arrivals", &["burst:10", "burst:30", "even", "stagger"]);
        }
    } else {
        load.set("keys", &[10, 10, 4, 40]);
        load.set("key-distribution", &["uniform", "uniform", "zipf"]);
    }
    if RANDOM.contains(&workload.workload.name) {
        // Retiring keys early makes it less likely that a lost write is overwritten.
        let appends = workload.operations.iter().any(|f| matches!(*f, "append" | "add"));
        match style {
            Style::Writes | Style::WritesOnly if !appends => load.set("ops-per-key", &[40, 40, 100]),
            _ => load.set("ops-per-key", &[400, 400, 100, 40]),
        }
        load.mix(style, &workload.operations, usize::from(nodes), clients);
    }
    if style == Style::Readers {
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
                // Every append stays visible, so none is lost unnoticed.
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
