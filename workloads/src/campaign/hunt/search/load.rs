//! Chooses the load of a run: its rate, its clients and its mix of operations.

use std::time::Duration;

use ordeal_model::{Arrivals, KeyChoice, Reserved, Weighed, is_read};
use ordeal_runner::{Flag, storm};
use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::campaign::hunt::plans::timeline::log_uniform;
use crate::campaign::hunt::plans::timeouts;
use crate::campaign::hunt::runs::experiment::Random;
use crate::campaign::hunt::runs::load_spec::Load;
use crate::campaign::hunt::runs::pace::Pace;
use crate::campaign::hunt::space::{Space, Supported};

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
/// The rates of a light and of a heavy load, in operations per second.
const LIGHT: f64 = 150.0;
const HEAVY: f64 = 1500.0;
/// In a simulated run that mostly waits, the rate is lowered so that a long fault spans only as many operations as the
/// usual rate produces in this time.
pub(crate) const BUSY: Duration = Duration::from_secs(30);
/// A saturated system gets no more clients than it can serve in this many seconds.
const LATENCY_S: f64 = 0.25;
/// A key is replaced after about this many seconds at most, so that each scenario has keys of its own.
const KEY_LIFE_S: f64 = 4.0;

/// A kind of load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    /// The workload's own mix, at a light rate.
    Plain,
    /// Mostly writes, so that faults have something to lose.
    Writes,
    /// No reads during faults, so that reads neither force nor wait for a sync.
    WritesOnly,
    /// Clients at every node that only read, and so keep reading while the writers hang.
    Readers,
    /// Few operations, so that nodes catch up from logs and not from snapshots, and background work has the disk.
    Sparse,
    /// A light rate, and enough clients for several leaders at once.
    Storm,
    /// Like [`Self::Storm`], with enough writes that nodes take snapshots.
    Saves,
    /// Heavy bursts on a few keys, so that operations race.
    Races,
    /// Many writes, so that logs grow.
    Fill,
    /// As many writes as the system takes.
    Flood,
    /// The load of `workloads run`.
    Usual,
    /// Like [`Self::Usual`], for a scenario that mostly waits.
    Idle,
}

impl Style {
    const LIGHT: [Self; 5] = [
        Self::Plain,
        Self::Writes,
        Self::WritesOnly,
        Self::Readers,
        Self::Sparse,
    ];

    pub(crate) fn is_light(self) -> bool {
        Self::LIGHT.contains(&self)
    }

    /// Whether its rate may be more than the system can take.
    pub(crate) fn is_heavy(self) -> bool {
        matches!(self, Self::Races | Self::Fill | Self::Flood)
    }

    pub(crate) fn is_usual(self) -> bool {
        matches!(self, Self::Usual | Self::Idle)
    }

    /// Returns the style for a repeated run of a scenario. Half of the time, a light style is replaced by a random one
    /// among the light styles, `Races` and `Fill`, which suit any fault plan.
    pub(crate) fn vary(self, random: &mut Random) -> Self {
        let any = [&Self::LIGHT[..], &[Self::Races, Self::Fill]].concat();
        let other = any
            .choose(random)
            .filter(|_| self.is_light() && random.random_bool(0.5));
        other.map_or(self, |other| *other)
    }
}

/// Returns the rate of a run, in operations per second. A repeated run passes `random` to vary the rate.
///
/// A light load uses at most half of the system's measured capacity, because an overloaded system completes few
/// elections. A heavy load may request more than that capacity, which shows whether the measurement is still right.
pub(crate) fn rate(
    space: &Space,
    workload: &Supported,
    style: Style,
    pace: &Pace,
    random: Option<&mut Random>,
) -> f64 {
    let config = &space.config;
    let (wanted, share) = match style {
        _ if space.is_rate_typed || workload.is_exercise() => return config.rate,
        _ if space.is_mostly_idle(style == Style::Idle) => {
            return (config.rate * BUSY.div_duration_f64(timeouts::lasting(config)).min(1.0)).max(0.01);
        }
        Style::Usual | Style::Idle => (config.rate, 0.8),
        Style::Flood => (HEAVY * 6.0, 2.0),
        Style::Races | Style::Fill => (HEAVY, 2.0),
        Style::Saves => (LIGHT * 2.0, 0.8),
        Style::Sparse => (LIGHT / 4.0, 0.5),
        Style::Plain | Style::Writes | Style::WritesOnly | Style::Readers | Style::Storm => (LIGHT, 0.5),
    };
    let factor = random
        .filter(|_| !style.is_usual())
        .map_or(1.0, |random| log_uniform(0.5..2.0, random));
    // A rate in the system file is an upper limit. A simulated run is limited to the configured rate too: its guest
    // machine keeps up with any rate in simulated time, but a higher rate takes more real time.
    let is_limited = !space.pins.omits(Flag::Rate) || config.simulation.is_some();
    let limit = if is_limited { config.rate } else { f64::INFINITY };
    (wanted * factor).min(pace.capacity * share).ceil().min(limit)
}

/// Returns a load at `pace.rate`. A repeated run passes `random` to vary it.
pub(crate) fn choose(
    space: &Space,
    workload: &Supported,
    style: Style,
    pace: &Pace,
    nodes: u8,
    random: Option<&mut Random>,
) -> Load {
    let mut picker = Picker(random);
    let mut load = Load {
        rate: Some((pace.rate * 1e3).round() / 1e3),
        ..Load::default()
    };
    if style.is_usual() {
        return load;
    }
    let is_storm = matches!(style, Style::Storm | Style::Saves);
    // A guest skips its idle time anyway.
    load.trickle = (is_storm || style.is_light()) && space.config.simulation.is_none();
    // A client program is a process for each client, which is slow to start. Transactions need many to interleave.
    let mut clients = match space.has_client_program && !workload.is_transactional() {
        true => picker.pick(&[12, 12, 6, 30]),
        false if space.has_client_program => picker.pick(&[30, 30, 12]),
        false if is_storm && workload.workload.model() == "kv" => storm::CLIENTS.into(),
        false => picker.pick(&[30, 30, 30, 12, 4, 60]),
    };
    if pace.rate > pace.capacity {
        clients = clients.min(((pace.capacity * LATENCY_S) as usize).max(2 * usize::from(nodes)));
    }
    if !space.pins.omits(Flag::Concurrency) {
        clients = space.pins.concurrency;
    }
    load.concurrency = Some(clients);
    let style = match style {
        Style::Fill | Style::Flood | Style::Saves => Style::Writes,
        style => style,
    };
    let keys = picker.pick(if style == Style::Races {
        &[4, 2, 3, 6]
    } else {
        &[10, 10, 4, 40]
    });
    load.keys = Some(keys);
    if style == Style::Races {
        // The create workload has bursts of its own.
        if workload.workload.name() != "create" {
            use Arrivals::{Burst, Even, Stagger};
            load.arrivals = Some(picker.pick(&[Burst(10), Burst(30), Even, Stagger]));
        }
    } else {
        use KeyChoice::{Uniform, Zipf};
        load.key_distribution = Some(picker.pick(&[Uniform, Uniform, Zipf(1.0)]));
    }
    if RANDOM.contains(&workload.workload.name()) {
        // Retiring keys early makes it less likely that a lost write is overwritten.
        let appends = workload.operations.iter().any(|f| matches!(*f, "append" | "add"));
        let operations = match style {
            Style::Writes | Style::WritesOnly if !appends => picker.pick(&[40, 40, 100]),
            _ => picker.pick(&[400, 400, 100, 40]),
        };
        let within_life = (pace.rate.min(pace.capacity) * KEY_LIFE_S / keys as f64) as u32;
        // A counter's own keys are short-lived already.
        if workload.workload.name() != "counter" {
            load.ops_per_key = Some(operations.min(within_life.max(10)));
        }
    }
    if RANDOM.contains(&workload.workload.name()) || is_storm && space.is_for_storms(workload) {
        load.reserve
            .extend(readers(&workload.operations, nodes.into(), clients).filter(|_| style == Style::Readers));
        load.weights = picker.weights(style, &workload.operations);
    }
    if is_storm || style == Style::Readers {
        // A request that waits at a paused leader is answered when it resumes.
        load.timeout = Some(Duration::from_secs(picker.pick(&[2, 2, 5, 10])));
    }
    load
}

/// The clients that only read, if there are enough for each node to have one.
fn readers(operations: &[&str], nodes: usize, clients: usize) -> Option<Reserved> {
    let read = operations.iter().find(|f| is_read(f))?;
    (clients >= 2 * nodes).then(|| Reserved {
        // Clients are assigned to the nodes in turn.
        clients: (clients / 3).max(nodes) / nodes * nodes,
        f: (*read).to_owned(),
    })
}

/// Chooses among values. It has a generator only if the load is varied.
struct Picker<'a>(Option<&'a mut Random>);

impl Picker<'_> {
    /// The first choice, or any if the load is varied.
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        let any = self.0.as_mut().and_then(|random| choices.choose(random));
        *any.unwrap_or(&choices[0])
    }

    /// How often each of the `operations` is sent. Empty for the workload's own mix.
    fn weights(&mut self, style: Style, operations: &[&str]) -> Vec<Weighed> {
        let shuffled = style != Style::Storm && self.0.as_mut().is_some_and(|it| it.random_bool(0.3));
        let mut weights = Vec::new();
        for f in operations {
            let weight = match (style, *f) {
                (Style::WritesOnly, f) if is_read(f) => continue,
                // Prefer appends: a later write never overwrites one, so its loss is always noticed.
                (Style::Writes | Style::WritesOnly, "append" | "add") => 12,
                (Style::Writes | Style::WritesOnly, "set") => 4,
                (Style::Writes | Style::WritesOnly, f) => 1 + u16::from(is_read(f)),
                _ if shuffled => self.pick(&[1, 3, 10]),
                _ => return Vec::new(),
            };
            weights.push(Weighed {
                f: (*f).to_owned(),
                weight,
            });
        }
        weights
    }
}
